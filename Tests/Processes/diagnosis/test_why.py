"""`dataprism why` names what holds a view up, and not what waits for it."""

import itertools
import json
import os
import re
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from traffic import Traffic, metric, slow
from users import User

from testbed.node import Node, Refused
from testbed.stand_ins import Answer, Request, Server
from testbed.support import Bare, Cluster, until

pytestmark = pytest.mark.seconds(15)
# With this promise a view is late on every machine.
LATE = "WITH (freshness = '1 ms')"
Cause = dict[str, Any]


def named(node: Node, view: str, cause: str, fits: Callable[[Cause], object] = bool) -> Cause:
    """Waits until that is the first cause."""
    def first() -> Cause | None:
        row = node.sql(f"EXPLAIN WHY {view}")[0]
        print(row)
        return row if row["cause"] == cause and fits(row) else None

    return until(f"the cause '{cause}'", first)


def pushing(node: Node, row: Callable[[int], dict], table: str = "t") -> Traffic:
    """Keeps the workers busy, but lets no backlog grow."""
    def send(number: int) -> None:
        tokens = [node.append(table, [row(100_000 + number * 400 + part * 100 + id) for id in range(100)])["token"] for part in range(4)]
        node.sql("SELECT count(*) FROM v", after=tokens)

    return Traffic(send, each_second=100)


def test_a_slow_expression_is_named_also_for_a_view_that_waits(bare: Bare) -> None:
    bare.start().sql(f"""CREATE TABLE t (id int, k int);
        CREATE MATERIALIZED VIEW hashes AS SELECT upper(id::text) AS cheap, {slow('id::text')} AS hash, k + 1 AS next FROM t;
        CREATE MATERIALIZED VIEW v {LATE} AS SELECT k, count(*) FROM t GROUP BY k""")
    assert [(row["problem"], row["cause"]) for row in bare.sql("EXPLAIN WHY v")] == [("none", None)]
    assert bare.command("why", "v") == '"v" keeps up.\n'
    with pushing(bare, lambda id: {"id": id, "k": id % 50}):
        cause = named(bare, "v", "operator", lambda row: "md5" in row["subject"] and row["share"] > 0.5)
        assert cause["subject"] == 'the expression md5(repeat(id::text, 20000)) in "hashes"' and cause["helps"] == "nodes"
        until("the command", lambda: "What makes v late:\n  operator: The expression md5(" in bare.command("why", "v"))
        until("the relation", lambda: bare.sql("SELECT 1 FROM dataprism.causes WHERE name = 'v' AND rank = 1 AND subject LIKE '%md5%'"))
    for text, error in [("EXPLAIN WHY t", "is not a materialized view or sink"), ("EXPLAIN WHY nothing", "does not exist"), ("EXPLAIN WHY", "syntax")]:
        with pytest.raises(Refused, match=error):
            bare.sql(text)


def test_a_hot_key_is_named_on_any_node_to_those_who_may_read_it(cluster: Cluster) -> None:
    a, b = cluster.start(2)
    a.sql(f"""CREATE TABLE t (id int, customer text); CREATE TABLE customers (name text PRIMARY KEY, salt text);
        INSERT INTO customers SELECT 'c' || n, 's' FROM generate_series(0, 9) n UNION ALL SELECT 'whale', 's';
        CREATE MATERIALIZED VIEW v {LATE} AS SELECT max({slow('id || salt')}) FROM t JOIN customers ON customer = name""")
    with pushing(a, lambda id: {"id": id, "customer": "whale" if id % 10 else f"c{id // 10 % 10}"}) as traffic:
        for node in (a, b):
            cause = named(node, "v", "hot key", lambda row: 0.75 < row["share"] < 1)
            assert cause["subject"] in ("customer = whale", "name = whale") and cause["helps"] == "nothing"
        until("no call for more nodes", lambda: a.sql("TABLE dataprism.capacity")[0]["nodes_needed"] <= 2)
        a.sql("CREATE USER ada; GRANT SELECT ON v TO ada")
        admin = until("the keeper's token", lambda: User.keeper(a))
        traffic.send = pushing(admin, lambda id: {"id": id, "customer": "whale"}).send
        ada = admin.token("FOR ada")
        assert named(ada, "v", "hot key")["subject"] == "(hidden)"
        told = json.dumps(ada.sql("TABLE dataprism.causes"))
        assert not any(word in told for word in ("whale", "md5", "customer", "node a", "node b"))


def test_an_operator_is_named_in_the_middle_of_a_long_batch(bare: Bare) -> None:
    costly = " || ".join("concat(" + ", ".join(slow(f"(id + {part * 50 + number})::text", 5000) for number in range(50)) + ")" for part in range(6))
    bare.start().sql(f"CREATE TABLE t (id int); CREATE MATERIALIZED VIEW v AS SELECT max({costly}) FROM t")
    bare.append("t", [{"id": 100_000 + id} for id in range(2000)])
    named(bare, "v", "operator", fits=lambda row: "md5" in row["subject"])
    assert until("a view that waits", lambda: bare.sql("SELECT latency FROM dataprism.freshness WHERE freshness > '1 second'")) == [{"latency": None}]
    bare.kill()


