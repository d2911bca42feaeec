"""Releases: plan, stage, diff, gate, switch and rollback, and the statements and commands that are small ones."""

import json
import random
import sqlite3
import subprocess
import threading
from collections import Counter
from pathlib import Path

import psycopg
import pytest
from users import User

from testbed.node import Refused, binary
from testbed.postgres_client import connect
from testbed.support import SEED, run, until

pytestmark = pytest.mark.seconds(10)

TABLE = "CREATE TABLE orders (id int, region text, amount int);\n"
LARGE = "SELECT region, amount FROM orders WHERE amount {} 100"
REVENUE = "SELECT region, sum(amount) AS total, count(*) AS n FROM {} GROUP BY region"
SHOP = TABLE + f"CREATE MATERIALIZED VIEW large AS {LARGE};\nCREATE MATERIALIZED VIEW revenue AS {REVENUE.format('large')};\n"
REGIONS = ["north", "south", "east", "west", None]
ORDERS = [{"id": n, "region": REGIONS[n % 5], "amount": 100 if n % 50 == 0 else 41 + 2 * (n % 97)} for n in range(600)]


def release(node, *arguments):
    return run(binary(), "release", *map(str, arguments), "--url", node.url)


def step(node, name, text=None, status=200, **options):
    query = "&".join(f"{key}={value}" for key, value in options.items())
    got, _, body = node.request("POST", f"/admin/v1/releases/{name}?{query}", text.encode() if text else None, timeout=120)
    assert got == status, body
    return json.loads(body)


def bag(rows):
    return Counter(tuple(None if value is None else str(value) for value in (row.values() if isinstance(row, dict) else row)) for row in rows)


def reported(relation, side):
    return sum((Counter({tuple(sample[side]): sample["count"]}) for sample in relation["samples"] if side in sample), Counter())


def refusal(node, text):
    with pytest.raises(Refused) as refused:
        node.sql(text)
    return str(refused.value)


def test_a_slip_is_blocked_mended_switched_and_rolled_back(node, postgres, folder):
    node.deploy(SHOP.format(">="))
    token = node.append("orders", ORDERS)["token"]
    before = bag(node.sql("TABLE revenue", after=token))
    node.sql("CREATE MATERIALIZED VIEW mine AS SELECT max(total) AS best FROM revenue; CREATE INDEX by_amount ON large (amount)")
    (new := folder / "new.sql").write_text(SHOP.format(">") + "GATE revenue UNCHANGED WHERE region = 'south';\nGATE large CHANGES AT MOST 1 PERCENT;")
    code, text = release(node, "plan", new, "--json")
    assert [(line["name"], line["change"]) for line in json.loads(text)["relations"]] == [("large", "changed"), ("revenue", "follows"), ("mine", "follows")]
    assert "follows large" in release(node, "plan", new)[1]
    code, text = release(node, "apply", new)
    assert (code, "the differences gather where amount = 100" in text, "the differences gather where region = 'north'" in text) == (3, True, True)
    code, text = release(node, "diff", "--samples", 1000, "--json")
    diff = json.loads(text)
    assert (code, [rule["holds"] for rule in diff["rules"]]) == (3, [True, False])
    with psycopg.connect(postgres, autocommit=True) as real:
        real.execute(TABLE)
        real.cursor().executemany("INSERT INTO orders VALUES (%(id)s, %(region)s, %(amount)s)", ORDERS)
        for relation, query in zip(diff["relations"], [LARGE, REVENUE.format(f"({LARGE}) AS large")], strict=False):
            for side, first, second in [("old", ">=", ">"), ("new", ">", ">=")]:
                assert reported(relation, side) == bag(real.execute(f"({query.format(first)}) EXCEPT ALL ({query.format(second)})"))
    assert (diff["relations"][0]["onlyOld"], diff["relations"][1]["changedColumns"]) == (12, {"n": 1, "total": 1})
    assert bag(node.sql("TABLE revenue")) == before != bag(node.sql("TABLE staged.revenue"))
    assert "is blocked" in refusal(node, "SWITCH RELEASE")
    assert "can only be queried" in refusal(node, "CREATE VIEW built AS TABLE staged.revenue")
    # A mended file takes the place of a blocked one.
    new.write_text(SHOP.format(">=").replace("AS n", "AS n, max(amount) AS most") + "GATE ALL UNCHANGED;")
    assert release(node, "stage", new)[0] == 0
    assert release(node, "switch")[0] == 0
    assert node.sql("SELECT max(most) AS most FROM revenue") == [{"most": 233}]
    assert release(node, "rollback")[0] == 0
    assert bag(node.sql("TABLE revenue")) == before
    assert release(node, "finish")[0] == 0
    assert [row["state"] for row in node.sql("SELECT state FROM dataprism.releases ORDER BY number")] == ["switched", "discarded", "rolled back"]
    assert node.sql("SELECT name FROM dataprism.schemas") == [{"name": "public"}]
    assert "new.sql" in release(node, "list")[1]
    assert "nothing to roll back" in refusal(node, "ROLLBACK RELEASE")


