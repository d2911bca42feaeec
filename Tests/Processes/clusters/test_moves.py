"""Vnodes move while rows come: readers notice nothing, long work goes on, and placement follows the load."""

import contextlib
import json
import os
import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from outputs import folded

from testbed import admin
from testbed.admin import count, order, snapshots
from testbed.node import Refused
from testbed.support import until

BANK = """
CREATE TABLE accounts (id int PRIMARY KEY, rank int, note text);
CREATE INDEX ON accounts (rank);
CREATE TABLE payments (account int, amount int);
CREATE MATERIALIZED VIEW balances AS
  SELECT id, total FROM accounts JOIN (SELECT account, sum(amount) AS total FROM payments GROUP BY 1) s ON account = id;
CREATE MATERIALIZED VIEW paid AS SELECT sum(total) AS total FROM balances;
CREATE MATERIALIZED VIEW ranks AS SELECT rank FROM accounts;
CREATE MATERIALIZED VIEW large AS SELECT account FROM payments WHERE amount > 0"""
ACCOUNTS = 20_000


def fill(node):
    node.sql(BANK)
    node.append("accounts", [{"id": id, "rank": -id, "note": os.urandom(100).hex()} for id in range(ACCOUNTS)])
    node.sql("TABLE paid", after=node.append("payments", [{"account": id, "amount": 1} for id in range(ACCOUNTS)])["token"])


@contextlib.contextmanager
def repeating(work):
    """Calls it again and again. No call may fail."""
    failures, ends = [], threading.Event()

    def run():
        try:
            while not ends.wait(0.01):
                work()
        except (AssertionError, OSError, Refused, ValueError) as error:
            failures.append(error)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        ends.set()
        thread.join()
    if failures:
        raise failures[0]


def payer(node):
    """Returns the balances, and a function that pays once and checks what readers see then."""
    totals, chance = Counter(range(ACCOUNTS)), random.Random(1)

    def pay():
        id = chance.randrange(200)
        token = node.append("payments", [{"account": id, "amount": 1}])["token"]
        totals[id] += 1
        [row] = node.sql("SELECT total, (SELECT count(*) FROM ranks) AS ranks, (SELECT count(*) FROM large) AS large FROM paid", after=token)
        assert row == {"total": totals.total(), "ranks": ACCOUNTS, "large": totals.total()}
        assert node.sql(f"SELECT total FROM balances WHERE id = {id}") == [{"total": totals[id]}]
        assert node.sql(f"SELECT id FROM accounts WHERE rank >= {-id - 1} ORDER BY rank LIMIT 2") == [{"id": id + 1}, {"id": id}]

    return totals, pay


def restores(*nodes):
    return sum(count(node.log_path, "begins from a snapshot") for node in nodes)


def shares(node):
    return {member["name"]: member["vnodes"] for member in node.cluster()["members"]}


@pytest.mark.parametrize("options", [[], ["--state-memory", "1MB"]], ids=["in memory", "on disk"])
def test_readers_notice_no_move_and_wait_for_a_recovery(cluster, options):
    options = ["--snapshot-interval", "3600", *options]
    [a] = cluster.start(1, *options)
    [b] = cluster.start(1, *options)
    fill(b)
    with repeating(payer(b)[1]):
        order(a, "snapshots/create")
        before = restores(a, b)
        [c] = cluster.start(1, *options)
        # It leads, so the driver changes too.
        assert a.stop() == 0
        cluster.settle()
        assert restores(a, b, c) == before
        order(b, "snapshots/create")
        c.kill()
        cluster.settle()
    b.command("verify", "--snapshot", order(b, "snapshots/create")["epoch"], "--recompute")
    assert {"what": True, "why": True} in b.sql(
        "SELECT what LIKE '%from a to c%' AS what, why LIKE 'c%has joined' AS why FROM dataprism.decisions WHERE kind = 'move'")
    assert b.command("admin", "moves").strip() == "nothing is moving"


def test_a_large_vnode_takes_several_epochs(cluster):
    a, b = cluster.start(2, "--snapshot-interval", "3600")
    a.sql("""CREATE TABLE pages (id int PRIMARY KEY, n int, body text);
             CREATE MATERIALIZED VIEW total AS SELECT sum(n), max(n) FROM pages""")
    ids, rounds = range(10_000), iter(range(1, 1_000_000))
    a.sql("SELECT 1", after=a.append("pages", [{"id": id, "n": 0, "body": f"{id:016}"} for id in ids])["token"])
    a.sql("CREATE MATERIALIZED VIEW copies AS SELECT id, n, repeat(body, 5000) AS body FROM pages", timeout=600)

    def update():
        n = next(rounds)
        token = a.append("pages", [{"id": -id, "n": n} for id in ids[1:2001]])["token"]
        assert a.sql("TABLE total", after=token) == [{"sum": 2000 * n, "max": n}]
        for id in random.Random(n).sample(ids[1:2001], 20):
            assert a.sql(f"SELECT n FROM copies WHERE id = {-id}") == [{"n": n}]

    first, vnodes = order(a, "snapshots/create")["epoch"], shares(a)["b"]
    order(a, "nodes/b/drain")
    until("the drain", lambda: admin.shared([a]))
    # Each vnode has about 3 MB.
    assert order(a, "snapshots/create")["epoch"] - first > 2 * vnodes
    with repeating(update):
        order(a, "nodes/b/undrain")
        until("the move back", lambda: admin.shared([a, b]) and not a.cluster().get("moves"))
    assert b.sql("SELECT count(*) FROM copies WHERE id >= 0") == [{"count": len(ids)}]


