"""A source that loads unsorted files, and then reads its live input. Each event counts once, and none is late."""

import gzip
import json
import logging
import random
import signal
from collections import Counter
from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from pathlib import Path

import boto3
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from botocore.config import Config
from moto.server import ThreadedMotoServer

from testbed import kafka
from testbed.node import Refused, free_port
from testbed.support import Bare, until
from testbed.topic_client import Topics

pytestmark = pytest.mark.seconds(10)
START = datetime.fromisoformat("2025-01-01")
DAILY = """CREATE MATERIALIZED VIEW daily AS SELECT window_start AS day, count(*) AS n
           FROM tumble(t, at, INTERVAL '1 day') GROUP BY window_start EMIT ON WINDOW CLOSE"""


def at(hour: int) -> str:
    return str(START + timedelta(hours=hour))


def lines(hours: Iterable[int]) -> str:
    """An event's id is its hour."""
    return "".join(json.dumps({"id": hour, "at": at(hour)}) + "\n" for hour in hours)


def csv(hours: Iterable[int]) -> str:
    return "at;id\n" + "".join(f"{at(hour)};{hour}\n" for hour in hours)


def shuffled(hours: Iterable[int]) -> list[int]:
    return random.Random(1).sample(ordered := list(hours), len(ordered))


def create(node: Bare, live: str, path: object, seam: int, more: str = "") -> None:
    node.sql(f"""CREATE SOURCE t (id int, at timestamp) WITH ({live}, event_time = 'at', lateness = '0 seconds',
                 history_path = '{path}', history_until = '{at(seam)}'{more})""")


def followed(path: Path, text: str) -> str:
    path.write_text(text)
    return f"connector = 'file', path = '{path}', follow = true"


def check_rows(node: Bare, hours: Iterable[int], refused: Iterable[str] = ()) -> None:
    wanted = sorted(hours)
    until("the last event", lambda: node.sql("SELECT max(id) FROM t") == [{"max": wanted[-1]}])
    until("all events", lambda: node.sql("SELECT count(*) FROM t")[0]["count"] >= len(wanted))
    assert [row["id"] for row in node.sql("SELECT id FROM t ORDER BY id")] == wanted
    assert [row["reason"] for row in node.sql("SELECT reason FROM t.dead ORDER BY reason")] == list(refused)


def status(node: Bare) -> str:
    return node.request("GET", "/status")[2].decode()


@pytest.fixture
def topics(folder: Path) -> Iterator[Topics]:
    handler = signal.getsignal(signal.SIGTERM)
    brokers = kafka.brokers(str(folder / "broker"))
    signal.signal(signal.SIGTERM, handler)
    yield Topics(brokers)
    brokers.stop()


@pytest.mark.seconds(40)
def test_a_year_of_unsorted_files_and_then_a_topic(bare: Bare, topics: Topics, folder: Path) -> None:
    hours, seam, end = shuffled(range(8760)), 8700, 8880
    (folder / "old-a.csv").write_text(csv(hours[0::3]) + "never;1\n")
    (folder / "old-b.json.gz").write_bytes(gzip.compress(lines(hours[1::3]).encode()))
    pq.write_table(pa.table({"id": hours[2::3], "at": [START + timedelta(hours=hour) for hour in hours[2::3]]}), folder / "old-c.parquet")
    topics.create("in", 2)

    def send(some: range) -> None:
        for partition in range(2):
            topics.send("in", [(None, {"id": hour, "at": at(hour)}) for hour in some if hour % 2 == partition], partition=partition)

    send(range(8600, end))
    create(bare.start(), topics.options("in"), f"{folder}/old-*", seam, ", partitions = 2, tasks = 2")
    bare.sql(DAILY)
    check_rows(bare, range(end), ["malformed"])
    # Neither another number of tasks nor a crash loads the history again.
    bare.sql("ALTER SOURCE t SET (tasks = 1)")
    bare.kill()
    bare.start()
    send(range(end, end + 4))
    check_rows(bare, range(end + 4), ["malformed"])
    days = Counter(at(hour)[:10] for hour in range(end))
    until("the closed days", lambda: {row["day"][:10]: row["n"] for row in bare.sql("TABLE daily")} == days)
    bare.sql(DAILY.replace("daily", "replayed"))
    assert {row["day"][:10]: row["n"] for row in bare.sql("TABLE replayed")} == days
    bare.sql("ALTER SOURCE t SET (start = 'latest')")
    until("the new start", lambda: [row["offset"] for row in bare.sql("SHOW OFFSETS FROM t")] == [142, 142])
    check_rows(bare, range(end + 4), ["malformed"])


