"""Makes histories, runs them on nodes and on the model, and shrinks them."""

import collections
import contextlib
import functools
import itertools
import json
import os
import pickle
import re
import shutil
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from testbed.node import Refused

from . import checks, rights  # noqa: F401 - a module adds its steps when it is imported
from .faults import Crash
from .site import Difference, Site
from .step import KINDS, Dice, Step, decode, encode
from .transactions import Race
from .wire import UNSURE, Answer
from .world import NAMES, USERS, Forbidden, Unknown, World

# Every history has these. It leaves out some of the others, so that the rest meet more often.
BASICS = ("CreateTable", "CreateView", "Insert", "Stage", "Switch", "Rollback", "Discard", "Finish")
FORBIDDEN = "it must be: "


def after(step: Step, world: World) -> World:
    """The world if the step takes effect."""
    # This is several times as quick as deepcopy.
    changed = pickle.loads(pickle.dumps(world))
    changed.excuses, changed.expects_refusal = [], False
    step.apply(changed)
    changed.end_subscriptions()
    changed.pause_sinks()
    return changed


def make(seed: int, length: int, without: list[str]) -> list[Step]:
    """The seed alone decides, and no answer of a node."""
    dice, steps = Dice(seed), []
    dice.kinds = [kind for name, kind in KINDS.items() if (name in BASICS or dice.chance(0.75)) and name not in without]
    while len(steps) < length:
        try:
            step = dice.step()
            changed = after(step, dice.world)
        except Unknown:
            continue
        except Forbidden:
            changed = None
        if changed and not changed.expects_refusal:
            dice.world = changed
        elif dice.chance(0.7):
            continue
        steps.append(step)
    return steps


@dataclass
class Tally:
    accepted: collections.Counter[str] = field(default_factory=collections.Counter)
    # By the kind of step, and the model's reason.
    refused: collections.Counter[tuple[str, str]] = field(default_factory=collections.Counter)
    left_out: int = 0

    def show(self) -> None:
        for kind in sorted({*self.accepted, *(kind for kind, _ in self.refused)}):
            own = {reason: count for (other, reason), count in self.refused.most_common() if other == kind}
            forbidden = sum(count for reason, count in own.items() if reason.startswith(FORBIDDEN))
            excused = "".join(f"; {count} because {reason}" for reason, count in own.items() if not reason.startswith(FORBIDDEN))
            print(f"  {kind:<13}{self.accepted[kind]:>6} accepted {sum(own.values()):>5} refused: {forbidden} had to be{excused}")
        print(f"  {self.left_out} steps were left out, because earlier ones were refused")

    def stubborn(self) -> list[str]:
        """The kinds of steps that were nearly always refused when the nodes had the choice.

        One history may try the same outdated release ten times, so ten refusals prove nothing.
        """
        chosen = collections.Counter(kind for kind, reason in self.refused.elements() if not reason.startswith(FORBIDDEN))
        return [kind for kind, count in chosen.items() if count >= 20 and count > 9 * self.accepted[kind]]


@dataclass
class Finding:
    kind: str
    detail: str
    # The history up to the step that shows it.
    steps: list[Step]
    # The places of the steps that took no effect.
    refused: set[int]

    def spelled(self, steps: list[Step]) -> Iterator[tuple[Step, str]]:
        """Those of these steps that make sense with their statements, if the nodes refuse what they have refused before."""
        world, refused = World(), [self.steps[place] for place in self.refused]
        for step in steps:
            before = world
            try:
                changed = after(step, world)
                world = world if any(step is other for other in refused) else changed
            except Unknown:
                continue
            except Forbidden:
                pass
            yield step, step.sql(before)


