#!/usr/bin/env python3
"""What snapshots save and cost: starts after kill -9 beside a replay, and the pauses when a node joins, leaves or dies.

  bench/recovery.py [--records 100000000] [--keys 10000000] [--kills 5] [cost] [replay] [start] [failure] [move]

A generator's bids are counted and summed by key. They are virtual, so a replay computes them again instead of reading them.
Pauses are measured under a load of 2 000 pushed events a second, for keys chosen at random. `move` has half of the keys,
and one record for each.
"""

import argparse
import contextlib
import json
import random
import statistics
import sys
import tempfile
import threading
import time

from testbed.admin import members, order, shared
from testbed.cluster import Pusher, until

PIPELINE = """
CREATE TABLE events (k bigint, price bigint) WITH (connector = 'http');
CREATE SOURCE bid WITH (connector = 'generator', kind = 'bid', count = '{records}', rate = '0', partitions = '2');
CREATE MATERIALIZED VIEW sums AS SELECT k, count(*) AS n, sum(price) AS total
FROM (SELECT {key} AS k, price FROM bid UNION ALL SELECT k, price FROM events) t GROUP BY k;
"""
BIDS = "CREATE SOURCE bid WITH (connector = 'generator', kind = 'bid', count = '{records}', rate = '0', partitions = '2');"
TOP = BIDS + """CREATE MATERIALIZED VIEW best AS SELECT * FROM (SELECT auction, bidder, price,
row_number() OVER (PARTITION BY {key} ORDER BY price DESC) AS place FROM bid) t WHERE place <= 3;"""
JOIN = BIDS + """CREATE SOURCE auction WITH (connector = 'generator', kind = 'auction', count = '1000000', rate = '0', partitions = '2');
CREATE MATERIALIZED VIEW sums AS SELECT category, sum(price) AS total FROM bid JOIN auction ON id = {key} GROUP BY 1;"""
SECONDS_MAX = 300


def get(node, path):
    return json.loads(node.request("GET", path)[2])


def show(what, figure):
    print(f"{what:<64}{figure}", flush=True)


def timed(test):
    began = time.monotonic()
    until("the next step", SECONDS_MAX, test)
    return time.monotonic() - began


def in_turn(keys):
    return f"(_offset * 2 + _partition) % {keys}"


def fill(node, records, key, *extra, watch=lambda: None, pipeline=PIPELINE):
    """Returns the seconds until a view has all records."""
    node.workers, node.extra = 2, list(extra)
    node.start().wait_ready()
    began = time.monotonic()
    node.sql(pipeline.format(records=records, key=key))
    timed(lambda: get(node, "/status")["sources"]["bid"]["counters"]["read"] >= records or watch() or time.sleep(0.1))
    return time.monotonic() - began


def restart(nodes):
    """Kills those that run. Returns the seconds until all work again."""
    for node in nodes:
        if node.process:
            node.kill()
    for node in nodes:
        node.start()
    return timed(lambda: shared(nodes))


class Load(Pusher):
    """Pushes at a steady rate. A second thread notes how long the newest push takes to show in the view."""

    def __init__(self, node, keys):
        super().__init__(0, lambda: [node], 1)
        self.node, self.keys, self.waits = node, keys, []
        self.watcher = threading.Thread(target=self.watch, daemon=True)

    def run(self):
        due = time.monotonic()
        while not self.stop.wait(max(0, (due := due + 0.05) - time.monotonic())):
            self.push(f"push-{due}", [{"k": random.randrange(self.keys), "price": 1} for _ in range(100)])

    def watch(self):
        while not self.stop.wait(0.02):
            if self.acknowledged:
                path = f"/views/sums?key=0&after={self.acknowledged[-1][1]}"
                self.waits.append(timed(lambda path=path: self.node.request("GET", path)[0] == 200))

    def pause(self):
        """The longest wait since the last call."""
        time.sleep(0.5)
        waits, self.waits = self.waits, []
        return f"{max(waits) * 1000:.0f} ms"


class Reader(threading.Thread):
    """Looks up one key ten times a second, and notes the longest wait for its row."""

    def __init__(self, node, key):
        super().__init__(daemon=True)
        self.node, self.key, self.gap, self.stop = node, key, 0, threading.Event()
        self.start()

    def run(self):
        while not self.stop.wait(0.1):
            self.gap = max(self.gap, timed(lambda: self.node.request("GET", f"/views/sums?key={self.key}")[0] == 200))

    def end(self):
        self.stop.set()
        self.join()
        return self.gap


@contextlib.contextmanager
def loaded(node, keys):
    before = int(node.sql("SELECT sum(n) AS n FROM sums")[0]["n"])
    load = Load(node, keys)
    load.start()
    load.watcher.start()
    yield load
    load.stop.set()
    load.join()
    load.watcher.join()
    found = int(node.sql("SELECT sum(n) AS n FROM sums", [token for _, token in load.acknowledged[-20:]])[0]["n"]) - before
    if found != 100 * len(load.acknowledged):
        sys.exit(f"recovery: {found} events are counted, not {100 * len(load.acknowledged)}")


