"""A shop's orders of about 600 bytes, and three views of them, on Dataprism, Flink and DuckDB."""

from functools import partial

from .common import Session, generated
from .job import Job, duckdb_json, pipelines
from .rounds import DUCKDB, FLINK, races

RECORDS = 1_000_000
RUNS = 3
GOALS = [("files", FLINK, 5, 10), ("files", DUCKDB, 1.2, 2), ("log", FLINK, None, None)]

COLUMNS = """
    order_id text, created_at timestamptz, status text, currency text, amount numeric(12,2), url text, gift boolean,
    coupon text, customer jsonb, items jsonb
"""
DUCKDB_TABLE = duckdb_json("orders", {
    "order_id": "VARCHAR", "created_at": "TIMESTAMPTZ", "status": "VARCHAR", "currency": "VARCHAR",
    "amount": "DECIMAL(12,2)", "url": "VARCHAR", "gift": "BOOLEAN", "coupon": "VARCHAR",
    "customer": "STRUCT(id VARCHAR, name VARCHAR, email VARCHAR, vip BOOLEAN, "
                "address STRUCT(street VARCHAR, city VARCHAR, zip VARCHAR, country VARCHAR))",
    "items": "STRUCT(sku VARCHAR, title VARCHAR, quantity INTEGER, price DECIMAL(12,2))[]"})
FLINK_TABLE = """
CREATE TABLE orders (
    order_id STRING, created_at STRING, status STRING, currency STRING, amount DECIMAL(12,2), url STRING, gift BOOLEAN,
    coupon STRING,
    customer ROW<id STRING, name STRING, email STRING, vip BOOLEAN,
        address ROW<street STRING, city STRING, zip STRING, country STRING>>,
    items ARRAY<ROW<sku STRING, title STRING, quantity INT, price DECIMAL(12,2)>>
) WITH (
    'connector' = 'filesystem', 'path' = 'file://{data}', 'source.path.regex-pattern' = '.*[.]json', 'format' = 'json'
)"""
# Flink's JSON format refuses a time with an offset, and TO_TIMESTAMP_LTZ gets it wrong. So the query subtracts it.
FLINK_TIME = """TIMESTAMPADD(MINUTE,
    CASE SUBSTRING(created_at, 24, 1) WHEN 'Z' THEN 0 ELSE
        IF(SUBSTRING(created_at, 24, 1) = '+', -1, 1)
        * (CAST(SUBSTRING(created_at, 25, 2) AS INT) * 60 + CAST(SUBSTRING(created_at, 28, 2) AS INT)) END,
    CAST(REPLACE(SUBSTRING(created_at, 1, 19), 'T', ' ') AS TIMESTAMP(0)))"""
# Flink aggregates batches of records before it exchanges them, as Dataprism does in its epochs.
FLINK_SETTINGS = [f"SET table.exec.mini-batch.{setting}" for setting in ("enabled=true", "allow-latency=1s", "size=20000")]

# Each view for Dataprism, DuckDB and Flink.
VIEWS = {
    "hourly": ("""
SELECT date_trunc('hour', created_at) AS hour, currency, count(*) AS orders, sum(amount) AS revenue
FROM orders GROUP BY 1, 2""", """
SELECT date_trunc('hour', created_at::TIMESTAMP), currency, count(*), sum(amount) FROM orders GROUP BY 1, 2""", f"""
SELECT FLOOR(created TO HOUR), currency, count(*), sum(amount)
FROM (SELECT {FLINK_TIME} AS created, currency, amount FROM orders) GROUP BY FLOOR(created TO HOUR), currency"""),
    "customers": ("""
SELECT customer->'address'->>'country' AS country, count(DISTINCT customer->>'email') AS customers
FROM orders GROUP BY 1""", """
SELECT customer.address.country, count(DISTINCT customer.email) FROM orders GROUP BY 1""", """
SELECT o.customer.address.country, count(DISTINCT o.customer.email) FROM orders o GROUP BY o.customer.address.country"""),
    "articles": ("""
SELECT item->>'sku' AS sku, sum((item->>'quantity')::integer * (item->>'price')::numeric) AS revenue
FROM orders, jsonb_array_elements(items) AS item GROUP BY 1""", """
SELECT item.sku, sum(item.quantity * item.price) FROM (SELECT unnest(items) AS item FROM orders) GROUP BY 1""", """
SELECT sku, sum(quantity * price) FROM orders CROSS JOIN UNNEST(items) AS item (sku, title, quantity, price) GROUP BY sku"""),
}


def jobs(session: Session) -> list[Job]:
    records = session.scaled(RECORDS)
    return [Job(f"shop-{name}", partial(generated, "shop", records), pipelines("orders", COLUMNS, "*.json", ours),
                [DUCKDB_TABLE, duckdb], [*FLINK_SETTINGS, FLINK_TABLE, flink])
            for name, (ours, duckdb, flink) in VIEWS.items()]


def bench(session: Session, chosen: list[Job]) -> None:
    session.judge("The shop: records per core-second", races(session, chosen, RUNS, GOALS))
