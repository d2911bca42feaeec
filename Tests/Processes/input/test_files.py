"""Files that are large, missing, cut off, unusable or replaced.

`dataprism run` ends with an error that names them, and a node says everywhere which source has stopped.
"""

import gzip
import os

import pytest

from testbed.node import Refused, binary
from testbed.support import run, until

pytestmark = pytest.mark.seconds(2)
PARTS = "name;colour;id\nbolt;red;1\nnut;blue;2\n"


def pipeline(path, options="", columns="id bigint, name text"):
    return (f"CREATE TABLE parts ({columns}) WITH (connector = 'file', path = '{path}'{options});\n"
            "CREATE MATERIALIZED VIEW all_parts AS SELECT count(*) AS parts, max(name) AS name FROM parts;\n")


def job(path, options="", **more):
    """`dataprism run` over a file: its exit code, and all that it prints."""
    path.with_name("job.sql").write_text(pipeline(path, options, **more))
    return run(binary(), "run", path.with_name("job.sql"), "--data", path.with_name("data"))


def test_job_shows_its_rows_and_which_column_is_left_out(folder):
    (path := folder / "parts.csv").write_text(PARTS)
    code, text = job(path, ", format = 'csv'")
    assert code == 0 and "2 | nut" in text and 'no column is named "colour"' in text


def test_job_fails_if_every_record_is_refused(folder):
    (path := folder / "parts.csv").write_text(PARTS)
    code, text = job(path, ", format = 'csv'", columns="name bigint, colour bigint")
    assert code == 1 and 'all records of "parts" were refused' in text


def test_missing_file_is_named(folder):
    code, text = job(path := folder / "gone.json")
    assert code == 1 and str(path) in text


