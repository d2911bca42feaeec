"""From a topic to a topic: order, keys, positions and expiry. KAFKA_BROKERS names real brokers to try."""

import io
import json
import signal
import struct
import time

import fastavro
import pytest
from confluent_kafka import TopicPartition
from mirrors import accept, alert, logged
from test_sharing import forget

from testbed import kafka
from testbed.kafka_relay import Relay
from testbed.node import Refused, binary, free_port
from testbed.schema_registry import Registry
from testbed.support import PATIENCE_SECONDS, Bare, run, succeed, until
from testbed.topic_client import Topics

pytestmark = pytest.mark.seconds(15)
HOUR = 3_600_000


@pytest.fixture
def topics(folder):
    handler = signal.getsignal(signal.SIGTERM)
    brokers = kafka.brokers(str(folder / "broker"))
    signal.signal(signal.SIGTERM, handler)
    yield Topics(brokers)
    brokers.stop()


def ago(milliseconds):
    return int(time.time()) * 1000 - milliseconds


def numbers(*span):
    return [(None, {"id": number}) for number in range(*span)]


def arrived(topics, name, count):
    return until(f"{count} records in {name}", lambda: len(found := topics.read(name)) >= count and found)


def values(records):
    return [record.value() and json.loads(record.value()) for record in records]


def shows(node, query, wanted):
    until(f"{wanted} from {query}", lambda: [tuple(row.values())[-1] for row in node.sql(query)] == list(wanted))


def says(node, words):
    until(words, lambda: words in node.request("GET", "/status")[2].decode())


def test_events_keep_their_order_through_a_kill_and_a_release(bare, topics, folder):
    steps = [{"step": number * number % 7} for number in range(3000)]
    topics.create("in")
    topics.create("out", 3)
    topics.send("in", [(None, step) for step in steps])
    (folder / "out").mkdir()
    bare.extra = ["--files", str(folder)]
    bare.start().sql(f"""CREATE SOURCE events (step int) WITH ({topics.options("in")});
        CREATE MATERIALIZED VIEW kept AS SELECT * FROM events WHERE step <> 0""")
    wanted = [step for step in steps if step["step"]]
    shows(bare, "SELECT count(*) FROM kept", [len(wanted)])
    bare.sql(f"CREATE SINK onward FROM kept WITH ({topics.options('out')}); CREATE SINK filed FROM kept WITH (connector = 'file', path = '{folder}/out')")
    arrived(topics, "out", 1)
    bare.kill()
    bare.start().sql("CREATE OR REPLACE MATERIALIZED VIEW kept AS SELECT * FROM events WHERE step > 0")
    topics.send("in", [(None, step) for step in steps])
    assert values(arrived(topics, "out", 2 * len(wanted))) == 2 * wanted
    until("the files", lambda: [json.loads(line) for path in sorted(folder.glob("out/**/[!.]*.ndjson")) for line in path.read_text().splitlines()] == 2 * wanted)


@pytest.mark.parametrize("end", ["recorded", "killed", "fenced"])
def test_rows_go_out_beside_the_record_of_their_epoch_and_count_only_with_it(bare, topics, folder, end):
    log = kafka.Broker(str(folder / "log")).start()
    relay = Relay(log.port)
    topics.create("out")
    bare.extra = ["--log", f"kafka://127.0.0.1:{relay.port}/early"]
    bare.start().sql(f"CREATE TABLE t (id int) WITH (partitions = 1); CREATE SINK onward FROM t WITH ({topics.options('out')})")
    bare.append("t", [{"id": 1}])
    arrived(topics, "out", 1)
    own = Topics(log)
    batches = min(name for name in own.admin.list_topics().topics if ".sink.onward" in name)
    intents = len(own.read(batches))
    relay.lost = b"_dataprism.epochs"
    bare.append("t", [{"id": 2}])
    undecided = Topics(topics.brokers)
    undecided.settings["isolation.level"] = "read_uncommitted"
    arrived(undecided, "out", 2)
    assert values(topics.read("out")) == [{"id": 1}]
    assert len(own.read(batches)) == intents
    bare.append("t", [{"id": 3}])
    node = bare
    if end == "killed":
        bare.kill()
    elif end == "fenced":
        (folder / "next").mkdir()
        node = Bare(folder / "next")
        node.extra = ["--log", log.log("early")]
        node.start()
    relay.lost = None
    if end == "killed":
        bare.start()
    node.append("t", [{"id": 4}])
    assert [row["id"] for row in values(arrived(topics, "out", 4))] == [1, 2, 3, 4]
    node.kill()
    log.stop()


