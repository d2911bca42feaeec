"""Statements that change rows. PostgreSQL itself says what they must answer."""

import os
import pathlib
import random
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from beside_postgres import beside, outcome
from psycopg import errors, pq

from testbed.node import Refused
from testbed.postgres_client import connect
from testbed.support import SEED, until

STATEMENTS = """
CREATE TABLE t (id int PRIMARY KEY, name varchar(5) NOT NULL DEFAULT 'none', n numeric(6,2) CHECK (n >= 0), tags text[])
CREATE TABLE log (at int, what text DEFAULT 'x')
INSERT INTO t VALUES (3, 'c', 1.005), (1, DEFAULT, NULL), (2, 'b', 2) RETURNING *, n * 2 AS twice
INSERT INTO t VALUES (4, 'd'), (1, 'again')
INSERT INTO t VALUES (5, 'd'), (5, 'again')
INSERT INTO t VALUES (6, NULL)
INSERT INTO t VALUES (6, 'too long')
INSERT INTO t VALUES (6, 'f', -1)
INSERT INTO t (name) VALUES ('f')
INSERT INTO t DEFAULT VALUES
INSERT INTO log DEFAULT VALUES RETURNING *
INSERT INTO log SELECT id, name FROM t ORDER BY id DESC LIMIT 2 RETURNING log.*
INSERT INTO log SELECT '7', NULL
INSERT INTO log SELECT name FROM t
INSERT INTO log (at) SELECT 1, 2
INSERT INTO log SELECT 1 / (id - 2) FROM t
INSERT INTO log VALUES ((SELECT max(id) FROM t), DEFAULT), (0, current_database()) RETURNING *
WITH big AS (SELECT id FROM t WHERE id > 1) INSERT INTO log (at) SELECT id + 10 FROM big UNION ALL SELECT 99
INSERT INTO log SELECT * FROM log
INSERT INTO log VALUES (1) ON CONFLICT DO NOTHING RETURNING at
INSERT INTO log VALUES (1) ON CONFLICT (at) DO NOTHING
INSERT INTO log VALUES (1) RETURNING count(*)
SELECT * FROM log ORDER BY 1, 2
INSERT INTO t VALUES (1, 'x'), (7, 'g'), (7, 'h') ON CONFLICT DO NOTHING RETURNING id, name
INSERT INTO t AS o VALUES (8, 'h', 1), (2, 'B', 5), (9, 'i', 1), (3, 'C', 0) ON CONFLICT (id) DO UPDATE SET name = excluded.name, n = o.n + excluded.n WHERE excluded.n > 0 RETURNING *
INSERT INTO t VALUES (2, 'x'), (2, 'y') ON CONFLICT (id) DO UPDATE SET name = excluded.name
INSERT INTO t VALUES (20, 'x'), (20, 'y') ON CONFLICT (id) DO UPDATE SET name = excluded.name
INSERT INTO t VALUES (2) ON CONFLICT ON CONSTRAINT t_pkey DO UPDATE SET id = excluded.id, name = DEFAULT RETURNING *
INSERT INTO t VALUES (2) ON CONFLICT (id) DO UPDATE SET id = 3
INSERT INTO t VALUES (2) ON CONFLICT (id) DO UPDATE SET n = n + 1
INSERT INTO t VALUES (2) ON CONFLICT (name) DO NOTHING
INSERT INTO t VALUES (2) ON CONFLICT ON CONSTRAINT nothing DO NOTHING
INSERT INTO t VALUES (2) ON CONFLICT DO UPDATE SET n = 1
UPDATE t SET n = coalesce(n, 0) + id, tags = ARRAY[name, 'a"b'] WHERE id <= 3
UPDATE t SET (name, n) = ('z', 9) WHERE id = 7 RETURNING t.*
UPDATE t SET (name, n) = (SELECT max(what), count(*) FROM log WHERE at = t.id) WHERE id = 3 RETURNING name, n
UPDATE t AS a SET id = id + 100 WHERE a.id = 8 RETURNING id
UPDATE t SET id = 1 WHERE id = 2
UPDATE t SET name = NULL
UPDATE t SET n = -n
UPDATE t SET n = 1, n = 2
UPDATE t SET n = sum(n)
UPDATE t SET nothing = 1
UPDATE t SET n = name
UPDATE t SET n = 0 WHERE false RETURNING *
UPDATE t SET n = l.at FROM log AS l WHERE l.at = t.id
UPDATE t SET name = v.name FROM (VALUES (1, 'one'), (50, 'none')) AS v (id, name) WHERE v.id = t.id RETURNING *, v.id + 1
WITH t AS (SELECT 9 AS k) UPDATE t SET name = 'with' WHERE id IN (SELECT k FROM t)
SELECT * FROM t ORDER BY id
DELETE FROM t USING log WHERE log.at = t.id AND t.id = 7 RETURNING t.id, log.what
DELETE FROM t WHERE id = (SELECT max(id) FROM t) RETURNING id, (SELECT count(*) FROM t)
DELETE FROM t WHERE nothing
SELECT * FROM t ORDER BY id FOR UPDATE
CREATE TABLE copied (k, label) AS SELECT id, name, n, n * 1.5 AS more FROM t WHERE id < 9
CREATE TABLE copied AS SELECT 1
CREATE TABLE IF NOT EXISTS copied AS SELECT 1; SELECT count(*) FROM copied
CREATE TABLE "Empty One" AS TABLE t WITH NO DATA
CREATE TABLE twice AS SELECT 1 AS a, 2 AS a
CREATE TABLE failing AS SELECT 1 / (id - 1) AS a FROM t
TABLE failing
SELECT id, 'it''s' AS "a b" INTO chosen FROM t
INSERT INTO copied VALUES (0, 'too long')
SELECT * FROM copied, chosen WHERE k = id ORDER BY k
TABLE "Empty One"
TRUNCATE t, log, log
INSERT INTO log VALUES (1)
TABLE log
INSERT INTO t VALUES (1, 'new')
TABLE t
DELETE FROM t
TABLE t
"""

