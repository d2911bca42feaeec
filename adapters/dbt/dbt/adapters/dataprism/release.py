"""The models of one dbt command, from their declaration to the switch."""

import re
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import psycopg
from dbt.adapters.events.logging import AdapterLogger
from dbt_common.exceptions import DbtDatabaseError
from psycopg.sql import Identifier, quote

from .model import INDEX_PATTERN, Model, full_name
from .staged import Staged, names_in

log = AdapterLogger("Dataprism")


class ReleaseError(DbtDatabaseError):
    # The model whose statement was refused, if the error names one.
    culprit: Model | None = None


class Release:
    def __init__(self, connect: Callable[[], psycopg.Connection], file: str, keep: str, accept: str) -> None:
        self.connect, self.file = connect, file
        self.options = f"keep = {quote(keep)}" + (f", accept_once = {quote(accept)}" if accept else "")
        # Each comes behind those that it reads.
        self.models: dict[str, Model] = {}
        # The last is the newest. Others are kept while queries read them.
        self.stagings = [Staged()]
        self.notices: list[str] = []
        self.connection: psycopg.Connection | None = None
        self.lock = threading.RLock()

    def add(self, model: Model) -> None:
        with self.lock:
            self.models[model.name] = model

    def run(self, sql: str, *arguments: str) -> list[tuple]:
        log.debug("\n".join([sql, *arguments]))
        self.notices = []
        try:
            if not self.connection or self.connection.closed:
                self.connection = self.connect()
                self.connection.add_notice_handler(lambda notice: self.notices.append(notice.message_primary))
            cursor = psycopg.RawCursor(self.connection).execute(sql, arguments)
            return cursor.fetchall() if cursor.description else []
        except psycopg.Error as error:
            raise self.blamed(str(error)) from error

    def blamed(self, message: str) -> ReleaseError:
        """Turns a line of the file into one of a model."""
        if match := re.match(r"line (\d+): ", message):
            line = int(match[1]) - 1
            for model in self.models.values():
                if line < model.text.count("\n"):
                    error = ReleaseError(f"{model.name}, line {max(line, 1)}: {message[match.end():]}")
                    error.culprit = model
                    return error
                line -= model.text.count("\n")
        return ReleaseError(message)

    @contextmanager
    def reading(self, sql: str) -> Iterator[Staged]:
        """Stages the models so far, if the query needs one that is not staged yet."""
        names = names_in(sql) if self.models else set()
        if not names:
            yield Staged()
            return
        with self.lock:
            if names & self.models.keys() - self.stagings[-1].names:
                try:
                    self.stage(drops=False)
                except ReleaseError as error:
                    # Their readers may fit only once they are declared too. This staging is never switched.
                    if error.culprit or "cannot follow" not in error.msg:
                        raise
                    self.stage(drops=True)
            staged = self.stagings[-1]
            staged.readers += 1
        try:
            yield staged
        finally:
            with self.lock:
                staged.readers -= 1

    def stage(self, drops: bool) -> Staged:
        """Builds what has changed. With `drops`, the project's other relations go."""
        options = self.options + (f", file = {quote(self.file)}" if drops else "")
        (number, _, changes), = self.run(f"STAGE RELEASE $1 WITH ({options})", "".join(model.text for model in self.models.values()))
        staged = Staged(number, set(self.models), notices=self.notices)
        self.stagings.append(staged)
        schemas = [name for name, in self.run("SELECT nspname FROM pg_namespace WHERE nspname LIKE 'staged%' "
                                              "AND obj_description(oid, 'pg_namespace') LIKE 'The versions of a release%'")]
        schema = min(schemas, key=lambda name: (not name.endswith(f"_{number}"), len(name)), default="")
        for line in changes:
            change, name, former = re.fullmatch(r"(\w+) (.*?)(?: \(was (.*)\))?", line, re.DOTALL).groups()
            staged.changes[name] = change
            if change == "renamed":
                staged.places[name] = tuple(former.split(".", 1)) if "." in former else ("public", former)
            elif change != "dropped":
                staged.places[name] = (schema, name)
        # Only now, so that the new staging has taken over what they had built.
        for other in self.stagings[:-1]:
            if not other.readers:
                self.discard(other)
        return staged

    def forget(self, name: str) -> None:
        """dbt is about to replace this relation itself, so a staged version of it is of no use."""
        with self.lock:
            if name in (staged := self.stagings[-1]).places:
                self.stagings.append(Staged())
                if not staged.readers:
                    self.discard(staged)

    def discard(self, staged: Staged) -> None:
        self.stagings.remove(staged)
        if staged.number and all(other.number != staged.number for other in self.stagings):
            try:
                self.run(f"DISCARD RELEASE {staged.number}")
            except ReleaseError as error:
                log.warning(f"Release {staged.number} was not discarded: {error.msg}")

    def switch(self) -> None:
        staged = self.stagings[-1]
        if staged.number:
            self.run(f"SWITCH RELEASE {staged.number}")
            staged.notices += self.notices
        self.stagings, self.models = [Staged()], {}

    def drop_indexes(self, models: dict[str, Model]) -> None:
        """Those that the models no longer ask for. A release only adds indexes."""
        for schema, table, index in self.run("SELECT schemaname, tablename, indexname FROM pg_indexes WHERE indexname ~ $1", INDEX_PATTERN):
            model = models.get(full_name(schema, table))
            if model and index not in model.index_statements:
                self.run(f"DROP INDEX {Identifier(schema, index).as_string()}")

    def cancel(self) -> None:
        if self.connection and not self.connection.closed:
            self.connection.cancel_safe()

    def close(self) -> None:
        """Discards what was not switched."""
        with self.lock:
            while self.stagings:
                self.discard(self.stagings[-1])
            self.stagings, self.models = [Staged()], {}
            if self.connection:
                self.connection.close()
