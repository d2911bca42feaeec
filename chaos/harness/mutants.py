"""Shows that each checker can fail: a history that passed is changed as a mistake in the product would change it."""

import json

from . import checkers, model
from .history import select

MUTANTS = []


def caught_by(rule, part=None):
    """`part` is what the run must have."""
    def register(mutant):
        MUTANTS.append((mutant, rule, part))
        return mutant

    return register


def named(events, f, name):
    return [event for event in select(events, f) if name in (event.get("name"), event.get("topic")) and event["rows"]]


def last_row(events, kind):
    return next(row for row in select(events, "read")[-1]["rows"] if row[0] == kind)


def add(events, event, **changes):
    events.append({"type": "ok", **event, "i": len(events), **changes})


@caught_by(checkers.transfers)
def half_a_transfer(events):
    last_row(events, "balance")[2] += 7


@caught_by(checkers.transfers)
def two_epochs_in_one_answer(events):
    last_row(events, "paid")[2] -= 7


@caught_by(checkers.prefixes)
def delta_dropped(events):
    last_row(events, "times")[2] -= 1


@caught_by(checkers.prefixes)
def one_lost_and_another_applied_twice(events):
    last_row(events, "total")[2] += 1


@caught_by(checkers.prefixes)
def stale_shards(events):
    reads = select(events, "read")
    reads[-1]["rows"] = reads[0]["rows"]


@caught_by(checkers.places)
def offset_used_again(events):
    add(events, select(events, "append")[0], key="another")


@caught_by(checkers.places)
def idempotency_key_forgotten(events):
    first = select(events, "append")[0]
    add(events, first, places=[[partition, offset + 10**9] for partition, offset in first["places"]])


@caught_by(checkers.order)
def record_overtakes_an_earlier_one(events):
    first = named(events, "append", "entries")[0]
    add(events, first, key="later")
    first["places"] = [[partition, offset + 10**9] for partition, offset in first["places"]]


@caught_by(checkers.order)
def sink_goes_back(events):
    add(events, named(events, "sink", "counters")[0])


@caught_by(checkers.monotonic)
def older_snapshot_served(events):
    reads = select(events, "read")
    add(events, reads[0], node=reads[-1]["node"], began=len(events))


@caught_by(checkers.own_writes)
def token_ignored(events):
    reads = select(events, "read")
    reads[0]["after"] = reads[-1]["frontier"]


@caught_by(checkers.own_writes)
def lease_ignored(events):
    reads = select(events, "read")
    reads[0]["floor"] = reads[-1]["frontier"]


@caught_by(checkers.durable)
def acknowledged_before_the_sync(events):
    # With a retention, all ticks may be gone.
    named(events, "table", "entries" if "retention" in model.parts(events) else "ticks")[0]["rows"].pop()


@caught_by(checkers.batch)
def retraction_skipped(events):
    rows = named(events, "view", "balances")[-1]["rows"]
    rows.append(rows[0] | {"balance": 7})


@caught_by(checkers.sinks)
def sink_epoch_written_twice(events):
    add(events, named(events, "sink", "ticks")[-1])


@caught_by(checkers.sinks)
def sink_file_lost(events):
    events.remove(named(events, "sink", "ticks")[0])


@caught_by(checkers.sinks)
def sink_epoch_torn(events):
    named(events, "sink", "balances")[0]["rows"][0]["balance"] += 7


@caught_by(checkers.posts, "posts")
def request_repeated_with_a_new_key(events):
    add(events, named(events, "post", "ticks")[0], key="another")


@caught_by(checkers.posts, "posts")
def key_repeated_with_other_rows(events):
    add(events, named(events, "post", "ticks")[0], rows=[])


@caught_by(checkers.posts, "posts")
def refused_request_given_up(events):
    key = named(events, "post", "ticks")[0]["key"]
    for post in select(events, "post"):
        post["type"] = "fail" if post["key"] == key else "ok"


@caught_by(checkers.retention, "retention")
def hole_in_the_records_that_are_left(events):
    select(events, "kept")[-1]["count"] -= 1


@caught_by(checkers.retention, "retention")
def records_deleted_at_once(events):
    _, partition, offset, _ = [record for record in model.records(events) if record[0]["topic"] == "ticks"][-1]
    events[:] = [event for event in events if event["f"] != "fault"]
    add(events, {"f": "kept", "t": 0}, partition=partition, first=offset + 1, end=offset + 1, count=0, total=0)


@caught_by(checkers.prefixes, "backups")
def backup_with_the_state_of_another_moment(events):
    next(row for row in select(events, "restore")[-1]["rows"] if row[0] == "times")[2] -= 1


@caught_by(checkers.backups, "backups")
def backup_lacks_acknowledged_records(events):
    select(events, "restore")[-1]["frontier"] = "f1"


@caught_by(checkers.backups, "backups")
def no_node_starts_on_a_backup(events):
    select(events, "restore")[-1]["type"] = "fail"


@caught_by(checkers.backups, "backups")
def backup_fails_without_a_fault(events):
    select(events, "backup")[-1].update(type="fail", code=1)


@caught_by(checkers.batch, "budget")
def resumed_view_lacks_its_old_rows(events):
    named(events, "view", model.GREEDY)[0]["rows"].pop()


@caught_by(checkers.budgets, "budget")
def innocent_view_suspended(events):
    select(events, "suspended")[0]["names"].append("seen")


@caught_by(checkers.rescues, "rescue")
def no_way_out_of_a_full_disk(events):
    add(events, {"f": "rescue", "type": "fail", "what": "drop", "status": 507})


@caught_by(checkers.subscriptions, "subscribers")
def epoch_of_a_subscriber_lost(events):
    named(events, "changes", "counters")[-1]["rows"] = []


@caught_by(checkers.subscriptions, "subscribers")
def epoch_of_a_subscriber_repeated(events):
    add(events, named(events, "changes", "largest")[-1], is_first=False)


@caught_by(checkers.history, "subscribers")
def newest_rows_for_an_earlier_epoch(events):
    reads = select(events, "read")
    add(events, reads[-1], f="past", then=reads[0]["frontier"])


@caught_by(checkers.releases, "releases")
def read_of_two_versions(events):
    add(events, {"f": "version", "rows": [{"version": 1, "least": 2, "most": 2}]})


@caught_by(checkers.releases, "releases")
def sink_left_with_the_other_version(events):
    select(events, "released")[0]["version"] += 1


@caught_by(checkers.decisions)
def fenced_writer_accepted(events):
    add(events, {"f": "decision", "kind": "remove", "who": "a#1", "what": "b#2"})
    add(events, {"f": "decision", "kind": "assign", "who": "b#2", "what": ""})


@caught_by(checkers.decisions)
def folds_differ(events):
    for value in "ab":
        add(events, {"f": "fold", "version": -1, "hash": value})


@caught_by(checkers.refusals)
def table_forgotten(events):
    add(events, {"f": "append", "type": "info", "status": 404})


@caught_by(checkers.void)
def faults_without_effect(events):
    for fault in select(events, "fault"):
        fault["type"] = "fail"


@caught_by(checkers.void)
def no_read_answered(events):
    for read in select(events, "read"):
        read["type"] = "fail"


def possible(events):
    return [entry for entry in MUTANTS if entry[2] in (None, *model.parts(events))]


def survivors(events):
    """The names of the mutants that their checkers let pass."""
    text = json.dumps(events)
    for mutant, rule, _ in possible(events):
        changed = json.loads(text)
        mutant(changed)
        if not any(rule(changed) or ()):
            yield mutant.__name__
