"""New versions are built from the state that is there. The records are deleted first, so none can be read again."""

import random
import threading

import psycopg
import pytest

from testbed.postgres_client import connect
from testbed.support import until

pytestmark = pytest.mark.seconds(30)

SUMS = "CREATE OR REPLACE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS s FROM e GROUP BY k HAVING sum(v) > "
PAIRS = "CREATE OR REPLACE MATERIALIZED VIEW pairs AS SELECT e.v + {} AS x, d.name FROM e JOIN d ON e.k = d.k"


def forget(node, **ends):
    for _ in range(4):
        until("a snapshot", lambda: node.request("POST", "/admin/v1/snapshots/create")[0] == 200)
    for topic, end in ends.items():
        assert node.request("POST", f"/admin/v1/topics/{topic}/trim?partition=0&below={end}")[0] == 200


def rows(db, name):
    return sorted(db.execute(f"TABLE {name}").fetchall())


def restart(bare, workers):
    bare.kill()
    bare.extra = ["--workers", str(workers)]
    return connect(bare.start())


def start(bare):
    db = connect(bare.start())
    db.execute("CREATE TABLE e (k int, v int) WITH (partitions = '1')")
    db.execute("CREATE TABLE d (k int PRIMARY KEY, name text) WITH (partitions = '1')")
    db.execute(SUMS + "10")
    db.execute(PAIRS.format(0))
    db.execute("INSERT INTO e VALUES (1, 1), (1, 2), (2, 20), (3, 5)")
    db.execute("INSERT INTO d VALUES (1, 'one'), (2, 'two')")
    forget(bare, e=4, d=2)
    return db


def test_the_last_step_changes_without_records(bare):
    db = start(bare)
    db.execute(SUMS + "2")
    db.execute(PAIRS.format(100))
    assert rows(db, "sums") == [(1, 3), (2, 20), (3, 5)]
    with pytest.raises(psycopg.Error, match="deleted"):
        db.execute("CREATE OR REPLACE MATERIALIZED VIEW sums AS SELECT k, max(v) AS s FROM e GROUP BY k")
    db.execute("INSERT INTO e VALUES (1, 4)")
    db = restart(bare, 1)
    assert rows(db, "sums") == [(1, 7), (2, 20), (3, 5)]
    assert rows(db, "pairs") == [(101, "one"), (102, "one"), (104, "one"), (120, "two")]


def test_tables_change_without_records(bare):
    db = start(bare)
    db.execute("ALTER TABLE e ADD COLUMN note text")
    assert rows(db, "sums") == [(2, 20)]
    db.execute("ALTER TABLE e SET (retention = '1 day')")
    db.execute("BEGIN; ALTER TABLE d ADD n int DEFAULT 7; ALTER TABLE d ALTER n DROP DEFAULT; COMMIT")
    db.execute("ALTER TABLE d RENAME name TO title")
    assert rows(db, "d") == [(1, "one", 7), (2, "two", 7)]
    db.execute("INSERT INTO e VALUES (1, 10, 'x')")
    db = restart(bare, 3)
    assert rows(db, "d") == [(1, "one", 7), (2, "two", 7)]
    assert rows(db, "sums") == [(1, 13), (2, 20)]
    assert rows(db, "pairs") == [(1, "one"), (2, "one"), (10, "one"), (20, "two")]


def test_a_key_gets_another_type_without_records(bare):
    db = connect(bare.start())
    db.execute("CREATE TABLE d (k int PRIMARY KEY, v text) WITH (retention = '1 day', partitions = '3')")
    db.execute("INSERT INTO d SELECT n, n::text FROM generate_series(1, 300) n")
    forget(bare, d=20)
    db.execute("ALTER TABLE d ALTER k TYPE bigint, ALTER v TYPE int USING v::int + 1")
    db.execute("UPDATE d SET v = 0 WHERE k > 100")
    expected = [(k, k + 1 if k <= 100 else 0) for k in range(1, 301)]
    assert rows(db, "d") == expected
    assert rows(restart(bare, 1), "d") == expected


# Each has a last step that changes with the number.
QUERIES = [
    "SELECT k, count(DISTINCT v) + {} AS x, max(v) AS y FROM e GROUP BY k",
    "SELECT sum(v) * {} AS x FROM e",
    "SELECT d.name, e.v + {} AS x FROM e JOIN d ON e.k = d.k",
    "SELECT d.k, coalesce(e.v, {}) AS x FROM d LEFT JOIN e ON e.k = d.k",
    "SELECT e.v, coalesce(d.name, '{}') AS x FROM e LEFT JOIN d ON e.k = d.k",
    "SELECT name, count(*) AS n FROM d WHERE k > {} GROUP BY name",
    "SELECT k, v * {} AS x FROM (SELECT k, v, row_number() OVER (PARTITION BY k ORDER BY v DESC) AS r FROM e) s WHERE r <= 2",
    "SELECT k, sum(v) OVER (PARTITION BY k) + {} AS x FROM e",
    "SELECT s % 7 AS r, count(*) + {} AS n FROM sums GROUP BY 1",
]


