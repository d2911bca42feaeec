"""Whoever reads what a sink has written has the rows of its input: a table in each format, and PostgreSQL's COPY."""

import collections
import csv
import json
import os
import random
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from testbed.node import Refused, binary
from testbed.postgres_programs import PROGRAMS
from testbed.support import until

pytestmark = pytest.mark.seconds(10)
ENDINGS = {"json": "ndjson", "csv": "csv", "debezium": "ndjson"}
TEXTS = ["", " ", "a", r"\N", r"\.", "a\n\\.\nb", "NULL", "null", "a,b", '"', "a\r\nb", "\r", " é ", "1,5", '{"a":1}', "=1+1",
         "a;b\tc", "\\", "true", "#", "\ufeffa"]
DOCUMENTS = ['{"a": [1, "b,\\""]}', '"text"', '""', "1.50", "[]", "true", '{"_deleted": true}']
VALUES = {
    "text": TEXTS, "varchar(9)": TEXTS, "char(3)": ["", "a", r"\N", " b"], "boolean": ["t", "f"], "smallint": ["-32768", "0"],
    "integer": ["2147483647", "-1"], "bigint": ["-9223372036854775808", "1000"],
    "numeric": ["1.234", "-0.10", "1.0", "1.00", "NaN", "Infinity", "1" + "0" * 45 + ".5"], "numeric(6,2)": ["1", "-9999.99"],
    "real": ["1.5", "NaN", "-Infinity", "1e-30"], "double precision": ["1e300", "0.1", "Infinity", "-0", "0", "1234"],
    "date": ["2026-01-02", "infinity", "0044-03-15 BC"], "time": ["00:00:00", "23:59:59.999999", "24:00:00"],
    "timestamp": ["1970-01-01 00:00:01", "-infinity", "12026-01-01 00:00:00.5", "0001-01-01 BC"],
    "timestamptz": ["2026-01-01 10:00:00+02", "infinity"], "interval": ["1 year -2 days 00:00:03", "0", "1 day", "24 hours"],
    "bytea": [r"\x", r"\x00ff5c"], "uuid": ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"], "jsonb": DOCUMENTS, "json": DOCUMENTS,
    "int4range": ["empty", "[1,5)"], "int8range": ["(,9]"], "numrange": ["[1.0,2.50]"], "daterange": ["[2026-01-01,)"],
    "tsrange": ['["2026-01-01 10:00",infinity)'], "tstzrange": ['["2026-01-01 10:00+02",)'],
    "text[]": ["{}", '{"a,b",NULL,"NULL",""}', '{"\\\\N"}'], "integer[]": ["{1,NULL}", "{{1,2},{3,4}}"],
    "numeric[]": ["{1.0,NaN}"], "bytea[]": ['{"\\\\x00"}'], "timestamptz[]": ['{"2026-01-01 10:00+02"}'],
    "jsonb[]": ['{"{\\"a\\": 1}","[1]",NULL}'],
}
ALL = {f"c{number}": kind for number, kind in enumerate(VALUES)}
# Values of the type json cannot be compared, so they are in no key.
KEYS = {name: kind for name, kind in ALL.items() if kind != "json"}
TEXT, NUMERIC = (next(name for name in ALL if ALL[name] == kind) for kind in ("text", "numeric"))
# The columns, the key and the query of each view. `kept` has a key and loses rows; `added` only gets rows.
VIEWS = {
    "every_type": (ALL, [], f"SELECT {', '.join(ALL)} FROM added"),
    "one_text": ({TEXT: "text"}, [], f"SELECT {TEXT} FROM added"),
    "by_id": ({"id": "int", **ALL}, ["id"], "SELECT * FROM kept"),
    "marks": ({"id": "int", "_deleted": "boolean"}, ["id"], f"SELECT id, {TEXT} > 'a' AS _deleted FROM kept"),
    "words": ({"_deleted": "text", "id": "int"}, ["id"], f"SELECT {TEXT} AS _deleted, id FROM kept"),
    **{name: ({**{column: ALL[column] for column in key}, "n": "bigint"}, key,
              f"SELECT {', '.join(key)}, count(*) AS n FROM kept GROUP BY {', '.join(key)}")
       for name, key in {"by_all": list(KEYS), "by_text": [TEXT], "by_numeric": [NUMERIC]}.items()},
}


def declared(columns):
    return ", ".join(f"{name} {kind}" for name, kind in columns.items())


def as_texts(columns):
    return ", ".join(f"{name}::text AS {name}" for name in columns)


def rows_of(node, relation, columns, after):
    return collections.Counter(tuple(row.values()) for row in node.sql(f"SELECT {as_texts(columns)} FROM {relation}", after))


