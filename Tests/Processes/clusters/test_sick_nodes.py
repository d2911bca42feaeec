"""A node that answers but cannot work loses its work, and a node that fails costs readers nothing. chaos/run has more sicknesses."""

import ctypes
import json
import os
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from pathlib import Path

import pytest

from testbed import admin
from testbed.cluster import PIPELINE, Member, Pusher, check
from testbed.events import Events
from testbed.node import binary
from testbed.node_proxy import Proxy
from testbed.pace import PATIENCE_SECONDS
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


@pytest.mark.seconds(15)
def test_a_joining_node_that_the_bucket_refuses_disturbs_nobody(cluster: Cluster, bucket: Bucket) -> None:
    a, _, _ = start(cluster, bucket)
    a.sql(NOTES)
    total(a, push(a, range(100)))
    admin.order(a, "snapshots/create")
    generation = a.cluster()["generation"]
    new = cluster.add("--snapshots", "s3://b")
    new.environment |= bucket.variables | {"AWS_ACCESS_KEY_ID": new.name}
    new.start()
    until("the cause", lambda: troubles(a) == {new.name: "it cannot reach the snapshots"})
    assert total(a, push(a, range(200))) == 200
    assert a.cluster()["generation"] == generation
    bucket.keys[new.name] = ("secret", None)
    until("work for the new node", lambda: new.name in workers(a))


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


@contextmanager
def hung_worker(node: Member) -> Iterator[None]:
    """The thread of the node's worker stands still, as under a debugger. All its other threads go on."""
    # The kernel lists the newest thread last. Those of former generations stay for a while.
    *_, thread = (int(task.name) for task in Path(f"/proc/{node.pid}/task").iterdir() if re.fullmatch(r"worker \d+\n", (task / "comm").read_text()))
    seize, interrupt, detach, any_thread = 0x4206, 0x4207, 17, 0x40000000
    ptrace = ctypes.CDLL(None, use_errno=True).ptrace
    if ptrace(seize, thread, None, None):
        pytest.skip(f"this machine does not allow ptrace: {os.strerror(ctypes.get_errno())}")
    ptrace(interrupt, thread, None, None)
    os.waitpid(thread, any_thread)
    try:
        yield
    finally:
        ptrace(detach, thread, None, None)


@pytest.mark.seconds(30)
@pytest.mark.parametrize("name", ["a", "c"])
def test_a_node_whose_worker_hangs_loses_its_work_until_that_ends(cluster: Cluster, bucket: Bucket, name: str) -> None:
    a, b, c = start(cluster, bucket)
    b.sql(NOTES)
    total(b, push(b, range(100)))
    with hung_worker({"a": a, "c": c}[name]):
        assert total(b, push(b, range(200))) == 200
        assert workers(b) == "abc".replace(name, "")
        until("the cause", lambda: troubles(b) == {name: "a worker hangs, and cannot finish its step"})
    cluster.settle()
    assert total(c, push(a, range(300))) == 300


@pytest.mark.seconds(30)
@pytest.mark.parametrize("delay", [0.04, 0.3])
def test_a_node_that_is_far_away_gets_no_work_until_it_is_near_again(cluster: Cluster, delay: float) -> None:
    a, b = cluster.start(2)
    proxy = Proxy(c := cluster.add())
    c.start()
    cluster.settle()
    a.sql(NOTES)
    proxy.delay = delay
    until("work without the far node", lambda: workers(a) == "ab")
    assert total(b, push(b, range(100))) == 100
    until("the cause", lambda: list(troubles(a)) == ["c"])
    proxy.delay = 0
    until("work for all", lambda: admin.order(a, "rebalance") is not None and workers(a) == "abc")


@pytest.mark.seconds(45)
def test_a_node_that_cannot_hand_all_over_still_leaves_before_its_time_ends(cluster: Cluster) -> None:
    members = [cluster.add() for _ in range(2)]
    proxies = [Proxy(member) for member in members]
    for member in members:
        member.start()
        cluster.settle()
    a, b = members
    a.sql(NOTES)
    total(a, push(a, range(60_000)))
    total(a, push(a, range(60_000, 120_000)))
    for proxy in proxies:
        proxy.delay = 0.1
    assert b.stop(seconds=30) == 0
    # It has left by its own record, so the other node has not taken it for dead.
    assert total(a, push(a, range(120_000, 120_001))) == 120_001
    assert "gossip considers it dead" not in Path(a.log_path).read_text()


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
    assert door.sql("SELECT rows FROM dataprism.views WHERE name = 'totals'") == [{"rows": None}]
    with ThreadPoolExecutor() as pool:
        # A change of definitions waits for the recovery.
        created = pool.submit(others[1].sql, "CREATE TABLE later (n int)")
        assert not wait([created], timeout=0.5).done
        bucket.keys = keys
        created.result()
    cluster.settle()
    check(others, pusher.acknowledged, "after the recovery")
    until("new copies", lambda: door.sql("SELECT min(copied) AS share FROM dataprism.views") == [{"share": 1}])


@pytest.mark.seconds(15)
@pytest.mark.parametrize("options", [[], ["--state-memory", "1MB"]], ids=["in memory", "on disk"])
def test_a_recovery_fetches_no_state_and_subscribers_go_on(cluster: Cluster, bucket: Bucket, options: list[str]) -> None:
    a, b, c = start(cluster, bucket, *options)
    a.sql(NOTES)
    total(a, push(a, range(60_000)))
    ahead = f"\ndataprism_snapshot_ahead_epoch {admin.order(a, 'snapshots/create')['epoch']}\n".encode()
    until("the fetches ahead", lambda: all(ahead in member.request("GET", "/metrics")[2] for member in (a, b)))
    assert any(".cold" in request.path for request in bucket.requests) == bool(options)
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
    assert not [request.path for request in bucket.requests if request.method == "GET" and re.search(r"/\d+-\w+-\d+-\d+\.|\.cold", request.path.partition("?")[0])]


@pytest.mark.seconds(10)
def test_a_node_that_waits_to_fetch_ahead_ends_when_it_is_told_to(cluster: Cluster, bucket: Bucket) -> None:
    """After a change of the nodes, each waits half a minute for a new snapshot. A cluster without tables makes none."""
    a, b, c = start(cluster, bucket)
    admin.order(a, "snapshots/create")
    c.kill()
    until("the recovery", lambda: admin.shared([a, b]))
    for member in b, a:
        member.process.terminate()
        assert member.process.wait(PATIENCE_SECONDS) == 0


@pytest.mark.seconds(12)
def test_a_definition_waits_for_the_successor_of_a_frozen_coordinator(cluster: Cluster, bucket: Bucket) -> None:
    a, b, _ = start(cluster, bucket)
    cluster.freeze(a)
    b.sql(NOTES)
    assert total(b, push(b, range(10))) == 10
