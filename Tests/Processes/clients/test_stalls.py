"""A client that stalls loses its locks of tables once somebody waits for them. Others are left alone."""

import http.client
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from testbed.postgres_client import connect
from testbed.support import Bare, Cluster

TABLE = "CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (1, 'a'), (2, 'b')"
LOCK = "BEGIN; UPDATE t SET note = 'lost' WHERE id = 1"
# More than the buffers of two sockets hold.
LARGE = b"SELECT repeat('x', 1000) || i FROM generate_series(1, 30000) i"


def in_copy(client: psycopg.Connection) -> None:
    client.pgconn.exec_(b"COPY t FROM STDIN")
    client.pgconn.put_copy_data(b"3\tlost\n")
    client.pgconn.flush()


def not_reading(client: psycopg.Connection) -> None:
    client.execute(LOCK)
    client.pgconn.send_query(LARGE)
    client.pgconn.flush()


def idle(client: psycopg.Connection) -> None:
    client.execute(LOCK)


def without_sync(client: psycopg.Connection) -> None:
    client.pgconn.enter_pipeline_mode()
    client.pgconn.send_query_params(b"UPDATE t SET note = 'lost' WHERE id = 1", None)
    client.pgconn.send_flush_request()
    client.pgconn.flush()
    assert client.pgconn.get_result().command_status == b"UPDATE 1"


def failed_after_a_savepoint(client: psycopg.Connection) -> None:
    client.execute(f"{LOCK}; SAVEPOINT s")
    with pytest.raises(psycopg.errors.DivisionByZero):
        client.execute("SELECT 1 / 0")


def check_update(db: psycopg.Connection) -> None:
    """Another row can be changed, and nothing is left of the stalled transaction."""
    db.execute("SET lock_timeout = '100s'; UPDATE t SET note = 'c' WHERE id = 2")
    assert db.execute("SELECT * FROM t ORDER BY id").fetchall() == [(1, "a"), (2, "c")]


@pytest.mark.parametrize(("stall", "setting"), [
    *((stall, "stalled_client_timeout") for stall in (in_copy, not_reading, idle, without_sync, failed_after_a_savepoint)),
    *((stall, "idle_in_transaction_session_timeout") for stall in (in_copy, not_reading, without_sync)),
    *((stall, "statement_timeout") for stall in (in_copy, not_reading))])
def test_each_limit_ends_a_stall(bare: Bare, db: psycopg.Connection, stall: Callable[[psycopg.Connection], None], setting: str) -> None:
    db.execute(TABLE)
    client = connect(bare)
    client.execute(f"SET stalled_client_timeout = 0; SET {setting} = '2s'")
    stall(client)
    check_update(db)
    client.close()


@pytest.mark.seconds(30)
def test_the_default_ends_a_stall_on_any_node(cluster: Cluster) -> None:
    """One of the two clients is on the node that keeps the locks, and the other is not."""
    nodes = cluster.start(2)
    clients = [connect(node) for node in nodes]
    for number, client in enumerate(clients):
        client.execute(f"CREATE TABLE t{number} (id int PRIMARY KEY); INSERT INTO t{number} VALUES (1)")
        client.execute(f"BEGIN; DELETE FROM t{number}")
    for number, client in enumerate(clients):
        nodes[1 - number].sql(f"UPDATE t{number} SET id = 2")
        with pytest.raises(psycopg.errors.IdleInTransactionSessionTimeout, match="stalled"):
            client.execute("COMMIT")
        assert nodes[1 - number].sql(f"TABLE t{number}") == [{"id": 2}]


def test_a_client_that_blocks_nobody_keeps_its_transaction(bare: Bare, db: psycopg.Connection) -> None:
    db.execute(f"{TABLE}; CREATE TABLE other (id int PRIMARY KEY)")
    client = connect(bare)
    client.execute("SET stalled_client_timeout = 1; SELECT pg_advisory_lock(7)")
    client.execute("BEGIN; UPDATE t SET note = 'kept' WHERE id = 1")
    db.execute("INSERT INTO other VALUES (1); SET lock_timeout = '2s'")
    # Programs hold advisory locks on idle connections on purpose.
    with pytest.raises(psycopg.errors.LockNotAvailable):
        db.execute("SELECT pg_advisory_lock(7)")
    client.execute("COMMIT")
    assert db.execute("SELECT note FROM t WHERE id = 1").fetchall() == [("kept",)]


def send_slowly(client: psycopg.Connection, has_lock: threading.Event) -> None:
    with client.cursor().copy("COPY t FROM STDIN") as copy:
        has_lock.set()
        for number in range(40):
            client.pgconn.put_copy_data(f"{10 + number}\tslow\n".encode())
            client.pgconn.flush()
            time.sleep(0.25)
        copy.write("")


def read_slowly(client: psycopg.Connection, has_lock: threading.Event) -> None:
    has_lock.set()
    for number, _ in enumerate(client.cursor().stream(LARGE)):
        if number < 2000 and number % 50 == 0:
            time.sleep(0.25)


@pytest.mark.seconds(15)
@pytest.mark.parametrize("work", [send_slowly, read_slowly])
def test_a_slow_but_steady_client_keeps_its_lock(bare: Bare, db: psycopg.Connection, work: Callable[..., None]) -> None:
    """The work takes twice as long as the limit, and no pause comes near it."""
    db.execute(TABLE)
    client, has_lock = connect(bare), threading.Event()
    client.execute("SET stalled_client_timeout = '5s'; BEGIN; UPDATE t SET note = 'first' WHERE id = 1")
    with ThreadPoolExecutor() as pool:
        waiter = pool.submit(lambda: has_lock.wait() and db.execute("UPDATE t SET note = note || ', second' WHERE id = 1"))
        work(client, has_lock)
        client.execute("COMMIT")
        waiter.result()
    assert db.execute("SELECT note FROM t WHERE id = 1").fetchall() == [("first, second",)]


def test_an_unread_answer_over_http_holds_no_lock(bare: Bare, db: psycopg.Connection) -> None:
    db.execute(TABLE)
    connection = http.client.HTTPConnection(bare.host, bare.port)
    connection.request("POST", "/sql", b"BEGIN; UPDATE t SET note = 'a' WHERE id = 1; " + LARGE + b"; COMMIT")
    assert connection.getresponse().status == 200
    check_update(db)
    connection.close()
