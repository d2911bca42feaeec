"""A cluster's member, clients and a check against SQLite, for the scripts that test one thing each."""

import json
import os
import random
import signal
import sqlite3
import subprocess
import sys
import threading
import time

from testbed.node import Node, Refused, binary, log_of, spelled
from testbed.pace import PATIENCE_SECONDS, polls

PIPELINE = """
CREATE TABLE events (id bigint NOT NULL, grp integer, amount bigint) WITH (connector = 'http', partitions = 4);
CREATE MATERIALIZED VIEW seen AS SELECT id, count(*) AS times FROM events GROUP BY id;
CREATE MATERIALIZED VIEW totals AS SELECT grp, count(*) AS events, sum(amount) AS amount FROM events GROUP BY grp;
CREATE MATERIALIZED VIEW positive AS SELECT grp, amount FROM
  (SELECT grp, count(*) AS events, sum(amount) AS amount FROM events GROUP BY grp) t WHERE amount > 0;
CREATE MATERIALIZED VIEW largest AS SELECT t.grp, t.amount, count(*) AS equals
  FROM totals t JOIN totals u ON t.amount = u.amount GROUP BY t.grp, t.amount;
"""


class Member(Node):
    """A node of the cluster, started by itself rather than by `cluster up`."""

    def __init__(self, folder, name, http, listen, pid=None):
        super().__init__(os.path.join(folder, name), None, port=http, workers=1, log=os.path.join(folder, name + ".log"))
        self.name, self.listen, self.folder, self.pid, self.extra = name, listen, folder, pid, []

    def start(self, join=None, wait=0):
        arguments = [binary(), "node", "--http", f"127.0.0.1:{self.port}", "--data",
                     self.data, "--log", log_of(self.folder), "--workers", str(self.workers), "--json"]
        if self.listen:
            arguments += ["--name", self.name, "--listen", self.listen]
        if join:
            arguments += ["--join", join]
        arguments += self.extra
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(arguments, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.environment)
        self.pid = self.process.pid
        return self

    def kill(self):
        os.kill(self.pid, signal.SIGKILL)
        if self.process:
            self.process.wait()

    def cluster(self):
        status, _, body = self.request("GET", "/admin/v1/cluster")
        if status != 200:
            raise Refused(status, body)
        return json.loads(body)


class Pusher(threading.Thread):
    """Pushes batches to any node until told to stop; a batch whose outcome is unknown goes out again with its key."""

    def __init__(self, number, members, seed):
        super().__init__(daemon=True)
        self.number, self.members, self.random = number, members, random.Random(seed)
        self.stop, self.acknowledged, self.retries, self.failure = threading.Event(), [], 0, None
        # Held while nothing may be under way.
        self.turn = threading.Lock()

    def run(self):
        next_id = self.number * 10_000_000
        try:
            while not self.stop.is_set():
                rows = [{"id": next_id + i, "grp": (next_id + i) % 17, "amount": self.random.randint(-1000, 1000)}
                        for i in range(self.random.randint(1, 50))]
                with self.turn:
                    self.push(f"p{self.number}-{next_id}", rows)
                next_id += len(rows)
                time.sleep(0.01)
        except Exception as error:  # noqa: BLE001 - the main thread reports it
            self.failure = error

    def push(self, key, rows):
        for _ in polls():
            try:
                answer = self.random.choice(self.members()).append("events", rows, key=key, timeout=10)
                self.acknowledged.append((rows, spelled("events", answer)))
                return
            except Refused as error:
                if error.status not in (503, 507, 429, 504):
                    raise
            except OSError:
                pass
            self.retries += 1
        raise RuntimeError(f"the batch {key} was not taken within {PATIENCE_SECONDS} s")


def until(what, seconds, test):
    last = None
    for _ in polls(seconds):
        try:
            found = test()
            if found:
                return found
        except (OSError, Refused) as error:
            last = error
    sys.exit(f"cluster: {what} did not happen within {seconds} s; last: {last}")


