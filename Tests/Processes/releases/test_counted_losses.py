"""A loss says how many rows go, from which views and targets, and it can be undone. The targets are tables of PostgreSQL."""

from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest
from mirrors import alert, blocked, step
from test_sharing import forget, rows
from users import User

from testbed.clock import Clock
from testbed.databases import Database, capture, database
from testbed.node import Refused
from testbed.postgres_client import connect
from testbed.support import Bare, until

pytestmark = pytest.mark.seconds(8)
TABLE = "CREATE TABLE t (id int, amount {}) WITH (partitions = 1);"
VIEW = "MATERIALIZED VIEW sums AS SELECT id % 7 AS slot, sum(amount) AS total FROM t {} GROUP BY 1"
READERS = """CREATE MATERIALIZED VIEW slots AS SELECT count(*) FROM sums; CREATE VIEW low AS SELECT * FROM sums WHERE slot < 3;
    CREATE SINK out FROM low WITH (connection = 'shop', table = 'out');"""
AMOUNTS = {id: 2**40 if id in (2, 4, 9) else id for id in range(1, 11)}


def project(kind: str = "bigint", condition: str = "") -> str:
    return f"{TABLE.format(kind)} CREATE {VIEW.format(condition)}; {READERS}"


def sums(ids: list[int] | range) -> list[tuple[int, int]]:
    return [(slot, sum(AMOUNTS[id] for id in ids if id % 7 == slot)) for slot in sorted({id % 7 for id in ids})]


def written(shop: Database, wanted: list[tuple[int, int]]) -> None:
    until("the target's rows", lambda: shop("SELECT to_regclass('out')")[0][0] and shop("TABLE out ORDER BY 1") == [row for row in wanted if row[0] < 3])


@pytest.fixture
def clock(bare: Bare, folder: Path) -> Clock:
    clock = Clock(folder)
    bare.environment = {**bare.environment, **clock.environment}
    return clock


@pytest.fixture
def shop(bare: Bare, clock: Clock) -> Iterator[Database]:
    with database("postgres") as own:
        own.name_in(bare.start())
        yield own


@pytest.fixture
def pipeline(bare: Bare, shop: Database) -> None:
    assert step(bare, "apply", project(), accept="sink:out")[0] == 200
    bare.sql("FINISH RELEASE")
    bare.append("t", [{"id": id, "amount": amount} for id, amount in AMOUNTS.items()])
    written(shop, sums(range(1, 11)))


def staged(node: Bare, text: str) -> dict[str, str]:
    """The blocked effects, once both versions are built."""
    return blocked(step(node, "apply", text)[1])


def outlast_a_statement(node: Bare, clock: Clock) -> None:
    """Lets so much time pass that the old versions of an ordinary statement are gone."""
    node.sql("CREATE TABLE other (id int)")
    node.sql("ALTER TABLE other ALTER id TYPE bigint")
    clock.shift(600)
    node.kill()
    node.start()
    until("the end of a later release", lambda: len(node.sql("SELECT schema FROM dataprism.relations WHERE name = 'other'")) == 1, 30)


def test_lost_history_is_counted(bare: Bare, pipeline: None) -> None:
    forget(bare, t=8)
    changed = project(condition="WHERE id > 0")
    assert 'at most 7 from "sums", at most 3 from the target of sink "out". A staged release' in blocked(step(bare, "plan", changed)[1])["history:sums"]
    # The ids 9 and 10 are left. They are in the slots 2 and 3, which have other sums without the ids 2 and 3.
    effects = staged(bare, changed)
    assert '5 of 7 from "sums" (and 2 with other values), 2 of 3 from the target of sink "out" (and 1 with other values)' in effects["history:sums"]
    assert 'from "slots"' in effects["history:slots"]


def test_refused_rows_are_counted_in_views_and_targets(bare: Bare, pipeline: None) -> None:
    assert 'at most 7 from "sums", at most 1 from "slots", at most 3 from the target' in blocked(step(bare, "plan", project("int"))[1])["rows:t"]
    # The slots 2 and 4 have only ids whose amounts do not fit.
    text = staged(bare, project("int"))["rows:t"]
    assert "would lose 3 of them" in text and '2 of 7 from "sums",' in text and '1 of 3 from the target of sink "out"' in text


