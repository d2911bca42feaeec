"""A backup is one command and is known to restore. No copy harms its original, and a snapshot alone founds a new log."""

import fcntl
import json
import os
import random
import shutil
import sqlite3
import subprocess
import threading
from pathlib import Path

import pytest

from testbed.node import Refused, binary, log_of
from testbed.stand_ins import Bucket, Server
from testbed.support import Cluster, Single, until

pytestmark = pytest.mark.seconds(10)

PIPELINE = """
CREATE TABLE IF NOT EXISTS sales (amount bigint, note text) WITH (partitions = 1);
CREATE MATERIALIZED VIEW IF NOT EXISTS total AS SELECT count(*) AS n, sum(amount) AS amount FROM sales;
"""


def start(folder, pipeline=PIPELINE, **variables):
    """A node in a folder. Its snapshots come only when they are asked for."""
    folder.mkdir(exist_ok=True)
    node = Single(folder)
    node.environment |= {"DATAPRISM_SNAPSHOT_INTERVAL": "3600"} | {name: str(value) for name, value in variables.items()}
    return node.deploy(pipeline)


def sell(node, *amounts, note="", key=None):
    token = node.append("sales", [{"amount": amount, "note": note} for amount in amounts], key=key)["token"]
    return total(node, token)


def total(node, after=None):
    return tuple(until("the total", lambda: node.sql("SELECT n, amount FROM total", after=after))[0].values())


def snapshot(node):
    return json.loads(until("a snapshot", lambda: node.command("snapshot", "create", "--json")))["epoch"]


def trim(node, below):
    """Afterwards, these records are in the snapshots only."""
    for _ in range(4):
        snapshot(node)
    until("the trim", lambda: node.request("POST", f"/admin/v1/topics/sales/trim?partition=0&below={below}")[0] == 200
          or not snapshot(node))


def tool(node, *words):
    """Runs a command that knows nothing of the node's settings. Its last line, as JSON."""
    variables = {name: value for name, value in node.environment.items() if not name.startswith("DATAPRISM_")}
    ended = subprocess.run([binary(), *map(str, words), "--json"], capture_output=True, text=True, env=variables, check=False)
    if ended.returncode:
        raise Refused(ended.returncode, ended.stderr + ended.stdout)
    return json.loads(ended.stdout.splitlines()[-1])


def refusal(node, *words):
    with pytest.raises(Refused) as caught:
        tool(node, *words)
    return caught.value.body


def flip(path):
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


def files(folder):
    return {path: path.read_bytes() for path in folder.rglob("*.state")}


def lose(node):
    node.kill()
    shutil.rmtree(f"{node.data}/log")


@pytest.mark.parametrize(("kept", "target"), [("beside", "folder"), ("folder", "bucket"), ("bucket", "folder")])
def test_backup_restores_when_log_and_snapshots_are_lost(kept, target, folder):
    bucket = Bucket()
    places = {"beside": {}, "folder": {"DATAPRISM_SNAPSHOTS": folder / "state"}, "bucket": {"DATAPRISM_SNAPSHOTS": "s3://b/state"}}
    place = folder / "backups" if target == "folder" else "s3://b/o'clock & <co>"
    node = start(folder, **bucket.variables, **places[kept])
    sell(node, 1, 2)
    trim(node, 2)
    sell(node, 4, key="once")
    assert tool(node, "backup", "create", place, "--data", node.data)["number"] == 1
    sell(node, 8)
    lose(node)
    shutil.rmtree(folder / "state", ignore_errors=True)
    bucket.objects = {name: data for name, data in bucket.objects.items() if not name.startswith("state/")}
    assert tool(node, "verify", "--backup", place)["snapshot"]
    tool(node, "backup", "restore", place, "--data", node.data)
    assert total(node.start()) == (3, 7)
    assert sell(node, 4, key="once") == (3, 7)
    sell(node, 16)
    trim(node, 4)
    node.kill()
    assert total(node.start()) == (4, 23)


