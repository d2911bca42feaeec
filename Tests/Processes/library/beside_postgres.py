"""Sends the same messages to a node and to PostgreSQL itself, through libpq, and compares the answers as they come."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import psycopg
from psycopg import pq


def outcome(result: pq.abc.PGresult) -> object:
    """The SQLSTATE of an error, the rows as text, or else the tag."""
    if result.status == pq.ExecStatus.FATAL_ERROR:
        return result.error_field(pq.DiagnosticField.SQLSTATE).decode()
    if result.status != pq.ExecStatus.TUPLES_OK:
        return (result.command_status or b"").decode()
    values = ([result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples))
    return [tuple(None if value is None else bytes(value).decode() for value in row) for row in values]


class Pair:
    def __init__(self, *connections: psycopg.Connection) -> None:
        self.connections = [connection.pgconn for connection in connections]
        self.differences: list[str] = []

    def ask(self, what: object, question: Callable[[pq.abc.PGconn], object]) -> object:
        ours, theirs = map(question, self.connections)
        if ours != theirs:
            self.differences.append(f"{what}\n  ours:   {ours} {self.connections[0].get_error_message()}\n  theirs: {theirs}")
        return theirs

    def run(self, script: str) -> None:
        """Each line is one simple query."""
        for line in filter(None, map(str.strip, script.splitlines())):
            self.ask(line, lambda connection, line=line: outcome(connection.exec_(line.encode())))


@contextmanager
def beside(db: psycopg.Connection, postgres: str) -> Iterator[Pair]:
    """At its end, it fails with all differences."""
    with psycopg.connect(postgres, autocommit=True) as other:
        pair = Pair(db, other)
        yield pair
    assert not pair.differences, "\n".join(pair.differences)
