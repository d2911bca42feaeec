#!/usr/bin/env python3
"""Dead letters and a sink whose target is away stay within --memory.

  chaos/backlogs.py [--rows 1000000]

It first measures the most memory that a node takes for a view of so many rows. A second node gets twice that as
--memory, the same view, as many dead letters, and an HTTP sink whose server does not listen. It may take 20 % more.
"""

import argparse
import json
import pathlib
import sys
import tempfile

from testbed.admin import order
from testbed.cluster import Member, until
from testbed.node import free_port, watched

PIPELINE = """CREATE TABLE t (id bigint, note text);
CREATE MATERIALIZED VIEW v AS SELECT id, max(note) AS note, count(*) AS n FROM t GROUP BY id"""
BATCH = 10_000


def peak(rows: int, memory: int | None) -> int:
    """The most megabytes that the process has had. With `memory`, it has backlogs."""
    with tempfile.TemporaryDirectory(prefix="dataprism-backlogs-") as folder:
        node = Member(folder, "a", free_port(), f"127.0.0.1:{free_port()}")
        node.extra = ["--memory", f"{memory}MB"] if memory else []
        with watched(node):
            node.start().wait_ready(120)
            until("the pipeline", 120, lambda: node.sql(PIPELINE) is not None)
            if memory:
                node.sql(f"CREATE SINK out FROM v WITH (connector = 'http', url = 'http://127.0.0.1:{free_port()}/')")
            for first in range(0, rows, BATCH):
                good = [{"id": number, "note": f"note {number:040}"} for number in range(first, first + BATCH)]
                bad = [dict(row, id=row["note"]) for row in good] if memory else []
                node.sql("SELECT 1", after=node.append("t", good + bad)["token"])
            order(node, "snapshots/create")
            status = json.loads(node.request("GET", "/status")[2])
            waiting = {name: size["rows"] for name, size in status.get("backlogs", {}).items()}
            if status["views"]["v"]["rows"] != rows or waiting != ({"t": rows, "out": rows} if memory else {}):
                sys.exit(f"backlogs: the view is {status['views']['v']}, and {waiting} wait")
            lines = pathlib.Path(f"/proc/{node.process.pid}/status").read_text().splitlines()
            return next(int(line.split()[1]) >> 10 for line in lines if line.startswith("VmHWM"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, default=1_000_000, help=f"a multiple of {BATCH}")
    rows = parser.parse_args().rows
    alone = peak(rows, None)
    most = peak(rows, 2 * alone)
    print(f"  the view alone: {alone} MB; with both backlogs and --memory {2 * alone}MB: {most} MB")
    if most > 2 * alone * 1.2:
        sys.exit("backlogs: that is over 20 % more than --memory")


if __name__ == "__main__":
    main()
