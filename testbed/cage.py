"""A limit on memory or processor time as a container has it, and a node within one."""

import contextlib
import itertools
import os
import re
from collections.abc import Iterator
from pathlib import Path

from testbed.cluster import Member
from testbed.node import free_port

numbers = itertools.count()


class Cage:
    """A control group below this process's own. Raises OSError if none can be made."""

    def __init__(self, megabytes: int = 0, cores: float = 0) -> None:
        """It has one of the two limits."""
        kind = "cpu" if cores else "memory"
        groups = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
        self.parent = Path("/sys/fs/cgroup" + (f"/{kind}{groups[kind]}" if kind in groups else groups[""]))
        self.path = self.parent / f"dataprism-{os.getpid()}-{next(numbers)}"
        self.path.mkdir()
        try:
            first_version = "cpu.cfs_quota_us" if cores else "memory.limit_in_bytes"
            with open(self.path / (first_version if kind in groups else f"{kind}.max"), "r+") as limit:
                limit.write(str(int(cores * 100_000) or megabytes << 20))
        except OSError:
            self.close()
            raise

    def add(self, pid: int) -> None:
        (self.path / "cgroup.procs").write_text(str(pid))

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Processes that start meanwhile stay in it."""
        self.add(os.getpid())
        try:
            yield
        finally:
            (self.parent / "cgroup.procs").write_text(str(os.getpid()))

    def close(self) -> None:
        # A process that is just ending keeps it.
        with contextlib.suppress(OSError):
            self.path.rmdir()


class Caged(Member):
    """Without control groups, `cage` is None, and the node gets the --memory that it would have chosen in one."""

    def __init__(self, folder: Path, name: str, megabytes: int, is_alone: bool = True) -> None:
        super().__init__(str(folder), name, free_port(), None if is_alone else f"127.0.0.1:{free_port()}")
        self.workers = 2
        self.cage: Cage | None = None
        try:
            self.cage = Cage(megabytes)
        except OSError:
            self.environment["DATAPRISM_MEMORY"] = f"{megabytes * 4 // 5}MB"

    def start(self, join: str | None = None, wait: float = 0) -> "Caged":
        with self.cage.entered() if self.cage else contextlib.nullcontext():
            super().start(join, wait)
        return self

    @property
    def is_up(self) -> bool:
        return bool(self.process) and self.process.poll() is None

    @property
    def megabytes(self) -> int:
        """Of memory that the kernel cannot take back."""
        with contextlib.suppress(OSError):
            if found := re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{self.pid}/status").read_text()):
                return int(found[1]) >> 10
        return 0

    def close(self) -> None:
        if self.is_up:
            self.kill()
        if self.cage:
            self.cage.close()
