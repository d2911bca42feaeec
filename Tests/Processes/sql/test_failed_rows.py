"""A row that fails in a view is unknown, not absent. `FailedRowOracleTests` checks the same with random views."""

import re
from urllib.parse import unquote

import psycopg
import pytest
from outputs import folded, in_files

from testbed.node import binary
from testbed.support import succeed, until

pytestmark = pytest.mark.seconds(10)

TABLES = """CREATE TABLE users (id int PRIMARY KEY); CREATE TABLE notes (id int PRIMARY KEY, user_id int, n text, tags jsonb);
    INSERT INTO users VALUES (1), (2), (3), (4)"""
# The second note cannot be read. User 4 has no note.
NOTES = """INSERT INTO notes VALUES (1, 1, '5', '["a"]'), (2, 2, 'many', '"a"'), (3, 2, '0', '[]'), (4, 3, '0', '[]')"""
POSITIVE = "FROM notes WHERE n::int > 0"
# For each query, the rows that it shows while that note has failed.
KNOWN = {
    f"SELECT id FROM users u WHERE NOT EXISTS (SELECT {POSITIVE} AND user_id = u.id)": [(3,), (4,)],
    f"SELECT id FROM users WHERE id NOT IN (SELECT user_id {POSITIVE})": [(3,), (4,)],
    f"SELECT id FROM users EXCEPT SELECT user_id {POSITIVE}": [(3,), (4,)],
    f"SELECT id FROM users EXCEPT ALL SELECT user_id {POSITIVE}": [(3,), (4,)],
    f"SELECT id FROM users INTERSECT SELECT user_id {POSITIVE}": [(1,)],
    f"SELECT id FROM users WHERE id > ALL (SELECT user_id {POSITIVE})": [],
    "SELECT id FROM users u WHERE NOT EXISTS (SELECT FROM notes, jsonb_array_elements_text(tags) t WHERE user_id = u.id AND t = 'a')": [(3,), (4,)],
    "SELECT u.id, o.id AS note FROM users u LEFT JOIN notes o ON user_id = u.id AND n::int > 0": [(1, 1), (3, None), (4, None)],
    "SELECT u.id, o.id AS note FROM users u LEFT JOIN notes o ON user_id = u.id AND n::int * u.id > 0": [(1, 1), (3, None), (4, None)],
    "SELECT u.id FROM users u LEFT JOIN notes o ON n::int = u.id + 4": [(1,)],
    f"SELECT id, (SELECT count(*) {POSITIVE} AND user_id = u.id) FROM users u": [(1, 1), (3, 0), (4, 0)],
    f"SELECT count(*) {POSITIVE}": [],
    "SELECT user_id, sum(n::int) FROM notes GROUP BY 1": [(1, 5), (3, 0)],
    "SELECT user_id + 1, sum(n::int) FROM notes GROUP BY 1": [(2, 5), (4, 0)],
    "SELECT user_id FROM notes GROUP BY 1 HAVING sum(n::int) = 0": [(3,)],
    "SELECT n::int, count(*) FROM notes GROUP BY 1": [],
    "SELECT DISTINCT n::int FROM notes": [(0,), (5,)],
    "SELECT DISTINCT ON (user_id) user_id, id FROM notes ORDER BY user_id, n::int DESC": [(1, 1), (3, 4)],
    "SELECT id, n::int, row_number() OVER (ORDER BY id) FROM notes": [(1, 5, 1)],
    "SELECT * FROM (SELECT id, n::int, row_number() OVER (ORDER BY id) AS place FROM notes) r WHERE place <= 3": [(1, 5, 1)],
    "SELECT id, sum(n::int) OVER (ORDER BY id) FROM notes": [(1, 5)],
    "SELECT id, lag(n::int) OVER (ORDER BY id) FROM notes": [(1, None), (4, 0)],
    "SELECT id FROM notes WHERE n::int >= 0 ORDER BY id LIMIT 2": [(1,)],
    "SELECT id FROM notes ORDER BY n::int, id LIMIT 3": [(3,), (4,)],
    "SELECT u.id, o.id AS note FROM users u ASOF JOIN (SELECT * FROM notes WHERE n::int >= 0) o ON u.id >= o.id": [(1, 1), (3, 3), (4, 4)],
    "SELECT id FROM users u WHERE NOT EXISTS (SELECT FROM amounts a WHERE user_id = u.id AND amount > 0)": [(3,), (4,)],
    "SELECT id, total FROM users LEFT JOIN totals ON user_id = id": [(1, 5), (3, 0), (4, None)],
}
CORRECTIONS = ["""UPDATE notes SET n = '7', tags = '["a"]' WHERE id = 2""", "DELETE FROM notes WHERE id = 2"]


