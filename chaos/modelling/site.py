"""The nodes of one history, with their users, sinks' folders and subscribers."""

import collections
import contextlib
import json
import os
import secrets
import socket
import threading
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from testbed.cluster import Member
from testbed.events import Ended, Events
from testbed.node import Refused, free_port
from testbed.pace import PATIENCE_SECONDS, polls

from .wire import Answer, Connection
from .world import ADMIN, TEAM, USERS, Row, World

Found = TypeVar("Found")
# The ports of each node, by its name. All histories use the same ones.
ports: dict[str, list[int]] = collections.defaultdict(lambda: [free_port() for _ in range(3)])


class Difference(Exception):
    """The nodes and the model disagree. A shrunk history must show one of the same kind."""

    def __init__(self, kind: str, detail: str) -> None:
        super().__init__(f"{kind}: {detail}")
        self.kind, self.detail = kind, detail


class Subscriber(threading.Thread):
    """One connection. It goes on from the token and the rows of a former one."""

    def __init__(self, member: Member, name: str, token: str, former: "Subscriber | None" = None) -> None:
        super().__init__(daemon=True)
        reader = Member(member.folder, member.name, member.port, None)
        reader.token = token
        self.position: str | None = former.position if former else None
        self.rows: collections.Counter[Row] = former.rows if former else collections.Counter()
        self.error: dict[str, str] | None = None
        self.events = Events(reader, name, token=self.position)
        self.start()

    def run(self) -> None:
        with self.events, contextlib.suppress(OSError):
            try:
                while True:
                    rows = self.rows.copy()
                    for change in self.events.read() or []:
                        rows[Row(*(change["row"][name] for name in Row._fields))] += change["diff"]
                    self.rows, self.position = rows, self.events.token
            except Ended as ended:
                self.error = ended.error

    def close(self) -> None:
        with contextlib.suppress(OSError, AttributeError):
            self.events.socket.shutdown(socket.SHUT_RDWR)


class Site:
    def __init__(self, folder: Path, nodes: int, is_shrinking: bool = False) -> None:
        self.folder: Path = folder
        self.is_shrinking = is_shrinking
        self.tokens: dict[str, str] = {ADMIN: secrets.token_hex(24)}
        self.members: list[Member] = [self.member(f"n{number}", is_alone=nodes == 1) for number in range(nodes)]
        # It chooses the node that is asked.
        self.turn: int = 0
        self.subscribers: dict[int, Subscriber] = {}
        # The administrator's connections, by the process at their other end.
        self.idle: dict[int, Connection] = {}
        # Whether the files of each sink replace rows by their id.
        self.is_keyed: dict[int, bool] = {}
        # The token of the last push, until all nodes show it.
        self.pushed: str | None = None
        # Called just before the request that makes a step take effect.
        self.at_last_request: Callable[[], None] = lambda: None

    def member(self, name: str, is_alone: bool, folder: str = "nodes") -> Member:
        http, postgres, listen = ports[name]
        (self.folder / folder).mkdir(parents=True, exist_ok=True)
        member = Member(str(self.folder / folder), name, http, None if is_alone else f"127.0.0.1:{listen}")
        # Snapshots are steps, so that a script repeats them.
        member.extra = ["--admin-token-file", str(self.folder / "admin.token"), "--snapshot-interval", "3600", "--archive", str(self.folder / "nodes/archive")]
        if "TEST_LOG" in os.environ:
            member.extra += ["--snapshots", str(self.folder / folder / "snapshots")]
        member.environment["DATAPRISM_POSTGRES"] = f"127.0.0.1:{postgres}"
        member.token = self.tokens[ADMIN]
        return member

    @property
    def node(self) -> Member:
        return self.members[self.turn % len(self.members)]

    def open(self) -> None:
        (self.folder / "admin.token").touch(0o600)
        (self.folder / "admin.token").write_text(self.tokens[ADMIN])
        for member in self.members:
            member.start()
        self.settle()
        self.ask(f"CREATE ROLE {TEAM}")
        for user in USERS:
            self.ask(f"CREATE USER {user}")
            self.tokens[user] = self.ask(f"CREATE TOKEN FOR {user}")[0]["token"]
        for user, right in sorted(World().rights):
            self.ask(f"GRANT {right} TO {user}")

    def close(self) -> None:
        for member in self.members:
            if member.process and member.process.poll() is None:
                member.kill()

    def require_life(self) -> None:
        for member in self.members:
            if member.process.poll() is not None:
                raise Difference("a node has ended", f"{member.name} with {member.process.returncode}:\n{member.tail()[-800:]}")

    def until(self, what: str, test: Callable[[], Found], seconds: float = PATIENCE_SECONDS) -> Found:
        """Asks until the answer is something true."""
        last = None
        for _ in polls(seconds):
            self.require_life()
            try:
                if last := test():
                    return last
            except (OSError, Refused, Difference) as error:
                last = error
        raise Difference(f"waited in vain for {what}", f"{seconds} s; last: {last}")

    def settle(self) -> None:
        """Waits until all nodes are ready and share the work."""
        def is_settled() -> bool:
            if any(member.request("GET", "/readyz")[0] != 200 for member in self.members):
                return False
            if len(self.members) == 1:
                return True
            seen = [member.cluster() for member in self.members]
            workers = sum(entry["vnodes"] > 0 for entry in seen[0]["members"])
            return workers == len(seen) and all(each["isReady"] and each["generation"] == seen[0]["generation"] for each in seen)

        self.until("ready nodes", is_settled)

    def connect(self, user: str, member: Member | None = None) -> Connection:
        return Connection(ports[(member or self.node).name][1], self.tokens[user], PATIENCE_SECONDS)

    def run(self, user: str, text: str) -> Answer:
        with self.connect(user) as connection:
            connection.run("")
            self.at_last_request()
            return connection.run(self.spelled(text))

    def spelled(self, text: str) -> str:
        return text.replace("$SINKS", str(self.folder / "sinks"))

    def ask(self, text: str) -> list[dict]:
        """The rows of a statement of the administrator that must not fail."""
        pid = self.node.process.pid
        connection = self.idle.pop(pid, None) or self.connect(ADMIN)
        if (answer := connection.run(text)).code:
            raise Difference(f"a look at the nodes fails with {answer.code}", f"{text}: {answer}")
        self.idle[pid] = connection
        return answer.results[-1] if answer.results else []

    def sink_folder(self, tag: int) -> Path:
        folder = self.folder / "sinks" / str(tag)
        folder.mkdir(parents=True, exist_ok=True)
        return folder

    def written(self, tag: int) -> collections.Counter[Row]:
        """What the files of a sink add up to. A row that was removed too often has a negative count."""
        rows: collections.Counter[Row] = collections.Counter()
        for name in sorted(os.listdir(folder := self.sink_folder(tag))):
            for line in [] if name.startswith(".") else (folder / name).read_text().splitlines():
                record = json.loads(line)
                row = Row(*(record[column] for column in Row._fields))
                if self.is_keyed.get(tag):
                    rows = collections.Counter({other: count for other, count in rows.items() if other.id != row.id})
                    rows[row] = 0 if record.get("_deleted") else 1
                else:
                    rows[row] += -1 if record.get("_deleted") else 1
        return rows
