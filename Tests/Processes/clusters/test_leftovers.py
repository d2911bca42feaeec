"""What is dropped is gone: topics that no table reads are listed and deleted, and nothing else grows with a cluster's age."""

import contextlib
import json
import os
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from testbed import kafka
from testbed.node import Refused, binary
from testbed.support import Bare, succeed, until

pytestmark = pytest.mark.seconds(8)
FILL = "INSERT INTO {} SELECT n, md5(n::text) || md5((-n)::text) FROM generate_series(1, {}) AS n"


def stored(node, query):
    """The first column of a query of the embedded log."""
    with contextlib.closing(sqlite3.connect(f"{node.data}/log/log.sqlite", timeout=60, isolation_level=None)) as log:
        return [row[0] for row in log.execute(query)]


def unread(node):
    return {row["topic"]: row["records"] for row in node.sql("TABLE dataprism.unread_topics")}


def count(node, table):
    return node.sql(f"SELECT count(*) AS n FROM {table}")[0]["n"]


def refusal(node, text):
    with pytest.raises(Refused) as refused:
        node.sql(text)
    return refused.value.body.decode()


def metrics(node):
    return node.request("GET", "/metrics")[2].decode()


def held(node):
    """How many threads and descriptors its process has."""
    return [len(os.listdir(f"/proc/{node.process.pid}/{kind}")) for kind in ("task", "fd")]


def size(node):
    return sum(os.path.getsize(f"{node.data}/log/log.sqlite{ending}") for ending in ("", "-wal"))


def test_unread_topics_are_listed_named_and_deleted_only_when_asked(bare):
    bare.start().sql("CREATE TABLE kept (a int); CREATE SCHEMA s; CREATE TABLE s.small (a int); CREATE TABLE large (a int, b text)")
    bare.sql(f"INSERT INTO kept VALUES (1); INSERT INTO s.small VALUES (1), (2); {FILL.format('large', 40_000)}")
    assert unread(bare) == {} and "\ndataprism_unread_topics 0\n" in metrics(bare)
    bare.sql("DROP TABLE s.small, large")
    bare.stop()
    assert unread(bare.start()) == {"large": 40_000, "s.small": 2}
    taken = bare.sql("SELECT bytes FROM dataprism.unread_topics WHERE topic = 'large'")[0]["bytes"]
    until("the metric", lambda: f'dataprism_unread_topic_bytes{{topic="large"}} {taken}\n' in metrics(bare))
    assert 'topics that no table reads: "large", "s.small"' in bare.command("status")
    assert 'table \\"kept\\" reads' in refusal(bare, "DROP TOPIC large, kept")
    assert "does not exist" in refusal(bare, "DROP TOPIC large, nothing")
    assert "Dataprism's own" in refusal(bare, "DROP TOPIC _dataprism.control")
    assert "transaction" in refusal(bare, "BEGIN; DROP UNREAD TOPICS; COMMIT")
    assert len(unread(bare)) == 2 and size(bare) > taken > 1_000_000
    bare.sql("DROP TOPIC IF EXISTS large, nothing")
    assert unread(bare) == {"s.small": 2} and size(bare) < taken / 3
    bare.sql("DROP UNREAD TOPICS")
    assert unread(bare) == {} and count(bare, "kept") == 1
    until("no warning", lambda: "no table reads" not in bare.command("status"))


def test_the_file_of_an_earlier_release_shrinks_too(bare):
    bare.start().sql(f"CREATE TABLE t (a int, b text); {FILL.format('t', 40_000)}; DROP TABLE t")
    bare.stop()
    with contextlib.closing(sqlite3.connect(f"{bare.data}/log/log.sqlite", isolation_level=None)) as log:
        log.executescript("PRAGMA auto_vacuum = NONE; VACUUM")
    before = size(bare.start())
    assert stored(bare, "PRAGMA auto_vacuum") == [0]
    bare.sql("DROP TOPIC t")
    assert size(bare) < before / 3 and stored(bare, "PRAGMA auto_vacuum") == [2]
    bare.stop()
    succeed(binary(), "log", "compact", "--log", f"embedded:{bare.data}/log")
    succeed(binary(), "verify", "--log", f"embedded:{bare.data}/log")


