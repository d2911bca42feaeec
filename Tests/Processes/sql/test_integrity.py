"""Constraints, temporary relations and statements of several steps. PostgreSQL itself says what they must answer."""

import subprocess
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from beside_postgres import beside
from psycopg import errors

from testbed.node import Refused
from testbed.postgres_client import address, connect
from testbed.real_postgres import PROGRAMS
from testbed.support import PATIENCE_SECONDS, Bare

ANSWERS = """
CREATE TABLE a (n int, k int, v varchar(7), at timestamptz(2)); CREATE TABLE b (m int, k int)
INSERT INTO a VALUES (5, 1, 'x', '2024-03-31 01:30+00'); INSERT INTO b VALUES (6, 1)
SELECT a.*, b.*, *, to_json(a) FROM a JOIN b USING (k)
SELECT b.* FROM a NATURAL RIGHT JOIN b
SELECT j.* FROM (a FULL JOIN b USING (k)) j
CREATE VIEW days AS SELECT v, at, at::date AS day, at > '2024-03-31' AS late, timestamptz '2024-01-01' AS fixed FROM a
SET TimeZone = 'America/Lima'; TABLE days
RESET TimeZone; SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'days'::regclass ORDER BY attnum
CREATE TABLE j (id int PRIMARY KEY, b jsonb NOT NULL, t json, l jsonb[], at timestamptz DEFAULT now())
INSERT INTO j VALUES (1, 'null', 'null', ARRAY['null', NULL]::jsonb[]), (2, '"null"', NULL, NULL) RETURNING b, t, l
UPDATE j SET id = id + 2
SELECT b, t, l, jsonb_typeof(b), b -> 'x' FROM j ORDER BY id
BEGIN; INSERT INTO j VALUES (9, '1'); SELECT pg_sleep(0.02)
SELECT id, statement_timestamp() > now() FROM j WHERE at = now()
COMMIT
INSERT INTO j VALUES (9, '2'), (10, '2') ON CONFLICT (id) DO UPDATE SET b = '3' RETURNING id, xmax = 0
SELECT count(DISTINCT ctid), count(xmin), min(tableoid::regclass::text) FROM j WHERE ctid BETWEEN '(0,0)' AND '(4294967295,0)'::tid
SELECT count(n.xmin) FROM pg_namespace n WHERE nspname = 'public' AND age(xmin) >= 0
SELECT ctid FROM a, b
INSERT INTO b VALUES (6, 1), (6, 1), (7, 1); DELETE FROM b x USING b y WHERE x.m = y.m AND x.ctid > y.ctid
SELECT m FROM b WHERE ctid::text::tid = ctid ORDER BY 1
CREATE TABLE many AS SELECT generate_series(1, 1000) AS n
SELECT count(DISTINCT ctid), max(rtrim(split_part(ctid::text, ',', 2), ')')::int) < 32768 FROM many
SELECT (SELECT count(*) FROM many TABLESAMPLE SYSTEM (100) REPEATABLE (1)), (SELECT count(*) FROM many TABLESAMPLE BERNOULLI (0))
SELECT count(m.n) BETWEEN 100 AND 500 FROM many m TABLESAMPLE BERNOULLI (30)
SELECT count(*) BETWEEN 100 AND 500, sum(n) = (SELECT sum(n) FROM many TABLESAMPLE BERNOULLI (30) REPEATABLE (7)) FROM many TABLESAMPLE BERNOULLI (30) REPEATABLE (7)
"""

