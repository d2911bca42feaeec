#!/usr/bin/env python3
"""Times queries on DuckDB, in memory: duckdb_queries.py THREADS RUNS SET_UP QUERY…

Prints a line for each query, with the median of its seconds. The set-up and one first run do not count.
"""

import statistics
import sys
import timeit

import duckdb


def main() -> None:
    threads, runs, set_up, *queries = sys.argv[1:]
    connection = duckdb.connect(config={"threads": int(threads), "autoinstall_known_extensions": False})
    connection.execute(f"SET enable_progress_bar = false; {set_up}")
    for query in queries:
        seconds = timeit.repeat(lambda query=query: connection.execute(query).fetchall(), number=1, repeat=int(runs) + 1)
        print(statistics.median(seconds[1:]))


if __name__ == "__main__":
    main()
