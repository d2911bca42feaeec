"""The schema `dataprism`: the node's own state as relations."""

import json
import re
from pathlib import Path

import pytest
from users import User

from testbed.node import ROOT, Refused
from testbed.support import until

pytestmark = pytest.mark.seconds(8)
SHOP = """
CREATE SCHEMA shop;
CREATE TABLE shop.orders (id int PRIMARY KEY, amount int NOT NULL);
COMMENT ON COLUMN shop.orders.amount IS 'in cents';
CREATE MATERIALIZED VIEW shares WITH (memory = '8MB') AS SELECT id, 100 / amount AS share FROM shop.orders;
CREATE VIEW large AS SELECT * FROM shares WHERE share > 10;
CREATE SINK out FROM shares WITH (connector = 'file', path = '{}', interval = '100 milliseconds')
"""


def rows(client, text):
    return [tuple(row.values()) for row in client.sql(text)]


def test_memory_of_a_view_has_its_share_of_the_operators(bare):
    def memory():
        return dict(rows(bare, "SELECT name, memory FROM dataprism.views"))

    view = "CREATE MATERIALIZED VIEW {} AS SELECT count(DISTINCT name) AS n FROM t"
    bare.start().sql("CREATE TABLE t (name text); " + view.format("a"))
    bare.sql("INSERT INTO t SELECT md5(i::text) FROM generate_series(1, 20000) AS i; TABLE a")
    alone = until("the state", lambda: memory()["a"] > 20000 * 32 and memory()["a"])
    bare.sql(view.format("b"))
    until("two shares", lambda: 0.4 * alone < memory()["a"] < 0.6 * alone and 0.4 * alone < memory()["b"] < 0.6 * alone)


def test_a_node_describes_itself(bare, folder):
    bare.start().sql(SHOP.format(folder))
    written = bare.append("shop.orders", [{"id": 1, "amount": 5}, {"id": 2, "amount": 0}, {"id": "x"}])["token"]
    bare.sql("TABLE shares", after=written)
    assert rows(bare, "SELECT schema, name, kind, key FROM dataprism.relations WHERE kind <> 'sink' ORDER BY kind") == [
        ("public", "shares", "materialized view", ["id"]), ("shop", "orders", "table", ["id"]), ("public", "large", "view", [])]
    assert rows(bare, "SELECT column_name, type, nullable, in_key, comment FROM dataprism.columns WHERE name = 'orders' ORDER BY position") == [
        ("id", "integer", False, True, None), ("amount", "integer", False, False, "in cents")]
    assert rows(bare, """WITH RECURSIVE above AS (SELECT 'orders' AS name UNION SELECT d.name FROM dataprism.dependencies d, above a
        WHERE d.input_name = a.name) SELECT * FROM above ORDER BY 1""") == [("large",), ("orders",), ("out",), ("shares",)]
    until("the view's figures", lambda: rows(bare, "SELECT name, state, rows, memory > 0 AS m, memory_limit, lag, dead_letters FROM dataprism.views")
          == [("shares", "ready", 1, True, 8 << 20, 0, 1)])
    until("the table's figures", lambda: rows(bare, "SELECT topic, records, applied, malformed, lag FROM dataprism.sources") == [("shop.orders", 3, 2, 1, 0)])
    until("the sink's row", lambda: rows(bare, "SELECT connector, records, backlog FROM dataprism.sinks") == [("file", 1, 0)])
    bare.sql("ALTER SINK out PAUSE; CREATE VIEW paused AS SELECT name FROM dataprism.sinks WHERE state = 'paused'")
    until("the pause", lambda: rows(bare, "TABLE paused") == [("out",)])
    assert rows(bare, "SELECT sum(end_offset) AS n, sum(lag) AS lag FROM dataprism.partitions") == [(3, 0)]
    assert rows(bare, "SELECT is_this, ready, phase FROM dataprism.nodes, dataprism.status") == [(True, True, "ready")]
    assert bare.sql("SET search_path = dataprism; SELECT sum(vnodes) AS n FROM workers")[-1] == {"n": 256}

    for text in ["CREATE MATERIALIZED VIEW m AS TABLE dataprism.views", "CREATE MATERIALIZED VIEW m AS TABLE paused",
                 "CREATE SINK s FROM dataprism.nodes WITH (connector = 'blackhole')"]:
        with pytest.raises(Refused, match="in a materialized view or a sink"):
            bare.sql(text)
    for text in ["CREATE TABLE dataprism.t (a int)", "DROP SCHEMA dataprism"]:
        with pytest.raises(Refused, match="belongs to the node"):
            bare.sql(text)

    # The manual names every relation, and each can be read.
    names = [name for name, in rows(bare, "SELECT table_name FROM information_schema.tables WHERE table_schema = 'dataprism' ORDER BY 1")]
    assert names == sorted(re.findall(r"^\| `dataprism\.(\w+)`", Path(ROOT, "docs/system.md").read_text(), re.MULTILINE))
    for name in names:
        bare.sql(f"TABLE dataprism.{name}")


def test_every_node_describes_the_cluster(cluster, folder):
    nodes = cluster.start(2)
    nodes[0].sql(SHOP.format(folder))
    nodes[0].append("shop.orders", [{"id": id, "amount": 1} for id in range(20)])
    epoch = json.loads(nodes[0].request("POST", "/admin/v1/snapshots/create")[2])["epoch"]
    for node in nodes:
        until("all rows", lambda node=node: rows(node, "SELECT rows, state FROM dataprism.views") == [(20, "ready")])
        until("the snapshot", lambda node=node: (epoch,) in rows(node, "SELECT epoch FROM dataprism.snapshots"))
        assert rows(node, "SELECT count(*) AS n, sum(vnodes) AS v, count(*) FILTER (WHERE coordinator) AS c FROM dataprism.nodes") == [(2, 256, 1)]
        assert rows(node, "SELECT http FROM dataprism.nodes WHERE is_this") == [(f"127.0.0.1:{node.port}",)]


def test_a_client_sees_what_its_rights_allow(bare, folder):
    bare.start().sql(SHOP.format(folder) + "; GRANT SELECT ON shares TO PUBLIC; CREATE USER ada")
    admin = User.keeper(bare)
    admin.sql("CREATE USER op IN ROLE operator; CREATE VIEW members AS TABLE dataprism.nodes; GRANT SELECT ON members TO op")
    ada, operator = admin.token("FOR ada"), admin.token("FOR op")
    assert rows(ada, "SELECT name, definition FROM dataprism.relations") == [("shares", None)]
    assert rows(ada, "SELECT DISTINCT name FROM dataprism.columns") == rows(ada, "SELECT name FROM dataprism.views") == [("shares",)]
    assert [ada.sql(f"TABLE dataprism.{name}") for name in ("dependencies", "sources", "sinks")] == [[], [], []]
    assert rows(ada, "SELECT name FROM dataprism.roles ORDER BY 1") == [("ada",), ("public",)]
    assert "orders" not in json.dumps(ada.sql("TABLE dataprism.grants"))
    for name in ("status", "nodes", "workers", "partitions", "snapshots", "queries", "subscriptions"):
        assert "lacks the role" in ada.refusal(f"TABLE dataprism.{name}")
        operator.sql(f"TABLE dataprism.{name}")
    assert rows(operator, "SELECT count(definition) AS n FROM dataprism.relations") == [(5,)]
    operator.refusal("TABLE dataprism.audit")
    until("the entry", lambda: admin.sql("SELECT 1 FROM dataprism.audit WHERE action LIKE '%op%' AND outcome = 'done'"))
