"""A model of views that change from now on, and a shop whose views are compared with it.

Each record has the number of the version that was the newest when it was written.
"""

import random
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from types import SimpleNamespace as Record
from typing import Any

import psycopg

from testbed.postgres_client import connect
from testbed.support import Bare, until

BEGIN = datetime(2026, 1, 1)
LATENESS = timedelta(minutes=1)
TABLES = [
    "CREATE TABLE orders (id int, customer int, region text, amount int, fee int, placed timestamp) WITH ({})",
    "CREATE TABLE customers (id int PRIMARY KEY, name text, tier int) WITH (partitions = 1)",
]
TIMED = "event_time = 'placed', lateness = '1 minute', partitions = 1"
PARTITIONED = "partitions = 3"


@dataclass
class Version:
    """One definition of a view. Its functions get the records of a group, or one record if it has no `key`."""

    sql: str
    columns: dict[str, Callable[[Any], Any]]
    where: Callable[[Record], Any] = lambda _: True
    key: Callable[[Record], Any] | None = None
    having: Callable[[Any], Any] = lambda _: True
    # What a record becomes before the filter, such as its pairs or its windows.
    rows: Callable[[Record, "Shop"], list[Record]] = lambda record, _: [record]
    # For a view that emits closed windows: the end of a group's window.
    closes: Callable[[list[Record]], datetime] | None = None
    # Whether its groups stand beside those of the versions before.
    beside: bool = False
    # What a step after the filter makes of all rows, such as a ranking.
    then: Callable[[list[Record]], list[Record]] = field(default=lambda rows: rows)
    # The name of a table, or a function that gives the rows of another input, each with its version.
    table: str | Callable[["Shop"], list[Record]] = "orders"


def extended(record: Record, **values: Any) -> Record:
    return Record(**{**vars(record), **values})


def since(group: list[Record], version: int) -> list[Record]:
    return [record for record in group if record.version >= version]


def expected(versions: list[Version], shop: "Shop") -> Counter:
    return Counter(row for row, _ in versioned_rows(versions, shop))


def rows_of(name: str) -> Callable[["Shop"], list[Record]]:
    """The rows of a view as the input of another. Each has the version of its newest record."""
    def records(shop: Shop) -> list[Record]:
        versions = shop.views[name][:shop.version + 1]
        return [Record(**dict(zip(versions[-1].columns, row, strict=True)), version=version) for row, version in versioned_rows(versions, shop)]
    return records


def versioned_rows(versions: list[Version], shop: "Shop") -> list[tuple[tuple, int]]:
    def own(record: Record) -> Version:
        return versions[min(record.version, len(versions) - 1)]

    table = versions[0].table
    records = table(shop) if callable(table) else shop.orders if table == "orders" else list(shop.customers.values())
    rows = versions[-1].then([row for record in records for row in own(record).rows(record, shop) if own(row).where(row)])
    groups: dict[Any, list[Record]] = defaultdict(list)
    for number, row in enumerate(rows):
        run = sum(version.beside for version in versions[:row.version + 1])
        groups[run, own(row).key(row) if own(row).key else number].append(row)
    found = []
    for group in groups.values():
        newest = max(group, key=lambda row: row.version)
        version = own(newest)
        subject = group if version.key else newest
        if version.having(subject) and (not version.closes or version.closes(group) + LATENESS <= shop.watermark):
            later = versions[min(newest.version, len(versions) - 1):]
            kept = {name: value for name, value in version.columns.items() if all(name in other.columns for other in later)}
            found.append((tuple(kept[name](subject) if name in kept else None for name in versions[-1].columns), newest.version))
    return found


