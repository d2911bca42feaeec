"""Recursive views without a bound follow insertions and deletions, also in cycles."""

import random

import psycopg
import pytest
from mirror import Mirror, answer

from testbed.support import SEED, until

TABLES = "CREATE TABLE links (id int PRIMARY KEY, here int, there int); CREATE TABLE roots (id int PRIMARY KEY)"
VIEWS = ["WITH RECURSIVE " + text for text in (
    "w AS (SELECT id FROM roots UNION SELECT there FROM w JOIN links ON here = w.id) TABLE w",
    "w AS (SELECT here, there FROM links UNION SELECT w.here, l.there FROM w JOIN links l ON l.here = w.there) SELECT here, count(*) FROM w GROUP BY 1",
    "w AS (SELECT id, true AS even FROM roots UNION SELECT there, NOT even FROM w, links WHERE here = w.id AND there NOT IN (TABLE roots)) TABLE w",
    "w AS (SELECT id FROM roots UNION ALL SELECT there FROM w JOIN links ON here = w.id AND there > here) TABLE w",
    "w AS (SELECT id FROM roots UNION SELECT there FROM w LEFT JOIN links ON here = w.id) TABLE w",
    "w AS (SELECT id FROM roots UNION SELECT b.there FROM w JOIN links a ON a.here = w.id JOIN links b ON b.here = a.there) TABLE w",
    "w AS (SELECT id FROM roots UNION SELECT unnest(ARRAY[here, there]) FROM w JOIN links ON w.id IN (here, there)) SELECT id FROM links EXCEPT TABLE w",
    """w AS (SELECT id, ARRAY[id] AS path FROM roots UNION ALL
        SELECT there, path || there FROM w JOIN links ON here = w.id WHERE there <> ALL (path)) SELECT id, min(cardinality(path)) FROM w GROUP BY id""",
    "w (n) AS (SELECT id FROM roots UNION ALL SELECT there FROM w JOIN links ON here = n) CYCLE n SET is_cycle USING path TABLE w",
    """w (n) AS (SELECT id FROM roots UNION ALL SELECT there FROM w JOIN links ON here = n AND there > here) SEARCH DEPTH FIRST BY n SET place
        SELECT n, place, rank() OVER (ORDER BY place) FROM w""",
    """w (n) AS (SELECT id FROM roots UNION ALL SELECT there FROM w JOIN links ON here = n AND there > here) SEARCH BREADTH FIRST BY n SET place
        SELECT n, place FROM w ORDER BY place LIMIT 6""")]


@pytest.mark.seconds(15)
@pytest.mark.parametrize("seed", [SEED, SEED + 1])
def test_a_graph_that_changes(bare, postgres, seed):
    dice = random.Random(seed)
    bare.extra = ["--state-memory", "1kB"] * (seed % 2)
    both = Mirror(bare.start(), postgres)
    both.run(TABLES)
    for step in range(80):
        if step == seed % 2 * 10:
            for query in VIEWS:
                both.add(query)
        ids = dice.sample(range(30), dice.choice([2, 2, 8]))
        values = ", ".join(f"({key}, {dice.randrange(14)}, {dice.randrange(14)})" for key in ids[1:])
        both.run(f"DELETE FROM links WHERE id IN {tuple(ids)}; INSERT INTO links VALUES {values};"
                 + f"DELETE FROM roots WHERE id % 3 = {ids[0] % 3}; INSERT INTO roots VALUES ({ids[0] % 12})" * (step % 3 == 0))
        if step % 20 == 12:
            bare.command("snapshot", "create")
        if step % 25 == 24:
            both.crash(dice)
        both.check(once=step % 10 == 5)


def test_a_recursion_that_never_ends_stops_only_its_view(bare, db):
    db.execute(TABLES)
    db.execute("""CREATE MATERIALIZED VIEW endless WITH (recursion_limit = 1000) AS
        WITH RECURSIVE w AS (SELECT id FROM roots UNION ALL SELECT there FROM w JOIN links ON here = w.id) TABLE w""")
    db.execute(f"CREATE MATERIALIZED VIEW reached AS {VIEWS[0]}")
    db.execute("INSERT INTO roots VALUES (1); INSERT INTO links SELECT i, i, i % 5000 + 1 FROM generate_series(1, 5000) i")
    assert answer(db, "SELECT count(*) FROM reached") == {("5000",): 1}
    until("the reason", lambda: "recursion_limit" in str(bare.sql("SELECT * FROM dataprism.views WHERE name = 'endless'")))
    db.execute("DELETE FROM links WHERE id = 10")
    assert answer(db, "SELECT count(*) FROM reached") == {("10",): 1}


def test_refusals(bare, db):
    db.execute("CREATE TABLE d (a int, b int); INSERT INTO d SELECT i, i + 1 FROM generate_series(1, 30) i, generate_series(1, 2)")
    assert answer(db, "WITH RECURSIVE c AS (TABLE d), d AS (SELECT 1) TABLE c") == "0A000"
    with pytest.raises(psycopg.Error, match="one row more than"):
        db.execute("""CREATE MATERIALIZED VIEW v AS WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT b FROM r JOIN d ON a = n)
            SELECT count(*) FROM r x JOIN r y USING (n) JOIN r z USING (n)""")
