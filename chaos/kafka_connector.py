#!/usr/bin/env python3
"""Tables that read a topic of Kafka, and a sink that writes one, against another client (confluent-kafka).

  chaos/kafka_connector.py

The node is killed between batches, and the broker is held up while the sink writes. Every record must be in the table once; a record without
a value removes its row; and the newest record of each key of the sink's topic must be the view. A virtual table reads transactions in place,
and has them all after each restart. Then the topic gets more partitions, and records are deleted while the node is away: it goes on behind
them, and says which are missing. KAFKA_BROKERS names brokers of yours (see testbed/kafka.py).
"""

import json
import os
import shutil
import sys
import tempfile
import time

from testbed import kafka

PYTHON = os.path.join(kafka.VENV, "bin", "python")
if sys.prefix != kafka.VENV:
    kafka.install()
    os.execve(PYTHON, [PYTHON, os.path.abspath(__file__), *sys.argv[1:]], kafka.environment())

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from testbed.node import Node, Refused
from testbed.pace import PATIENCE_SECONDS, polls

PIPELINE = """
CREATE SOURCE payments (id bigint, grp text, amount bigint, place integer, number bigint, trace jsonb)
    WITH (connector = 'kafka', brokers = '{brokers}', topic = '{prefix}payments', on_gap = 'continue', partition_column = 'place', offset_column = 'number',
          headers_column = 'trace');
CREATE SOURCE people (id bigint PRIMARY KEY, name text) WITH (connector = 'kafka', brokers = '{brokers}', topic = '{prefix}people');
CREATE MATERIALIZED VIEW totals AS SELECT grp, count(*) AS payments, sum(amount) AS amount FROM payments GROUP BY grp;
CREATE SOURCE notes (name text PRIMARY KEY, body text) WITH (connector = 'kafka', brokers = '{brokers}', topic = '{prefix}notes', format = 'raw', key_column = 'name');
CREATE MATERIALIZED VIEW places AS SELECT place, trace->>'batch' AS batch, count(*) AS payments, min(number) AS first FROM payments GROUP BY 1, 2;
CREATE MATERIALIZED VIEW names AS SELECT id, name FROM people;
CREATE SOURCE kept (id bigint, amount bigint, number bigint) WITH (connector = 'kafka', brokers = '{brokers}', topic = '{prefix}kept', storage = 'virtual',
    offset_column = 'number');
CREATE MATERIALIZED VIEW kept_totals AS SELECT count(*) AS records, count(DISTINCT id) AS ids, sum(amount) AS amount FROM kept;
CREATE SINK names_out FROM names WITH (connector = 'kafka', brokers = '{brokers}', topic = '{prefix}names_out');
"""


def until(what, test, seconds=PATIENCE_SECONDS):
    last = None
    for _ in polls(seconds):
        try:
            last = test()
            if last is True:
                return
        except (OSError, Refused) as error:
            last = error
    sys.exit(f"kafka_connector: {what} did not happen within {seconds} s; last: {last}")


def newest(brokers, topic, partitions):
    """The newest value of each key."""
    consumer = Consumer({"bootstrap.servers": brokers, "group.id": "test", "enable.auto.commit": False, "enable.partition.eof": True})
    consumer.assign([TopicPartition(topic, number, 0) for number in range(partitions)])
    rows, ended = {}, 0
    while ended < partitions:
        message = consumer.poll(10)
        if message is None:
            raise OSError("no answer of the broker")
        if message.error():
            ended += 1
        elif message.value() is None:
            rows.pop(message.key(), None)
        else:
            rows[message.key()] = json.loads(message.value())
    consumer.close()
    return rows


def deleted_topic(folder, broker, admin):
    """Somebody deletes a table's topic of a log in Kafka. Only that table stops, and it can be created again."""
    path = os.path.join(folder, "own.sql")
    with open(path, "w", encoding="utf-8") as handle:
        handle.write("CREATE TABLE other (id bigint); CREATE MATERIALIZED VIEW others AS SELECT count(*) AS n FROM other;")
    node = Node(os.path.join(folder, "own"), path, environment={"DATAPRISM_LOG": broker.log("own")}).start()

    def counted(table, topic, rows):
        token = node.append(topic, [{"id": 1}] * rows)["token"]
        return node.sql(f"SELECT n FROM {table}s", after=token)[0]["n"]

    def is_refused():
        return b"own.item" in node.request("POST", "/sql", b"SELECT n FROM items")[2]

    try:
        for number, rows in enumerate((50, 3)):
            statements = f"CREATE TABLE item (id bigint) WITH (topic = 'item{number}'); CREATE MATERIALIZED VIEW items AS SELECT count(*) AS n FROM item"
            node.sql(statements)
            until("an empty view", lambda: node.sql("SELECT n FROM items") == [{"n": 0}])
            if counted("item", f"item{number}", rows) != rows:
                sys.exit("kafka_connector: a table with a new topic misses records")
            admin.delete_topics([f"{broker.prefix}own.item{number}"])[f"{broker.prefix}own.item{number}"].result(PATIENCE_SECONDS)
            if number == 1:
                with open(path, "a", encoding="utf-8") as handle:
                    handle.write(statements)
                node.kill()
                node.start()
            until("a query to name the deleted topic", is_refused)
            if counted("other", "other", 1) != number + 1:
                sys.exit("kafka_connector: a deleted topic changes another table")
            node.sql("DROP TABLE item CASCADE")
    finally:
        node.kill()


