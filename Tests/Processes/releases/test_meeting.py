"""Releases, amendments, erasures and transactions where they meet."""

import contextlib
import json
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg
import pytest
from users import User

from testbed.admin import order
from testbed.events import Events
from testbed.node import Refused, binary
from testbed.postgres_client import address, connect
from testbed.support import succeed, until

pytestmark = pytest.mark.seconds(10)
EMAIL = "grace@example.org"


def column(db, query):
    return [row[0] for row in db.execute(query)]


def state_of(db, statement):
    try:
        db.execute(statement)
    except psycopg.Error as error:
        return error.sqlstate
    return None


def states(db):
    return column(db, "SELECT state FROM dataprism.releases ORDER BY number")


def written(folder):
    counts = Counter()
    for path in folder.glob("*.ndjson"):
        for line in map(json.loads, path.read_text().splitlines()):
            counts[line["id"]] += -1 if line.get("_deleted") else 1
    return sorted(counts.elements()) if all(count >= 0 for count in counts.values()) else None


def expire(bare, db):
    """Lets the retention delete all records of the table t."""
    until("the retention", lambda: order(bare, "snapshots/create") and column(db, "SELECT oldest_age FROM dataprism.sources WHERE name = 't'") == [None])


def test_releases_of_different_relations_go_side_by_side(db):
    view = "CREATE MATERIALIZED VIEW {} AS SELECT id * {} AS n FROM t"
    db.execute(f"CREATE TABLE t (id int); INSERT INTO t VALUES (1); {view.format('a', 1)}; {view.format('b', 1)}")
    for name, factor in ("a", 2), ("b", 3), ("a", 4):
        db.execute(f"STAGE RELEASE $${view.format(name, factor)}$$")
    assert [column(db, f"TABLE {name}") for name in ("staged.a", "staged.b", "staged_3.a")] == [[2], [3], [4]]
    assert state_of(db, "SWITCH RELEASE") == "55000"
    # Each gets an amendment, and keeps its schema.
    db.execute("UPDATE t SET id = 10")
    for number, new in (1, "(20)"), (3, "(40)"):
        assert ("a", "new row", 1, new) in db.execute(f"DIFF RELEASE {number}").fetchall()
    assert column(db, "TABLE staged_3.a") == [40]
    db.execute("SWITCH RELEASE 3")
    db.execute("SWITCH RELEASE")
    assert (states(db)[:3], column(db, "TABLE a"), column(db, "TABLE b")) == (["discarded", "switched", "switched"], [40], [30])
    db.execute("ROLLBACK RELEASE")
    assert state_of(db, "ROLLBACK RELEASE") == "55000"
    db.execute("ROLLBACK RELEASE 3")
    assert column(db, "TABLE a") == column(db, "TABLE b") == [10]


def test_what_is_changed_on_a_relation_stays_through_switch_and_rollback(bare, db, folder):
    def sink(name):
        (folder / name).mkdir()
        return f"CREATE SINK s FROM v WITH (connector = 'file', path = '{folder / name}', interval = '50 milliseconds')"

    def check(present, absent):
        shown = str(db.execute("SHOW CREATE t").fetchall() + db.execute("SHOW CREATE v").fetchall())
        assert [word for word in present if word not in shown] == [word for word in absent if word in shown] == []

    db.execute("CREATE TABLE t (id int PRIMARY KEY, n int, code text) WITH (retention = '1 day')")
    db.execute(f"CREATE MATERIALIZED VIEW v AS SELECT id, n FROM t; CREATE INDEX early ON v (n); {sink('first')}")
    db.execute("""STAGE RELEASE $$CREATE TABLE t (note text, id int PRIMARY KEY, n int, code text) WITH (retention = '1 day');
                  CREATE UNIQUE INDEX of_the_file ON t (code)$$""")
    for statement in ("ALTER TABLE t ADD CONSTRAINT positive CHECK (n > 0)", "ALTER TABLE t SET (retention = '9 days')", "DROP INDEX early",
                      "ALTER MATERIALIZED VIEW v SET (memory = '64MB')", "DROP SINK s", sink("second"), "SWITCH RELEASE"):
        db.execute(statement)
    check(["positive", "9 days", "64MB", "of_the_file"], ["early", "1 day"])
    assert state_of(db, "INSERT INTO t (id, n) VALUES (1, -1)") == "23514"
    for statement in ("ALTER TABLE t DROP CONSTRAINT positive", "ALTER TABLE t SET (retention = '30 days')", "CREATE INDEX late ON v (n)",
                      "ROLLBACK RELEASE WITH (accept = 'drop:t.note')", "INSERT INTO t VALUES (1, -1, 'a'), (2, 2, 'a')"):
        db.execute(statement)
    check(["30 days", "64MB", "late"], ["positive", "of_the_file", "note"])
    until("the rows in the sink's present folder", lambda: written(folder / "second") == [1, 2])
    assert written(folder / "first") == []


