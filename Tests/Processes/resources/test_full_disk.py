"""A full disk can be freed from inside. The log and the snapshots share a small tmpfs."""

import contextlib
import json
import os
import random
import re
import subprocess
from pathlib import Path

import pytest

from testbed.node import Refused
from testbed.support import until

pytestmark = pytest.mark.seconds(20)
NOISE = random.Random(3)
RECORDS = [{"pad": NOISE.randbytes(2000).hex()} for _ in range(500)]


@pytest.fixture
def disk(bare):
    os.mkdir(bare.data)
    mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", bare.data], capture_output=True, text=True, check=False)
    if mounted.returncode:
        pytest.skip(f"a tmpfs cannot be mounted here: {mounted.stderr.strip()}")
    yield Path(bare.data)
    subprocess.run(["umount", "--lazy", bare.data], check=True)


def take_the_rest(disk):
    """As another program would."""
    with open(disk / "ballast", "ab", buffering=0) as ballast, contextlib.suppress(OSError):
        while True:
            ballast.write(bytes(1 << 16))


def push(node, count):
    """Records that take 4 KB each. False if the disk is full."""
    try:
        return node.append("t", RECORDS[:count])
    except Refused as refusal:
        assert refusal.status == 507
        return False


def fill(node):
    """How many records fit."""
    total = 0
    for count in (500, 20):
        while push(node, count):
            total += count
    return total


def start(node, options=""):
    node.extra = ["--snapshot-interval", "1"]
    node.start().sql(f"""CREATE TABLE t (pad text) WITH (partitions = 1 {options});
        CREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM t;
        CREATE MATERIALIZED VIEW starts AS SELECT left(pad, 40) AS start, count(*) AS n FROM t GROUP BY 1""")
    return node


def counts(node, total):
    return node.sql("SELECT n FROM counted", after=until("room", lambda: push(node, 100))["token"]) == [{"n": total + 100}]


def trouble(node):
    return json.loads(node.request("GET", "/readyz")[2]).get("trouble")


def test_retention_lets_more_pass_than_the_disk_holds(bare, disk):
    node = start(bare, ", retention = '6 seconds'")
    for _ in range(39):
        until("room", lambda: push(node, 500))
    assert counts(node, 39 * 500)


@pytest.mark.parametrize("is_shared", [False, True], ids=["filled by the log", "filled by another program"])
def test_snapshot_drop_restart_and_trim_work_on_a_full_disk(is_shared, bare, disk):
    def step():
        if is_shared:
            take_the_rest(disk)
        return node

    node = start(bare)
    total = sum(500 for _ in range(12) if push(node, 500))
    total += fill(step())
    if is_shared:
        until("a report", lambda: "full" in str(trouble(node)))
    step().command("snapshot", "create")
    step().sql("DROP MATERIALIZED VIEW starts")
    node.kill()
    step().start()
    total += fill(step())
    # The records go once all kept snapshots cover them.
    until("the trim", lambda: step().command("snapshot", "create") and step().command("admin", "trim", "t", "--below", total))
    assert counts(step(), total)
    until("the end of the report", lambda: not trouble(node))


def test_snapshot_is_refused_when_even_the_reserve_is_gone(bare, disk):
    node = start(bare)
    push(node, 500)

    def refusal():
        """The node may find some room first, such as that of old snapshots. But it always answers."""
        os.truncate(disk / "log/reserve", 0)
        take_the_rest(disk)
        status, _, body = node.request("POST", "/admin/v1/snapshots/create")
        return status != 200 and body.decode()

    assert re.search("No space left|full", until("a refusal", refusal))
    (disk / "ballast").unlink()
    until("a snapshot", lambda: node.command("snapshot", "create"))
    assert counts(node, 500)


def test_dropping_a_topic_gives_the_room_back(bare, disk):
    fill(start(bare))
    take_the_rest(disk)
    bare.sql("DROP TABLE t CASCADE")
    bare.sql("DROP TOPIC t")
    assert os.path.getsize(disk / "log" / "log.sqlite") < 1 << 20
    bare.sql("CREATE TABLE t (pad text)")
    until("room for records", lambda: push(bare, 500))
