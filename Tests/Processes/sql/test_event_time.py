"""Event time lasts through joins and window functions, however their limits are spelled. PostgreSQL says what each window ends with."""

import random
from datetime import UTC, datetime, timedelta

import psycopg
import pytest

from testbed.postgres_client import connect
from testbed.support import Bare, until

LIMITS = [
    "b.at BETWEEN a.at AND a.at + INTERVAL '1 day'",
    "b.at >= a.at - INTERVAL '1 day' AND INTERVAL '3 hours' + a.at > b.at",
    "b.at >= a.at AND b.at - a.at <= INTERVAL '1 day' AND b.id < a.id * 2",
    "abs(extract(epoch FROM a.at - b.at)) / 3600 <= 2",
    "NOT (b.at < a.at OR b.at - a.at > INTERVAL '2 hours')",
    "extract(epoch FROM b.at) - extract(epoch FROM a.at) BETWEEN -3600 AND 3600.5",
    "b.at::timestamp BETWEEN a.at::timestamp - INTERVAL '2 hours' AND a.at AT TIME ZONE 'Europe/London'",
    "b.at > a.at + INTERVAL '1 month' - INTERVAL '31 days' AND b.at < a.at + INTERVAL '1 month' - INTERVAL '30 days'",
    "b.at BETWEEN SYMMETRIC a.at + INTERVAL '2 hours' AND a.at",
    "(a.at, INTERVAL '1 hour') OVERLAPS (b.at + INTERVAL '2 hours', b.at)",
    "tstzrange(a.at, a.at + INTERVAL '1 hour') && tstzrange(b.at, b.at + INTERVAL '1 hour')",
    "greatest(a.at, b.at) - least(a.at, b.at) <= INTERVAL '1 hour'",
    "greatest(a.at, b.at) < least(a.at + INTERVAL '1 hour', b.at + INTERVAL '2 hours')",
    "(b.at = a.at OR b.at BETWEEN a.at + INTERVAL '2 hours' AND a.at + INTERVAL '3 hours')",
    "b.at::timestamptz(0) BETWEEN date_trunc('hour', a.at) AND a.at::date + 1",
    "b.at::date - a.at::date BETWEEN 0 AND 1",
]
NEAR = LIMITS[0]
BOUNDED = [
    *(f"SELECT {side}.at, b.id AS n FROM a JOIN b ON b.k = a.k AND {limit}" for limit in LIMITS for side in "ab"),
    f"SELECT a.at, b.id AS n FROM a LEFT JOIN b ON b.k = a.k AND {NEAR}",
    f"SELECT greatest(a.at, b.at) AS at, b.id AS n FROM a JOIN b ON b.k = a.k AND {NEAR}",
    f"SELECT at, id AS n FROM a WHERE NOT EXISTS (SELECT FROM b WHERE b.k = a.k AND b.id % 9 = 0 AND {NEAR})",
    f"SELECT c.at, a.id AS n FROM a JOIN b ON b.k = a.k AND {NEAR} JOIN a c ON c.k = b.k AND c.at BETWEEN b.at AND b.at + INTERVAL '2 hours'",
    "SELECT at, id - lag(id) OVER (PARTITION BY k ORDER BY at, id) AS n FROM a",
    "SELECT at, lag(id, 2, 0) OVER (PARTITION BY k ORDER BY at, id) AS n FROM a",
    "SELECT a.at, b.id AS n FROM a JOIN b ON abs(extract(epoch FROM a.at - b.at)) < 3600",
    "SELECT a.at, b.id AS n FROM a JOIN b ON b.k = a.k AND tstzrange(a.at, a.at + INTERVAL '1 hour', '[]') @> b.at",
    "SELECT date_trunc('day', at) AS at, count(*) AS n FROM a GROUP BY 1",
    "SELECT at::date::timestamptz AS at, count(DISTINCT id / 2) AS n FROM a GROUP BY at::date",
    """SELECT day::timestamptz AS at, n FROM (SELECT DISTINCT ON (k, day) day, id AS n
        FROM (SELECT *, (at AT TIME ZONE 'America/Lima')::date AS day FROM a) a ORDER BY k, day, id DESC) s""",
    "SELECT day::timestamptz AS at, b.id AS n FROM (SELECT at::date AS day FROM a) a JOIN (SELECT at::date AS day, id FROM b) b USING (day)",
    "SELECT (at AT TIME ZONE 'Asia/Tokyo')::timestamptz - INTERVAL '1 day' AS at, id AS n FROM a",
]
# They keep something of each key, but their windows close.
CLOSING = [
    "SELECT at, id * f AS n FROM a JOIN (VALUES (0, 2), (1, 3)) v (k, f) USING (k)",
    "SELECT at, sum(id) OVER (PARTITION BY k ORDER BY at RANGE BETWEEN CURRENT ROW AND INTERVAL '3 hours' FOLLOWING) AS n FROM a",
    "SELECT at, sum(id) OVER (PARTITION BY k ORDER BY at) + rank() OVER (PARTITION BY k ORDER BY at) AS n FROM a",
    "SELECT at, n FROM (SELECT at, id AS n, row_number() OVER (PARTITION BY id / 7 ORDER BY at, id) AS place FROM a) s WHERE place = 1",
]
# A later row may change any of their rows.
OPEN = [
    "SELECT at, lead(id) OVER (PARTITION BY k ORDER BY at) AS n FROM a",
    "SELECT at, lag(id, -1) OVER (PARTITION BY k ORDER BY at) AS n FROM a",
    "SELECT at, lag(id) OVER (PARTITION BY k ORDER BY at DESC) AS n FROM a",
    "SELECT at, sum(id) OVER (PARTITION BY k ORDER BY at ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING) AS n FROM a",
    "SELECT DISTINCT ON (k) at, id AS n FROM a ORDER BY k, at DESC",
    "SELECT a.at, b.id AS n FROM a JOIN b ON b.k = a.k AND b.at >= a.at",
    f"SELECT a.at, b.id AS n FROM a JOIN b ON b.k = a.k AND b.id < 100 / a.id AND {NEAR}",
]
HOURS = "WITH s AS ({}) SELECT window_start, count(*), sum(n)::bigint FROM tumble(s, at, INTERVAL '1 hour') GROUP BY 1 EMIT ON WINDOW CLOSE"
SAME = "WITH s AS ({}) SELECT date_bin('1 hour', at, '2000-01-01'), count(*), sum(n)::bigint FROM s WHERE at < '2027-01-01' GROUP BY 1 ORDER BY 1"


