"""Whatever names a column goes on with that column when it is renamed: readers of a view, rights, and the options of sinks."""

import json
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest
from test_releases import step
from test_sharing import forget, restart, rows

from testbed import kafka
from testbed.brokers import Redis
from testbed.support import Bare, until
from testbed.topic_client import Topics

VIEWS = """CREATE TABLE t (k int, a int); INSERT INTO t VALUES (1, 10), (1, 5), (2, 7);
CREATE {kind} v AS SELECT k, sum(a) AS total FROM t GROUP BY k; COMMENT ON COLUMN v.total IS 'all of it';
CREATE VIEW whole AS SELECT * FROM v; CREATE MATERIALIZED VIEW large AS SELECT k, total FROM v WHERE total > 8"""


@pytest.mark.parametrize(("kind", "word"), [("VIEW", "VIEW"), ("MATERIALIZED VIEW", "MATERIALIZED VIEW"), ("MATERIALIZED VIEW", "TABLE")])
def test_a_column_of_a_view_is_renamed_as_in_postgresql(db: psycopg.Connection, postgres: str, kind: str, word: str) -> None:
    def outcome(side: psycopg.Connection, text: str) -> object:
        try:
            cursor = side.execute(text)
        except psycopg.Error as error:
            return error.sqlstate, error.diag.message_primary
        return ([column.name for column in cursor.description], cursor.fetchall()) if cursor.description else None

    with psycopg.connect(postgres, autocommit=True) as real:
        for text in (
            VIEWS.format(kind=kind), f"ALTER {word} v RENAME total TO amount", f"ALTER {word} v RENAME COLUMN k TO total",
            f"ALTER {word} v RENAME nothing TO x", f"ALTER {word} v RENAME total TO amount", f"ALTER {word} IF EXISTS nothing RENAME a TO b",
            "ALTER TABLE t RENAME a TO b", f"BEGIN; ALTER {word} v RENAME total TO \"The Key\"; COMMIT",
            "SELECT * FROM v ORDER BY 1", "SELECT * FROM whole ORDER BY 1", "TABLE large", "SELECT col_description('v'::regclass, 2)",
        ):
            assert outcome(db, text) == outcome(real, text), text


def test_a_renamed_column_of_a_view_keeps_its_rows_rights_and_index(bare: Bare, db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (k int, a int) WITH (partitions = 1); CREATE MATERIALIZED VIEW v AS SELECT k, sum(a) AS total FROM t GROUP BY k")
    db.execute("INSERT INTO t VALUES (1, 10), (2, 7); CREATE INDEX by_total ON v (total)")
    for text in ("CREATE ROLE clerk", "GRANT SELECT (total) ON v TO clerk", "ALTER MATERIALIZED VIEW v ENABLE ROW LEVEL SECURITY", "CREATE POLICY large ON v USING (total > 8)"):
        db.execute(text)
    forget(bare, t=2)
    db.execute("ALTER MATERIALIZED VIEW v RENAME total TO amount")
    # The new column has the former name, and must not get the rights that went with it.
    db.execute("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT k, sum(a) AS amount, k AS total FROM t GROUP BY k")
    db = restart(bare, 3)
    assert rows(db, "v") == [(1, 10, 1), (2, 7, 2)]
    assert "(amount)" in db.execute("SELECT indexdef FROM pg_indexes WHERE indexname = 'by_total'").fetchone()[0]
    db.execute("SET ROLE clerk")
    assert db.execute("SELECT amount FROM v").fetchall() == [(10,)]
    with pytest.raises(psycopg.errors.InsufficientPrivilege):
        db.execute("SELECT total FROM v")


@pytest.fixture
def redis(folder: Path) -> Iterator[Redis]:
    server = Redis(folder).start()
    yield server
    server.kill()


def test_a_template_follows_and_the_target_stays(bare: Bare, db: psycopg.Connection, redis: Redis) -> None:
    def target() -> dict[str, str]:
        return {key: client.get(key) for key in client.keys("shop:*")}

    client = redis.client()
    db.execute("CREATE TABLE t (id int PRIMARY KEY, region text, note text); INSERT INTO t VALUES (1, 'north', 'one'), (2, 'south', 'two')")
    db.execute(f"""CREATE SINK s FROM t WITH ({redis.options}, prefix = 'shop:', key = '{{region}}:{{id}}',
        value_column = 'note', interval = '10 milliseconds')""")
    until("the rows", lambda: len(target()) == 2)
    # The deletion is still to be written in the former columns when these have swapped their names.
    db.execute("ALTER SINK s PAUSE")
    db.execute("DELETE FROM t WHERE id = 2")
    for old, new in [("region", "x"), ("note", "region"), ("x", "note")]:
        db.execute(f"ALTER TABLE t RENAME {old} TO {new}")
    db = restart(bare, 2)
    db.execute("ALTER SINK s RESUME")
    db.execute("INSERT INTO t VALUES (3, 'west', 'three')")
    until("the difference", lambda: target() == {"shop:north:1": "one", "shop:west:3": "three"})


def test_the_columns_of_records_follow(broker: kafka.Broker, bare: Bare, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("TEST_LOG")
    topics = Topics(broker)
    for name in ("out", "other"):
        topics.create(name)
    pipeline = "CREATE TABLE t ({}) WITH (partitions = 1); CREATE SINK s FROM t WITH (" + topics.options("out") + ", key_columns = '{}', value_columns = '{}')"
    step(bare.start(), "apply", pipeline.format("who text, a int, b int", "who", "a,b"))
    bare.sql("INSERT INTO t VALUES ('ada', 1, 2)")
    until("the first record", lambda: topics.read("out"))
    bare.sql("ALTER TABLE t RENAME who TO customer")
    step(bare, "apply", pipeline.format("customer text, a int, c int", "customer", "a,c"), accept="rename:t.b=c,sink:s")
    bare.sql("INSERT INTO t VALUES ('bob', 3, 4)")
    records = until("the second record", lambda: len(found := topics.read("out")) > 1 and found[-1].key() == b"bob" and found)
    assert [(one.key(), json.loads(one.value())) for one in records] == [(b"ada", {"a": 1, "b": 2}), (b"bob", {"a": 3, "c": 4})]

    bare.sql(f"CREATE SINK pairs FROM t WITH ({topics.options('other')}, key_columns = 'customer, a')")
    assert b"writes the names of its key_columns" in bare.request("POST", "/sql", b"ALTER TABLE t RENAME a TO x")[2]
