#!/usr/bin/env python3
"""What a log-in costs: pushes and look-ups with a token, beside the same on a node without users.

  bench/tokens.py BINARY

The two nodes take turns, and each figure is the median of the rounds' ratios. It needs wrk. To reach: 0.95.
"""

import os
import re
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

from testbed.node import Node, watched

PIPELINE = """
CREATE TABLE orders (id bigint, amount numeric(12,2));
CREATE MATERIALIZED VIEW totals AS SELECT id, sum(amount) AS amount FROM orders GROUP BY id;
"""
USER = """CREATE ROLE shops; GRANT INSERT ON orders TO shops; GRANT SELECT ON totals TO shops; CREATE USER shop IN ROLE shops;
CREATE TOKEN FOR shop"""
LOADS = {"pushes": ("/topics/orders/records", 'wrk.method = "POST"\nwrk.body = [[{"id":1,"amount":9.5}]]'),
         "look-ups": ("/views/totals?key=1", "")}
ROUNDS, SECONDS, CLIENTS = 9, 2, 64


def rate(node: Node, load: str, token: str | None) -> float:
    path, script = LOADS[load]
    file = Path(node.data).parent / "load.lua"
    file.write_text(script + (f'\nwrk.headers["Authorization"] = "Bearer {token}"\n' if token else "\n"))
    out = subprocess.run(["wrk", "-t1", f"-c{CLIENTS}", f"-d{SECONDS}s", "-s", file, f"http://127.0.0.1:{node.port}{path}"],
                         capture_output=True, text=True, check=True).stdout
    found = re.search(r"Requests/sec:\s*(\S+)", out)
    if not found or "Non-2xx" in out or "Socket errors" in out:
        sys.exit(f"tokens: {load} have failed:\n{out}")
    return float(found[1])


def main() -> None:
    os.environ["DATAPRISM"] = sys.argv[1]
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "pipeline.sql").write_text(PIPELINE)
        plain, closed = (Node(f"{folder}/{name}", f"{folder}/pipeline.sql") for name in ("plain", "closed"))
        with watched(plain, closed):
            plain.start()
            token = closed.start().sql(USER)[-1]["token"]
            print(f"{'a second':<10}{'no users':>10}{'token':>10}{'ratio':>7}  range")
            for load in LOADS:
                rounds = [(rate(plain, load, None), rate(closed, load, token)) for _ in range(ROUNDS)]
                ratios = sorted(second / first for first, second in rounds)
                without, bearing = (statistics.median(column) for column in zip(*rounds))
                print(f"{load:<10}{without:>10,.0f}{bearing:>10,.0f}{statistics.median(ratios):>7.2f}  {ratios[0]:.2f} to {ratios[-1]:.2f}")


if __name__ == "__main__":
    main()
