"""The load: writers that send to any node, and a reader for each node. They only record; checkers judge."""

import itertools
import json
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from testbed.node import SPELLED, Refused, spelled

from . import model

ACCOUNTS = 10
WRITERS = 4


def transfers(writer, rng):
    """Batches of transfers. Every other one replaces an earlier one."""
    for n in itertools.count(1):
        rows = []
        for number in sorted({n, rng.randint(max(1, n - 200), n)}):
            transfer, amount = number * WRITERS + writer, rng.randint(1, 10_000)
            rows += [{"id": 2 * transfer + side, "transfer": transfer, "account": account,
                      "amount": amount if side else -amount, "n": n}
                     for side, account in enumerate(rng.sample(range(ACCOUNTS), 2))]
        yield "entries", rows


def ticks(writer, rng):
    """Batches that count 1, 2, 3 and so on for each of the writer's counters."""
    counts = {writer + WRITERS * number: itertools.count(1) for number in range(4)}
    while True:
        yield "ticks", [{"counter": key, "n": next(counts[key])} for key in rng.choices(list(counts), k=rng.randint(1, 8))]


def trouble(error):
    if isinstance(error, Refused):
        return {"status": error.status, "error": error.body[:400].decode(errors="replace")}
    return {"error": str(error)}


class Clients:
    def __init__(self, system, seed, rate):
        self.system, self.history, self.seed, self.pause = system, system.history, seed, WRITERS / rate
        self.finishing, self.ending, self.lock = threading.Event(), threading.Event(), threading.Lock()
        # `token` covers all acknowledged appends. `shown` is what each node's reader saw last.
        self.token, self.shown, self.appends = "f1", {}, Counter()
        # The offsets of the last append, and the token that the node gave for it.
        self.last = ("f1", "f1")
        self.pool, self.writers, self.readers, self.chores = ThreadPoolExecutor(64), [], [], []

    def start(self):
        for statement in model.pipeline(self.system.sinks, self.system.receiver and self.system.receiver.url, self.system.parts):
            self.system.require(statement, lambda: self.system.members[0].sql(statement))
        self.writers = [self.pool.submit(self.write, number) for number in range(WRITERS)]
        self.readers = [self.pool.submit(self.watch, member) for member in self.system.all]

    def write(self, writer):
        rng, chance = random.Random(f"{self.seed}/rows/{writer}"), random.Random(f"{self.seed}/nodes/{writer}")
        for number, (topic, rows) in enumerate((transfers, ticks)[writer % 2](writer, rng)):
            began = time.monotonic()
            # Some go out twice, as if the answer was lost.
            for _ in range(1 + (rng.random() < 0.05)):
                self.append(topic, f"w{writer}-{number}", rows, chance)
            self.appends[writer] += 1
            # The load gives way on a slow machine.
            if self.finishing.wait(rng.uniform(0, 2 * self.pause) + min(0.5, time.monotonic() - began)):
                return

    def append(self, topic, key, rows, chance):
        """Sends a batch until it is acknowledged. So in the end, the place of every record is known."""
        timeout = 2
        self.history.add("append", "invoke", key=key)
        while not self.ending.is_set():
            member = chance.choice(self.system.running() or self.system.members)
            try:
                answer = member.append(topic, rows, key=key, timeout=timeout)
            except (OSError, Refused) as error:
                self.history.add("append", "info", node=member.name, key=key, **trouble(error))
                timeout = min(30, timeout + isinstance(error, TimeoutError))
                time.sleep(0.2)
                continue
            places = [[run["partition"], run["offset"] + i] for run in answer["offsets"] for i in range(run["count"])]
            self.history.add("append", node=member.name, key=key, topic=topic, rows=rows, places=places)
            with self.lock:
                self.last = (spelled(topic, answer), answer["token"])
                self.token = model.merged(self.token, self.last[0])
            return

    def watch(self, member):
        rng = random.Random(f"{self.seed}/reads/{member.name}")
        while not self.ending.wait(rng.uniform(0, 2 * self.pause)):
            after, token = rng.choice([(self.token, None), self.last, ("f1", None)])
            if member.process and (shown := self.read(member, after=after, token=token)):
                self.shown[member] = shown

    def read(self, member, after="f1", floor="f1", token=None):
        """Returns the answer's frontier. It must cover `after`, which the node is told as `token`, and `floor`, which it is not."""
        asked = {"node": member.name, "after": after, "floor": floor, "began": len(self.history.events)}
        try:
            path = "/sql?timeout=1" + (f"&after={token or after}" if after != "f1" else "")
            status, headers, body = member.request("POST", path, model.READ, {"Content-Type": "application/sql"} | SPELLED)
            if status != 200:
                raise Refused(status, body)
        except (OSError, Refused) as error:
            self.history.add("read", "fail", **asked, **trouble(error))
            return None
        # A view that is built again says that it shows older rows. That can happen on a slow machine.
        if "dataprism-stale" in headers:
            self.history.add("read", "fail", **asked, error=f"stale: {headers['dataprism-stale']}")
            return None
        self.history.add("read", **asked, epoch=int(headers["dataprism-epoch"]), frontier=headers["dataprism-frontier"],
                         rows=[list(json.loads(line).values()) for line in body.splitlines()])
        return headers["dataprism-frontier"]

    def progress(self):
        """Waits until each writer has appended more, and each node has shown it. A slow machine only takes longer."""
        for task in self.writers + self.readers + self.chores:
            if task.done():
                task.result()
        system, before = self.system, [self.appends[writer] for writer in range(WRITERS)]
        system.recover("new appends", lambda: all(self.appends[w] >= count + 2 for w, count in enumerate(before)))
        token = self.token
        system.recover("new records in the views of all nodes", lambda: all(
            model.covers(self.shown.get(member, "f1"), token) for member in system.members))

    def finish(self):
        """Lets the writers end, and records all tables and views."""
        self.finishing.set()
        self.system.require("the last appends", lambda: all(writer.done() for writer in self.writers))
        self.end()
        members = self.system.members
        for name in model.TABLES:
            self.history.add("table", name=name, rows=self.rows(members[0], f"SELECT *, _partition, _offset FROM {name}"))
        for member, name in itertools.product(members, model.views(self.system.parts)):
            self.history.add("view", node=member.name, name=name, rows=self.rows(member, f"SELECT * FROM {name}"))

    def rows(self, member, query):
        def fresh():
            status, headers, body = member.request("POST", f"/sql?after={self.token}", query,
                                                   {"Content-Type": "application/sql"})
            return status == 200 and "dataprism-stale" not in headers and [body]

        return [json.loads(line) for line in self.system.require(f"{query} on {member.name}", fresh)[0].splitlines()]

    def sink_files(self):
        return [{"name": name, "file": path.name, "rows": [json.loads(line) for line in path.read_text().splitlines()]}
                for name in model.SINKS for path in sorted(self.system.sinks.glob(f"{name}_out-*"))]

    def end(self):
        self.finishing.set()
        self.ending.set()
