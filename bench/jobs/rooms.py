"""What bystanders cost: a chat whose subscribers each follow one room. A message in one room should cost the same with few and with many."""

import re
import resource
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

from testbed.events import Events

from .common import Goal, Session, table
from .server import Server

FEW, MANY, MESSAGES = 10, 4000, 500
PIPELINE = """CREATE TABLE people (id int PRIMARY KEY, name text) WITH (connector = 'http');
CREATE TABLE messages (id int PRIMARY KEY, room int, author int, body text) WITH (connector = 'http');
CREATE INDEX ON messages (room, id DESC);
"""
KINDS = {
    "a filter": "SELECT id, body FROM messages WHERE room = {room}",
    "a range": "SELECT id, body FROM messages WHERE room > {room} - 1 AND room < {room} + 1",
    "a page with a join": "SELECT m.id, p.name, body FROM messages m JOIN people p ON p.id = author WHERE room = {room} ORDER BY m.id DESC LIMIT 20",
}


def kilobytes(server: Server) -> int:
    return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{server.process.pid}/status").read_text(encoding="utf-8"))[1])


def message_cost(server: Server, events: Events, first_id: int, count: int) -> float:
    """The CPU ms for one message in room 0, whose subscriber waits for each."""
    before = server.cpu()
    for number in range(first_id, first_id + count):
        server.push("messages", f'{{"id": {number}, "room": 0, "author": 0, "body": "Message {number}"}}')
        events.change()
    return 1000 * (server.cpu() - before) / count


def measure(session: Session, query: str) -> list[float]:
    """The CPU ms for a message with few and with many subscribers, and the kB of a subscriber."""
    many, count = max(session.scaled(MANY), 2 * FEW), session.scaled(MESSAGES)
    with Server(session.program, PIPELINE) as server, ExitStack() as stack:
        server.sql(f"""INSERT INTO people SELECT i, 'Person ' || i FROM generate_series(0, {many}) i;
            INSERT INTO messages SELECT -i, i % {many}, i % 997 % {many}, md5(i::text) FROM generate_series(1, {20 * many}) i;
            SELECT count(*) FROM messages""")
        node = SimpleNamespace(host="127.0.0.1", port=server.port, token=None)

        def follow(room: int) -> Events:
            events = stack.enter_context(Events(node, f"SUBSCRIBE TO ({query.format(room=room)})"))
            events.next()
            return events

        first, *_ = (follow(room) for room in range(FEW))
        alone, memory = message_cost(server, first, 0, count), kilobytes(server)
        for room in range(FEW, many):
            follow(room)
        each = (kilobytes(server) - memory) / (many - FEW)
        crowded = message_cost(server, first, count, count)
        if sorted(first.rows.elements()) != sorted(server.sql(query.format(room=0))):
            session.differ(f"the subscriber of {query} has other rows than the query")
        return [alone, crowded, each]


def bench(session: Session) -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    found = {kind: measure(session, query) for kind, query in KINDS.items()}
    session.results.append({"suite": "rooms", "program": session.program, "figures": found})
    table("CPU ms for one message", ["subscribers of", f"with {FEW}", "with many", "kB for each"],
          [[kind, *(f"{figure:.2f}" for figure in figures)] for kind, figures in found.items()])
    session.judge("Rooms", [goal for kind, (alone, crowded, each) in found.items() for goal in (
        Goal(f"{kind}: a message's CPU with many subscribers, to that with {FEW}", crowded / max(alone, 0.01), 1.5, 1.1, is_cost=True),
        Goal(f"{kind}: kB for each subscriber", each, 40, 10, is_cost=True))])
