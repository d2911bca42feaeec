"""Sinks and subscribers at the switch and the rollback of a release."""

import contextlib
import itertools
import os
import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from outputs import OFTEN, create_topic, folded, in_files, in_kafka, posted

from testbed.events import Ended, Events
from testbed.node import Refused
from testbed.postgres_client import connect
from testbed.stand_ins import Server
from testbed.support import until

pytestmark = pytest.mark.seconds(20)
TABLE = "CREATE TABLE t (k int, v int);"


def release(node, verb, text, accept=""):
    return node.sql(f"{verb} RELEASE $text${text}$text$ WITH (accept = '{accept}')")


def rows(node, token=None):
    return node.sql("SELECT * FROM sums ORDER BY k", after=token)


def follow(events, expected):
    while events.rows != Counter(tuple(row.values()) for row in expected):
        events.next()
        assert set(events.rows.values()) <= {1}


@pytest.mark.parametrize("rounds", [1, 4])
def test_switch_and_rollback_under_reads(rounds, cluster, broker, folder):
    server, nodes, ending = Server(lambda _: (200, "")), [cluster.add() for _ in range(2)], threading.Event()
    create_topic(broker, "sums")
    for node in nodes:
        node.environment["LD_LIBRARY_PATH"] = os.environ["LD_LIBRARY_PATH"]
        node.start()
    cluster.settle()
    a, b = nodes

    def pipeline(version):
        return f"""{TABLE}
            CREATE MATERIALIZED VIEW sums AS SELECT k, sum(v) * CASE WHEN k < 4 THEN {version} ELSE 1 END AS total
                FROM t WHERE k <> {version + 5} GROUP BY k;
            CREATE MATERIALIZED VIEW whole AS SELECT sum(total) AS total FROM sums;
            CREATE SINK files FROM sums WITH (connector = 'file', path = '{folder}', {OFTEN});
            CREATE SINK posts FROM sums WITH (connector = 'http', url = '{server.url}/sums', {OFTEN});
            CREATE SINK topic FROM sums WITH (connector = 'kafka', brokers = '{broker.address}', topic = 'sums');"""

    def read(node):
        for count in itertools.count(1):
            assert node.sql("SELECT (SELECT sum(total) FROM sums) = total AS is_one FROM whole") == [{"is_one": True}]
            if ending.wait(0.01):
                return count

    def write():
        while not ending.wait(0.05):
            a.append("t", [{"k": 0, "v": 1}])

    def check(version, events):
        """A new row with the next key marks the end of what the step has changed."""
        mark = next(marks)
        rest = rows(a, a.append("t", [{"k": mark, "v": 1}])["token"])[1:]
        assert rest[0] == {"k": 1, "total": version} and version + 5 not in [row["k"] for row in rest]
        for written in (lambda: in_files(folder, "files"), lambda: posted(server, "/sums"), lambda: in_kafka(broker, "sums")):
            until("the sink", lambda written=written: folded(written(), "k")[1:] == rest)
        while (mark, 1) not in events.rows:
            events.next()
            assert set(events.rows.values()) == {1}
        assert sorted(events.rows)[1:] == [tuple(row.values()) for row in rest]

    a.sql(pipeline(1))
    marks, token = itertools.count(100), a.append("t", [{"k": k, "v": 1} for k in range(10)])["token"]
    until("both nodes", lambda: rows(a, token) and rows(b, token))
    with ThreadPoolExecutor() as pool, Events(b, "sums") as events:
        load = [pool.submit(read, a), pool.submit(read, b), pool.submit(write)]
        try:
            check(1, events)
            for _ in range(rounds):
                release(a, "STAGE", pipeline(2))
                early = events.token, events.rows.copy()
                b.sql("SWITCH RELEASE")
                check(2, events)
                with Events(a, "sums", "reset=true", token=early[0], rows=early[1]) as resumed:
                    check(2, resumed)
                a.sql("ROLLBACK RELEASE")
                check(1, events)
        finally:
            ending.set()
        for task in load:
            task.result()


