#!/usr/bin/env python3
"""State of four times --state-memory: records a second and memory, beside the same state in memory and beside RocksDB.

  bench/state_disk.py [--keys 10000000] [--budget 512] [--cgroup DIR] [--rocksdb PREFIX]

The kernel keeps a file's pages while it has room. To see the disk, make a control group with a memory limit and name its folder.
--rocksdb names where RocksDB is installed: /usr for librocksdb-dev.
"""

import argparse
import json
import os
import random
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.insert(0, os.path.join(ROOT, "chaos"))
from bids import NUMBER, events_with
from cluster import until
from node import Node

PIPELINE = """
CREATE TABLE events (k bigint, price bigint) WITH (connector = 'http');
CREATE SOURCE bid WITH (connector = 'generator', kind = 'bid', count = '{keys}', rate = '0', partitions = '1');
CREATE MATERIALIZED VIEW sums AS SELECT k, count(*) AS n, sum(price) AS total
FROM (SELECT {number} AS k, price FROM bid UNION ALL SELECT k, price FROM events) t GROUP BY k;
"""
SECONDS, BATCH = 8, 20_000


def rate(node, first, end):
    """Of pushed records with keys at random, each batch until it is in the view."""
    count, spent = 0, 0
    while spent < SECONDS:
        body = "".join(f'{{"k":{key},"price":1}}\n' for key in random.choices(range(first, end), k=BATCH)).encode()
        began = time.monotonic()
        token = json.loads(node.request("POST", "/topics/events/records", body, timeout=300)[2])["token"]
        until("the rows", 300, lambda token=token: node.sql("SELECT n FROM sums WHERE k = 0", after=token))
        count, spent = count + BATCH, spent + time.monotonic() - began
    return count / spent


def ours(folder, keys, environment, cgroup):
    Path(folder, "p.sql").write_text(PIPELINE.format(number=NUMBER, keys=events_with(keys)))
    node = Node(f"{folder}/data", f"{folder}/p.sql", workers=1, environment={"DATAPRISM_SNAPSHOTS": "none", **environment}).start(0)
    try:
        began = time.monotonic()
        confine(node.process, cgroup)
        until("all keys", 900, lambda: node.sql(f"SELECT n FROM sums WHERE k = {keys - 1}"))
        rates = [keys / (time.monotonic() - began), rate(node, keys - keys // 20, keys), rate(node, 0, keys)]
        peak = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{node.process.pid}/status").read_text())[1]) >> 10
        return [*rates, json.loads(node.request("GET", "/status")[2])["memory"]["views"] >> 20, peak]
    finally:
        node.kill()


def rocksdb(folder, arguments):
    home = arguments.rocksdb
    subprocess.run(["cc", "-O2", "-o", f"{folder}/peer", f"{ROOT}/bench/peers/rocksdb.c", f"-I{home}/include", f"-L{home}/lib",
                    f"-Wl,-rpath,{home}/lib", "-lrocksdb"], check=True)
    process = subprocess.Popen([f"{folder}/peer", f"{folder}/db", str(arguments.keys), str(arguments.budget << 20), str(SECONDS)],
                               stdout=subprocess.PIPE)
    confine(process, arguments.cgroup)
    return [float(figure) for figure in process.communicate()[0].split()]


def confine(process, cgroup):
    if cgroup:
        Path(cgroup, "cgroup.procs").write_text(str(process.pid))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=10_000_000)
    parser.add_argument("--budget", type=int, default=512, help="MB")
    parser.add_argument("--cgroup")
    parser.add_argument("--rocksdb")
    arguments = parser.parse_args()
    limits = {"DATAPRISM_STATE_MEMORY": f"{arguments.budget}MB", "DATAPRISM_MEMORY": f"{2 * arguments.budget}MB"}
    runs = {"in memory": lambda folder: ours(folder, arguments.keys, {}, None),
            "--state-memory": lambda folder: ours(folder, arguments.keys, limits, arguments.cgroup)}
    if arguments.rocksdb:
        runs["RocksDB alone"] = lambda folder: rocksdb(folder, arguments)
    print(f"{'records/s':<16}" + "".join(f"{name:>13}" for name in ("new keys", "recent keys", "any key", "state, MB", "peak, MB")))
    for name, run in runs.items():
        with tempfile.TemporaryDirectory() as folder:
            print(f"{name:<16}" + "".join(f"{figure:>13,.0f}" for figure in run(folder)), flush=True)


if __name__ == "__main__":
    main()
