"""A node at its limit of open files stays alive, and goes on afterwards."""

import resource
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import psycopg
import pytest

from testbed.postgres_client import connect
from testbed.support import until

pytestmark = pytest.mark.seconds(8)
PIPELINE = "CREATE TABLE t (a int); CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t"


def limit(node, files):
    """Returns the limit before."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    return resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (files, most))[0]


def test_a_busy_node_without_any_descriptor_lives_on(bare):
    bare.start().sql(PIPELINE)

    def work(db):
        written = 0
        while time.monotonic() < end:
            db.execute(f"SELECT {', '.join(f'{written} + {n}' for n in range(300))} FROM v")
            with suppress(psycopg.Error):
                written += db.execute("INSERT INTO t VALUES (1)").rowcount
        return written

    with ExitStack() as held, ThreadPoolExecutor(16) as pool:
        sessions = [held.enter_context(connect(bare)) for _ in range(16)]
        # Once a second, the runtime opens a file for each thread if work is waiting.
        usual, end = limit(bare, 3), time.monotonic() + 5
        sessions[0].execute("CREATE MATERIALIZED VIEW w AS SELECT sum(a) FROM t")
        written = sum(pool.map(work, sessions))
    limit(bare, usual)
    bare.sql("INSERT INTO t VALUES (1); TABLE v")
    until("a snapshot", lambda: bare.command("snapshot", "create"))
    assert bare.sql("SELECT * FROM v, w") == [{"count": written + 1, "sum": written + 1}]


def test_clients_leave_descriptors_for_the_work(db, bare, folder):
    (folder / "in.json").write_text('{"a":7}\n')
    addresses = [(bare.host, bare.port), bare.postgres]
    limit(bare, 2 * len(list(Path(f"/proc/{bare.process.pid}/fd").iterdir())) + 50)
    with ExitStack() as held:
        for ports, address in enumerate(addresses, 1):
            until("clients that wait", lambda ports=ports, address=address: [
                held.enter_context(socket.create_connection(address)) for _ in range(10)
            ] and Path(bare.log_path).read_text().count("new connections have to wait") >= ports)
        db.execute(f"CREATE TABLE f (a int) WITH (connector = 'file', path = '{folder}/in.json')")
        until("the file's row", lambda: db.execute("TABLE f").fetchall() == [(7,)])
        assert "Too many open files" not in Path(bare.log_path).read_text()
    assert bare.sql("TABLE f") == [{"a": 7}]
    connect(bare).close()