def test_a_connection_that_is_moved_to_no_brokers_says_so(bare, topics):
    bare.start().sql(f"CREATE CONNECTION bus WITH (connector = 'kafka', brokers = '{topics.settings['bootstrap.servers']}')")
    assert "wait until it works" in str(bare.sql(f"ALTER CONNECTION bus SET (brokers = '127.0.0.1:{free_port()}')"))
    assert "wait until" not in str(bare.sql(f"ALTER CONNECTION bus SET (brokers = '{topics.settings['bootstrap.servers']}')"))


def test_the_log_is_compressed_by_default(bare, folder):
    log = kafka.Broker(str(folder / "log")).start()
    relay = Relay(log.port)
    bare.extra = ["--log", f"kafka://127.0.0.1:{relay.port}/packed"]
    bare.start().sql("CREATE TABLE t (note text) WITH (partitions = 1)")
    bare.append("t", [{"note": "again " * 100_000}])
    shows(bare, "SELECT length(note) FROM t", [600_000])
    assert 0 < max(len(frame) for _, frame in relay.requests if b"again" in frame) < 60_000
    bare.kill()
    log.stop()


def test_a_sink_goes_between_events_and_other_rows_with_only_the_difference(bare, topics):
    topics.create("out")
    bare.start().sql("""CREATE TABLE a (id int); CREATE TABLE b (id int); INSERT INTO a VALUES (3), (1), (2); INSERT INTO b VALUES (5), (4), (2), (3), (5);
        CREATE MATERIALIZED VIEW few AS SELECT DISTINCT id FROM b WHERE id > 2""")
    bare.sql(f"CREATE SINK onward FROM a WITH ({topics.options('out')})")
    count = 0
    for source, wanted in ((None, [3, 1, 2]), ("b", [-1, 5, 4, 5]), ("few", [-2, -5]), ("b", [2, 5])):
        if source:
            bare.sql(f"ALTER SINK onward SET FROM {source}")
        assert [-row["id"] if "_deleted" in row else row["id"] for row in values(arrived(topics, "out", count + len(wanted)))[count:]] == wanted
        count += len(wanted)


def test_a_record_keeps_its_key_partition_time_and_headers(bare, topics):
    for name in ("in", "out"):
        topics.create(name, 3)
    headers = [("a", b"\x00\xff"), ("b", None), ("c", b'say "x"'), ("d", b"\\x41"), ("e", b"")]
    topics.send("in", [(struct.pack(">q", key), '{"n":1}') for key in (-5, 0, 7, 8, 2**62)], timestamp=ago(HOUR), headers=headers)
    parts = "key_format = 'java', time_column = 'sent', headers_column = 'head'"
    bare.start().sql(f"""CREATE SOURCE events (id bigint, n int, sent timestamptz, head json) WITH ({topics.options("in")}, key_column = 'id', {parts});
        CREATE SINK onward FROM events WITH ({topics.options("out")}, key_columns = 'id', value_columns = 'n', {parts})""")

    def whole(name):
        return sorted((one.key(), one.value(), one.partition(), one.timestamp(), one.headers()) for one in arrived(topics, name, 5))

    assert whole("out") == whole("in")


def test_keys_in_csv_and_rows_that_fail_in_the_view(bare, topics):
    topics.create("out")
    bare.start().sql("CREATE TABLE t (a int, b int); INSERT INTO t VALUES (1, 0), (2, 5); CREATE MATERIALIZED VIEW v AS SELECT *, 50 / b AS n FROM t")
    bare.sql(f"CREATE SINK onward FROM v WITH ({topics.options('out')}, format = 'csv', key_columns = 'a, b', value_columns = 'n')")
    assert [(one.key(), one.value()) for one in arrived(topics, "out", 1)] == [(b"2,5", b"10")]
    assert bare.sql("SELECT * FROM onward.dead") == []


