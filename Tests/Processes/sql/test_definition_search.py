"""A seeded search over renamed, added and dropped columns, with PostgreSQL as the oracle.

The columns are named like SQL's own words and like the aliases of the views, and they are renamed to more such words, in sessions with
several time zones. After each step, both systems must have the same views with the same rows, and refuse the same writes.
DEFINITION_SEEDS=N runs N seeds, and DEFINITION_STEPS=N makes each of them longer.
"""

import os
import random
import re

import psycopg
import pytest

from testbed.postgres_client import connect
from testbed.support import Bare

SEEDS = int(os.environ.get("DEFINITION_SEEDS", "2"))
STEPS = int(os.environ.get("DEFINITION_STEPS", "8"))
ZONES = ["UTC", "Europe/Berlin", "America/New_York", "Asia/Kolkata"]
KEYWORDS = """abort action at begin cache class comment content data date day days decimal double enum escape filter first following hour
index input interval key label last level location minute mode month name next numeric off option over owner partition position precision
range role row rows second text time timestamp type value week year zone""".split()

# {a} and {b} are integers, {at} is a time and {j} a list. {id} is the key.
VIEWS = [
    "SELECT {id}, {a}, {b} FROM t",
    "SELECT * FROM t",
    "TABLE t",
    "SELECT t.*, u.amount AS theirs FROM t JOIN u ON u.ref = t.{id}",
    "SELECT {id}, extract(year FROM {at})::int AS y, extract(week FROM {at})::int AS w, extract(month FROM {at})::int AS m FROM t",
    "SELECT count(*) AS n FROM t WHERE CAST({at} AS date) >= DATE '2026-03-05'",
    "SELECT {id}, {at} AT TIME ZONE 'Asia/Tokyo' AS local, make_interval(days => {a}) AS span FROM t",
    "SELECT {at}::date, {a}::text, ({b}) FROM t",
    "SELECT line.item, sum(line.amount) AS total FROM t, jsonb_to_recordset(t.{j}) AS line(item text, amount int) GROUP BY 1",
    "SELECT to_jsonb(s) AS message FROM (SELECT {id}, sum({a}) AS amount FROM t GROUP BY t.{id}) s",
    "SELECT to_jsonb(s) AS message FROM (SELECT {a}, {b} FROM t) s",
    "SELECT {id}, {b}, count(*) AS n FROM t JOIN u USING ({id}) GROUP BY t.{id}",
    "SELECT count(*) AS n, sum(extra) AS total FROM t NATURAL JOIN (SELECT {id}, extra FROM u) o",
    "SELECT ref, extra FROM u WHERE EXISTS (SELECT FROM t WHERE t.{a} = ref AND extra > 1)",
    "SELECT {id}, (SELECT max(extra) FROM u WHERE ref <= {a}) AS most FROM t",
    "SELECT {b} + 1 AS bucket, count(*) AS n FROM t GROUP BY bucket",
    "SELECT {id}, -{b} AS rank FROM t ORDER BY {a} DESC, {id} LIMIT 2",
    "SELECT x.{id}, y.{b} AS other FROM t x JOIN t y ON y.{id} = x.{a}",
    "SELECT p, q FROM t AS r (k, p, q)",
    "WITH c AS (SELECT * FROM t) SELECT {a} FROM c UNION SELECT extra FROM u",
    "SELECT {id}, sum({a}) OVER (PARTITION BY {b} ORDER BY {id} ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) AS running FROM t",
    "SELECT (t).{a}, CASE WHEN {a} > 1 THEN 0 ELSE {b} END FROM t",
    "SELECT extra, ref, public.t.{b} FROM u JOIN public.t ON public.t.{id} = ref",
    "SELECT count(*) AS n FROM t",
]
WORDS = sorted(set(re.findall(r"\b[a-z]+\b", re.sub(r"\{\w+\}", "", " ".join(VIEWS)))) - {"public"})
ROWS = """(1, 2, 7, '2026-03-04 23:30+00', '[{"item": "tea", "amount": 5}]'), (2, 1, 7, '2025-12-31 23:30+00', '[{"item": "jam", "amount": 3}]'),
          (3, 3, 4, '2026-03-05 03:00+00', '[]')"""


def outcome(db: psycopg.Connection, text: str) -> object:
    try:
        cursor = db.execute(text)
    except psycopg.Error as error:
        print(text, "->", error)
        return error.sqlstate
    return cursor.description and ([column.name for column in cursor.description], sorted(cursor.fetchall(), key=str))


