"""Projects, and what releases know files by."""

import json
import os
import random
import shutil
import subprocess
from pathlib import Path

import yaml
from shell import Shell
from users import User

from testbed.node import ROOT, Node, binary, free_port
from testbed.support import Bare, run, succeed, until


def example(folder: Path, node: Node | None = None) -> Shell:
    Shell(folder).run("new", "project", "shop")
    return Shell(folder / "shop", node)


def names(node: Node) -> set[str]:
    return {row["name"] for row in node.sql("SELECT name FROM dataprism.relations WHERE schema = 'public'")}


def test_a_new_project_goes_through_ci_to_a_release(bare: Bare, folder: Path) -> None:
    shop = example(folder, bare.start())
    assert "is there already" in shop.run("new", "project", ".", code=78)
    assert "ci.sh" in str(yaml.safe_load((shop.folder / ".github/workflows/dataprism.yml").read_text())["jobs"])
    assert "has no url" in shop.run("release", "plan", "--env", "production", code=78)
    assert "GRANT SELECT ON TABLE revenue TO analyst" in shop.ask("release", "apply")
    assert "5 records accepted" in shop.ask("push", "orders", "samples/orders.csv")
    before = bare.sql("TABLE revenue ORDER BY region")

    shop.write({"seeds/regions.csv": "country,region\nNL,west\nDE,central\nSE,nordic\n"})
    code, said = run(shop.folder / "ci.sh", "--url", bare.url, environment={"PATH": f"{Path(binary()).parent}:{os.environ['PATH']}"})
    assert code == 3 and "2 passed" in said and "+ | nordic" in said and "BROKEN" in said
    assert bare.sql("TABLE dataprism.versions") == []

    shop.write({"more_grants.sql": "GRANT SELECT ON regions TO analyst"}).ask("release", "stage", "--env", "production")
    assert "regions" not in str(bare.sql("SELECT privilege FROM dataprism.grants WHERE role = 'analyst'"))
    shop.ask("release", "diff", code=3)
    assert "would end release" in shop.ask("release", "preview", code=1)
    assert "grant:analyst:regions" in shop.ask("release", "switch", "--force", code=3)
    Shell(shop.folder / "sql", bare).ask("release", "switch", "--force", "--accept", "grant:analyst:regions")
    assert "regions" in str(bare.sql("SELECT privilege FROM dataprism.grants WHERE role = 'analyst'"))
    assert bare.sql("TABLE large_orders") == [] and "nordic" in str(bare.sql("TABLE revenue"))

    lists = [bare.sql(text) for text in ("SHOW VIEWS", "SHOW SCHEMAS")]
    assert "previous" in str(bare.sql("TABLE dataprism.views")) and b"previous" in bare.request("GET", "/views")[2]
    assert "previous" not in str([lists, shop.ask("status"), shop.ask("plan", "stop", "orders")])
    assert "previous.revenue" in shop.ask("status", "--all") and len(bare.sql("TABLE dataprism.versions")) == 3
    shop.ask("release", "rollback")
    assert bare.sql("TABLE revenue ORDER BY region") == before