OWN_ROWS = """
CREATE TABLE t (id int {key}, n int); INSERT INTO t VALUES (1, 1), (2, 2), (3, NULL), (4, 4)
BEGIN; DELETE FROM t WHERE id = 1; SELECT count(*) FROM t
INSERT INTO t VALUES (5, 5), (6, 6); UPDATE t SET n = n * 10; UPDATE t SET n = n + 1 WHERE id < 6; DELETE FROM t WHERE id IN (4, 6)
SAVEPOINT s; TRUNCATE t; INSERT INTO t VALUES (7, 7); TABLE t
ROLLBACK TO s; SELECT * FROM t ORDER BY id
WITH RECURSIVE r AS (SELECT 1 AS id UNION SELECT t.id FROM r, t WHERE t.id = r.id + 1) SELECT count(*) FROM r
COMMIT; SELECT * FROM t ORDER BY id
BEGIN; ALTER TABLE t ADD label text; UPDATE t SET label = n; SELECT * FROM t ORDER BY id
ALTER TABLE t ALTER label SET NOT NULL
ROLLBACK
BEGIN; ALTER TABLE t ADD label text; UPDATE t SET label = id; DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (8, 8, 'h')
ALTER TABLE t ALTER label SET NOT NULL; SELECT * FROM t ORDER BY id
COMMIT
SELECT * FROM t ORDER BY id
CREATE TABLE s (id int, n int); INSERT INTO s VALUES (3, 30), (5, NULL), (9, 90), (10, NULL)
MERGE INTO t USING s ON s.id = t.id WHEN NOT MATCHED AND n > 0 THEN INSERT VALUES (id, DEFAULT, n) WHEN MATCHED AND s.n IS NULL THEN DELETE WHEN MATCHED THEN UPDATE SET n = s.n + (SELECT count(*) FROM t)
MERGE INTO t USING (VALUES (3), (3)) v (id) ON v.id = t.id WHEN MATCHED THEN UPDATE SET n = 0
WITH w AS (SELECT 3 AS id UNION ALL SELECT 11) MERGE INTO t x USING w ON w.id = x.id WHEN MATCHED THEN DO NOTHING WHEN NOT MATCHED THEN INSERT (label, id) VALUES ('w', w.id)
SELECT * FROM t ORDER BY id
WITH gone AS (DELETE FROM t WHERE id > 8 RETURNING id, n) INSERT INTO s SELECT * FROM gone ORDER BY id RETURNING *
WITH u AS (UPDATE t SET n = -1 RETURNING n), i AS (INSERT INTO t VALUES (20, 20, 'i')) SELECT (SELECT sum(n) FROM u), sum(n) FROM t
SELECT * FROM (WITH d AS (DELETE FROM t RETURNING id) TABLE d) x
SELECT * FROM t ORDER BY id
DROP TABLE t, s
"""

UNIQUE = """
CREATE TABLE u (id int PRIMARY KEY, mail text, live bool, n int); INSERT INTO u VALUES (1, 'A', true, 1), (2, 'a', false, 1)
CREATE UNIQUE INDEX ON u (lower(mail))
CREATE UNIQUE INDEX ON u ((random()))
ALTER TABLE u ADD UNIQUE (n)
ALTER TABLE u ADD CHECK (live)
ALTER TABLE u ADD x int DEFAULT 1 UNIQUE
ALTER TABLE u ADD x int DEFAULT 1 CHECK (x > 1)
ALTER TABLE u ADD CONSTRAINT late CHECK (id > 1) NOT VALID
ALTER TABLE u VALIDATE CONSTRAINT late
ALTER TABLE u DROP CONSTRAINT late; CREATE UNIQUE INDEX one ON u (lower(mail) DESC) WHERE live
INSERT INTO u VALUES (3, 'a', true)
INSERT INTO u VALUES (3, 'a', false)
UPDATE u SET live = true WHERE id = 2
INSERT INTO u VALUES (4, 'a', true) ON CONFLICT (lower(mail)) DO NOTHING
INSERT INTO u VALUES (4, 'a', true) ON CONFLICT (lower(mail)) WHERE live DO UPDATE SET n = 7 RETURNING *
ALTER TABLE u RENAME mail TO address
INSERT INTO u VALUES (5, 'a', true)
CREATE UNIQUE INDEX nulls ON u (n) NULLS NOT DISTINCT
INSERT INTO u VALUES (5)
CREATE TABLE d (n int UNIQUE DEFERRABLE INITIALLY DEFERRED, m int UNIQUE); INSERT INTO d VALUES (1, 1), (2, 2)
BEGIN; UPDATE d SET n = 2 WHERE m = 1; UPDATE d SET n = 1 WHERE m = 2; COMMIT
BEGIN; INSERT INTO d VALUES (1)
COMMIT
UPDATE d SET m = 1
INSERT INTO d VALUES (5, 1), (6, 6) ON CONFLICT (m) DO UPDATE SET n = excluded.n RETURNING *
SELECT * FROM d ORDER BY m
"""

