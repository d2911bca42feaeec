"""One random history of `chaos/live`."""

import dataclasses
from pathlib import Path
from random import Random

from testbed.support import until

from . import subjects, writes
from .checks import Checks
from .clients import Client, Subscription
from .pages import Page
from .policies import Policies
from .schema import CARDS, GUESTS, KINDS, LOGINS, USERS
from .site import Site
from .streams import EventStream, PostgresStream

FIRST_CLIENTS, SUBSCRIPTIONS_MAX = 5, 14
STEPS = {"write": 20, "transaction": 5, "burst": 3, "subscribe": 5, "leave": 2, "come_back": 4, "blink": 4, "navigate": 2, "renew": 2, "borrow": 2,
         "policy": 4, "role": 1, "revoke": 0.7, "index": 1, "release": 0.5, "restart": 0.3}
INDEXES = {"by_project": "tasks (project, score DESC)", "by_page": "tasks (project, id)", "by_task": "notes (task)", "by_score": "tasks (score)",
           "by_amount": "tasks (amount)", "by_weight": "tasks (weight)", "by_owner": "tasks (owner)"}


class History:
    def __init__(self, seed: int, folder: Path, node_count: int, is_verbose: bool) -> None:
        self.dice, self.is_verbose = Random(seed), is_verbose
        self.site = Site(folder, node_count)
        self.checks, self.policies = Checks(self.site), Policies(self.dice)
        self.clients: list[Client] = []
        self.indexes: set[str] = set()
        self.number = 0

    def close(self) -> None:
        for client in self.clients:
            client.leave()
        self.site.close()

    def run(self, steps: int) -> None:
        self.site.start()
        self.execute("BEGIN", *(self.random_write() for _ in range(45)), "COMMIT")
        self.redefine(self.policies.permissive("tasks"), self.policies.change())
        for self.number in range(1, steps + 1):
            name = "subscribe" if self.number <= FIRST_CLIENTS else self.dice.choices(list(STEPS), list(STEPS.values()))[0]
            getattr(self, name)()
            self.check(is_one_change=name not in ("burst", "restart"))

    def say(self, text: str) -> None:
        if self.is_verbose:
            print(f"{self.number}: {text}", flush=True)

    def check(self, is_one_change: bool = True) -> None:
        self.checks.run(self.clients, is_one_change)

    def execute(self, *statements: str) -> None:
        for text in statements:
            self.say(text)
        self.site.execute(*statements)

    def redefine(self, *statements: str) -> None:
        self.checks.is_disturbed = True
        self.execute(*statements)

    def random_write(self) -> str:
        text = writes.write(self.dice)
        # After a correction of a table without a key, the node does not find the former rows of its queries.
        self.checks.is_disturbed |= self.policies.depend_on(text) or text.startswith(("UPDATE visits", "DELETE FROM visits"))
        return text

    def random_subject(self, is_for_page: bool) -> subjects.Subject:
        # Equal subscriptions share their work.
        others = [each.subject for client in self.clients for each in client.subscriptions]
        return self.dice.choice(others) if others and self.dice.random() < 0.25 else subjects.subject(self.dice, is_for_page)

    def open_page(self) -> Page | None:
        return self.dice.choice([client for client in self.clients if isinstance(client, Page) and client.node] or [None])

    def connect(self, client: Client) -> None:
        client.leave()
        node = self.dice.choice(self.site.nodes)
        for each in client.subscriptions:
            self.say(f"{client} subscribes on port {node.port} to {each.subject} after '{each.token}'")
        client.is_settled = True
        client.connect(node, self.site.secrets[client.user])

    def add(self, user: str, followed: list[subjects.Subject], is_page: bool) -> Client:
        while sum(len(client.subscriptions) for client in self.clients) + len(followed) > SUBSCRIPTIONS_MAX:
            self.clients.pop(self.dice.randrange(len(self.clients))).leave()
        kind = EventStream if followed[0].parameters else self.dice.choice((EventStream, PostgresStream))
        self.clients.append(Page(user, followed) if is_page else kind(user, followed, accepts_reset=self.dice.random() < 0.5))
        return self.clients[-1]

    # Steps that change rows

    def write(self) -> None:
        self.execute(self.random_write())

    def transaction(self) -> None:
        self.execute("BEGIN", *(self.random_write() for _ in range(self.dice.randint(2, 5))), "COMMIT")

    def burst(self) -> None:
        """Rights change, and subscribers come, while others have yet to catch up."""
        for _ in range(self.dice.randint(3, 10)):
            if self.dice.random() < 0.15:
                self.dice.choice((self.come_back, self.come_back, self.renew))()
            if is_policy := self.dice.random() < 0.1:
                self.checks.is_disturbed = True
            self.say(text := self.policies.change() if is_policy else self.random_write())
            self.site.send(text)
        self.execute("UPDATE members SET project = project WHERE false")

    # Steps that change rights, definitions or nodes

    def policy(self) -> None:
        self.redefine(self.policies.change())

    def role(self) -> None:
        self.redefine(self.dice.choice(("GRANT leads TO {}", "REVOKE leads FROM {}")).format(self.dice.choice(USERS)))

    def revoke(self) -> None:
        """Just the subscriptions end whose queries are denied now. They resume when the right is back."""
        relation = self.dice.choice((*KINDS, "urgent", "blocked"))
        self.redefine(f"REVOKE SELECT ON {relation} FROM people")
        self.check()
        for step in (self.write, self.come_back, lambda: self.redefine(f"GRANT SELECT ON {relation} TO people")):
            step()
            self.check()
        for client in self.clients:
            for each in client.subscriptions:
                if client.node and each not in client.open.values():
                    self.say(f"{client} subscribes again to {each.subject} after '{each.token}'")
                    client.subscribe(each)

    def index(self) -> None:
        name = self.dice.choice(list(INDEXES))
        self.redefine(f"DROP INDEX {name}" if name in self.indexes else f"CREATE INDEX {name} ON {INDEXES[name]}")
        self.indexes ^= {name}

    def release(self) -> None:
        self.redefine(f"CREATE OR REPLACE MATERIALIZED VIEW cards AS {CARDS.format(shift=self.dice.randrange(3))}", "TABLE cards")

    def restart(self) -> None:
        node = self.dice.choice(self.site.nodes)
        self.say(f"the node on port {node.port} is killed")
        self.checks.is_disturbed = True
        lost = [client for client in self.clients if client.node is node]
        self.site.restart(node)
        text = self.random_write()
        until("a write", lambda: self.execute(text) or True)
        for client in lost:
            self.connect(client)

    # Steps of subscribers

    def subscribe(self) -> None:
        is_page = self.number == 1 or self.dice.random() < 0.3
        followed = [self.random_subject(is_page) for _ in range(self.dice.randint(2, 3) if is_page else 1)]
        if is_page and self.dice.random() < 0.6:
            followed.append(followed[0].twin())
        self.connect(self.add(self.dice.choice(list(LOGINS)), followed, is_page))

    def leave(self) -> None:
        client = self.dice.choice(self.clients)
        self.say(f"{client} leaves {client.subscriptions[0].subject}")
        client.leave()

    def come_back(self) -> None:
        self.connect(self.dice.choice([client for client in self.clients if not client.node] or self.clients))

    def blink(self) -> None:
        """Some subscribers miss a few writes."""
        gone = self.dice.sample(self.clients, min(len(self.clients), 3))
        for client in gone:
            self.say(f"{client} leaves {client.subscriptions[0].subject}")
            client.leave()
        for _ in range(self.dice.randint(1, 2)):
            self.dice.choice((self.write, self.transaction))()
            self.check()
        for client in gone:
            self.connect(client)

    def navigate(self) -> None:
        """A page ends one query. It follows another one instead, or resumes the same one after a write."""
        if not (page := self.open_page()):
            return
        place = self.dice.randrange(len(page.subscriptions))
        self.say(f"{page} ends {page.subscriptions[place].subject}")
        page.unsubscribe(page.subscriptions[place])
        if self.dice.random() < 0.5:
            self.transaction()
            self.check()
        else:
            page.subscriptions[place] = Subscription(self.random_subject(is_for_page=True))
        self.say(f"{page} adds {page.subscriptions[place].subject} after '{page.subscriptions[place].token}'")
        page.subscribe(page.subscriptions[place])

    def renew(self) -> None:
        if not (page := self.open_page()):
            return
        user = self.dice.choice((*GUESTS, *LOGINS))
        self.say(f"{page} logs in as {user}")
        self.checks.is_disturbed = True
        page.renew(user, self.site.secrets[user])

    def borrow(self) -> None:
        """Another user resumes with the rows and the tokens of a subscriber."""
        lender = self.dice.choice([client for client in self.clients if not client.node] or self.clients)
        lent = [dataclasses.replace(each) for each in lender.subscriptions]
        self.transaction()
        self.check()
        user = self.dice.choice([user for user in LOGINS if LOGINS[user] != LOGINS[lender.user]])
        client = self.add(user, [each.subject for each in lent], isinstance(lender, Page))
        client.subscriptions = lent
        self.connect(client)