@pytest.mark.skipif(not kafka.is_given(), reason="only real brokers refuse a time; name them in KAFKA_BROKERS")
def test_a_time_that_the_brokers_refuse_is_a_refused_row(bare, topics):
    topics.create("out", 2, {"message.timestamp.after.max.ms": str(HOUR)})
    bare.start().sql("CREATE TABLE t (id int, sent timestamptz); INSERT INTO t VALUES (1, now()), (2, '2999-01-01'), (3, now())")
    bare.sql(f"CREATE SINK onward FROM t WITH ({topics.options('out')}, time_column = 'sent', on_error = 'skip')")
    assert [row["id"] for row in values(arrived(topics, "out", 2))] == [1, 3]


@pytest.mark.parametrize("storage", ["stored", "virtual"])
def test_a_source_and_a_sink_go_on_with_other_brokers(bare, topics, folder, storage):
    mirror, then = Topics(kafka.Broker(str(folder / "mirror")).start(), topics.prefix), ago(HOUR)
    for side in (topics, mirror):
        side.create("in")
        side.create("out")
    bare.start().sql(f"""CREATE CONNECTION bus WITH (connector = 'kafka', brokers = '{topics.brokers.address}');
        CREATE SOURCE t (id int) WITH (connection = 'bus', topic = '{topics.prefix}in', storage = '{storage}');
        CREATE SINK onward FROM t WITH (connection = 'bus', topic = '{topics.prefix}out')""")
    for number in range(3):
        topics.send("in", numbers(number, number + 1), timestamp=then)
        arrived(topics, "out", number + 1)
    mirror.send("in", numbers(4), timestamp=then)
    bare.sql(f"ALTER CONNECTION bus SET (brokers = '{mirror.brokers.address}')")
    until("the new record", lambda: [row["id"] for row in values(mirror.read("out"))] in ([3], [2, 3]))
    mirror.brokers.stop()


def test_an_external_table_keeps_its_snapshot_through_a_wrong_mirror_and_a_right_one(bare, topics, folder):
    wrong, right = (Topics(kafka.Broker(str(folder / name)).start(), topics.prefix) for name in ("wrong", "right"))
    then = ago(HOUR)
    for side, records in ((topics, numbers(10)), (wrong, numbers(100, 120)), (right, numbers(12))):
        side.create("in")
        side.send("in", records, timestamp=then + (side is wrong))
    bare.start().sql(f"""CREATE CONNECTION bus WITH (connector = 'kafka', brokers = '{topics.brokers.address}');
        CREATE SOURCE t (id int) WITH (connection = 'bus', topic = '{topics.prefix}in', storage = 'virtual');
        CREATE MATERIALIZED VIEW total AS SELECT sum(id)::int FROM t""")
    shows(bare, "TABLE total", [45])
    bare.command("snapshot", "create", "--url", bare.url)
    right.expire("in", {0: 5})
    bare.sql(f"ALTER CONNECTION bus SET (brokers = '{wrong.brokers.address}')")
    says(bare, "made anew")
    bare.sql(f"ALTER CONNECTION bus SET (brokers = '{right.brokers.address}')")
    shows(bare, "TABLE total", [66])
    bare.kill()
    right.send("in", numbers(12, 13))
    shows(bare.start(), "TABLE total", [78])
    for side in (wrong, right):
        side.brokers.stop()


def test_more_tasks_for_a_source_with_a_key_bring_a_notice(bare, topics):
    topics.create("in", 2)
    bare.start().sql(f"CREATE SOURCE accounts (id int PRIMARY KEY) WITH ({topics.options('in')})")
    assert "one task reads all partitions" in str(bare.sql("ALTER SOURCE accounts SET (tasks = 2)"))


def test_a_start_that_looks_like_an_offset_brings_a_notice(bare, topics):
    topics.create("in")
    create = f"CREATE SOURCE t (id int) WITH ({topics.options('in')}, start = '5')"
    assert "such as 0:5" in succeed(binary(), "sql", "--url", bare.start().url, "-c", create)