def rows(db, query):
    return sorted(db.execute(query).fetchall(), key=repr)


@pytest.mark.parametrize("correction", CORRECTIONS, ids=["corrected", "deleted"])
def test_results_wait_for_a_failed_row(db, correction):
    db.execute(TABLES)
    db.execute("CREATE MATERIALIZED VIEW amounts AS SELECT user_id, n::int AS amount FROM notes")
    db.execute("CREATE MATERIALIZED VIEW totals AS SELECT user_id, sum(amount) AS total FROM amounts GROUP BY 1")
    views = {f"early{number}": query for number, query in enumerate(KNOWN)}
    for name, query in views.items():
        db.execute(f"CREATE MATERIALIZED VIEW {name} AS {query}")
    db.execute(NOTES)
    for number, query in enumerate(KNOWN):
        views[f"late{number}"] = query
        db.execute(f"CREATE MATERIALIZED VIEW late{number} AS {query}")
    assert {(name, query): found for name, query in views.items() if (found := rows(db, f"TABLE {name}")) != KNOWN[query]} == {}
    # A view has dead letters only for its own expressions.
    assert [query for name, query in views.items() if bool(rows(db, f"TABLE {name}.dead")) != ("notes" in query)] == []
    db.execute(correction)
    assert [query for name, query in views.items() if rows(db, f"TABLE {name}") != rows(db, query) or rows(db, f"TABLE {name}.dead")] == []


def test_a_group_that_fails_is_unknown_too(db):
    db.execute(TABLES)
    db.execute("""CREATE MATERIALIZED VIEW v AS SELECT id, texts FROM users
        LEFT JOIN (SELECT user_id, jsonb_object_agg(n, id) AS texts FROM notes GROUP BY 1) n ON user_id = id""")
    db.execute("INSERT INTO notes VALUES (1, 1, 'a'), (2, 2, NULL)")
    assert rows(db, "TABLE v") == [(1, {"a": 1}), (3, None), (4, None)]


def test_a_partial_view_goes_on_without_failed_rows(db):
    db.execute(TABLES)
    db.execute("CREATE MATERIALIZED VIEW v WITH (partial = true) AS SELECT sum(n::int) FROM notes")
    db.execute(NOTES)
    assert rows(db, "TABLE v") == [(5,)]


def test_a_sink_of_a_plain_view_holds_back_too(db, folder):
    db.execute(TABLES)
    db.execute(NOTES)
    db.execute("CREATE VIEW totals AS SELECT user_id, sum(n::int) AS total FROM notes GROUP BY 1")
    db.execute(f"CREATE SINK out FROM totals WITH (connector = 'file', path = '{folder}', interval = '100 milliseconds')")
    until("the known totals", lambda: len(in_files(folder, "out")) >= 2)
    db.execute(CORRECTIONS[0])
    until("the corrected total", lambda: len(folded(in_files(folder, "out"), "user_id")) == 3)
    assert [row["total"] for row in in_files(folder, "out") if row["user_id"] == 2] == [7]


def test_a_view_says_whose_failed_rows_hold_it_back(bare, db):
    db.execute(TABLES)
    db.execute("CREATE MATERIALIZED VIEW amounts AS SELECT user_id, n::int AS amount FROM notes")
    db.execute("CREATE MATERIALIZED VIEW total AS SELECT sum(amount) FROM amounts")
    db.execute(NOTES)
    assert rows(db, "TABLE total") == []
    reasons = "SELECT name, error FROM dataprism.views WHERE error IS NOT NULL"
    assert rows(db, reasons) == [("total", 'results that 1 failed row could change are held back; see amounts.dead')]
    until("the cause", lambda: "amounts.dead" in str(bare.sql("EXPLAIN WHY total")))
    db.execute(CORRECTIONS[0])
    assert (rows(db, "TABLE total"), rows(db, reasons)) == ([(12,)], [])


