#!/usr/bin/env python3
"""A log, a source and a sink behind TLS and a login.

  chaos/kafka_tls.py

The broker has neither, so a gate stands before it. A wrong password and an unknown authority must be named as the
reason. No password may be in an answer, in the node's log or in what is stored.
"""

import contextlib
import os
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

from testbed import kafka
from testbed.cluster import until
from testbed.node import Node
from testbed.topic_client import Topics

PASSWORD = "correct-horse-7"
# Numbers of requests in Kafka's protocol.
METADATA, COORDINATOR, HANDSHAKE, VERSIONS, LOGIN = 3, 10, 17, 18, 36
PIPELINE = """
CREATE TABLE pushed (id bigint);
CREATE MATERIALIZED VIEW ids AS SELECT id FROM pushed GROUP BY id;
"""
CONNECTORS = """
CREATE SINK ids_out FROM ids WITH (topic = 'passed', {access});
CREATE SOURCE copied (id bigint) WITH (topic = 'passed', {access});
CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM copied;
"""


def receive(stream):
    return stream.read(struct.unpack(">i", stream.read(4))[0])


def send(link, message):
    link.sendall(struct.pack(">i", len(message)) + message)


class Gate:
    """Speaks TLS and SASL PLAIN, and passes all other requests on."""

    def __init__(self, broker, folder):
        self.certificate, key = f"{folder}/gate.pem", f"{folder}/gate.key"
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=127.0.0.1", "-addext",
                        "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", self.certificate], check=True, capture_output=True)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(self.certificate, key)
        self.broker, self.listener = broker, socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.serve, args=self.listener.accept()[:1], daemon=True).start()

    def serve(self, plain):
        with (contextlib.suppress(OSError, struct.error), self.tls.wrap_socket(plain, server_side=True) as client,
              socket.create_connection(("127.0.0.1", self.broker.port)) as broker):
            requests, answers, is_known = client.makefile("rb"), broker.makefile("rb"), False
            while request := receive(requests):
                kind, number = struct.unpack_from(">h2x4s", request)
                if kind == HANDSHAKE:
                    send(client, number + struct.pack(">hih5s", 0, 1, 5, b"PLAIN"))
                elif kind == LOGIN:
                    is_known = request.endswith(f"\0ada\0{PASSWORD}".encode())
                    send(client, number + struct.pack(">hh14si", 0 if is_known else 58, 14, b"wrong password", 0))
                elif is_known or kind == VERSIONS:
                    send(broker, request)
                    send(client, self.adapt(kind, receive(answers)))
                else:
                    return

    def adapt(self, kind, answer):
        """Offers the login, and gives the gate's address as the broker's."""
        if kind == VERSIONS:
            end = 7 * answer[6]
            offers = [answer[at:at + 7] for at in range(7, end, 7) if answer[at + 1] not in (HANDSHAKE, LOGIN)]
            offers += [struct.pack(">hhhx", HANDSHAKE, 0, 1), struct.pack(">hhhx", LOGIN, 0, 0)]
            return answer[:6] + bytes([len(offers) + 1]) + b"".join(offers) + answer[end:]
        if kind in (METADATA, COORDINATOR):
            return answer.replace(*(b"127.0.0.1" + struct.pack(">i", port) for port in (self.broker.port, self.port)))
        return answer


def main():
    with tempfile.TemporaryDirectory(prefix="dataprism-kafka-tls-") as folder, contextlib.ExitStack() as ends:
        broker = kafka.Broker(f"{folder}/broker").start()
        ends.callback(broker.stop)
        Topics(broker).create("passed")
        gate = Gate(broker, folder)
        Path(folder, "pipeline.sql").write_text(PIPELINE)
        os.environ.update(kafka.environment(
            DATAPRISM_LOG_LEVEL="debug", DATAPRISM_SECRET_LOGIN=PASSWORD, DATAPRISM_SECRET_CONNECTORS=PASSWORD,
            DATAPRISM_SECRET_CA=Path(gate.certificate).read_text()))

        def start(name, password, trust=f"&ssl.ca.location={gate.certificate}"):
            log = (f"kafka://127.0.0.1:{gate.port}/log?security.protocol=SASL_SSL&sasl.mechanism=PLAIN"
                   f"&sasl.username=ada&sasl.password={password}{trust}")
            node = Node(f"{folder}/{name}", f"{folder}/pipeline.sql", environment={"DATAPRISM_LOG": log}, log=f"{folder}/{name}.log")
            ends.callback(node.start(wait=0).kill)
            return node

        refused = {"wrong password": start("guest", PASSWORD + "0"), "certificate verify failed": start("wary", PASSWORD, "")}
        node = start("right", "env:DATAPRISM_SECRET_LOGIN")
        node.wait_ready()
        node.sql(CONNECTORS.format(
            access=f"connector = 'kafka', brokers = '127.0.0.1:{gate.port}', security_protocol = 'sasl_ssl', sasl_mechanism = 'PLAIN', "
            "sasl_username = 'ada', sasl_password = 'env:DATAPRISM_SECRET_CONNECTORS', ssl_ca_pem = 'env:DATAPRISM_SECRET_CA'"))
        node.append("pushed", [{"id": number} for number in range(100)])
        until("records through source and sink", 60, lambda: node.sql("SELECT n FROM total") == [{"n": 100}])
        for reason, other in refused.items():
            until(f"a log line with \"{reason}\"", 60, lambda: reason in other.tail())
        shown = {path: node.request("GET", path)[2] for path in ("/status", "/metrics", "/readyz", "/admin/v1/connectors")}
        ends.close()
        shown |= {path: path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()}
        if places := [str(place) for place, text in shown.items() if PASSWORD.encode() in text]:
            sys.exit(f"kafka_tls: the password is in {', '.join(places)}")
    print("kafka_tls: log, source and sink work behind TLS and a login; refusals are explained, and no password is shown")


if __name__ == "__main__":
    main()
