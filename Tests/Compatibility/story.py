"""Drives a release, keeps its data directory, and notes the steps that it takes from there."""

import json
import os
import pathlib
import random
import shutil
import signal
from collections.abc import Callable

from steps import Mismatch, Player, detour

# isort: split
from testbed.admin import order, snapshots


class Story:
    """Drives the release. From `freeze` on, it notes each step with its answer."""

    def __init__(self, player: Player, kept: pathlib.Path) -> None:
        self.player, self.kept, self.random = player, kept, random.Random(1)
        self.stored, self.pushes, self.queries = None, [], []

    def do(self, step: str, *arguments: object) -> list[str] | None:
        answer = getattr(self.player, step)(*arguments)
        if self.stored:
            self.note(step, arguments, answer)
        return answer

    def note(self, step: str, arguments: tuple, answer: list[str] | None = None) -> None:
        self.stored["steps"].append({"do": step, "with": arguments, "answer": answer})

    def open(self, pipeline: str) -> None:
        (self.player.folder / "pipeline.sql").write_text(pipeline)
        self.player.begin("dev", "pipeline.sql")
        self.watch(pipeline)

    def watch(self, statements: str) -> None:
        """From now on, `ask` reads the tables and views of these statements, and the dead letters of the tables."""
        for words in map(str.split, statements.splitlines()):
            if words[:2] == ["CREATE", "TABLE"]:
                self.queries += [f"SELECT * FROM {words[2]}", f'SELECT reason, record FROM "{words[2]}.dead"']
            elif words[:2] == ["CREATE", "MATERIALIZED"]:
                self.queries.append(f"SELECT * FROM {words[3]}")

    def create(self, statements: str) -> None:
        self.do("execute", statements)
        self.watch(statements)

    def ask(self) -> None:
        for query in self.queries:
            self.do("query", query)

    def push(self, topic: str, rows: list[dict] | str) -> None:
        text = rows if isinstance(rows, str) else "".join(json.dumps(row, ensure_ascii=False) + "\n" for row in rows)
        self.pushes.append((topic, text, f"push-{len(self.pushes)}"))
        self.do("push", *self.pushes[-1])

    def trim(self) -> None:
        """Deletes all records that were pushed."""
        for _ in range(3):
            self.do("snapshot")
        topics = {topic for topic, _, _ in self.pushes}
        oldest, *_, newest = (
            [part.rsplit(".", 2) for part in snapshot["frontier"].split("~")[1:] if part.split(".")[0] in topics]
            for snapshot in snapshots(self.player))
        if oldest != newest or {topic for topic, _, _ in oldest} != topics:
            raise Mismatch(f"the snapshots do not cover all records: {oldest}, {newest}")
        for topic, partition, offset in oldest:
            order(self.player, f"topics/{topic}/trim?partition={partition}&below={offset}")

    def keep(self) -> None:
        """Copies the files of a node that does not run, or stands still."""
        player = self.player
        for other in player.sides.values():
            other.keep()
        for name in ("data", "sinks", "sides", "plugins", "project"):
            if (player.folder / name).exists():
                shutil.copytree(player.folder / name, self.kept / name, ignore=shutil.ignore_patterns("reserve"))
        shutil.copy(player.folder / "pipeline.sql", self.kept)
        self.stored = {"tokens": list(player.tokens), "requests": list(player.server.requests), "settings": player.settings,
                       "sides": list(player.sides), "steps": []}

    def freeze_alive(self) -> None:
        """For a directory on which the release cannot start. It keeps what a kill would leave, and the same process goes on."""
        self.player.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.player.process.pid, os.WUNTRACED)
        self.keep()
        self.player.process.send_signal(signal.SIGCONT)

    def freeze(self, meanwhile: Callable[[], None] = lambda: None) -> None:
        """Kills the node, keeps what it has left, and starts it again without faults."""
        player = self.player
        before = {query: player.rows(query) for query in self.queries}
        player.kill()
        meanwhile()
        self.keep()
        player.server.room.clear()
        _, *clock = player.environment["LD_PRELOAD"].split(":")
        player.environment["LD_PRELOAD"] = ":".join([detour(), *clock])
        player.begin("dev", "pipeline.sql")
        for query, rows in before.items():
            if self.do("query", query) != rows:
                raise Mismatch(f"the release itself answers otherwise after a start: {query}")
