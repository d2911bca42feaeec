"""The plug-in whose states are in the archives `python` and `python_cold`. Each archive has its own copy."""

import random
from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from typing import NamedTuple

from dataprism import Context, aggregate, function, processor, recorded, table_function


@function(version=2)
def share(amount: int) -> int:
    if not amount:
        raise ValueError("no amount")
    return 60 // amount


@table_function
def words(text: str) -> Iterator[str]:
    yield from text.split()


@aggregate
def middle(values: list[int]) -> int:
    return sorted(values)[len(values) // 2]


@aggregate
class Kinds:
    def __init__(self) -> None:
        self.seen = Counter()

    def add(self, value: int) -> None:
        self.seen[value] += 1

    def remove(self, value: int) -> None:
        self.seen[value] -= 1

    def result(self) -> str:
        return " ".join(f"{value}:{count}" for value, count in sorted(self.seen.items()) if count)


@dataclass
class Reading:
    level: int
    note: str


class Burst(NamedTuple):
    total: Decimal
    last: list[int]
    notes: list[str]


@processor
class Bursts:
    """Gives a row when a key has been silent for a minute."""

    def __init__(self) -> None:
        self.total, self.last, self.notes = Decimal(0), deque(maxlen=3), set()

    def process(self, context: Context[Burst], level: int, note: str) -> None:
        if level < 0:
            raise ValueError("a level below zero")
        self.total += Decimal(level) / 4
        self.last.append(Reading(level, note))
        self.notes.add(note)
        context.cancel_timers()
        context.set_timer(timedelta(minutes=1))

    def on_timer(self, context: Context[Burst]) -> None:
        context.emit(Burst(self.total, [reading.level for reading in self.last], sorted(self.notes)))
        context.clear_state()


@recorded
def urgency(text: str) -> float:
    return random.random()
