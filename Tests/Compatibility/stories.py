#!/usr/bin/env python3
"""Writes data directories with a released build. Then it goes on with each, and stores these steps and their answers beside it.

  DATAPRISM=/path/to/that/dataprism Tests/Compatibility/stories.py COMMIT [NAME…]

What is committed here is never made again. `run` takes the steps from the archives, so a change of this file concerns only later releases.
"""

import contextlib
import csv
import io
import json
import pathlib
import random
import sys
import tarfile
import tempfile
import uuid

from engine_stories import ENGINE_STORIES
from fault_stories import FAULT_STORIES
from later_stories import LATER_STORIES
from log_stories import LOG_STORIES
from newer_stories import NEWER_STORIES
from refused_stories import REFUSED_STORIES
from rights_stories import RIGHTS_STORIES
from state_stories import STATE_STORIES
from steps import DETOUR, HERE, STORED_SERVER, Mismatch, Player, Server, library, wait_for
from story import Story

# isort: split
from testbed.failpoints import FAULT
from testbed.node import watched

# While the file hold/SINK exists, a sink stands still: `recorded…` before its file gets its name, `prepared…` before the log hears of the file.
HOLD = r"""
#include <stdio.h>
#include <string.h>
#include <unistd.h>
static void hold(const char *path, const char *kind) {
    const char *name = strstr(path, kind);
    char flag[200];
    if (!name || !strstr(path, ".part")) return;
    snprintf(flag, sizeof flag, "hold/%.*s", (int)strcspn(name + 2, "."), name + 2);
    if (access(flag, F_OK)) return;
    fclose(fopen(strcat(flag, ".held"), "w"));
    for (;;) pause();
}
int rename(const char *from, const char *to) {
    hold(from, "/.recorded");
    return ((typeof(&rename))dlsym(RTLD_NEXT, "rename"))(from, to);
}
int fsync(int file) {
    char link[32], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) > 0) hold(path, "/.prepared");
    return ((typeof(&fsync))dlsym(RTLD_NEXT, "fsync"))(file);
}
"""


# MARK: Tables

TYPED = """id bigint {key}, kind varchar(8), code char(4), price numeric(10,2), day date, at timestamptz, tag uuid, doc jsonb,
    sizes integer[], names text[], note text DEFAULT 'none', ratio double precision, fine boolean"""
