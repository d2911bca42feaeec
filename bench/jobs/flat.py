"""The flat NDJSON job: short records of numbers, in windows of 10 seconds, on Dataprism, Flink and DuckDB."""

import subprocess
import sys
from functools import partial
from pathlib import Path

from .common import BENCH, FILES, PEERS, Sample, Session, compiled, dataset, measured
from .job import STORAGES, Job, duckdb_json
from .rounds import DUCKDB, FLINK, Race, races

RECORDS = 10_000_000
RUNS = 3
GOALS = [("files", FLINK, 7, 12), ("log", FLINK, 5, 8), ("files", DUCKDB, None, None)]

DUCKDB_JOB = [duckdb_json("events", {"user": "BIGINT", "item": "BIGINT", "amount": "DOUBLE", "ts": "BIGINT"}), """
SELECT epoch_ms(ts // 10000 * 10000), item, count(*), sum(amount) FROM events WHERE amount > 10 GROUP BY ALL"""]
FLINK_JOB = ["""
CREATE TABLE events (
    item BIGINT, amount DOUBLE, ts BIGINT,
    moment AS TO_TIMESTAMP_LTZ(ts, 3), WATERMARK FOR moment AS moment - INTERVAL '1' SECOND
) WITH (
    'connector' = 'filesystem', 'path' = 'file://{data}', 'source.path.regex-pattern' = '.*[.]json', 'format' = 'json'
)""", """
SELECT window_start, item, count(*), sum(amount)
FROM TABLE(TUMBLE(TABLE events, DESCRIPTOR(moment), INTERVAL '10' SECOND))
WHERE amount > 10
GROUP BY window_start, window_end, item"""]


def data(records: int) -> Path:
    return dataset(f"nd-{records}-{FILES}", lambda folder: subprocess.run(
        [sys.executable, PEERS / "ndjson" / "gen.py", folder, str(records), str(FILES)], check=True))


def pipeline(folder: str, storage: str, form: str = "json") -> str:
    sql = (BENCH / "ndjson.sql").read_text(encoding="utf-8")
    return sql.replace("{path}", f"{folder}/*.{form}").replace("{storage}", storage).replace("{format}", form)


def jobs(session: Session) -> list[Job]:
    records = session.scaled(RECORDS)
    return [Job("flat", partial(data, records), {way: pipeline("{data}", storage) for way, storage in STORAGES.items()},
                DUCKDB_JOB, FLINK_JOB, keeping="CREATE MATERIALIZED VIEW result AS SELECT * FROM totals;\n")]


def bound(result: Race) -> Sample:
    """A C program that does only this job, and checks nothing. It tells the number of its groups."""
    out, seconds, cpu, _ = measured([compiled(PEERS / "ndjson" / "bound.c"), *map(str, sorted(result.job.data().glob("*.json")))])
    if int(out.split()[0]) != result.rows():
        result.session.differ(f"flat: the C program has {out.split()[0]} groups instead of {result.rows()}")
    return Sample(seconds, cpu, peak_mb=0)


def bench(session: Session, chosen: list[Job]) -> None:
    session.judge("The flat job: records per core-second", races(session, chosen, RUNS, GOALS, {"C, one thread": bound}))
