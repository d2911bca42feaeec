"""What loses or moves data needs consent on every path, without any flag. Each test compares the rows before and after a refusal."""

import json
import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from pathlib import Path

import psycopg
import pytest
from test_harm import project
from test_releases import step
from test_sharing import forget, rows

from testbed.clock import Clock
from testbed.node import Refused, binary
from testbed.postgres_client import connect
from testbed.support import Bare, until

# The first is no date if the month comes first.
DAYS = [{"day": "17/03/2026"}, {"day": "2026-03-18"}]


def harmful(answer: dict) -> dict[str, str]:
    effects = answer.get("effects") or answer.get("diff", {}).get("effects") or []
    return {effect["id"]: effect["text"] for effect in effects if effect["verdict"] == "blocked"}


@pytest.mark.parametrize("in_transaction", [False, True], ids=["alone", "transaction"])
def test_a_statement_is_no_consent_to_lose_rows(bare: Bare, db: psycopg.Connection, in_transaction: bool) -> None:
    def alter() -> None:
        text = "ALTER TABLE t SET (date_order = 'mdy')"
        db.execute(f"BEGIN; {text}; COMMIT" if in_transaction else text)

    db.execute("CREATE TABLE t (day date) WITH (date_order = 'dmy'); CREATE MATERIALIZED VIEW n AS SELECT count(*) FROM t")
    bare.sql("TABLE n", after=bare.append("t", DAYS)["token"])
    with pytest.raises(psycopg.Error, match="has 2 rows and would lose 1 of them") as refusal:
        alter()
    assert rows(db, "n") == [(2,)]
    db.execute(re.search(r"SET accept = '[^']*'", refusal.value.diag.message_hint)[0])
    alter()
    assert rows(db, "n") == [(1,)]


def test_a_statement_is_consent_for_what_it_names(db: psycopg.Connection, folder: Path) -> None:
    db.execute(f"""CREATE TABLE t (a numeric, b int, c int); INSERT INTO t VALUES (1.6, 2, NULL); GRANT SELECT ON t TO PUBLIC;
                   CREATE SINK s FROM t WITH (connector = 'file', path = '{folder}')""")
    for change in ("ALTER a TYPE int", "DROP b", "RENAME c TO d", "ADD e int DEFAULT 5, SET (retention = '1 day')", "RESET (retention)"):
        db.execute(f"ALTER TABLE t {change}")
    db.execute("BEGIN; UPDATE t SET d = 7 WHERE d IS NULL; ALTER TABLE t ALTER d SET NOT NULL; COMMIT")
    assert rows(db, "t") == [(2, 7, 5)]
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        db.execute("SET accept = 'everything'")


@pytest.mark.parametrize(("old", "new", "records", "lost"), [
    ("a int, b text", "a int, b text NOT NULL", [{"a": 1}, {"a": 2, "b": ""}, {"a": "refused by both"}], 1),
    ("a int PRIMARY KEY, b bigint", "a int PRIMARY KEY, b int", [{"a": 1, "b": 2**40}, {"a": 1, "b": 1}], 0),
    ("a int PRIMARY KEY, b bigint", "a int PRIMARY KEY, b int", [{"a": 3, "b": 1}, {"a": 1, "b": 2**40}, {"a": 2, "b": 2**40}], 2),
    ("a int, b bigint", "a int PRIMARY KEY, b int", [{"a": 1, "b": 2**40}, {"a": 2}, {"a": "refused by both"}], 1),
    ("a int PRIMARY KEY, b int", "a int, b int PRIMARY KEY", [{"a": 1, "b": 1}, {"a": 2, "b": 2}], 0),
    ("a int PRIMARY KEY", "a int, b int PRIMARY KEY", [{"a": 1, "b": 1}, {"a": 2, "b": 1}, {"a": 3, "b": 3}, {"a": 4}], 2),
    ("a int", "a int, b int DEFAULT 0, PRIMARY KEY (a, b)", [{"a": 1}, {"a": 1, "b": 0}, {"a": 1, "b": 1}], 1),
])
def test_plan_and_apply_count_the_same_lost_rows(bare: Bare, old: str, new: str, records: list[dict], lost: int) -> None:
    bare.start().sql(f"CREATE TABLE t ({old})")
    before = len(bare.sql("TABLE t", after=bare.append("t", records)["token"]))
    planned = harmful(step(bare, "plan", f"CREATE TABLE t ({new})"))
    assert harmful(step(bare, "apply", f"CREATE TABLE t ({new})", 409 if lost else 200)) == planned
    assert [f"would lose {lost} of them" in text for text in planned.values()] == [True] * bool(lost)
    step(bare, "apply", f"CREATE TABLE t ({new})", accept="rows:t")
    assert len(bare.sql("TABLE t")) == before - lost


