"""Statements in the binary log of MySQL or MariaDB. A table is copied again unless it is certain that no row has changed."""

from collections.abc import Iterator

import pymysql
import pytest

from testbed.databases import Database, behind, capture, copied, database, rows, same, says, status
from testbed.node import Refused
from testbed.real_mariadb import mysqld
from testbed.support import Bare, until

pytestmark = pytest.mark.seconds(20)


@pytest.fixture
def my(bare: Bare) -> Iterator[Database]:
    with database("mysql") as db:
        db.name_in(bare.start())
        yield db


def follows(node: Bare, db: Database, *names: str) -> None:
    for name in names:
        same(node, db, f"SELECT * FROM {name} ORDER BY 1")
        copied(node, name)


def catch_up(node: Bare, db: Database) -> None:
    """Returns when the stream has passed all statements so far."""
    if not db("SHOW TABLES LIKE 'mark'"):
        db("CREATE TABLE mark (n int AUTO_INCREMENT PRIMARY KEY)")
        capture(node, "mark")
        copied(node, "mark")
    db("INSERT INTO mark VALUES ()")
    same(node, db, "SELECT count(*) FROM mark")


def was_copied_again(node: Bare, name: str) -> bool:
    return "copied again" in str(status(node, name))


def send(db: Database, charset: str, mode: str, *statements: bytes) -> None:
    session = db.another()
    session(f"SET NAMES {charset}, sql_mode = '{mode}'")
    for statement in statements:
        session.connection.query(statement)


def test_names_are_read_in_the_character_set_of_their_client(bare: Bare, my: Database) -> None:
    # In the last four, the second byte of a character is a backslash or a backtick.
    tables = {"latin1": "aufträge", "cp1251": "заказы", "ujis": "注文", "sjis": "表チ", "gbk": "乗乣", "big5": "功亡", "cp932": "ソ"}
    if mysqld():
        tables["gb18030"] = "乣ä"
    for charset, table in tables.items():
        my(f"CREATE TABLE `{table}` (id int PRIMARY KEY)", f"INSERT INTO `{table}` VALUES (1), (2)")
        bare.sql(f"CREATE SOURCE of_{charset} WITH (connection = 'shop', table = '{table}')")
    copied(bare, *(f"of_{charset}" for charset in tables))
    for statements in (["TRUNCATE `{}`", "INSERT INTO `{}` VALUES (3)"], ["DROP TABLE `{}`", "CREATE TABLE `{}` (id int PRIMARY KEY) SELECT 4 AS id"]):
        for charset, table in tables.items():
            codec = {"ujis": "euc_jp"}.get(charset, charset)
            send(my, charset, "", *(statement.format(table).encode(codec) for statement in statements))
        for charset, table in tables.items():
            same(bare, my, f"SELECT id FROM `{table}`", f"SELECT id FROM of_{charset}")


def test_a_string_hides_no_clause_behind_it(bare: Bare, my: Database) -> None:
    ways = {"sjis": ("sjis", "", "ALTER TABLE sjis COMMENT '表', {}"), "gbk": ("gbk", "", "ALTER TABLE gbk COMMENT '乗', {}"),
            "escapes": ("utf8mb4", "NO_BACKSLASH_ESCAPES", "ALTER TABLE escapes COMMENT 'C:\\', {}"),
            "ansi": ("utf8mb4", "ANSI_QUOTES", 'ALTER TABLE "ansi" ADD INDEX "i\\" (id), {}'),
            "comments": ("utf8mb4", "", "ALTER TABLE comments COMMENT 'a' /*/ ' */, /*!50000 {} */")}
    for name in ways:
        my(f"CREATE TABLE {name} (id int PRIMARY KEY, n int)", f"INSERT INTO {name} VALUES (1, NULL)")
        capture(bare, name)
    follows(bare, my, *ways)
    for charset, mode, statement in ways.values():
        send(my, charset, mode, statement.format("MODIFY n int NOT NULL").encode(charset.removesuffix("mb4")))
    assert my("SELECT n FROM sjis") == [(0,)]
    follows(bare, my, *ways)


