#!/usr/bin/env python3
"""What the trace of one key costs, beside a partial replay of that key.

  bench/traces.py BINARY [--records 10000000] [--rounds 3]

A key has 100 records, which lie all over the log. The two statements take turns. Each figure is a median.
"""

import argparse
import os
import statistics
import sys
import tempfile
from functools import partial
from pathlib import Path

from testbed.costs import Line, cost, show
from testbed.node import Node, watched

PIPELINE = """
CREATE TABLE orders (id bigint, customer bigint, amount numeric(10,2), status text, at timestamp) WITH (event_time = 'at', lateness = '0 seconds');
CREATE MATERIALIZED VIEW totals AS SELECT customer, count(*) AS orders, sum(amount) AS amount FROM orders WHERE status = 'paid' GROUP BY 1;
"""
RECORD = b'{"id":%d,"customer":%d,"amount":%d.50,"status":"paid","at":"2024-01-01 10:00:00"}\n'
BATCH = 20_000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--records", type=int, default=10_000_000, help=f"a multiple of {BATCH}")
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    os.environ["DATAPRISM"] = arguments.binary
    keys = arguments.records // 100
    with tempfile.TemporaryDirectory(prefix="dataprism-traces-") as folder:
        Path(folder, "pipeline.sql").write_text(PIPELINE)
        node = Node(f"{folder}/data", f"{folder}/pipeline.sql")
        with watched(node):
            node.start()
            for first in range(0, arguments.records, BATCH):
                body = b"".join([RECORD % (n, n % keys, n % 997) for n in range(first, first + BATCH)])
                status, _, answer = node.request("POST", "/topics/orders/records?judged=1", body)
                if status != 200:
                    sys.exit(f"traces: a push was refused: {answer!r}")
            named = sum(line["part"] == "record" for line in node.sql("TRACE totals WHERE customer = 0"))
            if named != 100:
                sys.exit(f"traces: the trace names {named} of 100 records")
            rounds = [[cost([node], partial(node.sql, f"{verb} totals WHERE customer = {key + 1}")) for verb in ("REPLAY", "TRACE")]
                      for key in range(arguments.rounds)]
    show([Line(name, *(statistics.median(one[place] for one in costs) for costs in zip(*rounds)), goal)
          for place, (name, goal) in enumerate([("time, ms", 1), ("CPU, ms", None)])], "REPLAY", "TRACE")


if __name__ == "__main__":
    main()