def lives_again(node, other):
    """A table gets nothing of the one that had its name: no rows, idempotency keys, dead letters or offsets."""
    for life, partitions in enumerate([4, 1, 2]):
        rows = [{"a": 100 * life + number} for number in range(30 - 10 * life)]
        node.sql(f"CREATE TABLE t (a int PRIMARY KEY) WITH (partitions = {partitions}); CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t")
        until("the table", lambda: count(other, "t") == count(other, "t.dead") == 0)
        token = other.append("t", [*rows, {"a": "no number"}], key="same")["token"]
        assert node.sql("TABLE v", after=token) == [{"n": len(rows)}]
        other.sql(f"DELETE FROM t WHERE a = {100 * life}")
        assert count(node, "t") == len(rows) - 1
        if life < 2:
            node.command("snapshot", "create")
            node.sql("DROP TABLE t CASCADE")
            assert list(unread(other)) == ["t"]
            other.sql("DROP TOPIC t")


def test_a_table_of_the_same_name_begins_empty_also_from_an_older_snapshot(bare, folder):
    bare.extra = ["--snapshots", str(folder / "snapshots")]
    lives_again(bare.start(), bare)
    bare.kill()
    assert bare.start().sql("TABLE v") == [{"n": 9}]
    # Only the oldest snapshot stays.
    for line in bare.sql("SELECT epoch FROM dataprism.snapshots ORDER BY epoch")[1:]:
        bare.command("snapshot", "delete", line["epoch"])
    bare.kill()
    token = bare.start().append("t", [{"a": -1}])["token"]
    assert bare.sql("TABLE v", after=token) == [{"n": 10}]


def test_positions_amendments_and_writers_go_with_their_topic(bare, folder):
    (path := folder / "f.json").write_text('{"a":1}\n{"a":2}\n')
    bare.start().sql("CREATE TABLE kept (a int); INSERT INTO kept VALUES (1)")
    left = lambda: stored(bare, "SELECT name FROM topics UNION ALL SELECT id FROM writers WHERE id != ''")
    before = left()
    for tasks in 1, 2, 1:
        bare.sql(f"CREATE TABLE f (a int) WITH (connector = 'file', path = '{path}', follow = 'true', tasks = {tasks})")
        bare.sql(f"CREATE SINK s FROM f WITH (connector = 'file', path = '{folder}/out{len(os.listdir(folder))}')")
        until("both rows", lambda: count(bare, "f") == 2)
        bare.sql("DELETE FROM f WHERE a = 1; DROP TABLE f CASCADE; DROP UNREAD TOPICS")
        until("nothing of them", lambda: [name for name in left() if name not in before and ".f" in name or ".sink." in name] == [])


def test_a_deletion_that_was_cut_short_is_finished(bare):
    bare.start().sql("CREATE TABLE t (a int); CREATE TABLE u (a int); INSERT INTO t VALUES (1); INSERT INTO u VALUES (1); DROP TABLE t, u")
    fail = "CREATE TRIGGER fails BEFORE DELETE ON topics BEGIN SELECT raise(ABORT, 'cut short'); END"
    stored(bare, fail)
    assert "cut short" in refusal(bare, "DROP TOPIC t")
    assert "cut short" in refusal(bare, "CREATE TABLE t (a int)")
    bare.sql("CREATE TABLE other (a int)")
    bare.kill()
    stored(bare, "DROP TRIGGER fails")
    bare.start()
    until("the deletion", lambda: unread(bare) == {"u": 1})
    stored(bare, fail)
    assert "cut short" in refusal(bare, "DROP TOPIC u")
    stored(bare, "DROP TRIGGER fails")
    assert bare.sql("CREATE TABLE t (a int); CREATE TABLE u (a int); TABLE t UNION ALL TABLE u") == []


