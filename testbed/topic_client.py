"""Another program's view of Kafka, for tests and searches. It needs confluent-kafka."""

import json
import logging
from collections.abc import Iterable

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from testbed.kafka import Broker, Brokers
from testbed.pace import PATIENCE_SECONDS, polls

Part = dict | str | bytes | None
QUIET = logging.getLogger("kafka")
QUIET.disabled = True


class Topics:
    """Names are given without the run's prefix."""

    def __init__(self, brokers: Broker | Brokers, prefix: str = "") -> None:
        self.brokers, self.prefix = brokers, brokers.prefix + prefix
        self.settings = {"bootstrap.servers": brokers.address, "logger": QUIET, "reconnect.backoff.max.ms": 500}
        self.admin = AdminClient(self.settings)

    def options(self, name: str) -> str:
        return f"connector = 'kafka', brokers = '{self.brokers.address}', topic = '{self.prefix}{name}'"

    def count(self, name: str) -> int:
        found = self.admin.list_topics(timeout=PATIENCE_SECONDS).topics.get(self.prefix + name)
        return len(found.partitions) if found else 0

    def await_count(self, name: str, partitions: int) -> None:
        assert any(self.count(name) == partitions for _ in polls()), f"{name} does not get {partitions} partitions"

    def create(self, name: str, partitions: int = 1, config: dict[str, str] | None = None) -> None:
        self.admin.create_topics([NewTopic(self.prefix + name, partitions, self.brokers.replicas, config=config or {})])[self.prefix + name].result()
        self.await_count(name, partitions)

    def delete(self, name: str) -> None:
        self.admin.delete_topics([self.prefix + name])[self.prefix + name].result()
        self.await_count(name, 0)

    def grow(self, name: str) -> None:
        count = self.count(name) + 1
        self.admin.create_partitions([NewPartitions(self.prefix + name, count)])[self.prefix + name].result()
        self.await_count(name, count)

    def expire(self, name: str, below: dict[int, int]) -> None:
        for done in self.admin.delete_records([TopicPartition(self.prefix + name, *place) for place in below.items()]).values():
            done.result()

    def send(self, name: str, records: Iterable[tuple[Part, Part]], **more: object) -> list[Message]:
        """Sends pairs of key and value, dictionaries as JSON, and places keys as Java does. Returns where they are."""
        producer, sent = Producer(self.settings | {"partitioner": "murmur2_random", "enable.idempotence": True}), []
        producer.list_topics(self.prefix + name, timeout=PATIENCE_SECONDS)
        for record in records:
            key, value = (json.dumps(part) if isinstance(part, dict) else part for part in record)
            producer.produce(self.prefix + name, value, key, on_delivery=lambda _, message: sent.append(message), **more)
        assert producer.flush(PATIENCE_SECONDS) == 0
        assert not any(message.error() for message in sent)
        return sent

    def consumer(self, group: str) -> Consumer:
        return Consumer(self.settings | {"group.id": self.prefix + group, "enable.partition.eof": True, "enable.auto.commit": False, "fetch.wait.max.ms": 10})

    def read(self, name: str) -> list[Message]:
        """All committed records."""
        reader, left, found = self.consumer("reader"), set(range(self.count(name))), []
        reader.assign([TopicPartition(self.prefix + name, number, OFFSET_BEGINNING) for number in left])
        for _ in polls():
            for record in reader.consume(100_000, 0.02):
                if not record.error():
                    found.append(record)
                elif record.error().code() == KafkaError._PARTITION_EOF:
                    left.discard(record.partition())
            if not left:
                reader.close()
                return found
        raise TimeoutError(f"the partitions {left} of {name} cannot be read")
