"""Finds and ends the processes below this one."""

import contextlib
import ctypes
import os
import signal
import time
from pathlib import Path

PR_SET_CHILD_SUBREAPER = 36


def adopt_orphans() -> None:
    """From now on, a process whose parent ends stays below this one. A session of its own does not hide it."""
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "orphans cannot be adopted")


def parents() -> dict[int, int]:
    found = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError, IndexError):
            found[int(name)] = int(Path("/proc", name, "stat").read_bytes().rsplit(b")", 1)[1].split()[1])
    return found


def children() -> set[int]:
    return {pid for pid, parent in parents().items() if parent == os.getpid()}


def descendants() -> list[int]:
    """Parents come before their children."""
    known, found = parents(), [os.getpid()]
    for pid in found:
        found += [child for child, parent in known.items() if parent == pid]
    return found[1:]


def describe(pid: int) -> str:
    try:
        return f"{pid} " + Path(f"/proc/{pid}/cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace")[:200]
    except OSError:
        return f"{pid} has ended"


def bury(pids: set[int]) -> None:
    """Collects those of these children that have ended."""
    for pid in pids:
        with contextlib.suppress(ChildProcessError):
            os.waitpid(pid, os.WNOHANG)


def end_all() -> None:
    end = time.monotonic() + 60
    while found := descendants():
        if time.monotonic() > end:
            raise RuntimeError(f"SIGKILL does not end {', '.join(map(describe, found))}")
        for pid in found:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        time.sleep(0.02)
        bury(children())
