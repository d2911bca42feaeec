"""A cast of a column reads dates in the order of DateStyle, as a literal does. A definition keeps the order in which it was made."""

from datetime import date

import psycopg
import pytest
from beside_postgres import beside

from testbed.postgres_client import connect
from testbed.support import Bare

APRIL, MARCH = date(2026, 4, 3), date(2026, 3, 4)


def test_casts_follow_the_session(db: psycopg.Connection, postgres: str) -> None:
    casts = """
        SELECT day::date, day::timestamp, day::timestamptz, date(day), day::char(12)::date, '03/04/2026'::text::date FROM t ORDER BY id
        SELECT ARRAY[day]::date[], ARRAY[day]::timestamptz[], ('{' || day || '}')::timestamp[], ('[' || day || ',)')::tstzrange FROM t ORDER BY id
        SELECT r.* FROM t, jsonb_to_record(jsonb_build_object('d', day)) AS r (d date) ORDER BY id
        SELECT id FROM t WHERE day::date = '03/04/2026'
        SELECT (day || '')::date, late::date FROM t ORDER BY id
        SELECT * FROM plain ORDER BY 1"""
    with beside(db, postgres) as both:
        both.run("""CREATE TABLE t (id int PRIMARY KEY, day text, late text); CREATE VIEW plain AS SELECT day::date FROM t
            INSERT INTO t VALUES (1, '03/04/2026', '25/04/2026'), (2, '2026-03-04', NULL)""")
        for settings in ["SET DateStyle = 'ISO, DMY'", "SET TimeZone = 'Asia/Tokyo'", "SET DateStyle = 'ISO, MDY'"]:
            both.run(settings + casts)


def test_definitions_keep_their_order(bare: Bare) -> None:
    table = "CREATE TABLE {} (id int PRIMARY KEY, written text, day date GENERATED ALWAYS AS (written::date) STORED, due date DEFAULT '03/04/2026')"
    with connect(bare.start()) as own:
        for name in ("mdy", "dmy"):
            own.execute(f"SET DateStyle = 'ISO, {name}'")
            own.execute(table.format(name))
            own.execute(f"CREATE MATERIALIZED VIEW {name}_days AS SELECT id, written::date AS day FROM {name}")
            own.execute(f"INSERT INTO {name} (id, written) VALUES (1, '03/04/2026')")
    bare.kill()
    with connect(bare.start()) as own:
        for name, other, day in [("mdy", "dmy", MARCH), ("dmy", "mdy", APRIL)]:
            own.execute(f"SET DateStyle = 'ISO, {other}'")
            own.execute(f"ALTER TABLE {name} ADD COLUMN note text")
            own.execute(f"INSERT INTO {name} (id, written) VALUES (2, '03/04/2026')")
            own.execute(f"REPLAY {name}_days")
            assert own.execute(f"SELECT day, due FROM {name}").fetchall() == [(day, day)] * 2
            assert own.execute(f"SELECT day FROM {name}_days").fetchall() == [(day,)] * 2
            with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match=f"order {name.upper()}"):
                own.execute(f"ALTER TABLE {name} ADD COLUMN paid date GENERATED ALWAYS AS (written::date) STORED")
            own.execute(f"ALTER TABLE {name} ADD COLUMN paid date DEFAULT '03/04/2026'")
            assert own.execute(f"SELECT due, paid FROM {name}").fetchall() == [(day, MARCH if day == APRIL else APRIL)] * 2


def test_a_table_without_dates_takes_the_order_of_what_is_added(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int PRIMARY KEY, written text, other text); INSERT INTO t VALUES (1, '03/04/2026', '03/04/2026')")
    db.execute("SET DateStyle = 'ISO, DMY'")
    db.execute("ALTER TABLE t ADD COLUMN day date GENERATED ALWAYS AS (written::date) STORED")
    db.execute("ALTER TABLE t ALTER other TYPE date USING other::date")
    assert db.execute("SELECT day, other FROM t").fetchall() == [(APRIL, APRIL)]


def test_constraints_mean_the_same_for_all_writers(bare: Bare) -> None:
    with connect(bare.start()) as own:
        own.execute("""CREATE TABLE t (id int, written text, day date CONSTRAINT late CHECK (day >= '03/04/2026'));
            CREATE UNIQUE INDEX once ON t ((written::date)) WHERE day < '04/05/2026'; INSERT INTO t VALUES (1, '01/02/2026', '2026-03-10')""")
        own.execute("SET DateStyle = 'ISO, DMY'")
        own.execute("CREATE TABLE u (day date CHECK (day > '01/02/2026')); ALTER TABLE u ADD CHECK (day < '25/02/2026'); INSERT INTO u VALUES ('2026-02-02')")
        for day in ("2026-01-31", "2026-02-25"):
            with pytest.raises(psycopg.errors.CheckViolation):
                own.execute(f"INSERT INTO u VALUES ('{day}')")
        for statement in ("ALTER TABLE t ADD CHECK (written::date < day)",
                          "CREATE UNIQUE INDEX ON t (id) WHERE day > '01/02/2026'", "CREATE UNIQUE INDEX ON t (id, (written::date))"):
            with pytest.raises(psycopg.errors.FeatureNotSupported, match="date style"):
                own.execute(statement)
        own.execute("ALTER TABLE t ADD CHECK (day > '2026-02-01'); CREATE UNIQUE INDEX ON t (id) WHERE day > '2026-02-01'")
    for number, order in enumerate(["DMY", "MDY"], 2):
        bare.kill()
        with connect(bare.start()) as own:
            own.execute(f"SET DateStyle = 'ISO, {order}'")
            own.execute(f"ALTER TABLE t ADD COLUMN extra{number} int; ALTER TABLE t VALIDATE CONSTRAINT late")
            with pytest.raises(psycopg.errors.CheckViolation):
                own.execute("INSERT INTO t VALUES (9, NULL, '2026-03-03')")
            with pytest.raises(psycopg.errors.UniqueViolation):
                own.execute("INSERT INTO t VALUES (9, '2026-01-02', '2026-03-04')")
            own.execute(f"INSERT INTO t VALUES ({number}, '2026-01-02', '2026-04-20'), ({number + 10}, '2026-02-0{number - 1}', '2026-03-04')")
