#!/usr/bin/env python3
"""What each way into and out of a node costs, at a small and a large size, beside PostgreSQL or DuckDB.

  bench/interfaces.py BINARY [writes reads frames sinks views] [--rows 200000] [--views 2000]

A figure is a server's CPU time. For a sink, that of its target counts too, and for frames that of the client. The two sides take turns, and must end with equal rows.
It needs the Python that `make test` installs.
"""

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import duckdb
import psycopg
from jobs.postgres import Postgres

from testbed.costs import Line, cpu, show
from testbed.node import Node, watched
from testbed.postgres_client import connect
from testbed.support import until

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "python/src"))
import dataprism

Connection = psycopg.Connection[Any]
COLUMNS = "id bigint {}, city text, sensor int, level numeric(8,2), taken timestamp, remark text"
READINGS = """SELECT n::bigint, 'city ' || n % 311, n % 1000, (n % 9000 / 100.0)::numeric(8,2), timestamp '2026-01-01' + n * interval '1 second',
              'reading number ' || n FROM generate_series(1, {}) AS series (n)"""
CHECK = "SELECT count(*), sum(id), sum(sensor), sum(level), max(taken), sum(length(city || remark)) FROM {}"
SMALL = 10


class Sides:
    """A node and a PostgreSQL, with the figures so far."""

    def __init__(self, node: Node, postgres: Postgres, arguments: argparse.Namespace) -> None:
        self.node: Node = node
        self.postgres: Postgres = postgres
        self.rows: int = arguments.rows
        self.views: int = arguments.views
        self.ours: Connection = connect(node)
        self.theirs: Connection = psycopg.connect(host="127.0.0.1", port=postgres.port, user="postgres", autocommit=True)
        self.lines: list[Line] = []

    def prepare(self, table: str, rows: int = 0, key: str = "PRIMARY KEY") -> None:
        for connection in (self.ours, self.theirs):
            connection.execute(f"CREATE TABLE {table} ({COLUMNS.format(key)})")
            connection.execute(f"INSERT INTO {table} {READINGS.format(rows)}")
        self.agree(table)

    def agree(self, table: str) -> None:
        if self.ours.execute(CHECK.format(table)).fetchall() != self.theirs.execute(CHECK.format(table)).fetchall():
            sys.exit(f"interfaces: the two sides have different rows in {table}")

    def node_seconds(self) -> float:
        # The node's tables take a write after its answer, and a query waits for that.
        self.ours.execute("TABLE settled")
        return cpu([self.node]) / 1000

    def compare(self, name: str, step: Callable[[Connection, int], object], times: int) -> None:
        self.add(name, milliseconds(partial(step, self.theirs), times, self.postgres.cpu), milliseconds(partial(step, self.ours), times, self.node_seconds))

    def add(self, name: str, theirs: float, ours: float) -> None:
        print(f"interfaces: {name}", flush=True)
        self.lines.append(Line(name, theirs, ours))


def milliseconds(step: Callable[[int], object], times: int, *clocks: Callable[[], float]) -> float:
    before = sum(clock() for clock in clocks)
    for number in range(times):
        step(number)
    return (sum(clock() for clock in clocks) - before) * 1000 / times


def writes(sides: Sides) -> None:
    readings = sides.theirs.execute(READINGS.format(20_000)).fetchall()
    insert = "INSERT INTO {} VALUES (%s, %s, %s, %s, %s, %s)"
    for size, times in ((1, 1000), (SMALL, 300), (5000, 4)):
        table = f"written_{size}"
        sides.prepare(table)
        for name, statement, values in (
            ("INSERT", insert.format(table), lambda row: row),
            ("upsert", insert.format(table) + " ON CONFLICT (id) DO UPDATE SET sensor = excluded.sensor + 1", lambda row: row),
            ("UPDATE by key", f"UPDATE {table} SET level = level + 1 WHERE id = %s", lambda row: row[:1]),
            ("DELETE by key", f"DELETE FROM {table} WHERE id = %s AND id %% 7 > 0", lambda row: row[:1]),
        ):
            lists = [[values(row) for row in readings[number * size:][:size]] for number in range(times)]
            sides.compare(f"{name}, one row" if size == 1 else f"executemany of {name}, {size:,} rows", partial(write, statement, lists), times)
            sides.agree(table)
    sides.prepare("keyless", sides.rows, key="")
    sides.compare(f"UPDATE without a key, {sides.rows // 1000:,} of {sides.rows:,} rows",
                  lambda connection, number: connection.execute(f"UPDATE keyless SET level = 0 WHERE sensor = {number}"), 5)
    sides.compare(f"UPDATE without a key, {sides.rows // 2:,} rows", lambda connection, _: connection.execute("UPDATE keyless SET level = 1 WHERE sensor < 500"), 1)
    sides.agree("keyless")


