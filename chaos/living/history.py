"""One random history of `chaos/live`."""

import json
import queue
import time
from collections import Counter
from pathlib import Path
from urllib.parse import urlencode

import psycopg

from testbed.node import Node, Refused
from testbed.pace import PATIENCE_SECONDS
from testbed.support import Bare, Cluster, until

from .dice import CARDS, SCHEMA, USERS, Dice
from .followers import Follower

FOLLOWERS_MAX, HEARTBEAT_SECONDS = 12, 10
STEPS = {"write": 20, "transaction": 5, "burst": 3, "subscribe": 6, "leave": 4, "come_back": 5, "policy": 3, "role": 1, "index": 1, "release": 0.5, "restart": 0.3}


class Fault(Exception):
    pass


class History:
    def __init__(self, seed: int, folder: Path, node_count: int, is_verbose: bool) -> None:
        self.dice, self.is_verbose = Dice(seed), is_verbose
        self.cluster = Cluster(folder) if node_count > 1 else None
        self.nodes: list[Node] = [self.cluster.add() for _ in range(node_count)] if self.cluster else [Bare(folder)]
        self.followers: list[Follower] = []
        self.secrets: dict[str, str] = {}
        self.indexes: set[str] = set()
        self.number = 0
        self.counts: Counter[str] = Counter()

    def close(self) -> None:
        for follower in self.followers:
            follower.leave()
        for node in self.nodes:
            if node.process and node.process.poll() is None:
                node.kill()

    def run(self, steps: int) -> None:
        for node in self.nodes:
            node.start()
        if self.cluster:
            self.cluster.settle()
        first = self.nodes[0]
        first.sql(SCHEMA)
        first.sql(f"CREATE USER {USERS[0]} IN ROLE people")
        first.token = Path(first.data, "admin.token").read_text().strip()
        for user in USERS:
            self.secrets[user] = first.sql(f"CREATE USER {user} IN ROLE people; " * (user != USERS[0]) + f"CREATE TOKEN FOR {user}")[-1]["token"]
        first.sql("CREATE USER root IN ROLE admin")
        self.secrets["admin"] = first.sql("CREATE TOKEN FOR root")[0]["token"]
        for node in self.nodes:
            node.token = self.secrets["admin"]
        self.execute(*(self.dice.write() for _ in range(30)), self.dice.policy(), self.dice.policy())
        for self.number in range(1, steps + 1):
            name = "subscribe" if self.number <= FOLLOWERS_MAX // 2 else self.dice.choices(list(STEPS), list(STEPS.values()))[0]
            getattr(self, name)()
            for follower in self.followers:
                if follower.node:
                    self.check(follower, is_one_change=name not in ("burst", "come_back", "restart"))

    def say(self, text: str) -> None:
        if self.is_verbose:
            print(f"{self.number}: {text}", flush=True)

    def execute(self, *statements: str) -> None:
        """Returns when all nodes show the effect."""
        for text in statements:
            self.say(text)
        # A query behind the statements waits for their epoch.
        _, headers, _ = self.ask(self.nodes[0], "admin", "; ".join((*statements, "SELECT count(*) FROM members")))
        for node in self.nodes[1:]:
            mark = "SELECT (SELECT string_agg(qual, ' ' ORDER BY tablename, policyname) FROM pg_policies) AS policies, (SELECT count(*) FROM pg_auth_members) AS members"
            until("the other node", lambda node=node: self.ask(node, "admin", mark)[2] == self.ask(self.nodes[0], "admin", mark)[2])
            until("the other node's epoch", lambda node=node: int(self.ask(node, "admin", "TABLE members")[1]["dataprism-epoch"]) >= int(headers["dataprism-epoch"]))

    def ask(self, node: Node, user: str, text: str, arguments: tuple[int, ...] = ()) -> tuple[int, dict[str, str], bytes]:
        path = "/sql?" + urlencode([("arg", value) for value in arguments])
        answer = node.request("POST", path, text.encode(), {"Authorization": f"Bearer {self.secrets[user]}"})
        if answer[0] != 200:
            raise Refused(answer[0], answer[2])
        return answer

    # Checks

    def check(self, follower: Follower, is_one_change: bool) -> None:
        answer = until("a fresh answer", lambda: self.ask(self.nodes[0], follower.user, follower.subject.query, follower.subject.arguments))
        before, follower.wanted = follower.wanted, Counter(tuple(json.loads(line).values()) for line in answer[2].splitlines())
        # After several changes, an event with the wanted rows need not be the last one.
        pause = 0 if is_one_change else 0.05
        while True:
            is_right = follower.rows == follower.wanted
            try:
                event = follower.news.get(timeout=pause if is_right else PATIENCE_SECONDS / 4) if pause or not is_right else follower.news.get_nowait()
            except queue.Empty:
                if is_right:
                    break
                raise Fault(f"{follower} has {dict(follower.rows)}, and a fresh query gives {dict(follower.wanted)}") from None
            if isinstance(event, Exception):
                raise Fault(f"the subscription of {follower} has ended: {event}")
            follower.rows, follower.token, has_changes, is_reset = event
            follower.empty_count += not has_changes
            self.counts["events"] += 1
            self.counts["resets"] += is_reset
            if min(follower.rows.values(), default=1) < 0 or is_one_change and follower.is_settled and follower.rows not in (before, follower.wanted):
                raise Fault(f"{follower} has got {dict(follower.rows)} between {dict(before)} and {dict(follower.wanted)}")
            if follower.empty_count > 2 + (time.monotonic() - follower.began) / HEARTBEAT_SECONDS:
                raise Fault(f"{follower} has got {follower.empty_count} empty events")
        follower.is_settled = is_one_change and (follower.is_settled or before != follower.wanted)
        self.counts["comparisons"] += 1

    # Steps

    def write(self) -> None:
        self.execute(self.dice.write())

    def transaction(self) -> None:
        self.execute("BEGIN", *(self.dice.write() for _ in range(self.dice.randint(2, 5))), "COMMIT")

    def burst(self) -> None:
        """Rights change, and subscribers come, while others have yet to catch up."""
        for _ in range(self.dice.randint(3, 10)):
            if self.dice.random() < 0.15:
                self.come_back()
            text = self.dice.policy() if self.dice.random() < 0.1 else self.dice.write()
            self.say(text)
            self.ask(self.nodes[0], "admin", text)
        self.execute("UPDATE members SET project = project WHERE false")

    def policy(self) -> None:
        self.execute(self.dice.policy())

    def role(self) -> None:
        self.execute(self.dice.choice(("GRANT leads TO {}", "REVOKE leads FROM {}")).format(self.dice.choice(USERS)))

    def index(self) -> None:
        name, definition = self.dice.choice((("by_project", "tasks (project, score DESC)"), ("by_task", "notes (task)"), ("by_score", "tasks (score)")))
        self.execute(f"DROP INDEX {name}" if name in self.indexes else f"CREATE INDEX {name} ON {definition}")
        self.indexes ^= {name}

    def release(self) -> None:
        self.execute(f"CREATE OR REPLACE MATERIALIZED VIEW cards AS {CARDS.format(shift=self.dice.randrange(3))}", "TABLE cards")

    def subscribe(self) -> None:
        if len(self.followers) == FOLLOWERS_MAX:
            self.followers.pop(self.dice.randrange(FOLLOWERS_MAX)).leave()
        # Equal subscriptions share their work.
        subject = self.dice.choice(self.followers).subject if self.followers and self.dice.random() < 0.25 else self.dice.subject()
        self.followers.append(Follower(self.dice.choice((*USERS, *USERS, "admin")), subject, self.dice.random() < 0.5, self.dice.random() < 0.5))
        self.connect(self.followers[-1])

    def leave(self) -> None:
        follower = self.dice.choice(self.followers)
        self.say(f"{follower} leaves")
        follower.leave()

    def come_back(self) -> None:
        follower = self.dice.choice([follower for follower in self.followers if not follower.node] or self.followers)
        follower.leave()
        self.connect(follower)

    def restart(self) -> None:
        node = self.dice.choice(self.nodes)
        self.say(f"the node on port {node.port} is killed")
        node.kill()
        lost = [follower for follower in self.followers if follower.node is node]
        for follower in lost:
            follower.leave()
        node.start()
        if self.cluster:
            node.wait_ready()
            self.cluster.settle()
        until("a write", lambda: self.write() or True)
        for follower in lost:
            self.connect(follower)

    def connect(self, follower: Follower) -> None:
        node = self.dice.choice(self.nodes)
        self.say(f"{follower} subscribes on port {node.port} after '{follower.token}'")
        self.counts["resumes"] += bool(follower.token)
        follower.is_settled = False
        try:
            follower.connect(node, self.secrets[follower.user])
        except (Refused, psycopg.Error) as error:
            follower.leave()
            if follower.accepts_reset or not follower.token or "72000" not in f"{error} {getattr(error, 'sqlstate', '')}":
                raise Fault(f"{follower} is refused: {error}") from None
            self.counts["new beginnings"] += 1
            follower.rows, follower.token = Counter(), ""
            follower.connect(node, self.secrets[follower.user])
