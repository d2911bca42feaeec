"""No row or view goes without consent, also if its record comes during a switch, or if a new view fails after its statement."""

import json
import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import psycopg
import pytest
from test_sharing import rows

from testbed import kafka
from testbed.databases import capture, copied, database, same, writing
from testbed.node import Refused
from testbed.postgres_client import connect
from testbed.support import Bare, Cluster, until
from testbed.topic_client import Topics

TOO_MUCH = 2**40
KEEPING = {"retention.ms": "-1", "retention.bytes": "-1", "cleanup.policy": "delete", "message.timestamp.type": "LogAppendTime"}


class Feed:
    """A table that somebody writes to whom no switch can hold back."""

    def __init__(self, node: Bare, definition: str, send: Callable[[dict], object]) -> None:
        self.node, self.definition, self.send = node, definition, send

    def text(self, kind: str) -> str:
        return self.definition.format(kind)


def file_feed(node: Bare, path: Path, name: str = "t") -> Feed:
    def send(row: dict) -> None:
        with path.open("a") as file:
            file.write(json.dumps(row) + "\n")
    path.touch()
    return Feed(node, f"CREATE SOURCE {name} (id int, amount {{}}) WITH (connector = 'file', path = '{path}', format = 'json', follow = true)", send)


@pytest.fixture
def topics_of_log(bare: Bare, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Topics]:
    """The topics of the Kafka log with which `bare` runs. KAFKA_BROKERS names real brokers to try."""
    brokers = kafka.brokers(str(folder / "broker"))
    monkeypatch.setenv("TEST_LOG", brokers.log("a"))
    bare.environment = {**bare.environment, "LD_LIBRARY_PATH": kafka.install()}
    bare.start()
    yield Topics(brokers, "a.")
    bare.stop()
    brokers.stop()


@pytest.fixture(params=["source", "cluster", "kafka"])
def feed(request: pytest.FixtureRequest, bare: Bare, cluster: Cluster, folder: Path) -> Feed:
    if request.param == "kafka":
        topics = request.getfixturevalue("topics_of_log")
        topics.create("t", config=KEEPING)
        return Feed(bare, "CREATE TABLE t (id int, amount {})", lambda row: topics.send("t", [(None, row)]))
    # The first node of a cluster drives, so the second one must ask it.
    return file_feed(cluster.start(2)[1] if request.param == "cluster" else bare.start(), folder / "in.jsonl")


@pytest.mark.seconds(10)
@pytest.mark.parametrize("way", ["switch", "rollback"])
def test_a_record_of_others_that_comes_after_the_count_needs_consent_too(feed: Feed, way: str) -> None:
    """The lock of another table keeps the switch waiting after it has counted."""
    def release(kind: str) -> str:
        return f"RELEASE $${feed.text(kind)}; CREATE TABLE locked (id {kind})$$"

    db = connect(feed.node)
    db.prepare_threshold = None
    db.execute(f"APPLY {release('bigint' if way == 'switch' else 'int')}")
    db.execute(f"STAGE {release('int')}" if way == "switch" else f"APPLY {release('bigint')}")
    db.execute("BEGIN; LOCK TABLE locked")
    with ThreadPoolExecutor() as pool:
        switching = pool.submit(connect(feed.node).execute, f"{way} RELEASE")
        assert not wait([switching], timeout=2).done
        feed.send({"id": 1, "amount": TOO_MUCH})
        until("the row", lambda: feed.node.sql("TABLE t"))
        db.execute("COMMIT")
    assert "would lose 1 of them" in str(switching.exception())
    # The refusal has ended the hold.
    feed.send({"id": 2, "amount": 2})
    until("both rows", lambda: rows(db, "t") == [(1, TOO_MUCH), (2, 2)])
    db.execute(f"{way} RELEASE WITH (accept = 'rows:t')")
    feed.send({"id": 3, "amount": 3})
    until("the rows that fit", lambda: rows(db, "t") == [(2, 2), (3, 3)])


