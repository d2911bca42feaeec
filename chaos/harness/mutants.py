"""Shows that each checker can fail: a history that passed is changed as a mistake in the product would change it."""

import json

from . import checkers
from .history import select

MUTANTS = []


def caught_by(rule):
    def register(mutant):
        MUTANTS.append((mutant, rule))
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
    named(events, "table", "ticks")[0]["rows"].pop()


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


def survivors(events):
    """The names of the mutants that their checkers let pass."""
    text = json.dumps(events)
    for mutant, rule in MUTANTS:
        changed = json.loads(text)
        mutant(changed)
        if not any(rule(changed) or ()):
            yield mutant.__name__
