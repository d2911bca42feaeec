"""ALTER TABLE for columns and options. PostgreSQL says what is right."""

import psycopg
import pytest
from postgres_client import connect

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
ALTER TABLE t DROP COLUMN junk, ADD junk text DEFAULT 'new', ALTER n TYPE int USING n * 10, ALTER id TYPE bigint
UPDATE t SET b = 'z' WHERE id = 1
ALTER TABLE e ADD COLUMN w int DEFAULT 3
INSERT INTO e VALUES (3, 'three', 4)
ALTER TABLE e ALTER COLUMN w SET DEFAULT 8
INSERT INTO e (id) VALUES (4)
ALTER TABLE t ALTER b TYPE int USING b::int
BEGIN; ALTER TABLE t ADD f int; UPDATE t SET f = k + 1; ALTER TABLE t ALTER f SET NOT NULL; COMMIT
BEGIN; ALTER TABLE t ADD g text; INSERT INTO t (id, k, f, g) VALUES (8, 1, 1, 'g'); COMMIT
BEGIN; CREATE TABLE s (id serial PRIMARY KEY, a int); ALTER TABLE s ADD b int; INSERT INTO s (a) VALUES (1), (2); COMMIT
DELETE FROM s WHERE id = 2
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