def test_a_restored_log_starts_while_another_process_has_it_open(folder):
    node = start(folder, DATAPRISM_SNAPSHOTS=folder / "state")
    sell(node, 1, 2)
    trim(node, 2)
    tool(node, "backup", "create", folder / "backups", "--data", node.data)
    lose(node)
    tool(node, "backup", "restore", folder / "backups", "--data", node.data)
    tool(node, "log", "read", "_dataprism.control", "--log", f"embedded:{node.data}/log")
    with open(f"{node.data}/log/locks", "rb") as locks:
        # As every user of the log does.
        fcntl.lockf(locks, fcntl.LOCK_SH, 1, 1 << 20)
        assert total(node.start()) == (2, 3)


def test_later_backups_copy_what_is_new_and_old_ones_go(folder):
    node, place = start(folder), folder / "backups"
    create = ("backup", "create", place, "--data", node.data)
    sell(node, *[1] * 10, note=random.Random(1).randbytes(300_000).hex())
    first = tool(node, *create)
    sell(node, 2)
    assert tool(node, *create)["copiedBytes"] < first["copiedBytes"] / 4
    lose(node)
    tool(node, "backup", "restore", place, "--number", 1, "--data", node.data)
    # Another record now has the offset of one that the second backup has.
    assert sell(node.start(), 5) == (11, 15)
    before = set(place.glob("records/*"))
    third = tool(node, *create, "--keep", 1)
    assert (third["deleted"], third["copiedBytes"] < first["copiedBytes"] / 4) == ([1, 2], True)
    assert before - set(place.glob("records/*"))
    assert tool(node, "backup", "list", place)["number"] == 3
    lose(node)
    tool(node, "backup", "restore", place, "--data", node.data)
    assert total(node.start()) == (11, 15)
    assert "not empty" in refusal(node, "backup", "restore", place, "--data", node.data)
    assert "has backups of log" in refusal(node, "backup", "create", place, "--data", start(folder / "other").data)


def test_backup_goes_on_when_records_and_snapshots_are_deleted_meanwhile(folder):
    """The bucket holds up the backup's first upload until the node has deleted all that the backup began with."""
    bucket, reached, deleted = Bucket(), threading.Event(), threading.Event()

    def answer(request):
        if request.method == "PUT":
            reached.set()
            deleted.wait()
        return bucket.serve(request)

    def delete():
        reached.wait()
        sell(node, 4)
        trim(node, 3)
        sell(node, 8)
        deleted.set()

    bucket.answer = answer
    node = start(folder, **bucket.variables)
    sell(node, 1, 2)
    snapshot(node)
    threading.Thread(target=delete, daemon=True).start()
    tool(node, "backup", "create", "s3://b/x", "--data", node.data)
    lose(node)
    tool(node, "backup", "restore", "s3://b/x", "--data", node.data)
    assert total(node.start()) == (4, 15)


def test_verify_finds_damage_in_every_file_that_a_backup_has(folder):
    node, place = start(folder), folder / "backups"
    sell(node, 1, 2)
    trim(node, 2)
    sell(node, 4, key="once")
    tool(node, "backup", "create", place, "--data", node.data)
    paths = [*place.glob("*.backup"), *place.glob("records/*"), *place.glob("state/*")]
    assert len(paths) > 6
    for path in paths:
        whole = path.read_bytes()
        flip(path)
        assert path.name in refusal(node, "verify", "--backup", place)
        path.unlink()
        refusal(node, "verify", "--backup", place)
        path.write_bytes(whole)
    for path in place.glob("records/*"):
        flip(path)
    assert "damaged" in refusal(node, "backup", "restore", place, "--data", folder / "new")
    assert not list(folder.glob("new/log/*"))
    tool(node, "backup", "create", place, "--data", node.data, "--full")
    tool(node, "verify", "--backup", place)


@pytest.mark.parametrize("harm", [flip, Path.unlink])
def test_no_command_passes_a_log_whose_only_snapshots_are_harmed(harm, folder):
    node = start(folder, DATAPRISM_SNAPSHOTS=folder / "state")
    log = f"embedded:{node.data}/log"
    sell(node, 1, 2)
    trim(node, 2)
    tool(node, "verify", "--log", log)
    for path in folder.glob("state/*/*-0.state"):
        harm(path)
    for words in ("backup", "create", folder / "backups"), ("verify",):
        assert "no node would start" in refusal(node, *words, "--log", log)
    assert "there is no backup" in refusal(node, "verify", "--backup", folder / "backups")


def test_a_backup_carries_snapshots_that_are_elsewhere(folder):
    node = start(folder, DATAPRISM_SNAPSHOTS=folder / "state")
    log = f"embedded:{node.data}/log"
    sell(node, 1, 2)
    trim(node, 2)
    tool(node, "backup", "create", folder / "backups", "--log", log)
    lose(node)
    shutil.rmtree(folder / "state")
    tool(node, "backup", "restore", folder / "backups", "--log", log)
    assert tool(node, "verify", "--log", log)["damages"] == 0
    assert total(node.start()) == (2, 3)


def test_verify_needs_no_key_for_snapshots_that_no_start_needs(folder):
    bucket = Bucket()
    node = start(folder, **bucket.variables, DATAPRISM_SNAPSHOTS="s3://b/state")
    sell(node, 1)
    snapshot(node)
    node.environment = {name: value for name, value in node.environment.items() if not name.startswith("AWS_")} | {"HOME": str(folder)}
    assert tool(node, "verify", "--log", f"embedded:{node.data}/log")["damages"] == 0
    trim(node, 1)
    assert "needs AWS_ACCESS_KEY_ID" in refusal(node, "verify", "--log", f"embedded:{node.data}/log")
    node.environment |= (other := Bucket()).variables
    assert f"the nodes use {bucket.url}" in refusal(node, "verify", "--log", f"embedded:{node.data}/log")
    assert not other.requests


@pytest.mark.parametrize("how", ["backup restore", "cp", "cp of an earlier release", "clone of the disk"])
def test_copy_and_original_leave_each_others_snapshots_alone(how, folder):
    state, target = folder / "state", folder / "copy" / "data" / "log"
    live = start(folder, DATAPRISM_SNAPSHOTS=state)
    log = Path(live.data, "log")
    sell(live, 1, 2)
    trim(live, 2)
    if how == "backup restore":
        tool(live, "backup", "create", folder / "backups", "--data", live.data)
        tool(live, "backup", "restore", folder / "backups", "--log", f"embedded:{target}")
    else:
        live.stop()
        shutil.copytree(log, target, ignore=shutil.ignore_patterns("notify"))
        if how == "cp of an earlier release":
            with sqlite3.connect(target / "log.sqlite") as database:
                database.execute("UPDATE topics SET name = '_dataprism.other' WHERE name = '_dataprism.home'")
            database.close()
        snapshot(live.start())
        if how == "clone of the disk":
            # The clone has the very file that the original had, with older content.
            live.stop()
            clone = {path.name: path.read_bytes() for path in target.iterdir()}
            shutil.rmtree(target)
            log.rename(target)
            shutil.copytree(target, log, ignore=shutil.ignore_patterns("notify"))
            for name, data in clone.items():
                (target / name).write_bytes(data)
    # A node deletes old files after it has answered.
    live.stop()
    before = files(state)
    copy = start(folder / "copy", DATAPRISM_SNAPSHOTS=state)
    assert sell(copy, 100) == (3, 103)
    trim(copy, 3)
    copy.kill()
    assert before.items() <= files(state).items()
    assert sell(live.start(), 4) == (3, 7)
    trim(live, 3)
    assert total(copy.start()) == (3, 103)


