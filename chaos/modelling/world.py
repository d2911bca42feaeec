"""The model: the right names, rows, rights and releases. It never talks to a node."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

ADMIN, USERS, TEAM = "admin", ("ann", "bob", "cy"), "team"
TABLE, MATERIALIZED, VIEW, SINK = "table", "materialized view", "view", "sink"
NAMES = {TABLE: ("t1", "t2", "t3", "t4"), MATERIALIZED: ("m1", "m2", "m3", "m4"), VIEW: ("v1", "v2"), SINK: ("s1", "s2", "s3")}
CREATE, FILES = "CREATE ON SCHEMA public", "USAGE ON FILES"
STAGED, SWITCHED, ROLLED_BACK, OVER = "staged", "switched", "rolled back", "over"
QUERIES = {
    "filter": "SELECT id, grp, amount, who FROM {0} WHERE amount >= {least}",
    "totals": "SELECT grp AS id, count(*)::int AS grp, sum(amount)::int AS amount, min(who) AS who FROM {0} WHERE amount >= {least} GROUP BY 1",
    "join": "SELECT a.id, a.grp, b.amount, a.who FROM {0} a JOIN {1} b ON a.grp = b.id WHERE a.amount >= {least}",
    "union": "SELECT id, grp, amount, who FROM {0} WHERE amount >= {least} UNION ALL SELECT id, grp, amount, who FROM {1}",
}
# Of tables with an archive.
LOG_RETENTION = "1 millisecond"


class Forbidden(Exception):
    """The nodes must refuse the step."""


class Unknown(Exception):
    """The step makes no sense here, or the model cannot tell its effect. It is left out."""


def require(holds: object, reason: str) -> None:
    if not holds:
        raise Forbidden(reason)


def assume(holds: object) -> None:
    if not holds:
        raise Unknown


class Row(NamedTuple):
    """All relations begin with these columns, so that each can read any other."""

    id: int
    grp: int
    amount: int | None
    who: str


class Version(NamedTuple):
    """All that a release exchanges."""

    # A view leaves out the rows with a lower amount.
    least: int = 0
    # A table has the further column `x7 int DEFAULT 7` for a 7.
    extras: tuple[int, ...] = ()
    is_strict: bool = False
    is_wide: bool = False


@dataclass
class Relation:
    # It stays through renames and releases.
    tag: int
    name: str
    kind: str
    owner: str
    inputs: tuple[int, ...] = ()
    shape: str = ""
    is_keyed: bool = False
    version: Version = field(default_factory=Version)
    # The rows of a table, or what a paused sink has written.
    rows: list[Row] = field(default_factory=list)
    # The rows that a retention took, by the number of the expiry. Readers from before it keep them.
    lost: dict[int, list[Row]] = field(default_factory=dict)
    born: int = 0
    grants: set[tuple[str, str]] = field(default_factory=set)
    comment: str | None = None
    options: dict[str, str] = field(default_factory=dict)
    # Whether each index is unique, and the amount that each constraint forbids.
    indexes: dict[str, bool] = field(default_factory=dict)
    checks: dict[str, int] = field(default_factory=dict)
    is_paused: bool = False
    # Whether a sink has stopped at some point, because its owner lacked a right, and has not gone on since.
    is_behind: bool = False
    # A sink keeps it for its files.
    first_name: str | None = None
    # Its other versions keep them.
    former_names: set[str] = field(default_factory=set)
    releasers: set[str] = field(default_factory=set)

    @property
    def retention(self) -> str:
        """The option that deletes a table's records."""
        return "archive_retention" if "archive" in self.options else "retention"

    def person(self, number: int) -> str:
        """No other table has this text."""
        return f"person{number}of{self.tag}z"


@dataclass
class Release:
    # The versions that do not serve, by the tags of their relations.
    others: dict[int, Version]
    state: str = STAGED
    # Why it may have ended, or may not be able to take a step.
    doubt: str | None = None
    number: int = 0


