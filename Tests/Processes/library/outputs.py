"""What sinks have written: to files, to a server and to Kafka."""

import json
import subprocess
from pathlib import Path
from typing import Any

from testbed import kafka
from testbed.stand_ins import Server

Row = dict[str, Any]
OFTEN = "interval = '50 milliseconds'"
CONSUME = """
import json, sys
from confluent_kafka import Consumer, TopicPartition
consumer = Consumer({"bootstrap.servers": sys.argv[1], "group.id": "test", "enable.partition.eof": True, "log_level": 0})
left = set(consumer.list_topics(sys.argv[2], timeout=60).topics[sys.argv[2]].partitions)
consumer.assign([TopicPartition(sys.argv[2], partition, 0) for partition in left])
while left:
    message = consumer.poll(60)
    if message.error():
        left.discard(message.partition())
    else:
        print(message.value().decode() if message.value() else json.dumps(json.loads(message.key()) | {"_deleted": True}))
"""
CREATE = """
import sys
from confluent_kafka.admin import AdminClient, NewTopic
admin = AdminClient({"bootstrap.servers": sys.argv[1]})
admin.create_topics([NewTopic(sys.argv[2], 2, 1)])[sys.argv[2]].result()
"""


def create_topic(broker: kafka.Broker, topic: str) -> None:
    subprocess.run([f"{kafka.VENV}/bin/python", "-c", CREATE, broker.address, topic], check=True, timeout=120)


def in_files(folder: Path, sink: str) -> list[Row]:
    return [json.loads(line) for path in sorted(folder.glob(f"{sink}-*.ndjson")) for line in path.read_text().splitlines()]


def posted(server: Server, path: str) -> list[Row]:
    """Each request once. One that comes again must have the same rows."""
    bodies: dict[str, bytes] = {}
    for request in list(server.requests):
        if request.path == path:
            assert bodies.setdefault(request.headers["Idempotency-Key"], request.body) == request.body
    return [json.loads(line) for body in bodies.values() for line in body.splitlines()]


def in_kafka(broker: kafka.Broker, topic: str) -> list[Row]:
    ended = subprocess.run([f"{kafka.VENV}/bin/python", "-c", CONSUME, broker.address, topic], check=True, timeout=120, capture_output=True)
    return [json.loads(line) for line in ended.stdout.splitlines()]


def folded(changes: list[Row], key: str, *, may_repeat: bool = False) -> list[Row]:
    """The rows that are left, by key. Each change must change something, unless the columns have gone there and back."""
    rows: dict[Any, Row] = {}
    for change in changes:
        if change.get("_deleted"):
            assert rows.pop(change[key], None), f"{change} removes nothing"
        else:
            assert may_repeat or rows.get(change[key]) != change, f"{change} comes twice"
            rows[change[key]] = change
    return [rows[value] for value in sorted(rows)]
