"""ClickHouse's own engine, from chdb, behind the part of its HTTP interface that sinks use: clickhouse_port.py PORT

It keeps its tables in the folder `data`. The user `ada` has the password `secret`.
"""

import base64
import sys
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

from chdb import session

ENGINE, LOCK = session.Session("data"), threading.Lock()


def answer(parameters: dict[str, str], body: bytes) -> bytes:
    """All other parameters are settings, which the engine checks."""
    query, form, _ = (parameters.pop(name, None) for name in ("query", "default_format", "wait_end_of_query"))
    with LOCK, tempfile.NamedTemporaryFile(dir=".") as file:
        for name, value in parameters.items():
            ENGINE.query(f"SET {name} = '{value}'")
        try:
            file.write(body)
            file.flush()
            return ENGINE.query(query.replace(" FORMAT ", f" FROM INFILE '{file.name}' FORMAT ") if query else body.decode(), form or "TabSeparated").bytes()
        finally:
            for name in parameters:
                ENGINE.query(f"SET {name} = DEFAULT")


class Handler(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status, text = 403, b"Authentication failed"
        if self.headers["Authorization"] == "Basic " + base64.b64encode(b"ada:secret").decode():
            try:
                status, text = 200, answer(dict(parse_qsl(urlsplit(self.path).query)), body)
            except RuntimeError as error:
                status, text = 500, str(error).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)


ENGINE.query("CREATE DATABASE IF NOT EXISTS shop")
ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
