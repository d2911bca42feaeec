"""An operator whose input and logic are unchanged keeps its state.

The schema `plain` has the same tables and views, and gets the same rows. Nothing there is ever changed or trimmed, so it says what the rows must be.
"""

import random
import re
from pathlib import Path

import psycopg
import pytest
from outputs import OFTEN, in_files

from testbed.admin import metric
from testbed.events import Events
from testbed.node import Node
from testbed.postgres_client import connect
from testbed.support import Bare, Cluster, until

pytestmark = pytest.mark.seconds(20)

TABLES = [
    "CREATE TABLE orders (spare text, id int, customer int, amount int, placed timestamp) WITH (event_time = 'placed', lateness = '1 minute', partitions = 1)",
    "CREATE TABLE customers (spare text, id int PRIMARY KEY, region int, boss int) WITH (partitions = 1)",
    "CREATE TABLE rates (spare text, customer int PRIMARY KEY, rate int, since timestamp) WITH (event_time = 'since', lateness = '1 minute', partitions = 1)",
    "CREATE TABLE regions (id int PRIMARY KEY, name text) WITH (partitions = 1)",
]
HOUR = "INTERVAL '1 hour'"
# Between them, these have every kind of operator that a view can have.
VIEWS = {
    "large": "SELECT id, amount FROM orders WHERE amount > 50",
    "total": "SELECT count(*) AS n, sum(amount) AS amount FROM orders",
    "sums": "SELECT customer, sum(amount) AS amount, count(DISTINCT amount) AS kinds FROM orders GROUP BY customer",
    "bands": "SELECT amount / 100 AS band, count(*) AS n FROM sums GROUP BY 1",
    "pairs": "SELECT o.id, c.region FROM orders o JOIN customers c ON c.id = o.customer",
    "idle": "SELECT id FROM customers c WHERE NOT EXISTS (SELECT 1 FROM orders o WHERE o.customer = c.id AND o.amount = 7)",
    "chains": """SELECT o.id, r.name, b.region FROM orders o JOIN customers c ON c.id = o.customer JOIN regions r ON r.id = c.region
                 JOIN customers b ON b.id = c.boss""",
    "best": "SELECT customer, id FROM (SELECT customer, id, row_number() OVER (PARTITION BY customer ORDER BY amount DESC, id) AS r FROM orders) s WHERE r <= 2",
    "running": "SELECT id, sum(amount) OVER (PARTITION BY customer ORDER BY placed, id ROWS 2 PRECEDING) AS amount FROM orders",
    "hourly": f"SELECT window_start, count(*) AS n FROM tumble(orders, placed, {HOUR}) GROUP BY 1 EMIT ON WINDOW CLOSE",
    "hops": f"SELECT window_start, customer, max(amount) AS top FROM hop(orders, placed, INTERVAL '30 minutes', {HOUR}) GROUP BY 1, 2",
    "visits": f"SELECT customer, window_start, count(*) AS n FROM session(orders PARTITION BY customer, placed, {HOUR}) GROUP BY 1, 2",
    "repeats": f"SELECT a.id, b.id AS next FROM orders a JOIN orders b ON a.customer = b.customer AND b.placed > a.placed AND b.placed < a.placed + {HOUR}",
    "recent": "SELECT id FROM orders WHERE placed > now() - INTERVAL '100 years'",
    "looked": "SELECT o.id, c.region FROM orders o JOIN customers FOR SYSTEM_TIME AS OF o._append_time AS c ON c.id = o.customer",
    "priced": "SELECT o.id, r.rate FROM orders o JOIN rates FOR SYSTEM_TIME AS OF o.placed AS r ON r.customer = o.customer",
    "nearest": "SELECT o.id, r.rate FROM orders o ASOF JOIN (SELECT customer, rate, since FROM rates) r ON r.customer = o.customer AND o.placed >= r.since",
    "peaks": """SELECT customer, peak FROM orders MATCH_RECOGNIZE (PARTITION BY customer ORDER BY placed MEASURES max(up.amount) AS peak
                PATTERN (up+ down) WITHIN INTERVAL '1 day' DEFINE up AS amount > PREV(amount), down AS amount < PREV(amount))""",
    "staff": "WITH RECURSIVE r (id) AS (SELECT 1 UNION SELECT c.id FROM r JOIN customers c ON c.boss = r.id) TABLE r",
    "both_sides": "SELECT customer AS id FROM orders INTERSECT ALL SELECT boss FROM customers UNION ALL SELECT 0",
    "digits": "SELECT d, count(*) AS n FROM orders, generate_series(1, amount % 3) AS d GROUP BY d",
}
WIDER = ["ALTER TABLE orders ADD COLUMN channel int", "ALTER TABLE customers ADD COLUMN segment int", "ALTER TABLE rates ADD COLUMN bank int"]
NARROWER = [f"ALTER TABLE {table} DROP COLUMN spare" for table in ("orders", "customers", "rates")]


