"""Amendments of tables without a key, and orders for dead letters. PostgreSQL says what UPDATE and DELETE must do."""

import collections
import json
import re
from pathlib import Path

import psycopg
import pytest
from postgres_client import connect
from support import until

pytestmark = pytest.mark.seconds(30)
COLUMNS = "sales (shop int, amount int, at timestamp)"
OPTIONS = "WITH (event_time = 'at', lateness = '1 minute', partitions = 1)"
VIEWS = {
    "totals": "SELECT shop, sum(amount) AS total FROM sales GROUP BY shop",
    "hourly": "SELECT date_trunc('hour', at) AS hour, count(*) AS n, max(amount) AS most FROM sales GROUP BY 1",
    "pairs": "SELECT a.shop, count(*) AS n FROM sales a JOIN sales b ON a.shop = b.shop AND a.amount < b.amount GROUP BY 1",
}


def rows(db, query):
    return sorted(db.execute(query).fetchall())


def letters(db, table="sales"):
    return [reason for _, reason in rows(db, f"SELECT _offset, reason FROM {table}.dead")]


def push(node, *records):
    node.sql("SELECT 1 FROM sales LIMIT 1", after=node.append("sales", list(records))["token"])


def sale(amount, at):
    return {"shop": 1, "amount": amount, "at": f"2024-01-01 {at}"}


def test_amendments_do_what_postgres_does(bare, db, postgres):
    with psycopg.connect(postgres, autocommit=True) as real:
        real.execute(f"CREATE TABLE {COLUMNS}")
        db.execute(f"CREATE TABLE {COLUMNS} {OPTIONS}")
        for name, query in VIEWS.items():
            real.execute(f"CREATE VIEW {name} AS {query}")
            db.execute(f"CREATE MATERIALIZED VIEW {name} AS {query}")

        def compare(ours):
            for name in ["sales", *VIEWS]:
                assert rows(ours, f"TABLE {name}") == rows(real, f"TABLE {name}"), name

        def both(text):
            ours, theirs = db.execute(text), real.execute(text)
            assert ours.statusmessage == theirs.statusmessage
            if theirs.description:
                assert sorted(ours.fetchall()) == sorted(theirs.fetchall())
            compare(db)

        def insert(first, last):
            both(f"INSERT INTO sales SELECT n % 100, n, TIMESTAMP '2024-01-01' + n * INTERVAL '5 min' FROM generate_series({first}, {last}) n")

        insert(0, 499)
        both("DELETE FROM sales WHERE shop = 7 RETURNING amount")
        both("UPDATE sales SET shop = 8, amount = -amount, at = at - INTERVAL '1 day' WHERE shop = 9 RETURNING *")
        both("UPDATE sales SET amount = amount + 1 WHERE shop = 8")
        both("DELETE FROM sales WHERE false")
        insert(500, 599)
        with pytest.raises(psycopg.errors.DependentObjectsStillExist):
            db.execute("UNDO AMENDMENT 2 OF sales")
        db.execute("DELETE FROM sales WHERE shop < 50")
        db.execute("UNDO AMENDMENT 4 OF sales")
        compare(db)
        db.execute("BEGIN; DELETE FROM sales; ROLLBACK")
        assert rows(db, "SELECT number, kind, voided FROM dataprism.amendments") == [(1, "delete", 5), (2, "update", 5), (3, "update", 10)]
        both("TRUNCATE sales")
        insert(0, 99)
        both("DELETE FROM sales WHERE shop = 1")
        bare.kill()
        with connect(bare.start()) as again:
            compare(again)


