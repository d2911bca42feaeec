"""The rules. Each is a function of the history that yields (event, reason) wherever it is broken."""

import bisect
from collections import Counter, defaultdict

from . import model
from .history import Violation, select
from .releases import releases


def bag(rows):
    return Counter(tuple(sorted(row.items())) for row in rows)


def difference(found, expected):
    """How two lists of rows differ, or None."""
    surplus, missing = bag(found) - bag(expected), bag(expected) - bag(found)
    parts = [f"{rows.total()} rows {what}, such as {dict(next(iter(rows)))}"
             for what, rows in (("too many", surplus), ("missing", missing)) if rows]
    return "; ".join(parts) or None


def all_reads(events):
    """Those of clients, also of earlier epochs, and those of nodes on restored backups."""
    return select(events, "read") + select(events, "past") + select(events, "restore")


def during_faults(events, *names):
    """A function that tells whether one of these faults, or any, was under way between two events."""
    ends = [event["i"] for event in events if event["f"] == "fault" and event["type"] != "invoke"] + [len(events)]
    spans = [(fault["i"], end) for fault, end in zip(select(events, "fault", "invoke"), ends, strict=False)
             if not names or fault["nemesis"] in names]
    return lambda first, last: any(begin <= last and first <= end for begin, end in spans)


def values(read, *kinds):
    found = Counter()
    for kind, key, value in read["rows"]:
        if kind in kinds:
            found[kind, key] += value
    return found


def transfers(events):
    """In every read, the balances add up to nothing, and agree with the join of both sides."""
    for read in all_reads(events):
        if total := values(read, "balance").total():
            yield read, f"the balances add up to {total}"
        found = values(read, "balance", "received", "paid")
        for _, account in found:
            if found["balance", account] != found["received", account] - found["paid", account]:
                yield read, f"two views disagree about account {account}"


def prefixes(events):
    """Every read counts exactly the acknowledged records below its frontier, each once."""
    known = model.Prefixes(events)
    for read in all_reads(events):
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
        wanted = expected[table["name"]].values()
        if "retention" in model.parts(events) and table["name"] == "ticks":
            # The rule `retention` judges where a partition begins. The upsert table keeps all its rows.
            first = {row["_partition"]: row["_offset"] for row in sorted(table["rows"], key=lambda row: -row["_offset"])}
            wanted = [row for row in wanted if row["_offset"] >= first.get(row["_partition"], float("inf"))]
        if reason := difference(table["rows"], wanted):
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


def posts(events):
    """A repeated request of a sink has the same rows. Taken once for each key, the requests have every change once."""
    bodies, stored, keys = {}, set(), model.posted(model.parts(events))
    rows, last = defaultdict(dict), {}
    for post in (event for event in events if event["f"] == "post"):
        name, request = post["name"], (post["name"], post["key"])
        if bodies.setdefault(request, post["rows"]) != post["rows"]:
            yield post, f"this key came with other rows before: {difference(post['rows'], bodies[request]) or 'in another order'}"
        if post["type"] == "ok" and request not in stored:
            stored.add(request)
            last[name] = post
            for row in post["rows"]:
                key = tuple(row[column] for column in keys[name]) if keys[name] else len(rows[name])
                if row.get("_deleted"):
                    rows[name].pop(key, None)
                else:
                    rows[name][key] = row
    answers = model.batch_answers(events)
    for name in keys:
        if reason := difference(rows[name].values(), answers[name]):
            yield last.get(name), f"the requests of {name} have {reason}"


