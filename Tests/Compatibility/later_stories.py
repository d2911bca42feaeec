"""The stories of what release 0.3.0 has added. `stories.py` writes their archives."""

import base64
import contextlib
import functools
import http.client
import json
import re
import time
from collections.abc import Callable

from sides import lines
from steps import DETOUR, STORED_SERVER, Mismatch, library, wait_for
from story import Story

# The frontiers of e899b76 can be longer than this library takes.
http.client._MAXLINE = 1 << 24


def fold(story: Story, table: str, rounds: int = 2100) -> None:
    """So many statements that the control log gets a folded state. With the second one, it loses its first records."""
    for first in range(0, rounds, 100):
        story.do("execute", "".join(f"BEGIN; COMMENT ON TABLE {table} IS 'turn {n}'; COMMIT;" for n in range(first, first + 100)))
    # That empties the write-ahead log, which would make the archive large.
    story.do("restart", "stop", 0)


# MARK: Releases

SHOP = """
CREATE TABLE orders (id bigint, shop text, amount integer{more}) WITH (partitions = 2);
CREATE TABLE shops (shop text PRIMARY KEY, region text) WITH (partitions = 2);
CREATE MATERIALIZED VIEW revenue AS SELECT shop, sum(amount) AS total FROM orders WHERE amount > {least} GROUP BY shop;
CREATE MATERIALIZED VIEW regions AS SELECT region, sum(total) AS total FROM revenue JOIN shops USING (shop) GROUP BY region;
CREATE MATERIALIZED VIEW shop_count AS SELECT count(*) AS n FROM shops;
CREATE MATERIALIZED VIEW {extra} AS SELECT id FROM orders WHERE amount > {least} + 60;
CREATE SINK files FROM revenue WITH (connector = 'file', path = 'sinks', interval = '50 milliseconds');
"""
OLD_SHOP = SHOP.format(more="", least=0, extra="dropped")
NEW_SHOP = SHOP.format(more=", channel text DEFAULT 'web'", least=30, extra="added") + "GATE shop_count UNCHANGED;"


def release(story: Story, is_switched: bool) -> None:
    """The other version is kept for a century. The switched release is in a folded state, and the staged one in records."""
    number = story.random.randrange

    def sell(other: str | None, extra: str) -> None:
        story.push("orders", [{"id": 20 * len(story.pushes) + n, "shop": f"shop {number(6)}", "amount": number(100), "channel": "app"} for n in range(8)])
        story.push("shops", [{"shop": f"shop {number(6)}", "region": f"region {number(3)}"} for _ in range(3)])
        for name in ["orders", "revenue", "regions", "shop_count", extra, *([f"{other}.revenue", f"{other}.regions"] if other else [])]:
            story.do("query", f"TABLE {name}")
        story.do("query", "SELECT number, state, source, changes FROM dataprism.releases")
        story.do("query", "SELECT name, comment FROM dataprism.relations WHERE name = 'revenue' AND schema = 'public'")
        story.do("delivered", "files", "TABLE revenue", ["shop"])

    story.open("CREATE TABLE notes (note text);")
    story.do("execute", f"APPLY RELEASE $${OLD_SHOP}$$ WITH (file = 'shop.sql', keep = '0')")
    story.do("execute", "CREATE INDEX ON revenue (total); COMMENT ON MATERIALIZED VIEW revenue IS 'by shop'")
    sell(None, "dropped")
    story.do("execute", f"STAGE RELEASE $${NEW_SHOP}$$ WITH (file = 'shop.sql', keep = '36500 days')")
    story.do("snapshot")
    sell("staged", "dropped")
    if is_switched:
        story.do("execute", "SWITCH RELEASE")
        fold(story, "notes")
        sell("previous", "added")
    story.freeze()

    if not is_switched:
        sell("staged", "dropped")
        story.do("execute", "SWITCH RELEASE")
    sell("previous", "added")
    story.do("execute", "ROLLBACK RELEASE WITH (accept = 'drop:orders.channel')")
    sell("staged", "dropped")
    story.do("restart", "kill", 1)
    story.do("execute", "SWITCH RELEASE")
    story.do("execute", "FINISH RELEASE")
    sell(None, "added")
    # The file is still known, so what it no longer has is dropped.
    story.do("execute", f"APPLY RELEASE $${OLD_SHOP}$$ WITH (file = 'shop.sql', keep = '36500 days', accept = 'drop:orders.channel')")
    story.do("query", "SELECT name FROM dataprism.relations WHERE schema = 'public'")
    sell("previous", "dropped")


