"""What subscribers cost: the time from a push to its server-sent event, with one subscriber of the view and with 1,000."""

import statistics

from .common import PEERS, Goal, Session, compiled, measured, table
from .server import Server

RUNS, PUSHES, MANY = 3, 60, 1000
PIPELINE = """CREATE TABLE marks (mark bigint) WITH (connector = 'http');
CREATE MATERIALIZED VIEW newest AS SELECT max(mark) AS mark, count(*) AS marks FROM marks;
"""


def latencies(server: Server, client: str, subscribers: int, pushes: int) -> list[float]:
    """The median ms until the middle subscriber has the event, and the last one. The client fails if one misses an event."""
    out, *_ = measured([client, str(server.port), str(subscribers), str(pushes)])
    return [statistics.median(map(float, column)) / 1000 for column in zip(*map(str.split, out.splitlines()), strict=True)]


def bench(session: Session) -> None:
    client, many, goals = compiled(PEERS / "subscribers.c"), session.scaled(MANY), []
    for program in filter(None, (session.other, session.program)):
        rounds = []
        for _ in range(session.runs or RUNS):
            # A new node each time, so that no subscriber of the last round is left.
            with Server(program, PIPELINE) as server:
                rounds.append([*latencies(server, client, 1, session.scaled(PUSHES))[:1], *latencies(server, client, many, session.scaled(PUSHES))])
        session.results.append({"suite": "subscribers", "program": program, "ms": rounds})
        table(f"{program}: ms from a push to its event", ["one subscriber", f"the middle one of {many:,}", "the last one"],
              [[f"{figure:.2f}" for figure in found] for found in rounds])
        middle, last = (statistics.median(found[place] / found[0] for found in rounds) for place in (1, 2))
        goals = [Goal(f"latency of {many:,} subscribers, to that of one", middle, 2, 1, is_cost=True),
                 Goal(f"latency of the last of {many:,}, to that of one", last)]
    session.judge("Subscribers", goals)
