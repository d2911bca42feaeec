#!/usr/bin/env python3
"""Runs statements on DuckDB, in memory: duckdb_job.py THREADS ROWS_FILE STATEMENT…

The last statement is a query. Its rows are pickled to ROWS_FILE, unless that is empty. Prints the seconds, the CPU seconds
and the peak MB. Python's start and the fetching of the rows do not count.
"""

import pickle
import sys
import time
from pathlib import Path

import duckdb


def main() -> None:
    threads, rows_file, *statements, query = sys.argv[1:]
    connection = duckdb.connect(config={"threads": int(threads), "autoinstall_known_extensions": False})
    connection.execute("SET enable_progress_bar = false")
    started, cpu = time.monotonic(), time.process_time()
    for statement in [*statements, f"CREATE TABLE result AS {query}"]:
        connection.execute(statement)
    seconds, cpu = time.monotonic() - started, time.process_time() - cpu
    status = Path("/proc/self/status").read_text(encoding="utf-8").splitlines()
    print(seconds, cpu, next(int(line.split()[1]) for line in status if line.startswith("VmHWM:")) / 1024)
    if rows_file:
        Path(rows_file).write_bytes(pickle.dumps(connection.execute("FROM result").fetchall()))


if __name__ == "__main__":
    main()
