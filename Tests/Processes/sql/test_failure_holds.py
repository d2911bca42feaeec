"""Failed rows in steps whose results are final, and failures that hold a whole view. The other steps are in `test_failed_rows.py`."""

import psycopg
import pytest
from outputs import in_files

from testbed.admin import order
from testbed.node import binary
from testbed.postgres_client import connect
from testbed.support import run, until

pytestmark = pytest.mark.seconds(10)

REFUSED = psycopg.errors.ObjectNotInPrerequisiteState
EVENTS = "CREATE TABLE events (k int, n text, at timestamp) WITH (event_time = 'at', lateness = '0 seconds', partitions = 1)"


def rows(db, query):
    return sorted(db.execute(query).fetchall(), key=repr)


def send(db, *events):
    """Each event has a key, a text, and its second."""
    values = ", ".join(f"({k}, '{n}', timestamp '2020-01-01' + INTERVAL '{second} seconds')" for k, n, second in events)
    db.execute(f"INSERT INTO events VALUES {values}")


def error_of(db, view):
    return rows(db, f"SELECT error FROM dataprism.views WHERE schema = 'public' AND name = '{view}'")[0][0]


def restarted(bare, workers):
    bare.kill()
    bare.workers = workers
    return connect(bare.start())


def verified(bare):
    return {row["result"] for row in bare.sql("VERIFY")} == {"equal"}


RISES = """SELECT k, low, high FROM {} MATCH_RECOGNIZE (PARTITION BY k ORDER BY at MEASURES a.n::int AS low, b.n::int AS high
    PATTERN (a b) DEFINE b AS {})"""
PATTERNS = {
    "in a sub-query": RISES.format("(SELECT k, n::int AS n, at FROM events) e", "n > PREV(n)"),
    "in another view": RISES.format("numbers", "n > PREV(n)"),
    "in DEFINE": RISES.format("events", "n::int > PREV(n)::int"),
}


@pytest.mark.parametrize("query", PATTERNS.values(), ids=PATTERNS)
def test_a_failed_row_stops_its_key_of_a_pattern(bare, db, folder, query):
    db.execute(EVENTS)
    db.execute("CREATE MATERIALIZED VIEW numbers AS SELECT k, n::int AS n, at FROM events")
    db.execute(f"CREATE MATERIALIZED VIEW rises AS {query}")
    db.execute(f"CREATE SINK out FROM rises WITH (connector = 'file', path = '{folder}', interval = '100 milliseconds')")
    # The key 1 has 1, 2, 5, x, 6, 7, 8. Without x, its pairs would be (1, 2), (5, 6) and (7, 8). With x = 9, they are (1, 2), (5, 9) and (6, 7).
    send(db, (1, 1, 1), (1, 2, 2), (1, 5, 3), (1, "x", 4), (2, 1, 4), (1, 6, 5), (2, 3, 5), (9, 0, 6))
    order(bare, "snapshots/create")
    db = restarted(bare, workers=3)
    send(db, (1, 7, 7), (1, 8, 8), (2, 4, 8), (2, 5, 9), (9, 0, 10))
    db.execute(f"CREATE MATERIALIZED VIEW later AS {query}")
    known = [(1, 1, 2), (2, 1, 3), (2, 4, 5)]
    assert rows(db, "TABLE rises") == rows(db, "TABLE later") == known
    assert verified(bare)
    assert ".dead" in error_of(db, "rises")
    db.execute("UPDATE events SET n = '9' WHERE n = 'x'")
    whole = sorted([*known, (1, 5, 9), (1, 6, 7)])
    assert (rows(db, "TABLE rises"), error_of(db, "rises")) == (whole, None)
    # The sink has never had to take a match back.
    until("the corrected matches", lambda: len(in_files(folder, "out")) >= len(whole))
    assert sorted(tuple(row.values()) for row in in_files(folder, "out")) == whole


BALANCE = '''
from typing import NamedTuple
from dataprism import *

class Total(NamedTuple):
    total: int

@processor
class Balance:
    total = 0

    def process(self, context: Context[Total], n: str) -> None:
        self.total += int(n)
        context.emit(Total(self.total))
'''


