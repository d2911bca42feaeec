"""Compares the nodes with the model."""

import collections
import re
from collections.abc import Callable, Iterable

from testbed.node import Refused
from testbed.pace import PATIENCE_SECONDS, polls

from .site import Difference, Site, Subscriber
from .world import LOG_RETENTION, OVER, SINK, STAGED, SWITCHED, TABLE, TEAM, USERS, Relation, Row, World

# How long other nodes may be behind, how long sinks and subscribers, and how long an interrupted step may take to complete.
# These limits count only while a history is shrunk. A slow machine must not cause a difference.
CATALOG_SECONDS, OUTPUT_SECONDS, RECOVERY_SECONDS = 3, 15, 20
# What is compared of a relation's definition.
PATTERNS = {
    "definitions": r"amount >= \d+|\bx\d+ int|amount bigint|NOT NULL(?=,\s+who)|(?:FROM|JOIN) (?!stdin)\w+|(?<=sinks/)\d+",
    "settings": r"(?:archive|archive_retention|retention|memory|freshness) = '[^']*'|(?:UNIQUE )?INDEX \w+|\w+ CHECK \(amount <> \d+\)|note \d+",
}


def compare(kind: str, what: str, found: Iterable, expected: Iterable) -> None:
    have, want = collections.Counter(found), collections.Counter(expected)
    have.subtract(want)
    if +have or -have:
        def listed(items: collections.Counter) -> str:
            return ", ".join(str(tuple(item) if isinstance(item, Row) else item) for item in items.elements()) or "nothing"

        raise Difference(kind, f"{what} has too much: {listed(+have)}. It lacks: {listed(-have)}")


def patiently(site: Site, seconds: float, check: Callable[[], object]) -> None:
    for _ in polls(seconds if site.is_shrinking else PATIENCE_SECONDS):
        site.require_life()
        try:
            check()
            return
        except Difference as difference:
            last = difference
    raise last


def described(world: World, relation: Relation) -> dict[str, list[str]]:
    """What the patterns must find."""
    version, inputs = relation.version, [world.relations[tag].name for tag in relation.inputs]
    if relation.kind == TABLE:
        parts = [f"x{extra} int" for extra in version.extras] + ["amount bigint"] * version.is_wide + ["NOT NULL"] * version.is_strict
    else:
        parts = [f"{word} {name}" for word, name in zip(["FROM", "JOIN" if relation.shape == "join" else "FROM"], inputs)]
        parts.append(str(relation.tag) if relation.kind == SINK else f"amount >= {version.least}")
    settings = [f"{name} = '{value}'" for name, value in relation.options.items()]
    settings += [f"retention = '{LOG_RETENTION}'"] * ("archive" in relation.options)
    settings += [f"{'UNIQUE ' * is_unique}INDEX {name}" for name, is_unique in relation.indexes.items()]
    settings += [f"{name} CHECK (amount <> {amount})" for name, amount in relation.checks.items()]
    return {"definitions": parts, "settings": settings + [relation.comment] * bool(relation.comment)}


def check_catalog(site: Site, world: World) -> list[dict]:
    """Returns the versions that do not serve."""
    listed = site.ask("TABLE dataprism.relations")
    serving = {each["name"]: each for each in listed if each["schema"] == "public"}
    compare("names", "the catalog", [(each["kind"], name, each["owner"]) for name, each in serving.items()],
            [(each.kind, each.name, each.owner) for each in world.relations.values()])
    for relation in world.relations.values():
        for kind, expected in described(world, relation).items():
            compare(kind, relation.name, re.findall(PATTERNS[kind], serving[relation.name]["definition"]), expected)
        if relation.kind == SINK:
            site.is_keyed.setdefault(relation.tag, serving[relation.name]["key"] == "{id}")
    grants = [(each["role"], each["privilege"]) for each in site.ask("TABLE dataprism.grants") if not re.search(r"OWNER OF|\.", each["privilege"])]
    compare("grants", "the catalog", grants,
            [*world.rights, *((role, f"{right} ON {each.name}") for each in world.relations.values() for role, right in each.grants)])
    compare("grants", TEAM, [each["name"] for each in site.ask("TABLE dataprism.roles") if TEAM in each["member_of"]], world.team)
    return site.ask("TABLE dataprism.versions")


def rows_at(site: Site, name: str) -> list[Row]:
    return [Row(*(row[column] for column in Row._fields)) for row in site.ask(f"TABLE {name}")]


def check_rows(site: Site, world: World) -> None:
    for relation in world.relations.values():
        if relation.kind != SINK:
            compare("rows of a table" if relation.kind == TABLE else "rows of a view", relation.name, rows_at(site, relation.name), world.rows(relation))


