"""The target of the HTTP sinks. It records every request, and fails some."""

import json
import random
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from testbed.node import free_port

from .history import History


class Receiver(ThreadingHTTPServer):
    daemon_threads = True

    def __init__(self, host: str, history: History, seed: int) -> None:
        super().__init__((host, free_port()), Handler)
        self.history, self.chance = history, random.Random(f"{seed}/receiver")
        self.url = f"http://{host}:{self.server_port}"
        self.is_down = False
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """Killed nodes leave broken connections."""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Receiver

    def do_POST(self) -> None:
        length = int(self.headers["Content-Length"])
        if len(body := self.rfile.read(length)) < length:
            return
        # One in twenty is refused, and one is stored but its answer is lost.
        fate = 0 if self.server.is_down else self.server.chance.randrange(20)
        self.server.history.add("post", "ok" if fate else "fail", name=self.path[1:], key=self.headers["Idempotency-Key"],
                                rows=[json.loads(line) for line in body.splitlines()])
        if fate == 1:
            self.close_connection = True
            return
        self.send_response(200 if fate else 503)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass
