"""What nodes send to each other: streams, barriers, connections that break, and the number of vnodes."""

import contextlib
import re
import threading

import pytest

from testbed.node_proxy import Proxy
from testbed.support import until

PIPELINE = """
CREATE TABLE IF NOT EXISTS orders (id bigint, customer integer, note text) WITH (partitions = 6);
CREATE TABLE IF NOT EXISTS customers (id integer, region integer);
CREATE MATERIALIZED VIEW IF NOT EXISTS sales AS SELECT region, count(*) AS orders, sum(o.id) AS ids, max(note) AS note
  FROM orders o JOIN customers c ON o.customer = c.id GROUP BY region
"""
CUSTOMERS = [{"id": number, "region": number % 7} for number in range(100)]
TOTAL = "SELECT count(*) AS regions, sum(orders)::bigint AS orders, sum(ids)::bigint AS ids FROM sales"


def orders(first, count, note=""):
    return [{"id": number, "customer": number % 100, "note": note} for number in range(first, first + count)]


def total(count):
    return [{"regions": 7, "orders": count, "ids": count * (count - 1) // 2}]


def deploy(member):
    until("the pipeline", lambda: member.sql(PIPELINE) or True)
    member.sql(TOTAL, after=member.append("customers", CUSTOMERS)["token"])


def counted(members, name, label):
    pattern = rf'^dataprism_{name}\{{\w+="{label}"\}} (\S+)$'
    return sum(int(re.search(pattern, member.request("GET", "/metrics")[2].decode(), re.MULTILINE)[1]) for member in members)


@contextlib.contextmanager
def cutting(proxies, seconds):
    stop = threading.Event()

    def cut():
        while not stop.wait(seconds):
            for proxy in proxies:
                proxy.cut()

    thread = threading.Thread(target=cut, daemon=True)
    thread.start()
    yield
    stop.set()
    thread.join()


def behind_proxies(cluster, count):
    members = [cluster.add() for _ in range(count)]
    proxies = [Proxy(member) for member in members]
    for member in members:
        member.workers = 2
        member.start()
    cluster.settle()
    deploy(members[0])
    return members, proxies


@pytest.mark.seconds(15)
def test_no_generation_ends_while_connections_are_cut_once_a_second(cluster):
    members, proxies = behind_proxies(cluster, 3)
    generation, count = members[0].cluster()["generation"], 0
    with cutting(proxies, 1):
        while counted(members, "exchange_edges_total", "resumed") < 30:
            member = members[count // 100 % 3]
            token = member.append("orders", orders(count, 100))["token"]
            count += 100
            assert member.sql(TOTAL, after=token) == total(count)
            # The driver decides it, and a repetition that took effect would find the view there.
            if count % 1000 < 300:
                member.sql(f"CREATE MATERIALIZED VIEW v{count} AS SELECT customer, count(*) FROM orders GROUP BY 1")
                member.sql(f"DROP MATERIALIZED VIEW v{count}")
            assert member.cluster()["generation"] == generation


@pytest.mark.seconds(15)
def test_frames_that_are_cut_in_the_middle_arrive_once_and_a_killed_node_is_still_noticed(cluster):
    members, proxies = behind_proxies(cluster, 3)
    generation = members[0].cluster()["generation"]
    for proxy in proxies:
        proxy.bytes_max = 3 << 20
    tokens = [members[0].append("orders", orders(first, 2000, "x" * 1000))["token"] for first in range(0, 60_000, 2000)]
    assert members[1].sql(TOTAL, after=tokens) == total(60_000)
    assert counted(members, "exchange_edges_total", "resumed") > 0
    assert counted(members, "exchange_rows_total", "sent") == counted(members, "exchange_rows_total", "received")
    assert members[0].cluster()["generation"] == generation
    members[2].kill()
    cluster.settle()
    assert until("the rows", lambda: members[1].sql(TOTAL, after=tokens)) == total(60_000)


@pytest.mark.seconds(10)
def test_a_small_push_costs_frames_by_the_node_and_streams_by_the_pair(cluster):
    members = [cluster.add() for _ in range(5)]
    for member in members:
        member.workers = 3
        member.start()
    cluster.settle()
    deploy(members[0])
    members[0].sql(TOTAL, after=members[0].append("orders", orders(0, 100))["token"])
    before = counted(members, "exchange_frames_total", "sent")
    for number in range(100, 120):
        rows = members[0].sql(TOTAL, after=members[0].append("orders", orders(number, 1))["token"])
    assert rows == total(120)
    # Two exchanges. In each, the row and its barrier, and two notes for each node but the driver. Pairs of workers would need 360.
    assert counted(members, "exchange_frames_total", "sent") - before <= 20 * 2 * (2 + 2 * 4)
    # Both ends count a stream. Pairs of workers would need 360 in each generation.
    assert counted(members, "transport_events_total", "stream") <= 2 * 5 * 4 * members[0].cluster()["generation"]


def shares(member):
    status = member.cluster()
    return status["isReady"] and sorted(other["vnodes"] for other in status["members"])


def refusal(member):
    assert member.start().process.wait(120) != 0
    return member.tail()


@pytest.mark.seconds(15)
def test_a_new_cluster_chooses_its_vnodes_and_keeps_them(cluster):
    for count in "128", "1000", "32768":
        assert "must be a power of two from 256 to 16384" in refusal(cluster.add("--vnodes", count))
    a = cluster.add("--vnodes", "4096").start()
    until("all vnodes on one node", lambda: shares(a) == [4096])
    deploy(a)
    a.sql(TOTAL, after=a.append("orders", orders(0, 5000))["token"])
    a.command("snapshot", "create")
    assert "this log was made with 4096" in refusal(cluster.add("--vnodes", "256"))
    # They take their shares from the snapshot, and the number from the log.
    b, c = cluster.add().start(), cluster.add("--vnodes", "4096").start()
    until("three shares", lambda: shares(b) == [1365, 1365, 1366])
    token = until("an append", lambda: b.append("orders", orders(5000, 5000), key="second"))["token"]
    assert until("the rows", lambda: c.sql(TOTAL, after=token)) == total(10_000)
    for region in range(7):
        wanted = sum(1 for number in range(10_000) if number % 100 % 7 == region)
        assert until("a row", lambda: b.sql(f"SELECT orders FROM sales WHERE region = {region}", after=token)) == [{"orders": wanted}]
    a.kill()
    until("two shares", lambda: shares(b) == [2048, 2048])
    assert until("the rows", lambda: c.sql(TOTAL, after=token)) == total(10_000)


def test_a_log_that_exists_keeps_its_vnodes(cluster):
    alone = cluster.add()
    alone.listen = None
    alone.start().wait_ready(120)
    deploy(alone)
    alone.stop()
    assert "this log was made with 256" in refusal(cluster.add("--vnodes", "1024"))