def test_a_former_table_reads_its_columns_after_an_amendment(db):
    db.execute("CREATE TABLE t (id int, name text, gone int DEFAULT 5); INSERT INTO t VALUES (1, 'a', 7), (2, 'b', 8)")
    db.execute("APPLY RELEASE $$CREATE TABLE t (id bigint, title text)$$ WITH (accept = 'rename:t.name=title,drop:t.gone')")
    db.execute("UPDATE t SET title = 'c' WHERE id = 2")
    db.execute("INSERT INTO t VALUES (3, 'd')")
    db.execute("ROLLBACK RELEASE")
    assert db.execute("SELECT * FROM t ORDER BY id").fetchall() == [(1, "a", 7), (2, "c", 8), (3, "d", 5)]


@pytest.mark.parametrize("paused", [False, True])
def test_a_sink_follows_any_series_of_amendments(bare, db, folder, paused):
    db.execute("CREATE TABLE t (id int); INSERT INTO t SELECT generate_series(1, 20)")
    db.execute(f"CREATE SINK s FROM t WITH (connector = 'file', path = '{folder}', interval = '50 milliseconds')")
    until("the first rows", lambda: written(folder) == list(range(1, 21)))
    if paused:
        db.execute("ALTER SINK s PAUSE")
    for number in range(1, 13):
        db.execute(f"DELETE FROM t WHERE id = {number}")
    bare.kill()
    db = connect(bare.start())
    if paused:
        db.execute("ALTER SINK s RESUME")
    db.execute("INSERT INTO t VALUES (21)")
    until("the difference", lambda: written(folder) == list(range(13, 22)))


@pytest.mark.parametrize(("source", "crashes"), [("t", False), ("v", False), ("v", True)])
def test_a_paused_sink_takes_back_rows_of_columns_that_it_had_long_ago(bare, db, folder, source, crashes):
    db.execute("CREATE TABLE t (id int); INSERT INTO t SELECT generate_series(1, 12); CREATE MATERIALIZED VIEW v AS TABLE t")
    db.execute(f"CREATE SINK s FROM {source} WITH (connector = 'file', path = '{folder}', interval = '50 milliseconds')")
    until("the first rows", lambda: written(folder) == list(range(1, 13)))
    db.execute("ALTER SINK s PAUSE")
    db.execute("ALTER TABLE t ALTER id TYPE bigint")
    for number in range(1, 12):
        db.execute(f"DELETE FROM t WHERE id = {number}")
    if crashes:
        bare.kill()
        db = connect(bare.start())
    db.execute("ALTER SINK s RESUME")
    until("the difference", lambda: written(folder) == [12])


def test_a_truncation_is_replayed_when_another_node_fails(cluster):
    first, second = cluster.start(2)
    db = connect(first)
    db.execute("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 100)")
    db.execute("CREATE MATERIALIZED VIEW v AS SELECT id % 7 AS id, count(*) FROM t GROUP BY 1")
    order(first, "snapshots/create")
    db.execute("TRUNCATE t")
    second.kill()
    until("the recovery", lambda: state_of(db, "INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING") is None and state_of(db, "TABLE v") is None)
    assert db.execute("TABLE v").fetchall() == [(1, 1)]


def test_a_refused_commit_has_changed_nothing(bare, db):
    db.execute("CREATE TABLE old (id int PRIMARY KEY); CREATE TABLE a (id int); CREATE TABLE b (id int)")
    db.execute("INSERT INTO old VALUES (1); INSERT INTO a VALUES (1), (2); INSERT INTO b VALUES (1), (2)")
    db.execute("CREATE MATERIALIZED VIEW pair AS SELECT (SELECT count(*) FROM a) AS a, (SELECT count(*) FROM b) AS b")
    move = "BEGIN; CREATE TABLE new AS TABLE old; DROP TABLE old; DELETE FROM a WHERE id = 1; DELETE FROM b WHERE id = 1"
    db.execute(move)
    bare.sql("UPDATE b SET id = 3 WHERE id = 2")
    assert state_of(db, "COMMIT") == "40001"
    assert (column(db, "TABLE old"), db.execute("TABLE pair").fetchall(), state_of(db, "TABLE new")) == ([1], [(2, 2)], "42P01")
    db.execute(move)
    db.execute("COMMIT")
    assert (column(db, "TABLE new"), db.execute("TABLE pair").fetchall(), state_of(db, "TABLE old")) == ([1], [(1, 1)], "42P01")
    # Amendments of several tables are one release.
    count = len(states(db))
    db.execute("BEGIN; DELETE FROM a; DELETE FROM b; COMMIT")
    assert (db.execute("TABLE pair").fetchall(), len(states(db))) == ([(0, 0)], count + 1)


