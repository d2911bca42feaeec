"""The task board's own server. It signs tokens and writes to PostgreSQL. The page reads all its rows from Dataprism.

It is a demo: anybody can sign in as anybody, without a password.
"""

import json
import mimetypes
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import jwt
import psycopg

TOKEN_SECONDS = 300
# Each statement changes only rows of the tenant that the user is a member of.
OWN_TENANT = "(SELECT tenant FROM people WHERE login = %(user)s AND is_member)"
WRITES = {
    "/api/add": f"INSERT INTO tasks (tenant, title, assignee) SELECT tenant, %(title)s, %(user)s FROM {OWN_TENANT} AS own",
    "/api/move": f"UPDATE tasks SET stage = %(stage)s, moved = now() WHERE id = %(id)s AND tenant = {OWN_TENANT}",
    "/api/membership": f"UPDATE people SET is_member = %(is_member)s WHERE login = %(login)s AND login <> %(user)s AND tenant = {OWN_TENANT}",
}


class Backend(ThreadingHTTPServer):
    def __init__(self, port: int, database: str, secret: str, dataprism: str, client: Path) -> None:
        """`client` is the folder `lib` of the npm package."""
        super().__init__(("127.0.0.1", port), Handler)
        self.database, self.secret, self.dataprism = database, secret, dataprism
        self.files = {f"/{file.name}": file for file in (Path(__file__).parent / "web").iterdir()}
        self.files |= {f"/dataprism/{file.name}": file for file in client.glob("*.js")} | {"/": self.files["/index.html"]}


class Handler(BaseHTTPRequestHandler):
    server: Backend

    def do_GET(self) -> None:
        path = self.path.partition("?")[0]
        if path == "/api/site":
            with psycopg.connect(self.server.database, row_factory=psycopg.rows.dict_row) as database:
                people = database.execute("SELECT login, name, tenant FROM people ORDER BY tenant, name").fetchall()
            self.answer(200, {"dataprism": self.server.dataprism, "people": people})
        elif file := self.server.files.get(path):
            self.send(200, mimetypes.guess_type(file)[0] or "text/plain", file.read_bytes())
        else:
            self.answer(404, {"message": "there is no such page"})

    def do_POST(self) -> None:
        try:
            fields = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            if self.path == "/api/token":
                token = jwt.encode({"sub": fields["login"], "exp": int(time.time()) + TOKEN_SECONDS}, self.server.secret, "HS256")
                self.answer(200, {"token": token})
            else:
                self.write(WRITES[self.path], fields)
        except jwt.InvalidTokenError:
            self.answer(401, {"message": "sign in again"})
        except (KeyError, TypeError, ValueError, psycopg.DataError, psycopg.IntegrityError, psycopg.ProgrammingError):
            self.answer(400, {"message": "the request is not valid"})

    def write(self, statement: str, fields: dict[str, object]) -> None:
        """Answers with the write's position, which the page can wait for."""
        user = jwt.decode(self.headers.get("Authorization", "").removeprefix("Bearer "), self.server.secret, ["HS256"])["sub"]
        with psycopg.connect(self.server.database, autocommit=True) as database:
            if database.execute(statement, fields | {"user": user}).rowcount == 0:
                return self.answer(403, {"message": "you may not change that"})
            return self.answer(200, {"position": database.execute("SELECT pg_current_wal_insert_lsn()::text").fetchone()[0]})

    def answer(self, status: int, fields: dict[str, object]) -> None:
        self.send(status, "application/json", json.dumps(fields).encode())

    def send(self, status: int, kind: str, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", f"{kind}; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """The demo's terminal shows no line for each request."""
