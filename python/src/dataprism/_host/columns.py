"""Arrow's layouts as Python's values, and back. dataprism_plugin.h says which layout each type of SQL has."""

import json
import struct
from collections.abc import Callable, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from itertools import accumulate, chain, pairwise
from typing import Any
from uuid import UUID

from ..functions import EPOCH, MICROSECOND
from .wire import Array, Bytes, Failure

LOCAL_EPOCH: datetime = EPOCH.replace(tzinfo=None)
UNREADABLE: object = object()


def read_bits(data: Bytes, count: int) -> list[bool]:
    return [bit == "1" for bit in f"{int.from_bytes(data, 'little'):0{count}b}"[::-1][:count]]


def write_bits(flags: Sequence[bool]) -> bytes:
    return int("0" + "".join(map({True: "1", False: "0"}.__getitem__, reversed(flags))), 2).to_bytes((len(flags) + 7) // 8, "little")


def write_offsets(values: Sequence[Any]) -> bytes:
    return struct.pack(f"{len(values) + 1}i", 0, *accumulate(map(len, values)))


class Layout:
    """A type of SQL. `load` and `dump` convert between its values and those that the layout holds."""

    blank: Any = 0

    def __init__(self, name: str, load: Callable[[Any], Any] | None = None, dump: Callable[[Any], Any] | None = None) -> None:
        self.name: str = name
        self.load: Callable[[Any], Any] | None = load
        self.dump: Callable[[Any], Any] | None = dump

    def unpack(self, array: Array) -> list[Any]:
        return read_bits(array.buffers[1], array.length)

    def pack(self, values: Sequence[Any]) -> Array:
        """Raises an error for None."""
        return Array(len(values), 0, [b"", write_bits(values)])

    def stored(self, array: Array) -> list[Any]:
        values = self.unpack(array)
        if not array.nulls:
            return values
        return [value if valid else None for value, valid in zip(values, read_bits(array.buffers[0], array.length), strict=True)]

    def read(self, array: Array) -> list[Any]:
        values = self.stored(array)
        return values if self.load is None else [None if value is None else self.load(value) for value in values]

    def read_each(self, array: Array) -> list[Any]:
        """The same, but a value such as an infinite date is UNREADABLE, and no error."""
        def one(value: Any) -> Any:
            try:
                return value if value is None or self.load is None else self.load(value)
            except (ArithmeticError, ValueError, RecursionError):
                return UNREADABLE

        return list(map(one, self.stored(array)))

    def write(self, values: Sequence[Any]) -> Array:
        if self.dump is not None:
            values = [None if value is None else self.dump(value) for value in values]
        try:
            return self.pack(values)
        except (TypeError, KeyError, struct.error):
            valid = [value is not None for value in values]
            array = self.pack([self.blank if value is None else value for value in values])
            return array._replace(nulls=valid.count(False), buffers=[write_bits(valid), *array.buffers[1:]])

    def write_checked(self, values: list[Any], invalid: list[Failure]) -> Array:
        """Values that the type does not have become NULL, and are added to `invalid`."""
        try:
            return self.write(values)
        except Exception:  # noqa: BLE001
            for row, value in enumerate(values):
                try:
                    self.write([value])
                except Exception as error:  # noqa: BLE001
                    shown = f" {value!r:.100}" if type(value) in (str, float, datetime) else ""
                    reason = f": {error}" if self.name == "jsonb" else "; check its time zone" if isinstance(value, datetime) else ""
                    invalid.append(Failure(row, f"it gives the {type(value).__name__}{shown}, which the type {self.name} cannot hold{reason}"))
                    values[row] = None
            return self.write(values)


class Numbers(Layout):
    def __init__(self, name: str, code: str, load: Callable[[Any], Any] | None = None, dump: Callable[[Any], Any] | None = None) -> None:
        super().__init__(name, load, dump)
        self.code: Any = code

    def unpack(self, array: Array) -> list[Any]:
        return memoryview(array.buffers[1]).cast(self.code).tolist()

    def pack(self, values: Sequence[Any]) -> Array:
        return Array(len(values), 0, [b"", struct.pack(f"{len(values)}{self.code}", *values)])


class Wide(Layout):
    """Sixteen bytes for each row."""

    blank: Any = bytes(16)

    def unpack(self, array: Array) -> list[Any]:
        return [value for value, in struct.iter_unpack("16s", array.buffers[1])]

    def pack(self, values: Sequence[Any]) -> Array:
        return Array(len(values), 0, [b"", b"".join(values)])


def cut(whole: Any, array: Array) -> list[Any]:
    return [whole[start:end] for start, end in pairwise(memoryview(array.buffers[1]).cast("i").tolist())]


def as_bytes(value: Any) -> bytes:
    """All bytes of a buffer, whatever its items and its shape are. A buffer of objects has only their addresses."""
    view = memoryview(value)
    if view.format == "O" or not view.ndim:
        raise TypeError
    return view.tobytes()


class Blobs(Layout):
    blank: Any = b""

    def unpack(self, array: Array) -> list[Any]:
        return cut(bytes(array.buffers[2]), array)

    def pack(self, values: Sequence[Any]) -> Array:
        blobs = [value if isinstance(value, bytes) else as_bytes(value) for value in values]
        return Array(len(blobs), 0, [b"", write_offsets(blobs), b"".join(blobs)])


class Texts(Layout):
    blank: Any = ""

    def unpack(self, array: Array) -> list[Any]:
        data = bytes(array.buffers[2])
        return cut(data.decode(), array) if data.isascii() else list(map(bytes.decode, cut(data, array)))

    def pack(self, values: Sequence[Any]) -> Array:
        whole = "".join(values)
        return Array(len(values), 0, [b"", write_offsets(values if whole.isascii() else list(map(str.encode, values))), whole.encode()])


class Lists(Layout):
    blank: Any = ()

    def __init__(self, element: Layout) -> None:
        load = element.load
        super().__init__(element.name + "[]", (lambda values: [None if value is None else load(value) for value in values]) if load else None, as_list)
        self.element: Layout = element

    def unpack(self, array: Array) -> list[Any]:
        return cut(self.element.stored(array.children[0]), array)

    def pack(self, values: Sequence[Any]) -> Array:
        return Array(len(values), 0, [b"", write_offsets(values)], [self.element.write(list(chain.from_iterable(values)))])


def as_list(values: Any) -> Any:
    if isinstance(values, (str, bytes, dict)):
        raise TypeError
    # The length of some containers, such as a data frame, is not the number of items that they give.
    items = list(values)
    if len(items) != len(values):
        raise TypeError
    return items


def load_interval(data: bytes) -> timedelta:
    months, days, nanoseconds = struct.unpack("iiq", data)
    return timedelta(days=30 * months + days, microseconds=nanoseconds // 1000)


def dump_interval(span: timedelta) -> bytes:
    sign, size = -1 if span.days < 0 else 1, abs(span)
    return struct.pack("iiq", 0, sign * size.days, sign * (size.seconds * 10**6 + size.microseconds) * 1000)


class LongFloat(float):
    """A number of a document with more digits than a float has. It keeps them, unless the code computes with it."""

    text: str
    # Until there is one, documents take the fast way out.
    exists = False

    def __new__(cls, text: str) -> "LongFloat":  # noqa: PYI034
        number = super().__new__(cls, text)
        number.text = text
        cls.exists = True
        return number


def parse_float(text: str) -> float:
    number = float(text)
    return number if len(text) < 16 or Decimal(repr(number)) == Decimal(text) else LongFloat(text)


def dump_json(value: Any) -> str:
    if LongFloat.exists:
        if isinstance(value, LongFloat):
            return value.text
        if isinstance(value, list | tuple):
            return f"[{', '.join(map(dump_json, value))}]"
        if isinstance(value, dict):
            return "{" + ", ".join(json.dumps({key: 0})[1:-2] + dump_json(member) for key, member in value.items()) + "}"
    return json.dumps(value, allow_nan=False)


LAYOUTS: dict[str, Layout] = {layout.name: layout for layout in [
    Layout("boolean"),
    Numbers("smallint", "h"),
    Numbers("integer", "i"),
    Numbers("bigint", "q"),
    Numbers("real", "f"),
    Numbers("double precision", "d"),
    Numbers("date", "i", lambda days: EPOCH.date() + timedelta(days), lambda day: (day - EPOCH.date()).days),
    Numbers("time", "q", lambda count: (EPOCH + count * MICROSECOND).time().replace(hour=count // 3_600_000_000),
            lambda value: (datetime.combine(LOCAL_EPOCH, value) - LOCAL_EPOCH) // MICROSECOND),
    Numbers("timestamp", "q", lambda count: LOCAL_EPOCH + count * MICROSECOND, lambda value: (value - LOCAL_EPOCH) // MICROSECOND),
    Numbers("timestamptz", "q", lambda count: EPOCH + count * MICROSECOND, lambda value: (value - EPOCH) // MICROSECOND),
    Wide("interval", load_interval, dump_interval),
    Wide("uuid", lambda data: UUID(bytes=data), lambda value: value.bytes),
    Blobs("bytea"),
    Texts("text"),
    Texts("numeric", Decimal, lambda value: str(Decimal(str(value)))),
    Texts("jsonb", json.JSONDecoder(parse_float=parse_float).decode, dump_json),
]}

TYPES: dict[Any, str] = {
    bool: "boolean", int: "bigint", float: "double precision", str: "text", bytes: "bytea", Decimal: "numeric", dict: "jsonb",
    date: "date", time: "time", datetime: "timestamptz", timedelta: "interval", UUID: "uuid",
}
