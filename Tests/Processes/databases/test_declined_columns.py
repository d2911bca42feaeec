"""A source goes on without a column that it declines, and the column's values stay out of the log."""

from collections.abc import Iterator

import pytest
from mirrors import alert, blocked, columns_of, logged, step

from testbed.databases import Database, capture, copied, database, same
from testbed.node import Refused
from testbed.support import Bare, until

pytestmark = pytest.mark.seconds(10)
ONLY_POSTGRES = pytest.mark.parametrize("db", ["postgres"], indirect=True)
KNOWN = "SELECT id, amount FROM t ORDER BY id"


@pytest.fixture(params=["postgres", "mysql"])
def db(bare: Bare, request: pytest.FixtureRequest) -> Iterator[Database]:
    with database(request.param) as own:
        own.name_in(bare.start())
        own("CREATE TABLE t (id int PRIMARY KEY, amount int)", "INSERT INTO t VALUES (1, 10), (2, 20)")
        yield own


def test_a_waiting_column_is_declined_and_followed_again(bare: Bare, db: Database) -> None:
    capture(bare, "t")
    bare.sql("GRANT SELECT ON t TO PUBLIC")
    copied(bare, "t")
    db("ALTER TABLE t ADD card varchar(20)", "UPDATE t SET card = 'early' WHERE id = 1")
    text = until("an alert", lambda: alert(bare, "t"))
    assert text.index("ALTER SOURCE t DECLINE COLUMN card") < text.index("ACCEPT")
    bare.sql("ALTER SOURCE t DECLINE COLUMN card")
    until("the end of the alert", lambda: not alert(bare, "t"))
    db("UPDATE t SET card = 'secret', amount = 21 WHERE id = 2", "ALTER TABLE t RENAME COLUMN card TO number")
    db("INSERT INTO t VALUES (3, 30, 'secret too')")
    same(bare, db, KNOWN)
    bare.kill()
    bare.start().sql("REVOKE SELECT ON t FROM PUBLIC")
    # Other columns are still followed.
    db("ALTER TABLE t ADD note varchar(9)", "UPDATE t SET note = 'x', number = 'secret again' WHERE id = 3")
    until("the next column", lambda: "note" in columns_of(bare, "t"))
    same(bare, db, "SELECT id, amount, note FROM t ORDER BY id", "SELECT * FROM t ORDER BY id")
    records = logged(bare, "t")
    assert "early" in records and "secret" not in records

    bare.sql("ALTER SOURCE t FOLLOW COLUMN card")
    until("the column", lambda: "number" in columns_of(bare, "t"))
    same(bare, db, "SELECT id, number FROM t ORDER BY id")


@ONLY_POSTGRES
def test_a_project_declines_columns_with_an_option(bare: Bare, db: Database) -> None:
    def text(declined: str) -> str:
        return f"CREATE SOURCE t WITH (connection = 'shop', table = 't', declined_columns = '{declined}')"

    db("ALTER TABLE t ADD card text DEFAULT 'secret', ADD note text")
    assert step(bare, "apply", text("card, later"))[0] == 200
    bare.sql("FINISH RELEASE")
    db("ALTER TABLE t ADD later text", "INSERT INTO t VALUES (3, 30, 'secret', 'shown', 'secret')")
    same(bare, db, "SELECT id, amount, note FROM t ORDER BY id", "SELECT * FROM t ORDER BY id")
    assert "shown" in logged(bare, "t") and "secret" not in logged(bare, "t")
    plan = step(bare, "plan", text("card, later"))[1]
    assert (plan["relations"], plan["notes"], alert(bare, "t")) == ([], [], "")
    assert list(blocked(step(bare, "plan", text("card, later, note"))[1])) == ["drop:t.note"]
    assert "declined_columns = 'card, later, more'" in str(bare.sql("ALTER SOURCE t DECLINE COLUMN more"))
    assert step(bare, "apply", text("card"))[0] == 200
    until("the column", lambda: "later" in columns_of(bare, "t"))
    same(bare, db, "SELECT id, later FROM t ORDER BY id")


@ONLY_POSTGRES
def test_only_a_column_that_no_version_has_can_be_declined(bare: Bare, db: Database) -> None:
    capture(bare, "t")
    bare.sql("CREATE TABLE pushed (id int)")
    bare.sql("ALTER TABLE t ADD extra int")
    bare.sql("ROLLBACK RELEASE WITH (accept = 'drop:t.extra')")
    for statement, reason in [("t DECLINE COLUMN amount", "cannot both have the column"), ("t FOLLOW COLUMN card", "has not declined"),
                              ('t DECLINE COLUMN "a,b"', "cannot be listed"), ("pushed DECLINE COLUMN card", "has no option"),
                              ("t DECLINE COLUMN extra", "FINISH RELEASE")]:
        with pytest.raises(Refused, match=reason):
            bare.sql(f"ALTER SOURCE {statement}")
    same(bare, db, KNOWN)
