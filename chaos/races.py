#!/usr/bin/env python3
"""Things that happen to a cluster at a bad moment. No node may end, and no sink may stay stuck.

  chaos/races.py
"""

import contextlib
import os
import signal
import sqlite3
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

from moves import begin

from testbed.admin import count, members, order, shared, snapshots
from testbed.cluster import check, log_of, until
from testbed.failpoints import RULE_BYTES, build_failpoints


def deleted_while_read(folder, a, b):
    """The snapshot that a node starts from is deleted. The node has done nothing wrong, and must take the one before."""
    library, rule = os.path.join(folder, "failpoints.so"), Path(folder, "b.rule")
    build_failpoints(library)
    for node in (a, b):
        node.extra = ["--snapshots", os.path.join(folder, "disk", "snapshots"), "--snapshot-interval", "3600"]
    pusher, push = begin(a)
    b.start()
    until("two nodes", 120, lambda: shared([a, b]))
    for _ in range(2):
        push()
        order(a, "snapshots/create")
    for node in (a, b):
        node.kill()
    rule.write_bytes(b"snapshot.read.before=pause@1".ljust(RULE_BYTES, b"\0"))
    b.environment |= {"LD_PRELOAD": library, "DATAPRISM_FAILPOINTS": str(rule)}
    b.start()
    until("a read of b", 120, lambda: count(b.log_path, "failpoint:"))
    a.start()
    until("the deletion", 120, lambda: order(a, f"snapshots/{snapshots(a)[-1]['epoch']}/delete") is not None)
    b.process.send_signal(signal.SIGCONT)
    until("two nodes again", 120, lambda: b.process.poll() is not None or shared([a, b]))
    if b.process.poll() is not None:
        sys.exit("races: b has ended because its snapshot was deleted")
    push()
    check([a, b], pusher.acknowledged, "a deleted snapshot")
    print("  a node whose snapshot is deleted goes on")


def fenced_sink(folder, a):
    """A former coordinator wakes up and opens the log of a sink. That fences the present one."""
    def written(wanted):
        return sum(len(path.read_text().splitlines()) for path in Path(folder).glob("out-*.ndjson")) == wanted

    _, push = begin(a)
    a.sql(f"CREATE SINK out FROM events WITH (connector = 'file', path = '{folder}', interval = '100 milliseconds')")
    push()
    until("the first rows", 120, lambda: written(100))
    with contextlib.closing(sqlite3.connect(Path(log_of(folder).removeprefix("embedded:"), "log.sqlite"), timeout=60)) as log, log:
        if log.execute("UPDATE writers SET epoch = epoch + 1 WHERE id LIKE '_dataprism.sink.%'").rowcount != 1:
            sys.exit("races: the log has no writer of the sink")
    push()
    until("rows after the sink was fenced", 120, lambda: written(200))
    print("  a sink that was fenced goes on, and writes each row once")


def clock_ahead(folder, a):
    """A sink writes while the clock is a day ahead. It takes that back, and no later start brings that time back."""
    def recent(wanted):
        return a.sql("SELECT count(*) AS n FROM recent") == [{"n": wanted}]

    def sink(name):
        a.sql(f"CREATE SINK {name} FROM recent WITH (connector = 'file', path = '{folder}', interval = '100 milliseconds')")

    def written(name, wanted):
        return sum(len(path.read_text().splitlines()) for path in Path(folder).glob(f"{name}-*.ndjson")) == wanted

    def push(number):
        row = {"id": number, "at": datetime.now(UTC).isoformat()}
        until("a push", 120, lambda: a.append("visits", [row], key=str(number)))

    library, rule = os.path.join(folder, "failpoints.so"), Path(folder, "a.rule")
    build_failpoints(library)
    rule.write_bytes(bytes(RULE_BYTES))
    a.environment |= {"LD_PRELOAD": library, "DATAPRISM_FAILPOINTS": str(rule)}
    a.extra = ["--snapshots", "none"]
    begin(a)
    a.sql("CREATE TABLE visits (id bigint, at timestamptz);"
          "CREATE MATERIALIZED VIEW recent AS SELECT id FROM visits WHERE at > now() - interval '1 hour'")
    sink("early")
    push(1)
    until("the row", 120, lambda: written("early", 1))
    with open(rule, "r+b", buffering=0) as file:
        file.write(b"clock.read.after=shift@86400")
        until("the end of the row", 120, lambda: written("early", 2))
        file.seek(0)
        file.write(bytes(RULE_BYTES))
    until("the right time", 120, lambda: recent(1) and written("early", 3))
    sink("late")
    until("a later sink", 120, lambda: written("late", 1))
    a.kill()
    a.start()
    push(2)
    until("new rows after a start", 120, lambda: recent(2) and written("late", 2) and written("early", 4))
    print("  a sink that wrote by a wrong clock writes the difference")


def main():
    with tempfile.TemporaryDirectory() as folder, members(folder, "ab") as nodes:
        deleted_while_read(folder, *nodes)
    with tempfile.TemporaryDirectory() as folder, members(folder, "a") as nodes:
        fenced_sink(folder, *nodes)
    with tempfile.TemporaryDirectory() as folder, members(folder, "a") as nodes:
        clock_ahead(folder, *nodes)


if __name__ == "__main__":
    main()