TRANSACTIONS = """
BEGIN
CREATE TABLE a (id serial PRIMARY KEY, v text)
INSERT INTO a (v) VALUES ('one'), ('two') RETURNING id
CREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM a; TABLE counted
UPDATE a SET v = upper(v) WHERE id = 2
SELECT * FROM a ORDER BY id
ROLLBACK
TABLE a
BEGIN; CREATE TABLE a (id serial PRIMARY KEY, v text); CREATE TABLE b (id bigint GENERATED ALWAYS AS IDENTITY (START WITH 10 INCREMENT BY 5), v text)
INSERT INTO a (v) VALUES ('one'), ('two'); INSERT INTO b (v) SELECT v FROM a ORDER BY id; COMMIT
INSERT INTO a (v) VALUES ('three') RETURNING *
INSERT INTO a VALUES (DEFAULT, 'four'), (50, 'fifty'), (DEFAULT, 'five') RETURNING id
INSERT INTO a VALUES (NULL, 'none')
INSERT INTO b VALUES (1, 'own')
INSERT INTO b OVERRIDING SYSTEM VALUE VALUES (1, 'own') RETURNING id
INSERT INTO b OVERRIDING USER VALUE VALUES (1, 'ours') RETURNING id
UPDATE a SET id = DEFAULT WHERE id = 50 RETURNING id
SELECT * FROM b ORDER BY id
BEGIN
DELETE FROM a WHERE id = 1
INSERT INTO b (v) VALUES ('kept')
SAVEPOINT s
INSERT INTO a VALUES (1, 'back'), (30, 'gone')
INSERT INTO a VALUES (1, 'twice') ON CONFLICT (id) DO UPDATE SET v = a.v || excluded.v RETURNING v
INSERT INTO a VALUES (30, 'again')
SELECT 1
ROLLBACK TO s
INSERT INTO a VALUES (30, 'again')
SELECT a.*, b.id FROM a FULL JOIN b USING (v) ORDER BY 1, 3
SAVEPOINT s
TRUNCATE a RESTART IDENTITY
INSERT INTO a (v) VALUES ('first') RETURNING id
TABLE a
ROLLBACK TO s
COMMIT
SELECT * FROM a ORDER BY id
TRUNCATE a RESTART IDENTITY
INSERT INTO a (v) VALUES ('first') RETURNING id
INSERT INTO a (v) VALUES ('second'); INSERT INTO b (v) VALUES ('second'); SELECT 1 / 0
SELECT count(*) FROM a, b
BEGIN; TRUNCATE b; SELECT count(*) FROM b; ROLLBACK
BEGIN; INSERT INTO b (v) VALUES ('gone'); TRUNCATE b; INSERT INTO b (v) VALUES ('only'); COMMIT
INSERT INTO b (v) VALUES ('next')
SELECT * FROM b ORDER BY id
TRUNCATE b RESTART IDENTITY
INSERT INTO b (v) VALUES ('first') RETURNING id
BEGIN; CREATE TABLE e (id serial); INSERT INTO e DEFAULT VALUES; TRUNCATE e; TRUNCATE e; INSERT INTO e DEFAULT VALUES; COMMIT; TABLE e
BEGIN; CREATE TABLE f AS TABLE e; ALTER TABLE f RENAME TO g; INSERT INTO g VALUES (7); DROP TABLE e; COMMIT; SELECT * FROM g ORDER BY id
BEGIN; CREATE TABLE h (id int); INSERT INTO h VALUES (1); DROP TABLE h; COMMIT; CREATE TABLE h (id int); TABLE h
BEGIN READ ONLY
UPDATE a SET v = ''
ROLLBACK; BEGIN READ ONLY; CREATE TABLE c (a int)
ROLLBACK; BEGIN READ ONLY; SELECT * FROM a FOR UPDATE
ROLLBACK
BEGIN; INSERT INTO b (v) VALUES ('lost'); DROP TABLE b; CREATE TABLE b (w int); INSERT INTO b VALUES (1); COMMIT
TABLE b
CREATE TABLE small (id smallint GENERATED BY DEFAULT AS IDENTITY (START WITH 32767), at timestamptz DEFAULT now(), u uuid DEFAULT gen_random_uuid())
INSERT INTO small DEFAULT VALUES RETURNING id, at IS NULL, u IS NULL
INSERT INTO small DEFAULT VALUES
INSERT INTO small (id) SELECT generate_series(1, 9)
SELECT count(DISTINCT u), count(DISTINCT at) FROM small
CREATE TABLE wrong (id text GENERATED ALWAYS AS IDENTITY)
CREATE TABLE wrong (id serial DEFAULT 1)
"""

