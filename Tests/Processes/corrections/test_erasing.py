"""`dataprism erase`: a person's records go for good."""

import contextlib
import json
import sqlite3
import subprocess
import time
from pathlib import Path

import psycopg
import pytest

from testbed.node import Node, Refused, binary
from testbed.postgres_client import connect
from testbed.stand_ins import Server
from testbed.support import Bare, Cluster, until

NAME = "Zaphod Beeblebrox"
WHERE = f"name = '{NAME}'"


def copies(folder: Path) -> list[str]:
    """The files that have the name, as they are or in a frame of zstd, and the log's batches that have it."""
    contents = {str(path): path.read_bytes() for path in folder.rglob("*") if path.is_file() and path.name != "reserve"}
    with contextlib.closing(sqlite3.connect(f"file:{next(folder.rglob('log.sqlite'))}?mode=ro", uri=True)) as log:
        contents |= {f"batch {number}": content for number, content in log.execute("SELECT id, content FROM batches")}
    magic, found = b"\x28\xb5\x2f\xfd", []
    for place, content in contents.items():
        frames = [magic + part for part in content.split(magic)[1:]] if "log.sqlite" not in place else []
        plain = [subprocess.run(["zstd", "-dcq"], input=frame, capture_output=True, check=False).stdout for frame in frames]
        if any(NAME.encode() in part for part in [content, *plain]):
            found.append(place)
    return found


def check_gone(node: Bare, queries: dict[str, list[dict[str, object]]]) -> None:
    assert copies(Path(node.data).parent) == []
    assert {query: node.sql(query) for query in queries} == queries
    node.kill()
    node.start()
    assert {query: node.sql(query) for query in queries} == queries
    assert {row["result"] for row in node.sql("VERIFY")} == {"equal"}
    node.command("verify", "--log", f"embedded:{node.data}/log")


def test_all_versions_of_a_key_and_its_dead_letters_go(bare: Bare) -> None:
    bare.start().sql("""CREATE TABLE people (id int PRIMARY KEY, name text, age int);
                        CREATE MATERIALIZED VIEW names AS SELECT name, count(*) AS n FROM people GROUP BY name""")
    bare.append("people", [{"id": 1, "name": NAME + " I"}, {"id": 2, "name": "Bob"}, {"id": 3, "name": NAME, "age": "old"}])
    token = bare.append("people", [{"id": 1, "name": NAME}, {"id": "x", "name": NAME}, {"id": "y", "name": "Cy"}])["token"]
    assert len(bare.sql("TABLE people.dead", token)) == 3
    until("the node to say so", lambda: "records refused" in Path(bare.log_path).read_text())
    bare.command("snapshot", "create")
    with pytest.raises(Refused):
        bare.command("erase", "people", "--where", WHERE)
    assert bare.request("POST", "/admin/v1/tables/people/erase", WHERE.encode())[2].count(b'"count":4') == 1
    assert any("snapshots" in place for place in copies(Path(bare.data)))
    said = bare.command("erase", "people", "--where", WHERE, "--yes")
    assert "erased records: 4" in said and "copies remain: backups" in said
    check_gone(bare, {"SELECT name FROM people": [{"name": "Bob"}], "TABLE names": [{"name": "Bob", "n": 1}],
                      "SELECT count(*) FROM people.dead": [{"count": 1}]})
    assert "erased records: 0" in bare.command("erase", "people", "--where", WHERE, "--yes")


def test_rows_without_a_key_go_and_a_late_record_stays_late(bare: Bare) -> None:
    bare.start().sql("""CREATE TABLE visits (name text, at timestamp) WITH (event_time = 'at', lateness = '1 minute', partitions = 1);
                        CREATE MATERIALIZED VIEW names AS SELECT name, count(*) AS n FROM visits GROUP BY name""")
    rows = [{"name": name, "at": f"2020-01-01 {hour}:00"} for name, hour in [("Bob", 10), (NAME, 12), ("Late", 11)]]
    assert len(bare.sql("TABLE names", bare.append("visits", rows)["token"])) == 2
    bare.command("snapshot", "create")
    assert "erased records: 1" in bare.command("erase", "visits", "--where", WHERE, "--yes")
    check_gone(bare, {"SELECT name FROM visits": [{"name": "Bob"}], "TABLE names": [{"name": "Bob", "n": 1}],
                      "SELECT reason FROM visits.dead": [{"reason": "late"}]})


