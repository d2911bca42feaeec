"""As much of PostgreSQL's protocol as simple queries need."""

import socket
import struct
from dataclasses import dataclass, field
from typing import Self

# The codes of answers that leave open whether the statement has taken effect.
LOST = "08006"
UNSURE = (LOST, "08007", "57P01")
INTEGERS = (20, 21, 23)


@dataclass
class Answer:
    # The SQLSTATE of a refusal.
    code: str | None = None
    message: str = ""
    # The rows of each statement that has any columns.
    results: list[list[dict]] = field(default_factory=list)

    def __str__(self) -> str:
        return f"{self.code}: {self.message}" if self.code else "done"


class Connection:
    def __init__(self, port: int, token: str, timeout: float) -> None:
        """It connects with its first statement."""
        self.port, self.token, self.timeout = port, token, timeout
        self.socket: socket.socket | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self.socket:
            self.input.close()
            self.socket.close()

    def run(self, text: str) -> Answer:
        try:
            if not self.socket:
                self.socket = socket.create_connection(("127.0.0.1", self.port), self.timeout)
                self.input = self.socket.makefile("rb")
                self.write(b"", struct.pack("!I", 3 << 16) + b"user\0token\0database\0dataprism\0\0")
                if (answer := self.read()).code:
                    return answer
            self.write(b"Q", text.encode() + b"\0")
            return self.read()
        except OSError as error:
            return Answer(LOST, str(error))

    def write(self, kind: bytes, body: bytes) -> None:
        self.socket.sendall(kind + struct.pack("!I", len(body) + 4) + body)

    def take(self, count: int) -> bytes:
        if len(found := self.input.read(count)) < count:
            raise OSError("the connection has ended")
        return found

    def read(self) -> Answer:
        answer, columns = Answer(), []
        while True:
            kind, length = struct.unpack("!cI", self.take(5))
            body = self.take(length - 4)
            if kind == b"Z":
                return answer
            if kind == b"R" and body == struct.pack("!I", 3):
                self.write(b"p", self.token.encode() + b"\0")
            elif kind == b"E":
                fields = {part[:1]: part[1:].decode() for part in body.split(b"\0")}
                answer.code, answer.message = fields[b"C"], fields[b"M"]
                if fields[b"S"] == "FATAL":
                    return answer
            elif kind == b"T":
                columns = columns_of(body)
                answer.results.append([])
            elif kind == b"D":
                answer.results[-1].append(row_of(body, columns))


def columns_of(body: bytes) -> list[tuple[str, int]]:
    """The name and the type of each."""
    columns, rest = [], body[2:]
    while rest:
        name, _, rest = rest.partition(b"\0")
        columns.append((name.decode(), int.from_bytes(rest[6:10])))
        rest = rest[18:]
    return columns


def row_of(body: bytes, columns: list[tuple[str, int]]) -> dict:
    row, place = {}, 2
    for name, kind in columns:
        length, = struct.unpack_from("!i", body, place)
        text = body[place + 4:place + 4 + length].decode()
        row[name] = None if length < 0 else int(text) if kind in INTEGERS else text
        place += 4 + max(length, 0)
    return row
