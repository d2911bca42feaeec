"""What `release plan` foresees: sizes, swapped names, and what becomes of sinks and of versions that do not fit."""

import pytest
from outputs import OFTEN, folded, in_files
from test_releases import refusal, step

from testbed.node import Refused
from testbed.support import until

pytestmark = pytest.mark.seconds(10)


def lines(plan):
    return {line["name"]: line for line in plan["relations"]}


def test_estimates_come_from_the_new_logic_after_a_restart_too(bare):
    def text(key, more=""):
        return f"""CREATE TABLE t (id int, g int, v int);
            CREATE MATERIALIZED VIEW sums AS SELECT {key} AS k, sum(v) AS total FROM t GROUP BY {key}; {more}"""

    bare.start().sql(text("g"))
    bare.sql("TABLE sums", after=bare.append("t", [{"id": n, "g": n % 7, "v": n} for n in range(30000)])["token"])
    assert bare.request("POST", "/admin/v1/snapshots/create", timeout=120)[0] == 200
    bare.kill()
    bare.start()
    until("the rows", lambda: bare.sql("TABLE sums"))
    new = text("id", "CREATE MATERIALIZED VIEW few AS SELECT g, count(*) AS n FROM t GROUP BY g;")

    def measured():
        """On a very slow machine, a trial may end before it tells anything."""
        found = lines(step(bare, "plan", new))
        return all("seconds" in line and "bytes" in line for line in found.values()) and found

    plan = until("estimates", measured)
    assert (plan["sums"]["records"], plan["sums"]["seconds"] > 0, plan["few"]["seconds"] > 0) == (30000, True, True)
    assert plan["sums"]["bytes"] > 30000 * 12 > plan["few"]["bytes"]


def test_tables_swap_their_names(bare):
    def text(first, second, more=""):
        return f"""CREATE TABLE {first} (x int PRIMARY KEY{more}; CREATE TABLE {second} (y text, z int);
            CREATE MATERIALIZED VIEW v AS SELECT sum(x) AS n FROM {first};"""

    def tables():
        return bare.sql("TABLE a"), bare.sql("TABLE b"), bare.sql("TABLE v")

    xs, ys, total = [{"x": 1}], [{"y": "y", "z": 2}], [{"n": 1}]
    step(bare.start(), "apply", text("a", "b", ")"), file="f.sql")
    bare.sql("INSERT INTO a VALUES (1); INSERT INTO b VALUES ('y', 2); TABLE v")
    plan = step(bare, "plan", text("b", "a", ")"), file="f.sql")["relations"]
    assert [(line["name"], line["change"], line["formerName"]) for line in plan] == [("b", "renamed", "a"), ("a", "renamed", "b")]
    assert step(bare, "apply", text("b", "a", ")"), 409, file="f.sql")["result"] == "blocked"
    step(bare, "apply", text("b", "a", ")"), file="f.sql", accept="rename:a=b,rename:b=a")
    assert tables() == (ys, xs, total)
    assert step(bare, "plan", text("b", "a", ")"), file="f.sql")["relations"] == []
    bare.sql("ROLLBACK RELEASE")
    assert tables() == (xs, ys, total)
    # One of them changes, too.
    step(bare, "apply", text("b", "a", ", w int) WITH (topic = 'a')"), file="f.sql", accept="rename:b=a")
    assert tables() == (ys, [{"x": 1, "w": None}], total)
    bare.sql("ROLLBACK RELEASE WITH (accept = 'drop:a.w')")
    assert tables() == (xs, ys, total)
    # These may as well have got and lost a column.
    bare.sql("CREATE TABLE c (p int, q int); CREATE TABLE d (p int, q int, r int)")
    plan = step(bare, "plan", "CREATE TABLE c (p int, q int, r int); CREATE TABLE d (p int, q int)")
    assert [line["change"] for line in plan["relations"]] == ["changed"] * 2
    assert "If they swap their names" in plan["notes"][0]


def test_a_sink_takes_back_keys_that_no_longer_fit(bare, folder):
    def text(kind, condition):
        return f"""CREATE TABLE t (k bigint, v int);
            CREATE MATERIALIZED VIEW sums AS SELECT k::{kind} AS k, sum(v) AS total FROM t WHERE {condition} GROUP BY 1;
            CREATE SINK files FROM sums WITH (connector = 'file', path = '{folder}', {OFTEN});"""

    def is_written(*keys):
        until("the files", lambda: folded(in_files(folder, "files"), "k", may_repeat=True) == [{"k": k, "total": 1} for k in keys])

    bare.start().sql(text("int", "k < 100"))
    bare.sql(f"INSERT INTO t VALUES (1, 1), ({2**40}, 1)")
    is_written(1)
    step(bare, "apply", text("bigint", "true"))
    is_written(1, 2**40)
    bare.sql("ROLLBACK RELEASE")
    is_written(1)
    bare.kill()
    bare.start()
    until("the node", lambda: bare.sql("TABLE sums"))
    bare.sql("INSERT INTO t VALUES (2, 1)")
    is_written(1, 2)
    assert None not in [row["k"] for row in in_files(folder, "files")]


def test_plan_and_errors_say_what_to_expect(bare, folder):
    bare.start().sql(f"CREATE TABLE t (k int); CREATE SINK files FROM t WITH (connector = 'file', path = '{folder}', {OFTEN})")
    bare.sql("CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t; INSERT INTO t SELECT generate_series(1, 20000); TABLE v")
    assert "reads all records twice" in step(bare, "plan", "CREATE TABLE t (k int, v int)")["notes"][-1]
    text = refusal(bare, "CREATE OR REPLACE MATERIALIZED VIEW v WITH (memory = '64kB') AS SELECT k, count(*) AS n FROM t GROUP BY k")
    assert ("in its statement raises it" in text, "release it again" in text, "ALTER" in text) == (True, True, False)
    with pytest.raises(Refused, match="does not exist"):
        bare.sql("TABLE staged.v")
