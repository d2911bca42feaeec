"""Amendments of tables without a key, and orders for dead letters. PostgreSQL says what UPDATE and DELETE must do."""

import collections
import contextlib
import datetime
import json
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg
import pytest

from testbed.node import Refused
from testbed.postgres_client import connect
from testbed.stand_ins import Server
from testbed.support import until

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
        assert rows(db, "SELECT number FROM dataprism.amendments WHERE kind = 'truncate'") == [(5,)]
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
    db.execute("DROP TABLE sales")
    db.execute(f"CREATE TABLE sales (shop int, amount numeric, at timestamp) {OPTIONS.removesuffix(')')}, topic = 'sales')")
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
                  CREATE SINK out FROM totals WITH (connector = 'file', path = '{folder}', interval = '50 milliseconds')""")
    totals = {shop: 0 for shop in range(200)}

    def check(node):
        """Adds a row to each shop. Then the view and the sink's folded changes must have the sums."""
        token = node.append("sales", [{**sale(shop, "01:00"), "shop": shop} for shop in totals])["token"]
        for shop in totals:
            totals[shop] += shop
        assert {row["shop"]: row["total"] for row in node.sql("TABLE totals", after=token)} == totals

        def folded():
            lines = [line for path in sorted(folder.glob("out-*.ndjson")) for line in path.read_text().splitlines()]
            last = {row["shop"]: row for row in map(json.loads, lines)}
            return {shop: row["total"] for shop, row in last.items() if not row.get("_deleted")}
        until("the sink's rows", lambda: folded() == totals)

    check(first)
    second.sql("UPDATE sales SET amount = 1000 WHERE shop IN (5, 6)")
    second.sql("DELETE FROM sales WHERE shop = 7")
    totals[5] = totals[6] = 1000
    del totals[7]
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


def test_an_amendment_of_a_time_reads_its_part_of_the_log(cluster):
    [node] = cluster.start(1)
    node.sql(f"CREATE TABLE {COLUMNS} {OPTIONS}; CREATE MATERIALIZED VIEW hourly AS {VIEWS['hourly']}")
    for hour in range(200):
        at = str(datetime.datetime(2024, 1, 1) + datetime.timedelta(hours=hour))
        node.append("sales", [{"shop": shop, "amount": shop, "at": at} for shop in range(20)])
    push(node, sale(77, "05:30"), sale(88, "20:30"), sale("x", "01:00"))
    node.sql("BACKFILL sales FROM '2024-01-01 05:00' TO '2024-01-01 06:00'")
    node.sql("UPDATE sales SET amount = 99 WHERE at = '2024-01-03 02:00' AND shop = 3")
    reads = [int(count) for count in re.findall(r"slice was joined.*\bread\W+(\d+)", Path(node.log_path).read_text())]
    assert len(reads) == 2 and all(0 < count <= 4000 * 0.05 for count in reads)
    assert node.sql("REPLAY hourly FROM '2024-01-01 05:00' TO '2024-01-01 06:00'")[0]["rows_removed"] == 0
    found = [(row["n"], row["most"]) for row in node.sql("SELECT * FROM hourly ORDER BY hour")]
    assert found == [{5: (21, 77), 50: (20, 99)}.get(hour, (20, 19)) for hour in range(200)]
    assert [row["reason"] for row in node.sql("SELECT reason FROM sales.dead ORDER BY _offset")] == ["late", "malformed"]