@pytest.mark.parametrize("day", ["2026-03-27", "2026-10-23"])
def test_windows_close_with_their_last_rows(bare: Bare, postgres: str, day: str) -> None:
    """The clocks change two days later."""
    dice, start = random.Random(day), datetime.fromisoformat(day).replace(tzinfo=UTC)
    with connect(bare.start()) as own, psycopg.connect(postgres, autocommit=True) as oracle:
        for table in "ab":
            oracle.execute(f"CREATE TEMPORARY TABLE {table} (id int, k int, at timestamptz)")
            own.execute(f"CREATE TABLE {table} (id int, k int, at timestamptz) WITH (event_time = 'at', lateness = '2 hours', skew = '1000 days', partitions = 1)")
        for session in own, oracle:
            session.execute("SET timezone = 'Europe/Berlin'")
        for number, query in enumerate(BOUNDED + CLOSING):
            plan = str(own.execute(f"EXPLAIN CREATE MATERIALIZED VIEW v{number} AS {HOURS.format(query)}").fetchall())
            assert query in CLOSING or "state kept" not in plan, plan
            own.execute(f"CREATE MATERIALIZED VIEW v{number} AS {HOURS.format(query)}")
        for query in OPEN:
            with pytest.raises(psycopg.Error, match="window is closed"):
                own.execute(f"CREATE MATERIALIZED VIEW never AS {HOURS.format(query)}")
        steps = [[f"({3 * hour + n + 1}, {dice.randrange(2)}, '{start + timedelta(minutes=60 * hour + 30 * dice.randrange(5))}')" for n in range(3)]
                 for hour in range(96) for _ in "ab"]
        for place, rows in enumerate([*steps, ["(0, 9, '2027-01-02')"], ["(0, 8, '2027-01-02')"]]):
            for session in own, oracle:
                session.execute(f"INSERT INTO {'ab'[place % 2]} VALUES {', '.join(rows)}")
            own.execute("SELECT 1 FROM v0 LIMIT 1")
        for number, query in enumerate(BOUNDED + CLOSING):
            wanted = oracle.execute(SAME.format(query)).fetchall()
            assert wanted, query
            until(query, lambda number=number, last=wanted[-1]: own.execute(f"SELECT 1 FROM v{number} WHERE window_start = %s", last[:1]).fetchall())
            assert own.execute(f"TABLE v{number} ORDER BY 1").fetchall() == wanted, query


