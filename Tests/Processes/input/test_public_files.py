"""The formats' public test files: each value arrives as another reader has it, or the source says why not.

TEST_PUBLIC_FILES names a folder with checkouts of apache/parquet-testing, apache/arrow-testing, nst/JSONTestSuite and maxogden/csv-spectrum.
"""

import datetime
import json
import math
import os
import struct
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from typing import Any

import fastavro
import pyarrow.parquet as pq
import pytest

from testbed.node import Refused
from testbed.postgres_client import connect
from testbed.support import Bare, until

PLACE = os.environ.get("TEST_PUBLIC_FILES", "")
pytestmark = [pytest.mark.seconds(60), pytest.mark.skipif(not PLACE, reason="TEST_PUBLIC_FILES names no folder")]


def agrees(own: Any, theirs: Any) -> bool:
    """Within a document, values are texts and numbers."""
    if own is None or theirs is None:
        return own is theirs
    if isinstance(own, dict) and isinstance(theirs, list):
        theirs = {str(key): value for key, value in theirs}
    if isinstance(theirs, dict):
        return isinstance(own, dict) and all(agrees(own.get(name), value) for name, value in theirs.items())
    if isinstance(theirs, list | tuple):
        return len(own) == len(theirs) and all(map(agrees, own, theirs))
    if isinstance(theirs, float):
        return float(own) == theirs or math.isnan(theirs) and math.isnan(float(own)) or struct.unpack("f", struct.pack("f", float(own)))[0] == theirs
    if isinstance(own, datetime.datetime) and isinstance(theirs, int):
        return own.replace(tzinfo=datetime.UTC).timestamp() == theirs / 1e9  # fastavro leaves nanoseconds as they are.
    if isinstance(own, datetime.timedelta) and isinstance(theirs, datetime.timedelta):
        return own == theirs + datetime.timedelta(days=own.days // 365 * 5)  # For psycopg, 12 months are 365 days. For fastavro, 360.
    if isinstance(theirs, datetime.datetime):
        own = datetime.datetime.fromisoformat(own) if isinstance(own, str) else own
        return own.replace(tzinfo=None) == theirs.replace(tzinfo=None)
    if isinstance(theirs, bytes) and isinstance(own, str):
        return own == "\\x" + theirs.hex()
    return Decimal(str(own)) == theirs if isinstance(theirs, Decimal) else own == theirs or str(own) == str(theirs)


def expected(path: Path) -> list[dict] | None:
    """None if the other reader refuses the file too."""
    try:
        if path.suffix == ".csv":
            return json.loads((path.parent.parent / "json" / f"{path.stem}.json").read_text())
        with path.open("rb") as file:
            return list(fastavro.reader(file)) if path.suffix == ".avro" else pq.ParquetFile(file, page_checksum_verification=True).read().to_pylist()
    except (OSError, ValueError, OverflowError, NotImplementedError):
        return None


def outcomes(node: Bare, paths: list[Path]) -> Iterator[str]:
    for number, path in enumerate(paths):
        wanted, name = expected(path), f"t{number}"
        columns = "(" + ", ".join(f'"{column}" text' for column in wanted[0]) + ")" if path.suffix == ".csv" else ""
        try:
            node.sql(f"CREATE SOURCE {name} {columns} WITH (connector = 'file', path = '{path}', partitions = 1)")
        except Refused as refusal:
            yield f"refused: {refusal.body[:250]}"
            continue
        [task] = until("its end", lambda name=name: node.sql(f"SELECT * FROM dataprism.tasks WHERE name = '{name}' AND (state = 'finished' OR error > '')"))
        letters = f'FROM "{name}.dead"'
        until("its rows", lambda name=name, letters=letters, task=task: node.sql(
            f"SELECT 1 WHERE (SELECT count(*) FROM {name}) + (SELECT count(*) {letters}) >= {task['records']}"))
        if reason := task["error"] or node.sql(f"SELECT message {letters} LIMIT 1"):
            yield f"refused: {reason}"
        elif wanted is None:
            yield "WRONG: it is damaged" if "corrupt" in path.name else "read only here"
        else:
            with connect(node) as link:
                found = link.execute(f"SELECT * FROM {name} ORDER BY _offset").fetchall()
            wrong = [(own, theirs) for row, other in zip(found, wanted) for own, theirs in zip(row, other.values()) if not agrees(own, theirs)]
            yield f"WRONG: {len(found)} of {len(wanted)} rows, {wrong[:2]}" if wrong or len(found) != len(wanted) else "equal"
        node.sql(f"DROP SOURCE {name}")


@pytest.mark.parametrize("pattern", ["parquet-testing/*data/*.parquet", "arrow-testing/data/avro/*.avro", "csv-spectrum/csvs/*.csv"])
def test_files(bare: Bare, pattern: str) -> None:
    # That one unpacks to 2 GB.
    paths = [path for path in sorted(Path(PLACE).glob(pattern)) if "large_string_map" not in path.name]
    found = dict(zip((path.name for path in paths), outcomes(bare.start(), paths)))
    print(*(f"{name}: {text[:330]}" for name, text in found.items() if text != "equal"), f"{list(found.values()).count('equal')} of {len(found)} are equal", sep="\n")
    assert "equal" in found.values() and not [name for name, text in found.items() if text.startswith("WRONG")]


def test_json(bare: Bare) -> None:
    """Each text is a value within a record. Those with y_ are JSON, and those with n_ are not."""
    texts = {path.name: text for path in Path(PLACE).glob("JSONTestSuite/test_parsing/[yn]_*") if b"\n" not in (text := path.read_bytes().rstrip(b"\n"))}
    bare.start().sql("CREATE TABLE t (name text, v jsonb)")
    for name, text in texts.items():
        bare.request("POST", "/topics/t/records", b'{"name": "%s", "v": {"is": %s}}\n' % (name.encode(), text))
    found = {row["name"]: row["v"] for row in bare.sql("SELECT name, v::text FROM t", after=bare.append("t", [{"name": "last"}])["token"]) if row["v"]}
    refused = [name for name in texts if name[0] == "y" and name not in found]
    print(f"{len(found)} of {len(texts)} have arrived. Valid, but refused: {refused}")
    assert all(b"\\u0000" in texts[name] for name in refused)
    assert [name for name, text in found.items()
            if name[0] == "n" or json.loads(text, parse_float=Decimal)["is"] != json.loads(texts[name], parse_float=Decimal)] == []
