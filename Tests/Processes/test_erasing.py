"""`dataprism erase`: a person's records go for good."""

import contextlib
import sqlite3
import subprocess
from pathlib import Path

import pytest
from node import Refused
from support import Bare

NAME = "Zaphod Beeblebrox"
WHERE = f"name = '{NAME}'"


def copies(node: Bare) -> list[str]:
    """The files that have the name, as they are or in a frame of zstd, and the log's batches that have it."""
    contents = {str(path): path.read_bytes() for path in [*Path(node.data).rglob("*"), Path(node.log_path)] if path.is_file()}
    with contextlib.closing(sqlite3.connect(f"file:{node.data}/log/log.sqlite?mode=ro", uri=True)) as log:
        contents |= {f"batch {number}": content for number, content in log.execute("SELECT id, content FROM batches")}
    magic, found = b"\x28\xb5\x2f\xfd", []
    for place, content in contents.items():
        frames = [magic + part for part in content.split(magic)[1:]] if "log.sqlite" not in place else []
        plain = [subprocess.run(["zstd", "-dcq"], input=frame, capture_output=True, check=False).stdout for frame in frames]
        if any(NAME.encode() in part for part in [content, *plain]):
            found.append(place)
    return found


def check_gone(node: Bare, queries: dict[str, list[dict[str, object]]]) -> None:
    assert copies(node) == []
    assert {query: node.sql(query) for query in queries} == queries
    node.kill()
    node.start()
    assert {query: node.sql(query) for query in queries} == queries
    assert {row["result"] for row in node.sql("VERIFY")} == {"equal"}
    node.command("log", "verify", "--log", f"embedded:{node.data}/log")


def test_all_versions_of_a_key_and_its_dead_letters_go(bare: Bare) -> None:
    bare.start().sql("""CREATE TABLE people (id int PRIMARY KEY, name text, age int);
                        CREATE MATERIALIZED VIEW names AS SELECT name, count(*) AS n FROM people GROUP BY name""")
    bare.append("people", [{"id": 1, "name": NAME + " I"}, {"id": 2, "name": "Bob"}, {"id": 3, "name": NAME, "age": "old"}])
    token = bare.append("people", [{"id": 1, "name": NAME}, {"id": "x", "name": NAME}, {"id": "y", "name": "Cy"}])["token"]
    assert len(bare.sql("TABLE people.dead", token)) == 3
    bare.command("snapshot", "create")
    with pytest.raises(Refused):
        bare.command("erase", "people", "--where", WHERE)
    assert bare.request("POST", "/admin/v1/tables/people/erase", WHERE.encode())[2].count(b'"count":4') == 1
    assert any("snapshots" in place for place in copies(bare))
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
