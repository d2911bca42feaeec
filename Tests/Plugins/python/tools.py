"""The plug-in of test_python.py."""

import ctypes
import os
import random
import time as clock
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Annotated, NamedTuple
from uuid import UUID

from dataprism import Context, Json, aggregate, function, processor, table_function

for kind in [bool, int, float, str, bytes, Decimal, date, time, datetime, timedelta, UUID, Json, list[str | None], list[float],
             Annotated[int, "smallint"], Annotated[int, "integer"], Annotated[float, "real"], Annotated[datetime, "timestamp"]]:
    @function(name="same")
    def same(value: kind | None) -> kind:
        return value

    @function(name="shown")
    def shown(value: kind) -> str:
        return str(value)


def inverse(number):
    return 100 // number


@function
def quotient(number: int) -> int:
    """It fails in several ways."""
    return {1: "one", 2: 2**70}.get(number) or (next(iter([])) if number == 3 else inverse(number))


@function
def lottery(number: int) -> float:
    return random.random()


@function
def process_id() -> int:
    return os.getpid()


kept = []


@function
def behave(how: str) -> str:
    while how == "hang":
        pass
    while how == "eat":
        kept.append(b"x" * 2**20)
    if how == "crash":
        ctypes.string_at(0)
    if how == "exit":
        os._exit(7)
    if how == "leak":
        kept.append(b"x" * 30 * 2**20)
    if how in ("dawdle", "leak"):
        clock.sleep(0.05)
    return how


class Word(NamedTuple):
    place: int
    word: str


@table_function
def words(line: str, first: int = 1) -> Iterator[Word]:
    for place, word in enumerate(line.split(), first):
        if word == "bad":
            raise ValueError("a bad word")
        yield Word(place, word)


@aggregate
def middle(values: list[int]) -> int:
    return sorted(values)[(len(values) - 1) // 2]


@aggregate
class Kinds:
    def __init__(self):
        self.seen = Counter()

    def add(self, value: int):
        self.seen[value] += 1
        assert value < 100

    def remove(self, value: int):
        self.seen[value] -= 1

    def result(self) -> int:
        return len(+self.seen)


@dataclass
class Burst:
    levels: list[int]


@processor
class Bursts:
    """The levels of a key, once it has been silent for ten seconds."""

    levels = []  # noqa: RUF012

    def process(self, context: Context[Burst], level: int):
        self.levels.append(level)
        context.cancel_timers()
        context.set_timer(timedelta(seconds=10))
        if level < 0:
            context.emit(Burst([]))
            raise ValueError("a level below zero")

    def on_timer(self, context: Context[Burst]):
        context.emit(Burst(self.levels))
        self.levels.append("too late for the row")
        context.clear_state()
