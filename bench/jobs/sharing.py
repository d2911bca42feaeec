"""What a new last step costs: a view that shares the groups of the old one, beside one that reads the log again."""

import time

from .common import Goal, Session
from .server import Server

GROUPS = 2_000_000
RECORDS_PER_GROUP = 5
VIEW = "CREATE OR REPLACE MATERIALIZED VIEW large AS SELECT k, sum(n) AS total FROM events {} GROUP BY k HAVING sum(n) > {}"


def seconds(server: Server, statement: str) -> float:
    started = time.monotonic()
    server.sql(statement)
    return time.monotonic() - started


def bench(session: Session) -> None:
    groups = session.scaled(GROUPS)
    with Server(session.program, "CREATE TABLE events (k bigint, n bigint);") as server:
        server.sql(VIEW.format("", RECORDS_PER_GROUP * groups))
        for first in list(range(0, groups, 100_000)) * RECORDS_PER_GROUP:
            token = server.push("events", "".join(f'{{"k":{k},"n":{k}}}\n' for k in range(first, min(first + 100_000, groups))))
            server.sql("SELECT count(*) FROM large", token)
        shared = seconds(server, VIEW.format("", RECORDS_PER_GROUP * (groups - 2)))
        rows = server.sql("SELECT * FROM large")
        replayed = seconds(server, VIEW.format("WHERE n >= 0", RECORDS_PER_GROUP * (groups - 2)))
        if len(rows) != 1 or rows != server.sql("SELECT * FROM large"):
            session.differ(f"sharing: the version that was built from state has {rows}")
    session.judge("Sharing", [Goal("a new HAVING to a replay, time", shared / replayed, 1, 0.5, is_cost=True)])
