"""The history of definitions has just the changes that have happened, and shows each user only what that user may see."""

import json
import random
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest
from browser import Tab, chromium
from playwright.sync_api import expect
from users import User

from testbed.databases import database
from testbed.node import Node, Refused
from testbed.support import Bare, until

pytestmark = pytest.mark.seconds(5)
SHOP = """CREATE TABLE orders (region text, amount int);
CREATE MATERIALIZED VIEW revenue AS
SELECT region, sum(amount) AS total
FROM orders
GROUP BY region;
"""


def history(node: Node | User) -> list[dict]:
    """The oldest first."""
    return sorted(node.sql("TABLE dataprism.changes"), key=lambda row: row["change"])


def told(node: Node | User) -> list[str]:
    return [f"{row['action']} {row['name']}" for row in history(node)]


def check_replay(node: Node) -> None:
    """Each change begins with the SQL that the one before has left, and the last ones leave today's definitions."""
    rows = [row for row in history(node) if row["kind"] in ("table", "view", "materialized view", "sink")]
    present: dict[str, str] = {}
    for number in sorted({row["change"] for row in rows}):
        own = [row for row in rows if row["change"] == number]
        for row in own:
            if row["sql_before"]:
                assert present.pop(row["former_name"] or row["name"]) == row["sql_before"], row
        present |= {row["name"]: row["sql_after"] for row in own if row["sql_after"]}
    assert present == {row["name"]: row["definition"] for row in node.sql("SELECT * FROM dataprism.relations WHERE schema = 'public'")}


def test_each_kind_of_change_is_kept_and_nothing_else(bare: Bare, folder: Path) -> None:
    bare.start()
    steps = [
        ("CREATE TABLE t (a int)", ["created t"]),
        ("INSERT INTO t VALUES (1); TRUNCATE t; INSERT INTO t VALUES (2); UPDATE t SET a = 3; GRANT SELECT ON t TO reader", []),
        ("ALTER TABLE t ADD PRIMARY KEY (a)", ["changed t"]),
        ("CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t", ["created v"]),
        ("ALTER TABLE t ADD b text", ["changed t"]),
        ("CREATE INDEX by_b ON t (b); COMMENT ON TABLE t IS 'all'; ALTER TABLE t ADD CHECK (a > 0)", ["changed t"] * 3),
        (f"CREATE SINK out FROM v WITH (connector = 'file', path = '{folder}/out')", ["created out"]),
        ("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT count(b) AS n FROM t", ["changed v"]),
        ("ROLLBACK RELEASE", ["changed v"]),
        ("ALTER SINK out PAUSE; ALTER SINK out RESUME; REPLAN v", []),
        ("ALTER SINK out RENAME TO export", ["renamed export"]),
        ("BEGIN; CREATE VIEW never AS SELECT 1; ROLLBACK; STAGE RELEASE 'CREATE VIEW never AS SELECT 1'; DISCARD RELEASE", []),
        ("BEGIN; CREATE TABLE u (a int); ALTER TABLE u ADD b int; CREATE VIEW brief AS SELECT 1; DROP VIEW brief; COMMIT", ["created u"]),
        ("BEGIN; DROP TABLE u; CREATE TABLE u (a int, b int); COMMIT", ["dropped u", "created u"]),
        ("CREATE FUNCTION f() RETURNS int RETURN 1; CREATE OR REPLACE FUNCTION f() RETURNS int RETURN 2", ["created f()", "changed f()"]),
        ("CREATE TYPE level AS ENUM ('low'); ALTER TYPE level ADD VALUE 'high'", ["created level", "changed level"]),
        ("CREATE POLICY own ON u USING (a > 0); ALTER TABLE u ENABLE ROW LEVEL SECURITY; DROP POLICY own ON u", ["changed u"] * 3),
        ("CREATE SCHEMA s; ALTER SCHEMA s RENAME TO z; DROP SCHEMA z", ["created s", "renamed z", "dropped z"]),
        ("CREATE CONNECTION bus WITH (connector = 'kafka', brokers = '127.0.0.1:1'); ALTER CONNECTION bus SET (client_id = 'a')",
         ["created bus", "changed bus"]),
        ("CREATE TEMP TABLE passing (a int)", []),
        ("DROP MATERIALIZED VIEW v CASCADE", ["dropped export", "dropped v"]),
    ]
    for text, expected in steps:
        known = len(history(bare))
        bare.sql(text)
        assert sorted(told(bare)[known:]) == sorted(expected), text
    with pytest.raises(Refused):
        bare.sql("CREATE TABLE refused (a int) WITH (topic = '_dataprism.control')")
    bare.sql("DROP TABLE u")
    rows = history(bare)
    assert "refused" not in json.dumps(rows)
    assert sorted({row["change"] for row in rows}) == list(range(1, rows[-1]["change"] + 1))
    assert [row["cause"] for row in rows if row["cause"] != "statement"] == ["rollback"]
    assert "USING (a > 0)" in [row for row in rows if row["kind"] == "policies"][-1]["sql_before"]
    check_replay(bare)


