"""The settings of a session, and its time zone."""

import datetime
import zoneinfo

import psycopg
import pytest
from beside_postgres import beside

from testbed.postgres_client import connect
from testbed.support import until

REPORTED = [b"TimeZone", b"DateStyle", b"IntervalStyle", b"application_name", b"client_encoding", b"default_transaction_read_only"]
SETTINGS = """
    SET statement_timeout = 0; SHOW statement_timeout
    SET statement_timeout = 120000; SHOW statement_timeout
    SET lock_timeout = '1.5s'; SHOW lock_timeout
    SET idle_in_transaction_session_timeout = '1 h'; SHOW idle_in_transaction_session_timeout
    SET lock_timeout = -1
    SET lock_timeout = 'soon'
    SET search_path = "$user", Public, "My Schema", 'a,b'; SHOW search_path
    SET SCHEMA 'x'; SHOW search_path
    SET search_path = ''; SHOW search_path
    SET application_name = 'shop'
    SET NAMES 'utf8'; SHOW client_encoding
    SET client_min_messages TO WARNING; SHOW client_min_messages
    SET jit = 0; SET row_security = false; SHOW row_security
    SET jit = 'perhaps'
    SET server_version = '9'
    SET nothing = 1
    SHOW nothing
    SHOW app.tenant
    SET app.tenant = 7; SHOW App.Tenant
    RESET app.tenant; SHOW app.tenant
    SHOW max_identifier_length
    SHOW TRANSACTION ISOLATION LEVEL
    SET DateStyle = ISO, DMY; SELECT '01/02/2024'::date
    SET DateStyle = 'ISO'; SHOW DateStyle
    SET IntervalStyle = iso_8601
    SELECT interval '1 year 2 mons -3 days 04:05:06.7', interval '0', ARRAY[interval '-1.5 s']
    SET extra_float_digits = 0
    SELECT 0.1::float8 + 0.2::float8, 1e100::float8, 1::real / 3::real, 'NaN'::float8
    SET extra_float_digits = -12
    SELECT pi(), ARRAY[1234.5::float8]
    SET extra_float_digits = 4
    SET bytea_output = escape
    SELECT '\\x005c41ff'::bytea
    RESET ALL
    SHOW search_path
    BEGIN
    SET TimeZone = 'Asia/Tokyo'
    SAVEPOINT a
    SET TimeZone = 'Europe/Rome'
    SET LOCAL application_name = 'gone'
    ROLLBACK TO a
    SET LOCAL application_name = 'local'
    SET LOCAL lock_timeout = 5; SET lock_timeout = 6; SET LOCAL lock_timeout = 7; SHOW lock_timeout
    COMMIT
    SHOW lock_timeout
    BEGIN; RESET ALL; SET application_name = 'undone'
    ROLLBACK
    BEGIN
    DISCARD ALL
    ROLLBACK
    SET application_name = 'undone'; SELECT 1 / 0
    SET LOCAL lock_timeout = 9
    SHOW lock_timeout
    SET default_transaction_isolation = 'repeatable read'; SET default_transaction_read_only = on
    BEGIN; SHOW transaction_isolation
    SET transaction_isolation = serializable; SET transaction_read_only = off; SHOW transaction_read_only
    SHOW transaction_isolation
    COMMIT
    CREATE TABLE t (a int)
    PREPARE p AS SELECT 1
    DISCARD ALL
    EXECUTE p
    UNLISTEN *
    RESET SESSION AUTHORIZATION
    SET SESSION AUTHORIZATION DEFAULT
    RESET ROLE
    SET ROLE NONE
    DISCARD TEMP
    SET TIME ZONE 'europe/berlin'
    SET TIME ZONE -7
    SET TIME ZONE 5.5
    SET TIME ZONE INTERVAL '-08:00' HOUR TO MINUTE
    SET TIME ZONE 'GMT+01:00'
    SET TIME ZONE 'Etc/UTC'
    SET TIME ZONE 'Nowhere/Land'
    SET TIME ZONE LOCAL
"""
ZONES = ["'Europe/Berlin'", "'America/Denver'", "'America/St_Johns'", "'Australia/Lord_Howe'", "'CET'", "5.75"]
TIMES = """(VALUES (1, timestamptz '2026-03-28 01:30Z'), (2, '2026-03-29 01:00Z'), (3, '2026-10-25 00:30Z'), (4, '2026-10-25 01:30Z'),
    (5, '2026-01-31 23:30:00.5Z'), (6, '2026-03-29 02:30'), (7, '2026-10-25 02:30'), (8, '2026-07-01'), (9, NULL)) AS times (n, t)""".replace("\n", "")
EXPRESSIONS = [
    "t, t::text, t::date, t::time, t::timestamp, t::timestamp::timestamptz, t::date::timestamptz, t::timestamp::text::timestamptz",
    "date_trunc('hour', t), date_trunc('day', t), date_trunc('week', t), date_trunc('month', t), date_trunc('day', t, 'UTC')",
    "extract(hour FROM t), extract(dow FROM t), extract(epoch FROM t), extract(timezone FROM t), date_part('timezone_hour', t), date_part('timezone_minute', t)",
    "t + interval '1 day', t - interval '1 month 1 day 1 hour', interval '24 hours' + t, t - '2026-01-01', age(t, '2026-01-01')",
    "to_char(t, 'YYYY-MM-DD HH24:MI TZ OF TZH:TZM'), to_char(t, 'DD'), to_timestamp(to_char(t, 'YYYY-MM-DD HH24'), 'YYYY-MM-DD HH24')",
    "ARRAY[t], ARRAY[t]::text, ARRAY[t]::timestamp[], tstzrange(t, NULL), concat(t, '!'), t || '!', format('%s', t), array_to_string(ARRAY[t], '')",
    "to_json(t), jsonb_build_object('t', t), t > date '2026-03-29', t = timestamp '2026-10-25 02:30', t AT TIME ZONE 'Asia/Tokyo', t::timestamptz(0)",
    "make_timestamptz(2026, n, 29, 2, 30, 0), (SELECT max(s) FROM generate_series(t, t + interval '50 hours', '1 day') AS s)",
]