def test_a_copy_of_a_copy_finds_its_snapshots(folder):
    node = start(folder, DATAPRISM_SNAPSHOTS=folder / "state")
    log = Path(node.data, "log")
    sell(node, 1)
    trim(node, 1)
    for count in 2, 3:
        node.stop()
        # The oldest snapshot is missing, so the take-over is not complete.
        min(folder.glob("state/*/*.state"), key=lambda path: (path.name.count("-"), path.stat().st_mtime_ns)).unlink()
        shutil.copytree(log.rename(folder / f"old{count}"), log, ignore=shutil.ignore_patterns("notify"))
        assert sell(node.start(), 1) == (count, count)
        trim(node, count)


def with_sinks(folder, hook, more="", **variables):
    (out := folder / "out").mkdir()
    pipeline = PIPELINE + more + f"""
        CREATE SINK hook FROM sales WITH (connector = 'http', url = '{hook.url}', interval = '1 millisecond');
        CREATE SINK files FROM sales WITH (connector = 'file', path = '{out}', interval = '1 millisecond');"""
    return start(folder, pipeline, **variables), pipeline


def posted(hook):
    """What a receiver keeps that honours Idempotency-Key."""
    bodies = {request.headers["Idempotency-Key"]: request.body for request in reversed(hook.requests)}
    return sorted(json.loads(line)["amount"] for body in bodies.values() for line in body.splitlines())


def written(folder):
    return [json.loads(line)["amount"] for path in sorted(folder.glob("out/*.ndjson")) for line in path.read_text().splitlines()]


def deliver(node, hook, folder, amount):
    sell(node, amount)
    until("both targets", lambda: amount in posted(hook) and amount in written(folder))


def stopped(node, name):
    """Waits until a connector is stopped, and returns why."""
    def reason():
        status = json.loads(node.request("GET", "/status")[2])["connectors"][name]
        return status["state"] == "stopped" and status["lastError"]

    return until(f"the stop of {name}", reason)


def test_drill_runs_without_sinks_and_changes_no_snapshot(folder):
    hook = Server(lambda _: (200, ""))
    live, pipeline = with_sinks(folder, hook, DATAPRISM_SNAPSHOTS=folder / "state")
    deliver(live, hook, folder, 1)
    trim(live, 1)
    tool(live, "backup", "create", folder / "backups", "--data", live.data)
    restore = ("backup", "restore", folder / "backups", "--data", folder / "drill" / "data", "--snapshots", folder / "state")
    assert tool(live, *restore, "--test")["views"]["total"] == 1
    live.stop()
    before = files(folder)
    drill = start(folder / "drill", pipeline, DATAPRISM_SNAPSHOTS=folder / "state")
    assert sell(drill, 2) == (2, 3)
    assert all("test restore" in stopped(drill, name) for name in ("hook", "files"))
    epoch = json.loads(drill.command("snapshot", "list", "--json"))["snapshots"][0]["epoch"]
    for words in ("create",), ("delete", epoch):
        assert "test restore" in refusal(drill, "snapshot", *words, "--url", f"http://127.0.0.1:{drill.port}")
    assert "test restore" in refusal(drill, "backup", "resume", "--data", drill.data)
    assert drill.stop() == 0
    assert (files(folder), posted(hook), written(folder)) == (before, [1], [1])


def test_sinks_stop_after_a_restore_and_use_no_name_twice_when_resumed(folder):
    hook = Server(lambda _: (200, ""))
    node, _ = with_sinks(folder, hook)
    deliver(node, hook, folder, 1)
    epoch = tool(node, "backup", "create", folder / "backups", "--data", node.data)["epoch"]
    for amount in 2, 3, 4:
        deliver(node, hook, folder, amount)
    lose(node)
    assert tool(node, "backup", "restore", folder / "backups", "--data", node.data)["stoppedSinks"] == ["files", "hook"]
    sell(node.start(), 5)
    node.kill()
    node.start()
    for name in "hook", "files":
        assert f"last epoch was {epoch}." in stopped(node, name)
        assert f"dataprism backup resume --log embedded:{node.data}/log" in stopped(node, name)
    assert "files, hook" in refusal(node, "backup", "resume", "other", "--data", node.data)
    tool(node, "backup", "resume", "hook", "--data", node.data)
    until("the resumed sink", lambda: 5 in posted(hook))
    assert stopped(node, "files")
    assert tool(node, "backup", "resume", "--data", node.data)["resumed"] == ["files"]
    deliver(node, hook, folder, 6)
    assert posted(hook) == written(folder) == [1, 2, 3, 4, 5, 6]


