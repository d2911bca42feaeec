"""The control log stays as small as the catalogue, and a node reads all that it has written there."""

import json
import shutil

import pytest
from test_backups import tool

from testbed.node import Refused
from testbed.support import until

pytestmark = pytest.mark.seconds(20)

TABLE = "CREATE TABLE t (k bigint, v text) WITH (partitions = 1)"
# A statement is stored with its text, so a few of these fill a piece of a folded state.
FILLER = "x" * 100_000


def view(number, filler=""):
    return f"CREATE MATERIALIZED VIEW v{number} AS SELECT /* {filler} */ count(*) + {number} AS n FROM t"


def history(node):
    status, _, body = node.request("GET", "/admin/v1/history")
    if status != 200:
        raise Refused(status, body)
    return json.loads(body)


def count(node, number, after=None):
    return until(f"the rows of v{number}", lambda: node.sql(f"SELECT n FROM v{number}", after=after))[0]["n"] - number


def is_trimmed(node):
    first = history(node)["entries"][0]
    return first["kind"] == "state" and first["offset"] > 0


def test_large_records_that_are_of_no_more_use_leave_the_log(bare):
    bare.start().sql(TABLE)
    for _ in range(20):
        bare.sql(view(1, FILLER))
        bare.sql("DROP MATERIALIZED VIEW v1")
    bare.sql(view(2))
    until("a short log", lambda: is_trimmed(bare) and len(history(bare)["entries"]) < 12)
    token = bare.append("t", [{"k": 1}])["token"]
    bare.kill()
    assert count(bare.start(), 2, token) == 1
    assert history(bare)["relations"] == ["t", "v2"]


def test_a_state_in_pieces_is_read_by_starts_and_backups(bare, folder):
    bare.start().sql(TABLE)
    for first in (0, 8):
        bare.sql(";".join(view(number, FILLER) for number in range(first, first + 8)))
    until("a folded state of all views", lambda: all(entry["kind"] != "deploy" for entry in history(bare)["entries"]))
    bare.sql("DROP MATERIALIZED VIEW v3")
    token = bare.append("t", [{"k": 1}, {"k": 2}])["token"]
    before = history(bare)
    tool(bare, "backup", "create", folder / "backups", "--data", bare.data)
    bare.kill()
    assert count(bare.start(), 15, token) == 2
    assert history(bare)["relations"] == before["relations"]
    bare.kill()
    shutil.rmtree(f"{bare.data}/log")
    tool(bare, "verify", "--backup", folder / "backups")
    tool(bare, "backup", "restore", folder / "backups", "--data", bare.data)
    assert count(bare.start(), 15) == 2
    assert history(bare)["relations"] == before["relations"]


def test_a_node_that_starts_from_pieces_agrees_with_those_that_ran_on(cluster):
    a, b = cluster.start(2)
    a.sql(TABLE)
    # So many that a change hashes only what it names.
    b.sql(";".join(f"CREATE VIEW plain{number} AS SELECT k FROM t" for number in range(200)))
    b.sql(";".join(view(number, FILLER) for number in range(8)))
    until("a folded state", lambda: any(entry["kind"] == "state" and not entry.get("refusal") for entry in history(a)["entries"]))
    a.sql("DROP VIEW plain7")
    (c,) = cluster.start(1)
    c.sql(view(9))
    assert count(c, 9, a.append("t", [{"k": 1}])["token"]) == 1
    until("the same fold", lambda: len({(own["controlVersion"], own["controlHash"]) for own in (m.cluster() for m in (a, b, c))}) == 1)


@pytest.mark.parametrize("nodes", [1, 2])
def test_the_deepest_view_that_is_accepted_runs_after_a_fold_and_a_start(nodes, request):
    members = request.getfixturevalue("cluster").start(nodes) if nodes > 1 else [request.getfixturevalue("bare").start()]
    node = members[-1]
    node.sql(TABLE)

    def is_accepted(levels):
        try:
            node.sql(f"CREATE MATERIALIZED VIEW deep{levels} AS SELECT v{' || v' * levels} AS v FROM t")
        except Refused as refusal:
            assert b"nested too deeply to be stored" in refusal.body
            return False
        return True

    assert not is_accepted(400)
    deepest = next(levels for levels in range(172, 150, -1) if is_accepted(levels))
    assert 160 <= deepest < 172
    node.sql(";".join(view(number, FILLER) for number in range(3)))
    until("a folded state", lambda: any(entry["kind"] == "state" for entry in history(node)["entries"]))
    token = node.append("t", [{"v": "a"}])["token"]
    node.kill()
    node.start()
    assert until("its rows", lambda: node.sql(f"SELECT v FROM deep{deepest}", after=token)) == [{"v": "a" * (deepest + 1)}]


@pytest.mark.seconds(120)
def test_a_node_joins_although_all_plans_together_are_larger_than_a_call(cluster):
    (a,) = cluster.start(1)
    a.sql(TABLE)
    for number in range(70):
        a.sql(f"CREATE MATERIALIZED VIEW v{number} AS SELECT count(*) + {number} AS n FROM t WHERE v <> '{number}{FILLER * 10}'")
    (b,) = cluster.start(1)
    token = a.append("t", [{"v": "a"}])["token"]
    assert [count(b, number, token) for number in (0, 35, 69)] == [1, 1, 1]
