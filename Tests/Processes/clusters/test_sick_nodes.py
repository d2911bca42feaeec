"""A node that answers but cannot work loses its work, and a node that fails costs readers nothing. chaos/run has more sicknesses."""

import json
import re
from collections.abc import Iterator

import pytest

from testbed import admin
from testbed.cluster import PIPELINE, Member, Pusher, check
from testbed.events import Events
from testbed.node import binary
from testbed.postgres_client import connect
from testbed.stand_ins import Bucket, refusal
from testbed.support import Cluster, succeed, until

NOTES = """CREATE TABLE notes (id int PRIMARY KEY, note text);
           CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM notes"""


@pytest.fixture
def bucket() -> Iterator[Bucket]:
    with Bucket() as own:
        yield own


def start(cluster: Cluster, bucket: Bucket, *options: str) -> list[Member]:
    """Three nodes, each with a key of its own. The first is the coordinator."""
    for _ in range(3):
        member = cluster.add("--snapshots", "s3://b", *options)
        bucket.keys[member.name] = ("secret", None)
        member.environment |= bucket.variables | {"AWS_ACCESS_KEY_ID": member.name}
        member.start()
        cluster.settle()
    return cluster.members


def push(node: Member, ids: range) -> str:
    rows = [{"id": n, "note": f"{hash(str(n)):x}" * 10} for n in ids]
    return until("a push", lambda: node.append("notes", rows))["token"]


def total(node: Member, token: str) -> int:
    return until("new rows", lambda: node.sql("TABLE total", after=token))[0]["n"]


def troubles(node: Member) -> dict[str, str]:
    return {member["name"]: member["trouble"] for member in node.cluster()["members"] if member.get("trouble")}


def workers(node: Member) -> str:
    return "".join(sorted(member["name"] for member in node.cluster()["members"] if member["vnodes"]))


def ask_for_snapshot(node: Member) -> None:
    push(node, range(10))
    node.request("POST", "/admin/v1/snapshots/create")


@pytest.mark.seconds(25)
@pytest.mark.parametrize("name", ["a", "c"])
def test_a_node_that_the_bucket_refuses_loses_its_work_until_that_ends(cluster: Cluster, bucket: Bucket, name: str) -> None:
    a, b, c = start(cluster, bucket)
    sick = {"a": a, "c": c}[name]
    b.sql(NOTES)
    key = bucket.keys.pop(name)
    ask_for_snapshot(b)
    until("work without the sick node", lambda: workers(b) == "abc".replace(name, ""))
    assert total(b, push(b, range(100))) == 100
    admin.order(b, "snapshots/create")
    until("the cause", lambda: troubles(b) == {name: "it cannot reach the snapshots"})
    until("the sick node's answer", lambda: (answer := sick.request("GET", "/readyz"))[0] == 503 and b"reach the snapshots" in answer[2])
    assert f'dataprism_node_trouble{{node="{name}",reason="it cannot reach the snapshots"}} 1' in b.request("GET", "/metrics")[2].decode()
    assert b.sql("SELECT name FROM dataprism.nodes WHERE trouble IS NOT NULL") == [{"name": name}]
    bucket.keys[name] = key
    cluster.settle()
    until("a ready node", lambda: sick.request("GET", "/readyz")[0] == 200 and not troubles(b))


@pytest.mark.seconds(25)
def test_a_recovery_goes_on_without_a_node_that_cannot_read_its_files(cluster: Cluster, bucket: Bucket) -> None:
    """That node passes its own check, which reads a small file."""
    bucket.answer = lambda request: (
        refusal(403, "AccessDenied") if request.method == "GET" and ".state" in request.path and "=b/" in request.headers["Authorization"]
        else bucket.serve(request))
    a, _, c = start(cluster, bucket)
    a.sql(NOTES)
    total(a, push(a, range(1000)))
    admin.order(a, "snapshots/create")
    c.kill()
    until("the cause", lambda: troubles(a) == {"b": "it cannot restore a snapshot"})
    assert total(a, push(a, range(2000))) == 2000


