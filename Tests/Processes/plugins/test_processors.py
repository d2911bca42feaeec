"""Processors of plug-ins. Plain Python says what their rows are."""

import contextlib
import http.client
import json
import random
import struct
from collections import Counter, defaultdict
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import plugins
import pytest

from testbed.node import Node, Refused
from testbed.support import Bare, Cluster, Single, until

pytestmark = pytest.mark.seconds(60)
Row = dict[str, Any]
START = datetime.fromisoformat("2024-03-01")
LATENESS = 30
CALL = "fraud(payments PARTITION BY card, ts, amount)"
PIPELINE = f"""
CREATE TABLE payments (card text, ts timestamp, amount double precision) WITH (event_time = 'ts', lateness = '{LATENESS} seconds', partitions = 4);
CREATE MATERIALIZED VIEW alerts AS SELECT * FROM {CALL};
"""


def time(second: int) -> str:
    return str(START + timedelta(seconds=second))


def fraud(payments: list[tuple[str, int, float]], before: float) -> Counter:
    """examples/plugins/Sources/Fraud, for the rows and timers before a time. The payments are in the order of their arrival."""
    cards, found = defaultdict(list), Counter()
    for card, second, amount in sorted(payments, key=lambda payment: payment[1]):
        if second < before and amount >= 0:
            cards[card].append((second, amount))
    for card, own in cards.items():
        state, total, timer = None, 0.0, 0
        for second, amount in [*own, (before, None)]:
            if state and timer < second:
                if state == "blocked":
                    found[card, time(timer), "released", total] += 1
                state = None
            if amount is None:
                break
            if state == "blocked":
                total, timer = total + amount, second + 600
            elif state == "probed" and amount > 500:
                found[card, time(second), "alert", amount] += 1
                state, total, timer = "blocked", amount, second + 600
            else:
                state, timer = "probed" if amount < 1 else None, second + 60
    return found


def rows(node: Node, query: str) -> Counter:
    return Counter(tuple(row.values()) for row in node.sql(query))


