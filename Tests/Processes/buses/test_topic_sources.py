"""What a source knows about its topic: partitions, keys, fields and refused records. KAFKA_BROKERS names real brokers to try."""

import io
import json
import struct

import fastavro
import pytest
from mirrors import alert
from test_topics import HOUR, ago, says, shows, topics

from testbed.node import Refused, binary
from testbed.schema_registry import Registry
from testbed.support import succeed, until

__all__ = ["topics"]
pytestmark = pytest.mark.seconds(15)
# Java writes this integer as the text 1111.
LOOKS_LIKE_TEXT = 825307441


def java(number):
    return struct.pack(">i", number)


def definition(node, name):
    return node.sql(f"SHOW CREATE {name}")[0]["statement"]


def has_rows(node, query, wanted):
    until(f"{wanted} from {query}", lambda: [tuple(row.values()) for row in node.sql(query)] == wanted)


class Schemas:
    """Registers schemas for the topic `in`, and writes their messages."""

    def __init__(self, topics):
        self.registry, self.topic = Registry(), topics.prefix + "in"

    def options(self, topics, kind):
        return f"{topics.options('in')}, format = '{kind}', schema_registry = '{self.registry.url}'"

    def register(self, schema, subject):
        self.registry.schemas.append(schema)
        self.registry.subjects.setdefault(subject, []).append(len(self.registry.schemas))
        return b"\0" + len(self.registry.schemas).to_bytes(4)

    def avro(self, *fields, part="value", topic=None):
        """Each field is its name, and then its aliases. Returns what writes their values."""
        schema = {"type": "record", "name": "r", "fields": [{"name": name, "type": "long", "aliases": aliases} for name, *aliases in map(str.split, fields)]}
        prefix = self.register({"schema": json.dumps(schema)}, f"{topic or self.topic}-{part}")

        def write(*values):
            fastavro.schemaless_writer(body := io.BytesIO(), schema, {field["name"]: value for field, value in zip(schema["fields"], values, strict=True)})
            return prefix + body.getvalue()
        return write

    def protobuf(self, text, part="value"):
        """Returns what writes small values for the numbers from 1 on, in the type at this place."""
        prefix = self.register({"schema": f'syntax = "proto3"; {text}', "schemaType": "PROTOBUF"}, f"{self.topic}-{part}")
        return lambda *values, place=0: prefix + bytes([2, 2 * place, *(byte for number, value in enumerate(values, 1) for byte in (number << 3, value))])


def create_windows(node, topics, options=""):
    node.sql(f"""CREATE SOURCE orders (placed timestamp) WITH ({topics.options("in")}, event_time = 'placed', lateness = '0 seconds',
                     partitions = 4, idle_timeout = '1 day'{options});
        CREATE MATERIALIZED VIEW hourly AS SELECT window_start, count(*) FROM tumble(orders, placed, INTERVAL '1 hour') GROUP BY 1 EMIT ON WINDOW CLOSE""")


def send_hours(topics, partitions, *hours):
    for partition in partitions:
        topics.send("in", [(None, {"placed": f"2026-03-01 {hour}:30"}) for hour in hours], partition=partition)


@pytest.mark.parametrize(("partitions", "tasks"), [(1, 1), (3, 1), (3, 4), (5, 2)])
def test_windows_close_when_the_topics_own_partitions_have_passed_them(bare, topics, partitions, tasks):
    topics.create("in", partitions)
    create_windows(bare.start(), topics, f", tasks = {tasks}")
    send_hours(topics, range(partitions), 10, 11, 12)
    shows(bare, "SELECT count FROM hourly", [partitions] * 2)
    bare.kill()
    send_hours(topics, range(partitions), 13)
    shows(bare.start(), "SELECT count FROM hourly", [partitions] * 3)


def test_a_partition_that_stays_empty_holds_no_window_of_a_quiet_topic_open(bare, topics):
    topics.create("in", 3)
    send_hours(topics, range(2), 10, 11, 12)
    create_windows(bare.start(), topics)
    shows(bare, "SELECT count(*) FROM orders", [6])
    assert bare.sql("TABLE hourly") == []
    bare.sql("ALTER SOURCE orders SET (idle_timeout = '1 second')")
    shows(bare, "SELECT count FROM hourly", [2, 2])


