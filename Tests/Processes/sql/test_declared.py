"""What a table declares holds for all of its input, and a statement means the same on every port."""

import itertools
import json
import random
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from pathlib import Path

import psycopg
import pytest
from psycopg import errors

from testbed.node import Node, Refused, binary
from testbed.postgres_client import connect
from testbed.support import Bare, Cluster, Single, run, until

TIMED = "CREATE TABLE t (id int, at timestamp) WITH (event_time = 'at', lateness = '10 seconds', partitions = {})"


def column(node: Node, query: str, after: str | None = None) -> list:
    return [next(iter(row.values())) for row in node.sql(query, after=after)]


def refusal(node: Node, statement: str) -> str:
    with pytest.raises(Refused) as refused:
        node.sql(statement)
    return refused.value.body.decode()


def succeeds(action: Callable[[], object], *reasons: str) -> bool:
    """Whether the action succeeds. It may fail only with one of these texts in its error."""
    try:
        action()
    except Refused as refused:
        assert any(reason in str(refused) for reason in reasons), refused
        return False
    return True


# MARK: Ports

ON_EVERY_PORT = """
CREATE TABLE t (id int PRIMARY KEY, note text)
INSERT INTO t VALUES (1, 'first')
INSERT INTO t VALUES (2, 'beside a duplicate'), (1, 'second')
INSERT INTO t VALUES (3, 'twice'), (3, 'twice')
INSERT INTO t SELECT * FROM t
INSERT INTO t VALUES (1, 'third') ON CONFLICT (id) DO UPDATE SET note = excluded.note
DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY, note text)
INSERT INTO t VALUES (1, 'again')
ALTER TABLE t RENAME TO former; CREATE TABLE t (id int, note text)
INSERT INTO t VALUES (4, 'without a key')
DROP TABLE t; CREATE TABLE t (id int, note text)
"""


def test_http_answers_as_postgresql_does(bare: Bare, postgres: str) -> None:
    bare.start()
    with psycopg.connect(postgres, autocommit=True, row_factory=psycopg.rows.dict_row) as real:
        for statement in ON_EVERY_PORT.strip().splitlines():
            try:
                real.execute(statement)
            except psycopg.Error as error:
                assert error.sqlstate in refusal(bare, statement)
            else:
                bare.sql(statement)
            assert bare.sql("TABLE t ORDER BY id") == real.execute("TABLE t ORDER BY id").fetchall(), statement


def test_a_push_replaces_by_key_and_a_named_topic_has_the_old_records(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1)")
    assert column(bare, "SELECT n FROM t", bare.append("t", [{"id": 1, "n": 2}])["token"]) == [2]
    bare.sql("DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY, n int) WITH (topic = 't')")
    assert column(bare, "SELECT n FROM t") == [2]
    assert "duplicate_keys" in refusal(bare, "SET duplicate_keys = replace")


# MARK: CHECK

@pytest.mark.parametrize("key", ["", "PRIMARY KEY"])
def test_a_push_that_breaks_a_check_is_a_dead_letter_also_in_a_replay(bare: Bare, key: str) -> None:
    bare.extra = ["--snapshots", "none"]
    bare.start().sql(f"""CREATE TABLE t (id int {key}, n int CONSTRAINT small CHECK (100 / n > 9),
        twice int GENERATED ALWAYS AS (n * 2) STORED CONSTRAINT not_six CHECK (twice <> 6))""")
    answer = bare.append("t", [{"id": id, "n": n} for id, n in enumerate([1, 50, None, 0, 3])])
    assert (answer["accepted"], answer["malformed"]) == (2, 3)
    letters = bare.sql("SELECT message, record FROM t.dead ORDER BY record", after=answer["token"])
    assert [(letter["message"], json.loads(letter["record"])["n"]) for letter in letters] == [
        ('the row violates check constraint "small"', 50), ('check constraint "small": division by zero', 0),
        ('the row violates check constraint "not_six"', 3)]
    bare.sql("ALTER TABLE t DROP CONSTRAINT small")
    assert bare.append("t", [{"id": 5, "n": 50}])["accepted"] == 1
    bare.sql("ALTER TABLE t ADD CHECK (n > 1 AND n < 20) NOT VALID")
    last = bare.append("t", [{"id": 6, "n": 50}])
    assert last["accepted"] == 0
    for _ in range(2):
        assert column(bare, "SELECT id FROM t ORDER BY 1", last["token"]) == [0, 2, 5]
        assert column(bare, "SELECT count(*) FROM t.dead") == [4]
        bare.kill()
        bare.start()


