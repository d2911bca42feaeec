"""A statement costs what its text does: each construct, nested deeply, is answered as PostgreSQL does, or refused as too large."""

from pathlib import Path

import psycopg
import pytest

from testbed.postgres_client import connect

pytestmark = pytest.mark.seconds(40)
TABLE = "CREATE TABLE t (x int PRIMARY KEY); INSERT INTO t VALUES (0), (1), (2), (3), (7), (100)"
FUNCTIONS = """CREATE FUNCTION twice(a int) RETURNS int LANGUAGE sql AS 'SELECT (a + a) % 5';
               CREATE FUNCTION abs(a text) RETURNS int LANGUAGE sql AS 'SELECT 1'"""
# Each makes an integer of an integer. The number is how many levels it adds to an expression.
ANSWERED = {
    "nullif({}, {n})": 1, "nullif(x + 1, {})": 2, "CASE {} WHEN 1 THEN 2 WHEN 2 THEN 3 WHEN 3 THEN 1 ELSE x END": 2,
    "({} IN (1, 2, x))::int": 3, "({} NOT IN (0, 7, NULL))::int": 3, "({} BETWEEN 1 AND x)::int": 3,
    "({} BETWEEN SYMMETRIC x AND 1)::int": 4, "(x NOT BETWEEN SYMMETRIC {} AND 2)::int": 4,
    "greatest({}, x - {n}, NULL)": 2, "least(x + {n}, {})": 2, "coalesce({}, {n})": 1, "({} IS DISTINCT FROM x)::int": 2,
    "({} > 0 IS NOT TRUE)::int": 4, "({} = ANY (ARRAY[1, x]))::int": 2, "(ARRAY[{}, 2])[1]": 2, "length(concat({}, x))": 3,
    "length(format('%s', {}))": 3, "(to_jsonb({})::text)::int": 3, "(({}, x) = (1, 1))::int": 3, "(SELECT {})": 4,
}
# These may be refused, because they are written out. PostgreSQL is slow with some of them too, so it is not asked.
BOUNDED = ["(({}, x) < (1, 2))::int", "(({}, x) IN ((1, 1), (0, 2)))::int", "(({}, 1) BETWEEN (0, 0) AND (1, x))::int", "twice({})", "abs({})",
           "({} IN (SELECT x FROM t))::int", "({} > ALL (SELECT x FROM t))::int",
           "(SELECT max({}) FROM t)", "(SELECT x FROM t WHERE x = {} LIMIT 1)", "(EXISTS (SELECT FROM t WHERE x = {}))::int",
           "(({}, x) = (SELECT 1, 1))::int", "cardinality(ARRAY(SELECT {}))", "length(row_to_json(ROW({}, 1))::text)",
           "(SELECT {} FROM t GROUP BY 1 ORDER BY 1 LIMIT 1)", "(SELECT sum({}) OVER () FROM t LIMIT 1)",
           "(now() > CASE {} WHEN 1 THEN now() WHEN 2 THEN now() END)::int", "nullif({}, pg_try_advisory_lock(1)::int)"]
# Each makes a query of a query.
QUERIES = ["SELECT (x + x) % 5 AS x FROM ({}) q", "SELECT x FROM (SELECT CASE WHEN x > 1 THEN x - 1 ELSE x END AS x FROM ({}) q) q WHERE x IN (0, 1, 2, 99)",
           "SELECT DISTINCT x * x % 7 AS x FROM ({}) q", "SELECT x FROM ({}) q FULL JOIN t USING (x)",
           "WITH w AS ({}) SELECT greatest(x, x - 1) AS x FROM w"]


def nested(pattern, depth, inner="x"):
    for n in range(depth):
        inner = pattern.format(inner, n=n)
    return inner


def outcome(db, statement):
    """The sorted rows, or the SQLSTATE. Work that doubles at each level would never end."""
    try:
        cursor = db.execute(statement)
        found = sorted(cursor.fetchall(), key=repr) if cursor.description else []
    except psycopg.Error as error:
        found = error.sqlstate
    return found


def peak_megabytes(node):
    return int(Path(f"/proc/{node.process.pid}/status").read_text().split("VmHWM:")[1].split()[0]) >> 10


