#!/usr/bin/env python3
"""State beyond memory: each job all in memory, and then in a control group that holds a quarter of that, the kernel's cache included.

  bench/state_disk.py [JOB ...] [--keys 3000000] [--rounds 2] [--flink] [--rocksdb PREFIX] [--old BINARY]
  bench/state_disk.py --starts 2 20     the time from kill -9 to a new row, with so many GB of state in 1 GB of memory

A round has a record of 250 bytes for each key. In later ones, keys come at random. All count. It must run as root, in a control
group that may have children with limits on memory. --rocksdb names where RocksDB 9 or later is installed.
"""

import argparse
import contextlib
import functools
import os
import random
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

from jobs import flink
from jobs.common import PEERS, compiled, cpu_seconds, dataset, peak_mb, table

from testbed.admin import metric, order
from testbed.cage import Cage
from testbed.cluster import until
from testbed.node import Node, watched

COLUMNS = "k VARCHAR, amount BIGINT, ts TIMESTAMP(3), note VARCHAR"
RANKED = "SELECT k, amount, note FROM (SELECT *, row_number() OVER (PARTITION BY k ORDER BY {}) AS r FROM events) t WHERE r = 1"
SUMS = "SELECT k, count(*) AS amount, sum(amount) AS total, max(note) AS note FROM events GROUP BY k"
JOIN = "SELECT o.amount, a.note FROM events o JOIN {} a ON a.k = o.k WHERE o.amount < 500"
SESSIONS = "SELECT count(*) AS amount, max(note) AS note FROM {} GROUP BY k, window_start, window_end"
# Our query and Flink's. Flink's sessions need a watermark, so theirs is too late to end any.
JOBS = {
    "table": ("SELECT amount, note FROM accounts", RANKED.format("ts DESC")),
    "join": (JOIN.format("accounts"), JOIN.format(f"({RANKED.format('ts DESC')})")),
    "duplicates": (RANKED.format("ts"),) * 2,
    "sums": (SUMS, SUMS),
    "sessions": (SESSIONS.format("session(events PARTITION BY k, ts, INTERVAL '1 minute')"),
                 SESSIONS.format("SESSION(TABLE events PARTITION BY k, DESCRIPTOR(ts), INTERVAL '1' MINUTE)")),
    "skewed": (SUMS, SUMS),
}
# A node needs so much. Flink gets so much more, for Java.
LIMIT_MB_MIN, JAVA_MB = 256, 512
# Flink gets so many times our time, and so long to start its job.
PATIENCE, START_SECONDS = 3, 10


