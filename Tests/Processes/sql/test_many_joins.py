"""Views that join many tables keep only indexes. Queries look rows up. Both give PostgreSQL's rows."""

import random
import re

import pytest
from mirror import Mirror, answer

from testbed.support import SEED, until

NAMES = "abcde"
TABLES = ";".join(f"CREATE TABLE {name} (id int{' PRIMARY KEY' * (name != 'e')}, x int, y bigint, note text)" for name in NAMES)


def changes(dice, rows=12):
    def number():
        return dice.choice([*range(rows), "NULL"])
    statements = []
    for name in dice.sample(NAMES, dice.randint(1, 5)):
        ids = dice.sample(range(rows), dice.randint(2, 8))
        values = ", ".join(f"({key}, {number()}, {number()}, '{dice.choice('pq') * dice.choice([1, 30])}')" for key in ids[1:])
        statements += [f"DELETE FROM {name} WHERE id IN {tuple(ids)}", f"INSERT INTO {name} VALUES {values}"]
    return ";".join(statements)


def joins(dice):
    def source():
        return dice.choice(["{}"] * 6 + ["(SELECT * FROM {} WHERE x > 2)", "(SELECT x AS id, min(id) AS x, count(*) AS y, max(note) AS note FROM {} GROUP BY 1)"]
                           ).format(dice.choice(NAMES))
    count = dice.randint(2, 5)
    text = f"{source()} t0"
    for place in range(1, count):
        theirs, own = dice.choice([("x", "id"), ("x", "id"), ("y", "id"), ("id", "x"), ("id", "id"), ("x", "x")])
        text += f" {dice.choice(['', '', 'LEFT'])} JOIN {source()} t{place} ON t{dice.randrange(place)}.{theirs} = t{place}.{own}"
        if dice.random() < 0.2:
            text += f" AND t{dice.randrange(place)}.note {dice.choice(['=', '<>'])} t{place}.note"
    text += dice.choice(["", "", " WHERE t{}.y < 8", " WHERE t{}.id IS NULL OR t0.x > 3"]).format(dice.randrange(count))
    shown = ", ".join(f"t{dice.randrange(count)}.{dice.choice(['id', 'x', 'y', 'note'])} AS c{place}" for place in range(3))
    return dice.choice(["SELECT t0.id, {} FROM {}", "SELECT {} FROM {}", "SELECT {}, count(*) FROM {} GROUP BY 1, 2, 3"]).format(shown, text)


@pytest.mark.seconds(20)
@pytest.mark.parametrize("seed", [SEED, SEED + 1])
def test_views_through_changes_kills_and_new_plans(bare, postgres, seed):
    dice = random.Random(seed)
    bare.extra = ["--state-memory", "1kB"] * (seed % 2)
    both = Mirror(bare.start(), postgres)
    both.run(TABLES)
    multiway = 0
    for step in range(19):
        for _ in range(2 if step else 10):
            multiway += "multiway join" in both.plan(f"ANALYZE TABLE {both.add(joins(dice))}")
        both.drop(dice.choice(list(both.views)))
        both.run(changes(dice))
        if step % 5 == 1:
            both.ours.execute(f"{dice.choice(['REPLAY', 'REPLAN'])} {dice.choice(list(both.views))}")
        if step % 7 == 3:
            bare.command("snapshot", "create")
        if step % 9 == 8:
            both.crash(dice)
        both.check()
    assert multiway > 12


@pytest.mark.seconds(20)
def test_views_on_nodes_that_come_and_go(cluster, postgres):
    dice = random.Random(100)
    a, b = cluster.start(2)
    both = Mirror(a, postgres)
    both.run(TABLES)
    both.add("WITH RECURSIVE w AS (SELECT id, x FROM a UNION SELECT w.id, b.x FROM w JOIN b ON b.id = w.x) TABLE w")
    for step in range(12):
        both.add(joins(dice))
        both.run(changes(dice))
        if step == 5:
            cluster.start(1)
        if step == 9:
            b.kill()
            cluster.settle()
        both.check()
    assert any("multiway join" in both.plan(f"ANALYZE TABLE {name}") for name in both.views)


