"""Flink: a session cluster on loopback that stays up between the runs, so that its code is warm."""

import json
import os
import shutil
import subprocess
import tempfile
import time
import urllib.request
from collections import Counter
from decimal import Decimal
from pathlib import Path
from typing import Any, Self

from .common import PEERS, TOOLS, WORKERS, Row, Sample, cpu_seconds, free_port, installed, peak_mb
from .job import Job

VERSION = "2.3.0"
START_SECONDS = 120
# Flink's memory: what the worker's JVM gets must be told to the JVM and to Flink.
HEAP_MB, FRAMEWORK_MB = 5 * 1024, 128
# Java 17 hides packages that Flink reaches into.
OPENED = ["java.lang", "java.lang.reflect", "java.net", "java.nio", "java.time", "java.util", "java.util.concurrent", "sun.nio.ch"]


def home() -> Path:
    installed(f"apache-flink-libraries=={VERSION}", "--no-deps")
    return next(TOOLS.glob("lib/python*/site-packages/pyflink"))


def jars() -> list[str]:
    return sorted(map(str, home().glob("lib/*.jar")))


class Flink:
    """`with Flink() as flink: flink.run(job)`. `added` are folders with more classes and native libraries.

    With `touches_heap`, the worker gets its pages at its start. Then no job pays for them, but its peak memory says nothing.
    """

    def __init__(self, *added: Path, touches_heap: bool = False) -> None:
        self.worker_flags = ["-XX:+AlwaysPreTouch"] if touches_heap else []
        self.added = [*map(str, added)]
        self.folder = Path(tempfile.mkdtemp(prefix="flink-"))
        self.processes: list[subprocess.Popen[str]] = []
        self.port = free_port()
        self.settings = {
            "jobmanager.rpc.address": "127.0.0.1", "jobmanager.rpc.port": free_port(), "jobmanager.bind-host": "127.0.0.1",
            "rest.address": "127.0.0.1", "rest.bind-address": "127.0.0.1", "rest.port": self.port,
            "taskmanager.host": "127.0.0.1", "taskmanager.bind-host": "127.0.0.1",
            "taskmanager.rpc.port": str(free_port()), "taskmanager.data.port": free_port(), "blob.server.port": str(free_port()),
            "metrics.internal.query-service.port": f"{free_port()},{free_port()}",
            "taskmanager.numberOfTaskSlots": WORKERS, "taskmanager.cpu.cores": WORKERS, "parallelism.default": WORKERS,
            "taskmanager.memory.task.heap.size": f"{HEAP_MB}m", "taskmanager.memory.task.off-heap.size": "64m",
            "taskmanager.memory.framework.heap.size": f"{FRAMEWORK_MB}m",
            "taskmanager.memory.framework.off-heap.size": f"{FRAMEWORK_MB}m",
            "taskmanager.memory.network.min": "256m", "taskmanager.memory.network.max": "256m",
            "taskmanager.memory.managed.size": "1g", "taskmanager.memory.jvm-metaspace.size": "256m",
            "taskmanager.memory.jvm-overhead.min": "512m", "taskmanager.memory.jvm-overhead.max": "512m",
            "pipeline.object-reuse": True, "io.tmp.dirs": str(self.folder),
            "execution.target": "remote", "table.local-time-zone": "UTC",
        }

    def __enter__(self) -> Self:
        try:
            (self.folder / "config.yaml").write_text(
                "".join(f"{key}: {json.dumps(value)}\n" for key, value in self.settings.items()), encoding="utf-8")
            (self.folder / "log4j.properties").write_text(
                "rootLogger.level = WARN\nrootLogger.appenderRef.out.ref = out\n"
                "appender.out.type = Console\nappender.out.name = out\nappender.out.target = SYSTEM_ERR\n", encoding="utf-8")
            runtime, servers = "org.apache.flink.runtime.", ["--configDir", str(self.folder)]
            self.start("jobmanager", 1024, [runtime + "entrypoint.StandaloneSessionClusterEntrypoint", *servers])
            # The compiler's threads must stay, or their time could not be told from the job's.
            self.worker = self.start("taskmanager", HEAP_MB + FRAMEWORK_MB, [
                "-XX:-UseDynamicNumberOfCompilerThreads", *self.worker_flags, runtime + "taskexecutor.TaskManagerRunner", *servers])
            self.client = self.start("client", 512, ["-XX:TieredStopAtLevel=1", str(PEERS / "Submit.java")], subprocess.PIPE)
            self.wait_until_ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for process in self.processes:
            process.kill()
            process.wait()
        shutil.rmtree(self.folder, ignore_errors=True)

    def start(self, name: str, heap_mb: int, arguments: list[str], pipe: int | None = None) -> subprocess.Popen[str]:
        command = ["java", f"-Xms{heap_mb}m", f"-Xmx{heap_mb}m", f"-Djava.io.tmpdir={self.folder}",
                   f"-Dlog4j.configurationFile={self.folder}/log4j.properties",
                   *(f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED),
                   f"-Djava.library.path={':'.join(self.added)}", "-cp", ":".join(jars() + self.added), *arguments]
        environment = {**os.environ, "FLINK_CONF_DIR": str(self.folder), "FLINK_PLUGINS_DIR": str(home() / "plugins")}
        with open(self.folder / f"{name}.log", "wb") as log:
            self.processes.append(subprocess.Popen(command, stdin=pipe or subprocess.DEVNULL, stdout=pipe or log, stderr=log,
                                                   env=environment, encoding="utf-8"))
        return self.processes[-1]

    def ask(self, path: str) -> dict[str, Any]:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.port}{path}", timeout=10) as answer:
            return json.load(answer)

    def wait_until_ready(self) -> None:
        deadline = time.monotonic() + START_SECONDS
        while time.monotonic() < deadline and all(process.poll() is None for process in self.processes):
            try:
                if self.ask("/overview")["slots-total"] > 0:
                    return
            except OSError:
                pass  # the server does not listen yet
            time.sleep(0.2)
        raise RuntimeError("Flink did not start:\n" + self.logs())

    def logs(self) -> str:
        return "\n".join(f"{path.name}: {path.read_text(encoding='utf-8', errors='replace')[-6000:]}"
                         for path in sorted(self.folder.glob("*.log")))

    def run(self, job: Job) -> Sample:
        """The job's cost, less that of the same job over one record: a stream job starts only once."""
        start = self.folder / "start"
        start.mkdir(exist_ok=True)
        with open(min(job.data().glob("*.json")), "rb") as records:
            (start / "one.json").write_bytes(records.readline())
        start_seconds, start_cpu = self.submit(job, start)
        seconds, cpu = self.submit(job, job.data())
        if cpu <= start_cpu or seconds <= start_seconds:
            raise RuntimeError(f"{job.name} has too few records to tell Flink's work from its start; give a larger --scale")
        return Sample(seconds - start_seconds, cpu - start_cpu, peak_mb(self.worker.pid))

    def rows(self, job: Job) -> list[Row]:
        """Runs the job, and adds up the changes of its result."""
        out = self.folder / "changes"
        self.submit(job, job.data(), str(out))
        rows: Counter[Row] = Counter()
        decode = json.JSONDecoder(parse_float=Decimal).decode
        for path in out.glob("part-*"):
            with open(path, encoding="utf-8") as changes:
                for change in map(decode, changes):
                    rows[tuple((change["after"] or change["before"]).values())] += 1 if change["after"] else -1
        shutil.rmtree(out, ignore_errors=True)
        return list(rows.elements())

    def submit(self, job: Job, data: Path, out: str = "") -> tuple[float, float]:
        return self.execute([statement.replace("{data}", str(data)) for statement in job.flink], out)

    def execute(self, statements: list[str], out: str = "") -> tuple[float, float]:
        """Runs a job to its end. Returns its seconds, and the worker's CPU seconds."""
        statements = [" ".join(statement.split()) for statement in statements]
        before = self.worker_seconds()
        print(out, *statements, sep="\t", file=self.client.stdin, flush=True)
        finished = next((line for line in self.client.stdout if line.startswith("finished ")), None)
        if not finished:
            raise RuntimeError(f"Flink's job has failed:\n{self.logs()}")
        cpu = self.worker_seconds() - before
        return self.ask(f"/jobs/{finished.split()[1]}")["duration"] / 1000, cpu

    def worker_seconds(self) -> float:
        """The worker's CPU seconds so far, without those of Java's compiler: each job brings new code, but only once."""
        compiling = 0
        for thread in Path(f"/proc/{self.worker.pid}/task").iterdir():
            try:
                name, fields = (thread / "stat").read_text(encoding="utf-8", errors="replace").rsplit(")", 1)
            except OSError:
                continue  # the thread has ended
            if "CompilerThre" in name:
                compiling += sum(map(int, fields.split()[11:13]))
        return cpu_seconds(self.worker.pid) - compiling / os.sysconf("SC_CLK_TCK")
