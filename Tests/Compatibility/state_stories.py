"""The stories of state that only snapshots have: that of each kind of operator, and that of Python. `stories.py` writes their archives."""

import datetime
import functools
import json
import shutil
from collections.abc import Callable

from steps import HERE, Mismatch
from story import Story

# So little that all state goes to disk which can.
COLD = {"DATAPRISM_STATE_MEMORY": "1kB"}
TIMED = "event_time = 'at', lateness = '2 minutes', idle_timeout = '36500 days', partitions = 1"

# The old rows of `bids`, `asks` and `clicks` are nowhere but in the state of their views. Those of the other tables change.
TABLES = f"""
CREATE TABLE bids (id integer, item integer, bidder text, price numeric(8,2), at timestamp, due timestamp) WITH ({TIMED});
CREATE TABLE asks (id integer, item integer, price numeric(8,2), at timestamp) WITH ({TIMED});
CREATE TABLE clicks (id integer, item integer, page text, n bigint) WITH (partitions = 2);
CREATE TABLE items (id integer PRIMARY KEY, kind text, price integer, cost numeric, weight double precision, name text, due timestamp) WITH (partitions = 2);
CREATE TABLE bands (id integer PRIMARY KEY, kind text, low integer, high integer, item integer, since timestamp) WITH (partitions = 2);
CREATE TABLE rates (item integer PRIMARY KEY, rate integer, at timestamp) WITH ({TIMED}, newest_by = 'at');
"""
ITEM_SUMS = "(SELECT item, count(*) AS n, sum(price) AS total FROM bids GROUP BY item) sums"
VIEWS = {
    # Window functions
    "running": "SELECT id, sum(price) OVER w AS total, count(*) OVER w AS n, max(price) OVER w AS most FROM bids WINDOW w AS (PARTITION BY item ORDER BY at, id)",
    "running_items": """SELECT id, sum(price) OVER w AS total, avg(cost) OVER w AS mean, min(name) OVER w AS least, sum(weight) OVER w AS weight
        FROM items WINDOW w AS (PARTITION BY kind ORDER BY id)""",
    "running_all": "SELECT id, sum(n) OVER (ORDER BY id) AS total FROM clicks",
    "running_peers": "SELECT id, sum(id) OVER (PARTITION BY kind ORDER BY price DESC NULLS LAST) AS total FROM items",
    "running_sums": f"SELECT item, sum(total) OVER (PARTITION BY item % 2 ORDER BY n, item) AS total FROM {ITEM_SUMS}",
    "time_frames": """SELECT id, sum(price) OVER w AS total, min(price) OVER w AS least FROM bids
        WINDOW w AS (PARTITION BY item ORDER BY at RANGE BETWEEN INTERVAL '15 minutes' PRECEDING AND CURRENT ROW)""",
    "range_frames": """SELECT id, count(*) OVER w AS n, max(weight) OVER w AS most FROM items
        WINDOW w AS (PARTITION BY kind ORDER BY price RANGE BETWEEN 20 PRECEDING AND 10 FOLLOWING)""",
    "row_frames": "SELECT id, avg(n) OVER (PARTITION BY page ORDER BY id ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING) AS mean FROM clicks",
    "group_frames": "SELECT id, sum(id) OVER (PARTITION BY kind ORDER BY price GROUPS BETWEEN 1 PRECEDING AND 1 FOLLOWING EXCLUDE TIES) AS total FROM items",
    "whole_frames": "SELECT id, price - avg(price) OVER (PARTITION BY item) AS above FROM asks",
    "neighbours": "SELECT id, lag(price) OVER w AS before, lead(bidder, 2, 'nobody') OVER w AS after FROM bids WINDOW w AS (PARTITION BY item ORDER BY at, id)",
    "item_neighbours": """SELECT id, lag(name) OVER w AS before, lead(id) OVER w AS after, first_value(id) OVER w AS first, nth_value(id, 3) OVER w AS third
        FROM items WINDOW w AS (PARTITION BY kind ORDER BY price, id)""",
    "ranks": """SELECT id, rank() OVER w AS place, dense_rank() OVER w AS dense, percent_rank() OVER w AS share, cume_dist() OVER w AS up_to
        FROM items WINDOW w AS (PARTITION BY kind ORDER BY price)""",
    "bid_ranks": "SELECT id, rank() OVER (PARTITION BY bidder ORDER BY price DESC) AS place, ntile(3) OVER (PARTITION BY item ORDER BY id) AS third FROM bids",
    "last_known": "SELECT id, lag(item) IGNORE NULLS OVER (PARTITION BY page ORDER BY id) AS item FROM clicks",
    "arrivals": "SELECT price, row_number() OVER (PARTITION BY bidder ORDER BY item) AS place FROM bids",
    "window_steps": """SELECT item, window_start, n - lag(n) OVER (PARTITION BY item ORDER BY window_start) AS more
        FROM (SELECT item, window_start, count(*) AS n FROM tumble(bids, at, INTERVAL '10 minutes') GROUP BY 1, 2) counts""",
    # Joins
    "looked_up": "SELECT b.id, i.name FROM bids b JOIN items i ON i.id = b.item",
    "streams": "SELECT a.id, c.id AS click FROM asks a JOIN clicks c ON a.item = c.item AND a.id % 4 = c.id % 4",
    "tables": "SELECT i.id, b.id AS band FROM items i JOIN bands b ON b.kind = i.kind AND (i.id + b.id) % 3 = 0",
    "lefts": "SELECT c.id, b.id AS band FROM clicks c LEFT JOIN bands b ON b.item = c.item AND b.low < 10 * c.n",
    "rights": "SELECT a.id, i.id AS item FROM asks a RIGHT JOIN items i ON i.id = a.id",
    "fulls": "SELECT i.id, b.id AS band FROM items i FULL JOIN bands b ON b.item = i.id",
    "full_streams": "SELECT a.id, c.id AS click FROM asks a FULL JOIN clicks c ON a.id = 2 * c.id",
    "chains": "SELECT a.id, i.name, b.id AS band FROM asks a JOIN items i ON i.id = a.item LEFT JOIN bands b ON b.item = i.id",
    "clicked": "SELECT id FROM items i WHERE EXISTS (SELECT FROM clicks c WHERE c.item = i.id AND c.n > 4)",
    "unbanded": "SELECT id FROM clicks c WHERE NOT EXISTS (SELECT FROM bands b WHERE b.item = c.item)",
    "intervals": "SELECT b.id, a.id AS ask FROM bids b JOIN asks a ON a.item = b.item AND a.at BETWEEN b.at - INTERVAL '5 minutes' AND b.at + INTERVAL '8 minutes'",
    "left_intervals": "SELECT b.id, a.id AS ask FROM bids b LEFT JOIN asks a ON a.item = b.item AND a.at > b.at AND a.at <= b.at + INTERVAL '12 minutes'",
    "full_intervals": "SELECT b.id, a.id AS ask FROM bids b FULL JOIN asks a ON a.item = b.item AND b.at BETWEEN a.at AND a.at + INTERVAL '6 minutes'",
    "bare_intervals": "SELECT b.id, a.id AS ask FROM bids b JOIN asks a ON a.at BETWEEN b.at AND b.at + INTERVAL '1 minute'",
    "unanswered": "SELECT id FROM bids b WHERE NOT EXISTS (SELECT FROM asks a WHERE a.item = b.item AND a.at BETWEEN b.at AND b.at + INTERVAL '10 minutes')",
    "same_windows": """SELECT b.id, a.id AS ask FROM tumble(bids, at, INTERVAL '15 minutes') b
        JOIN tumble(asks, at, INTERVAL '15 minutes') a ON a.item = b.item AND a.window_start = b.window_start""",
    "ranges": "SELECT a.id, b.id AS band FROM asks a JOIN bands b ON a.price BETWEEN b.low AND b.high",
    "left_ranges": "SELECT i.id, b.id AS band FROM items i LEFT JOIN bands b ON i.price >= b.low AND i.price < b.high",
    "keyed_ranges": "SELECT i.id, b.id AS band FROM items i JOIN bands b ON b.kind = i.kind AND i.price BETWEEN b.low AND b.high",
    "overlapping": "SELECT a.id, b.id AS other FROM bands a JOIN bands b ON int4range(a.low, a.high) && int4range(b.low, b.high) AND a.id < b.id",
    "any_pairs": "SELECT c.id, b.id AS band FROM clicks c JOIN bands b ON (c.id + b.low) % 17 = 0",
    "either": "SELECT i.id, b.id AS band FROM items i JOIN bands b ON b.item = i.id OR b.low = i.price",
    "elements": "SELECT c.id, b.id AS band FROM clicks c JOIN bands b ON c.item = ANY (ARRAY[b.item, b.low])",
    "latest_asks": "SELECT b.id, a.id AS ask FROM bids b, LATERAL (SELECT id FROM asks WHERE item = b.item AND at <= b.at ORDER BY at DESC LIMIT 1) a",
    "outbid": "SELECT id FROM asks a WHERE EXISTS (SELECT FROM bids b WHERE b.item = a.item AND b.price > a.price)",
    "nearest": "SELECT b.id, a.id AS ask FROM bids b ASOF JOIN asks a ON a.item = b.item AND b.at >= a.at",
    "nearest_next": "SELECT b.id, a.id AS ask FROM bids b ASOF LEFT JOIN asks a ON a.item = b.item AND b.at < a.at",
    "nearest_bands": "SELECT a.id, b.id AS band FROM asks a ASOF LEFT JOIN bands b ON b.item = a.item AND a.at >= b.since",
    "versions": "SELECT b.id, r.rate FROM bids b LEFT JOIN rates FOR SYSTEM_TIME AS OF b.at AS r ON r.item = b.item",
    # The first rows
    "top_bids": "SELECT item, id, place FROM (SELECT *, row_number() OVER (PARTITION BY item ORDER BY price DESC, id) AS place FROM bids) t WHERE place <= 3",
    "top_ranks": "SELECT page, id FROM (SELECT *, rank() OVER (PARTITION BY page ORDER BY n DESC) AS place FROM clicks) t WHERE place <= 2",
    "top_items": "SELECT kind, id, place FROM (SELECT *, row_number() OVER (PARTITION BY kind ORDER BY price, id) AS place FROM items) t WHERE place <= 2",
    "top_dense": "SELECT kind, id, place FROM (SELECT *, dense_rank() OVER (PARTITION BY kind ORDER BY price DESC) AS place FROM items) t WHERE place <= 2",
    "top_of_all": "SELECT id, price FROM bids ORDER BY price DESC, id LIMIT 5",
    "next_items": "SELECT id, name FROM items ORDER BY name, id LIMIT 4 OFFSET 2",
    "top_sums": f"SELECT item, total FROM {ITEM_SUMS} ORDER BY total DESC, item LIMIT 3",
    "last_asks": "SELECT DISTINCT ON (item) item, id FROM asks ORDER BY item, at DESC",
    "top_of_windows": """SELECT window_start, id FROM (SELECT *, row_number() OVER (PARTITION BY window_start ORDER BY price DESC, id) AS place
        FROM tumble(bids, at, INTERVAL '15 minutes')) t WHERE place <= 2""",
    # Aggregates
    "extremes": "SELECT item, min(price) AS least, max(price) AS most, max(bidder) AS bidder, min(at) AS first FROM bids GROUP BY item",
    "item_extremes": """SELECT kind, min(price) AS least, max(price) AS most, min(cost) AS cost, max(weight) AS weight, min(name) AS name, max(due) AS due
        FROM items GROUP BY kind""",
    "all_extremes": "SELECT min(price) AS least, max(name) AS name, max(cost) AS cost, count(DISTINCT price) AS prices FROM items",
    "sum_extremes": f"SELECT item % 2 AS odd, min(total) AS least, max(n) AS most FROM {ITEM_SUMS} GROUP BY 1",
    "statistics": """SELECT kind, avg(cost) AS mean, var_pop(price) AS spread, bool_or(price > 80) AS dear, percentile_disc(0.5) WITHIN GROUP (ORDER BY price) AS median,
        string_agg(name, ',' ORDER BY name) AS names, last_value(id ORDER BY id) AS last, sum(DISTINCT price) AS prices FROM items GROUP BY kind""",
    "differences": "SELECT item FROM clicks EXCEPT ALL SELECT item FROM bands",
    # Windows of time
    "hops": """SELECT window_start, count(DISTINCT bidder) AS bidders, count(DISTINCT item) FILTER (WHERE price > 50) AS items, count(*) AS n
        FROM hop(bids, at, INTERVAL '5 minutes', INTERVAL '20 minutes') GROUP BY window_start""",
    "item_hops": """SELECT item, window_end, count(DISTINCT bidder) AS bidders, max(price) AS most
        FROM hop(bids, at, INTERVAL '10 minutes', INTERVAL '30 minutes') GROUP BY item, window_end""",
    "summed_hops": "SELECT window_start, sum(price) AS total, min(price) AS least FROM hop(asks, at, INTERVAL '4 minutes', INTERVAL '12 minutes') GROUP BY window_start",
    "growing": "SELECT window_start, window_end, sum(price) AS total FROM cumulate(asks, at, INTERVAL '10 minutes', INTERVAL '1 hour') GROUP BY 1, 2",
    "band_hops": "SELECT window_start, count(DISTINCT kind) AS kinds FROM hop(bands, since, INTERVAL '20 minutes', INTERVAL '1 hour') GROUP BY window_start",
    "closed_hops": """SELECT window_start, count(DISTINCT item) AS items FROM hop(asks, at, INTERVAL '5 minutes', INTERVAL '15 minutes')
        GROUP BY window_start EMIT ON WINDOW CLOSE""",
    "kept_windows WITH (keep = '20 minutes')": "SELECT window_start, sum(price) AS total FROM tumble(bids, at, INTERVAL '5 minutes') GROUP BY window_start",
    "sessions": """SELECT bidder, window_start, window_end, count(*) AS n, count(DISTINCT item) AS items, max(price) AS most
        FROM session(bids PARTITION BY bidder, at, INTERVAL '3 minutes') GROUP BY bidder, window_start, window_end""",
    "session_rows": "SELECT id, window_start, window_end FROM session(asks PARTITION BY item, at, INTERVAL '9 minutes')",
    "closed_sessions": "SELECT window_start, window_end, count(*) AS n FROM session(asks, at, INTERVAL '90 seconds') GROUP BY 1, 2 EMIT ON WINDOW CLOSE",
    "band_sessions": "SELECT kind, window_start, window_end, count(*) AS n FROM session(bands PARTITION BY kind, since, INTERVAL '12 minutes') GROUP BY 1, 2, 3",
    # Sub-queries
    "above_mean": "SELECT id FROM bids WHERE price > (SELECT avg(price) FROM bids)",
    "items_above_mean": "SELECT id FROM items WHERE price >= (SELECT avg(low) FROM bands)",
    "highest": "SELECT id FROM items WHERE price = (SELECT max(price) FROM items)",
    "above_own_mean": "SELECT id FROM asks a WHERE price > (SELECT avg(price) FROM bids b WHERE b.item = a.item)",
    "large_shares": "SELECT page, sum(n) AS n FROM clicks GROUP BY page HAVING sum(n) > (SELECT sum(n) / 4 FROM clicks)",
    "with_counts": "SELECT id, (SELECT count(*) FROM clicks c WHERE c.item = i.id) AS clicks, (SELECT max(high) FROM bands) AS high FROM items i",
    "above_all": "SELECT id FROM asks WHERE price > ALL (SELECT low FROM bands WHERE kind = 'toy')",
    "not_in": "SELECT id FROM clicks WHERE item NOT IN (SELECT item FROM bands WHERE item IS NOT NULL)",
    "not_in_nulls": "SELECT id FROM clicks WHERE item NOT IN (SELECT item FROM bands)",
    "not_in_stream": "SELECT id FROM items WHERE price NOT IN (SELECT id FROM asks)",
    "not_in_own": "SELECT id, id NOT IN (SELECT item FROM bands b WHERE b.kind = i.kind) AS is_free FROM items i",
    # The clock
    "open_bids": "SELECT id FROM bids WHERE due > now()",
    "due_items": "SELECT id, name FROM items WHERE due <= now()",
    "due_soon": "SELECT kind, count(*) AS n, max(price) AS most FROM items WHERE due BETWEEN now() - INTERVAL '1 day' AND now() + INTERVAL '2 days' GROUP BY kind",
    "due_or_dear": "SELECT id, CASE WHEN due <= now() THEN 'due' ELSE 'open' END AS state FROM bids WHERE due > now() - INTERVAL '1 day' OR price > 80",
    "today": "SELECT max(due) AS day FROM bids WHERE due <= now()",
}
# These come later. They read the old views, or have operators in common with them.
LATER_VIEWS = {f"new_{name}": VIEWS[name] for name in ("running_items", "ranks", "fulls", "left_ranges", "top_items", "item_extremes", "highest", "due_items")} | {
    "new_of_views": "SELECT i.id, count(*) AS n, max(r.total) AS total FROM intervals i JOIN running r USING (id) GROUP BY 1"}
