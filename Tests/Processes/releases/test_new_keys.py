"""A table with another primary key has exactly the rows that it had at the switch. PostgreSQL runs the same statements."""

import itertools
import json
import random
import signal
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg
import pytest
from confluent_kafka import Producer
from test_releases import step
from test_sharing import forget, restart, rows

from testbed import kafka
from testbed.failpoints import RULE_BYTES, build_failpoints
from testbed.postgres_client import connect
from testbed.support import Bare, Cluster, until

COLUMNS = "id int NOT NULL, tenant text NOT NULL, code int NOT NULL, amount numeric, tags text[], at timestamptz"
VIEW = "VIEW totals AS SELECT tenant, count(*) AS n, sum(amount) AS total FROM t GROUP BY tenant"
KEYS = ["id", "tenant, id", "code", "", "id"]


def definition(key: str) -> str:
    return f"CREATE TABLE t ({COLUMNS}{f', PRIMARY KEY ({key})' if key else ''}) WITH (partitions = 3)"


def alteration(old: str, new: str) -> str:
    return "ALTER TABLE t " + ", ".join(["DROP CONSTRAINT t_pkey"] * bool(old) + [f"ADD PRIMARY KEY ({new})"] * bool(new))


class Both:
    def __init__(self, bare: Bare, real: psycopg.Connection) -> None:
        self.bare, self.real, self.ours = bare, real, connect(bare.start())
        self.dice, self.numbers = random.Random(5), itertools.count()
        self.ours.execute(f"{definition('id')}; CREATE MATERIALIZED {VIEW}")
        real.execute(f"CREATE TABLE t ({COLUMNS}, PRIMARY KEY (id)); CREATE {VIEW}")

    def execute(self, text: str) -> None:
        self.ours.execute(text)
        self.real.execute(text)

    def write(self, count: int = 6) -> None:
        for _ in range(count):
            number, other = next(self.numbers), next(self.numbers)
            self.execute(f"INSERT INTO t VALUES ({number}, 'a', {number}, {number}.50, '{{x,NULL}}', '2026-01-01 10:00+02'), ({other}, 'b', {other}, NULL, NULL, NULL)")
            self.execute(self.dice.choice([
                f"DELETE FROM t WHERE id = {self.dice.randrange(other)}",
                f"UPDATE t SET tenant = tenant || 'x', code = -code - 1 WHERE id = {self.dice.randrange(other)}",
                f"UPDATE t SET amount = 1 WHERE id = {self.dice.randrange(other)}"]))

    def compare(self) -> None:
        for query in ("SELECT * FROM t ORDER BY id, tenant", "SELECT * FROM totals ORDER BY length(tenant), tenant", "SELECT count(*) FROM t"):
            assert self.ours.execute(query).fetchall() == self.real.execute(query).fetchall()
        assert self.ours.execute("TABLE t.dead").fetchall() == []

    def trim(self) -> None:
        forget(self.bare)
        for partition, end in self.ours.execute("SELECT _partition, max(_offset) + 1 FROM t GROUP BY 1").fetchall():
            assert self.bare.request("POST", f"/admin/v1/topics/t/trim?partition={partition}&below={end}")[0] == 200

    def verify(self) -> None:
        assert [row["result"] for row in self.bare.sql("VERIFY totals")] == ["equal"]


@pytest.fixture
def both(bare: Bare, postgres: str) -> Iterator[Both]:
    with psycopg.connect(postgres, autocommit=True) as real:
        yield Both(bare, real)


@pytest.mark.parametrize("form", ["statement", "transaction", "file"])
@pytest.mark.parametrize("is_trimmed", [False, True], ids=["whole", "trimmed"])
def test_a_new_key_keeps_the_rows(both: Both, form: str, is_trimmed: bool) -> None:
    for workers, (old, new) in enumerate(itertools.pairwise(KEYS), start=1):
        both.write()
        # A table without a key would lose its rows with their records.
        if is_trimmed and old:
            both.trim()
        both.real.execute(alteration(old, new))
        if form == "file":
            step(both.bare, "apply", definition(new))
        elif form == "transaction":
            both.ours.execute(f"BEGIN; {alteration(old, '') if old else 'SELECT'}; {alteration('', new) if new else 'SELECT'}; COMMIT")
        else:
            both.ours.execute(alteration(old, new))
        both.compare()
        both.write(3)
        both.ours = restart(both.bare, workers)
        both.compare()
    both.verify()


