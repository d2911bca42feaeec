"""A restored or copied log leaves its original's targets, slots and revocations alone until an operator resumes it."""

import json
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from users import User

from testbed.databases import capture, database, same, says, status
from testbed.node import binary
from testbed.postgres_client import connect
from testbed.support import Bare, run, succeed, until

pytestmark = pytest.mark.seconds(15)
PASSWORD = "a long password"


def beside(folder: Path, name: str) -> Bare:
    (folder / name).mkdir()
    return Bare(folder / name)


def forget_home(node: Bare) -> None:
    """Makes its log look like one of an earlier release, which did not note that it is the original."""
    with closing(sqlite3.connect(f"{node.data}/log/log.sqlite")) as log, log:
        assert log.execute("UPDATE topics SET name = '_dataprism.other' WHERE name = '_dataprism.home'").rowcount == 1


@pytest.mark.parametrize("how", ["cp", "cp of an earlier release", "backup restore"])
def test_a_copy_holds_its_sinks_and_captures(bare: Bare, folder: Path, how: str) -> None:
    with database("postgres") as pg:
        pg("CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
        pg.name_in(bare.start())
        capture(bare, "t")
        bare.sql("CREATE TABLE own (id int PRIMARY KEY); INSERT INTO own VALUES (1); CREATE SINK out FROM own WITH (connection = 'shop', table = 'own')")
        same(bare, pg, "TABLE t")
        until("the target", lambda: pg("SELECT to_regclass('own')") != [(None,)] and pg("TABLE own") == [(1,)])
        bare.stop()
        copy = beside(folder, "copy")
        if how == "backup restore":
            bare.command("backup", "create", folder / "backups", "--data", bare.data)
            assert json.loads(bare.command("backup", "restore", folder / "backups", "--data", copy.data, "--json"))["stoppedSources"] == ["t"]
        else:
            shutil.copytree(bare.data, copy.data, ignore=shutil.ignore_patterns("notify"))
            if how != "cp":
                forget_home(copy)

        # The original is stopped, so nothing but the hold protects its slot.
        slots = "SELECT slot_name, confirmed_flush_lsn::text, (SELECT count(*) FROM pg_publication_rel) FROM pg_replication_slots"
        until("a free slot", lambda: not pg("SELECT 1 FROM pg_replication_slots WHERE active"))
        before = pg("INSERT INTO t VALUES (2)", slots)
        copy.start().sql("DELETE FROM own")
        for name in "t", "out":
            says(copy, name, "dataprism backup resume")
        db, notices = connect(copy), []
        db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        for statement in "ALTER SOURCE t RESET", "ALTER SINK out RESYNC":
            db.execute(statement)
            assert "is still held" in notices.pop()
        copy.sql("DROP SOURCE t")
        copy.stop()
        says(copy.start(), "out", "dataprism backup resume")
        assert (pg(slots), pg("TABLE own")) == (before, [(1,)])

        bare.start().sql("INSERT INTO own VALUES (3)")
        same(bare, pg, "SELECT id FROM t ORDER BY id")
        until("the original's next row", lambda: pg("SELECT id FROM own ORDER BY id") == [(1,), (3,)])
        assert "copied again" not in str(status(bare, "t"))


@pytest.mark.parametrize("how", ["release", "drop"])
def test_a_copy_holds_later_sinks_to_the_same_target(bare: Bare, folder: Path, how: str) -> None:
    def sink(name: str, target: str, form: str) -> str:
        return f"CREATE SINK {name} FROM t WITH (connector = 'file', path = '{folder / target}', format = '{form}')"

    for target in "production", "own":
        (folder / target).mkdir()
    bare.start().sql(f"CREATE TABLE t (id int); {sink('out', 'production', 'json')}")
    bare.stop()
    copy = beside(folder, "copy")
    shutil.copytree(bare.data, copy.data, ignore=shutil.ignore_patterns("notify"))
    copy.start().sql("INSERT INTO t VALUES (1)")
    name = "out" if how == "release" else "other"
    changed = sink(name, "production", "csv")
    copy.sql(f"APPLY RELEASE $${changed}$$ WITH (accept = 'sink:out')" if how == "release" else f"DROP SINK out; {changed}")
    copy.sql(sink("mine", "own", "csv"))
    until("the file of a sink with its own target", lambda: list((folder / "own").rglob("*.csv")))
    says(copy, name, "dataprism backup resume")
    assert not list((folder / "production").rglob("*.csv"))
    assert copy.command("backup", "resume", "--data", copy.data) == f"resumed {name}\n"
    until("the file of the resumed sink", lambda: list((folder / "production").rglob("*.csv")))


@pytest.mark.parametrize("how", ["rename", "rename of an earlier release", "link", "mv to another disk"])
def test_a_folder_that_has_only_moved_goes_on(bare: Bare, folder: Path, how: str) -> None:
    with database("postgres") as pg:
        pg("CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
        pg.name_in(bare.start())
        capture(bare, "t")
        bare.sql("CREATE SINK out FROM t WITH (connection = 'shop', table = 'mirror')")
        same(bare, pg, "TABLE t")
        bare.stop()
        moved = beside(folder, "moved")
        if how == "link":
            Path(moved.data).symlink_to(bare.data)
        elif how == "mv to another disk":
            shutil.copytree(bare.data, moved.data, ignore=shutil.ignore_patterns("notify"))
            says(moved.start(), "out", "this log is a copy")
            assert moved.command("backup", "resume", "--data", moved.data) == "resumed out, t\n"
        else:
            Path(bare.data).rename(moved.data)
            if how != "rename":
                forget_home(moved)
        if not moved.process:
            moved.start()
        pg("INSERT INTO t VALUES (2)")
        until("the next row", lambda: pg("SELECT to_regclass('mirror')") != [(None,)] and pg("SELECT id FROM mirror ORDER BY id") == [(1,), (2,)])


@pytest.mark.parametrize("how", ["restore", "test restore", "cp"])
def test_log_ins_stay_off_until_they_are_resumed(bare: Bare, folder: Path, how: str) -> None:
    bare.start().sql(f"CREATE USER ada PASSWORD '{PASSWORD}'")
    admin = User.keeper(bare)
    admin.sql(f"CREATE USER bob PASSWORD '{PASSWORD}'")
    copy = beside(folder, "copy")
    token = admin.token("FOR bob", copy)
    ada, bob = (User.named(copy, name, PASSWORD) for name in ("ada", "bob"))
    if how == "cp":
        bare.stop()
        shutil.copytree(bare.data, copy.data, ignore=shutil.ignore_patterns("notify"))
    else:
        bare.command("backup", "create", folder / "backups", "--data", bare.data)
        said = bare.command("backup", "restore", folder / "backups", "--data", copy.data, *["--test"] * (how != "restore"))
        assert "user:ada, user:bob (token " in said
    copy.start()
    copy.kill()
    copy.start()
    for client in ada, bob, token:
        assert "backup resume" in client.refusal("SELECT 1", 401)
    assert "backup resume" not in User.named(copy, "ada", "a wrong one").refusal("SELECT 1", 401)
    admin = User.keeper(copy)
    copy.token = Path(copy.data, "admin.token").read_text().strip()
    host, port = copy.postgres
    copy.token = None
    with pytest.raises(psycopg.OperationalError, match="restored or copied"):
        psycopg.connect(host=host, port=port, user="ada", password=PASSWORD, dbname="dataprism")

    admin.sql(f"CREATE USER eve PASSWORD '{PASSWORD}'")
    assert User.named(copy, "eve", PASSWORD).status("SELECT 1") == 200
    copy.command("backup", "resume", "user:bob", "--data", copy.data)
    until("the resumed user", lambda: (bob.status("SELECT 1"), token.status("SELECT 1")) == (200, 200))
    assert ada.status("SELECT 1") == 401
    assert copy.command("backup", "resume", "--data", copy.data) == "resumed user:ada\n"
    until("the last user", lambda: ada.status("SELECT 1") == 200)


def test_a_node_says_if_its_log_is_only_in_memory(folder: Path) -> None:
    kinds = succeed("stat", "--file-system", "--format=%T", "/dev/shm", folder).split()
    if kinds[0] != "tmpfs":
        pytest.skip("/dev/shm is no tmpfs here")
    for place, kind in zip(("/dev/shm", folder), kinds, strict=True):
        code, said = run(binary(), "node", "--check", "--data", f"{place}/no-such-folder/data")
        assert (code, "in memory" in said) == (0, kind == "tmpfs"), said
