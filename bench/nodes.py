#!/usr/bin/env python3
"""CPU of all nodes for one small push into a join: bench/nodes.py [--pushes 300] [NODES ...], 3 9 18 by default.

Each node has one worker. A push has one row, and the next one begins when the driver has committed it. DATAPRISM names the binary.
"""

import argparse
import os
import re
import sys
import tempfile
import time
from pathlib import Path

from testbed.admin import shared
from testbed.cluster import Member, until
from testbed.node import free_port, watched

PIPELINE = """
CREATE TABLE IF NOT EXISTS orders (id bigint, customer integer);
CREATE TABLE IF NOT EXISTS customers (id integer, region integer);
CREATE MATERIALIZED VIEW IF NOT EXISTS sales AS
  SELECT region, count(*) AS orders FROM orders o JOIN customers c ON o.customer = c.id GROUP BY region
"""


def cpu_seconds(members):
    ticks = 0
    for member in members:
        fields = Path(f"/proc/{member.pid}/stat").read_text(encoding="ascii").rsplit(")", 1)[1].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK")


def frames(members):
    pattern = r'^dataprism_exchange_frames_total\{direction="sent"\} (\d+)$'
    return sum(int(re.search(pattern, member.request("GET", "/metrics")[2].decode(), re.MULTILINE)[1]) for member in members)


def measure(count, pushes, workers):
    """Milliseconds of CPU for one push, the same without what idle nodes use in that time, and its frames."""
    with tempfile.TemporaryDirectory(prefix="dataprism-nodes-") as folder:
        members = [Member(folder, f"n{number:02}", free_port(), f"127.0.0.1:{free_port()}") for number in range(count)]
        with watched(*members):
            for member in members:
                member.workers = workers
                # One after the other, so that a small machine is not too busy to answer probes.
                member.start().wait_ready(300)
            until("work for all nodes", 300, lambda: shared(members))
            driver = next(member for member in members if member.name == members[0].cluster()["coordinator"])
            until("the pipeline", 120, lambda: driver.sql(PIPELINE) or True)
            driver.append("customers", [{"id": number, "region": number % 10} for number in range(1000)])

            def push(numbers):
                for number in numbers:
                    token = driver.append("orders", [{"id": number, "customer": number * 7 % 1000}])["token"]
                    # A row by its key, which one node has. All rows would be a query of all nodes.
                    driver.sql("SELECT orders FROM sales WHERE region = 0", after=token)

            push(range(pushes))
            sent, cpu, began = frames(members), cpu_seconds(members), time.monotonic()
            push(range(pushes, 2 * pushes))
            busy, seconds, sent = cpu_seconds(members) - cpu, time.monotonic() - began, frames(members) - sent
            cpu = cpu_seconds(members)
            time.sleep(5)
            idle = (cpu_seconds(members) - cpu) / 5 * seconds
            found = driver.sql("SELECT sum(orders)::bigint AS orders FROM sales")
            if found != [{"orders": 2 * pushes}]:
                sys.exit(f"nodes: the view has {found} after {2 * pushes} pushes")
    return 1000 * busy / pushes, 1000 * (busy - idle) / pushes, sent / pushes


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("nodes", type=int, nargs="*", default=[3, 9, 18])
    parser.add_argument("--pushes", type=int, default=300)
    parser.add_argument("--workers", type=int, default=1)
    arguments = parser.parse_args()
    print("| nodes | CPU of all nodes for one push, ms | without idling, ms | frames |\n| --- | --- | --- | --- |")
    results = []
    for count in arguments.nodes:
        results.append(measure(count, arguments.pushes, arguments.workers))
        print("| {} | {:.1f} | {:.1f} | {:.1f} |".format(count, *results[-1]), flush=True)
    first, last = arguments.nodes[0], arguments.nodes[-1]
    print(f"\n{last} nodes to {first}: {results[-1][0] / results[0][0]:.1f} (linear is {last / first:.1f})")


if __name__ == "__main__":
    main()