# Columns, aliases and the names of WITH are also the names of relations that come later.
TANGLE = """
CREATE SCHEMA sales
CREATE TYPE mood AS ENUM ('good', 'bad')
CREATE TABLE people (id int PRIMARY KEY, orders int, mood mood, tags text[], day timestamp)
CREATE TABLE sales.orders (id int, person int REFERENCES people, revenue int, at timestamp) WITH (event_time = 'at', lateness = '0 seconds')
CREATE TABLE copied (LIKE people)
CREATE FUNCTION net(revenue int, rate int) RETURNS int RETURN revenue - rate
CREATE FUNCTION net(revenue int) RETURNS int LANGUAGE sql AS 'SELECT net(revenue, 1)'
CREATE VIEW orders AS WITH revenue AS (SELECT * FROM sales.orders) SELECT net(revenue) AS top, person FROM revenue
CREATE VIEW "Flat" AS SELECT id, extract(year FROM day) AS y FROM public.people, unnest(tags) AS t WHERE id IS DISTINCT FROM orders
CREATE VIEW tags AS TABLE "Flat"
CREATE VIEW day AS SELECT 1 AS top FROM (tags JOIN copied USING (id))
CREATE MATERIALIZED VIEW revenue AS SELECT sum(orders.top) AS top FROM people p JOIN day ON true, orders
CREATE MATERIALIZED VIEW top AS SELECT top FROM revenue ORDER BY 1, top LIMIT 1
CREATE EXPECTATION positive ON top CHECK (top > 0)
CREATE ALERT refused AS SELECT reason FROM people.dead
CREATE SINK id FROM refused WITH (connector = 'blackhole')
CREATE INDEX by_top ON revenue (top)
COMMENT ON INDEX by_top IS 'For the report'
GATE positive MET
""".strip().splitlines()


def test_statements_may_stand_in_any_order(folder: Path) -> None:
    shell = Shell(folder).write({"project.yaml": "name: tangle\nignore: [old/*]", "old/a.sql": "nonsense", ".hidden/a.sql": "nonsense"})
    for order in TANGLE[::-1], *(random.Random(seed).sample(TANGLE, len(TANGLE)) for seed in range(6)):
        assert "15 statements" in shell.write({f"sql/{place:02}.sql": text for place, text in enumerate(order)}).run("run", "--check")


def test_errors_name_the_file_and_the_line(bare: Bare, folder: Path) -> None:
    shop = example(folder, bare.start())
    for file, text, expected in [
        ("a.sql", "-- é\nCREATE VIEW v AS\n  SELECT amuont FROM orders", "a.sql:3:10: 42703"),
        ("a.sql", "\nCREATE VIEW v AS SELEC 1", "a.sql:2:18: 42601"),
        ("a.sql", "-- ${nothing}\nCREATE VIEW v AS SELECT ${larg_order}", "a.sql:2:25: 42704"),
        ("a.sql", "CREATE TABLE orders (id int)", 'sql/orders.sql:2:1: "orders" is already defined in a.sql:1:1'),
        ("a.sql", "CREATE VIEW a AS TABLE b;\nCREATE VIEW b AS SELECT * FROM a", "cycle:\n  a.sql:1:1: a\n  a.sql:2:1: b"),
        ("a.sql", "\nGATE revenu UNCHANGED", "a.sql:2:1: 42P01"),
        ("a.sql", "\nDELETE FROM orders", "a.sql:2:1: 0A000"),
        ("a.sql", "CREATE USER ada PASSWORD 'hush'", "a.sql:1:1: 0A000"),
        ("seeds/a.csv", "a,b\n1,2\n\n3,4,5\n6,7\n", "seeds/a.csv:4: 3 fields"),
        ("a.sql", "\nGRANT SELECT ON revenu TO analyst", "a.sql:2:"),
    ]:
        shop.write({file: text})
        for said in shop.run("test", code=78), shop.ask("release", "apply", code=1):
            assert expected in said and "hush" not in said
        (shop.folder / file).unlink()
    assert "no variable" in shop.run("test", "--var", "larg_order=1", code=78)
    assert "only production, staging" in shop.run("test", "--env", "prod", code=78)
    shop.write({"project.yaml": "name: a\nvariables: {large_order: 100}\nenvironments: {production: {variables: {large_orders: 1}}}"})
    assert '"large_orders", which nothing uses' in shop.run("test", "--env", "production")
    assert "project.yaml:2: unknown key" in shop.write({"project.yaml": "name: a\nvars:"}).run("test", code=78)