class Shop:
    def __init__(self, node: Node, views: dict[str, str], *options: str) -> None:
        self.node, self.views = node, dict(views)
        self.random, self.orders = random.Random(1), 0
        if node.process is None:
            node.extra = list(options)
            node.start()
        self.db = connect(node)
        self.db.execute("CREATE SCHEMA plain")
        self.in_both(*TABLES, *(f"CREATE MATERIALIZED VIEW {name} AS {query}" for name, query in views.items()))
        self.in_both("INSERT INTO regions VALUES (0, 'north'), (1, 'south'), (2, 'east')")
        self.write()
        self.write()

    def in_both(self, *statements: str) -> None:
        for schema in ("plain", "public"):
            self.db.execute(f"SET search_path = {schema}")
            for statement in statements:
                self.db.execute(statement)

    def write(self, count: int = 40) -> None:
        def time(order: int) -> str:
            return f"timestamp '2026-01-01' + INTERVAL '{7 * order} minutes'"

        pick = self.random.randrange
        customers = ", ".join(f"({key}, {pick(3)}, {pick(1, key)})" for key in self.random.sample(range(2, 12), 6))
        rates = ", ".join(f"({key}, {pick(9)}, {time(self.orders)})" for key in self.random.sample(range(12), 6))
        orders = ", ".join(f"({order}, {pick(12)}, {pick(100)}, {time(order)})" for order in range(self.orders, self.orders + count))
        self.orders += count
        self.in_both(f"INSERT INTO customers (id, region, boss) VALUES {customers} ON CONFLICT (id) DO UPDATE SET region = excluded.region, boss = excluded.boss",
                     f"DELETE FROM customers WHERE id = {pick(2, 12)}",
                     f"INSERT INTO rates (customer, rate, since) VALUES {rates} ON CONFLICT (customer) DO UPDATE SET rate = excluded.rate, since = excluded.since",
                     f"INSERT INTO orders (id, customer, amount, placed) VALUES {orders}")

    def rows(self, name: str) -> list[tuple]:
        return sorted(self.db.execute(f"TABLE {name}").fetchall(), key=repr)

    def check(self, schema: str = "public") -> None:
        wanted = {name: self.rows(f"plain.{name}") for name in self.views}
        assert {name: self.rows(f"{schema}.{name}") for name in self.views} == wanted

    def write_and_check(self) -> None:
        self.write()
        self.check()

    def rows_taken(self, view: str) -> dict[str, int]:
        """By kind, the rows that the view's operators have taken since they were made."""
        taken: dict[str, int] = {}
        for (line,) in self.db.execute(f"EXPLAIN ANALYZE TABLE {view}"):
            if found := re.match(r"\s+\d+ ([a-z -]+).*: rows in (\d+)", line, re.IGNORECASE):
                taken[found[1].strip()] = taken.get(found[1].strip(), 0) + int(found[2])
        return taken

    def assert_nothing_was_read(self, *views: str) -> None:
        """The views have rows, and none of these has come through their operators."""
        assert [name for name in views if not self.rows(name) or self.rows_taken(name).get("view")] == []

    def snapshot(self) -> None:
        until("a snapshot", lambda: self.node.request("POST", "/admin/v1/snapshots/create")[0] == 200)

    def trim(self) -> None:
        for _ in range(4):
            self.snapshot()
        for table, end in (("orders", self.orders), ("customers", 12), ("rates", 12)):
            status, _, body = self.node.request("POST", f"/admin/v1/topics/{table}/trim?partition=0&below={end}")
            assert status == 200, body

    def restart(self, workers: int = 2) -> None:
        self.node.kill()
        self.node.workers = workers
        self.node.start()
        self.reconnect()

    def reconnect(self) -> None:
        self.db = connect(self.node)

        def is_built() -> bool:
            try:
                return all(self.rows(name) is not None for name in self.views)
            except psycopg.Error:
                return False

        until("the views", is_built)

    def replace(self, view: str, query: str) -> None:
        """The other schema's view is made anew."""
        self.views[view] = query
        self.db.execute(f"CREATE OR REPLACE MATERIALIZED VIEW {view} AS {query}")
        self.renew_plain()

    def renew_plain(self) -> None:
        self.db.execute("SET search_path = plain")
        self.db.execute(f"DROP MATERIALIZED VIEW {', '.join(self.views)}")
        for name, query in self.views.items():
            self.db.execute(f"CREATE MATERIALIZED VIEW {name} AS {query}")
        self.db.execute("SET search_path = public")

    def file(self, *changes: tuple[str, str]) -> str:
        """The pipeline with these replacements, as a literal."""
        text = ";\n".join([*TABLES, *(f"CREATE MATERIALIZED VIEW {name} AS {query}" for name, query in self.views.items())])
        for old, new in changes:
            assert old in text
            text = text.replace(old, new)
        return f"$${text}$$"

    def plan(self, file: str) -> dict[str, tuple[int, int, int]]:
        """By view, the operators that are kept and built, and the records that are read."""
        lines = self.db.cursor(row_factory=psycopg.rows.dict_row).execute(f"PLAN RELEASE {file}")
        return {line["name"]: (line["operators_kept"], line["operators_built"], line["records"]) for line in lines if line["name"] in self.views}