def test_other_columns_and_a_kill_before_the_sinks_have_written(bare, folder):
    server = Server(lambda _: (200, ""))

    def pipeline(more, condition="true", key="k"):
        return f"""{TABLE}
            CREATE MATERIALIZED VIEW sums AS SELECT {key}, sum(v) AS total{more} FROM t WHERE {condition} GROUP BY {key};
            CREATE SINK files FROM sums WITH (connector = 'file', path = '{folder}', {OFTEN});
            CREATE SINK posts FROM sums WITH (connector = 'http', url = '{server.url}/sums', {OFTEN});"""

    def all_have(expected):
        until("the files", lambda: folded(in_files(folder, "files"), "k") == expected)
        until("the posts", lambda: folded(posted(server, "/sums"), "k") == expected)

    bare.start().sql(pipeline(""))
    all_have(first := rows(bare, bare.append("t", [{"k": k, "v": k} for k in range(6)])["token"]))
    with pytest.raises(Refused, match="has written its rows with the key"):
        release(bare, "APPLY", pipeline("", key="v"))
    with Events(bare, "sums") as narrow:
        follow(narrow, first)
        release(bare, "APPLY", pipeline(", max(nullif(v, 1)) AS most", "k < 4"), "sink:files,sink:posts")
        follow(narrow, first[:4])
    all_have(rows(bare))
    assert len(in_files(folder, "files")) == 6 + 6

    # The server takes a batch in the present columns, and its answer is lost.
    server.answer, count = lambda _: (503, ""), len(server.requests)
    bare.append("t", [{"k": 0, "v": 7}])
    until("a batch on its way", lambda: len(server.requests) > count)
    bare.sql("ALTER SINK files PAUSE")
    with Events(bare, "sums") as wide:
        wide.next()
        bare.sql("ROLLBACK RELEASE")
        with pytest.raises(Ended, match="have changed"):
            follow(wide, [{"never": 0}])
    bare.kill()
    server.answer = lambda _: (200, "")
    bare.start().sql("ALTER SINK files RESUME")
    all_have(until("the view", lambda: rows(bare)))
    assert len(rows(bare)) == 6


def test_sinks_on_tables(bare, folder):
    def pipeline(more):
        return f"""CREATE TABLE keyed (k int PRIMARY KEY{more}); CREATE TABLE plain (k int{more});
            CREATE SINK keyed_out FROM keyed WITH (connector = 'file', path = '{folder}', {OFTEN});
            CREATE SINK plain_out FROM plain WITH (connector = 'file', path = '{folder}', {OFTEN});"""

    bare.start().sql(pipeline(""))
    bare.sql("INSERT INTO keyed VALUES (1); INSERT INTO plain VALUES (1)")
    until("the first rows", lambda: in_files(folder, "keyed_out") == in_files(folder, "plain_out") == [{"k": 1}])
    release(bare, "APPLY", pipeline(", v text"), "sink:keyed_out,sink:plain_out")
    bare.sql("INSERT INTO keyed VALUES (2, 'x'); INSERT INTO plain VALUES (2, 'x')")
    until("the keyed rows", lambda: folded(in_files(folder, "keyed_out"), "k") == [{"k": 1, "v": None}, {"k": 2, "v": "x"}])
    until("the plain rows", lambda: in_files(folder, "plain_out") == [{"k": 1}, {"k": 2, "v": "x"}])