def test_the_first_update_behind_a_join_reads_only_its_key(cluster):
    [a] = cluster.start(1, "--snapshot-interval", "3600")
    fill(a)
    order(a, "snapshots/create")
    before = admin.metric(a, "work_rows_total")
    a.sql("TABLE paid", after=a.append("payments", [{"account": 7, "amount": 1}])["token"])
    assert admin.metric(a, "work_rows_total") - before < ACCOUNTS / 2


def test_snapshots_write_only_what_has_moved(cluster, folder):
    a, *_ = cluster.start(3, "--snapshot-interval", "3600", "--snapshots-kept", "20")
    fill(a)
    order(a, "snapshots/create")
    before = snapshots(a)
    cluster.start(1, "--snapshot-interval", "3600")
    epoch = order(a, "snapshots/create")["epoch"]
    new = [line for line in snapshots(a) if line not in before]
    assert not any(line["isWhole"] for line in new)
    assert sum(line["bytes"] for line in new) < 1.3 / 4 * sum(line["bytes"] for line in before)
    a.command("snapshot", "export", epoch, folder / "export")
    a.command("verify", "--snapshot", epoch, "--recompute")


@pytest.mark.parametrize("tasks", [1, 2])
def test_a_sink_gets_each_change_once(cluster, folder, tasks):
    a, b = cluster.start(2)
    fill(a)
    (folder / "out").mkdir()
    a.sql(f"CREATE SINK out FROM balances WITH (connector = 'file', path = '{folder}/out', tasks = {tasks}, interval = '50 milliseconds')")
    totals, pay = payer(a)
    with repeating(pay):
        cluster.start(1)
        # What it has not written leaves with b.
        a.sql("ALTER SINK out PAUSE")
        b.stop()
        cluster.settle()
    a.sql("ALTER SINK out RESUME")

    def written():
        # A key's batches may be in the files of different tasks, and totals only grow.
        rows = sorted((json.loads(line) for path in (folder / "out").rglob("[!.]*json*") for line in path.read_text().splitlines()),
                      key=lambda row: row.get("total") or 0)
        assert not any(row.get("_deleted") for row in rows)
        return {row["id"]: row["total"] for row in folded(rows, "id")}

    until("the sink", lambda: written() == totals)


@pytest.mark.parametrize("victim", [0, 2], ids=["giver", "taker"])
def test_a_node_dies_within_a_move(cluster, victim):
    _, b = cluster.start(2)
    fill(b)
    with repeating(payer(b)[1]):
        cluster.add().start(wait=0)
        until("the move", lambda: b.cluster().get("moves") or shares(b).get("c"))
        cluster.members[victim].kill()
        cluster.settle()
    b.command("verify", "--snapshot", order(b, "snapshots/create")["epoch"], "--recompute")


