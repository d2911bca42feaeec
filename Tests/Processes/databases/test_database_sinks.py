"""Sinks into real servers of PostgreSQL and MariaDB."""

from collections.abc import Iterator
from decimal import Decimal

import pytest

from testbed.databases import Database, database, rows, says
from testbed.real_mariadb import mysqld
from testbed.support import Bare, Cluster, until


@pytest.fixture(params=["postgres", "mysql"])
def target(request: pytest.FixtureRequest) -> Iterator[Database]:
    with database(request.param) as db:
        yield db


def arrives(node: Bare, db: Database, query: str) -> None:
    __tracebackhide__ = True
    wanted = rows(node, query)

    def is_equal() -> bool:
        return bool(db("SELECT 1 FROM information_schema.tables WHERE table_name = '" + query.split("FROM ")[1].split()[0] + "'")) and db(query) == wanted
    until(f"the rows of {query}", is_equal)


def sink(node: Bare, name: str, options: str = "") -> None:
    node.sql(f"CREATE SINK {name}_out FROM {name} WITH (connection = 'shop', table = '{name}', interval = '10 milliseconds'{options})")


def test_every_change_arrives_once_whatever_is_killed(bare: Bare, target: Database) -> None:
    target.name_in(bare.start())
    bare.sql("CREATE TABLE events (n int, note text)")
    bare.sql("CREATE TABLE users (id text PRIMARY KEY, amount numeric(10,2), day date, seen timestamp, raw bytea, share float8)")
    bare.sql("CREATE MATERIALIZED VIEW by_day AS SELECT day, count(*) AS users FROM users GROUP BY day")
    bare.sql("CREATE MATERIALIZED VIEW amounts AS SELECT amount, day FROM users")
    for name in ("events", "users", "by_day", "amounts"):
        sink(bare, name)
    for turn in range(4):
        bare.append("events", [{"n": n % 50, "note": "it's \\ é😀"} for n in range(2000)])
        bare.sql(f"""INSERT INTO users SELECT CASE WHEN n % 2 = 0 THEN 'u''' ELSE 'U''' END || n / 2, n % 3 + {turn}.5,
                     CASE WHEN n % 5 > 0 THEN date '2026-01-01' + n % 4 + {turn} END, timestamp '2026-01-01 10:00:00.5', '\\x0027'::bytea, n / 3.0
                     FROM generate_series({turn * 10}, {turn * 10 + 40}) n ON CONFLICT (id) DO UPDATE SET amount = excluded.amount, day = excluded.day""")
        bare.sql(f"DELETE FROM users WHERE share < {turn * 2}")
        if turn % 2:
            arrives(bare, target, "SELECT * FROM users ORDER BY share")
        bare.kill()
        bare.start()
    bare.sql("INSERT INTO events VALUES (99, NULL); SELECT count(*) FROM events")
    arrives(bare, target, "SELECT n, note, count(*) FROM events GROUP BY n, note ORDER BY n")
    arrives(bare, target, "SELECT * FROM by_day ORDER BY day IS NULL, day")
    arrives(bare, target, "SELECT * FROM amounts ORDER BY amount, day IS NULL, day")


def test_a_batch_whose_commit_was_not_heard_of_is_not_written_again(bare: Bare) -> None:
    with database("postgres") as pg:
        pg("CREATE TABLE events (n int)",
           "CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END'",
           "CREATE CONSTRAINT TRIGGER waits AFTER INSERT ON events INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION wait()", "SELECT pg_advisory_lock(1)")
        pg.name_in(bare.start())
        bare.sql("CREATE TABLE events (n int)")
        bare.sql("INSERT INTO events VALUES (1), (1)")
        sink(bare, "events")
        until("a commit that waits", lambda: pg("SELECT 1 FROM pg_stat_activity WHERE query = 'COMMIT' AND wait_event = 'advisory'"))
        bare.kill()
        bare.start()
        until("a second try that waits for it", lambda: pg("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'transactionid'"))
        pg("SELECT pg_advisory_unlock(1)")
        bare.sql("INSERT INTO events VALUES (2)")
        until("the next batch", lambda: pg("SELECT 1 FROM events WHERE n = 2"))
        assert pg("SELECT n FROM events ORDER BY n") == [(1,), (1,), (2,)]


def test_refused_rows_become_dead_letters(bare: Bare, target: Database) -> None:
    numbered = "GENERATED ALWAYS AS IDENTITY" if target.connector == "postgres" else "AUTO_INCREMENT"
    target(f"CREATE TABLE prices (id int {numbered} PRIMARY KEY, amount decimal(4,1) CHECK (amount > 0), own int DEFAULT 7)")
    target.name_in(bare.start())
    bare.sql("CREATE TABLE prices (id int PRIMARY KEY, amount numeric, more text)")
    bare.sql("INSERT INTO prices SELECT n, CASE n WHEN 4 THEN -1 WHEN 17 THEN 1e9 ELSE n END FROM generate_series(1, 30) n")
    sink(bare, "prices", ", on_error = 'skip'")
    until("the missing column", lambda: "ADD COLUMN" in str(bare.sql("SELECT * FROM dataprism.tasks")))
    target("ALTER TABLE prices ADD COLUMN more text")
    until("the other rows", lambda: target("SELECT count(*), sum(amount), min(own) FROM prices") == [(28, Decimal(444), 7)])
    until("dead letters", lambda: len(rows(bare, 'SELECT * FROM "prices_out.dead"')) == 2)
    bare.sql("UPDATE prices SET amount = 1 WHERE id IN (4, 17)")
    arrives(bare, target, "SELECT id, amount FROM prices ORDER BY id")


