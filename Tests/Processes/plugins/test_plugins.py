"""Functions of plug-ins, in Swift and in C: their values, their versions, and what happens to those that break the rules."""

import json
import random
import subprocess
from pathlib import Path

import plugins
import pytest

from testbed.node import ROOT, Node, Refused, binary
from testbed.support import Bare, Cluster, Single, run, until

pytestmark = pytest.mark.seconds(45)


def compiled(folder: Path, name: str, *macros: str, source: str = "Tests/Plugins/c/scores.c") -> str:
    """A folder with this one library."""
    (folder / name).mkdir()
    subprocess.run(["cc", "-O1", "-Wall", "-Werror", "-shared", "-fPIC", "-I", f"{ROOT}/Sources/CPlugin", *(f"-D{macro}" for macro in macros),
                    f"{ROOT}/{source}", "-o", folder / name / "plugin.so", "-lm"], check=True)
    return str(folder / name)


def ask(node: Node, query: str, token: str | None = None) -> list[tuple]:
    return [tuple(row.values()) for row in node.sql(query, token)]


def refusal(node: Node, text: str) -> str:
    with pytest.raises(Refused) as refused:
        node.sql(text)
    return json.loads(refused.value.body)["message"]


def warnings(node: Node) -> str:
    return " ".join(json.loads(node.request("GET", "/status")[2]).get("warnings") or [])


VALUES = ["true", "'-32768'::smallint", "7", "'-9223372036854775808'::bigint", "1.5::real", "'-Infinity'::float8", "12.50", f"{'9' * 60}.0", "'NaN'::numeric",
          "'Grüße 🌍'::text", "''::text", r"'\x00ff'::bytea", """'{"a": [1, null]}'::jsonb""", "'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'::uuid",
          "'2024-03-01 10:00:00.123456+02'::timestamptz", "'infinity'::timestamp", "'1969-12-31'::date", "'-3 days -04:05:06.789'::interval"]


def test_scalar_and_table_functions(bare: Bare, folder: Path) -> None:
    bare.extra = ["--plugins", plugins.folder_with(folder, "Toolbox", "Sensor"), "--plugins", compiled(folder, "c", source="examples/plugins/c/distance.c")]
    bare.start()
    for value in VALUES:
        rows = ask(bare, f"""SELECT same(v)::text, v::text, wrapped(v)::text, CASE WHEN v IS NOT NULL THEN ARRAY[v, NULL] END::text
                             FROM (SELECT CASE WHEN n % 3 > 0 THEN {value} END AS v FROM generate_series(1, 70) n) t""")
        assert len(set(rows)) == 2 and all(row[0] == row[1] and row[2] == row[3] for row in rows), value
    assert ask(bare, "SELECT answer(), backwards('{a,NULL,b}'), greeting('Ada', NULL) AS a, greeting('Ada', 'Lady') AS b, greeting(NULL, 'Sir') AS c") == [
        (42, ["b", None, "a"], "Hello, Ada", "Hello, Lady Ada", None)]
    assert ask(bare, "SELECT round(distance_km(52.52, 13.405, 48.857, 2.352)), distance_km(0, 0, NULL, 0)") == [(877, None)]
    assert ask(bare, "SELECT count(*) FROM generate_series(0, 20000) n WHERE root(nullif(n, 7)) IS NOT DISTINCT FROM sqrt(nullif(n, 7))") == [(20001,)]
    # It would trap in the rows that do not get as far.
    assert ask(bare, """SELECT CASE WHEN n <> 0 THEN quotient(6, n) END AS a, n = 0 OR quotient(6, n) > 3 AS b, coalesce(nullif(1 - n, 0), quotient(6, n)) AS c
                        FROM generate_series(0, 1) n""") == [(None, True, 1), (6, True, 6)]
    assert ask(bare, "SELECT CASE WHEN false THEN quotient(1, 0) END") == [(None,)]
    assert bare.sql("SELECT * FROM words('a bcd efgh') WHERE place_id > 0") == [{"place_id": 1, "text": "bcd", "is_long": None}, {"place_id": 2, "text": "efgh", "is_long": True}]
    assert ask(bare, "SELECT countdown(n) FROM (VALUES (3), (NULL)) v(n)") == [(3,), (2,), (1,), (2,), (1,)]
    for text, message in [("SELECT greeting('', NULL)", "greeting: the name is empty"), ("SELECT as_json('{')", "as_json: invalid input"),
                          ("SELECT as_time(-9e18::bigint)", "out of range"), ("SELECT distance_km(91, 0, 0, 0)", "a latitude must be"),
                          ("SELECT greeting(1, 2)", "does not exist"), ('SELECT "answer@2"()', "does not exist"),
                          ("CREATE TABLE t (a bigint DEFAULT answer())", "plug-in"), ("CREATE FUNCTION answer() RETURNS int RETURN 1", "plug-in")]:
        assert message in refusal(bare, text), text

    bare.sql("""CREATE TABLE lines (n bigint, line text); CREATE MATERIALIZED VIEW halved AS SELECT halves(n) AS half FROM lines;
                CREATE MATERIALIZED VIEW split AS SELECT n, w.text FROM lines LEFT JOIN words(line) w ON true""")
    token = bare.append("lines", [{"n": n + (n in (10, 500)), "line": {4: "bad", 6: None}.get(n, "a b")} for n in range(0, 2000, 2)])["token"]
    assert ask(bare, "SELECT count(*), sum(half) FROM halved", token) == [(998, sum(range(1000)) - 5 - 250)]
    assert ask(bare, "SELECT count(*) AS n, count(text) FROM split", token) == [(1997, 1996)]
    assert ask(bare, 'SELECT message FROM "halved.dead" ORDER BY 1', token) == [("halves: 11 is odd",), ("halves: 501 is odd",)]
    assert ask(bare, 'SELECT message FROM "split.dead"', token) == [("words: a bad line",)]
    assert ask(bare, "SELECT kind, version, plugin, result, used_by FROM dataprism.functions WHERE name = 'words'") == [
        ("table", 1, "toolbox", "TABLE(place_id integer, text text, is_long boolean)", ["split"])]


