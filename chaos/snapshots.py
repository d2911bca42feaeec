#!/usr/bin/env python3
"""Nodes that begin from snapshots: killed at any moment, with other numbers of workers and nodes, with damaged files, and without
the records behind the oldest snapshot. The views must always equal what SQLite makes of the acknowledged events.

  chaos/snapshots.py [--rounds 12] [--cluster-rounds 4] [--seed N] [--keep DIR]

A run in which no node began from a snapshot, or none passed over a damaged one, is void and fails.
"""

import argparse
import json
import os
import random
import shutil
import sqlite3
import sys
import tempfile
import time

from testbed import pace
from testbed.admin import count, order, snapshots
from testbed.cluster import Member, until
from testbed.node import Node, Refused, free_port, spelled, watched

PIPELINE = """
CREATE TABLE events (id bigint NOT NULL, grp integer, amount bigint) WITH (connector = 'http', partitions = 3);
CREATE TABLE names (grp integer PRIMARY KEY, name text) WITH (connector = 'http', partitions = 2);
CREATE MATERIALIZED VIEW seen AS SELECT id, count(*) AS times FROM events GROUP BY id;
CREATE MATERIALIZED VIEW totals AS SELECT grp, count(*) AS events, sum(amount) AS amount, min(amount) AS least FROM events GROUP BY grp;
CREATE MATERIALIZED VIEW named AS SELECT n.name, t.events FROM totals t JOIN names n ON n.grp = t.grp;
CREATE MATERIALIZED VIEW best AS SELECT id, amount FROM events ORDER BY amount DESC, id LIMIT 10;
"""
QUERIES = {
    "totals": "SELECT grp, events, amount, least FROM totals",
    "named": "SELECT name, events FROM named",
    "best": "SELECT id, amount FROM best",
    "seen": "SELECT count(*) AS ids, sum(times) AS events, max(times) AS most FROM seen",
}


class Load:
    """What was acknowledged, and what SQLite makes of it."""

    def __init__(self, rng):
        self.random, self.next_id, self.tokens = rng, 0, {}
        self.database = sqlite3.connect(":memory:")
        self.database.execute("CREATE TABLE events (id INTEGER, grp INTEGER, amount INTEGER)")
        self.database.execute("CREATE TABLE names (grp INTEGER PRIMARY KEY, name TEXT)")

    def push(self, node, batches):
        for _ in range(batches):
            rows = [{"id": self.next_id + i, "grp": self.random.randrange(40), "amount": self.random.randint(-10_000, 10_000)}
                    for i in range(self.random.randint(1, 200))]
            self.send(node, "events", f"e{self.next_id}", rows)
            self.database.executemany("INSERT INTO events VALUES (:id, :grp, :amount)", rows)
            self.next_id += len(rows)
        group = self.random.randrange(40)
        names = [{"grp": group, "name": f"name {self.next_id}"}]
        self.send(node, "names", f"n{self.next_id}", names)
        self.database.executemany("INSERT OR REPLACE INTO names VALUES (:grp, :name)", names)

    def send(self, node, topic, key, rows):
        answer = until(f"an append to {topic}", 60, lambda: node.append(topic, rows, key=key))
        for part in spelled(topic, answer).split("~")[1:]:
            name, partition, offset = part.rsplit(".", 2)
            self.tokens[name, partition] = max(self.tokens.get((name, partition), 0), int(offset))

    def expected(self):
        totals = "SELECT grp, count(*) AS events, sum(amount) AS amount, min(amount) AS least FROM events GROUP BY grp"
        queries = {
            "totals": totals,
            "named": f"SELECT n.name, t.events FROM ({totals}) t JOIN names n ON n.grp = t.grp",
            "best": "SELECT id, amount FROM events ORDER BY amount DESC, id LIMIT 10",
            "seen": "SELECT count(DISTINCT id), count(*), 1 FROM events",
        }
        return {name: sorted(self.database.execute(text)) for name, text in queries.items()}

    def check(self, node, label):
        token = "f1" + "".join(f"~{t}.{p}.{o}" for (t, p), o in sorted(self.tokens.items()))
        for name, rows in self.expected().items():
            found = until(f"{label}: {name}", 120, lambda name=name: node.sql(QUERIES[name], after=token) or [{}])
            got = sorted(tuple(row.values()) for row in found if row)
            if got != rows:
                sys.exit(f"snapshots: {label}: {name} has {got[:5]} … ({len(got)} rows), not {rows[:5]} … ({len(rows)} rows)")


