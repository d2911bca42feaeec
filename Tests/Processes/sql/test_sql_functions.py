"""CREATE FUNCTION … LANGUAGE sql. PostgreSQL itself says what is right."""

import subprocess
from pathlib import Path

import psycopg
import pytest
from beside_postgres import beside
from users import User

from testbed.node import Refused
from testbed.postgres_client import address, connect
from testbed.postgres_programs import PROGRAMS, VERSION
from testbed.support import Bare, Single, until

pytestmark = pytest.mark.seconds(30)

DATA = """
CREATE TABLE orders (id int PRIMARY KEY, customer text, amount numeric)
INSERT INTO orders VALUES (1, 'ada', 10.50), (2, 'ada', 200), (3, 'bob', 35), (4, NULL, 1), (5, 'cy', NULL)
"""

SCALARS = """
CREATE FUNCTION tax(amount numeric, rate numeric DEFAULT 0.19) RETURNS numeric LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$ SELECT round(amount * rate, 2); $$
SELECT tax(100), tax(100, 0.07), tax(rate => 0.5, amount => 3), tax('7', rate := 1), tax(NULL), public.tax(1)
SELECT id, tax(amount) FROM orders WHERE tax(amount) > 1 ORDER BY tax(amount) DESC
SELECT customer, tax(sum(amount)), sum(tax(amount)), tax(sum(sum(amount)) OVER ()) FROM orders GROUP BY 1 ORDER BY 1
SELECT tax(amount, 0), count(*) FROM orders GROUP BY tax(amount, 0) ORDER BY 1
SELECT * FROM tax(5) AS t, tax(t) WHERE t > 0
SELECT tax()
SELECT tax(1, 2, 3)
SELECT tax(rate => 1)
SELECT tax(true)
SELECT tax(DISTINCT 1)
CREATE FUNCTION add(int, int) RETURNS bigint RETURN $1 + $2
CREATE FUNCTION add(a text, b text) RETURNS text LANGUAGE sql STRICT RETURN concat(a, add.b, $1)
CREATE FUNCTION add(double precision, x double precision) RETURNS int AS 'SELECT $1 + x' LANGUAGE 'sql' COST 5
SELECT add(1, 2), add('a', 'b'), add('a', NULL), add(1.5, 2.2), add(1::smallint, '4'), pg_typeof(add(1, 2))
SELECT add(customer, '!') FROM orders ORDER BY id
SELECT add(2147483647, id) FROM orders
CREATE FUNCTION add(x int4, y integer) RETURNS int RETURN 1
CREATE FUNCTION add(int, int, int DEFAULT 0) RETURNS int RETURN 1
SELECT add(1, 2)
DROP FUNCTION add
DROP FUNCTION add(int, int, int)
SELECT add(1, 2)
CREATE FUNCTION round(double precision, int) RETURNS numeric RETURN round($1::numeric, $2)
SELECT round(1.256::float8, 2), round(1.5), round(1.256, 1)
CREATE FUNCTION size(n numeric(5, 1), "Time" time DEFAULT '10:00', date date = NULL) RETURNS varchar(2) BEGIN ATOMIC SELECT CASE WHEN n > 100 THEN 'large' ELSE "Time"::text END; END
SELECT size(amount), size(1, "Time" => '11:00') FROM orders ORDER BY id
CREATE FUNCTION nothing() RETURNS int LANGUAGE sql AS 'SELECT NULL::int'
CREATE FUNCTION twice(x int) RETURNS bigint RETURN add(x, x) + coalesce(nothing(), 0)
SELECT twice(twice(id)::int) FROM orders ORDER BY id
CREATE FUNCTION total(who text) RETURNS numeric LANGUAGE sql STABLE AS 'SELECT sum(amount) FROM orders WHERE customer = who'
CREATE FUNCTION largest(customer text) RETURNS int LANGUAGE sql AS 'SELECT id FROM orders o WHERE o.customer = largest.customer ORDER BY amount DESC'
CREATE FUNCTION who(id int) RETURNS text LANGUAGE sql STRICT AS 'SELECT coalesce(max(customer), ''nobody'') FROM orders WHERE orders.id = $1'
CREATE FUNCTION shadowed(id int) RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM orders WHERE id = id'
SELECT total('ada'), total('zed'), largest('ada'), largest('zed'), who(NULL), who(9), shadowed(1)
SELECT id, total(customer), largest(customer), who(id + 1), who(nullif(id, 2)), total(who(id)) FROM orders ORDER BY id
SELECT total(who(min(id))), total((SELECT max(customer) FROM orders p WHERE p.id < min(o.id))) FROM orders o GROUP BY customer ORDER BY 1, 2
SELECT id FROM orders WHERE total(who(id)) > 100 ORDER BY 1
SELECT who(min(id)), total(customer) FROM orders GROUP BY customer ORDER BY 1
SELECT id FROM orders o WHERE EXISTS (SELECT FROM orders p WHERE p.id <> o.id AND total(p.customer) = total(o.customer)) ORDER BY 1
CREATE FUNCTION share(who text) RETURNS numeric RETURN round(total(who) / (SELECT sum(amount) FROM orders), 3)
SELECT DISTINCT customer, share(customer) FROM orders ORDER BY 1
CREATE FUNCTION squares(list int[]) RETURNS bigint LANGUAGE sql AS 'SELECT sum(x * x) FROM unnest(list) x'
SELECT squares(ARRAY[id, 2]), squares('{1,2,3}') FROM orders ORDER BY id
CREATE FUNCTION known(x numeric) RETURNS bigint LANGUAGE sql AS 'SELECT count(x)'
CREATE FUNCTION summed(x bigint) RETURNS numeric LANGUAGE sql AS 'SELECT sum(x) FROM orders'
CREATE FUNCTION deep(x bigint) RETURNS numeric LANGUAGE sql AS 'SELECT (SELECT sum(x) FROM orders) + (SELECT sum(o.id * x)) FROM orders o'
CREATE FUNCTION inner_sum(x bigint) RETURNS numeric RETURN (SELECT sum(x) FROM orders)
SELECT id, known(amount), summed(id), deep(id), inner_sum(id) FROM orders ORDER BY id
SELECT customer, known(sum(amount)), summed(count(*)), inner_sum(count(*)) FROM orders GROUP BY 1 ORDER BY 1
SELECT summed(GROUPING(customer)), GROUPING(customer) IN (SELECT 1) FROM orders GROUP BY ROLLUP (customer) ORDER BY 1
CREATE FUNCTION chance() RETURNS float8 RETURN random()
SELECT chance() = chance()
INSERT INTO orders VALUES (6, add('d', 'i'), tax(total('bob')))
UPDATE orders SET amount = tax(amount) WHERE id = twice(3)
SELECT * FROM orders WHERE id = 6
PREPARE one(int) AS SELECT add($1, 1), who($1)
EXECUTE one(3)
"""

