"""Names of the greatest length work like short ones, though the node derives longer names from them."""

import shutil
import subprocess

import psycopg
import pytest
from outputs import OFTEN, posted

from testbed.node import ROOT
from testbed.postgres_client import address
from testbed.real_postgres import PROGRAMS
from testbed.stand_ins import Server
from testbed.support import PATIENCE_SECONDS, until

LENGTH = 63
SCHEMA, KEY, VALUE, OTHER, ROLE = (letter * LENGTH for letter in "scdor")
TABLE, VIEW, SINK, FUNCTION, RULE, ALERT = (f"{SCHEMA}.{letter * LENGTH}" for letter in "tvkfxa")
SUMS = f"CREATE MATERIALIZED VIEW {VIEW} AS SELECT {KEY}, sum({VALUE}) AS {VALUE} FROM {TABLE} GROUP BY 1"


def rows(db, rest):
    return sorted(db.execute(f"SELECT * FROM {rest}"))


def fill(db, key="int", value="int"):
    db.execute(f"CREATE SCHEMA {SCHEMA}; CREATE TABLE {TABLE} ({KEY} {key}, {VALUE} {value})")
    db.execute(f"INSERT INTO {TABLE} VALUES (1, 10)")


@pytest.mark.parametrize("changed", ["view", "table", "constants", "seed"])
def test_a_release_switches_and_rolls_back(bare, db, folder, changed):
    project = folder / "project"
    (project / "seeds").mkdir(parents=True)
    (project / "project.yaml").write_text(f"name: {OTHER}")
    fill(db, "int PRIMARY KEY")
    accepted = ["--accept", f"values:{TABLE}.{OTHER}"]
    for n in (1, 2):
        query = {"view": f"{KEY} * {n} FROM {TABLE}", "table": f"{OTHER} FROM {TABLE}", "constants": n, "seed": f"* FROM {OTHER}"}[changed]
        column = f", {OTHER} int DEFAULT {n}" if changed == "table" else ""
        (project / "all.sql").write_text(f"""CREATE TABLE {TABLE} ({KEY} int PRIMARY KEY, {VALUE} int{column});
                                             CREATE MATERIALIZED VIEW {VIEW} ({KEY}) AS SELECT {query};""")
        if changed == "seed":
            (project / "seeds" / f"{OTHER}.csv").write_text(f"{KEY}\n{n}\n")
        for step in (["plan", project, *accepted], ["stage", project, *accepted], ["diff"], ["switch"]) if n == 2 else [["apply", project]]:
            bare.command("release", *step)
        assert rows(db, VIEW) == [(n,)]
    bare.command("release", "rollback")
    assert rows(db, VIEW) == [(1,)]


@pytest.mark.parametrize("key", ["int", "int PRIMARY KEY", f"int CHECK ({KEY} > 0)"], ids=["plain", "key", "check"])
def test_a_table_is_altered(db, key):
    fill(db, key)
    for change in (f"ADD {OTHER} int DEFAULT 5", f"ALTER {OTHER} TYPE bigint", f"DROP {VALUE}", f"RENAME {OTHER} TO {VALUE}", f"RENAME TO {OTHER}"):
        db.execute(f"ALTER TABLE {TABLE} {change}")
    assert rows(db, f"{SCHEMA}.{OTHER} WHERE {VALUE} = 5") == [(1, 5)]


@pytest.mark.parametrize("way", ["show", "dump"])
def test_definitions_load_again_and_their_derived_names_can_be_typed(bare, db, way):
    fill(db, "serial PRIMARY KEY", f"int UNIQUE CHECK ({VALUE} > 0)")
    db.execute(f"CREATE INDEX ON {TABLE} ({VALUE}, {KEY})")
    text = f"CREATE SCHEMA {SCHEMA}; " + bare.sql(f"SHOW CREATE {TABLE}")[0]["statement"]
    if way == "dump":
        text = subprocess.check_output([PROGRAMS / "pg_dump", "--no-owner", address(bare)], text=True, timeout=PATIENCE_SECONDS)
    db.execute(f"DROP SCHEMA {SCHEMA} CASCADE")
    subprocess.run([PROGRAMS / "psql", "-Xv", "ON_ERROR_STOP=1", address(bare)], input=text, text=True, check=True, timeout=PATIENCE_SECONDS)
    sequence, check = db.execute(f"SELECT pg_get_serial_sequence('{TABLE}', '{KEY}'), conname FROM pg_constraint WHERE contype = 'c'").fetchone()
    db.execute(f"ALTER SEQUENCE {sequence} RESTART WITH 50")
    db.execute(f"ALTER TABLE {TABLE} DROP CONSTRAINT {check}")
    assert db.execute(f"INSERT INTO {TABLE} ({VALUE}) VALUES (-1) RETURNING *").fetchall() == [(50, -1)]
    assert db.execute(f"SELECT nextval('{TABLE}_{KEY}_seq')").fetchone()[0] > 50


def test_a_dump_loads_although_an_earlier_release_has_stored_longer_names(bare, folder):
    def psql(text):
        return subprocess.check_output([PROGRAMS / "psql", "-XqAtv", "ON_ERROR_STOP=1", address(bare)], input=text, text=True, timeout=PATIENCE_SECONDS)

    shutil.unpack_archive(f"{ROOT}/Tests/Compatibility/8cac008/long_names.tar.xz", folder)
    bare.start()
    table = "t" * 60
    names = f"""SELECT conname FROM pg_constraint WHERE conrelid = '{table}'::regclass
                UNION SELECT indexname FROM pg_indexes WHERE tablename = '{table}' ORDER BY 1"""
    before = psql(names).split()
    assert len(before) == 4
    text = subprocess.check_output([PROGRAMS / "pg_dump", "--no-owner", "-t", table, address(bare)], text=True, timeout=PATIENCE_SECONDS)
    psql(f"DROP TABLE {table};\n{text}")
    assert (psql(names).split(), psql(f"TABLE {table}")) == (before, "1|1\n")