def test_plan_and_apply_refuse_rows_that_cannot_be_converted(bare: Bare, db: psycopg.Connection) -> None:
    text = "CREATE TABLE t (a int PRIMARY KEY, b {}) WITH (partitions = 1, retention = '1 day')"
    db.execute(text.format("bigint"))
    db.execute("INSERT INTO t VALUES (1, 1), (2, NULL), (3, 9999999999)")
    forget(bare, t=3)
    for name in ("plan", "apply"):
        assert "do not fit 2 of its rows" in step(bare, name, text.format("int NOT NULL"), 409, accept="rows:t")["message"]
    db.execute("DELETE FROM t WHERE a > 1")
    step(bare, "apply", text.format("int NOT NULL"))
    assert rows(db, "t") == [(1, 1)]


def test_the_options_of_0_6_0_are_read_and_change_nothing(bare: Bare, folder: Path) -> None:
    shop = project(folder, "shop", bare.start(), "CREATE TABLE t (a int, b int); CREATE VIEW v AS TABLE t")
    shop.ask("release", "apply")
    for setting, flags in [("", []), ("consent: true", ["--consent"]), ("consent: false", ["--force"])]:
        shop.write({"project.yaml": f"name: shop\n{setting}", "a.sql": "CREATE TABLE t (a int) WITH (retention = '1 day')"})
        assert "--accept 'drop:t.b,retention:t'" in shop.ask("release", "plan", code=3)
        assert "--accept 'drop:t.b,retention:t'" in shop.ask("release", "apply", *flags, code=3)
    assert "switched" in shop.ask("release", "apply", "--consent", "--accept", "drop:t.b,retention:t")


@pytest.mark.parametrize("first", ["apply", "switch"])
def test_an_id_that_stays_in_a_project_accepts_no_later_loss(bare: Bare, folder: Path, first: str) -> None:
    shop = project(folder, "shop", bare.start(), "CREATE TABLE t (a int, b int)")
    shop.ask("release", "apply")
    bare.sql("INSERT INTO t VALUES (NULL, 1), (2, NULL), (3, 3)")
    shop.write({"a.sql": "CREATE TABLE t (a int NOT NULL, b int)"}).ask("release", "apply", code=3)
    shop.write({"project.yaml": "name: shop\naccept: [rows:t]"}).ask("release", first)
    shop.write({"a.sql": "CREATE TABLE t (a int NOT NULL, b int NOT NULL)"})
    assert "no longer counts" in shop.ask("release", "plan", code=3)
    for name in ("apply", "switch"):
        shop.ask("release", name, code=3)
    assert len(bare.sql("TABLE t")) == 2
    shop.ask("release", "apply", "--accept", "rows:t")
    assert bare.sql("TABLE t") == [{"a": 3, "b": 3}]


