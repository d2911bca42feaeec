"""Queries of tables: from shards, through indexes and from the log. EXPLAIN ANALYZE counts the rows that they read."""

import json
import random
import re
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import psycopg
import pytest

from testbed.node import Refused
from testbed.postgres_client import connect
from testbed.support import until

COLUMNS = "id bigint {key}, customer integer, region text, amount numeric, ratio double precision, paid boolean, day date"
NAMES = ["id", "customer", "region", "amount", "ratio", "paid", "day"]
INDEXES = ["(customer)", "(region, amount DESC)", "(amount)", "(ratio DESC NULLS LAST)", "(paid, day)"]
QUERIES = [
    "SELECT count(*), count(amount), sum(amount), avg(amount), avg(customer), sum(customer), min(region), max(day), bool_and(paid) FROM {t}",
    "SELECT count(*), sum(amount), avg(amount) FROM {t} WHERE customer < 0",
    "SELECT region, count(*), sum(amount) FILTER (WHERE paid), count(DISTINCT customer) FROM {t} GROUP BY 1 ORDER BY region COLLATE \"C\"",
    "SELECT paid, day, count(*), avg(id), sum(id) FROM {t} GROUP BY 1, 2 HAVING count(*) > 3 ORDER BY 1, 2",
    "SELECT DISTINCT customer FROM {t} ORDER BY 1",
    "SELECT * FROM {t} WHERE id = 77", "SELECT * FROM {t} WHERE id = -1", "SELECT * FROM {t} WHERE id = NULL",
    "SELECT * FROM {t} WHERE id IN (5, 9, 5, 100000, NULL) ORDER BY id", "SELECT * FROM {t} WHERE id = ANY('{{3,4,4}}'::bigint[]) ORDER BY id",
    "SELECT * FROM {t} WHERE customer = 17 ORDER BY id", "SELECT id FROM {t} WHERE customer = 17::bigint AND region = 'north' ORDER BY id",
    "SELECT id FROM {t} WHERE customer = 9999999999", "SELECT id FROM {t} WHERE customer IN (3, 4, 90) AND NOT paid ORDER BY id",
    "SELECT id FROM {t} WHERE customer > 197 ORDER BY id", "SELECT id FROM {t} WHERE 2 >= customer ORDER BY id",
    "SELECT id FROM {t} WHERE customer BETWEEN 9 AND 8", "SELECT id FROM {t} WHERE amount > 10.5 AND amount <= 20 ORDER BY id",
    "SELECT id FROM {t} WHERE region = 'south' AND amount < -480 ORDER BY id", "SELECT id FROM {t} WHERE ratio >= 0.99 ORDER BY id",
    "SELECT id FROM {t} WHERE paid AND day < '2026-01-03' ORDER BY id", "SELECT id FROM {t} WHERE customer IS NULL ORDER BY id",
    "SELECT * FROM {t} ORDER BY amount DESC, id LIMIT 10", "SELECT * FROM {t} ORDER BY amount, id DESC LIMIT 7 OFFSET 20",
    "SELECT id FROM {t} ORDER BY amount DESC NULLS LAST, id LIMIT 5", "SELECT id FROM {t} ORDER BY customer NULLS FIRST, id LIMIT 5",
    "SELECT id FROM {t} WHERE region = 'north' ORDER BY amount, id LIMIT 5", "SELECT id FROM {t} ORDER BY ratio NULLS FIRST, id LIMIT 300",
    "SELECT id FROM {t} WHERE id % 97 = 0 ORDER BY customer, id LIMIT 9", "SELECT id FROM {t} ORDER BY amount * 2, id LIMIT 3",
    "SELECT id FROM {t} WHERE customer > 100 ORDER BY customer DESC, id LIMIT 4", "SELECT id FROM {t} ORDER BY id DESC LIMIT 3",
    "SELECT id FROM {t} LIMIT 0", "SELECT sum(amount) FROM (SELECT amount FROM {t} ORDER BY id LIMIT 50) AS first",
    "SELECT count(*), sum(b.amount) FROM {t} AS a JOIN {t} AS b ON a.customer = b.id",
    "SELECT a.id, b.id FROM {t} AS a JOIN other AS b ON a.customer = b.customer WHERE b.id < 4 ORDER BY 1, 2",
    "SELECT b.id, a.amount FROM other AS b LEFT JOIN {t} AS a ON a.id = b.customer + 0 AND a.paid ORDER BY 1",
    "SELECT b.id, (SELECT sum(amount) FROM {t} WHERE customer = b.customer) FROM other AS b ORDER BY 1",
    "SELECT count(*), count(b.id) FROM {t} AS a LEFT JOIN other AS b ON a.id = b.id",
    "SELECT count(*) FROM {t} AS a WHERE NOT EXISTS (SELECT FROM other WHERE customer = a.customer)",
    "SELECT count(*) FROM {t} WHERE id IN (SELECT id FROM other WHERE id > 99)",
    "SELECT count(*) FROM {t} AS a JOIN other AS b ON a.customer IS NOT DISTINCT FROM b.customer",
    "WITH RECURSIVE r(n) AS (SELECT 5::bigint UNION SELECT customer FROM r JOIN {t} ON id = n) SELECT n FROM r ORDER BY n",
]


