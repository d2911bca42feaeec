"""No row or view goes without consent, also if its record comes during a switch, or if a new view fails after its statement."""

import json
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import psycopg
import pytest
from test_sharing import rows

from testbed import kafka
from testbed.clock import Clock
from testbed.databases import capture, copied, database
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


def appended(node: Bare, topic: str) -> int:
    """The number of records in the log, whether epochs have read them or not."""
    return int(node.sql(f"SELECT sum(end_offset) AS records FROM dataprism.partitions WHERE topic = '{topic}'")[0]["records"] or 0)


def is_locked(node: Bare, table: str) -> bool:
    with connect(node) as db:
        try:
            db.execute(f"BEGIN; LOCK TABLE {table} NOWAIT; ROLLBACK")
        except psycopg.errors.LockNotAvailable:
            return True
    return False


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
    """The lock of another table keeps the switch waiting after it has counted. It then has the lock of `earlier` already."""
    def release(kind: str) -> str:
        return f"RELEASE $${feed.text(kind)}; CREATE TABLE earlier (id {kind}); CREATE TABLE locked (id {kind})$$"

    db = connect(feed.node)
    db.prepare_threshold = None
    db.execute(f"APPLY {release('bigint' if way == 'switch' else 'int')}")
    db.execute(f"STAGE {release('int')}" if way == "switch" else f"APPLY {release('bigint')}")
    db.execute("BEGIN; LOCK TABLE locked")
    with ThreadPoolExecutor() as pool:
        switching = pool.submit(connect(feed.node).execute, f"{way} RELEASE")
        until("the switch's first lock", lambda: is_locked(feed.node, "earlier"))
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


class Stall:
    """Keeps the switch of a transaction from taking effect: one of its new views must read a topic whose broker is paused."""

    def __init__(self, node: Bare, folder: Path, topics: Topics) -> None:
        self.node, self.brokers = node, topics.brokers
        node.environment = {**node.environment, "LD_LIBRARY_PATH": kafka.install()}
        self.db = connect(node.start())
        topics.create("outside")
        topics.send("outside", [(None, {"id": 1})])
        self.db.execute(f"CREATE SOURCE outside (id int) WITH ({topics.options('outside')}, storage = 'virtual')")
        until("the topic's row", lambda: node.sql("TABLE outside"))
        self.ticks, self.count = file_feed(node, folder / "ticks.json", "ticks"), 0
        self.db.execute(self.ticks.text("int"))

    def behind(self, table: str) -> None:
        """Makes the view that stalls when `amount` of this table gets another type."""
        self.db.execute(f"CREATE MATERIALIZED VIEW stalled AS SELECT amount FROM {table} JOIN outside ON outside.id = amount")

    @contextmanager
    def during(self, statement: str) -> Iterator[ThreadPoolExecutor]:
        self.brokers.pause()
        with ThreadPoolExecutor() as pool:
            try:
                switching = pool.submit(connect(self.node).execute, f"BEGIN; {statement}; COMMIT")
                until("the change in the control log", lambda: self.node.sql("SHOW RELEASES"))
                yield pool
                assert not switching.done()
            finally:
                self.brokers.resume()
            switching.result()

    def pass_epochs(self) -> None:
        """Returns when all is shown that was appended before and that does not wait."""
        for _ in range(2):
            self.count += 1
            self.ticks.send({"id": self.count})
            until("an epoch", lambda: len(self.node.sql("TABLE ticks")) == self.count)


@pytest.fixture
def stall(bare: Bare, folder: Path) -> Iterator[Stall]:
    brokers = kafka.brokers(str(folder / "broker"))
    yield Stall(bare, folder, Topics(brokers))
    brokers.stop()


def counts(node: Bare, *tables: str) -> list[int]:
    """As one epoch shows them."""
    return list(node.sql("SELECT " + ", ".join(f"(SELECT count(*) FROM {table}) AS {table}" for table in tables))[0].values())


def test_a_source_shows_no_row_that_its_next_version_refuses(bare: Bare, stall: Stall, folder: Path) -> None:
    source = file_feed(bare, folder / "in.json")
    stall.db.execute(source.text("bigint"))
    stall.behind("t")
    with stall.during("ALTER TABLE t ALTER amount TYPE int"):
        source.send({"id": 1, "amount": TOO_MUCH})
        source.send({"id": 2, "amount": 2})
        until("the records", lambda: appended(bare, "t") == 2)
        stall.pass_epochs()
        assert counts(bare, "t") == [0]
    until("the row that fits", lambda: rows(stall.db, "t") == [(2, 2)])
    assert len(bare.sql("TABLE t.dead")) == 1


@pytest.mark.seconds(10)
def test_a_transaction_of_a_database_stays_whole_while_one_of_its_tables_switches(bare: Bare, stall: Stall) -> None:
    with database("postgres") as shop:
        shop.name_in(bare)
        for name in ("checking", "savings"):
            shop(f"CREATE TABLE {name} (id int PRIMARY KEY, amount int)")
            capture(bare, name, "(id int PRIMARY KEY, amount int)")
        copied(bare, "checking", "savings")
        stall.behind("checking")
        with stall.during("ALTER TABLE checking ALTER amount TYPE bigint"):
            before = appended(bare, "savings")
            shop("BEGIN; INSERT INTO checking VALUES (1, -1); INSERT INTO savings VALUES (1, 1); COMMIT")
            until("the records", lambda: appended(bare, "savings") > before)
            stall.pass_epochs()
            assert counts(bare, "checking", "savings") == [0, 0]
        until("the transaction", lambda: counts(bare, "checking", "savings") == [1, 1])


