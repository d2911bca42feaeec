"""The contract of sinks that keep rows by key, as checks that hold for each of them. test_sink_conformance.py has their targets."""

import pytest

from testbed.conformance import listed
from testbed.databases import status
from testbed.node import Refused, free_port
from testbed.support import Bare, until


class Target:
    """The other side of a sink. Its rows have the columns `id bigint` and `note text`."""

    def connection(self) -> dict[str, str]:
        """With the connector."""
        raise NotImplementedError

    def options(self) -> dict[str, str]:
        raise NotImplementedError

    def rows(self) -> dict[int, str]:
        raise NotImplementedError

    def put(self, key: int, note: str | None) -> None:
        """Changes a row behind the sink's back. None deletes it."""
        raise NotImplementedError

    def empty(self) -> None:
        raise NotImplementedError

    def drop(self) -> None:
        """Removes the table itself."""
        raise NotImplementedError

    def replace(self) -> None:
        """Leaves nothing that the sink has made, as on a new server."""
        raise NotImplementedError

    def crash(self, saves: bool = False, restores: bool = False) -> None:
        """Kills the server and starts it again. In between, it can save its files, or get the saved ones back."""
        raise NotImplementedError


class Sink:
    def __init__(self, node: Bare, target: Target) -> None:
        self.node, self.target, self.turn = node, target, 0
        node.sql(f"CREATE CONNECTION other WITH ({listed(target.connection())}); CREATE TABLE t (id bigint PRIMARY KEY, note text)")
        node.sql("INSERT INTO t SELECT n, 'it''s \\ é😀' FROM generate_series(1, 100) n")
        node.sql(f"CREATE SINK out FROM t WITH (connection = 'other', interval = '20 milliseconds', {listed(target.options())})")
        self.arrive()

    def write(self) -> None:
        self.turn += 1
        self.node.sql(f"""BEGIN; DELETE FROM t WHERE id = 10 + {self.turn}; UPDATE t SET note = '{self.turn}' WHERE id = 50 + {self.turn};
                          INSERT INTO t VALUES (100 + {self.turn}, 'new'); COMMIT""")

    def arrive(self) -> None:
        until("the rows", lambda: self.node.sql(f"SELECT 1 FROM t WHERE id = 100 + {self.turn}"))
        wanted = {row["id"]: row["note"] for row in self.node.sql("TABLE t")}
        try:
            until("the target's rows", lambda: self.target.rows() == wanted and status(self.node, "out")["delay"] == "00:00:00")
        finally:
            print(status(self.node, "out"))

    def check_verifying(self) -> None:
        """A changed, a missing and a surplus row are named and repaired, also a second time."""
        assert [row["result"] for row in self.node.sql("VERIFY out")] == ["equal"]
        for _ in range(2):
            for key, note in ((1, "wrong"), (2, None), (0, "more")):
                self.target.put(key, note)
            found = self.node.sql("VERIFY out WITH REPAIR")
            assert [(row["result"], (row["key"] or " ")[-1], bool(row["served"]), bool(row["computed"])) for row in found] == [
                ("equal", "0", False, True), ("equal", "1", True, True), ("equal", "2", True, False)], found
            self.write()
            self.arrive()

    def check_losses(self) -> None:
        """Kills lose nothing. If the target loses rows, the sink says so, and a resync brings them back."""
        for _ in range(2):
            self.write()
            self.node.kill()
            self.node.start()
        self.write()
        self.target.crash(saves=True)
        for act in (lambda: self.target.crash(restores=True), self.target.empty, self.target.drop, self.target.replace):
            for _ in range(2):
                self.write()
                self.arrive()
            act()
            self.write()
            until("the reason", lambda: (task := status(self.node, "out"))["state"] == "waiting" and "RESYNC" in task["error"])
            self.target.empty()
            self.node.sql("ALTER SINK out RESYNC")
            self.arrive()

    def check_other_peoples_rows(self) -> None:
        """A second sink leaves the rows of the first alone, until the target is empty or the sink is told to take it over."""
        before = self.target.rows()
        create = f"CREATE SINK second FROM u WITH (connection = 'other', interval = '20 milliseconds', {listed(self.target.options())}{{}})"

        def is_refused() -> bool:
            return (task := status(self.node, "second"))["state"] == "waiting" and "take_over = true" in task["error"]

        def create_unchecked() -> None:
            """The connection leads to a closed port while the sink is created."""
            given = self.target.connection()
            option, closed = ("url", f"http://127.0.0.1:{free_port()}") if "url" in given else ("port", free_port())
            self.node.sql(f"ALTER CONNECTION other SET ({option} = '{closed}')")
            self.node.sql(create.format(""))
            self.node.sql(f"ALTER CONNECTION other SET ({option} = '{given[option]}')")
            until("the refusal", is_refused)

        self.node.sql("DROP SINK out; CREATE TABLE u (id bigint PRIMARY KEY, note text); INSERT INTO u VALUES (1, 'theirs'), (2, 'theirs')")
        for statement in create.format(""), f"BEGIN; {create.format('')}; COMMIT":
            with pytest.raises(Refused, match="take_over = true"):
                self.node.sql(statement)
        assert self.node.sql("SELECT name FROM dataprism.tasks") == []
        create_unchecked()
        self.node.sql("DELETE FROM u WHERE id = 2")
        self.node.kill()
        self.node.start()
        until("the refusal after a crash", is_refused)
        assert self.target.rows() == before

        self.node.sql("DROP SINK second")
        self.node.sql(create.format(", take_over = true"))
        until("the rows of both", lambda: self.target.rows() == before | {1: "theirs"})

        self.node.sql("DROP SINK second")
        create_unchecked()
        self.target.empty()
        until("its own rows", lambda: self.target.rows() == {1: "theirs"})
        self.node.kill()
        self.node.start().sql("INSERT INTO u VALUES (3, 'after a crash')")
        until("a row after a crash", lambda: len(self.target.rows()) == 2)
        self.node.sql("ALTER SINK second RESYNC")
        self.node.sql("INSERT INTO u VALUES (4, 'after a resync')")
        until("a row after a resync", lambda: len(self.target.rows()) == 3)
