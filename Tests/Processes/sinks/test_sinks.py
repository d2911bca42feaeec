"""Sinks whose target refuses rows, what operators tell sinks, sinks of dead letters, and CSV for spreadsheets."""

import collections
import csv
import io
import json
import os
import subprocess

import pytest

from testbed import kafka
from testbed.node import Refused, binary
from testbed.stand_ins import Server
from testbed.support import until

pytestmark = pytest.mark.seconds(10)
OFTEN = "interval = '50 milliseconds'"
CREATE_TOPIC = """
import sys
from confluent_kafka.admin import AdminClient, NewTopic
admin = AdminClient({"bootstrap.servers": sys.argv[1]})
admin.create_topics([NewTopic("sizes", 1, 1)])["sizes"].result()
"""


class Picky(Server):
    """Refuses each request with the word "bad" until it is mended. It takes each key once."""

    def __init__(self, status=422):
        super().__init__(self.take)
        self.status, self.taken = status, {}
        self.options = f"connector = 'http', url = '{self.url}', {OFTEN}"

    def take(self, request):
        if self.status and b"bad" in request.body:
            return self.status, "not this one"
        self.taken.setdefault(request.headers["Idempotency-Key"], request.body)
        return 200, ""

    def rows(self):
        return [json.loads(line) for body in list(self.taken.values()) for line in body.splitlines()]

    def has(self, rows):
        """Waits for so many rows. They must be exactly these, in any order."""
        until(f"{len(rows)} rows", lambda: len(self.rows()) >= len(rows))
        assert sorted(self.rows(), key=json.dumps) == sorted(rows, key=json.dumps)
        bodies = {(request.headers["Idempotency-Key"], request.body) for request in self.requests}
        assert len(bodies) == len(dict(bodies))


def status(node, sink="out"):
    return json.loads(node.request("GET", "/status")[2]).get("connectors", {}).get(sink, {})


def waits_at(node, word):
    until(f"the refusal of {word}", lambda: "refusedAt" in (found := status(node)) and word in found["lastError"])


def good(ids):
    return [{"id": number, "v": "good"} for number in ids]


def ask(node, text):
    """The rows, once the node gives any."""
    return until(text, lambda: node.sql(text))


def push(node, topic, rows):
    """Returns once the rows are committed."""
    token = until("a push", lambda: node.append(topic, rows, key=f"{hash(json.dumps(rows))}"))["token"]
    until("its epoch", lambda: node.sql(f"SELECT count(*) FROM {topic}", token))


def test_sink_goes_on_when_its_row_is_corrected_deleted_or_accepted(node):
    target = Picky()
    node.deploy(f"CREATE TABLE t (id int PRIMARY KEY, v text); CREATE SINK out FROM t WITH ({target.options});")
    rows = good(range(40))
    push(node, "t", [*rows, {"id": 40, "v": "bad 1"}])
    waits_at(node, '{"id":40,"v":"bad 1"} is refused')
    assert "422: not this one" in node.command("status")
    node.kill()
    node.start()
    push(node, "t", good([40, 41]))
    target.has(rows := rows + good([40, 41]))

    # The removal has the row that the target knows.
    push(node, "t", [{"id": 7, "v": "bad 2"}])
    waits_at(node, "bad 2")
    push(node, "t", [{"id": 7, "_deleted": True}])
    target.has(rows := [*rows, {"_deleted": True, "id": 7, "v": "good"}])

    push(node, "t", [{"id": 8, "v": "bad 3"}])
    waits_at(node, "bad 3")
    target.status = None
    target.has([*rows, {"id": 8, "v": "bad 3"}])
    until("a sink that runs", lambda: status(node)["state"] == "running")
    assert node.sql('SELECT * FROM "out.dead"') == []


