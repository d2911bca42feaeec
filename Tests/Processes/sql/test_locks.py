"""Advisory locks, and what else migration tools ask for. PostgreSQL gives the expected answers."""

from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from testbed.postgres_client import address, connect
from testbed.support import PATIENCE_SECONDS, until

pytestmark = pytest.mark.seconds(5)

# One statement a line, behind the session that runs it.
STATEMENTS = """
a SELECT pg_advisory_lock(1), pg_try_advisory_lock(1), pg_advisory_lock(hashtext('orders'), 2)
b SELECT pg_try_advisory_lock(1), pg_try_advisory_lock(0, 1), pg_try_advisory_lock(hashtext('orders'), 2), pg_try_advisory_lock(NULL::int)
b SELECT pg_advisory_unlock(1), CASE WHEN pg_try_advisory_lock(1) THEN pg_try_advisory_lock(9) END
a SELECT pg_try_advisory_xact_lock(9)
b SET lock_timeout = 50
b SELECT pg_advisory_lock(1)
a SELECT pg_advisory_unlock(1)
b SELECT pg_try_advisory_lock(1)
a SELECT pg_advisory_unlock(1), pg_advisory_unlock(2)
b SELECT pg_try_advisory_lock(1)
b DISCARD ALL
a BEGIN
a SELECT pg_advisory_xact_lock(1), pg_advisory_lock(3)
a SELECT pg_advisory_unlock(1)
b SELECT pg_try_advisory_xact_lock(1)
a ROLLBACK
b SELECT n, pg_try_advisory_xact_lock(n) FROM generate_series(1, 4) n
a SELECT pg_advisory_unlock_all()
b SELECT pg_try_advisory_lock(3)
a SELECT true FROM pg_advisory_lock(5)
a SELECT count(*) FROM (SELECT pg_advisory_lock(6), set_config('application_name', 'unread', false)) unread
a WITH unread AS (SELECT pg_advisory_lock(7)) SELECT current_setting('application_name') FROM unread
b SELECT n, pg_try_advisory_lock(n) FROM generate_series(5, 8) n
a SELECT pg_try_advisory_lock(8) OR pg_try_advisory_lock(10) OR pg_try_advisory_lock(11)
b SELECT CASE WHEN n = 10 THEN NULL WHEN n < 12 THEN pg_try_advisory_lock(n) ELSE pg_try_advisory_lock(-n) END FROM generate_series(10, 12) n
a SELECT pg_advisory_unlock(10), pg_try_advisory_lock(11), pg_try_advisory_lock(12), pg_try_advisory_lock(-12), pg_try_advisory_lock(-11)
a SELECT CASE WHEN pg_backend_pid() = 0 THEN pg_terminate_backend(pg_backend_pid()) END
a SELECT hashtext(left('The quick brown fox jumps ößer it', n)) FROM generate_series(0, 33) n
a CREATE TABLE t (id serial PRIMARY KEY, a text COLLATE "C")
a SELECT coalesce(n, nextval('t_id_seq')) FROM (VALUES (50), (NULL)) given (n)
a SELECT nextval('t_id_seq')
a SELECT typname FROM pg_type WHERE typinput = 'array_in(cstring,oid,integer)'::regprocedure AND typelem = 23
a SELECT 'trigger'::regtype::text, 'pg_catalog.record'::regtype::oid
""".strip().splitlines()


def outcomes(url: str) -> list:
    def outcome(session: psycopg.Connection, statement: str) -> object:
        try:
            cursor = session.execute(statement)
        except psycopg.Error as error:
            return error.sqlstate
        return cursor.description and ([(column.name, column.type_code) for column in cursor.description], cursor.fetchall())

    with psycopg.connect(url, autocommit=True) as a, psycopg.connect(url, autocommit=True) as b:
        return [(line, outcome(a if line[0] == "a" else b, line[2:])) for line in STATEMENTS]


def test_locks_are_those_of_postgresql(db, bare, postgres):
    assert outcomes(address(bare)) == outcomes(postgres)


def test_a_lock_is_waited_for_until_its_session_ends(db, bare):
    def waits() -> bool:
        return db.execute("SELECT 1 FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'SELECT pg_advisory%'").rowcount == 1

    with ThreadPoolExecutor() as pool, connect(bare) as waiter, connect(bare) as holder:
        holder.execute("SELECT pg_advisory_lock(%s)", [1 << 40])
        waiting = pool.submit(waiter.execute, "SELECT pg_advisory_lock(%s)", [1 << 40])
        until("the wait", waits)
        waiter.cancel()
        assert isinstance(waiting.exception(PATIENCE_SECONDS), psycopg.errors.QueryCanceled)
        waiting = pool.submit(waiter.execute, "SELECT pg_advisory_lock(%s)", [1 << 40])
        until("the wait", waits)
        holder.close()
        waiting.result(PATIENCE_SECONDS)
        assert db.execute("SELECT pg_try_advisory_lock(%s)", [1 << 40]).fetchone() == (False,)
    db.execute("CREATE TABLE jobs (id int PRIMARY KEY); INSERT INTO jobs VALUES (1)")
    with pytest.raises(psycopg.errors.FeatureNotSupported, match="reads no relation"):
        db.execute("SELECT id FROM jobs WHERE pg_try_advisory_lock(id) LIMIT 1")
    for statement in ["CREATE DATABASE", "DROP DATABASE", "CREATE EXTENSION"]:
        with pytest.raises(psycopg.errors.FeatureNotSupported, match=f"{statement} is not supported") as refused:
            db.execute(f"{statement} x")
        assert "ROLE" not in refused.value.diag.message_hint


def test_a_lock_holds_on_all_nodes_and_its_loss_is_told(cluster):
    def takes(session: psycopg.Connection, key: int) -> bool:
        return session.execute("SELECT pg_try_advisory_lock(%s)", [key]).fetchone()[0]

    # The oldest node drives.
    [driver], [other] = cluster.start(1), cluster.start(1)
    with connect(other) as near, connect(other) as second, connect(driver) as far:
        assert [takes(far, 1), takes(near, 1), takes(near, 2), takes(far, 2)] == [True, False, True, False]
        driver.kill()
        cluster.settle()
        until("the lock of a node that is gone", lambda: takes(second, 1))
        with pytest.raises(psycopg.errors.LockNotAvailable, match="has lost its advisory lock 2"):
            near.execute("CREATE TABLE t (a int)")
        assert second.execute("SELECT to_regclass('t')").fetchone() == (None,)
        assert takes(near, 2)
