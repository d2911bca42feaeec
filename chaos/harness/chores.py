"""What an operator does while the faults come: backups with trial restores, and the care of a view that outgrows its budget.

Like the clients, they only record.
"""

import contextlib
import json
import random
import re
import shutil
import subprocess
import threading
import time
from collections.abc import Callable
from typing import Any

from testbed.node import SPELLED, Node, Refused, binary

from . import model
from .clients import Clients
from .history import select

PAUSE_SECONDS = 2


class Chores:
    def __init__(self, clients: Clients) -> None:
        self.clients, self.system, self.history = clients, clients.system, clients.history
        self.ending, self.chance = threading.Event(), random.Random(f"{clients.seed}/chores")
        # Held while a backup is made or tried.
        self.backing_up = threading.Lock()
        self.place, self.drill_folder = self.system.folder / "backups", self.system.folder / "drill"
        self.drill = Node(str(self.drill_folder), None, log=self.system.folder / "drill.log")
        self.chores: dict[str, Callable[[], None]] = {"backups": self.back_up, "budget": self.tend_view, "retention": self.look_at_records}

    def start(self) -> None:
        def repeat(chore: Callable[[], None]) -> None:
            while not self.ending.wait(PAUSE_SECONDS):
                with contextlib.suppress(OSError, Refused):
                    chore()

        self.clients.chores = [self.clients.pool.submit(repeat, chore) for part, chore in self.chores.items() if part in self.system.parts]

    def finish(self) -> None:
        """Ends the chores. Each comes once more without a fault, and must then succeed."""
        system = self.system
        if "budget" in system.parts:
            system.require("the view to outgrow its budget", lambda: select(self.history.events, "suspended"))
        if "retention" in system.parts:
            system.require("the retention to delete records", lambda: any(kept["first"] for kept in select(self.history.events, "kept")))
        self.ending.set()
        system.require("the last chores", lambda: all(chore.done() for chore in self.clients.chores))
        if "backups" in system.parts:
            self.back_up()
        if "budget" in system.parts:
            system.require("the view to be resumed", self.resume)

    def end(self) -> None:
        self.ending.set()
        if self.drill.process:
            self.drill.kill()

    def anyone(self) -> Node:
        return self.chance.choice(self.system.running() or self.system.members)

    # Backups

    def command(self, *words: object) -> None:
        ended = subprocess.run([binary(), *map(str, words)], stdin=subprocess.DEVNULL, capture_output=True, check=False,
                               timeout=self.system.patience)
        if ended.returncode:
            raise Refused(ended.returncode, ended.stderr)

    def create(self) -> bool:
        began = len(self.history.events)
        try:
            self.command("backup", "create", self.place, "--log", self.system.log, "--snapshots", self.system.snapshots, "--keep", 2)
        except Refused as refusal:
            self.history.add("backup", "fail", began=began, code=refusal.status, error=refusal.body[-400:].decode(errors="replace"))
            return False
        self.history.add("backup", began=began)
        return True

    def back_up(self) -> None:
        """Makes a backup, restores it as a drill, and reads the views of a node that runs there."""
        with self.backing_up:
            floor = self.clients.token
            if not self.create():
                return
            try:
                self.command("verify", "--backup", self.place)
                self.restore_as_test()
                self.history.add("restore", floor=floor, **self.read_drill(floor))
            except (OSError, Refused, RuntimeError) as error:
                self.history.add("restore", "fail", error=str(error)[-800:])
            finally:
                if self.drill.process:
                    self.drill.kill()
                shutil.rmtree(self.drill_folder, ignore_errors=True)

    def restore_as_test(self) -> None:
        """A test restore fails if any view cannot be read. That is expected of the one view that `tend_view` gets suspended."""
        try:
            self.command("backup", "restore", self.place, "--data", self.drill_folder, "--test")
        except Refused as refusal:
            failures: list[str] = re.findall(r'view "\w+" cannot be read: "\w+" is suspended|cannot be read|has stopped', refusal.body.decode())
            if failures != [f'view "{model.GREEDY}" cannot be read: "{model.GREEDY}" is suspended']:
                raise RuntimeError(refusal.body.decode()) from refusal

    def read_drill(self, floor: str) -> dict[str, Any]:
        node = self.drill
        with open(node.log_path, "ab") as log:
            node.process = subprocess.Popen([binary(), "node", "--data", node.data, "--http", f"{node.host}:{node.port}", "--workers", "1"],
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=node.environment)
        node.wait_ready(self.system.patience)
        status, headers, body = node.request("POST", f"/sql?after={floor}", model.READ, SPELLED, timeout=self.system.patience)
        if status != 200:
            raise Refused(status, body)
        return {"frontier": headers["dataprism-frontier"], "rows": [list(json.loads(line).values()) for line in body.splitlines()]}

    # A view that outgrows its budget

    def views(self, node: Node) -> dict[str, Any]:
        status, _, body = node.request("GET", "/status")
        views: dict[str, Any] = json.loads(body)["views"] if status == 200 else {}
        # A node that has just started may not have read the catalogue yet.
        if model.GREEDY not in views:
            raise Refused(status, body)
        return views

    def tend_view(self) -> None:
        """Gives the view a budget that only its present rows fit into. Once it is suspended, resumes it without one."""
        node = self.anyone()
        views = self.views(node)
        suspended = sorted(name for name, view in views.items() if "suspended" in (view.get("failure") or ""))
        if suspended:
            self.history.add("suspended", names=suspended)
            # Faults should meet it while it is suspended, too.
            self.ending.wait(self.chance.uniform(0, 3 * PAUSE_SECONDS))
            self.resume()
        elif views.get(model.GREEDY, {}).get("isActive"):
            # The retention of its table waits while it is suspended.
            self.ending.wait(2 * model.RETENTION_SECONDS)
            kilobytes = self.views(node)[model.GREEDY]["bytes"] // 1024 // len(self.system.members) + 1
            node.sql(f"ALTER MATERIALIZED VIEW {model.GREEDY} SET (memory = '{kilobytes}KB')")
            self.history.add("budget", kilobytes=kilobytes)

    def resume(self) -> bool:
        """Returns whether the view is up to date, without a budget."""
        node = self.anyone()
        node.sql(f"ALTER MATERIALIZED VIEW {model.GREEDY} RESET (memory)")
        view = self.views(node)[model.GREEDY]
        if view.get("failure"):
            node.sql(f"ALTER MATERIALIZED VIEW {model.GREEDY} RESUME")
            self.history.add("resume")
        return view["isActive"] and not view.get("failure")

    # Retention

    def look_at_records(self) -> None:
        """Notes which records of a partition are left."""
        node, partition = self.anyone(), self.chance.randrange(3)
        status, headers, body = node.request(
            "POST", "/sql?timeout=1", f"SELECT min(_offset) AS first, count(*) AS count, sum(n)::bigint AS total FROM ticks WHERE _partition = {partition}",
            SPELLED)
        if status != 200:
            self.history.add("kept", "fail", node=node.name, status=status, error=body[:400].decode(errors="replace"))
            return
        end, left = model.frontier(headers["dataprism-frontier"]).get(f"ticks.{partition}", 0), json.loads(body)
        self.history.add("kept", node=node.name, partition=f"ticks.{partition}", end=end, first=left["first"] if left["count"] else end,
                         count=left["count"], total=left["total"] or 0)

    def await_expiry(self) -> None:
        """A retention is a promise: after the last append, all records must go."""
        def is_empty() -> bool:
            time.sleep(0.5)
            return self.system.members[0].sql("SELECT count(*) AS n FROM ticks") == [{"n": 0}]

        self.system.require("the retention to delete all records", is_empty)