def check_releases(site: Site, world: World, standing: list[dict]) -> None:
    """The version that does not serve must have its rows too."""
    names = {f"{each['schema']}.{each['name']}" for each in standing}
    for release in world.releases.values():
        if release.state == OVER or release.doubt:
            continue
        schema = "previous" if release.state == SWITCHED else STAGED
        for relation in (world.relations[tag] for tag in world.below(release.others)):
            name = next((name for name in (f"{schema}_{release.number}.{relation.name}", f"{schema}.{relation.name}") if name in names), None)
            if relation.kind != SINK and name:
                compare("rows of another version", name, rows_at(site, name), world.rows(relation, release.others))


def check_rights(site: Site, world: World, user: str, standing: list[dict]) -> None:
    allowed = {each.name: world.reads(user, each) for each in world.relations.values() if each.kind != SINK}
    for each in standing:
        named = [relation for relation in world.relations.values() if each["name"] in {relation.name, *relation.former_names}]
        if named and each["name"] not in world.dropped and not (each["owner"] in world.roles(user) or any(world.has_released(user, relation) for relation in named)):
            allowed[f"{each['schema']}.{each['name']}"] = False
    with site.connect(user) as connection:
        for name, is_allowed in allowed.items():
            answer = connection.run(f"TABLE {name}")
            if bool(answer.code) == is_allowed:
                kind = "a reader is refused" if is_allowed else "another version is open" if "." in name else "a stranger reads"
                raise Difference(kind, f"{user} reads {name}: {answer}")


def check_sinks(site: Site, world: World) -> None:
    for sink in world.relations.values():
        if sink.kind == SINK and not sink.is_behind:
            try:
                compare("files of a sink", sink.name, site.written(sink.tag), world.rows(sink))
            except Difference as difference:
                state = site.ask(f"SELECT state, error FROM dataprism.sinks WHERE name = '{sink.name}'")
                raise Difference(difference.kind, f"{difference.detail}. Its state: {state}") from None
    for tag, rows in world.closed.items():
        compare("files of a dropped sink", f"folder {tag}", site.written(tag), rows)


def check_subscribers(site: Site, world: World) -> None:
    for tag, subscriber in list(site.subscribers.items()):
        if tag not in world.subscribers:
            if subscriber.is_alive():
                raise Difference("a subscription goes on", f"subscriber {tag} has lost its relation or its right")
            del site.subscribers[tag]
            continue
        user, relation = world.subscribers[tag][0], world.relations[world.subscribers[tag][1]]
        if not subscriber.is_alive():
            try:
                subscriber = site.subscribers[tag] = Subscriber(site.node, relation.name, site.tokens[user], subscriber)
            except (OSError, Refused) as error:
                # Its token is of a version or an epoch that is gone.
                if "72000" in str(error):
                    subscriber.position, subscriber.rows = None, collections.Counter()
                raise Difference("a subscriber cannot go on", f"{user} at {relation.name}: {error}") from None
        compare("rows of a subscriber", f"{user} at {relation.name}", subscriber.rows, world.rows(relation))


def await_push(site: Site, world: World) -> None:
    token, site.pushed = site.pushed, None
    tables = " UNION ALL ".join(f"SELECT id FROM {each.name}" for each in world.relations.values() if each.kind == TABLE)
    for member in site.members if token and tables else []:
        site.until("a push", lambda: [member.sql(tables, after=token)])


def agree(site: Site, worlds: list[World], users: Iterable[str] = USERS, with_outputs: bool = True, with_rows: bool = True) -> World:
    """The first of these worlds that the nodes show."""
    shown: list[World] = []

    def check(world: World) -> None:
        standing = check_catalog(site, world)
        if not with_rows:
            return
        check_rows(site, world)
        check_releases(site, world, standing)
        for user in users:
            check_rights(site, world, user, standing)

    def check_any() -> None:
        differences = []
        for world in worlds:
            try:
                check(world)
            except Difference as difference:
                differences.append(difference)
            else:
                return shown.append(world)
        if len(differences) == 1:
            raise differences[0]
        raise Difference("no possible outcome", "; or ".join(map(str, differences)))

    await_push(site, worlds[0])
    patiently(site, CATALOG_SECONDS if len(worlds) == 1 else RECOVERY_SECONDS, check_any)
    if with_outputs:
        patiently(site, OUTPUT_SECONDS, lambda: (check_sinks(site, shown[0]), check_subscribers(site, shown[0])))
    return shown[0]