@pytest.mark.seconds(20)
@pytest.mark.parametrize("form", ["{}", "BEGIN; {}; COMMIT"], ids=["alone", "transaction"])
def test_no_row_that_a_source_has_shown_is_lost_under_steady_input(bare: Bare, db: psycopg.Connection, folder: Path, form: str) -> None:
    """The records stop fitting later in each round, so that in some rounds this happens during the switch."""
    for fitting in (1, 2, 4, 8, 16, 32):
        name = f"t{fitting}"
        source = file_feed(bare, folder / name, name)
        db.execute(f"{source.text('bigint')}; CREATE MATERIALIZED VIEW ids_{name} AS SELECT id FROM {name}")
        shown, sent = set(), 0
        with ThreadPoolExecutor() as pool:
            switching = pool.submit(connect(bare).execute, form.format(f"ALTER TABLE {name} ALTER amount TYPE int"))
            while not switching.done():
                source.send({"id": sent, "amount": 1 if sent < fitting else TOO_MUCH})
                sent += 1
                shown.update(rows(db, f"ids_{name}"))
        assert switching.exception() is None or re.search("rows:t|out of range", str(switching.exception()))
        source.send({"id": -1, "amount": 1})
        until("the last row", lambda name=name: (-1,) in rows(db, f"ids_{name}"))
        assert shown <= set(rows(db, f"ids_{name}"))


@pytest.mark.seconds(15)
def test_a_transaction_of_a_database_stays_whole_while_one_of_its_tables_switches(bare: Bare) -> None:
    with database("postgres") as shop:
        shop.name_in(bare.start())
        for name in ("checking", "savings"):
            shop(f"CREATE TABLE {name} (id int PRIMARY KEY, amount int)", f"INSERT INTO {name} VALUES (1, 0)")
            capture(bare, name, "(id int PRIMARY KEY, amount int)")
        copied(bare, "checking", "savings")
        bare.sql("CREATE MATERIALIZED VIEW total AS SELECT c.amount + s.amount AS money FROM checking c JOIN savings s USING (id)")
        transfer = "BEGIN; UPDATE checking SET amount = amount - 1; UPDATE savings SET amount = amount + 1; COMMIT"
        with writing(shop, lambda session, _: session(transfer)), ThreadPoolExecutor() as pool:
            for kind in ("bigint", "numeric", "int"):
                switching = pool.submit(connect(bare).execute, f"BEGIN; ALTER TABLE checking ALTER amount TYPE {kind}; COMMIT")
                while not switching.done():
                    assert [float(row["money"]) for row in bare.sql("TABLE total")] == [0]
                switching.result()
        same(bare, shop, "TABLE checking")


@pytest.mark.seconds(15)
def test_events_wait_with_the_table_that_they_look_up(bare: Bare) -> None:
    """An event that was read while the table's changes waited would keep an outdated row, and a replay would give it another."""
    with database("postgres") as shop:
        shop.name_in(bare.start())
        shop("CREATE TABLE prices (id int PRIMARY KEY, amount int, stock int)", "INSERT INTO prices VALUES (1, 0, 0)")
        capture(bare, "prices", "(id int PRIMARY KEY, amount int, stock int)")
        copied(bare, "prices")
        bare.sql("CREATE TABLE orders (id int); CREATE MATERIALIZED VIEW bills AS "
                 "SELECT p.amount FROM orders o JOIN prices FOR SYSTEM_TIME AS OF o._append_time p ON p.id = o.id")
        with writing(shop, lambda session, _: session("UPDATE prices SET amount = amount + 1")), ThreadPoolExecutor() as pool:
            for change in ("RENAME stock TO supply", "RENAME supply TO stock") * 3:
                switching = pool.submit(connect(bare).execute, f"ALTER TABLE prices {change}")
                pushed = bare.append("orders", [{"id": 1}])
                while not switching.done():
                    pushed = bare.append("orders", [{"id": 1}])
                switching.result()
        assert [row["result"] for row in bare.sql("VERIFY bills", after=pushed["token"])] == ["equal"]


