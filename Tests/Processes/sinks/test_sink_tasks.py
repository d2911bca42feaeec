"""With `tasks`, each node writes the rows of a sink that it has."""

import json
import os
import signal
import threading

import pytest
from outputs import OFTEN, create_topic, folded, in_files, in_kafka, posted

from testbed import admin
from testbed.stand_ins import Server
from testbed.support import until

pytestmark = pytest.mark.seconds(20)
PIPELINE = """CREATE TABLE t (k int, v int);
CREATE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS total FROM t GROUP BY k;"""


def push(node, key, rows):
    token = until("the push", lambda: node.append("t", rows, key=key))["token"]
    return until("the view", lambda: node.sql("SELECT * FROM sums ORDER BY k", after=token))


def status(node, sink):
    return json.loads(node.request("GET", "/status")[2])["connectors"][sink]


@pytest.mark.parametrize("fate", ["is killed", "wakes up late"])
def test_three_nodes_write_and_one_is_lost_in_a_batch(fate, cluster, broker, folder):
    is_held, go_on = threading.Event(), threading.Event()
    server = Server(lambda _: (is_held.is_set() and go_on.wait(120), (200, ""))[1])
    nodes = [cluster.add() for _ in range(3)]
    create_topic(broker, "sums")
    for node in nodes:
        node.environment["LD_LIBRARY_PATH"] = os.environ["LD_LIBRARY_PATH"]
        node.start()
    cluster.settle()
    nodes[0].sql(f"""{PIPELINE}
        CREATE SINK files FROM sums WITH (connector = 'file', path = '{folder}', tasks = 3, {OFTEN});
        CREATE SINK posts FROM sums WITH (connector = 'http', url = '{server.url}/sums', tasks = 3, {OFTEN});
        CREATE SINK plain FROM t WITH (connector = 'http', url = '{server.url}/t', tasks = 2, {OFTEN});
        CREATE SINK topic FROM sums WITH (connector = 'kafka', brokers = '{broker.address}', topic = 'sums', tasks = 3)""")

    def all_have(rows):
        until("the files", lambda: folded(in_files(folder, "files"), "k") == rows)
        until("the posts", lambda: folded(posted(server, "/sums"), "k") == rows)
        until("the topic", lambda: folded(in_kafka(broker, "sums"), "k") == rows)

    batch = [{"k": k, "v": 1} for k in range(60)]
    all_have(push(nodes[0], "first", batch))
    assert {path.stem[-2:] for path in folder.glob("files-*.ndjson")} == {"-0", "-1", "-2"}
    assert sorted(status(nodes[1], "files")["notes"][0].removeprefix("its tasks write on ").split(", ")) == ["a", "b", "c"]

    is_held.set()
    before = len(server.requests)
    rows = push(nodes[0], "second", batch)
    until("requests on their way", lambda: len(server.requests) >= before + 5)
    until("the lag", lambda: status(nodes[0], "posts")["behind"]["records"] >= 60)
    # The sinks that wait hold up no other.
    until("the files", lambda: folded(in_files(folder, "files"), "k") == rows)
    victim = next(node for node in nodes if node.name != status(nodes[0], "posts")["node"])
    others = [node for node in nodes if node is not victim]
    victim.kill() if fate == "is killed" else victim.process.send_signal(signal.SIGSTOP)
    go_on.set()
    until("work for the others", lambda: admin.shared(others))
    all_have(push(others[0], "third", batch))
    victim.process.send_signal(signal.SIGCONT)
    cluster.settle()
    all_have(push(others[0], "fourth", batch))
    until("all records", lambda: len(posted(server, "/t")) >= 240)
    assert sorted(row["k"] for row in posted(server, "/t")) == sorted([*range(60)] * 4)


def test_refused_rows_and_another_input(cluster):
    taken = []

    def answer(request):
        rows = [json.loads(line) for line in request.body.splitlines()]
        if any(row["total"] == 13 for row in rows):
            return 422, "unlucky"
        taken.extend(rows)
        return 200, ""

    server, (node, _) = Server(answer), cluster.start(2)
    node.sql(f"""{PIPELINE} CREATE MATERIALIZED VIEW few AS SELECT k, sum(v) AS total FROM t WHERE k < 5 GROUP BY k;
        CREATE SINK posts FROM sums WITH (connector = 'http', url = '{server.url}/', tasks = 2, on_error = 'skip', {OFTEN})""")
    rows = push(node, "first", [{"k": k, "v": 13 if k < 3 else k + 20} for k in range(20)])
    until("the other rows", lambda: folded(list(taken), "k") == rows[3:])
    until("the dead letters", lambda: len(node.sql("SELECT * FROM posts.dead")) == 3)
    node.sql("ALTER SINK posts SET FROM few")
    until("the difference", lambda: folded(list(taken), "k") == rows[3:5])
    assert len(taken) == 17 + 15
