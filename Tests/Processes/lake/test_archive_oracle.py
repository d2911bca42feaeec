"""Random pipelines over records that are cut between the archive and the log at random. Python judges the records, and SQLite runs the views."""

import json
import random
import re
import sqlite3
from pathlib import Path

import pytest
from lakes import bag
from test_archive import AT_ONCE, move, others_see, start

from testbed.support import SEED, Bare

BEGINNING = 1_700_000_000
WORDS = [None, "", "ab", "a text that is long enough", 'a "quoted" café text']
# Each reads {a}, and some also {b}. All have the columns k, v and s.
STAGES = [
    "SELECT k, v + {n} AS v, s FROM {a} WHERE v % {n} <> 1 OR s IS NULL",
    "SELECT k % {n} AS k, CAST(sum(v) AS bigint) AS v, max(s) AS s FROM {a} GROUP BY 1",
    "SELECT count(*) AS k, count(DISTINCT k) AS v, s FROM {a} GROUP BY s",
    "SELECT DISTINCT k, v % {n} AS v, s FROM {a}",
    "SELECT k, v, s FROM {a} UNION ALL SELECT v, k, s FROM {b}",
    "SELECT k, v, s FROM {a} EXCEPT SELECT k, v, s FROM {b} WHERE v > {n}",
    "SELECT a.k, b.v, a.s FROM {a} a LEFT JOIN (SELECT k, min(v) AS v FROM {b} GROUP BY k) b ON a.v = b.k",
    "SELECT k, v, s FROM {a} WHERE k IN (SELECT v FROM {b})",
    "SELECT k, v, s FROM (SELECT k, v, s, rank() OVER (PARTITION BY k ORDER BY v NULLS LAST) AS r FROM {a}) own WHERE r <= {n}",
]
FIRST_STAGES = ["SELECT k, v, s FROM stock", "SELECT k, v, s FROM events", "SELECT k, CAST(doc->'a'->>1 AS bigint) AS v, doc->>'s' AS s FROM events"]


class Oracle:
    def __init__(self, dice: random.Random) -> None:
        self.dice, self.lateness = dice, dice.choice([0, 5, 60])
        self.place, self.highest = 0, 0
        self.dead: list[tuple[int, str]] = []
        self.database = sqlite3.connect(":memory:")
        self.database.row_factory = sqlite3.Row
        self.database.executescript("CREATE TABLE events (k, v, s, doc, place); CREATE TABLE stock (k PRIMARY KEY, v, s)")

    def rows(self, query: str) -> list[dict]:
        return [dict(row) for row in self.database.execute(query)]

    def values(self) -> dict:
        return {"k": self.dice.randrange(50), "v": self.dice.choice([None, *range(40)]), "s": self.dice.choice(WORDS)}

    def stock(self) -> dict:
        row, is_deleted = self.values(), self.dice.random() < 0.1
        self.database.execute("DELETE FROM stock WHERE k = :k" if is_deleted else "REPLACE INTO stock VALUES (:k, :v, :s)", row)
        return row | {"_deleted": is_deleted}

    def event(self) -> dict:
        shift = self.dice.choices([0, -self.lateness - 1, -self.lateness - 2, 2_000_000_000], [200, 4, 4, 1])[0]
        row = self.values() | {"place": self.place, "at": BEGINNING + self.place + shift, "doc": {"s": self.dice.choice(WORDS), "a": [*range(self.place % 9, 9)]}}
        if self.dice.random() < 0.01:
            row["v"] = "many"
        if reason := "malformed" if row["v"] == "many" else "skew" if shift > 0 else "late" * (row["at"] < self.highest - self.lateness):
            self.dead.append((self.place, reason))
        else:
            self.highest = max(self.highest, row["at"])
            self.database.execute("INSERT INTO events VALUES (:k, :v, :s, :doc, :place)", row | {"doc": json.dumps(row["doc"])})
        self.place += 1
        return row


@pytest.mark.seconds(20)
@pytest.mark.parametrize("seed", [SEED, SEED + 5])
def test_rows_and_dead_letters_equal_the_oracles(bare: Bare, folder: Path, seed: int) -> None:
    dice = random.Random(seed)
    oracle = Oracle(dice)
    start(bare, folder).sql(f"""
        CREATE TABLE events (k bigint, v bigint, s text, doc jsonb, place bigint, at timestamptz)
            WITH ({AT_ONCE}, partitions = 1, event_time = 'at', lateness = '{oracle.lateness} seconds');
        CREATE TABLE stock (k bigint PRIMARY KEY, v bigint, s text) WITH ({AT_ONCE}, partitions = {dice.randint(1, 3)})""")
    cuts = {table: sorted(dice.sample(range(12), 2)) for table in ("events", "stock")}
    for step in range(12):
        for table, make in (("events", oracle.event), ("stock", oracle.stock)):
            # Some files have several row groups.
            count = 70_000 if (seed % 6, step, table) == (5, 1, "events") else dice.choice([1, 3, 50, 600])
            bare.sql(f"SELECT FROM {table} LIMIT 0", after=bare.append(table, [make() for _ in range(count)])["token"])
            if step in cuts[table]:
                move(bare, table)
            if step == cuts[table][-1]:
                bare.sql(f"ALTER TABLE {table} SET (retention = '1 day', archive_interval = '1 second')")
    others_see(bare, oracle.rows("SELECT k, v, s, place FROM events"), topic="events")
    names: list[str] = []
    for number, stage in enumerate([*FIRST_STAGES, *dice.choices(STAGES, k=8)]):
        query = stage.format(a=dice.choice(names), b=dice.choice(names), n=dice.randint(2, 7)) if names else stage
        names.append(f"v{number}")
        oracle.database.execute(f"CREATE TABLE v{number} AS {query}")
        bare.sql(f"CREATE {'MATERIALIZED' * (stage in STAGES and dice.random() < 0.7)} VIEW v{number} AS {query}")
    for is_last in (False, True):
        for name in names:
            assert bag(bare.sql(f"TABLE {name}")) == bag(oracle.rows(f"SELECT * FROM {name}")), name
        dead = bare.sql("SELECT * FROM events.dead ORDER BY _offset")
        assert [(int(re.search(r'"place": (\d+)', str(row))[1]), row["reason"]) for row in dead] == oracle.dead
        if not is_last:
            # Without snapshots, the dead letters and the table with a key come from the archive, too.
            bare.kill()
            bare.workers, bare.extra = dice.randint(1, 3), [*bare.extra, "--snapshots", "none"]
            bare.start()
