"""Freshness and its promise, rates, their history, and tables that behave unusually."""

import json
import time
from pathlib import Path

import pytest
from traffic import Traffic, measured, metric, slow
from users import User

from testbed.node import Node, Refused
from testbed.pace import polls
from testbed.support import Bare, Cluster, until

pytestmark = pytest.mark.seconds(30)


def promises(node: Node) -> dict[str, str | None]:
    return {row["name"]: row["promise"] for row in node.sql("TABLE dataprism.freshness")}


def test_promises_are_set_without_a_rebuild_and_stay(bare: Bare, folder: Path) -> None:
    bare.start().sql(f"""CREATE TABLE t (id int); CREATE MATERIALIZED VIEW a AS SELECT id FROM t;
        CREATE MATERIALIZED VIEW v WITH (freshness = '5 seconds', memory = '1GB') AS SELECT count(*) AS n FROM a;
        CREATE SINK s FROM v WITH (connector = 'file', freshness = '1 minute', path = '{folder}')""")
    assert promises(bare) == {"a": None, "v": "00:00:05", "s": "00:01:00"}
    ids = "SELECT oid FROM pg_class WHERE relname IN ('a', 'v') ORDER BY 1"
    before = bare.sql(ids)
    bare.sql("""ALTER MATERIALIZED VIEW a SET (freshness = '1500 ms'); ALTER MATERIALIZED VIEW v RESET (freshness);
        ALTER SINK s SET (freshness = '2 minutes')""")
    wanted = {"a": "00:00:01.5", "v": None, "s": "00:02:00"}
    assert (promises(bare), bare.sql(ids)) == (wanted, before)
    assert bare.sql("SELECT memory_limit FROM dataprism.views WHERE name = 'v'") == [{"memory_limit": 1 << 30}]
    definitions = {row["name"]: row["definition"] for row in bare.sql("TABLE dataprism.relations")}
    assert "freshness" not in definitions["v"] and "freshness = '120 seconds')" in definitions["s"] and "1 minute" not in definitions["s"]
    # Neither new versions nor a restart bring the promises of the first statements back.
    bare.sql("CREATE OR REPLACE MATERIALIZED VIEW a AS SELECT id FROM t WHERE id > 0")
    bare.sql("ALTER SINK s RESYNC")
    bare.kill()
    assert promises(bare.start()) == wanted
    bare.sql("DROP SINK s; DROP MATERIALIZED VIEW v;" + definitions["v"] + definitions["s"])
    assert promises(bare) == wanted
    bare.sql("ALTER SINK s RESET (freshness)")
    assert promises(bare)["s"] is None
    for value in ("0", "-1 second", "1 month", "soon"):
        for text in ("ALTER SINK s SET (freshness = '{}')", "ALTER MATERIALIZED VIEW v SET (freshness = '{}')",
                     "CREATE MATERIALIZED VIEW w WITH (freshness = '{}') AS TABLE t",
                     "CREATE SINK w FROM v WITH (connector = 'blackhole', freshness = '{}')"):
            with pytest.raises(Refused, match="invalid value for option"):
                bare.sql(text.format(value))


def test_every_node_knows_the_age_of_what_a_sink_or_view_lacks(cluster: Cluster, folder: Path) -> None:
    nodes = cluster.start(2)
    nodes[0].sql(f"""CREATE TABLE t (id int); CREATE TABLE other (id int);
        CREATE MATERIALIZED VIEW v WITH (freshness = '1 hour') AS SELECT count(*) AS n FROM t;
        CREATE MATERIALIZED VIEW full_up WITH (freshness = '1 ms') AS SELECT id FROM t;
        CREATE SINK s FROM v WITH (connector = 'file', path = '{folder}', interval = '50 ms', freshness = '1 ms')""")
    nodes[1].sql("TABLE v", after=nodes[1].append("t", [{"id": 0}])["token"])
    until("a sink that lacks nothing", lambda: all(measured(node, "freshness", "s")["freshness"] == 0 for node in nodes))
    nodes[0].sql("ALTER SINK s PAUSE; ALTER MATERIALIZED VIEW full_up SET (memory = '1kB')")
    until("the pause", lambda: measured(nodes[0], "sinks", "s")["state"] == "paused")
    nodes[0].sql("TABLE other", after=nodes[0].append("other", [{"id": 1}])["token"])
    assert measured(nodes[1], "freshness", "s")["broken"] is False

    began = time.time()
    token = nodes[1].append("t", [{"id": id} for id in range(1, 500)])["token"]
    appended = time.time()
    nodes[0].sql("TABLE v", after=token)
    until("the suspension", lambda: measured(nodes[0], "views", "full_up")["state"] == "stopped")
    nodes[0].sql("TABLE v", after=nodes[0].append("t", [{"id": 500}])["token"])

    def is_right(node: Node) -> bool:
        asked = time.time()
        sink, view, stopped = (measured(node, "freshness", name) for name in ("s", "v", "full_up"))
        # Records that came within 20 ms share a time.
        return (asked - appended <= (sink["freshness"] or 0) <= time.time() - began + 0.02 and sink["broken"] and stopped["broken"]
                and (view["freshness"], view["broken"]) == (0, False) and 0 < view["latency"] < time.time() - began)

    for node in nodes:
        until("the ages", lambda node=node: is_right(node))
    found = [metric(node, 'freshness_promise_seconds{relation="v"}') for node in nodes]
    assert sorted(found, key=bool) == [None, 3600]
    nodes[1].sql("ALTER SINK s RESUME")
    until("a sink that has caught up", lambda: measured(nodes[1], "freshness", "s")["broken"] is False)