@pytest.mark.parametrize("key", ["tenant, id", "code", ""], ids=["wider", "other", "none"])
@pytest.mark.parametrize("is_trimmed", [False, True], ids=["whole", "trimmed"])
def test_a_switch_and_a_rollback_take_the_rows_of_their_moment(both: Both, key: str, is_trimmed: bool) -> None:
    both.write()
    if is_trimmed:
        both.trim()
    step(both.bare, "stage", definition(key))
    until("the staged version", lambda: step(both.bare, "diff"))
    assert both.bare.sql("SELECT * FROM staged.t ORDER BY id") == both.bare.sql("SELECT * FROM t ORDER BY id")
    for name, old, new in [("switch", "id", key), ("rollback", key, "id"), ("switch", "id", key)]:
        both.write()
        both.ours = restart(both.bare, 3)
        step(both.bare, name)
        both.real.execute(alteration(old, new))
        both.compare()
    both.write()
    both.compare()
    both.verify()


@pytest.mark.parametrize("key", ["tenant", "amount", "id, at"])
def test_rows_that_do_not_fit_the_key_give_postgresqls_error(both: Both, key: str) -> None:
    both.write()
    both.execute("UPDATE t SET amount = id WHERE amount IS NOT NULL")
    with pytest.raises(psycopg.Error) as real:
        both.real.execute(alteration("id", key))
    for text in (alteration("id", key), f"APPLY RELEASE '{definition(key)}' WITH (accept = 'rows:t')"):
        with pytest.raises(psycopg.Error) as ours:
            both.ours.execute(text)
        assert (ours.value.sqlstate, ours.value.diag.message_primary) == (real.value.sqlstate, real.value.diag.message_primary)
    both.compare()


def test_a_rollback_is_refused_if_rows_share_the_former_key(both: Both) -> None:
    step(both.bare, "apply", definition("tenant, id"))
    both.real.execute(alteration("id", "tenant, id"))
    both.execute("INSERT INTO t (id, tenant, code) VALUES (1, 'a', 1), (1, 'b', 2)")
    with pytest.raises(psycopg.errors.UniqueViolation):
        both.ours.execute("ROLLBACK RELEASE WITH (accept = 'rows:t')")
    both.compare()


@pytest.mark.parametrize("is_killed", [False, True], ids=["running", "killed"])
def test_keys_change_under_statements_and_pushes(bare: Bare, db: psycopg.Connection, is_killed: bool) -> None:
    """Each writer has its own rows and its own model. A kill comes between the staging and the switch."""
    db.execute(f"{definition('id')}; CREATE MATERIALIZED {VIEW}")
    is_over = threading.Event()
    written: dict[int, str] = {}
    pushed: list[int] = []
    failures: list[Exception] = []
    # A writer's outcome must be known, so it rests while the node is killed.
    locks = [threading.Lock(), threading.Lock()]

    def write(number: int) -> None:
        text = ["INSERT INTO t (id, tenant, code) VALUES ({0}, 'a', {0})", "UPDATE t SET tenant = 'b' WHERE id = {0}", "DELETE FROM t WHERE id = {0}"]
        row, action = divmod(number, 3)
        if action == 2 and row % 2:
            return
        bare.sql(text[action].format(row))
        written[row] = "ab"[min(action, 1)]
        if action == 2:
            del written[row]

    def push(number: int) -> None:
        bare.append("t", [{"id": -number - 1, "tenant": "p", "code": -number - 1}])
        pushed.append(-number - 1)

    def repeat(work, lock: threading.Lock) -> None:
        try:
            for number in itertools.takewhile(lambda _: not is_over.wait(0.002), itertools.count()):
                with lock:
                    work(number)
        except Exception as error:  # noqa: BLE001
            failures.append(error)

    threads = [threading.Thread(target=repeat, args=pair) for pair in zip((write, push), locks, strict=True)]
    for thread in threads:
        thread.start()
    try:
        for old, new in itertools.pairwise(["id", "tenant, id", "code", "id"]):
            count = len(written)
            until("more rows", lambda count=count: failures or len(written) > count + 3)
            if not is_killed:
                bare.sql(alteration(old, new))
                continue
            step(bare, "stage", definition(new))
            with locks[0], locks[1]:
                bare.kill()
                bare.start()
            step(bare, "switch")
    finally:
        is_over.set()
        for thread in threads:
            thread.join()
    assert failures == []
    db = restart(bare, 3)
    expected = sorted([*written.items(), *((number, "p") for number in pushed)])
    assert db.execute("SELECT id, tenant FROM t ORDER BY 1").fetchall() == expected
    assert db.execute("SELECT sum(n) FROM totals").fetchall() == [(len(expected),)]