def damage(folder, epoch, rng):
    """Flips a byte of a worker's file, cuts it, or deletes it."""
    files = sorted(name for name in os.listdir(folder) if f"-{epoch}-" in name)
    path = os.path.join(folder, rng.choice(files))
    way = rng.choice(["flipped", "cut", "deleted"])
    if way == "deleted":
        os.remove(path)
        return way
    with open(path, "r+b") as file:
        size = os.path.getsize(path)
        if way == "cut":
            file.truncate(rng.randrange(size))
        else:
            place = rng.randrange(size)
            file.seek(place)
            byte = file.read(1)[0]
            file.seek(place)
            file.write(bytes([byte ^ 1 << rng.randrange(8)]))
    return way


def heal(node, folder, rng):
    """After a failed check, the next snapshot needs none of the damaged files."""
    epoch = order(node, "snapshots/create")["epoch"]
    damage(folder, epoch, rng)
    status, _, body = node.request("POST", f"/admin/v1/snapshots/{epoch}/verify", timeout=120)
    if status == 200 or "snapshot create" not in str(body):
        sys.exit(f"snapshots: the check of a damaged snapshot answers {status}: {body}")
    if any(line["epoch"] == epoch and "damage" not in line for line in snapshots(node)):
        sys.exit(f"snapshots: the list does not say that the snapshot of epoch {epoch} is damaged")
    epoch = until("a snapshot", 120, lambda: order(node, "snapshots/create"))["epoch"]
    order(node, f"snapshots/{epoch}/verify")
    if any(line["epoch"] == epoch and "damage" in line for line in snapshots(node)):
        sys.exit(f"snapshots: the list calls the snapshot of epoch {epoch} damaged")


def commands(folder, rng):
    """What the CLI shows of snapshots, and how many stay."""
    node = Node(os.path.join(folder, "commands"), os.path.join(folder, "pipeline.sql"), environment={"DATAPRISM_SNAPSHOTS_KEPT": "5"})
    load = Load(rng)
    with watched(node):
        node.start()
        epochs = []
        for _ in range(7):
            load.push(node, 1)
            load.check(node, "before a snapshot")
            epochs.append(json.loads(node.command("snapshot", "create", "--json"))["epoch"])
        kept = [line["epoch"] for line in snapshots(node)]
        # One more stays if a day has just ended.
        if len(kept) not in (5, 6) or kept[-1] != epochs[-1]:
            sys.exit(f"snapshots: of {epochs}, the node keeps {kept}, not the last five")
        shown = node.command("snapshot", "show", epochs[-1])
        covered = [int(line.split()[-1].replace(",", "")) for line in shown.splitlines() if line.strip().startswith("events")]
        if len(covered) != 3 or sum(covered) != load.next_id:
            sys.exit(f"snapshots: {load.next_id} events are covered, but show prints:\n{shown}")
        if json.loads(node.command("verify", "--snapshot", epochs[-1], "--recompute", "--json"))["views"] < 1:
            sys.exit("snapshots: verify --recompute has compared no view")
        node.command("snapshot", "delete", kept[0])
        if kept[0] in [line["epoch"] for line in snapshots(node)]:
            sys.exit(f"snapshots: {kept[0]} is still kept after delete")
        node.kill()
        if "restore" not in (steps := node.start().command("admin", "recovery")):
            sys.exit(f"snapshots: after a start from a snapshot, admin recovery prints:\n{steps}")
        try:
            sys.exit(f"snapshots: show prints a snapshot that is gone:\n{node.command('snapshot', 'show', epochs[0])}")
        except Refused as refusal:
            if "there are those of" not in str(refusal):
                raise


