"""Prepared statements: the types of their parameters, their descriptions, and plans that are kept."""

import uuid
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from beside_postgres import beside, outcome
from users import User

from testbed.postgres_client import address, connect

SHOP = """
    CREATE TABLE orders (id int PRIMARY KEY, customer varchar(20) NOT NULL, amount numeric(10,2), placed timestamptz, tags text[], body jsonb)
    INSERT INTO orders VALUES (1, 'ada', 12.5, '2026-01-01 10:00Z', '{a,b}', '{"a": 1}'), (2, 'bob', 3, '2026-07-01 10:00Z', NULL, NULL)
    INSERT INTO orders VALUES (3, 'ada', NULL, NULL, '{}', '[1, 2]'), (4, 'cy', 7, '2026-07-02 10:00Z', '{b}', '{"a": 2}')
    CREATE MATERIALIZED VIEW revenue AS SELECT customer, sum(amount) AS total, count(*) AS n FROM orders GROUP BY customer
    CREATE VIEW large AS SELECT id, amount FROM orders WHERE amount > 5
"""
# Each statement runs once for each list of values, with one plan.
STATEMENTS = {
    "SELECT * FROM orders WHERE id = $1": [[1], [2], [9], [None], ["x"], [2**40]],
    "SELECT amount, id FROM orders WHERE $1 = id LIMIT 1": [[4], [5]],
    "SELECT id FROM orders WHERE id = $1::bigint": [[1], [2**32 + 1]],
    "SELECT id FROM orders WHERE id = $1 AND id = $2": [[1, 1], [1, 2]],
    "SELECT id FROM orders WHERE id = $1 AND customer = $2": [[1, "ada"], [1, "bob"]],
    "SELECT id FROM orders WHERE id = $1 LIMIT $2": [[1, 1], [1, 0], [2, 1]],
    "SELECT n, total FROM revenue WHERE customer = $1": [["ada"], ["nobody"], ["cy"]],
    "SELECT id FROM orders WHERE id = ANY($1) ORDER BY id": [["{1,3}"], ["{}"], [None]],
    "SELECT id FROM orders WHERE id IN ($1, $2) OR amount BETWEEN $3 AND $4 ORDER BY 1": [[1, 2, 6, 8], [3, 3, 0, 0]],
    "SELECT id FROM orders ORDER BY id LIMIT $1 OFFSET $2": [[2, 0], [2, 1], [None, 3], [-1, 0], [1, None]],
    "SELECT count(*) FROM (SELECT id FROM orders ORDER BY id LIMIT $1) AS few": [[2], [3]],
    "SELECT id FROM large WHERE amount < $1 ORDER BY id": [[10], [100]],
    "SELECT $1, $2::int + 1, $3 + 1.5, $4 || 'x', NOT $5": [["a", 1, 2, "b", "t"], [None] * 5],
    "SELECT $1::varchar(3), $2::numeric(5,1), $3::timestamp(0)": [["abcdef", "1.26", "2026-01-01 10:00:00.6"]],
    "SELECT upper($1), substr($2, $3, $4), coalesce($5, 1), nullif($6, 2.5)": [["a", "hello", 2, 3, None, "2.5"]],
    "SELECT CASE WHEN $1 THEN $2 ELSE amount END FROM orders ORDER BY id": [["t", 5], ["f", 5]],
    "SELECT id FROM orders WHERE placed > $1 AND placed < $1::timestamptz + $2::interval ORDER BY id": [["2026-06-01", "40 days"]],
    "SELECT id FROM orders WHERE ($1::int IS NULL OR id = $1) AND customer LIKE $2 ORDER BY id": [[None, "a%"], [3, "a%"]],
    "SELECT id, body -> $1 FROM orders WHERE tags @> $2 AND body @> $3 ORDER BY id": [["a", "{b}", "{}"], ["a", "{a}", '{"a": 2}']],
    "SELECT date_trunc($1, placed) FROM orders WHERE id = 4": [["month"], ["day"], ["never"]],
    "SELECT 1 / $1": [[1], [0], [1]],
    "SELECT customer, sum(amount * $1) FROM orders GROUP BY 1 HAVING count(*) >= $2 ORDER BY 1": [[2, 1], [3, 2]],
    "SELECT id, lag(id, $1, $2) OVER (ORDER BY id), sum(id) OVER (ORDER BY id ROWS $3 PRECEDING) FROM orders": [[1, 0, 1], [2, 9, 2]],
    "SELECT percentile_disc($1::float8) WITHIN GROUP (ORDER BY id) FROM orders": [[0.5], [1]],
    "SELECT string_agg(customer, $1 ORDER BY id) FROM orders": [[","], ["-"]],
    "SELECT id FROM orders WHERE id = 1 UNION ALL SELECT $1 ORDER BY 1": [[7], [0]],
    "SELECT * FROM (VALUES (1, $1), ($2, 'b')) AS v ORDER BY 1": [["a", 2], ["c", 0], ["\u00e9", 0], ["e\u0301", 0], [None, 0]],
    "SELECT a.id FROM orders a LEFT JOIN orders b ON b.id = a.id + $1 WHERE b.id IS NULL ORDER BY 1": [[1], [3]],
    "SELECT id FROM orders o WHERE EXISTS (SELECT FROM orders WHERE customer = o.customer AND id > $1) ORDER BY 1": [[2], [3]],
    "SELECT * FROM generate_series(1, $1), unnest($2::text[]) ORDER BY 1, 2": [[2, "{a}"], [1, "{a,b}"]],
    "WITH RECURSIVE r (n) AS (SELECT $1::int UNION ALL SELECT n + 1 FROM r WHERE n < $2) SELECT sum(n) FROM r": [[1, 4], [2, 3]],
    "INSERT INTO orders (id, customer, amount) VALUES ($1, $2, $3) RETURNING id, amount": [[5, "di", 1.005], [6, "x" * 21, 1], [6, None, 1], [5, "ed", 1], [6, "ed", None]],
    "INSERT INTO orders (id, customer) SELECT $1, $2": [[7, "flo"], [8, "gus"]],
    "INSERT INTO orders (id, customer) VALUES ($1, 'new') ON CONFLICT (id) DO UPDATE SET amount = $2": [[7, 1], [9, 2]],
    "UPDATE orders SET amount = amount + $1, placed = $2 WHERE id = $3 RETURNING customer, amount, placed": [[1, "2026-02-02", 1], [2, None, 2], [1, None, 99]],
    "DELETE FROM orders WHERE id >= $1": [[9], [7]],
    "SELECT $2::int": [],
    "SELECT $1 + $2": [],
    "SELECT $1::oid[], $2::oid": [["{1,2}", 3]],
    "SELECT 1; SELECT 2": [],
    "SHOW TimeZone": [[]],
    "SET application_name = 'x'": [[]],
    "": [[]],
}


