"""Schemas, comments, constraints, SHOW CREATE, and tables that are created again."""

import json
import subprocess

import psycopg
import pytest
from users import User

from testbed.node import Refused
from testbed.postgres_client import address, connect
from testbed.real_postgres import PROGRAMS
from testbed.support import PATIENCE_SECONDS, until

pytestmark = pytest.mark.seconds(10)

# One statement a line.
NAMES = """
CREATE SCHEMA sales
CREATE SCHEMA sales
CREATE SCHEMA IF NOT EXISTS sales
CREATE SCHEMA "Other One" AUTHORIZATION dataprism
CREATE SCHEMA pg_mine
CREATE TABLE t (id int PRIMARY KEY, a text)
CREATE TABLE sales.t (id int PRIMARY KEY, b text)
CREATE TABLE dataprism."Other One"."Größe / m²" ("Sensor Id" int)
CREATE TABLE sales.t (id int)
CREATE TABLE nowhere.t (id int)
CREATE TABLE other.public.u (id int)
CREATE TABLE pg_catalog.u (id int)
INSERT INTO public.t VALUES (1, 'public')
INSERT INTO dataprism.sales.t VALUES (1, 'sales'), (2, 'more')
INSERT INTO "Other One"."Größe / m²" VALUES (7)
SELECT "Other One"."Größe / m²"."Sensor Id" FROM "Other One"."Größe / m²"
SELECT sales.t.*, dataprism.public.t.a FROM sales.t JOIN t ON sales.t.id = public.t.id
SELECT t.b FROM sales.t WHERE EXISTS (SELECT FROM public.t WHERE public.t.id = sales.t.id)
SELECT public.t.b FROM sales.t
SELECT sales.t.b FROM sales.t AS t
SELECT 1 FROM sales.t, sales.t
WITH t AS (SELECT 5 AS id) SELECT x.id, y.id FROM t x, public.t y
SET search_path = nowhere, sales, public
SELECT * FROM t WHERE id = 1
UPDATE t SET b = 'changed' WHERE id = 2
CREATE VIEW pairs AS SELECT t.b, p.a FROM t JOIN public.t p USING (id)
CREATE MATERIALIZED VIEW counted AS SELECT id, count(*) AS n FROM t GROUP BY id
SELECT n FROM counted WHERE id = 2
CREATE INDEX by_b ON t (b)
COMMENT ON INDEX by_b IS 'for look-ups'
SET search_path = nowhere
SELECT * FROM t
CREATE TABLE u (id int)
RESET search_path
SELECT n FROM counted WHERE id = 2
SELECT * FROM t WHERE id = 1
SELECT * FROM sales.pairs
ALTER TABLE sales.t SET SCHEMA public
ALTER TABLE sales.t SET SCHEMA nowhere
ALTER TABLE sales.t RENAME TO orders
ALTER TABLE sales.orders SET SCHEMA "Other One"
ALTER SCHEMA sales RENAME TO "Other One"
ALTER SCHEMA sales RENAME TO shop
SELECT * FROM sales.pairs
SELECT * FROM shop.pairs
SELECT * FROM "Other One".orders ORDER BY id
COMMENT ON SCHEMA shop IS 'what we sell'
COMMENT ON TABLE "Other One".orders IS 'it''s all here'
COMMENT ON COLUMN "Other One".orders.b IS 'first'
COMMENT ON COLUMN dataprism."Other One".orders.b IS 'second'
COMMENT ON VIEW shop.pairs IS 'gone soon'
COMMENT ON VIEW shop.pairs IS NULL
COMMENT ON MATERIALIZED VIEW shop.counted IS 'by id'
COMMENT ON TABLE shop.pairs IS 'no table'
COMMENT ON COLUMN t.nothing IS 'no column'
COMMENT ON SCHEMA sales IS 'no schema'
SELECT nspname, relname, obj_description(n.oid, 'pg_namespace'), obj_description(c.oid, 'pg_class'), col_description(c.oid, 2) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname IN ('shop', 'Other One') AND relname NOT LIKE '%pkey' ORDER BY 1, 2
DROP INDEX by_b
DROP INDEX "Other One".by_b
DROP SCHEMA "Other One"
DROP SCHEMA IF EXISTS nowhere, "Other One" CASCADE
SELECT * FROM shop.counted
DROP SCHEMA shop
DROP SCHEMA shop
BEGIN; CREATE SCHEMA undone; CREATE TABLE undone.t (a int); ROLLBACK
DROP SCHEMA undone
DROP SCHEMA public CASCADE
CREATE TABLE t (id int)
CREATE SCHEMA public; CREATE TABLE t (id int)
SELECT * FROM t
"""