FOREIGN = """
CREATE TABLE p (id bigint PRIMARY KEY, up int REFERENCES p ON DELETE CASCADE ON UPDATE CASCADE, code text UNIQUE)
CREATE TABLE c (id int PRIMARY KEY, p int DEFAULT 9 REFERENCES p ON DELETE SET DEFAULT ON UPDATE SET NULL, code text REFERENCES p (code) DEFERRABLE)
CREATE TABLE l (c int); INSERT INTO l VALUES (1), (2), (NULL)
INSERT INTO p VALUES (3, 2, 'c'), (2, 1, 'b'), (1, NULL, 'a'), (9, 9, 'z'), (5000000000, NULL, 'big')
INSERT INTO c VALUES (1, 7)
ALTER TABLE l ADD FOREIGN KEY (c) REFERENCES c
INSERT INTO c VALUES (1, 3, NULL), (2, 2, 'z')
ALTER TABLE l ADD FOREIGN KEY (c) REFERENCES c ON DELETE CASCADE ON UPDATE RESTRICT
UPDATE c SET id = 4 WHERE id = 1
UPDATE c SET code = 'none'
UPDATE p SET code = 'y' WHERE id = 9
UPDATE p SET id = 20 WHERE id = 2; SELECT * FROM p ORDER BY id
DELETE FROM p WHERE id IN (1, 5000000000)
SELECT *, (SELECT count(*) FROM p) FROM c ORDER BY id
DELETE FROM p
BEGIN; SET CONSTRAINTS ALL DEFERRED; INSERT INTO c VALUES (3, NULL, 'new'); SAVEPOINT s
SET CONSTRAINTS c_code_fkey IMMEDIATE
ROLLBACK TO s; INSERT INTO p VALUES (4, NULL, 'new'); COMMIT
WITH first AS (INSERT INTO c VALUES (5, 5)) INSERT INTO p VALUES (5)
DELETE FROM c WHERE id = 1
SELECT * FROM l ORDER BY 1
ALTER TABLE c ADD more int
INSERT INTO l VALUES (1)
INSERT INTO c VALUES (6, 6)
TRUNCATE p
TRUNCATE p CASCADE
SELECT (SELECT count(*) FROM c), count(*) FROM l
"""

TEMPORARY = """
CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (100); PREPARE find AS SELECT id FROM t WHERE id = 100
CREATE TEMP TABLE t (id serial PRIMARY KEY, name text UNIQUE)
EXECUTE find
INSERT INTO t (name) VALUES ('a'), ('b')
BEGIN; DELETE FROM t; DROP TABLE t; CREATE TEMP TABLE t (x int); ROLLBACK
INSERT INTO t (name) VALUES ('c') RETURNING id
INSERT INTO t VALUES (1)
UPDATE t SET name = name || '!'
CREATE SCHEMA far; CREATE TABLE far.f AS SELECT 1 AS n; UPDATE far.f SET n = far.f.n + 1 FROM t WHERE id = dataprism.far.f.n RETURNING far.f.n
CREATE VIEW v AS SELECT id FROM t UNION ALL TABLE public.t
SELECT * FROM v ORDER BY 1
CREATE MATERIALIZED VIEW m AS TABLE t
SELECT relname, relpersistence FROM pg_class WHERE relnamespace = pg_my_temp_schema() AND relkind IN ('r', 'v') ORDER BY 1
DROP TABLE public.t
DROP TABLE public.t CASCADE
TABLE v
ALTER TABLE t ADD n int DEFAULT 4, DROP name
INSERT INTO t DEFAULT VALUES; ALTER TABLE t RENAME TO r; SELECT * FROM pg_temp.r ORDER BY 1
BEGIN; CREATE TEMP TABLE once ON COMMIT DROP AS TABLE r; CREATE TABLE kept AS TABLE once; CREATE TEMP TABLE e (LIKE r) ON COMMIT DELETE ROWS
INSERT INTO e TABLE r; COMMIT
TABLE once
SELECT count(*), (SELECT count(*) FROM e) FROM kept
SELECT generate_series(1, 5000) AS id, 0 AS n INTO TEMP big
ALTER TABLE big ADD PRIMARY KEY (id); CREATE INDEX ON big (n); ANALYZE big
BEGIN READ ONLY; UPDATE big SET n = n + 1; UPDATE big SET n = n + 1; UPDATE big SET n = n + 1; COMMIT
SELECT count(*), sum(n) FROM big
DISCARD TEMP
TABLE r
"""


