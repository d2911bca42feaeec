#!/usr/bin/env python3
"""What plans cost: the order of a join's tables, views that share them, queries beside PostgreSQL, and recursion.

  .build-pytest/bin/python bench/planner.py [orders] [sharing] [queries] [graph] [copies]

$DATAPRISM names the program. `make test` makes that Python.
"""

import random
import re
import statistics
import sys
import time
from collections.abc import Iterable
from itertools import islice
from pathlib import Path

import psycopg
from memory import Caged, running

from testbed.postgres_client import connect
from testbed.real_postgres import real_postgres

SIZES = {"regions": 25, "customers": 20_000, "sellers": 1000, "products": 10_000, "orders": 100_000, "items": 300_000}
# What the columns a and b of a table refer to.
PARENTS = {"customers": ["regions"], "products": ["sellers"], "sellers": ["regions"], "orders": ["customers"], "items": ["orders", "products"]}
TABLES = ";".join(f"CREATE TABLE {name} (id int PRIMARY KEY, a int, b int, note text)" for name in SIZES)
LINKS = [f"{name}.{column} = {parent}.id" for name, parents in PARENTS.items() for column, parent in zip("ab", parents)]
ROWS = 1_000_000


def cpu(node: Caged) -> float:
    # The clock of a process's processor time, as clock_getcpuclockid makes it.
    return time.clock_gettime(~node.process.pid << 3 | 2)


def add(node: Caged, table: str, rows: Iterable[dict[str, object]]) -> None:
    rows = iter(rows)
    while batch := list(islice(rows, 50_000)):
        node.sql(f"SELECT 1 FROM {table} WHERE id = 0", after=node.append(table, batch)["token"])


def cost(views: list[str]) -> tuple[float, float]:
    """The megabytes of the tables and views, and the CPU seconds to fill them."""
    with running() as node:
        node.sql(";".join([TABLES, *(f"CREATE MATERIALIZED VIEW v{number} AS {query}" for number, query in enumerate(views))]))
        dice, before = random.Random(1), cpu(node)
        for name, count in SIZES.items():
            add(node, name, ({"id": row, "note": f"note {row % 100}", **{column: dice.randrange(SIZES[parent]) for column, parent in zip("ab", PARENTS.get(name, []))}}
                             for row in range(count)))
        seconds = cpu(node) - before
        time.sleep(1.5)
        return node.sql("SELECT sum(memory)::bigint AS bytes FROM dataprism.views")[0]["bytes"] / 1e6, seconds


def orders() -> None:
    dice = random.Random(2)
    costs = []
    for _ in range(20):
        tables = ", ".join(dice.sample(list(SIZES), 6))
        costs.append(cost([f"SELECT regions.note, count(*) FROM {tables} WHERE {' AND '.join(dice.sample(LINKS, 6))} GROUP BY 1"]))
        print(f"  {tables}: {costs[-1][0]:.1f} MB, {costs[-1][1]:.2f} CPU s", flush=True)
    for unit, values in zip(("MB", "CPU s"), zip(*costs)):
        print(f"orders: {min(values):.2f} to {max(values):.2f} {unit}: {max(values) / min(values):.2f}")


def sharing() -> None:
    views = [f"""SELECT {'ioc'[number % 3]}.note, sum(i.b + {number}) FROM items i JOIN orders o ON o.id = i.a JOIN customers c ON c.id = o.a
        WHERE {'coi'[number % 3]}.note <> 'note {number}' GROUP BY 1""" for number in range(10)]
    one, ten = cost(views[:1]), cost(views)
    print(f"sharing: one view takes {one[0]:.1f} MB and {one[1]:.2f} CPU s, and ten take {ten[0]:.1f} and {ten[1]:.2f}: {ten[0] / one[0]:.2f} in memory")


def milliseconds(db: psycopg.Connection, query: str, is_prepared: bool) -> float:
    times = []
    for key in range(ROWS - 200, ROWS):
        began = time.monotonic()
        db.execute(query, [key], prepare=is_prepared).fetchall()
        times.append(time.monotonic() - began)
    return 1000 * statistics.median(times)