@pytest.mark.parametrize("gate", ["true", "false"])
@pytest.mark.parametrize(("answer", "country"), [("rename:t.email=country", "a@example.com"), ("drop:t.email", None)])
def test_a_rename_is_never_guessed(bare: Bare, gate: str, answer: str, country: str | None) -> None:
    bare.start().sql("CREATE TABLE t (id int, email text); INSERT INTO t VALUES (1, 'a@example.com')")
    for columns in ("country text, id int", "id int, country text"):
        question = json.dumps(step(bare, "apply", f"CREATE TABLE t ({columns})", 409, gate=gate, force="true"))
        assert "rename:t.email=" in question and "drop:t.email" in question
    step(bare, "apply", "CREATE TABLE t (id int, country text)", gate=gate, accept=answer)
    assert bare.sql("TABLE t") == [{"id": 1, "country": country}]


@pytest.mark.parametrize("by", ["release", "statement"])
@pytest.mark.parametrize(("amount", "effect"), [(7, None), (1.25, "values:t.amount"), (123456, "rows:t")])
def test_a_rollback_asks_before_it_loses_what_was_written_since(bare: Bare, by: str, amount: float, effect: str | None) -> None:
    bare.start().sql("CREATE TABLE t (amount numeric(3, 1)); INSERT INTO t VALUES (1)")
    # The consent to the switch must not cover the rollback.
    bare.sql("APPLY RELEASE 'CREATE TABLE t (amount numeric)' WITH (accept = 'rows:t')" if by == "release"
             else "SET accept = 'rows:t'; ALTER TABLE t ALTER amount TYPE numeric")
    token = bare.append("t", [{"amount": amount}])["token"]
    if effect:
        assert f"--accept '{effect}'" in step(bare, "rollback", status=409, force="true")["hint"]
        assert sorted(float(row["amount"]) for row in bare.sql("TABLE t", after=token)) == [1, amount]
    step(bare, "rollback", accept=effect or "")
    assert len(bare.sql("TABLE t", after=token)) == (1 if effect == "rows:t" else 2)


def test_no_consent_brings_back_the_row_that_a_refused_one_has_replaced(bare: Bare, db: psycopg.Connection) -> None:
    strict = "CREATE TABLE t (id int PRIMARY KEY, v text NOT NULL)"
    db.execute("CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'blanked'), (2, 'b')")
    step(bare, "stage", strict)
    db.execute("UPDATE t SET v = NULL WHERE id = 1")
    for name, text in [("plan", strict), ("switch", None)]:
        assert "could come back" in step(bare, name, text, 409, accept="rows:t")["message"]
    assert rows(db, "t") == [(1, None), (2, "b")]
    db.execute("DELETE FROM t WHERE id = 1")
    step(bare, "switch")
    assert rows(db, "t") == [(2, "b")]


@pytest.mark.parametrize("form", ["{}", "BEGIN; {}; COMMIT"], ids=["alone", "transaction"])
def test_another_newest_by_needs_consent_once_rows_were_replaced(bare: Bare, db: psycopg.Connection, form: str) -> None:
    db.execute("CREATE TABLE t (id int PRIMARY KEY, version int)")
    bare.append("t", [{"id": 1, "version": 2}, {"id": 1, "version": 1}])
    change = form.format("ALTER TABLE t SET (newest_by = 'version')")
    with pytest.raises(psycopg.Error, match="gets another newest_by"):
        db.execute(change)
    assert rows(db, "t") == [(1, 1)]
    db.execute("SET accept = 'rows:t'")
    db.execute(change)
    db.execute("RESET accept")
    db.execute("ALTER TABLE t RENAME version TO revision")
    assert rows(db, "t") == [(1, 2)]


BY_ID = "CREATE TABLE t (id int PRIMARY KEY, tenant text NOT NULL)"
BY_BOTH = "CREATE TABLE t (id int, tenant text, PRIMARY KEY (tenant, id))"


