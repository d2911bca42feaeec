"""Alerts in test cases, in lineage and in `plan stop`."""

from pathlib import Path

from shell import Shell

from testbed.support import Bare

PIPELINE = """
CREATE TABLE orders (id int PRIMARY KEY, amount int);
CREATE TABLE other (id int);
CREATE MATERIALIZED VIEW large AS SELECT * FROM orders WHERE amount > {};
CREATE VIEW plain AS TABLE large;
CREATE ALERT slow WITH (for = '5 minutes') AS SELECT id::text AS id, amount FROM plain;
CREATE ALERT chained AS SELECT 1 FROM slow WHERE status = 'firing';
CREATE SINK pager FROM chained WITH (connector = 'blackhole');
CREATE ALERT refused AS SELECT reason FROM orders.dead;
CREATE ALERT silent AS SELECT 1 FROM orders HAVING max(_append_time) < now() - INTERVAL '1 hour';
CREATE ALERT divides AS SELECT 1 / id AS n FROM other;
CREATE ALERT of_node AS SELECT name FROM dataprism.views;
"""
CASES = """
clock 2026-03-01 12:00
given orders
  | id | amount |
  | 1  | 500    |
case it waits, fires and resolves
  clock +4 minutes
  expect slow
    | status  |
    | pending |
  expect pager is empty
  clock +1 minute
  expect slow
    | status | labels                           | annotations       | starts_at        |
    | firing | {"alertname": "slow", "id": "1"} | {"amount": "500"} | 2026-03-01 12:05 |
  delete orders
    | id |
    | 1  |
  expect pager
    | status   |
    | resolved |
case dead letters and the clock
  given orders
    > x
    > y
  expect refused
    | annotations   |
    | {"rows": "2"} |
  expect silent is empty
  clock +2 hours
  expect silent
    | status |
    | firing |
"""


def test_cases_run_alerts(folder: Path) -> None:
    shell = Shell(folder).write({"a.sql": PIPELINE.format(100)})
    for text, code, expected in [
        (CASES, 0, "2 passed"),
        ("case a\ngiven other\n|id|\n|1|\nexpect divides is empty", 1, "1 extra"),
        ("case a\ngiven other\n|id|\n|0|\nexpect divides is empty", 1, 'alert "divides" fails: division by zero'),
        ("case a\nexpect of_node is empty", 78, 'a.test:2: alert "of_node" reads the state of a node'),
        ("case a\nexpect SELECT name FROM dataprism.alerts is empty", 78, "the state of a node"),
    ]:
        assert expected in shell.write({"a.test": text}).run("test", code=code)


def test_lineage_and_outages_reach_alerts(bare: Bare) -> None:
    bare.start()
    for step in *(f"APPLY RELEASE $${PIPELINE.format(limit)}$$" for limit in (1, 2, 3)), "ROLLBACK RELEASE", "FINISH RELEASE":
        bare.sql(step)
        edges = {(row["name"], row["input_schema"], row["input_name"]) for row in bare.sql("TABLE dataprism.dependencies")}
        assert edges >= {("slow", "public", "plain"), ("chained", "public", "slow"), ("refused", "public", "orders")}
        for part, expected in ("SOURCE orders", ["freezes", "partly"]), ("VIEW large", ["goes on", "goes on"]):
            fates = {row["subject"]: row["outcome"] for row in bare.sql(f"EXPLAIN STOP {part} FOR '1 hour'") if row["aspect"] in ("table", "sink")}
            assert [fates[name] for name in ("slow", "pager", "divides", "refused", "silent")] == ["freezes", "freezes", "goes on", *expected]
