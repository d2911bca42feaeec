#!/usr/bin/env python3
"""What snapshots save and cost: a start after kill -9 beside a replay, and the pause when a node dies or joins.

  bench/recovery.py [--records 100000000] [--keys 8000000]

A generator's bids are counted and summed by key. They are virtual, so a replay computes them again instead of reading them.
"""

import argparse
import json
import os
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "chaos"))
from cluster import Member, until
from node import free_port
from snapshots import order

PIPELINE = """
CREATE SOURCE bid WITH (connector = 'generator', kind = 'bid', count = '{records}', rate = '0', partitions = '2');
CREATE MATERIALIZED VIEW sums AS SELECT (_offset * 2 + _partition) % {keys} AS k, count(*) AS n, sum(price) AS total FROM bid GROUP BY 1;
"""
SECONDS_MAX = 900


def status(node):
    return json.loads(node.request("GET", "/status")[2])


def timed(what, test):
    began = time.monotonic()
    until(what, SECONDS_MAX, test)
    print(f"{what:<58}{time.monotonic() - began:6.1f} s", flush=True)


def shared(members):
    """Whether exactly these nodes share the work, and have caught up."""
    cluster = members[0].cluster()
    names = {m["name"] for m in cluster["members"] if m["vnodes"] > 0}
    return names == {m.name for m in members} and all(m.cluster()["isReady"] for m in members)


def load(what, node, extra, arguments):
    node.workers, node.extra = 2, extra
    node.start().wait_ready()
    node.sql(PIPELINE.format(records=arguments.records, keys=arguments.keys))
    timed(what, lambda: status(node)["sources"]["bid"]["counters"]["read"] >= arguments.records or time.sleep(0.2))


def measure(plain, a, b, c, arguments):
    load("all records, without snapshots", plain, ["--snapshots", "none"], arguments)
    print(f"the state takes {status(plain)['memory']['views'] >> 20} MB")
    plain.kill()
    plain.start()
    timed("ready after kill -9, by a replay", lambda: shared([plain]))
    plain.kill()
    load("all records, with a snapshot every second", a, ["--snapshot-interval", "1"], arguments)
    order(a, "snapshots/create")
    a.kill()
    a.start()
    timed("ready after kill -9, from a snapshot", lambda: shared([a]))
    for members in ([a, b], [a, b, c]):
        members[-1].start(join=a.listen)
        timed(f"{len(members)} nodes work after one was started", lambda members=members: shared(members))
    c.kill()
    timed("2 nodes work after kill -9 of the third", lambda: shared([a, b]))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--records", type=int, default=100_000_000)
    parser.add_argument("--keys", type=int, default=8_000_000)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as first, tempfile.TemporaryDirectory() as second:
        members = [Member(second if name in "abc" else first, name, free_port(), f"127.0.0.1:{free_port()}") for name in "pabc"]
        try:
            measure(*members, arguments)
        finally:
            for member in members:
                if member.process and member.process.poll() is None:
                    member.kill()


if __name__ == "__main__":
    main()
