"""Functions in Python beside the same work without a node, and a recorded function whose service takes 100 ms."""

import asyncio
import json
import multiprocessing
import random
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from .common import FILES, ROOT, Goal, Session, cpu_seconds, dataset, free_port, table
from .server import Server

RECORDS = 2_000_000
ARGUMENTS = 40_000
RUNS = 3
PLUGIN = r'''
import math, re
import pyarrow as pa, pyarrow.compute as pc
from dataprism import function

DIGITS = re.compile(r"\d+")

@function
def masked(text: str) -> str:
    return DIGITS.sub("#", text).lower()

@function
def damped(level: float) -> float:
    return round(math.log1p(level) * 1.8 + 32, 2)

@function
def doubled(level: float) -> float:
    return level * 2

@function
def masked_array(text: pa.StringArray) -> pa.StringArray:
    return pc.utf8_lower(pc.replace_substring_regex(text, r"\d+", "#"))

@function
def damped_array(level: pa.DoubleArray) -> pa.DoubleArray:
    return pc.round(pc.add(pc.multiply(pc.log1p(level), 1.8), 32.0), 2)

if __name__ == "__main__":
    import glob, sys, time, pyarrow.json
    name, column, data = sys.argv[1:]
    values = pa.concat_tables(map(pyarrow.json.read_json, glob.glob(data + "/*.json")))[column].combine_chunks()
    code, rows = globals()[name], None if name.endswith("_array") else values.to_pylist()
    began = time.process_time()
    results = code(values) if rows is None else [code(row) for row in rows]
    print(time.process_time() - began)
'''
FUNCTIONS = {"masked": "text", "damped": "level", "doubled": "level", "masked_array": "text", "damped_array": "level"}


def write(folder: Path, records: int) -> None:
    chance = random.Random(50)
    for part in range(FILES):
        with open(folder / f"{part}.json", "w", encoding="utf-8") as file:
            for _ in range(part, records, FILES):
                text = f"Order {chance.randrange(10**7)} for {chance.choice(['Ada', 'Björn', 'Chen'])} is {chance.randrange(30)} days late"
                file.write(json.dumps({"level": chance.randrange(10**6) / 100, "text": text}) + "\n")


def functions(session: Session, folder: Path) -> list[Goal]:
    """The CPU time of the node and its Python processes for a new view, less that of the view without the call."""
    python = ROOT / ".build-peers/python/bin/python"
    subprocess.run([ROOT / "testbed/venvs.py", python.parents[1], "pyarrow==27.0.0"], check=True)
    (folder / "own.py").write_text(PLUGIN)
    records = session.scaled(RECORDS)
    data = dataset(f"notes-{records}", lambda place: write(place, records))
    sql = f"CREATE TABLE notes (level float8, text text) WITH (connector = 'file', path = '{data}/*.json', partitions = {FILES});"
    goals, lines = [], []
    with Server(session.program, sql, ["--plugins", str(folder), "--python", str(python), "--snapshots", "none"]) as server:
        def cpu() -> float:
            children = subprocess.run(["pgrep", "-P", str(server.process.pid)], capture_output=True).stdout.split()
            return server.cpu() + sum(cpu_seconds(int(pid)) for pid in children)

        def build(value: str) -> float:
            before = cpu()
            server.sql(f"CREATE MATERIALIZED VIEW result AS SELECT max({value}) FROM notes")
            seconds = cpu() - before
            server.sql("DROP MATERIALIZED VIEW result")
            return seconds

        server.wait_for(records)
        build("damped_array(level)")
        for name, column in FUNCTIONS.items():
            runs = [(build(f"{name}({column})"), build(column),
                     float(subprocess.check_output([python, folder / "own.py", name, column, data], env={"PYTHONPATH": str(ROOT / "python/src")})))
                    for _ in range(session.runs or RUNS)]
            whole, without, alone = map(statistics.median, zip(*runs))
            lines.append((name, *(f"{seconds / records * 1e9:.0f}" for seconds in (whole, without, alone))))
            goals.append(Goal(f"{name}, to the same alone", alone / max(whole - without, 1e-3), *((0.5, 0.8) if "array" in name else (0.6, 0.9))))
    table("CPU nanoseconds for a row", ("function", "view", "view without it", "alone"), lines)
    return goals


class SlowService(asyncio.Protocol):
    def connection_made(self, transport: asyncio.Transport) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        if data.endswith(b"\r\n\r\n"):
            asyncio.get_running_loop().call_later(0.1, self.transport.write, b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n7")


def serve(port: int) -> None:
    loop = asyncio.new_event_loop()
    loop.run_until_complete(loop.create_server(SlowService, "127.0.0.1", port, backlog=512))
    loop.run_forever()


def service(session: Session) -> list[Goal]:
    port, count = free_port(), session.scaled(ARGUMENTS)
    multiprocessing.get_context("fork").Process(target=serve, args=[port], daemon=True).start()
    with Server(session.program, f"""
        CREATE CONNECTION c WITH (connector = 'api', base_url = 'http://127.0.0.1:{port}');
        CREATE FUNCTION f(n int) RETURNS int RECORDED WITH (connection = 'c', url = '/{{n}}', concurrency = 200);
        CREATE TABLE t (n int); CREATE MATERIALIZED VIEW answered AS SELECT count(f(n)) FROM t;
        CREATE TABLE u (n int); CREATE MATERIALIZED VIEW other AS SELECT count(*) FROM u;""") as server:
        def delay() -> float:
            server.pause(random.uniform(0.02, 0.08))
            began = time.monotonic()
            server.sql("TABLE other", server.push("u", '{"n": 1}'))
            return time.monotonic() - began

        def answered() -> int:
            return server.sql("TABLE answered")[0][0]

        quiet, busy = [delay() for _ in range(100)], []
        began = time.monotonic()
        server.push("t", "".join(f'{{"n": {number}}}\n' for number in range(count)))
        while answered() < count:
            busy.append(delay())
        rate = count / (time.monotonic() - began)
    before, during = statistics.median(quiet), statistics.median(busy)
    print(f"from a push to another view's row: {before * 1000:.2f} ms before, {during * 1000:.2f} ms during the calls")
    return [Goal("answers a second", rate, 1600, 2000), Goal("another view's delay, to that before", during / before, 1.2, 1, is_cost=True)]


def bench(session: Session) -> None:
    with tempfile.TemporaryDirectory() as folder:
        session.judge("Python", functions(session, Path(folder)) + service(session))
