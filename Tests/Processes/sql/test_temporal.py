"""Joins as of a time, and views of closed or recent windows. The oracles are PostgreSQL's LATERAL and a model in Python."""

import json
import random
import re
from collections import Counter, defaultdict
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import psycopg
import pytest

from testbed.node import Node, Refused
from testbed.support import Bare, Cluster, Single, until

pytestmark = pytest.mark.seconds(20)
Row = dict[str, Any]
START: datetime = datetime.fromisoformat("2026-03-01")


def time(second: int | None) -> str | None:
    return None if second is None else str(START + timedelta(seconds=second))


def rows(node: Node, query: str, after: list[str] | None = None) -> Counter:
    return Counter(tuple(row.values()) for row in until("rows", lambda: [node.sql(query, after)])[0])


def push(node: Node, table: str, records: list[Row]) -> Row:
    key = f"{random.SystemRandom().getrandbits(64)}"
    return until("a push", lambda: node.append(table, records, key))


def restart(node: Single, workers: int) -> None:
    node.kill()
    node.workers = workers
    node.start()


# How ASOF JOIN is written, the same as the condition and order of a LATERAL, and whether it is a LEFT JOIN.
ASOF: list[tuple[str, str, str, bool]] = [
    ("ON t.k = q.k AND t.at >= q.at", "t.k = q.k AND t.at >= q.at", "q.at DESC", False),
    ("ON q.at < t.at AND q.k = t.k", "t.k = q.k AND t.at > q.at", "q.at DESC", True),
    ("ON t.k = q.k AND t.at <= q.at", "t.k = q.k AND t.at <= q.at", "q.at", True),
    ("ON t.k = q.k AND t.n < q.n", "t.k = q.k AND t.n < q.n", "q.n", False),
    ("USING (k, at)", "t.k = q.k AND t.at >= q.at", "q.at DESC", True),
    ("ON t.n::text >= q.n::text", "t.n::text >= q.n::text COLLATE \"C\"", "q.n::text COLLATE \"C\" DESC", True),
    ("ON t.k % 2 = q.k % 2 AND t.id + 1 >= q.n AND q.id % 3 > 0 AND t.id % 4 > 0",
     "t.k % 2 = q.k % 2 AND t.id + 1 >= q.n AND q.id % 3 > 0 AND t.id % 4 > 0", "q.n DESC", True),
]


def test_asof_joins_are_what_lateral_gives_while_rows_change(node: Single, postgres: str) -> None:
    chance = random.Random(30)
    queries: list[tuple[str, str]] = []
    for written, condition, order, is_outer in ASOF:
        kind = "LEFT JOIN" if is_outer else "JOIN"
        queries.append((f"SELECT t.id, q.id AS partner FROM t ASOF {kind} q {written}",
                        f"SELECT t.id, q.id FROM t {kind} LATERAL (SELECT * FROM q WHERE {condition} ORDER BY {order}, came DESC LIMIT 1) q ON true"))
    # A condition must not reach the right side, and equal left rows count as often as they occur.
    queries.append(tuple(query + " WHERE t.k = 1 AND q.id % 2 = 0" for query in queries[0]))
    queries.append(("SELECT t.k, q.id FROM (SELECT k, at FROM t) t ASOF JOIN q USING (k, at)", queries[0][1].replace("t.id,", "t.k,")))
    columns = "id int PRIMARY KEY, k int, at timestamp, n numeric"
    node.workers = 1
    node.deploy(f"CREATE TABLE t ({columns}); CREATE TABLE q ({columns});"
                + "".join(f"CREATE MATERIALIZED VIEW v{number} AS {query};" for number, (query, _) in enumerate(queries)))
    with psycopg.connect(postgres, autocommit=True) as oracle:
        oracle.execute(f"CREATE TABLE t ({columns}, came serial); CREATE TABLE q ({columns}, came serial)")

        def maybe(end: int) -> int | None:
            return None if chance.random() < 0.08 else chance.randrange(end)

        def change(table: str) -> str:
            records: list[Row] = []
            for key in chance.sample(range(60), chance.choice([1, 4, 25])):
                oracle.execute(f"DELETE FROM {table} WHERE id = %s", [key])
                if chance.random() < 0.25:
                    records.append({"id": key, "_deleted": True})
                    continue
                records.append({"id": key, "k": maybe(4), "at": time(maybe(20)), "n": maybe(30)})
                oracle.execute(f"INSERT INTO {table} VALUES (%(id)s, %(k)s, %(at)s, %(n)s)", records[-1])
            return push(node, table, records)["token"]

        for step in range(16):
            after = [change(table) for table in chance.choice(["t", "q", "tq", "qt", "qq"])]
            if step in (4, 7, 11):
                until("a snapshot", lambda: node.command("snapshot", "create"))
            if step in (8, 12):
                restart(node, 3 if step == 8 else 2)
            for number, (query, lateral) in enumerate(queries):
                expected = Counter(oracle.execute(lateral).fetchall())
                assert rows(node, f"SELECT * FROM v{number}", after) == expected, (step, query)
                if step == 15:
                    assert expected and rows(node, query, after) == expected, query


