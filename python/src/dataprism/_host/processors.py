"""Processors, called for some keys. dataprism_processor.h has the rules."""

import copy
from collections.abc import Sequence
from itertools import pairwise
from typing import Any, cast, get_args, get_origin

from ..functions import Context, Declaration
from . import hints, plugin
from .columns import UNREADABLE
from .hints import DeclarationError
from .items import BIGINT, BYTEA, INTEGER, Call, Item
from .wire import Array, Failure

NEVER: int = 2**63 - 1
# After so many rows and timers of one key, the node gets a turn. A timer that repeats must not fill the memory.
STEPS_MAX: int = 8192


class Processor(Item):
    def __init__(self, declared: Declaration) -> None:
        self.code: Any = cast(Any, declared.code)
        first = hints.parameters(self.code.process, skip=1)[:1] if hasattr(self.code, "process") else []
        if not first or get_origin(first[0][1]) is not Context:
            raise DeclarationError("it must be a class with the method process(self, context: Context[Row], …)")
        self.arguments = hints.arguments(self.code.process, skip=2)
        self.results, self.values = hints.row_type(get_args(first[0][1])[0])
        self.blank: bytes = plugin.save((plugin.new(self.code), []))

    def copy(self, row: Any) -> Sequence[Any]:
        return detached(self.values(row))

    def run(self, call: Call) -> list[Array]:
        states, ends, times, *arguments = call.request.arrays
        columns = [field.layout.read_each(array) for field, array in zip(self.arguments, arguments, strict=True)]
        rows = list(zip(BIGINT.read(times), *columns, strict=True))
        keys: list[Key] = []
        for number, (saved, (start, end)) in enumerate(zip(BYTEA.read(states), pairwise([0, *INTEGER.read(ends)]), strict=True)):
            key = Key(self, number, saved)
            try:
                key.advance(call, rows, start, end, careful=False)
            except Exception:  # noqa: BLE001
                key = Key(self, number, saved)
                key.advance(call, rows, start, end, careful=True)
            keys.append(key)
        return [
            BYTEA.write([key.saved for key in keys]), BIGINT.write([key.wake for key in keys]), INTEGER.write([key.taken for key in keys]),
            INTEGER.write([key.number for key in keys for _ in key.output]), BIGINT.write([time for key in keys for time, _ in key.output]),
            *call.write(self.results, [row for key in keys for _, row in key.output]),
        ]


class Key:
    """One key, during one call."""

    def __init__(self, processor: Processor, number: int, saved: bytes) -> None:
        self.processor: Processor = processor
        self.number: int = number
        self.saved: bytes = saved
        self.taken: int = 0
        self.output: list[tuple[int, Sequence[Any]]] = []
        self.restore()

    @property
    def wake(self) -> int:
        return min(self.context._timers, default=NEVER)

    def restore(self) -> None:
        self.context: Context[Any] = Context()
        self.context._copy = self.processor.copy
        self.state, timers = plugin.restore(self.saved) if self.saved else (plugin.new(self.processor.code), ())
        self.context._timers = set(timers)

    def save(self) -> None:
        saved = plugin.save((self.state, sorted(self.context._timers)))
        self.saved = b"" if saved == self.processor.blank else saved

    def advance(self, call: Call, rows: list[tuple[Any, ...]], start: int, end: int, careful: bool) -> None:
        """If it is careful, it saves the state after each step, so that one which fails can be undone."""
        for _ in range(STEPS_MAX):
            row, time = start + self.taken, self.wake
            if row < end and rows[row][0] <= time:
                time = rows[row][0]
                self.taken += 1
            elif row < end or time <= min(call.request.until, NEVER - 1):
                row = -1
                self.context._timers.remove(time)
                if careful:
                    self.save()
            else:
                break
            try:
                made = self.step(time, rows[row][1:] if row >= 0 else None)
                if careful:
                    self.save()
                self.output += made
            except Exception as error:
                if not careful:
                    raise
                call.failures.append(Failure(row, plugin.describe(error), self.number, time))
                self.restore()
            call.steps += 1
        self.save()

    def step(self, time: int, values: tuple[Any, ...] | None) -> list[tuple[int, Sequence[Any]]]:
        context = self.context
        context._now = time
        if values is None:
            self.state.on_timer(context)
            if time in context._timers:
                raise ValueError("a timer that sets another one must choose a later time")
        else:
            for field, value in zip(self.processor.arguments, values, strict=True):
                if value is UNREADABLE:
                    raise ValueError(f"{field.name} has a value that Python cannot hold")
                if value is None and not field.takes_null:
                    raise ValueError(f"{field.name} is NULL, and its type is not optional")
            self.state.process(context, *detached(values))
        if context._clears:
            self.state, context._clears = plugin.new(self.processor.code), False
        rows, context.rows = context.rows, []
        return [(time, row) for row in rows]


def detached(values: Sequence[Any]) -> Sequence[Any]:
    """A list that is also in the state may change with the next row."""
    return [value if value.__hash__ else copy.deepcopy(value) for value in values]
