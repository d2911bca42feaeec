"""Steady input for tests of rates, and what the node measures of it."""

import re
import threading
import time
from collections.abc import Callable
from typing import Any, Self

from testbed.node import Node, Refused


def slow(text: str, times: int = 20_000) -> str:
    """An expression whose cost is the same in every build."""
    return f"md5(repeat({text}, {times}))"


class Traffic:
    """Calls `send` with 0, 1, 2 and so on in a thread, at most so often each second, until its block ends."""

    def __init__(self, send: Callable[[int], object], each_second: float = 10) -> None:
        self.send, self.pause, self.count = send, 1 / each_second, 0
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def run(self) -> None:
        due = time.monotonic()
        while not self.ended.wait(max(0, due - time.monotonic())):
            try:
                self.send(self.count)
            except (OSError, Refused):
                pass
            self.count += 1
            due = max(due + self.pause, time.monotonic() - 1)

    def __enter__(self) -> Self:
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.ended.set()
        self.thread.join()


def seconds(interval: str | None) -> float | None:
    if interval is None:
        return None
    days, hours, minutes, rest = re.fullmatch(r"(?:(\d+) days? ?)?(?:(\d+):(\d+):([\d.]+))?", interval).groups("0")
    return int(days) * 86400 + int(hours) * 3600 + int(minutes) * 60 + float(rest)


def measured(node: Node, relation: str, name: str) -> dict[str, Any]:
    """A row of the schema `dataprism`, with its intervals in seconds."""
    [row] = node.sql(f"SELECT * FROM dataprism.{relation} WHERE name = '{name}'")
    return row | {key: seconds(row[key]) for key in ("freshness", "promise", "latency") if key in row}


def metric(node: Node, name: str) -> float | None:
    found = re.search(rf"^dataprism_{re.escape(name)} (\S+)$", node.request("GET", "/metrics")[2].decode(), re.MULTILINE)
    return float(found[1]) if found else None