def test_the_rows_of_a_commit_follow_when_its_node_is_killed(bare, db):
    db.execute("CREATE TABLE t (id int PRIMARY KEY, n int); CREATE TABLE big (id int); INSERT INTO big SELECT generate_series(1, 3000)")
    # The commit waits for this view, between its change of the catalog and its rows.
    slow = "SELECT count(*) FROM big, generate_series(1, 100000) AS g WHERE md5(id::text || g) = ''"
    db.execute(f"BEGIN; CREATE TABLE new (id int); INSERT INTO new VALUES (1), (2); INSERT INTO t VALUES (1, 1); CREATE MATERIALIZED VIEW v AS {slow}")
    client = threading.Thread(target=state_of, args=(db, "COMMIT"))
    client.start()
    until("the change", lambda: "new" in str(bare.sql("SHOW TABLES")))
    bare.kill()
    client.join()
    db = connect(bare.start())
    db.execute("DROP MATERIALIZED VIEW v")
    # It waits for the rows, and so counts after them.
    db.execute("UPDATE t SET n = n + 1")
    assert (column(db, "SELECT n FROM t"), column(db, "SELECT id FROM new ORDER BY id")) == ([2], [1, 2])


@pytest.mark.parametrize("push", [{"id": 1, "email": "new", "n": 0}, {"id": 1, "_deleted": True}])
@pytest.mark.parametrize("update", ["UPDATE t SET n = n + 1", "ALTER TABLE t ADD c{} int; UPDATE t SET n = n + 1",
                                    "INSERT INTO t (id) VALUES (1), (2) ON CONFLICT (id) DO UPDATE SET n = t.n + 1"])
def test_an_update_never_overwrites_a_later_push(bare, db, update, push):
    db.execute("CREATE TABLE t (id int PRIMARY KEY, email text, n int); INSERT INTO t VALUES (1, 'old', 0), (2, 'old', 0)")
    db.execute(f"BEGIN; {update.format(1)}")
    bare.append("t", [{"id": 3}])
    db.execute("COMMIT")
    db.execute(f"BEGIN; {update.format(2)}")
    bare.append("t", [push])
    assert state_of(db, "COMMIT") == "40001"
    assert db.execute("SELECT email, n FROM t WHERE id < 3 ORDER BY id").fetchall() == [("new", 0)] * ("email" in push) + [("old", 1)]


def test_a_delete_never_removes_a_later_push(bare, db):
    db.execute("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0)")
    db.execute("BEGIN; DELETE FROM t WHERE n = 0")
    bare.append("t", [{"id": 1, "n": 1}])
    assert (state_of(db, "COMMIT"), column(db, "SELECT n FROM t ORDER BY id")) == ("40001", [1, 0])


@contextlib.contextmanager
def repeating(action):
    done = threading.Event()

    def repeat():
        while not done.is_set():
            action()

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(repeat)
        try:
            yield
        finally:
            done.set()
        running.result()


def race_with_pushes(pusher, db):
    db.execute("CREATE TABLE t (id int PRIMARY KEY, pushed int, n int)")
    for statement in ("UPDATE t SET n = n + 1", "UPDATE t SET id = id + 0", "DELETE FROM t WHERE pushed < 0"):
        with repeating(lambda text=statement: db.execute(text)):
            for number in range(1, 17):
                pusher.sql("TABLE t", after=pusher.append("t", [{"id": 1, "pushed": -1, "n": 0}])["token"])
                push, rows = ({"pushed": number}, [{"pushed": number}]) if number % 2 else ({"_deleted": True}, [])
                token = pusher.append("t", [{"id": 1} | push])["token"]
                assert pusher.sql("SELECT pushed FROM t", after=token) == pusher.sql("SELECT pushed FROM t FOR UPDATE") == rows, statement


def test_single_statements_give_way_to_pushes(bare, db):
    race_with_pushes(bare, db)


def test_single_statements_give_way_to_the_pushes_of_another_node(cluster):
    first, second = cluster.start(2)
    race_with_pushes(first, connect(second))


@pytest.mark.parametrize("reload", [
    "DELETE FROM t; INSERT INTO t VALUES ({0})",
    "TRUNCATE t; INSERT INTO t VALUES ({0})",
    "INSERT INTO keyed TABLE t; DELETE FROM t; DELETE FROM keyed; INSERT INTO {1} VALUES ({0})",
])
def test_nobody_sees_a_part_of_a_transaction(bare, db, folder, reload):
    db.execute("CREATE TABLE t (id int); CREATE TABLE keyed (id int PRIMARY KEY); INSERT INTO t VALUES (0)")
    db.execute("CREATE MATERIALIZED VIEW v AS SELECT count(*) AS id, max(id) FROM (TABLE t UNION ALL TABLE keyed) AS every")
    db.execute(f"CREATE SINK s FROM v WITH (connector = 'file', path = '{folder}', interval = '1 millisecond')")
    seen, told = [], []
    with Events(bare, "v") as events, repeating(lambda: seen.extend(bare.sql("TABLE v"))):
        for number in range(1, 9):
            db.execute(f"BEGIN; {reload.format(number, 'keyed' if number % 2 else 't')}; COMMIT")
            while not any(row["max"] == number for row in told):
                told += [each["row"] for each in events.read() or []]

    def lines():
        return [json.loads(line) for path in folder.glob("*.ndjson") for line in path.read_text().splitlines()]

    until("the sink", lambda: any(line.get("max") == 8 for line in lines()))
    assert {row["id"] for row in seen + told + lines() if "id" in row} == {1}


