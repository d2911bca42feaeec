#!/usr/bin/env python3
"""How many round trips to Kafka a push needs one after the other, until it is answered, until a query has its row, and until a sink commits it.
The copy of a source takes the same requests as a push.

  bench/kafka_trips.py [--draw] BINARY…

The tests' broker is behind a relay that delays each answer, so the machine's speed hardly counts. --draw lists the last push's requests.
"""

import contextlib
import os
import re
import statistics
import sys
import tempfile
import time
from pathlib import Path

from testbed import kafka
from testbed.kafka_relay import Relay
from testbed.node import Node, watched
from testbed.pace import polls

TRIP_SECONDS, PUSHES = 0.1, 7
PIPELINE = "CREATE TABLE events (id bigint) WITH (partitions = 1); CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM events"
KINDS = {0: "Produce", 1: "Fetch", 2: "ListOffsets", 3: "Metadata", 24: "AddPartitionsToTxn", 26: "EndTxn"}


def commit_of_sink(relay: Relay, since: float) -> float:
    """When the sink's next commit is answered."""
    for _ in polls():
        for sent, frame in relay.requests:
            if sent > since and KINDS.get(frame[5]) == "EndTxn" and b"dataprism.sink.onward" in frame and b"trips." not in frame:
                return sent + relay.delay
    sys.exit("bench: the sink commits nothing")


def measure(program: str, is_drawn: bool) -> None:
    os.environ.update(kafka.environment(DATAPRISM=program))
    with tempfile.TemporaryDirectory(prefix="dataprism-trips-") as folder, contextlib.ExitStack() as stack:
        broker = kafka.Broker(f"{folder}/broker").start()
        stack.callback(broker.stop)
        relay = Relay(broker.port)
        Path(folder, "pipeline.sql").write_text(PIPELINE, encoding="utf-8")
        node = Node(f"{folder}/data", f"{folder}/pipeline.sql", environment={"DATAPRISM_LOG": f"kafka://127.0.0.1:{relay.port}/trips"})
        stack.enter_context(watched(node))
        node.start()
        node.sql("CREATE TABLE sent (n bigint) WITH (partitions = 1); DROP TABLE sent")  # Its topic stays, for the sink.
        node.sql(f"CREATE SINK onward FROM total WITH (connector = 'kafka', brokers = '127.0.0.1:{relay.port}', topic = 'trips.sent')")
        rounds = []
        for number in range(1 + PUSHES):
            began = time.monotonic()
            token = node.append("events", [{"id": number}])["token"]
            answered = time.monotonic()
            if (rows := node.sql("SELECT n FROM total", after=token)) != [{"n": number + 1}]:
                sys.exit(f"bench: after {number + 1} pushes, the view has {rows}")
            shown = time.monotonic()
            rounds.append((answered - began, shown - began, commit_of_sink(relay, began) - began))
            time.sleep(1)
            relay.delay = TRIP_SECONDS
    for sent, frame in relay.requests:
        if is_drawn and sent >= began:
            kind = int.from_bytes(frame[4:6], "big")
            print(f"{(sent - began) / TRIP_SECONDS:5.1f} {KINDS.get(kind, kind)}", b" ".join(re.findall(rb"trips\.([a-z_.]+)", frame)).decode())
    answer, row, sink = (statistics.median(seconds) / TRIP_SECONDS for seconds in zip(*rounds[1:], strict=True))
    print(f"{program}: {answer:.1f} round trips to the answer, {row:.1f} to the row, {sink:.1f} to the commit of the sink")


if __name__ == "__main__":
    for binary in [word for word in sys.argv[1:] if word != "--draw"] or sys.exit(__doc__):
        measure(binary, "--draw" in sys.argv)
