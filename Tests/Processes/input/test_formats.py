"""Avro, Protobuf and Parquet: their makers' libraries write what tables read, and read what sinks write."""

import importlib
import io
import json
import random
import subprocess
import uuid
from datetime import UTC, date, datetime, time
from decimal import Decimal
from pathlib import Path

import avro.datafile
import avro.io
import avro.schema
import fastavro
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import proto

from testbed.brokers import Mosquitto
from testbed.node import Refused, binary
from testbed.postgres_client import connect
from testbed.schema_registry import Registry
from testbed.stand_ins import Server
from testbed.support import Bare, succeed, until

pytestmark = pytest.mark.seconds(10)


def logical(base, name, **more):
    return {"type": base, "logicalType": name, **more}


# The column's type, Avro's, Arrow's, and two values.
TYPES = {
    "id": ("bigint", "long", pa.int64(), -(2**63), 2**63 - 1),
    "flag": ("boolean", "boolean", pa.bool_(), True, False),
    "small": ("integer", "int", pa.int32(), -(2**31), 7),
    "single": ("real", "float", pa.float32(), 1.5, float("-inf")),
    "wide": ("double precision", "double", pa.float64(), 0.1, 1e300),
    "note": ("text", "string", pa.string(), 'a "b"\n\\ é 🙂', ""),
    "blob": ("bytea", "bytes", pa.binary(), b"\0\xff\n", b""),
    "price": ("numeric(30,4)", logical("bytes", "decimal", precision=30, scale=4), pa.decimal128(30, 4),
              Decimal("-12345678901234567890123.4500"), Decimal("0.0128")),
    "day": ("date", logical("int", "date"), pa.date32(), date(1969, 12, 31), date(2026, 2, 28)),
    "clock": ("time", logical("long", "time-micros"), pa.time64("us"), time(23, 59, 59, 999999), time(0, 0)),
    "at": ("timestamptz", logical("long", "timestamp-micros"), pa.timestamp("us", "UTC"),
           datetime(1969, 12, 31, 23, 59, 59, 250000, UTC), datetime(2026, 1, 2, 3, 4, 5, 6, UTC)),
    "tags": ("text[]", {"type": "array", "items": ["null", "string"]}, pa.list_(pa.string()), ["a", None], []),
}
COLUMNS = ", ".join(f"{name} {kinds[0]}" for name, kinds in TYPES.items())
ROWS = [{name: kinds[3] for name, kinds in TYPES.items()}, dict.fromkeys(TYPES) | {"id": 0}, {name: kinds[4] for name, kinds in TYPES.items()}]
AVRO = {"type": "record", "name": "r", "fields": [{"name": name, "type": ["null", kinds[1]]} for name, kinds in TYPES.items()]}
PROTO = """syntax = "proto3"; package shop;
import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto"; import "google/protobuf/struct.proto"; import "money.proto";
message Other { int32 x = 1; }
message Order {
  enum State { NEW = 0; PAID = 1; }
  uint64 id = 1; State state = 2; optional string note = 3; google.protobuf.Timestamp at = 4; google.protobuf.Int32Value count = 5;
  repeated sint32 sizes = 6; map<int32, Price> prices = 7; bytes blob = 8; google.protobuf.Struct more = 9;
}"""


def avro_file(schema, rows, codec="null"):
    file = io.BytesIO()
    writer = avro.datafile.DataFileWriter(file, avro.io.DatumWriter(), avro.schema.parse(json.dumps(schema)), codec)
    for row in rows:
        writer.append(row)
    writer.flush()
    return file.getvalue()


def parquet_file(table, **options):
    file = io.BytesIO()
    pq.write_table(table, file, **options)
    return file.getvalue()


def rows_of(node, table, count, columns="*"):
    until(f"{count} rows of {table}", lambda: node.sql(f"SELECT count(*) AS n FROM {table}") == [{"n": count}])
    with connect(node) as db:
        found = db.execute(f"SELECT {columns} FROM {table} ORDER BY 1")
        return [dict(zip([column.name for column in found.description], row, strict=True)) for row in found]