SHAPES = {
    "lefts": "SELECT s.shop, amount, region FROM sales s LEFT JOIN shops USING (shop)",
    "regions": "SELECT region, sum(amount) AS total FROM sales JOIN shops USING (shop) GROUP BY region",
    "quiet": "SELECT shop FROM shops p WHERE NOT EXISTS (SELECT 1 FROM sales s WHERE s.shop = p.shop AND amount > 150)",
    "fulls": "SELECT shop, amount, region FROM sales FULL JOIN shops USING (shop)",
    "running": "SELECT shop, amount, sum(amount) OVER (PARTITION BY shop ORDER BY amount) AS total FROM sales",
    "tops": "SELECT shop, amount FROM (SELECT *, rank() OVER (PARTITION BY shop ORDER BY amount DESC) AS n FROM sales) t WHERE n <= 2",
    "kinds": "SELECT shop, count(DISTINCT amount % 7) AS n, min(amount) AS least FROM sales GROUP BY ROLLUP (shop)",
    "unions": "SELECT shop, count(*) AS n FROM (SELECT shop FROM sales UNION ALL SELECT amount % 20 FROM sales) t GROUP BY shop",
    "sums": "SELECT shop, amount % 3 AS rest, sum(amount) AS total FROM sales GROUP BY 1, 2",
    "over_sums": "SELECT shop, max(total) AS most FROM sums GROUP BY shop",
    "near": "SELECT a.shop, a.amount, b.amount AS other FROM sales a JOIN sales b ON a.shop = b.shop AND b.at BETWEEN a.at AND a.at + INTERVAL '2 hours'",
}
# PostgreSQL has no such functions, so a query over the table says what these must have.
WINDOWS = {
    "hops": "SELECT shop, window_start, sum(amount) AS total FROM hop(sales, at, INTERVAL '1 hour', INTERVAL '3 hours') GROUP BY 1, 2",
    "visits": "SELECT shop, window_start, count(*) AS n FROM session(sales PARTITION BY shop, at, INTERVAL '2 hours') GROUP BY 1, 2",
    "recent": "SELECT shop, amount FROM sales WHERE at > now() - INTERVAL '30000 days'",
}


def test_slices_of_many_plans(cluster, postgres):
    node = cluster.add()
    node.workers = 2
    node.start()
    cluster.settle()
    with psycopg.connect(postgres, autocommit=True) as real, connect(node) as db:
        real.execute(f"CREATE TABLE {COLUMNS}; CREATE TABLE shops (shop int PRIMARY KEY, region int)")
        db.execute(f"CREATE TABLE {COLUMNS} {OPTIONS.replace('= 1)', '= 2)')}; CREATE TABLE shops (shop int PRIMARY KEY, region int)")
        real.execute(";".join(f"CREATE VIEW {name} AS {query}" for name, query in SHAPES.items()))
        db.execute(";".join(f"CREATE MATERIALIZED VIEW {name} AS {query}" for name, query in (SHAPES | WINDOWS).items()))

        def both(text):
            assert db.execute(text).statusmessage == real.execute(text).statusmessage
            for name in SHAPES | WINDOWS:
                expected = real.execute(f"TABLE {name}") if name in SHAPES else db.execute(WINDOWS[name])
                assert collections.Counter(db.execute(f"TABLE {name}")) == collections.Counter(expected), (text, name)

        def insert(first):
            both(f"INSERT INTO sales SELECT n % 20, n, TIMESTAMP '2024-01-01' + n * INTERVAL '5 min' FROM generate_series({first}, {first + 99}) n")

        both("INSERT INTO shops SELECT n, n % 4 FROM generate_series(2, 24) n")
        insert(0)
        insert(100)
        both("DELETE FROM sales WHERE shop = 7 AND amount > 100")
        both("UPDATE sales SET shop = 22, at = at - INTERVAL '3 hours' WHERE amount IN (41, 163)")
        assert Path(node.log_path).read_text().count("a slice was joined") == 2
        insert(200)
        for name in SHAPES | WINDOWS:
            for condition in ["WHERE region = 1"] if name == "regions" else ["WHERE shop IN (3, 22)"] + (name == "hops") * ["FROM '2024-01-01 22:00'"]:
                report = db.execute(f"REPLAY {name} {condition}").fetchone()
                assert report[0] == "whole" or report[-2:] == (0, 0), name
        both("UPDATE shops SET region = region + 1 WHERE shop % 2 = 1")
        insert(300)


