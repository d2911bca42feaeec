"""What a client sees while a view is created, and the small statements that tools send."""

import json
import re
import subprocess
import threading
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from xml.etree import ElementTree

import psycopg
import pytest

from testbed.node import Refused, binary
from testbed.postgres_client import connect
from testbed.support import Bare

pytestmark = pytest.mark.seconds(15)
RECORDS: int = 4_000


def create(name: str, work: int, options: str = "") -> str:
    """A view that has so much work with each record."""
    return f"CREATE MATERIALIZED VIEW {name} {options} AS SELECT count(md5(g::text)) AS n FROM t, generate_series(id, id + {work} - 1) g"


def growing() -> Iterator[int]:
    """More and more work, until a build takes long enough on this machine."""
    return (1 << power for power in range(4, 19))


def test_a_new_view_tells_how_far_it_is(bare: Bare, db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int)")
    after = [bare.append("t", [{"id": key} for key in range(first, first + 100)])["token"] for first in range(0, RECORDS, 100)]
    assert bare.sql("SELECT count(*) AS n FROM t", after[-4:]) == [{"n": RECORDS}]
    notices: list[str] = []
    noticed = threading.Event()
    db.add_notice_handler(lambda notice: (notices.append(notice.message_primary), noticed.set()))
    for work in growing():
        db.execute(create("v", work))
        assert db.execute("SELECT n FROM v").fetchone() == (RECORDS * work,)
        db.execute("DROP MATERIALIZED VIEW v")
        if len(notices) > 1:
            break
        notices.clear()
    assert all(re.fullmatch(rf'"v" is being built: \d+ % \(\d+ of {RECORDS} records\)', notice) for notice in notices), notices

    # In the background, the statement does not wait. A query says how far the view is, and REFRESH waits.
    for work in (more for more in growing() if more >= work):
        db.execute(create("v", work, "WITH (background = true)"))
        try:
            db.execute("SELECT n FROM v")
            db.execute("DROP MATERIALIZED VIEW v")
        except psycopg.errors.CannotConnectNow as error:
            assert '"v" is being built' in str(error)
            break
    status, _, body = bare.request("POST", "/sql", b"SELECT n FROM v")
    assert status == 200 or re.search(rf'is being built( \(\d+ of {RECORDS} records\))?"', body.decode()), body
    assert db.execute("REFRESH MATERIALIZED VIEW v").statusmessage == "REFRESH MATERIALIZED VIEW"
    assert db.execute("SELECT n FROM v").fetchone() == (RECORDS * work,)

    for work in (more for more in growing() if more >= work):
        command = [binary(), "sql", "--url", bare.url, "-c", f"{create('shown', work)}; DROP MATERIALIZED VIEW shown"]
        if told := subprocess.run(command, capture_output=True, text=True, check=True, timeout=600).stderr:
            break
    assert re.match(rf'dataprism: notice: .*"shown" is being built \(\d+ of {RECORDS} records\)', told), told

    # A cancel takes the view away again.
    noticed.clear()
    canceller = threading.Thread(target=lambda: noticed.wait(120) and db.cancel())
    canceller.start()
    with pytest.raises(psycopg.errors.QueryCanceled):
        db.execute(create("cancelled", 4 * work))
    canceller.join()
    with pytest.raises(psycopg.errors.UndefinedTable):
        db.execute("SELECT * FROM cancelled")


def test_a_view_with_now_is_right_from_its_first_answer(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int, at timestamptz)")
    for count in (1, 2, 3):
        # At first there is no tick. Later, the last one is older than the new row.
        db.execute("INSERT INTO t VALUES (%s, %s), (0, %s)", [count, datetime.now(UTC), datetime.now(UTC) + timedelta(days=1)])
        db.execute("CREATE MATERIALIZED VIEW past AS SELECT id FROM t WHERE at <= now()")
        assert db.execute("SELECT count(*) FROM past").fetchone() == (count,)
        db.execute("DROP MATERIALIZED VIEW past")


def outcome(db: psycopg.Connection, statement: str) -> str | None:
    try:
        return db.execute(statement).statusmessage
    except psycopg.Error as error:
        return error.sqlstate