def subscriptions(events):
    """After each event, a subscriber's changes add up to the view at its token. No epoch comes twice."""
    if "subscribers" not in model.parts(events):
        return
    known, answers, folded, last = model.Prefixes(events), model.batch_answers(events), {}, {}
    sums = {"balances": ("account", {"balance": "balance"}), "counters": ("counter", {"times": "times", "total": "total"})}
    for event in select(events, "changes"):
        name = event["name"]
        if event["is_first"]:
            folded[name] = Counter()
        elif event["epoch"] < last[name]["epoch"] + bool(event["rows"]):
            yield event, f"{name} had reached epoch {last[name]['epoch']}"
        last[name] = event
        for change in event["rows"]:
            row = tuple(sorted(change["row"].items()))
            folded[name][row] += change["diff"]
            if folded[name][row] < 0:
                yield event, f"{change['row']} is taken back from {name}, which does not have it"
        folded[name] = +folded[name]
        if name in sums:
            key, columns = sums[name]
            found, expected = Counter(), known.at(event["frontier"])
            for row in map(dict, folded[name].elements()):
                found.update({(kind, row[key]): row[column] for kind, column in columns.items()})
            if found != expected:
                yield event, f"the changes of {name} add up to {dict(found)}, not {dict(expected)}"
    for name in model.SUBSCRIBED:
        if reason := difference([dict(row) for row in folded.get(name, Counter()).elements()], answers[name]):
            yield last.get(name), f"the changes of {name} have {reason}"


def history(events):
    """An earlier epoch is read at the frontier that it had. It is too old only if records get deleted."""
    for read in select(events, "past"):
        if read["frontier"] != read["then"]:
            yield read, f"this epoch was at {read['then']}"
    if "retention" not in model.parts(events):
        for event in select(events, "too old"):
            yield event, "the log has all records"


def retention(events):
    """A table has all records from some offset on. None goes before its time, unless a clock has jumped."""
    sent = {append["key"]: append for append in select(events, "append", "invoke")[::-1]}
    records, is_jumping = defaultdict(list), during_faults(events, "clock-jump")
    for append, partition, offset, row in model.records(events):
        records[partition].append((offset, row["n"], sent[append["key"]]))
    for kept in select(events, "kept"):
        left = [n for offset, n, _ in records[kept["partition"]] if kept["first"] <= offset < kept["end"]]
        if (kept["count"], kept["total"]) != (len(left), sum(left)):
            yield kept, f"from there on, {len(left)} records add up to {sum(left)}"
        for offset, _, sending in records[kept["partition"]]:
            if offset < kept["first"] and (age := kept["t"] - sending["t"]) < model.RETENTION_SECONDS and not is_jumping(sending["i"], kept["i"]):
                yield kept, f"offset {offset} was deleted after {age:.1f} s"


def backups(events):
    """Only a fault keeps a backup from being made. Each restores, and has all that was acknowledged before it began."""
    is_disturbed = during_faults(events, *model.HINDER_BACKUPS)
    for backup in select(events, "backup", "fail"):
        if backup["code"] < 0 or not is_disturbed(backup["began"], backup["i"]):
            yield backup, "it failed, and no fault explains that"
    for restore in select(events, "restore", "fail"):
        yield restore, "a backup does not restore"
    for restore in select(events, "restore"):
        if not model.covers(restore["frontier"], restore["floor"]):
            yield restore, f"it does not cover {restore['floor']}"


def budgets(events):
    """Only the view that has outgrown its budget is suspended."""
    for event in select(events, "suspended"):
        if event["names"] != [model.GREEDY]:
            yield event, "another view is suspended"


def rescues(events):
    """On a full disk, DROP works. A request for a snapshot is answered."""
    for event in select(events, "rescue", "fail"):
        if "status" not in event or event["what"] == "drop" and event["status"] == 507:
            yield event, f"{event['what']} does not work on a full disk"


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
        if event["f"] != "rescue" and "status" in event and event["status"] not in {429, 503, 504, 507} | allowed:
            yield event, f"a valid request got the status {event['status']}"


AT_ANY_TIME = [transfers, places, order, monotonic, own_writes, decisions, refusals, backups, budgets, rescues, history]
# These need the outcome of every append.
AT_THE_END = [prefixes, durable, batch, sinks, posts, subscriptions, retention, releases]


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