def described(connection, name, text, types=None):
    prepared = connection.prepare(name, text.encode(), types)
    if outcome(prepared):
        return outcome(prepared)
    result = connection.describe_prepared(name)
    return ([result.param_type(index) for index in range(result.nparams)],
            [(result.fname(index), result.ftype(index), result.fmod(index)) for index in range(result.nfields)])


def executed(connection, name, values):
    return outcome(connection.exec_prepared(name, [None if value is None else str(value).encode() for value in values]))


def test_types_descriptions_and_rows_are_those_of_postgresql(db, postgres):
    with beside(db, postgres) as pair:
        for connection in pair.connections:
            for line in SHOP.strip().splitlines():
                assert connection.exec_(line.encode()).status == psycopg.pq.ExecStatus.COMMAND_OK, line
        for number, (text, runs) in enumerate(STATEMENTS.items()):
            name = b"s%d" % number
            pair.ask(text, lambda connection, name=name, text=text: described(connection, name, text))
            for values in runs:
                pair.ask((text, values), lambda connection, name=name, values=values: executed(connection, name, values))
        # A declared type counts, whatever its place would give.
        pair.ask("declared", lambda connection: described(connection, b"d", "SELECT id, $2 FROM orders WHERE id = $1 AND customer = $3", [21, 701, 1043]))
        pair.ask("declared", lambda connection: executed(connection, b"d", [4, "1e3", "cy"]))
        pair.run("""
            PREPARE find (bigint, numeric(5,1)) AS SELECT customer, $2 FROM orders WHERE id = $1
            EXECUTE find(1 + 1, 2.55)
            EXECUTE find('4', NULL)
            EXECUTE find(1)
            EXECUTE find(true, 1)
            EXECUTE s0(1)
            PREPARE find AS SELECT 1
            PREPARE wrong AS SELECT nothing FROM orders
            PREPARE wrong (nothing) AS SELECT 1
            SELECT $1
            DEALLOCATE s0
            EXECUTE s0(1)
        """)
        pair.ask("EXECUTE", lambda connection: described(connection, b"e", "EXECUTE find(1, 1)"))
        assert "= 7" in str(db.execute("EXPLAIN EXECUTE find(7, 1)").fetchall())
        assert outcome(db.pgconn.exec_(b"PREPARE loop AS EXPLAIN EXECUTE loop; EXECUTE loop")) == "0A000"
        pair.run("DEALLOCATE ALL\nEXECUTE find(1, 1)")


