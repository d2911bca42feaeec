#!/usr/bin/env python3
"""What a view costs that joins rows with price bands, beside one that finds the same pairs by an equality.

  bench/bands.py BINARY [--rows 1000000] [--bands 1000] [--runs 5]

A figure is the CPU time of a whole `dataprism run`, which also reads the files. The joins run in turn, and the median
counts. To reach: at most three times the equality join. Otherwise the exit code is 1.
"""

import argparse
import random
import resource
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

RATIO_MAX = 3
WIDTH = 100
PIPELINE = """
CREATE SOURCE bands (id integer, low integer, high integer, prices int4range)
WITH (connector = 'file', path = '{folder}/bands.csv', format = 'csv', storage = 'virtual');
CREATE SOURCE sales (band integer, price integer)
WITH (connector = 'file', path = '{folder}/sales.csv', format = 'csv', storage = 'virtual');
CREATE MATERIALIZED VIEW totals AS
SELECT id, count(*) AS sales, sum(price) AS total FROM sales JOIN bands ON {condition} GROUP BY id;
"""
EQUALITY = "band = id"
CONDITIONS = [EQUALITY, "price BETWEEN low AND high", "price >= low AND (price <= high OR high IS NULL)",
              "prices @> price"]


def write_files(folder, rows, bands):
    with open(folder / "bands.csv", "w", encoding="utf-8") as handle:
        handle.write("id,low,high,prices\n")
        for band in range(bands):
            low, high = band * WIDTH, (band + 1) * WIDTH - 1
            handle.write(f'{band},{low},{high},"[{low},{high}]"\n')
    with open(folder / "sales.csv", "w", encoding="utf-8") as handle:
        handle.write("band,price\n")
        prices = random.Random(1).choices(range(bands * WIDTH), k=rows)
        handle.writelines(f"{price // WIDTH},{price}\n" for price in prices)


def cpu_seconds(binary, folder, condition):
    pipeline = folder / "job.sql"
    pipeline.write_text(PIPELINE.format(folder=folder, condition=condition), encoding="utf-8")
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    with tempfile.TemporaryDirectory(dir=folder) as data:
        result = subprocess.run([binary, "run", pipeline, "--data", data, "--workers", "2", "--json"],
                                capture_output=True, text=True, check=False)
    if result.returncode:
        sys.exit(f"the join on {condition} ended with {result.returncode}:\n{result.stderr}")
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--bands", type=int, default=1000)
    parser.add_argument("--runs", type=int, default=5)
    arguments = parser.parse_args()
    times = {condition: [] for condition in CONDITIONS}
    with tempfile.TemporaryDirectory(prefix="dataprism-bands-") as folder:
        write_files(Path(folder), arguments.rows, arguments.bands)
        for _ in range(arguments.runs):
            for condition in CONDITIONS:
                times[condition].append(cpu_seconds(arguments.binary, Path(folder), condition))
    medians = {condition: statistics.median(found) for condition, found in times.items()}
    print(f"\n{arguments.rows:,} rows against {arguments.bands:,} bands\n{'join on':<50}{'CPU s':>7}{'ratio':>7}")
    for condition, seconds in medians.items():
        print(f"{condition:<50}{seconds:>7.2f}{seconds / medians[EQUALITY]:>7.2f}")
    return 1 if max(medians.values()) > RATIO_MAX * medians[EQUALITY] else 0


if __name__ == "__main__":
    sys.exit(main())
