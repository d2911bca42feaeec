"""The faults. Each function causes one, ends it, and returns whether it was seen to take effect.

They wait for events, not for times. Nodes that they leave down are started by the harness.
"""

import contextlib
import json
import os
import random
import shutil
import signal
import time

from testbed.node import Refused

from . import model
from .clients import trouble
from .history import Violation, select

NEMESES = {}
# Exit codes of a node that gives up with a message.
GIVES_UP = (1, 78)
# A node may answer for less than this after it last read the control log.
LEASE_SECONDS = 6


def nemesis(*needs):
    def register(function):
        NEMESES[function.__name__.replace("_", "-")] = (function, set(needs))
        return function

    return register


class Fault:
    """One step of the schedule. Its victim is chosen by role: 0 is the present coordinator."""

    def __init__(self, step, system, clients, chores):
        self.step, self.system, self.clients, self.random = step, system, clients, random.Random(step["seed"])
        self.chores = chores
        self.victim = [system.coordinator, *system.others(system.coordinator)][step["role"]]
        self.others = system.others(self.victim)
        for member in system.all:
            member.log_start = member.log_path.stat().st_size
            # For its next start.
            member.workers = self.random.randint(1, 2)

    def hold(self, share=1.0):
        time.sleep(self.step["seconds"] * share)

    @contextlib.contextmanager
    def armed(self, members, rule):
        self.system.history.add("failpoint", nodes=[member.name for member in members], rule=rule)
        for member in members:
            member.arm(rule)
        yield lambda: any(member.was_hit() for member in members)
        for member in members:
            member.disarm()

    def lasting(self, members, rule):
        with self.armed(members, rule) as was_hit:
            found = self.system.wait(was_hit)
            self.hold()
        return found

    def owners(self, asked):
        return {entry["name"] for entry in asked.admin("cluster")["members"] if entry["vnodes"]}

    def anyone_said(self, *texts):
        return any(member.has_said(text) for member in self.system.members for text in texts)

    def takeover(self):
        """Waits until the others go on without the victim, and returns what they show then.

        None if they cannot: a paused node may hold the lock of the embedded log.
        """
        system, witness = self.system, self.others[0]

        logged = os.path.getsize(witness.log_path)

        def is_held_up():
            # From the witness's own log: its answers may wait for the victim, or tell only that it is not ready.
            with open(witness.log_path, "rb") as log:
                log.seek(max(0, logged - 8192))
                return self.victim.is_paused() and b"for too long (pid %d)" % self.victim.process.pid in log.read()

        def has_trouble():
            return not system.broker and self.victim.is_paused() and json.loads(
                witness.request("GET", "/readyz")[2]).get("trouble")

        def happens(what, test):
            return system.require(f"{what} {self.victim.name}", lambda: "held" if is_held_up() else test() or has_trouble()) is True

        if not happens("the removal of", lambda: self.victim.name not in self.owners(witness)):
            return None
        before = self.clients.token
        if not happens("appends without", lambda: self.clients.token != before):
            return None
        token = self.clients.token
        return token if happens("new rows without", lambda: model.covers(self.clients.shown[witness], token)) else None

    def goes_on_without(self, *suspects):
        """While a sickness lasts, one of these nodes must lose its work, and new rows must come. No other node may lose its work."""
        system = self.system
        healthy = [member for member in system.members if member not in suspects]
        witness, names = healthy[0], {member.name for member in system.members}

        def is_settled():
            idle = names - self.owners(witness)
            if lost := idle & {member.name for member in healthy}:
                raise Violation(f"{', '.join(lost)} is healthy, and has lost its work")
            return len(idle) == 1

        system.require(f"work without {' or '.join(member.name for member in suspects)}", is_settled)
        token = system.require("an append", lambda before=self.clients.token: self.clients.token != before and self.clients.token)
        system.require("new rows beside a sick node", lambda: is_settled() and model.covers(self.clients.shown[witness], token))
        self.hold(0.3)


# Processes


