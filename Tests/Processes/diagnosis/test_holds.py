"""`ON VIOLATION HOLD` holds each reader of the relation, also those that keep no rows."""

import psycopg
import pytest

from testbed.node import binary
from testbed.postgres_client import connect
from testbed.support import run, until

pytestmark = pytest.mark.seconds(5)

KEYED = "CREATE TABLE orders (id int PRIMARY KEY, amount int);"
VIEWS = """
    CREATE VIEW amounts AS SELECT id, amount FROM orders;
    CREATE VIEW plain AS SELECT sum(amount) AS total FROM amounts;
    CREATE MATERIALIZED VIEW kept AS SELECT sum(amount) AS total FROM orders;"""
POSITIVE = "CREATE EXPECTATION positive ON orders CHECK (amount > 0) ON VIOLATION HOLD;"


def create(db, *texts):
    for statement in filter(str.strip, "".join(texts).split(";")):
        db.execute(statement)


def rows(db, query, *values):
    return db.execute(query, values or None, prepare=bool(values)).fetchall()


@pytest.mark.parametrize("table", [KEYED, KEYED.replace(" PRIMARY KEY", "")], ids=["with a key", "without a key"])
def test_plain_views_and_functions_are_held(db, table):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    create(db, table, VIEWS, POSITIVE, "CREATE TABLE copies (total bigint);")
    db.execute("CREATE FUNCTION whole() RETURNS bigint LANGUAGE sql RETURN (SELECT sum(amount) FROM orders)")
    db.execute("INSERT INTO orders VALUES (1, 5)")
    look_up = "SELECT amount FROM amounts WHERE id = %s"
    assert rows(db, look_up, 1) == [(5,)]
    db.execute("INSERT INTO orders VALUES (2, -100)")
    assert rows(db, "SELECT sum(amount) FROM orders") == [(-95,)]
    notices.clear()
    assert rows(db, "TABLE plain") == [(5,)]
    assert any("an expectation holds these rows" in notice for notice in notices)
    assert rows(db, "SELECT whole()") == rows(db, "SELECT total FROM plain JOIN kept USING (total)") == [(5,)]
    assert rows(db, look_up, 2) == rows(db, look_up, 2) == []
    db.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    assert rows(db, "TABLE plain") == [(5,)]
    db.execute("COMMIT")
    db.execute("INSERT INTO copies TABLE plain")
    assert rows(db, "TABLE copies") == [(5,)]
    for statement in ["SELECT * FROM plain, orders", "UPDATE orders SET amount = 1 WHERE id NOT IN (SELECT id FROM amounts)"]:
        with pytest.raises(psycopg.Error, match="cannot be combined"):
            db.execute(statement)
    db.execute("UPDATE orders SET amount = 2 WHERE id = 2")
    until("the corrected total", lambda: rows(db, "TABLE plain") == [(7,)])


def test_the_past_is_held(db):
    def at(time, view):
        db.execute(f"SET as_of = '{time}'")
        try:
            return rows(db, f"TABLE {view}")
        finally:
            db.execute("RESET as_of")

    def after(statement):
        db.execute(statement)
        return rows(db, "SELECT now()::text")[0][0]

    create(db, KEYED, VIEWS, POSITIVE)
    first = after("INSERT INTO orders VALUES (1, 4)")
    db.execute("UPDATE orders SET amount = 5")
    violated = after("INSERT INTO orders VALUES (2, -100)")
    for view in ["plain", "kept"]:
        assert (at(first, view), at(violated, view)) == ([(4,)], [(5,)])
    assert len(at(violated, "orders")) == 2
    corrected = after("UPDATE orders SET amount = 2 WHERE id = 2")
    db.execute("INSERT INTO orders VALUES (3, -1)")
    for view in ["plain", "kept"]:
        assert (at(first, view), at(corrected, view)) == ([(4,)], [(7,)])
        with pytest.raises(psycopg.Error, match="was violated at that time"):
            at(violated, view)


def test_a_subscription_to_a_plain_view_is_held(bare, db):
    create(db, KEYED, VIEWS)
    db.execute("INSERT INTO orders VALUES (1, 5)")
    subscribe = "SUBSCRIBE TO SELECT amount FROM amounts"
    with connect(bare) as early, connect(bare) as late:
        before = early.cursor(row_factory=psycopg.rows.dict_row).stream(subscribe)
        assert next(before)["amount"] == 5
        create(db, POSITIVE)
        changes = late.cursor(row_factory=psycopg.rows.dict_row).stream(subscribe)
        assert next(changes)["amount"] == 5
        db.execute("INSERT INTO orders VALUES (2, -100)")
        db.execute("UPDATE orders SET amount = 2 WHERE id = 2")
        for stream in (before, changes):
            assert next(change for change in stream if change["amount"] is not None)["amount"] == 2
            stream.close()


def test_a_case_cannot_expect_the_rows_of_a_held_view(folder):
    (folder / "shop.sql").write_text(KEYED + VIEWS + POSITIVE)
    given = "given orders\n| id | amount |\n| 1 | {} |\n"
    for view in ["plain", "kept"]:
        (folder / "shop.test").write_text(f"case bad\n{given.format(-5)}expect {view}\n| total |\n| -5 |\n")
        code, said = run(binary(), "test", folder / "shop.test")
        assert code != 0 and f'the expectation "positive" is violated here, and holds {view}' in said
    (folder / "shop.test").write_text(
        f"case corrected\n{given.format(-5)}expect positive\n| id |\n| 1 |\n{given.format(5)}expect plain\n| total |\n| 5 |\n")
    assert run(binary(), "test", folder / "shop.test")[0] == 0


def test_a_row_whose_check_fails_is_a_violation(db):
    create(db, "CREATE TABLE notes (id int PRIMARY KEY, n text); CREATE MATERIALIZED VIEW kept AS TABLE notes;",
           "CREATE EXPECTATION positive ON notes CHECK (n::int > 0) ON VIOLATION HOLD; INSERT INTO notes VALUES (1, '5');")
    state = "SELECT state, violations FROM dataprism.expectations"
    assert (rows(db, "TABLE kept"), rows(db, state)) == ([(1, "5")], [("met", 0)])
    db.execute("INSERT INTO notes VALUES (2, 'many')")
    assert (rows(db, "TABLE kept"), rows(db, state)) == ([(1, "5")], [("holding", 1)])
    db.execute("UPDATE notes SET n = '7' WHERE id = 2")
    until("the corrected row", lambda: len(rows(db, "TABLE kept")) == 2)
