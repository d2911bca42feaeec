"""Steps that change the rows of tables."""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from testbed.admin import order
from testbed.node import Refused
from testbed.zstd_frames import unpacked

from .site import PATIENCE_SECONDS, Difference, Site
from .step import Dice, Step
from .wire import LOST, Answer
from .world import ADMIN, SINK, STAGED, TABLE, Relation, Row, World, assume, require

IDS, GROUPS, AMOUNTS, PERSONS = 8, 4, 40, 4
# An id, a group, an amount, and the number of a person.
Values = tuple[int, int, int | None, int]
# A column, and a value that it equals. For `who`, it is the number of a person.
Condition = tuple[str, int]


def draw_values(dice: Dice) -> tuple[Values, ...]:
    return tuple((key, dice.randrange(GROUPS), None if dice.chance(0.08) else dice.randrange(AMOUNTS), dice.randrange(PERSONS))
                 for key in dice.sample(range(IDS), dice.randint(1, 3)))


def draw_condition(dice: Dice, table: Relation) -> Condition:
    """Mostly one that a row meets."""
    row = dice.choice(table.rows) if table.rows and dice.chance(0.9) else Row(dice.randrange(IDS), dice.randrange(GROUPS), 0, "")
    person = next((number for number in range(PERSONS) if table.person(number) == row.who), 0)
    return dice.choice([("id", row.id), ("id", row.id), ("grp", row.grp), ("who", person)])


def rows_of(values: tuple[Values, ...], table: Relation) -> list[Row]:
    return [Row(key, grp, amount, table.person(person)) for key, grp, amount, person in values]


def literal(value: int | str | None) -> str:
    return "NULL" if value is None else repr(value)


def wanted(condition: Condition, table: Relation) -> int | str:
    return table.person(condition[1]) if condition[0] == "who" else condition[1]


def where(condition: Condition, table: Relation) -> str:
    return f"WHERE {condition[0]} = {literal(wanted(condition, table))}"


def split(condition: Condition, table: Relation) -> tuple[list[Row], list[Row]]:
    """The rows that meet it, and the others."""
    met = [row for row in table.rows if getattr(row, condition[0]) == wanted(condition, table)]
    return met, [row for row in table.rows if row not in met]


def has_twins(rows: list[Row]) -> bool:
    amounts = [row.amount for row in rows if row.amount is not None]
    return len(amounts) != len(set(amounts))


def breaks_constraints(table: Relation) -> bool:
    return any(row.amount in table.checks.values() for row in table.rows) or any(table.indexes.values()) and has_twins(table.rows)


def put(table: Relation, rows: list[Row]) -> None:
    replaced = {row.id for row in rows if table.is_keyed}
    table.rows = [row for row in table.rows if row.id not in replaced] + rows


def write(world: World, table: Relation, rows: list[Row], is_changed: bool = True) -> None:
    """Adds the rows of a statement, which must obey the constraints."""
    put(table, rows)
    for row in rows:
        require(row.amount is not None or not table.version.is_strict, "NOT NULL")
        require(row.amount not in table.checks.values(), "CHECK")
        if any(table.indexes.values()) and is_changed:
            require(not has_twins([other for other in table.rows if other.amount == row.amount]), "UNIQUE")


def amend(world: World, table: Relation, user: str) -> None:
    """A staged release must not hold it up. It may cost a rollback only where it meets the release."""
    require(world.owns(user, table), "not the owner")
    world.rebuild([table.tag])
    for release in world.meeting([table.tag]):
        if release.state != STAGED or world.has_lost([table.tag]):
            release.doubt = release.doubt or "an input was amended"


