"""Views and sinks go on where they were: after a suspension, with another input, and across kills."""

import collections
import http.server
import json
import threading

import pytest

from testbed.node import Refused
from testbed.support import until

pytestmark = pytest.mark.seconds(10)
OFTEN = "interval = '50 milliseconds'"


def changes(folder, sink):
    """The lines of a file sink in their order, as pairs of a weight and a row."""
    rows = [json.loads(line) for path in sorted(folder.glob(f"{sink}-*.ndjson")) for line in path.read_text().splitlines()]
    return [(-1 if row.pop("_deleted", False) else 1, tuple(row.values())) for row in rows]


def wrote(folder, sink, expected):
    """Waits for so many changes. They must be exactly these, in any order."""
    until(f"{len(expected)} changes of {sink}", lambda: len(changes(folder, sink)) >= len(expected))
    assert sorted(changes(folder, sink)) == sorted(expected)


def added(rows):
    return [(1, row) for row in rows]


def start(cluster, *options, workers=2):
    member = cluster.add(*options)
    member.workers = workers
    member.start()
    cluster.settle()
    return member


def restart(cluster, member, workers=None):
    member.kill()
    member.workers = workers or member.workers
    member.start()
    cluster.settle()


def push(member, topic, rows):
    """Returns once the rows are committed."""
    member.sql(f"SELECT 1 FROM {topic} LIMIT 1", after=member.append(topic, rows)["token"])


def admin(member, path):
    status, _, body = member.request("POST", f"/admin/v1/{path}")
    if status != 200:
        raise Refused(status, body)
    return json.loads(body)


def snapshots(member, count=4):
    """More than are kept."""
    return [until("a snapshot", lambda: admin(member, "snapshots/create"))["epoch"] for _ in range(count)]


def trim(member, topic, below):
    snapshots(member)
    admin(member, f"topics/{topic}/trim?partition=0&below={below}")


def failure(member, view):
    return json.loads(member.request("GET", "/status")[2])["views"][view].get("failure")


def refusal(member, text):
    with pytest.raises(Refused) as caught:
        member.sql(text)
    return json.loads(caught.value.body)["message"]


@pytest.mark.parametrize("place", ["none", "folder"])
def test_sink_of_a_resumed_view_goes_on_by_itself(place, cluster, folder):
    a = start(cluster, *(["--snapshots", "none"] if place == "none" else []))
    a.sql(f"""CREATE TABLE t (id int PRIMARY KEY, g int) WITH (partitions = 1);
        CREATE MATERIALIZED VIEW pairs WITH (memory = '1MB') AS SELECT x.id AS x, y.id AS y FROM t x JOIN t y ON x.g = y.g;
        CREATE SINK out FROM pairs WITH (connector = 'file', path = '{folder}', {OFTEN})""")
    push(a, "t", [{"id": k, "g": k} for k in range(3)])
    wrote(folder, "out", first := added((k, k) for k in range(3)))
    push(a, "t", [{"id": k, "g": -1} for k in range(100, 400)])
    assert "its own limit" in failure(a, "pairs")
    push(a, "t", [{"id": k, "_deleted": True} for k in [0, *range(100, 400)]] + [{"id": 3, "g": 3}])
    a.sql("ALTER MATERIALIZED VIEW pairs RESUME")
    wrote(folder, "out", [*first, (-1, (0, 0)), (1, (3, 3))])


