"""Subscriptions: as server-sent events, in cursors and in COPY."""

import json
import re
import signal
from collections import Counter
from contextlib import ExitStack

import psycopg
import pytest
from users import User

from testbed.events import Ended, Events
from testbed.node import Refused
from testbed.postgres_client import connect
from testbed.support import until

pytestmark = pytest.mark.seconds(10)
SHOP = """CREATE TABLE sales (item text, amount integer) WITH (partitions = 1);
CREATE MATERIALIZED VIEW totals AS SELECT item, sum(amount) AS total FROM sales GROUP BY item;
CREATE MATERIALIZED VIEW items AS SELECT item FROM sales"""


def sell(node, **amounts):
    """Returns once it is committed."""
    token = node.append("sales", [{"item": item, "amount": amount} for item, amount in amounts.items()])["token"]
    until("the sale", lambda: node.sql("SELECT count(*) FROM totals", after=token))


def rows(node, view):
    return Counter(tuple(row.values()) for row in node.sql(f"SELECT * FROM {view}"))


def refusal(node, view, query="", **options):
    with pytest.raises(Refused) as caught:
        Events(node, view, query, **options)
    return caught.value.status, json.loads(caught.value.body)


def end(events):
    with pytest.raises(Ended) as caught:
        while True:
            events.read()
    return caught.value.error


def admin(node, path):
    status, _, body = node.request("POST", f"/admin/v1/{path}")
    if status != 200:
        raise Refused(status, body)
    return json.loads(body)


def test_events_have_the_rows_and_then_each_epoch(bare):
    bare.start().sql(SHOP)
    with Events(bare, "totals") as empty:
        assert empty.answer.getheader("Content-Type") == "text/event-stream"
        assert empty.next() == []
        sell(bare, tea=1, jam=2)
        assert sorted(empty.change()) == [(1, "jam", 2), (1, "tea", 1)]
    with Events(bare, "totals") as totals, Events(bare, "items") as items, Events(bare, "totals", "rows=0") as later:
        assert sorted(totals.next()) == [(1, "jam", 2), (1, "tea", 1)]
        assert (len(items.next()), later.next()) == (2, [])
        sell(bare, tea=4)
        assert totals.change() == later.change() == [(-1, "tea", 1), (1, "tea", 5)]
        assert (later.epoch, totals.epoch) == (totals.epoch, int(bare.request("GET", "/views/totals")[1]["dataprism-epoch"]))
        bare.append("sales", [{"item": "a\nb", "amount": 1}] * 3)
        assert items.change() == [(1, "tea")]
        assert sum(diff for diff, item in items.change() if item == "a\nb") == 3
        assert totals.change() == [(1, "a\nb", 3)]

    assert refusal(bare, "nothing")[0] == refusal(bare, "sales")[0] == 404
    for query in ("budget=much", "rows=2", "limit=1", "after=f1", f"after={totals.token[:-1]}", "key=a&key=b", "where=nothing"):
        assert refusal(bare, "totals", query)[0] == 400, query
    assert refusal(bare, "totals", f"after={items.token}")[1]["code"] == "72000"
    assert bare.request("HEAD", "/views/totals/changes")[0] == 200
    with pytest.raises(Refused, match="must be the last statement"):
        bare.sql("SUBSCRIBE TO totals; SELECT 1")

    bare.sql("CREATE TABLE documents (body json); CREATE MATERIALIZED VIEW bodies AS SELECT body::text::json AS body FROM documents")
    with Events(bare, "bodies") as bodies, Events(bare, "totals") as totals:
        bare.sql("INSERT INTO documents VALUES (E'[1,\\n\\r2]')")
        assert bodies.change() == [(1, [1, 2])]
        bare.sql("DROP MATERIALIZED VIEW bodies")
        assert end(bodies) == {"code": "not_found", "message": '"bodies" was dropped'}
        bare.process.send_signal(signal.SIGTERM)
        error = end(totals)
        assert "stopping" in error["message"] and totals.token in error["hint"]
    assert bare.stop() == 0


