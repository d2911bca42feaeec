"""dlt loads nested records twice in each of its ways. The second load has a new column."""

import sys

import dlt

pipeline = dlt.pipeline("people", destination=dlt.destinations.postgres(sys.argv[1].replace("@", ":none@")), dataset_name="raw")
ways = {"appended": "append", "replaced": "replace", "merged": "merge", "upserted": {"disposition": "merge", "strategy": "upsert"}}
for records in ([{"id": 1, "name": "Ada", "pets": ["cat"]}, {"id": 2, "name": "Bob", "pets": ["eel"]}], [{"id": 2, "name": "Bo", "age": 7, "pets": ["dog"]}]):
    pipeline.run([dlt.resource(records, name=table, write_disposition=way, primary_key="id") for table, way in ways.items()])
with pipeline.sql_client() as db:
    for table in ways:
        print(db.execute_sql(f"SELECT id, name, age, value FROM {table} t FULL JOIN {table}__pets p ON p._dlt_parent_id = t._dlt_id ORDER BY 1, 2"))
