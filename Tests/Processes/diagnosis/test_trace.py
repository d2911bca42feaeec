"""TRACE: the records behind a row, its changes, and the steps that have dropped records."""

import json
from collections import Counter
from pathlib import Path

import pytest
from users import User

from testbed.node import Node, Refused
from testbed.postgres_client import connect
from testbed.support import Bare, Cluster, until

SHOP = """
CREATE TABLE orders (id int, customer int, amount int, at timestamp) WITH (event_time = 'at', lateness = '1 hour', partitions = 1);
CREATE TABLE customers (id int PRIMARY KEY, region text);
CREATE MATERIALIZED VIEW sales AS SELECT o.id, region, amount FROM orders o JOIN customers c ON c.id = customer WHERE amount > 0;
CREATE MATERIALIZED VIEW revenue AS SELECT region, sum(amount) AS total FROM sales GROUP BY region;
INSERT INTO customers VALUES (1, 'north'), (2, 'south'), (3, 'north')"""
NORTH = "revenue WHERE region = 'north'"


class Trace:
    def __init__(self, client: Node | User, text: str) -> None:
        self.lines: list[dict] = client.sql(f"TRACE {text}")
        self.rows: list[dict] = [line["data"] for line in self.part("row")]
        self.notes: list[str] = [line["step"] for line in self.part("note")]
        self.changes: list[tuple] = [(line["step"], *line["data"].values()) for line in self.part("change")]
        self.records: list[str] = sorted(map(self.name, self.part("record")))
        self.drops: dict[str, str] = {self.name(line): line["step"] for line in self.part("dropped")}

    def part(self, name: str) -> list[dict]:
        return [line for line in self.lines if line["part"] == name]

    @staticmethod
    def name(line: dict) -> str:
        """o7 for the order with the id 7. Orders come in the order of their ids."""
        return f"{line['source'][0]}{line['data'].get('id', line['_offset'])}"

    def check_changes(self) -> None:
        """They add up to the rows."""
        total: Counter = Counter()
        for line in self.part("change"):
            total[json.dumps(line["data"])] += int((line["detail"] or "1").split()[0]) * (1 if line["step"] == "added" else -1)
        assert total == Counter(map(json.dumps, self.rows)) and "incomplete" not in self.notes, self.lines


def order(node: Node, *orders: tuple) -> None:
    for id, customer, amount, time in orders:
        sent = node.append("orders", [{"id": id, "customer": customer, "amount": amount, "at": f"2024-01-01 {time}"}])
        node.sql("SELECT FROM customers", after=sent["token"])


def shop(node: Node) -> Node:
    node.sql(SHOP)
    order(node, (0, 1, 10, "10:00"), (1, 2, 20, "10:05"), (2, 3, 5, "10:10"), (3, 1, 0, "10:15"), (4, 9, 7, "12:30"),
          (5, 1, 99, "08:00"), (6, 1, "many", "12:30"), (7, 2, 98, "08:00"))
    return node


def test_records_changes_and_drops_on_two_nodes(cluster: Cluster) -> None:
    a, b = cluster.start(2)
    north = Trace(shop(b), NORTH)
    assert (north.rows, north.records, north.notes) == ([{"region": "north", "total": 15}], ["c1", "c3", "o0", "o2"], [])
    assert north.changes == [("added", "north", 10), ("removed", "north", 10), ("added", "north", 15)]
    assert north.part("record")[-1]["data"] == {"id": 2, "customer": 3, "amount": 5, "at": "2024-01-01 10:10:00"}
    assert north.part("change")[-1]["time"] == north.part("record")[-1]["time"]
    assert north.drops == {"o3": "filtered", "o5": "late", "o6": "refused"}
    until("the same on the other node", lambda: Trace(a, NORTH).lines == north.lines)
    for id, step, words in [(3, "filtered", "amount > 0"), (4, "no partner", "customer is 9"), (5, "late", "late"), (6, "refused", "many")]:
        [line] = Trace(b, f"sales WHERE id = {id}").lines
        assert (line["step"], words in line["detail"]) == (step, True), line
    assert Trace(b, "sales WHERE id = 77").notes == ["nothing"]
    assert Trace(b, "revenue WHERE total > 15").records == ["c2", "o1"]
    assert Trace(b, f"{NORTH} AND total = 3").drops["o0"] == "differs"
    short = Trace(b, f"{NORTH} LIMIT 1")
    assert (short.records[1:], short.changes, set(short.notes)) == (["o2"], north.changes[-1:], {"limit"})

    printed = b.command("trace", "revenue", "--where", "region = 'north'")
    assert all(words in printed for words in ["Made from orders", "orders 0:2", "Dropped in sales (filtered): amount > 0"]), printed
    with connect(b) as db:
        assert [db.execute("TRACE sales WHERE id = %s", [id], prepare=True).fetchone()[1] for id in (3, 4)] == ["filtered", "no partner"]
    for text, words in [("revenu", "revenue"), ("revenue WHERE regio = 1", "regio"), ("revenue WHERE random() > 0.5", "of a trace")]:
        with pytest.raises(Refused, match=words):
            Trace(b, text)

    b.sql("UPDATE customers SET region = 'west' WHERE id = 3")
    moved = Trace(b, NORTH)
    assert (moved.records, moved.changes[-1], moved.drops["c3"]) == (["c1", "o0"], ("added", "north", 10), "replaced")
    b.sql("DELETE FROM customers WHERE id = 2")
    assert Trace(b, "sales WHERE id = 1").drops == {"o1": "no partner", "c2": "deleted"}
    assert b.sql(f"SET as_of = '{north.part('change')[-1]['time']}'; TRACE {NORTH}") == north.lines[:8]


