"""A change that holds from now on: the rows and the state stay, and the new logic applies to later records."""

from datetime import timedelta
from decimal import Decimal
from operator import attrgetter

import psycopg
import pytest
from library.versioned_views import BEGIN, PARTITIONED, TIMED, Record, Shop, Version, extended, rows_of, since

from testbed.postgres_client import connect
from testbed.support import Bare, until

pytestmark = pytest.mark.seconds(20)

HOUR = timedelta(hours=1)
ID, CUSTOMER, REGION, AMOUNT, FEE, NAME, TIER = map(attrgetter, ("id", "customer", "region", "amount", "fee", "name", "tier"))


def first(name: str):
    return lambda group: getattr(group[0], name)


def total(group: list[Record]) -> int:
    return sum(map(AMOUNT, group))


def positive(order: Record) -> bool:
    return order.amount > 0


PLAIN = {
    "lines": [
        Version("SELECT id, amount FROM orders WHERE amount > 50", {"id": ID, "amount": AMOUNT}, lambda o: o.amount > 50),
        Version("SELECT id, amount * 2 AS amount, region FROM orders WHERE amount > 10",
                {"id": ID, "amount": lambda o: 2 * o.amount, "region": REGION}, lambda o: o.amount > 10),
        Version("SELECT region, id, amount::bigint + fee AS amount FROM orders", {"region": REGION, "id": ID, "amount": lambda o: o.amount + o.fee}),
    ],
    "revenue": [
        Version("SELECT region, sum(amount) AS total FROM orders GROUP BY 1", {"region": first("region"), "total": total}, key=REGION),
        Version("SELECT region, sum(amount) AS total, count(*) AS n FROM orders WHERE amount > 0 GROUP BY 1",
                {"region": first("region"), "total": total, "n": lambda g: len(since(g, 1))}, positive, REGION),
        Version("SELECT region, sum(amount - fee) AS total, count(*) AS n, min(fee) AS low FROM orders WHERE amount > 0 GROUP BY 1",
                {"region": first("region"), "total": lambda g: total(g) - sum(map(FEE, since(g, 2))), "n": lambda g: len(since(g, 1)),
                 "low": lambda g: min(map(FEE, since(g, 2)))}, positive, REGION),
    ],
    "kinds": [
        Version("SELECT customer, count(DISTINCT fee) AS kinds, count(*) AS n, max(region) AS region FROM orders GROUP BY 1 HAVING count(*) > 3",
                {"customer": first("customer"), "kinds": lambda g: len(set(map(FEE, g))), "n": len, "region": lambda g: max(map(REGION, g))},
                key=CUSTOMER, having=lambda g: len(g) > 3),
        Version("SELECT customer, count(DISTINCT fee) * 10 AS kinds, count(*) AS n, sum(fee) / count(*) AS mean FROM orders GROUP BY 1",
                {"customer": first("customer"), "kinds": lambda g: 10 * len(set(map(FEE, g))), "n": len,
                 "mean": lambda g: sum(map(FEE, since(g, 1))) // len(since(g, 1))}, key=CUSTOMER),
        Version("SELECT customer, count(DISTINCT fee) * 10 AS kinds, count(*) FILTER (WHERE amount > 0) AS n, array_agg(id ORDER BY id)::text AS ids FROM orders GROUP BY 1",
                {"customer": first("customer"), "kinds": lambda g: 10 * len(set(map(FEE, g))), "n": lambda g: sum(o.version < 2 or o.amount > 0 for o in g),
                 "ids": lambda g: "{" + ",".join(str(o.id) for o in since(g, 2)) + "}"}, key=CUSTOMER),
    ],
    # A total works in two phases until it gets an aggregate that cannot.
    "overall": [
        Version("SELECT count(*) AS n, sum(amount) AS total, max(fee) AS top FROM orders", {"n": len, "total": total, "top": lambda g: max(map(FEE, g))}, key=lambda _: 0),
        Version("SELECT count(*) AS n, sum(amount) AS total, max(fee) AS top, count(DISTINCT region) AS regions FROM orders",
                {"n": len, "total": total, "top": lambda g: max(map(FEE, g)), "regions": lambda g: len(set(map(REGION, since(g, 1))))}, key=lambda _: 0),
        Version("SELECT count(*) AS n, sum(amount) AS total FROM orders WHERE amount > 0", {"n": len, "total": total}, positive, lambda _: 0),
    ],
    "taxed": [
        Version("SELECT region, sum(amount * fee) AS total FROM orders GROUP BY 1", {"region": first("region"), "total": lambda g: sum(o.amount * o.fee for o in g)}, key=REGION),
        Version("SELECT lower(region) AS region, sum(amount * 1.5) AS total FROM orders GROUP BY 1",
                {"region": lambda g: g[-1].region.lower(), "total": lambda g: sum(o.amount * (Decimal("1.5") if o.version else o.fee) for o in g)}, key=lambda o: o.region.lower()),
    ],
    "finer": [
        Version("SELECT region, sum(amount) AS total FROM orders GROUP BY 1", {"region": first("region"), "total": total}, key=REGION),
        Version("SELECT region, customer, sum(amount) AS total FROM orders GROUP BY 1, 2", {"region": first("region"), "customer": first("customer"), "total": total},
                key=lambda o: (o.region, o.customer), beside=True),
        Version("SELECT region, customer, sum(amount) AS total, count(*) AS n FROM orders GROUP BY 1, 2",
                {"region": first("region"), "customer": first("customer"), "total": total, "n": lambda g: len(since(g, 2))}, key=lambda o: (o.region, o.customer)),
    ],
    "buyers": [
        Version("SELECT DISTINCT customer FROM orders WHERE amount > 90", {"customer": first("customer")}, lambda o: o.amount > 90, CUSTOMER),
        Version("SELECT DISTINCT customer FROM orders WHERE amount < -15", {"customer": first("customer")}, lambda o: o.amount < -15, CUSTOMER),
    ],
    # The rows of a table with a key are taken back by the logic that has added them.
    "people": [
        Version("SELECT id, name FROM customers WHERE tier > 0", {"id": ID, "name": NAME}, lambda c: c.tier > 0, table="customers"),
        Version("SELECT id, upper(name) AS name, tier FROM customers", {"id": ID, "name": lambda c: c.name.upper(), "tier": TIER}),
        Version("SELECT name, tier FROM customers WHERE tier < 2", {"name": NAME, "tier": TIER}, lambda c: c.tier < 2),
    ],
    "members": [
        Version("SELECT count(*) AS n, sum(tier) AS tiers FROM customers", {"n": len, "tiers": lambda g: sum(map(TIER, g))}, key=lambda _: 0, table="customers"),
        Version("SELECT count(*) AS n, sum(tier) AS tiers, count(name) AS named FROM customers",
                {"n": len, "tiers": lambda g: sum(map(TIER, g)), "named": lambda g: len(since(g, 1))}, key=lambda _: 0),
    ],
}


def windows(size: timedelta, slide: timedelta):
    def of(order: Record, _: Shop) -> list[Record]:
        last = BEGIN + (order.placed - BEGIN) // slide * slide
        return [extended(order, start=last - step * slide, end=last - step * slide + size) for step in range(size // slide)]
    return of


def in_sessions(orders: list[Record]) -> list[Record]:
    last: dict[int, Record] = {}
    found = []
    for order in orders:
        before = last.get(order.customer)
        last[order.customer] = extended(order, start=before.start if before and order.placed - before.placed <= HOUR / 2 else order.placed)
        found.append(last[order.customer])
    return found


def tumbling(columns: str, more: dict, *, hours: int = 1, where: str = "true", closes: bool = False, **others) -> Version:
    return Version(f"SELECT window_start, window_end, {columns} FROM tumble(orders, placed, INTERVAL '{hours} hours') WHERE {where} GROUP BY 1, 2"
                   + " EMIT ON WINDOW CLOSE" * closes, {"window_start": first("start"), "window_end": first("end"), **more}, key=attrgetter("start"),
                   rows=windows(hours * HOUR, hours * HOUR), closes=first("end") if closes else None, **others)


def hourly(*, closes: bool) -> list[Version]:
    counted = {"n": len, "total": lambda g: total(since(g, 1))}
    second = tumbling("count(*) AS n, sum(amount) AS total", counted, where="amount > 0", closes=closes)
    second.where = positive
    return [tumbling("count(*) AS n", {"n": len}, closes=closes), second,
            tumbling("count(*) AS n, sum(amount) AS total, count(DISTINCT fee) AS fees", counted | {"fees": lambda g: len(set(map(FEE, since(g, 2))))}, closes=closes)]


HOPS = "hop(orders, placed, INTERVAL '30 minutes', INTERVAL '1 hour')"
SESSIONS = "session(orders PARTITION BY customer, placed, INTERVAL '30 minutes')"
BY_CUSTOMER = {"window_start": first("start"), "customer": first("customer")}
START_AND_CUSTOMER = attrgetter("start", "customer")
WINDOWS = {
    "hourly": hourly(closes=False),
    "closed": hourly(closes=True),
    "longer": [
        tumbling("count(*) AS n", {"n": len}, closes=True),
        tumbling("count(*) AS n", {"n": len}, hours=2, closes=True, beside=True),
        tumbling("count(*) * 2 AS n", {"n": lambda g: 2 * len(g)}, hours=2, closes=True),
    ],
    "hops": [
        Version(f"SELECT window_start, customer, max(amount) AS top FROM {HOPS} GROUP BY 1, 2", BY_CUSTOMER | {"top": lambda g: max(map(AMOUNT, g))},
                key=START_AND_CUSTOMER, rows=windows(HOUR, HOUR / 2)),
        Version(f"SELECT window_start, customer, max(amount) AS top, sum(fee) AS fees FROM {HOPS} WHERE amount > 0 GROUP BY 1, 2",
                BY_CUSTOMER | {"top": lambda g: max(map(AMOUNT, g)), "fees": lambda g: sum(map(FEE, since(g, 1)))}, positive, START_AND_CUSTOMER, rows=windows(HOUR, HOUR / 2)),
    ],
    "visits": [
        Version(f"SELECT window_start, customer, count(*) AS n FROM {SESSIONS} GROUP BY 1, 2", BY_CUSTOMER | {"n": len}, key=START_AND_CUSTOMER, then=in_sessions),
        Version(f"SELECT window_start, customer, count(*) AS n, sum(amount) AS total FROM {SESSIONS} GROUP BY 1, 2",
                BY_CUSTOMER | {"n": len, "total": lambda g: total(since(g, 1))}, key=START_AND_CUSTOMER, then=in_sessions),
    ],
}


def with_customer(order: Record, shop: Shop) -> list[Record]:
    customer = shop.customers.get(order.customer)
    return [extended(order, name=customer.name, tier=customer.tier)] if customer else []


def with_any_customer(order: Record, shop: Shop) -> list[Record]:
    return with_customer(order, shop) or [extended(order, name=None, tier=None)]


def with_two_customers(order: Record, shop: Shop) -> list[Record]:
    other = shop.customers.get(order.fee)
    return [extended(pair, other_name=other.name) for pair in with_customer(order, shop) if other]


def with_next(order: Record, shop: Shop) -> list[Record]:
    """A pair belongs to the newer version of its two orders."""
    return [extended(order, next=other.id, next_fee=other.fee, version=other.version) for other in shop.orders
            if other.customer == order.customer and order.placed < other.placed < order.placed + HOUR]


def best_two(orders: list[Record]) -> list[Record]:
    ranked = sorted(orders, key=lambda o: (-o.amount, o.id))
    return [order for place, order in enumerate(ranked) if sum(other.customer == order.customer for other in ranked[:place]) < 2]


def with_previous(orders: list[Record]) -> list[Record]:
    return [extended(order, previous=next((o.amount for o in reversed(orders[:place]) if o.customer == order.customer), None)) for place, order in enumerate(orders)]


PAIRS = "orders o JOIN customers c ON c.id = o.customer"
CHAINS = f"{PAIRS} JOIN customers b ON b.id = o.fee"
REPEATS = "orders a JOIN orders b ON a.customer = b.customer AND b.placed > a.placed AND b.placed < a.placed + INTERVAL '1 hour'"
RANKED = "(SELECT *, row_number() OVER (PARTITION BY customer ORDER BY amount DESC, id) AS r FROM orders WHERE {}) s WHERE r <= 2"
PREVIOUS = "lag(amount) OVER (PARTITION BY customer ORDER BY placed) AS previous"
TOTAL_AND_TOP = {"region": first("region"), "total": total, "top": lambda g: max(map(AMOUNT, g))}
OTHERS = {
    "pairs": [
        Version(f"SELECT o.id, c.name FROM {PAIRS}", {"id": ID, "name": NAME}, rows=with_customer),
        Version(f"SELECT o.id, c.name, c.tier, o.fee FROM {PAIRS} WHERE o.amount > 0", {"id": ID, "name": NAME, "tier": TIER, "fee": FEE}, positive, rows=with_customer),
        Version(f"SELECT o.id, c.name, c.tier, o.fee FROM {PAIRS} WHERE c.tier > 0", {"id": ID, "name": NAME, "tier": TIER, "fee": FEE}, TIER, rows=with_customer),
    ],
    "tiers": [
        Version("SELECT c.tier, sum(o.amount) AS total FROM orders o LEFT JOIN customers c ON c.id = o.customer GROUP BY 1",
                {"tier": first("tier"), "total": total}, key=TIER, rows=with_any_customer),
        Version("SELECT c.tier, sum(o.amount) AS total, max(o.fee) AS fee FROM orders o LEFT JOIN customers c ON c.id = o.customer GROUP BY 1",
                {"tier": first("tier"), "total": total, "fee": lambda g: max(map(FEE, since(g, 1)))}, key=TIER, rows=with_any_customer),
    ],
    "chains": [
        Version(f"SELECT o.id, b.name FROM {CHAINS}", {"id": ID, "name": attrgetter("other_name")}, rows=with_two_customers),
        Version(f"SELECT o.id, b.name, c.tier, o.fee FROM {CHAINS} WHERE o.amount > 0", {"id": ID, "name": attrgetter("other_name"), "tier": TIER, "fee": FEE},
                positive, rows=with_two_customers),
    ],
    # The join is new, and the groups go on.
    "enriched": [
        Version("SELECT region, sum(amount) AS total, max(amount) AS top FROM orders GROUP BY 1", TOTAL_AND_TOP, key=REGION),
        Version(f"SELECT region, sum(amount) AS total, max(amount) AS top FROM {PAIRS} WHERE c.tier > 0 GROUP BY 1", TOTAL_AND_TOP, TIER, REGION, rows=with_customer),
    ],
    "named": [
        Version("SELECT id, amount FROM orders", {"id": ID, "amount": AMOUNT}),
        Version("SELECT o.id, amount, name FROM orders o LEFT JOIN customers c ON c.id = o.customer", {"id": ID, "amount": AMOUNT, "name": NAME}, rows=with_any_customer),
        Version("SELECT o.id, amount, name, tier FROM orders o LEFT JOIN customers c ON c.id = o.customer", {"id": ID, "amount": AMOUNT, "name": NAME, "tier": TIER},
                rows=with_any_customer),
    ],
    "repeats": [
        Version(f"SELECT a.id, b.id AS next FROM {REPEATS}", {"id": ID, "next": attrgetter("next")}, rows=with_next),
        Version(f"SELECT a.id, b.id AS next, b.fee FROM {REPEATS}", {"id": ID, "next": attrgetter("next"), "fee": attrgetter("next_fee")}, rows=with_next),
    ],
    "best": [
        Version(f"SELECT customer, id FROM {RANKED.format('true')}", {"customer": CUSTOMER, "id": ID}, then=best_two),
        Version(f"SELECT customer, id, fee FROM {RANKED.format('fee > 2')}", {"customer": CUSTOMER, "id": ID, "fee": FEE}, lambda o: o.fee > 2, then=best_two),
    ],
    "steps": [
        Version(f"SELECT id, {PREVIOUS} FROM orders", {"id": ID, "previous": attrgetter("previous")}, then=with_previous),
        Version(f"SELECT id, {PREVIOUS}, fee FROM orders WHERE amount > 0", {"id": ID, "previous": attrgetter("previous"), "fee": FEE}, positive, then=with_previous),
    ],
    "recent": [
        Version("SELECT id FROM orders WHERE placed > now() - INTERVAL '100 years'", {"id": ID}),
        Version("SELECT id, fee FROM orders WHERE placed > now() - INTERVAL '100 years'", {"id": ID, "fee": FEE}),
    ],
    "united": [
        Version("SELECT id, amount FROM orders WHERE amount > 80 UNION ALL SELECT id, fee FROM orders WHERE amount < 0",
                {"id": ID, "amount": lambda o: o.amount if o.amount > 0 else o.fee}, lambda o: not 0 <= o.amount <= 80),
        Version("SELECT id, amount FROM orders WHERE amount > 40 UNION ALL SELECT id, 0 FROM orders WHERE amount < 0",
                {"id": ID, "amount": lambda o: max(o.amount, 0)}, lambda o: not 0 <= o.amount <= 40),
    ],
}
TOTAL, COUNT = attrgetter("total"), attrgetter("n")
BY_REGION = {"region": first("region"), "total": total}
LAYERS = {
    "totals": [Version("SELECT customer, sum(amount) AS total, count(*) AS n FROM orders GROUP BY 1", {"customer": first("customer"), "total": total, "n": len}, key=CUSTOMER)],
    "large": [
        Version("SELECT customer, total FROM totals WHERE total > 250", {"customer": CUSTOMER, "total": TOTAL}, lambda t: t.total > 250, table=rows_of("totals")),
        Version("SELECT customer, total * 2 AS total, n FROM totals WHERE total > 50", {"customer": CUSTOMER, "total": lambda t: 2 * t.total, "n": COUNT}, lambda t: t.total > 50),
        Version("SELECT customer, total, n FROM totals WHERE n % 3 > 0", {"customer": CUSTOMER, "total": TOTAL, "n": COUNT}, lambda t: t.n % 3),
    ],
    # The view below it has starts too.
    "third": [
        Version("SELECT sum(total) AS total FROM large", {"total": lambda g: sum(map(TOTAL, g))}, key=lambda _: 0, table=rows_of("large")),
        Version("SELECT sum(total) AS total, count(*) AS n FROM large", {"total": lambda g: sum(map(TOTAL, g)), "n": lambda g: len(since(g, 1))}, key=lambda _: 0),
    ],
    "clean": [Version("SELECT customer, region, amount FROM orders WHERE amount > 0", {"customer": CUSTOMER, "region": REGION, "amount": AMOUNT}, positive)],
    "regions": [
        Version("SELECT region, sum(amount) AS total FROM clean GROUP BY 1", BY_REGION, key=REGION, table=rows_of("clean")),
        Version("SELECT region, sum(amount) AS total FROM clean WHERE amount > 50 GROUP BY 1", BY_REGION, lambda o: o.amount > 50, REGION),
        Version("SELECT region, customer, sum(amount) AS total FROM clean GROUP BY 1, 2", {"region": first("region"), "customer": first("customer"), "total": total},
                key=lambda o: (o.region, o.customer), beside=True),
    ],
    # Its rows never change, but they become later ones.
    "buyers": [Version("SELECT DISTINCT customer FROM orders", {"customer": first("customer")}, key=CUSTOMER)],
    "labels": [
        Version("SELECT customer, 'old' AS label FROM buyers", {"customer": CUSTOMER, "label": lambda _: "old"}, table=rows_of("buyers")),
        Version("SELECT customer, 'new' AS label FROM buyers", {"customer": CUSTOMER, "label": lambda _: "new"}),
    ],
    "hours": [tumbling("count(*) AS n", {"n": len}, closes=True)],
    "priced": [
        Version("SELECT window_start, n * 2 AS price FROM hours", {"window_start": attrgetter("window_start"), "price": lambda h: 2 * h.n}, table=rows_of("hours")),
        Version("SELECT window_start, n * 3 AS price FROM hours", {"window_start": attrgetter("window_start"), "price": lambda h: 3 * h.n}),
    ],
}


def customers_with_orders(*least: int):
    """Each order passes the bound of its own version. A customer without such an order has a row by itself."""
    def rows(shop: Shop) -> list[Record]:
        orders = [order for order in shop.orders if order.amount > least[order.version]]
        return [row for customer in shop.customers.values()
                for row in [extended(order, name=customer.name) for order in orders if order.customer == customer.id] or [extended(customer, amount=None)]]
    return rows


def orders_with_next(shop: Shop) -> list[Record]:
    """The next order counts only if it passes the condition of its own version."""
    following = {order.id - 1: order for order in shop.orders if order.version == 0 or order.fee > 4}
    return [extended(order, next=other.fee, version=other.version) if (other := following.get(order.id)) else extended(order, next=None) for order in shop.orders]


def has_order(row: Record) -> bool:
    return row.amount is not None


NAME_AND_AMOUNT = {"name": NAME, "amount": AMOUNT}
OWNERS = "SELECT c.name, o.amount FROM customers c LEFT JOIN orders o ON o.customer = c.id"
LOOKED_UP = "SELECT c.name, o.amount FROM orders o LEFT JOIN customers c ON o.customer = c.id"
NEIGHBOURS = "SELECT a.id, b.fee FROM orders a LEFT JOIN orders b ON b.id - 1 = a.id"
# A WHERE over the optional side makes the planner choose an inner join.
OUTER = {
    "owners": [
        Version(OWNERS, NAME_AND_AMOUNT, table=customers_with_orders(-99, 90, -99)),
        Version(f"{OWNERS} WHERE o.amount > 90", NAME_AND_AMOUNT, has_order),
        Version(OWNERS, NAME_AND_AMOUNT),
    ],
    "stricter": [
        Version(f"{OWNERS} WHERE o.amount > 0", NAME_AND_AMOUNT, has_order, table=customers_with_orders(0, 50, 50)),
        Version(f"{OWNERS} WHERE o.amount > 50", NAME_AND_AMOUNT, has_order),
    ],
    "known": [
        Version(LOOKED_UP, NAME_AND_AMOUNT, rows=with_any_customer),
        Version(f"{LOOKED_UP} WHERE c.tier > 0", NAME_AND_AMOUNT, TIER, rows=with_any_customer),
        Version(f"{LOOKED_UP} WHERE c.id IS NULL", NAME_AND_AMOUNT, lambda o: o.name is None, rows=with_any_customer),
    ],
    "all_again": [
        Version(f"{LOOKED_UP} WHERE c.tier > 0", NAME_AND_AMOUNT, TIER, rows=with_any_customer),
        Version(LOOKED_UP, NAME_AND_AMOUNT, rows=with_any_customer),
    ],
    "neighbours": [
        Version(NEIGHBOURS, {"id": ID, "fee": attrgetter("next")}, table=orders_with_next),
        Version(f"{NEIGHBOURS} WHERE b.fee > 4", {"id": ID, "fee": attrgetter("next")}, lambda o: o.next is not None),
    ],
}
KINDS = {"plain": (PLAIN, PARTITIONED), "windows": (WINDOWS, TIMED), "others": (OTHERS, TIMED), "layers": (LAYERS, TIMED), "outer": (OUTER, PARTITIONED)}


@pytest.mark.parametrize("kind", KINDS)
def test_rows_stay_and_later_records_get_the_new_logic(bare: Bare, kind: str) -> None:
    """The records are gone before each change, so the state cannot come from the log."""
    shop = Shop(bare, *KINDS[kind])
    for workers in (3, 1):
        shop.trim()
        shop.change()
        shop.check()
        shop.write_and_check()
        shop.restart(workers)
        shop.write_and_check()
    shop.trim()
    shop.db.execute("ALTER TABLE orders ADD COLUMN note text")
    shop.db.execute("ALTER TABLE customers ADD COLUMN note text")
    shop.write_and_check()


@pytest.mark.parametrize("kind", KINDS)
def test_a_replay_of_the_whole_log_gives_the_same_rows(bare: Bare, kind: str) -> None:
    shop = Shop(bare, *KINDS[kind])
    for _ in range(2):
        shop.change()
        shop.write_and_check()
    for name in shop.views:
        assert [row[1] for row in shop.db.execute(f"VERIFY {name}")] == ["equal"]
        shop.db.execute(f"REPLAY {name}")
    shop.write_and_check()


SMALL_FEES = "FROM customers c JOIN orders o ON o.fee < c.tier + 1"


def with_small_fees(order: Record, shop: Shop) -> list[Record]:
    return [extended(order, name=customer.name) for customer in shop.customers.values() if order.fee < customer.tier + 1]


# The columns of these rows do not say which worker has them.
UNPLACED = {
    "sums": [
        Version("SELECT customer, sum(amount) AS total FROM orders GROUP BY 1", {"customer": first("customer"), "total": total}, key=CUSTOMER),
        Version("SELECT sum(amount) AS total FROM orders GROUP BY customer", {"total": total}, key=CUSTOMER),
        Version("SELECT sum(amount) AS total, 1 AS one FROM orders GROUP BY customer", {"total": total, "one": lambda _: 1}, key=CUSTOMER),
    ],
    "large": [Version("SELECT total FROM sums WHERE total > 100", {"total": TOTAL}, lambda row: row.total > 100, table=rows_of("sums"))],
    "cheap": [
        Version(f"SELECT c.name, o.id {SMALL_FEES}", {"name": NAME, "id": ID}, rows=with_small_fees),
        Version(f"SELECT c.name, o.id, o.amount {SMALL_FEES}", {"name": NAME, "id": ID, "amount": AMOUNT}, rows=with_small_fees),
    ],
}


def test_a_change_is_carried_over_by_other_workers_than_those_of_its_snapshot(bare: Bare) -> None:
    """The node is killed before a snapshot has the new versions, so other workers must convert the former ones again."""
    shop = Shop(bare, UNPLACED)
    for workers in (3, 2):
        shop.trim()
        shop.change()
        shop.restart(workers)
        shop.write_and_check()
    shop.snapshot()
    shop.restart(4)
    shop.write_and_check()


def test_a_total_over_a_changed_view_is_carried_over_by_other_workers(bare: Bare) -> None:
    """The new formula can fail, so the total gets another plan, which no longer has the view's own operator."""
    bare.extra += ["--snapshot-interval", "3600"]
    db = connect(bare.start())
    db.execute("CREATE TABLE t (k int, a int) WITH (partitions = 1); CREATE MATERIALIZED VIEW v AS SELECT sum(a) AS x FROM t WHERE a > 5 GROUP BY k")
    db.execute("CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n, max(x) AS top FROM v")
    for key in range(4):
        db.execute(f"INSERT INTO t VALUES ({key}, 10), (0, 10); TABLE total")
        until("a snapshot", lambda: bare.request("POST", "/admin/v1/snapshots/create")[0] == 200)
    assert bare.request("POST", "/admin/v1/topics/t/trim?partition=0&below=2")[0] == 200
    db.execute("SET accept = 'from-now:v'")
    db.execute("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT sum(a * 2) AS x FROM t WHERE a > 30 GROUP BY k")
    bare.kill()
    bare.workers = 3
    db = connect(bare.start())
    db.execute("INSERT INTO t VALUES (0, 40), (9, 40)")
    assert db.execute("TABLE total").fetchall() == [(5, 50 + 2 * 40)]


def test_corrections_reach_a_start_over_a_view(db: psycopg.Connection) -> None:
    """A group is an earlier one again when its only later record is erased."""
    for statement in (
        "CREATE TABLE t (k int, a int); CREATE MATERIALIZED VIEW sums AS SELECT k, sum(a) AS total FROM t GROUP BY k",
        "CREATE MATERIALIZED VIEW v AS SELECT k, total FROM sums; INSERT INTO t VALUES (1, 1), (2, 2)",
        "SET accept = 'from-now:v'", "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT k, 0 - total AS total FROM sums", "RESET accept",
        "INSERT INTO t VALUES (1, 4), (2, 7)",
    ):
        db.execute(statement)
    assert db.execute("TABLE v ORDER BY k").fetchall() == [(1, -5), (2, -9)]
    for statement in ("ERASE FROM t WHERE a = 7 CONFIRM", "UPDATE t SET a = 8 WHERE a = 4", "REPLAY v WHERE k = 1"):
        db.execute(statement)
    assert db.execute("TABLE v ORDER BY k").fetchall() == [(1, -9), (2, 2)]