def test_renames_refusals_and_what_the_file_never_had(node):
    node.deploy(SHOP.format(">=") + "CREATE MATERIALIZED VIEW extra AS SELECT count(*) AS n FROM orders;")
    node.sql("CREATE MATERIALIZED VIEW mine AS SELECT count(*) AS n FROM orders")
    node.sql("TABLE mine", after=node.append("orders", [*ORDERS, {"id": 70000, "amount": 1}])["token"])
    same = SHOP.format(">=").replace("SELECT", "select /* no change */\n")
    assert step(node, "plan", same)["relations"] == []
    plan = step(node, "plan", same.replace("orders", "sales"), file="next.sql")
    assert [(line["name"], line["change"]) for line in plan["relations"]] == [("sales", "renamed"), ("extra", "dropped")]
    assert plan["leftAlone"] == ["mine"]
    trial = step(node, "plan", same.replace("id int", "id smallint"))["relations"][0]["trial"]
    assert (trial["read"], trial["refused"], trial["refusedBefore"]) == (601, 1, 0)
    step(node, "apply", same.replace("orders", "sales"), file="next.sql", accept="rename:orders=sales")
    assert node.sql("SELECT count(*) AS n FROM sales") == node.sql("TABLE mine") == [{"n": 601}]
    assert "does not exist" in refusal(node, "TABLE extra")
    node.sql("ROLLBACK RELEASE")
    assert node.sql("SELECT count(*) AS n FROM orders") == node.sql("TABLE extra") == [{"n": 601}]
    assert "line 2" in refusal(node, "PLAN RELEASE $$CREATE TABLE t (a int);\nCREATE VIEW v AS SELECT b FROM t$$")
    assert "no table or view" in refusal(node, "PLAN RELEASE $$CREATE TABLE t (a int); GATE nothing UNCHANGED$$")


def test_what_was_renamed_is_renamed_again_and_keeps_its_topic_to_itself(bare):
    def text(table, view, columns="a int, b text, c int"):
        return f"CREATE TABLE {table} ({columns}); CREATE MATERIALIZED VIEW {view} AS SELECT sum(a) AS n FROM {table};"

    def changes(*given):
        plan = step(bare, "plan", text(*given), file="f.sql")
        renames = [effect["id"] for effect in plan["effects"] if effect["id"].startswith("rename:")]
        step(bare, "apply", text(*given), file="f.sql", accept=",".join(renames))
        return [line["change"] for line in plan["relations"]]

    step(bare.start(), "apply", text("t", "v"), file="f.sql")
    bare.sql("INSERT INTO t VALUES (1, 'x', 2)")
    assert changes("t2", "v2") == changes("t3", "v3") == ["renamed"] * 2
    assert changes("t3", "v4") == ["renamed"]
    effects = step(bare, "apply", text("t3", "v4", "a int, email text"), file="f.sql", accept="rename:t3.b=email,drop:t3.c")["effects"]
    assert {"rename:t3.b=email", "drop:t3.c"} <= {effect["id"] for effect in effects}
    assert changes("t4", "v5", "a int, email text") == changes("t5", "v6", "a int, email text") == ["renamed"] * 2
    assert "has kept the topic" in refusal(bare, "APPLY RELEASE $$ CREATE TABLE t (q int) $$")
    assert bare.sql("TABLE v6") == [{"n": 1}]


