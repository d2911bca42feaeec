#!/usr/bin/env python3
"""What size costs: a node with 1,000 tables and 10,000 views, beside one with 10 and 100.

  bench/size.py BINARY [--tables 1000] [--small 10] [--views 10] [--rounds 30] [--idle 20] [--settle 90] [--only push,create,idle,start]

Each table has rows, and as many views on both nodes. So a push or a new view has the same work on both. The nodes take turns, and each
figure is a median. On a busy machine, go by the lines for CPU.
"""

import argparse
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from testbed.admin import order
from testbed.costs import Cost, Line, cost, cpu, show
from testbed.node import Node, Refused, watched

# The first one has every row.
VIEWS = ["SELECT id, amount + {n} AS amount FROM {table}",
         "SELECT shop, count(*) AS orders, sum(amount + {n}) AS amount FROM {table} GROUP BY shop",
         "SELECT id, shop FROM {table} WHERE amount > {n}",
         "SELECT id, amount FROM {table} ORDER BY amount DESC, id LIMIT {n}",
         "SELECT a.id, b.amount FROM {table} a JOIN {table} b ON b.id = a.shop + {n}"]
TABLES_AT_ONCE = 50
PATIENCE_SECONDS = 1800


class Shop(Node):
    def __init__(self, folder: Path, tables: int) -> None:
        folder.mkdir()
        (folder / "pipeline.sql").write_text("CREATE TABLE first (id bigint);")
        super().__init__(str(folder / "data"), str(folder / "pipeline.sql"))
        self.tables: int = tables

    def fill(self, views: int) -> None:
        began = time.monotonic()
        for first in range(0, self.tables, TABLES_AT_ONCE):
            names = [f"orders_{number}" for number in range(first, min(first + TABLES_AT_ONCE, self.tables))]
            creates = [f"CREATE TABLE {name} (id bigint PRIMARY KEY, shop bigint, amount bigint)" for name in names]
            creates += [f"CREATE MATERIALIZED VIEW {name}_{n} AS {VIEWS[n % len(VIEWS)].format(table=name, n=n)}" for name in names for n in range(views)]
            inserts = [f"INSERT INTO {name} SELECT n, n % 5, n FROM generate_series(1, 20) n" for name in names]
            for statements in (creates, inserts):
                self.sql(";".join(["BEGIN", *statements, "COMMIT"]), timeout=PATIENCE_SECONDS)
            print(f"size: process {self.process.pid} at {self.url} has {first + len(names)} of {self.tables} tables after "
                  f"{time.monotonic() - began:.1f} s", flush=True)

    def push(self, turn: int) -> Cost:
        table, key = f"orders_{turn * 37 % self.tables}", 1000 + turn

        def to_its_row() -> None:
            token = self.append(table, [{"id": key, "shop": 1, "amount": turn}])["token"]
            if (rows := self.sql(f"SELECT amount FROM {table}_0 WHERE id = {key}", after=token)) != [{"amount": turn}]:
                sys.exit(f"size: {table}_0 has {rows} for the key {key}")

        return cost([self], to_its_row)

    def restart(self, turn: int) -> Cost:
        self.kill()
        began = time.monotonic()
        self.start(wait=PATIENCE_SECONDS).push(turn - 1)
        return Cost(wall=(time.monotonic() - began) * 1000, cpu=cpu([self]))

    def create(self, kind: str, definition: str) -> Cost:
        taken = cost([self], lambda: self.sql(f"CREATE {kind} {definition}", timeout=PATIENCE_SECONDS))
        self.sql(f"DROP {kind} {definition.split()[0]}", timeout=PATIENCE_SECONDS)
        return taken

    def create_view(self, turn: int) -> Cost:
        return self.create("MATERIALIZED VIEW", f"view_{turn} AS SELECT shop, max(amount) AS most FROM orders_{turn * 37 % self.tables} GROUP BY shop")

    def create_table(self, turn: int) -> Cost:
        return self.create("TABLE", f"table_{turn} (id bigint PRIMARY KEY)")


def in_turn(shops: list[Shop], name: str, step: Callable[[Shop, int], Cost], rounds: int, goal: float | None) -> list[Line]:
    print(f"size: {name}", flush=True)
    small, large = zip(*[[step(shop, turn) for shop in shops] for turn in range(rounds)])
    return [Line(f"{name}, ms", *(statistics.median(taken.wall for taken in side) for side in (small, large)), goal),
            Line("  its CPU, ms", *(statistics.median(taken.cpu for taken in side) for side in (small, large)))]


def idle(shops: list[Shop], seconds: float, settle: float) -> Line:
    print("size: idle", flush=True)
    # The last changes would bring a snapshot later.
    for shop in shops:
        shop.command("snapshot", "create")
    # A node measures its views until their rates are 0.
    time.sleep(settle)
    before = [cpu([shop]) for shop in shops]
    time.sleep(seconds)
    return Line("an idle node's CPU, ms a second", *((cpu([shop]) - used) / seconds for shop, used in zip(shops, before)), 3)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--tables", type=int, default=1000, help="of the large node")
    parser.add_argument("--small", type=int, default=10, help="the tables of the small node")
    parser.add_argument("--views", type=int, default=10, help="of each table")
    parser.add_argument("--rounds", type=int, default=30, help="of each CREATE. There are five times as many pushes")
    parser.add_argument("--idle", type=float, default=20, metavar="SECONDS")
    parser.add_argument("--settle", type=float, default=90, metavar="SECONDS", help="how long nodes rest before they count as idle")
    parser.add_argument("--only", default="push,create,idle,start")
    arguments = parser.parse_args()
    os.environ["DATAPRISM"] = arguments.binary
    with tempfile.TemporaryDirectory(prefix="dataprism-size-") as folder:
        shops = [Shop(Path(folder, "small"), arguments.small), Shop(Path(folder, "large"), arguments.tables)]
        with watched(*reversed(shops)):
            for shop in shops:
                shop.start().fill(arguments.views)
            lines: list[Line] = []
            if "idle" in arguments.only:
                lines.append(idle(shops, arguments.idle, arguments.settle))
            if "push" in arguments.only:
                lines += in_turn(shops, "a push to its row", Shop.push, 5 * arguments.rounds, 1.5)
            if "create" in arguments.only:
                lines += in_turn(shops, "CREATE MATERIALIZED VIEW", Shop.create_view, arguments.rounds, 3)
                lines += in_turn(shops, "CREATE TABLE", Shop.create_table, arguments.rounds, 3)
            if "start" in arguments.only:
                for shop in shops:
                    order(shop, "snapshots/create")
                lines += in_turn(shops, "a start after a kill", Shop.restart, 1, None)
    show(lines, *(f"{shop.tables * arguments.views:,} views" for shop in shops))


if __name__ == "__main__":
    try:
        main()
    except Refused as refusal:
        sys.exit(f"size: refused: {refusal}")