def test_variables_seeds_stand_ins_and_plug_ins(folder: Path) -> None:
    shell = Shell(folder).write({
        "project.yaml": "name: a\nvariables: {who: it's, n: 007}\nseeds: {codes: {zip: text}}",
        "seeds/codes.csv": '\ufeffZip;Price;Note\r\n1.10;1,5;"a;\'b"\r\n2;2,25;\r\n', "seeds/none.csv": "a,b\n", "plugins/.keep": "",
        "a.sql": r"""CREATE MATERIALIZED VIEW v AS SELECT '${who} ${n} \${n}' AS t, ${n} + id AS n, distance_km(0, 0, 0, 0) AS km FROM outer_one;
                     CREATE SOURCE outer_one WITH (connector = 'file', path = 'missing.csv')""",
        "tests/a.test": "case all\ngiven outer_one\n|id|\n|1|\nexpect v\n|t|n|km|\n|it's 007 ${n}|8|0|\nexpect none is empty\n"
                        "expect codes\n|zip|price|note|\n|1.10|1.5|a;'b|\n|2|2.25|NULL|"})
    succeed("cc", "-shared", "-fPIC", "-I", "Sources/CPlugin", Path(ROOT, "examples/plugins/c/distance.c"), "-o", folder / "plugins/a.so", "-lm")
    assert "tests/sources.sql" in shell.run("test", code=78)
    assert "1 passed" in shell.write({"tests/sources.sql": "CREATE TABLE outer_one (id int)"}).run("test")


def test_grants_and_policies_can_be_applied_again(bare: Bare, folder: Path) -> None:
    shop = example(folder, bare.start())
    policy = "ALTER TABLE orders ENABLE ROW LEVEL SECURITY; GRANT SELECT ON orders TO analyst; CREATE POLICY own ON orders {} TO analyst USING (id = {})"
    shop.write({"a.sql": policy.format("", 1)}).ask("release", "apply")
    shop.ask("push", "orders", "samples/orders.csv")
    bare.sql("CREATE USER ada PASSWORD 'secret' IN ROLE analyst")
    shop.variables["DATAPRISM_TOKEN"] = Path(bare.data, "admin.token").read_text().strip()
    shop.write({"a.sql": policy.format("", 2)}).ask("release", "apply", "--accept", "policy:orders.own")
    ada = User.named(bare, "ada", "secret")
    assert ada.sql("SELECT id FROM orders") == [{"id": 2}]
    assert ada.request("GET", "/admin/v1/tables/orders/input")[0] == 403
    shop.write({"a.sql": policy.format("AS RESTRICTIVE", 2)}).ask("release", "apply")
    assert ada.sql("SELECT id FROM orders") == []


def test_dev_watches_a_whole_project(folder: Path) -> None:
    shop, log = example(folder), folder / "dev.log"
    node = Node(str(shop.folder / "data"), None, free_port(), log=str(log))
    with log.open("w") as output:
        node.process = subprocess.Popen([binary(), "dev", "--watch", "--http", f"127.0.0.1:{node.port}"], cwd=shop.folder, stdout=output, stderr=output)
    node.wait_ready(120)
    assert "SELECT ON revenue" in str(node.sql("TABLE dataprism.grants"))
    shop.write({"more/a.sql": "\nCREATE VIEW v AS TABLE cities"})
    until("the error", lambda: "more/a.sql:2:" in log.read_text())
    shop.write({"seeds/cities.csv": "name\nOslo\n"})
    until("the view", lambda: node.sql("TABLE v") == [{"name": "Oslo"}])
    shop.write({"old.sql": "CREATE TABLE old (n int) WITH (archive = true, archive_interval = '1 second')"})
    until("the table", lambda: "old" in names(node))
    node.sql("INSERT INTO old VALUES (1)")
    until("its archive", lambda: list(shop.folder.glob("data/archive/**/*.parquet")))
    shutil.rmtree(shop.folder / "more")
    until("its drop", lambda: "v" not in names(node))


def pipeline(table: str, *views: str) -> str:
    return f"CREATE TABLE {table} (id int);" + "".join(f"CREATE VIEW {view} AS SELECT id AS {view} FROM {table};" for view in views)


