"""The stories of the operators and types that release 0.5.0 has added. `stories.py` writes their archives."""

import functools
import json
import re
from collections.abc import Callable

from contents import CHANGED_BLOCK, COLD_BLOCK, need, tables_with, whole_topics
from newer_stories import expect
from state_stories import COLD, TIMED, creating, moment, need_disk
from story import Story


def keep_state(story: Story, change: Callable[[int], None]) -> None:
    """Turns 0 and 1 are only in snapshots, which build on each other. Turn 2 is only in the log."""
    change(0)
    story.do("snapshot")
    change(1)
    story.trim()
    change(2)
    story.freeze()
    need("a log without its first records", not whole_topics(story.kept) & {topic for topic, _, _ in story.pushes})


def go_on(story: Story, change: Callable[[int], None]) -> None:
    """Turn 3 meets the release's state. Turn 4 meets a snapshot that the build has made of it, with other workers."""
    before = {query: story.player.rows(query) for query in story.queries if ".dead" not in query}
    change(3)
    story.ask()
    story.do("snapshot")
    story.do("restart", "kill", -1)
    change(4)
    story.ask()
    for query, rows in before.items():
        need(f"rows that change in {query}", rows and story.player.rows(query) != rows)


def open_views(story: Story, tables: str, views: dict[str, str]) -> None:
    story.open(tables + creating(views))
    story.queries = [f"TABLE {name.split()[0]}" for name in views]


# MARK: Ordered state

ORDERED_TABLES = f"""
CREATE TABLE ticks (id integer, side integer, price integer, at timestamptz) WITH (partitions = 1);
CREATE TABLE offers (id integer PRIMARY KEY, side integer, price integer, note text) WITH (partitions = 1);
CREATE TABLE probes (id integer, side integer, price integer, at timestamptz) WITH (partitions = 1);
CREATE TABLE days (id integer, amount integer, at timestamptz) WITH ({TIMED});
"""
ORDERED_VIEWS = {
    "running": "SELECT id, sum(price) OVER w AS total, lag(id) OVER w AS before FROM ticks WINDOW w AS (PARTITION BY side ORDER BY at, id)",
    "day_frames": "SELECT id, max(price) OVER (PARTITION BY side ORDER BY at RANGE BETWEEN INTERVAL '2 days' PRECEDING AND INTERVAL '1 day' FOLLOWING) AS most FROM ticks",
    "ranks": "SELECT id, rank() OVER (PARTITION BY side ORDER BY price) AS place FROM offers",
    # This one drops the rows that no frame can reach.
    "last_days": "SELECT id, sum(amount) OVER (ORDER BY at RANGE BETWEEN INTERVAL '7 days' PRECEDING AND CURRENT ROW) AS total FROM days",
    "cheapest": "SELECT side, id, note FROM offers QUALIFY row_number() OVER (PARTITION BY side ORDER BY price, id) <= 3",
    "extremes": "SELECT side, min(price) AS least, max(price) AS most, arg_min(price, id) AS oldest FROM offers GROUP BY side",
    "percentiles": "SELECT side, percentile_cont(0.9) WITHIN GROUP (ORDER BY price) AS high, mode() WITHIN GROUP (ORDER BY price) AS usual FROM ticks GROUP BY side",
    "sessions": "SELECT side, window_start, window_end, count(*) AS n FROM session(ticks PARTITION BY side, at, INTERVAL '12 hours') GROUP BY 1, 2, 3",
    "nearest": "SELECT p.id, t.id AS tick FROM probes p ASOF JOIN ticks t ON t.side = p.side AND p.at >= t.at",
    "in_range": "SELECT p.id, o.id AS offer FROM probes p JOIN offers o ON o.side = p.side AND o.price BETWEEN p.price AND p.price + 5",
}


