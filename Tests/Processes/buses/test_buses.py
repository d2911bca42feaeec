"""AMQP, MQTT, NATS and Redis, with their real servers."""

import gzip
import json
import re
import shutil
import zlib

import pika
import pytest
from secure import Certificate

from testbed import conformance
from testbed.brokers import Mosquitto, Nats, Rabbit, Redis
from testbed.node import Refused, free_port
from testbed.support import until

pytestmark = pytest.mark.seconds(20)


def record(number):
    return json.dumps({"id": number, "note": "x"})


def status(node, name):
    return json.dumps(json.loads(node.request("GET", "/status")[2]).get("connectors", {}).get(name, {}))


def rows(node, query, count):
    return until(f"{count} rows of {query}", lambda: len(found := node.sql(query)) >= count and found)


def runs(node, name):
    until(f"the consumer of {name}", lambda: node.sql(f"SELECT 1 AS one FROM dataprism.tasks WHERE name = '{name}' AND delay IS NOT NULL"))


class BusSide(conformance.Side):
    def __init__(self, broker):
        self.broker, self.connector = broker.start(), broker.connector

    def connection(self):
        return self.broker.connection

    def restart(self):
        self.broker.restart()

    def declare(self) -> None:
        """Makes the stream or the queue."""

    def save(self) -> None:
        self.broker.kill()
        shutil.copytree(self.broker.folder, self.broker.folder.with_name("saved"))
        self.broker.start()

    def restore(self) -> None:
        self.broker.kill()
        shutil.copy(self.broker.folder / "broker.log", saved := self.broker.folder.with_name("saved"))
        shutil.rmtree(self.broker.folder)
        saved.rename(self.broker.folder)
        self.broker.start()

    def replace(self) -> None:
        self.broker.folder.with_name("saved").mkdir()
        self.restore()
        self.declare()


class NatsSide(BusSide):
    def __init__(self, folder):
        super().__init__(Nats(folder))
        self.declare()

    def declare(self) -> None:
        self.broker.do(lambda stream: stream.add_stream(name="E", subjects=["e.*"]))

    def empty(self) -> None:
        self.broker.do(lambda stream: stream.purge_stream("E"))

    def renew(self) -> None:
        self.broker.do(lambda stream: stream.delete_stream("E"))
        self.declare()

    def options(self):
        return {"stream": "E", "subject": "e.0, e.1, e.2"}

    def missing(self):
        return {"stream": "NONE"}

    def write(self, ids):
        self.broker.publish((f"e.{number % 3}", record(number)) for number in ids)


class RabbitSide(BusSide):
    keeps_records = shows_records = False

    def __init__(self, folder):
        super().__init__(Rabbit(folder))
        self.declare()

    def declare(self) -> None:
        self.broker.declare("events")

    def empty(self) -> None:
        with self.broker.connect() as connection:
            connection.channel().queue_purge("events")

    def renew(self) -> None:
        with self.broker.connect() as connection:
            connection.channel().queue_delete("events")
        self.declare()

    def options(self):
        return {"queue": "events", "id_header": "message_id"}

    def missing(self):
        return {"queue": "none"}

    def write(self, ids):
        self.broker.publish(("events", record(number), str(number)) for number in ids)


class MqttSide(BusSide):
    keeps_records = shows_records = False

    def __init__(self, folder, sessions):
        super().__init__(Mosquitto(folder, "log_type subscribe"))
        self.sessions, self.may_repeat = sessions, sessions > 1

    def connection(self):
        return {}

    def options(self):
        return self.broker.connection | {"topics": "e/#"} | ({} if self.may_repeat else {"id_field": "id"})

    def missing(self):
        return {"tls": "true"}

    def write(self, ids):
        until("the subscriptions", lambda: (self.broker.folder / "broker.log").read_text().count("e/#") >= self.sessions)
        self.broker.publish(("e/a", record(number)) for number in ids)
        self.broker.save()


def test_mqtt_keeps_the_contract(bare, folder):
    conformance.check_one_node(bare, MqttSide(folder, 1))


def test_mqtt_on_three_nodes(cluster, folder):
    conformance.check_cluster(cluster, MqttSide(folder, 3))