class Shop:
    def __init__(self, node: Bare, views: dict[str, list[Version]], options: str = PARTITIONED) -> None:
        self.node, self.views, self.options = node, views, options
        self.random = random.Random(7)
        self.orders: list[Record] = []
        self.customers: dict[int, Record] = {}
        self.version, self.count, self.watermark = 0, 0, BEGIN
        node.extra += ["--snapshot-interval", "3600"]
        self.db = connect(node.start())
        self.db.execute(f"APPLY RELEASE {self.file()}")
        self.write()
        self.write()

    def definition(self, name: str, version: int) -> str:
        return f"MATERIALIZED VIEW {name} AS {self.views[name][:version + 1][-1].sql}"

    def file(self, version: int = 0) -> str:
        statements = [TABLES[0].format(self.options), TABLES[1], *(f"CREATE {self.definition(name, version)}" for name in self.views)]
        return f"$${';'.join(statements)}$$"

    def write(self, count: int = 24) -> None:
        """Each batch touches only some customers and regions, so that other groups must stay as they are."""
        pick = self.random.randrange
        written = [Record(id=key, name=f"c{pick(99)}", tier=pick(3), version=self.version) for key in self.random.sample(range(8), 3)]
        self.customers |= {customer.id: customer for customer in written}
        values = ", ".join(f"({customer.id}, '{customer.name}', {customer.tier})" for customer in written)
        gone = pick(12)
        self.customers.pop(gone, None)
        regions, buyers = self.random.sample(["n", "s", "e", "w", "N"], 2), self.random.sample(range(9), 4)
        orders = [Record(id=number, customer=buyers[pick(4)], region=regions[pick(2)], amount=pick(-20, 100), fee=pick(1, 9),
                         placed=BEGIN + timedelta(minutes=7 * number), version=self.version) for number in range(self.count, self.count + count)]
        self.count += count
        self.orders += orders
        self.watermark = orders[-1].placed
        self.db.execute(f"INSERT INTO customers VALUES {values} ON CONFLICT (id) DO UPDATE SET name = excluded.name, tier = excluded.tier")
        self.db.execute(f"DELETE FROM customers WHERE id = {gone}")
        for part in range(3):
            rows = ", ".join(f"({o.id}, {o.customer}, '{o.region}', {o.amount}, {o.fee}, '{o.placed}')" for o in orders[part * count // 3:(part + 1) * count // 3])
            self.db.execute(f"INSERT INTO orders VALUES {rows}")

    def rows(self, name: str) -> Counter:
        return Counter(self.db.execute(f"TABLE {name}").fetchall())

    def check(self, version: int | None = None, schema: str = "public") -> None:
        count = 1 + (self.version if version is None else version)
        for name, versions in self.views.items():
            found, wanted = self.rows(f"{schema}.{name}"), expected(versions[:count], self)
            assert wanted, name
            assert (name, found - wanted, wanted - found) == (name, Counter(), Counter())

    def write_and_check(self) -> None:
        for _ in range(2):
            self.write()
            self.check()

    def accepted(self) -> str:
        return ",".join(f"from-now:{name}" for name in self.views)

    def change(self) -> None:
        """Gives each view its next version, by a statement of its own."""
        self.version += 1
        self.db.execute(f"SET accept = '{self.accepted()}'")
        for name, versions in self.views.items():
            if len(versions) > self.version:
                self.db.execute(f"CREATE OR REPLACE {self.definition(name, self.version)}")
        self.db.execute("RESET accept")

    def snapshot(self) -> None:
        until("a snapshot", lambda: self.node.request("POST", "/admin/v1/snapshots/create")[0] == 200)

    def trim(self) -> None:
        """Deletes all records of both tables."""
        ends = [(table, *end) for table in ("orders", "customers")
                for end in self.db.execute(f"SELECT _partition, max(_offset) + 1 FROM {table} GROUP BY 1")]
        for _ in range(4):
            self.snapshot()
        for table, partition, end in ends:
            status, _, body = self.node.request("POST", f"/admin/v1/topics/{table}/trim?partition={partition}&below={end}")
            assert status == 200, body

    def restart(self, workers: int = 2, schema: str = "public") -> None:
        self.node.kill()
        self.node.workers = workers
        self.db = connect(self.node.start())

        def is_built() -> bool:
            try:
                return all(self.rows(f"{schema}.{name}") is not None for name in self.views)
            except psycopg.Error:
                return False

        until("the views", is_built)
