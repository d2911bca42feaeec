"""A relay in front of one Kafka broker on loopback. It notes requests, and can delay answers and lose records."""

import contextlib
import queue
import socket
import threading
import time
from collections.abc import Iterator

from testbed.node import free_port

PRODUCE = bytes(2)


def frames(source: socket.socket) -> Iterator[bytes]:
    with contextlib.suppress(OSError), source.makefile("rb") as stream:
        while len(size := stream.read(4)) == 4:
            yield size + stream.read(int.from_bytes(size, "big"))


class Relay:
    def __init__(self, broker: int) -> None:
        self.broker, self.port, self.delay = broker, free_port(), 0.0
        self.requests: list[tuple[float, bytes]] = []
        # Records for a topic with this text in its name never reach the broker.
        self.lost: bytes | None = None
        threading.Thread(target=self.accept, args=(socket.create_server(("127.0.0.1", self.port)),), daemon=True).start()

    def accept(self, listener: socket.socket) -> None:
        while True:
            client, broker, answers = listener.accept()[0], socket.socket(), queue.SimpleQueue()
            broker.connect_ex(("127.0.0.1", self.broker))
            for end in (client, broker):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for work, *ends in [(self.ask, client, broker), (self.hold, broker, answers), (self.answer, answers, client)]:
                threading.Thread(target=work, args=ends, daemon=True).start()

    def ask(self, client: socket.socket, broker: socket.socket) -> None:
        with contextlib.suppress(OSError):
            for frame in frames(client):
                self.requests.append((time.monotonic(), frame))
                if not (self.lost and frame[4:6] == PRODUCE and self.lost in frame):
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