def test_amqp_on_three_nodes(cluster, folder):
    side = RabbitSide(folder)
    side.may_repeat, side.options = True, lambda: {"queue": "events"}
    conformance.check_cluster(cluster, side)


def test_nats_keeps_the_contract(bare, folder):
    conformance.check_one_node(bare, NatsSide(folder))


def test_nats_on_three_nodes(cluster, folder):
    conformance.check_cluster(cluster, NatsSide(folder))


@pytest.mark.seconds(40)
def test_amqp(bare, folder):
    side = RabbitSide(folder)
    conformance.check_one_node(bare, side)
    rabbit = side.broker
    said = bare.sql(f"CREATE SOURCE got (id bigint, v text, key text, more jsonb) WITH ({rabbit.options}, exchange = 'amq.topic', "
                    "routing_key = 'a.#', routing_key_column = 'key', headers_column = 'more')")
    assert "twice" in json.dumps(said)
    runs(bare, "got")
    large = "x" * 300_000
    rabbit.publish([("a.b", "poison", "m0"), ("a.b", json.dumps({"id": 1, "v": large}), "m1")], "amq.topic", {"n": [1, {"t": True}]})
    assert rows(bare, "SELECT * FROM got", 1) == [{"id": 1, "v": large, "key": "a.b", "more": {"message_id": "m1", "n": [1, {"t": True}]}}]
    assert len(bare.sql('SELECT * FROM "got.dead"')) == 1
    bare.sql("CREATE TABLE t (id bigint, v text)")
    bare.sql("INSERT INTO t VALUES (2, 'c'), (3, 'd')")
    bare.sql(f"CREATE SINK out FROM t WITH ({rabbit.options}, exchange = 'amq.topic', routing_key = 'a.{{v}}')")
    assert rows(bare, "SELECT key FROM got WHERE id > 1 ORDER BY id", 2) == [{"key": "a.c"}, {"key": "a.d"}]
    bare.sql(f"CREATE SINK lost FROM t WITH ({rabbit.options}, routing_key = 'nowhere')")
    until("the returned message", lambda: "no queue gets" in status(bare, "lost"))
    assert rabbit.routes("amq.topic", "a.x")
    bare.sql("DROP SOURCE got")
    until("the source's queue to go", lambda: not rabbit.routes("amq.topic", "a.x"))
    with rabbit.connect() as connection:
        connection.channel().queue_delete("events")
    rabbit.declare("events")
    assert "deleted" in json.dumps(rows(bare, 'SELECT * FROM "events.dead"', 1))
    rabbit.declare("waiting")
    rabbit.publish(("waiting", record(number), "") for number in range(5))
    found = bare.sql(f"CHECK CONNECTOR WITH ({rabbit.options}, queue = 'waiting')")
    assert [line["kind"] for line in found].count("record") == 3
    until("all five messages", lambda: rabbit.declare("waiting") == 5)


@pytest.mark.parametrize("version", ["5", "3.1.1"])
def test_mqtt_loses_and_repeats_nothing(bare, folder, version):
    broker = Mosquitto(folder).start()
    options = f"{broker.options}, version = '{version}'"
    bare.start().sql(f"CREATE SOURCE events (id bigint, note text, place text) WITH ({options}, topics = 's/#', id_field = 'id', "
                     "topic_column = 'place')")
    runs(bare, "events")
    for start in (0, 1000):
        broker.publish(("s/a", record(number)) for number in range(start, start + 500))
        bare.kill()
        broker.publish(("s/b", record(number)) for number in range(start + 400, start + 1000))
        broker.save()
        bare.start()
        broker.restart()
    until("all messages", lambda: conformance.counts(bare)[1] == 2000)
    bare.sql("CREATE TABLE t (id bigint, room text)")
    bare.sql("INSERT INTO t VALUES (5000, 'hall'), (5001, '#')")
    bare.sql(f"CREATE SINK out FROM t WITH ({options}, topic = 's/{{room}}', on_error = 'skip')")
    assert rows(bare, "SELECT place FROM events WHERE id >= 5000", 1) == [{"place": "s/hall"}]
    assert "no MQTT topic" in rows(bare, 'SELECT message FROM "out.dead"', 1)[0]["message"]
    assert conformance.counts(bare) == (2001, 2001)
    broker.kill()
    (broker.folder / "mosquitto.db").unlink()
    broker.start()
    assert "forgotten" in json.dumps(rows(bare, 'SELECT * FROM "events.dead"', 1))


