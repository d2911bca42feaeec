"""A release does what its plan says and nothing else. HISTORIES=300 runs more of the random ones."""

import copy
import json
import os
import random
from pathlib import Path
from urllib.parse import urlencode

import pytest
from test_harm import project
from users import User

from testbed.support import Bare, until


def written(folder: Path) -> list[int]:
    """The ids that a file sink's target has. One that was written twice counts twice."""
    ids = []
    for row in (json.loads(line) for path in sorted(folder.rglob("[!.]*json*")) for line in path.read_text().splitlines()):
        (ids.remove if row.get("_deleted") else ids.append)(row["id"])
    return sorted(ids)


def test_a_rename_is_said(bare: Bare, folder: Path) -> None:
    shop = project(folder, "shop", bare.start(), "CREATE TABLE orders (id int, email text); CREATE TABLE other (n text)")
    shop.ask("release", "apply")
    bare.sql("INSERT INTO orders VALUES (1, 'a@b'); TABLE orders")

    def change(table: str):
        return shop.write({"a.sql": f"CREATE TABLE {table}; CREATE TABLE other (n text)"})

    for flags in ([], ["--force"]):
        said = change("orders (id int, country text)").ask("release", "apply", *flags, code=3)
        assert "rename:orders.email=country" in said and "--accept drop:orders.email" in said
    shop.ask("release", "apply", "--accept", "drop:orders.email")
    assert bare.sql("TABLE orders") == [{"id": 1, "country": None}]
    assert "drop:orders.country" in shop.ask("release", "rollback", code=1)
    shop.ask("release", "rollback", "--accept", "drop:orders.country")
    change("sales (mail text, id int)").ask("release", "apply", "--accept", "rename:orders=sales,rename:sales.email=mail")
    assert bare.sql("TABLE sales") == [{"mail": "a@b", "id": 1}]
    change("sales (mail text, id int); CREATE TABLE a (n int)").ask("release", "apply")
    bare.sql("INSERT INTO a VALUES (1); TABLE a")
    assert "rename:a=b" in change("sales (mail text, id int); CREATE TABLE b (n int)").ask("release", "preview", code=3)
    shop.write({"project.yaml": "name: shop\naccept:\n  - drop:a"}).ask("release", "apply")
    assert bare.sql("TABLE b") == []


