"""A PostgreSQL server on loopback, with its default settings: each commit is durable."""

import os
import pwd
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from testbed.postgres_programs import PROGRAMS, VERSION

from .common import free_port, measured

NAME = f"PostgreSQL {VERSION}"


class Postgres:
    """`with Postgres() as server`."""

    def __init__(self, settings: Sequence[str] = ()) -> None:
        self.settings = settings
        self.folder = Path(tempfile.mkdtemp(prefix="postgres-"))
        self.port = free_port()
        self.process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        if self.process:
            self.process.send_signal(signal.SIGINT)
            self.process.wait()
        shutil.rmtree(self.folder, ignore_errors=True)

    def start(self) -> None:
        user, data = [], self.folder / "data"
        if os.geteuid() == 0:  # PostgreSQL does not run as root
            owner = pwd.getpwnam("postgres")
            os.chown(self.folder, owner.pw_uid, owner.pw_gid)
            user = ["setpriv", f"--reuid={owner.pw_uid}", f"--regid={owner.pw_gid}", "--clear-groups"]
        subprocess.run([*user, PROGRAMS / "initdb", "-D", data, "-U", "postgres", "--auth=trust", "--locale=C.UTF-8"],
                       check=True, cwd="/", stdout=subprocess.DEVNULL)
        with open(self.folder / "log", "wb") as log:
            self.process = subprocess.Popen(
                [*user, PROGRAMS / "postgres", "-D", data, "-h", "127.0.0.1", "-p", str(self.port), "-k", self.folder, *self.settings],
                cwd="/", stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        while subprocess.run(self.client("pg_isready", "-q")).returncode:
            if self.process.poll() is not None:
                sys.exit(f"bench: PostgreSQL has ended:\n{(self.folder / 'log').read_text(encoding='utf-8')}")
            time.sleep(0.05)

    def client(self, program: str, *arguments: str) -> list[str]:
        return [str(PROGRAMS / program), "-h", "127.0.0.1", "-p", str(self.port), "-U", "postgres", *arguments,
                "postgres" if program == "pgbench" else "--dbname=postgres"]

    def sql(self, text: str) -> list[list[str]]:
        out, *_ = measured(self.client("psql", "-X", "-q", "-t", "-A", "-c", text))
        return [line.split("|") for line in out.splitlines()]

    def cpu(self) -> float:
        """The CPU seconds of the server's processes, also of those that have ended."""
        # A process that ends while they are counted would be missed.
        time.sleep(0.3)
        seconds = 0.0
        for path in Path("/proc").glob("[0-9]*/stat"):
            try:
                fields = path.read_text(encoding="utf-8", errors="replace").rsplit(")", 1)[1].split()
                if self.process.pid in (pid := int(path.parent.name), int(fields[1])):
                    # A living process has an exact clock. Those that have ended count in their parent's ticks.
                    seconds += time.clock_gettime(~pid << 3 | 2) + sum(map(int, fields[13:15])) / os.sysconf("SC_CLK_TCK")
            except OSError:
                continue  # it has ended
        return seconds
