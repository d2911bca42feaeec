"""One random history: views, pushes, queries, slow clients and a stalled sink, on nodes with little memory."""

import contextlib
import datetime
import json
import random
import socket
import threading
import urllib.parse
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from testbed.cage import Caged
from testbed.node import Refused
from testbed.pace import polls

from .shapes import SHAPES, TABLES, Data

PATIENCE = 300
PUSH_BYTES = 8 << 20
CHECK = "SELECT count(body)::text AS n, coalesce(sum(octet_length(body)), 0)::text AS size FROM {}"


class Fault(Exception):
    pass


class History:
    def __init__(self, seed: int, folder: Path, shapes: list[str] | None) -> None:
        self.dice = dice = random.Random(seed)
        self.limit = dice.choice([256, 256, 256, 256, 400, 400, 512, 1024])
        count = dice.choice([1, 1, 1, 3])
        width = dice.choice([10, 200, 2000, 20_000, 100_000, 1_000_000])
        self.rows = min(int(dice.uniform(0.1, 0.5) * self.limit * 2**20) // width, 150_000)
        self.marks = min(int(dice.uniform(0.5, 2) * self.limit * 2**20) // width, 150_000)
        self.data = Data(width, dice.choice([1, 10, 1000]), self.marks // 4)
        self.table = dice.choice(["docs", "posts"])
        drawn = dice.sample(sorted(SHAPES), dice.randint(1, 2))
        self.views = shapes or drawn
        self.acts = dice.sample([self.subscribe, self.read_slowly, self.stall_sink, self.query, self.restart], 2)
        self.stack = contextlib.ExitStack()
        self.nodes = [self.stack.enter_context(contextlib.closing(Caged(folder, name, self.limit, count == 1))) for name in "abc"[:count]]
        self.node = self.nodes[0]
        self.tokens: list[str] = []
        self.peak = 0
        self.stopped: list[str] = []

    def __str__(self) -> str:
        return (f"{len(self.nodes)} x {self.limit} MB, {self.rows:,} {self.table} of {self.data.width:,} bytes, {self.data.keys} keys: "
                + ", ".join(self.views + [act.__name__ for act in self.acts]))

    def run(self) -> None:
        with self.stack:
            done = threading.Event()
            self.stack.callback(done.set)
            threading.Thread(target=self.watch, args=(done,)).start()
            for node in self.nodes:
                node.extra = ["--post-to", "127.0.0.1", "--snapshot-interval", "5"]
                node.start().wait_ready(PATIENCE)
            self.patiently(lambda: self.node.sql(TABLES))
            late = [name for name in self.views if self.dice.random() < 0.3]
            self.create([name for name in self.views if name not in late])
            self.push_rows(self.rows // 2)
            self.acts[0]()
            self.push_rows(self.rows)
            self.push("marks", [f'{{"id":{mark},"doc":{mark % 4}}}' for mark in range(self.marks)])
            self.data.marks = self.marks
            self.create(late)
            self.acts[1]()
            self.check()

    def watch(self, done: threading.Event) -> None:
        while not done.wait(0.02):
            self.peak = max(self.peak, *(node.megabytes for node in self.nodes))

    def check_nodes(self) -> None:
        for node in self.nodes:
            if not node.is_up:
                raise Fault(f"node {node.name} has ended with {node.process.returncode}: {node.tail()[-400:]}")
        if self.peak > self.limit:
            raise Fault(f"a node took {self.peak} MB")

    def patiently(self, call: Callable[[], Any], final: tuple[bytes, ...] = ()) -> Any:
        """Tries again while the node is busy. A refusal with one of the `final` words gives None."""
        for _ in polls(PATIENCE, pause=0.2):
            try:
                return call()
            except (Refused, OSError) as error:
                if isinstance(error, Refused) and any(word in error.body for word in final):
                    return None
                last = error
                self.check_nodes()
                if isinstance(error, Refused) and error.status < 500 and b"57014" not in error.body:
                    break
        raise Fault(str(last)) from last

    def text(self, name: str) -> str:
        return SHAPES[name].sql.format(table=self.table, copies=self.data.copies)

    def create(self, names: list[str]) -> None:
        for name in names:
            statement = f"CREATE MATERIALIZED VIEW IF NOT EXISTS v_{name} AS {self.text(name)}"
            self.patiently(lambda: self.node.sql(statement), (b"suspended",))

    def push(self, table: str, lines: list[str]) -> None:
        def send() -> str:
            headers = {"Content-Type": "application/x-ndjson", "Idempotency-Key": str(len(self.tokens))}
            status, _, answer = self.node.request("POST", f"/topics/{table}/records", "\n".join(lines).encode(), headers)
            if status != 200:
                raise Refused(status, answer)
            return json.loads(answer)["token"]
        self.tokens.append(self.patiently(send))

    def push_rows(self, end: int) -> None:
        data, now = self.data, datetime.datetime.now(datetime.UTC).isoformat()
        while data.rows < end:
            ids = range(data.rows, end)[:PUSH_BYTES // (data.width + 80)]
            self.push(self.table, [f'{{"id":{row},"k":{row % data.keys},"at":"{now}","body":"{row:08}{self.dice.randbytes(data.width // 2 - 4).hex()}"}}'
                                   for row in ids])
            data.rows = ids.stop

    def stall(self, request: str) -> None:
        """A client that never reads its answer."""
        link = self.stack.enter_context(socket.socket())
        link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        link.connect(("127.0.0.1", self.node.port))
        link.sendall(request.encode())

    def subscribe(self) -> None:
        name = urllib.parse.quote(self.dice.choice([self.table, f"v_{self.views[0]}"]))
        for _ in range(self.dice.choice([3, 30, 100])):
            self.stall(f"GET /views/{name}/changes HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")

    def read_slowly(self) -> None:
        text = f"SELECT * FROM {self.table} ORDER BY body"
        for _ in range(self.dice.choice([2, 20])):
            self.stall(f"POST /sql HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {len(text)}\r\n\r\n{text}")

    def stall_sink(self) -> None:
        server = self.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        options = f"connector = 'http', url = 'http://127.0.0.1:{server.getsockname()[1]}/'"
        self.patiently(lambda: self.node.sql(f"CREATE SINK IF NOT EXISTS stalled FROM {self.table} WITH ({options})"))

    def query(self) -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda name: self.compare(name, f"({self.text(name)}) q", (b"53200",)), self.dice.sample(sorted(SHAPES), 3)))

    def restart(self) -> None:
        self.check_nodes()
        self.nodes[-1].kill()
        self.nodes[-1].start().wait_ready(PATIENCE)

    def compare(self, name: str, source: str, final: tuple[bytes, ...]) -> None:
        found = self.patiently(lambda: self.node.sql(CHECK.format(source), after=self.tokens[-20:]), final)
        if found is None or name in self.suspended() and source == f"v_{name}":
            return
        if (got := (int(found[0]["n"]), int(found[0]["size"]))) != (wanted := SHAPES[name].expect(self.data)):
            raise Fault(f"{source} gives {got}, not {wanted}")

    def suspended(self) -> list[str]:
        rows = self.patiently(lambda: self.node.sql("SELECT name FROM dataprism.views WHERE error LIKE '%suspended%'"))
        return [row["name"].removeprefix("v_") for row in rows]

    def check(self) -> None:
        self.push("pings", ['{"id":1}'])
        if self.patiently(lambda: self.node.sql("TABLE bystander", after=self.tokens[-20:])) != [{"n": 1}]:
            raise Fault("the unrelated view is wrong")
        for name in self.views:
            self.compare(name, f"v_{name}", (b"suspended",))
        self.stopped = self.suspended()
        if "bystander" in self.stopped:
            raise Fault("the unrelated view was suspended")
        self.check_nodes()
