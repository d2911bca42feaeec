"""A plugin of pytest that lets a long run go on where it was cut off.

With --resume, each test's outcome is appended to a file that belongs to the present sources. The next run leaves out the tests that
have passed or were skipped, and ends with a report of all runs together.
"""

import hashlib
import json
import os
import subprocess
from collections import Counter
from pathlib import Path

import pytest

# Those of earlier runs that need not run again.
DONE = pytest.StashKey[list[str]]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--resume", action="store_true", help="leave out what has passed with these sources")


def git(folder: Path, *arguments: str) -> bytes:
    return subprocess.run(["git", *arguments], cwd=folder, stdout=subprocess.PIPE, check=True).stdout


def place(folder: Path) -> Path:
    """The file for this commit, these changes to it, and this build."""
    root = Path(git(folder, "rev-parse", "--show-toplevel").decode().strip())
    digest = hashlib.sha256(git(root, "diff", "--binary", "HEAD") + os.environ.get("DATAPRISM", "").encode())
    for name in git(root, "ls-files", "-z", "--others", "--exclude-standard").split(b"\0")[:-1]:
        path = root / os.fsdecode(name)
        digest.update(name + (path.read_bytes() if path.is_file() else b""))
    commit = git(root, "rev-parse", "--short", "HEAD").decode().strip()
    return root / ".build" / "test-runs" / f"{commit}-{digest.hexdigest()[:8]}.ndjson"


def pytest_configure(config: pytest.Config) -> None:
    if hasattr(config, "workerinput"):
        config.stash[DONE] = config.workerinput["done"]
    elif config.getoption("resume"):
        journal = Journal(place(config.rootpath))
        config.stash[DONE] = [name for name, entry in journal.entries.items() if entry["outcome"] != "failed"]
        config.pluginmanager.register(journal)


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: object) -> None:
    node.workerinput["done"] = node.config.stash.get(DONE, [])


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    done = set(config.stash.get(DONE, []))
    items[:] = [item for item in items if item.nodeid not in done]


class Journal:
    def __init__(self, path: Path) -> None:
        self.path = path
        path.parent.mkdir(parents=True, exist_ok=True)
        # A run that was killed may have left half a line.
        lines = path.read_text().split("\n")[:-1] if path.exists() else []
        path.write_text("".join(line + "\n" for line in lines))
        self.entries: dict[str, dict] = {}
        for line in lines:
            self.note(json.loads(line))
        self.running: dict[str, dict] = {}
        self.is_whole = False

    def note(self, entry: dict) -> None:
        before = self.entries.get(entry["test"], {})
        self.entries[entry["test"]] = entry | {"failures": before.get("failures", 0) + (entry["outcome"] == "failed")}

    def pytest_report_header(self) -> str:
        return f"{len(self.entries)} tests have run with these sources before; delete {self.path} to begin anew"

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        entry = self.running.setdefault(report.nodeid, {"test": report.nodeid, "outcome": "passed"})
        if report.failed:
            entry["outcome"] = "failed"
        elif report.skipped:
            entry |= {"outcome": "skipped", "reason": report.longrepr[2]}
        if report.when not in ("setup", "call"):
            self.note(self.running.pop(report.nodeid))
            with open(self.path, "a") as file:
                file.write(json.dumps(entry) + "\n")

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and self.entries:
            session.exitstatus = pytest.ExitCode.OK
        self.is_whole = session.exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED) and not (session.shouldfail or session.shouldstop)

    def pytest_unconfigure(self) -> None:
        print(f"\nAll runs of {self.path.stem}:")
        for name, entry in sorted(self.entries.items()):
            if entry["outcome"] != "passed":
                print(f"  {entry['outcome']}: {name}", entry.get("reason", ""))
            elif entry["failures"]:
                print(f"  passed, but had failed before: {name}")
        if not self.is_whole:
            print("This run was cut off. The same command goes on from here.")
        counts = Counter(entry["outcome"] for entry in self.entries.values())
        print(f"{counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped")