def test_nobody_sees_a_new_table_without_its_rows(bare, db):
    db.execute("CREATE TABLE t AS SELECT 0 AS id")
    seen = []
    with repeating(lambda: seen.append(len(bare.sql("TABLE t")))):
        for number in range(10):
            db.execute(f"BEGIN; CREATE TABLE new AS SELECT {number} AS id; ALTER TABLE t RENAME TO old{number}; ALTER TABLE new RENAME TO t; COMMIT")
    assert set(seen) == {1}


def test_a_file_of_the_same_shape_is_another_file(db):
    for name in "ab":
        db.execute(f"APPLY RELEASE $$CREATE TABLE {name} (id int)$$ WITH (file = '{name}.sql')")
        db.execute(f"INSERT INTO {name} VALUES (1)")
    assert column(db, "TABLE a") == column(db, "TABLE b") == [1]


def test_a_commit_after_an_alter_loses_no_row(bare, db):
    db.execute("CREATE TABLE t (id int, note text)")
    db.execute("BEGIN; INSERT INTO t VALUES (1, 'a')")
    bare.sql("ALTER TABLE t ADD COLUMN more int")
    db.execute("COMMIT")
    db.execute("BEGIN; INSERT INTO t VALUES (2, NULL)")
    bare.sql("ALTER TABLE t ALTER COLUMN note SET NOT NULL")
    assert (state_of(db, "COMMIT"), column(db, "SELECT id FROM t"), column(db, 'SELECT 1 FROM "t.dead"')) == ("40001", [1], [])


@pytest.mark.parametrize("key", ["PRIMARY KEY", ""])
def test_an_erasure_reaches_other_versions_and_dropped_tables(bare, db, key):
    db.execute(f"CREATE TABLE t (id int {key}, email text); INSERT INTO t VALUES (1, '{EMAIL}'), (2, 'other')")
    db.execute("CREATE TABLE copy AS TABLE t")
    db.execute("DROP TABLE copy")
    db.execute("CREATE ALERT named AS SELECT id FROM t WHERE id > 5")
    db.execute(f"APPLY RELEASE $$CREATE TABLE t (id int {key}, email text, a int)$$")
    db.execute(f"STAGE RELEASE $$CREATE TABLE t (id int {key}, email text, a int, b int)$$")
    answer = db.execute(f"ERASE FROM t WHERE email = '{EMAIL}' CONFIRM").fetchall()
    assert ("erased records", 1, 'topic "copy", which no table reads') in answer
    assert 'alert "named"' in str(answer) and "unfinished" not in str(answer)
    for name in "t", "staged.t", "previous.t":
        assert until(name, lambda name=name: bare.sql(f"SELECT id FROM {name}")) == [{"id": 2}]
    db.execute("ROLLBACK RELEASE WITH (accept = 'drop:t.a')")
    assert db.execute("TABLE t").fetchall() == [(2, "other")]
    bare.sql("CREATE TABLE copy (id int, email text) WITH (topic = 'copy')")
    assert column(db, "SELECT id FROM copy") == [2]


def test_an_erasure_waits_for_an_open_update(bare, db):
    db.execute(f"CREATE TABLE t (id int PRIMARY KEY, email text, n int); INSERT INTO t VALUES (1, '{EMAIL}', 0), (2, 'other', 0)")
    db.execute("BEGIN; UPDATE t SET n = n + 1")
    eraser, waits = connect(bare), threading.Event()
    eraser.add_notice_handler(lambda notice: waits.set())
    thread = threading.Thread(target=eraser.execute, args=(f"ERASE FROM t WHERE email = '{EMAIL}' CONFIRM",))
    thread.start()
    assert waits.wait(120)
    db.execute("COMMIT")
    thread.join()
    assert db.execute("TABLE t").fetchall() == [(2, "other", 1)]


def test_a_new_table_says_that_its_first_records_are_gone(bare, db):
    db.execute("CREATE TABLE t (id int) WITH (retention = '1 second'); INSERT INTO t VALUES (1)")
    expire(bare, db)
    bare.sql("DROP TABLE t")
    assert "lacks the first records" in str(bare.sql("CREATE TABLE t (id int) WITH (topic = 't')"))


def test_a_dropped_constraint_stays_dropped_after_an_amendment(db):
    db.execute("CREATE TABLE t (n int CONSTRAINT positive CHECK (n > 0)); INSERT INTO t VALUES (1)")
    db.execute("ALTER TABLE t DROP CONSTRAINT positive")
    db.execute("DELETE FROM t")
    assert state_of(db, "INSERT INTO t VALUES (-1)") is None


