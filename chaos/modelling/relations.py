"""Steps that create, change and drop relations."""

from dataclasses import dataclass
from typing import Self

from .rows import AMOUNTS, breaks_constraints, has_twins
from .site import Site
from .step import Dice, Step
from .wire import Answer
from .world import (
    ADMIN,
    CREATE,
    FILES,
    LOG_RETENTION,
    MATERIALIZED,
    OVER,
    QUERIES,
    SINK,
    TABLE,
    VIEW,
    Relation,
    Version,
    World,
    assume,
    require,
)

OPTIONS = {
    TABLE: {"retention": ("30 days", "60 days")},
    MATERIALIZED: {"memory": ("256MB", "512MB"), "freshness": ("50 seconds", "40 seconds")},
    SINK: {"freshness": ("50 seconds", "40 seconds")},
}
NEW_READER = "it has a new reader"
READABLE = (TABLE, MATERIALIZED, VIEW)


def statement(world: World, relation: Relation, version: Version) -> str:
    """What follows CREATE for this version of a table or a view, with the settings that it has now."""
    options = ", ".join(f"{name} = '{value}'" for name, value in relation.options.items())
    if "archive" in relation.options:
        options += f", retention = '{LOG_RETENTION}'"
    settings = f" WITH ({options})" if options else ""
    if relation.kind != TABLE:
        return f"{relation.kind.upper()} {relation.name}{settings} AS {world.query(relation, version)}"
    parts = [f"id int{' PRIMARY KEY' * relation.is_keyed}", "grp int",
             f"amount {'bigint' if version.is_wide else 'int'}{' NOT NULL' * version.is_strict}", "who text"]
    parts += [f"x{extra} int DEFAULT {extra}" for extra in version.extras]
    parts += [f"CONSTRAINT {name} CHECK (amount <> {amount})" for name, amount in relation.checks.items()]
    return f"TABLE {relation.name} ({', '.join(parts)}){settings}"


def judge_version(world: World, user: str, relation: Relation) -> None:
    """What a user needs to let another version of a relation serve."""
    require(world.owns(user, relation), "not the owner")
    require(all(world.has(user, "SELECT", world.relations[tag]) for tag in relation.inputs), "no right SELECT")
    world.excuse(not world.has(user, CREATE), "no right to create", is_likely=True)
    world.excuse(not world.reads_inputs(user, relation), "an input cannot be read")
    world.excuse(breaks_constraints(relation), "rows break a constraint")
    world.rebuild([relation.tag])
    relation.releasers.add(user)


def release_at_once(world: World, user: str, relation: Relation, version: Version) -> None:
    assume(version != relation.version)
    judge_version(world, user, relation)
    world.excuse(world.meeting([relation.tag]), "a release has another version")
    world.serve({relation.tag: version})


def adjust(world: World, user: str, name: str) -> Relation:
    """The relation, for a change that must outlast switches and rollbacks."""
    relation = world.owned(user, name)
    for release in world.kept():
        if relation.tag in world.below(release.others):
            world.excuse(True, "a release has another version")
            release.doubt = release.doubt or "a setting was changed"
    return relation


def claim(world: World, name: str) -> None:
    world.excuse(any(each.first_name == name for each in world.relations.values()), "a renamed sink keeps the name", is_likely=True)


def attach(world: World, user: str, inputs: tuple[str, ...]) -> tuple[int, ...]:
    """The tags of relations that get a new reader."""
    found = [world.get(name) for name in inputs]
    require(all(world.reads(user, relation) for relation in found), "no right SELECT")
    for release in world.kept():
        if world.below(release.others) & {relation.tag for relation in found}:
            release.doubt = release.doubt or NEW_READER
    return tuple(relation.tag for relation in found)