def test_drops_and_a_shorter_retention_are_counted(bare: Bare, clock: Clock, pipeline: None) -> None:
    assert '10 of 10 from "t", 7 of 7 from "sums", 1 of 1 from "slots"\n' in blocked(step(bare, "plan", "CREATE TABLE u (other text)")[1])["drop:t"]
    column = blocked(step(bare, "plan", "CREATE TABLE t (id int) WITH (partitions = 1)")[1])["drop:t.amount"]
    assert '10 rows have a value in it. Rows that would be lost: 7 of 7 from "sums"' in column
    clock.shift(7200)
    bare.sql("INSERT INTO t VALUES (11, 11)")
    shorter = project().replace("partitions = 1", "partitions = 1, retention = '1 hour'")
    assert '10 of 11 from "t". Views and the targets of sinks keep their rows' in blocked(step(bare, "plan", shorter)[1])["retention:t"]


def test_a_shorter_retention_deletes_nothing_while_it_can_be_rolled_back(bare: Bare) -> None:
    def text(retention: str) -> str:
        return f"CREATE TABLE t (id int) WITH (partitions = 1{retention}); CREATE TABLE brief (id int) WITH (retention = '1 second')"

    def expires(table: str) -> None:
        until(f"the retention of {table}", lambda: bare.request("POST", "/admin/v1/snapshots/create") and not bare.sql(f"TABLE {table}"))

    bare.start()
    assert step(bare, "apply", text(""))[0] == 200
    bare.sql("INSERT INTO t VALUES (1)")
    assert step(bare, "apply", text(", retention = '1 second'"), accept="retention:t")[0] == 200
    for _ in range(2):
        bare.sql("INSERT INTO brief VALUES (1)")
        expires("brief")
    assert bare.sql("TABLE t") == [{"id": 1}]
    bare.sql("FINISH RELEASE")
    expires("t")


def test_a_count_tells_nothing_of_a_view_that_the_client_may_not_read(bare: Bare) -> None:
    bare.start().sql("CREATE USER ada")
    admin = User.keeper(bare)
    admin.sql("GRANT CREATE ON SCHEMA public TO ada")
    ada = admin.token("FOR ada")
    ada.sql("CREATE TABLE t (id int)")
    ada.sql("INSERT INTO t VALUES (NULL), (1)")
    admin.sql("CREATE MATERIALIZED VIEW secret AS SELECT id FROM t")
    with pytest.raises(Refused) as refusal:
        ada.sql("APPLY RELEASE 'CREATE TABLE t (id int NOT NULL)'")
    assert b"relations that you may not read" in refusal.value.body and b"secret" not in refusal.value.body


@pytest.mark.parametrize("form", ["{}", "BEGIN; {}; COMMIT"], ids=["alone", "transaction"])
def test_the_loss_of_a_statement_can_be_undone_for_an_hour(bare: Bare, clock: Clock, shop: Database, pipeline: None, form: str) -> None:
    forget(bare, t=8)
    db = connect(bare)
    statement = form.format(f"CREATE OR REPLACE {VIEW.format('WHERE id > 0')}")
    with pytest.raises(psycopg.Error, match='at most 7 from "sums", at most 3 from the target'):
        db.execute(statement)
    db.execute("ROLLBACK; SET accept = 'history:sums,history:slots'")
    db.execute(statement)
    number = bare.sql("SELECT max(number) AS number FROM dataprism.releases")[0]["number"]
    written(shop, sums([9, 10]))
    outlast_a_statement(bare, clock)
    bare.sql(f"ROLLBACK RELEASE {number}")
    assert rows(connect(bare), "sums") == sums(range(1, 11))
    written(shop, sums(range(1, 11)))


def test_the_loss_of_a_source_can_be_undone_after_accept(bare: Bare, clock: Clock, shop: Database) -> None:
    shop("CREATE TABLE t (id int, amount bigint)", f"INSERT INTO t VALUES {', '.join(map(str, AMOUNTS.items()))}")
    capture(bare, "t", partitions="1", inserts_only="true")
    bare.sql(f"CREATE {VIEW.format('')}; {READERS}")
    written(shop, sums(range(1, 11)))
    forget(bare, t=bare.sql("SELECT max(_offset) + 1 AS n FROM t")[0]["n"])
    shop("ALTER TABLE t ALTER id TYPE bigint")
    until("an alert with the counts", lambda: 'at most 7 from "sums", at most 3 from the target of sink "out"' in alert(bare, "t"))
    notice = str(bare.sql("ALTER SOURCE t ACCEPT 'history:sums,history:slots'"))
    written(shop, [])
    number = max(row["number"] for row in bare.sql("SHOW RELEASES") if row["state"] == "switched")
    assert f"ROLLBACK RELEASE {number}" in notice
    outlast_a_statement(bare, clock)
    bare.sql(f"ROLLBACK RELEASE {number}")
    written(shop, sums(range(1, 11)))
    until("the alert again", lambda: alert(bare, "t"))


