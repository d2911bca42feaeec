"""Plug-ins in Python: their values, their versions, and processes that misbehave."""

import os
import random
import signal
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from test_plugins import ask, refusal

from testbed.node import ROOT, Node, Refused, binary
from testbed.postgres_client import connect
from testbed.support import Bare, Single, run, until

pytestmark = pytest.mark.seconds(10)

TOOLS = f"{ROOT}/Tests/Plugins/python"


def started(bare: Bare, *options: str, plugins: str = TOOLS) -> Bare:
    bare.extra = ["--plugins", plugins, "--python-timeout", "100", *options]
    return bare.start()


def written(folder: Path, text: str, name: str = "own.py") -> str:
    (folder / "plugins").mkdir(exist_ok=True)
    (folder / "plugins" / name).write_text("from dataprism import *\n" + text)
    return str(folder / "plugins")


def hosts(node: Node) -> list[int]:
    return [int(pid) for pid in subprocess.run(["pgrep", "-P", str(node.process.pid)], capture_output=True, text=True).stdout.split()]


def verified(node: Node) -> bool:
    return {row["result"] for row in node.sql("VERIFY")} == {"equal"}


def test_each_type_arrives_and_comes_back(bare: Bare) -> None:
    started(bare)
    for value, shown in {
        "true": "True", "9223372036854775807": "9223372036854775807", "(-7)::smallint": "-7", "7": "7", "0.5::real": "0.5", "'NaN'::float8": "nan",
        "'grüß 😀'::text": "grüß 😀", "''::text": "", r"'\x00ff'::bytea": r"b'\x00\xff'", "123456789012345678901234567890.10": "123456789012345678901234567890.10",
        "date '1969-12-31'": "1969-12-31", "time '23:59:59.000001'": "23:59:59.000001", "timestamp '2026-03-01 12:00'": "2026-03-01 12:00:00",
        "timestamptz '1960-03-01 12:00+02'": "1960-03-01 10:00:00+00:00", "interval '-1 day -2 hours'": "-2 days, 22:00:00",
        "'00112233-4455-6677-8899-aabbccddeeff'::uuid": "00112233-4455-6677-8899-aabbccddeeff", """'{"a": [1, null]}'::jsonb""": "{'a': [1, None]}",
        "ARRAY['é', NULL]": "['é', None]", "'{}'::float8[]": "[]",
    }.items():
        rows = ask(bare, f"SELECT same(v)::text IS NOT DISTINCT FROM v::text AS same, shown(v) FROM (VALUES (NULL), ({value})) t (v) ORDER BY 2")
        assert rows == [(True, shown), (True, None)], value


def test_all_kinds_agree_with_sql_after_changes_and_a_kill(bare: Bare) -> None:
    db, dice = connect(started(bare)), random.Random(1)
    pairs = {
        "SELECT id, quotient(n) FROM t": "SELECT id, 100 / n FROM t WHERE n > 3 OR n IS NULL",
        "SELECT id, place, word FROM t, words(line)":
            "SELECT id, place, word FROM t, unnest(string_to_array(line, ' ')) WITH ORDINALITY u (word, place) WHERE line NOT LIKE '%bad%'",
        "SELECT id % 5 AS g, middle(n), kinds(n) FROM t GROUP BY 1":
            "SELECT id % 5, percentile_disc(0.5) WITHIN GROUP (ORDER BY n), count(DISTINCT n) FROM t GROUP BY 1",
    }
    db.execute("CREATE TABLE t (id int PRIMARY KEY, n bigint, line text)")
    for number, query in enumerate(pairs):
        db.execute(f"CREATE MATERIALIZED VIEW v{number} AS {query}")
    for round_ in range(4):
        token = bare.append("t", [{"id": dice.randrange(300), "n": dice.choice([None, *range(30)]), "_deleted": dice.random() < 0.1,
                                   "line": " ".join(dice.choices(["a", "öl", "bc", "de", "bad"], k=dice.randrange(4)))} for _ in range(400)])["token"]
        for number, (query, oracle) in enumerate(pairs.items()):
            assert ask(bare, f"TABLE v{number} ORDER BY 1, 2", token) == ask(bare, f"{oracle} ORDER BY 1, 2"), query
        if round_ == 1:
            bare.command("snapshot", "create")
            bare.kill()
            bare.start()
    assert ask(bare, "SELECT count(*) FROM v0.dead") == ask(bare, "SELECT count(*) FROM t WHERE n <= 3")
    stop, zero, large, text = (message for message, in ask(bare, 'SELECT DISTINCT message FROM v0.dead ORDER BY 1'))
    assert "StopIteration" in stop and "the int, which the type bigint" in large and "the str 'one'" in text
    assert zero.startswith("quotient: ZeroDivisionError") and zero.endswith('File "tools.py", line 2 of inverse\n    return 100 // number')
    groups = ask(bare, "TABLE v2 ORDER BY 1")
    assert ask(bare, "TABLE v2 ORDER BY 1", bare.append("t", [{"id": 1000, "n": 100}, {"id": 1005, "n": 99}])["token"]) == groups[1:]
    assert ask(bare, "DELETE FROM t WHERE id >= 1000; TABLE v2 ORDER BY 1") == groups and verified(bare)
    bare.sql("CREATE MATERIALIZED VIEW drawn AS SELECT lottery(n) FROM t")
    assert "lottery(bigint) version 1 is not pure" in str(bare.sql("VERIFY drawn"))