class Shop:
    """Sends payments out of order and with equal times, but none late."""

    def __init__(self, size: int) -> None:
        self.chance, self.size, self.now = random.Random(34), size, 0
        self.payments: list[tuple[str, int, float]] = []

    def send(self, node: Node) -> None:
        for count in [self.size, 3, self.size, self.size // 4, 1]:
            self.push(node, [(f"card {self.chance.randrange(self.chance.choice([10, self.size]))}", self.now + number * 30 // count * 10 + self.chance.randrange(3) * 10,
                              self.chance.choice([0.25, 0.5, 20, 30, 700, 900.5] * 5 + [-1])) for number in range(count)])
            self.now += 320
        self.now += LATENESS
        for _ in range(4):
            self.push(node, [("clock", self.now, 5)])

    def push(self, node: Node, payments: list[tuple[str, int, float]]) -> None:
        records = [{"card": card, "ts": time(second), "amount": amount} for card, second, amount in payments]
        key = f"push-{self.chance.getrandbits(64)}"
        until("a push", lambda: node.append("payments", records, key))
        self.payments += payments

    def check(self, node: Node, view: str = "alerts") -> None:
        expected = fraud(self.payments, self.now - LATENESS)
        assert {row[2] for row in expected} == {"alert", "released"}
        until(f"the rows of {view}", lambda: rows(node, f"TABLE {view}") == expected)

    def go_on(self, node: Node) -> None:
        self.send(node)
        self.check(node)


def load(node: Node, folder: Path, *names: str) -> Node:
    node.environment["DATAPRISM_PLUGINS"] = plugins.folder_with(folder, *names)
    return node


@pytest.mark.parametrize(("size", "is_cold"), [(300, False), (300, True), (20_000, False)])
def test_the_fraud_rule_with_any_workers_after_kills_and_replays(node: Single, folder: Path, size: int, is_cold: bool) -> None:
    node.environment |= {"DATAPRISM_STATE_MEMORY": "1kB"} if is_cold else {}
    shop = Shop(size)
    load(node, folder, "Fraud").workers = 1
    shop.go_on(node.deploy(PIPELINE))
    for workers, has_snapshot in [(2, False), (4, True), (1, True)]:
        if has_snapshot:
            node.command("snapshot", "create")
        shop.send(node)
        node.kill()
        node.workers = workers
        shop.check(node.start())
        shop.go_on(node)
        assert {row["result"] for row in node.sql("VERIFY alerts")} == {"equal"}
    for text, kind in [("alerts WHERE card = 'card 7'", "slice"), ("alerts WHERE card > 'card 3'", "slice"), ("alerts", "whole")]:
        [report] = node.sql(f"REPLAY {text}")
        assert report["replayed"] == kind and not report["rows_removed"] and not report["rows_added"], text
        shop.go_on(node)
    # Amendments change what a key has seen long ago.
    shop.payments = [payment for payment in shop.payments if payment[0] != "card 3" or payment[2] != 0.25]
    node.sql("DELETE FROM payments WHERE card = 'card 3' AND amount = 0.25")
    shop.check(node)
    shop.push(node, [("late", 5, 0.5), ("late", 6, 800), ("card 4", 7, 0.5)])
    until("the late payments", lambda: len(node.sql('TABLE "payments.dead"')) == 3)
    node.sql("RETRY DEAD LETTERS OF payments")
    shop.check(node)
    shop.go_on(node)
    # A query's input ends, so all its timers fire.
    positive = "(SELECT * FROM payments WHERE amount >= 0)"
    assert rows(node, f"SELECT * FROM fraud({positive} PARTITION BY card, ts, amount)") == fraud(shop.payments, float("inf"))


def test_the_fraud_rule_while_nodes_join_and_die(cluster: Cluster, folder: Path) -> None:
    shop, options = Shop(300), ["--plugins", plugins.folder_with(folder, "Fraud")]
    [first] = cluster.start(1, *options)
    first.sql(PIPELINE)
    shop.go_on(first)
    shop.send(first)
    [second] = cluster.start(1, *options)
    shop.check(second)
    shop.go_on(second)
    # A new view and a new version are built beside the running ones.
    second.sql(f"CREATE MATERIALIZED VIEW again AS SELECT * FROM {CALL} WHERE amount > 0")
    first.sql(f"CREATE OR REPLACE MATERIALIZED VIEW alerts AS SELECT * FROM {CALL} WHERE event <> ''")
    shop.send(first)
    first.kill()
    cluster.settle()
    shop.go_on(second)
    shop.check(second, "again")


WORDS = """
CREATE TABLE words (k int, ts timestamp, word text, n bigint) WITH (event_time = 'ts', lateness = '10 seconds', partitions = 1);
CREATE TABLE keyed (k int PRIMARY KEY, ts timestamp, word text) WITH (event_time = 'ts', lateness = '0 seconds');
CREATE TABLE timeless (k int, ts timestamp, word text);
CREATE MATERIALIZED VIEW trails WITH (partial = true) AS SELECT * FROM trail(words PARTITION BY k, ts, word);
CREATE MATERIALIZED VIEW beating WITH (partial = true) AS SELECT k, count(*) AS beats, max(ts) AS last FROM beats((SELECT * FROM words WHERE n IS NOT NULL) PARTITION BY k, ts, n) GROUP BY k;
CREATE MATERIALIZED VIEW chained WITH (partial = true) AS SELECT * FROM trail((SELECT * FROM trail((SELECT * FROM words WHERE k < 3) PARTITION BY k, ts, word) WHERE trail < 'c'), ts, trail);
CREATE MATERIALIZED VIEW hours AS SELECT window_start, sum(count) AS total
FROM tumble((SELECT * FROM hourly_count(words PARTITION BY k, word, ts)), ts, INTERVAL '1 hour') GROUP BY window_start EMIT ON WINDOW CLOSE;
"""


def test_order_errors_and_timers(bare: Bare, folder: Path) -> None:
    load(bare, folder, "Machines").start().sql(WORDS)

    def send(*records: tuple[int | None, int, str | None, int | None]) -> str:
        return bare.append("words", [{"k": k, "ts": time(second), "word": word, "n": n} for k, second, word, n in records])["token"]

    def ask(query: str, token: str | None = None) -> list[tuple]:
        return [tuple(row.values()) for row in bare.sql(query, token)]

    send((1, 5, "z", None), (1, 5, "bad", None), (1, 5, "y", None), (2, 1, "b", 20_000), (None, 2, "n", 0), (1, 6, None, None))
    # A row waits until no earlier one can come.
    assert ask("TABLE trails", send((1, 3, "a", None), (1, 5, "x", None), (3, 11, "w", None))) == []
    assert ask("TABLE trails", send((3, 12, "v", None))) == [(2, time(1), "b")]
    token = send((4, 30_000, "end", None))
    assert ask("SELECT ts, trail FROM trails WHERE k = 1 ORDER BY trail", token) == [(time(3), "a"), (time(5), "a z"), (time(5), "a z y"), (time(5), "a z y x")]
    assert ask("SELECT trail FROM trails WHERE k IS NULL") == [("n",)]
    assert ask("SELECT max(trail) FROM chained") == [("b a a z a z y a z y x",)]
    assert ask("TABLE beating") == [(2, 20_000, time(20_001))]
    assert ask("TABLE hours") == [(time(0), 10)]
    until("dead letters", lambda: len(ask('TABLE "trails.dead"')) == 2 and ask('TABLE "beating.dead"'))
    letters = json.dumps(bare.sql('TABLE "trails.dead"'))
    assert "trail: a bad word" in letters and "argument 1 is NULL" in letters
    assert "not later" in json.dumps(bare.sql('TABLE "beating.dead"'))

    # Queries: one key with more rows than a call takes, rows that come twice, and a call for each outer row.
    series = f"(SELECT timestamp '{START}' + n % 7200 * INTERVAL '1 second' AS ts FROM generate_series(0, 21599) n)"
    assert ask(f"SELECT count FROM hourly_count({series}, ts) ORDER BY ts") == [(10_800,), (10_800,)]
    assert ask("SELECT (SELECT sum(count) FROM hourly_count((SELECT * FROM words WHERE k = g.m), ts)) FROM generate_series(1, 3) g(m) ORDER BY m") == [(6,), (1,), (2,)]
    for statement, reason in [
        ("SELECT * FROM trail(words PARTITION BY k, ts, word)", "is NULL"),
        (f"SELECT * FROM beats((SELECT timestamp '{START}' AS ts), ts, -1)", "do not end"),
        ("SELECT * FROM trail(words)", "PARTITION BY key, time column"),
        ("SELECT * FROM trail(words PARTITION BY k, word)", "must be a timestamp"),
        ("SELECT * FROM beats(words PARTITION BY k, ts, word)", "must be type bigint"),
        ("SELECT * FROM trial(words PARTITION BY k, ts, word)", "does not exist"),
        ("CREATE MATERIALIZED VIEW v AS SELECT * FROM trail(keyed PARTITION BY k, ts, word)", "rows that never change"),
        ("CREATE MATERIALIZED VIEW v AS SELECT * FROM trail(timeless PARTITION BY k, ts, word)", "needs an event time"),
    ]:
        with pytest.raises(Refused) as refusal:
            bare.sql(statement)
        assert reason in refusal.value.body.decode(), statement


def test_large_states_are_kept_and_a_key_fails_alone(node: Single, folder: Path) -> None:
    load(node, folder, "Machines").workers = 1
    node.deploy("""
        CREATE TABLE sizes (k int, ts timestamp, n bigint) WITH (event_time = 'ts', lateness = '0 seconds', partitions = 1);
        CREATE MATERIALIZED VIEW kept WITH (partial = true) AS SELECT * FROM hoard(sizes PARTITION BY k, ts, n);""")
    sizes = {1: 3 << 20, 2: 13, 3: 17 << 20, 4: 5}

    def send(second: int, counts: dict[int, int]) -> list[tuple[int, int]]:
        records = [{"k": k, "ts": time(second), "n": n} for k, n in counts.items()] + [{"k": 0, "ts": time(second + 1), "n": 0}]
        token = node.append("sizes", records)["token"]
        return [(row["k"], row["hoard"]) for row in node.sql(f"SELECT k, hoard FROM kept WHERE k > 0 AND ts = '{time(second)}' ORDER BY k", token)]

    assert send(0, sizes) == [(1, 0), (3, 0), (4, 0)]
    node.command("snapshot", "create")
    node.kill()
    node.start()
    assert send(10, dict.fromkeys(sizes, 1)) == list((sizes | {2: 0}).items())
    [letter] = until("the dead letter", lambda: node.sql('TABLE "kept.dead"'))
    assert "an unlucky state" in json.dumps(letter)
    # The second snapshot has only the keys that have changed.
    node.command("snapshot", "create")
    send(20, {4: 100})
    node.command("snapshot", "create")
    node.kill()
    node.start()
    assert send(30, {4: 1}) == [(4, 100)]


def test_impure_processors_are_named_and_a_trap_suspends_its_view(bare: Bare, folder: Path) -> None:
    load(bare, folder, "Machines").start().sql("""
        CREATE TABLE numbers (ts timestamp, n bigint) WITH (event_time = 'ts', lateness = '0 seconds', partitions = 1);
        CREATE MATERIALIZED VIEW thrown AS SELECT * FROM dice(numbers, ts, n);
        CREATE MATERIALIZED VIEW brittle AS SELECT * FROM fragile(numbers, ts, n)""")
    token = bare.append("numbers", [{"ts": time(n), "n": n} for n in range(14)])["token"]
    assert len(bare.sql("TABLE brittle", token)) == 13
    with pytest.raises(Refused, match="fragile: its process has crashed"):
        bare.sql("SELECT * FROM fragile(numbers, ts, n)")
    [report] = [row for row in bare.sql("VERIFY thrown") if "pure" in json.dumps(row)][:1]
    assert "dice" in json.dumps(report)
    with contextlib.suppress(OSError, Refused, http.client.HTTPException):
        bare.append("numbers", [{"ts": time(14), "n": 14}], "the trap")

    def goes_on() -> bool:
        if bare.process.poll() is not None:
            with contextlib.suppress(RuntimeError):
                bare.start()
        with contextlib.suppress(http.client.HTTPException):
            return len(bare.sql("TABLE thrown", bare.append("numbers", [{"ts": time(14), "n": 14}], "the trap")["token"])) == 14
        return False
    until("the other view", goes_on)
    with pytest.raises(Refused, match="suspended"):
        bare.sql("TABLE brittle")


def test_the_sensor_decoder(bare: Bare, folder: Path) -> None:
    def frame(device: int, *readings: tuple[int, int, int]) -> bytes:
        body = struct.pack(">BHI", 0xA7, device, 1_700_000_000) + b"".join(struct.pack(">BhB", *reading) for reading in readings)
        return body + bytes([sum(body) % 256])

    load(bare, folder, "Fraud", "Sensor").start().sql((plugins.EXAMPLES / "pipeline.sql").read_text())
    frames = [frame(7, (0, 2150, 40), (60, -325, 255)), frame(8), frame(9, (1, 1, 1))[:-1] + b"\0", b"\1"]
    token = bare.append("frames", [{"frame": "\\x" + one.hex()} for one in frames])["token"]
    assert bare.sql("SELECT device_id, extract(epoch FROM taken_at)::bigint AS second, celsius, humidity FROM weather ORDER BY taken_at", token) == [
        {"device_id": 7, "second": 1_700_000_000, "celsius": 21.5, "humidity": 40}, {"device_id": 7, "second": 1_700_000_060, "celsius": -3.25, "humidity": None}]
    until("dead letters", lambda: len(bare.sql('TABLE "weather.dead"')) == 2)
