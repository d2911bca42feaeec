"""A definition keeps what its names stood for, and the settings under which it was read."""

from datetime import UTC, date, datetime

import psycopg
import pytest
from test_releases import step

from testbed.postgres_client import connect
from testbed.support import Bare


def outcome(db: psycopg.Connection, text: str) -> object:
    try:
        cursor = db.execute(text)
    except psycopg.Error as error:
        print(text, "->", error)
        return error.sqlstate
    return cursor.description and ([column.name for column in cursor.description], sorted(cursor.fetchall(), key=str))


def same_as_postgres(db: psycopg.Connection, postgres: str, steps: str) -> None:
    """Runs one statement of each line on both. Only Dataprism gets the word MATERIALIZED."""
    with psycopg.connect(postgres, autocommit=True) as real:
        for line in steps.strip().splitlines():
            assert outcome(db, line) == outcome(real, line.replace("MATERIALIZED ", "")), line


def test_a_rename_replaces_only_references(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int PRIMARY KEY, at timestamp, week int, year int); INSERT INTO t VALUES (1, '2026-03-05', 7, 1)")
    db.execute("CREATE MATERIALIZED VIEW v AS SELECT week, extract(week FROM at)::int AS own, extract(year FROM at)::int AS year FROM t")
    db.execute("ALTER TABLE t RENAME week TO month")
    db.execute("ALTER TABLE t DROP year")
    assert outcome(db, "TABLE v") == (["week", "own", "year"], [(7, 10, 2026)])
    [(text,)] = db.execute("SELECT definition FROM pg_matviews WHERE schemaname = 'public'").fetchall()
    assert text.strip() == "SELECT month AS week, extract(week FROM at)::int AS own, extract(year FROM at)::int AS year FROM t;"


@pytest.mark.parametrize("query", [
    "SELECT id, n, window_start FROM tumble(t, at, INTERVAL '1 hour')",
    "SELECT * FROM tumble(t, at, INTERVAL '1 hour') JOIN u USING (n)",
    "SELECT e.id, r.n, extra FROM e JOIN t FOR SYSTEM_TIME AS OF e.at AS r ON r.id = e.id",
    "SELECT * FROM t MATCH_RECOGNIZE (PARTITION BY n ORDER BY at MEASURES a.id AS first PATTERN (a) DEFINE a AS a.n > 0) m",
    "SELECT * FROM t MATCH_RECOGNIZE (ORDER BY at ALL ROWS PER MATCH PATTERN (a) DEFINE a AS n > 0) m",
    "SELECT n, _offset FROM t NATURAL JOIN u",
])
def test_our_own_forms_of_queries_follow_too(db: psycopg.Connection, query: str) -> None:
    key = "" if "MATCH" in query else "PRIMARY KEY"
    db.execute(f"""CREATE TABLE t (id int {key}, at timestamp NOT NULL, n int) WITH (event_time = 'at', lateness = '0 seconds', partitions = 1);
                  CREATE TABLE e (id int, at timestamp NOT NULL, extra int) WITH (event_time = 'at', lateness = '0 seconds', partitions = 1);
                  CREATE VIEW u AS SELECT 5 AS n, 6 AS extra""")
    db.execute("INSERT INTO t VALUES (1, '2026-01-01', 5), (2, '2026-01-03', 5); INSERT INTO e VALUES (1, '2026-01-02', 3), (2, '2026-01-04', 4)")
    db.execute(f"CREATE {'MATERIALIZED ' if 'SYSTEM_TIME' in query else ''}VIEW v AS {query}")
    before = outcome(db, "TABLE v")
    assert before[1]
    for change in ("ADD extra int", "RENAME n TO first", "RENAME at TO n"):
        db.execute(f"ALTER TABLE t {change}")
        assert outcome(db, "TABLE v") == before, change


