"""The pipeline, and what it must hold according to the acknowledged appends."""

import bisect
import sqlite3
from collections import Counter, defaultdict

from .history import select

# A transfer is two entries. Their keys put them into different partitions, and a later version replaces both.
TABLES = {
    "entries": "id bigint PRIMARY KEY, transfer bigint, account integer, amount bigint, n bigint",
    "ticks": "counter integer, n bigint",
}
VIEWS = {
    "balances": "SELECT account, sum(amount) AS balance FROM entries GROUP BY account",
    "flows": "SELECT d.account AS payer, c.account AS payee, sum(c.amount) AS amount FROM entries d "
             "JOIN entries c ON c.transfer = d.transfer WHERE d.amount < 0 AND c.amount > 0 GROUP BY d.account, c.account",
    "largest": "SELECT id, amount FROM entries ORDER BY amount DESC, id LIMIT 5",
    "counters": "SELECT counter, count(*) AS times, sum(n) AS total, max(n) AS newest FROM ticks GROUP BY counter",
    "seen": "SELECT counter, n, count(*) AS times FROM ticks GROUP BY counter, n",
    # No key says which worker has a row.
    "keyless": "SELECT count(*) AS entries, max(amount) AS highest FROM entries GROUP BY transfer % 50",
}
# What a run has besides tables, views and file sinks.
PARTS = ("retention", "posts", "backups", "budget", "rescue", "subscribers", "releases")
RETENTION_SECONDS = 6
# These faults take the disk away, damage it, or may leave a stopped process with the log's lock.
HINDER_BACKUPS = ("power-cut", "lying-disk", "full-disk", "flip-snapshot", "truncate-snapshot", "pause", "point-pause")
# With the part `budget`, this view is suspended again and again. Its rows are wide, and it has state besides them.
GREEDY = "padded"
GREEDY_VIEWS = {GREEDY: f"SELECT counter, n, count(*) AS times, counter || '{'x' * 200}' AS pad FROM ticks GROUP BY counter, n"}
# Each sink's input, and its key.
SINKS = {"ticks": None, "balances": "account", "counters": "counter"}
# What is subscribed to, and the table that it is made of.
SUBSCRIBED = {"balances": "entries", "largest": "entries", "keyless": "entries", "counters": "ticks"}
# One statement over several views. Each row is a kind, a key and a value.
READ = """SELECT 'balance' AS kind, account AS k, balance::bigint AS v FROM balances
UNION ALL SELECT 'received', payee, sum(amount)::bigint FROM flows GROUP BY payee
UNION ALL SELECT 'paid', payer, sum(amount)::bigint FROM flows GROUP BY payer
UNION ALL SELECT 'times', counter, times FROM counters
UNION ALL SELECT 'total', counter, total::bigint FROM counters"""


def views(parts):
    return VIEWS | (GREEDY_VIEWS if "budget" in parts else {})


def pipeline(folder, url, parts):
    retention = f", retention = '{RETENTION_SECONDS} seconds'" * ("retention" in parts)
    return [
        *(f"CREATE TABLE IF NOT EXISTS {name} ({columns}) WITH (partitions = 3{retention})" for name, columns in TABLES.items()),
        *(f"CREATE MATERIALIZED VIEW IF NOT EXISTS {name} AS {query}" for name, query in views(parts).items()),
        *(f"CREATE SINK IF NOT EXISTS {name}_out FROM {name} "
          f"WITH (connector = 'file', path = '{folder}', interval = '500 milliseconds')" for name in SINKS),
        *(f"CREATE SINK IF NOT EXISTS {name}_post FROM {name} "
          f"WITH (connector = 'http', url = '{url}/{name}', interval = '500 milliseconds', batch_rows = 20)" for name in posted(parts))]


def posted(parts):
    """The inputs of HTTP sinks, and their keys."""
    keys = {name: [key] if key else [] for name, key in SINKS.items()} | ({GREEDY: ["counter", "n"]} if "budget" in parts else {})
    return keys if "posts" in parts else {}


def frontier(token):
    """The offsets of a token, by `topic.partition`."""
    return {name: int(offset) for name, offset in (part.rsplit(".", 1) for part in token.split("~")[1:])}


def covers(token, other):
    ends = frontier(token)
    return all(ends.get(partition, 0) >= end for partition, end in frontier(other).items())


def merged(*tokens):
    ends = Counter()
    for token in tokens:
        ends |= Counter(frontier(token))
    return "f1" + "".join(f"~{partition}.{end}" for partition, end in sorted(ends.items()))


def records(events):
    """Each acknowledged record once, in the order of its client: (append, partition, offset, row)."""
    keys = set()
    for append in select(events, "append"):
        if append["key"] not in keys:
            keys.add(append["key"])
            for (partition, offset), row in zip(append["places"], append["rows"], strict=True):
                yield append, f"{append['topic']}.{partition}", offset, row


def parts(events):
    return events[0].get("parts", [])


def batch_answers(events):
    """The rows of all tables and views, as SQLite computes them."""
    database = sqlite3.connect(":memory:")
    database.row_factory = sqlite3.Row
    for name, columns in TABLES.items():
        database.execute(f"CREATE TABLE {name} ({columns})")
    for append, _, _, row in records(events):
        database.execute(f"INSERT OR REPLACE INTO {append['topic']} VALUES (:{', :'.join(row)})", row)
    queries = {name: f"SELECT * FROM {name}" for name in TABLES} | views(parts(events))
    return {name: [dict(row) for row in database.execute(query)] for name, query in queries.items()}


class Prefixes:
    """Balances and counters at any frontier. They are sums, so each partition keeps its share after each record."""

    def __init__(self, events):
        self.offsets, self.shares, entries = defaultdict(list), defaultdict(lambda: [Counter()]), {}
        for append, partition, offset, row in sorted(records(events), key=lambda record: record[1:3]):
            share = self.shares[partition][-1].copy()
            if append["topic"] == "ticks":
                share["times", row["counter"]] += 1
                share["total", row["counter"]] += row["n"]
            else:
                if old := entries.get(row["id"]):
                    share["balance", old["account"]] -= old["amount"]
                share["balance", row["account"]] += row["amount"]
                entries[row["id"]] = row
            self.offsets[partition].append(offset)
            self.shares[partition].append(share)

    def at(self, token):
        values = Counter()
        for partition, end in frontier(token).items():
            values.update(self.shares[partition][bisect.bisect_left(self.offsets[partition], end)])
        return values