BEGINNING = datetime.datetime(2024, 3, 1, 8, tzinfo=datetime.UTC)


def creating(views: dict[str, str]) -> str:
    return "".join(f"CREATE MATERIALIZED VIEW {name} AS {' '.join(query.split())};\n" for name, query in views.items())


def moment(**since_beginning: float) -> str:
    return f"{BEGINNING + datetime.timedelta(**since_beginning):%Y-%m-%d %H:%M:%S}"


def noon(day: int) -> float:
    """Rows are due at midnight. So it does not matter how long the steps take."""
    return (BEGINNING + datetime.timedelta(days=day, hours=4)).timestamp()


def need_disk(story: Story, is_cold: bool) -> None:
    if any(story.kept.rglob("*.cold.state")) != is_cold:
        raise Mismatch(f"the snapshots have {'no' if is_cold else 'some'} state on disk")


def operators(story: Story, is_cold: bool) -> None:
    player, number, pick = story.player, story.random.randrange, story.random.choice

    def due() -> str:
        return moment(days=number(-2, 7), hours=-8)

    def timed(turn: int, count: int) -> list[dict]:
        """Ten minutes, in some disorder. The first row belongs among those of the turn before, and the last one is too late."""
        seconds = sorted(story.random.sample(range(0, 600, 2), count - 3))
        seconds = [-91, *seconds, seconds[-1] - 75, -201]
        return [{"id": count * turn + n, "item": number(6), "price": number(400) / 4, "at": moment(minutes=10 * turn, seconds=second)}
                for n, second in enumerate(seconds)]

    def item(key: int) -> dict:
        return {"id": key, "kind": pick(["tool", "toy", "größe", "tool", "toy", None]), "price": pick([None, *range(0, 100, 5)]), "cost": number(9000) / 8,
                "weight": number(-8, 80) / 4, "name": f"{pick(['a', 'a name that is rather long'])} {number(100)}", "due": due()}

    def band(key: int, turn: int) -> dict:
        low = number(90)
        # Band 0 empties NOT IN while it has no item.
        return {"id": key, "kind": pick(["tool", "toy"]), "low": low, "high": low + number(1, 20), "item": None if key == 0 and turn % 2 else number(9),
                "since": moment(minutes=number(-10, 70), seconds=key)}

    def change(turn: int) -> None:
        """Updates and deletes rows that are only in snapshots, among them the highest and the lowest."""
        story.push("bids", [row | {"bidder": f"bidder {number(5)}", "due": due()} for row in timed(turn, 14)])
        story.push("asks", timed(turn, 9))
        story.push("clicks", [{"id": 8 * turn + n, "item": pick([None, *range(12)]), "page": f"page {number(4)}", "n": number(9)} for n in range(8)])
        ends = player.rows("(SELECT id FROM items ORDER BY price DESC NULLS LAST, id LIMIT 1) UNION (SELECT id FROM items ORDER BY name, id LIMIT 1)")
        gone = sorted({*(json.loads(row)["id"] for row in ends), number(30)}) if turn else []
        keys = [*story.random.sample(range(30), 5 if turn else 30), 30 + turn]
        story.push("items", [item(key) for key in keys] + [{"id": key, "_deleted": True} for key in gone])
        keys = [*story.random.sample(range(1, 10), 3 if turn else 9), 0]
        story.push("bands", [band(key, turn) for key in keys] + [{"id": number(1, 10), "_deleted": True}])
        story.push("rates", [{"item": key, "rate": number(100), "at": moment(minutes=10 * turn + 2 * n - 3)} for n, key in enumerate(story.random.sample(range(6), 4))])
        player.rows("SELECT 1")

    def wake(day: int) -> None:
        story.do("move_clock", noon(day))
        story.do("becomes", "TABLE today", [f'{{"day":"{moment(days=day, hours=-8)}"}}'])

    own = COLD if is_cold else {}
    player.configure(own)
    player.set_clock(noon(0))
    story.open(TABLES + creating(VIEWS))
    # The snapshots build on each other, and a last turn is only in the log.
    for turn in range(3):
        change(turn)
        if turn < 2:
            story.do("snapshot")
    story.trim()
    change(3)
    wake(0)
    story.freeze()
    story.stored["time"] = noon(0) + 3600
    need_disk(story, is_cold)

    change(4)
    wake(1)
    story.ask()
    # Again from the release's snapshot: with the workers that wrote it, and with its files of cold state read into memory.
    story.do("restart", "kill", -1)
    change(5)
    story.ask()
    if is_cold:
        story.do("configure", {"DATAPRISM_STATE_DISK": "none"})
        story.do("restart", "kill", 0)
    change(6)
    story.create(creating(LATER_VIEWS))
    # From a snapshot that the build has made of it. A leap in time closes all windows.
    story.do("snapshot")
    story.do("configure", own)
    story.do("restart", "stop", 1)
    change(7)
    wake(3)
    story.ask()
    change(20)
    story.ask()