TYPES = r"""
CREATE TABLE v (k text, d date, b bool, i bigint, r real, f float8, n numeric, c char(3), y bytea, u uuid, t time, s timestamp, z timestamptz, l interval, j jsonb, PRIMARY KEY (d, k))
INSERT INTO v VALUES (E'é"\\\n', '0044-03-15 BC', true, -9223372036854775808, 'NaN', '-Infinity', 1e-30, 'a', '\x00ff', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '24:00', 'infinity', '2026-01-01 10:00+02', '1 mon -2 days 0.5 s', '{"a": [1.50, "x"]}')
INSERT INTO v (k, d, i, n, j) VALUES ('', 'infinity', 0, 'NaN', '"text"'), ('null', '2026-01-01', 9223372036854775807, 123456789012345678901234567890123456789012345, '7')
UPDATE v SET b = NOT b
SELECT * FROM v ORDER BY d
INSERT INTO v SELECT * FROM v
DELETE FROM v WHERE i <= 0
SELECT k FROM v
"""


def test_statements(db, postgres):
    with beside(db, postgres) as both:
        both.run(STATEMENTS)
        both.run(TYPES)
        for text in ("INSERT INTO t VALUES (1), (1)", "INSERT INTO t VALUES (2, NULL, 1)", "INSERT INTO t VALUES (2, 'a', -1)"):
            def fields(connection, text=text):
                result, field = connection.exec_(text.encode()), pq.DiagnosticField
                return [result.error_field(name) for name in (field.MESSAGE_PRIMARY, field.MESSAGE_DETAIL, field.SCHEMA_NAME,
                                                              field.TABLE_NAME, field.COLUMN_NAME, field.CONSTRAINT_NAME)]
            both.ask(text, fields)


def test_transactions_and_numbers(db, postgres):
    with beside(db, postgres) as both:
        both.run(TRANSACTIONS)


