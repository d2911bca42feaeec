"""Kills, snapshots and backups."""

import contextlib
import os
import shutil
import subprocess
import threading
from dataclasses import dataclass
from typing import Self

from testbed.admin import order
from testbed.node import binary, log_of

from . import checks
from .site import PATIENCE_SECONDS, Difference, Site
from .step import Dice, Step
from .wire import Answer
from .world import ADMIN, World


def kill_and_start(site: Site, choice: int) -> None:
    """Kills the node that is asked, one of the next two, or with 3 all of them."""
    victims = site.members if choice == 3 else [site.members[(site.turn + choice) % len(site.members)]]
    for member in victims:
        member.kill()
    for member in victims:
        member.start()


@dataclass(frozen=True)
class Kill(Step):
    victim: int

    is_visible = False

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        return cls(ADMIN, dice.randrange(4))

    def sql(self, world: World) -> str:
        return "-- kill and start again"

    def send(self, site: Site, world: World) -> Answer:
        kill_and_start(site, self.victim)
        site.settle()
        return Answer()


@dataclass(frozen=True)
class Crash(Step):
    """Nodes are killed while a step runs. It must take effect as a whole or not at all."""

    inner: Step
    victim: int
    milliseconds: int

    weight, is_visible = 2.5, False

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        wants_transaction = dice.chance(0.5)
        inner = dice.step(lambda kind: kind.__name__ == "Transaction" if wants_transaction else kind.is_visible)
        return cls(inner.user, inner, dice.choice([0, 0, 1, 2, 3]), round(2 ** dice.uniform(0, 7.5)))

    def apply(self, world: World) -> None:
        self.inner.apply(world)

    def sql(self, world: World) -> str:
        return f"{self.inner.sql(world)} -- and a kill after {self.milliseconds} ms"

    def send(self, site: Site, world: World) -> Answer:
        killer, usual = threading.Timer(self.milliseconds / 1000, kill_and_start, (site, self.victim)), site.at_last_request
        site.at_last_request = killer.start
        try:
            answer = self.inner.send(site, world)
        finally:
            site.at_last_request = usual
            if killer.ident:
                killer.join()
        site.settle()
        # These go on by themselves.
        staged = {release.number for release in world.releases.values()}
        busy = "SELECT number FROM dataprism.releases WHERE state IN ('staged', 'erasing', 'replaying')"
        site.until("the end of an interrupted statement", lambda: all(row["number"] in staged for row in site.ask(busy)))
        return answer

    def follow(self, site: Site, world: World, answer: Answer) -> None:
        self.inner.follow(site, world, answer)

    def simpler(self) -> list[Step]:
        return [self.inner, *(Crash(self.user, each, self.victim, self.milliseconds) for each in self.inner.simpler())]


class Snapshot(Step):
    weight, is_visible = 2.5, False

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        return cls(ADMIN)

    def sql(self, world: World) -> str:
        return "-- make a snapshot"

    def send(self, site: Site, world: World) -> Answer:
        order(site.node, "snapshots/create")
        return Answer()


class Backup(Step):
    """A node that runs on a restored backup must have the same rows, names and rights."""

    weight, is_visible = 0.5, False

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        return cls(ADMIN)

    def sql(self, world: World) -> str:
        return "-- make a backup, and run a node on it"

    def send(self, site: Site, world: World) -> Answer:
        # The backup of a log in Kafka has no records.
        if os.environ.get("TEST_LOG"):
            return Answer()
        place, folder = site.folder / "backups", site.folder / "drill"
        for words in (["create", place, "--log", log_of(site.folder / "nodes"), "--keep", "2"], ["restore", place, "--data", folder, "--test"]):
            ended = subprocess.run([binary(), "backup", *words], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_SECONDS,
                                   env=os.environ | {"DATAPRISM_ARCHIVE": str(site.folder / "nodes/archive")})
            if ended.returncode:
                raise Difference(f"backup {words[0]} fails", ended.stderr[-800:])
        # A restore turns the log-ins off. If there are none, nothing is held, and this fails.
        subprocess.run([binary(), "backup", "resume", "--data", folder], stdin=subprocess.DEVNULL, capture_output=True, timeout=PATIENCE_SECONDS, check=False)
        with contextlib.closing(Site(site.folder, 0)) as drill:
            drill.tokens = site.tokens
            drill.members = [drill.member("drill", is_alone=True, folder="drill")]
            drill.node.data = str(folder)
            drill.node.start()
            drill.settle()
            try:
                checks.agree(drill, [world], with_outputs=False)
            except Difference as difference:
                raise Difference("a restored backup differs", str(difference)) from difference
        shutil.rmtree(folder)
        return Answer()
