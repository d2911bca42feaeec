"""A release does no harm that it has not named, and none to other projects."""

import json
from pathlib import Path

import pytest
from shell import Shell
from test_releases import step

from testbed.postgres_client import connect
from testbed.support import Bare, until


def project(folder: Path, name: str, node: Bare, text: str, settings: str = "") -> Shell:
    return Shell(folder / name, node).write({"project.yaml": f"name: {name}\n{settings}", "a.sql": text})


def test_rows_that_would_be_refused_block_a_release(bare: Bare, folder: Path) -> None:
    shop = project(folder, "shop", bare.start(), "CREATE TABLE orders (id int)")
    shop.ask("release", "apply")
    bare.sql("TABLE orders", after=bare.append("orders", [{"id": 1}, {"id": 2, "channel": "web"}, {"id": "refused before"}])["token"])
    shop.write({"a.sql": "CREATE TABLE orders (id int, channel text NOT NULL)"})
    for name in ("preview", "apply"):
        assert "would lose 1 of them" in shop.ask("release", name, code=3)
    shop.write({"a.sql": "CREATE TABLE orders (id int, channel text)"}).ask("release", "apply")
    assert len(bare.sql("TABLE orders")) == 2
    shop.write({"a.sql": "CREATE TABLE orders (id int, channel text NOT NULL)"}).ask("release", "apply", "--accept", "rows:orders")
    assert bare.sql("TABLE orders") == [{"id": 2, "channel": "web"}]


@pytest.mark.parametrize(("old", "new", "rows", "status"), [
    ("a int", "a int PRIMARY KEY, c text NOT NULL", [{"a": 1}], 409),
    ("a int", "a text, c text NOT NULL", [{"a": 1}, {"a": "x", "c": ""}], 409),
    ("a int PRIMARY KEY, v bigint", "a int PRIMARY KEY, v int", [{"a": 1, "v": 1}, {"a": 1, "v": 2**40}], 409),
    ("a int PRIMARY KEY, v int", "a int PRIMARY KEY, v bigint", [{"a": 1, "v": 1}, {"a": 1, "v": 2**40}], 200),
    ("a int PRIMARY KEY, v int", "a int PRIMARY KEY, v int NOT NULL", [{"a": 1}, {"a": 1, "v": 2}], 200),
])
def test_only_lost_rows_count(bare: Bare, old: str, new: str, rows: list[dict], status: int) -> None:
    bare.start().sql(f"CREATE TABLE t ({old}) WITH (partitions = 1)")
    bare.sql("TABLE t", after=bare.append("t", rows)["token"])
    step(bare, "apply", f"CREATE TABLE t ({new}) WITH (partitions = 1)", status)


def test_seeds_and_variables_lose_nothing(bare: Bare, folder: Path) -> None:
    shop = project(folder, "shop", bare.start(), "CREATE VIEW v AS SELECT seats-${less} AS n, 'a-${less}' AS text\nFROM plans",
                   "seeds: {plans: {seats: int}}\nenvironments: {west: {variables: {less: -5}}}")
    assert '"many"' in shop.write({"seeds/plans.csv": "plan,seats\nfree,1\nfirm,many\n"}).ask("release", "apply", "--env", "west", code=3)
    assert f"environment west is at {bare.url}" in shop.write({"seeds/plans.csv": "plan,seats\nfree,1\n"}).ask("release", "apply", "--env", "west")
    assert bare.sql("TABLE v") == [{"n": 6, "text": "a--5"}]


def test_a_rollback_stays_in_its_project(bare: Bare, folder: Path) -> None:
    table = "CREATE TABLE invoices (n int);"
    billing = project(folder, "billing", bare.start(), f"{table} CREATE SINK copy FROM invoices WITH (connector = 'file', path = '{folder}/out')")
    billing.ask("release", "apply")
    billing.write({"a.sql": table}).ask("release", "apply", "--accept", "drop:copy")
    project(folder, "web", bare, "CREATE TABLE clicks (n int)").ask("release", "apply")
    assert "nothing to roll back" in project(folder, "third", bare, "").ask("release", "rollback", code=1)
    assert "goes on where it stopped" in billing.ask("release", "rollback")
    assert bare.sql("TABLE clicks") == []


def test_a_key_of_a_dropped_table_accepts_no_push(bare: Bare) -> None:
    def push() -> tuple[int, dict]:
        status, _, body = bare.request("POST", "/topics/t/records", b'{"id": 1}', headers={"Idempotency-Key": "monday"})
        return status, json.loads(body)

    with connect(bare.start()) as db:
        db.execute("CREATE TABLE t (id int)")
        assert push()[0] == 200
        db.execute("ALTER TABLE t ADD COLUMN name text")
        assert push()[1]["repeated"]
        db.execute("DROP TABLE t")
        db.execute("CREATE TABLE t (id int)")
    assert push()[0] == 409