def test_a_running_source_keeps_its_key(bare: Bare, folder: Path) -> None:
    (folder / "in.csv").write_text("a,b\n1,2\n")
    text = f"CREATE SOURCE t (a int, b int, PRIMARY KEY ({{}})) WITH (connector = 'file', path = '{folder}/in.csv', follow = true)"
    bare.start().sql(text.format("a"))
    assert "PAUSE" in step(bare, "apply", text.format("b"), 409)["hint"]
    bare.sql("ALTER SOURCE t PAUSE")
    assert step(bare, "apply", text.format("b"))["result"] == "switched"


def test_a_key_changes_while_rows_are_pushed(bare: Bare) -> None:
    """A record that was placed by the former key lies in another partition than its deletion, and a replay may read it last."""
    bare.extra = ["--snapshots", "none"]
    db = connect(bare.start())
    db.execute(f"{BY_ID} WITH (partitions = 4)")
    is_over, pushed = threading.Event(), []

    def push() -> None:
        while not is_over.is_set():
            pushed.append(bare.append("t", [{"id": len(pushed), "tenant": "a"}])["token"])

    (pusher := threading.Thread(target=push)).start()
    try:
        step(bare, "apply", f"{BY_BOTH} WITH (partitions = 4)")
    finally:
        is_over.set()
        pusher.join()
    assert len(bare.sql("TABLE t", after=pushed[-1])) == len(pushed)
    db.execute("DELETE FROM t")
    bare.kill()
    assert bare.start().sql("TABLE t") == []


TOO_LARGE = "MATERIALIZED VIEW v WITH (memory = '1KB') AS SELECT DISTINCT id, repeat('x', 1000) AS filler FROM t"


@pytest.mark.parametrize("statements", [
    f"DROP MATERIALIZED VIEW v CASCADE; CREATE {TOO_LARGE}",
    f"INSERT INTO t VALUES (0); DROP MATERIALIZED VIEW v CASCADE; ALTER TABLE t ADD note text; CREATE {TOO_LARGE}",
    f"CREATE {TOO_LARGE.replace('VIEW v', 'VIEW w')}; DROP MATERIALIZED VIEW v CASCADE; ALTER MATERIALIZED VIEW w RENAME TO v",
    f"CREATE OR REPLACE {TOO_LARGE}",
], ids=["drop", "alter", "rename", "replace"])
def test_a_transaction_keeps_a_view_whose_successor_cannot_be_built(bare: Bare, db: psycopg.Connection, statements: str) -> None:
    db.execute("CREATE TABLE t (id int); INSERT INTO t SELECT generate_series(1, 3000)")
    db.execute("CREATE MATERIALIZED VIEW v AS SELECT max(id) AS id FROM t; CREATE MATERIALIZED VIEW reader AS SELECT count(*) FROM v")
    relations = bare.sql("SELECT name FROM dataprism.relations ORDER BY 1")
    with pytest.raises(psycopg.Error, match="memory|limit"):
        db.execute(f"BEGIN; {statements}; COMMIT")
    assert (rows(db, "v"), rows(db, "reader"), len(rows(db, "t"))) == ([(3000,)], [(1,)], 3000)
    assert bare.sql("SELECT name FROM dataprism.relations ORDER BY 1") == relations
    db.execute(f"BEGIN; {statements.replace('1KB', '100MB')}; COMMIT")
    assert len(rows(db, "v")) == len(rows(db, "t"))


