"""Reads the server-sent events of `GET /views/{view}/changes`, and of a SUBSCRIBE that is sent to `POST /sql`."""

import http.client
import json
import socket
from collections import Counter
from typing import Any, Self

from testbed.node import Node, Refused


class Ended(Exception):
    """The node has ended the subscription with an error."""

    def __init__(self, error: dict[str, str]) -> None:
        super().__init__(error)
        self.error = error


class Events:
    """One connection. `rows` has what all changes add up to, and `token` is that of the last event."""

    def __init__(self, node: Node, view: str, query: str = "", *, token: str | None = None, rows: Counter | None = None,
                 timeout: float = 120, window: int | None = None) -> None:
        """`view` may also be a SUBSCRIBE statement. `window` is the most bytes that the socket takes while nobody reads."""
        self.token, self.rows, self.epoch = token, Counter(rows), 0
        # How many events have told the client to forget its rows.
        self.resets = 0
        # Whether the last event was marked as stale.
        self.is_stale = False
        self.connection = http.client.HTTPConnection(node.host, node.port)
        # The connection forgets its socket when the answer begins, because the answer says that it will close.
        self.socket = self.connection.sock = socket.socket()
        headers = ({"Last-Event-ID": token} if token else {}) | ({"Authorization": f"Bearer {node.token}"} if node.token else {})
        try:
            if window:
                self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, window)
            self.socket.settimeout(timeout)
            self.socket.connect((node.host, node.port))
            if "SUBSCRIBE " in view:
                self.connection.request("POST", f"/sql?{query}", view.encode(), headers | {"Accept": "text/event-stream"})
            else:
                self.connection.request("GET", f"/views/{view}/changes?{query}", headers=headers)
            self.answer = self.connection.getresponse()
            if self.answer.status != 200:
                raise Refused(self.answer.status, self.answer.read())
        except BaseException as error:
            self.connection.close()
            if isinstance(error, http.client.HTTPException):
                raise OSError(str(error)) from error
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.answer.close()
        self.connection.close()

    def read(self) -> list[dict[str, Any]] | None:
        """The changes of the next event, or None for a comment. An event that is cut off raises OSError, and does not count."""
        fields: dict[str, str] = {}
        while (line := self.line()) != "":
            name, _, value = line.partition(": ")
            fields[name] = fields.get(name, "") + value
        if "data" not in fields:
            return None
        data = json.loads(fields["data"])
        if fields.get("event") == "error":
            raise Ended(data)
        self.token, self.epoch = fields["id"], data["epoch"]
        self.is_stale = data.get("stale", False)
        rows = Counter() if data.get("reset") else self.rows.copy()
        self.resets += data.get("reset", False)
        for change in data["changes"]:
            rows[tuple(json.dumps(value) if isinstance(value, dict | list) else value for value in change["row"].values())] += change["diff"]
        self.rows = Counter({row: count for row, count in rows.items() if count})
        return data["changes"]

    def line(self) -> str:
        try:
            line = self.answer.readline()
        except http.client.HTTPException as error:
            raise OSError(str(error)) from error
        if not line.endswith(b"\n"):
            raise OSError("the events have ended")
        return line[:-1].decode()

    def next(self) -> list[tuple[int, ...]]:
        """The changes of the next event that is no comment, each as its diff and its values."""
        while (changes := self.read()) is None:
            pass
        return [(change["diff"], *change["row"].values()) for change in changes]

    def change(self) -> list[tuple[int, ...]]:
        """The same for the next event that has changes."""
        while not (changes := self.next()):
            pass
        return changes


def frontier_of(token: str, topic: str) -> str:
    """The frontier inside the token of a subscription to a view of one topic. Only tests may look."""
    offsets = token.split(".", 3)[3].rsplit(".", 1)[0]
    ends = [int(offset, 36) for offset in offsets.split("-")[1:]]
    return "f1" + "".join(f"~{topic}.{partition}.{end}" for partition, end in enumerate(ends) if end)