def test_create_says_why_a_join_keeps_its_rows(bare: Bare) -> None:
    with connect(bare.start()) as own:
        notices: list[str] = []
        own.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        own.execute("CREATE TABLE t (id int, k int, at timestamptz) WITH (event_time = 'at', lateness = '0 seconds')")
        for number, (limit, reason) in enumerate({NEAR: "", "b.id < a.id": "does not limit", "b.at >= a.at": "in both directions",
                                                  f"b.id < 100 / a.id AND {NEAR}": "Write those first"}.items()):
            notices.clear()
            own.execute(f"CREATE MATERIALIZED VIEW v{number} AS SELECT count(*) FROM t a JOIN t b ON b.k = a.k AND {limit}")
            assert reason in str(notices) and ("for ever" in str(notices)) == bool(reason), limit


def test_create_says_which_step_keeps_a_stream_for_ever(bare: Bare) -> None:
    with connect(bare.start()) as own:
        notices: list[str] = []
        own.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        own.execute("CREATE TABLE t (id int, k int, at timestamptz) WITH (event_time = 'at', lateness = '0 seconds'); CREATE TABLE d (k int PRIMARY KEY, n int)")
        hours = "WITH s AS ({}) SELECT window_start, count(*) FROM tumble(s, at, INTERVAL '1 hour') GROUP BY 1".format
        for number, (query, reason) in enumerate({
            "SELECT k, count(*) FROM t GROUP BY k": "",
            "SELECT k, count(DISTINCT id) FROM t GROUP BY k": "an aggregate",
            # It shares all steps with the one before.
            "SELECT k, count(DISTINCT id) AS ids FROM t GROUP BY k": "an aggregate",
            "SELECT count(*) FROM t": "",
            hours("SELECT DISTINCT id, at FROM t"): "",
            hours("SELECT DISTINCT ON (id) at FROM t ORDER BY id, at"): "a ranking of",
            hours("SELECT at FROM t JOIN d USING (k)"): "FOR SYSTEM_TIME AS OF",
            "SELECT sum(id) OVER (PARTITION BY k ORDER BY at) FROM t": "without a limit",
        }.items()):
            notices.clear()
            own.execute(f"CREATE MATERIALIZED VIEW v{number} AS {query}")
            assert reason in str(notices) and ("for ever" in str(notices)) == bool(reason), query
        plan = own.execute("EXPLAIN CREATE MATERIALIZED VIEW v AS SELECT id, count(*) FROM t GROUP BY id").fetchall()
        assert "for ever, because no column of its groups" in str(plan)


@pytest.mark.parametrize("workers", ["1", "2"])
def test_a_new_join_of_a_view_and_a_table_finds_old_pairs(bare: Bare, workers: str) -> None:
    bare.extra = ["--workers", workers]
    with connect(bare.start()) as own:
        own.execute("CREATE TABLE t (id int, at timestamp) WITH (event_time = 'at', lateness = '0 seconds', partitions = 1); CREATE MATERIALIZED VIEW copy AS TABLE t")
        for day in range(1, 6):
            own.execute(f"INSERT INTO t VALUES ({day}, '2026-01-0{day}')")
        near = "t.id = c.id AND t.at BETWEEN c.at AND c.at + INTERVAL '1 hour'"
        own.execute(f"CREATE MATERIALIZED VIEW pairs AS SELECT t.id FROM copy c JOIN t ON {near}")
        own.execute(f"CREATE MATERIALIZED VIEW alone AS SELECT id FROM copy c WHERE NOT EXISTS (SELECT FROM t WHERE {near})")
        for statement in ("SELECT 1", "REPLAY pairs", "REPLAY alone"):
            own.execute(statement)
            assert own.execute("SELECT (SELECT count(*) FROM pairs), (SELECT count(*) FROM alone)").fetchall() == [(5, 0)]


def test_a_date_closes_its_day(bare: Bare) -> None:
    with connect(bare.start()) as own:
        own.execute("CREATE TABLE t (at timestamp) WITH (event_time = 'at', lateness = '0 seconds', partitions = 1)")
        own.execute("CREATE MATERIALIZED VIEW dated AS SELECT at::date AS day FROM t")
        own.execute("CREATE MATERIALIZED VIEW days AS SELECT day, count(*) FROM dated GROUP BY 1 EMIT ON WINDOW CLOSE")
        own.execute("CREATE MATERIALIZED VIEW events AS SELECT at, at::date AS day FROM t EMIT ON WINDOW CLOSE")
        for time, closed in ("01 00:00", []), ("01 23:59:59.999999", []), ("02 00:00:01", [(2,)]):
            own.execute(f"INSERT INTO t VALUES ('2026-01-{time}')")
            assert own.execute("SELECT count FROM days").fetchall() == closed
        own.execute("INSERT INTO t VALUES ('2026-01-02 01:00')")
        assert own.execute("SELECT count(*) FROM events").fetchall() == [(3,)]