def test_a_table_that_is_backfilled_beside_a_new_one_counts_each_record_once(bare):
    bare.start().sql("CREATE TABLE t (id int)")
    for number in 1, 2:
        bare.append("t", [{"id": number}])
    for statement in "DELETE FROM t WHERE id = 1", "DELETE FROM t WHERE id = 2", "CREATE TABLE other (id int)":
        bare.sql(statement)
    bare.kill()
    bare.start().sql("CREATE MATERIALIZED VIEW v AS TABLE t")
    assert bare.sql("TABLE v", after=bare.append("t", [{"id": 3}])["token"]) == [{"id": 3}]


@pytest.mark.parametrize("keys", [20_000, pytest.param(250_000, marks=[pytest.mark.seconds(60)])])
def test_staged_versions_share_what_they_have_in_common(db, keys):
    def memory():
        return column(db, "SELECT sum(memory)::bigint FROM dataprism.views")[0]

    last = "CREATE MATERIALIZED VIEW last AS SELECT count(*) + {} AS n FROM sums"
    db.execute(f"SET statement_timeout = 0; CREATE TABLE t (id int); INSERT INTO t SELECT a * 100 + b FROM generate_series(1, {keys // 100}) a, generate_series(1, 100) b")
    db.execute(f"CREATE MATERIALIZED VIEW sums AS SELECT repeat(md5(id::text), 9) AS key, count(*) AS n FROM t GROUP BY 1; {last.format(0)}")
    before = until("the views' memory", lambda: memory() >= 400 * keys and memory())
    for number in range(1, 21):
        db.execute(f"STAGE RELEASE $${last.format(number)}$$")
    for number in range(1, 21):
        assert ("last", "new row", 1, f"({keys + number})") in db.execute(f"DIFF RELEASE {number}").fetchall()
    print(f"views have {before} bytes, and {memory()} with the staged versions")
    assert memory() <= 1.2 * before


def test_deleted_rows_stay_deleted_however_many_tables_are_dropped(bare):
    def for_all(pattern):
        bare.sql("; ".join(["BEGIN", *(pattern.format(f"t{number}") for number in range(258)), "COMMIT"]), timeout=400)

    create = "CREATE TABLE {} (id int) WITH (partitions = 1)"
    bare.start().sql(f"{create.format('oldest')}; INSERT INTO oldest VALUES (1), (2); DELETE FROM oldest WHERE id = 1; DROP TABLE oldest")
    for pattern in (create, "INSERT INTO {} VALUES (1)", "DELETE FROM {} WHERE id = 1", "DROP TABLE {} CASCADE"):
        for_all(pattern)
    assert bare.sql("CREATE TABLE oldest (id int) WITH (topic = 'oldest'); TABLE oldest") == [{"id": 2}]


def test_deleted_rows_stay_deleted_if_another_version_outlives_their_table(bare):
    bare.start().sql("CREATE TABLE t (id int); INSERT INTO t VALUES (1), (2); DELETE FROM t WHERE id = 1")
    bare.sql("APPLY RELEASE $$ CREATE TABLE t (id int, more int) $$")
    bare.sql("DROP TABLE t")
    assert bare.sql("CREATE TABLE t (id int) WITH (topic = 't'); TABLE t") == [{"id": 2}]


def test_a_staged_version_never_goes_to_the_table_that_takes_its_name(db):
    db.execute("CREATE TABLE t (id int); INSERT INTO t VALUES (1), (2)")
    db.execute("STAGE RELEASE $$CREATE TABLE t (id int, more int)$$")
    db.execute("ALTER TABLE t RENAME TO former")
    db.execute("CREATE TABLE t (id int)")
    db.execute("DELETE FROM former WHERE id = 1")
    until("the end of the release", lambda: states(db)[0] == "discarded")
    assert (state_of(db, "TABLE staged.t"), column(db, "TABLE former"), column(db, "TABLE t")) == ("42P01", [2], [])


@pytest.mark.parametrize("crashes", [False, True])
def test_a_sink_follows_a_release_when_its_last_batch_is_older_than_all_snapshots(bare, db, folder, crashes):
    view = "VIEW v AS SELECT sum(id) AS id FROM t WHERE id < {}"
    db.execute(f"CREATE TABLE t (id int PRIMARY KEY) WITH (retention = '1 second'); INSERT INTO t VALUES (1), (2); CREATE {view.format(10)}")
    db.execute(f"CREATE SINK s FROM v WITH (connector = 'file', path = '{folder}', interval = '50 milliseconds')")
    until("the first row", lambda: written(folder) == [3])
    db.execute("INSERT INTO t VALUES (20)")
    expire(bare, db)
    if crashes:
        db.execute("ALTER SINK s PAUSE")
    db.execute(f"APPLY RELEASE $$CREATE {view.format(100)}$$")
    if crashes:
        bare.kill()
        db = connect(bare.start())
        db.execute("ALTER SINK s RESUME")
    until("the difference", lambda: written(folder) == [23])


