"""Random queries with WITH, LATERAL and outer columns at any depth. Each has the integer columns a and b, and one right answer."""

import random

TABLES = """CREATE TABLE p (a int PRIMARY KEY, b int); CREATE TABLE q (a int, b int); CREATE TABLE r (a int NOT NULL, b int NOT NULL, PRIMARY KEY (a, b))"""


def changes(dice: random.Random) -> str:
    """Replaces some rows of each table."""
    def value() -> str:
        return dice.choice(["NULL", *"01230123"])
    key, other = dice.sample(range(5), 2)
    return (f"DELETE FROM p WHERE a IN ({key}, {other}); INSERT INTO p VALUES ({key}, {value()});"
            f"INSERT INTO p VALUES ({dice.randrange(4)}, {value()}) ON CONFLICT DO NOTHING;"
            f"DELETE FROM q WHERE coalesce(a, 4) IN ({key}, {other}); INSERT INTO q VALUES ({value()}, {value()}), ({value()}, {value()});"
            f"DELETE FROM r WHERE a IN ({key}, {other}); INSERT INTO r VALUES ({key}, 1), ({key}, {dice.choice('023')})")


class NestedQueries:
    """`seen` are the aliases in scope. They repeat, so that inner ones hide outer ones. `tables` includes the names of WITH."""

    def __init__(self, seed: int) -> None:
        self.dice = random.Random(seed)
        self.left = self.dice.randrange(2, 8)

    def may_nest(self, chance: float) -> bool:
        nests = self.left > 0 and self.dice.random() < chance
        self.left -= nests
        return nests

    def column(self, seen: list[str]) -> str:
        return f"{self.dice.choice(seen + seen[-2:])}.{self.dice.choice('ab')}" if seen else str(self.dice.randrange(4))

    def value(self, seen: list[str], tables: list[str]) -> str:
        if self.may_nest(0.2):
            form = self.dice.choice(["SELECT max(a) FROM ({}) s", "SELECT count(*)::int FROM ({}) s", "SELECT b FROM ({}) s ORDER BY a, b LIMIT 1"])
            return f"({form.format(self.query(seen, tables))})"
        return self.dice.choice(["{}", "{}", "{}", "{} + {}", "coalesce({}, {}, 1)", "nullif({}, {})"]).format(self.column(seen), self.column(seen))

    def condition(self, seen: list[str], tables: list[str]) -> str:
        if self.may_nest(0.35):
            form = self.dice.choice(["EXISTS ({1})", "NOT EXISTS ({1})", "{0} IN (SELECT a FROM ({1}) s)", "{0} NOT IN (SELECT b FROM ({1}) s)",
                                     "{0} >= ALL (SELECT a FROM ({1}) s)", "({0} = 1 OR EXISTS ({1}))"])
            return form.format(self.column(seen), self.query(seen, tables))
        return f"{self.column(seen[-1:])} {self.dice.choice(['=', '=', '<=', '<>', 'IS NOT DISTINCT FROM'])} {self.value(seen, tables)}"

    def source(self, outer: list[str], before: list[str], tables: list[str], alias: str) -> str:
        if self.may_nest(0.4):
            is_lateral = bool(before) and self.dice.random() < 0.7
            return f"{'LATERAL ' * is_lateral}({self.query(outer + before * is_lateral, tables)}) {alias}"
        if before and self.dice.random() < 0.15:
            return f"unnest(ARRAY[{self.column(outer + before)}, 2], ARRAY[{self.column(before)}]) {alias} (a, b)"
        return f"{self.dice.choice(tables + tables[3:] * 3)} {alias}"

    def sources(self, outer: list[str], tables: list[str], own: list[str]) -> str:
        text, joined = self.source(outer, [], tables, own[0]), own[:1]
        for place, alias in enumerate(own[1:], 1):
            kind = self.dice.choice([",", ",", "JOIN", "LEFT JOIN", "LEFT JOIN", "FULL JOIN"])
            text += f" {kind} {self.source(outer, [] if kind == 'FULL JOIN' else own[:place], tables, alias)}"
            if kind == "FULL JOIN":
                text += f" ON {self.column(joined)} = {self.column([alias])}"
            elif kind != ",":
                text += f" ON {self.condition([*outer, *joined, alias], tables)}"
            joined = [alias] if kind == "," else [*joined, alias]
        return text

    def query(self, outer: list[str], tables: list[str]) -> str:
        dice = self.dice
        if self.may_nest(0.25):
            name = dice.choice(["w1", "w2"])
            return f"WITH {name} AS ({self.query(outer, tables)}) SELECT * FROM ({self.query(outer, [*tables, name])}) s"
        if self.may_nest(0.08):
            return f"({self.query(outer, tables)}) {dice.choice(['UNION', 'UNION ALL', 'EXCEPT', 'INTERSECT ALL'])} ({self.query(outer, tables)})"
        own = dice.sample("cdefgh", dice.choice([1, 1, 2, 2, 3]))
        seen = outer + own
        rest = f"FROM {self.sources(outer, tables, own)}" + (f" WHERE {self.condition(seen, tables)}" if dice.random() < 0.6 else "")
        first, summed = self.column(own), f"sum({self.column(own)} + {self.column(seen)})"
        if dice.random() < 0.3:
            return dice.choice([f"SELECT {first} AS a, {summed}::int AS b {rest} GROUP BY 1", f"SELECT count(*)::int AS a, {summed}::int AS b {rest}",
                                f"SELECT {first} AS a, {summed} OVER (ORDER BY {first})::int AS b {rest}"])
        return (f"SELECT {dice.choice(['', '', 'DISTINCT '])}{self.value(seen, tables)} AS a, {self.value(seen, tables)} AS b {rest}"
                + dice.choice(["", "", "", " ORDER BY 1, 2 LIMIT 2"]))


def nested_query(seed: int) -> str:
    return NestedQueries(seed).query([], ["p", "q", "r"])
