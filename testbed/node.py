"""One node process for tests that treat Dataprism as a black box: HTTP and signals only."""

import contextlib
import http.client
import json
import os
import random
import signal
import socket
import subprocess
import sys

from testbed.pace import PATIENCE_SECONDS, polls

ROOT = os.path.dirname(os.path.dirname(os.path.realpath(__file__)))


def product(name: str) -> str:
    """A program of the build in $DATAPRISM_BUILD. Without that, it is the newer one of the working and the optimised build."""
    folders = [os.environ["DATAPRISM_BUILD"]] if os.environ.get("DATAPRISM_BUILD") else [".build-working", ".build"]
    paths = [os.path.join(ROOT, folder, "release", name) for folder in folders]
    return max(paths, key=lambda path: os.path.getmtime(path) if os.path.exists(path) else 0)


def binary():
    """The command under test; $DATAPRISM names another."""
    return os.environ.get("DATAPRISM") or product("dataprism")


# Below those of outgoing connections: one of these would take a port before the node listens there.
# `cluster up` takes the ports behind the first one, too, so there are gaps.
PORTS = range(10_000, 32_000, 4)
given_ports = set()


def free_port():
    """Tests that run side by side each have a part of the ports, which $TEST_PORTS names as FIRST-END."""
    part = os.environ.get("TEST_PORTS")
    ports = range(*map(int, part.split("-")), PORTS.step) if part else PORTS
    # Browsers refuse port 10080.
    while left := [port for port in ports if port not in given_ports and port != 10080]:
        port = random.SystemRandom().choice(left)
        given_ports.add(port)
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port
    raise RuntimeError(f"no port from {ports.start} to {ports.stop - 1} is left")


# With this header, an answer's token spells its offsets out.
SPELLED = {"Dataprism-Frontier": "offsets"}


def spelled(topic: str, pushed: dict) -> str:
    """A token that names the end of a push in each of its partitions."""
    ends = {run["partition"]: run["offset"] + run["count"] for run in pushed["offsets"]}
    return "f1" + "".join(f"~{topic}.{partition}.{end}" for partition, end in sorted(ends.items()))


def log_of(folder):
    """The log of nodes that keep their state in a folder; `chaos/kafka.py SCRIPT` runs a script with one in Kafka."""
    return os.environ.get("TEST_LOG") or f"embedded:{folder}/log"


@contextlib.contextmanager
def watched(*nodes):
    """Kills the nodes in the end. After a failure, it shows the end of the first one's log."""
    try:
        yield
    except BaseException:
        if nodes[0].process:
            print(nodes[0].tail(), file=sys.stderr)
        raise
    finally:
        for node in nodes:
            if node.process and node.process.poll() is None:
                node.kill()


class Refused(Exception):
    """An answer that is not 2xx."""

    def __init__(self, status, body):
        super().__init__(f"{status}: {body[:300]!r}")
        self.status = status
        self.body = body


