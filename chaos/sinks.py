#!/usr/bin/env python3
"""Sinks under kill -9: what goes out is what the views have, each change once and in order.

  chaos/sinks.py [--rounds 10] [--nodes 1] [--kafka] [--seed N] [--keep DIR]

Each round pushes events, kills the node that writes the sinks at a seeded moment, some rounds also while it recovers, and starts it again.
The server that an http sink posts to refuses some requests, loses some answers, and is away in some rounds: the views must go on meanwhile.
After a round the files and the requests must add up to the views. In files every event is there once, and of each group every count is
larger than the one before. A request that comes again has the same bytes as before.

With --kafka, the log is in Kafka, and two sinks write there, too. A reader of committed records must find every event once, and the counts in
their order. In some rounds the broker stands still for a while, and in some it is stopped and started again. 25 rounds have about 50 faults.
KAFKA_BROKERS names brokers of yours (see testbed/kafka.py). One of these only stands still, until others lead its partitions.
"""

import argparse
import csv
import http.server
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

if "--kafka" in sys.argv:
    from testbed import kafka

    PYTHON = os.path.join(kafka.VENV, "bin", "python")
    if sys.prefix != kafka.VENV:
        kafka.install()
        os.execve(PYTHON, [PYTHON, os.path.abspath(__file__), *sys.argv[1:]], kafka.environment())
    from confluent_kafka import Consumer, TopicPartition
    from confluent_kafka.admin import AdminClient, NewTopic
from testbed import pace
from testbed.cluster import Member
from testbed.node import Node, Refused, binary, free_port, log_of
from testbed.pace import PATIENCE_SECONDS, polls

PIPELINE = """
CREATE TABLE events (id bigint NOT NULL, grp integer, amount bigint) WITH (connector = 'http', partitions = 3);
CREATE MATERIALIZED VIEW totals AS SELECT grp, count(*) AS events, sum(amount) AS amount FROM events GROUP BY grp;
CREATE SINK all_events FROM events WITH (connector = 'file', path = '{folder}', format = 'csv', interval = '30 milliseconds');
CREATE SINK totals_files FROM totals WITH (connector = 'file', path = '{folder}', interval = '10 milliseconds');
CREATE SINK totals_posts FROM totals WITH (connector = 'http', url = 'http://127.0.0.1:{port}/totals', interval = '0 s', batch_rows = 5);
"""

KAFKA = """
CREATE SINK all_events_kafka FROM events WITH (connector = 'kafka', brokers = '{brokers}', topic = '{prefix}all_events', interval = '30 milliseconds');
CREATE SINK totals_kafka FROM totals WITH (connector = 'kafka', brokers = '{brokers}', topic = '{prefix}totals', interval = '10 milliseconds');
"""


def until(what, seconds, test):
    last = None
    for _ in polls(seconds):
        try:
            last = test()
            if last is True:
                return
        except (OSError, Refused) as error:
            last = error
    sys.exit(f"sinks: {what} did not happen within {seconds} s; last: {last}")


class Target:
    """A server that an http sink posts to. It is not always kind."""

    def __init__(self, seed):
        self.port, self.random, self.requests, self.order, self.repeated = free_port(), random.Random(seed), {}, [], 0
        self.lock, self.server = threading.Lock(), None
        self.come()

    def come(self):
        target = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                body = self.rfile.read(int(self.headers["Content-Length"]))
                with target.lock:
                    fate = target.random.random()
                    if fate > 0.1:
                        target.take(self.headers["Idempotency-Key"], body)
                    status = 503 if fate < 0.2 else 204
                self.send_response(status)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", self.port), Handler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def leave(self):
        self.server.shutdown()
        self.server.server_close()

    def take(self, key, body):
        if key in self.requests:
            self.repeated += 1
            if self.requests[key] != body:
                sys.stderr.write(f"sinks: request {key} came again with other rows: {self.requests[key]!r}, then {body!r}\n")
                os._exit(1)
            return
        self.requests[key] = body
        self.order.append(key)

    def lines(self):
        with self.lock:
            return [line for key in self.order for line in self.requests[key].decode().splitlines()]


