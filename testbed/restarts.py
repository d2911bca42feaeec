"""Stops or kills the nodes of a cluster under load, and starts them again."""

import time

from testbed.cluster import until


def restart(live, member, arguments, label):
    old = live.incarnation(member.name)
    live.alive.remove(member)
    began = time.monotonic()
    code = member.stop(60)
    stopped = time.monotonic() - began
    if code != 0:
        live.fail(f"SIGTERM ended {member.name} with {code}:\n{member.tail()}")
    author = f"{member.name}#{old}"
    ends = [e for e in live.history() if not e.get("refusal") and e["kind"] in ("leave", "remove") and author in (e["who"], e["what"])]
    if not any(e["kind"] == "leave" and e["who"] == author for e in ends):
        live.fail(f"{author} did not leave: {ends}")
    for other in live.alive:
        until(f"{other.name} to process on", 120, lambda: other.cluster()["isReady"])
    member.extra = list(arguments)
    live.start(member)
    live.ready([member])
    live.alive.append(member)
    live.check(f"{label}{member.name} restarted: stopped in {stopped:.1f} s, back after {time.monotonic() - began:.1f} s")


def start_again(live, victim):
    live.start(victim)
    live.ready([victim])
    live.alive.append(victim)


def kills(live, count, rng):
    """Seconds to the record of the next generation without the victim, by the log's clock; and to a new event in a view."""
    reassigned, healed = [], []
    for number in range(count):
        victim = live.coordinator() if number % 2 == 0 else rng.choice(live.alive)
        old = f"{victim.name}#{live.incarnation(victim.name)}"
        live.alive.remove(victim)
        before = max(e["offset"] for e in live.history())
        killed, wall = time.monotonic(), time.time()
        victim.kill()

        def new_generation():
            return next((e for e in live.history() if e["offset"] > before and e["kind"] == "assign" and not e.get("refusal")
                         and f"{old.split('#')[0]} " not in e["what"].split(";")[0]), None)
        record = until(f"a generation without {old}", 120, new_generation)
        reassigned.append(record["time"] / 1e6 - wall)
        live.mark(f"mark-{number}")
        healed.append(time.monotonic() - killed)
        if number % 5 == 4:
            live.check(f"kill {number + 1}")
        start_again(live, victim)
    return sorted(reassigned), sorted(healed)
