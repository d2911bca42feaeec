"""Random histories of a real database and a node. In the end, each copy equals its table, or its status names a cause that
the history has had.

TEST_HISTORIES=0-199 chooses the seeds. A seed fixes the steps, but not their timing. A failure prints them.
"""

import os
import random
from contextlib import suppress

import psycopg
import pymysql
import pytest
from databases import Database, capture, copied, database, rows, status
from support import Bare, until

FIRST, _, LAST = os.environ.get("TEST_HISTORIES", "0-2").partition("-")
STEPS = 60

# Each is a list of statements for the table {t}, a key {k} and a number {n}. The server may refuse any of them.
WRITES = ["INSERT INTO {t} (id, n, note) VALUES ({k}, {n}, 'new')", "UPDATE {t} SET n = n + 1 WHERE id % 5 = {k} % 5", "DELETE FROM {t} WHERE id = {k}",
          "UPDATE {t} SET id = {n} WHERE id = {k}", "BEGIN; UPDATE a SET note = '{n}' WHERE id > {k}; DELETE FROM b WHERE id = {k}; COMMIT",
          "BEGIN; DELETE FROM {t}; ROLLBACK", "DELETE FROM parent WHERE id = {k}"]
WRITE = "UPDATE {t} SET note = 'w{n}' WHERE id < {k}"
COMMON = ["TRUNCATE {t}; INSERT INTO {t} (id, n) SELECT id, {n} FROM parent", "ALTER TABLE {t} ADD COLUMN extra int DEFAULT {n}",
          "ALTER TABLE {t} DROP COLUMN extra", "CREATE INDEX i{n} ON {t} (n)", "ALTER TABLE {t} DROP COLUMN n; ALTER TABLE {t} ADD COLUMN n int DEFAULT {n}",
          f"ALTER TABLE {{t}} RENAME COLUMN n TO m; {WRITE}; ALTER TABLE {{t}} RENAME COLUMN m TO n",
          "ALTER TABLE {t} RENAME TO away; UPDATE away SET n = {n}; ALTER TABLE away RENAME TO {t}",
          "ALTER TABLE a RENAME TO away; ALTER TABLE b RENAME TO a; ALTER TABLE away RENAME TO b",
          "DROP TABLE {t}; CREATE TABLE {t} (note text, n int, id int PRIMARY KEY); INSERT INTO {t} (id, n) SELECT id, {n} FROM parent"]
TWINS = "INSERT INTO {t} (id, n) VALUES ({k}, -1); DELETE FROM {t} WHERE n = -1"
CHANGES = {
    "postgres": ["ALTER TABLE {t} ALTER n TYPE int USING n + 1", "VACUUM FULL {t}", "ALTER TABLE {t} REPLICA IDENTITY FULL", "CHECKPOINT",
                 f"ALTER PUBLICATION {{slot}} DROP TABLE {{t}}; {WRITE}", f"DROP PUBLICATION {{slot}}; {WRITE}",
                 "SELECT pg_terminate_backend(active_pid, 1000) FROM pg_replication_slots; SELECT pg_drop_replication_slot('{slot}')",
                 (f"ALTER TABLE {{t}} DROP CONSTRAINT {{t}}_pkey, ADD CONSTRAINT {{t}}_pkey PRIMARY KEY (id, n); {TWINS}; "
                  "ALTER TABLE {t} DROP CONSTRAINT {t}_pkey, ADD PRIMARY KEY (id)")],
    "mysql": ["ALTER TABLE {t} MODIFY n int FIRST", "ALTER TABLE {t} MODIFY n bigint AFTER id", "ALTER TABLE {t} CONVERT TO CHARACTER SET latin1",
              f"SET binlog_format = STATEMENT; {WRITE}", f"SET binlog_row_image = MINIMAL; {WRITE}", "OPTIMIZE TABLE {t}",
              "FLUSH BINARY LOGS; PURGE BINARY LOGS BEFORE now() + INTERVAL 1 DAY",
              f"ALTER TABLE {{t}} DROP PRIMARY KEY, ADD PRIMARY KEY (id, n); {TWINS}; ALTER TABLE {{t}} DROP PRIMARY KEY, ADD PRIMARY KEY (id)"],
}