def generate(folder: Path, keys: int, rounds: int, is_skewed: bool) -> None:
    """A key is always in the same file. If it `is_skewed`, nine of ten later records go to a twentieth of the keys."""
    dice, half = random.Random(1), keys // 2
    for part in range(2):
        with open(folder / f"{part}.json", "w", encoding="ascii") as file:
            for number in range(half * rounds):
                if number % 1000 == 0:
                    second, notes = time.strftime("%F %T", time.gmtime(1_800_000_000 + number // 1000)), dice.randbytes(100_000).hex()
                key = number if number < half else int(dice.random() * (half // 20 if is_skewed and number % 10 else half))
                small = number % 1000
                file.write(f'{{"k":"account-{(2 * key + part) * 0x9E3779B97F4A7C15 % 2**64:016x}","amount":{small},'
                           f'"ts":"{second}.{small:03}","note":"{notes[200 * small:200 * small + 200]}"}}\n')


@contextlib.contextmanager
def confined(megabytes: int) -> Iterator[None]:
    """Processes that start within it share this much memory."""
    with contextlib.closing(Cage(megabytes)) as cage, cage.entered():
        yield


def records(keys: int, rounds: int, is_skewed: bool = False) -> Path:
    data = dataset(f"keys-{keys}-{rounds}-{is_skewed}", lambda folder: generate(folder, keys, rounds, is_skewed))
    # So the input is in a cache that no job pays for.
    subprocess.run(["wc", "-l", *data.glob("*.json")], check=True, capture_output=True)
    return data


def ours(query: str, data: Path, keys: int, rounds: int, is_kept: bool = False) -> tuple[dict[str, float], object]:
    """If it `is_kept`, a view has all rows of the query."""
    tables = {name: key for name, key in (("events", ""), ("accounts", ", PRIMARY KEY (k)")) if name in query}
    statements = [f"CREATE TABLE {name} ({COLUMNS}{key}) WITH (connector = 'file', path = '{data}/*.json', storage = 'virtual', partitions = 2)"
                  for name, key in tables.items()]
    statements += [f"CREATE MATERIALIZED VIEW result AS SELECT count(*), sum(amount) AS amounts, sum(ascii(note)) AS notes FROM ({query}) t",
                   "CREATE TABLE pings (id int PRIMARY KEY)"]
    statements += [f"CREATE MATERIALIZED VIEW kept AS {query}"] * is_kept
    with tempfile.TemporaryDirectory() as folder, watched(node := Node(f"{folder}/data", f"{folder}/p.sql")):
        Path(node.pipeline).write_text(";\n".join(statements))
        began, pid = time.monotonic(), node.start(0).process.pid
        until("all records", 3600, lambda: time.sleep(0.2) or covered(node) >= rounds * keys * len(tables))
        seconds = time.monotonic() - began
        pages = int(re.search(r"read_bytes: (\d+)", Path(f"/proc/{pid}/io").read_text())[1]) / 4096
        figures = {"seconds": seconds, "cores": cpu_seconds(pid) / seconds, "peak MB": peak_mb(pid), "pages read/s": pages / seconds}
        if metric(node, "state_disk_bytes"):
            until("the compactions", 600, lambda: metric(node, "state_compactions") == 0)
            order(node, "snapshots/create")
            node.kill()
            began = time.monotonic()
            node.start(600).sql("TABLE pings", after=node.append("pings", [{"id": 1}])["token"])
            figures["kill to row, s"] = time.monotonic() - began
            # Before the start, the node also had the files of the last epochs, for queries.
            figures |= {"disk MB": metric(node, "state_disk_bytes") / 2**20, "index B/key": metric(node, "state_disk_index_bytes") / keys}
        return figures, node.sql("TABLE result")


def covered(node: Node) -> int:
    if node.process.poll() is not None:
        sys.exit(f"state_disk: the node has ended with {node.process.returncode}")
    return sum(map(int, re.findall(r"^dataprism_source_records_total\S*=.read.} (\d+)", node.request("GET", "/metrics")[2].decode(), re.MULTILINE)))


def on_flink(job: str, data: Path, limit: int, patience: float) -> dict[str, float]:
    """A job that takes longer than `patience` is stopped, and counts as done."""
    class Small(flink.Flink):
        def start(self, name: str, heap_mb: int, arguments: list[str], pipe: int | None = None) -> subprocess.Popen[str]:
            if name != "taskmanager":
                return super().start(name, heap_mb, arguments, pipe)
            self.worker_arguments = arguments
            return self.processes[0]

        def wait_until_ready(self) -> None:
            """Only the worker is confined, so it starts last."""
            stack.enter_context(confined(limit + JAVA_MB))
            self.worker = super().start("taskmanager", 192, self.worker_arguments)
            super().wait_until_ready()

    cluster = Small()
    cluster.settings |= {"state.backend.type": "rocksdb", "state.backend.rocksdb.use-bloom-filter": True,
                         # Whole filters would push each other out of so small a cache.
                         "state.backend.rocksdb.memory.partitioned-index-filters": True,
                         "taskmanager.memory.managed.size": f"{limit * 3 // 4}m", "taskmanager.memory.network.min": "32m",
                         "taskmanager.memory.network.max": "32m"}
    watermark = ", WATERMARK FOR ts AS ts - INTERVAL '9' DAY" if job == "sessions" else ""
    source = (f"CREATE TABLE events ({COLUMNS.replace('VARCHAR', 'STRING')}{watermark}) WITH ('connector' = 'filesystem', 'path' = 'file://{data}', "
              "'source.path.regex-pattern' = '.*[.]json', 'format' = 'json')")
    with contextlib.ExitStack() as stack, cluster:
        (timer := threading.Timer(patience + START_SECONDS, cluster.client.kill)).start()
        stack.callback(timer.cancel)
        began = time.monotonic()
        try:
            seconds, cpu = cluster.execute([source, JOBS[job][1]])
        except RuntimeError:
            if time.monotonic() - began < patience or cluster.worker.poll() is not None:
                raise
            seconds, cpu = patience, cluster.worker_seconds()
            print(f"{job}: Flink was stopped after {PATIENCE} times our time, so it is slower than the table says")
    return {"seconds": seconds, "cores": cpu / seconds}


def on_rocksdb(home: str, keys: int, rounds: int, limit: int) -> dict[str, float]:
    program = compiled(PEERS / "rocksdb.c", f"-I{home}/include", f"-L{home}/lib", f"-Wl,-rpath,{home}/lib", "-lrocksdb")
    with tempfile.TemporaryDirectory() as folder, confined(limit):
        began = time.monotonic()
        subprocess.run([program, folder, str(keys), str(rounds * keys), str(limit << 20)], check=True)
        return {"seconds": time.monotonic() - began}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("jobs", nargs="*", help=", ".join(JOBS))
    parser.add_argument("--keys", type=int, default=3_000_000)
    parser.add_argument("--flink", action="store_true")
    parser.add_argument("--rocksdb")
    parser.add_argument("--rounds", type=int, default=2)
    parser.add_argument("--old")
    parser.add_argument("--starts", type=int, nargs="+", default=[])
    arguments = parser.parse_args()
    keys, rounds = arguments.keys, arguments.rounds
    for gigabytes in arguments.starts:
        count = gigabytes * 250_000
        data = records(count, 1)
        with confined(1024):
            figures, _ = ours("SELECT amount, repeat(note, 20) AS note FROM events", data, count, 1, is_kept=True)
        if figures["disk MB"] < count * 4000 / 2**20:
            sys.exit("state_disk: the view does not have all rows")
        table(f"{count:,} rows of 4 kB", [*figures], [[f"{value:,.2f}" for value in figures.values()]])
    for job in arguments.jobs or ([] if arguments.starts else JOBS):
        data = records(keys, rounds, job == "skewed")
        run = functools.partial(ours, JOBS[job][0], data, keys, rounds)
        hot, expected = run()
        limit = max(int(hot["peak MB"] / 4), LIMIT_MB_MIN)
        with confined(limit):
            cold, rows = run()
        if rows != expected:
            sys.exit(f"state_disk: {job} gives {rows} instead of {expected}")
        runs = {"in memory": hot, f"in {limit} MB": cold}
        if arguments.old:
            with mock.patch.dict(os.environ, DATAPRISM=arguments.old):
                runs["the old build, in memory"] = run()[0]
        if arguments.flink:
            runs[f"Flink in {limit + JAVA_MB} MB"] = on_flink(job, data, limit, PATIENCE * cold["seconds"])
        if arguments.rocksdb and job == "table":
            runs["RocksDB alone"] = on_rocksdb(arguments.rocksdb, keys, rounds, limit)
        table(job, ["", "records/s", *cold], [[name, f"{rounds * keys / own['seconds']:,.0f}", *(f"{own[key]:,.1f}" if key in own else "" for key in cold)]
                                              for name, own in runs.items()])
    for depth in ("1", "64"):
        print(f"the disk at a depth of {depth}:", int(subprocess.check_output([compiled(PEERS / "disk.c"), data / "0.json", depth])), "pages a second")


if __name__ == "__main__":
    main()
