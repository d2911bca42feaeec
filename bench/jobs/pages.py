"""The pages of a help desk with many tenants, as prepared queries beside PostgreSQL: without a policy, and under two kinds of them."""

import re
import statistics
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from .common import Goal, Session, free_port, measured, table
from .postgres import PROGRAMS, Postgres
from .server import Server

TICKETS, QUEUES, CLIENTS, RUNS_EACH = 200_000, 1_000, 4, 2_000
PASSWORD = "for-the-benchmark"
# The agent is in one queue, and each firm has five queues.
AGENTS_QUEUE = 7
TABLES = """
CREATE TABLE customers (id int PRIMARY KEY, name text);
CREATE TABLE seats (login text, queue int, PRIMARY KEY (login, queue));
CREATE TABLE tickets (id int PRIMARY KEY, firm int, queue int, customer int, priority int, subject text, opened timestamptz);
CREATE TABLE messages (ticket int, number int, body text, PRIMARY KEY (ticket, number));
INSERT INTO customers SELECT i, 'Customer ' || i FROM generate_series(0, 9999) i;
INSERT INTO seats SELECT CASE i WHEN {seat} THEN 'agent' ELSE 'agent ' || i END, i FROM generate_series(0, {queues} - 1) i;
INSERT INTO tickets SELECT i, i % {queues} / 5, i % {queues}, i * 7 % 10000, i / {queues} % 4, md5(i::text), timestamptz '2026-01-01 00:00Z' + i * interval '1 minute'
    FROM generate_series(0, {tickets} - 1) i;
INSERT INTO messages SELECT i, n, md5((i + n)::text) FROM generate_series(0, {tickets} - 1) i, generate_series(1, 1 + i / {queues} % 3) n;
CREATE INDEX ON tickets (queue, opened DESC)"""
RIGHTS = f"""
CREATE USER pool PASSWORD '{PASSWORD}'; CREATE USER agent PASSWORD '{PASSWORD}';
GRANT SELECT ON customers, seats, tickets, messages TO pool, agent;
CREATE POLICY firm ON tickets TO pool USING (firm = current_setting('app.firm')::int);
CREATE POLICY seat ON tickets TO agent USING (queue IN (SELECT queue FROM seats WHERE login = current_user));
ALTER TABLE tickets ENABLE ROW LEVEL SECURITY"""
PAGES = {
    "one ticket": "SELECT subject, priority, opened FROM tickets WHERE id = :ticket",
    "a queue": "SELECT id, subject FROM tickets WHERE queue = :queue AND priority > 0 ORDER BY opened DESC LIMIT 25",
    "a queue with joins": """SELECT t.id, c.name, (SELECT max(number) FROM messages WHERE ticket = t.id) FROM tickets t JOIN customers c ON c.id = t.customer
        WHERE queue = :queue ORDER BY opened DESC LIMIT 25""",
    "a queue's counts": "SELECT priority, count(*) FROM tickets WHERE queue = :queue GROUP BY 1 ORDER BY 1",
    "the next 100": "SELECT ticket, number, body FROM messages WHERE (ticket, number) > (:ticket, 1) ORDER BY ticket, number LIMIT 100",
}
# For each kind of policy: the user, the queue, and what the client sends around the page.
POLICIES = {
    "none": ("boss", f"random(0, {QUEUES - 1})", "{page};"),
    "a setting": ("pool", f"random(0, {QUEUES - 1})", "BEGIN;\nSELECT set_config('app.firm', :firm, true);\n{page};\nCOMMIT;"),
    "a sub-query": ("agent", str(AGENTS_QUEUE), "{page};"),
}


@dataclass
class Engine:
    # What follows the user in its URL.
    place: str
    cpu: Callable[[], float]

    def url(self, user: str) -> str:
        return f"postgresql://{user}:{PASSWORD}@{self.place}"

    def psql(self, user: str, text: str) -> str:
        return measured([str(PROGRAMS / "psql"), "-X", "-q", "-t", "-A", "-v", "ON_ERROR_STOP=1", self.url(user), "-c", text])[0]

    def cost(self, user: str, script: Path, runs: int) -> float:
        """The server's µs of CPU for one run of the script."""
        before = self.cpu()
        measured([str(PROGRAMS / "pgbench"), "-n", "-M", "prepared", "-c", str(CLIENTS), "-t", str(runs), "-f", str(script), self.url(user)])
        return (self.cpu() - before) * 1e6 / CLIENTS / runs


def compare(session: Session, engines: list[Engine], name: str, policy: str, tickets: int, folder: Path) -> tuple[list[str], Goal]:
    user, queue, around = POLICIES[policy]
    page = re.sub(r"\s+", " ", PAGES[name])
    text = page.replace(":queue", str(AGENTS_QUEUE)).replace(":ticket", str(AGENTS_QUEUE))
    found = {engine.psql(user, f"SET app.firm = '{AGENTS_QUEUE // 5}'; PREPARE page AS {text}; EXECUTE page") for engine in engines}
    if len(found) > 1 or found == {""}:
        session.differ(f"{name}, under the policy {policy}, does not have PostgreSQL's rows")
    script = folder / "page.sql"
    script.write_text(f"\\set queue {queue}\n\\set firm :queue / 5\n\\set ticket random(0, {tickets // QUEUES - 1}) * {QUEUES} + :queue\n{around.format(page=page)}\n", encoding="utf-8")
    rounds = [[engine.cost(user, script, max(session.scaled(RUNS_EACH), 50)) for engine in engines] for _ in range(session.runs or 3)]
    ours, theirs = map(statistics.median, zip(*rounds, strict=True))
    return [name, policy, f"{ours:,.0f}", f"{theirs:,.0f}"], Goal(f"{name}, with the policy {policy}", ours / theirs, 2, 0.5, is_cost=True)


def bench(session: Session) -> None:
    tickets, port = max(session.scaled(TICKETS), 10 * QUEUES), free_port()
    tables = TABLES.format(tickets=tickets, queues=QUEUES, seat=AGENTS_QUEUE)
    with Server(session.program, "CREATE VIEW one AS SELECT 1;", ["--postgres", f"127.0.0.1:{port}"]) as server, Postgres() as peer:
        engines = [Engine(f"127.0.0.1:{port}/dataprism", server.cpu), Engine(f"127.0.0.1:{peer.port}/postgres", peer.cpu)]
        engines[0].psql("dataprism", tables)
        engines[0].psql("dataprism", f"CREATE USER boss PASSWORD '{PASSWORD}' IN ROLE admin")
        engines[1].psql("postgres", f"{tables}; CREATE USER boss SUPERUSER")
        engines[1].psql("postgres", "VACUUM ANALYZE")
        for statement in RIGHTS.split(";"):
            for engine in engines:
                engine.psql("boss", statement)
        results = [compare(session, engines, name, policy, tickets, server.folder) for policy in POLICIES for name in PAGES]
    table(f"Prepared pages among {tickets:,} tickets, µs of CPU", ["page", "policy", "Dataprism", "PostgreSQL"], [line for line, _ in results])
    session.judge("A page's CPU time, to PostgreSQL's", [goal for _, goal in results])
