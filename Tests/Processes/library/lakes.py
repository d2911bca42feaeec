"""Other engines that read Iceberg tables, and a REST catalog."""

import collections
import contextlib
import fcntl
import json
import os
import shutil
import subprocess
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import duckdb
import pytest
from pyiceberg.table import StaticTable, Table

from testbed import venvs
from testbed.node import ROOT, free_port
from testbed.support import until

KEY, SECRET = "test-key", "test-secret"
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


def s3_settings(url: str) -> dict[str, str]:
    """With a region, PyIceberg asks nobody else for it."""
    return {"s3.endpoint": url, "s3.region": "us-east-1", "s3.access-key-id": KEY, "s3.secret-access-key": SECRET}


def bag(rows: Iterable[dict]) -> collections.Counter[str]:
    return collections.Counter(json.dumps(row, sort_keys=True, default=str) for row in rows)


def opened(location: str | Path, settings: dict[str, str] | None = None) -> Table:
    return StaticTable.from_metadata(str(location), settings or {})


def pyiceberg_rows(table: Table, *columns: str, condition: str = "true") -> list[dict]:
    return table.scan(condition, columns or ("*",)).to_arrow().to_pylist()


def duckdb_rows(table: Table, columns: str) -> list[dict]:
    """DuckDB downloads its extension for Iceberg when it needs it, and tests download nothing. So it gets the lists of files."""
    entries = [entry.data_file for manifest in table.current_snapshot().manifests(table.io) for entry in manifest.fetch_manifest_entry(table.io)]
    data, deletes = ([file.file_path for file in entries if file.content == content] for content in (0, 1))
    without = f"ANTI JOIN read_parquet({deletes}) gone ON gone.file_path = own.filename AND gone.pos = own.file_row_number" * bool(deletes)
    with duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1}) as engine:
        found = engine.sql(f"SELECT {columns} FROM read_parquet({data}, filename = true, file_row_number = true, union_by_name = true) own {without}")
        return [dict(zip(found.columns, row)) for row in found.fetchall()]


def clickhouse_rows(location: str | Path, columns: str) -> list[dict]:
    """It shares no code for Iceberg with PyIceberg."""
    python = venvs.install(Path(ROOT, ".build-chdb"), "chdb-core==26.11.1")
    query = f"SELECT {columns} FROM icebergLocal('{location}')"
    text = subprocess.check_output([python, "-c", "import chdb, sys; print(chdb.query(sys.argv[1], 'JSONEachRow'))", query], text=True, cwd=location)
    return [json.loads(line) for line in text.splitlines() if line]


SAIL = """
import json, sys
from pysail.spark import SparkConnectServer
from pyspark.sql.connect.session import SparkSession
server = SparkConnectServer("127.0.0.1", int(sys.argv[1]))
server.start()
session = SparkSession.builder.remote(f"sc://127.0.0.1:{sys.argv[1]}").getOrCreate()
for line in sys.stdin:
    print(json.dumps([row.asDict() for row in session.sql(line).collect()]), flush=True)
"""


@contextlib.contextmanager
def sail() -> Iterator[Callable[[str], list[dict]]]:
    """Runs statements in Sail, an engine for Spark's SQL with its own code for Iceberg."""
    python = venvs.install(Path(ROOT, ".build-sail"), "pysail==0.7.2", "pyspark-client==4.2.0")
    with subprocess.Popen([python, "-c", SAIL, str(free_port())], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env={"SPARK_HOME": str(python.parent)}) as engine:
        def sql(statement: str) -> list[dict]:
            print(*statement.split(), file=engine.stdin, flush=True)
            return json.loads(engine.stdout.readline())

        try:
            yield sql
        finally:
            engine.kill()


def seaweedfs(folder: Path) -> tuple[str, str]:
    """Starts it, with the table bucket `warehouse`. Returns the URLs of its catalog and of its S3."""
    weed = Path(ROOT, ".build-seaweedfs/bin/weed")
    with open(__file__) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not weed.exists():
            if not shutil.which("micromamba"):
                pytest.skip("SeaweedFS comes from conda-forge: install micromamba")
            subprocess.run(["micromamba", "create", "-qy", "--no-deps", "-p", weed.parent.parent, "-c", "conda-forge", "seaweedfs=4.18"], check=True)
    ports = {f"{part}.port{kind}": free_port() for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")} | {"s3.port.iceberg": free_port()}
    (folder / "weed").mkdir()
    users = [{"name": "admin", "credentials": [{"accessKey": KEY, "secretKey": SECRET}]}, {"name": "anonymous"}]
    (folder / "weed/users.json").write_text(json.dumps({"identities": [user | {"actions": ["Admin", "Read", "Write", "List"]} for user in users]}))
    with open(folder / "weed.txt", "wb") as log:
        subprocess.Popen([weed, "server", "-s3", "-s3.config=users.json", "-ip=127.0.0.1", "-dir=.", "-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=50",
                          "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock", *(f"-{name}={port}" for name, port in ports.items())],
                         cwd=folder / "weed", stdout=log, stderr=log, env={})
    catalog, s3 = (f"http://127.0.0.1:{ports[name]}" for name in ("s3.port.iceberg", "s3.port"))
    request = urllib.request.Request(s3, b'{"name": "warehouse"}', {"X-Amz-Target": "S3Tables.CreateTableBucket", "Content-Type": "application/x-amz-json-1.1"})
    until("a table bucket", lambda: urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request))
    return catalog, s3
