"""Rows of a database into the log, beside the server's own clients. And the time from a commit to the row in a view."""

import bisect
import contextlib
import os
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from .common import Goal, Session, free_port, measured, table
from .postgres import PROGRAMS, Postgres
from .server import Server

ROWS, ROWS_OF_TRANSACTION, RATE, SECONDS = 2_000_000, 100, 2000, 20
# The source is made later, so that the start of the node does not count.
PIPELINE = "CREATE TABLE unused (n int);"
TABLE = "CREATE TABLE orders (id bigint PRIMARY KEY, customer int, amount decimal(10,2), note varchar(80), placed timestamp)"
ROW = "n, n % 1000, n % 9973 / 7, md5(concat(n)), TIMESTAMP '2026-01-01 10:00:00'"


def source(connector: str, port: int, user: str, database: str) -> str:
    return (f"CREATE SOURCE orders WITH (connector = '{connector}', host = '127.0.0.1', port = {port}, user = '{user}', "
            f"database = '{database}', table = 'orders')")


def rate(server: Server, statement: str, count: int) -> float:
    """Rows a second, from the statement that starts the source until the log has them."""
    def appended() -> int:
        return sum(records or 0 for records, in server.sql("SELECT records FROM dataprism.tasks"))
    before, began = appended(), time.monotonic()
    server.request("POST", "/sql", statement)
    # A task that goes on may count from 0 again.
    while appended() not in (count, before + count):
        server.pause(0.01)
    return count / (time.monotonic() - began)


def own_rate(command: list[str], count: int) -> float:
    began = time.monotonic()
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    return count / (time.monotonic() - began)


def speeds(program: str, create: str, count: int, copy: list[str], write: Callable[[], list[str]]) -> list[float]:
    """Of the first copy and of the changes: ours, and the client's. `write` adds rows, and returns the command that reads them."""
    with Server(program, PIPELINE) as server:
        found = [own_rate(copy, count), rate(server, create, count + 1)]
        server.request("POST", "/sql", "ALTER SOURCE orders PAUSE")
        return [*found, own_rate(write(), count), rate(server, "ALTER SOURCE orders RESUME", count)]


def of_postgres(program: str, postgres: Postgres, count: int) -> list[float]:
    postgres.sql(f"{TABLE}; INSERT INTO orders SELECT {ROW} FROM generate_series(0, {count}) n; CREATE PUBLICATION peer FOR TABLE orders")
    postgres.sql("VACUUM ANALYZE orders")

    def write() -> list[str]:
        postgres.sql("SELECT pg_create_logical_replication_slot('peer', 'pgoutput')")
        postgres.sql(f"""DO $$ BEGIN FOR k IN 0..{count // ROWS_OF_TRANSACTION - 1} LOOP INSERT INTO orders SELECT {ROW} FROM generate_series(
                         {count} + k * {ROWS_OF_TRANSACTION} + 1, {count} + (k + 1) * {ROWS_OF_TRANSACTION}) n; COMMIT; END LOOP; END $$""")
        [[end]] = postgres.sql("SELECT pg_current_wal_lsn()")
        return postgres.client("pg_recvlogical", "--slot=peer", "--start", "--file=-", "--fsync-interval=0", f"--endpos={end}",
                               "-o", "proto_version=1", "-o", "publication_names=peer")
    return speeds(program, source("postgres", postgres.port, "postgres", "postgres"), count,
                  postgres.client("psql", "-X", "-c", "COPY orders TO STDOUT"), write)


@contextlib.contextmanager
def mariadb() -> Iterator[int]:
    port = free_port()
    with tempfile.TemporaryDirectory(prefix="dataprism-bench-") as folder:
        common = ["--no-defaults", f"--datadir={folder}/data", *(["--user=root"] if os.geteuid() == 0 else [])]
        measured(["mariadb-install-db", *common, "--auth-root-authentication-method=normal"])
        server = subprocess.Popen(["/usr/sbin/mariadbd", *common, "--bind-address=127.0.0.1", f"--port={port}", f"--socket={folder}/socket",
                                   "--log-bin=binlog", "--binlog-format=ROW", "--innodb-buffer-pool-size=1G", "--innodb-flush-log-at-trx-commit=2"],
                                  stderr=subprocess.DEVNULL)
        try:
            while server.poll() is None and not Path(folder, "socket").exists():
                time.sleep(0.1)
            yield port
        finally:
            server.kill()
            server.wait()