def test_a_view_that_cannot_read_its_topic_leaves_nothing(bare: Bare, topics_of_log: Topics) -> None:
    bare.sql("CREATE TABLE t (id int) WITH (partitions = 1); INSERT INTO t SELECT generate_series(1, 10)")
    topics_of_log.expire("t", {0: 5})
    with pytest.raises(Refused, match="offset"):
        bare.sql("CREATE MATERIALIZED VIEW total AS SELECT sum(id) FROM t")
    assert bare.sql("SELECT name FROM dataprism.relations") == [{"name": "t"}]


TOO_LARGE = "CREATE MATERIALIZED VIEW v WITH (memory = '{}'{}) AS SELECT DISTINCT id, repeat('x', 1000) AS filler FROM t"
DROP = "DROP MATERIALIZED VIEW v CASCADE"
# What a transaction does before it creates the view, the view's options, and what a rollback must accept.
TRANSACTIONS = {
    "dropped table": ("DROP TABLE extra CASCADE", "", ""),
    "table made again": ("DROP TABLE t CASCADE; CREATE TABLE t (id int)", "", "drop:t"),
    "two tables": (f"{DROP}; ALTER TABLE t ADD note text; ALTER TABLE extra ADD note text", "", "drop:t.note,drop:extra.note"),
    "one table twice": (f"{DROP}; ALTER TABLE t ADD note text; ALTER TABLE t ADD more text", "", "drop:t.note,drop:t.more"),
    "background": (DROP, ", background = true", ""),
}


def prepare(db: psycopg.Connection) -> None:
    db.execute("""CREATE TABLE t (id int); CREATE TABLE extra (id int PRIMARY KEY); INSERT INTO t VALUES (-1); INSERT INTO extra VALUES (7);
                  CREATE MATERIALIZED VIEW v AS SELECT min(t.id) + max(extra.id) AS id FROM t, extra; CREATE VIEW reader AS SELECT id FROM v""")


@pytest.mark.parametrize("kind", TRANSACTIONS)
def test_a_dropped_view_comes_back_with_its_tables_if_its_successor_fails_late(bare: Bare, db: psycopg.Connection, kind: str) -> None:
    statements, options, accepted = TRANSACTIONS[kind]
    prepare(db)
    db.execute("CREATE MATERIALIZED VIEW stays AS SELECT count(*) FROM (SELECT id FROM t UNION ALL SELECT id FROM extra) ids")
    db.execute(f"BEGIN; {statements}; {TOO_LARGE.format('500KB', options)}; INSERT INTO t SELECT generate_series(1, 9000); COMMIT")
    until("the failure", lambda: "its own limit is" in bare.request("GET", "/status")[2].decode(), 30)
    bare.kill()
    db = connect(bare.start())
    db.execute("ROLLBACK RELEASE" + (f" WITH (accept = '{accepted}')" if accepted else ""))
    assert (rows(db, "v"), rows(db, "reader"), rows(db, "extra"), rows(db, "stays")) == ([(6,)], [(6,)], [(7,)], [(9002,)])
    db.execute("INSERT INTO extra VALUES (9)")
    assert rows(db, "v") == [(8,)]


@pytest.mark.parametrize("kind", ["dropped table", "table made again", "background"])
def test_what_a_transaction_has_dropped_goes_when_its_views_run(bare: Bare, db: psycopg.Connection, kind: str) -> None:
    statements, options, _ = TRANSACTIONS[kind]
    prepare(db)
    db.execute(f"BEGIN; {statements}; {TOO_LARGE.format('100MB', options)}; INSERT INTO t VALUES (1); COMMIT")
    left = ["t", "v"] if kind == "dropped table" else ["extra", "t", "v"]
    until("the end of the old views", lambda: [row["name"] for row in bare.sql("SELECT name FROM dataprism.relations ORDER BY 1")] == left, 30)
    assert [row[0] for row in rows(db, "v")] == ([1] if kind == "table made again" else [-1, 1])