def test_many_subscribers_that_join_while_records_come_all_have_the_view(bare):
    bare.start().sql(SHOP)
    with ExitStack() as stack:
        subscribers = []
        for number in range(40):
            bare.append("sales", [{"item": f"item {number % 7}", "amount": number + 1}])
            subscribers.append(stack.enter_context(Events(bare, "totals")))
        sell(bare, last=1)
        for events in subscribers:
            while ("last", 1) not in events.rows:
                events.next()
                assert min(events.rows.values(), default=1) == 1
            assert events.rows == rows(bare, "totals")
        assert bare.sql("SELECT name, subscribers, most_waiting FROM dataprism.subscriptions") == [
            {"name": "totals", "subscribers": 40, "most_waiting": 0}]
        assert b"dataprism_subscribers 40\n" in bare.request("GET", "/metrics")[2]
    until("the node to notice that they have gone", lambda: sell(bare, last=1) or not bare.sql("TABLE dataprism.subscriptions"))


def test_large_start_and_large_change(db, bare):
    bare.sql(SHOP)
    sell(bare, **{f"an item with the number {number}": number for number in range(12_000)})
    with Events(bare, "totals") as events, db.transaction():
        db.execute("DECLARE changes CURSOR FOR SUBSCRIBE totals")
        assert len(events.next()) == 12_000
        sell(bare, **{f"an item with the number {number}": 1 for number in range(9_000)})
        assert [change[0] for change in events.change()] == [-1] * 9_000 + [1] * 9_000
        folded, tokens = Counter(), []
        while events.token not in tokens:
            for _, diff, token, *row in db.execute("FETCH 5000 FROM changes"):
                folded[tuple(row)] += diff
                tokens += [token] * bool(token)
        assert +folded == events.rows == rows(bare, "totals") and len(tokens) == 2


def test_quick_resume_needs_neither_a_snapshot_nor_the_log(bare):
    bare.start().sql(SHOP)
    with Events(bare, "totals") as events:
        tokens = []
        for amount in (1, 2):
            sell(bare, tea=amount)
            events.change()
            tokens.append(events.token)
    sell(bare, tea=3)
    sell(bare, jam=1)
    for _ in range(4):
        admin(bare, "snapshots/create")
    admin(bare, "topics/sales/trim?partition=0&below=4")
    for token, total in zip(tokens, (1, 3), strict=True):
        with Events(bare, "totals", token=token) as again:
            assert sorted(again.next()) == [(-1, "tea", total), (1, "jam", 1), (1, "tea", 6)]


def test_token_resumes_after_a_pause_and_gets_a_reset_after_a_kill(bare):
    bare.start().sql(SHOP)
    sell(bare, tea=1, jam=2)
    with Events(bare, "totals") as events:
        events.next()
    first = events.token

    def resumed(token):
        with Events(bare, "totals", f"after={token}") as again:
            return sorted(again.next()), again.token

    assert resumed(first)[0] == []
    sell(bare, tea=1)
    sell(bare, tea=1, bun=7)
    admin(bare, "snapshots/create")
    sell(bare, bun=1)
    missed, second = resumed(first)
    assert missed == [(-1, "tea", 1), (1, "bun", 8), (1, "tea", 3)]
    bare.kill()
    assert bare.start() and resumed(second)[0] == []
    sell(bare, jam=1)
    bare.kill()
    sell(bare.start(), jam=1)
    status, error = refusal(bare, "totals", token=second)
    assert (status, error["code"]) == (422, "72000") and "without a token" in error["hint"]
    # The header counts before the parameter, as a browser needs it.
    with Events(bare, "totals", "after=nonsense&reset=true", token=first, rows=events.rows) as events:
        events.next()
        sell(bare, egg=1)
        assert events.change() == [(1, "egg", 1)]
        assert (events.resets, events.rows) == (1, rows(bare, "totals"))