def test_a_release_keeps_its_message_and_commit_and_can_be_released_again(bare: Bare, folder: Path) -> None:
    def git(*arguments: str) -> str:
        command = ["git", "-C", folder / "repository", "-c", "user.name=a", "-c", "user.email=a@example.com", *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()

    file = folder / "repository" / "shop.sql"
    file.parent.mkdir()
    file.write_text(SHOP)
    git("init")
    git("add", ".")
    git("commit", "-m", "First")
    (file.parent / "notes.txt").write_text("Other files do not count.")
    bare.start().command("release", "apply", file, "--message", "Revenue by region")
    bare.sql("INSERT INTO orders VALUES ('north', 10), ('north', -3)")
    file.write_text(SHOP.replace("FROM orders", "FROM orders WHERE amount > 0").replace("amount int", "amount int, note text"))
    bare.command("release", "stage", file, "-m", "Leave refunds out\n\nThey have a view of their own.")
    bare.kill()
    bare.start().command("release", "switch", "2")
    bare.command("release", "finish", "2")
    commit = git("rev-parse", "HEAD")
    assert [(row["change"], row["release"], row["message"][:7], row["git_commit"], row["uncommitted_edits"]) for row in history(bare)] == [
        (1, 1, "Revenue", commit, False)] * 2 + [(2, 2, "Leave r", commit, True)] * 2
    listed = bare.command("history", "revenue")
    print(listed, bare.command("history", "show", "2"))
    assert f"{commit[:8]}+" in listed and "changed materialized view revenue" in listed and "orders" not in listed
    assert "\n- FROM orders\n+ FROM orders WHERE amount > 0\n  GROUP BY region;" in bare.command("history", "show", "2", "revenue")

    assert "revenue" in bare.command("history", "restore", "2", "revenue", "--before", "--plan")
    assert bare.sql("SELECT total::int FROM revenue") == [{"total": 10}]
    bare.command("history", "restore", "2", "revenue", "--before", "--message", "Refunds count")
    assert bare.sql("SELECT total::int FROM revenue") == [{"total": 7}]
    assert (history(bare)[-1]["source"], history(bare)[-1]["message"]) == ("the definitions before change 2", "Refunds count")
    with pytest.raises(Refused) as blocked:
        bare.command("history", "restore", "1")
    assert blocked.value.status == 3 and bare.sql("SELECT note FROM orders LIMIT 1") == [{"note": None}]
    bare.command("history", "restore", "1", "--accept", "drop:orders.note")
    assert bare.sql("SELECT * FROM orders WHERE amount > 0") == [{"region": "north", "amount": 10}]
    check_replay(bare)

    bare.sql("ALTER MATERIALIZED VIEW revenue RENAME TO income")
    for arguments, reason in [("99", "there is no change 99"), ("1 --before", "no definition of a relation before")]:
        with pytest.raises(Refused) as refused:
            bare.command("history", "restore", *arguments.split())
        assert reason in refused.value.body
    assert "created materialized view revenue" in bare.command("history", "income")


def test_a_project_has_uncommitted_edits_if_a_file_is_new_or_deleted(bare: Bare, folder: Path) -> None:
    project = folder / "shop"
    project.mkdir()
    (project / "project.yaml").write_text("name: shop\n")
    for name in "ab":
        (project / f"{name}.sql").write_text(f"CREATE VIEW {name} AS SELECT 1 AS n")
    for step in [["init"], ["add", "."], ["commit", "-m", "First"]]:
        subprocess.run(["git", "-C", project, "-c", "user.name=a", "-c", "user.email=a@example.com", *step], capture_output=True, check=True)
    bare.start().command("release", "apply", project)
    (project / "c.sql").write_text("CREATE VIEW c AS SELECT 1 AS n")
    bare.command("release", "apply", project)
    (project / "c.sql").unlink()
    bare.command("release", "apply", project)
    (project / "b.sql").unlink()
    bare.command("release", "apply", project)
    assert [row["uncommitted_edits"] for row in history(bare)] == [False, False, True, False, True]


def test_a_restored_definition_follows_the_renames_since(bare: Bare) -> None:
    bare.start().sql(f"{SHOP} INSERT INTO orders VALUES ('north', 10), ('north', -3); CREATE INDEX by_total ON revenue (total)")
    bare.sql("CREATE OR REPLACE MATERIALIZED VIEW revenue AS SELECT region, sum(amount) AS total FROM orders WHERE amount > 0 GROUP BY region")
    changed = history(bare)[-1]["change"]
    bare.sql("ALTER TABLE orders ADD note text")
    for statement in ("CREATE SCHEMA shop", "ALTER TABLE orders RENAME TO sales", "ALTER TABLE sales SET SCHEMA shop", "ALTER MATERIALIZED VIEW revenue RENAME TO income"):
        bare.sql(statement)
    # Other relations take the former names.
    bare.sql(f"{SHOP.replace('amount int)', 'amount int) WITH (topic = $$other$$)')} INSERT INTO orders VALUES ('south', 99)")
    assert 'keeps its present name "income"' in bare.command("history", "restore", str(changed), "--before")
    assert [bare.sql(f"SELECT total::int FROM {view}") for view in ("income", "revenue")] == [[{"total": 7}], [{"total": 99}]]
    bare.command("history", "restore", str(changed + 1), "--before", "--accept", "drop:shop.sales.note")
    assert bare.sql("SELECT * FROM shop.sales ORDER BY amount") == [{"region": "north", "amount": -3}, {"region": "north", "amount": 10}]
    assert bare.sql("SELECT tablename FROM pg_indexes WHERE indexname = 'by_total' AND schemaname = 'public'") == [{"tablename": "income"}]


@pytest.mark.parametrize("is_renamed", [False, True], ids=["same names", "renamed"])
def test_former_policies_are_restored_with_consent(bare: Bare, is_renamed: bool) -> None:
    def seen() -> list[int]:
        return [row["id"] for row in bare.sql(f"SET ROLE analyst; SELECT id FROM {table} ORDER BY id")]

    table = "t"
    bare.start().sql("CREATE ROLE analyst")
    bare.sql("""CREATE TABLE t (id int); CREATE TABLE allowed (id int); INSERT INTO t VALUES (1), (2), (3); INSERT INTO allowed VALUES (1), (2);
                GRANT SELECT ON t, allowed TO analyst""")
    bare.sql("ALTER TABLE t ENABLE ROW LEVEL SECURITY")
    enabled = history(bare)[-1]["change"]
    bare.sql("CREATE POLICY listed ON t USING (id IN (SELECT id FROM allowed))")
    bare.sql("DROP POLICY listed ON t")
    bare.sql("CREATE POLICY last ON t USING (id = 3)")
    if is_renamed:
        table = "u"
        for statement in ("ALTER TABLE t RENAME TO u", "ALTER TABLE allowed RENAME TO permitted", "CREATE TABLE allowed (id int) WITH (topic = 'other')"):
            bare.sql(statement)
    with pytest.raises(Refused):
        bare.command("history", "restore", str(enabled + 1))
    assert f"policy:{table}.listed is not accepted" in bare.sql("SHOW RELEASES")[-1]["note"]
    assert seen() == [3]
    bare.command("history", "restore", str(enabled + 1), "--accept", f"policy:{table}.listed")
    assert seen() == [1, 2]
    bare.command("history", "restore", str(enabled), "--before", "--accept", f"policies:{table}")
    assert seen() == [1, 2, 3]
    bare.command("release", "rollback")
    assert seen() == [1, 2]


def test_dropped_views_come_back_with_their_time_zone(bare: Bare) -> None:
    bare.start().sql("""CREATE TABLE t (at timestamptz); INSERT INTO t VALUES ('2024-07-01 23:00+00'); SET timezone = 'Asia/Tokyo';
        CREATE MATERIALIZED VIEW days AS SELECT at::date AS day FROM t; RESET timezone; CREATE VIEW last AS SELECT max(day) AS day FROM days""")
    bare.sql("DROP MATERIALIZED VIEW days CASCADE")
    bare.command("history", "restore", history(bare)[-1]["change"], "--before")
    assert bare.sql("TABLE last") == [{"day": "2024-07-02"}]


def test_a_user_sees_only_the_history_of_definitions_that_it_may_see(bare: Bare) -> None:
    bare.start().sql("CREATE ROLE team IN ROLE deployer; CREATE USER ada IN ROLE team")
    admin = User.keeper(bare)
    admin.sql("CREATE USER bob IN ROLE deployer; CREATE USER eve IN ROLE reader; CREATE USER olga IN ROLE operator; ALTER ROLE ada SET role = team")
    ada, bob, eve, olga = (admin.token(f"FOR {name}") for name in ["ada", "bob", "eve", "olga"])
    ada.sql("CREATE TABLE t (a int); ALTER TABLE t ADD PRIMARY KEY (a); ALTER TABLE t ADD b int; CREATE POLICY own ON t USING (a > 41)")
    ada.sql("CREATE VIEW v AS SELECT 'first of ada' AS a; DROP VIEW v; CREATE VIEW w AS SELECT 'second of ada' AS a; ALTER VIEW w RENAME TO x")
    assert {row["user_name"] for row in history(admin)} == {"ada"}
    # Names that somebody else has had bring no history with them.
    bob.sql("CREATE VIEW v AS SELECT 'of bob' AS a; CREATE VIEW w AS SELECT 1 AS a")
    assert told(bob) == ["created v", "created w"] and "of bob" not in json.dumps(history(ada))
    assert told(eve) == [] and eve.sql("SHOW CHANGES AT 1") == [] and history(olga) == history(admin)
    assert eve.request("POST", "/admin/v1/releases/plan?change=1")[0] == 400
    admin.sql("BEGIN; ALTER VIEW x RENAME TO y; ALTER VIEW w RENAME TO x; ALTER VIEW y RENAME TO w; COMMIT")
    assert "ada'" not in json.dumps(history(bob)) and "second of ada" in json.dumps(history(ada))
    admin.sql("ALTER TABLE t OWNER TO bob")
    assert "a > 41" in json.dumps(history(bob)) and "a > 41" not in json.dumps(history(ada))
    assert history(bob)[-1]["sql_after"].endswith("-- The owner is 'bob'.")
    admin.sql("DROP VIEW v, x; DROP TABLE t")
    assert "of bob" in json.dumps(history(bob))
    admin.sql("DROP USER bob; CREATE USER bob")
    assert told(admin.token("FOR bob")) == []


def test_the_history_has_no_secret(bare: Bare) -> None:
    bare.environment["DATAPRISM_SECRET_SHOP"] = "hush hush"
    bare.start()
    connection = "CREATE CONNECTION shop WITH (connector = 'postgres', host = '127.0.0.1', port = 1, database = 'd', user = 'u', password = '{}')"
    with pytest.raises(Refused):
        bare.sql(connection.format("hush hush"))
    bare.sql(connection.format("env:DATAPRISM_SECRET_SHOP") + "; CREATE USER ada PASSWORD 'hush hush'")
    kept = json.dumps(history(User.keeper(bare)))
    assert "env:DATAPRISM_SECRET_SHOP" in kept and "hush" not in kept


@pytest.mark.seconds(20)
def test_the_history_fits_the_catalog_after_races_and_kills(bare: Bare) -> None:
    def change(seed: int, is_over: threading.Event) -> None:
        chance = random.Random(seed)
        while not is_over.is_set():
            name, other = (f"v{chance.randrange(4)}" for _ in range(2))
            with suppress(Refused, OSError):
                bare.sql(chance.choice([
                    f"CREATE OR REPLACE VIEW {name} AS SELECT {chance.randrange(99)} AS a", f"DROP VIEW {name}", f"ALTER VIEW {name} RENAME TO {other}",
                    f"CREATE POLICY p ON {name} USING (true)", f"BEGIN; DROP VIEW {name}; CREATE VIEW {name} AS SELECT 0 AS a; COMMIT"]))

    bare.start()
    for turn in range(3):
        is_over = threading.Event()
        with ThreadPoolExecutor(3) as pool:
            work = [pool.submit(change, turn * 3 + number, is_over) for number in range(3)]
            try:
                until("more changes", lambda turn=turn: len(history(bare)) > 60 * (turn + 1))
                bare.kill()
            finally:
                is_over.set()
            for own in work:
                own.result()
        bare.start()
    until("the end of all releases", lambda: not bare.sql("SELECT 1 FROM dataprism.releases WHERE state IN ('staged', 'building')"))
    check_replay(bare)


@pytest.mark.seconds(20)
def test_the_history_outlasts_a_shorter_control_log_and_a_backup(bare: Bare, folder: Path) -> None:
    bare.start()
    padding = "x" * 100_000
    for number in range(3):
        # Each change takes several records of the history.
        bare.sql("; ".join(f"CREATE VIEW v{index} AS SELECT {number} AS a WHERE '{padding}' <> ''" for index in range(8)))
        bare.sql("DROP VIEW " + ", ".join(f"v{index}" for index in range(8)))
    until("a shorter control log", lambda: bare.sql("SELECT min(number) AS first FROM dataprism.decisions")[0]["first"] > 0)
    bare.sql("CREATE TABLE t (a int); ALTER ROLE ALL SET lock_timeout = 7; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO monitor")
    expected = history(bare)
    assert len(expected) == 49
    bare.command("backup", "create", folder / "backups", "--data", bare.data)
    bare.sql("DROP TABLE t")
    assert bare.stop() == 0
    bare.data = str(folder / "restored")
    bare.command("backup", "restore", folder / "backups", "--data", bare.data)
    assert history(bare.start()) == expected
    bare.sql("ALTER TABLE t ADD b int; CREATE TABLE u (a int)")
    check_replay(bare)
    assert bare.sql("SELECT current_setting('lock_timeout') AS a, has_table_privilege('monitor', 'u', 'SELECT') AS b") == [{"a": "7ms", "b": True}]


@pytest.mark.seconds(15)
def test_all_nodes_of_a_cluster_have_one_history(cluster) -> None:
    members = cluster.start(2)
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(lambda member: [member.sql(f"CREATE TABLE {member.name}{number} (a int); CREATE POLICY p ON {member.name}{number} USING (true)")
                                      for number in range(5)], members))
    first, second = (member.sql("SHOW CHANGES") for member in members)
    assert first == second and [row["change"] for row in first] == list(range(20, 0, -1))


