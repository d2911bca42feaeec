"""Sources know a broker that is behind from a topic that has lost records, and sinks leave nothing behind."""

import contextlib
import json
import os
import sqlite3
import subprocess

import pytest
from mock_kafka import MockCluster

from testbed import kafka
from testbed.support import PATIENCE_SECONDS, succeed, until

pytestmark = pytest.mark.seconds(15)
REFILL = """
import sys
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
client = {"bootstrap.servers": sys.argv[1]}
admin = AdminClient(client)
admin.delete_topics(["t"])["t"].exception()
admin.create_topics([NewTopic("t", 1, 1, config={"retention.ms": "-1"})])["t"].result()
producer = Producer(client)
for number in range(*map(int, sys.argv[2:])):
    producer.produce("t", '{"id": %d}' % number)
assert producer.flush(60) == 0
"""


@pytest.fixture
def mock(node):
    node.environment["LD_LIBRARY_PATH"] = kafka.install()
    with contextlib.closing(MockCluster()) as cluster:
        yield cluster


def source(name, brokers, more=""):
    return f"CREATE SOURCE {name} (id bigint) WITH (connector = 'kafka', brokers = '{brokers.address}'{more});"


def status(node, name):
    return next(one for one in json.loads(node.command("admin", "connectors", "--json"))["connectors"] if one["table"] == name)


def ids(node, table):
    return [row["id"] for row in node.sql(f"SELECT id FROM {table} ORDER BY id")]


def dead(node, table):
    return [row["message"] for row in node.sql(f'SELECT message FROM "{table}.dead"')]


def stopped(node, name):
    """Waits until a source has stopped, and returns why."""
    return until(f"{name} to stop", lambda: (found := status(node, name))["state"] == "stopped" and found["error"])


def two_sources(node, mock):
    """One stops at a gap, and one goes on. Each has read 20 records."""
    for topic in ("stops", "goes"):
        mock.create(topic)
        mock.produce(topic, range(20))
    node.deploy(source("stops", mock) + source("goes", mock, ", on_gap = 'continue'"))
    until("all records", lambda: ids(node, "stops") == ids(node, "goes") == list(range(20)))


def test_sources_wait_for_the_true_leader_and_count_each_record_once(node, mock):
    two_sources(node, mock)
    node.kill()
    with mock.stale(end=20, old_end=10):
        node.start(wait=PATIENCE_SECONDS)
        for name in ("stops", "goes"):
            until("the doubt", lambda name=name: "may have lost the lead" in status(node, name).get("error", ""))
    for name in ("stops", "goes"):
        mock.produce(name, range(20, 30))
        until("the new records", lambda name=name: 29 in ids(node, name))
        assert ids(node, name) == list(range(30))
        assert dead(node, name) == []


def test_truncation_is_told_when_all_replicas_agree(node, mock):
    two_sources(node, mock)
    node.kill()
    for topic in ("stops", "goes"):
        mock.elect(topic)
    mock.truncate(end=20, new_end=17)
    node.start(wait=PATIENCE_SECONDS)
    told = "partition 0 was truncated: it was read up to offset 20, and the brokers have lost its records from 17 on"
    assert told in stopped(node, "stops")
    # The mock still has these three. They stand for new records with the same offsets.
    until("what follows the truncation", lambda: ids(node, "goes").count(19) > 1)
    assert ids(node, "goes")[:19] == [*range(18), 17]
    assert set(dead(node, "goes")) == {told}


@pytest.mark.parametrize("is_running", [True, False], ids=["running", "stopped"])
def test_topic_made_anew_with_more_records_is_known_by_its_id(is_running, node, mock):
    two_sources(node, mock)
    if not is_running:
        node.kill()
    for topic in ("stops", "goes"):
        mock.delete(topic)
        mock.create(topic)
        mock.produce(topic, range(100, 125))
    if not is_running:
        node.start(wait=PATIENCE_SECONDS)
    assert "deleted and made anew" in stopped(node, "stops")
    assert ids(node, "stops") == list(range(20))
    until("the new topic's records", lambda: 124 in ids(node, "goes"))
    assert ids(node, "goes") == [*range(20), *range(100, 125)]
    assert len(dead(node, "goes")) == 1


def refill(broker, first, end):
    subprocess.run([f"{kafka.VENV}/bin/python", "-c", REFILL, broker.address, str(first), str(end)], check=True, timeout=300)


@pytest.mark.parametrize("storage", ["stored", "virtual"])
def test_topic_made_anew_without_ids_is_known_by_its_records(storage, node, broker):
    refill(broker, 0, 3)
    node.environment["LD_LIBRARY_PATH"] = os.environ["LD_LIBRARY_PATH"]
    node.deploy(source("t", broker, f", storage = '{storage}'") + "CREATE MATERIALIZED VIEW v AS SELECT id FROM t;")
    until("all records", lambda: ids(node, "v") == [0, 1, 2])
    assert node.stop() == 0
    refill(broker, 100, 105)
    node.start(wait=PATIENCE_SECONDS)
    until("the reason", lambda: "the topic was made anew" in node.command("status"))
    if storage == "stored":
        node.sql(stopped(node, "t").split(" say ")[-1].replace("…", "t"))
        until("the new records", lambda: ids(node, "v") == [0, 1, 2, *range(100, 105)])


