"""Subscribers that move from node to node with their tokens, and a reader of earlier epochs. They only record."""

import json
import random
import time

from testbed.events import Ended, Events, frontier_of
from testbed.node import SPELLED, Refused

from . import model
from .clients import Clients, trouble
from .history import select


def is_too_old(error: Exception) -> bool:
    return "72000" in str(error)


class Subscribers:
    def __init__(self, clients: Clients) -> None:
        self.clients, self.system, self.history = clients, clients.system, clients.history
        # The frontier of each one's last event.
        self.reached: dict[str, str] = {}
        self.is_on = "subscribers" in self.system.parts

    def start(self) -> None:
        if self.is_on:
            self.clients.readers += [self.clients.pool.submit(self.follow, name) for name in model.SUBSCRIBED]
            self.clients.readers.append(self.clients.pool.submit(self.look_back))

    def follow(self, name: str) -> None:
        chance, token = random.Random(f"{self.clients.seed}/subscriber/{name}"), None
        # Some come back at once, and some when the shards have forgotten their epoch.
        while not self.clients.ending.wait(chance.choice([0.1, 0.1, 0.1, 2])):
            member = chance.choice(self.system.running() or self.system.members)
            end = time.monotonic() + chance.uniform(0, 30)
            try:
                with Events(member, name, "timeout=5", token=token, timeout=30) as events:
                    while time.monotonic() < end and not self.clients.ending.is_set():
                        if (changes := events.read()) is None:
                            continue
                        self.history.add("changes", node=member.name, name=name, is_first=not token, epoch=events.epoch,
                                         frontier=frontier_of(events.token, model.SUBSCRIBED[name]), rows=changes)
                        token = events.token
                        self.reached[name] = frontier_of(token, model.SUBSCRIBED[name])
            except (OSError, Refused, Ended) as error:
                if is_too_old(error):
                    self.history.add("begun again", node=member.name, name=name, error=str(error))
                    token = None
                else:
                    self.history.add("changes", "fail", node=member.name, name=name, **trouble(error))

    def look_back(self) -> None:
        """Repeats an earlier read with `as_of`, on any node."""
        chance = random.Random(f"{self.clients.seed}/past")
        while not self.clients.ending.wait(3):
            if not (reads := select(self.history.events[-2000:], "read")):
                continue
            read, member = chance.choice(reads), chance.choice(self.system.running() or self.system.members)
            try:
                status, headers, body = member.request("POST", f"/sql?as_of={read['epoch']}", model.READ, SPELLED)
                if status != 200:
                    raise Refused(status, body)
                self.history.add("past", node=member.name, frontier=headers["dataprism-frontier"], then=read["frontier"],
                                 rows=[list(json.loads(line).values()) for line in body.splitlines()])
            except (OSError, Refused) as error:
                if is_too_old(error):
                    self.history.add("too old", node=member.name, error=str(error))
                # A node that is behind the others says that the epoch is still to come.
                elif "still to come" not in str(error):
                    self.history.add("past", "fail", node=member.name, **trouble(error))

    def finish(self) -> None:
        """Lets the writers end, and waits until each subscriber has all records."""
        if not self.is_on:
            return
        self.clients.finishing.set()
        self.system.require("the last appends", lambda: all(writer.done() for writer in self.clients.writers))
        ends = model.frontier(self.clients.token)
        for name, table in model.SUBSCRIBED.items():
            own = "f1" + "".join(f"~{partition}.{end}" for partition, end in ends.items() if partition.startswith(table))
            self.system.require(f"the last changes of {name}", lambda: model.covers(self.reached.get(name, "f1"), own))
