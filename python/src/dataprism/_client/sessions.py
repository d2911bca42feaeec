"""A connection to a node's PostgreSQL port."""

import re
import socket
import threading
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any, TypeAlias

import psycopg
from psycopg import sql
from psycopg.conninfo import make_conninfo

from ..errors import Error, UnavailableError
from . import values
from .nodes import CONNECT_SECONDS, Endpoint, log

Statement: TypeAlias = str | sql.SQL | sql.Composed
Parameters: TypeAlias = Sequence[Any] | Mapping[str, Any] | None

# The node stops, is not ready, or is overloaded.
RETRIED_SQLSTATES = ("57P01", "57P03", "53300")
# So that a URL stays below 2 KiB.
TOKENS_PER_REQUEST = 40
# Each position of another system has one of these, and no token has.
POSITION = re.compile(r"[/:@=]|^\d+-")


def postgres_port(node: Endpoint) -> int:
    """Fails until the node is ready. Each start may take another port."""
    ready = node.request("/readyz")[0]
    if node.postgres_port:
        return node.postgres_port
    try:
        address = ready.get("postgres") or node.request("/status")[0].get("postgres")
    except Error as error:
        if error.sqlstate != "42501":
            raise
        address = None
    if not address:
        hint = "Give postgres_port=, which is usually 5433. The node must not run with --postgres off."
        raise Error(f"{node.address.url} does not name its PostgreSQL port", "08001", hint)
    return int(address.rpartition(":")[2])


def open_connection(node: Endpoint, read_only: bool = False) -> psycopg.Connection[Any]:
    # This also checks the log-in: libpq gives no SQLSTATE for a connection that is refused.
    user = node.request("/sql", b"SELECT current_user AS name")[0]["name"]
    port = postgres_port(node)
    try:
        with node.login.libpq(node.address, user) as login:
            # Variables such as PGHOSTADDR are meant for other servers. Prepared statements would not survive a release.
            return psycopg.connect(
                make_conninfo(**login), host=node.address.host, hostaddr="", port=port, dbname="dataprism",
                gssencmode="disable", client_encoding="UTF8", connect_timeout=CONNECT_SECONDS,
                options=f"-c default_transaction_read_only={'on' if read_only else 'off'}",
                autocommit=True, prepare_threshold=None)
    except psycopg.OperationalError as error:
        hint = f"If port {port} is mapped to another one, give that as postgres_port=."
        raise UnavailableError(str(error).splitlines()[0], "08001", hint) from None


def await_tokens(node: Endpoint, tokens: Collection[str]) -> None:
    """Returns when the node's queries see these pushes."""
    listed = list(tokens)
    for start in range(0, len(listed), TOKENS_PER_REQUEST):
        node.request("/sql", b"SELECT 1", after=listed[start:start + TOKENS_PER_REQUEST], timeout=node.wait_seconds)


class Session:
    """Runs statements for one thread at a time."""

    def __init__(self, node: Endpoint, read_only: bool = False) -> None:
        self.node, self.connection = node, open_connection(node, read_only)
        # A copy, because libpq closes its own at any time, and another file may get that number.
        self.socket = socket.socket(fileno=socket.dup(self.connection.fileno()))
        self.covered: set[str] = set()
        self.positions: set[str] = set()
        self.sends_arrow = False
        warnings: list[str] = []
        self.warnings = warnings

        def note(notice: psycopg.errors.Diagnostic) -> None:
            if notice.severity == "WARNING":
                warnings.append(notice.message_primary or "")
            else:
                log.info("%s", notice.message_primary)

        self.connection.add_notice_handler(note)
        values.register(self.connection)

    def cover(self, tokens: set[str]) -> None:
        """Later statements see the writes that these tokens and positions stand for."""
        positions = {token for token in tokens if POSITION.search(token)}
        await_tokens(self.node, tokens - positions - self.covered)
        self.covered = tokens
        # Only the query itself knows which sources it must wait for.
        if positions != self.positions:
            self.run(sql.SQL("SET wait_for = {}").format("; ".join(sorted(positions))))
            self.positions = positions

    def run(self, statement: Statement, parameters: Parameters = None, frame_digits: int | None = None) -> values.Result:
        """The result of the last statement. With `frame_digits`, it is a frame whose decimals have so many digits at most."""
        self.warnings.clear()
        try:
            with self.watched(), self.connection.cursor() as cursor:
                if self.sends_arrow != (frame_digits is not None):
                    cursor.execute("SET result_format = 'rows'" if self.sends_arrow else "SET result_format = 'arrow'")
                    self.sends_arrow = not self.sends_arrow
                if self.sends_arrow:
                    values.keep_texts(cursor)
                # Without parameters, the text may have several statements, and the node sends the stream's bytes as they are.
                cursor.execute(statement, parameters, binary=self.sends_arrow and bool(parameters))
                result = values.fetch(cursor, list(self.warnings))
                if frame_digits is None:
                    return result
                from .frames import decode

                return result._replace(rows=[], frame=decode(cursor, result, frame_digits))
        except psycopg.Error as error:
            if self.connection.broken and not error.sqlstate:
                raise UnavailableError(f"the connection to {self.node.address.url} was lost", "08006") from error
            if not error.sqlstate and "placeholder" in str(error):
                raise Error(str(error), "42601", "Write parameters as %s or %(name)s, and a percent sign as %%.") from None
            told = error.diag
            raise (UnavailableError if error.sqlstate in RETRIED_SQLSTATES else Error)(
                told.message_primary or str(error), error.sqlstate, told.message_hint, detail=told.message_detail,
                position=int(told.statement_position or 0) or None) from None

    @contextmanager
    def watched(self) -> Iterator[None]:
        """A statement may take any time, as long as its node lives. TCP does not notice a frozen process."""
        done = threading.Event()

        def watch() -> None:
            while not done.wait(self.node.timeout / 4):
                try:
                    self.node.request("/healthz")
                except Error as error:
                    if error.sqlstate == "08006" and not done.is_set():
                        self.interrupt()

        threading.Thread(target=watch, name="dataprism watch", daemon=True).start()
        try:
            yield
        finally:
            done.set()

    @property
    def is_idle(self) -> bool:
        return self.connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE

    def interrupt(self) -> None:
        """Breaks the connection, from any thread."""
        with suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.connection.close()
        self.socket.close()
