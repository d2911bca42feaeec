"""Grant options, rights on columns and row policies, on every path that reads or writes."""

import json

import psycopg
import pytest
from users import User

from testbed.events import Events
from testbed.node import Refused
from testbed.postgres_client import address

pytestmark = pytest.mark.seconds(10)
SHOP = """
CREATE TABLE orders (id int PRIMARY KEY, tenant text, amount int, note text);
CREATE MATERIALIZED VIEW totals AS SELECT tenant, sum(amount) AS total FROM orders GROUP BY tenant;
INSERT INTO orders VALUES (1, 'ada', 10, '1'), (2, 'bob', 20, 'hidden'), (3, 'ada', 30, '3');
TABLE totals
"""
TENANTS = "; ".join(f"GRANT SELECT ON {name} TO PUBLIC; CREATE POLICY own ON {name} USING (tenant = current_user); ALTER TABLE {name} ENABLE ROW LEVEL SECURITY"
                    for name in ("orders", "totals"))


@pytest.fixture
def admin(bare):
    bare.start().sql(SHOP)
    bare.sql("CREATE USER ada PASSWORD 'lovelace' IN ROLE deployer; CREATE USER bob; CREATE USER cy")
    return User.keeper(bare)


@pytest.fixture
def users(admin):
    return [admin.token(f"FOR {name}") for name in ("ada", "bob", "cy")]


def values(user, text):
    return sorted(value for row in user.sql(text) for value in row.values())


def got(user, path):
    status, _, body = user.request("GET", path)
    return [json.loads(line) for line in body.splitlines()] if status == 200 else status


def by(user, ask, *arguments, **options):
    """For helpers that take a node, and log in with its token."""
    user.node.token = user.authorization.split()[1]
    try:
        return ask(user.node, *arguments, **options)
    finally:
        user.node.token = None


def subscribe(user, view, query=""):
    return by(user, Events, view, query)


def session_of_ada(admin):
    return psycopg.connect(by(admin, address, "ada"), password="lovelace", autocommit=True)


def test_grant_options_make_chains_that_a_revoke_follows(admin, users, bare):
    ada, bob, cy = users

    def readers():
        return [user.status("TABLE orders") == 200 for user in users]

    admin.sql("GRANT SELECT, INSERT ON orders TO ada")
    ada.refusal("GRANT SELECT ON orders TO bob")
    admin.sql("GRANT SELECT ON orders TO ada WITH GRANT OPTION")
    ada.refusal("GRANT INSERT ON orders TO bob")
    ada.token("WITH (scope = 'reader')").refusal("GRANT SELECT ON orders TO bob")
    assert "PUBLIC" in ada.refusal("GRANT SELECT ON orders TO PUBLIC WITH GRANT OPTION", 400)
    ada.sql("GRANT SELECT ON orders TO bob WITH GRANT OPTION")
    # A circle keeps no right alive.
    bob.sql("GRANT SELECT ON orders TO cy, ada WITH GRANT OPTION")
    assert values(ada, "SELECT has_table_privilege('orders', 'SELECT WITH GRANT OPTION') AS a, has_table_privilege('orders', 'INSERT WITH GRANT OPTION') AS b") == [False, True]
    assert cy.sql("SELECT grantor, is_grantable FROM information_schema.table_privileges WHERE grantee = 'cy'") == [{"grantor": "bob", "is_grantable": "YES"}]
    admin.sql("ALTER TABLE orders ADD COLUMN more int")
    assert bare.stop() == 0
    bare.start()
    for text in ("REVOKE SELECT ON orders FROM ada", "REVOKE GRANT OPTION FOR SELECT ON orders FROM ada RESTRICT", "DROP USER bob"):
        assert "dependent privileges exist" in admin.refusal(text, 409)
    # Each takes back only its own grants.
    assert "still has" in str(admin.sql("REVOKE SELECT ON orders FROM cy"))
    assert readers() == [True, True, True]
    admin.sql("GRANT SELECT ON orders TO cy; REVOKE GRANT OPTION FOR SELECT ON orders FROM ada CASCADE")
    assert readers() == [True, False, True]
    for user in (ada, cy):
        user.refusal("GRANT SELECT ON orders TO bob")


