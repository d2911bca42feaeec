"""Captured values compare as they do in their database, or the comparison is refused."""

from collections.abc import Iterator

import psycopg
import pytest
from mirrors import alert, blocked, step

from testbed.databases import Database, capture, copied, database, finish, rows, same, status
from testbed.node import Refused
from testbed.support import Bare, until

pytestmark = pytest.mark.seconds(20)


@pytest.fixture
def pg(bare: Bare) -> Iterator[Database]:
    with database("postgres") as db:
        db("CREATE TYPE severity AS ENUM ('low', 'medium', 'high')", "CREATE DOMAIN checked AS severity",
           "CREATE TABLE tickets (id int PRIMARY KEY, severity severity, former checked, seen severity[])",
           "INSERT INTO tickets VALUES (1, 'low', 'high', '{high}'), (2, 'medium', 'low', '{low,high}'), (3, 'high', 'medium', '{medium}'), (4, NULL, NULL, NULL)")
        db.name_in(bare.start())
        yield db


def column_type(node: Bare, table: str, column: str) -> str:
    [(name,)] = rows(node, f"SELECT type FROM dataprism.columns WHERE schema IN ('public', 'shop') AND name = '{table}' AND column_name = '{column}'")
    return name


def labels_arrive(node: Bare, table: str, column: str, label: str) -> None:
    until(f"the label {label} in {table}", lambda: f"'{label}'" in column_type(node, table, column))


def is_refused(node: Bare, query: str, type_name: str) -> None:
    with pytest.raises(psycopg.errors.FeatureNotSupported, match=f"the source's type {type_name} as text"):
        pytest.fail(f"{query} gives {rows(node, query)}")


def test_an_enum_of_postgres_has_its_order(bare: Bare, pg: Database) -> None:
    capture(bare, "tickets")
    same(bare, pg, "SELECT id FROM tickets ORDER BY id")
    for condition in ("severity >= 'medium'", "'medium' > severity", "severity BETWEEN 'low' AND 'medium'", "severity IN ('low', 'high')",
                      "severity = ANY (seen)", "severity < ANY (seen)", "severity > ALL ('{low}')", "seen > '{medium}'", "seen @> '{high}'",
                      "coalesce(severity, 'high') > 'medium'", "severity > (SELECT min(severity) FROM tickets)",
                      "severity > ANY (SELECT severity FROM tickets)", "(severity, id) > ('medium', 0)", "greatest(severity, 'medium') = 'high'"):
        same(bare, pg, f"SELECT id FROM tickets WHERE {condition} ORDER BY id")
    for query in ("SELECT id FROM tickets ORDER BY severity DESC", "SELECT id FROM tickets ORDER BY former", "SELECT id FROM tickets ORDER BY seen",
                  "SELECT min(severity), max(severity), count(DISTINCT severity) FROM tickets", "SELECT DISTINCT severity FROM tickets ORDER BY 1",
                  "SELECT severity, count(*) FROM tickets GROUP BY 1 ORDER BY 1", "SELECT id, rank() OVER (ORDER BY severity) FROM tickets ORDER BY id",
                  "SELECT array_agg(DISTINCT severity)::text FROM tickets", "SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY severity) FROM tickets",
                  "SELECT severity FROM tickets UNION SELECT unnest(seen) FROM tickets ORDER BY 1",
                  "SELECT a.id, b.id FROM tickets a JOIN tickets b USING (severity) ORDER BY severity",
                  "SELECT a.id, b.id FROM tickets a JOIN tickets b ON a.severity < b.severity ORDER BY 1, 2",
                  "SELECT id FROM tickets ORDER BY severity::text"):
        same(bare, pg, query)
    with pytest.raises(psycopg.errors.InvalidTextRepresentation, match="enum severity"):
        rows(bare, "SELECT id FROM tickets WHERE severity > 'urgent'")
    bare.sql("CREATE SOURCE texts (id int PRIMARY KEY, severity text) WITH (connection = 'shop', table = 'tickets')")
    same(bare, pg, "SELECT id FROM tickets ORDER BY severity::text", "SELECT id FROM texts ORDER BY severity")


