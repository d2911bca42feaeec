"""RabbitMQ, Mosquitto, NATS and Redis from Debian, on loopback. Each keeps its data in a folder, through kill -9."""

import asyncio
import contextlib
import getpass
import os
import shutil
import signal
import socket
import subprocess
import warnings
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path
from typing import Self

import nats
import paho.mqtt.client as paho
import pika
import pytest
import redis

from testbed.node import free_port
from testbed.support import until


class Broker:
    connector: str
    program: str

    def __init__(self, folder: Path, settings: str = "") -> None:
        """`settings` are more lines of its configuration."""
        self.path = shutil.which(self.program, path=os.environ["PATH"] + ":/usr/sbin")
        if not self.path:
            pytest.skip(f"{self.program} is not installed: run scripts/setup test")
        self.folder, self.settings, self.port = folder / self.connector, settings, free_port()
        self.folder.mkdir()
        self.connection = {"host": "127.0.0.1", "port": str(self.port)}
        self.options = f"connector = '{self.connector}', host = '127.0.0.1', port = {self.port}"

    def command(self) -> list[str]:
        """Writes the configuration."""
        raise NotImplementedError

    def configure(self, text: str) -> str:
        path = self.folder / "broker.conf"
        path.write_text(f"{text}\n{self.settings}\n")
        return str(path)

    def is_ready(self) -> bool:
        socket.create_connection(("127.0.0.1", self.port)).close()
        return True

    def start(self) -> Self:
        with open(self.folder / "broker.log", "ab") as log:
            self.process = subprocess.Popen(self.command(), stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.folder,
                                            start_new_session=True)
        until(self.program, lambda: self.process.poll() is not None or self.is_ready())
        assert self.process.poll() is None, (self.folder / "broker.log").read_text()[-2000:]
        return self

    def kill(self) -> None:
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def restart(self) -> None:
        self.kill()
        self.start()


class Redis(Broker):
    connector, program = "redis", "redis-server"

    def command(self) -> list[str]:
        return [self.path, self.configure(f'bind 127.0.0.1\nport {self.port}\nappendonly yes\nsave ""')]

    def client(self, **options: object) -> redis.Redis:
        return redis.Redis("127.0.0.1", self.port, decode_responses=True, protocol=2, **options)


class Nats(Broker):
    connector, program = "nats", "nats-server"

    def command(self) -> list[str]:
        return [self.path, "-c", self.configure(f'listen: "127.0.0.1:{self.port}"\njetstream {{ store_dir: "{self.folder}" }}')]

    def do(self, work: Callable[[nats.js.JetStreamContext], Awaitable]) -> object:
        async def run() -> object:
            client = await nats.connect(f"nats://127.0.0.1:{self.port}")
            try:
                return await work(client.jetstream(timeout=60))
            finally:
                await client.close()
        return asyncio.run(run())

    def publish(self, messages: Iterable[tuple[str, str]], headers: dict[str, str] | None = None) -> None:
        self.do(lambda stream: asyncio.gather(*(stream.publish(subject, body.encode(), headers=headers) for subject, body in messages)))


class Mosquitto(Broker):
    connector, program = "mqtt", "mosquitto"

    def command(self) -> list[str]:
        return [self.path, "-c", self.configure(
            f"user {getpass.getuser()}\npersistence true\npersistence_location {self.folder}/\nmax_queued_messages 0\n"
            f"allow_anonymous true\nset_tcp_nodelay true\nlistener {self.port} 127.0.0.1")]

    def save(self) -> None:
        """Mosquitto confirms messages that it has only in memory. This waits until they are on its disk."""
        path = self.folder / "mosquitto.db"
        path.unlink(missing_ok=True)
        self.process.send_signal(signal.SIGUSR1)
        until("Mosquitto's file", path.exists)

    def client(self) -> paho.Client:
        client = paho.Client(paho.CallbackAPIVersion.VERSION2, protocol=paho.MQTTv5)
        client.connect("127.0.0.1", self.port)
        client.loop_start()
        return client

    def publish(self, messages: Iterable[tuple[str, str]], retain: bool = False) -> None:
        client = self.client()
        for sent in [client.publish(topic, body, qos=1, retain=retain) for topic, body in messages]:
            sent.wait_for_publish()
        client.disconnect()
        client.loop_stop()


class Rabbit(Broker):
    connector, program = "amqp", "/usr/lib/rabbitmq/bin/rabbitmq-server"

    def __init__(self, folder: Path, settings: str = "") -> None:
        super().__init__(folder, settings)
        self.names, self.distribution = free_port(), free_port()

    def command(self) -> list[str]:
        (self.folder / "plugins").write_text("[].")
        variables = {
            "HOME": self.folder, "ERL_EPMD_ADDRESS": "127.0.0.1", "ERL_EPMD_PORT": self.names, "RABBITMQ_NODENAME": "test@localhost",
            "RABBITMQ_DIST_PORT": self.distribution, "RABBITMQ_MNESIA_BASE": self.folder / "data", "RABBITMQ_LOGS": "-",
            "RABBITMQ_LOG_BASE": self.folder, "RABBITMQ_ENABLED_PLUGINS_FILE": self.folder / "plugins",
            "RABBITMQ_CONFIG_FILE": self.configure(f"listeners.tcp.1 = 127.0.0.1:{self.port}"),
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "+S 1:1 +sbwt none -kernel inet_dist_use_interface {127,0,0,1}"}
        return ["env", *(f"{name}={value}" for name, value in variables.items()), self.path]

    def is_ready(self) -> bool:
        super().is_ready()
        with contextlib.suppress(pika.exceptions.AMQPError), self.connect():
            return True
        return False

    def connect(self) -> pika.BlockingConnection:
        # Its successor is not in older releases of pika.
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", self.port))

    def declare(self, queue: str) -> int:
        """How many messages wait in the queue."""
        with self.connect() as connection:
            return connection.channel().queue_declare(queue, durable=True).method.message_count

    def routes(self, exchange: str, key: str) -> bool:
        """Whether a queue gets an empty object with this routing key."""
        with self.connect() as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            try:
                channel.basic_publish(exchange, key, "{}", mandatory=True)
            except pika.exceptions.UnroutableError:
                return False
        return True

    def publish(self, messages: Iterable[tuple[str, str, str]], exchange: str = "", headers: dict | None = None) -> None:
        """Each has a routing key, a body and an id."""
        with self.connect() as connection:
            channel = connection.channel()
            channel.tx_select()
            for key, body, name in messages:
                channel.basic_publish(exchange, key, body, pika.BasicProperties(delivery_mode=2, message_id=name, headers=headers))
            channel.tx_commit()
