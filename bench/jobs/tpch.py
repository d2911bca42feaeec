"""TPC-H from its text files into upsert tables and one view, beside DuckDB's load into tables and its query.

Both engines load the tables that the query names. DuckDB's are in memory and have no keys, which is its quickest way.
"""

import re
import statistics
import subprocess
from functools import partial
from pathlib import Path

from .common import BENCH, WORKERS, Goal, Session, dataset, installed, table
from .job import Job
from .rounds import DUCKDB, OURS, race

SCALE = 0.3
RUNS = 1
GENERATOR = "tpchgen-cli==4.0.0"


def generate(scale: float, folder: Path) -> None:
    subprocess.run([installed(GENERATOR) / "tpchgen-cli", "--quiet", "--scale-factor", f"{scale:g}", "--output-dir", folder],
                   check=True)
    # At some small scales, a key of partsupp comes twice. An upsert table keeps only the last row, and DuckDB would keep both.
    path = folder / "partsupp.tbl"
    lines = {tuple(line.split(b"|", 2)[:2]): line for line in path.read_bytes().splitlines(keepends=True)}
    path.write_bytes(b"".join(lines.values()))


def data(scale: float) -> Path:
    return dataset(f"tpch-{scale:g}", partial(generate, scale))


def statements(name: str) -> list[str]:
    text = re.sub(r"--.*\n", "", (BENCH / "tpch" / f"{name}.sql").read_text(encoding="utf-8"))
    return [statement.strip() for statement in text.split(";") if statement.strip()]


def job(number: int, scale: float) -> Job:
    [query] = statements(f"q{number}")
    # The fraction of query 11 depends on the scale.
    query = query.replace("0.0100000000", f"{0.0001 / scale:.10f}")
    ours, duckdb, files = "", [], []
    for statement in statements("tables"):
        name = statement.split()[2]
        # `AS nation` is a column.
        if not re.search(rf"(FROM|JOIN|,)\s+{name}\b", query):
            continue
        files.append(f"{name}.tbl")
        path = f"'{{data}}/{name}.tbl'"
        ours += f"{statement}\nWITH (connector = 'file', path = {path}, format = 'csv', delimiter = '|', header = 'false');\n\n"
        duckdb += [re.sub(r", PRIMARY KEY \(.*?\)| PRIMARY KEY", "", statement),
                   f"COPY {name} FROM {path} (FORMAT csv, DELIMITER '|', HEADER false, AUTO_DETECT false)"]
    return Job(f"tpch-q{number}", partial(data, scale), {"": f"{ours}CREATE MATERIALIZED VIEW result AS\n{query};\n"},
               [*duckdb, query], patterns=files)


def jobs(session: Session) -> list[Job]:
    return [job(number, SCALE * session.scale) for number in range(1, 23)]


def bench(session: Session, chosen: list[Job]) -> None:
    ours, lines, cpus, memories = OURS[""], [], [], []
    for query in chosen:
        result = race(session, query, RUNS)
        lines.append([query.name, f"{result.rows():,}", f"{result.median(ours, 'seconds'):.1f}",
                      f"{result.median(ours, 'cpu'):.2f}", f"{result.median(ours, 'peak_mb'):,.0f}"])
        if session.has_peers:
            cpus.append(statistics.median(result.ratios(ours, DUCKDB)))
            memories.append(statistics.median(result.ratios(ours, DUCKDB, "peak_mb")))
            lines[-1] += [f"{result.median(DUCKDB, 'cpu'):.2f}", f"{result.median(DUCKDB, 'peak_mb'):,.0f}",
                          f"{cpus[-1]:.2f}", f"{memories[-1]:.2f}"]
    header = ["query", "rows", "s", "CPU s", "peak MB", "DuckDB CPU s", "DuckDB MB", "CPU ratio", "memory ratio"]
    table(f"TPC-H at scale {SCALE * session.scale:g}, {WORKERS} workers, median of {session.runs or RUNS}",
          header[:len(lines[0])], lines)
    if session.has_peers:
        session.judge(f"TPC-H: geometric means of {len(chosen)} queries", [
            Goal("tpch, CPU to DuckDB", statistics.geometric_mean(cpus), 1.4, 1, is_cost=True),
            Goal("tpch, memory to DuckDB", statistics.geometric_mean(memories), 1.4, 1, is_cost=True)])