@pytest.mark.seconds(15)
def test_the_console_shows_a_difference_and_stages_a_former_definition(bare: Bare) -> None:
    changed = SHOP.replace("FROM orders", "FROM orders WHERE amount > 0")
    bare.start().sql(f"APPLY RELEASE '{SHOP}' WITH (message = 'Revenue by region', commit = '{'3f9c2a71' * 5}')")
    bare.sql(f"APPLY RELEASE '{changed}' WITH (message = 'Leave refunds out', commit = '{'d04b77e1' * 5}-dirty'); ALTER TABLE orders ADD note text")
    with chromium() as browser:
        tab = Tab(browser, bare.url).open("history")
        row = tab.card("Changes").get_by_role("row").filter(has_text="Leave refunds out")
        expect(row).to_contain_text("d04b77e1 with uncommitted edits")
        row.get_by_role("button", name="Difference").click()
        expect(tab.page.locator("dialog del")).to_have_text(["- FROM orders"])
        expect(tab.page.locator("dialog ins")).to_have_text(["+ FROM orders WHERE amount > 0"])
        tab.button("Stage the definition before it").click()
        expect(tab.card("Under way")).to_contain_text("the definitions before change 2")
        expect(tab.open("relations/public/orders/history").card("Changes of its definition")).to_contain_text("created table orders")
        tab.check()


@pytest.mark.seconds(20)
def test_what_a_source_adds_by_itself_is_in_the_history_and_has_the_default_grants(bare: Bare) -> None:
    with database("postgres") as shop:
        shop.name_in(bare.start())
        shop("CREATE TABLE a (id int PRIMARY KEY)", "INSERT INTO a VALUES (0)")
        bare.sql("CREATE SOURCES FOR '*' WITH (connection = 'shop'); ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO monitor")
        until("the copy", lambda: bare.sql("TABLE a"))
        shop("CREATE TABLE b (id int PRIMARY KEY)", "INSERT INTO b VALUES (1)", "ALTER TABLE a ADD note text", "INSERT INTO a VALUES (1, 'new')")
        until("the new table and the new column", lambda: {"created b", "changed a"} <= set(told(bare)))
    causes = {f"{row['action']} {row['name']}": row["cause"] for row in history(bare)}
    assert (causes["created b"], causes["changed a"]) == ("automatic", "automatic") and causes["created a"] != "automatic"
    assert [row["right"] for row in bare.sql("SHOW GRANTS") if row["role"] == "monitor"] == ["SELECT ON NEW TABLES OF admin", "SELECT ON b"]
    check_replay(bare)
