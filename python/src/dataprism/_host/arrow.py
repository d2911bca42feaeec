"""Arrays of the wire as those of pyarrow, without a copy. Only functions on arrays import this."""

from collections.abc import Callable
from typing import Any

import pyarrow as pa

from .wire import Array

TYPES: dict[str, Any] = {
    "boolean": pa.bool_(), "smallint": pa.int16(), "integer": pa.int32(), "bigint": pa.int64(), "real": pa.float32(),
    "double precision": pa.float64(), "date": pa.date32(), "time": pa.time64("us"), "timestamp": pa.timestamp("us"),
    "timestamptz": pa.timestamp("us", "UTC"), "interval": pa.month_day_nano_interval(), "uuid": pa.binary(16), "bytea": pa.binary(),
}


def type_of(name: str) -> Any:
    return pa.list_(type_of(name[:-2])) if name.endswith("[]") else TYPES.get(name, pa.string())


def read(array: Array, kind: Any) -> Any:
    buffers = [pa.py_buffer(array.buffers[0]) if array.nulls else None, *map(pa.py_buffer, array.buffers[1:])]
    children = [read(child, kind.value_type) for child in array.children]
    return pa.Array.from_buffers(kind, array.length, buffers, array.nulls, children=children)


def write(values: Any, kind: Any) -> Array:
    """Also takes what pyarrow can make an array of, such as a list or an array of NumPy."""
    if not isinstance(values, pa.Array):
        values = values.combine_chunks() if isinstance(values, pa.ChunkedArray) else pa.array(values, kind)
    if values.type != kind:
        values = values.cast(kind)
    buffers = [b"" if buffer is None else memoryview(buffer) for buffer in values.buffers()[:kind.num_buffers]]
    children = [write(values.values, kind.value_type)] if kind.num_fields else ()
    return Array(len(values), values.null_count, buffers, children, values.offset)


def wrap(code: Callable[..., Any], types: list[str]) -> Callable[[list[Array]], Array]:
    """The last type is that of the result."""
    *kinds, result = map(type_of, types)
    return lambda arrays: write(code(*map(read, arrays, kinds)), result)
