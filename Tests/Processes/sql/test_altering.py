"""ALTER TABLE for columns and options. PostgreSQL says what is right."""

import json
import threading

import psycopg
import pytest

from testbed.postgres_client import connect
from testbed.support import until

pytestmark = pytest.mark.seconds(30)

# One message a line. Only Dataprism gets what is in brackets.
STEPS = """
CREATE TABLE t (id int PRIMARY KEY, a text, n numeric, junk int CHECK (junk > 0))
CREATE TABLE e (id int, a text)[ WITH (format = 'csv')]
CREATE [MATERIALIZED ]VIEW v AS SELECT a, count(*) AS c FROM t GROUP BY a
CREATE [MATERIALIZED ]VIEW j AS SELECT t.a, e.a AS other FROM t JOIN e ON t.id = e.id
INSERT INTO t VALUES (1, 'x', 1.5, 1), (2, 'x', NULL, 2), (3, '7', 3, 3)
INSERT INTO e VALUES (1, 'one'), (2, 'a,b')
ALTER TABLE t ADD COLUMN a int
ALTER TABLE t ADD COLUMN must int NOT NULL
ALTER TABLE t DROP COLUMN a
ALTER TABLE t DROP COLUMN nothing
ALTER TABLE t ALTER COLUMN n SET NOT NULL
ALTER TABLE t ALTER COLUMN id DROP NOT NULL
ALTER TABLE e ALTER COLUMN id TYPE date
BEGIN; ALTER TABLE t ADD COLUMN k int DEFAULT 5 NOT NULL; ALTER TABLE t ALTER COLUMN k DROP DEFAULT; COMMIT
INSERT INTO t VALUES (4, 'y', 2, 4, 9)
ALTER TABLE t RENAME COLUMN a TO b
ALTER TABLE t DROP COLUMN junk, ADD junk text DEFAULT 'new', ALTER n TYPE int USING n * 10
UPDATE t SET b = 'z' WHERE id = 1
ALTER TABLE e ADD COLUMN w int DEFAULT 3
INSERT INTO e VALUES (3, 'three', 4)
ALTER TABLE e ALTER COLUMN w SET DEFAULT 8
INSERT INTO e (id) VALUES (4)
ALTER TABLE t ALTER junk DROP DEFAULT, ALTER junk TYPE int USING junk::int
BEGIN; ALTER TABLE t ADD f int; UPDATE t SET f = k + 1; ALTER TABLE t ALTER f SET NOT NULL; COMMIT
BEGIN; ALTER TABLE t RENAME k TO x; ALTER TABLE t RENAME f TO k; ALTER TABLE t RENAME x TO f; ALTER TABLE t ADD h int; COMMIT
BEGIN; ALTER TABLE t ADD i int; ALTER TABLE e ADD i int; ALTER TABLE t DROP i; ALTER TABLE e DROP i; COMMIT
BEGIN; ALTER TABLE t ADD g text; INSERT INTO t (id, k, f, g) VALUES (8, 1, 1, 'g'); COMMIT
BEGIN; CREATE TABLE s (id serial PRIMARY KEY, a int); ALTER TABLE s ADD b int; INSERT INTO s (a) VALUES (1), (2); COMMIT
DELETE FROM s WHERE id = 2
ALTER TABLE s ALTER id TYPE bigint
CREATE [MATERIALIZED ]VIEW star AS SELECT * FROM s
ALTER TABLE s RENAME id TO number
ALTER TABLE s ADD c varchar(3) DEFAULT 'abc'
INSERT INTO s (a) VALUES (3)
ALTER TABLE s ALTER c TYPE varchar(2)
ALTER TABLE e RENAME a TO text
ALTER TABLE e DROP COLUMN text CASCADE
INSERT INTO e VALUES (9, 9)
"""
QUERIES = ["TABLE t", "TABLE e", "TABLE v", "TABLE j", "TABLE s", "TABLE star"]


def outcome(db, text):
    try:
        cursor = db.execute(text)
    except psycopg.Error as error:
        print(text, error)
        return error.sqlstate
    return cursor.description and ([column.name for column in cursor.description], sorted(cursor.fetchall(), key=str))


def test_columns_change_as_in_postgres(bare, postgres):
    with psycopg.connect(postgres, autocommit=True) as real:
        db = connect(bare.start())
        for step in STEPS.strip().splitlines():
            plain = "".join(part.split("]")[-1] for part in step.split("["))
            assert outcome(db, step.replace("[", "").replace("]", "")) == outcome(real, plain), step
            assert [outcome(db, query) for query in QUERIES] == [outcome(real, query) for query in QUERIES], step
        bare.kill()
        db = connect(bare.start())
        assert [outcome(db, query) for query in QUERIES] == [outcome(real, query) for query in QUERIES]
        assert db.execute('SELECT count(*) FROM "t.dead"').fetchall() == [(0,)]


