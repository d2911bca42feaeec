#!/usr/bin/env python3
"""Three processes share one log, copy its write-ahead log all the time, and are killed and frozen at random moments.

  chaos/schedules.py [--schedules 1000] [--seed 1]

After each schedule SQLite's integrity check must pass and every acknowledged append must be where it was acknowledged, once. Without
kills and freezes that took effect the run is void.
"""

import argparse
import os
import random
import shutil
import signal
import sqlite3
import sys
import tempfile
import time

from testbed import pace
from testbed.stress import Stress

PROCESSES = 3
# Then a new log: reading all of it after each schedule must stay quick.
SCHEDULES_A_LOG = 40


def run(log, rng, first, counts):
    """One schedule; returns what was acknowledged."""
    running = []
    for number in range(PROCESSES):
        options = ["--name", f"p{number}", "--first", str(first + number * 100_000), "--appends", str(rng.randint(5, 80)),
                   "--in-flight", str(rng.choice([1, 2, 8])), "--checkpoint-bytes", str(rng.choice([1, 60_000, 400_000])),
                   "--write-ahead-bytes", str(rng.choice([1, 200_000, 1_000_000]))]
        running.append(Stress(log, "", options))
    for stress in rng.sample(running, rng.randint(0, PROCESSES)):
        time.sleep(rng.random() * 0.02)
        if stress.process.poll() is not None:
            continue
        if rng.random() < 0.5:
            stress.process.send_signal(signal.SIGKILL)
            counts["kills"] += 1
        else:
            stress.process.send_signal(signal.SIGSTOP)
            time.sleep(rng.random() * 0.02)
            stress.process.send_signal(signal.SIGCONT)
            counts["freezes"] += 1
    acknowledged = []
    for stress in running:
        code, error = stress.finish()
        # Who waited too long for a frozen process says so, and has lost nothing.
        if code not in (0, -signal.SIGKILL) and "[busy]" not in error:
            sys.exit(f"schedules: LogStress ended with {code}: {error} (log kept in {log})")
        acknowledged += stress.acknowledgements
    return acknowledged


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--schedules", type=int, default=1000)
    parser.add_argument("--seed", type=int, default=1)
    pace.add_minutes(parser)
    arguments = parser.parse_args()
    folder = tempfile.mkdtemp(prefix="dataprism-schedules-")
    counts = {"kills": 0, "freezes": 0}
    log, acknowledged, total, done = "", [], 0, 0
    for schedule in pace.rounds(arguments.schedules, arguments.minutes):
        rng = random.Random(f"{arguments.seed}/{schedule}")
        if schedule % SCHEDULES_A_LOG == 0:
            if log:
                shutil.rmtree(log)
            log, acknowledged = os.path.join(folder, str(schedule)), []
        made = run(log, rng, schedule * 1_000_000, counts)
        acknowledged += made
        done += 1
        total += len(made)
        name = f"schedules: seed {arguments.seed}, schedule {schedule}"
        Stress.verify(log, acknowledged, name)
        database = sqlite3.connect(os.path.join(log, "log.sqlite"))
        database.execute("PRAGMA wal_autocheckpoint = 0")
        integrity = database.execute("PRAGMA integrity_check(1)").fetchone()[0]
        database.close()
        if integrity != "ok":
            sys.exit(f"{name}: {integrity} (log kept in {log})")
    shutil.rmtree(folder)
    print(f"schedules: seed {arguments.seed}: {done} schedules of {PROCESSES} processes, {counts['kills']} kills, "
          f"{counts['freezes']} freezes, {total} appends acknowledged, 0 lost, 0 twice")
    if min(counts.values()) * 10 < done:
        sys.exit("schedules: too few kills and freezes took effect: the run is void")


if __name__ == "__main__":
    main()
