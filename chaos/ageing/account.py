"""The pipeline, and what its rows must be. It is worked out here, and never read from a node."""

import collections
from dataclasses import dataclass, field

SHOPS, SENSORS, ITEMS = 20, 50, 10_000
RETENTION = "7 days"
PIPELINE = """
CREATE TABLE orders (id bigint, shop integer, amount bigint) WITH (archive = true, retention = '{retention}');
CREATE TABLE stock (item integer PRIMARY KEY, shop integer, amount bigint) WITH (retention = '{retention}');
CREATE SOURCE readings (sensor integer, count bigint, level bigint)
    WITH (connector = 'file', path = '{folder}/inbox/*.ndjson', follow = 'true', retention = '{retention}');
CREATE INDEX ON stock (shop);
CREATE MATERIALIZED VIEW levels AS SELECT sensor, sum(count) AS count, sum(level) AS level FROM readings GROUP BY sensor;
CREATE MATERIALIZED VIEW ordered AS SELECT shop, count(*) AS orders, sum(amount) AS amount FROM orders GROUP BY shop;
CREATE MATERIALIZED VIEW stocked AS SELECT shop, sum(amount) AS amount FROM stock GROUP BY shop;
"""
# What is released again and again.
REPORTS = """
CREATE MATERIALIZED VIEW large AS SELECT shop, count(*) AS items FROM stock WHERE amount > {least} GROUP BY shop;
CREATE MATERIALIZED VIEW report AS SELECT shop, items, amount FROM large JOIN stocked USING (shop);
CREATE SINK reports FROM report WITH (connector = 'file', path = '{folder}/outbox', interval = '200 milliseconds');
"""
Rows = list[tuple[int, ...]]


def summed(rows: Rows) -> Rows:
    """Groups by the first column, and sums the others."""
    groups: dict[int, Rows] = collections.defaultdict(list)
    for key, *values in rows:
        groups[key].append(tuple(values))
    return [(key, *map(sum, zip(*values))) for key, values in groups.items()]


@dataclass
class Account:
    """The live data."""

    orders: dict[int, tuple[int, int]] = field(default_factory=dict)
    stock: dict[int, tuple[int, int]] = field(default_factory=lambda: {item: (item % SHOPS, item * 7919 % 1000) for item in range(ITEMS)})
    levels: Rows = field(default_factory=list)
    # The version of REPORTS that serves.
    least: int = 500
    # The rows of last night's tables.
    nightly: dict[str, Rows] = field(default_factory=dict)
    users: list[str] = field(default_factory=list)

    def report(self) -> Rows:
        amounts = dict(summed(list(self.stock.values())))
        return [(shop, items, amounts[shop]) for shop, items in summed([(shop, 1) for shop, amount in self.stock.values() if amount > self.least])]

    def rows(self) -> dict[str, Rows]:
        """By the name of the table or view."""
        return {"orders": [(key, *row) for key, row in self.orders.items()], "stock": [(key, *row) for key, row in self.stock.items()],
                "ordered": summed([(shop, 1, amount) for shop, amount in self.orders.values()]), "stocked": summed(list(self.stock.values())),
                "levels": self.levels, "report": self.report(), **self.nightly,
                **{f"{name}_total": [(sum(amount for _, amount in rows),)] for name, rows in self.nightly.items()}}