@pytest.mark.seconds(30)
def test_subscribers_go_on_when_a_node_dies_and_resume_on_another(cluster):
    a, b, c = cluster.start(3)
    a.sql(SHOP)
    sell(a, **{f"item {number}": number for number in range(20)})
    until("the view on all nodes", lambda: all(len(rows(member, "totals")) == 20 for member in (b, c)))
    with Events(a, "totals") as lost, Events(b, "totals") as kept:
        for events in (lost, kept):
            assert len(events.next()) == 20
        for number in range(5):
            a.append("sales", [{"item": f"item {number}", "amount": 100}])
        a.kill()
        until("a sale", lambda: b.append("sales", [{"item": "last", "amount": 1}], key="last"))
        cluster.settle()
        with Events(c, "totals", "reset=true", token=lost.token, rows=lost.rows) as moved:
            for events in (kept, moved):
                while ("last", 1) not in events.rows:
                    events.next()
                assert events.rows == rows(b, "totals") and ("item 4", 104) in events.rows


def test_slow_reader_gets_merged_epochs_and_past_its_budget_an_error(db, bare):
    bare.sql(SHOP)
    with db.transaction():
        db.execute("DECLARE patient CURSOR FOR SUBSCRIBE TO totals")
        db.execute("DECLARE small CURSOR FOR SUBSCRIBE TO items WITH (budget = '16KB')")
        assert [row[1] for row in db.execute("FETCH ALL patient")] == [0]
        token = db.execute("FETCH ALL small").fetchone()[2]
        with Events(bare, "totals") as quick:
            quick.next()
            for _ in range(70):
                bare.append("sales", [{"item": "tea", "amount": 1}])
                quick.change()
        got = []
        while (1, "tea", 70) not in got:
            got += [(diff, item, total) for _, diff, _, item, total in db.execute("FETCH ALL patient") if diff]
        assert got[0] == (1, "tea", 64) and len(got) == 1 + 2 * 6

        with Events(bare, "items", "rows=0") as quick:
            for amounts in ({f"item {number}": 1 for number in range(5000)}, {"jam": 1}):
                sell(bare, **amounts)
                quick.change()
        with pytest.raises(psycopg.errors.ProgramLimitExceeded, match="too slow") as caught, db.transaction():
            while True:
                token = next((row[2] for row in db.execute("FETCH ALL small").fetchall()[::-1] if row[2]), token)
        assert token in caught.value.diag.message_hint
    with Events(bare, "items", token=token) as events:
        events.next()
        assert ("item 4999",) in events.rows and ("jam",) in events.rows


def test_readers_that_are_equally_slow_share_what_waits_for_them(db, bare):
    db.execute("CREATE TABLE t (id int PRIMARY KEY, text text); INSERT INTO t SELECT i, '' FROM generate_series(1, 100) AS i")
    with ExitStack() as held:
        readers = [held.enter_context(connect(bare, autocommit=False)) for _ in range(40)]
        for reader in readers:
            reader.execute("DECLARE c CURSOR FOR SUBSCRIBE TO t WITH (rows = false); FETCH ALL c")
        # Together, these two changes have more than 1 MiB. Their net change has 500 KB.
        for letter in "ab":
            db.execute("UPDATE t SET text = repeat(%s, 5000)", [letter])
        with Events(bare, "t") as quick:
            quick.next()
        until("the merge", lambda: 0 < db.execute("SELECT most_waiting FROM dataprism.subscriptions").fetchone()[0] < 1 << 19)
        for reader in readers:
            assert reader.execute("FETCH 1 c").fetchone()[1] == -1
        kept = re.search(rb'memory_kept_bytes{kind="answers"} (\d+)', bare.request("GET", "/metrics")[2])
        assert int(kept[1]) < 10 * 500_000
        for reader in readers[:2]:
            assert Counter((diff, text) for _, diff, _, _, text in reader.execute("FETCH ALL c")) == {(-1, ""): 99, (1, "b" * 5000): 100, (0, None): 1}


