"""An answer that exceeds the memory of queries is sorted on disk, and streams from there."""

import contextlib
import hashlib
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from testbed.cage import Caged
from testbed.postgres_client import connect
from testbed.support import until

ROWS = 100_000
NOTE = "repeat(md5(id::text), 30)"


def note(number: int) -> str:
    return hashlib.md5(str(number).encode()).hexdigest() * 30


@pytest.fixture
def caged(folder: Path) -> Iterator[Caged]:
    """Its queries may hold about 60 MB, and the rows have 100 MB."""
    with contextlib.closing(Caged(folder, "a", 256)) as node:
        node.start().wait_ready()
        yield node


def fill(session: psycopg.Connection, key: str) -> None:
    session.execute(f"CREATE TABLE notes (id int {key}, note text); SET statement_timeout = 0")
    for first in range(0, ROWS, 5000):
        session.execute(f"INSERT INTO notes SELECT id, {NOTE} FROM generate_series({first}, {first + 4999}) id")


@pytest.mark.seconds(20)
@pytest.mark.parametrize("key", ["", "PRIMARY KEY"], ids=["from the log", "from state"])
def test_a_sort_that_exceeds_memory_goes_to_disk(caged: Caged, key: str) -> None:
    expected = sorted(((number, note(number)) for number in range(ROWS)), key=lambda row: row[1], reverse=True)
    with connect(caged) as session:
        fill(session, key)
        assert session.execute("SELECT * FROM notes ORDER BY note DESC").fetchall() == expected
        assert session.execute("SELECT id FROM notes ORDER BY note DESC LIMIT 20000 OFFSET 50000").fetchall() == [row[:1] for row in expected[50_000:70_000]]
    assert caged.sql("SELECT id FROM notes WHERE id % 10 > 0 ORDER BY note DESC") == [{"id": number} for number, _ in expected if number % 10]
    descriptors = Path(f"/proc/{caged.process.pid}/fd")
    before = len(list(descriptors.iterdir()))
    with connect(caged) as session, session.transaction():
        for number in range(2):
            session.execute(f"DECLARE c{number} CURSOR FOR SELECT * FROM notes ORDER BY note DESC")
            assert session.execute(f"FETCH 3 FROM c{number}").fetchall() == expected[:3]
    until("the end of the cursors' files", lambda: len(list(descriptors.iterdir())) <= before)


@pytest.mark.seconds(5)
def test_few_rows_with_many_copies_go_to_disk(caged: Caged) -> None:
    with connect(caged) as session:
        session.execute(f"""CREATE TABLE numbers (id int PRIMARY KEY); INSERT INTO numbers SELECT generate_series(1, {ROWS})""")
        session.execute("CREATE MATERIALIZED VIEW rests AS SELECT id % 100 AS id FROM numbers")
        assert session.execute(f"SELECT {NOTE} FROM rests ORDER BY id").fetchall() == [(note(number * 100 // ROWS),) for number in range(ROWS)]