def test_a_prepared_statement_that_has_waited_runs_under_the_new_key(bare: Bare, db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL); INSERT INTO t VALUES (1, 0)")
    with ThreadPoolExecutor(1) as pool, connect(bare) as writer:
        for old, new in itertools.pairwise(["id", "id, n", "id"]):
            changing = pool.submit(db.execute, alteration(old, new))
            while not changing.done():
                [(before,)] = writer.execute("SELECT n FROM t").fetchall()
                writer.execute("UPDATE t SET n = n + %s WHERE id = 1", [1], prepare=True)
                assert rows(writer, "t") == [(1, before + 1)]
            changing.result()


def test_a_sink_and_open_dead_letters_go_on(bare: Bare, db: psycopg.Connection, folder: Path) -> None:
    db.execute(f"{definition('id')}; CREATE MATERIALIZED {VIEW}")
    (folder / "out").mkdir()
    db.execute(f"CREATE SINK out FROM totals WITH (connector = 'file', path = '{folder}/out')")
    db.execute("INSERT INTO t (id, tenant, code) VALUES (1, 'a', 1), (2, 'a', 2); DELETE FROM t WHERE id = 1")
    token = bare.append("t", [{"id": 3, "tenant": "b", "code": "three"}])["token"]
    letters = bare.sql("SELECT message, record FROM t.dead", after=token)

    def written() -> str:
        return "".join(path.read_text() for path in sorted(folder.glob("out/*json")))

    until("the sink", lambda: '"n":1' in written().replace(" ", ""))
    before = written()
    db.execute(alteration("id", "tenant, id"))
    assert bare.sql("SELECT message, record FROM t.dead") == letters
    db.execute("FINISH RELEASE")
    db.execute("CORRECT DEAD LETTERS OF t SET record = replace(record, '\"three\"', '3')")
    until("the corrected row", lambda: '"b"' in written())
    assert len(written().removeprefix(before).splitlines()) == 1
    assert [row[:2] for row in rows(db, "t")] == [(2, "a"), (3, "b")]


def test_an_erasure_finds_the_records_under_both_keys(bare: Bare, db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int PRIMARY KEY, tenant text NOT NULL, name text) WITH (partitions = 2)")
    db.execute("INSERT INTO t VALUES (1, 'a', 'Zebedee Former'), (2, 'a', 'Kept Person')")
    db.execute("UPDATE t SET tenant = 'b', name = 'Zebedee Present' WHERE id = 1")
    db.execute(alteration("id", "tenant, id"))
    db.execute("ERASE FROM t WHERE name = 'Zebedee Present' CONFIRM")
    assert rows(db, "t") == [(2, "a", "Kept Person")]
    bare.stop()
    stored = b"".join(path.read_bytes() for path in Path(bare.data).rglob("*") if path.is_file())
    assert b"Kept Person" in stored
    assert b"Zebedee" not in stored
    assert rows(connect(bare.start()), "t") == [(2, "a", "Kept Person")]


def test_a_key_that_others_need_stays(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES t)")
    with pytest.raises(psycopg.errors.DependentObjectsStillExist):
        db.execute(alteration("id", ""))
    with pytest.raises(psycopg.errors.InvalidTableDefinition, match="multiple primary keys"):
        db.execute(alteration("", "id"))


def test_a_transaction_does_not_write_across_a_new_key(db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL); INSERT INTO t VALUES (1, 1)")
    for first, second in itertools.permutations([alteration("id", "n"), "DELETE FROM t"]):
        with pytest.raises(psycopg.Error) as refusal:
            db.execute(f"BEGIN; {first}; {second}; COMMIT")
        db.execute("ROLLBACK")
        assert refusal.value.diag.message_hint == "COMMIT first."
    assert rows(db, "t") == [(1, 1)]


def test_a_transaction_creates_a_table_gives_it_a_key_and_fills_it(bare: Bare, db: psycopg.Connection) -> None:
    with db.transaction():
        for text in ("CREATE TABLE t (id int, n int)", "ALTER TABLE t ADD PRIMARY KEY (id)", "INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)",
                     "UPDATE t SET n = 5 WHERE id = 1", "DELETE FROM t WHERE id = 2"):
            db.execute(text)
        assert rows(db, "t") == [(1, 5), (3, 3)]
    assert rows(db, "t") == [(1, 5), (3, 3)]
    assert bare.sql("CREATE TABLE u (id int); ALTER TABLE u ADD PRIMARY KEY (id); TABLE u") == []