CONSTRAINTS = """
CREATE TABLE teams (id int CONSTRAINT team_key PRIMARY KEY, name text NOT NULL UNIQUE, boss int REFERENCES teams) WITH (fillfactor = 70)
CREATE TABLE people (id int, team int REFERENCES teams (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED, age int CHECK (age >= 0), PRIMARY KEY (id), CONSTRAINT sane CHECK (age < id), UNIQUE (team, age))
CREATE TABLE bad (a int REFERENCES nothing)
CREATE TABLE bad (a int REFERENCES teams (nothing))
CREATE TABLE bad (a int, b int, FOREIGN KEY (a, b) REFERENCES teams)
CREATE TABLE bad (a int CHECK (b > 0))
CREATE TABLE bad (a int CHECK (a + 1))
CREATE TABLE bad (a int, UNIQUE (b))
ALTER TABLE IF EXISTS nothing DROP CONSTRAINT IF EXISTS x
ALTER TABLE ONLY teams ADD CONSTRAINT led FOREIGN KEY (boss) REFERENCES people ON UPDATE SET NULL, ADD CHECK (id > 0), ADD CHECK (id < 9)
ALTER TABLE teams ADD CONSTRAINT led CHECK (true)
ALTER TABLE teams ADD PRIMARY KEY (name)
ALTER TABLE people DROP CONSTRAINT sane, DROP CONSTRAINT IF EXISTS nothing
ALTER TABLE people DROP CONSTRAINT sane
ALTER TABLE people OWNER TO dataprism
ALTER TABLE people SET (fillfactor = 50)
BEGIN; SET CONSTRAINTS ALL IMMEDIATE; COMMIT
SELECT conname, contype, conkey, confkey, confdeltype, confupdtype, condeferred FROM pg_constraint WHERE conrelid IN ('teams'::regclass, 'people'::regclass) ORDER BY 1
SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid IN ('teams'::regclass, 'people'::regclass) AND contype <> 'c' ORDER BY 1
DROP TABLE people
DROP TABLE people CASCADE
SELECT conname FROM pg_constraint WHERE conrelid = 'teams'::regclass ORDER BY 1
DROP TABLE IF EXISTS people, teams, nothing
DROP SEQUENCE IF EXISTS people_seq CASCADE
CREATE TABLE late (id int, a text DEFAULT 'x'); INSERT INTO late VALUES (1, 'a'), (2, 'a'), (3, NULL)
COMMENT ON TABLE late IS 'keyed later'
ALTER TABLE late ADD PRIMARY KEY (a, id)
ALTER TABLE late ADD PRIMARY KEY (nothing)
INSERT INTO late VALUES (3, 'twice')
ALTER TABLE late ADD PRIMARY KEY (id)
CREATE TABLE later (id int, a text DEFAULT 'x'); INSERT INTO later VALUES (1, 'a'), (2, 'a'); COMMENT ON COLUMN later.a IS 'kept'
ALTER TABLE later ADD CONSTRAINT its_key PRIMARY KEY (id)
UPDATE later SET a = 'b' WHERE id = 2
INSERT INTO later VALUES (3)
INSERT INTO later VALUES (1)
SELECT *, col_description('later'::regclass, 2) FROM later ORDER BY id
SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace ORDER BY 1
"""