def test_an_array_of_floats_keeps_negative_zeros(bare, topics):
    topics.create("out")
    bare.start().sql("CREATE TABLE t (a float8[], b real[]); INSERT INTO t VALUES ('{-0,0,-1}', '{{-0},{0}}')")
    bare.sql(f"CREATE SINK onward FROM t WITH ({topics.options('out')}); CREATE SOURCE back (a float8[], b real[]) WITH ({topics.options('out')})")
    shows(bare, "SELECT a::text || b::text FROM back", ["{-0,0,-1}{{-0},{0}}"])


def test_usual_keys_name_rows_and_deletions(bare, topics):
    bare.start()
    for name, kind, key, options in (("long", "bigint", lambda n: struct.pack(">q", n), ""), ("record", "int", lambda n: {"id": n}, ""),
                                     ("double", "float8", lambda n: struct.pack(">d", n), ", key_format = 'java'"), ("word", "text", str, ", key_format = 'text'")):
        topics.create(name)
        topics.send(name, [(key(1), {"n": 5}), (key(2), {}), (key(1), None)])
        bare.sql(f"CREATE SOURCE {name}s (id {kind} PRIMARY KEY, n int) WITH ({topics.options(name)}{options})")
        shows(bare, f"SELECT id::int FROM {name}s", [2])


def test_a_row_that_loses_its_key_is_told(bare, topics):
    topics.create("out")
    bare.start().sql(f"""CREATE TABLE t (k text); CREATE MATERIALIZED VIEW counts AS SELECT k, count(*) FROM t GROUP BY 1;
                         CREATE SINK onward FROM counts WITH ({topics.options('out')}, key_format = 'text'); INSERT INTO t VALUES (NULL)""")
    says(bare, "key was NULL")


def test_keys_in_avro_are_written_and_read(bare, topics):
    registry = Registry()
    topics.create("out")
    bus = f"{topics.options('out')}, format = 'avro', schema_registry = '{registry.url}'"
    bare.start().sql("CREATE TABLE own (a int, b text, n int, PRIMARY KEY (a, b)); INSERT INTO own VALUES (1, 'x', 5), (2, 'y', 6)")
    bare.sql(f"CREATE SINK onward FROM own WITH ({bus}, value_columns = 'n'); CREATE SOURCE back (a int, b text, n int, PRIMARY KEY (a, b)) WITH ({bus})")
    record = arrived(topics, "out", 2)[0]
    assert [fastavro.schemaless_reader(io.BytesIO(part[5:]), json.loads(registry.schemas[part[4] - 1]["schema"]))
            for part in (record.key(), record.value())] == [{"a": 1, "b": "x"}, {"n": 5}]
    bare.sql("DELETE FROM own WHERE a = 1")
    shows(bare, "SELECT a || b || n FROM back", ["2y6"])


@pytest.mark.parametrize("tasks", [1, 2])
def test_the_later_record_of_a_key_wins_across_partitions(bare, topics, tasks):
    topics.create("in", 2)
    topics.send("in", [(str(key % 10), {"id": key % 10, "plan": "old" * 30}) for key in range(30_000)], partition=1, timestamp=ago(HOUR))
    topics.send("in", [(str(key), {"id": key, "plan": "new"} if key < 5 else None) for key in range(10)], partition=0)
    bare.start().sql(f"CREATE SOURCE accounts (id int PRIMARY KEY, plan text) WITH ({topics.options('in')}, tasks = {tasks})")
    shows(bare, "SELECT applied FROM dataprism.sources", [30_010])
    assert bare.sql("SELECT plan FROM accounts") == [{"plan": "new"}] * 5
    bare.sql("DROP SOURCE accounts")
    with pytest.raises(Refused, match="lies in the partitions 0 and 1"):
        bare.sql(f"CREATE SOURCE outside (id int PRIMARY KEY) WITH ({topics.options('in')}, storage = 'virtual', key_column = 'id')")


