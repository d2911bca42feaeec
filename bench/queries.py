#!/usr/bin/env python3
"""Queries over one large view beside PostgreSQL.

  bench/queries.py BINARY [--rows 2800000] [--runs 9]

Both get the same rows from the same file, and their answers are compared. They are asked in turn, so that a change of the machine's
speed meets both. PostgreSQL has the rows in memory, with an index on the key and two workers for a query. Dataprism answers over HTTP.
To reach: a ratio of 1.
"""

import argparse
import http.client
import json
import os
import pwd
import random
import statistics
import subprocess
import sys
import tempfile
import time

from testbed.postgres_programs import PROGRAMS, VERSION

KINDS = 1000
PIPELINE = """
CREATE TABLE rows (id bigint PRIMARY KEY, kind integer, amount bigint, note text)
WITH (connector = 'file', path = '{path}', format = 'csv');
CREATE MATERIALIZED VIEW items AS SELECT id, kind, amount, note FROM rows;
"""
QUERIES = {
    "total": "SELECT count(*) AS n, sum(amount) AS amount FROM items",
    "group": "SELECT kind, count(*) AS n, sum(amount) AS amount FROM items GROUP BY kind",
    "filter": "SELECT id, amount FROM items WHERE amount > 999000",
    "top 10": "SELECT id, amount, note FROM items ORDER BY amount DESC, id LIMIT 10",
}


class Postgres:
    """A server with the rows, in a folder of its own."""

    def __init__(self, folder, path):
        self.folder, self.user = folder, []
        if os.geteuid() == 0:
            user = pwd.getpwnam("postgres")
            os.chown(folder, user.pw_uid, user.pw_gid)
            self.user = ["setpriv", f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups"]
        data = os.path.join(folder, "data")
        subprocess.run([*self.user, f"{PROGRAMS}/initdb", "-D", data, "-U", "bench", "--auth=trust", "--locale=C.UTF-8", "--no-sync"],
                       check=True, cwd="/", stdout=subprocess.DEVNULL)
        with open(os.path.join(folder, "log"), "wb") as log:
            self.process = subprocess.Popen(
                [*self.user, f"{PROGRAMS}/postgres", "-D", data, "-k", folder, "-c", "listen_addresses=", "-c", "fsync=off", "-c", "jit=off",
                 "-c", "shared_buffers=2GB", "-c", "work_mem=256MB", "-c", "max_parallel_workers_per_gather=2"],
                cwd="/", stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        while subprocess.run([f"{PROGRAMS}/pg_isready", "-q", "-h", folder], check=False).returncode:
            if self.process.poll() is not None:
                sys.exit(f"PostgreSQL ended with {self.process.returncode}; see {folder}/log")
            time.sleep(0.05)
        self.run("CREATE TABLE items (id bigint PRIMARY KEY, kind integer, amount bigint, note text)",
                 f"\\copy items FROM '{path}' WITH (FORMAT csv, HEADER)", "VACUUM ANALYZE items")

    def run(self, *texts):
        command = ["psql", "-h", self.folder, "-U", "bench", "-d", "postgres", "-X", "-q", "-t", "-A", "-v", "ON_ERROR_STOP=1"]
        for text in texts:
            command += ["-c", text]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()

    def ask(self, text):
        """The rows and the milliseconds, once the session knows the table."""
        lines = self.run(text, "\\timing on", text)
        times = [line for line in lines if line.startswith("Time: ")]
        rows = [tuple(line.split("|")) for line in lines if not line.startswith("Time: ")]
        return rows[len(rows) // 2:], float(times[0].split()[1])

    def stop(self):
        self.process.terminate()
        self.process.wait()


def shown(rows):
    return sorted(tuple(str(value) for value in row) for row in rows)


class Client:
    """One connection to a node."""

    def __init__(self, node):
        self.connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=120)

    def request(self, method, path, body=None):
        """The answer and the milliseconds."""
        began = time.perf_counter()
        self.connection.request(method, path, body)
        answer = self.connection.getresponse()
        text = answer.read()
        took = (time.perf_counter() - began) * 1000
        if answer.status != 200:
            sys.exit(f"{method} {path} {body or ''}: {answer.status} {text[:300]!r}")
        return text, took

    def ask(self, text):
        answer, took = self.request("POST", "/sql", text)
        return [tuple(json.loads(line).values()) for line in answer.splitlines()], took


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--rows", type=int, default=2_800_000)
    parser.add_argument("--runs", type=int, default=9, help="rounds; the median counts")
    arguments = parser.parse_args()
    os.environ["DATAPRISM"] = arguments.binary
    from testbed.node import Node
    random.seed(1)
    with tempfile.TemporaryDirectory(prefix="dataprism-queries-") as folder:
        os.chmod(folder, 0o755)
        path, pipeline, home = (os.path.join(folder, name) for name in ("rows.csv", "pipeline.sql", "postgres"))
        os.mkdir(home)
        with open(path, "w", encoding="utf-8") as handle:
            handle.write("id,kind,amount,note\n")
            handle.writelines(f"{number},{number * 7919 % KINDS},{random.randrange(1_000_000)},note {number % 77777}\n" for number in range(arguments.rows))
        with open(pipeline, "w", encoding="utf-8") as handle:
            handle.write(PIPELINE.format(path=path))
        postgres = Postgres(home, path)
        node = Node(os.path.join(folder, "data"), pipeline).start(600)
        try:
            client = Client(node)
            while client.ask("SELECT count(*) AS n FROM items")[0] != [(arguments.rows,)]:
                time.sleep(0.2)
            print(f"\n{arguments.rows:,} rows, ms, median of {arguments.runs} rounds\n{'query':<8}  PostgreSQL {VERSION}{'Dataprism':>11}{'ratio':>7}")
            wrong = 0
            for name, text in QUERIES.items():
                times = []
                for _ in range(arguments.runs):
                    (theirs, first), (ours, second) = postgres.ask(text), client.ask(text)
                    times.append((first, second))
                    wrong += shown(theirs) != shown(ours)
                first, second = (statistics.median(column) for column in zip(*times))
                print(f"{name:<8}{first:>15.1f}{second:>11.1f}{second / first:>7.2f}", flush=True)
        finally:
            node.stop()
            postgres.stop()
    if wrong:
        print(f"{wrong} answers differ from PostgreSQL's")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
