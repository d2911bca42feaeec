#!/usr/bin/env python3
"""Files that are large, missing, cut off, unusable or replaced: `dataprism run` ends with an error that names them, and a node says
everywhere which source has stopped."""

import gzip
import os
import subprocess
import sys
import tempfile
import time

from node import Node, binary

# Virtual files were once read up to here only.
LARGE = 64 << 20


def check(name, is_right, seen=""):
    if not is_right:
        sys.exit(f"files: WRONG: {name}: {seen}")
    print(f"ok: {name}", flush=True)


def wait(name, is_right):
    end = time.monotonic() + 60
    while not is_right():
        if time.monotonic() > end:
            check(name, False)
        time.sleep(0.05)
    check(name, True)


def pipeline(folder, path, options="", columns="id bigint, name text"):
    """A table over a file, with a view."""
    place = os.path.join(folder, "job.sql")
    with open(place, "w", encoding="utf-8") as file:
        file.write(f"CREATE TABLE parts ({columns}) WITH (connector = 'file', path = '{path}'{options});\n"
                   "CREATE MATERIALIZED VIEW all_parts AS SELECT count(*) AS parts, max(name) AS name FROM parts;\n")
    return place


def run(folder, path, options="", **more):
    """`dataprism run` with fresh data; its exit status, and all that it prints."""
    with tempfile.TemporaryDirectory(dir=folder) as data:
        done = subprocess.run([binary(), "run", pipeline(folder, path, options, **more), "--data", data], capture_output=True, text=True,
                              timeout=120, check=False)
    return done.returncode, done.stdout + done.stderr


def jobs(folder):
    path = os.path.join(folder, "parts.csv")
    with open(path, "w", encoding="utf-8") as file:
        file.write("name;colour;id\nbolt;red;1\nnut;blue;2\n")
    status, text = run(folder, path, ", format = 'csv'")
    check("a job shows its rows, and which column is left out",
          status == 0 and "2 | nut" in text and 'no column is named "colour"' in text, text)
    status, text = run(folder, path, ", format = 'csv'", columns="name bigint, colour bigint")
    check("a job fails if every record is refused", status == 1 and 'all records of "parts" were refused' in text, text)

    gone = os.path.join(folder, "gone.json")
    status, text = run(folder, gone)
    check("a missing file is named", status == 1 and gone in text, text)
    packed = gzip.compress(os.urandom(3000).hex().encode() + b"\n" + b'{"id":1}\n' * 9)
    with open(path, "wb") as file:
        file.write(packed[:len(packed) // 2])
    status, text = run(folder, path)
    check("a file that is cut off is named", status == 1 and path in text and "ends within" in text, text)

    path = os.path.join(folder, "large.json")
    line = b'{"id":7,"name":"a part with a name of some length, so that few lines make a large file"}\n'
    lines = LARGE // len(line) + 50_000
    with open(path, "wb") as file:
        file.write(line * lines)
    status, text = run(folder, path, ", storage = 'virtual'")
    check("a large virtual file is read to its end", status == 0 and str(lines) in text.split(), text)


def stopped(folder):
    path = os.path.join(folder, "grows.json")
    with open(path, "w", encoding="utf-8") as file:
        file.write('{"id":1,"name":"bolt"}\n')
    job = pipeline(folder, path, ", storage = 'virtual', follow = 'true'")
    with tempfile.TemporaryDirectory(dir=folder) as data:
        node = Node(os.path.join(data, "data"), job).start()
        try:
            os.rename(path, path + ".1")
            with open(path, "w", encoding="utf-8") as file:
                file.write('{"id":2,"name":"nut"}\n')
            wait("answers name the stopped source",
                 lambda: node.request("GET", "/views/all_parts")[1].get("dataprism-stale") == "parts")
            status = subprocess.run([binary(), "status", "--url", f"http://{node.host}:{node.port}"], capture_output=True, text=True,
                                    timeout=60, check=False).stdout
            check("so does the status, with what to do", "replaced" in status and "stored" in status, status)
            wait("so does the node's output", lambda: "parts has stopped: " in node.tail())
        finally:
            node.stop()


def leftovers(folder):
    """A writer that was replaced while it stood still must not delete what its successor has prepared."""
    out, job = os.path.join(folder, "out"), os.path.join(folder, "sink.sql")
    os.mkdir(out)
    with open(job, "w", encoding="utf-8") as file:
        file.write(f"CREATE TABLE t (n int); CREATE SINK s FROM t WITH (connector = 'file', path = '{out}', interval = '0 s');")
    node = Node(os.path.join(folder, "sink-data"), job).start()
    try:
        wait("a sink marks its folder", lambda: any(name.endswith(".sink") for name in os.listdir(out)))
        node.stop()
        mark = next(name for name in os.listdir(out) if name.endswith(".sink")).removesuffix("sink")
        earlier, later = (os.path.join(out, f"{mark}77.{writer}.part") for writer in (0, 999))
        for path in (earlier, later):
            os.mknod(path)
        node.start().append("t", [{"n": 1}])
        wait("an earlier writer's unfinished file goes", lambda: not os.path.exists(earlier))
    finally:
        node.stop()
    check("a later writer's stays", os.path.exists(later))


def main():
    with tempfile.TemporaryDirectory(prefix="dataprism-") as folder:
        jobs(folder)
        stopped(folder)
        leftovers(folder)
    print("files: all right")


main()