@pytest.mark.parametrize("options", [{}, {"cursor": "id", "overlap": "100", "interval": "100 milliseconds"}], ids=["captured", "polled"])
def test_views_follow_new_and_renamed_labels(bare: Bare, pg: Database, options: dict[str, str]) -> None:
    worst = "SELECT id FROM tickets WHERE severity >= 'medium'"
    capture(bare, "tickets", **options)
    bare.sql(f"CREATE MATERIALIZED VIEW worst AS {worst}")
    bare.sql("CREATE SINK tickets_out FROM tickets WITH (connection = 'shop', table = 'copied')")
    same(bare, pg, f"{worst} ORDER BY id", "SELECT id FROM worst ORDER BY id")
    copied(bare, "tickets")
    [(offset,)] = rows(bare, "SELECT _offset FROM tickets WHERE id = 1")
    pg("ALTER TYPE severity ADD VALUE 'elevated' BEFORE 'high'", "INSERT INTO tickets VALUES (5, 'elevated')")
    labels_arrive(bare, "tickets", "severity", "elevated")
    same(bare, pg, f"{worst} ORDER BY id", "SELECT id FROM worst ORDER BY id")
    same(bare, pg, "SELECT id FROM tickets ORDER BY severity")
    assert rows(bare, "SELECT _offset FROM tickets WHERE id = 1") == [(offset,)], "the table was copied again"
    assert (rows(bare, "TABLE tickets.dead"), alert(bare, "tickets"), status(bare, "tickets")["error"]) == ([], "", None)
    until("the sink's rows", lambda: pg("SELECT severity FROM copied WHERE id = 5") == [("elevated",)])
    pg("ALTER TYPE severity RENAME VALUE 'low' TO 'trivial'")
    labels_arrive(bare, "tickets", "severity", "trivial")
    same(bare, pg, "SELECT id, severity::text FROM tickets ORDER BY id")
    same(bare, pg, "SELECT id FROM tickets ORDER BY severity")
    bare.command("verify", "tickets", "tickets_out")