def test_a_sink_that_began_anew_stops_after_a_restore_too(folder):
    hook = Server(lambda _: (200, ""))
    node, _ = with_sinks(folder, hook)
    node.sql("ALTER SINK hook RESTART")
    deliver(node, hook, folder, 1)
    tool(node, "backup", "create", folder / "backups", "--data", node.data)
    lose(node)
    tool(node, "backup", "restore", folder / "backups", "--data", node.data)
    assert "the log was restored" in stopped(node.start(), "hook")


def test_sinks_of_a_moved_log_go_on(folder):
    hook = Server(lambda _: (200, ""))
    node, _ = with_sinks(folder, hook)
    deliver(node, hook, folder, 1)
    node.stop()
    shutil.copytree(Path(node.data, "log"), folder / "larger", ignore=shutil.ignore_patterns("notify"))
    # Releases up to 0.6.0 could copy the log of a stopped node, and left this marker in the copy.
    (folder / "larger" / "copy").write_text("copied 1\n")
    node.environment["DATAPRISM_LOG"] = f"embedded:{folder}/larger"
    deliver(node.start(), hook, folder, 2)
    assert posted(hook) == written(folder) == [1, 2]


@pytest.mark.seconds(20)
def test_backup_of_a_cluster_starts_on_other_machines_and_calls_nobody(cluster, folder):
    a, _ = cluster.start(2, "--snapshots", str(folder / "state"))
    until("the pipeline", lambda: a.sql(PIPELINE))
    sell(a, 1, 2)
    trim(a, 2)
    tool(a, "backup", "create", folder / "backups", "--log", log_of(folder))
    assert tool(a, "backup", "restore", folder / "backups", "--data", folder / "drill", "--test")["views"] == {"total": 1}
    tool(a, "backup", "restore", folder / "backups", "--log", log_of(folder / "other"))
    same_name, _ = Cluster(folder / "other").start(2, "--snapshots", str(folder / "state"))
    assert sell(same_name, 4) == (3, 7)
    cluster.settle()
    assert sell(a, 8) == (3, 11)


@pytest.mark.seconds(30)
def test_backup_of_a_log_in_kafka_has_its_snapshots_and_says_so(cluster, broker, folder):
    flags = ("--log", os.environ["TEST_LOG"])
    (a,) = cluster.start(1, "--snapshots", str(folder / "state"), "--snapshot-interval", "3600")
    until("the pipeline", lambda: a.sql(PIPELINE))
    sell(a, 1, 2)
    epoch = snapshot(a)
    assert "no records" in a.command("backup", "create", folder / "backups", "--no-records", *flags)
    assert tool(a, "verify", "--backup", folder / "backups")["hasRecords"] is False
    sell(a, 4)
    a.kill()
    shutil.rmtree(folder / "state")
    assert "snapshot bootstrap" in refusal(a, "backup", "restore", folder / "backups", "--data", folder / "new" / "data")
    tool(a, "backup", "restore", folder / "backups", *flags, "--snapshots", folder / "state", "--data", a.data)
    assert total(a.start()) == (3, 7)
    a.command("verify", "--snapshot", epoch)
    tool(a, "snapshot", "bootstrap", folder / "backups", "--data", folder / "new" / "data")
    assert total(start(folder / "new")) == (2, 3)