def test_too_few_partitions(bare: Bare) -> None:
    bare.start().sql(f"CREATE TABLE t (id int) WITH (partitions = 1); CREATE MATERIALIZED VIEW v {LATE} AS SELECT max({slow('id::text')}) FROM t")
    with pushing(bare, lambda id: {"id": id}):
        cause = named(bare, "v", "partitions")
        assert (cause["subject"], cause["helps"]) == ("t", "partitions") and "1 partition for 2 workers" in cause["finding"]
        until("no call for more nodes", lambda: metric(bare, "nodes_needed") == 1)


def test_a_slow_sink_a_paused_source_and_a_large_view(bare: Bare, folder: Path) -> None:
    def answer(request: Request) -> Answer:
        threading.Event().wait(3 if request.path == "/slow" else 0)
        return 200, ""

    server, lines = Server(answer), folder / "lines.ndjson"
    lines.write_text('{"id": 1}\n')
    bare.extra = ["--post-to", "127.0.0.1"]
    bare.start().sql(f"""CREATE TABLE t (id int); CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t;
        CREATE SINK slow FROM v WITH (connector = 'http', url = '{server.url}/slow', interval = '50 ms');
        CREATE SINK quick FROM v WITH (connector = 'http', url = '{server.url}/quick', interval = '50 ms');
        CREATE SOURCE lines (id int) WITH (connector = 'file', path = '{lines}', follow = 'true', storage = 'stored');
        CREATE MATERIALIZED VIEW pairs WITH (memory = '6MB') AS SELECT count(*) FROM lines JOIN t USING (id)""")
    with Traffic(lambda number: bare.append("t", [{"id": number}])):
        cause = named(bare, "slow", "sink")
        assert cause["subject"] == "slow" and "is slow" in cause["finding"]
        assert "No view waits" in named(bare, "v", "sink", fits=lambda row: row["subject"] == "slow")["finding"]
        named(bare, "quick", None)
    bare.sql("ALTER SOURCE lines PAUSE")
    assert named(bare, "pairs", "source")["subject"] == "lines"

    bare.sql("ALTER MATERIALIZED VIEW pairs SET (memory = '1GB')")
    bare.sql("TABLE pairs", after=bare.append("t", [{"id": id} for id in range(10_000)])["token"])
    size = until("its size", lambda: bare.sql("SELECT memory FROM dataprism.rates WHERE name = 'pairs' AND memory > 200000 AND rows_in = 0"))[0]["memory"]
    bare.sql(f"ALTER MATERIALIZED VIEW pairs SET (memory = '{size * 3 >> 10}kB')")
    [cause] = until("a large view", lambda: [row for row in bare.sql("EXPLAIN WHY pairs") if row["problem"] == "large"])
    assert cause["subject"] == 'the join (ON id = id) in "pairs"' and "Nothing lets it drop" in cause["finding"]


def test_state_that_fills_the_disk_asks_for_more_nodes(bare: Bare) -> None:
    bare.extra = ["--state-memory", "4MB", "--state-disk", "64MB"]
    bare.start().sql("CREATE TABLE t (id int PRIMARY KEY, text text)")
    ids = itertools.count()
    while metric(bare, "state_disk_bytes") < 50 << 20:
        bare.sql("SELECT 1", after=bare.append("t", [{"id": next(ids), "text": os.urandom(2000).hex()} for _ in range(1000)])["token"])
    until("a call for more nodes", lambda: bare.sql("TABLE dataprism.capacity")[0]["reason"].endswith("of --state-disk"))
    assert metric(bare, "nodes_needed") > 1


def test_overload_asks_for_more_nodes_and_a_view_that_is_set_aside_is_explained(bare: Bare) -> None:
    bare.start().sql(f"CREATE TABLE t (id int) WITH (partitions = 16); CREATE MATERIALIZED VIEW v AS SELECT max({slow('id::text', 100_000)}) FROM t")
    # Later, this statement would wait for a backlog that is the larger, the slower the machine is.
    bare.sql("CREATE MATERIALIZED VIEW other AS SELECT count(*) FROM t")
    with Traffic(lambda number: bare.append("t", [{"id": 100_000 + number * 100 + id} for id in range(100)]), each_second=40):
        assert named(bare, "v", "operator")["helps"] == "nodes"
        until("a call for more nodes", lambda: metric(bare, "nodes_needed") > 1)
        until("a view that is set aside", lambda: any(row["cause"] == "build" for row in bare.sql("EXPLAIN WHY v")))
        assert "md5" in named(bare, "v", "operator")["subject"]