def dead(node, table, count):
    query = f'SELECT message FROM "{table}.dead"'
    until(f"{count} dead letters", lambda: len(node.sql(query)) >= count)
    return [row["message"] for row in node.sql(query)]


def error(node, name):
    return until(f"an error of {name}", lambda: node.sql(f"SELECT error FROM dataprism.tasks WHERE name = '{name}'")[0]["error"])


def push(node, table, body, media="application/octet-stream"):
    status, _, answer = node.request("POST", f"/topics/{table}/records", body, {"Content-Type": media})
    return status, json.loads(answer)


def compiled(folder, name, text, monkeypatch):
    (folder / f"{name}.proto").write_text(text)
    subprocess.run(["protoc", f"-I{folder}", "-I/usr/include", f"--python_out={folder}", f"{name}.proto"], check=True)
    monkeypatch.syspath_prepend(folder)
    return importlib.import_module(f"{name}_pb2")


@pytest.fixture
def shop(folder, monkeypatch):
    compiled(folder, "money", 'syntax = "proto3"; package shop; message Price { double amount = 1; }', monkeypatch)
    return compiled(folder, "shop", PROTO, monkeypatch)


def order(shop):
    made = shop.Order(id=2**64 - 1, state="PAID", at=datetime(1969, 12, 31, 23, 59, 59, 250000, UTC), sizes=[-1, 2], blob=b"\0\n")
    made.count.value, made.prices[7].amount = 0, 1.5
    made.more.update({"a": [1, None, "b"]})
    return made


ORDERS = [{"id": 0, "state": "NEW", "note": None, "at": None, "count": None, "sizes": [], "prices": {}, "blob": b"", "more": None},
          {"id": 2**64 - 1, "state": "PAID", "note": None, "at": datetime(1969, 12, 31, 23, 59, 59, 250000, UTC), "count": 0,
           "sizes": [-1, 2], "prices": {"7": {"amount": 1.5}}, "blob": b"\0\n", "more": {"a": [1, None, "b"]}}]


@pytest.mark.parametrize("form", ["avro", "parquet"])
def test_every_type_goes_in_and_out_of_files_and_requests(form, bare, folder):
    table = pa.Table.from_pylist(ROWS, pa.schema({name: kinds[2] for name, kinds in TYPES.items()}))
    whole = avro_file(AVRO, ROWS, "deflate") if form == "avro" else parquet_file(table)
    (folder / f"in.{form}").write_bytes(whole)
    (folder / "out").mkdir()
    posts = Server(lambda _: (200, ""))
    bare.start().sql(f"""
        CREATE SOURCE found WITH (connector = 'file', path = '{folder}/in.{form}');
        CREATE TABLE pushed ({COLUMNS}) WITH (format = '{form}')""")
    assert push(bare, "pushed", whole)[1]["accepted"] == 3
    assert rows_of(bare, "found", 3) == rows_of(bare, "pushed", 3) == ROWS
    described = succeed(binary(), "describe", folder / f"in.{form}")
    assert "timestamp with time zone" in described and f"format = '{form}'" in described

    def read(data):
        rows = pq.read_table(io.BytesIO(data)).to_pylist() if form == "parquet" else avro.datafile.DataFileReader(io.BytesIO(data), avro.io.DatumReader())
        return sorted(rows, key=lambda row: row["id"])

    bare.sql(f"""CREATE MATERIALIZED VIEW copied AS SELECT * FROM pushed;
                 CREATE SINK files FROM copied WITH (connector = 'file', path = '{folder}/out', format = '{form}');
                 CREATE SINK posts FROM pushed WITH (connector = 'http', url = '{posts.url}', format = '{form}')""")
    assert read(until("a file", lambda: list(folder.glob(f"out/*.{form}")))[0].read_bytes()) == ROWS
    assert read(until("a request", lambda: posts.requests)[0].body) == ROWS

    status, answer = push(bare, "pushed", whole[:-9])
    assert status == 400 and "the body" in json.dumps(answer), answer
    seeded = random.Random(1)
    for _ in range(150):
        damaged = bytearray(avro_file(AVRO, ROWS) if form == "avro" else whole)
        for _ in range(3):
            damaged[seeded.randrange(4, len(damaged))] = seeded.choice([0, 1, 0x7F, 0xFF, seeded.randrange(256)])
        assert push(bare, "pushed", bytes(damaged))[0] in (200, 400, 413)


