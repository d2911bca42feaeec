"""What statements answer when they wait for the driver, and when only a part of the pipeline can follow them."""

import collections
import json
from pathlib import Path

import pytest
from users import User

from testbed.admin import order
from testbed.postgres_client import connect
from testbed.support import until

pytestmark = pytest.mark.seconds(10)


def written(folder):
    """The rows that the changes of a file sink add up to."""
    counts = collections.Counter()
    for path in folder.glob("*.ndjson"):
        for row in map(json.loads, path.read_text().splitlines()):
            weight = -1 if row.pop("_deleted", False) else 1
            counts[tuple(row.values())] += weight
    return {row: count for row, count in counts.items() if count}


VIEW = "VIEW v AS SELECT id % 2 AS id, count(*) AS n FROM t WHERE id < {} GROUP BY 1"


@pytest.mark.parametrize("statement", ["SWITCH RELEASE", f"CREATE OR REPLACE {VIEW}", f"BEGIN; CREATE OR REPLACE {VIEW}; COMMIT"], ids=["switch", "replace", "commit"])
def test_a_switch_succeeds_although_a_sink_cannot_follow(bare, folder, statement):
    db, notices = connect(bare.start()), []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute(f"CREATE TABLE t (id int PRIMARY KEY) WITH (partitions = 1); INSERT INTO t VALUES (1), (3); CREATE {VIEW.format(9)}")
    db.execute(f"CREATE SINK s FROM v WITH (connector = 'file', path = '{folder}', interval = '50 milliseconds')")
    until("the first batch", lambda: written(folder))
    until("the trim", lambda: order(bare, "snapshots/create") and order(bare, "topics/t/trim?partition=0&below=2"))
    db.execute(f"STAGE RELEASE $$CREATE {VIEW.format(2)}$$")
    # Now no snapshot can be read or written, so nothing says what the sink has written.
    snapshots, = Path(bare.data).rglob("snapshots")
    snapshots.rename(folder / "gone")
    snapshots.touch()
    db.execute(statement.format(2))
    assert db.execute("TABLE v").fetchall() == [(1, 1)]
    assert "ALTER SINK s RESUME" in " ".join(notices)


def test_a_release_in_a_transaction_needs_only_the_ownership_of_what_it_changes(bare):
    bare.start().sql("CREATE USER ada IN ROLE deployer; CREATE USER bob IN ROLE deployer")
    ada, bob = (User.keeper(bare).token(f"FOR {name}") for name in ("ada", "bob"))
    ada.sql("CREATE TABLE t (id int); INSERT INTO t VALUES (1)")
    ada.sql("GRANT SELECT ON t TO bob")
    bob.sql("CREATE MATERIALIZED VIEW m AS SELECT id FROM t")
    bob.sql("CREATE OR REPLACE MATERIALIZED VIEW m AS SELECT id + 1 AS id FROM t")
    ada.sql("BEGIN; ALTER TABLE t ADD COLUMN note text; INSERT INTO t VALUES (2, 'new'); COMMIT")
    until("both rows", lambda: bob.sql("SELECT id FROM m ORDER BY id") == [{"id": 2}, {"id": 3}])
    assert "lacks the ownership" in bob.refusal("BEGIN; ALTER TABLE t ADD COLUMN other text; COMMIT")
    bob.sql("GRANT SELECT ON m TO ada")
    assert "ownership of m" in ada.refusal("BEGIN; CREATE OR REPLACE MATERIALIZED VIEW m AS SELECT id FROM t; COMMIT")


def test_a_setting_beside_an_amendment_of_another_table_stays_through_a_rollback(db):
    db.execute("CREATE TABLE t (n int); CREATE TABLE other (n int); INSERT INTO other VALUES (1)")
    db.execute("APPLY RELEASE $$CREATE TABLE t (n int, note text)$$")
    db.execute("BEGIN; ALTER TABLE t ADD CONSTRAINT positive CHECK (n > 0); DELETE FROM other WHERE n = 1; COMMIT")
    db.execute("ROLLBACK RELEASE 1 WITH (accept = 'drop:t.note')")
    assert "positive" in str(db.execute("SHOW CREATE t").fetchall())


@pytest.mark.seconds(30)
def test_a_slow_view_with_a_sink_holds_up_no_other(bare, folder):
    # A row has 160 KB to hash. No processor does that in the 0.1 ms that a view gets.
    digest = "id::text"
    for _ in range(20):
        digest = f"md5(repeat(repeat({digest}, 16), 16))"
    bare.workers = 1
    bare.start().sql(f"""CREATE TABLE t (id int) WITH (partitions = 1);
        CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM t;
        CREATE MATERIALIZED VIEW slow AS SELECT id FROM t WHERE length({digest}) = 32 + id % 4000;
        CREATE SINK s FROM slow WITH (connector = 'file', path = '{folder}', interval = '50 milliseconds');
        INSERT INTO t VALUES (0)""")
    until("the first row", lambda: written(folder))
    token = bare.append("t", [{"id": n} for n in range(1, 16_000)])["token"]
    assert until("the other view", lambda: bare.sql("TABLE total", after=token)) == [{"n": 16_000}]
    assert "views take too long" in Path(bare.log_path).read_text()
    until("each row once", lambda: written(folder) == {(n,): 1 for n in range(0, 16_000, 4000)})


def test_any_node_learns_that_the_tasks_of_a_source_have_paused(cluster, folder):
    members = [cluster.add() for _ in range(2)]
    for member in members:
        member.start()
    cluster.settle()
    (folder / "in.ndjson").write_text('{"id": 1}\n')
    members[0].sql(f"CREATE SOURCE f (id int) WITH (connector = 'file', path = '{folder}/*.ndjson', storage = 'stored', follow = 'true', tasks = 2)")

    def state(member):
        return json.loads(member.request("GET", "/status")[2])["connectors"]["f"]["state"]

    for member in members:
        until("the tasks", lambda member=member: state(member) == "running")
        assert "have not ended" not in str(member.sql("ALTER SOURCE f PAUSE"))
        assert state(member) == "paused"
        member.sql("ALTER SOURCE f RESUME")
