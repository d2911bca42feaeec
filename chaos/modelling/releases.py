"""The steps of releases. A script names a release by a tag, because the nodes choose its number."""

from dataclasses import dataclass, replace
from typing import Self

from .relations import NEW_READER, judge_version, statement
from .rows import AMOUNTS
from .site import Site
from .step import Dice, Step
from .wire import Answer
from .world import (
    MATERIALIZED,
    OVER,
    ROLLED_BACK,
    STAGED,
    SWITCHED,
    TABLE,
    VIEW,
    Release,
    Version,
    World,
    assume,
    require,
)

KEPT_MAX = 3


def consent(world: World) -> str:
    """The clause that accepts what a release may show, send or drop. It accepts no lost rows and no lost history."""
    kept = [(tag, version) for release in world.releases.values() for tag, version in release.others.items()]
    ids = {f"{kind}:{each.name}" for each in world.relations.values() for kind in ("show", "sink")} | {"show:(hidden)"}
    for tag, version in kept + [(tag, each.version) for tag, each in world.relations.items()]:
        if tag in world.relations:
            ids |= {f"{kind}:{world.relations[tag].name}.x{extra}" for extra in version.extras for kind in ("show", "drop")}
    return f" WITH (accept = '{','.join(sorted(ids))}')"


@dataclass(frozen=True)
class Stage(Step):
    tag: int
    # The name of each relation, with a view's new least amount. A table gets a new column.
    changes: tuple[tuple[str, int], ...]

    weight, is_visible = 6, False

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        assume(len(dice.world.kept()) < KEPT_MAX)
        relations = [dice.relation(TABLE, MATERIALIZED, VIEW) for _ in range(dice.choice([1, 1, 1, 2]))]
        changes = {each.name: dice.randrange(AMOUNTS // 2) for each in sorted(relations, key=lambda each: each.tag)}
        return cls(dice.user(relations[0]), dice.tag(), tuple(changes.items()))

    def versions(self, world: World) -> dict[int, Version]:
        found = [(world.get(name), least) for name, least in self.changes]
        return {each.tag: each.version._replace(extras=(*each.version.extras, self.tag)) if each.kind == TABLE else Version(least)
                for each, least in found}

    def apply(self, world: World) -> None:
        versions = self.versions(world)
        assume(all(version != world.relations[tag].version for tag, version in versions.items()))
        # The same text would go on with the release that is there.
        assume(all(release.others != versions for release in world.kept()))
        for tag in versions:
            judge_version(world, self.user, world.relations[tag])
        for release in world.meeting(versions):
            if release.state == ROLLED_BACK:
                release.doubt = release.doubt or "another release was staged"
        world.releases[self.tag] = Release(versions, number=len(world.releases) + 1, doubt="records were deleted" if world.has_lost(versions) else None)

    def sql(self, world: World) -> str:
        statements = [f"CREATE {statement(world, world.relations[tag], version)}" for tag, version in sorted(self.versions(world).items())]
        return f"STAGE RELEASE $$ {'; '.join(statements)} $$"

    def follow(self, site: Site, world: World, answer: Answer) -> None:
        world.releases[self.tag].number = answer.results[0][0]["release"]


class Apply(Stage):
    """Stages a release and switches."""

    weight = 3

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        return super().draw(dice)

    def apply(self, world: World) -> None:
        # A refused one may stay staged.
        assume(not world.has_lost(self.versions(world)))
        super().apply(world)
        Switch(self.user, self.tag).apply(world)

    def sql(self, world: World) -> str:
        return super().sql(world).replace("STAGE", "APPLY", 1) + consent(replace(world, releases=world.releases | {self.tag: Release(self.versions(world))}))


@dataclass(frozen=True)
class ReleaseStep(Step):
    tag: int

    @classmethod
    def draw_for(cls, dice: Dice, *states: str) -> Self:
        """Now and then it draws a release that is over."""
        tag = dice.pick([tag for tag, each in dice.world.releases.items() if each.state in states or each.state == OVER and dice.chance(0.02)])
        return cls(dice.user(dice.world.relations.get(next(iter(dice.world.releases[tag].others)))), tag)

    def release(self, world: World, *states: str) -> Release | None:
        """None if it is over. Then the step must have no effect."""
        assume((release := world.releases.get(self.tag)) and release.state in (*states, OVER))
        world.excuse(release.state == OVER, "the release is over")
        world.excuse(release.doubt, release.doubt)
        return None if release.state == OVER else release

    def exchange(self, world: World, release: Release, state: str) -> None:
        world.expects_refusal |= release.doubt == NEW_READER
        for tag in release.others:
            judge_version(world, self.user, world.relations[tag])
        serving = {tag: world.relations[tag].version for tag in release.others}
        world.serve(release.others, by=release)
        release.others, release.state, release.doubt = serving, state, None

    def end(self, world: World, *states: str) -> None:
        if release := self.release(world, *states):
            # One that has ended by itself has no owner.
            owns = all(world.owns(self.user, world.relations[tag]) for tag in release.others)
            assume(owns or not release.doubt)
            require(owns, "not the owner")
            release.state = OVER

    def sql(self, world: World) -> str:
        return f"{type(self).__name__.upper()} RELEASE {world.releases[self.tag].number}"


class Switch(ReleaseStep):
    weight = 8

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        return cls.draw_for(dice, STAGED, ROLLED_BACK)

    def apply(self, world: World) -> None:
        if release := self.release(world, STAGED, ROLLED_BACK):
            self.exchange(world, release, SWITCHED)

    def sql(self, world: World) -> str:
        return super().sql(world) + consent(world)


class Rollback(ReleaseStep):
    weight = 7

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        return cls.draw_for(dice, SWITCHED)

    def apply(self, world: World) -> None:
        if release := self.release(world, SWITCHED):
            self.exchange(world, release, ROLLED_BACK)

    def sql(self, world: World) -> str:
        return super().sql(world) + consent(world)


class Discard(ReleaseStep):
    weight, is_visible = 1.5, False

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        return cls.draw_for(dice, STAGED)

    def apply(self, world: World) -> None:
        self.end(world, STAGED)


class Finish(ReleaseStep):
    weight, is_visible = 2, False

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        return cls.draw_for(dice, SWITCHED, ROLLED_BACK)

    def apply(self, world: World) -> None:
        self.end(world, SWITCHED, ROLLED_BACK)
