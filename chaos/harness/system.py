"""The system under test: nodes, their log, and the network and the disk that they use."""

import contextlib
import json
import os
import signal
import subprocess
from pathlib import Path

from testbed import kafka
from testbed.disk import Disk
from testbed.failpoints import RULE_BYTES, build_failpoints
from testbed.node import Node, Refused, binary, free_port
from testbed.pace import polls

from .history import Violation
from .network import ROUTER, Loopback, Network
from .receiver import Receiver


class Member(Node):
    """A node. `process` is None while the harness has it down."""

    def __init__(self, system, name):
        self.system, self.name, self.place = system, name, system.host()
        self.rule_path = system.folder / f"{name}.failpoints"
        self.rule_path.write_bytes(bytes(RULE_BYTES))
        super().__init__(str(system.files / name), None, workers=1, log=system.folder / f"{name}.log", environment={
            "LD_PRELOAD": str(system.shim), "DATAPRISM_FAILPOINTS": str(self.rule_path),
            "DATAPRISM_LOG_LEVEL": "debug"})
        self.host, self.listen = self.place.address, f"{self.place.address}:{free_port()}"
        self.log_path.touch()
        self.rule, self.rules, self.log_start = "", 0, 0

    def start(self):
        system = self.system
        command = [binary(), "node", "--http", f"{self.host}:{self.port}", "--insecure", "--data", self.data,
                   "--log", system.log, "--snapshots", system.snapshots, "--snapshot-interval", "1",
                   "--workers", str(self.workers)]
        if "retention" in system.parts:
            # Faults damage the newest ones, and a start needs one that is whole.
            command += ["--snapshots-kept", "5"]
        if system.is_cluster:
            command += ["--name", self.name, "--listen", self.listen, "--cluster-secret-file", system.secret]
            command += [word for other in system.others(self) for word in ("--join", other.listen)]
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(self.place.inside(command), stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=log, env=self.environment)
        system.history.add("start", node=self.name, workers=self.workers)

    def has_ended(self):
        return self.process is not None and self.process.poll() is not None

    def is_paused(self):
        return self.process is not None and "\nState:\tT" in Path(f"/proc/{self.process.pid}/status").read_text()

    def signal(self, number):
        if self.process:
            self.process.send_signal(number)

    def admin(self, path, method="GET", timeout=30):
        status, _, body = self.request(method, f"/admin/v1/{path}", timeout=timeout)
        if status != 200:
            raise Refused(status, body)
        return json.loads(body)

    def arm(self, rule):
        """Sets the rule of failpoints.c. Its number makes a rule that comes again count from the start."""
        self.rules += 1
        self.rule = f"{rule} #{self.rules}"
        with open(self.rule_path, "r+b") as file:
            # The first byte switches it on.
            os.pwrite(file.fileno(), self.rule.encode().ljust(RULE_BYTES, b"\0")[1:], 1)
            os.pwrite(file.fileno(), self.rule.encode()[:1], 0)

    def disarm(self):
        with open(self.rule_path, "r+b") as file:
            file.write(b"\0")

    def was_hit(self):
        return self.has_said(f"failpoint: {self.rule}\n")

    def has_said(self, text):
        """Whether its log has got this text since the fault began."""
        with open(self.log_path, "rb") as log:
            log.seek(self.log_start)
            return text.encode() in log.read()