def some(*names: str) -> dict[str, str]:
    return {name: VIEWS[name] for name in names}


CHANNEL = ("placed timestamp)", "placed timestamp, channel int)")
SEGMENT = ("boss int)", "boss int, segment int)")
BANK = ("since timestamp)", "since timestamp, bank int)")


@pytest.mark.parametrize("records", ["whole", "trimmed"])
def test_every_kind_of_operator_keeps_its_state(bare: Bare, records: str) -> None:
    shop = Shop(bare, VIEWS)
    assert all(shop.rows(name) for name in VIEWS)
    for statement in WIDER + NARROWER:
        if records == "trimmed" and statement in (WIDER[0], NARROWER[0]):
            shop.trim()
        shop.db.execute(statement)
        readers = [name for name, query in VIEWS.items() if statement.split()[2] in query]
        shop.assert_nothing_was_read(*readers)
        shop.write_and_check()
    shop.restart(workers=3)
    shop.write_and_check()
    # Now some state lies where the new workers have put it.
    shop.db.execute("ALTER TABLE orders ADD COLUMN note text")
    shop.db.execute("ALTER TABLE customers ADD COLUMN note text")
    shop.assert_nothing_was_read(*VIEWS.keys() - {"priced", "nearest"})
    shop.write_and_check()


@pytest.mark.parametrize("records", ["whole", "trimmed"])
def test_a_staged_release_keeps_the_state_across_kills_and_a_rollback(bare: Bare, records: str) -> None:
    shop = Shop(bare, VIEWS, "--snapshot-interval", "3600")
    if records == "trimmed":
        shop.trim()
    file = shop.file(CHANNEL, SEGMENT, BANK)
    plan = shop.plan(file)
    assert {name: line for name, line in plan.items() if line[1:] != (0, 0)} == {}
    assert plan["sums"][0] > 0
    shop.db.execute(f"STAGE RELEASE {file}")
    shop.assert_nothing_was_read(*(f"staged.{name}" for name in VIEWS))
    shop.write()
    shop.check("staged")
    shop.restart()
    shop.write_and_check()
    shop.db.execute("SWITCH RELEASE")
    shop.write_and_check()
    shop.restart()
    shop.write_and_check()
    shop.db.execute("ROLLBACK RELEASE WITH (accept = 'drop:orders.channel,drop:customers.segment,drop:rates.bank')")
    shop.write_and_check()