def test_expectations_alerts_and_policies_follow_by_their_references(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int PRIMARY KEY, at timestamp, month int, year int); INSERT INTO t VALUES (1, '2026-03-05', 3, 0), (2, '2026-04-05', 3, 0)")
    condition = "extract(month FROM at) = month AND extract(year FROM at) > 2000"
    db.execute(f"CREATE EXPECTATION fits ON t CHECK ({condition})")
    db.execute(f"CREATE ALERT odd AS SELECT id::text, month FROM t WHERE NOT ({condition})")
    db.execute(f"CREATE ROLE auditor; GRANT SELECT ON t TO auditor; ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING ({condition})")
    for change in ("DROP year", "RENAME month TO year"):
        db.execute(f"ALTER TABLE t {change}")
    followed = condition.replace("= month", "= year")
    assert db.execute("SELECT id FROM fits").fetchall() == [(2,)]
    assert db.execute("SELECT qual FROM pg_policies WHERE schemaname = 'public'").fetchone()[0].strip("()") == followed
    assert f"year AS month FROM t WHERE NOT ({followed})" in db.execute("SELECT definition FROM dataprism.relations WHERE schema = 'public' AND name = 'odd'").fetchone()[0]
    db.execute("SET ROLE auditor")
    assert db.execute("SELECT id FROM t").fetchall() == [(1,)]


def test_constants_and_conversions_take_the_zone_of_their_statement(db: psycopg.Connection, postgres: str) -> None:
    same_as_postgres(db, postgres, """
        SET TimeZone = 'America/New_York'
        CREATE TABLE t (id int PRIMARY KEY, placed timestamp, paid timestamptz DEFAULT '2026-01-02' CHECK (paid >= '2026-01-01'))
        INSERT INTO t VALUES (1, '2026-01-01 00:30', '2026-01-01 00:30')
        SET TimeZone = 'Asia/Tokyo'
        ALTER TABLE t ALTER placed TYPE timestamptz
        ALTER TABLE t ADD due timestamptz DEFAULT '2026-06-01' CHECK (due <= '2026-06-01')
        SET TimeZone = 'UTC'
        ALTER TABLE t ADD note text
        INSERT INTO t (id) VALUES (2)
        INSERT INTO t (id, paid) VALUES (3, '2026-01-01 04:59+00')
        INSERT INTO t (id, due) VALUES (4, '2026-05-31 15:01+00')
        TABLE t
        SET TimeZone = 'America/Los_Angeles'
        ALTER TABLE t ALTER placed TYPE date
        TABLE t
        CREATE VIEW dated AS SELECT id, paid::date AS day FROM t
        SET TimeZone = 'Asia/Tokyo'
        CREATE MATERIALIZED VIEW days AS SELECT day, count(*) FROM dated GROUP BY day
        ALTER TABLE t RENAME paid TO settled
        TABLE days""")


def test_a_generated_column_keeps_its_zone(bare: Bare) -> None:
    db = connect(bare.start())
    db.execute("SET TimeZone = 'Europe/Berlin'")
    db.execute("CREATE TABLE t (id int, local text, at timestamptz GENERATED ALWAYS AS (to_timestamp(local, 'YYYY-MM-DD HH24:MI')) STORED)")
    db.execute("INSERT INTO t VALUES (1, '2026-01-01 00:30')")
    db.execute("SET TimeZone = 'Asia/Tokyo'")
    for change in ("ADD note text", "RENAME local TO written", "ADD PRIMARY KEY (id)"):
        db.execute(f"ALTER TABLE t {change}")
        assert db.execute("SELECT at FROM t").fetchall() == [(datetime(2025, 12, 31, 23, 30, tzinfo=UTC),)], change
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="compute in time zone Europe/Berlin"):
        db.execute("ALTER TABLE t ADD day date GENERATED ALWAYS AS (to_timestamp(written, 'YYYY-MM-DD HH24:MI')::date) STORED")


def test_a_policy_keeps_the_zone_of_its_author(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int PRIMARY KEY, at timestamptz); INSERT INTO t VALUES (1, '2026-01-01 02:00+00'), (2, '2026-01-01 09:00+00')")
    db.execute("CREATE ROLE auditor; GRANT SELECT ON t TO auditor; ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (false)")
    for column, condition in (("at", "at >= '2026-01-01'"), ("placed", f"placed::date = '{date(2026, 1, 1)}'")):
        db.execute("RESET ROLE; SET TimeZone = 'America/New_York'")
        db.execute(f"ALTER POLICY p ON t USING ({condition})")
        db.execute("SET TimeZone = 'Asia/Tokyo'")
        db.execute(f"ALTER TABLE t RENAME {column} TO {'placed' if column == 'at' else 'at'}")
        db.execute("SET ROLE auditor")
        assert db.execute("SELECT id FROM t").fetchall() == [(2,)], condition


