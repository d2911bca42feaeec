"""Tokens have a fixed size, frontiers forget what is dropped, and an epoch's record has only what moved."""

import json
import sqlite3

import pytest

from testbed.events import Events
from testbed.node import SPELLED, Refused, spelled
from testbed.postgres_client import connect
from testbed.support import until

pytestmark = pytest.mark.seconds(10)
LONG = "scanner_events_of_all_warehouses_and_all_sites_on_the_continent"


def ask(node, text, query="", headers=None):
    """The rows, and the headers."""
    status, told, body = node.request("POST", f"/sql?{query}", text.encode(), headers, timeout=120)
    if status != 200:
        raise Refused(status, body)
    return [tuple(json.loads(line).values()) for line in body.splitlines()], told


def topics(node):
    """Those that the newest epoch has offsets of."""
    token = ask(node, "SELECT count(*) FROM kept", headers=SPELLED)[1]["dataprism-frontier"]
    return {part.rsplit(".", 2)[0] for part in token.split("~")[1:]}


def create(node, count):
    names = [f"t{number}" for number in range(count)]
    node.sql("BEGIN;" + "".join(f"CREATE TABLE {name} (id int PRIMARY KEY);" for name in names) + "COMMIT")
    return names


def fill(names):
    return "".join(f"INSERT INTO {name} SELECT generate_series(1, 40);" for name in names)


def test_a_token_has_one_size_and_covers_what_it_stands_for(cluster):
    a, b = cluster.start(2)
    a.sql(f"CREATE TABLE {LONG} (id int PRIMARY KEY) WITH (partitions = 256); CREATE TABLE small (id int) WITH (partitions = 1)")
    pushes = {len(a.append("small", rows)["token"]) for rows in ([{"id": 1}], [{"id": 2}] * 1000)}
    answers = {len(ask(a, "TABLE small")[1]["dataprism-frontier"])}
    for turn in range(1, 11):
        token = a.append(LONG, [{"id": turn * 1000 + id} for id in range(1000)])["token"]
        rows, told = ask(b, f"SELECT count(*) FROM {LONG}", f"after={token}")
        assert rows == [(turn * 1000,)]
        assert ask(a, f"SELECT count(*) FROM {LONG}", f"after={told['dataprism-frontier']}")[0] == rows
        pushes.add(len(token))
        answers.add(len(told["dataprism-frontier"]))
    assert len(pushes) == len(answers) == 1
    names = create(a, 20)
    for statements, count in ((f"BEGIN; {fill(names)} COMMIT", 40), (fill(names).replace("1, 40", "41, 50"), 50)):
        token = ask(a, statements)[1]["dataprism-frontier"]
        assert len(token) in pushes | answers
        assert ask(b, "SELECT (SELECT count(*) FROM t0) AS first, count(*) FROM t19", f"after={token}")[0] == [(count, count)]


def test_a_token_of_what_is_still_to_come_waits(bare):
    bare.start().sql("CREATE TABLE t (id int) WITH (partitions = 1); CREATE MATERIALIZED VIEW v AS SELECT id, count(*) FROM t GROUP BY id")
    pushed = bare.append("t", [{"id": 1}])
    epoch = ask(bare, "TABLE v", f"after={spelled('t', pushed)}")[1]["dataprism-frontier"]
    later = [pushed["token"][:-1] + "2", f"e{int(epoch[1:], 16) + 1000:016x}", "f1~t.0.2"]
    for token in later:
        for path in ("/views/v?", "/views/v?key=1&"):
            assert bare.request("GET", f"{path}after={token}&timeout=0.05")[0] == 504, token
    for token in (epoch[:-1], epoch + "0", "e" + "f" * 16, pushed["token"][:-1], pushed["token"][:-1] + "x", "e-" + "1" * 15):
        assert bare.request("GET", f"/views/v?after={token}")[0] == 400, token