OURS = """k, squares(n) AS a, squares(DISTINCT n) FILTER (WHERE word > 'a') AS b, spread(n) AS c, heaviest(word, n) AS d,
  joined(word, n ORDER BY n DESC, word) AS e"""
BUILT_IN = """k, sum(n * n) AS a, sum(DISTINCT n * n) FILTER (WHERE word > 'a') AS b, max(n) - min(n) AS c,
  (array_agg(word ORDER BY coalesce(n, 0) DESC, word DESC) FILTER (WHERE word IS NOT NULL))[1] AS d,
  string_agg(word || ':' || coalesce(n, 0), ' ' ORDER BY n DESC, word) AS e"""
GROUPS = f"""
CREATE TABLE log (id int, k int, word text, n bigint);
CREATE TABLE latest (id int PRIMARY KEY, k int, word text, n bigint);
CREATE MATERIALIZED VIEW of_log AS SELECT {OURS} FROM log GROUP BY k;
CREATE MATERIALIZED VIEW of_latest AS SELECT {OURS} FROM latest GROUP BY k;
CREATE MATERIALIZED VIEW sliding AS SELECT id, squares(n) OVER w AS a, spread(n) OVER w AS b FROM latest WINDOW w AS (PARTITION BY k ORDER BY id ROWS 2 PRECEDING);
CREATE MATERIALIZED VIEW whole AS SELECT squares(n) AS a FROM latest WHERE k < 0;
"""


def test_aggregates_with_retractions_snapshots_and_any_workers(node: Single, folder: Path) -> None:
    node.environment["DATAPRISM_PLUGINS"], node.workers, chance = plugins.folder_with(folder, "Toolbox"), 1, random.Random(34)
    node.deploy(GROUPS)
    for workers, has_snapshot in [(2, True), (4, False), (1, True), (0, False)]:
        for _ in range(3):
            rows = [{"id": chance.randrange(150), "k": chance.randrange(40), "word": chance.choice(["a", "b", "c", None]),
                     "n": chance.choice([None, *range(20, 30)])} for _ in range(100)]
            tokens = [node.append(table, rows)["token"] for table in ("log", "latest")]
        for table in ("log", "latest"):
            assert node.sql(f"SELECT * FROM of_{table} ORDER BY k", tokens) == node.sql(f"SELECT {BUILT_IN} FROM {table} GROUP BY k ORDER BY k", tokens)
        assert node.sql("SELECT * FROM sliding ORDER BY id", tokens) == node.sql(
            "SELECT id, sum(n * n) OVER w AS a, max(n) OVER w - min(n) OVER w AS b FROM latest WINDOW w AS (PARTITION BY k ORDER BY id ROWS 2 PRECEDING) ORDER BY id", tokens)
        if has_snapshot:
            node.command("snapshot", "create")
        if workers:
            node.kill()
            node.workers = workers
            node.start()
    assert {row["result"] for row in node.sql("VERIFY")} == {"equal"}
    # A group whose result is an error is a dead letter until it changes.
    for rows, found, dead in [([], [(None,)], 0), ([(1000, 13)], [], 1), ([(1001, 1)], [(170,)], 0), ([(1000, None), (1001, None)], [(None,)], 0)]:
        token = node.append("latest", [{"id": key, "k": -1, "n": n} for key, n in rows])["token"] if rows else None
        assert (ask(node, "TABLE whole", token), len(ask(node, 'TABLE "whole.dead"', token))) == (found, dead)


