"""A parcel service's database changes in small transactions, and Dataprism keeps 32 views of it up to date.

Our CPU time is divided by that of the PostgreSQL which runs the transactions and sends them to us. At the end, every view must have its rows.
"""

import re
import statistics
import subprocess
import threading
import time
import urllib.request
from pathlib import Path
from typing import NamedTuple

from .common import Goal, Session, table
from .postgres import Postgres
from .server import Server

PARCELS, COURIERS, SECONDS = 100_000, 5_000, 15
# Transactions a second, and the CPU ratio that each must reach.
RATES = {20: 2, 200: 2, 1000: 1}
TABLES = ("depots", "couriers", "parcels", "scans")

NEW_PARCEL = """INSERT INTO parcels (depot, courier, sender, state, service, grams, price, address, options, posted, moved)
SELECT n % 80, n % 4999, n % 1500, (ARRAY['posted', 'sorted', 'loaded', 'delivered'])[1 + n % 7 % 4], 'service ' || n % 6, 50 + n % 9000,
  3 + n % 700 / 100.0, repeat(md5(n::text), 4), jsonb_build_object('zone', 'z' || n % 25, 'signed', n % 9 = 0), now() - n * interval '7 s', now()"""
SCHEMA = """
CREATE TABLE depots (id int PRIMARY KEY, city text, region text);
CREATE TABLE couriers (id int PRIMARY KEY, name text, vehicle text, latitude float8, longitude float8);
CREATE TABLE parcels (id bigserial PRIMARY KEY, depot int, courier int, sender int, state text, service text, grams int, price numeric(8,2),
  address text, options jsonb, posted timestamptz, moved timestamptz);
CREATE TABLE scans (id bigserial PRIMARY KEY, parcel bigint, depot int, damaged bool, at timestamptz);
INSERT INTO depots SELECT n, 'city ' || n, 'region ' || n % 7 FROM generate_series(0, 79) n;
INSERT INTO couriers SELECT n, md5(n::text), 'vehicle ' || n % 4, 50, 8 FROM generate_series(0, {couriers}) n;
{new_parcel} FROM generate_series(1, {parcels}) n;
INSERT INTO scans (parcel, depot, damaged, at) SELECT 1 + n % {parcels}, n % 79, n % 97 = 0, now() FROM generate_series(1, 2 * {parcels}) n;
ANALYZE"""
# By how often they come.
TRANSACTIONS = {
    4: "BEGIN;\nINSERT INTO scans (parcel, depot, damaged, at) VALUES (:parcel, :courier % 80, false, clock_timestamp());\n"
       "UPDATE parcels SET moved = now() WHERE id = :parcel;\nCOMMIT;",
    3: "UPDATE couriers SET latitude = 50 + random(), longitude = 8 + random() WHERE id = :courier;",
    2: "UPDATE parcels SET state = (ARRAY['sorted', 'loaded', 'delivered'])[1 + :courier % 3], courier = :courier, moved = now() WHERE id = :parcel;",
    1: f"{NEW_PARCEL} FROM (SELECT :parcel + 0 AS n) s;",
}
REPORTS = [
    "SELECT {by} AS a, state, count(*) AS n, sum(price) AS price FROM parcels p GROUP BY 1, 2",
    "SELECT {by} AS a, region, max(grams) AS grams FROM parcels p JOIN depots d ON d.id = p.depot GROUP BY 1, 2",
    "SELECT {by} AS a, vehicle, sum(grams) AS grams FROM parcels p JOIN couriers c ON c.id = p.courier WHERE state = 'loaded' GROUP BY 1, 2",
    "SELECT {by} AS a, region, count(*) AS n FROM scans s JOIN parcels p ON p.id = s.parcel JOIN depots d ON d.id = s.depot GROUP BY 1, 2",
    "SELECT {by} AS a, sum(price) AS price FROM parcels p WHERE id IN (SELECT parcel FROM scans WHERE damaged) GROUP BY 1",
    "SELECT {by} AS a, count(DISTINCT courier) AS n FROM parcels p WHERE state <> 'delivered' GROUP BY 1",
    "SELECT a, id FROM (SELECT {by} AS a, id, rank() OVER (PARTITION BY {by} ORDER BY posted, id) AS r FROM parcels p WHERE state = 'sorted') s WHERE r <= 5",
    "SELECT {by} AS a, p.id, address, name FROM parcels p LEFT JOIN couriers c ON c.id = p.courier WHERE state = 'loaded'",
]
VIEWS = [report.format(by=by) for by in ("p.depot", "p.sender", "p.service", "p.options->>'zone'") for report in REPORTS]


class Load(NamedTuple):
    cores: float
    to_postgres: float
    median_ms: float
    written_mb: float


def catch_up(server: Server, postgres: Postgres) -> None:
    [[mark]] = postgres.sql("INSERT INTO scans (parcel, depot, damaged, at) VALUES (1, 1, false, clock_timestamp()) RETURNING id")
    while not server.sql(f"SELECT id FROM scans WHERE id = {mark}"):
        server.pause(0.05)


