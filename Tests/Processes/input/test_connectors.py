"""No option, record or answer of another system ends a node, or holds up a sink."""

import http.server
import os
import subprocess
import threading

import pytest

from testbed import kafka
from testbed.node import Refused, binary
from testbed.support import until

pytestmark = pytest.mark.seconds(5)
PRODUCE = """
import sys
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
client = {"bootstrap.servers": sys.argv[1]}
admin = AdminClient(client)
admin.create_topics([NewTopic("clicks", 1, 1, config={"retention.ms": "-1"})])["clicks"].result()
producer = Producer(client)
for number, time in enumerate(sys.argv[2:]):
    producer.produce("clicks", '{"id": %d}' % number, timestamp=int(time), headers=[("n", bytes([0, number]))])
    assert producer.flush(60) == 0
"""


@pytest.mark.parametrize("storage", ["stored", "virtual"])
def test_kafka_records_with_any_time_are_read_before_and_after_a_restart(storage, node, broker):
    times = [1_790_000_000_000, 1_790_000_000_000_000_000, 2**63 - 1, 253_402_300_799_999]
    subprocess.run([f"{kafka.VENV}/bin/python", "-c", PRODUCE, broker.address, *map(str, times)], check=True, timeout=120)
    node.environment["LD_LIBRARY_PATH"] = os.environ["LD_LIBRARY_PATH"]
    source = f"connector = 'kafka', brokers = '{broker.address}', storage = '{storage}'"
    node.deploy(f"CREATE TABLE clicks (id int, at timestamp, h jsonb) WITH ({source}, time_column = 'at', headers_column = 'h');")
    for _ in range(2):
        until("all records", lambda: len(node.sql("SELECT id FROM clicks")) == len(times))
        assert [row["id"] for row in node.sql("SELECT id FROM clicks WHERE at IS NULL ORDER BY id")] == [1, 2]
        with pytest.raises(Refused):
            node.sql(f"CREATE TABLE long (id int) WITH ({source}, topic = '{'t' * 600}')")
        assert node.stop() == 0
        node.start()


def test_options_at_their_limits_keep_no_node_from_starting(node, folder):
    longest = "1152921504606846975 microseconds"
    node.deploy(f"""
        CREATE TABLE t (at timestamp) WITH (event_time = 'at', lateness = '{longest}', skew = '{longest}');
        CREATE SINK s FROM t WITH (connector = 'file', path = '{folder}', interval = '{longest}');
        CREATE SOURCE auction WITH (connector = 'generator', count = '100', base_time = '275000-01-01', events_per_second = '1');
        CREATE SOURCE bid WITH (connector = 'generator', rate = '1e-300', count = '{2**63 - 1}', seed = '{2**63 - 1}');
        CREATE SOURCE person WITH (connector = 'generator', count = '{2**63 - 1}');
        CREATE MATERIALIZED VIEW v AS SELECT (SELECT count(*) FROM auction) AS auctions, (SELECT count(*) FROM bid) AS bids;""")
    with pytest.raises(Refused, match="base_time"):
        node.sql(f"CREATE SOURCE late WITH (connector = 'generator', kind = 'auction', count = '9', base_time = '{2**63 - 2}')")
    for year in (2025, 2026):
        token = node.append("t", [{"at": f"{year}-01-01"}])["token"]
        until("the auctions", lambda token=token: node.sql("SELECT * FROM v", token) == [{"auctions": 6, "bids": 0}])
        assert "auction" in node.command("status")
        assert node.stop() == 0
        node.start()


def test_job_says_which_sink_it_waits_for_and_fails_if_it_is_ended(folder):
    (folder / "in.json").write_text('{"a": 1}')
    (folder / "job.sql").write_text("""CREATE TABLE t (a int) WITH (connector = 'file', path = 'in.json');
        CREATE SINK s FROM t WITH (connector = 'file', path = 'exports');""")
    with (said := folder / "said").open("w") as out:
        job = subprocess.Popen([binary(), "run", "job.sql", "--data", "data"], cwd=folder, stdout=out, stderr=out)
    until("the reason", lambda: 'waits for sink "s": the folder "exports" does not exist' in said.read_text())
    job.terminate()
    assert job.wait(120) == 1 and "ended before it was done" in said.read_text()


@pytest.fixture
def server():
    """A server whose answers are the functions in `answers`, one for each request. It keeps the `bodies`."""
    ended = threading.Event()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            made.bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
            status, headers = made.answers.pop(0) if made.answers else (204, {})
            self.send_response(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            if "Content-Length" in headers:
                ended.wait()

        def log_message(self, *_):
            pass

    made = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    made.bodies, made.answers = [], []
    made.pipeline = f"""CREATE TABLE t (a int);
        CREATE SINK s FROM t WITH (connector = 'http', url = 'http://127.0.0.1:{made.server_port}', interval = '0 s');"""
    threading.Thread(target=made.serve_forever, daemon=True).start()
    yield made
    ended.set()
    made.shutdown()
    made.server_close()


def test_answer_whose_body_never_comes_counts_by_its_status(node, server):
    server.answers = [(200, {"Content-Length": "9"})]
    node.deploy(server.pipeline).append("t", [{"a": 1}])
    until("the first request", lambda: server.bodies)
    node.append("t", [{"a": 2}])
    until("the next batch", lambda: server.bodies == [b'{"a":1}\n', b'{"a":2}\n'])


def test_sink_waits_as_long_as_the_server_asks(node, server):
    server.answers = [(429, {"Retry-After": "9" * 30})]
    node.deploy(server.pipeline).append("t", [{"a": 1}])
    until("the reason", lambda: "asks to wait 3600 s" in node.command("admin", "connectors"))
    assert node.stop() == 0
    assert len(server.bodies) == 1
