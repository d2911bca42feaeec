"""A frame as batches in Arrow's stream format, which the node reads without Python touching a value."""

from collections.abc import Iterator, Mapping
from typing import Any

import pyarrow as pa

from .records import is_a, with_named_index

MEDIA_TYPE = "application/vnd.apache.arrow.stream"
# The node makes lines of JSON of a batch. A value takes about so many bytes there, besides its name and its bytes in Arrow.
VALUE_BYTES = 24
INTEGERS = ("smallint", "integer", "bigint", "numeric", "double precision")


def opened(records: Any, declared: Mapping[str, str]) -> tuple[Any, bool]:
    """The records, and whether they are now a reader of Arrow's batches that `batches` can send.

    That needs columns whose types match the table's. Others are converted value by value, by the rules for dicts.
    """
    if is_a(records, "pandas", "DataFrame"):
        frame = with_named_index(records)
        try:
            table = pa.Table.from_pandas(frame, preserve_index=False)
        except (pa.ArrowException, ValueError, TypeError, OverflowError):
            return records, False
        # Arrow would give all objects of a column the time zone, the type or the scale of one of them.
        is_exact = all(kind != object or is_text(field.type) or declared.get(field.name, "").startswith("numeric(")
                       for kind, field in zip(frame.dtypes, table.schema))
        return (table.to_reader(), True) if is_exact and fits(table.schema, declared) else (records, False)
    try:
        reader = pa.RecordBatchReader.from_stream(records)
    except pa.ArrowInvalid:
        # polars has types that Arrow lacks.
        return records, False
    if fits(reader.schema, declared):
        return reader, True
    return records if is_a(records, "polars", "DataFrame") else reader, False


def is_text(kind: pa.DataType) -> bool:
    return bool(kind in (pa.string(), pa.large_string(), pa.string_view()))


def fits(schema: pa.Schema, declared: Mapping[str, str]) -> bool:
    names = schema.names
    return len(set(names)) == len(names) > 0 and all(
        matches(field.type, "boolean" if field.name == "_deleted" else declared.get(field.name, "")) for field in schema)


def matches(kind: pa.DataType, declared: str) -> bool:
    name = declared.partition("(")[0]
    if is_text(kind):
        return bool(name) and not name.startswith("json")
    if pa.types.is_integer(kind):
        return name in INTEGERS
    if pa.types.is_decimal(kind):
        return name == "numeric"
    if pa.types.is_timestamp(kind):
        return name.startswith("timestamp") and (kind.tz is None) == declared.endswith("without time zone")
    return name == {pa.bool_(): "boolean", pa.float32(): "real", pa.float64(): "double precision", pa.date32(): "date",
                    pa.binary(): "bytea", pa.large_binary(): "bytea"}.get(kind)


def batches(reader: pa.RecordBatchReader, rows_max: int, bytes_max: int) -> Iterator[bytes]:
    # A slice of string views would take all their texts along.
    schema = pa.schema([(field.name, pa.large_string() if field.type == pa.string_view() else field.type) for field in reader.schema])
    waiting: list[pa.RecordBatch] = []
    count = 0
    for batch in reader:
        waiting.append(batch.cast(schema))
        count += len(batch)
        if count < rows_max:
            continue
        table = pa.Table.from_batches(waiting, schema)
        whole = count - count % rows_max
        for start in range(0, whole, rows_max):
            yield from encoded(table.slice(start, rows_max), bytes_max)
        waiting, count = table.slice(whole).to_batches(), count - whole
    if count:
        yield from encoded(pa.Table.from_batches(waiting, schema), bytes_max)


def encoded(table: pa.Table, bytes_max: int) -> Iterator[bytes]:
    """One stream, or more if the rows are too large for one request."""
    if len(table) > 1 and table.nbytes + len(table) * sum(len(name) + VALUE_BYTES for name in table.column_names) > bytes_max:
        yield from encoded(table.slice(0, len(table) // 2), bytes_max)
        yield from encoded(table.slice(len(table) // 2), bytes_max)
        return
    stream = pa.BufferOutputStream()
    with pa.ipc.new_stream(stream, table.schema) as writer:
        writer.write_table(table.combine_chunks())
    yield stream.getvalue().to_pybytes()
