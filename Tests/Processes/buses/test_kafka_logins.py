"""What the log, a source and a sink tell a broker when they log in with OAUTHBEARER or AWS_MSK_IAM."""

import base64
import contextlib
import json
import socketserver
import struct
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest
from botocore.auth import SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from testbed.node import binary, free_port
from testbed.support import until

SECRET = "made/up+secret"
HANDSHAKE, VERSIONS, AUTHENTICATE = 17, 18, 36


class Broker(socketserver.StreamRequestHandler):
    """Notes the fields of a log-in, and hangs up."""

    def handle(self):
        while size := self.rfile.read(4):
            request = self.rfile.read(int.from_bytes(size, "big"))
            kind = request[1]
            if kind == AUTHENTICATE:
                self.server.seen.append(dict(field.split("=", 1) for field in request.split(b"n,,", 1)[1].decode().split("\1") if field))
            if kind == VERSIONS:
                answer = b"\4" + b"".join(struct.pack(">hhhx", key, 0, 1) for key in (HANDSHAKE, VERSIONS, AUTHENTICATE)) + bytes(5)
            elif kind == HANDSHAKE:
                answer = struct.pack(">ih", 1, 11) + b"OAUTHBEARER"
            else:
                return
            self.wfile.write(struct.pack(">i4sh", len(answer) + 6, request[4:8], 0) + answer)


class Provider(BaseHTTPRequestHandler):
    """Its tokens tell how they were asked for."""

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        claims = form | {"sub": base64.b64decode(self.headers["Authorization"].split()[1]).decode(), "exp": int(time.time()) + 3600}
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(b'{"access_token": "e30.%s.e30"}' % base64.urlsafe_b64encode(json.dumps(claims).encode()).rstrip(b"="))


@contextlib.contextmanager
def serving(handler):
    with socketserver.ThreadingTCPServer(("127.0.0.1", free_port()), handler) as server:
        server.daemon_threads, server.seen, server.address = True, [], f"127.0.0.1:{server.server_address[1]}"
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def token_of(user, node, options):
    node.environment |= {"DATAPRISM_SECRET_KAFKA": SECRET, "AWS_EC2_METADATA_DISABLED": "true", "AWS_REGION": "eu-west-1"}
    options = options | {"security.protocol": "sasl_plaintext", "sasl.username": "shop", "sasl.password": "env:DATAPRISM_SECRET_KAFKA"}
    with serving(Broker) as broker:
        if user == "log":
            words = ["node", "--check", "--data", node.data, "--log", f"kafka://{broker.address}/a?{urlencode(options, safe=':/')}"]
        else:
            node.extra = ["--post-to", "127.0.0.1"]
            node.start().sql("CREATE TABLE t AS SELECT 1 AS id")
            given = ", ".join(f"{name.replace('.', '_')} = '{value}'" for name, value in options.items())
            what = "SOURCE s (id int)" if user == "source" else "SINK s FROM t"
            words = ["sql", "--url", node.url, "-c", f"CREATE {what} WITH (connector = 'kafka', brokers = '{broker.address}', topic = 's', {given})"]
        command = subprocess.Popen([binary(), *words], env=node.environment)
        try:
            until("a log-in", lambda: broker.seen or command.poll() not in (None, 0) or (user == "log" and command.returncode == 0))
        finally:
            command.kill()
            command.wait()
        return broker.seen[0]["auth"].removeprefix("Bearer ")


@pytest.mark.parametrize("user", ["log", "source", "sink"])
def test_the_broker_gets_the_token_of_the_provider(bare, user):
    with serving(Provider) as provider:
        options = {"token.endpoint.url": f"http://{provider.address}/token", "scope": "kafka"}
        if user == "log":
            options |= {"method": "oidc", "client.id": "shop", "client.secret": "env:DATAPRISM_SECRET_KAFKA"}
        token = token_of(user, bare, {"sasl.mechanism": "OAUTHBEARER"} | {f"sasl.oauthbearer.{name}": value for name, value in options.items()})
    claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
    assert (claims["sub"], claims["scope"], claims["grant_type"]) == (f"shop:{SECRET}", "kafka", "client_credentials")


@pytest.mark.parametrize("user", ["log", "source", "sink"])
def test_the_token_for_msk_has_the_signature_of_botocore(bare, user):
    url = urlsplit(base64.urlsafe_b64decode(token_of(user, bare, {"sasl.mechanism": "AWS_MSK_IAM"}) + "==").decode())
    fields = dict(parse_qsl(url.query))
    request = AWSRequest("GET", "https://kafka.eu-west-1.amazonaws.com/?Action=kafka-cluster%3AConnect")
    request.context["timestamp"] = fields["X-Amz-Date"]
    signer = SigV4QueryAuth(Credentials("shop", SECRET), "kafka-cluster", "eu-west-1", expires=900)
    signer._modify_request_before_signing(request)
    signature = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
    assert url[:3] == urlsplit(request.url)[:3]
    assert fields == dict(parse_qsl(urlsplit(request.url).query)) | {"X-Amz-Signature": signature, "User-Agent": "dataprism"}
