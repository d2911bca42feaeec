"""A staged release shows what its switch would give, whatever happens meanwhile."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import psycopg
import pytest
from test_releases import step
from test_sharing import rows

from testbed.postgres_client import connect
from testbed.support import Bare

KEYED = "CREATE TABLE c (id int NOT NULL, k int NOT NULL, PRIMARY KEY ({})); CREATE MATERIALIZED VIEW v AS SELECT id, k FROM c; GATE v UNCHANGED"


def differences(node: Bare) -> dict[str, tuple[int, int]]:
    return {found["name"]: (found["onlyOld"], found["onlyNew"]) for found in step(node, "diff")["relations"]}


def test_the_diff_of_another_key_has_the_present_rows(bare: Bare, db: psycopg.Connection) -> None:
    step(bare, "apply", KEYED.format("id"))
    db.execute("INSERT INTO c VALUES (1, 1), (2, 2)")
    step(bare, "stage", KEYED.format("k"))
    db.execute("UPDATE c SET k = 7 WHERE id = 1; DELETE FROM c WHERE id = 2")
    assert differences(bare) == {"c": (0, 0), "v": (0, 0)}
    assert rows(db, "staged.v") == [(1, 7)]


@pytest.mark.seconds(5)
def test_steady_writes_block_neither_the_diff_nor_the_gate_of_another_key(bare: Bare, db: psycopg.Connection) -> None:
    """Each write leaves the staged version with one row too many."""
    step(bare, "apply", KEYED.format("id"))
    db.execute("INSERT INTO c VALUES (1, 1)")
    step(bare, "stage", KEYED.format("k"))
    stop = threading.Event()

    def write() -> int:
        count = 0
        with connect(bare) as own:
            while not stop.is_set():
                # A statement that has waited for the switch may have to be run again.
                with suppress(psycopg.errors.SerializationFailure):
                    count += own.execute("UPDATE c SET k = k + 1").rowcount
        return count

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            assert differences(bare) == {"c": (0, 0), "v": (0, 0)}
            assert step(bare, "switch")["result"] == "switched"
        finally:
            stop.set()
    assert rows(db, "v") == [(1, 1 + writer.result())]


@pytest.mark.parametrize(("action", "schema"), [("stage", "staged"), ("apply", "previous")])
def test_the_other_version_is_there_when_an_erasure_returns(bare: Bare, db: psycopg.Connection, action: str, schema: str) -> None:
    text = "CREATE TABLE t (id int); CREATE MATERIALIZED VIEW v AS SELECT id FROM t WHERE id > {}"
    step(bare, "apply", text.format(0))
    step(bare, action, text.format(-1))
    db.execute("INSERT INTO t VALUES (1), (2), (3)")
    for erased, left in ((1, [(2,), (3,)]), (2, [(3,)])):
        db.execute(f"ERASE FROM t WHERE id = {erased} CONFIRM")
        assert rows(db, f"{schema}.v") == left


def test_each_step_of_a_release_takes_the_consent_of_its_session(db: psycopg.Connection) -> None:
    db.prepare_threshold = 0
    db.execute("APPLY RELEASE 'CREATE TABLE t (a int, b int)'")
    db.execute("STAGE RELEASE 'CREATE TABLE t (a int)'")
    wider = "APPLY RELEASE 'CREATE TABLE t (a int, b int, c int)'"
    for statement, effect, after in (("SWITCH RELEASE", "drop:t.b", wider), ("ROLLBACK RELEASE", "drop:t.b,drop:t.c", "INSERT INTO t VALUES (1)"),
                                     ("APPLY RELEASE 'CREATE TABLE t (a int) WITH (retention = ''1 day'')'", "retention:t", "SELECT")):
        with pytest.raises(psycopg.Error) as refusal:
            db.execute(statement)
        assert f"'{effect}'" in refusal.value.diag.message_hint
        for own in (f"SET accept = '{effect}'", statement, "RESET accept", after):
            db.execute(own)
    assert rows(db, "t") == [(1,)]