def copy(server: Server, postgres: Postgres) -> None:
    server.sql(f"CREATE CONNECTION db WITH (connector = 'postgres', host = '127.0.0.1', port = {postgres.port}, database = 'postgres', user = 'postgres', verify = false)")
    for name in TABLES:
        server.sql(f"CREATE SOURCE {name} WITH (connection = 'db', table = 'public.{name}')")
    for query in (f"SELECT count(*) FROM {name}" for name in TABLES):
        while server.sql(query) != [(int(postgres.sql(query)[0][0]),)]:
            server.pause(0.5)


def subscribe(server: Server, delays: list[float]) -> None:
    """Notes how long each scan takes from its INSERT to a subscriber."""
    def read() -> None:
        with urllib.request.urlopen(f"http://127.0.0.1:{server.port}/views/newest/changes") as events:
            for line in events:
                delays.extend(time.time() - float(at) for at in re.findall(rb'"at":([0-9.]+)', line))

    [(last,)] = server.sql("SELECT max(id) FROM scans")
    server.sql(f"CREATE MATERIALIZED VIEW newest AS SELECT extract(epoch FROM at)::float8 AS at FROM scans WHERE id > {last}")
    threading.Thread(target=read, daemon=True).start()


def written_mb(server: Server) -> float:
    lines = Path(f"/proc/{server.process.pid}/io").read_text(encoding="utf-8").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("write_bytes")) / 2**20


def load(server: Server, postgres: Postgres, rate: int, session: Session, delays: list[float]) -> Load:
    seconds = max(3, round(SECONDS * session.scale))
    for weight, text in TRANSACTIONS.items():
        (server.folder / f"{weight}.sql").write_text(
            f"\\set parcel random(1, {session.scaled(PARCELS)})\n\\set courier random(0, {COURIERS})\n{text}\n", encoding="utf-8")
    theirs, ours, written = postgres.cpu(), server.cpu(), written_mb(server)
    delays.clear()
    subprocess.run(postgres.client("pgbench", "--no-vacuum", "--protocol=prepared", "--client=4", f"--rate={rate}", f"--time={seconds}",
                                   *(f"--file={server.folder}/{weight}.sql@{weight}" for weight in TRANSACTIONS)), check=True, stdout=subprocess.DEVNULL)
    catch_up(server, postgres)
    ours = server.cpu() - ours
    return Load(ours / seconds, ours / (postgres.cpu() - theirs), 1000 * statistics.median(delays), (written_mb(server) - written) / seconds)


def measure(session: Session, program: str) -> tuple[dict[int, Load], float]:
    """The loads by rate, and our CPU time for creating the views, divided by PostgreSQL's for their queries."""
    with Postgres(["-c", "wal_level=logical", "-c", "autovacuum=off"]) as postgres, Server(program, "CREATE TABLE unused (n int);") as server:
        postgres.sql(SCHEMA.format(parcels=session.scaled(PARCELS), couriers=COURIERS, new_parcel=NEW_PARCEL))
        copy(server, postgres)
        before = server.cpu()
        for number, view in enumerate(VIEWS):
            server.sql(f"CREATE MATERIALIZED VIEW v{number} AS {view}")
        creating = server.cpu() - before
        delays: list[float] = []
        subscribe(server, delays)
        subprocess.run([program, "snapshot", "create", "--url", f"http://127.0.0.1:{server.port}"], check=True, stdout=subprocess.DEVNULL)
        loads = {rate: load(server, postgres, rate, session, delays) for rate in RATES}
        before = postgres.cpu()
        for number, view in enumerate(VIEWS):
            if sorted(postgres.sql(view)) != sorted(list(map(str, row)) for row in server.sql(f"TABLE v{number}")):
                session.differ(f"live: {view}")
        return loads, creating / (postgres.cpu() - before)


def bench(session: Session) -> None:
    programs = {"the other build": session.other, "Dataprism": session.program}
    found = {name: measure(session, program) for name, program in programs.items() if program}
    lines = []
    for name, (loads, _) in found.items():
        for rate, own in loads.items():
            lines.append([name, rate, f"{own.cores:.2f}", f"{own.to_postgres:.1f}", f"{own.median_ms:.0f}", f"{own.written_mb:.1f}"])
            session.results.append({"suite": "live", "engine": name, "rate": rate, **own._asdict()})
    table(f"Small transactions under {len(VIEWS)} views", ["engine", "a second", "cores", "CPU to PostgreSQL", "median ms to a subscriber", "MB written a second"], lines)
    loads, creating = found["Dataprism"]
    session.judge("Live", [*(Goal(f"CPU to PostgreSQL at {rate} a second", loads[rate].to_postgres, must, 0.5, is_cost=True) for rate, must in RATES.items()),
                           Goal("creating the views, to PostgreSQL running them once", creating, 1.5, 0.5, is_cost=True)])
