#!/usr/bin/env python3
"""Tables with a retention: old records go, views keep what they made of them, and later views say where they begin.
An exported snapshot saves a trimmed log whose snapshots are lost.

  chaos/retention.py
"""

import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time

from testbed.admin import members, shared
from testbed.cluster import until
from testbed.node import Node, Refused, binary, watched

TOTAL = "SELECT count(*) AS n, sum(amount) AS amount FROM"
PIPELINE = f"""
CREATE TABLE sales (amount bigint) WITH (retention = '1 second', partitions = 3);
CREATE TABLE stock (item integer PRIMARY KEY, amount bigint) WITH (retention = '1 second', partitions = 2);
CREATE TABLE timed (ts timestamp, amount bigint) WITH (event_time = 'ts', lateness = '0 seconds', partitions = 1);
CREATE MATERIALIZED VIEW all_sales AS {TOTAL} sales;
CREATE MATERIALIZED VIEW all_timed AS {TOTAL} timed;
"""
STOCK = f"""
CREATE TABLE stock (item integer PRIMARY KEY, amount bigint) WITH (partitions = 1);
CREATE MATERIALIZED VIEW all_stock AS {TOTAL} stock"""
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
    return json.loads(body)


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
    pathlib.Path(node.pipeline).write_text((PIPELINE + LATER).replace("FROM sales;", "FROM sales WHERE amount >= 0;", 1).replace("FROM stock;", "FROM stock WHERE true;"))
    command = [binary(), "dev", node.pipeline, "--data", node.data, "--http", f"127.0.0.1:{node.port}", "--replace"]
    refusal = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False).stderr
    expect(refusal, '"all_sales" cannot be computed again' in refusal, True)
    node.process = subprocess.Popen([*command, "--accept", re.search(r"--accept '(history:[^']*)'", refusal)[1]], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    node.wait_ready(120)
    totals(node, {"all_sales": (0, None), "later_sales": (1, 7), "later_stock": (49, 50)})
    print("  --replace names what would be lost, and needs --accept")


def exports(node, folder):
    log, offline = pathlib.Path(node.data, "log"), ["--offline", "--data", node.data]

    def advance():
        """Adds a record, and returns the epoch of a snapshot that no older one is kept beside."""
        node.sql("SELECT n FROM all_sales", after=node.append("sales", [{"amount": 1}])["token"])
        epoch = order(node, "snapshots/create")["epoch"]
        for line in json.loads(node.command("snapshot", "list", "--json"))["snapshots"]:
            if line["epoch"] < epoch:
                order(node, f"snapshots/{line['epoch']}/delete")
        return epoch

    def refused(reason, *arguments):
        try:
            sys.exit(f"retention: not refused with {reason!r}: {node.command(*arguments)}")
        except Refused as error:
            expect(error.body, reason in error.body, True)

    node.start()
    old, good, bad = folder / "old", folder / "good", folder / "bad"
    node.command("snapshot", "export", advance(), old)
    node.command("backup", "create", folder / "backup", "--log", f"embedded:{log}")
    epoch = advance()
    node.command("snapshot", "export", epoch, good)
    refused("exists already", "snapshot", "export", epoch, good)
    advance()
    data = good.read_bytes()
    flipped = [data[:place] + bytes([data[place] ^ 1]) + data[place + 1:] for place in (0, 40, len(data) - 100)]
    for damaged in (b"", data[:-1], data + b"x", *flipped):
        bad.write_bytes(damaged)
        refused("no intact export", "snapshot", "import", bad)
    refused("there is no snapshot", "snapshot", "export", epoch, folder / "none")
    node.command("snapshot", "import", good)
    for _ in range(4):
        order(node, "snapshots/create")
    order(node, f"snapshots/{epoch}/verify?recompute=true")
    print("  a deleted snapshot comes back and stays; a damaged export does not")

    shutil.rmtree(log / "snapshots")
    order(node, f"snapshots/{until('a snapshot', 120, lambda: order(node, 'snapshots/create'))['epoch']}/verify")
    advance()
    order(node, "topics/sales/trim?partition=0&below=2")
    refused("records 1 to 1 of sales/0 were deleted", "snapshot", "import", old)
    node.kill()
    shutil.rmtree(log / "snapshots")
    refused("snapshot import", "dev", node.pipeline, "--data", node.data, "--http", f"127.0.0.1:{node.port}")
    expect("lost snapshots are named", "files missing" in node.command("snapshot", "import", good, *offline), True)
    totals(node.start(), {"all_sales": (4, 4)})
    print("  a node that had no snapshot left begins from an import")

    node.kill()
    shutil.rmtree(log)
    node.command("backup", "restore", folder / "backup", "--log", f"embedded:{log}")
    refused("newer than the log", "snapshot", "import", good, *offline)
    node.start()
    until("later epochs", 120, lambda: advance() > epoch + 2)
    refused("made of other records", "snapshot", "import", good)
    node.kill()
    shutil.rmtree(node.data)
    node.start()
    refused("of another log", "snapshot", "import", good)
    print("  another log refuses it, and so does the same log with other records")


def unread_upsert_table(node):
    node.sql("CREATE TABLE prices (item integer PRIMARY KEY, amount bigint) WITH (retention = '7 days', partitions = 1)")
    totals(node, {"prices": (1, 5)}, node.append("prices", [{"item": 1, "amount": 5}])["token"])
    status, _, body = node.request("POST", "/admin/v1/topics/prices/trim?partition=0&below=1")
    expect("a trim of rows that no snapshot has", (status != 200, b"snapshot" in body), (True, True))
    print("  an upsert table without views keeps the records that snapshots lack")


def later_sink(node, folder):
    """A sink over a trimmed table must not write its rows again, even if no snapshot has it."""
    def written(count):
        lines = [line for path in folder.glob("*.ndjson") for line in path.read_text().splitlines()]
        expect("lines that came twice", len(lines) - len(set(lines)), 0)
        return len(lines) == count

    def add(item):
        return node.append("stock", [{"item": item}])["token"]

    def restart():
        node.kill()
        node.start()

    def keep_only(epoch):
        for line in json.loads(node.command("snapshot", "list", "--json"))["snapshots"]:
            if line["epoch"] != epoch:
                order(node, f"snapshots/{line['epoch']}/delete")

    folder.mkdir()
    node.start()
    totals(node, {"all_stock": (2, None)}, [add(1), add(2)])
    before = order(node, "snapshots/create")["epoch"]
    keep_only(before)
    order(node, "topics/stock/trim?partition=0&below=1")
    sink = f"CREATE SINK out FROM stock WITH (connector = 'file', path = '{folder}', interval = '100 milliseconds')"
    node.sql(sink)
    with open(node.pipeline, "a", encoding="utf-8") as pipeline:
        pipeline.write(f";{sink}")
    until("the sink's first file", 120, lambda: written(2))
    restart()
    add(3)
    until("a row after a kill", 120, lambda: written(3))

    keep_only(before)
    for count in (4, 5):
        restart()
        add(count)
        until("a row after the loss of its snapshots", 120, lambda count=count: written(count))
        order(node, "snapshots/create")
    print("  a later sink writes each row once, even if its snapshots are gone")


def view_after_loss(node):
    """The newest snapshot is lost. A view that only it had gets the rows of the table from the one before."""
    def snapshot(item):
        totals(node, {"all_stock": (item, None)}, node.append("stock", [{"item": item}])["token"])
        return order(node, "snapshots/create")["epoch"]

    node.start()
    for item in range(1, 6):
        snapshot(item)
    order(node, "topics/stock/trim?partition=0&below=1")
    # The next process begins other files.
    node.kill()
    before = set(pathlib.Path(node.data).rglob("*.state"))
    node.start()
    view = f"CREATE MATERIALIZED VIEW IF NOT EXISTS later_stock AS {TOTAL} stock"
    until("a view", 120, lambda: node.sql(view) is not None)
    snapshot(6)
    node.kill()
    for path in set(pathlib.Path(node.data).rglob("*.state")) - before:
        path.unlink()
    with open(node.pipeline, "a", encoding="utf-8") as pipeline:
        pipeline.write(f";{view}")
    totals(node.start(), {"all_stock": (6, None), "later_stock": (6, None), "stock": (6, None)})
    print("  a view whose only snapshot is lost is built from the one before")


def moves_while_trimming(nodes):
    """A generation must end even while it deletes records and asks for snapshots. With many tables, it mostly does."""
    a, tables, tokens, stop = nodes[0], [f"t{number}" for number in range(24)], [], threading.Event()

    def push():
        while not stop.wait(0.02):
            for table in tables:
                tokens.append(until("a push", 120, lambda table=table: a.append(table, [{"amount": 1}], key=str(len(tokens))))["token"])

    for node in nodes:
        node.start().wait_ready()
    until("three nodes", 120, lambda: shared(nodes))
    a.sql("".join(f"CREATE TABLE {table} (amount bigint) WITH (retention = '0 seconds', partitions = 1);" for table in tables)
          + f"CREATE MATERIALIZED VIEW all_sales AS {TOTAL} ({' UNION ALL '.join(f'SELECT amount FROM {table}' for table in tables)}) t")
    pusher = threading.Thread(target=push, daemon=True)
    pusher.start()
    for number in range(8):
        time.sleep(1.2)
        until("the order", 120, lambda number=number: order(a, "nodes/c/undrain" if number % 2 else "nodes/c/drain"))
        until("the move", 120, lambda number=number: shared(nodes if number % 2 else nodes[:2]))
    stop.set()
    pusher.join()
    totals(a, {"all_sales": (len(tokens), len(tokens))}, tokens[-len(tables):])
    print("  work moves eight times while records are deleted")


def main():
    with tempfile.TemporaryDirectory(prefix="dataprism-retention-") as folder:
        node = Node(os.path.join(folder, "data"), os.path.join(folder, "pipeline.sql"))
        pathlib.Path(node.pipeline).write_text(PIPELINE)
        with watched(node):
            node.start()
            delete_records(node)
            later_views(node)
            replace(node)
            unread_upsert_table(node)
        node = Node(os.path.join(folder, "other"), node.pipeline, environment={"DATAPRISM_SNAPSHOT_INTERVAL": "3600"})
        pathlib.Path(node.pipeline).write_text(
            f"CREATE TABLE sales (amount bigint) WITH (partitions = 1); CREATE MATERIALIZED VIEW all_sales AS {TOTAL} sales")
        with watched(node):
            exports(node, pathlib.Path(folder))
        node = Node(os.path.join(folder, "third"), node.pipeline,
                    environment={"DATAPRISM_SNAPSHOT_INTERVAL": "3600", "DATAPRISM_SNAPSHOTS_KEPT": "30"})
        pathlib.Path(node.pipeline).write_text(STOCK)
        with watched(node):
            later_sink(node, pathlib.Path(folder, "sink"))
        node = Node(os.path.join(folder, "fourth"), node.pipeline, environment={"DATAPRISM_SNAPSHOT_INTERVAL": "3600"})
        pathlib.Path(node.pipeline).write_text(STOCK)
        with watched(node):
            view_after_loss(node)
    with tempfile.TemporaryDirectory(prefix="dataprism-retention-") as folder, members(folder, "abc") as nodes:
        moves_while_trimming(nodes)


if __name__ == "__main__":
    main()
