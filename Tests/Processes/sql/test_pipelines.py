"""Many runs of one prepared write become one statement. Each run still gets the answer that PostgreSQL gives."""

import random
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from psycopg.pq import DiagnosticField, ExecStatus

from testbed.postgres_client import address
from testbed.real_postgres import real_postgres
from testbed.support import Bare, until

pytestmark = pytest.mark.seconds(15)
TABLES = """
CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL CHECK (n < 95), note varchar(2) DEFAULT 'd', twice int GENERATED ALWAYS AS (2 * n) STORED);
CREATE TABLE pairs (a int, b text, n int, PRIMARY KEY (b, a));
CREATE TABLE names (id int PRIMARY KEY, name int UNIQUE, n int);
CREATE TABLE tree (id int PRIMARY KEY, parent int REFERENCES tree (id));
CREATE TABLE parts (id int PRIMARY KEY, name int REFERENCES names (id));
CREATE TABLE events (id int, n int)"""
STATEMENTS = [
    "INSERT INTO t VALUES ($1, $2, $3::text)",
    "INSERT INTO t (n, id) VALUES (100 / $2, $1 + 0 * $3) RETURNING id, twice, note",
    "INSERT INTO t VALUES ($1, $2, $3::text) ON CONFLICT DO NOTHING RETURNING *",
    "INSERT INTO t VALUES ($1, $2, $3::text) ON CONFLICT (id) DO UPDATE SET n = (t.n + excluded.n) % 96 RETURNING n",
    "INSERT INTO t VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET n = $3 WHERE t.n < $2 RETURNING id, n",
    "UPDATE t SET n = (n + $2) % 96, note = $3::text WHERE id = $1 RETURNING *",
    "UPDATE t SET n = $2 WHERE $1::bigint = id AND n > $3",
    "UPDATE t SET id = $2, n = $3 WHERE id = $1",
    "UPDATE t SET n = $2 WHERE id BETWEEN $1 AND $3",
    "UPDATE t SET n = (SELECT count(*) % 90 FROM t WHERE n > $2 + $3) WHERE id = $1",
    "DELETE FROM t WHERE id = $1 AND n <> $2 + $3 RETURNING n",
    "INSERT INTO pairs VALUES ($1 % 8, ($2 % 3)::text, $3) ON CONFLICT (a, b) DO UPDATE SET n = pairs.n + excluded.n",
    "UPDATE pairs SET n = n - $3 WHERE a = $1 % 8 AND b = ($2 % 3)::text RETURNING n",
    "DELETE FROM pairs WHERE a = $1 % 8 AND b = ($2 % 3)::text AND n > $3",
    "INSERT INTO names VALUES ($1, $2, $3) ON CONFLICT DO NOTHING",
    "INSERT INTO names VALUES ($1, $2, $3) ON CONFLICT (id) DO UPDATE SET name = excluded.name",
    "INSERT INTO names VALUES ($1, $2, $3) ON CONFLICT (name) DO UPDATE SET n = excluded.n RETURNING id",
    "UPDATE names SET name = $2, n = $3 WHERE id = $1",
    "UPDATE names SET name = name, n = $2 + $3 WHERE id = $1",
    "DELETE FROM names WHERE id = $1 AND n <> $2 + $3",
    "INSERT INTO parts VALUES ($1, nullif($2 / 50 * $3, 0)) ON CONFLICT DO NOTHING",
    "INSERT INTO tree VALUES ($1, nullif($2 / 80 * $3, 0)) ON CONFLICT DO NOTHING",
    "INSERT INTO events VALUES ($1, $2 / $3) RETURNING n",
]


@pytest.fixture
def postgres() -> Iterator[psycopg.Connection]:
    with real_postgres() as url, psycopg.connect(url, autocommit=True) as connection:
        yield connection


