"""Only input that exists holds a watermark back, and `why` names the input that does."""

import json
import signal
from collections.abc import Iterable
from pathlib import Path

import pytest

from testbed import kafka
from testbed.node import Refused
from testbed.support import Bare, until
from testbed.topic_client import Topics

pytestmark = pytest.mark.seconds(5)
TIMED = "event_time = 'at', lateness = '0 seconds'"


def events(days: Iterable[int]) -> list[dict]:
    return [{"id": day, "at": f"2026-03-{day:02} 10:00"} for day in days]


def write(path: Path, days: Iterable[int]) -> None:
    with path.open("a") as file:
        file.writelines(json.dumps(event) + "\n" for event in events(days))


def file_source(node: Bare, name: str, path: object, more: str = "") -> None:
    node.sql(f"CREATE SOURCE {name} (id int, at timestamp) WITH (connector = 'file', path = '{path}', {TIMED}{more})")


def close_days(node: Bare, rows: str, name: str = "daily") -> None:
    node.sql(f"""CREATE MATERIALIZED VIEW {name} AS SELECT window_start, count(*) AS n
                 FROM tumble({rows}, at, INTERVAL '1 day') GROUP BY window_start EMIT ON WINDOW CLOSE""")


def closed(node: Bare, name: str = "daily") -> list[int]:
    return [row["day"] for row in node.sql(f"SELECT extract(day FROM window_start)::int AS day FROM {name} ORDER BY day")]


@pytest.mark.parametrize(("days", "options"), [([1, 2, 3], ""), ([], ""), ([1, 2, 3], ", tasks = 3")], ids=["some", "empty", "tasks without files"])
def test_finished_files_hold_no_window_of_a_union(days: list[int], options: str, bare: Bare, folder: Path) -> None:
    write(folder / "old.json", days)
    file_source(bare.start(), "old", folder / "old.json", options)
    bare.sql(f"CREATE TABLE live (id int, at timestamp) WITH ({TIMED})")
    bare.sql("CREATE VIEW orders AS TABLE old UNION ALL TABLE live")
    close_days(bare, "orders")
    bare.append("live", events([10, 11, 12]))
    until("the closed days", lambda: closed(bare) == [*days, 10, 11])
    bare.kill()
    bare.start().append("live", events([13]))
    until("another closed day", lambda: closed(bare) == [*days, 10, 11, 12])
    close_days(bare, "orders", "replayed")
    assert closed(bare, "replayed") == closed(bare)


def test_the_last_windows_of_finished_files_close(bare: Bare, folder: Path) -> None:
    write(folder / "a.json", [1, 2])
    write(folder / "b.json", [3, 30])
    file_source(bare.start(), "old", folder / "*.json")
    close_days(bare, "old")
    until("all days", lambda: closed(bare) == [1, 2, 3, 30])
    bare.sql("""CREATE MATERIALIZED VIEW monthly AS SELECT date_trunc('month', window_start) AS month, sum(n)::int AS n
                FROM daily GROUP BY 1 EMIT ON WINDOW CLOSE""")
    until("the month", lambda: bare.sql("SELECT n FROM monthly") == [{"n": 4}])
    # The watermark goes no further than these windows need.
    assert bare.sql("SELECT watermark FROM dataprism.sources")[0]["watermark"][:10] in ("2026-03-31", "2026-04-01")
    bare.kill()
    close_days(bare.start(), "old", "replayed")
    assert closed(bare, "replayed") == closed(bare) == [1, 2, 3, 30]


def test_a_finished_file_that_is_followed_later_closes_its_windows_as_any_followed_file(bare: Bare, folder: Path) -> None:
    write(folder / "app.log", [1, 2])
    file_source(bare.start(), "t", folder / "app.log", ", idle_timeout = '1 day'")
    close_days(bare, "t")
    until("all days", lambda: closed(bare) == [1, 2])
    bare.sql("ALTER TABLE t SET (follow = true)")
    write(folder / "app.log", [4, 5])
    until("the next day", lambda: closed(bare) == [1, 2, 4])
    bare.kill()
    bare.start()
    # Another table shows that the floors have been chosen since.
    write(folder / "other.log", [1])
    file_source(bare, "other", folder / "other.log")
    close_days(bare, "other", "others")
    until("the day of the other file", lambda: closed(bare, "others") == [1])
    write(folder / "app.log", [5, 6])
    until("the day with two records", lambda: closed(bare) == [1, 2, 4, 5])
    assert [row["n"] for row in bare.sql("SELECT n FROM daily ORDER BY window_start")] == [1, 1, 1, 2]
    bare.sql("ALTER TABLE t SET (follow = false)")
    until("the last day", lambda: closed(bare) == [1, 2, 4, 5, 6])


def test_finished_files_hold_no_window_of_a_join(bare: Bare, folder: Path) -> None:
    write(folder / "old.json", [1, 2, 3])
    file_source(bare.start(), "old", folder / "old.json")
    bare.sql(f"CREATE TABLE live (id int, at timestamp) WITH ({TIMED})")
    bare.sql("""CREATE VIEW pairs AS SELECT live.at FROM live LEFT JOIN old
                ON old.id = live.id AND old.at BETWEEN live.at - INTERVAL '1 hour' AND live.at""")
    close_days(bare, "pairs")
    bare.append("live", events([2, 10, 11, 12]))
    until("the closed days", lambda: closed(bare) == [2, 10, 11])


