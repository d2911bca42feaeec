"""The rules. Each is a function of the history that yields (event, reason) wherever it is broken."""

import bisect
from collections import Counter, defaultdict

from . import model
from .history import Violation, select


def bag(rows):
    return Counter(tuple(sorted(row.items())) for row in rows)


def difference(found, expected):
    """How two lists of rows differ, or None."""
    surplus, missing = bag(found) - bag(expected), bag(expected) - bag(found)
    parts = [f"{rows.total()} rows {what}, such as {dict(next(iter(rows)))}"
             for what, rows in (("too many", surplus), ("missing", missing)) if rows]
    return "; ".join(parts) or None


def values(read, *kinds):
    found = Counter()
    for kind, key, value in read["rows"]:
        if kind in kinds:
            found[kind, key] += value
    return found


def transfers(events):
    """In every read, the balances add up to nothing, and agree with the join of both sides."""
    for read in select(events, "read"):
        if total := values(read, "balance").total():
            yield read, f"the balances add up to {total}"
        found = values(read, "balance", "received", "paid")
        for _, account in found:
            if found["balance", account] != found["received", account] - found["paid", account]:
                yield read, f"two views disagree about account {account}"


def prefixes(events):
    """Every read counts exactly the acknowledged records below its frontier, each once."""
    known = model.Prefixes(events)
    for read in select(events, "read"):
        found, expected = values(read, "balance", "times", "total"), known.at(read["frontier"])
        for key in found.keys() | expected.keys():
            if found[key] != expected[key]:
                yield read, f"{key[0]} of {key[1]} is {found[key]}, not {expected[key]}"


def places(events):
    """No place is given twice, and a repeated request gets the same places."""
    answers, taken = {}, set()
    for append in select(events, "append"):
        if answers.setdefault(append["key"], append["places"]) != append["places"]:
            yield append, f"it was at {answers[append['key']]} before"
    for append, partition, offset, _ in model.records(events):
        if (partition, offset) in taken:
            yield append, f"offset {offset} of {partition} was given to another record"
        taken.add((partition, offset))


def order(events):
    """The records of a key keep their order in the log, and its changes keep theirs in a sink."""
    offsets, partitions, times = {}, {}, {}
    for append, partition, offset, row in model.records(events):
        key = row.get("id", row.get("counter"))
        if offset <= offsets.get((partition, key), -1):
            yield append, f"{row} is before an earlier record of its key"
        if "id" in row and partitions.setdefault(key, partition) != partition:
            yield append, f"key {key} is in two partitions"
        offsets[partition, key] = offset
    for file in select(events, "sink"):
        for row in file["rows"] if file["name"] == "counters" else []:
            if row["times"] <= times.get(row["counter"], 0):
                yield file, f"{row} follows a count of {times.get(row['counter'], 0)}"
            times[row["counter"]] = row["times"]


def monotonic(events):
    """No node goes back behind what it has shown, not even after a restart. An epoch has one frontier."""
    reads, frontiers = defaultdict(list), {}
    for read in select(events, "read"):
        earlier = reads[read["node"]]
        if count := bisect.bisect_left(earlier, read["began"], key=lambda event: event["i"]):
            last = earlier[count - 1]
            if read["epoch"] < last["epoch"] or not model.covers(read["frontier"], last["frontier"]):
                yield read, f"it had shown epoch {last['epoch']} at {last['frontier']}"
        earlier.append(read)
        if frontiers.setdefault(read["epoch"], read["frontier"]) != read["frontier"]:
            yield read, f"this epoch was at {frontiers[read['epoch']]} before"


def own_writes(events):
    """A read with a token covers it. A node that wakes up after its removal shows nothing old."""
    for read in select(events, "read"):
        for token in (read["after"], read["floor"]):
            if not model.covers(read["frontier"], token):
                yield read, f"it does not cover {token}"


def durable(events):
    """In the end, the tables have the acknowledged records at their places, and no others."""
    expected = defaultdict(dict)
    for number, (append, partition, offset, row) in enumerate(model.records(events)):
        place = {"_partition": int(partition.split(".")[1]), "_offset": offset}
        expected[append["topic"]][row.get("id", number)] = row | place
    for table in select(events, "table"):
        if reason := difference(table["rows"], expected[table["name"]].values()):
            yield table, reason


def batch(events):
    """In the end, every view on every node has the rows that SQLite computes."""
    answers = model.batch_answers(events)
    for view in select(events, "view"):
        if reason := difference(view["rows"], answers[view["name"]]):
            yield view, reason


def sink_faults(files, answers):
    for name, key in model.SINKS.items():
        rows, file = {}, None
        for file in (file for file in files if file["name"] == name):
            for row in file["rows"]:
                if key and row.get("_deleted"):
                    rows.pop(row[key], None)
                else:
                    rows[row[key] if key else len(rows)] = row
            if name == "balances" and sum(row["balance"] for row in rows.values()):
                yield file, "after this file, the balances do not add up to nothing"
        if reason := difference(rows.values(), answers[name]):
            yield file, f"the files of {name} have {reason}"


def sinks(events):
    """Each file of a sink ends at an epoch. All together have every change once."""
    return sink_faults(select(events, "sink"), model.batch_answers(events))


def decisions(events):
    """All nodes fold the control log to the same state. No record of a removed life counts."""
    hashes = {}
    for fold in select(events, "fold"):
        if hashes.setdefault(fold["version"], fold["hash"]) != fold["hash"]:
            yield fold, f"another node has the hash {hashes[fold['version']]}"
    removed = set()
    for record in select(events, "decision"):
        if record["who"] in removed:
            yield record, f"{record['who']} was removed before"
        if record["kind"] == "remove":
            removed.add(record["what"])


def refusals(events):
    """A refusal tells the client to try again. Only an error that was injected may come back as a 500."""
    allowed = set()
    for event in events:
        if event["f"] == "fault" and event["type"] == "invoke":
            allowed = {500} if event["nemesis"] == "point-error" else set()
        if "status" in event and event["status"] not in {429, 503, 504, 507} | allowed:
            yield event, f"a valid request got the status {event['status']}"


AT_ANY_TIME = [transfers, places, order, monotonic, own_writes, decisions, refusals]
# These need the outcome of every append.
AT_THE_END = [prefixes, durable, batch, sinks]


def is_complete(events):
    return bool(select(events, "end"))


def violations(events):
    """The first violation of each rule, the earliest first."""
    found = [Violation(event["reason"], {"i": event["i"], "t": event["t"]}) for event in select(events, "end", "fail")]
    for rule in AT_ANY_TIME + (AT_THE_END if is_complete(events) else []):
        if first := next(rule(events), None):
            found.append(Violation(f"{rule.__name__}: {first[1]}", first[0] or events[-1]))
    return sorted(found, key=lambda violation: violation.event["i"])


def void(events):
    """Why the run shows nothing, or None. Traffic counts by fault, not by second, so speed does not matter."""
    planned, effective = len(select(events, "fault", "invoke")), len(select(events, "fault"))
    appends, reads = len(select(events, "append")), len(select(events, "read"))
    if not is_complete(events):
        return "it did not come to its end"
    if not planned or effective < 0.8 * planned:
        return f"only {effective} of {planned} faults took effect"
    if appends < 4 * planned or reads < planned:
        return f"only {appends} appends and {reads} reads were answered during {planned} faults"
    return None
