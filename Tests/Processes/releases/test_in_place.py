"""Options that touch no row change in place. Each test first deletes the records, so a view that was built again would lose its rows."""

import json
import subprocess
from pathlib import Path

import pytest
from test_releases import refusal, step
from test_sharing import forget

from testbed.node import Node, binary
from testbed.support import Bare, until

PIPELINE = """CREATE TABLE t (id int PRIMARY KEY CHECK (id > 0), n int){keyed};
    CREATE TABLE e (n int, at timestamp) WITH (partitions = 1, event_time = 'at', lateness = '1 minute'{table});
    CREATE MATERIALIZED VIEW total{view} AS SELECT sum(n) AS n FROM e;
    CREATE VIEW plain AS SELECT count(*) AS n FROM e;
    CREATE SINK out FROM plain WITH (connector = 'file', path = '{folder}/out'{sink});"""


class Shop:
    def __init__(self, node: Bare, folder: Path, **options: str) -> None:
        self.node, self.folder = node.start(), folder
        (folder / "out").mkdir()
        self.release("apply", **options)
        self.sent = 0
        self.add(3)
        forget(node, e=3)
        self.first_ids = self.ids()

    def release(self, action: str, status: int = 200, accept: str = "", more: str = "", **options: str) -> dict:
        text = PIPELINE.format(**{"keyed": "", "table": "", "view": "", "sink": ""} | options, folder=self.folder) + more
        return step(self.node, action, text, status, file="shop.sql", **({"accept": accept} if accept else {}))

    def add(self, count: int) -> None:
        self.sent += count
        token = self.node.append("e", [{"n": 1, "at": "2020-01-01"}] * count)["token"]
        assert self.node.sql("TABLE total", after=token) == [{"n": self.sent}]
        until("the sink", lambda: self.has_written("out"))

    def has_written(self, sink: str) -> bool:
        return any(f'"n":{self.sent}}}' in path.read_text() for path in self.folder.glob(f"{sink}/**/[!.]*.ndjson"))

    def ids(self) -> list[dict]:
        return self.node.sql("SELECT oid FROM pg_class WHERE relname IN ('t', 'e', 'total') AND relnamespace = 'public'::regnamespace ORDER BY relname")

    def check_kept(self) -> None:
        assert self.ids() == self.first_ids
        self.add(1)


def definition(node: Node, name: str) -> str:
    return node.sql(f"SELECT definition FROM dataprism.relations WHERE schema = 'public' AND name = '{name}'")[0]["definition"]


@pytest.mark.parametrize(("place", "name", "options", "word"), [
    ("table", "e", ", retention = '30 days', idle_timeout = '1 hour'", "idle_timeout = '1 hour'"),
    ("keyed", "t", " WITH (retention = '30 days', dead_letters = 'forever')", "dead_letters = 'forever'"),
    ("view", "total", " WITH (memory = '100MB', freshness = '1 minute')", "freshness = '1 minute'"),
    ("sink", "out", ", interval = '20 milliseconds', freshness = '1 minute'", "20 milliseconds"),
], ids=["table", "table without options", "view", "sink"])
def test_a_release_adds_and_removes_options_in_place(bare: Bare, folder: Path, place: str, name: str, options: str, word: str) -> None:
    shop = Shop(bare, folder)
    plan = shop.release("plan", **{place: options})
    assert [(line["name"], line["change"]) for line in plan["relations"]] == [(name, "in place")]
    shop.release("stage", **{place: options})
    assert word not in definition(bare, name)
    step(bare, "switch", accept=f"retention:{name}")
    assert word in definition(bare, name)
    assert shop.release("plan", **{place: options})["relations"] == []
    shop.check_kept()
    last = bare.sql("SELECT name, sql_before, sql_after FROM dataprism.changes ORDER BY change DESC LIMIT 1")[0]
    assert (last["name"], word in last["sql_before"], word in last["sql_after"]) == (name, False, True)

    bare.kill()
    step(bare.start(), "rollback")
    assert word not in definition(bare, name)
    assert shop.release("plan")["relations"] == []
    shop.release("apply", accept=f"retention:{name}", **{place: options})
    shop.release("apply")
    assert word not in definition(bare, name)
    shop.check_kept()