def test_sink_waits_at_the_same_row_with_other_workers(node):
    target = Picky()
    node.workers = 3
    node.deploy(f"""CREATE TABLE t (id int PRIMARY KEY, v text); CREATE VIEW p AS SELECT v FROM t;
        CREATE SINK out FROM p WITH ({target.options});""")
    push(node, "t", [{"id": number, "v": f"a{number}"} for number in range(12)])
    target.has(rows := [{"v": f"a{number}"} for number in range(12)])
    # The values change places. With one worker, that is no change.
    push(node, "t", [*({"id": 11 - number, **row} for number, row in enumerate(rows)), {"id": 20, "v": "bad"}, {"id": 21, "v": "z"}])
    waits_at(node, "bad")
    node.kill()
    node.workers, target.status = 1, None
    node.start()
    target.has([*rows, {"v": "bad"}, {"v": "z"}])


@pytest.mark.parametrize(("answer", "code"), [(400, "22000"), (413, "54000")])
def test_refused_rows_become_dead_letters_once(answer, code, node):
    target = Picky(answer)
    node.deploy(f"""CREATE TABLE t (id int, v text);
        CREATE SINK out FROM t WITH ({target.options}, on_error = 'skip', batch_rows = '50');""")
    bad = [{"id": number, "v": "bad"} for number in range(0, 200, 9)]
    push(node, "t", good(range(200)) + bad)
    until("some requests", lambda: len(target.requests) > 10)
    node.kill()
    node.start()
    target.has(good(range(200)))
    until("all dead letters", lambda: node.sql("SELECT count(*) AS n FROM out.dead")[0]["n"] >= len(bad))
    letters = node.sql("SELECT * FROM out.dead WHERE message LIKE '%not this one'")
    assert sorted(json.loads(letter["input"])["id"] for letter in letters) == [row["id"] for row in bad]
    assert {letter["code"] for letter in letters} == {code}


@pytest.mark.parametrize("on_error", ["skip", "retry"])
def test_sink_without_a_key_does_not_undo_what_it_has_skipped(on_error, node):
    target = Picky(None)
    node.deploy(f"""CREATE TABLE t (id int PRIMARY KEY, v text); CREATE MATERIALIZED VIEW p AS SELECT v FROM t;
        CREATE SINK out FROM p WITH ({target.options}, on_error = '{on_error}');""")
    added, removed, rows, letters = {"v": "bad"}, {"_deleted": True, "v": "bad"}, [], []

    def change(*changes, sent):
        """A row of its own shows that the batch has arrived."""
        mark = {"v": f"mark {len(rows)}"}
        push(node, "t", [*changes, {"id": 100 + len(rows), **mark}])
        rows.extend([*sent, mark])

    def skip(*changes):
        # A batch that may have arrived would come again, and be refused.
        until("a sink that has written all", lambda: status(node).get("lag") == 0)
        target.status = 422
        change(*changes, sent=[])
        for letter in changes:
            letters.append(letter)
            if on_error == "retry":
                waits_at(node, "bad")
                node.sql("ALTER SINK out SKIP")
            until("the dead letter", lambda: len(node.sql("SELECT * FROM out.dead")) >= len(letters))
        target.has(rows)
        target.status = None

    def restart():
        node.kill()
        node.workers = 5 - node.workers
        node.start()

    change({"id": 1, **added}, sent=[added])
    target.has(rows)
    skip({"id": 2, **added})
    change({"id": 2, "_deleted": True}, sent=[])
    target.has(rows)

    # Of three removals, only one is for a row that the target has. The batch is made again after it has gone out.
    skip({"id": 3, **added}, {"id": 4, **added})
    restart()
    target.status, before = 503, len(target.requests)
    change(*({"id": number, "_deleted": True} for number in [1, 3, 4]), sent=[removed])
    until("the batch", lambda: any(b"_deleted" in request.body for request in target.requests[before:]))
    restart()
    target.status = None
    target.has(rows)

    # Each skip counts once. A skipped removal stands for the next equal row.
    change({"id": 5, **added}, sent=[added])
    target.has(rows)
    skip({"id": 5, "_deleted": True})
    change({"id": 6, **added}, sent=[])
    target.has(rows)

    # A sink that begins anew has skipped nothing.
    skip({"id": 7, **added})
    node.sql("ALTER SINK out RESYNC")
    rows.extend(ask(node, "SELECT * FROM p"))
    target.has(rows)
    change({"id": 7, "_deleted": True}, sent=[removed])
    target.has(rows)
    assert len(ask(node, "SELECT * FROM out.dead")) == len(letters)