UNIQUE = """
CREATE TABLE u (id int PRIMARY KEY, mail text UNIQUE, a numeric, "B b" int, n int DEFAULT 0); CREATE UNIQUE INDEX pair ON u (a, "B b")
INSERT INTO u VALUES (1, 'a', 1.0, 1), (2, 'b', 1, NULL), (3, NULL, 1, NULL), (4, NULL, 2, 1)
INSERT INTO u VALUES (5, 'a')
INSERT INTO u VALUES (5, 'e'), (6, 'e')
INSERT INTO u VALUES (5, 'e', 1.00, 1)
UPDATE u SET mail = 'a' WHERE id = 2
UPDATE u SET "B b" = 7
UPDATE u SET mail = mail, id = id + 10 WHERE id = 1 RETURNING *
INSERT INTO u VALUES (2, 'x'), (5, 'x'), (6, 'x'), (6, 'a'), (6, 'y', 2, 1), (6, NULL), (7, NULL) ON CONFLICT DO NOTHING RETURNING id, mail
INSERT INTO u VALUES (20, 'b'), (21, 'new'), (22, NULL), (2, 'a') ON CONFLICT (mail) DO UPDATE SET n = u.n + excluded.id RETURNING *
INSERT INTO u VALUES (2, 'other') ON CONFLICT (mail) DO NOTHING
INSERT INTO u VALUES (30, 'b') ON CONFLICT (id) DO NOTHING
INSERT INTO u VALUES (30, 'b'), (31, 'b') ON CONFLICT (mail) DO UPDATE SET n = 1
INSERT INTO u VALUES (30, 'b') ON CONFLICT ON CONSTRAINT u_mail_key DO UPDATE SET id = excluded.id RETURNING *
INSERT INTO u VALUES (40, 'z', 2.0, 1) ON CONFLICT ("B b", a) DO UPDATE SET mail = 'a'
INSERT INTO u VALUES (40, 'z', 2.0, 1) ON CONFLICT ("B b", a) DO UPDATE SET mail = excluded.mail RETURNING *
INSERT INTO u VALUES (40) ON CONFLICT (a) DO NOTHING
BEGIN; DELETE FROM u WHERE mail = 'a'; INSERT INTO u VALUES (50, 'a'); SAVEPOINT s
INSERT INTO u VALUES (51, 'a')
ROLLBACK TO s; INSERT INTO u VALUES (51, 'a') ON CONFLICT (mail) DO UPDATE SET n = 5; COMMIT
SELECT * FROM u ORDER BY id
INSERT INTO u SELECT i, i % 9000 FROM generate_series(100, 9100) i
INSERT INTO u SELECT i, i % 9000 FROM generate_series(100, 9200) i ON CONFLICT (mail) DO NOTHING
SELECT count(*), sum(id) FROM u
TRUNCATE u; INSERT INTO u VALUES (1, 'a')
CREATE TABLE tags (name text UNIQUE); INSERT INTO tags VALUES ('a'), (NULL), (NULL)
INSERT INTO tags VALUES ('a')
INSERT INTO tags VALUES ('a'), ('b'), ('b') ON CONFLICT DO NOTHING RETURNING *
ALTER TABLE tags DROP CONSTRAINT tags_name_key; INSERT INTO tags VALUES ('a')
CREATE TABLE bad (j json UNIQUE)
CREATE TABLE odd (id serial PRIMARY KEY, t text, c char(3), f real, z timestamptz, i interval, b bytea, j jsonb, l text[], UNIQUE (t, c, f, z, i, b, j, l))
SET TimeZone = 'Asia/Kathmandu'; INSERT INTO odd VALUES (1, 'it''s \\', 'a', 0.1, '1800-01-01', '-1 day 2 s', '\\x00', '"a"', '{NULL,"a b"}')
INSERT INTO odd SELECT 2, t, c, f, z, i, b, j, l FROM odd
INSERT INTO odd SELECT id + n, t, c, f * n, z, i, b, j, l FROM odd, generate_series(1, 2) n ON CONFLICT DO NOTHING RETURNING id
"""