def test_statements_of_tools_are_answered_as_by_postgresql(db: psycopg.Connection, postgres: str) -> None:
    with psycopg.connect(postgres, autocommit=True) as oracle:
        for connection in (db, oracle):
            connection.execute("CREATE TABLE t (id int PRIMARY KEY, name text); CREATE TABLE log (id int)")
            connection.execute("INSERT INTO t VALUES (1, 'a')")
            connection.execute("CREATE MATERIALIZED VIEW v AS SELECT * FROM t WITH DATA")
        for statement in [
            "VACUUM", "VACUUM FULL ANALYZE t", "VACUUM (ANALYZE, PARALLEL 0, INDEX_CLEANUP off) public.t (id, name), v", "VACUUM missing",
            "ANALYZE", "ANALYSE VERBOSE t", "ANALYZE pg_catalog.pg_class", "ANALYZE t (missing)", "ANALYZE t t", "CHECKPOINT",
            "CREATE MATERIALIZED VIEW later AS SELECT count(*) FROM t WITH NO DATA", "REFRESH MATERIALIZED VIEW later WITH DATA",
            "SELECT * FROM later WHERE count = 1", "REFRESH MATERIALIZED VIEW missing",
            "BEGIN", "CREATE MATERIALIZED VIEW soon AS SELECT count(*) FROM t WITH NO DATA", "REFRESH MATERIALIZED VIEW soon", "COMMIT",
            "SELECT * FROM soon WHERE count = 1",
            "LOCK t", "BEGIN", "LOCK t", "LOCK TABLE ONLY t, log IN SHARE ROW EXCLUSIVE MODE NOWAIT", "LOCK t IN SOME MODE", "ROLLBACK",
            "BEGIN READ ONLY", "LOCK TABLE public.t IN ACCESS SHARE MODE", "LOCK missing IN ACCESS SHARE MODE", "ROLLBACK",
            "EXPLAIN (LOUD) SELECT 1", "EXPLAIN (FORMAT html) SELECT 1", "EXPLAIN (COSTS perhaps) SELECT 1", "EXPLAIN (SELECT 1)",
            "EXPLAIN ANALYZE VERBOSE SELECT 1", "EXPLAIN (ANALYZE false, VERBOSE, BUFFERS on, SETTINGS 1, FORMAT 'text') SELECT 1",
        ]:
            expected = outcome(oracle, statement)
            assert outcome(db, statement) == (expected if "CREATE" not in statement else "CREATE MATERIALIZED VIEW"), statement


def test_a_lock_keeps_writers_out_until_its_transaction_ends(bare: Bare, db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int PRIMARY KEY, n int)")
    db.execute("INSERT INTO t VALUES (1, 0)")
    with connect(bare, options="-c lock_timeout=100") as other:
        with db.transaction():
            db.execute("LOCK t IN EXCLUSIVE MODE")
            assert other.execute("SELECT n FROM t").fetchall() == [(0,)]
            statements = ["UPDATE t SET n = 1", "INSERT INTO t VALUES (2, 0)", "BEGIN", "LOCK t IN ACCESS SHARE MODE", "LOCK t NOWAIT", "ROLLBACK"]
            assert [outcome(other, statement) for statement in statements] == ["55P03", "55P03", "BEGIN", "LOCK TABLE", "55P03", "ROLLBACK"]
        other.execute("SET lock_timeout = 0")
        assert outcome(other, "UPDATE t SET n = 1") == "UPDATE 1"


def test_plans_have_costs_and_formats(bare: Bare) -> None:
    db = connect(bare.start())
    db.execute("CREATE TABLE t (id int PRIMARY KEY, name text)")
    query = """SELECT name FROM t WHERE name <> '"<&>\\'"""

    def plan(options: str, query: str = query) -> list[str]:
        return [line for line, in db.execute(f"EXPLAIN {options} {query}")]

    def estimate(query: str) -> list[float]:
        found = re.search(r"  \(cost=0\.00\.\.([\d.]+) rows=(\d+) width=(\d+)\)$", plan("", query)[0])
        assert found
        return [float(number) for number in found.groups()]

    one, many = estimate("SELECT * FROM t WHERE id = 1"), estimate("SELECT * FROM t")
    assert one[0] < many[0] and one[1] == 1 < many[1] and one[2] == many[2] == 36
    lines = plan("(COSTS off)")
    assert [row["QUERY PLAN"] for row in bare.sql(f"EXPLAIN {query}")] == lines and "cost=" not in lines[0]

    def titles(node: dict, depth: int = 0) -> list[str]:
        return ["  " * depth + node["Node Type"], *(line for below in node.get("Plans", []) for line in titles(below, depth + 1))]

    (tree,) = json.loads(plan("(FORMAT JSON)")[0])
    assert titles(tree["Plan"]) == lines and tree["Plan"]["Plan Width"] == 32
    assert "rows in" in plan("(ANALYZE, FORMAT JSON)")[0]
    assert [name.text for name in ElementTree.fromstring(plan("(FORMAT XML)")[0]).findall(".//{*}Node-Type")] == [line.strip() for line in lines]
    assert [json.loads(title) for title in re.findall("Node Type: (.*)", plan("(FORMAT YAML)")[0])] == [line.strip() for line in lines]
    with pytest.raises(Refused, match="Its options are"):
        bare.sql("CREATE MATERIALIZED VIEW v WITH (later = true) AS SELECT 1")
    db.close()