def test_a_refused_push_leaves_the_row_of_its_key_and_a_deletion_passes(bare: Bare) -> None:
    bare.start().sql("""CREATE TABLE t (id int PRIMARY KEY, n int CHECK (n IS NOT NULL AND n > 0)) WITH (format = 'debezium');
        INSERT INTO t VALUES (1, 1), (2, 2)""")
    changes = [{"op": "u", "before": None, "after": {"id": 1, "n": -1}}, {"op": "d", "before": {"id": 2}, "after": None}]
    assert bare.sql("TABLE t", after=bare.append("t", changes)["token"]) == [{"id": 1, "n": 1}]


def test_a_check_means_the_same_in_every_time_zone(bare: Bare, db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (at timestamptz CHECK (at::date <> '2026-03-01')); SET TimeZone = 'America/St_Johns'")
    for check in ("at::date <> '2026-04-01'", "at > DATE '2020-01-01'"):
        with pytest.raises(errors.FeatureNotSupported, match="AT TIME ZONE"):
            db.execute(f"ALTER TABLE t ADD CHECK ({check})")
    db.execute("ALTER TABLE t ADD CHECK ((at AT TIME ZONE 'America/St_Johns')::date <> '2026-04-01'); ALTER TABLE t ADD COLUMN n int")
    for at in ("2026-03-01T01:00Z", "2026-04-02T01:00Z"):
        assert bare.append("t", [{"at": at}])["accepted"] == 0
        with pytest.raises(errors.CheckViolation):
            db.execute(f"INSERT INTO t VALUES ('{at}')")
    db.execute("INSERT INTO t VALUES ('2026-03-02T01:00Z'), ('2026-04-01T01:00Z')")


def test_pushes_that_are_appended_together_each_get_their_own_count(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (n int CHECK (n % 3 = 0))")
    batches = [range(first, first + first % 4 + 1) for first in range(200)]
    with ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(lambda batch: bare.append("t", [{"n": n} for n in batch]), batches))
    assert [answer["accepted"] for answer in answers] == [sum(n % 3 == 0 for n in batch) for batch in batches]


def test_corrections_cannot_bring_in_a_row_that_breaks_a_constraint(bare: Bare) -> None:
    bare.start().sql(TIMED.format(1))
    bare.sql("INSERT INTO t VALUES (-1, '2026-03-02'), (1, '2026-03-02'); DELETE FROM t WHERE id < 0")
    bare.append("t", [{"id": -2, "at": "2026-03-01"}])
    bare.sql("ALTER TABLE t ADD CONSTRAINT positive CHECK (id > 0)")
    bare.append("t", [{"id": -3, "at": "2026-03-03"}])
    for statement in ("UNDO AMENDMENT 1 OF t", "BACKFILL t", "RETRY DEAD LETTERS OF t", "CORRECT DEAD LETTERS OF t SET record = record"):
        assert "23514" in refusal(bare, statement)
    bare.sql("""CORRECT DEAD LETTERS OF t SET record = replace(record, '-3,', '3,') WHERE reason = 'malformed';
        ALTER TABLE t ADD UNIQUE (id)""")
    assert "t_id_key" in refusal(bare, "CORRECT DEAD LETTERS OF t SET record = replace(record, '-2,', '3,')")
    assert column(bare, "SELECT id FROM t ORDER BY 1") == [1, 3]


# MARK: Input that could bypass a constraint

def test_pushes_that_could_break_a_key_are_refused(bare: Bare) -> None:
    bare.start().sql("""CREATE TABLE parent (id int PRIMARY KEY, n int, UNIQUE (id, n)) WITH (format = 'debezium');
        CREATE TABLE child (id int CONSTRAINT rule REFERENCES parent); CREATE TABLE noted (id int REFERENCES parent NOT ENFORCED);
        CREATE TABLE once (id int CONSTRAINT rule UNIQUE); CREATE TABLE indexed (id int); CREATE UNIQUE INDEX rule ON indexed (abs(id))""")
    for table in ("child", "once", "indexed"):
        with pytest.raises(Refused, match=r"409.*takes no pushes.*rule.*INSERT"):
            bare.append(table, [{"id": 1}])
    assert bare.append("noted", [{"id": 1}])["accepted"] == bare.append("parent", [{"op": "c", "after": {"id": 1}}])["accepted"] == 1
    for change in ({"op": "d", "before": {"id": 1}}, {"op": "t"}):
        with pytest.raises(Refused, match="cannot delete.*rule"):
            bare.append("parent", [change])
    bare.sql("ALTER TABLE once DROP CONSTRAINT rule; DROP INDEX rule; DROP TABLE child")
    for table, row in (("once", {"id": 1}), ("indexed", {"id": 1}), ("parent", {"op": "d", "before": {"id": 1}})):
        assert bare.append(table, [row])["accepted"] == 1


def test_constraints_that_other_input_could_bypass_are_refused(bare: Bare, folder: Path) -> None:
    (folder / "in.json").write_text('{"id": 1}\n')
    file = f"connector = 'file', path = '{folder}/in.json'"
    bare.start().sql(f"""CREATE SOURCE fed (id int PRIMARY KEY, n int) WITH ({file}); CREATE TABLE parent (id int PRIMARY KEY, n int);
        CREATE TABLE checked (n int CHECK (n > 0)); CREATE TABLE shared (n int); CREATE TABLE twin (n int) WITH (topic = 'shared');
        CREATE TABLE gone (n int); INSERT INTO gone VALUES (-1); DROP TABLE gone""")
    for statement, reason in {
        **{f"CREATE SOURCE s (id int {rule}) WITH ({file}, storage = '{storage}')": "come from connector"
           for rule in ("CHECK (id > 1)", "UNIQUE", "REFERENCES parent") for storage in ("stored", "virtual")},
        "ALTER TABLE fed ADD CHECK (n > 0)": "come from connector",
        "ALTER TABLE fed ADD COLUMN m int CHECK (m > 0)": "come from connector",
        "CREATE UNIQUE INDEX ON fed (n)": "come from connector",
        "CREATE TABLE s (id int REFERENCES fed)": "NOT ENFORCED",
        "CREATE TABLE s (id int REFERENCES parent (n))": "42830",
        "CREATE TABLE s (id date REFERENCES parent)": "42804",
        "CREATE TABLE s (n int) WITH (topic = 'checked')": "could bypass",
        "ALTER TABLE shared ADD UNIQUE (n)": "shares topic",
        "CREATE TABLE s (n int CHECK (n > 0)) WITH (topic = 'gone')": "add it afterwards",
    }.items():
        assert reason in refusal(bare, statement), statement
    bare.sql("CREATE TABLE s (id int REFERENCES fed NOT ENFORCED); CREATE UNIQUE INDEX ON fed (id, n); CREATE TABLE gone (n int CHECK (n > 0))")


def test_a_release_cannot_give_a_constraint_unchecked_input(bare: Bare, folder: Path) -> None:
    (folder / "in.json").write_text('{"id": -1}\n')
    bare.start().sql("""CREATE TABLE checked (id int CHECK (id > 0)); CREATE TABLE indexed (id int); CREATE UNIQUE INDEX ON indexed (id);
        CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (id int REFERENCES parent);
        CREATE TABLE gone (id int); INSERT INTO gone VALUES (-1); DROP TABLE gone""")
    for table in ("checked (id int CHECK (id > 0))", "indexed (id int)", "parent (id int PRIMARY KEY)"):
        release = f"APPLY RELEASE $$ CREATE TABLE {table} WITH (connector = 'file', path = '{folder}/in.json') $$"
        assert "come from connector" in refusal(bare, release), table
    assert "23514" in refusal(bare, "APPLY RELEASE $$ CREATE TABLE checked (id int CHECK (id > 0)) WITH (topic = 'gone') $$")
    assert bare.sql("TABLE checked") == []


def test_a_change_lets_no_dead_letter_past_a_constraint(bare: Bare) -> None:
    change = "ALTER TABLE t ALTER size TYPE bigint"
    bare.start().sql("CREATE TABLE t (id int, size int) WITH (partitions = 1)")
    bare.append("t", [{"id": 1, "size": 1}, {"id": -1, "size": 2**40}])
    bare.sql("ALTER TABLE t ADD CHECK (id > 0)")
    assert "outside of a transaction" in refusal(bare, f"BEGIN; {change}; COMMIT")
    assert "23514" in refusal(bare, change)
    bare.sql("DISMISS DEAD LETTERS OF t")
    bare.append("t", [{"id": -3, "size": 1}])
    bare.sql(f"BEGIN; {change}; COMMIT")
    assert column(bare, "SELECT id FROM t") == [1]


@pytest.mark.parametrize("change", ["SET (lateness = '2 days')", "ALTER note DROP NOT NULL", "DROP COLUMN note"])
def test_a_change_that_keeps_verdicts_lets_no_dead_letter_in(bare: Bare, change: str) -> None:
    bare.start().sql("CREATE TABLE t (id int, note text NOT NULL, at timestamp) WITH (event_time = 'at', lateness = '1 second', partitions = 1)")
    bare.append("t", [{"id": 1, "note": "", "at": "2026-03-02"}, {"id": -1, "note": "", "at": "2026-03-01"}, {"id": -2, "at": "2026-03-02"}])
    bare.sql("ALTER TABLE t ADD CHECK (id > 0)")
    bare.sql(f"BEGIN; ALTER TABLE t {change}; COMMIT")
    assert column(bare, "SELECT id FROM t") == [1]


def test_a_view_has_only_the_unique_indexes_that_its_query_guarantees(bare: Bare) -> None:
    view = "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT a, {} FROM t GROUP BY {}"
    bare.start().sql(f"CREATE TABLE t (a int, b int); {view.format('max(b) AS b', 'a')}; CREATE UNIQUE INDEX once ON v (a)")
    assert "unique in (a)" in refusal(bare, "CREATE UNIQUE INDEX ON v (b)")
    assert "no longer fits" in refusal(bare, view.format("b", "a, b"))


def test_a_constraint_that_is_replaced_under_its_name_stops_an_open_transaction(bare: Bare, db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (n int CONSTRAINT rule CHECK (n > 0)); COMMIT; BEGIN; INSERT INTO t VALUES (1)")
    bare.sql("ALTER TABLE t DROP CONSTRAINT rule, ADD CONSTRAINT rule CHECK (n > 5)")
    with pytest.raises(errors.SerializationFailure):
        db.execute("COMMIT")
    assert bare.sql("TABLE t") == []


@pytest.mark.parametrize("change", ["ALTER TABLE t ADD CHECK (n > 0)", "CREATE UNIQUE INDEX ON t (abs(n))", "ALTER TABLE t ADD COLUMN m int, ADD CHECK (n > 0)"])
@pytest.mark.parametrize("key", ["", "PRIMARY KEY"])
def test_commit_finds_a_push_that_came_after_the_constraint(bare: Bare, db: psycopg.Connection, change: str, key: str) -> None:
    bare.sql(f"CREATE TABLE t (n int {key}); INSERT INTO t VALUES (1)")
    db.execute(f"BEGIN; {change}")
    assert bare.append("t", [{"n": -1}])["accepted"] == 1
    with pytest.raises((errors.CheckViolation, errors.UniqueViolation)):
        db.execute("COMMIT")
    assert bare.append("t", [{"n": -2}])["accepted"] == 1


def test_a_rollback_checks_the_rows_for_a_constraint_that_comes_back(bare: Bare) -> None:
    bare.start()
    for check in ("CHECK (n > 0)", ""):
        bare.sql(f"APPLY RELEASE $$ CREATE TABLE t (n int {check}) $$ WITH (file = 't.sql', replace = true)")
    assert bare.append("t", [{"n": -1}])["accepted"] == 1
    assert "23514" in refusal(bare, "ROLLBACK RELEASE")


def race_with_a_new_check(owner: Node, writer: Node, rounds: int) -> None:
    """A row that breaks a CHECK is written while the CHECK is added. Exactly one of the two may succeed."""
    db, dice = connect(writer), random.Random(1)

    def copy(table: str) -> bool:
        try:
            with db.cursor().copy(f"COPY {table} FROM STDIN") as rows:
                rows.write_row((-1,))
        except (errors.CheckViolation, errors.SerializationFailure):
            return False
        return True

    writes = [lambda table: succeeds(lambda: writer.sql(f"INSERT INTO {table} VALUES (-1)"), "23514", "could not serialize"), copy,
              lambda table: writer.append(table, [{"n": -1}])["accepted"] == 1]
    for number in range(rounds):
        table = f"t{number}"
        db.execute(f"CREATE TABLE {table} (n int {'PRIMARY KEY' * (number % 4 == 0)})")
        with ThreadPoolExecutor(1) as pool:
            adding = pool.submit(succeeds, lambda table=table: owner.sql(f"ALTER TABLE {table} ADD CHECK (n > 0)"), "23514")
            time.sleep(dice.random() * 0.008)
            is_written = writes[number % 3](table)
        assert is_written != adding.result(), table
        until("the row, if it was written", lambda table=table, rows=[-1] * is_written: column(owner, f"TABLE {table}") == rows)


def test_no_row_slips_past_a_new_check(bare: Bare) -> None:
    race_with_a_new_check(bare.start(), bare, 90)


@pytest.mark.seconds(20)
def test_no_row_of_another_node_slips_past_a_new_check(cluster: Cluster) -> None:
    race_with_a_new_check(*cluster.start(2), 45)


@pytest.mark.parametrize("view", ["", "; CREATE MATERIALIZED VIEW v AS TABLE t"])
def test_no_accepted_push_is_lost_while_a_table_gets_a_key(bare: Bare, view: str) -> None:
    bare.start().sql(f"CREATE TABLE t (id int){view}")
    accepted, is_over = [], threading.Event()

    def push() -> None:
        for id in itertools.takewhile(lambda _: not is_over.is_set(), itertools.count()):
            bare.append("t", [{"id": id}])
            accepted.append(id)

    with ThreadPoolExecutor(1) as pool:
        pushing = pool.submit(push)
        try:
            until("some pushes", lambda: len(accepted) > 10)
            bare.sql("ALTER TABLE t ADD PRIMARY KEY (id)")
        finally:
            is_over.set()
        pushing.result()
    until("the last push", lambda: len(column(bare, "SELECT id FROM t")) >= len(accepted))
    assert column(bare, "SELECT id FROM t ORDER BY 1") == accepted


# MARK: Rows that a table refuses

@pytest.mark.parametrize("statement", [
    "INSERT INTO t VALUES (2, '2026-03-01 10:00:05'), (3, '2026-03-01 09:59:49')",
    "INSERT INTO t VALUES (2, '2026-03-01 11:00'), (3, '2026-03-01 10:30')",
    "INSERT INTO t VALUES (2, '2026-03-01 10:00'), (3, now() + interval '1 day')",
    "INSERT INTO t SELECT n, timestamp '2026-03-01 10:00' - n / 50000 * interval '1 hour' FROM generate_series(1, 50000) n",
    "MERGE INTO t USING (VALUES (2)) s (id) ON t.id = s.id WHEN NOT MATCHED THEN INSERT VALUES (2, '2026-01-01')",
    "BEGIN; INSERT INTO other VALUES (1); INSERT INTO t VALUES (2, '2026-01-01'); COMMIT",
    "BEGIN; CREATE TABLE new (n int); INSERT INTO t VALUES (2, '2026-01-01'); COMMIT",
    "BEGIN; ALTER TABLE t ADD COLUMN n int; INSERT INTO t VALUES (2, '2026-01-01'); COMMIT",
    "CREATE TABLE new (at) WITH (event_time = 'at', lateness = '1 second') AS VALUES (timestamp '2026-03-02'), ('2026-03-01')",
])
def test_a_statement_with_a_refused_row_writes_nothing(bare: Bare, statement: str) -> None:
    bare.start().sql(TIMED.format(1) + "; CREATE TABLE other (n int)")
    bare.append("t", [{"id": 1, "at": "2026-03-01 10:00"}])
    assert "23514" in refusal(bare, statement)
    bare.sql("INSERT INTO t (id, at) VALUES (4, '2026-03-01 09:59:50')")
    assert column(bare, "SELECT id FROM t ORDER BY 1") == [1, 4]
    assert bare.sql("TABLE t.dead") == bare.sql("TABLE other") == bare.sql("SELECT 1 FROM dataprism.relations WHERE name = 'new'") == []


def test_a_copy_with_a_late_row_fails(db: psycopg.Connection) -> None:
    db.execute(TIMED.format(4))
    with pytest.raises(errors.CheckViolation, match="lateness"), db.cursor().copy("COPY t FROM STDIN") as rows:
        rows.write("1\t2026-03-02\n2\t2026-03-01\n")
    assert db.execute("SELECT (SELECT count(*) FROM t), (SELECT count(*) FROM t.dead)").fetchall() == [(0, 0)]


@pytest.mark.seconds(20)
def test_every_insert_that_succeeds_is_in_the_table_whatever_others_write(cluster: Cluster) -> None:
    nodes = cluster.start(2)
    nodes[0].sql(TIMED.format(2))

    def write(id: int) -> bool:
        node, at = nodes[id // 3 % 2], datetime(2026, 3, 1) + timedelta(seconds=id + random.Random(id).randint(-30, 30))
        if id % 3 == 0:
            node.append("t", [{"id": -1, "at": str(at)}])
            return False
        return succeeds(lambda: node.sql(f"INSERT INTO t VALUES ({id}, '{at}')"), "23514")

    with ThreadPoolExecutor(6) as pool:
        written = [id for id, is_written in enumerate(pool.map(write, range(150))) if is_written]
    assert 0 < len(written) < 100
    assert column(nodes[1], "SELECT id FROM t WHERE id > 0 ORDER BY 1") == written


# MARK: Lateness

def test_a_new_event_time_needs_a_lateness(bare: Bare) -> None:
    bare.start().sql(TIMED.format(1) + "; CREATE TABLE plain (at timestamp)")
    for statement in ("CREATE TABLE u (at timestamp) WITH (event_time = 'at')", "ALTER TABLE plain SET (event_time = 'at')",
                      "CREATE SOURCE u WITH (connector = 'generator', kind = 'bid', count = 1, event_time = 'date_time')",
                      "CREATE TABLE u (id int PRIMARY KEY, at timestamp) WITH (event_time = 'at')", "ALTER TABLE t RESET (lateness)"):
        assert "lateness = '1 minute'" in refusal(bare, statement), statement


@pytest.mark.parametrize("options", ["event_time = 'at', lateness = '0 seconds'", "lateness = '0 minutes', event_time = 'at'"])
def test_stating_the_former_default_rebuilds_nothing(node: Single, options: str) -> None:
    pipeline = "CREATE TABLE t (at timestamp) WITH ({}); CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t"
    node.deploy(pipeline.format(options))
    releases = node.sql("SELECT number FROM dataprism.releases")
    for written in ("event_time = 'at'", "event_time = 'at', lateness = '0 days'"):
        assert node.stop() == 0
        assert node.deploy(pipeline.format(written)).sql("SELECT number FROM dataprism.releases") == releases


def test_a_new_pipeline_needs_a_lateness_too(node: Single) -> None:
    with pytest.raises(RuntimeError, match="needs option .lateness."):
        node.deploy("CREATE TABLE t (at timestamp) WITH (event_time = 'at')")
    code, said = run(binary(), "dev", node.pipeline, "--check")
    assert code != 0 and "lateness = '1 minute'" in said
