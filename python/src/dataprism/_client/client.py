"""What users call."""

import threading
import uuid
import warnings
import weakref
from collections.abc import Iterable, Sequence
from contextlib import closing
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, final

import psycopg

from ..errors import DataWarning, Error, UnavailableError
from .login import File, Login, read, resolve, variable
from .nodes import IDLE_CONNECTIONS_MAX, Endpoint, Nodes
from .pushes import Pusher, Receipt, refusal
from .records import Records, require
from .sessions import Parameters, Session, Statement, await_tokens, open_connection
from .subscriptions import Reader, Subscription
from .values import Result, Row

if TYPE_CHECKING:
    import pandas
    import polars
    import pyarrow


def connect(
    url: str | Sequence[str] | None = None, *, token: str | None = None, token_file: File | None = None,
    user: str | None = None, password: str | None = None, ca_file: File | None = None, cert_file: File | None = None,
    key_file: File | None = None, postgres_port: int | Sequence[int] | None = None, timeout: float = 30,
    retry_for: float = 60,
) -> "Client":
    """Connects to a node, or to any of several nodes of one cluster. Fails at once if none is there.

    What is left out comes from DATAPRISM_URL, DATAPRISM_TOKEN, DATAPRISM_CA_FILE, DATAPRISM_CERT_FILE and
    DATAPRISM_KEY_FILE, or else from `dataprism login`. The default URL is http://127.0.0.1:7070.

    postgres_port: for SQL and subscriptions; one for all nodes, or one for each. By default the nodes are asked.
    timeout: seconds after which a silent node counts as failed. A statement may take longer while its node lives.
    retry_for: seconds for which a query or a batch is tried again. The logger `dataprism` reports retries.
    """
    url = (variable("URL") or "127.0.0.1:7070") if url is None else url
    urls = [url] if isinstance(url, str) else list(url)
    ports = postgres_port if isinstance(postgres_port, Sequence) else [postgres_port] * len(urls)
    if not urls or len(ports) != len(urls):
        raise ValueError("give at least one URL, and one postgres_port for all or for each")
    ca_file = ca_file or variable("CA_FILE")
    authority = read(ca_file, "ca_file") if ca_file else None
    if authority == "":
        raise Error(f"ca_file: {ca_file} is empty")
    given = Login(token, token_file, user, password, cert_file, key_file, authority)
    nodes = Nodes([Endpoint(*resolve(one, given), timeout, port) for one, port in zip(urls, ports)], retry_for)
    try:
        nodes.retry(lambda node: node.request("/healthz"), seconds=0)
    except UnavailableError as error:
        error.hint = "Start a node with `dataprism node`, or give the URL of one."
        raise
    return Client(nodes)


class Outcome(NamedTuple):
    """How many rows a statement has changed or read, and those that it returns."""

    rowcount: int
    rows: list[Row]


