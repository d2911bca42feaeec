"""PostgreSQL's protocol by hand: messages as bytes, and a client that sends whatever it is given."""

import base64
import hashlib
import hmac
import socket
import ssl
import struct
from collections.abc import Sequence
from typing import Self
from urllib.parse import urlsplit

from testbed.support import PATIENCE_SECONDS

Reply = tuple[str, object]


def message(kind: str, *parts: bytes | str) -> bytes:
    """A text gets its closing NUL."""
    body = b"".join(part.encode() + b"\0" if isinstance(part, str) else part for part in parts)
    return kind.encode() + struct.pack("!i", len(body) + 4) + body


def start_up(version: int = 3 << 16, **parameters: str) -> bytes:
    return message("", struct.pack("!i", version), *[part for pair in parameters.items() for part in pair], "")


def shorts(*numbers: int) -> bytes:
    return struct.pack(f"!{len(numbers) + 1}H", len(numbers), *numbers)


def field(value: bytes | None) -> bytes:
    return struct.pack("!i", -1) if value is None else struct.pack("!i", len(value)) + value


def query(text: str) -> bytes:
    return message("Q", text)


def parse(text: str, name: str = "", types: Sequence[int] = ()) -> bytes:
    return message("P", name, text, struct.pack(f"!H{len(types)}I", len(types), *types))


def bind(*values: bytes | None, statement: str = "", portal: str = "", formats: Sequence[int] = (), results: Sequence[int] = ()) -> bytes:
    return message("B", portal, statement, shorts(*formats), struct.pack("!H", len(values)), *map(field, values), shorts(*results))


def describe(kind: str = "P", name: str = "") -> bytes:
    return message("D", kind.encode(), name)


def execute(portal: str = "", limit: int = 0) -> bytes:
    return message("E", portal, struct.pack("!i", limit))


def close(kind: str, name: str) -> bytes:
    return message("C", kind.encode(), name)


def cancel(key: bytes) -> bytes:
    return message("", struct.pack("!HH", 1234, 5678), key)


SYNC, FLUSH, TERMINATE, COPY_DONE = (message(kind) for kind in "SHXc")
TLS_REQUEST, GSS_REQUEST = (message("", struct.pack("!HH", 1234, code)) for code in (5679, 5680))


def content(kind: str, body: bytes) -> object:
    """What two servers must agree on: the code of an error, the values of a row, and its description without origins."""
    if kind in "EN":
        return next(part[1:] for part in body.decode().split("\0") if part.startswith("C"))
    if kind not in "TD":
        return body
    items, rest = [], body[2:]
    while rest:
        if kind == "T":
            name, rest = rest.split(b"\0", 1)
            item, rest = (name.decode(), *struct.unpack("!6xIhih", rest[:18])), rest[18:]
        else:
            length, = struct.unpack("!i", rest[:4])
            item, rest = None if length < 0 else rest[4:4 + length], rest[4 + max(length, 0):]
        items.append(item)
    return items


class Wire:
    def __init__(self, url: str) -> None:
        self.socket = socket.create_connection(("127.0.0.1", urlsplit(url).port), PATIENCE_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.held = bytearray()
        self.key = b""
        # The whole of the last error.
        self.error = ""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.socket.close()

    def send(self, *messages: bytes) -> "Wire":
        self.socket.sendall(b"".join(messages))
        return self

    def take(self, count: int) -> bytes:
        """Fewer bytes if the connection ends."""
        try:
            while len(self.held) < count and (more := self.socket.recv(1 << 16)):
                self.held += more
        except ConnectionResetError:
            pass
        taken = bytes(self.held[:count])
        del self.held[:count]
        return taken

    def reply(self) -> Reply:
        """Its kind is "" at the end of the connection."""
        head = self.take(5)
        if len(head) < 5:
            return "", None
        kind, body = chr(head[0]), self.take(struct.unpack("!i", head[1:])[0] - 4)
        if kind == "K":
            self.key = body
        if kind == "E":
            self.error = body.decode()
        return kind, content(kind, body)

    def replies(self, last: str = "Z") -> list[Reply]:
        """All up to one of these kinds, or to the end of the connection."""
        replies = [self.reply()]
        while replies[-1][0] not in last:
            replies.append(self.reply())
        return replies

    def ask(self, *messages: bytes) -> list[Reply]:
        return self.send(*messages).replies()

    def log_in(self, **parameters: str) -> "Wire":
        assert self.ask(start_up(user="dataprism", **parameters))[-1] == ("Z", b"I"), self.error
        return self

    def encrypt(self, context: ssl.SSLContext) -> "Wire":
        assert self.send(TLS_REQUEST).take(1) == b"S"
        self.socket = context.wrap_socket(self.socket, server_hostname="127.0.0.1")
        return self

    def challenge(self, user: str, way: str = "n") -> dict[str, str]:
        """Begins SCRAM. Returns the server's nonce `r`, salt `s` and rounds `i`."""
        assert self.send(start_up(user=user)).reply()[1].startswith(struct.pack("!i", 10)), self.error
        mechanism = "SCRAM-SHA-256" + "-PLUS" * way.startswith("p")
        self.first = self.send(message("p", mechanism, field(f"{way},,n=,r=ours".encode()))).reply()[1][4:].decode()
        return dict(part.split("=", 1) for part in self.first.split(","))

    def proof(self, challenge: dict[str, str], password: str, channel: bytes = b"n,,") -> bytes:
        salted = hashlib.pbkdf2_hmac("sha256", password.encode(), base64.b64decode(challenge["s"]), int(challenge["i"]))
        key = hmac.digest(salted, b"Client Key", "sha256")
        last = f"c={base64.b64encode(channel).decode()},r={challenge['r']}"
        signature = hmac.digest(hashlib.sha256(key).digest(), f"n=,r=ours,{self.first},{last}".encode(), "sha256")
        return message("p", f"{last},p=".encode() + base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True))))