def sales(ids, seed):
    chance = random.Random(seed)

    def maybe(value):
        return None if chance.random() < 0.03 else value

    return [{"id": number, "customer": maybe(chance.randrange(200)), "region": maybe(chance.choice(["north", "south", "a region far away", ""])),
             "amount": maybe(str(Decimal(chance.randrange(-50000, 50000)).scaleb(-2))), "ratio": maybe(chance.uniform(-1, 1)),
             "paid": maybe(chance.random() < 0.5), "day": maybe(f"2026-01-{chance.randrange(1, 29):02}")} for number in ids]


def mirror(oracle, rows):
    """Does to PostgreSQL's table what these records do to ours."""
    oracle.execute("DELETE FROM t WHERE id = ANY(%s)", [[row["id"] for row in rows]])
    with oracle.cursor().copy("COPY t FROM STDIN") as copy:
        for row in rows:
            if "_deleted" not in row:
                copy.write_row([row[name] for name in NAMES])


def differences(db, oracle, relation):
    return [(query, ours[:5], theirs[:5]) for query in QUERIES
            if (ours := db.execute(query.format(t=relation)).fetchall()) != (theirs := oracle.execute(query.format(t="t")).fetchall())]


def scan(db, query, name="[tv]"):
    """How the query finds its rows, and at how many it looks."""
    line = next(line for line, in db.execute(f"EXPLAIN ANALYZE {query}") if re.search(rf"Scan {name}\b", line))
    return line.split(" (")[0].strip(), int(re.findall(r"rows in (\d+)", line)[0])


def write(node, table, rows):
    """Appends the records, and waits until queries see them."""
    node.sql("SELECT 1", after=node.append(table, rows)["token"])


def admin(node, path):
    code, _, answer = node.request("POST", f"/admin/v1/{path}")
    if code != 200:
        raise Refused(code, answer)
    return json.loads(answer)


@pytest.fixture
def oracle(postgres):
    with psycopg.connect(postgres, autocommit=True) as connection:
        connection.execute(f"CREATE TABLE t ({COLUMNS.format(key='')})".replace("text", 'text COLLATE "C"'))
        yield connection


