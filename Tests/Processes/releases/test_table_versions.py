"""A table's next version keeps the verdicts of the former one, and needs no old record."""

import sqlite3
import threading
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from test_releases import step
from test_sharing import forget, restart, rows

from testbed.postgres_client import connect
from testbed.support import Bare, Cluster, until

KEYS = pytest.mark.parametrize("key", ["", "PRIMARY KEY"], ids=["keyless", "keyed"])
TIMED = "WITH (partitions = 1, event_time = 'at', lateness = '1 minute')"


def letters(db: psycopg.Connection) -> list[tuple]:
    return db.execute("SELECT _offset, reason, message FROM t.dead ORDER BY 1").fetchall()


def counters(node) -> dict:
    return node.sql("SELECT records, applied, late, malformed FROM dataprism.sources WHERE schema = 'public' AND name = 't'")[0]


def push(node, *records: dict) -> bool:
    """Returns whether the table has accepted all of them."""
    answer = node.append("t", records)
    node.sql("SELECT count(*) FROM t.dead", after=answer["token"])
    return not answer.get("refused")


def replay(db: psycopg.Connection, bare: Bare) -> psycopg.Connection:
    """Starts the node again without snapshots, so that the table reads all its records."""
    db.close()
    bare.kill()
    bare.extra = ["--snapshots", "none", "--workers", "3"]
    return connect(bare.start())


def spoil_records(bare: Bare) -> None:
    """Overwrites the table's records in the log of a stopped node. Whoever reads them again fails, or gets other rows."""
    with closing(sqlite3.connect(f"{bare.data}/log/log.sqlite")) as log, log:
        changed = log.execute("UPDATE batches SET content = zeroblob(length(content)) WHERE topic = (SELECT id FROM topics WHERE name = 't')")
        assert changed.rowcount > 0


@KEYS
@pytest.mark.parametrize("form", ["statement", "transaction", "file"])
def test_a_change_of_columns_reads_no_old_record(bare: Bare, db: psycopg.Connection, key: str, form: str) -> None:
    db.execute(f"CREATE TABLE t (id int {key}, at timestamp, note text NOT NULL, old int) {TIMED}")
    push(bare, {"id": 1, "at": "2026-01-01 10:00", "note": "a"}, {"id": 2, "at": "2026-01-01 10:00", "note": "b", "old": "bad"},
         {"id": 3, "at": "2026-01-01 10:00"}, {"id": 4, "at": "2026-01-01 09:00", "note": "late"})
    before = (letters(db), counters(bare))
    forget(bare)
    bare.stop()
    spoil_records(bare)
    db = connect(bare.start())
    for change, columns, accept in [
        ("ADD size int NOT NULL DEFAULT 7", "note text NOT NULL, old int, size int NOT NULL DEFAULT 7", ""),
        ("RENAME note TO remark", "remark text NOT NULL, old int, size int NOT NULL DEFAULT 7", "rename:t.note=remark"),
        ("DROP old", "remark text NOT NULL, size int NOT NULL DEFAULT 7", "drop:t.old"),
        ("ALTER remark DROP NOT NULL", "remark text, size int NOT NULL DEFAULT 7", ""),
    ]:
        if form == "file":
            step(bare, "apply", f"CREATE TABLE t (id int {key}, at timestamp, {columns}) {TIMED}", accept=accept)
        else:
            db.execute(f"BEGIN; ALTER TABLE t {change}; COMMIT" if form == "transaction" else f"ALTER TABLE t {change}")
        assert (letters(db), counters(bare)) == before, change
        forget(bare)
    db.execute("ALTER TABLE t ALTER remark SET DEFAULT 'none'")
    # The watermark has stayed, so a table without a key finds the second record late.
    push(bare, {"id": 5, "at": "2026-01-01 10:00"}, {"id": 6, "at": "2026-01-01 09:30"})
    assert [letter[:2] for letter in letters(db)[len(before[0]):]] == ([] if key else [(5, "late")])
    if key:
        assert db.execute("SELECT id, remark, size FROM t ORDER BY 1").fetchall() == [(1, "a", 7), (4, "late", 7), (5, "none", 7), (6, "none", 7)]
    after = letters(db)
    forget(bare)
    assert letters(restart(bare, 3)) == after


@KEYS
@pytest.mark.parametrize("has_snapshot", [False, True], ids=["log", "snapshot"])
def test_an_old_record_keeps_its_verdict(bare: Bare, db: psycopg.Connection, key: str, has_snapshot: bool) -> None:
    db.execute(f"CREATE TABLE t (id int {key}, gone int) WITH (partitions = 1)")
    push(bare, {"id": 1, "size": "large", "color": "red"}, {"id": 2, "size": 3, "color": "blue"}, {"id": 3, "size": None, "Color": "green"},
         {"id": 4, "gone": "bad", "size": 4}, {"size": 5}, {"id": 6, "si_ze": 6}, {"id": 7, "size": 1 << 40})
    if has_snapshot:
        forget(bare)
    refused = letters(db)
    assert [letter[0] for letter in refused] == [3, 4]
    db.execute("ALTER TABLE t ADD size int NOT NULL DEFAULT 0")
    db.execute("ALTER TABLE t ADD color text, DROP gone")
    expected = [(1, 0, "red"), (2, 3, "blue"), (3, 0, "green"), (6, 0, None), (7, 0, None)]
    assert (rows(db, "t"), letters(db)) == (expected, refused)
    # New records are judged by the new columns.
    assert not push(bare, {"id": 8, "size": "large"})
    assert push(bare, {"id": 9, "gone": "bad"})
    expected.append((9, 0, None))
    refused = letters(db)
    assert (rows(db, "t"), [letter[0] for letter in refused]) == (expected, [3, 4, 7])
    db = replay(db, bare)
    assert (rows(db, "t"), letters(db)) == (expected, refused)
    db.execute("DELETE FROM t WHERE id = 2")
    assert (rows(db, "t"), letters(db)) == (expected[:1] + expected[2:], refused)


