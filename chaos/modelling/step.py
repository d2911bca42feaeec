"""What all steps have. To add a statement, write a subclass of `Step` with `draw`, `apply` and `sql`."""

import dataclasses
import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Self, TypeVar

from .site import Site
from .wire import Answer
from .world import ADMIN, NAMES, USERS, Relation, World, assume

Item = TypeVar("Item")
KINDS: dict[str, type["Step"]] = {}


class Dice(random.Random):
    """Draws the parts of steps that fit a world."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.world: World = World()
        self.kinds: list[type[Step]] = list(KINDS.values())
        # If it is not empty, only these relations are drawn.
        self.focus: set[int] = set()
        self.tags: int = 0

    def tag(self) -> int:
        self.tags += 1
        return self.tags

    def pick(self, items: Sequence[Item]) -> Item:
        assume(items)
        return self.choice(items)

    def chance(self, share: float) -> bool:
        return self.random() < share

    def relation(self, *kinds: str, where: Callable[[Relation], object] = bool) -> Relation:
        """It prefers those that a release has, so that features meet."""
        found = [each for each in self.world.relations.values()
                 if (not kinds or each.kind in kinds) and where(each) and (not self.focus or each.tag in self.focus)]
        released = [each for each in found if self.world.meeting([each.tag])]
        return self.pick(released if released and self.chance(0.5) else found)

    def name(self, kind: str) -> str:
        """Mostly a free one."""
        return self.pick([name for name in NAMES[kind] if not self.world.find(name) or self.chance(0.03)])

    def user(self, relation: Relation | None = None) -> str:
        """Mostly one who owns the relation."""
        owners = [user for user in USERS if relation and self.world.owns(user, relation)]
        if owners and self.chance(0.65):
            return self.choice(owners)
        return ADMIN if self.chance(0.45 if relation else 0.2) else self.choice(USERS)

    def step(self, where: Callable[[type["Step"]], object] = bool) -> "Step":
        assume(kinds := [kind for kind in self.kinds if where(kind)])
        return self.choices(kinds, [kind.weight for kind in kinds])[0].draw(self)


@dataclass(frozen=True)
class Step:
    """Its fields are all that a script keeps of it, so they must fit JSON."""

    user: str

    # How often it is drawn.
    weight: ClassVar[float] = 1
    # Whether it can be part of a transaction.
    is_transactional: ClassVar[bool] = False
    # Whether the checks can tell if it has taken effect, when its node is killed.
    is_visible: ClassVar[bool] = True

    def __init_subclass__(cls) -> None:
        if "draw" in vars(cls):
            KINDS[cls.__name__] = cls

    @classmethod
    def draw(cls, dice: Dice) -> Self:
        raise NotImplementedError

    def apply(self, world: World) -> None:
        """Changes the model. It says with `require` what must be refused, with `excuse` what may be, and with `assume` what is left out."""

    def sql(self, world: World) -> str:
        """The statement, in the world before it. For other steps, a comment."""
        raise NotImplementedError

    def send(self, site: Site, world: World) -> Answer:
        return site.run(self.user, self.sql(world))

    def follow(self, site: Site, world: World, answer: Answer) -> None:
        """Called with the world after it, if the nodes have accepted it. It may raise a `Difference`."""

    def simpler(self) -> list["Step"]:
        """What to try in its place when a history is shrunk."""
        return []


def encode(value: Any) -> Any:
    if isinstance(value, Step):
        return {"step": type(value).__name__} | {each.name: encode(getattr(value, each.name)) for each in dataclasses.fields(value)}
    return [encode(item) for item in value] if isinstance(value, tuple) else value


def decode(value: Any) -> Any:
    if isinstance(value, dict):
        return KINDS[value["step"]](**{name: decode(item) for name, item in value.items() if name != "step"})
    return tuple(decode(item) for item in value) if isinstance(value, list) else value
