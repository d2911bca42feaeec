"""Large batches wait in files of their own. Kills, backups, erasures and a full disk meet them there."""

import contextlib
import os
import random
import shutil
import sqlite3
import subprocess
import threading
import time
from pathlib import Path

import pytest
from node import binary
from support import PATIENCE_SECONDS, Bare, succeed, until

pytestmark = pytest.mark.seconds(20)
COUNT = 1000


@pytest.fixture
def node(bare, folder):
    if shutil.disk_usage(folder).free < 5 << 30:
        pytest.skip("with less than 5 GB free, the log writes no raw batches")
    return bare


def begin(node):
    node.start().sql("CREATE TABLE t (id int, who text, pad text) WITH (partitions = 2); CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t")


def push(node, number):
    ids = range(number * COUNT, (number + 1) * COUNT)
    return node.append("t", [{"id": id, "who": f"<person {id}>", "pad": "x" * 500} for id in ids], key=str(number))["token"]


def files(node):
    return sorted(Path(node.data).glob("log/log.sqlite-raw/*"))


def has(node, count, token=None):
    return node.sql("SELECT count(*) AS a, count(DISTINCT id) AS b, (TABLE v) AS c FROM t", after=token) == [dict.fromkeys("abc", count)]


def killed_with_raw(node):
    """Returns the number of pushes. The last one is raw."""
    for number in range(20):
        push(node, number)
        node.kill()
        with contextlib.closing(sqlite3.connect(f"file:{node.data}/log/log.sqlite?mode=ro", uri=True)) as log:
            if log.execute("SELECT 1 FROM batches WHERE size > length(content)").fetchall():
                return number + 1
        node.start()
    return pytest.fail("no batch was raw")


def test_kills_while_they_are_written_and_folded(node):
    begin(node)
    rng, number = random.Random(1), 0
    for _ in range(int(os.environ.get("KILLS", "2"))):
        (killer := threading.Timer(rng.uniform(0.2, 0.6), node.kill)).start()
        with contextlib.suppress(Exception):
            while True:
                push(node, number)
                number += 1
        killer.join(PATIENCE_SECONDS)
        token = push(node.start(), number)
        number += 1
        with contextlib.closing(sqlite3.connect(f"file:{node.data}/log/log.sqlite?mode=ro", uri=True)) as log:
            raw = "SELECT count(*) FROM batches WHERE size > length(content)"
            [(before,)] = log.execute(raw)
            # The kill must follow the first fold closely, so this does not back off. It asks no node.
            while log.execute(raw).fetchall()[0][0] >= max(before, 1):
                time.sleep(0.02)
            node.kill()
        assert has(node.start(), number * COUNT, token)
    until("all to be folded", lambda: not files(node))
    assert has(node, number * COUNT)


def test_a_backup_has_them(node, folder):
    begin(node)
    pushes = killed_with_raw(node)
    (folder / "other").mkdir()
    other = Bare(folder / "other")
    succeed(binary(), "log", "backup", "--log", f"embedded:{node.data}/log", f"{other.data}/log")
    assert has(other.start(), pushes * COUNT)


def test_an_erasure_leaves_nothing_in_them(node):
    begin(node)
    count = killed_with_raw(node) * COUNT
    secret = f"<person {count - 1}>"
    assert any(secret.encode() in path.read_bytes() for path in files(node))
    node.start().sql(f"ERASE FROM t WHERE who = '{secret}' CONFIRM")
    assert has(node, count - 1)
    node.kill()
    assert not any(secret.encode() in path.read_bytes() for path in files(node))


def test_a_disk_that_fills_has_them_folded(bare):
    os.mkdir(bare.data)
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=6g", "tmpfs", bare.data], check=False).returncode:
        pytest.skip("a tmpfs cannot be mounted here")
    try:
        begin(bare)
        for number in range(-30, 0):
            push(bare, number)
        pushes = 30 + killed_with_raw(bare)
        succeed("mount", "-o", f"remount,size={shutil.disk_usage(bare.data).used}", bare.data)
        bare.start()
        until("all to be folded", lambda: not files(bare))
        assert has(bare, pushes * COUNT)
    finally:
        subprocess.run(["umount", "--lazy", bare.data], check=True)