@pytest.mark.seconds(30)
def test_a_slow_view_holds_up_no_other_and_keeps_what_came_of_deleted_records(bare, db):
    db.execute("""CREATE TABLE t (id int, shop int) WITH (retention = '1 second', partitions = 1); CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM t;
                  CREATE MATERIALIZED VIEW pairs AS SELECT count(*) FROM t a JOIN t b USING (shop) WHERE md5((a.id + b.id)::text) <> ''""")
    db.execute("INSERT INTO t VALUES (0, 0)")
    expire(bare, db)
    # Each round is slower, so any machine comes to one that is too slow.
    count = 1
    while "take too long" not in Path(bare.log_path).read_text():
        count += 2000
        assert count < 50_000
        token = bare.append("t", [{"id": count * 100 + n * n, "shop": 0} for n in range(2000)])["token"]
        assert until("the total", lambda: bare.sql("TABLE total", after=token)) == [{"count": count}]
    until("all pairs", lambda: bare.sql("TABLE pairs") == [{"count": count ** 2}])


def test_a_record_of_the_control_log_does_not_repeat_earlier_amendments(bare, db):
    db.execute("CREATE TABLE t (id int); INSERT INTO t SELECT generate_series(1, 20)")
    for number in range(1, 11):
        db.execute(f"DELETE FROM t WHERE id = {number}")
    db.execute("UNDO AMENDMENT 4 OF t")
    bare.kill()
    assert succeed(binary(), "log", "read", "_dataprism.control", "--log", f"embedded:{bare.data}/log").count("admitted") == 10
    assert column(connect(bare.start()), "TABLE t ORDER BY id") == [4, *range(11, 21)]


def test_a_staged_release_switches_after_a_transaction_with_an_amendment_and_rows(db):
    db.execute("CREATE TABLE t (id int); INSERT INTO t VALUES (1), (2); CREATE MATERIALIZED VIEW v AS TABLE t")
    db.execute("STAGE RELEASE $$CREATE MATERIALIZED VIEW v AS SELECT -id AS id FROM t$$")
    db.execute("BEGIN; DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (3); COMMIT")
    db.execute("SWITCH RELEASE 1")
    assert column(db, "TABLE v ORDER BY id") == [-3, -2]


def users(bare):
    bare.start().sql("CREATE USER ada; CREATE USER bob; GRANT CREATE ON SCHEMA public TO ada")
    admin = User.keeper(bare)
    return admin, admin.token("FOR ada"), admin.token("FOR bob")


def test_an_owner_whose_amendment_comes_second_is_told_to_try_again(bare):
    url = address(bare.start(), "token")
    bare.sql("CREATE USER ada; GRANT CREATE ON SCHEMA public TO ada")
    admin = User.keeper(bare)
    ada = admin.token("FOR ada")
    ada.sql("CREATE TABLE o (id int, v int); INSERT INTO o VALUES (1, 1), (2, 2)")
    with psycopg.connect(url, autocommit=True, password=admin.sql("CREATE TOKEN FOR ada")[0]["token"]) as first:
        first.execute("BEGIN; UPDATE o SET v = 5 WHERE id = 1")
        ada.sql("UPDATE o SET v = 6 WHERE id = 2")
        until("the end of the old version", lambda: not admin.sql("SELECT 1 FROM dataprism.releases WHERE kept_until IS NOT NULL"))
        assert state_of(first, "COMMIT") == "40001"


def test_two_changes_in_one_transaction_say_why_they_have_no_rollback(db):
    db.execute("CREATE TABLE p (id int PRIMARY KEY)")
    db.execute("BEGIN; ALTER TABLE p ADD q int; ALTER TABLE p ADD r int; COMMIT")
    note = until("the end of the first release", lambda: column(db, "SELECT note FROM dataprism.releases WHERE number = 1")[0])
    with pytest.raises(psycopg.Error, match='changed "p" more than once'):
        db.execute("ROLLBACK RELEASE")
    assert note == '"p" was changed again by release 2'


@pytest.mark.parametrize(("change", "update", "told"), [
    ("DROP COLUMN more", "e = 2", ['rows of "w" that were written since the switch may lack their values of "more"']),
    ("RENAME more TO other", "e = 2", []),
])
def test_a_rollback_tells_what_a_table_lacks(bare, db, change, update, told):
    db.execute("CREATE TABLE w (id int PRIMARY KEY, e int, more int); INSERT INTO w VALUES (1, 1, 1)")
    bare.append("w", [{"id": "refused by both"}])
    until("the dead letter", lambda: column(db, "TABLE w.dead"))
    db.execute(f"ALTER TABLE w {change}")
    db.execute(f"UPDATE w SET {update}")
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute("ROLLBACK RELEASE")
    assert notices == told