def test_a_failed_row_stops_its_key_of_a_processor(bare, folder):
    (folder / "plugins").mkdir()
    (folder / "plugins" / "balance.py").write_text(BALANCE)
    bare.extra = ["--plugins", str(folder / "plugins"), "--python-timeout", "100"]
    db = connect(bare.start())
    db.execute(EVENTS)
    own = "SELECT k, total FROM balance(events PARTITION BY k, at, n)"
    db.execute(f"CREATE MATERIALIZED VIEW own AS {own}")
    db.execute("CREATE MATERIALIZED VIEW before AS SELECT k, total FROM balance((SELECT k, at, n::int::text AS n FROM events) PARTITION BY k, at, n)")
    db.execute(f"CREATE MATERIALIZED VIEW going_on WITH (partial = true) AS {own}")
    # The key 3 has more rows of one time than a call takes, and only the last of them fails.
    many = "INSERT INTO events SELECT 3, CASE n WHEN 9000 THEN 'x' ELSE '0' END, '2020-01-01' FROM generate_series(1, 9000) n ORDER BY n"
    db.execute(many)
    send(db, (1, 1, 1), (2, 1, 1), (1, "x", 2), (1, 4, 3), (2, 2, 3), (9, 0, 4))
    assert rows(db, "TABLE own") == rows(db, "TABLE before") == [(1, 1), (2, 1), (2, 3)]
    assert rows(db, "SELECT * FROM going_on WHERE k < 3") == [(1, 1), (1, 5), (2, 1), (2, 3)]
    db.execute("UPDATE events SET n = '2' WHERE n = 'x' AND k = 1")
    assert rows(db, "TABLE own") == rows(db, "TABLE before") == [(1, 1), (1, 3), (1, 7), (2, 1), (2, 3)]


@pytest.mark.parametrize("kind", ["", "LEFT"])
def test_a_failed_version_holds_back_the_rows_that_would_get_it(bare, db, kind):
    db.execute(EVENTS)
    db.execute("CREATE TABLE orders (id int, k int, at timestamp) WITH (event_time = 'at', lateness = '0 seconds', partitions = 1)")
    db.execute("CREATE MATERIALIZED VIEW rates AS SELECT k, n::int AS rate, at FROM events")
    db.execute(f"CREATE MATERIALIZED VIEW priced AS SELECT id, rate FROM orders o {kind} JOIN rates FOR SYSTEM_TIME AS OF o.at AS r ON o.k = r.k")
    # The rate of the key 1 is 10 from second 10 on, unknown from 20 on, and 30 from 30 on. Each order's id is its second.
    send(db, (1, 10, 10), (2, 7, 10), (1, "x", 20), (1, 30, 30), (9, 0, 100))
    db.execute("""INSERT INTO orders SELECT id, k, timestamp '2020-01-01' + id * INTERVAL '1 second'
        FROM (VALUES (5, 1), (15, 1), (20, 1), (25, 1), (26, 2), (35, 1)) o (id, k) ORDER BY id""")
    known = [(15, 10), (26, 7), (35, 30)] + ([(5, None)] if kind else [])
    assert rows(db, "TABLE priced") == known
    assert "rates.dead" in error_of(db, "priced") and verified(bare)
    db.execute("UPDATE events SET n = '20' WHERE n = 'x'")
    assert rows(db, "TABLE priced") == sorted([*known, (20, 20), (25, 20)], key=repr)


