"""`VERIFY` compares sources and sinks with their tables in real databases."""

import os
import random
import re
import time
from collections.abc import Iterator

import pytest
from tally import Tally

from testbed.databases import Database, behind, capture, copied, database, same, status, writing
from testbed.support import Bare, until


@pytest.fixture(params=["postgres", "mysql"])
def shop(request: pytest.FixtureRequest, bare: Bare) -> Iterator[Database]:
    """Its table `t` goes through the source `t` and the sink `back` into its table `u`."""
    with database(request.param) as db:
        db(f"CREATE TABLE t (id int PRIMARY KEY, n int, note text, price decimal(8,2), at timestamp(3) NULL, raw {'blob' if db.connector == 'mysql' else 'bytea'})",
           f"INSERT INTO t SELECT n, 0, CASE WHEN n % 2 = 0 THEN 'é😀' END, n / 4.0, TIMESTAMP '2026-01-01 10:00:00.5', 'ab' FROM {db.series(1, 5000)}")
        db.name_in(bare.start())
        capture(bare, "t")
        bare.sql("CREATE SINK back FROM t WITH (connection = 'shop', table = 'u')")
        same(bare, db, "SELECT count(*) FROM t")
        copied(bare, "t")
        until("the sink's table", lambda: db("SELECT 1 FROM information_schema.tables WHERE table_name = 'u'"))
        yield db


def results(node: Bare, names: str = "") -> dict[str, str]:
    return {row["view"]: row["result"] for row in node.sql(f"VERIFY {names}")}


def change_unseen(db: Database) -> None:
    """Changes the row 7 of `t`, so that neither the log nor the catalogue's versions tell it."""
    if db.connector == "mysql":
        db.another()("SET sql_log_bin = 0", "UPDATE t SET n = 1 WHERE id = 7")
    else:
        db("UPDATE pg_class SET relpersistence = 'u' WHERE relname = 't'; UPDATE t SET n = 1 WHERE id = 7;"
           "UPDATE pg_class SET relpersistence = 'p' WHERE relname = 't'")


@pytest.mark.seconds(20)
def test_it_names_the_keys_and_repairs_them(bare: Bare, shop: Database) -> None:
    assert results(bare) == {"t": "equal", "back": "equal"}
    change_unseen(shop)
    shop("UPDATE u SET note = '' WHERE id = 1", "DELETE FROM u WHERE id = 2", "INSERT INTO u (id) VALUES (0)")
    found = bare.sql("VERIFY")
    assert [(row["view"], row["key"], bool(row["served"]), bool(row["computed"])) for row in found] == [
        ("t", "id = 7", True, True), ("back", "id = 0", False, True), ("back", "id = 1", True, True), ("back", "id = 2", True, False)]
    assert all(int(re.search(r"(\d+) rows were read", row["note"])[1]) < 1000 for row in found)
    assert bare.sql("SELECT differing_rows FROM dataprism.verifications WHERE name = 'back'") == [{"differing_rows": 4}]
    assert bare.command("verify", "t", "back", "--repair").count("rows were repaired") == 2
    for name in "tu":
        same(bare, shop, f"SELECT id, n, note FROM {name} ORDER BY id", "SELECT id, n, note FROM t ORDER BY id")


def test_a_dropped_column_and_the_json_value_null(bare: Bare) -> None:
    with database("postgres") as db:
        db("CREATE TABLE t (gone int, id int PRIMARY KEY, n int, doc jsonb)", "INSERT INTO t VALUES (1, 6, 0, NULL), (1, 7, 0, 'null')")
        db.name_in(bare.start())
        capture(bare, "t")
        query = "SELECT id, n, jsonb_typeof(doc) FROM t ORDER BY id"
        same(bare, db, query)
        db("ALTER TABLE t DROP gone", "INSERT INTO t VALUES (8, 0, 'null')")
        same(bare, db, query)
        change_unseen(db)
        assert [(row["result"], row["key"]) for row in bare.sql("VERIFY t WITH REPAIR")] == [("equal", "id = 7")]
        same(bare, db, query)


@pytest.mark.seconds(120)
def test_writes_raise_no_alarm(bare: Bare, shop: Database) -> None:
    began, written = time.monotonic(), 0

    def step(session: Database, dice: random.Random) -> None:
        """Keeps up 2,000 changed rows a second. One row changes back and forth all the time."""
        nonlocal written
        due = int((time.monotonic() - began) * 2000) - written
        some = [1, *dice.sample(range(2, 5001), max(0, min(due, 1000)))]
        session(f"UPDATE t SET n = 1 - n WHERE id IN ({', '.join(map(str, some))})")
        written += len(some)
    with writing(shop, step, pause=0.01):
        for _ in range(int(os.environ.get("TEST_VERIFICATIONS", "3"))):
            assert results(bare) == {"t": "equal", "back": "equal"}
    print(f"{written / (time.monotonic() - began):.0f} writes a second")