def steps(node):
    return {step["step"]: step["microseconds"] / 1e6 for step in get(node, "/admin/v1/recovery")["steps"]}


def text(times):
    return ", ".join(f"{name} {seconds:.2f}" for name, seconds in times.items())


def one_fill(pipeline, records, key, *extra):
    """Returns the seconds, and how many snapshots were finished in them."""
    epochs = set()
    with tempfile.TemporaryDirectory() as folder, members(folder, "a") as (node,):
        def watch():
            epochs.update(line["epoch"] for line in get(node, "/admin/v1/snapshots")["snapshots"])

        return fill(node, records, key, *extra, watch=watch, pipeline=pipeline), len(epochs)


def cost(_, arguments):
    ways = [("--snapshots", "none"), ("--snapshot-interval", "1")]
    for name, pipeline, key, part in (
        ("sums of 100 000 keys in turn", PIPELINE, in_turn(100_000), 5), ("sums by auction", PIPELINE, "auction", 2),
        ("the best three bids of each auction", TOP, "auction", 4), ("a join that keeps every bid", JOIN, "bid.auction", 3),
        ("each record changes another key", PIPELINE, in_turn(arguments.keys), 5),
    ):
        if arguments.job not in name:
            continue
        ratios, rates = [], []
        for number in range(arguments.rounds):
            found = {way: one_fill(pipeline, arguments.records // part, key, *way) for way in (ways[::-1] if number % 2 else ways)}
            (without, _), (seconds, count) = (found[way] for way in ways)
            ratios.append(without / seconds)
            rates.append(count / seconds)
        show(f"speed with snapshots, {name}",
             f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f}), {statistics.median(rates):.1f} a second")


def replay(nodes, arguments):
    fill(nodes[0], arguments.records, in_turn(arguments.keys), "--snapshots", "none")
    show("one node is ready after kill -9, by a replay", f"{restart(nodes[:1]):.1f} s")


def start(nodes, arguments):
    node = nodes[0]
    fill(node, arguments.records, in_turn(arguments.keys))
    order(node, "snapshots/create")
    show("one node is ready after kill -9, from a snapshot", f"{restart([node]):.1f} s ({text(steps(node))})")
    show("its state", f"{get(node, '/status')['memory']['views'] >> 20} MB")
    with loaded(node, arguments.keys) as load:
        for kind in ("whole snapshot", "snapshot of changes"):
            load.pause()
            order(node, "snapshots/create")
            written = get(node, "/admin/v1/snapshots")["snapshots"][-1]["bytes"]
            show(f"the longest wait for a new row during a {kind}", f"{load.pause()} ({written >> 10} KB)")


def three(nodes, records, keys):
    """Three nodes with one worker each, and a snapshot of their own."""
    fill(nodes[0], records, in_turn(keys))
    order(nodes[0], "snapshots/create")
    nodes[0].workers = 1
    restart(nodes[:3])
    order(nodes[0], "snapshots/create")
    return nodes[:3]


def failure(nodes, arguments):
    a, b, c = three(nodes, arguments.records, arguments.keys)
    show("three nodes are ready after kill -9 of all", f"{restart([a, b, c]):.1f} s ({text(steps(a))})")
    times = []
    with loaded(a, arguments.keys):
        for number in range(arguments.kills):
            victim, other = (b, c) if number % 2 else (c, b)
            order(a, "snapshots/create")
            time.sleep(3)
            readers = [Reader(a, key) for key in range(9)] if number == 0 else []
            victim.kill()
            timed(lambda other=other: shared([a, other]))
            times.append(sum(seconds for step, seconds in steps(a).items() if step != "detect"))
            show("  one of three is killed", text(steps(a)))
            if readers:
                show("  the longest wait for each of nine rows, ms", sorted(round(reader.end() * 1000) for reader in readers))
            victim.start()
            timed(lambda: shared([a, b, c]))
    show("work goes on after the record that removes it", f"median {statistics.median(times):.2f} s, slowest {max(times):.2f} s")


def move(nodes, arguments):
    a = three(nodes, arguments.keys // 2, arguments.keys // 2)[0]
    with loaded(a, arguments.keys // 2) as load:
        for name, change, after in (("joins", nodes[3].start, nodes), ("leaves", nodes[3].stop, nodes[:3])) * arguments.rounds:
            order(a, "snapshots/create")
            time.sleep(3)
            load.pause()
            change()
            timed(lambda after=after: shared(after))
            show(f"the pause when a fourth node {name}", f"{load.pause()} ({text(steps(a))})")


def main():
    parts = {part.__name__: part for part in (cost, replay, start, failure, move)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*")
    parser.add_argument("--records", type=int, default=100_000_000)
    parser.add_argument("--keys", type=int, default=10_000_000)
    parser.add_argument("--kills", type=int, default=5)
    parser.add_argument("--rounds", type=int, default=7, help="of cost and move")
    parser.add_argument("--job", default="", help="of cost: only the jobs with this text in their name")
    arguments = parser.parse_args()
    for name in arguments.parts or parts:
        with tempfile.TemporaryDirectory() as folder, members(folder, "abcd") as nodes:
            parts[name](nodes, arguments)


if __name__ == "__main__":
    main()