@pytest.mark.parametrize("count", [1, 3])
def test_probe_records_agree_within_100_ms(cluster: Cluster, count: int) -> None:
    nodes = cluster.start(count)
    nodes[0].sql(f"CREATE TABLE t (id int); CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n, max({slow('id::text')}) FROM t")
    total = 0

    def agrees(node: Node) -> bool:
        """A busy machine can delay any one report, and a quick one may not let the probe wait. Then another probe follows."""
        nonlocal total
        began = time.time()
        node.append("t", [{"id": 100_000 + total + id} for id in range(2000)])
        total += 2000
        appended = lacked = time.time()
        looks: list[bool] = []
        for _ in polls():
            asked = time.time()
            freshness = measured(node, "freshness", "v")["freshness"]
            answered = time.time()
            if node.sql("SELECT n FROM v")[0]["n"] == total:
                break
            looks.append(freshness is not None and asked - appended - 0.1 <= freshness <= answered - began + 0.1)
            lacked = answered
        row = measured(node, "freshness", "v")
        return set(looks) == {True} and row["freshness"] == 0 and lacked - appended - 0.1 < row["latency"] < time.time() - began + 0.1

    for node in nodes:
        until("a probe that agrees", lambda node=node: agrees(node))


def test_rates_their_history_and_unusual_tables(bare: Bare, folder: Path) -> None:
    bare.start().sql(f"""CREATE TABLE t (id int, note text); CREATE TABLE quiet (id int); CREATE TABLE loaded (id int);
        CREATE MATERIALIZED VIEW half AS SELECT id FROM t WHERE id % 2 = 0;
        CREATE SINK s FROM half WITH (connector = 'file', path = '{folder}', interval = '100 ms')""")
    kinds = {"note": "n", "bad": False, "quiet": True}

    def send(number: int) -> None:
        bare.append("t", [{"id": "x" if kinds["bad"] and id % 4 == 1 else number * 100 + id, "note": kinds["note"]} for id in range(100)])
        if kinds["quiet"]:
            bare.append("quiet", [{"id": number}])

    def anomalies() -> set[tuple[str, str, str | None]]:
        return {(row["name"], row["kind"], row["column_name"]) for row in bare.sql("TABLE dataprism.anomalies")}

    def are_in_proportion() -> bool:
        rates = {row["name"]: row for row in bare.sql("TABLE dataprism.rates")}
        whole = rates["t"]["rows_in"]
        wanted = [("t", "rows_out", 1), ("half", "rows_in", 1), ("half", "rows_out", 0.5), ("s", "rows_in", 0.5), ("s", "rows_out", 0.5)]
        return whole and all(rates[name][side] == pytest.approx(whole * share, rel=0.25) for name, side, share in wanted)

    bare.append("loaded", [{"id": 1}])
    with Traffic(send, each_second=5):
        until("rates", are_in_proportion)
        history = "SELECT time, rows_in FROM dataprism.history WHERE name = 'quiet' AND schema = 'public' AND rows_in > 0"
        until("a history", lambda: len(bare.sql(history)) >= 2)
        until("a table that is known to be regular", lambda: "silent after" in json.dumps(bare.sql(
            "CREATE MATERIALIZED VIEW IF NOT EXISTS q WITH (freshness = '1 s') AS TABLE quiet; EXPLAIN STOP quiet")))
        assert {kind for _, kind, _ in anomalies()} <= {"silent"}
        # No view reads that column.
        kinds.update(note=None, bad=True, quiet=False)
        wanted = {("t", "nulls", "note"), ("t", "refusals", None), ("quiet", "silent", None)}
        until("three anomalies", lambda: anomalies() == wanted)
        for warning in ('25 % of the new records of "t" are refused', 'have NULL in "note"'):
            until(warning, lambda warning=warning: warning in "\n".join(json.loads(bare.request("GET", "/status")[2]).get("warnings", [])))
        assert metric(bare, 'source_anomaly{table="t",kind="nulls"}') == 1 and metric(bare, 'source_anomaly{table="loaded",kind="silent"}') == 0
        kinds.update(note="n", bad=False, quiet=True)
        until("their end", lambda: not anomalies())
    assert metric(bare, "nodes_needed") >= 1
    bare.sql("CREATE USER ada; GRANT SELECT ON half TO ada")
    ada = User.keeper(bare).token("FOR ada")
    for relation in ("freshness", "rates", "history"):
        assert ada.sql(f"SELECT DISTINCT name FROM dataprism.{relation}") == [{"name": "half"}]
    assert "lacks the role" in ada.refusal("TABLE dataprism.capacity")