def write(statement: str, lists: list[list[tuple[Any, ...]]], connection: Connection, number: int) -> None:
    if len(lists[number]) == 1:
        connection.execute(statement, lists[number][0])
    else:
        connection.cursor().executemany(statement, lists[number])


def reads(sides: Sides) -> None:
    def copy_out(table: str, connection: Connection, _: int) -> bytes:
        with connection.cursor().copy(f"COPY {table} TO STDOUT") as copy:
            return b"".join(copy)

    def copy_in(table: str, text: bytes, connection: Connection, _: int) -> None:
        with connection.cursor().copy(f"COPY {table} FROM STDIN") as copy:
            copy.write(text)

    for size, times in ((SMALL, 1000), (sides.rows, 3)):
        table = f"read_{size}"
        sides.prepare(table, size)
        sides.prepare(f"{table}_again", key="")
        for name, order in (("SELECT", ""), ("SELECT with ORDER BY", "ORDER BY city, id")):
            sides.compare(f"{name}, {size:,} rows", lambda connection, _, query=f"SELECT * FROM {table} {order}": connection.execute(query), times)
        sides.compare(f"COPY out, {size:,} rows", partial(copy_out, table), times)
        sides.compare(f"COPY in, {size:,} rows", partial(copy_in, f"{table}_again", copy_out(table, sides.theirs, 0)), times)
        sides.agree(f"{table}_again")


def frames(sides: Sides) -> None:
    with duckdb.connect(f"{sides.node.data}.duckdb") as duck, dataprism.connect(sides.node.url) as client:
        for size, times in ((SMALL, 200), (sides.rows, 3)):
            table, create = f"frame_{size}", f"CREATE TABLE frame_{size} ({COLUMNS.format('')})"
            client.execute(create)
            frame = duck.execute(f"{create}; INSERT INTO {table} {READINGS.format(size)}").sql(f"FROM {table}").to_arrow_table()
            duck.register("frame", frame).execute(f"TRUNCATE {table}")
            steps: dict[str, list[Callable[[int], object]]] = {
                "push of a frame": [lambda _, table=table: duck.execute(f"INSERT INTO {table} FROM frame; CHECKPOINT"),
                                    lambda _, table=table, frame=frame: client.push(table, frame)],
                "query_arrow": [lambda _, table=table: duck.sql(f"FROM {table}_once").to_arrow_table(),
                                lambda _, table=table: client.query_arrow(f"TABLE {table}_once")]}
            client.execute(f"CREATE TABLE {table}_once ({COLUMNS.format('PRIMARY KEY')}); INSERT INTO {table}_once {READINGS.format(size)}")
            duck.execute(f"CREATE TABLE {table}_once AS FROM frame")
            client.query(f"SELECT count(*) FROM {table}_once")
            for name, (theirs, ours) in steps.items():
                sides.add(f"Python's {name}, {size:,} rows, beside DuckDB", milliseconds(theirs, times, time.process_time),
                          milliseconds(ours, times, sides.node_seconds, time.process_time))
            if client.query_arrow(f"TABLE {table} ORDER BY id").to_pylist() != duck.sql(f"FROM {table} ORDER BY id").to_arrow_table().to_pylist():
                sys.exit(f"interfaces: the two sides have different rows in {table}")