TABLES = f"""
CREATE TABLE items ({TYPED.format(key="PRIMARY KEY")}) WITH (partitions = 3);
CREATE TABLE items_csv ({TYPED.format(key="PRIMARY KEY")}) WITH (format = 'csv', partitions = 2);
CREATE TABLE events ({TYPED.format(key="NOT NULL")}) WITH (partitions = 1);
CREATE TABLE events_csv ({TYPED.format(key="NOT NULL")}) WITH (format = 'csv', partitions = 1);
CREATE TABLE counted ({TYPED.format(key="PRIMARY KEY")}) WITH (partitions = 2);
CREATE TABLE unread ({TYPED.format(key="PRIMARY KEY")}) WITH (partitions = 2, retention = '1000 days');
CREATE TABLE documents (tag uuid, code char(4), day date, doc jsonb, note varchar(20), PRIMARY KEY (tag, code, day)) WITH (partitions = 2);
CREATE TABLE bulk (id integer PRIMARY KEY, grp smallint, label varchar(12), amount numeric(12,3), day date) WITH (partitions = 2);
CREATE TABLE nation (n_key integer PRIMARY KEY, n_name char(12), n_region integer, n_comment varchar(40)) WITH (partitions = 1);
CREATE TABLE customer (c_key integer PRIMARY KEY, c_name varchar(25), c_nation integer, c_phone char(15), c_balance numeric(12,2),
    c_segment char(10), c_comment varchar(40)) WITH (partitions = 2);
CREATE TABLE orders (o_key bigint PRIMARY KEY, o_customer integer, o_status char(1), o_total numeric(12,2), o_date date,
    o_priority char(8), o_clerk char(10), o_comment varchar(40)) WITH (partitions = 2);
CREATE TABLE lineitem (l_order bigint, l_number integer, l_quantity numeric(12,2), l_price numeric(12,2), l_discount numeric(4,2),
    l_tax numeric(4,2), l_flag char(1), l_shipped date, l_received date, l_mode char(6), l_comment varchar(40),
    PRIMARY KEY (l_order, l_number)) WITH (partitions = 3);

CREATE MATERIALIZED VIEW item_kinds AS SELECT kind, count(*) AS n, sum(price) AS total, max(price) AS highest FROM items GROUP BY kind;
CREATE MATERIALIZED VIEW item_days AS SELECT id, day FROM items WHERE price > 300;
CREATE MATERIALIZED VIEW item_tops AS SELECT kind, id, price FROM
    (SELECT kind, id, price, row_number() OVER (PARTITION BY kind ORDER BY price DESC, id) AS place FROM items) t WHERE place <= 2;
CREATE MATERIALIZED VIEW item_shares AS SELECT id, 100 / (id % 7) AS share FROM items;
CREATE MATERIALIZED VIEW csv_codes AS SELECT code, count(*) AS n, min(at) AS first FROM items_csv GROUP BY code;
CREATE MATERIALIZED VIEW how_many AS SELECT count(*) AS n FROM counted;
CREATE MATERIALIZED VIEW all_events AS SELECT * FROM events;
CREATE MATERIALIZED VIEW all_csv AS SELECT * FROM events_csv;
CREATE MATERIALIZED VIEW event_cities AS SELECT doc->'user'->>'city' AS city, count(DISTINCT tag) AS tags, sum((doc->>'score')::numeric) AS score
    FROM events GROUP BY 1;
CREATE MATERIALIZED VIEW event_lines AS SELECT e.id, l->>'sku' AS sku, (l->>'n')::integer AS n FROM events e, jsonb_array_elements(e.doc->'lines') l;
CREATE MATERIALIZED VIEW event_sizes AS SELECT s, count(*) AS n FROM events_csv, unnest(sizes) s GROUP BY s;
CREATE MATERIALIZED VIEW event_items AS SELECT e.id, e.code, i.kind, i.price FROM events e LEFT JOIN items i ON i.id = e.id % 40;
CREATE MATERIALIZED VIEW event_pairs AS SELECT a.id, a.doc#>>'{{user,name}}' AS name, b.day FROM events a JOIN events_csv b ON a.id = b.id;
CREATE MATERIALIZED VIEW doc_paths AS SELECT tag, doc#>>'{{user,name}}' AS name, doc->'lines'->0 AS first,
    jsonb_path_query_first(doc, '$.lines[*] ? (@.n > 2).sku') AS large FROM documents WHERE doc @> '{{"live": true}}';
CREATE MATERIALIZED VIEW doc_skus AS SELECT l->>'sku' AS sku, sum((l->>'n')::integer) AS n, count(*) AS lines
    FROM documents, jsonb_array_elements(doc->'lines') l GROUP BY 1;
CREATE MATERIALIZED VIEW bulk_groups AS SELECT grp, count(*) AS n, sum(amount) AS amount FROM bulk GROUP BY grp;
CREATE MATERIALIZED VIEW q1 AS SELECT l_flag, sum(l_quantity) AS quantity, sum(l_price * (1 - l_discount)) AS net, avg(l_price) AS mean, count(*) AS n
    FROM lineitem WHERE l_shipped <= date '1995-11-01' GROUP BY l_flag;
CREATE MATERIALIZED VIEW q3 AS SELECT l_order, sum(l_price * (1 - l_discount)) AS revenue, o_date FROM customer, orders, lineitem
    WHERE c_segment = 'BUILDING' AND c_key = o_customer AND l_order = o_key AND o_date < date '1995-10-01' AND l_shipped > date '1995-02-01'
    GROUP BY l_order, o_date ORDER BY revenue DESC, l_order LIMIT 5;
CREATE MATERIALIZED VIEW q4 AS SELECT o_priority, count(*) AS n FROM orders
    WHERE EXISTS (SELECT * FROM lineitem WHERE l_order = o_key AND l_shipped < l_received) GROUP BY o_priority;
CREATE MATERIALIZED VIEW q5 AS SELECT n_name, sum(l_price * (1 - l_discount)) AS revenue FROM customer, orders, lineitem, nation
    WHERE c_key = o_customer AND l_order = o_key AND c_nation = n_key GROUP BY n_name;
CREATE MATERIALIZED VIEW q13 AS SELECT orders, count(*) AS customers FROM
    (SELECT c_key, count(o_key) AS orders FROM customer LEFT JOIN orders ON c_key = o_customer AND o_status <> 'P' GROUP BY c_key) t GROUP BY orders;
CREATE MATERIALIZED VIEW q18 AS SELECT c_name, o_key, o_total FROM customer JOIN orders ON c_key = o_customer
    WHERE o_key IN (SELECT l_order FROM lineitem GROUP BY l_order HAVING sum(l_quantity) > 70);
CREATE MATERIALIZED VIEW q22 AS SELECT c_key, c_balance FROM customer
    WHERE c_balance > (SELECT avg(c_balance) FROM customer) / 2 AND NOT EXISTS (SELECT * FROM orders WHERE o_customer = c_key AND o_status = 'F');
CREATE MATERIALIZED VIEW both_sides AS SELECT c_key, o_key FROM customer FULL JOIN orders ON c_key = o_customer;
"""
# These read columns and paths that no view above reads.
LATER_VIEWS = """
CREATE MATERIALIZED VIEW new_items AS SELECT id, code, at, tag, doc, sizes, names, note, ratio, fine FROM items;
CREATE MATERIALIZED VIEW new_csv AS SELECT id, kind, price, day, tag, doc->'user' AS who, sizes[1] AS size, names FROM items_csv;
CREATE MATERIALIZED VIEW new_counted AS SELECT kind, sum(price) AS total, max(doc->>'extra') AS extra, min(day) AS first FROM counted GROUP BY kind;
CREATE MATERIALIZED VIEW new_unread AS SELECT * FROM unread;
CREATE MATERIALIZED VIEW new_paths AS SELECT code, day, note, doc->'extra' AS extra, l->'cost' AS cost FROM documents, jsonb_array_elements(doc->'lines') l;
CREATE MATERIALIZED VIEW new_bulk AS SELECT label, count(*) AS n, max(day) AS last FROM bulk GROUP BY label;
CREATE MATERIALIZED VIEW new_join AS SELECT l_order, l_number, l_tax, l_mode, l_comment, o_clerk, o_comment, c_phone, c_comment, n_region, n_comment
    FROM customer, orders, lineitem, nation WHERE c_key = o_customer AND l_order = o_key AND c_nation = n_key;
CREATE MATERIALIZED VIEW new_q5 AS SELECT n_name, sum(l_price * (1 - l_discount)) AS revenue FROM customer, orders, lineitem, nation
    WHERE c_key = o_customer AND l_order = o_key AND c_nation = n_key GROUP BY n_name;
CREATE MATERIALIZED VIEW new_events AS SELECT id, tag, names FROM events;
CREATE MATERIALIZED VIEW new_of_view AS SELECT code, count(*) AS n, max(at) AS last FROM all_events GROUP BY code;
"""
LAST_VIEWS = """
CREATE MATERIALIZED VIEW last_counted AS SELECT id, code, at, tag, sizes, names, note FROM counted;
CREATE MATERIALIZED VIEW last_lines AS SELECT * FROM lineitem JOIN orders ON l_order = o_key WHERE l_number = 1;
"""


