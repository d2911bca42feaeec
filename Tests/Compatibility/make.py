#!/usr/bin/env python3
"""Writes the data directories of this folder with a released build, and what its views answered.

  DATAPRISM=/path/to/that/dataprism Tests/Compatibility/make.py e9ccacb stopped killed

A directory that is `trimmed` has a snapshot of the first half of the records. They are deleted, and the node is killed after the second half.

What is committed here is never made again: later builds must open it as it is. Only a new format, or a release that stores more, gets a new pair.
"""

import json
import os
import shutil
import sys
import tarfile
import tempfile
import time

HERE = os.path.dirname(os.path.abspath(__file__))
from testbed.admin import order, snapshots
from testbed.node import Node

TABLES = ["everything", "accounts", "orders", "readings"]


def queries():
    with open(os.path.join(HERE, "pipeline.sql")) as text:
        views = [line.split()[3] for line in text if line.startswith("CREATE MATERIALIZED VIEW")]
    return [f"SELECT * FROM {view}" for view in views] + [f'SELECT _partition, _offset, reason, record FROM "{table}.dead"' for table in TABLES]


def answers(node, after=None):
    """The rows of every query, sorted, as they are answered: a number keeps its digits."""
    rows = {}
    for query in queries():
        status, _, answer = node.request("POST", "/sql" + (f"?after={after}" if after else ""), query.encode())
        if status != 200:
            raise RuntimeError(f"{query}: {status} {answer!r}")
        rows[query] = sorted(answer.decode().splitlines())
    return rows


def trim(node):
    for _ in range(3):
        order(node, "snapshots/create")
    for part in snapshots(node)[0]["frontier"].split("~")[1:]:
        topic, partition, offset = part.rsplit(".", 2)
        if topic in TABLES:
            order(node, f"topics/{topic}/trim?partition={partition}&below={offset}")


def main():
    release = sys.argv[1]
    with open(os.path.join(HERE, "records.json")) as text:
        records = json.load(text)
    made = {}
    for ending in sys.argv[2:]:
        folder = tempfile.mkdtemp(prefix="dataprism-compatibility-")
        node = Node(os.path.join(folder, "data"), os.path.join(HERE, "pipeline.sql"), workers=2,
                    environment={"DATAPRISM_SNAPSHOT_INTERVAL": "3600"}).start()
        # e9ccacb says that it is ready before its pipeline is deployed.
        while node.request("POST", "/sql", b"SELECT 1 FROM prices")[0] != 200:
            time.sleep(0.1)
        token = None
        for number, (topic, lines) in enumerate(records):
            if ending == "trimmed" and number == len(records) // 2:
                answers(node, token)
                trim(node)
            status, _, answer = node.request("POST", f"/topics/{topic}/records", lines.encode())
            if status != 200:
                sys.exit(f"{topic}: {status} {answer!r} for {lines}")
            token = json.loads(answer)["token"]
        while json.loads(node.request("GET", "/status")[2])["connectors"]["bids"]["state"] != "finished":
            time.sleep(0.1)
        made[ending] = answers(node, token)
        node.stop() if ending == "stopped" else node.kill()
        with tarfile.open(os.path.join(HERE, f"{release}-{ending}.tar.xz"), "w:xz") as archive:
            archive.add(os.path.join(folder, "data"), "data")
        shutil.rmtree(folder)
    if any(rows != made[ending] for rows in made.values()):
        sys.exit("the directories answer differently")
    with open(os.path.join(HERE, f"{release}.json"), "w") as target:
        json.dump(made[ending], target, indent=1, ensure_ascii=False)
        target.write("\n")


if __name__ == "__main__":
    main()
