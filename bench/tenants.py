#!/usr/bin/env python3
"""What a tenant with 100 rows costs in a large table, beside a small one.

  bench/tenants.py BINARY [--rows 1000000] [--rounds 30]

The policy has a sub-query, and the tenant's column has an index. CPU is a median. Memory is how far the node's peak rises above what it
had before, and counts as at least 1 MB.
"""

import argparse
import os
import re
import statistics
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from testbed.costs import Line, cost, show
from testbed.events import Events
from testbed.node import Node, watched

OWN_ROWS = 100
SMALL = 10_000
PIPELINE = """
CREATE TABLE docs (id bigint PRIMARY KEY, tenant text, note text);
CREATE TABLE members (who text, tenant text, PRIMARY KEY (who, tenant));
CREATE INDEX by_tenant ON docs (tenant);
"""
RIGHTS = """
INSERT INTO members VALUES ('ada', 't0');
CREATE POLICY own ON docs USING (tenant IN (SELECT tenant FROM members WHERE who = current_user));
ALTER TABLE docs ENABLE ROW LEVEL SECURITY;
CREATE USER ada;
"""


def megabytes(node: Node, field: str) -> float:
    return int(re.findall(rf"{field}:\s*(\d+)", Path(f"/proc/{node.process.pid}/status").read_text(encoding="utf-8"))[0]) / 1024


def measure(rows: int, rounds: int) -> dict[str, float]:
    with tempfile.TemporaryDirectory(prefix="dataprism-tenants-") as folder:
        Path(folder, "pipeline.sql").write_text(PIPELINE, encoding="utf-8")
        node = Node(f"{folder}/data", f"{folder}/pipeline.sql")
        with watched(node):
            node.start()
            for first in range(0, rows, SMALL):
                node.append("docs", [{"id": n, "tenant": f"t{n % (rows // OWN_ROWS)}", "note": "a note"} for n in range(first, first + SMALL)])
            node.sql("SELECT count(*) FROM docs;" + RIGHTS)
            node.token = Path(node.data, "admin.token").read_text(encoding="utf-8").strip()
            node.token = node.sql("GRANT SELECT ON docs, members TO ada; CREATE TOKEN FOR ada")[0]["token"]

            def subscribe() -> int:
                with Events(node, "docs") as events:
                    return len(events.next())

            steps: list[tuple[str, Callable[[], int], int]] = [
                ("look-up", lambda: len(node.sql("SELECT * FROM docs WHERE id = 0")), 1),
                ("all its rows", lambda: len(node.sql("TABLE docs")), OWN_ROWS),
                ("subscription", subscribe, OWN_ROWS)]
            figures: dict[str, float] = {}
            for name, step, wanted in steps:
                Path(f"/proc/{node.process.pid}/clear_refs").write_text("5", encoding="utf-8")
                before = megabytes(node, "VmRSS")
                if (found := step()) != wanted:
                    sys.exit(f"tenants: {name} gives {found} rows, not {wanted}")
                figures[f"{name}: CPU, ms"] = statistics.median(cost([node], step).cpu for _ in range(rounds))
                figures[f"{name}: memory, MB"] = max(megabytes(node, "VmHWM") - before, 1)
            return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--rows", type=int, default=1_000_000, help=f"a multiple of {SMALL}")
    parser.add_argument("--rounds", type=int, default=30)
    arguments = parser.parse_args()
    os.environ["DATAPRISM"] = arguments.binary
    small, large = measure(SMALL, arguments.rounds), measure(arguments.rows, arguments.rounds)
    show([Line(name, small[name], large[name], 2) for name in small], f"{SMALL:,} rows", f"{arguments.rows:,} rows")


if __name__ == "__main__":
    main()