@final
class Client:
    """Made by `connect`. Threads may share it, processes may not.

    Tables and views are named `name` or `schema.name`, without quotes.
    """

    def __init__(self, nodes: Nodes) -> None:
        self._nodes, self._pusher = nodes, Pusher(nodes)
        self._lock = threading.Lock()
        self._idle: dict[Endpoint, list[Session]] = {node: [] for node in nodes.endpoints}
        self._subscriptions: weakref.WeakSet[Subscription] = weakref.WeakSet()

    def push(
        self, table: str, records: Records, *, idempotency_key: str | None = None, batch_rows: int = 10_000,
        on_refused: Literal["raise", "warn"] = "raise", sender: str | None = None, wait: bool = True,
    ) -> Receipt:
        """Stores records exactly once and in order, in a table of the format JSON. Each batch is atomic.

        records: dicts, dataclasses, named tuples or pydantic models; a frame of pandas or polars; or Arrow data.
            In frames and Arrow data, strings for a JSON column are JSON texts. `"_deleted": True` deletes a key's row.
        idempotency_key: a second call with the same key, records and `batch_rows` stores only what is missing.
        batch_rows: a batch is sent when it has so many records, or 4 MiB, or when the records end.
        on_refused: whether dead letters give a `RefusedError` or a `DataWarning`, after all batches are stored.
        sender: a name, such as a device's. Records of other senders do not make these late.
        wait: wait until it is known which records are late. Otherwise see `Receipt.may_be_late`.
        """
        if on_refused not in ("raise", "warn"):
            raise ValueError(f"on_refused is {on_refused!r}; it must be 'raise' or 'warn'")
        receipt = Receipt(uuid.uuid4().hex if idempotency_key is None else idempotency_key)
        try:
            self._pusher.push(table, records, receipt, batch_rows, sender, wait)
        except Error as error:
            error.receipt = receipt
            if (stored := receipt.accepted + receipt.refused) or isinstance(error, UnavailableError):
                error.detail = (
                    f"at least {stored} of the records are stored; to store only the others, "
                    f"push all again with idempotency_key={receipt.idempotency_key!r}")
            raise
        warn(receipt.notes)
        if wait and receipt.may_be_late:
            warn([f'"{table}" is behind, so {receipt.may_be_late} of the records may still be refused as late'])
        if receipt.refused:
            if on_refused == "raise":
                raise refusal(table, receipt)
            warn([str(refusal(table, receipt))])
        return receipt

    def query(self, sql: Statement, parameters: Parameters = None, *, after: Iterable[str] | None = None) -> list[Row]:
        """The rows of a statement that only reads, as dicts. Parameters are written `%s` or `%(name)s`.

        after: the writes that it must see: tokens of pushes, or positions of a database or of Kafka, such as an LSN.
            By default, the pushes of this client. With `[]`, it does not wait.
        """
        return self._read(sql, parameters, after).dicts()

    def query_arrow(
        self, sql: Statement, parameters: Parameters = None, *, after: Iterable[str] | None = None,
    ) -> "pyarrow.Table":
        """Like `query`. A numeric without a declared scale gets the largest scale of its values."""
        require("pyarrow", "arrow")
        from .frames import DECIMAL256_DIGITS

        return self._read(sql, parameters, after, DECIMAL256_DIGITS).frame

    def query_pandas(
        self, sql: Statement, parameters: Parameters = None, *, after: Iterable[str] | None = None,
    ) -> "pandas.DataFrame":
        """Like `query_arrow`. The columns keep Arrow's types, so decimals and integers with NULLs stay exact."""
        dtype = require("pandas", "pandas").ArrowDtype
        return self.query_arrow(sql, parameters, after=after).to_pandas(types_mapper=dtype)

    def query_polars(
        self, sql: Statement, parameters: Parameters = None, *, after: Iterable[str] | None = None,
    ) -> "polars.DataFrame":
        """Like `query_arrow`. Decimals have at most 38 digits."""
        frame = require("polars", "polars").DataFrame
        require("pyarrow", "polars")
        from .frames import DECIMAL128_DIGITS

        return frame(self._read(sql, parameters, after, DECIMAL128_DIGITS).frame)

    def execute(self, sql: Statement, parameters: Parameters = None) -> Outcome:
        """Runs statements in a session of their own, and gives the outcome of the last one. Nothing is sent twice.

        After an error with the SQLSTATE 08007, they may or may not have taken effect.
        """
        with closing(self._nodes.retry(lambda node: Session(self._caught_up(node)))) as session:
            try:
                result = session.run(sql, parameters)
            except UnavailableError as error:
                if not session.connection.closed:
                    raise
                hint = "The statement may have taken effect. Check that before you run it again."
                raise Error(error.message, "08007", hint) from error
            finally:
                self._pusher.topics.clear()
            if not session.is_idle:
                hint = "Send BEGIN, the statements and COMMIT as one text, or use connection()."
                raise Error("the text ended inside a transaction, which was rolled back", "25000", hint)
        warn(result.warnings)
        return Outcome(result.rowcount, result.dicts())

    def connection(self) -> psycopg.Connection[Any]:
        """A new connection of psycopg in autocommit mode, for `transaction()`, `COPY` and cursors. Close it yourself."""
        return self._nodes.retry(lambda node: open_connection(self._caught_up(node)))

    def subscribe(self, view: str, *, after: str | None = None, rows: bool = True, wait_for: str | None = None, keep_rows: bool = True) -> Subscription:
        """Follows a materialized view or a table with a key. Once it has begun, it waits for failed nodes without a limit.

        after: the token of an update. The first update then has the net change since.
        rows: without `after`, whether the first update has the present rows.
        wait_for: a token or a position, such as an LSN, that the first update must cover besides this client's pushes.
        keep_rows: whether a subscription that begins with all rows keeps them in memory. It then also goes on where no node knows
            the changes that it has missed, as after a restart. Any other subscription raises error 72000 there.
        """
        writes = set(self._pusher.tokens) | ({wait_for} if wait_for else set())
        subscription = Subscription(Reader(self._nodes, view, after, rows, writes, keep_rows))
        with self._lock:
            self._subscriptions.add(subscription)
        return subscription

    def close(self) -> None:
        """Also ends its subscriptions."""
        with self._lock:
            for subscription in self._subscriptions:
                subscription.close()
            self._nodes.close()
        for node in self._idle:
            self._close_idle(node)

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _caught_up(self, node: Endpoint) -> Endpoint:
        await_tokens(node, self._pusher.tokens)
        return node

    def _close_idle(self, node: Endpoint) -> None:
        with self._lock:
            while self._idle[node]:
                self._idle[node].pop().close()

    def _read(self, sql: Statement, parameters: Parameters, after: Iterable[str] | None, frame_digits: int | None = None) -> Result:
        tokens = {after} if isinstance(after, str) else set(self._pusher.tokens if after is None else after)

        def attempt(node: Endpoint) -> Result:
            idle = self._idle[node]
            with self._lock:
                used = idle.pop() if idle else None
            session, is_reusable = used or Session(node, read_only=True), False
            try:
                session.cover(tokens)
                result = session.run(sql, parameters, frame_digits)
                # A SET or a BEGIN must not reach later queries.
                is_reusable = result.is_one_query and session.is_idle
                return result
            except Error as error:
                if error.sqlstate == "25006":
                    error.hint = "A query may be sent twice, so it cannot write. Use execute()."
                if session.connection.closed or error.sqlstate == "28000":
                    self._close_idle(node)
                    # Its log-in may have been renewed since.
                    if used and error.sqlstate == "28000":
                        return attempt(node)
                raise
            finally:
                with self._lock:
                    if is_reusable and len(idle) < IDLE_CONNECTIONS_MAX and not self._nodes.closed.is_set():
                        idle.append(session)
                    else:
                        session.close()

        result = self._nodes.retry(attempt)
        warn(result.warnings, depth=2)
        return result


def warn(messages: Iterable[str], depth: int = 1) -> None:
    for message in messages:
        warnings.warn(message, DataWarning, stacklevel=depth + 2)
