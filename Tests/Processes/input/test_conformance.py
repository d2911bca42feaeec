"""Files and Kafka keep the contract of sources. So do connections, and sources without columns."""

import json
import os
import shutil
import subprocess
from collections.abc import Iterable
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_END, TopicPartition
from confluent_kafka.admin import AdminClient
from users import User

from testbed import conformance, kafka
from testbed.conformance import Feed, Side, counts, create, listed, tasks
from testbed.node import Refused
from testbed.support import until

pytestmark = pytest.mark.seconds(15)
PRODUCE = """
import sys
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
client = {"bootstrap.servers": sys.argv[1], "log_level": 0}
admin = AdminClient(client)
admin.create_topics([NewTopic("clicks", 6, 1)])["clicks"].exception()
producer = Producer(client)
for number in sys.argv[2:]:
    producer.produce("clicks", '{"id": %s, "note": "n"}' % number, key=number, partition=int(number) % 6)
assert producer.flush(60) == 0
"""


class Files(Side):
    connector = "file"

    def __init__(self, folder: Path) -> None:
        self.folder = folder / "input"
        self.folder.mkdir()

    def options(self) -> dict[str, str]:
        return {"path": f"{self.folder}/*.ndjson", "follow": "true"}

    def missing(self) -> dict[str, str]:
        return {"path": f"{self.folder}/*.none"}

    def write(self, ids: Iterable[int]) -> None:
        for number in ids:
            with open(self.folder / f"{number % 12:02}.ndjson", "a") as file:
                file.write(json.dumps({"id": number, "note": "n"}) + "\n")

    def restart(self) -> None:
        """Rotates a file."""
        (self.folder / "01.ndjson").rename(self.folder / "01.1.ndjson")

    def save(self) -> None:
        shutil.copytree(self.folder, f"{self.folder}.saved")

    def restore(self) -> None:
        shutil.copytree(f"{self.folder}.saved", self.folder, dirs_exist_ok=True)

    def empty(self) -> None:
        for path in self.folder.iterdir():
            path.write_text("")

    def renew(self) -> None:
        shutil.rmtree(self.folder)
        self.folder.mkdir()

    def replace(self) -> None:
        self.folder.rename(f"{self.folder}.former")
        self.folder.mkdir()


class Kafka(Side):
    connector = "kafka"

    def __init__(self, broker: kafka.Broker) -> None:
        self.broker = broker
        self.write([])

    def connection(self) -> dict[str, str]:
        return {"brokers": self.broker.address}

    def options(self) -> dict[str, str]:
        return {"topic": "clicks"}

    def missing(self) -> dict[str, str]:
        return {"topic": "absent"}

    def environment(self) -> dict[str, str]:
        return {"LD_LIBRARY_PATH": os.environ["LD_LIBRARY_PATH"]}

    def write(self, ids: Iterable[int]) -> None:
        subprocess.run([f"{kafka.VENV}/bin/python", "-c", PRODUCE, self.broker.address, *map(str, ids)], check=True, timeout=120)

    def save(self) -> None:
        self.broker.stop()
        shutil.copytree(self.broker.folder, self.broker.folder + ".saved")
        self.broker.start()

    def restore(self) -> None:
        self.broker.stop()
        shutil.rmtree(self.broker.folder)
        os.rename(self.broker.folder + ".saved", self.broker.folder)
        self.broker.start()

    def empty(self) -> None:
        admin = AdminClient({"bootstrap.servers": self.broker.address, "log_level": 0})
        for deleted in admin.delete_records([TopicPartition("clicks", number, OFFSET_END) for number in range(6)]).values():
            deleted.result()

    def renew(self) -> None:
        admin = AdminClient({"bootstrap.servers": self.broker.address, "log_level": 0})
        admin.delete_topics(["clicks"])["clicks"].result()

    def replace(self) -> None:
        os.mkdir(self.broker.folder + ".saved")
        self.restore()


@pytest.fixture(params=["files", "kafka"])
def side(request, folder, monkeypatch) -> Side:
    if request.param == "files":
        return Files(folder)
    broker = request.getfixturevalue("broker")
    monkeypatch.delenv("TEST_LOG")
    return Kafka(broker)


def test_one_node(side, bare):
    conformance.check_one_node(bare, side)


def test_three_nodes(side, cluster):
    conformance.check_cluster(cluster, side)


def test_three_nodes_with_their_log_in_kafka(broker, cluster, folder):
    conformance.check_cluster(cluster, Files(folder))


def test_positions_are_found_after_they_were_summed_up(bare, folder):
    # Each position names all files, so a few appends make a summary due.
    side = Files(folder)
    for number in range(150):
        (side.folder / f"{'x' * 200}{number}.ndjson").write_text(json.dumps({"id": number}) + "\n")
    create(bare.start(), side, tasks="2")
    feed = Feed(side)
    feed.count = 150
    for _ in range(2):
        for _ in range(8):
            feed.write(12)
            feed.arrive(bare)
        bare.kill()
        feed.write(12)
        feed.arrive(bare.start())