def queries() -> None:
    texts = {"page": "SELECT i.id, o.note FROM items i JOIN orders o ON o.id = i.a WHERE i.b < %s ORDER BY i.b DESC LIMIT 10",
             "ancestors": "WITH RECURSIVE up AS (SELECT id, a FROM items WHERE id = %s UNION ALL SELECT i.id, i.a FROM up JOIN items i ON i.id = up.a) TABLE up"}
    with running() as node, real_postgres() as url, psycopg.connect(url, autocommit=True) as theirs:
        ours = connect(node)
        for db in (ours, theirs):
            db.execute(TABLES + "; CREATE INDEX ON items (b)")
            for table, first in [("orders", 0), *(("items", first) for first in range(0, ROWS, ROWS // 10))]:
                db.execute(f"INSERT INTO {table} SELECT n, n / 10, n * 7 % {ROWS}, 'note ' || n FROM generate_series({first + 1}, {first + ROWS // 10}) n")
            db.execute("ANALYZE")
        for name, query in texts.items():
            assert ours.execute(query, [ROWS]).fetchall() == theirs.execute(query, [ROWS]).fetchall()
            for is_prepared in (False, True):
                own, other = (milliseconds(db, query, is_prepared) for db in (ours, theirs))
                print(f"{name}{', prepared' * is_prepared}: {own:.2f} ms, and {other:.2f} ms in PostgreSQL: {own / other:.1f}")


def operator_seconds(node: Caged) -> float:
    return sum(map(float, re.findall(r"\w: rows in [^']*?([\d.]+) ms", str(node.sql("EXPLAIN ANALYZE TABLE v"))))) / 1000


def graph() -> None:
    """The edge leads to a chain of ten rows."""
    dice = random.Random(3)
    with running() as node:
        node.sql(TABLES)
        add(node, "items", ({"id": row, "a": dice.randrange(ROWS // 4), "b": dice.randrange(ROWS // 4)} for row in range(ROWS)))
        add(node, "items", ({"id": -row, "a": -row, "b": -row - 1} for row in range(1, 10)))
        before = cpu(node)
        node.sql("""CREATE MATERIALIZED VIEW v AS
            WITH RECURSIVE r (id) AS (SELECT 0 UNION SELECT b FROM r JOIN items ON a = r.id) SELECT count(*) FROM r""", timeout=600)
        build, reached = cpu(node) - before, node.sql("TABLE v")[0]["count"]
        built, before = operator_seconds(node), cpu(node)
        for turn in range(1, 101):
            rows = node.sql("TABLE v", after=node.append("items", [{"id": -99, "a": 0, "b": -(turn % 2)}])["token"])
            assert rows == [{"count": reached + 10 * (turn % 2)}]
        whole, own = (cpu(node) - before) / 100, (operator_seconds(node) - built) / 100
        print(f"graph: {build:.2f} CPU s to reach {reached:,} rows. An edge takes {1000 * own:.2f} ms in the operators: {own / build:.4f}, "
              f"and {1000 * whole:.2f} ms with its push and query: {whole / build:.4f}")


def copies() -> None:
    """Twenty developers each change the last view of a project with about 1 GB of state."""
    text = TABLES + """; CREATE MATERIALIZED VIEW notes AS SELECT id, a, repeat(md5(note), 30) AS body FROM items;
        CREATE MATERIALIZED VIEW report AS SELECT a, sum(length(body) + {}) FROM notes GROUP BY a"""
    with running() as node:
        node.sql(f"APPLY RELEASE $${text.format(0)}$$")
        add(node, "items", ({"id": row, "a": row % 10_000, "note": str(row)} for row in range(ROWS)))
        sizes = []
        for numbers in (range(0), range(1, 21)):
            for number in numbers:
                node.sql(f"APPLY RELEASE $${text.format(number)}$$ WITH (schema = 'dev{number}')", timeout=600)
            time.sleep(12)
            sizes.append(int(Path(f"/proc/{node.process.pid}/statm").read_text().split()[1]) * 4096 / 1e6)
        print(f"copies: the process has {sizes[0]:.0f} MB, and {sizes[1] / sizes[0]:.2f} times that with twenty")


if __name__ == "__main__":
    parts = {part.__name__: part for part in (orders, sharing, queries, graph, copies)}
    if not set(sys.argv[1:]) <= set(parts):
        sys.exit(__doc__)
    for name in sys.argv[1:] or parts:
        parts[name]()