def test_a_dropped_view_comes_back_with_its_rights_after_an_amendment(bare):
    admin, ada, _ = users(bare)
    for statement in ("APPLY RELEASE $$CREATE TABLE t (id int); CREATE MATERIALIZED VIEW v AS TABLE t$$ WITH (file = 'f')", "INSERT INTO t VALUES (1), (2), (3)",
                      "GRANT SELECT ON v TO ada", "CREATE POLICY p ON v USING (id < 3)", "ALTER MATERIALIZED VIEW v ENABLE ROW LEVEL SECURITY",
                      "CREATE INDEX by_id ON v (id)", "APPLY RELEASE $$CREATE TABLE t (id int)$$ WITH (file = 'f')", "DELETE FROM t WHERE id = 2",
                      "ROLLBACK RELEASE 2", "DROP INDEX by_id"):
        admin.sql(statement)
    assert ada.sql("TABLE v") == [{"id": 1}]


def test_a_former_owner_gets_nothing_of_a_dropped_table(bare):
    admin, ada, bob = users(bare)
    ada.sql("CREATE TABLE t (id int)")
    ada.sql("ALTER TABLE t ADD COLUMN more int")
    admin.sql("ALTER TABLE t OWNER TO bob")
    bob.sql("INSERT INTO t VALUES (1)")
    bob.sql("DROP TABLE t")
    assert ada.status("TABLE previous.t") != 200
    until("the end of its other version", lambda: admin.sql("TABLE dataprism.versions") == [])
    assert "permission denied" in ada.refusal("CREATE TABLE other (id int) WITH (topic = 't')")


@pytest.mark.parametrize("change", ["SET FROM u", "RESYNC"])
def test_a_sink_keeps_its_owner(bare, folder, change):
    admin, *_ = users(bare)
    admin.sql(f"CREATE TABLE t (id int); CREATE TABLE u (id int); CREATE SINK s FROM t WITH (connector = 'file', path = '{folder}')")
    admin.sql("ALTER SINK s OWNER TO ada")
    admin.sql(f"ALTER SINK s {change}")
    assert admin.sql("SELECT owner FROM dataprism.relations WHERE name = 's'") == [{"owner": "ada"}]


def test_foreign_keys_hold_through_switch_and_rollback(db):
    child = "CREATE TABLE child (id int PRIMARY KEY REFERENCES parent{})"
    db.execute("APPLY RELEASE $$CREATE TABLE parent (id int PRIMARY KEY)$$ WITH (file = 'f')")
    db.execute(child.format("") + "; INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1)")
    assert state_of(db, "ROLLBACK RELEASE") == "55000"
    db.execute(f"STAGE RELEASE $${child.format(', more int')}$$")
    db.execute("ALTER TABLE parent ADD COLUMN more int")
    db.execute("SWITCH RELEASE")
    assert state_of(db, "DELETE FROM parent") == state_of(db, "INSERT INTO child VALUES (2)") == "23503"


@pytest.mark.parametrize("amends", [False, True])
def test_a_release_goes_on_without_readers_that_were_dropped(db, folder, amends):
    db.execute("CREATE TABLE t (id int, n int); INSERT INTO t VALUES (1, 1); CREATE MATERIALIZED VIEW v AS TABLE t; CREATE INDEX by_n ON v (n)")
    db.execute(f"CREATE MATERIALIZED VIEW reader AS SELECT id FROM v; CREATE SINK s FROM v WITH (connector = 'file', path = '{folder}')")
    db.execute("STAGE RELEASE $$CREATE MATERIALIZED VIEW v AS SELECT -id AS id FROM t$$")
    for statement in "DROP SINK s", "SWITCH RELEASE 1", "DROP MATERIALIZED VIEW reader", *["UPDATE t SET n = 2"] * amends, "ROLLBACK RELEASE 1", "DROP INDEX by_n":
        db.execute(statement)
    assert db.execute("TABLE v").fetchall() == [(1, 1 + amends)]
    assert column(db, "SELECT name FROM dataprism.relations WHERE name IN ('reader', 's')") == []
    assert "reader" not in column(db, "SELECT name FROM dataprism.versions")


@pytest.mark.parametrize("key", ["", "PRIMARY KEY"])
def test_an_insert_outlasts_the_version_of_its_table(bare, db, key):
    db.execute(f"CREATE TABLE t (id int {key})")
    outcomes = []
    slow = threading.Thread(target=lambda: outcomes.append(state_of(connect(bare), "INSERT INTO t (id) SELECT 1 WHERE pg_sleep(1)::text = ''")))
    slow.start()
    for number in range(3):
        db.execute(f"ALTER TABLE t ADD COLUMN more{number} int")
    slow.join()
    assert (outcomes, column(db, "SELECT id FROM t")) == ([None], [1])


