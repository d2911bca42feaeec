"""Transactions, alone and with another step before their COMMIT."""

import concurrent.futures
import copy
import dataclasses
from collections.abc import Callable
from dataclasses import dataclass
from typing import Self

from .relations import AlterColumn, Constraint, CreateSink, Drop, Index, Rename, ReplaceView
from .releases import Rollback, Switch
from .rows import Delete, Erase, Insert, Push, Truncate, Update
from .site import Site
from .step import Dice, Step
from .wire import Answer
from .world import TABLE, Forbidden, Unknown, World, assume

WRITES = (Insert, Update, Delete, Truncate)


@dataclass(frozen=True)
class Transaction(Step):
    steps: tuple[Step, ...]
    commits: bool = True
    isolation: str = "READ COMMITTED"

    weight = 7

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        before, steps = dice.world, []
        user, size = dice.user(dice.relation(TABLE)), dice.randint(2, 4)
        try:
            for _ in range(30):
                trial = copy.deepcopy(dice.world)
                try:
                    step = dataclasses.replace(dice.step(lambda kind: kind.is_transactional), user=user)
                    step.apply(trial)
                except Unknown:
                    continue
                except Forbidden:
                    if steps and dice.chance(0.1):
                        return cls(user, (*steps, step))
                    continue
                dice.world = trial
                steps.append(step)
                if len(steps) == size:
                    break
        finally:
            dice.world = before
        assume(steps)
        return cls(user, tuple(steps), dice.chance(0.9))

    def apply(self, world: World) -> None:
        inner, closed = world if self.commits else copy.deepcopy(world), set(world.closed)
        # The kinds of the steps so far that have named each table.
        used: dict[str, list[type[Step]]] = {}
        for step in self.steps:
            earlier, table = used.setdefault(step.name, []), inner.find(step.name)
            if earlier and table and table.kind == TABLE:
                amends = isinstance(step, Update | Delete | Truncate) or {Update, Delete} & set(earlier)
                world.excuse(amends and not table.is_keyed, "the transaction uses a table that it amends", is_likely=True)
                world.excuse(AlterColumn in (*earlier, type(step)), "the transaction uses a table that it alters")
            earlier.append(type(step))
            try:
                step.apply(inner)
            except Forbidden:
                # Some refusals come only at COMMIT.
                assume(self.commits)
                raise
        world.excuses = world.excuses + inner.excuses
        # A sink may or may not write the changes of the transaction that drops it.
        world.closed = {tag: rows for tag, rows in world.closed.items() if tag in closed}

    def statements(self, world: World) -> list[str]:
        """They end with the first one that must be refused."""
        found, inner = [f"BEGIN ISOLATION LEVEL {self.isolation}"], copy.deepcopy(world)
        for step in self.steps:
            found.append(step.sql(inner))
            try:
                step.apply(inner)
            except Forbidden:
                break
        return [*found, "COMMIT" if self.commits else "ROLLBACK"]

    def sql(self, world: World) -> str:
        return "; ".join(self.statements(world))

    def send(self, site: Site, world: World, before_end: Callable[[], None] | None = None) -> Answer:
        for step in self.steps:
            if isinstance(step, CreateSink):
                site.sink_folder(step.tag)
        *statements, end = self.statements(world)
        with site.connect(self.user) as connection:
            for text in statements:
                if (answer := connection.run(site.spelled(text))).code:
                    return answer
            (before_end or site.at_last_request)()
            return connection.run(end)

    def simpler(self) -> list[Step]:
        if len(self.steps) == 1:
            return list(self.steps)
        return [dataclasses.replace(self, steps=self.steps[:place] + self.steps[place + 1:]) for place in range(len(self.steps))]


@dataclass(frozen=True)
class Race(Step):
    """A transaction writes, another step comes, and the transaction commits. What is accepted must fit one order of the two."""

    transaction: Transaction
    other: Step

    weight, is_visible = 4, False

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        table = dice.relation(TABLE)
        dice.focus = {table.tag}
        try:
            write = dice.step(lambda kind: kind in (Insert, Update, Delete))
            other = dice.step(lambda kind: kind in (*WRITES, Push, Erase, AlterColumn, Constraint, Index, Drop, Rename, ReplaceView, Switch, Rollback))
        finally:
            dice.focus = set()
        return cls(write.user, Transaction(write.user, (write,), isolation=dice.choice(["READ COMMITTED", "SERIALIZABLE"])), other)

    def apply(self, world: World) -> None:
        # A push takes no turn, so it may be replaced by an INSERT of its key.
        assume(not (isinstance(self.transaction.steps[0], Insert) and isinstance(self.other, Push)))
        try:
            self.other.apply(copy.deepcopy(world))
            self.transaction.apply(world)
        except Forbidden as reason:
            raise Unknown from reason
        trial = copy.deepcopy(world)
        try:
            self.other.apply(trial)
        except Forbidden:
            return
        vars(world).update(vars(trial))

    def sql(self, world: World) -> str:
        *statements, end = self.transaction.statements(world)
        return f"{'; '.join(statements)}; /* meanwhile {self.other.user}: {self.other.sql(world)} */ {end}"

    def run(self, site: Site, world: World) -> list[tuple[Step, Answer]]:
        """The other step may wait for the transaction, so COMMIT does not wait long for it."""
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            sent: list[concurrent.futures.Future[Answer]] = []

            def meanwhile() -> None:
                site.turn += 1
                sent.append(pool.submit(self.other.send, site, world))
                concurrent.futures.wait(sent, timeout=1.5)

            answer = self.transaction.send(site, world, meanwhile)
            return [(self.transaction, answer), *[(self.other, each.result()) for each in sent]]

    def simpler(self) -> list[Step]:
        return [self.transaction, self.other]
