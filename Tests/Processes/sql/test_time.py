"""Event time at the edges: origins, floors, what a push is told, the newest row of a key, and times that lack a part."""

import itertools
import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest

from testbed import kafka
from testbed.node import Refused
from testbed.support import until

pytestmark = pytest.mark.seconds(5)
START = datetime(2026, 3, 1, tzinfo=UTC)
TABLE = "CREATE TABLE t (id int, at timestamp) WITH (event_time = 'at', lateness = '0 seconds', skew = 'none'{});"
VIEW = "CREATE MATERIALIZED VIEW minutes AS SELECT date_trunc('minute', at) AS minute, count(*) AS n FROM t GROUP BY 1;"
# Each line of its input is the topic, its number of partitions, a partition and a value.
PRODUCE = """
import json, sys
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
client = {"bootstrap.servers": sys.argv[1]}
admin, producer = AdminClient(client), Producer(client)
known = set(admin.list_topics(timeout=60).topics)
for topic, count, partition, value in map(json.loads, sys.stdin):
    if topic not in known:
        admin.create_topics([NewTopic(topic, count, 1)])[topic].result()
        known.add(topic)
    producer.produce(topic, json.dumps(value), partition=partition)
assert producer.flush(60) == 0
"""


def event(minute):
    return {"id": minute, "at": f"{START + timedelta(minutes=minute):%Y-%m-%d %H:%M}"}


def lines(rows):
    return "".join(json.dumps(row) + "\n" for row in rows)


def push(node, minutes, query="", headers=None):
    def once():
        status, _, answer = node.request("POST", f"/topics/t/records{query}", lines(map(event, minutes)).encode(), headers or {})
        assert status in (200, 503), answer
        return status == 200 and json.loads(answer)

    return until("a push", once)


def ids(node, table="t", after=None):
    return until("rows", lambda: [[row["id"] for row in node.sql(f"SELECT id FROM {table} ORDER BY id", after)]])[0]


def dead(node, table="t", after=None):
    return until("dead letters", lambda: [node.sql(f'SELECT reason, message, record FROM "{table}.dead" ORDER BY record', after)])[0]


def late(node, after=None):
    return sorted(json.loads(row["record"])["id"] for row in dead(node, after=after) if row["reason"] == "late")


def source(node, table="t"):
    return json.loads(node.request("GET", "/status")[2]).get("sources", {}).get(table, {})


def has_read(node, count, table="t"):
    until(f"{count} records", lambda: source(node, table).get("counters", {}).get("read") == count)


def watermark(node):
    """In minutes, or −1."""
    time = source(node).get("watermark")
    return -1 if time is None else (time / 1e6 - START.timestamp()) / 60


def produce(node, broker, records):
    subprocess.run([f"{kafka.VENV}/bin/python", "-c", PRODUCE, broker.address], input=lines(records), text=True, check=True, timeout=120)
    node.environment["LD_LIBRARY_PATH"] = os.environ["LD_LIBRARY_PATH"]
    return f", connector = 'kafka', brokers = '{broker.address}'"


@pytest.mark.parametrize("files", [2, 9])
def test_files_are_origins_and_those_that_have_ended_hold_nothing_back(files, node, folder):
    (folder / "empty.json").write_text("")
    for number in range(files):
        (folder / f"{number}.json").write_text(lines(map(event, range(2 + number))))
    (folder / "unordered.json").write_text(lines(map(event, [30, 29, 31])))
    node.deploy(TABLE.format(f", connector = 'file', path = '{folder}/*.json', partitions = 8") + VIEW)
    wanted = sorted([minute for number in range(files) for minute in range(2 + number)] + [30, 31])
    for workers in (1, 3):
        has_read(node, len(wanted) + 1)
        until("a watermark at the end", lambda: watermark(node) == 31)
        assert (ids(node), late(node)) == (wanted, [29])
        assert until("the view", lambda: node.sql("SELECT sum(n) AS n FROM minutes")) == [{"n": len(wanted)}]
        node.kill()
        node.workers = workers
        node.start()


