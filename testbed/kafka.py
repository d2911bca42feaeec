"""Kafka for the tests: the brokers that KAFKA_BROKERS names, or else a broker of their own, noida-db from PyPI, on loopback.

On your brokers, each run has topics of its own, and deletes them. If KAFKA_PIDS lists their processes, faults let one of them stand still.

noida-db loses acknowledged records when it is killed, so it is only ever asked to stop, or held up. Even so it loses those of the last moment: let its
clients stand still before, if it is to start again. And readers of committed records do not
see all that a transactional id writes after it has given up a transaction."""

import atexit
import fcntl
import logging
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

from testbed import venvs
from testbed.node import ROOT, free_port
from testbed.pace import polls

VENV = os.path.join(ROOT, ".build", "kafka-venv")
CALM = os.path.join(VENV, "calm_broker.so")
# For clients of others, which would tell of every broker that a test stops.
QUIET = logging.getLogger("librdkafka")
QUIET.addHandler(logging.NullHandler())
PACKAGES = ["noida-db==0.2.3", "confluent-kafka==2.16.2"]

DELETE = """
import sys
from confluent_kafka.admin import AdminClient
admin = AdminClient({"bootstrap.servers": sys.argv[1], "log_level": 0})
topics = [name for name in admin.list_topics(timeout=30).topics if name.startswith(sys.argv[2])]
for deleted in admin.delete_topics(topics).values() if topics else []:
    deleted.exception()
"""


def install():
    """Installs the broker and a client of others, once; the folder of the newer librdkafka that comes with it."""
    os.makedirs(os.path.dirname(VENV), exist_ok=True)
    with open(VENV + ".lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        libraries = os.path.join(VENV, "lib-kafka")
        if not os.path.exists(libraries):
            venvs.install(VENV, *PACKAGES)
            found = [os.path.join(folder, name) for folder, _, names in os.walk(os.path.join(VENV, "lib")) for name in names]
            shutil.rmtree(libraries + ".new", ignore_errors=True)
            os.makedirs(libraries + ".new")
            # The broker itself, not the script that starts it: its pid is what is stopped and held up.
            for link, path in [("librdkafka.so.1", next(f for f in found if "/librdkafka" in f and ".so" in f)),
                               ("noida-db", next(f for f in found if f.endswith("/noida_db/noida-db")))]:
                os.symlink(path, os.path.join(libraries + ".new", link))
            os.rename(libraries + ".new", libraries)
        source = os.path.join(ROOT, "testbed", "calm_broker.c")
        if not os.path.exists(CALM) or os.path.getmtime(CALM) < os.path.getmtime(source):
            subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", CALM, source], check=True)
    return libraries


class Broker:
    """The tests' own."""

    # What the names of a run's topics begin with, and how many replicas they have.
    prefix, replicas = "", 1
    is_own = can_pause = True

    def __init__(self, folder, port=None, host="127.0.0.1", inside=lambda command: command):
        """`inside` makes a command that runs where the host is."""
        install()
        self.folder, self.port, self.host, self.process, self.inside = folder, port or free_port(), host, None, inside
        # It has a session of its own, so it would outlive a test that fails or is ended.
        atexit.register(self.stop)
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))

    @property
    def address(self):
        return f"{self.host}:{self.port}"

    def log(self, name: str) -> str:
        return f"kafka://{self.address}/{name}"

    def start(self):
        preload = [] if os.environ.get("PLAIN_BROKER") else ["env", f"LD_PRELOAD={CALM}"]
        with open(self.folder + ".out", "a") as out:
            self.process = subprocess.Popen(
                self.inside([*preload, os.path.join(install(), "noida-db"), "start", "--only", "kafka", "--host", self.host,
                             "--kafka-port", str(self.port), "--data-dir", self.folder]), stdout=out, stderr=out,
                start_new_session=True)
        for _ in polls():
            try:
                socket.create_connection((self.host, self.port), 1).close()
                return self
            except OSError:
                if self.process.poll() is not None:
                    break
        raise RuntimeError(f"the broker does not listen on {self.address}: {open(self.folder + '.out').read()[-500:]}")

    def stop(self):
        if self.process and self.process.poll() is None:
            self.process.send_signal(signal.SIGCONT)
            self.process.terminate()
            try:
                self.process.wait(60)
            finally:
                self.process.kill()

    def stop_under(self, signal_clients):
        """Stops it without a loss: its clients stand still until it has answered all they sent, and has ended."""
        signal_clients(signal.SIGSTOP)
        try:
            end, quiet = time.monotonic() + 10, 0
            while quiet < 10 and time.monotonic() < end:
                time.sleep(0.03)
                quiet = 0 if self.is_busy() else quiet + 1
            self.stop()
        finally:
            signal_clients(signal.SIGCONT)

    def is_busy(self):
        try:
            return any(") R " in stat.read_text() for stat in Path(f"/proc/{self.process.pid}/task").glob("*/stat"))
        except OSError:
            return True

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)


class Brokers:
    """Those of KAFKA_BROKERS."""

    is_own = False

    def __init__(self) -> None:
        self.address: str = os.environ["KAFKA_BROKERS"]
        self.prefix, self.replicas = f"test-{os.urandom(4).hex()}-", min(3, len(self.address.split(",")))
        self.pids: list[int] = [int(pid) for pid in os.environ.get("KAFKA_PIDS", "").split(",") if pid]
        self.can_pause, self.paused, self.is_used = bool(self.pids), None, False
        atexit.register(self.stop)
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))

    def log(self, name: str) -> str:
        return f"kafka://{self.address}/{self.prefix}{name}?replication.factor={self.replicas}"

    def start(self) -> "Brokers":
        install()
        self.is_used = True
        return self

    def stop(self) -> None:
        """Deletes the run's topics."""
        self.resume()
        if self.is_used:
            self.is_used = False
            subprocess.run([os.path.join(VENV, "bin", "python"), "-c", DELETE, self.address, self.prefix], check=False)

    def pause(self) -> None:
        if self.pids:
            self.paused = random.choice(self.pids)
            os.kill(self.paused, signal.SIGSTOP)

    def resume(self) -> None:
        if self.paused:
            os.kill(self.paused, signal.SIGCONT)
        self.paused = None


def is_given() -> bool:
    return bool(os.environ.get("KAFKA_BROKERS"))


def brokers(folder: str) -> Broker | Brokers:
    """Those of KAFKA_BROKERS, or else one that keeps its records in this folder. They run."""
    return (Brokers() if is_given() else Broker(folder)).start()


def environment(**more):
    """With a current librdkafka, also for a command that has none beside it."""
    return {**os.environ, "LD_LIBRARY_PATH": install(), **more}


def variables(broker: Broker | Brokers) -> dict[str, str]:
    """What tells scripts and Swift tests to use brokers that run."""
    found = {"LD_LIBRARY_PATH": install(), "KAFKA_BROKERS": broker.address, "TEST_LOG": broker.log("test")}
    return found | ({"KAFKA_PID": str(broker.process.pid)} if broker.is_own else {})
