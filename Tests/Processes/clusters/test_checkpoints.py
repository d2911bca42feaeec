"""Each kind of replay goes on from its checkpoint when a node joins, is drained or dies. test_moves.py has that of a new view."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from outputs import in_files

from testbed.admin import count, order
from testbed.postgres_client import connect
from testbed.support import until

OPTIONS = ("--snapshot-interval", "1")
ROWS = 400_000
SLOW = "md5(repeat(note, 2000))"
pytestmark = pytest.mark.seconds(90)


def fill(node, columns="id int, g int, note text", options=""):
    node.sql(f"CREATE TABLE notes ({columns}) WITH (partitions = 1{options})")
    for first in range(0, ROWS, 50_000):
        rows = [{"id": id, "g": id % 10, "note": f"n{id}", "at": f"2026-01-0{1 + id // 50_000}"} for id in range(first, first + 50_000)]
        node.sql("SELECT 1", after=node.append("notes", rows)["token"])


def checkpoints(cluster):
    return {path.name for path in cluster.folder.rglob("*-*-b[0-9]*.state")}


def survives(cluster, change):
    """Waits for a new checkpoint that a snapshot names, makes the change, and waits until the work goes on from there."""
    def resumptions():
        return sum(count(node.log_path, "goes on from its checkpoint") for node in cluster.members)

    known, before = checkpoints(cluster), resumptions()
    until("a checkpoint", lambda: checkpoints(cluster) - known)
    order(next(node for node in cluster.members if node.process.poll() is None), "snapshots/create")
    change()
    until("the work to go on", lambda: resumptions() > before)


def test_a_partial_replay_survives_a_drain_of_the_coordinator_and_a_kill(cluster):
    [a] = cluster.start(1, *OPTIONS)
    b, c = cluster.start(2, *OPTIONS)
    fill(b)
    b.sql(f"CREATE MATERIALIZED VIEW sums AS SELECT g, count({SLOW}) AS n FROM notes GROUP BY 1", timeout=600)
    with ThreadPoolExecutor() as pool:
        replay = pool.submit(b.sql, "REPLAY sums WHERE g > 0", timeout=600)
        survives(cluster, lambda: order(b, "nodes/a/drain"))
        a.stop()
        survives(cluster, c.kill)
        [report] = replay.result()
    assert [report[name] for name in ("replayed", "records", "records_read", "rows_removed", "rows_added")] == ["slice", ROWS, ROWS, 0, 0]
    assert b.sql("SELECT n, count(*) FROM sums GROUP BY n") == [{"n": ROWS // 10, "count": 10}]
    assert b.sql("SHOW RELEASES")[-1]["state"] == "replayed"
    until("the end of the checkpoints", lambda: order(b, "snapshots/create") and not checkpoints(cluster))


@pytest.mark.parametrize("asked", ["the coordinator", "another node"])
def test_a_partial_replay_goes_on_without_the_node_of_its_session(cluster, asked):
    [a] = cluster.start(1, *OPTIONS)
    b, c = cluster.start(2, *OPTIONS)
    fill(b)
    b.sql(f"CREATE MATERIALIZED VIEW sums AS SELECT g, count({SLOW}) AS n FROM notes GROUP BY 1", timeout=600)
    b.sql("CREATE MATERIALIZED VIEW total AS SELECT sum(n) AS n FROM sums")
    lost = a if asked == "the coordinator" else c
    with ThreadPoolExecutor() as pool:
        replay = pool.submit(lost.sql, "REPLAY sums WHERE g + 4711 > 4711", timeout=600)
        survives(cluster, lost.kill)
        assert replay.exception()
    until("the slice, and then its reader", lambda: states(b) == ["replayed", "switched"], 600)
    assert b.sql("TABLE total") == [{"n": ROWS}]
    assert sum(count(node.log_path, "a slice was joined") for node in cluster.members) == 1


def states(node):
    return [row["state"] for row in node.sql("SHOW RELEASES") if row["source"].startswith("REPLAY")]


def slow_view(node):
    node.sql("CREATE TABLE notes (id int, g int, note text, at timestamp) WITH (partitions = 1, event_time = 'at', lateness = '1 hour')")
    node.sql("INSERT INTO notes SELECT i, i % 10, 'n' || i, '2026-03-05' FROM generate_series(1, 100000) i")
    node.sql(f"CREATE MATERIALIZED VIEW sums AS SELECT g, count({SLOW}) AS n FROM notes GROUP BY 1", timeout=600)


@pytest.mark.parametrize("end", ["cancel", "discard", "stop"])
def test_a_cancel_ends_a_partial_replay_but_a_stop_of_its_node_does_not(cluster, end):
    [a] = cluster.start(1, *OPTIONS)
    [b] = cluster.start(1, *OPTIONS)
    slow_view(a)
    with ThreadPoolExecutor() as pool, connect(b) as client:
        replay = pool.submit(client.execute, "REPLAY sums WHERE g > 0")
        [line] = until("the replay", lambda: [row for row in a.sql("SHOW RELEASES") if row["state"] == "replaying"])
        {"cancel": client.cancel, "discard": lambda: a.sql(f"DISCARD RELEASE {line['number']}"), "stop": b.stop}[end]()
        assert replay.exception() or end == "stop"
    until("its end", lambda: states(a) == ["replayed" if end == "stop" else "discarded"], 600)
    assert sum(count(node.log_path, "a slice was joined") for node in (a, b)) == (end == "stop")
    assert a.sql("REPLAY sums WHERE g = 3", timeout=600)[0]["replayed"] == "slice"


def test_a_partial_replay_waits_for_a_view_that_no_snapshot_has(cluster):
    [a] = cluster.start(1, "--snapshot-interval", "3600")
    [b] = cluster.start(1, "--snapshot-interval", "3600")
    slow_view(a)
    a.append("notes", [{"id": 0, "g": 0, "note": "late", "at": "2026-03-01"}])
    a.sql("BACKFILL notes FROM '2026-03-01' TO '2026-03-02'", timeout=600)
    with ThreadPoolExecutor() as pool:
        pool.submit(b.sql, "REPLAY sums WHERE g > 0", timeout=600)
        until("the replay", lambda: any(row["records_to_build"] for row in a.sql("SHOW RELEASES")))
        b.kill()
    until("its end", lambda: states(a) != ["replaying"], 600)
    assert states(a) == ["replayed"]


def test_an_amendment_keeps_its_slice_and_the_dead_letters(cluster):
    [a] = cluster.start(1, *OPTIONS)
    fill(a, "id int, g int, note text, at timestamp", ", event_time = 'at', lateness = '1 hour'")
    a.sql(f"CREATE MATERIALIZED VIEW sums AS SELECT date_trunc('day', at) AS day, count({SLOW}) AS n FROM notes GROUP BY 1", timeout=600)
    a.sql("SELECT 1", after=a.append("notes", [{"id": -1, "at": "2025-01-01"}])["token"])
    with ThreadPoolExecutor() as pool:
        amendment = pool.submit(a.sql, "DELETE FROM notes WHERE id % 50000 = 0 AND id > 0", timeout=600)
        survives(cluster, lambda: cluster.start(1, *OPTIONS))
        survives(cluster, cluster.members[1].kill)
        amendment.result()
    assert [row["n"] for row in a.sql("TABLE sums ORDER BY day")] == [50_000] + 7 * [49_999]
    assert a.sql("SELECT count(*) FROM notes.dead") == [{"count": 1}]
    assert count(a.log_path, "a slice was joined") == 1


def test_a_sink_with_a_new_input_writes_only_the_difference(cluster, folder):
    [a] = cluster.start(1, *OPTIONS)
    fill(a)
    (folder / "out").mkdir()
    for name, step in ("old", 200), ("new", 300):
        a.sql(f"CREATE VIEW {name}_rows AS SELECT id FROM notes WHERE (id + length({SLOW})) % {step} = 32")
    a.sql(f"CREATE SINK out FROM old_rows WITH (connector = 'file', path = '{folder}/out')", timeout=600)
    old, new = set(range(0, ROWS, 200)), set(range(0, ROWS, 300))
    until("the first rows", lambda: len(in_files(folder / "out", "out")) == len(old))
    with ThreadPoolExecutor() as pool:
        altered = pool.submit(a.sql, "ALTER SINK out SET FROM new_rows", timeout=600)
        survives(cluster, lambda: cluster.start(1, *OPTIONS))
        survives(cluster, cluster.members[1].kill)
        # The next lane computes the new input.
        known = checkpoints(cluster)
        until("a checkpoint of the resumed lane", lambda: checkpoints(cluster) - known)
        lanes = {name.rsplit("-", 2)[0] for name in checkpoints(cluster)}
        until("the next lane", lambda: {name.rsplit("-", 2)[0] for name in checkpoints(cluster)} - lanes)
        survives(cluster, lambda: cluster.start(1, *OPTIONS))
        survives(cluster, cluster.members[2].kill)
        altered.result()
    wanted = Counter([(id, False) for id in old | new] + [(id, True) for id in old - new])
    until("the difference", lambda: len(in_files(folder / "out", "out")) >= len(wanted))
    assert Counter((row["id"], bool(row.get("_deleted"))) for row in in_files(folder / "out", "out")) == wanted


def test_a_view_that_began_with_a_snapshot_misses_no_record_before_a_later_one(cluster):
    [a] = cluster.start(1, *OPTIONS)
    fill(a)
    a.sql("CREATE TABLE kinds (g int PRIMARY KEY) WITH (partitions = 1); INSERT INTO kinds VALUES (0)")
    a.sql(f"CREATE MATERIALIZED VIEW sums AS SELECT g, n FROM kinds JOIN (SELECT g, count({SLOW}) AS n FROM notes GROUP BY 1) s USING (g)", timeout=600)
    until("the trim", lambda: order(a, "snapshots/create") and a.request("POST", "/admin/v1/topics/kinds/trim?partition=0&below=1")[0] == 200)
    [b] = cluster.start(1, *OPTIONS)

    def insert_and_kill():
        a.sql("INSERT INTO kinds VALUES (1); TABLE kinds")
        order(a, "snapshots/create")
        b.kill()

    with ThreadPoolExecutor() as pool:
        replay = pool.submit(a.sql, "REPLAY sums", timeout=600)
        survives(cluster, insert_and_kill)
        replay.result()
    assert a.sql("TABLE sums ORDER BY g") == [{"g": g, "n": ROWS // 10} for g in (0, 1)]
