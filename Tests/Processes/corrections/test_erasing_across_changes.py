"""An erasure finds a person under each primary key that a table has had, and in the history of definitions."""

from pathlib import Path

import psycopg
import pytest
from test_erasing import NAME, copies
from test_releases import step
from test_sharing import restart, rows

from testbed.support import Bare

TABLE = "CREATE TABLE t (id int PRIMARY KEY, code int, name text, age int) WITH (partitions = 2)"
# Each version of the person's row has another name and another code, so only the first key links them.
VERSIONS = f"""INSERT INTO t VALUES (1, NULL, '{NAME} I', 40), (2, 20, 'Former Neighbour', 20);
    UPDATE t SET code = 11, name = '{NAME} II', age = 41 WHERE id = 1; UPDATE t SET id = 7, code = 12, name = '{NAME}', age = 42 WHERE id = 1;
    UPDATE t SET name = 'Neighbour' WHERE id = 2"""


def rekey(key: str, has_key: bool = True) -> str:
    return "ALTER TABLE t " + ", ".join(["DROP CONSTRAINT t_pkey"] * has_key + [f"ADD PRIMARY KEY ({key})"] * bool(key))


def stored(bare: Bare) -> bytes:
    return b"".join(path.read_bytes() for path in Path(bare.data).rglob("*") if path.is_file() and path.name != "reserve")


@pytest.mark.parametrize("steps", [
    ["DELETE FROM t WHERE id = 7", rekey("code")],
    ["DELETE FROM t WHERE id = 7", rekey("code"), "ALTER TABLE t DROP id"],
    [rekey("code"), "ALTER TABLE t DROP id", "ALTER TABLE t ALTER age TYPE numeric", "ALTER TABLE t ADD id text"],
    [rekey("code"), "UPDATE t SET id = 8 WHERE id = 7", rekey("id"), "DELETE FROM t WHERE id = 8"],
    [rekey(""), "UPDATE t SET code = 13 WHERE id = 7", "INSERT INTO t VALUES (3, 3, 'Gone', 3)", "ALTER TABLE t DROP id", rekey("code", has_key=False)],
], ids=["deleted", "deleted and dropped", "dropped", "two keys", "through no key"])
def test_all_versions_of_a_row_go_and_no_others(bare: Bare, db: psycopg.Connection, steps: list[str]) -> None:
    for statement in (TABLE, *VERSIONS.split(";"), *steps):
        db.execute(statement)
    assert bare.request("POST", "/admin/v1/snapshots/create")[0] == 200
    others = db.execute("SELECT * FROM t WHERE age < 40 ORDER BY age").fetchall()
    answer = db.execute("ERASE FROM t WHERE age = 42 CONFIRM").fetchall()
    assert "refused records" not in str(answer)
    assert copies(Path(bare.data)) == []
    assert b"Former Neighbour" in stored(bare)
    assert restart(bare, 3).execute("SELECT * FROM t ORDER BY age").fetchall() == others


def test_a_version_without_a_value_for_the_next_key_is_found(bare: Bare, db: psycopg.Connection) -> None:
    for statement in (TABLE, *VERSIONS.split(";"), "DELETE FROM t WHERE id = 7", rekey("code")):
        db.execute(statement)
    db.execute("ERASE FROM t WHERE age BETWEEN 39 AND 40 CONFIRM")
    assert f"{NAME} I\"".encode() not in stored(bare)


@pytest.mark.parametrize("moment", ["staged", "staged with copies", "kept"])
def test_a_key_that_is_updated_beside_a_narrower_version_hides_no_record(bare: Bare, db: psycopg.Connection, moment: str) -> None:
    wide, narrow = (f"CREATE TABLE t (id int, code int NOT NULL, name text, PRIMARY KEY ({key}))" for key in ("id, code", "id"))
    is_kept = moment == "kept"
    db.execute(narrow if is_kept else wide)
    db.execute(f"INSERT INTO t VALUES (1, 10, '{NAME}'), (2, 20, 'Neighbour')")
    if moment == "staged with copies":
        db.execute("UPDATE t SET name = name WHERE id = 2")
    step(bare, "apply" if is_kept else "stage", wide if is_kept else narrow)
    db.execute("UPDATE t SET id = 7, name = 'Renamed' WHERE id = 1")
    step(bare, "rollback" if is_kept else "switch")
    db.execute("ERASE FROM t WHERE id = 7 CONFIRM")
    assert copies(Path(bare.data)) == []
    assert rows(db, "t") == [(2, 20, "Neighbour")]


def test_the_history_loses_the_text_of_an_updated_row_and_only_the_messages_that_name_it(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int, name text); INSERT INTO t VALUES (1, 'Ada'), (2, 'Bob')")
    for condition, message in [("name <> ''Ada''", "Leave Ada out"), ("id > 0", "Add Canada")]:
        db.execute(f"APPLY RELEASE 'CREATE MATERIALIZED VIEW v AS SELECT id FROM t WHERE {condition}' WITH (message = '{message}')")
    db.execute("FINISH RELEASE")
    db.execute("UPDATE t SET id = 7 WHERE id = 1")
    db.execute("ERASE FROM t WHERE id = 7 CONFIRM")
    changes = db.execute("SELECT message, sql_before, sql_after FROM dataprism.changes WHERE message IS NOT NULL ORDER BY change").fetchall()
    assert [change[0] for change in changes] == ["[erased]", "Add Canada"]
    assert "Ada" not in str(changes)


def test_the_history_of_changes_loses_the_texts_that_only_the_erased_rows_have(bare: Bare, db: psycopg.Connection) -> None:
    view = "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id FROM t WHERE city = 'Rome'{}"

    def history() -> str:
        return str(db.execute("SELECT sql_before, sql_after, message FROM dataprism.changes").fetchall())

    db.execute("CREATE TABLE t (id int PRIMARY KEY, name text, city text)")
    db.execute("INSERT INTO t VALUES (1, 'Ada O''Hara', 'Rome'), (2, 'Bob', 'Rome'), (3, 'Cyril', 'Oslo')")
    db.execute(view.format(" AND name <> 'Ada O''Hara'"))
    db.execute(view.format(" AND name <> 'Cyril'"))
    assert ("would erase texts", 1, "the history of changes") in db.execute("ERASE FROM t WHERE id = 1").fetchall()
    assert "Hara" in history()
    db.execute("ERASE FROM t WHERE id = 1 CONFIRM")
    assert "Hara" not in history()
    assert "city = 'Rome' AND name <> '[erased]'" in history()
    assert "an erasure has removed a text" in bare.request("POST", "/admin/v1/releases/apply?change=2")[2].decode()

    assert 'the definition of "v"' in str(db.execute("ERASE FROM t WHERE id = 3 CONFIRM").fetchall())
    assert "Cyril" in history()
    db.execute(view.format(""))
    db.execute("ERASE FROM t WHERE name = 'Cyril' CONFIRM")
    db = restart(bare, 2)
    assert "Cyril" not in history()
    assert rows(db, "v") == [(2,)]