def test_resync_says_what_stays_in_the_target(node):
    node.deploy(f"CREATE TABLE t (id int PRIMARY KEY); CREATE SINK out FROM t WITH ({Picky().options});")

    def printed(*arguments):
        return subprocess.run([binary(), *arguments, "--url", f"127.0.0.1:{node.port}"], stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, check=True, timeout=120).stdout

    for arguments in [("connector", "reset", "out"), ("sql", "-c", "BEGIN; ALTER SINK out RESYNC; COMMIT")]:
        text = printed(*arguments)
        assert "writes all rows anew, and removes nothing from its target" in text and "empty the target" in text
    assert "anew" not in printed("sql", "-c", "ALTER SINK out SET FROM t")


def test_any_node_takes_orders_and_they_outlast_the_driver(cluster):
    target = Picky()
    members = cluster.start(2)
    members[0].sql(f"CREATE TABLE t (id int PRIMARY KEY, v text); CREATE SINK out FROM t WITH ({target.options})")
    until("a sink that runs", lambda: status(members[0]).get("state") == "running")
    driver, other = members if status(members[0])["node"] == members[0].name else reversed(members)
    with pytest.raises(Refused, match="does not wait at a refused row"):
        other.command("connector", "skip", "out")
    push(other, "t", [*good([1]), {"id": 2, "v": "bad"}])
    waits_at(other, "bad")
    other.command("connector", "skip", "out")
    assert [letter["input"] for letter in ask(other, "SELECT input FROM out.dead")] == ['{"id":2,"v":"bad"}']
    target.has(good([1]))

    other.command("connector", "pause", "out")
    push(other, "t", [{"id": 3, "v": "passing"}])
    driver.kill()
    cluster.settle()
    until("the pause", lambda: status(other).get("state") == "paused")
    push(other, "t", good([3]))
    other.sql("ALTER SINK out RESUME")
    # A sink that was not paused would have written the passing row.
    target.has(good([1, 3]))

    target.status = None
    other.command("connector", "reset", "out")
    target.has([*good([1, 3, 1, 3]), {"id": 2, "v": "bad"}])
    assert len(ask(other, "SELECT * FROM out.dead")) == 1


def test_row_that_is_too_large_for_kafka_waits_for_its_correction(node, broker):
    node.environment["LD_LIBRARY_PATH"] = os.environ["LD_LIBRARY_PATH"]
    subprocess.run([f"{kafka.VENV}/bin/python", "-c", CREATE_TOPIC, broker.address], check=True, timeout=120)
    topic = f"connector = 'kafka', brokers = '{broker.address}', topic = 'sizes'"
    node.deploy(f"""CREATE TABLE t (id int PRIMARY KEY, size int);
        CREATE VIEW v AS SELECT id, repeat('x', size) AS text FROM t;
        CREATE SINK out FROM v WITH ({topic}, message_max_bytes = '10000');
        CREATE TABLE sizes (id int, text text) WITH ({topic});""")
    push(node, "t", [{"id": number, "size": 20_000 if number == 2 else 1} for number in range(4)])
    waits_at(node, '{"id":2,')
    push(node, "t", [{"id": 2, "size": 1}])
    until("the row", lambda: node.sql("SELECT * FROM sizes WHERE id = 2"))
    assert node.sql("SELECT * FROM sizes ORDER BY id") == [{"id": number, "text": "x"} for number in range(4)]


def net(folder, sink):
    """The rows that a file sink has written and not removed, each as often as it is there."""
    counts = collections.Counter()
    for path in folder.glob(f"{sink}-*.ndjson"):
        for row in map(json.loads, path.read_text().splitlines()):
            weight = -1 if row.pop("_deleted", False) else 1
            counts[json.dumps(row)] += weight
    return {row: count for row, count in counts.items() if count}