# MARK: Amendments and an erasure

VISITS = """
CREATE TABLE visits (id bigint, page text, amount integer, at timestamp) WITH (event_time = 'at', lateness = '1 minute', partitions = 1);
CREATE MATERIALIZED VIEW pages AS SELECT page, count(*) AS n, sum(amount) AS amount FROM visits GROUP BY page;
CREATE SINK files FROM pages WITH (connector = 'file', path = 'sinks', interval = '50 milliseconds');
"""


def amendments(story: Story) -> None:
    """Some are in a folded state and a snapshot, and some behind both."""
    def visit(hour: int) -> None:
        rows = [{"id": 100 * hour + n, "page": f"page {n % 4}", "amount": n, "at": f"2024-03-01 {hour:02}:{n:02}"} for n in range(12)]
        late = [{"id": 100 * hour + 50 + n, "page": "late", "amount": n, "at": f"2024-02-0{hour} 0{n}:00"} for n in range(3)]
        story.push("visits", rows + late + [rows[-1] | {"id": 100 * hour + 60, "amount": "n/a"}])

    def amend(*statements: str) -> None:
        for statement in statements:
            story.do("execute", statement)
        story.ask()
        story.do("delivered", "files", "TABLE pages", ["page"])

    story.open(VISITS)
    story.queries.append("SELECT name, number, kind, voided, admitted FROM dataprism.amendments")
    visit(1)
    visit(2)
    amend("DELETE FROM visits WHERE id IN (101, 103, 104)", "UPDATE visits SET amount = amount * 100 WHERE page = 'page 2'",
          "BACKFILL visits FROM '2024-02-01' TO '2024-02-01 01:30'", "DELETE FROM visits WHERE id = 205", "UNDO AMENDMENT 4 OF visits")
    fold(story, "visits")
    story.do("snapshot")
    visit(3)
    amend("CORRECT DEAD LETTERS OF visits SET record = replace(record, 'n/a', '7') WHERE record LIKE '%160%n/a%'",
          "DISMISS DEAD LETTERS OF visits WHERE record LIKE '%250%'", "DELETE FROM visits WHERE id BETWEEN 301 AND 304")
    story.freeze()

    visit(4)
    amend("UNDO AMENDMENT 1 OF visits", "RETRY DEAD LETTERS OF visits", "UPDATE visits SET page = 'moved' WHERE amount > 500")
    story.do("restart", "kill", 1)
    story.create("CREATE MATERIALIZED VIEW replayed AS SELECT id, page, amount FROM visits;")
    amend()


def interrupted(story: Story, statement: str) -> None:
    """The node is killed while it builds the new versions for a statement. A costly view leaves time for that."""
    player = story.player
    state = "SELECT state FROM dataprism.releases ORDER BY number DESC LIMIT 1"
    story.open("CREATE TABLE notes (note text);")
    relations = f"""
CREATE TABLE hits (id integer, page text) WITH (partitions = 1);
CREATE MATERIALIZED VIEW pages AS SELECT page, count(*) AS n, {COSTLY.format(1)} FROM hits GROUP BY page;
CREATE SINK files FROM pages WITH (connector = 'file', path = 'sinks', interval = '50 milliseconds');
"""
    story.do("execute", relations)
    story.push("hits", [{"id": n, "page": f"page {n % 4}"} for n in range(200)])
    story.do("delivered", "files", "TABLE pages", ["page"])
    story.do("snapshot")
    with contextlib.closing(http.client.HTTPConnection(player.host, player.port)) as connection:
        connection.request("POST", "/sql", statement)
        story.do("becomes", "SELECT count(*) AS n FROM dataprism.releases WHERE state IN ('staged', 'building')", ['{"n":1}'])
        story.queries = []
        story.freeze()

    story.watch(relations)
    story.do("becomes", state, ['{"state":"switched"}'])
    story.push("hits", [{"id": 200, "page": "page 1"}])
    story.ask()
    story.do("query", "SELECT name, number, kind, voided, admitted FROM dataprism.amendments")
    story.do("delivered", "files", "TABLE pages", ["page"])