@dataclass(frozen=True)
class CreateTable(Step):
    name: str
    tag: int
    is_keyed: bool
    # Its records leave the log at once, and nothing else may differ.
    is_archived: bool = False

    weight, is_transactional = 4, True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        return cls(dice.user(), dice.name(TABLE), (tag := dice.tag()), dice.chance(0.5), tag % 2 == 1)

    def table(self) -> Relation:
        return Relation(self.tag, self.name, TABLE, self.user, is_keyed=self.is_keyed, options={"archive": "true"} if self.is_archived else {})

    def apply(self, world: World) -> None:
        world.require_rights(self.user, CREATE)
        world.add(self.table())
        world.excuse(world.topics.setdefault(self.name, set()) - {self.user}, "the topic had another owner", is_likely=self.user != ADMIN)
        world.topics[self.name].add(self.user)
        if self.is_archived:
            world.archived.add(self.name)

    def sql(self, world: World) -> str:
        return f"CREATE {statement(world, self.table(), Version())}"


@dataclass(frozen=True)
class CreateView(Step):
    name: str
    tag: int
    kind: str
    shape: str
    inputs: tuple[str, ...]
    least: int

    weight, is_transactional = 5, True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        kind, shape = dice.choice([MATERIALIZED] * 3 + [VIEW]), dice.choice(["filter", *QUERIES])
        inputs = [dice.relation(*READABLE, where=lambda each: len(dice.world.above([each.tag])) < 4) for _ in range(1 + ("{1}" in QUERIES[shape]))]
        return cls(dice.user(inputs[0]), dice.name(kind), dice.tag(), kind, shape, tuple(each.name for each in inputs), dice.randrange(AMOUNTS // 2))

    def view(self, world: World) -> Relation:
        inputs = tuple(world.get(name).tag for name in self.inputs)
        return Relation(self.tag, self.name, self.kind, self.user, inputs, self.shape, version=Version(self.least))

    def apply(self, world: World) -> None:
        attach(world, self.user, self.inputs)
        world.require_rights(self.user, CREATE)
        world.add(self.view(world))

    def sql(self, world: World) -> str:
        return f"CREATE {statement(world, self.view(world), Version(self.least))}"


@dataclass(frozen=True)
class CreateSink(Step):
    name: str
    tag: int
    input: str

    weight, is_transactional = 4, True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        source = dice.relation(*READABLE)
        return cls(dice.user(source), dice.name(SINK), dice.tag(), source.name)

    def apply(self, world: World) -> None:
        inputs = attach(world, self.user, (self.input,))
        world.require_rights(self.user, CREATE, FILES)
        claim(world, self.name)
        world.add(Relation(self.tag, self.name, SINK, self.user, inputs, first_name=self.name))

    def sql(self, world: World) -> str:
        return f"CREATE SINK {self.name} FROM {self.input} WITH (connector = 'file', path = '$SINKS/{self.tag}', interval = '20 milliseconds')"

    def send(self, site: Site, world: World) -> Answer:
        site.sink_folder(self.tag)
        return super().send(site, world)


@dataclass(frozen=True)
class Drop(Step):
    name: str
    cascades: bool

    weight, is_transactional = 3, True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        relation = dice.relation(SINK) if dice.chance(0.3) else dice.relation()
        return cls(dice.user(relation), relation.name, relation.kind != SINK and dice.chance(0.5))

    def apply(self, world: World) -> None:
        relation = world.owned(self.user, self.name)
        gone = world.below([relation.tag])
        require(self.cascades or len(gone) == 1, "it has readers")
        world.excuse(world.has_redirected and relation.kind == TABLE, "a sink may need its former input")
        world.disturb(gone, "a relation was dropped")
        for release in world.kept():
            if gone & set(release.others):
                release.state = OVER
        world.dropped |= {world.relations[tag].name for tag in gone if world.relations[tag].kind != TABLE and world.meeting([tag])}
        world.closed |= {tag: world.rows(world.relations[tag]) for tag in gone if world.relations[tag].kind == SINK and not world.relations[tag].is_behind}
        world.relations = {tag: each for tag, each in world.relations.items() if tag not in gone}

    def sql(self, world: World) -> str:
        return f"DROP {world.get(self.name).kind.upper()} {self.name}{' CASCADE' * self.cascades}"


@dataclass(frozen=True)
class Rename(Step):
    name: str
    to: str

    is_transactional = True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        relation = dice.relation()
        return cls(dice.user(relation), relation.name, dice.name(relation.kind))

    def apply(self, world: World) -> None:
        relation = world.owned(self.user, self.name)
        require(not world.find(self.to), "the name is taken")
        world.excuse(not world.has(self.user, CREATE), "no right to create")
        world.disturb([relation.tag], "a relation was renamed")
        claim(world, self.to)
        relation.former_names.add(relation.name)
        relation.name = self.to

    def sql(self, world: World) -> str:
        return f"ALTER {world.get(self.name).kind.upper()} {self.name} RENAME TO {self.to}"


@dataclass(frozen=True)
class ReplaceView(Step):
    name: str
    least: int

    weight, is_transactional = 2, True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        view = dice.relation(MATERIALIZED, VIEW)
        return cls(dice.user(view), view.name, dice.randrange(AMOUNTS // 2))

    def apply(self, world: World) -> None:
        view = world.get(self.name)
        readers = [world.relations[tag] for tag in world.below([view.tag])]
        world.excuse(view.kind == VIEW and not all(world.owns(self.user, each) for each in readers), "a reader has another owner")
        release_at_once(world, self.user, view, Version(self.least))

    def sql(self, world: World) -> str:
        return f"CREATE OR REPLACE {statement(world, world.get(self.name), Version(self.least))}"


@dataclass(frozen=True)
class AlterColumn(Step):
    """Adds a column or drops it, or turns NOT NULL or the width of `amount` around."""

    name: str
    change: str
    extra: int

    weight, is_transactional = 3, True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        table = dice.relation(TABLE)
        extra = dice.choice(table.version.extras) if table.version.extras and dice.chance(0.6) else dice.tag()
        return cls(dice.user(table), table.name, dice.choice(["column", "column", "null", "null", "type"]), extra)

    def changed(self, old: Version) -> tuple[Version, str]:
        if self.change == "null":
            return old._replace(is_strict=not old.is_strict), f"ALTER amount {'DROP' if old.is_strict else 'SET'} NOT NULL"
        if self.change == "type":
            return old._replace(is_wide=not old.is_wide), f"ALTER amount TYPE {'int' if old.is_wide else 'bigint'}"
        if self.extra in old.extras:
            return old._replace(extras=tuple(each for each in old.extras if each != self.extra)), f"DROP COLUMN x{self.extra}"
        return old._replace(extras=(*old.extras, self.extra)), f"ADD COLUMN x{self.extra} int DEFAULT {self.extra}"

    def apply(self, world: World) -> None:
        table = world.get(self.name)
        version = self.changed(table.version)[0]
        require(not version.is_strict or all(row.amount is not None for row in table.rows), "NOT NULL")
        release_at_once(world, self.user, table, version)

    def sql(self, world: World) -> str:
        return f"ALTER TABLE {self.name} {self.changed(world.get(self.name).version)[1]}"


@dataclass(frozen=True)
class SetOption(Step):
    name: str
    option: str
    value: str | None

    weight, is_transactional = 3, True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        relation = dice.relation(*OPTIONS)
        option, values = dice.choice(list(OPTIONS[relation.kind].items()))
        option = relation.retention if option == "retention" else option
        return cls(dice.user(relation), relation.name, option, dice.choice([*values, *[None] * (option in relation.options)]))

    def apply(self, world: World) -> None:
        relation = adjust(world, self.user, self.name)
        assume(relation.kind != TABLE or self.option == relation.retention)
        world.excuse(self.option == "retention" and world.archived & {self.name, *relation.former_names}, "a former table has left an archive")
        relation.options = {name: value for name, value in (relation.options | {self.option: self.value}).items() if value}

    def sql(self, world: World) -> str:
        change = f"SET ({self.option} = '{self.value}')" if self.value else f"RESET ({self.option})"
        return f"ALTER {world.get(self.name).kind.upper()} {self.name} {change}"


@dataclass(frozen=True)
class Comment(Step):
    name: str
    text: str | None

    weight, is_transactional = 1.5, True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        relation = dice.relation()
        return cls(dice.user(relation), relation.name, None if relation.comment and dice.chance(0.5) else f"note {dice.tag()}")

    def apply(self, world: World) -> None:
        adjust(world, self.user, self.name).comment = self.text

    def sql(self, world: World) -> str:
        return f"COMMENT ON {world.get(self.name).kind.upper()} {self.name} IS {repr(self.text) if self.text else 'NULL'}"


@dataclass(frozen=True)
class Index(Step):
    """Creates an index, or drops it if it is there."""

    name: str
    index: str
    is_unique: bool

    weight, is_transactional = 2.5, True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        relation = dice.relation(TABLE, MATERIALIZED)
        return cls(dice.user(relation), relation.name, next(iter(relation.indexes), f"i{dice.tag()}"), relation.kind == TABLE and dice.chance(0.4))

    def apply(self, world: World) -> None:
        relation = adjust(world, self.user, self.name)
        if relation.indexes.pop(self.index, None) is None:
            assume(all(self.index not in each.indexes for each in world.relations.values()))
            world.excuse(not world.reads(self.user, relation), "an input cannot be read")
            world.excuse(self.is_unique and has_twins(relation.rows), "rows break the constraint")
            relation.indexes[self.index] = self.is_unique

    def sql(self, world: World) -> str:
        if self.index in world.get(self.name).indexes:
            return f"DROP INDEX {self.index}"
        return f"CREATE {'UNIQUE ' * self.is_unique}INDEX {self.index} ON {self.name} (amount)"


@dataclass(frozen=True)
class Constraint(Step):
    """Adds a constraint, or drops it if it is there."""

    name: str
    constraint: str
    amount: int

    weight, is_transactional = 2, True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        table = dice.relation(TABLE)
        return cls(dice.user(table), table.name, next(iter(table.checks), f"c{dice.tag()}"), dice.randrange(AMOUNTS))

    def apply(self, world: World) -> None:
        table = adjust(world, self.user, self.name)
        if table.checks.pop(self.constraint, None) is None:
            world.excuse(any(row.amount == self.amount for row in table.rows), "rows break the constraint")
            table.checks[self.constraint] = self.amount

    def sql(self, world: World) -> str:
        if self.constraint in world.get(self.name).checks:
            return f"ALTER TABLE {self.name} DROP CONSTRAINT {self.constraint}"
        return f"ALTER TABLE {self.name} ADD CONSTRAINT {self.constraint} CHECK (amount <> {self.amount})"


@dataclass(frozen=True)
class RedirectSink(Step):
    name: str
    input: str

    weight = 1.5

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        sink = dice.relation(SINK)
        return cls(dice.user(sink), sink.name, dice.relation(*READABLE).name)

    def apply(self, world: World) -> None:
        sink, source = adjust(world, self.user, self.name), world.get(self.input)
        assume(sink.inputs != (source.tag,) and not world.has_lost([sink.tag, source.tag]))
        sink.inputs = attach(world, self.user, (self.input,))
        world.has_redirected = True
        world.excuse(True, "the columns or the key may differ")

    def sql(self, world: World) -> str:
        return f"ALTER SINK {self.name} SET FROM {self.input}"


@dataclass(frozen=True)
class PauseSink(Step):
    """Pauses a sink, or lets it go on."""

    name: str

    is_visible = False

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        paused = [each for each in dice.world.relations.values() if each.is_paused]
        sink = paused[0] if paused else dice.relation(SINK)
        return cls(dice.user(sink), sink.name)

    def apply(self, world: World) -> None:
        sink = world.owned(self.user, self.name)
        sink.rows, sink.is_paused = world.rows(sink), not sink.is_paused

    def sql(self, world: World) -> str:
        return f"ALTER SINK {self.name} {'RESUME' if world.get(self.name).is_paused else 'PAUSE'}"


@dataclass(frozen=True)
class Replay(Step):
    name: str

    weight = 0.7

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        view = dice.relation(MATERIALIZED)
        return cls(dice.user(view), view.name)

    def apply(self, world: World) -> None:
        view = world.get(self.name)
        judge_version(world, self.user, view)
        world.disturb([view.tag], "a view was replayed")

    def sql(self, world: World) -> str:
        return f"REPLAY {self.name}"


@dataclass(frozen=True)
class Replan(Replay):
    """A replay if there is another plan, and else nothing."""

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        return super().draw(dice)

    def apply(self, world: World) -> None:
        view = world.get(self.name)
        assume(not world.owns(self.user, view) or world.reads_inputs(self.user, view))
        super().apply(world)

    def sql(self, world: World) -> str:
        return f"REPLAN {self.name}"