def test_usage_can_be_passed_on_too(admin, users):
    ada, bob, _ = users
    admin.sql("GRANT CREATE ON SCHEMA public TO bob WITH GRANT OPTION; GRANT USAGE ON FILES TO bob WITH GRANT OPTION")
    check = "CHECK CONNECTOR WITH (connector = 'file', path = '/nowhere')"
    bob.refusal("GRANT USAGE ON ADDRESSES TO ada")
    bob.sql("GRANT USAGE ON FILES TO ada")
    ada.sql(check)
    admin.sql("REVOKE USAGE ON FILES FROM bob CASCADE")
    ada.refusal(check)


def test_only_granted_columns_can_be_read(admin, users):
    ada = users[0]
    admin.sql("GRANT SELECT (id, amount) ON orders TO ada")
    assert values(ada, "SELECT amount FROM orders WHERE id > 1") == [20, 30] and values(ada, "SELECT count(*) FROM orders") == [3]
    assert values(ada, "SELECT amount FROM orders WHERE id = 2") == [20]
    assert [got(ada, f"/views/orders{rest}") for rest in ("", "?key=2", "/changes")] == [403] * 3
    for text in ("TABLE orders", "SELECT note FROM orders", "SELECT id FROM orders WHERE note = 'hidden'", "SELECT id FROM orders ORDER BY note",
                 "SELECT to_jsonb(o) FROM orders o", "SELECT o.* FROM orders o", "SELECT d FROM orders o (a, b, c, d)", "SELECT _offset FROM orders",
                 "SELECT id FROM orders JOIN (SELECT 'hidden' AS note) x USING (note)", "SELECT id FROM orders NATURAL JOIN (SELECT 'hidden' AS note) x",
                 "SELECT (SELECT note) FROM orders", "SELECT (SELECT note FROM orders LIMIT 1) FROM (SELECT 1 AS note) x",
                 "SELECT note FROM (orders JOIN (SELECT 1 AS id) x USING (id)) j", "SELECT id FROM orders o, LATERAL (SELECT o.note) x",
                 "TABLE orders.dead", "EXPLAIN SELECT id FROM orders", "SUBSCRIBE TO orders", "CREATE VIEW n AS SELECT note FROM orders",
                 "CREATE MATERIALIZED VIEW n AS SELECT note FROM orders", "CREATE SINK n FROM orders WITH (connector = 'blackhole')"):
        ada.refusal(text)
    assert values(ada, "SELECT has_column_privilege('orders', 'id', 'SELECT') AND has_any_column_privilege('orders', 'SELECT') AS a") == [True]
    assert values(ada, "SELECT has_column_privilege('orders', 'note', 'SELECT') OR has_table_privilege('orders', 'SELECT') AS a") == [False]
    assert values(ada, "SELECT column_name FROM information_schema.column_privileges") == ["amount", "id"]
    assert 'GRANT SELECT ("id") ON TABLE "orders" TO "ada"' in str(got(admin, "/admin/v1/pipeline"))
    # A right goes with its column, and not with the name.
    admin.sql("ALTER TABLE orders RENAME COLUMN amount TO price; ALTER TABLE orders RENAME COLUMN note TO amount")
    assert values(ada, "SELECT price FROM orders") == [10, 20, 30]
    ada.refusal("SELECT amount FROM orders")
    admin.sql("REVOKE SELECT ON orders FROM ada")
    ada.refusal("SELECT id FROM orders")


def test_only_granted_columns_can_be_written(admin, users):
    ada = users[0]
    admin.sql("CREATE TABLE notes (a int, b int); GRANT INSERT (a) ON notes TO ada; GRANT SELECT, UPDATE (note) ON orders TO ada")
    ada.sql("INSERT INTO notes (a) VALUES (1); UPDATE orders SET note = 'new' WHERE id = 1")
    for text in ("INSERT INTO notes VALUES (1, 2)", "INSERT INTO notes (b) SELECT 1", "UPDATE orders SET amount = 0", "UPDATE orders SET note = '', id = 9"):
        ada.refusal(text)
    assert ada.request("POST", "/topics/notes/records", b'{"a": 1}')[0] == 403
    assert values(admin, "SELECT note FROM orders WHERE id = 1") == ["new"]