TABLES = """
CREATE FUNCTION best(who text, n int DEFAULT 1) RETURNS TABLE (id bigint, amount numeric) LANGUAGE sql AS $$ SELECT id, amount FROM orders WHERE customer = who ORDER BY amount DESC LIMIT n $$
SELECT * FROM best('ada')
SELECT * FROM best('ada', 5) WITH ORDINALITY AS b(x, y, n) ORDER BY n
SELECT c, b.* FROM (VALUES ('ada'), ('bob'), ('zed')) v(c), best(c, 2) b ORDER BY 1, 2
SELECT c, best.id FROM (VALUES ('ada'), ('bob'), ('zed'), (NULL)) v(c) LEFT JOIN LATERAL best(c) ON true ORDER BY 1, 2
SELECT c, b.id FROM (VALUES ('ada'), ('bob')) v(c) LEFT JOIN best(c) b ON b.amount > 100 ORDER BY 1, 2
SELECT * FROM best((SELECT min(customer) FROM orders), n => 2) ORDER BY 1
SELECT (SELECT sum(amount) FROM best(o.customer, 2)) FROM orders o ORDER BY id
CREATE FUNCTION above(least_amount numeric) RETURNS SETOF orders LANGUAGE sql STRICT AS 'SELECT * FROM orders WHERE amount > coalesce($1, 0)'
SELECT customer, count(*) FROM above(5) GROUP BY 1 ORDER BY 1
SELECT * FROM above(NULL)
SELECT o.id, count(a.id) FROM orders o LEFT JOIN above(o.amount) a ON true GROUP BY 1 ORDER BY 1
CREATE FUNCTION upto(n int) RETURNS SETOF int LANGUAGE sql AS 'SELECT generate_series(1, n)'
SELECT upto FROM upto(3)
SELECT id, u FROM orders, upto(id) u WHERE id < 4 ORDER BY 1, 2
SELECT id, upto(id) FROM orders WHERE id < 4 ORDER BY 1, 2
CREATE FUNCTION pairs(n int) RETURNS TABLE (a int, b int) LANGUAGE sql AS 'SELECT x, y FROM upto(n) x, upto(x) y'
SELECT * FROM pairs(3) ORDER BY 1, 2
SELECT id, count(*) FROM orders, pairs(id) GROUP BY 1 ORDER BY 1
CREATE FUNCTION parts(n int, OUT half int, OUT rest int) LANGUAGE sql AS 'SELECT n / 2, n % 2 WHERE n > 1'
SELECT id, p.* FROM orders, parts(id) p ORDER BY 1
SELECT * FROM parts(0)
CREATE VIEW over_all AS SELECT * FROM best('ada', 2)
SELECT * FROM over_all ORDER BY 1
DROP FUNCTION best(text, int) CASCADE
SELECT * FROM over_all
"""

