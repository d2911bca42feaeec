#!/usr/bin/env python3
"""Nodes that stay keep their state in memory when another one joins, leaves or dies, and the views stay right."""

import contextlib
import glob
import itertools
import json
import os
import sys
import tempfile

from testbed.admin import count, members, metric, order, shared, snapshots, warnings
from testbed.cluster import PIPELINE, Pusher, check, until
from testbed.node import Refused


def begin(a):
    """Starts the first node. Returns a pusher, and a function that pushes rows and waits for them."""
    a.start().wait_ready()
    until("the first generation", 60, lambda: shared([a]))
    a.sql(PIPELINE)
    pusher = Pusher(0, lambda: [a], 1)

    def push():
        first = 100 * len(pusher.acknowledged)
        pusher.push(str(first), [{"id": n, "grp": n % 17, "amount": n * 7919 % 201 - 100} for n in range(first, first + 100)])
        until("the rows", 60, lambda: a.sql("SELECT 1 AS n FROM totals", after=pusher.acknowledged[-1][1]))

    return pusher, push


def twice_from_one_snapshot(a, b, c):
    """The first move gives rows without a key their place. The second one must still find them in the older files."""
    for node in (a, b, c):
        node.extra = ["--snapshot-interval", "3600"]
    pusher, push = begin(a)
    for nodes in ([a, b], [a, b, c]):
        nodes[-1].start()
        until("a join", 120, lambda nodes=nodes: shared(nodes))
    a.sql("CREATE MATERIALIZED VIEW keyless AS SELECT id + 0 AS number, count(*) AS times FROM events GROUP BY id")
    push()
    order(a, "snapshots/create")
    for nodes in ([a, c], [a]):
        (b if c in nodes else c).kill()
        until("a recovery", 120, lambda nodes=nodes: shared(nodes))
    rows = until("the rows", 60, lambda: a.sql("SELECT count(*) AS n FROM keyless WHERE times = 1"))
    if rows != [{"n": 100}]:
        sys.exit(f"moves: after two failures, a view without a key has {rows} of 100 rows")
    check([a], pusher.acknowledged, "two failures")


def without_replay(a, b, folder, push, check_rows):
    """After a trim, the nodes' memory and the snapshots are all that is left of the first records."""
    place = os.path.join(folder, "log", "snapshots")
    a.sql("CREATE TABLE old (n bigint) WITH (partitions = 1); CREATE MATERIALIZED VIEW old_sum AS SELECT sum(n) AS n FROM old")
    a.sql("SELECT n FROM old_sum", after=a.append("old", [{"n": 7}])["token"])
    for _ in range(3):
        newest = until("a snapshot", 60, lambda: order(a, "snapshots/create"))["epoch"]
    for snapshot in snapshots(a):
        if snapshot["epoch"] < newest:
            order(a, f"snapshots/{snapshot['epoch']}/delete")
    order(a, "topics/old/trim?partition=0&below=1")

    for path in glob.glob(f"{place}/*-*-*-0.state"):
        os.truncate(path, 40)
    b.start()
    until("a join after all snapshots were damaged", 120, lambda: shared([a, b]))
    push()
    check_rows([a, b], "damaged snapshots")
    with contextlib.suppress(Refused):
        a.command("verify", "--snapshot", until("a snapshot", 60, lambda: order(a, "snapshots/create"))["epoch"])

    os.rename(place, place + ".away")
    open(place, "w").close()
    order(a, "nodes/b/drain")
    until("a drain without snapshots", 120, lambda: shared([a]))
    check_rows([a], "a drain without snapshots")
    os.remove(place)
    os.rename(place + ".away", place)
    order(a, "nodes/b/undrain")
    until("the return of b", 120, lambda: shared([a, b]))
    until("a snapshot", 60, lambda: order(a, "snapshots/create"))
    os.rename(place, place + ".away")
    open(place, "w").close()
    b.kill()
    until("a node that waits for its snapshots", 120, lambda: "new rows wait for a snapshot" in warnings(a))
    until("the recovery among the moves", 120, lambda: "the cluster is recovering" in a.command("admin", "moves"))
    keys = itertools.cycle(range(100))
    until("a row of the surviving shard", 120,
          lambda: b'"times":1' in a.request("GET", f"/views/seen?key={next(keys)}", timeout=1)[2])
    os.remove(place)
    os.rename(place + ".away", place)
    until("the work after the folder is back", 120, lambda: shared([a]))
    push()
    check_rows([a], "a folder that was away")
    if "recovering" in warnings(a):
        sys.exit(f"moves: after the recovery, the status says: {warnings(a)}")
    if (rows := a.sql("SELECT n FROM old_sum")) != [{"n": 7}]:
        sys.exit(f"moves: the view of deleted records has {rows}")


def main():
    with tempfile.TemporaryDirectory() as folder, members(folder, "abc") as (a, b, c):
        pusher, push = begin(a)
        for name, change, after in (("b joins", b.start, [a, b]), ("c joins", c.start, [a, b, c]), ("b dies", b.kill, [a, c]),
                                    ("c leaves", c.stop, [a])):
            push()
            until("a snapshot", 60, lambda: order(a, "snapshots/create"))
            push()
            kept = metric(a, "coordination_tables_kept_total")
            starts = count(a.log_path, "begins from a snapshot")
            change()
            until(name, 120, lambda after=after: shared(after))
            push()
            check(after, pusher.acknowledged, name)
            steps = [step["step"] for step in json.loads(a.request("GET", "/admin/v1/recovery")[2])["steps"]]
            if ("detect" in steps) != (name == "b dies"):
                sys.exit(f"moves: {name}: the recovery has the steps {steps}")
            if name == "b dies" and metric(a, "coordination_tables_kept_total") <= kept:
                sys.exit(f"moves: {name}: a has read all its state from the snapshot")
            if name != "b dies" and count(a.log_path, "begins from a snapshot") != starts:
                sys.exit(f"moves: {name}: the nodes have gone back to a snapshot")
            for node in after:
                for key in range(0, 300, 7):
                    rows = until("a row", 60, lambda node=node, key=key: [node.sql(f"SELECT times FROM seen WHERE id = {key}")])
                    if rows != [[{"times": 1}]]:
                        sys.exit(f"moves: {name}: {node.name} finds {rows} for the key {key}")
        without_replay(a, b, folder, push, lambda nodes, name: check(nodes, pusher.acknowledged, name))
    with tempfile.TemporaryDirectory() as folder, members(folder, "abc") as nodes:
        twice_from_one_snapshot(*nodes)


if __name__ == "__main__":
    main()