def test_amendments_erasures_and_trimmed_records(bare: Bare) -> None:
    node = shop(bare.start())
    node.sql("RETRY DEAD LETTERS OF orders WHERE _offset = 5")
    node.sql("DELETE FROM orders WHERE id = 2")
    node.sql("UPDATE orders SET amount = 11 WHERE id = 0")
    found = Trace(node, NORTH)
    found.check_changes()
    assert (found.rows[0]["total"], found.records) == (110, ["c1", "o0", "o5"])
    assert found.drops == {"o0": "replaced", "o2": "deleted", "o3": "filtered", "o6": "refused", "c3": "no partner"}
    node.sql("ERASE FROM orders WHERE id IN (0, 2) CONFIRM")
    node.sql("ERASE FROM customers WHERE id = 3 CONFIRM")
    found = Trace(node, NORTH)
    assert (found.records, found.changes, set(found.drops)) == (["c1", "o5"], [("added", "north", 99)], {"o3", "o6"})

    def trim(table: str, record: dict) -> None:
        route = f"/admin/v1/topics/{table}/trim?partition={record['_partition']}&below={record['_offset'] + 1}"
        until("the trim", lambda: node.request("POST", "/admin/v1/snapshots/create")[0] == node.request("POST", route)[0] == 200)

    trim("customers", found.part("record")[0])
    again = Trace(node, NORTH)
    assert (again.part("record"), again.notes) == (found.part("record"), ["trimmed"])
    order(node, (20, 1, 1, "13:00"))
    trim("orders", found.part("record")[1])
    again = Trace(node, NORTH)
    assert (again.rows[0]["total"], again.records, again.changes) == (100, ["c1", "o20"], [])
    assert again.notes == ["trimmed", "trimmed", "incomplete"]