# Its text stays below the 1 MiB that a function may return.
COSTLY = "max(md5(repeat(repeat(id::text, 1000), 20{}))) AS digest"
PERSON = "Zaphod Beeblebrox"
# While the file `hold` exists, no file of a snapshot gets its name.
HOLD = """
#include <string.h>
#include <unistd.h>
int rename(const char *from, const char *to) {
    while (strstr(to, ".state") && !access("hold", F_OK)) {
        fclose(fopen("held", "w"));
        pause();
    }
    return ((typeof(&rename))dlsym(RTLD_NEXT, "rename"))(from, to);
}
"""


def erasure(story: Story) -> None:
    """The old snapshots are still there, and a sink has not written the deletions."""
    player, state = story.player, "SELECT state FROM dataprism.releases WHERE source = 'ERASE people'"
    player.environment["LD_PRELOAD"] = library(player.folder / "hold.so", DETOUR + HOLD)
    story.open(f"""
CREATE TABLE people (id integer PRIMARY KEY, name text, age integer) WITH (partitions = 1);
CREATE MATERIALIZED VIEW names AS SELECT name, count(*) AS n FROM people GROUP BY name;
CREATE SINK posts FROM people WITH (connector = 'http', url = '{STORED_SERVER}/posts', interval = '50 milliseconds');
""")
    story.push("people", [{"id": n, "name": PERSON if n % 4 == 0 else f"name {n % 3}", "age": n} for n in range(12)])
    story.push("people", [{"id": 4, "name": PERSON, "age": 40}, {"id": 20, "name": PERSON, "age": "old"}, {"id": 21, "name": "Cy", "age": "young"}])
    story.do("delivered", "posts", "TABLE people", ["id"])
    story.do("snapshot")
    newest = json.loads(player.rows("SELECT max(epoch) FROM dataprism.snapshots")[0])["max"]
    player.server.room["posts"] = 0
    (player.folder / "hold").touch()
    with contextlib.closing(http.client.HTTPConnection(player.host, player.port)) as connection:
        connection.request("POST", "/sql", f"ERASE FROM people WHERE name = '{PERSON}' CONFIRM")
        wait_for(lambda: "" if (player.folder / "held").exists() else "the erasure makes no snapshot")
    story.do("becomes", state, ['{"state":"erasing"}'])
    story.do("becomes", f"SELECT epoch FROM dataprism.snapshots WHERE epoch = {newest}", [f'{{"epoch":{newest}}}'])
    story.queries = []
    story.freeze()

    story.watch((player.folder / "pipeline.sql").read_text())
    story.do("becomes", state, ['{"state":"erased"}'])
    story.do("delivered", "posts", "TABLE people", ["id"])
    story.do("query", f"SELECT count(*) FROM dataprism.snapshots WHERE epoch <= {newest}")
    story.do("logged", "people", PERSON)
    story.do("logged", "people", "name 1")
    story.ask()
    story.do("restart", "kill", 0)
    story.push("people", [{"id": 4, "name": "name 1", "age": 4}])
    story.ask()


# MARK: Users, and the rest of the catalogue

CATALOGUE = """
CREATE SCHEMA sales{n};
CREATE TABLE sales{n}.orders (id serial PRIMARY KEY, team text NOT NULL, amount integer DEFAULT 5 CHECK (amount >= 0), code text UNIQUE) WITH (partitions = 2);
CREATE FUNCTION doubled{n}(n integer) RETURNS integer LANGUAGE sql IMMUTABLE RETURN n * 2;
CREATE MATERIALIZED VIEW totals{n} WITH (memory = '512MB') AS SELECT team, sum(doubled{n}(amount)) AS total FROM sales{n}.orders GROUP BY team;
CREATE VIEW northern{n} AS SELECT id, amount FROM sales{n}.orders WHERE team = 'north';
CREATE INDEX by_team{n} ON sales{n}.orders (team, amount DESC);
COMMENT ON COLUMN sales{n}.orders.amount IS 'in euros';
CREATE EXPECTATION small{n} ON sales{n}.orders CHECK (amount < 50);
CREATE ALERT large{n} AS SELECT team FROM totals{n} WHERE total > 1000000;
CREATE CONNECTION bus{n} WITH (connector = 'nats', host = '127.59.29.4');
CREATE SINK files{n} FROM totals{n} WITH (connector = 'file', path = 'sinks', interval = '50 milliseconds');
INSERT INTO sales{n}.orders (team, amount, code) VALUES ('north', 10, 'a'), ('south', 70, 'b'), ('north', 3, NULL);
ALTER SINK files{n} PAUSE;
CREATE TABLE first_name{n} (id integer, old text) WITH (partitions = 1);
INSERT INTO first_name{n} VALUES (1, 'one');
ALTER TABLE first_name{n} RENAME TO renamed{n};
ALTER TABLE renamed{n} RENAME COLUMN old TO new;
CREATE TABLE gone{n} (id integer) WITH (partitions = 1);
INSERT INTO gone{n} VALUES (1), (2);
DROP TABLE gone{n};
CREATE ROLE analysts{n};
CREATE USER ada{n} PASSWORD 'a long password' IN ROLE analysts{n};
CREATE USER shop{n} IN ROLE deployer;
CREATE USER left{n} PASSWORD 'a long password' IN ROLE reader;
DROP USER left{n};
GRANT SELECT ON totals{n}, northern{n}, renamed{n} TO analysts{n};
REVOKE SELECT ON renamed{n} FROM analysts{n};
GRANT INSERT ON renamed{n} TO ada{n};
ALTER TABLE renamed{n} OWNER TO shop{n};
ALTER ROLE analysts{n} SET (connections = 20, queries = 4, memory = '512MB');
"""


