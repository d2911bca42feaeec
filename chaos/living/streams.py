"""Subscribers with one query for each connection: server-sent events, and PostgreSQL's port."""

import contextlib
import json
import os
import socket
from collections import Counter
from collections.abc import Iterator
from types import SimpleNamespace
from urllib.parse import urlencode

import psycopg
from psycopg.types.string import TextLoader

from testbed.events import Ended, Events
from testbed.node import Refused
from testbed.postgres_client import address

from .clients import Client, End, Message, Row, Subscription, Update, exact


class ExactEvents(Events):
    def line(self) -> str:
        return exact(super().line())


def listed(rows: Counter[Row]) -> list[Row]:
    if lacking := -rows:
        raise ValueError(f"the node has taken back rows that it had not sent: {list(lacking)}")
    return list(rows.elements())


class Stream(Client):
    def updates(self, subscription: Subscription) -> Iterator[Update]:
        raise NotImplementedError

    def request(self, number: int, subscription: Subscription) -> None:
        self.hang_up()
        messages = self.messages(number, subscription)
        self.news.put(next(messages))
        self.listen(messages)

    def messages(self, number: int, subscription: Subscription) -> Iterator[Message]:
        try:
            for update in self.updates(subscription):
                yield {number: update}
        except (Refused, Ended) as error:
            fields = error.error if isinstance(error, Ended) else json.loads(error.body)
            yield {number: End(fields.get("code", ""), str(fields))}
        except psycopg.Error as error:
            yield {number: End(error.sqlstate or "", str(error))}

    def statement(self, subscription: Subscription) -> str:
        subject = subscription.subject.relation or f"({subscription.subject.query})"
        return f"SUBSCRIBE TO {subject} AFTER '{subscription.token}' WITH (reset = {self.accepts_reset})"


class EventStream(Stream):
    way = "HTTP"

    def updates(self, subscription: Subscription) -> Iterator[Update]:
        login, subject, rows = SimpleNamespace(host=self.node.host, port=self.node.port, token=self.secret), subscription.subject, Counter(subscription.rows)
        if subject.relation:
            query = urlencode([*subject.parameters, ("reset", int(self.accepts_reset))])
            events = ExactEvents(login, subject.relation, query, token=subscription.token, rows=rows)
        else:
            events = ExactEvents(login, self.statement(subscription), urlencode(subject.url_arguments), rows=rows)
        self.socket = events.socket.dup()
        with events:
            while True:
                resets, changes = events.resets, events.next()
                yield Update(listed(events.rows), events.token, [change[1:] for change in changes], bool(changes), events.resets > resets)


class PostgresStream(Stream):
    way = "PostgreSQL's port"

    def updates(self, subscription: Subscription) -> Iterator[Update]:
        url = address(self.node, f"token:{self.secret}")
        with contextlib.closing(psycopg.connect(url, autocommit=True, cursor_factory=psycopg.RawCursor)) as db:
            self.socket = socket.socket(fileno=os.dup(db.fileno()))
            for kind in ("numeric", "float8"):
                db.adapters.register_loader(kind, TextLoader)
            arguments = [list(value) if isinstance(value, tuple) else value for value in subscription.subject.arguments]
            rows, shown, is_reset = Counter(subscription.rows), [], False
            for _, diff, token, *values in db.cursor().stream(self.statement(subscription), arguments):
                if diff is None:
                    rows, is_reset = Counter(), True
                elif diff:
                    rows[tuple(values)] += diff
                    shown.append(tuple(values))
                else:
                    yield Update(listed(rows), token, shown, bool(shown), is_reset)
                    shown, is_reset = [], False