def test_state_on_disk_is_kept(bare: Bare) -> None:
    shop = Shop(bare, some("large", "sums", "pairs", "best", "looked"), "--state-memory", "64kB")
    until("state on disk", lambda: shop.write(2000) or metric(bare, "state_disk_reads_total"))
    for change in (CHANNEL, SEGMENT):
        shop.db.execute(f"APPLY RELEASE {shop.file(CHANNEL, change) if change is SEGMENT else shop.file(change)}")
        shop.assert_nothing_was_read("pairs", "looked")
        shop.write_and_check()
    shop.db.execute("ALTER TABLE orders ADD COLUMN note text")
    shop.assert_nothing_was_read(*shop.views)
    shop.write_and_check()
    shop.restart()
    shop.write_and_check()


@pytest.mark.parametrize("records", ["whole", "trimmed"])
def test_an_edited_view_keeps_its_unchanged_operators(bare: Bare, records: str) -> None:
    """The table changes too, so the view cannot share the operators that run."""
    by_region = "SELECT c.region, sum(o.amount) AS amount FROM orders o JOIN customers FOR SYSTEM_TIME AS OF o._append_time AS c ON c.id = o.customer GROUP BY 1"
    shop = Shop(bare, {"sums": VIEWS["sums"] + " HAVING sum(amount) > 400", "by_region": by_region + " HAVING sum(o.amount) > 900",
                       "wide": "SELECT c.*, s.n FROM customers c JOIN (SELECT customer, count(*) AS n FROM orders GROUP BY 1) s ON s.customer = c.id"})
    if records == "trimmed":
        shop.trim()
    edits = [("> 400", "> 100"), ("> 900", "> 10")]
    file = shop.file(CHANNEL, SEGMENT, *edits)
    plan = shop.plan(file)
    assert (plan["sums"][1:], plan["by_region"][1:], plan["wide"][1:]) == ((0, 0), (0, 0), (1, 0))
    shop.db.execute(f"APPLY RELEASE {file}")
    assert [shop.rows_taken(name)["aggregate"] for name in shop.views] == [0, 0, 0]
    shop.db.execute("ALTER TABLE plain.customers ADD COLUMN segment int")
    for old, new in edits:
        shop.views = {name: query.replace(old, new) for name, query in shop.views.items()}
    shop.db.execute("SET search_path = plain")
    for name, query in shop.views.items():
        shop.db.execute(f"CREATE OR REPLACE MATERIALIZED VIEW {name} AS {query}")
    shop.write_and_check()
    shop.restart(workers=1)
    shop.write_and_check()


def test_an_edit_behind_a_lookup_keeps_what_was_looked_up(bare: Bare) -> None:
    query = "SELECT c.region, count(*) * {} AS n FROM orders o JOIN customers FOR SYSTEM_TIME AS OF o._append_time AS c ON c.id = o.customer GROUP BY 1"
    shop = Shop(bare, {"by_region": query.format(2)})
    shop.trim()
    shop.replace("by_region", query.format(3))
    assert shop.rows_taken("by_region")["aggregate"] == 0
    shop.write_and_check()


@pytest.mark.parametrize("records", ["whole", "trimmed"])
def test_a_view_behind_an_edited_one_keeps_its_state(bare: Bare, records: str) -> None:
    people = "SELECT region, count(*) AS n{} FROM customers GROUP BY region"
    shop = Shop(bare, {"people": people.format(""), "shares": "SELECT p.n, sum(o.amount) AS amount FROM orders o JOIN people p ON p.region = o.customer GROUP BY 1"})
    if records == "trimmed":
        shop.trim()
    shop.replace("people", people.format(", max(boss) AS boss"))
    shop.assert_nothing_was_read("shares")
    shop.write_and_check()
    shop.restart()
    shop.write_and_check()


