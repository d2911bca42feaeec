"""MATCH_RECOGNIZE over the card payments, on Dataprism and Flink."""

from functools import partial

from .common import Session, generated
from .job import Job, pipelines
from .payments import COLUMNS, FLINK_TABLE, OPTIONS, RECORDS
from .rounds import FLINK, races
from .shop import FLINK_SETTINGS

RUNS = 3
GOALS = [("files", FLINK, 3, 10)]

QUERY = """SELECT * FROM payments MATCH_RECOGNIZE (
    PARTITION BY card ORDER BY paid_at MEASURES FIRST(a.id) AS began, z.id AS ended, SUM(a.amount) AS total AFTER MATCH SKIP {})
    WHERE ended < {}"""
PATTERNS = {
    "probe": "PAST LAST ROW PATTERN (a z) WITHIN INTERVAL '10' MINUTE DEFINE a AS a.amount < 5, z AS z.amount > 200",
    "burst": "PAST LAST ROW PATTERN (a{3} z) WITHIN INTERVAL '30' MINUTE DEFINE a AS a.channel = 'online', z AS z.channel = 'terminal'",
    "dip": """TO LAST z PATTERN (a b{2,} z) DEFINE b AS (LAST(b.amount, 1) IS NULL AND b.amount < a.amount) OR b.amount < LAST(b.amount, 1),
        z AS z.amount > LAST(b.amount)""",
    "trip": "TO NEXT ROW PATTERN (a b+ z) WITHIN INTERVAL '1' HOUR DEFINE b AS b.country <> a.country, z AS z.country = a.country",
    "budget": "PAST LAST ROW PATTERN (a+ z) DEFINE a AS SUM(a.amount) < 1000, z AS SUM(a.amount) + z.amount >= 1000",
}


def jobs(session: Session) -> list[Job]:
    """The matches of the last hour are left out. Only Flink ends its watermark with the files."""
    records = session.scaled(RECORDS)
    queries = {name: QUERY.format(pattern, records * 70 // 100) for name, pattern in PATTERNS.items()}
    return [Job(f"patterns-{name}", partial(generated, "payments", records),
                pipelines("payments", COLUMNS, "*.json", query, OPTIONS), [], [*FLINK_SETTINGS, FLINK_TABLE, query])
            for name, query in queries.items()]


def bench(session: Session, chosen: list[Job]) -> None:
    session.judge("The patterns: records per core-second", races(session, chosen, RUNS, GOALS))