@dataclass(frozen=True)
class Insert(Step):
    name: str
    values: tuple[Values, ...]
    replaces: bool

    weight, is_transactional = 8, True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        table = dice.relation(TABLE)
        return cls(dice.user(table), table.name, draw_values(dice), table.is_keyed and dice.chance(0.6))

    def apply(self, world: World) -> None:
        table = world.get(self.name)
        assume(table.is_keyed or not self.replaces)
        world.require_rights(self.user, "INSERT", *["UPDATE"] * self.replaces, on=table)
        rows = rows_of(self.values, table)
        world.excuse(self.replaces and not world.has(self.user, "SELECT", table), "ON CONFLICT reads the table")
        require(self.replaces or not table.is_keyed or not {row.id for row in rows} & {row.id for row in table.rows}, "the key is taken")
        write(world, table, rows)

    def sql(self, world: World) -> str:
        rows = ", ".join(f"({', '.join(map(literal, row))})" for row in rows_of(self.values, world.get(self.name)))
        conflict = " ON CONFLICT (id) DO UPDATE SET grp = excluded.grp, amount = excluded.amount, who = excluded.who"
        return f"INSERT INTO {self.name} (id, grp, amount, who) VALUES {rows}{conflict * self.replaces}"


@dataclass(frozen=True)
class Push(Step):
    name: str
    values: tuple[Values, ...]
    deletes: bool

    weight = 7

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        table = dice.relation(TABLE)
        return cls(dice.user(table), table.name, draw_values(dice), table.is_keyed and dice.chance(0.15))

    def apply(self, world: World) -> None:
        table = world.get(self.name)
        rows = rows_of(self.values, table)
        # The model has no dead letters.
        assume(not table.version.is_strict or all(row.amount is not None for row in rows))
        assume(table.is_keyed or not self.deletes)
        require(not any(table.indexes.values()), "a push could break a unique index")
        if self.deletes:
            world.require_rights(self.user, "DELETE", on=table)
            world.excuse(not all(world.has(self.user, right, table) for right in ("INSERT", "UPDATE")), "it is a push")
            table.rows = [row for row in table.rows if row.id not in {gone.id for gone in rows}]
        else:
            world.require_rights(self.user, "INSERT", *["UPDATE"] * table.is_keyed, on=table)
            put(table, [row for row in rows if row.amount not in table.checks.values()])

    def records(self, world: World) -> list[dict]:
        return [{"id": row.id, "_deleted": True} if self.deletes else row._asdict() for row in rows_of(self.values, world.get(self.name))]

    def sql(self, world: World) -> str:
        return f"-- push to {self.name}: {json.dumps(self.records(world))}"

    def send(self, site: Site, world: World) -> Answer:
        topic = site.ask(f"SELECT topic FROM dataprism.sources WHERE schema = 'public' AND name = '{self.name}'")[0]["topic"]
        body = "".join(json.dumps(record) + "\n" for record in self.records(world))
        headers = {"Authorization": f"Bearer {site.tokens[self.user]}", "Content-Type": "application/x-ndjson"}
        site.at_last_request()
        try:
            status, _, answer = site.node.request("POST", f"/topics/{topic}/records", body, headers, PATIENCE_SECONDS)
        except OSError as error:
            return Answer(LOST, str(error))
        if status != 200:
            return Answer(LOST if status == 503 else str(status), answer.decode())
        site.pushed = json.loads(answer)["token"]
        return Answer()


@dataclass(frozen=True)
class Update(Step):
    name: str
    condition: Condition
    more: int

    weight, is_transactional = 6, True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        table = dice.relation(TABLE)
        return cls(dice.user(table), table.name, draw_condition(dice, table), dice.randint(1, 9))

    def apply(self, world: World) -> None:
        table = world.get(self.name)
        world.require_rights(self.user, "UPDATE", "SELECT", on=table)
        met, table.rows = split(self.condition, table)
        if not table.is_keyed:
            amend(world, table, self.user)
            world.excuse(any(table.indexes.values()), "an amendment of a UNIQUE column")
        write(world, table, [row if row.amount is None else row._replace(amount=row.amount + self.more) for row in met])

    def sql(self, world: World) -> str:
        return f"UPDATE {self.name} SET amount = amount + {self.more} {where(self.condition, world.get(self.name))}"


@dataclass(frozen=True)
class Delete(Step):
    name: str
    condition: Condition

    weight, is_transactional = 5, True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        table = dice.relation(TABLE)
        return cls(dice.user(table), table.name, draw_condition(dice, table))

    def apply(self, world: World) -> None:
        table = world.get(self.name)
        world.require_rights(self.user, "DELETE", "SELECT", on=table)
        if not table.is_keyed:
            amend(world, table, self.user)
        table.rows = split(self.condition, table)[1]

    def sql(self, world: World) -> str:
        return f"DELETE FROM {self.name} {where(self.condition, world.get(self.name))}"


