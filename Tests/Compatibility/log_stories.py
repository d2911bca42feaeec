"""The stories of the forms that records have since release 0.5.0. `stories.py` writes their archives."""

import shutil
from collections.abc import Callable

from contents import ask_log, need, whole_topics
from newer_stories import AT_ONCE, expect
from sides import STORED_HOST
from story import Story


def raw_batches(story: Story) -> None:
    """Raw batches lie between compressed ones, and no snapshot covers them. Writing this needs 5 GB of free disk."""
    def load(first: int, count: int) -> None:
        story.push("events", [{"id": n, "pad": f"{n % 7}" * 8000} for n in range(first, first + count)])

    story.open("""
CREATE TABLE events (id integer, pad text) WITH (partitions = 1);
CREATE TABLE pages (id integer PRIMARY KEY, pad text) WITH (partitions = 2);
CREATE MATERIALIZED VIEW totals AS SELECT md5(pad) AS digest, count(*) AS n, sum(id) AS ids FROM events GROUP BY 1;
""")
    story.queries = []
    load(0, 2)
    story.do("snapshot")
    load(2, 40)
    story.push("pages", [{"id": n % 90, "pad": f"{n % 7}" * 8000} for n in range(100)] + [{"id": 5, "_deleted": True}])
    load(42, 2)
    story.freeze()
    need("a log of format 2", ask_log(story.kept, "PRAGMA user_version") == [(2,)])
    stubs = ask_log(story.kept, "SELECT id FROM batches WHERE hex(substr(content, 1, 2)) = '0102'")
    need("three raw batches", len(stubs) == len(list(story.kept.glob("data/log/log.sqlite-raw/*"))) == 3)

    story.queries = ["TABLE totals", "SELECT id, _offset, md5(pad) FROM events", "SELECT id, _partition, _offset, md5(pad) FROM pages"]
    story.ask()
    story.do("push", *story.pushes[1])
    load(44, 2)
    # A stop folds them.
    story.do("restart", "stop", 1)
    story.create("CREATE MATERIALIZED VIEW replayed AS SELECT id, md5(pad) FROM events;")
    expect(story, ['{"n":46}'], "query", "SELECT count(*) AS n FROM replayed")
    story.ask()


def moved_log(story: Story) -> None:
    """An embedded log without its first records has moved to Kafka, and has gone on there. The old log and a backup of the new one lie beside it."""
    player, place = story.player, "sides/Kafka"
    log = f"kafka://{STORED_HOST}:9092/east"
    flags = f"--log {log} --snapshots {place}/snapshots"

    def sell(turn: int) -> None:
        story.push("orders", [{"id": 10 * turn + n, "shop": f"shop {n % 3 + turn}"} for n in range(10)])
        story.push("stock", [{"id": 3 * turn + n, "amount": turn} for n in range(6)] + [{"id": turn, "_deleted": True}])
        story.do("delivered", "files", "TABLE totals", ["shop"])

    with player.beside(["Kafka"]):
        story.open("CREATE TABLE notes (note text) WITH (partitions = 1);")
        story.do("execute", """
CREATE TABLE orders (id integer, shop text) WITH (partitions = 1);
CREATE TABLE stock (id integer PRIMARY KEY, amount integer) WITH (partitions = 2);
CREATE MATERIALIZED VIEW totals AS SELECT shop, count(*) AS n, sum(id) AS ids FROM orders GROUP BY shop;
CREATE SINK files FROM totals WITH (connector = 'file', path = 'sinks', interval = '50 milliseconds');
""")
        moved = "SELECT id, _offset, _append_time FROM orders WHERE id < 20"
        story.queries = ["TABLE totals", "TABLE stock", "TABLE orders", "SELECT id, _offset, _append_time FROM orders WHERE id < 40"]
        sell(0)
        story.trim()
        sell(1)
        before = player.rows(moved)
        need("a log without its first records", len(before) == 10)
        player.stop()
        (player.folder / place / "snapshots").mkdir()
        story.do("runs", f"log move {log} --log embedded:data/log --snapshots {place}/snapshots", "the log has moved")
        shutil.move(player.data, player.folder / place / "old")
        player.configure({"DATAPRISM_LOG": log, "DATAPRISM_SNAPSHOTS": f"{place}/snapshots"})
        player.begin("dev", "pipeline.sql")
        sell(2)
        story.do("snapshot")
        sell(3)
        backed_up = {query: player.rows(query) for query in story.queries}
        token = player.request("POST", "/sql", b"SELECT FROM orders, stock, totals LIMIT 1")[1]["dataprism-frontier"]
        expect(story, ["exit code: 0"], "runs", f"backup create {place}/backups --records --data data {flags}", "")
        player.kill()
        player.sides["Kafka"].broker.stop_under(lambda _: None)
    story.keep()
    need("a node without an embedded log", not any((story.kept / "data").rglob("log.sqlite")))

    with player.beside(["Kafka"]):
        player.begin("dev", "pipeline.sql")
        expect(story, before, "query", moved)
        story.ask()
        sell(4)
        # A retention is refused unless the log owns the topic.
        story.do("execute", "ALTER TABLE orders SET (retention = '36500 days')")
        story.do("restart", "kill", 1)
        sell(5)
        story.ask()
        expect(story, ['{"n":60}'], "query", "SELECT sum(n) AS n FROM totals")
        story.do("runs", f"node --data {place}/old --http 127.0.0.1:0", "moved")
        expect(story, ["exit code: 0"], "runs", f"verify --backup {place}/backups", "")
        expect(story, ["exit code: 0"], "runs", f"backup restore {place}/backups --data unused {flags.replace('east', 'west')}", "")
        story.do("configure", player.settings | {"DATAPRISM_LOG": log.replace("east", "west")})
        story.do("restart", "kill", 0)
        for query, rows in backed_up.items():
            expect(story, rows, "after", token, query)
        player.kill()


