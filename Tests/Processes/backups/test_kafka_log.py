"""A log in Kafka owns only its own topics, and can be moved, restored and followed. KAFKA_BROKERS names real brokers to try."""

import json
import os
import shutil
import subprocess

import pytest
from secure import Person

from testbed import kafka
from testbed.node import Refused, binary
from testbed.support import Bare, run, until

pytestmark = pytest.mark.seconds(20)
ADMIN = """
import sys
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic
client, topic = {"bootstrap.servers": sys.argv[1]}, sys.argv[2]
admin = AdminClient(client)
"""
SHOP = """CREATE TABLE orders (id bigint, who text) WITH (partitions = 2{});
CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM orders"""
ARCHIVED = ", archive = true, archive_interval = '1 second'"
RECORDS = "SELECT id, _partition, _offset, _append_time FROM orders ORDER BY id"


class Site:
    """Starts nodes, each with a new disk."""

    def __init__(self, folder, brokers, monkeypatch):
        self.folder, self.brokers, self.patch, self.count = folder, brokers, monkeypatch, 0

    def flags(self, name):
        (self.folder / name).mkdir(exist_ok=True)
        return ["--log", self.brokers.log(name), "--snapshots", str(self.folder / name)]

    def start(self, name, *more):
        self.count += 1
        (self.folder / str(self.count)).mkdir()
        node = Bare(self.folder / str(self.count))
        self.patch.setenv("TEST_LOG", self.brokers.log(name) if name else "")
        node.extra = [*(self.flags(name)[2:] if name else []), *map(str, more)]
        return node.start()

    def neighbour(self, topic, script):
        command = [os.path.join(kafka.VENV, "bin", "python"), "-c", ADMIN + script, self.brokers.address, self.brokers.prefix + topic]
        return subprocess.check_output(command, text=True).strip()


@pytest.fixture
def site(folder, monkeypatch):
    monkeypatch.setenv("LD_LIBRARY_PATH", kafka.install())
    brokers = kafka.brokers(str(folder / "broker"))
    yield Site(folder, brokers, monkeypatch)
    brokers.stop()


def push(node, ids):
    token = node.append("orders", [{"id": id, "who": f"person {id}"} for id in ids])["token"]
    node.sql("TABLE total", after=token)
    return token


def recount(node, name="again"):
    node.sql(f"CREATE MATERIALIZED VIEW {name} AS SELECT count(DISTINCT who) AS n FROM orders")
    return node.sql(f"TABLE {name}")[0]["n"]


def test_a_topic_of_others_is_kept_until_it_is_adopted(site):
    node = site.start("a")
    site.neighbour("a.orders", "admin.create_topics([NewTopic(topic, 2, 1, config={'retention.ms': '-1', 'retention.bytes': '-1',"
                   "'message.timestamp.type': 'LogAppendTime'})])[topic].result()")
    node.sql(SHOP.format(""))
    with pytest.raises(Refused, match="ADOPT TOPIC"):
        node.sql("ALTER TABLE orders SET (retention = '1 second')")
    node.sql("ADOPT TOPIC orders")
    node.sql("ALTER TABLE orders SET (retention = '1 second')")


def test_a_table_is_refused_on_a_topic_that_deletes_records(site, folder):
    node = site.start("a")
    keeping = {"retention.ms": "-1", "retention.bytes": "-1", "cleanup.policy": "delete", "message.timestamp.type": "LogAppendTime"}
    for number, (key, value) in enumerate([("retention.ms", "604800000"), ("retention.bytes", "1000000"), ("cleanup.policy", "compact")]):
        site.neighbour(f"a.t{number}", f"admin.create_topics([NewTopic(topic, 1, 1, config={keeping | {key: value}})])[topic].result()")
        for statement in (f"CREATE TABLE t{number} (id int)", f"CREATE TABLE named (id int) WITH (topic = 't{number}')"):
            with pytest.raises(Refused, match=f"{key}={value}, so Kafka would delete"):
                node.sql(statement)
    (folder / "shop.sql").write_text("CREATE TABLE t0 (id int)")
    planned = Person(folder).run("release", "plan", "shop.sql", "--url", node.url)
    assert planned.returncode != 0 and "so Kafka would delete" in planned.stderr
    site.neighbour("a.kept", f"admin.create_topics([NewTopic(topic, 1, 1, config={keeping})])[topic].result()")
    with pytest.raises(Refused, match="belongs to another system"):
        node.sql("CREATE TABLE kept (id int CHECK (id > 0))")
    node.sql("CREATE TABLE kept (id int); INSERT INTO kept VALUES (1); DROP TABLE kept; CREATE TABLE kept (id int)")
    assert node.sql("TABLE kept") == []
    with pytest.raises(Refused, match="belongs to another system"):
        node.sql("ALTER TABLE kept ADD UNIQUE (id)")
    # Dropping the table has deleted nothing of the other system's topic.
    assert node.sql("CREATE TABLE whole (id int) WITH (topic = 'kept'); TABLE whole") == [{"id": 1}]