def of_mariadb(program: str, count: int) -> list[float]:
    with mariadb() as port:
        login = ["--no-defaults", "-h", "127.0.0.1", "-P", str(port), "-u", "root"]

        def sql(text: str) -> list[str]:
            return ["mariadb", *login, "--batch", "--quick", "--delimiter=//", "test", "-e", text]
        measured(sql(f"{TABLE} // INSERT INTO orders SELECT {ROW} FROM (SELECT seq AS n FROM seq_0_to_{count}) s // FLUSH BINARY LOGS"))

        def write() -> list[str]:
            measured(sql(f"""FOR k IN 0..{count // ROWS_OF_TRANSACTION - 1} DO INSERT INTO orders SELECT {ROW} FROM (
                             SELECT {count} + k * {ROWS_OF_TRANSACTION} + seq AS n FROM seq_1_to_{ROWS_OF_TRANSACTION}) s; END FOR"""))
            # Without --verbose, it would not read the rows.
            return ["mariadb-binlog", *login, "--read-from-remote-server", "--verbose", "--base64-output=decode-rows", "binlog.000002"]
        return speeds(program, source("mysql", port, "root", "test"), count, sql("SELECT * FROM orders"), write)


def delays(program: str, postgres: Postgres, count: int) -> tuple[list[float], float]:
    """The ms from each transaction's insert until a query of the view counts it, sorted. And the transactions a second."""
    postgres.sql("DROP TABLE orders; CREATE TABLE orders (id bigserial PRIMARY KEY, placed timestamptz DEFAULT clock_timestamp())")
    postgres.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active")
    script = postgres.folder / "insert.sql"
    script.write_text("INSERT INTO orders DEFAULT VALUES;\n")
    with Server(program, PIPELINE) as server:
        server.request("POST", "/sql", source("postgres", postgres.port, "postgres", "postgres"))
        server.request("POST", "/sql", "CREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM orders")
        while not server.sql("SELECT 1 FROM dataprism.tasks WHERE delay IS NOT NULL AND coalesce(notes, '') NOT LIKE '%copying%'"):
            server.pause(0.05)
        writer = subprocess.Popen(postgres.client("pgbench", "-n", "-M", "prepared", "-c", "8", "-t", str(count // 8), "-R", str(RATE), "-f", str(script)),
                                  stdout=subprocess.DEVNULL)
        counts, times = [0], [0.0]
        while counts[-1] < count // 8 * 8:
            counts.append(server.sql("SELECT n FROM counted")[0][0])
            times.append(time.time())
            server.pause(0.001)
        writer.wait()
    placed = [float(row[0]) for row in postgres.sql("SELECT extract(epoch FROM placed) FROM orders ORDER BY 1")]
    return (sorted((times[bisect.bisect_left(counts, number)] - at) * 1000 for number, at in enumerate(placed, 1)),
            len(placed) / (placed[-1] - placed[0]))


def bench(session: Session) -> None:
    count = max(session.scaled(ROWS) // ROWS_OF_TRANSACTION, 1) * ROWS_OF_TRANSACTION
    if not PROGRAMS.exists():
        return
    with Postgres(["--wal_level=logical"]) as postgres:
        found = {"PostgreSQL": of_postgres(session.program, postgres, count)}
        late, reached = delays(session.program, postgres, max(session.scaled(RATE * SECONDS), 80))
    found["MariaDB"] = of_mariadb(session.program, count)
    median, tail = late[len(late) // 2], late[len(late) * 99 // 100]
    session.results.append({"suite": "databases", "rows_per_second": found, "p50_ms": median, "p99_ms": tail, "transactions_per_second": reached})
    table("Rows a second", ["", "its client copies", "we copy", "its client reads changes", "we read changes"],
          [[name, *(f"{figure:,.0f}" for figure in figures)] for name, figures in found.items()])
    table("From a commit in PostgreSQL to the view", ["transactions a second", "p50 ms", "p99 ms"], [[f"{reached:,.0f}", f"{median:.1f}", f"{tail:.1f}"]])
    session.judge("Databases", [
        *(Goal(f"{name}: {what}, to its own client", figures[place + 1] / figures[place], least, 0.8)
          for name, figures in found.items() for what, place, least in (("the first copy", 0, 0.6), ("changes", 2, 0.5))),
        Goal("p99 from a commit to the view, in ms", tail, 50, 25, is_cost=True)])
