"""The shop's orders with and without an archive: what ingest costs, and new views from the log, a folder and a slow bucket."""

import http.server
import os
import sqlite3
import statistics
import tempfile
import threading
import time
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import parse_qs, unquote, urlsplit

from . import shop
from .common import Goal, Row, Session, free_port, generated, table
from .job import Job
from .rounds import duckdb
from .server import Server

RECORDS = 4_000_000
PUSH_BYTES = 1 << 20
LATENCY_SECONDS = 0.03
# The archive has documents as text.
DUCKDB_QUERIES = {
    "hourly": shop.VIEWS["hourly"][1],
    "customers": "SELECT found[1], count(DISTINCT found[2]) FROM (SELECT customer->>['$.address.country', '$.email'] AS found FROM orders) GROUP BY 1",
    "articles": shop.VIEWS["articles"][1].replace("(items)", """(from_json(items, '[{"sku": "TEXT", "quantity": "INT", "price": "DECIMAL(12,2)"}]'))"""),
}


class SlowBucket(http.server.ThreadingHTTPServer):
    """As much of S3 as the archive uses. A real server would take the cores that the node needs."""

    request_queue_size = 256

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", free_port()), Request)
        self.objects: dict[str, bytes] = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Request(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def answer(self) -> None:
        time.sleep(LATENCY_SECONDS)
        url, objects = urlsplit(self.path), self.server.objects
        name, code, body = unquote(url.path).removeprefix("/history/"), 200, b""
        if self.command == "PUT":
            objects[name] = self.rfile.read(int(self.headers["Content-Length"]))
        elif self.command == "DELETE":
            objects.pop(name, None)
        elif url.query:
            entries = (f"<Contents><Key>{key}</Key><Size>{len(value)}</Size></Contents>"
                       for key, value in [*objects.items()] if key.startswith(parse_qs(url.query)["prefix"][0]))
            body = f"<ListBucketResult>{''.join(entries)}</ListBucketResult>".encode()
        else:
            first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
            code, body = (206, memoryview(objects[name])[first:last + 1]) if name in objects else (404, b"")
        self.send_response_only(code)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_DELETE = answer


@dataclass
class Run:
    ingest_cpu: float
    size: int = 0
    # By view.
    cpu: dict[str, float] = field(default_factory=dict)
    seconds: dict[str, float] = field(default_factory=dict)
    rows: dict[str, list[Row]] = field(default_factory=dict)


def run(session: Session, place: str | None) -> Run:
    records = session.scaled(RECORDS)
    with Server(session.program, f"CREATE TABLE orders ({shop.COLUMNS})", ["--snapshots", "none", *(["--archive", place] if place else [])]) as server:
        def await_archive(column: str) -> None:
            while server.sql(f"SELECT {column} FROM dataprism.archives") != [(records,)]:
                server.pause(0.5)

        before = server.cpu()
        for path in sorted(generated("shop", records).glob("*.json")):
            with open(path, encoding="utf-8") as file:
                while lines := file.readlines(PUSH_BYTES):
                    server.push("orders", "".join(lines))
        server.wait_for(records)
        if place:
            server.sql("ALTER TABLE orders SET (archive = true, archive_interval = '1 millisecond')")
            await_archive("rows")
            # Each file is read back before the log gives up its records.
            server.sql("ALTER TABLE orders SET (retention = '1 second', archive_interval = '1 hour')")
            await_archive("moved_records")
        made = Run(server.cpu() - before)
        if place:
            [(made.size,)] = server.sql("SELECT bytes FROM dataprism.archives")
        else:
            with closing(sqlite3.connect(f"file:{server.folder}/data/log/log.sqlite?mode=ro", uri=True)) as log:
                [(made.size,)] = log.execute("SELECT sum(size) FROM batches")
        for name, (query, *_) in shop.VIEWS.items():
            samples = []
            for _ in range(session.runs or shop.RUNS):
                before, began = server.cpu(), time.monotonic()
                server.sql(f"CREATE MATERIALIZED VIEW result AS {query}")
                samples.append((server.cpu() - before, time.monotonic() - began))
                made.rows[name] = sorted(server.sql("TABLE result"), key=str)
                server.sql("DROP MATERIALIZED VIEW result")
            made.cpu[name], made.seconds[name] = map(statistics.median, zip(*samples))
        return made


def bench(session: Session) -> None:
    with tempfile.TemporaryDirectory(prefix="dataprism-archive-") as place, SlowBucket() as slow:
        os.environ.update(AWS_ENDPOINT_URL_S3=f"http://127.0.0.1:{slow.server_port}", AWS_ACCESS_KEY_ID="bench", AWS_SECRET_ACCESS_KEY="bench")
        runs = {"log": run(session, None), "folder": run(session, place), "bucket": run(session, "s3://history")}
        slow.shutdown()
        log, folder, bucket = runs.values()
        goals = [Goal("bytes, archive to log", folder.size / log.size, 2, 1.2, is_cost=True),
                 Goal("CPU for ingest, with to without", folder.ingest_cpu / log.ingest_cpu, 2, 1.3, is_cost=True)]
        for name, query in DUCKDB_QUERIES.items():
            if not log.rows[name] == folder.rows[name] == bucket.rows[name]:
                session.differ(f"{name} from the archive and from the log")
            goals += [Goal(f"{name} per core-second, archive to log", log.cpu[name] / folder.cpu[name], 4, 10),
                      Goal(f"{name} per second, bucket to folder", folder.seconds[name] / bucket.seconds[name], 0.7, 0.9)]
            if session.has_peers:
                job = Job(name, lambda: Path(place), {}, [f"CREATE VIEW orders AS FROM '{place}/*/*/data/*.parquet'", query], [])
                goals.append(Goal(f"{name} per core-second, archive to DuckDB", duckdb(job, has_rows=False).cpu / folder.cpu[name], 0.5, 1))
    table("The archive: CPU seconds, and seconds", ["from", "MB", "ingest", *shop.VIEWS],
          [[way, own.size >> 20, f"{own.ingest_cpu:.2f}", *(f"{own.cpu[name]:.3f}, {own.seconds[name]:.3f}" for name in shop.VIEWS)] for way, own in runs.items()])
    session.judge("The archive", goals)
