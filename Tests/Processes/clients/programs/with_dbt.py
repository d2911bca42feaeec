"""dbt-postgres builds each of its materialisations three times, with seeds, snapshots, tests, a unit test and the docs."""

import json
import sys
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
from dbt.cli.main import dbtRunner

TARGET = {"type": "postgres", "host": "127.0.0.1", "port": urlsplit(sys.argv[1]).port, "user": "dataprism", "password": "", "dbname": "dataprism",
          "schema": "marts", "threads": 3}
KINDS = {"plain": "'view'", "copied": "'table', indexes=[{'columns': ['id'], 'unique': true}]", "kept": "'materialized_view'", "appended": "'incremental'",
         "replaced": "'incremental', unique_key='id'", "merged": "'incremental', unique_key='id', incremental_strategy='merge'",
         "batched": "'incremental', unique_key='id', incremental_strategy='microbatch', event_time='placed', begin='2024-01-01', batch_size='year'"}
QUERY = "select id, amount * rate as amount, state, placed from {{ ref('inlined') }}, {{ ref('rates') }}"
FILES = {f"models/{name}.sql": f"{{{{ config(materialized={kind}) }}}} {QUERY}" for name, kind in KINDS.items()} | {
    "profiles.yml": json.dumps({"shop": {"target": "own", "outputs": {"own": TARGET}}}),
    "dbt_project.yml": "{name: shop, profile: shop, models: {+grants: {select: [analysts]}, +persist_docs: {relation: true, columns: true}}}",
    "models/inlined.sql": "{{ config(materialized='ephemeral') }} select * from {{ source('shop', 'orders') }}",
    "models/total.sql": "select sum(amount) as amount from {{ ref('copied') }}",
    "snapshots/past.yml": """snapshots:
      - {name: checked, relation: "source('shop', 'orders')", config: {unique_key: id, strategy: check, check_cols: all, hard_deletes: invalidate}}
      - {name: timed, relation: "source('shop', 'orders')", config: {unique_key: id, strategy: timestamp, updated_at: placed}}""",
    "models/schema.yml": """---
        sources: [{name: shop, schema: public, tables: [{name: orders}]}]
        models: [{name: copied, description: A copy, columns: [{name: id, description: Which, data_tests: [unique, not_null]}]}]
        unit_tests: [{name: adds_up, model: total, given: [{input: "ref('copied')", format: sql, rows: select 2 as amount union select 3}],
                      expect: {rows: [{amount: 5}]}}]""",
}


def dbt(*words: str) -> None:
    done = dbtRunner().invoke([*words, "--profiles-dir", ".", "--quiet"])
    assert done.success, done.exception


with psycopg.connect(sys.argv[1], autocommit=True) as db:
    db.execute("CREATE ROLE analysts")
    for rate, flags in [(1, []), (2, []), (3, ["--full-refresh"])]:
        for name, text in (FILES | {"seeds/rates.csv": f"rate\n{rate}\n"}).items():
            Path(name).parent.mkdir(exist_ok=True)
            Path(name).write_text(text)
        dbt("build", *flags)
        for name in [*KINDS, "total", "checked WHERE dbt_valid_to IS NULL", "timed"]:
            print(name, db.execute(f"SELECT count(*), sum(amount) FROM marts.{name}").fetchone())
        print([db.execute("SELECT has_table_privilege('analysts', %s, 'select')", [f"marts.{name}"]).fetchone() for name in KINDS])
        db.execute(f"UPDATE orders SET amount = amount + 1, placed = placed + '1 day' WHERE id = 3; DELETE FROM orders WHERE id = {rate}")
dbt("docs", "generate", "--no-compile")
for name, node in sorted(json.loads(Path("target/catalog.json").read_text())["nodes"].items()):
    print(name, node["metadata"], node["columns"])