@dataclass(frozen=True)
class Truncate(Step):
    name: str

    weight, is_transactional = 1.5, True

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        table = dice.relation(TABLE)
        return cls(dice.user(table), table.name)

    def apply(self, world: World) -> None:
        table = world.get(self.name)
        world.require_rights(self.user, "DELETE", on=table)
        if not table.is_keyed:
            assume(not table.lost)
            amend(world, table, self.user)
        table.rows = []

    def sql(self, world: World) -> str:
        return f"TRUNCATE {self.name}"


@dataclass(frozen=True)
class Erase(Step):
    name: str
    person: int

    weight = 2

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        table = dice.relation(TABLE)
        known = [number for number in range(PERSONS) if split(("who", number), table)[0]]
        return cls(ADMIN if dice.chance(0.9) else dice.user(table), table.name, dice.pick(known))

    def apply(self, world: World) -> None:
        table = world.get(self.name)
        require(self.user == ADMIN, "not an administrator")
        met, table.rows = split(("who", self.person), table)
        # An erasure waits for paused sinks, also those whose owners lack a right, and cannot find records that a retention took.
        assume(met and not any(world.relations[tag].is_paused or world.relations[tag].is_behind for tag in world.below([table.tag])))
        assume(all(row.who != met[0].who for rows in table.lost.values() for row in rows))
        amend(world, table, self.user)

    def sql(self, world: World) -> str:
        return f"ERASE FROM {self.name} {where(('who', self.person), world.get(self.name))} CONFIRM"

    def follow(self, site: Site, world: World, answer: Answer) -> None:
        text = world.get(self.name).person(self.person)
        # It waits until the holds of killed nodes on snapshots have expired.
        site.until("the end of an erasure", lambda: not site.ask("SELECT FROM dataprism.releases WHERE state = 'erasing'"), 240)
        for name in ("audit", "releases", "amendments"):
            if found := [row for row in site.ask(f"TABLE dataprism.{name}") if text in str(row)]:
                raise Difference("an erased value is left in an answer", f"dataprism.{name} has {found[0]}")
        for path in (site.folder / "nodes").rglob("*"):
            if path.suffix != ".log" and text.encode() in content(path):
                raise Difference("an erased value is left in a file", f"{path} has {text}")


def content(path: Path) -> bytes:
    """A node may delete a file at any time."""
    try:
        return unpacked(path.read_bytes()) if ".parquet" in path.suffixes else path.read_bytes()
    except (FileNotFoundError, IsADirectoryError):
        return b""


@dataclass(frozen=True)
class Expire(Step):
    """A short retention deletes all records of a table. Then the table gets a long one."""

    name: str

    weight, is_visible = 0.5, False

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        return cls(ADMIN, dice.relation(TABLE).name)

    def apply(self, world: World) -> None:
        table = world.get(self.name)
        assume(table.rows and not any(each.is_paused or each.is_behind for each in world.relations.values() if each.kind == SINK))
        world.excuse(table.retention == "retention" and world.archived & {self.name, *table.former_names}, "a former table has left an archive")
        world.disturb([table.tag], "a setting was changed")
        world.expiries += 1
        table.options[table.retention] = "30 days"
        table.lost[world.expiries] = [] if table.is_keyed else table.rows
        table.rows = table.rows if table.is_keyed else []

    def sql(self, world: World) -> str:
        return f"ALTER TABLE {self.name} SET ({world.get(self.name).retention} = '1 second')"

    def follow(self, site: Site, world: World, answer: Answer) -> None:
        def is_empty() -> bool:
            try:
                order(site.node, "snapshots/create")
            except Refused:
                return False
            if site.ask(f"SELECT 1 FROM dataprism.archives JOIN dataprism.sources USING (topic) WHERE name = '{self.name}' AND files > 0"):
                return False
            return site.ask(f"SELECT oldest_age FROM dataprism.sources WHERE schema = 'public' AND name = '{self.name}'")[0]["oldest_age"] is None

        # It waits until the holds of killed nodes have expired.
        site.until("a retention", is_empty)
        site.ask(f"ALTER TABLE {self.name} SET ({world.get(self.name).retention} = '30 days')")