def test_a_release_without_a_gate_refuses_no_rows(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (a int); INSERT INTO t VALUES (1); TABLE t")
    text = "APPLY RELEASE 'CREATE TABLE t (a int, b int NOT NULL)' WITH (gate = false{})"
    assert b"rows:t" in bare.request("POST", "/sql", text.format("").encode())[2]
    assert bare.sql("TABLE t") == [{"a": 1}]
    bare.sql(text.format(", accept = 'rows:t'"))
    assert bare.sql("TABLE t") == []


def test_policies_and_connections_switch_and_roll_back(bare: Bare, folder: Path) -> None:
    text = """CREATE TABLE t (a int{}); CREATE CONNECTION db WITH (connector = 'postgres', host = '127.0.0.1', port = {}, user = 'a', database = 'a');
              ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (a > {})"""
    shop = project(folder, "shop", bare.start(), text.format(", b int", 1, 5))
    shop.ask("release", "apply")
    bare.sql("CREATE ROLE r; GRANT SELECT (b) ON t TO r")

    def state() -> list:
        return [bare.sql(query) for query in ("SELECT qual FROM pg_policies WHERE schemaname = 'public'", "SHOW CONNECTIONS", "SELECT * FROM dataprism.grants WHERE role = 'r'")]

    before = state()
    ids = "connection:db,drop:t.b,policy:t.p"
    assert f"--accept '{ids}'" in shop.write({"a.sql": text.format("", 2, 0)}).ask("release", "apply", code=3)
    assert state() == before
    bare.sql(f"SWITCH RELEASE WITH (accept = '{ids}')")
    assert all(new != old for new, old in zip(state(), before, strict=True))
    shop.ask("release", "rollback", "--accept", "grant:r:t,policy:t.p")
    assert state() == before


def test_what_changes_values_or_shows_other_tables_needs_consent(bare: Bare, folder: Path) -> None:
    text = f"""CREATE TYPE mood AS ENUM ('a', 'b'); CREATE TABLE t (m mood, n numeric(9,2), d int DEFAULT 1); CREATE TABLE u (d int);
               CREATE VIEW v AS SELECT d FROM t; GRANT SELECT ON v TO PUBLIC; CREATE SINK s FROM v WITH (connector = 'file', path = '{folder}')"""
    shop = project(folder, "shop", bare.start(), text)
    shop.ask("release", "apply")
    bare.sql("INSERT INTO t VALUES ('b', 1.55); TABLE t")
    for old, new, ids in [(", 'b'", "", "rows:t"), ("9,2", "9,0", "values:t.n"), ("DEFAULT 1", "DEFAULT 2", "values:t.d"), ("FROM t", "FROM u", "show:v,sink:s")]:
        assert f"--accept '{ids}'" in shop.write({"a.sql": text.replace(old, new)}).ask("release", "apply", code=3)


def test_a_granted_view_that_loses_a_condition_needs_consent(bare: Bare) -> None:
    tables = "CREATE TABLE t (a int, b int, hid bool); CREATE TABLE u (a int, ok bool)"
    text = tables + """; CREATE FUNCTION small(x int) RETURNS bool RETURN x < 100;
        CREATE MATERIALIZED VIEW low AS SELECT * FROM t WHERE a BETWEEN 1 AND 5 AND NOT hid;
        CREATE VIEW v AS WITH q AS (SELECT a, b FROM low WHERE small(b))
        SELECT q.a, count(*) AS n FROM q JOIN u ON u.a = q.a AND ok LEFT JOIN t ON t.a = q.b
        WHERE q.b <> 3 AND EXISTS (SELECT FROM u w WHERE w.a = q.b) AND NOT EXISTS (SELECT FROM u z WHERE z.a > q.b) GROUP BY q.a HAVING count(*) > 9;
        GRANT SELECT ON v TO PUBLIC"""

    def ask(step: str, text: str, **options: str) -> dict:
        status, _, body = bare.request("POST", f"/admin/v1/releases/{step}?" + urlencode({"file": "project shop"} | options), text.encode())
        assert status == 200, body
        return json.loads(body)

    def is_blocked(old: str, new: str) -> bool:
        assert old in text
        effects = ask("plan", text.replace(old, new), measure="false")["effects"]
        return any((effect["id"], effect["verdict"]) == ("show:v", "blocked") for effect in effects)

    bare.start()
    ask("apply", text)
    harmful = [("q.b <> 3 AND ", ""), ("q.b <> 3", "(q.b <> 3 OR true)"), ("> 9", "> 0"), ("AND 5", "AND 6"), ("FROM low", "FROM t"), ("x < 100", "true"),
               ("q JOIN", "q LEFT JOIN"), (" AND ok", ""), ("FROM q JOIN", "FROM low q JOIN"), ("> 9", "> 9 UNION ALL SELECT a, b FROM t"),
               ("w.a = q.b", "true"), ("z.a > q.b", "z.a > q.b AND ok"), ("t.a = q.b", "true"), ("FROM t WHERE", "FROM (SELECT a, b, false AS hid FROM t) t WHERE")]
    harmless = [("q.b <> 3", "q.a <> 4 AND (Q.b <> 3)"), ("u.a = q.a", "q.a = u.a"), ("hid", "hidden"), ("w.a = q.b", "w.a = q.b AND w.ok"),
                ("u w WHERE w.a", "u other WHERE other.a"), ("LEFT JOIN", "JOIN"), ("a BETWEEN 1 AND 5", "a >= 1 AND a <= 5"), ("> 9", "> 9 UNION ALL SELECT 0, 0")]
    assert [change for change in harmful if not is_blocked(*change)] == []
    assert [change for change in harmless if is_blocked(*change)] == []


def test_the_same_rows_in_other_words_lose_no_condition(bare: Bare) -> None:
    queries = [
        "WITH RECURSIVE r AS (SELECT a FROM t WHERE b = 1 UNION SELECT t.a FROM t JOIN r ON t.b = r.a) SELECT a FROM r",
        "SELECT a, rank() OVER (PARTITION BY b ORDER BY a) FROM t QUALIFY row_number() OVER (PARTITION BY b ORDER BY at) = 1",
        "SELECT DISTINCT ON (a) a, b FROM t ORDER BY a, b DESC", "SELECT a FROM t ORDER BY a LIMIT 3 OFFSET 1",
        "SELECT x.a FROM t x ASOF LEFT JOIN t y ON x.a = y.a AND x.at > y.at", "SELECT a, x.b FROM t x FULL JOIN t y USING (a)",
        "SELECT a, n FROM t, LATERAL generate_series(1, b) n", "SELECT a, b, sum(a) FILTER (WHERE b > 0) FROM t GROUP BY CUBE (a, b)",
        "SELECT a FROM t EXCEPT ALL SELECT b FROM t INTERSECT SELECT 1", "SELECT a FROM t WHERE at > now() - interval '1 day'",
        "SELECT a, (SELECT max(a) FROM t y WHERE y.b > x.b) FROM t x WHERE a NOT IN (SELECT b FROM t) OR a = ANY (SELECT b + 1 FROM t)",
        "SELECT x.a, l.b FROM t x LEFT JOIN LATERAL (SELECT b FROM t y WHERE y.a = x.a ORDER BY b LIMIT 2) l ON true",
        "SELECT window_start, count(*) FROM hop(t, at, interval '1 minute', interval '5 minutes') GROUP BY 1",
        "SELECT n FROM t MATCH_RECOGNIZE (PARTITION BY a ORDER BY at MEASURES count(*) AS n PATTERN (up+) DEFINE up AS b > 0)",
        "SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY a), count(DISTINCT b) FROM t", "VALUES (1), (2)"]

    def ask(step: str, form: str) -> list[dict]:
        views = [f"CREATE {kind} {kind[0]}{n} AS {form.format(query)}; GRANT SELECT ON {kind[0]}{n} TO PUBLIC"
                 for n, query in enumerate(queries) for kind in ("VIEW", "MATERIALIZED VIEW")]
        text = ";".join(["CREATE TABLE t (a int, b int, at timestamptz) WITH (event_time = 'at', lateness = '0 seconds')", *views])
        status, _, body = bare.request("POST", f"/admin/v1/releases/{step}?file=shop.sql", text.encode())
        assert status == 200, body
        return json.loads(body)["effects"]

    bare.start()
    ask("apply", "{}")
    kinds = [effect["id"] for effect in ask("plan", "SELECT * FROM ({}) same")]
    assert [kind for kind in kinds if not kind.startswith("change:")] == [] and len(kinds) == 2 * len(queries)


def test_a_rollback_keeps_the_writes_since_a_new_key(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE r (id int); CREATE MATERIALIZED VIEW m AS SELECT count(*) FROM r")
    for text in ("INSERT INTO r VALUES (1)", "ALTER TABLE r ADD PRIMARY KEY (id)", "INSERT INTO r VALUES (2)", "DELETE FROM r WHERE id = 1"):
        bare.sql(text)
    bare.sql("ROLLBACK RELEASE")
    assert bare.sql("TABLE r") == [{"id": 2}]
    assert bare.sql("TABLE m") == [{"count": 1}]


def test_a_source_comes_back(bare: Bare, folder: Path) -> None:
    (folder / "e.csv").write_text("id\n1\n")
    source = f"CREATE SOURCE e (id int) WITH (connector = 'file', path = '{folder}/e.csv', follow = true)"
    shop = project(folder, "shop", bare.start(), "CREATE TABLE t (a int)")
    shop.write({"e.sql": source}).ask("release", "apply")
    until("its row", lambda: bare.sql("TABLE e"))
    for text in ("", source):
        shop.write({"e.sql": text}).ask("release", "apply", "--accept", "drop:e")
    with (folder / "e.csv").open("a") as file:
        file.write("2\n")
    until("each row once", lambda: bare.sql("TABLE e ORDER BY id") == [{"id": 1}, {"id": 2}])


def test_a_copy_builds_only_what_differs_and_holds_nobody_up(bare: Bare, folder: Path) -> None:
    text = f"""CREATE TABLE t (id int PRIMARY KEY); CREATE MATERIALIZED VIEW a AS SELECT id FROM t WHERE id > {{}};
               CREATE MATERIALIZED VIEW b AS SELECT id * {{}} AS id FROM a; CREATE MATERIALIZED VIEW c AS SELECT sum(id) AS id FROM public.b;
               CREATE SINK s FROM c WITH (connector = 'file', path = '{folder}/out'); GRANT SELECT ON c TO PUBLIC"""
    shop = project(folder, "shop", bare.start(), text.format(0, 1))
    shop.ask("release", "apply")
    shop.write({"a.sql": text.format(0, 10)}).ask("release", "apply", "--schema", "ada")
    assert "nothing changes" in shop.ask("release", "apply", "--schema", "ada")
    assert "is no copy" in shop.ask("release", "apply", "--schema", "public", code=1)
    assert bare.sql("INSERT INTO t VALUES (1), (2); SELECT c.id, d.id AS copy FROM c, ada.c d")[-1] == {"id": 3, "copy": 30}
    assert bare.sql("SELECT relname || relkind::text AS n FROM pg_class WHERE relnamespace = 'ada'::regnamespace AND relkind <> 'i' ORDER BY 1") == [{"n": n} for n in ("av", "bm", "cm")]
    assert "until its copy is applied again" in shop.write({"a.sql": text.format(1, 1)}).ask("release", "apply", "--accept", "show:c")
    shop.write({"a.sql": text.format(1, 10)}).ask("release", "apply", "--schema", "ada")
    assert bare.sql("TABLE ada.c") == [{"id": 20}]
    shop.ask("release", "rollback", "--accept", "show:c")
    assert bare.sql("TABLE c") == [{"id": 3}]
    assert "release that first" in shop.write({"a.sql": "CREATE TABLE t (id text)"}).ask("release", "apply", "--schema", "ada", code=1)


def test_a_copy_builds_a_view_whose_policy_holds_for_its_developer(bare: Bare) -> None:
    text = """CREATE TABLE t (a int); CREATE MATERIALIZED VIEW own AS SELECT sum(a) AS a FROM t; CREATE MATERIALIZED VIEW big AS SELECT a FROM t WHERE a > {};
              ALTER MATERIALIZED VIEW own ENABLE ROW LEVEL SECURITY"""
    bare.start().sql("CREATE USER dev IN ROLE deployer, reader")
    admin = User.keeper(bare)
    dev = admin.token("FOR dev")
    for user, options, least in (admin, {}, 1), (dev, {"schema": "dev"}, 2):
        status, _, body = user.request("POST", "/admin/v1/releases/apply?" + urlencode({"file": "project shop"} | options), text.format(least).encode())
        assert status == 200, body
    assert admin.sql("INSERT INTO t VALUES (2), (3); SELECT o.a AS own, b.a AS big FROM dev.own o, dev.big b")[-1] == {"own": 5, "big": 3}


class Team:
    """A project with one table, and the user who releases it."""

    def __init__(self, name: str, admin: User, folder: Path) -> None:
        admin.sql(f"CREATE USER {name} IN ROLE deployer; GRANT USAGE ON FILES TO {name}")
        self.name, self.user, self.folder = name, admin.token(f"FOR {name}"), folder
        self.parts = {"columns": [], "views": [], "sinks": [], "readers": []}
        self.ids = []

    def text(self) -> str:
        t, parts = self.name, self.parts
        for sink in parts["sinks"]:
            (self.folder / sink).mkdir(exist_ok=True)
        return ";".join([
            f"CREATE TABLE {t} (id int PRIMARY KEY{''.join(f', {column} int' for column in parts['columns'])})",
            f"CREATE MATERIALIZED VIEW {t}_ids AS SELECT id FROM {t}",
            *(f"CREATE MATERIALIZED VIEW {view} AS SELECT count(*) AS {view} FROM {t}" for view in parts["views"]),
            *(f"CREATE SINK {sink} FROM {t}_ids WITH (connector = 'file', path = '{self.folder / sink}', interval = '50 milliseconds')" for sink in parts["sinks"]),
            *(f"GRANT SELECT ON {t} TO {role}" for role in parts["readers"])])

    def ask(self, step: str, release: int | None = None, **options) -> tuple[int, dict]:
        options |= {"release": release} if release else {"file": f"project {self.name}", "all_grants": "true"}
        status, _, body = self.user.request("POST", f"/admin/v1/releases/{step}?{urlencode(options)}", None if release else self.text().encode())
        return status, json.loads(body)

    def write(self, rng: random.Random, number: int) -> None:
        self.ids.append(number)
        gone = self.ids.pop(0) if rng.random() < 0.4 else -1
        columns = self.parts["columns"]
        self.user.sql(f"INSERT INTO {self.name} VALUES ({number}{f', {number}' * len(columns)}); DELETE FROM {self.name} WHERE id = {gone}; TABLE {self.name}_ids")


def observed(admin: User) -> set[tuple]:
    """All relations, columns of tables and grants, whoever has them."""
    return {tuple(row.values()) for query in (
        "SELECT kind, name FROM dataprism.relations WHERE schema = 'public'",
        "SELECT 'column' AS k, table_name || '.' || column_name FROM information_schema.columns WHERE table_schema = 'public' AND length(table_name) = 1",
        "SELECT 'grant' AS k, role || ':' || substr(privilege, 11) FROM dataprism.grants WHERE privilege LIKE 'SELECT ON _'") for row in admin.sql(query)}


def difference(before: set[tuple], after: set[tuple]) -> set[str]:
    """The ids of the effects that lead from one to the other."""
    readers = {name.split(":")[1] for kind, name in before & after if kind == "grant"}
    return ({("revoke:" if kind == "grant" else "drop:") + name for kind, name in before - after}
            | {{"grant": "grant:", "column": "show:"}.get(kind, "add:") + name for kind, name in after - before if kind != "column" or name[0] in readers})


@pytest.mark.parametrize("seed", range(int(os.environ.get("HISTORIES", "2"))))
def test_each_step_changes_what_its_plan_said(bare: Bare, folder: Path, seed: int) -> None:
    rng = random.Random(seed)
    bare.start().sql("CREATE ROLE r1; CREATE ROLE r2; CREATE USER first")
    admin = User.keeper(bare)
    teams = [Team(name, admin, folder) for name in "abc"]
    for team in teams:
        team.parts["sinks"] = [f"{team.name}_sink"]
        assert team.ask("apply")[0] == 200

    def take(team: Team, step: str, effects: list[dict], release: int | None = None) -> int:
        before = observed(admin)
        harmful = {effect["id"] for effect in effects if effect["verdict"] == "blocked"}
        if harmful:
            assert team.ask(step, release, accept=",".join(sorted(harmful)[1:]))[0] == 409
            assert observed(admin) == before
        status, answer = team.ask(step, release, accept=",".join(harmful))
        assert status == 200, answer
        assert [effect["id"] for effect in answer["effects"]] == [effect["id"] for effect in effects]
        found = difference(before, observed(admin))
        assert found == {effect["id"].replace("sink:", "add:") for effect in effects if not effect["id"].startswith(("change:", "rebuild:"))}
        assert {name for name in found if name.startswith(("grant:", "show:")) or "." in name} <= harmful
        return answer["release"]["number"]

    for number in range(0, 12, 2):
        team = rng.choice(teams)
        team.write(rng, number)
        parts, world, rows = copy.deepcopy(team.parts), observed(admin), admin.sql(f"TABLE {team.name}")
        for part in rng.sample(sorted(parts), 2):
            own = team.parts[part]
            name = rng.choice(["r1", "r2"] if part == "readers" else [*own, f"{team.name}_{part}{number}"])
            (own.remove if name in own else own.append)(name)
        release = take(team, "apply", team.ask("plan", measure="false")[1]["effects"])
        team.write(rng, number + 1)
        if rng.random() < 0.6:
            # It lacks the sinks that the release has dropped.
            assert admin.request("POST", "/admin/v1/snapshots/create")[0] == 200
            take(team, "rollback", team.ask("effects", release)[1]["effects"], release)
            team.parts = parts
            present = admin.sql(f"TABLE {team.name}")
            assert observed(admin) == world and all(row in present for row in rows if row["id"] in team.ids)
        for sink in team.parts["sinks"]:
            until(f"the rows of {sink}", lambda sink=sink, team=team: written(folder / sink) == team.ids)


def test_a_rollback_keeps_a_renamed_field_in_any_letter_case(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE people (id int PRIMARY KEY, email text)")
    bare.sql("ALTER TABLE people RENAME email TO mail")
    pushed = bare.append("people", [{"id": 1, "mail": "a"}, {"id": 2, "Mail": "b"}, {"id": 3, "mail": "c", "MAIL": "other"}])
    assert [row["mail"] for row in bare.sql("TABLE people ORDER BY id", after=pushed["token"])] == ["a", "b", "c"]
    bare.command("release", "rollback")
    assert [row["email"] for row in bare.sql("TABLE people ORDER BY id")] == ["a", "b", "c"]
