"""Runs a project of 100 models 50 times with changes, while rows are read. It writes the project into the current folder.

  many_runs.py URL HTTP_URL DATA_FOLDER [ORDERS [RUNS]]
"""

import json
import statistics
import subprocess
import sys
import threading
import time
from pathlib import Path
from urllib.parse import urlsplit
from urllib.request import Request, urlopen

import psycopg
from dbt.cli.main import dbtRunner

URL, HTTP_URL, DATA = sys.argv[1:4]
ORDERS, RUNS = [*map(int, sys.argv[4:]), *[1_000_000, 50][len(sys.argv) - 4:]]
MARTS = 10


def write_mart(mart: int, version: int) -> None:
    """Ten models: one cleans the orders, two group them, and seven are leaves."""
    Path(f"models/clean_{mart}.sql").write_text(
        f"{{{{ config(materialized='view') }}}} select o.*, c.region from {{{{ source('shop', 'orders') }}}} o "
        f"join {{{{ source('shop', 'customers') }}}} c on c.id = o.customer where amount > {mart}")
    for kind, key in [("buyers", "customer"), ("days", "placed::date")]:
        Path(f"models/{kind}_{mart}.sql").write_text(
            f"select {key} as key, region, sum(amount + {version}) as total, count(distinct product) as products from {{{{ ref('clean_{mart}') }}}} group by 1, 2")


def write_leaf(mart: int, leaf: int, version: int) -> None:
    Path(f"models/leaf_{mart}_{leaf}.sql").write_text(
        f"select region, sum(total) as total, count(*) filter (where products > {version * 7 + leaf}) as varied "
        f"from {{{{ ref('{['buyers', 'days'][leaf % 2]}_{mart}') }}}} group by 1")


def run(changes: int) -> float:
    start = time.monotonic()
    done = dbtRunner().invoke(["run", "--profiles-dir", ".", "--quiet", "--no-send-anonymous-usage-stats"])
    assert done.success, done.exception
    assert len(done.result) == 100 and sum(result.message != "unchanged" for result in done.result) == changes
    return round(time.monotonic() - start, 2)


def read() -> None:
    """Two leaves of a mart have the same total, unless they are of different releases."""
    with psycopg.connect(URL, autocommit=True) as db:
        while not ended.wait(0.05):
            mart = len(reads) % MARTS
            try:
                reads.append(db.execute(f"SELECT (SELECT sum(total) FROM marts.leaf_{mart}_0) = (SELECT sum(total) FROM marts.leaf_{mart}_1)").fetchone()[0])
            except psycopg.Error as error:
                reads.append(str(error))


def size() -> int:
    return int(subprocess.run(["du", "-sB1", DATA], capture_output=True).stdout.split()[0])


with psycopg.connect(URL, autocommit=True) as db:
    db.execute("CREATE TABLE customers (id int PRIMARY KEY, region text); CREATE TABLE orders (customer int, product text, amount numeric(10,2), placed timestamp)")
    db.execute("INSERT INTO customers SELECT i, 'region ' || i % 12 FROM generate_series(0, 9999) AS i")
    for first in range(0, ORDERS, 100_000):
        db.execute(f"""INSERT INTO orders SELECT floor(random() * 10000), 'product ' || floor(random() * 50), random() * 200,
                       timestamp '2026-01-01' + i * interval '10 seconds' FROM generate_series({first + 1}, {min(first + 100_000, ORDERS)}) AS i""")
Path("models").mkdir()
Path("dbt_project.yml").write_text("{name: shop, profile: shop, models: {+materialized: table}}")
Path("profiles.yml").write_text(json.dumps({"shop": {"target": "own", "outputs": {"own": {
    "type": "dataprism", "host": "127.0.0.1", "port": urlsplit(URL).port, "user": "dataprism", "password": "", "dbname": "dataprism", "schema": "marts"}}}}))
Path("models/sources.yml").write_text("sources: [{name: shop, schema: public, tables: [{name: orders}, {name: customers}]}]")
for mart in range(MARTS):
    write_mart(mart, 0)
    Path(f"models/tests_{mart}.yml").write_text(f"models: [{{name: leaf_{mart}_0, columns: [{{name: region, data_tests: [unique]}}]}}]")
    for leaf in range(7):
        write_leaf(mart, leaf, 0)

at_first, leaves, sizes, reads, ended = run(100), [], [], [], threading.Event()
# The first size must count a whole snapshot, not one that is being written.
urlopen(Request(f"{HTTP_URL}/admin/v1/snapshots/create", method="POST")).close()
readers = [threading.Thread(target=read, daemon=True) for _ in range(2)]
for reader in readers:
    reader.start()
for number in range(1, RUNS + 1):
    if number % 5:
        write_leaf(number % MARTS, number % 3, number)
        leaves.append(seconds := run(1))
    else:
        write_mart(number // 5 % MARTS, number)
        seconds = run(9)
    sizes.append(size())
    print(f"run {number}: {seconds} s, {sizes[-1]} bytes", flush=True)
ended.set()
for reader in readers:
    reader.join()
print(json.dumps({"seconds at first": at_first, "seconds for a leaf": statistics.median(leaves), "reads": len(reads),
                  "failed reads": [found for found in reads if found is not True], "bytes at first": sizes[0], "bytes at the end": sizes[-1]}))