@pytest.mark.seconds(15)
def test_a_trouble_of_all_nodes_costs_none_its_work(cluster: Cluster, bucket: Bucket) -> None:
    a, b, _ = start(cluster, bucket)
    a.sql(NOTES)
    generation, keys = a.cluster()["generation"], bucket.keys
    bucket.keys = {}
    ask_for_snapshot(a)
    until("three reports", lambda: len(troubles(a)) == 3)
    assert total(b, push(b, range(100))) == 100
    assert [member.request("GET", "/readyz")[0] for member in cluster.members] == [200] * 3
    bucket.keys = keys
    until("the end of the trouble", lambda: not troubles(a))
    assert a.cluster()["generation"] == generation


@pytest.mark.seconds(15)
def test_a_node_that_fails_again_waits_for_work_until_an_operator_rebalances(cluster: Cluster, bucket: Bucket) -> None:
    a, _, c = start(cluster, bucket, "--probation", "3600")
    a.sql(NOTES)
    for _ in range(2):
        cluster.settle()
        c.kill()
        cluster.settle()
        c.start()
    until("the probation", lambda: troubles(a) == {"c": "it is on probation after 2 failures"})
    # It answers for the others meanwhile.
    assert total(c, push(c, range(100))) == 100
    assert workers(a) == "ab"
    admin.order(a, "rebalance")
    cluster.settle()


@pytest.mark.seconds(20)
@pytest.mark.parametrize("name", ["a", "c"])
def test_copies_answer_while_a_recovery_cannot_end(cluster: Cluster, bucket: Bucket, name: str) -> None:
    members = start(cluster, bucket)
    lost = next(member for member in members if member.name == name)
    others = [member for member in members if member is not lost]
    door = others[0]
    door.sql(PIPELINE)
    pusher = Pusher(1, lambda: members, seed=1)
    pusher.start()
    until("some batches", lambda: len(pusher.acknowledged) > 10)
    admin.order(door, "snapshots/create")
    until("the copies", lambda: door.sql("SELECT min(copied) AS share FROM dataprism.views") == [{"share": 1}])
    count = len(pusher.acknowledged)
    until("more batches", lambda: len(pusher.acknowledged) > count + 30)
    pusher.stop.set()
    pusher.join()
    check(members, pusher.acknowledged, "before the failure")
    assert "dataprism-age" not in door.request("POST", "/sql", b"TABLE totals")[1]
    keys, bucket.keys = bucket.keys, {}
    lost.kill()
    for member in others:
        until("the recovery", lambda member=member: json.loads(member.request("GET", "/readyz")[2]).get("recovering"))
    check(others, pusher.acknowledged, "during the recovery")
    status, headers, body = door.request("GET", "/views/seen?key=10000000")
    assert (status, json.loads(body)) == (200, {"id": 10_000_000, "times": 1})
    assert float(headers["dataprism-age"]) > 0
    assert "the cluster is recovering" in succeed(binary(), "sql", "--url", door.url, "-c", "TABLE totals")
    with connect(door) as session:
        notices: list[str] = []
        session.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        assert session.execute("SELECT times FROM seen WHERE id = %s", [10_000_000], prepare=True).fetchall() == [(1,)]
    assert "the cluster is recovering" in notices[0]
    bucket.keys = keys
    cluster.settle()
    check(others, pusher.acknowledged, "after the recovery")
    until("new copies", lambda: door.sql("SELECT min(copied) AS share FROM dataprism.views") == [{"share": 1}])


@pytest.mark.seconds(15)
def test_a_recovery_fetches_no_state_and_subscribers_go_on(cluster: Cluster, bucket: Bucket) -> None:
    a, b, c = start(cluster, bucket)
    a.sql(NOTES)
    total(a, push(a, range(60_000)))
    ahead = f"\ndataprism_snapshot_ahead_epoch {admin.order(a, 'snapshots/create')['epoch']}\n".encode()
    until("the fetches ahead", lambda: all(ahead in member.request("GET", "/metrics")[2] for member in (a, b)))
    with Events(b, "total") as events:
        events.change()
        for count in (60_001, 60_002):
            push(a, range(count - 1, count))
            assert events.change() == [(-1, count - 1), (1, count)]
        resets = events.resets
        bucket.requests.clear()
        c.kill()
        push(a, range(60_002, 60_003))
        assert events.change() == [(-1, 60_002), (1, 60_003)]
        assert events.resets == resets
    # The files of workers have one number more than the file with the catalog.
    assert not [request.path for request in bucket.requests if request.method == "GET" and re.search(r"/\d+-\w+-\d+-\d+\.", request.path)]
