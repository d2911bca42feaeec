"""Tenants that share one log-in, as behind a connection pool."""

import json

import psycopg
import pytest
from users import User

Denied = psycopg.errors.InsufficientPrivilege


@pytest.fixture
def admin(bare):
    bare.start().sql("""
        CREATE TABLE orders (id int PRIMARY KEY, tenant text, note text CHECK (note <> 'bad'), secret text);
        CREATE TABLE members (who text, tenant text, PRIMARY KEY (who, tenant));
        INSERT INTO orders VALUES (1, 'a', '', 'hush'), (2, 'b', '', 'hush'), (3, 'c', '', 'hush');
        INSERT INTO members VALUES ('a', 'a'), ('b', 'b'), ('pool', 'a');
        CREATE ROLE a; CREATE ROLE b; CREATE ROLE c; GRANT SELECT ON orders, members TO PUBLIC; TABLE members""")
    bare.sql("CREATE USER pool PASSWORD 'secret' IN ROLE a, b")
    return User.keeper(bare)


@pytest.fixture
def db(admin):
    place = json.loads(admin.request("GET", "/status")[2])["postgres"]
    with psycopg.connect(host="127.0.0.1", port=place.rsplit(":", 1)[1], dbname="dataprism", user="pool", password="secret", autocommit=True, prepare_threshold=0) as connection:
        yield connection


def guard(admin, condition):
    admin.sql(f"ALTER TABLE orders ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON orders USING ({condition})")


def test_set_role(admin, db):
    with pytest.raises(Denied):
        db.execute("SET ROLE c")
    with pytest.raises(Denied):
        db.execute("SELECT set_config('role', 'admin', false)")
    admin.sql("REVOKE SELECT ON orders FROM PUBLIC; GRANT SELECT ON orders TO a")
    for _ in range(3):
        assert db.execute("SELECT id FROM orders WHERE id = %s", [1]).fetchall() == [(1,)]
    with db.transaction():
        db.execute("SET LOCAL ROLE a")
        assert db.execute("SELECT current_user, session_user").fetchall() == [("a", "pool")]
    assert db.execute("SELECT current_user").fetchall() == [("pool",)]
    db.execute("SET ROLE b")
    db.execute("RESET ALL")
    with pytest.raises(Denied):
        db.execute("SELECT id FROM orders WHERE id = %s", [1])
    admin.sql("REVOKE b FROM pool")
    with pytest.raises(Denied):
        db.execute("TABLE members")
    db.execute("RESET ROLE")
    assert len(db.execute("TABLE orders").fetchall()) == 3


@pytest.mark.parametrize("condition", [
    "tenant = current_user", "tenant = current_setting('app.tenant')", "pg_has_role(tenant, 'MEMBER')",
    "tenant IN (SELECT tenant FROM members WHERE who = current_user)",
    "tenant = (SELECT tenant FROM members WHERE who = current_setting('app.tenant', true))",
    "EXISTS (SELECT FROM members m WHERE m.tenant = orders.tenant AND who = current_user)",
])
def test_each_tenant_gets_its_rows(admin, db, condition):
    guard(admin, condition)
    for tenant, own in [("a", 1), ("b", 2)] * 2:
        db.execute(f"SET ROLE {tenant}")
        db.execute("SELECT set_config('app.tenant', %s, false)", [tenant])
        assert db.execute("WITH members (who, tenant) AS (VALUES ('a', 'c')) SELECT id FROM orders").fetchall() == [(own,)]
        assert [key for key in (1, 2, 3) if db.execute("SELECT id FROM orders WHERE id = %s", [key]).fetchall()] == [own]
        admin.sql("DROP POLICY IF EXISTS more ON orders" if own == 1 else "CREATE POLICY more ON orders USING (id < 0)")
    with db.transaction(force_rollback=True):
        db.execute("DECLARE c CURSOR FOR SUBSCRIBE orders", prepare=False)
        assert [row[3] for row in db.execute("FETCH 2 c", prepare=False)] == [2, None]


def test_a_prepared_query_follows_a_setting(admin, db):
    guard(admin, "id = current_setting('app.id')::int")
    with pytest.raises(psycopg.errors.UndefinedObject):
        db.execute("TABLE orders")
    for own in (1, 2, 1):
        db.execute(f"SET app.id = {own}")
        assert {key for key in (1, 2, 1) if db.execute("SELECT id FROM orders WHERE id = %s", [key]).fetchall()} == {own}


