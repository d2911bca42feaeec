#!/usr/bin/env python3
"""State beyond --state-memory: a view that is larger than the node's memory is right, also after a restart from its snapshot.
Once it exceeds --state-disk too, it is suspended and the node goes on."""

import os
import sys
import tempfile

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from cluster import until
from moves import metric
from node import Node
from snapshots import order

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
        tight = Node(f"{folder}/tight", file.name, environment=limits | {"DATAPRISM_STATE_DISK": "64MB"})
        try:
            start(roomy)
            check(roomy, "built")
            order(roomy, "snapshots/create")
            roomy.kill()
            start(roomy)
            check(roomy, "restored")
            start(tight)
            until("the suspension", 300, lambda: b"outgrew" in tight.request("GET", "/status")[2])
            with open(tight.log_path, encoding="utf-8") as log:
                until("a word about the limit", 60, lambda: "64 MB of --state-disk" in log.read())
            print("beyond the disk's limit: the view is suspended, and the other one is right")
        finally:
            roomy.stop()
            tight.stop()


if __name__ == "__main__":
    main()
