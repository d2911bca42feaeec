"""Expectations: counting, keeping rows out, holding views, and the gate."""

import json

import psycopg
import pytest
from outputs import folded, in_files
from users import User

from testbed.node import Refused
from testbed.postgres_client import connect
from testbed.support import until

pytestmark = pytest.mark.seconds(15)

KEYED = "CREATE TABLE orders (id int PRIMARY KEY, amount int);\n"
PLAIN = "CREATE TABLE orders (id int, amount int);\n"
TOTAL = "CREATE MATERIALIZED VIEW total AS SELECT id % 2 AS part, sum(amount) AS sum FROM orders GROUP BY 1;\n"
POSITIVE = "CREATE EXPECTATION positive ON orders CHECK (amount > 0) ON VIOLATION {};\n"


def sink(folder, name="out", of="total"):
    return f"CREATE SINK {name} FROM {of} WITH (connector = 'file', path = '{folder}', interval = '100 milliseconds');\n"


def rows(node, text, after=None):
    return sorted(tuple(row.values()) for row in node.sql(text, after=after))


def push(node, *orders):
    return node.append("orders", [{"id": id, "amount": amount} for id, amount in orders])["token"]


def states(node, after=None):
    return rows(node, "SELECT name, state, violations FROM dataprism.expectations", after)


def read(node, text="TABLE total", after=None):
    """The rows, and whether they are marked as stale."""
    status, headers, body = node.request("POST", f"/sql?after={after}" if after else "/sql", text.encode(), timeout=120)
    if status != 200:
        raise Refused(status, body)
    return sorted(tuple(json.loads(line).values()) for line in body.splitlines()), "dataprism-stale" in headers


def written(folder):
    return sorted((row["part"], row["sum"]) for row in folded(in_files(folder, "out"), "part"))


def refusal(node, text):
    with pytest.raises(Refused) as refused:
        node.sql(text)
    return refused.value.body.decode()


def test_violations_are_counted_shown_and_mended(node):
    node.deploy(KEYED + TOTAL + """CREATE TABLE payments (id int, order_id int);
        CREATE EXPECTATION positive ON orders CHECK (orders.amount > 0);
        CREATE EXPECTATION small ON total CHECK (sum < 100);
        CREATE EXPECTATION ordered AS SELECT id FROM payments p WHERE NOT EXISTS (SELECT FROM orders o WHERE o.id = p.order_id);
        CREATE EXPECTATION patient WITH (grace = '1 day') AS SELECT id, _append_time AS since FROM payments WHERE order_id NOT IN (SELECT id FROM orders);
        CREATE EXPECTATION hasty WITH (grace = '1 second') AS SELECT id, _append_time AS since FROM payments WHERE order_id NOT IN (SELECT id FROM orders);""")
    tokens = [push(node, (1, 5), (2, -1), (3, None), (4, 200)), node.append("payments", [{"id": 7, "order_id": 9}, {"id": 8, "order_id": 1}])["token"]]
    assert (rows(node, "TABLE positive", tokens), rows(node, "TABLE ordered"), read(node)) == ([(2, -1)], [(7,)], ([(0, 199), (1, 5)], False))
    until("the end of the grace time", lambda: node.sql("TABLE hasty"))
    assert states(node) == [("hasty", "violated", 1), ("ordered", "violated", 1), ("patient", "met", 0), ("positive", "violated", 1), ("small", "violated", 1)]
    until("the metric", lambda: b'dataprism_expectation_violations{expectation="positive"} 1' in node.request("GET", "/metrics")[2])
    assert {state for _, state, _ in states(node, push(node, (2, 1), (4, 1), (9, 1)))} == {"met"}

    # They follow their relations.
    node.sql("ALTER TABLE orders RENAME TO sales")
    node.sql("ALTER TABLE sales RENAME amount TO price")
    node.sql("ALTER EXPECTATION positive RENAME TO priced")
    assert list(node.sql("SHOW CREATE priced")[0].values())[-1] == "CREATE EXPECTATION priced ON sales CHECK (price > 0);"
    node.sql("CREATE OR REPLACE EXPECTATION priced ON sales CHECK (price > 1)")
    assert rows(node, "SELECT id FROM priced") == [(2,), (4,), (9,)]
    assert rows(node, "SELECT kind FROM dataprism.relations WHERE name = 'priced' AND schema = 'public'") == [("expectation",)]
    for text, part in {
        "CREATE EXPECTATION priced ON sales CHECK (true)": "already exists",
        "CREATE EXPECTATION e ON sales CHECK (cost > 0)": "cost",
        "CREATE EXPECTATION e ON sales CHECK (price)": "boolean",
        "CREATE EXPECTATION e ON sales CHECK (id IN (SELECT id FROM payments))": "sub-query",
        "CREATE EXPECTATION e ON VIOLATION EXCLUDE AS TABLE sales": "EXCLUDE with a query",
        "CREATE EXPECTATION e ON payments AS TABLE sales": "does not name",
        "CREATE EXPECTATION e WITH (grace = '1 minute') AS TABLE sales": "since",
        "CREATE EXPECTATION e ON sales CHECK (_append_time <= now()) ON VIOLATION EXCLUDE": "EXCLUDE with now()",
        "CREATE EXPECTATION e AS TABLE dataprism.views": "not supported",
        "DROP MATERIALIZED VIEW priced": "DROP EXPECTATION", "DROP EXPECTATION total": "not an expectation",
    }.items():
        assert part in refusal(node, text), text
    node.sql("CREATE OR REPLACE EXPECTATION priced ON sales CHECK (_append_time > now() - interval '1 second')")
    until("old rows", lambda: len(node.sql("TABLE priced")) == 5)
    node.sql("DROP EXPECTATION IF EXISTS priced, nothing; CREATE EXPECTATION IF NOT EXISTS small ON sales CHECK (false)")
    assert [name for name, _, _ in states(node)] == ["hasty", "ordered", "patient", "small"]