def test_no_row_waits_for_a_later_version_in_a_finished_file(bare: Bare, folder: Path) -> None:
    (folder / "rates.csv").write_text("id,rate,at\n1,5,2026-01-01\n1,6,2026-02-01\n")
    bare.start().sql(f"CREATE SOURCE rates (id int PRIMARY KEY, rate int, at timestamp) WITH (connector = 'file', path = '{folder}/rates.csv', {TIMED})")
    bare.sql("CREATE TABLE orders (id int, at timestamp)")
    bare.sql("CREATE MATERIALIZED VIEW priced AS SELECT rate FROM orders o JOIN rates FOR SYSTEM_TIME AS OF o.at AS r ON o.id = r.id")
    bare.sql("INSERT INTO orders VALUES (1, '2026-01-15'), (1, '2026-03-01')")
    until("both orders", lambda: bare.sql("SELECT rate FROM priced ORDER BY rate") == [{"rate": 5}, {"rate": 6}])


def test_a_single_followed_file_closes_its_windows_at_once_also_after_a_rotation(bare: Bare, folder: Path) -> None:
    write(folder / "app.log", [1, 2, 3])
    file_source(bare.start(), "t", folder / "app.log", ", follow = true, idle_timeout = '1 day'")
    close_days(bare, "t")
    until("the closed days", lambda: closed(bare) == [1, 2])
    bare.kill()
    write(folder / "app.log", [4])
    (folder / "app.log").rename(folder / "app.log.1")
    write(folder / "app.log", [5, 6])
    bare.start()
    until("the days of both files", lambda: closed(bare) == [1, 2, 3, 4, 5])


def test_external_tables_that_could_hold_a_window_for_ever_are_refused(bare: Bare, folder: Path) -> None:
    write(folder / "a.json", [1, 2])
    write(folder / "b.json", [1, 2, 3, 4])
    with pytest.raises(Refused, match="would never read files that come later"):
        file_source(bare.start(), "followed", folder / "*.json", ", storage = 'virtual', follow = true")
    file_source(bare, "several", folder / "*.json", ", storage = 'virtual'")
    with pytest.raises(Refused, match="The file that ends first"):
        close_days(bare, "several")
    file_source(bare, "one", folder / "b.json", ", storage = 'virtual'")
    close_days(bare, "one", "alone")
    bare.sql(f"CREATE TABLE live (id int, at timestamp) WITH ({TIMED})")
    bare.sql("CREATE VIEW orders AS TABLE one UNION ALL TABLE live")
    with pytest.raises(Refused, match="The end of its file"):
        close_days(bare, "orders")
    with pytest.raises(Refused, match="is for external tables"):
        bare.sql("ALTER TABLE live SET (idle_timeout = 'none')")


@pytest.mark.parametrize("options", ["storage = 'virtual', idle_timeout = 'none'", "follow = true, idle_timeout = '1 day'"])
def test_why_names_the_file_that_holds_a_window_open(options: str, bare: Bare, folder: Path) -> None:
    write(folder / "busy.json", [1, 2, 3, 4])
    write(folder / "silent.json", [1])
    file_source(bare.start(), "t", folder / "*.json", f", partitions = 2, {options}")
    close_days(bare, "t")
    until("the file", lambda: f'held back by the file "{folder}/silent.json", which is 3 days behind' in str(bare.sql("EXPLAIN WHY daily")))


@pytest.mark.seconds(30)
def test_why_names_the_empty_partition_that_holds_a_window_open(bare: Bare, folder: Path) -> None:
    handler = signal.getsignal(signal.SIGTERM)
    brokers = kafka.brokers(str(folder / "broker"))
    signal.signal(signal.SIGTERM, handler)
    try:
        topics = Topics(brokers)
        bare.start()
        for name, options in {"copied": "partitions = 2, idle_timeout = '1 day'", "external": "storage = 'virtual'"}.items():
            topics.create(name, 2)
            topics.send(name, [(None, event) for event in events([1, 2, 3])], partition=0)
            bare.sql(f"CREATE SOURCE {name} (id int, at timestamp) WITH ({topics.options(name)}, {TIMED}, {options})")
        with pytest.raises(Refused, match="An empty or silent partition"):
            close_days(bare, "external")
        bare.sql("DROP SOURCE external")
        bare.sql(f"CREATE SOURCE external (id int, at timestamp) WITH ({topics.options('external')}, {TIMED}, storage = 'virtual', idle_timeout = 'none')")
        for name in ("copied", "external"):
            close_days(bare, name, f"{name}_days")
            wanted = f'partition 1 of the Kafka topic "{topics.prefix}{name}", which has had no record'
            until("the partition", lambda name=name, wanted=wanted: wanted in str(bare.sql(f"EXPLAIN WHY {name}_days")))
    finally:
        brokers.stop()


def test_why_names_a_silent_sender_before_an_empty_partition(bare: Bare) -> None:
    bare.start().sql(f"CREATE TABLE t (id int, at timestamp) WITH ({TIMED}, partitions = 8, idle_timeout = '1 day')")
    close_days(bare, "t")
    for origin, day in [("north", 1), ("south", 4)]:
        body = json.dumps(events([day])[0]).encode()
        assert bare.request("POST", f"/topics/t/records?origin={origin}", body, {"Content-Type": "application/x-ndjson"})[0] // 100 == 2
    until("the sender", lambda: "held back by a sender of partition" in str(bare.sql("EXPLAIN WHY daily")))