@pytest.mark.seconds(30)
@pytest.mark.parametrize(("kind", "count"), [
    (Mosquitto, 2000), (Nats, 2000), (Rabbit, 2000)])
def test_kills_in_the_middle_of_a_backlog(bare, folder, kind, count):
    broker = kind(folder).start()
    if kind is Rabbit:
        broker.declare("e")
    if kind is Nats:
        broker.do(lambda stream: stream.add_stream(name="E", subjects=["e"]))
    options = {Rabbit: "queue = 'e', id_field = 'id'", Mosquitto: "topics = 'e', id_field = 'id'", Nats: "stream = 'E'"}[kind]
    bare.start().sql(f"CREATE SOURCE events (id bigint) WITH ({broker.options}, {options}, prefetch = 4)")
    runs(bare, "events")
    bare.kill()
    for start in range(0, count, 1000):
        broker.publish(("e", record(number), "")[:3 if kind is Rabbit else 2] for number in range(start, start + 1000))
    if kind is Mosquitto:
        broker.save()
    for turn in range(count.bit_length() // 3):
        bare.start()
        before = conformance.counts(bare)[0]
        until("more records", lambda before=before: (found := conformance.counts(bare)[0]) > before or found >= count)
        if turn == 1:
            broker.restart()
        bare.kill()
    bare.start()
    for tenth in range(1, 10):
        until("more records", lambda: conformance.counts(bare)[1] >= count * tenth // 10)
    until("all records", lambda: conformance.counts(bare)[1] == count)
    broker.publish([("e", record(count), "")[:3 if kind is Rabbit else 2]])
    until("the last record", lambda: conformance.counts(bare)[1] > count)
    assert conformance.counts(bare) == (count + 1, count + 1)


@pytest.mark.parametrize("version", ["5", "3.1.1"])
def test_mqtt_retained_messages_and_the_end_of_a_session(bare, folder, version):
    broker = Mosquitto(folder).start()
    options = f"{broker.options}, version = '{version}'"
    bare.start().sql("CREATE TABLE t (room text PRIMARY KEY, v bigint)")
    bare.sql("INSERT INTO t VALUES ('a', 1), ('b', 2)")
    bare.sql(f"CREATE SINK out FROM t WITH ({options}, topic = 'r/{{room}}', retain = 'true')")
    until("retained messages", lambda: [line["kind"] for line in bare.sql(f"CHECK CONNECTOR WITH ({options}, topics = 'r/+')")].count("record") == 2)
    bare.sql(f"CREATE SOURCE events WITH ({options}, topics = 'r/+')")
    bare.sql(f"CREATE SOURCE latest (place text PRIMARY KEY, v bigint) WITH ({options}, topics = 'r/+', topic_column = 'place')")
    rows(bare, "SELECT room, v FROM events", 2)
    rows(bare, "SELECT * FROM latest", 2)
    bare.sql("DELETE FROM t WHERE room = 'a'")
    until("the deletion", lambda: bare.sql("SELECT * FROM latest") == [{"place": "r/b", "v": 2}])
    bare.sql("DROP SOURCE latest")
    bare.sql("DROP SOURCE events")
    until("no session", lambda: broker.save() or not re.search(b"dp[0-9a-f]{16}", (broker.folder / "mosquitto.db").read_bytes()))


def test_nats_starts_gaps_and_log_ins(bare, folder):
    broker = Nats(folder, "authorization { users = [{user: anyone}, {user: me, password: word}] }\nno_auth_user: anyone").start()
    broker.do(lambda stream: stream.add_stream(name="E", subjects=["e"], max_msgs=5))
    broker.publish(("e", record(number)) for number in range(3))
    bare.environment |= {"DATAPRISM_SECRET_RIGHT": "word", "DATAPRISM_SECRET_WRONG": "other"}
    bare.start()
    sources = {"stops": "user = 'me', password = 'env:DATAPRISM_SECRET_RIGHT'", "goes": "on_gap = 'continue'", "fresh": "start = 'latest'",
               "timed": "start = '2020-01-01 10:00:00.5'", "refused": "user = 'me', password = 'env:DATAPRISM_SECRET_WRONG'"}
    for name, more in sources.items():
        bare.sql(f"CREATE SOURCE {name} (id bigint) WITH ({broker.options}, stream = 'E', {more})")
    until("the refusal", lambda: "uthorization" in status(bare, "refused"))
    runs(bare, "fresh")
    broker.publish([("e", record(3))])
    assert rows(bare, "SELECT id FROM fresh", 1) == [{"id": 3}]
    for name in ("stops", "goes", "timed"):
        rows(bare, f"SELECT id FROM {name}", 4)
    bare.kill()
    broker.publish(("e", record(number)) for number in range(4, 12))
    bare.start()
    until("the gap", lambda: "messages 5 to 7" in status(bare, "stops"))
    assert [row["id"] for row in rows(bare, "SELECT id FROM goes ORDER BY id", 9)] == [0, 1, 2, 3, 7, 8, 9, 10, 11]
    assert "5 to 7" in json.dumps(bare.sql('SELECT * FROM "goes.dead"'))


def test_nats_sink_work_queue_and_new_stream(bare, folder):
    broker = Nats(folder).start()
    broker.do(lambda stream: stream.add_stream(name="W", subjects=["w.*"], retention="workqueue"))
    bare.start().sql("CREATE TABLE t (id bigint, v text)")
    bare.sql("INSERT INTO t SELECT n / 2, 'a' FROM generate_series(0, 4999) AS n")
    bare.sql(f"CREATE SINK out FROM t WITH ({broker.options}, subject = 'w.{{v}}')")
    source = f"(id bigint, s text, n bigint, at timestamptz, more jsonb) WITH ({broker.options}, stream = 'W', subject_column = 's', "
    bare.sql(f"CREATE SOURCE events {source} sequence_column = 'n', time_column = 'at', headers_column = 'more')")
    bare.kill()
    bare.start()
    until("an empty queue", lambda: (state := broker.do(lambda stream: stream.stream_info("W")).state).last_seq >= 5000 and not state.messages)
    until("all rows", lambda: conformance.counts(bare)[0] >= 5000)
    assert bare.sql("SELECT count(*) AS rows, max(n) AS n, min(s) AS s, count(at) AS times, count(DISTINCT more ->> 'Nats-Msg-Id') AS ids "
                    "FROM events") == [{"rows": 5000, "n": 5000, "s": "w.a", "times": 5000, "ids": 5000}]
    broker.do(lambda stream: stream.delete_stream("W"))
    broker.do(lambda stream: stream.add_stream(name="W", subjects=["w.*"]))
    until("the new stream to be noticed", lambda: "made anew" in status(bare, "events"))
    bare.command("connector", "reset", "events")
    until("a consumer", lambda: broker.do(lambda stream: stream.stream_info("W")).state.consumer_count)
    bare.sql("DROP SOURCE events")
    until("no consumer", lambda: not broker.do(lambda stream: stream.stream_info("W")).state.consumer_count)


def test_redis(bare, folder):
    server = Redis(folder, "requirepass word").start()
    client = server.client(password="word")
    bare.environment["DATAPRISM_SECRET_R"] = "word"
    options = f"{server.options}, password = 'env:DATAPRISM_SECRET_R'"
    bare.start().sql("CREATE TABLE t (id bigint PRIMARY KEY, v text)")
    bare.sql("INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, NULL)")
    bare.sql(f"CREATE SINK texts FROM t WITH ({options}, prefix = 's:', expiry = '1 hour')")
    bare.sql(f"CREATE SINK hashes FROM t WITH ({options}, key = 'h:{{id}}', type = 'hash', batch_rows = 2)")
    with pytest.raises(Refused, match="does not exist"):
        bare.sql(f"CREATE SINK wrong FROM t WITH ({options}, key = '{{nothing}}')")
    until("the rows", lambda: len(client.keys("[sh]:*")) == 6)
    assert json.loads(client.get("s:1")) == {"id": 1, "v": "a"} and client.hgetall("h:3") == {"id": "3"} and client.ttl("s:1") > 0
    bare.sql("UPDATE t SET v = NULL WHERE id = 1")
    bare.kill()
    server.restart()
    bare.start().sql("DELETE FROM t WHERE id = 2")
    until("the changes", lambda: sorted(client.keys("[sh]:*")) == ["h:1", "h:3", "s:1", "s:3"] and client.hgetall("h:1") == {"id": "1"})
    client.flushall()
    bare.sql("INSERT INTO t VALUES (4, 'd')")
    until("the loss to be noticed", lambda: "RESYNC" in status(bare, "texts"))
    bare.sql("ALTER SINK texts RESYNC")
    until("all rows again", lambda: sorted(client.keys("s:*")) == ["s:1", "s:3", "s:4"])


@pytest.mark.seconds(30)
def test_tls(bare, folder):
    authority = Certificate("authority")
    (trusted, _), (other, _) = authority.write(folder / "authority"), Certificate("other").write(folder / "other")
    pem, key = Certificate("server", authority).write(folder / "server")
    brokers = [Mosquitto(folder, f"certfile {pem}\nkeyfile {key}"), Nats(folder, f'tls {{ cert_file: "{pem}", key_file: "{key}" }}'), Redis(folder)]
    brokers[2].settings = f"port 0\ntls-port {brokers[2].port}\ntls-cert-file {pem}\ntls-key-file {key}\ntls-auth-clients no"
    rabbit = Rabbit(folder)
    secure = free_port()
    rabbit.settings = f"listeners.ssl.1 = 127.0.0.1:{secure}\nssl_options.certfile = {pem}\nssl_options.keyfile = {key}"
    rabbit.options = f"connector = 'amqp', host = '127.0.0.1', port = {secure}"
    bare.start()
    for broker in [*brokers, rabbit]:
        broker.start()
        for name, path, result in (("good", trusted, "ok"), ("bad", other, "failed"), ("misnamed", trusted, "failed")):
            options = broker.options.replace("127.0.0.1", "localhost") if name == "misnamed" else broker.options
            bare.sql(f"CREATE CONNECTION {name}_{broker.connector} WITH ({options}, tls = 'true', ssl_ca_pem = 'file:{path}')")
            until(f"{result} for {broker.connector}",
                  lambda name=f"{name}_{broker.connector}", result=result: bare.sql(f"CHECK CONNECTOR {name}")[-1]["text"] == result)


def release(node, folder, statement):
    (folder / "release.sql").write_text(statement)
    node.command("release", "apply", folder / "release.sql")


def ids(node, table, count):
    return [row["id"] for row in rows(node, f"SELECT id FROM {table} ORDER BY id", count)]


def test_amqp_streams_compression_and_former_bindings(bare, folder):
    rabbit = Rabbit(folder).start()

    def send(*messages, anew=False):
        with rabbit.connect() as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            if anew:
                channel.queue_delete("s")
                channel.queue_declare("s", durable=True, arguments={"x-queue-type": "stream"})
            for body, encoding in messages:
                channel.basic_publish("", "s", body, pika.BasicProperties(content_encoding=encoding))

    send(("cut", "gzip"), (gzip.compress(record(0).encode()), "gzip"), (zlib.compress(record(1).encode()), "deflate"), anew=True)
    bare.start().sql(f"CREATE SOURCE s (id int) WITH ({rabbit.options}, queue = 's', tasks = 2)")
    assert ids(bare, "s", 2) == [0, 1] and "compressed" in json.dumps(bare.sql('SELECT * FROM "s.dead"'))
    bare.kill()
    send((record(2), "utf-8"))
    assert ids(bare.start(), "s", 3) == [0, 1, 2]
    bare.kill()
    send(*((record(number), None) for number in range(3, 9)), anew=True)
    bare.start()
    until("the new stream to be noticed", lambda: "made anew" in status(bare, "s"))
    bare.sql("ALTER SOURCE s RESET")
    assert ids(bare, "s", 9) == list(range(9))
    # Messages that were moved out of a stream still have its header.
    rabbit.declare("moved")
    rabbit.publish([("moved", record(number), "") for number in range(2)], headers={"x-stream-offset": 2**40})
    bare.sql(f"CREATE SOURCE moved (id int) WITH ({rabbit.options}, queue = 'moved')")
    assert ids(bare, "moved", 2) == [0, 1]
    for key in ("old", "new"):
        release(bare, folder, f"CREATE SOURCE bound (id int) WITH ({rabbit.options}, exchange = 'amq.topic', routing_key = '{key}')")
        until("the binding", lambda key=key: rabbit.routes("amq.topic", key))
        rows(bare, "TABLE bound", 1)
    until("the former binding to go", lambda: not rabbit.routes("amq.topic", "old"))


def test_mqtt_leaves_former_filters_and_retained_topics(bare, folder):
    broker = Mosquitto(folder, "log_type all").start()
    with pytest.raises(Refused, match="overlap"):
        bare.start().sql(f"CREATE SOURCE s (id int) WITH ({broker.options}, topics = 'a/+, +/b/#')")
    broker.publish([("old", record(0)), ("new", record(1))], retain=True)
    for count, topics in enumerate(("old", "new, new/+"), 1):
        release(bare, folder, f"CREATE SOURCE s (id int) WITH ({broker.options}, topics = '{topics}', version = '3.1.1')")
        assert ids(bare, "s", count) == list(range(count))
    until("the end of the subscription", lambda: "UNSUBACK" in (broker.folder / "broker.log").read_text())
    broker.publish([("old", record(2)), ("new", record(3))])
    assert ids(bare, "s", 3) == [0, 1, 3]
    bare.sql("CREATE TABLE t (id int PRIMARY KEY, room text); INSERT INTO t VALUES (1, 'a'), (2, 'b')")
    bare.sql(f"CREATE SINK out FROM t WITH ({broker.options}, topic = 'r/{{room}}', retain = 'true');"
             f"CREATE SOURCE kept (place text PRIMARY KEY, id int) WITH ({broker.options}, topics = 'r/+', topic_column = 'place')")
    rows(bare, "TABLE kept", 2)
    bare.sql("UPDATE t SET room = CASE id WHEN 1 THEN 'b' ELSE 'c' END")
    until("the moves", lambda: bare.sql("SELECT * FROM kept ORDER BY id") == [{"place": "r/b", "id": 1}, {"place": "r/c", "id": 2}])


def test_nats_limits_and_subjects_without_a_stream(bare, folder):
    broker = Nats(folder).start()
    bare.start().sql("CREATE TABLE t (id int, v text); INSERT INTO t VALUES (1, 'a'), (2, 'a.b'), (3, 'a')")
    bare.sql("CREATE VIEW routed AS SELECT id, 'e.' || v AS subject FROM t")
    bare.sql(f"CREATE SINK out FROM routed WITH ({broker.options}, subject = '{{subject}}', on_error = 'skip')")
    until("the missing stream", lambda: "no stream takes" in status(bare, "out"))
    broker.do(lambda stream: stream.add_stream(name="E", subjects=["e.*"], max_msgs=3, max_msgs_per_subject=9))
    for name, subject in (("whole", ">"), ("part", "e.a")):
        bare.sql(f"CREATE SOURCE {name} (id int) WITH ({broker.options}, stream = 'E', subject = '{subject}')")
        assert ids(bare, name, 2) == [1, 3]
    assert ["e.a.b" in row["message"] for row in rows(bare, 'SELECT message FROM "out.dead"', 1)] == [True]
    bare.kill()
    broker.publish(("e.a", record(number)) for number in range(5))
    bare.start()
    until("the gaps", lambda: "deleted its messages 3 to 4" in status(bare, "whole") and "messages 3 to 4" in status(bare, "part"))


def test_redis_keys_stay_apart_and_risks_are_named(bare, folder):
    server = Redis(folder, "maxmemory 100mb\nmaxmemory-policy allkeys-lru").start()
    bare.start().sql("CREATE TABLE t (a text, b text, PRIMARY KEY (a, b)); INSERT INTO t VALUES ('x/y', 'z'), ('x', 'y/z')")
    bare.sql(f"CREATE SINK apart FROM t WITH ({server.options}, key = 'apart:{{a}}:{{b}}')")
    until("the note", lambda: "evicts" in str(bare.sql("SELECT notes FROM dataprism.tasks WHERE name = 'apart'")))
    until("both keys", lambda: sorted(server.client().keys("apart:*")) == ["apart:x/y:z", "apart:x:y/z"])