SEQUENCES = """
CREATE TABLE s (id serial PRIMARY KEY, a int); CREATE TABLE g (id smallint GENERATED BY DEFAULT AS IDENTITY (INCREMENT BY 5))
SELECT lastval()
SELECT currval('s_id_seq')
INSERT INTO s (a) VALUES (1), (2)
SELECT currval('s_id_seq'), lastval()
SELECT nextval('s_id_seq') + nextval('s_id_seq'::regclass)
SELECT nextval('public.s_id_seq') FROM generate_series(1, 3) ORDER BY 1
SELECT x, x FROM (SELECT nextval('s_id_seq') AS x) AS once
INSERT INTO s VALUES (nextval('s_id_seq'), 3), (100, 4) RETURNING id
INSERT INTO s SELECT nextval('s_id_seq'), 0 FROM s
SELECT setval(pg_get_serial_sequence('s', 'id'), max(id)) FROM s
INSERT INTO s DEFAULT VALUES RETURNING id
SELECT pg_catalog.setval('g_id_seq', 32760, false)
INSERT INTO g VALUES (DEFAULT), (DEFAULT) RETURNING id
SELECT lastval(), currval('s_id_seq')
SELECT nextval('g_id_seq')
SELECT setval('g_id_seq', 0)
SELECT nextval('s')
SELECT nextval('nothing')
SELECT nextval(NULL)
BEGIN READ ONLY; SELECT nextval('s_id_seq')
ROLLBACK
BEGIN; CREATE TABLE new (id bigserial); SELECT setval('new_id_seq', 7); INSERT INTO new DEFAULT VALUES; COMMIT
INSERT INTO new DEFAULT VALUES; SELECT * FROM new ORDER BY 1
SELECT id FROM s ORDER BY 1
DISCARD ALL
SELECT lastval()
"""


def test_unique_keys_sequences_and_plans(db, postgres):
    with beside(db, postgres) as both:
        both.run(UNIQUE)
        both.run(SEQUENCES)
        both.ask("detail", lambda connection: connection.exec_(b"INSERT INTO u VALUES (2, 'a')").error_message)

    def plan(text):
        return [line for line, in db.execute("EXPLAIN " + text)]

    first, *rest = plan("UPDATE u SET n = 1 WHERE mail = 'a'")
    assert first == "Update on u" and "using index u_mail_key" in "".join(rest)
    assert plan("INSERT INTO s (a) VALUES (1)") == ["Insert on s"]
    assert plan("(FORMAT JSON) DELETE FROM u") and len(plan("INSERT INTO tags SELECT mail FROM u")) > 1
    assert db.execute("SELECT n FROM u").fetchall() == [(0,)]


@pytest.mark.parametrize("key", ["PRIMARY KEY", ""])
def test_only_one_of_several_writers_gets_a_unique_value(cluster, key):
    nodes = [connect(member) for member in cluster.start(2)]
    nodes[0].execute(f"CREATE TABLE u (id serial {key}, n int UNIQUE)")

    def write(db):
        return sum(db.execute("INSERT INTO u (n) VALUES (%s) ON CONFLICT (n) DO NOTHING", [n]).rowcount for n in range(15))

    with ThreadPoolExecutor() as pool:
        assert sum(pool.map(write, nodes)) == 15
    assert nodes[1].execute("SELECT count(*), count(DISTINCT n) FROM u").fetchone() == (15, 15)


def random_statement(chance):
    def key():
        return chance.randrange(12)

    def row():
        return f"({key()}, {chance.choice([*range(5), 'NULL'])})"

    table, other = chance.sample(["p", "q"], 2)
    rows, where = ", ".join(row() for _ in range(chance.randint(1, 3))), chance.choice([f"id = {key()}", f"id > {key()}", f"n = {key() % 5}"])
    return chance.choice([
        f"INSERT INTO {table} VALUES {row()}", f"INSERT INTO {table} VALUES {rows} ON CONFLICT DO NOTHING RETURNING id",
        f"INSERT INTO {table} VALUES {rows} ON CONFLICT (id) DO UPDATE SET n = {table}.n + excluded.n RETURNING *",
        f"INSERT INTO {table} SELECT * FROM {other} WHERE {where} ON CONFLICT (id) DO UPDATE SET n = excluded.n",
        f"UPDATE {table} SET n = n + 1 WHERE {where}", f"UPDATE {table} SET id = {key()} WHERE id = {key()} RETURNING *",
        f"UPDATE {table} SET n = o.n FROM {other} AS o WHERE o.id = {table}.id", f"DELETE FROM {table} WHERE {where}",
        f"INSERT INTO seen SELECT count(*), sum(n) FROM {table}", f"SELECT * FROM {table} WHERE {where} ORDER BY id",
        chance.choice([f"TRUNCATE {table}", "SAVEPOINT s", "SAVEPOINT s"]), "ROLLBACK TO s",
        chance.choice(["BEGIN; SAVEPOINT s", "BEGIN; SAVEPOINT s", "COMMIT", "COMMIT", "ROLLBACK"]),
    ])