def alone(folder, rounds, rng):
    pipeline = os.path.join(folder, "pipeline.sql")
    with open(pipeline, "w", encoding="utf-8") as file:
        file.write(PIPELINE)
    environment = {"DATAPRISM_SNAPSHOT_INTERVAL": "1", "DATAPRISM_LOG_LEVEL": "info"}
    node = Node(os.path.join(folder, "data"), pipeline, workers=2, environment=environment).start()
    files = os.path.join(node.data, "log", "snapshots")
    load, damaged = Load(rng), 0
    try:
        for number in range(rounds):
            load.push(node, rng.randint(5, 40))
            newest = order(node, "snapshots/create")["epoch"]
            # Later, records are deleted that a replay would need.
            order(node, f"snapshots/{newest}/verify" + ("?recompute=true" if number < rounds // 2 else ""))
            load.push(node, rng.randint(0, 20))
            # At any moment of the next snapshot, which comes after a second.
            time.sleep(rng.random() * 1.2)
            newest = snapshots(node)[-1]["epoch"]
            if number == rounds // 2:
                oldest = snapshots(node)[0]["frontier"]
                for part in oldest.split("~")[1:]:
                    topic, partition, offset = part.split(".")
                    if topic == "events":
                        order(node, f"topics/events/trim?partition={partition}&below={offset}")
            node.kill()
            what = ""
            if number % 3 == 2:
                what = f", the newest snapshot {damage(files, newest, rng)}"
                damaged += 1
            node.workers = rng.randint(1, 3)
            started = time.monotonic()
            node.start(wait=120)
            took = time.monotonic() - started
            load.check(node, f"round {number + 1}")
            print(f"  round {number + 1}: {load.next_id} events right with {node.workers} workers after {took:.2f} s{what}", flush=True)
        if node.stop() != 0:
            sys.exit(f"snapshots: SIGTERM ended the node with {node.process.returncode}")
    finally:
        if node.process and node.process.poll() is None:
            node.kill()
    begun = count(node.log_path, "begins from a snapshot")
    refused = count(node.log_path, "a snapshot cannot be")
    # A byte may have been damaged that a newer snapshot replaced, but not each time.
    if begun < rounds - damaged or damaged and not refused:
        sys.exit(f"snapshots: void: {begun} of {rounds} starts were from a snapshot, {refused} of {damaged} damaged ones were noticed")
    return begun, damaged


def together(folder, rounds, rng):
    """A cluster that is killed as a whole, and comes back with another number of nodes."""
    os.makedirs(folder)
    members = [Member(folder, name, free_port(), f"127.0.0.1:{free_port()}") for name in "abc"]
    for member in members:
        member.environment.update(DATAPRISM_SNAPSHOT_INTERVAL="1", DATAPRISM_LOG_LEVEL="info")
    load, running = Load(rng), []
    try:
        for number in range(rounds + 1):
            running = members[:1 + (number + 1) % 3]
            for member in running:
                member.workers = rng.randint(1, 2)
                member.start(join=None if member is running[0] else running[0].listen)
            # Those that do not come back are removed, and the others share their work.
            until(f"{len(running)} nodes that share the work", 120, lambda: running[0].cluster()["isReady"] and {
                m["name"] for m in running[0].cluster()["members"] if m["vnodes"] > 0} == {m.name for m in running})
            if number == 0:
                pipeline = PIPELINE.replace("TABLE", "TABLE IF NOT EXISTS").replace("VIEW", "VIEW IF NOT EXISTS")
                until("the pipeline", 120, lambda pipeline=pipeline, node=running[0]: node.sql(pipeline))
            else:
                for member in running:
                    load.check(member, f"{len(running)} nodes, round {number}")
                print(f"  {load.next_id} events right on {len(running)} nodes", flush=True)
            load.push(running[-1], rng.randint(5, 30))
            for member in running:
                heal(member, os.path.join(folder, "log", "snapshots"), rng)
            order(running[-1], "snapshots/create")
            load.push(running[0], rng.randint(1, 10))
            for member in running:
                member.kill()
    finally:
        for member in running:
            if member.process.poll() is None:
                member.kill()
    begun = sum(count(member.log_path, "begins from a snapshot") for member in members if os.path.exists(member.log_path))
    if begun < rounds:
        sys.exit(f"snapshots: void: a cluster began only {begun} times from a snapshot in {rounds} rounds")
    return begun


def search(arguments: argparse.Namespace, seed: int) -> None:
    folder = arguments.keep or tempfile.mkdtemp(prefix="dataprism-snapshots-")
    if arguments.keep and arguments.minutes:
        folder = os.path.join(folder, str(seed))
    os.makedirs(folder, exist_ok=True)
    print(f"snapshots: seed {seed}, {arguments.rounds} rounds alone, {arguments.cluster_rounds} of a cluster", flush=True)
    begun, damaged = alone(folder, arguments.rounds, random.Random(seed))
    commands(folder, random.Random(seed))
    others = together(os.path.join(folder, "cluster"), arguments.cluster_rounds, random.Random(seed + 1))
    print(f"snapshots: {begun + others} starts from a snapshot, {damaged} damaged ones passed over, every acknowledged event once")
    if not arguments.keep:
        shutil.rmtree(folder)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=12)
    parser.add_argument("--cluster-rounds", type=int, default=4)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--keep", help="work in this folder and leave it behind")
    pace.add_minutes(parser)
    arguments = parser.parse_args()
    for seed in pace.rounds(1, arguments.minutes, arguments.seed):
        search(arguments, seed)


if __name__ == "__main__":
    main()
