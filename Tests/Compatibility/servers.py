"""Real servers as the other sides of sources. They need the packages that `scripts/test` installs."""

import contextlib
import pathlib
import shutil
import tempfile
from collections.abc import Iterator

from sides import COLUMNS, STORED_HOST, Side, lines
from steps import wait_for

# isort: split
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from testbed import brokers, kafka
from testbed.databases import Database, database


class Kafka(Side):
    """The archive has the broker's files, so the topic has its id."""

    stored_port = 9092
    statements = f"CREATE SOURCE clicks {COLUMNS} WITH (connector = 'kafka', brokers = '{STORED_HOST}:{stored_port}', tasks = 2);"

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        is_new = not (self.folder / "broker").exists()
        self.broker = broker = kafka.Broker(str(self.folder / "broker")).start()
        self.port, self.environment = broker.port, {"LD_LIBRARY_PATH": kafka.install()}
        self.settings: dict[str, object] = {"bootstrap.servers": broker.address, "logger": kafka.QUIET}
        try:
            if is_new:
                admin = AdminClient(self.settings)
                admin.create_topics([NewTopic("clicks", 3, 1)])["clicks"].result()
            yield
        finally:
            broker.stop()

    def send(self, ids: list[int]) -> None:
        producer = Producer(self.settings)
        for number, line in zip(ids, lines(ids)):
            producer.produce("clicks", line, partition=number % 3)
        assert producer.flush(120) == 0


class Bus(Side):
    kind: type[brokers.Broker]
    # The broker's file or folder that the archive has.
    kept: str | None = None
    settings: str = ""

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        with tempfile.TemporaryDirectory(prefix="dataprism-broker-") as place:
            self.broker: brokers.Broker = self.kind(pathlib.Path(place), self.settings)
            if self.kept and self.batches:
                shutil.move(self.folder / self.kept, self.broker.folder)
            self.port = self.broker.start().port
            try:
                self.prepare()
                yield
                if self.kept:
                    self.broker.process.terminate()
                    self.broker.process.wait()
                    shutil.move(self.broker.folder / self.kept, self.folder)
            finally:
                if self.broker.process.poll() is None:
                    self.broker.kill()

    def prepare(self) -> None:
        """Makes what the source reads."""


class NATS(Bus):
    kind, kept, stored_port = brokers.Nats, "jetstream", 4222
    statements = f"CREATE SOURCE streamed {COLUMNS} WITH (connector = 'nats', host = '{STORED_HOST}', stream = 'E', subject = 'e.0, e.1', tasks = 2);"

    def prepare(self) -> None:
        if not self.batches:
            self.broker.do(lambda stream: stream.add_stream(name="E", subjects=["e.*"]))

    def send(self, ids: list[int]) -> None:
        self.broker.publish((f"e.{number % 2}", line) for number, line in zip(ids, lines(ids)))


class MQTT(Bus):
    """The archive has the session, so the source must come back under its name."""

    kind, kept, stored_port, knows_ids = brokers.Mosquitto, "mosquitto.db", 1883, True
    statements = f"CREATE SOURCE readings {COLUMNS} WITH (connector = 'mqtt', host = '{STORED_HOST}', topics = 'e/#', id_field = 'id');"
    settings = "log_type subscribe"

    def send(self, ids: list[int]) -> None:
        if len(self.batches) == 1:
            brokers.until("the subscription", lambda: "e/#" in (self.broker.folder / "broker.log").read_text())
        self.broker.publish(("e/a", line) for line in lines(ids))


class Retained(Bus):
    """The target of an MQTT sink that retains its messages."""

    kind, kept, stored_port = brokers.Mosquitto, "mosquitto.db", 1883

    def retains(self, *topics: str) -> None:
        """Waits until the broker retains messages in just these topics."""
        def complaint() -> str:
            found: set[str] = set()
            client = self.broker.client()
            client.on_message = lambda _client, _data, message: found.add(message.topic) if message.retain or message.topic == "end" else None
            client.subscribe("#")
            client.publish("end", "{}")
            brokers.until("the retained messages", lambda: "end" in found)
            client.disconnect()
            client.loop_stop()
            return "" if found == {*topics, "end"} else f"the broker retains {sorted(found - {'end'})}"

        wait_for(complaint)


class AMQP(Bus):
    """A queue has no identity. The source's position is the ids that it has seen."""

    kind, stored_port, knows_ids = brokers.Rabbit, 5672, True
    statements = f"CREATE SOURCE queued {COLUMNS} WITH (connector = 'amqp', host = '{STORED_HOST}', queue = 'events', id_header = 'message_id');"

    def prepare(self) -> None:
        self.broker.declare("events")

    def send(self, ids: list[int]) -> None:
        self.broker.publish(("events", line, str(number)) for number, line in zip(ids, lines(ids)))