PYTHON = f"""
CREATE TABLE readings (sensor integer, level bigint, note text, at timestamptz) WITH ({TIMED});
CREATE TABLE stock (id integer PRIMARY KEY, shelf integer, amount bigint, note text) WITH (partitions = 2);
CREATE TABLE mails (body text) WITH (partitions = 1);
CREATE FUNCTION urgency(text text) RETURNS double precision RECORDED WITH (batch = 4);
CREATE MATERIALIZED VIEW bursts AS SELECT * FROM bursts(readings PARTITION BY sensor, at, level, note);
CREATE MATERIALIZED VIEW sensors AS SELECT sensor, kinds(level), middle(level) FROM readings GROUP BY sensor;
CREATE MATERIALIZED VIEW shelves AS SELECT shelf, kinds(amount), middle(amount) FROM stock GROUP BY shelf;
CREATE MATERIALIZED VIEW shares AS SELECT id, share(amount), word FROM stock, words(note) AS word;
CREATE MATERIALIZED VIEW urgent AS SELECT body, urgency(body) FROM mails;
"""


def python(story: Story, is_cold: bool) -> None:
    """The snapshot has pickled states, timers, rows that wait for the watermark, and the dead letters of exceptions."""
    player, number = story.player, story.random.randrange

    def change(turn: int) -> None:
        story.push("readings", [{"sensor": number(9), "level": number(-1, 12), "note": f"note {number(4)}", "at": moment(minutes=5 * turn, seconds=second)}
                                for second in sorted(story.random.sample(range(300), 30))])
        keys = story.random.sample(range(30), 12 if turn else 30)
        story.push("stock", [{"id": key, "shelf": number(4), "amount": number(6), "note": f"turn {turn}"} for key in keys[3:]]
                   + [{"id": key, "_deleted": True} for key in keys[:3]])

    (player.folder / "plugins").mkdir()
    shutil.copy(HERE / "plugins" / "states.py", player.folder / "plugins")
    player.configure({"DATAPRISM_PLUGINS": "plugins", "DATAPRISM_PYTHON_TIMEOUT": "100"} | (COLD if is_cold else {}))
    story.open(PYTHON)
    story.queries += ["SELECT message FROM shares.dead", "SELECT message FROM bursts.dead"]
    story.push("mails", [{"body": f"mail {n % 5}"} for n in range(8)])
    story.do("becomes", "SELECT count(*) AS n FROM urgent", ['{"n":8}'])
    change(0)
    story.do("snapshot")
    change(1)
    story.trim()
    change(2)
    story.freeze()
    need_disk(story, is_cold)

    # Another call would give another number.
    story.push("mails", [{"body": "mail 3"}])
    change(3)
    story.ask()
    story.do("snapshot")
    story.do("restart", "kill", -1)
    change(9)
    story.ask()