def test_other_rows_upstream_are_no_twin(bare: Bare) -> None:
    """A column that may fail takes rows away, and so does a filter."""
    people = "SELECT id, region{} FROM customers{}"
    shop = Shop(bare, {"people": people.format("", ""), "counts": "SELECT p.region, count(*) AS n FROM orders o JOIN people p ON p.id = o.customer GROUP BY 1"})
    for column, condition in (("", " WHERE id > 5"), (", 6 / region AS part", " WHERE id > 5"), ("", " WHERE id > 5")):
        shop.replace("people", people.format(column, condition))
        assert shop.rows_taken("counts")["aggregate"] > 0
        shop.write_and_check()


def test_a_dead_letter_goes_with_its_row_after_the_table_has_changed(bare: Bare) -> None:
    db = connect(bare.start())
    db.execute("CREATE TABLE parts (id int PRIMARY KEY, n int); CREATE MATERIALIZED VIEW shares AS SELECT id, 6 / n AS share FROM parts")
    db.execute("INSERT INTO parts VALUES (1, 0), (2, 2)")
    db.execute("ALTER TABLE parts ADD COLUMN note text")
    assert db.execute("SELECT count(*) FROM shares.dead").fetchone() == (1,)
    db.execute("UPDATE parts SET n = 3 WHERE id = 1")
    assert db.execute("TABLE shares.dead").fetchall() == []
    assert sorted(db.execute("TABLE shares")) == [(1, 2), (2, 3)]


@pytest.mark.parametrize("records", ["whole", "trimmed"])
def test_views_that_share_an_operator_keep_it(bare: Bare, records: str) -> None:
    once = "(SELECT DISTINCT ON (customer, placed) id, customer, placed FROM orders) AS once"
    shop = Shop(bare, {"hours": f"SELECT date_trunc('hour', placed) AS hour, max(id) AS id, min(customer) AS c FROM {once} GROUP BY 1 EMIT ON WINDOW CLOSE",
                       "latest": f"SELECT customer, max(placed) AS placed, max(id) AS id FROM {once} GROUP BY 1"})

    def shared() -> set[str]:
        first, second = ({line.split(":")[0] for (line,) in shop.db.execute(f"EXPLAIN ANALYZE TABLE {name}") if re.match(r"\s+\d+ ", line)} for name in shop.views)
        return first & second

    count = len(shared())
    assert count > 0
    if records == "trimmed":
        shop.trim()
    shop.db.execute(f"APPLY RELEASE {shop.file(CHANNEL)}")
    shop.assert_nothing_was_read(*shop.views)
    assert len(shared()) == count
    shop.write_and_check()


SINKS = {"of_table": "SELECT id, amount FROM orders", "of_view": "TABLE large", "of_keys": "SELECT id, region FROM customers",
         "of_query": "SELECT customer, count(*) AS n FROM orders GROUP BY customer"}


def add_sinks(shop: Shop, folder: Path) -> None:
    folder.mkdir()
    for name, query in SINKS.items():
        shop.db.execute(f"CREATE VIEW rows_{name} AS {query}")
        shop.db.execute(f"CREATE SINK {name} FROM rows_{name} WITH (connector = 'file', path = '{folder}', {OFTEN})")


def check_sinks(shop: Shop, folder: Path) -> None:
    """Each order is written once, and each line of the sinks with a key changes its row."""
    def written(sink: str, key: str, value: str) -> list[tuple]:
        rows: dict[int, int] = {}
        for line in in_files(folder, sink):
            assert line.get("_deleted") or rows.get(line[key]) != line[value], (sink, line)
            rows[line[key]] = None if line.get("_deleted") else line[value]
        return sorted((key, value) for key, value in rows.items() if value is not None)

    for sink, columns, query in (("of_table", ("id", "amount"), "SELECT id, amount FROM plain.orders"), ("of_view", ("id", "amount"), "TABLE plain.large"),
                                 ("of_keys", ("id", "region"), "SELECT id, region FROM plain.customers"),
                                 ("of_query", ("customer", "n"), "SELECT customer, count(*) FROM plain.orders GROUP BY 1")):
        wanted = sorted(shop.db.execute(query).fetchall())
        until(f"the rows of {sink}", lambda sink=sink, columns=columns, wanted=wanted: written(sink, *columns) == wanted, 20)
    assert len(in_files(folder, "of_table")) == shop.orders


