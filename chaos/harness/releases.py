"""Releases while the faults come: two views over `balances` and a sink get new versions, which are switched and rolled back."""

import contextlib
import itertools
import json
import random
from collections.abc import Iterator
from typing import Any

from testbed.node import Refused

from . import model
from .clients import Clients
from .history import select

READ = "SELECT version, (SELECT min(version) FROM scaled) AS least, (SELECT max(version) FROM scaled) AS most FROM scaled_whole"
Event = dict[str, Any]


class Releases:
    """Like the clients, it only records."""

    def __init__(self, clients: Clients) -> None:
        self.clients, self.system, self.history = clients, clients.system, clients.history
        self.chance, self.is_on = random.Random(f"{clients.seed}/releases"), "releases" in self.system.parts

    def pipeline(self, version: int, maybe: str = "") -> str:
        return f"""CREATE MATERIALIZED VIEW {maybe} scaled AS SELECT account, balance * {version} AS balance, {version} AS version FROM balances;
            CREATE MATERIALIZED VIEW {maybe} scaled_whole AS SELECT count(*) AS accounts, {version} AS version FROM scaled;
            CREATE SINK {maybe} scaled_out FROM scaled WITH (connector = 'file', path = '{self.system.sinks}', interval = '500 milliseconds')"""

    def start(self) -> None:
        if self.is_on:
            self.system.require("the views of releases", lambda: self.system.members[0].sql(self.pipeline(1, "IF NOT EXISTS")))
            self.clients.readers += [self.clients.pool.submit(self.release), self.clients.pool.submit(self.watch)]

    def ask(self, text: str) -> list[dict[str, Any]]:
        return self.chance.choice(self.system.running() or self.system.members).sql(text, timeout=20)

    def release(self) -> None:
        """A fault may cut any step short. The later ones are then refused, until the release is discarded."""
        for version in itertools.count(2):
            steps = [f"STAGE RELEASE $text${self.pipeline(version)}$text$", "SWITCH RELEASE"]
            steps += self.chance.choice([[], ["ROLLBACK RELEASE"]]) + ["DISCARD RELEASE", "FINISH RELEASE"]
            for step in steps:
                if self.clients.finishing.wait(self.chance.uniform(0, 1)):
                    return
                try:
                    self.ask(step)
                    self.history.add("release", step=step.split()[0], version=version)
                except (OSError, Refused) as error:
                    self.history.add("release", "info", step=step.split()[0], version=version, error=str(error)[:400])

    def watch(self) -> None:
        while not self.clients.finishing.wait(0.2):
            with contextlib.suppress(OSError, Refused):
                self.history.add("version", rows=self.ask(READ))

    def finish(self) -> None:
        """Records the sink's files once it has followed. If it never does, the checker says how."""
        if not self.is_on:
            return

        def last() -> Event:
            paths = sorted(self.system.sinks.glob("scaled_out-*"))
            return {"version": self.clients.rows(self.system.members[0], READ)[0]["version"],
                    "files": [[json.loads(line) for line in path.read_text().splitlines()] for path in paths]}

        balances = model.batch_answers(self.history.events)["balances"]
        self.system.wait(lambda: not any(sink_faults(last(), balances)))
        self.history.add("released", **last())


def sink_faults(last: Event, balances: list[dict[str, int]]) -> Iterator[str]:
    rows: dict[int, dict[str, int]] = {}
    for file in last["files"]:
        for row in file:
            before = rows.pop(row["account"], None)
            if before == row or row.get("_deleted") and not before:
                yield f"{row} changes nothing"
            if not row.get("_deleted"):
                rows[row["account"]] = row
        if len({row["version"] for row in rows.values()}) > 1 or sum(row["balance"] for row in rows.values()):
            yield "after one of its files, the sink has no whole version"
    version = last["version"]
    if rows != {row["account"]: row | {"balance": row["balance"] * version, "version": version} for row in balances}:
        yield f"the sink does not end with the rows of version {version}"


def releases(events: list[Event]) -> Iterator[tuple[Event, str]]:
    """Every read, and the sink after each file, has one whole version. The sink ends with the one that serves."""
    for read in select(events, "version"):
        if len(read["rows"]) != 1 or len(set(read["rows"][0].values()) - {None}) != 1:
            yield read, "it mixes versions"
    for last in select(events, "released"):
        for reason in sink_faults(last, model.batch_answers(events)["balances"]):
            yield last, reason