# Later releases have better plans for these. Their first column is renamed.
REPLANNED: list[str] = [
    "id AS {}, lag(price) OVER (PARTITION BY item ORDER BY at) AS before FROM bids",
    "a.id AS {}, b.id AS later FROM bids a JOIN bids b ON a.item = b.item AND b.at BETWEEN a.at AND a.at + INTERVAL '5 minutes'",
    "id AS {} FROM bids WHERE price > (SELECT avg(price) FROM bids)",
    "id AS {}, price > ALL (SELECT item FROM bids) AS dear FROM bids",
    "id AS {}, (SELECT max(price) FROM bids b WHERE b.item = a.item AND b.price < a.price) AS below FROM bids a",
]


def replanned(story: Story) -> None:
    """A release keeps the state of views whose records the log has lost."""
    def release(column: str) -> None:
        views = "".join(f"CREATE MATERIALIZED VIEW v{number} AS SELECT {query.format(column)};\n" for number, query in enumerate(REPLANNED))
        story.do("edit", "project.yaml", "name: auctions\n")
        story.do("edit", "all.sql", f"CREATE TABLE bids (id integer, item integer, price integer, at timestamp) WITH ({TIMED});\n{views}")
        if story.do("apply", "--keep", "0 seconds") != ["exit code: 0"]:
            raise Mismatch("the release is refused")

    def bid(first: int) -> None:
        story.push("bids", [{"id": n, "item": n % 3, "price": story.random.randrange(20), "at": f"2026-01-01 10:{n:02}"} for n in range(first, first + 12)])

    story.open("CREATE TABLE notes (note text);")
    release("id")
    story.queries = [f"TABLE v{number}" for number in range(len(REPLANNED))]
    bid(0)
    story.trim()
    story.freeze()

    release("bid")
    bid(12)
    story.ask()


STATE_STORIES: dict[str, Callable[[Story], None]] = {
    "operators": functools.partial(operators, is_cold=False), "operators_cold": functools.partial(operators, is_cold=True),
    "replanned": replanned,
    "python": functools.partial(python, is_cold=False), "python_cold": functools.partial(python, is_cold=True)}
