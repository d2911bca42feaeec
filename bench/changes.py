#!/usr/bin/env python3
"""What one change costs as a view grows: its CPU time, the memory of state that can end, and the bytes written for a key on disk.

  bench/changes.py [--rows 1000000] [--only cpu,memory,disk]

$DATAPRISM names the program. `chaos/cost` searches for views of this kind that are too costly.
"""

import argparse
import contextlib
import re
import statistics
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from testbed.costs import Line, cost, show
from testbed.node import Node, watched

AT = "timestamp '2026-01-01' + i * interval '1 second'"
READINGS = "CREATE TABLE readings (id int PRIMARY KEY, sensor int, at timestamp, value int)"
EVENTS = "CREATE TABLE readings (id int, sensor int, at timestamp, value int) WITH (event_time = 'at', lateness = '1 second', partitions = 1)"
WINDOW = "PARTITION BY sensor ORDER BY at"
MOVING = f"{WINDOW} RANGE BETWEEN INTERVAL '1 minute' PRECEDING AND CURRENT ROW"
INTERVAL = "FROM readings a JOIN readings b ON a.sensor = b.sensor AND b.at > a.at AND b.at <= a.at + INTERVAL '4 seconds'"
VIEWS = {
    "a plain filter": "SELECT id FROM readings WHERE value > 500",
    "a running total": f"SELECT id, sum(value) OVER ({WINDOW}) FROM readings",
    "a moving average over a time range": f"SELECT id, avg(value) OVER ({MOVING}) FROM readings",
    "lag and lead": f"SELECT id, lag(value) OVER ({WINDOW}), lead(value) OVER ({WINDOW}) FROM readings",
    "a join within an interval": f"SELECT a.id, b.id AS next {INTERVAL}",
    "the latest row before each": "SELECT id, (SELECT max(at) FROM readings b WHERE b.sensor = a.sensor AND b.at < a.at) FROM readings a",
    "above the average": "SELECT id FROM readings WHERE id > (SELECT avg(id) FROM readings)",
    "a maximum and a median": "SELECT sensor, max(value), percentile_cont(0.5) WITHIN GROUP (ORDER BY value) FROM readings GROUP BY 1",
}
ENDING = {"a join within an interval": f"SELECT sum(b.value) {INTERVAL}",
          "a moving window": f"SELECT sum(total) FROM (SELECT sum(value) OVER ({MOVING}) AS total FROM readings) r"}
CHANGES = 60
BATCH = 50_000


@contextlib.contextmanager
def node_with(table: str, **environment: str) -> Iterator[Node]:
    with tempfile.TemporaryDirectory(prefix="dataprism-changes-") as folder:
        Path(folder, "tables.sql").write_text(table, encoding="utf-8")
        node = Node(f"{folder}/data", f"{folder}/tables.sql", environment={"DATAPRISM_SNAPSHOT_INTERVAL": "3600"} | environment)
        with watched(node):
            yield node.start()


def add(node: Node, ids: range, sensors: int = 2) -> None:
    for first in range(ids.start, ids.stop, BATCH):
        node.sql(f"INSERT INTO readings SELECT i, i % {sensors}, {AT}, i::bigint * 7919 % 1000003 "
                 f"FROM generate_series({first}, {min(first + BATCH, ids.stop) - 1}) i", timeout=600)


def create(node: Node, view: str) -> None:
    node.sql(f"DROP MATERIALIZED VIEW IF EXISTS v; CREATE MATERIALIZED VIEW v AS {view}", timeout=600)
    node.sql("SELECT 1 FROM v LIMIT 1", timeout=600)


def metric(node: Node, name: str) -> float:
    return float(re.findall(rf"^dataprism_{name} (\S+)$", node.request("GET", "/metrics")[2].decode(), re.MULTILINE)[0])


def cpu_lines(rows: int) -> Iterator[Line]:
    with node_with(READINGS) as small, node_with(READINGS) as large:
        ends = {small: rows // 100, large: rows}
        for node, end in ends.items():
            add(node, range(end))
        for name, view in VIEWS.items():
            times: dict[Node, list[float]] = {small: [], large: []}
            for node in ends:
                create(node, view)
            for node in [small, large] * CHANGES:
                times[node].append(cost([node], partial(add, node, range(ends[node], ends[node] + 1))).cpu)
                ends[node] += 1
            yield Line(f"{name}: CPU ms of a new row", statistics.median(times[small]), statistics.median(times[large]), 2)


def memory_lines(rows: int) -> Iterator[Line]:
    for name, view in ENDING.items():
        with node_with(EVENTS) as node:
            create(node, view)
            sizes: list[float] = []
            for ids in (range(rows // 10), range(rows // 10, rows)):
                add(node, ids)
                steps = str(node.sql("EXPLAIN ANALYZE SELECT * FROM v"))
                sizes.append(sum(map(int, re.findall(r"(\d+) bytes", steps))) / 1e6)
            yield Line(f"{name}: MB of state, after a tenth of the events and after all", sizes[0], sizes[1], 1.2)


def disk_lines(rows: int) -> Iterator[Line]:
    for name in ("a running total", "a maximum and a median"):
        written: list[float] = []
        for sensors in (rows // 100, 1):
            with node_with(READINGS, DATAPRISM_STATE_MEMORY="16MB") as node:
                create(node, VIEWS[name])
                add(node, range(rows), sensors)
                # A snapshot has all that waits written. What compactions write is not the change's.
                sizes = []
                for ids in (range(rows, rows + 1), range(rows + 1, rows + 1 + CHANGES)):
                    for number in ids:
                        add(node, range(number, number + 1), sensors)
                    node.request("POST", "/admin/v1/snapshots/create", timeout=600)
                    sizes.append(metric(node, "state_disk_written_bytes_total") - metric(node, "state_compacted_bytes_total"))
                written.append((sizes[1] - sizes[0]) / CHANGES)
        yield Line(f"{name}: bytes to the files of state for a new row, in a key of 100 and of all rows", written[0], written[1], 3)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--only", default="cpu,memory,disk")
    arguments = parser.parse_args()
    parts = {"cpu": cpu_lines, "memory": memory_lines, "disk": disk_lines}
    show([line for part in arguments.only.split(",") for line in parts[part](arguments.rows)], "small", "large")


if __name__ == "__main__":
    main()
