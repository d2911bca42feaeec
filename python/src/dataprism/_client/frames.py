"""A query's result as an Arrow table."""

import re
from collections.abc import Iterator
from typing import Any

import psycopg
import pyarrow as pa
from psycopg.adapt import Transformer

from ..errors import Error
from .values import TIMES, Column, Result, unique

# All other types are strings.
TYPES = {
    "bool": pa.bool_(), "int2": pa.int16(), "int4": pa.int32(), "int8": pa.int64(), "oid": pa.uint32(),
    "float4": pa.float32(), "float8": pa.float64(), "bytea": pa.binary(), "date": pa.date32(), "time": pa.time64("us"),
    "timestamp": pa.timestamp("us"), "timestamptz": pa.timestamp("us", "UTC"), "interval": pa.duration("us"),
}
DECIMAL128_DIGITS, DECIMAL256_DIGITS = 38, 76


def decode(cursor: psycopg.Cursor[Any], result: Result, digits_max: int) -> pa.Table:
    """The rows of the result are the pieces of the node's stream. But a cursor keeps its own rows."""
    if [(column.name, column.type) for column in result.columns] != [("arrow", "bytea")]:
        arrays = [converted(column, [row[place] for row in result.rows], digits_max) for place, column in enumerate(result.columns)]
        return pa.table(arrays, names=unique([column.name for column in result.columns]))
    sent = pa.ipc.open_stream(b"".join(piece for piece, in result.rows)).read_all()
    names = unique(sent.column_names)
    return pa.table([typed(cursor, field, values, digits_max) for field, values in zip(sent.schema, sent.columns)], names=names)


def typed(cursor: psycopg.Cursor[Any], field: pa.Field, sent: pa.ChunkedArray, digits_max: int) -> pa.Array | pa.ChunkedArray:
    """The node sends arrays, and numerics without few declared digits, as texts. Their type in Arrow depends on their values."""
    declared = field.metadata[b"sql_type"].decode()
    known = cursor.adapters.types.get(re.sub(r"\(.*\)|\[\]", "", declared))
    info = known or cursor.adapters.types["text"]
    is_array = declared.endswith("[]")
    if declared == "oid":
        return sent.cast(TYPES["oid"])
    if sent.type != pa.string() or not is_array and info.name != "numeric":
        return sent
    digits = [int(number) for number in re.findall(r"-?\d+", declared)] or [0]
    column = Column(field.name, info.name, is_array, digits[0], digits[1] if len(digits) > 1 else 0)
    load = Transformer(cursor).get_loader(info.array_oid if is_array else info.oid, psycopg.pq.Format.TEXT).load
    return converted(column, [None if text is None else load(text) for text in sent.cast(pa.binary()).to_pylist()], digits_max)


def converted(column: Column, values: list[Any], digits_max: int) -> pa.Array:
    try:
        kind = element_type(column, values, digits_max)
        for _ in range(max([1, *map(dimensions, values)]) if column.is_array else 0):
            kind = pa.list_(kind)
        return pa.array(values, kind)
    except (ValueError, TypeError, OverflowError) as error:
        hint = "Cast it in the query, such as to text, or use query()."
        raise Error(f'column "{column.name}" does not fit into a frame: {error}', "22000", hint) from None


def element_type(column: Column, values: list[Any], digits_max: int) -> pa.DataType:
    # Arrow would take a text apart where it expects a list.
    if column.is_array and len({dimensions(value) for value in values if value}) > 1:
        raise ValueError("its arrays differ in their number of dimensions")
    if column.type in TIMES and (text := next((value for value in elements(values) if isinstance(value, str)), None)):
        raise ValueError(f"it has the value {text}")
    if column.type != "numeric":
        return TYPES.get(column.type, pa.string())
    numbers = list(elements(values))
    if special := [number for number in numbers if not number.is_finite()]:
        raise ValueError(f"it has the value {special[0]}")
    digits, scale = column.precision or 0, column.scale or 0
    if not (0 < digits <= digits_max and 0 <= scale <= digits):
        scale = max((-number.as_tuple().exponent for number in numbers), default=0)
        needed = scale + max([0, *(number.adjusted() + 1 for number in numbers)])
        if needed > digits_max:
            raise ValueError(f"it needs {needed} digits, and the limit is {digits_max}")
        digits = DECIMAL128_DIGITS if needed <= DECIMAL128_DIGITS else DECIMAL256_DIGITS
    return (pa.decimal128 if digits <= DECIMAL128_DIGITS else pa.decimal256)(digits, scale)


def elements(values: list[Any]) -> Iterator[Any]:
    for value in values:
        if isinstance(value, list):
            yield from elements(value)
        elif value is not None:
            yield value


def dimensions(value: object) -> int:
    return 1 + dimensions(value[0]) if isinstance(value, list) and value else 0
