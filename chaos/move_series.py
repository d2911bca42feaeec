#!/usr/bin/env python3
"""Nodes join, leave and die at random, often several times between two snapshots. Views of many shapes must then have the
rows of a replay, which `dataprism verify --snapshot EPOCH --recompute` checks."""

import argparse
import random
import sys
import tempfile

from testbed import pace
from testbed.admin import count, members, order, shared
from testbed.cluster import until
from testbed.node import Refused

TABLES = """
CREATE TABLE u (id bigint PRIMARY KEY, g integer, x integer, s text) WITH (partitions = 3);
CREATE TABLE e (k integer, v integer, at timestamp) WITH (partitions = 3);
CREATE MATERIALIZED VIEW counts AS SELECT g + 0 AS g, count(*) AS n FROM u GROUP BY u.g;
CREATE MATERIALIZED VIEW sums AS SELECT g, sum(x) AS total FROM u GROUP BY g;
"""
# In many of them, no key says which worker has a row. The first move after their creation gives their rows a place.
VIEWS = [
    "SELECT count(*) AS n, min(x) AS least FROM u GROUP BY g",
    "SELECT g, 100 / (sum(x) % 5) AS may_fail FROM u GROUP BY g HAVING count(*) > 1",
    "SELECT x, s FROM u WHERE x > 3",
    "SELECT k, v FROM e WHERE v % 2 = 0",
    "SELECT count(*) AS n, min(x) AS least, max(s) AS most FROM u",
    "SELECT g, count(DISTINCT x) AS n, min(s) AS least FROM u GROUP BY g",
    "SELECT u.s, e.v FROM u JOIN e ON e.k = u.id",
    "SELECT u.id, e.v FROM u LEFT JOIN e ON e.k = u.id AND e.v > u.x",
    "SELECT a.g, b.k FROM counts a FULL JOIN (SELECT k % 7 AS k, count(*) AS n FROM e GROUP BY 1) b ON a.n = b.n",
    "SELECT a.v, b.v AS w FROM e a JOIN e b ON a.k = b.k AND a.v = b.v",
    "SELECT a.n, b.total FROM counts a JOIN sums b ON a.n < b.total AND b.g < 3",
    "SELECT id FROM u WHERE x > (SELECT avg(x) FROM u)",
    "SELECT x + 1 AS y FROM u WHERE g NOT IN (SELECT k FROM e WHERE v > 95)",
    "SELECT x FROM (SELECT x + 0 AS x FROM u) t WHERE EXISTS (SELECT 1 FROM e WHERE e.v < t.x - 90)",
    "SELECT * FROM (SELECT g, x, row_number() OVER (PARTITION BY g ORDER BY x DESC, id) AS place FROM u) t WHERE place <= 2",
    "SELECT id, x FROM u ORDER BY x DESC, id LIMIT 7",
    "SELECT * FROM (SELECT k, v, row_number() OVER (PARTITION BY k ORDER BY v DESC) AS place FROM e) t WHERE place <= 3 AND v > 9",
    "SELECT k, 100 / (v % 5) AS may_fail FROM (SELECT k, v, rank() OVER (PARTITION BY k ORDER BY v / 10) AS place FROM e) t WHERE place <= 2",
    "SELECT id, sum(x) OVER (PARTITION BY g ORDER BY id) AS running FROM u",
    "SELECT x FROM u UNION SELECT v FROM e",
    "SELECT x FROM u EXCEPT ALL SELECT v FROM e",
    "SELECT x FROM u UNION ALL SELECT count(*)::integer FROM e GROUP BY k",
    "SELECT n, count(*) AS groups FROM counts GROUP BY n",
    "SELECT k, count(*) AS n FROM e GROUP BY k, date_trunc('minute', at)",
    "SELECT DISTINCT x % 9 AS m, s FROM u",
    "SELECT g, s, sum(x) AS total FROM u GROUP BY ROLLUP (g, s)",
    "SELECT * FROM (SELECT k + 0 AS k, max(at) AS last FROM e GROUP BY e.k) t WHERE last > now() - interval '200 years'",
]


class Series:
    def __init__(self, nodes, seed):
        self.nodes, self.first, self.up = nodes, nodes[0], []
        self.random, self.story = random.Random(seed), [f"seed {seed}"]

    def start(self, node):
        node.workers, node.extra = self.random.choice([1, 1, 2]), ["--snapshot-interval", "3600"]
        self.up.append(node.start())

    def create(self, number):
        self.first.sql(f"DROP MATERIALIZED VIEW IF EXISTS v{number}")
        self.first.sql(f"CREATE MATERIALIZED VIEW v{number} AS {VIEWS[number]}")

    def push(self, rows=60):
        pick = self.random.randrange
        changes = [{"id": pick(300), "g": pick(40), "x": pick(100), "s": "a" * pick(4) or None} for _ in range(rows)]
        events = [{"k": pick(300), "v": pick(100), "at": f"2020-01-01 10:{pick(60):02}:00"} for _ in range(rows * 2 // 3)]
        until("an append", 60, lambda: self.first.append("u", changes))
        token = until("an append", 60, lambda: self.first.append("e", events))["token"]
        until("its rows", 60, lambda: self.first.sql("SELECT count(*) AS n FROM sums", after=token))
        self.story.append("push")

    def snapshot(self):
        self.story.append("snapshot")
        return until("a snapshot", 60, lambda: order(self.first, "snapshots/create"))["epoch"]

    def move(self):
        down = [node for node in self.nodes if node not in self.up]
        way = self.random.choice(["start"] * bool(down) + ["kill", "stop"] * (len(self.up) > 1))
        node = self.random.choice(down if way == "start" else self.up[1:])
        self.story.append(f"{way} {node.name}")
        starts = count(self.first.log_path, "begins from a snapshot")
        if way == "start":
            self.start(node)
        else:
            getattr(node, way)()
            self.up.remove(node)
        # Rows keep coming while the vnodes move.
        until(", ".join(self.story), 120, lambda: shared(self.up) or way != "kill" and self.push(10))
        if way != "kill" and count(self.first.log_path, "begins from a snapshot") != starts:
            sys.exit(f"move_series: {', '.join(self.story)}: the nodes have gone back to a snapshot")

    def round(self):
        for number in self.random.sample(range(len(VIEWS)), 3):
            self.story.append(f"create v{number}")
            self.create(number)
        for _ in range(self.random.randint(1, 3)):
            self.push()
            self.snapshot()
        for _ in range(self.random.randint(2, 3)):
            if self.random.random() < 0.4:
                self.push()
            self.move()
        self.push()
        try:
            self.first.command("verify", "--snapshot", self.snapshot(), "--recompute")
        except Refused as refusal:
            sys.exit(f"move_series: {', '.join(self.story)}: {refusal}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=4)
    pace.add_minutes(parser)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, members(folder, "abcd") as nodes:
        series = Series(nodes, arguments.seed)
        for node in nodes[:3]:
            series.start(node)
        until("the first generation", 120, lambda: shared(series.up))
        series.first.sql(TABLES)
        for number in range(len(VIEWS)):
            series.create(number)
        done = 0
        for _ in pace.rounds(arguments.rounds, arguments.minutes):
            done += 1
            series.round()
    print(f"after each of {done} series of moves, {len(VIEWS) + 2} views have the rows of a replay")


if __name__ == "__main__":
    main()
