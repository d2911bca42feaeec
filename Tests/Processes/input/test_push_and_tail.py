"""`dataprism push`, `dataprism tail`, and the groups of commands."""

import gzip
import json
import os
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import fastavro
import pyarrow.parquet
from shell import Shell

from testbed.node import Node, binary
from testbed.support import Bare, until

ROWS = [{"id": 1, "name": 'Zoë, "Z"\nSmith'}, {"id": 2, "name": None}]
CSV = 'Name;ID\r\n"Zoë, ""Z""\nSmith";1\r\n;2\r\n'


def test_push_takes_what_people_have(bare: Bare, folder: Path) -> None:
    shell = Shell(folder, bare.start())
    pyarrow.parquet.write_table(pyarrow.Table.from_pylist(ROWS), folder / "a.parquet")
    with open(folder / "a.avro", "wb") as file:
        fastavro.writer(file, {"type": "record", "name": "r", "fields": [{"name": "id", "type": "int"}, {"name": "name", "type": ["null", "string"]}]}, ROWS)
    parquet = (folder / "a.parquet").read_bytes()
    for number, (kind, content) in enumerate([
        ("json", "\n".join(map(json.dumps, ROWS)).encode()), ("json", json.dumps(ROWS, indent=2).encode()), ("json", CSV.encode()),
        ("json", gzip.compress(CSV.encode("utf-16"))), ("json", parquet), ("json", (folder / "a.avro").read_bytes()),
        ("csv", CSV.encode("utf-8-sig")), ("parquet", parquet),
    ]):
        bare.sql(f"CREATE TABLE t{number} (id int, name text) WITH (format = '{kind}', topic = 'other{number}')")
        (folder / "input").write_bytes(content)
        assert "4 records accepted" in shell.ask("push", f"t{number}", "input", "-", typed=content)
        assert bare.sql(f"TABLE t{number}") == ROWS * 2
    assert "0 records" in shell.ask("push", "t0")
    assert "reads only csv" in shell.ask("push", "t6", "a.parquet", code=1)
    assert "is cut" in shell.ask("push", "t0", typed=gzip.compress(CSV.encode())[:-6], code=1)
    assert 'no table "t"' in shell.ask("push", "t", code=1)
    assert 'did you mean "push"' in shell.ask("psuh", "t0", "--json", code=64).replace("\\", "")
    bare.sql("CREATE SOURCE made WITH (connector = 'generator', kind = 'bid', count = 1)")
    assert "takes no records" in shell.ask("push", "made", typed=CSV.encode(), code=1)
    assert "missing.csv" in shell.ask("push", "t0", "a.avro", "missing.csv", code=1) and len(bare.sql("TABLE t0")) == 4

    bare.sql("CREATE TABLE keyed (id int PRIMARY KEY, doc jsonb, price numeric, note text NOT NULL DEFAULT 'none')")
    text = b'id;doc;price;_deleted\n1;"{""a"":\n1}";1,5;\n2;;;\n2;;;true\n3;;;;4\n'
    assert "standard input:6: malformed: 5 fields" in shell.ask("push", "keyed", typed=text, code=2)
    assert bare.sql("TABLE keyed") == [{"id": 1, "doc": {"a": 1}, "price": 1.5, "note": "none"}]


def test_a_large_file_goes_in_batches_with_a_bar(bare: Bare, folder: Path) -> None:
    bare.start().sql("CREATE TABLE t (id int, name text) WITH (format = 'csv')")
    (folder / "a.csv").write_text("name,id\n" + "".join(f'"{"x" * 1000}\n",{"bad" if n == 2900 else n}\n' for n in range(3000)))
    screen, terminal = os.openpty()
    done = subprocess.run([binary(), "push", "t", folder / "a.csv", "--json", "--url", bare.url], stdout=subprocess.PIPE, stderr=terminal, check=False)
    assert (done.returncode, json.loads(done.stdout)) == (2, {"records": 3000, "accepted": 2999, "refused": 1})
    shown = ""
    while "100 %" not in shown:
        shown += os.read(screen, 4096).decode(errors="replace")
    os.close(screen), os.close(terminal)
    assert "a.csv:5802: malformed" in shown and shown.count(" %") == 2
    assert bare.sql("SELECT count(DISTINCT id) AS n FROM t") == [{"n": 2999}]