@pytest.mark.parametrize("tasks", [1, 2])
def test_offsets_are_shown_and_set(bare, topics, tasks):
    topics.create("in", 2)
    topics.send("in", numbers(5), partition=0, timestamp=ago(2 * HOUR))
    topics.send("in", numbers(10, 13), partition=1)
    bare.start().sql(f"CREATE SOURCE t (id int) WITH ({topics.options('in')}, start = '0:3', tasks = {tasks})")
    shows(bare, "SHOW OFFSETS FROM t", [5, 3])
    with pytest.raises(Refused, match="has the offsets 0 to 3, and not 99"):
        bare.sql("ALTER SOURCE t SET (start = '1:99')")
    assert "such as 0:2" in str(bare.sql("ALTER SOURCE t SET (start = '2')"))
    says(bare, "such as 0:2")
    bare.sql("ALTER SOURCE t SET (start = '1:2')")
    shows(bare, "SELECT id FROM t ORDER BY 1", [3, 4, 10, 11, 12, 12])
    bare.sql(f"ALTER TABLE t SET (start = '{time.strftime('%F %T', time.gmtime(ago(HOUR) / 1000))}')")
    shows(bare, "SELECT count(*) FROM t", [9])
    bare.kill()
    bare.start().sql("ALTER TABLE t ADD COLUMN more int")
    topics.send("in", numbers(13, 14), partition=1)
    shows(bare, "SELECT id FROM t ORDER BY 1", [3, 4, 10, 10, 11, 11, 12, 12, 12, 13])


@pytest.mark.parametrize("storage", ["stored", "virtual"])
def test_it_takes_over_from_a_group_and_reports_to_it(bare, topics, storage):
    topics.create("in")
    topics.send("in", numbers(5))
    other, group, place = topics.consumer("app"), topics.prefix + "app", TopicPartition(topics.prefix + "in", 0, 3)
    other.commit(offsets=[place], asynchronous=False)
    bare.start().sql(f"CREATE SOURCE t (id int) WITH ({topics.options('in')}, start = 'group:{group}', group_id = '{group}', storage = '{storage}')")
    shows(bare, "SELECT id FROM t ORDER BY 1", [3, 4])
    shows(bare, "SHOW OFFSETS FROM t", [5])
    until("the report", lambda: other.committed([place], PATIENCE_SECONDS)[0].offset == 5)
    other.close()


@pytest.mark.parametrize("storage", ["stored", "virtual"])
def test_another_group_changes_in_place_and_gets_the_reports(bare, topics, storage):
    def release(group):
        source = f"CREATE SOURCE t (id int) WITH ({topics.options('in')}, group_id = '{topics.prefix}{group}', storage = '{storage}')"
        bare.sql(f"APPLY RELEASE $${source}; CREATE MATERIALIZED VIEW n AS SELECT count(*) FROM t$$")

    def reports(group, offset):
        other = topics.consumer(group)
        until("the report", lambda: other.committed([TopicPartition(topics.prefix + "in", 0)], PATIENCE_SECONDS)[0].offset == offset)
        other.close()

    ids = "SELECT oid FROM pg_class WHERE relname IN ('t', 'n') ORDER BY relname"
    topics.create("in")
    topics.send("in", numbers(5))
    bare.start()
    release("first")
    shows(bare, "TABLE n", [5])
    before = bare.sql(ids)
    release("second")
    topics.send("in", numbers(2))
    shows(bare, "TABLE n", [7])
    reports("second", 7)
    bare.sql("ROLLBACK RELEASE")
    topics.send("in", numbers(1))
    reports("first", 8)
    assert bare.sql(ids) == before


def test_a_partition_that_a_group_lacks_stays_where_it_is(bare, topics):
    topics.create("in", 2)
    for partition in (0, 1):
        topics.send("in", numbers(5), partition=partition)
    other = topics.consumer("app")
    other.commit(offsets=[TopicPartition(topics.prefix + "in", 0, 4)], asynchronous=False)
    other.close()
    bare.start().sql(f"CREATE SOURCE t (id int) WITH ({topics.options('in')})")
    shows(bare, "SELECT count(*) FROM t", [10])
    bare.sql(f"ALTER SOURCE t SET (start = 'group:{topics.prefix}app')")
    shows(bare, "SELECT count(*) FROM t WHERE id = 4", [3])
    topics.send("in", numbers(9, 10), partition=1)
    shows(bare, "SELECT count(*) FROM t WHERE id = 9", [1])
    shows(bare, "SELECT count(*) FROM t", [12])