def archived_documents(story: Story) -> None:
    """The records are only in the archive. Its files have members of `jsonb` as columns, the bounds of columns, and a truncation.

    The bucket takes no writes, so that the build reads the release's files.
    """
    player = story.player

    def archived() -> None:
        story.do("becomes", "SELECT count(*) AS n FROM dataprism.sources WHERE oldest_age IS NOT NULL", ['{"n":0}'])

    def event(n: int) -> dict:
        doc = {"kind": f"kind {n % 3}", "user": {"age": [n % 5, None, "old"][n % 3]}, "tags": [n % 2, {"a": True}][:n % 4]}
        return {"id": n, "doc": {7: None, 8: [1], 9: doc | {"rare": n}}.get(n % 100, doc)}

    with player.beside(["Lake"]):
        player.configure({"DATAPRISM_ARCHIVE": "s3://b/history"})
        story.open(f"""
CREATE TABLE events (id integer, doc jsonb) WITH ({AT_ONCE}, partitions = 1);
CREATE TABLE people (id integer PRIMARY KEY, name text) WITH ({AT_ONCE}, partitions = 1);
""")
        story.queries = ["TABLE people", *(f"SELECT * FROM events WHERE {condition}" for condition in ("id < 10", "id >= 599", "id > 599"))]
        story.push("events", [event(n) for n in range(600)])
        story.push("people", [{"id": n, "name": "truncated"} for n in range(4)])
        story.do("change", "TRUNCATE people")
        story.push("people", [{"id": n, "name": "kept"} for n in range(3, 6)])
        archived()
        story.do("tell", "Lake", "lock", "history")
        story.freeze()
        need("a log without its first records", not whole_topics(story.kept) & {"events", "people"})
        files = b"".join(path.read_bytes() for path in story.kept.rglob("*.parquet"))
        need("parts of documents, and bounds", b'"hasObjects":true' in files and b'["0","599"]' in files)

        story.create("""
CREATE MATERIALIZED VIEW common AS SELECT doc->>'kind' AS kind, doc->'user'->'age' AS age, doc->'tags'->0 AS tag, count(*) AS n, sum(id) AS ids FROM events GROUP BY 1, 2, 3;
""")
        story.create("CREATE MATERIALIZED VIEW rare AS SELECT id, doc->'rare' AS rare FROM events WHERE doc ? 'rare';")
        story.do("execute", "ALTER TABLE people ADD COLUMN age integer DEFAULT 7")
        expect(story, ['{"n":600}'], "query", "SELECT sum(n) AS n FROM common")
        story.ask()
        player.kill()


LOG_STORIES: dict[str, Callable[[Story], None]] = {"raw_batches": raw_batches, "servers/moved_log": moved_log, "archived_documents": archived_documents}
