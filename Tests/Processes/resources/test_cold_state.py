"""State on disk, with a budget so small that all of it is there. SQLite says what the rows must be."""

import random
import sqlite3
import threading
from pathlib import Path

import pytest
from test_tables import scan

from testbed.admin import metric, order, warnings
from testbed.events import Events
from testbed.node import Refused, binary
from testbed.postgres_client import connect
from testbed.stand_ins import Bucket
from testbed.support import succeed, until

COLD = ["--state-memory", "64kB", "--snapshot-interval", "3600"]
TABLES = ["CREATE TABLE accounts (id int PRIMARY KEY, region int, name text)", "CREATE TABLE orders (id int, account int, amount int)"]
VIEWS = {
    "pairs": "SELECT o.id, a.name FROM orders o JOIN accounts a ON a.id = o.account",
    "lefts": "SELECT o.id, a.region FROM orders o LEFT JOIN accounts a ON a.id = o.account",
    "idle": "SELECT id FROM accounts a WHERE NOT EXISTS (SELECT 1 FROM orders o WHERE o.account = a.id)",
    "owners": "SELECT a.name, o.amount FROM accounts a JOIN orders o ON a.id = o.account AND o.amount > 400 * a.region",
    "heads": "SELECT a.id, b.name FROM accounts a LEFT JOIN accounts b ON b.id = a.region",
    "copies": "SELECT o.id, a.name FROM orders o LEFT JOIN (SELECT * FROM accounts WHERE region > 0) a ON a.id = o.account",
    "twins": "SELECT o.id, a.region FROM orders o JOIN accounts a ON a.id / 2 = o.account",
    "sums": "SELECT account, count(*) AS n, sum(amount) AS total FROM orders GROUP BY account",
    "kinds": "SELECT account, count(DISTINCT amount) AS n FROM orders GROUP BY account",
    "names": "SELECT region, max(name) AS name FROM accounts GROUP BY region",
    "tops": "SELECT id FROM (SELECT id, row_number() OVER (PARTITION BY region ORDER BY name, id) AS n FROM accounts) t WHERE n < 4",
    "steps": "SELECT id, lag(amount) OVER (PARTITION BY account ORDER BY id) AS previous FROM orders",
}


class Shop:
    """Account 0 has a third of the orders, and each region has many accounts: so some keys fill many blocks."""

    def __init__(self, node):
        self.model, self.dice, self.orders, self.token = sqlite3.connect(":memory:"), random.Random(1), 0, None
        self.views = VIEWS | {"accounts": "SELECT * FROM accounts"}
        for statement in TABLES:
            self.both(node, statement)
        self.model.execute("CREATE INDEX by_account ON orders (account)")
        node.sql("; ".join(f"CREATE MATERIALIZED VIEW {name} AS {query}" for name, query in VIEWS.items()))
        until("state on disk", lambda: self.change(node) or metric(node, "state_disk_reads_total"))

    def both(self, node, statement):
        node.sql(statement)
        self.model.execute(statement)

    def change(self, node):
        dice = self.dice
        accounts = [{"id": key, "region": dice.randrange(3), "name": dice.randbytes(12).hex()} for key in [0, *dice.sample(range(1, 3000), 1200)]]
        orders = [{"id": self.orders + n, "account": max(dice.randrange(-1500, 3000), 0), "amount": dice.randrange(900)} for n in range(1500)]
        self.orders += len(orders)
        for table, rows in (("accounts", accounts), ("orders", orders)):
            self.model.executemany(f"INSERT OR REPLACE INTO {table} VALUES (?, ?, ?)", [tuple(row.values()) for row in rows])
            self.token = node.append(table, rows)["token"]
        node.sql("SELECT 1 FROM pairs LIMIT 1", after=self.token)

    def check(self, node):
        for name, query in self.views.items():
            rows = until(name, lambda name=name: [node.sql(f"TABLE {name}", after=self.token)])[0]
            assert sorted(str(tuple(row.values())) for row in rows) == sorted(map(str, self.model.execute(query))), name
        assert [(row["n"],) for row in node.sql("SELECT n FROM sums WHERE account = 0")] == list(
            self.model.execute("SELECT count(*) FROM orders WHERE account = 0 GROUP BY account"))


@pytest.fixture
def shop(bare):
    bare.extra = COLD
    bare.environment["DATAPRISM_LOG_LEVEL"] = "info"
    return Shop(bare.start())


def cold_files(folder):
    return set(folder.rglob("*.cold.state"))


def test_a_start_takes_over_the_files_of_a_snapshot(bare, shop, folder):
    until("a word about the disk", lambda: "has outgrown memory" in " ".join(bare.command("why", "pairs").split()))
    for extra, workers in ((COLD, 2), (COLD, 3), (COLD, 1), (["--state-disk", "none"], 2)):
        order(bare, "snapshots/create")
        assert cold_files(folder)
        shop.change(bare)
        bare.kill()
        bare.extra, bare.workers = extra, workers
        shop.change(bare.start())
        shop.check(bare)
    log = Path(bare.log_path).read_text()
    assert (log.count("begins from a snapshot"), "cannot be" in log) == (4, False)


