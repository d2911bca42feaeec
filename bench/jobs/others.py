"""Other kinds of records, on Dataprism and DuckDB: an application's logs, sensor readings, and wide CSV."""

from functools import partial

from .common import Session, generated
from .job import Job, duckdb_json, pipelines
from .rounds import DUCKDB, races

LOGS, READINGS, INVOICES = 500_000, 1_000_000, 500_000
RUNS = 3
# From files, they have the shop's goal.
GOALS = [("files", DUCKDB, 1, 2), ("log", DUCKDB, None, None)]

LOG_COLUMNS = "\n    time timestamptz, level text, service text, host text, request_id uuid, message text, attributes jsonb\n"
LOG_VIEW = """
SELECT service, level, attributes->'http'->>'route' AS route, count(*) AS entries,
    count(*) FILTER (WHERE message LIKE '%timeout%') AS timeouts, sum(length(message)) AS characters,
    sum((attributes->>'duration_ms')::integer) AS duration, count(request_id) AS requests, max(time) AS newest
FROM logs GROUP BY 1, 2, 3"""
LOG_DUCKDB = [duckdb_json("logs", {
    "time": "TIMESTAMPTZ", "level": "VARCHAR", "service": "VARCHAR", "host": "VARCHAR", "request_id": "UUID",
    "message": "VARCHAR",
    "attributes": "STRUCT(http STRUCT(method VARCHAR, route VARCHAR, status INTEGER, agent VARCHAR), "
                  "duration_ms INTEGER, \"user\" STRUCT(id BIGINT, roles VARCHAR[]))"}), """
SELECT service, level, attributes.http.route, count(*), count(*) FILTER (WHERE message LIKE '%timeout%'),
    sum(length(message)), sum(attributes.duration_ms), count(request_id), max(time)::TIMESTAMP
FROM logs GROUP BY 1, 2, 3"""]

SENSOR_COLUMNS = """
    device text, ts timestamp, temperature double precision, humidity double precision, pressure double precision,
    drift double precision, battery integer, ok boolean, position double precision[], vibration double precision[]
"""
SENSOR_VIEW = """
SELECT device, date_trunc('hour', {time}) AS hour, count(*) AS readings, avg(temperature) AS temperature,
    avg(humidity) AS humidity, max(pressure) AS pressure, sum(drift) AS drift, max(vibration[1]) AS vibration,
    sum(array_length(vibration, 1)) AS samples
FROM readings WHERE ok GROUP BY 1, 2"""
SENSOR_DUCKDB = [duckdb_json("readings", {
    "device": "VARCHAR", "ts": "BIGINT", "temperature": "DOUBLE", "humidity": "DOUBLE", "pressure": "DOUBLE",
    "drift": "DOUBLE", "battery": "INTEGER", "ok": "BOOLEAN", "position": "DOUBLE[]", "vibration": "DOUBLE[]"}),
    SENSOR_VIEW.format(time="epoch_ms(ts)")]

# In the order of the files. Both engines know these types.
WIDE_COLUMNS = [(name, kind) for kind, names in [
    ("bigint", "id"), ("text", "invoice_no"), ("date", "issued due shipped settled"),
    ("timestamp", "created_at updated_at approved_at"),
    ("text", "customer_no customer bill_city ship_city region supplier carrier status channel priority segment terms"),
    ("text", "product_no contract_no cost_centre"), ("integer", "quantity packages pallets days_open reminders"),
    ("numeric(12,2)", "unit_price net tax gross discount freight insurance cost margin balance"),
    ("numeric(9,4)", "tax_rate exchange_rate weight volume"), ("boolean", "paid exported disputed recurring taxable"),
    ("text", "remark internal_note")] for name in names.split()]
WIDE_VIEW = """
SELECT region, customer, date_trunc('month', issued::timestamp) AS month, count(*) AS invoices,
    count(*) FILTER (WHERE paid) AS paid, sum(quantity) AS quantity, sum(net) AS net, sum(discount) AS discount,
    sum(margin * exchange_rate) AS margin, max(settled) AS settled, max(updated_at) AS updated, count(remark) AS remarks
FROM invoices GROUP BY 1, 2, 3"""


def wide(name: str, records: int, delimiter: str, mark: str, *variant: str) -> Job:
    columns = ",".join(f"\n    {name} {kind}" for name, kind in WIDE_COLUMNS) + "\n"
    types = ", ".join(f"{name}: '{kind}'" for name, kind in WIDE_COLUMNS)
    reading = (f"CREATE VIEW invoices AS FROM read_csv('{{data}}/*.csv', auto_detect = false, header = true, quote = '\"', "
               f"escape = '\"', delim = '{delimiter}', decimal_separator = '{mark}', columns = {{{types}}})")
    # Dataprism finds the delimiter and the decimal mark by itself.
    return Job(name, partial(generated, "wide", records, *variant), pipelines("invoices", columns, "*.csv", WIDE_VIEW),
               [reading, WIDE_VIEW], patterns=["*.csv"], header_lines=1)


def jobs(session: Session) -> list[Job]:
    logs, readings, invoices = map(session.scaled, (LOGS, READINGS, INVOICES))
    return [
        Job("logs", partial(generated, "logs", logs), pipelines("logs", LOG_COLUMNS, "*.json", LOG_VIEW), LOG_DUCKDB),
        Job("sensors", partial(generated, "sensors", readings),
            pipelines("readings", SENSOR_COLUMNS, "*.json", SENSOR_VIEW.format(time="ts")), SENSOR_DUCKDB),
        wide("wide-commas", invoices, ",", "."),
        wide("wide-semicolons", invoices, ";", ",", "semicolons"),
    ]


def bench(session: Session, chosen: list[Job]) -> None:
    session.judge("Other records: records per core-second", races(session, chosen, RUNS, GOALS))