COPIES = """
CREATE TABLE t (id serial PRIMARY KEY, a varchar NOT NULL DEFAULT 'x', b numeric(5,2) DEFAULT 1 + 1 CHECK (b > 0), c char(2)[], d int UNIQUE, e int GENERATED ALWAYS AS IDENTITY)
COMMENT ON COLUMN t.b IS 'price'
INSERT INTO t (d) VALUES (4)
CREATE VIEW v AS SELECT id FROM t
CREATE TABLE bare (LIKE t)
CREATE TABLE wide (first int, LIKE public.t INCLUDING DEFAULTS, CHECK (first > 0), last text, PRIMARY KEY (first)) WITH (fillfactor = 50)
CREATE TABLE whole (LIKE t INCLUDING ALL)
CREATE TABLE of_view (LIKE v INCLUDING ALL)
CREATE TABLE IF NOT EXISTS bare (LIKE t)
CREATE TABLE bare (LIKE t)
CREATE TABLE twice (LIKE t, LIKE v)
CREATE TABLE lost (LIKE nothing)
SELECT relname, attname, format_type(atttypid, atttypmod), attnotnull, atthasdef, attidentity, col_description(attrelid, attnum) FROM pg_attribute JOIN pg_class c ON c.oid = attrelid WHERE relname IN ('bare', 'wide', 'whole', 'of_view') AND attnum > 0 ORDER BY 1, attnum
SELECT conname, contype, conkey FROM pg_constraint WHERE conrelid IN ('bare'::regclass, 'wide'::regclass, 'whole'::regclass) ORDER BY 1
INSERT INTO bare SELECT * FROM t RETURNING *
INSERT INTO whole (d) VALUES (1) RETURNING a, b, e
INSERT INTO whole (b) VALUES (0)
COMMENT ON VIEW v IS 'ids'
COMMENT ON COLUMN v.id IS 'the id'
PREPARE ids AS SELECT id FROM v
EXECUTE ids
CREATE OR REPLACE VIEW v AS SELECT id + 1 AS id, d FROM t
EXECUTE ids
SELECT *, obj_description('v'::regclass), col_description('v'::regclass, 1) FROM v
CREATE OR REPLACE VIEW v AS SELECT id FROM t
CREATE OR REPLACE VIEW v (id, other) AS SELECT id, d FROM t
CREATE OR REPLACE VIEW v AS SELECT id, d::text FROM t
CREATE OR REPLACE VIEW t AS SELECT 1
BEGIN; CREATE OR REPLACE VIEW v AS SELECT 7 AS id, 7 AS d; ROLLBACK
TABLE v
BEGIN
create or replace view /* new */ w AS SELECT 1 AS a
CREATE OR REPLACE VIEW w AS SELECT 2 AS a
CREATE OR REPLACE VIEW w AS SELECT 3 AS a, id FROM v
TABLE w
COMMIT
ALTER VIEW w RENAME TO x
TABLE x
CREATE SCHEMA s
CREATE VIEW s.top AS SELECT x.*, v.d FROM x JOIN v ON x.id = v.id
COMMENT ON VIEW s.top IS 'reads both'
ALTER VIEW v RENAME TO base
CREATE OR REPLACE VIEW base AS SELECT id + 10 AS id, 0 AS d FROM t
SELECT *, obj_description('s.top'::regclass) FROM s.top
BEGIN; CREATE VIEW last AS TABLE s.top; CREATE OR REPLACE VIEW base AS SELECT 8 AS id, 8 AS d; CREATE OR REPLACE VIEW base AS SELECT 9 AS id, 9 AS d; COMMIT
TABLE last
DROP VIEW base
CREATE INDEX by_a ON t (a)
ALTER INDEX by_a RENAME TO by_text
ALTER INDEX by_a RENAME TO by_text
ALTER INDEX t_d_key RENAME TO one_d
ALTER INDEX t_pkey RENAME TO one_d
ALTER INDEX t_pkey RENAME TO one_id
INSERT INTO t (d) VALUES (4)
INSERT INTO t (id) VALUES (1) ON CONFLICT ON CONSTRAINT one_id DO NOTHING
SELECT indexname FROM pg_indexes WHERE tablename = 't' ORDER BY 1
"""


def outcome(db, text):
    try:
        cursor = db.execute(text)
    except psycopg.Error as error:
        return error.sqlstate
    return cursor.fetchall() if cursor.description else cursor.statusmessage


def restart(cluster, *nodes):
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start(wait=0)
    cluster.settle()