@nemesis()
def kill(fault):
    """Half of the victims are back before the others have taken over."""
    fault.system.stop([fault.victim])
    if fault.others and fault.random.random() < 0.5:
        fault.takeover()
    return True


@nemesis("cluster")
def kill_coordinator(fault):
    return kill(Fault(fault.step | {"role": 0}, fault.system, fault.clients, fault.chores))


@nemesis()
def kill_all(fault):
    fault.system.stop(fault.system.members)
    return True


@nemesis("cluster")
def pause(fault):
    fault.victim.signal(signal.SIGSTOP)
    paused = fault.system.wait(fault.victim.is_paused)
    time.sleep(LEASE_SECONDS)
    floor = fault.takeover() or "f1"
    # These wait in its sockets. They must be refused, or show what the others did meanwhile.
    waiting = [fault.clients.pool.submit(fault.clients.read, fault.victim, floor=floor) for _ in range(4)]
    fault.hold(0.3)
    fault.victim.signal(signal.SIGCONT)
    for read in waiting:
        read.result()
    for _ in range(10):
        fault.clients.read(fault.victim, floor=floor)
    return paused


@nemesis()
def rolling_restart(fault):
    for member in [fault.victim, *fault.others]:
        fault.system.stop([member], signal.SIGTERM)
        fault.system.settle()
    return True


@nemesis("pausable")
def pause_broker(fault):
    fault.system.broker.pause()
    fault.hold(2)
    fault.system.broker.resume()
    return True


@nemesis()
def clock_jump(fault):
    # Append times never go back. After a large jump ahead, no record would expire for the rest of the run.
    ahead = [2, 4] if "retention" in fault.system.parts else [3600, 86400]
    return fault.lasting([fault.victim], f"clock.read.after=shift@{fault.random.choice([-86400, -3600, *ahead])}")


# Scaling while a snapshot is written


@contextlib.contextmanager
def mid_snapshot(fault):
    with fault.armed(list(fault.system.members), "snapshot.sync.before=slow@600") as was_hit:
        yield fault.system.wait(was_hit)


@nemesis("cluster")
def join(fault):
    """A node joins, and then the victim leaves."""
    system = fault.system
    with mid_snapshot(fault) as is_writing:
        system.members.append(system.spare)
        system.settle()
    system.stop([fault.victim], signal.SIGTERM)
    system.members.remove(fault.victim)
    system.spare = fault.victim
    return is_writing


@nemesis("cluster")
def kill_in_move(fault):
    """The victim is drained. Meanwhile it dies, and in half of the cases one of the takers dies first."""
    other = fault.others[0]
    with contextlib.suppress(OSError, Refused):
        other.admin(f"nodes/{fault.victim.name}/drain", "POST")
    is_moving = False
    for _ in range(300):
        with contextlib.suppress(OSError, Refused):
            if is_moving := bool(other.admin("moves")["moves"]):
                break
        time.sleep(0.01)
    time.sleep(fault.random.random() * 0.5)
    if len(fault.others) > 1 and fault.random.random() < 0.5:
        fault.system.stop([fault.random.choice(fault.others)])
        time.sleep(fault.random.random() * 2)
    fault.system.stop([fault.victim])
    return is_moving


@nemesis("cluster")
def drain(fault):
    def order(action, owns):
        if (fault.victim.name in fault.owners(fault.others[0])) == owns:
            return True
        fault.others[0].admin(f"nodes/{fault.victim.name}/{action}", "POST")
        time.sleep(0.3)
        return False

    with mid_snapshot(fault) as is_writing:
        fault.system.require(f"{fault.victim.name} to be drained", lambda: order("drain", False))
    fault.clients.progress()
    fault.system.require(f"{fault.victim.name} to get work again", lambda: order("undrain", True))
    return is_writing


# The network


def links(fault, peers, with_broker=False):
    """From the victim to each peer, and back."""
    hosts = [peer.place for peer in peers] + ([fault.system.broker_host] if with_broker and fault.system.broker else [])
    return [link for host in hosts for link in ((fault.victim.place, host), (host, fault.victim.place))]