STEPS = """
CREATE TABLE kid (p int); CREATE TABLE mum (id int UNIQUE); ALTER TABLE kid ADD FOREIGN KEY (p) REFERENCES mum (id) ON DELETE CASCADE ON UPDATE CASCADE
CREATE SEQUENCE ids
WITH n AS (SELECT nextval('ids') FROM generate_series(1, 2)), m AS (INSERT INTO mum TABLE n) INSERT INTO kid TABLE n
MERGE INTO mum USING (VALUES (1), (2)) s (i) ON id = i WHEN MATCHED AND id = 1 THEN DELETE WHEN MATCHED THEN UPDATE SET id = 1
TABLE kid
WITH batch AS (SELECT ctid FROM kid LIMIT 1), gone AS (DELETE FROM kid WHERE ctid IN (TABLE batch) RETURNING p) TABLE gone
CREATE TABLE tree (id int PRIMARY KEY, up int REFERENCES tree); INSERT INTO tree VALUES (1)
BEGIN; WITH same AS (UPDATE tree SET up = 1 RETURNING id) DELETE FROM tree WHERE id IN (TABLE same); DELETE FROM tree
COMMIT
ALTER TABLE tree RENAME id TO number
INSERT INTO tree VALUES (1, 2)
CREATE VIEW stays AS SELECT 1 AS a; CREATE TEMP TABLE own (a int); CREATE OR REPLACE VIEW stays AS TABLE own; TABLE public.stays
CREATE FUNCTION day_of(t timestamptz) RETURNS date RETURN t::date; SET LOCAL TimeZone = 'America/Lima'; SELECT day_of('2024-01-01 01:00+00')
"""


def test_answers_and_constraints(db, postgres):
    with beside(db, postgres) as both:
        both.run(ANSWERS + UNIQUE + FOREIGN + STEPS)
        both.ask("detail", lambda connection: connection.exec_(b"INSERT INTO l VALUES (2)").error_message)
    with pytest.raises(errors.ForeignKeyViolation), db.cursor().copy("COPY l FROM STDIN") as copy:
        copy.write("2\n")
    db.execute("CREATE TABLE loose (a int REFERENCES p NOT ENFORCED, enforced int REFERENCES p ENFORCED)")
    with pytest.raises(errors.InvalidForeignKey):
        db.execute("ALTER TABLE loose ADD b int REFERENCES p (up)")
    db.execute("ALTER TABLE loose ADD b int REFERENCES p (up) NOT ENFORCED")
    db.execute("INSERT INTO loose VALUES (1, NULL, 1)")
    with pytest.raises(errors.ForeignKeyViolation):
        db.execute("INSERT INTO loose VALUES (1, 1)")


def test_a_transaction_sees_its_own_changes(db, postgres):
    with beside(db, postgres) as both:
        for key in ("PRIMARY KEY", ""):
            both.run(OWN_ROWS.format(key=key))
            both.run(OWN_ROWS.format(key=key).replace("CREATE TABLE", "CREATE TEMP TABLE"))


