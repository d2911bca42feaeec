"""The jobs that `bench/run peers` measures beside other engines. Each has a module with a function `bench`."""

import sys
from dataclasses import replace

from . import (
    apis,
    archive,
    buses,
    cases,
    chain,
    clients,
    databases,
    flat,
    functions,
    live,
    others,
    pages,
    patterns,
    payments,
    processors,
    pushes,
    python,
    rooms,
    rounds,
    sharing,
    shop,
    site,
    subscribers,
    switches,
    tpch,
    views,
)
from .common import Session
from .job import Job

OVER_FILES = {"shop": shop, "site": site, "payments": payments, "chain": chain, "patterns": patterns, "flat": flat, "tpch": tpch, "others": others}
SERVED = {"live": live, "cases": cases, "pushes": pushes, "views": views, "sharing": sharing, "postgres": clients, "pages": pages, "subscribers": subscribers, "switches": switches, "buses": buses, "apis": apis,
          "databases": databases, "processors": processors, "functions": functions, "python": python, "archive": archive, "rooms": rooms}
GROUPS = [*OVER_FILES, *SERVED]


def names(session: Session) -> list[str]:
    """All that can be asked for: groups, jobs, and single ways of jobs."""
    return GROUPS + [name for module in OVER_FILES.values() for job in module.jobs(session) for name in {job.name, *job.names()}]


def chosen(session: Session, group: str, wanted: list[str]) -> list[Job]:
    """The jobs of a group, with only the ways that are wanted."""
    jobs = [replace(job, pipelines={way: job.pipelines[way] for name, way in job.names().items()
                                    if {group, job.name, name} & set(wanted)})
            for job in OVER_FILES[group].jobs(session)]
    return [job for job in jobs if job.pipelines]


def bench(session: Session, wanted: list[str]) -> None:
    for group, module in OVER_FILES.items():
        if not (jobs := chosen(session, group, wanted)):
            continue
        if session.other:
            rounds.against(session, jobs, module.RUNS)
        else:
            module.bench(session, jobs)
    for group, module in SERVED.items():
        if group in wanted:
            module.bench(session)


def sql(session: Session, wanted: str) -> str:
    """Dataprism's pipeline of that name. Makes its data, if that is missing."""
    jobs = {name: (job, way) for module in OVER_FILES.values() for job in module.jobs(session) for name, way in job.names().items()}
    served = {"pushes": pushes.PIPELINE, **{f"views-{size}": views.pipeline(size) for size in (views.FEW, views.MANY)}}
    if wanted in served:
        return served[wanted]
    if wanted not in jobs:
        sys.exit(f"bench: no pipeline is named {wanted}. These are:\n  " + "\n  ".join([*jobs, *served]))
    job, way = jobs[wanted]
    return job.filled(job.pipelines[way])