def test_a_shorter_retention_needs_consent_and_takes_effect(bare: Bare, folder: Path) -> None:
    bare.extra = ["--snapshot-interval", "1"]
    shop = Shop(bare, folder, table=", retention = '1 day'")
    shop.release("apply", table=", retention = '30 days'")
    assert "retention:e" in json.dumps(step(bare, "rollback", status=409))
    assert "retention:e" in json.dumps(shop.release("apply", 409, table=", retention = '1 second'"))
    shop.add(2)
    shop.release("apply", accept="retention:e", table=", retention = '1 second'")
    step(bare, "finish")
    until("the records to go", lambda: bare.request("POST", "/admin/v1/snapshots/create") and bare.sql("TABLE e") == [])
    shop.check_kept()


def test_a_statement_shortens_a_retention_at_once_although_an_earlier_release_is_kept(bare: Bare, folder: Path) -> None:
    bare.extra = ["--snapshot-interval", "1"]
    shop = Shop(bare, folder, table=", retention = '30 days'")
    shop.release("apply", accept="retention:e", table=", retention = '20 days'")
    bare.sql("ALTER TABLE e SET (retention = '1 second')")
    until("the records to go", lambda: bare.request("POST", "/admin/v1/snapshots/create") and bare.sql("TABLE e") == [])


def test_a_rollback_sets_back_only_what_its_release_has_changed(bare: Bare, folder: Path) -> None:
    shop = Shop(bare, folder)
    shop.release("apply", table=", idle_timeout = '1 hour'")
    bare.sql("ALTER TABLE e SET (retention = '9 days')")
    step(bare, "rollback")
    assert "9 days" in definition(bare, "e") and "idle_timeout" not in definition(bare, "e")


def test_options_change_in_place_beside_other_changes(bare: Bare, folder: Path) -> None:
    shop = Shop(bare, folder)
    view = "CREATE MATERIALIZED VIEW keys AS SELECT id FROM t WHERE id > {};"
    shop.release("apply", more=view.format(0))
    bare.sql("INSERT INTO t VALUES (1, 1), (2, 2)")
    shop.release("apply", table=", skew = '2 hours'", keyed=" WITH (retention = '9 days')", accept="retention:t", more=view.format(1))
    assert bare.sql("TABLE keys") == [{"id": 2}] and "2 hours" in definition(bare, "e") and "9 days" in definition(bare, "t")
    step(bare, "rollback")
    assert len(bare.sql("TABLE keys")) == 2 and "skew" not in definition(bare, "e") and "retention" not in definition(bare, "t")
    shop.check_kept()


@pytest.mark.parametrize("form", ["{}", "BEGIN; {}; COMMIT"], ids=["alone", "transaction"])
def test_statements_change_options_in_place(bare: Bare, folder: Path, form: str) -> None:
    shop = Shop(bare, folder)
    for statement, name, word in [
        ("ALTER TABLE e SET (retention = '9 days', skew = 'none')", "e", "skew = 'none'"),
        ("CREATE OR REPLACE MATERIALIZED VIEW total WITH (memory = '100MB') AS SELECT sum(n) AS n FROM e", "total", "100MB"),
        ("ALTER SINK out SET (interval = '20 milliseconds')", "out", "20 milliseconds"),
    ]:
        bare.sql(form.format(statement))
        assert word in definition(bare, name)
        shop.check_kept()
    bare.sql(form.format("ALTER TABLE e RESET (skew, retention); ALTER SINK out RESET (interval)"))
    bare.sql(form.format("CREATE OR REPLACE MATERIALIZED VIEW total AS SELECT sum(n) AS n FROM e"))
    assert shop.release("plan")["relations"] == []
    shop.check_kept()