def test_a_processor_has_state_and_timers_and_undoes_a_row_that_fails(bare: Bare) -> None:
    query = "SELECT k, extract(epoch FROM ts)::int AS second, levels FROM bursts(r PARTITION BY k, ts, level)"
    started(bare).sql(f"""CREATE TABLE r (k int, ts timestamptz, level bigint) WITH (event_time = 'ts', lateness = '0 seconds', partitions = 1);
                          CREATE MATERIALIZED VIEW v WITH (partial = true) AS {query}; CREATE MATERIALIZED VIEW known AS {query}""")
    dice, bursts = random.Random(2), {key: [] for key in range(8)}
    rows = [(dice.randrange(8), second, dice.randrange(-1, 9)) for second in range(600)]
    for key, second, level in (row for row in rows if row[2] >= 0):
        before = bursts[key].pop()[2] if bursts[key] and second <= bursts[key][-1][1] else []
        bursts[key].append((key, second + 10, [*before, level]))
    for part in [rows[:200], rows[200:205], rows[205:], [(9, 9999, 0)]]:
        token = bare.append("r", [{"k": key, "ts": str(datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=second)), "level": level}
                                  for key, second, level in part])["token"]
        if len(part) == 5:
            bare.command("snapshot", "create")
            bare.kill()
            bare.start()
    assert not ask(bare, "SELECT * FROM v.dead WHERE message NOT LIKE '%below zero%'", token)
    assert ask(bare, "TABLE v ORDER BY 1, 2") == [burst for own in bursts.values() for burst in own]
    # Without that option, a key gives nothing from its first failure on.
    failed = {key: min(second for own, second, level in rows if own == key and level < 0) for key in bursts}
    assert ask(bare, "TABLE known ORDER BY 1, 2") == [burst for key, own in bursts.items() for burst in own if burst[1] < failed[key]]
    assert ask(bare, "SELECT count(*) FROM v.dead WHERE message LIKE '%below zero%'") == [(sum(row[2] < 0 for row in rows),)]
    assert verified(bare)


def test_arrays_use_the_packages_of_a_named_environment(bare: Bare, folder: Path) -> None:
    plugins = written(folder, """
import pyarrow as pa, pyarrow.compute as pc
from typing import Annotated
from _shared import SEPARATOR
@function
def parts(text: pa.StringArray) -> Annotated[pa.Array, list[str]]:
    return pc.split_pattern(pa.concat_arrays([pa.array(["x"]), text]), SEPARATOR)[1:]
@function
def share(n: pa.Int64Array | None) -> pa.DoubleArray:
    return pc.divide_checked(100, n)
""")
    written(folder, "SEPARATOR = '-'", "_shared.py")
    started(bare, "--python", sys.prefix, plugins=plugins).sql("""
        CREATE TABLE t (n bigint, s text); CREATE MATERIALIZED VIEW v AS SELECT share(n), parts(s) FROM t""")
    token = bare.append("t", [{"n": 4, "s": "ä-b"}, {"n": 0, "s": ""}, {"s": "c"}, {"n": 2}])["token"]
    assert ask(bare, "TABLE v ORDER BY 1", token) == [(25, ["ä", "b"]), (50, None), (None, ["c"])]
    assert ["divide by zero" in message for message, in ask(bare, "SELECT message FROM v.dead")] == [True]


