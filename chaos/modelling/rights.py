"""Steps that say who may do what, and subscribers."""

from dataclasses import dataclass
from typing import Self

from testbed.node import Refused

from .site import Site, Subscriber
from .step import Dice, Step
from .wire import Answer
from .world import ADMIN, CREATE, FILES, MATERIALIZED, TABLE, TEAM, USERS, VIEW, World, assume, require

ROLES = (*USERS, TEAM)
SUBSCRIBERS_MAX = 3


def grant_or_revoke(is_granted: bool, what: str, role: str) -> str:
    return f"REVOKE {what} FROM {role}" if is_granted else f"GRANT {what} TO {role}"


@dataclass(frozen=True)
class Grant(Step):
    """Grants a right on a relation, or revokes it if it is there."""

    name: str
    role: str
    right: str

    weight = 6

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        relation = dice.relation(TABLE, MATERIALIZED, VIEW)
        right = dice.choice(["SELECT", "SELECT", "INSERT", "UPDATE", "DELETE"]) if relation.kind == TABLE else "SELECT"
        grant = dice.choice(sorted(relation.grants)) if relation.grants and dice.chance(0.3) else (dice.choice(ROLES), right)
        return cls(dice.user(relation), relation.name, *grant)

    def apply(self, world: World) -> None:
        relation = world.owned(self.user, self.name)
        assume(self.role != relation.owner)
        relation.grants ^= {(self.role, self.right)}

    def sql(self, world: World) -> str:
        return grant_or_revoke((self.role, self.right) in world.get(self.name).grants, f"{self.right} ON {self.name}", self.role)


@dataclass(frozen=True)
class Entitle(Step):
    """Grants the right to create or to use files, or revokes it if it is there."""

    role: str
    right: str

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        return cls(ADMIN if dice.chance(0.85) else dice.choice(USERS), dice.choice(ROLES), dice.choice([CREATE, FILES]))

    def apply(self, world: World) -> None:
        require(self.user == ADMIN, "not an administrator")
        world.rights ^= {(self.role, self.right)}

    def sql(self, world: World) -> str:
        return grant_or_revoke((self.role, self.right) in world.rights, self.right, self.role)


@dataclass(frozen=True)
class Enlist(Step):
    """Makes a user a member of the team, or ends that."""

    member: str

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        return cls(ADMIN if dice.chance(0.85) else dice.choice(USERS), dice.choice(USERS))

    def apply(self, world: World) -> None:
        require(self.user == ADMIN, "not an administrator")
        world.team ^= {self.member}

    def sql(self, world: World) -> str:
        return grant_or_revoke(self.member in world.team, TEAM, self.member)


@dataclass(frozen=True)
class GiveAway(Step):
    name: str
    role: str

    weight = 1.5

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        relation = dice.relation()
        return cls(ADMIN if dice.chance(0.7) else dice.user(relation), relation.name, dice.choice(ROLES))

    def apply(self, world: World) -> None:
        relation = world.owned(self.user, self.name)
        assume(self.role != relation.owner and all(role != self.role for role, _ in relation.grants))
        require(self.user == ADMIN or self.role in world.roles(self.user), "not a member of the role")
        relation.owner = self.role
        if relation.kind == TABLE:
            for owners in world.topics.values():
                owners.add(self.role)

    def sql(self, world: World) -> str:
        return f"ALTER {world.get(self.name).kind.upper()} {self.name} OWNER TO {self.role}"


@dataclass(frozen=True)
class Subscribe(Step):
    name: str
    tag: int

    weight, is_visible = 2, False

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        assume(len(dice.world.subscribers) < SUBSCRIBERS_MAX)
        relation = dice.relation(where=lambda each: each.kind == MATERIALIZED or each.is_keyed)
        return cls(dice.choice([user for user in (*USERS, ADMIN) if dice.world.reads(user, relation) or dice.chance(0.1)]), relation.name, dice.tag())

    def apply(self, world: World) -> None:
        relation = world.get(self.name)
        assume(relation.kind == MATERIALIZED or relation.is_keyed)
        require(world.reads(self.user, relation), "no right SELECT")
        world.subscribers[self.tag] = (self.user, relation.tag)

    def sql(self, world: World) -> str:
        return f"-- subscribe to {self.name}"

    def send(self, site: Site, world: World) -> Answer:
        try:
            site.subscribers[self.tag] = Subscriber(site.node, self.name, site.tokens[self.user])
        except Refused as refusal:
            return Answer(str(refusal.status), refusal.body.decode())
        return Answer()