def step(node, name, text=None):
    status, _, body = node.request("POST", f"/admin/v1/releases/{name}", text and text.encode(), timeout=120)
    assert status == 200, body


@pytest.mark.parametrize("form", ["json", "csv"])
def test_versions_read_each_others_records(bare, form):
    db = connect(bare.start())
    db.execute(f"CREATE TABLE t (id int PRIMARY KEY, a text, gone int) WITH (format = '{form}')")

    def push(names, *values):
        text = f"{','.join(names)}\n{','.join(values)}" if form == "csv" else json.dumps(dict(zip(names, values)))
        token = json.loads(bare.request("POST", "/topics/t/records", text.encode())[2])["token"]
        bare.sql("TABLE t", after=token)

    push(["id", "a", "gone"], "1", "old", "1")
    push(["id", "a", "gone"], "bad", "old", "1")
    step(bare, "stage", f"CREATE TABLE t (id int PRIMARY KEY, b text, more text DEFAULT 'none') WITH (format = '{form}')")
    push(["id", "a", "gone"], "2", "staged", "2")
    assert db.execute('SELECT count(*) FROM "t.dead"').fetchall() == [(1,)]
    step(bare, "switch?accept=rename:t.a=b,drop:t.gone")
    push(["id", "b", "more"], "3", "new", "x")
    db.execute("INSERT INTO t VALUES (4, 'a,\"b', 'y'); DELETE FROM t WHERE id = 1")
    assert outcome(db, "TABLE t")[1] == [(2, "staged", "none"), (3, "new", "x"), (4, 'a,"b', "y")]
    assert db.execute('SELECT count(*) FROM "t.dead"').fetchall() == [(1,)]
    step(bare, "rollback?accept=drop:t.more")
    db.execute("UPDATE t SET gone = 7 WHERE id = 3")
    assert outcome(db, "TABLE t")[1] == [(2, "staged", 2), (3, "new", 7), (4, 'a,"b', None)]


def test_a_source_and_a_sink_go_on(bare, folder):
    (files := folder / "in").mkdir()
    (folder / "out").mkdir()
    (files / "1.csv").write_text("id,a\n1,one\n")
    db = connect(bare.start())
    db.execute(f"CREATE TABLE t (id int, a text) WITH (connector = 'file', path = '{files}/*.csv', follow = 'true')")
    db.execute("CREATE MATERIALIZED VIEW v AS SELECT id, a FROM t")
    db.execute(f"CREATE SINK s FROM v WITH (connector = 'file', path = '{folder}/out')")
    until("the first file", lambda: len(outcome(db, "TABLE t")[1]) == 1)
    db.execute("ALTER TABLE t ADD n int DEFAULT 0")
    db.execute("ALTER TABLE t RENAME a TO b")
    (files / ".2").write_text("n,id,a\n5,2,two\n")
    (files / ".2").rename(files / "2.csv")
    until("the second file", lambda: len(outcome(db, "TABLE t")[1]) > 1)
    assert outcome(db, "TABLE t")[1] == [(1, "one", 0), (2, "two", 5)]

    def written():
        return sorted(json.loads(line)["a"] for path in (folder / "out").glob("[!.]*") for line in path.read_text().splitlines())

    until("the sink", lambda: "two" in written())
    assert written() == ["one", "two"]


def test_reads_and_writes_never_fail(bare):
    db = connect(bare.start())
    db.execute("CREATE TABLE t (id serial PRIMARY KEY, a int); CREATE MATERIALIZED VIEW v AS SELECT count(a) FROM t")
    done, outcomes = threading.Event(), []

    def use():
        with connect(bare) as own:
            while not done.is_set():
                outcomes.append([outcome(own, text) for text in ("INSERT INTO t (a) VALUES (1)", "TABLE v", "SELECT max(id) FROM t")])

    (user := threading.Thread(target=use)).start()
    try:
        for number in range(3):
            db.execute(f"ALTER TABLE t ADD b{number} int DEFAULT 1, ALTER a TYPE bigint")
            db.execute(f"BEGIN; ALTER TABLE t ADD c{number} text; ALTER TABLE t RENAME b{number} TO d{number}; COMMIT")
    finally:
        done.set()
        user.join()
    assert [state for three in outcomes for state in three if isinstance(state, str)] == []
    assert db.execute("TABLE v").fetchall() == [(len(outcomes),)]