@KEYS
def test_the_version_that_serves_judges_each_record(bare: Bare, db: psycopg.Connection, key: str) -> None:
    """A thread pushes a field that does not fit the new column. The table must have exactly the records that were accepted."""
    db.execute(f"CREATE TABLE t (id int {key}) WITH (partitions = 3)")
    verdicts: list[bool] = []
    is_over = threading.Event()

    def push_misfits() -> None:
        while not is_over.is_set():
            verdicts.append(not bare.append("t", [{"id": len(verdicts), "size": "large"}]).get("refused"))

    def take(name: str, text: str | None = None, **options: str) -> None:
        step(bare, name, text, **options)
        count = len(verdicts)
        until("more pushes", lambda: len(verdicts) > count + 5)

    (pusher := threading.Thread(target=push_misfits)).start()
    try:
        take("stage", f"CREATE TABLE t (id int {key}, size int) WITH (partitions = 3)")
        take("switch")
        take("rollback", accept="drop:t.size")
        # The former version has no reason to refuse those records, so they are its rows now.
        take("switch", accept="rows:t")
    finally:
        is_over.set()
        pusher.join()
    assert [now for now, before in zip(verdicts, [None, *verdicts], strict=False) if now != before] == [True, False, True, False]
    expected = [(number, None) for number, is_accepted in enumerate(verdicts) if is_accepted]
    push(bare, {"id": -1, "size": "large"})
    assert rows(db, "t") == expected
    assert len(letters(db)) == verdicts.count(False) + 1
    assert rows(replay(db, bare), "t") == expected


def test_a_source_is_judged_by_the_version_that_serves(bare: Bare, db: psycopg.Connection, folder: Path) -> None:
    path = folder / "in.ndjson"
    path.write_text('{"id": 1, "size": "large"}\n')
    text = f"CREATE SOURCE t (id int{{}}) WITH (connector = 'file', path = '{path}', format = 'json', follow = true)"

    def write(number: int) -> None:
        with path.open("a") as file:
            file.write(f'{{"id": {number}, "size": "large"}}\n')
        until("the record", lambda: counters(bare)["records"] == number)

    db.execute(text.format(""))
    step(bare, "stage", text.format(", size int"))
    write(2)
    step(bare, "switch")
    write(3)
    assert (rows(db, "t"), len(letters(db))) == ([(1, None), (2, None)], 1)
    db = replay(db, bare)
    assert (rows(db, "t"), len(letters(db))) == ([(1, None), (2, None)], 1)


def test_all_nodes_learn_where_a_version_begins_to_serve(cluster: Cluster) -> None:
    first, second = cluster.start(2)
    first.sql("CREATE TABLE t (id int) WITH (partitions = 4); CREATE MATERIALIZED VIEW n AS SELECT count(*) AS n FROM t")
    for number in range(8):
        push(first, {"id": number, "size": "large"}, {"id": "bad"})
    second.sql("ALTER TABLE t ADD size int")
    for number in range(8):
        assert not push(second, {"id": number, "size": "large"}, {"id": number, "size": 1})
    for node in (first, second):
        until("the rows", lambda node=node: node.sql("TABLE n") == [{"n": 16}])
        assert node.sql("SELECT count(*) AS n, count(size) AS sized, (SELECT count(*) FROM t.dead) AS dead FROM t") == [{"n": 16, "sized": 8, "dead": 16}]


@KEYS
def test_a_renamed_column_finds_the_records_that_had_its_new_name_first(bare: Bare, db: psycopg.Connection, key: str) -> None:
    db.execute(f"CREATE TABLE t (id int {key}, email text)")
    push(bare, {"id": 1, "email": "a"}, {"id": 2, "mail": "b"})
    db.execute("ALTER TABLE t RENAME email TO mail")
    assert rows(db, "t") == [(1, "a"), (2, "b")]


@pytest.mark.parametrize(("change", "expected"), [("ALTER note DROP NOT NULL", [(1, "a"), (2, None)]), ("DROP note", [(1,), (2,)])])
def test_a_source_that_follows_its_other_side_reads_its_dead_letters_again(bare: Bare, db: psycopg.Connection, folder: Path, change: str, expected: list) -> None:
    (folder / "in.ndjson").write_text('{"id": 1, "note": "a"}\n{"id": 2}\n')
    db.execute(f"CREATE SOURCE t (id int, note text NOT NULL) WITH (connector = 'file', path = '{folder}/in.ndjson', format = 'json', follow = true)")
    until("the dead letter", lambda: letters(db))
    db.execute(f"ALTER TABLE t {change}")
    assert (rows(db, "t"), letters(db)) == (expected, [])


def test_a_large_table_with_a_key_gets_the_snapshot_that_it_needs(bare: Bare, db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int PRIMARY KEY) WITH (partitions = 1)")
    push(bare, *({"id": number % 3} for number in range(100_000)))
    forget(bare)
    bare.stop()
    spoil_records(bare)
    db = connect(bare.start())
    for name in "abc":
        db.execute(f"ALTER TABLE t ADD {name} int DEFAULT 1")
    assert rows(db, "t") == [(number, 1, 1, 1) for number in range(3)]
