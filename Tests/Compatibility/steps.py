"""Takes a node through the steps that a release has stored beside a data directory, and compares each answer with that of the release.

An archive has `data`, `pipeline.sql`, the folder `sinks`, and `steps.json`: the steps with their answers, and the requests that the sinks had sent.
If its sources read something, `sides` has that (`sides.py`). It may also have `plugins` in Python, and a `project`.
"""

import collections
import contextlib
import csv
import hashlib
import http.client
import http.server
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator

HERE = pathlib.Path(__file__).resolve().parent
from sides import Side, side

from testbed.admin import order
from testbed.clock import Clock
from testbed.node import Node, binary, watched

WAIT_SECONDS = 120
# The address of a sink is stored, but a test needs a free port. So a preloaded library leads this address to the test's own server.
# The ports of sources lead to those of their sides.
STORED_SERVER = "http://127.59.29.4:32594"
DETOUR = """
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
int connect(int socket, const struct sockaddr *address, socklen_t size) {
    struct sockaddr_in own = {AF_INET, 0, {htonl(INADDR_LOOPBACK)}};
    const struct sockaddr_in *asked = (const void *)address;
    if (address->sa_family == AF_INET && asked->sin_addr.s_addr == inet_addr("127.59.29.4")) {
        char name[32];
        snprintf(name, sizeof name, "TEST_PORT_%d", ntohs(asked->sin_port));
        own.sin_port = htons(atoi(getenv(name) ?: getenv("TEST_SERVER_PORT")));
        address = (const void *)&own;
    }
    return ((int (*)(int, const struct sockaddr *, socklen_t))dlsym(RTLD_NEXT, "connect"))(socket, address, size);
}
"""


class Mismatch(Exception):
    """This build does not do what the release did."""


def library(path: pathlib.Path, source: str) -> str:
    subprocess.run(["cc", "-shared", "-fPIC", "-o", path, "-I", HERE.parent.parent / "Sources" / "CPlugin", "-x", "c", "-"],
                   input=source, text=True, check=True)
    return str(path)


def detour() -> str:
    """Returns the library of `DETOUR`. All runs share it."""
    path = HERE.parent.parent / ".build-compatibility" / f"detour-{hashlib.sha256(DETOUR.encode()).hexdigest()[:16]}.so"
    if not path.exists():
        path.parent.mkdir(exist_ok=True)
        os.replace(library(path.with_suffix(f".{os.getpid()}"), DETOUR), path)
    return str(path)


def attempts() -> Iterator[None]:
    """Yields until `WAIT_SECONDS` are over. The pauses grow, because each attempt costs the node CPU."""
    began = time.monotonic()
    yield
    while (waited := time.monotonic() - began) < WAIT_SECONDS:
        time.sleep(min(0.05 + waited / 4, 2))
        yield


def wait_for(complaint) -> None:
    """Waits until the function has nothing to complain of."""
    for _ in attempts():
        if not (found := complaint()):
            return
    raise Mismatch(f"after {WAIT_SECONDS} s: {found}")


def difference(expected: list[str], found: list[str]) -> str:
    wanted, got = collections.Counter(expected), collections.Counter(found)
    lines = [f"\n    missing: {line}" for line in sorted((wanted - got).elements())[:5]]
    lines += [f"\n    new:     {line}" for line in sorted((got - wanted).elements())[:5]]
    return "".join(lines)


class Server(http.server.ThreadingHTTPServer):
    """What HTTP sinks post to. It notes every request. `room` says how many more of a sink it takes; it refuses the others."""

    def __init__(self, requests: list[dict]) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.requests, self.room = list(requests), {}
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *details: object) -> None:
        self.shutdown()
        super().__exit__(*details)


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        size, sink = int(self.headers["Content-Length"]), self.path[1:]
        body = self.rfile.read(size)
        if len(body) < size:
            return
        is_taken = self.server.room.get(sink, 1) > 0
        if sink in self.server.room:
            self.server.room[sink] -= 1
        self.server.requests.append({"sink": sink, "key": self.headers["Idempotency-Key"], "type": self.headers["Content-Type"],
                                     "body": body.decode(), "taken": is_taken})
        self.send_response(204 if is_taken else 503)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