def test_settings_behave_as_in_postgresql(db, postgres):
    with beside(db, postgres) as pair:
        for line in SETTINGS.strip().splitlines():
            pair.run(line)
            pair.ask(f"reported after {line}", lambda connection: [connection.parameter_status(name) for name in REPORTED])
    assert ("TimeZone", "UTC") in [row[:2] for row in db.execute("SHOW ALL")]
    assert db.info.server_version == 150000 and "Dataprism" in db.info.parameter_status("server_version")
    with pytest.raises(psycopg.errors.InvalidParameterValue, match="DateStyle") as error:
        db.execute("SET DateStyle = German")
    assert "ISO, DMY" in error.value.diag.message_hint


def test_times_follow_the_zone_as_in_postgresql(db, postgres):
    with beside(db, postgres) as pair:
        for zone in ZONES:
            pair.run(f"SET TIME ZONE {zone}")
            pair.run("\n".join(f"SELECT {expressions} FROM {TIMES} ORDER BY n" for expressions in EXPRESSIONS))
            pair.run("SELECT timestamptz '1800-01-01 00:00Z', timestamptz '0001-01-01 00:00Z BC', timestamptz 'infinity', timestamptz '2500-07-01'")
            pair.run(f"SELECT json_agg(t ORDER BY n), jsonb_object_agg(n, t), string_agg(t::text, ',' ORDER BY n) FROM {TIMES}")
            pair.run("SELECT current_date = now()::date, localtimestamp = now(), localtimestamp - (now() AT TIME ZONE 'UTC')")


def test_only_a_materialized_view_keeps_its_zone(bare):
    queries = {"days": "MATERIALIZED VIEW days AS SELECT t::date::text AS day, count(*) FROM events WHERE t > '2026-01-01' GROUP BY 1",
               "inlined": "VIEW inlined AS SELECT t::date::text AS day, count(*) FROM events WHERE t > '2026-01-01' GROUP BY 1"}
    with connect(bare.start(), options="-c TimeZone=Asia/Tokyo") as tokyo:
        tokyo.execute("SET TimeZone = 'UTC'; RESET ALL")
        tokyo.execute("CREATE TABLE events (t timestamptz)")
        for query in queries.values():
            tokyo.execute(f"CREATE {query}")
        tokyo.execute("INSERT INTO events VALUES ('2026-01-01 01:00')")
    bare.kill()
    with connect(bare.start(), options="-c TimeZone=America/Denver") as denver:
        denver.execute("INSERT INTO events VALUES (%s)", ["2026-01-01 09:00"])
        with denver.cursor().copy("COPY events FROM STDIN") as copy:
            copy.write("2026-01-01 07:00\n")
        assert denver.execute("SELECT * FROM days ORDER BY 1").fetchall() == [("2026-01-01", 2), ("2026-01-02", 1)]
        assert denver.execute("SELECT * FROM inlined ORDER BY 1").fetchall() == [("2025-12-31", 1), ("2026-01-01", 2)]
    assert bare.sql("SELECT min(t) AS t FROM events") == [{"t": "2025-12-31 16:00:00+00"}]
    assert bare.sql("SET TIME ZONE 'Asia/Tokyo'; SELECT min(t) AS t FROM events; RESET ALL") == [{"t": "2026-01-01 01:00:00+09"}]


def test_a_view_compares_with_the_clock_in_its_zone(db):
    # In this zone it is about noon, so no day ends during the test.
    hours = 12 - datetime.datetime.now(datetime.UTC).hour or 1
    db.execute(f"SET TimeZone = 'Etc/GMT{-hours:+}'")
    midnight = datetime.datetime.now(zoneinfo.ZoneInfo(f"Etc/GMT{-hours:+}")).replace(hour=0, minute=0, second=0, microsecond=0)
    db.execute("CREATE TABLE events (minutes int, t timestamptz)")
    db.cursor().executemany("INSERT INTO events VALUES (%s, %s)", [
        (minutes, midnight + datetime.timedelta(minutes=minutes)) for minutes in (-1441, -1439, -1, 0, 1439, 1440)])
    expected = {"t >= current_date": [0, 1439, 1440], "t::date = current_date": [0, 1439], "t > now() - interval '1 day'": [-1, 0, 1439, 1440],
                "t >= date_trunc('day', now()) - interval '1 day'": [-1439, -1, 0, 1439, 1440], "t::timestamp < localtimestamp": [-1441, -1439, -1, 0]}
    for number, (condition, minutes) in enumerate(expected.items()):
        db.execute(f"CREATE MATERIALIZED VIEW v{number} AS SELECT minutes FROM events WHERE {condition}")
        until(condition, lambda number=number, minutes=minutes: sorted(each for each, in db.execute(f"SELECT * FROM v{number}")) == minutes)