@pytest.mark.parametrize("workers", [2, 3])
def test_suspended_view_goes_on_over_a_trimmed_log(workers, cluster, folder):
    """With its readers, after a kill, and with other workers than wrote its state."""
    a = start(cluster)
    a.sql(f"""CREATE TABLE sales (shop int, amount int) WITH (partitions = 1);
        CREATE MATERIALIZED VIEW shops AS SELECT DISTINCT shop FROM sales;
        CREATE MATERIALIZED VIEW totals AS SELECT shop, sum(amount) AS total FROM sales JOIN shops USING (shop) GROUP BY shop;
        CREATE MATERIALIZED VIEW whole AS SELECT sum(total) AS total FROM totals;
        CREATE SINK out FROM totals WITH (connector = 'file', path = '{folder}', {OFTEN})""")
    push(a, "sales", [{"shop": k, "amount": 1} for k in range(50)])
    wrote(folder, "out", first := added((k, 1) for k in range(50)))
    trim(a, "sales", 50)
    a.sql("ALTER MATERIALIZED VIEW totals SET (memory = '1KB')")
    push(a, "sales", [{"shop": 0, "amount": 10}])
    assert "suspended" in failure(a, "totals")
    newest = snapshots(a)
    kept = [line["epoch"] for line in json.loads(a.command("snapshot", "list", "--json"))["snapshots"]]
    # The last snapshot that has it may be damaged, so earlier ones stay, too.
    *earlier, last = sorted(set(kept) - set(newest))
    assert len(earlier) == 2
    for epoch in earlier:
        admin(a, f"snapshots/{epoch}/delete")
    with pytest.raises(Refused, match="totals"):
        admin(a, f"snapshots/{last}/delete")
    restart(cluster, a, workers)
    push(a, "sales", [{"shop": 1, "amount": 100}, {"shop": 50, "amount": 1000}])
    assert "its own limit" in refusal(a, "ALTER MATERIALIZED VIEW totals RESUME")
    a.sql("ALTER MATERIALIZED VIEW totals RESET (memory); ALTER MATERIALIZED VIEW totals RESUME")
    assert a.sql("SELECT total FROM whole") == [{"total": 1160}]
    wrote(folder, "out", second := first + added([(0, 11), (1, 101), (50, 1000)]))
    snapshots(a)
    restart(cluster, a)
    push(a, "sales", [{"shop": 2, "amount": 1}])
    assert a.sql("SELECT total FROM whole") == [{"total": 1161}]
    wrote(folder, "out", [*second, (1, (2, 2))])


def test_suspended_view_goes_on_although_its_last_snapshot_is_damaged(cluster, folder):
    a = start(cluster)
    a.sql("CREATE TABLE t (k int) WITH (partitions = 1); CREATE MATERIALIZED VIEW v AS SELECT DISTINCT k FROM t")
    push(a, "t", [{"k": 1}])
    trim(a, "t", 1)
    push(a, "t", [{"k": 2}])
    (last,) = snapshots(a, 1)
    a.sql("ALTER MATERIALIZED VIEW v SET (memory = '0.001KB')")
    push(a, "t", [{"k": 3}])
    restart(cluster, a)
    snapshots(a)
    files = list(folder.glob(f"**/snapshots/**/*-{last}-*.state"))
    assert files
    for path in files:
        path.write_bytes(b"cut")
    a.sql("ALTER MATERIALIZED VIEW v RESET (memory); ALTER MATERIALIZED VIEW v RESUME")
    assert a.sql("SELECT k FROM v ORDER BY k") == [{"k": 1}, {"k": 2}, {"k": 3}]


def test_sink_whose_state_is_lost_says_how_to_go_on(cluster, folder):
    a = start(cluster)
    a.sql(f"""CREATE TABLE t (k int PRIMARY KEY) WITH (partitions = 1);
        CREATE MATERIALIZED VIEW v AS SELECT k FROM t;
        CREATE SINK out FROM v WITH (connector = 'file', path = '{folder}', {OFTEN})""")
    push(a, "t", [{"k": 1}])
    wrote(folder, "out", added([(1,)]))
    trim(a, "t", 1)
    a.sql("ALTER MATERIALIZED VIEW v SET (memory = '0.001KB')")
    push(a, "t", [{"k": 2}])
    # After a start, snapshots add to none of the earlier files.
    earlier = list(folder.glob("**/snapshots/**/*-*"))
    restart(cluster, a)
    snapshots(a)
    for path in earlier:
        path.unlink(missing_ok=True)
    a.sql("ALTER MATERIALIZED VIEW v RESET (memory); ALTER MATERIALIZED VIEW v RESUME")
    until("the advice", lambda: "ALTER SINK out RESYNC" in a.command("admin", "connectors", "--json"))
    assert changes(folder, "out") == added([(1,)])
    a.sql("ALTER SINK out RESTART")
    wrote(folder, "out", added([(1,), (1,), (2,)]))


