"""A transaction's records name their fields, and reach the log at its end. No name may have come to mean another column by then."""

import psycopg
import pytest
from test_sharing import rows

from testbed.postgres_client import connect
from testbed.support import Bare

TABLE = "CREATE TABLE t (id int PRIMARY KEY, a int); INSERT INTO t VALUES (1, 2), (2, 1)"


@pytest.mark.parametrize(("write", "changes", "wanted"), [
    ("INSERT INTO t VALUES (3, 30)", ["RENAME a TO old_a", "ADD a int"], [(1, 2, None), (2, 1, None), (3, 30, None)]),
    ("INSERT INTO t VALUES (3, 30)", ["RENAME a TO old_a", 'ADD "A" int'], [(1, 2, None), (2, 1, None), (3, 30, None)]),
    ("DELETE FROM t WHERE id = 1", ["RENAME id TO x", "RENAME a TO id"], [(2, 1)]),
], ids=["added", "in another case", "renamed"])
def test_a_name_goes_to_another_column_only_after_the_rows_are_committed(db: psycopg.Connection, write: str, changes: list[str], wanted: list[tuple]) -> None:
    altering = "; ".join(f"ALTER TABLE t {change}" for change in changes)
    db.execute(TABLE)
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState) as refusal:
        db.execute(f"BEGIN; {write}; {altering}; COMMIT")
    assert refusal.value.diag.message_hint == "COMMIT first."
    db.execute("ROLLBACK")
    assert rows(db, "t") == [(1, 2), (2, 1)]
    db.execute(f"BEGIN; {write}; COMMIT; BEGIN; {altering}; COMMIT")
    assert rows(db, "t") == wanted


def test_names_that_keep_their_meaning_are_not_refused(db: psycopg.Connection) -> None:
    db.execute(TABLE)
    db.execute("BEGIN; INSERT INTO t VALUES (3, 30); ALTER TABLE t RENAME a TO x; ALTER TABLE t RENAME x TO a; COMMIT")
    db.execute("BEGIN; ALTER TABLE t RENAME a TO old_a; ALTER TABLE t ADD a int; INSERT INTO t VALUES (4, 40, 41); COMMIT")
    assert rows(db, "t") == [(1, 2, None), (2, 1, None), (3, 30, None), (4, 40, 41)]


def test_a_commit_fails_if_another_session_has_given_a_name_to_another_column(bare: Bare, db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int, a int)")
    with connect(bare) as writer:
        writer.execute("BEGIN; INSERT INTO t VALUES (1, 10)")
        db.execute("BEGIN; ALTER TABLE t RENAME a TO old_a; ALTER TABLE t ADD a int; COMMIT")
        with pytest.raises(psycopg.errors.SerializationFailure):
            writer.execute("COMMIT")
    assert rows(db, "t") == []
