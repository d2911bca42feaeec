"""New versions are built from the state that is there. The records are deleted first, so none can be read again."""

import psycopg
import pytest
from postgres_client import connect
from support import until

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
    bare.kill()
    db = connect(bare.start())
    assert rows(db, "sums") == [(1, 7), (2, 20), (3, 5)]
    assert rows(db, "pairs") == [(101, "one"), (102, "one"), (104, "one"), (120, "two")]


def test_tables_change_without_records(bare):
    db = start(bare)
    db.execute("ALTER TABLE e ADD COLUMN note text")
    assert rows(db, "sums") == [(2, 20)]
    db.execute("ALTER TABLE e SET (retention = '1 day')")
    db.execute("ALTER TABLE d ADD COLUMN n int DEFAULT 7")
    assert rows(db, "d") == [(1, "one", 7), (2, "two", 7)]
    db.execute("INSERT INTO e VALUES (1, 10, 'x')")
    bare.kill()
    db = connect(bare.start())
    assert rows(db, "d") == [(1, "one", 7), (2, "two", 7)]
    assert rows(db, "sums") == [(1, 13), (2, 20)]
    assert rows(db, "pairs") == [(1, "one"), (2, "one"), (10, "one"), (20, "two")]
