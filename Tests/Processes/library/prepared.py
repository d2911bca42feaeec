"""What the tests of prepared queries share: logged-in connections, and the node's counts of what these queries have cost."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

import psycopg
from users import User

from testbed.node import Node
from testbed.postgres_client import connect

PASSWORD = "a password for tests"
METRICS = {"plans": "dataprism_query_plans_total", "small": 'dataprism_prepared_runs_total{way="small"}',
           "ordinary": 'dataprism_prepared_runs_total{way="ordinary"}', "rows": "dataprism_prepared_rows_read_total",
           "trips": "dataprism_prepared_round_trips_total"}


def close(nodes: list[Node], statements: str) -> None:
    """Runs the statements, which make the first users. Then the nodes ask for a log-in, and requests bring an administrator's."""
    nodes[0].sql(f"CREATE USER boss PASSWORD '{PASSWORD}' IN ROLE admin; {statements}")
    for node in nodes:
        node.token = User.keeper(node).authorization.split()[1]


def log_in(node: Node, user: str) -> psycopg.Connection:
    """A connection that prepares only the statements for which it is asked to."""
    return connect(node, user=user, password=PASSWORD, prepare_threshold=10**9)


def counts(node: Node) -> Counter[str]:
    values = dict(line.rsplit(" ", 1) for line in node.request("GET", "/metrics")[2].decode().splitlines() if not line.startswith("#"))
    return Counter({name: int(values[metric]) for name, metric in METRICS.items()})


@contextmanager
def counting(node: Node) -> Iterator[Counter[str]]:
    """Gives a counter, which afterwards has what the block has cost."""
    spent: Counter[str] = Counter()
    before = counts(node)
    yield spent
    spent.update(counts(node) - before)