def test_followed_files_that_come_later_may_have_older_records(node, folder):
    node.deploy(TABLE.format(f", connector = 'file', path = '{folder}/*.json', follow = 'true', partitions = 1, idle_timeout = '1 day'"))
    for count, (name, minutes) in enumerate([("a", [50, 51]), ("b", [10, 11]), ("a", [40, 52]), ("b", [12, 13])], 1):
        with open(folder / f"{name}.json", "a") as file:
            file.write(lines(map(event, minutes)))
        has_read(node, 2 * count)
    assert late(node) == [40]


def test_kafka_partitions_are_origins_and_the_watermark_waits_for_all(node, broker):
    options = produce(node, broker, [("t", 9, minute % 8, event(minute)) for minute in range(80)])
    node.deploy(TABLE.format(options + ", partitions = 2, idle_timeout = '1 day'") + VIEW)
    has_read(node, 80)
    # The ninth partition has had no record yet.
    assert (late(node), watermark(node)) == ([], -1)
    produce(node, broker, [("t", 9, 8, event(0)), ("t", 9, 0, event(1))])
    has_read(node, 82)
    assert (late(node), watermark(node)) == ([1], 0)


def test_the_watermark_goes_on_without_a_silent_kafka_partition(node, broker):
    options = produce(node, broker, [("t", 2, 0, event(0))])
    node.deploy(TABLE.format(options + ", idle_timeout = '1 millisecond'") + VIEW)
    minutes = itertools.count(1)
    until("a watermark", lambda: produce(node, broker, [("t", 2, 0, event(next(minutes)))]) and watermark(node) >= 0)


def test_a_sender_is_made_late_only_by_itself_also_after_a_trim(node):
    node.deploy(TABLE.format(", partitions = 1, idle_timeout = '1 day'") + VIEW)
    push(node, [50], "?origin=a")
    push(node, [10], "?origin=b+c")
    answer = push(node, [11, 9], "?origin=b%20c&judged=1")
    assert (answer["accepted"], answer["late"]) == (1, 1)
    for _ in range(4):
        until("a snapshot", lambda: node.command("snapshot", "create"))
    until("the trim", lambda: node.request("POST", "/admin/v1/topics/t/trim?partition=0&below=4")[0] == 200
          or not node.command("snapshot", "create"))
    node.kill()
    node.start()
    push(node, [49, 51], "?origin=a")
    token = push(node, [8, 12], "?origin=b+c")["token"]
    assert late(node, token) == [8, 9, 49]
    # The view goes on from its snapshot. A query of the table judges the records that are left once more.
    assert until("the view", lambda: node.sql("SELECT sum(n) AS n FROM minutes", token)) == [{"n": 5}]
    assert ids(node, after=token) == [12, 51]
    assert node.request("POST", "/topics/t/records?origin=", b"{}")[0] == 400


def test_the_watermark_goes_on_without_an_idle_sender(node):
    node.deploy(TABLE.format(", idle_timeout = '1 millisecond'") + VIEW)
    push(node, [1], "?origin=idle")
    minutes = itertools.count(100)
    until("a watermark beyond the idle sender", lambda: push(node, [next(minutes)], "?origin=busy") and watermark(node) >= 100)
    push(node, [2], "?origin=idle")
    token = push(node, [10**6], "?origin=idle")["token"]
    rows = ids(node, after=token)
    assert late(node, token) == [2] and rows[-1] == 10**6
    node.kill()
    node.workers = 3
    node.start()
    assert (ids(node), late(node)) == (rows, [2])


@pytest.mark.parametrize("headers", [{}, {"Sec-Fetch-Site": "none"}], ids=["shortcut", "route"])
def test_a_push_is_told_of_its_late_records(headers, node):
    node.deploy(TABLE.format(", partitions = 2"))
    answers = [push(node, minutes, query, headers) for minutes, query in [
        ([50], ""), ([10], ""), ([20, 51], ""), ([11, 9], ""), ([70], "?origin=a"), ([60], "?origin=b"), ([65], "?origin=a")]]
    assert [(answer["accepted"], answer.get("late"), answer.get("may_be_late")) for answer in answers] == [
        (1, None, None), (1, None, None), (1, 1, None), (1, 1, None), (1, None, None), (1, None, None), (0, 1, None)]
    assert [(error["line"], error["code"]) for error in answers[3]["errors"]] == [(2, "late")]
    assert late(node, [answer["token"] for answer in answers]) == [9, 20, 65]