def disturb(fault, pairs, fate=lambda: None, meanwhile=None):
    with fault.system.network.disturbed(pairs, fate):
        packets = fault.system.wait(lambda: fault.system.network.packets)
        (meanwhile or fault.hold)()
    return packets


@nemesis("cluster", "network")
def partition(fault):
    """It lasts until one side has removed a node of the other."""
    def removal():
        fault.system.require("a removal", lambda: len(fault.owners(fault.others[0])) <= len(fault.others))
        fault.hold(0.3)

    return disturb(fault, links(fault, fault.others, fault.random.random() < 0.5), meanwhile=removal)


@nemesis("cluster", "network")
def partial_partition(fault):
    peer = fault.random.choice(fault.others)
    pairs = links(fault, [peer])[fault.random.choice([slice(2), slice(1), slice(1, 2)])]
    return disturb(fault, pairs, meanwhile=(lambda: fault.goes_on_without(fault.victim, peer)) if len(fault.others) > 1 else None)


@nemesis("cluster", "network", "kafka")
def cut_log(fault):
    pairs = links(fault, [], with_broker=True)[fault.random.choice([slice(2), slice(1), slice(1, 2)])]
    return disturb(fault, pairs, meanwhile=lambda: fault.goes_on_without(fault.victim))


@nemesis("cluster", "network")
def one_way_partition(fault):
    return disturb(fault, links(fault, fault.others, fault.random.random() < 0.5)[fault.random.randrange(2)::2])


@nemesis("cluster", "network")
def delay(fault):
    return disturb(fault, links(fault, fault.others, True), lambda: fault.random.uniform(0.1, 0.3))


@nemesis("cluster", "network")
def loss(fault):
    share = fault.random.choice([0.05, 0.3])
    return disturb(fault, links(fault, fault.others, True), lambda: None if fault.random.random() < share else 0)


# The disk


@nemesis()
def slow_disk(fault):
    return fault.lasting(fault.random.choice([[fault.victim], fault.system.members]), "*.sync.before=slow@200")


@nemesis("cluster")
def cut_snapshots(fault):
    calls, action = fault.random.choice(["*", "write", "sync"]), fault.random.choice(["hang", "fail"])
    with fault.armed([fault.victim], f"snapshot.{calls}.before={action}@1") as was_hit:
        if found := fault.system.wait(was_hit):
            fault.goes_on_without(fault.victim)
    return found


@nemesis("disk")
def full_disk(fault):
    def is_noticed():
        fault.system.disk.fill()
        return fault.anyone_said("MB left", "No space left", "is full")

    def attempt(what, act):
        try:
            fault.system.history.add("rescue", what=what, answer=act())
        except (OSError, Refused) as error:
            fault.system.history.add("rescue", "fail", what=what, **trouble(error))

    noticed = fault.system.wait(is_noticed)
    if "rescue" in fault.system.parts:
        node, patience = fault.victim, fault.system.patience
        attempt("drop", lambda: node.sql("CREATE VIEW IF NOT EXISTS spare AS SELECT 1 AS one; DROP VIEW spare", timeout=patience))
        attempt("snapshot", lambda: node.admin("snapshots/create", "POST", patience))
    fault.hold()
    fault.system.disk.free()
    return noticed


@nemesis("disk")
def power_cut(fault):
    system = fault.system
    # First the kill: a machine without power acknowledges nothing, but a sync that the cut overtakes may succeed.
    system.send(system.members)
    unsynced = system.files / f"unsynced-{fault.step['seed']}"
    unsynced.write_text("lost")
    system.disk.cut()
    system.stop(system.members)
    system.disk.unmount()
    system.disk.mount().check_returncode()
    return not unsynced.exists() or unsynced.read_text() != "lost"