EVENTS = "CREATE TABLE events (k int, n text, at timestamp) WITH (event_time = 'at', lateness = '0 seconds')"
MINUTE = "date_trunc('minute', at)"
# For each query, the values of `k` and `total` that it shows of the minutes 0 and 2. A row with the key 2 fails in minute 0.
WINDOWS = {
    "SELECT window_end, k, sum(n::int) AS total FROM tumble(events, at, INTERVAL '1 minute') GROUP BY 1, 2": [(1, 3), (1, 8), (2, 16)],
    "SELECT window_end, k, sum(n::int) AS total FROM hop(events, at, INTERVAL '30 seconds', INTERVAL '1 minute') GROUP BY 1, 2":
        [(1, 3), (1, 8), (2, 16)] * 2,
    "SELECT window_end, k, sum(n::int) AS total FROM session(events PARTITION BY k, at, INTERVAL '10 seconds') GROUP BY window_start, 1, 2":
        [(1, 3), (1, 8), (2, 16)],
    f"SELECT {MINUTE}, n::int AS k, count(*) AS total FROM events GROUP BY 1, 2": [(8, 1), (16, 1)],
    f"SELECT {MINUTE}, k, count(*) AS total FROM events WHERE n::int > 0 GROUP BY 1, 2": [(1, 2), (1, 1), (2, 1)],
    f"SELECT DISTINCT ON (1, 2) {MINUTE}, k, n::int AS total FROM events ORDER BY 1, 2, 3 DESC": [(1, 2), (1, 8), (2, 16)],
    "SELECT at, k, sum(n::int) OVER (PARTITION BY k ORDER BY at RANGE '10 seconds' PRECEDING) AS total FROM events":
        [(1, 1), (1, 3), (1, 8), (2, 16)],
    "SELECT at, k, lag(lower(n)::int, 2) OVER (PARTITION BY k ORDER BY at) AS total FROM events": [(1, None), (1, None), (1, 1)],
    "SELECT at, k, lag(n::int) OVER (PARTITION BY k ORDER BY at) AS total FROM events": [(1, None), (1, 1), (1, 2), (2, 4)],
    """SELECT at, k, 0 AS total FROM events a WHERE NOT EXISTS (
        SELECT FROM events b WHERE b.k = a.k AND b.at BETWEEN a.at - INTERVAL '10 seconds' AND a.at AND b.n::int > 4)""": [(1, 0), (1, 0)],
    """SELECT date_trunc('minute', b.at), a.k, count(*) AS total FROM events a JOIN events b
        ON b.k = a.k AND b.at BETWEEN a.at AND a.at + INTERVAL '10 seconds' AND a.n::int > 0 AND b.n::int > 0 GROUP BY 1, 2""": [(1, 3), (1, 1), (2, 1)],
}


def test_windows_still_close(db):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute(EVENTS)
    for number, query in enumerate(WINDOWS):
        db.execute(f"CREATE MATERIALIZED VIEW v{number} AS {query} EMIT ON WINDOW CLOSE")
        plan = [line for line, in db.execute(f"EXPLAIN CREATE MATERIALIZED VIEW other AS {query}")]
        # Only the failed rows themselves may be kept for ever.
        assert not [line for line in plan if "state kept" in re.sub("right state kept; for failed rows", "", line)], query
    assert [notice for notice in notices if "follows the watermark" not in notice or ";" in notice] == []
    db.execute("""INSERT INTO events VALUES (1, '1', '2020-01-01 0:00:01'), (2, 'many', '2020-01-01 0:00:02'), (1, '2', '2020-01-01 0:00:03'),
        (2, '4', '2020-01-01 0:00:04'), (1, '8', '2020-01-01 0:02:01'), (2, '16', '2020-01-01 0:02:02'), (3, '1', '2020-01-01 0:10')""")
    for number, (query, known) in enumerate(WINDOWS.items()):
        until(query, lambda number=number, known=known: rows(db, f"SELECT k, total FROM v{number}") == sorted(known, key=repr))
    db.execute("UPDATE events SET n = '32' WHERE n = 'many'")
    until("the corrected window", lambda: (2, 36) in rows(db, "SELECT k, total FROM v0"))