def test_a_bad_value_is_refused_and_changes_nothing(bare: Bare, folder: Path) -> None:
    shop = Shop(bare, folder)
    before = bare.sql("TABLE dataprism.relations")
    for options in ({"table": ", retention = 'soon'"}, {"view": " WITH (memory = 'soon')"}, {"sink": ", interval = 'soon'"}):
        assert "soon" in shop.release("apply", 400, **options)["message"]
    assert "soon" in refusal(bare, "ALTER SINK out SET (interval = 'soon')")
    assert "A release changes the others" in refusal(bare, f"ALTER SINK out SET (path = '{folder}/other')")
    assert bare.sql("TABLE dataprism.relations") == before


def test_tables_of_one_topic_change_their_retention_together(bare: Bare) -> None:
    text = "CREATE TABLE a (n int) WITH (topic = 'x', retention = '{}'); CREATE TABLE b (n int) WITH (topic = 'x', retention = '{}')"
    step(bare.start(), "apply", text.format("1 day", "1 day"))
    assert "differs from that of table" in step(bare, "apply", text.format("2 days", "3 days"), 400)["message"]
    step(bare, "apply", text.format("2 days", "2 days"))
    assert "2 days" in definition(bare, "a") and "2 days" in definition(bare, "b")


def test_a_sink_goes_on_with_its_new_interval(bare: Bare, folder: Path) -> None:
    shop = Shop(bare, folder, sink=", interval = '20 milliseconds'")
    (folder / "witness").mkdir()
    bare.sql(f"CREATE SINK witness FROM total WITH (connector = 'file', path = '{folder}/witness', interval = '200 milliseconds')")
    bare.sql("ALTER SINK out SET (interval = '1 day')")
    # A sink that begins may write one batch at once. Each later batch of the witness takes ten of the former intervals.
    for _ in range(3):
        bare.append("e", [{"n": 1, "at": "2020-01-01"}])
        shop.sent += 1
        until("the witness", lambda: shop.has_written("witness"))
    assert not shop.has_written("out")
    shop.release("apply", sink=", interval = '30 milliseconds'")
    until("the row that has waited", lambda: shop.has_written("out"))
    shop.check_kept()


def test_a_source_goes_on_with_its_new_options(bare: Bare, folder: Path) -> None:
    text = f"CREATE SOURCE s (n int PRIMARY KEY) WITH (connector = 'file', path = '{folder}/in.json', follow = true, mode = 'document', settle_time = '{{}}')"
    (folder / "in.json").write_text('{"n": 1}\n')
    step(bare.start(), "apply", text.format("1 day"))
    answer = step(bare, "apply", text.format("10 milliseconds"))
    assert "in place s" in json.dumps(answer)
    (folder / "in.json").write_text('{"n": 22}\n')
    until("the new document", lambda: bare.sql("TABLE s") == [{"n": 22}])


def test_dev_watch_changes_options_in_place(bare: Bare, folder: Path) -> None:
    text = "CREATE TABLE t (n int) WITH (partitions = 1, retention = '{}'); CREATE MATERIALIZED VIEW total AS SELECT sum(n) AS n FROM t"
    (file := folder / "watched.sql").write_text(text.format("1 day"))
    with open(bare.log_path, "ab") as log:
        bare.process = subprocess.Popen([binary(), "dev", file, "--watch", "--data", bare.data, "--http", f"127.0.0.1:{bare.port}"],
                                        stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=bare.environment)
    bare.wait_ready()
    until("the table", lambda: bare.sql("INSERT INTO t VALUES (5)") is not None)
    forget(bare, t=1)
    file.write_text(text.format("2 days"))
    until("the release", lambda: "is switched: in place t" in Path(bare.log_path).read_text())
    assert bare.sql("TABLE total") == [{"n": 5}]