@pytest.mark.parametrize("connector", ["mysql"])
def test_arrays_arrive_in_vectors_of_mysql(bare: Bare, connector: str) -> None:
    with database(connector) as target:
        if not mysqld() or target("SELECT version()")[0][0].startswith("8."):
            pytest.skip("only MySQL 9 has this type of vectors")
        target("CREATE TABLE places (id int PRIMARY KEY, at vector(2))")
        target.name_in(bare.start())
        bare.sql("CREATE TABLE places (id int PRIMARY KEY, at real[])")
        bare.sql("INSERT INTO places VALUES (1, '{1, 2.5}'), (2, NULL), (3, '{1, 2, 3}'), (4, '{NaN, 1}')")
        sink(bare, "places", ", on_error = 'skip'")
        until("dead letters", lambda: len(rows(bare, 'SELECT * FROM "places_out.dead"')) == 2)
        until("the other rows", lambda: target("SELECT id, hex(at) FROM places ORDER BY id") == [(1, "0000803F00002040"), (2, None)])


def test_a_table_with_rules_of_its_own(bare: Bare, target: Database) -> None:
    if target.connector == "postgres":
        target("CREATE EXTENSION citext")
    target("CREATE TABLE seats (id int PRIMARY KEY, seat int NOT NULL UNIQUE, own varchar(9))", "CREATE TABLE teams (id int PRIMARY KEY, code int UNIQUE)",
           "CREATE TABLE members (team int, FOREIGN KEY (team) REFERENCES teams (id) ON DELETE CASCADE)", "CREATE TABLE thirds (share decimal(6,2))",
           f"CREATE TABLE words (word {'citext' if target.connector == 'postgres' else 'varchar(9)'} PRIMARY KEY, n int)")
    target.name_in(bare.start())
    bare.sql("""CREATE TABLE seats (id int PRIMARY KEY, seat int); INSERT INTO seats VALUES (1, 1), (2, 2), (3, 3);
                CREATE TABLE words (word text PRIMARY KEY, n int); INSERT INTO words VALUES ('may', 1);
                CREATE MATERIALIZED VIEW teams AS SELECT id, 10 * id + seat AS code FROM seats;
                CREATE MATERIALIZED VIEW thirds AS SELECT seat / 3.0 AS share FROM seats WHERE id = 1""")
    for name in ("seats", "teams", "thirds", "words"):
        sink(bare, name)
    queries = ["SELECT id, seat FROM seats ORDER BY id", "SELECT * FROM teams ORDER BY id", "SELECT round(share, 2) FROM thirds", "SELECT * FROM words"]
    for query in queries:
        arrives(bare, target, query)
    target("UPDATE seats SET own = 'it''s' WHERE id = 1", "INSERT INTO members VALUES (1)")
    bare.sql("UPDATE seats SET seat = seat % 3 + 1")
    for query in queries:
        arrives(bare, target, query)
    assert target("SELECT own FROM seats ORDER BY id") == [("it's",), (None,), (None,)]
    assert target("SELECT * FROM members") == [(1,)]
    says(bare, "thirds_out", "may round")

    target("UPDATE thirds SET share = 9")
    bare.sql("INSERT INTO words VALUES ('May', 2); UPDATE seats SET seat = 7 WHERE id = 1")
    says(bare, "thirds_out", "no such row")
    says(bare, "words_out", "binary collation")
    assert target("SELECT * FROM words") == [("may", 1)]


def test_a_null_key_keeps_rows_that_have_come_to_refer_to_it(bare: Bare, target: Database) -> None:
    target("CREATE TABLE counts (id serial PRIMARY KEY, kind int UNIQUE, n bigint)")
    target.name_in(bare.start())
    bare.sql("CREATE TABLE t (kind int); INSERT INTO t VALUES (NULL); CREATE MATERIALIZED VIEW counts AS SELECT kind, count(*) AS n FROM t GROUP BY kind")
    sink(bare, "counts")
    arrives(bare, target, "SELECT kind, n FROM counts")
    target("CREATE TABLE remarks (id serial, FOREIGN KEY (id) REFERENCES counts (id) ON DELETE CASCADE)", "INSERT INTO remarks SELECT id FROM counts")
    bare.sql("INSERT INTO t VALUES (NULL)")
    arrives(bare, target, "SELECT kind, n FROM counts")
    assert target("SELECT n FROM remarks JOIN counts USING (id)") == [(2,)]