def test_new_views_amendments_and_subscribers(bare, shop):
    with Events(bare, "accounts") as events:
        shop.change(bare)
        shop.both(bare, "DELETE FROM accounts WHERE id % 5 = 1")
        while set(events.rows) != set(shop.model.execute("SELECT * FROM accounts")):
            events.read()
    bare.sql("CREATE INDEX ON accounts (region); CREATE MATERIALIZED VIEW later AS SELECT name, count(*) FROM pairs GROUP BY name")
    shop.views["later"] = f"SELECT name, count(*) FROM ({VIEWS['pairs']}) GROUP BY name"
    shop.views["sums"] += " HAVING count(*) <> 2"
    bare.sql(f"CREATE OR REPLACE MATERIALIZED VIEW sums AS {shop.views['sums']}")
    shop.both(bare, "DELETE FROM orders WHERE account IN (5, 6, 7)")
    shop.check(bare)
    bare.command("verify", "sums")
    bare.sql("TRUNCATE accounts")
    shop.model.execute("DELETE FROM accounts")
    shop.change(bare)
    shop.check(bare)


def test_a_part_of_the_key_does_not_displace_an_index_on_disk(bare):
    bare.extra = COLD
    bare.start().sql("""CREATE TABLE visits (tenant int, id int, day int, PRIMARY KEY (tenant, id)); CREATE INDEX ON visits (day);
        INSERT INTO visits SELECT i % 2, i, i FROM generate_series(1, 12000) i""")
    query = "SELECT id FROM visits WHERE tenant = 1 AND day BETWEEN 100 AND 105 ORDER BY id"
    with connect(bare) as db:
        until("rows on disk", lambda: db.execute("UPDATE visits SET day = 0 WHERE tenant = 1 AND id = 1") and metric(bare, "state_disk_reads_total"))
        until("the index", lambda: scan(db, query, "visits")[1] < 4000)
        for prepare in (False, True):
            assert db.execute(query, prepare=prepare).fetchall() == [(101,), (103,), (105,)]
            assert db.execute("SELECT day FROM visits WHERE tenant = 0 AND id IN (8, 10) ORDER BY 1", prepare=prepare).fetchall() == [(8,), (10,)]


def test_indexes_find_rows_on_disk(bare, shop):
    bare.sql("CREATE INDEX ON accounts (name); CREATE INDEX ON pairs (id DESC); CREATE INDEX ON steps (previous, id)")
    for _ in range(3):
        shop.change(bare)
    ((name,),) = shop.model.execute("SELECT name FROM accounts WHERE id = 0")
    with connect(bare) as db:
        for view, rest in (("accounts", f"WHERE name IN ('{name}', 'nobody')"), ("pairs", "WHERE id > 100 AND id <= 130 ORDER BY id"),
                           ("pairs", "ORDER BY id LIMIT 5"), ("pairs", "WHERE id < 3000 ORDER BY id DESC LIMIT 5"),
                           ("steps", "WHERE previous = 7 ORDER BY id"), ("steps", "ORDER BY previous NULLS LAST, id LIMIT 9")):
            query = f"SELECT id FROM {view} {rest}"
            # It reads a few whole blocks of each run on disk, and the number of runs varies.
            most = db.execute(f"SELECT count(*) * 2 / 3 FROM {view}").fetchone()[0]
            until(f"an index for {query}", lambda query=query, view=view, most=most: scan(db, query, view)[1] < most)
            assert db.execute(query).fetchall() == list(shop.model.execute(f"SELECT id FROM ({shop.views[view]}) {rest}")), query


def test_an_erased_value_is_in_no_file(bare, shop, folder):
    def holders():
        unnamed = [path for path in Path(f"/proc/{bare.process.pid}/fd").iterdir() if path.is_file()]
        return [path for path in [*cold_files(folder), *unnamed] if b"Ada Lovelace" in path.read_bytes()]

    bare.sql("INSERT INTO accounts VALUES (-1, 1, 'Ada Lovelace')")
    order(bare, "snapshots/create")
    assert cold_files(folder) & set(holders())
    assert "unfinished" not in str(bare.sql("ERASE FROM accounts WHERE id = -1 CONFIRM"))
    until("the last file to go", lambda: not holders())
    shop.check(bare)


def test_a_damaged_file_gives_no_wrong_row(bare, shop, folder):
    order(bare, "snapshots/create")
    bare.kill()
    for path in cold_files(folder):
        with path.open("r+b") as file:
            file.seek(22)
            file.write(b"\xa5\x5a\xa5")
    with pytest.raises((OSError, RuntimeError, Refused)):
        bare.start().sql("TABLE accounts")
    assert (bare.process.wait(), "is damaged in block 0" in bare.tail()) == (1, True)
    shop.check(bare.start())