def test_senders_that_push_at_once_are_told_no_lie(node):
    node.deploy(TABLE.format(", idle_timeout = '1 day'"))

    def send(sender):
        return [(1000 * sender + step, push(node, [1000 * sender + step], f"?origin=d{sender}")) for step in (2, 3, 1, 4)]

    with ThreadPoolExecutor(16) as pool:
        answers = dict(pair for pairs in pool.map(send, range(32)) for pair in pairs)
    refused = late(node, [answer["token"] for minute, answer in answers.items() if minute % 1000 == 4])
    assert refused == [1000 * sender + 1 for sender in range(32)]
    for minute, answer in answers.items():
        assert answer.get("may_be_late") or answer.get("late", 0) == (minute in refused), (minute, answer)


def test_no_node_calls_a_late_record_accepted_without_a_word(cluster):
    a, b = cluster.start(2)
    a.sql(TABLE.format(", partitions = 1"))
    until("the table", lambda: b.sql("SELECT count(*) FROM t"))
    for minute, (first, second) in enumerate([(a, b), (b, a)], 50):
        push(first, [minute])
        answer = push(second, [10])
        assert answer.get("late", 0) + answer.get("may_be_late", 0) == 1


def test_an_older_row_does_not_replace_a_newer_one(node):
    node.deploy("CREATE TABLE t (id int PRIMARY KEY, version int, what text) WITH (newest_by = 'version');"
                "CREATE MATERIALIZED VIEW states AS SELECT id, what FROM t;")

    def states(*rows):
        token = node.append("t", [dict(zip(("id", "version", "what", "_deleted"), row)) for row in rows])["token"]
        return until("rows", lambda: [row["what"] for row in node.sql("SELECT what FROM states ORDER BY id", token)])

    assert states((1, 2, "new"), (1, 1, "old"), (2, 1, "first"), (2, 1, "same"), (3, None, "none")) == ["new", "same", "none"]
    until("a snapshot", lambda: node.command("snapshot", "create"))
    node.kill()
    node.start()
    assert states((1, 1, "old"), (1, None, "none"), (2, 0, "", True), (3, 0, "some")) == ["new", "some"]
    for columns, words in [("id int, v int", "needs a primary key"), ("id int PRIMARY KEY", "does not exist"),
                           ("id int PRIMARY KEY, v jsonb", "cannot tell")]:
        with pytest.raises(Refused, match=words):
            node.sql(f"CREATE TABLE other ({columns}) WITH (newest_by = 'v')")


def test_no_part_of_a_time_is_guessed_and_months_are_told_in_days(node):
    node.deploy("CREATE TABLE t (id int, at timestamp); CREATE TABLE c (id int, at timestamp) WITH (format = 'csv');")
    lacking = ["Mar 17 10:20:31", "Mar  7 10:20:31.5", "17 Mar 10:20", "Tue Mar 17 10:20:31", "17-Mar 10:20:31", "Mar 17 10 PM",
               "Mar 17 10:20:31:123", "17.03. 10:20:31", "Mar 17", "March 2026", "10:20:31", "03-17 10:20:31",
               "Mar 17 10", "17 Mar 10", "17-Mar 10 UTC", "2026", "1020"]
    whole = ["Mar 17 2026 10:20:31", "17/Mar/2026:10:20:31", "17/Mar/26:10:20:31", "17-Mar-26 10:20:31", "Tue Mar 17 10:20:31 2026",
             "17 Mar 26 10:20:31"]
    rows = [{"id": number, "at": text} for number, text in enumerate(whole + lacking)]
    text = "".join(f'{row["id"]},{row["at"]}\n' for row in rows)
    tokens = [node.append("t", rows)["token"], json.loads(node.request("POST", "/topics/c/records", text.encode())[2])["token"]]
    for table in "tc":
        found = node.sql(f"SELECT id, at FROM {table} ORDER BY id", tokens)
        assert found == [{"id": number, "at": "2026-03-17 10:20:31"} for number in range(len(whole))]
        assert any("Mar 17 10:20:31 has no year" in row["message"] for row in dead(node, table))
    for option, days in [("retention = '6 months'", 186), ("event_time = 'at', lateness = '1 year 2 days'", 368)]:
        with pytest.raises(Refused, match=f"write .+{days} days"):
            node.sql(f"CREATE TABLE other (at timestamp) WITH ({option})")