LATENESS, SIZE, GAP, KEEP = 5, 10, 3, 20
# No partition counts as quiet, so the records alone say where the watermark is.
TIMES: str = f"event_time = 'at', lateness = '{LATENESS} seconds', skew = 'none', idle_timeout = '1 day'"
TABLES: str = f"""
    CREATE TABLE orders (id int, k int, at timestamp, wished timestamp) WITH ({TIMES}, partitions = 3);
    CREATE TABLE rates (id int, k int, at timestamp) WITH ({TIMES}, partitions = 2);
    CREATE MATERIALIZED VIEW kept_rates AS SELECT * FROM rates;
    CREATE MATERIALIZED VIEW open AS SELECT k, window_start, window_end, count(*) AS n FROM tumble(orders, at, INTERVAL '{SIZE} s') GROUP BY 1, 2, 3;
"""
WINDOWS: str = f"SELECT k, window_end, count(*) AS n FROM tumble(orders, at, INTERVAL '{SIZE} s') GROUP BY 1, 2"
PRICED: str = "FROM orders o JOIN rates FOR SYSTEM_TIME AS OF o.at AS r ON o.k = r.k"
# What follows each view's name.
VIEWS: dict[str, str] = {
    "priced": f"AS SELECT o.id, r.id AS rate {PRICED}",
    "priced_by_view": "AS SELECT o.id, r.id AS rate FROM orders o JOIN kept_rates r FOR SYSTEM_TIME AS OF o.at USING (k)",
    "wished": "AS SELECT o.id, r.id AS rate FROM orders o LEFT JOIN rates FOR SYSTEM_TIME AS OF o.wished r ON o.k = r.k AND r.id % 3 > 0",
    "nearest": "AS SELECT o.id, r.id AS rate FROM orders o ASOF JOIN rates r USING (k, at)",
    "closed": f"AS {WINDOWS} EMIT ON WINDOW CLOSE",
    "closed_by_view": "AS SELECT k, window_end, n FROM open EMIT ON WINDOW CLOSE",
    "recent": f"WITH (keep = '{KEEP} seconds') AS {WINDOWS}",
    "recently_closed": f"WITH (keep = '{KEEP} seconds') AS {WINDOWS} EMIT ON WINDOW CLOSE",
    "minutes": "AS SELECT date_trunc('minute', at), count(*) FROM orders GROUP BY 1 EMIT ON WINDOW CLOSE",
    "bins": "AS SELECT date_bin('7 s', at, '2026-03-01 00:00:02'), count(*) FROM orders GROUP BY 1 EMIT ON WINDOW CLOSE",
    "hops": f"AS SELECT window_end, max(id) FROM hop(orders, at, INTERVAL '{SIZE} s', INTERVAL '{2 * SIZE} s') GROUP BY 1 EMIT ON WINDOW CLOSE",
    "visits": f"""AS SELECT k, window_end, count(*) FROM session(orders PARTITION BY k, at, INTERVAL '{GAP} s')
        GROUP BY k, window_start, window_end EMIT ON WINDOW CLOSE""",
    "revenue": f"""AS SELECT window_end, max(rate) FROM tumble((SELECT o.at, r.id AS rate {PRICED}), at, INTERVAL '{SIZE} s')
        GROUP BY 1 EMIT ON WINDOW CLOSE""",
}