def users(story: Story) -> None:
    """All is there twice: in a folded state whose records are gone, and in records behind it."""
    player, tokens = story.player, {}

    def basic(user: str, password: str = "a long password") -> str:
        return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()

    def make(n: int) -> None:
        for statement in CATALOGUE.format(n=n).strip().splitlines():
            story.do("execute", statement)
            if statement.startswith("CREATE USER"):
                wait_for(lambda: "" if (player.folder / "data" / "admin.token").exists() else "there is no admin.token")
                player.token = (player.folder / "data" / "admin.token").read_text().strip()
        for name, options in {"whole": "", "scoped": " WITH (scope = 'reader')", "revoked": ""}.items():
            tokens[name, n] = json.loads(player.post("/sql", f"CREATE TOKEN {name} FOR shop{n}{options}"))["token"]
        story.do("execute", f"DROP TOKEN '{tokens['revoked', n]}'")
        story.queries += [f"TABLE {name}{n}" for name in ("totals", "northern", "small", "renamed")]
        story.queries += [f"SHOW CREATE {name}" for name in (f"sales{n}.orders", f"totals{n}", f"northern{n}", f"files{n}", f"renamed{n}")]

    def try_rights(n: int) -> None:
        for name in (f"totals{n}", f"northern{n}", f"sales{n}.orders", f"renamed{n}", f"totals{3 - n}"):
            story.do("as_user", basic(f"ada{n}"), f"TABLE {name}")
        for who in (basic(f"ada{n}", "a wrong password"), basic(f"left{n}"), *(f"Bearer {tokens[name, n]}" for name in ("whole", "scoped", "revoked"))):
            story.do("as_user", who, f"TABLE renamed{n}")
        for who in (basic(f"ada{n}"), f"Bearer {tokens['scoped', n]}", f"Bearer {tokens['whole', n]}"):
            story.do("as_user", who, f"COMMENT ON TABLE renamed{n} IS 'mine'")

    story.open("CREATE TABLE notes (note text);")
    story.queries += ["SELECT schema, name, kind, owner, key, comment FROM dataprism.relations WHERE schema NOT IN ('previous', 'staged')",
                      "SELECT name, login, member_of, connections_limit, queries_limit, memory_limit FROM dataprism.roles WHERE name ~ '[12]$'",
                      "SELECT role, privilege FROM dataprism.grants WHERE role ~ '[12]$'", "SELECT name FROM dataprism.connections"]
    make(1)
    fold(story, "notes", 4200)
    story.do("snapshot")
    make(2)
    story.freeze()
    # Tokens expire.
    story.stored["time"] = int(time.time())

    for n in (1, 2):
        try_rights(n)
        story.do("becomes", f"SELECT state FROM dataprism.sinks WHERE name = 'files{n}'", ['{"state":"paused"}'])
        story.do("execute", f"ALTER SINK files{n} RESUME")
        story.do("execute", f"BEGIN; SET duplicate_keys = error; INSERT INTO sales{n}.orders (team) VALUES ('south'); COMMIT")
        for values in ("('north', -1, 'c')", "('north', 1, 'a')"):
            story.do("as_user", f"Bearer {player.token}", f"INSERT INTO sales{n}.orders (team, amount, code) VALUES {values}")
        story.do("delivered", f"files{n}", f"TABLE totals{n}", ["team"])
        # The records of a dropped table are still there.
        story.do("execute", f"CREATE TABLE gone{n} (id integer) WITH (partitions = 1)")
        story.queries.append(f"TABLE gone{n}")
        story.push(f"first_name{n}", [{"id": 2, "old": "two"}])
    story.do("execute", "REVOKE SELECT ON totals1 FROM analysts1; GRANT SELECT ON totals2 TO ada1")
    story.do("restart", "kill", 1)
    try_rights(1)
    story.ask()


