"""Dataprism and PostgreSQL through the same clients: COPY and queries with psql, look-ups with pgbench. Queries also run on DuckDB."""

import re
import statistics
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from .common import PEERS, WORKERS, Goal, Session, free_port, generated, installed, measured, spread, table
from .postgres import PROGRAMS, Postgres
from .rounds import DUCKDB_PACKAGE
from .server import Server

ROWS, FEW_ROWS = 10_000_000, 10_000
LOOK_UP_SECONDS = 3
COLUMNS = "id bigint {key}, customer integer, region text, product text, amount numeric(10,2), placed timestamp"
TABLES = {"with a key": "PRIMARY KEY", "without a key": ""}
QUERIES = {
    "total": "SELECT count(*), sum(amount) FROM sales",
    "group": "SELECT product, count(*), sum(amount) FROM sales GROUP BY product ORDER BY product",
    "filter": "SELECT id, amount FROM sales WHERE customer = 4711 AND region = 'north' ORDER BY id",
    "top 10": "SELECT id, product, amount FROM sales ORDER BY amount DESC, id LIMIT 10",
}


@dataclass
class Engine:
    url: str
    cpu: Callable[[], float]

    def psql(self, *commands: str) -> tuple[str, float]:
        """What the commands print, and their seconds as psql measures them."""
        out, *_ = measured([str(PROGRAMS / "psql"), "-X", "-q", "-t", "-A", "-v", "ON_ERROR_STOP=1", self.url,
                            *[part for command in ("SET statement_timeout = 0", r"\timing", *commands) for part in ("-c", command)]])
        times = re.compile(r"^Time: ([\d.]+) ms.*\n", re.MULTILINE)
        return times.sub("", out), sum(map(float, times.findall(out))) / 1000

    def load(self, name: str, key: str, folder: Path) -> float:
        """The seconds of COPY into a new table, until a query has its last row."""
        self.psql(f"DROP TABLE IF EXISTS {name}", f"CREATE TABLE {name} ({COLUMNS.format(key=key)})")
        return self.psql(rf"\copy {name} FROM '{folder}/sales.csv' CSV", f"SELECT 1 FROM {name} LIMIT 1")[1]

    def look_ups(self, name: str, rows: int, clients: int, folder: Path) -> tuple[float, float]:
        """Look-ups a second, and the server's µs of CPU for each."""
        script = folder / "look-up.sql"
        script.write_text(f"\\set id random(1, {rows})\nSELECT * FROM {name} WHERE id = :id;\n", encoding="utf-8")
        before = self.cpu()
        out, *_ = measured([str(PROGRAMS / "pgbench"), "-n", "-M", "prepared", "-c", str(clients), "-T", str(LOOK_UP_SECONDS),
                            "-f", str(script), self.url])
        return float(re.findall(r"tps = ([\d.]+)", out)[0]), (self.cpu() - before) * 1e6 / int(re.findall(r"processed: (\d+)", out)[0])


def queries(session: Session, engines: list[Engine], kind: str, duckdb: list[float]) -> list[Goal]:
    lines, goals = [], []
    for (name, query), fastest in zip(QUERIES.items(), duckdb, strict=True):
        if len({engine.psql(query)[0] for engine in engines}) > 1:
            session.differ(f"the {name} of a table {kind} is not PostgreSQL's")
        rounds = [[engine.psql(query)[1] for engine in engines] for _ in range(session.runs or 3)]
        ours, theirs = map(statistics.median, zip(*rounds, strict=True))
        lines.append([name, *(f"{seconds * 1000:,.0f}" for seconds in (ours, theirs, fastest))])
        goals += [Goal(f"{name} {kind}, to PostgreSQL", theirs / ours, 3, 3), Goal(f"{name} {kind}, to DuckDB", fastest / ours, 0.3, 0.3)]
    table(f"Queries of a table {kind}, ms", ["query", "Dataprism", "PostgreSQL", "DuckDB"], lines)
    return goals


def look_ups(session: Session, engines: list[Engine], rows: int, folder: Path) -> list[Goal]:
    for engine in engines:
        engine.load("few", "PRIMARY KEY", generated("sales", FEW_ROWS))
    lines, goals, rates = [], [], {}
    for name, count, clients in (("sales", rows, 1), ("sales", rows, 8), ("few", FEW_ROWS, 8)):
        rounds = [[engine.look_ups(name, count, clients, folder) for engine in engines] for _ in range(session.runs or 3)]
        ratios = sorted(ours[0] / theirs[0] for ours, theirs in rounds)
        figures = [statistics.median(found[engine][figure] for found in rounds) for engine in (0, 1) for figure in (0, 1)]
        lines.append([f"{count:,}", clients, *(f"{figure:,.0f}" for figure in figures), spread(ratios)])
        goals.append(Goal(f"look-ups in {count:,} rows by {clients}, to PostgreSQL", statistics.median(ratios), 1, 1))
        rates[name] = figures[0]
    table("Prepared look-ups by key", ["rows", "clients", "Dataprism/s", "µs of CPU", "PostgreSQL/s", "µs of CPU", "ratio"], lines)
    return [*goals, Goal(f"look-ups in {rows:,} rows, to those in {FEW_ROWS:,}", rates["sales"] / rates["few"])]


def bench(session: Session) -> None:
    rows, port, goals = session.scaled(ROWS), free_port(), []
    folder = generated("sales", rows)
    out, *_ = measured([str(installed(DUCKDB_PACKAGE) / "python"), str(PEERS / "duckdb_queries.py"), str(WORKERS), str(session.runs or 3),
                        f"CREATE TABLE sales ({COLUMNS.format(key='')}); COPY sales FROM '{folder}/sales.csv'", *QUERIES.values()])
    for kind, key in TABLES.items():
        with Server(session.program, "CREATE VIEW one AS SELECT 1;", ["--postgres", f"127.0.0.1:{port}"]) as server, Postgres() as peer:
            engines = [Engine(f"postgresql://dataprism@127.0.0.1:{port}/dataprism", server.cpu),
                       Engine(f"postgresql://postgres@127.0.0.1:{peer.port}/postgres", peer.cpu)]
            theirs = engines[1].load("sales", key, folder)
            # Otherwise PostgreSQL would do this work beside what is measured next.
            engines[1].psql("VACUUM ANALYZE sales", "CHECKPOINT")
            ours = engines[0].load("sales", key, folder)
            table(f"COPY of {rows:,} rows into a table {kind}, seconds", ["Dataprism", "PostgreSQL"], [[f"{ours:.1f}", f"{theirs:.1f}"]])
            goals.append(Goal(f"COPY {kind}, to PostgreSQL", theirs / ours, 1, 1))
            goals += queries(session, engines, kind, [float(seconds) for seconds in out.split()])
            if key:
                goals += look_ups(session, engines, rows, server.folder)
    session.judge("Through PostgreSQL's protocol", goals)
