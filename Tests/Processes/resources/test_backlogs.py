"""Dead letters and the unwritten changes of sinks go to disk beyond their budget, and dead letters follow a retention."""

import json

import pytest

from testbed.admin import order
from testbed.support import until

pytestmark = pytest.mark.seconds(15)


def status(node):
    return json.loads(node.request("GET", "/status")[2])


def dead(node, table):
    return node.sql(f'SELECT count(*) AS n FROM "{table}.dead"')[0]["n"]


def test_backlogs_go_to_disk_and_come_back_whole(cluster, folder):
    (out := folder / "out").mkdir()
    (node,) = cluster.start(1, "--memory", "64MB")
    node.sql(f"""CREATE TABLE t (id int, pad text);
        CREATE SINK out FROM t WITH (connector = 'file', path = '{out}', interval = '100 milliseconds')""")
    # The target is away.
    out.rename(folder / "away")
    for first in range(0, 12_000, 500):
        rows = [{"id": number, "pad": f"{number:08}" * 500} for number in range(first, first + 500)]
        token = node.append("t", rows + [{"id": row["pad"] + "x"} for row in rows[:250]])["token"]
        node.sql("SELECT 1", after=token)
    found = status(node)
    assert {name: size["rows"] for name, size in found["backlogs"].items()} == {"t": 6000, "out": 12_000}
    assert found["memory"]["backlogsOnDisk"] > 40 << 20
    assert b'dataprism_backlog_rows{relation="out"} 12000' in node.request("GET", "/metrics")[2]
    order(node, "snapshots/create")
    node.kill()
    (folder / "away").rename(out)
    node.start().wait_ready(120)
    assert until("the dead letters", lambda: dead(node, "t")) == 6000

    def written():
        return [json.loads(line) for path in out.glob("out-*") for line in path.read_text().splitlines()]

    until("all rows", lambda: len(written()) >= 12_000)
    assert sorted((row["id"], row["pad"]) for row in written()) == [(n, f"{n:08}" * 500) for n in range(12_000)]


def test_dead_letters_follow_the_retention(cluster):
    (node,) = cluster.start(1, "--snapshot-interval", "1")
    node.sql("""CREATE TABLE short (a int) WITH (retention = '1 second');
        CREATE TABLE kept (a int) WITH (retention = '1 second', dead_letters = 'forever');
        CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM (TABLE short UNION ALL TABLE kept) AS both_tables""")
    for table in ("kept", "short"):
        node.sql("SELECT 1", after=node.append(table, [{"a": "x"}, {"a": 1}, {"a": "y"}])["token"])
    until("no dead letters of the short table", lambda: dead(node, "short") == 0)
    until("no records of the other one", lambda: node.sql("TABLE kept") == [])
    assert node.stop() == 0
    node.start().wait_ready(120)
    until("the same after a start", lambda: (dead(node, "short"), dead(node, "kept")) == (0, 2))
    node.sql("ALTER TABLE kept SET (dead_letters = 'retention')")
    until("no dead letters at all", lambda: dead(node, "kept") == 0)
    assert node.sql("TABLE v") == [{"n": 2}]
