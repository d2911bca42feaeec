#!/usr/bin/env python3
"""Tables with a retention: old records go, views keep what they made of them, and later views say where they begin.

  chaos/retention.py
"""

import json
import os
import pathlib
import subprocess
import sys
import tempfile

from cluster import until
from node import Node, Refused, binary

TOTAL = "SELECT count(*) AS n, sum(amount) AS amount FROM"
PIPELINE = f"""
CREATE TABLE sales (amount bigint) WITH (retention = '1 second', partitions = 3);
CREATE TABLE stock (item integer PRIMARY KEY, amount bigint) WITH (retention = '1 second', partitions = 2);
CREATE TABLE timed (ts timestamp, amount bigint) WITH (event_time = 'ts', partitions = 1);
CREATE MATERIALIZED VIEW all_sales AS {TOTAL} sales;
CREATE MATERIALIZED VIEW all_timed AS {TOTAL} timed;
"""
LATER = "".join(f"CREATE MATERIALIZED VIEW later_{name} AS {TOTAL} {name};\n" for name in ("sales", "stock", "timed"))


def expect(what, found, wanted):
    if found != wanted:
        sys.exit(f"retention: {what}: {found}, not {wanted}")


def totals(node, wanted, after=None):
    for name, values in wanted.items():
        query = f"SELECT n, amount FROM {name}" if "_" in name else f"{TOTAL} {name}"
        rows = until(name, 120, lambda query=query: node.sql(query, after=after))
        expect(name, tuple(rows[0].values()), values)


def order(node, path):
    status, _, body = node.request("POST", f"/admin/v1/{path}", timeout=120)
    if status != 200:
        raise Refused(status, body)


def wait_until_empty(node, topic):
    def is_empty():
        lines = subprocess.check_output([binary(), "log", "topics", "--log", f"embedded:{node.data}/log", "--json"]).splitlines()
        return {p["end"] - p["earliest"] for p in map(json.loads, lines) if p["topic"] == topic} == {0}

    until(f"the end of {topic}'s records", 120, is_empty)


def delete_records(node):
    after = [
        node.append("sales", [{"amount": 1}] * 100)["token"],
        node.append("stock", [{"item": item, "amount": 1} for item in range(50)])["token"],
        node.append("stock", [{"item": 0, "_deleted": True}, {"item": 1, "amount": 11}])["token"],
        node.append("timed", [{"ts": "2024-01-05", "amount": 1}])["token"],
        # The first one is late, but only the record before shows that.
        node.append("timed", [{"ts": "2024-01-02", "amount": 10}, {"ts": "2024-01-06", "amount": 100}])["token"],
    ]
    totals(node, {"all_timed": (2, 101)}, after)
    for _ in range(3):
        order(node, "snapshots/create")
    order(node, "topics/timed/trim?partition=0&below=1")
    wait_until_empty(node, "sales")
    wait_until_empty(node, "stock")
    totals(node, {"all_sales": (100, 100), "sales": (0, None), "stock": (49, 59), "timed": (1, 100)})
    print("  old records are gone; views and the upsert table keep their rows")


def later_views(node):
    expect("notices", sum("begins with the records after" in line["result"] for line in node.sql(LATER)), 2)
    pathlib.Path(node.pipeline).write_text(PIPELINE + LATER)
    relations = json.loads(node.request("GET", "/admin/v1/pipeline")[2])["relations"]
    expect("views that lack records", [r["name"] for r in relations if "since" in r], ["later_sales", "later_timed"])
    after = [node.append("sales", [{"amount": 7}])["token"], node.append("stock", [{"item": 1, "amount": 2}])["token"]]
    wanted = {"all_sales": (101, 107), "later_sales": (1, 7), "stock": (49, 50), "later_stock": (49, 50), "later_timed": (1, 100)}
    for node.workers in (3, 1):
        totals(node, wanted, after)
        node.kill()
        node.start(wait=120)
        totals(node, wanted)
        wait_until_empty(node, "sales")
    print("  later views begin with what is left, and stay the same after kills")


def replace(node):
    node.stop()
    pathlib.Path(node.pipeline).write_text((PIPELINE + LATER).replace("FROM sales;", "FROM sales WHERE true;", 1).replace("FROM stock;", "FROM stock WHERE true;"))
    command = [binary(), "dev", node.pipeline, "--data", node.data, "--http", f"127.0.0.1:{node.port}", "--replace"]
    refusal = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False).stderr
    expect(refusal, 'dataprism: "all_sales" cannot be computed again' in refusal, True)
    node.process = subprocess.Popen([*command, "--force"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    node.wait_ready(120)
    totals(node, {"all_sales": (0, None), "later_sales": (1, 7), "later_stock": (49, 50)})
    print("  --replace names what would be lost, and needs --force")


def main():
    with tempfile.TemporaryDirectory(prefix="dataprism-retention-") as folder:
        node = Node(os.path.join(folder, "data"), os.path.join(folder, "pipeline.sql"))
        pathlib.Path(node.pipeline).write_text(PIPELINE)
        try:
            node.start()
            delete_records(node)
            later_views(node)
            replace(node)
        except BaseException:
            print(node.tail(), file=sys.stderr)
            raise
        finally:
            node.kill()


if __name__ == "__main__":
    main()