@nemesis("disk", "embedded")
def lying_disk(fault):
    """Syncs of the log do nothing, and then the power fails. No log survives that, so the run must fail."""
    with fault.armed(fault.system.members, "log.sync.before=skip@1"):
        fault.clients.progress()
        return power_cut(fault)


@nemesis("backups")
def lost_log(fault):
    """All nodes die, and a last backup is made. Then the log and the snapshots are lost, and the backup is restored."""
    system, chores = fault.system, fault.chores
    with chores.backing_up:
        system.stop(system.members)
        if not chores.create():
            return False
        for folder in (system.files / "log", system.snapshots):
            shutil.rmtree(folder)
        try:
            chores.command("backup", "restore", chores.place, "--log", system.log, "--snapshots", system.snapshots)
            # No target is ahead of this backup.
            chores.command("backup", "resume", "--log", system.log)
        except Refused as refusal:
            raise Violation(f"the backup cannot be restored: {refusal}") from None
    return True


@nemesis("posts")
def dead_target(fault):
    receiver, before = fault.system.receiver, len(fault.system.history.events)
    receiver.is_down = True
    refused = fault.system.wait(lambda: select(fault.system.history.events[before:], "post", "fail"))
    fault.hold()
    receiver.is_down = False
    return refused


def damage(fault, change):
    """Changes a file of the newest snapshot, and of any that is written after it. Then all nodes must start from it."""
    system = fault.system
    epoch = system.require("a snapshot", lambda: system.coordinator.admin("snapshots/create", "POST"))["epoch"]
    system.stop(system.members)
    newest = {}
    for path in sorted(system.snapshots.rglob("*.state")):
        if (number := int(path.stem.split("-")[2])) >= epoch:
            newest.setdefault(number, []).append(path)
    for paths in newest.values():
        path = fault.random.choice(paths)
        data = path.read_bytes()
        place = fault.random.randrange(len(data))
        path.write_bytes(change(data, place))
        system.history.add("damage", file=path.name, place=place, size=len(data))
    system.settle()
    return fault.anyone_said("a snapshot cannot be")


@nemesis()
def flip_snapshot(fault):
    bit = 1 << fault.random.randrange(8)
    return damage(fault, lambda data, place: data[:place] + bytes([data[place] ^ bit]) + data[place + 1:])


@nemesis()
def truncate_snapshot(fault):
    return damage(fault, lambda data, place: data[:place])


# Failpoints

# The points of failpoints.c, and what they need.
POINTS = {
    "log.write": "embedded", "log.sync": "embedded", "broker.send": "kafka", "peer.send": "cluster",
    "acknowledgement.send": None, "answer.send": None, "snapshot.write": None, "snapshot.sync": None,
    "snapshot.rename": None, "snapshot.unlink": None, "snapshot.read": "cluster", "manifest.append": None,
    "sink.write": None, "sink.sync": None, "sink.rename": None, "generation.begin": "cluster",
}


def at_point(fault, action, codes):
    system, point = fault.system, fault.step["point"]
    # Only the coordinator comes to these, whichever node that is by then.
    members = system.members if point.startswith(("sink", "manifest", "snapshot.unlink")) else [fault.victim]
    in_recovery = point.startswith(("generation", "snapshot.read"))
    system.may_end |= dict.fromkeys(members, codes)
    count = 1 if point.startswith("generation") else fault.random.randint(1, 3)
    if in_recovery:
        system.require("a snapshot", lambda: system.coordinator.admin("snapshots/create", "POST"))
    with fault.armed(members, f"{point}={action}@{count}") as was_hit:
        if in_recovery:
            system.stop([fault.others[-1]])
            fault.others[-1].start()
        return system.wait(was_hit)


@nemesis()
def point_kill(fault):
    return at_point(fault, "kill", (-signal.SIGKILL,))


@nemesis()
def point_pause(fault):
    was_hit = at_point(fault, "pause", ())
    fault.hold(1.5)
    return was_hit


@nemesis()
def point_error(fault):
    return at_point(fault, "error", GIVES_UP)
