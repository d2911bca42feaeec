#!/usr/bin/env python3
"""A record that ends the process: after the second trap its view is suspended, and all else runs on. Once the view is
resumed, its sink goes on by itself and writes no row twice.

  chaos/traps.py

The fault is planted from outside: a preloaded library makes md5('poison') trap.
"""

import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile

from testbed.admin import order
from testbed.cluster import Member, until
from testbed.failpoints import FAULT
from testbed.node import free_port, watched

PIPELINE = """
CREATE TABLE IF NOT EXISTS words (word text) WITH (partitions = 1);
CREATE MATERIALIZED VIEW IF NOT EXISTS hashes AS SELECT md5(word) AS hash FROM words;
CREATE MATERIALIZED VIEW IF NOT EXISTS total AS SELECT count(*) AS n FROM words;
CREATE SINK IF NOT EXISTS out FROM hashes WITH (connector = 'file', path = '{files}', interval = '100 milliseconds');
CREATE SINK IF NOT EXISTS again FROM hashes WITH (connector = 'file', path = '{files}', interval = '100 milliseconds');
"""
WORDS = [{"word": "poison" if number == 37 else f"word {number}"} for number in range(100)]


def run(members, library, files):
    first, traps = members[0], []

    def written(count, sink="out"):
        lines = [line for path in files.glob(f"{sink}-*.ndjson") for line in path.read_text().splitlines()]
        if len(lines) != len(set(lines)):
            sys.exit(f"traps: the sink wrote {len(lines) - len(set(lines))} rows twice")
        return len(lines) == count

    def sink_error():
        return json.loads(first.request("GET", "/status")[2]).get("connectors", {}).get("out", {}).get("lastError", "")

    def start(member):
        member.start(join=None if member is first else first.listen)

    def supervised(test):
        """Starts nodes again that have ended, as systemd would."""
        for member in members:
            if member.process.poll() is not None:
                if member.process.returncode >= 0:
                    sys.exit(f"traps: a node has ended with code {member.process.returncode}:\n{member.tail()}")
                traps.append(signal.Signals(-member.process.returncode).name)
                start(member)
        return test()

    for member in members:
        member.environment["LD_PRELOAD"] = library
        start(member)
        member.wait_ready(120)
    until("the pipeline", 120, lambda: first.sql(PIPELINE.format(files=files)) is not None)
    until("the first push", 120, lambda: first.append("words", WORDS[:10], key="first"))
    until("the sink's first rows", 120, lambda: written(10) and written(10, "again"))
    token = until("the push", 120, lambda: supervised(lambda: first.append("words", WORDS[10:], key="words")))["token"]
    rows = until("the other view", 180, lambda: supervised(lambda: first.sql("SELECT n FROM total", after=token, timeout=2)))
    reason = until("the reason", 120, lambda: supervised(
        lambda: json.loads(first.request("GET", "/status")[2]).get("views", {}).get("hashes", {}).get("failure")))
    # In a cluster, another owner may meet the record before the first one has reported it.
    is_exact = len(members) > 1 or (len(traps) == 2 and "record 37 of words" in reason)
    if rows != [{"n": 100}] or "ended a node twice" not in reason or not is_exact:
        sys.exit(f"traps: {rows} after {traps}: {reason}")
    until("a sink that names its suspended view", 120, lambda: supervised(lambda: "suspended" in sink_error()))
    print(f"  {len(members)} nodes, {len(traps)} traps: {reason}", flush=True)

    for member in members:
        member.kill()
        del member.environment["LD_PRELOAD"]
    for member in members:
        start(member)

    # A new sink with the name of one that never ran in this process must not take over its batches.
    until("the drop", 120, lambda: first.sql("DROP SINK IF EXISTS again") is not None)
    for path in files.glob("again-*"):
        path.unlink()

    def resumed():
        first.request("POST", "/sql", b"ALTER MATERIALIZED VIEW hashes RESUME")
        return first.sql("SELECT count(*) AS n FROM hashes") == [{"n": 100}]

    until("all rows, once the fault is mended", 120, resumed)
    until("the sink's other rows", 120, lambda: written(100))
    until("the new sink", 120, lambda: first.sql(PIPELINE.format(files=files)) is not None)
    until("the new sink's rows", 120, lambda: written(100, "again"))
    order(first, "snapshots/create")
    for member in members:
        member.kill()
    for member in members:
        start(member)
    until("a last push", 120, lambda: first.append("words", [{"word": "last"}], key="last"))
    until("the other rows of both sinks", 120, lambda: written(101) and written(101, "again"))


def main():
    for names in ("a", "abc"):
        with tempfile.TemporaryDirectory(prefix="dataprism-traps-") as folder:
            library = os.path.join(folder, "fault.so")
            subprocess.run(["cc", "-shared", "-fPIC", "-o", library, "-x", "c", "-"], input=FAULT, text=True, check=True)
            members = [Member(folder, name, free_port(), f"127.0.0.1:{free_port()}") for name in names]
            files = pathlib.Path(folder, "sink")
            files.mkdir()
            with watched(*members):
                run(members, library, files)


if __name__ == "__main__":
    main()
