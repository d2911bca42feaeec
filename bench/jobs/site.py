"""A web site's events of about 440 bytes, and views with texts and with state, on Dataprism, Flink and DuckDB."""

from functools import partial

from .common import Session, generated
from .job import Job, duckdb_json, pipelines
from .rounds import races
from .shop import FLINK_SETTINGS, GOALS

RECORDS = 1_000_000
RUNS = 3

COLUMNS = """
    id bigint, time timestamptz, kind text, view_id text, visitor text, visit text, url text, referrer text, agent text,
    millis integer, properties jsonb
"""
DUCKDB_TABLE = duckdb_json("events", {
    "id": "BIGINT", "time": "TIMESTAMPTZ", "kind": "VARCHAR", "view_id": "VARCHAR", "visitor": "VARCHAR", "visit": "VARCHAR",
    "url": "VARCHAR", "referrer": "VARCHAR", "agent": "VARCHAR", "millis": "INTEGER",
    "properties": "STRUCT(country VARCHAR, plan VARCHAR, tags VARCHAR[])"})
FLINK_TABLE = """
CREATE TABLE events (
    id BIGINT, `time` STRING, kind STRING, view_id STRING, visitor STRING, visit STRING, url STRING, referrer STRING,
    agent STRING, millis INT, properties ROW<country STRING, `plan` STRING, tags ARRAY<STRING>>
) WITH (
    'connector' = 'filesystem', 'path' = 'file://{data}', 'source.path.regex-pattern' = '.*[.]json', 'format' = 'json'
)"""

ROUTES = """
SELECT route, count(*) AS events, sum(CAST(millis AS bigint)) AS millis
FROM (SELECT {} AS route, millis FROM events WHERE lower(agent) NOT LIKE '%bot%') e GROUP BY route"""
ROUTE = "regexp_replace(lower(split_part(url, '?', 1)), '/[0-9]+', '/:id', 'g')"
CLICKS = """
SELECT v.agent, count(*) AS pairs, count(c.id) AS clicks
FROM (SELECT view_id, agent FROM events WHERE kind = 'view') v
LEFT JOIN (SELECT view_id, id FROM events WHERE kind = 'click') c ON c.view_id = v.view_id GROUP BY v.agent"""
NEWEST = """
SELECT tariff, count(*) AS visitors
FROM (SELECT {} AS tariff, row_number() OVER (PARTITION BY visitor ORDER BY id DESC) AS place FROM events e) n
WHERE place = 1 GROUP BY tariff"""
VISITS = """
SELECT visits, count(*) AS visitors
FROM (SELECT visitor, count(DISTINCT visit) AS visits FROM events GROUP BY visitor) v GROUP BY visits"""
TAGS = "SELECT tag, count(*) AS events FROM {} GROUP BY tag"

# Each view for Dataprism, DuckDB and Flink.
VIEWS = {
    "routes": [*map(ROUTES.format, (ROUTE, ROUTE, "REGEXP_REPLACE(LOWER(SPLIT_INDEX(url, '?', 0)), '/[0-9]+', '/:id')"))],
    "clicks": [CLICKS] * 3,
    "newest": [*map(NEWEST.format, ("properties->>'plan'", "properties.plan", "e.properties.`plan`"))],
    "visits": [VISITS] * 3,
    "tags": [*map(TAGS.format, ("events, jsonb_array_elements_text(properties->'tags') AS tag",
                                "(SELECT unnest(properties.tags) AS tag FROM events)",
                                "(SELECT e.properties.tags AS tags FROM events e) CROSS JOIN UNNEST(tags) AS t (tag)"))],
}


def jobs(session: Session) -> list[Job]:
    records = session.scaled(RECORDS)
    return [Job(f"site-{name}", partial(generated, "site", records), pipelines("events", COLUMNS, "*.json", ours),
                [DUCKDB_TABLE, duckdb], [*FLINK_SETTINGS, FLINK_TABLE, flink])
            for name, (ours, duckdb, flink) in VIEWS.items()]


def bench(session: Session, chosen: list[Job]) -> None:
    session.judge("The web site: records per core-second", races(session, chosen, RUNS, GOALS))
