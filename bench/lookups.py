#!/usr/bin/env python3
"""How long a row by its key takes beside /healthz, on the node that owns it and on another one.

  bench/lookups.py BINARY

The client is a bare socket, because Python's own takes longer over an answer's headers than the node over the answer.
To reach: 0.1 ms above /healthz on the owner, and 0.5 ms on the other node.
"""

import os
import random
import socket
import statistics
import sys
import tempfile
import time

from bids import NUMBER, events_with

from testbed.admin import members, order, shared
from testbed.cluster import until

PIPELINE = """
CREATE SOURCE bid WITH (connector = 'generator', kind = 'bid', count = '{rows}', rate = '0', partitions = '1');
CREATE MATERIALIZED VIEW items AS SELECT {number} AS id, count(*) AS n, max(price) AS price FROM bid GROUP BY 1;
"""
ROUNDS = 3000


def ask(connection, line, body=""):
    request = f"{line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
    began = time.perf_counter()
    connection.sendall(request)
    answer = connection.recv(4096)
    while answer.endswith(b"\r\n\r\n"):
        answer += connection.recv(4096)
    took = time.perf_counter() - began
    if not answer.startswith(b"HTTP/1.1 200"):
        sys.exit(f"lookups: {line} {body}: {answer!r}")
    return took * 1000


def medians(node, rows):
    with socket.create_connection((node.host, node.port), 30) as connection:
        times = [(ask(connection, "GET /healthz"), ask(connection, f"GET /views/items?key={random.randrange(rows)}"),
                  ask(connection, "POST /sql", f"SELECT * FROM items WHERE id = {random.randrange(rows)}")) for _ in range(ROUNDS)]
    return [statistics.median(column) for column in zip(*times)]


def main():
    os.environ["DATAPRISM"] = sys.argv[1]
    print(f"\nA row by its key, ms, median of {ROUNDS}\n{'rows':>10}  {'asked at':<14}{'/healthz':>9}{'?key=':>9}{'SQL':>9}")
    for rows in (10_000, 10_000_000):
        with tempfile.TemporaryDirectory() as folder, members(folder, "ab") as (owner, other):
            owner.workers = 2
            owner.start().wait_ready()
            other.start().wait_ready()
            order(owner, "nodes/b/drain")
            until("the drain", 60, lambda: shared([owner]))
            owner.sql(PIPELINE.format(number=NUMBER, rows=events_with(rows)))
            until("all rows", 300, lambda rows=rows: other.sql(f"SELECT n FROM items WHERE id = {rows - 1}"))
            order(owner, "snapshots/create")
            for name, node in (("the owner", owner), ("another node", other)):
                health, key, sql = medians(node, rows)
                print(f"{rows:>10,}  {name:<14}{health:>9.3f}{key - health:>+9.3f}{sql - health:>+9.3f}", flush=True)


if __name__ == "__main__":
    main()
