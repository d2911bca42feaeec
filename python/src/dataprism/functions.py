"""Decorators that make Python code callable from SQL. Put the file into the folder of `--plugins`.

They return what they decorate, so tests can call it as before. Types come from the annotations.
"""

from collections.abc import Callable
from copy import deepcopy
from datetime import datetime, timedelta, timezone
from typing import Annotated, Any, Generic, NamedTuple, TypeAlias, TypeVar, overload

__all__ = ["Context", "Json", "aggregate", "function", "processor", "recorded", "table_function"]

Json: TypeAlias = Annotated[Any, "jsonb"]
"""Any value of SQL's type jsonb."""

Code = TypeVar("Code", bound=Callable[..., Any])
Row = TypeVar("Row")

EPOCH: datetime = datetime(1970, 1, 1, tzinfo=timezone.utc)
MICROSECOND: timedelta = timedelta(microseconds=1)


class Declaration(NamedTuple):
    """What a decorator was told."""

    kind: str
    code: Callable[..., Any]
    name: str | None
    version: int
    timeout: float | None


declarations: list[Declaration] = []


class Decorator:
    """Use it bare, or with options: `@function(version=2)`.

    name: what SQL calls it. By default its own name, in snake case.
    version: raise it whenever a result or a state may differ. Views stay with their version until they are released anew.
    timeout: seconds for one row, or for one call with arrays. By default, the node's `--python-timeout`.
    """

    def __init__(self, kind: str) -> None:
        self._kind: str = kind

    @overload
    def __call__(self, code: Code, /) -> Code: ...

    @overload
    def __call__(self, /, *, name: str | None = None, version: int = 1, timeout: float | None = None) -> Callable[[Code], Code]: ...

    def __call__(self, code: Code | None = None, /, *, name: str | None = None, version: int = 1,
                 timeout: float | None = None) -> Code | Callable[[Code], Code]:
        def declare(decorated: Code) -> Code:
            declarations.append(Declaration(self._kind, decorated, name, version, timeout))
            return decorated

        if code is not None and not callable(code):
            raise TypeError(f"options need their names, as in (name={code!r})")
        if type(version) is not int or not 0 < version < 2**31:
            raise ValueError(f"the version is {version!r}, and must be a whole number from 1 on")
        if timeout is not None and not 0 < timeout <= 86_400:
            raise ValueError(f"the timeout is {timeout!r}, and must be some seconds, up to a day")
        return declare if code is None else declare(code)


function: Decorator = Decorator("scalar")
"""A pure function of single values, or of pyarrow arrays."""

table_function: Decorator = Decorator("table")
"""A pure function that yields rows: named tuples, dataclasses or single values."""

aggregate: Decorator = Decorator("aggregate")
"""A function of lists with a group's values. Or a class with `add`, `result` and perhaps `remove`."""

processor: Decorator = Decorator("processor")
"""A class with `process(self, context, …)` and perhaps `on_timer(self, context)`. Each key has one instance as its state."""

recorded: Decorator = Decorator("recorded")
"""A function that is not pure, such as a model. `CREATE FUNCTION … RECORDED` makes it callable. It may be `async`."""


class Context(Generic[Row]):
    """The time, the timers and the output of a processor's key. A test can make one, and look at `rows` and `timers`."""

    def __init__(self, time: datetime = EPOCH) -> None:
        self.rows: list[Row] = []
        self._now: int = (time - EPOCH) // MICROSECOND
        self._timers: set[int] = set()
        self._clears: bool = False
        self._copy: Callable[[Row], Any] = deepcopy

    @property
    def time(self) -> datetime:
        """The event time of the row, or the time that the timer was set for."""
        return EPOCH + self._now * MICROSECOND

    @property
    def timers(self) -> list[datetime]:
        """The earliest is first."""
        return [EPOCH + time * MICROSECOND for time in sorted(self._timers)]

    def emit(self, row: Row) -> None:
        """Gives a row. SQL sees it with the key and the time in front."""
        self.rows.append(self._copy(row))

    def set_timer(self, when: datetime | timedelta) -> None:
        """Sets a timer at an event time, or so long from now. A time in the past counts as the present one."""
        time = self.time + when if isinstance(when, timedelta) else when
        self._timers.add(max((time - EPOCH) // MICROSECOND, self._now))

    def cancel_timer(self, time: datetime) -> None:
        """Removes the key's timer for this time, if it has one."""
        self._timers.discard((time - EPOCH) // MICROSECOND)

    def cancel_timers(self) -> None:
        """Removes all timers of the key."""
        self._timers.clear()

    def clear_state(self) -> None:
        """The key gets a new instance after this call. Without timers, it then takes no memory."""
        self._clears = True
