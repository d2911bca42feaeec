"""A node with users, and all the places at which values leave it."""

import contextlib
import json
import re
import socket
import threading
import time
from collections import Counter
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

from modelling.wire import Connection

from testbed.clock import Clock
from testbed.events import Ended, Events
from testbed.node import Node, Refused
from testbed.pace import PATIENCE_SECONDS, polls
from testbed.stand_ins import Server

from .model import TEAM, USERS, Shape

COLUMNS = "tenant text, project int, closes timestamptz, body text, secret text"
PIPELINE = f"""
CREATE TABLE tickets (id int PRIMARY KEY, {COLUMNS});
CREATE TABLE events (id int, {COLUMNS});
CREATE TABLE members (login text, project int, until timestamptz, PRIMARY KEY (login, project));
"""
# The view `numbers` fails for every row, so its dead letters quote all secrets.
SETUP = f"""
CREATE VIEW plain_guests AS SELECT login, project FROM members WHERE until > now();
CREATE MATERIALIZED VIEW kept_guests AS SELECT login, project FROM members WHERE until > now();
CREATE MATERIALIZED VIEW numbers AS SELECT id, secret::int AS number FROM tickets;
APPLY RELEASE 'CREATE MATERIALIZED VIEW board AS {Shape(0, "body").query}';
GRANT SELECT ON members, plain_guests, kept_guests, numbers TO PUBLIC;
CREATE ROLE {TEAM}
"""
# The target of this sink refuses every row, and repeats it in its answer.
PICKY = "picky"
APPLICATION_SECRET = "the secret with which the application signs its tokens"


def marks(text: str) -> set[str]:
    return set(re.findall(r"mark\d+x", text))


class Follower(threading.Thread):
    """A subscription that takes its changes as they come. Each of the `WAYS` follows all rows that the user may read."""

    # The parameters of the relation's route, or a query for SUBSCRIBE.
    WAYS = ("", "reset=true", "reset=true&where=id+IS+NOT+NULL", "SELECT * FROM {}", "SELECT * FROM {} ORDER BY id LIMIT 1000",
            "SELECT DISTINCT a.* FROM {0} a JOIN {0} b USING (id)")

    def __init__(self, site: "Site", user: str, relation: str, token: str | None = None, rows: Counter | None = None, way: str = "") -> None:
        super().__init__(daemon=True)
        self.user, self.relation, self.way = user, relation, way
        self.seen: set[str] = set()
        login = SimpleNamespace(host=site.node.host, port=site.node.port, token=site.tokens[user])
        if way.startswith("SELECT"):
            self.events = Events(login, f"SUBSCRIBE TO ({way.format(relation)}) AFTER '{token or ''}' WITH (reset = true)", rows=rows)
        else:
            self.events = Events(login, relation, way, token=token, rows=rows)
        self.note(self.events.next())
        self.start()

    def note(self, received: object) -> None:
        self.seen = self.seen | marks(str(received))

    def run(self) -> None:
        try:
            while True:
                self.note(self.events.read())
        except Ended as ended:
            self.note(ended.error)
        except OSError:
            pass

    @property
    def values(self) -> set[str]:
        return marks(str([row for row, count in self.events.rows.items() if count > 0]))

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self.events.socket.shutdown(socket.SHUT_RDWR)
        self.join()
        self.events.__exit__()


class Site:
    def __init__(self, folder: Path) -> None:
        (folder / "pipeline.sql").write_text(PIPELINE, encoding="utf-8")
        self.clock, self.began = Clock(folder), datetime.fromtimestamp(time.time(), UTC)
        self.server = Server(lambda request: (422, request.body) if request.path == f"/{PICKY}" else (200, ""))
        self.node = Node(str(folder / "data"), str(folder / "pipeline.sql"), environment=self.clock.environment | {"DATAPRISM_SECRET_APP": APPLICATION_SECRET})
        self.tokens: dict[str, str] = {}

    def start(self) -> None:
        self.node.start().sql(SETUP)
        self.node.sql(f"CREATE USER {USERS[0]} IN ROLE deployer")
        self.node.token = self.tokens["admin"] = Path(self.node.data, "admin.token").read_text().strip()
        for user in USERS:
            if user != USERS[0]:
                self.node.sql(f"CREATE USER {user} IN ROLE deployer")
            self.tokens[user] = self.node.sql(f"CREATE TOKEN FOR {user} WITH (expires = '1000 days')")[0]["token"]
        # An operator manages connectors, and may read no more rows for that.
        self.node.sql(f"GRANT operator TO {USERS[-1]}; {self.sink(PICKY, 'tickets')}")

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()

    def end_of(self, hour: int) -> str:
        """The model's hours are days of the node, so that the real time of a search never counts."""
        return (self.began + timedelta(days=hour, hours=12)).isoformat()

    def set_hour(self, hour: int) -> None:
        self.clock.shift(hour * 86_400)
        # A query that reads the clock gives the views a tick.
        self.node.sql("SELECT now(), count(*) FROM kept_guests")

    def request(self, user: str, method: str, path: str, body: str | None = None) -> tuple[bool, str]:
        """Whether it was allowed, and the whole answer."""
        for _ in polls():
            status, _, answer = self.node.request(method, path, body and body.encode(), {"Authorization": f"Bearer {self.tokens[user]}"})
            # A sink that follows a new policy is built in the background.
            if status != 503 or b"is being built" not in answer:
                break
        if status >= 500:
            raise Refused(status, answer)
        return status == 200, answer.decode()

    def sql(self, user: str, text: str) -> tuple[bool, str]:
        return self.request(user, "POST", "/sql", text)

    def connect(self, user: str) -> Connection:
        return Connection(self.node.postgres[1], self.tokens[user], PATIENCE_SECONDS)

    def epoch(self) -> int:
        """Waits until all writes are in the views."""
        return int(self.node.request("POST", "/sql", b"SELECT now(), count(*) FROM tickets")[1]["dataprism-epoch"])

    def sink(self, name: str, source: str) -> str:
        return f"CREATE SINK {name} FROM {source} WITH (connector = 'http', url = '{self.server.url}/{name}', interval = '10 milliseconds')"

    def posts(self, sink: str) -> list[str]:
        """The batches of a sink, each once."""
        return list({request.headers["Idempotency-Key"]: request.body.decode() for request in list(self.server.requests) if request.path == f"/{sink}"}.values())

    def target(self, sink: str) -> set[str]:
        """The marked values of the rows that the sink's batches leave."""
        rows: dict[int, dict] = {}
        for batch in self.posts(sink):
            changes = [json.loads(line) for line in batch.splitlines()]
            for row in sorted(changes, key=lambda row: not row.get("_deleted")):
                rows[row["id"]] = {} if row.get("_deleted") else row
        return marks(str(rows))
