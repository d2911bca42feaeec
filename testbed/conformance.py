"""The contract of sources, as checks that hold for every connector.

A connector's test file has a subclass of `Side` for the other system, and passes it to the checks below.
test_conformance.py does so for files and Kafka.
"""

import json
import os
import re
import signal
from collections.abc import Iterable

from testbed.node import Node
from testbed.support import Bare, Cluster, until

CAUSES = "anew|earlier state|another server|lost|truncat|session"


class Side:
    """The other side of a source. Its records have the columns `id bigint` and `note text`."""

    connector: str
    # What stands between the brackets of the source.
    columns: str = "id bigint, note text"
    # Whether a record can come twice, so that CREATE must say so.
    may_repeat: bool = False
    # Whether the other side still has its records after they were read, so that a reset reads them again.
    keeps_records: bool = True
    # Whether a check can show records without taking them away.
    shows_records: bool = True
    # Whether `tasks = 3` gives three tasks.
    spreads: bool = True

    def connection(self) -> dict[str, str]:
        """The options of a connection. Empty if the connector has none."""
        return {}

    def options(self) -> dict[str, str]:
        """The other options of the source."""
        raise NotImplementedError

    def missing(self) -> dict[str, str]:
        """Options of a source whose input is not there."""
        raise NotImplementedError

    def environment(self) -> dict[str, str]:
        """What the nodes need, such as secrets."""
        return {}

    def write(self, ids: Iterable[int]) -> None:
        """Adds a record for each id, spread over all splits. Returns when the other side has them for good."""
        raise NotImplementedError

    def restart(self) -> None:
        """Ends the other side without warning, and starts it again."""

    def save(self) -> None:
        """Keeps its present state for `restore`."""
        raise NotImplementedError

    def restore(self) -> None:
        raise NotImplementedError

    def empty(self) -> None:
        """Deletes the records."""
        raise NotImplementedError

    def renew(self) -> None:
        """Deletes the table, topic or queue, and makes one of the same name."""
        raise NotImplementedError

    def replace(self) -> None:
        """Puts a new server in its place."""
        raise NotImplementedError


def listed(options: dict[str, str]) -> str:
    return ", ".join(f"{name} = '{value}'" for name, value in options.items())


def naming(side: Side) -> dict[str, str]:
    return {"connection": "other"} if side.connection() else {"connector": side.connector}


def create(node: Node, side: Side, **more: str) -> None:
    if side.connection():
        node.sql(f"CREATE CONNECTION IF NOT EXISTS other WITH ({listed({'connector': side.connector} | side.connection())})")
    answer = node.sql(f"CREATE SOURCE events ({side.columns}) WITH ({listed(naming(side) | side.options() | more)})")
    assert ("twice" in json.dumps(answer)) == side.may_repeat, answer


def counts(node: Node) -> tuple[int, int]:
    """The rows, and their different ids."""
    [row] = node.sql("SELECT count(*) AS rows, count(DISTINCT id) AS ids FROM events")
    return row["rows"], row["ids"]


def tasks(node: Node) -> list[dict]:
    return node.sql("SELECT task, node, state, records, lag, delay, error FROM dataprism.tasks WHERE schema = 'public' AND name = 'events' ORDER BY task")


class Feed:
    """Writes ids from 0 on, and knows how many it has written."""

    def __init__(self, side: Side) -> None:
        self.side, self.count = side, 0

    def write(self, count: int = 60) -> None:
        self.side.write(range(self.count, self.count + count))
        self.count += count

    def arrive(self, node: Node) -> None:
        """None is lost, and none comes twice unless CREATE has said that it may."""
        until(f"{self.count} records", lambda: counts(node)[1] >= self.count)
        rows, ids = counts(node)
        assert ids == self.count and (rows == ids or self.side.may_repeat), (rows, ids, self.count)