class Node:
    host = "127.0.0.1"
    # For a node with TLS, an ssl.SSLContext. For one that asks for a log-in, the token of requests that name no other.
    tls = token = None

    def __init__(self, data, pipeline, port=None, workers=2, environment=None, log=None):
        self.data, self.pipeline, self.workers = data, pipeline, workers
        self.port = port or free_port()
        self.environment = dict(os.environ, SWIFT_BACKTRACE="enable=no", DATAPRISM_POSTGRES="127.0.0.1:0")
        # Tests kill the same node again and again.
        self.environment |= {"DATAPRISM_PROBATION": "0"} | (environment or {})
        self.log_path = log or os.path.join(os.path.dirname(os.path.abspath(data)), "node.log")
        self.process = None

    @property
    def url(self):
        return f"{'https' if self.tls else 'http'}://{self.host}:{self.port}"

    @property
    def postgres(self) -> tuple[str, int]:
        """Where it speaks PostgreSQL's protocol. Each start takes another port, unless DATAPRISM_POSTGRES is in its `environment`."""
        status, _, body = self.request("GET", "/status")
        if status != 200:
            raise Refused(status, body)
        return self.host, int(json.loads(body)["postgres"].rsplit(":", 1)[1])

    def start(self, wait=PATIENCE_SECONDS, options=()):
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(
                [binary(), "dev", self.pipeline, "--data", self.data, "--http", f"127.0.0.1:{self.port}", "--workers",
                 str(self.workers), *options], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.environment)
        if wait:
            self.wait_ready(wait)
        return self

    def wait_ready(self, seconds=PATIENCE_SECONDS):
        for _ in polls(seconds):
            if self.process.poll() is not None:
                raise RuntimeError(f"the node ended with {self.process.returncode}; see {self.log_path}:\n{self.tail()}")
            try:
                status, _, _ = self.request("GET", "/readyz", timeout=PATIENCE_SECONDS)
                if status == 200:
                    return
            except OSError:
                pass
        raise RuntimeError(f"not ready after {seconds} s; see {self.log_path}:\n{self.tail()}")

    def tail(self):
        with open(self.log_path, "rb") as log:
            return log.read()[-2000:].decode(errors="replace")

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def stop(self, seconds=PATIENCE_SECONDS):
        """SIGTERM; returns the exit code."""
        if self.process and self.process.poll() is None:
            self.process.send_signal(signal.SIGTERM)
            try:
                self.process.wait(seconds)
            except subprocess.TimeoutExpired:
                self.kill()
                raise RuntimeError(f"SIGTERM did not end the node within {seconds} s:\n{self.tail()}") from None
        return self.process.returncode if self.process else None

    def command(self, *arguments):
        """What a command of the CLI prints that asks this node. Raises Refused with the exit code if it fails."""
        ended = subprocess.run([binary(), *map(str, arguments)], capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False,
                               env=self.environment | {"DATAPRISM_URL": self.url})
        if ended.returncode:
            raise Refused(ended.returncode, ended.stderr)
        return ended.stdout

    def request(self, method, path, body=None, headers=None, timeout=PATIENCE_SECONDS, reads_body=True):
        """(status, headers, body bytes) of one request on a connection of its own."""
        if self.tls:
            connection = http.client.HTTPSConnection(self.host, self.port, timeout=timeout, context=self.tls)
        else:
            connection = http.client.HTTPConnection(self.host, self.port, timeout=timeout)
        login = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        try:
            connection.request(method, path, body=body, headers=login | (headers or {}))
            answer = connection.getresponse()
            return answer.status, {name.lower(): value for name, value in answer.getheaders()}, answer.read() if reads_body else b""
        except http.client.HTTPException as error:
            raise OSError(str(error)) from error
        finally:
            connection.close()

    def append(self, topic, rows, key=None, timeout=PATIENCE_SECONDS):
        """Appends NDJSON; the answer's JSON. Raises Refused, or OSError when the outcome is unknown."""
        body = "".join(json.dumps(row) + "\n" for row in rows).encode()
        headers = {"Content-Type": "application/x-ndjson"}
        if key:
            headers["Idempotency-Key"] = key
        status, _, answer = self.request("POST", f"/topics/{topic}/records", body, headers, timeout)
        if status // 100 != 2:
            raise Refused(status, answer)
        return json.loads(answer)

    def sql(self, text, after=None, timeout=PATIENCE_SECONDS):
        """The rows of a query as objects. `after` is a token, or a list of them: each covers one append alone."""
        tokens = [after] if isinstance(after, str) else after or []
        path = "/sql" + "".join(f"{'&' if number else '?'}after={token}" for number, token in enumerate(tokens))
        status, _, answer = self.request("POST", path, text.encode(), {"Content-Type": "application/sql"}, timeout)
        if status // 100 != 2:
            raise Refused(status, answer)
        return [json.loads(line) for line in answer.splitlines() if line]