@pytest.mark.skipif(not kafka.is_given(), reason="only real brokers give a new topic another id; name them in KAFKA_BROKERS")
def test_a_table_stops_if_its_topic_is_made_again(site):
    make = "admin.create_topics([NewTopic(topic, 1, 1, config={'retention.ms': '-1', 'message.timestamp.type': 'LogAppendTime'})])[topic].result()"
    fill = """
producer = Producer(client)
for number in range(10, 20):
    producer.produce(topic, '{"id": %d}' % number)
producer.flush()"""
    node = site.start("a")
    node.sql("CREATE TABLE t (id int PRIMARY KEY) WITH (partitions = 1); INSERT INTO t VALUES (1), (2); CREATE TABLE other AS SELECT 1 AS n")
    node.stop()
    site.neighbour("a.t", "admin.delete_topics([topic])[topic].result()")
    until("the topic is gone", lambda: site.neighbour("a.t", "print(topic in admin.list_topics().topics)") == "False")
    site.neighbour("a.t", make + fill)
    node.start()
    until("the table stops", lambda: "deleted and made again" in node.request("GET", "/status")[2].decode())
    with pytest.raises(Refused, match="deleted and made again"):
        node.sql("ADOPT TOPIC t")
    assert node.sql("TABLE other") == [{"n": 1}]
    node.sql("DROP TABLE t")
    node.sql("CREATE TABLE again (id int) WITH (topic = 't')")
    until("the new topic's records", lambda: node.sql("SELECT count(*) AS n FROM again") == [{"n": 10}])


@pytest.mark.skipif(not kafka.is_given(), reason="only real brokers change a topic's settings; name them in KAFKA_BROKERS")
def test_no_query_reads_a_topic_that_became_compacted(site):
    node = site.start("a")
    node.sql("CREATE TABLE t (id int) WITH (partitions = 1); INSERT INTO t VALUES (1)")
    node.sql("INSERT INTO t VALUES (2)")
    site.neighbour("a.t", """from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource
policy = ConfigEntry("cleanup.policy", "compact", incremental_operation=AlterConfigOpType.SET)
[changed.result() for changed in admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=[policy])]).values()]""")
    node.stop()
    node.start()
    with pytest.raises(Refused, match="cleanup.policy=compact"):
        node.sql("SELECT count(*) FROM t")


def test_a_restore_names_the_foreign_topic_under_its_prefix(site, folder):
    node = site.start("a")
    node.sql(SHOP.format(""))
    push(node, range(3))
    node.command("backup", "create", folder / "backup", "--data", node.data, *site.flags("a"))
    site.neighbour("b.theirs", "admin.create_topics([NewTopic(topic, 1, 1)])[topic].result()")
    code, text = run(binary(), "backup", "restore", folder / "backup", "--data", folder / "restored", *site.flags("b"))
    assert code != 0 and "b.theirs" in text


def test_added_partitions_raise_the_alert(site):
    node = site.start("a")
    node.sql(SHOP.format(""))
    node.stop()
    site.neighbour("a.orders", "admin.create_partitions([NewPartitions(topic, 3)])[topic].result()")
    node.start()
    until("the metric", lambda: b"dataprism_topics_unsafe 1" in node.request("GET", "/metrics")[2])
    assert "partitions were added" in str(node.sql("TABLE dataprism.jobs"))