def test_events_wait_with_the_table_that_they_look_up_and_their_transactions_stay_whole(bare: Bare, stall: Stall, folder: Path) -> None:
    """An event that was read while the table's changes waited would keep an outdated row, and a replay would give it another."""
    prices = file_feed(bare, folder / "prices.json", "prices")
    stall.db.execute(prices.text("int").replace("id int", "id int PRIMARY KEY, price int"))
    stall.db.execute("CREATE TABLE orders (id int); CREATE TABLE ledger (id int); CREATE MATERIALIZED VIEW bills AS "
                     "SELECT p.price FROM orders o JOIN prices FOR SYSTEM_TIME AS OF o._append_time p ON p.id = o.id")
    prices.send({"id": 1, "price": 10})
    until("the first price", lambda: counts(bare, "prices") == [1])
    stall.behind("prices")
    with stall.during("ALTER TABLE prices ALTER amount TYPE bigint") as pool:
        prices.send({"id": 1, "price": 20})
        until("the second price", lambda: appended(bare, "prices") == 2)
        writing = pool.submit(connect(bare).execute, "BEGIN; INSERT INTO orders VALUES (1); INSERT INTO ledger VALUES (1); COMMIT")
        until("the transaction's records", lambda: appended(bare, "orders") == 1)
        stall.pass_epochs()
        assert counts(bare, "orders", "ledger", "bills") == [0, 0, 0]
    writing.result()
    until("all rows", lambda: counts(bare, "orders", "ledger", "bills") == [1, 1, 1])
    assert rows(stall.db, "bills") == [(20,)]
    assert [row["result"] for row in bare.sql("VERIFY bills")] == ["equal"]


def test_writers_wait_until_a_new_rule_for_times_has_taken_effect(bare: Bare, stall: Stall) -> None:
    """Epochs read no further in the table meanwhile, so they would show only a part of a transaction."""
    stall.db.execute("CREATE TABLE t (amount int, at timestamp) WITH (event_time = 'at', lateness = '1 hour'); CREATE TABLE ledger (id int)")
    stall.behind("t")
    write = "BEGIN; INSERT INTO t VALUES (1, '2026-01-01'); INSERT INTO ledger VALUES (1); COMMIT"
    with stall.during("ALTER TABLE t SET (lateness = '1 minute'); ALTER TABLE t ALTER amount TYPE bigint"):
        stall.pass_epochs()
        assert is_locked(bare, "t")
    stall.db.execute(write)
    assert counts(bare, "t", "ledger") == [1, 1]


def test_a_view_that_cannot_read_its_topic_leaves_nothing(bare: Bare, topics_of_log: Topics) -> None:
    bare.sql("CREATE TABLE t (id int) WITH (partitions = 1); INSERT INTO t SELECT generate_series(1, 10)")
    topics_of_log.expire("t", {0: 5})
    with pytest.raises(Refused, match="offset"):
        bare.sql("CREATE MATERIALIZED VIEW total AS SELECT sum(id) FROM t")
    assert bare.sql("SELECT name FROM dataprism.relations") == [{"name": "t"}]


TOO_LARGE = "CREATE MATERIALIZED VIEW v WITH (memory = '{}'{}) AS SELECT DISTINCT id, repeat('x', 1000) AS filler FROM t"
STAYS = "MATERIALIZED VIEW stays {} AS SELECT count(*) FROM (SELECT id FROM t UNION ALL SELECT id FROM extra) ids"
IN_PLACE = "CREATE OR REPLACE " + STAYS.format("WITH (memory = '100MB')")
DROP = "DROP MATERIALIZED VIEW v CASCADE"
# What a transaction does before it creates the view, the view's options, and what a rollback must accept.
TRANSACTIONS = {
    "dropped table": ("DROP TABLE extra CASCADE", "", ""),
    "table made again": ("DROP TABLE t CASCADE; CREATE TABLE t (id int)", "", "drop:t"),
    "two tables": (f"{DROP}; ALTER TABLE t ADD note text; ALTER TABLE extra ADD note text", "", "drop:t.note,drop:extra.note"),
    "one table twice": (f"{DROP}; ALTER TABLE t ADD note text; ALTER TABLE t ADD more text", "", "drop:t.note,drop:t.more"),
    # One release gives `stays` a new version, and the next one changes its options in place.
    "table, then options": (f"{DROP}; ALTER TABLE t ADD note text; {IN_PLACE}", "", "drop:t.note"),
    "background": (DROP, ", background = true", ""),
}


def prepare(db: psycopg.Connection) -> None:
    db.execute("""CREATE TABLE t (id int); CREATE TABLE extra (id int PRIMARY KEY); INSERT INTO t VALUES (-1); INSERT INTO extra VALUES (7);
                  CREATE MATERIALIZED VIEW v AS SELECT min(t.id) + max(extra.id) AS id FROM t, extra; CREATE VIEW reader AS SELECT id FROM v""")


@pytest.mark.parametrize("kind", TRANSACTIONS)
def test_a_dropped_view_comes_back_with_its_tables_if_its_successor_fails_late(bare: Bare, folder: Path, kind: str) -> None:
    """The old versions stay for as long as the new view does not run, so also beyond the minute of a statement."""
    statements, options, accepted = TRANSACTIONS[kind]
    clock = Clock(folder)
    bare.environment = {**bare.environment, **clock.environment}
    db = connect(bare.start())
    prepare(db)
    db.execute(f"CREATE {STAYS.format('')}")
    db.execute(f"BEGIN; {statements}; {TOO_LARGE.format('500KB', options)}; INSERT INTO t SELECT generate_series(1, 9000); COMMIT")
    until("the failure", lambda: "its own limit is" in bare.request("GET", "/status")[2].decode(), 30)
    clock.shift(600)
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
