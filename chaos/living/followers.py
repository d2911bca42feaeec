"""Subscribers on both ports. Each one notes the rows that it has after each event."""

import contextlib
import os
import queue
import socket
import threading
import time
from collections import Counter
from collections.abc import Iterator
from types import SimpleNamespace
from urllib.parse import urlencode

import psycopg

from testbed.events import Ended, Events
from testbed.node import Node, Refused
from testbed.postgres_client import address

from .dice import Subject

# What an event leaves: the rows, the token, whether it had changes, and whether it was a reset.
Event = tuple[Counter, str, bool, bool]


class Follower:
    """One client, across its connections."""

    def __init__(self, user: str, subject: Subject, uses_http: bool, accepts_reset: bool) -> None:
        self.user, self.subject, self.uses_http, self.accepts_reset = user, subject, uses_http or bool(subject.parameters), accepts_reset
        self.rows: Counter = Counter()
        self.token = ""
        # The rows of the same query at the last check.
        self.wanted: Counter = Counter()
        # Whether it is known to have taken all events up to the last check.
        self.is_settled = False
        self.node: Node | None = None
        self.news: queue.Queue[Event | Exception] = queue.Queue()
        self.thread: threading.Thread | None = None
        self.socket: socket.socket | None = None
        self.began, self.empty_count = 0.0, 0

    def __str__(self) -> str:
        way = "HTTP" if self.uses_http else "PostgreSQL's port"
        return f"{self.user} over {way} at {self.subject.relation or ''} {self.subject.query} {self.subject.arguments or ''}"

    def connect(self, node: Node, secret: str) -> None:
        """Raises what the node refuses the subscription with."""
        events = self.over_http(node, secret) if self.uses_http else self.over_postgres(node, secret)
        self.news = queue.Queue()
        self.news.put(next(events))
        self.node, self.began, self.empty_count = node, time.monotonic(), 0
        self.thread = threading.Thread(target=self.read, args=(events,), daemon=True)
        self.thread.start()

    def read(self, events: Iterator[Event]) -> None:
        try:
            for event in events:
                self.news.put(event)
        except (OSError, Ended, Refused, psycopg.Error) as error:
            self.news.put(error)

    def statement(self) -> str:
        subject = self.subject.relation or f"({self.subject.query})"
        return f"SUBSCRIBE TO {subject} AFTER '{self.token}' WITH (reset = {self.accepts_reset})"

    def over_http(self, node: Node, secret: str) -> Iterator[Event]:
        login = SimpleNamespace(host=node.host, port=node.port, token=secret)
        if self.subject.relation:
            query = urlencode([*self.subject.parameters, ("reset", int(self.accepts_reset))])
            events = Events(login, self.subject.relation, query, token=self.token, rows=self.rows)
        else:
            events = Events(login, self.statement(), urlencode([("arg", value) for value in self.subject.arguments]), rows=self.rows)
        self.socket = events.connection.sock.dup()
        with events:
            while True:
                resets, changes = events.resets, events.next()
                yield events.rows, events.token, bool(changes), events.resets > resets

    def over_postgres(self, node: Node, secret: str) -> Iterator[Event]:
        with contextlib.closing(psycopg.connect(address(node, f"token:{secret}"), autocommit=True, cursor_factory=psycopg.RawCursor)) as db:
            self.socket = socket.socket(fileno=os.dup(db.fileno()))
            rows, has_changes, is_reset = self.rows.copy(), False, False
            for _, diff, token, *values in db.cursor().stream(self.statement(), self.subject.arguments):
                if diff is None:
                    rows, is_reset = Counter(), True
                elif diff:
                    rows[tuple(values)] += diff
                    has_changes = True
                else:
                    yield Counter({row: count for row, count in rows.items() if count}), token, has_changes, is_reset
                    has_changes = is_reset = False

    def leave(self) -> None:
        """Events that it has not looked at are lost, as they are when a network fails."""
        if self.socket:
            with contextlib.suppress(OSError):
                self.socket.shutdown(socket.SHUT_RDWR)
            self.socket.close()
        if self.thread:
            self.thread.join()
        self.node = self.socket = self.thread = None