@pytest.mark.seconds(20)
def test_a_kill_at_each_commit_of_the_change_leaves_one_whole_version(bare: Bare, folder: Path) -> None:
    """The node kills itself behind the first commit of its log, then behind the second, and so on, until the statement gets through."""
    rule = folder / "rule"
    rule.write_bytes(bytes(RULE_BYTES))
    build_failpoints(folder / "failpoints.so")
    bare.environment |= {"LD_PRELOAD": str(folder / "failpoints.so"), "DATAPRISM_FAILPOINTS": str(rule)}
    db = connect(bare.start())
    db.execute(f"{definition('id')}; CREATE MATERIALIZED {VIEW}")
    db.execute("INSERT INTO t (id, tenant, code) SELECT n, n % 7, n FROM generate_series(1, 200) n")

    def arm(text: str) -> None:
        with open(rule, "r+b", buffering=0) as file:
            file.write(text.encode().ljust(RULE_BYTES, b"\0"))

    def key() -> str:
        return db.execute("SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 't'::regclass AND contype = 'p'").fetchone()[0]

    outcomes = set()
    for commit in itertools.count(1):
        # With a deleted row, the records would give other rows under the next key. So the rows must be copied.
        db.execute(f"DELETE FROM t WHERE id = {commit}")
        before = key()
        arm(f"log.sync.after=kill@{commit}")
        try:
            db.execute(alteration("id", "id" if "tenant" in before else "tenant, id"))
        except psycopg.OperationalError as error:
            assert db.closed, error
        is_through = not db.closed
        arm("")
        db = restart(bare, 1 + commit % 3)
        until("the end of the change", lambda: not bare.sql("SELECT 1 FROM dataprism.releases WHERE state = 'staged'"))
        assert db.execute("SELECT id FROM t ORDER BY 1").fetchall() == [(number,) for number in range(commit + 1, 201)]
        assert db.execute("SELECT sum(n) FROM totals").fetchall() == [(200 - commit,)]
        if is_through:
            break
        outcomes.add(key() == before)
    assert outcomes == {True, False}