@pytest.mark.parametrize("kills", [4, 12])
def test_kills_around_switches_over_a_trimmed_log(kills, bare, folder):
    """Only snapshots have the first rows. The table, a view and the columns of both sinks change with each release."""
    server, chance = Server(lambda _: (200, "")), random.Random(kills)

    columns_and_sinks = ",".join(["sink:files", "sink:posts", *(f"drop:t.extra{number}" for number in range(2 + kills))])

    def pipeline(number):
        return f"""CREATE TABLE t (k int PRIMARY KEY, v int, extra{number} {["text", "int"][number % 2]}) WITH (partitions = 1);
            CREATE MATERIALIZED VIEW sums AS SELECT k, v * {number} AS total{number} FROM t WHERE k % 5 <> {number % 5};
            CREATE SINK files FROM t WITH (connector = 'file', path = '{folder}', {OFTEN});
            CREATE SINK posts FROM sums WITH (connector = 'http', url = '{server.url}/sums', batch_rows = 3, {OFTEN});"""

    def admin(path):
        assert bare.request("POST", f"/admin/v1/{path}")[0] == 200

    def all_is_written():
        until("the files", lambda: folded(in_files(folder, "files"), "k", may_repeat=True) == bare.sql("SELECT * FROM t ORDER BY k"))
        until("the posts", lambda: folded(posted(server, "/sums"), "k", may_repeat=True) == rows(bare))

    def step(number):
        with contextlib.suppress(OSError):
            bare.sql("SWITCH RELEASE")
            bare.append("t", [{"k": number, "v": -number}])
            if number % 2:
                bare.sql(f"ROLLBACK RELEASE WITH (accept = '{columns_and_sinks}')")

    bare.start().sql(pipeline(1))
    rows(bare, bare.append("t", [{"k": k, "v": k} for k in range(20)])["token"])
    all_is_written()
    for _ in range(4):
        admin("snapshots/create")
    admin("topics/t/trim?partition=0&below=20")
    for number in range(2, 2 + kills):
        until("the release", lambda number=number: release(bare, "STAGE", pipeline(number), columns_and_sinks))
        stepping = threading.Thread(target=step, args=[number])
        stepping.start()
        stepping.join(chance.uniform(0, 0.3))
        bare.kill()
        stepping.join()
        bare.start()
        all_is_written()
        with contextlib.suppress(Refused):
            bare.sql("DISCARD RELEASE")
    assert bare.sql("SELECT count(*) AS n FROM t WHERE k < 20") == [{"n": 20}]


def test_cursor_and_tasks_follow_a_replaced_view(cluster, folder):
    a, b = cluster.start(2)
    view = "MATERIALIZED VIEW sums AS SELECT k, sum(v) AS total FROM t WHERE k {} GROUP BY k"
    a.sql(f"""{TABLE} CREATE {view.format("< 3")};
        CREATE SINK files FROM sums WITH (connector = 'file', path = '{folder}', tasks = 2, {OFTEN})""")
    token = a.append("t", [{"k": k, "v": k} for k in range(5)])["token"]
    first = until("the view", lambda: rows(b, token))
    until("the first rows", lambda: folded(in_files(folder, "files"), "k") == first)

    def epoch(db):
        """The changes of the next epoch that has any, and its token."""
        changes = []
        while (row := db.execute("FETCH 1 FROM changes").fetchone())[1] or not changes:
            changes += [(row[1], *row[3:])] if row[1] else []
        return sorted(changes), row[2]

    with connect(b) as db, db.transaction():
        db.execute("DECLARE changes CURSOR FOR SUBSCRIBE sums")
        _, token = epoch(db)
        a.sql(f"CREATE OR REPLACE {view.format('BETWEEN 1 AND 3')}")
        assert epoch(db)[0] == [(-1, 0, 0), (1, 3, 3)]
    with connect(a) as db, db.transaction():
        db.execute(f"DECLARE changes CURSOR FOR SUBSCRIBE sums AFTER '{token}' WITH (reset = true)")
        assert db.execute("FETCH 1 FROM changes").fetchone()[1] is None
        assert epoch(db)[0] == [(1, 1, 1), (1, 2, 2), (1, 3, 3)]
    last = rows(a, a.append("t", [{"k": 2, "v": 5}])["token"])
    until("the difference", lambda: folded(in_files(folder, "files"), "k") == last)
    assert len(in_files(folder, "files")) == 3 + 2 + 1
