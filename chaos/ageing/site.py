"""The nodes of one cluster, and their clock."""

import secrets
import shutil
import sys
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn, TypeVar

from testbed.clock import Clock
from testbed.cluster import Member
from testbed.node import Refused, free_port
from testbed.pace import polls

PATIENCE_SECONDS = 300
Found = TypeVar("Found")


class Site:
    def __init__(self, folder: Path) -> None:
        for name in ("inbox", "outbox", "nodes"):
            (folder / name).mkdir(parents=True)
        self.folder: Path = folder
        self.clock: Clock = Clock(folder)
        self.members: list[Member] = []
        self.joins: int = 0
        self.token: str = secrets.token_hex(24)
        (folder / "admin.token").touch(0o600)
        (folder / "admin.token").write_text(self.token)

    def fail(self, message: str) -> NoReturn:
        sys.exit(f"age: {message}\nage: the nodes' logs are left in {self.folder / 'nodes'}")

    def until(self, what: str, test: Callable[[], Found]) -> Found:
        """Asks until the answer is something true. Nodes that are away or not ready are asked again."""
        last = None
        for _ in polls(PATIENCE_SECONDS):
            for member in self.members:
                if member.process.poll() is not None:
                    self.fail(f"{member.name} has ended with {member.process.returncode} while waiting for {what}:\n{member.tail()[-600:]}")
            try:
                if last := test():
                    return last
            except OSError as error:
                last = error
            except Refused as refusal:
                if refusal.status not in (503, 504):
                    raise
                last = refusal
        self.fail(f"waited {PATIENCE_SECONDS} s for {what}; last: {last}")

    def add(self) -> None:
        """Starts a node with a name that none has had."""
        self.joins += 1
        member = Member(str(self.folder / "nodes"), f"n{self.joins}", free_port(), f"127.0.0.1:{free_port()}")
        member.extra = ["--admin-token-file", str(self.folder / "admin.token"), "--archive", str(self.folder / "archive")]
        member.environment |= self.clock.environment
        member.token = self.token
        self.members.append(member.start())

    def remove(self, member: Member, is_killed: bool) -> None:
        """It never comes back."""
        self.members.remove(member)
        if is_killed:
            member.kill()
        else:
            self.stop(member)
        shutil.rmtree(member.data)

    def stop(self, member: Member) -> None:
        if code := member.stop(PATIENCE_SECONDS):
            self.fail(f"SIGTERM has ended {member.name} with {code}:\n{member.tail()}")

    def settle(self) -> None:
        """Waits until just the nodes that run share the work."""
        def is_settled() -> bool:
            seen = [member.cluster() for member in self.members]
            owners = {entry["name"] for entry in seen[0]["members"] if entry["vnodes"] > 0}
            return owners == {member.name for member in self.members} and all(
                each["isReady"] and each["generation"] == seen[0]["generation"] for each in seen)

        self.until("work for all nodes", is_settled)

    def close(self) -> None:
        for member in self.members:
            if member.process.poll() is None:
                member.kill()
