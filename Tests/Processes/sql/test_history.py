"""Earlier rows: as_of, and the epoch that a transaction pins. The oracle is what the node answered at the time."""

import json
import time
from datetime import UTC, datetime
from urllib.parse import quote

import psycopg
import pytest

from testbed.node import Refused
from testbed.postgres_client import connect
from testbed.support import until

pytestmark = pytest.mark.seconds(10)
SHOP = """CREATE TABLE sales (item text, amount integer) WITH (partitions = 1);
CREATE TABLE prices (item text PRIMARY KEY, price integer) WITH (partitions = 1);
CREATE MATERIALIZED VIEW totals AS SELECT item, sum(amount) AS total FROM sales GROUP BY item;
CREATE MATERIALIZED VIEW best AS SELECT item, total * price AS worth FROM totals JOIN prices USING (item) ORDER BY 2 DESC, 1 LIMIT 2"""
EVERYTHING = """SELECT 'totals' AS kind, * FROM totals UNION ALL SELECT 'best', * FROM best
UNION ALL SELECT 'sales', * FROM sales UNION ALL SELECT 'prices', * FROM prices ORDER BY 1, 2, 3"""


def ask(node, text, query=""):
    """The rows, and their epoch."""
    status, headers, body = node.request("POST", f"/sql?{query}", text.encode(), timeout=120)
    if status != 200:
        raise Refused(status, body)
    return [tuple(json.loads(line).values()) for line in body.splitlines()], headers.get("dataprism-epoch")


def refusal(node, text, query):
    with pytest.raises(Refused) as caught:
        ask(node, text, query)
    error = json.loads(caught.value.body)
    return caught.value.status, error["code"], error["message"]


def admin(node, path):
    status, _, body = node.request("POST", f"/admin/v1/{path}", timeout=120)
    if status != 200:
        raise Refused(status, body)
    return json.loads(body)


def trade(node, number):
    """Changes all relations. Returns their rows afterwards, the epoch, and the time."""
    tokens = [node.append("sales", [{"item": f"item {number % 3}", "amount": number + 1}])["token"],
              node.append("prices", [{"item": f"item {number % 3}", "price": 10 - number}])["token"]]
    rows, epoch = until("the trade", lambda: ask(node, EVERYTHING, "&".join(f"after={token}" for token in tokens)))
    return rows, epoch, datetime.now(UTC).isoformat()


def test_as_of_gives_what_was_answered_then_until_records_are_deleted(bare):
    bare.start().sql(SHOP)
    before, answers = datetime.now(UTC).isoformat(), []
    for number in range(12):
        answers.append(trade(bare, number))
        if number in (3, 7):
            admin(bare, "snapshots/create")

    def check(chosen):
        for rows, epoch, moment in chosen:
            assert ask(bare, EVERYTHING, f"as_of={epoch}") == (rows, epoch)
            assert ask(bare, EVERYTHING, f"as_of={quote(moment)}") == (rows, None)

    check(answers[::2])
    assert ask(bare, EVERYTHING, f"as_of={before}")[0] == ask(bare, EVERYTHING, "as_of=-1+hour")[0] == []
    assert ask(bare, "TABLE totals", "as_of=1+hour+ago")[0] == []
    assert ask(bare, "SELECT now(), count(*) FROM totals", "as_of=2020-01-01+06:30:00+02:00")[0] == [("2020-01-01 04:30:00+00", 0)]
    status, _, body = bare.request("GET", f"/views/totals?key=item+0&as_of={answers[0][1]}")
    assert (status, json.loads(body)) == (200, {"item": "item 0", "total": 1})
    assert ask(bare, "SELECT total FROM totals WHERE item = 'item 0'", f"as_of={answers[3][1]}")[0] == [(5,)]
    bare.sql("CREATE MATERIALIZED VIEW later AS SELECT count(*) AS n FROM sales")
    assert ask(bare, "TABLE later", f"as_of={answers[4][1]}")[0] == [(5,)]
    assert refusal(bare, "TABLE totals", "as_of=99999")[:2] == refusal(bare, "TABLE totals", "as_of=2999-01-01")[:2] == (400, "22023")
    for text in ("soon", "0", "-1", "infinity", ""):
        assert refusal(bare, "TABLE totals", f"as_of={text}")[:2] == (400, "as_of")
    assert refusal(bare, "TABLE sales.dead", f"as_of={quote(before)}")[:2] == (422, "72000")

    bare.kill()
    bare.start()
    check(answers[1::4])

    for _ in range(4):
        admin(bare, "snapshots/create")
    admin(bare, "topics/sales/trim?partition=0&below=10")
    kept = trade(bare, 12)
    trade(bare, 13)
    assert ask(bare, "TABLE totals ORDER BY 1", f"as_of={kept[1]}")[0] == [row[1:] for row in kept[0] if row[0] == "totals"]
    for point in (answers[0][1], quote(answers[0][2])):
        for relation in ("totals", "sales"):
            status, code, message = refusal(bare, f"TABLE {relation}", f"as_of={point}")
            assert (status, code) == (422, "72000") and '"sales"' in message and "deleted" in message