def views(ending: str = "") -> str:
    return "".join(f"CREATE MATERIALIZED VIEW {name}{ending} {query};" for name, query in VIEWS.items())


class Model:
    """Pushes random records, and knows what the views must show. Times are seconds."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.records: dict[str, list[Row]] = {"orders": [], "rates": []}
        self.highest: dict[str, list[float]] = {"orders": [-1e9] * 3, "rates": [-1e9] * 2}
        self.now = 30
        self.after: list[str] = []

    def push(self, node: Node) -> None:
        chance = self.chance
        self.now += chance.randrange(5)
        self.after = []
        for table in chance.choice([["orders"], ["rates"], ["orders", "rates"], ["rates", "orders", "orders"]]):
            first = len(self.records[table])
            new = [{"id": first + place, "k": chance.randrange(5), "at": self.now - chance.randrange(LATENESS + 1),
                    "wished": chance.choice([None, self.now - chance.randrange(-10, 30)])} for place in range(chance.choice([1, 3, 8]))]
            receipt = push(node, table, [row | {"at": time(row["at"]), "wished": time(row["wished"])} for row in new])
            (place,) = receipt["offsets"]
            highest = self.highest[table]
            highest[place["partition"]] = max(highest[place["partition"]], *(row["at"] for row in new))
            self.records[table] += new
            self.after.append(receipt["token"])

    def final(self, table: str) -> float:
        """No record before this time is accepted any more."""
        return min(self.highest[table]) - LATENESS

    def rate(self, key: int, second: int | None) -> int | None:
        valid = [(row["at"], row["id"]) for row in self.records["rates"] if row["k"] == key and second is not None and row["at"] <= second]
        return max(valid)[1] if valid else None

    def sessions(self) -> list[tuple[int, int, int]]:
        found: list[tuple[int, int, int]] = []
        for key, second in sorted((row["k"], row["at"]) for row in self.records["orders"]):
            count = found.pop()[2] if found and found[-1][0] == key and second <= found[-1][1] else 0
            found.append((key, second + GAP, count + 1))
        return found

    def views(self) -> dict[str, list[tuple]]:
        orders, final, final_rates = self.records["orders"], self.final("orders"), self.final("rates")
        pairs = [(row, rate) for row in orders if (rate := self.rate(row["k"], row["at"])) is not None]
        priced = [(row["id"], rate) for row, rate in pairs if row["at"] < final_rates]
        wishes = [(row["id"], self.rate(row["k"], row["wished"])) for row in orders
                  if (final_rates > 0 if row["wished"] is None else row["wished"] < final_rates)]

        def end(row: Row) -> int:
            return row["at"] // SIZE * SIZE + SIZE

        counts = Counter((row["k"], end(row)) for row in orders)
        hops, revenue = defaultdict(list), defaultdict(list)
        for row in orders:
            hops[end(row)].append(row["id"])
            hops[end(row) + SIZE].append(row["id"])
        for row, rate in pairs:
            revenue[end(row)].append(rate)

        def windows(first: float, last: float) -> list[tuple]:
            return [(key, time(second), count) for (key, second), count in counts.items() if first < second <= last]

        return {
            "priced": priced, "priced_by_view": priced, "nearest": [(row["id"], rate) for row, rate in pairs],
            "wished": [(order, rate if rate and rate % 3 else None) for order, rate in wishes],
            "closed": windows(0, final), "closed_by_view": windows(0, final),
            "recent": windows(final - KEEP, 1e9), "recently_closed": windows(final - KEEP, final),
            "minutes": [(time(60 * minute), count) for minute, count in Counter(row["at"] // 60 for row in orders).items()
                        if 60 * minute + 60 <= final],
            "bins": [(time(start), count) for start, count in Counter((row["at"] - 2) // 7 * 7 + 2 for row in orders).items() if start + 7 <= final],
            "hops": [(time(second), max(ids)) for second, ids in hops.items() if second <= final],
            "visits": [(key, time(second), count) for key, second, count in self.sessions() if second < final],
            "revenue": [(time(second), max(rates)) for second, rates in revenue.items() if second <= min(final, final_rates)],
        }

    def check(self, node: Node, ending: str = "") -> None:
        """The epoch that covers the last push must have these rows. No later one follows."""
        for name, expected in self.views().items():
            assert rows(node, f"SELECT * FROM {name}{ending}", self.after) == Counter(expected), (name + ending, self.now)


def written(folder: Path, sink: str) -> Counter:
    return Counter(tuple(json.loads(line).values()) for path in folder.glob(f"{sink}-*") for line in path.read_text().splitlines())


def sinks(folder: Path) -> str:
    return "".join(f"CREATE SINK of_{name} FROM {name} WITH (connector = 'file', path = '{folder}', interval = '20 milliseconds');"
                   for name in ("closed", "priced"))


def check_sinks(folder: Path, model: Model) -> None:
    """Each row was written once, and none was changed or taken back."""
    for name in ("closed", "priced"):
        expected = Counter(model.views()[name])
        until("the sink's rows", lambda name=name, expected=expected: written(folder, f"of_{name}").total() >= expected.total())
        assert written(folder, f"of_{name}") == expected


def test_views_follow_the_watermark_through_kills_and_sinks_get_each_row_once(node: Single, folder: Path) -> None:
    model = Model(7)
    node.workers = 1
    node.deploy(TABLES + views() + sinks(folder))
    for step in range(50):
        model.push(node)
        if step in (20, 24, 36):
            until("a snapshot", lambda: node.command("snapshot", "create"))
        if step in (12, 27, 36):
            restart(node, {12: 2, 27: 4, 36: 3}[step])
        if step == 30:
            model.check(node)
            epoch, then = node.request("POST", "/sql", b"TABLE closed")[1]["dataprism-epoch"], model.views()
        if step == 40:
            node.sql(views("_late"))
        if step < 6 or step % 2 == 0:
            model.check(node)
        if step in (40, 41, 49):
            model.check(node, "_late")
    assert all(model.views().values())
    check_sinks(folder, model)
    # A replay cuts the log into other steps.
    for name in ("priced", "recently_closed", "revenue"):
        status, _, body = node.request("POST", f"/sql?as_of={epoch}", f"TABLE {name}".encode())
        assert status == 200 and Counter(tuple(json.loads(line).values()) for line in body.splitlines()) == Counter(then[name])

    # A version that comes too late changes no result.
    late = push(node, "rates", [{"id": 999, "k": key, "at": time(40)} for key in range(5)])
    model.after.append(late["token"])
    model.check(node)

    def entries(view: str) -> int:
        plan = "\n".join(line for line, in rows(node, f"EXPLAIN ANALYZE SELECT * FROM {view}"))
        return int(re.findall(r"asof join: .* (\d+) entries", plan)[0])

    # Old versions go only where the left side's times are known to have passed.
    assert entries("priced") < len(model.records["rates"]) / 2 < entries("wished")


def test_the_nodes_of_a_cluster_agree_on_the_watermark(cluster: Cluster, folder: Path) -> None:
    model = Model(11)
    a, b = cluster.start(2)
    until("the views", lambda: [a.sql(TABLES + views() + sinks(folder))])
    for step in range(30):
        model.push(a)
        if step == 10:
            until("a snapshot", lambda: a.command("snapshot", "create"))
        if step == 21:
            cluster.start(1)
        if step == 14:
            model.check(b)
            b.kill()
            cluster.settle()
        if step % 6 == 5:
            model.check(a)
    check_sinks(folder, model)


class Versions:
    """The versions that the records of a table with a key make. Times are seconds, and a thousandth stands for "just after"."""

    def __init__(self, partitions: dict[int, int]) -> None:
        self.partitions = partitions
        self.highest: list[float] = [-1e9] * 2
        self.versions: dict[int, list[tuple[float, int | None]]] = defaultdict(list)
        self.rows: dict[int, tuple[int, int]] = {}

    def write(self, key: int, second: int, rate: int) -> None:
        partition = self.partitions[key]
        deletions = [since for since, value in self.versions[key] if value is None]
        self.versions[key].append((max(second, self.highest[partition] - LATENESS, *deletions), rate))
        self.highest[partition] = max(self.highest[partition], second)
        self.rows[key] = (second, rate)

    def delete(self, key: int) -> None:
        if self.rows.pop(key, None):
            self.versions[key].append((max(self.highest[self.partitions[key]], *(since for since, _ in self.versions[key])) + 0.001, None))

    def joined(self, orders: list[Row]) -> list[tuple]:
        def rate(key: int, second: int) -> int | None:
            return max([(since, place, value) for place, (since, value) in enumerate(self.versions[key]) if since <= second], default=[None])[-1]

        return [(row["id"], rate(row["k"], row["at"])) for row in orders if row["at"] < min(self.highest) - LATENESS]


def test_a_table_with_a_key_has_versions_that_change_no_result(node: Single) -> None:
    chance = random.Random(5)
    join = "FROM orders o LEFT JOIN rates FOR SYSTEM_TIME AS OF o.at r"
    queries = {"priced": f"SELECT o.id, r.rate {join} USING (k)", "even": f"SELECT o.id, r.rate {join} ON o.k = r.k AND r.rate % 2 = o.id % 2",
               "third": f"SELECT o.id, r.rate {join.replace('LEFT ', '')} ON r.k = 3"}

    def create(ending: str) -> str:
        return "".join(f"CREATE MATERIALIZED VIEW {name}{ending} AS {query};" for name, query in queries.items())

    node.workers = 1
    node.deploy(f"""CREATE TABLE orders (id int, k bigint, at timestamp) WITH ({TIMES}, partitions = 1);
        CREATE TABLE rates (k int PRIMARY KEY, rate int, at timestamp) WITH ({TIMES}, partitions = 2);""" + create(""))
    receipts = [push(node, "rates", [{"k": key, "rate": key, "at": time(1)}]) for key in range(8)]
    model = Versions({key: receipt["offsets"][0]["partition"] for key, receipt in enumerate(receipts)})
    for key in range(8):
        model.write(key, 1, key)
    orders: list[Row] = []
    shown: Counter = Counter()

    def check(ending: str, after: list[str]) -> None:
        priced = model.joined(orders)
        third = [pair for pair in model.joined([row | {"k": 3} for row in orders]) if pair[1] is not None]
        even = [(order, rate if rate is not None and rate % 2 == order % 2 else None) for order, rate in priced]
        for name, expected in [("priced", priced), ("even", even), ("third", third)]:
            assert rows(node, f"SELECT * FROM {name}{ending}", after) == Counter(expected), name + ending

    for step in range(1, 41):
        now, records = 3 * step, []
        for _ in range(chance.choice([1, 4, 12])):
            key, second, rate = chance.randrange(8), now - chance.choice([0, 1, 4, 9, 30]), chance.randrange(1000)
            if chance.random() < 0.2:
                records.append({"k": key, "_deleted": True})
                model.delete(key)
            else:
                records.append({"k": key, "rate": rate, "at": time(second)})
                model.write(key, second, rate)
        new = [{"id": len(orders) + place, "k": chance.randrange(9), "at": now - chance.randrange(4)} for place in range(6)]
        orders += new
        after = [push(node, "rates", records)["token"], push(node, "orders", [row | {"at": time(row["at"])} for row in new])["token"]]
        if step % 7 == 0:
            key = min(model.rows)
            node.sql(f"UPDATE rates SET rate = {step} WHERE k = {key}", after)
            model.write(key, model.rows[key][0], step)
        if step == 17:
            node.sql("TRUNCATE rates", after)
            for key in range(8):
                model.delete(key)
        if step in (10, 18, 19, 30):
            until("a snapshot", lambda: node.command("snapshot", "create"))
        if step in (13, 19, 33):
            restart(node, {13: 3, 19: 2, 33: 4}[step])
        if step == 34:
            node.sql(create("_late"))
        if step % 2 == 0:
            check("", after)
            before, shown = shown, rows(node, "TABLE priced", after)
            assert before <= shown
        if step in (34, 40):
            check("_late", after)
        if step == 32:
            epoch, then = node.request("POST", "/sql", b"TABLE priced")[1]["dataprism-epoch"], shown
    assert {rate is None for _, rate in shown} == {False, True} and shown.total() > 150
    body = node.request("POST", f"/sql?as_of={epoch}", b"TABLE priced")[2]
    assert Counter(tuple(json.loads(line).values()) for line in body.splitlines()) == then
    node.sql("DROP MATERIALIZED VIEW priced_late, even_late, third_late")

    # Without the records, only the views that saw them have the versions.
    until("the trim", lambda: node.command("snapshot", "create") and node.command("admin", "trim", "rates", "--below", "20"))
    restart(node, 2)
    check("", after)
    with pytest.raises(Refused, match="no snapshot has its versions"):
        node.sql(create("_last"))
    node.sql(f"CREATE TABLE left_rates (k int PRIMARY KEY, rate int, at timestamp) WITH ({TIMES}, partitions = 2, topic = 'rates');"
             + create("_last").replace("JOIN rates", "JOIN left_rates"))
    assert rows(node, "TABLE priced_last").total() == shown.total()


def test_debezium_and_newest_by_make_versions(bare: Bare) -> None:
    columns = f"(k int PRIMARY KEY, rate int, note text, at timestamp) WITH ({TIMES}, partitions = 1"
    bare.start().sql(f"""CREATE TABLE orders (k int, at timestamp) WITH ({TIMES});
        CREATE TABLE changes {columns}, format = 'debezium'); CREATE TABLE newest {columns}, newest_by = 'at');""" + "".join(
        f"""CREATE MATERIALIZED VIEW by_{table} AS SELECT o.at, rate, note FROM orders o JOIN {table} FOR SYSTEM_TIME AS OF o.at USING (k);"""
        for table in ("changes", "newest")))

    def row(second: int, note: str = "long", key: int = 1) -> Row:
        return {"k": key, "rate": second, "note": note, "at": time(second)}

    changes = [{"op": "c", "after": row(10)}, {"op": "u", "after": row(20, "__debezium_unavailable_value")},
               {"op": "c", "after": row(30, key=2)}, {"op": "d", "before": {"k": 1}}, {"op": "c", "after": row(40)},
               {"op": "c", "after": row(50, key=2)}, {"op": "t"}, {"op": "c", "after": row(99, key=2)}]
    after = [push(bare, table, records)["token"] for table, records in [
        ("changes", changes), ("newest", [row(10), row(21), row(19), row(35, key=2), row(11), row(99, key=2)]),
        ("orders", [{"k": 1, "at": time(second)} for second in (5, 15, 20, 35, 45, 55)])]]
    for view, expected in [("by_changes", {15: 10, 20: 20, 45: 40}), ("by_newest", {15: 10, 20: 19, 35: 21, 45: 21, 55: 21})]:
        assert rows(bare, f"TABLE {view}", after) == Counter((time(second), rate, "long") for second, rate in expected.items())


def test_a_few_inserts_close_windows_and_join_rows_with_default_options(db: psycopg.Connection) -> None:
    db.execute("""CREATE TABLE orders (id int, currency text, ts timestamp) WITH (event_time = 'ts', lateness = '0 seconds');
        CREATE TABLE rates (currency text PRIMARY KEY, rate int, ts timestamp) WITH (event_time = 'ts', lateness = '0 seconds');
        CREATE MATERIALIZED VIEW converted AS SELECT id, rate FROM orders o JOIN rates FOR SYSTEM_TIME AS OF o.ts USING (currency);
        CREATE MATERIALIZED VIEW hours AS SELECT window_end, count(*) FROM tumble(orders, ts, INTERVAL '1 hour') GROUP BY 1 EMIT ON WINDOW CLOSE""")
    for statement in ["INSERT INTO rates VALUES ('EUR', 2, '2020-01-01 09:00')", "INSERT INTO orders VALUES (1, 'EUR', '2020-01-01 09:30')",
                      "UPDATE rates SET rate = 3, ts = '2020-01-01 10:00'", "INSERT INTO orders VALUES (2, 'EUR', '2020-01-01 10:30')"]:
        db.execute(statement)
    until("the first order", lambda: db.execute("TABLE converted").fetchall() == [(1, 2)])
    until("the first hour", lambda: db.execute("SELECT window_end::text, count FROM hours").fetchall() == [("2020-01-01 10:00:00", 1)])
    db.execute("INSERT INTO rates VALUES ('USD', 1, '2020-01-01 11:00')")
    until("the second order", lambda: db.execute("TABLE converted ORDER BY id").fetchall() == [(1, 2), (2, 3)])
    # With times that follow the clock, a rate is valid until it is deleted.
    for statement in ["UPDATE rates SET rate = 4, ts = now()", "INSERT INTO orders VALUES (3, 'EUR', now())", "DELETE FROM rates WHERE currency = 'EUR'",
                      "INSERT INTO orders VALUES (4, 'EUR', now()), (5, 'USD', now())", "UPDATE rates SET rate = 5, ts = now()"]:
        db.execute("SELECT pg_sleep(0.01)")
        db.execute(statement)
    until("the last orders", lambda: db.execute("TABLE converted ORDER BY id").fetchall()[2:] == [(3, 4), (5, 4)])


def test_what_cannot_be_done_is_refused_and_asof_stays_a_name(bare: Bare) -> None:
    bare.start().sql(f"""CREATE TABLE a (k int, at timestamp, asof int) WITH ({TIMES}); CREATE TABLE b (k int, at timestamp) WITH ({TIMES});
        CREATE TABLE keyed (k int PRIMARY KEY, at timestamp) WITH (event_time = 'at', lateness = '0 seconds')""")
    view = "CREATE MATERIALIZED VIEW v"
    for statement, message in [
        ("SELECT * FROM a ASOF JOIN b ON a.k = b.k", "needs a comparison of the times"),
        ("SELECT * FROM a ASOF JOIN b ON a.at >= b.at AND a.k < b.k", "a further condition on both sides"),
        ("SELECT * FROM a ASOF FULL JOIN b USING (at)", "a RIGHT or FULL join as of a time"),
        ("SELECT * FROM a ASOF JOIN b ON a.at >= b.at AND a.k IN (SELECT 1)", "a sub-query in the condition"),
        ("SELECT * FROM a ASOF JOIN b", "syntax error at end of input"),
        ("SELECT * FROM a JOIN keyed FOR SYSTEM_TIME AS OF a.at USING (k)", "outside a materialized view"),
        (f"{view} AS SELECT a.k FROM a JOIN keyed FOR SYSTEM_TIME AS OF a.at ON a.k > keyed.k", "equality for column .{1,2}k.{1,2} of the primary key"),
        (f"{view} AS SELECT r.at FROM a JOIN keyed FOR SYSTEM_TIME AS OF a.at r USING (k) GROUP BY r.k", "must appear in the GROUP BY"),
        ("SELECT * FROM a JOIN b FOR SYSTEM_TIME AS OF a.k USING (k)", "must be type timestamp without time zone, not type integer"),
        ("SELECT * FROM a JOIN b FOR SYSTEM_TIME AS OF b.at USING (k)", "missing FROM-clause entry"),
        ("SELECT * FROM a JOIN (SELECT * FROM b) FOR SYSTEM_TIME AS OF a.at USING (k)", "follows the name of a JOIN's right table"),
        ("SELECT * FROM b FOR SYSTEM_TIME AS OF '2026-01-01'", "follows the name of a JOIN's right table"),
        (f"{view} AS SELECT k, count(*) FROM a GROUP BY k EMIT ON WINDOW CLOSE", "tells when a row's window is closed"),
        (f"{view} WITH (keep = '1 day') AS SELECT * FROM tumble(keyed, at, INTERVAL '1 hour')", "tells when a row's window is closed"),
        (f"{view} WITH (keep = '1 month') AS SELECT * FROM a", "without months"),
        (f"{view} WITH (keep = '0') AS SELECT * FROM a EMIT ON WINDOW CLOSE", "would never have a row"),
        (f"{view} AS SELECT * FROM a EMIT ON WINDOW END", "syntax error at or near .{1,2}END"),
        ("CREATE VIEW v AS SELECT * FROM a EMIT ON WINDOW CLOSE", "only a materialized view"),
        ("SELECT * FROM a EMIT ON WINDOW CLOSE", "only a materialized view"),
    ]:
        with pytest.raises(Refused) as refusal:
            bare.sql(statement)
        assert refusal.value.status in (400, 404) and re.search(message, refusal.value.body.decode()), (statement, refusal.value.body)
    after = [push(bare, table, [{"k": 1, "at": time(second), "asof": 1}])["token"] for table, second in [("a", 9), ("b", 1), ("b", 2)]]
    for query, count in [
        ("a asof JOIN b ON asof.k = b.k", 2), ("a AS asof JOIN b USING (k)", 2),
        ("a JOIN b ON b.k = asof JOIN b c ON true", 4), ("a ASOF JOIN b USING (k, at) ASOF LEFT JOIN b c ON a.at > c.at", 1),
        # A query does not wait for the watermark.
        ("a JOIN b FOR SYSTEM_TIME AS OF a.at - INTERVAL '1' SECOND ON a.k = b.k", 1),
    ]:
        assert bare.sql(f"SELECT count(*) FROM {query}", after) == [{"count": count}], query


NEAR = "b.k = a.k AND b.at BETWEEN a.at - INTERVAL '4 seconds' AND a.at + INTERVAL '9 seconds'"
FORGETTING = [
    *(f"SELECT a.id, b.id AS other FROM a {kind} JOIN b ON {NEAR}" for kind in ("", "LEFT", "FULL")),
    *(f"SELECT id FROM a WHERE {word} EXISTS (SELECT FROM b WHERE {NEAR})" for word in ("", "NOT")),
    "SELECT a.id, b.id AS other FROM a JOIN b ON b.at > a.at AND b.at - INTERVAL '2 seconds' < a.at",
    "SELECT id, sum(id) OVER (PARTITION BY k ORDER BY at RANGE INTERVAL '20 seconds' PRECEDING) FROM a",
    """SELECT id, lag(id) OVER w, lead(id) OVER w, array_agg(id) OVER (w ROWS BETWEEN 3 PRECEDING AND 2 FOLLOWING)
       FROM a WINDOW w AS (PARTITION BY k ORDER BY at, id)""",
]


@pytest.mark.parametrize("memory", ["1GB", "1kB"])
def test_frames_and_joins_within_an_interval_drop_only_rows_that_nothing_needs(bare: Bare, postgres: str, memory: str) -> None:
    bare.environment["DATAPRISM_STATE_MEMORY"] = memory
    bare.start()
    dice = random.Random(1)
    with psycopg.connect(postgres, autocommit=True, row_factory=psycopg.rows.dict_row) as oracle:
        for table in "ab":
            oracle.execute(f"CREATE TABLE {table} (id int, k int, at timestamp)")
            bare.sql(f"CREATE TABLE {table} (id int, k int, at timestamp) WITH (event_time = 'at', lateness = '10 seconds', partitions = 1)")
        for number, query in enumerate(FORGETTING):
            plan = str(bare.sql(f"EXPLAIN CREATE MATERIALIZED VIEW v{number} AS {query}"))
            assert "state until" in plan and "state kept" not in plan, plan
            bare.sql(f"CREATE MATERIALIZED VIEW v{number} AS {query}")
        for step in range(30):
            for table in "ab":
                rows = ", ".join(f"({12 * step + n}, {dice.randrange(3)}, '{time(6 * step + dice.randrange(11))}')" for n in range(12))
                for execute in oracle.execute, bare.sql:
                    execute(f"INSERT INTO {table} VALUES {rows}")
            if step == 15:
                until("a snapshot", lambda: bare.request("POST", "/admin/v1/snapshots/create")[0] == 200)
            if step == 20:
                bare.kill()
                bare.start()
        for number, query in enumerate(FORGETTING):
            assert sorted(map(str, bare.sql(f"TABLE v{number}"))) == sorted(map(str, oracle.execute(query))), query
