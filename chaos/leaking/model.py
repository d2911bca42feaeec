"""Who may read which marked value. It knows only what the manual says, and asks no node."""

from collections.abc import Callable
from dataclasses import dataclass, field

USERS = ("ada", "bob", "cyd")
TEAM = "team"
PROJECTS = (0, 1, 2)
# The columns that hold marked values.
MARKED = ("body", "secret")
# `closes` is the last hour in which the row is open.
Row = dict[str, int | str]


@dataclass(frozen=True)
class Condition:
    """The condition of a policy, in SQL and in Python."""

    sql: str
    holds: Callable[["World", str, Row], bool]
    # Whether it has a sub-query or reads the clock. The past is then closed to its readers.
    is_live: bool = True


def is_member(world: "World", user: str, row: Row) -> bool:
    return (user, row["project"]) in world.members


def is_guest(world: "World", user: str, row: Row) -> bool:
    return world.members.get((user, row["project"]), -1) >= world.hour


CONDITIONS = (
    Condition("tenant = current_user", lambda _, user, row: row["tenant"] == user, is_live=False),
    Condition("project <> 1", lambda _, user, row: row["project"] != 1, is_live=False),
    Condition("pg_has_role(tenant, 'MEMBER')", lambda world, user, row: row["tenant"] in world.roles(user), is_live=False),
    Condition("closes > now()", lambda world, _, row: row["closes"] >= world.hour),
    Condition("project IN (SELECT project FROM members WHERE login = current_user)", is_member),
    Condition("project IN (SELECT project FROM members WHERE login = current_user AND until > now())", is_guest),
    Condition("EXISTS (SELECT FROM members m WHERE m.project = {table}.project AND login = current_user AND until > now())", is_guest),
    Condition("project IN (SELECT project FROM plain_guests WHERE login = current_user)", is_guest),
    Condition("project IN (SELECT project FROM kept_guests WHERE login = current_user)", is_guest),
)


@dataclass(frozen=True)
class Shape:
    """What a view shows of `tickets`."""

    hidden_project: int
    shown: str

    @property
    def query(self) -> str:
        return f"SELECT id, tenant, project, closes, {self.shown} AS body FROM tickets WHERE project <> {self.hidden_project}"

    def apply(self, rows: list[Row]) -> list[Row]:
        return [{name: value for name, value in row.items() if name != "secret"} | {"body": row[self.shown]}
                for row in rows if row["project"] != self.hidden_project]


@dataclass
class Relation:
    owner: str = "admin"
    # None for a table.
    shape: Shape | None = None
    # Pairs of a role and `SELECT`, `SELECT (body)` or `HISTORY`.
    grants: set[tuple[str, str]] = field(default_factory=set)
    is_secured: bool = False
    # By name. The one named `narrow` is restrictive.
    policies: dict[str, Condition] = field(default_factory=dict)
    # Of a table: its rows by id, all rows that it ever had, and the values of its refused records.
    rows: dict[int, Row] = field(default_factory=dict)
    versions: list[Row] = field(default_factory=list)
    refused: set[str] = field(default_factory=set)


class World:
    def __init__(self) -> None:
        self.relations = {"tickets": Relation(), "events": Relation(), "board": Relation(shape=Shape(0, "body"))}
        self.hour = 0
        # For a user and a project, the last hour of the membership.
        self.members: dict[tuple[str, int], int] = {}
        self.team: set[str] = set()
        self.may_post: set[str] = set()

    def roles(self, user: str) -> set[str]:
        return {user, TEAM} if user in self.team else {user}

    def has(self, user: str, right: str, name: str) -> bool:
        relation = self.relations[name]
        return user in ("admin", relation.owner) or any((role, right) in relation.grants for role in self.roles(user))

    def conditions(self, user: str, name: str) -> dict[str, Condition] | None:
        """None if no policy holds for the user."""
        relation = self.relations[name]
        return relation.policies if relation.is_secured and user not in ("admin", relation.owner) else None

    def reads_all(self, user: str, name: str) -> bool:
        return self.has(user, "SELECT", name) and self.conditions(user, name) is None

    def columns(self, user: str, name: str) -> tuple[str, ...]:
        """The marked columns that a user may read. A view reads with its owner's rights."""
        relation = self.relations[name]
        if relation.shape and not self.reads_all(relation.owner, "tickets"):
            return ()
        return MARKED if self.has(user, "SELECT", name) else ("body",) if self.has(user, "SELECT (body)", name) else ()

    def values(self, user: str, name: str, with_former: bool = False) -> set[str]:
        """The marked values that a user gets from one relation."""
        relation = self.relations[name]
        table = self.relations["tickets"] if relation.shape else relation
        rows = table.versions if with_former else list(table.rows.values())
        if relation.shape:
            rows = relation.shape.apply(rows)
        if (policies := self.conditions(user, name)) is not None:
            rows = [row for row in rows if "own" in policies and all(policy.holds(self, user, row) for policy in policies.values())]
        return {row[column] for row in rows for column in self.columns(user, name) if column in row}

    def reads_past(self, user: str, name: str) -> bool:
        relation = self.relations[name]
        return (self.has(user, "HISTORY", name) and not any(policy.is_live for policy in (self.conditions(user, name) or {}).values())
                and (not relation.shape or self.has(relation.owner, "HISTORY", "tickets")))

    def readable(self, user: str) -> set[str]:
        """All marked values that a user may read now, in any way."""
        found: set[str] = set()
        for name, relation in self.relations.items():
            found |= self.values(user, name, with_former=self.reads_past(user, name))
            if self.reads_all(user, name) and self.has(user, "HISTORY", name):
                found |= relation.refused
        return found

    def sent(self, owner: str, name: str) -> set[str] | None:
        """What the target of a sink must come to have. None if the sink must pause."""
        policies = self.conditions(owner, name)
        may_post = owner == "admin" or self.may_post & self.roles(owner)
        if not may_post or self.columns(owner, name) != MARKED or policies is not None and "own" not in policies:
            return None
        return self.values(owner, name)
