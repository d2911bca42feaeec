"""Compares the rows of two engines, in any order."""

import math
from collections import defaultdict
from collections.abc import Callable
from datetime import UTC, date, datetime
from functools import cache
from typing import Any

from .common import Row

# Only for columns of floating point, whose sums depend on their order. All else must be exactly equal.
TOLERANCE = 1e-9


@cache
def moment(value: str | datetime) -> datetime:
    time = datetime.fromisoformat(value) if isinstance(value, str) else value
    return time if time.tzinfo else time.replace(tzinfo=UTC)


# By the type of the expected values. Only Dataprism fills char(n) with blanks.
READERS: dict[type, Callable[[Any], Any]] = {datetime: moment, date: str, float: float, str: lambda text: text.rstrip(" ")}


def grouped(rows: list[Row], kinds: list[type]) -> dict[Row, list[Row]]:
    """The floating-point values of the rows, by their other values."""
    exact, floats = [[None] * len(rows)], [[None] * len(rows)]
    for column, kind in zip(zip(*rows), kinds):
        if read := READERS.get(kind):
            column = [value if value is None else read(value) for value in column]
        (floats if kind is float else exact).append(column)
    groups = defaultdict(list)
    for key, values in zip(zip(*exact), zip(*floats)):
        groups[key].append(values)
    return groups


def are_close(first: Row, second: Row) -> bool:
    return all(a == b or None not in (a, b) and math.isclose(a, b, rel_tol=TOLERANCE, abs_tol=1e-12) for a, b in zip(first, second))


def difference(expected: list[Row], rows: list[Row]) -> str | None:
    """What is different, or None."""
    if len(rows) != len(expected):
        return f"{len(rows):,} rows instead of {len(expected):,}"
    if not rows:
        return None
    if len(rows[0]) != len(expected[0]):
        return f"{len(rows[0])} columns instead of {len(expected[0])}"
    kinds = [type(next((row[column] for row in expected if row[column] is not None), None)) for column in range(len(rows[0]))]
    found = grouped(rows, kinds)
    for key, wanted in grouped(expected, kinds).items():
        got = found.get(key, [])
        if len(got) > 1:
            got, wanted = (sorted(group, key=lambda row: [value or 0 for value in row]) for group in (got, wanted))
        if len(got) != len(wanted) or not all(map(are_close, wanted, got)):
            return f"for {key[1:]}, {[row[1:] for row in got]} instead of {[row[1:] for row in wanted]}"
    return None
