"""Runs a job on several engines in turn, round after round, so that a change of the machine's speed meets all of them."""

import os
import pickle
import statistics
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from . import server
from .common import PEERS, WORKERS, Goal, Row, Sample, Session, installed, measured, spread, table
from .flink import Flink
from .job import Job
from .rows import difference

DUCKDB, FLINK = "DuckDB", "Flink"
DUCKDB_PACKAGE = "duckdb"
OURS = {"": "Dataprism", "files": "Dataprism, from files", "log": "Dataprism, through the log"}


@dataclass
class Race:
    """The samples of one job, by engine. It reports each result that differs from the first one."""

    session: Session
    job: Job
    samples: dict[str, list[Sample]] = field(default_factory=dict)
    # The first engine with rows, and the first with sinks.
    expected: tuple[str, list[Row]] | None = None
    sinks: tuple[str, list[tuple[int, int]]] | None = None

    def check(self, engine: str, rows: list[Row] | None, sinks: list[tuple[int, int]] | None = None) -> None:
        if rows is not None:
            if not self.expected:
                self.expected = engine, rows
            elif found := difference(self.expected[1], rows):
                self.session.differ(f"{self.job.name}: {engine} against {self.expected[0]}: {found}")
        if sinks:
            self.sinks = self.sinks or (engine, sinks)
            if sinks != self.sinks[1]:
                self.session.differ(f"{self.job.name}: the sinks of {engine} have {sinks}, those of {self.sinks[0]} {self.sinks[1]}")

    def add(self, engine: str, sample: Sample) -> None:
        self.check(engine, sample.rows, sample.sinks)
        sample.rows = None
        self.samples.setdefault(engine, []).append(sample)
        print(f"{self.job.name}, round {len(self.samples[engine])}: {engine}: {sample.seconds:.1f} s, {sample.cpu:.2f} CPU s", flush=True)

    def rows(self) -> int:
        return len(self.expected[1]) if self.expected else self.sinks[1][0][0]

    def median(self, engine: str, figure: str) -> float:
        return statistics.median(getattr(sample, figure) for sample in self.samples[engine])

    def ratios(self, first: str, second: str, figure: str = "cpu") -> list[float]:
        """The first engine's figure to the second one's, round by round."""
        return sorted(getattr(a, figure) / getattr(b, figure) for a, b in zip(self.samples[first], self.samples[second]))

    def speed(self, engine: str, peer: str) -> float:
        """The engine's records per core-second, to the peer's."""
        return statistics.median(self.ratios(peer, engine))

    def record(self) -> None:
        for engine, samples in self.samples.items():
            self.session.results.append({
                "suite": "jobs", "job": self.job.name, "engine": engine, "records": self.job.records, "rows": self.rows(),
                **{figure: [getattr(sample, figure) for sample in samples] for figure in ("seconds", "cpu", "peak_mb")}})

    def show(self) -> None:
        peers = [peer for peer in (FLINK, DUCKDB) if peer in self.samples]
        lines = []
        for engine in self.samples:
            cpu, peak = self.median(engine, "cpu"), self.median(engine, "peak_mb")
            lines.append([engine, f"{self.median(engine, 'seconds'):.1f}", f"{cpu:.2f}", f"{self.job.records / cpu / 1000:,.0f}",
                          f"{peak:,.0f}" if peak else "-",
                          *("1" if engine == peer else spread(self.ratios(peer, engine)) for peer in peers)])
        table(f"{self.job.name}: {self.job.records:,} records, {self.rows():,} rows, {WORKERS} workers, "
              f"median of {len(next(iter(self.samples.values())))}",
              ["engine", "s", "CPU s", "k per core-s", "peak MB", *(f"to {peer}" for peer in peers)], lines)
        print(flush=True)


def duckdb(job: Job, has_rows: bool) -> Sample:
    with tempfile.TemporaryDirectory(prefix="duckdb-") as folder:
        rows = Path(folder, "rows")
        out, *_ = measured([str(installed(DUCKDB_PACKAGE) / "python"), str(PEERS / "duckdb_job.py"), str(WORKERS),
                            str(rows) if has_rows else "", *map(job.filled, job.duckdb)])
        return Sample(*map(float, out.split()), pickle.loads(rows.read_bytes()) if has_rows else None)