@pytest.mark.parametrize("form", ["avro", "parquet", "protobuf"])
def test_a_sinks_changes_rebuild_the_table(form, bare, folder):
    (folder / "out").mkdir()
    columns = "id int PRIMARY KEY, doc jsonb, exact numeric, took interval, at timestamp, who uuid, sums bigint[]"
    bare.start().sql(f"""CREATE TABLE t ({columns});
        CREATE SINK out FROM t WITH (connector = 'file', path = '{folder}/out', format = '{form}', interval = '0 seconds');
        INSERT INTO t VALUES (1, '{{"a": [1]}}', 1e-30, '1 year 2 hours', 'infinity', '{uuid.UUID(int=5)}', '{{1,2}}'),
          (2, '"7"', 'NaN', NULL, '0044-03-15 BC', NULL, '{{}}'), (3, '7', 1, NULL, NULL, NULL, '{{}}')""")
    until("a file", lambda: list(folder.glob("out/out-*")))
    shown = bare.command("status").partition("its schema is: ")[2].partition("\n")[0]
    schema = f", schema = '{shown}'" if form == "protobuf" else ""
    bare.sql(f"""DELETE FROM t WHERE id = 3;
        CREATE SOURCE back ({columns}) WITH (connector = 'file', path = '{folder}/out/out-*', format = '{form}', follow = true{schema})""")
    until("the same rows", lambda: bare.sql("SELECT * FROM back ORDER BY id") == bare.sql("SELECT * FROM t ORDER BY id"))


@pytest.mark.parametrize(("form", "kind", "value"), [("avro", "numeric(5,2)", "NaN"), ("parquet", "int[]", "{{1},{2}}"), ("protobuf", "int[]", "{NULL}")])
def test_a_sink_changes_no_value_in_silence(form: str, kind: str, value: str, bare: Bare, folder: Path) -> None:
    options = f"connector = 'file', path = '{folder}', format = '{form}', interval = '0 seconds'"
    bare.start().sql(f"""CREATE TABLE t (id int PRIMARY KEY, v {kind}); INSERT INTO t VALUES (1, '{value}');
                         CREATE SINK strict FROM t WITH ({options}); CREATE SINK loose FROM t WITH ({options}, exact = false)""")
    until("the reason", lambda: bare.sql("SELECT 1 FROM dataprism.tasks WHERE name = 'strict' AND error LIKE '%cannot hold%'"))
    until("the other's file", lambda: list(folder.glob("loose-*")))
    assert not list(folder.glob("strict-*"))
    bare.sql("UPDATE t SET v = NULL; TABLE t")
    bare.sql("ALTER SINK strict RESUME")
    until("its file", lambda: list(folder.glob("strict-*")))


def test_large_and_growing_files_are_read_once_through_kills(bare, folder):
    schema = {"type": "record", "name": "r", "fields": [{"name": "id", "type": "long"}]}
    rows = [{"id": number} for number in range(60_000)]
    wholes = {"snappy.avro": io.BytesIO(), "zstd.parquet": io.BytesIO(parquet_file(pa.Table.from_pylist(rows), compression="zstd", row_group_size=9000))}
    fastavro.writer(wholes["snappy.avro"], schema, rows, codec="snappy")
    bare.start()
    for name, whole in wholes.items():
        (folder / name).write_bytes(whole.getvalue()[:50_001])
        bare.sql(f"CREATE SOURCE {name.split('.')[1]} (id bigint) WITH (connector = 'file', path = '{folder / name}', follow = true)")
    bare.sql(f"CREATE SOURCE cut (id bigint) WITH (connector = 'file', path = '{folder}/zstd.parquet')")
    assert "ends too early" in error(bare, "cut")
    until("the first blocks", lambda: bare.sql("SELECT id FROM avro LIMIT 1"))
    bare.kill()
    for name, whole in wholes.items():
        with open(folder / name, "ab") as file:
            file.write(whole.getvalue()[50_001:])
    bare.start()
    for table in ("avro", "parquet"):
        until(table, lambda table=table: bare.sql(f"SELECT count(*) AS n, sum(id) AS s FROM {table}") == [{"n": 60_000, "s": 1_799_970_000}])