def test_a_new_partition_holds_windows_open(bare, topics):
    topics.create("in", 2)
    create_windows(bare.start(), topics)
    send_hours(topics, range(2), 10, 11)
    shows(bare, "SELECT count FROM hourly", [2])
    topics.grow("in")
    send_hours(topics, [2], 12)
    shows(bare, "SELECT count(*) FROM orders", [5])
    send_hours(topics, range(2), 15)
    shows(bare, "SELECT count FROM hourly ORDER BY window_start", [2, 2])
    send_hours(topics, [2], 12, 15)
    shows(bare, "SELECT count FROM hourly ORDER BY window_start", [2, 2, 2])


def test_the_partitions_that_a_new_topic_lacks_hold_no_window_open(bare, topics):
    topics.create("in", 5)
    create_windows(bare.start(), topics, ", on_gap = 'continue'")
    send_hours(topics, range(5), 10, 11)
    shows(bare, "SELECT count FROM hourly", [5])
    bare.stop()
    topics.delete("in")
    topics.create("in", 2)
    send_hours(topics, range(2), 12, 13)
    shows(bare.start(), "SELECT count FROM hourly ORDER BY window_start", [5, 5, 2])


@pytest.mark.parametrize(("kind", "key", "wanted"), [
    ("int", java, "java"), ("bigint", lambda number: struct.pack(">q", number), "java"), ("int", str, "text"), ("text", str, "text"),
    ("int", lambda number: {"id": number}, "json"), ("text", lambda number: f'"{number}"', "json")])
def test_the_format_of_keys_is_found_once_and_shown(bare, topics, kind, key, wanted):
    topics.create("in")
    value = str if kind == "text" else int
    topics.send("in", [(key(number), {"id": value(number)}) for number in (7, 1111)])
    told = succeed(binary(), "sql", "--url", bare.start().url, "-c", f"CREATE SOURCE t (id {kind} PRIMARY KEY) WITH ({topics.options('in')})")
    assert f"key_format = '{wanted}'" in told
    assert f"key_format = '{wanted}'" in definition(bare, "t")
    topics.send("in", [(key(LOOKS_LIKE_TEXT), {"id": value(LOOKS_LIKE_TEXT)}), (key(LOOKS_LIKE_TEXT), None), (key(7), None), (key(9), {})])
    shows(bare, "SELECT id::int FROM t ORDER BY 1", [9, 1111])


@pytest.mark.parametrize(("number", "wanted"), [(1111, "text"), (LOOKS_LIKE_TEXT, "java")])
def test_the_values_tell_what_an_ambiguous_key_means(bare, topics, number, wanted):
    topics.create("in")
    topics.send("in", [(b"1111", {"id": number})])
    bare.start().sql(f"CREATE SOURCE t (id int PRIMARY KEY) WITH ({topics.options('in')})")
    assert f"key_format = '{wanted}'" in definition(bare, "t")


def test_java_keys_delete_rows_of_csv(bare, topics):
    topics.create("in")
    topics.send("in", [(java(1), "1,a"), (java(2), "2,b"), (java(1), None)])
    bare.start().sql(f"CREATE SOURCE t (id int PRIMARY KEY, word text) WITH ({topics.options('in')}, format = 'csv')")
    shows(bare, "SELECT word FROM t", ["b"])


def test_java_keys_are_told_from_registered_ones(bare, topics):
    schemas = Schemas(topics)
    write = schemas.avro("id")
    topics.create("in")
    # The second key begins like a message of schema 1.
    topics.send("in", [(struct.pack(">q", number), write(number)) for number in (7, 17000000, 8)] + [(struct.pack(">q", 17000000), None)])
    bare.start().sql(f"CREATE SOURCE t (id bigint PRIMARY KEY) WITH ({schemas.options(topics, 'avro')})")
    shows(bare, "SELECT id FROM t ORDER BY 1", [7, 8])
    assert bare.sql("TABLE t.dead") == []