def test_late_records_and_corrections_count_once(bare, db):
    db.execute(f"CREATE TABLE {COLUMNS} {OPTIONS}")
    db.execute("CREATE MATERIALIZED VIEW hourly AS SELECT window_start, sum(amount) FROM tumble(sales, at, INTERVAL '1 hour') GROUP BY 1")
    push(bare, sale(1, "01:00"), sale(2, "09:00"), sale(4, "01:30"), sale(8, "02:30"), sale("x", "01:10"))
    assert letters(db) == ["late", "late", "malformed"]
    for statement, sums in [
        ("BACKFILL sales FROM '2024-01-01 01:00' TO '2024-01-01 02:00'", [5, 2]),
        ("RETRY DEAD LETTERS OF sales", [5, 8, 2]),
        ("""CORRECT DEAD LETTERS OF sales SET record = replace(record, '"x"', '16')""", [21, 8, 2]),
    ]:
        assert [db.execute(statement).statusmessage.split()[1] for _ in range(2)] == ["1", "0"]
        assert [total for _, total in rows(db, "TABLE hourly")] == sums
    push(bare, sale(32, "01:40"))
    assert letters(db) == ["late"]


def test_a_dismissed_letter_never_counts(bare, db):
    db.execute(f"CREATE TABLE {COLUMNS} {OPTIONS}")
    push(bare, sale(1.5, "01:00"), sale("x", "01:00"), sale(2, "01:00"))
    assert db.execute("DISMISS DEAD LETTERS OF sales WHERE _offset = 0").statusmessage == "DISMISS 1"
    assert letters(db) == ["malformed"]
    assert db.execute("DISMISS DEAD LETTERS OF sales WHERE _offset = 0").statusmessage == "DISMISS 0"
    db.execute("SET recreated_tables = restored")
    db.execute("DROP TABLE sales")
    db.execute(f"CREATE TABLE sales (shop int, amount numeric, at timestamp) {OPTIONS}")
    assert rows(db, "SELECT amount FROM sales") == [(2,)]
    bare.kill()
    with connect(bare.start()) as again:
        assert (rows(again, "SELECT amount FROM sales"), letters(again)) == ([(2,)], ["malformed"])
    assert "malformed" in bare.command("dead-letters", "list", "sales")
    assert bare.request("POST", "/admin/v1/tables/sales/dead-letters/dismiss")[0] == 200
    assert bare.sql("TABLE sales.dead") == []


def test_an_amendment_builds_its_keys_and_sinks_follow(cluster, folder):
    first, second = cluster.start(2)
    first.sql(f"""CREATE TABLE {COLUMNS} {OPTIONS}; CREATE MATERIALIZED VIEW totals AS {VIEWS["totals"]};
                  CREATE SINK out FROM totals WITH (connector = 'file', path = '{folder}/out', interval = '50 milliseconds')""")
    totals = {shop: 0 for shop in range(200)}

    def check(node):
        """Adds a row to each shop. Then the view and the sink's folded changes must have the sums."""
        token = node.append("sales", [{**sale(shop, "01:00"), "shop": shop} for shop in totals])["token"]
        for shop in totals:
            totals[shop] += shop
        assert {row["shop"]: row["total"] for row in node.sql("TABLE totals", after=token)} == totals

        def folded():
            weights = collections.Counter()
            for path in sorted((folder / "out").glob("out-*.ndjson")):
                for row in map(json.loads, path.read_text().splitlines()):
                    weights[row["shop"], row["total"]] += -1 if row.get("_deleted") else 1
            return {row: weight for row, weight in weights.items() if weight}
        until("the sink's rows", lambda: folded() == dict.fromkeys(totals.items(), 1))

    check(first)
    second.sql("UPDATE sales SET amount = 1000 WHERE shop IN (5, 6)")
    totals[5] = totals[6] = 1000
    check(second)
    logs = "".join(Path(member.log_path).read_text() for member in (first, second))
    built, entries = (int(re.findall(rf"slice was joined.*\b{name}\W+(\d+)", logs)[0]) for name in ("built", "entries"))
    assert 0 < built <= entries * 0.05
    for member in (first, second):
        member.kill()
    for member in (first, second):
        member.start()
    cluster.settle()
    check(first)
