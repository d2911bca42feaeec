"""One run: start, faults, last reads, verdict."""

import itertools
import json
import time

from testbed import kafka

from . import checkers, model, mutants, schedule
from .chores import Chores
from .clients import Clients
from .history import History, Violation, select
from .nemeses import NEMESES, Fault
from .releases import Releases
from .subscribers import Subscribers
from .system import System

PASSED, FAILED, VOID = 0, 1, 3


def run(options, folder, is_isolated):
    """Returns the history's events."""
    # A backup of a log in Kafka has no records.
    parts = [part for part in options.parts if part != "backups" or options.log == "embedded"]
    history = History(folder / "history.ndjson")
    history.add("run", seed=options.seed, nodes=options.nodes, log=options.log, parts=parts, time=time.time())
    system = System(folder, history, options.patience, parts)
    clients = Clients(system, options.seed, options.rate)
    chores, subscribers, releases = Chores(clients), Subscribers(clients), Releases(clients)
    try:
        if is_isolated:
            system.isolate(has_network=options.log == "embedded" or not kafka.is_given())
        system.start(options.nodes, options.log, options.seed)
        clients.start()
        clients.progress()
        chores.start()
        subscribers.start()
        releases.start()
        inject(options, system, clients, chores)
        chores.finish()
        subscribers.finish()
        clients.finish()
        record_sinks(system, clients)
        releases.finish()
        if "retention" in parts:
            chores.await_expiry()
        history.add("end")
    except Violation as violation:
        history.add("end", "fail", reason=str(violation))
    finally:
        chores.end()
        clients.end()
        system.end()
    return history.events


def inject(options, system, clients, chores):
    names = schedule.possible(options.nemesis, system.features())
    if left_out := sorted(set(options.nemesis) - set(names)):
        print(f"chaos: not possible here: {', '.join(left_out)}")
    if not names:
        return
    steps = schedule.steps(options.seed, names, options.nodes, system.features(), options.hold, options.point)
    end, decided = time.monotonic() + (options.duration or float("inf")), -1
    count = options.faults or (None if options.duration else len(names))
    for number, step in enumerate(itertools.islice(steps, count), 1):
        began = time.monotonic()
        fault = Fault(step, system, clients, chores)
        system.history.add("fault", "invoke", victim=fault.victim.name, **step)
        took_effect = NEMESES[step["nemesis"]][0](fault)
        healed = time.monotonic()
        system.history.add("heal")
        clients.progress()
        system.settle()
        system.may_end.clear()
        recovery = round(time.monotonic() - healed, 1)
        system.history.add("fault", "ok" if took_effect else "fail", nemesis=step["nemesis"], recovery=recovery)
        print(f"  {number:3} {schedule.describe(step):40} {healed - began:5.1f} s, whole again after {recovery:4} s"
              f"{'' if took_effect else ', no effect'}")
        if system.is_cluster:
            decided = record_decisions(system, decided)
        # A slow machine gets through few faults. One of them without effect must not make the run void.
        if time.monotonic() > end and (number >= 5 or not select(system.history.events, "fault", "fail")):
            break


def record_decisions(system, last):
    """Records the accepted control records after an offset. Returns the last one's offset."""
    for entry in system.require("the control log", lambda: system.coordinator.admin("history"))["entries"]:
        if entry["offset"] > last and not entry.get("refusal"):
            system.history.add("decision", **{name: entry.get(name) for name in ("offset", "kind", "who", "what")})
            last = entry["offset"]
    return last


def record_sinks(system, clients):
    """Sinks follow a little later. If they never come right, their checker says how."""
    answers = model.batch_answers(system.history.events)
    system.wait(lambda: not any(checkers.sink_faults(clients.sink_files(), answers))
                and not any(checkers.posts(list(system.history.events))))
    for file in clients.sink_files():
        system.history.add("sink", **file)


def judge(events, with_mutants):
    """Prints the verdict, and returns the exit code."""
    faults = select(events, "fault", "invoke")
    if found := checkers.violations(events):
        print(f"chaos: FAILED with seed {events[0]['seed']}. The schedule up to the first violation:")
        for fault in faults:
            if fault["i"] < found[0].event["i"]:
                print(f"  at {fault['t']:7.1f} s  {schedule.describe(fault)}, victim {fault['victim']}")
        for violation in found:
            print(f"{violation}\n  {json.dumps(violation.event)[:800]}")
        return FAILED
    if reason := checkers.void(events):
        print(f"chaos: VOID: {reason}")
        return VOID
    if with_mutants:
        if survivors := list(mutants.survivors(events)):
            print(f"chaos: FAILED: the checkers miss {', '.join(survivors)}")
            return FAILED
        print(f"chaos: the checkers catch all {len(mutants.possible(events))} doctored histories")
    print(f"chaos: passed: {len(select(events, 'fault'))} of {len(faults)} faults took effect, "
          f"{sum(1 for _ in model.records(events))} records, {len(select(events, 'read'))} reads, "
          f"{len(select(events, 'sink'))} files of sinks, {events[-1]['t']:.0f} s")
    if model.parts(events):
        counted = {"post": "posts", "kept": "looks at the retention", "restore": "backups restored", "suspended": "suspensions",
                   "rescue": "acts on a full disk", "changes": "events of subscribers", "past": "reads of earlier epochs",
                   "begun again": "subscribers that began again", "too old": "epochs too old", "release": "steps of releases"}
        print("chaos: also " + ", ".join(f"{len(select(events, f))} {words}" for f, words in counted.items()))
    return PASSED