@pytest.mark.parametrize("statements", [
    "DROP MATERIALIZED VIEW v CASCADE; CREATE {}",
    "DROP MATERIALIZED VIEW v CASCADE; ALTER TABLE t ADD note text; CREATE {}",
    "ALTER MATERIALIZED VIEW v RENAME TO former; CREATE {}; DROP MATERIALIZED VIEW former CASCADE",
    "CREATE OR REPLACE {}",
], ids=["drop", "alter", "rename", "replace"])
def test_a_view_is_kept_while_its_successor_fails_over_the_rows_of_its_transaction(bare: Bare, folder: Path, statements: str) -> None:
    clock = Clock(folder)
    bare.environment = {**bare.environment, **clock.environment}
    db = connect(bare.start())
    db.execute("CREATE TABLE t (id int); CREATE MATERIALIZED VIEW v AS SELECT max(id) AS id FROM t; CREATE VIEW reader AS SELECT id FROM v")
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute(f"BEGIN; {statements.format(TOO_LARGE.replace('1KB', '500KB'))}; INSERT INTO t SELECT generate_series(1, 9000); COMMIT")
    way_back = re.search(r"ROLLBACK RELEASE \d+", " ".join(notices))[0]

    # The release of `other` shows that the driver has ended what was due.
    db.execute("CREATE TABLE other (id int)")
    db.execute("ALTER TABLE other ADD note text")
    clock.shift(120)
    bare.kill()
    db = connect(bare.start())
    until("the end of a later release", lambda: len(bare.sql("SELECT schema FROM dataprism.relations WHERE name = 'other'")) == 1, 30)
    db.execute(f"{way_back} WITH (accept = 'drop:t.note')")
    assert (rows(db, "v"), rows(db, "reader"), len(rows(db, "t"))) == ([(9000,)], [(9000,)], 9000)


def test_a_dropped_view_goes_with_its_grants_when_its_successors_run(bare: Bare, db: psycopg.Connection) -> None:
    view = "CREATE MATERIALIZED VIEW {} AS SELECT id, count(*) AS n FROM t GROUP BY id"
    db.execute("CREATE ROLE analyst")
    db.execute(f"CREATE TABLE t (id int); {view.format('v')}; GRANT SELECT ON v TO analyst")
    db.execute(f"BEGIN; DROP MATERIALIZED VIEW v; {view.format('v')}; {view.format('w')}; INSERT INTO t VALUES (1), (1); COMMIT")
    assert (rows(db, "v"), rows(db, "w")) == ([(1, 2)], [(1, 2)])
    assert [row["name"] for row in bare.sql("SELECT name FROM dataprism.relations ORDER BY 1")] == ["t", "v", "w"]
    assert db.execute("SELECT has_table_privilege('analyst', 'v', 'SELECT')").fetchone() == (False,)


LOOSE, STRICT = "CREATE TABLE t (id int, amount bigint)", "CREATE TABLE t (id int, amount int)"
TOO_MUCH = 2**40
# What prepares each way to the strict version, and what takes it.
TIGHTENINGS = {
    "switch": ([LOOSE, f"STAGE RELEASE '{STRICT}'"], "SWITCH RELEASE"),
    "rollback": ([STRICT, f"APPLY RELEASE '{LOOSE}'"], "ROLLBACK RELEASE"),
    "statement": ([LOOSE], "ALTER TABLE t ALTER amount TYPE int"),
    "transaction": ([LOOSE], "BEGIN; ALTER TABLE t ALTER amount TYPE int; COMMIT"),
}


@pytest.mark.parametrize("way", TIGHTENINGS)
@pytest.mark.parametrize("amount", [1, TOO_MUCH], ids=["fits", "lost"])
def test_a_row_that_comes_after_the_count_needs_consent_too(bare: Bare, db: psycopg.Connection, way: str, amount: int) -> None:
    """The lock keeps the switch waiting after it has counted."""
    preparation, switch = TIGHTENINGS[way]
    for statement in preparation:
        db.execute(statement)
    db.execute("BEGIN; LOCK TABLE t")
    with ThreadPoolExecutor() as pool:
        switching = pool.submit(connect(bare).execute, switch)
        assert not wait([switching], timeout=1).done
        pushed = bare.append("t", [{"id": 1, "amount": amount}, {"id": "refused by both"}])
        db.execute("COMMIT")
    assert "would lose 1 of them" in str(switching.exception()) if amount == TOO_MUCH else switching.exception() is None
    assert (pushed["accepted"], bare.sql("TABLE t", after=pushed["token"])) == (1, [{"id": 1, "amount": amount}])


