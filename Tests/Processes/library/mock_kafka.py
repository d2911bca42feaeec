"""librdkafka's mock cluster in the test's process. Its first broker can play one that is behind, or has lost records."""

import contextlib
import ctypes
import json
import os
import socket
import struct
import subprocess
import threading

from testbed import kafka
from testbed.node import free_port

LIST_OFFSETS, OFFSET_FOR_LEADER_EPOCH = 2, 23
PRODUCE = """
import sys
from confluent_kafka import Producer
producer = Producer({"bootstrap.servers": sys.argv[1], "log_level": 0})
for line in sys.stdin.read().splitlines():
    producer.produce(sys.argv[2], line, partition=0)
assert producer.flush(120) == 0
"""


class MockCluster:
    """Three brokers. The first leads all topics. Clients reach it through a relay, which can change the offsets in its answers."""

    def __init__(self):
        self.library = ctypes.CDLL(os.path.join(kafka.install(), "librdkafka.so.1"))
        configuration = self.call("conf_new", result=ctypes.c_void_p)
        self.call("conf_set", configuration, b"log_level", b"0", None, ctypes.c_size_t(0))
        self.client = self.call("new", 0, configuration, None, ctypes.c_size_t(0), result=ctypes.c_void_p)
        self.cluster = self.call("mock_cluster_new", self.client, 3, result=ctypes.c_void_p)
        first, *others = self.call("mock_cluster_bootstraps", self.cluster, result=ctypes.c_char_p).value.decode().split(",")
        self.listener = socket.create_server(("127.0.0.1", port := free_port()))
        self.mock("broker_set_host_port", 1, b"127.0.0.1", port)
        self.address = ",".join([f"127.0.0.1:{port}", *others])
        # By the kind of request: the offset to change in answers, and what it becomes.
        self.changes = {}
        threading.Thread(target=self.accept, args=(int(first.split(":")[1]),), daemon=True).start()

    def call(self, name, *arguments, result=ctypes.c_int):
        function = getattr(self.library, f"rd_kafka_{name}")
        function.restype = result
        return result(function(*arguments))

    def mock(self, name, *arguments):
        self.call(f"mock_{name}", self.cluster, *arguments)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
        self.mock("cluster_destroy")
        self.call("destroy", self.client)

    def create(self, topic):
        self.mock("topic_create", topic.encode(), 1, 3)
        self.elect(topic)

    def elect(self, topic):
        """Begins another epoch."""
        self.mock("partition_set_leader", topic.encode(), 0, 1)

    def delete(self, topic):
        self.mock("topic_delete", topic.encode())

    def produce(self, topic, ids):
        subprocess.run([f"{kafka.VENV}/bin/python", "-c", PRODUCE, self.address, topic], check=True, timeout=300, text=True,
                       input="\n".join(json.dumps({"id": number}) for number in ids))

    @contextlib.contextmanager
    def stale(self, end, old_end):
        """The first broker is cut off from the others, and names an old end."""
        for broker in (2, 3):
            self.mock("broker_set_down", broker)
        self.changes = {LIST_OFFSETS: (end, old_end)}
        yield
        self.changes = {}
        for broker in (2, 3):
            self.mock("broker_set_up", broker)

    def truncate(self, end, new_end):
        """From now on, the leader says that the partition ends earlier, and so did the last epoch."""
        self.changes = {LIST_OFFSETS: (end, new_end), OFFSET_FOR_LEADER_EPOCH: (end, new_end)}

    def accept(self, port):
        with contextlib.suppress(OSError):
            while True:
                client, kinds = self.listener.accept()[0], {}
                broker = socket.create_connection(("127.0.0.1", port))
                for ends in [(client, broker, kinds, True), (broker, client, kinds, False)]:
                    threading.Thread(target=self.relay, args=ends, daemon=True).start()

    def relay(self, source, target, kinds, is_request):
        with contextlib.suppress(OSError), source.makefile("rb") as frames:
            while len(size := frames.read(4)) == 4:
                frame = frames.read(int.from_bytes(size, "big"))
                if is_request:
                    kinds[frame[4:8]] = int.from_bytes(frame[:2], "big")
                elif change := self.changes.get(kinds.pop(frame[:4], None)):
                    frame = frame[:4] + frame[4:].replace(*(struct.pack(">q", offset) for offset in change))
                target.sendall(size + frame)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)
        source.close()