def test_nested_and_rare_types(bare, folder):
    table = pa.table({
        "id": pa.array([2**64 - 1], pa.uint64()), "Order Date": pa.array([1_500_000_000_123_456_789], pa.timestamp("ns")),
        "kind": pa.array(["a"]).dictionary_encode(), "who": pa.array([uuid.UUID(int=5).bytes], pa.uuid()),
        "items": [[{"n": 1, "at": date(2020, 1, 2)}]], "by": pa.array([[(1, "x")]], pa.map_(pa.int8(), pa.string()))})
    (folder / "rare.parquet").write_bytes(parquet_file(table))
    tree = {"type": "record", "name": "a.tree", "fields": [
        {"name": "id", "type": ["int", "string"]}, {"name": "state", "type": {"type": "enum", "name": "e", "symbols": ["X", "Y"]}},
        {"name": "by", "type": {"type": "map", "values": "e"}}, {"name": "next", "type": ["null", "tree"]}]}
    leaf = {"id": "b", "state": "X", "by": {}, "next": None}
    (folder / "rare.avro").write_bytes(avro_file(tree, [{"id": 1, "state": "Y", "by": {"k": "X"}, "next": leaf}]))
    bare.start().sql(f"""CREATE SOURCE p WITH (connector = 'file', path = '{folder}/rare.parquet');
        CREATE SOURCE a WITH (connector = 'file', path = '{folder}/rare.avro');
        CREATE TABLE deep (id text) WITH (format = 'avro', schema = '{json.dumps(tree)}');
        CREATE TABLE long (value jsonb) WITH (format = 'avro', schema = '{{"type": "array", "items": "null"}}')""")
    assert list(rows_of(bare, "p", 1)[0].values()) == [
        2**64 - 1, datetime.fromisoformat("2017-07-14 02:40:00.123457"), "a", uuid.UUID(int=5), [{"n": 1, "at": "2020-01-02"}], {"1": "x"}]
    assert rows_of(bare, "a", 1) == [{"id": 1, "state": "Y", "by": {"k": "X"}, "next": leaf}]
    # The first ends libavro with a stack overflow, and the second keeps it busy.
    assert "nested too deeply" in json.dumps(push(bare, "deep", b"\0\0\0\0\2" * 100_000)[1])
    assert "grows to more" in json.dumps(push(bare, "long", b"\xfe\xff\xff\xff\x0f")[1])


def test_protobuf_with_a_schema_of_its_own(bare, folder, shop):
    file = io.BytesIO()
    for message in (shop.Order(), order(shop)):
        proto.serialize_length_prefixed(message, file)
    (folder / "orders.binpb").write_bytes(file.getvalue() + b"\2\xff\n")
    (folder / "out").mkdir()
    form = f"format = 'protobuf', schema = 'file:{folder}/shop.proto', message = 'Order'"
    bare.start().sql(f"""CREATE SOURCE orders WITH (connector = 'file', path = '{folder}/orders.binpb', {form});
        CREATE TABLE pushed (id numeric, state text) WITH ({form});
        CREATE MATERIALIZED VIEW some_of AS SELECT state AS note, at, sizes, blob FROM orders WHERE id > 0""")
    assert rows_of(bare, "orders", 2) == ORDERS
    assert "no shop.Order" in dead(bare, "orders", 1)[0]
    assert push(bare, "pushed", order(shop).SerializeToString())[1]["accepted"] == 1
    assert push(bare, "pushed", file.getvalue(), "application/x-protobuf; delimited=true")[1]["accepted"] == 2
    bare.sql(f"""CREATE SINK out FROM some_of WITH (connector = 'file', path = '{folder}/out', {form});
                 CREATE SINK unfit FROM orders WITH (connector = 'file', path = '{folder}/out', {form})""")
    written = until("a file", lambda: list(folder.glob("out/out-*")))[0].read_bytes()
    assert proto.parse_length_prefixed(shop.Order, io.BytesIO(written)) == shop.Order(note="PAID", at=order(shop).at, sizes=[-1, 2], blob=b"\0\n")
    until("a refusal", lambda: "does not fit the Protobuf field of type uint64" in bare.command("admin", "connectors", "--json"))