@pytest.mark.parametrize("partitions", [3, 300])
def test_a_subscription_resumes_from_a_short_token_after_a_restart(bare, partitions):
    bare.start().sql(f"""CREATE TABLE {LONG} (id int PRIMARY KEY) WITH (partitions = {partitions}); CREATE TABLE other (id int);
        CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM {LONG}""")

    def push(first):
        bare.sql("TABLE v", after=bare.append(LONG, [{"id": id} for id in range(first, first + 2000)])["token"])

    push(0)
    with Events(bare, "v") as events:
        assert events.next() == [(1, 2000)]
    assert len(events.token) < 80
    bare.sql("TABLE other", after=bare.append("other", [{"id": 1}])["token"])
    with Events(bare, "v", token=events.token) as again:
        assert again.next() == []
    for first in range(2000, 42000, 2000):
        push(first)
    with Events(bare, "v", token=events.token) as again:
        assert again.next() == [(-1, 2000), (1, 42000)]
    bare.kill()
    with Events(bare.start(), "v", token=again.token) as last:
        assert last.next() == []


def test_dropped_tables_leave_the_frontier_and_come_back_with_their_records(bare):
    bare.start().sql("CREATE TABLE kept (a int); INSERT INTO kept VALUES (1)")
    names = create(bare, 10)
    bare.sql(f"BEGIN; {fill(names)} COMMIT")
    until("their records", lambda: topics(bare) == {"kept", *names})
    bare.command("snapshot", "create")
    bare.sql("DROP TABLE " + ", ".join(names))
    until("a frontier without them", lambda: topics(bare) == {"kept"})
    for _ in range(2):
        assert bare.sql("CREATE TABLE t3 (id int PRIMARY KEY) WITH (topic = 't3'); SELECT count(*) AS n FROM t3") == [{"n": 40}]
        bare.kill()
        assert bare.start().sql("SELECT count(*) AS n FROM t3") == [{"n": 40}]
        assert topics(bare) == {"kept", "t3"}
        bare.sql("DROP TABLE t3")


def test_offsets_of_a_deleted_topic_say_nothing_about_the_next_one(bare, folder):
    table = "CREATE TABLE t (id int PRIMARY KEY) WITH (partitions = 1)"
    bare.start().sql(f"""{table}; CREATE TABLE kept (a int); INSERT INTO kept VALUES (1);
        CREATE SINK s FROM kept WITH (connector = 'file', path = '{folder}/out')""")
    with connect(bare) as pooled:
        pooled.execute("INSERT INTO t SELECT generate_series(1, 500)")
        token = bare.append("t", [{"id": 0}])["token"]
        epoch = ask(bare, "TABLE t", f"after={token}")[1]["dataprism-epoch"]
        bare.command("snapshot", "create")
        bare.sql(f"DROP TABLE t; DROP TOPIC t; {table}; CREATE MATERIALIZED VIEW v AS SELECT sum(id) AS n FROM t")
        assert pooled.execute("SELECT count(*) FROM t").fetchone() == (0,)
    for total in (7, 14):
        pushed = bare.append("t", [{"id": 7}] if total == 7 else [{"id": 3}, {"id": 4}])["token"]
        assert bare.sql("TABLE v", after=[token, pushed]) == [{"n": total}]
        assert ask(bare, "TABLE t", f"as_of={epoch}")[0] == []
        bare.kill()
        bare.start()
        # The snapshot may lack the view, which is then built after the start.
        assert until("the view", lambda: bare.sql("TABLE v")) == [{"n": total}]


def test_an_epoch_records_what_moved_and_any_epoch_can_be_read(bare):
    bare.start().sql(f"""CREATE TABLE {LONG} (id int PRIMARY KEY) WITH (partitions = 1024); CREATE TABLE t (id int);
        CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t; INSERT INTO {LONG} SELECT generate_series(1, 20000)""")
    query = f"SELECT n, (SELECT count(*) FROM {LONG}) FROM v"
    epochs = [ask(bare, "TABLE v", f"after={bare.append('t', [{'id': id}])['token']}")[1]["dataprism-epoch"] for id in range(150)]
    bare.kill()
    with sqlite3.connect(f"{bare.data}/log/log.sqlite") as log:
        sizes = sorted(size for size, in log.execute("SELECT size FROM batches b, topics t WHERE t.id = b.topic AND name = '_dataprism.epochs'"))
    log.close()
    assert len(sizes) > 150 and sizes[-8] < 400 < sizes[-1]
    bare.start()
    for count in (1, 60, 61, 149):
        assert ask(bare, query, f"as_of={epochs[count - 1]}")[0] == [(count, 20000)]
