#!/usr/bin/env python3
"""Runs a command beside a Kafka broker, or beside those that KAFKA_BROKERS names: see testbed/kafka.py.

    chaos/kafka.py [--data DIR] COMMAND...

runs COMMAND with KAFKA_BROKERS=host:port and KAFKA_PID set, and with TEST_LOG=kafka://…, where the other scripts keep their log then; it stops
the broker when the command ends, and keeps its records in DIR if one is given.
"""

import os
import shutil
import signal
import subprocess
import sys
import tempfile

from testbed.kafka import brokers, variables


def main():
    arguments = sys.argv[1:]
    kept = arguments.pop(1) if arguments[:1] == ["--data"] else None
    arguments = arguments[1:] if kept else arguments
    folder = kept or tempfile.mkdtemp(prefix="dataprism-kafka-")
    os.makedirs(folder, exist_ok=True)
    broker = brokers(os.path.join(folder, "data"))
    try:
        command = subprocess.Popen(arguments, env=os.environ | variables(broker))
        # Ctrl-C reaches the command, too, which then needs the broker to stop in order.
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        signal.signal(signal.SIGTERM, lambda *_: command.terminate())
        return command.wait()
    finally:
        broker.stop()
        if not kept:
            shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main())
