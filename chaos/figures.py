#!/usr/bin/env python3
"""What a cluster of real processes needs in time and CPU, and that it stays right meanwhile; prints a table.

  chaos/figures.py [--kills 30] [--load-seconds 600] [--quick]

- boot: until 3 nodes, and 16, are ready and own something;
- kills: kill -9, from the signal to the record that gives the victim's vnodes to others, and to a new event in a view;
- load: every core is kept busy, and answers of 276 000 rows are read all the while; no node may be removed;
- quiet: the share of a core that each node of 16 uses while nothing happens;
- sizes: the views of clusters of 1, 3 and 5 nodes equal SQLite's while nodes are killed, added and drained.

With --quick: 5 kills, 60 s of load, no 16 nodes and no 5; what is right is checked, how fast it was only printed. Without it the limits
of the cluster's design count too: boot < 3 s and < 15 s, kills' median < 1.5 s and slowest < 3 s, a quiet node < 2 % of a core.
"""

import argparse
import os
import random
import subprocess
import sys
import threading
import time

from testbed.cluster import until
from testbed.live import Live
from testbed.node import Refused
from testbed.restarts import kills, start_again

failures = []


def row(name, value, limit=None, good=True):
    mark = "" if limit is None else f"  (limit {limit})" + ("" if good else "  MISSED")
    print(f"| {name:<58} | {value:>18} |{mark}", flush=True)
    if not good:
        failures.append(name)


def cpu_seconds(pid):
    with open(f"/proc/{pid}/stat", encoding="ascii") as handle:
        fields = handle.read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def lives(live):
    return sorted((m["name"], m["incarnation"]) for m in live.alive[0].cluster()["members"])


class LargeReader(threading.Thread):
    """Reads all rows of a large view on one node after another. Such answers gather rows of every node, which has gossip to answer
    meanwhile."""

    # Of 50 events of Nexmark 46 are bids.
    ROWS = 276_000
    PIPELINE = f"""
CREATE SOURCE bids WITH (connector = 'generator', kind = 'bid', rate = 0, count = {ROWS * 50 // 46});
CREATE MATERIALIZED VIEW every_bid AS SELECT auction, bidder, price, channel, url, _offset FROM bids;
"""

    def __init__(self, live):
        super().__init__(daemon=True)
        self.live, self.stop, self.answers, self.refused, self.failure = live, threading.Event(), 0, 0, None

    def run(self):
        while not self.stop.is_set():
            for member in self.live.alive:
                try:
                    status, _, body = member.request("POST", "/sql", b"SELECT * FROM every_bid", {"Content-Type": "application/sql"}, 120)
                    if status != 200:
                        raise Refused(status, body)
                    rows = body.count(b"\n")
                    if rows != self.ROWS:
                        self.failure = f"{member.name} answered {rows} of {self.ROWS} rows"
                        return
                    self.answers += 1
                except (Refused, OSError):
                    self.refused += 1


def load(live, seconds):
    """Keeps all cores busy beside the pipeline and large answers; the members must stay what they are."""
    live.alive[0].sql(LargeReader.PIPELINE)
    until("a large view", 120, lambda: live.alive[0].sql("SELECT count(*) AS n FROM every_bid")[0]["n"] == LargeReader.ROWS)
    before, hogs, reader = lives(live), [], LargeReader(live)
    reader.start()
    try:
        for _ in range(os.cpu_count() or 2):
            hogs.append(subprocess.Popen([sys.executable, "-c", "while True: pass"]))
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            time.sleep(2)
            now = until("the members", 120, lambda: lives(live))
            if now != before:
                live.fail(f"under full load the members changed from {before} to {now}")
    finally:
        reader.stop.set()
        for hog in hogs:
            hog.kill()
            hog.wait()
    reader.join(400)
    if reader.failure or reader.answers == 0:
        live.fail(reader.failure or f"no large answer came, {reader.refused} were refused")
    row(f"answers of {LargeReader.ROWS:,} rows meanwhile", f"{reader.answers}")
    live.alive[0].sql("DROP MATERIALIZED VIEW every_bid; DROP SOURCE bids")