def test_sinks_of_dead_letters_have_each_once(bare, folder):
    bare.start().sql("""CREATE TABLE plain (id int, n int); CREATE TABLE keyed (id int PRIMARY KEY, n int);
        CREATE MATERIALIZED VIEW base AS SELECT id, n, 60 / (n + 1) AS other FROM keyed;
        CREATE MATERIALIZED VIEW ratios AS SELECT id, 60 / n AS ratio FROM base;
        CREATE MATERIALIZED VIEW sums AS SELECT id % 2 AS odd, 60 / sum(60 / n) AS ratio FROM keyed GROUP BY 1""")

    def agree(**counts):
        for name, count in counts.items():
            letters = until(f"dead letters of {name}", lambda name=name, count=count: (
                len(rows := bare.sql(f'SELECT * FROM "{name}.dead"')) == count and [rows]))[0]
            wanted = collections.Counter(map(json.dumps, letters))
            until(f"{wanted} from {name}", lambda name=name, wanted=wanted: net(folder, f"of_{name}") == wanted)

    push(bare, "plain", [{"id": "one"}, {"id": 1}])
    push(bare, "keyed", [{"id": None}, {"id": 1, "n": 0}, {"id": 2, "n": 100}, {"id": 3, "n": -1}])
    for name in ["plain", "keyed", "ratios", "sums"]:
        bare.sql(f"CREATE SINK of_{name} FROM {name}.dead WITH (connector = 'file', path = '{folder}', {OFTEN})")
    agree(plain=1, keyed=1, ratios=1, sums=2)
    for number in range(2):
        push(bare, "plain", [{"id": f"two {number}"}])
        push(bare, "keyed", [{"id": 5 + 2 * number, "n": 0}])
        if number:
            until("a snapshot", lambda: bare.command("snapshot", "create"))
        bare.kill()
        bare.start()
    push(bare, "keyed", [{"id": 1, "n": 2}, {"id": 2, "n": 1}, {"id": 9, "n": "x"}])
    agree(plain=3, keyed=2, ratios=2, sums=2)
    for path in folder.glob("of_sums-*"):
        path.unlink()
    bare.sql("ALTER SINK of_sums RESYNC")
    agree(sums=2)
    with pytest.raises(Refused, match="of_sums"):
        bare.sql("DROP MATERIALIZED VIEW sums")
    with pytest.raises(Refused, match=r"a sink cannot read the dead letters of sink .*of_sums.*SELECT \* FROM"):
        bare.sql(f"CREATE SINK again FROM of_sums.dead WITH (connector = 'file', path = '{folder}')")


@pytest.mark.parametrize("key", ["", "PRIMARY KEY"])
def test_sinks_of_dead_letters_follow_new_versions(bare, folder, key):
    def agree():
        for name in ("t", "v"):
            wanted = collections.Counter(map(json.dumps, bare.sql(f"SELECT * FROM {name}.dead")))
            assert wanted
            until(f"{wanted} from {name}", lambda name=name, wanted=wanted: net(folder, f"of_{name}") == wanted)

    bare.start().sql(f"CREATE TABLE t (id int {key}, n int); CREATE MATERIALIZED VIEW v AS SELECT id, 10 / n FROM t")
    for name in ("t", "v"):
        bare.sql(f"CREATE SINK of_{name} FROM {name}.dead WITH (connector = 'file', path = '{folder}', {OFTEN})")
    changes = ["CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id, 20 / n FROM t", "ROLLBACK RELEASE", "ALTER TABLE t ADD more int",
               "UPDATE t SET n = 1 WHERE id = 1", "ERASE FROM t WHERE id = 2 CONFIRM", "ALTER TABLE t DROP more",
               "FINISH RELEASE; DISMISS DEAD LETTERS OF t WHERE record LIKE '%bad 1%'"]
    for number, change in enumerate(changes):
        bare.sql("SELECT FROM v", after=bare.append("t", [{"id": f"bad {number}"}, {"id": number, "n": 0}])["token"])
        agree()
        bare.sql(change)
        agree()
    bare.kill()
    bare.start().sql("SELECT FROM v", after=bare.append("t", [{"id": "last"}, {"id": 9, "n": 0}])["token"])
    agree()