def test_files_of_one_name_are_told_apart(bare: Bare, folder: Path) -> None:
    shell = Shell(folder, bare.start())
    for place, text, expected in [
        ("one", pipeline("a", "b"), "ab"),
        ("two", pipeline("c", "d"), "abcd"),
        ("one", pipeline("a", "e"), "aecd"),
        ("moved", pipeline("c", "f"), "aecf"),
        ("one", "CREATE TABLE g (name text)", "gcf"),
    ]:
        shell.write({f"{place}/p.sql": text}).ask("release", "apply", f"{place}/p.sql", "--accept", "drop:a")
        assert names(bare) == set(expected)
    bare.sql(f"APPLY RELEASE $${pipeline('c')}$$ WITH (file = 'p.sql')")
    assert names(bare) == set("gc")
    assert {row["source"] for row in json.loads(shell.ask("release", "list", "--json"))["releases"]} == {"p.sql"}


def test_a_project_keeps_its_relations(bare: Bare, folder: Path) -> None:
    shell = Shell(folder, bare.start())

    def apply(place: str, name: str, text: str, *flags: str, code: int = 0) -> str:
        return shell.write({f"{place}/project.yaml": f"name: {name}", f"{place}/p.sql": text}).ask("release", "apply", place, *flags, code=code)

    shell.write({"p.sql": pipeline("a", "b", "c")}).ask("release", "apply", "p.sql")
    apply("one", "one", pipeline("a", "b"))
    assert "belongs to project one" in shell.ask("release", "apply", "one/p.sql", code=1)
    assert 'two/p.sql:1:1: 42P07: "a" belongs to project one' in apply("two", "two", pipeline("a", "b"), code=1)
    assert "another name" in apply("two", "one", pipeline("x"), code=1)
    apply("two", "two", pipeline("x"))
    assert names(bare) == set("abx")
    apply("one", "renamed", pipeline("a", "b"), "--force")
    apply("clone", "renamed", pipeline("a"))
    assert names(bare) == set("ax")


def test_a_mistake_in_a_connection_is_named_before_its_source(bare: Bare, folder: Path) -> None:
    text = """CREATE CONNECTION db WITH (connector = 'postgres', host = '127.0.0.1', dbname = 'x');
              CREATE SOURCE s WITH (connection = 'db', table = 't')"""
    assert 'unknown option "dbname"' in Shell(folder, bare).write({"p.sql": text}).run("dev", "p.sql", "--check", code=1)


def test_a_switch_runs_the_revokes_of_its_project(bare: Bare, folder: Path) -> None:
    staff = "CREATE TABLE staff (name text, salary int); CREATE ROLE interns; CREATE MATERIALIZED VIEW people AS SELECT name{} FROM staff; {};"
    (folder / "hr").mkdir()
    project, elsewhere = Shell(folder / "hr", bare.start()), Shell(folder, bare)
    project.write({"project.yaml": "name: hr", "a.sql": staff.format("", "GRANT SELECT ON people TO interns")}).ask("release", "apply")
    revoking = {"a.sql": staff.format(", salary", "REVOKE SELECT ON people FROM interns")}
    project.write(revoking).ask("release", "stage")
    query = "SELECT * FROM dataprism.grants WHERE role = 'interns' AND privilege = 'SELECT ON people'"
    for _ in range(2):
        elsewhere.ask("release", "switch")
        assert bare.sql("SELECT salary FROM people") == [] == bare.sql(query)
        project.ask("release", "rollback", "--accept", "grant:interns:people")
        assert bare.sql(query)
    mistyped = staff.format(", salary", "REVOKE SELECT ON people FROM interns; GRANT SELECT ON staff TO auditorz")
    assert '"auditorz" does not exist' in project.write({"a.sql": mistyped}).ask("release", "apply", code=1)
    assert b"does not exist" in bare.request("POST", "/sql", b"SELECT salary FROM people")[2]