@pytest.mark.parametrize("records", ["whole", "trimmed"])
def test_sinks_go_on_and_write_nothing_again(bare: Bare, folder: Path, records: str) -> None:
    shop = Shop(bare, some("large"), "--snapshot-interval", "3600")
    out = folder / "out"
    add_sinks(shop, out)
    check_sinks(shop, out)
    if records == "trimmed":
        shop.trim()
    for statement, then in ((WIDER[0], None), (WIDER[1], "kill"), (NARROWER[0], "kill"), ("ALTER TABLE orders ADD note text", "rollback")):
        shop.write()
        shop.db.execute(statement)
        if then == "kill":
            shop.restart()
        elif then == "rollback":
            shop.write()
            shop.db.execute("ROLLBACK RELEASE WITH (accept = 'drop:orders.note')")
        shop.write_and_check()
        check_sinks(shop, out)


def borrowers(shop: Shop, schema: str) -> set[str]:
    """The views of the schema that have no operators of their own."""
    return {name for name in shop.views if "view" not in shop.rows_taken(f"{schema}.{name}")}


def test_a_switch_and_a_rollback_move_the_operators(bare: Bare) -> None:
    shop = Shop(bare, VIEWS)
    following = {name for name, query in VIEWS.items() if "orders" in query or "sums" in query}
    shop.views = some(*following)
    everything = ";\n".join([*TABLES, *(f"CREATE MATERIALIZED VIEW {name} AS {query}" for name, query in VIEWS.items())])
    shop.db.execute(f"STAGE RELEASE $${everything.replace(*CHANNEL)}; GATE ALL UNCHANGED$$")
    for step, aside in (("DIFF RELEASE", "staged"), ("SWITCH RELEASE", "previous"), ("ROLLBACK RELEASE WITH (accept = 'drop:orders.channel')", "staged"),
                        ("SWITCH RELEASE", "previous")):
        shop.db.execute(step)
        assert (borrowers(shop, "public"), borrowers(shop, aside)) == (set(), following)
        shop.write_and_check()
        shop.check(aside)
    # The snapshots say where the state of the borrowers is, so these hold up no retention, and can be built without records.
    shop.trim()
    shop.restart(workers=3)
    shop.db.execute("ROLLBACK RELEASE WITH (accept = 'drop:orders.channel')")
    shop.write_and_check()


def test_state_that_has_moved_still_expires(bare: Bare) -> None:
    shop = Shop(bare, some("repeats"))
    for column in ("channel", "note"):
        shop.db.execute(f"ALTER TABLE orders ADD COLUMN {column} text")
        shop.db.execute("FINISH RELEASE")
    for _ in range(5):
        shop.write_and_check()

    def entries(view: str) -> int:
        return sum(int(count) for (line,) in shop.db.execute(f"EXPLAIN ANALYZE TABLE {view}") for count in re.findall(r"join: .* (\d+) entries", line))

    # State expires with the next epoch.
    shop.db.execute("INSERT INTO regions VALUES (3, 'west')")
    assert entries("repeats") == entries("plain.repeats") < 40


def test_versions_part_when_only_one_table_accepts_a_record(bare: Bare, folder: Path) -> None:
    shop = Shop(bare, some("large", "total", "sums", "bands"))
    add_sinks(shop, folder / "out")
    shop.db.execute("ALTER TABLE orders ADD COLUMN channel int")
    assert borrowers(shop, "previous") == set(shop.views)
    record = {"id": shop.orders, "customer": 1, "amount": 77, "placed": "2026-01-01 09:20", "channel": "no number"}
    token = bare.append("orders", [record])["token"]
    assert bare.sql("SELECT n FROM total", after=token) == [{"n": shop.orders}]
    shop.db.execute("ROLLBACK RELEASE WITH (accept = 'drop:orders.channel')")
    bare.append("plain.orders", [record])
    shop.orders += 1
    shop.write_and_check()
    check_sinks(shop, folder / "out")


