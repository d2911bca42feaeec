"""What the jobs share: their options, their data, measuring processes, and printing tables."""

import os
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

BENCH = Path(__file__).resolve().parent.parent
ROOT = BENCH.parent
PEERS = BENCH / "peers"
TOOLS = ROOT / ".build-peers"
WORKERS = 2
FILES = 2
# Below the ports of outgoing connections. BENCH_PORTS=FIRST-LAST gives others.
PORTS = os.environ.get("BENCH_PORTS", "10000-31999")

Row = Sequence[Any]


@dataclass
class Goal:
    """A measured ratio, beside what it must reach and what it aims at."""

    name: str
    ratio: float
    must: float | None = None
    aim: float | None = None
    is_cost: bool = False

    def cells(self) -> list[str]:
        if self.must is None:
            return [self.name, f"{self.ratio:.2f}", "-", "-", ""]
        is_met = self.ratio <= self.must if self.is_cost else self.ratio >= self.must
        return [self.name, f"{self.ratio:.2f}", f"{'≤' if self.is_cost else '≥'} {self.must:g}", f"{self.aim:g}" if self.aim else "-",
                "met" if is_met else "MISSED"]


@dataclass
class Session:
    """The options of one call of bench/run, and what it has found so far."""

    program: str
    scale: float = 1.0
    runs: int | None = None
    has_peers: bool = False
    # Flink's runs of a job that do not count, besides the one that gives its rows.
    warm_ups: int = 1
    # Another build, which takes the place of the peers.
    other: str | None = None
    results: list[dict[str, Any]] = field(default_factory=list)
    goals: list[Goal] = field(default_factory=list)
    differences: list[str] = field(default_factory=list)

    def scaled(self, count: int) -> int:
        return max(FILES, round(count * self.scale))

    def differ(self, message: str) -> None:
        self.differences.append(message)
        print(f"DIFFERENT: {message}", flush=True)

    def judge(self, title: str, goals: list[Goal]) -> None:
        if not goals:
            return
        self.goals += goals
        self.results += [{"suite": "goals", **vars(goal)} for goal in goals]
        goal_table(title, goals)


@dataclass
class Sample:
    """One run of a job on one engine."""

    seconds: float
    cpu: float
    peak_mb: float
    rows: list[Row] | None = None
    # Dataprism's sinks: the number of rows and the checksum of each.
    sinks: list[tuple[int, int]] = field(default_factory=list)
    # Of Dataprism: the size of the log in the end.
    log_mb: float = 0


def binary(name: str = "dataprism") -> str:
    """A program of the release build. $DATAPRISM names the dataprism of another build."""
    program = Path(os.environ.get("DATAPRISM") or ROOT / ".build" / "release" / "dataprism").absolute()
    return str(program if name == "dataprism" else program.with_name(name))


def measured(command: list[str]) -> tuple[str, float, float, float]:
    """Runs one process to its end; returns (its stdout, wall s, CPU s, peak MB)."""
    with tempfile.TemporaryFile() as errors:
        started = time.monotonic()
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors)
        out = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
        wall = time.monotonic() - started
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode != 0:
            errors.seek(0)
            sys.exit(f"bench: {command[0]} ended with {process.returncode}:\n{errors.read().decode(errors='replace')[-2000:]}")
    return out.decode(), wall, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024


def cpu_seconds(pid: int) -> float:
    """User and system time of a running process, to the nanosecond. The number is that of clock_getcpuclockid."""
    return time.clock_gettime(~pid << 3 | 2)


def peak_mb(pid: int) -> float:
    lines = Path(f"/proc/{pid}/status").read_text(encoding="utf-8").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmHWM:")) / 1024


given_ports: set[int] = set()


def free_port() -> int:
    first, last = map(int, PORTS.split("-"))
    count = last - first + 1
    for step in range(count):
        # Processes begin at different places, so that two of them rarely want the same port.
        port = first + (os.getpid() * 97 + step) % count
        if port in given_ports:
            continue
        given_ports.add(port)
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        return port
    sys.exit(f"bench: no port of {PORTS} is free")


def installed(package: str, *options: str) -> Path:
    """Installs a package of PyPI once; returns the folder of the environment's programs."""
    programs, mark = TOOLS / "bin", TOOLS / f"{package}.done"
    if not mark.exists():
        print(f"installing {package} from PyPI …", file=sys.stderr, flush=True)
        if not (programs / "pip").exists():
            subprocess.run([sys.executable, "-m", "venv", TOOLS], check=True)
        subprocess.run([programs / "python", "-m", "pip", "install", "-q", "--disable-pip-version-check", *options, package],
                       check=True, stdout=sys.stderr)
        mark.touch()
    return programs


def compiled(source: Path, *libraries: str) -> str:
    program = TOOLS / "programs" / source.stem
    program.parent.mkdir(parents=True, exist_ok=True)
    subprocess.run(["cc", "-O3", "-march=native", "-o", program, source, *libraries], check=True)
    return str(program)


def dataset(name: str, make: Callable[[Path], object]) -> Path:
    """A folder of bench/data, which `make` fills once."""
    folder = BENCH / "data" / name
    if not (folder / "done").exists():
        print(f"making {folder} …", file=sys.stderr, flush=True)
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        make(folder)
        (folder / "done").touch()
    return folder


def generated(kind: str, records: int, *variant: str) -> Path:
    """The folder with the records of bench/peers/records/KIND.c."""
    return dataset("-".join([kind, *variant, str(records)]), lambda folder: subprocess.run(
        [compiled(PEERS / "records" / f"{kind}.c"), folder, str(records), str(FILES), *variant], check=True))


def spread(ratios: list[float]) -> str:
    return f"{statistics.median(ratios):.2f}" + (f" ({ratios[0]:.2f} to {ratios[-1]:.2f})" if len(ratios) > 1 else "")


def table(title: str, header: Row, rows: list[Row]) -> None:
    widths = [max(len(str(row[column])) for row in [header, *rows]) for column in range(len(header))]
    print(f"\n{title}")
    for row in [header, ["-" * width for width in widths], *rows]:
        cells = [str(cell).ljust(width) if column == 0 else str(cell).rjust(width)
                 for column, (cell, width) in enumerate(zip(row, widths))]
        print("  ".join(cells).rstrip())
    sys.stdout.flush()


def goal_table(title: str, goals: list[Goal]) -> None:
    table(title, ["ratio", "measured", "must", "aim", ""], [goal.cells() for goal in goals])
