"""Dataprism as its users run it: `dataprism dev` on a new data directory."""

import http.client
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from decimal import Decimal
from pathlib import Path
from typing import Any, NoReturn, Self

from .common import WORKERS, Row, Sample, cpu_seconds, free_port, peak_mb

PATIENCE_SECONDS = 900


class Server:
    """`with Server(program, sql) as server`. `core` is the only one that it may use."""

    def __init__(self, program: str, sql: str, flags: Sequence[str] = (), core: int | None = None) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="dataprism-bench-"))
        self.port = free_port()
        self.connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_SECONDS)
        (self.folder / "job.sql").write_text(sql, encoding="utf-8")
        self.command = [*([] if core is None else ["taskset", "-c", str(core)]), program, "dev", str(self.folder / "job.sql"),
                        "--data", str(self.folder / "data"), "--http", f"127.0.0.1:{self.port}", "--workers", str(WORKERS), *flags]

    def __enter__(self) -> Self:
        self.started = time.monotonic()
        with open(self.folder / "log", "wb") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            while "ready: " not in self.log():
                self.pause(0.01)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.connection.close()
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.folder, ignore_errors=True)

    def log(self) -> str:
        return (self.folder / "log").read_text(encoding="utf-8", errors="replace")

    def fail(self, message: str) -> NoReturn:
        sys.exit(f"bench: {message}\n{self.log()[-2000:]}")

    def pause(self, seconds: float) -> None:
        if self.process.poll() is not None:
            self.fail(f"dataprism ended with {self.process.returncode}")
        if time.monotonic() - self.started > PATIENCE_SECONDS:
            self.fail(f"dataprism is not done after {PATIENCE_SECONDS} s")
        time.sleep(seconds)

    def cpu(self) -> float:
        return cpu_seconds(self.process.pid)

    def request(self, method: str, path: str, body: str | None = None, kind: str = "application/sql") -> bytes:
        self.connection.request(method, path, body and body.encode(), {"Content-Type": kind} if body else {})
        answer = self.connection.getresponse()
        text = answer.read()
        if answer.status // 100 != 2:
            self.fail(f"{method} {path}: {answer.status} {text[:500]!r}")
        return text

    def push(self, table: str, records: str) -> str:
        """Returns the token, when the records are durable."""
        return json.loads(self.request("POST", f"/topics/{table}/records", records, "application/x-ndjson"))["token"]

    def sql(self, text: str, after: str = "") -> list[Row]:
        decode = json.JSONDecoder(parse_float=Decimal).decode
        lines = self.request("POST", f"/sql?after={after}" if after else "/sql", text).decode().split("\n")
        return [tuple(decode(line).values()) for line in lines if line]

    def status(self) -> dict[str, Any]:
        return json.loads(self.request("GET", "/status"))

    def wait_for(self, records: int) -> list[tuple[int, int]]:
        """Waits until all views have so many records of the sources. Returns the sinks' totals."""
        while True:
            status = self.status()
            sources, views = status["sources"].values(), status["views"].values()
            for part in [*sources, *views]:
                if part.get("failure"):
                    self.fail(part["failure"])
            for connector in status["connectors"].values():
                if connector.get("lastError"):
                    self.fail(connector["lastError"])
            # The frontier has the offsets that queries see.
            served = sum(int(partition.rsplit(".", 1)[1]) for partition in status["frontier"].split("~")[1:])
            read = min(served, sum(source["counters"]["read"] for source in sources))
            if read >= records and not any(source["lag"] for source in sources) and all(view["isActive"] for view in views):
                for source in sources:
                    if any(source["counters"][reason] for reason in ("late", "skewed", "malformed")):
                        first = self.sql(f'SELECT * FROM "{source["topic"]}.dead" LIMIT 1')
                        self.fail(f"records were refused, such as {first}")
                # In one status, the sinks' totals may be older than the sources' counters.
                return [(sink["rows"], sink["checksum"]) for _, sink in sorted(self.status()["sinks"].items())]
            # Each question costs the server CPU time, so ask seldom while the end is far.
            left = (time.monotonic() - self.started) * (records - read) / read if read else 0
            self.pause(min(max(left / 3, 0.03), 0.5))

    def stop(self) -> float:
        """Asks the server to stop, and waits for that. Returns the CPU seconds of its whole life."""
        self.connection.close()
        os.kill(self.process.pid, signal.SIGTERM)
        _, status, usage = os.wait4(self.process.pid, 0)
        self.process.returncode = os.waitstatus_to_exitcode(status)
        if self.process.returncode != 0:
            self.fail(f"dataprism ended with {self.process.returncode}")
        return usage.ru_utime + usage.ru_stime


def run(program: str, sql: str, records: int, *, has_snapshots: bool, has_rows: bool, core: int | None = None) -> Sample:
    """The whole process counts, with the snapshot when it stops. Only the fetching of the rows does not."""
    with Server(program, sql, [] if has_snapshots else ["--snapshots", "none"], core) as server:
        sinks = server.wait_for(records)
        seconds, before, peak = time.monotonic() - server.started, server.cpu(), peak_mb(server.process.pid)
        rows = server.sql("SELECT * FROM result") if has_rows else None
        fetching = server.cpu() - before
        cpu = server.stop() - fetching
        files = [path for path in (server.folder / "data/log").rglob("*") if "/log.sqlite" in str(path)]
        return Sample(seconds, cpu, peak, rows, sinks, sum(path.stat().st_size for path in files) / 2**20)