def test_versions_are_right_while_records_come(bare):
    db = connect(bare.start())
    db.execute("CREATE TABLE e (k int, v int); CREATE TABLE d (k int PRIMARY KEY, name text)")
    db.execute(SUMS + "0")
    rng, done, tokens = random.Random(1), threading.Event(), {}

    def push():
        while not done.is_set() and len(tokens) < 600:
            tokens[len(tokens)] = bare.append("e", [{"k": rng.choice([None, *range(30)]), "v": rng.randrange(50)} for _ in range(3)])
            bare.append("d", [{"k": rng.randrange(30), "name": rng.choice("abc"), "_deleted": rng.random() < 0.2}])

    (pusher := threading.Thread(target=push)).start()
    try:
        for number in (1, 2, 3):
            for place, query in enumerate(QUERIES):
                db.execute(f"CREATE OR REPLACE MATERIALIZED VIEW v{place} AS {query.format(number)}")
    finally:
        done.set()
        pusher.join()
    for workers in (None, 3):
        db = restart(bare, workers) if workers else db
        for place, query in enumerate(QUERIES):
            both = f"(TABLE v{place} EXCEPT ALL ({query.format(3)})) UNION ALL (({query.format(3)}) EXCEPT ALL TABLE v{place})"
            assert db.execute(both).fetchall() == [], query
            assert db.execute(f"SELECT count(*) > 0 FROM v{place}").fetchall() == [(True,)]
        until("a snapshot", lambda: bare.request("POST", "/admin/v1/snapshots/create")[0] == 200)


def test_a_new_version_has_its_own_row_errors(bare):
    db = connect(bare.start())
    view = "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT k, {} AS x FROM e GROUP BY k"
    db.execute("CREATE TABLE e (k int, v int); INSERT INTO e VALUES (1, 0), (2, 20), (3, 5)")
    db.execute(view.format("10 / sum(10 / v)"))
    assert db.execute('SELECT count(*) FROM "v.dead"').fetchall() == [(2,)]
    db.execute(view.format("1 + sum(10 / v)"))
    assert rows(db, "v") == [(2, 1), (3, 3)]
    assert db.execute('SELECT count(*) FROM "v.dead"').fetchall() == [(1,)]


@pytest.mark.parametrize("groups", [5_000, 500_000])
def test_much_state_needs_no_record(bare, groups):
    view = "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT k, sum(n) AS s, max(n) AS m FROM e GROUP BY k HAVING sum(n) + max(n) > "
    db = connect(bare.start())
    db.execute("SET statement_timeout = 0; CREATE TABLE e (k text, n int) WITH (partitions = '1')")
    db.execute(view + str(2 * groups - 2))
    for first in range(0, groups, 100_000):
        db.execute(f"INSERT INTO e SELECT repeat(md5(n::text), 3), n FROM generate_series({first + 1}, {min(first + 100_000, groups)}) n")
    forget(bare, e=groups)
    db.execute(view + str(2 * groups - 200))
    assert db.execute("SELECT count(*), max(m) FROM v").fetchall() == [(100, groups)]


def test_a_replay_keeps_the_newest_row_after_a_change_of_the_key(bare):
    db = connect(bare.start())
    db.execute("CREATE TABLE r (k int PRIMARY KEY, j int, n int) WITH (partitions = '4')")
    db.execute("INSERT INTO r SELECT n, n + 1, 0 FROM generate_series(1, 100) n")
    db.execute("SET accept_loss = on")
    db.execute("APPLY RELEASE $$CREATE TABLE r (k int, j int PRIMARY KEY, n int) WITH (partitions = '4')$$")
    db.execute("UPDATE r SET n = 1")
    expected = [(k, k + 1, 1) for k in range(1, 101)]
    assert rows(db, "r") == expected
    db.execute("CREATE MATERIALIZED VIEW copied AS TABLE r")
    assert [row["result"] for row in bare.sql("VERIFY copied")] == ["equal"]


@pytest.mark.parametrize("before", ["k int PRIMARY KEY", "k int"])
def test_a_replay_brings_no_deleted_row_back_after_a_change_of_the_key(bare, before):
    bare.extra = ["--snapshots", "none"]
    db = connect(bare.start())
    db.execute(f"CREATE TABLE r ({before}, j int) WITH (partitions = '4')")
    db.execute("INSERT INTO r SELECT n, n + 1 FROM generate_series(1, 70000) n")
    db.execute("SET accept_loss = on")
    db.execute("APPLY RELEASE $$CREATE TABLE r (k int, j int PRIMARY KEY) WITH (partitions = '4')$$")
    db.execute("DELETE FROM r WHERE k > 69000")
    db.execute("CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM r")
    assert [row["result"] for row in bare.sql("VERIFY total")] == ["equal"]
    bare.kill()
    assert rows(connect(bare.start()), "total") == [(69000,)]
