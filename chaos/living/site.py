"""The nodes of one history, and the tokens of its users."""

import json
import time
from pathlib import Path
from urllib.parse import urlencode

import jwt

from testbed.node import Node, Refused
from testbed.support import Bare, Cluster, until

from .clients import Row, exact
from .schema import GUESTS, PROVIDER, SCHEMA, USERS
from .subjects import Subject

KEY = "the key with which the application signs its tokens"
DENIED = "42501"


class Site:
    def __init__(self, folder: Path, node_count: int) -> None:
        self.cluster = Cluster(folder) if node_count > 1 else None
        self.nodes: list[Node] = [self.cluster.add() for _ in range(node_count)] if self.cluster else [Bare(folder)]
        self.secrets = {guest: jwt.encode(claims | {"exp": time.time() + 1e6}, KEY, "HS256") for guest, claims in GUESTS.items()}
        # The answers to fresh queries since the last statement.
        self.answers: dict[tuple[str, Subject], bytes | None] = {}

    def start(self) -> None:
        for node in self.nodes:
            node.environment["DATAPRISM_SECRET_APP"] = KEY
            node.start()
        if self.cluster:
            self.cluster.settle()
        first = self.nodes[0]
        first.sql(SCHEMA)
        first.sql(PROVIDER)
        first.token = Path(first.data, "admin.token").read_text().strip()
        for user in USERS:
            self.secrets[user] = first.sql(f"CREATE USER {user} IN ROLE people; CREATE TOKEN FOR {user}")[-1]["token"]
        self.secrets["admin"] = first.sql("CREATE USER root IN ROLE admin; CREATE TOKEN FOR root")[-1]["token"]
        for node in self.nodes:
            node.token = self.secrets["admin"]

    def close(self) -> None:
        for node in self.nodes:
            if node.process and node.process.poll() is None:
                node.kill()

    def restart(self, node: Node) -> None:
        node.kill()
        node.start()
        if self.cluster:
            node.wait_ready()
            self.cluster.settle()

    def ask(self, node: Node, user: str, text: str, query: str = "") -> tuple[int, bytes]:
        """The epoch and the answer."""
        status, headers, answer = node.request("POST", f"/sql?{query}", text.encode(), {"Authorization": f"Bearer {self.secrets[user]}"})
        if status != 200:
            raise Refused(status, answer)
        return int(headers.get("dataprism-epoch", 0)), answer

    def send(self, *statements: str) -> int:
        """Returns the epoch."""
        self.answers.clear()
        return self.ask(self.nodes[0], "admin", "; ".join(statements))[0]

    def execute(self, *statements: str) -> None:
        """Returns when all nodes show the effect."""
        first = self.nodes[0]
        # A query behind the statements waits for their epoch.
        epoch = self.send(*statements, "SELECT count(*) FROM members")
        mark = """SELECT (SELECT string_agg(qual, ' ' ORDER BY tablename, policyname) FROM pg_policies) AS policies, (SELECT count(*) FROM pg_auth_members) AS members,
                  (SELECT string_agg(relrowsecurity::text || has_table_privilege('people', oid, 'SELECT'), ' ' ORDER BY relname) FROM pg_class
                   WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'm', 'v')) AS rights"""
        for node in self.nodes[1:]:
            until("the other node", lambda: self.ask(node, "admin", mark)[1] == self.ask(first, "admin", mark)[1])
            until("the other node's epoch", lambda: self.ask(node, "admin", "TABLE members")[0] >= epoch)

    def fresh(self, user: str, subject: Subject) -> list[Row] | None:
        """None if the user lacks a right."""
        def ask() -> bool:
            try:
                self.answers[user, subject] = self.ask(self.nodes[0], user, subject.query, urlencode(subject.url_arguments))[1]
            except Refused as error:
                if error.status != 403:
                    raise
                self.answers[user, subject] = None
            return True

        if (user, subject) not in self.answers:
            until(f"a fresh answer to {subject}", ask)
        answer = self.answers[user, subject]
        return None if answer is None else [tuple(json.loads(exact(line.decode())).values()) for line in answer.splitlines()]