@pytest.mark.seconds(20)
def test_newcomer_fails_before_a_larger_view(cluster):
    a = start(cluster, "--memory", "96MB", "--state-disk", "none")
    a.sql("""CREATE TABLE t (k int) WITH (partitions = 1);
        CREATE MATERIALIZED VIEW old AS SELECT k, repeat('x', 20000) AS text FROM t""")
    count = 0
    while (memory := json.loads(a.request("GET", "/status")[2])["memory"])["views"] < 0.7 * memory["viewsMax"]:
        push(a, "t", [{"k": count + k} for k in range(50)])
        count += 50
    try:
        a.sql("CREATE MATERIALIZED VIEW new AS SELECT k, repeat('y', 19000) AS text FROM t")
    except Refused as refused:
        assert b"suspended" in refused.body
    # Memory is counted now and then, so a quick build may end before. Then a later epoch suspends the view.
    a.sql("CREATE TABLE other (k int)")
    assert "suspended" in until("the suspension", lambda: push(a, "other", [{"k": 0}]) or failure(a, "new"))
    assert failure(a, "old") is None
    assert a.sql("SELECT count(*) AS n FROM old") == [{"n": count}]


VERSIONS = """CREATE TABLE t (k int, v int) WITH (partitions = 1);
    CREATE MATERIALIZED VIEW low AS SELECT DISTINCT k, v FROM t WHERE k < 20;
    CREATE MATERIALIZED VIEW high AS SELECT k, v FROM t WHERE k >= 10;
    CREATE VIEW rows_of_low AS SELECT k, v FROM t WHERE k < 20"""
ROWS = [{"k": k, "v": k} for k in range(30)]
LOW = added((k, k) for k in range(20))
DIFFERENCE = [(-1, (k, k)) for k in range(10)] + added((k, k) for k in range(20, 30))


@pytest.mark.parametrize("case", ["view", "no snapshots", "trimmed", "table", "two nodes"])
def test_sink_writes_the_difference_of_its_inputs(case, cluster, folder):
    a = start(cluster, *(["--snapshots", "none"] if case == "no snapshots" else []))
    if case == "two nodes":
        start(cluster)
    # Without a key, equal rows of both inputs lie on different workers.
    a.sql(VERSIONS.replace("DISTINCT k, v FROM t WHERE k < 20", "k, v FROM (SELECT DISTINCT k, v, k + 1 AS w FROM t) d WHERE k < 20"))
    a.sql(f"CREATE SINK out FROM {'rows_of_low' if case == 'table' else 'low'} WITH (connector = 'file', path = '{folder}', {OFTEN})")
    push(a, "t", ROWS)
    wrote(folder, "out", LOW)
    if case == "trimmed":
        trim(a, "t", 30)
    a.sql("BEGIN; ALTER SINK out SET FROM high; DROP MATERIALIZED VIEW low; COMMIT")
    wrote(folder, "out", LOW + DIFFERENCE)
    restart(cluster, a, 3)
    push(a, "t", [{"k": 5, "v": 0}, {"k": 40, "v": 0}])
    wrote(folder, "out", [*LOW, *DIFFERENCE, (1, (40, 0))])
    assert "FROM high WITH" in a.request("GET", "/admin/v1/pipeline")[2].decode().replace('\\"', "")


def test_new_input_inherits_the_operators_of_a_dropped_view(cluster, folder):
    a = start(cluster)
    a.sql(f"""{VERSIONS};
        CREATE VIEW counts AS SELECT k, max(v) AS v FROM t WHERE k >= 10 GROUP BY k;
        CREATE MATERIALIZED VIEW kept AS SELECT * FROM counts;
        CREATE SINK out FROM rows_of_low WITH (connector = 'file', path = '{folder}', {OFTEN})""")
    push(a, "t", ROWS)
    wrote(folder, "out", LOW)
    a.sql("BEGIN; ALTER SINK out SET FROM counts; DROP MATERIALIZED VIEW kept; COMMIT")
    wrote(folder, "out", LOW + DIFFERENCE)


class Target(http.server.ThreadingHTTPServer):
    """Keeps each request by its key. It takes the first `limit` keys, and refuses all others."""

    def __init__(self):
        self.requests, self.taken, self.limit = collections.defaultdict(list), set(), 1
        target = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                key, size = self.headers["Idempotency-Key"], int(self.headers["Content-Length"])
                if len(body := self.rfile.read(size)) == size:
                    target.requests[key].append(body)
                    if len(target.taken) < target.limit:
                        target.taken.add(key)
                self.send_response(200 if key in target.taken else 503)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, *_):
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.serve_forever, daemon=True).start()