def pipeline(connection: psycopg.Connection, statement: str, lists: list[list]) -> list[tuple]:
    """The answer to each run: its tag and its rows, or its error."""
    link, answers = connection.pgconn, []
    assert link.prepare(b"", statement.encode(), [23] * 3).status == ExecStatus.COMMAND_OK, link.error_message
    link.enter_pipeline_mode()
    for values in lists:
        link.send_query_prepared(b"", [None if value is None else str(value).encode() for value in values])
    link.pipeline_sync()
    while (result := link.get_result()) is None or result.status != ExecStatus.PIPELINE_SYNC:
        if result is not None:
            rows = [[result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]
            answers.append((result.status, result.command_status, rows, result.error_field(DiagnosticField.SQLSTATE)))
    link.exit_pipeline_mode()
    return answers


@pytest.mark.parametrize("seed", range(3))
def test_each_run_gets_the_answer_of_postgresql(db: psycopg.Connection, postgres: psycopg.Connection, seed: int) -> None:
    dice, outcomes = random.Random(seed), set()

    def value() -> int | str | None:
        return dice.choice([None, "x", 0, 99]) if dice.random() < 0.01 else dice.randrange(1, 95)
    for connection in (db, postgres):
        connection.execute(TABLES)
    for _ in range(60):
        steps = [(dice.choice(STATEMENTS), [[value(), value(), value()] for _ in range(dice.choice([2, 3, 5, 30]))]) for _ in range(4)]
        is_one_transaction = dice.random() < 0.5
        for connection in (db, postgres) * is_one_transaction:
            connection.execute("BEGIN")
        for statement, lists in steps:
            for connection in (db, postgres) * is_one_transaction:
                connection.execute("SAVEPOINT step")
            wanted = pipeline(postgres, statement, lists)
            assert pipeline(db, statement, lists) == wanted, (statement, lists)
            has_failed = any(answer[3] for answer in wanted)
            outcomes.add(has_failed)
            for connection in (db, postgres) * (is_one_transaction and has_failed):
                connection.execute("ROLLBACK TO step")
        for connection in (db, postgres) * is_one_transaction:
            connection.execute("COMMIT")
        for table in re.findall(r"CREATE TABLE (\w+)", TABLES):
            query = f"SELECT * FROM {table} ORDER BY 1, 2"
            assert db.execute(query).fetchall() == postgres.execute(query).fetchall(), steps
    assert outcomes == {False, True}


def test_a_later_run_does_not_free_a_unique_value_for_an_earlier_one(db: psycopg.Connection) -> None:
    db.execute(f"{TABLES}; INSERT INTO names VALUES (1, 1, 0), (2, 2, 0)")
    answers = pipeline(db, "UPDATE names SET name = $2, n = $3 WHERE id = $1", [[1, 2, 0], [2, 1, 0]])
    assert answers[0][3] == b"23505"


def test_an_upsert_by_another_key_draws_each_serial_number_once(db: psycopg.Connection, postgres: psycopg.Connection) -> None:
    for connection in (db, postgres):
        connection.execute("CREATE TABLE users (id serial PRIMARY KEY, name text, n int); CREATE UNIQUE INDEX ON users (lower(name))")
        connection.cursor().executemany("INSERT INTO users (name, n) VALUES (%s, 1) ON CONFLICT (lower(name)) DO UPDATE SET n = users.n + 1",
                                        [(name,) for name in "abAcbd"])
    assert db.execute("TABLE users ORDER BY 1").fetchall() == postgres.execute("TABLE users ORDER BY 1").fetchall()


def test_a_cancelled_pipeline_leaves_its_connection_usable(db: psycopg.Connection, bare: Bare) -> None:
    db.execute(f"{TABLES}; INSERT INTO t VALUES (1, 1), (2, 2)")
    with psycopg.connect(address(bare)) as holder, ThreadPoolExecutor() as threads:
        holder.execute("UPDATE t SET n = 9 WHERE id = 1")
        waiting = threads.submit(db.cursor().executemany, "UPDATE t SET n = %s WHERE id = %s", [(5, 1), (5, 2)])
        until("a wait for the lock", lambda: bare.sql("SELECT 1 FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'UPDATE t SET n = $%'"))
        db.cancel_safe()
        assert isinstance(waiting.exception(), psycopg.errors.QueryCanceled)
    assert db.execute("SELECT n FROM t ORDER BY id").fetchall() == [(9,), (2,)]


def test_the_runs_share_one_statement(db: psycopg.Connection, bare: Bare) -> None:
    def queries() -> int:
        return sum(int(count) for count in re.findall(r"^dataprism_query_seconds_count\S* (\d+)", bare.request("GET", "/metrics")[2].decode(), re.MULTILINE))
    db.execute(f"{TABLES}; INSERT INTO t SELECT n, 0 FROM generate_series(1, 500) n")
    lists, before = [[n, 1, 1] for n in range(1, 501)], queries()
    pipeline(db, "UPDATE t SET n = n + $2 + $3 WHERE id = $1", lists)
    assert queries() - before < 10
    pipeline(db, "UPDATE t SET n = n + $2 + $3 WHERE id BETWEEN $1 AND $1", lists[:50])
    assert queries() - before >= 50
    assert db.execute("SELECT sum(n) FROM t").fetchall() == [(1100,)]


def test_a_pipeline_needs_the_rights_and_obeys_the_policies_of_its_user(db: psycopg.Connection, bare: Bare) -> None:
    place = address(bare)
    for statement in (TABLES, "INSERT INTO t VALUES (1, 1), (2, 2)", "CREATE USER ada PASSWORD 'a long password'", "GRANT SELECT, UPDATE ON t TO ada",
                      "ALTER TABLE t ENABLE ROW LEVEL SECURITY", "CREATE POLICY own ON t USING (id = 1)"):
        db.execute(statement)
    with psycopg.connect(place, user="ada", password="a long password", autocommit=True) as ada:
        lists = [[1, 5, 5], [2, 5, 5]]
        assert [answer[1] for answer in pipeline(ada, "UPDATE t SET n = $2 + $3 WHERE id = $1", lists)] == [b"UPDATE 1", b"UPDATE 0"]
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            ada.cursor().executemany("INSERT INTO events VALUES (%s, %s)", [(1, 1), (2, 2)])