PROJECT = """CREATE TYPE mood AS ENUM ('good', 'bad');
CREATE TABLE u (id int PRIMARY KEY);
CREATE TABLE t (id int PRIMARY KEY, at timestamp NOT NULL, m mood, ref int REFERENCES u NOT ENFORCED, CHECK (id > 0))
    WITH (event_time = 'at', lateness = '1 minute');
CREATE FUNCTION twice(x int) RETURNS int LANGUAGE sql AS $$ SELECT x * 2 $$;
CREATE MATERIALIZED VIEW v WITH (memory = '1GB', freshness = '5 seconds') AS
    WITH RECURSIVE r AS (SELECT 1 AS n) SELECT id, CAST(at AS date) AS day, twice(id) AS more FROM t WHERE id > 1 AND m = 'good';
CREATE EXPECTATION e ON t CHECK (id < 100);
CREATE ALERT a WITH (every = '1 hour', severity = 'page') AS SELECT id::text FROM t WHERE id = 9;
CREATE SINK s FROM v WITH (connector = 'file', path = 'FOLDER', freshness = '9 seconds')"""
SAME = [
    ("event_time = 'at', lateness = '1 minute'", "lateness = '1 minute', event_time = 'at'"), ("memory = '1GB', freshness = '5 seconds'", "freshness = '5 seconds', memory = '1GB'"),
    ("every = '1 hour', severity = 'page'", "severity = 'page', every = '1 hour'"), ("connector = 'file', path = 'FOLDER', freshness = '9 seconds'", "freshness = '9 seconds', path = 'FOLDER', connector = 'file'"),
    ("CAST(at AS date) AS day", "t.at::date AS day"), ("FROM t WHERE id > 1", "FROM public.t /* all */ WHERE (id > 1)"), ("ref int", "ref integer"), ("m mood", "m public.mood"),
    ("SELECT x * 2", "select  x*2"), ("id < 100", "id<100"), ("WHERE id = 9", "where (id = 9)"), ("FROM v WITH", "FROM public.v WITH"), ("WITH RECURSIVE", "  WITH RECURSIVE"),
]
OTHER = [("'1 minute'", "'2 minutes'", "t"), ("id > 1", "id > 2", "v"), ("AS day", "AS date", "v"), ("x * 2", "x * 3", "twice"), ("id < 100", "id < 99", "e"),
         ("id = 9", "id = 8", "a"), ("'9 seconds'", "'8 seconds'", "s"), (" NOT ENFORCED", "", "t"), ("id > 0", "id > -1", "t"), ("'bad'", "'bad', 'worse'", "mood")]


def test_definitions_with_equal_meaning_are_no_change(bare: Bare, folder) -> None:
    def changed(old: str, new: str) -> set[str]:
        assert old in PROJECT
        plan = step(bare, "plan", PROJECT.replace(old, new).replace("FOLDER", str(folder / "out")), file="shop.sql", measure="false")
        return {effect["id"].split(":")[1].split("(")[0] for effect in plan["effects"]}

    step(bare.start(), "apply", PROJECT.replace("FOLDER", str(folder / "out")), file="shop.sql")
    assert [(old, new) for old, new in SAME if changed(old, new)] == []
    assert [(old, new) for old, new, name in OTHER if name not in changed(old, new)] == []


def test_a_replaced_view_goes_by_the_settings_that_matter(db: psycopg.Connection) -> None:
    def releases() -> int:
        return db.execute("SELECT count(*) FROM dataprism.releases").fetchone()[0]

    db.execute("CREATE SCHEMA other; CREATE TABLE t (at timestamptz); CREATE TABLE other.t (at timestamptz)")
    db.execute("INSERT INTO t VALUES ('2026-01-01 20:00+00'); INSERT INTO other.t VALUES ('2026-05-01 20:00+00')")
    scripts = [f"CREATE OR REPLACE MATERIALIZED VIEW public.{name} AS SELECT {value} AS x FROM t" for name, value in (("times", "at"), ("days", "at::date"))]
    for settings, more, day in (("TimeZone = 'UTC'", 0, date(2026, 1, 1)), ("TimeZone = 'Asia/Tokyo'", 1, date(2026, 1, 2)), ("search_path = other, public", 2, date(2026, 5, 2))):
        db.execute(f"SET {settings}")
        before = releases()
        for script in scripts:
            db.execute(script)
        assert (releases() - before, db.execute("TABLE days").fetchall()) == (more, [(day,)]), settings