@pytest.mark.parametrize("count", [500])
def test_random_statements(db, postgres, count):
    chance = random.Random(count + SEED)
    with beside(db, postgres) as both:
        both.run("CREATE TABLE p (id int PRIMARY KEY, n int); CREATE TABLE q (id int PRIMARY KEY, n int); CREATE TABLE seen (a int, b int)")
        db.execute("CREATE MATERIALIZED VIEW joined AS SELECT id, p.n + q.n AS n FROM p FULL JOIN q USING (id)")
        both.connections[1].exec_(b"CREATE VIEW joined AS SELECT id, p.n + q.n AS n FROM p FULL JOIN q USING (id)")
        for _ in range(count):
            both.run(random_statement(chance))
            if db.info.transaction_status.name == "INERROR":
                both.run("ROLLBACK TO s")
            if db.info.transaction_status.name == "IDLE" and chance.random() < 0.2:
                both.run("SELECT * FROM joined ORDER BY id")
        both.run("COMMIT\nSELECT * FROM seen ORDER BY 1, 2\nSELECT * FROM joined ORDER BY id")


def copy(db, table, numbers):
    with db.cursor().copy(f"COPY {table} (id, name) FROM STDIN") as rows:
        rows.write("".join(f"{number}\tthe name of row {number:040}\n" for number in numbers))


@pytest.mark.parametrize("log", ["embedded", "kafka"])
def test_a_large_copy_is_whole_or_nothing_on_any_node(request, cluster, log):
    if log == "kafka":
        request.getfixturevalue("broker")
    nodes = [connect(member) for member in cluster.start(2)]
    nodes[0].execute("CREATE TABLE keyed (id int PRIMARY KEY, name text, n serial); CREATE TABLE plain (id int, name text)")
    summary = "SELECT count(*), count(DISTINCT n), sum(id), (SELECT count(*) FROM plain) FROM keyed"
    size = 20_000
    for turn, (db, other) in enumerate([nodes, nodes[::-1]]):
        first, end = turn * size, (turn + 1) * size
        with pytest.raises(errors.UniqueViolation, match=r"Key \(id\)=\(7\)"):
            copy(db, "keyed", [*range(first, end), 7])
        with db.transaction():
            copy(db, "keyed", range(first, end))
            copy(db, "plain", range(first, end))
            assert db.execute("DELETE FROM keyed WHERE id = %s", [first + 1]).rowcount == 1
            db.execute("INSERT INTO keyed (id) VALUES (%s)", [first + 1])
            assert other.execute(summary).fetchone()[0] == first
        assert other.execute(summary).fetchone() == (end, end, sum(range(end)), end)
    assert nodes[1].execute("SELECT id, name FROM keyed WHERE name IS NULL ORDER BY id").fetchall() == [(1, None), (size + 1, None)]


def test_all_nodes_see_a_commit_at_once(cluster):
    nodes = [connect(member) for member in cluster.start(3)]
    for number in range(60):
        db, table = nodes[number % 3], f"t{number // 10}"
        if number % 10 == 0:
            db.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, n int); CREATE MATERIALIZED VIEW of_{table} AS SELECT max(n) FROM {table}")
        else:
            db.execute(f"INSERT INTO {table} VALUES (1, {number}) ON CONFLICT (id) DO UPDATE SET n = excluded.n")
        for other in nodes:
            assert other.execute(f"TABLE of_{table}").fetchall() == [(number if number % 10 else None,)]