def test_windows_wait_for_a_row_whose_time_is_unknown(bare, db, folder):
    """A failed row may prolong a session, so nothing tells in which minute that session ends."""
    db.execute(EVENTS)
    db.execute("""CREATE MATERIALIZED VIEW sessions AS SELECT k, window_end AS ended, count(*) AS size
        FROM session((SELECT * FROM events WHERE n::int > 0) PARTITION BY k, at, INTERVAL '10 seconds') GROUP BY k, window_start, window_end
        EMIT ON WINDOW CLOSE""")
    db.execute("""CREATE MATERIALIZED VIEW minutes AS SELECT extract(minute FROM window_start)::int AS minute, window_end, sum(size)::int AS size
        FROM tumble(sessions, ended, INTERVAL '1 minute') GROUP BY window_start, window_end EMIT ON WINDOW CLOSE""")
    db.execute(f"CREATE SINK out FROM minutes WITH (connector = 'file', path = '{folder}', interval = '100 milliseconds')")
    # The session of the key 1 ends at second 55 without x, and at 62 with it. That of the key 2 ends at 11.
    send(db, (2, 1, 1), (1, 1, 45), (1, "x", 52), (9, 1, 600))
    with pytest.raises(REFUSED, match=r'"minutes" is held back.*sessions\.dead.*partial = true'):
        db.execute("TABLE minutes")
    until("the sink waits", lambda: "sessions.dead" in str(rows(db, "SELECT * FROM dataprism.sinks")))
    until("the cause", lambda: "sessions.dead" in str(bare.sql("EXPLAIN WHY out")))
    db = restarted(bare, workers=1)
    with pytest.raises(REFUSED, match="is held back"):
        db.execute("TABLE minutes")
    db.execute("UPDATE events SET n = '1' WHERE n = 'x'")
    assert rows(db, "SELECT minute, size FROM minutes") == [(0, 1), (1, 2)]
    until("the corrected windows", lambda: len(in_files(folder, "out")) >= 2)
    assert sorted((row["minute"], row["size"]) for row in in_files(folder, "out")) == [(0, 1), (1, 2)]


ITEMS = """CREATE TABLE items (id int PRIMARY KEY, k int, n int, x float8, span interval, code text);
    INSERT INTO items VALUES (1, 1, 1, 1e308, '2000000000 days', '1'), (2, 2, 1, 1, '1 day', '1')"""
# With this row, each of the following queries fails in PostgreSQL.
BAD_ITEM = "INSERT INTO items VALUES (3, 1, 0, 1e308, '2000000000 days', '1')"
UNTRACED = {
    "recursion": "WITH RECURSIVE r (k) AS (SELECT 0 UNION SELECT id / n FROM r JOIN items ON id = r.k + 1) SELECT k FROM r",
    "ntile": "SELECT id AS k, ntile(n) OVER (PARTITION BY id) AS value FROM items",
    "nth_value": "SELECT id AS k, nth_value(k, n) OVER (ORDER BY id) AS value FROM items",
    "frame": "SELECT id AS k, sum(x) OVER (PARTITION BY k) AS value FROM items",
    "doubles": "SELECT k, sum(x) AS value FROM items GROUP BY 1",
    "intervals": "SELECT k, sum(span) AS value FROM items GROUP BY 1",
}


def test_a_view_is_held_while_a_step_has_failed_by_itself(bare, db, postgres):
    queries = {}
    for name, query in UNTRACED.items():
        queries[f"{name}_own"] = f"SELECT count(*), max(r::text) FROM ({query}) r"
        queries[f"{name}_other"] = f"SELECT id FROM generate_series(1, 4) id WHERE NOT EXISTS (SELECT FROM {name} WHERE k = id)"
    with psycopg.connect(postgres, autocommit=True) as oracle:
        def both(statement):
            db.execute(statement)
            oracle.execute(statement)

        def differing():
            return [name for name, query in queries.items() if rows(db, f"TABLE {name}") != rows(oracle, query)]

        both(ITEMS)
        for name, query in UNTRACED.items():
            db.execute(f"CREATE MATERIALIZED VIEW {name} AS {query}")
            oracle.execute(f"CREATE VIEW {name} AS {query}")
        for name, query in queries.items():
            db.execute(f"CREATE MATERIALIZED VIEW {name} AS {query}")
        assert differing() == []
        both(BAD_ITEM)
        db.execute("CREATE MATERIALIZED VIEW later AS SELECT count(*) FROM doubles; CREATE MATERIALIZED VIEW behind AS TABLE doubles_other")
        for name, query in UNTRACED.items():
            with pytest.raises(psycopg.DataError):
                oracle.execute(query)
            for view, letters in (f"{name}_own", f"{name}_own.dead"), (f"{name}_other", f"{name}.dead"):
                with pytest.raises(REFUSED, match=letters):
                    db.execute(f"TABLE {view}")
                assert letters in error_of(db, view) and rows(db, f"TABLE {letters}")
            with pytest.raises(REFUSED, match=f"{name}.dead"):
                db.execute(queries[f"{name}_other"])
        for statement in "TABLE later", "TABLE behind", "SELECT * FROM behind WHERE id = 3", "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE later":
            with pytest.raises(psycopg.Error, match="doubles.dead"):
                db.execute(statement)
        db.execute("ROLLBACK")
        with pytest.raises(psycopg.Error, match="doubles.dead"):
            next(db.cursor().stream("SUBSCRIBE later"))
        # The views in which the rows have failed only lack these rows, and go on.
        assert (rows(db, "TABLE doubles"), rows(db, "TABLE recursion")) == ([(2, 1.0)], [(0,), (1,), (2,)])
        both("UPDATE items SET n = 1, x = -1e308, span = '-1 day' WHERE id = 3")
        assert (differing(), rows(db, "TABLE later")) == ([], [(2,)])


