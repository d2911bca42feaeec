"""The servers and tools that a page of the manual can ask for. Each server takes the place of its usual port on 127.0.0.1."""

import os
import signal
import subprocess
import tarfile
import urllib.parse
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import boto3
import psycopg
import pytest
import tools
from moto.server import ThreadedMotoServer
from page_runner import Reader

from testbed import brokers, kafka
from testbed.node import ROOT, binary, free_port
from testbed.real_postgres import PROGRAMS, real_postgres
from testbed.schema_registry import Registry
from testbed.stand_ins import Server


def archive(reader: Reader, stack: ExitStack) -> None:
    """It has the name and the layout of the real archive, and a link to the command under test."""
    name = "dataprism-" + subprocess.check_output([binary(), "--version"], text=True).split()[1]
    with tarfile.open(reader.folder / f"home/{name}-linux-x86_64.tar.gz", "w:gz") as made:
        made.add(reader.folder / "bin", f"{name}/bin")
    (reader.folder / "bin/dataprism").unlink()


def postgres(reader: Reader, stack: ExitStack) -> None:
    url = stack.enter_context(real_postgres({"wal_level": "logical"}))
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute("CREATE USER shop SUPERUSER")
        connection.execute("CREATE DATABASE shop")
    reader.ports[5432] = urllib.parse.urlsplit(url).port


def initdb(reader: Reader, stack: ExitStack) -> None:
    """The page starts PostgreSQL itself, which does not run as root."""
    reader.ports[5440] = free_port()
    if os.geteuid() == 0:
        reader.folder.chmod(0o711)
        (reader.folder / "home").chmod(0o777)
        for name in ("initdb", "pg_ctl"):
            wrapper = reader.folder / "bin" / name
            wrapper.write_text(f'#!/bin/sh\nexec setpriv --reuid postgres --regid postgres --clear-groups {PROGRAMS / name} "$@"\n')
            wrapper.chmod(0o755)


def s3(reader: Reader, stack: ExitStack) -> None:
    reader.ports[9000] = free_port()
    server, url = ThreadedMotoServer("127.0.0.1", reader.ports[9000], verbose=False), reader.local("http://127.0.0.1:9000")
    server.start()
    stack.callback(server.stop)
    boto3.client("s3", "us-east-1", endpoint_url=url, aws_access_key_id="key", aws_secret_access_key="secret").create_bucket(Bucket="shop")
    reader.environment |= {"AWS_ENDPOINT_URL": url, "AWS_REGION": "us-east-1", "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret",
                           "AWS_EC2_METADATA_DISABLED": "true", "DATAPRISM_SECRET_S3": "secret"}


def broker(reader: Reader, stack: ExitStack) -> None:
    """With a schema registry."""
    handler = signal.getsignal(signal.SIGTERM)
    server = kafka.Broker(str(reader.folder / "broker"))
    signal.signal(signal.SIGTERM, handler)
    stack.callback(server.start().stop)
    reader.ports |= {9092: server.port, 8081: Registry().server_port}


def buses(reader: Reader, stack: ExitStack) -> None:
    for usual, kind in {5672: brokers.Rabbit, 1883: brokers.Mosquitto, 4222: brokers.Nats, 6379: brokers.Redis}.items():
        reader.ports[usual] = kind(reader.folder).start().port


def api(reader: Reader, stack: ExitStack) -> None:
    """It takes any post, and has one order."""
    reader.ports[8080] = Server(lambda _: (200, '{"data": [{"id": 1, "updated": "2026-03-01T10:00:00Z"}]}')).server_port


def dbt(reader: Reader, stack: ExitStack) -> None:
    (reader.folder / "bin/dbt").symlink_to(tools.python("dbt").with_name("dbt"))
    reader.environment |= tools.QUIET


def swift(reader: Reader, stack: ExitStack) -> None:
    if not Path(binary()).is_relative_to(ROOT):
        pytest.skip("the command lies outside the checkout, so it finds no kit for plug-ins")


NEEDS: dict[str, Callable[[Reader, ExitStack], None]] = {
    "archive": archive, "postgres": postgres, "initdb": initdb, "s3": s3, "kafka": broker, "buses": buses, "api": api, "dbt": dbt, "swift": swift}