def test_a_transaction_that_is_too_large_fails_alone(bare):
    bare.environment["DATAPRISM_MEMORY"] = "256MB"
    db = connect(bare.start())
    db.execute("CREATE TABLE t (id text PRIMARY KEY)")
    with pytest.raises(errors.OutOfMemory, match="the transaction"), db.cursor().copy("COPY t FROM STDIN") as rows:
        for _ in range(200):
            rows.write("".join(os.urandom(500).hex() + "\n" for _ in range(1000)))
    assert db.execute("INSERT INTO t SELECT count(*) FROM t RETURNING id").fetchall() == [("0",)]


def waiting(db, pool, connection, text):
    """Runs a statement that must wait for its turn."""
    running = pool.submit(connection.execute, text)
    until("the statement", lambda: db.execute("SELECT 1 FROM pg_stat_activity WHERE query = %s AND state = 'active'", [text]).fetchone())
    return running


def test_transactions_take_turns(bare, db):
    db.execute("CREATE TABLE a (id int PRIMARY KEY, n int); CREATE TABLE b (id int PRIMARY KEY, n int)")
    db.execute("INSERT INTO a VALUES (1, 0); INSERT INTO b VALUES (1, 0)")
    first, second = connect(bare, autocommit=False), connect(bare, autocommit=False)
    with ThreadPoolExecutor(2) as pool:
        first.execute("SELECT * FROM a FOR UPDATE")
        with pytest.raises(errors.LockNotAvailable):
            db.execute("SELECT * FROM a FOR UPDATE NOWAIT")
        with pytest.raises(errors.LockNotAvailable):
            db.execute("SET LOCAL lock_timeout = 1; DELETE FROM a")
        running = waiting(db, pool, second, "UPDATE a SET n = n * 10 RETURNING n")
        first.execute("UPDATE a SET n = n + 1")
        first.commit()
        assert running.result().fetchone() == (10,)

        first.execute("UPDATE b SET n = 1")
        crossed = [pool.submit(first.execute, "UPDATE a SET n = n"), pool.submit(second.execute, "UPDATE b SET n = n")]
        assert sorted(type(one.exception()).__name__ for one in crossed) == ["DeadlockDetected", "NoneType"]
        first.rollback()
        second.rollback()

        first.execute("DELETE FROM a")
        running = waiting(db, pool, second, "UPDATE a SET n = 5")
        until("the cancel", lambda: running.done() or second.cancel_safe())
        assert isinstance(running.exception(), errors.QueryCanceled)
    # Neither a client that goes nor a request without COMMIT keeps the turn.
    first.close()
    with pytest.raises(Refused, match="rolled back"):
        bare.sql("BEGIN; UPDATE a SET n = 99")
    assert db.execute("UPDATE a SET n = n + 1 RETURNING n").fetchall() == [(2,)]

    second.rollback()
    second.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; SELECT * FROM a; UPDATE b SET n = 7")
    db.execute("UPDATE a SET n = 0")
    with pytest.raises(errors.SerializationFailure):
        second.commit()

    # Changes of the catalog that do not meet both count. Rows for a table that has gone do not.
    second.execute("CREATE TABLE c (id serial PRIMARY KEY); INSERT INTO c DEFAULT VALUES")
    db.execute("CREATE TABLE d (id int)")
    second.commit()
    assert db.execute("INSERT INTO c DEFAULT VALUES RETURNING id").fetchone() == (2,)
    second.execute("INSERT INTO d VALUES (1)")
    db.execute("DROP TABLE d; CREATE TABLE d (id int)")
    with pytest.raises(errors.SerializationFailure):
        second.commit()

    bare.kill()
    again = connect(bare.start())
    assert 2 < again.execute("INSERT INTO c DEFAULT VALUES RETURNING id").fetchone()[0] < 40