def test_a_change_from_now_on_can_be_undone_for_an_hour(bare: Bare, clock: Clock) -> None:
    db = connect(bare.start())
    db.execute(f"{TABLE.format('int')} CREATE {VIEW.format('')}; INSERT INTO t VALUES (1, 1)")
    forget(bare, t=1)
    for statement in ("SET accept = 'from-now:sums'", f"CREATE OR REPLACE {VIEW.format('WHERE id < 0')}", "INSERT INTO t VALUES (1, 10)"):
        db.execute(statement)
    assert rows(db, "sums") == [(1, 1)]
    outlast_a_statement(bare, clock)
    bare.sql("ROLLBACK RELEASE 1")
    assert rows(connect(bare), "sums") == [(1, 11)]


# A statement that takes from `sums` or from `k` what deleted records have left, and its consent.
LOSSES = {
    "history": (f"CREATE OR REPLACE {VIEW.format('WHERE id > 0')}", "history:sums"),
    "column": ("ALTER TABLE k DROP secret", "drop:k.secret"),
}


def lose(bare: Bare, loss: str) -> psycopg.Connection:
    db = connect(bare.start())
    db.execute(f"{TABLE.format('int')} CREATE {VIEW.format('')}; CREATE TABLE k (id int PRIMARY KEY, secret text) WITH (partitions = 1)")
    db.execute("INSERT INTO t VALUES (1, 1); INSERT INTO k VALUES (1, 'kept')")
    forget(bare, t=1, k=1)
    statement, consent = LOSSES[loss]
    for own in (f"SET accept = '{consent}'", statement, "RESET accept"):
        db.execute(own)
    return db


@pytest.mark.parametrize(("loss", "change"), [
    ("history", "ALTER TABLE t ADD note text"),
    ("history", "BEGIN; ALTER TABLE t ADD note text; COMMIT"),
    ("history", f"APPLY RELEASE $$CREATE {VIEW.format('WHERE id > 1')}$$"),
    ("column", "ALTER TABLE k ADD note text"),
], ids=["statement", "transaction", "file", "column"])
@pytest.mark.parametrize("choice", ["undo", "go on"])
def test_a_change_needs_consent_to_end_the_undo_of_a_loss(bare: Bare, loss: str, change: str, choice: str) -> None:
    db = lose(bare, loss)
    with pytest.raises(psycopg.Error, match=r'release 1 can no longer be rolled back, so the data that it has removed from "(sums|k)" is gone') as refusal:
        db.execute(change)
    assert "'release:1'" in refusal.value.diag.message_hint
    db.execute("ROLLBACK")
    if choice == "undo":
        db.execute("ROLLBACK RELEASE 1")
        assert (rows(db, "sums"), rows(db, "k")) == ([(1, 1)], [(1, "kept")])
    else:
        db.execute("SET accept = 'release:1'")
        db.execute(change)
        with pytest.raises(psycopg.Error, match="no longer kept"):
            db.execute("ROLLBACK RELEASE 1")


def test_a_drop_needs_consent_to_end_the_undo_of_another_views_loss(bare: Bare, db: psycopg.Connection) -> None:
    def text(least: int) -> str:
        return f"{TABLE.format('int')} CREATE {VIEW.format(f'WHERE id > {least}')}; CREATE VIEW other AS SELECT {least} AS least"

    db.execute(f"APPLY RELEASE $${text(0)}$$")
    db.execute("INSERT INTO t VALUES (2, 1)")
    forget(bare, t=1)
    db.execute(f"APPLY RELEASE $${text(1)}$$ WITH (accept = 'history:sums')")
    with pytest.raises(psycopg.Error, match="release 2 can no longer be rolled back"):
        db.execute("DROP VIEW other")
    db.execute("DROP MATERIALIZED VIEW sums")


def test_a_view_that_is_dropped_later_is_no_loss_of_a_release(bare: Bare, db: psycopg.Connection) -> None:
    db.execute(f"{TABLE.format('int')} CREATE {VIEW.format('')}; INSERT INTO t VALUES (2, 1)")
    forget(bare, t=1)
    for statement in ("ALTER TABLE t ADD note text", "DROP MATERIALIZED VIEW sums", "ALTER TABLE t ADD more text"):
        db.execute(statement)
    assert [column.name for column in db.execute("TABLE t").description] == ["id", "amount", "note", "more"]


