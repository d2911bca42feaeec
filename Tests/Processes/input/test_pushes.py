"""Small pushes take a shortcut past the routes, and share appends. A client must not be able to tell."""

import json
import re
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from testbed.support import until

pytestmark = pytest.mark.seconds(5)
PIPELINE = """
CREATE TABLE plain (id bigint, name text);
CREATE TABLE keyed (id bigint PRIMARY KEY, name text);
CREATE TABLE timed (id bigint, at timestamp) WITH (event_time = 'at', lateness = '1 day');
CREATE TABLE fields (id bigint, name text) WITH (format = 'csv');
CREATE TABLE made (id bigint) WITH (connector = 'file', path = '{folder}/made.json');
"""
# The route looks at this header, so a request that has it takes the long way.
LONG_WAY = {"Sec-Fetch-Site": "none"}


@pytest.fixture
def shop(node, folder):
    (folder / "made.json").write_text('{"id":1}\n')
    return node.deploy(PIPELINE.format(folder=folder))


def test_both_ways_give_the_same_answers(shop):
    def answer(topic, body, headers):
        status, given, text = shop.request("POST", f"/topics/{topic}/records", body, headers)
        # A second may begin between two requests.
        members = json.loads(re.sub(rb"is \d+ days ahead of the clock, [\d :-]+", b"", text))
        return status, sorted(given), list(members), {k: v for k, v in members.items() if k not in ("token", "offsets")}

    statuses = set()
    for topic, body, headers in [
        ("plain", b'{"id":1}', {}), ("plain", b'{"id":1}\n{"id":"x"}\n\n[', {}), ("plain", b'{"di":1}', {}),
        ("plain", b"", {}), ("plain", b" \n", {}), ("plain", b"\x1f\x8b broken", {}), ("plain", b"\xff\xfe{", {}),
        ("keyed", b'{"id":1}\n{"id":2,"_deleted":true}', {}), ("timed", b'{"id":1,"at":"2999-01-01"}', {}),
        ("fields", b"name;id\nnut;2\n", {"Content-Type": "text/csv"}),
        ("fields", b"3,M\xfcller\n", {"Content-Type": "text/csv; charset=latin1"}),
        ("made", b'{"id":1}', {}), ("unknown", b'{"id":1}', {}), ("", b'{"id":1}', {}),
        ("plain", b'{"id":1}', {"Host": "example.com"}), ("plain", b'{"id":1}', {"Origin": "https://example.com"}),
        ("plain", b'{"id":1}', {"Content-Encoding": "br"}),
    ]:
        short = answer(topic, body, headers)
        assert short == answer(topic, body, headers | LONG_WAY), (topic, body, headers)
        statuses.add(short[0])
    assert statuses >= {200, 400, 403, 404, 409, 415, 421}


@pytest.mark.parametrize("table", ["plain", "keyed", "timed"])
def test_pushes_at_once_learn_their_own_places_and_verdicts(table, shop):
    def push(number):
        ids = [3 * number + more for more in range(1 + number % 3)]
        bad = [{"id": "x"}] if number % 7 == 0 else []
        return ids, len(bad), shop.append(table, [{"id": each, "at": "2026-01-01"} for each in ids] + bad)

    with ThreadPoolExecutor(24) as pool:
        pushes = list(pool.map(push, range(400)))
    newest = {run["partition"]: answer["token"] for _, run, answer in sorted(
        ((run["offset"], run, answer) for _, _, answer in pushes for run in answer["offsets"]), key=lambda each: each[0])}
    rows = shop.sql(f"SELECT id, _partition, _offset FROM {table}", after=list(newest.values()))
    stored = {(row["_partition"], row["_offset"]): row["id"] for row in rows}
    for ids, bad, answer in pushes:
        places = [(run["partition"], run["offset"] + more) for run in answer["offsets"] for more in range(run["count"])]
        assert [stored.get(place) for place in places] == ids + [None] * bad
        assert (answer["accepted"], answer["malformed"]) == (len(ids), bad)


def test_requests_that_are_sent_ahead_are_answered_in_order(shop):
    def push(topic, count):
        body = '{"id":1}\n' * count
        return f"POST /topics/{topic}/records HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}"

    health = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"
    sent = [push("plain", 1), push("plain", 2), health, push("plain", 3), push("unknown", 1), push("plain", 4)]
    with socket.create_connection((shop.host, shop.port), timeout=60) as client, client.makefile("rb") as answers:
        for requests in (sent, sent[4:], sent[:2]):
            client.sendall("".join(requests).encode())
            for request in requests:
                status = int(answers.readline().split()[1])
                headers = dict(line.lower().split(b":", 1) for line in iter(answers.readline, b"\r\n"))
                body = answers.read(int(headers[b"content-length"]))
                assert status == (404 if "unknown" in request else 200)
                if "plain" in request:
                    assert json.loads(body)["records"] == request.count("{")


