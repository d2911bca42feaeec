#!/usr/bin/env python3
"""The nearest vectors beside pgvector without an index, and a rare word beside PostgreSQL with GIN.

  .build-pytest/bin/python bench/search.py [vectors] [words]

$DATAPRISM names the program. `make test` makes that Python.
"""

import statistics
import sys
import time
from collections.abc import Sequence

import numpy as np
import psycopg
from pgvector.psycopg import register_vector
from planner import connect, real_postgres, running

from testbed.real_postgres import pgvector_programs

DICE = np.random.default_rng(1)


def compare(kind: str, values: Sequence[object], index: str, query: str, wanted: Sequence[object]) -> None:
    with running() as node, real_postgres({"shared_buffers": "512MB"}, pgvector_programs()) as url:
        both = [connect(node), psycopg.connect(url, autocommit=True)]
        for db in both:
            db.execute(f"CREATE EXTENSION vector; CREATE TABLE t (id int PRIMARY KEY, v {kind})")
            register_vector(db)
            for first in range(0, len(values), 10_000):
                with db.cursor().copy("COPY t FROM STDIN (FORMAT binary)") as copy:
                    copy.set_types(["int4", kind])
                    for row in enumerate(values[first:first + 10_000], first):
                        copy.write_row(row)
            db.execute(index)
            db.execute("VACUUM ANALYZE t")
        times: list[list[float]] = [[], []]
        for value in wanted:
            rows = []
            for db, own in zip(both, times, strict=True):
                began = time.perf_counter()
                rows.append(db.execute(query, [value]).fetchall())
                own.append(time.perf_counter() - began)
            assert rows[0] == rows[1]
        ours, theirs = map(statistics.median, times)
        print(f"{kind}: {ours * 1e3:.2f} ms, PostgreSQL {theirs * 1e3:.2f} ms, {theirs / ours:.2f} times its speed")


def vectors() -> None:
    rows = list(DICE.random((100_000, 384), np.float32))
    compare("vector", rows, "SELECT", "SELECT id FROM t ORDER BY v <-> %s LIMIT 10", rows[:40])


def words() -> None:
    texts = [f"the order {'came late' if number % 3 else 'was fine'} item{number}" for number in DICE.integers(200_000, size=1_000_000)]
    compare("text", texts, "CREATE INDEX ON t USING gin (to_tsvector('english', v))",
            "SELECT id FROM t WHERE to_tsvector('english', v) @@ to_tsquery('english', %s) ORDER BY id", [f"item{number}" for number in range(500)])


if __name__ == "__main__":
    for name in sys.argv[1:] or ["vectors", "words"]:
        {"vectors": vectors, "words": words}[name]()