class Topics:
    """Kafka and a registry, used through Confluent's clients."""

    def __init__(self, broker):
        self.client, self.server = {"bootstrap.servers": broker.address, "log_level": 0}, Registry()
        self.registry = SchemaRegistryClient({"url": self.server.url})
        self.admin, self.producer = AdminClient(self.client), Producer(self.client)
        self.options = f"connector = 'kafka', brokers = '{broker.address}', schema_registry = '{self.server.url}'"

    def create(self, topic):
        self.admin.create_topics([NewTopic(topic, 1, 1)])[topic].exception()

    def send(self, topic, value, key=None):
        """Each is bytes, or a serializer and its object."""
        self.create(topic)
        parts = {name: part[0](part[1], SerializationContext(topic, name)) if isinstance(part, tuple) else part
                 for name, part in {"key": key, "value": value}.items()}
        self.producer.produce(topic, **parts)
        assert self.producer.flush(60) == 0

    def read(self, topic, count, keys, values):
        consumer = Consumer(self.client | {"group.id": "test", "enable.auto.commit": False})
        consumer.assign([TopicPartition(topic, 0, 0)])
        found = [until("a message", lambda: consumer.consume(1, 1))[0] for _ in range(count)]
        consumer.close()
        return [(keys(one.key(), SerializationContext(topic, "key")), values(one.value(), SerializationContext(topic, "value"))) for one in found]

    def avro(self, name, *fields):
        return AvroSerializer(self.registry, json.dumps({"type": "record", "name": name, "fields": fields}))


@pytest.fixture
def topics(broker, monkeypatch):
    monkeypatch.delenv("TEST_LOG")
    return Topics(broker)