def sizes(nodes, seed):
    """Kills one, adds one, drains one, under load."""
    with Live(f"size{nodes}", nodes, seed) as live:
        live.push()
        time.sleep(1)
        if nodes > 1:
            victim = live.coordinator()
            live.alive.remove(victim)
            victim.kill()
            live.mark("mark")
            start_again(live, victim)
        else:
            victim = live.alive[0]
            victim.kill()
            live.start(victim)
            live.ready([victim])
        live.check(f"{nodes} nodes, one killed and back")
        live.alive.append(live.add("extra"))
        live.ready(live.alive[-1:])
        live.check(f"{nodes} nodes and one more")
        drained = live.alive[0]
        live.post(f"/admin/v1/nodes/{drained.name}/drain", live.alive[-1])
        until(f"{drained.name} to be drained", 120, lambda: any(
            m["name"] == drained.name and m["vnodes"] == 0 for m in live.alive[-1].cluster()["members"]) and live.alive[-1].cluster()["isReady"])
        # A node without a share answers, and passes on what others decide.
        made = "CREATE MATERIALIZED VIEW late AS SELECT grp, count(*) AS n FROM events GROUP BY grp"
        until("a change through a node without a share", 60, lambda: drained.sql(made) is not None)
        until("its rows there", 60, lambda: drained.sql("SELECT count(*) AS n FROM late"))
        made = next(entry for entry in live.history(drained) if entry["kind"] == "deploy" and entry["what"] == "late")
        if made["why"] != f"requested at {drained.name}#{live.incarnation(drained.name)}":
            live.fail(f"the history does not say who was asked for a change: {made}")
        live.finish(f"{nodes} nodes and one more, {drained.name} drained")
        row(f"{nodes} nodes: kill, join, drain; views equal SQLite's", "right")


def quiet(seconds, strict):
    with Live("quiet", 16, 7, pipeline=None) as live:
        row("boot of 16 nodes, s", f"{live.boot_seconds:.2f}", "15" if strict else None, live.boot_seconds < 15)
        time.sleep(10)
        before = {m.name: cpu_seconds(m.pid) for m in live.members}
        began = time.monotonic()
        time.sleep(seconds)
        shares = sorted((cpu_seconds(m.pid) - before[m.name]) / (time.monotonic() - began) for m in live.members)
        row("a quiet node of 16: share of a core, median", f"{shares[8]:.2%}")
        row("the busiest of them", f"{shares[-1]:.2%}", "2 %" if strict else None, shares[-1] < 0.02)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--kills", type=int, default=30)
    parser.add_argument("--load-seconds", type=float, default=600)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--quick", action="store_true")
    arguments = parser.parse_args()
    if arguments.quick:
        arguments.kills, arguments.load_seconds = min(arguments.kills, 5), min(arguments.load_seconds, 60)
    strict = not arguments.quick
    print(f"figures: seed {arguments.seed}, {arguments.kills} kills, {arguments.load_seconds:.0f} s of load", flush=True)
    with Live("figures", 3, arguments.seed) as live:
        row("boot of 3 nodes, s", f"{live.boot_seconds:.2f}", "3" if strict else None, live.boot_seconds < 3 or not strict)
        live.push()
        time.sleep(1)
        reassigned, healed = kills(live, arguments.kills, random.Random(arguments.seed))
        row(f"{len(reassigned)} kills to a new assignment, s: median", f"{reassigned[len(reassigned) // 2]:.2f}",
            "1.5" if strict else None, reassigned[len(reassigned) // 2] < 1.5 or not strict)
        row("the slowest", f"{reassigned[-1]:.2f}", "3" if strict else None, reassigned[-1] < 3 or not strict)
        row("kills to a new event in a view, s: median", f"{healed[len(healed) // 2]:.2f}")
        row("the slowest", f"{healed[-1]:.2f}")
        load(live, arguments.load_seconds)
        row(f"{arguments.load_seconds:.0f} s with all cores busy: nodes removed", "0")
        live.finish("after kills and load")
    if strict:
        for nodes in (1, 3, 5):
            sizes(nodes, arguments.seed + nodes)
        quiet(60, strict)
    if failures:
        sys.exit(f"figures: missed: {', '.join(failures)}")
    print("figures: all views right, no node removed without cause")


if __name__ == "__main__":
    main()
