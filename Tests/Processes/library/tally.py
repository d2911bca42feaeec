"""A relay on loopback that counts the bytes between a node and a server."""

import select
import socket
import socketserver
import threading
from contextlib import suppress

from testbed.node import free_port


class Tally(socketserver.ThreadingTCPServer):
    daemon_threads, round = True, 0

    def __init__(self, target: int) -> None:
        self.target, self.port, self.bytes, self.lock = target, free_port(), 0, threading.Lock()
        super().__init__(("127.0.0.1", self.port), socketserver.BaseRequestHandler)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def restart(self) -> None:
        """From now on, only new connections count."""
        with self.lock:
            self.bytes, self.round = 0, self.round + 1

    def finish_request(self, request: socket.socket, _: object) -> None:
        own = self.round
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.target)) as server:
            others = {request: server, server: request}
            while data := (ready := select.select(others, [], [])[0][0]).recv(1 << 20):
                others[ready].sendall(data)
                with self.lock:
                    self.bytes += len(data) if own == self.round else 0

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()