def test_file_that_is_cut_off_is_named(folder):
    packed = gzip.compress(os.urandom(3000).hex().encode() + b"\n" + b'{"id":1}\n' * 9)
    (path := folder / "parts.csv").write_bytes(packed[:len(packed) // 2])
    code, text = job(path)
    assert code == 1 and str(path) in text and "ends within" in text


def test_virtual_file_of_more_than_64_mb_is_read_to_its_end(folder):
    line = b'{"id":7,"name":"a part with a name of some length, so that few lines make a large file"}\n'
    lines = (64 << 20) // len(line) + 50_000
    (path := folder / "large.json").write_bytes(line * lines)
    code, text = job(path, ", storage = 'virtual'")
    assert code == 0 and str(lines) in text.split()


def test_replaced_file_stops_its_source(node, folder):
    (path := folder / "grows.json").write_text('{"id":1,"name":"bolt"}\n')
    node.deploy(pipeline(path, ", storage = 'virtual', follow = 'true'"))
    until("the first row", lambda: node.sql("SELECT parts FROM all_parts") == [{"parts": 1}])
    path.rename(folder / "grows.json.1")
    path.write_text('{"id":2,"name":"nut"}\n')
    until("an answer that names the source",
          lambda: node.request("GET", "/views/all_parts")[1].get("dataprism-stale") == "parts")
    _, status = run(binary(), "status", "--url", f"http://{node.host}:{node.port}")
    assert "replaced" in status and "stored" in status
    until("a line in the node's output", lambda: "parts has stopped: " in node.tail())


def numbered(numbers):
    return "id,name\n" + "".join(f"{number},part {number}\n" for number in numbers)


def test_edited_files_stop_their_sources_and_other_records_are_read(node, folder):
    edits = {
        "middle": (20, numbered([*range(8), *range(10, 20)])),
        "start": (200, numbered(range(30, 200))),
        "added": (200, numbered([*range(90), *range(500, 600), *range(90, 200)])),
        "corrected": (2000, numbered(range(2001)).replace("part 900", "tool 900")),
        "sorted": (20, numbered(reversed(range(21)))),
        "filtered": (200, numbered(range(0, 200, 3))),
        "head": (1000, numbered(range(10))),
        "sparse": (1000, numbered(range(0, 1000, 50))),
        "tail": (100_000, numbered(range(99_995, 100_000))),
        "deep": (100_000, numbered(range(100_000)).replace("part 90000", "tool 90000")),
        "rotated": (200, numbered([*range(6), *range(500, 600), *range(194, 200)])),
    }

    def count(table):
        return node.sql(f"SELECT count(*) AS n FROM {table}")[0]["n"]

    def stopped():
        return run(binary(), "status", "--url", f"http://{node.host}:{node.port}")[1]

    for table, (rows, _) in edits.items():
        (folder / f"{table}.csv").write_text(numbered(range(rows)))
    node.deploy("".join(f"CREATE TABLE {table} (id int, name text) WITH (connector = 'file', path = '{folder}/{table}.csv', follow = 'true');"
                        for table in edits))
    until("all rows", lambda: all(count(table) == rows for table, (rows, _) in edits.items()))
    in_place = {"corrected", "deep"}
    for table in in_place:
        with (folder / f"{table}.csv").open("r+") as file:
            file.write(edits[table][1])
    for table in edits.keys() - in_place:
        (folder / "new").write_text(edits[table][1])
        (folder / "new").rename(folder / f"{table}.csv")
    until("the rows of the new file", lambda: count("rotated") == 312)
    for table in edits.keys() - {"rotated"}:
        until(f"the stop of {table}", lambda table=table: f'{table}.csv" was edited' in stopped())
    assert [count(table) for table in ("middle", "start", "added", "sorted", "filtered")] == [20, 200, 200, 20, 200]


@pytest.mark.parametrize(("text", "options", "shown"), [
    ("[2026-03-17 10:20:30] INFO x\n[2026-03-17 10:20:31] WARN y, z\n", [], "format = 'raw'"),
    ("2026-03-17 10:20:30,123 INFO job 0\n  at line 3\n2026-03-17 10:20:31,007 INFO job 1\n", [], "format = 'raw'"),
    ("2026-03-17 10:20:30 INFO x\n2026-03-17 10:20:31 INFO y\n", [], "format = 'raw'"),
    ("INFO server started\nWARN disk low\nINFO done\n", [], "format = 'raw'"),
    ('ts=0 level=info msg="a, b"\nts=1 level=info msg="c, d"\n', [], "format = 'raw'"),
    ("Mar 17 10:20:30 host sshd[1]: ok, fine\nMar 17 10:20:31 host sshd[1]: ok, too\n", [], "format = 'raw'"),
    ("ERROR code,n\nERROR 7,1\nERROR 8,2\n", ["--option", "format=csv"], "format = 'csv'"),
    ("id,n\n1,2\n", ["--option", "format=raw"], "format = 'raw'"),
    ("2026-03-17 10:20:30,123 Main St\n2026-03-17 10:20:31,124 Main St\n", ["--option", "format=csv"], "format = 'csv'"),
    ("2026-03-17 10:20:30,123\n2026-03-17 10:20:31,124\n", [], "column_2 bigint"),
    ('[{"id": 1}, {"id": 2}]\n', [], "id bigint"),
    ("id,phone\n1,+4912345\n2,3012345\n", [], "phone text"),
    ("id,gain\n1,+4912345\n2,-12\n", [], "gain numeric"),
    ("id,day\n1,17 Mar 10\n", [], "day date"),
    ("name,n\na,1\nb,2\nc,4\n,7\n", [], "if it has totals"),
    ("a,1\nb,2\nc,4\n,7\n", [], "if it has totals"),
])
def test_describe_writes_a_statement_that_loses_nothing(folder, text, options, shown):
    (path := folder / "sample.txt").write_text(text)
    code, statement = run(binary(), "describe", path, *options)
    assert code == 0 and shown in statement and "refused" not in statement, statement


def test_sink_deletes_unfinished_files_of_earlier_writers_only(node, folder):
    """A writer that was replaced while it stood still must not delete what its successor has prepared."""
    (out := folder / "out").mkdir()
    node.deploy(f"CREATE TABLE t (n int); CREATE SINK s FROM t WITH (connector = 'file', path = '{out}', interval = '0 s')")
    mark = until("the sink's mark", lambda: next(out.glob("*.sink"), None)).name.removesuffix("sink")
    node.stop()
    earlier, later = (out / f"{mark}77.{writer}.part" for writer in (0, 999))
    earlier.touch()
    later.touch()
    node.start().append("t", [{"n": 1}])
    until("the end of the earlier writer's file", lambda: not earlier.exists())
    node.stop()
    assert later.exists()


def has(node, table, wanted):
    until(f"{wanted} in {table}", lambda: [tuple(row.values()) for row in node.sql(f"SELECT * FROM {table} ORDER BY 1")] == wanted)


def says(node, table, words):
    until(f"{table} to say: {words}", lambda: words in str(node.sql(f"SELECT error, notes FROM dataprism.tasks WHERE name = '{table}'")))


def write(path, text, mode="w"):
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open(mode) as file:
        file.write(text)


def test_folders_at_any_depth_give_their_values(bare, folder):
    for place, number in {"": 1, "town=K%C3%B6ln,%20Ost/": 2, "town=__HIVE_DEFAULT_PARTITION__/[x]/": 3, "town=x/_temporary/": 9}.items():
        write(folder / f"lake/{place}p.csv", f"id\n{number}\n")
        write(folder / f"lake/{place}p.json", f'{{"id": {number}}}\n\n')
    write(folder / "lake/town=x/p.csv", "id,town\n4,own\n\n")
    write(folder / "lake/town=x/p.json", '{"id": 4, "Town": "own"}\n')
    (folder / "lake/circle").symlink_to(folder / "lake")
    tables = [(form, storage) for form in ("csv", "json") for storage in ("stored", "virtual")]
    bare.start().sql(";".join(f"CREATE TABLE {form}_{storage} (id int, town text) WITH (connector = 'file', path = '{folder}/lake/**/*.{form}', "
                              f"storage = '{storage}')" for form, storage in tables))
    bare.sql(f"CREATE SOURCE found WITH (connector = 'file', path = '{folder}/lake/town=K*/*.csv')")
    has(bare, "found", [(2, "Köln, Ost")])
    for is_restarted in (False, True):
        if is_restarted:
            bare.stop()
            bare.start()
        for form, storage in tables:
            has(bare, f"{form}_{storage}", [(1, None), (2, "Köln, Ost"), (3, None), (4, "own")])


def test_another_path_is_read_and_no_file_twice(bare, folder):
    for number in (1, 2, 3):
        write(folder / f"in/{number}.csv", f"id\n{number}\n")
    bare.start()
    for path, count in (("in/1.csv", 1), ("in/2.csv", 2), ("moved/*.csv", 3)):
        if count == 3:
            (folder / "in").rename(folder / "moved")
        write(folder / "p.sql", "".join(f"CREATE TABLE t{number} (id int) WITH (connector = 'file', path = '{folder}/{path}', {more});"
                                        for number, more in enumerate(["tasks = 1", "tasks = 2", "follow = true"])))
        bare.command("release", "apply", folder / "p.sql")
        for number in range(3):
            has(bare, f"t{number}", [(row + 1,) for row in range(count)])


@pytest.mark.seconds(10)
def test_copies_wait_for_their_truncation_and_files_at_rest_are_closed(bare, folder):
    for number in range(1100):
        write(folder / f"many/{number:04}.json", f'{{"id": {number}}}\n')
    write(folder / "a.log", '{"id": 1}\n')
    bare.start().sql(f"CREATE TABLE t (id int) WITH (connector = 'file', path = '{folder}/a.log*', follow = true);"
                     f"CREATE TABLE many (id int) WITH (connector = 'file', path = '{folder}/many/*', follow = true)")
    has(bare, "t", [(1,)])
    write(folder / "a.log.1", '{"id": 1}\n')
    write(folder / "a.log", '{"id": 2}\n', "a")
    says(bare, "t", "is a copy of")
    has(bare, "t", [(1,), (2,)])
    has(bare, "(SELECT count(*) FROM many) AS n", [(1100,)])
    # `realpath` fails if the node closes a descriptor just then.
    opened = until("the open files", lambda: [os.path.realpath(entry) for entry in os.scandir(f"/proc/{bare.process.pid}/fd")])
    assert sum("/many/" in path for path in opened) <= 1024
    write(folder / "many/0000.json", '{"id": -1}\n', "a")
    has(bare, "(SELECT count(*), min(id) FROM many) AS n", [(1101, -1)])
    bare.sql("DROP TABLE many")
    bare.kill()
    (folder / "a.log").rename(folder / "a.log.0")
    write(folder / "a.log", '{"id": 3}\n')
    says(bare.start(), "t", "is a copy of")
    has(bare, "t", [(1,), (2,), (3,)])


def test_a_document_that_is_missing_or_unusable_keeps_its_rows(bare, folder):
    write(path := folder / "parts.csv", numbered([1, 2]))
    options = f"connector = 'file', path = '{path}', follow = true"
    with pytest.raises(Refused, match="needs a primary key"):
        bare.start().sql(f"CREATE TABLE t (id int) WITH ({options}, mode = 'document')")
    bare.sql(f"CREATE TABLE t (id int PRIMARY KEY, name text) WITH ({options}, mode = 'document', settle_time = '0 s');"
             f"CREATE TABLE log (id int PRIMARY KEY, name text) WITH ({options})")
    for table in ("t", "log"):
        has(bare, table, [(1, "part 1"), (2, "part 2")])
    write(path, numbered([2]))
    says(bare, "log", "mode = ")
    has(bare, "t", [(2, "part 2")])
    for text, words in (("\n", "is empty"), ("name,colour,size\na,b,c\n", "cannot be read"), ("<html>sorry</html>", "no record with")):
        write(path, text)
        says(bare, "t", words)
        has(bare, "t", [(2, "part 2")])
    write(path, numbered([]))
    has(bare, "t", [])
    write(path, "id,name,size\n1,nut,7\n")
    has(bare, "t", [(1, "nut")])
    bare.sql("ALTER TABLE t ADD COLUMN size int")
    has(bare, "t", [(1, "nut", 7)])


def test_rows_of_nulls_come_back_from_csv(bare, folder):
    bare.start()
    for name, columns, rest in (("one", "a int", ()), ("two", "a int, b text", (None,))):
        (folder / name).mkdir()
        bare.sql(f"CREATE TABLE {name} ({columns}); INSERT INTO {name} (a) VALUES (1), (NULL), (NULL)")
        bare.sql(f"CREATE SINK {name}_out FROM {name} WITH (connector = 'file', path = '{folder / name}', format = 'csv', interval = '0 s');"
                 f"CREATE TABLE {name}_back ({columns}) WITH (connector = 'file', path = '{folder / name}/*.csv', follow = true)")
        has(bare, f"{name}_back", [(value, *rest) for value in (1, None, None)])