def test_excluded_rows_stay_out_of_views_and_sinks(node, folder):
    # In a file, it may come after the views.
    node.deploy(KEYED + TOTAL + sink(folder) + sink(folder, "every", "orders")
                + "CREATE VIEW shares AS SELECT id FROM orders WHERE 100 / amount > 1;" + POSITIVE.format("EXCLUDE"))
    token = push(node, (1, 5), (2, 0), (3, -7), (4, 20), (6, None))
    assert (rows(node, "TABLE total", token), rows(node, "TABLE shares")) == ([(0, 20), (1, 5)], [(1,), (4,)])
    assert (rows(node, "TABLE positive"), len(node.sql("TABLE orders"))) == ([(2, 0), (3, -7)], 5)
    until("the good rows", lambda: [row["id"] for row in folded(in_files(folder, "every"), "id")] == [1, 4, 6])
    assert rows(node, "TABLE total", push(node, (3, 7))) == [(0, 20), (1, 12)]

    node.sql("CREATE EXPECTATION small ON orders CHECK (amount < 10) ON VIOLATION EXCLUDE")
    assert (rows(node, "SELECT part, coalesce(sum, 0) FROM total"), rows(node, "TABLE shares")) == ([(0, 0), (1, 12)], [(1,), (3,)])
    node.sql("CREATE OR REPLACE EXPECTATION small ON orders CHECK (amount < 6) ON VIOLATION EXCLUDE")
    node.sql("ALTER TABLE orders RENAME amount TO price")
    assert (rows(node, "SELECT part, coalesce(sum, 0) FROM total"), states(node)) == ([(0, 0), (1, 5)], [("positive", "violated", 1), ("small", "violated", 2)])
    node.sql("DROP EXPECTATION small")
    assert rows(node, "TABLE total") == [(0, 20), (1, 12)]
    until("the difference", lambda: written(folder) == [(0, 20), (1, 12)])
    node.sql("BEGIN; CREATE EXPECTATION small ON orders CHECK (price < 10) ON VIOLATION EXCLUDE; COMMIT")
    assert rows(node, "SELECT id FROM shares") == [(1,), (3,)]
    node.sql("BEGIN; DROP EXPECTATION small; COMMIT")
    assert rows(node, "TABLE total") == [(0, 20), (1, 12)]
    assert node.sql("BEGIN; CREATE EXPECTATION large ON orders CHECK (price > 5); SELECT id FROM large ORDER BY id; ROLLBACK") == [{"id": 1}, {"id": 2}]


