"""Policies that read the clock hold for queries, open subscriptions and sinks alike. The tests move the node's clock."""

import itertools
import json
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import psycopg
import pytest
from users import User

from testbed.clock import Clock
from testbed.events import Events
from testbed.node import Refused
from testbed.postgres_client import address
from testbed.stand_ins import Server
from testbed.support import until

pytestmark = pytest.mark.seconds(15)
DAY = 86_400
CONDITIONS = {
    "in the row": "closes > now()",
    "in a sub-query": "project IN (SELECT project FROM guests WHERE who = current_user AND until > now())",
    "in a correlated sub-query": "EXISTS (SELECT FROM guests g WHERE g.project = tasks.project AND until > current_timestamp)",
    "in a plain view": "project IN (SELECT project FROM plain_guests WHERE who = current_user)",
    "in a materialized view": "project IN (SELECT project FROM kept_guests WHERE who = current_user)",
}


class Site:
    """The guest may see project 1 until tomorrow, and project 2 for a year."""

    def __init__(self, node, folder, condition):
        self.clock, self.node = Clock(folder), node
        node.environment |= self.clock.environment
        self.ends = {project: (datetime.now(UTC) + timedelta(days=days)).isoformat() for project, days in ((1, 1), (2, 365))}
        node.start().sql(f"""
            CREATE TABLE tasks (title text PRIMARY KEY, project int, closes timestamptz);
            CREATE TABLE guests (who text, project int, until timestamptz, PRIMARY KEY (who, project));
            CREATE VIEW plain_guests AS SELECT who, project FROM guests WHERE until > now();
            CREATE MATERIALIZED VIEW kept_guests AS TABLE plain_guests;
            INSERT INTO guests VALUES ('guest', 1, '{self.ends[1]}'), ('guest', 2, '{self.ends[2]}');
            CREATE POLICY own ON tasks USING ({condition}); ALTER TABLE tasks ENABLE ROW LEVEL SECURITY""")
        self.address = address(node, "guest:password")
        node.sql("CREATE USER guest PASSWORD 'password' IN ROLE deployer")
        self.admin = User.keeper(node)
        self.admin.sql("GRANT SELECT ON ALL TABLES IN SCHEMA public TO guest; GRANT USAGE ON ADDRESSES TO guest")
        self.guest = self.admin.token("FOR guest")
        node.token = self.guest.authorization.split()[1]
        self.write("in time", 1)

    def write(self, title, project):
        self.admin.sql(f"INSERT INTO tasks VALUES ('{title}', {project}, '{self.ends[project]}'); SELECT now(), count(*) FROM tasks")


def titles(events):
    return {row[0] for row in events.rows}


@pytest.mark.parametrize("place", CONDITIONS)
def test_rows_are_taken_back_when_the_time_ends_and_no_new_one_is_sent(bare, folder, place):
    site = Site(bare, folder, CONDITIONS[place])
    with Server(lambda _: (200, "")) as server, Events(bare, "tasks") as events:
        site.guest.sql(f"CREATE SINK out FROM tasks WITH (connector = 'http', url = '{server.url}')")

        def posted():
            return [(row["title"], "_deleted" in row) for request in server.requests for row in map(json.loads, request.body.splitlines())]

        assert [change[:2] for change in events.change()] == [(1, "in time")]
        until("the first post", posted)
        site.clock.shift(2 * DAY)
        # A materialized view moves with the ticks. Everything else holds from this very moment.
        if place == "in a materialized view":
            site.admin.sql("SELECT now(), count(*) FROM kept_guests")
        site.write("too late", 1)
        site.write("of the other project", 2)
        seen = []
        while titles(events) != {"of the other project"}:
            seen += events.change()
        until("the last post", lambda: len(posted()) >= 3)
        assert sorted(posted()) == [("in time", False), ("in time", True), ("of the other project", False)]
        assert sorted(change[:2] for change in seen) == [(-1, "in time"), (1, "of the other project")]
        assert [row["title"] for row in site.guest.sql("TABLE tasks")] == ["of the other project"]


