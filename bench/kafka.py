#!/usr/bin/env python3
"""Kafka's topics as sources and as the log, beside kcat and librdkafka alone, on the same brokers in the same run.

  KAFKA_BROKERS=host:port,… bench/kafka.py BINARY [EVENTS [PART…]]

Without KAFKA_BROKERS, it runs on the tests' broker. A topic has EVENTS records of 100 bytes (default 4 million) in 2 partitions. The parts:

  place    a node reads the topic in place, until a view has all records
  log      the same, with the log in Kafka and the topic as a table's own
  copy     a source copies the topic to a log in Kafka
  append   LogStress, which lies beside the binary, appends as many records in transactions, with 256 appends of 1 000 under way
  latency  the time from a push to an answer that covers it, at 5 000 events a second, on both kinds of log
  row      the same for lone pushes, 20 ms apart, beside one acknowledged produce and its fetch by librdkafka alone

The first three count the processor's time from the start of the process. They take turns three times with kcat, which prints the records to /dev/null.
"""

import http.client
import json
import os
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
from testbed import kafka
from testbed.node import Node

PIPELINE = """
CREATE TABLE events (id bigint, k integer, name text, price double precision) WITH ({options});
CREATE MATERIALIZED VIEW totals AS SELECT k, count(*) AS events, sum(price) AS price FROM events GROUP BY k;
"""
READS = {"place": "read in place", "log": "read from a log in Kafka", "copy": "copied to a log in Kafka"}
ROUNDS = int(os.environ.get("ROUNDS", "3"))
PARTITIONS = "2"
PUSHES = 40


def measured(work: Callable[[], object]) -> tuple[float, float]:
    """The seconds that it takes, and those of the processor that its processes use."""
    def used() -> float:
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])

    started, before = time.monotonic(), used()
    work()
    return time.monotonic() - started, used() - before


def run(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=600).stdout


