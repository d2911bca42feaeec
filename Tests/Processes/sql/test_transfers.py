"""No update is lost and no transaction is seen in half, on any node, while nodes are killed or frozen."""

import re
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from psycopg import errors

from testbed.postgres_client import address, connect
from testbed.real_postgres import PROGRAMS
from testbed.support import PATIENCE_SECONDS, until

BANK = """
CREATE TABLE accounts (id int PRIMARY KEY, balance bigint NOT NULL);
CREATE TABLE transfers (number bigserial, source int, target int, amount int);
INSERT INTO accounts SELECT id, 1000 FROM generate_series(1, 8) AS id;
CREATE MATERIALIZED VIEW total AS SELECT sum(balance) AS total FROM accounts
"""
TRANSFER = r"""
\set source random(1, 8)
\set target random(1, 8)
\set amount random(1, 100)
BEGIN;
UPDATE accounts SET balance = balance - :amount WHERE id = :source;
SELECT balance FROM accounts WHERE id = :target FOR UPDATE \gset
UPDATE accounts SET balance = :balance::bigint + :amount WHERE id = :target;
INSERT INTO transfers (source, target, amount) VALUES (:source, :target, :amount);
END;
"""
# One query reads one epoch. In each, the transfers explain every balance.
AUDIT = """
SELECT (TABLE total), (SELECT count(*) FROM transfers), (SELECT count(DISTINCT number) FROM transfers), count(*) FROM accounts
WHERE balance <> 1000 + (SELECT coalesce(sum(amount), 0) FROM transfers WHERE target = id)
                      - (SELECT coalesce(sum(amount), 0) FROM transfers WHERE source = id)
"""


def audit(member):
    """The number of transfers."""
    def once():
        try:
            with connect(member) as db:
                return db.execute(AUDIT).fetchone()
        except errors.CannotConnectNow:
            return None

    total, count, numbers, unexplained = until("an audit", once)
    assert (total, numbers, unexplained) == (8000, count, 0)
    return count


class Tellers:
    """Ten clients of pgbench, spread over the nodes. They begin again when they have ended."""

    def __init__(self, members, script):
        self.members, self.script, self.is_open = members, script, True
        self.pool = ThreadPoolExecutor(10)
        self.counts = [self.pool.submit(self.work, members[number % len(members)]) for number in range(10)]

    def work(self, member):
        done = 0
        while self.is_open:
            try:
                url = address(member)
                connect(member).close()
            except psycopg.OperationalError:
                until("the node", lambda: not self.is_open or member.process.poll() is None)
                continue
            said = subprocess.run([PROGRAMS / "pgbench", "-n", "-M", "prepared", "-f", self.script, "-t", "5", "--max-tries", "10", url],
                                  capture_output=True, text=True, timeout=4 * PATIENCE_SECONDS, check=False).stdout
            done += sum(map(int, re.findall(r"actually processed: (\d+)", said)))
        return done

    def close(self):
        """How many transfers were confirmed."""
        self.is_open = False
        self.pool.shutdown()
        return sum(count.result() for count in self.counts)


def keeps_the_sum(cluster, folder, nodes, kills, transfers):
    def go_on(member):
        wanted = audit(member) + transfers
        until("more transfers", lambda: audit(member) >= wanted)

    members = cluster.start(nodes)
    connect(members[0]).execute(BANK)
    (folder / "transfer.sql").write_text(TRANSFER)
    tellers = Tellers(members, folder / "transfer.sql")
    try:
        for kill in range(kills):
            victim, other = members[kill % nodes], members[(kill + 1) % nodes]
            go_on(victim)
            victim.kill()
            cluster.settle()
            go_on(other)
            victim.start()
            cluster.settle()
    finally:
        confirmed = tellers.close()
    counts = {audit(member) for member in members}
    # At each kill, each client may have one commit of which it never hears.
    assert len(counts) == 1 and confirmed <= counts.pop() <= confirmed + 10 * kills


@pytest.mark.seconds(40)
def test_transfers_keep_the_sum(cluster, folder):
    keeps_the_sum(cluster, folder, nodes=2, kills=2, transfers=15)


@pytest.mark.seconds(120)
def test_many_transfers_keep_the_sum(cluster, folder):
    keeps_the_sum(cluster, folder, nodes=3, kills=3, transfers=30)


@pytest.mark.seconds(120)
def test_transfers_keep_the_sum_on_kafka(cluster, broker, folder):
    keeps_the_sum(cluster, folder, nodes=2, kills=2, transfers=15)
    assert not (folder / "log" / "log.sqlite").exists()


@pytest.mark.seconds(30)
def test_a_node_that_wakes_up_cannot_commit_in_a_turn_that_has_gone(cluster):
    members = cluster.start(2)
    connect(members[0]).execute("CREATE TABLE counter (id int PRIMARY KEY, n int); INSERT INTO counter VALUES (1, 0)")
    coordinator = members[0].cluster()["coordinator"]
    sleeper, other = sorted(members, key=lambda member: member.name != coordinator)
    late = connect(sleeper, autocommit=False)
    late.execute("UPDATE counter SET n = n + 1")
    cluster.freeze(sleeper)
    # The node finds it as soon as it wakes up.
    late.pgconn.send_query(b"COMMIT")

    def updated():
        try:
            return connect(other).execute("UPDATE counter SET n = n + 10 RETURNING n").fetchone()
        except errors.CannotConnectNow:
            return None

    assert until("the other node's update", updated) == (10,)
    sleeper.process.send_signal(signal.SIGCONT)
    assert late.pgconn.get_result().error_field(psycopg.pq.DiagnosticField.SQLSTATE) in (b"40001", b"57P03")
    cluster.settle()
    for member in members:
        assert until("the row", lambda member=member: member.sql("SELECT n FROM counter")) == [{"n": 10}]