def test_trimmed_records_refuse_and_a_kill_does_not_stop_it(cluster):
    [node] = cluster.start(1)
    node.sql(f"CREATE TABLE {COLUMNS} {OPTIONS}; CREATE MATERIALIZED VIEW totals AS {VIEWS['totals']}")
    node.sql("INSERT INTO sales SELECT n % 100, 1, '2024-01-01' FROM generate_series(0, 29999) n")
    with ThreadPoolExecutor() as pool:
        pool.submit(node.sql, "DELETE FROM sales WHERE shop > 0")
        until("the release", lambda: "DELETE" in json.dumps(node.sql("SHOW RELEASES")))
        node.kill()
    node.start()
    until("the amendment", lambda: node.sql("TABLE totals") == [{"shop": 0, "total": 300}])
    push(node, {"shop": 0, "amount": 5, "at": "2024-01-01"})
    until("the trim", lambda: node.request("POST", "/admin/v1/snapshots/create")[0]
          == node.request("POST", "/admin/v1/topics/sales/trim?partition=0&below=30000")[0] == 200)
    with pytest.raises(Refused, match="totals"):
        node.sql("UPDATE sales SET amount = 6")
    assert node.sql("TABLE totals") == [{"shop": 0, "total": 305}]
    node.sql("SET accept_loss = on; UPDATE sales SET amount = 6")
    assert node.sql("TABLE totals") == [{"shop": 0, "total": 6}]
    last = node.sql("SELECT max(number) AS n FROM dataprism.amendments")[0]["n"]
    node.sql(f"SET accept_loss = on; UNDO AMENDMENT {last} OF sales")
    assert node.sql("TABLE totals") == [{"shop": 0, "total": 5}]


def test_an_amendment_outlives_the_coordinator_and_all_nodes_see_it(cluster):
    nodes = cluster.start(3)
    nodes[0].sql("""CREATE TABLE t (k int, v int); CREATE MATERIALIZED VIEW v AS SELECT k, sum(v) AS total FROM t GROUP BY k;
                    INSERT INTO t SELECT n % 20, 1 FROM generate_series(1, 2000) n""")
    name = until("the coordinator", lambda: nodes[0].cluster()["coordinator"])
    asked, third, coordinator = sorted(nodes, key=lambda node: node.name == name)

    def total(node):
        return until("an answer", lambda: node.sql("SELECT total FROM v WHERE k = 7"))[0]["total"]

    with ThreadPoolExecutor() as pool:
        update = pool.submit(asked.sql, "UPDATE t SET v = v + 1 WHERE k = 7", timeout=600)
        until("the release", lambda: "UPDATE" in json.dumps(asked.sql("SHOW RELEASES")))
        coordinator.kill()
        # A client that is told to try again would add 2.
        assert update.result()[0] == {"result": "UPDATE 100"}
    assert [total(third), total(asked)] == [200, 200]


def test_a_table_with_a_key_takes_corrections(bare, db):
    db.execute("CREATE TABLE sales (shop int PRIMARY KEY, amount int, at timestamp)")
    push(bare, sale("x", "01:00"))
    assert [db.execute("""CORRECT DEAD LETTERS OF sales SET record = replace(record, '"x"', '3')""").statusmessage for _ in range(2)] == [
        "CORRECT 1", "CORRECT 0"]
    assert (rows(db, "SELECT shop, amount FROM sales"), letters(db)) == ([(1, 3)], [])


def test_amendments_at_once_wait_for_each_other_and_none_is_lost(bare):
    bare.start().sql("""CREATE TABLE a (id int); CREATE TABLE b (id int);
        CREATE MATERIALIZED VIEW v AS SELECT id, count(*) AS n FROM (TABLE a UNION ALL TABLE b) u GROUP BY id;
        INSERT INTO a VALUES (1), (2), (3), (4); INSERT INTO b VALUES (1), (2), (3), (4)""")
    with ThreadPoolExecutor(6) as pool:
        list(pool.map(lambda s: until(s, lambda: bare.sql(s) is not None),
                      [f"DELETE FROM {table} WHERE id = {n}" for table in "ab" for n in (1, 2, 3)]))
    assert bare.sql("TABLE v") == [{"id": 4, "n": 2}]


def test_an_amendment_finds_what_another_client_has_just_sent(bare):
    bare.start().sql("CREATE TABLE t (id int); CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t")
    for number in range(8):
        bare.append("t", [{"id": -1}] * 2000 + [{"id": number}])
        assert bare.sql(f"DELETE FROM t WHERE id = {number}")[0] == {"result": "DELETE 1"}


