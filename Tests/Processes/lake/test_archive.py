"""The archive. The oracle for a replay from it is what the same views have made of the log, while the records came."""

import io
import json
import logging
import random
import shutil
import threading
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import fastavro
import pyarrow.parquet as pq
import pytest
from lakes import KEY, SECRET, bag, clickhouse_rows, duckdb_rows, opened, pyiceberg_rows, s3_settings
from moto.moto_server.werkzeug_app import create_backend_app
from werkzeug.serving import make_server

from testbed.node import Node, Refused, binary, free_port
from testbed.support import SEED, Bare, Cluster, run, succeed, until
from testbed.zstd_frames import unpacked

pytestmark = pytest.mark.seconds(20)
AT_ONCE = "archive = true, retention = '1 millisecond'"
PEOPLE = f"CREATE TABLE people (id int, name text) WITH ({AT_ONCE}, partitions = 1)"

# For each column its type, and values as JSON.
VALUES = {
    "flag": ("boolean", ["true", "false"]), "small": ("smallint", ["-32768", "7"]), "big": ("bigint", ["9223372036854775807", '"12"']),
    "ratio": ("double precision", ["0.1", "-0.0", '"NaN"']), "light": ("real", ["1.5", '"Infinity"']),
    "amount": ("numeric(12,2)", ["1.5", "-99.99", "0"] * 40 + ['"NaN"']), "long": ("numeric(30,4)", ["-12345678901234567890.1234"]),
    "free": ("numeric", ["1.0", "1.00", "1e50", '"NaN"', "0.000"]), "padded": ("char(10)", ['"ab"']),
    "note": ("text", ['""', '"a text that is long enough"', r'"a \"quoted\" caf\u00e9 text"', '"aaaaaaaaaaaaaaaa"', '"{\\"k\\": 1}"']),
    "blob": ("bytea", [r'"\\x00ff"']), "code": ("uuid", ['"A0EEBC99-9c0b-4ef8-bb6d-6bb9bd380a11"']), "day": ("date", ['"2026-02-28"', '"infinity"']),
    "clock": ("time", ['"23:59:59.5"']), "span": ("interval", ['"1 mon -2 days 00:00:00.25"']), "within": ("int4range", ['"[1,5]"', '"empty"']),
    "doc": ("jsonb", ['{"k": 1, "b": [1.50, {"c": null}], "k": 2}', '{"k":"a text that is long enough"}', "[]", '"text"', "1e3", r'{"k":"\ud83d\ude00"}']),
    "written": ("json", ['{ "b":1,  "a":2 }']), "numbers": ("smallint[]", ["[]", "[1,null,3]"] * 60 + ["[[1,2],[3,4]]"]), "words": ("text[]", ['["a",""]']),
}
VIEWS = [
    "SELECT *, _partition AS p, _offset AS o, _append_time AS t FROM events",
    "SELECT id % 7 AS k, count(*) AS n, sum(amount) AS total, max(at) AS newest FROM events GROUP BY 1",
    "SELECT doc->>'k' AS k, count(DISTINCT note) AS notes FROM events GROUP BY 1",
    # Its errors show columns that it does not read.
    "SELECT id, 100 / (id % 211) AS share FROM events",
    "SELECT id % 3 AS k, array_agg(id) AS in_order FROM events GROUP BY 1",
]


def start(node: Bare, folder: Path) -> Bare:
    node.extra = ["--archive", str(folder / "archive")]
    return node.start()


def archive(node: Node, topic: str = "people") -> dict:
    return until("an archive", lambda: node.sql(f"SELECT * FROM dataprism.archives WHERE topic = '{topic}'"))[0]


def status(node: Node) -> dict:
    return json.loads(node.request("GET", "/status")[2])


def move(node: Node, table: str = "people") -> None:
    until("an empty log", lambda: status(node)["sources"][table].get("oldestAge") is None and archive(node, table)["moved_records"])


def people(ids: Iterable[int]) -> list[dict]:
    return [{"id": number, "name": f"person number {number}"} for number in ids]


def add(node: Node, ids: Iterable[int]) -> None:
    node.sql("SELECT FROM people LIMIT 0", after=node.append("people", [row | {"extra": -row["id"]} for row in people(ids)])["token"])


def others_see(node: Node, rows: list[dict], settings: dict[str, str] | None = None, topic: str = "people") -> None:
    def is_equal() -> bool:
        table = opened(archive(node, topic)["location"], settings)
        return {*rows[0]} <= {*table.schema().column_names} and bag(pyiceberg_rows(table, *rows[0])) == bag(rows)

    until("the rows in Iceberg", is_equal)