def test_clients_that_are_stuck_in_a_large_event_share_its_text(bare):
    def kept():
        return int(re.search(rb'memory_kept_bytes{kind="answers"} (\d+)', bare.request("GET", "/metrics")[2])[1])

    bare.start().sql("CREATE TABLE t (id int PRIMARY KEY, text text) WITH (partitions = 1)")
    with ExitStack() as held:
        slow = [held.enter_context(Events(bare, "t", window=4096)) for _ in range(40)]
        for client in slow:
            client.next()
        bare.sql("INSERT INTO t SELECT i, repeat('x', 3000) FROM generate_series(1, 2000) AS i")
        until("rows that wait", lambda: kept() > 1_000_000)
        for client in slow[:2]:
            while len(client.rows) < 2000:
                client.next()
        assert kept() < 5 * 6_000_000


def test_client_that_reads_no_events_holds_up_nobody_and_catches_up(bare):
    bare.start().sql(SHOP + "; CREATE MATERIALIZED VIEW wide AS SELECT sum(amount) AS total, repeat('x', 200000) AS pad FROM sales")
    with Events(bare, "wide", window=4096) as slow, Events(bare, "totals") as quick:
        for _ in range(40):
            bare.append("sales", [{"item": "tea", "amount": 1}])
            quick.change()
        count = 0
        while [row[0] for row in slow.rows] != [40]:
            count += bool(slow.next())
            assert list(slow.rows.values()) == [1]
        assert count < 40


def test_cursors_and_copy(db, bare):
    bare.sql(SHOP)
    sell(bare, tea=1)
    with db.transaction(), db.cursor("changes") as cursor:
        cursor.execute("SUBSCRIBE TO totals AFTER %s", [None])
        assert [column.name for column in cursor.description] == ["_epoch", "_diff", "_token", "item", "total"]
        row, closing = cursor.fetchmany(100)
        assert (row[1:], closing[0], closing[1], closing[3:]) == ((1, None, "tea", 1), row[0], 0, (None, None))
        sell(bare, tea=2)
        assert [(diff, total) for _, diff, _, _, total in cursor.fetchmany(100)] == [(-1, 1), (1, 3), (0, None)]

    with connect(bare) as other, pytest.raises(psycopg.errors.QueryCanceled), \
            other.cursor().copy(f"COPY (SUBSCRIBE totals AFTER '{closing[2]}') TO STDOUT") as copy:
        assert [copy.read_row()[1::3] for _ in range(3)] == [("-1", "1"), ("1", "3"), ("0", None)]
        sell(bare, jam=5)
        assert copy.read_row()[1:] == ("1", None, "jam", "5")
        other.cancel()
        list(copy)

    db.execute("SET statement_timeout = '5s'")
    stream = db.cursor().stream("SUBSCRIBE TO totals WITH (rows = false)")
    assert next(stream)[1] == 0
    bare.sql("SELECT pg_sleep(5.2)")
    bare.sql("DROP MATERIALIZED VIEW totals")
    with pytest.raises(psycopg.errors.UndefinedTable, match='"totals" was dropped'):
        list(stream)

    db.execute("RESET statement_timeout; CREATE VIEW plain AS SELECT 1 AS one")
    for text, code in {"SUBSCRIBE TO totals": "42P01", "SUBSCRIBE TO sales": "42809", "SUBSCRIBE TO plain": "42809",
                       "SUBSCRIBE TO (TABLE sales.dead)": "0A000", "SUBSCRIBE TO items AFTER 'x'": "22023", "SUBSCRIBE": "42601",
                       "SUBSCRIBE TO items WITH (rows = 7)": "22023", "SET as_of = 1; SUBSCRIBE TO items": "25006"}.items():
        with pytest.raises(psycopg.Error) as caught:
            db.execute(text)
        assert caught.value.sqlstate == code, text