def test_fields_without_a_column_outlast_updates_and_corrections(bare):
    bare.start().sql("CREATE TABLE t (id int, amount int)")
    bare.append("t", [{"id": 1, "AMOUNT": 1, "note": 'a "b"', "tags": {"x": [1, 2]}}, {"id": 2, "amount": "x", "note": "c"}, {"id": 3}])
    for statement in ("UPDATE t SET amount = 5", "UPDATE t SET amount = NULL WHERE id = 1",
                      """CORRECT DEAD LETTERS OF t SET record = replace(record, '"x"', '2')""", "ALTER TABLE t ADD note text, ADD tags jsonb"):
        bare.sql(statement)
    assert [tuple(row.values()) for row in bare.sql("SELECT id, amount, note, tags::text FROM t ORDER BY id")] == [
        (1, None, 'a "b"', '{"x": [1, 2]}'), (2, 2, "c", None), (3, 5, None, None)]


@pytest.mark.parametrize("count", [3000, 150_000])
def test_an_amendment_holds_only_its_rows_twice(bare, count):
    bare.environment = bare.environment | {"DATAPRISM_LOG_LEVEL": "info"}
    db = connect(bare.start())
    db.execute("CREATE TABLE t (k int, v int); CREATE MATERIALIZED VIEW v AS SELECT k, v, repeat(md5(v::text), 16) AS text FROM t")
    db.execute(f"CREATE INDEX ON v (v); INSERT INTO t SELECT n % 100, n FROM generate_series(1, {count}) n")
    queries = ["SELECT count(*), sum(v) FROM v", "SELECT k FROM v WHERE v = 107", "SELECT k FROM v WHERE v = 108"]
    with connect(bare) as early:
        early.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        before = [rows(early, query) for query in queries]
        db.execute("DELETE FROM t WHERE k = 7")
        # It is answered from the rows that both versions share, unless the old one is gone already.
        with contextlib.suppress(psycopg.errors.SerializationFailure, psycopg.errors.UndefinedTable):
            assert [rows(early, query) for query in queries] == before
            until("the old version's end", lambda: rows(early, queries[0]) != before[0])
            pytest.fail("the transaction has seen the new rows")
    twice, entries = (int(re.findall(rf"slice was joined.*\b{name}\W+(\d+)", Path(bare.log_path).read_text())[0]) for name in ("built", "entries"))
    assert 0 < twice <= entries * 0.05
    db.execute("INSERT INTO t VALUES (7, 107)")
    expected = [rows(db, query.replace("FROM v", "FROM t")) for query in queries]
    assert [rows(db, query) for query in queries] == expected
    db.close()
    bare.command("snapshot", "create")
    bare.kill()
    with connect(bare.start()) as again:
        assert [rows(again, query) for query in queries] == expected


def test_staged_and_former_versions_follow_an_amendment(bare, folder):
    def stage(least, table="t (id int)", more=""):
        bare.sql(f"""STAGE RELEASE $$CREATE TABLE {table}; CREATE MATERIALIZED VIEW v AS SELECT id FROM t WHERE id >= {least};
                     CREATE VIEW plain AS TABLE v; CREATE MATERIALIZED VIEW n AS SELECT count(*) FROM plain; {more}
                     CREATE SINK out FROM v WITH (connector = 'file', path = '{folder}', interval = '50 milliseconds')$$ WITH (file = 'p.sql')""")

    def ids(name):
        return until(name, lambda: [row["id"] for row in bare.sql(f"SELECT id FROM {name} ORDER BY id")])

    def written():
        lines = [json.loads(line) for path in folder.glob("out-*.ndjson") for line in path.read_text().splitlines()]
        return [id for id in range(7) if sum(-1 if line.get("_deleted") else 1 for line in lines if line["id"] == id)]

    bare.start()
    stage(1)
    bare.sql("SWITCH RELEASE; INSERT INTO t SELECT generate_series(1, 6)")
    stage(3, more="CREATE MATERIALIZED VIEW added AS TABLE v;")
    bare.sql("DELETE FROM t WHERE id = 4")
    assert (ids("v"), ids("staged.v"), ids("staged.added")) == ([1, 2, 3, 5, 6], [3, 5, 6], [3, 5, 6])
    with pytest.raises(Refused, match="release 2 "):
        bare.sql("REPLAY v WHERE id = 1")
    bare.sql("SWITCH RELEASE")
    bare.sql("DELETE FROM t WHERE id IN (1, 5)")
    assert (ids("v"), ids("previous.v")) == ([3, 6], [2, 3, 6])
    until("the rollback", lambda: bare.sql("ROLLBACK RELEASE"))
    assert (ids("v"), bare.sql("TABLE n")) == ([2, 3, 6], [{"count": 3}])
    until("the sink's rows", lambda: written() == [2, 3, 6])
    # Other versions of the table follow too.
    stage(1, "t (id int, note text)")
    bare.sql("DELETE FROM t WHERE id = 2")
    assert ids("t") == ids("staged.t") == ids("staged.v") == [3, 6]
    bare.sql("SWITCH RELEASE")
    assert "is being built again" in json.dumps(bare.sql("UPDATE t SET id = 5 WHERE id = 3"))
    bare.sql("ROLLBACK RELEASE WITH (accept = 'drop:t.note')")
    assert (bare.sql("SELECT * FROM t ORDER BY id"), ids("v")) == ([{"id": 5}, {"id": 6}], [5, 6])
    until("the sink's rows", lambda: written() == [5, 6])