def test_deep_nesting_is_answered_like_postgres(bare, db, postgres):
    with psycopg.connect(postgres, autocommit=True) as oracle:
        for side in (db, oracle):
            side.execute(TABLE)
        # Without it, PostgreSQL itself doubles the work at each sub-query.
        queries = [(f"SELECT * FROM ({nested(pattern, 40, 'TABLE t')}) q WHERE x < 5", nested(pattern.replace("{}", "{} OFFSET 0"), 40, "TABLE t"))
                   for pattern in QUERIES]
        queries = [(own, f"SELECT * FROM ({theirs}) q WHERE x < 5") for own, theirs in queries]
        for pattern, levels in ANSWERED.items():
            # The same value, with one level in each sub-query.
            theirs = "SELECT x, x AS y FROM t"
            for n in range(120 // levels):
                theirs = f"SELECT x, {pattern.format('y', n=n)} AS y FROM ({theirs} OFFSET 0) q"
            queries.append((f"SELECT x, {nested(pattern, 120 // levels)} AS y FROM t", theirs))
        queries.append(("SELECT greatest(" + ", ".join(f"x * {n} % 1009" for n in range(2000)) + ") AS y FROM t",) * 2)
        for own, theirs in queries:
            rows = sorted(oracle.execute(theirs).fetchall(), key=repr)
            assert outcome(db, own) == rows, own[:200]
            assert outcome(db, f"CREATE MATERIALIZED VIEW v AS {own}") == [], own[:200]
            assert outcome(db, "TABLE v") == rows, own[:200]
            db.execute("DROP MATERIALIZED VIEW v")
    assert peak_megabytes(bare) < 600


def test_an_error_counts_only_where_its_value_is_needed(db):
    db.execute(TABLE)
    failing = nested("nullif({}, 1000 + {n})", 30, "100 / x")
    assert db.execute(f"SELECT sum(CASE WHEN x > 0 THEN {failing} END) FROM t").fetchone() == (198,)
    with pytest.raises(psycopg.errors.DivisionByZero):
        db.execute(f"SELECT {failing} FROM t")
    assert "WITH shared #0" in "".join(line for line, in db.execute(f"EXPLAIN SELECT {failing} FROM t"))


def test_nesting_to_the_limit_is_answered_or_refused(bare, db):
    db.execute(TABLE)
    db.execute(FUNCTIONS)
    for pattern in [*ANSWERED, *BOUNDED]:
        for depth in (40, 160, 490):
            found = outcome(db, f"SELECT {nested(pattern, depth)} FROM t")
            assert isinstance(found, list) or found in ("54000", "54001", "0A000"), (pattern, depth)
    assert peak_megabytes(bare) < 600


def test_planning_counts_against_the_budget(bare):
    bare.extra = ["--memory", "128MB"]
    with connect(bare.start()) as db:
        db.execute(TABLE)
        db.execute("CREATE VIEW wide AS SELECT x FROM t WHERE " + " OR ".join(f"x * {n} = x + {n}" for n in range(1000)))
        query = " UNION ALL ".join(["TABLE wide"] * 400)
        for statement in (query, f"APPLY RELEASE $$ CREATE MATERIALIZED VIEW v AS {query} $$"):
            with pytest.raises(psycopg.errors.OutOfMemory, match="planning the statement"):
                db.execute(statement)
        assert (2,) in db.execute("TABLE wide").fetchall()
    assert peak_megabytes(bare) < 400


OWN = "WITH own AS (SELECT o.x FROM t o WHERE o.x <= a.x)"
CORRELATED = [
    f"SELECT a.x, ({OWN} SELECT count(*) FROM own WHERE x > (SELECT avg(x) FROM own)) FROM t a",
    # The inner query has outer columns of its own, which take the first numbers.
    f"SELECT a.x, ({OWN} SELECT sum((SELECT b.x + count(*) FROM t c WHERE c.x > b.x AND c.x IN (TABLE own))) FROM t b) FROM t a",
    f"SELECT a.x, ({OWN} SELECT count(*) FROM t b, LATERAL (SELECT b.x, own.x AS y FROM own WHERE own.x > b.x) l) FROM t a",
    f"SELECT a.x, l.n FROM t a, LATERAL ({OWN} SELECT (WITH more AS (SELECT x + b.x AS y FROM own) SELECT (SELECT max(y) FROM more)) AS n FROM t b) l",
    f"SELECT a.x FROM t a WHERE EXISTS ({OWN} SELECT FROM t b WHERE NOT EXISTS (SELECT FROM own WHERE own.x = b.x))",
]


def test_a_correlated_with_is_read_from_deeper_queries(db: psycopg.Connection, postgres: str) -> None:
    with psycopg.connect(postgres, autocommit=True) as oracle:
        for side in db, oracle:
            side.execute(TABLE)
        for number, query in enumerate(CORRELATED):
            db.execute(f"CREATE MATERIALIZED VIEW v{number} AS {query}")
            expected = sorted(oracle.execute(query))
            assert sorted(db.execute(query)) == expected == sorted(db.execute(f"TABLE v{number}")), query


@pytest.mark.parametrize("excluded", ["GROUP", "TIES"])
def test_a_frame_that_excludes_many_peers_takes_little_memory(bare, db, excluded):
    db.execute("CREATE TABLE t (g int, x int); INSERT INTO t SELECT i % 2, i FROM generate_series(1, 3000) i")
    before = peak_megabytes(bare)
    sums = db.execute(f"SELECT x, sum(x) OVER (ORDER BY g ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING EXCLUDE {excluded}) FROM t")
    others = [sum(range(1, 3001, 2)), sum(range(2, 3001, 2))]
    assert dict(sums.fetchall()) == {x: others[x % 2] + (x if excluded == "TIES" else 0) for x in range(1, 3001)}
    assert peak_megabytes(bare) - before < 150


@pytest.mark.parametrize("test", ["IN", "NOT IN", "> ANY", "> ALL"])
def test_a_null_that_is_compared_with_a_subquery_stays_unknown(db, test):
    db.execute("CREATE TABLE t (id int PRIMARY KEY, x int); INSERT INTO t VALUES (1, NULL)")
    db.execute(f"CREATE MATERIALIZED VIEW v AS SELECT id, x {test} (SELECT id FROM t) AS found FROM t")
    assert db.execute("SELECT id FROM t WHERE true NOT IN (SELECT found FROM v)").fetchall() == []
    assert db.execute("SELECT true IN (SELECT found FROM v)").fetchall() == [(None,)]
