"""Records and data frames as JSON lines. The module json cannot write exact decimals, or NaN as the node reads it."""

import dataclasses
import json
import math
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from importlib import import_module
from json.encoder import encode_basestring as quoted
from types import ModuleType
from typing import Any, Protocol, TypeAlias
from uuid import UUID

from psycopg.types.range import Range

# So many rows of a frame are Python objects at a time.
SLICE_ROWS = 10_000


class ArrowStream(Protocol):
    def __arrow_c_stream__(self, requested_schema: Any = None) -> object: ...


Records: TypeAlias = Iterable[Any] | ArrowStream


class Document(str):
    """A text that is JSON already."""


def require(module: str, extra: str) -> ModuleType:
    try:
        return import_module(module)
    except ModuleNotFoundError as error:
        raise ModuleNotFoundError(f"{error}; install the extra dataprism[{extra}]", name=error.name) from None


def is_frame(records: object) -> bool:
    return hasattr(records, "__arrow_c_stream__")


def is_a(value: object, module: str, name: str) -> bool:
    """Does not import the module."""
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


def each(records: Any) -> Iterator[object]:
    if is_a(records, "pandas", "DataFrame"):
        yield from pandas_rows(records)
    elif is_a(records, "polars", "DataFrame"):
        yield from records.iter_rows(named=True)
    elif is_frame(records):
        for batch in require("pyarrow", "arrow").RecordBatchReader.from_stream(records):
            for start in range(0, len(batch), SLICE_ROWS):
                yield from batch.slice(start, SLICE_ROWS).to_pylist(maps_as_pydicts="strict")
    elif fields(records) is not None:
        yield records
    else:
        yield from records


def with_named_index(frame: Any) -> Any:
    """A named index of pandas counts as a column."""
    named = [name for name in frame.index.names if name is not None and name not in frame.columns]
    return frame.reset_index(named) if named else frame


def pandas_rows(frame: Any) -> Iterator[object]:
    """What pandas calls missing is NULL."""
    frame = with_named_index(frame)
    names = list(frame.columns)
    for start in range(0, len(frame), SLICE_ROWS):
        part = frame.iloc[start:start + SLICE_ROWS]
        columns = [
            [None if is_missing else value for value, is_missing in zip(column.tolist(), column.isna().tolist())]
            for _, column in part.items()]
        yield from (dict(zip(names, row)) for row in zip(*columns))


def fields(value: Any) -> Mapping[Any, Any] | None:
    """Of a dict, a dataclass, a named tuple or a pydantic model."""
    if isinstance(value, (dict, Mapping)):
        return value
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    method = getattr(value, "_asdict", None) or getattr(value, "model_dump", None)
    return method() if method else None


def line(record: object, documents: Mapping[str, bool]) -> bytes:
    """Strings in the fields that `documents` names are JSON texts. It says whether each is an array of them."""
    if (found := fields(record)) is None:
        raise TypeError(f"it is of type {type(record).__name__}, not a dict or a dataclass")
    if documents:
        found = {**found, **{name: document(name, found[name], documents[name]) for name in documents if name in found}}
    return members(found).encode()


def document(name: str, value: object, is_array: bool = False) -> object:
    if is_array:
        return [document(name, item) for item in value] if isinstance(value, list) else value
    if not isinstance(value, str):
        return value
    try:
        json.loads(value)
    except ValueError as error:
        raise ValueError(f'"{name}" is not JSON: {error}') from None
    return Document(value.replace("\n", " ").replace("\r", " "))


def members(value: Mapping[Any, Any]) -> str:
    pairs = [f"{quoted(str(name))}:{WRITERS.get(type(item), other)(item)}" for name, item in value.items()]
    return "{" + ",".join(pairs) + "}"


def text(value: object) -> str:
    return WRITERS.get(type(value), other)(value)


def items(value: Iterable[object]) -> str:
    return "[" + ",".join(map(text, value)) + "]"


def span(value: Range[Any]) -> str:
    lower, upper = ("" if bound is None else bound for bound in (value.lower, value.upper))
    return '"empty"' if value.isempty else quoted(f"{value.bounds[0]}{lower},{upper}{value.bounds[1]}")


def other(value: Any) -> str:
    if isinstance(value, Enum):
        return text(value.value)
    if (pandas := sys.modules.get("pandas")) and (value is pandas.NA or value is pandas.NaT):
        return "null"
    if is_a(value, "numpy", "floating"):
        return text(float(value))
    if is_a(value, "numpy", "generic") or is_a(value, "numpy", "ndarray"):
        # Nanoseconds would become plain numbers.
        return text((value.astype(f"{value.dtype.kind}8[us]") if value.dtype.kind in "mM" else value).tolist())
    if is_a(value, "pyarrow", "MonthDayNano"):
        return f'"{value.months:+} months {value.days:+} days {value.nanoseconds // 1000:+} microseconds"'
    if (found := fields(value)) is not None:
        return members(found)
    for kind in type(value).__mro__:
        if kind in WRITERS:
            return WRITERS[kind](value)
    raise TypeError(f"a value of type {type(value).__name__} has no type in SQL")


WRITERS: dict[type, Callable[[Any], str]] = {
    str: quoted, int: int.__repr__, dict: members, list: items, tuple: items, Range: span, Document: str,
    type(None): lambda _: "null",
    bool: lambda value: "true" if value else "false",
    float: lambda value: float.__repr__(value) if math.isfinite(value) else f'"{json.dumps(value)}"',
    Decimal: lambda value: f"{value:f}" if value.is_finite() else f'"{value}"',
    UUID: lambda value: f'"{value}"',
    timedelta: lambda value: f'"{value.days} days +{value.seconds}.{value.microseconds:06} seconds"',
    **dict.fromkeys((date, datetime, time), lambda value: f'"{value.isoformat()}"'),
    **dict.fromkeys((bytes, bytearray, memoryview), lambda value: f'"\\\\x{value.hex()}"'),
}