@pytest.mark.parametrize("key", ["PRIMARY KEY", ""])
def test_a_sink_sends_refused_rows_again_once(bare, key):
    taken, refuses = {}, [True]

    def answer(request):
        if refuses[0] and b"bad" in request.body:
            return 422, "no"
        taken[request.headers["Idempotency-Key"]] = [json.loads(line) for line in request.body.splitlines()]
        return 200, ""

    def names():
        return sorted(row["name"] for batch in list(taken.values()) for row in batch)

    def order(text):
        return bare.sql(text)[0]["result"]

    target = Server(answer)
    bare.start().sql(f"""CREATE TABLE t (id int {key}, name text);
        CREATE SINK out FROM t WITH (connector = 'http', url = '{target.url}', interval = '50 milliseconds', on_error = 'skip');
        INSERT INTO t VALUES (1, 'bad a'), (2, 'bad b'), (3, 'bad c'), (4, 'good')""")
    until("three dead letters", lambda: len(bare.sql("TABLE out.dead")) == 3 and names() == ["good"])
    assert [order("DISMISS DEAD LETTERS OF out WHERE input LIKE '%bad b%'") for _ in range(2)] == ["DISMISS 1", "DISMISS 0"]
    if key:
        # The refused row of this key must not overwrite the later one.
        bare.sql("UPDATE t SET name = 'mended' WHERE id = 3")
        until("the later row", lambda: "mended" in names())
    refuses[0] = False
    assert [order("RETRY DEAD LETTERS OF out") for _ in range(2)] == ["RETRY 1" if key else "RETRY 2", "RETRY 0"]
    expected = ["bad a", "good", "mended"] if key else ["bad a", "bad c", "good"]
    until("the rows", lambda: names() == expected)
    bare.kill()
    bare.start().sql("INSERT INTO t VALUES (5, 'z')")
    until("the next row", lambda: "z" in names())
    assert (names(), len(bare.sql("TABLE out.dead"))) == ([*expected, "z"], 1 if key else 0)
    with pytest.raises(Refused, match="only be retried or dismissed"):
        bare.sql("CORRECT DEAD LETTERS OF out SET record = ''")


def test_the_error_of_a_view_goes_with_its_cause(bare):
    bare.start().sql("CREATE TABLE t (id int); CREATE MATERIALIZED VIEW v AS SELECT 6 / id AS part FROM t; INSERT INTO t VALUES (0), (2)")
    until("the error", lambda: bare.sql("TABLE v.dead"))
    with pytest.raises(Refused, match="UPDATE or DELETE the row"):
        bare.sql("RETRY DEAD LETTERS OF v")
    bare.sql("UPDATE t SET id = 1 WHERE id = 0")
    assert (bare.sql("TABLE v.dead"), bare.sql("SELECT sum(part) FROM v")) == ([], [{"sum": 9}])
