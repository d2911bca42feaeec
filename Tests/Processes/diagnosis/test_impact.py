"""`dataprism plan stop`: what it foretells, and what then really happens."""

import json
import random
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from test_python import written
from traffic import Traffic, measured, seconds

from testbed.brokers import Nats
from testbed.databases import capture, database
from testbed.node import Node, Refused
from testbed.stand_ins import Server
from testbed.support import SEED, Bare, Cluster, seeds, until

pytestmark = pytest.mark.seconds(40)
Row = dict[str, Any]
TABLES = ["a", "b", "c"]
START = datetime(2026, 1, 1, tzinfo=UTC)
WINDOWS = "SELECT k, window_end, count(*) AS n FROM tumble({}, ts, INTERVAL '1 minute') GROUP BY k, window_end"
# Each has the columns k and n, and gets other rows whenever one of its inputs does, unless it waits for the other.
OF_TABLES = [
    "SELECT k, count(*) AS n FROM {0} GROUP BY k",
    WINDOWS.format("{0}") + " EMIT ON WINDOW CLOSE",
    WINDOWS.format("{both}"),
    WINDOWS.format("{both}") + " EMIT ON WINDOW CLOSE",
    "SELECT x.k, count(*) AS n FROM {0} x JOIN {1} y ON x.k = y.k AND x.ts BETWEEN y.ts AND y.ts + INTERVAL '30 seconds' GROUP BY x.k",
    "SELECT x.k, count(*) AS n FROM {0} x LEFT JOIN {1} y ON x.k = y.k AND x.ts BETWEEN y.ts AND y.ts + INTERVAL '30 seconds' GROUP BY x.k",
    "SELECT x.k, count(*) AS n FROM {0} x JOIN {1} y USING (k) GROUP BY x.k",
]
OF_VIEWS = [
    "SELECT k, sum(n) AS n FROM {0} GROUP BY k",
    "SELECT k, sum(n) AS n FROM (SELECT k, n FROM {0} UNION ALL SELECT k, n FROM {1}) u GROUP BY k",
    "SELECT k, x.n + y.n AS n FROM (SELECT k, sum(n) AS n FROM {0} GROUP BY k) x JOIN (SELECT k, sum(n) AS n FROM {1} GROUP BY k) y USING (k)",
]


def plan(node: Node, what: str, aspect: str | None = None) -> list[Row]:
    return [row | {"after": seconds(row["after"])} for row in node.sql(f"EXPLAIN STOP {what}") if aspect in (None, row["aspect"])]


def outcomes(node: Node, what: str, aspect: str) -> dict[str, str]:
    return {row["subject"]: row["outcome"] for row in plan(node, what, aspect)}


def pipeline(chance: random.Random, prefix: str) -> tuple[list[str], str]:
    names, statements = [], []
    for number in range(7):
        if number < 4:
            first, second = chance.sample(TABLES, 2)
            query = chance.choice(OF_TABLES).format(first, second, both="_".join(sorted([first, second])))
        else:
            query = chance.choice(OF_VIEWS).format(*chance.sample(names, 2))
        names.append(f"{prefix}_{number}")
        statements.append(f"CREATE MATERIALIZED VIEW {names[-1]} WITH (freshness = '{3 + number} seconds') AS {query};")
    return names, "BEGIN;" + "".join(statements) + "COMMIT"