@pytest.mark.parametrize("script", [NAMES, CONSTRAINTS, COPIES], ids=["names", "constraints", "copies"])
def test_statements_do_what_they_do_in_postgresql(db, postgres, script):
    with psycopg.connect(postgres, autocommit=True) as real:
        both = [(text, outcome(db, text), outcome(real, text)) for text in script.strip().splitlines()]
    # PostgreSQL calls the creation of a materialized view SELECT, with the number of its rows.
    assert [line for line in both if line[1] != line[2] and not line[0].startswith("CREATE MATERIALIZED")] == []


def test_what_cannot_be_replaced_or_copied_is_named(db):
    db.execute("CREATE TABLE t (a int PRIMARY KEY); CREATE INDEX down ON t (a DESC); CREATE VIEW v AS TABLE t; CREATE VIEW reader AS TABLE v")
    with pytest.raises(psycopg.errors.DependentObjectsStillExist, match="depend on it: reader"):
        db.execute("CREATE OR REPLACE VIEW v AS SELECT 1 AS a, 2 AS b")
    assert outcome(db, "CREATE OR REPLACE VIEW v AS TABLE reader") == "42P01"
    db.execute("CREATE MATERIALIZED VIEW kept AS TABLE reader")
    db.execute("CREATE OR REPLACE VIEW v AS SELECT 1 AS a")
    assert db.execute("TABLE kept").fetchall() == [(1,)]
    with pytest.raises(psycopg.errors.FeatureNotSupported, match='index "down"'):
        db.execute("CREATE TABLE u (LIKE t INCLUDING ALL)")
    with pytest.raises(psycopg.errors.FeatureNotSupported, match="An index can only be renamed"):
        db.execute("ALTER INDEX down SET (fillfactor = 50)")
    db.execute("CREATE TABLE u (LIKE t); DROP TABLE t CASCADE")
    assert "a integer NOT NULL" in db.execute("SHOW CREATE u").fetchone()[-1]


def test_what_is_not_enforced_is_told(db):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute("CREATE TABLE plain (id int CONSTRAINT named PRIMARY KEY)")
    assert notices == []
    with db.transaction():
        db.execute("CREATE UNLOGGED TABLE t (a int UNIQUE CHECK (a > 0)) WITH (fillfactor = 50)")
        db.execute("ALTER TABLE t ADD FOREIGN KEY (a) REFERENCES plain NOT ENFORCED")
    assert notices == [
        'only statements can check constraint "t_a_key", so "t" takes no pushes; '
        "PostgreSQL's storage parameters have no effect: fillfactor; UNLOGGED has no effect: the records of every table are in the log"]
    for text in ["CREATE TEMP TABLE u (a int) WITH (topic = 't')", "ALTER TABLE plain DROP CONSTRAINT named"]:
        assert outcome(db, text) == "0A000", text