@pytest.mark.seconds(25)
def test_virtual_source_goes_on_when_its_brokers_are_back(node, broker):
    refill(broker, 0, 3)
    node.environment["LD_LIBRARY_PATH"] = os.environ["LD_LIBRARY_PATH"]
    node.deploy(source("t", broker, ", storage = 'virtual'") + "CREATE MATERIALIZED VIEW v AS SELECT id FROM t;")
    until("all records", lambda: ids(node, "v") == [0, 1, 2])
    node.kill()
    broker.pause()
    node.start(wait=PATIENCE_SECONDS)
    until("the reason", lambda: b"It goes on when the brokers answer" in node.request("POST", "/sql", b"SELECT * FROM v")[2])
    broker.resume()
    until("the rows", lambda: ids(node, "v") == [0, 1, 2])


def test_a_connection_reaches_only_the_brokers_that_the_node_allows(bare, broker):
    bare.extra = ["--post-to", "127.0.0.1:1"]
    bare.start().sql(f"CREATE CONNECTION bus WITH (connector = 'kafka', brokers = '{broker.address}')")
    bare.sql("CREATE SOURCE t (id bigint) WITH (connection = 'bus'); CREATE SINK s FROM t WITH (connection = 'bus', topic = 'out')")
    until("refusals", lambda: ["--post-to" in str(task) for task in bare.sql("SELECT error FROM dataprism.tasks")] == [True, True])
    assert "--post-to" in str(bare.sql("CHECK CONNECTOR bus"))
    assert "--post-to" in str(bare.sql(f"CHECK CONNECTOR WITH (connector = 'kafka', brokers = '{broker.address}', topic = 'none')"))
    bare.kill()
    bare.extra = ["--post-to", broker.address]
    assert bare.start().sql("CHECK CONNECTOR bus")[-1]["text"] == "ok"


def test_brokers_that_a_cluster_names_must_be_allowed_too(bare, broker):
    """The broker calls itself 127.0.0.1, and the node allows only its other name."""
    options = f"connector = 'kafka', brokers = 'localhost:{broker.port}'"
    bare.extra = ["--post-to", "localhost"]
    bare.start().sql(f"CREATE TABLE t (id int); INSERT INTO t VALUES (1); CREATE SINK s FROM t WITH ({options}, topic = 'out')")
    subprocess.run([os.path.join(kafka.VENV, "bin", "python"), "-c", "import sys; from confluent_kafka.admin import AdminClient, NewTopic\n"
                    "admin = AdminClient({'bootstrap.servers': sys.argv[1]}); admin.create_topics([NewTopic('out', 1, 1)])['out'].result()", broker.address], check=True)
    until("the refusal", lambda: f"names the broker {broker.address}" in str(bare.sql("SELECT error FROM dataprism.tasks")))
    bare.kill()
    bare.extra += ["--post-to", "*.0.0.1"]
    bare.start().sql(f"CREATE SOURCE back (id int) WITH ({options}, topic = 'out')")
    until("the row", lambda: bare.sql("TABLE back") == [{"id": 1}])


def test_with_an_old_librdkafka_each_source_and_sink_says_what_will_not_work(node, folder):
    """A library that is loaded first names an old version."""
    (folder / "old.c").write_text('int rd_kafka_version(void) { return 0x020002ff; } char *rd_kafka_version_str(void) { return "2.0.2"; }')
    succeed("cc", "-shared", "-fPIC", "-o", folder / "old.so", folder / "old.c")
    node.environment["LD_PRELOAD"] = str(folder / "old.so")
    with contextlib.closing(MockCluster()) as mock:
        node.deploy(source("t", mock) + f"CREATE SINK s FROM t WITH (connector = 'kafka', brokers = '{mock.address}', topic = 'out');")
        for name in "ts":
            until("the note", lambda name=name: f"{name}: librdkafka 2.0.2 cannot log in to Kafka 4 with SCRAM" in node.command("status"))


def test_dropped_sinks_leave_no_topics(bare, folder):
    def topics():
        with contextlib.closing(sqlite3.connect(f"file:{next(folder.rglob('log.sqlite'))}?mode=ro", uri=True)) as log:
            return [name for (name,) in log.execute("SELECT name FROM topics WHERE name LIKE '_dataprism.sink.%'")]

    bare.start().sql("CREATE TABLE t (id int)")
    for name in ("kept", "gone", "l" * 60):
        bare.sql(f"CREATE SINK {name} FROM t WITH (connector = 'file', path = '{folder}')")
    until("three topics", lambda: len(topics()) == 3)
    bare.sql("DROP SINK gone")
    until("two topics", lambda: len(topics()) == 2)
    bare.sql(f"DROP SINK {'l' * 60}")
    bare.kill()
    bare.start()
    until("one topic", lambda: len(topics()) == 1)
    assert ".kept." in topics()[0]
