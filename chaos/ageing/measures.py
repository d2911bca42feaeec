"""Measures an aged cluster beside a new one."""

import collections
import contextlib
import http.client
import os
import re
import signal
import sqlite3
import statistics
import time
from collections.abc import Callable
from pathlib import Path

from testbed.admin import order
from testbed.cluster import Member
from testbed.costs import Line, cost
from testbed.node import Refused

from .site import PATIENCE_SECONDS
from .team import Team

GOAL = 1.5
ARCHIVE_FILES_MAX = 160
OWN = "_dataprism."
# So many records of these topics are kept on purpose. A new cluster has not had as many.
HISTORY = {"_dataprism.archive": 600, "_dataprism.audit": 400_000, "_dataprism.control": 4_000, "_dataprism.epochs": 10_000,
           "_dataprism.history": float("inf")}


def snapshot(team: Team) -> int:
    def make() -> dict | None:
        try:
            return order(team.node(), "snapshots/create")
        except Refused as refusal:
            if b"make another" not in refusal.body:
                raise
            return None

    return team.site.until("a snapshot", make)["epoch"]


def tidy(team: Team) -> None:
    """Lets the retention delete all that it may. It looks by a clock that is not sped up, so this makes it short."""
    team.sql("ALTER TABLE stock SET (retention = '1 second')")
    team.sql("ALTER TABLE readings SET (retention = '1 second')")
    team.site.until("the retention", lambda: not {"stock", "readings"} & {name for name, size in topics(team).items() if size})
    # Snapshots add to each other's files, and a whole one comes by chance. After a deletion, both clusters begin with one.
    order(team.node(), f"snapshots/{snapshot(team)}/delete")
    for _ in range(4):
        snapshot(team)
    team.check()


def log(team: Team, query: str) -> list[tuple]:
    with contextlib.closing(sqlite3.connect(f"file:{team.site.folder}/nodes/log/log.sqlite?mode=ro", uri=True, timeout=PATIENCE_SECONDS)) as file:
        return file.execute(query).fetchall()


def topics(team: Team) -> dict[str, int]:
    return dict(log(team, "SELECT name, coalesce(sum(length(content)), 0) FROM topics LEFT JOIN batches ON topic = topics.id GROUP BY name"))


def own_bytes(team: Team) -> dict[str, int]:
    """All that is stored, except for the records of the tables that are there. Free pages and the write-ahead log are used again."""
    def files(folder: Path | str) -> int:
        return sum(path.stat().st_size for path in Path(folder).rglob("*") if path.is_file())

    parts: collections.Counter[str] = collections.Counter()
    for name, size in topics(team).items():
        if name.startswith(OWN):
            parts[".".join(name.split(".")[:2])] += size
        elif name not in {"readings", *team.account.rows()}:
            parts["topics of no table"] += size
    [(parts["lists of topics, writers and keys"],)] = log(team, "SELECT sum(payload) FROM dbstat WHERE name NOT LIKE 'batches%'")
    parts["snapshots"] = files(team.site.folder / "nodes/log/snapshots")
    parts["data directories"] = sum(files(member.data) for member in team.site.members)
    return parts


def disk(teams: list[Team]) -> list[Line]:
    new, aged = map(own_bytes, teams)

    def group(title: str, names: list[str], goal: float | None) -> list[Line]:
        return [Line(title, sum(new[name] for name in names), sum(aged[name] for name in names), goal),
                *(Line(f"  {name}", max(new[name], 1), aged[name]) for name in names if aged[name])]

    for name, records in log(teams[1], "SELECT name, sum(count) FROM topics JOIN batches ON topic = topics.id GROUP BY name"):
        if name in HISTORY and records > HISTORY[name] * 1.1:
            teams[1].site.fail(f"{name} has {records} records, but should keep {HISTORY[name]}")
    if (files := teams[1].sql("SELECT files FROM dataprism.archives WHERE topic = 'orders'")[0]["files"]) > ARCHIVE_FILES_MAX:
        teams[1].site.fail(f"the archive has {files} files, but should merge them into {ARCHIVE_FILES_MAX} at most")
    names = sorted({*new, *aged})
    return (group("own bytes on disk, without history", [name for name in names if name not in HISTORY], GOAL)
            + group("bytes of history, within its budgets", list(HISTORY), None))