def expected(batches):
    """What SQLite makes of the acknowledged events."""
    database = sqlite3.connect(":memory:")
    database.execute("CREATE TABLE events (id INTEGER, grp INTEGER, amount INTEGER)")
    for rows, _ in batches:
        database.executemany("INSERT INTO events VALUES (:id, :grp, :amount)", rows)
    database.execute("CREATE TABLE totals AS SELECT grp, count(*) AS events, sum(amount) AS amount FROM events GROUP BY grp")
    totals = sorted(database.execute("SELECT grp, events, amount FROM totals"))
    largest = sorted(database.execute("SELECT t.grp, t.amount, count(*) FROM totals t JOIN totals u ON t.amount = u.amount GROUP BY t.grp, t.amount"))
    count = database.execute("SELECT count(*), count(DISTINCT id) FROM events").fetchone()
    return totals, largest, count


def check(members, batches, label):
    """The views on every node against SQLite, at an epoch that covers all tokens."""
    totals, largest, (count, distinct) = expected(batches)
    tokens = {}
    for _, token in batches:
        for part in token.split("~")[1:]:
            topic, partition, offset = part.rsplit(".", 2)
            tokens[topic, partition] = max(tokens.get((topic, partition), 0), int(offset))
    token = "f1" + "".join(f"~{t}.{p}.{o}" for (t, p), o in sorted(tokens.items()))
    for member in members:
        def read(text):
            return until(f"{label}: a read of {member.name}", 120, lambda: member.sql(text, after=token) or [None])
        got = sorted((row["grp"], row["events"], row["amount"]) for row in read("SELECT grp, events, amount FROM totals"))
        if got != totals:
            sys.exit(f"cluster: {label}: totals on {member.name} are {got}, not {totals}")
        got = sorted((row["grp"], row["amount"]) for row in read("SELECT grp, amount FROM positive UNION ALL SELECT -1, 0"))
        if got != [(-1, 0)] + [(grp, amount) for grp, _, amount in totals if amount > 0]:
            sys.exit(f"cluster: {label}: positive, which shares totals' sums, on {member.name} is {got}")
        got = sorted((row["grp"], row["amount"], row["equals"]) for row in read("SELECT grp, amount, equals FROM largest"))
        if got != largest:
            sys.exit(f"cluster: {label}: largest on {member.name} is {got}, not {largest}")
        row = read("SELECT count(*) AS events, count(DISTINCT id) AS ids FROM events")[0]
        if (row["ids"], row["events"]) != (distinct, count):
            sys.exit(f"cluster: {label}: the table itself on {member.name} has {row}, not {distinct} ids, {count} events")
        row = read("SELECT count(*) AS ids, sum(times) AS times, max(times) AS most FROM seen")[0]
        if (row["ids"], row["times"], row["most"]) != (distinct, count, 1):
            sys.exit(f"cluster: {label}: seen on {member.name} is {row}, not {distinct} ids, {count} events, each once")
    print(f"  {label}: {count} events, right on {', '.join(m.name for m in members)}", flush=True)


class Reader(threading.Thread):
    """Reads two views and their table in one statement on any node: all must be of one prefix of the log, and no node may go back."""

    QUERY = (b"SELECT count(*) AS n FROM seen UNION ALL SELECT coalesce(sum(events), 0) AS n FROM totals"
             b" UNION ALL SELECT count(*) AS n FROM events")

    def __init__(self, members, seed):
        super().__init__(daemon=True)
        self.members, self.random = members, random.Random(seed)
        self.stop, self.reads, self.refused, self.failure = threading.Event(), 0, 0, None

    def run(self):
        newest = {}
        while not self.stop.is_set():
            member = self.random.choice(self.members())
            try:
                status, headers, answer = member.request("POST", "/sql", self.QUERY, {"Content-Type": "application/sql"}, timeout=10)
                if status != 200:
                    raise Refused(status, answer)
                counts = [json.loads(line)["n"] for line in answer.splitlines()]
                if len(counts) != 3 or len(set(counts)) != 1:
                    self.failure = f"one answer of {member.name} mixes prefixes: {counts}"
                    return
                # A node that was killed comes back with what it had shown, so it goes by its name.
                now = (int(headers["dataprism-epoch"]), counts[0])
                before = newest.get(member.name, (0, 0))
                if now[0] < before[0] or now[1] < before[1]:
                    self.failure = f"{member.name} went back from epoch {before[0]}, {before[1]} events to epoch {now[0]}, {now[1]} events"
                    return
                newest[member.name] = now
                self.reads += 1
            except (Refused, OSError):
                self.refused += 1
            time.sleep(0.02)