def test_a_kept_plan_follows_the_catalog_the_settings_and_the_transaction(db, postgres):
    with beside(db, postgres) as pair:
        pair.run("""
            CREATE TABLE t (id int PRIMARY KEY, v text)
            INSERT INTO t VALUES (1, 'first')
            PREPARE find AS SELECT * FROM t WHERE id = $1
            PREPARE day AS SELECT $1::timestamptz::date
            EXECUTE find(1)
            UPDATE t SET v = 'changed'
            EXECUTE find(1)
            BEGIN
            UPDATE t SET v = 'own'
            EXECUTE find(1)
            SELECT 1 / 0
            EXECUTE find(1)
            ROLLBACK
            EXECUTE find(1)
            ALTER TABLE t RENAME TO former
            EXECUTE find(1)
            CREATE VIEW t AS SELECT 1 AS id, 'second'::text AS v
            EXECUTE find(1)
            CREATE SCHEMA other
            CREATE VIEW other.t AS SELECT 1 AS id, 'third'::text AS v
            SET search_path = other, public
            EXECUTE find(1)
            RESET search_path
            DROP VIEW t
            CREATE VIEW t AS SELECT 1 AS id, 2 AS v
            EXECUTE find(1)
            EXECUTE day('2026-01-01 23:00Z')
            SET TimeZone = 'Asia/Tokyo'
            EXECUTE day('2026-01-01 23:00Z')
        """)


def test_look_ups_see_every_write_while_others_write(db, bare):
    db.execute("CREATE TABLE t (a int, b text, n bigint, PRIMARY KEY (a, b))")
    db.execute("CREATE MATERIALIZED VIEW v AS SELECT a, sum(n) AS n FROM t GROUP BY a")

    def count(own):
        with connect(bare) as writer, connect(bare, prepare_threshold=0) as reader:
            for n in range(25):
                writer.execute("INSERT INTO t VALUES (%s, 'x', %s) ON CONFLICT (a, b) DO UPDATE SET n = excluded.n", [own, n])
                for _ in range(4):
                    assert reader.execute("SELECT n FROM t WHERE b = %s AND a = %s", ["x", own]).fetchall() == [(n,)]
                    assert reader.execute("SELECT n FROM v WHERE a = %s", [own]).fetchall() == [(n,)]

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(count, range(3)))
    assert db.execute("SELECT n FROM v WHERE a = %s", [1], prepare=True).fetchall() == [(24,)]
    bare.sql("DROP MATERIALIZED VIEW v")
    with pytest.raises(psycopg.errors.UndefinedTable):
        db.execute("SELECT n FROM v WHERE a = %s", [1], prepare=True)


def test_repeated_look_ups_answer_as_in_postgresql(db, postgres):
    """From the second time on, the connection answers at once."""
    with beside(db, postgres) as pair:
        pair.run("CREATE TABLE t (id int PRIMARY KEY, at timestamptz, v text); INSERT INTO t VALUES (1, '2026-01-01', 'a'), (2, NULL, repeat('b', 300000))")
        pair.ask("find", lambda connection: described(connection, b"find", "SELECT * FROM t WHERE id = $1"))
        for step in ["SELECT", "SET TimeZone = 'Asia/Tokyo'", "BEGIN", "DELETE FROM t WHERE id = 1", "SELECT 1 / 0", "ROLLBACK", "DEALLOCATE find"]:
            pair.run(step)
            for values in [[1], [1], [2], [3], [None], [1]] * 3 + [["x"], [1, 2]] * (step == "SELECT"):
                pair.ask((step, values), lambda connection, values=values: (executed(connection, b"find", values), connection.transaction_status))


def test_look_ups_find_rows_of_other_nodes(cluster):
    first, second = cluster.start(2)
    with connect(first) as writer, connect(second, prepare_threshold=0) as reader:
        writer.execute("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT i, i FROM generate_series(1, 20) AS i")
        for added in range(3):
            assert [reader.execute("SELECT n FROM t WHERE id = %s", [id]).fetchone() for id in range(21)] == [None] + [(id + added,) for id in range(1, 21)]
            writer.execute("UPDATE t SET n = n + 1")


