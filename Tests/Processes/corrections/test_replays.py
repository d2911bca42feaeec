"""A partial replay builds only its slice, and gives the rows of a whole one. Plain Python says what these are."""

import collections
import contextlib
import datetime
import json
import os
import re
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest

from testbed.node import Refused
from testbed.support import until

pytestmark = pytest.mark.seconds(30)
START = datetime.datetime(2024, 1, 1)
TABLES = """
CREATE TABLE sales (shop int, item int, amount int, at timestamp) WITH (event_time = 'at', lateness = '1 minute', partitions = 1);
CREATE TABLE shops (shop int PRIMARY KEY, region int);
"""
VIEWS = {
    "totals": "SELECT shop, sum(amount) AS total, count(DISTINCT item) AS items FROM sales GROUP BY shop",
    "joined": "SELECT s.shop, region, amount FROM sales s LEFT JOIN shops USING (shop)",
    "best": "SELECT shop, amount FROM (SELECT *, row_number() OVER (PARTITION BY shop ORDER BY amount DESC) AS n FROM sales) t WHERE n = 1",
    "hourly": "SELECT window_start, sum(amount) AS total FROM tumble(sales, at, INTERVAL '1 hour') GROUP BY window_start",
}


def sale(number):
    return {"shop": number % 100, "item": number % 7, "amount": number, "at": str(START + datetime.timedelta(minutes=3 * number))}


def expected(sales):
    shops, hours = collections.defaultdict(list), collections.Counter()
    for row in sales:
        shops[row["shop"]].append(row)
        hours[row["at"][:13] + ":00:00"] += row["amount"]
    return {
        "totals": sorted((shop, sum(r["amount"] for r in rows), len({r["item"] for r in rows})) for shop, rows in shops.items()),
        "joined": sorted((row["shop"], row["shop"] % 5, row["amount"]) for row in sales),
        "best": sorted((shop, max(r["amount"] for r in rows)) for shop, rows in shops.items()),
        "hourly": sorted(hours.items()),
    }


def fill(node, count):
    node.sql(TABLES + "".join(f"CREATE MATERIALIZED VIEW {name} AS {query};" for name, query in VIEWS.items()))
    node.sql("INSERT INTO shops SELECT n, n % 5 FROM generate_series(0, 99) n")
    sales = [sale(number) for number in range(count)]
    for first in range(0, count, count // 100):
        token = node.append("sales", sales[first:first + count // 100])["token"]
    check(node, sales, token)
    return sales


def check(node, sales, token=None):
    for view, rows in expected(sales).items():
        assert sorted(tuple(row.values()) for row in node.sql(f"TABLE {view}", after=token)) == rows, view


def go_on(node, sales):
    """Later records meet the state that the replay has left."""
    more = [sale(number) for number in range(len(sales), len(sales) + 100)]
    sales += more
    check(node, sales, [node.append("sales", more[first:first + 20])["token"] for first in range(0, 100, 20)])


def replay(node, text):
    report = node.sql(f"REPLAY {text}")[0]
    assert (report["replayed"], report["rows_removed"], report["rows_added"]) == ("slice", 0, 0), text
    return report


def replay_slices(node):
    for view in ["totals", "joined", "best"]:
        report = replay(node, f"{view} WHERE shop = 7")
        assert 0 < report["entries_built"] <= report["entries"] * 0.05, view
    report = replay(node, "hourly FROM '2024-01-02 10:00' TO '2024-01-02 11:00'")
    assert 0 < report["records_read"] <= report["records"] * 0.05


@pytest.mark.parametrize("count", [2000, 200_000])
def test_a_slice_is_built_alone(bare, count):
    sales = fill(bare.start(), count)
    replay_slices(bare)
    replay(bare, "joined WHERE amount < 50")
    replay(bare, "totals WHERE shop < 3 AND total > 0")
    go_on(bare, sales)
    status, _, body = bare.request("POST", "/admin/v1/views/best/replay?" + urllib.parse.urlencode({"where": "shop = 1"}))
    assert (status, json.loads(body)["replayed"]) == (200, "slice")
    assert "slice" in bare.command("replay", "totals", "--where", "shop = 2")
    last = bare.sql("SHOW RELEASES")[-1]
    assert (last["state"], last["source"]) == ("replayed", "REPLAY totals")
    for text in ["sales", "totals WHERE nothing = 1", "totals WHERE random() < 0.5", "hourly FROM '2024-02-01' TO '2024-01-01'"]:
        with pytest.raises(Refused):
            bare.sql(f"REPLAY {text}")


def test_slices_on_two_nodes_and_after_a_kill(cluster):
    first, second = cluster.start(2)
    sales = fill(first, 2000)
    replay_slices(second)
    replay(first, "totals WHERE shop = 8")
    go_on(second, sales)
    first.request("POST", "/admin/v1/snapshots/create")
    for member in (first, second):
        member.kill()
    for member in (first, second):
        member.start()
    cluster.settle()
    replay_slices(first)
    go_on(first, sales)


def test_a_replay_that_is_killed_does_not_hold_up_releases(bare):
    bare.start().sql("""CREATE TABLE t (k int); CREATE MATERIALIZED VIEW v AS SELECT k % 9 AS k, count(*) FROM t GROUP BY 1;
                        INSERT INTO t SELECT generate_series(1, 90000); TABLE v""")
    with ThreadPoolExecutor() as pool:
        pool.submit(bare.sql, "REPLAY v WHERE k = 1")
        until("its record", lambda: bare.sql("SHOW RELEASES"))
        bare.kill()
    bare.start()
    until("its end", lambda: bare.sql("SHOW RELEASES")[-1]["state"] in ("discarded", "replayed"))
    replay(bare, "v WHERE k = 2")


def test_a_replay_that_cannot_be_narrowed_is_whole(bare):
    sales = fill(bare.start(), 200)
    for text in ["totals", "totals WHERE total > 5"]:
        assert bare.sql(f"REPLAY {text}")[0]["replayed"] == "whole"
    go_on(bare, sales)


def flip(node, number):
    """Flips a bit wherever the node's memory has this number."""
    with open(f"/proc/{node.process.pid}/maps") as maps, open(f"/proc/{node.process.pid}/mem", "r+b", buffering=0) as memory:
        for line in maps.read().splitlines():
            start, end = (int(part, 16) for part in line.split()[0].split("-"))
            if line.split()[1] != "rw-p" or end - start > 1 << 28:
                continue
            with contextlib.suppress(OSError):
                for found in re.finditer(re.escape(number.to_bytes(8, "little")), os.pread(memory.fileno(), end - start, start)):
                    os.pwrite(memory.fileno(), (number ^ 256).to_bytes(8, "little"), start + found.start())


def test_a_replay_mends_wrong_state(bare):
    bare.start().sql("CREATE TABLE t (k int, v bigint); CREATE MATERIALIZED VIEW v AS SELECT k, max(v) AS most FROM t GROUP BY k")
    number = 0x1234_5678_9ABC_DE01

    def most(*values):
        token = bare.append("t", [{"k": key, "v": value} for key, value in values])["token"]
        return [tuple(row.values()) for row in bare.sql("SELECT * FROM v ORDER BY k", after=token)]

    assert most((1, number), (2, 5)) == [(1, number), (2, 5)]
    flip(bare, number)
    assert most((2, 6)) == [(1, number ^ 256), (2, 6)]
    report = bare.sql("REPLAY v WHERE k = 1")[0]
    assert (report["rows_removed"], report["rows_added"]) == (1, 1)
    assert most((2, 7)) == [(1, number), (2, 7)]
    assert most((1, number + 1)) == [(1, number + 1), (2, 7)]