def test_a_part_of_a_time_is_read_only_where_it_has_one_meaning(node):
    node.deploy("CREATE TABLE t (day date, at timestamp) WITH (format = 'csv', date_order = 'dmy');"
                "CREATE TABLE counted (at timestamp) WITH (time_unit = 'seconds');")
    text = b"17 Mar 10,17 Mar 10 10:20\n,17 Mar 10\n,2026\n"
    tokens = [json.loads(node.request("POST", "/topics/t/records", text)[2])["token"], node.append("counted", [{"at": "2026"}])["token"]]
    assert node.sql("SELECT * FROM t", tokens) == [{"day": "2010-03-17", "at": "2010-03-17 10:20:00"}]
    assert node.sql("SELECT * FROM counted", tokens) == [{"at": "1970-01-01 00:33:46"}]
    messages = " ".join(row["message"] for row in dead(node, after=tokens))
    assert "write the year with four digits" in messages and "set time_unit" in messages


def change(operation, number=None, **values):
    return {"op": operation, "before": None, "after": None if number is None else {"id": number, **values}}


def test_debezium_truncates_in_its_place_and_keeps_what_it_leaves_out(node):
    node.deploy("CREATE TABLE t (id int PRIMARY KEY, version int, body text) WITH (format = 'debezium');"
                "CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM t;")
    node.sql("TABLE total", node.append("t", [change("c", number) for number in range(50)])["token"])
    until("a snapshot", lambda: node.command("snapshot", "create"))
    left_out = "__debezium_unavailable_value"
    answer = node.append("t", [change("c", 60), change("t"), *(change("c", number, version=1, body="long") for number in range(9)),
                               change("u", 1, version=2, body=left_out)])
    assert (answer["records"], answer["accepted"]) == (12, 12)
    tokens = [answer["token"], node.append("t", [change("u", number, version=2, body=left_out) for number in (2, 9)])["token"]]
    wanted = [{"id": number, "version": 2 if number in (1, 2, 9) else 1, "body": "long" if number < 9 else None} for number in range(10)]
    for workers in (1, 3):
        assert until("rows", lambda: node.sql("SELECT * FROM t ORDER BY id", tokens)) == wanted
        assert until("the view", lambda: node.sql("SELECT n FROM total", tokens)) == [{"n": 10}]
        if workers == 3:
            until("a snapshot", lambda: node.command("snapshot", "create"))
        node.kill()
        node.workers = workers
        node.start()
    assert ids(node) == list(range(10))
    assert (ids(node, after=node.append("t", [change("t")])["token"]), dead(node)) == ([], [])
    assert json.loads(node.request("POST", "/topics/t/records", b'\x01body\x01{"id":1}')[2])["accepted"] == 0


def test_a_truncate_counts_only_in_a_kafka_topic_with_one_order(node, broker):
    changes = [change("c", 1), change("t"), change("c", 2)]
    options = produce(node, broker, [(topic, count, 0, value) for topic, count in [("one", 1), ("two", 2)] for value in changes])
    node.deploy("".join(f"CREATE TABLE {name} (id int PRIMARY KEY) WITH (format = 'debezium'{options});" for name in ("one", "two")))
    until("the rows", lambda: (ids(node, "one"), ids(node, "two")) == ([2], [1, 2]))
    assert "no order across partitions" in dead(node, "two")[0]["message"]