@pytest.mark.parametrize("kind", ["", "LEFT"])
def test_a_new_version_gets_deleted_records_from_the_index(bare, postgres, kind):
    both = Mirror(bare.start(), postgres)
    both.ours.execute(TABLES + " WITH (retention = '0 seconds')")
    both.theirs.execute(TABLES)
    query = f"SELECT e.id + {{}} AS id, b.note FROM e {kind} JOIN a ON a.id = e.x {kind} JOIN b ON b.id = a.x"
    view = both.add(query.format(1))
    both.run(";".join(f"INSERT INTO {name} SELECT i, nullif(i % 7, 0), i, 'n' FROM generate_series(1, 30) i" for name in "abe"))
    until("the retention", lambda: not answer(both.ours, "TABLE e"))
    both.ours.execute(f"CREATE OR REPLACE MATERIALIZED VIEW {view} AS {query.format(2)}")
    both.views[view] = (query.format(2),) * 2
    both.run("UPDATE b SET note = 'new'; DELETE FROM a WHERE id = 1")
    both.check()
    both.ours.execute("REPLAN ALL")
    both.check()


LOOKUPS = [
    "SELECT a.id, b.note FROM a JOIN b ON b.id = a.x ORDER BY a.y DESC, a.id LIMIT 10",
    "SELECT a.id, b.note FROM a LEFT JOIN b ON b.id = a.x WHERE a.y < 500 ORDER BY a.y DESC, a.id LIMIT 10 OFFSET 5",
    "SELECT a.id FROM a JOIN b ON b.id = a.x WHERE b.y = 3 ORDER BY a.y DESC, a.id LIMIT 10",
    "SELECT a.id FROM a WHERE EXISTS (SELECT FROM b WHERE b.id = a.x AND b.y < 5) ORDER BY a.y DESC, a.id LIMIT 3",
    "SELECT b.id, (SELECT count(*) FROM a WHERE a.x = b.id) FROM b WHERE b.id = 7",
    "SELECT up.note FROM b JOIN b up ON up.id = b.x WHERE b.id = 77",
    "WITH RECURSIVE w AS (SELECT id, x FROM b WHERE id = 19999 UNION ALL SELECT b.id, b.x FROM w JOIN b ON b.id = w.x) TABLE w",
    "WITH RECURSIVE w AS (SELECT 2000 AS id UNION SELECT b.id FROM w JOIN b ON b.x = w.id) SELECT count(*) FROM w",
]


def test_queries_look_rows_up_and_know_the_tables(bare, postgres):
    both = Mirror(bare.start(), postgres)
    both.run(TABLES)
    both.run("""INSERT INTO a SELECT i, i * 7 % 25000, i * 13 % 20011, CASE WHEN i % 2 = 0 THEN 'even' END FROM generate_series(1, 20000) i;
        INSERT INTO b SELECT i, i / 2, i % 10, 'n' || i FROM generate_series(1, 20000) i""")
    for index in ("a (y DESC, id)", "a (x)", "b (x)"):
        both.run(f"CREATE INDEX ON {index}")
    for query in LOOKUPS:
        assert answer(both.ours, query) == answer(both.theirs, query), query
        until("few rows", lambda query=query: max(map(int, re.findall(r"rows in (\d+)", both.plan(f"ANALYZE {query}")))) < 5000)
    for query in ("SELECT a.id FROM a JOIN b ON b.id = a.x WHERE b.note LIKE '%9999' ORDER BY a.y DESC, a.id LIMIT 10",
                  "WITH RECURSIVE w AS (SELECT 1 AS n UNION ALL SELECT n + 1 FROM w) SELECT n FROM w LIMIT 5"):
        assert answer(both.ours, query) == answer(both.theirs, query), query
    key, *_, note = bare.sql("SHOW STATISTICS FOR a")
    assert key["rows"] == key["distinct_values"] == 20000 and 9000 < note["nulls"] < 11000 and note["frequent_values"].startswith("even")
    assert 1500 < int(re.search(r"Filter: .* out 2000, .* estimated out (\d+)", both.plan("ANALYZE SELECT * FROM b WHERE y = 3"))[1]) < 2500
