"""What clients and the nemesis did and saw, one JSON object a line."""

import json
import threading
import time


class Violation(Exception):
    """A rule is broken. `event` is the first one of the history that shows it."""

    def __init__(self, message, event=None):
        super().__init__(message)
        self.event = event


class History:
    def __init__(self, path):
        self.events, self.lock, self.began = [], threading.Lock(), time.monotonic()
        self.file = open(path, "w", encoding="utf-8", buffering=1)

    def add(self, f, outcome="ok", **fields):
        """`f` is the operation. Its outcome is `invoke` (it begins), `ok`, `fail`, or `info` (nobody knows)."""
        with self.lock:
            seconds = round(time.monotonic() - self.began, 3)
            event = {"i": len(self.events), "t": seconds, "f": f, "type": outcome, **fields}
            self.events.append(event)
            self.file.write(json.dumps(event, separators=(",", ":")) + "\n")


def load(path):
    with open(path, encoding="utf-8") as file:
        return [json.loads(line) for line in file]


def select(events, f, outcome="ok"):
    return [event for event in events if event["f"] == f and event["type"] == outcome]
