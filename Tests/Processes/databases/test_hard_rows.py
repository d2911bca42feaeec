"""Rows that depend on others: on their parents in a sink's table, or on a former version that a capture has refused."""

from collections.abc import Iterator

import pytest

from testbed.databases import Database, capture, copied, database, rows, same, says
from testbed.support import Bare, until

pytestmark = pytest.mark.seconds(15)
STAFF = "SELECT id, boss FROM staff ORDER BY id"


@pytest.fixture
def maria(bare: Bare) -> Iterator[Database]:
    with database("mysql") as db:
        db("CREATE TABLE staff (id int PRIMARY KEY, boss int REFERENCES staff (id))")
        db.name_in(bare.start())
        # A chain that neither order of its ids can write or delete.
        bare.sql("CREATE TABLE staff (id int PRIMARY KEY, boss int); INSERT INTO staff VALUES (1, 6), (2, 5), (3, 4), (4, NULL), (5, 3), (6, 2)")
        yield db


def sink(node: Bare, options: str = "") -> None:
    node.sql(f"CREATE SINK staff_out FROM staff WITH (connection = 'shop', table = 'staff', interval = '10 milliseconds'{options})")


def arrives(node: Bare, db: Database, query: str = STAFF) -> None:
    wanted = rows(node, query)
    until(f"the rows {wanted}", lambda: db(STAFF) == wanted)


def test_a_tree_is_written_moved_and_deleted(bare: Bare, maria: Database) -> None:
    sink(bare)
    arrives(bare, maria)
    for statement in ("UPDATE staff SET id = id + 10, boss = boss + 10", "DELETE FROM staff"):
        bare.sql(statement)
        arrives(bare, maria)


def test_children_move_before_a_cascade_takes_them(bare: Bare, maria: Database) -> None:
    maria("DROP TABLE staff", "CREATE TABLE staff (id int PRIMARY KEY, boss int REFERENCES staff (id) ON DELETE CASCADE)")
    sink(bare)
    arrives(bare, maria)
    bare.sql("BEGIN; UPDATE staff SET boss = 4 WHERE id = 5; DELETE FROM staff WHERE id = 3; COMMIT")
    arrives(bare, maria)


def test_a_missing_parent_stops_the_sink_until_its_row_is_corrected(bare: Bare, maria: Database) -> None:
    bare.sql("INSERT INTO staff VALUES (7, 8)")
    sink(bare)
    says(bare, "staff_out", "foreign key")
    bare.sql("UPDATE staff SET boss = 1 WHERE id = 7")
    arrives(bare, maria)


def test_only_the_row_without_a_parent_is_skipped(bare: Bare, maria: Database) -> None:
    bare.sql("INSERT INTO staff VALUES (7, 8)")
    sink(bare, ", on_error = 'skip'")
    arrives(bare, maria, "SELECT id, boss FROM staff WHERE id < 7 ORDER BY id")
    assert len(until("a dead letter", lambda: rows(bare, 'SELECT message FROM "staff_out.dead"'))) == 1


def test_a_refused_row_never_returns_without_its_long_text(bare: Bare) -> None:
    def letters(count: int) -> None:
        """The row 0 tells how far the capture is."""
        pg(f"UPDATE papers SET scan = '{count}' WHERE id = 0")
        same(bare, pg, "SELECT scan FROM papers WHERE id = 0")
        assert rows(bare, "SELECT id, length(story) FROM papers WHERE id > 0") == []
        until(f"{count} dead letters", lambda: len(rows(bare, 'SELECT message FROM "papers.dead"')) == count)

    with database("postgres") as pg:
        pg("CREATE TABLE papers (id int PRIMARY KEY, story text, scan text)", "ALTER TABLE papers ALTER story SET STORAGE EXTERNAL", "INSERT INTO papers VALUES (0)")
        pg.name_in(bare.start())
        capture(bare, "papers")
        copied(bare, "papers")
        pg("INSERT INTO papers VALUES (1, repeat('s', 9000), repeat('p', 2 << 20))")
        letters(1)
        bare.kill()
        bare.start()
        pg("UPDATE papers SET scan = 'small' WHERE id = 1")
        letters(2)
        for change in ("story = story || ''", "scan = 'later'"):
            pg(f"UPDATE papers SET {change}")
            same(bare, pg, "SELECT * FROM papers ORDER BY id")