FOUNDED = """
CREATE TABLE stock (item int PRIMARY KEY, amount int);
CREATE TABLE unread (item int PRIMARY KEY);
CREATE TABLE visits (at timestamptz);
CREATE MATERIALIZED VIEW stocked AS SELECT sum(amount) AS amount FROM stock;
CREATE MATERIALIZED VIEW recent AS SELECT count(*) AS n FROM visits WHERE at > now() - interval '1 day';
"""


@pytest.mark.parametrize("left", ["folder", "bucket", "export"])
def test_a_snapshot_alone_founds_a_new_log(left, folder):
    hook, bucket = Server(lambda _: (200, "")), Bucket()
    place = "s3://b/state" if left == "bucket" else folder / "state"
    node, _ = with_sinks(folder, hook, FOUNDED, DATAPRISM_SNAPSHOTS=place, **bucket.variables)
    node.sql("INSERT INTO stock VALUES (1, 10), (2, 20); INSERT INTO unread VALUES (1)")
    node.sql("INSERT INTO visits VALUES (now()), ('2001-01-01')")
    until("the first tick", lambda: node.sql("SELECT n FROM recent") == [{"n": 1}])
    deliver(node, hook, folder, 1)
    epoch = snapshot(node)
    if left == "export":
        node.command("snapshot", "export", epoch, place := folder / "export")
        shutil.rmtree(folder / "state")
    sell(node, 2)
    lose(node)
    told = tool(node, "snapshot", "bootstrap", place, "--data", node.data)
    assert (told["epoch"], told["emptied"], told["stopped"]) == (epoch, ["sales", "visits"], ["files", "hook"])
    assert total(node.start()) == (1, 1)
    assert f"last epoch was {epoch}." in stopped(node, "hook")
    token = node.append("stock", [{"item": 1, "amount": 11}])["token"]
    node.sql(later := "CREATE MATERIALIZED VIEW later AS SELECT count(*) AS n FROM stock", after=token)
    Path(node.pipeline).write_text(Path(node.pipeline).read_text() + later)
    assert sell(node, 4) == (2, 5)
    snapshot(node)
    node.kill()
    counts = "SELECT (SELECT amount FROM stocked) a, (SELECT n FROM later) b, (SELECT n FROM recent) c, (SELECT count(*) FROM unread) d"
    assert node.start().sql(counts) == [{"a": 31, "b": 2, "c": 1, "d": 1}]
    tool(node, "backup", "resume", "--data", node.data)
    until("the resumed sinks", lambda: 4 in posted(hook) and 4 in written(folder))
    tool(node, "verify", "--log", f"embedded:{node.data}/log")


def test_source_of_a_founded_log_waits_until_it_is_resumed(folder):
    (lines := folder / "sales.ndjson").write_text('{"amount": 1}\n')
    node = start(folder, PIPELINE.replace("partitions = 1", f"connector = 'file', path = '{lines}', follow = 'true', storage = 'stored'"))
    until("the first line", lambda: total(node) == (1, 1))
    snapshot(node)
    node.kill()
    Path(node.data, "log").rename(folder / "damaged")
    assert tool(node, "snapshot", "bootstrap", folder / "damaged", "--data", node.data)["stopped"] == ["sales"]
    assert "would begin anew" in stopped(node.start(), "sales")
    lines.write_text('{"amount": 2}\n')
    tool(node, "backup", "resume", "sales", "--data", node.data)
    until("the second line", lambda: total(node) == (2, 3))


def test_founding_takes_an_older_snapshot_if_the_newest_is_damaged(folder):
    node = start(folder, DATAPRISM_SNAPSHOTS=folder / "state")
    sell(node, 1)
    older = snapshot(node)
    sell(node, 2)
    newest = snapshot(node)
    lose(node)
    flip(next(folder.glob(f"state/*/*-{newest}-0.state")))
    assert tool(node, "snapshot", "bootstrap", folder / "state", "--data", node.data)["epoch"] == older
    assert total(node.start()) == (1, 1)
    assert "no snapshot" in refusal(node, "snapshot", "bootstrap", folder / "nothing", "--data", folder / "new")