def test_changing_schemas_in_a_registry(topics, bare, folder, shop):
    key = topics.avro("k", {"name": "id", "type": "int"})
    first = topics.avro("v", {"name": "id", "type": "int"}, {"name": "name", "type": "string"}, {"name": "gone", "type": "int"})
    second = topics.avro("v", {"name": "more", "type": "int"}, {"name": "title", "aliases": ["name"], "type": "string"}, {"name": "id", "type": "long"})
    for number in (1, 2):
        topics.send("people", (first, {"id": number, "name": "old", "gone": 5}), (key, {"id": number}))
    for message in (shop.Order(), order(shop)):
        topics.send("orders", (ProtobufSerializer(shop.Order, topics.registry), message))
    shape = {"title": "t", "type": "object", "properties": {"id": {"type": "integer"}, "at": {"type": "string", "format": "date"}}}
    topics.send("days", (JSONSerializer(json.dumps(shape), topics.registry), {"id": 1, "at": "2026-01-02"}))
    bare.start().sql(f"""CREATE CONNECTION bus WITH ({topics.options});
        CREATE SOURCE people (PRIMARY KEY (id)) WITH (connection = 'bus', format = 'avro');
        CREATE SOURCE plain (id int) WITH (connection = 'bus', topic = 'days');
        CREATE SOURCE orders WITH (connection = 'bus', format = 'protobuf');
        DROP SOURCE plain""")
    assert rows_of(bare, "orders", 2) == ORDERS
    assert '"2026-01-02' in json.dumps(bare.sql("CHECK CONNECTOR WITH (connection = 'bus', topic = 'days', format = 'json_schema')"))
    assert len(rows_of(bare, "people", 2)) == 2

    # A registry that is away holds the records up, and refuses none.
    new = second({"id": 3, "title": "new", "more": 1}, SerializationContext("people", "value"))
    topics.send("people", None, (key, {"id": 2}))
    topics.server.is_down = True
    topics.send("people", new)
    assert "not as a schema registry does" in error(bare, "people")
    topics.server.is_down = False
    for bad in (b'{"id": 4}', b"\0\0\0\1\0x", new[:-1], new + b"x", ProtobufSerializer(shop.Other, topics.registry)(shop.Other(), SerializationContext("o", "value"))):
        topics.send("people", bad)
    reasons = ["prefix of a schema registry", "has no schema 256", "ends too early", "1 bytes are left over", "of type PROTOBUF"]
    found = dead(bare, "people", 5)
    assert [sum(reason in message for message in found) for reason in reasons] == [1] * 5, found
    assert rows_of(bare, "people", 2) == [{"id": 1, "name": "old", "gone": 5}, {"id": 3, "name": "new", "gone": None}]

    mqtt = Mosquitto(folder).start()
    bare.sql(f"""CREATE SOURCE sensors (id int, name text) WITH (connector = 'mqtt', host = '127.0.0.1', port = {mqtt.port}, topics = 's',
                 format = 'avro', schema_registry = '{topics.server.url}')""")
    until("a task that runs", lambda: bare.sql("SELECT 1 FROM dataprism.tasks WHERE name = 'sensors' AND state = 'running' AND delay IS NOT NULL"))
    mqtt.publish([("s", new), ("s", first({"id": 4, "name": "old", "gone": 5}, SerializationContext("people", "value")))])
    assert rows_of(bare, "sensors", 2) == [{"id": 3, "name": "new"}, {"id": 4, "name": "old"}]


def test_sinks_register_their_schemas(topics, bare, folder, monkeypatch):
    bare.start().sql("CREATE TABLE t (id int PRIMARY KEY, \"my note\" text); INSERT INTO t VALUES (1, 'a')")
    for form in ("avro", "protobuf", "json_schema"):
        topics.create(form)
        bare.sql(f"CREATE SINK to_{form} FROM t WITH ({topics.options}, topic = '{form}', format = '{form}', delivery = 'at_least_once')")
    avros, jsons = AvroDeserializer(topics.registry), JSONDeserializer(None, schema_registry_client=topics.registry)
    assert topics.read("json_schema", 1, jsons, jsons) == [({"id": 1}, {"id": 1, "my note": "a"})]
    topics.read("protobuf", 1, lambda *_: 0, lambda *_: 0)
    text = topics.registry.get_latest_version("protobuf-value").schema.schema_str
    row = compiled(folder, "written", text, monkeypatch).to_protobuf
    assert topics.read("protobuf", 1, lambda key, _: key[5:], ProtobufDeserializer(row)) == [(b"\0\x08\1", row(id=1, my_note="a"))]
    assert topics.read("avro", 1, avros, avros) == [({"id": 1}, {"id": 1, "my_note": "a"})]
    bare.sql("DELETE FROM t")
    assert topics.read("avro", 2, avros, avros)[1] == ({"id": 1}, None)
    for statement, problem in [(f"SINK s FROM t WITH ({topics.options}, topic = 'a')", "only for"),
                               ("SINK s FROM t WITH (connector = 'kafka', brokers = 'h:1', topic = 'a', format = 'parquet')", "format of files"),
                               ("SOURCE s (id int) WITH (connector = 'kafka', brokers = 'h:1', format = 'avro')", "needs either")]:
        with pytest.raises(Refused, match=problem):
            bare.sql("CREATE " + statement)


