"""How tests wait, and how long searches go on."""

import argparse
import itertools
import math
import os
import time
from collections.abc import Iterator

# Only a failure takes this long, so it can be far more than the slowest machine needs. TEST_PATIENCE shortens it while you look for one.
PATIENCE_SECONDS = int(os.environ.get("TEST_PATIENCE", "120"))


def polls(seconds: float = PATIENCE_SECONDS, pause: float = 0.02) -> Iterator[None]:
    """Yields for each look: first at once, and last when the time is over.

    Each look costs the node CPU. So the pause grows to a quarter of the time so far, up to half a second.
    """
    began, waited = time.monotonic(), 0.0
    yield
    while waited < seconds:
        time.sleep(max(pause, min((time.monotonic() - began) / 4, 0.5)))
        waited = time.monotonic() - began
        yield


def minutes(text: str) -> float:
    if not 0 < float(text) < math.inf:
        raise argparse.ArgumentTypeError(f"must be a number above 0, not {text}")
    return float(text)


def add_minutes(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--minutes", type=minutes, help="search for so long, in place of a fixed number of rounds. The last round runs to its end")


def rounds(count: int, minutes: float | None, first: int = 0) -> Iterator[int]:
    """Yields `count` numbers from `first` on. With `minutes`, it yields one, and then more until the time is over."""
    if minutes is None:
        yield from range(first, first + count)
        return
    end = time.monotonic() + 60 * minutes
    for number in itertools.count(first):
        yield number
        if time.monotonic() >= end:
            return