@dataclass
class World:
    relations: dict[int, Relation] = field(default_factory=dict)
    releases: dict[int, Release] = field(default_factory=dict)
    rights: set[tuple[str, str]] = field(default_factory=lambda: {(user, right) for user in USERS[:2] for right in (CREATE, FILES)})
    team: set[str] = field(default_factory=set)
    # The user and the relation of each subscriber.
    subscribers: dict[int, tuple[str, int]] = field(default_factory=dict)
    # What the dropped sinks had written.
    closed: dict[int, list[Row]] = field(default_factory=dict)
    # All owners that tables of each name have had.
    topics: dict[str, set[str]] = field(default_factory=dict)
    # The first names of all tables that have had an archive.
    archived: set[str] = field(default_factory=set)
    # The names of dropped views. A release that they have followed may still have a version of them.
    dropped: set[str] = field(default_factory=set)
    # Whether a sink has got another input. It may need the tables of its former one until the next snapshot.
    has_redirected: bool = False
    expiries: int = 0
    # Why the nodes may refuse the present step.
    excuses: list[str] = field(default_factory=list)
    # Whether they probably will. Later steps are then drawn as if they had.
    expects_refusal: bool = False

    def excuse(self, holds: object, reason: str, is_likely: bool = False) -> None:
        if holds:
            self.excuses.append(reason)
            self.expects_refusal |= is_likely

    # MARK: Names

    def find(self, name: str) -> Relation | None:
        return next((relation for relation in self.relations.values() if relation.name == name), None)

    def get(self, name: str) -> Relation:
        assume(relation := self.find(name))
        return relation

    def add(self, relation: Relation) -> None:
        require(not self.find(relation.name), "the name is taken")
        relation.born = self.expiries
        self.relations[relation.tag] = relation

    def above(self, tags: Iterable[int]) -> set[int]:
        """These relations, and all that they read."""
        found = set(tags) & set(self.relations)
        return found.union(*(self.above(self.relations[tag].inputs) for tag in found))

    def below(self, tags: Iterable[int]) -> set[int]:
        """These relations, and all that read them."""
        found = set(tags)
        return {tag for tag in self.relations if self.above([tag]) & found}

    def query(self, view: Relation, version: Version) -> str:
        return QUERIES[view.shape].format(*(self.relations[tag].name for tag in view.inputs), least=version.least)

    # MARK: Rows

    def rows(self, relation: Relation, others: dict[int, Version] | None = None, born: int | None = None) -> list[Row]:
        """Its rows with the versions `others`, for a reader that was created after `born` expiries."""
        if relation.kind == TABLE:
            kept = [row for expiry, rows in relation.lost.items() if born is not None and expiry > born for row in rows]
            return kept + relation.rows
        if relation.is_paused:
            return relation.rows
        first, *rest = (self.rows(self.relations[tag], others, born if relation.kind == VIEW else relation.born) for tag in relation.inputs)
        if relation.kind == SINK:
            return list(first)
        least = (others or {}).get(relation.tag, relation.version).least
        passed = [row for row in first if row.amount is not None and row.amount >= least]
        if relation.shape == "totals":
            groups = {grp: [row for row in passed if row.grp == grp] for grp in {row.grp for row in passed}}
            return [Row(grp, len(rows), sum(row.amount for row in rows), min(row.who for row in rows)) for grp, rows in groups.items()]
        if relation.shape == "join":
            return [left._replace(amount=right.amount) for left in passed for right in rest[0] if left.grp == right.id]
        return passed + (rest[0] if rest else [])

    def has_lost(self, tags: Iterable[int]) -> bool:
        """Whether these relations or their readers were made of records that are gone."""
        return any(self.relations[tag].lost for tag in self.above(self.below(tags)))

    # MARK: Rights

    def roles(self, user: str) -> set[str]:
        return {user, TEAM} if user in self.team else {user}

    def owns(self, user: str, relation: Relation) -> bool:
        return user == ADMIN or relation.owner in self.roles(user)

    def has(self, user: str, right: str, relation: Relation | None = None) -> bool:
        if user == ADMIN or relation and self.owns(user, relation):
            return True
        return any((role, right) in (relation.grants if relation else self.rights) for role in self.roles(user))

    def reads(self, user: str, relation: Relation) -> bool:
        """A view reads its inputs with the rights of its owner."""
        return user == ADMIN or self.has(user, "SELECT", relation) and self.reads_inputs(relation.owner, relation)

    def reads_inputs(self, user: str, relation: Relation) -> bool:
        return all(self.reads(user, self.relations[tag]) for tag in relation.inputs)

    def has_released(self, user: str, relation: Relation) -> bool:
        """Whether a release of this user may have built it again. That may open its other versions."""
        return any(user in each.releasers or self.owns(user, each) for each in map(self.relations.get, self.above([relation.tag])))

    def owned(self, user: str, name: str) -> Relation:
        require(self.owns(user, relation := self.get(name)), "not the owner")
        return relation

    def require_rights(self, user: str, *rights: str, on: Relation | None = None) -> None:
        for right in rights:
            require(self.has(user, right, on), f"no right {right}")

    def end_subscriptions(self) -> None:
        self.subscribers = {key: (user, tag) for key, (user, tag) in self.subscribers.items()
                            if tag in self.relations and self.reads(user, self.relations[tag])}

    def pause_sinks(self) -> None:
        for sink in self.relations.values():
            if sink.kind == SINK:
                may_write = self.has(sink.owner, FILES) and self.reads_inputs(sink.owner, sink)
                sink.is_behind = not may_write or sink.is_behind and sink.is_paused

    # MARK: Releases

    def kept(self) -> list[Release]:
        return [release for release in self.releases.values() if release.state != OVER]

    def meeting(self, tags: Iterable[int]) -> list[Release]:
        """The releases that have a version of these relations or of their readers."""
        reached = self.below(tags)
        return [release for release in self.kept() if reached & self.below(release.others)]

    def disturb(self, tags: Iterable[int], reason: str) -> None:
        """A change that meets a release may be refused. If it is not, the release's next step may be."""
        for release in self.meeting(tags):
            self.excuse(True, "a release has another version")
            release.doubt = release.doubt or reason

    def rebuild(self, tags: Iterable[int]) -> None:
        """These relations and their readers are built again."""
        self.excuse(self.has_lost(tags), "records were deleted", is_likely=any(self.relations[tag].lost and not self.relations[tag].is_keyed for tag in tags))

    def serve(self, versions: dict[int, Version], by: Release | None = None) -> None:
        """Lets these versions serve. That ends all other releases of their relations."""
        for release in self.meeting(versions):
            if release is not by:
                release.doubt = release.doubt or "another release has changed an input or a reader"
                if set(release.others) & set(versions):
                    release.state = OVER
        for tag, version in versions.items():
            self.relations[tag].version = version
