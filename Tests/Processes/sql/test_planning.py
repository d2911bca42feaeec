"""Unusual nesting gives PostgreSQL's rows, once and as a view."""

import pytest

from testbed.node import Refused

TABLES = """CREATE TABLE dishes (id int PRIMARY KEY, cook int, parts int[], facts jsonb); CREATE TABLE parts (id int PRIMARY KEY, cost int);
    INSERT INTO dishes VALUES (1, 5, '{10}', '{"a": 3, "0": 4}'), (2, 5, '{10,20}', '{"a": [7]}'), (3, NULL, '{}', NULL);
    INSERT INTO parts VALUES (10, 100), (20, 200)"""
COOKS = "(SELECT cook, count(*)::int AS n FROM dishes GROUP BY cook)"
ANSWERS = {
    "SELECT d.id, cost FROM dishes d, unnest(d.parts) u JOIN parts p ON p.id = u": [(1, 100), (2, 100), (2, 200)],
    "SELECT d.id, cost FROM dishes d LEFT JOIN (unnest(d.parts) u JOIN parts p ON p.id = u) ON cost > 100": [(1, None), (2, 200), (3, None)],
    "SELECT n FROM dishes d, parts p LEFT JOIN LATERAL (SELECT d.id + p.id AS n) x ON true WHERE d.id = 3": [(13,), (23,)],
    "SELECT x.cost FROM parts p, LATERAL (SELECT p.*) x": [(100,), (200,)],
    "SELECT (SELECT count(*)::int FROM parts a, dishes d JOIN unnest(d.parts) u ON u * 10 = cost) AS n FROM parts": [(4,), (2,)],
    # The function sees the nearer p, and the plain sub-query the outer one.
    "SELECT (SELECT max(u + x.id) FROM dishes p, unnest(ARRAY[p.id]) u JOIN (SELECT p.id) x ON true) AS n FROM parts p": [(13,), (23,)],
    "SELECT * FROM (SELECT DISTINCT ON (cook) cook, unnest(parts) AS part FROM dishes ORDER BY cook, id DESC) d": [(5, 10), (5, 20)],
    "SELECT * FROM (SELECT DISTINCT ON (cook) cook, unnest(parts) AS part FROM dishes ORDER BY cook, part DESC) d": [(5, 20)],
    "SELECT facts['a'][0]::int AS a, facts[0]::int AS b FROM dishes WHERE id < 3": [(None, 4), (7, None)],
    "SELECT id, id AS twin FROM parts GROUP BY id, ROLLUP (twin)": [(10, 10), (10, None), (20, 20), (20, None)],
    f"SELECT a.cook, b.cook AS other, a.n, b.n AS m FROM {COOKS} a FULL JOIN {COOKS} b ON a.cook = b.cook":
        [(5, 5, 2, 2), (None, None, 1, None), (None, None, None, 1)],
}


def test_scopes_sets_and_keys(bare):
    bare.start().sql(TABLES + "; SELECT 1 FROM dishes, parts")
    for number, (query, rows) in enumerate(ANSWERS.items()):
        bare.sql(f"CREATE MATERIALIZED VIEW v{number} AS {query}")
        for text in (query, f"TABLE v{number}"):
            assert sorted((tuple(row.values()) for row in bare.sql(text)), key=repr) == sorted(rows, key=repr), query
    assert bare.sql(f"SELECT key FROM dataprism.relations WHERE name = 'v{len(ANSWERS) - 1}'")[0]["key"] != ["cook", "other"]
    with pytest.raises(Refused, match="42P01"):
        bare.sql("SELECT 1 FROM dishes d, unnest(d.parts) u JOIN (SELECT d.id) x ON true")


def test_joins_on_keys_come_before_those_that_may_match_all_pairs(bare):
    bare.start().sql("""CREATE TABLE pilots (id int PRIMARY KEY, base int, rank int); CREATE TABLE planes (id int PRIMARY KEY, base int, model int);
        CREATE TABLE flights (id int PRIMARY KEY, pilot int, plane int)""")
    plan = bare.sql("""EXPLAIN SELECT count(*) FROM pilots i, planes a, flights f
        WHERE pilot = i.id AND plane = a.id AND i.base = a.base AND rank = 1 AND model = 2""")
    joins = [line for row in plan for line in row.values() if "Join on" in line]
    assert len(joins) == 2 and all("pilot" in line or "plane" in line for line in joins)