def test_random_pipelines_freeze_as_foretold(bare: Bare, folder: Path) -> None:
    def write(minute: int) -> None:
        for table in TABLES:
            with open(folder / f"{table}.ndjson", "a") as file:
                file.write(json.dumps({"k": 1, "ts": f"{START + timedelta(minutes=minute):%F %T}"}) + "\n")

    def go_on(tables: list[str], minutes: int) -> None:
        wanted = f"{START + timedelta(minutes=traffic.count + minutes):%F %T}+00"
        query = f"SELECT name FROM dataprism.sources WHERE watermark >= '{wanted}'"
        until("later watermarks", lambda: {row["name"] for row in bare.sql(query)} >= set(tables))

    def are_fed() -> bool:
        return len(bare.sql("SELECT 1 FROM dataprism.rates WHERE kind = 'table' AND rows_in > 0")) == len(TABLES)

    write(0)
    bare.start().sql("".join(
        f"""CREATE SOURCE {table} (k int, ts timestamp) WITH (connector = 'file', path = '{folder}/{table}.ndjson', follow = 'true',
            storage = 'stored', partitions = 1, event_time = 'ts', lateness = '1 second', idle_timeout = '1 second',
            skew = 'none');""" for table in TABLES)
        + "".join(f"CREATE VIEW {x}_{y} AS TABLE {x} UNION ALL TABLE {y};" for x in TABLES for y in TABLES if x < y))
    seen = set()
    with Traffic(lambda number: write(number + 1), each_second=5) as traffic:
        for seed in seeds(3):
            chance = random.Random(seed)
            views, statements = pipeline(chance, f"p{seed}")
            bare.sql(statements)
            stopped = chance.choice(TABLES)
            others = [table for table in TABLES if table != stopped]
            go_on(TABLES, 3)
            foretold = until("a plan", lambda stopped=stopped: are_fed() and (rows := plan(bare, stopped)) and are_fed() and rows)
            fates = {row["subject"]: row["outcome"] for row in foretold if row["aspect"] == "view"}
            promises = {row["subject"]: row["after"] for row in foretold if row["aspect"] == "promise" and row["outcome"] == "breaks"}
            assert promises.keys() == {view for view in views if fates[view] != "goes on"}
            bare.sql(f"ALTER SOURCE {stopped} PAUSE")
            for view in sorted(promises, key=promises.get)[:1]:
                until("a broken promise", lambda view=view: measured(bare, "freshness", view)["broken"])
            until("the pause", lambda stopped=stopped: [measured(bare, "sources", stopped)[key] for key in ("state", "lag")] == ["paused", 0])
            go_on(others, 3)
            before = {view: bare.sql(f"SELECT sum(n) FROM {view}") for view in views}
            go_on(others, 3)
            frozen = {view for view in views if bare.sql(f"SELECT sum(n) FROM {view}") == before[view]}
            assert frozen == {view for view in views if fates[view] == "freezes"}, (stopped, statements, foretold)
            seen |= set(fates.values())
            bare.sql(f"ALTER SOURCE {stopped} RESUME")
            bare.sql(f"DROP MATERIALIZED VIEW {', '.join(views)}")
    assert SEED or seen == {"freezes", "partly", "goes on"}


def test_the_first_buffer_to_overflow_is_named(bare: Bare, folder: Path) -> None:
    nats = Nats(folder).start()
    nats.do(lambda stream: stream.add_stream(name="SHORT", subjects=["short"], max_msgs=1000))
    nats.do(lambda stream: stream.add_stream(name="LONG", subjects=["long"], max_age=7200))
    with database("postgres", max_slot_wal_keep_size="1TB") as db:
        db("CREATE TABLE orders (id serial PRIMARY KEY)")
        db.name_in(bare.start())
        capture(bare, "orders")
        bare.sql(f"""CREATE SOURCE short (id int) WITH ({nats.options}, stream = 'SHORT'); CREATE TABLE pushed (id int);
            CREATE SOURCE long (id int) WITH ({nats.options}, stream = 'LONG');
            CREATE MATERIALIZED VIEW v WITH (freshness = '1 minute') AS SELECT count(*) FROM pushed""")

        def send(_: int) -> None:
            nats.publish([("short", '{"id": 1}')] * 20)
            db("INSERT INTO orders DEFAULT VALUES")

        with Traffic(send, each_second=5) as traffic:
            until("records", lambda: traffic.count > 5 and measured(bare, "rates", "short")["rows_in"])
            rows = until("rates", lambda: (rows := plan(bare, "LOG", "buffer")) and "SHORT" in rows[0]["subject"] and "slot" in rows[2]["subject"] and rows)
            assert [(row["subject"], row["outcome"]) for row in rows] == [
                ('the NATS stream "SHORT" of "short"', "overflows"), ('the NATS stream "LONG" of "long"', "holds"),
                ('the replication slot of "orders"', "holds"), ('the senders of "pushed"', "unknown")]
            assert "lost" in rows[0]["detail"] and rows[1]["after"] == pytest.approx(7200, abs=120) and rows[3]["after"] is None
            assert set(outcomes(bare, "LOG", "view").values()) == {"freezes"} and outcomes(bare, "LOG", "promise") == {"v": "breaks"}
            assert outcomes(bare, "pushed", "promise") == {"v": "holds"}
            assert outcomes(bare, "long FOR '3 hours'", "buffer") == {'the NATS stream "LONG" of "long"': "overflows"}
            text = bare.command("plan", "stop", "log", "--for", "2 days")
            assert "v: breaks after 60 s" in text and 'the senders of "pushed": unknown' in text
            until("the time in which that rate fills the stream", lambda: (plan(bare, "short", "buffer")[0]["after"] or 0)
                  * (measured(bare, "rates", "short")["rows_in"] or 0) == pytest.approx(1000, rel=0.2))