def changes(db):
    """The ids that the next epoch with changes adds or takes back, and its token."""
    found = []
    while (row := db.execute("FETCH 1 c", prepare=False).fetchone())[1] or not found:
        found += [row[1] * row[3]] * (row[1] != 0)
    return sorted(found), row[2]


def test_a_subscription_follows_its_membership(admin, db):
    guard(admin, "tenant IN (SELECT tenant FROM members WHERE who = current_user)")
    db.execute("BEGIN; DECLARE c CURSOR FOR SUBSCRIBE orders", prepare=False)
    assert changes(db)[0] == [1]
    admin.sql("INSERT INTO members VALUES ('other', 'a'); INSERT INTO orders (id, tenant) VALUES (4, 'a')")
    assert changes(db)[0] == [4]
    admin.sql("BEGIN; UPDATE members SET tenant = 'b' WHERE who = 'pool'; INSERT INTO orders (id, tenant) VALUES (5, 'a'); COMMIT")
    assert changes(db)[0] == [-4, -1, 2]
    admin.sql("INSERT INTO members VALUES ('pool', 'c')")
    assert changes(db)[0] == [3]


def test_only_a_token_that_the_user_got_gives_former_rows(admin, db):
    guard(admin, "tenant IN (SELECT tenant FROM members WHERE who = current_user)")
    db.execute("BEGIN; DECLARE c CURSOR FOR SUBSCRIBE orders", prepare=False)
    token = changes(db)[1]
    db.execute("COMMIT")
    admin.sql("UPDATE members SET tenant = 'b' WHERE who = 'pool'; UPDATE orders SET note = 'paid' WHERE id < 3")
    db.execute(f"BEGIN; DECLARE c CURSOR FOR SUBSCRIBE orders AFTER '{token}'", prepare=False)
    ids, later = changes(db)
    assert ids == [-1, 2]
    db.execute("COMMIT")
    for forged in (later.split("~")[0] + "~" + token.partition("~")[2], later.split("~")[0]):
        with pytest.raises(psycopg.Error, match="not given to you"), db.transaction():
            db.execute(f"DECLARE c CURSOR FOR SUBSCRIBE orders AFTER '{forged}'; FETCH 1 c", prepare=False)


def test_a_tenant_writes_its_own_rows(admin, db):
    guard(admin, "tenant = current_setting('app.tenant')")
    admin.sql("GRANT INSERT, UPDATE, DELETE ON orders TO pool")
    db.execute("SET app.tenant = 'a'")
    assert db.execute("INSERT INTO orders (id, tenant) VALUES (%s, %s) RETURNING id", [4, "a"]).fetchall() == [(4,)]
    assert db.execute("UPDATE orders SET id = %s WHERE id IN (2, 4)", [5]).rowcount == 1
    with db.cursor().copy("COPY orders (id, tenant) FROM STDIN") as copy:
        copy.write_row((6, "a"))
    with pytest.raises(Denied), db.cursor().copy("COPY orders (id, tenant) FROM STDIN") as copy:
        copy.write_row((7, "b"))
    for text in ("INSERT INTO orders (id, tenant) VALUES (7, 'b')", "UPDATE orders SET tenant = 'b'", "TRUNCATE orders",
                 "INSERT INTO orders (id, tenant) VALUES (2, 'a') ON CONFLICT (id) DO UPDATE SET tenant = 'a' WHERE orders.secret::int > 0"):
        with pytest.raises(Denied):
            db.execute(text)
    with pytest.raises(psycopg.errors.UniqueViolation):
        db.execute("INSERT INTO orders (id, tenant) VALUES (2, 'a')")
    db.execute("DELETE FROM orders WHERE id < 3")
    assert [(row["id"], row["tenant"]) for row in admin.sql("SELECT * FROM orders ORDER BY id")] == [(2, "b"), (3, "c"), (5, "a"), (6, "a")]


def test_a_limit_belongs_to_the_current_role(admin, db):
    query = "SELECT count(DISTINCT x) FROM generate_series(1, 500000) x"
    admin.sql("ALTER ROLE b SET (memory = '1MB')")
    db.execute("SET ROLE a")
    assert db.execute(query).fetchall() == [(500000,)]
    db.execute("SET ROLE b")
    with pytest.raises(psycopg.Error, match='role "b"'):
        db.execute(query)
    admin.sql("ALTER ROLE pool SET (memory = '1MB')")
    db.execute("SET ROLE a")
    with pytest.raises(psycopg.Error, match='role "pool"'):
        db.execute(query)