@pytest.mark.parametrize("lacking", [0, 4])
def test_it_goes_on_in_a_mirror(bare, topics, lacking):
    then = ago(2 * HOUR)
    topics.create("in")
    topics.send("in", numbers(10), timestamp=then)
    bare.start().sql(f"CREATE SOURCE t (id int) WITH ({topics.options('in')})")
    shows(bare, "SELECT count(*) FROM t", [10])
    bare.stop()
    topics.delete("in")
    topics.create("in")
    topics.send("in", numbers(lacking, 10), timestamp=then)
    topics.send("in", numbers(10, 20))
    bare.start()
    if lacking:
        says(bare, "If it is a mirror")
        bare.sql(f"ALTER SOURCE t SET (start = '{time.strftime('%F %T', time.gmtime((then + HOUR) / 1000))}')")
    shows(bare, "SELECT id FROM t ORDER BY 1", range(20))


@pytest.mark.parametrize("restarts", [False, True])
def test_after_a_restore_a_sink_repeats_nothing_from_before_the_backup(bare, topics, folder, restarts):
    topics.create("out")
    bare.start().sql(f"CREATE TABLE t AS SELECT 1 AS id; CREATE SINK onward FROM t WITH ({topics.options('out')})")
    arrived(topics, "out", 1)
    bare.command("backup", "create", folder / "backups", "--data", bare.data)
    if restarts:
        bare.kill()
        bare.start()
    bare.sql("INSERT INTO t VALUES (2)")
    arrived(topics, "out", 2)
    bare.kill()
    bare.data = str(folder / "restored")
    bare.command("backup", "restore", folder / "backups", "--data", bare.data)
    bare.command("backup", "resume", "--data", bare.data)
    bare.start().sql("INSERT INTO t VALUES (3)")
    assert values(arrived(topics, "out", 3)) == [{"id": 1}, {"id": 2}, {"id": 3}]


def test_explain_stop_asks_for_the_retention_of_the_topic_that_a_source_reads(bare, topics):
    topics.create("in", config={"retention.ms": str(24 * HOUR)})
    name = topics.prefix + "in"
    bare.start().sql(f"CREATE SOURCE t (id int) WITH (connector = 'kafka', brokers = '{topics.brokers.address}', kafka_topic = '{name}')")
    assert any(f'the retention of the Kafka topic "{name}"' in str(value) for row in bare.sql("EXPLAIN STOP t") for value in row.values())


def test_snapshots_cover_what_the_brokers_delete_and_a_gap_is_told(bare, topics):
    topics.create("in", config={"retention.ms": str(24 * HOUR)})
    topics.send("in", numbers(10))
    bare.start().sql(f"CREATE SOURCE t (id int) WITH ({topics.options('in')}, storage = 'virtual'); CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM t")
    shows(bare, "TABLE total", [10])
    topics.expire("in", {0: 7})
    assert bare.sql("SELECT min(id) FROM t") == [{"min": 7}]
    bare.sql("CREATE MATERIALIZED VIEW later AS SELECT count(*) FROM t")
    bare.kill()
    topics.send("in", numbers(10, 12))
    shows(bare.start(), "TABLE total", [12])
    shows(bare, "TABLE later", [5])
    bare.stop()
    topics.send("in", numbers(12, 20))
    topics.expire("in", {0: 15})
    says(bare.start(), "no longer has the records from offset")


