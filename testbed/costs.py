"""What steps cost on running nodes, and a table of ratios. For `chaos/age` and `bench/size.py`."""

import time
from collections.abc import Callable, Iterable
from typing import NamedTuple

from testbed.node import Node


class Cost(NamedTuple):
    """In milliseconds."""

    wall: float
    cpu: float


class Line(NamedTuple):
    """One figure of two clusters."""

    name: str
    base: float
    other: float
    goal: float | None = None

    @property
    def ratio(self) -> float:
        return self.other / self.base

    @property
    def is_missed(self) -> bool:
        return self.goal is not None and self.ratio > self.goal


def cpu(nodes: Iterable[Node]) -> float:
    """The milliseconds that these processes have used, by the clocks that clock_getcpuclockid(3) names."""
    return sum(time.clock_gettime(~node.process.pid << 3 | 2) for node in nodes) * 1000


def cost(nodes: list[Node], step: Callable[[], object]) -> Cost:
    used, began = cpu(nodes), time.monotonic()
    step()
    return Cost((time.monotonic() - began) * 1000, cpu(nodes) - used)


def show(lines: list[Line], base: str, other: str) -> None:
    width = max(40, *(len(line.name) for line in lines))
    print(f"\n{'':<{width}}{base:>16}{other:>16}{'ratio':>8}{'at most':>9}")
    for line in lines:
        figures = "".join(f"{value:>16,.{0 if value >= 100 or isinstance(value, int) else 2}f}" for value in (line.base, line.other))
        print(f"{line.name:<{width}}{figures}{line.ratio:>8.2f}{line.goal or '':>9}{'  MISSED' if line.is_missed else ''}".rstrip(), flush=True)
