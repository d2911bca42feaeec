"""What the planner rewrites keeps its meaning for NULL, NaN, infinite values and the ends of ranges. PostgreSQL is the oracle."""

import itertools
from collections.abc import Iterable

import psycopg
import pytest
from mirror import Mirror

from testbed.postgres_client import connect
from testbed.support import Bare

NUMBERS = ["0", "1.5", "1.51", "-2", "NaN", "Infinity", "-Infinity", None]
TIMES = ["2024-01-31 10:00", "2024-01-31 11:00", "2024-02-29 10:00", "2024-03-01 10:00", None]
JOINS = [
    "SELECT a.id, b.id AS b FROM t a JOIN t b ON {}",
    "SELECT a.id, b.id AS b FROM t a LEFT JOIN t b ON a.k = b.k AND {}",
    "SELECT id FROM t a WHERE NOT EXISTS (SELECT FROM t b WHERE {})",
    "SELECT id, (SELECT b.id FROM t b WHERE {} ORDER BY b.x DESC, b.id LIMIT 1) AS nearest FROM t a",
]


def values(rows: Iterable[Iterable[str | None]]) -> str:
    """Each row begins with a number of its own, and with one that all share."""
    cells = ([f"'{cell}'" if cell else "NULL" for cell in row] for row in rows)
    return ", ".join(f"({number}, 0, {', '.join(row)})" for number, row in enumerate(cells))


@pytest.mark.seconds(10)
@pytest.mark.parametrize(("kind", "xs", "ys", "conditions"), [
    pytest.param("numeric", NUMBERS, [None], [
        "abs(a.x - b.x) <= 0.01", "a.x - b.x > 0.01", "a.x - b.x < 0", "a.x - b.x >= 'NaN'", "a.x - b.x > '-Infinity'", "NOT a.x - b.x <= 1",
    ], id="numbers"),
    pytest.param("timestamp", TIMES, [TIMES[0], None], [
        "b.x - a.y < a.x - a.y", "a.x - b.y >= b.x - b.y", "a.x - b.x BETWEEN INTERVAL '1 hour' AND INTERVAL '1 month'",
        "extract(epoch FROM a.x - b.x) < 3600.0000000000000000001 AND a.x >= b.x",
    ], id="nulls"),
    pytest.param("timestamp", [*TIMES, "infinity", "-infinity"], [TIMES[0], "infinity"], [
        "extract(epoch FROM a.x) - extract(epoch FROM b.x) > 0", "extract(epoch FROM b.x) - extract(epoch FROM a.x) <= 0",
        "abs(extract(epoch FROM a.x) - extract(epoch FROM b.x)) <= 3600",
        "extract(epoch FROM b.x) - extract(epoch FROM a.y) <= extract(epoch FROM a.x) - extract(epoch FROM a.y)",
    ], id="infinities"),
    *(pytest.param("timestamp", times, [None], ["abs(extract(epoch FROM a.x - b.x)) < 86400", "a.x - b.x > INTERVAL '-1 day'"], id=name)
      for name, times in {"last": ["294247-01-10 01:00", "294247-01-10 03:00"], "first": ["4714-11-24 01:00 BC", "4714-11-24 03:00 BC"]}.items()),
])
def test_a_join_gives_the_pairs_of_its_written_condition(
        bare: Bare, postgres: str, kind: str, xs: list[str | None], ys: list[str | None], conditions: list[str]) -> None:
    both = Mirror(bare.start(), postgres)
    both.run(f"CREATE TABLE t (id int PRIMARY KEY, k int, x {kind}, y {kind})")
    for condition, join in itertools.product(conditions, JOINS):
        both.add(join.format(condition))
    both.run(f"INSERT INTO t VALUES {values(itertools.product(xs, ys))}")
    both.check(once=True)
    both.run("DELETE FROM t WHERE id % 3 = 1")
    both.check()