def test_alterations_that_only_look_harmless(bare: Bare, my: Database) -> None:
    plain = "(id int PRIMARY KEY, n int)"
    lists = f"{plain} PARTITION BY LIST (id) (PARTITION a VALUES IN (1, 2), PARTITION b VALUES IN (3))"
    changes = {"lists": (lists, "ALTER TABLE lists REORGANIZE PARTITION a INTO (PARTITION a VALUES IN (1))"),
               "dropped": (lists, "ALTER TABLE dropped DROP PARTITION b"),
               "exchanged": (plain, "ALTER TABLE spare EXCHANGE PARTITION b WITH TABLE exchanged WITHOUT VALIDATION"),
               "zeros": (plain, "ALTER TABLE zeros ADD code varchar(5) DEFAULT 007"),
               "joined": (plain, "ALTER TABLE joined ADD code varchar(5) DEFAULT 'a' 'b', ADD m int DEFAULT -05"),
               "labels": ("(id int PRIMARY KEY, n enum('x', 'y'))", "ALTER TABLE labels MODIFY n enum('x', 'y', 'z') NOT NULL")}
    if not mysqld():
        changes["exchanged"] = (plain, "ALTER TABLE spare CONVERT TABLE exchanged TO PARTITION c VALUES IN (4, 1, 2, 3)")
        changes["defaults"] = (plain, "ALTER TABLE defaults ADD m int DEFAULT 1, ALTER m SET DEFAULT 2")
    my(f"CREATE TABLE spare {plain} PARTITION BY LIST (id) (PARTITION b VALUES IN (9))")
    for name, (columns, _) in changes.items():
        my(f"CREATE TABLE {name} {columns}", f"INSERT INTO {name} (id) VALUES (1), (2), (3)")
        capture(bare, name)
    follows(bare, my, *changes)
    my("SET sql_mode = ''", *(statement for _, statement in changes.values()), f"CREATE TABLE IF NOT EXISTS exchanged {plain}")
    follows(bare, my, *changes)


def test_alterations_while_the_source_is_behind(bare: Bare, my: Database) -> None:
    my("CREATE TABLE hashed (id int PRIMARY KEY, address varchar(50))", "CREATE TABLE twins (id int NOT NULL, n int, UNIQUE KEY k (id))",
       "CREATE TABLE hidden (id int PRIMARY KEY)")
    names = ("hashed", "twins", "hidden")
    for name in names:
        my(f"INSERT INTO {name} (id) VALUES (1)")
        capture(bare, name)
    follows(bare, my, *names)
    with behind(bare, "hashed"):
        my("ALTER TABLE hashed ADD UNIQUE (address) USING HASH", "INSERT INTO hashed VALUES (2, '/shop')", "ALTER TABLE hashed ADD visits bigint",
           "DROP INDEX k ON twins", "INSERT INTO twins VALUES (1, 5)", "DELETE FROM twins WHERE n = 5", "CREATE UNIQUE INDEX k ON twins (id)")
        my.another()("SET binlog_format = STATEMENT", "CREATE TEMPORARY TABLE hidden (id int)", "TRUNCATE hidden")
    catch_up(bare, my)
    follows(bare, my, *names)


def test_routine_maintenance_causes_no_copy(bare: Bare, my: Database) -> None:
    def month(number: int) -> str:
        return f"PARTITION m{number} VALUES LESS THAN (to_days('2026-{number + 1:02}-01'))"

    def is_probed(partition: str) -> bool:
        """Whether the source has asked about the partition, and has then asked where the log ends."""
        return bool(my(f"""SELECT 1 FROM mysql.general_log probe JOIN mysql.general_log later USING (thread_id)
                           WHERE probe.argument LIKE 'SELECT 1 FROM%(`{partition}`)%' AND later.argument = 'SET lock_wait_timeout = DEFAULT'
                           AND later.event_time > probe.event_time"""))
    my("SET GLOBAL log_output = 'TABLE', GLOBAL general_log = ON",
       f"""CREATE TABLE t (id int, day date, mood enum('sad', 'it''s ok') NOT NULL, PRIMARY KEY (id, day))
           PARTITION BY RANGE (to_days(day)) ({month(1)}, {month(2)}, {month(3)})""", "INSERT INTO t VALUES (1, '2026-03-01', 'sad')")
    capture(bare, "t")
    catch_up(bare, my)
    follows(bare, my, "t")
    until("a probe", lambda: is_probed("m1"))
    my("INSERT INTO t VALUES (2, '2026-03-02', 'sad')", "ALTER TABLE t DROP PARTITION m1",
       f"ALTER TABLE t ADD PARTITION ({month(4)})", "ALTER TABLE t DROP PARTITION m4",
       "ALTER TABLE t MODIFY mood enum('sad', 'it''s ok', 'glad') NOT NULL", "INSERT INTO t VALUES (3, '2026-03-03', 'glad')")
    follows(bare, my, "t")
    with behind(bare, "t"):
        my("ALTER TABLE t ADD PARTITION (PARTITION rest VALUES LESS THAN MAXVALUE)",
           "ALTER TABLE t CHANGE mood mood enum('sad', 'it''s ok', 'glad', 'müde') NOT NULL", "INSERT INTO t VALUES (4, '2026-04-04', 'müde')",
           f"ALTER TABLE t REORGANIZE PARTITION rest INTO ({month(4)}, {month(5)}, PARTITION rest VALUES LESS THAN MAXVALUE)",
           "ALTER TABLE t MODIFY mood enum('sad', 'it''s ok', 'glad', 'müde', 'calm') NOT NULL DEFAULT 'calm'",
           "ALTER TABLE t COMMENT = 'moods' ROW_FORMAT = DYNAMIC", "INSERT INTO t (id, day) VALUES (5, '2026-04-05')")
    catch_up(bare, my)
    follows(bare, my, "t")
    assert not was_copied_again(bare, "t")

    # This partition was empty when the source last looked.
    until("a probe", lambda: is_probed("m5"))
    my("INSERT INTO t VALUES (6, '2026-05-06', 'sad')", "ALTER TABLE t DROP PARTITION m5")
    catch_up(bare, my)
    follows(bare, my, "t")
    assert was_copied_again(bare, "t")