SCORES = """
CREATE TABLE numbers (n bigint) WITH (partitions = 1);
CREATE MATERIALIZED VIEW scored AS SELECT n, score(n) AS score FROM numbers;
CREATE VIEW inlined AS SELECT max(score(n)) AS best FROM numbers;
CREATE MATERIALIZED VIEW pinned AS SELECT sum("score@1"(n)) AS total FROM numbers;
CREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM numbers;
"""
BEST = "SELECT max(score) AS a, (TABLE inlined) AS b, (TABLE pinned) AS c FROM scored"


def test_views_are_bound_to_a_version(bare: Bare, folder: Path) -> None:
    first, second, file = compiled(folder, "first"), compiled(folder, "second", "VERSION=2"), folder / "scores.sql"
    file.write_text(SCORES)
    bare.extra = ["--plugins", first]
    bare.start().command("release", "apply", file)
    token = bare.append("numbers", [{"n": 1}, {"n": 100}])["token"]
    assert ask(bare, BEST, token) == [(1000, 1000, 1010)]
    bare.stop()
    bare.extra += ["--plugins", second]
    bare.start().sql("ALTER TABLE numbers ADD COLUMN note text; ALTER TABLE numbers DROP COLUMN note")
    assert ask(bare, BEST + " UNION ALL SELECT score(100), \"score@1\"(100), 0", token) == [(1000, 1000, 1010), (1001, 1000, 0)]
    assert ask(bare, "SELECT version, 'scored' = ANY (used_by) FROM dataprism.functions WHERE name = 'score' ORDER BY 1") == [(1, True), (2, False)]
    assert '"scored" goes from score(bigint) version 1 to version 2' in bare.command("release", "plan", file)
    bare.command("release", "stage", file)
    assert "1001" in bare.command("release", "diff")
    assert ask(bare, BEST, token) == [(1000, 1000, 1010)]
    bare.command("release", "switch")
    until("the new version", lambda: ask(bare, BEST, token) == [(1001, 1001, 1010)])
    bare.command("release", "finish")

    # Without version 1 nothing runs, and nothing is lost.
    bare.stop()
    bare.extra = ["--plugins", second]
    bare.wait_ready = lambda seconds: None
    bare.start()
    until("the reason", lambda: 'paused, because the node lacks score(bigint) version 1, which "pinned" needs' in warnings(bare))
    assert "lacks score(bigint) version 1" in refusal(bare, "TABLE counted")
    until("a drop", lambda: bare.sql("DROP MATERIALIZED VIEW IF EXISTS pinned") is not None)
    until("the other views", lambda: ask(bare, "SELECT max(score) FROM scored", token) == [(1001,)])


def test_dev_replaces_a_version_that_is_gone(node: Single, folder: Path) -> None:
    node.environment["DATAPRISM_PLUGINS"] = compiled(folder, "first")
    node.deploy("".join(line for line in SCORES.splitlines(keepends=True) if "pinned" not in line))
    token = node.append("numbers", [{"n": 100}])["token"]
    node.stop()
    command = [binary(), "dev", node.pipeline, "--data", node.data, "--http", f"127.0.0.1:{node.port}", "--plugins", compiled(folder, "second", "VERSION=2")]
    code, text = run(*command, environment=node.environment)
    assert code == 1 and "version 1 to version 2" in text and "--replace" in text
    with open(node.log_path, "ab") as log:
        node.process = subprocess.Popen([*command, "--replace"], stdout=log, stderr=log, env=node.environment)
    until("the new version", lambda: ask(node, "SELECT score FROM scored", token) == [(1001,)])


def test_a_node_without_the_function_gets_no_work(cluster: Cluster, folder: Path) -> None:
    options = ["--plugins", compiled(folder, "first")]
    [a] = cluster.start(1, *options)
    [b] = cluster.start(1)
    assert "node b lacks score(bigint) version 1" in refusal(a, SCORES)
    b.stop()
    cluster.settle()
    until("the views", lambda: a.sql(SCORES.replace("VIEW", "VIEW IF NOT EXISTS").replace("CREATE VIEW IF NOT EXISTS", "CREATE OR REPLACE VIEW")
                                     .replace("TABLE", "TABLE IF NOT EXISTS")) is not None)
    b.start()

    def workers(node: Node) -> list[tuple]:
        return ask(node, "SELECT DISTINCT node FROM dataprism.vnodes ORDER BY 1")

    until("the warning", lambda: "node b gets no work, because it lacks score(bigint) version 1" in warnings(a))
    until("its own warning", lambda: "this node gets no work" in Path(b.log_path).read_text())
    token = until("a push", lambda: b.append("numbers", [{"n": 100}], "one"))["token"]
    until("rows through b", lambda: ask(b, "SELECT score FROM scored", token) == [(1000,)])
    assert until("the workers", lambda: workers(a)) == [("a",)]
    assert until("the list", lambda: ask(b, "SELECT version, nodes FROM dataprism.functions WHERE name = 'score'")) == [(1, ["a"])]
    # Alone, it waits. It hands everything to a node that has the function.
    a.kill()
    until("the pause", lambda: "no node with work has score(bigint) version 1" in warnings(b))
    c = cluster.add(*options).start()
    until("work for c", lambda: workers(c) == [("c",)] and ask(b, "SELECT score FROM scored", token) == [(1000,)])
    b.stop()
    b.extra = options
    b.start()
    cluster.settle()