def least(team: Team, figure: Callable[[Member], int]) -> int:
    """Of all nodes together. Threads and connections that only wait for their end do not count."""
    samples = []
    for _ in range(10):
        samples.append(sum(map(figure, team.site.members)))
        time.sleep(0.2)
    return min(samples)


def memory(member: Member) -> int:
    return int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{member.pid}/status").read_text())[1])


def metrics(member: Member) -> int:
    """Those of requests have lines for each route and status that a process has seen, however old it is."""
    return sum(not line.startswith((b"#", b"dataprism_http_request")) for line in member.request("GET", "/metrics")[2].splitlines())


def token_size(team: Team) -> int:
    """The longest of a push, an answer and a subscription."""
    push(team, 0)
    member = team.node()
    answer = member.request("POST", f"/sql?after={team.pushed['stock']}", b"TABLE report")[1]["dataprism-frontier"]
    with contextlib.closing(http.client.HTTPConnection(member.host, member.port, timeout=PATIENCE_SECONDS)) as connection:
        connection.request("GET", "/views/report/changes", headers={"Authorization": f"Bearer {member.token}"})
        event = next(line for line in connection.getresponse() if line.startswith(b"id: "))
    return max(len(team.pushed["stock"]), len(answer), len(event[4:].strip()))


def push(team: Team, turn: int) -> float:
    def to_its_row() -> None:
        team.push("stock", [{"item": 0, "shop": 0, "amount": turn}])
        if (rows := team.sql("SELECT amount FROM stock WHERE item = 0")) != [{"amount": turn}]:
            team.site.fail(f"a push of {turn} has given {rows}")

    team.account.stock[0] = (0, turn)
    return cost([], to_its_row).wall


def create(team: Team, turn: int) -> float:
    taken = cost([], lambda: team.sql(f"CREATE MATERIALIZED VIEW trial_{turn} AS SELECT shop, max(amount) AS most FROM stock GROUP BY shop")).wall
    team.sql(f"DROP MATERIALIZED VIEW trial_{turn}")
    return taken


def start(team: Team, _: int) -> float:
    """From the start of all nodes to an answer."""
    def to_an_answer() -> None:
        for member in team.site.members:
            member.start()
        team.site.settle()
        team.compare("report", team.account.report())

    for member in team.site.members:
        member.process.send_signal(signal.SIGTERM)
    for member in team.site.members:
        member.process.wait(PATIENCE_SECONDS)
    return cost([], to_an_answer).wall


def sizes(teams: list[Team], is_timed: bool) -> list[Line]:
    def line(name: str, figure: Callable[[Member], int], goal: float | None = GOAL) -> Line:
        return Line(name, *(least(team, figure) for team in teams), goal)

    lines = [line("memory, kB", memory, GOAL if is_timed else None), line("threads", lambda member: len(os.listdir(f"/proc/{member.pid}/task"))),
             line("descriptors", lambda member: len(os.listdir(f"/proc/{member.pid}/fd"))), line("lines of metrics", metrics)]
    lines += disk(teams)
    return [*lines, Line("a token's bytes", *map(token_size, teams), GOAL)]


def times(teams: list[Team], is_timed: bool) -> list[Line]:
    """The clusters take turns. Each figure is a median."""
    lines = []
    for name, step, rounds in (("a push to its row, ms", push, 100), ("CREATE, ms", create, 20), ("a start, ms", start, 5)):
        taken = [[step(team, turn) for team in teams] for turn in range(rounds if is_timed else rounds // 5)]
        lines.append(Line(name, *map(statistics.median, zip(*taken)), GOAL if is_timed else None))
    for team in teams:
        team.check()
    return lines