def push_events(node: Node, dice: random.Random, first: int, count: int, is_keyed: bool) -> str:
    lines = []
    for number in range(first, first + count):
        time = 1_700_000_000 + number + dice.choices([0, -3, -900, 2_000_000_000], [90, 8, 1, 0.3])[0]
        fields = [f'"id": {dice.randrange(2000) if is_keyed else number}', f'"at": {time}', f'"other": {1_700_000_000 + number - 90 * (number % 97 == 0)}']
        fields += [f'"{name}":{dice.choice(values)}' for name, (_, values) in VALUES.items() if dice.random() < 0.8]
        fields += ['"_deleted": true'] * (is_keyed and dice.random() < 0.02)
        if dice.random() < 0.1:
            dice.shuffle(fields)
        lines.append(dice.choices(["{" + ",".join(fields) + "}", '{"id": "no number"}', '{"id": 1}'], [200, 1, 1])[0])
    origin = dice.choice(["", "?origin=a", "?origin=b"]) * (not is_keyed)
    code, _, answer = node.request("POST", f"/topics/events/records{origin}", "\n".join(lines).encode(), {"Content-Type": "application/x-ndjson"})
    assert code < 300, answer
    return json.loads(answer)["token"]


def lines(node: Node, query: str) -> list[bytes]:
    """As they are written, so that 1.0 and 1.00 differ."""
    code, _, answer = node.request("POST", "/sql", query.encode(), {"Content-Type": "application/sql"})
    assert code == 200, answer
    return sorted(answer.splitlines())