def main():
    folder = tempfile.mkdtemp(prefix="dataprism-kafka-connector-")
    broker = kafka.brokers(os.path.join(folder, "broker"))
    node, prefix = None, broker.prefix
    try:
        admin = AdminClient({"bootstrap.servers": broker.address})
        for future in admin.create_topics([NewTopic(prefix + name, num_partitions=3, replication_factor=broker.replicas)
                                           for name in ("payments", "people", "notes", "names_out")]).values():
            future.result(PATIENCE_SECONDS)
        admin.create_topics([NewTopic(prefix + "kept", 2, broker.replicas, config={"retention.ms": "-1"})])[prefix + "kept"].result(PATIENCE_SECONDS)
        producer = Producer({"bootstrap.servers": broker.address})
        writer = Producer({"bootstrap.servers": broker.address, "transactional.id": "kept"})
        writer.init_transactions()
        path = os.path.join(folder, "pipeline.sql")
        with open(path, "w", encoding="utf-8") as handle:
            handle.write(PIPELINE.format(brokers=broker.address, prefix=prefix))
        node = Node(os.path.join(folder, "data"), path).start()
        people, count, places = {}, 0, {}
        for key, body in [("a", b"not JSON"), ("b", b"{}"), ("a", b"\"newer\""), ("c", b""), ("b", None)]:
            producer.produce(prefix + "notes", key=key, value=body)
        for batch in range(4):
            for number in range(count, count + 500):
                place = number % 3
                first, payments = places.get((place, str(batch)), (sum(n for (p, _), (_, n) in places.items() if p == place), 0))
                places[place, str(batch)] = (first, payments + 1)
                producer.produce(prefix + "payments", json.dumps({"id": number, "grp": f"g{number % 7}", "amount": number}).encode(), partition=place,
                                 headers={"batch": str(batch)})
            count += 500
            for number in range(60):
                key = (batch * 31 + number) % 90
                if number % 5 == 4:
                    people.pop(key, None)
                    producer.produce(prefix + "people", key=str(key).encode(), value=None)
                else:
                    people[key] = f"name {batch} of {key}"
                    producer.produce(prefix + "people", key=str(key).encode(), value=json.dumps({"id": key, "name": people[key]}).encode())
            producer.flush()
            writer.begin_transaction()
            for number in range(100):
                writer.produce(prefix + "kept", json.dumps({"id": batch * 100 + number, "amount": number}).encode(), partition=number % 2)
            writer.commit_transaction()
            if batch % 2 == 1:
                node.kill()
                node.start()
            until("all payments to be in the view, once", lambda: sum(
                row["payments"] for row in node.sql("SELECT payments FROM totals")) == count or node.sql("SELECT * FROM totals"))
            kept = [{"records": 100 * (batch + 1), "ids": 100 * (batch + 1), "amount": 4950 * (batch + 1)}]
            until("the virtual table to have all transactions", lambda: [
                {name: int(value or 0) for name, value in row.items()} for row in node.sql("SELECT * FROM kept_totals")] == kept)
            until("the people to be those of the topic", lambda: {
                row["id"]: row["name"] for row in node.sql("SELECT id, name FROM names")} == people)
            if batch == 2:
                broker.pause()
                time.sleep(2)
                broker.resume()
            want = {json.dumps({"id": key}, separators=(",", ":")).encode(): {"id": key, "name": name} for key, name in people.items()}
            until("the sink's topic to add up to the view", lambda: newest(broker.address, prefix + "names_out", 3) == want)
        until("partitions, offsets and headers to be those of the topic", lambda: {
            (row["place"], row["batch"]): (row["first"], row["payments"]) for row in node.sql("SELECT * FROM places")} == places or places)
        until("the notes to be as they were written", lambda: {
            row["name"]: row["body"] for row in node.sql("SELECT name, body FROM notes")} == {"a": "\"newer\"", "c": ""})
        admin.create_partitions([NewPartitions(prefix + "payments", 4)])[prefix + "payments"].result(PATIENCE_SECONDS)
        time.sleep(1)
        producer.poll(0)
        late = Producer({"bootstrap.servers": broker.address})
        for number in range(count, count + 100):
            late.produce(prefix + "payments", json.dumps({"id": number, "grp": "g0", "amount": 1}).encode(), partition=3)
        late.flush()
        count += 100

        def counted():
            return sum(row["payments"] for row in node.sql("SELECT payments FROM totals")) == count or node.sql("SELECT * FROM totals")

        until("the new partition to be read", counted)
        node.kill()
        end = sum(payments for (place, _), (_, payments) in places.items() if place == 0)
        for number in range(50):
            late.produce(prefix + "payments", json.dumps({"id": count + number, "grp": "g0", "amount": 1}).encode(), partition=0)
        late.flush()
        admin.delete_records([TopicPartition(prefix + "payments", 0, end + 30)])[TopicPartition(prefix + "payments", 0)].result(PATIENCE_SECONDS)
        count += 20
        node.start()
        until("what is left to be read", counted)
        gap = f"the records {end} to {end + 29} of partition 0 were deleted before they were read"
        until("the gap to be recorded", lambda: [row["message"] for row in node.sql(f'SELECT message FROM "{prefix}payments.dead"')] == [gap])
        node.kill()
        deleted_topic(folder, broker, admin)
        print(f"kafka_connector: {count} records, each once; {len(people)} rows by key, the same in the topic that the sink writes")
    finally:
        if node and node.process.poll() is None:
            node.kill()
        broker.stop()
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