def sinks(sides: Sides) -> None:
    def change(table: str, _: int) -> None:
        sides.ours.execute(f"UPDATE {table} SET sensor = sensor + 1000")
        await_sink(table)

    def await_sink(table: str) -> None:
        # A batch arrives whole, and looking for its last row costs PostgreSQL little.
        query = "SELECT sensor FROM {} ORDER BY id DESC LIMIT 1"
        wanted = sides.ours.execute(query.format(table)).fetchall()
        until("the sink's rows", lambda: time.sleep(0.05) or sides.theirs.execute(query.format(f"{table}_target")).fetchall() == wanted)

    sides.ours.execute(f"CREATE CONNECTION peer WITH (connector = 'postgres', host = '127.0.0.1', port = {sides.postgres.port}, database = 'postgres', user = 'postgres')")
    for size, times in ((SMALL, 20), (sides.rows // 2, 2)):
        table = f"sunk_{size}"
        sides.prepare(table, size)
        sides.theirs.execute(f"CREATE TABLE {table}_target ({COLUMNS.format('PRIMARY KEY')})")
        sides.ours.execute(f"CREATE SINK {table}_out FROM {table} WITH (connection = 'peer', table = '{table}_target')")
        await_sink(table)
        direct = milliseconds(lambda _, table=table: sides.theirs.execute(f"UPDATE {table} SET sensor = sensor + 1000"), times, sides.postgres.cpu)
        sides.add(f"UPDATE with a sink into PostgreSQL, {size:,} rows", direct, milliseconds(partial(change, table), times, sides.postgres.cpu, sides.node_seconds))
        until("equal rows", lambda table=table: sides.theirs.execute(f"{CHECK.format(table)} EXCEPT {CHECK.format(table + '_target')}").fetchall() == [])
        sides.ours.execute(f"DROP SINK {table}_out")


def views(sides: Sides) -> None:
    def definition(number: int) -> str:
        return f"CREATE MATERIALIZED VIEW view_{number} AS SELECT city, count(*) AS n, max(level) AS most FROM viewed WHERE sensor <> {number} GROUP BY 1"

    def create(first: int, connection: Connection, number: int) -> None:
        connection.execute(definition(first + number))
        connection.execute(f"TABLE view_{first + number}")

    times = 50
    sides.prepare("viewed", 100)
    sides.compare("CREATE MATERIALIZED VIEW, beside few", partial(create, 0), times)
    for connection in (sides.ours, sides.theirs):
        for first in range(times, sides.views, 100):
            connection.execute("; ".join(map(definition, range(first, min(first + 100, sides.views)))))
        connection.execute(f"TABLE view_{sides.views - 1}")
    sides.compare(f"CREATE MATERIALIZED VIEW, beside {sides.views:,}", partial(create, sides.views), times)


PARTS: dict[str, Callable[[Sides], None]] = {part.__name__: part for part in (writes, reads, frames, sinks, views)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("parts", nargs="*", default=list(PARTS), help=", ".join(PARTS))
    parser.add_argument("--rows", type=int, default=200_000)
    parser.add_argument("--views", type=int, default=2000)
    arguments = parser.parse_args()
    if unknown := set(arguments.parts) - set(PARTS):
        parser.error(f"there is no part {min(unknown)}; name some of: {', '.join(PARTS)}")
    os.environ["DATAPRISM"] = arguments.binary
    lines: list[Line] = []
    for name in arguments.parts:
        with tempfile.TemporaryDirectory(prefix="dataprism-interfaces-") as folder, Postgres() as postgres:
            pipeline = Path(folder, "pipeline.sql")
            pipeline.write_text("CREATE TABLE settled (id int PRIMARY KEY);", encoding="utf-8")
            node = Node(f"{folder}/data", str(pipeline))
            with watched(node):
                sides = Sides(node.start(), postgres, arguments)
                PARTS[name](sides)
                lines += sides.lines
    show(lines, "the peer, ms", "Dataprism, ms")


if __name__ == "__main__":
    main()