@pytest.mark.parametrize("way", TIGHTENINGS)
def test_no_accepted_row_is_lost_under_steady_writes(bare: Bare, db: psycopg.Connection, way: str) -> None:
    """The records stop fitting later in each round, so that in some rounds this happens during the switch."""
    preparation, switch = TIGHTENINGS[way]
    for fitting in (1, 2, 4, 8, 16, 32):
        for statement in preparation:
            db.execute(statement)
        answers = []
        with ThreadPoolExecutor() as pool:
            switching = pool.submit(connect(bare).execute, switch)
            while not switching.done():
                answers.append(bare.append("t", [{"id": len(answers), "amount": 1 if len(answers) < fitting else TOO_MUCH}]))
        assert switching.exception() is None or re.search("rows:t|out of range", str(switching.exception()))
        found = bare.sql("SELECT id FROM t ORDER BY id", after=[answer["token"] for answer in answers[-4:]])
        assert [row["id"] for row in found] == [number for number, answer in enumerate(answers) if answer["accepted"]]
        with suppress(psycopg.Error):
            db.execute("DISCARD RELEASE")
        db.execute("DROP TABLE t")
        db.execute("DROP TOPIC t")


@pytest.mark.parametrize("gate", ["true", "false"])
@pytest.mark.parametrize("dropped_by", ["statement", "release"])
def test_a_file_needs_consent_to_bring_a_dropped_table_back(bare: Bare, dropped_by: str, gate: str) -> None:
    other = "CREATE TABLE other (id int)"
    both = f"{other}; CREATE TABLE t (id int)"
    step(bare.start(), "apply", both, file="shop")
    bare.sql("INSERT INTO t VALUES (1)")
    if dropped_by == "statement":
        bare.sql("DROP TABLE t, other")
    else:
        step(bare, "apply", other, file="shop", accept="drop:t")
    assert list(harmful(step(bare, "plan", both, file="shop"))) == ["restore:t"]
    assert harmful(step(bare, "plan", f"{both} WITH (topic = 't')", file="shop")) == {}
    assert "restore:t" in json.dumps(step(bare, "apply", both, 409, file="shop", gate=gate))
    with pytest.raises(Refused):
        bare.sql("TABLE t")
    step(bare, "apply", both, file="shop", gate=gate, accept="restore:t")
    assert bare.sql("TABLE t") == [{"id": 1}]


def test_the_consent_of_a_watch_counts_only_for_its_start(bare: Bare, folder: Path) -> None:
    file = folder / "shop.sql"
    file.write_text("CREATE TABLE t (a int NOT NULL, b int)")
    bare.start().sql("CREATE TABLE t (a int, b int); INSERT INTO t VALUES (NULL, 1), (2, NULL), (3, 3)")
    bare.stop()
    with open(bare.log_path, "ab") as log:
        bare.process = subprocess.Popen([binary(), "dev", file, "--watch", "--accept", "rows:t", "--data", bare.data, "--http", f"127.0.0.1:{bare.port}"],
                                        stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=bare.environment)
    bare.wait_ready()
    until("the first release", lambda: len(bare.sql("TABLE t")) == 2)
    file.write_text("CREATE TABLE t (a int NOT NULL, b int NOT NULL)")
    until("an answer to the edit", lambda: re.search("the last version goes on|is switched", Path(bare.log_path).read_text()))
    assert len(bare.sql("TABLE t")) == 2


def test_a_refusal_over_http_says_how_to_accept(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (day date) WITH (date_order = 'dmy')")
    bare.append("t", DAYS)
    change = "ALTER TABLE t SET (date_order = 'mdy')"
    with pytest.raises(Refused) as refusal:
        bare.sql(change)
    assert "SET accept = 'rows:t'" in json.loads(refusal.value.body)["hint"]
    bare.sql(f"SET accept = 'rows:t'; {change}")
    assert len(bare.sql("TABLE t")) == 1
