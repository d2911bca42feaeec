"""A plugin of pytest that lets tests with real processes share a machine: order, limits, cleaning up, times."""

import contextlib
import fcntl
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import NoReturn

import pytest

from testbed import node, processes

PRODUCTS = ["dataprismPackageTests", "Simulate", "TransportPeer", "LogStress"]
BUILD_SECONDS_MAX = 3600
PORTS_OF_A_WORKER = 1000
# The build gets the environment of the run, not that of a test: another one could make it begin anew.
BUILD_ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
# What all workers of a run share: locks, and the outcome of the build.
SHARED = pytest.StashKey[Path]()
FOLDER = pytest.StashKey[Path]()
HAS_FAILED = pytest.StashKey[bool]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--built", action="store_true", help="the Swift tests and their programs are built already")
    parser.addoption("--budget", type=int, help="the minutes that a whole tier may take on two cores. A run that takes longer says so, and still passes")


def pytest_configure(config: pytest.Config) -> None:
    processes.adopt_orphans()
    if hasattr(config, "workerinput"):
        config.stash[SHARED] = Path(config.workerinput["shared"])
        return
    config.stash[SHARED] = Path(tempfile.mkdtemp(prefix="dataprism-run-"))
    config.pluginmanager.register(Report(config))
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, interrupt)


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: object) -> None:
    node.workerinput["shared"] = str(node.config.stash[SHARED])


def pytest_unconfigure(config: pytest.Config) -> None:
    processes.end_all()
    if not hasattr(config, "workerinput"):
        shared = config.stash[SHARED]
        for link in shared.glob("folder-*"):
            shutil.rmtree(link.readlink(), ignore_errors=True)
        shutil.rmtree(shared)


def interrupt(*_: object) -> NoReturn:
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    processes.end_all()
    raise KeyboardInterrupt


# When tests run


def seconds(item: pytest.Item) -> float:
    """The mark of a parameter counts before that of its function."""
    marks = [*(item.callspec.marks if hasattr(item, "callspec") else []), *item.iter_markers()]
    return next((mark.args[0] for mark in marks if mark.name == "seconds"), 10)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    items.sort(key=lambda item: -seconds(item))
    # At first, xdist gives each worker two tests in a row. The longest must go to different workers.
    workers = getattr(config, "workerinput", {}).get("workercount", 1)
    if len(items) >= 2 * workers:
        items[:2 * workers] = [items[place] for first in range(workers) for place in (first, 2 * workers - 1 - first)]