@pytest.mark.parametrize(("files", "live", "seam"), [
    pytest.param(range(100), range(50, 150), 70, id="overlap"),
    pytest.param(range(100), range(100, 150), 100, id="exact"),
    pytest.param(range(100), range(50, 150), 120, id="the files end before the seam"),
])
@pytest.mark.parametrize("form", ["json", "csv"])
def test_each_event_counts_once(files: range, live: range, seam: int, form: str, bare: Bare, folder: Path) -> None:
    (folder / "old.json").write_text(lines(shuffled(files)))
    source = followed(folder / f"live.{form}", (lines if form == "json" else csv)(live))
    create(bare.start(), source, folder / "old.json", seam)
    bare.sql(DAILY)
    check_rows(bare, range(150))
    until("six closed days", lambda: [row["n"] for row in bare.sql("TABLE daily")] == [24] * 6)


@pytest.mark.parametrize("live", [range(30, 60), range(39, 60)])
def test_events_that_came_after_the_export_are_not_lost_with_its_last_time(live: range, bare: Bare, folder: Path) -> None:
    (folder / "old.json").write_text(lines(range(40)))
    events = sorted([(hour, at(hour)) for hour in live] + [(-1, at(39))], key=lambda event: event[1])
    text = "".join(json.dumps({"id": number, "at": time}) + "\n" for number, time in events)
    create(bare.start(), followed(folder / "live.json", text), folder / "old.json", 50)
    check_rows(bare, range(-1, 60))


def test_a_partition_that_begins_behind_the_seam_is_a_gap(bare: Bare, topics: Topics, folder: Path) -> None:
    (folder / "old.json").write_text(lines(range(100)))
    topics.create("in", 2)
    topics.send("in", [(None, {"id": hour, "at": at(hour)}) for hour in range(40, 120, 2)], partition=0)
    topics.send("in", [(None, {"id": hour, "at": at(hour)}) for hour in range(61, 120, 2)], partition=1)
    create(bare.start(), topics.options("in"), folder / "old.json", 50)
    until("the gap", lambda: f"has fewer than the files until {at(60)}" in status(bare))
    bare.sql(f"ALTER SOURCE t SET (history_until = '{at(60)}')")
    check_rows(bare, range(120))


def test_a_wrong_date_in_the_files_hides_no_live_event(bare: Bare, folder: Path) -> None:
    (folder / "old.json").write_text(lines([*range(40), 600_000]))
    create(bare.start(), followed(folder / "live.json", lines(range(30, 60))), folder / "old.json", 50)
    check_rows(bare, range(60))


def test_the_status_tells_how_a_file_of_the_history_was_read(bare: Bare, folder: Path) -> None:
    (folder / "old.csv").write_text(f"number,at\n0,{at(0)}\n")
    create(bare.start(), followed(folder / "live.json", lines([1])), folder / "old.csv", 1)
    until("the note", lambda: "old.csv: read by position" in status(bare))


def test_a_gap_holds_the_live_input_until_the_seam_is_moved(bare: Bare, folder: Path) -> None:
    (folder / "old.json").write_text(lines(shuffled(range(100))))
    create(bare.start(), followed(folder / "live.json", lines(range(80, 150))), folder / "old.json", 50)
    until("the gap", lambda: f"have some from {at(50)} on, but the live input begins at {at(80)}" in status(bare))
    check_rows(bare, range(50))
    bare.kill()
    bare.start()
    bare.sql(f"ALTER SOURCE t SET (history_until = '{at(90)}')")
    check_rows(bare, range(150))


def test_files_that_change_during_the_load_stop_the_source(bare: Bare, folder: Path) -> None:
    (folder / "old.json").write_text(lines(range(100)))
    create(bare.start(), followed(folder / "live.json", ""), folder / "old.json", 50)
    until("the wait for the live input", lambda: "the live input has no records" in status(bare))
    bare.kill()
    (folder / "old.json").write_text(lines(range(1, 100)))
    bare.start()
    until("the stop", lambda: "no longer begins with the 50 records" in status(bare))
    check_rows(bare, range(50))


