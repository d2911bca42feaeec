"""Servers on loopback that stand in for a bucket, for the services that give keys, for a proxy and for a sink's target."""

import base64
import hashlib
import hmac
import http.server
import re
import select
import socket
import ssl
import threading
import urllib.parse
from collections.abc import Callable
from dataclasses import dataclass
from email.message import Message
from xml.sax.saxutils import escape

from testbed.node import free_port


@dataclass
class Request:
    method: str
    path: str
    headers: Message
    body: bytes


Answer = tuple[int, bytes | str] | tuple[int, bytes | str, dict[str, str]]


class Server(http.server.ThreadingHTTPServer):
    """Answers each request with a function, and keeps all requests. CONNECT makes it a proxy for the port `tunnel`."""

    daemon_threads = True

    def __init__(self, answer: Callable[[Request], Answer], tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", free_port()), Handler)
        self.answer, self.tunnel = answer, 0
        self.requests: list[Request] = []
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_: object) -> None:
        """Ends the server's thread too, which would spin on the closed socket."""
        self.shutdown()
        self.server_close()

    def handle_error(self, *_: object) -> None:
        """Clients may go at any time."""


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server

    def take(self) -> Request:
        length = int(self.headers["Content-Length"] or 0)
        request = Request(self.command, self.path, self.headers, self.rfile.read(length))
        if len(request.body) < length:
            raise ConnectionError("the client has given its request up")
        self.server.requests.append(request)
        return request

    def do_GET(self) -> None:
        status, body, *headers = self.server.answer(self.take())
        body = body.encode() if isinstance(body, str) else body
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body)), **(headers[0] if headers else {})}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_PUT = do_POST = do_DELETE = do_GET

    def do_CONNECT(self) -> None:
        self.take()
        self.close_connection = True
        with socket.create_connection(("127.0.0.1", self.server.tunnel)) as far:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            while data := (source := select.select([self.connection, far], [], [])[0][0]).recv(1 << 16):
                (far if source is self.connection else self.connection).sendall(data)

    def log_message(self, *_: object) -> None:
        pass


def refusal(status: int, code: str) -> Answer:
    return status, f"<Error><Code>{code}</Code></Error>"


class Bucket(Server):
    """The bucket `b`, with Object Lock. It checks signatures and checksums, and lists three names a page."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(self.serve, tls)
        self.objects: dict[str, bytes] = {}
        self.parts: dict[tuple[str, int], bytes] = {}
        # The secret and the session token of each valid key.
        self.keys: dict[str, tuple[str, str | None]] = {"id": ("secret", None)}
        self.signers: list[str] = []
        self.change_page: Callable[[str], str] = lambda page: page
        self.variables = {"AWS_ENDPOINT_URL_S3": self.url, "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}

    def is_signed(self, request: Request) -> bool:
        key, scope, names, signature = re.findall(r"=(.+?)/(.+), SignedHeaders=(.+), Signature=(.+)", request.headers["Authorization"])[0]
        self.signers.append(key)
        secret, token = self.keys.get(key, ("", "none"))
        path, _, query = request.path.partition("?")
        headers = "".join(f"{name}:{request.headers[name]}\n" for name in sorted(names.split(";")))
        whole = f"{request.method}\n{path}\n{query}\n{headers}\n{names}\n{hashlib.sha256(request.body).hexdigest()}"
        code = f"AWS4{secret}".encode()
        for step in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{request.headers['X-Amz-Date']}\n{scope}\n{hashlib.sha256(whole.encode()).hexdigest()}"]:
            code = hmac.digest(code, step.encode(), "sha256")
        return code.hex() == signature and request.headers["X-Amz-Security-Token"] == token

    def serve(self, request: Request) -> Answer:
        url = urllib.parse.urlsplit(request.path)
        name, query = urllib.parse.unquote(url.path).removeprefix("/b/"), dict(urllib.parse.parse_qsl(url.query, True))
        # The codes and statuses are those of `Error.Code` in the S3 model of botocore 1.45.11.
        if not self.is_signed(request):
            is_known = any(f"={key}/" in (request.headers["Authorization"] or "") for key in self.keys)
            return refusal(403, "SignatureDoesNotMatch" if is_known else "InvalidAccessKeyId")
        checksum = base64.b64encode(hashlib.md5(request.body, usedforsecurity=False).digest()).decode()
        # Object Lock demands a checksum: `PutObjectRequest.ContentMD5` in the same model.
        if request.method == "PUT" and request.headers["Content-MD5"] != checksum:
            return refusal(400, "BadDigest")
        if "list-type" in query:
            return 200, self.change_page(self.page(query["prefix"], query.get("continuation-token", "")))
        if request.method == "GET":
            if (data := self.objects.get(name)) is None:
                return refusal(404, "NoSuchKey")
            first, last = map(int, re.findall(r"\d+", request.headers["Range"]))
            return 206, data[first:last + 1], {"Content-Range": f"bytes {first}-{last}/{len(data)}"}
        if request.method == "DELETE":
            self.objects.pop(name, None)
        elif "uploads" in query:
            return 200, "<InitiateMultipartUploadResult><UploadId>a&amp;b</UploadId></InitiateMultipartUploadResult>"
        elif "partNumber" in query and query["uploadId"] == "a&b":
            self.parts[name, int(query["partNumber"])] = request.body
        elif "uploadId" in query:
            self.objects[name] = b"".join(self.parts.pop((name, int(n))) for n in re.findall(rb"<PartNumber>(\d+)", request.body))
        else:
            self.objects[name] = request.body
        return 200, "", {"ETag": '"1"'}

    def page(self, prefix: str, after: str) -> str:
        """The token is the last name, as in SeaweedFS."""
        sizes = {re.match(re.escape(prefix) + "[^/]*/?", name)[0]: len(data) for name, data in self.objects.copy().items()
                 if name.startswith(prefix)}
        names = [name for name in sorted(sizes) if name > after]
        text = f"<IsTruncated>{str(len(names) > 3).lower()}</IsTruncated>"
        for name in names[:3]:
            written = escape(name, {"'": "&#39;"})
            text += (f"<CommonPrefixes><Prefix>{written}</Prefix></CommonPrefixes>" if name.endswith("/")
                     else f"<Contents><Key>{written}</Key><Size>{sizes[name]}</Size></Contents>")
        token = escape(names[2], {"'": "&#39;"}) if len(names) > 3 else ""
        return f"<ListBucketResult>{text}<NextContinuationToken>{token}</NextContinuationToken></ListBucketResult>"