class Topic:
    """What a reader of committed records finds in a topic."""

    PARTITIONS = 3

    def __init__(self, broker, name):
        brokers, name = broker.address, broker.prefix + name
        admin = AdminClient({"bootstrap.servers": brokers})
        admin.create_topics([NewTopic(name, num_partitions=self.PARTITIONS, replication_factor=broker.replicas)])[name].result(PATIENCE_SECONDS)
        self.consumer, self.values = Consumer({"bootstrap.servers": brokers, "group.id": "test", "enable.auto.commit": False,
                                               "isolation.level": "read_committed"}, logger=kafka.QUIET), []
        self.consumer.assign([TopicPartition(name, number, 0) for number in range(self.PARTITIONS)])

    def lines(self):
        while messages := self.consumer.consume(1000, timeout=0.3):
            for message in messages:
                if message.error():
                    # The broker was away. The records behind this do not come again.
                    continue
                if message.value() is None:
                    sys.exit(f"sinks: a group went from the topic: {message.key()}")
                self.values.append(message.value().decode())
        return self.values


def disturb(broker, nodes, number, rng):
    """Stops the broker in some rounds, and lets it stand still in others. Returns the thread that brings it back."""
    if not broker.can_pause:
        return None
    if number % 3 == 0 and broker.is_own:
        broker.stop_under(nodes.signal)
        back = threading.Timer(rng.uniform(0, 4), broker.start)
    elif number % 3 != 1:
        broker.pause()
        back = threading.Timer(rng.uniform(0.5, 8) if number % 3 else rng.uniform(12, 20), broker.resume)
    else:
        return None
    back.start()
    return back


class Alone:
    def __init__(self, folder, pipeline):
        path = os.path.join(folder, "pipeline.sql")
        with open(path, "w", encoding="utf-8") as handle:
            handle.write(pipeline)
        self.node = Node(os.path.join(folder, "data"), path, environment={"DATAPRISM_LOG": log_of(os.path.join(folder, "data"))}).start()

    def any(self):
        return self.node

    def kill(self):
        self.node.kill()

    def signal(self, number):
        self.node.process.send_signal(number)

    def start(self, wait=True):
        self.node.start(wait=120 if wait else 0)

    def end(self):
        if self.node.process.poll() is None and self.node.stop() != 0:
            sys.exit(f"sinks: SIGTERM ended the node with {self.node.process.returncode}")