def ordered(story: Story, is_cold: bool) -> None:
    """Side 0 is a large key, so snapshots have only its changed rows. The frames of days are in UTC, and span the days on which Europe and the USA change their clocks."""
    number = story.random.randrange

    def tick(key: int) -> dict:
        return {"id": key, "side": int(key % 50 == 1), "price": number(1000), "at": moment(minutes=number(50_000), seconds=key % 60) + "Z"}

    def change(turn: int) -> None:
        keys = range(400 + 6 * turn, 406 + 6 * turn) if turn else range(400)
        story.push("ticks", [tick(key) for key in keys])
        story.push("probes", [tick(3 * turn + n) for n in range(3)])
        story.push("days", [{"id": day, "amount": number(100), "at": moment(days=day) + "Z"} for day in range(16 + 4 * turn if turn else 0, 20 + 4 * turn)])
        ends = story.player.rows("(SELECT id FROM offers ORDER BY price, id LIMIT 2) UNION (SELECT id FROM offers ORDER BY price DESC, id LIMIT 1)")
        offers = [{"id": key, "side": int(key % 50 == 1), "price": number(1000), "note": f"offer {key} " * 16} for key in [*keys, 10 * turn]]
        story.push("offers", offers + [json.loads(row) | {"_deleted": True} for row in ends])

    story.player.configure(COLD if is_cold else {})
    open_views(story, ORDERED_TABLES, ORDERED_VIEWS)
    expect(story, ['{"timezone":"UTC"}'], "query", "SHOW TimeZone")
    keep_state(story, change)
    need_disk(story, is_cold)
    tables = {name for name in tables_with(COLD_BLOCK if is_cold else CHANGED_BLOCK, story.kept) if not name.startswith(b"views/")}
    need(f"cold or changed rows of some operators. It has those of {tables}", len(tables) >= 9)
    go_on(story, change)


# MARK: Shared indexes

SHOP = """
CREATE TABLE sales (id integer, customer integer, product integer) WITH (partitions = 2);
CREATE TABLE customers (id integer PRIMARY KEY, region integer, name text) WITH (partitions = 2);
CREATE TABLE regions (id integer PRIMARY KEY, name text) WITH (partitions = 1);
CREATE TABLE products (id integer PRIMARY KEY, region integer, price integer) WITH (partitions = 1);
"""
CHAIN = "sales s JOIN customers c ON c.id = s.customer JOIN regions r ON r.id = c.region"
JOINS = {
    "chain": f"SELECT s.id, c.name, r.name AS region FROM {CHAIN}",
    "revenue": f"SELECT r.name, sum(p.price) AS total FROM {CHAIN} JOIN products p ON p.id = s.product WHERE p.price > 10 GROUP BY 1",
    "star": "SELECT s.id, c.name, p.price FROM sales s LEFT JOIN customers c ON c.id = s.customer LEFT JOIN products p ON p.id = s.product",
}
LOCAL = "SELECT c.id, p.id AS product, r.name FROM customers c JOIN regions r ON r.id = c.region JOIN products p ON p.region = r.id"