def dataprism(job: Job, way: str, program: str, core: int | None = None, added: str = "") -> Sample:
    """Snapshots are on through the log. Else they are off, as with `dataprism run`."""
    return server.run(program, job.filled(job.pipelines[way]) + added, job.records, has_snapshots=way == "log",
                      has_rows=added == job.keeping, core=core)


def race(session: Session, job: Job, runs: int, flink: Flink | None = None,
         more: dict[str, Callable[[Race], Sample]] | None = None) -> Race:
    """Dataprism in each of the job's ways, and the peers if the session has them."""
    result = Race(session, job)
    print(f"{job.name}: {job.records:,} records", flush=True)
    for number in range(session.runs or runs):
        if session.has_peers and job.duckdb:
            result.add(DUCKDB, duckdb(job, has_rows=number == 0))
            if number == 0 and job.keeping:
                for way in job.pipelines:
                    sample = dataprism(job, way, session.program, added=job.keeping)
                    result.check(OURS[way], sample.rows, sample.sinks)
            for engine, run in (more or {}).items():
                result.add(engine, run(result))
        if flink:
            if number == 0:
                print(f"{job.name}: {FLINK} warms up", flush=True)
                result.check(FLINK, flink.rows(job))
                for _ in range(session.warm_ups):
                    flink.submit(job, job.data())
            result.add(FLINK, flink.run(job))
        for way in job.pipelines:
            result.add(OURS[way], dataprism(job, way, session.program))
    result.record()
    return result


def races(session: Session, jobs: list[Job], runs: int, goals: list[tuple[str, str, float | None, float | None]],
          more: dict[str, Callable[[Race], Sample]] | None = None) -> list[Goal]:
    """Runs and shows each job. A goal has a way, a peer, the ratio that it must reach, and the aim."""
    reached = []
    with Flink() if session.has_peers and jobs[0].flink else nullcontext() as flink:
        for job in jobs:
            result = race(session, job, runs, flink, more)
            result.show()
            reached += [Goal(f"{job.name}-{way}, to {peer}", result.speed(OURS[way], peer), must, aim)
                        for way, peer, must, aim in goals if session.has_peers and OURS[way] in result.samples]
    if session.has_peers:
        print("Dataprism's whole process counts. Of DuckDB, only the statements count.")
    if flink:
        print("Of Flink, only the worker process counts, without the job's start and without Java's compiler.")
        if session.scale < 1 or session.warm_ups < 1:
            print("With so few records to warm up, Flink may be cold, and the ratios to it too high.")
    return reached


def against(session: Session, jobs: list[Job], runs: int) -> None:
    """Two builds at once on one core, so that each change of the machine's speed meets both."""
    core, lines, speeds = max(os.sched_getaffinity(0)), [], []
    for job in jobs:
        for name, way in job.names().items():
            print(f"{name}: {job.records:,} records", flush=True)
            result = Race(session, job)
            for _ in range(session.runs or runs):
                with ThreadPoolExecutor(2) as pool:
                    pair = list(pool.map(partial(dataprism, job, way, core=core), (session.other, session.program)))
                for engine, sample in zip(("other", "this"), pair):
                    result.add(engine, sample)
            speeds.append(result.speed("this", "other"))
            lines.append([name, *(f"{result.median(engine, 'cpu'):.2f}" for engine in result.samples),
                          spread(result.ratios("other", "this")),
                          *(f"{result.median(engine, 'peak_mb'):,.0f}" for engine in result.samples),
                          spread(result.ratios("this", "other", "log_mb"))])
            session.results.append({"suite": "against", "name": name, "ratios": result.ratios("other", "this")})
    lines.append(["geometric mean", "", "", f"{statistics.geometric_mean(speeds):.2f}", "", "", ""])
    table(f"{session.other} and this build, at once on one core, median of {session.runs or runs}",
          ["job", "other CPU s", "this CPU s", "speed to other", "other MB", "this MB", "log to other"], lines)
