"""Owners do things to their databases that no stream tells. A source then follows, or says why it cannot."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from mirrors import accept

from testbed.databases import Database, behind, capture, copied, database, same, says, status
from testbed.node import Refused, binary
from testbed.real_mariadb import mysqld
from testbed.support import Bare, until


@pytest.fixture
def pg(bare: Bare) -> Iterator[Database]:
    with database("postgres") as db:
        db.name_in(bare.start())
        yield db


@pytest.fixture
def my(bare: Bare) -> Iterator[Database]:
    with database("mysql", **{"log-slave-updates": "OFF"}) as db:
        db.name_in(bare.start())
        yield db


def follows(node: Bare, db: Database, *names: str) -> None:
    for name in names:
        same(node, db, f"SELECT * FROM {name} ORDER BY 1")
        copied(node, name)


def test_publications_that_leave_out_changes(bare: Bare, pg: Database) -> None:
    for name in "abc":
        pg(f"CREATE TABLE {name} (id int PRIMARY KEY)", f"INSERT INTO {name} VALUES (1)")
    pg("CREATE PUBLICATION listed FOR TABLE b", "CREATE PUBLICATION whole FOR ALL TABLES")
    capture(bare, "a")
    for name, publication in (("b", "listed"), ("c", "whole")):
        pg.name_in(bare, publication, publication=publication)
        capture(bare, name, connection=publication)
    follows(bare, pg, *"abc")
    [(own,)] = pg("SELECT pubname FROM pg_publication_tables WHERE pubname LIKE 'dataprism%'")
    pg(f"DROP PUBLICATION {own}; INSERT INTO a VALUES (2); CREATE PUBLICATION {own} FOR TABLE a",
       "ALTER PUBLICATION listed DROP TABLE b; INSERT INTO b VALUES (2); ALTER PUBLICATION listed ADD TABLE b",
       "ALTER TABLE c SET UNLOGGED; INSERT INTO c VALUES (2); ALTER TABLE c SET LOGGED")
    follows(bare, pg, *"abc")
    pg("ALTER PUBLICATION listed SET (publish = 'insert')", "DELETE FROM b WHERE id = 1")
    says(bare, "b", "leaves out changes")
    pg("ALTER PUBLICATION listed SET (publish = 'insert, update, delete, truncate')")
    follows(bare, pg, "b")


def test_partitions_children_and_labels(bare: Bare, pg: Database) -> None:
    pg("CREATE TYPE mood AS ENUM ('sad')", "CREATE TABLE t (id int PRIMARY KEY, m mood DEFAULT 'sad') PARTITION BY RANGE (id)",
       "CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (10)", "INSERT INTO t VALUES (1)", "CREATE TABLE parent (id int PRIMARY KEY)")
    for name in ("low", "t", "parent"):
        capture(bare, name)
    says(bare, "low", "is a partition of t")
    follows(bare, pg, "t")
    attach = "ALTER TABLE t ATTACH PARTITION high FOR VALUES FROM (10) TO (20)"
    for change in (f"CREATE TABLE high (LIKE t); INSERT INTO high VALUES (11); {attach}",
                   f"ALTER TABLE t DETACH PARTITION high; INSERT INTO high VALUES (12); {attach}", "ALTER TYPE mood RENAME VALUE 'sad' TO 'glad'",
                   "CREATE TABLE brief PARTITION OF t DEFAULT; INSERT INTO t VALUES (2), (30); DROP TABLE brief"):
        pg(change)
        follows(bare, pg, "t")
    pg("CREATE TABLE child () INHERITS (parent)")
    says(bare, "parent", "such as child")


def test_wider_columns_and_keys(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE t (id int PRIMARY KEY, price numeric(4,1), code varchar(2), n int NOT NULL)", "INSERT INTO t VALUES (1, 0.5, 'a', 1)",
       "CREATE TABLE docs (id int PRIMARY KEY, n int, body text)", "ALTER TABLE docs ALTER body SET STORAGE EXTERNAL",
       "INSERT INTO docs VALUES (1, 0, repeat('long', 5000))")
    capture(bare, "t")
    capture(bare, "docs", copy="false")
    bare.sql("CREATE SOURCE named (id int PRIMARY KEY, price numeric(4,1)) WITH (connection = 'shop', table = 't')")
    follows(bare, pg, "t")
    copied(bare, "docs", "named")
    pg("ALTER TABLE t ALTER price TYPE numeric(9,3), ALTER code TYPE text, ALTER n TYPE bigint", "INSERT INTO t VALUES (2, 0.125, 'longer', 1e10)",
       "UPDATE docs SET n = 1")
    follows(bare, pg, "t", "docs")
    accept(bare, "named", "numeric(9,3)")
    same(bare, pg, "SELECT id, price FROM t ORDER BY id", "SELECT * FROM named ORDER BY id")
    until("no more warning", lambda: "numeric" not in str(status(bare, "named")))
    pg("ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (n, id)")
    says(bare, "t", "is now (n, id)")
    pg("UPDATE t SET code = 'b'", "CREATE UNIQUE INDEX ON t (id)")
    follows(bare, pg, "t")


def test_keys_that_came_before_their_column_was_widened_replay_alike(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE t (id int, code varchar(2), PRIMARY KEY (id, code))", "INSERT INTO t VALUES (-2147483648, 'éé')")
    capture(bare, "t", partitions="4")
    follows(bare, pg, "t")
    pg("ALTER TABLE t ALTER id TYPE bigint, ALTER code TYPE text;"
       "INSERT INTO t SELECT 2147483646::bigint + n, 'a' FROM generate_series(1, 9) n UNION ALL SELECT n, 'abc' FROM generate_series(1, 9) n")
    until("the wider key", lambda: len(bare.sql("TABLE t")) > 1)
    follows(bare, pg, "t")
    assert [row["result"] for row in bare.sql("VERIFY t")] == ["equal"]


def test_a_key_and_a_name_that_change_and_change_back(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL)", "ALTER TABLE t REPLICA IDENTITY FULL", "INSERT INTO t SELECT generate_series(1, 400), 0")
    capture(bare, "t", chunk_rows="2")
    until("the first rows", lambda: bare.sql("TABLE t"))
    pg("ALTER TABLE t RENAME n TO m; UPDATE t SET m = 1; ALTER TABLE t RENAME m TO n")
    follows(bare, pg, "t")
    copied(bare, "t")
    pg("""ALTER TABLE t DROP CONSTRAINT t_pkey; INSERT INTO t VALUES (1, -1); DELETE FROM t WHERE n = -1 OR id > 5;
          ALTER TABLE t ADD PRIMARY KEY (id)""")
    follows(bare, pg, "t")


def test_a_rewrite_while_its_table_is_being_described(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE t (id int PRIMARY KEY, n int)", "INSERT INTO t VALUES (1, 1)")
    capture(bare, "t")
    follows(bare, pg, "t")
    # A description reads this catalogue after the columns, and before the files.
    other = pg.another()
    other("GRANT SELECT ON t TO dataprism")
    pg("BEGIN", "LOCK pg_constraint")
    other("GRANT SELECT ON t TO PUBLIC")
    until("a description that waits", lambda: pg("SELECT 1 FROM pg_locks WHERE NOT granted"))
    pg("ALTER TABLE t ALTER n TYPE int USING n + 1; COMMIT")
    follows(bare, pg, "t")


def test_a_restored_server_is_told_from_one_that_has_crashed(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (0)")
    capture(bare, "t")
    for number in (1, 2):
        follows(bare, pg, "t")
        pg(f"INSERT INTO t VALUES ({number})")
    follows(bare, pg, "t")
    with behind(bare, "t"):
        pg.crash(saves=True)
    pg("INSERT INTO t VALUES (3)")
    follows(bare, pg, "t")
    assert "copied again" not in str(status(bare, "t"))
    with behind(bare, "t"):
        pg.crash(restores=True)
        # Its log is longer than before by the time that the source is back.
        pg("INSERT INTO t VALUES (4)", "CREATE TABLE filler AS SELECT generate_series(1, 50000)")
    follows(bare, pg, "t")
    says(bare, "t", "earlier state")


@pytest.mark.parametrize(("flags", "words"), [([], "another installation reads"), (["--test"], "test restore")])
def test_a_restored_node_leaves_the_slot_to_its_owner(bare: Bare, pg: Database, folder: Path, flags: list[str], words: str) -> None:
    pg("CREATE TABLE t (n int)", "INSERT INTO t VALUES (1)")
    capture(bare, "t", inserts_only="true")
    follows(bare, pg, "t")
    (folder / "second").mkdir()
    second = Bare(folder / "second")
    for command in (["create", folder / "backup", "--data", bare.data], ["restore", folder / "backup", "--data", second.data, *flags]):
        subprocess.run([binary(), "backup", *command], check=True, capture_output=True)
    # An owner that is not ahead of the backup loses its slot if it stands still for three seconds.
    [(later,)] = pg("SELECT pg_logical_emit_message(true, 'filler', '')::text")
    until("a slot that is ahead", lambda: pg(f"SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= '{later}'"))
    reader = pg("SELECT active_pid FROM pg_replication_slots")
    second.start()
    if not flags:
        says(second, "t", "backup resume")
        second.command("backup", "resume", "--data", second.data)
    says(second, "t", words)
    second.sql("DROP SOURCE t")
    pg("INSERT INTO t VALUES (2)")
    follows(bare, pg, "t")
    assert pg("SELECT active_pid FROM pg_replication_slots") == reader


def test_statements_of_mysql(bare: Bare, my: Database) -> None:
    my("CREATE TABLE t (id int PRIMARY KEY, `change` int, a int, e enum('x', 'y'), twice int AS (a * 2) STORED)", "CREATE TABLE T (n int)",
       "INSERT INTO t VALUES (1, 2, 3, 'x', DEFAULT)", "CREATE TRIGGER adds AFTER INSERT ON T FOR EACH ROW UPDATE t SET a = a + NEW.n")
    capture(bare, "t")
    follows(bare, my, "t")
    my("TRUNCATE T", "ALTER TABLE t ADD INDEX (`change`, a, id), COMMENT 'CHANGE a id'", "INSERT INTO t VALUES (2, 4, 5, 'y', DEFAULT)")
    follows(bare, my, "t")
    assert "copied again" not in str(status(bare, "t"))
    for statements in (["ALTER TABLE t MODIFY twice int AS (a * 3) STORED"], ["ALTER TABLE t DROP `change`", "ALTER TABLE t ADD `change` int AFTER id"],
                       ["ALTER TABLE t MODIFY e enum('y', 'x')", "UPDATE t SET a = 9", "ALTER TABLE t MODIFY e enum('x', 'y')"],
                       ["SET binlog_format = STATEMENT", "INSERT INTO T VALUES (5)"]):
        with behind(bare, "t"):
            my.another()(*statements)
        if "DROP" in statements[0]:
            accept(bare, "t", "another column")
        follows(bare, my, "t")

    my("CREATE TABLE texts (k varchar(9) CHARSET sjis PRIMARY KEY, u text CHARSET ujis, e enum('why?', '🌧'), s set('🌞', '🌙') COLLATE utf8mb4_bin, n int)",
       "INSERT INTO texts VALUES ('~表', 'é丂ｱ', '🌧', '🌞,🌙', 0), ('a', '', 'why?', '🌙', 0)")
    capture(bare, "texts")
    if mysqld():
        says(bare, "texts", "binlog_row_metadata")
        my("SET GLOBAL binlog_row_metadata = FULL")
    follows(bare, my, "texts")
    my("UPDATE texts SET n = 1")
    follows(bare, my, "texts")

    my("CREATE USER cdc@'127.0.0.1'", "GRANT REPLICATION SLAVE, REPLICATION CLIENT, PROCESS ON *.* TO cdc@'127.0.0.1'",
       "GRANT SELECT (id, a) ON t TO cdc@'127.0.0.1'")
    my.name_in(bare, "weak", user="cdc")
    with pytest.raises(Refused, match="only some columns"):
        bare.sql("CREATE SOURCE part (id int PRIMARY KEY, a int) WITH (connection = 'weak', table = 't')")


def test_a_server_that_becomes_a_replica_without_a_log(bare: Bare, my: Database) -> None:
    my("CREATE TABLE t (id int PRIMARY KEY)")
    capture(bare, "t")
    copied(bare, "t")
    with database("mysql", **{"server-id": "2"}) as primary:
        primary("RESET BINARY LOGS AND GTIDS" if mysqld() else "RESET MASTER")
        word = "SOURCE" if mysqld() else "MASTER"
        my(f"CHANGE {'REPLICATION ' * bool(mysqld())}{word} TO {word}_HOST = '127.0.0.1', {word}_PORT = {primary.port}, {word}_USER = 'root'", "START REPLICA")
        says(bare, "t", "does not log its primary's changes")


def test_cursors_that_are_null_too_high_or_gone(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE t (id int PRIMARY KEY, at timestamp, version bigint)", "INSERT INTO t VALUES (1, now(), 5000), (2, now() + interval '2 hours', 1e15)")
    for cursor in ("at", "version"):
        bare.sql(f"CREATE SOURCE by_{cursor} WITH (connection = 'shop', table = 't', cursor = '{cursor}', interval = '50 milliseconds')")
    for change in ("SELECT", "INSERT INTO t VALUES (3, now(), 5001)", "INSERT INTO t VALUES (4)"):
        pg(change)
        for cursor in ("at", "version"):
            same(bare, pg, "SELECT * FROM t ORDER BY id", f"SELECT * FROM by_{cursor} ORDER BY id")
    pg("DELETE FROM t; INSERT INTO t VALUES (5, '2001-01-01', 1)")
    for cursor in ("at", "version"):
        same(bare, pg, "SELECT generate_series(1, 5)", f"SELECT id FROM by_{cursor} ORDER BY id")
        says(bare, f"by_{cursor}", "stay here")
