"""The owner of a database migrates it. A harmless change is released by itself, and any other waits with the last good rows."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from mirrors import accept, alert, blocked, columns_of, step
from shell import Shell
from users import User

from testbed import conformance
from testbed.databases import Database, capture, copied, database, rows, same, says, status
from testbed.node import Refused
from testbed.postgres_client import connect
from testbed.support import Bare, until

ONLY_POSTGRES = pytest.mark.parametrize("db", ["postgres"], indirect=True)
SOURCE = "CREATE SOURCE t {} WITH (connection = 'shop', table = 't');"
TOTAL = "CREATE MATERIALIZED VIEW total AS SELECT sum(amount) AS amount FROM t;"


@pytest.fixture(params=["postgres", "mysql"])
def db(bare: Bare, request: pytest.FixtureRequest) -> Iterator[Database]:
    with database(request.param) as own:
        own.name_in(bare.start())
        own("CREATE TABLE t (id int PRIMARY KEY, state varchar(9), amount int)", f"INSERT INTO t SELECT n, 'paid', 100 + n FROM {own.series(1, 50)}")
        yield own


def retype(db: Database, column: str, kind: str, table: str = "t") -> None:
    db(f"ALTER TABLE {table} " + (f"ALTER {column} TYPE {kind} USING {column}::{kind}" if db.connector == "postgres" else f"MODIFY {column} {kind}"))


def applied(node: Bare, text: str, **options: str) -> None:
    code, answer = step(node, "apply", text, **options)
    assert code == 200, answer


def follows(node: Bare, db: Database) -> None:
    query = "SELECT * FROM t ORDER BY id"
    until("the database's rows", lambda: rows(node, query) == db(query))
    copied(node, "t")


def test_a_new_column_needs_no_copy(bare: Bare, db: Database) -> None:
    capture(bare, "t")
    follows(bare, db)
    for statements in (["ALTER TABLE t ADD note varchar(9)", "UPDATE t SET note = 'x' WHERE id = 1"],
                       ["ALTER TABLE t ADD size int DEFAULT 7 NOT NULL", "ALTER TABLE t ALTER size DROP DEFAULT", "UPDATE t SET size = 8 WHERE id = 2"]):
        db(*statements)
        follows(bare, db)
    until("all records", lambda: status(bare, "t")["records"] == 52)
    assert "copied again" not in str(status(bare, "t"))
    assert [row["source"] for row in bare.sql("SHOW RELEASES")] == ["schema change of t: added note", "schema change of t: added size"]
    # The database writes these values into its rows without a word in its log.
    db("ALTER TABLE t ADD number " + ("serial" if db.connector == "postgres" else "int AUTO_INCREMENT UNIQUE"))
    follows(bare, db)
    bare.kill()
    follows(bare.start(), db)


@ONLY_POSTGRES
@pytest.mark.parametrize("is_seen", [False, True])
def test_the_name_of_a_new_column_goes_to_another(bare: Bare, db: Database, is_seen: bool) -> None:
    """With `is_seen`, the source has logged the first column, whose release waits for consent."""
    histories = {
        "redone": ("ADD c int", "DROP c", "ADD c int"),
        "retyped": ("ADD c text", "DROP c", "ADD c date DEFAULT '2020-01-01'"),
        "aside": ("ADD c text", "RENAME c TO d", "ADD c date"),
        "swapped": ("ADD c int, ADD d int", "RENAME c TO e", "RENAME d TO c", "RENAME e TO d"),
    }
    db(*(f"CREATE TABLE {name} (id int PRIMARY KEY); INSERT INTO {name} VALUES (1), (2)" for name in histories))
    text = "CREATE ROLE analyst;" + "".join(
        f"CREATE SOURCE {name} WITH (connection = 'shop', table = '{name}'); GRANT SELECT ON {name} TO analyst;" for name in histories)
    if not is_seen:
        text = text.replace("GRANT SELECT", "GRANT SELECT (id)")
    applied(bare, text)
    for name, (first, *rest) in histories.items():
        same(bare, db, f"SELECT * FROM {name} ORDER BY id")
        steps = [f"ALTER TABLE {name} {first}; UPDATE {name} SET c = id", "; ".join(f"ALTER TABLE {name} {change}" for change in rest)]
        if is_seen:
            db(steps.pop(0))
            until("an alert", lambda name=name: alert(bare, name))
        db("; ".join([*steps, f"INSERT INTO {name} (id) VALUES (3)"]))
    for name in histories:
        if is_seen:
            same(bare, db, f"SELECT id FROM {name} ORDER BY id")
            accept(bare, name, '"d"' if name in ("aside", "swapped") else '"c"')
        columns = ["c", "d"][:1 + (name in ("aside", "swapped"))]
        until("the columns", lambda name=name, columns=columns: set(columns) < set(bare.sql(f"TABLE {name}")[0]))
        same(bare, db, f"SELECT id, {'::text, '.join(columns)}::text FROM {name} ORDER BY id")


@ONLY_POSTGRES
def test_a_new_table_of_the_same_name_numbers_its_columns_anew(bare: Bare, db: Database) -> None:
    db("ALTER TABLE t DROP state, ADD size int DEFAULT 0, ADD weight int DEFAULT 5")
    capture(bare, "t")
    for change in ("UPDATE t SET size = 1", """CREATE TABLE shadow (LIKE t INCLUDING ALL); INSERT INTO shadow TABLE t;
                   DROP TABLE t; ALTER TABLE shadow RENAME TO t; UPDATE t SET size = 2""", "UPDATE t SET size = 3"):
        follows(bare, db)
        db(change)
    follows(bare, db)


def test_a_column_that_is_renamed_aside_gets_its_new_name(bare: Bare, db: Database) -> None:
    capture(bare, "t")
    follows(bare, db)
    db("ALTER TABLE t RENAME COLUMN amount TO former", "ALTER TABLE t ADD amount int DEFAULT 7", "UPDATE t SET state = 'new' WHERE id = 1")
    accept(bare, "t", "another column")
    until("the column", lambda: "former" in bare.sql("TABLE t")[0])
    same(bare, db, "SELECT id, amount, former FROM t ORDER BY id")


@pytest.mark.parametrize("kind", ["varchar(9)", "int"])
def test_a_column_comes_back_on_both_sides(bare: Bare, db: Database, kind: str) -> None:
    text = SOURCE.format("(id int PRIMARY KEY, amount int {})")
    applied(bare, text.format(", state varchar(9)"))
    copied(bare, "t")
    db("ALTER TABLE t DROP state")
    until("an alert", lambda: alert(bare, "t"))
    applied(bare, text.format(""), accept="drop:t.state")
    db("UPDATE t SET amount = 1", f"ALTER TABLE t ADD state {kind}", "UPDATE t SET state = id WHERE id < 9")
    same(bare, db, "SELECT id, amount FROM t ORDER BY id")
    assert not blocked(step(bare, "plan", text.format(f", state {kind}"))[1])
    applied(bare, text.format(f", state {kind}"))
    follows(bare, db)
    until("no alert", lambda: not alert(bare, "t"))


def test_a_table_that_is_gone_raises_an_alert(bare: Bare, db: Database) -> None:
    bare.sql(SOURCE.format("") + TOTAL)
    follows(bare, db)
    db("ALTER TABLE t RENAME TO away", "UPDATE away SET amount = 0")
    until("an alert", lambda: "has no table" in alert(bare, "t"))
    assert bare.sql("SELECT state FROM dataprism.views WHERE name = 'total'") == [{"state": "stale"}]
    db("ALTER TABLE away RENAME TO t")
    follows(bare, db)
    until("no alert", lambda: not alert(bare, "t"))


def test_a_sink_does_not_round_what_has_got_another_type(bare: Bare, db: Database) -> None:
    bare.sql(SOURCE.format("") + "CREATE SINK out FROM t WITH (connection = 'shop', table = 'report')")
    until("the sink's rows", lambda: status(bare, "out")["records"] == 50)
    retype(db, "amount", "double precision")
    db("UPDATE t SET amount = 0.5")
    accept(bare, "t", "would stop")
    error = until("the sink's error", lambda: "first run" in (said := status(bare, "out")["error"] or "") and said)
    assert db("SELECT amount FROM report WHERE id = 1") == [(101,)]
    db(error.split(" run ")[1])
    until("the new values", lambda: db("SELECT amount FROM report WHERE id = 1") == [(0.5,)])


@ONLY_POSTGRES
def test_a_staged_release_holds_a_new_column_back(bare: Bare, db: Database) -> None:
    applied(bare, SOURCE.format("") + "CREATE ROLE analyst")
    follows(bare, db)
    text = SOURCE.format("") + "CREATE ROLE analyst; GRANT SELECT ON t TO analyst; CREATE SINK out FROM t WITH (connection = 'shop', table = 'partner')"
    assert step(bare, "stage", text, accept="sink:out,grant:analyst:t")[0] == 200
    db("ALTER TABLE t ADD token text", "UPDATE t SET token = 'secret'")
    until("an alert", lambda: "which is staged" in alert(bare, "t"))
    bare.sql("SWITCH RELEASE")
    until("another alert", lambda: "ACCEPT 'show:t.token,sink:out'" in alert(bare, "t"))
    # Each refusal names all effects, also those that were named.
    with pytest.raises(Refused) as refusal:
        bare.sql("ALTER SOURCE t ACCEPT 'sink:out'")
    assert b"show:t.token,sink:out" in refusal.value.body
    assert "token" not in bare.sql("TABLE t")[0]


def test_a_source_that_names_its_columns_copies_only_the_values_of_a_new_one(bare: Bare, db: Database) -> None:
    capture(bare, "t", "(id int PRIMARY KEY, state text, amount int)")
    follows(bare, db)
    db("ALTER TABLE t ADD note text", "UPDATE t SET note = 'x' WHERE id < 3")
    says(bare, "t", 'ALTER TABLE t ADD COLUMN "note" text')
    bare.sql("ALTER TABLE t ADD note text")
    follows(bare, db)
    until("all records", lambda: status(bare, "t")["records"] == 54)


def test_a_new_column_waits_for_consent(bare: Bare, db: Database) -> None:
    text = SOURCE.format("") + "CREATE SINK out FROM t WITH (connection = 'shop', table = 'partner'); CREATE ROLE analyst; GRANT SELECT ON t TO analyst"
    applied(bare, text, accept="sink:out,grant:analyst:t")
    follows(bare, db)
    db("ALTER TABLE t ADD token text", "UPDATE t SET token = 'secret', amount = 1")
    until("an alert", lambda: "ACCEPT 'show:t.token,sink:out'" in alert(bare, "t"))
    bare.kill()
    same(bare.start(), db, "SELECT id, state, amount FROM t ORDER BY id", "SELECT * FROM t ORDER BY id")
    until("the other columns", lambda: db("SELECT * FROM partner WHERE id = 1") == [(1, "paid", 1)])
    with pytest.raises(Refused, match="nothing has changed"):
        bare.sql("ALTER SOURCE t ACCEPT 'show:t.token'")
    assert step(bare, "apply", text)[1]["result"] == "unchanged"
    accept(bare, "t", "token")
    until("the new column", lambda: db("SELECT * FROM partner WHERE id = 1") == [(1, "paid", 1, "secret")])


@pytest.mark.parametrize("columns", ["", "(id int PRIMARY KEY, state text, amount int)"])
def test_only_a_column_that_is_read_stops_its_table(bare: Bare, db: Database, columns: str) -> None:
    db("CREATE TABLE other (id int PRIMARY KEY)")
    bare.sql(SOURCE.format(columns) + TOTAL)
    capture(bare, "other")
    follows(bare, db)
    db("ALTER TABLE t DROP state", "UPDATE t SET amount = 0 WHERE id = 1")
    same(bare, db, "SELECT id, 'paid', amount FROM t ORDER BY id", "SELECT * FROM t ORDER BY id")
    accept(bare, "t", 'no column "state"')
    follows(bare, db)
    assert "copied again" not in str(status(bare, "t"))

    last = rows(bare, "TABLE total")
    retype(db, "amount", "float" if db.connector == "mysql" else "real")
    db("UPDATE t SET amount = 0.5", "INSERT INTO other VALUES (1)")
    same(bare, db, "SELECT * FROM other")
    until("an alert", lambda: "keeps its last good rows" in alert(bare, "t"))
    assert rows(bare, "TABLE total") == last and "keeps its old rows" in status(bare, "t")["error"]
    assert bare.sql("SELECT state FROM dataprism.views WHERE name = 'total' AND schema = 'public'") == [{"state": "stale"}]
    if db.connector == "postgres":
        [(end,)] = db("SELECT pg_current_wal_lsn()::text")
        until("a slot that goes on", lambda: db(f"SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= '{end}'"))
    accept(bare, "t", "to real")
    follows(bare, db)


@ONLY_POSTGRES
def test_old_values_that_do_not_fit_remove_no_rows(bare: Bare, db: Database) -> None:
    bare.sql(SOURCE.format("") + "CREATE MATERIALIZED VIEW ids AS SELECT id FROM t; CREATE SINK out FROM ids WITH (connection = 'shop', table = 'ids')")
    follows(bare, db)
    until("the sink's rows", lambda: status(bare, "out")["records"] == 50)
    written = db("SELECT id, xmin::text FROM ids")
    bare.sql("ALTER SOURCE t PAUSE")
    db("UPDATE t SET state = '1'")
    retype(db, "state", "int")
    bare.sql("ALTER SOURCE t RESUME")
    accept(bare, "t", "to integer")
    follows(bare, db)
    db("INSERT INTO t VALUES (51, 2, 3)")
    until("the next row", lambda: len(db("SELECT * FROM ids")) == 51)
    assert sorted(db("SELECT id, xmin::text FROM ids WHERE id < 51")) == sorted(written)


@pytest.mark.parametrize("columns", ["", "(id int PRIMARY KEY, state text, amount bigint)"])
def test_a_name_that_goes_to_another_column(bare: Bare, db: Database, columns: str) -> None:
    applied(bare, SOURCE.format(columns) + TOTAL)
    follows(bare, db)
    last = rows(bare, "TABLE total")
    db("ALTER TABLE t ADD amount_new bigint", "UPDATE t SET amount_new = amount")
    if not columns:
        follows(bare, db)
    else:
        db("UPDATE t SET state = 'filled'")
        same(bare, db, "SELECT id, state FROM t ORDER BY id")
    db("ALTER TABLE t RENAME COLUMN amount TO amount_old", "ALTER TABLE t RENAME COLUMN amount_new TO amount", "UPDATE t SET amount = 5 WHERE id < 9")
    until("an alert", lambda: "another column" in alert(bare, "t"))
    assert rows(bare, "TABLE total") == last
    assert list(blocked(step(bare, "plan", SOURCE.format(columns) + TOTAL)[1])) == ["values:t.amount"]
    applied(bare, SOURCE.format(columns) + TOTAL, accept="values:t.amount")
    same(bare, db, "SELECT sum(amount) FROM t", "TABLE total")
    db("ALTER TABLE t DROP amount_old", "UPDATE t SET amount = 6")
    same(bare, db, "SELECT sum(amount) FROM t", "TABLE total")
    until("no alert", lambda: not alert(bare, "t"))


def test_a_narrow_column_goes_on_until_a_value_does_not_fit(bare: Bare, db: Database) -> None:
    bare.sql(SOURCE.format("(id int PRIMARY KEY, state varchar(9), amount int)") + TOTAL)
    follows(bare, db)
    retype(db, "amount", "bigint")
    db("UPDATE t SET amount = 1")
    until("an alert", lambda: "bigint" in alert(bare, "t"))
    follows(bare, db)
    db("UPDATE t SET amount = id * 10000000000")
    until("a stop", lambda: "last good rows" in alert(bare, "t"))
    assert rows(bare, "TABLE total") == [(50,)]
    accept(bare, "t", "bigint")
    follows(bare, db)


@ONLY_POSTGRES
def test_a_polled_table_waits_too(bare: Bare, db: Database) -> None:
    capture(bare, "t", cursor="id", interval="50 milliseconds")
    bare.sql(TOTAL)
    follows(bare, db)
    last = rows(bare, "TABLE total")
    with connect_to(db, "dataprism") as owner, owner.transaction():
        owner.execute("ALTER TABLE t ALTER amount TYPE real USING amount / 8.0")
        until("a poll that has the old description", lambda: db("SELECT 1 FROM pg_locks WHERE relation = 't'::regclass AND NOT granted"))
    until("an alert", lambda: "last good rows" in alert(bare, "t"))
    assert rows(bare, "TABLE total") == last
    accept(bare, "t", "real")
    follows(bare, db)


@ONLY_POSTGRES
def test_a_release_can_be_rolled_back_after_new_columns(bare: Bare, db: Database) -> None:
    applied(bare, SOURCE.format("") + TOTAL)
    applied(bare, SOURCE.format("") + TOTAL.replace("sum", "max"))
    db("ALTER TABLE t ADD note text", "UPDATE t SET note = 'x', amount = 2")
    follows(bare, db)
    same(bare, db, "SELECT max(amount) FROM t", "TABLE total")
    bare.sql("ROLLBACK RELEASE 2")
    same(bare, db, "SELECT sum(amount) FROM t", "TABLE total")
    follows(bare, db)


@ONLY_POSTGRES
def test_a_plan_tells_what_a_migration_in_staging_would_break(bare: Bare, db: Database, folder: Path) -> None:
    options = conformance.listed(db.options(database="${database}"))
    shop = Shell(folder / "shop", bare).write({
        "project.yaml": "name: shop\nvariables: {database: dataprism}",
        "a.sql": f"""CREATE CONNECTION app WITH (connector = 'postgres', {options}); CREATE SOURCE t WITH (connection = 'app', table = 't'); {TOTAL}
                     CREATE MATERIALIZED VIEW states AS SELECT state, count(*) FROM t GROUP BY state; CREATE VIEW above AS TABLE total"""})
    shop.ask("release", "apply")
    assert "nothing changes" in shop.ask("release", "plan")
    db("CREATE DATABASE staging")
    with connect_to(db, "staging") as staging:
        staging.execute("CREATE TABLE t (state varchar(9), cents int, id int PRIMARY KEY)")
    said = shop.ask("release", "plan", "--var", "database=staging", code=3)
    assert 'no column "amount" any more. That breaks total, above' in said
    assert "were not compared" in shop.ask("release", "plan", "--var", "database=absent", code=3)
    follows(bare, db)


def connect_to(db: Database, name: str):
    return type(db.connection).connect(host="127.0.0.1", port=db.port, user=db.user, dbname=name, autocommit=True)


def test_a_release_that_would_stop_a_sink_is_blocked(bare: Bare, db: Database) -> None:
    text = SOURCE.format("") + """CREATE MATERIALIZED VIEW v AS SELECT id, {} AS amount FROM t;
                                  CREATE SINK out FROM v WITH (connection = 'shop', table = 'report')"""
    applied(bare, text.format("amount"))
    until("the sink's rows", lambda: status(bare, "out")["records"] == 50)
    text = text.format("amount::float8 / 8")
    for change in ("", "ALTER TABLE report DROP amount"):
        db(change or "SELECT 1")
        code, answer = step(bare, "apply", text)
        assert code == 409 and blocked(answer) == blocked(step(bare, "plan", text)[1])
        db(blocked(answer)["target:out"].split(" run ")[1])
        applied(bare, text)
        if not change:
            until("the new values", lambda: db("SELECT amount FROM report WHERE id = 1") == [(12.625,)])


@ONLY_POSTGRES
def test_a_mirror_is_part_of_a_project(bare: Bare, db: Database, folder: Path) -> None:
    db("CREATE SCHEMA copies", "CREATE TABLE events (id int NOT NULL) PARTITION BY RANGE (id)", "CREATE UNIQUE INDEX ON events (id)",
       "CREATE TABLE rest PARTITION OF events DEFAULT")
    mirror = "CREATE SINKS FOR '*' EXCEPT 'total' WITH (connection = 'shop', table = 'copies.*'); CREATE SOURCES FOR 'public.*' WITH (connection = 'shop')"
    shop = Shell(folder / "shop", bare).write({"project.yaml": "name: shop", "a.sql": TOTAL, "b.sql": mirror})
    assert "public.events is left out" in shop.ask("release", "apply")
    same(bare, db, "SELECT sum(amount) FROM t", "TABLE total")
    until("the copy", lambda: db("SELECT to_regclass('copies.t')")[0][0] and len(db("TABLE copies.t")) == 50)
    assert "nothing changes" in shop.ask("release", "apply")
    db("ALTER TABLE events ADD PRIMARY KEY (id)", "INSERT INTO events VALUES (1)")
    until("the new source", lambda: bare.sql("SELECT 1 FROM dataprism.tasks WHERE name = 'events'"))
    same(bare, db, "SELECT * FROM events")
    assert "sink:events_to_shop" in shop.ask("release", "apply", code=3)
    shop.ask("release", "discard")
    shop.write({"a.sql": "CREATE TABLE own (n int)", "b.sql": ""}).ask("release", "apply", "--accept", "drop:t,drop:events,drop:t_to_shop")


@ONLY_POSTGRES
def test_no_table_and_no_pattern_harms_the_rest_of_a_mirror(bare: Bare, db: Database) -> None:
    db("CREATE TABLE odd (id int PRIMARY KEY, _append_time text)", "CREATE TABLE gone (id int PRIMARY KEY)")
    mirror = "CREATE SOURCES FOR 'public.*' {} WITH (connection = 'shop')"
    assert "public.odd is left out" in str(step(bare, "plan", mirror.format("")))
    applied(bare, mirror.format(""))
    follows(bare, db)
    db("ALTER TABLE t ADD size int DEFAULT 7", "DROP TABLE gone")
    follows(bare, db)
    plan = step(bare, "plan", mirror.format(""))[1]
    assert not blocked(plan) and "name its table after EXCEPT" in str(plan)
    applied(bare, mirror.format("EXCEPT 'gone'"), accept="drop:gone")
    assert rows(bare, "SELECT * FROM t ORDER BY id") == db("SELECT * FROM t ORDER BY id")
    assert not columns_of(bare, "gone")


@ONLY_POSTGRES
def test_nobody_accepts_for_the_owner(bare: Bare, db: Database) -> None:
    capture(bare, "t")
    follows(bare, db)
    db("ALTER TABLE t DROP state")
    until("an alert", lambda: alert(bare, "t"))
    with connect(bare) as own:
        own.execute("GRANT SELECT ON t TO PUBLIC; CREATE USER ada")
    ada = User.keeper(bare).token("FOR ada")
    assert ada.status("ALTER SOURCE t ACCEPT 'drop:t.state'") == 403 and not alert(ada, "t")


def test_a_source_computes_its_generated_columns(bare: Bare, db: Database) -> None:
    text = SOURCE.format("(id int PRIMARY KEY, twice int GENERATED ALWAYS AS (amount * 2) STORED, amount int)")
    applied(bare, text)
    db("UPDATE t SET amount = id WHERE id < 9", "DELETE FROM t WHERE id = 3")
    until("the rows", lambda: rows(bare, "SELECT id, twice FROM t ORDER BY id") == db("SELECT id, amount * 2 FROM t ORDER BY id"))
    assert not blocked(step(bare, "plan", text)[1]) and not alert(bare, "t")


@ONLY_POSTGRES
def test_a_new_table_does_not_hide_that_a_waiting_column_has_another_type(bare: Bare, db: Database) -> None:
    applied(bare, SOURCE.format("(id int PRIMARY KEY, state varchar(9))") + "CREATE MATERIALIZED VIEW v AS SELECT max(state) FROM t")
    copied(bare, "t")
    db("ALTER TABLE t DROP state, ADD state int")
    until("an alert", lambda: "integer" in alert(bare, "t"))
    db("""CREATE TABLE shadow (LIKE t INCLUDING ALL); ALTER TABLE shadow ALTER state TYPE bigint; INSERT INTO shadow TABLE t;
          DROP TABLE t; ALTER TABLE shadow RENAME TO t""")
    until("an alert about the new table", lambda: "bigint" in alert(bare, "t"))
    assert rows(bare, "TABLE v") == [("paid",)]


def test_a_new_column_in_the_place_of_a_dropped_one_is_no_rename(bare: Bare, db: Database) -> None:
    text = SOURCE.format("(id int PRIMARY KEY, {} int)")
    applied(bare, text.format("amount"))
    copied(bare, "t")
    db("ALTER TABLE t ADD size int", "UPDATE t SET size = id", "ALTER TABLE t DROP amount")
    until("an alert", lambda: alert(bare, "t"))
    assert not any(name.startswith("rename:") for name in blocked(step(bare, "plan", text.format("size"))[1]))
    applied(bare, text.format("size"), accept="drop:t.amount")
    same(bare, db, "SELECT id, size FROM t ORDER BY id")


def test_an_abandoned_column_does_not_come_back_when_its_successor_goes(bare: Bare, db: Database) -> None:
    applied(bare, SOURCE.format("(id int PRIMARY KEY, amount int)") + "CREATE MATERIALIZED VIEW v AS SELECT sum(amount) FROM t")
    copied(bare, "t")
    db("ALTER TABLE t ADD new int", "ALTER TABLE t RENAME COLUMN amount TO former", "ALTER TABLE t RENAME COLUMN new TO amount", "UPDATE t SET amount = 1")
    until("an alert", lambda: "another column" in alert(bare, "t"))
    db("ALTER TABLE t DROP amount", "UPDATE t SET former = 0")
    until("an alert about the drop", lambda: 'no column "amount"' in alert(bare, "t") and "last good rows" in alert(bare, "t"))