def test_tables_and_views_answer_as_postgresql_does_with_and_without_indexes(bare, db, oracle):
    db.execute(f"CREATE TABLE t ({COLUMNS.format(key='PRIMARY KEY')}); CREATE TABLE log ({COLUMNS.format(key='')});"
               "CREATE MATERIALIZED VIEW v AS TABLE t")
    for engine in (db, oracle):
        engine.execute("CREATE TABLE other (id bigint PRIMARY KEY, customer int); INSERT INTO other VALUES (1, 7), (2, 7), (3, NULL), (4, 150)")
    first = sales(range(9000), 1)
    write(bare, "t", first)
    write(bare, "log", first)
    mirror(oracle, first)
    assert [differences(db, oracle, relation) for relation in ("t", "log")] == [[], []]
    for relation in "tv":
        for columns in INDEXES:
            db.execute(f"CREATE INDEX ON {relation} {columns}")
    assert differences(db, oracle, "t") == []
    for changes in (sales(range(0, 10000, 3), 2), [{"id": number, "_deleted": True} for number in range(1, 10000, 4)], sales(range(1, 900, 4), 3)):
        write(bare, "t", changes)
        mirror(oracle, changes)
    assert [differences(db, oracle, relation) for relation in "tv"] == [[], []]


def test_keys_and_indexes_cost_what_they_return(bare, db):
    db.execute("CREATE TABLE t (id int PRIMARY KEY, a int, b text); CREATE MATERIALIZED VIEW v AS TABLE t;"
               "CREATE TABLE few (n int PRIMARY KEY); INSERT INTO few VALUES (3), (5)")
    write(bare, "t", [{"id": number, "a": number // 4, "b": f"b{number % 1000:03}"} for number in range(8000)])
    for name in "tv":
        assert scan(db, f"SELECT * FROM {name} WHERE id IN (7, 8)") == (f"Scan {name} by its key", 2)
        assert scan(db, f"SELECT * FROM {name} WHERE a = 7") == (f"Scan {name}", 8000)
        db.execute(f"CREATE INDEX ON {name} (a); CREATE INDEX {name}_newest ON public.{name} USING btree (b text_pattern_ops, id DESC)")
        by_a, by_b = f"Scan {name} using index {name}_a_idx", f"Scan {name} using index {name}_newest"
        assert scan(db, f"SELECT * FROM {name} WHERE a = 7") == (by_a, 4)
        assert scan(db, f"SELECT count(*) FROM {name} WHERE a > 10 AND a <= 20") == (by_a, 40)
        assert scan(db, f"SELECT * FROM {name} WHERE b IN ('b001', 'b002')") == (by_b, 16)
        assert [scan(db, f"SELECT * FROM few JOIN {name} ON n = {column}")[1] for column in ("id", "a")] == [2, 8]
        # Each of the two workers gives its first rows, and those that tie with them.
        for query, path in (("ORDER BY a DESC LIMIT 10", by_a), ("WHERE b = 'b007' ORDER BY id LIMIT 2", by_b)):
            how, rows = scan(db, f"SELECT * FROM {name} {query}")
            assert how == path and rows <= 26
        assert db.execute(f"SELECT id FROM {name} WHERE a = %s ORDER BY id", [7], prepare=True).fetchall() == [(28,), (29,), (30,), (31,)]
        db.execute(f"DROP INDEX {name}_a_idx")
        assert scan(db, f"SELECT * FROM {name} WHERE a = 7") == (f"Scan {name}", 8000)

    # A transaction sees its own rows, and reads no more for that.
    with db.transaction(force_rollback=True):
        db.execute("UPDATE t SET b = 'b007' WHERE id = 8; DELETE FROM t WHERE id = 1007")
        assert [number for number, in db.execute("SELECT id FROM t WHERE b = 'b007' ORDER BY id LIMIT 3")] == [7, 8, 2007]
        assert db.execute("SELECT count(*), sum(id) FROM t").fetchone() == (7999, sum(range(8000)) - 1007)
        assert scan(db, "SELECT * FROM t WHERE id = 8") == ("Scan t by its key", 1)


def test_indexes_say_what_they_do_not_do(db):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    with db.transaction():
        db.execute("CREATE TABLE t (id int PRIMARY KEY, a text, j json); CREATE UNIQUE INDEX one ON t (a, id); CREATE TABLE log (a int)")
        db.execute("CREATE INDEX CONCURRENTLY ON t (a) INCLUDE (j) WHERE id > 0; CREATE INDEX ON t (a); CREATE VIEW v AS TABLE log")
    assert notices == []
    for statement, said in (("CREATE UNIQUE INDEX u ON t (a)", "takes no pushes"),
                            ("CREATE UNIQUE INDEX p ON t (a) WHERE id > 0", "takes no pushes"), ("CREATE INDEX l ON log (a)", "without a key"),
                            ("CREATE INDEX e ON t (lower(a))", "plain columns"), ("CREATE INDEX IF NOT EXISTS one ON t (a)", "already exists"),
                            ("DROP INDEX IF EXISTS two", "does not exist")):
        db.execute(statement)
        assert said in notices.pop()
    for statement, code in (("CREATE INDEX one ON t (a)", "42P07"), ("CREATE INDEX log ON t (a)", "42P07"), ("CREATE INDEX ON t (b)", "42703"),
                            ("CREATE INDEX ON v (a)", "42809"), ("CREATE INDEX ON t (j)", "42704"), ("CREATE INDEX ON t USING tree (a)", "42704"),
                            ("CREATE INDEX ON t (a) x", "42601"), ("DROP INDEX two", "42704"), ("DROP INDEX t", "42809")):
        with pytest.raises(psycopg.Error) as refused:
            db.execute(statement)
        assert refused.value.sqlstate == code, statement
    db.execute("ALTER INDEX u RENAME TO w; DROP INDEX t_a_idx, t_a_idx1, public.w; DROP TABLE t; CREATE INDEX one ON log (a)")


def test_a_table_without_a_key_is_read_only_as_far_as_needed(bare, db):
    db.execute("CREATE TABLE t (n int, ts timestamp) WITH (partitions = 1, event_time = 'ts', lateness = '1 minute');"
               "CREATE MATERIALIZED VIEW v AS SELECT n FROM t")
    # Every tenth record is late, but only one who has seen the first record knows that.
    late = [{"n": number, "ts": "2026-01-01 09:00" if number % 10 == 1 else "2026-01-01 10:00"} for number in range(140000)]
    write(bare, "t", late[:139001])
    write(bare, "t", late[139001:])
    kept = [number for number in range(140000) if number % 10 != 1]
    since = db.execute("SELECT max(_append_time) FROM t").fetchone()[0]
    for rest, expected, most in (("LIMIT 5", kept[:5], 4096), ("WHERE _offset BETWEEN 7001 AND 7012", list(range(7002, 7011)) + [7012], 12),
                                 (f"WHERE _append_time >= '{since}'", kept[-899:], 999), (f"WHERE _append_time > '{since}'", [], 0),
                                 ("WHERE _partition = 1", [], 0), ("ORDER BY _offset DESC LIMIT 3", kept[:-4:-1], 40000)):
        assert [number for number, in db.execute(f"SELECT n FROM t {rest}")] == expected
        assert scan(db, f"SELECT n FROM t {rest}")[1] <= most, rest
    db.execute("SET TIME ZONE 'Asia/Tokyo'")
    assert scan(db, "SELECT n FROM t WHERE _append_time > now() + interval '2 days'")[1] == 0
    # The second scan keeps its columns, and the third uses them.
    for _ in range(3):
        assert db.execute("SELECT count(*), sum(n) FROM t WHERE n > 6").fetchall() == db.execute("SELECT count(*), sum(n) FROM v WHERE n > 6").fetchall()


def test_an_answer_larger_than_the_memory_of_queries_is_streamed_in_order(bare):
    bare.extra = ["--memory", "64MB"]
    db = connect(bare.start())
    db.execute("CREATE TABLE t (n int) WITH (partitions = 3)")
    for start in range(0, 30000, 5000):
        write(bare, "t", [{"n": number} for number in range(start, start + 5000)])
    order = [number for number, in db.execute("SELECT n FROM (SELECT n, _append_time AS t, _partition AS p, _offset AS o FROM t) AS s "
                                              "ORDER BY t, p, o + 0")]
    assert sorted(order) == list(range(30000))
    wide = "SELECT n, repeat(n::text, 200) AS text FROM t"
    with pytest.raises(psycopg.errors.OutOfMemory):
        db.execute(f"{wide} ORDER BY n % 7")
    assert [number for number, _ in db.execute(wide)] == order
    assert [row["n"] for row in bare.sql(f"{wide} LIMIT 15000 OFFSET 11000")] == order[11000:26000]
    with db.transaction():
        db.execute("INSERT INTO t VALUES (-1)")
        assert [number for number, in db.execute("TABLE t")] == [*order, -1]
    db.close()


def test_the_quick_ways_for_many_rows_are_exact(bare, db):
    texts = [None, "", "é", "a" * 7, "a" * 8, "a" * 9, "a" * 15, "a" * 16, "a" * 14 + "b", "a" * 15 + "b", *map(str, range(40))]
    db.execute("CREATE TABLE t (id int PRIMARY KEY, name text, small int, price numeric)")
    odd = {0: None, 50000: "-0.5", 60000: None}
    write(bare, "t", [{"id": number, "name": texts[number % 50], "small": number % 5000, "price": odd.get(number, f"{number / 100:.2f}")}
                      for number in range(100000)])
    # Whole pages of rows, which are sifted where they lie.
    for rest, expected in (("WHERE small = 77 AND id < 9000", [77, 5077]), ("WHERE id BETWEEN 70000 AND 70001", [70000, 70001]),
                           ("WHERE price >= 999.98", [99998, 99999]), ("WHERE price < 0.02", [1, 50000]),
                           ("ORDER BY price DESC, id LIMIT 3", [0, 60000, 99999]), ("ORDER BY small, id DESC LIMIT 2", [95000, 90000])):
        assert sorted(number for number, in db.execute(f"SELECT id FROM t {rest}")) == sorted(expected), rest
    assert db.execute("SELECT sum(price) FROM t").fetchone() == (Decimal(sum(range(100000)) - 110000) / 100 - Decimal("0.5"),)
    assert dict(db.execute("SELECT name, sum(id) FROM t GROUP BY name").fetchall()) == {
        text: sum(range(place, 100000, 50)) for place, text in enumerate(texts)}


def test_virtual_tables_are_read_like_stored_ones(db, folder):
    (folder / "numbers.csv").write_text("".join(f"{number},{number % 7}\n" for number in range(9000)))
    for name, key in (("t", ""), ("keyed", "PRIMARY KEY")):
        db.execute(f"CREATE TABLE {name} (n int {key}, m int) WITH (connector = 'file', path = '{folder}/numbers.csv', storage = 'virtual')")
        until("all rows", lambda name=name: db.execute(f"SELECT count(*), sum(n) FROM {name}").fetchone() == (9000, sum(range(9000))))
    assert db.execute("SELECT n FROM t WHERE _offset BETWEEN 5000 AND 5001").fetchall() == [(5000,), (5001,)]
    db.execute("CREATE TABLE bid WITH (connector = 'generator', kind = 'bid', count = 12000, partitions = 3)")
    with pytest.raises(psycopg.Error, match="until a view or sink reads it"):
        db.execute("TABLE bid")
    db.execute("CREATE MATERIALIZED VIEW v AS SELECT _offset AS o, _partition AS p, price FROM bid")
    until("all bids", lambda: db.execute("SELECT count(*) FROM v").fetchone()[0] == 12000 * 46 // 50)
    prices = db.execute("SELECT price FROM v ORDER BY o, p").fetchall()
    assert (db.execute("SELECT price FROM bid").fetchall(), db.execute("SELECT price FROM bid LIMIT 9").fetchall()) == (prices, prices[:9])


def test_indexes_give_way_when_memory_is_short(bare):
    bare.extra = ["--memory", "64MB", "--state-disk", "none"]
    with connect(bare.start()) as db:
        db.execute("CREATE TABLE t (id int PRIMARY KEY, a int, wide text); CREATE INDEX ON t (a)")
        write(bare, "t", [{"id": number, "a": number, "wide": f"{number:02000}"} for number in range(3000)])
        assert scan(db, "SELECT id FROM t WHERE a = 5")[1] == 1
        db.execute(";".join(f"CREATE INDEX i{number} ON t (wide{', id' * number})" for number in range(10)))
        until("a scan of all rows", lambda: scan(db, "SELECT id FROM t WHERE a = 5")[1] > 1000)
        until("the warning", lambda: "indexes do not fit in memory" in bare.tail())
        assert db.execute("SELECT id FROM t WHERE a = 5").fetchall() == [(5,)]
        db.execute("DROP INDEX " + ", ".join(f"i{number}" for number in range(10)))
        until("the index that fits", lambda: scan(db, "SELECT id FROM t WHERE a = 5")[1] == 1)


def test_a_reader_sees_whole_epochs_while_rows_change(bare, db):
    db.execute("CREATE TABLE t (id int PRIMARY KEY, turn int); CREATE INDEX ON t (turn); CREATE MATERIALIZED VIEW v AS TABLE t;"
               "CREATE INDEX ON v (turn)")

    def turn(number):
        write(bare, "t", [{"id": key, "turn": number} if (key + number) % 5 else {"id": key, "_deleted": True} for key in range(1000)])

    turn(0)
    with ThreadPoolExecutor() as pool:
        turns = pool.submit(lambda: [turn(number) for number in range(1, 40)])
        while not turns.done():
            for query, count in (("t", 800), ("t WHERE turn >= 0", 800), ("v WHERE turn >= 0", 800), ("t WHERE id IN (1, 2, 3, 4, 5)", 4)):
                assert db.execute(f"SELECT count(*), max(turn) - min(turn) FROM {query}").fetchone() == (count, 0), query
        turns.result()


def test_rows_and_indexes_outlast_snapshots_joins_and_kills(cluster):
    a, b = cluster.start(2)
    until("the table", lambda: a.sql("CREATE TABLE IF NOT EXISTS t (id int PRIMARY KEY, a int) WITH (retention = '0 seconds')"))
    until("the index", lambda: a.sql("CREATE INDEX IF NOT EXISTS by_a ON t (a)"))
    rows, chance = {}, random.Random(5)

    def change(node):
        made = [{"id": key, "a": chance.randrange(50)} for key in chance.sample(range(2000), 400)]
        gone = [{"id": key, "_deleted": True} for key in chance.sample(range(2000), 100)]
        rows.update({row["id"]: row["a"] for row in made})
        for row in gone:
            rows.pop(row["id"], None)
        key = str(chance.random())
        return until("an append", lambda: node.append("t", made + gone, key=key))["token"]

    def check(nodes, token):
        for node in nodes:
            def read(query, node=node):
                return until("an answer", lambda: [node.sql(query, after=token)])[0]

            assert {row["id"]: row["a"] for row in read("TABLE t")} == rows
            sevens = sorted(key for key, value in rows.items() if value == 7)
            assert [row["id"] for row in read("SELECT id FROM t WHERE a = 7 ORDER BY id")] == sevens
            assert read(f"SELECT a FROM t WHERE id = {sevens[0]}") == [{"a": 7}]
            assert "using index by_a" in str(read("EXPLAIN SELECT id FROM t WHERE a = 7"))

    check([a, b], change(a))
    until("a snapshot", lambda: admin(a, "snapshots/create"))
    change(b)
    c, = cluster.start(1)
    check([a, c], change(c))
    b.kill()
    cluster.settle()
    check([a, c], change(a))
    a.kill()
    c.kill()
    b.start()
    cluster.settle()
    check([b], change(b))