def test_temporary_relations(bare, postgres):
    with connect(bare.start()) as db, connect(bare) as other:
        with beside(db, postgres) as both:
            both.run(TEMPORARY)
        version = "SELECT xmin FROM pg_namespace LIMIT 1"
        before = other.execute(version).fetchall()
        db.execute("CREATE TEMP TABLE mine AS SELECT 1 AS n")
        assert other.execute(version).fetchall() == before
        with pytest.raises(errors.UndefinedTable):
            other.execute("TABLE mine")
        # COMMIT binds the statements again, because another change has come first.
        with db.transaction():
            db.execute("ALTER TABLE kept RENAME TO former; CREATE TABLE kept AS TABLE mine; DROP TABLE mine")
            other.execute("CREATE TABLE first (n int)")
        assert other.execute("TABLE kept").fetchall() == [(1,)]
    assert bare.sql("CREATE TABLE h (n int); CREATE TEMP TABLE w (n int); INSERT INTO w VALUES (2); TABLE w") == [{"n": 2}]
    with pytest.raises(Refused, match="does not exist"):
        bare.sql("TABLE w")


def test_writers_at_once_leave_no_orphan(bare):
    def run(db, text):
        for n in range(20):
            try:
                db.execute(text, [n])
            except errors.ForeignKeyViolation:
                continue

    with connect(bare.start()) as one, connect(bare) as two:
        one.execute("CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE c (p int REFERENCES p); INSERT INTO p SELECT generate_series(0, 19)")
        with ThreadPoolExecutor() as pool:
            list(pool.map(run, [one, two], ["INSERT INTO c VALUES (%s)", "DELETE FROM p WHERE id = %s"]))
        assert sorted(one.execute("TABLE c")) == sorted(one.execute("TABLE p"))
        one.execute("CREATE TABLE l (n int)")
        one.execute("BEGIN; INSERT INTO l VALUES (0)")
        two.execute("ALTER TABLE l ADD CHECK (n > 0)")
        with pytest.raises(errors.SerializationFailure):
            one.execute("COMMIT")
        one.execute("BEGIN; ALTER TABLE l ADD UNIQUE (n)")
        two.execute("INSERT INTO l VALUES (1), (1)")
        with pytest.raises(errors.UniqueViolation):
            one.execute("COMMIT")
        one.execute("CREATE TABLE e (id int PRIMARY KEY, boss int REFERENCES e); INSERT INTO e VALUES (1)")
        one.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE e")
        two.execute("DELETE FROM e")
        with pytest.raises(errors.SerializationFailure):
            one.execute("INSERT INTO e VALUES (2, 1)")
        one.execute("ROLLBACK")


SEQUENCES = """
CREATE SEQUENCE s START 10 INCREMENT BY 5; SELECT last_value, is_called FROM s
BEGIN; CREATE SEQUENCE own AS integer; CREATE TABLE a (id int DEFAULT nextval('s'), n bigint DEFAULT nextval('own')); INSERT INTO a DEFAULT VALUES; COMMIT
ALTER SEQUENCE own OWNED BY a.n
INSERT INTO a VALUES (DEFAULT, 7), (1, DEFAULT) RETURNING *
SELECT last_value, is_called, currval('s'), pg_get_serial_sequence('a', 'n') FROM s
ALTER SEQUENCE s RESTART WITH 100; ALTER SEQUENCE s RENAME TO shared
ALTER TABLE a ADD more int
TRUNCATE a RESTART IDENTITY
INSERT INTO a DEFAULT VALUES RETURNING *
DROP SEQUENCE shared
DROP TABLE a; SELECT relname FROM pg_class WHERE relkind = 'S'
DROP SEQUENCE shared
"""