@pytest.mark.parametrize("table", [KEYED, PLAIN], ids=["upserts", "amendments"])
def test_views_are_held_at_their_last_good_epoch(node, folder, table):
    node.deploy(table + TOTAL + POSITIVE.format("HOLD") + sink(folder) + "CREATE TABLE other (n int); CREATE MATERIALIZED VIEW free AS TABLE other;")
    good = [(0, 20), (1, 5)]
    assert read(node, after=push(node, (1, 5), (2, 20))) == (good, False)
    assert read(node, after=push(node, (3, -1000), (4, 1), (5, -1000))) == (good, True)
    assert read(node, "SELECT sum FROM total WHERE part = 1", push(node, (7, 2))) == ([(5,)], True)
    assert read(node, "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE total; COMMIT") == (good, True)
    status, headers, body = node.request("GET", "/views/total?where=part%3D1")
    assert (status, headers["dataprism-stale"], json.loads(body)["sum"]) == (200, "total", 5)
    assert read(node, "TABLE free", node.append("other", [{"n": 1}])["token"]) == ([(1,)], False)
    assert rows(node, "SELECT state, violations, holds FROM dataprism.expectations") == [("holding", 2, "out, total")]
    assert rows(node, "SELECT state FROM dataprism.views WHERE name = 'total'") == [("stale",)]
    assert "cannot be combined" in refusal(node, "SELECT * FROM total, orders")
    until("the good rows", lambda: written(folder) == good)

    node.kill()
    node.start(120)
    assert until("the held rows", lambda: read(node)) == (good, True)
    # The hold outlasts a mending that is not complete.
    node.sql("DELETE FROM orders WHERE id = 3")
    assert until("the held rows", lambda: (read(node), states(node))) == ((good, True), [("positive", "holding", 1)])
    node.sql("UPDATE orders SET amount = 100 WHERE id = 5")
    mended = [(0, 21), (1, 107)]
    until("the views", lambda: read(node) == (mended, False))
    until("the sink", lambda: written(folder) == mended)

    assert read(node, after=push(node, (9, -1000))) == (mended, True)
    assert all(row["sum"] > 0 for row in in_files(folder, "out"))
    node.sql("DROP EXPECTATION positive")
    until("the bad rows", lambda: read(node) == ([(0, 21), (1, -893)], False) and written(folder) == [(0, 21), (1, -893)])


def test_a_hold_keeps_its_rows_from_a_retention(node):
    node.environment["DATAPRISM_SNAPSHOT_INTERVAL"] = "1"
    node.deploy(KEYED.replace(";", " WITH (retention = '0 seconds');") + TOTAL + POSITIVE.format("HOLD"))

    def status():
        return json.loads(node.request("GET", "/status")[2])

    assert read(node, after=push(node, (1, 5))) == ([(1, 5)], False)
    until("deleted records", lambda: "oldestAge" not in status()["sources"]["orders"])
    assert read(node, after=push(node, (3, -1000))) == ([(1, 5)], True)
    until("the warning", lambda: 'expectation "positive" needs them' in "".join(status().get("warnings", [])))
    for id in range(10, 16):
        read(node, after=push(node, (id, 1)))
        until("a snapshot", lambda: node.request("POST", "/admin/v1/snapshots/create", timeout=120)[0] == 200)
    node.kill()
    node.start(120)
    assert until("the held rows", lambda: read(node)) == ([(1, 5)], True)
    assert read(node, after=push(node, (3, 1))) == ([(0, 3), (1, 9)], False)
    until("deleted records", lambda: "oldestAge" not in status()["sources"]["orders"])