# MARK: Tokens that clients keep

def tokens(story: Story) -> None:
    player, frontiers, subscribers, epochs = story.player, [], [], []

    def change(turn: int) -> None:
        story.push("sales", [{"shop": f"shop {n % 4}", "amount": turn + n} for n in range(9)])
        story.push("stock", [{"id": turn + n, "amount": turn} for n in range(4)] + [{"id": turn - 1, "_deleted": True}])

    def take(statement: str) -> None:
        player.rows("SELECT 1")
        headers = player.request("POST", "/sql", statement.encode())[1]
        frontiers.append(headers["dataprism-frontier"])

    def subscribe() -> None:
        for view in ("totals", "stock"):
            rows = player.rows(f"TABLE {view}")
            subscribers.append((view, next(player.events(view))[0], rows))
        epochs.append(player.request("POST", "/sql", b"TABLE totals")[1]["dataprism-epoch"])

    def use() -> None:
        for token in frontiers:
            story.do("after", token, "TABLE totals")
        for subscriber in subscribers:
            story.do("resumes", *subscriber)
        for epoch in epochs:
            story.do("query", f"SET as_of = {epoch}; TABLE totals")

    story.open("""
CREATE TABLE sales (shop text, amount integer) WITH (partitions = 3);
CREATE TABLE stock (id integer PRIMARY KEY, amount integer) WITH (partitions = 2);
CREATE MATERIALIZED VIEW totals AS SELECT shop, sum(amount) AS total FROM sales GROUP BY shop;
""")
    # Tokens name this table after it is gone.
    story.do("execute", "CREATE TABLE gone (id integer PRIMARY KEY)")
    story.push("gone", [{"id": n} for n in range(9)])
    for turn in (1, 2, 3):
        change(turn)
        take(f"INSERT INTO stock VALUES ({100 + turn}, 1)")
        take("SELECT (SELECT count(*) FROM totals), (SELECT count(*) FROM stock)" + (", (SELECT count(*) FROM gone)" if turn == 1 else ""))
        subscribe()
        if turn == 1:
            story.do("execute", "DROP TABLE gone")
        if turn == 2:
            story.do("snapshot")
    change(4)
    story.freeze()

    use()
    story.do("push", *story.pushes[1])
    change(5)
    story.do("snapshot")
    story.do("restart", "stop", 1)
    story.ask()
    use()


# MARK: A processor

def processor(story: Story) -> None:
    """The snapshot has states, timers, and rows that wait for the watermark. Their records are gone."""
    def pay(turn: int) -> None:
        seconds = sorted(story.random.sample(range(120), 30))
        story.push("payments", [{"card": story.random.randrange(14), "amount": story.random.randrange(100),
                                 "at": f"2024-03-01 10:{2 * turn + second // 60:02}:{second % 60:02}"} for second in seconds])

    story.player.load("sessions.c")
    story.open("""
CREATE TABLE payments (card integer, at timestamp, amount bigint) WITH (event_time = 'at', lateness = '20 seconds', idle_timeout = '36500 days', partitions = 1);
CREATE MATERIALIZED VIEW sums AS SELECT * FROM sessions(payments PARTITION BY card, at, amount);
""")
    pay(0)
    pay(1)
    story.trim()
    story.freeze()
    story.stored["plugin"] = "sessions.c"

    pay(2)
    story.ask()
    story.do("snapshot")
    story.do("restart", "kill", 1)
    pay(9)
    story.ask()


# MARK: Positions