@pytest.mark.parametrize("tasks", [1, 2])
def test_a_sink_of_events_is_released_after_their_records_have_gone(bare, topics, tasks):
    topics.create("in", config={"retention.ms": str(24 * HOUR)})
    topics.create("out")
    topics.send("in", numbers(10))
    bare.start().sql(f"""CREATE SOURCE t (id int) WITH ({topics.options("in")}, storage = 'virtual');
        CREATE MATERIALIZED VIEW low AS SELECT * FROM t WHERE id < 9; CREATE MATERIALIZED VIEW high AS SELECT * FROM t WHERE id > 0;
        CREATE SINK onward FROM low WITH ({topics.options("out")}, tasks = {tasks})""")
    arrived(topics, "out", 9)
    topics.expire("in", {0: 7})
    bare.sql("CREATE MATERIALIZED VIEW later AS SELECT count(*) FROM t")
    with pytest.raises(Refused, match="would remove their rows"):
        bare.sql("ALTER SINK onward SET FROM t")
    assert "in no order" in succeed(binary(), "sql", "--url", bare.url, "-c", "ALTER SINK onward SET FROM high")
    arrived(topics, "out", 11)
    bare.kill()
    bare.start()
    topics.send("in", numbers(10, 11))
    assert sorted(values(arrived(topics, "out", 12))[9:], key=lambda row: row["id"]) == [{"_deleted": True, "id": 0}, {"id": 9}, {"id": 10}]


def test_a_test_restore_fails_and_names_the_records_that_have_gone(bare, topics, folder):
    topics.create("in", config={"retention.ms": str(24 * HOUR)})
    topics.send("in", numbers(10))
    bare.start().sql(f"CREATE SOURCE t (id int) WITH ({topics.options('in')}, storage = 'virtual'); CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM t")
    shows(bare, "TABLE total", [10])
    bare.command("backup", "create", folder / "backups", "--data", bare.data)
    bare.stop()
    topics.send("in", numbers(10, 20))
    topics.expire("in", {0: 15})
    code, text = run(binary(), "backup", "restore", folder / "backups", "--data", folder / "trial", "--test")
    assert code == 1
    assert '"t" has stopped' in text


def test_a_topic_is_both_copied_and_read_in_place_and_an_unused_start_is_told(bare, topics):
    topics.create("in")
    topics.send("in", numbers(3))
    bare.start()
    for _ in range(2):
        assert "not at its start" not in succeed(binary(), "sql", "--url", bare.url, "-c", f"CREATE SOURCE t (id int) WITH ({topics.options('in')}, start = '7:0')")
        says(bare, "has no partition 7")
        bare.sql("DROP SOURCE t")
    for storage in ("stored", "virtual"):
        bare.sql(f"CREATE SOURCE {storage} (id int) WITH ({topics.options('in')}, storage = '{storage}')")
        shows(bare, f"SELECT id FROM {storage} ORDER BY 1", range(3))
    bare.sql("DROP SOURCE stored")
    assert "not at its start" in succeed(binary(), "sql", "--url", bare.url, "-c", f"CREATE SOURCE again (id int) WITH ({topics.options('in')}, start = '0:1')")


def test_an_alert_comes_while_half_of_the_retention_is_left(bare, topics):
    topics.create("in", config={"retention.ms": str(24 * HOUR)})
    topics.send("in", numbers(10), timestamp=ago(13 * HOUR))
    bare.extra = ["--snapshots", "none"]
    bare.start().sql(f"CREATE SOURCE t (id int) WITH ({topics.options('in')}, storage = 'virtual'); CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM t")
    says(bare, "less than half of their retention left")
    assert b"dataprism_records_expiring 1" in bare.request("GET", "/metrics")[2]
    bare.stop()
    bare.extra = ["--snapshot-interval", "3600"]
    shows(bare.start(), "SELECT count(*) > 0 FROM dataprism.snapshots", [True])


def test_options_without_effect_are_refused(bare, topics):
    bare.start().sql("CREATE TABLE t (a int, b int, n int, PRIMARY KEY (a, b))")
    for options, reason in (("sasl_username = 'x'", "unless security_protocol"), ("key_columns = 'n'", "must have it too"), ("key_format = 'java'", "one column"),
                            ("value_columns = 'x'", "must list columns"), ("key_format = 'avro'", "schema_registry"), ("time_column = 'n'", "needs timestamp")):
        with pytest.raises(Refused, match=reason):
            bare.sql(f"CREATE SINK onward FROM t WITH ({topics.options('out')}, {options})")
    with pytest.raises(Refused, match="would have no effect"):
        bare.command("log", "topics", "--log", f"kafka://{topics.brokers.address}/x?acks=1")


