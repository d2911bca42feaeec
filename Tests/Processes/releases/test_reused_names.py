"""A transaction's records name their fields, and reach the log at its end. Its own changes of columns take them along."""

from collections import Counter

import psycopg
import pytest
from test_sharing import restart, rows

from testbed.postgres_client import connect
from testbed.support import Bare

TABLE = "CREATE TABLE t (id int PRIMARY KEY, a int); INSERT INTO t VALUES (1, 2), (2, 1)"


@pytest.mark.parametrize("table", ["id int PRIMARY KEY, a int)", "id int PRIMARY KEY, a int) WITH (format = 'csv')", "id int, a int)"], ids=["key", "csv", "keyless"])
def test_a_name_goes_to_another_column_after_writes(bare: Bare, db: psycopg.Connection, postgres: str, table: str) -> None:
    has_key = "KEY" in table
    deleting = "DELETE FROM @ WHERE id = 1; UPDATE @ SET id = 7 WHERE id = 2; " * has_key
    scripts = [
        "INSERT INTO @ VALUES (3, 30); ALTER TABLE @ RENAME a TO old_a; ALTER TABLE @ ADD a int; INSERT INTO @ VALUES (4, 40, 41)",
        'INSERT INTO @ VALUES (3, 30); ALTER TABLE @ RENAME a TO old_a; ALTER TABLE @ ADD "A" int',
        "INSERT INTO @ VALUES (3, 30); ALTER TABLE @ DROP a; ALTER TABLE @ ADD a int DEFAULT 7",
        deleting + "INSERT INTO @ VALUES (3, 30); ALTER TABLE @ RENAME id TO x; INSERT INTO @ VALUES (4, 40); ALTER TABLE @ RENAME a TO id; ALTER TABLE @ RENAME x TO a",
        "INSERT INTO @ VALUES (3, 30); SAVEPOINT s; ALTER TABLE @ RENAME a TO x; ALTER TABLE @ ADD a int; ROLLBACK TO s",
        *["INSERT INTO @ (a) VALUES (30); ALTER TABLE @ DROP a"] * (not has_key),
    ]
    with psycopg.connect(postgres, autocommit=True) as real:
        for number, script in enumerate(scripts):
            name = f"t{number}"
            for side, columns in ((db, table), (real, table.split(" WITH")[0])):
                side.execute(f"CREATE TABLE {name} ({columns}; INSERT INTO {name} VALUES (1, 2), (2, 1)")
                side.execute(f"BEGIN; {script.replace('@', name)}")
            assert Counter(db.execute(f"TABLE {name}")) == Counter(real.execute(f"TABLE {name}")), script
            for side in (db, real):
                side.execute("COMMIT")
        db = restart(bare, 2)
        for number, script in enumerate(scripts):
            assert Counter(db.execute(f"TABLE t{number}")) == Counter(real.execute(f"TABLE t{number}")), script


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


@pytest.mark.parametrize("other", ["ALTER TABLE t ALTER a SET NOT NULL", "BEGIN; ALTER TABLE t RENAME z TO old_z; ALTER TABLE t ADD z int; COMMIT"], ids=["refused", "reused"])
def test_a_transaction_that_drops_a_column_still_notices_another_sessions_change(bare: Bare, db: psycopg.Connection, other: str) -> None:
    db.execute("CREATE TABLE t (id int, a int, z int)")
    with connect(bare) as writer:
        writer.execute("BEGIN; INSERT INTO t VALUES (1, NULL, 10)")
        db.execute(other)
        with pytest.raises(psycopg.errors.SerializationFailure):
            writer.execute("ALTER TABLE t DROP id; COMMIT")
    assert rows(db, "t") == []
    assert db.execute("TABLE t.dead").fetchall() == []


def test_a_generated_column_takes_a_name_that_records_still_have(bare: Bare, db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int PRIMARY KEY, week int DEFAULT 0, twice int GENERATED ALWAYS AS (2 * id) STORED); INSERT INTO t VALUES (1, 10)")
    db.execute("ALTER TABLE t RENAME week TO rank")
    db.execute("INSERT INTO t VALUES (2, 20)")
    assert bare.request("POST", "/topics/t/records?wait=true", b'{"id": 3, "week": 30}')[0] == 200
    db.execute("ALTER TABLE t RENAME twice TO week")
    db.execute("INSERT INTO t VALUES (4, 40)")
    assert rows(db, "t") == rows(restart(bare, 2), "t") == [(1, 10, 2), (2, 20, 4), (3, 30, 6), (4, 40, 8)]
