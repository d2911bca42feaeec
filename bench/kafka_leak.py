#!/usr/bin/env python3
"""Memory of a node over half an hour on a broker: bench/kafka_leak.py BINARY [MINUTES [EVENTS_PER_SECOND]].

Two nodes have their log in Kafka, copy a topic of others, and write a view to another one. Each minute the second node is killed and comes back,
so that work moves, and the broker stops and starts. The first node's memory in the end must be within a tenth of what it was after a sixth
of the time, which is five minutes of thirty.
"""

import os
import sys
import tempfile
import threading
import time

from testbed import kafka

PYTHON = os.path.join(kafka.VENV, "bin", "python")
if sys.prefix != kafka.VENV:
    kafka.install()
    os.execve(PYTHON, [PYTHON, os.path.abspath(__file__), *sys.argv[1:]], kafka.environment(DATAPRISM=os.path.abspath(sys.argv[1])))

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from testbed.cluster import Member, until
from testbed.node import Refused, free_port

PIPELINE = """
CREATE TABLE events (id bigint NOT NULL, grp integer, amount bigint) WITH (connector = 'http', partitions = 4);
CREATE SOURCE payments (id bigint, grp integer) WITH (connector = 'kafka', brokers = '{brokers}');
CREATE MATERIALIZED VIEW totals AS SELECT grp, count(*) AS events, sum(amount) AS amount FROM events GROUP BY grp;
CREATE MATERIALIZED VIEW paid AS SELECT grp, count(*) AS payments FROM payments GROUP BY grp;
CREATE SINK totals_out FROM totals WITH (connector = 'kafka', brokers = '{brokers}', topic = 'totals');
"""


def megabytes(pid):
    with open(f"/proc/{pid}/status", encoding="ascii") as handle:
        return next(int(line.split()[1]) for line in handle if line.startswith("VmRSS")) / 1024


class Load(threading.Thread):
    """At most `rate` events and as many payments a second."""

    def __init__(self, member, brokers, rate):
        super().__init__(daemon=True)
        self.member, self.stop, self.taken, self.payments = member, threading.Event(), 0, 0
        self.rate = rate
        self.producer = Producer({"bootstrap.servers": brokers}, logger=kafka.QUIET)

    def run(self):
        while not self.stop.wait(50 / self.rate):
            try:
                self.member.append("events", [{"id": self.taken + i, "grp": i, "amount": i} for i in range(50)], timeout=10)
                self.taken += 50
            except (OSError, Refused):
                pass
            try:
                for i in range(50):
                    self.producer.produce("payments", b'{"id":%d,"grp":%d}' % (self.payments + i, i))
                self.payments += 50
            except BufferError:
                pass
            self.producer.poll(0)


def main():
    minutes = float(sys.argv[2]) if len(sys.argv) > 2 else 30
    with tempfile.TemporaryDirectory(prefix="dataprism-kafka-leak-") as folder:
        broker = kafka.Broker(os.path.join(folder, "broker")).start()
        os.environ["TEST_LOG"] = f"kafka://{broker.address}/leak"
        # Without snapshots, each move would replay a longer log, which this broker sends in one piece.
        os.environ["DATAPRISM_SNAPSHOTS"] = os.path.join(folder, "snapshots")
        admin = AdminClient({"bootstrap.servers": broker.address}, logger=kafka.QUIET)
        for future in admin.create_topics([NewTopic(name, num_partitions=3, replication_factor=1) for name in ("payments", "totals")]).values():
            future.result(20)
        kept, moved = (Member(folder, name, free_port(), f"127.0.0.1:{free_port()}") for name in ("kept", "moved"))
        load = None
        try:
            kept.start()
            until("a node", 60, lambda: kept.cluster()["isReady"])
            kept.sql(PIPELINE.format(brokers=broker.address))
            moved.start(join=kept.listen)
            load = Load(kept, broker.address, float(sys.argv[3]) if len(sys.argv) > 3 else 1000)
            load.start()
            began, found = time.monotonic(), []
            while time.monotonic() - began < minutes * 60:
                time.sleep(min(60, minutes * 10))
                found.append((time.monotonic() - began, megabytes(kept.pid)))
                print(f"  after {found[-1][0] / 60:4.1f} minutes {found[-1][1]:6.0f} MB, {load.taken} events, {load.payments} payments", flush=True)
                moved.kill()
                broker.stop_under(kept.process.send_signal)
                time.sleep(2)
                broker.start()
                moved.start(join=kept.listen)
                until("both nodes to work", 120, lambda: kept.cluster()["isReady"] and all(
                    member["vnodes"] > 0 for member in kept.cluster()["members"]))
            early = next(size for at, size in found if at >= minutes * 10 - 1)
            print(f"\nMemory on Kafka: {early:.0f} MB after {minutes / 6:.1f} minutes, {found[-1][1]:.0f} MB after {minutes:.0f}: "
                  f"{100 * (found[-1][1] / early - 1):+.0f} % (to reach: under +10 %)")
        finally:
            if load:
                load.stop.set()
            for member in (kept, moved):
                if member.process and member.process.poll() is None:
                    member.kill()
            broker.stop()


if __name__ == "__main__":
    main()