def test_table_with_a_key(bare):
    bare.start().sql("CREATE TABLE prices (item text PRIMARY KEY, price integer); INSERT INTO prices VALUES ('tea', 1), ('jam', 2)")
    with Events(bare, "prices") as events:
        while len(events.rows) < 2:
            events.next()
        token = events.token
        bare.append("prices", [{"item": "tea", "price": 3}, {"item": "jam", "price": 2}])
        assert events.change() == [(-1, "tea", 1), (1, "tea", 3)]
        bare.append("prices", [{"item": "jam", "_deleted": True}])
        assert events.change() == [(-1, "jam", 2)]
    with Events(bare, "prices", token=token) as events:
        assert sorted(events.next()) == [(-1, "jam", 2), (-1, "tea", 1), (1, "tea", 3)]


def test_suspended_view_ends_its_subscription_until_it_is_resumed(bare):
    bare.start().sql(SHOP)
    with Events(bare, "items") as events:
        events.next()
        bare.sql("ALTER MATERIALIZED VIEW items SET (memory = '1KB')")

        def is_suspended():
            bare.append("sales", [{"item": f"item {number}", "amount": 1} for number in range(500)])
            return json.loads(bare.request("GET", "/status")[2])["views"]["items"].get("failure")

        until("the suspension", is_suspended)
        assert "is suspended" in end(events)["message"]
    assert "is suspended" in refusal(bare, "items", token=events.token)[1]["message"]
    bare.sql("ALTER MATERIALIZED VIEW items RESET (memory); ALTER MATERIALIZED VIEW items RESUME")
    sell(bare, last=1)
    with Events(bare, "items", "reset=true", token=events.token, rows=events.rows) as again:
        again.next()
        assert again.rows == rows(bare, "items")


def test_rights_hold_for_as_long_as_a_subscription_lasts(bare):
    bare.start().sql(SHOP)
    with Events(bare, "totals") as anonymous:
        anonymous.next()
        bare.sql("CREATE USER ada")
        assert "asks for a log-in" in end(anonymous)["message"]
    assert refusal(bare, "totals")[0] == 401
    keeper = User.keeper(bare)
    bare.token = keeper.sql("CREATE TOKEN FOR ada")[0]["token"]
    assert refusal(bare, "totals")[0] == 403
    keeper.sql("CREATE TABLE secrets (a integer); INSERT INTO secrets VALUES (1); GRANT SELECT ON totals, items TO ada")
    with Events(bare, "totals") as totals, Events(bare, "items") as items:
        keeper.append("sales", [{"item": "tea", "amount": 1}])
        assert totals.change() == [(1, "tea", 1)] and "secrets" not in totals.token
        keeper.sql("REVOKE SELECT ON totals FROM ada; INSERT INTO sales VALUES ('jam', 2)")
        assert end(totals)["code"] == "42501" and list(totals.rows) == [("tea", 1)]
        assert items.change() + items.change() == [(1, "tea"), (1, "jam")]
        keeper.sql("DROP USER ada")
        assert "revoked" in end(items)["message"]


@pytest.mark.parametrize("query", [
    "SELECT item, total % 2 AS odd FROM totals WHERE total > 2",
    "SELECT count(*), max(a.total) FROM totals a JOIN items USING (item)",
    "SELECT item FROM totals ORDER BY total DESC, item LIMIT 2",
])
def test_a_query_is_followed_and_resumed(db, bare, query):
    bare.sql(SHOP)
    sell(bare, tea=1, jam=3)
    folded, start = Counter(), ""
    for amounts in ({"tea": 4}, {"jam": 2, "oat": 9}), ({"oat": -8}, {"rye": 7}):
        with db.transaction():
            db.execute(f"DECLARE c CURSOR FOR SUBSCRIBE ({query}) AFTER '{start}'")
            for own in amounts:
                sell(bare, **own)
                wanted = Counter(tuple(row.values()) for row in bare.sql(query))
                while +folded != wanted:
                    for _, diff, token, *row in db.execute("FETCH ALL c"):
                        folded[tuple(row)] += diff
                        start = token or start
        sell(bare, bran=5)
    assert min(folded.values()) >= 0