@pytest.mark.parametrize(("how", "said"), [("hang", "has not returned within 3 s"), ("eat", "more than 100 MB"), ("crash", "Segmentation fault"),
                                           ("exit", "exited with code 7")])
def test_a_process_that_misbehaves_stops_only_its_view(bare: Bare, how: str, said: str) -> None:
    started(bare, "--plugin-memory", "100MB", *(["--python-timeout", "3"] if how == "hang" else [])).sql("""
        CREATE TABLE t (id int PRIMARY KEY, how text); CREATE MATERIALIZED VIEW own AS SELECT behave(how) FROM t;
        CREATE MATERIALIZED VIEW other AS SELECT count(same(id)) FROM t""")
    assert said in refusal(bare, f"SELECT behave('{how}')")
    bare.append("t", [{"id": 1, "how": how}])
    until("the view to be suspended", lambda: said in str(bare.sql("SELECT * FROM dataprism.views WHERE name = 'own'")))
    assert ask(bare, "TABLE other", bare.append("t", [{"id": 1, "how": "well"}, {"id": 2, "how": "well"}])["token"]) == [(2,)]
    bare.sql("ALTER MATERIALIZED VIEW own RESUME")
    until("its rows", lambda: ask(bare, "TABLE own") == [("well",)] * 2)


def test_killed_and_leaking_processes_are_replaced_and_none_outlives_the_node(bare: Bare, folder: Path) -> None:
    plugins = written(folder, Path(TOOLS, "tools.py").read_text())
    started(bare, "--plugin-memory", "100MB", "--python-timeout", "3", plugins=plugins).sql(
        "CREATE TABLE t (how text); CREATE MATERIALIZED VIEW v AS SELECT count(behave(how)) FROM t")
    written(folder, "raise SystemExit('the file was edited while the node runs')")
    for pid in hosts(bare):
        os.kill(pid, signal.SIGKILL)
    first = ask(bare, "SELECT process_id()")
    for count in range(1, 7):
        assert ask(bare, "TABLE v", bare.append("t", [{"how": "leak"}])["token"]) == [(count,)]
    assert ask(bare, "SELECT process_id()") != first
    # The limit is for each row.
    assert ask(bare, "TABLE v", bare.append("t", [{"how": "dawdle"}] * 70)["token"]) == [(76,)]
    bare.append("t", [{"how": "hang"}])
    left = hosts(bare)
    bare.kill()
    until("their end", lambda: all(state.startswith("Z") for state in run("ps", "-o", "stat=", *map(str, left))[1].split()))


SCORE = "@function(version={0})\ndef score(n: int) -> int:\n    return n * {1}\n"
SCORED = "CREATE TABLE t (n bigint); CREATE MATERIALIZED VIEW v AS SELECT score(n) FROM t;"


def test_a_version_is_released_and_tested(bare: Bare, folder: Path) -> None:
    pipeline, plugins = folder / "p.sql", written(folder, SCORE.format(1, 10), "own.v1.py")
    pipeline.write_text(SCORED)
    started(bare, plugins=plugins).command("release", "apply", pipeline)
    written(folder, SCORE.format(2, 20))
    bare.stop()
    assert ask(bare.start(), "TABLE v", bare.append("t", [{"n": 1}])["token"]) == [(10,)]
    assert "version 1 to version 2" in bare.command("release", "plan", pipeline)
    bare.command("release", "apply", pipeline)
    assert ask(bare, "TABLE v") == [(20,)]
    assert "plugin:score" in bare.command("release", "rollback")
    assert ask(bare, "TABLE v") == ask(bare, "SELECT score(1)") == [(10,)]
    bare.sql("FINISH RELEASE; CREATE MATERIALIZED VIEW later AS SELECT score(n) FROM t")
    bare.stop()
    assert ask(bare.start(), "TABLE later") == ask(bare, "SELECT score(1)") == [(10,)]
    bare.command("release", "apply", pipeline)
    assert ask(bare, "TABLE v") == ask(bare, "SELECT score(1)") == [(20,)]
    for expected, code in [(40, 0), (20, 1)]:
        (folder / "p.test").write_text(f"case one\n given t\n | n |\n | 2 |\n expect v\n | score |\n | {expected} |\n")
        assert run(binary(), "test", folder / "p.test", "--plugins", plugins)[0] == code