@contextlib.contextmanager
def locked(config: pytest.Config, name: str) -> Iterator[None]:
    with open(config.stash[SHARED] / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@contextlib.contextmanager
def time_limit(what: str, limit: int) -> Iterator[None]:
    def fail(*_: object) -> NoReturn:
        running = "".join(f"\n  {processes.describe(pid)}" for pid in processes.descendants())
        processes.end_all()
        pytest.fail(f"{what} did not end within {limit} s. Its processes were:{running}")

    signal.signal(signal.SIGALRM, fail)
    signal.alarm(limit)
    try:
        yield
    finally:
        signal.alarm(0)


def build(config: pytest.Config) -> None:
    """Builds the Swift tests and their programs, once in a run."""
    outcome = config.stash[SHARED] / "build"
    with locked(config, "build"):
        if not outcome.exists():
            outcome.write_text("failed")
            with time_limit("the build", BUILD_SECONDS_MAX):
                subprocess.run(["scripts/build", "--quick", *PRODUCTS], cwd=node.ROOT, env=BUILD_ENVIRONMENT, stdin=subprocess.DEVNULL, check=True)
            outcome.write_text("done")
        if outcome.read_text() != "done":
            pytest.fail("the build of the Swift tests has failed", pytrace=False)


# What each test has for itself


@pytest.fixture(scope="session", autouse=True)
def ports() -> Iterator[None]:
    """Claims a range of ports for this worker, by the name of a socket. So two runs on a machine do not meet, either."""
    for first in range(node.PORTS.start, node.PORTS.stop, PORTS_OF_A_WORKER):
        with socket.socket(socket.AF_UNIX) as claim:
            try:
                claim.bind(f"\0dataprism-test-ports-{first}")
            except OSError:
                continue
            os.environ["TEST_PORTS"] = f"{first}-{first + PORTS_OF_A_WORKER}"
            yield
            return
    pytest.fail("other workers have all ranges of ports; use fewer with -n")


@pytest.fixture
def turn(request: pytest.FixtureRequest) -> Iterator[None]:
    """Waits until the test may run. That counts neither for its time nor for its limit."""
    item, config = request.node, request.config
    if item.get_closest_marker("built") and not config.getoption("built"):
        build(config)
    with contextlib.ExitStack() as locks:
        for name in sorted(mark.args[0] for mark in item.iter_markers("holds")):
            locks.enter_context(locked(config, name))
        yield


@pytest.fixture(autouse=True)
def folder(request: pytest.FixtureRequest, turn: None, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """An empty folder, which is also $TMPDIR. It stays if the test fails. No process of the test stays."""
    path = Path(tempfile.mkdtemp(prefix="dataprism-test-"))
    # By this, an interrupted run finds the folder.
    link = request.config.stash[SHARED] / f"folder-{path.name}"
    link.symlink_to(path)
    monkeypatch.setenv("TMPDIR", str(path))
    monkeypatch.setenv("SWIFT_BACKTRACE", "enable=no")
    node.given_ports.clear()
    began, used = time.monotonic(), sum(os.times()[:4])
    request.node.stash[FOLDER] = path
    yield path
    processes.end_all()
    request.node.user_properties.append(("times", (time.monotonic() - began, sum(os.times()[:4]) - used)))
    if not request.node.stash.get(HAS_FAILED, False):
        shutil.rmtree(path)
    link.unlink()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    with time_limit(item.name, max(600, int(10 * seconds(item)))):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed and report.when != "teardown" and FOLDER in item.stash:
        item.stash[HAS_FAILED] = True
        logs = [path for pattern in ("*.log", "*/*.log") for path in sorted(item.stash[FOLDER].glob(pattern))]
        for path in logs[:6]:
            report.sections.append((f"the end of {path}", path.read_bytes()[-2000:].decode(errors="replace")))
        report.sections.append(("its files are kept", str(item.stash[FOLDER])))
    return report


# What the run prints


class Report:
    """A line for each test that ends, and the dearest ones in the end."""

    def __init__(self, config: pytest.Config) -> None:
        self.config = config
        self.began = time.monotonic()
        self.outcomes: dict[str, str] = {}
        self.times: dict[str, tuple[float, float]] = {}

    def write(self, line: str) -> None:
        terminal = self.config.pluginmanager.get_plugin("terminalreporter")
        terminal.write_line(line)
        terminal.flush()

    def timed(self, name: str) -> str:
        wall, processor = self.times.get(name, (0, 0))
        return f"{wall:6.1f} s {processor:6.1f} s of CPU  {name}"

    @pytest.hookimpl(wrapper=True)
    def pytest_report_teststatus(self) -> Generator[None, tuple[str, str, str], tuple[str, str, str]]:
        """No dots and letters between the lines."""
        category, _, word = yield
        return category, "", word

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        self.outcomes[nodeid] = "passed"

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        name = report.nodeid
        if not report.passed:
            self.outcomes[name] = "FAILED" if report.failed else "skipped"
        if report.when not in ("setup", "call"):
            self.times[name] = dict(report.user_properties).get("times", (0, 0))
            self.write(f"{self.outcomes.pop(name):8}{self.timed(name)}")

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for name in self.outcomes:
            self.write(f"interrupted: {name}")
        if self.times:
            total = sum(processor for _, processor in self.times.values())
            terminalreporter.section(f"the ten dearest; all took {total:.0f} s of CPU")
            for name in sorted(self.times, key=lambda name: -self.times[name][1])[:10]:
                self.write(self.timed(name))
        if budget := self.config.getoption("budget"):
            minutes = (time.monotonic() - self.began) / 60
            self.write(f"The tests took {minutes:.1f} minutes, {'MORE than' if minutes > budget else 'within'} their budget of {budget}.")