class Pair:
    """Both systems, and the present names of the table's columns."""

    def __init__(self, ours: psycopg.Connection, real: psycopg.Connection, chance: random.Random) -> None:
        self.ours, self.real, self.chance = ours, real, chance
        first = chance.sample(["date", "time", "year", "month", "week", "days", "value", "zone", "timestamp", "text"], 5)
        self.names = dict(zip(["a", "b", "at", "j", "twice"], first)) | {"id": "id"}
        self.zone = chance.choice(ZONES)
        self.views: list[str] = []
        self.next_id = 4

    def both(self, text: str) -> object:
        """Only Dataprism gets the word MATERIALIZED."""
        text = text.format_map({key: name if name in KEYWORDS and self.chance.random() < 0.7 else f'"{name}"' for key, name in self.names.items()})
        wanted = outcome(self.real, text.replace("MATERIALIZED ", ""))
        assert outcome(self.ours, text) == wanted, text
        return wanted

    def create(self) -> None:
        self.both(f"SET TimeZone = '{self.zone}'")
        rows = ROWS.replace("{", "{{").replace("}", "}}")
        for text in [
            "CREATE TABLE t ({id} int PRIMARY KEY, {a} int, {b} int, {at} timestamptz DEFAULT '2026-06-01', {j} jsonb, "
            "{twice} int GENERATED ALWAYS AS ({b} * 2 + extract(year FROM DATE '2000-01-01')::int) STORED, "
            "CONSTRAINT recent CHECK ({at} >= '2025-12-31' AND extract(day FROM make_interval(days => {a})) < 50))",
            "CREATE UNIQUE INDEX once ON t (({b} + extract(month FROM DATE '2000-01-01')::int)) WHERE {a} > 10",
            "CREATE TABLE u (id int, ref int, amount int, extra int)",
            "INSERT INTO t ({id}, {a}, {b}, {at}, {j}) VALUES " + rows,
            "INSERT INTO u VALUES (1, 1, 10, 1), (2, 2, 20, 2), (2, 3, 30, 3)",
        ]:
            assert self.both(text) is None, text
        for number in self.chance.sample(range(len(VIEWS)), 12):
            self.views.append(f"v{number}")
            assert self.both(f"CREATE {self.chance.choice(['', 'MATERIALIZED '])}VIEW v{number} AS {VIEWS[number]}") is None

    def change(self, step: int) -> None:
        self.both(f"SET TimeZone = '{self.chance.choice(ZONES)}'")
        word = self.chance.choice([word for word in self.chance.choice([KEYWORDS, WORDS]) if word not in self.names.values()])
        key = self.chance.choice(sorted(self.names))
        kind = self.chance.choices(["rename", "add", "drop"], [6, 2, 2])[0]
        if kind == "add":
            self.both(f"ALTER TABLE t ADD COLUMN \"{word}\" {self.chance.choice(['int DEFAULT 1', 'timestamptz DEFAULT ' + repr('2026-07-01')])}")
            self.names[f"added{step}"] = word
        elif kind == "drop" and key != "id":
            if self.both(f"ALTER TABLE t DROP COLUMN {{{key}}}") is not None:
                assert self.both(f"ALTER TABLE t DROP COLUMN {{{key}}} CASCADE") is None
            left = self.both("TABLE t")[0]
            self.names = {key: name for key, name in self.names.items() if name in left}
        else:
            assert self.both(f'ALTER TABLE t RENAME COLUMN {{{key}}} TO "{word}"') is None
            self.names[key] = word

    def compare(self) -> None:
        """Writes rows that the check and the index may refuse, and reads everything in the zone in which it was created."""
        for values in ({"a": "60"}, {"a": "11", "b": "1"}, {"at": self.chance.choice(["'2025-12-30 22:00+00'", "'2025-12-31 02:00+00'"])}):
            given = {key: value for key, value in values.items() if key in self.names} | {"id": str(self.next_id)}
            self.next_id += 1
            self.both(f"INSERT INTO t ({', '.join('{' + key + '}' for key in given)}) VALUES ({', '.join(given.values())})")
        self.both(f"SET TimeZone = '{self.zone}'")
        for name in ["t", *self.views]:
            self.both(f"TABLE {name}")


@pytest.mark.seconds(STEPS * 2)
@pytest.mark.parametrize("seed", range(SEEDS))
def test_views_follow_columns_as_in_postgres(bare: Bare, postgres: str, seed: int) -> None:
    with psycopg.connect(postgres, autocommit=True) as real, connect(bare.start()) as ours:
        pair = Pair(ours, real, random.Random(seed))
        pair.create()
        for step in range(STEPS):
            pair.change(step)
            pair.compare()
