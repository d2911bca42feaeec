"""Values, refusals, new columns and rows without keys in ClickHouse and OpenSearch. test_sink_conformance.py has the rest."""

from pathlib import Path

import pytest
import stores

from testbed.conformance import listed
from testbed.databases import says, status
from testbed.support import Bare, until

pytestmark = [pytest.mark.seconds(60)]
TABLES = r"""
    CREATE TABLE t (k text, id numeric, yes bool, small smallint, big bigint, price numeric(12,3), share real, part float8, raw bytea, u uuid,
                    day date, at timestamp, zoned timestamptz, span interval, doc jsonb, tags text[], PRIMARY KEY (k, id));
    INSERT INTO t VALUES (E'a:\t''\\é', 1.50, true, -32768, 9223372036854775807, -0.125, 0.1, 1e-300 / 3, '\x00ff', '00112233-4455-6677-8899-aabbccddeeff',
                          '1900-01-01', '1969-12-31 23:59:59.999999', '2026-03-01 10:00:00.5+02', '1 day', '{"a": [1, "\n"]}', '{"x y",NULL}');
    INSERT INTO t (k, id) VALUES ('', -12345678901234567890.5);
    CREATE TABLE events (n int)"""


def start(node: Bare, store: stores.Store, target: str) -> None:
    node.environment |= stores.SECRETS
    node.start().sql(f"CREATE CONNECTION other WITH ({listed(store.connection())}); {TABLES}")
    node.sql(f"CREATE SINKS FOR '*' WITH (connection = 'other', {target}, on_error = 'skip', interval = '20 milliseconds')")
    for _ in range(2):
        node.append("events", [{"n": 1}] * 50)
        node.kill()
        node.start()
    until("both rows", lambda: len(node.sql("TABLE t")) == 2 and status(node, "t_to_other")["state"] != "starting")


def is_equal(node: Bare, sink: str) -> None:
    found = node.sql(f"VERIFY {sink}")
    assert [row["result"] for row in found] == ["equal"], found


def refuses(node: Bare, sink: str, count: int) -> None:
    until(f"{count} dead letters", lambda: len(node.sql(f'SELECT * FROM "{sink}.dead"')) == count)


def test_clickhouse(bare: Bare, folder: Path) -> None:
    with stores.clickhouse(folder) as ask:
        start(bare, ask, "table = 'shop.*'")
        is_equal(bare, "t_to_other")
        assert ask("SELECT toString(id), big, price, part, hex(raw), u, day, at, zoned FROM shop.t FINAL WHERE yes") == [
            ["1.5", 2**63 - 1, -0.125, 1e-300 / 3, "00FF", "00112233-4455-6677-8899-aabbccddeeff", "1900-01-01", "1969-12-31 23:59:59.999999",
             "2026-03-01 08:00:00.500000"]]
        bare.sql("ALTER TABLE t ADD COLUMN more int DEFAULT 7")
        bare.sql("ALTER TABLE t ALTER COLUMN small TYPE bigint")
        bare.sql("UPDATE t SET small = 1e10, part = 'NaN'")
        until("the new columns", lambda: [(row[3], row[-1]) for row in ask("SELECT * EXCEPT raw FROM shop.t FINAL")] == [(10**10, 7)] * 2)
        bare.sql("INSERT INTO t (k, id, day) VALUES ('b', 1, '1899-12-31'), ('b', 1e38, NULL), ('b', 1e-39, NULL), ('b', 'NaN', NULL), ('b', 2, '2299-12-31')")
        refuses(bare, "t_to_other", 4)
        bare.sql("DELETE FROM t WHERE k = 'b' AND id <> 2; TABLE t")
        is_equal(bare, "t_to_other")

        # The server has a batch, but not its mark.
        until("the events", lambda: ask("SELECT count() FROM shop.events") == [[100]] and status(bare, "events_to_other")["delay"] == "00:00:00")
        ask("ALTER TABLE shop._dataprism_sinks ADD CONSTRAINT never CHECK step = 0")
        bare.sql("INSERT INTO events VALUES (1), (1)")
        says(bare, "events_to_other", "never")
        ask("ALTER TABLE shop._dataprism_sinks DROP CONSTRAINT never")
        bare.sql("INSERT INTO events VALUES (2)")
        until("the last event", lambda: ask("SELECT 1 FROM shop.events WHERE n = 2"))
        assert ask("SELECT count() FROM shop.events") == [[103]]

        ask("CREATE TABLE shop.own (id UInt8) ENGINE = MergeTree ORDER BY id")
        bare.sql("""CREATE TABLE own (id int PRIMARY KEY, at timestamp, tags text[]); CREATE MATERIALIZED VIEW times AS SELECT at FROM own;
                    CREATE SINK own_out FROM own WITH (connection = 'other', table = 'shop.own', on_error = 'skip');
                    CREATE SINK keyless FROM times WITH (connection = 'other', table = 'shop.times')""")
        says(bare, "own_out", "ReplacingMergeTree")
        says(bare, "keyless", "have no key")
        ask("""CREATE OR REPLACE TABLE shop.own (id UInt8, at DateTime('Asia/Tokyo'), tags Array(LowCardinality(String)), _version UInt64, _deleted UInt8,
               CONSTRAINT lucky CHECK id != 13) ENGINE = ReplacingMergeTree(_version, _deleted) ORDER BY id""")
        bare.sql("""INSERT INTO own SELECT n, '2026-01-01', '{a}' FROM unnest(ARRAY[-1, 13, 255, 256]) n;
                    INSERT INTO own VALUES (1, '2026-01-01 00:00:00.5', '{}'), (2, NULL, '{}')""")
        refuses(bare, "own_out", 5)
        assert [row["key"] for row in bare.sql("VERIFY own_out")] == [f"id = {key}" for key in (-1, 1, 13, 2, 256)]
        assert ask("SELECT id, at, tags FROM shop.own FINAL") == [[255, "2026-01-01 09:00:00", ["a"]]]
        bare.sql("ALTER CONNECTION other SET (user = 'eve')")
        assert "403" in str(bare.sql("CHECK CONNECTOR other"))


def test_opensearch(bare: Bare, folder: Path) -> None:
    with stores.opensearch(folder) as ask:
        start(bare, ask, "index = '*'")
        is_equal(bare, "t_to_other")
        [(key, row)] = ask.documents("t", {"range": {"zoned": {"gt": "2026-03-01T08:00:00.400Z", "lt": "2026-03-01T08:00:01Z"}}}).items()
        assert (key, row["big"], row["part"], row["doc"], row["tags"]) == ("a\\:\t'\\\\é:1.5", 2**63 - 1, 1e-300 / 3, {"a": [1, "\n"]}, ["x y", None])
        until("each event once", lambda: len(ask.documents("events")) == 100)
        bare.sql("ALTER TABLE t ADD COLUMN more int DEFAULT 7")
        until("the new column", lambda: len(ask.documents("t", {"term": {"more": 7}})) == 2)
        bare.sql("INSERT INTO t (k, id, part) VALUES ('b', 1, 'NaN'), (repeat('long', 200), 1, 0), ('b', 2, 0)")
        refuses(bare, "t_to_other", 2)
        bare.sql("DELETE FROM t WHERE id = 1; UPDATE t SET id = 1.500 WHERE yes; TABLE t")
        is_equal(bare, "t_to_other")
        ask("POST", "/events/_close")
        bare.sql("INSERT INTO events VALUES (2)")
        says(bare, "events_to_other", "closed")
        ask("POST", "/events/_open")
        until("the event that has waited", lambda: len(ask.documents("events")) == 101)