def test_one_view_is_replaced_and_its_readers_follow(db):
    db.execute(SHOP.format(">="))
    db.execute("CREATE VIEW plain AS TABLE revenue; CREATE MATERIALIZED VIEW top AS SELECT max(total) FROM plain")
    db.execute("COMMENT ON MATERIALIZED VIEW revenue IS 'kept'; CREATE INDEX by_n ON revenue (n)")
    db.execute("INSERT INTO orders VALUES (1, 'north', 100), (2, 'north', 200)")
    for operator, total in [(">", 200), ("=", 100), (">=", 300)]:
        db.execute(f"CREATE OR REPLACE MATERIALIZED VIEW large AS {LARGE.format(operator)}")
        assert db.execute("TABLE top", prepare=True).fetchall() == [(total,)]
    db.execute("CREATE OR REPLACE VIEW plain AS SELECT region, -total AS total, n FROM revenue")
    assert db.execute("TABLE top").fetchall() == [(-300,)]
    with db.transaction():
        db.execute(f"CREATE OR REPLACE MATERIALIZED VIEW large AS {LARGE.format('>')}")
    assert db.execute("TABLE top").fetchall() == [(-200,)]
    definition = db.execute("SELECT definition FROM dataprism.relations WHERE schema = 'public' AND name = 'revenue'").fetchone()[0]
    assert "'kept'" in definition and "by_n" in definition
    with pytest.raises(psycopg.errors.UndefinedColumn, match='"revenue" cannot follow'):
        db.execute("CREATE OR REPLACE MATERIALIZED VIEW large AS SELECT region FROM orders")
    assert db.execute("SHOW RELEASES").fetchall()[-1][1] == "switched"
    # The old versions are in nobody's way.
    db.execute("DROP MATERIALIZED VIEW top; DROP VIEW plain; DROP MATERIALIZED VIEW revenue, large; DROP TABLE orders")


def test_a_transaction_stays_with_its_version(bare, db):
    db.execute(SHOP.format(">=") + "INSERT INTO orders VALUES (1, 'north', 100), (2, 'north', 200)")
    db.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    assert db.execute("SELECT count(*) FROM large").fetchall() == [(2,)]
    bare.sql(f"CREATE OR REPLACE MATERIALIZED VIEW large AS {LARGE.format('>')}")
    assert db.execute("SELECT n FROM revenue").fetchall() == [(2,)]
    db.execute("COMMIT")
    assert db.execute("SELECT n FROM revenue").fetchall() == [(1,)]


def test_columns_that_differ_and_a_change_that_is_taken_back(bare):
    def text(columns, rule=""):
        return TABLE + f"CREATE MATERIALIZED VIEW v AS SELECT region, {columns} FROM orders GROUP BY region; {rule}"

    node = bare.start()
    step(node, "apply", text("count(*) AS n, max(amount) AS most, to_json(min(id)) AS first"), file="p.sql")
    node.sql("TABLE v", after=node.append("orders", ORDERS)["token"])
    new = text("count(*)::numeric AS n, to_json(min(id)) AS first, 1 AS one", "GATE v UNCHANGED")
    (found,) = step(node, "apply", new, status=409, file="p.sql")["diff"]["relations"]
    assert [found[name] for name in ("columnsAdded", "columnsDropped", "columnsRetyped", "onlyOld", "onlyNew")] == [
        ["one"], ["most"], ["n: bigint to numeric"], 0, 0]
    assert step(node, "apply", text("count(*) AS n, max(amount) AS most, to_json(min(id)) AS first"), file="p.sql")["result"] == "unchanged"
    assert node.sql("SHOW RELEASES")[-1]["state"] == "discarded"
    assert step(node, "apply", new, force="true", keep="0", file="p.sql")["release"]["note"] == "it was forced"
    until("the old version's end", lambda: node.sql("SELECT name FROM dataprism.schemas") == [{"name": "public"}])


