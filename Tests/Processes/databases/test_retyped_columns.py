"""A new copy of a table removes no rows that it cannot replace."""

import pytest

from testbed.databases import behind, capture, copied, database, rows, same, status
from testbed.support import until

ALL = "SELECT id, price FROM {} ORDER BY id"
OLD = [(1, "150"), (2, "200"), (3, "250")]


def keeps_its_rows(node, name):
    def prices():
        return rows(node, f"SELECT id, price::text FROM {name} ORDER BY id")
    until("an error or a loss", lambda: "keeps its old" in str(status(node, name)) or len(prices()) < 3)
    assert prices() == OLD


@pytest.mark.parametrize("connector", ["postgres", "mysql"])
def test_rows_stay_until_the_source_has_the_new_type(bare, connector):
    sources = {"keyed": "id int PRIMARY KEY", "bag": "_row uuid PRIMARY KEY, id int", "lossy": "id int PRIMARY KEY"}
    with database(connector) as db:
        db.name_in(bare.start())
        for name, key in sources.items():
            db(f"CREATE TABLE {name} (id int {'PRIMARY KEY' * (name != 'bag')}, price bigint)", f"INSERT INTO {name} VALUES (1, 150), (2, 200), (3, 250)")
            if connector == "postgres":
                db(f"ALTER TABLE {name} REPLICA IDENTITY FULL")
            capture(bare, name, f"({key}, price bigint)", chunk_rows="2")
            same(bare, db, ALL.format(name))
        copied(bare, *sources)
        retype = "ALTER price TYPE" if connector == "postgres" else "MODIFY price"
        with behind(bare, "keyed"):
            for name in sources:
                db(f"ALTER TABLE {name} {retype} varchar(9)", f"UPDATE {name} SET price = 'free' WHERE id = 1")
        for name in sources:
            keeps_its_rows(bare, name)
        bare.kill()
        bare.start()
        for name in sources:
            keeps_its_rows(bare, name)
        for name in ("keyed", "bag"):
            bare.sql(f"ALTER TABLE {name} ALTER price TYPE text")
            same(bare, db, ALL.format(name))
        bare.sql("ALTER SOURCE lossy RESET")
        same(bare, db, "SELECT id FROM lossy WHERE id > 1 ORDER BY id", "SELECT id FROM lossy ORDER BY id")
        until("no error", lambda: not any(status(bare, name)["error"] for name in sources))


def test_a_polled_table_keeps_its_rows_too(bare):
    with database("postgres") as db:
        db.name_in(bare.start())
        db("CREATE TABLE t (id int PRIMARY KEY, price bigint, note text)", "INSERT INTO t VALUES (1, 150), (2, 200), (3, 250)")
        capture(bare, "t", "(id int PRIMARY KEY, price bigint)", cursor="id")
        same(bare, db, ALL.format("t"))
        db("ALTER TABLE t ALTER price TYPE text USING price || ' cents'")
        bare.sql("ALTER TABLE t ADD note text")
        keeps_its_rows(bare, "t")
        bare.sql("ALTER TABLE t ALTER price TYPE text")
        same(bare, db, ALL.format("t"))