@pytest.mark.parametrize("place", ["in the row", "in a sub-query"])
def test_rows_are_taken_back_although_nothing_is_written(bare, folder, place):
    site = Site(bare, folder, CONDITIONS[place])
    site.admin.sql("DROP MATERIALIZED VIEW kept_guests")
    with Events(bare, "tasks") as events, psycopg.connect(site.address, autocommit=True) as db:
        db.execute("BEGIN; DECLARE c CURSOR FOR SUBSCRIBE (SELECT title FROM tasks)")
        assert (events.change()[0][1], db.execute("FETCH 1 c").fetchone()[3]) == ("in time", "in time")
        site.clock.shift(2 * DAY)
        assert [change[:2] for change in events.change()] == [(-1, "in time")]
        while not (row := db.execute("FETCH 1 c").fetchone())[1]:
            pass
        assert (row[1], row[3]) == (-1, "in time")


def test_a_resume_takes_back_the_rows_whose_time_has_ended(bare, folder):
    site = Site(bare, folder, CONDITIONS["in the row"])
    site.admin.sql("GRANT HISTORY ON tasks TO guest")
    with Events(bare, "tasks") as events:
        events.change()
    site.clock.shift(2 * DAY)
    until("the subscription's end", lambda: not site.admin.sql("TABLE dataprism.subscriptions"))
    with Events(bare, "tasks", token=events.token) as resumed:
        assert [change[:2] for change in resumed.change()] == [(-1, "in time")]
    with pytest.raises(Refused, match="72000"):
        Events(bare, "tasks", token=events.token.rpartition("~")[0])
    assert "only its present rows" in site.guest.refusal(f"SET as_of = '{events.epoch}'; TABLE tasks")


def test_an_open_transaction_does_not_stop_the_clock_of_a_policy(bare, folder):
    site = Site(bare, folder, CONDITIONS["in a sub-query"])
    with psycopg.connect(site.address, autocommit=True) as db:
        db.execute("BEGIN")
        began, count = db.execute("SELECT now(), count(*) FROM tasks").fetchone()
        site.clock.shift(2 * DAY)
        site.write("too late", 1)
        assert (count, db.execute("SELECT now(), count(*) FROM tasks").fetchone()) == (1, (began, 0))


def test_a_sink_sends_no_row_that_is_written_after_its_time_has_ended(bare):
    """Each row is closed when it is pushed. It is still open by the clock of the tick before, and many come right after a tick."""
    bare.start().sql("""CREATE TABLE tasks (id int PRIMARY KEY, closes timestamptz); CREATE POLICY own ON tasks USING (closes > now());
        ALTER TABLE tasks ENABLE ROW LEVEL SECURITY; CREATE USER guest IN ROLE deployer""")
    admin = User.keeper(bare)
    admin.sql("GRANT SELECT ON tasks TO guest; GRANT USAGE ON ADDRESSES TO guest")
    bare.token = admin.authorization.split()[1]
    is_done = threading.Event()

    def push_closed_rows(first):
        for number in itertools.takewhile(lambda _: not is_done.is_set(), itertools.count(first, 4)):
            bare.append("tasks", [{"id": number, "closes": datetime.now(UTC).isoformat()}])

    with Server(lambda _: (200, "")) as server, ThreadPoolExecutor() as pool:
        admin.token("FOR guest").sql(f"CREATE SINK out FROM tasks WITH (connector = 'http', url = '{server.url}', interval = '10 milliseconds')")

        def posted():
            return [row["id"] for request in server.requests for row in map(json.loads, request.body.splitlines())]

        senders = [pool.submit(push_closed_rows, first) for first in range(4)]
        try:
            for number in range(-1, -16, -1):
                bare.append("tasks", [{"id": number, "closes": "2100-01-01T00:00:00Z"}])
                # A query that reads the clock makes a tick.
                until("the open row", lambda number=number: admin.sql("SELECT now() FROM tasks LIMIT 1") and number in posted())
        finally:
            is_done.set()
        for sender in senders:
            sender.result()
        assert [number for number in posted() if number >= 0] == []