def test_pgbench_makes_its_tables_twice_and_runs(bare):
    def pgbench(*options):
        ended = subprocess.run([PROGRAMS / "pgbench", *options, address(bare)], capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
        assert ended.returncode == 0, ended.stderr

    db = connect(bare.start())
    for _ in range(2):
        pgbench("-i", "-I", "dt")
        db.execute("""INSERT INTO pgbench_branches VALUES (1, 0); INSERT INTO pgbench_tellers SELECT generate_series(1, 10), 1, 0;
            INSERT INTO pgbench_accounts SELECT generate_series(1, 100000), 1, 0""")
        pgbench("-i", "-I", "vpf")
        pgbench("-t", "3")
        assert db.execute("SELECT count(*), sum(delta) = (SELECT sum(tbalance) FROM pgbench_tellers) FROM pgbench_history").fetchone() == (3, True)


def test_a_table_that_is_created_again_is_empty(bare, db):
    def rows(name="t"):
        return [a for a, in db.execute(f"SELECT a FROM {name} ORDER BY a")]

    db.execute("CREATE TABLE t (a int); INSERT INTO t VALUES (1); CREATE TABLE k (a int PRIMARY KEY); INSERT INTO k VALUES (1)")
    bare.append("t", [{"a": "no number"}])
    for text in ["DROP TABLE t", "CREATE TABLE t (a int)"]:
        db.execute(text)
    assert (rows(), db.execute('SELECT count(*) FROM "t.dead"').fetchone()) == ([], (0,))
    # Senders keep their address.
    bare.append("t", [{"a": 2}])
    until("the pushed row", lambda: rows() == [2])
    with db.transaction():
        db.execute("INSERT INTO k VALUES (2); DROP TABLE k; CREATE TABLE k (a int PRIMARY KEY)")
        assert rows("k") == []
        db.execute("INSERT INTO k VALUES (3)")
    db.execute("ALTER TABLE t RENAME TO old; CREATE TABLE t (a int); INSERT INTO t VALUES (4)")
    db.execute("CREATE MATERIALIZED VIEW everything AS TABLE t UNION ALL TABLE old UNION ALL TABLE k")
    for _ in range(2):
        assert (rows(), rows("old"), rows("k"), rows("everything")) == ([4], [2], [3], [2, 3, 4])
        bare.kill()
        db = connect(bare.start())

    db.execute("DROP TABLE k, old CASCADE")
    bare.sql("CREATE TABLE k (a int PRIMARY KEY)")
    assert rows("k") == []
    db.execute("CREATE TABLE named (a int) WITH (topic = 't')")
    assert rows("named") == [1, 2]
    db.execute("DROP TABLE k; CREATE TABLE k (a int PRIMARY KEY) WITH (topic = 'k')")
    assert rows("k") == [1, 3]


@pytest.mark.parametrize("key", ["", " PRIMARY KEY"], ids=["plain", "keyed"])
def test_a_new_table_stays_empty_of_records_that_were_still_on_their_way(cluster, key):
    a, b = cluster.start(2)
    db = connect(b)
    create = f"CREATE TABLE t (a int{key}); CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n, min(a) FROM t"
    db.execute(create)
    for turn in range(1, 5):
        a.append("t", [{"a": -n} for n in range(1, 3000)])
        for text in [f"DROP TABLE t CASCADE; {create}"] if turn % 2 else ["DROP TABLE t CASCADE", create]:
            db.execute(text)
        db.execute(f"INSERT INTO t VALUES ({turn})")
        assert db.execute("SELECT * FROM v, t").fetchall() == [(1, turn, turn)]
    for makes_snapshot in (False, True):
        if makes_snapshot:
            a.command("snapshot", "create")
        restart(cluster, a, b)
        assert connect(a).execute("SELECT * FROM v, t").fetchall() == [(1, 4, 4)]
        until("no lag", lambda: a.sql("SELECT lag FROM dataprism.sources") == [{"lag": 0}])


def test_schemas_in_a_cluster_and_after_restarts(cluster):
    a, b = cluster.start(2)
    a.sql("""CREATE SCHEMA sales; COMMENT ON SCHEMA sales IS 'ours'; CREATE TABLE t (a int); CREATE TABLE "x.y" (a int);
        SET search_path = sales; CREATE TABLE t (a int CHECK (a > 0)); COMMENT ON COLUMN t.a IS 'counted';
        CREATE MATERIALIZED VIEW sums AS SELECT a, count(*) AS n FROM t GROUP BY a""")
    b.append("t", [{"a": 1}])
    written = b.append("sales.t", [{"a": 2}, {"a": 2}, {"a": "x"}])["token"]
    assert json.loads(b.request("GET", f"/views/sales.sums?key=2&after={written}")[2]) == {"a": 2, "n": 2}
    for text in ['TABLE "sales.t.dead"', "TABLE sales.t.dead", 'TABLE sales."t.dead"', "SET search_path = sales; TABLE t.dead"]:
        assert b.sql(text)[-1]["reason"] == "malformed"
    assert b.sql("TABLE t.dead") == b.sql("TABLE x.y") == []
    b.sql("ALTER SCHEMA sales RENAME TO shop")
    a.command("snapshot", "create")
    restart(cluster, a, b)
    written = a.append("sales.t", [{"a": 2}])["token"]
    for node in (a, b):
        assert node.sql("SELECT n, t.a FROM shop.sums, t", after=written) == [{"n": 3, "a": 1}]
        assert node.sql("SELECT name, comment FROM dataprism.schemas ORDER BY 1") == [{"name": "public", "comment": None}, {"name": "shop", "comment": "ours"}]
        assert node.sql("SHOW CREATE shop.t")[0]["statement"] == (
            "CREATE TABLE shop.t (\n    a int,\n    CONSTRAINT t_a_check CHECK (a > 0)\n) WITH (topic = 'sales.t');\nCOMMENT ON COLUMN shop.t.a IS 'counted';")
    # The former name is free again, and its records belong to the table that has moved.
    assert b.sql("CREATE SCHEMA sales; CREATE TABLE sales.t (a int); SELECT count(*) AS n FROM sales.t")[-1] == {"n": 0}


def test_show_create_makes_the_same_relations_again(bare, folder):
    def definitions():
        return [bare.sql(f"SHOW CREATE {name}")[0]["statement"] for name in names]

    def contents():
        return [bare.sql(f"SELECT * FROM {name} ORDER BY 1") for name in names[:-1]] + bare.sql("SELECT * FROM dataprism.columns ORDER BY 1, 2, 3")

    bare.start().sql(f"""CREATE SCHEMA s; CREATE SCHEMA "New";
        CREATE TABLE s.a (id int CONSTRAINT k PRIMARY KEY NOT NULL, "the name" varchar(9) UNIQUE DEFAULT 'a, (b', ts timestamp) WITH (event_time = 'ts', lateness = '0 seconds');
        CREATE SOURCE b (id int REFERENCES s.a DEFERRABLE NOT NULL, tags int[] DEFAULT ARRAY[1, 2], CONSTRAINT gone CHECK (id > 0));
        INSERT INTO s.a VALUES (1, 'x', '2020-01-01'); INSERT INTO b VALUES (1);
        SET search_path = s, public;
        CREATE VIEW public.v (n) AS WITH c AS (TABLE b) SELECT s.a.id, a."the name" FROM a JOIN c USING (id) JOIN public.b AS x USING (id);
        CREATE MATERIALIZED VIEW m WITH (memory = '1GB') AS SELECT count(*) AS n FROM tumble(a, ts, INTERVAL '1 day'), v WHERE a.id = v.n;
        CREATE SINK out FROM m WITH (connector = 'file', path = '{folder}');
        CREATE INDEX by_name ON a ("the name" DESC); COMMENT ON INDEX by_name IS 'i'; COMMENT ON CONSTRAINT k ON a IS 'c';
        COMMENT ON TABLE a IS 'it''s'; COMMENT ON COLUMN m.n IS 'n'; COMMENT ON SINK out IS 'o'; ALTER SINK out RESYNC;
        ALTER TABLE b DROP CONSTRAINT gone, ADD UNIQUE (tags); ALTER MATERIALIZED VIEW m SET (memory = '64MB');
        ALTER TABLE a RENAME TO "select"; ALTER TABLE "select" SET SCHEMA "New"; ALTER TABLE b RENAME TO a; ALTER MATERIALIZED VIEW m RENAME TO total""")
    names = ['"New"."select"', "a", "v", "s.total", "s.out"]
    before, rows = definitions(), contents()
    assert before[1] == ('CREATE TABLE a (\n    id int NOT NULL,\n    tags int[] DEFAULT ARRAY[1, 2],\n'
                         '    CONSTRAINT b_id_fkey FOREIGN KEY (id) REFERENCES "New"."select"(id) DEFERRABLE,\n'
                         "    CONSTRAINT b_tags_key UNIQUE (tags)\n) WITH (topic = 'b');")
    assert "memory = '64MB'" in before[3] and "IS 'o'" in before[4] and before[0].count("COMMENT") == 3
    assert rows[2:4] == [[{"n": 1, "the name": "x"}], [{"n": 1}]]
    bare.sql('DROP TABLE a, "New"."select" CASCADE; DROP UNREAD TOPICS')
    bare.sql("\n".join(before))
    bare.sql("""INSERT INTO "New"."select" VALUES (1, 'x', '2020-01-01'); INSERT INTO a VALUES (1)""")
    assert (definitions(), contents()) == (before, rows)
    with pytest.raises(Refused, match="is not a table"):
        bare.sql("SHOW CREATE TABLE v")


def test_a_pipeline_file_has_schemas_and_its_records_come_back(node):
    text = "CREATE SCHEMA s; CREATE TABLE s.t (a {}); COMMENT ON TABLE s.t IS 'kept'; CREATE MATERIALIZED VIEW s.v AS TABLE s.t"
    written = node.deploy(text.format("int")).append("s.t", [{"a": 1}])["token"]
    for drops in (False, True):
        if drops:
            node.sql("DROP SCHEMA s CASCADE")
        assert node.stop() == 0
        node.start(options=["--accept", "restore:s.t"] if drops else [])
        assert node.sql("SELECT a, comment FROM s.v, dataprism.relations WHERE name = 't'", after=written) == [{"a": 1, "comment": "kept"}]


def test_a_pipeline_file_with_like_and_or_replace_starts_again(node):
    node.deploy("CREATE TABLE t (a int); CREATE TABLE u (LIKE t); CREATE OR REPLACE VIEW v AS TABLE u; CREATE VIEW w AS TABLE v")
    node.sql("INSERT INTO u VALUES (1); CREATE OR REPLACE VIEW v AS SELECT 2 AS a; CREATE OR REPLACE VIEW v AS TABLE u")
    assert node.stop() == 0
    assert node.start().sql("TABLE w") == [{"a": 1}]


def test_rights_on_schemas(bare):
    bare.start().sql("CREATE USER ada IN ROLE deployer; CREATE USER bob")
    admin = User.keeper(bare)
    ada, bob = admin.token("FOR ada"), admin.token("FOR bob")
    admin.sql("CREATE SCHEMA AUTHORIZATION bob")
    ada.sql("CREATE SCHEMA hers; CREATE TABLE hers.t (a int PRIMARY KEY); CREATE TABLE mine (a int)")
    assert bob.sql("CREATE TABLE bob.t (a int); SELECT schema FROM dataprism.relations")[-1] == {"schema": "bob"}
    for text in ["CREATE TABLE bob.u (a int)", "ALTER TABLE mine SET SCHEMA bob"]:
        assert "CREATE ON SCHEMA bob" in ada.refusal(text)
    for text in ["CREATE SCHEMA more", "CREATE TABLE public.u (a int)", "DROP SCHEMA hers CASCADE", "ALTER SCHEMA hers RENAME TO his", "TABLE hers.t",
                 "ALTER SCHEMA hers OWNER TO bob", "ALTER SCHEMA bob OWNER TO ada", "COMMENT ON SCHEMA hers IS 'x'", "COMMENT ON TABLE hers.t IS 'x'",
                 "GRANT CREATE ON SCHEMA hers TO bob", "CREATE TABLE u (a int REFERENCES hers.t)", "ALTER TABLE mine SET SCHEMA bob"]:
        bob.refusal(text)
    ada.sql("GRANT CREATE ON SCHEMA hers TO bob; GRANT SELECT ON ALL TABLES IN SCHEMA hers TO bob; ALTER SCHEMA hers RENAME TO ours")
    assert bob.sql("CREATE TABLE ours.u (a int); SELECT count(*) AS n FROM ours.t")[-1] == {"n": 0}
    for text in ["TABLE mine", "SHOW CREATE ours.t", "ALTER TABLE ours.t ADD CHECK (a > 0)"]:
        bob.refusal(text)
    # A later schema with the same name inherits no rights.
    admin.sql("DROP SCHEMA ours CASCADE; CREATE SCHEMA ours; DROP TABLE bob.t")
    bob.refusal("CREATE TABLE ours.w (a int)")
    assert "owns schema bob" in admin.refusal("DROP USER bob", 409)
    admin.sql("REASSIGN OWNED BY bob TO admin; DROP USER bob")


def test_a_rename_does_not_wait_for_a_view_that_its_transaction_drops_again(db):
    db.execute("CREATE TABLE t (a int); CREATE VIEW before AS TABLE t")
    db.execute("BEGIN; CREATE MATERIALIZED VIEW m AS TABLE t; DROP MATERIALIZED VIEW m; ALTER VIEW before RENAME TO after; COMMIT")
    assert db.execute("TABLE after").fetchall() == []
    with pytest.raises(psycopg.errors.UndefinedTable):
        db.execute("TABLE before")