def test_former_versions_and_other_spellings_go_and_the_rest_is_named(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (id int, name text); CREATE TABLE gone (id int); INSERT INTO gone VALUES (1)")
    bare.sql(f"CREATE MATERIALIZED VIEW v AS SELECT name FROM t; INSERT INTO t VALUES (1, '{NAME}'), (2, 'Bob')")
    for statement in "UPDATE t SET name = 'Z' WHERE id = 1", "UPDATE t SET name = 'Jürgen' WHERE id = 1", "DROP TABLE gone":
        bare.sql(statement)
    bare.request("POST", "/topics/t/records", b'{"name": "J\\u00fcrgen",}\n{"name": "Cy",}\n')
    for others in "name = 'C'", "name IS DISTINCT FROM 'Cy' AND id = 0", "to_jsonb(name) ->> 'name' = 'x'":
        assert bare.sql(f"ERASE FROM t WHERE {others}")[0]["count"] == 0
    said = bare.command("erase", "t", "--where", "lower(name) IN ('jürgen', 'x')", "--yes")
    assert "perhaps in 1 refused" in said and "(gone)" in said
    check_gone(bare, {"TABLE t": [{"id": 2, "name": "Bob"}], "SELECT record FROM t.dead": [{"record": '{"name": "Cy",}'}]})


def test_the_topic_before_the_key_former_keys_and_broken_records_go(bare: Bare) -> None:
    bare.start().sql(f"CREATE TABLE t (id int, name text, city text); INSERT INTO t VALUES (1, '{NAME} I', 'Rome'), (2, 'Bob', 'Rome')")
    for statement in ("ALTER TABLE t ADD PRIMARY KEY (id)", f"UPDATE t SET id = 5, name = '{NAME} II' WHERE id = 1",
                      f"UPDATE t SET id = 7, name = '{NAME}' WHERE id = 5", "INSERT INTO t VALUES (1, 'Cy', 'Oslo')"):
        bare.sql(statement)
    topic = bare.sql("SELECT topic FROM dataprism.sources WHERE name = 't'")[0]["topic"]
    going = [f'{{"id": 7, "nick": "The {NAME}",}}', f'{{"pad": "{"x" * 5000}", "name": "{NAME}"', f'{{"id": 9, "city": [], "nmae": "{NAME}", "name": {{}}, "id": "x"}}']
    staying = ['{"id": 77, "city": "Rome",}', '{"id": 8, "other_id": 7,}']
    token = json.loads(bare.request("POST", f"/topics/{topic}/records", "\n".join(['{"id": 3}', *going, *staying]).encode())[2])["token"]
    assert len(bare.sql("TABLE t.dead", token)) == 5
    said = bare.command("erase", "t", "--where", "id = 7", "--yes")
    assert "perhaps in 2 refused" in said and "no table reads any more" not in said
    check_gone(bare, {"SELECT id, name FROM t ORDER BY id": [{"id": 1, "name": "Cy"}, {"id": 2, "name": "Bob"}, {"id": 3, "name": None}],
                      "SELECT record FROM t.dead ORDER BY record": [{"record": record} for record in staying]})


def trim(node: Node, table: str, below: int) -> None:
    for _ in range(3):
        node.command("snapshot", "create")
    assert node.request("POST", f"/admin/v1/topics/{table}/trim?partition=0&below={below}")[0] == 200


def test_a_row_that_only_snapshots_have_goes_and_other_state_is_kept(bare: Bare, db: psycopg.Connection) -> None:
    bare.sql(f"""CREATE TABLE people (name text PRIMARY KEY, age int) WITH (partitions = 1, retention = '1 day');
                 CREATE TABLE visits (name text) WITH (partitions = 1);
                 CREATE MATERIALIZED VIEW ages AS SELECT max(name) AS name, sum(age) AS age FROM people;
                 CREATE MATERIALIZED VIEW seen AS SELECT count(*) AS n FROM visits;
                 INSERT INTO people VALUES ('{NAME}', 200), ('Bob', 30); INSERT INTO visits VALUES ('Bob'); TABLE ages""")
    trim(bare, "people", 2)
    trim(bare, "visits", 1)
    assert ("erased rows", 1, "people") in db.execute("ERASE FROM people WHERE age = %s CONFIRM", [200]).fetchall()
    bare.sql(f"INSERT INTO visits VALUES ('{NAME}'), ('Cy'); TABLE seen")
    with pytest.raises(psycopg.Error, match="ACCEPT LOSS"):
        db.execute(f"ERASE FROM visits WHERE {WHERE} CONFIRM")
    assert NAME not in json.dumps(bare.sql("SELECT query FROM pg_stat_activity") + bare.sql("SELECT action, reason FROM dataprism.audit"))
    assert bare.sql("TABLE seen") == [{"n": 3}]
    bare.command("erase", "visits", "--where", WHERE, "--yes", "--accept-loss")
    check_gone(bare, {"TABLE people": [{"name": "Bob", "age": 30}], "TABLE ages": [{"name": "Bob", "age": 30}], "TABLE seen": [{"n": 1}]})
    assert "taken on trust" in bare.command("verify", "ages")


def test_sinks_old_versions_and_earlier_epochs_lose_the_rows(bare: Bare) -> None:
    good, picky = Server(lambda _: (200, "")), Server(lambda request: (422, "no") if b"people" not in request.body else (200, ""))
    bare.start().sql(f"""CREATE TABLE people (id int PRIMARY KEY, name text); CREATE TABLE visits (id int, name text);
        CREATE MATERIALIZED VIEW seen AS SELECT id, max(name) AS name FROM visits GROUP BY id;
        CREATE SINK keyed FROM seen WITH (connector = 'http', url = '{good.url}', interval = '50 milliseconds');
        CREATE SINK picky FROM people WITH (connector = 'http', url = '{picky.url}', interval = '50 milliseconds', on_error = 'skip');
        INSERT INTO people VALUES (1, '{NAME}'), (2, 'Bob'); INSERT INTO visits VALUES (1, '{NAME}'), (2, 'Bob')""")
    until("two dead letters", lambda: len(bare.sql("TABLE picky.dead")) == 2)
    bare.sql("ALTER TABLE people ADD COLUMN age int")
    epoch = bare.request("POST", "/sql", b"TABLE people")[1]["dataprism-epoch"]
    for table in "people", "visits":
        bare.command("erase", table, "--where", "id = 1", "--yes")
    assert any(json.loads(line).get("_deleted") for request in good.requests for line in request.body.splitlines())
    assert bare.request("POST", f"/sql?as_of={epoch}", b"SELECT name FROM people")[2] == b'{"name":"Bob"}\n'
    assert any("Bob" in letter["input"] for letter in bare.sql("TABLE picky.dead"))
    check_gone(bare, {"TABLE seen": [{"id": 2, "name": "Bob"}], "SELECT name FROM people": [{"name": "Bob"}]})


def erasures(node: Node) -> list[object]:
    return [row["state"] for row in node.sql("SELECT state FROM dataprism.releases WHERE source = 'ERASE t'")]


def test_an_erasure_waits_for_a_sink_that_is_never_idle(bare: Bare) -> None:
    def answer(_: object) -> tuple[int, str]:
        time.sleep(1)
        bare.sql("INSERT INTO other VALUES ('Cy'); TABLE v")
        return 200, ""

    target = Server(answer)
    bare.start().sql(f"""CREATE TABLE t (name text); CREATE TABLE other (name text); INSERT INTO t VALUES ('{NAME}'), ('Bob');
        CREATE MATERIALIZED VIEW v AS SELECT name, count(*) FROM (TABLE t UNION ALL TABLE other) u GROUP BY 1;
        CREATE SINK out FROM v WITH (connector = 'http', url = '{target.url}', interval = '50 milliseconds')""")
    until("two batches", lambda: len(target.requests) > 1)
    bare.sql(f"ERASE FROM t WHERE {WHERE} CONFIRM", timeout=120)
    until("its end", lambda: erasures(bare) == ["erased"])
    target.answer = lambda _: (200, "")
    check_gone(bare, {"TABLE t": [{"name": "Bob"}]})


def test_an_erasure_waits_for_a_sink_and_says_so(bare: Bare) -> None:
    target = Server(lambda _: (200, ""))
    bare.start().sql(f"""CREATE TABLE t (id int PRIMARY KEY, name text); INSERT INTO t VALUES (1, '{NAME}'), (2, 'Bob');
                         CREATE SINK out FROM t WITH (connector = 'http', url = '{target.url}', interval = '50 milliseconds')""")
    until("the rows", lambda: any(NAME.encode() in request.body for request in target.requests))
    target.answer = lambda _: (503, "")
    bare.sql("UPDATE t SET name = 'Bo' WHERE id = 2")
    until("the failure", lambda: json.loads(bare.request("GET", "/status")[2])["connectors"]["out"]["state"] == "waiting")
    bare.sql("UPDATE t SET name = 'Bob' WHERE id = 2")
    db, notices = connect(bare), []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    said = db.execute(f"ERASE FROM t WHERE {WHERE} CONFIRM").fetchall()
    assert any(what == "unfinished" and '"out"' in place for what, _, place in said) and erasures(bare) == ["erasing"]
    assert 'waits for sink "out"' in notices[0] and "503" in notices[0]
    bare.kill()
    target.answer = lambda _: (200, "")
    bare.start()
    until("its end", lambda: erasures(bare) == ["erased"])
    check_gone(bare, {"TABLE t": [{"id": 2, "name": "Bob"}]})


@pytest.mark.seconds(30)
def test_in_kafka_the_rows_go_and_the_topic_is_named(cluster: Cluster, broker: object, folder: Path) -> None:
    [node] = cluster.start(1, "--snapshots", str(folder / "state"))
    until("the tables", lambda: node.sql("CREATE TABLE t (id int PRIMARY KEY, name text); CREATE TABLE u (name text)") is not None)
    node.sql(f"""CREATE MATERIALIZED VIEW v AS SELECT name FROM t UNION ALL TABLE u;
                 INSERT INTO t VALUES (1, '{NAME}'), (2, 'Bob'); INSERT INTO u VALUES ('{NAME}'), ('Cy'); TABLE v""")
    for table in "tu":
        said = node.sql(f"ERASE FROM {table} WHERE {WHERE} CONFIRM", timeout=120)
        assert said[0]["count"] == 1 and said[-1]["what"] == "copies remain"
        assert any(f'topic "{table}" of the log in Kafka' in row["place"] for row in said)
    node.sql("REPLAY v")
    assert node.sql("SELECT * FROM v ORDER BY name") == [{"name": "Bob"}, {"name": "Cy"}]


@pytest.mark.parametrize("key", ["PRIMARY KEY", ""])
def test_an_erasure_that_is_killed_goes_on_by_itself(key: str, cluster: Cluster) -> None:
    first, second = cluster.start(2)
    first.sql(f"""CREATE TABLE t (id int {key}, name text); CREATE MATERIALIZED VIEW v AS SELECT name, count(*) AS n FROM t GROUP BY name;
                  INSERT INTO t SELECT i, CASE WHEN i % 50 = 0 THEN '{NAME}' ELSE 'other' END FROM generate_series(1, 2000) i; TABLE v""")
    second.command("snapshot", "create")
    with subprocess.Popen([binary(), "erase", "t", "--where", WHERE, "--yes", "--url", first.url]):
        until("its record", lambda: erasures(second))
        first.kill()
    first.start()
    cluster.settle()
    until("its end", lambda: erasures(second) == ["erased"])
    assert copies(cluster.folder) == []
    assert first.sql("TABLE v") == [{"name": "other", "n": 1960}] and first.sql("SELECT count(*) FROM t") == [{"count": 1960}]
    assert {row["result"] for row in second.sql("VERIFY")} == {"equal"}


def test_the_free_pages_of_a_large_log_are_cleared(bare: Bare) -> None:
    bare.start().sql(f"CREATE TABLE t (id int PRIMARY KEY, name text); INSERT INTO t VALUES (1, '{NAME}'), (2, 'Bob')")
    bare.stop()
    # Such pages are left by deletions on a full disk.
    with contextlib.closing(sqlite3.connect(f"{bare.data}/log/log.sqlite")) as log:
        # A log with little in it would be written anew instead. The new table takes over a page of records, and must clear it.
        log.execute("PRAGMA secure_delete = ON")
        log.execute("CREATE TABLE kept AS SELECT zeroblob(33 << 20) AS bytes")
        log.execute("PRAGMA secure_delete = OFF")
        log.execute("CREATE TABLE gone AS SELECT ? AS text", [NAME * 2_000_000])
        log.execute("DROP TABLE gone")
    bare.start().command("erase", "t", "--where", WHERE, "--yes")
    assert Path(bare.data, "log/log.sqlite").stat().st_size > 32 << 20
    check_gone(bare, {"SELECT name FROM t": [{"name": "Bob"}]})
