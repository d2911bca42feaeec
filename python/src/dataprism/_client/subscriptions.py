"""A view's changes. A thread reads one update ahead, and resumes after the last whole one."""

import math
import threading
import time
import weakref
from typing import NamedTuple, final

from psycopg import sql

from ..errors import Error, UnavailableError
from .nodes import Endpoint, Nodes, log
from .sessions import Session
from .values import Row

FETCH = "FETCH 10000 FROM changes"
OVER_BUDGET, TOO_OLD = "54000", "72000"


class Change(NamedTuple):
    """A positive `diff` adds the row so many times, and a negative one removes it."""

    diff: int
    row: Row


class Update(NamedTuple):
    """All changes of an epoch, removals first. Keep `token` together with their effect, to resume after them."""

    epoch: int
    changes: list[Change]
    token: str


def add(changes: list[Change], rows: dict[str, Change]) -> None:
    for diff, row in changes:
        text = repr(list(row.values()))
        # The caller may alter the row that it is given.
        count, own = rows.pop(text) if text in rows else (0, dict(row))
        if count + diff:
            rows[text] = Change(count + diff, own)


class Reader:
    """The thread's side of a subscription. `pushes` are the tokens that the first update must cover."""

    def __init__(self, nodes: Nodes, view: str, token: str | None, rows: bool, pushes: set[str], keeps_rows: bool) -> None:
        self.nodes, self.view, self.token, self.rows, self.pushes = nodes, view, token, rows, pushes
        # All rows with their counts, by the text of their values. With them, it can begin again without a token, and tell what it has missed.
        self.kept: dict[str, Change] | None = {} if keeps_rows and rows and not token else None
        self.session: Session | None = None
        self.has_begun = False
        self.stop = threading.Event()
        # Guards the update that waits, and the failure behind it.
        self.news = threading.Condition()
        self.update: Update | None = None
        self.failure: Exception | None = None

    def run(self) -> None:
        try:
            while not self.stop.is_set():
                self.nodes.retry(self.follow, math.inf if self.has_begun else None, self.stop)
        except Exception as error:  # noqa: BLE001 - the subscriber's thread raises it
            with self.news:
                self.failure = error
                self.news.notify_all()

    def follow(self, node: Endpoint) -> None:
        """Returns if it has got on before it was cut off, so that the pauses of retries begin anew."""
        self.session = session = Session(node)
        has_got_on = False
        changes: list[Change] = []
        # Without a token, the first update has all rows.
        is_reset = not self.token
        try:
            session.cover(self.pushes)
            session.run(sql.SQL("BEGIN; DECLARE changes CURSOR FOR SUBSCRIBE TO {} AFTER {} WITH (rows = {})").format(
                sql.Identifier(*self.view.split(".", 1)), self.token or "", self.rows or bool(self.token)))
            while not self.stop.is_set():
                result = session.run(FETCH)
                names = [column.name for column in result.columns[3:]]
                for epoch, diff, token, *values in result.rows:
                    if diff:
                        changes.append(Change(diff, dict(zip(names, values))))
                    else:
                        self.hand_over(Update(epoch, self.apply(changes, is_reset), token))
                        changes, is_reset, has_got_on = [], False, True
        except Error as error:
            if error.sqlstate == TOO_OLD and self.token and self.kept is not None:
                self.token = None
                return
            if not (has_got_on and (isinstance(error, UnavailableError) or error.sqlstate == OVER_BUDGET)):
                raise
            if not self.stop.is_set():
                log.warning('%s; resuming the subscription to "%s"', error.message, self.view)
        finally:
            session.close()

    def apply(self, changes: list[Change], is_reset: bool) -> list[Change]:
        """Brings the kept rows up to date, and returns how they have changed."""
        if self.kept is None:
            return changes
        former = self.kept
        if is_reset:
            self.kept = {}
        add(changes, self.kept)
        if not is_reset or not former:
            return changes
        net = {text: Change(-diff, row) for text, (diff, row) in former.items()}
        add(changes, net)
        return sorted(net.values(), key=lambda change: change.diff > 0)

    def hand_over(self, update: Update) -> None:
        with self.news:
            self.news.wait_for(lambda: not self.update or self.stop.is_set())
            self.update, self.token, self.has_begun, self.pushes = update, update.token, True, set()
            self.news.notify_all()

    def take(self, timeout: float | None) -> Update | None:
        with self.news:
            self.news.wait_for(lambda: self.update or self.failure or self.stop.is_set(), timeout)
            if self.stop.is_set():
                return None
            if self.failure and not self.update:
                raise self.failure
            update, self.update = self.update, None
            self.news.notify_all()
            return update

    def close(self) -> None:
        with self.news:
            self.stop.set()
            self.news.notify_all()
        if self.session:
            self.session.interrupt()


@final
class Subscription:
    """Iterates over updates until it is closed. Only the first one may be empty."""

    def __init__(self, reader: Reader) -> None:
        self.token: str | None = reader.token
        """Resumes after the last update that you got. It also moves on while you wait and nothing changes."""
        self._reader = reader
        weakref.finalize(self, reader.close)
        threading.Thread(target=reader.run, name="dataprism subscription", daemon=True).start()
        self._first = reader.take(None)

    def poll(self, timeout: float | None = None) -> Update | None:
        """The next update. None after `timeout` seconds, or if the subscription is closed."""
        end = time.monotonic() + (timeout or 0)
        first, self._first = self._first, None
        while update := first or self._reader.take(None if timeout is None else end - time.monotonic()):
            self.token = update.token
            if first or update.changes:
                break
        return update

    def close(self) -> None:
        """Any thread may call it."""
        self._first = None
        self._reader.close()

    def __iter__(self) -> "Subscription":
        return self

    def __next__(self) -> Update:
        if update := self.poll():
            return update
        raise StopIteration

    def __enter__(self) -> "Subscription":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