def records(text: str, is_csv: bool) -> list[dict[str, str]]:
    """Rows with all values as texts, so that both formats compare with the answer of a query."""
    if is_csv:
        return list(csv.DictReader(text.splitlines()))
    return [json.loads(line, parse_int=str, parse_float=str) for line in text.splitlines()]


def fold(sink: str, changes: list[dict[str, str]], key: list[str]) -> list[str]:
    """The rows that these changes leave. Raises if one of them changes nothing: it came twice, or the one before it is missing."""
    keyed, counted = {}, collections.Counter()
    for change in changes:
        is_removed = change.pop("_deleted", False) in (True, "true", "t")
        row = json.dumps(change, sort_keys=True)
        place = tuple(change[name] for name in key)
        has_it = keyed.get(place) == row if key else counted[row] > 0
        if is_removed and not has_it:
            raise Mismatch(f"{sink} removes a row that it has not written: {row}")
        if key and has_it and not is_removed:
            raise Mismatch(f"{sink} writes a row twice: {row}")
        if key:
            keyed[place] = None if is_removed else row
        else:
            counted[row] += -1 if is_removed else 1
    return sorted([row for row in keyed.values() if row] + list(counted.elements()))


class Player(Node):
    """A node in the folder of an archive. Each kind of step is a method; what it returns is compared."""

    def __init__(self, folder: pathlib.Path, server: Server, workers: int, tokens: list[str]) -> None:
        # Snapshots come only where a step asks for one.
        super().__init__(str(folder / "data"), None, workers=workers, environment={
            "DATAPRISM_SNAPSHOT_INTERVAL": "3600", "LD_PRELOAD": detour(), "TEST_SERVER_PORT": str(server.server_port),
            "DATAPRISM_POSTGRES": "off", "AWS_EC2_METADATA_DISABLED": "true"})
        self.folder, self.server, self.tokens = folder, server, list(tokens)
        self.binary = os.path.abspath(binary())
        self.sides: dict[str, Side] = {}
        self.settings: dict[str, str] = {}
        self.clock: Clock | None = None
        if (token := folder / "data" / "admin.token").exists():
            self.token = token.read_text().strip()

    @contextlib.contextmanager
    def beside(self, names: list[str]) -> Iterator[None]:
        """Runs these sides of its sources."""
        with contextlib.ExitStack() as stack:
            for name in names:
                self.sides[name] = other = side(name, self.folder)
                stack.enter_context(other.running())
                self.environment |= other.environment | {f"TEST_PORT_{other.stored_port}": str(other.port)}
            yield

    def load(self, plugin: str) -> None:
        """Its next start has the plug-in of this C file."""
        self.environment["DATAPRISM_PLUGINS"] = library(self.folder / "plugin.so", (HERE / plugin).read_text())

    def set_clock(self, seconds: float) -> None:
        """From its next start on, its clock goes on from this time."""
        self.clock = clock = Clock(self.folder)
        self.move_clock(seconds)
        self.environment |= clock.environment | {"LD_PRELOAD": f"{self.environment['LD_PRELOAD']}:{clock.environment['LD_PRELOAD']}"}

    def events(self, view: str, token: str = "") -> Iterator[tuple[str, list[dict]]]:
        """The token and the changes of each event of a subscription."""
        with contextlib.closing(http.client.HTTPConnection(self.host, self.port, timeout=WAIT_SECONDS)) as connection:
            connection.request("GET", f"/views/{view}/changes", headers={"Last-Event-ID": token} if token else {})
            answer, fields, end = connection.getresponse(), collections.defaultdict(str), time.monotonic() + WAIT_SECONDS
            while answer.status == 200 and time.monotonic() < end and (line := answer.readline()):
                name, _, value = line.decode().rstrip("\n").partition(": ")
                fields[name] += value
                if line == b"\n" and fields["data"] and not fields["event"]:
                    yield fields.pop("id"), json.loads(fields.pop("data"))["changes"]
            raise Mismatch(f"the subscription has ended: {answer.status} {dict(fields) or answer.read()}")

    def begin(self, *command: str, wait: bool = True) -> None:
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(
                [self.binary, *command, "--data", "data", "--http", f"127.0.0.1:{self.port}", "--workers", str(self.workers)],
                cwd=self.folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.environment | self.settings)
        if wait:
            self.wait_ready(WAIT_SECONDS)

    def post(self, path: str, body: str, headers: dict[str, str] | None = None) -> str:
        """The answer, once it is more than "try again"."""
        for _ in attempts():
            status, _, answer = self.request("POST", path, body.encode(), headers, timeout=WAIT_SECONDS)
            if status == 200:
                return answer.decode()
            if status not in (503, 504):
                break
        raise Mismatch(f"{body[:200]} is answered {status}: {answer.decode()}")

    def status(self) -> dict:
        return json.loads(self.request("GET", "/status")[2])

    def rows(self, query: str) -> list[str]:
        return sorted(self.post("/sql?" + "&".join(f"after={token}" for token in self.tokens), query).splitlines())

    def await_corrections(self) -> None:
        """Waits until the job that corrects old results has ended, or has taken a whole step that changes nothing."""
        since: dict[int, int] = {}

        def complaint() -> str:
            status = self.status()
            steps = {job["kind"]: job["steps"] for job in status.get("jobs", [])}
            # The job for new tables is always there, and is ordered together with the other one.
            if (own := steps.get("corrections")) is None:
                return "" if "new tables" in steps else "no job has begun"
            is_idle = own >= since.setdefault(status["controlVersion"], own) + 2
            return "" if is_idle else f"the corrections go on: {status.get('warnings')}"

        wait_for(complaint)
        # A correction hides the versions that an earlier release keeps, and these come back a moment after its end.
        if self.rows("SELECT 1 FROM dataprism.releases WHERE source LIKE 'CORRECT %'") and self.rows(
                "SELECT 1 FROM dataprism.releases WHERE kept_until IS NOT NULL AND changes::text LIKE '%follows %'"):
            kept = "SELECT 1 FROM dataprism.relations WHERE schema = 'previous' AND kind = 'materialized view'"
            wait_for(lambda: "" if self.rows(kept) else "the kept versions are not back")

    def changed_definitions(self) -> list[str]:
        """The relations whose definition, as this build prints it, would be a change if it were released."""
        changed: list[str] = []
        # This waits for no token, because a story may end with a restored backup that lacks the last writes.
        relations = self.post("/sql", "SELECT schema, name FROM dataprism.relations WHERE kind IN ('table', 'view', 'materialized view', 'sink')")
        for row in map(json.loads, relations.splitlines()):
            if row["schema"].startswith(("previous", "staged")):
                continue
            text = json.loads(self.post("/sql", f'SHOW CREATE "{row["schema"]}"."{row["name"]}"'))["statement"]
            # A file has no SET. It reads a statement under the settings of the version that runs.
            text = re.sub(r"^(RE)?SET (TimeZone|DateStyle).*$", "", text, flags=re.MULTILINE)
            effects = json.loads(self.post("/admin/v1/releases/plan?measure=false", text))["effects"]
            changed += [effect["text"] for effect in effects if effect["id"].startswith("change:")]
        return changed

    def changes(self, sink: str) -> list[dict[str, str]]:
        """All that a sink has delivered, in its order. A request that came again counts once."""
        files = [path for place in ("taken", "sinks") for path in sorted((self.folder / place).glob(f"{sink}-*"))]
        names = [path.name for path in files]
        if len(set(names)) < len(names) or names != sorted(names):
            raise Mismatch(f"a file of {sink} came twice, or out of order: {names}")
        batches, first, taken = [records(path.read_text(), path.suffix == ".csv") for path in files], {}, set()
        for request in [request for request in self.server.requests if request["sink"] == sink]:
            before = first.setdefault(request["key"], request)
            if (before["type"], before["body"]) != (request["type"], request["body"]):
                raise Mismatch(f"a request came again with another body: {before}, then {request}")
            if request["taken"] and request["key"] not in taken:
                taken.add(request["key"])
                batches.append(records(request["body"], request["type"] == "text/csv"))
        return [change for batch in batches for change in batch]

    # MARK: Steps

    def push(self, topic: str, text: str, key: str) -> list[str]:
        answer = json.loads(self.post(f"/topics/{topic}/records", text, {"Idempotency-Key": key}))
        self.tokens.append(answer["token"])
        return [f"{name}: {answer.get(name)}" for name in ("records", "accepted", "malformed", "repeated")]

    def execute(self, statements: str) -> None:
        self.rows("SELECT 1")
        self.post("/sql", statements)

    def change(self, statements: str) -> None:
        """Later queries see the rows that these write."""
        self.rows("SELECT 1")
        status, headers, answer = self.request("POST", "/sql", statements.encode(), timeout=WAIT_SECONDS)
        if status != 200:
            raise Mismatch(f"{statements[:200]} is answered {status}: {answer.decode()}")
        self.tokens.append(headers["dataprism-frontier"])

    def refused(self, statement: str) -> list[str]:
        self.rows("SELECT 1")
        status, _, answer = self.request("POST", "/sql", statement.encode(), timeout=WAIT_SECONDS)
        if status == 200:
            raise Mismatch(f"{statement} is not refused")
        return [f"code: {json.loads(answer)['code']}"]

    def query(self, query: str) -> list[str]:
        return self.rows(query)

    def becomes(self, query: str, rows: list[str]) -> None:
        wait_for(lambda: difference(rows, self.rows(query)))

    def after(self, token: str, query: str) -> list[str]:
        return sorted(self.post(f"/sql?after={token}", query).splitlines())

    def as_user(self, authorization: str, statement: str) -> list[str]:
        self.rows("SELECT 1")
        status, _, answer = self.request("POST", "/sql", statement.encode(), {"Authorization": authorization}, timeout=WAIT_SECONDS)
        return [f"status: {status}", *(sorted(answer.decode().splitlines()) if status == 200 else [])]

    def resumes(self, view: str, token: str, rows: list[str]) -> None:
        """The changes after a subscription's token lead from the rows that it had to those of the view. Or error 72000 tells the client to begin again."""
        had, wanted = (collections.Counter(json.dumps(json.loads(row)) for row in some) for some in (rows, self.rows(f"TABLE {view}")))
        try:
            for _, changes in self.events(view, token):
                for change in changes:
                    had[json.dumps(change["row"])] += change["diff"]
                if had == wanted:
                    return
        except Mismatch as refusal:
            if "72000" not in str(refusal):
                raise

    def write(self, name: str, ids: list[int]) -> None:
        self.sides[name].write(ids)

    def tell(self, name: str, method: str, *arguments: str) -> list[str] | None:
        return getattr(self.sides[name], method)(*arguments)

    def configure(self, settings: dict[str, str]) -> None:
        """Its next start has these variables in place of the former ones."""
        self.settings = settings

    def move_clock(self, seconds: float) -> None:
        self.clock.shift(int(seconds - time.time()))

    def edit(self, name: str, text: str) -> None:
        (self.folder / "project" / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / "project" / name).write_text(text)

    def apply(self, *flags: str) -> list[str]:
        """Releases the project."""
        ended = subprocess.run([self.binary, "release", "apply", "project", "--url", self.url, *flags], cwd=self.folder, capture_output=True,
                               timeout=WAIT_SECONDS, env=os.environ | ({"DATAPRISM_TOKEN": self.token} if self.token else {}))
        return [f"exit code: {ended.returncode}"]

    def runs(self, command: str, text: str) -> list[str]:
        """Runs a command of the CLI, which must print this text."""
        ended = subprocess.run([self.binary, *command.split()], cwd=self.folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                               timeout=WAIT_SECONDS, env=self.environment | {"DATAPRISM_URL": self.url, "DATAPRISM_TOKEN": self.token or ""})
        if text not in ended.stdout:
            raise Mismatch(f"dataprism {command} does not print '{text}', but: {ended.stdout}")
        return [f"exit code: {ended.returncode}"]

    def explains(self, query: str, text: str) -> None:
        wait_for(lambda: "" if text in (plan := self.post("/sql", f"EXPLAIN {query}")) else f"the plan of {query} lacks '{text}': {plan}")

    def logged(self, topic: str, text: str) -> list[str]:
        """How many records of a topic with one partition have this text."""
        return [str(self.command("log", "read", topic, "--limit", 100_000, "--log", f"embedded:{self.data}/log").count(text))]

    def snapshot(self) -> None:
        self.rows("SELECT 1")
        order(self, f"snapshots/{order(self, 'snapshots/create')['epoch']}/verify")

    def restart(self, how: str, more_workers: int) -> None:
        if how == "kill":
            self.kill()
        elif code := self.stop(WAIT_SECONDS):
            raise Mismatch(f"SIGTERM ends the node with {code}")
        self.workers += more_workers
        self.begin("node")

    def suspended(self, view: str) -> list[str]:
        status, _, answer = self.request("POST", "/sql", f"SELECT * FROM {view}".encode())
        reason = self.status()["views"][view].get("failure", "")
        return [f"status: {status}", f"says suspended: {b'suspended' in answer}", f"keeps the reason: {'ended a node twice' in reason}"]

    def delivered(self, sink: str, query: str, key: list[str], _has_stopped: bool = False) -> None:
        """The sink's changes add up to the rows of the query, and every request that was begun has arrived.

        That holds even if the sink of the release that wrote the archive had stopped at this step.
        """
        expected = sorted(json.dumps(row, sort_keys=True) for row in records("\n".join(self.rows(query)), False))

        def complaint() -> str:
            found = fold(sink, self.changes(sink), key)
            requests = [request for request in self.server.requests if request["sink"] == sink]
            if lost := {request["key"] for request in requests} - {request["key"] for request in requests if request["taken"]}:
                return f"{sink} has not repeated the requests {sorted(lost)}"
            return f"{sink} differs from {query}: {difference(expected, found)}" if found != expected else ""

        wait_for(complaint)

    def file(self, name: str) -> list[str]:
        """The lines of a sink's file, with their numbers."""
        path = self.folder / "sinks" / name
        wait_for(lambda: "" if path.exists() else f"there is no file {name}")
        return [f"{number}: {line}" for number, line in enumerate(path.read_text().splitlines())]

    def no_parts(self) -> None:
        wait_for(lambda: " ".join(f"{path.name} is left" for path in (self.folder / "sinks").glob(".*.part")))