def test_explain_analyze_and_why_tie_operators_to_the_sql(bare: Bare) -> None:
    bare.start().sql("""CREATE TABLE visits (customer int, page text, n int); CREATE TABLE customers (id int PRIMARY KEY, tier text);
        CREATE TABLE regions (tier text PRIMARY KEY, region text);
        CREATE MATERIALIZED VIEW best AS SELECT page, n
        FROM (SELECT page, n, row_number() OVER (PARTITION BY page ORDER BY n DESC) AS place FROM visits) AS x WHERE place <= 3;
        CREATE MATERIALIZED VIEW located AS SELECT page, region
        FROM visits JOIN customers c ON c.id = customer JOIN regions r ON r.tier = c.tier;
        INSERT INTO visits SELECT 1, 'page ' || n, n FROM generate_series(1, 50000) n""")

    def operators(client: Node | User, view: str) -> str:
        return "\n".join(row["QUERY PLAN"] for row in client.sql(f"EXPLAIN ANALYZE SELECT * FROM {view} LIMIT 0"))

    ranking = "PARTITION BY page ORDER BY n DESC, _append_time, _partition, _offset LIMIT 3"
    assert re.search(rf"top-n: .* ms, \d+ entries, \d+ bytes; SQL: {ranking}$", operators(bare, "best"), re.MULTILINE)
    joins = operators(bare, "located")
    assert re.search(r"index: .*; SQL: visits by \(customer\)", joins), joins
    assert re.search(r"lookup: .*; SQL: JOIN customers ON customer = id", joins), joins
    bare.sql("""CREATE TABLE parcels (zone int, picked timestamp) WITH (event_time = 'picked', lateness = '1 minute');
        CREATE TABLE tariffs (zone int PRIMARY KEY, price int, since timestamp) WITH (event_time = 'since', lateness = '1 minute');
        CREATE MATERIALIZED VIEW priced AS SELECT price FROM parcels p JOIN tariffs FOR SYSTEM_TIME AS OF p.picked t ON t.zone = p.zone""")
    assert re.search(r"gate: .*; SQL: rows wait until the watermark passes picked", operators(bare, "priced"))
    until("the largest operator", lambda: f'the top-n ({ranking}) in "best": ' in bare.command("why", "best"))

    # A reader of the view may not see its definition.
    bare.sql("CREATE USER ada IN ROLE reader")
    ada = until("the keeper's token", lambda: User.keeper(bare)).token("FOR ada")
    told = operators(ada, "best")
    assert "top-n: " in told and "SQL:" not in told

    # Nor does a materialized view show its owner the SQL of another role's plain view.
    admin = User.keeper(bare)
    admin.sql("""CREATE VIEW some_visits AS SELECT page FROM visits WHERE n > 49123; CREATE USER bob;
        GRANT SELECT ON some_visits TO bob; CREATE SCHEMA bobs AUTHORIZATION bob""")
    bob = admin.token("FOR bob")
    bob.sql("CREATE MATERIALIZED VIEW bobs.counts AS SELECT page, count(*) FROM public.some_visits GROUP BY page")
    assert "49123" in operators(admin, "bobs.counts")
    told = operators(bob, "bobs.counts")
    assert "aggregate: " in told and "49123" not in told


def test_explain_says_which_side_of_a_join_is_only_looked_up(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE visits (customer int, page text); CREATE TABLE customers (id int PRIMARY KEY, tier text)")

    def plan(joined: str, options: str = "") -> str:
        statement = f"EXPLAIN {options} CREATE MATERIALIZED VIEW other AS SELECT page, tier FROM {joined}"
        return "\n".join(row["QUERY PLAN"] for row in bare.sql(statement))

    by_key = "visits JOIN customers ON id = customer"
    for joined, kept in {
        by_key: "left state kept, right looked up in customers",
        "customers JOIN visits ON id = customer": "left looked up in customers, right state kept",
        "visits LEFT JOIN customers ON id = customer": "left state kept, right looked up in customers",
        "customers LEFT JOIN visits ON id = customer": "left state kept, right state kept",
        "visits JOIN customers ON tier = page": "left state kept, right state kept",
        f"{by_key} WHERE tier <> 'gold'": "left state kept, right state kept",
    }.items():
        assert kept in plan(joined), joined

    bare.sql(f"CREATE MATERIALIZED VIEW pages AS SELECT page, tier FROM {by_key}")
    assert "shared with pages" in plan(by_key)
    whole = plan(by_key, "(SHARING false)")
    assert "right looked up in customers" in whole and "shared with" not in whole


def test_a_large_join_says_that_only_one_side_drops_old_rows(bare: Bare) -> None:
    bare.start()
    for name in "ab":
        bare.sql(f"CREATE TABLE {name} (id int, at timestamp) WITH (event_time = 'at', lateness = '0 seconds')")
    bare.sql("CREATE MATERIALIZED VIEW pairs WITH (memory = '1GB') AS SELECT a.id FROM a JOIN b ON a.id = b.id AND a.at >= b.at")
    bare.sql("TABLE pairs", after=bare.append("b", [{"id": id, "at": "2026-03-01 10:00"} for id in range(10_000)])["token"])
    size = until("its size", lambda: bare.sql("SELECT memory FROM dataprism.rates WHERE name = 'pairs' AND memory > 100000 AND rows_in = 0"))[0]["memory"]
    bare.sql(f"ALTER MATERIALIZED VIEW pairs SET (memory = '{size * 3 >> 10}kB')")
    [cause] = until("a large view", lambda: [row for row in bare.sql("EXPLAIN WHY pairs") if row["problem"] == "large"])
    assert "Only one of its sides drops old rows" in cause["finding"]
