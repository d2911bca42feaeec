#!/usr/bin/env python3
"""How many round trips to Kafka a push needs one after the other, until it is answered and until a query has its row.

  bench/kafka_trips.py [--draw] BINARY…

The tests' broker is behind a relay that delays each answer, so the machine's speed hardly counts. --draw lists the last push's requests.
"""

import contextlib
import os
import queue
import re
import socket
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "chaos"))
import kafka
from node import Node, free_port, watched

TRIP_SECONDS, PUSHES = 0.1, 7
PIPELINE = "CREATE TABLE events (id bigint) WITH (partitions = 1); CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM events"
KINDS = {0: "Produce", 1: "Fetch", 2: "ListOffsets", 3: "Metadata", 24: "AddPartitionsToTxn", 26: "EndTxn"}


def frames(source: socket.socket) -> Iterator[bytes]:
    with contextlib.suppress(OSError), source.makefile("rb") as stream:
        while len(size := stream.read(4)) == 4:
            yield size + stream.read(int.from_bytes(size, "big"))


class Relay:
    def __init__(self, broker: int) -> None:
        self.broker, self.port, self.delay = broker, free_port(), 0.0
        self.requests: list[tuple[float, bytes]] = []
        threading.Thread(target=self.accept, args=(socket.create_server(("127.0.0.1", self.port)),), daemon=True).start()

    def accept(self, listener: socket.socket) -> None:
        while True:
            client, broker, answers = listener.accept()[0], socket.create_connection(("127.0.0.1", self.broker)), queue.SimpleQueue()
            for end in (client, broker):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for work, *ends in [(self.ask, client, broker), (self.hold, broker, answers), (self.answer, answers, client)]:
                threading.Thread(target=work, args=ends, daemon=True).start()

    def ask(self, client: socket.socket, broker: socket.socket) -> None:
        for frame in frames(client):
            self.requests.append((time.monotonic(), frame))
            broker.sendall(frame)

    def hold(self, broker: socket.socket, answers: queue.SimpleQueue) -> None:
        # Clients must not learn the broker's own address.
        addresses = [b"127.0.0.1" + port.to_bytes(4, "big") for port in (self.broker, self.port)]
        for frame in frames(broker):
            answers.put((time.monotonic() + self.delay, frame.replace(*addresses)))

    def answer(self, answers: queue.SimpleQueue, client: socket.socket) -> None:
        with contextlib.suppress(OSError):
            for due, frame in iter(answers.get, None):
                time.sleep(max(0, due - time.monotonic()))
                client.sendall(frame)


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
        rounds = []
        for number in range(1 + PUSHES):
            began = time.monotonic()
            token = node.append("events", [{"id": number}])["token"]
            answered = time.monotonic()
            if (rows := node.sql("SELECT n FROM total", after=token)) != [{"n": number + 1}]:
                sys.exit(f"bench: after {number + 1} pushes, the view has {rows}")
            rounds.append((answered - began, time.monotonic() - began))
            relay.delay = TRIP_SECONDS
    for sent, frame in relay.requests:
        if is_drawn and sent >= began:
            kind = int.from_bytes(frame[4:6], "big")
            print(f"{(sent - began) / TRIP_SECONDS:5.1f} {KINDS.get(kind, kind)}", b" ".join(re.findall(rb"trips\.([a-z_.]+)", frame)).decode())
    answer, row = (statistics.median(seconds) / TRIP_SECONDS for seconds in zip(*rounds[1:], strict=True))
    print(f"{program}: {answer:.1f} round trips to the answer, {row:.1f} to the row")


if __name__ == "__main__":
    for binary in [word for word in sys.argv[1:] if word != "--draw"] or sys.exit(__doc__):
        measure(binary, "--draw" in sys.argv)