@pytest.mark.seconds(60)
def test_a_history_that_is_larger_than_a_run_survives_crashes(bare: Bare, folder: Path) -> None:
    count, padding = 12_000, "x" * 6_000
    (folder / "old.json").write_text("".join(json.dumps({"id": hour, "at": at(hour), "more": padding}) + "\n" for hour in shuffled(range(count))))
    create(bare.start(), followed(folder / "live.json", lines(range(count - 5, count + 5))), folder / "old.json", count - 2)
    for least in (1, count // 2):
        until("some records", lambda least=least: json.loads(status(bare))["sources"]["t"]["counters"]["read"] >= least)
        bare.kill()
        bare.start()
    check_rows(bare, range(count + 5))


def test_an_old_event_that_comes_much_later_is_a_dead_letter(bare: Bare, folder: Path) -> None:
    (folder / "old.json").write_text(lines(range(100)))
    create(bare.start(), followed(folder / "live.json", lines(range(50, 150))), folder / "old.json", 70, ", idle_timeout = '1 millisecond'")
    check_rows(bare, range(150))

    def send_and_look() -> list[dict]:
        with (folder / "live.json").open("a") as live:
            live.write(lines([60]))
        return bare.sql("SELECT DISTINCT message FROM t.dead")

    assert "before history_until" in until("the dead letter", send_and_look)[0]["message"]
    assert bare.sql("SELECT count(*) FROM t") == [{"count": 150}]


def test_in_a_table_with_a_key_the_latest_row_wins_and_live_records_replace_it(bare: Bare, folder: Path) -> None:
    (folder / "old.csv").write_text(f"id,at,_deleted\n1,{at(9)},false\n2,{at(8)},true\n1,{at(1)},false\n2,{at(2)},false\n3,{at(3)},false\n4,{at(4)},false\n")
    live = followed(folder / "live.json", '{"id": 4, "_deleted": true}\n' + json.dumps({"id": 3, "at": at(20)}) + "\n")
    bare.start().sql(f"""CREATE SOURCE t (id int PRIMARY KEY, at timestamp)
                         WITH ({live}, event_time = 'at', lateness = '0 seconds', history_path = '{folder}/old.csv')""")
    wanted = [{"id": 1, "at": at(9)}, {"id": 3, "at": at(20)}]
    until("the rows", lambda: bare.sql("SELECT id, at::text FROM t ORDER BY id") == wanted)
    assert bare.sql("TABLE t.dead") == []


def test_files_in_a_bucket(bare: Bare, folder: Path) -> None:
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    url = f"http://127.0.0.1:{(port := free_port())}"
    server = ThreadedMotoServer("127.0.0.1", port, verbose=False)
    server.start()
    try:
        client = boto3.client("s3", "us-east-1", endpoint_url=url, aws_access_key_id="key", aws_secret_access_key="secret", config=Config(proxies={}))
        client.create_bucket(Bucket="lake")
        for part in range(3):
            client.put_object(Bucket="lake", Key=f"old/{part}", Body=csv(shuffled(range(100))[part::3]))
        bare.environment["DATAPRISM_SECRET_S3"] = "secret"
        bare.start().sql(f"""CREATE CONNECTION lake WITH (connector = 's3', endpoint = '{url}', access_key_id = 'key',
                             secret_access_key = 'env:DATAPRISM_SECRET_S3')""")
        create(bare, followed(folder / "live.json", lines(range(50, 150))), "s3://lake/old", 70, ", history_connection = 'lake', history_format = 'csv'")
        check_rows(bare, range(150))
    finally:
        server.stop()
    with pytest.raises(Refused, match="is used by t"):
        bare.sql("DROP CONNECTION lake")
    bare.sql("ALTER SOURCE t RESET (history_path, history_until, history_connection, history_format)")
    bare.sql("DROP CONNECTION lake")
    with (folder / "live.json").open("a") as live:
        live.write(lines([150]))
    check_rows(bare, range(151))


def test_a_history_is_loaded_once_for_each_topic(bare: Bare, folder: Path) -> None:
    (folder / "old.json").write_text(lines(range(100)))
    live = followed(folder / "live.json", lines(range(50, 150)))
    bare.start().sql(f"CREATE SOURCE t (id int, at timestamp) WITH ({live}, event_time = 'at', lateness = '0 seconds')")
    check_rows(bare, range(50, 150))
    bare.sql(f"ALTER SOURCE t SET (history_path = '{folder}/old.json', history_until = '{at(70)}')")
    until("the stop", lambda: "a history must come first" in status(bare))
    for _ in range(2):
        bare.sql("DROP SOURCE t")
        until("the drop of the topic", lambda: bare.sql("DROP TOPIC IF EXISTS t") is not None)
        create(bare, live, folder / "old.json", 70)
        check_rows(bare, range(150))


def test_options_that_cannot_work_are_refused(bare: Bare, folder: Path) -> None:
    bare.start().sql(f"CREATE CONNECTION web WITH (connector = 'api', base_url = '{bare.url}')")
    timed, path, seam = "event_time = 'at', lateness = '0 seconds'", f"history_path = '{folder}/old.json'", "history_until = '2026-01-01'"
    for key, options, message in [
        ("", f"{timed}, {path}", "needs option .*history_until"),
        ("", f"{timed}, {seam}", "needs option .*history_path"),
        ("", f"{path}, {seam}", "needs an event_time or a primary key"),
        ("", f"{timed}, {path}, history_until = '1767225600'", "must be a time such as"),
        ("", f"{timed}, {path}, {seam}, storage = 'virtual'", "Leave out storage"),
        ("", f"{timed}, {path}, {seam}, history_connection = 'web'", "needs one of .*s3"),
        ("", f"{timed}, history_path = 's3://*', {seam}", "must be like s3://BUCKET/FOLDER"),
        ("", f"{timed}, history_path = '{bare.data}/log-id', {seam}", "log-id"),
        ("PRIMARY KEY", f"{timed}, {path}, {seam}", "needs no option .*history_until"),
    ]:
        with pytest.raises(Refused, match=message):
            bare.sql(f"CREATE SOURCE t (id int {key}, at timestamp) WITH (connector = 'file', path = '{folder}/live.json', {options})")