def check_one_node(node: Bare, side: Side) -> None:
    """Checks, kill -9, the other side's restart, the status, pause, resume and reset."""
    node.environment |= side.environment()
    node.start()
    feed = Feed(side)
    create(node, side)
    until("a task that runs", lambda: [task["state"] for task in tasks(node)] == ["running"])
    feed.write()
    feed.arrive(node)

    found = node.sql("CHECK CONNECTOR events")
    assert found[-1] == {"kind": "result", "text": "ok"}, found
    if side.shows_records:
        assert [set(json.loads(line["text"])) >= {"id", "note"} for line in found if line["kind"] == "record"] == [True] * 3, found
    found = node.sql(f"CHECK CONNECTOR WITH ({listed(naming(side) | side.options() | side.missing())})")
    assert found[0]["kind"] == "missing" and found[-1]["text"] == "failed", found

    for _ in range(2):
        feed.write()
        node.kill()
        feed.write()
        node.start()
    side.restart()
    feed.write()
    feed.arrive(node)
    until("no lag", lambda: [(task["state"], task["delay"] is not None, task["lag"] or 0) for task in tasks(node)] == [("running", True, 0)])
    assert 'task_state{source="events",task="0",state="running"} 1' in node.request("GET", "/metrics")[2].decode()

    node.command("connector", "pause", "events")
    before = feed.count
    feed.write()
    node.kill()
    node.start()
    assert [task["state"] for task in tasks(node)] == ["paused"] and counts(node)[1] == before
    node.command("connector", "resume", "events")
    feed.arrive(node)

    rows = counts(node)[0]
    assert "begins again" in node.command("connector", "reset", "events")
    if side.keeps_records and "KEY" not in side.columns:
        until("all records again", lambda: counts(node) == (rows + feed.count, feed.count))
    feed.write()
    until("records after the reset", lambda: counts(node)[1] == feed.count)


def check_upheaval(node: Bare, side: Side, act: str) -> None:
    """While the node is away, the owner restores, empties, renews or replaces the other side. That then gets more records than it had, so
    that the old position fits again. They all arrive, or the source says why not."""
    node.environment |= side.environment()
    feed = Feed(side)
    create(node.start(), side)
    feed.write()
    feed.arrive(node)
    if act == "restore":
        node.kill()
        side.save()
        node.start()
    feed.write()
    feed.arrive(node)
    node.kill()
    getattr(side, act)()
    feed.write(180)
    node.start()

    def outcome() -> str | None:
        said = [task["error"] for task in tasks(node) if task["state"] != "running"] + [row["message"] for row in node.sql('SELECT * FROM "events.dead"')]
        has_all = node.sql("SELECT count(DISTINCT id) AS n FROM events WHERE id >= 120") == [{"n": 180}]
        return "all have arrived" if has_all else next((text for text in said if re.search(CAUSES, text or "")), None)
    print(until("the records, or the reason", outcome))


def check_cluster(cluster: Cluster, side: Side) -> None:
    """Three tasks on three nodes. They move when a node dies, joins or stands still."""
    members = [cluster.add() for _ in range(3)]
    for member in members:
        member.environment |= side.environment()
        member.start()
    cluster.settle()
    a, _, c = members
    feed = Feed(side)

    def run_on(count: int) -> None:
        def is_so() -> bool:
            found = tasks(a)
            return {task["state"] for task in found} == {"running"} and len({task["node"] for task in found}) == (count if side.spreads else 1)
        until(f"tasks on {count} nodes", is_so)

    create(a, side, tasks="3")
    run_on(3)
    feed.write()
    feed.arrive(a)
    assert sum(task["records"] > 0 for task in tasks(a)) > 1 or not side.spreads, tasks(a)
    feed.write()
    c.kill()
    feed.write()
    cluster.settle()
    run_on(2)
    feed.arrive(a)
    c.start()
    feed.write()
    cluster.settle()
    run_on(3)
    feed.write()
    feed.arrive(a)
    if os.environ.get("TEST_LOG"):
        # A node that wakes up must not append what others have read meanwhile. In an embedded log, it could hold the lock.
        c.process.send_signal(signal.SIGSTOP)
        feed.write()
        run_on(2)
        feed.arrive(a)
        c.process.send_signal(signal.SIGCONT)
        cluster.settle()
        run_on(3)
        feed.write()
        feed.arrive(a)
