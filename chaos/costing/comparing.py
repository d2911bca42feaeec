"""Compares the spellings of a view: their rows, their work and their state."""

from collections import Counter
from dataclasses import dataclass

from . import data
from .site import Site
from .spellings import Spellings

ROWS = 5_000
# What a spelling may cost: so many times the best one, and this much besides.
FACTOR, SLACK = 3, 500
# A large key gets its index at the fourth search, and the state is compacted now and then. So the cheapest of so many tries counts.
TRIES = 7


@dataclass
class Outcome:
    rows: Counter[bytes]
    costs: dict[str, float]
    # The costs that a notice warns of.
    announced: set[str]


def outcome(site: Site, zone: str, query: str) -> Outcome:
    create = f"CREATE MATERIALIZED VIEW v AS {query}"
    plan = str(site.node.sql(f"SET timezone = '{zone}'; EXPLAIN {create}"))
    before = site.work()
    site.node.sql(f"SET timezone = '{zone}'; {create}", timeout=600)
    rows = site.rows("v")
    built = site.work()
    costs = {"building it": built - before, "changes": least_changes(site), "state": site.state()}
    site.drop()
    return Outcome(rows, costs, set(costs) if "costly:" in plan else {"state"} if "for ever" in plan else set())


def least_changes(site: Site) -> float:
    tries = [changes(site)]
    while tries[-1] > SLACK and len(tries) < TRIES:
        tries.append(changes(site))
    return min(tries)


def changes(site: Site) -> float:
    before = site.work()
    for row in (data.slow_row(site.size), {"id": site.size, "_deleted": True}):
        site.push("t", [row])
        site.push("u", [row])
    site.push("e", [data.slow_row(site.size - 1) | {"id": -1}])
    return site.work() - before


def faults(site: Site, view: Spellings, counts: Counter[str]) -> list[str]:
    outcomes = {query: outcome(site, view.zone, query) for query in view.queries}
    first = outcomes[view.queries[0]]
    best = {name: min(own.costs[name] for own in outcomes.values()) for name in first.costs}
    found = [f"other rows than the first: {query}" for query, own in outcomes.items() if own.rows != first.rows]
    for query, own in outcomes.items():
        dear = {name for name, cost in own.costs.items() if cost > FACTOR * best[name] + SLACK}
        # Other work of the node may fall into a build, so a dear one is tried again.
        if "building it" in dear - own.announced and outcome(site, view.zone, query).costs["building it"] <= FACTOR * best["building it"] + SLACK:
            dear.remove("building it")
        counts["cost as the best" if not dear else "got the notice" if dear <= own.announced else "are costly without a notice"] += 1
        found += [f"{name} {own.costs[name]:,.0f}, not {best[name]:,.0f}: {query}" for name in sorted(dear - own.announced)]
    return found