def test_a_sink_is_paused_moved_and_resumed(bare, db):
    fill(db, "int PRIMARY KEY")
    server = Server(lambda _: (200, ""))
    db.execute(f"CREATE MATERIALIZED VIEW {VIEW} AS SELECT {KEY}, {VALUE} + 1 AS {VALUE} FROM {TABLE}")
    db.execute(f"CREATE SINK {SINK} FROM {TABLE} WITH (connector = 'http', url = '{server.url}/', {OFTEN})")
    bare.command("connector", "pause", SINK)
    db.execute(f"ALTER SINK {SINK} SET FROM {VIEW}")
    assert bare.request("POST", f"/admin/v1/connectors/{SINK}/resume")[0] == 200
    until("the view's row", lambda: {KEY: 1, VALUE: 11} in posted(server, "/"))


def test_dead_letters_are_handled_and_their_sink_is_made_again(bare, db):
    fill(db)
    server = Server(lambda _: (200, ""))
    db.execute(f"CREATE SINK {SINK} FROM {TABLE}.dead WITH (connector = 'http', url = '{server.url}/', {OFTEN})")
    bare.append(TABLE, [{KEY: "x"}])
    until("the letter", lambda: posted(server, "/"))
    assert "malformed" in bare.command("tail", f"{TABLE}.dead", "--no-follow")
    assert "1 stay open" in bare.command("dead-letters", "retry", TABLE)
    text = bare.sql(f"SHOW CREATE {SINK}")[0]["statement"]
    db.execute(f"DROP SINK {SINK}")
    assert "DISMISS 1" in bare.command("dead-letters", "dismiss", TABLE)
    assert db.execute(text).statusmessage == "CREATE SINK"


def test_a_recorded_function_is_answered(db):
    fill(db)
    server = Server(lambda _: (200, '{"n": 7}'))
    db.execute(f"CREATE CONNECTION {OTHER} WITH (connector = 'api', base_url = '{server.url}')")
    db.execute(f"CREATE FUNCTION {FUNCTION}({KEY} int) RETURNS int RECORDED WITH (connection = '{OTHER}', result = 'n')")
    db.execute(f"CREATE MATERIALIZED VIEW {VIEW} AS SELECT {FUNCTION}({KEY}) FROM {TABLE}")
    db.execute(f"WAIT FOR ANSWERS OF {VIEW}")
    assert rows(db, VIEW) == db.execute(f"SELECT {FUNCTION}(2)").fetchall() == [(7,)]
    assert rows(db, f"{VIEW}.waiting") == []


def test_a_full_name_is_never_cut_and_names_nothing_new(db):
    full = f"s.{OTHER}"
    db.execute(f"CREATE SCHEMA s; CREATE TABLE {full} (a serial); CREATE TABLE {full[:LENGTH]} (a serial)")
    db.execute(f'INSERT INTO "{full}" VALUES (1)')
    assert (rows(db, f'"{full}"'), rows(db, full[:LENGTH])) == ([(1,)], [])
    assert db.execute("SELECT count(DISTINCT relname) FROM pg_class WHERE relkind = 'S'").fetchone() == (2,)
    for statement in ("SELECT 1 AS {}", "DROP TABLE {}", "CREATE TABLE {} (a int)", "CREATE VIEW {} AS SELECT 1", "CREATE SEQUENCE {}",
                      "CREATE ROLE {}", f"ALTER TABLE {full} RENAME TO {{}}", f"ALTER TABLE {full} ADD {{}} int"):
        with pytest.raises(psycopg.errors.NameTooLong):
            db.execute(statement.format(f'"{full}"'))


def test_corrections_rules_and_rights_outlast_a_restart(bare, db, folder):
    fill(db)
    (folder / "more.csv").write_text(f"{KEY},{VALUE}\n2,20\n3,30\n")
    bare.command("push", TABLE, folder / "more.csv")
    for statement in (SUMS, f"CREATE EXPECTATION {RULE} ON {TABLE} CHECK ({VALUE} < 20)", f"CREATE ALERT {ALERT} AS SELECT * FROM {RULE}",
                      f"CREATE ROLE {ROLE}", f"GRANT SELECT ON {TABLE} TO {ROLE}", f"CREATE POLICY {OTHER} ON {TABLE} USING ({KEY} = 1)",
                      f"ALTER TABLE {TABLE} ENABLE ROW LEVEL SECURITY", f"UPDATE {TABLE} SET {VALUE} = 11 WHERE {KEY} = 1",
                      f"ERASE FROM {TABLE} WHERE {KEY} = 3 CONFIRM", f"REPLAY {VIEW}", f"SET ROLE {ROLE}"):
        db.execute(statement)
    assert rows(db, TABLE) == [(1, 11)]
    bare.stop()
    bare.start()
    assert bare.sql(f"SELECT {VALUE} FROM {VIEW} ORDER BY 1") == [{VALUE: 11}, {VALUE: 20}]
    assert "record" in {row["part"] for row in bare.sql(f"TRACE {VIEW} WHERE {KEY} = 2")}
    assert {row["result"] for row in bare.sql("VERIFY")} == {"equal"}
    until("the alert", lambda: bare.sql(f"SELECT id FROM {ALERT} WHERE status = 'firing'"))