def test_an_alteration_in_two_phases_counts_once(bare: Bare, my: Database) -> None:
    if mysqld():
        pytest.skip("only MariaDB has binlog_alter_two_phase")
    my("CREATE TABLE t (id int PRIMARY KEY, n int)", "INSERT INTO t VALUES (1, 5), (2, 5)")
    capture(bare, "t")
    follows(bare, my, "t")
    my("SET binlog_alter_two_phase = ON")
    with pytest.raises(pymysql.IntegrityError):
        my("ALTER TABLE t DROP id, ADD UNIQUE (n), ALGORITHM = COPY")
    my("ALTER TABLE t RENAME COLUMN n TO m, ALGORITHM = COPY", "INSERT INTO t VALUES (3, 6)")
    follows(bare, my, "t")
    assert not was_copied_again(bare, "t")


def test_a_table_without_a_key(bare: Bare, my: Database) -> None:
    my("CREATE TABLE t (n int)", "INSERT INTO t VALUES (1), (1), (2), (3)")
    for columns, more in (("(n int)", {}), ("", {"copy": "false"})):
        with pytest.raises(Refused, match=r"_row uuid PRIMARY KEY.*inserts_only = true"):
            capture(bare, "t", columns, **more)
    capture(bare, "t")
    bare.sql("CREATE SOURCE inserted WITH (connection = 'shop', table = 't', inserts_only = true)")
    copied(bare, "t", "inserted")
    my("DELETE FROM t WHERE n = 1 LIMIT 1", "UPDATE t SET n = 7 WHERE n = 2", "INSERT INTO t VALUES (4)")
    same(bare, my, "SELECT n FROM t ORDER BY n")
    assert rows(bare, "SELECT * FROM inserted ORDER BY n") == [(1,), (1,), (2,), (3,), (4,)]
    assert rows(bare, 'SELECT message FROM "inserted.dead"') == []


@pytest.mark.parametrize("in_innodb", [False, True])
def test_cascades_are_followed_or_refused(bare: Bare, in_innodb: bool) -> None:
    cascade = "CONSTRAINT owner FOREIGN KEY (parent) REFERENCES parents (id) ON DELETE CASCADE"
    with database("mysql", **({"loose-innodb-native-foreign-keys": "ON"} if in_innodb else {})) as my:
        is_logged = my("SHOW VARIABLES LIKE 'innodb_native_foreign_keys'") == [("innodb_native_foreign_keys", "OFF")]
        my("CREATE USER cdc@'127.0.0.1'", "GRANT SELECT, REPLICATION SLAVE, REPLICATION CLIENT, PROCESS ON *.* TO cdc@'127.0.0.1'",
           "CREATE TABLE parents (id int PRIMARY KEY)", "INSERT INTO parents VALUES (1), (2), (3), (4), (5)",
           "CREATE TABLE t (id int PRIMARY KEY, parent int COMMENT 'ON DELETE CASCADE')", "INSERT INTO t SELECT id, id FROM parents",
           "CREATE TABLE nulled (id int PRIMARY KEY, parent int, FOREIGN KEY (parent) REFERENCES parents (id) ON DELETE SET NULL)",
           "INSERT INTO nulled SELECT * FROM t")
        my.name_in(bare.start(), user="cdc")
        if not is_logged:
            with pytest.raises(Refused, match="foreign key nulled_ibfk_1 changes rows"):
                capture(bare, "nulled")
        capture(bare, "nulled", inserts_only=str(not is_logged).lower())
        capture(bare, "t")
        follows(bare, my, "t", "nulled")
        with behind(bare, "t"):
            my(f"ALTER TABLE t ADD {cascade}", "DELETE FROM parents WHERE id = 1", "ALTER TABLE t DROP FOREIGN KEY owner")
        follows(bare, my, "t")
        my(f"ALTER TABLE t ADD {cascade}", "DELETE FROM parents WHERE id = 2")
        if is_logged:
            follows(bare, my, "t", "nulled")
            my.another()("SET binlog_format = STATEMENT", "DELETE FROM parents WHERE id = 3")
            follows(bare, my, "t", "nulled")
            return
        until("an error", lambda: "foreign key owner" in (status(bare, "t")["error"] or ""))
        my("INSERT INTO nulled VALUES (6, 5)")
        same(bare, my, "SELECT id FROM nulled ORDER BY id")
        my("ALTER TABLE t DROP FOREIGN KEY owner")
        follows(bare, my, "t")


