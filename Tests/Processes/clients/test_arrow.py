"""A node reads and writes Arrow's streams. pyarrow is the other side."""

import json
import random
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import psycopg
import pyarrow as pa
import pytest

from testbed.postgres_client import connect
from testbed.support import Bare

ARROW = "application/vnd.apache.arrow.stream"
# For each type of SQL: its type in Arrow, and values.
NATIVE = {
    "boolean": (pa.bool_(), [True, False]),
    "smallint": (pa.int16(), [-32768, 7]),
    "integer": (pa.int32(), [2**31 - 1, -1]),
    "bigint": (pa.int64(), [-2**63, 0]),
    "real": (pa.float32(), [0.25, float("inf")]),
    "double precision": (pa.float64(), [0.1, -1e300]),
    "numeric(38,3)": (pa.decimal128(38, 3), [Decimal("-0.001"), Decimal("0.000"), Decimal("9" * 35 + ".999")]),
    "text": (pa.string(), ["", 'é "\n\\😀']),
    "bytea": (pa.binary(), [b"", b"\0\xff"]),
    "date": (pa.date32(), [date(1, 1, 1), date(2026, 2, 28)]),
    "time": (pa.time64("us"), [time(0), time(23, 59, 59, 999999)]),
    "timestamp": (pa.timestamp("us"), [datetime.fromisoformat("1969-12-31 23:59:59.000001")]),
    "timestamptz": (pa.timestamp("us", "UTC"), [datetime(2026, 1, 2, 3, 4, 5, 6, UTC)]),
    "interval": (pa.duration("us"), [timedelta(days=-400, microseconds=7), timedelta(0)]),
}


def stream_of(table: pa.Table, compression: str | None = None) -> bytes:
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, table.schema, options=pa.ipc.IpcWriteOptions(compression=compression)) as writer:
        writer.write_table(table, max_chunksize=999)
    return sink.getvalue().to_pybytes()


def push(node: Bare, topic: str, body: bytes) -> tuple[int, dict]:
    status, _, answer = node.request("POST", f"/topics/{topic}/records", body, {"Content-Type": ARROW})
    return status, json.loads(answer)


def read(node: Bare, path: str, query: str | None = None) -> pa.Table:
    status, headers, body = node.request("POST" if query else "GET", path, query and query.encode(), {"Accept": ARROW})
    assert (status, headers["content-type"]) == (200, ARROW), body
    table = pa.ipc.open_stream(body).read_all()
    table.validate(full=True)
    return table


@pytest.mark.parametrize("key", ["PRIMARY KEY", ""], ids=["with a key", "without"])
def test_a_table_comes_back_as_it_was_pushed(bare: Bare, key: str) -> None:
    dice, count = random.Random(1), 9000
    columns = {name: pa.array([dice.choice([None, *values]) for _ in range(count)], kind) for name, (kind, values) in NATIVE.items()}
    table = pa.table({"id": pa.array(range(count), pa.int32()), **columns})
    declared = ", ".join(f'"{name}" {name}' for name in NATIVE)
    bare.start().sql(f"CREATE TABLE t (id int {key}, {declared}) WITH (partitions = 1)")
    for part, compression in ((table[:1], None), (table[1:4000], None), (table[4000:], "zstd")):
        status, answer = push(bare, "t", stream_of(part, compression))
        assert (status, answer["accepted"]) == (200, len(part)), answer
    path = f"/sql?after={answer['token']}"
    assert read(bare, path, "SELECT * FROM t").sort_by("id").equals(table)
    assert read(bare, path, "SELECT * FROM t WHERE id < 0").equals(table[:0])
    with connect(bare) as own:
        own.execute("SET result_format = 'arrow'")
        for query, parameters, wanted in (("TABLE t ORDER BY id", None, table), ("SELECT * FROM t WHERE id = %s", [5], table[5:6])):
            pieces = own.execute(query, parameters, prepare=False).fetchall()
            assert pa.ipc.open_stream(b"".join(piece for piece, in pieces)).read_all().equals(wanted)
        own.execute("RESET result_format")
        assert own.execute("SELECT count(*) FROM t").fetchall() == [(count,)]


