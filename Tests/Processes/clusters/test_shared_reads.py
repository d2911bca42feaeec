"""Several workers read one partition, and the rows are those of a single reader."""

import json
import random
from collections import Counter
from datetime import datetime, timedelta

import pytest

from testbed import admin
from testbed.support import until

# An append is never cut, so an epoch with so many records is shared on any machine.
COUNT = 70_000
TIMED = "event_time = 'at', lateness = '30 seconds'"


def stamp(seconds):
    return (datetime.fromisoformat("2020-01-01") + timedelta(seconds=seconds)).isoformat()


def start(cluster, workers):
    for count in workers:
        member = cluster.add()
        member.workers = count
        member.start()
    cluster.settle()
    return cluster.members


def push(node, topic, rows):
    node.sql("SELECT 1", after=node.append(topic, rows)["token"])


def test_all_nodes_read_one_partition(cluster):
    a, *_ = nodes = start(cluster, [1, 1, 1])
    a.sql("CREATE TABLE notes (id int, note text) WITH (partitions = 1); CREATE MATERIALIZED VIEW copies AS SELECT * FROM notes")
    push(a, "notes", [{"id": id, "note": f"{id:0100}"} for id in range(COUNT)])
    # These rows stay on the worker that has read them.
    until("rows on each node", lambda: all(admin.metric(node, 'memory_kept_bytes{kind="views"}') > 100 * COUNT / 4 for node in nodes))
    for first in range(COUNT, 2 * COUNT, COUNT // 10):
        push(a, "notes", [{"id": id} for id in range(first, first + COUNT // 10)])
    [replay] = a.sql("REPLAY copies WHERE id > 5")
    assert (replay["rows_removed"], replay["rows_added"]) == (0, 0)
    assert a.sql("SELECT count(*) AS n, count(DISTINCT id) AS ids FROM copies") == [{"n": 2 * COUNT, "ids": 2 * COUNT}]


@pytest.mark.parametrize("workers", [[4], [1, 2, 1]], ids=["threads", "nodes"])
def test_the_same_records_are_late(cluster, workers):
    a, *_ = start(cluster, workers)
    query = "SELECT k, count(*) AS n, sum(100 / k) AS x FROM events GROUP BY 1"
    a.sql(f"CREATE TABLE events (k int, at timestamp, note text) WITH (partitions = 1, {TIMED}); CREATE MATERIALIZED VIEW live AS {query}")
    chance, highest, counts, refused = random.Random(1), -1, Counter(), Counter()
    for first in range(0, 3 * COUNT, COUNT):
        rows = []
        for number in range(first, first + COUNT):
            # A leap makes records of the next reader late.
            time = number + (20_000 if number % 45_000 == 15_000 else chance.randrange(40))
            row = {"k": "bad" if number % 999 == 0 else number % 101, "at": stamp(time), "note": "unread", "extra": 1}
            rows.append(row)
            if row["k"] == "bad" or time < highest - 30:
                refused["malformed" if row["k"] == "bad" else "late"] += 1
            else:
                counts[row["k"]] += 1
                highest = max(highest, time)
        push(a, "events", rows)
    a.sql(f"CREATE MATERIALIZED VIEW replayed AS {query.replace('100', '200')}")
    for view in ("live", "replayed"):
        assert {row["k"]: row["n"] for row in a.sql(f"TABLE {view}")} == {k: n for k, n in counts.items() if k}
        assert a.sql(f"SELECT count(*) FROM {view}.dead") == [{"count": counts[0]}]
    assert {row["reason"]: row["count"] for row in a.sql("SELECT reason, count(*) FROM events.dead GROUP BY 1")} == refused
    totals = {"records": 3 * COUNT, "applied": counts.total(), **refused}
    until("the counters", lambda: a.sql("SELECT records, applied, late, malformed FROM dataprism.sources") == [totals])


@pytest.mark.parametrize(("workers", "options"), [([4], "partitions = 1"), ([1, 2, 2], f"partitions = 2, {TIMED}")], ids=["threads", "nodes"])
def test_a_key_keeps_its_order(cluster, workers, options):
    a, *_ = start(cluster, workers)
    a.sql(f"CREATE TABLE stock (id int PRIMARY KEY, n int, at timestamp) WITH ({options})")
    chance, stock = random.Random(1), {}
    for first in range(0, 2 * COUNT, COUNT):
        rows = []
        for number in range(first, first + COUNT):
            id, is_deleted = chance.randrange(9000), chance.random() < 0.3
            stock[id] = None if is_deleted else number
            rows.append({"id": id, "_deleted": True} if is_deleted else {"id": id, "n": number, "at": stamp(number)})
        push(a, "stock", rows)
        assert {row["id"]: row["n"] for row in a.sql("TABLE stock")} == {id: n for id, n in stock.items() if n is not None}


def test_a_replay_finds_the_same_origins_and_versions(cluster):
    [a] = start(cluster, [4])
    a.sql(f"""CREATE TABLE rates (id int PRIMARY KEY, rate int, at timestamp) WITH (partitions = 1, {TIMED});
              CREATE TABLE orders (id int, at timestamp) WITH (partitions = 1, {TIMED})""")
    query = "SELECT o.id, count(*) AS n, sum(rate) AS total FROM orders o JOIN rates FOR SYSTEM_TIME AS OF o.at r ON o.id = r.id GROUP BY 1"
    a.sql(f"CREATE MATERIALIZED VIEW live AS {query}")
    chance = random.Random(1)
    # One worker reads such small pushes.
    for turn in range(20):
        rows = [{"id": chance.randrange(50), "rate": number, "at": stamp(number + chance.randrange(60))} for number in range(3000 * turn, 3000 * (turn + 1))]
        push(a, "rates", [{"id": row["id"], "_deleted": True} if chance.random() < 0.1 else row for row in rows])
        orders = [{"id": row["id"], "at": stamp(row["rate"] // (1 + turn % 3) + chance.randrange(60))} for row in rows]
        answer = a.request("POST", f"/topics/orders/records?origin=o{turn % 3}", "\n".join(map(json.dumps, orders)))[2]
        a.sql("SELECT 1", after=json.loads(answer)["token"])
    wanted = a.sql("TABLE live ORDER BY id")
    assert len(wanted) == 50
    a.sql(f"DROP MATERIALIZED VIEW live; CREATE MATERIALIZED VIEW replayed AS {query}")
    assert a.sql("TABLE replayed ORDER BY id") == wanted