def test_tables_of_a_topic_come_and_go_while_it_gets_pushes(node):
    node.deploy("CREATE TABLE a (x int) WITH (topic = 't'); CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM a;")
    with ThreadPoolExecutor(4) as pool:
        changes = pool.submit(lambda: [node.sql(statement) for _ in range(40) for statement in (
            "CREATE TABLE b (x int) WITH (topic = 't')", "DROP TABLE b")])

        def push(_):
            tokens = []
            while not changes.done():
                tokens.append(node.append("t", [{"x": 1}])["token"])
            return tokens

        count = sum(map(len, pool.map(push, range(3))))
        changes.result()
    until(f"{count} rows", lambda: node.sql("SELECT * FROM v") == [{"count": count}])


def test_update_with_a_deep_document_goes_to_the_partition_of_its_key(node):
    node.deploy("CREATE TABLE t (id int PRIMARY KEY, document jsonb) WITH (partitions = 4);")
    deep = json.loads("[" * 100 + "]" * 100)
    places = [[node.append("t", [{"id": key, "document": document}]) for key in range(8)] for document in (1, deep)]
    assert all(answer["accepted"] == 1 for answer in places[1])
    flat, nested = ([answer["offsets"][0]["partition"] for answer in answers] for answers in places)
    assert flat == nested and len(set(flat)) > 1


def test_names_that_look_like_values_are_a_header(node):
    cases = [
        ("city text, q1 int, name text", None, "name,q1,city\nx,2,y", "y 2 x"),
        ("q1 int, q2 int, q3 int", None, "Q3,Q2,Q1\n3,2,1", "1 2 3"),
        ("q1 int, q2 int, q3 int", True, "q9,q2,q3\n1,2,3", "1 2 3"),
        ("paid boolean, sent boolean", None, "sent,paid\nt,f", "f t"),
        ("name text, doc jsonb", None, "doc,name\n7,x", "x 7"),
        ("a char(1), b char(1)", None, "b,a\nx,y", "y x"),
        ('name text, "2025" int, "2026" int', None, "name,2026,2025\nx,6,5", "x 5 6"),
        ('"1" int, "2" int', True, "2,1\n6,5", "5 6"),
        # These have no header.
        ('"1" int, "2" int', None, "2,1", "2 1"),
        ("t text, ok boolean", None, ",t", "t"),
        ("name text, kind text, size int", None, "kind,name,5", "kind name 5"),
    ]
    node.deploy("".join(f"CREATE TABLE t{number} ({columns}) WITH (format = 'csv'{', header = true' if header else ''});\n"
                        for number, (columns, header, *_) in enumerate(cases)))
    for number, (columns, _, text, expected) in enumerate(cases):
        answer = json.loads(node.request("POST", f"/topics/t{number}/records", text.encode(), {"Content-Type": "text/csv"})[2])
        names = ", ".join(column.split()[0] for column in columns.split(", "))
        assert node.sql(f"SELECT concat_ws(' ', {names}) AS line FROM t{number}", after=answer["token"]) == [{"line": expected}], text


def test_small_pushes_have_the_rows_that_a_replay_of_their_records_finds(node):
    """Workers get a small push's values from the thread that has parsed it. A replay parses the stored bytes."""
    node.deploy("""
        CREATE TABLE plain (id bigint, name text DEFAULT 'none');
        CREATE TABLE keyed (id bigint PRIMARY KEY, name char(5));
        CREATE TABLE stamped (id bigint, name text, at timestamptz DEFAULT now());
        CREATE TABLE other (name varchar(2), id text) WITH (topic = 'plain');""")
    tables = ["plain", "keyed", "stamped", "other"]
    for table in tables:
        node.sql(f"CREATE MATERIALIZED VIEW live_{table} AS SELECT * FROM {table}")
    for table in tables[:3]:
        # The large push is placed by a parser of keys alone.
        for count in (300, 1, 2, 20):
            node.append(table, [{"id": number} | ({"name": str(count)} if number % 3 else {}) for number in range(count)])
        node.sql(f"INSERT INTO {table} (id) VALUES (-1)")
        until("the last row", lambda table=table: node.sql(f"SELECT id FROM live_{table} WHERE id = -1"))
    for table in tables:
        assert node.sql(f"SELECT * FROM live_{table} t ORDER BY t::text") == node.sql(f"SELECT * FROM {table} t ORDER BY t::text")
    assert len(node.sql("SELECT id FROM live_keyed WHERE name = '20'")) == 13