DEFINITIONS = """
CREATE FUNCTION f(a int) RETURNS int LANGUAGE sql AS 'SELECT b'
CREATE FUNCTION f(a int) RETURNS int LANGUAGE sql AS 'SELECT $2'
CREATE FUNCTION f(a int) RETURNS int LANGUAGE sql AS 'SELECT true'
CREATE FUNCTION f(a int) RETURNS int LANGUAGE sql AS 'SELECT 1, 2'
CREATE FUNCTION f(a int) RETURNS int LANGUAGE sql AS 'SELECT FROM FROM'
CREATE FUNCTION f(a int) RETURNS int LANGUAGE sql AS 'SELECT 1 FROM missing'
CREATE FUNCTION f(a int) RETURNS TABLE (x int, y int) LANGUAGE sql AS 'SELECT 1'
CREATE FUNCTION f(a int) RETURNS int RETURN f(a - 1)
CREATE FUNCTION f(a int, a int) RETURNS int RETURN 1
CREATE FUNCTION f(a int DEFAULT 1, b int) RETURNS int RETURN 1
CREATE FUNCTION f(a int DEFAULT 'x') RETURNS int RETURN 1
CREATE FUNCTION f(a int DEFAULT true) RETURNS int RETURN 1
CREATE FUNCTION f(a nonsense) RETURNS int RETURN 1
CREATE FUNCTION f(a int) RETURNS nonsense RETURN 1
CREATE FUNCTION f(a int) RETURN 1
CREATE FUNCTION f(a int) RETURNS int AS 'SELECT 1'
CREATE FUNCTION f(a int) RETURNS int LANGUAGE sql
CREATE FUNCTION f(a int RETURNS int RETURN 1
CREATE FUNCTION missing.f() RETURNS int RETURN 1
CREATE OR REPLACE FUNCTION f(a int) RETURNS int RETURN a + 1
CREATE OR REPLACE FUNCTION f(a int) RETURNS int RETURN a + 2
CREATE OR REPLACE FUNCTION f(a int) RETURNS text RETURN 'x'
CREATE FUNCTION g(a int) RETURNS int RETURN f(a) * 10
CREATE VIEW v AS SELECT g(id) FROM orders WHERE id = 1
SELECT * FROM v
CREATE OR REPLACE FUNCTION f(a int) RETURNS int RETURN a + 3
SELECT * FROM v
CREATE FUNCTION f(a bigint) RETURNS int RETURN 0
CREATE SCHEMA other
CREATE FUNCTION other.f(a int) RETURNS int RETURN -a
SET search_path = other, public
CREATE VIEW public.w AS SELECT f(1) AS near, public.f(1) AS far, f(1::bigint) AS wide
RESET search_path
SELECT f(1), other.f(1), * FROM w
CREATE OR REPLACE FUNCTION other.f(a int) RETURNS int RETURN -a - 1
SELECT * FROM w
ALTER SCHEMA other RENAME TO another
CREATE OR REPLACE FUNCTION another.f(a int) RETURNS int RETURN -a - 2
SELECT * FROM w
BEGIN
CREATE OR REPLACE FUNCTION g(a int) RETURNS int RETURN 7
CREATE FUNCTION h() RETURNS int RETURN g(1)
SELECT h(), * FROM v
ROLLBACK
SELECT h()
SELECT * FROM v
DROP FUNCTION g
DROP FUNCTION f(text)
DROP FUNCTION IF EXISTS f(text), nowhere
DROP SCHEMA another
COMMENT ON FUNCTION g(int) IS 'Ten times.'
SELECT obj_description('g'::regproc, 'pg_proc'), pg_get_function_arguments('g(int)'::regprocedure)
SELECT table_name FROM information_schema.tables WHERE table_schema = 'public' ORDER BY 1
SELECT routine_name, r.data_type, parameter_name, p.udt_name FROM information_schema.routines r JOIN information_schema.parameters p USING (specific_name) WHERE routine_schema = 'public' ORDER BY 1, 4
DROP FUNCTION f(a int) CASCADE
SELECT g(1)
SELECT proname FROM pg_proc WHERE pronamespace = 'public'::regnamespace
"""


