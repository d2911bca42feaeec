"""What a small change and a new view cost, counted in commits and rows."""

import contextlib
import itertools
import sqlite3
import tarfile
import threading
from pathlib import Path

import pytest

from testbed.node import binary
from testbed.support import ROOT, run, succeed, until

TOTALS = "SELECT p.team, count(*) AS n, sum(q.score) AS score FROM people p JOIN people q ON q.id = p.team GROUP BY 1"


def ask_log(node, query):
    with contextlib.closing(sqlite3.connect(f"{node.data}/log/log.sqlite", timeout=60)) as log, log:
        return log.execute(query).fetchall()


def test_a_record_and_its_epoch_share_a_commit_and_survive_a_kill(bare):
    bare.extra += ["--snapshots", "none"]
    bare.start().sql("CREATE TABLE t (n int); CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t")
    pushed = []

    def takes_one_commit():
        commits = "SELECT next FROM partitions WHERE topic = 0"
        [(before,)] = ask_log(bare, commits)
        pushed.append(bare.append("t", [{"n": 1}])["token"])
        assert bare.sql("TABLE v", after=pushed[-1]) == [{"n": len(pushed)}]
        return ask_log(bare, commits) == [(before + 1,)]

    for _ in range(2):
        until("a push takes one commit", takes_one_commit)
        bare.kill()
        assert bare.start().sql("TABLE v") == [{"n": len(pushed)}]


def people(node, count):
    node.sql("CREATE TABLE people (id int PRIMARY KEY, team int, score int, note text)")
    node.sql(f"INSERT INTO people SELECT n, n % 50, n % 7, md5(n::text) FROM generate_series(0, {count}) n")


def test_a_new_view_reads_no_record_of_a_table_with_a_key(bare):
    people(bare.start(), 9000)
    expected = bare.sql(f"{TOTALS} ORDER BY 1")
    ask_log(bare, "UPDATE batches SET content = x'00' WHERE topic = (SELECT id FROM topics WHERE name = 'people')")
    bare.sql(f"CREATE MATERIALIZED VIEW v AS {TOTALS}; CREATE MATERIALIZED VIEW w AS SELECT 1 / id AS share FROM people")
    assert bare.sql("TABLE v ORDER BY 1") == expected
    [failed] = bare.sql('TABLE "w.dead"')
    assert "(0,0,0,cfcd2084" in str(failed), "an error shows also the columns that the view does not read"


@pytest.mark.parametrize("nodes", [1, 3])
def test_views_are_created_while_their_table_changes(bare, cluster, nodes):
    node = bare.start() if nodes == 1 else cluster.start(nodes)[-1]
    people(node, 40_000)
    done, tokens = threading.Event(), []

    def write():
        for turn in itertools.takewhile(lambda turn: turn < 5 or not done.is_set(), itertools.count()):
            rows = [{"id": (turn * 7919 + n * 4001) % 41_000, "team": turn % 50, "score": n} for n in range(9)]
            tokens.append(node.append("people", [*rows, {"id": 40_000 - turn, "_deleted": True}])["token"])

    writer = threading.Thread(target=write)
    writer.start()
    queries = [TOTALS.replace("GROUP BY", f"WHERE p.id > {number} GROUP BY") for number in range(4)]
    try:
        for number, query in enumerate(queries):
            node.sql(f"CREATE MATERIALIZED VIEW v{number} AS {query}")
    finally:
        done.set()
        writer.join()
    for number, query in enumerate(queries):
        assert node.sql(f"TABLE v{number} ORDER BY 1", after=tokens[-1]) == node.sql(f"{query} ORDER BY 1")


def test_a_constant_side_is_whole_although_the_table_takes_several_steps(bare):
    constant = "(SELECT team, count(*) AS n FROM (VALUES (0), (1), (1)) x(team) GROUP BY 1) c"
    bare.start().sql(f"CREATE TABLE t (id int PRIMARY KEY, team int); CREATE MATERIALIZED VIEW v AS SELECT id, n FROM t JOIN {constant} USING (team)")
    people(bare, 39_999)
    bare.sql(f"CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id, n FROM people JOIN {constant} USING (team) WHERE md5(repeat(note, 900)) <> ''")
    assert bare.sql("SELECT count(*) AS n FROM v") == [{"n": 1600}]


def test_a_wrong_delay_is_refused(folder):
    code, text = run(binary(), "node", "--data", folder / "data", "--max-delay", "-1")
    assert code != 0 and "max-delay: -1; it must be 0 to 10000 milliseconds" in text


@pytest.mark.parametrize("is_damaged", [False, True])
def test_raw_batches_are_folded_when_the_log_is_opened(bare, folder, is_damaged):
    with tarfile.open(Path(ROOT, "Tests/Compatibility/d435ac0c/raw_batches.tar.xz")) as archive:
        archive.extractall(folder)
    raw, log = folder / "data/log/log.sqlite-raw", f"--log=embedded:{folder}/data/log"
    if is_damaged:
        [file] = raw.glob("3-0-2-*")
        file.write_bytes(b"x" + file.read_bytes()[1:])
        succeed(binary(), "log", "compact", log)
        assert list(raw.iterdir()) == [file]
        assert "offsets 2 to 41" in run(binary(), "verify", log)[1]
        succeed(binary(), "log", "accept-loss", log)
    succeed(binary(), "log", "compact", log)
    succeed(binary(), "verify", log)
    assert not raw.exists() and ask_log(bare, "PRAGMA user_version") == [(1,)]


def test_raw_batches_are_folded_on_a_full_disk(bare, folder):
    Path(bare.data).mkdir()
    if run("mount", "-t", "tmpfs", "-o", "size=64m", "none", bare.data)[0]:
        pytest.skip("it needs the right to mount a small disk")
    try:
        with tarfile.open(Path(ROOT, "Tests/Compatibility/d435ac0c/raw_batches.tar.xz")) as archive:
            archive.extractall(folder)
        (folder / "data/log/reserve").write_bytes(bytes(4 << 20))
        with pytest.raises(OSError):
            (folder / "data/filler").write_bytes(bytes(64 << 20))
        assert bare.start().sql("SELECT count(*) AS n FROM events") == [{"n": 44}]
        assert not (folder / "data/log/log.sqlite-raw").exists()
        bare.kill()
    finally:
        succeed("umount", "--lazy", bare.data)
