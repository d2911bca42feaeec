"""IN and = ANY look long lists up in a hash table, with PostgreSQL's rules for NULL."""

import itertools

import psycopg
import pytest
from beside_postgres import beside

from testbed.postgres_client import connect
from testbed.support import Bare

# For each type: the values of a column, and an item that equals the first of them in another form.
TYPES = {
    "int": (["1", "2"], "1.0"),
    "bigint": (["1", "5000000000"], "1"),
    "numeric": (["1.50", "NaN", "1e50"], "1.5"),
    "float8": (["-0", "NaN", "2"], "0"),
    "char(3)": (["a", "b"], "'a  '"),
    "interval": (["1 day", "1 hour"], "'24 hours'"),
    "jsonb": (['{"a": 1.0}', "null"], """'{"a": 1}'"""),
    "inet": (["10.0.0.1", "::1"], "'10.0.0.1/32'"),
    "int[]": (["{1}", "{NULL}"], "'{1}'"),
}


def test_values_of_each_type(db: psycopg.Connection, postgres: str) -> None:
    with beside(db, postgres) as both:
        for number, (kind, (values, same)) in enumerate(TYPES.items()):
            rows = ", ".join(f"({place}, '{value}')" for place, value in enumerate(values))
            both.run(f"CREATE TABLE t{number} (id int PRIMARY KEY, v {kind}); INSERT INTO t{number} VALUES {rows}, (9, NULL)")
            for last in [same, "NULL", f"'{values[1]}'", "CASE WHEN id = 1 THEN v END"]:
                items = ", ".join([same] * 40 + [last])
                both.run(f"SELECT id, v IN ({items}), v NOT IN ({items}) FROM t{number} ORDER BY id")
                both.run(f"SELECT id, v = ANY (ARRAY[{items}]::{kind}[]), v <> ALL (ARRAY[{items}]::{kind}[]) FROM t{number} ORDER BY id" * (kind != "int[]"))
        for array in ["'{}'", "NULL", "'{NULL}'", "'{{3,1},{4,5}}'", "ARRAY(SELECT v + 1 FROM t0)", "ARRAY(SELECT 1 WHERE false)", "ARRAY(SELECT ARRAY[1])"]:
            both.run(f"""SELECT id, v = ANY ({array}), v <> ALL ({array}) FROM t0 ORDER BY id
                SELECT id FROM t0 WHERE id = ANY ({array}) ORDER BY id
                SELECT a.id FROM t0 a LEFT JOIN t1 b ON a.id = b.id + 1 WHERE NOT b.id = ANY ({array}) ORDER BY 1""")


def test_rows_with_nulls_on_both_sides(db: psycopg.Connection, postgres: str) -> None:
    rows = [f"({', '.join(row)})" for row in itertools.product(["1", "2", "NULL"], repeat=3)]
    with beside(db, postgres) as both:
        both.run(f"CREATE TABLE t (a int, b bigint, c numeric); INSERT INTO t VALUES {', '.join(rows)}")
        for first, second in zip(rows, rows[7:] + rows[:7], strict=True):
            items = ", ".join([first, second, "(7, 7.5, 7)", *(f"({number}, {number}, 1)" for number in range(3, 40))])
            both.run(f"SELECT *, (a, b, c) IN ({items}), (a, b, c) NOT IN ({items}) FROM t ORDER BY a, b, c")


def test_long_lists_are_read_as_short_ones(db: psycopg.Connection, postgres: str) -> None:
    """Long lists of plain constants have a parser of their own."""
    numbers = ["-1", "- 2", "007", "2147483648", "-2147483648", "1.", ".5", "-0.25", "NULL", "1e2", "+3", "(4)", "5::int", "1..2", "6 7", "", "$1", "'8'"]
    texts = ["''", "'it''s'", "'a\\b'", "'é, )'", "'a' /* , */", "E'\\t'", "$$'$$", "'x' 'y'", "'open"]
    with beside(db, postgres) as both:
        for item, filler in [*((item, "9") for item in numbers), *((item, "'z'") for item in texts)]:
            for items in (", ".join([item] + [filler] * 600), ", ".join([filler] * 600 + [item])):
                both.run(f"SELECT ARRAY[{items}], pg_typeof(ARRAY[{items}])::text, {filler} IN ({items})")
        rows = ", ".join(f"({number}, '{number}')" for number in range(-300, 300))
        both.run(f"SELECT n, (n, n::text) IN ({rows}), (n, 'x') NOT IN ({rows}, (299, NULL)) FROM unnest(ARRAY[-301, -300, 299, 300]) n ORDER BY 1")


@pytest.mark.seconds(30)
def test_a_hundred_thousand_values(bare: Bare) -> None:
    """Comparing each row with each value would take more memory than this node has."""
    bare.extra = ["--memory", "512MB"]
    numbers = range(0, 200_000, 2)
    listed = ",".join(map(str, numbers))
    pairs = ",".join(f"({number // 1000},{number % 1000})" for number in numbers)
    with connect(bare.start()) as own:
        own.execute("CREATE TABLE t (id int PRIMARY KEY, v bigint); INSERT INTO t SELECT i, i FROM generate_series(1, 20000) i")

        def count(condition: str, *values: object) -> int:
            return own.execute(f"SELECT count(*) FROM t WHERE {condition}", values or None).fetchall()[0][0]

        for condition in [f"v IN ({listed})", f"id NOT IN ({listed})", f"v = ANY ('{{{listed}}}')", f"v <> ALL (ARRAY[{listed}])",
                          f"(v / 1000, mod(id, 1000)) IN ({pairs})", "v = ANY (ARRAY(SELECT generate_series(0, 199998, 2)))"]:
            assert count(condition) == 10_000, condition[:30]
        assert count("v = ANY (%s)", list(numbers)) == 10_000
        assert count("md5(v::text) <> ALL (%s)", [f"{number:032}" for number in numbers]) == 20_000
        # The protocol allows 65,535 parameters.
        assert count(f"v IN ({','.join(['%s'] * 60_000)})", *numbers[:60_000]) == 10_000
        assert count(f"(id, v) IN ({','.join(['(%s,%s)'] * 30_000)})", *(number for number in numbers[:30_000] for _ in "ab")) == 10_000
        own.execute(f"CREATE MATERIALIZED VIEW even AS SELECT count(*) FROM t WHERE v IN ({listed})")
        own.execute("DELETE FROM t WHERE id = 2")
        assert own.execute("TABLE even").fetchall() == [(9_999,)]
