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
        if condition.startswith("EXISTS"):
            with pytest.raises(psycopg.errors.FeatureNotSupported):
                db.execute("DECLARE c CURSOR FOR SUBSCRIBE orders; FETCH 1 c", prepare=False)
        else:
            db.execute("DECLARE c CURSOR FOR SUBSCRIBE orders", prepare=False)
            assert [row[3] for row in db.execute("FETCH 2 c", prepare=False)] == [2, None]


def test_a_prepared_query_follows_a_setting(admin, db):
    guard(admin, "id = current_setting('app.id')::int")
    with pytest.raises(psycopg.errors.UndefinedObject):
        db.execute("TABLE orders")
    for own in (1, 2, 1):
        db.execute(f"SET app.id = {own}")
        assert {key for key in (1, 2, 1) if db.execute("SELECT id FROM orders WHERE id = %s", [key]).fetchall()} == {own}


def test_a_subscription_ends_with_its_membership(admin, db):
    guard(admin, "tenant IN (SELECT tenant FROM members WHERE who = current_user)")
    db.execute("BEGIN; DECLARE c CURSOR FOR SUBSCRIBE orders; FETCH 2 c", prepare=False)
    admin.sql("INSERT INTO members VALUES ('other', 'a'); INSERT INTO orders (id, tenant) VALUES (4, 'a')")
    while db.execute("FETCH 1 c", prepare=False).fetchone()[3] != 4:
        pass
    admin.sql("DELETE FROM members WHERE who = 'pool'; INSERT INTO orders (id, tenant) VALUES (5, 'a')")
    with pytest.raises(Denied):
        while db.execute("FETCH 1 c", prepare=False).fetchone()[3] != 5:
            pass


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


def test_a_subscription_ends_with_its_role(admin, db):
    guard(admin, "pg_has_role(tenant, 'MEMBER')")
    db.execute("BEGIN; DECLARE c CURSOR FOR SUBSCRIBE orders; FETCH 3 c", prepare=False)
    admin.sql("REVOKE b FROM pool; INSERT INTO orders (id, tenant) VALUES (5, 'b')")
    with pytest.raises(Denied):
        while db.execute("FETCH 1 c", prepare=False).fetchone()[3] != 5:
            pass


def test_the_past_brings_no_membership_back(admin, db):
    guard(admin, "tenant IN (SELECT tenant FROM members WHERE who = current_user)")
    db.execute("TABLE orders")
    db.execute("SET as_of = '-1 millisecond'")
    with pytest.raises(Denied):
        db.execute("TABLE orders")