LIBRARY = """
CREATE SCHEMA desk;
CREATE TABLE books (id serial PRIMARY KEY, title varchar(20) NOT NULL UNIQUE, facts jsonb DEFAULT '{}');
CREATE TABLE desk.loans (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, book int REFERENCES books ON DELETE CASCADE, days int CHECK (days > 0));
CREATE UNIQUE INDEX titles ON books (lower(title));
COMMENT ON TABLE books IS 'on the shelf';
INSERT INTO books (title, facts) VALUES ('Emma', 'null'), ('Kim', NULL), ('Gone', DEFAULT);
INSERT INTO desk.loans (book, days) VALUES (1, 7), (2, 14), (3, 1);
DELETE FROM books WHERE id = 3;
CREATE FUNCTION weeks(days int) RETURNS int LANGUAGE sql IMMUTABLE RETURN days / 7;
CREATE VIEW lent AS SELECT title, days, weeks(days) FROM books JOIN desk.loans ON book = books.id;
CREATE MATERIALIZED VIEW total AS SELECT sum(days) AS days FROM lent;
"""

RESTORED = """
SELECT weeks(days::int), obj_description('books'::regclass) FROM total
INSERT INTO books (title) VALUES ('New') RETURNING *
INSERT INTO desk.loans (book) VALUES (4) RETURNING *
INSERT INTO books (title) VALUES ('KIM')
INSERT INTO books VALUES (1, 'Twice')
DELETE FROM books WHERE id = 1 RETURNING *
SELECT id FROM desk.loans ORDER BY 1
"""


def test_sequences_and_notifications(db, postgres):
    with beside(db, postgres) as both:
        both.run(SEQUENCES)
    db.execute("CREATE TABLE t (id int PRIMARY KEY); CREATE MATERIALIZED VIEW big AS SELECT id FROM t WHERE id > 9")
    db.execute("LISTEN big; LISTEN t; UNLISTEN t")
    assert db.execute("SELECT pg_listening_channels(), has_database_privilege('dataprism', 'TEMP')").fetchall() == [("big", True)]
    db.execute("INSERT INTO t VALUES (10)")
    heard, = db.notifies(timeout=PATIENCE_SECONDS, stop_after=1)
    assert heard.channel == "big" and heard.payload


@pytest.mark.parametrize("dumped", ["ours", "theirs"])
def test_both_restore_a_dump(bare, db, postgres, dumped):
    def run(program, *words, text=None):
        done = subprocess.run([PROGRAMS / program, *words], input=text, capture_output=True, text=True, timeout=10 * PATIENCE_SECONDS, check=False)
        assert done.returncode == 0, done.stderr
        return done

    source = address(bare) if dumped == "ours" else postgres
    with psycopg.connect(source, autocommit=True) as first:
        first.execute(LIBRARY)
        if dumped == "ours":
            first.execute("CREATE SINK away FROM total WITH (connector = 'blackhole')")
        dump = run("pg_dump", "--no-owner", source)
        assert ("lacks sink away" in dump.stderr) == (dumped == "ours")
        first.execute("DROP SCHEMA desk CASCADE; DROP TABLE books CASCADE; DROP FUNCTION weeks")
    for target in (postgres, address(bare)):
        run("psql", "-Xq", "-v", "ON_ERROR_STOP=1", target, text=dump.stdout)
    with beside(db, postgres) as both:
        both.run(RESTORED)


@pytest.mark.parametrize("gate", ["true", "false"])
def test_a_pipeline_file_checks_the_rows_for_its_new_constraints(db: psycopg.Connection, gate: str) -> None:
    def release(constraint: str = "", more: str = "") -> None:
        db.execute(f"""APPLY RELEASE $$CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE t (id int PRIMARY KEY, n int {constraint}); {more}$$
                       WITH (file = 'f', gate = {gate}, replace = true)""")

    release()
    db.execute("INSERT INTO p VALUES (1); INSERT INTO t VALUES (1, 1), (2, 0), (3, 0)")
    for constraint, more, code in [("CHECK (n > 0)", "", "23514"), ("UNIQUE", "", "23505"), ("REFERENCES p", "", "23503"),
                                   ("", "CREATE UNIQUE INDEX ON t (abs(n))", "23505")]:
        with pytest.raises(psycopg.Error) as error:
            release(constraint, more)
        assert error.value.sqlstate == code, error.value
        db.execute("UPDATE t SET n = 0 WHERE id = 2")
    db.execute("DELETE FROM t WHERE n = 0")
    release("CHECK (n > 0) UNIQUE REFERENCES p", "CREATE UNIQUE INDEX ON t (abs(n))")
    with pytest.raises(psycopg.errors.CheckViolation):
        db.execute("INSERT INTO t VALUES (2, 0)")