def test_found_options_outlast_releases_and_alterations(bare, topics):
    topics.create("in")
    topics.send("in", [(java(7), {"id": 7})])
    release = f"APPLY RELEASE $$CREATE SOURCE t (id int PRIMARY KEY) WITH ({topics.options('in')})$$"
    oid = "SELECT oid FROM pg_class WHERE relname = 't'"
    bare.start().sql(release)
    first = bare.sql(oid)
    bare.sql(release)
    bare.sql(f"APPLY RELEASE $${definition(bare, 't')}$$")
    assert bare.sql(oid) == first
    for change in ("SET (on_gap = 'continue')", "ADD COLUMN n int"):
        bare.sql(f"ALTER TABLE t {change}")
        assert "key_format = 'java'" in definition(bare, "t")
    bare.sql("ALTER TABLE t SET (key_format = 'text')")
    topics.send("in", [("8", {}), ("7", None)])
    shows(bare, "SELECT id FROM t", [8])


def test_the_first_keys_of_an_empty_topic_decide_for_good(bare, topics):
    topics.create("in")
    told = succeed(binary(), "sql", "--url", bare.start().url, "-c", f"CREATE SOURCE t (id int PRIMARY KEY) WITH ({topics.options('in')})")
    assert "first keys" in told
    topics.send("in", [(java(1111), {"id": 1111})])
    shows(bare, "SELECT id FROM t", [1111])
    bare.kill()
    topics.expire("in", {0: 1})
    topics.send("in", [(java(LOOKS_LIKE_TEXT), None)])
    shows(bare.start(), "SELECT applied FROM dataprism.sources", [2])
    assert bare.sql("SELECT id FROM t") == [{"id": 1111}]
    assert "key_format = 'java'" in str(bare.sql("SELECT notes FROM dataprism.tasks"))


def test_a_source_in_place_needs_keys_or_their_format(bare, topics):
    topics.create("in")
    create = f"CREATE SOURCE t (id int PRIMARY KEY) WITH ({topics.options('in')}, storage = 'virtual', key_column = 'id')"
    with pytest.raises(Refused, match="Give key_format"):
        bare.start().sql(create)
    topics.send("in", [(java(1111), {}), (java(LOOKS_LIKE_TEXT), {})])
    bare.sql(create)
    shows(bare, "SELECT id FROM t ORDER BY 1", [1111, LOOKS_LIKE_TEXT])


def test_the_subjects_are_those_of_the_topic_in_kafka(bare, topics):
    schemas = Schemas(topics)
    for name in ("in", "out"):
        topics.create(name)
    schemas.avro("other", topic="t")
    topics.send("in", [(None, schemas.avro("id")(1))])
    bus = f"connector = 'kafka', brokers = '{topics.brokers.address}', format = 'avro', schema_registry = '{schemas.registry.url}'"
    bare.start().sql(f"CREATE SOURCE t WITH ({bus}, kafka_topic = '{schemas.topic}')")
    schemas.avro("other", "more", topic="t")
    topics.send("in", [(None, schemas.avro("id", "n")(2, 5))])
    until("the new column", lambda: bare.sql("SELECT * FROM t ORDER BY id") == [{"id": 1, "n": None}, {"id": 2, "n": 5}])
    bare.sql(f"CREATE MATERIALIZED VIEW v AS SELECT id, count(*) FROM t GROUP BY 1; CREATE SINK onward FROM v WITH ({bus}, topic = '{topics.prefix}out')")
    until("the sink's subjects", lambda: {f"{topics.prefix}out-{part}" for part in ("key", "value")} <= schemas.registry.subjects.keys())


@pytest.mark.parametrize("storage", ["stored", "virtual"])
def test_a_column_keeps_its_protobuf_number(bare, topics, storage):
    schemas = Schemas(topics)
    topics.create("in")
    old = schemas.protobuf("message Order { int64 id = 1; int64 price = 2; int64 tax = 3; }")
    first = schemas.protobuf("message Order { int64 id = 1; int64 cents = 2; int64 tax = 3; }")
    topics.send("in", [(None, old(1, 10, 1)), (None, first(2, 20, 2))])
    bare.start().sql(f"CREATE SOURCE t (id bigint, cents bigint, tax bigint) WITH ({schemas.options(topics, 'protobuf')}, storage = '{storage}')")
    swapped = schemas.protobuf("message Order { int64 id = 1; int64 tax = 2; int64 cents = 3; }")
    moved = schemas.protobuf("message Refund { int64 id = 1; int64 reason = 2; } message Order { int64 id = 1; int64 a = 2; int64 b = 3; int64 cents = 4; }")
    topics.send("in", [(None, swapped(3, 30, 3)), (None, moved(4, 40, 4, 99, place=1)), (None, moved(5, 7))])
    wanted = [(1, 10, 1), (2, 20, 2), (3, 30, 3), (4, 40, 4), (5, None, None)]
    has_rows(bare, "SELECT * FROM t ORDER BY id", wanted)
    bare.kill()
    has_rows(bare.start(), "SELECT * FROM t ORDER BY id", wanted)


