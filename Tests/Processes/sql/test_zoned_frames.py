"""The days and months of a RANGE frame are those of the time zone."""

import random

import psycopg
import pytest

from testbed.postgres_client import connect
from testbed.support import Bare

FRAMES = [
    "RANGE '1 day' PRECEDING",
    "RANGE BETWEEN CURRENT ROW AND '1 day 10 minutes' FOLLOWING",
    "RANGE BETWEEN '2 days' PRECEDING AND '1 day' PRECEDING",
    "DESC RANGE '1 day' PRECEDING",
    "DESC RANGE BETWEEN '1 day' FOLLOWING AND '2 days' FOLLOWING",
    "RANGE '24 hours' PRECEDING",
    "RANGE '1 month' PRECEDING",
]


@pytest.mark.parametrize(("zone", "change"), [
    ("Europe/Berlin", "2024-10-27 01:00Z"), ("America/New_York", "2024-03-10 07:00Z"), ("Asia/Tokyo", "2024-03-30 23:00Z"),
])
def test_frames_around_a_change_of_the_clocks_are_those_of_postgres(db: psycopg.Connection, postgres: str, zone: str, change: str) -> None:
    rng = random.Random(1)
    times = [f"timestamptz '{change}' + interval '{24 * 60 * day + minute} minutes'" for day in (-31, -30, -29, -2, -1, 0, 1, 2) for minute in range(-100, 101, 20)]
    rows = [f"({number}, {time})" for number, time in enumerate([*times, "NULL", "'infinity'", "'-infinity'"])]
    rng.shuffle(rows)
    writes = [f"INSERT INTO t VALUES {', '.join(rows[first::12])}" for first in range(12)]
    writes += [f"DELETE FROM t WHERE id = {number}" for number in (59, 60, 48, 49, 51, 70, 73)]
    queries = [f"SELECT id, sum(id) OVER w, min(id) OVER w, last_value(id) OVER w FROM t WINDOW w AS (ORDER BY at {frame})" for frame in FRAMES]
    with psycopg.connect(postgres, autocommit=True) as oracle:
        for side in (db, oracle):
            side.execute(f"SET timezone = '{zone}'")
            side.execute("CREATE TABLE t (id int PRIMARY KEY, at timestamptz)")
        for number, query in enumerate(queries):
            db.execute(f"CREATE MATERIALIZED VIEW v{number} AS {query}")
        for write in writes:
            db.execute(write)
            oracle.execute(write)
            for number, query in enumerate(queries):
                expected = oracle.execute(f"{query} ORDER BY id").fetchall()
                for text in (query, f"TABLE v{number}"):
                    assert db.execute(f"{text} ORDER BY id").fetchall() == expected, (text, write)


def test_a_view_keeps_its_zone_and_the_rows_of_a_long_day(bare: Bare) -> None:
    with connect(bare.start()) as db:
        db.execute("SET timezone = 'Europe/Berlin'")
        db.execute("CREATE TABLE t (at timestamptz NOT NULL) WITH (event_time = 'at', lateness = '1 second')")
        db.execute("CREATE MATERIALIZED VIEW v AS SELECT at, count(*) OVER (ORDER BY at RANGE '1 day' PRECEDING) AS n FROM t")
        for time in ("26 12:00", "27 11:40", "27 11:50", "27 11:55"):
            db.execute(f"INSERT INTO t VALUES ('2024-10-{time}')")
            db.execute("TABLE v")
    assert bare.stop() == 0
    with connect(bare.start()) as db:
        db.execute("INSERT INTO t VALUES ('2024-10-27 12:00+01')")
        assert db.execute("SELECT n FROM v ORDER BY at").fetchall() == [(1,), (2,), (3,), (4,), (5,)]