def test_a_table_that_another_node_creates_meanwhile_keeps_its_records(cluster):
    a, b = cluster.start(2)
    with ThreadPoolExecutor(1) as pool:
        for turn in range(12):
            creator, deleter = (a, b) if turn % 2 else (b, a)
            creator.sql("CREATE TABLE t (a int); INSERT INTO t VALUES (-1); DROP TABLE t")
            deletion = pool.submit(deleter.sql, "DROP UNREAD TOPICS")
            creator.sql(f"CREATE TABLE t (a int); INSERT INTO t VALUES ({turn})")
            deletion.result()
            newest = f"TABLE t EXCEPT SELECT a FROM t WHERE a < {turn}"
            assert until("the row", lambda node=deleter, text=newest: node.sql(text)) == [{"a": turn}]
            creator.sql("DROP TABLE t")


FOREIGN = """
import sys
from confluent_kafka.admin import AdminClient, NewTopic
admin = AdminClient({"bootstrap.servers": sys.argv[1]})
for made in admin.create_topics([NewTopic(name, 1, 1, config={"retention.ms": "-1"}) for name in sys.argv[2:]]).values() if sys.argv[2:] else []:
    made.result()
print(*admin.list_topics(timeout=30).topics)
"""


def topics(broker, *new):
    """Makes these topics as another system would, and lists all."""
    return succeed(os.path.join(kafka.VENV, "bin", "python"), "-c", FOREIGN, broker.address, *new).split()


@pytest.mark.seconds(40)
def test_on_kafka_topics_of_others_stay(broker, cluster, bare, folder, monkeypatch):
    topics(broker, "orders", "test.foreign")
    a, b = cluster.start(2, "--snapshots", str(folder / "snapshots"))
    monkeypatch.setenv("TEST_LOG", broker.log("other"))
    bare.start().sql("CREATE TABLE theirs (a int)")
    lives_again(a, b)
    a.sql("CREATE TABLE target (a int); DROP TABLE target; CREATE TABLE gone (a int); INSERT INTO gone VALUES (1); DROP TABLE gone")
    a.sql(f"CREATE SINK s FROM v WITH (connector = 'kafka', brokers = '{broker.address}', topic = 'test.target')")
    assert [(row["topic"], row["bytes"] > 0) for row in a.sql("TABLE dataprism.unread_topics")] == [("gone", True)]
    for name in "foreign", "target":
        assert "another system" in refusal(a, f'DROP TOPIC "{name}"')
    b.sql("DROP UNREAD TOPICS")
    assert {name for name in topics(broker) if "_dataprism" not in name and not name.startswith("__")} == {
        "orders", "test.foreign", "other.theirs", "test.target", "test.t"}


def test_dropped_virtual_topics_leave_no_threads(broker, bare, monkeypatch):
    monkeypatch.delenv("TEST_LOG")
    topics(broker, "k")
    bare.start().sql(f"CREATE TABLE t (a int); INSERT INTO t VALUES (1); CREATE SINK s FROM t WITH (connector = 'kafka', brokers = '{broker.address}', topic = 'k')")
    for turn in range(9):
        bare.sql(f"CREATE TABLE k (a int) WITH (connector = 'kafka', brokers = '{broker.address}', storage = 'virtual')")
        bare.sql("CREATE MATERIALIZED VIEW v AS TABLE k")
        until("the row", lambda: count(bare, "v") == 1)
        bare.sql("DROP TABLE k CASCADE")
        if turn == 0:
            first = held(bare)
    until(f"as few as the first {first}", lambda: all(now <= then + 4 for now, then in zip(held(bare), first)))


def test_dropped_relations_leave_no_metrics(bare, folder):
    bare.start()
    for turn in range(6):
        name = f"night{turn}"
        bare.sql(f"""CREATE TABLE {name} (a int PRIMARY KEY, b int); CREATE INDEX ON {name} (b); CREATE MATERIALIZED VIEW {name}_v AS TABLE {name};
                     CREATE SINK {name}_s FROM {name}_v WITH (connector = 'file', path = '{folder}/{name}')""")
        bare.sql(f"TABLE {name}_v", after=bare.append(name, [{"a": 1}, {"a": "no number"}])["token"])
        assert name in metrics(bare)
        bare.sql(f"DROP TABLE {name} CASCADE")
    bare.sql("DROP UNREAD TOPICS")
    until("metrics and a status without them", lambda: "night" not in metrics(bare) + bare.request("GET", "/status")[2].decode())