def test_missing_history_is_no_change_of_logic(bare):
    def text(test):
        return f"""CREATE TABLE t (a int) WITH (partitions = 1, retention = '0 seconds');
            CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t WHERE a {test}; GATE v CHANGES AT MOST 5 ROWS"""

    def is_trimmed():
        node.request("POST", "/admin/v1/snapshots/create", timeout=120)
        return node.sql("TABLE t") == []

    node = bare.start()
    step(node, "apply", text("> 0"))
    node.sql("INSERT INTO t VALUES (1), (2); TABLE v")
    until("the deletion", is_trimmed)
    assert step(node, "plan", text(">= 1"))["relations"][0]["missingBefore"]
    assert "cannot be computed again" in refusal(node, "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t WHERE a >= 1")
    (found,) = step(node, "apply", text(">= 1"), status=409)["diff"]["relations"]
    assert (found["notCompared"].startswith("history is missing"), found["onlyOld"], node.sql("TABLE v")) == (True, 0, [{"n": 2}])


def test_a_table_that_was_rolled_back_does_not_return_without_its_rows(bare):
    text = "CREATE TABLE k (id int PRIMARY KEY) WITH (retention = '0 seconds'); CREATE TABLE e (id int) WITH (retention = '0 seconds')"

    def is_trimmed():
        bare.request("POST", "/admin/v1/snapshots/create", timeout=120)
        return bare.sql("TABLE e") == []

    step(bare.start(), "apply", text)
    bare.sql("INSERT INTO k VALUES (1)")
    # Once the later of two rounds is gone, the first record is too.
    for _ in range(2):
        bare.sql("INSERT INTO e VALUES (1); TABLE e")
        until("the deletion", is_trimmed)
    step(bare, "rollback", accept="drop:k,drop:e")
    assert "would lack rows" in refusal(bare, f"APPLY RELEASE $${text}$$")
    step(bare, "switch")
    assert bare.sql("TABLE k") == [{"id": 1}]


def test_rights_hold_for_both_versions_and_a_large_view_is_compared_in_parts(bare):
    def text(test):
        return TABLE + f"CREATE MATERIALIZED VIEW v AS SELECT id, repeat('x', 500) || id AS words FROM orders WHERE id {test}"

    bare.start().sql("CREATE USER ada IN ROLE deployer; CREATE USER bob IN ROLE deployer")
    admin = User.keeper(bare)
    ada, bob = admin.token("FOR ada"), admin.token("FOR bob")
    ada.sql(f"APPLY RELEASE $${text('>= 0')}$$; INSERT INTO orders SELECT generate_series(0, 3999); GRANT SELECT ON v TO bob")
    assert bob.status(f"STAGE RELEASE $${text('> 0')}$$") == 403
    ada.sql(f"STAGE RELEASE $${text('% 1000 > 0')}$$")
    assert [bob.status(text) for text in ("SELECT count(*) FROM staged.v", "DIFF RELEASE", "SWITCH RELEASE", "DISCARD RELEASE")] == [403] * 4
    assert bob.sql("SHOW RELEASES") == []
    admin.sql("ALTER ROLE ada SET (memory = '1MB')")
    assert ada.status("SELECT count(*) FROM (SELECT DISTINCT * FROM v) AS a") != 200
    assert sorted(int(row["detail"][1:].split(",")[0]) for row in ada.sql("DIFF RELEASE") if row["finding"] == "old row") == [0, 1000, 2000, 3000]
    ada.sql("SWITCH RELEASE WITH (accept = 'show:v')")
    assert bob.sql("SELECT count(*) AS n FROM v") == [{"n": 3996}]
    ada.sql("REVOKE SELECT ON v FROM bob")
    assert bob.status("TABLE previous.v") == 403
    ada.sql("ROLLBACK RELEASE")
    assert bob.status("TABLE v") == 403
    assert [row["rolled_back_by"] for row in admin.sql("SHOW RELEASES")] == [None, "ada"]
    assert any("release 2" in row["action"] for row in admin.sql("SELECT action FROM dataprism.audit WHERE user_name = 'ada'"))