def test_the_position_stays_when_the_number_of_tasks_changes(side, bare):
    bare.environment |= side.environment()
    bare.start()
    feed = Feed(side)
    for count in [1, 3, 2, 1]:
        feed.write()
        create(bare, side, tasks=str(count), partitions="4")
        feed.arrive(bare)
        assert len(tasks(bare)) == count
        bare.sql("DROP SOURCE events")


def test_files_of_several_tasks_do_not_make_each_other_late_and_the_last_file_wins(bare, folder):
    for day in range(1, 7):
        (folder / f"{day}.csv").write_text("id,at\n" + "".join(f"{row},2020-01-0{7 - day} 00:00:{row:02}\n" for row in range(50)))
    source = f"connector = 'file', path = '{folder}/*.csv', tasks = 3"
    bare.start().sql(f"CREATE SOURCE events (id bigint, at timestamp) WITH ({source}, event_time = 'at', lateness = '0 seconds')")
    until("the ends", lambda: [(task["state"], task["records"] > 0) for task in tasks(bare)] == [("finished", True)] * 3)
    until("all rows", lambda: counts(bare) == (300, 50))
    assert "the last one wins" in json.dumps(bare.sql(f"CREATE SOURCE keyed (PRIMARY KEY (id)) WITH ({source})"))
    until("the last file's rows", lambda: bare.sql("SELECT count(*) AS n FROM keyed WHERE at < '2020-01-02'") == [{"n": 50}])


@pytest.mark.parametrize("others", [2, 48])
def test_a_source_that_fails_in_a_loop_restarts_alone(others, bare, folder):
    side = Files(folder)
    bare.start()
    create(bare, side)
    bare.sql(";".join(f"CREATE SOURCE s{number} (id bigint) WITH (connector = 'file', {listed(side.options())})" for number in range(others)))
    bare.sql(f"CREATE SOURCE broken (id bigint) WITH (connector = 'file', path = '{folder}/later.ndjson')")
    broken = "SELECT state, restarts, error FROM dataprism.tasks WHERE name = 'broken'"
    until("restarts", lambda: bare.sql(broken)[0]["restarts"] >= 2)
    feed = Feed(side)
    feed.write()
    feed.arrive(bare)
    assert "no file matches" in bare.sql(broken)[0]["error"]
    sound = "SELECT restarts, records, lag, count(*) AS n FROM dataprism.tasks WHERE name <> 'broken' GROUP BY 1, 2, 3"
    until("no lag", lambda: bare.sql(sound) == [{"restarts": 0, "records": feed.count, "lag": 0, "n": others + 1}])
    (folder / "later.ndjson").write_text('{"id": 1}\n')
    until("its record", lambda: bare.sql("SELECT id FROM broken") == [{"id": 1}])


def test_connections_and_columns_from_the_source(bare, broker):
    side = Kafka(broker)
    bare.environment |= side.environment()
    feed = Feed(side)
    feed.write()
    bare.start().sql(f"CREATE CONNECTION other WITH (connector = 'kafka', brokers = '{broker.address}')")
    assert "id bigint" in bare.command("describe", "--connection", "other", "--option", "topic=clicks")
    assert bare.command("connector", "check", "other").endswith("ok\n")
    bare.sql("CREATE SOURCE events WITH (connection = 'other', topic = 'clicks', offset_column = 'place')")
    feed.arrive(bare)
    assert list(bare.sql("SELECT * FROM events LIMIT 1")[0]) == ["id", "note", "place"]
    for statement, reason in [
        ("CREATE CONNECTION other WITH (connector = 'kafka', brokers = 'b')", "already exists"),
        ("CREATE CONNECTION c WITH (connector = 'kafka')", "needs option"),
        ("CREATE CONNECTION c WITH (connector = 'generator')", "has no connections"),
        ("ALTER CONNECTION other SET (sasl_password = 'hunter2')", "where the secret is"),
        ("ALTER CONNECTION other SET (topic = 't')", "not an option of a connection"),
        ("CREATE SOURCE s (id int) WITH (connection = 'other', brokers = 'b')", "belongs to connection"),
        ("CREATE SOURCE s WITH (connection = 'other', topic = 'absent')", "there is no topic"),
        ("CREATE SINK s FROM events WITH (connection = 'otter', topic = 't')", "does not exist"),
        ("DROP CONNECTION other", "is used by events"),
    ]:
        with pytest.raises(Refused) as refused:
            bare.sql(statement)
        assert reason in refused.value.body.decode() and b"hunter2" not in refused.value.body

    bare.sql("ALTER CONNECTION other SET (sasl_password = 'env:DATAPRISM_SECRET_NONE')")
    until("the new option", lambda: "DATAPRISM_SECRET_NONE" in (tasks(bare)[0]["error"] or ""))
    bare.sql("ALTER CONNECTION other RESET (sasl_password)")
    bare.kill()
    feed.write()
    feed.arrive(bare.start())
    assert [(row["name"], row["used_by"]) for row in bare.sql("SHOW CONNECTIONS")] == [("other", "events")]
    bare.sql("DROP CONNECTION other CASCADE")
    assert bare.sql("SHOW SOURCES") == bare.sql("SELECT name FROM dataprism.connections") == []


