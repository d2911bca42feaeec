"""A node keeps the large state of a snapshot in files that a recovery opens without loading them."""

import re
import threading
from collections import Counter

import pytest

from testbed import admin
from testbed.cluster import Member
from testbed.events import Events
from testbed.pace import PATIENCE_SECONDS
from testbed.stand_ins import Bucket
from testbed.support import Cluster, until

PIPELINE = """
CREATE TABLE accounts (id int PRIMARY KEY, team int, note text);
CREATE TABLE payments (account int, amount int);
CREATE MATERIALIZED VIEW sums AS SELECT account, sum(amount) AS total FROM payments GROUP BY account;
CREATE MATERIALIZED VIEW balances AS SELECT a.id, a.team, s.total FROM accounts a JOIN sums s ON s.account = a.id;
CREATE INDEX ON balances (team);
CREATE MATERIALIZED VIEW paid AS SELECT sum(total)::bigint AS n FROM balances"""
ACCOUNTS = 120_000


class Shop:
    """Changes the tables, and knows what the views must have."""

    def __init__(self, node: Member) -> None:
        self.node, self.teams, self.totals, self.token = node, dict[int, int](), Counter[int](), ""
        node.sql(PIPELINE)
        for first in range(0, ACCOUNTS, 20_000):
            self.change(range(first, first + 20_000), team=0)

    def change(self, ids: range, team: int) -> None:
        self.teams |= dict.fromkeys(ids, team)
        self.totals.update(ids)
        until("a push", lambda: self.node.append("accounts", [{"id": n, "team": team, "note": f"{n:09}" * 12} for n in ids], key=f"a{ids}{team}"))
        self.token = until("a push", lambda: self.node.append("payments", [{"account": n, "amount": 1} for n in ids], key=f"p{ids}{team}"))["token"]

    def delete(self, ids: range) -> None:
        self.node.sql(f"DELETE FROM accounts WHERE id >= {ids.start} AND id < {ids.stop}")
        for n in ids:
            del self.teams[n]

    @property
    def paid(self) -> int:
        return sum(self.totals[n] for n in self.teams)

    def check(self) -> None:
        rows = until("new rows", lambda: self.node.sql("TABLE balances", after=self.token))
        assert sorted((row["id"], row["team"], row["total"]) for row in rows) == [(n, team, self.totals[n]) for n, team in sorted(self.teams.items())]
        assert self.node.sql("SELECT count(*) AS n FROM balances WHERE team = 1") == [{"n": Counter(self.teams.values())[1]}]
        assert self.node.sql("SELECT count(*) AS n FROM accounts") == [{"n": len(self.teams)}]


def start(cluster: Cluster, bucket: Bucket, *options: str) -> list[Member]:
    for _ in range(3):
        member = cluster.add("--snapshots", "s3://b", "--state-memory", "200MB", *options)
        member.environment |= bucket.variables
        member.start()
        cluster.settle()
    return cluster.members


def opened(node: Member) -> float:
    return admin.metric(node, "coordination_tables_opened_total")


def is_on_disk(node: Member) -> bool:
    return any(row["disk"] for row in node.sql("SELECT disk FROM dataprism.views"))


@pytest.mark.seconds(25)
@pytest.mark.parametrize("lost", [0, 2], ids=["the coordinator", "a follower"])
def test_a_recovery_opens_large_state_on_disk_and_then_brings_it_into_memory(cluster: Cluster, lost: int) -> None:
    with Bucket() as bucket:
        members = start(cluster, bucket, "--snapshot-interval", "3600")
        others = [member for member in members if member is not members[lost]]
        shop = Shop(members[1])
        shop.check()
        admin.order(shop.node, "snapshots/create")
        shop.change(range(0, 3000, 7), team=1)
        shop.delete(range(100, 200))
        admin.order(shop.node, "snapshots/create")
        assert all(admin.metric(member, "prepared_state_bytes") > 0 for member in members)
        shop.change(range(1000, 2000, 3), team=2)
        shop.check()
        with Events(shop.node, "paid") as events:
            assert events.change() == [(1, shop.paid)]
            before, resets = shop.paid, events.resets
            members[lost].kill()
            shop.token = until("a push", lambda: shop.node.append("payments", [{"account": 5, "amount": 1}], key="one"))["token"]
            shop.totals[5] += 1
            assert events.change() == [(-1, before), (1, shop.paid)]
            assert events.resets == resets
        assert all(opened(member) >= 3 for member in others)
        shop.change(range(500, 1500, 2), team=1)
        shop.check()
        until("all state in memory", lambda: not is_on_disk(shop.node))
        until("new copies", lambda: shop.node.sql("SELECT min(copied) AS share FROM dataprism.views") == [{"share": 1}])
        shop.change(range(0, 5000, 11), team=3)
        admin.order(shop.node, "snapshots/create")
        assert not [name for name in bucket.objects if ".cold" in name]
        next(member for member in others if member is not shop.node).kill()
        shop.change(range(10), team=4)
        shop.check()


@pytest.mark.seconds(20)
def test_a_recovery_with_a_long_tail_loads_the_state_instead(cluster: Cluster) -> None:
    with Bucket() as bucket:
        a, _, c = start(cluster, bucket, "--snapshot-interval", "3600")
        shop = Shop(a)
        shop.check()
        admin.order(a, "snapshots/create")
        assert admin.metric(a, "prepared_state_bytes") > 0
        shop.change(range(0, ACCOUNTS, 3), team=1)
        shop.check()
        c.kill()
        shop.change(range(10), team=2)
        shop.check()
        assert opened(a) == 0


@pytest.mark.seconds(10)
def test_a_node_that_is_still_to_prepare_ends_when_it_is_told_to(cluster: Cluster) -> None:
    """After a change of the nodes, each waits half a minute for a new snapshot. A cluster without tables makes none."""
    with Bucket() as bucket:
        a, b, c = start(cluster, bucket, "--snapshot-interval", "3600")
        admin.order(a, "snapshots/create")
        c.kill()
        until("the recovery", lambda: admin.shared([a, b]))
        for member in b, a:
            member.process.terminate()
            assert member.process.wait(PATIENCE_SECONDS) == 0


@pytest.mark.seconds(10)
def test_a_routine_snapshot_counts_only_once_the_nodes_have_fetched_it(cluster: Cluster) -> None:
    asked, may_answer = threading.Event(), threading.Event()

    def serve_slowly(request):
        if request.method == "GET" and re.search(r"/\d+-\w+-\d+-\d+\.state", request.path):
            asked.set()
            may_answer.wait()
        return bucket.serve(request)

    with Bucket() as bucket:
        bucket.answer = serve_slowly
        try:
            a, _, _ = start(cluster, bucket, "--snapshot-interval", "1")
            a.sql("CREATE TABLE notes (id int PRIMARY KEY)")
            until("a fetch ahead", lambda: a.append("notes", [{"id": 1}]) and asked.is_set())
            assert a.sql("SELECT count(*) AS n FROM notes", after=a.append("notes", [{"id": 2}])["token"]) == [{"n": 2}]
            assert not admin.snapshots(a)
        finally:
            may_answer.set()
        until("the snapshot", lambda: admin.snapshots(a))