def test_views_of_the_clock_and_of_a_generator_are_as_they_were(bare):
    bare.start().sql("""CREATE TABLE visits (at timestamptz);
        CREATE MATERIALIZED VIEW recent AS SELECT count(*) AS n FROM visits WHERE at > now() - interval '1 hour';
        CREATE SOURCE bids WITH (connector = 'generator', kind = 'bid', rate = 20);
        CREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM bids""")
    bare.sql("INSERT INTO visits VALUES (now() - interval '59 minutes 57 seconds'), (now())")
    seen = {}

    def has_expired():
        rows, epoch = ask(bare, "SELECT recent.n, counted.n AS m FROM recent, counted")
        seen[rows[0][0]] = (rows, epoch)
        return rows[0][0] == 1 and rows[0][1] > 0

    until("a visit to expire", has_expired)
    # The ticks of those epochs are deleted, and so is what the shards had.
    for _ in range(15):
        bare.sql("SELECT now()")
    bare.kill()
    bare.start()
    for rows, epoch in seen.values():
        assert ask(bare, "SELECT recent.n, counted.n AS m FROM recent, counted", f"as_of={epoch}")[0] == rows
    moment = datetime.now(UTC)
    (visits, bids, now), = ask(bare, "SELECT recent.n, counted.n AS m, now() FROM recent, counted", f"as_of={quote(moment.isoformat())}")[0]
    assert (visits, datetime.fromisoformat(now)) == (1, moment) and bids >= seen[1][0][0][1]


def test_closed_windows_are_as_they_were_between_a_snapshot_and_a_restart(node):
    node.deploy("""CREATE TABLE beats (at timestamp, n integer) WITH (event_time = 'at', lateness = '0 seconds', partitions = 1);
        CREATE MATERIALIZED VIEW closed AS SELECT window_start, sum(n) AS n FROM TUMBLE(beats, at, INTERVAL '1 minute')
        GROUP BY window_start, window_end EMIT ON WINDOW CLOSE""")
    answers = []
    for number in range(8):
        token = node.append("beats", [{"at": f"2020-01-01 00:{number // 2:02}:{10 + number}", "n": number}])["token"]
        answers.append(ask(node, "TABLE closed ORDER BY 1", f"after={token}"))
        if number == 2:
            admin(node, "snapshots/create")
    assert [len(rows) for rows, _ in answers] == [0, 0, 1, 1, 2, 2, 3, 3]
    node.kill()
    node.workers = 3
    node.start()
    assert [ask(node, "TABLE closed ORDER BY 1", f"as_of={epoch}") for _, epoch in answers] == answers


