#!/usr/bin/env python3
"""What more nodes bring, and what a change of nodes costs. Each node has one worker. DATAPRISM names the binary.

  growth     records a second of a join with a grouping, on two nodes and then on six. Each has a quarter of a core. It needs control groups
  backfill   CPU of a backfill during which one node joins and one is killed, to that of a quiet one
  sizes      how full nodes of sizes 1, 2 and 4 get with skewed keys
  moves      the longest wait of a new row while a fourth node joins and is drained
"""

import argparse
import contextlib
import os
import random
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice

from nodes import cpu_seconds

from testbed.admin import members, metric, order, shared
from testbed.cage import Cage
from testbed.cluster import Member, until

PATIENCE = 900


def start(new: list[Member], running: list[Member]) -> None:
    for node in new:
        node.start().wait_ready(PATIENCE)
    settle(running)


def settle(nodes: list[Member]) -> None:
    until("the end of the move", PATIENCE, lambda: shared(nodes) and not nodes[0].cluster().get("moves"))


def load(node: Member, topic: str, rows: Iterable[dict[str, object]]) -> None:
    rest: Iterator[dict[str, object]] = iter(rows)
    while part := list(islice(rest, 20_000)):
        token: str = node.append(topic, part)["token"]
    until("the rows", PATIENCE, lambda: node.sql("SELECT 1", after=token))


def load_shop(node: Member, orders: int, partitions: int) -> None:
    node.sql(f"""CREATE TABLE customers (id int, region int);
                 CREATE TABLE orders (id bigint, customer int, cents int, product text, note text) WITH (partitions = {partitions})""")
    load(node, "customers", ({"id": id, "region": id % 1000} for id in range(100_000)))
    load(node, "orders", ({"id": id, "customer": id * 7919 % 100_000, "cents": id % 977, "product": f"p{id % 23}", "note": f"order {id:040}"}
                          for id in range(orders)))


def build(node: Member, orders: int, value: str = "cents") -> float:
    """Creates the view, checks it and drops it. Returns the seconds until it had its rows."""
    began: float = time.monotonic()
    node.sql(f"""CREATE MATERIALIZED VIEW sales AS SELECT region, product, count(*) AS n, max({value}) AS most
                 FROM orders o JOIN customers c ON o.customer = c.id GROUP BY 1, 2""", timeout=PATIENCE)
    seconds: float = time.monotonic() - began
    if (found := node.sql("SELECT sum(n) AS n FROM sales")) != [{"n": orders}]:
        sys.exit(f"elastic: the view has {found} of {orders} orders")
    node.sql("DROP MATERIALIZED VIEW sales")
    return seconds


def growth(nodes: list[Member], given: argparse.Namespace) -> None:
    orders = int(6_000_000 * given.scale)
    start(nodes[:2], nodes[:2])
    load_shop(nodes[0], orders, given.partitions)
    rates: list[float] = []
    with contextlib.ExitStack() as stack:
        for new, running in ((nodes[:2], nodes[:2]), (nodes[2:], nodes)):
            start([node for node in new if not node.process], running)
            for node in new:
                stack.enter_context(contextlib.closing(Cage(cores=0.25))).add(node.pid)
                stack.callback(node.kill)
            cpu: float = cpu_seconds(running)
            rates.append(2 * orders / (build(nodes[0], orders) + build(nodes[0], orders)))
            print(f"{len(running)} nodes: {rates[-1]:,.0f} records a second, {(cpu_seconds(running) - cpu) / 2:.1f} CPU-seconds", flush=True)
    print(f"growth with {given.partitions} partitions: {rates[1] / rates[0]:.2f} times")


def backfill(nodes: list[Member], given: argparse.Namespace) -> None:
    a, b, c, d = nodes[:4]
    orders, value = int(4_000_000 * given.scale), "md5(repeat(note, 80))"
    start([a, b, c], [a, b, c])
    load_shop(a, orders, given.partitions)
    before: float = cpu_seconds([a, b, c])
    build(a, orders, value)
    quiet: float = cpu_seconds([a, b, c]) - before

    def reach(share: float) -> None:
        while not a.sql(f"SELECT 1 FROM dataprism.views WHERE progress > {share}"):
            if built.done():
                sys.exit(f"elastic: the backfill has ended after {built.result():.0f} s; raise --scale")
            time.sleep(0.5)

    with ThreadPoolExecutor() as pool:
        built = pool.submit(build, a, orders, value)
        reach(0.3)
        start([d], [a, b, c, d])
        reach(0.7)
        killed: float = cpu_seconds([c])
        c.kill()
        built.result()
    disturbed: float = cpu_seconds([a, b, d]) + killed - before - quiet
    print(f"backfill: {disturbed:.1f} CPU-seconds with a join and a kill, {quiet:.1f} without: {disturbed / quiet:.2f} times")