def test_a_comparison_with_the_clock_knows_nan_and_infinity(bare: Bare, postgres: str) -> None:
    both = Mirror(bare.start(), postgres)
    both.run("CREATE TABLE t (id int PRIMARY KEY, k int, x numeric, y numeric)")
    now = "extract(epoch FROM now())"
    for side, symbol in itertools.product([f"{now} - x", f"x - {now}", f"{now} + x", f"{now} * 1000"], ["<", ">="]):
        both.add(f"SELECT id FROM t WHERE {side} {symbol} y")
    both.run(f"INSERT INTO t VALUES {values(itertools.product(NUMBERS, repeat=2))}")
    both.check()


def test_a_difference_from_the_latest_time_fails_only_for_infinite_times(db: psycopg.Connection) -> None:
    db.execute("""CREATE TABLE t (id int PRIMARY KEY, at timestamp); CREATE TABLE u (id int PRIMARY KEY, at timestamp);
        CREATE MATERIALIZED VIEW recent AS SELECT id FROM t WHERE (SELECT max(at) FROM u) - at < INTERVAL '1 hour'""")
    db.execute("INSERT INTO t VALUES (1, '2024-01-01 10:00'), (2, '2024-01-01 11:00'), (3, 'infinity'), (4, NULL)")
    for latest, shown in [("10:59", [(1,), (2,)]), ("11:00", [(2,)]), ("12:00", [])]:
        db.execute(f"INSERT INTO u VALUES ({latest.replace(':', '')}, '2024-01-01 {latest}')")
        assert db.execute("TABLE recent ORDER BY 1").fetchall() == shown
        assert db.execute("SELECT count(*) FROM recent.dead").fetchall() == [(1,)]


def test_an_asof_join_checks_the_written_comparison(db: psycopg.Connection) -> None:
    db.execute("""CREATE TABLE t (id int PRIMARY KEY, at timestamp, since timestamp);
        INSERT INTO t VALUES (1, '2024-01-01 10:00', NULL), (2, '2024-01-01 11:00', NULL), (3, '2024-01-01 12:00', NULL)""")
    query = "SELECT a.id, b.id FROM t a ASOF JOIN t b ON {} ORDER BY 1"
    assert db.execute(query.format("a.at - b.at >= INTERVAL '1 hour'")).fetchall() == [(2, 1), (3, 2)]
    with pytest.raises(psycopg.errors.SyntaxError, match="needs a comparison"):
        db.execute(query.format("a.at - b.since >= b.at - b.since"))


def test_a_lookup_needs_a_value_that_tells_all_keys_apart(bare: Bare) -> None:
    view = "CREATE MATERIALIZED VIEW v{0} AS SELECT r.rate FROM orders o JOIN r{0} FOR SYSTEM_TIME AS OF o._append_time AS r ON {1}"
    refused = [("timestamp", "r.key::date = o.day"), ("timestamp", "r.key::date = '2024-01-01'"), ("numeric", "r.key::int = o.id"),
               ("text", "r.key::int = o.id"), ("bigint", "r.key = o.id::float8"), ("text", "r.key::date::text = o.day::text")]
    accepted = [("int", "r.key = o.id::bigint"), ("int", "r.key::text = o.id::text"), ("date", "r.key = o.day::timestamp")]
    with connect(bare.start()) as own:
        own.execute("CREATE TABLE orders (id int, day date)")
        for number, (kind, condition) in enumerate(refused + accepted):
            own.execute(f"CREATE TABLE r{number} (key {kind} PRIMARY KEY, rate int)")
            if number < len(refused):
                with pytest.raises(psycopg.errors.InvalidColumnReference, match='equality for column "key"'):
                    own.execute(view.format(number, condition))
            else:
                own.execute(view.format(number, condition))
                own.execute(f"INSERT INTO r{number} VALUES ('{'2024-01-01' if kind == 'date' else 1}', 5)")
        own.execute("INSERT INTO orders VALUES (1, '2024-01-01')")
        for number in range(len(refused), len(refused + accepted)):
            assert own.execute(f"TABLE v{number}").fetchall() == [(5,)]
