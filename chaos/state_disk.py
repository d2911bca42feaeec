#!/usr/bin/env python3
"""State beyond --state-memory: a view that is larger than the node's memory is right, also after a restart from its snapshot."""

import os
import sys
import tempfile

from testbed.admin import metric, order
from testbed.cluster import until
from testbed.node import Node

# Of 50 generated events, 46 are bids.
KEYS = 2_300_000
PIPELINE = f"""
CREATE SOURCE bid WITH (connector = 'generator', kind = 'bid', count = '{2 * KEYS * 50 // 46}', rate = '0', partitions = '1');
CREATE MATERIALIZED VIEW sums AS SELECT id % {KEYS} AS k, count(*) AS n, sum(id) AS total
FROM (SELECT _offset - 4 * (_offset / 50 + 1) AS id FROM bid) t GROUP BY 1;
CREATE MATERIALIZED VIEW small AS SELECT count(*) AS n FROM bid;
"""


def start(node):
    node.start(300)
    until("all records", 300, lambda: node.sql("SELECT n FROM small") == [{"n": 2 * KEYS}])


def check(node, when):
    text = f"SELECT count(*) AS n FROM sums WHERE n = 2 AND total = 2 * k + {KEYS}"
    until(f"{when}: all sums", 300, lambda: node.sql(text) == [{"n": KEYS}])
    on_disk = int(metric(node, "state_disk_bytes")) >> 20
    if on_disk < 64 or any(name.startswith("state-") for name in os.listdir(node.data)):
        sys.exit(f"state_disk: {when}: {on_disk} MB are on disk, and the folder has {os.listdir(node.data)}")
    print(f"{when}: {KEYS} right rows, {on_disk} MB on disk")


def main():
    with tempfile.TemporaryDirectory() as folder:
        with open(f"{folder}/p.sql", "w", encoding="utf-8") as file:
            file.write(PIPELINE)
        limits = {"DATAPRISM_MEMORY": "512MB", "DATAPRISM_STATE_MEMORY": "160MB"}
        roomy = Node(f"{folder}/roomy", file.name, environment=limits)
        try:
            start(roomy)
            check(roomy, "built")
            order(roomy, "snapshots/create")
            roomy.kill()
            start(roomy)
            check(roomy, "restored")
        finally:
            roomy.stop()


if __name__ == "__main__":
    main()
