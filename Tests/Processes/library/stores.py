"""ClickHouse's engine from PyPI, and OpenSearch from conda-forge, on loopback."""

import base64
import fcntl
import http.client
import json
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest
from sink_conformance import Target

from testbed import venvs
from testbed.node import ROOT, free_port
from testbed.server_process import BY_PORT, ServerProcess

SECRETS = {"DATAPRISM_SECRET_STORE": "secret"}


class Store(Target):
    connector: str

    def __init__(self) -> None:
        self.port = free_port()

    def request(self, method: str, path: str, body: str | None = None) -> tuple[int, str]:
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)) as link:
            link.request(method, path, body and body.encode(),
                         {"Content-Type": "application/json", "Authorization": "Basic " + base64.b64encode(b"ada:secret").decode()})
            answer = link.getresponse()
            return answer.status, answer.read().decode()

    def connection(self) -> dict[str, str]:
        return {"connector": self.connector, "url": f"http://127.0.0.1:{self.port}", "user": "ada", "password": "env:DATAPRISM_SECRET_STORE"}

    def crash(self, saves: bool = False, restores: bool = False) -> None:
        BY_PORT[self.port].crash(saves, restores)


class ClickHouse(Store):
    connector = "clickhouse"

    def __call__(self, statement: str) -> list[list]:
        """No rows if the table is not there."""
        status, text = self.request("POST", "/?default_format=JSONCompactEachRow&output_format_json_quote_64bit_integers=0", statement)
        assert status == 200 or "UNKNOWN_TABLE" in text, text
        return [json.loads(line) for line in text.splitlines() if status == 200]

    def options(self) -> dict[str, str]:
        return {"table": "shop.t"}

    def rows(self) -> dict[int, str]:
        return dict(self("SELECT id, note FROM shop.t FINAL"))

    def put(self, key: int, note: str | None) -> None:
        self(f"INSERT INTO shop.t SELECT {key}, '{note}', max(_version), {int(note is None)} FROM shop.t")

    def empty(self) -> None:
        self("TRUNCATE shop.t")

    def drop(self) -> None:
        self("DROP TABLE shop.t")

    def replace(self) -> None:
        self.drop()
        self("DROP TABLE shop._dataprism_sinks")


class OpenSearch(Store):
    connector = "opensearch"

    def __call__(self, method: str, path: str, body: dict | None = None) -> dict[str, Any]:
        return json.loads(self.request(method, path, body and json.dumps(body))[1])

    def documents(self, index: str, query: dict | None = None) -> dict[str, dict]:
        self("POST", f"/{index}/_refresh")
        found = self("POST", f"/{index}/_search", {"size": 10_000, "query": query or {"match_all": {}}})
        return {hit["_id"]: hit["_source"] for hit in found.get("hits", {}).get("hits", [])}

    def options(self) -> dict[str, str]:
        return {"index": "t"}

    def rows(self) -> dict[int, str]:
        return {int(key): row["note"] for key, row in self.documents("t").items()}

    def put(self, key: int, note: str | None) -> None:
        self("PUT" if note else "DELETE", f"/t/_doc/{key}", note and {"id": key, "note": note})

    def empty(self) -> None:
        self("POST", "/t/_refresh")
        self("POST", "/t/_delete_by_query", {"query": {"match_all": {}}})

    def drop(self) -> None:
        self("DELETE", "/t")

    def replace(self) -> None:
        self("DELETE", "/t,dataprism_sinks")


@contextmanager
def running(server: ServerProcess) -> Iterator[None]:
    try:
        server.start()
        yield
    finally:
        server.kill()


@contextmanager
def clickhouse(folder: Path) -> Iterator[ClickHouse]:
    store, python = ClickHouse(), venvs.install(Path(ROOT, ".build-chdb"), "chdb-core==26.11.1")
    (place := folder / "clickhouse").mkdir()
    command = [python, Path(__file__).with_name("clickhouse_port.py"), str(store.port)]
    with running(ServerProcess(store.port, command, {"cwd": str(place)}, lambda: store("SELECT 1"), signal.SIGKILL)):
        yield store


@contextmanager
def opensearch(_: Path) -> Iterator[OpenSearch]:
    """TEST_OPENSEARCH may name an environment of conda that has it. It runs on the system's Java."""
    # It refuses to run as root, and another user may not enter the repository.
    prefix = Path(os.environ.get("TEST_OPENSEARCH", "/var/tmp/dataprism-opensearch"))
    home, store = prefix / "libexec/opensearch", OpenSearch()
    with open(__file__) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not home.exists():
            if not shutil.which("micromamba"):
                pytest.skip("OpenSearch comes from conda-forge: install micromamba")
            subprocess.run(["micromamba", "create", "-q", "-y", "--no-deps", "-p", prefix, "-c", "conda-forge", "opensearch=2.19.1"], check=True)
    with tempfile.TemporaryDirectory(prefix="opensearch-", dir="/tmp") as place:
        shutil.copytree(home / "config", f"{place}/config")
        (home / "plugins").mkdir(exist_ok=True)
        user = {"user": "nobody"} if os.geteuid() == 0 else {}
        if user:
            subprocess.run(["chown", "-R", "nobody", place], check=True)
        settings = {"path.data": f"{place}/data", "path.logs": f"{place}/logs", "network.host": "127.0.0.1", "http.port": store.port,
                    "transport.port": free_port(), "discovery.type": "single-node", "cluster.routing.allocation.disk.threshold_enabled": "false"}
        command = ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Djava.security.manager=allow", "-Dlog4j2.disable.jmx=true",
                   f"-Dopensearch.path.home={home}", f"-Dopensearch.path.conf={place}/config", "-Dopensearch.distribution.type=tar",
                   "-cp", f"{home}/lib/*", "org.opensearch.bootstrap.OpenSearch", *(f"-E{name}={value}" for name, value in settings.items())]
        with running(ServerProcess(store.port, command, {"cwd": place, "stdout": subprocess.DEVNULL, **user},
                                   lambda: store.request("GET", "/_cluster/health?wait_for_status=yellow")[0] == 200, signal.SIGKILL)):
            yield store