def change(node, luck):
    """Adds, replaces and deletes rows. Each value comes at least once."""
    def rows(count):
        columns = [luck.sample([*values, None] * (count // (len(values) + 1) + 1), count) for values in VALUES.values()]
        return [dict(zip(ALL, values, strict=True)) for values in zip(*columns, strict=True)]

    def insert(table, rows, conflict=""):
        quoted = [", ".join("NULL" if value is None else f"$v${value}$v$" for value in row.values()) for row in rows]
        node.sql(f"INSERT INTO {table} VALUES ({'), ('.join(quoted)}) {conflict}")

    insert("added", rows(len(TEXTS) + 1))
    replacing = f"ON CONFLICT (id) DO UPDATE SET {', '.join(f'{name} = excluded.{name}' for name in ALL)}"
    for row in rows(12):
        insert("kept", [{"id": luck.randrange(16), **row}], replacing)
    deleted = [{"id": number, "_deleted": True} for number in luck.sample(range(16), 6)]
    return [node.append("kept", deleted)["token"], node.append("added", [{}])["token"]]


def deploy(node, folder, form):
    statements = [f"CREATE TABLE added ({declared(ALL)})", f"CREATE TABLE kept (id int PRIMARY KEY, {declared(ALL)})"]
    reading = ", header = 'true', blank_lines = 'read'" if form == "csv" else ""
    writing = ", spreadsheet = false" if form == "csv" else ""
    for name, (columns, key, query) in VIEWS.items():
        unique = f", UNIQUE NULLS NOT DISTINCT ({', '.join(key)})" if key else ""
        statements += [
            f"CREATE MATERIALIZED VIEW {name} AS {query}",
            f"CREATE SINK {name}_out FROM {name} WITH (connector = 'file', path = '{folder}', format = '{form}', interval = '0 s'{writing})",
            f"CREATE TABLE {name}_copy ({declared(columns)}{unique}) WITH (format = '{form}'{reading})"]
    node.deploy(";\n".join(statements))


def agree(node, folder, form, tokens, pushed):
    """Pushes the files to the copies, until each has the rows of its view."""
    for name, (columns, _, _) in VIEWS.items():
        wanted = until(name, lambda name=name, columns=columns: rows_of(node, name, columns, tokens))

        def difference(name=name, columns=columns, wanted=wanted):
            for path in sorted(folder.glob(f"{name}_out-*.{ENDINGS[form]}")):
                if path not in pushed:
                    status, _, body = node.request("POST", f"/topics/{name}_copy/records", path.read_bytes(), {"Idempotency-Key": path.name})
                    if status != 200:
                        raise Refused(status, body)
                    pushed[path] = json.loads(body)["token"]
            after = [token for path, token in pushed.items() if path.name.startswith(f"{name}_out")]
            assert node.sql(f"SELECT message FROM {name}_copy.dead", after) == []
            found = rows_of(node, f"{name}_copy", columns, after)
            if found != wanted:
                raise Refused(0, f"it lacks {list(wanted - found)[:1]}, and has {list(found - wanted)[:1]}")
            return True

        until(f"the rows of {name} in its copy", difference)


@pytest.mark.parametrize("form", ENDINGS)
def test_table_that_reads_a_sink_has_its_rows(form, node, folder):
    deploy(node, folder, form)
    luck, pushed = random.Random(8), {}
    for _ in range(4):
        agree(node, folder, form, change(node, luck), pushed)


def postgres(folder, statements):
    """Runs statements in a new database, without a server."""
    user = {"user": "postgres"} if os.geteuid() == 0 else {}
    if user:
        shutil.chown(folder, "postgres")
    options = {"cwd": folder, "check": True, "timeout": 300, "stdout": subprocess.DEVNULL, **user}
    subprocess.run([PROGRAMS / "initdb", "-D", "data", "--no-sync", "--locale=C.UTF-8", "--auth=trust"], **options)
    subprocess.run([PROGRAMS / "postgres", "--single", "-D", "data", "-F", "-c", "exit_on_error=on", "-c", "timezone=UTC", "postgres"],
                   input="\n".join(statements).encode(), **options)


def test_copy_of_postgresql_reads_what_a_sink_and_the_command_write(node, folder):
    if not PROGRAMS.exists():
        pytest.skip("PostgreSQL 15 or newer is not installed: run scripts/setup test")
    deploy(node, folder, "csv")
    luck, pushed = random.Random(9), {}
    for _ in range(3):
        agree(node, folder, "csv", tokens := change(node, luck), pushed)
    with tempfile.TemporaryDirectory() as place:
        statements = []
        for name, (columns, key, _) in VIEWS.items():
            same = " AND ".join(f"{name}.{column} IS NOT DISTINCT FROM batch.{column}" for column in key) or "false"
            statements += [f"CREATE TABLE {name} ({declared(columns)})", f"CREATE TABLE batch (LIKE {name}, gone boolean DEFAULT false)"]
            for path in sorted(path for path in pushed if path.name.startswith(f"{name}_out")):
                os.chmod(shutil.copy(path, place), 0o644)
                statements += [f"COPY batch ({', '.join([*columns, *['gone'] * bool(key)])}) FROM '{place}/{path.name}' (FORMAT csv, HEADER)",
                               f"DELETE FROM {name} USING batch WHERE {same}",
                               f"INSERT INTO {name} SELECT {', '.join(columns)} FROM batch WHERE NOT gone", "TRUNCATE batch"]
            statements.append("DROP TABLE batch")
        printed = subprocess.run([binary(), "sql", "--csv", "--no-spreadsheet", "--url", f"127.0.0.1:{node.port}", "-c", "SELECT * FROM one_text"],
                                 capture_output=True, check=True, timeout=120).stdout
        Path(place, "printed.csv").write_bytes(printed)
        os.chmod(f"{place}/printed.csv", 0o644)
        statements += ["CREATE TABLE printed (LIKE one_text)", f"COPY printed FROM '{place}/printed.csv' (FORMAT csv, HEADER)"]
        results = {**{name: name for name in VIEWS}, "printed": "one_text"}
        postgres(place, statements + [
            f"COPY (SELECT row_to_json(texts) FROM (SELECT {as_texts(VIEWS[view][0])} FROM {name}) AS texts) TO '{place}/{name}' (FORMAT csv)"
            for name, view in results.items()])
        for name, view in results.items():
            with open(f"{place}/{name}", encoding="utf-8", newline="") as lines:
                found = collections.Counter(tuple(json.loads(row).values()) for row, in csv.reader(lines))
            assert found == rows_of(node, view, VIEWS[view][0], tokens), name