@pytest.mark.parametrize("key", ["", "PRIMARY KEY"], ids=["keyless", "keyed"])
def test_versions_part_when_their_defaults_differ(bare: Bare, key: str) -> None:
    bare.extra = ["--snapshot-interval", "3600"]
    bare.start().sql(f"CREATE TABLE t (id int {key}, n int DEFAULT 1); CREATE MATERIALIZED VIEW v AS SELECT sum(n) AS total FROM t")
    bare.sql("INSERT INTO t (id) VALUES (1)")
    until("a snapshot", lambda: bare.request("POST", "/admin/v1/snapshots/create")[0] == 200)
    bare.sql("ALTER TABLE t ALTER n DROP DEFAULT")
    bare.sql("INSERT INTO t (id) VALUES (2)")
    bare.kill()
    assert connect(bare.start()).execute("TABLE v").fetchall() == [(1,)]


def test_a_transaction_moves_the_operators(bare: Bare) -> None:
    shop = Shop(bare, some("sums", "bands", "pairs"))
    with shop.db.transaction():
        shop.db.execute("ALTER TABLE orders ADD COLUMN channel int")
        shop.db.execute("ALTER TABLE orders ADD COLUMN note text")
    shop.assert_nothing_was_read(*shop.views)
    shop.write_and_check()


def test_a_subscriber_and_an_index_go_on(bare: Bare) -> None:
    shop = Shop(bare, some("large"))
    shop.db.execute("CREATE INDEX by_amount ON large (amount)")
    with Events(bare, "large") as events:
        events.change()
        shop.db.execute("ALTER TABLE orders ADD COLUMN channel int")
        shop.write_and_check()
        assert all(diff == 1 and order >= 80 for diff, order, _ in events.change())
        assert sorted(events.rows.elements()) == sorted(shop.rows("large"))
    query = "SELECT id FROM {} WHERE amount > 90 ORDER BY id"
    assert shop.db.execute(query.format("large")).fetchall() == shop.db.execute(query.format("plain.large")).fetchall()


def test_the_nodes_of_a_cluster_move_their_operators(cluster: Cluster) -> None:
    first, second = cluster.start(2)
    shop = Shop(second, some("large", "sums", "bands", "pairs", "hourly"))
    shop.db.execute("ALTER TABLE orders ADD COLUMN channel int")
    assert borrowers(shop, "previous") == set(shop.views)
    shop.write_and_check()
    # Vnodes move while the former views borrow.
    cluster.start(1)
    shop.write_and_check()
    shop.db.execute("ALTER TABLE orders ADD COLUMN note text")
    shop.assert_nothing_was_read(*shop.views)
    shop.write_and_check()
    first.kill()
    cluster.settle()
    shop.reconnect()
    shop.write_and_check()


def test_a_start_finds_the_state_under_the_names_of_a_dropped_version(bare: Bare) -> None:
    shop = Shop(bare, some("sums", "bands", "pairs", "hourly"), "--snapshot-interval", "3600")
    shop.db.execute(f"STAGE RELEASE {shop.file(CHANNEL)}")
    shop.trim()
    last = max(epoch for (epoch,) in shop.db.execute("SELECT epoch FROM dataprism.snapshots"))
    shop.db.execute("SWITCH RELEASE")
    shop.db.execute("FINISH RELEASE")
    shop.write_and_check()
    for (epoch,) in shop.db.execute(f"SELECT epoch FROM dataprism.snapshots WHERE epoch > {last} ORDER BY 1 DESC").fetchall():
        assert bare.request("POST", f"/admin/v1/snapshots/{epoch}/delete")[0] == 200
    shop.restart(workers=1)
    shop.write_and_check()


def test_a_release_that_needs_the_deleted_versions_of_a_table_offers_a_change_from_now_on(bare: Bare) -> None:
    query = "SELECT c.region, sum(o.amount * 2) AS amount FROM orders o JOIN customers FOR SYSTEM_TIME AS OF o._append_time AS c ON c.id = o.customer GROUP BY 1"
    shop = Shop(bare, {"by_region": query})
    shop.trim()
    with pytest.raises(psycopg.Error, match="Accept from-now:by_region"):
        shop.db.execute(f"APPLY RELEASE {shop.file(('* 2', '* 3'))}")
    shop.write_and_check()