def test_files_that_were_read_and_deleted_leave_little(bare, folder):
    (files := folder / "files").mkdir()
    bare.start().sql(f"CREATE TABLE f (a int) WITH (connector = 'file', path = '{files}/*.json', follow = 'true')")
    opened, sizes = held(bare)[1], []
    positions = "SELECT {} FROM batches JOIN topics ON topics.id = topic WHERE name = '_dataprism.position.f'"
    for turn in range(3):
        for number in range(200 * turn, 200 * turn + 200):
            (files / f"{number:04}.json").write_text(json.dumps({"a": number}) + "\n")
        until("the rows", lambda turn=turn: count(bare, "f") == 200 * turn + 200)
        for path in files.iterdir():
            path.unlink()
        until("closed files", lambda: held(bare)[1] < opened + 50)
        until("a short position", lambda: bare.command("log", "read", "_dataprism.position.f", "--json", "--log",
                                                       f"embedded:{bare.data}/log").count(".json") <= 165)
        sizes += stored(bare, positions.format("count(*)"))
    assert sizes == [1, 1, 1]
    bare.kill()
    (files / "last.json").write_text('{"a":-1}\n')
    until("the next row", lambda: count(bare.start() if bare.process.poll() else bare, "f") == 601)


@pytest.mark.seconds(300)
def test_old_amendments_are_merged(bare):
    bare.start().sql("CREATE TABLE t (a int); CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n, sum(a) AS total FROM t")
    bare.sql("INSERT INTO t SELECT generate_series(1, 1100)")
    for number in range(1, 1031):
        bare.sql(f"UPDATE t SET a = -a WHERE a = {number}" if number % 10 == 1 else f"DELETE FROM t WHERE a = {number}")
    assert bare.sql("SELECT count(*) AS listed, sum(amendments)::int AS made FROM dataprism.amendments") == [{"listed": 116, "made": 1030}]
    assert "too old" in refusal(bare, "UNDO AMENDMENT 2 OF t")
    bare.sql("UNDO AMENDMENT 932 OF t")
    rows = [-number for number in range(1, 1031, 10)] + [932, *range(1031, 1101)]
    bare.kill()
    bare.start().sql("CREATE MATERIALIZED VIEW again AS SELECT count(*) AS n, sum(a) AS total FROM t")
    assert bare.sql("TABLE v") == bare.sql("TABLE again") == [{"n": len(rows), "total": sum(rows)}]


def test_indexes_that_a_start_has_sorted_find_the_same_rows(bare):
    keys = {"a": "a", "b": "b DESC, a", "u": "u", "d": "d, b", "s": "s NULLS FIRST"}
    bare.start().sql("""CREATE TABLE t (id int PRIMARY KEY, a bigint, b text, u uuid, d numeric, s interval);
        INSERT INTO t SELECT n, nullif(n * 7919 % 3001, 5), 'a long common beginning ' || n * 31 % 401, md5((n % 5000)::text)::uuid, n % 7 / 3.0,
            nullif(n % 90, 3) * interval '1 day' FROM generate_series(1, 12000) AS n; SELECT count(*) FROM t""")
    queries = [f"SELECT id FROM t ORDER BY {order}, id LIMIT 40 OFFSET {offset}" for order in keys.values() for offset in (0, 3000)]
    scanned = [bare.sql(query) for query in queries]
    bare.sql("; ".join(f"CREATE INDEX by_{name} ON t ({order})" for name, order in keys.items()))
    bare.kill()
    bare.start()
    assert all("by_" in json.dumps(bare.sql(f"EXPLAIN {query}")) for query in queries)
    assert [bare.sql(query) for query in queries] == scanned
    # A row that is not in its place cannot be taken out.
    bare.sql("DELETE FROM t WHERE id > 1")
    assert [bare.sql(query) for query in queries[::2]] == [[{"id": 1}]] * len(keys)


