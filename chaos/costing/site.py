"""One node with the tables at one size, and what changes cost there."""

import re
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from testbed.costs import cpu
from testbed.node import Node, Refused

from . import data
from .grammar import View

SNAPSHOT = "a snapshot of these changes"
PUSH_ROWS = 20_000


class Site:
    def __init__(self, folder: Path, size: int, is_on_disk: bool, row: Callable[[int], data.Row] = data.row) -> None:
        folder.mkdir(parents=True)
        (folder / "tables.sql").write_text(data.TABLES, encoding="utf-8")
        self.size, self.turn = size, 0
        environment = {"DATAPRISM_SNAPSHOT_INTERVAL": "3600"} | ({"DATAPRISM_STATE_MEMORY": "1MB"} if is_on_disk else {})
        self.node = Node(str(folder / "data"), str(folder / "tables.sql"), workers=1, environment=environment).start()
        self.counts_rows = "work_rows_total" in self.metrics()
        for table in "tue":
            for first in range(0, size, PUSH_ROWS):
                self.push(table, [row(number) for number in range(first, min(first + PUSH_ROWS, size))])

    def close(self) -> None:
        self.node.kill()

    def metrics(self) -> str:
        return self.node.request("GET", "/metrics")[2].decode()

    def metric(self, name: str) -> float:
        return sum(map(float, re.findall(rf"^dataprism_{name}(?:{{.*}})? (\S+)$", self.metrics(), re.MULTILINE)))

    def work(self) -> float:
        """A build that counts no rows is measured in CPU time. A row takes about a quarter of a microsecond."""
        return self.metric("work_rows_total") if self.counts_rows else cpu([self.node]) * 4000

    def push(self, table: str, rows: list[data.Row]) -> None:
        self.node.sql("SELECT 1", after=self.node.append(table, rows, timeout=600)["token"], timeout=600)

    def snapshot(self) -> None:
        status, _, answer = self.node.request("POST", "/admin/v1/snapshots/create", timeout=600)
        if status != 200:
            raise Refused(status, answer)

    def create(self, view: View) -> None:
        self.node.sql(f"CREATE MATERIALIZED VIEW v AS {view.sql}", timeout=600)
        self.node.sql("SELECT 1 FROM v LIMIT 1", timeout=600)

    def drop(self) -> None:
        self.node.sql("DROP MATERIALIZED VIEW IF EXISTS v")

    def is_costly(self, view: View) -> bool:
        return "costly:" in str(self.node.sql(f"EXPLAIN CREATE MATERIALIZED VIEW v AS {view.sql}"))

    def changes(self, view: View) -> list[data.Change]:
        self.turn += "e" in view.tables
        return [change for table in view.tables for change in data.changes(table, self.size, self.turn - 1)]

    def costs(self, view: View) -> dict[str, float]:
        """The work of each change, and of the next snapshot."""
        costs: dict[str, float] = {}
        self.snapshot()
        before = self.work()
        for change in self.changes(view):
            self.push(change.table, [change.row])
            costs[f"{change.name} in {change.table}"] = (after := self.work()) - before
            before = after
        self.snapshot()
        return costs | {SNAPSHOT: self.work() - before}

    def results(self, view: View) -> dict[str, float]:
        """How many rows come and go with each change."""
        self.node.sql(f"CREATE MATERIALIZED VIEW shape AS {view.inner}", timeout=600)
        found: dict[str, float] = {}
        before = self.rows()
        for change in self.changes(view):
            self.push(change.table, [change.row])
            after = self.rows()
            found[f"{change.name} in {change.table}"] = (after - before).total() + (before - after).total()
            before = after
        self.node.sql("DROP MATERIALIZED VIEW shape")
        return found | {SNAPSHOT: sum(found.values())}

    def rows(self, view: str = "shape") -> Counter[bytes]:
        status, _, answer = self.node.request("POST", "/sql", f"TABLE {view}".encode(), {"Content-Type": "application/sql"}, 600)
        if status != 200:
            raise Refused(status, answer)
        return Counter(answer.splitlines())

    def state(self) -> int:
        """The entries that the view's operators keep."""
        return sum(map(int, re.findall(r"(\d+) entries", str(self.node.sql("EXPLAIN ANALYZE SELECT * FROM v")))))
