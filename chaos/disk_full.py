#!/usr/bin/env python3
"""A full disk fails the append with a clear error, loses nothing acknowledged, and the node recovers when space returns.

  chaos/disk_full.py [--megabytes 48] [--nodes N]

The data directory lies on a small tmpfs. Needs the right to mount one; says so and passes where that is not allowed.

With --nodes it is the log of a cluster. While its disk is full, every node answers queries and names the trouble, and none is removed.
"""

import argparse
import os
import random
import subprocess
import sys
import tempfile
import time

from testbed.cluster import until
from testbed.disk import use_own_mounts
from testbed.live import Live
from testbed.node import Node, Refused
from testbed.pace import polls

PIPELINE = """
CREATE TABLE events (id bigint NOT NULL, payload text) WITH (connector = 'http', partitions = 1);
CREATE MATERIALIZED VIEW seen AS SELECT id, count(*) AS times FROM events GROUP BY id;
"""


# Longer than a node may go without the log, and than gossip takes to give up a node.
FULL_SECONDS = 8


def fill(disk, free):
    """Leaves only so many bytes on the disk. The file that takes the others."""
    ballast = os.path.join(disk, "ballast")
    with open(ballast, "wb") as handle:
        # Others write meanwhile.
        while (left := os.statvfs(disk).f_bavail * 4096 - free) > 0:
            handle.write(b"\0" * min(left, 1 << 20))
            handle.flush()
    return ballast


def answer(member, method, path, body=None):
    try:
        status, _, text = member.request(method, path, body)
    except TimeoutError:
        return "not", ""
    return status, text.decode()


def cluster(disk, nodes):
    os.environ["TEST_LOG"] = f"embedded:{disk}/log"
    with Live("disk_full", nodes, 1) as live:
        live.alive[0].sql("CREATE TABLE others (id bigint) WITH (connector = 'http')")
        live.push()
        lives = {m["name"]: m["incarnation"] for m in live.alive[0].cluster()["members"]}
        ballast = fill(disk, 1_000_000)
        row = b'{"id": 1}\n'
        until("a full disk", 60, lambda: answer(live.alive[0], "POST", "/topics/others/records", row)[0] == 507)
        until("all nodes to notice", 60, lambda: all("full" in answer(member, "GET", "/readyz")[1] for member in live.alive))
        end, asked = time.monotonic() + FULL_SECONDS, 0
        while time.monotonic() < end:
            for member in live.alive:
                for method, path, body, expected, text in [
                        ("POST", "/sql", b"SELECT count(*) AS n FROM seen", 200, '"n":'), ("GET", "/readyz", None, 200, "full"),
                        ("POST", "/topics/others/records", row, 507, "full"),
                        ("POST", "/sql", b"CREATE VIEW other AS SELECT 1 AS one; DROP VIEW other", 200, "DROP")]:
                    status, found = answer(member, method, path, body)
                    if status != expected or text not in found:
                        live.fail(f"{method} {path} {body} on {member.name} answered {status}, not {expected}: {found}")
                    asked += 1
            time.sleep(0.2)
        os.unlink(ballast)
        live.check(f"space returned after {FULL_SECONDS} s")
        if lives != {m["name"]: m["incarnation"] for m in live.alive[0].cluster()["members"]}:
            live.fail("a node was removed while the disk was full")
        live.alive[-1].sql("CREATE TABLE more (id bigint) WITH (connector = 'http')")
        live.finish("all")
        print(f"disk_full: {nodes} nodes answered {asked} requests while their disk was full, and none was removed")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--megabytes", type=int, default=48)
    parser.add_argument("--nodes", type=int)
    arguments = parser.parse_args()
    use_own_mounts()
    folder = tempfile.mkdtemp(prefix="dataprism-full-")
    disk = os.path.join(folder, "disk")
    os.mkdir(disk)
    mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={arguments.megabytes}m", "tmpfs", disk], capture_output=True, text=True)
    if mounted.returncode != 0:
        print(f"disk_full: skipped: a tmpfs cannot be mounted here: {mounted.stderr.strip()}")
        return
    if arguments.nodes:
        try:
            return cluster(disk, arguments.nodes)
        finally:
            subprocess.run(["umount", disk], check=False)
    pipeline = os.path.join(folder, "pipeline.sql")
    with open(pipeline, "w", encoding="utf-8") as handle:
        handle.write(PIPELINE)
    node = Node(os.path.join(disk, "data"), pipeline, log=os.path.join(folder, "node.log"))
    noise = random.Random(7)
    payload = lambda: "".join(noise.choice("0123456789abcdefghijklmnopqrstuvwxyz") for _ in range(2000))
    try:
        node.start()
        acknowledged, unknown, refused = set(), {}, None
        for batch in range(4000):
            rows = [{"id": batch * 100 + i, "payload": payload()} for i in range(100)]
            try:
                node.append("events", rows, key=f"b{batch}")
                acknowledged.update(row["id"] for row in rows)
            except Refused as answer:
                refused = answer
                unknown[f"b{batch}"] = rows
                break
            if batch == 5:  # fill what is left but a few megabytes, so that the disk is soon full
                ballast = fill(disk, 6_000_000)
        if refused is None:
            sys.exit("disk_full: the disk never filled up")
        if refused.status != 507:
            sys.exit(f"disk_full: a full disk answered {refused.status}, expected 507: {refused.body!r}")
        print(f"disk_full: {len(acknowledged)} events acknowledged, then 507: {refused.body.decode()[:160]}")
        rows = node.sql("SELECT count(*) AS events FROM seen")
        if node.process.poll() is not None:
            sys.exit("disk_full: the node ended")
        os.unlink(ballast)
        for _ in polls():
            try:
                for key, lines in unknown.items():
                    token = node.append("events", lines, key=key)["token"]
                    acknowledged.update(row["id"] for row in lines)
                break
            except Refused:
                continue
        else:
            sys.exit("disk_full: the node did not recover after space returned")
        seen = {row["id"]: row["times"] for row in node.sql("SELECT id, times FROM seen", after=token)}
        if set(seen) != acknowledged or set(seen.values()) != {1}:
            sys.exit(f"disk_full: {len(acknowledged - set(seen))} lost, {len(set(seen) - acknowledged)} invented")
        node.kill()
        node.start()
        seen = {row["id"] for row in node.sql("SELECT id, times FROM seen", after=token)}
        if seen != acknowledged:
            sys.exit(f"disk_full: after kill -9: {len(acknowledged - seen)} lost, {len(seen - acknowledged)} invented")
        node.stop()
        print(f"disk_full: space returned, the node went on; {len(acknowledged)} events, none lost, also after kill -9")
    finally:
        if node.process and node.process.poll() is None:
            node.kill()
        subprocess.run(["umount", disk], check=False)


if __name__ == "__main__":
    main()
