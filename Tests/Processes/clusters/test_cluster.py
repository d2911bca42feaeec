"""What a cluster promises in the plainest case, on both kinds of log."""

import pytest

from testbed.support import until

PIPELINE = """
CREATE TABLE IF NOT EXISTS clicks (page integer);
CREATE MATERIALIZED VIEW IF NOT EXISTS pages AS SELECT page, count(*) AS clicks FROM clicks GROUP BY page
"""
CLICKS = [{"page": number % 20} for number in range(100)]


def survives_a_kill(cluster):
    def push(member, key):
        return until("an append", lambda: member.append("clicks", CLICKS, key=key))["token"]

    def clicks(member, tokens):
        return until("the rows", lambda: member.sql("SELECT clicks, count(*) AS pages FROM pages GROUP BY 1", after=tokens))

    a, b = cluster.start(2)
    until("the pipeline", lambda: a.sql(PIPELINE))
    first = push(a, "first")
    assert clicks(b, [first]) == [{"clicks": 5, "pages": 20}]
    a.kill()
    cluster.settle()
    # The first batch comes again, as if its answer was lost.
    assert clicks(b, [push(b, "first"), push(b, "second")]) == [{"clicks": 10, "pages": 20}]


def test_each_event_counts_once_after_a_kill(cluster):
    survives_a_kill(cluster)


def test_a_killed_node_is_known_by_its_closed_port(cluster):
    """A probe that the kill interrupts gets no refusal, so now and then the suspicion's time decides instead."""
    members = cluster.start(2)
    for _ in range(10):
        name = members[0].cluster()["coordinator"]
        other, leader = sorted(members, key=lambda member: member.name == name)
        other.kill()
        cluster.settle()
        if b"its port is closed" in leader.request("GET", "/admin/v1/history")[2]:
            return
        other.start()
        cluster.settle()
    pytest.fail("no removal was for a closed port")


@pytest.mark.seconds(15)
def test_each_event_counts_once_after_a_kill_on_kafka(cluster, broker, folder):
    survives_a_kill(cluster)
    assert not (folder / "log" / "log.sqlite").exists()
