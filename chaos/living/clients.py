"""What subscribers have in common, whichever protocol they use. A thread notes their rows after each message."""

import contextlib
import itertools
import queue
import re
import socket
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

from testbed.node import Node

from .subjects import Subject

Row = tuple[object, ...]


def exact(text: str) -> str:
    """Puts the numerics and floats of a JSON text in quotes. Python would take 1.0 for 1.00, and -0 for 0."""
    return re.sub(r'("(?:amount|weight)":)([-\d][^,}]*)', r'\1"\2"', text)


@dataclass(frozen=True)
class Update:
    """`rows` are those that the subscriber has afterwards. `shown` are those that the node has sent, whether they come or go."""

    rows: list[Row]
    token: str
    shown: list[Row]
    has_changes: bool
    is_reset: bool
    came: float = field(default_factory=time.monotonic)


@dataclass(frozen=True)
class End:
    """The node has refused or ended a subscription."""

    code: str
    message: str
    came: float = field(default_factory=time.monotonic)


# By the numbers of the subscriptions.
Message = dict[int, Update | End]


@dataclass(eq=False)
class Subscription:
    """One query of one client, across its connections."""

    subject: Subject
    # The last update that the checks have taken, with the node that sent it and the users that its connection had had.
    last: Update | None = None
    node: Node | None = None
    users: frozenset[str] = frozenset()
    # Whether the node has answered since it last subscribed.
    has_begun: bool = False
    # What a fresh query gave at the last two checks. None if it was denied.
    before: list[Row] | None = None
    wanted: list[Row] | None = None
    began: float = 0
    empty_count: int = 0

    @property
    def rows(self) -> list[Row]:
        return self.last.rows if self.last else []

    @property
    def token(self) -> str:
        return self.last.token if self.last else ""


class Client:
    """One client, across its connections."""

    keeps_order = False
    way = ""

    def __init__(self, user: str, subjects: list[Subject], accepts_reset: bool) -> None:
        self.user, self.accepts_reset = user, accepts_reset
        self.subscriptions = [Subscription(subject) for subject in subjects]
        # Those that run, by numbers that are never used again.
        self.open: dict[int, Subscription] = {}
        self.numbers = itertools.count()
        # Whether it is known to have taken all messages up to the last check.
        self.is_settled = False
        self.node: Node | None = None
        self.secret = ""
        # All whose tokens this connection has had.
        self.users: frozenset[str] = frozenset()
        self.news: queue.Queue[Message | Exception] = queue.Queue()
        self.thread: threading.Thread | None = None
        self.socket: socket.socket | None = None

    def __str__(self) -> str:
        return f"{self.user} over {self.way}"

    def connect(self, node: Node, secret: str) -> None:
        self.node, self.secret, self.users = node, secret, frozenset([self.user])
        self.log_in()
        for subscription in self.subscriptions:
            self.subscribe(subscription)

    def log_in(self) -> None:
        """Only for a protocol in which that is a step of its own."""

    def request(self, number: int, subscription: Subscription) -> None:
        raise NotImplementedError

    def subscribe(self, subscription: Subscription) -> None:
        """It resumes if it has a token. The answer comes among the `news`."""
        subscription.has_begun, subscription.began, subscription.empty_count = False, time.monotonic(), 0
        number = next(self.numbers)
        self.open[number] = subscription
        self.request(number, subscription)

    def listen(self, messages: Iterator[Message]) -> None:
        def read() -> None:
            try:
                for message in messages:
                    self.news.put(message)
            except Exception as error:  # noqa: BLE001 - the checks report it
                self.news.put(error)

        self.thread = threading.Thread(target=read, daemon=True)
        self.thread.start()

    def hang_up(self) -> None:
        if self.socket:
            with contextlib.suppress(OSError):
                self.socket.shutdown(socket.SHUT_RDWR)
        if self.thread:
            self.thread.join()
        if self.socket:
            self.socket.close()
        self.socket = self.thread = None
        self.news = queue.Queue()

    def leave(self) -> None:
        """Messages that the checks have not taken are lost, as they are when a network fails."""
        self.hang_up()
        self.node, self.open = None, {}
