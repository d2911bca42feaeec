"""The limit of a record holds for what it is decoded to. A few bytes with an exponent stand for 131,072 digits."""

import json
import re
from decimal import Decimal
from pathlib import Path

import psycopg
import pytest
from psycopg.types.json import Jsonb

from testbed.support import Bare, until

HUGE = ",".join(["1e131071"] * 20_000)
QUOTED = ",".join(['"1e131071"'] * 20_000)
# The type of a column, and a short JSON value that would be huge in it.
GROWING = [
    ("jsonb", f"[{HUGE}]"), ("jsonb", f"[{','.join(['1e-16383'] * 20_000)}]"), ("jsonb[]", f"[{HUGE}]"), ("jsonb[]", f'"{{{HUGE}}}"'),
    ("numeric[]", f"[{HUGE}]"), ("numeric[]", f"[{QUOTED}]"), ("numeric[]", f'"{{{HUGE}}}"'), ("text[]", f"[{HUGE}]"), ("int[]", f"[[{HUGE}]]"),
    ("char(1000000)[]", json.dumps(["a"] * 20_000)), ("char(10000000)", '"a"'), ("numeric(1000, 999)[]", json.dumps([1] * 200_000))]


def push(node: Bare, table: str, body: str) -> dict:
    return json.loads(node.request("POST", f"/topics/{table}/records", body.encode())[2])


def peak_bytes(node: Bare) -> int:
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{node.process.pid}/status").read_text())[1]) << 10


@pytest.mark.seconds(30)
def test_a_record_that_grows_too_much_is_a_dead_letter_also_after_a_restart(bare: Bare) -> None:
    bare.start()
    for number, (kind, value) in enumerate(GROWING):
        bare.sql(f"CREATE TABLE t{number} (id int PRIMARY KEY, v {kind})")
        answer = push(bare, f"t{number}", f'{{"id": 1, "v": {value}}}\n{{"id": 2}}')
        assert (answer["accepted"], [error["code"] for error in answer["errors"]]) == (1, ["too_large"]), kind
        assert bare.sql(f"SELECT id FROM t{number}", after=answer["token"]) == [{"id": 2}]
    assert peak_bytes(bare) < 1 << 30
    bare.kill()
    bare.start()
    for number in range(len(GROWING)):
        assert until("the dead letter", lambda number=number: bare.sql(f"SELECT reason FROM t{number}.dead")) == [{"reason": "too_large"}]
    assert peak_bytes(bare) < 1 << 30


def test_the_columns_of_a_record_share_the_limit(bare: Bare, folder: Path) -> None:
    # The blanks make the records long enough for their exponents.
    five = "[" + ",".join(["1e131071"] * 5) + " " * 11_000 + "]"
    (folder / "in.csv").write_text(f'id,a,b\n1,"{five}",1\n2,"{five}","{five}"\n')
    bare.start().sql(f"""CREATE TABLE pushed (id int, a jsonb, b jsonb);
        CREATE SOURCE file (id int, a jsonb, b jsonb) WITH (connector = 'file', path = '{folder}/in.csv')""")
    push(bare, "pushed", f'{{"id": 1, "a": {five}, "b": 1}}\n{{"id": 2, "a": {five}, "b": {five}}}')
    for table in ("pushed", "file"):
        assert until("the dead letter", lambda table=table: bare.sql(f"SELECT reason FROM {table}.dead")) == [{"reason": "too_large"}]
        assert bare.sql(f"SELECT id, length(a ->> 4) FROM {table}") == [{"id": 1, "length": 131_072}]


def test_a_record_grows_only_in_proportion_to_its_size(bare: Bare, folder: Path) -> None:
    floats = [1e308, 5e-324, -1.7976931348623157e308] * 1_000
    lines = "".join(f'{{"id": {number}, "v": 1e131071}}\n' for number in range(2_000))
    lines += f'{{"id": -1, "v": {json.dumps(floats, separators=(",", ":")).replace("e+", "e")}}}\n{{"id":-2,"v":1e1000}}\n'
    (folder / "in.ndjson").write_text(lines)
    bare.start().sql(f"""CREATE TABLE pushed (id int PRIMARY KEY, v jsonb);
        CREATE SOURCE file (id int PRIMARY KEY, v jsonb) WITH (connector = 'file', path = '{folder}/in.ndjson')""")
    answer = push(bare, "pushed", lines)
    assert answer["accepted"] == 2 and "64 times its size" in answer["errors"][0]["message"]
    for table in ("pushed", "file"):
        found = until("the rows", lambda table=table: len(rows := bare.sql(f"SELECT v::text FROM {table} ORDER BY id")) == 2 and rows)
        assert json.loads(found[0]["v"]) == 10 ** 1000 and json.loads(found[1]["v"], parse_int=float) == floats
        assert bare.sql(f"SELECT reason, count(*) FROM {table}.dead GROUP BY 1") == [{"reason": "too_large", "count": 2_000}]