def test_a_kept_plan_ends_with_its_rights(bare):
    url = address(bare.start(), "ada")
    bare.sql("CREATE USER ada PASSWORD 'a long secret of hers'")
    admin = User.keeper(bare)
    admin.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); GRANT SELECT, INSERT ON t TO ada; TABLE t")
    statements = ["SELECT id FROM t WHERE id = $1", "SELECT id + 1 FROM t WHERE id >= $1", "INSERT INTO t VALUES ($1) ON CONFLICT DO NOTHING"]
    with psycopg.connect(url, password="a long secret of hers", autocommit=True) as ada:
        for number, text in enumerate(statements):
            ada.pgconn.prepare(b"s%d" % number, text.encode())

        def outcomes():
            return [executed(ada.pgconn, b"s%d" % number, [1]) for number in range(3)]

        assert outcomes() == outcomes() == [[("1",)], [("2",)], "INSERT 0 0"]
        admin.sql("REVOKE SELECT, INSERT ON t FROM ada")
        assert outcomes() == outcomes() == ["42501"] * 3
        admin.sql("GRANT SELECT ON t TO ada")
        assert outcomes() == [[("1",)], [("2",)], "42501"]


def test_random_values_are_drawn_once_for_each_row_and_stored(db, bare):
    def one(query):
        return db.execute(query).fetchone()

    db.execute("CREATE TABLE t (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), n int, r float8 DEFAULT random())")
    db.execute("INSERT INTO t (n) SELECT 1 FROM generate_series(1, 500)")
    db.execute("INSERT INTO t (n) VALUES (1), (1)")
    db.execute("CREATE MATERIALIZED VIEW ones AS SELECT n FROM t")
    assert one("SELECT count(*), count(DISTINCT r), min(r) >= 0 AND max(r) < 1 FROM t") == (502, 502, True)
    drawn = [db.execute("SELECT gen_random_uuid()", prepare=True).fetchone()[0] for _ in range(3)]
    assert len(set(drawn)) == 3 and {(each.version, each.variant) for each in drawn} == {(4, uuid.RFC_4122)}
    assert one("SELECT random() <> random(), (SELECT count(DISTINCT random()) FROM ones)") == (True, 502)
    # Each of these fails by chance less than once in 10^20 times.
    assert one("SELECT count(*) BETWEEN 100 AND 400 FROM ones WHERE random() < 0.5") == (True,)
    assert one("SELECT count(*) BETWEEN 100 AND 400 FROM (SELECT 1 LIMIT 1) AS a, ones WHERE random() < 0.5") == (True,)
    assert one("SELECT max(x) < 0.5 FROM (SELECT random() AS x FROM t) AS s WHERE x < 0.5") == (True,)
    assert one("WITH s AS (SELECT id, random() AS x FROM t) SELECT count(*) FROM s a JOIN s b USING (id) WHERE a.x = b.x") == (502,)
    assert one("SELECT count(DISTINCT x) FROM (SELECT random() AS x) AS s, t") == (1,)
    assert one("SELECT count(DISTINCT gen_random_uuid()) FROM t a LEFT JOIN t b USING (id)") == (502,)
    assert one("SELECT count(*), count(DISTINCT x) FROM (SELECT random() AS x FROM ones WHERE n NOT IN (SELECT 2 * n FROM t)) AS s") == (502, 502)
    assert len({tuple(db.execute("SELECT id FROM t ORDER BY random() LIMIT 10").fetchall()) for _ in range(2)}) == 2
    db.execute("CREATE VIEW sample AS SELECT id, random() AS x FROM t")
    assert one("SELECT count(DISTINCT x) FROM sample") == (502,)
    for query in ("SELECT id, random() FROM t", "SELECT * FROM sample", "SELECT pg_sleep(1)"):
        with pytest.raises(psycopg.errors.FeatureNotSupported, match="in a materialized view"):
            db.execute(f"CREATE MATERIALIZED VIEW never AS {query}")
    with pytest.raises(psycopg.errors.QueryCanceled):
        db.execute("SET LOCAL statement_timeout = 500; SELECT pg_sleep(600) FROM ones")
    assert one("SELECT pg_sleep(0.01)") == ("",)
    stored = db.execute("SELECT * FROM t ORDER BY id").fetchall()
    bare.kill()
    with connect(bare.start()) as again:
        assert again.execute("SELECT * FROM t ORDER BY id").fetchall() == stored


def test_http_answers_as_earlier_releases_did(bare):
    bare.start().sql("CREATE TABLE t (id int PRIMARY KEY)")
    assert bare.sql("PREPARE p AS SELECT $1::boolean AS a, $2::jsonb AS b, $3::int AS c, $3::text AS d; EXECUTE p(1, 5, '01')") == [
        {"a": True, "b": 5, "c": 1, "d": "01"}]
    assert bare.sql("PREPARE p AS TABLE t; DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY, b text); EXECUTE p") == []
    assert "id = 7" in str(bare.sql("PREPARE p AS SELECT * FROM t WHERE id = $1; EXPLAIN EXECUTE p(7)"))
    assert bare.sql("SET LOCAL statement_timeout = 1234; SHOW statement_timeout") == [{"statement_timeout": "1234ms"}]