def test_functions_follow_columns_as_in_postgres(db: psycopg.Connection, postgres: str) -> None:
    """In `hidden`, the column hides the parameter. After the rename, the same word would stand for the parameter."""
    same_as_postgres(db, postgres, """
        CREATE TABLE t (id int, year int, at timestamp)
        INSERT INTO t VALUES (1, 2, '2020-01-01')
        CREATE FUNCTION hidden(year int) RETURNS bigint LANGUAGE sql STABLE RETURN (SELECT sum(year) FROM t)
        CREATE FUNCTION taken(month int) RETURNS bigint LANGUAGE sql STABLE RETURN (SELECT sum(id + month) FROM t)
        CREATE FUNCTION field() RETURNS numeric LANGUAGE sql STABLE BEGIN ATOMIC SELECT extract(year FROM at) FROM t; END
        CREATE MATERIALIZED VIEW v AS SELECT id, hidden(77) AS h FROM t
        ALTER TABLE t RENAME year TO month
        SELECT hidden(77), taken(30), field(), h FROM v
        ALTER TABLE t DROP month
        ALTER TABLE t DROP month CASCADE
        SELECT hidden(77)
        SELECT taken(30), field()""")


def test_a_function_in_a_string_follows_too(db: psycopg.Connection) -> None:
    db.execute("CREATE SCHEMA shop; SET search_path = shop; CREATE TABLE t (id int, name text); INSERT INTO t VALUES (1, 'it''s')")
    db.execute("CREATE FUNCTION quoted() RETURNS text AS 'SELECT ''name '' || name FROM t' LANGUAGE sql")
    db.execute("CREATE FUNCTION whole(wanted int) RETURNS SETOF t LANGUAGE sql AS $q$ SELECT * FROM t WHERE id = wanted $q$; RESET search_path")
    db.execute("""ALTER TABLE shop.t RENAME name TO "owner's" """)
    db.execute("ALTER TABLE shop.t RENAME id TO \"$q$\"")
    db.execute("ALTER TABLE shop.t ADD wanted int DEFAULT 5")
    assert db.execute("SELECT shop.quoted(), w.* FROM shop.whole(1) w").fetchall() == [("name it's", 1, "it's", 5)]


@pytest.mark.parametrize("steps", [
    ["CREATE TABLE model (COLUMNS)", "CREATE TABLE t (LIKE model INCLUDING ALL, own timestamptz DEFAULT '2026-01-01')"],
    ["CREATE TEMP TABLE t (COLUMNS)", "ALTER TABLE t ADD own timestamptz DEFAULT '2026-01-01'"],
], ids=["like", "temporary"])
def test_copied_expressions_keep_their_zone(db: psycopg.Connection, steps: list[str]) -> None:
    columns = "local timestamp, moment timestamptz GENERATED ALWAYS AS (local::timestamptz) STORED, due timestamptz DEFAULT '2026-01-01'"
    for zone, text in zip(["Europe/Berlin", "America/New_York"], steps):
        db.execute(f"SET TimeZone = '{zone}'")
        db.execute(text.replace("COLUMNS", columns))
    db.execute("INSERT INTO t (local) VALUES ('2026-01-01')")
    berlin, new_york = datetime(2025, 12, 31, 23, tzinfo=UTC), datetime(2026, 1, 1, 5, tzinfo=UTC)
    assert db.execute("SELECT moment, due, own FROM t").fetchall() == [(berlin, berlin, new_york)]


def test_a_rollback_brings_a_policy_back_in_its_zone(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int PRIMARY KEY, at timestamptz); INSERT INTO t VALUES (1, '2026-01-01 02:00+00'), (2, '2026-01-01 09:00+00')")
    db.execute("CREATE ROLE auditor; GRANT SELECT ON t TO auditor; ALTER TABLE t ENABLE ROW LEVEL SECURITY; SET TimeZone = 'America/New_York'")
    db.execute("CREATE POLICY p ON t USING (at::date = '2026-01-01'); SET TimeZone = 'UTC'")
    db.execute("APPLY RELEASE 'CREATE VIEW v AS SELECT 1; CREATE POLICY p ON t USING (false)' WITH (accept = 'policy:t.p')")
    db.execute("ROLLBACK RELEASE WITH (accept = 'policy:t.p')")
    db.execute("SET ROLE auditor")
    assert db.execute("SELECT id FROM t").fetchall() == [(2,)]
