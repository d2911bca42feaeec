#!/usr/bin/env python3
"""What amendments cost: a table that has had 10,000, beside one that has had 10.

  bench/amendments.py BINARY [--amendments 10000] [--rows 100000] [--rounds 15]

Each amendment deletes one row, and no two of them are neighbours. The nodes take turns. Each figure is a median of the node's CPU time.
"""

import argparse
import os
import statistics
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from testbed.costs import Line, cost, cpu, show
from testbed.node import Node, watched

PIPELINE = """
CREATE TABLE orders (id bigint, shop bigint, amount bigint);
CREATE MATERIALIZED VIEW totals AS SELECT shop, count(*) AS orders, sum(amount) AS amount FROM orders GROUP BY shop;
"""
FEW = 10


class Shop(Node):
    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        (folder / "pipeline.sql").write_text(PIPELINE)
        super().__init__(str(folder / "data"), str(folder / "pipeline.sql"))
        self.rows: int = 0
        self.deleted: int = 0

    def grow(self, rows: int) -> None:
        if rows > self.rows:
            self.append("orders", [{"id": n, "shop": n % 100, "amount": n} for n in range(self.rows, rows)])
            self.rows = rows

    def fill(self, amendments: int, rows: int) -> None:
        """The table grows meanwhile, which saves time."""
        for done in range(amendments):
            if done % 500 == 0:
                print(f"amendments: process {self.process.pid} has had {done} of {amendments}", flush=True)
                self.grow(self.rows + 1000)
            self.amend()
        self.grow(rows)

    def amend(self) -> float:
        self.deleted += 1
        return cost([self], lambda: self.sql(f"DELETE FROM orders WHERE id = {2 * self.deleted - 1}")).cpu

    def replay(self) -> float:
        return cost([self], lambda: self.sql("REPLAY totals")).cpu

    def restart(self) -> float:
        self.command("snapshot", "create")
        self.stop()
        found = self.start().sql("SELECT sum(orders)::int AS orders FROM totals")
        if found != [{"orders": self.rows - self.deleted}]:
            sys.exit(f"amendments: after {self.deleted} of {self.rows} rows were deleted, the view has {found}")
        return cpu([self])


def in_turn(shops: list[Shop], name: str, step: Callable[[Shop], float], rounds: int) -> Line:
    print(f"amendments: {name}", flush=True)
    return Line(f"{name}, ms", *map(statistics.median, zip(*[[step(shop) for shop in shops] for _ in range(rounds)])), 1.5)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--amendments", type=int, default=10_000)
    parser.add_argument("--rows", type=int, default=100_000, help="more than twice the amendments")
    parser.add_argument("--rounds", type=int, default=15)
    arguments = parser.parse_args()
    os.environ["DATAPRISM"] = arguments.binary
    with tempfile.TemporaryDirectory(prefix="dataprism-amendments-") as folder:
        shops = [Shop(Path(folder, "few")), Shop(Path(folder, "many"))]
        with watched(*shops):
            for shop, amendments in zip(shops, (FEW, arguments.amendments)):
                shop.start().fill(amendments, arguments.rows)
            steps = {"a start": Shop.restart, "a replay": Shop.replay, "the next amendment": Shop.amend}
            lines = [in_turn(shops, name, step, arguments.rounds) for name, step in steps.items()]
    show(lines, str(FEW), f"{arguments.amendments:,}")


if __name__ == "__main__":
    main()
