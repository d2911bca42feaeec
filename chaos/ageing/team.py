"""What a busy team does in a day. Each chore changes the cluster and the account alike."""

import collections
import json
import random
import subprocess
import time
from collections.abc import Callable

from testbed.admin import order
from testbed.cluster import Member
from testbed.node import Refused, binary, log_of

from .account import ITEMS, PIPELINE, REPORTS, RETENTION, SENSORS, SHOPS, Account, Rows, summed
from .site import PATIENCE_SECONDS, Site

# In a day. Three years have 20,805 releases and rollbacks, 10,950 amendments, 5,475 tables and 1,007,400 files.
RELEASES, ROLLBACKS, AMENDMENTS, TABLES, FILES = 14, 5, 10, 5, 920
USERS_KEPT, BACKUPS_KEPT = 7, 7


class Team:
    def __init__(self, site: Site, account: Account, seed: int) -> None:
        self.site: Site = site
        self.account: Account = account
        self.seed: int = seed
        self.random: random.Random = random.Random(seed)
        self.day: int = 0
        # The newest token of a push to each table.
        self.pushed: dict[str, str] = {}
        self.tokens: dict[str, str] = {}
        # What the sink's files add up to, by shop.
        self.delivered: dict[int, tuple[int, ...]] = {}
        self.done: collections.Counter[str] = collections.Counter()
        self.seconds: collections.Counter[str] = collections.Counter()
        # The first refusal of each chore.
        self.refusals: dict[str, str] = {}
        self.drops_topics: bool = True

    def node(self) -> Member:
        return random.choice(self.site.members)

    def sql(self, text: str) -> list[dict]:
        """Sent once: no node fails meanwhile."""
        return self.node().sql(text, after=list(self.pushed.values()), timeout=PATIENCE_SECONDS)

    def push(self, table: str, rows: list[dict]) -> None:
        self.pushed[table] = self.node().append(table, rows, timeout=PATIENCE_SECONDS)["token"]

    def read(self, name: str, member: Member | None = None) -> Rows:
        found, = self.site.until(name, lambda: [(member or self.node()).sql(f"TABLE {name}", after=list(self.pushed.values()))])
        return sorted(tuple(row.values()) for row in found)

    def compare(self, name: str, expected: Rows, member: Member | None = None) -> None:
        if (found := self.read(name, member)) != sorted(expected):
            self.site.fail(f"on day {self.day}, {name} has {len(found)} rows for {len(expected)}. Wrong: {sorted(set(found) - set(expected))[:3]}. "
                           f"Missing: {sorted(set(expected) - set(found))[:3]}")

    def check(self) -> None:
        for name, rows in self.account.rows().items():
            self.compare(name, rows)
        for member in self.site.members:
            self.compare("report", self.account.report(), member)

    # MARK: The first day

    def found(self, nodes: int) -> None:
        """Makes a cluster that has what the account has."""
        account = self.account
        for _ in range(nodes):
            self.site.add()
        self.site.settle()
        self.sql(PIPELINE.format(folder=self.site.folder, retention=RETENTION))
        self.sql("CREATE ROLE analysts; CREATE USER app IN ROLE reader")
        self.apply(account.least)
        for table, key, rows in (("orders", "id", account.orders), ("stock", "item", account.stock)):
            if rows:
                self.push(table, [{key: number, "shop": shop, "amount": amount} for number, (shop, amount) in rows.items()])
        if account.levels:
            self.put("first", [{"sensor": sensor, "count": count, "level": level} for sensor, count, level in account.levels])
            self.take_files()
        self.create_tables(account.nightly)
        for user in account.users:
            self.create_user(user)
        self.check()

    # MARK: Chores

    def trade(self) -> None:
        number = self.random.randrange
        orders = {self.day * 100 + n: (number(SHOPS), number(1000)) for n in range(20)}
        stock = {number(ITEMS): (number(SHOPS), number(1000)) for _ in range(200)}
        sold = {number(ITEMS) for _ in range(10)}
        self.push("orders", [{"id": key, "shop": shop, "amount": amount} for key, (shop, amount) in orders.items()])
        self.push("stock", [{"item": key, "shop": shop, "amount": amount} for key, (shop, amount) in stock.items()]
                  + [{"item": key, "_deleted": True} for key in sold])
        self.account.orders |= orders
        self.account.stock = {key: row for key, row in (self.account.stock | stock).items() if key not in sold}

    def apply(self, least: int) -> None:
        self.sql(f"APPLY RELEASE $${REPORTS.format(least=least, folder=self.site.folder)}$$ WITH (file = 'reports.sql', accept = 'sink:reports')")
        self.account.least = least

    def release(self) -> None:
        for turn in range(RELEASES):
            before = self.account.least
            self.apply((before + self.random.randrange(1, 900)) % 900)
            self.compare("report", self.account.report())
            self.done["releases"] += 1
            if turn < ROLLBACKS:
                self.sql("ROLLBACK RELEASE")
                self.account.least = before
                self.compare("report", self.account.report())
                self.done["rollbacks"] += 1
        self.sql("FINISH RELEASE")

    def amend(self) -> None:
        orders = self.account.orders
        for turn, key in enumerate(self.random.sample(sorted(orders), AMENDMENTS)):
            if turn % 2:
                self.sql(f"DELETE FROM orders WHERE id = {key}")
                del orders[key]
            else:
                self.sql(f"UPDATE orders SET amount = amount + 1 WHERE id = {key}")
                orders[key] = (orders[key][0], orders[key][1] + 1)
            self.done["amendments"] += 1

    def create_tables(self, tables: dict[str, Rows]) -> None:
        for name, rows in tables.items():
            self.sql(f"""BEGIN; CREATE TABLE {name} (id integer PRIMARY KEY, amount bigint);
                         CREATE MATERIALIZED VIEW {name}_total AS SELECT sum(amount) AS total FROM {name}; COMMIT""")
            self.push(name, [{"id": key, "amount": amount} for key, amount in rows])

    def load(self) -> None:
        """The nightly job."""
        old = list(self.account.nightly)
        new = {f"staging_orders_{self.day:04}_{n}": [(key, self.random.randrange(1000)) for key in range(40)] for n in range(TABLES)}
        self.create_tables(new)
        self.account.nightly |= new
        self.done["tables"] += TABLES
        for name in old:
            self.sql(f"DROP TABLE {name} CASCADE")
            del self.account.nightly[name], self.pushed[name]
        if old and self.drops_topics:
            self.drop_topics(old)

    def drop_topics(self, names: list[str]) -> None:
        def unread() -> list[dict]:
            return self.sql("TABLE dataprism.unread_topics")

        try:
            listed = unread()
        except Refused as refusal:
            if b"42P01" not in refusal.body:
                raise
            print("age: this build has no dataprism.unread_topics, so the topics of dropped tables stay", flush=True)
            self.drops_topics = False
            return
        if missing := [name for name in names if not any(name in row.values() for row in listed)]:
            self.site.fail(f"dataprism.unread_topics lacks {missing}: {listed}")
        self.sql(f"DROP TOPIC {names[0]}")
        self.sql("DROP UNREAD TOPICS")
        self.site.until("the end of the unread topics", lambda: not unread())

    def create_user(self, name: str) -> None:
        self.sql(f"CREATE USER {name} IN ROLE analysts; GRANT SELECT ON stocked TO {name}")
        self.tokens[name] = self.sql(f"CREATE TOKEN FOR {name}")[0]["token"]

    def hire(self) -> None:
        """A user comes and one goes. The application's tokens are never dropped: they expire."""
        def is_answered(token: str, status: int) -> None:
            self.site.until(f"a {status} for a token", lambda: self.node().request(
                "GET", "/views/stocked", headers={"Authorization": f"Bearer {token}"})[0] == status)

        users = self.account.users
        self.create_user(name := f"user_{self.day:04}")
        users.append(name)
        is_answered(self.tokens[name], 200)
        self.done["users"] += 1
        if len(users) > USERS_KEPT:
            self.sql(f"DROP USER {users[0]}")
            is_answered(self.tokens.pop(users.pop(0)), 401)
        if "app" in self.tokens:
            is_answered(self.tokens.pop("app"), 401)
        self.tokens["app"] = self.sql("CREATE TOKEN FOR app WITH (expires = '12 hours')")[0]["token"]
        is_answered(self.tokens["app"], 200)

    def put(self, name: str, rows: list[dict]) -> None:
        draft = self.site.folder / "inbox" / "draft"
        draft.write_text("".join(json.dumps(row) + "\n" for row in rows))
        draft.rename(draft.with_name(f"{name}.ndjson"))

    def put_files(self) -> None:
        rows = [(self.random.randrange(SENSORS), 1, self.random.randrange(1000)) for _ in range(FILES)]
        for number, (sensor, count, level) in enumerate(rows):
            # With its name, no file is a copy of another.
            name = f"{self.day:04}-{number:03}"
            self.put(name, [{"name": name, "sensor": sensor, "count": count, "level": level}])
        self.account.levels = summed(self.account.levels + rows)
        self.done["files"] += FILES

    def take_files(self) -> None:
        """Deletes the files that were read."""
        count = sum(row[1] for row in self.account.levels)
        self.site.until("the rows of the files", lambda: sum(row[1] for row in self.read("levels")) >= count)
        for path in (self.site.folder / "inbox").iterdir():
            path.unlink()

    def take_reports(self) -> None:
        """Reads and deletes the sink's files."""
        def has_all() -> bool:
            for path in sorted((self.site.folder / "outbox").glob("reports-*")):
                for row in map(json.loads, path.read_text().splitlines()):
                    if not row.pop("_deleted", False):
                        self.delivered[row["shop"]] = tuple(row.values())
                    elif self.delivered.pop(row["shop"], None) is None:
                        self.site.fail(f"{path} removes a row that the sink has not written: {row}")
                path.unlink()
            return sorted(self.delivered.values()) == sorted(self.account.report())

        self.site.until("the sink's rows", has_all)

    def back_up(self) -> None:
        self.site.until("a snapshot", lambda: order(self.node(), "snapshots/create"))
        ended = subprocess.run([binary(), "backup", "create", self.site.folder / "backups", "--keep", str(BACKUPS_KEPT), "--data", self.node().data,
                                "--log", log_of(self.site.folder / "nodes")], capture_output=True, text=True)
        if ended.returncode:
            raise Refused(ended.returncode, ended.stderr)
        self.done["backups"] += 1

    def change_nodes(self, spares_first: bool) -> None:
        """In turn, a node is killed and starts again, one is replaced, and one is lost and replaced."""
        site, turn = self.site, self.done["changes of nodes"] % 3
        member = self.random.choice(site.members[spares_first:])
        if turn == 0:
            member.kill()
            member.start()
        else:
            site.add()
            if turn == 1:
                site.settle()
            site.remove(member, is_killed=turn == 2)
        site.settle()
        self.done["changes of nodes"] += 1

    # MARK: A day

    def do(self, chore: Callable[..., None], *arguments: object) -> None:
        """A refusal is noted, and the day goes on."""
        began = time.monotonic()
        try:
            chore(*arguments)
        except Refused as refusal:
            if chore.__name__ not in self.refusals:
                self.refusals[chore.__name__] = f"{chore.__name__} was first refused on day {self.day}: {refusal.status} {refusal.body[:600]!r}"
                print(f"age: {self.refusals[chore.__name__]}", flush=True)
        self.seconds[chore.__name__] += time.monotonic() - began

    def live(self, day: int, changes_nodes: bool = False, spares_first: bool = True) -> None:
        self.day, self.random = day, random.Random(f"{self.seed} {day}")
        self.site.clock.shift(day * 86_400)
        self.do(self.put_files)
        self.do(self.trade)
        if changes_nodes:
            self.do(self.change_nodes, spares_first)
        for chore in (self.take_files, self.release, self.amend, self.hire, self.load, self.take_reports, self.back_up, self.check):
            self.do(chore)