@pytest.mark.parametrize("names_log", [False, True])
def test_a_log_in_without_a_log_in_kafka_is_refused(bare, folder, names_log):
    (folder / "node.json").write_text(json.dumps({"kafka.sasl.username": "app"} | ({"log": f"embedded:{folder}/log"} if names_log else {})))
    with pytest.raises(Refused, match="kafka.sasl.username has no effect"):
        bare.command("node", "--config", str(folder / "node.json"), "--data", str(folder / "unused"), "--http", "127.0.0.1:0", "--postgres", "off", "--check")


def avro_sender(topics, registry):
    """Creates the topic `in`, and returns what sends a row to it under a new schema with these types."""
    topics.create("in")

    def send(row, **types):
        schema = {"type": "record", "name": "r", "fields": [{"name": name, "type": kind} for name, kind in types.items()]}
        registry.schemas.append({"schema": json.dumps(schema)})
        registry.subjects.setdefault(f"{topics.prefix}in-value", []).append(len(registry.schemas))
        fastavro.schemaless_writer(body := io.BytesIO(), schema, row)
        topics.send("in", [(None, b"\0" + len(registry.schemas).to_bytes(4) + body.getvalue())])
    return send


def test_no_alert_advises_a_loss_for_a_column_that_can_be_declined(bare, topics):
    send = avro_sender(topics, registry := Registry())
    for number in range(3):
        send({"id": number}, id="int")
    bare.start().sql(f"""CREATE SOURCE t WITH ({topics.options('in')}, format = 'avro', schema_registry = '{registry.url}', partitions = 1);
        CREATE MATERIALIZED VIEW kinds AS SELECT count(*) FROM (SELECT DISTINCT * FROM t) d""")
    shows(bare, "TABLE kinds", [3])
    forget(bare, **{f"{topics.prefix}in": bare.sql("SELECT max(_offset) + 1 AS n FROM t")[0]["n"]})
    send({"id": 3, "note": "x"}, id="int", note="string")
    text = until("an alert", lambda: alert(bare, "t"))
    assert "DECLINE COLUMN note" in text and 'at most 1 from "kinds"' in text and "ACCEPT 'history" not in text
    bare.sql("ALTER SOURCE t ACCEPT 'history:kinds'")
    shows(bare, "TABLE kinds", [1])
    bare.sql("ROLLBACK RELEASE WITH (accept = 'drop:t.note')")
    bare.sql("ALTER SOURCE t DECLINE COLUMN note")
    send({"id": 4, "note": "x"}, id="int", note="string")
    shows(bare, "TABLE kinds", [5])
    until("the end of the alert", lambda: not alert(bare, "t"))


def test_a_source_follows_its_schema_registry(bare, topics):
    send = avro_sender(topics, registry := Registry())
    send({"id": 1}, id="int")
    bare.start().sql(f"CREATE SOURCE t WITH ({topics.options('in')}, format = 'avro', schema_registry = '{registry.url}')")
    send({"id": 2**40, "n": 5}, id="long", n="int")
    until("the new columns", lambda: bare.sql("SELECT * FROM t ORDER BY id") == [{"id": 1, "n": None}, {"id": 2**40, "n": 5}])
    send({"id": 3, "n": "many"}, id="long", n="string")
    until("an alert", lambda: alert(bare, "t"))
    assert len(bare.sql("TABLE t")) == 2
    accept(bare, "t", "to text")
    shows(bare, "SELECT n FROM t WHERE id > 1 ORDER BY id", ["many", "5"])
    bare.sql("FINISH RELEASE")
    bare.sql("ALTER SOURCE t DECLINE COLUMN card")
    send({"card": "secret", "id": 4, "n": "x", "note": "shown"}, card="string", id="long", n="string", note="string")
    until("only the other new column", lambda: bare.sql("SELECT * FROM t WHERE id = 4") == [{"id": 4, "n": "x", "note": "shown"}])
    records = logged(bare, "t", f"{topics.prefix}in")
    assert "shown" in records and "secret" not in records