class Rows:
    """Seeded rows of each table, by their number."""

    def __init__(self, seed: random.Random) -> None:
        self.random, self.pick, self.number = seed, seed.choice, seed.randrange

    def money(self) -> float:
        return self.number(100, 90_000) / 100

    def day(self) -> str:
        return f"1995-{self.number(1, 13):02}-{self.number(1, 29):02}"

    def words(self) -> str:
        return " ".join(self.random.sample(["quick", "Zoë", "a,b", 'say "x"', "日本", "back\\slash", "final"], 2))

    def document(self) -> dict:
        lines = [{"sku": self.pick("abcde"), "n": self.number(1, 6), "cost": self.money()} for _ in range(self.number(4))]
        return {"user": {"name": self.words(), "city": self.pick(["Oslo", "Köln", None])}, "score": self.money(),
                "live": self.number(4) > 0, "lines": lines, "extra": self.pick([None, "x", 1e20, [1, [2.5]], {"b": 1, "a": {}}])}

    def typed(self, number: int) -> dict:
        row = {"kind": self.pick(["tool", "toy", "größe", "12345678", "pad  "]), "code": self.pick(["a", "ab ", "abcd", "é", "abcd  "]),
               "price": self.pick([self.money(), self.money(), 1.005, -7, "12.5"]), "day": self.day(),
               "at": f"{self.day()}T{self.number(24):02}:30:00{self.pick(['Z', '+02:00', '.123456-05:30'])}",
               "tag": self.pick([str, lambda tag: str(tag).upper()])(uuid.UUID(int=self.random.getrandbits(128))), "doc": self.document(),
               "sizes": self.pick([[], [1, None, 3], [self.number(5)], [[1, 2], [3, 4]]]), "names": self.pick([[], ["a b", ""], [self.words(), None]]),
               "note": self.words(), "ratio": self.pick([0.1, -0.0, 1e300, "NaN"]), "fine": self.pick([True, False])}
        row[self.pick(list(row))] = None
        del row[self.pick(list(row))]
        return {"id": number} | row

    items = items_csv = events = events_csv = counted = unread = typed

    def documents(self, number: int) -> dict:
        return {"tag": str(uuid.UUID(int=number // 2)), "code": "ab"[number % 2], "day": "2024-02-29", "doc": self.document(), "note": self.words()}

    def bulk(self, number: int) -> dict:
        return {"id": number, "grp": number % 9, "label": f"label {self.number(6)}", "amount": self.number(50) / 8, "day": f"2024-01-{number % 28 + 1:02}"}

    def nation(self, number: int) -> dict:
        return {"n_key": number, "n_name": f"NATION {self.number(6)}", "n_region": self.number(3), "n_comment": self.words()}

    def customer(self, number: int) -> dict:
        return {"c_key": number, "c_name": f"Customer#{self.number(999)}", "c_nation": self.number(10), "c_phone": f"13-{self.number(9999)}",
                "c_balance": self.money(), "c_segment": self.pick(["BUILDING", "MACHINERY"]), "c_comment": self.words()}

    def orders(self, number: int) -> dict:
        return {"o_key": number, "o_customer": self.number(22), "o_status": self.pick("FOP"), "o_total": self.money(), "o_date": self.day(),
                "o_priority": self.pick(["1-URGENT", "2-HIGH", "5-LOW"]), "o_clerk": f"Clerk#{self.number(9)}", "o_comment": self.words()}

    def lineitem(self, number: int) -> dict:
        return {"l_order": number // 3, "l_number": number % 3, "l_quantity": self.number(1, 50), "l_price": self.money(),
                "l_discount": self.number(10) / 100, "l_tax": self.number(9) / 100, "l_flag": self.pick("ANR"), "l_shipped": self.day(),
                "l_received": self.day(), "l_mode": self.pick(["AIR", "RAIL", "TRUCK"]), "l_comment": self.words()}


SIZES = {"items": 40, "items_csv": 20, "counted": 20, "unread": 10, "documents": 20, "bulk": 3000, "nation": 10, "customer": 20, "orders": 40,
         "lineitem": 120}
KEYS = {"documents": 3, "lineitem": 2}
REFUSED = [{"id": 900, "kind": "far too long"}, {"id": 901, "code": "abcde"}, {"id": 902, "price": 123456789.5}, {"id": 903, "day": "1995-02-30"},
           {"id": 904, "at": "noon"}, {"id": 905, "tag": "no uuid"}, {"id": 906, "sizes": ["x"]}, {"id": 1, "ratio": "much"}, {"kind": "no id"}]


def as_csv(rows: list[dict]) -> str:
    def array(value: object) -> str:
        if isinstance(value, list):
            return "{" + ",".join(map(array, value)) + "}"
        return "NULL" if value is None else json.dumps(value, ensure_ascii=False)

    def field(value: object) -> object:
        return json.dumps(value, ensure_ascii=False) if isinstance(value, dict) else array(value) if isinstance(value, list) else value

    text = io.StringIO()
    writer = csv.DictWriter(text, "id kind code price day at tag doc sizes names note ratio fine".split(), lineterminator="\n")
    writer.writeheader()
    writer.writerows({name: field(value) for name, value in row.items()} for row in rows)
    return text.getvalue()


def tables(story: Story) -> None:
    make = Rows(story.random)

    def push(table: str, rows: list[dict]) -> None:
        story.push(table, as_csv(rows) if table.endswith("_csv") else rows)

    def change(turn: int) -> None:
        """Updates a tenth of the first keys, deletes some, and adds one. Each turn has other keys, which until then are only in the snapshot."""
        for table, size in SIZES.items():
            row = getattr(make, table)
            rows = [row(number) for number in [*range(turn, size, 10), size + turn]]
            if not table.endswith("_csv"):
                keys = [dict(list(row(number).items())[:KEYS.get(table, 1)]) for number in range(9 - turn, size, 20)]
                rows += [key | {"_deleted": True} for key in keys]
            push(table, rows)
        for table in ("events", "events_csv"):
            push(table, [make.typed(100 + 5 * turn + number) for number in range(5)])

    def refuse() -> None:
        """Most of these are wrong in a column that no view reads."""
        for table in ("items", "items_csv", "events", "events_csv", "counted"):
            push(table, REFUSED)
        story.push("items", 'not json\n{"id":907,"doc":{"a":}}\n')
        story.push("lineitem", [make.lineitem(4) | {"l_mode": "by carrier pigeon"}, make.lineitem(5) | {"l_tax": 100}])

    story.open(TABLES)
    story.queries.remove("SELECT * FROM bulk")
    story.queries += ["SELECT count(*) AS n, md5(string_agg(concat_ws(' ', id, grp, label, amount, day), ',' ORDER BY id)) AS hash FROM bulk",
                      'SELECT count(*) AS n FROM "item_shares.dead"', 'SELECT _offset, reason FROM "events.dead"', "SELECT id, _offset FROM events",
                      "SELECT id, _partition, _offset FROM items", "SELECT * FROM item_kinds WHERE kind = 'toy'", "SELECT note, doc FROM items WHERE id = 15"]
    for table, size in (SIZES | {"events": 30, "events_csv": 20}).items():
        push(table, [getattr(make, table)(number) for number in range(size)])
    refuse()
    story.do("snapshot")
    change(0)
    story.trim()
    change(1)
    refuse()
    story.freeze()

    # The log still knows the keys of requests, also of those whose records it has deleted.
    for repeated in (story.pushes[0], story.pushes[-1]):
        story.do("push", *repeated)
    change(2)
    refuse()
    story.ask()
    story.create(LATER_VIEWS)
    story.ask()
    change(3)
    story.ask()
    # Again from the release's snapshot, and then from one that the build has made of it.
    story.do("restart", "kill", 0)
    story.ask()
    story.do("snapshot")
    change(4)
    story.do("restart", "kill", 1)
    story.ask()
    story.do("execute", "DROP MATERIALIZED VIEW q5, item_days")
    story.queries = [query for query in story.queries if query.split()[-1] not in ("q5", "item_days")]
    story.do("restart", "stop", -1)
    story.create(LAST_VIEWS)
    change(5)
    story.ask()


# MARK: Sinks

# No batch both adds and removes equal rows of `shelves`: d059294 itself may repeat such a request with another body.
SOLD = """
CREATE TABLE sales (id bigint NOT NULL, shop text, amount numeric(8,2)) WITH (partitions = 2);
CREATE TABLE stock (id bigint PRIMARY KEY, shelf text, amount integer, note text) WITH (partitions = 2);
CREATE MATERIALIZED VIEW sold AS SELECT id, shop, amount FROM sales;
CREATE MATERIALIZED VIEW shops AS SELECT shop, count(*) AS n, sum(amount) AS total FROM sales GROUP BY shop;
CREATE MATERIALIZED VIEW shelves AS SELECT shelf, amount, note FROM stock;
"""
# Each sink's input and format. The name says where it stands: `early` ones since before the snapshots, `late` ones in a batch behind them,
# `first` ones in their first batch.
SINKS = {"files_done": ("shops", "json"), "recorded_early": ("sales", "csv"), "recorded_late": ("shops", "json"), "recorded_first": ("stock", "json"),
         "prepared_early": ("shelves", "json"), "prepared_late": ("sales", "json"), "posts_done": ("stock", "json"), "posts_early": ("shops", "json"),
         "posts_late": ("stock", "csv"), "posts_rows_early": ("shelves", "csv"), "posts_rows_late": ("sales", "json"), "posts_first": ("stock", "json")}
INPUTS = {"sales": ("SELECT * FROM sold", []), "shops": ("SELECT * FROM shops", ["shop"]), "stock": ("SELECT * FROM stock", ["id"]),
          "shelves": ("SELECT * FROM shelves", [])}


def sinks(story: Story) -> None:
    player, number = story.player, story.random.randrange

    def sell(turn: int) -> None:
        story.push("sales", [{"id": 30 * turn + n, "shop": f"shop {number(20)}", "amount": number(9000) / 100} for n in range(30)])
        keys = story.random.sample(range(40), 24)
        story.push("stock", [{"id": key, "shelf": f"shelf, {number(5)}", "amount": number(4), "note": f"turn {turn}"} for key in keys[4:]]
                   + [{"id": key, "_deleted": True} for key in keys[:4]])

    def delivered(*endings: str) -> None:
        for sink, (relation, _) in SINKS.items():
            if sink.endswith(endings or ""):
                story.do("delivered", sink, *INPUTS[relation])

    def hold(ending: str, turn: int) -> None:
        """These sinks stand still in the batch of this turn. The server takes two of its requests."""
        held = [sink for sink in SINKS if sink.endswith(ending)]
        for sink in held:
            (player.folder / "hold" / sink).touch()
            player.server.room[sink] = 2
        sell(turn)
        wait_for(lambda: " ".join(sink for sink in held if player.server.room[sink] >= 0 and not (player.folder / "hold" / f"{sink}.held").exists()))

    (player.folder / "hold").mkdir()
    player.environment["LD_PRELOAD"] = library(player.folder / "hold.so", DETOUR + HOLD)
    targets = {sink: f"connector = 'http', url = '{STORED_SERVER}/{sink}', batch_rows = 3" if sink.startswith("posts")
               else "connector = 'file', path = 'sinks'" for sink in SINKS}
    story.open(SOLD + "".join(f"CREATE SINK {sink} FROM {relation} WITH ({targets[sink]}, format = '{form}', interval = '50 milliseconds');\n"
                              for sink, (relation, form) in SINKS.items()))
    hold("first", 0)
    delivered("done", "early", "late")
    hold("early", 1)
    sell(2)
    delivered("done", "late")
    story.trim()
    sell(3)
    delivered("done", "late")
    hold("late", 4)
    sell(5)
    delivered("done")
    parts = {path.name: path.read_text() for path in (player.folder / "sinks").glob(".recorded*.part")}
    story.freeze()

    for name, text in sorted(parts.items()):
        _, sink, _, epoch, *_ = name.split(".")
        lines = story.do("file", f"{sink}-{int(epoch):012}.{'csv' if SINKS[sink][1] == 'csv' else 'ndjson'}")
        if [line.split(": ", 1)[1] for line in lines] != text.splitlines():
            raise Mismatch(f"the release itself has not published {name}")
    delivered()
    for turn, (how, more_workers) in enumerate([("kill", 1), ("stop", -1)], 3):
        sell(2 * turn)
        story.do("snapshot")
        story.do("restart", how, more_workers)
        sell(2 * turn + 1)
        delivered()
    story.do("no_parts")
    story.ask()


# MARK: A suspended view

WORDS = """
CREATE TABLE words (id integer PRIMARY KEY, word text, note varchar(10)) WITH (partitions = 1);
CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM words;
CREATE MATERIALIZED VIEW hashes AS SELECT id, md5(word) AS hash FROM words;
CREATE SINK files FROM hashes WITH (connector = 'file', path = 'sinks', interval = '50 milliseconds');
"""


def suspended(story: Story, is_trimmed: bool = False) -> None:
    """The view is suspended because one of its records has ended the node twice."""
    player = story.player

    def words(numbers: range) -> list[dict]:
        return [{"id": number, "word": "poison" if number == 27 else f"word {number}", "note": f"note {number}"} for number in numbers]

    def complaint() -> str:
        if player.process.poll() is not None:
            player.begin("node", wait=False)
        with contextlib.suppress(OSError):
            if player.request("GET", "/readyz")[0] == 200:
                player.push("words", "".join(json.dumps(row) + "\n" for row in words(range(20, 30))), "poison")
                if player.status().get("views", {}).get("hashes", {}).get("failure"):
                    return ""
        return "the view is not suspended"

    player.environment["LD_PRELOAD"] = library(player.folder / "fault.so", FAULT)
    story.open(WORDS)
    story.queries.remove("SELECT * FROM hashes")
    story.push("words", words(range(20)))
    story.do("delivered", "files", "SELECT * FROM hashes", ["id"])
    if is_trimmed:
        story.trim()
    wait_for(complaint)
    story.do("snapshot")
    story.push("words", words(range(30, 35)))
    story.freeze()

    story.do("suspended", "hashes")
    story.push("words", words(range(35, 40)))
    story.do("restart", "stop", 0)
    story.do("suspended", "hashes")
    story.ask()
    story.do("execute", "ALTER MATERIALIZED VIEW hashes RESUME")
    story.queries.append("SELECT * FROM hashes")
    story.ask()
    story.do("restart", "kill", 0)
    story.push("words", words(range(40, 45)) + ([] if is_trimmed else [{"id": 3, "_deleted": True}, {"id": 4, "word": "other"}]))
    story.ask()
    story.do("delivered", "files", "SELECT * FROM hashes", ["id"])


STORIES = {"tables": tables, "sinks": sinks, "suspended": suspended, "suspended_trimmed": lambda story: suspended(story, True),
           **LATER_STORIES, **NEWER_STORIES, **STATE_STORIES, **ENGINE_STORIES, **LOG_STORIES, **RIGHTS_STORIES, **FAULT_STORIES, **REFUSED_STORIES}


def neutral(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid, member.gid, member.uname, member.gname, member.mtime = 0, 0, "", "", 0
    return member


def main() -> None:
    release, *names = sys.argv[1:]
    for name in names or STORIES:
        with tempfile.TemporaryDirectory(prefix="dataprism-compatibility-") as place, Server([]) as server:
            folder = pathlib.Path(place)
            for inner in ("sinks", "kept"):
                (folder / inner).mkdir()
            story = Story(Player(folder, server, 2, []), folder / "kept")
            with watched(story.player):
                STORIES[name](story)
            (story.kept / "steps.json").write_text(json.dumps(story.stored, indent=1, ensure_ascii=False) + "\n")
            (HERE / release / name).parent.mkdir(parents=True, exist_ok=True)
            with tarfile.open(HERE / release / f"{name}.tar.xz", "x:xz") as archive:
                for path in sorted(story.kept.iterdir()):
                    archive.add(path, path.name, filter=neutral)
        print(f"{release}, {name}: {len(story.stored['steps'])} steps")


if __name__ == "__main__":
    main()