def test_other_types_come_as_texts_and_name_their_type(bare: Bare) -> None:
    bare.start().sql("""CREATE TABLE t (id int PRIMARY KEY, n numeric, list int[], doc jsonb, code char(3), embedding vector(2));
                        INSERT INTO t VALUES (1, 1.50, '{{1},{NULL}}', '{"b":1,"a":2}', 'x', '[1,2]')""")
    table = read(bare, "/views/t?key=1")
    assert table.to_pylist() == [{"id": 1, "n": "1.50", "list": "{{1},{NULL}}", "doc": '{"a": 2, "b": 1}', "code": "x  ", "embedding": "[1,2]"}]
    assert [field.metadata[b"sql_type"] for field in table.schema] == [b"integer", b"numeric", b"integer[]", b"jsonb", b"character(3)", b"vector(2)"]


def test_what_arrow_cannot_hold_is_an_error(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (id int PRIMARY KEY)")
    for text, kind in (("infinity", "date"), ("-infinity", "timestamptz"), ("1 mon", "interval"), ("24:00:00", "time"), ("NaN", "numeric(4,1)")):
        query = f"SELECT (CASE WHEN n = 5000 THEN '{text}' END)::{kind} AS v FROM generate_series(1, 5000) n ORDER BY n"
        status, _, body = bare.request("POST", "/sql", query.encode(), {"Accept": ARROW})
        assert (status // 100, json.loads(body)["message"]) == (4, f"column \"v\" does not fit into Arrow's type: it has the value {text}")
    with connect(bare) as own:
        own.execute("SET result_format = 'arrow'")
        with pytest.raises(psycopg.errors.FeatureNotSupported, match="a subscription"):
            own.execute("SUBSCRIBE TO t")
        with pytest.raises(psycopg.errors.FeatureNotSupported, match="a named prepared statement"):
            own.execute("SELECT * FROM t WHERE id = %s", [1], prepare=True)
        assert own.execute("INSERT INTO t VALUES (1), (2), (3) RETURNING id").statusmessage == "INSERT 0 3"
    status, _, body = bare.request("POST", "/sql", b"INSERT INTO t VALUES (4) RETURNING interval '1 month'", {"Accept": ARROW})
    assert "do not repeat its writes" in json.loads(body)["hint"]


def test_a_time_in_the_wrong_unit_is_a_dead_letter(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (at timestamp)")
    answer = push(bare, "t", stream_of(pa.table({"at": pa.array([2**63 - 1, 1_700_000_000_000_000], pa.timestamp("s"))})))[1]
    assert [error["line"] for error in answer["errors"]] == [2]
    assert bare.sql("TABLE t", after=answer["token"]) == [{"at": "infinity"}]


def test_a_damaged_stream_is_refused_or_read_and_harms_no_node(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (id int, note text, tags text[]); CREATE TABLE c (id int) WITH (format = 'csv')")
    whole = stream_of(pa.table({"id": [1, 2, 3], "note": pa.array(["a", None, "a"]).dictionary_encode(), "tags": [["x", "yz"], [], None]}))
    assert "only one of JSON" in push(bare, "c", whole)[1]["message"]
    assert "cannot be read as Arrow's stream" in push(bare, "t", whole[:-30])[1]["message"]
    assert "more bytes follow its end" in push(bare, "t", whole * 2)[1]["message"]
    assert push(bare, "t", b'{"id":1}')[0] == 400
    assert push(bare, "t", stream_of(pa.table({"id": pa.nulls(999), "long" * 25_000: pa.nulls(999)})))[0] == 413
    assert bare.sql("SELECT count(*) AS n FROM t") == [{"n": 0}]
    dice, statuses = random.Random(1), set()
    for _ in range(400):
        damaged = bytearray(whole)
        damaged[dice.randrange(len(whole))] = dice.choice([0, 1, 127, 255])
        statuses.add(push(bare, "t", bytes(damaged))[0])
    assert {200, 400} <= statuses <= {200, 400, 413}