def test_a_pipeline_file_keeps_the_columns_that_were_found(node, folder):
    (folder / "1.csv").write_text("id,note\n1,a\n")
    pipeline = f"""
        CREATE CONNECTION unused WITH (connector = 'kafka', brokers = '127.0.0.1:1');
        CREATE SOURCE events WITH (connector = 'file', path = '{folder}/*.csv');
        CREATE MATERIALIZED VIEW total AS SELECT sum(id) AS n FROM events;"""
    for _ in range(2):
        node.deploy(pipeline)
        until("the row", lambda: node.sql("TABLE total") == [{"n": 1}])
        assert node.sql("TABLE events") == [{"id": 1, "note": "a"}] and len(node.sql("SHOW CONNECTIONS")) == 1
        assert node.stop() == 0
        (folder / "0.csv").write_text("other\nx\n")


def test_a_source_goes_on_through_new_versions_and_only_the_serving_one_chooses_its_options(bare, folder):
    side = Files(folder)
    feed = Feed(side)
    create(bare.start(), side, tasks="2", partitions="4")
    feed.write()
    feed.arrive(bare)
    bare.sql("ALTER SOURCE events PAUSE; ALTER TABLE events ADD COLUMN more int DEFAULT 7")
    bare.sql("FINISH RELEASE")
    assert [task["state"] for task in tasks(bare)] == ["paused"] * 2
    bare.sql("ALTER SOURCE events RESUME")
    options = listed(side.options() | {"connector": "file", "tasks": "3", "partitions": "4"})
    bare.sql(f"STAGE RELEASE $$ CREATE SOURCE events (id bigint, note text, more int DEFAULT 7) WITH ({options}) $$")
    feed.write()
    feed.arrive(bare)
    assert len(tasks(bare)) == 2
    bare.sql("SWITCH RELEASE")
    until("three tasks", lambda: [task["state"] for task in tasks(bare)] == ["running"] * 3)
    feed.write()
    feed.arrive(bare)


def test_a_connection_is_used_by_those_who_were_granted_it(bare):
    bare.start().sql("CREATE TABLE t (a int); CREATE USER ada IN ROLE deployer, reader")
    admin = User.keeper(bare)
    ada = admin.token("FOR ada")
    connection = "CREATE CONNECTION bus WITH (connector = 'kafka', brokers = '127.0.0.1:1', " + \
        "security_protocol = 'sasl_plaintext', sasl_username = 'bus', sasl_password = 'env:DATAPRISM_SECRET_BUS')"
    source = "CREATE SOURCE {} (a int) WITH (connection = 'bus')"
    assert "ADDRESSES" in ada.refusal(connection)
    admin.sql(connection)
    for statement in [source.format("s"), "CREATE SOURCE s WITH (connection = 'bus')", "CHECK CONNECTOR bus", "CHECK CONNECTOR bus WITH (topic = 't')"]:
        assert "USAGE ON CONNECTION bus" in ada.refusal(statement)
    assert ada.sql("SELECT name, definition FROM dataprism.connections") == [{"name": "bus", "definition": None}]
    admin.sql("GRANT USAGE ON CONNECTION bus TO ada")
    ada.sql(source.format("s") + "; CREATE SINK out FROM t WITH (connection = 'bus', topic = 't')")
    for statement in ["ALTER CONNECTION bus SET (brokers = '127.0.0.1:2')", "DROP CONNECTION bus CASCADE", "GRANT USAGE ON CONNECTION bus TO public"]:
        assert "ownership of connection bus" in ada.refusal(statement)
    # Its owner cannot send a secret elsewhere either, without the right to it.
    admin.sql("ALTER CONNECTION bus OWNER TO ada; GRANT USAGE ON ADDRESSES TO ada")
    assert "SECRET" in ada.refusal("ALTER CONNECTION bus SET (brokers = '127.0.0.1:2')")
    admin.sql("DROP CONNECTION bus CASCADE; " + connection)
    assert "USAGE ON CONNECTION bus" in ada.refusal(source.format("later"))
