#!/usr/bin/env python3
"""Random histories from topics to topics: keys, tombstones, added partitions, expiry, seeks, restores, and killed nodes and brokers.

Each key's output must be complete, once, and in order. KAFKA_BROKERS names real brokers. KAFKA_RESTART is a command that kills one of them
and starts it again.
"""

import argparse
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict

from testbed import kafka

PYTHON = os.path.join(kafka.VENV, "bin", "python")
if sys.prefix != kafka.VENV:
    kafka.install()
    os.execve(PYTHON, [PYTHON, os.path.abspath(__file__), *sys.argv[1:]], kafka.environment())

from testbed import pace
from testbed.cluster import Member, until
from testbed.node import free_port
from testbed.topic_client import Topics

PATIENCE = pace.PATIENCE_SECONDS


class History:
    def __init__(self, seed: int, brokers: kafka.Broker | kafka.Brokers, folder: str) -> None:
        self.random, self.brokers, self.folder, self.seed = random.Random(seed), brokers, folder, seed
        self.topics = Topics(brokers, f"{seed}-")
        self.size, self.is_in_kafka = self.random.choice([1, 1, 2]), self.random.random() < 0.7
        self.nodes: list[Member] = []
        self.lives = 0
        # By partition: the events that it has, and those that the source is to read.
        self.stored: dict[int, list[dict]] = defaultdict(list)
        self.events: dict[int, list[dict]] = defaultdict(list)
        self.accounts: dict[int, int] = {}
        self.version = 0
        self.clicks: Counter[int] = Counter()

    def site(self) -> list[str]:
        """Chooses a new log, and returns its flags."""
        self.lives += 1
        home = f"{self.folder}/{self.lives}"
        os.makedirs(home + "/snapshots")
        os.environ["TEST_LOG"] = self.brokers.log(f"{self.seed}-log{self.lives}") if self.is_in_kafka else f"embedded:{home}/log"
        self.nodes = [Member(home, f"n{number}", free_port(), f"127.0.0.1:{free_port()}" if self.size > 1 else None) for number in range(self.size)]
        for node in self.nodes:
            node.extra, node.workers = ["--snapshots", home + "/snapshots"], self.random.randint(1, 3)
        return ["--log", os.environ["TEST_LOG"], "--data", self.nodes[0].data, *self.nodes[0].extra]

    def sql(self, text: str) -> list[dict]:
        return until(text, PATIENCE, lambda: [self.nodes[0].sql(text)])[0]

    def start(self) -> None:
        for node in self.nodes:
            node.start()
        for node in self.nodes:
            node.wait_ready()

    def stop(self) -> None:
        for node in self.nodes:
            if node.process and node.process.poll() is None:
                node.kill()

    def begin(self) -> None:
        for name in ("events", "accounts", "clicks"):
            self.topics.create(name, self.random.randint(1, 3))
            self.topics.create(name + "-out", 2)
        self.flags = self.site()
        self.start()
        bus, tasks = self.topics.options, f"tasks = {self.random.randint(1, self.size)}"
        self.sql(f"""
            CREATE SOURCE events (parcel int, step int, part int) WITH ({bus("events")}, key_column = 'parcel', partition_column = 'part', {tasks});
            CREATE MATERIALIZED VIEW real_events AS SELECT * FROM events WHERE step > 0;
            CREATE SINK events_out FROM real_events WITH ({bus("events-out")}, key_columns = 'parcel', {tasks});
            CREATE SOURCE accounts (id bigint PRIMARY KEY, version int) WITH ({bus("accounts")}, key_format = 'java', {tasks});
            CREATE SINK accounts_out FROM accounts WITH ({bus("accounts-out")}, key_format = 'java', {tasks});
            CREATE SOURCE clicks (page int) WITH ({bus("clicks")}, storage = 'virtual');
            CREATE MATERIALIZED VIEW pages AS SELECT page::bigint, count(*) AS version FROM clicks GROUP BY 1;
            CREATE SINK clicks_out FROM pages WITH ({bus("clicks-out")}, key_format = 'java')""")

    def send(self) -> None:
        keys = [self.random.randrange(20) for _ in range(self.random.choice([1, 30, 30, 3000]))]
        self.topics.send("clicks", [(str(key), {"page": key}) for key in keys])
        self.clicks.update(keys)
        changes = []
        for key in keys:
            self.version += 1
            self.accounts[key] = self.version
            if self.random.random() < 0.2:
                del self.accounts[key]
            changes.append((key.to_bytes(8, "big"), {"version": self.version} if key in self.accounts else None))
        self.topics.send("accounts", changes)
        # Equal events are common.
        for sent in self.topics.send("events", [(str(key), {"step": self.random.randrange(5)}) for key in keys]):
            event = json.loads(sent.value()) | {"parcel": int(sent.key()), "part": sent.partition()}
            self.stored[sent.partition()].append(event)
            self.events[sent.partition()].append(event)

    def grow(self) -> None:
        self.topics.grow(self.random.choice(["events", "accounts"]))

    def kill_node(self) -> None:
        self.send()
        time.sleep(self.random.random() * 0.15)
        node = self.random.choice(self.nodes)
        node.kill()
        for _ in range(self.random.randrange(3)):
            self.random.choice([self.send, self.send, self.grow])()
        node.start().wait_ready()

    def kill_broker(self) -> None:
        self.send()
        subprocess.run(os.environ["KAFKA_RESTART"], shell=True, check=True)

    def offsets(self, source: str) -> dict[int, int]:
        return {row["partition"]: row["offset"] for row in self.sql(f"SHOW OFFSETS FROM {source}") if row["offset"]}

    def snapshot(self) -> None:
        self.check()
        until("a snapshot", PATIENCE, lambda: self.nodes[0].command("snapshot", "create"))

    def expire(self) -> None:
        self.snapshot()
        self.topics.expire("clicks", {partition: self.random.randint(0, end) for partition, end in self.offsets("clicks").items()})

    def seek(self) -> None:
        until("the last offsets", PATIENCE, lambda: self.offsets("events") == {number: len(own) for number, own in self.stored.items()})
        partition = self.random.choice(sorted(self.stored))
        offset = self.random.randrange(len(self.stored[partition]))
        self.sql("ALTER SOURCE events PAUSE")
        self.sql(f"ALTER SOURCE events SET (start = '{partition}:{offset}')")
        self.sql("ALTER SOURCE events RESUME")
        self.events[partition] += self.stored[partition][offset:]
        until("the events once more", PATIENCE, lambda: self.sql("SELECT count(*) FROM events") == [{"count": sum(map(len, self.events.values()))}])

    def restore(self) -> None:
        """What arrives after the backup is only in the topics."""
        self.snapshot()
        self.stop()
        place = f"{self.folder}/backup{self.lives}"
        self.nodes[0].command("backup", "create", place, *["--records"] * self.is_in_kafka, *self.flags)
        self.send()
        self.flags = self.site()
        self.nodes[0].command("backup", "restore", place, *self.flags)
        self.nodes[0].command("backup", "resume", *self.flags)
        self.start()

    def has_all_events(self) -> bool:
        wanted, found = defaultdict(list), defaultdict(list)
        for event in (event for own in self.events.values() for event in own if event["step"] > 0):
            wanted[event["parcel"], event["part"]].append(event)
        for record in self.topics.read("events-out"):
            event = json.loads(record.value())
            found[int(record.key()), event["part"]].append(event)
        for key, own in found.items():
            if own != wanted[key][:len(own)]:
                sys.exit(f"the {len(own)} events of {key} are not the first of its {len(wanted[key])}")
        return found == wanted

    def rows(self, topic: str) -> dict[int, int]:
        last: dict[int, int] = {}
        rows: dict[int, int] = {}
        for record in self.topics.read(topic):
            key, version = int.from_bytes(record.key(), "big"), record.value() and json.loads(record.value())["version"]
            if version is None and rows.pop(key, None) is None:
                sys.exit(f"in {topic}, key {key} is deleted twice")
            if version is not None:
                if version <= last.get(key, 0):
                    sys.exit(f"in {topic}, key {key} has version {version} after {last[key]}")
                rows[key] = last[key] = version
        return rows

    def check(self) -> None:
        until("all events", PATIENCE, self.has_all_events)
        until("all accounts", PATIENCE, lambda: self.rows("accounts-out") == self.accounts)
        until("all clicks", PATIENCE, lambda: self.rows("clicks-out") == self.clicks)

    def run(self, count: int) -> list[str]:
        weights = {"send": 8, "grow": 2, "kill_node": 4, "snapshot": 1, "expire": 2, "seek": 2, "restore": 1, "kill_broker": "KAFKA_RESTART" in os.environ}
        steps = self.random.choices(list(weights), list(weights.values()), k=count)
        print(f"seed {self.seed}, {self.size} nodes, the log {'in Kafka' if self.is_in_kafka else 'embedded'}:", end=" ")
        try:
            for step in ["begin", "send", *steps, "check"]:
                print(step, end=" ", flush=True)
                getattr(self, step)()
        finally:
            print()
            self.stop()
        return steps


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--steps", type=int, default=20, help="of each history")
    pace.add_minutes(parser)
    given, done = parser.parse_args(), Counter[str]()
    for seed in pace.rounds(1, given.minutes, given.seed):
        folder = tempfile.mkdtemp(prefix=f"topics-{seed}-")
        print(f"the logs are in {folder}")
        brokers = kafka.brokers(folder + "/broker")
        done.update(History(seed, brokers, folder).run(given.steps))
        brokers.stop()
        shutil.rmtree(folder)
    print("all outputs are right after", ", ".join(f"{count} of {step}" for step, count in done.most_common()))


if __name__ == "__main__":
    main()