class System:
    def __init__(self, folder, history, patience, parts):
        self.parts, self.receiver = set(parts), None
        self.folder, self.history, self.patience = folder, history, patience
        self.files, self.shim, self.secret = folder / "disk", folder / "failpoints.so", folder / "secret"
        self.snapshots, self.sinks = self.files / "snapshots", self.files / "sinks"
        self.log = f"embedded:{self.files}/log"
        self.network = self.disk = self.broker = self.broker_host = self.spare = self.coordinator = None
        self.members, self.all, self.is_cluster = [], [], False
        # Exit codes that the present fault explains, by node.
        self.may_end = {}

    def isolate(self, has_network: bool):
        """Sets up hosts and a disk, as far as this machine can."""
        try:
            self.network = Network() if has_network else None
        except (OSError, subprocess.CalledProcessError) as error:
            print(f"chaos: no network of its own: {error}")
        disk = Disk(self.folder)
        mounted = disk.mount()
        if mounted.returncode == 0:
            self.disk = disk
        else:
            print(f"chaos: no disk of its own: {mounted.stderr.strip()}")

    def host(self):
        return self.network.host() if self.network else Loopback()

    def start(self, nodes, log, seed):
        if "posts" in self.parts:
            self.receiver = Receiver(ROUTER if self.network else Loopback.address, self.history, seed)
        build_failpoints(self.shim)
        self.sinks.mkdir(parents=True)
        self.secret.touch(0o600)
        self.secret.write_text(os.urandom(24).hex())
        if log == "kafka":
            host = self.broker_host = self.host()
            self.broker = kafka.Brokers() if kafka.is_given() else kafka.Broker(
                str(self.folder / "broker"), host=host.address, inside=host.inside)
            os.environ["NO_AUTOSAVE"] = "1"  # It is never started again, and saving gets slower with every record.
            self.log = self.broker.start().log("chaos")
        self.is_cluster = nodes > 1
        self.all = [Member(self, f"n{number + 1}") for number in range(nodes + 1)]
        *self.members, self.spare = self.all
        self.settle()

    def end(self):
        for member in self.running():
            member.kill()
        if self.broker:
            self.broker.stop()
        if self.disk and os.path.ismount(self.files):
            self.disk.unmount()

    def features(self):
        """What faults may need."""
        found = {"cluster": self.is_cluster, "network": self.network, "disk": self.disk, "kafka": self.broker,
                 "embedded": not self.broker, "pausable": self.broker and self.broker.can_pause}
        return {name for name, value in found.items() if value} | self.parts

    def running(self):
        return [member for member in self.all if member.process]

    def others(self, member):
        return [other for other in self.members if other is not member]

    def bury(self):
        """Notes the nodes that have ended."""
        for member in self.all:
            if member.has_ended():
                code, member.process = member.process.returncode, None
                self.history.add("exit", node=member.name, code=code)
                if code not in self.may_end.pop(member, ()):
                    raise Violation(f"{member.name} ended by itself with {code}:\n{member.tail()}")

    def send(self, members, number=signal.SIGKILL):
        for member in members:
            self.may_end[member] = (0 if number == signal.SIGTERM else -number,)
            member.signal(number)

    def stop(self, members, number=signal.SIGKILL):
        self.send(members, number)
        self.require(f"the end after {number.name}", lambda: not any(member.process for member in members))

    def wait(self, test):
        """What `test` returns once it is true. None if the patience runs out."""
        for _ in polls(self.patience, pause=0.1):
            self.bury()
            with contextlib.suppress(OSError, Refused):
                if found := test():
                    return found
        return None

    def require(self, what, test):
        found = self.wait(test)
        if not found:
            raise Violation(f"waited {self.patience:.0f} s in vain for {what}")
        return found

    def recover(self, what, test):
        """Like `require`, but starts the nodes that a fault has ended, and wakes those that it has paused."""
        def revived():
            for member in self.members:
                if not member.process:
                    member.start()
                elif member.is_paused():
                    member.signal(signal.SIGCONT)
            return test()

        return self.require(what, revived)

    def settle(self):
        self.recover("all nodes to share the work", self.is_whole)

    def is_whole(self):
        names = {member.name: member for member in self.members}
        self.coordinator = self.members[0]
        for member in self.members:
            if member.request("GET", "/readyz")[0] != 200:
                return False
            if not self.is_cluster:
                continue
            status = member.admin("cluster")
            owners = {entry["name"] for entry in status["members"] if entry["vnodes"] and entry["status"] == "alive"}
            if not status["isReady"] or owners != set(names) or status.get("coordinator") not in names:
                return False
            self.coordinator = names[status["coordinator"]]
            self.history.add("fold", node=member.name, version=status["controlVersion"], hash=status["controlHash"])
        return True