def test_a_backup_has_the_files(bare, shop, folder):
    order(bare, "snapshots/create")
    succeed(binary(), "backup", "create", folder / "backups", "--data", bare.data)
    assert cold_files(folder / "backups")
    bare.kill()
    bare.data = str(folder / "restored")
    succeed(binary(), "backup", "restore", folder / "backups", "--data", bare.data)
    shop.check(bare.start())
    assert "begins from a snapshot" in Path(bare.log_path).read_text()


def test_nodes_with_and_without_room_take_over_from_each_other(cluster):
    (a,) = cluster.start(1, *COLD)
    shop = Shop(a)
    shop.change(a)
    # The node with room takes nearly all vnodes, so the next one gets its work only when that is gone.
    (b,) = cluster.start(1)
    shop.check(b)
    c = cluster.add(*COLD).start()
    until(f"{c.name} to be ready", lambda: c.cluster()["isReady"])
    for member in (a, b):
        shop.change(c)
        order(c, "snapshots/create")
        shop.change(c)
        member.kill()
        until(f"no work for {member.name}", lambda gone=member.name: (seen := c.cluster())["isReady"]
              and sum(own["vnodes"] for own in seen["members"] if own["name"] != gone) == 256)
        shop.check(c)


def test_a_start_answers_before_the_bucket_has_sent_all(bare):
    class Slow(Bucket):
        """The first megabyte of a large file waits."""
        is_open, held = threading.Event(), threading.Event()

        def serve(self, request):
            if ".cold." in request.path and request.headers.get("range") == f"bytes=0-{2**20 - 1}":
                self.held.set()
                self.is_open.wait(300)
            return super().serve(request)

    bucket = Slow()
    bare.extra, bare.workers = [*COLD, "--snapshots", "s3://b/state"], 1
    bare.environment |= bucket.variables
    bare.start().sql("CREATE TABLE notes (id int PRIMARY KEY, note text); CREATE TABLE pings (id int PRIMARY KEY)")
    bare.sql("INSERT INTO notes SELECT i, repeat('x', 1000) FROM generate_series(1, 4000) i")
    until("state on disk", lambda: bare.append("pings", [{"id": 0}]) and metric(bare, "state_disk_bytes"))
    # That leaves one file.
    bare.sql("ERASE FROM notes WHERE id = 1 CONFIRM")
    order(bare, "snapshots/create")
    bare.kill()
    assert len(bare.start().sql("TABLE pings", after=bare.append("pings", [{"id": 1}])["token"])) == 2
    assert bucket.held.wait(60)
    bucket.is_open.set()
    assert bare.sql("SELECT sum(length(note))::int AS n FROM notes") == [{"n": 3_999_000}]


def test_joins_on_a_tables_key_keep_no_copy_of_it(bare):
    bare.start().sql("; ".join(TABLES))
    bare.sql("INSERT INTO accounts SELECT i, 1, repeat(md5(i::text), 30) FROM generate_series(1, 5000) i")
    for name in ("pairs", "owners"):
        bare.sql(f"CREATE MATERIALIZED VIEW {name} AS {VIEWS[name]}; ALTER MATERIALIZED VIEW {name} SET (memory = '2MB')")
    bare.sql("INSERT INTO accounts SELECT -i, 1, repeat(md5(i::text), 30) FROM generate_series(1, 20000) i")
    bare.sql("INSERT INTO orders VALUES (1, 1, 500), (2, -1, 500)")
    assert len(bare.sql("TABLE pairs")) == len(bare.sql("TABLE owners")) == 2


def test_one_epoch_may_bring_more_state_than_memory_holds(bare):
    bare.extra = ["--memory", "200MB"]
    bare.start().sql("CREATE TABLE t (n int); CREATE MATERIALIZED VIEW v AS SELECT count(*)::int AS n, sum(length(most))::int AS size FROM "
                     "(SELECT max(repeat(md5(i::text), 8)) AS most FROM t, generate_series(n * 1000, n * 1000 + 999) i GROUP BY i) g")
    bare.sql("INSERT INTO t SELECT generate_series(1, 700)")
    until("all rows", lambda: bare.sql("TABLE v") == [{"n": 700_000, "size": 700_000 * 256}])


def test_a_full_disk_suspends_a_view_and_is_freed_by_deletions(bare):
    bare.extra, bare.workers = ["--memory", "200MB", "--state-disk", "64MB"], 1
    bare.start().sql("CREATE TABLE k (id int PRIMARY KEY, t text); CREATE TABLE pings (id int)")
    bare.sql("CREATE MATERIALIZED VIEW v AS SELECT t, count(*) FROM k GROUP BY t")
    for first in range(0, 80_000, 2000):
        bare.sql(f"INSERT INTO k SELECT g, repeat(md5(g::text), 64) FROM generate_series({first}, {first + 1999}) g")
    until("the suspension", lambda: bare.append("pings", [{"id": 1}]) and "suspended" in bare.command("why", "v"))
    assert "--state-disk" in warnings(bare)
    bare.sql("DROP MATERIALIZED VIEW v")
    bare.sql("TRUNCATE k")
    until("room", lambda: bare.append("k", [{"id": 1}]) and not metric(bare, "state_disk_full"))