def test_a_promise_stays_through_an_amendment_and_a_rollback(db):
    db.execute("CREATE TABLE t (id int); INSERT INTO t VALUES (1); CREATE MATERIALIZED VIEW v AS TABLE t")
    for statement in ("ALTER MATERIALIZED VIEW v SET (freshness = '40 seconds')",
                      "APPLY RELEASE $$CREATE MATERIALIZED VIEW v WITH (freshness = '40 seconds') AS SELECT -id AS id FROM t$$", "DELETE FROM t", "ROLLBACK RELEASE 1"):
        db.execute(statement)
    assert "40 seconds" in column(db, "SELECT definition FROM dataprism.relations WHERE schema = 'public' AND name = 'v'")[0]


def test_a_staged_version_gets_a_constraint_that_is_committed_with_an_amendment(db):
    db.execute("CREATE TABLE t (id int); INSERT INTO t VALUES (-1), (1)")
    db.execute("STAGE RELEASE $$CREATE TABLE t (id int, more int)$$")
    db.execute("BEGIN; DELETE FROM t WHERE id < 0; ALTER TABLE t ADD CONSTRAINT positive CHECK (id > 0); COMMIT")
    db.execute("SWITCH RELEASE 1")
    assert state_of(db, "INSERT INTO t VALUES (-2)") == "23514"


def test_a_sink_follows_a_release_under_the_former_name_of_another(db, folder):
    db.execute("CREATE TABLE t (id int); INSERT INTO t VALUES (1), (2)")
    for name in "ab":
        (folder / name).mkdir()
        db.execute(f"CREATE SINK {name} FROM t WITH (connector = 'file', path = '{folder / name}', interval = '50 milliseconds')")
    db.execute("ALTER SINK a RENAME TO c; ALTER SINK b RENAME TO a")
    db.execute("DELETE FROM t WHERE id = 1")
    until("the difference", lambda: written(folder / "a") == written(folder / "b") == [2])


def test_an_erasure_that_cannot_end_is_refused(bare, db):
    db.execute("CREATE TABLE t (id int) WITH (retention = '1 second'); INSERT INTO t VALUES (1)")
    expire(bare, db)
    db.execute("ALTER TABLE t SET (retention = '30 days')")
    db.execute("CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t; INSERT INTO t VALUES (2), (3)")
    assert state_of(db, "ERASE FROM t WHERE id = 2 CONFIRM") == "55000"
    db.execute("ERASE FROM t WHERE id = 2 CONFIRM ACCEPT LOSS")
    assert (column(db, "TABLE v"), "erasing" in states(db)) == ([1], False)


def test_a_truncation_takes_nothing_that_came_of_another_table(bare, db):
    db.execute("CREATE TABLE t (id int) WITH (retention = '1 second'); CREATE TABLE u (id int)")
    db.execute("CREATE MATERIALIZED VIEW v AS TABLE t UNION ALL TABLE u")
    db.execute("INSERT INTO t VALUES (1); INSERT INTO u VALUES (2)")
    expire(bare, db)
    assert (state_of(db, "TRUNCATE u"), column(db, "TABLE v ORDER BY id")) == ("55000", [1, 2])
    db.execute("TRUNCATE t, u")
    assert column(db, "TABLE v") == []


def test_a_sink_stays_with_a_table_that_has_got_its_first_name_back(db, folder):
    db.execute("CREATE TABLE t (id int); INSERT INTO t VALUES (1), (2)")
    db.execute("ALTER TABLE t RENAME TO u")
    db.execute(f"CREATE SINK s FROM u WITH (connector = 'file', path = '{folder}', interval = '50 milliseconds')")
    db.execute("ALTER TABLE u RENAME TO t")
    db.execute("DELETE FROM t WHERE id = 1")
    until("the difference", lambda: written(folder) == [2])


def test_a_subscriber_that_was_away_does_not_keep_an_erased_row(bare, db):
    db.execute("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)")

    def token():
        with Events(bare, "t") as events:
            assert events.read()
            return events.token

    before = token()
    db.execute("ERASE FROM t WHERE id = 1 CONFIRM")
    after = token()
    bare.stop()
    bare.start()
    with pytest.raises(Refused, match="72000"):
        Events(bare, "t", token=before)
    with Events(bare, "t", token=after) as events:
        assert events.read() == []


def test_a_view_of_another_owner_follows_twice_in_one_transaction(bare):
    admin, ada, _ = users(bare)
    ada.sql("CREATE TABLE t (id int, more int); CREATE TABLE u (id int, more int); INSERT INTO t VALUES (1)")
    admin.sql("CREATE VIEW v AS SELECT id FROM t UNION ALL SELECT id FROM u")
    ada.sql("BEGIN; ALTER TABLE t DROP COLUMN more; ALTER TABLE u DROP COLUMN more; COMMIT")
    assert admin.sql("TABLE v") == [{"id": 1}]
