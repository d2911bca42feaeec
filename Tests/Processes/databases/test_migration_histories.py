"""Random migrations, as Rails, Django and online schema tools make them, with writes, releases and kills.

Each view and target equals its query upstream, or has rows that this query has had, with an alert that names the cause. Whoever
follows the alert or the plan gets equal rows again. A release is blocked by just what its plan has said.
Three histories share a node and a connection. A seed fixes the steps, but not their timing.
"""

import random
import re
from collections import Counter
from contextlib import suppress

import psycopg
import pymysql
import pytest
from mirrors import acceptance, alert, blocked, columns_of, step

from testbed.databases import Database, database, rows
from testbed.node import Refused
from testbed.support import Bare, seeds, until

STEPS, SIDE_BY_SIDE = 10, 3
# The column that each view needs, and its query.
VIEWS = {
    "states": ("state", "SELECT id, state FROM {t}"),
    "totals": ("amount", "SELECT owner, sum(amount) AS total, count(*) AS n FROM {t} GROUP BY owner"),
    "named": ("id", "SELECT o.id, u.name FROM {t} o JOIN users u ON u.id = o.owner"),
}
ERRORS = (psycopg.Error, pymysql.Error)


def bag(found) -> Counter:
    """Numbers count by their values, whatever their types. All texts but the users' names are numbers."""
    return Counter(tuple(value if value in (None, "a", "b", "c") else round(float(value), 2) for value in row) for row in found)