class Several:
    """A cluster. The node that is killed is the coordinator, which writes the sinks."""

    def __init__(self, folder, pipeline, nodes, rng):
        self.rng, self.victim = rng, None
        self.up = subprocess.Popen([binary(), "cluster", "up", "--nodes", str(nodes), "--workers", "1", "--http", str(free_port()),
                                    "--data", folder, "--log", log_of(folder), "--json"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                   env=dict(os.environ, SWIFT_BACKTRACE="enable=no"))
        self.members = [Member(folder, entry["name"], int(entry["http"].rsplit(":", 1)[1]), entry["listen"], entry["pid"])
                        for entry in json.loads(self.up.stdout.readline())["nodes"]]
        self.members[-1].sql(pipeline)

    def any(self):
        return self.rng.choice([member for member in self.members if member is not self.victim])

    def kill(self):
        name = []
        until("a status", 60, lambda: bool(name.append(self.any().cluster().get("coordinator")) or name[-1]))
        self.victim = next(member for member in self.members if member.name == name[-1])
        self.victim.kill()

    def signal(self, number):
        for member in self.members:
            os.kill(member.pid, number)

    def start(self, wait=True):
        self.victim.start(join=self.any().listen)
        if wait:
            until("the node to be ready", 120, lambda: self.victim.cluster()["isReady"])
        self.victim = None

    def end(self):
        for member in self.members:
            try:
                os.kill(member.pid, signal.SIGKILL)
            except ProcessLookupError:
                pass
        self.up.send_signal(signal.SIGTERM)
        self.up.wait(30)


class Pusher(threading.Thread):
    """Pushes batches until told to stop; one whose outcome is unknown goes out again with its key."""

    def __init__(self, nodes, first, seed):
        super().__init__(daemon=True)
        self.nodes, self.next, self.random = nodes, first, random.Random(seed)
        self.stop, self.tokens, self.failure = threading.Event(), [], None

    def run(self):
        while not self.stop.is_set():
            rows = [{"id": self.next + i, "grp": (self.next + i) % 13, "amount": self.random.randint(-9, 9)}
                    for i in range(self.random.randint(1, 40))]
            key = f"{self.next}"
            self.next += len(rows)
            for _ in polls():
                try:
                    self.tokens.append(self.nodes.any().append("events", rows, key=key, timeout=10)["token"])
                    break
                except (OSError, Refused) as error:
                    last = error
            else:
                self.failure = last
                return
            time.sleep(0.005)


def files(folder, sink):
    for name in sorted(os.listdir(folder)):
        if name.startswith(sink + "-"):
            with open(os.path.join(folder, name), encoding="utf-8", newline="") as handle:
                yield name, handle.read()


def event_ids(folder):
    return [int(row["id"]) for _, text in files(folder, "all_events") for row in csv.DictReader(text.splitlines())]


def replayed(lines, what):
    """The rows that changes add up to. Counts only grow, so one that does not came twice or late."""
    rows = {}
    for line in lines:
        row = json.loads(line)
        if row.get("_deleted"):
            sys.exit(f"sinks: {what}: a group went: {line}")
        before = rows.get(row["grp"], {"events": 0})
        if row["events"] <= before["events"]:
            sys.exit(f"sinks: {what}: {line} came after {before}")
        rows[row["grp"]] = row
    return sorted((row["grp"], row["events"], row["amount"]) for row in rows.values())


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--kafka", action="store_true", help="keep the log in Kafka, and write there, too")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--keep", help="work in this folder and leave it behind")
    pace.add_minutes(parser)
    arguments = parser.parse_args()
    rng = random.Random(arguments.seed)
    folder = arguments.keep or tempfile.mkdtemp(prefix="dataprism-sinks-")
    out = os.path.join(folder, "out")
    os.makedirs(out, exist_ok=True)
    print(f"sinks: seed {arguments.seed}, {arguments.nodes} nodes", flush=True)
    target = Target(rng.random())
    pipeline, topics, broker = PIPELINE.format(folder=out, port=target.port), [], None
    if arguments.kafka:
        broker = kafka.brokers(os.path.join(folder, "broker"))
        os.environ["TEST_LOG"] = broker.log("sinks")
        pipeline += KAFKA.format(brokers=broker.address, prefix=broker.prefix)
        topics = [Topic(broker, "all_events"), Topic(broker, "totals")]
    nodes = Alone(folder, pipeline) if arguments.nodes == 1 else Several(folder, pipeline, arguments.nodes, rng)
    first, kills, disturbances = 0, 0, 0
    try:
        for number in pace.rounds(arguments.rounds, arguments.minutes):
            is_away = number % 3 == 1
            if is_away:
                target.leave()
            pusher = Pusher(nodes, first, rng.random())
            pusher.start()
            time.sleep(rng.uniform(0.1, 1.5))
            back = disturb(broker, nodes, number, rng) if broker else None
            disturbances += back is not None
            for again in range(1 + (rng.random() < 0.5)):
                nodes.kill()
                kills += 1
                nodes.start(wait=again == 1)
                time.sleep(rng.uniform(0, 0.4))
            if back:
                back.join()
            time.sleep(0.3)
            pusher.stop.set()
            pusher.join(150)
            if pusher.failure or pusher.is_alive():
                sys.exit(f"sinks: a push does not go through: {pusher.failure}")
            first = pusher.next
            view = []

            def read():
                view[:] = sorted((row["grp"], row["events"], row["amount"]) for row in
                                 nodes.any().sql("SELECT grp, events, amount FROM totals", after=pusher.tokens[-1]))
                return sum(events for _, events, _ in view) == first or view

            # Also while the target is away.
            until("all events to be in the view", 120, read)
            if is_away:
                target.come()

            def events(ids):
                if len(ids) != len(set(ids)):
                    sys.exit(f"sinks: events came twice: {sorted(i for i in set(ids) if ids.count(i) > 1)[:5]}; data in {folder}")
                return sorted(ids) == list(range(first)) or f"{len(ids)} of {first}"

            until("all events to be in files", 120, lambda: events(event_ids(out)))
            until("the files to add up to the view", 120, lambda: replayed(
                (line for _, text in files(out, "totals_files") for line in text.splitlines()), "files") == view)
            until("the requests to add up to the view", 120, lambda: replayed(target.lines(), "requests") == view)
            if topics:
                until("all events to be in the topic", 120, lambda: events([json.loads(line)["id"] for line in topics[0].lines()]))
                until("the topic to add up to the view", 120, lambda: replayed(topics[1].lines(), "records") == view)
            print(f"  round {number + 1}: {first} events, {len(os.listdir(out))} files, {len(target.order)} requests"
                  f"{', the server was away' if is_away else ''}", flush=True)
    finally:
        nodes.end()
        if broker:
            broker.stop()
    print(f"sinks: {kills} kills, {disturbances} times without a broker, {first} events: each in a file once; {target.repeated} requests came again, all as before")
    if not arguments.keep:
        shutil.rmtree(folder)


if __name__ == "__main__":
    main()
