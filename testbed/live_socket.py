"""A client of the WebSocket at /live. It keeps the rows of its subscriptions."""

import base64
import contextlib
import json
import os
import socket
import struct
import time
from collections.abc import Callable
from typing import Self

from testbed.node import Node, Refused
from testbed.pace import PATIENCE_SECONDS

CONTINUATION, TEXT, BINARY, CLOSE, PING, PONG = 0, 1, 2, 8, 9, 10


class Closed(Exception):
    """The node has ended the connection. `error` is its last message, if that was an error."""

    def __init__(self, error: dict | None) -> None:
        super().__init__(error)
        self.error = error


class LiveSocket:
    def __init__(self, node: Node, headers: dict[str, str] | None = None, path: str = "/live") -> None:
        """Raises Refused if the node does not take the connection."""
        self.socket = socket.create_connection((node.host, node.port), PATIENCE_SECONDS)
        if node.tls:
            self.socket = node.tls.wrap_socket(self.socket, server_hostname=node.host)
        self.stream = self.socket.makefile("rb")
        # By the id of the subscription.
        self.rows: dict[int, list[dict]] = {}
        self.tokens: dict[int, str] = {}
        self.errors: dict[int, dict] = {}
        self.last_error: dict | None = None
        self.keeps_rows = True
        fields = {"Host": f"{node.host}:{node.port}", "Upgrade": "websocket", "Connection": "Upgrade", "Sec-WebSocket-Version": "13",
                  "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode()} | (headers or {})
        self.socket.sendall((f"GET {path} HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in fields.items()) + "\r\n").encode())
        status = int(self.stream.readline().split()[1])
        answer = dict(line.decode().lower().strip().split(": ", 1) for line in iter(self.stream.readline, b"\r\n"))
        if status != 101:
            with self:
                raise Refused(status, self.stream.read(int(answer["content-length"])))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        self.stream.close()
        self.socket.close()

    def send_frame(self, opcode: int, data: bytes, is_last: bool = True) -> None:
        size = len(data)
        length = bytes([0x80 | size]) if size < 126 else struct.pack(">BH", 0xFE, size) if size < 1 << 16 else struct.pack(">BQ", 0xFF, size)
        mask = os.urandom(4)
        self.socket.sendall(bytes([is_last << 7 | opcode]) + length + mask + bytes(byte ^ mask[index % 4] for index, byte in enumerate(data)))

    def send(self, kind: str, **fields: object) -> None:
        self.send_frame(TEXT, json.dumps({"type": kind} | fields).encode())

    def read_bytes(self, count: int) -> bytes:
        if len(data := self.stream.read(count)) < count:
            raise Closed(self.last_error)
        return data

    def read(self) -> dict:
        """The next message. The rows have its changes."""
        text = b""
        while True:
            first, size = self.read_bytes(2)
            data = self.read_bytes(size if size < 126 else int.from_bytes(self.read_bytes(2 if size == 126 else 8)))
            if first & 15 == CLOSE:
                raise Closed(self.last_error)
            if first & 15 == PING:
                self.send_frame(PONG, data)
            elif first & 15 in (TEXT, CONTINUATION):
                text += data
                if first & 0x80:
                    message = json.loads(text)
                    self.apply(message)
                    return message

    def apply(self, message: dict) -> None:
        for error in [message] if message["type"] == "error" else message.get("errors", []):
            if "id" in error:
                self.errors[error["id"]] = error
                self.rows.pop(error["id"], None)
            else:
                self.last_error = error
        for update in message.get("updates", []):
            self.tokens[update["id"]] = update["token"]
            if not self.keeps_rows:
                continue
            rows = [] if update.get("reset") else list(self.rows.get(update["id"], []))
            for index in reversed(update.get("removed", [])):
                del rows[index]
            for index, row in zip(update.get("inserted", []), update.get("rows", [])):
                rows.insert(index, row)
            for diff, row in zip(update.get("diffs", []), update.get("rows", [])):
                rows += [row] * diff
                for _ in range(-diff):
                    rows.remove(row)
            self.rows[update["id"]] = rows

    def until(self, is_done: Callable[[], object]) -> list[dict]:
        """Reads until this holds, and returns the messages. Heartbeats do not keep it waiting for ever."""
        messages: list[dict] = []
        end = time.monotonic() + PATIENCE_SECONDS
        while not is_done():
            assert time.monotonic() < end, (self.rows, self.errors)
            messages.append(self.read())
        return messages

    def log_in(self, token: str | None) -> dict:
        self.send("login", token=token)
        while (message := self.read())["type"] != "ready":
            pass
        return message

    def subscribe(self, number: int, **fields: object) -> list[dict] | None:
        """The first rows. None if it is refused: `errors` then says why."""
        self.tokens.pop(number, None)
        self.errors.pop(number, None)
        if "after" not in fields:
            self.rows.pop(number, None)
        self.send("subscribe", id=number, **fields)
        self.until(lambda: number in self.tokens or number in self.errors)
        return self.rows.get(number)

    def end(self) -> dict | None:
        """Reads until the node ends the connection, and returns its error."""
        with contextlib.suppress(Closed):
            self.until(lambda: False)
        return self.last_error