def test_each_tenant_reads_its_own_rows(admin, users):
    ada, bob, cy = users
    epoch = admin.request("GET", "/views/totals")[1]["dataprism-epoch"]
    admin.sql("GRANT SELECT ON orders TO ada; GRANT reader TO cy")
    ada.sql("CREATE MATERIALIZED VIEW early AS TABLE orders")
    admin.sql(f"{TENANTS}; INSERT INTO orders VALUES (4, 'bob', 1, '4'); TABLE totals")
    assert [values(user, "SELECT id FROM orders") for user in (*users, admin)] == [[1, 3], [2, 4], [], [1, 2, 3, 4]]
    assert [got(user, "/views/totals?key=bob") for user in (ada, bob)] == [[], [{"tenant": "bob", "total": 21}]]
    admin.sql("GRANT HISTORY ON totals TO bob")
    assert got(bob, f"/views/totals?as_of={epoch}") == [{"tenant": "bob", "total": 20}]
    # No error shows a hidden value.
    assert values(ada, "SELECT id FROM orders WHERE note::int > 1") == [3]
    assert values(ada, "SELECT o.id FROM orders o JOIN (VALUES (3)) v (n) ON o.note::int = n") == [3]
    ada.sql("CREATE FUNCTION how_many() RETURNS bigint RETURN (SELECT count(*) FROM orders); CREATE TABLE mine AS TABLE orders")
    assert values(ada, "SELECT how_many() AS a, count(*) AS b FROM mine") == [2, 2]
    with session_of_ada(admin) as db:
        for _ in range(3):
            assert [db.execute("SELECT amount FROM orders WHERE id = %s", [key], prepare=True).fetchall() for key in (1, 2)] == [[(10,)], []]
        with db.cursor().copy("COPY orders (id) TO STDOUT") as copy:
            assert sorted(copy.rows()) == [("1",), ("3",)]
        admin.sql("ALTER POLICY own ON orders USING (id = 2)")
        assert [db.execute("SELECT amount FROM orders WHERE id = %s", [key], prepare=True).fetchall() for key in (1, 2)] == [[], [(20,)]]
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            db.execute("DROP POLICY own ON orders")
    for text in ("TABLE early", "CREATE VIEW n AS TABLE orders", "CREATE MATERIALIZED VIEW n AS TABLE orders", "TABLE orders.dead", "TABLE totals.dead",
                 "EXPLAIN ANALYZE TABLE totals", "ALTER TABLE orders DISABLE ROW LEVEL SECURITY"):
        ada.refusal(text)
    cy.refusal("TABLE early")


def test_policies_combine_and_stay_with_their_relation(admin, users, bare):
    ada, bob, _ = users
    admin.sql(f"{TENANTS}; CREATE POLICY small ON orders AS RESTRICTIVE TO ada USING (amount < 30); CREATE POLICY more ON orders FOR SELECT TO ada USING (orders.id = 2)")
    admin.sql("ALTER TABLE orders RENAME COLUMN amount TO price; ALTER TABLE orders RENAME TO sold; ALTER TABLE sold ADD COLUMN amount int")
    assert bare.stop() == 0
    bare.start()
    assert [values(user, "SELECT id FROM sold") for user in (ada, bob)] == [[1, 2], [2]]
    assert values(admin, "SELECT qual FROM pg_policies WHERE policyname = 'small' AND schemaname = 'public'") == ["price < 30"]
    assert values(admin, "SELECT relname FROM pg_class WHERE relrowsecurity AND relnamespace = 'public'::regnamespace") == ["sold", "totals"]
    admin.sql("APPLY RELEASE 'CREATE MATERIALIZED VIEW totals AS SELECT tenant AS who, count(*) AS total FROM sold GROUP BY tenant' "
              "WITH (accept = 'show:totals.who')")
    assert "a column that is gone" in bob.refusal("TABLE totals")
    admin.sql("ROLLBACK RELEASE WITH (accept = 'show:totals,show:totals.tenant')")
    assert values(bob, "SELECT total FROM totals") == [20]
    for condition in ("nothing = 1", "random() < 0.5", "count(*) > 1", "tenant"):
        admin.refusal(f"CREATE POLICY wrong ON sold USING ({condition})", 400)
    admin.sql("DROP POLICY small ON sold; DROP POLICY IF EXISTS small ON sold; ALTER TABLE totals DISABLE ROW LEVEL SECURITY")
    assert (values(ada, "SELECT id FROM sold"), len(bob.sql("TABLE totals"))) == ([1, 2, 3], 2)