def test_all_nodes_of_a_cluster_hold_a_view(cluster):
    first, second = cluster.start(2)
    first.sql(f"{ITEMS}; CREATE MATERIALIZED VIEW v AS SELECT count(value) FROM ({UNTRACED['frame']}) s")
    for node, other in (first, second), (second, first):
        db = connect(node)
        db.execute(BAD_ITEM)
        with pytest.raises(REFUSED, match=r"v\.dead"):
            db.execute("TABLE v")
        until("the other node", lambda other=other: "v.dead" in str(other.sql("SELECT error FROM dataprism.views")))
        db.execute("DELETE FROM items WHERE id = 3")
        assert rows(db, "TABLE v") == [(2,)]


def test_other_dead_letters_do_not_hold_a_view_whose_sums_can_overflow(db):
    db.execute(ITEMS)
    db.execute("""CREATE MATERIALIZED VIEW v AS SELECT id, total FROM generate_series(1, 3) id
        LEFT JOIN (SELECT k, sum(code::float8) AS total FROM items GROUP BY 1) s ON k = id""")
    db.execute("UPDATE items SET code = 'x' WHERE id = 1")
    assert rows(db, "TABLE v") == [(2, 1.0), (3, None)]


def test_a_release_that_corrects_a_held_view_can_be_compared(bare, db):
    view = "CREATE MATERIALIZED VIEW v AS SELECT count(total) FROM (SELECT sum({}) AS total FROM items GROUP BY k) s"
    db.execute(f"{ITEMS}; {BAD_ITEM}; {view.format('x')}")
    until("the cause", lambda: "v.dead" in str(bare.sql("EXPLAIN WHY v")))
    db.execute(f"STAGE RELEASE $${view.format('x / 4')}$$")
    findings = [finding for _, finding, _, _ in db.execute("DIFF RELEASE")]
    assert findings and "not compared" not in findings
    db.execute("SWITCH RELEASE")
    assert rows(db, "TABLE v") == [(2,)]


def test_a_case_cannot_expect_the_rows_of_a_held_view(folder):
    (folder / "sums.sql").write_text("""CREATE TABLE t (k int, x float8);
        CREATE MATERIALIZED VIEW v AS SELECT count(total) FROM (SELECT sum(x) AS total FROM t GROUP BY k) s;""")
    (folder / "sums.test").write_text("""case a sum overflows
  given t
    | k | x     |
    | 1 | 1e308 |
    | 1 | 1e308 |
  expect v
    | count |
    | 0     |
""")
    code, text = run(binary(), "test", folder / "sums.sql")
    assert code != 0 and '"v" is held back' in text


def test_a_sink_of_a_plain_view_waits(db, folder):
    db.execute(ITEMS)
    db.execute(BAD_ITEM)
    db.execute(f"CREATE VIEW groups AS SELECT count(value) FROM ({UNTRACED['doubles']}) s")
    db.execute(f"CREATE SINK out FROM groups WITH (connector = 'file', path = '{folder}', interval = '100 milliseconds')")
    until("the sink waits", lambda: "out.dead" in str(rows(db, "SELECT * FROM dataprism.sinks")))
    db.execute("DELETE FROM items WHERE id = 3")
    assert until("the count", lambda: in_files(folder, "out")) == [{"count": 2}]