def test_a_subscriber_never_sees_unbalanced_books(node):
    node.deploy("""CREATE TABLE debits (amount int); CREATE TABLE credits (amount int);
        CREATE MATERIALIZED VIEW balance AS SELECT (SELECT coalesce(sum(amount), 0) FROM debits) AS debit, (SELECT coalesce(sum(amount), 0) FROM credits) AS credit;
        CREATE EXPECTATION balanced ON VIOLATION HOLD AS SELECT sum(amount) FROM (TABLE debits UNION ALL SELECT -amount FROM credits) AS posts HAVING sum(amount) <> 0;""")
    with connect(node) as db, db.cursor(row_factory=psycopg.rows.dict_row) as cursor:
        changes = cursor.stream("SUBSCRIBE TO balance")
        seen = [next(changes)]
        assert read(node, "TABLE balance", node.append("debits", [{"amount": 5}])["token"]) == ([(0, 0)], True)
        assert read(node, "TABLE balance", node.append("credits", [{"amount": 5}])["token"]) == ([(5, 5)], False)
        while seen[-1]["debit"] != 5:
            seen.append(next(changes))
        changes.close()
    assert all(row["debit"] == row["credit"] for row in seen)


def test_a_gate_demands_expectations(node):
    def apply(factor, gate):
        text = (KEYED + f"CREATE MATERIALIZED VIEW net AS SELECT id, amount - {factor} AS amount FROM orders;\n"
                + f"CREATE EXPECTATION positive ON net CHECK (amount > 0);\n{gate};")
        return node.request("POST", "/admin/v1/releases/apply?file=pipeline.sql", text.encode(), timeout=120)[2].decode()

    node.deploy(KEYED + "CREATE MATERIALIZED VIEW net AS SELECT id, amount - 1 AS amount FROM orders;")
    node.sql("TABLE net", after=push(node, (1, 5), (2, 20)))
    assert r'\"positive\" has 1 violation' in apply(10, "GATE ALL MET")
    assert "is not an expectation" in apply(2, "GATE net MET")
    assert rows(node, "TABLE net") == [(1, 4), (2, 19)]
    assert json.loads(apply(2, "GATE positive MET"))["result"] == "switched"
    assert json.loads(apply(30, "GATE positive VIOLATED BY AT MOST 1 ROW"))["result"] == "blocked"
    assert json.loads(apply(10, "GATE positive VIOLATED BY AT MOST 1 ROW"))["result"] == "switched"
    assert states(node) == [("positive", "violated", 1)]
    node.sql("ROLLBACK RELEASE")
    assert states(node) == [("positive", "met", 0)]


def test_only_owners_exclude_and_hold(bare):
    bare.start().sql(KEYED + "INSERT INTO orders VALUES (1, -1);")
    bare.sql(POSITIVE.format("COUNT") + "CREATE USER ada IN ROLE deployer")
    admin = User.keeper(bare)
    ada = admin.token("FOR ada")
    assert "permission denied" in ada.refusal("CREATE EXPECTATION mine ON orders CHECK (amount > 0)")
    admin.sql("GRANT SELECT ON orders TO ada")
    for action in ["EXCLUDE", "HOLD"]:
        assert "permission denied" in ada.refusal(f"CREATE EXPECTATION mine ON orders CHECK (amount > 0) ON VIOLATION {action}")
    ada.sql("CREATE EXPECTATION mine ON orders CHECK (amount > 0)")
    assert "permission denied" in ada.refusal("CREATE OR REPLACE EXPECTATION mine ON orders CHECK (false) ON VIOLATION HOLD")
    assert "permission denied" in ada.refusal("DROP EXPECTATION positive")
    assert "permission denied" in ada.refusal("TABLE positive")
    assert ("mine", "violated", 1) in states(ada)
    assert admin.sql("SELECT 1 FROM dataprism.audit WHERE user_name = 'ada' AND outcome = 'done' AND action LIKE '%mine%'")