class History:
    def __init__(self, node: Bare, db: Database, seed: int, counts: Counter) -> None:
        self.node, self.db, self.dice, self.counts, self.name = node, db, random.Random(seed), counts, f"h{seed}"
        self.is_named = self.dice.random() < 0.5
        self.is_postgres = db.connector == "postgres"
        self.columns = {"owner": "int", "state": "varchar(9)", "amount": "int", "spare": "int"}
        self.serial, self.factor = 0, 1
        # What the queries have given since the views last equalled them.
        self.past: dict[str, list[Counter]] = {view: [] for view in VIEWS}
        self.views: list[str] = []
        self.secrets: set[str] = set()
        self.run(f"CREATE TABLE {{t}} (id int PRIMARY KEY, {self.definitions()})",
                 f"INSERT INTO {{t}} SELECT n, n % 4, '1', n, 0 FROM {db.series(1, 30)}")
        self.release()

    def definitions(self) -> str:
        return ", ".join(f"{name} {kind}" for name, kind in self.columns.items())

    def upstream(self, view: str) -> Counter | None:
        with suppress(*ERRORS):
            return bag(self.db(VIEWS[view][1].format(t=self.name)))

    def run(self, *statements: str) -> None:
        for statement in statements:
            print(text := statement.format(t=self.name))
            self.db(text)
            for view, states in self.past.items():
                states.append(self.upstream(view))

    def write(self) -> None:
        key, number = self.dice.randrange(1, 40), self.dice.randrange(100)
        column = self.dice.choice(list(self.columns))
        kind = self.columns[column]
        value = number % 4 if column == "owner" else number << 33 if kind == "bigint" else number / 4 if kind.startswith("decimal") else number
        value = "NULL" if number < 5 and column != "owner" and not column.startswith("c") else f"'{value}'"
        with suppress(*ERRORS):
            self.run(self.dice.choice([f"UPDATE {{t}} SET {column} = {value} WHERE id % 3 = {key % 3}"] * 2
                                      + [f"DELETE FROM {{t}} WHERE id = {key}", f"INSERT INTO {{t}} (id, owner) VALUES ({key}, {number % 4})"]))

    def retype(self, column: str, kind: str, table: str = "{t}") -> str:
        self.columns[column] = kind
        return f"ALTER TABLE {table} " + (f"ALTER {column} TYPE {kind} USING {column}::{kind}" if self.is_postgres else f"MODIFY {column} {kind}")

    def next_type(self, column: str) -> str:
        wider = {"int": ["bigint", "decimal(20,2)"], "bigint": ["decimal(20,2)"], "decimal(20,2)": ["decimal(24,4)"],
                 "varchar(9)": ["varchar(30)", "int"], "varchar(30)": ["int"]}.get(self.columns[column], [self.columns[column]])
        # The texts of large numbers never become integers again.
        text = "varchar(40)" if self.columns[column] == "bigint" else "varchar(30)"
        return self.dice.choice(wider + [text] * (column != "amount" and self.columns[column] in ("int", "bigint")))

    def migration(self) -> list[str]:
        self.serial += 1
        new, present = f"c{self.serial}", [name for name in self.columns if name != "owner"]
        lacking = [name for name in ("state", "amount") if name not in self.columns]
        kind = self.dice.choice(["add", "add", "default", "drop", "retype", "retype", "swap", "swap", "online", "index", "rename"]) if present else "add"
        column = self.dice.choice(present or [""])
        self.counts[kind] += 1
        if kind == "add":
            new = lacking[0] if lacking else new
            self.columns[new] = "varchar(9)" if new == "state" else "int"
            self.secrets |= set() if lacking else {new}
            return [f"ALTER TABLE {{t}} ADD {new} {self.columns[new]}", f"UPDATE {{t}} SET {new} = id WHERE id % 2 = 0"]
        if kind == "default":
            self.columns[new] = "int"
            self.secrets.add(new)
            return [f"ALTER TABLE {{t}} ADD {new} int DEFAULT {self.serial}"] + [f"ALTER TABLE {{t}} ALTER {new} DROP DEFAULT"] * self.is_postgres
        if kind == "drop":
            del self.columns[column]
            return [f"ALTER TABLE {{t}} DROP {column}"]
        if kind == "retype":
            return [self.retype(column, self.next_type(column))]
        if kind == "swap":
            self.columns[column] = wanted = self.next_type(column)
            return [f"ALTER TABLE {{t}} ADD {new}_new {wanted}", f"UPDATE {{t}} SET {new}_new = {column}" + f"::{wanted}" * self.is_postgres,
                    f"ALTER TABLE {{t}} RENAME COLUMN {column} TO {new}_old", f"ALTER TABLE {{t}} RENAME COLUMN {new}_new TO {column}",
                    *[f"ALTER TABLE {{t}} DROP {new}_old"] * self.dice.randrange(2)]
        if kind == "online":
            copy = ["CREATE TABLE shadow (LIKE {t} INCLUDING ALL)" if self.is_postgres else "CREATE TABLE shadow LIKE {t}",
                    "INSERT INTO shadow SELECT * FROM {t}", self.retype(column, self.next_type(column), "shadow")]
            swap = "ALTER TABLE {t} RENAME TO old; ALTER TABLE shadow RENAME TO {t}" if self.is_postgres else "RENAME TABLE {t} TO old, shadow TO {t}"
            return ["; ".join(copy), swap, "DROP TABLE old"] if self.is_postgres else [*copy, swap, "DROP TABLE old"]
        if kind == "rename":
            return [f"ALTER TABLE {{t}} RENAME COLUMN {column} TO {new}_away", f"ALTER TABLE {{t}} RENAME COLUMN {new}_away TO {column}"]
        return [f"CREATE INDEX {self.name}_{new} ON {{t}} ({column})"]

    def migrate(self) -> None:
        statements = self.migration()
        has_copy = any("shadow" in statement for statement in statements)
        for statement in statements:
            self.run(statement)
            if not has_copy and self.dice.random() < 0.5:
                self.write()
        self.write()

    def text(self) -> str:
        """The project that fits the database."""
        name = self.name
        self.views = [view for view, (needed, _) in VIEWS.items() if needed in ("id", *self.columns)]
        columns = f"(id int PRIMARY KEY, {self.definitions()})" * self.is_named
        return "".join([
            f"CREATE SOURCE {name} {columns} WITH (connection = 'shop', table = '{name}', partitions = 2);",
            f"CREATE MATERIALIZED VIEW {name}_scaled AS SELECT count(*) * {self.factor} AS n FROM {name}; GRANT SELECT ON {name} TO analyst;",
            *(f"CREATE MATERIALIZED VIEW {name}_{view} AS {VIEWS[view][1].format(t=name)};" for view in self.views),
            *(f"CREATE SINK {name}_{view}_out FROM {name}_{view} WITH (connection = 'shop', table = '{name}_{view}');"
              for view in self.views if view != "named")])

    def release(self) -> None:
        """Mends the targets as the plan says, and accepts its other effects."""
        before, text, options = self.views, self.text(), {"file": self.name}
        for view in set(self.views) - set(before):
            self.db(f"DROP TABLE IF EXISTS {self.name}_{view}")
        for _ in range(20):
            status, plan = step(self.node, "plan", text, **options)
            assert status == 200, plan
            effects = blocked(plan)
            print("plan", self.name, effects)
            assert not any(name.startswith(("source:", "rows:")) for name in effects), effects
            advice = [statement for name, said in effects.items() if name.startswith("target:") for statement in re.findall(r" run (ALTER .*)", said)]
            if advice:
                self.counts["mended targets"] += 1
                self.db(*advice)
                continue
            status, outcome = step(self.node, "apply", text, **options)
            if status == 409 and "diff" in outcome:
                assert blocked(outcome), outcome
                status, outcome = step(self.node, "apply", text, accept=",".join(effects), **options) if effects else (status, outcome)
                self.counts["blocked"] += 1
            elif status == 200 and effects:
                # Only if the node has just released the same by itself.
                assert not blocked(step(self.node, "plan", text, **options)[1]), effects
            if status == 200:
                self.counts["releases"] += 1
                self.secrets -= set(columns_of(self.node, self.name))
                return
            # A release of the node has come between.
            print("again", outcome.get("message"))
            self.counts["plans again"] += 1
        pytest.fail("no release goes through")

    def verdict(self, may_wait: bool) -> str | None:
        """None while something is neither right nor excused."""
        cause = alert(self.node, self.name)
        verdicts = set()
        for view in self.views:
            wanted, found = self.upstream(view), [bag(rows(self.node, f"TABLE {self.name}_{view}"))]
            if view != "named":
                try:
                    found.append(bag(self.db(f"SELECT * FROM {self.name}_{view}")))
                except ERRORS:
                    return None
            if all(own == wanted for own in found):
                verdicts.add("equal")
            elif may_wait and "last good rows" in cause and all(own in self.past[view] for own in found):
                verdicts.add("waits")
            else:
                self.difference = (view, wanted, found, cause)
                return None
        return min(verdicts, key=["waits", "equal"].index)

    def settle(self, may_wait: bool) -> str:
        # A new row shows that the source has come to the end.
        self.serial += 1
        self.run(f"INSERT INTO {{t}} (id, owner) VALUES ({1000 + self.serial}, 0)")
        try:
            verdict = until(f"the truth of {self.name}", lambda: self.verdict(may_wait))
        except pytest.fail.Exception:
            print(getattr(self, "difference", ""), self.node.sql("SELECT name, error, notes FROM dataprism.tasks"), self.node.sql("SHOW RELEASES")[-5:], sep="\n")
            raise
        self.counts[verdict] += 1
        if verdict == "equal":
            self.past = {view: states[-1:] for view, states in self.past.items()}
        return verdict

    def check(self) -> None:
        verdict = self.settle(may_wait=True)
        assert self.secrets.isdisjoint(columns_of(self.node, self.name)), "a new column is shown without consent"
        if self.dice.random() < (0.2 if verdict == "waits" else 0.6):
            return
        statement = acceptance(text := alert(self.node, self.name))
        if statement and "target:" not in statement and "cannot follow" not in text and self.dice.random() < 0.5:
            print(statement)
            self.secrets.clear()
            self.counts["accepted"] += 1
            # More may have come to wait meanwhile.
            with suppress(Refused):
                self.node.sql(statement)
            self.settle(may_wait=True)
            return
        self.factor += self.dice.randrange(2)
        self.release()
        self.settle(may_wait=False)


@pytest.mark.seconds(120)
@pytest.mark.parametrize("connector", ["postgres", "mysql"])
@pytest.mark.parametrize("seed", seeds(1))
def test_views_are_right_or_say_why_they_wait(bare: Bare, connector: str, seed: int) -> None:
    dice, counts = random.Random(seed), Counter()
    with database(connector) as db:
        db("CREATE TABLE users (id int PRIMARY KEY, name text)", "INSERT INTO users VALUES (0, 'a'), (1, 'b'), (2, 'c')")
        db.name_in(bare.start())
        bare.sql("CREATE ROLE analyst; CREATE SOURCE users WITH (connection = 'shop', table = 'users')")
        histories = [History(bare, db, seed * SIDE_BY_SIDE + number, counts) for number in range(SIDE_BY_SIDE)]
        for history in histories:
            history.settle(may_wait=False)
        for _ in range(STEPS):
            is_down = dice.random() < 0.15
            if is_down:
                bare.kill()
            for history in histories:
                history.migrate()
            if is_down or dice.random() < 0.1:
                counts["kills"] += 1
                bare.kill()
                bare.start()
            for history in histories:
                history.check()
    print(dict(counts))