class Tables(Side):
    """A new server gets the old rows again, but with other notes. So a source that copies them again has wrong rows."""

    db: Database
    TABLE = "CREATE TABLE events (id bigint PRIMARY KEY, note text)"

    @classmethod
    def sources(cls, connector: str, user: str) -> str:
        return f"""CREATE CONNECTION shop WITH (connector = '{connector}', host = '{STORED_HOST}', database = 'dataprism', user = '{user}');
            CREATE SOURCE captured (id bigint PRIMARY KEY, note text) WITH (connection = 'shop', table = 'events');"""

    def insert(self, ids: list[int], last: int) -> None:
        """A poll may read the last eleven rows again, because it does not trust the ten highest numbers."""
        self.db("INSERT INTO events VALUES " + ", ".join(f"({n}, '{f'note {n}' if n >= last - 10 else 'copied again'}')" for n in ids))

    def insert_again(self) -> None:
        for ids in self.batches:
            self.insert(ids, self.batches[-1][-1])

    def send(self, ids: list[int]) -> None:
        self.insert(ids, 0)


class Postgres(Tables):
    """A new server of any version passes for the one that the release has read.

    It has the same identifier. Its objects are created in the same order, so they have the same ids. Its publication comes from a
    transaction with the same number. Its slot stands between the last commit and the stored position, in the second file of its write-ahead log.
    """

    stored_port = 5432
    statements = Tables.sources("postgres", "dataprism") + """CREATE SOURCE polled (id bigint PRIMARY KEY, note text)
        WITH (connection = 'shop', table = 'events', cursor = 'id', overlap = '0', interval = '100 milliseconds');"""
    # No version of initdb uses so many transactions.
    FIRST_TRANSACTION = 2000

    def next_file(self) -> None:
        self.db("SELECT pg_logical_emit_message(false, 'filler', '')", "SELECT pg_switch_wal()")

    def skip_to(self, transaction: int) -> None:
        self.db(f"DO $$ BEGIN WHILE txid_current() < {transaction - 1} LOOP COMMIT; END LOOP; END $$")

    def settle(self) -> None:
        """A source confirms only what it has stored. So its position then lies behind `end`."""
        [(end,)] = self.db("SELECT pg_current_wal_lsn()::text")
        self.db("SELECT pg_logical_emit_message(true, 'filler', '')")
        query = f"SELECT slot_name, p.xmin::text FROM pg_replication_slots JOIN pg_publication p ON pubname = slot_name WHERE confirmed_flush_lsn > '{end}'"
        wait_for(lambda: "" if self.db(query) else f"the source has not confirmed {end}")
        (self.folder / "slot").write_text(" ".join([*self.db(query)[0], end]))

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        # Autovacuum would take numbers of transactions.
        with database("postgres", autovacuum="off") as self.db:
            self.port = self.db.port
            self.db("ALTER FUNCTION pg_control_system RENAME TO true_control_system",
                    "CREATE FUNCTION pg_control_system() RETURNS TABLE (system_identifier bigint) LANGUAGE sql AS 'SELECT 7000000000000000001'", self.TABLE)
            if self.batches:
                self.imitate(*(self.folder / "slot").read_text().split())
            else:
                self.skip_to(self.FIRST_TRANSACTION)
                self.next_file()
            yield

    def imitate(self, name: str, transaction: str = "0", end: str | None = None) -> None:
        """The archive of e899b76 has only the slot's name."""
        self.skip_to(int(transaction))
        self.db(f"CREATE PUBLICATION {name} WITH (publish_via_partition_root)",
                f"CREATE PUBLICATION {name}_inserts WITH (publish = 'insert, truncate', publish_via_partition_root)",
                f"ALTER PUBLICATION {name} ADD TABLE events", f"SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')")
        self.insert_again()
        self.next_file()
        self.next_file()
        if end:
            self.db(f"SELECT pg_replication_slot_advance('{name}', '{end}')")


class MySQL(Tables):
    """A new server is like a replica that has taken over: it has another id, and the same GTIDs."""

    stored_port = 3306
    statements = Tables.sources("mysql", "root")

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        with database("mysql") as self.db:
            self.port = self.db.port
            self.db(self.TABLE)
            if self.batches:
                self.insert_again()
                self.db("SET GLOBAL server_id = 2", "SET SESSION server_id = 2")
            yield