def test_a_log_moves_twice_with_its_offsets_tokens_and_sinks(site, folder):
    (folder / "out").mkdir()
    old, log, tokens = site.start(None, "--files", folder), None, []
    old.sql(SHOP.format("") + f"; CREATE SINK copy FROM orders WITH (connector = 'file', path = '{folder}/out', interval = '1 second')")
    for name in "ab":
        tokens.append(push(old, range(len(tokens) * 50, len(tokens) * 50 + 50)))
        before = old.sql(RECORDS)
        old.stop()
        old.command("log", "move", *site.flags(name)[1:], "--log", log or f"embedded:{old.data}/log")
        with pytest.raises(RuntimeError, match="moved"):
            old.start()
        old, log = site.start(name, "--files", folder), site.brokers.log(name)
        assert old.sql(RECORDS, after=tokens) == before
    push(old, [100])
    assert recount(old) == 101 == old.sql("TABLE total")[0]["n"]
    until("each row once", lambda: sum(file.read_text().count("person") for file in (folder / "out").rglob("[!.]*json*")) == 101)


def test_a_backup_brings_back_a_lost_kafka(site, folder):
    node = site.start("a")
    node.sql(SHOP.format(""))
    for ids in (range(30), range(30, 40)):
        push(node, ids)
        node.command("snapshot", "create")
        node.command("backup", "create", folder / "backups", "--records", "--data", node.data, *site.flags("a"))
    before = node.sql(RECORDS)
    push(node, [99])
    node.kill()
    shutil.rmtree(folder / "a")
    node.command("verify", "--backup", folder / "backups")
    assert "total: 1 rows" in node.command("backup", "restore", folder / "backups", "--test", "--data", folder / "trial")
    assert "after that time are lost" in node.command("backup", "restore", folder / "backups", "--data", folder / "none", *site.flags("b"))
    node = site.start("b")
    assert node.sql(RECORDS) == before
    push(node, [40])
    assert recount(node) == 41


def test_a_standby_has_the_archive_of_a_lost_region(site, folder):
    node = site.start("a", "--archive", folder / "lake")
    node.sql(SHOP.format(ARCHIVED))
    push(node, range(30))
    until("the archive", lambda: node.sql("SELECT rows FROM dataprism.archives") == [{"rows": 30}])
    node.command("snapshot", "create")
    node.command("backup", "create", folder / "backups", "--records", "--data", node.data, *site.flags("a"))
    follow = ["standby", "follow", folder / "backups", folder / "west", "--archive", folder / "lake", "--every", 0, "--json"]
    assert json.loads(node.command(*follow))["backup"] == 1
    node.kill()
    for lost in ("a", "lake", "backups"):
        shutil.rmtree(folder / lost)
    node.command("standby", "promote", folder / "west", "--data", folder / "none", *site.flags("b"))
    assert recount(site.start("b", "--archive", folder / "west" / "archive")) == 30
    with pytest.raises(Refused, match="promoted"):
        node.command(*follow)


def test_an_erasure_takes_the_records_out_of_kafka(site, folder):
    node = site.start("a", "--archive", folder / "lake")
    node.sql(SHOP.format(ARCHIVED).replace("partitions = 2", "partitions = 1"))
    push(node, range(30))
    node.command("erase", "orders", "--where", "id = 7", "--yes")
    assert int(site.neighbour("a.orders", "print(Consumer(client | {'group.id': 'g'}).get_watermark_offsets(TopicPartition(topic, 0))[0])")) > 7
    assert recount(node) == 29


def test_the_check_tries_the_brokers_and_leaves_no_topic(site, bare):
    bare.command("node", "--check", "--data", bare.data, *site.flags("a"))
    until("no topic", lambda: site.neighbour("a.", "print([t for t in admin.list_topics().topics if t.startswith(topic)])") == "[]")


def test_a_running_node_prevents_a_move_and_is_fenced_by_a_promotion(site, folder):
    node = site.start("a")
    node.sql(SHOP.format(""))
    push(node, range(3))
    with pytest.raises(Refused, match="stop them first"):
        node.command("log", "move", *site.flags("b")[1:], "--log", site.brokers.log("a"))
    node.command("snapshot", "create")
    node.command("backup", "create", folder / "backups", "--records", "--data", node.data, *site.flags("a"))
    node.command("standby", "follow", folder / "backups", folder / "west", "--every", 0)
    node.command("standby", "promote", folder / "west", "--data", folder / "none", *site.flags("c"), "--fence", site.brokers.log("a"))
    until("its end", lambda: node.process.poll() == 1)
    assert recount(site.start("c")) == 3