def test_grants_in_a_transaction(bare: Bare, db: psycopg.Connection, postgres: str) -> None:
    with beside(db, postgres) as both:
        both.run("""
            CREATE ROLE readers
            BEGIN; CREATE TABLE a (n int); CREATE TABLE gone (n int); GRANT SELECT ON a, gone TO readers; DROP TABLE gone
            SAVEPOINT s; GRANT INSERT ON a TO readers; GRANT SELECT ON a TO nobody
            ROLLBACK TO s; ALTER TABLE a RENAME TO b; CREATE TABLE a (n int); INSERT INTO b VALUES (1)
        """)
        # COMMIT must bind the transaction again.
        connect(bare).execute("CREATE TABLE other (n int)")
        rights = "SELECT table_name, privilege_type FROM information_schema.role_table_grants WHERE grantee = 'readers' AND table_schema = 'public'"
        both.run(f"""
            COMMIT; {rights}
            BEGIN; TRUNCATE b; {rights}
            REVOKE ALL ON b FROM readers; ROLLBACK; {rights}
            BEGIN; REVOKE ALL ON b FROM readers; GRANT DELETE ON a TO readers; TRUNCATE a; ALTER TABLE b ADD m int; COMMIT; {rights}
        """)
    url = address(bare, "eve")
    db.execute("CREATE TYPE level AS ENUM ('low'); GRANT CREATE ON SCHEMA public TO readers")
    db.execute("CREATE USER eve PASSWORD 'a long password' IN ROLE readers")
    with psycopg.connect(url, password="a long password") as eve:
        eve.execute("CREATE TABLE own (l level); CREATE VIEW seen AS SELECT l = 'low'::level FROM own; GRANT UPDATE ON own TO readers")
        eve.commit()
        assert ("own", "UPDATE") in eve.execute(rights).fetchall() and eve.execute("TABLE seen").fetchall() == []
        for statement in ("GRANT SELECT ON b TO eve", "ALTER TYPE level ADD VALUE 'mine'", "ALTER TYPE level RENAME TO mine"):
            with pytest.raises(errors.InsufficientPrivilege):
                eve.execute(statement)
            eve.rollback()


def test_a_plain_view_reads_the_clock_anywhere(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (at timestamptz); INSERT INTO t VALUES ('2020-01-01Z')")
    db.execute("CREATE VIEW aged AS SELECT at, now() AS seen FROM t WHERE at < now() OR at IS NULL")
    assert db.execute("SELECT seen = now() FROM aged").fetchall() == [(True,)]
    for reader in ("MATERIALIZED VIEW kept AS TABLE aged", "SINK away FROM aged WITH (connector = 'blackhole')"):
        with pytest.raises(errors.FeatureNotSupported, match="now"):
            db.execute(f"CREATE {reader}")


def test_a_plain_view_recurses_without_a_bound(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE staff (id int PRIMARY KEY, boss int); INSERT INTO staff VALUES (1, NULL), (2, 1), (3, 2), (4, 9)")
    db.execute("CREATE VIEW team AS WITH RECURSIVE r (id) AS (SELECT 1 UNION ALL SELECT s.id FROM staff s JOIN r ON boss = r.id) TABLE r")
    db.execute("CREATE VIEW pairs AS SELECT count(*) FROM team a, team b")
    db.execute("ALTER TABLE staff RENAME TO people")
    db.execute("ALTER TABLE people ADD name text")
    assert db.execute("TABLE pairs").fetchall() == [(9,)]
    for reader in ("MATERIALIZED VIEW kept AS TABLE pairs", "SINK away FROM team WITH (connector = 'blackhole')"):
        db.execute(f"CREATE {reader}")
    assert db.execute("TABLE kept").fetchall() == [(9,)]