@pytest.mark.parametrize("drop", ["DROP TABLE s.t CASCADE", "DROP SCHEMA s CASCADE; CREATE SCHEMA s"], ids=["table", "schema"])
@pytest.mark.parametrize("last", ["stage", "switch", "rollback"])
def test_a_dropped_table_leaves_its_topic_to_the_next(bare: Bare, last: str, drop: str) -> None:
    bare.start().sql("CREATE SCHEMA s; CREATE TABLE s.t (id int); CREATE MATERIALIZED VIEW s.v AS SELECT count(*) FROM s.t")
    bare.sql("INSERT INTO s.t VALUES (1)")
    step(bare, "stage" if last == "stage" else "apply", "CREATE TABLE s.t (id int, name text)")
    if last == "rollback":
        step(bare, last, accept="drop:s.t.name")
    with connect(bare) as db, db.transaction():
        db.execute(drop)
        db.execute("CREATE TABLE s.t (id int)")
    assert bare.sql("TABLE s.t", after=bare.append("s.t", [{"id": 2}])["token"]) == [{"id": 2}]


def notices_of(node: Bare, statement: str) -> list[str]:
    notices = []
    with connect(node) as db:
        db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        db.execute(statement)
    return notices


@pytest.mark.parametrize("rest", ["(id int)", "AS SELECT 1 AS id WHERE false"], ids=["columns", "query"])
def test_a_new_table_says_that_its_topic_has_another_name(bare: Bare, rest: str) -> None:
    step(bare.start(), "stage", "CREATE TABLE t (id int)")
    assert notices_of(bare, f"CREATE TABLE u {rest}; CREATE TEMPORARY TABLE t {rest}") == []
    [notice] = notices_of(bare, f"CREATE TABLE t {rest}")
    assert 'belongs to "staged.t"' in notice
    assert bare.sql("TABLE t", after=bare.append(notice.split('"')[-2], [{"id": 2}])["token"]) == [{"id": 2}]


def test_a_plan_says_that_a_topic_has_another_name(bare: Bare) -> None:
    bare.start().sql("CREATE SCHEMA s; CREATE TABLE s.t (id int); ALTER TABLE s.t RENAME TO renamed")
    assert 'topic "s.t" belongs to "s.renamed"' in str(step(bare, "plan", "CREATE TABLE s.t (id int)"))


@pytest.mark.parametrize(
    ("first", "drop"),
    [("stage", "TABLE s.t"), ("stage", "SCHEMA staged CASCADE"), ("apply", "TABLE s.t"), ("apply", "SCHEMA s CASCADE")],
)
def test_a_drop_says_which_release_it_breaks(bare: Bare, first: str, drop: str) -> None:
    bare.start().sql("CREATE SCHEMA s; CREATE TABLE s.t (id int); CREATE TABLE u (id int); CREATE TABLE apart (id int)")
    step(bare, first, "CREATE TABLE s.t (id int, name text); CREATE TABLE u (id int, name text)")
    assert notices_of(bare, "DROP TABLE apart") == []
    lost, name = ("switched", "switch") if first == "stage" else ("rolled back", "rollback")
    assert notices_of(bare, f"DROP {drop}") == [f"release 1 can no longer be {lost}, because this drops a part of it"]
    assert 400 <= bare.request("POST", f"/admin/v1/releases/{name}")[0] < 500
    until("its end", lambda: "dropped meanwhile" in str(bare.sql("SHOW RELEASES")))


def test_a_drop_names_no_release_that_has_changed_only_what_it_drops(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (id int)")
    bare.sql("ALTER TABLE t ADD name text")
    assert notices_of(bare, "DROP TABLE t") == []


@pytest.mark.parametrize("drop", ["TABLE t", "SCHEMA s"])
def test_a_drop_says_what_a_staged_sink_or_table_needs(bare: Bare, drop: str) -> None:
    bare.start().sql("CREATE SCHEMA s; CREATE TABLE t (id int)")
    step(bare, "stage", "CREATE SINK out FROM t WITH (connector = 'blackhole'); CREATE TABLE s.new (id int)")
    assert notices_of(bare, f"DROP {drop}") == ["release 1 can no longer be switched, because this drops a part of it"]


def test_a_plan_names_a_topic_that_a_version_of_another_file_has(bare: Bare) -> None:
    step(bare.start(), "stage", "CREATE TABLE t (id int)", file="first")
    assert 'shares topic "t" with "staged.t"' in str(step(bare, "plan", "CREATE TABLE u (id int) WITH (topic = 't')", file="second"))


def test_an_expectation_excludes_rows_in_its_own_transaction(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (-1)")
    with connect(bare) as db, db.transaction():
        db.execute("CREATE EXPECTATION positive ON t CHECK (id > 0) ON VIOLATION EXCLUDE")
        db.execute("CREATE VIEW v AS TABLE t")
        assert db.execute("TABLE v").fetchall() == [(1,)]
