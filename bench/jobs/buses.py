"""Messages from a broker into the log, beside a reader that has only the broker's C library."""

import contextlib
import getpass
import os
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from .common import PEERS, Goal, Session, compiled, free_port, measured, table
from .server import Server

MESSAGES = 300_000
INPUTS = {"amqp": "queue = 'ours'", "mqtt": "topics = 'ours'", "nats": "stream = 'ours'"}


@contextlib.contextmanager
def broker(bus: str) -> Iterator[int]:
    port, names = free_port(), str(free_port())
    with tempfile.TemporaryDirectory(prefix="dataprism-bench-") as folder:
        path = Path(folder, "broker.conf")
        program, text = {
            "amqp": (["/usr/lib/rabbitmq/bin/rabbitmq-server"], f"listeners.tcp.1 = 127.0.0.1:{port}"),
            "mqtt": (["/usr/sbin/mosquitto", "-c", path], f"user {getpass.getuser()}\nmax_queued_messages 0\nmax_inflight_messages 4096\n"
                                                          f"set_tcp_nodelay true\nallow_anonymous true\nlistener {port} 127.0.0.1"),
            "nats": (["/usr/sbin/nats-server", "-c", path], f'listen: "127.0.0.1:{port}"\njetstream {{ store_dir: "{folder}" }}')}[bus]
        path.write_text(text + "\n")
        erlang = {"HOME": folder, "ERL_EPMD_ADDRESS": "127.0.0.1", "ERL_EPMD_PORT": names, "RABBITMQ_NODENAME": "bench@localhost",
                  "RABBITMQ_DIST_PORT": str(free_port()), "RABBITMQ_MNESIA_BASE": folder, "RABBITMQ_LOG_BASE": folder,
                  "RABBITMQ_CONFIG_FILE": str(path), "RABBITMQ_ENABLED_PLUGINS_FILE": f"{folder}/plugins",
                  "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1}"}
        # Erlang's name server would otherwise outlive the broker.
        started = [subprocess.Popen(command, env=os.environ | erlang, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, start_new_session=True)
                   for command in [["epmd"]] * (bus == "amqp") + [program]]
        try:
            while started[-1].poll() is None:
                with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)):
                    break
                time.sleep(0.1)
            yield port
        finally:
            for process in started:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()


def seconds(program: str, client: list[str], bus: str, port: int, count: int) -> float:
    """From when the paused source has read its first messages until the last is in the log, for all of them."""
    measured([*client, "ours", "fill", "0"])
    with Server(program, f"CREATE SOURCE readings (id bigint, sensor text, celsius real, at timestamptz) "
                         f"WITH (connector = '{bus}', host = '127.0.0.1', port = {port}, {INPUTS[bus]});") as server:
        while not server.sql("SELECT 1 FROM dataprism.tasks WHERE delay IS NOT NULL"):
            server.pause(0.05)
        server.request("POST", "/sql", "ALTER SOURCE readings PAUSE")
        measured([*client, "ours", "fill", str(count)])
        began, first = time.monotonic(), 0
        server.request("POST", "/sql", "ALTER SOURCE readings RESUME")
        while (records := server.status()["connectors"]["readings"]["records"]) < count:
            if records and not first:
                began, first = time.monotonic(), records
            server.pause(0.02)
        return (time.monotonic() - began) * count / (count - first)


def bench(session: Session) -> None:
    reader, count, rows, goals = compiled(PEERS / "buses.c", "-lrabbitmq", "-lmosquitto", "-lnats"), session.scaled(MESSAGES), [], []
    for bus in INPUTS:
        with broker(bus) as port:
            client = [reader, bus, str(port)]
            measured([*client, "theirs", "read", "0"])
            measured([*client, "theirs", "fill", str(count)])
            theirs, ours = measured([*client, "theirs", "read", str(count)])[1], seconds(session.program, client, bus, port, count)
        rows.append([bus, f"{count / ours:,.0f}", f"{count / theirs:,.0f}"])
        goals.append(Goal(f"{bus}: speed into the log, to that of its C library", theirs / ours, 0.5, 0.8))
    session.results.append({"suite": "buses", "rates": rows})
    table("messages a second", ["bus", "into the log", "the C library"], rows)
    session.judge("Buses", goals)