def positions(story: Story, sides: list[str]) -> None:
    """Each record must be there once. Most tables have no key, so a record that was read again would show."""
    player, tables = story.player, []

    def write(turn: int) -> None:
        for name in sides:
            repeats = 15 if player.sides[name].knows_ids else 0
            story.do("write", name, list(range(max(0, 10 * turn - repeats), 10 * turn + 10)))
        for table in tables:
            story.do("becomes", f"TABLE {table}", [re.sub("([:,]) ", r"\1", line) for line in lines(list(range(10 * turn + 10)))])
            if story.do("query", f'SELECT reason, message FROM "{table}.dead"'):
                raise Mismatch(f"the release itself has dead letters: {player.rows(f'TABLE {table}.dead')}")

    with player.beside(sides):
        statements = "\n".join(player.sides[name].statements for name in sides)
        tables += re.findall(r"CREATE SOURCE (\w+)", statements)
        story.open("CREATE TABLE notes (note text);")
        story.do("execute", statements)
        for turn in range(4):
            write(turn)
            if turn == 2:
                story.do("snapshot")
        for name in sides:
            player.sides[name].settle()
        player.kill()
    story.keep()

    with player.beside(sides):
        player.begin("dev", "pipeline.sql")
        write(4)
        story.do("restart", "kill", 1)
        write(5)
        player.kill()


# MARK: Directories on which e899b76 cannot start

def go_on_alive(story: Story, change: Callable[[int], None]) -> None:
    story.freeze_alive()
    story.ask()
    for turn, how in enumerate(["kill", "stop"], 1):
        change(turn)
        story.note("snapshot", ())
        story.note("restart", (how, 0))
        story.ask()


def dropped_tables(story: Story) -> None:
    def change(turn: int) -> None:
        story.push("kept", [{"id": turn, "amount": 10 * turn}, {"id": 9, "amount": turn}])

    story.open("""
CREATE TABLE kept (id integer PRIMARY KEY, amount integer);
CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n, sum(amount) AS amount FROM kept;
""")
    change(0)
    for night in range(40):
        names = [f"staging_orders_{night:03}_{n:02}" for n in range(20)]
        story.do("execute", "BEGIN;" + "".join(f"CREATE TABLE {name} (id integer PRIMARY KEY) WITH (partitions = 4);" for name in names) + "COMMIT")
        story.do("execute", "BEGIN;" + "".join(f"INSERT INTO {name} SELECT generate_series(1, 20);" for name in names) + "COMMIT")
        story.do("execute", "DROP TABLE " + ", ".join(names))
        # Later, e899b76 can make none.
        if night == 4:
            story.do("snapshot")
    change(7)
    go_on_alive(story, change)
    story.note("execute", ("CREATE TABLE staging_orders_017_05 (id integer PRIMARY KEY) WITH (partitions = 4)",))
    story.note("query", ("SELECT count(*) AS n FROM staging_orders_017_05",), ['{"n":20}'])


def many_partitions(story: Story) -> None:
    name = "warehouse_scanner_events_from_all_european_sites_since_2019"

    def change(turn: int) -> None:
        story.push(name, [{"id": turn, "_deleted": True}, {"id": -turn}])

    story.open(f"""
CREATE TABLE {name} (id integer PRIMARY KEY) WITH (partitions = 1024);
CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n, sum(id) AS ids FROM {name};
""")
    story.queries = ["TABLE total", f"SELECT count(*) AS n, sum(id) AS ids FROM {name}"]
    story.do("execute", f"INSERT INTO {name} SELECT generate_series(1, 8000)")
    story.do("becomes", "TABLE total", ['{"n":8000,"ids":32004000}'])
    change(7)
    story.ask()
    go_on_alive(story, change)


LATER_STORIES: dict[str, Callable[[Story], None]] = {
    "staged": functools.partial(release, is_switched=False), "switched": functools.partial(release, is_switched=True),
    "amendments": amendments, "erasure": erasure, "users": users, "tokens": tokens, "processor": processor,
    "amending": functools.partial(interrupted, statement="UPDATE hits SET page = 'moved' WHERE id % 7 = 0"),
    "releasing": functools.partial(interrupted, statement=f"""CREATE OR REPLACE MATERIALIZED VIEW pages AS
        SELECT page, count(*) * 10 AS n, {COSTLY.format(2)} FROM hits GROUP BY page"""),
    "dropped_tables": dropped_tables, "many_partitions": many_partitions,
    "positions": functools.partial(positions, sides=["Files", "Document", "API", "Bucket"]),
    **{f"servers/{name.lower()}": functools.partial(positions, sides=[name]) for name in ("Kafka", "NATS", "MQTT", "AMQP", "Postgres", "MySQL")}}
