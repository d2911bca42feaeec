"""SQL's values as Python's, where psycopg's own way is not enough."""

from typing import Any, NamedTuple, TypeAlias

import psycopg
from psycopg.abc import AdaptContext, Buffer
from psycopg.adapt import Loader
from psycopg.types import TypeInfo
from psycopg.types.json import JsonbDumper
from psycopg.types.string import TextLoader

from ..errors import Error

Row: TypeAlias = dict[str, Any]

TIMES = ("date", "time", "timestamp", "timestamptz", "interval")
TEXTS_IN_FRAMES = ("json", "jsonb", "uuid", "int4range", "int8range", "numrange", "daterange", "tsrange", "tstzrange", "inet", "cidr")


class Column(NamedTuple):
    """In an array, the type is that of the elements."""

    name: str
    type: str
    is_array: bool
    precision: int | None
    scale: int | None


class Result(NamedTuple):
    columns: list[Column]
    rows: list[tuple[Any, ...]]
    rowcount: int
    warnings: list[str]
    is_one_query: bool
    frame: Any = None

    def dicts(self) -> list[Row]:
        names = unique([column.name for column in self.columns])
        return [dict(zip(names, row)) for row in self.rows]


def unique(names: list[str]) -> list[str]:
    if len(set(names)) < len(names):
        raise Error(f'several columns are named "{max(names, key=names.count)}"', "42702", "Name them with AS.")
    return names


class TimeLoader(Loader):
    """Keeps the text of what Python cannot hold. An error would stop a subscription for good."""

    def __init__(self, oid: int, context: AdaptContext | None = None) -> None:
        super().__init__(oid, context)
        self.usual = (psycopg.adapters.get_loader(oid, self.format) or TextLoader)(oid, context)

    def load(self, data: Buffer) -> Any:
        text = bytes(data)
        try:
            # psycopg would take a month for 30 days.
            return text.decode() if b"mon" in text or b"year" in text else self.usual.load(text)
        except psycopg.DataError:
            return text.decode()


def register(connection: psycopg.Connection[Any]) -> None:
    connection.adapters.register_dumper(dict, JsonbDumper)
    for name in TIMES:
        connection.adapters.register_loader(name, TimeLoader)


def keep_texts(cursor: psycopg.Cursor[Any]) -> None:
    for name in TEXTS_IN_FRAMES:
        cursor.adapters.register_loader(name, TextLoader)


def fetch(cursor: psycopg.Cursor[Any], warnings: list[str]) -> Result:
    is_one_query = bool(cursor.description)
    while cursor.nextset():
        is_one_query = False
    columns = []
    for column in cursor.description or []:
        info = cursor.adapters.types.get(column.type_code) or learn_enum(cursor, column.type_code)
        columns.append(Column(column.name, info.name, info.oid != column.type_code, column.precision, column.scale))
    return Result(columns, cursor.fetchall() if columns else [], max(cursor.rowcount, 0), warnings, is_one_query)


def learn_enum(cursor: psycopg.Cursor[Any], oid: int) -> TypeInfo:
    """Otherwise an array of labels would come as one text."""
    # COPY gives rows also while the session's results are in Arrow's format.
    query = "COPY (SELECT oid, typarray FROM pg_catalog.pg_type WHERE %s::oid IN (oid, typarray)) TO STDOUT"
    with cursor.connection.cursor() as other, other.copy(query, [str(oid)]) as copy:
        found = [(int(own), int(array)) for own, array in copy.rows()]
    info = TypeInfo("enum", *(found[0] if found else (oid, 0)))
    info.register(cursor)
    info.register(cursor.connection)
    return info