def sizes(nodes: list[Member], given: argparse.Namespace) -> None:
    nodes, megabytes = nodes[:3], [500, 1000, 2000]
    for node, size in zip(nodes, megabytes, strict=True):
        node.extra += ["--memory", f"{size}MB"]
    start(nodes, nodes)
    nodes[2].sql("""CREATE TABLE visits (page int, note text); CREATE TABLE pages (id int);
                    CREATE MATERIALIZED VIEW known AS SELECT note FROM visits JOIN pages ON page = id""")
    chance = random.Random(1)
    # A node keeps the memory of what it gives away, and fills it again in the second round.
    for _ in range(2):
        # As by Zipf's law: the first page has 6 % of the visits.
        load(nodes[2], "visits", ({"page": int(100_000 ** chance.random()), "note": os.urandom(100).hex()} for _ in range(int(750_000 * given.scale))))
        time.sleep(60)
        kept: list[float] = [metric(node, 'memory_kept_bytes{kind="views"}') / 1e6 for node in nodes]
        fullest: float = max(own / size for own, size in zip(kept, megabytes, strict=True))
        print(f"sizes: {', '.join(f'{own:.0f}' for own in kept)} MB; the fullest to the mean: {fullest * sum(megabytes) / sum(kept):.2f}", flush=True)


def moves(nodes: list[Member], given: argparse.Namespace) -> None:
    a, b, c, d = nodes[:4]
    rows = int(300_000 * given.scale)
    start([a, b, c], [a, b, c])
    a.sql("""CREATE TABLE accounts (id int PRIMARY KEY, rank int, note text); CREATE INDEX ON accounts (rank);
             CREATE TABLE payments (account int, amount int);
             CREATE MATERIALIZED VIEW balances AS
               SELECT id, rank, total FROM accounts JOIN (SELECT account, sum(amount) AS total FROM payments GROUP BY 1) s ON account = id;
             CREATE MATERIALIZED VIEW paid AS SELECT sum(total) AS total FROM balances""")
    load(a, "accounts", ({"id": id, "rank": id * 7919 % rows, "note": os.urandom(100).hex()} for id in range(rows)))
    load(a, "payments", ({"account": id, "amount": 1} for id in range(rows)))
    until("a snapshot", PATIENCE, lambda: order(a, "snapshots/create"))
    # The load's files would hold up the log's syncs.
    os.sync()
    memory, disk = (sum(metric(node, name) for node in (a, b, c)) / 1e6 for name in ('memory_kept_bytes{kind="views"}', "state_disk_bytes"))
    print(f"moves: {memory:.0f} MB of state in memory, {disk:.0f} MB on disk")
    events: dict[str, Callable[[], object]] = {
        "quiet": lambda: time.sleep(10), "join": lambda: start([d], [a, b, c, d]), "drain": lambda: (order(a, "nodes/d/drain"), settle([a, b, c]))}
    paid: int = rows
    with ThreadPoolExecutor() as pool:
        for name, event in events.items():
            work, first = pool.submit(event), time.monotonic()
            waits: list[float] = []
            while not work.done():
                began: float = time.monotonic()
                paid += 1
                found = b.sql("TABLE paid", after=b.append("payments", [{"account": paid * 104_729 % rows, "amount": 1}])["token"])
                if found != [{"total": paid}]:
                    sys.exit(f"elastic: the view has {found} after {paid} payments")
                waits.append(time.monotonic() - began)
                time.sleep(0.02)
            work.result()
            longest: str = ", ".join(f"{wait:.3f}" for wait in sorted(waits, reverse=True)[:3])
            print(f"  {name}: {time.monotonic() - first:.1f} s; the longest waits: {longest} s", flush=True)


def main() -> None:
    measures = {measure.__name__: measure for measure in (growth, backfill, sizes, moves)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("measure", choices=measures)
    parser.add_argument("--scale", type=float, default=1, help="a factor for the number of rows")
    parser.add_argument("--partitions", type=int, default=4, help="of the orders")
    parser.add_argument("--state-memory", help="each node keeps the state beyond this on disk")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="dataprism-elastic-") as folder, members(folder, "abcdef") as nodes:
        for node in nodes:
            node.extra = ["--state-memory", given.state_memory] if given.state_memory else []
        measures[given.measure](nodes, given)


if __name__ == "__main__":
    main()
