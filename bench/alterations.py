#!/usr/bin/env python3
"""How long a change of a pipeline with 20 views takes, over ten million records and over a hundredth of them.

  bench/alterations.py [--records 10000000] [--only totals,rows,keyed]

  totals   a table of events, and views whose state stays small
  rows     the same, but four of the views keep rows for a share of the records
  keyed    a table with a primary key, and the views of `totals`

$DATAPRISM names the program. Each figure is the median of three changes, from the statement until a query sees the change.
"""

import argparse
import contextlib
import statistics
import sys
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from testbed.costs import Line, cost, show
from testbed.node import Node, watched

COLUMNS = "id bigint, shop int, product int, amount int, placed timestamp"
HOURS = "tumble(orders, placed, INTERVAL '1 hour')"
BOUNDED = [
    *(f"SELECT shop, sum(amount) AS total, count(*) AS n FROM orders WHERE amount > {least} GROUP BY 1" for least in range(0, 500, 100)),
    *(f"SELECT product, avg(amount) AS mean FROM orders WHERE shop % 5 = {rest} GROUP BY 1" for rest in range(5)),
    *(f"SELECT window_start, sum(amount) AS total FROM {HOURS} WHERE shop % 5 = {rest} GROUP BY 1" for rest in range(5)),
    *(f"SELECT s.region, sum(o.total) AS total FROM v{number} o JOIN shops s USING (shop) GROUP BY 1" for number in range(5)),
]
GROWING = [
    "SELECT id, amount FROM orders WHERE amount > 900",
    "SELECT id / 10 AS basket, sum(amount) AS total FROM orders GROUP BY 1",
    "SELECT o.id, s.region FROM orders o JOIN shops s USING (shop) WHERE o.amount < 100",
    "SELECT shop, count(DISTINCT id / 20) AS customers FROM orders GROUP BY 1",
]
# The key, the options of the table and the views.
PIPELINES = {
    "totals": ("", "event_time = 'placed', lateness = '1 hour', ", BOUNDED),
    "rows": ("", "event_time = 'placed', lateness = '1 hour', ", BOUNDED[:16] + GROWING),
    "keyed": (", PRIMARY KEY (id)", "", BOUNDED),
}
BATCH = 100_000
REPEATS = 3
LONG = 3600


def table(name: str, days: int = 30) -> str:
    key, options, _ = PIPELINES[name]
    return f"CREATE TABLE orders ({COLUMNS}{key}) WITH ({options}retention = '{days} days')"


@contextlib.contextmanager
def pipeline(name: str, records: int) -> Iterator[Node]:
    with tempfile.TemporaryDirectory(prefix="dataprism-alterations-") as folder:
        Path(folder, "shops.sql").write_text("CREATE TABLE shops (shop int PRIMARY KEY, region int)", encoding="utf-8")
        node = Node(f"{folder}/data", f"{folder}/shops.sql")
        with watched(node):
            node.start().sql(f"INSERT INTO shops SELECT i, i % 7 FROM generate_series(0, 99) i; {table(name)}")
            for number, query in enumerate(PIPELINES[name][2]):
                node.sql(f"CREATE MATERIALIZED VIEW v{number} AS {query}")
            for first in range(0, records, BATCH):
                print(f"\r{name}: {first:,} of {records:,} records ", end="", file=sys.stderr, flush=True)
                node.sql("INSERT INTO orders SELECT i, i % 100, i % 997, i * 7919 % 1000, timestamp '2026-01-01' + i * interval '10 milliseconds' "
                         f"FROM generate_series({first}::bigint, {min(first + BATCH, records) - 1}) i", timeout=LONG)
            yield node


def changes(name: str) -> dict[str, Callable[[int], str]]:
    """Each gives the statement of a repetition. The release comes first, while the table has the columns of its file."""
    def release(repetition: int) -> str:
        return "APPLY RELEASE '" + table(name, days=40 + repetition).replace("'", "''") + "'"
    return {
        "a longer retention in a release": release,
        "a longer retention by ALTER TABLE": lambda repetition: f"ALTER TABLE orders SET (retention = '{50 + repetition} days')",
        "ADD COLUMN": lambda repetition: f"ALTER TABLE orders ADD COLUMN extra{repetition} int",
        "another formula behind an aggregate": lambda repetition: (
            f"CREATE OR REPLACE MATERIALIZED VIEW v5 AS {BOUNDED[5].replace('avg(amount)', f'avg(amount) + {repetition + 1}')}"),
    }


def milliseconds(name: str, records: int) -> dict[str, float]:
    times: dict[str, float] = {}
    with pipeline(name, records) as node:
        for change, statement in changes(name).items():
            walls: list[float] = []
            for repetition in range(REPEATS):
                # What the load or the change before has left to write is not this change's.
                node.request("POST", "/admin/v1/snapshots/create", timeout=LONG)
                walls.append(cost([node], partial(change_and_read, node, statement(repetition))).wall)
                node.request("POST", "/sql", b"FINISH RELEASE", timeout=LONG)
            times[change] = statistics.median(walls)
        counted = node.sql("SELECT sum(n)::bigint AS n FROM v0")[0]["n"]
        if counted != sum(1 for number in range(records) if number * 7919 % 1000):
            sys.exit(f"alterations: after the changes, v0 counts {counted} of {records} records")
    return times


def change_and_read(node: Node, statement: str) -> None:
    node.sql(statement, timeout=LONG)
    node.sql("SELECT count(*) FROM v0, v5", timeout=LONG)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--records", type=int, default=10_000_000)
    parser.add_argument("--only", default=",".join(PIPELINES))
    arguments = parser.parse_args()
    sizes = (arguments.records // 100, arguments.records)
    lines: list[Line] = []
    for name in arguments.only.split(","):
        small, large = (milliseconds(name, records) for records in sizes)
        lines += [Line(f"{name}: ms of {change}", small[change], large[change], 2) for change in small]
    show(lines, *(f"{records:,}" for records in sizes))


if __name__ == "__main__":
    main()