@pytest.mark.parametrize("script", [SCALARS, TABLES, DEFINITIONS], ids=["scalars", "tables", "definitions"])
def test_as_in_postgres(db: psycopg.Connection, postgres: str, script: str) -> None:
    with beside(db, postgres) as pair:
        pair.run(DATA + script)


def test_psql_lists_them(bare: Bare, postgres: str) -> None:
    script = """CREATE FUNCTION tax(amount numeric, rate numeric DEFAULT 0.19) RETURNS numeric RETURN amount * rate;
        CREATE FUNCTION pairs(int) RETURNS TABLE (a int, b text) BEGIN ATOMIC SELECT 1, 'x'; END;
        CREATE FUNCTION upto(n int) RETURNS SETOF int LANGUAGE sql AS 'SELECT generate_series(1, n)'"""

    def psql(url: str, *commands: str) -> str:
        return subprocess.run([PROGRAMS / "psql", "-X", "-v", "ON_ERROR_STOP=1", url, *(f"--command={text}" for text in commands)], check=True,
                              stdout=subprocess.PIPE, text=True).stdout

    ours = address(bare.start())
    assert psql(ours, script, r"\df", r"\dv") == psql(postgres, script, r"\df", r"\dv")
    # Later versions of psql do not show the body here.
    assert ("generate_series(1, n)" if VERSION == 15 else "upto") in psql(ours, r"\df+ upto")
    assert "CREATE OR REPLACE FUNCTION upto(n int)" in psql(ours, r"\sf upto")
    # A driver must not take the function's parameters for the statement's.
    with connect(bare) as db:
        db.execute("CREATE FUNCTION next(int) RETURNS int RETURN $1 + 1", prepare=True)
        assert db.execute("SELECT next(%s)", [1]).fetchall() == [(2,)]


PIPELINE = """
CREATE TABLE sales (region text, amount int, ts timestamp) WITH (event_time = 'ts', lateness = '0 seconds');
CREATE FUNCTION net(amount int) RETURNS int LANGUAGE sql AS $$ SELECT amount - {fee} $$;
CREATE FUNCTION counted(size interval) RETURNS TABLE (start timestamp, total bigint) LANGUAGE sql
AS $$ SELECT window_start, sum(net(amount)) FROM tumble(sales, ts, size) GROUP BY 1 $$;
CREATE MATERIALIZED VIEW revenue AS SELECT region, sum(net(amount)) AS total FROM sales GROUP BY region;
CREATE MATERIALIZED VIEW hourly AS SELECT * FROM counted('1 hour');
CREATE MATERIALIZED VIEW plain AS SELECT count(*) AS n FROM sales;
"""