@pytest.mark.parametrize("key", ["", "PRIMARY KEY"])
def test_a_renamed_table_keeps_its_dead_letters_in_new_versions(bare, key):
    target = Server(lambda _: (200, ""))
    bare.start().sql(f"CREATE TABLE t (id int {key})")
    bare.sql(f"CREATE SINK out FROM t.dead WITH (connector = 'http', url = '{target.url}', {OFTEN})")
    changes = ["ALTER TABLE t RENAME TO u", "ALTER TABLE u ADD more int", "ROLLBACK RELEASE WITH (accept = 'drop:u.more')",
               "ALTER TABLE u ADD other int", "CREATE SCHEMA s; ALTER TABLE u SET SCHEMA s", "ALTER TABLE s.u DROP other", "FINISH RELEASE"]
    for number, change in enumerate(changes):
        bare.sql(change)
        bare.append("t", [{"id": f"bad {number}"}])
        until("the letter", lambda number=number: any(f"bad {number}".encode() in request.body for request in target.requests))
    assert sum(request.body.count(b'"source"') for request in target.requests) == len(changes)
    assert bare.sql("SELECT DISTINCT source FROM s.u.dead") == [{"source": "t"}]
    assert bare.sql("DISMISS DEAD LETTERS OF s.u") == [{"result": f"DISMISS {len(changes)}"}]


def test_a_table_with_the_former_name_of_another_has_dead_letters_of_its_own(bare):
    bare.start().sql("CREATE TABLE t (id int); ALTER TABLE t RENAME TO u")
    bare.sql("CREATE TABLE t (id text) WITH (topic = 't')")
    bare.sql("SELECT FROM u", after=bare.append("t", [{"id": "one"}])["token"])
    assert bare.sql("DISMISS DEAD LETTERS OF t") == [{"result": "DISMISS 0"}]
    assert bare.sql("DISMISS DEAD LETTERS OF u") == [{"result": "DISMISS 1"}]


def test_spreadsheets_get_no_formulas(node, folder):
    formulas = ["=1+1", "+1", "-1", "@SUM(A1)", "\t=1", " =1", '="a,b"', "\uff1d1"]
    texts = [*formulas, "Ada", "a;=1", "a-b", "'x", "'=1"]
    node.deploy(f"""CREATE TABLE t (id int, "=v" text, n numeric);
        CREATE SINK out FROM t WITH (connector = 'file', path = '{folder}', format = 'csv', {OFTEN});
        CREATE SINK exact FROM t WITH (connector = 'file', path = '{folder}', format = 'csv', spreadsheet = false, {OFTEN});""")
    push(node, "t", [{"id": number, "=v": text, "n": -1.5} for number, text in enumerate(texts)])

    def cells(text):
        head, *rows = csv.reader(io.StringIO(text, newline=""))
        return [head, *sorted(rows, key=lambda row: int(row[0]))]

    def printed(*flags):
        return subprocess.run([binary(), "sql", *flags, "--url", f"127.0.0.1:{node.port}", "-c", "SELECT * FROM t"],
                              capture_output=True, text=True, check=True, timeout=120)

    guarded = [["id", "'=v", "n"], *([f"{number}", "'" * (text in formulas) + text, "-1.5"] for number, text in enumerate(texts))]
    written = until("the file", lambda: list(folder.glob("out-*.csv")))[0].read_text()
    shown = printed("--csv")
    assert cells(written) == cells(shown.stdout) == cells(printed("--spreadsheet").stdout) == guarded and shown.stderr == ""
    assert '"a;=1"' in written and '"a;=1"' in shown.stdout
    for exact in (printed("--csv", "--no-spreadsheet").stdout, until("the file", lambda: list(folder.glob("exact-*.csv")))[0].read_text()):
        assert [row[1] for row in cells(exact)] == ["=v", *texts]
    with pytest.raises(Refused, match="only for CSV"):
        node.sql(f"CREATE SINK other FROM t WITH (connector = 'file', path = '{folder}', spreadsheet = 'true')")
