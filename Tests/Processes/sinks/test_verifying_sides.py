"""`VERIFY` compares sources and sinks with files, objects and compacted topics."""

import json
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from test_bucket_connector import Bucket, bucket  # noqa: F401

from testbed import kafka
from testbed.conformance import listed
from testbed.support import Bare, until

COLUMNS = "(id int PRIMARY KEY, note text)"


def differing(node: Bare, name: str) -> list[str]:
    """The keys that a repair names. Afterwards both sides must be equal."""
    found = node.sql(f"VERIFY {name} WITH REPAIR")
    assert {row["result"] for row in found} == {"equal"} and ("repaired" in found[0]["note"] or "rows were read" in found[0]["note"]), found
    return [row["key"] for row in found if row["key"]]


def fill(node: Bare, options: str) -> None:
    """The sink `out` writes two batches, and the rows 1 and 3 stay."""
    node.sql(f"CREATE TABLE t {COLUMNS}; INSERT INTO t VALUES (1, 'a'), (2, ''), (3, NULL); TABLE t")
    node.sql(f"CREATE SINK out FROM t WITH ({options}, interval = '10 milliseconds')")
    assert differing(node, "out") == []
    node.sql("BEGIN; DELETE FROM t WHERE id = 2; UPDATE t SET note = 'b' WHERE id = 1; COMMIT; TABLE t")
    assert differing(node, "out") == []


def test_files_as_sources(bare: Bare, folder: Path) -> None:
    (folder / "1.csv").write_text("id,note\n1,old\n2,b\n3,c\n")
    (folder / "2.csv").write_text("id,note\n1,a\n")
    bare.start()
    for name, more in (("document", "mode = 'document'"), ("log", "mode = 'log'"), ("followed", "follow = true")):
        bare.sql(f"CREATE SOURCE {name} {COLUMNS} WITH (connector = 'file', path = '{folder}/*.csv', partitions = 2, {more})")
        assert differing(bare, name) == []
    (folder / "1.csv").write_text('id,note\n2,"x,y"\n4,\n')
    assert differing(bare, "document") == ["id = 2", "id = 3", "id = 4"]
    assert [tuple(row.values()) for row in bare.sql("SELECT * FROM document ORDER BY id")] == [(1, "a"), (2, "x,y"), (4, None)]
    assert differing(bare, "log") == ["id = 2", "id = 4"]


@pytest.mark.parametrize("form", ["json", "csv", "avro", "parquet"])
def test_files_of_a_sink(bare: Bare, folder: Path, form: str) -> None:
    fill(bare.start(), f"connector = 'file', path = '{folder}', format = '{form}'")
    max(folder.glob("out-*")).unlink()
    assert [row["view"] for row in bare.sql("VERIFY")] == ["t"]
    assert differing(bare, "out") == ["id = 1", "id = 2"]
    bare.sql("INSERT INTO t VALUES (2, 'back'); TABLE t")
    assert differing(bare, "out") == []


def test_repairs_of_one_epoch_follow_its_file(bare: Bare, folder: Path) -> None:
    fill(bare.start(), f"connector = 'file', path = '{folder}'")
    last = max(folder.glob("out-*"))
    for key in (1, 9):
        last.write_text(last.read_text() + json.dumps({"id": key, "note": "edited"}) + "\n")
        assert differing(bare, "out") == [f"id = {key}"]
    assert sorted(folder.glob("out-*"))[-3] == last


def test_objects(bare: Bare, bucket: Bucket) -> None:  # noqa: F811
    bare.environment |= bucket.environment()
    options = f"connector = 's3', {listed(bucket.connection())}, path = 's3://{bucket.name}/out'"
    fill(bare.start(), options)
    bare.sql(f"CREATE SOURCE back {COLUMNS} WITH ({options}, interval = '100 milliseconds')")
    assert differing(bare, "back") == []
    bucket.client.delete_object(Bucket=bucket.name, Key=max(bucket.objects("out")))
    assert differing(bare, "back") == differing(bare, "out") == ["id = 1", "id = 2"]


@pytest.mark.seconds(40)
def test_a_compacted_topic(bare: Bare, broker: kafka.Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("TEST_LOG")
    client = {"bootstrap.servers": broker.address, "log_level": 0}
    admin, producer = AdminClient(client), Producer(client)
    admin.create_topics([NewTopic("rows", 1, 1, config={"cleanup.policy": "compact"})])["rows"].result()
    options = f"connector = 'kafka', brokers = '{broker.address}', topic = 'rows'"
    # Its own topic has a row that Kafka's lacks, as after a tombstone that was compacted away before it was read.
    bare.start().sql(f"CREATE TABLE rows {COLUMNS}; INSERT INTO rows VALUES (9, 'gone')")
    bare.sql("DROP TABLE rows")
    fill(bare, options)
    bare.sql(f"CREATE SOURCE rows {COLUMNS} WITH ({options})")
    assert differing(bare, "rows") == ["id = 9"]
    for key, note in ((1, "wrong"), (3, None), (4, "more")):
        producer.produce("rows", note and json.dumps({"id": key, "note": note}), f'{{"id":{key}}}')
    assert producer.flush(60) == 0
    assert differing(bare, "out") == ["id = 1", "id = 3", "id = 4"]
    until("the repair's records", lambda: bare.sql("SELECT * FROM rows ORDER BY id") == bare.sql("SELECT * FROM t ORDER BY id"))


def test_the_marks_before_formulas_are_no_difference(bare: Bare, folder: Path) -> None:
    bare.start().sql("""CREATE TABLE t (id text PRIMARY KEY, "=note" text, span interval);
        INSERT INTO t VALUES ('-a', '=1,"2"', '-1 day'), ('b', '''=1', NULL), ('c', E' \\n@x', '1 day'), ('d', '"''=1', NULL); TABLE t""")
    bare.sql(f"CREATE SINK out FROM t WITH (connector = 'file', path = '{folder}', format = 'csv', interval = '10 milliseconds')")
    assert differing(bare, "out") == []
    max(folder.glob("out-*")).unlink()
    assert len(differing(bare, "out")) == 4
    assert "'-a," in max(folder.glob("out-*")).read_text()


@pytest.mark.seconds(40)
def test_a_source_stops_if_a_compacted_topic_may_have_forgotten_deletions(bare: Bare, broker: kafka.Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("TEST_LOG")
    client = {"bootstrap.servers": broker.address, "log_level": 0}
    admin, producer = AdminClient(client), Producer(client)
    admin.create_topics([NewTopic("rows", 1, 1, config={"cleanup.policy": "compact", "delete.retention.ms": "1"})])["rows"].result()

    def produce(key: int) -> None:
        producer.produce("rows", json.dumps({"id": key}), f'{{"id":{key}}}')
        assert producer.flush(60) == 0

    produce(1)
    bare.start().sql(f"CREATE SOURCE rows {COLUMNS} WITH (connector = 'kafka', brokers = '{broker.address}', topic = 'rows')")
    until("the first row", lambda: bare.sql("TABLE rows"))
    bare.kill()
    produce(2)
    bare.start()
    until("the stop", lambda: "on_gap = 'continue'" in str(bare.sql("SELECT error FROM dataprism.tasks")))
    assert len(bare.sql("TABLE rows")) == 1
    bare.sql("ALTER TABLE rows SET (on_gap = 'continue')")
    until("the second row", lambda: len(bare.sql("TABLE rows")) == 2)
    assert "deletions may be missing" in bare.sql("SELECT message FROM rows.dead")[0]["message"]