def test_a_name_that_another_columns_field_had_for_a_while_is_free(bare, topics):
    schemas = Schemas(topics)
    topics.create("in")
    schemas.protobuf("message Order { int64 id = 1; int64 cents = 2; }")
    bare.start().sql(f"CREATE SOURCE t (id bigint, cents bigint, amount bigint) WITH ({schemas.options(topics, 'protobuf')})")
    renamed = schemas.protobuf("message Order { int64 id = 1; int64 amount = 2; }")
    reused = schemas.protobuf("message Order { int64 id = 1; int64 total = 2; int64 amount = 3; }")
    topics.send("in", [(None, renamed(1, 10)), (None, reused(2, 20, 7))])
    has_rows(bare, "SELECT * FROM t ORDER BY id", [(1, 10, None), (2, 20, 7)])


def test_a_column_keeps_its_avro_field_through_aliases(bare, topics):
    schemas = Schemas(topics)
    topics.create("in")
    topics.send("in", [(None, schemas.avro("id", "price")(1, 10)), (None, schemas.avro("id", "cents price")(2, 20))])
    bare.start().sql(f"CREATE SOURCE t WITH ({schemas.options(topics, 'avro')})")
    topics.send("in", [(None, schemas.avro("id", "amount cents")(3, 30)), (None, schemas.avro("id", "total amount", "n")(4, 40, 1))])
    has_rows(bare, "SELECT * FROM t ORDER BY id", [(1, 10, None), (2, 20, None), (3, 30, None), (4, 40, 1)])
    assert not alert(bare, "t")


def test_renamed_fields_stay_keys_and_stay_declined(bare, topics):
    schemas = Schemas(topics)
    topics.create("in")
    key, value = schemas.protobuf("message K { int64 id = 1; }", "key"), schemas.protobuf("message V { int64 n = 1; int64 card = 2; }")
    bare.start().sql(f"CREATE SOURCE t (id bigint PRIMARY KEY, n bigint) WITH ({schemas.options(topics, 'protobuf')}, declined_columns = 'card')")
    assert "key_format = 'protobuf'" in definition(bare, "t")
    topics.send("in", [(key(1), value(5, 77))])
    key, value = schemas.protobuf("message K { int64 number = 1; }", "key"), schemas.protobuf("message V { int64 n = 1; int64 pan = 2; }")
    topics.send("in", [(key(2), value(6, 77)), (key(1), None)])
    has_rows(bare, "TABLE t", [(2, 6)])
    bare.sql("ALTER TABLE t ADD COLUMN pan bigint")
    assert bare.sql("SELECT pan FROM t") == [{"pan": None}]


@pytest.mark.parametrize(("partition", "error", "count"), [(0, HOUR, 1), (1, -3 * HOUR, 1), (0, HOUR, 20_000), (1, -3 * HOUR, 20_000)])
def test_wrong_times_do_not_reorder_other_keys(bare, topics, partition, error, count):
    topics.create("in", 2)
    then, padding = ago(2 * HOUR), "x" * 60

    def send(plan, place, time):
        topics.send("in", [(str(key), {"id": key, "plan": plan, "more": padding}) for key in range(1, 5001)], partition=place, timestamp=time)

    send("new", 1, then + 1000)
    topics.send("in", [("0", {"id": 0, "plan": "wrong", "more": padding})] * count, partition=partition, timestamp=then + error)
    send("old", 0, then)
    bare.start().sql(f"CREATE SOURCE t (id int PRIMARY KEY, plan text, more text) WITH ({topics.options('in')})")
    shows(bare, "SHOW OFFSETS FROM t", [5000 + count * (place == partition) for place in range(2)])
    topics.send("in", [(str(-1 - place), {"plan": "last"}) for place in range(20)])
    has_rows(bare, "SELECT plan, count(*) FROM t GROUP BY 1 ORDER BY 1", [("last", 20), ("new", 5000), ("wrong", 1)])


