"""What a plug-in's function costs: a square root in Swift, on columns and row by row, beside the built-in one."""

import json
import random
import statistics
import subprocess
import sys
from pathlib import Path

from .common import FILES, ROOT, Goal, Session, dataset
from .server import Server

RECORDS = 4_000_000
RUNS = 5
TABLE = "CREATE TABLE levels (level double precision) WITH (connector = 'file', path = '{}/*.json', partitions = {});"
FUNCTIONS = ["sqrt", "root", "root_by_row"]


def write(folder: Path, records: int) -> None:
    chance = random.Random(34)
    for part in range(FILES):
        with open(folder / f"{part}.json", "w", encoding="utf-8") as file:
            file.writelines(json.dumps({"level": chance.randrange(10**6) / 100}) + "\n" for _ in range(part, records, FILES))


def bench(session: Session) -> None:
    """Each view is built from the log, and its CPU time counts. It calls the function eight times, so that reading counts little."""
    built = subprocess.run([sys.executable, ROOT / "Tests/Processes/library/plugins.py"], check=True, stdout=subprocess.PIPE, text=True).stdout
    records = session.scaled(RECORDS)
    data = dataset(f"levels-{records}", lambda folder: write(folder, records))
    seconds: dict[str, list[float]] = {name: [] for name in FUNCTIONS}
    with Server(session.program, TABLE.format(data, FILES), ["--plugins", str(Path(built.strip()) / "libToolbox.so"), "--snapshots", "none"]) as server:
        server.wait_for(records)
        answers = set()
        for name in FUNCTIONS * (session.runs or RUNS):
            before = server.cpu()
            server.sql(f"CREATE MATERIALIZED VIEW result AS SELECT max({f'{name}(' * 8}level{')' * 8}) FROM levels")
            server.wait_for(records)
            seconds[name].append(server.cpu() - before)
            answers.add(server.sql("TABLE result")[0])
            server.sql("DROP MATERIALIZED VIEW result")
        if len(answers) != 1:
            session.differ(f"functions: the results are {answers}")
    session.results.append({"suite": "functions", "program": session.program, "records": records, "cpu": seconds})
    built_in, columns, rows = (statistics.median(seconds[name]) for name in FUNCTIONS)
    print(f"CPU seconds: built in {built_in:.2f}, on columns {columns:.2f}, row by row {rows:.2f}")
    session.judge("Functions", [Goal("a function on columns to the built-in one", columns / built_in, 1.3, 1.1, is_cost=True)])