def test_a_view_that_cannot_fail_gets_no_further_steps(db):
    db.execute(EVENTS)
    plan = db.execute("""EXPLAIN CREATE MATERIALIZED VIEW v AS SELECT window_end, k % 10, max(to_char(at + INTERVAL '1 hour', 'HH24') || upper(n))
        FROM tumble(events, at, INTERVAL '1 minute') WHERE split_part(n, '/', 2) <> k::text GROUP BY 1, 2""").fetchall()
    assert not [line for line, in plan if "Union" in line or "join" in line]


def test_a_query_does_not_take_a_failed_row_of_a_view_for_absent(db):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute(TABLES)
    db.execute("CREATE MATERIALIZED VIEW amounts AS SELECT user_id, n::int AS amount FROM notes")
    db.execute("CREATE MATERIALIZED VIEW large AS SELECT * FROM amounts WHERE amount > 0")
    db.execute("CREATE MATERIALIZED VIEW total AS SELECT sum(amount) FROM amounts")
    db.execute("CREATE VIEW others AS SELECT id FROM users WHERE NOT EXISTS (SELECT FROM large WHERE user_id = id)")
    db.execute("CREATE VIEW plain_total AS SELECT sum(amount) FROM amounts")
    db.execute(NOTES)
    statements = [
        "TABLE others", "TABLE plain_total", "SELECT id FROM users EXCEPT SELECT user_id FROM large", "CREATE TABLE saved AS TABLE others",
        "INSERT INTO users SELECT 10 + count(*) FROM amounts", "DELETE FROM users WHERE id NOT IN (SELECT user_id FROM large)",
    ]
    for statement in statements:
        with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="amounts.dead"):
            db.execute(statement)
    assert (len(rows(db, "TABLE users")), rows(db, "TABLE large"), notices) == (4, [(1, 5)], [])
    assert (rows(db, "TABLE total"), rows(db, "SELECT count(*) FROM amounts")) == ([], [(3,)])
    assert notices == [f'"{name}" lacks rows that have failed or are held back; see amounts.dead' for name in ["total", "amounts"]]
    db.execute(CORRECTIONS[0])
    for statement in statements:
        db.execute(statement)
    assert rows(db, "TABLE saved") == [(3,), (4,)]


def test_the_notice_of_failed_rows_comes_over_http_too(bare, db):
    def notice(query):
        return unquote(bare.request("POST", "/sql", query.encode())[1].get("dataprism-notice", ""))

    db.execute(TABLES)
    db.execute("CREATE MATERIALIZED VIEW amounts AS SELECT user_id, n::int AS amount FROM notes")
    db.execute("CREATE MATERIALIZED VIEW total AS SELECT sum(amount) FROM amounts")
    db.execute(NOTES)
    assert rows(db, "TABLE total") == []
    text = '"{}" lacks rows that have failed or are held back; see amounts.dead'
    queries = ["TABLE total", "SELECT count(*) FROM amounts", "TABLE total; TABLE users"]
    assert [notice(query) for query in queries] == [text.format("total"), text.format("amounts"), ""]
    assert text.format("total") in succeed(binary(), "sql", "--url", bare.url, "-c", "TABLE total")


@pytest.mark.parametrize("query", [
    "SELECT user_id AS id, sum(n::int) FROM notes GROUP BY 1",
    "SELECT user_id AS id, sum(lower(n)::int) FROM notes GROUP BY 1",
    "SELECT user_id AS id, sum(n::int) OVER (PARTITION BY user_id) FROM notes",
    "SELECT u.id FROM users u LEFT JOIN notes o ON user_id = u.id AND n::int > 0",
    "SELECT u.id FROM users u LEFT JOIN notes o ON n::int = u.id + 4",
    "SELECT DISTINCT ON (user_id) user_id AS id FROM notes ORDER BY user_id, n::int",
])
def test_a_trace_says_that_a_row_is_held_back(bare, db, query):
    def steps(id):
        return {line["step"] for line in bare.sql(f"TRACE v WHERE id = {id}") if line["part"] == "dropped"}

    db.execute(TABLES)
    db.execute(NOTES)
    db.execute(f"CREATE MATERIALIZED VIEW v AS {query}")
    assert "waiting" in steps(2)
    assert not steps(1) & {"waiting", "filtered", "excluded"}
