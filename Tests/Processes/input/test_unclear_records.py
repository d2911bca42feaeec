"""A table refuses a record whose meaning it would have to guess, and says what to do."""

import json
from pathlib import Path

import pytest

from testbed.support import Bare, until


def refusals(node: Bare, table: str, rows: list[dict]) -> list[str | None]:
    """For each record, why it is refused. The table has seen all of them afterwards."""
    answer = node.append(table, rows)
    assert node.sql(f"SELECT count(*) AS n FROM {table}.dead", after=answer["token"])[0]["n"] >= len(answer["errors"])
    messages = {error["line"]: error["message"] for error in answer["errors"]}
    return [messages.get(line) for line in range(1, len(rows) + 1)]


@pytest.mark.parametrize("kind", ["timestamp", "timestamp(3)"])
def test_a_number_is_a_time_only_if_its_unit_is_clear(bare: Bare, kind: str) -> None:
    bare.start().sql(f"CREATE TABLE t (id int, at {kind}); CREATE TABLE told (id int, at {kind}) WITH (time_unit = 'seconds')")
    unclear = [946_684_800, "946684800", 946_684_800_000, 253_402_300_799, -86_400, 5]
    assert all("time_unit" in message for message in refusals(bare, "t", [{"id": 0, "at": at} for at in unclear]))
    clear = [1_767_225_600 * 1000**power for power in range(4)]
    assert refusals(bare, "t", [{"id": 1, "at": at} for at in [*clear, str(clear[0]), 0]]) == [None] * 6
    assert bare.sql("SELECT at::text, count(*) AS n FROM t GROUP BY 1 ORDER BY 1") == [
        {"at": "1970-01-01 00:00:00", "n": 1}, {"at": "2026-01-01 00:00:00", "n": 5}]
    assert refusals(bare, "told", [{"at": 946_684_800}]) == [None]
    assert bare.sql("SELECT at::text FROM told") == [{"at": "2000-01-01 00:00:00"}]


def test_a_record_that_fills_no_column_or_misspells_one_is_refused(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (id int, order_id int DEFAULT 7)")
    # The first record with an unknown field takes another way through the reader than the later ones.
    for _ in range(2):
        wrapped, camel, dashed, *taken = refusals(bare, "t", [
            {"data": [{"id": 1}]}, {"id": 1, "orderId": 2}, {"Order-ID": 2},
            {"id": 1, "ORDER_ID": 2}, {"orderId": 9, "order_id": 2}, {"_id": "x", "order_id": 2}, {"id": None, "more": 1}, {}])
        assert "fills no column" in wrapped and '"data"' in wrapped
        assert '"order_id"' in camel and '"orderId"' in camel and '"Order-ID"' in dashed
        assert taken == [None] * 5
    assert bare.sql("SELECT order_id, count(*) AS n FROM t GROUP BY 1 ORDER BY 1") == [{"order_id": 2, "n": 6}, {"order_id": 7, "n": 4}]


@pytest.mark.parametrize("form", ["json", "csv", "avro"])
def test_a_column_named_deleted_is_read_as_sinks_write_it(bare: Bare, folder: Path, form: str) -> None:
    columns = "(id int PRIMARY KEY, _deleted boolean)"
    (folder / "out").mkdir()
    bare.start().sql(f"CREATE TABLE t {columns}")
    bare.sql(f"""CREATE SINK out FROM t WITH (connector = 'file', path = '{folder}/out', format = '{form}', interval = '10 milliseconds');
        CREATE SOURCE back {columns} WITH (connector = 'file', path = '{folder}/out/out-*', format = '{form}', follow = true)""")
    rows = [{"id": 1, "_deleted": True}, {"id": 2, "_deleted": False}, {"id": 3, "_deleted": True}]
    bare.append("t", rows)
    until("all rows", lambda: bare.sql("SELECT * FROM back ORDER BY id") == rows)
    bare.append("t", [{"id": 3, "__deleted": True}])
    until("the deletion", lambda: bare.sql("SELECT * FROM back ORDER BY id") == rows[:2])
    (folder / "gone.csv").write_text("id,_deleted,__deleted\n2,false,true\n4,true,false\n")
    bare.command("push", "t", str(folder / "gone.csv"))
    until("the pushed file", lambda: json.dumps(bare.sql("SELECT id FROM t ORDER BY id")) == '[{"id": 1}, {"id": 4}]')