class Run:
    """One history on new nodes."""

    def __init__(self, site: Site, tally: Tally, say: Callable[[str], None], trusted: int) -> None:
        """To save time, rows and rights are not compared during the first `trusted` steps."""
        self.site, self.tally, self.say, self.trusted = site, tally, say, trusted
        self.world: World = World()
        self.steps: list[Step] = []
        self.refused: set[int] = set()
        # A needless refusal changes nothing, so the history goes on after it.
        self.findings: list[Finding] = []

    def note(self, difference: Difference) -> None:
        if all(finding.kind != difference.kind for finding in self.findings):
            self.findings.append(Finding(difference.kind, difference.detail, list(self.steps), set(self.refused)))

    def count(self, step: Step, answer: Answer, reasons: list[str]) -> None:
        name = type(step).__name__
        if not answer.code:
            self.tally.accepted[name] += 1
            return
        self.tally.refused[name, reasons[0] if reasons else "of no known reason"] += 1
        if not reasons or answer.code.startswith("XX"):
            gist = " ".join(re.sub(r'"[^"]*"|\d+', "…", answer.message).split()[:9])
            self.note(Difference(f"{name} is refused with {answer.code} ({gist})", answer.message))

    def take(self, step: Step) -> None:
        changed = None
        try:
            changed = after(step, self.world)
            reasons = changed.excuses
        except Unknown:
            self.tally.left_out += 1
            return
        except Forbidden as reason:
            reasons = [f"{FORBIDDEN}{reason}"]
        self.steps.append(step)
        self.say(f"{step.user}: {step.sql(self.world)}")
        if isinstance(step, Race):
            return self.race(step)
        answer = step.send(self.site, self.world)
        self.say(f"    {answer}")
        if isinstance(step, Crash) and answer.code:
            self.count(step, Answer(), reasons)
            if changed and (answer.code in UNSURE or answer.code == "57P03"):
                return self.judge([changed, self.world])
        else:
            self.count(step, answer, reasons)
        if answer.code:
            return self.judge([self.world], ". The step was refused, and must have changed nothing")
        if not changed:
            raise Difference(f"{type(step).__name__} is accepted ({reasons[0].removeprefix(FORBIDDEN)})", step.sql(self.world))
        self.follow(step, changed, answer)
        self.judge([changed])

    def follow(self, step: Step, world: World, answer: Answer) -> None:
        checks.await_push(self.site, world)
        step.follow(self.site, world, answer)

    def race(self, race: Race) -> None:
        answers = race.run(self.site, self.world)
        for step, answer in answers:
            self.say(f"    {type(step).__name__}: {answer}")
        self.count(race, next((answer for _, answer in answers if answer.code), Answer()), ["two steps have met"])
        worlds = []
        for order in itertools.permutations(step for step, answer in answers if not answer.code):
            with contextlib.suppress(Forbidden, Unknown):
                worlds.append(functools.reduce(lambda world, step: after(step, world), order, self.world))
        if not worlds:
            raise Difference("two steps are accepted that exclude each other", race.sql(self.world))
        self.judge(worlds)

    def judge(self, worlds: list[World], circumstance: str = "") -> None:
        """Goes on with the one that the nodes show. Each step asks the next node, and tries the rights of one user."""
        self.site.turn += 1
        user = USERS[len(self.steps) // len(self.site.members) % len(USERS)]
        try:
            shown = checks.agree(self.site, worlds, [user], with_rows=len(self.steps) > self.trusted or len(worlds) > 1)
        except Difference as difference:
            raise Difference(difference.kind, difference.detail + circumstance) from None
        if shown is self.world:
            self.refused.add(len(self.steps) - 1)
        self.world = shown


def play(steps: list[Step], nodes: int, folder: Path, tally: Tally, say: Callable[[str], None] | None = None, trusted: int = 0,
         is_shrinking: bool = False) -> list[Finding]:
    shutil.rmtree(folder, ignore_errors=True)
    with contextlib.closing(Site(folder, nodes, is_shrinking)) as site, own_log():
        run = Run(site, tally, say or (lambda _: None), trusted)
        try:
            site.open()
            for step in steps:
                run.take(step)
            checks.agree(site, [run.world])
        except Difference as difference:
            run.note(difference)
        except Refused as refusal:
            run.note(Difference(f"a request fails with {refusal.status}", str(refusal)))
    return run.findings


@contextlib.contextmanager
def own_log() -> Iterator[None]:
    """With a log in Kafka, each history needs other topics."""
    if shared := os.environ.get("TEST_LOG"):
        address, mark, properties = shared.partition("?")
        os.environ["TEST_LOG"] = f"{address}{time.time_ns():x}{mark}{properties}"
    try:
        yield
    finally:
        if shared:
            os.environ["TEST_LOG"] = shared


def shrink(finding: Finding, nodes: int, folder: Path, seconds: float) -> Finding:
    """Leaves out whole relations and then ever shorter runs of steps, while a difference of the same kind stays."""
    end, tried = time.monotonic() + seconds, set()

    def sensible(steps: list[Step]) -> list[Step]:
        """Without the steps that have lost their relations. That needs no node."""
        return [step for step, _ in finding.spelled(steps)]

    def attempt(steps: list[Step]) -> bool:
        nonlocal finding
        if time.monotonic() > end or tuple(steps) in tried:
            return False
        tried.add(tuple(steps))
        again = [each for each in play(steps, nodes, folder, Tally(), trusted=len(steps) - 3, is_shrinking=True) if each.kind == finding.kind]
        finding = again[0] if again else finding
        return bool(again)

    def leave_out(is_gone: Callable[[int, Step], bool]) -> None:
        if time.monotonic() > end:
            return
        *earlier, last = finding.steps
        shorter = sensible([*(step for place, step in enumerate(earlier) if not is_gone(place, step)), last])
        if shorter[-1:] == [last] and len(shorter) <= len(earlier):
            attempt(shorter)

    for name in (name for names in NAMES.values() for name in names):
        leave_out(lambda _, step: f"name='{name}'" in repr(step))
    size = len(finding.steps) // 2
    while size > 1:
        size = (size + 1) // 2
        for stop in range(len(finding.steps) - 1, 0, -size):
            leave_out(lambda place, _: stop - size <= place < stop)
    place = 0
    while place < len(steps := finding.steps):
        if not any(attempt([*steps[:place], simpler, *steps[place + 1:]]) for simpler in steps[place].simpler()):
            place += 1
    for gone in reversed(range(len(finding.steps) - 1)):
        leave_out(lambda place, _: place == gone)
    return finding


def write_script(path: Path, finding: Finding, nodes: int) -> None:
    statements = {id(step): text for step, text in finding.spelled(finding.steps)}
    lines = [f"# {line}" for line in f"{finding.kind}: {finding.detail}".splitlines()]
    lines.append(f"# chaos/model --nodes {nodes} --script {path}")
    for step in finding.steps:
        lines += ["", f"# {step.user}: {statements.get(id(step), '…')}", json.dumps(encode(step))]
    path.write_text("\n".join(lines) + "\n")


def read_script(path: Path) -> list[Step]:
    return [decode(json.loads(line)) for line in path.read_text().splitlines() if line and not line.startswith("#")]
