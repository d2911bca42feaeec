"""However a demo ends, it leaves no process behind."""

import contextlib
import signal
from collections.abc import Iterator

from testbed import processes

# Under nohup, SIGHUP stays ignored.
SIGNALS = [signal.SIGINT, signal.SIGTERM, signal.SIGQUIT] + ([] if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN else [signal.SIGHUP])


def ignore_signals() -> None:
    for number in SIGNALS:
        # With SIG_IGN, Python would complain of a signal that has arrived already.
        signal.signal(number, lambda *_: None)


def interrupt(*_: object) -> None:
    ignore_signals()
    raise KeyboardInterrupt


@contextlib.contextmanager
def ending() -> Iterator[None]:
    """The first signal leaves the block quietly, and later ones do nothing. Processes that still run after it are killed."""
    processes.adopt_orphans()
    for number in SIGNALS:
        signal.signal(number, interrupt)
    try:
        with contextlib.suppress(KeyboardInterrupt):
            yield
    finally:
        ignore_signals()
        processes.end_all()