def test_cascades_on_a_replica_are_refused(bare: Bare, my: Database) -> None:
    """A replica makes cascades as its primary does, which may be of a release that does not log them."""
    word = "SOURCE" if mysqld() else "MASTER"
    my("CREATE TABLE parents (id int PRIMARY KEY)",
       "CREATE TABLE t (id int PRIMARY KEY, parent int, CONSTRAINT owner FOREIGN KEY (parent) REFERENCES parents (id) ON DELETE CASCADE)",
       f"CHANGE {'REPLICATION ' * bool(mysqld())}{word} TO {word}_HOST = '127.0.0.1', {word}_PORT = {my.port}")
    with pytest.raises(Refused, match="foreign key owner changes rows"):
        capture(bare, "t")


def test_bytes_without_a_meaning_stop_no_table_and_leave_no_old_row(bare: Bare, my: Database) -> None:
    values = {"ascii": "ff", "utf8mb4": "eda080", "ucs2": "d8000041", "utf32": "0000d80000000041", "cp1250": "81", "sjis": "854041"}
    if mysqld():
        values["gb18030"] = "8431a53041"
    for charset in values:
        my(f"CREATE TABLE of_{charset} (id int PRIMARY KEY, note varchar(9) CHARSET {charset})", f"INSERT INTO of_{charset} VALUES (1, 'old')")
        capture(bare, f"of_{charset}")
    follows(bare, my, *(f"of_{charset}" for charset in values))
    for charset, digits in values.items():
        my("SET sql_mode = ''", f"UPDATE of_{charset} SET note = x'{digits}'", f"INSERT INTO of_{charset} VALUES (2, 'later')")
    catch_up(bare, my)
    for charset in values:
        # Some servers cut such a value when it is written. The sets without a codec here have question marks for it.
        codec = {"ascii": "ascii", "utf8mb4": "utf-8", "ucs2": "utf-16-be", "utf32": "utf-32-be"}.get(charset)
        [(stored,)] = my(f"SELECT CAST({'note' if codec else 'convert(note USING utf8mb4)'} AS binary) FROM of_{charset} WHERE id = 1")
        text = stored.decode(codec or "utf-8", errors="replace")
        is_text = "\N{REPLACEMENT CHARACTER}" not in text
        assert rows(bare, f"SELECT * FROM of_{charset} ORDER BY id") == [(1, text)] * is_text + [(2, "later")], charset
        assert len(rows(bare, f'SELECT message FROM "of_{charset}.dead"')) == (not is_text), charset


def test_what_newer_releases_of_mysql_log(bare: Bare, my: Database) -> None:
    if not mysqld():
        pytest.skip("MariaDB has neither partial JSON nor indexes of expressions")
    my("SET sql_generate_invisible_primary_key = ON",
       "CREATE TABLE t (n int, tags json, INDEX ((n + 1)), INDEX ((CAST(tags->'$.list' AS unsigned ARRAY))))",
       "SET GLOBAL binlog_row_value_options = PARTIAL_JSON")
    with pytest.raises(Refused, match="PARTIAL_JSON"):
        capture(bare, "t")
    my("SET GLOBAL binlog_row_value_options = ''")
    capture(bare, "t")
    copied(bare, "t")
    query = "SELECT my_row_id, n, CAST(tags AS char) FROM t ORDER BY 1", "SELECT my_row_id, n, tags::text FROM t ORDER BY 1"
    my("""INSERT INTO t VALUES (1, '{"list": [1, 2], "note": "a long text"}')""", "UPDATE t SET n = 2")
    same(bare, my, *query)
    assert not was_copied_again(bare, "t")
    my("SET binlog_row_value_options = PARTIAL_JSON", "UPDATE t SET tags = json_set(tags, '$.note', 'short')")
    same(bare, my, *query)
    says(bare, "t", "only parts of rows")
