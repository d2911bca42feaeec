"""A node and a PostgreSQL that get the same statements."""

import json
import random
import re
from collections import Counter
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path

import psycopg

from testbed.node import Node
from testbed.pace import PATIENCE_SECONDS, polls
from testbed.postgres_client import connect
from testbed.stand_ins import Server

ZONES = ["UTC", "Europe/Berlin", "America/New_York", "Asia/Kolkata"]
KEYWORDS = """abort action at begin cache class comment content data date day days decimal double enum escape filter first following hour
index input interval key label last level location minute mode month name next numeric off option over owner partition position precision
range role row rows second text time timestamp type value week year zone""".split()

Rows = tuple[list[str], Counter[str]]


class Fault(Exception):
    """The node has done something else than PostgreSQL or the model."""


def literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def attempt(db: psycopg.Connection, text: str) -> psycopg.Error | None:
    try:
        db.execute(text)
    except psycopg.OperationalError as error:
        if db.broken:
            raise
        return error
    except psycopg.Error as error:
        return error
    return None


def read(db: psycopg.Connection, query: str) -> Rows | str:
    """The names of the columns and the rows, or the code of the error."""
    try:
        cursor = db.execute(query)
    except psycopg.Error as error:
        return error.sqlstate if error.sqlstate == "42P01" else f"{error.sqlstate}: {error}"
    rows = ([int(value) if isinstance(value, Decimal) and value == int(value) else value for value in row] for row in cursor)
    return [column.name for column in cursor.description], Counter(repr(row) for row in rows)


class Pair:
    """In a statement, `{role}` stands for the present name of the column that has this role."""

    def __init__(self, folder: Path, real: psycopg.Connection, chance: random.Random, is_verbose: bool) -> None:
        (folder / "pipeline.sql").write_text("CREATE TABLE unchanged (id int)", encoding="utf-8")
        self.node = Node(str(folder / "data"), str(folder / "pipeline.sql"), workers=chance.choice([1, 2]))
        self.server = Server(lambda request: (200, ""))
        self.real, self.chance, self.is_verbose = real, chance, is_verbose
        self.names: dict[str, str] = {}
        self.zone = "UTC"

    def start(self) -> None:
        self.ours = connect(self.node.start(), prepare_threshold=None, options=f"-c statement_timeout={PATIENCE_SECONDS}s")
        self.set_zone(self.zone)

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()

    def say(self, text: str) -> None:
        if self.is_verbose:
            print("   ", text, flush=True)

    def set_zone(self, zone: str) -> None:
        self.zone = zone
        for db in (self.ours, self.real):
            db.execute(f"SET TimeZone = '{zone}'")

    def spelled(self, text: str) -> str:
        """Keywords are mostly left without quotes, since that is how they can be mistaken."""
        def name(match: re.Match[str]) -> str:
            word = self.names[match[1]]
            return word if word in KEYWORDS and self.chance.random() < 0.7 else f'"{word}"'
        return re.sub(r"\{(\w+)\}", name, text)

    def only_ours(self, text: str) -> psycopg.Error | None:
        text = self.spelled(text)
        error = attempt(self.ours, text)
        self.say(f"[{self.zone}] {text}" + (f"\n      -> {error.sqlstate} {error}" if error else ""))
        return error

    def must(self, text: str) -> None:
        if error := self.only_ours(text):
            raise Fault(f"refused: {self.spelled(text)}\n    {error}")

    def both(self, ours: str, real: str | None = None, may_refuse: Callable[[psycopg.Error], bool] | None = None) -> bool:
        """Returns whether both have carried it out. Otherwise neither has.

        `real` is PostgreSQL's counterpart, if that is not the same statement. Then the codes of the two errors may differ.
        `may_refuse` says which errors are right although PostgreSQL has none.
        """
        with self.real.transaction():
            wanted = attempt(self.real, self.spelled(real or ours.replace("MATERIALIZED ", "")))
            error = self.only_ours(ours)
            if wanted and not error:
                raise Fault(f"not refused: {self.spelled(ours)}\n    PostgreSQL says: {wanted}")
            if error and not (wanted and (real or wanted.sqlstate == error.sqlstate) or may_refuse and may_refuse(error)):
                raise Fault(f"refused: {self.spelled(ours)}\n    {error.sqlstate} {error}\n    PostgreSQL says: {wanted or 'nothing'}")
            if error:
                raise psycopg.Rollback
        return not error

    def compare(self, name: str, real_query: str | None = None) -> None:
        found, wanted = read(self.ours, f"TABLE {name}"), read(self.real, self.spelled(real_query or f"TABLE {name}"))
        if found == wanted:
            return
        if isinstance(found, str) or isinstance(wanted, str) or found[0] != wanted[0]:
            raise Fault(f"other columns or no answer: {name} has {found}, and should have {wanted}")
        raise Fault(f"other rows: {name} lacks {list((wanted[1] - found[1]).elements())}, and has too many: {list((found[1] - wanted[1]).elements())}")

    def compare_target(self, view: str, key: str) -> None:
        """Waits until the sink's batches leave the rows of its view."""
        wanted = {row[key]: row for (row,) in self.real.execute(f"SELECT to_jsonb(v) FROM {view} v")}
        for _ in polls():
            rows: dict[object, dict] = {}
            for batch in {request.headers["Idempotency-Key"]: request.body for request in list(self.server.requests)}.values():
                changes = [json.loads(line) for line in batch.splitlines()]
                for row in sorted(changes, key=lambda row: not row.get("_deleted")):
                    rows[row[key]] = row
            found = {value: {name: row.get(name) for name in wanted.get(value, row)} for value, row in rows.items() if not row.get("_deleted")}
            if found == wanted:
                return
        raise Fault(f"other rows in a target: the sink of {view} has left {found}, and should have left {wanted}")