def test_newest_by_gets_every_record_whatever_its_time(bare, topics):
    topics.create("in", 2)
    then = ago(2 * HOUR)
    topics.send("in", [("0", {"id": 0, "version": 0})] * 3, partition=0, timestamp=then + HOUR)
    topics.send("in", [("1", {"id": 1, "version": 2})], partition=0, timestamp=then)
    topics.send("in", [("1", {"id": 1, "version": 1})], partition=1, timestamp=then + 1000)
    bare.start().sql(f"CREATE SOURCE t (id int PRIMARY KEY, version int) WITH ({topics.options('in')}, newest_by = 'version')")
    has_rows(bare, "SELECT * FROM t ORDER BY id", [(0, 0), (1, 2)])


@pytest.mark.parametrize("options", ["", ", storage = 'virtual', key_column = 'id'"])
def test_a_refused_record_removes_its_row_and_stops_nothing(bare, topics, options):
    topics.create("in")
    topics.send("in", [(str(key), {"id": key, "n": 1}) for key in range(1, 6)])
    bare.start().sql(f"CREATE SOURCE t (id int PRIMARY KEY, n int) WITH ({topics.options('in')}{options})")
    topics.send("in", [("1", {"id": 1, "n": "many"}), ("2", "{broken"), ("3", b"\0\xff"), ("4", "?"), ("4", {"id": 4, "n": 2}), ("x", None), ("6", {"id": 6, "n": 2})])
    for _ in range(2):
        has_rows(bare, "SELECT * FROM t ORDER BY id", [(4, 2), (5, 1), (6, 2)])
        shows(bare, "SELECT count(*) FROM t.dead", [5])
        bare.kill()
        bare.start()


def test_a_record_that_is_too_large_removes_its_row(bare, topics):
    topics.settings |= {"message.max.bytes": 8 << 20, "compression.type": "gzip"}
    topics.create("in", config={"max.message.bytes": str(8 << 20)})
    topics.send("in", [(None, {"id": 1, "note": "old"}), (None, {"id": 1, "note": "x" * (2 << 20)}), (None, {"id": 2, "note": "next"})])
    bare.start().sql(f"CREATE SOURCE t (id int PRIMARY KEY, note text) WITH ({topics.options('in')})")
    shows(bare, "SELECT id FROM t", [2])
    shows(bare, "SELECT count(*) FROM t.dead", [1])


def test_a_refused_record_deletes_no_row_that_its_key_does_not_name(bare, topics):
    topics.create("in")
    # The key is the customer.
    topics.send("in", [("1", {"id": 1, "n": 1}), ("1", {"id": 2, "n": 1}), ("1", {"id": 3, "n": 1}), ("1", {"id": 2, "n": "many"}), ("1", "{broken")])
    bare.start().sql(f"CREATE SOURCE t (id int PRIMARY KEY, n int) WITH ({topics.options('in')})")
    shows(bare, "SELECT count(*) FROM t.dead", [2])
    shows(bare, "SELECT id FROM t ORDER BY 1", [1, 3])
    says(bare, "may be out of date")


def test_a_version_that_accepts_a_refused_record_has_its_row(bare, topics):
    topics.create("in")
    topics.send("in", [("1", {"id": 1, "n": 1}), ("1", {"id": 1, "n": 2**40})])
    bare.start().sql(f"CREATE SOURCE t (id int PRIMARY KEY, n int) WITH ({topics.options('in')})")
    shows(bare, "SELECT count(*) FROM t.dead", [1])
    assert bare.sql("TABLE t") == []
    bare.sql(f"DROP SOURCE t; CREATE SOURCE t (id int PRIMARY KEY, n bigint) WITH ({topics.options('in')})")
    shows(bare, "SELECT n FROM t", [2**40])
