"""polars reads with connectorx and ADBC, and writes with ADBC, also into a temporary table."""

import sys

import polars
from adbc_driver_postgresql import dbapi

url = sys.argv[1]
for options in ({}, {"partition_on": "id", "partition_num": 2}, {"engine": "adbc"}):
    print(polars.read_database_uri("SELECT * FROM orders", url, **options).sort("id"))
frame = polars.DataFrame({"id": [1, 2], "value": [0.5, None], "name": ["a", "é"]})
for way in ("fail", "append", "replace"):
    frame.write_database("readings", url, engine="adbc", if_table_exists=way)
    print(polars.read_database_uri("SELECT * FROM readings ORDER BY id", url))
with dbapi.connect(url) as db, db.cursor() as cursor:
    cursor.adbc_ingest("wanted", frame.to_arrow(), temporary=True)
    print(polars.read_database("SELECT c.name FROM customers c JOIN wanted USING (id) ORDER BY id", db))