def tail(node: Node, name: str, folder: Path) -> Callable[[], list[tuple[int, dict]]]:
    """What it has printed so far."""
    with open(folder / name, "w") as output:
        subprocess.Popen([binary(), "tail", name, "-n", "1", "--json", "--url", node.url], stdout=output)
    return lambda: [tuple(json.loads(line).values()) for line in (folder / name).read_text().split("\n")[:-1]]


def test_a_pipe_and_tails_go_on_through_a_restart(bare: Bare, folder: Path) -> None:
    bare.start().sql("""CREATE TABLE t (id int); CREATE MATERIALIZED VIEW total AS SELECT sum(id) AS n FROM t; CREATE VIEW plain AS TABLE total""")
    shell = Shell(folder, bare)
    shell.ask("push", "t", typed=b"id\n0\n1\nx\n", code=2)
    assert shell.ask("tail", "t", "--no-follow") == "  id\n+  0\n+  1\n"
    assert '"totl" does not exist' in shell.ask("tail", "totl", code=1)
    table, view, plain, dead = tails = [tail(bare, name, folder) for name in ("t", "total", "plain", "t.dead")]
    until("the first rows", lambda: all(own() for own in tails))
    push = subprocess.Popen([binary(), "push", "t", "--url", bare.url], stdin=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0)
    push.stdin.write(b"id\n2\n")
    until("a record of the open pipe", lambda: len(view()) == len(plain()) == 3)
    bare.kill()
    push.stdin.write(b"4\ny\n")
    assert b"trying again" in push.stderr.readline()
    bare.start()
    push.communicate()
    assert push.returncode == 2
    until("all changes", lambda: [len(own()) for own in tails] == [3, 5, 5, 2])
    assert table() == [(1, {"id": n}) for n in (1, 2, 4)] and "y" in dead()[1][1]["record"]
    assert view() == plain() == [(diff, {"n": n}) for diff, n in [(1, 1), (-1, 1), (1, 3), (-1, 3), (1, 7)]]


def test_one_command_stands_for_each_job(bare: Bare, folder: Path) -> None:
    shell = Shell(folder, bare.start())
    assert re.findall(r"^(\w+) SUBCOMMANDS", shell.run("--help"), re.MULTILINE) == ["DAILY", "DATA", "DIAGNOSIS", "OPERATIONS", "ACCESS"]
    for group in "log", "snapshot", "backup":
        assert not re.search(r"^  (verify|backup|found) ", shell.run(group, "--help"), re.MULTILINE)
    assert re.findall(r"^  (export|import) ", shell.run("snapshot", "--help"), re.MULTILINE) == ["export", "import"]
    bare.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
    shell.ask("snapshot", "create")
    epoch = str(bare.sql("TABLE dataprism.snapshots")[-1]["epoch"])
    assert "a replay gives the same rows" in shell.ask("verify", "--snapshot", epoch, "--recompute")
    assert json.loads(shell.run("verify", "--log", "embedded:data/log", "--json"))["damages"] == 0
    shell.run("backup", "create", "backups")
    assert "is whole" in shell.run("verify", "--backup", "backups", "--number", "1")
    assert "one thing" in shell.run("verify", "t", "--backup", "backups", code=64)
    assert "as a test" in shell.run("backup", "restore", "backups", "--data", "trial", "--test")
    assert "bootstrapped" in shell.run("snapshot", "bootstrap", "backups", "--data", "new")


def test_sql_keeps_its_settings_between_queries(bare: Bare, folder: Path) -> None:
    hour = "SELECT extract(hour FROM timestamptz '2026-01-01 00:00Z') AS h"
    said = Shell(folder, bare.start()).ask("sql", "--csv", "-c", f"SET TIME ZONE 'Asia/Tokyo'; {hour}; RESET timezone; {hour}")
    assert said.split() == ["SET", "h", "9", "RESET", "h", "0"]


def test_a_bad_line_of_csv_costs_only_itself(bare: Bare, folder: Path) -> None:
    shell = Shell(folder, bare.start())
    bare.sql("CREATE TABLE t (id int, name text, n int)")
    for bad in (b"1,short\n", b"1,a\0b,3\n"):
        said = shell.ask("push", "t", typed=bad + b"2,good,3\n", code=2)
        assert "1 record accepted, 1 refused" in said and "JSON" not in said
    assert "neither text" in shell.ask("push", "t", typed=b"PK\3\4\x14\0\0\0\10\0", code=1)
