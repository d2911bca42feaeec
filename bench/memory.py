#!/usr/bin/env python3
"""Whether a node's figures of memory are true, what subscribers take, and how much one role slows another down.

  bench/memory.py [owners] [subscribers] [roles]

$DATAPRISM names the program.
"""

import contextlib
import copy
import itertools
import json
import resource
import selectors
import socket
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from testbed.cage import Caged


@contextlib.contextmanager
def running() -> Iterator[Caged]:
    with tempfile.TemporaryDirectory() as folder, contextlib.closing(Caged(Path(folder), "a", 8192)) as node:
        node.start().wait_ready()
        yield node


def add(node: Caged, ids: range) -> None:
    for start in range(0, len(ids), 50_000):
        token = node.append("t", [{"id": row, "k": row % 9973, "note": f"{row:0100}"} for row in ids[start:start + 50_000]])["token"]
        node.sql("SELECT 1 FROM t WHERE id = 0", after=token)


TABLE = "CREATE TABLE t (id int PRIMARY KEY, k int, note text);"


def owners() -> None:
    with running() as node:
        node.sql(TABLE + """CREATE MATERIALIZED VIEW a AS SELECT note, count(*) FROM t GROUP BY note;
            CREATE MATERIALIZED VIEW b AS SELECT id, lag(note) OVER (PARTITION BY k ORDER BY id) FROM t;
            CREATE MATERIALIZED VIEW c AS SELECT x.id, y.k FROM t x JOIN t y USING (note)""")
        for first, end in itertools.pairwise([0, 400_000, 600_000, 900_000]):
            add(node, range(first, end))
            time.sleep(3)
            memory = json.loads(node.request("GET", "/status")[2])["memory"]
            owned = sum(memory[kind] for kind in ("views", "queries", "answers", "buffers")) >> 20
            print(f"owners: {owned} MB of the process's {node.megabytes} MB: {owned / node.megabytes:.2f}")


def subscribers() -> None:
    """Half of them read nothing. One run has idle connections beside its ten subscribers, to show what connections alone take."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (8192, max(8192, resource.getrlimit(resource.RLIMIT_NOFILE)[1])))
    peaks = []
    for count, links in ((10, 10), (10, 2000), (2000, 2000)):
        with running() as node, contextlib.ExitStack() as stack, selectors.DefaultSelector() as readers:
            node.sql(TABLE)
            add(node, range(2000))
            for number in range(links):
                link = stack.enter_context(socket.socket())
                if number % 2:
                    link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
                link.connect(("127.0.0.1", node.port))
                link.sendall(f"GET {'/views/t/changes' if number < count else '/readyz'} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".encode())
                link.recv(1)
                if number % 2 == 0 and number < count:
                    readers.register(link, selectors.EVENT_READ)
            peak = 0
            for first in range(2000, 42_000, 4000):
                add(node, range(first, first + 4000))
                while ready := readers.select(0.2):
                    peak = max(peak, node.megabytes)
                    for key, _ in ready:
                        if not key.fileobj.recv(1 << 20):
                            sys.exit("subscribers: one that reads was ended")
            peaks.append(peak)
    print(f"subscribers: {peaks[0]} MB with 10, {peaks[1]} MB with 10 among 2,000 connections, and {peaks[2]} MB with 2,000")


def latency(node: Caged) -> float:
    """The 99th percentile of the milliseconds from a push to its row."""
    times = []
    for _ in range(500):
        began = time.monotonic()
        node.sql("TABLE counted", after=node.append("pings", [{"id": 1}])["token"])
        times.append(time.monotonic() - began)
        time.sleep(0.005)
    return 1000 * sorted(times)[len(times) * 99 // 100]


def roles() -> None:
    heavy = "SELECT k, count(DISTINCT md5(note)) FROM t GROUP BY k"
    with running() as node:
        node.sql(TABLE + "CREATE TABLE pings (id int); CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM pings")
        add(node, range(300_000))
        node.sql("CREATE USER other")
        time.sleep(1)
        node.token = Path(node.data, "admin.token").read_text().strip()
        node.sql("GRANT SELECT ON t TO other; GRANT CREATE ON SCHEMA public TO other")
        other = copy.copy(node)
        other.token = node.sql("CREATE TOKEN theirs FOR other")[0]["token"]
        quiet = latency(node)
        for setting in ("RESET (cpu)", "SET (cpu = 25)"):
            node.sql(f"ALTER ROLE other {setting}")
            done = threading.Event()

            def repeat(*statements: str, done: threading.Event = done) -> None:
                while not done.is_set():
                    for statement in statements:
                        other.sql(statement)
            work = [[heavy], [heavy], [f"CREATE MATERIALIZED VIEW v AS {heavy}", "DROP MATERIALIZED VIEW v"]]
            threads = [threading.Thread(target=repeat, args=statements) for statements in work]
            for thread in threads:
                thread.start()
            busy = latency(node)
            done.set()
            for thread in threads:
                thread.join()
            print(f"roles: p99 is {quiet:.1f} ms alone, and {busy:.1f} ms beside a role with {setting}: {busy / quiet:.1f}")


if __name__ == "__main__":
    parts = {part.__name__: part for part in (owners, subscribers, roles)}
    if not set(sys.argv[1:]) <= set(parts):
        sys.exit(__doc__)
    for name in sys.argv[1:] or parts:
        parts[name]()
