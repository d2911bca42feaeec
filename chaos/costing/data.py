"""The tables, their rows at any size, and the changes that are measured. A row has the same neighbours at each size."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

COLUMNS = "k int, g int, x int, v int, n numeric(12,2), d float8, s text, tags int[], at timestamptz NOT NULL, ends timestamptz, note text"
# `t` and `u` have a key. `e` only grows, and has an event time.
TABLES = f"""
CREATE TABLE t (id int PRIMARY KEY, {COLUMNS});
CREATE TABLE u (id int PRIMARY KEY, {COLUMNS});
CREATE TABLE e (id int, {COLUMNS}) WITH (event_time = 'at', lateness = '5 seconds', partitions = 1);
"""
START = datetime.fromisoformat("2020-01-01T00:00:00+00:00")

Row = dict[str, Any]


def row(number: int, **other: object) -> Row:
    """`k` has three values, `g` one for each four rows, `v` a hundred. `x`, `s` and `at` ascend; `n` and `d` jump about."""
    mixed = number * 7919 % 1_000_003
    return {"id": number, "k": number % 3, "g": number // 4, "x": 10 * number, "v": mixed % 100, "n": mixed / 100, "d": mixed / 7,
            "s": f"https://example.com/{number:09}", "tags": [number, number + 2], "at": str(START + timedelta(seconds=number)),
            "ends": None if number % 2 else str(START.replace(year=2100) + timedelta(seconds=number)), "note": "", **other}


def slow_row(number: int) -> Row:
    """A row for each half hour. In the first 5,000, the clocks change in Europe, America and Australia."""
    return row(number, at=str(START + timedelta(minutes=30 * number)))


@dataclass
class Change:
    name: str
    table: str
    row: Row


def changes(table: str, size: int, turn: int) -> list[Change]:
    """Afterwards a table with a key is as it was. `turn` counts the calls for the other one."""
    if table == "e":
        return [Change("a new row", table, row(size + turn))]
    middle = size // 2 // 12 * 12 + 1
    steps = {"a new last row": row(size), "its deletion": {"id": size, "_deleted": True},
             "an update of other columns": row(middle, note="seen"), "an update of values": row(middle, v=50, n=4000, d=60_000),
             "a deletion": {"id": middle, "_deleted": True}, "a row in the middle": row(middle)}
    return [Change(name, table, change) for name, change in steps.items()]