@pytest.fixture
def brokers(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[kafka.Broker | kafka.Brokers]:
    """Those of KAFKA_BROKERS, or the tests' own. They have the node's log."""
    handler = signal.getsignal(signal.SIGTERM)
    running = kafka.brokers(str(folder / "broker"))
    signal.signal(signal.SIGTERM, handler)
    for name, value in kafka.variables(running).items():
        monkeypatch.setenv(name, value)
    yield running
    running.stop()


@pytest.mark.seconds(20)
@pytest.mark.parametrize("partitions", [1, 3])
def test_a_producer_of_kafka_wins_over_the_copies(brokers: kafka.Broker | kafka.Brokers, bare: Bare, partitions: int) -> None:
    """It writes each row once, so that no later record can hide an overwritten one."""
    db = connect(bare.start())
    db.execute(f"CREATE TABLE t (id int PRIMARY KEY, tenant int NOT NULL, n int) WITH (partitions = {partitions})")
    db.execute("CREATE MATERIALIZED VIEW v AS SELECT count(*), sum(n) FROM t")
    db.execute("INSERT INTO t SELECT n, 1, 0 FROM generate_series(0, 20000) n; DELETE FROM t WHERE id = 0")
    places = dict(db.execute("SELECT id, _partition FROM t").fetchall())
    wanted = dict.fromkeys(places, 0)
    producer, is_over = Producer({"bootstrap.servers": brokers.address, "linger.ms": 0}), threading.Event()
    [topic] = [name for name in producer.list_topics(timeout=60).topics if name.endswith(f"{brokers.prefix}test.t")]

    def produce() -> None:
        for number in itertools.takewhile(lambda _: not is_over.wait(0.002), places):
            row = {"id": number, "tenant": 1}
            # Only within one partition does a deletion have an order.
            if number % 5 == 0 and partitions == 1:
                producer.produce(topic, None, json.dumps(row), partition=0)
                del wanted[number]
            else:
                producer.produce(topic, json.dumps(row | {"n": 1}), partition=places[number])
                wanted[number] = 1
            assert producer.flush(60) == 0

    with ThreadPoolExecutor(1) as pool:
        producing = pool.submit(produce)
        try:
            until("the producer's rows", lambda: rows(db, "v")[0][1] > 3)
            db.execute(alteration("id", "tenant, id"))
        finally:
            is_over.set()
        producing.result()
    token = bare.append("t", [{"id": -1, "tenant": 1, "n": 0}])["token"]
    bare.sql("TABLE v", after=token)
    wanted[-1] = 0
    for reader in (db, None):
        reader = reader or restart(bare, 3)
        assert dict(reader.execute("SELECT id, n FROM t").fetchall()) == wanted
        assert rows(reader, "v") == [(len(wanted), sum(wanted.values()))]


@pytest.mark.parametrize("form", ["statement", "transaction", "file"])
@pytest.mark.parametrize("query", [
    "SELECT c.region, sum(e.amount) AS total FROM e JOIN c ON c.id = e.customer WHERE e.amount > 0 GROUP BY 1",
    "SELECT c.region, e.amount FROM e LEFT JOIN c ON c.id = e.customer",
], ids=["inner", "left"])
def test_a_join_keeps_the_rows_of_deleted_records(bare: Bare, postgres: str, query: str, form: str) -> None:
    tables = "CREATE TABLE e (customer int NOT NULL, amount int){}; CREATE TABLE c (id int NOT NULL, tier int NOT NULL, region text, PRIMARY KEY ({}))"
    pipeline = tables.format(" WITH (partitions = 1)", "{}") + f"; CREATE MATERIALIZED VIEW v AS {query}"
    db = connect(bare.start())
    step(bare, "apply", pipeline.format("id"))
    with psycopg.connect(postgres, autocommit=True) as real:
        real.execute(tables.format("", "id") + f"; CREATE VIEW v AS {query}")

        def write(text: str) -> None:
            for side in (db, real):
                side.execute(text)
            assert Counter(db.execute("TABLE v")) == Counter(real.execute("TABLE v"))

        write("INSERT INTO c VALUES (1, 1, 'n'), (2, 1, 's'), (3, 1, 'x'); INSERT INTO e VALUES (1, 10), (2, 20), (2, -1), (3, 30), (4, 40)")
        write("DELETE FROM c WHERE id = 3")
        forget(bare, e=5)
        change = "ALTER TABLE c DROP CONSTRAINT c_pkey, ADD PRIMARY KEY (id, tier)"
        if form == "file":
            step(bare, "stage", pipeline.format("id, tier"))
            write("UPDATE c SET tier = 2 WHERE id = 2; INSERT INTO e VALUES (2, 5)")
            step(bare, "switch")
        else:
            db.execute(change if form == "statement" else f"BEGIN; {change}; COMMIT")
        real.execute(change)
        write("INSERT INTO c VALUES (4, 1, 'w'), (1, 7, 'w'); INSERT INTO e VALUES (1, 1)")
        db = restart(bare, 3)
        write("UPDATE c SET region = 'z' WHERE id = 2")
        db.execute("FINISH RELEASE")
        db = restart(bare, 1)
        write("DELETE FROM c WHERE id = 1 AND tier = 1")
        # A new view must not share the join, because no replay gives its rows.
        db.execute(f"CREATE MATERIALIZED VIEW later AS {query}")
        write("DELETE FROM c WHERE id = 4")
        assert "differs" not in [row["result"] for name in ("v", "later") for row in bare.sql(f"VERIFY {name}")]


def test_a_key_changes_in_a_cluster(cluster: Cluster) -> None:
    first, second = cluster.start(2)
    first.sql(f"{definition('id')}; CREATE MATERIALIZED {VIEW}")
    second.sql("INSERT INTO t (id, tenant, code) SELECT n, n % 7, n FROM generate_series(1, 100) n")
    first.sql("DELETE FROM t WHERE id > 50")
    step(second, "apply", definition("code"))
    first.sql("UPDATE t SET id = -id WHERE id > 40")
    second.sql("DELETE FROM t WHERE code <= 10")
    step(first, "rollback")
    for node in (first, second):
        until("the rows", lambda node=node: node.sql("SELECT sum(n)::int AS n FROM totals") == [{"n": 40}])
        assert [row["id"] for row in node.sql("SELECT id FROM t ORDER BY code")] == [*range(11, 41), *range(-41, -51, -1)]


def test_the_gate_judges_a_new_key_by_the_present_rows(bare: Bare, db: psycopg.Connection) -> None:
    text = "CREATE TABLE c (id int NOT NULL, k int NOT NULL, r text, PRIMARY KEY ({})); CREATE MATERIALIZED VIEW v AS SELECT id, r FROM c; GATE v UNCHANGED"
    step(bare, "apply", text.format("id"))
    db.execute("INSERT INTO c VALUES (1, 1, 'n'), (2, 2, 's'), (3, 3, 'x'); DELETE FROM c WHERE id = 3")
    step(bare, "stage", text.format("k"))
    db.execute("UPDATE c SET r = 'w', k = 7 WHERE id = 1; DELETE FROM c WHERE id = 2")
    assert step(bare, "switch")["result"] == "switched"
    assert rows(db, "v") == [(1, "w")]
