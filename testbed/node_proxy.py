"""A proxy in front of a node, on loopback."""

import contextlib
import socket
import struct
import threading
import time

from testbed.node import free_port


class Proxy:
    """Passes connections on to a node's port for other nodes, and can cut or delay them."""

    def __init__(self, member):
        self.target = ("127.0.0.1", int(member.listen.split(":")[1]))
        self.listener = socket.create_server(("127.0.0.1", free_port()))
        self.sockets, self.lock = [], threading.Lock()
        # While it is set, a connection is also cut when it has carried so many bytes to the node.
        self.bytes_max = None
        # Each read waits for so many seconds before it is passed on.
        self.delay = 0
        member.extra += ["--advertise", f"127.0.0.1:{self.listener.getsockname()[1]}"]
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            near = self.listener.accept()[0]
            try:
                far = socket.create_connection(self.target)
            except OSError:
                near.close()
                continue
            for end in near, far:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            with self.lock:
                self.sockets += [near, far]
            for ends in (near, far), (far, near):
                threading.Thread(target=self.carry, args=ends, daemon=True).start()

    def carry(self, source, target):
        carried = 0
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                carried += len(data)
                if self.bytes_max and carried > self.bytes_max:
                    break
                time.sleep(self.delay)
                target.sendall(data)
        self.end([source, target])

    def cut(self):
        with self.lock:
            sockets, self.sockets = self.sockets, []
        self.end(sockets)

    @staticmethod
    def end(sockets):
        for end in sockets:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