def test_pushes_need_a_policy_for_all_rows(admin, users):
    ada = users[0]
    admin.sql(f"{TENANTS}; GRANT ALL ON orders TO ada")
    assert "a policy that allows" in ada.refusal("TRUNCATE orders")
    assert "row-level security" in ada.refusal("INSERT INTO orders VALUES (8, 'bob')")
    assert "duplicate key" in ada.refusal("INSERT INTO orders VALUES (2, 'ada')", 400)
    assert ada.request("POST", "/topics/orders/records", b'{"id": 2}')[0] == 403
    admin.sql("CREATE POLICY change ON orders FOR UPDATE TO ada USING (true); CREATE POLICY push ON orders FOR INSERT TO ada WITH CHECK (true)")
    ada.sql("UPDATE orders SET amount = 0 WHERE id > 0")
    assert values(admin, "SELECT amount FROM orders") == [0, 0, 20]
    ada.append("orders", [{"id": 9}])
    ada.refusal("INSERT INTO orders VALUES (2) ON CONFLICT (id) DO UPDATE SET amount = orders.note::int")


@pytest.mark.parametrize("rights", [f"{TENANTS}; GRANT UPDATE ON orders TO ada; CREATE POLICY change ON orders FOR UPDATE TO ada USING (true)",
                                    "GRANT SELECT (id, tenant, amount, note), UPDATE ON orders TO ada"], ids=["rows", "columns"])
def test_a_restricted_update_never_overwrites_a_later_push(admin, rights):
    admin.sql(rights)
    with session_of_ada(admin) as db:
        db.execute("BEGIN; UPDATE orders SET amount = amount + 1 WHERE id = 1")
        admin.append("orders", [{"id": 1, "tenant": "ada", "amount": 99}])
        with pytest.raises(psycopg.errors.SerializationFailure):
            db.execute("COMMIT")
        db.execute("UPDATE orders SET amount = amount + 1 WHERE id = 1")
        assert db.execute("SELECT amount FROM orders WHERE id = 1").fetchall() == [(100,)]


def test_subscribers_get_their_own_rows(admin, users):
    ada, bob, _ = users
    admin.sql(TENANTS)
    with subscribe(ada, "totals") as first, subscribe(bob, "totals") as second, subscribe(admin, "totals") as whole:
        assert (first.next(), second.next(), len(whole.next())) == ([(1, "ada", 40)], [(1, "bob", 20)], 2)
        before = first.token
        admin.sql("UPDATE orders SET tenant = 'bob' WHERE id = 1")
        assert (first.change(), second.change(), len(whole.change())) == ([(-1, "ada", 40), (1, "ada", 30)], [(-1, "bob", 20), (1, "bob", 30)], 4)
        with subscribe(ada, "totals", f"after={before}") as resumed:
            assert resumed.next() == [(-1, "ada", 40), (1, "ada", 30)]
        admin.sql("APPLY RELEASE 'CREATE MATERIALIZED VIEW totals AS SELECT tenant, sum(amount) + 1 AS total FROM orders GROUP BY tenant'")
        assert first.change() == [(-1, "ada", 30), (1, "ada", 31)]
        with session_of_ada(admin) as db, db.transaction():
            db.execute("DECLARE c CURSOR FOR SUBSCRIBE TO totals")
            assert [row[3:] for row in db.execute("FETCH 2 FROM c")] == [("ada", 31), (None, None)]
        admin.sql("ALTER POLICY own ON totals USING (false)")
        assert first.change() == [(-1, "ada", 31)]
    admin.sql("REVOKE SELECT ON totals FROM PUBLIC")
    with pytest.raises(Refused):
        subscribe(ada, "totals")


def test_a_refusal_names_no_hidden_table(admin, users):
    admin.sql("CREATE TABLE j (x int); ALTER TABLE j RENAME TO secret; GRANT deployer TO ada")
    said = users[0].refusal("CREATE TABLE z (x int) WITH (topic = 'j')")
    assert 'topic "j" exists' in said and "secret" not in said


def test_the_rights_of_a_deployed_relation_name_its_schema_apart(admin: User) -> None:
    admin.sql("""CREATE SCHEMA depot; CREATE TABLE depot.t (a int); GRANT SELECT ON depot.t TO ada;
        ALTER TABLE depot.t ENABLE ROW LEVEL SECURITY""")
    told = str(got(admin, "/admin/v1/pipeline"))
    assert 'GRANT SELECT ON TABLE "depot"."t" TO "ada"' in told and 'ALTER TABLE "depot"."t" ENABLE' in told
    assert '"depot.t"' not in told
