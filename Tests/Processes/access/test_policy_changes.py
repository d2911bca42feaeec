"""No change of a table gives a policy another meaning."""

import pytest
from users import User

from testbed.node import Refused
from testbed.support import Bare

BY_MEMBERS = "tenant IN (SELECT tenant FROM members WHERE who = current_user)"


def guarded(bare: Bare, condition: str) -> tuple[User, User]:
    bare.start().sql(f"""
        CREATE SCHEMA shop;
        CREATE TABLE shop.orders (id int PRIMARY KEY, tenant text, buyer text);
        CREATE TABLE members (who text, tenant text, rival text);
        INSERT INTO shop.orders VALUES (1, 'a', 'a'), (2, 'b', 'b');
        INSERT INTO members VALUES ('ada', 'a', 'b');
        GRANT USAGE ON SCHEMA shop TO PUBLIC; GRANT SELECT ON shop.orders, members TO PUBLIC;
        ALTER TABLE shop.orders ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON shop.orders USING ({condition}); TABLE members""")
    bare.sql("CREATE USER ada")
    admin = User.keeper(bare)
    return admin, admin.token("FOR ada")


CHANGES = {
    "sub-query": (BY_MEMBERS, [
        "ALTER TABLE members DROP tenant",
        "ALTER TABLE members DROP tenant, ADD tenant text DEFAULT 'b'",
        "BEGIN; ALTER TABLE members RENAME tenant TO x; ALTER TABLE members RENAME rival TO tenant; ALTER TABLE members RENAME x TO rival; COMMIT",
        "DROP TABLE members",
        "CREATE TABLE shop.members (who text, tenant text)",
    ]),
    "places": ("tenant IN (SELECT b FROM members m (a, b))", ["ALTER TABLE members DROP who"]),
    "own-column": ("tenant = 'a'", ["ALTER TABLE shop.orders DROP tenant, ADD tenant text DEFAULT 'a'", "ALTER TABLE shop.orders DROP tenant"]),
}


@pytest.mark.parametrize("kind", CHANGES)
def test_a_change_of_meaning_is_refused(bare: Bare, kind: str) -> None:
    condition, changes = CHANGES[kind]
    admin, ada = guarded(bare, condition)
    for change in changes:
        with pytest.raises(Refused, match="ALTER POLICY own ON shop.orders"):
            admin.sql(change)
        assert ada.sql("SELECT id FROM shop.orders") == [{"id": 1}], change


FOLLOWED = {
    "sub-query": (BY_MEMBERS, [
        "ALTER TABLE members RENAME tenant TO company",
        "ALTER TABLE members RENAME rival TO tenant",
        "ALTER TABLE members RENAME TO former",
        "CREATE TABLE members AS SELECT 'ada' AS who, 'b' AS tenant",
        "ALTER TABLE shop.orders RENAME tenant TO firm",
        "APPLY RELEASE 'CREATE TABLE former (who text, org text, tenant text)' WITH (accept = 'rename:former.company=org')",
        "ROLLBACK RELEASE",
    ]),
    "outer-column": ("EXISTS (SELECT FROM members m WHERE m.tenant = buyer)", [
        "ALTER TABLE members ADD buyer text DEFAULT 'a'", "ALTER TABLE members RENAME tenant TO company", "ALTER TABLE members RENAME rival TO tenant",
    ]),
}


@pytest.mark.parametrize("kind", FOLLOWED)
def test_a_policy_follows_renames(bare: Bare, kind: str) -> None:
    condition, changes = FOLLOWED[kind]
    admin, ada = guarded(bare, condition)
    for change in changes:
        admin.sql(change)
        assert ada.sql("SELECT id FROM shop.orders") == [{"id": 1}], change
        assert ada.status('TABLE previous."shop.orders"') != 200 or len(ada.sql('TABLE previous."shop.orders"')) < 2, change
    # What the catalogue shows has the same meaning.
    [policy] = admin.sql("SELECT qual FROM pg_policies WHERE schemaname = 'shop'")
    assert policy["qual"].count("SELECT") <= 4, policy
    admin.sql(f"ALTER POLICY own ON shop.orders USING ({policy['qual']})")
    assert ada.sql("SELECT id FROM shop.orders") == [{"id": 1}]


def test_other_changes_go_through(bare: Bare) -> None:
    admin, ada = guarded(bare, BY_MEMBERS)
    by_company = BY_MEMBERS.replace("SELECT tenant", "SELECT company")
    for change in (
        f"APPLY RELEASE 'CREATE TABLE members (who text, company text, rival text); CREATE POLICY own ON shop.orders USING ({by_company})' "
        "WITH (accept = 'rename:members.tenant=company,policy:shop.orders.own')",
        "ROLLBACK RELEASE WITH (accept = 'policy:shop.orders.own')",
        "BEGIN; ALTER TABLE members ADD since date; ALTER TABLE members RENAME rival TO other; COMMIT",
        "ALTER TABLE members DROP other",
        "TRUNCATE members; INSERT INTO members VALUES ('ada', 'a'); TABLE members",
        "ALTER TABLE members ADD PRIMARY KEY (who)",
        f"ALTER POLICY own ON shop.orders USING (false); ALTER TABLE members RENAME tenant TO company; ALTER POLICY own ON shop.orders USING ({by_company})",
        "ALTER TABLE shop.orders RENAME tenant TO firm",
        "ALTER TABLE shop.orders ADD tenant text DEFAULT 'a'",
        "ALTER TABLE members SET SCHEMA shop",
    ):
        admin.sql(change)
        assert ada.sql("SELECT id FROM shop.orders") == [{"id": 1}], change
    admin.sql("DROP TABLE shop.members, shop.orders")