def test_as_of_in_a_session(db, bare):
    bare.sql(SHOP)
    rows, epoch, moment = trade(bare, 0)
    newest = trade(bare, 3)[0]

    def total():
        return db.execute("SELECT total FROM totals WHERE item = %s", ["item 0"], prepare=True).fetchone()[0]

    assert total() == 5
    db.execute(f"SET as_of = {epoch}")
    assert (db.execute(EVERYTHING).fetchall(), total(), db.execute("SHOW as_of").fetchone()) == (rows, 1, (epoch,))
    for text in ("INSERT INTO sales VALUES ('x', 1)", "UPDATE prices SET price = 0", "DELETE FROM prices", "TRUNCATE prices"):
        with pytest.raises(psycopg.errors.ReadOnlySqlTransaction, match="as_of"):
            db.execute(text)
    db.execute("RESET as_of; SET TimeZone = 'Asia/Tokyo'")
    local = datetime.fromisoformat(moment).astimezone(db.info.timezone).replace(tzinfo=None)
    with db.transaction():
        db.execute(f"SET LOCAL as_of = '{local}'")
        assert db.execute(EVERYTHING).fetchall() == rows
    assert db.execute(EVERYTHING).fetchall() == newest
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        db.execute("SET as_of = 'some day'")


@pytest.mark.parametrize("server", ["dataprism", "postgres"])
def test_repeatable_read_is_as_in_postgresql(server, request):
    if server == "postgres":
        url = request.getfixturevalue("postgres")
        first, second = (psycopg.connect(url, autocommit=True) for _ in range(2))
    else:
        first, second = request.getfixturevalue("db"), connect(request.getfixturevalue("bare"))
    first.execute("CREATE TABLE accounts (id integer PRIMARY KEY, balance integer); CREATE TABLE notes (n integer)")
    first.execute("INSERT INTO accounts VALUES (1, 100)")

    def state():
        return (first.execute("SELECT balance FROM accounts WHERE id = %s", [1], prepare=True).fetchone()[0],
                first.execute("SELECT count(*) FROM notes").fetchone()[0])

    def change():
        second.execute("UPDATE accounts SET balance = balance + 1; INSERT INTO notes VALUES (1)")

    for level in ("READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"):
        first.execute(f"BEGIN ISOLATION LEVEL {level}")
        change()
        began = state()
        assert began == (second.execute("SELECT balance FROM accounts").fetchone()[0], began[0] - 100)
        change()
        change()
        assert (state() == began) == (level != "READ COMMITTED")
        first.execute("COMMIT")
        assert state() == (began[0] + 2, began[1] + 2)

    first.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    balance = state()[0]
    change()
    with pytest.raises(psycopg.errors.SerializationFailure):
        first.execute("UPDATE accounts SET balance = %s", [balance + 10])
    first.execute("ROLLBACK; BEGIN ISOLATION LEVEL REPEATABLE READ")
    balance, notes = state()
    second.execute("INSERT INTO notes VALUES (2)")
    first.execute("UPDATE accounts SET balance = %s", [balance + 10])
    first.execute("INSERT INTO notes VALUES (3)")
    assert state() == (balance + 10, notes + 1)
    first.execute("COMMIT")
    assert state() == (balance + 10, notes + 2)
    first.close()
    second.close()


@pytest.mark.seconds(40)
def test_pinned_epoch_outlasts_the_shards_its_snapshot_and_a_node(cluster):
    a, b, c = cluster.start(3)
    a.sql(SHOP)
    trade(a, 0)
    until("a snapshot", lambda: admin(a, "snapshots/create"))
    rows = trade(a, 1)[0]
    with connect(a) as first, connect(b) as second:
        for connection in (first, second):
            until("the rows", lambda: connection.execute(EVERYTHING).fetchall() == rows)
            connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        trade(a, 2)
        began = time.monotonic()
        until("shards to forget the epoch", lambda: time.monotonic() - began > 11 and trade(a, 3))
        for _ in range(4):
            admin(a, "snapshots/create")
        with pytest.raises(Refused, match="a transaction still reads"):
            admin(a, "topics/prices/trim?partition=0&below=3")
        assert first.execute(EVERYTHING).fetchall() == second.execute(EVERYTHING).fetchall() == rows
        c.kill()
        cluster.settle()
        for connection in (first, second):
            assert connection.execute("TABLE totals ORDER BY 1").fetchall() == [row[1:] for row in rows if row[0] == "totals"]
            connection.execute("COMMIT")
            assert connection.execute(EVERYTHING).fetchall() != rows
        until("the records to be deleted", lambda: admin(a, "topics/prices/trim?partition=0&below=3"))
