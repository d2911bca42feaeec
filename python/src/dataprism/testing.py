"""A node for tests. The fixture `dataprism_node` gives one to each test; use `Node` itself for other scopes."""

import json
import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import final

from ._client import Client
from ._client.login import Address, File, Login
from ._client.nodes import Endpoint, Nodes
from .errors import Error, UnavailableError

__all__ = ["Node"]

# Other settings of the environment could lead a test to a real cluster's log.
INHERITED = ("DATAPRISM_SECRET_", "DATAPRISM_PYTHON", "DATAPRISM_LOG_LEVEL")


def command() -> str:
    name = os.environ.get("DATAPRISM") or "dataprism"
    if found := shutil.which(name) or shutil.which(name, path=sysconfig.get_path("scripts")):
        return found
    raise Error(f"the command {name} is not found", hint="Put dataprism on the PATH, or set DATAPRISM to its path.")


@final
class Node:
    """Starts a node on free loopback ports, with its data in a temporary folder. Use it in `with`, or `close` it.

    pipeline: what `dataprism dev` takes. Or give its statements as `sql`.
    plugins: folders or files. Those in Python run with this interpreter and its packages.
    flags, environment: more settings of the node.
    timeout: seconds that a start may take.
    """

    url: str
    postgres_url: str
    client: Client

    def __init__(
        self, pipeline: File | None = None, *, sql: str | None = None, plugins: File | Sequence[File] = (),
        flags: Sequence[str] = (), environment: Mapping[str, str] | None = None, timeout: float = 120,
    ) -> None:
        if pipeline and sql:
            raise ValueError("give either pipeline or sql")
        self._command = [command()]
        self._folder = Path(tempfile.mkdtemp(prefix="dataprism-"))
        self._process: subprocess.Popen[bytes] | None = None
        self._timeout, self.url = timeout, "http://127.0.0.1:0"
        if sql:
            pipeline = self._folder / "pipeline.sql"
            pipeline.write_text(sql, "utf-8")
        self._command += ["dev", os.fspath(pipeline)] if pipeline else ["node"]
        for place in [plugins] if isinstance(plugins, (str, os.PathLike)) else plugins:
            self._command += ["--plugins", os.fspath(place)]
        self._command += ["--data", str(self._folder / "data"), "--postgres", "127.0.0.1:0", "--json", *flags]
        inherited = {
            name: value for name, value in os.environ.items()
            if not name.startswith("DATAPRISM_") or name.startswith(INHERITED)}
        self._environment = {"DATAPRISM_PYTHON": sys.executable, "DATAPRISM_WORKERS": "2", **inherited, **(environment or {})}
        try:
            self.start()
        except BaseException:
            self.kill()
            shutil.rmtree(self._folder)
            raise
        self.client = Client(Nodes([self._endpoint()], retry_for=timeout))

    @property
    def log(self) -> str:
        """What it has printed since its last start."""
        return (self._folder / "node.log").read_text("utf-8", "replace")

    def start(self) -> None:
        """Starts it again, with the same data and URL, and waits until it is ready."""
        self.kill()
        with open(self._folder / "node.log", "wb") as log:
            self._process = subprocess.Popen(
                [*self._command, "--http", self.url.removeprefix("http://")], env=self._environment,
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        end = time.monotonic() + self._timeout
        while not self._is_ready():
            if self._process.poll() is not None:
                raise Error(f"the node has ended with exit code {self._process.returncode}:\n{self.log[-4000:]}")
            if time.monotonic() > end:
                raise Error(f"the node is not ready after {self._timeout} seconds:\n{self.log[-4000:]}")
            time.sleep(0.02)

    def kill(self) -> None:
        """Ends it as a crash would."""
        if self._process:
            self._process.kill()
            self._process.wait()

    def close(self) -> None:
        """Ends it, and deletes its data."""
        self.client.close()
        self.kill()
        shutil.rmtree(self._folder, ignore_errors=True)

    def __enter__(self) -> "Node":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _endpoint(self) -> Endpoint:
        return Endpoint(Address(self.url), Login(), self._timeout)

    def _is_ready(self) -> bool:
        whole_lines = self.log.split("\n")[:-1]
        if not (ready := next((json.loads(line) for line in whole_lines if line.startswith('{"event":"ready"')), None)):
            return False
        self.url, self.postgres_url = ready["http"], ready["postgres"]
        try:
            return bool(self._endpoint().request("/readyz"))
        except UnavailableError:
            return False
