"""Durable pushes of single records over HTTP (wrk), beside PostgreSQL's durable INSERTs (pgbench).

Each client waits for its answer before it sends again. Dataprism also keeps a view of the records up to date.
"""

import json
import re
import shutil
import statistics
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from .common import Goal, Session, measured, spread, table
from .postgres import NAME, Postgres
from .server import Server

RUNS, SECONDS = 3, 4
CLIENTS = (64, 1)
POSTGRES, OURS, OTHER = NAME, "Dataprism", "the other build"

RECORD = {"customer": "c_004252", "article": 307, "amount": 183.97, "placed": "2026-03-01T01:00:03+01:00"}
TABLE = "CREATE TABLE orders (customer text, article integer, amount numeric(12,2), placed timestamptz)"
TOTALS = """SELECT customer, article, amount, extract(epoch FROM placed)::bigint AS placed, count(*) AS orders
FROM orders GROUP BY 1, 2, 3, 4"""
PIPELINE = f"{TABLE} WITH (connector = 'http');\n\nCREATE MATERIALIZED VIEW result AS\n{TOTALS};\n"


class Load(NamedTuple):
    """What a load generator did, and the server's CPU seconds meanwhile."""

    answered: int
    per_second: float
    cpu: float


def push(server: Server, clients: int, seconds: int) -> Load:
    script = server.folder / "push.lua"
    script.write_text(f'wrk.method = "POST"\nwrk.headers["Content-Type"] = "application/x-ndjson"\n'
                      f"wrk.body = [[{json.dumps(RECORD)}\n]]\n", encoding="utf-8")
    before = server.cpu()
    out, *_ = measured(["wrk", "--threads", "1", "--connections", str(clients), "--duration", f"{seconds}s", "--timeout", "30s",
                        "--script", str(script), f"http://127.0.0.1:{server.port}/topics/orders/records"])
    if "Non-2xx" in out or "Socket errors" in out:
        server.fail(f"pushes have failed:\n{out}")
    return Load(int(re.search(r"(\d+) requests in", out)[1]), float(re.search(r"Requests/sec:\s*(\S+)", out)[1]),
                server.cpu() - before)


def insert(server: Postgres, clients: int, seconds: int) -> Load:
    with tempfile.TemporaryDirectory(prefix="pgbench-") as folder:
        script = Path(folder, "insert.sql")
        # As parameters, so that the server reads the values each time.
        script.write_text(f"INSERT INTO orders VALUES ({', '.join(f':{name}' for name in RECORD)});\n", encoding="utf-8")
        before = server.cpu()
        out, *_ = measured(server.client("pgbench", "--no-vacuum", "--protocol=prepared", f"--client={clients}", f"--time={seconds}",
                                         f"--file={script}", *(f"--define={name}={value}" for name, value in RECORD.items())))
    return Load(int(re.search(r"actually processed: (\d+)", out)[1]), float(re.search(r"tps = (\S+)", out)[1]),
                server.cpu() - before)


def stored(server: Server | Postgres) -> list[list[str]]:
    """The rows of the totals, after one more record."""
    if isinstance(server, Postgres):
        server.sql(f"INSERT INTO orders SELECT * FROM json_populate_record(NULL::orders, '{json.dumps(RECORD)}')")
        return server.sql(TOTALS)
    server.push("orders", json.dumps(RECORD))
    server.wait_for(0)
    return [list(map(str, row)) for row in server.sql("SELECT * FROM result")]


def bench(session: Session) -> None:
    if not shutil.which("wrk"):
        sys.exit("bench: wrk is missing; install it with `apt-get install wrk`")
    seconds, runs = max(1, round(SECONDS * session.scale)), session.runs or RUNS
    loads: dict[tuple[int, str], list[Load]] = {}
    with ExitStack() as stack:
        servers: dict[str, Server | Postgres] = {}
        if session.other:
            servers[OTHER] = stack.enter_context(Server(session.other, PIPELINE))
        elif session.has_peers:
            servers[POSTGRES] = stack.enter_context(Postgres())
            servers[POSTGRES].sql(TABLE)
        servers[OURS] = stack.enter_context(Server(session.program, PIPELINE))
        for number in range(runs):
            for clients in CLIENTS:
                for name, server in servers.items():
                    load = (insert if name == POSTGRES else push)(server, clients, seconds)
                    loads.setdefault((clients, name), []).append(load)
                    print(f"pushes, round {number + 1}: {name}, {clients} at once: {load.per_second:,.0f} a second", flush=True)
        totals = {name: stored(server) for name, server in servers.items()}
    for name, rows in totals.items():
        answered = 1 + sum(load.answered for clients in CLIENTS for load in loads[clients, name])
        # When the time is over, each client may have a record on its way.
        if len(rows) != 1 or not 0 <= int(rows[0][-1]) - answered <= runs * sum(CLIENTS):
            session.differ(f"pushes: {name} has answered {answered} records, and has {rows}")
        elif [rows[0][:-1]] != [row[:-1] for row in totals[OURS]]:
            session.differ(f"pushes: {name} has {rows}, and {OURS} has {totals[OURS]}")
    report(session, loads, peer=next(iter(totals)))


def report(session: Session, loads: dict[tuple[int, str], list[Load]], peer: str) -> None:
    lines, goals = [], []
    for (clients, name), rounds in loads.items():
        per_second = statistics.median(load.per_second for load in rounds)
        cpu = statistics.median(load.cpu / load.answered for load in rounds) * 1e6
        ratios = sorted(mine.per_second / theirs.per_second for mine, theirs in zip(rounds, loads[clients, peer]))
        lines.append([name, clients, f"{per_second:,.0f}", f"{cpu:,.0f}", "1" if name == peer else spread(ratios)])
        session.results.append({"suite": "pushes", "engine": name, "clients": clients, "per_second": per_second, "cpu_us": cpu})
        if name == OURS and peer == POSTGRES:
            goals.append(Goal(f"pushes a second, {clients} at once, to PostgreSQL", statistics.median(ratios),
                              *((1, 3) if clients > 1 else (0.6, 1.2))))
    table(f"Durable pushes of one record, median of {session.runs or RUNS}",
          ["engine", "clients", "a second", "server's CPU µs each", f"to {peer}"], lines)
    session.judge("Pushes", goals)