def test_a_loss_that_the_log_can_make_up_for_blocks_no_change(bare: Bare, db: psycopg.Connection) -> None:
    notices: list[str] = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    for statement in (TABLE.format("int"), "SET accept = 'drop:t.amount'", "ALTER TABLE t DROP amount", "RESET accept", "ALTER TABLE t ADD note text"):
        db.execute(statement)
    assert "(drop:t.amount) can no longer be rolled back" in str(notices)


@pytest.mark.parametrize("form", ["{}", "BEGIN; {}; COMMIT"], ids=["alone", "transaction"])
@pytest.mark.parametrize("query", [
    "SELECT n, price FROM o JOIN p FOR SYSTEM_TIME AS OF o._append_time ON p.id = o.id AND p.tenant = o.tenant", "SELECT id, _offset AS place FROM p",
], ids=["versions", "places"])
def test_another_key_changes_no_view_of_former_versions_or_places(db: psycopg.Connection, query: str, form: str) -> None:
    db.execute("CREATE TABLE p (id int PRIMARY KEY, tenant int, price int); CREATE TABLE o (n int, id int, tenant int); INSERT INTO p VALUES (1, 1, 10)")
    for statement in (f"CREATE MATERIALIZED VIEW v AS {query}", "INSERT INTO o VALUES (1, 1, 1)", "UPDATE p SET price = 20"):
        db.execute(statement)
    before = until("the row", lambda: rows(db, "v"))
    change = form.format("ALTER TABLE p DROP CONSTRAINT p_pkey, ADD PRIMARY KEY (id, tenant)")
    with pytest.raises(psycopg.Error, match='"v" depends on'):
        db.execute(change)
    db.execute("ROLLBACK")
    assert rows(db, "v") == before
    db.execute("DROP MATERIALIZED VIEW v")
    db.execute("CREATE MATERIALIZED VIEW cheapest AS SELECT * FROM p ORDER BY price LIMIT 1; CREATE SINK s FROM p WITH (connector = 'blackhole')")
    db.execute(change)
    assert rows(db, "p") == rows(db, "cheapest") == [(1, 1, 20)]


WINDOWS = """CREATE TABLE orders (id int, customer int, placed timestamp{column}) WITH (event_time = 'placed', lateness = '1 minute', partitions = 1);
CREATE TABLE payments (id int, paid timestamp) WITH (event_time = 'paid', lateness = '1 minute');
CREATE VIEW once AS SELECT DISTINCT ON (id, placed) id, customer, placed FROM orders {condition};
CREATE MATERIALIZED VIEW unpaid AS SELECT o.id, o.customer, o.placed FROM once o
LEFT JOIN payments p ON p.id = o.id AND p.paid BETWEEN o.placed AND o.placed + INTERVAL '1 hour' WHERE p.id IS NULL EMIT ON WINDOW CLOSE;
CREATE MATERIALIZED VIEW bursts AS SELECT window_start, customer, count(*)
FROM hop(once, placed, INTERVAL '1 minute', INTERVAL '5 minutes') {having} GROUP BY 1, 2"""


@pytest.mark.parametrize("change", [
    {"column": ", channel text"}, {"condition": "WHERE customer > 0"}, {"column": ", channel text", "having": "WHERE id >= 0"},
    {"column": ", channel text", "condition": "WHERE channel IS NULL"},
], ids=["column", "shared view", "column and one view", "column and shared view"])
def test_a_release_whose_effects_are_accepted_is_switched(bare: Bare, change: dict[str, str]) -> None:
    """Two views share the operator that removes duplicates, and the first records are gone."""
    first = {"column": "", "condition": "", "having": ""}
    assert step(bare.start(), "apply", WINDOWS.format(**first))[0] == 200
    bare.sql("FINISH RELEASE")
    token = bare.append("orders", [{"id": hour, "customer": 1, "placed": f"2026-03-01 1{hour}:00"} for hour in range(4)])["token"]
    bare.sql("TABLE bursts", after=token)
    forget(bare, orders=3)
    text = WINDOWS.format(**first | change)
    status, answer = step(bare, "apply", text, accept=",".join(blocked(step(bare, "plan", text)[1])) or "history:none")
    assert (status, answer.get("result")) == (200, "switched"), answer
    token = bare.append("orders", [{"id": 9, "customer": 2, "placed": "2026-03-01 19:00"}])["token"]
    assert bare.sql("SELECT count(*) AS n FROM bursts WHERE customer = 2", after=token) == [{"n": 5}]
