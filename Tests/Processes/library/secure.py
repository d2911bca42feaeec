"""What the tests of TLS and log-ins share: certificates from another library, commands of a user, and an identity provider."""

import datetime
import http.server
import ipaddress
import json
import os
import ssl
import subprocess
import threading
import time
from pathlib import Path
from typing import Any

import jwt
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from testbed.node import Node, binary
from testbed.support import PATIENCE_SECONDS, until


def write_private(path: Path, content: bytes) -> Path:
    """Replaces the file at once."""
    new = path.with_suffix(".new")
    new.touch(0o600)
    new.write_bytes(content)
    return new.rename(path)


class Certificate:
    """A key and its certificate, valid from and to so many days from now. Without an issuer, it is an authority."""

    def __init__(self, name: str, issuer: "Certificate | None" = None, days: tuple[float, float] = (-1, 365), address: str = "127.0.0.1") -> None:
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
        start, end = (datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=day) for day in days)
        signer = issuer or self
        builder = x509.CertificateBuilder(signer.name, self.name, self.key.public_key(), x509.random_serial_number(), start, end)
        builder = builder.add_extension(x509.BasicConstraints(issuer is None, None), critical=True)
        if issuer:
            builder = builder.add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(address))]), critical=False)
        self.signed = builder.sign(signer.key, hashes.SHA256())
        self.pem, self.der = (self.signed.public_bytes(form) for form in (serialization.Encoding.PEM, serialization.Encoding.DER))
        self.key_pem = self.key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())

    def write(self, name: Path) -> tuple[Path, Path]:
        return write_private(name.with_suffix(".pem"), self.pem), write_private(name.with_suffix(".key"), self.key_pem)

    def trusted(self, own: tuple[Path, Path] | None = None) -> ssl.SSLContext:
        """The settings of a client that trusts this authority, and may have a certificate of its own."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(cadata=self.pem.decode())
        if own:
            context.load_cert_chain(*own)
        return context


class Person:
    """Someone who runs commands, with a home and nothing else."""

    def __init__(self, home: Path) -> None:
        home.mkdir(exist_ok=True)
        self.home = home
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith(("DATAPRISM_", "XDG_"))} | {"HOME": str(home)}

    def run(self, *arguments: object, typed: str = "", **environment: str) -> subprocess.CompletedProcess[str]:
        """Runs it again while the node is not ready."""
        def once() -> subprocess.CompletedProcess[str] | None:
            done = subprocess.run([binary(), *map(str, arguments)], input=typed, capture_output=True, text=True, cwd=self.home,
                                  env=self.environment | environment, timeout=PATIENCE_SECONDS)
            return None if "not_ready" in done.stderr else done

        return until("a node that is ready", once)

    def does(self, *arguments: object, typed: str = "", **environment: str) -> str:
        done = self.run(*arguments, typed=typed, **environment)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def fails(self, *arguments: object, code: int = 1, typed: str = "", **environment: str) -> str:
        done = self.run(*arguments, typed=typed, **environment)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stderr


def patient(node: Node) -> Node:
    """From now on, a request is sent again after a 503. A node that has stood still does not trust the rights that it knows."""
    once = node.request

    def request(method: str, path: str, *others: Any, **named: Any) -> tuple[int, dict[str, str], bytes]:
        answer = once(method, path, *others, **named)
        if answer[0] != 503 or path == "/readyz":
            return answer
        return until("another answer than 503", lambda: (again := once(method, path, *others, **named))[0] != 503 and again)

    node.request = request
    return node


def access(node: Node, **headers: str) -> dict[str, Any]:
    """What SHOW ALL ACCESS or its refusal says, and the status."""
    status, _, body = node.request("POST", "/sql", b"SHOW ALL ACCESS", {name.replace("_", "-"): value for name, value in headers.items()})
    return json.loads(body) | {"status": status}


class Site(http.server.ThreadingHTTPServer):
    """A server on loopback that answers with JSON documents by path, and notes what it is asked."""

    def __init__(self, tls: tuple[Path, Path] | None = None) -> None:
        super().__init__(("127.0.0.1", 0), self.Handler)
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*tls)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = f"http{'s' * bool(tls)}://127.0.0.1:{self.server_port}"
        self.documents: dict[str, object] = {}
        self.asked: list[tuple[str, float]] = []
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.server.asked.append((self.path, time.monotonic()))
            body = json.dumps(self.server.documents.get(self.path)).encode()
            self.send_response(200 if self.path in self.server.documents else 404)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_POST = do_GET

        def log_message(self, *_: object) -> None:
            pass


class Provider(Site):
    """An OpenID Connect provider. PyJWT writes its keys and signs its tokens."""

    def __init__(self, tls: tuple[Path, Path] | None = None) -> None:
        super().__init__(tls)
        self.keys: list[dict[str, Any]] = []
        self.documents = {"/.well-known/openid-configuration": {"issuer": self.url, "jwks_uri": f"{self.url}/keys"}, "/keys": {"keys": self.keys}}

    def publish(self, name: str, key: Any, algorithm: str, **fields: str) -> None:
        self.keys.append(jwt.get_algorithm_by_name(algorithm).to_jwk(key.public_key(), as_dict=True) | {"kid": name} | fields)

    def token(self, name: str, key: Any, algorithm: str, header: dict[str, object] | None = None, **claims: object) -> str:
        """A claim that is None is left out."""
        usual = {"iss": self.url, "aud": "dataprism", "sub": "ada", "exp": int(time.time()) + 3600, "realm": {"roles": ["reader", "offline"]}}
        kept = {claim: value for claim, value in (usual | claims).items() if value is not None}
        return jwt.encode(kept, key, algorithm, {"kid": name} | (header or {}))
