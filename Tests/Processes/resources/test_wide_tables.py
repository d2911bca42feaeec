"""A table with the most columns that it may have takes the same statements as a narrow one."""

import psycopg
import pytest

COLUMNS = [f"c{number}" for number in range(1, 1600)]


@pytest.mark.parametrize("key", ["", "PRIMARY KEY"])
def test_the_widest_table_is_written_and_renamed(db: psycopg.Connection, key: str) -> None:
    db.execute(f"CREATE TABLE t (id int {key}, {', '.join(f'{name} int' for name in COLUMNS)})")
    db.execute("CREATE MATERIALIZED VIEW v AS SELECT * FROM t")
    db.execute("INSERT INTO t (id) VALUES (1), (2)")
    assert db.execute("UPDATE t SET c1 = 5 WHERE id = 1 RETURNING *").fetchall() == [(1, 5, *[None] * 1598)]
    db.execute(f"UPDATE t SET {', '.join(f'{name} = coalesce({name}, 0) + 1' for name in COLUMNS)}")
    db.execute("DELETE FROM t WHERE id = 2")
    db.execute("ALTER TABLE t RENAME c1 TO first")
    assert db.execute("SELECT first, c1599 FROM t").fetchall() == db.execute("SELECT c1, c1599 FROM v").fetchall() == [(6, 1)]
    with pytest.raises(psycopg.errors.TooManyColumns):
        db.execute("SELECT *, 1 FROM t")
