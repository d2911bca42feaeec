"""Card payments with event time, and views that keep each card's rows in order, on Dataprism, Flink and DuckDB."""

from functools import partial

from .common import Session, generated
from .job import Job, duckdb_json, pipelines
from .rounds import races
from .shop import FLINK_SETTINGS, GOALS

RECORDS = 1_000_000
RUNS = 3

COLUMNS = "id bigint, paid_at timestamptz, card text, merchant integer, country text, amount numeric(12,2), channel text"
OPTIONS = ", event_time = 'paid_at', lateness = '5 seconds'"
DUCKDB_TABLE = duckdb_json("payments", {
    "id": "BIGINT", "paid_at": "TIMESTAMP", "card": "VARCHAR", "merchant": "INTEGER", "country": "VARCHAR",
    "amount": "DECIMAL(12,2)", "channel": "VARCHAR"})
FLINK_TABLE = """
CREATE TABLE payments (
    id BIGINT, paid_at TIMESTAMP_LTZ(3), card STRING, merchant INT, country STRING, amount DECIMAL(12,2), channel STRING,
    WATERMARK FOR paid_at AS paid_at - INTERVAL '5' SECOND
) WITH (
    'connector' = 'filesystem', 'path' = 'file://{data}', 'source.path.regex-pattern' = '.*[.]json', 'format' = 'json',
    'json.timestamp-format.standard' = 'ISO-8601'
)"""

FRAUD = """
SELECT id, card, recent, spent FROM (
    SELECT id, card, count(*) OVER w AS recent, sum(amount) OVER w AS spent FROM payments
    WINDOW w AS (PARTITION BY card ORDER BY paid_at RANGE BETWEEN INTERVAL '10' MINUTE PRECEDING AND CURRENT ROW)
) p WHERE recent >= 6"""
MOVES = """
SELECT former, country, count(*) AS moves
FROM (SELECT country, lag(country) OVER (PARTITION BY card ORDER BY paid_at) AS former FROM payments) p
WHERE former <> country GROUP BY former, country"""
PAIRS = """
SELECT a.country AS origin, b.country AS destination, count(*) AS pairs FROM payments a JOIN payments b
ON a.card = b.card AND b.paid_at > a.paid_at AND b.paid_at <= a.paid_at + INTERVAL '10' MINUTE
WHERE a.country <> b.country GROUP BY a.country, b.country"""
CARDS = """
SELECT window_start, country, count(DISTINCT card) AS cards, count(*) AS payments
FROM {} GROUP BY window_start, window_end, country"""
SPENDING = CARDS.replace("AS payments", "AS payments, sum(amount) AS total")
HOPS = (
    "hop(payments, paid_at, INTERVAL '1 minute', INTERVAL '10 minutes')",
    "(SELECT *, date_trunc('minute', paid_at) - to_minutes(back) AS window_start, 0 AS window_end FROM payments, range(10) r (back))",
    "HOP(TABLE payments, DESCRIPTOR(paid_at), INTERVAL '1' MINUTE, INTERVAL '10' MINUTE)")
VISITS = """
SELECT payments, count(*) AS visits FROM (SELECT count(*) AS payments FROM {} GROUP BY card, window_start, window_end) v
GROUP BY payments"""

# Each view for Dataprism, DuckDB and Flink.
VIEWS = {
    "fraud": [FRAUD] * 3,
    "moves": [MOVES] * 3,
    "pairs": [PAIRS] * 3,
    "cards": [*map(CARDS.format, HOPS)],
    "spending": [*map(SPENDING.format, HOPS)],
    "visits": [*map(VISITS.format, (
        "session(payments PARTITION BY card, paid_at, INTERVAL '10 minutes')",
        """(SELECT card, count(*) FILTER (is_first) OVER (PARTITION BY card ORDER BY paid_at) AS window_start, 0 AS window_end FROM (
            SELECT *, paid_at > lag(paid_at) OVER (PARTITION BY card ORDER BY paid_at) + INTERVAL 10 MINUTE AS is_first FROM payments))""",
        "SESSION(TABLE payments PARTITION BY card, DESCRIPTOR(paid_at), INTERVAL '10' MINUTE)"))],
}


def jobs(session: Session) -> list[Job]:
    records = session.scaled(RECORDS)
    return [Job(f"payments-{name}", partial(generated, "payments", records), pipelines("payments", COLUMNS, "*.json", ours, OPTIONS),
                [DUCKDB_TABLE, duckdb], [*FLINK_SETTINGS, FLINK_TABLE, flink])
            for name, (ours, duckdb, flink) in VIEWS.items()]


def bench(session: Session, chosen: list[Job]) -> None:
    session.judge("The payments: records per core-second", races(session, chosen, RUNS, GOALS))