HOURS = "SELECT window_start AS t, count(*) FROM tumble(orders, at, INTERVAL '1 hour') GROUP BY 1"
# A view, a condition, the records behind its rows, and the drops other than dead letters.
OPERATORS = [
    (HOURS, "t = '2024-01-01 10:00'", "o0 o1 o2 o3", {}),
    (f"{HOURS} EMIT ON WINDOW CLOSE", "true", "o0 o1 o2 o3", {"o4": "waiting"}),
    ("SELECT window_start AS t, sum(amount) FROM hop(orders, at, INTERVAL '5 minutes', INTERVAL '10 minutes') GROUP BY 1",
     "t = '2024-01-01 10:05'", "o1 o2", {}),
    ("SELECT customer, window_end, count(*) FROM session(orders PARTITION BY customer, at, INTERVAL '20 minutes') GROUP BY 1, 2", "customer = 1", "o0 o3", {}),
    ("SELECT id FROM orders ORDER BY amount DESC LIMIT 2", "id IN (1, 2)", "o1", {"o2": "outranked"}),
    ("SELECT id, lag(amount) OVER (PARTITION BY customer ORDER BY at) FROM orders", "id = 3", "o0 o3", {}),
    ("SELECT id, 100 / amount AS share FROM orders", "share = 10", "o0", {"o3": "error"}),
    ("SELECT o.id, region FROM orders o LEFT JOIN customers c ON c.id = customer", "region IS NULL", "o4", {}),
    ("SELECT o.id, region FROM orders o FULL JOIN customers c ON c.id = customer", "region = 'south'", "c2 o1", {}),
    ("SELECT id FROM orders WHERE NOT EXISTS (SELECT FROM customers WHERE id = customer)", "id > 2", "o4", {"o3": "excluded"}),
    ("SELECT id FROM customers c WHERE EXISTS (SELECT FROM orders WHERE customer = c.id AND amount > c.id)", "id = 1", "c1 o0", {}),
    ("SELECT customer FROM orders GROUP BY 1 HAVING count(*) > 1", "customer < 3", "o0 o3", {"o1": "filtered"}),
    ("SELECT id FROM orders WHERE at > now() - INTERVAL '1 day'", "id = 1", "", {"o1": "filtered"}),
    ("SELECT id FROM orders WHERE at < now()", "id = 1", "o1", {}),
    ("SELECT id FROM orders WHERE nullif(amount, 5) > 0", "id IN (1, 2)", "o1", {"o2": "filtered"}),
    ("SELECT a.id, b.amount FROM orders a ASOF JOIN orders b ON a.customer = b.customer AND a.at > b.at", "id IN (2, 3)", "o0 o3", {"o2": "no partner"}),
    ("SELECT o.id, rate FROM orders o JOIN rates FOR SYSTEM_TIME AS OF o.at r ON r.customer = o.customer", "id > 2", "o3 r1", {"o4": "waiting"}),
    ("SELECT id, n FROM orders, generate_series(1, amount) n", "id IN (2, 3)", "o2", {"o3": "filtered"}),
    ("SELECT id, word FROM orders JOIN (VALUES (2, 'b')) v(customer, word) USING (customer)", "word = 'b'", "o1", {}),
    ("SELECT count(*), array_agg(id) FROM spread", "true", "s1 s2 s3 s4 s5 s6", {}),
    ("SELECT count(*) FROM customers", "count = 3", "c1 c2 c3", {}),
]


def test_each_operator(bare: Bare) -> None:
    node = shop(bare.start())
    node.sql("""CREATE TABLE spread (id int PRIMARY KEY) WITH (partitions = 4); CREATE VIEW plain AS SELECT id FROM sales;
        CREATE TABLE rates (id int, customer int PRIMARY KEY, rate int, at timestamp) WITH (event_time = 'at', lateness = '0 seconds', partitions = 1)""")
    node.append("spread", [{"id": id} for id in (4, 2, 6, 1, 5, 3)])
    for id, time in enumerate(["09:00", "10:10", "12:00"]):
        node.append("rates", [{"id": id, "customer": 1, "rate": id, "at": f"2024-01-01 {time}"}])
    node.sql(";".join(f"CREATE MATERIALIZED VIEW v{n} AS {case[0]}" for n, case in enumerate(OPERATORS)))
    node.sql("SELECT now() FROM revenue")
    for n, (query, condition, records, drops) in enumerate(OPERATORS):
        found = Trace(node, f"v{n} WHERE {condition}")
        found.check_changes()
        assert found.records == records.split(), query
        assert {name: step for name, step in found.drops.items() if name not in ("o5", "o6", "o7")} == drops, query
    assert Trace(node, "v0 WHERE t = '2024-01-01 08:00'").drops == {"o5": "late", "o7": "late"}
    assert Trace(node, "v1").changes == [("added", "2024-01-01 10:00:00", 4)]
    assert Trace(node, "plain WHERE id = 1").records == ["c2", "o1"]
    assert Trace(node, "orders WHERE customer = 2").drops == {"o7": "late"}
    node.sql("TRUNCATE customers")
    assert Trace(node, "customers WHERE id = 2").changes == [("added", 2, "south"), ("removed", 2, "south")]

    # Only the last 200 appends of a slice are told apart.
    for id in range(10, 220):
        sent = node.append("orders", [{"id": id, "at": "2024-01-02"}])
    node.sql("TABLE v0", after=sent["token"])
    busy = Trace(node, "v0 WHERE t = '2024-01-02' LIMIT 2")
    assert ([change[-1] for change in busy.changes], busy.records) == ([209, 210], ["o218", "o219"])