class History:
    def __init__(self, node: Bare, db: Database, seed: int) -> None:
        self.node, self.db, self.dice = node, db, random.Random(seed)
        self.is_saved = self.is_restored = False
        db("CREATE TABLE parent (id int PRIMARY KEY)", f"INSERT INTO parent SELECT n FROM {db.series(1, 40)}",
           "CREATE TABLE target (id int PRIMARY KEY, n bigint, note text)")
        db.name_in(node.start())
        for name, more in (("a", ""), ("b", ""), ("child", ", FOREIGN KEY (id) REFERENCES parent (id) ON DELETE CASCADE")):
            db(f"CREATE TABLE {name} (id int PRIMARY KEY, n int, note text{more})", f"INSERT INTO {name} SELECT id, 0, 'old' FROM parent")
            capture(node, name, "(id int PRIMARY KEY, n bigint, note text)", chunk_rows="15")
        node.sql("CREATE SINK target FROM a WITH (connection = 'shop', table = 'target')")
        copied(node, "a", "b", "child")
        self.slot = db("SELECT slot_name FROM pg_replication_slots")[0][0] if db.connector == "postgres" else ""

    def run(self, forms: list[str]) -> None:
        dice, session = self.dice, self.db.another()
        text = dice.choice(forms).format(t=dice.choice("ab"), k=dice.randrange(1, 50), n=dice.randrange(1000), slot=self.slot)
        print(text)
        for statement in text.split("; "):
            with suppress(psycopg.Error, pymysql.Error):
                session(statement)
        session.connection.close()

    def step(self) -> None:
        [kind] = self.dice.choices(["write", "change", "PAUSE", "RESUME", "check", "kill", "crash", "restore"], [25, 14, 2, 2, 8, 1, 2, 2])
        print("--", kind)
        if kind in ("write", "change"):
            self.run(WRITES if kind == "write" else COMMON + CHANGES[self.db.connector])
        elif kind in ("PAUSE", "RESUME"):
            self.node.sql(f"ALTER SOURCE a {kind}")
        elif kind == "check":
            self.check()
        elif kind == "kill":
            self.node.kill()
            self.node.start()
        else:
            restores = kind == "restore" and self.is_saved
            self.db.crash(saves=not restores, restores=restores)
            self.is_saved, self.is_restored = True, self.is_restored or restores

    def is_true(self, name: str, own: str, cause: str | None) -> bool:
        query = "SELECT id, n, note FROM {} ORDER BY id"
        return rows(self.node, query.format(own)) == self.db(query.format(name)) or cause is not None and cause in str(status(self.node, name))

    def check(self) -> None:
        self.node.sql("ALTER SOURCE a RESUME")
        # A new row shows that a source has come to the end, and gives the sink a batch.
        for name in "ab":
            self.db(f"INSERT INTO {name} (id, n) VALUES ({self.dice.randrange(1000, 1 << 30)}, 0)")
        try:
            for copy in (("a", "a", None), ("b", "b", None), ("child", "child", "foreign key" if self.db.connector == "mysql" else None),
                         ("target", "a", "was restored" if self.is_restored else None)):
                until(f"a true copy of {copy[0]}", lambda copy=copy: self.is_true(*copy))
        except pytest.fail.Exception:
            print(self.node.sql("SELECT name, state, error, notes FROM dataprism.tasks"))
            raise


@pytest.mark.long
@pytest.mark.seconds(60)
@pytest.mark.parametrize("connector", CHANGES)
@pytest.mark.parametrize("seed", range(int(FIRST), int(LAST or FIRST) + 1))
def test_no_copy_differs_in_silence(bare: Bare, connector: str, seed: int) -> None:
    with database(connector) as db:
        history = History(bare, db, seed)
        for _ in range(STEPS):
            history.step()
        history.check()