class Bench:
    def __init__(self, folder: str, broker: kafka.Broker | kafka.Brokers, events: int) -> None:
        self.folder, self.broker, self.events = folder, broker, events
        self.alone = os.path.join(folder, "alone")
        run("cc", "-O2", "-o", self.alone, os.path.join(ROOT, "bench", "peers", "kafka.c"), "-lrdkafka")

    def log(self, name: str) -> str:
        # The tests' broker answers a fetch with all that it has.
        return self.broker.log(name) + ("?receive.message.max.bytes=1000000000" if self.broker.is_own else "")

    def node(self, options: str, log: str | None) -> Node:
        """In a new folder, which has no snapshot. So it reads all records."""
        folder = tempfile.mkdtemp(dir=self.folder)
        with open(pipeline := os.path.join(folder, "pipeline.sql"), "w", encoding="utf-8") as handle:
            handle.write(PIPELINE.format(options=options))
        return Node(os.path.join(folder, "data"), pipeline, environment={"DATAPRISM_LOG": self.log(log)} if log else {})

    def table(self, log: str) -> Node:
        return self.node(f"connector = 'http', partitions = {PARTITIONS}", log)

    def fill(self, log: str) -> tuple[str, float]:
        """Writes the topic of a log's table with librdkafka alone. Returns its name, and the seconds."""
        self.table(log).start().stop()
        topic = f"{self.broker.prefix}{log}.events"
        return topic, measured(lambda: run(self.alone, "produce", self.broker.address, topic, PARTITIONS, str(self.events)))[0]

    def count(self, node: Node) -> None:
        node.start(wait=600)
        try:
            while int(node.sql("SELECT sum(events) AS n FROM totals", timeout=600)[0]["n"] or 0) != self.events:
                time.sleep(0.1)
        finally:
            node.kill()

    def read(self, parts: list[str]) -> None:
        topic, _ = self.fill("read")
        source = f"connector = 'kafka', brokers = '{self.broker.address}', topic = '{topic}'"
        ways: dict[str, Callable[[int], object]] = {
            "kcat": lambda _: subprocess.run(["kcat", "-Cqe", "-b", self.broker.address, "-t", topic, "-X", "receive.message.max.bytes=1000000000"],
                                             check=True, stdout=subprocess.DEVNULL, timeout=600),
            "place": lambda _: self.count(self.node(source + ", storage = 'virtual'", None)),
            "log": lambda _: self.count(self.table("read")),
            "copy": lambda number: self.count(self.node(f"{source}, partitions = {PARTITIONS}", f"copy{number}")),
        }
        found: dict[str, list[tuple[float, float]]] = {name: [] for name in ["kcat", *parts]}
        for number in range(ROUNDS):
            for name, rounds in found.items():
                rounds.append(measured(lambda name=name, number=number: ways[name](number)))
        for name, rounds in found.items():
            seconds, used = (statistics.median(part) for part in zip(*rounds, strict=True))
            ratios = sorted(alone[1] / own[1] for alone, own in zip(found["kcat"], rounds, strict=True))
            beside = f": {statistics.median(ratios):.2f} of kcat ({ratios[0]:.2f} to {ratios[-1]:.2f})" if name in READS else ""
            print(f"{READS.get(name, name)}: {self.events / seconds:,.0f} records/s, {self.events / used:,.0f} for each core-second{beside}",
                  flush=True)

    def append(self) -> None:
        for number in range(ROUNDS):
            written = self.events / self.fill(f"plain{number}")[1]
            words = run(os.path.join(os.path.dirname(sys.argv[1]), "LogStress"), "bench", "append", self.log(f"append{number}"),
                        "--records", str(self.events), "--in-flight", "256").split()
            appended = int(words[words.index("records_per_second") + 1])
            print(f"librdkafka alone wrote {written:,.0f} records/s, Dataprism appended {appended:,}: {appended / written:.2f}", flush=True)

    def latency(self) -> None:
        for name, log in [("the embedded log", {}), ("a log in Kafka", {"DATAPRISM_LOG": self.log("latency")})]:
            print(f"\nOn {name}:", end="", flush=True)
            subprocess.run([os.path.join(ROOT, "bench", "latency.py"), sys.argv[1]], check=True,
                           env=os.environ | log | {"LATENCY_RATE": "5000"})

    def row(self) -> None:
        self.table("echo").start().stop()
        node = self.table("row").start()
        connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=60)

        def post(path: str, body: bytes) -> dict:
            connection.request("POST", path, body)
            return json.loads(connection.getresponse().read())

        def push(count: int) -> tuple[float, float]:
            time.sleep(0.02)
            began = time.monotonic()
            token = post("/topics/events/records", b'{"id":1,"k":1}')["token"]
            answered = time.monotonic()
            if (row := post(f"/sql?after={token}", b"SELECT events FROM totals WHERE k = 1")) != {"events": count}:
                sys.exit(f"bench: after {count} pushes, the view has {row}")
            return answered - began, time.monotonic() - began

        try:
            for number in range(ROUNDS):
                times = run(self.alone, "echo", self.broker.address, f"{self.broker.prefix}echo.events", "1", str(PUSHES))
                alone = statistics.median(map(float, times.split()))
                answer, row = map(statistics.median, zip(*(push(number * PUSHES + 1 + step) for step in range(PUSHES)), strict=True))
                print(f"p50: librdkafka alone {alone * 1e3:.1f} ms, a push's answer {answer * 1e3:.1f} ms, its row {row * 1e3:.1f} ms: "
                      f"{row / alone:.1f} times as long", flush=True)
        finally:
            node.kill()


def main() -> None:
    known = [*READS, "append", "latency", "row"]
    parts = sys.argv[3:] or known
    if len(sys.argv) < 2 or set(parts) - set(known):
        sys.exit(__doc__)
    os.environ.update(kafka.environment(DATAPRISM=sys.argv[1], NO_AUTOSAVE="1"))
    with tempfile.TemporaryDirectory(prefix="dataprism-kafka-bench-") as folder:
        broker = kafka.brokers(os.path.join(folder, "broker"))
        try:
            bench = Bench(folder, broker, int(sys.argv[2]) if len(sys.argv) > 2 else 4_000_000)
            if reads := [part for part in parts if part in READS]:
                bench.read(reads)
            if "append" in parts:
                bench.append()
            if "latency" in parts:
                bench.latency()
            if "row" in parts:
                bench.row()
        finally:
            broker.stop()


if __name__ == "__main__":
    main()