@pytest.mark.seconds(300)
def test_one_row_of_many_moves_few_bytes(bare: Bare) -> None:
    count = int(os.environ.get("TEST_ROWS", "500000"))
    with database("postgres", autovacuum="off") as db, Tally(db.port) as tally:
        db("CREATE TABLE t (id int, n int, note text)", f"INSERT INTO t SELECT n, 0, 'the note of the row ' || n FROM {db.series(1, count)}",
           "ALTER TABLE t ADD PRIMARY KEY (id)")
        [(size,)] = db("SELECT sum(length(concat_ws(' ', id, n, note)) + 1) FROM t")
        db.name_in(bare.start(), port=str(tally.port), verify="false")
        capture(bare, "t")
        bare.sql("CREATE SINK back FROM t WITH (connection = 'shop', table = 'u')")
        # One batch may have most rows, so the bytes show the progress.
        def has_all() -> bool:
            return (status(bare, "back")["records"] or 0) >= count
        while not has_all():
            until("more rows on their way", lambda before=tally.bytes: has_all() or tally.bytes >= before + size // 50)
        copied(bare, "t")
        change_unseen(db)
        db("UPDATE u SET n = 5 WHERE id = 9")
        for name, key in (("t", "id = 7"), ("back", "id = 9")):
            # The capture's own sessions go on asking for the catalogue, whose bytes would grow with the time.
            tally.restart()
            began = time.monotonic()
            [found] = bare.sql(f"VERIFY {name} WITH REPAIR", timeout=1200)
            print(f"{name}: {tally.bytes} of {size} bytes, in {time.monotonic() - began:.0f} s")
            assert (found["result"], found["key"], found["rows"]) == ("equal", key, count) and tally.bytes <= size * 0.02
        assert db("SELECT n FROM u WHERE id IN (7, 9) ORDER BY id") == [(1,), (0,)]


@pytest.mark.seconds(70)
def test_the_background_needs_no_setting(bare: Bare) -> None:
    with database("postgres") as db:
        db("CREATE TABLE t (id int PRIMARY KEY, n int)", "INSERT INTO t VALUES (7, 0)")
        db.name_in(bare.start())
        capture(bare, "t")
        same(bare, db, "TABLE t")
        change_unseen(db)
        until("the metric", lambda: b'verify_differing_rows{view="t"} 2' in bare.request("GET", "/metrics")[2])


def test_other_inputs_and_the_background(bare: Bare, shop: Database) -> None:
    bare.sql("""CREATE VIEW few AS SELECT * FROM t WHERE id < 9; CREATE SINK few_out FROM few WITH (connection = 'shop', table = 'few');
                CREATE MATERIALIZED VIEW sums AS SELECT note, sum(price) AS total, min(id) > 1 AS late, ARRAY[min(id)] AS ids, avg(id::float8) / 7 AS mean,
                    jsonb_build_object('n', count(*)) AS document FROM t GROUP BY note;
                CREATE SINK sums_out FROM sums WITH (connection = 'shop', table = 'sums');
                CREATE SOURCE polled WITH (connection = 'shop', table = 't', cursor = 'id', overlap = '0', interval = '100 milliseconds')""")
    until("results", lambda: results(bare, "few_out, sums_out, polled") == {"few_out": "unchecked", "sums_out": "equal", "polled": "equal"})
    with behind(bare, "t"):
        assert [(row["result"], row["note"]) for row in bare.sql("VERIFY t")] == [("unchecked", "it is paused")]
    shop("DELETE FROM t WHERE id = 5")
    assert results(bare, "polled WITH REPAIR") == {"polled": "equal"}
    assert bare.sql("SELECT id FROM polled WHERE id = 5") == []
    bare.sql("CREATE TABLE more (id int PRIMARY KEY); INSERT INTO more VALUES (-1); "
             "CREATE SINK beside FROM more WITH (connection = 'shop', table = 'u', take_over = true)")
    assert results(bare, "beside, back WITH REPAIR") == {"beside": "equal", "back": "equal"}
    assert shop("SELECT count(*) FROM u") == [(5000,)]
    bare.sql("DROP SOURCE polled")
    bare.kill()
    shop("DELETE FROM u WHERE id = 6")
    bare.extra = ["--verify-interval", "1"]
    bare.start()
    until("a finding", lambda: bare.sql("SELECT keys FROM dataprism.verifications WHERE name = 'back'") == [{"keys": ["id = 6"]}])