def test_records_in_the_archive_and_of_a_generator(bare: Bare, folder: Path) -> None:
    bare.extra = ["--archive", str(folder / "archive")]
    bare.start().sql(SHOP.replace("partitions = 1", "partitions = 1, archive = true, retention = '1 millisecond'"))
    order(bare, (0, 1, 10, "10:00"), (1, 1, 99, "08:00"), (2, 3, 5, "10:10"))
    until("the move", lambda: bare.sql("SELECT FROM dataprism.archives WHERE moved_records >= 3"))
    found = Trace(bare, NORTH)
    assert (found.records, found.drops, len(found.changes), found.notes) == (["c1", "c3", "o0", "o2"], {"o1": "late"}, 3, [])
    bare.sql("""CREATE SOURCE bid WITH (connector = 'generator', kind = 'bid', count = 500);
        CREATE MATERIALIZED VIEW bids AS SELECT auction, count(*) FROM bid GROUP BY 1""")
    row = until("bids", lambda: bare.sql("TABLE bids"))[0]
    found = Trace(bare, f"bids WHERE auction = {row['auction']} LIMIT 5000")
    found.check_changes()
    assert [line["data"]["auction"] for line in found.part("record")] == [row["auction"]] * found.rows[0]["count"]
    with pytest.raises(Refused, match="not committed"):
        bare.sql("BEGIN; CREATE TABLE new (a int); TRACE new; COMMIT")


def test_it_stops_where_the_rights_end(bare: Bare) -> None:
    shop(bare.start()).sql("DELETE FROM orders WHERE id = 3")
    bare.sql("CREATE USER ada")
    admin = User.keeper(bare)
    ada = admin.token("FOR ada")
    ada.refusal(f"TRACE {NORTH}")

    def after(statements: str) -> Trace:
        for statement in statements.split(";"):
            admin.sql(statement)
        return Trace(ada, NORTH)

    admin.sql("GRANT SELECT (region) ON revenue TO ada")
    ada.refusal("TRACE revenue WHERE total = 15")
    found = after("GRANT SELECT ON revenue TO ada")
    assert [line["part"] for line in found.lines] == ["row", "note"] and "sales" not in str(found.lines)
    for statements in ["GRANT SELECT, HISTORY ON sales, customers TO ada", "GRANT SELECT (id, amount) ON orders TO ada",
                       "GRANT SELECT, HISTORY ON orders TO ada; CREATE POLICY own ON orders USING (id = 0); ALTER TABLE orders ENABLE ROW LEVEL SECURITY"]:
        found = after(statements)
        assert (found.records, found.changes, found.drops, found.notes) == (["s0", "s2"], [], {}, ["rights"]), statements
    assert [line["data"] and line["data"]["id"] for line in Trace(ada, "orders").lines] == [0, None]
    admin.sql("CREATE VIEW narrow AS SELECT id FROM orders WHERE amount > 10; GRANT SELECT ON narrow TO ada")
    assert [line["data"] for line in Trace(ada, "narrow").lines] == [{"id": 1}, None]
    found = after("ALTER TABLE orders DISABLE ROW LEVEL SECURITY")
    assert (found.records, found.drops) == (["c1", "c3", "o0", "o2"], {"o5": "late", "o6": "refused"})
    # Dead letters also have the fields that only this table reads.
    assert after("CREATE TABLE cards (card text) WITH (topic = 'orders', partitions = 1)").drops == {}
    admin.sql("ALTER USER ada SET (memory = '1kB')")
    assert "name a key in WHERE" in str(ada.request("POST", "/sql", b"TRACE revenue")[2])


def test_reasons_quote_the_sql_as_it_was_written(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE o (id int, c int, at int); CREATE TABLE r (id int, c int, since int); INSERT INTO o VALUES (1, 3, 1), (2, 4, 9); INSERT INTO r VALUES (7, 3, 5)")
    for number, (query, condition, reason) in enumerate([
        ("SELECT id FROM o ORDER BY at DESC NULLS LAST LIMIT 1", "id = 1", "ORDER BY at DESC NULLS LAST"),
        ("SELECT o.id FROM o ASOF JOIN r ON r.c = o.c AND at >= since", "id = 1", "at >= since"),
        ("SELECT o.id, since FROM o LEFT JOIN r USING (c)", "id = 2 AND since = 6", "since is NULL"),
    ]):
        bare.sql(f"CREATE MATERIALIZED VIEW v{number} AS {query}")
        assert reason in str(Trace(bare, f"v{number} WHERE {condition}").lines)