def test_replacing_one_is_a_release(node: Single, folder: Path) -> None:
    node.deploy(PIPELINE.format(fee=1))
    token = node.append("sales", [{"region": "north", "amount": amount, "ts": "2024-03-01 10:00"} for amount in (10, 20)])["token"]

    def totals() -> list[int]:
        return [row["total"] for row in node.sql("SELECT total FROM revenue UNION ALL SELECT total FROM hourly", token)]

    assert totals() == [28, 28]
    assert "net" not in str(node.sql("EXPLAIN SELECT net(amount) AS x FROM sales"))
    assert node.sql("SELECT arguments, result, used_by FROM dataprism.functions WHERE name = 'net'") == [
        {"arguments": "amount integer", "result": "integer", "used_by": ["counted(interval)", "revenue"]}]
    with pytest.raises(Refused, match="cannot drop function net"):
        node.sql("DROP FUNCTION net")

    file = Path(node.pipeline)
    file.write_text(PIPELINE.format(fee=" 1 /* the same */ "))
    assert "nothing changes" in node.command("release", "plan", file).lower()
    file.write_text(PIPELINE.format(fee=5))
    node.command("release", "stage", file)
    diff = node.command("release", "diff")
    assert "revenue" in diff and "hourly" in diff and "plain" not in diff
    assert (totals(), node.sql("SELECT net(10), staged.net(10) AS next")) == ([28, 28], [{"net": 9, "next": 5}])
    node.command("release", "switch")
    until("the new rows", lambda: totals() == [20, 20])
    node.command("release", "rollback")
    until("the old rows", lambda: totals() == [28, 28] and node.sql("SELECT net(10)") == [{"net": 9}])

    node.sql("CREATE OR REPLACE FUNCTION net(amount int) RETURNS int RETURN amount * 2")
    until("the newest rows", lambda: totals() == [60, 60])
    # Functions follow the tables that they read.
    node.sql("ALTER TABLE sales RENAME TO sold")
    node.sql("ALTER TABLE sold ADD COLUMN note text")
    until("the same rows", lambda: totals() == [60, 60] and node.sql("SELECT total FROM counted('1 day')") == [{"total": 60}])


def test_rights_and_limits(bare: Bare) -> None:
    bare.start().sql("""CREATE TABLE secrets (word text); CREATE TABLE open (word text); INSERT INTO secrets VALUES ('x');
        CREATE FUNCTION peek() RETURNS text RETURN (SELECT max(word) FROM secrets); CREATE FUNCTION loud(text) RETURNS text RETURN upper($1);
        CREATE VIEW shown AS SELECT peek(); TABLE secrets""")
    for text, message in [("CREATE FUNCTION f() RETURNS int LANGUAGE c AS 'library', 'symbol'", "language c"),
                          ("CREATE FUNCTION f() RETURNS void LANGUAGE sql AS 'DELETE FROM open'", "not one query"),
                          ("CREATE FUNCTION f() RETURNS int SECURITY DEFINER RETURN 1", "SECURITY DEFINER"),
                          ("CREATE FUNCTION now() RETURNS int RETURN 1", "is built in"),
                          ("CREATE FUNCTION double(x int) RETURNS int RETURN x + x; SELECT " + "double(" * 40 + "length(word)" + ")" * 40 + " FROM open", "too large"),
                          ("CREATE FUNCTION luck() RETURNS float8 RETURN random(); CREATE MATERIALIZED VIEW m AS SELECT luck() FROM open", "random"),
                          ('SELECT * FROM "peek()"', "does not exist")]:
        with pytest.raises(Refused) as refusal:
            bare.sql(text)
        assert message in refusal.value.body.decode(), text
    bare.sql("CREATE USER ada")
    admin = User.keeper(bare)
    admin.sql("CREATE USER bob")
    admin.sql("GRANT SELECT ON open, shown TO ada, bob; GRANT CREATE ON SCHEMA public TO ada")
    ada, bob = admin.token("FOR ada"), admin.token("FOR bob")
    assert ada.sql("SELECT loud('a'), * FROM shown") == [{"loud": "A", "peek": "x"}]
    for text in ["SELECT peek()", "CREATE VIEW mine AS SELECT peek()", "CREATE FUNCTION mine() RETURNS text RETURN peek()", "DROP FUNCTION loud",
                 "CREATE OR REPLACE FUNCTION loud(text) RETURNS text RETURN ''", "CREATE OR REPLACE FUNCTION peek() RETURNS text RETURN ''"]:
        assert ada.status(text) == 403, text
    assert bob.status("CREATE FUNCTION his() RETURNS int RETURN 1") == 403
    ada.sql("CREATE FUNCTION words() RETURNS bigint RETURN (SELECT count(loud(word)) FROM open); CREATE VIEW hers AS SELECT words()")
    ada.sql("GRANT SELECT ON hers TO bob")
    assert bob.sql("SELECT words() AS own, * FROM hers") == [{"own": 0, "words": 0}]
    assert bob.sql("SELECT owner, definition FROM dataprism.functions WHERE name = 'words'") == [{"owner": "ada", "definition": None}]
    admin.sql("REVOKE SELECT ON open FROM ada")
    assert bob.status("TABLE hers") == 403
    admin.sql("ALTER FUNCTION loud OWNER TO ada")
    ada.sql("DROP FUNCTION loud CASCADE")