def test_debezium_over_avro(topics, bare):
    def named(base, name, **more):
        return ["null", {"type": base, "connect.name": name, **more}]

    row = {"type": "record", "name": "Value", "fields": [
        {"name": "id", "type": "int"}, {"name": "note", "type": ["null", "string"]}, {"name": "blob", "type": ["null", "bytes"]},
        {"name": "day", "type": named("int", "io.debezium.time.Date")}, {"name": "at", "type": named("long", "io.debezium.time.MicroTimestamp")},
        {"name": "doc", "type": named("string", "io.debezium.data.Json")},
        {"name": "price", "type": named("bytes", "org.apache.kafka.connect.data.Decimal", logicalType="decimal", precision=9, scale=2,
                                        **{"connect.parameters": {"scale": "2"}})}]}
    key = topics.avro("Key", {"name": "id", "type": "int"})
    change = topics.avro("Envelope", {"name": "before", "type": ["null", row]}, {"name": "after", "type": ["null", "Value"]}, {"name": "op", "type": "string"})
    one = {"id": 1, "note": "large", "blob": b"\xfb\xff", "day": 1, "at": 1_000_001, "doc": '{"a": 1}', "price": Decimal("-12.50")}
    for op, before, after in [("r", None, one), ("c", None, one | {"id": 2}), ("u", None, one | {"note": "__debezium_unavailable_value", "day": 2}),
                              ("d", one | {"id": 2}, None), ("c", None, one | {"id": 3}), ("c", None, one | {"id": 4, "note": "last"})]:
        topics.send("goods", (change, {"op": op, "before": before, "after": after}), (key, after or before))
    topics.send("goods", None, (key, {"id": 3}))
    bare.start().sql(f"CREATE SOURCE goods WITH ({topics.options}, format = 'debezium_avro')")
    until("the last change", lambda: bare.sql("SELECT id FROM goods ORDER BY id") == [{"id": 1}, {"id": 4}])
    assert rows_of(bare, "goods", 2)[0] == one | {"day": date(1970, 1, 3), "at": datetime.fromisoformat("1970-01-01 00:00:01.000001"), "doc": {"a": 1}}


def test_a_sink_writes_debezium_over_avro(topics, bare):
    bare.start().sql(f"CREATE TABLE t ({COLUMNS}, PRIMARY KEY (id)) WITH (format = 'avro')")
    assert push(bare, "t", avro_file(AVRO, ROWS))[0] == 200
    bare.sql("CREATE MATERIALIZED VIEW flags AS SELECT flag FROM t WHERE id = 0")
    for name in ("t", "flags"):
        topics.create(f"{name}_out")
        bare.sql(f"CREATE SINK to_{name} FROM {name} WITH ({topics.options}, topic = '{name}_out', format = 'debezium_avro', delivery = 'at_least_once')")
    avros = AvroDeserializer(topics.registry)
    found = sorted(topics.read("t_out", 3, avros, avros), key=lambda pair: pair[0]["id"])
    assert found == [({"id": row["id"]}, {"before": None, "after": row, "op": "c"}) for row in ROWS]
    bare.sql(f"CREATE SOURCE t_out ({COLUMNS}, PRIMARY KEY (id)) WITH ({topics.options}, format = 'debezium_avro')")
    assert rows_of(bare, "t_out", 3) == ROWS
    topics.read("flags_out", 1, avros, avros)
    bare.sql("DELETE FROM t WHERE id = 0")
    assert rows_of(bare, "t_out", 2) == ROWS[::2]
    assert topics.read("flags_out", 2, avros, avros)[1][1] == {"before": {"flag": None}, "after": None, "op": "d"}