def test_a_view_is_held_for_failed_rows_whose_records_are_deleted(bare, db):
    db.execute("CREATE TABLE t (k int, n text) WITH (retention = '1 second')")
    db.execute("CREATE MATERIALIZED VIEW amounts AS SELECT k, n::int AS amount FROM t")
    totals = "SELECT k, sum(amount) FROM amounts GROUP BY 1"
    db.execute(f"CREATE MATERIALIZED VIEW early AS {totals}")
    db.execute("INSERT INTO t VALUES (1, '1'), (1, 'x'), (2, '2')")
    until("the retention", lambda: order(bare, "snapshots/create") and rows(db, "SELECT oldest_age FROM dataprism.sources") == [(None,)])
    db.execute(f"CREATE MATERIALIZED VIEW late AS {totals}; CREATE MATERIALIZED VIEW copy AS TABLE amounts")
    assert (rows(db, "TABLE early"), rows(db, "TABLE copy")) == ([(2, 2)], [(1, 1), (2, 2)])
    with pytest.raises(REFUSED, match=r"amounts\.dead.*partial = true"):
        db.execute("TABLE late")
    # The record cannot be corrected any more, so this is the way out.
    db.execute(f"CREATE OR REPLACE MATERIALIZED VIEW late WITH (partial = true) AS {totals}")
    assert rows(db, "TABLE late") == [(1, 1), (2, 2)]


@pytest.mark.parametrize("is_replayed", [False, True], ids=["kept", "replayed"])
def test_a_query_of_the_past_minds_the_failed_rows_of_that_time(bare, db, is_replayed):
    def after(statement):
        db.execute(statement)
        return rows(db, "SELECT now()::text")[0][0]

    db.execute(ITEMS)
    db.execute("CREATE MATERIALIZED VIEW codes AS SELECT id, code::int FROM items; CREATE MATERIALIZED VIEW copy AS TABLE codes")
    good = after(f"CREATE MATERIALIZED VIEW groups AS SELECT count(value) FROM ({UNTRACED['doubles']}) s")
    db.execute(BAD_ITEM)
    db.execute("UPDATE items SET code = 'x' WHERE id = 2")
    order(bare, "snapshots/create")
    failed = after("UPDATE items SET n = 5 WHERE id = 1")
    corrected = after("UPDATE items SET code = '2', x = 1")
    db.execute("UPDATE items SET code = 'y', x = 1e308")
    if is_replayed:
        order(bare, "snapshots/create")
        db = restarted(bare, workers=3)
    missing = "SELECT id FROM generate_series(1, 4) id EXCEPT SELECT id FROM copy"
    for time, ids in (good, [(3,), (4,)]), (corrected, [(4,)]):
        db.execute(f"SET as_of = '{time}'")
        assert (rows(db, missing), rows(db, "TABLE groups")) == (ids, [(2,)])
    db.execute(f"SET as_of = '{failed}'")
    assert rows(db, "TABLE copy") == [(1, 1), (3, 1)]
    for query, letters in (missing, "codes.dead"), ("TABLE groups", "groups.dead"):
        with pytest.raises(psycopg.Error, match=letters):
            db.execute(query)


def test_a_query_reads_rows_and_dead_letters_at_one_epoch(db):
    """A transaction keeps its epoch, while the dead letters come and go."""
    other = psycopg.connect(db.info.dsn, autocommit=True)
    db.execute(ITEMS)
    db.execute("CREATE MATERIALIZED VIEW codes AS SELECT id, code::int FROM items")
    missing = "SELECT id FROM generate_series(1, 3) id EXCEPT SELECT id FROM codes"
    db.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE codes")
    other.execute("UPDATE items SET code = 'x' WHERE id = 2")
    assert rows(other, "SELECT count(*) FROM codes.dead") == [(1,)]
    assert rows(db, missing) == [(3,)]
    db.execute("COMMIT")
    until("the failed row", lambda: rows(db, "TABLE codes.dead"))
    db.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE codes")
    other.execute("UPDATE items SET code = '2' WHERE id = 2")
    assert rows(other, missing) == [(3,)]
    with pytest.raises(REFUSED, match="codes.dead"):
        db.execute(missing)
    other.close()


@pytest.mark.parametrize("statement", ["EXPLAIN WHY v", "EXPLAIN STOP v"])
def test_a_diagnosis_can_be_prepared(db, statement):
    db.execute("CREATE TABLE t (a int); CREATE MATERIALIZED VIEW v AS TABLE t")
    columns = [[column.name for column in db.execute(statement, prepare=is_prepared).description] for is_prepared in (False, True, True)]
    assert "finding" in columns[0] or "outcome" in columns[0]
    assert columns[0] == columns[1] == columns[2]