def random_queries(chance):
    """The queries of the views a and b. The key of b is always region."""
    test = f"amount {chance.choice(['>', '>=', '<', '<>'])} {chance.choice([2, 5, 7])}"
    first = chance.choice([
        f"SELECT region, amount FROM orders WHERE {test}", f"SELECT DISTINCT region, amount FROM orders WHERE {test}",
        f"SELECT region, count(*) AS amount FROM orders WHERE {test} GROUP BY region, id % 3",
        f"SELECT o.region, o.amount FROM orders o WHERE {test} AND id % 7 IN (SELECT amount FROM orders WHERE id % 5 = 0)"])
    total = chance.choice(["sum(amount)", "count(*)", "max(amount)", "count(DISTINCT amount)"])
    return first, f"SELECT region, CAST({total} AS bigint) AS total FROM a GROUP BY region HAVING count(*) > {chance.choice([0, 3])}"


@pytest.mark.parametrize("pairs", [4])
def test_random_pairs_equal_the_oracle(bare, folder, pairs):
    node, chance, oracle, ids = bare.start(), random.Random(pairs + SEED), sqlite3.connect(":memory:"), iter(range(10**9))
    (out := folder / "out").mkdir()
    oracle.execute(TABLE)
    waiting = []

    def text(queries):
        return TABLE + f"""CREATE MATERIALIZED VIEW a AS {queries[0]}; CREATE MATERIALIZED VIEW b AS {queries[1]};
            CREATE SINK s FROM b WITH (connector = 'file', path = '{out}', interval = '100 milliseconds')"""

    def push(rows):
        waiting.append((rows, node.append("orders", rows)["token"]))

    def with_records(act):
        rows = [[{"id": next(ids), "region": chance.choice(REGIONS[:4]), "amount": chance.randrange(10)} for _ in range(4)] for _ in range(3)]
        pusher = threading.Thread(target=lambda: [push(some) for some in rows])
        pusher.start()
        result = act()
        pusher.join()
        while waiting:
            some, token = waiting.pop()
            oracle.executemany("INSERT INTO orders VALUES (:id, :region, :amount)", some)
            node.sql("TABLE b", after=token)
        return result

    def wanted(queries):
        return [bag(oracle.execute(queries[0])), bag(oracle.execute(f"WITH a AS ({queries[0]}) {queries[1]}"))]

    def folded():
        rows = {}
        for row in (json.loads(line) for path in sorted(out.glob("s-*")) for line in path.read_text().splitlines()):
            rows[row["region"]] = None if row.get("_deleted") else (row["region"], row["total"])
        return bag(filter(None, rows.values()))

    def check(queries):
        assert [bag(node.sql("TABLE a")), bag(node.sql("TABLE b"))] == wanted(queries), queries
        until("the sink", lambda: folded() == wanted(queries)[1])

    old = random_queries(chance)
    step(node, "apply", text(old), file="p.sql")
    for number in range(pairs):
        while (new := random_queries(chance)) == old:
            pass
        with_records(lambda new=new: step(node, "stage", text(new), file="p.sql"))
        found = {relation["name"]: relation for relation in step(node, "diff", samples=100000)["relations"]}
        for name, was, now in zip("ab", wanted(old), wanted(new), strict=True):
            relation = found.get(name, {"samples": []})
            assert (reported(relation, "old"), reported(relation, "new")) == (was - now, now - was), (old, new)
        with_records(lambda: step(node, "switch"))
        check(new)
        if number % 2:
            old = new
        else:
            with_records(lambda: step(node, "rollback"))
            check(old)


