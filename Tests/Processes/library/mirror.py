"""The same tables on a node and in PostgreSQL. A query must give PostgreSQL's rows, once and as a view."""

import random
from collections import Counter

import psycopg
from beside_postgres import outcome

from testbed.node import Node
from testbed.postgres_client import connect
from testbed.support import Bare


def answer(db: psycopg.Connection, text: str) -> object:
    """The rows without their order, or the SQLSTATE, or the tag."""
    found = outcome(db.pgconn.exec_(text.encode()))
    return Counter(found) if isinstance(found, list) else found


class Mirror:
    def __init__(self, node: Node, postgres: str) -> None:
        self.node = node
        self.ours = connect(node)
        self.theirs = psycopg.connect(postgres, autocommit=True)
        self.theirs.execute("SET jit = off")
        # Our query and PostgreSQL's, by the view's name.
        self.views: dict[str, tuple[str, str]] = {}

    def run(self, text: str) -> None:
        self.ours.execute(text)
        self.theirs.execute(text)

    def add(self, query: str, theirs: str | None = None) -> str:
        name = f"v{max((int(name[1:]) for name in self.views), default=0) + 1}"
        assert answer(self.ours, f"CREATE MATERIALIZED VIEW {name} AS {query}")[0] in "CS", (query, self.ours.pgconn.get_error_message())
        self.views[name] = query, theirs or query
        return name

    def drop(self, name: str) -> None:
        self.ours.execute(f"DROP MATERIALIZED VIEW {name}")
        del self.views[name]

    def plan(self, what: str) -> str:
        return "\n".join(line for line, in self.ours.execute(f"EXPLAIN {what}"))

    def check(self, once: bool = False) -> None:
        for name, (ours, theirs) in self.views.items():
            expected = answer(self.theirs, theirs)
            assert isinstance(expected, Counter), self.theirs.pgconn.get_error_message()
            for text in [f"TABLE {name}", ours][:1 + once]:
                assert answer(self.ours, text) == expected, (text[:9], ours, self.ours.pgconn.get_error_message())

    def crash(self, dice: random.Random) -> None:
        """The node is killed, and starts with another number of workers."""
        assert isinstance(self.node, Bare)
        self.node.kill()
        self.node.workers = dice.choice([1, 2, 3])
        self.ours = connect(self.node.start())
        # A write makes this session wait until the views have caught up.
        for table, in self.theirs.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'public'").fetchall():
            self.run(f"INSERT INTO {table} (id) VALUES (-1)")
            self.run(f"DELETE FROM {table} WHERE id = -1")