def test_columns_that_become_enums_or_addresses_later(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE t (id int PRIMARY KEY, level text, address text)", "INSERT INTO t VALUES (1, 'high', '10.0.0.10'), (2, 'low', '10.0.0.9'), (3, 'low', '?')")
    capture(bare, "t")
    copied(bare, "t")
    pg("DELETE FROM t WHERE id = 3", "ALTER TABLE t ALTER level TYPE severity USING level::severity, ALTER address TYPE inet USING address::inet",
       "ALTER TABLE t ADD later severity DEFAULT 'high'", "UPDATE t SET later = 'medium' WHERE id = 2")
    until("the new column", lambda: rows(bare, "SELECT FROM dataprism.columns WHERE schema = 'public' AND name = 't' AND column_name = 'later'"))
    for column in ("level", "address", "later"):
        same(bare, pg, f"SELECT id FROM t ORDER BY {column}")


def test_a_declared_column_gets_its_labels_from_the_database(bare: Bare, pg: Database) -> None:
    capture(bare, "tickets", "(id int PRIMARY KEY, severity text)")
    copied(bare, "tickets")
    bare.sql("ALTER TABLE tickets ALTER COLUMN severity TYPE upstream_enum('severity')")
    finish(bare)
    labels_arrive(bare, "tickets", "severity", "high")
    same(bare, pg, "SELECT id FROM tickets ORDER BY severity")
    with pytest.raises(Refused, match="invalid type modifier"):
        bare.sql("CREATE TABLE t (a upstream_type(1))")


def test_a_project_with_a_whole_schema_keeps_its_labels(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE archived (severity severity PRIMARY KEY)", "INSERT INTO archived VALUES ('high'), ('low')")
    both = "SELECT max(severity) FROM (SELECT severity FROM {0}tickets UNION ALL SELECT severity FROM {0}archived) a"
    file = f"""CREATE SCHEMA shop; CREATE SOURCES IN SCHEMA shop FOR 'public.*' WITH (connection = 'shop');
               CREATE MATERIALIZED VIEW worst AS {both.format('shop.')};"""
    assert step(bare, "apply", file)[0] == 200
    same(bare, pg, both.format(""), "TABLE worst")
    pg("ALTER TYPE severity ADD VALUE 'critical'", "INSERT INTO archived VALUES ('critical')", "UPDATE tickets SET severity = 'critical' WHERE id = 4")
    for table in ("tickets", "archived"):
        labels_arrive(bare, table, "severity", "critical")
    same(bare, pg, both.format(""), "TABLE worst")
    code, plan = step(bare, "plan", file)
    assert (code, blocked(plan), plan.get("changes") or []) == (200, {}, [])


def test_addresses_compare_as_addresses(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE hosts (address inet PRIMARY KEY, id int, network cidr, others inet[])",
       "INSERT INTO hosts VALUES ('10.0.0.10', 1, '10.0.0.0/8', '{::1}'), ('10.0.0.9', 2, '9.0.0.0/8', '{10.0.0.1/24}'), ('::1', 3, '::/0', NULL)")
    capture(bare, "hosts")
    copied(bare, "hosts")
    pg("DELETE FROM hosts WHERE id = 3", "INSERT INTO hosts VALUES ('2001:db8::1', 4, '2001:db8::/32', '{}')")
    for query in ("SELECT * FROM hosts ORDER BY address", "SELECT id FROM hosts ORDER BY network", "SELECT id FROM hosts WHERE address = '10.0.0.9/32'",
                  "SELECT id FROM hosts WHERE address << network ORDER BY id", "SELECT min(address) FROM hosts"):
        same(bare, pg, query)
    assert "wider" not in str(status(bare, "hosts"))
    bare.command("verify", "hosts")


def test_other_comparisons_are_refused(bare: Bare, pg: Database) -> None:
    pg("CREATE EXTENSION citext", "CREATE TABLE t (id int PRIMARY KEY, name citext, names citext[], price money, card macaddr, place point)",
       "INSERT INTO t VALUES (1, 'Ada', '{Ada}', 1000, '08:00:2b:01:02:03', '(1,2)'), (2, 'ada', '{ada}', 9.5, '08002b010203', '(1,2)')")
    capture(bare, "t")
    same(bare, pg, "SELECT id, name, price, place FROM t ORDER BY id")
    for query in ("SELECT FROM t WHERE name = 'ada'", "SELECT FROM t WHERE name IN ('a', 'b')", "SELECT FROM t WHERE name LIKE 'a%'",
                  "SELECT FROM t WHERE name ~ 'a'", "SELECT FROM t WHERE strpos(name, 'a') = 1", "SELECT FROM t WHERE 'ada' = ANY (names)",
                  "SELECT FROM t WHERE names @> '{ada}'", "SELECT FROM t WHERE coalesce(name, '') = 'ada'", "SELECT name FROM t GROUP BY 1",
                  "SELECT count(*) FROM t GROUP BY name", "SELECT DISTINCT name FROM t", "SELECT DISTINCT ON (name) id FROM t", "SELECT count(DISTINCT name) FROM t",
                  "SELECT name FROM t UNION SELECT name FROM t", "SELECT count(*) OVER (PARTITION BY name) FROM t", "SELECT FROM t a JOIN t b USING (name)",
                  "SELECT FROM t WHERE name IN (SELECT name FROM t)", "SELECT CASE name WHEN 'ada' THEN 1 END FROM t", "SELECT id FROM t ORDER BY name",
                  "SELECT count(DISTINCT (id, name)) FROM t", "SELECT n FROM (SELECT unnest(names) AS n FROM t) a GROUP BY n"):
        is_refused(bare, query, "citext")
    for query in ("SELECT id FROM t ORDER BY price", "SELECT max(price) FROM t", "SELECT FROM t WHERE price > '10'", "SELECT FROM t WHERE price = '9.5'",
                  "SELECT greatest(price, price) FROM t", "SELECT FROM t WHERE price = ANY ('{9.5}')"):
        is_refused(bare, query, "money")
    is_refused(bare, "SELECT FROM t WHERE card = '08002b010203'", "macaddr")
    is_refused(bare, "SELECT DISTINCT place FROM t", "point")
    for query in ("SELECT count(DISTINCT lower(name)), count(DISTINCT name::text), count(DISTINCT price), count(DISTINCT card) FROM t",
                  "SELECT a.id, b.id FROM t a JOIN t b USING (card) ORDER BY 1, 2", "SELECT name || '!' FROM t WHERE place IS NOT NULL ORDER BY id"):
        same(bare, pg, query)
    same(bare, pg, "SELECT sum(price)::numeric FROM t", "SELECT sum(regexp_replace(price::text, '[$,]', '', 'g')::numeric) FROM t")


def test_an_enum_of_mysql_is_sorted_by_position_and_compared_as_text(bare: Bare) -> None:
    with database("mysql") as my:
        my("SET sql_mode = ''", "CREATE TABLE t (id int PRIMARY KEY, size enum('small', 'medium', 'large', 'it''s'), flags set('z', 'a'))",
           "INSERT INTO t VALUES (1, 'large', 'a'), (2, 'small', 'z'), (3, 'medium', 'z,a'), (4, 'invalid', ''), (5, 'it''s', 'a')",
           "ALTER TABLE t ADD plain enum('small', 'medium', 'large')", "UPDATE t SET plain = size WHERE id < 4")
        my.name_in(bare.start())
        capture(bare, "t")
        for query in ("SELECT id FROM t ORDER BY size", "SELECT id FROM t WHERE plain > 'large' ORDER BY id", "SELECT min(plain), max(plain) FROM t",
                      "SELECT size, count(*) FROM t GROUP BY size ORDER BY size DESC", "SELECT id FROM t WHERE flags = 'a' OR flags LIKE 'z,%' ORDER BY id",
                      "SELECT greatest(plain, 'medium') FROM t WHERE id < 4 ORDER BY id"):
            same(bare, my, query)
        for condition in ("size = 'SMALL'", "size IN ('large', 'small ')", "plain LIKE 'S%'", "plain > 'M'", "size > 'large'"):
            with pytest.raises(Refused, match="collation"):
                bare.sql(f"SELECT id FROM t WHERE {condition}")
        is_refused(bare, "SELECT id FROM t ORDER BY flags", "set")
        is_refused(bare, "SELECT id FROM t ORDER BY coalesce(size, 'small')", "enum")
        my("ALTER TABLE t MODIFY size enum('small', 'medium', 'large', 'it''s', 'huge')", "INSERT INTO t VALUES (6, 'huge', '', NULL)")
        labels_arrive(bare, "t", "size", "huge")
        same(bare, my, "SELECT id FROM t ORDER BY size")