def test_keys_and_indexes_work_under_a_policy(admin, db):
    guard(admin, "tenant IN (SELECT tenant FROM members WHERE who = current_user)")
    admin.sql("INSERT INTO orders (id, tenant, secret) SELECT n, 'a', '1' FROM generate_series(10, 30000) n; CREATE INDEX ON orders (tenant, id); UPDATE orders SET secret = '1' WHERE id = 1")
    # The query has no room for all its tenant's rows.
    admin.sql("ALTER ROLE pool SET (memory = '300kB')")
    with pytest.raises(psycopg.Error, match='role "pool"'):
        db.execute("SELECT * FROM orders WHERE id + 0 = 100")
    for rest, wanted in {"id = 100": [100], "id IN (1, 2)": [1], "id BETWEEN 2 AND 10": [10], "true ORDER BY id DESC LIMIT 2": [30000, 29999],
                         "secret::int = 1 AND id < 4": [1]}.items():
        assert [row[0] for row in db.execute(f"SELECT * FROM orders WHERE {rest}")] == wanted


def test_an_update_needs_only_the_columns_that_it_reads(admin, db):
    admin.sql("REVOKE SELECT ON orders FROM PUBLIC; GRANT UPDATE (note) ON orders TO pool")
    db.execute("UPDATE orders SET note = 'all'")
    admin.sql("GRANT SELECT (id) ON orders TO pool")
    db.execute("UPDATE orders SET note = 'one' WHERE id = 1")
    for text in ("secret", "'' WHERE secret = 'hush'", "(SELECT max(secret) FROM orders)", "orders::text", "'' RETURNING secret"):
        with pytest.raises(Denied):
            db.execute(f"UPDATE orders SET note = {text}")
    with pytest.raises(psycopg.errors.CheckViolation) as caught:
        db.execute("UPDATE orders SET note = 'bad'")
    assert "hush" not in str(caught.value)
    admin.sql("GRANT SELECT ON orders TO pool")
    assert db.execute("SELECT note, secret FROM orders ORDER BY id").fetchall() == [("one", "hush"), ("all", "hush"), ("all", "hush")]


def test_a_subscription_follows_its_roles(admin, db):
    guard(admin, "pg_has_role(tenant, 'MEMBER')")
    db.execute("BEGIN; DECLARE c CURSOR FOR SUBSCRIBE orders", prepare=False)
    assert changes(db)[0] == [1, 2]
    admin.sql("REVOKE b FROM pool; INSERT INTO orders (id, tenant) VALUES (5, 'b')")
    assert changes(db)[0] == [-2]
    admin.sql("ALTER TABLE orders DISABLE ROW LEVEL SECURITY")
    assert changes(db)[0] == [2, 3, 5]


def test_the_past_brings_no_membership_back(admin, db):
    guard(admin, "tenant IN (SELECT tenant FROM members WHERE who = current_user)")
    admin.sql("GRANT HISTORY ON orders, members TO pool")
    db.execute("TABLE orders")
    db.execute("SET as_of = '-1 millisecond'")
    with pytest.raises(Denied):
        db.execute("TABLE orders")


def test_a_query_resumes_only_with_the_rows_of_its_token(admin, db):
    guard(admin, "tenant = 'a'")
    declare = "BEGIN; DECLARE c CURSOR FOR SUBSCRIBE (SELECT id, current_user FROM orders) AFTER '{}'"
    db.execute(declare.format(""), prepare=False)
    ids, token = changes(db)
    assert ids == [1]
    admin.sql("ALTER POLICY own ON orders USING (tenant = 'b')")
    ids, later = changes(db)
    assert ids == [-1, 2]
    db.execute("COMMIT")
    admin.sql("INSERT INTO orders (id, tenant) VALUES (4, 'b')")
    db.execute(declare.format(later), prepare=False)
    assert changes(db)[0] == [4]
    db.execute("COMMIT")
    with pytest.raises(psycopg.Error, match="no longer knows how"):
        db.execute(declare.format(token) + "; FETCH 1 c", prepare=False)