@pytest.mark.parametrize(("key", "memory"), [("", "1GB"), ("PRIMARY KEY", "1GB"), ("PRIMARY KEY", "1MB")], ids=["log", "table", "table on disk"])
def test_a_backfill_goes_on_after_a_join_and_a_kill(cluster, folder, key, memory):
    rows = 400_000
    [a] = cluster.start(1, "--snapshot-interval", "1", "--state-memory", memory)
    a.sql(f"CREATE TABLE notes (id int {key}, note text) WITH (partitions = 1)")
    for first in range(0, rows, 50_000):
        a.sql("SELECT 1", after=a.append("notes", [{"id": id, "note": f"n{id}"} for id in range(first, first + 50_000)])["token"])
    with contextlib.suppress(OSError):
        a.request("POST", "/sql", "CREATE MATERIALIZED VIEW sums AS SELECT id % 100 AS g, count(md5(repeat(note, 2000))) AS n FROM notes GROUP BY 1", timeout=0.5)

    def progress():
        [row] = a.sql("SELECT state, progress FROM dataprism.views") or [{}]
        return 1 if row.get("state") == "ready" else row.get("progress") or 0

    until("some progress", lambda: progress() > 0.1)
    [b] = cluster.start(1, "--snapshot-interval", "1", "--state-memory", memory)
    assert until("progress after the join", progress) > 0.1
    a.append("notes", [{"id": id, "note": None if id < rows else "new"} for id in range(0, 2 * rows, rows // 50)])
    order(a, "snapshots/create")
    b.kill()
    cluster.settle()
    assert until("progress after the kill", progress) > 0.1
    until("the view", lambda: progress() == 1)
    assert a.sql("SELECT sum(n) AS n FROM sums") == [{"n": rows + (0 if key else 50)}]
    a.command("verify", "--snapshot", order(a, "snapshots/create")["epoch"])
    until("the end of the checkpoints", lambda: not list(folder.rglob("*-*-b[0-9]*.state")))


def test_a_statement_waits_for_its_view_while_the_coordinator_is_drained(cluster):
    a, b = cluster.start(2, "--snapshot-interval", "1")
    a.sql("CREATE TABLE notes (note text) WITH (partitions = 1)")
    a.sql("SELECT 1", after=a.append("notes", [{"note": f"n{id}"} for id in range(300_000)])["token"])
    with ThreadPoolExecutor() as pool:
        made = pool.submit(b.sql, "CREATE MATERIALIZED VIEW slow AS SELECT count(md5(repeat(note, 2000))) FROM notes", timeout=600)
        until("the view", lambda: a.sql("SELECT 1 FROM dataprism.views"))
        order(a, "nodes/a/drain")
        made.result()
    assert b.sql("TABLE slow") == [{"count": 300_000}]
    until("the drain", lambda: "drained" in b.command("admin", "members"))
    with pytest.raises(Refused, match="undrain it first"):
        order(b, "nodes/a/lead")
    order(b, "nodes/a/undrain")
    until("the reason", lambda: "is no longer drained" in b.command("admin", "history"))


def test_an_erasure_deletes_checkpoints(cluster, folder):
    [a] = cluster.start(1, "--snapshot-interval", "1")
    a.sql("CREATE TABLE people (id int PRIMARY KEY); CREATE TABLE notes (note text) WITH (partitions = 1); INSERT INTO people VALUES (1)")
    a.sql("SELECT 1", after=a.append("notes", [{"note": f"n{id}"} for id in range(300_000)])["token"])
    with contextlib.suppress(OSError):
        a.request("POST", "/sql", "CREATE MATERIALIZED VIEW slow AS SELECT count(md5(repeat(note, 5000))) FROM notes", timeout=0.5)
    files = until("a checkpoint", lambda: list(folder.rglob("*-*-b[0-9]*.state")))
    a.sql("ERASE FROM people WHERE id = 1 CONFIRM")
    assert not any(file.exists() for file in files)


def test_a_small_node_gets_what_it_can_hold(cluster):
    [a] = cluster.start(1, "--memory", "2GB")
    fill(a)
    cluster.start(1, "--memory", "100MB", "--state-disk", "none")
    assert 0 < shares(a)["b"] < 64
    assert "memory for state" in a.command("admin", "rebalance", "--plan")
    assert a.sql("SELECT name FROM dataprism.views WHERE state <> 'ready'") == []


def test_the_plan_names_a_key_that_no_move_can_help(cluster):
    a, _ = cluster.start(2)
    a.sql("CREATE TABLE seen (id int PRIMARY KEY, n int); CREATE MATERIALIZED VIEW total AS SELECT id, n + 1 AS n FROM seen")
    with repeating(lambda: a.append("seen", [{"id": 7 if n % 10 else n, "n": n} for n in range(500)])):
        until("the note", lambda: "have the key (7)" in a.command("admin", "rebalance", "--plan"))


def test_the_plan_names_a_key_with_much_state(cluster):
    a, _ = cluster.start(2)
    a.sql("CREATE TABLE l (k int, note text); CREATE TABLE r (k int); CREATE MATERIALIZED VIEW pairs AS SELECT note FROM l JOIN r USING (k)")
    a.sql("SELECT 1", after=a.append("l", [{"k": 7, "note": os.urandom(300).hex()} for _ in range(20_000)])["token"])
    until("the note", lambda: "MB of state. No move can help" in a.command("admin", "rebalance", "--plan"))


def test_a_query_waits_no_longer_than_its_limit(cluster):
    a, b = cluster.start(2)
    fill(a)
    order(a, "snapshots/create")
    cluster.freeze(b)
    with pytest.raises(Refused):
        a.sql("SET statement_timeout = '200ms'; SELECT count(*) FROM ranks")
    b.kill()
    assert a.sql("SELECT count(*) FROM ranks") == [{"count": ACCOUNTS}]
    until("the recovery", lambda: admin.shared([a]))