@pytest.mark.parametrize("seed", [SEED, SEED + 1])
def test_a_replay_from_the_archive_equals_one_from_the_log(bare: Bare, folder: Path, seed: int) -> None:
    dice, is_keyed = random.Random(seed), seed % 3 == 1
    columns = f"id int{' PRIMARY KEY' * is_keyed}, at timestamptz, other timestamp, " + ", ".join(f'"{name}" {kind}' for name, (kind, _) in VALUES.items())
    bare.extra = ["--archive", str(folder / "archive"), "--snapshots", "none"]
    options = f"topic = 'events', partitions = {dice.randint(1, 3)}, lateness = '10 seconds'"
    bare.start().sql(f"CREATE TABLE events ({columns}) WITH ({options}, event_time = 'at', {AT_ONCE})")
    # It refuses other records than the table that the files are written for.
    bare.sql(f"CREATE TABLE strict ({columns}) WITH ({options}, event_time = 'other', {AT_ONCE})")
    views = [*VIEWS, "SELECT id, note FROM strict"]
    for number, query in enumerate(views):
        bare.sql(f"CREATE MATERIALIZED VIEW live{number} AS {query}")
    first, cut = 0, dice.randrange(8, 16)
    for step in range(16):
        count = dice.choice([1, 2, 40, 300]) if step != 3 else 5000
        bare.sql("SELECT FROM live1", after=push_events(bare, dice, first, count, is_keyed))
        first += count
        if step in (cut // 2, cut):
            move(bare, "events")
        if step == cut:
            bare.sql("DROP TABLE strict CASCADE; ALTER TABLE events SET (retention = '1 day')" if seed % 2 else "SELECT")
    views = views[:-1] if seed % 2 else views
    names = ["events.dead", *(f"live{number}{ending}" for number in range(len(views)) for ending in ("", ".dead"))]
    expected = {name: lines(bare, f"SELECT * FROM {name}") for name in names}
    assert expected["events.dead"] and expected["live3.dead"]
    for number, query in enumerate(views):
        bare.sql(f"DROP MATERIALIZED VIEW live{number}")
        bare.sql(f"CREATE MATERIALIZED VIEW live{number} AS {query}")
        if number != 3:
            assert lines(bare, query) == expected[f"live{number}"]
    for _ in range(2):
        for name in names:
            assert lines(bare, f"SELECT * FROM {name}") == expected[name], name
        bare.kill()
        bare.workers = 3
        bare.start()
    bare.command("verify", "live1", "--url", bare.url)
    middle = bare.sql("SELECT t FROM live0 ORDER BY t OFFSET 1000 LIMIT 1")[0]["t"]
    assert bare.sql(f"SELECT count(*) FROM events WHERE _append_time > '{middle}'") == bare.sql(f"SELECT count(*) FROM live0 WHERE t > '{middle}'")
    if not is_keyed and not seed % 2:
        others_see(bare, bare.sql("SELECT id, note, words, big, flag FROM events"), topic="events")


def test_other_engines_see_amendments_new_columns_and_erasures(bare: Bare, folder: Path) -> None:
    start(bare, folder).sql(f"{PEOPLE}; CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM people")
    add(bare, range(100))
    epoch = status(bare)["committedEpoch"]
    move(bare)
    others_see(bare, people(range(100)))
    add(bare, [100])
    assert json.loads(bare.request("GET", f"/views/total?as_of={epoch}")[2]) == {"n": 100}
    bare.sql("DELETE FROM people WHERE id >= 50")
    bare.sql("UPDATE people SET name = 'changed' WHERE id = 3")
    bare.sql("ALTER TABLE people ADD COLUMN extra int")
    rows = [row | {"extra": -row["id"]} | ({"name": "changed"} if row["id"] == 3 else {}) for row in people(range(50))]
    assert bag(bare.sql("TABLE people")) == bag(rows)
    others_see(bare, rows)
    assert "unfinished" not in str(bare.sql("ERASE FROM people WHERE name = 'person number 49' CONFIRM"))
    location = archive(bare)["location"]
    assert bag(row for path in Path(location, "data").iterdir() for row in pq.read_table(path, columns=[*rows[0]]).to_pylist()) == bag(rows[:49])
    assert bag(duckdb_rows(opened(location), "id, name, extra")) == bag(rows[:49])
    assert pyiceberg_rows(opened(location), "id", condition="id = 48") == [{"id": 48}]
    assert bare.sql("TABLE total") == [{"n": 49}]
    stored = b"".join(unpacked(path.read_bytes()) for path in Path(location, "data").iterdir())
    assert [text in stored for text in (b"number 48", b'"extra": -48', b"number 49", b'"extra": -49')] == [True, True, False, False]
    # The erased id was the highest of its file.
    entries = [entry["data_file"] for path in Path(location).glob("metadata/*.avro") for entry in fastavro.reader(io.BytesIO(path.read_bytes())) if "data_file" in entry]
    assert max(bound["value"][0] for entry in entries for bound in entry["upper_bounds"] if bound["key"] == 1) == 48


def test_options_that_cannot_work_are_refused(bare: Bare, folder: Path) -> None:
    with pytest.raises(Refused, match="--archive"):
        bare.start().sql(PEOPLE)
    bare.kill()
    start(bare, folder).sql(PEOPLE)
    for statement, reason in [("CREATE TABLE t (a int) WITH (archive_retention = '1 day')", "needs archive = true"),
                              ("ALTER TABLE people SET (retention = '2 days', archive_retention = '1 day')", "shorter"),
                              ("ALTER TABLE people RESET (archive)", "would lose")]:
        with pytest.raises(Refused, match=reason):
            bare.sql(statement)
    until("its archive", lambda: bare.sql("TABLE dataprism.archives"))
    bare.sql("DROP TABLE people")
    with pytest.raises(Refused, match="would lose"):
        bare.sql("CREATE TABLE people (id int) WITH (retention = '1 day')")


def test_a_damaged_or_missing_file_is_named(bare: Bare, folder: Path) -> None:
    start(bare, folder).sql(f"{PEOPLE}; CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM people")
    add(bare, range(1000))
    move(bare)
    [path] = folder.glob("archive/*/*/data/*")
    whole = path.read_bytes()
    for damage in (lambda: path.write_bytes(whole[:99] + bytes([whole[99] ^ 1]) + whole[100:]), lambda: path.write_bytes(whole[:50]), path.unlink):
        damage()
        for statement in ("SELECT sum(id) FROM people", "CREATE MATERIALIZED VIEW ids AS SELECT sum(id) FROM people"):
            with pytest.raises(Refused) as refusal:
                bare.sql(statement)
            assert path.name.encode() in refusal.value.body
            bare.sql("DROP MATERIALIZED VIEW IF EXISTS ids")
    add(bare, [1000])
    assert bare.sql("TABLE total") == [{"n": 1001}]
    path.write_bytes(whole)
    others_see(bare, people(range(1001)))
    assert bag(clickhouse_rows(archive(bare)["location"], "id, name")) == bag(people(range(1001)))


def test_a_file_is_written_again_while_the_log_has_its_records(bare: Bare, folder: Path) -> None:
    start(bare, folder).sql("CREATE TABLE people (id int, name text) WITH (partitions = 1)")
    add(bare, range(1000))
    bare.sql("ALTER TABLE people SET (archive = true, archive_interval = '1 second')")
    others_see(bare, people(range(1000)))
    [path] = folder.glob("archive/*/*/data/*")
    path.write_bytes(bytes(100) + path.read_bytes()[100:])
    bare.sql("ALTER TABLE people SET (retention = '1 second')")
    move(bare)
    assert bag(bare.sql("TABLE people")) == bag(people(range(1000)))


def test_files_are_merged_expire_and_go_with_their_topic(bare: Bare, folder: Path) -> None:
    start(bare, folder).sql(f"{PEOPLE}; CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM people")
    for number in range(9):
        add(bare, [number])
        move(bare)
    until("merged files", lambda: len(list(folder.glob("archive/*/*/data/*"))) == 2)
    others_see(bare, people(range(9)))
    assert {own["summary"]["operation"] for path in folder.glob("archive/*/*/metadata/*.json") for own in json.loads(path.read_text())["snapshots"]} == {"append", "replace"}
    bare.sql("ALTER TABLE people SET (archive_retention = '1 second')")
    until("no files", lambda: not list(folder.glob("archive/*/*/data/*")))
    assert (bare.sql("TABLE total"), bare.sql("TABLE people")) == ([{"n": 9}], [])
    bare.sql("ALTER TABLE people RESET (archive_retention)")
    add(bare, [9])
    move(bare)
    bare.sql("DROP TABLE people CASCADE")
    assert bare.sql("SELECT records, bytes > 0 AS has_bytes FROM dataprism.unread_topics") == [{"records": 1, "has_bytes": True}]
    bare.sql(PEOPLE.replace("WITH (", "WITH (topic = 'people', "))
    until("the dropped table's rows", lambda: bare.sql("TABLE people") == people([9]))
    bare.sql("DROP TABLE people")
    bare.sql("DROP TOPIC people")
    bare.sql(PEOPLE)
    add(bare, range(20, 40))
    move(bare)
    assert bag(bare.sql("TABLE people")) == bag(people(range(20, 40)))
    until("only the new topic's folder", lambda: len(list(folder.glob("archive/*/*"))) == 1)


def test_only_the_files_that_differ_are_written_again(bare: Bare, folder: Path) -> None:
    start(bare, folder).sql(PEOPLE)
    for first in (0, 10):
        add(bare, range(first, first + 10))
        move(bare)
    [path] = folder.glob("archive/*/*/data/0-0-*")
    bare.kill()
    bare.start().sql("DELETE FROM people WHERE id = 19")
    bare.sql("ERASE FROM people WHERE id = 18 CONFIRM")
    others_see(bare, people(range(18)))
    assert path.exists()
    # A trim is the way out if a file is lost for good.
    path.unlink()
    until("the trim", lambda: [bare.command("snapshot", "create", "--url", bare.url), bare.command("admin", "trim", "people", "--below", 13, "--url", bare.url)])
    others_see(bare, people(range(13, 18)))
    assert bag(bare.sql("TABLE people")) == bag(people(range(13, 18)))


def test_no_release_or_rollback_deletes_the_archive(bare: Bare, folder: Path) -> None:
    def apply(columns: str, options: str) -> None:
        (folder / "shop.sql").write_text(f"CREATE TABLE people ({columns}) WITH ({options}retention = '1 day')")
        bare.command("release", "apply", folder / "shop.sql", "--accept", "retention:people", "--url", bare.url)

    rollback = "ROLLBACK RELEASE WITH (accept = 'drop:people.name,retention:people')"
    start(bare, folder)
    apply("id int", "")
    apply("id int, name text", "archive = true, ")
    for step in (lambda: bare.sql(rollback), lambda: apply("id int, name text", ""), lambda: apply("id bigint, name text", "")):
        with pytest.raises(Refused, match="would lose"):
            step()
    bare.sql("ALTER TABLE people RESET (retention)")
    bare.sql(rollback)


def test_a_moved_archive_and_one_that_is_no_longer_written(bare: Bare, folder: Path) -> None:
    start(bare, folder).sql(PEOPLE)
    add(bare, range(10))
    move(bare)
    bare.stop()
    bare.extra = []
    with pytest.raises(Refused, match="--archive"):
        bare.start().sql("SELECT count(*) FROM people")
    bare.stop()
    (folder / "new").mkdir()
    (folder / "archive").rename(folder / "new/archive")
    others_see(start(bare, folder / "new"), people(range(10)))
    shutil.rmtree(Path(archive(bare)["location"], "metadata"))
    others_see(bare, people(range(10)))
    bare.sql("ALTER TABLE people RESET (archive, retention)")
    add(bare, [10])
    assert bag(bare.sql("TABLE people")) == bag(people(range(11)))


def test_a_restored_log_has_its_history_and_leaves_the_original_alone(bare: Bare, folder: Path) -> None:
    start(bare, folder).sql(PEOPLE)
    add(bare, range(100))
    move(bare)
    [path] = folder.glob("archive/*/*/data/*")
    assert "the archive's files" in succeed(binary(), "backup", "create", folder / "backups", "--data", bare.data)
    bare.sql("DELETE FROM people WHERE id < 10")
    until("the end of the file that the backup names", lambda: not path.exists())
    bare.stop()
    before = {each: each.read_bytes() for each in path.parent.parent.glob("*/*")}
    (folder / "copy").mkdir()
    copy = Bare(folder / "copy")
    succeed(binary(), "backup", "restore", folder / "backups", "--data", copy.data)
    add(start(copy, folder), [100])
    assert bag(copy.sql("TABLE people")) == bag(people(range(101)))
    others_see(copy, people(range(101)))
    assert archive(copy)["borrowed_files"] == 0
    assert before == {each: each.read_bytes() for each in path.parent.parent.glob("*/*")}


class Bucket:
    def __init__(self) -> None:
        logging.getLogger("werkzeug").setLevel(logging.ERROR)
        self.app, self.is_away = create_backend_app("s3"), False
        self.app.test_client().put("/history")
        self.server = make_server("127.0.0.1", free_port(), self.answer, threaded=True)
        self.url = f"http://127.0.0.1:{self.server.port}"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def answer(self, request: dict, begin: Callable) -> Iterable[bytes]:
        if not self.is_away:
            return self.app(request, begin)
        begin("503 Slow Down", [])
        return []


@pytest.fixture
def bucket(monkeypatch: pytest.MonkeyPatch) -> Iterator[Bucket]:
    made = Bucket()
    for name, value in {"AWS_ENDPOINT_URL": made.url, "AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}.items():
        monkeypatch.setenv(name, value)
    yield made
    made.server.shutdown()


def test_the_log_keeps_the_records_while_the_bucket_is_away(bucket: Bucket, bare: Bare) -> None:
    bare.extra = ["--archive", "s3://history/shop"]
    bare.start().sql(f"{PEOPLE}; CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM people")
    add(bare, range(100))
    move(bare)
    bucket.is_away = True
    bare.kill()
    bare.start().append("people", people(range(100, 200)))
    until("the alert", lambda: b"\ndataprism_archive_failing 1" in bare.request("GET", "/metrics")[2])
    assert "503" in str(status(bare)["warnings"])
    assert (bare.sql("TABLE total"), archive(bare)["moved_records"]) == ([{"n": 200}], 100)
    bucket.is_away = False
    move(bare)
    assert bag(bare.sql("TABLE people")) == bag(people(range(200)))
    others_see(bare, people(range(200)), s3_settings(bucket.url))


@pytest.mark.parametrize("log", ["embedded", "kafka"])
def test_another_node_goes_on(log: str, cluster: Cluster, folder: Path, request: pytest.FixtureRequest) -> None:
    if log == "kafka":
        request.getfixturevalue("broker")
    nodes = cluster.start(2, "--archive", str(folder / "archive"), "--snapshots", str(folder / "snapshots"))
    nodes[0].sql(PEOPLE.replace("= 1)", "= 4)"))
    for turn, node in enumerate(nodes):
        for first in range(100 * turn, 100 * turn + 100, 20):
            add(node, range(first, first + 20))
        move(node)
        node.kill()
        cluster.settle()
        node.start()
        cluster.settle()
        node.sql(f"CREATE MATERIALIZED VIEW copy{turn} AS TABLE people")
        assert bag(node.sql(f"TABLE copy{turn}")) == bag(people(range(100 * turn + 100)))
    nodes[0].sql("ERASE FROM people WHERE id = 0 CONFIRM")
    others_see(nodes[1], people(range(1, 200)))


def test_retentions_erasures_and_test_restores_know_of_the_archive(bare: Bare, folder: Path) -> None:
    start(bare, folder).sql(PEOPLE)
    add(bare, range(3))
    move(bare)
    succeed(binary(), "backup", "create", str(folder / "backups"), "--data", str(bare.data))
    for place, code in [("archive", 0), ("nowhere", 1)]:
        ended, said = run(binary(), "backup", "restore", str(folder / "backups"), "--data", str(folder / f"trial{code}"), "--test", "--archive", str(folder / place))
        assert (ended, "has lost records" in said) == (code, bool(code)), said
    bare.sql("ALTER TABLE people RESET (archive, retention)")
    with pytest.raises(Refused, match="would lose all archived records"):
        bare.sql("ALTER TABLE people SET (retention = '1 day')")
    bare.sql("DROP TABLE people; CREATE TABLE others (name text)")
    assert "would empty" in str(bare.sql("ERASE FROM others WHERE name = 'person number 1'"))


def test_documents_come_back_from_their_parts(bare: Bare, folder: Path) -> None:
    dice = random.Random(1)

    def value(depth: int) -> object:
        kind = dice.randrange(6 if depth else 2)
        if kind < 2:
            return dice.choice([None, True, 1.5, "", "é", 7, "x" * (300 if depth == 0 else 254)])
        return [value(depth - 1) for _ in range(dice.randrange(3))] if kind == 2 else {key: value(depth - 1) for key in ("b", "aa") if dice.random() < 0.8}

    queries = ["doc->>'n'", "doc->'v'", "doc ? 'rare'", "doc ? 'n'", "jsonb_typeof(doc->'v'->'b') || (doc->>'n')", "jsonb_typeof(doc->'v'->1->'aa')",
               "doc->'v'->'b'->>'aa'", "jsonb_array_length(doc->'list')", "(SELECT sum((e->>'k')::int) FROM jsonb_array_elements(doc->'list') e)", "doc IS NULL"]
    start(bare, folder).sql("CREATE TABLE people (id int, doc jsonb) WITH (partitions = 1)")
    rows = [{"id": n, "doc": None if n % 50 == 0 else {"v": value(2), "list": [{"k": k} for k in range(n % 4)], "rare" if n % 99 == 0 else "n": n}} for n in range(1500)]
    token = bare.append("people", rows)["token"]
    expected = [bare.sql(f"SELECT id, {query} AS v FROM people ORDER BY id", token) for query in queries]
    bare.sql(f"ALTER TABLE people SET ({AT_ONCE})")
    move(bare)
    for query, own in zip(queries, expected, strict=True):
        bare.sql(f"CREATE MATERIALIZED VIEW v AS SELECT id, {query} AS v FROM people")
        assert bare.sql("TABLE v ORDER BY id") == own, query
        bare.sql("DROP MATERIALIZED VIEW v")
    # The texts are not even read, and a filter reads no group that it rules out.
    [file] = folder.glob("archive/*/*/data/*.parquet")
    with file.open("r+b") as opened_file:
        opened_file.seek(pq.read_metadata(file).row_group(0).column(1).data_page_offset + 8)
        opened_file.write(b"damage")
    bare.sql("CREATE MATERIALIZED VIEW v AS SELECT id, doc->>'n' AS v FROM people")
    assert bare.sql("TABLE v ORDER BY id") == expected[0] and bare.sql("SELECT doc FROM people WHERE id >= 1500") == []
    with pytest.raises(Refused, match="damaged"):
        bare.sql("SELECT doc FROM people WHERE id >= 1499")


def test_other_engines_see_a_truncation(bare: Bare, folder: Path) -> None:
    start(bare, folder).sql(PEOPLE.replace("id int", "id int PRIMARY KEY"))
    for ids in (range(3), range(2, 5)):
        bare.sql("TRUNCATE people")
        add(bare, ids)
        until("its rows", lambda ids=ids: bag(pyiceberg_rows(opened(archive(bare)["location"]), "id", "name")) == bag(people(ids)))
    move(bare)
    assert bare.sql("VERIFY people")[0]["result"] == "equal"


@pytest.mark.parametrize("partitions", [1, 3])
def test_a_scan_gives_all_wide_rows(bare, folder, partitions):
    start(bare, folder).sql(PEOPLE.replace("partitions = 1", f"partitions = {partitions}"))
    for first in range(0, 1500, 300):
        bare.append("people", [{"id": number, "name": "x" * 10_000} for number in range(first, first + 300)])
    until("all records in the archive", lambda: archive(bare)["moved_records"] == 1500)
    wanted = [{"id": number, "length": 10_000} for number in range(1500)]
    assert bag(bare.sql("SELECT id, length(name) FROM people")) == bag(wanted)