def test_a_target_that_stops_freezes_only_its_sinks(bare: Bare, folder: Path) -> None:
    status = [200]
    server = Server(lambda _: (status[0], ""))
    bare.extra = ["--post-to", "127.0.0.1", "--memory", "256MB"]
    target = f"connector = 'http', url = '{server.url}', interval = '50 ms'"
    bare.start().sql(f"""CREATE TABLE t (id int, note text); CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t;
        CREATE MATERIALIZED VIEW w AS TABLE v; CREATE SINK records FROM t WITH ({target}, freshness = '5 seconds');
        CREATE SINK counts FROM v WITH ({target}); CREATE SINK files FROM v WITH (connector = 'file', path = '{folder}')""")
    size = 10
    with Traffic(lambda number: bare.append("t", [{"id": number * size + id, "note": "n" * 200} for id in range(size)])) as traffic:
        until("records", lambda: traffic.count > 5)
        rows = until("rates", lambda: (rows := plan(bare, "SINK records FOR '1000 days'")) and rows[-1]["outcome"] != "unknown" and rows[-3]["after"] and rows)
        assert {row["subject"] for row in rows if row["outcome"] == "freezes"} == {"records", "counts"}
        memory, disk = (row for row in rows if row["aspect"] == "buffer")
        assert "memory" in memory["subject"] and memory["outcome"] == "overflows" and memory["after"] <= disk["after"]
        assert outcomes(bare, "VIEW v", "view") | outcomes(bare, "v", "sink") == {
            "v": "freezes", "w": "freezes", "counts": "freezes", "files": "freezes", "records": "goes on"}
        status[0] = 503
        until("a broken promise", lambda: measured(bare, "freshness", "records")["broken"])
        until("a sink that goes on", lambda: measured(bare, "freshness", "files")["freshness"] < measured(bare, "freshness", "records")["freshness"] / 2)
    for text, error in [("SINK t", "is not a sink"), ("nothing", "does not exist"), ("t FOR 'ever'", "invalid length"), ("NODE 'x'", "no node named")]:
        with pytest.raises(Refused, match=error):
            plan(bare, text)
    assert set(outcomes(bare, "NODE", "view").values()) == {"freezes"}


def test_catching_up_takes_as_long_as_foretold(bare: Bare, folder: Path) -> None:
    def write(number: int) -> None:
        with open(folder / "t.ndjson", "a") as file:
            file.writelines(json.dumps({"id": number * 4 + id}) + "\n" for id in range(4))

    # Sleep takes the same time on any machine, also while its speed changes.
    bare.extra = ["--plugins", written(folder, "import time\n@function\ndef nap(id: int) -> int:\n    time.sleep(0.01)\n    return id")]
    write(0)
    bare.start().sql(f"""CREATE SOURCE t (id int) WITH (connector = 'file', path = '{folder}/t.ndjson', follow = 'true', storage = 'stored', partitions = 1);
        CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n, max(nap(id)) FROM t""")

    def follows_from_the_load() -> bool:
        """The work of the outage must be done in the time that new records leave. A nap may last longer than it asks for, but not less."""
        [row] = plan(bare, "t FOR '60 seconds'", "catch-up")
        [twice] = plan(bare, "t FOR '120 seconds'", "catch-up")
        # All workers read such a backlog, although it has one partition.
        load = (measured(bare, "rates", "t")["rows_in"] or 0) * 0.01 / len(bare.sql("TABLE dataprism.workers"))
        return (row["outcome"] == twice["outcome"] == "takes" and 0 < load < 1 and row["after"] >= 0.8 * 60 * load / (1 - load)
                and twice["after"] == pytest.approx(2 * row["after"], rel=0.2))

    with Traffic(lambda number: write(number + 1), each_second=5):
        until("a time that follows from the load", follows_from_the_load)


def test_the_other_nodes_take_over_if_they_have_the_memory(cluster: Cluster) -> None:
    a, b = cluster.start(2)
    a.sql("""CREATE TABLE t (id int); CREATE MATERIALIZED VIEW v WITH (freshness = '1 ms') AS SELECT id FROM t;
        CREATE MATERIALIZED VIEW n WITH (freshness = '1 day') AS SELECT count(*) FROM t""")
    a.sql("TABLE n", after=a.append("t", [{"id": id} for id in range(20_000)])["token"])
    a.command("snapshot", "create")
    size = until("its size", lambda: (size := measured(a, "views", "v")["memory"]) == measured(a, "rates", "v")["memory"] and size)
    until("a plan", lambda: outcomes(b, "NODE 'a'", "promise") == {"v": "breaks", "n": "holds"})
    assert outcomes(a, "NODE 'b'", "view") == {"v": "pauses", "n": "pauses"}
    until("room", lambda: outcomes(a, "NODE 'b'", "memory") == {"a": "fits"})
    assert "If b stops for 1 hour" in a.command("plan", "stop", "b")
    # Each node has half of the view.
    a.sql(f"ALTER MATERIALIZED VIEW v SET (memory = '{size * 3 // 4 >> 10}kB')")
    until("too little room", lambda: outcomes(a, "NODE 'b'", "memory") == {"a": "does not fit"})
    b.kill()
    until("the suspension", lambda: a.append("t", [{"id": 0}]) and measured(a, "views", "v")["state"] == "stopped")
    until("the other view", lambda: a.sql("TABLE n")[0]["count"] > 20_000)