def test_protobuf_keeps_names_that_differ_only_in_case(bare, folder):
    columns = '"Id" int, id int, i_d int[]'
    (folder / "out").mkdir()
    bare.start().sql(f"CREATE TABLE t ({columns}); INSERT INTO t VALUES (1, 2, '{{3,4}}')")
    bare.sql(f"CREATE SINK s FROM t WITH (connector = 'file', path = '{folder}/out', format = 'protobuf')")
    until("a file", lambda: list(folder.glob("out/*.binpb")))
    schema = bare.sql("SELECT notes FROM dataprism.tasks WHERE name = 's'")[0]["notes"].split("its schema is: ")[1]
    bare.sql(f"CREATE SOURCE back ({columns}) WITH (connector = 'file', path = '{folder}/out/*.binpb', format = 'protobuf', schema = '{schema}')")
    assert rows_of(bare, "back", 1) == [{"Id": 1, "id": 2, "i_d": [3, 4]}]


def test_branches_and_unknown_fields_are_kept(bare, folder):
    kinds = [{"type": "record", "name": name, "fields": [{"name": "n", "type": "int"}]} for name in ("door.In", "door.Out")]
    schema = {"type": "record", "name": "r", "fields": [{"name": "id", "type": "int"}, {"name": "v", "type": ["null", "string", "long", *kinds]}]}
    with open(folder / "a.avro", "wb") as file:
        fastavro.writer(file, schema, [{"id": number, "v": value} for number, value in enumerate(["7", 7, "null", ("door.Out", {"n": 1})])])
    text = 'syntax = "proto2"; message M { enum E { A = 1; } oneof o { int32 a = 1 [default = 5]; int32 b = 2; } optional E e = 3 [default = A]; }'
    bare.start().sql(f"""CREATE SOURCE a WITH (connector = 'file', path = '{folder}/a.avro');
        CREATE TABLE pushed (v jsonb) WITH (format = 'avro', schema = '{json.dumps(schema)}');
        CREATE TABLE p (a int, b int, e text, _unknown_fields bytea) WITH (format = 'protobuf', schema = '{text}')""")
    assert [row["v"] for row in rows_of(bare, "a", 4)] == ["7", 7, "null", {"n": 1, "_type": "Out"}]
    push(bare, "pushed", b"\0\2\x027")
    assert rows_of(bare, "pushed", 1) == [{"v": "7"}]
    assert "the schema lacks" in push(bare, "p", b"\x10\1\x18\2\x20\3")[1]["notes"][0]
    assert rows_of(bare, "p", 1) == [{"a": None, "b": 1, "e": None, "_unknown_fields": b"\x18\2\x20\3"}]


def test_older_avro_records_get_the_defaults_of_new_fields(bare, folder):
    added = {"n": ("int", -1, -1), "note": ("string", "it's", "it's"), "day": (logical("int", "date"), 1, date(1970, 1, 2)), "raw": ("bytes", "ÿ", b"\xff"),
             "tags": ({"type": "array", "items": "string"}, ['"'], ['"']), "more": ({"type": "map", "values": "int"}, {}, {}), "none": (["null", "int"], None, None)}
    old = {"type": "record", "name": "r", "fields": [{"name": "id", "type": "int"}]}
    new = old | {"fields": old["fields"] + [{"name": name, "type": kind, "default": value} for name, (kind, value, _) in added.items()]}
    values = {name: field[2] for name, field in added.items()}
    (folder / "a.avro").write_bytes(avro_file(new, [{"id": 1} | values]))
    (folder / "b.avro").write_bytes(avro_file(old, [{"id": 2}]))
    bare.start().sql(f"CREATE SOURCE t WITH (connector = 'file', path = '{folder}/*.avro')")
    assert rows_of(bare, "t", 2) == [{"id": 1} | values, {"id": 2} | values]


def test_the_numbers_of_protobuf_fields_keep_their_meaning(bare, folder):
    def view(columns):
        bare.sql(f"CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT {columns} FROM t")

    bare.start().sql("CREATE TABLE t (a int, b int, c int)")
    view("a, b")
    bare.sql(f"CREATE SINK s FROM v WITH (connector = 'file', path = '{folder}', format = 'protobuf')")
    with pytest.raises(Refused, match=r"field 1 of the Protobuf.*keeps the numbers"):
        view("b, a")
    view("a, b, c")
    assert bare.sql("SELECT c FROM v") == []
