"""Sends records in batches. Each batch has its own idempotency key, so it can be sent again to any node."""

import hashlib
import threading
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from importlib.util import find_spec
from typing import Any, NamedTuple, cast
from urllib.parse import quote

from ..errors import Error, RefusedError
from .nodes import Endpoint, Nodes
from .records import Records, each, is_frame, line

# With another size, a push that is repeated under its key would have other batches.
BATCH_BYTES = 4 << 20
LISTED_MAX = 1_000
# How long a table's topic is remembered. After a rename, a name may stand for another topic.
TOPIC_SECONDS = 1.0
NAMED = "(schema || '.' || name = $1 OR schema = 'public' AND name = $1)"
TOPIC = f"SELECT topic FROM dataprism.sources WHERE {NAMED}"
COLUMNS = f"SELECT column_name, type FROM dataprism.columns WHERE {NAMED}"


class Refusal(NamedTuple):
    """A dead letter. `record` counts from 0. `reason` is malformed, too_large, skew or late."""

    record: int
    reason: str
    message: str
    hint: str | None


@dataclass
class Receipt:
    """What became of a push."""

    idempotency_key: str
    accepted: int = 0
    refused: int = 0
    repeated: int = 0
    """How many of all records an earlier try had stored."""
    may_be_late: int = 0
    """How many of the accepted records may still be refused as late."""
    refusals: list[Refusal] = field(default_factory=list)
    """The first 1,000."""
    notes: list[str] = field(default_factory=list)
    tokens: list[str] = field(default_factory=list)
    """Another client sees these records if it queries with `after=tokens`."""


def add(answer: Mapping[str, Any], receipt: Receipt) -> None:
    start = receipt.accepted + receipt.refused
    hints = {first["code"]: first["hint"] for first in answer.get("refused", [])}
    for error in answer["errors"][:LISTED_MAX - len(receipt.refusals)]:
        receipt.refusals.append(Refusal(start + error["line"] - 1, error["code"], error["message"], hints.get(error["code"])))
    receipt.accepted += answer["accepted"]
    receipt.refused += answer["records"] - answer["accepted"]
    receipt.repeated += answer["records"] if answer.get("repeated") else 0
    receipt.may_be_late += answer.get("may_be_late", 0)
    receipt.notes = list(dict.fromkeys(receipt.notes + answer.get("notes", [])))[:LISTED_MAX]
    receipt.tokens = newest([*receipt.tokens, answer["token"]])


def newest(tokens: list[str]) -> list[str]:
    """Keeps a token for each partition. That of an append ends with its offset, in 16 hexadecimal digits."""
    return list({token[:-16] if token.startswith("a") else token: token for token in sorted(tokens)}.values())


def refusal(table: str, receipt: Receipt) -> RefusedError:
    first = receipt.refusals[0]
    error = RefusedError(
        f'"{table}" has accepted {receipt.accepted} and refused {receipt.refused} of the records', "22000", first.hint,
        detail=f"record {first.record}: {first.message}")
    error.receipt = receipt
    return error


def batches(records: Records, rows_max: int, documents: Mapping[str, bool]) -> Iterator[bytes]:
    body, rows = bytearray(), 0
    for number, record in enumerate(each(records)):
        try:
            body += line(record, documents) + b"\n"
        except (TypeError, ValueError) as error:
            raise Error(f"record {number} cannot be sent: {error}", "22000") from error
        rows += 1
        if rows >= rows_max or len(body) >= BATCH_BYTES:
            yield bytes(body)
            body, rows = bytearray(), 0
    if body:
        yield bytes(body)


def encoded(records: Records, rows_max: int, declared: Mapping[str, str]) -> tuple[str, Iterator[bytes]]:
    """The media type, and the bodies of the requests. `declared` has the types of the table's columns if the records are a frame."""
    if declared and find_spec("pyarrow"):
        from . import streams

        records, is_stream = streams.opened(records, declared)
        if is_stream:
            return streams.MEDIA_TYPE, streams.batches(cast(Any, records), rows_max, BATCH_BYTES)
    documents = {name: kind.endswith("[]") for name, kind in declared.items() if kind.removesuffix("[]") in ("json", "jsonb")}
    return "application/x-ndjson", batches(records, rows_max, documents)


class Pusher:
    """`tokens` stand for all that it has pushed."""

    def __init__(self, nodes: Nodes) -> None:
        self.nodes = nodes
        self.tokens: list[str] = []
        self.topics: dict[str, tuple[str, float]] = {}
        self.lock = threading.Lock()

    def push(self, table: str, records: Records, receipt: Receipt, rows_max: int, sender: str | None, wait: bool) -> None:
        path = f"/topics/{quote(self.topic(table), safe='')}/records"
        columns = self.look_up(COLUMNS, table) if is_frame(records) else []
        media_type, bodies = encoded(records, rows_max, {column["column_name"]: column["type"] for column in columns})
        # The node takes only short keys of few kinds of characters.
        key = hashlib.sha256(f"{path} {receipt.idempotency_key}".encode()).hexdigest()[:32]

        def send(number: int, body: bytes, node: Endpoint) -> dict[str, Any]:
            headers = {"Content-Type": media_type, "Idempotency-Key": f"{key}.{number}"}
            judged = {"judged": "true", "timeout": node.wait_seconds} if wait else {}
            return node.request(path, body, headers, origin=sender, **judged)[0]

        for number, body in enumerate(bodies):
            answer = self.nodes.retry(partial(send, number, body))
            add(answer, receipt)
            with self.lock:
                self.tokens = newest([*self.tokens, answer["token"]])

    def topic(self, table: str) -> str:
        """An unknown name is taken for a topic, and the node says what is wrong with it."""
        topic, end = self.topics.get(table, ("", 0.0))
        if time.monotonic() >= end:
            if not (found := self.look_up(TOPIC, table)):
                return table
            topic = found[0]["topic"] or table
            self.topics[table] = topic, time.monotonic() + TOPIC_SECONDS
        return topic

    def look_up(self, query: str, table: str) -> list[dict[str, Any]]:
        return self.nodes.retry(lambda node: node.request("/sql", query.encode(), arg=table))