def test_watch_takes_up_a_saved_file(node: Single, folder: Path) -> None:
    Path(node.pipeline).write_text(SCORED)
    with open(node.log_path, "ab") as log:
        node.process = subprocess.Popen([binary(), "dev", node.pipeline, "--watch", "--data", node.data, "--http", f"127.0.0.1:{node.port}",
                                         "--plugins", written(folder, SCORE.format(1, 10))], stdout=log, stderr=log, env=node.environment)
    node.wait_ready()
    assert ask(node, "TABLE v", node.append("t", [{"n": 1}])["token"]) == [(10,)]
    written(folder, "def broken(:")
    until("the error", lambda: "SyntaxError" in node.tail())
    assert ask(node, "SELECT score(2)") == [(20,)]
    for version, factor in [(1, 11), (2, 12)]:
        written(folder, SCORE.format(version, factor))
        until("the new rows", lambda: ask(node, "TABLE v") == [(factor,)])
    node.stop()
    written(folder, SCORE.format(2, 13))
    # A start that fails must not use up the edit.
    Path(node.pipeline).write_text(SCORED + "; CREATE SOURCE s WITH (connector = 'file', path = 'missing.csv')")
    assert subprocess.run(node.process.args, env=node.environment, timeout=120).returncode == 1
    Path(node.pipeline).write_text(SCORED)
    with open(node.log_path, "ab") as log:
        node.process = subprocess.Popen(node.process.args, stdout=log, stderr=log, env=node.environment)
    node.wait_ready()
    assert ask(node, "TABLE v") == [(13,)] and "rebuilt the views of edited code" in Path(node.log_path).read_text()
    written(folder, SCORE.format(2, "mistyped"))
    until("the dead letter", lambda: "v: 1 row failed" in node.tail())
    assert "dataprism tail v.dead" in node.command("status")
    written(folder, SCORE.format(2, 13).replace("score", "scroe"))
    until("the warning", lambda: "which no file has any more" in node.tail())
    node.command("backup", "create", folder / "backup", "--data", node.data)
    with pytest.raises(Refused, match="--plugins"):
        node.command("backup", "restore", folder / "backup", "--data", folder / "trial", "--test")
    node.stop()
    written(folder, SCORE.format(2, 14))
    with open(node.log_path, "ab") as log:
        node.process = subprocess.Popen([word for word in node.process.args if word != "--watch"], stdout=log, stderr=log, env=node.environment)
    until("the warning", lambda: "has kept its version" in node.tail())


def test_mistakes_are_named_at_the_start(bare: Bare, folder: Path) -> None:
    def check(text: str, *options: str) -> str:
        with pytest.raises(Refused) as refused:
            bare.command("node", "--check", "--data", bare.data, "--plugins", written(folder, text), *options)
        return refused.value.body

    assert "own.py: f: n needs a type annotation" in check("@function\ndef f(n) -> int: ...")
    assert "the result has the type set, which SQL lacks" in check("@function\ndef f(n: int) -> set: ...")
    assert "it is listed twice" in check(SCORE.format(1, 1) * 2)
    assert "line 2" in (said := check("import no_such_package")) and "--python" in said
    assert "/no/python: No such file" in check("", "--python", "/no/python")
    assert "a state cannot hold posix.getpid" in check(
        "import os\n@processor\nclass P:\n def __init__(self): self.f = os.getpid\n def process(self, context: Context[int]): ...")
    bare.environment["PATH"] = "/no"
    assert ask(bare.start(), "SELECT 1") == [(1,)]