def test_a_target_that_was_emptied_or_restored(bare: Bare) -> None:
    with database("postgres") as pg:
        pg.name_in(bare.start())
        bare.sql("CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE jobs (id int); INSERT INTO jobs VALUES (1)")
        sink(bare, "t")
        sink(bare, "jobs")
        arrives(bare, pg, "SELECT * FROM jobs")

        def write(statement: str) -> None:
            bare.sql(f"{statement}; TABLE t")
            arrives(bare, pg, "SELECT * FROM t ORDER BY id")
        for statement in ("INSERT INTO t VALUES (1)", "DELETE FROM t", "INSERT INTO t VALUES (2)"):
            write(statement)
        bare.kill()
        pg("DELETE FROM t", "DELETE FROM jobs")
        bare.start().sql("INSERT INTO t VALUES (3); INSERT INTO jobs VALUES (2)")
        for name in ("t_out", "jobs_out"):
            says(bare, name, "was emptied")
        until("a stream that goes on", lambda: pg("SELECT * FROM jobs") == [(2,)])
        write("ALTER SINK t_out RESYNC")
        pg.crash(saves=True)
        write("INSERT INTO t VALUES (4)")
        write("INSERT INTO t VALUES (5)")
        pg.crash(restores=True)
        bare.sql("INSERT INTO t VALUES (6)")
        says(bare, "t_out", "was restored")
        write("ALTER SINK t_out RESYNC")


def test_each_node_writes_its_own_rows(cluster: Cluster) -> None:
    with database("postgres") as pg:
        a, b = cluster.start(2)
        pg.name_in(a)
        a.sql("CREATE TABLE users (id int PRIMARY KEY, n int)")
        sink(a, "users", ", tasks = 2")
        a.sql("INSERT INTO users SELECT n, 0 FROM generate_series(1, 500) n; SELECT count(*) FROM users")
        arrives(a, pg, "SELECT * FROM users ORDER BY id")
        assert pg("SELECT count(*) FROM _dataprism_sinks WHERE batch > 0") == [(2,)]
        a.sql("UPDATE users SET n = 1 WHERE id % 2 = 0")
        b.kill()
        cluster.settle()
        a.sql("DELETE FROM users WHERE id % 3 = 0")
        arrives(a, pg, "SELECT * FROM users ORDER BY id")


@pytest.mark.parametrize("may_use_temporary_tables", [True, False])
def test_many_rows_are_copied_in_bulk_with_their_values_as_they_are(bare: Bare, may_use_temporary_tables: bool) -> None:
    with database("postgres") as db:
        db("CREATE USER writer", "GRANT CREATE ON SCHEMA public TO writer", "CREATE TABLE commands (tag text)", "GRANT ALL ON commands TO writer",
           "CREATE FUNCTION note() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO commands VALUES (tg_tag); END'",
           "CREATE EVENT TRIGGER note ON ddl_command_start EXECUTE FUNCTION note()")
        if not may_use_temporary_tables:
            db(f"REVOKE TEMPORARY ON DATABASE {db.name} FROM PUBLIC")
        db.name_in(bare.start(), user="writer")
        notes = ["NULL", None, "", "it's", "a,b", '"', "\\.", "\n\\.\n", "\r", "\\N", "é😀", " ", "(')"]
        bare.sql("CREATE TABLE items (id int PRIMARY KEY, note text, tags text[], raw bytea); CREATE TABLE lines (note text)")
        bare.append("items", [{"id": n, "note": notes[n % len(notes)], "tags": notes[:n % 5], "raw": "\\x0027"} for n in range(3000)])
        bare.append("lines", [{"note": notes[n % len(notes)]} for n in range(3000)])
        for name in ("items", "lines"):
            sink(bare, name)
        arrives(bare, db, 'SELECT * FROM lines ORDER BY note COLLATE "C"')
        arrives(bare, db, "SELECT * FROM items ORDER BY id")
        bare.sql("UPDATE items SET note = note || id")
        arrives(bare, db, "SELECT * FROM items ORDER BY id")
        assert bool(db("SELECT 1 FROM commands WHERE tag = 'CREATE TABLE AS'")) == may_use_temporary_tables


def test_a_refused_row_is_found_among_rows_in_bulk(bare: Bare) -> None:
    with database("postgres") as db:
        db("CREATE TABLE items (id int PRIMARY KEY, code varchar(4) CHECK (code <> '77'), extra int DEFAULT 7)")
        db.name_in(bare.start())
        bare.sql("""CREATE TABLE items (id int PRIMARY KEY, code text);
                    INSERT INTO items SELECT n, CASE n WHEN 2500 THEN 'too long' ELSE n::text END FROM generate_series(1, 5000) n""")
        sink(bare, "items", ", on_error = 'skip'")
        until("all other rows", lambda: db("SELECT count(*), sum(extra), sum(id) FROM items") == [(4998, 7 * 4998, 5000 * 5001 // 2 - 2577)])