def test_one_whole_version_serves_after_a_kill_at_each_step(bare):
    def text(version):
        return TABLE + "".join(f"CREATE MATERIALIZED VIEW {name} AS SELECT {version} AS v, count(*) AS n FROM orders;" for name in "ab")

    def after_a_kill():
        node.kill()
        node.start()
        (row,) = until("an answer", lambda: node.sql("SELECT a.v, b.v AS w, a.n FROM a, b"))
        assert (row["w"], row["n"]) == (row["v"], 600)
        return row["v"]

    node = bare.start()
    step(node, "apply", text(1))
    node.append("orders", ORDERS)
    step(node, "stage", text(2), wait="false")
    assert after_a_kill() == 1
    assert step(node, "stage", text(2))["release"]["number"] == 2
    for name, version in [("diff", 1), ("switch", 2), ("rollback", 1), ("switch", 2), ("finish", 2)]:
        step(node, name)
        assert after_a_kill() == version
    # A release without a gate goes on without its client.
    slow = "SELECT 7 AS v, count(*) AS n FROM orders, generate_series(1, 200) AS g WHERE md5(id::text || g) <> ''"
    client = subprocess.Popen([binary(), "sql", "--url", node.url, "-c", f"CREATE OR REPLACE MATERIALIZED VIEW a AS {slow}"], stderr=subprocess.DEVNULL)
    until("its beginning", lambda: len(node.sql("SHOW RELEASES")) == 3)
    node.kill()
    client.wait()
    node.start()
    until("its switch", lambda: node.sql("TABLE a") == [{"v": 7, "n": 120000}])


def test_three_nodes_switch_one_of_two_releases_and_answer_every_read(cluster):
    def text(version):
        return TABLE + "".join(f"CREATE MATERIALIZED VIEW {name} AS SELECT {version} AS v, count(*) AS n FROM orders;" for name in "ab")

    nodes = cluster.start(3)
    step(nodes[1], "apply", text(0))
    token = nodes[0].append("orders", ORDERS)["token"]
    done, seen, statuses = threading.Event(), Counter(), {}

    def read(node):
        while not done.wait(0.01):
            status, _, body = node.request("POST", f"/sql?after={token}", b"SELECT a.v = b.v AS same, a.n FROM a, b")
            seen[status, body.strip()] += 1

    def stage(version):
        statuses[version] = nodes[version].request("POST", "/admin/v1/releases/stage", text(version).encode(), timeout=120)[0]

    for node in nodes:
        until("the views", lambda node=node: node.sql("SELECT a.n FROM a, b", after=token))
    readers = [threading.Thread(target=read, args=(node,)) for node in nodes]
    rivals = [threading.Thread(target=stage, args=(version,)) for version in (1, 2)]
    try:
        for thread in readers + rivals:
            thread.start()
        for thread in rivals:
            thread.join()
        assert list(statuses.values()) == [200, 200]
        assert "several releases are staged" in step(nodes[0], "switch", status=409)["message"]
        winner = until("the staged version", lambda: nodes[0].sql("SELECT v FROM staged_3.a"))[0]["v"]
        for node, name, version in zip(nodes, ["switch", "rollback", "switch"], [winner, 0, winner], strict=True):
            step(node, name, release=3)
            assert node.sql("SELECT v FROM a") == [{"v": version}]
        assert "came first" in step(nodes[0], "switch", release=2, status=409)["message"]
        step(nodes[0], "finish")
    finally:
        done.set()
        for thread in readers:
            thread.join()
    assert list(seen) == [(200, b'{"same":true,"n":600}')]


def test_dev_releases_its_file_whenever_it_is_saved(node):
    file = Path(node.pipeline)
    file.write_text(SHOP.format(">="))
    with open(node.log_path, "ab") as log:
        node.process = subprocess.Popen([binary(), "dev", file, "--watch", "--data", node.data, "--http", f"127.0.0.1:{node.port}"],
                                        stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=node.environment)
    node.wait_ready(120)
    node.sql("INSERT INTO orders VALUES (1, 'north', 100), (2, 'north', 200); CREATE MATERIALIZED VIEW mine AS SELECT total FROM revenue")
    file.write_text(SHOP.format("nonsense"))
    until("the refusal", lambda: "the last version goes on" in Path(node.log_path).read_text())
    assert connect(node).execute("TABLE mine").fetchall() == [(300,)]
    file.write_text(SHOP.format(">"))
    until("the release", lambda: node.sql("TABLE mine") == [{"total": 200}])


def test_the_demo_of_a_release():
    code, text = run("scripts/demo-release")
    assert (code, "none failed" in text) == (0, True)