def play(archive: pathlib.Path, workers: int, corrections: dict) -> int:
    """Opens the archive and takes its steps. Returns how many answers were compared."""
    with tempfile.TemporaryDirectory(prefix="dataprism-compatibility-") as name:
        folder = pathlib.Path(name)
        shutil.unpack_archive(archive, folder)
        story = json.loads((folder / "steps.json").read_text())
        # A reader has taken the finished files away. They must not come again.
        (folder / "taken").mkdir()
        for path in (folder / "sinks").glob("[!.]*"):
            path.rename(folder / "taken" / path.name)
        wrong = []
        with Server(story["requests"]) as server:
            player = Player(folder, server, workers, story["tokens"])
            player.configure(story.get("settings", {}))
            if "plugin" in story:
                player.load(story["plugin"])
            if "time" in story:
                player.set_clock(story["time"])
            with player.beside(story.get("sides", [])), watched(player):
                # The file of the pipeline must still count as unchanged.
                player.begin("dev", "pipeline.sql")
                player.await_corrections()
                for number, step in enumerate(story["steps"]):
                    correction = corrections.get(str(number), {})
                    what = f"step {number}, {step['do']} {str(step['with'])[:160]}"
                    try:
                        found = getattr(player, step["do"])(*correction.get("with", step["with"]))
                    except Mismatch as mismatch:
                        raise Mismatch("\n  ".join([*wrong[:10], f"{what}: {mismatch}"])) from None
                    expected = correction.get("rows", step["answer"])
                    if found != expected:
                        wrong.append(f"{what}: {difference(expected, found)}")
                wrong += [f"a printed definition is a change: {text}" for text in player.changed_definitions()]
        if wrong:
            raise Mismatch("\n  ".join([f"{len(wrong)} answers differ", *wrong[:10]]))
        return sum(step["answer"] is not None for step in story["steps"])