@pytest.mark.parametrize("count, text", [
    (2000, "SELECT {}"),
    (300, "EXPLAIN CREATE MATERIALIZED VIEW v AS SELECT {} AS c, * FROM (SELECT count(*) + 1 AS n FROM t GROUP BY a) x JOIN t ON t.b < x.n"),
], ids=["constant", "join"])
def test_statements_without_a_time_limit_leave_no_memory(db, bare, count, text):
    def kilobytes_after(statements):
        for number in range(statements):
            db.execute(text.format(number))
        with open(f"/proc/{bare.process.pid}/status") as status:
            return next(int(line.split()[1]) for line in status if line.startswith("RssAnon"))

    # Heaps grow in steps until they fit the work. A timer that stays would add 800 bytes for each statement.
    db.execute("SET statement_timeout = 0")
    db.execute("CREATE TABLE t (a int, b int)")
    until(f"{count} statements that take no memory", lambda: -kilobytes_after(count) + kilobytes_after(count) < 400)


def test_a_start_builds_the_many_relations_that_its_snapshot_lacks(bare, db):
    db.execute("CREATE TABLE old (id int); INSERT INTO old VALUES (1), (2)")
    bare.command("snapshot", "create")
    snapshots = Path(bare.data, "log", "snapshots")
    earlier = set(snapshots.iterdir())
    db.execute("".join(f"""CREATE TABLE t{n} (id int {'PRIMARY KEY' * (n % 2)}); CREATE VIEW p{n} AS SELECT id FROM t{n} JOIN old USING (id);
        CREATE MATERIALIZED VIEW a{n} AS SELECT sum(id) AS n FROM p{n}; CREATE MATERIALIZED VIEW b{n} AS SELECT max(id) AS n FROM p{n};
        CREATE MATERIALIZED VIEW c{n} AS SELECT a.n + b.n AS n FROM a{n} a, b{n // 2} b; INSERT INTO t{n} VALUES (1), (2), (3);""" for n in range(25)))
    bare.kill()
    for path in set(snapshots.iterdir()) - earlier:
        path.unlink()
    token = bare.start().append("old", [{"id": 3}])["token"]
    assert until("all views", lambda: bare.sql(" UNION ALL ".join(f"TABLE c{n}" for n in range(25)), after=token)) == [{"n": 9}] * 25


def test_dropped_views_do_not_pile_up_in_snapshots(bare: Bare) -> None:
    def snapshot() -> int:
        bare.command("snapshot", "create")
        return max(line["epoch"] * line["isWhole"] for line in json.loads(bare.command("snapshot", "list", "--json"))["snapshots"])

    bare.start().sql("CREATE TABLE t (n int, words text)")
    bare.sql(FILL.format("t", 20_000))
    whole = []
    for _ in range(7):
        for statement in ("CREATE MATERIALIZED VIEW v AS SELECT words, count(*) FROM t GROUP BY 1", "DROP MATERIALIZED VIEW v"):
            bare.sql(statement)
            whole.append(snapshot())
    assert max(whole) > max(whole[:4]), "all snapshots add to the files of the first views"


@pytest.mark.seconds(20)
def test_on_kafka_records_of_others_stay(broker, bare, folder):
    # Another log has a shorter prefix.
    topics(broker, "test.orders", "te_dataprism.identity")
    bare.extra = ["--snapshots", str(folder / "snapshots")]
    assert "test.orders" in refusal(bare.start(), "CREATE TABLE orders (id int) WITH (retention = '1 second')")
    bare.sql("CREATE TABLE orders (id int); INSERT INTO orders VALUES (1); CREATE TABLE own (id int) WITH (retention = '1 second')")
    assert "ADOPT TOPIC" in refusal(bare, "ALTER TABLE orders SET (retention = '1 second')")
    assert b"ADOPT TOPIC" in bare.request("POST", "/admin/v1/topics/orders/trim?partition=0&below=1")[2]
    assert bare.sql("TABLE orders") == [{"id": 1}]
    bare.sql("ALTER TABLE own SET (retention = '2 seconds')")