def test_what_only_dataprism_has(bare, db):
    def state(text):
        return outcome(db.pgconn.exec_(text.encode()))

    bare.sql("CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'c')")
    assert bare.sql("UPDATE t SET v = v || 'd' RETURNING v") == [{"v": "cd"}]
    assert state("INSERT INTO t VALUES (2, repeat('x', 1100000))") == "54000"

    db.execute("CREATE TABLE versions (id int PRIMARY KEY, version int) WITH (newest_by = 'version'); INSERT INTO versions VALUES (1, 5)")
    db.execute("UPDATE versions SET version = 2")
    assert state("TABLE versions") == [("1", "2")]

    db.execute("CREATE TABLE fields (a text, id int PRIMARY KEY) WITH (format = 'csv')")
    db.execute("""INSERT INTO fields VALUES ('', 1), (NULL, 2), ('a,"b', 3)""")
    db.execute("DELETE FROM fields WHERE id = 2; UPDATE fields SET id = id + 10")
    assert state("SELECT * FROM fields ORDER BY id") == [("", "11"), ('a,"b', "13")]

    # Its first number is above those of pushed records.
    db.execute("CREATE TABLE pushed (id serial PRIMARY KEY)")
    bare.sql("SELECT 1", after=[bare.append("pushed", [{"id": 41}])["token"]])
    assert state("INSERT INTO pushed DEFAULT VALUES RETURNING id") == [("42",)]

    db.execute("CREATE TABLE ids (id int PRIMARY KEY) WITH (topic = 't')")
    assert state("INSERT INTO t VALUES (3, 'g'); SELECT id FROM ids ORDER BY id") == [("1",), ("3",)]
    assert [state(text) for text in ("UPDATE ids SET id = 4", "DELETE FROM ids WHERE id = 1", "TABLE t")] == ["0A000", "DELETE 1", [("3", "g")]]

    db.execute("CREATE TABLE events (at timestamp) WITH (event_time = 'at', lateness = '1 minute', partitions = '1')")
    assert [state(text) for text in ("INSERT INTO events VALUES (NULL)", "INSERT INTO events VALUES ('2200-01-01')", "UPDATE events SET at = at",
                                     "DELETE FROM events")] == ["23502", "23514", "UPDATE 0", "DELETE 0"]
    assert state("INSERT INTO events VALUES ('2020-01-02'), ('2020-01-01')") == "23514"
    assert state("SELECT count(*) FROM events") == [("0",)]

    db.execute("CREATE MATERIALIZED VIEW m AS TABLE events")
    assert [state(f"{verb} m") for verb in ("DELETE FROM", "TRUNCATE")] == ["42809", "42809"]
    with pytest.raises(psycopg.Error, match="materialized view"):
        copy(db, "m", [1])


def test_savepoints_do_not_copy_all_rows(bare, db):
    """Drivers may set one before each statement, and release none."""
    def resident() -> int:
        return int(pathlib.Path(f"/proc/{bare.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")

    db.execute("CREATE TABLE t (id int PRIMARY KEY, text text); BEGIN")
    db.execute("INSERT INTO t SELECT -n, repeat('x', 400) FROM generate_series(1, 1000) AS n")
    before = resident()
    db.execute("".join(f"SAVEPOINT s{n}; INSERT INTO t VALUES ({n}, repeat('x', 400));" for n in range(500)))
    assert resident() - before < 100 << 20
    db.execute("ROLLBACK TO s123; UPDATE t SET text = 'y' WHERE id > 100; COMMIT")
    assert db.execute("SELECT count(*), max(id), sum(length(text)) FROM t").fetchone() == (1123, 122, 1101 * 400 + 22)


def test_a_query_fails_only_for_rows_that_its_joins_give(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE a (id int); CREATE TABLE b (id int, n int); INSERT INTO a VALUES (1), (2); INSERT INTO b VALUES (1, 5), (2, 10)")
    outer = "SELECT 10 / coalesce(b.n, 0) FROM a LEFT JOIN b USING (id) ORDER BY 1"
    assert db.execute(outer).fetchall() == [(1,), (2,)]
    assert db.execute("SELECT 1 / (id - 1) FROM a WHERE NOT EXISTS (SELECT FROM b WHERE b.id = a.id)").fetchall() == []
    db.execute("INSERT INTO a VALUES (3); SET default_transaction_read_only = on")
    with pytest.raises(psycopg.errors.DivisionByZero):
        db.execute(outer)
    with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
        db.execute("CREATE ROLE reader")


def test_a_sequence_keeps_its_steps_over_a_restart(bare):
    bare.start().sql("CREATE SEQUENCE s START 10 INCREMENT BY 5; SELECT nextval('s')")
    bare.kill()
    drawn = bare.start().sql("SELECT nextval('s') AS n")[0]["n"]
    assert drawn > 10 and drawn % 5 == 0
