"""Reaches a node through PostgreSQL's protocol. `node.postgres` is its host and port."""

from typing import Any

import psycopg

from testbed.node import Node
from testbed.support import PATIENCE_SECONDS, until


def address(node: Node, user: str = "dataprism") -> str:
    """The node's URL for libpq, as psql and pgbench take it."""
    host, port = until("the port for PostgreSQL's clients", lambda: node.postgres)
    return f"postgresql://{user}@{host}:{port}/dataprism"


def connect(node: Node, **options: Any) -> psycopg.Connection:
    """A connection of psycopg 3. It commits each statement, unless `autocommit=False`. Other options are psycopg's and libpq's."""
    def once() -> psycopg.Connection | None:
        try:
            return psycopg.connect(address(node), **{"autocommit": True, "connect_timeout": PATIENCE_SECONDS} | options)
        except psycopg.OperationalError as error:
            if "try again soon" in str(error):
                return None
            raise

    return until("a node that takes connections", once)