def test_a_second_trap_suspends_the_view(node: Single, folder: Path) -> None:
    node.environment["DATAPRISM_PLUGINS"] = compiled(folder, "first")
    node.deploy("".join(line for line in SCORES.splitlines(keepends=True) if "pinned" not in line))
    # Queries call it in another process, which does not need the file.
    (folder / "first/plugin.so").rename(folder / "away")
    assert "score: its process has crashed" in refusal(node, "SELECT score(666)") and ask(node, "SELECT score(1)")
    (folder / "away").rename(folder / "first/plugin.so")
    ends = []

    def is_suspended() -> bool:
        if node.process.poll() is not None:
            ends.append(node.process.returncode)
            node.start(wait=0)
        node.append("numbers", [{"n": 666}], "one")
        return b"It calls score(bigint) version 1" in node.request("POST", "/sql", b"TABLE scored")[2]
    until("the suspension", is_suspended)
    assert len(ends) >= 2
    until("the other views", lambda: ask(node, "TABLE counted") == [(1,)])


def test_functions_that_break_the_rules(bare: Bare, folder: Path) -> None:
    first = compiled(folder, "first")
    bare.extra = ["--plugins", first, "--plugins", plugins.folder_with(folder, "Toolbox")]
    pipeline = """CREATE TABLE numbers (n bigint) WITH (partitions = 1);
        CREATE MATERIALIZED VIEW tickets AS SELECT count(ticket(n) + score(n)) AS n FROM numbers;
        CREATE MATERIALIZED VIEW last AS SELECT latest(n) AS n FROM numbers;
        CREATE MATERIALIZED VIEW scored AS SELECT score(n) AS n FROM numbers;"""
    bare.start().sql(pipeline)
    assert ask(bare, "TABLE tickets", bare.append("numbers", [{"n": 1}, {"n": 2}])["token"]) == [(2,)]
    found = {row["view"]: (row["result"], row["note"]) for row in bare.sql("VERIFY")}
    assert found["scored"] == ("equal", None)
    assert found["tickets"] == ("differs", "the function ticket(bigint) version 1 is not pure: it gave two results for the same arguments")
    assert found["last"][0] == "differs" and "latest(bigint) version 1 is not pure" in found["last"][1]
    assert ask(bare, "SELECT broken(0)") == [("a",)]
    for way, message in enumerate(["there is none", "do not ascend", "not UTF-8", "0 values for 1 rows", "3 buffers"], start=1):
        assert message in refusal(bare, f"SELECT broken({way})")

    (folder / "numbers.sql").write_text(pipeline)
    (folder / "numbers.test").write_text("".join(f"case {view}\n  given numbers\n    | n |\n    | 1 |\n  expect {view}\n    | n |\n    | {n} |\n\n"
                                                 for view, n in [("scored", 10), ("tickets", 1)]))
    code, text = run(binary(), "test", folder / "numbers.test", *bare.extra)
    assert code == 1 and "1 passed, 1 failed" in text and "ticket(bigint) version 1 is not pure" in text

    (folder / "junk.so").write_text("no library")
    for paths, message in [([folder / "nowhere"], "does not exist"), ([folder / "junk.so"], "cannot be loaded"),
                           ([compiled(folder, "later", "INTERFACE=2")], "version 2 of the interface"), ([compiled(folder, "none", "VERSION=0")], "must be 1 or more"),
                           ([compiled(folder, "odd", 'TYPE="long"')], 'no type "long"'), ([compiled(folder, "plain", "dataprism_plugin=other")], "has no plug-in")]:
        code, text = run(binary(), "node", "--check", "--data", folder / "other", *(f"--plugins={path}" for path in paths))
        assert code == 78 and message in text, paths
    (folder / "node.yaml").write_text(f"plugins: {first}\n")
    assert "plug-ins scores" in run(binary(), "node", "--check", "--data", folder / "other", "--config", folder / "node.yaml")[1]
