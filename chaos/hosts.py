#!/usr/bin/env python3
"""Four hosts, a broker and three nodes, each with a network and a folder of its own: every acknowledged event is counted once, whatever
happens to one of the nodes.

  chaos/hosts.py [--seconds 12] [--seed N] [--keep DIR]

The cluster is secured as docs/security.md describes: the nodes have what `dataprism init` has made, and clients use TLS and the token of
a user.

The hosts are network namespaces of this test's own, joined by a bridge that nothing else reaches.
Each node in turn is killed, cut off from all others, and frozen, and comes back. Meanwhile clients push batches with idempotency keys to
any node, and readers look at views on any node. In the end the views of all nodes must equal what SQLite makes of the acknowledged
events. A node that is cut off must answer 503, and come back by itself.
"""

import argparse
import os
import random
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import time

from testbed import cluster, kafka
from testbed.node import Refused, binary
from testbed.pace import PATIENCE_SECONDS

NETWORK = "10.77.0."
INSIDE = "DATAPRISM_TEST_HOSTS"


class Host:
    """A network namespace with one address, held by a process that sleeps."""

    def __init__(self, number):
        self.number, self.address = number, f"{NETWORK}{number}"
        self.holder = subprocess.Popen(["unshare", "--net", "sleep", "infinity"])
        cluster.until("a network namespace of its own", PATIENCE_SECONDS, lambda: self.namespace() != os.readlink("/proc/self/ns/net"))
        ip("link", "add", self.link, "type", "veth", "peer", "name", "eth0", "netns", str(self.holder.pid))
        ip("link", "set", self.link, "master", "bridge", "up")
        for command in (["addr", "add", f"{self.address}/24", "dev", "eth0"], ["link", "set", "eth0", "up"], ["link", "set", "lo", "up"]):
            subprocess.run(self.inside(["ip", *command]), check=True)

    @property
    def link(self):
        return f"host{self.number}"

    def namespace(self):
        return os.readlink(f"/proc/{self.holder.pid}/ns/net")

    def inside(self, command):
        return ["nsenter", f"--net=/proc/{self.holder.pid}/ns/net", *command]

    def cut(self):
        ip("link", "set", self.link, "down")

    def heal(self):
        ip("link", "set", self.link, "up")

    def end(self):
        self.holder.kill()
        self.holder.wait()


def ip(*arguments):
    subprocess.run(["ip", *arguments], check=True)


class Member(cluster.Member):
    """A node on a host of its own, which shares nothing with others but the broker."""

    def __init__(self, folder, host, keys):
        home = os.path.join(folder, host.address)
        shutil.copytree(f"{keys}/hosts/{host.address}", home)
        super().__init__(home, host.address, 7070, f"{host.address}:7701")
        self.place, self.host, self.tls = host, host.address, ssl.create_default_context(cafile=f"{keys}/ca.pem")

    def start(self, join=None, wait=0):
        arguments = [binary(), "node", "--config", f"{self.folder}/dataprism.yaml", "--data", self.data, "--workers", "1", "--json"]
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(self.place.inside(arguments), stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.environment)
        self.pid = self.process.pid
        return self


def operator(folder, *arguments):
    """What a command of the operator prints. Raises Refused if it fails."""
    done = subprocess.run([binary(), *arguments], capture_output=True, text=True, timeout=120, check=False,
                          env=dict(os.environ, XDG_CONFIG_HOME=os.path.abspath(folder)))
    if done.returncode:
        raise Refused(done.returncode, done.stderr)
    return done.stdout


def log_in(folder, keys, members):
    """Gives the members' clients the token of a user who may do what this test needs."""
    url = members[0].url
    cluster.until("a log-in", 120, lambda: operator(folder, "login", url, "--ca-file", f"{keys}/ca.pem", "--token-file", f"{keys}/admin.token"))
    cluster.until("three members", 120, lambda: all(member.name in operator(folder, "admin", "members", "--url", url) for member in members))
    for statement in (cluster.PIPELINE, "CREATE USER tester", "GRANT reader, writer, operator TO tester"):
        cluster.until(statement, 120, lambda: operator(folder, "sql", "--url", url, "-c", statement))
    token = cluster.until("a token", 120, lambda: operator(folder, "token", "create", "--url", url, "--user", "tester"))
    for member in members:
        cluster.until(f"{member.name} to refuse a stranger", 120, lambda: member.request("POST", "/sql", b"SELECT 1")[0] == 401)
        member.token = token.strip()
        cluster.until(f"{member.name} to know the token", 120, lambda: member.cluster()["isReady"])