@pytest.mark.seconds(15)
@pytest.mark.parametrize("kind", ["jsonb", pytest.param("numeric", marks=pytest.mark.seconds(60))])
def test_the_values_of_a_statement_share_a_limit(db: psycopg.Connection, kind: str) -> None:
    def insert_literals(values: list[str]) -> None:
        db.execute("INSERT INTO t VALUES " + ", ".join(f"('{value}')" for value in values))

    def insert_arguments(values: list[str]) -> None:
        db.execute("INSERT INTO t VALUES " + ", ".join(["(%t)"] * len(values)), values)

    def copy_text(values: list[str]) -> None:
        with db.cursor().copy("COPY t FROM STDIN") as copy:
            copy.write("\n".join(values))

    def copy_binary(values: list[str]) -> None:
        with db.cursor().copy("COPY t FROM STDIN (FORMAT binary)") as copy:
            copy.set_types([kind])
            for value in values:
                copy.write_row([Decimal(value) if kind == "numeric" else Jsonb(value, dumps=str)])

    db.execute(f"CREATE TABLE t (v {kind})")
    # In jsonb, these floats take more than 1 MiB together.
    fitting = ["1e4000"] + ["1e308", "5e-324"] * (1_750 if kind == "jsonb" else 1)
    for write in insert_literals, insert_arguments, copy_text, copy_binary:
        with pytest.raises(psycopg.errors.ProgramLimitExceeded, match="64 times their size"):
            write(["1e4000"] * 1_500)
        write(fitting)
    assert db.execute("SELECT count(*) FROM t").fetchall() == [(4 * len(fitting),)]


def test_values_that_keep_their_text_are_taken(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (j json, words text, floats float8[])")
    floats = ",".join(["1e-300"] * 20_000)
    answer = push(bare, "t", f'{{"j": [{HUGE}], "words": [{HUGE}], "floats": [{floats}], "unknown": [{HUGE}]}}')
    assert bare.sql("SELECT length(j::text) AS j, length(words) AS words, cardinality(floats) AS floats FROM t", after=answer["token"]) == [
        {"j": len(HUGE) + 2, "words": len(HUGE) + 2, "floats": 20_000}]
    assert peak_bytes(bare) < 1 << 30


@pytest.mark.seconds(15)
def test_sql_refuses_such_values(bare: Bare, db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (v jsonb)")
    for statement in (
            f"SELECT '[{HUGE}]'::jsonb", f"SELECT '{{{HUGE}}}'::numeric[]", f"SELECT '{{{HUGE}}}'::jsonb[]", f"SELECT ARRAY[{HUGE}]",
            f"SELECT to_jsonb('[{HUGE}]'::json)", f"SELECT jsonb_agg('[{HUGE}]'::json)", f"SELECT '[{HUGE}]'::json::jsonb",
            "SELECT ('[' || repeat('1e131071,', 20000) || '1]')::jsonb", f"INSERT INTO t VALUES ('[{HUGE}]')",
            f"SELECT '{{{','.join('a' * 20_000)}}}'::char(1000000)[]"):
        with pytest.raises(psycopg.errors.ProgramLimitExceeded):
            db.execute(statement)
    for placeholder in ("%t", "%b"):
        with pytest.raises(psycopg.errors.ProgramLimitExceeded):
            db.execute(f"INSERT INTO t VALUES ({placeholder})", [Jsonb(None, dumps=lambda _: f"[{HUGE}]")])
    with pytest.raises(psycopg.errors.ProgramLimitExceeded), db.cursor().copy("COPY t FROM STDIN") as copy:
        copy.write(f"[{HUGE}]\n")
    assert db.execute("SELECT length('1e131071'::jsonb::text)").fetchall() == [(131_072,)]
    assert peak_bytes(bare) < 1 << 30