@pytest.mark.parametrize("place", ["none", "folder"])
def test_batches_around_an_exchange_come_again_as_they_were(place, cluster):
    """The node is killed with a batch of the old input on its way, and again with the difference."""
    def restart_with_room(workers):
        a.kill()
        target.limit += 1
        a.workers = workers
        a.start()
        cluster.settle()

    with Target() as target:
        a = start(cluster, "--post-to", "127.0.0.1", *(["--snapshots", "none"] if place == "none" else []))
        a.sql(VERSIONS.replace("DISTINCT ", ""))
        a.sql(f"CREATE SINK out FROM low WITH (connector = 'http', url = 'http://127.0.0.1:{target.server_port}/', {OFTEN})")
        push(a, "t", ROWS[:5])
        until("the first batch", lambda: target.taken)
        push(a, "t", ROWS[5:])
        until("the second batch", lambda: len(target.requests) == 2)
        a.sql("ALTER SINK out SET FROM high; DROP MATERIALIZED VIEW low")
        restart_with_room(3)
        until("the difference", lambda: len(target.requests) == 3)
        restart_with_room(1)
        until("the difference once more", lambda: len(target.taken) == 3)
        target.shutdown()
    assert [len(set(bodies)) for bodies in target.requests.values()] == [1, 1, 1]
    rows = [json.loads(line) for bodies in target.requests.values() for line in bodies[0].splitlines()]
    assert sorted((-1 if row.get("_deleted") else 1, (row["k"], row["v"])) for row in rows) == sorted(LOW + DIFFERENCE)


def test_exchange_is_refused_if_the_difference_cannot_be_written(cluster, folder):
    a = start(cluster)
    a.sql(f"""{VERSIONS};
        CREATE MATERIALIZED VIEW other AS SELECT k FROM t;
        CREATE SINK keyed FROM low WITH (connector = 'file', path = '{folder}');
        CREATE SINK plain FROM t WITH (connector = 'file', path = '{folder}', {OFTEN});
        CREATE SINK lines FROM t WITH (connector = 'file', path = '{folder}', format = 'csv')""")
    push(a, "t", ROWS)
    wrote(folder, "plain", first := added((k, k) for k in range(30)))
    trim(a, "t", 29)
    assert "has the columns (k integer)" in refusal(a, "ALTER SINK keyed SET FROM other")
    assert "lacks the key" in refusal(a, "ALTER SINK keyed SET FROM high")
    assert "only adds rows as csv" in refusal(a, "ALTER SINK lines SET FROM high")
    assert "cannot take back" in refusal(a, "ALTER SINK plain SET FROM high")
    a.sql("CREATE TABLE u (k int, v int); CREATE MATERIALIZED VIEW next AS SELECT DISTINCT k, v FROM u")
    move = "BEGIN; ALTER SINK keyed SET FROM next; DROP TABLE t CASCADE; COMMIT"
    assert 'needs "t" to take back' in refusal(a, move)
    assert "invalid value" in refusal(a, "ALTER MATERIALIZED VIEW low SET (memory = 'much')")
    a.sql("ALTER SINK plain RESTART")
    wrote(folder, "plain", [*first, (1, (29, 29))])


@pytest.mark.parametrize("inputs", [["u"], ["between", "u"]], ids=["once", "twice"])
@pytest.mark.parametrize("first", ["t", "low"])
def test_a_former_input_stays_until_the_sink_can_do_without_it(cluster, folder, first, inputs):
    a = start(cluster)
    a.sql(f"""{VERSIONS}; CREATE TABLE u (k int, v int); CREATE TABLE between_rows (k int, v int);
        CREATE MATERIALIZED VIEW of_between AS SELECT DISTINCT k, v FROM between_rows; CREATE MATERIALIZED VIEW of_u AS SELECT DISTINCT k, v FROM u;
        CREATE SINK out FROM {first} WITH (connector = 'file', path = '{folder}', {OFTEN})""")
    push(a, "t", ROWS[:5])
    push(a, "u", ROWS[3:7])
    wrote(folder, "out", before := added((k, k) for k in range(5)))
    a.sql("ALTER SINK out PAUSE")
    for name in inputs:
        a.sql(f"ALTER SINK out SET FROM of_{name}")
    try:
        a.sql("DROP TABLE t CASCADE")
    except Refused as refused:
        assert b"to take back the rows of its former input" in refused.body
        snapshots(a, 1)
        a.sql("DROP TABLE t CASCADE")
    restart(cluster, a)
    a.sql("ALTER SINK out RESUME")
    wrote(folder, "out", before + [(-1, (k, k)) for k in range(3)] + added([(5, 5), (6, 6)]))
