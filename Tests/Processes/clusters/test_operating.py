"""What operators count on: a safe start, a start beside a frozen node, and queries while snapshots come and go."""

import json
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from testbed.node import Refused
from testbed.support import until

pytestmark = pytest.mark.seconds(10)


def status(node):
    return json.loads(node.request("GET", "/status")[2])


def admin(node, path):
    code, _, answer = node.request("POST", f"/admin/v1/{path}")
    if code != 200:
        raise Refused(code, answer)
    return json.loads(answer)


def pipeline(out):
    out.mkdir()
    return f"""CREATE TABLE t (a int);
        CREATE MATERIALIZED VIEW good AS SELECT count(*) AS n FROM t;
        CREATE MATERIALIZED VIEW bad AS SELECT a FROM t;
        CREATE SINK s FROM good WITH (connector = 'file', path = '{out}', interval = '100 milliseconds')"""


def check_paused(node):
    def paused():
        found = status(node)
        return found["phase"] == "paused" and found["connectors"].get("s", {}).get("state") == "waiting" and found

    found = until("the pause", paused)
    assert "--safe" in found["warnings"][0]
    assert "--safe" in found["views"]["good"]["failure"]
    assert "--safe" in node.command("status")
    assert node.request("GET", "/readyz")[0] == 503
    for refused in (lambda: node.sql("SELECT * FROM good"), lambda: node.sql("CREATE TABLE u (a int)"),
                    lambda: node.append("t", [{"a": 0}])):
        with pytest.raises(Refused, match="--safe"):
            refused()


def check_running(node, count):
    until("the rows", lambda: node.sql("SELECT * FROM good") == [{"n": count}])
    assert list(status(node)["views"]) == ["good"]


def test_safe_node_runs_nothing_and_drops(cluster, folder):
    node = cluster.add()
    node.listen = None
    node.start(wait=0).wait_ready()
    node.sql(pipeline(folder / "out"))
    node.append("t", [{"a": 1}])
    node.kill()
    node.extra = ["--safe"]
    check_paused(node.start())
    assert status(node)["committedEpoch"] == 0
    node.sql("DROP MATERIALIZED VIEW bad")
    assert node.stop() == 0
    node.extra = []
    check_running(node.start(), 1)


def test_safe_node_alters(cluster, folder):
    node = cluster.add()
    node.listen = None
    node.start(wait=0).wait_ready()
    node.sql(pipeline(folder / "out"))
    node.append("t", [{"a": 1}])
    node.kill()
    node.extra = ["--safe"]
    check_paused(node.start())
    node.sql("ALTER MATERIALIZED VIEW bad SET (memory = '64MB')")
    node.sql("ALTER MATERIALIZED VIEW bad RENAME TO better")
    assert node.stop() == 0
    node.extra = []
    node.start()
    until("the rows", lambda: node.sql("SELECT * FROM better") == [{"a": 1}])


def test_one_safe_node_pauses_its_cluster_until_it_leaves(cluster, folder):
    [a] = cluster.start(1)
    until("the pipeline", lambda: a.sql(pipeline(folder / "out")))
    a.append("t", [{"a": 1}])
    b = cluster.add("--safe").start()
    check_paused(a)
    check_paused(b)
    b.sql("DROP MATERIALIZED VIEW bad")
    assert b.stop() == 0
    check_running(a, 1)


def test_safe_node_takes_over_from_nodes_that_have_died(cluster, folder):
    a, b = cluster.start(2)
    until("the pipeline", lambda: a.sql(pipeline(folder / "out")))
    until("an append", lambda: a.append("t", [{"a": 1}], key="one"))
    a.kill()
    b.kill()
    b.extra = ["--safe"]
    check_paused(b.start())
    until("the drop", lambda: b.sql("DROP MATERIALIZED VIEW IF EXISTS bad") is not None)
    assert b.stop() == 0
    check_running(a.start(), 1)


@pytest.mark.seconds(20)
def test_node_starts_although_its_peer_is_frozen(cluster):
    cluster.start(1)
    # The peer's port takes connections, and nothing answers. It is of another log, so it cannot hold this one's lock.
    frozen = cluster.add()
    frozen.folder = str(cluster.folder / "other")
    frozen.start().wait_ready()
    frozen.process.send_signal(signal.SIGSTOP)
    b = cluster.add().start(join=frozen.listen)
    b.wait_ready()
    assert "a node to join cannot be reached" in b.tail()
    frozen.kill()


def test_queries_of_a_trimmed_table_work_while_snapshots_rotate(cluster):
    a, b = cluster.start(2, "--snapshots-kept", "2")
    until("the table", lambda: a.sql("CREATE TABLE IF NOT EXISTS t (k int PRIMARY KEY, v int) WITH (retention = '0 seconds')"))

    def write(value):
        return a.append("t", [{"k": key, "v": value} for key in range(200)])["token"]

    token = write(0)
    until("deleted records", lambda: a.sql("SELECT 1 FROM t LIMIT 1", after=token) and "oldestAge" not in status(a)["sources"]["t"])

    def rotate():
        for value in range(1, 25):
            write(value)
            admin(a, "snapshots/create")

    with ThreadPoolExecutor() as pool:
        rotation = pool.submit(rotate)
        while not rotation.done():
            assert b.sql("SELECT count(*) AS n FROM t") == [{"n": 200}]
        rotation.result()


def test_overdue_retention_is_in_status_command_and_metrics(node):
    node.deploy("CREATE TABLE t (a int) WITH (retention = '0 seconds'); CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t;")
    node.kill()
    node.environment["DATAPRISM_SNAPSHOTS"] = "none"
    node.start().append("t", [{"a": 1}])
    until("the alert", lambda: b'dataprism_source_retention_overdue{source="t"} 1' in node.request("GET", "/metrics")[2])
    assert b'dataprism_source_oldest_record_age_seconds{source="t"}' in node.request("GET", "/metrics")[2]
    text = node.command("status")
    assert "oldest" in text and "older than its retention: the node makes no snapshots" in text
    node.kill()
    del node.environment["DATAPRISM_SNAPSHOTS"]
    node.start()
    until("deleted records", lambda: node.sql("SELECT * FROM t") == [] and "oldestAge" not in status(node)["sources"]["t"])
    assert "warnings" not in status(node)