def own_network():
    """Runs this script again in a network namespace, where the bridge is."""
    probe = subprocess.run(["unshare", "--net", "ip", "link", "add", "bridge", "type", "bridge"], capture_output=True, text=True, check=False)
    if probe.returncode != 0:
        print(f"hosts: not tried: no network of its own can be made here: {probe.stderr.strip()}")
        sys.exit(0)
    sys.exit(subprocess.run(["unshare", "--net", sys.executable, *sys.argv], env=dict(os.environ, **{INSIDE: "1"}), check=False).returncode)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=12, help="how long a fault lasts")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--keep", help="work in this folder and leave it behind")
    arguments = parser.parse_args()
    if INSIDE not in os.environ:
        kafka.install()
        own_network()
    ip("link", "set", "lo", "up")
    ip("link", "add", "bridge", "type", "bridge")
    ip("addr", "add", f"{NETWORK}254/24", "dev", "bridge")
    ip("link", "set", "bridge", "up")
    rng = random.Random(arguments.seed)
    folder = arguments.keep or tempfile.mkdtemp(prefix="dataprism-hosts-")
    os.makedirs(folder, exist_ok=True)
    keys = os.path.join(folder, "keys")
    hosts = [Host(number) for number in range(1, 5)]
    broker = kafka.Broker(os.path.join(folder, "broker"), port=9092, host=hosts[0].address, inside=hosts[0].inside)
    members, threads = [], []
    try:
        broker.start()
        os.environ["LD_LIBRARY_PATH"] = kafka.install()
        operator(folder, "init", *(host.address for host in hosts[1:]), "--folder", keys, "--log", f"kafka://{broker.address}/hosts")
        for host in hosts[1:]:
            members.append(Member(folder, host, keys).start())
        log_in(folder, keys, members)
        alive = list(members)
        pushers = [cluster.Pusher(number, lambda: list(alive), rng.random()) for number in range(1, 4)]
        reader = cluster.Reader(lambda: list(alive), rng.random())
        threads = pushers + [reader]
        for thread in threads:
            thread.start()

        def batches():
            for thread in threads:
                if thread.failure:
                    sys.exit(f"hosts: {thread.failure}")
            return [batch for pusher in pushers for batch in list(pusher.acknowledged)]

        def check(label):
            for pusher in pushers:
                pusher.turn.acquire()
            try:
                cluster.check(members, batches(), label)
            finally:
                for pusher in pushers:
                    pusher.turn.release()

        def others_go_on(victim):
            count = len(batches())
            cluster.until(f"new events without {victim.name}", 60, lambda: len(batches()) > count + 20)

        time.sleep(1)
        for fault, victim in zip(("killed", "cut off", "frozen"), rng.sample(members, 3)):
            alive.remove(victim)
            if fault == "killed":
                victim.kill()
            elif fault == "cut off":
                victim.place.cut()
            else:
                os.kill(victim.pid, signal.SIGSTOP)
            began = time.monotonic()
            others_go_on(victim)
            print(f"  {victim.name} {fault}: the others took new events after {time.monotonic() - began:.1f} s", flush=True)
            if fault == "cut off":
                # Nothing comes through its link, so it is asked from its own host.
                cluster.until("a node that is cut off to answer 503", 60, lambda: subprocess.run(
                    victim.place.inside(["curl", "-s", "-m", "5", "-o", "/dev/null", "-w", "%{http_code}", "-d", "SELECT count(*) AS n FROM seen",
                                         "--cacert", f"{keys}/ca.pem", "-H", "@-", f"{victim.url}/sql"]),
                    input=f"Authorization: Bearer {victim.token}", capture_output=True, text=True, check=False).stdout == "503")
            time.sleep(max(0, arguments.seconds - (time.monotonic() - began)))
            if fault == "killed":
                victim.start()
            elif fault == "cut off":
                victim.place.heal()
            else:
                os.kill(victim.pid, signal.SIGCONT)
            back = time.monotonic()
            cluster.until(f"{victim.name} to be back", 120, lambda: victim.cluster()["isReady"] and any(
                member["name"] == victim.name and member["vnodes"] > 0 for member in members[0].cluster()["members"]))
            alive.append(victim)
            print(f"  {victim.name} is back after {time.monotonic() - back:.1f} s", flush=True)
            check(f"{victim.name} {fault}, and back")
        print(f"hosts: {sum(len(rows) for rows, _ in batches())} events over four hosts, each counted once; {reader.reads} reads of one prefix "
              f"each, {reader.refused} refused; {sum(pusher.retries for pusher in pushers)} requests sent again")
    finally:
        for thread in threads:
            thread.stop.set()
        for member in members:
            if member.process.poll() is None:
                member.kill()
        broker.stop()
        for host in hosts:
            host.end()
    if not arguments.keep:
        shutil.rmtree(folder)


if __name__ == "__main__":
    main()