def shared_indexes(story: Story) -> None:
    """The first sales are only in indexes. One view is created when its tables have statistics."""
    number = story.random.randrange

    def change(turn: int) -> None:
        def keys(count: int) -> list[int]:
            return story.random.sample(range(count), count // 3 if turn else count)

        story.push("sales", [{"id": 10 * turn + n, "customer": number(14), "product": number(7)} for n in range(10)])
        story.push("customers", [{"id": key, "region": number(4), "name": f"name {key}.{turn}"} for key in keys(13)] + [{"id": number(13), "_deleted": True}])
        story.push("regions", [{"id": key, "name": f"region {key}.{turn}"} for key in keys(4)])
        story.push("products", [{"id": key, "region": number(4), "price": number(50)} for key in keys(6)])
        if turn == 0:
            story.create(creating({"by_statistics": f"{LOCAL} AND p.price > 3 * c.id"}))
        if turn == 3:
            # The other views still need its indexes.
            story.do("execute", "DROP MATERIALIZED VIEW dropped")
            story.create(creating({"added": LOCAL}))

    open_views(story, SHOP, JOINS)
    story.do("execute", creating({"dropped": f"SELECT s.id, r.name FROM {CHAIN} WHERE c.id > 2"}))
    keep_state(story, change)
    indexes = {name: set(re.findall(r"(\d+) index:", story.player.post("/sql", f"EXPLAIN ANALYZE TABLE {name}"))) for name in [*JOINS, "dropped"]}
    need(f"shared indexes. The views have {indexes}", indexes["star"] and indexes["chain"] & indexes["revenue"] & indexes["dropped"])
    go_on(story, change)


# MARK: Recursion

GRAPH = """
CREATE TABLE roads (here integer, there integer) WITH (partitions = 1);
CREATE TABLE links (here integer, there integer, PRIMARY KEY (here, there)) WITH (partitions = 2);
"""
EDGES = "(TABLE roads UNION ALL TABLE links) edges"
RECURSIONS = {
    "reached WITH (recursion_limit = 500)": f"WITH RECURSIVE r (id) AS (SELECT 0 UNION SELECT there FROM r JOIN {EDGES} ON here = id) TABLE r",
    "closure": f"WITH RECURSIVE r (a, b) AS (SELECT * FROM roads UNION SELECT a, there FROM r JOIN {EDGES} ON here = b) SELECT a, count(*) AS n, sum(b) AS ends FROM r GROUP BY a",
    "depths": f"WITH RECURSIVE r (id, depth) AS (SELECT 0, 0 UNION ALL SELECT there, depth + 1 FROM r JOIN {EDGES} ON here = id AND there > here) TABLE r",
    "trails": f"WITH RECURSIVE r (id) AS (SELECT 0 UNION ALL SELECT there FROM r JOIN {EDGES} ON here = id) CYCLE id SET is_cycle USING trail SELECT id, is_cycle, trail::text FROM r",
}


def recursion(story: Story) -> None:
    """Roads make rings, and links lead to them. Only the stored levels tell that a ring without a link cannot keep itself alive."""
    added = [[(0, 10), (11, 20), (0, 21)], [(22, 30), (0, 40)], [(31, 50)], [(0, 12)], [(41, 22), (0, 42)]]
    deleted = [[], [(0, 21)], [(0, 40)], [(11, 20), (0, 10)], [(0, 12)]]

    def change(turn: int) -> None:
        story.push("roads", [{"here": ring + n, "there": ring + (n + 1) % 3} for ring in (20 * turn + 10, 20 * turn + 20) for n in range(3)])
        story.push("links", [{"here": here, "there": there, "_deleted": (here, there) in deleted[turn]} for here, there in added[turn] + deleted[turn]])
        rings = [[0, 1, 2], [0, 1, 2, 3, 4], [0, 1, 2, 3, 5], [0, 1], [0, 2, 3, 4, 5]][turn]
        expect(story, [f'{{"ring":{ring}}}' for ring in rings], "query", "SELECT DISTINCT id / 10 AS ring FROM reached")

    open_views(story, GRAPH, RECURSIONS)
    for name in RECURSIONS:
        story.do("explains", f"ANALYZE TABLE {name.split()[0]}", "recursion")
    keep_state(story, change)
    go_on(story, change)


# MARK: Patterns

def matching(clauses: str) -> str:
    return f"SELECT * FROM prices MATCH_RECOGNIZE (PARTITION BY item ORDER BY at {clauses} DEFINE up AS price > PREV(price), down AS price < PREV(price))"


PATTERNS = {
    "peaks": matching("MEASURES FIRST(up.id) AS began, count(up.id) AS steps, sum(up.price) AS total, MATCH_NUMBER() AS number PATTERN (up+ down)"),
    "steps": matching("MEASURES CLASSIFIER() AS kind, MATCH_NUMBER() AS number ALL ROWS PER MATCH PATTERN (up{2,} down?)"),
    "quick": matching("MEASURES FIRST(id) AS began, MATCH_ROWTIME() AS ended AFTER MATCH SKIP TO NEXT ROW PATTERN (up+ down) WITHIN INTERVAL '22 minutes'"),
    "turns": matching("MEASURES FIRST(id) AS began, LAST(id) AS ended AFTER MATCH SKIP TO LAST down PATTERN (base (up | flat)+? down)"),
}


def patterns(story: Story) -> None:
    """The price of item 0 rises until turn 3, so its matches are open. The last rows of each turn wait for the watermark."""
    def change(turn: int) -> None:
        story.push("prices", [{"id": n, "item": n % 4, "price": story.random.randrange(9) if n % 4 else n % 64, "at": moment(seconds=30 * n)}
                              for n in range(20 * turn, 20 * turn + 20)])

    rise = "SELECT began, steps FROM peaks WHERE item = 0"
    open_views(story, f"CREATE TABLE prices (id integer, item integer, price integer, at timestamp) WITH ({TIMED});\n", PATTERNS)
    keep_state(story, change)
    expect(story, [], "query", rise)
    go_on(story, change)
    expect(story, ['{"began":4,"steps":15}'], "query", rise)


# MARK: Vectors, search indexes, addresses, row values and sketches

NOTES = """
CREATE TABLE notes (id integer PRIMARY KEY, body text, place vector(3), net cidr) WITH (partitions = 2);
CREATE TABLE visits (id integer, body text, place vector(3), address inet) WITH (partitions = 1);
CREATE TABLE samples (n integer) WITH (partitions = 1);
"""
SEARCHES = {
    "words": "SELECT id, to_tsvector('simple', body) AS words, place FROM visits",
    "closest": "SELECT id, place FROM visits ORDER BY place <-> '[4,1,1]', id LIMIT 4",
    "distances": "SELECT v.id, v.place <+> n.place AS distance, v.place + n.place AS both FROM visits v JOIN notes n ON n.id = v.id % 8",
    "addresses": "SELECT address, count(*) AS n FROM visits GROUP BY address",
    "networks": "SELECT net, count(*) AS n FROM visits JOIN notes ON address <<= net GROUP BY net",
    "pairs": "SELECT (id % 2, body) AS pair, count(*) AS n FROM visits GROUP BY 1",
    "sketches": "SELECT n % 2 AS odd, approx_count_distinct(n, 0.1) AS kinds, approx_percentile(n, 0.9, 0.05) AS high FROM samples GROUP BY 1",
}


def vectors(story: Story) -> None:
    """Only the definitions of search indexes are stored. Later samples repeat earlier ones, so a sketch must hash them as it did."""
    number, pick = story.random.randrange, story.random.choice
    searches = {"by_body": "SELECT id FROM notes WHERE to_tsvector('english', body) @@ websearch_to_tsquery('english', 'leaking')",
                "by_words": "SELECT id FROM words WHERE words @@ to_tsquery('simple', 'quiet & lamp')"}

    def change(turn: int) -> None:
        def row(key: int) -> dict:
            return {"id": key, "body": pick(["The kettle leaks", "A quiet lamp", "a leaked lamp", None]), "place": [turn, number(-8, 9) / 4, number(9) / 8]}

        keys = story.random.sample(range(8), 4 if turn else 8)
        story.push("notes", [row(key) | {"net": pick(["192.0.2.0/25", "192.0.2.0/24", "2001:db8::/32"])} for key in keys[1:]] + [{"id": keys[0], "_deleted": True}])
        story.push("visits", [row(8 * turn + n) | {"address": pick(["192.0.2.1", "192.0.2.200/28", "2001:db8::1"])} for n in range(8)])
        story.push("samples", [{"n": n} for n in range(100 * turn, 100 * turn + 400)])

    open_views(story, NOTES, SEARCHES)
    story.do("execute", "CREATE INDEX by_body ON notes USING gin (to_tsvector('english', body)); CREATE INDEX by_words ON words USING gin (words)")
    story.queries += ["TABLE notes", *searches.values()]
    keep_state(story, change)
    need("a sketch that is not exact", story.player.rows("SELECT FROM sketches WHERE kinds <> 300"))
    for name, query in searches.items():
        story.do("explains", query, f"using index {name}")
    story.do("refused", "INSERT INTO notes (id, place) VALUES (9, '[1,2]')")
    go_on(story, change)


ENGINE_STORIES: dict[str, Callable[[Story], None]] = {
    "ordered": functools.partial(ordered, is_cold=False), "ordered_cold": functools.partial(ordered, is_cold=True),
    "shared_indexes": shared_indexes, "recursion": recursion, "patterns": patterns, "vectors": vectors}
