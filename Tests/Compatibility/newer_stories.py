"""The stories of what release 0.4.0 has added. `stories.py` writes their archives."""

import base64
import json
from collections.abc import Callable

from contents import need
from later_stories import fold
from sides import STORED_HOST, Lake, Service
from steps import Mismatch, wait_for
from story import Story


def expect(story: Story, answer: list[str], step: str, *arguments: object) -> None:
    """For a step whose answer is what the story is about."""
    if (found := story.do(step, *arguments)) != answer:
        raise Mismatch(f"the release itself answers {found} to {step} {arguments}")


def basic(user: str) -> str:
    return "Basic " + base64.b64encode(f"{user}:a long password".encode()).decode()


def create_users(story: Story, statements: str) -> None:
    token = story.player.folder / "data" / "admin.token"
    story.do("execute", statements)
    wait_for(lambda: "" if token.exists() else "there is no admin.token")
    story.player.token = token.read_text().strip()


# MARK: The archive

AT_ONCE = "archive = true, retention = '1 millisecond'"
LATER = "retention = '36500 days', archive_interval = '1 millisecond'"
TIMED = "event_time = 'at', lateness = '1 minute', idle_timeout = '36500 days', partitions = 1"
HISTORY = f"""
CREATE TABLE events (id integer, at timestamptz, small smallint, amount numeric(12,2), free numeric, ratio double precision, fine boolean, code char(4),
    note text, blob bytea, tag uuid, day date, clock time, span interval, within int4range, doc jsonb, written json, sizes integer[], names text[])
    WITH ({AT_ONCE}, {TIMED});
CREATE TABLE people (id integer PRIMARY KEY, name text) WITH ({AT_ONCE}, partitions = 2);
CREATE TABLE lines (id integer, note text) WITH ({AT_ONCE}, format = 'csv', partitions = 2);
CREATE MATERIALIZED VIEW totals AS SELECT id % 3 AS third, count(*) AS n, sum(amount) AS amount FROM events GROUP BY 1;
"""
VALUES = {"small": [-32768, 7], "amount": [1.5, -99.99, 0, 12, "NaN"], "free": [1.0, "1.00", 1e50], "ratio": [0.1, -0.0, "NaN"], "fine": [True, False],
          "code": ["ab", "é"], "note": ["", 'a "quoted" café', "a text that is long enough"], "blob": ["\\x00ff"], "day": ["2024-02-29", "infinity"],
          "tag": ["A0EEBC99-9c0b-4ef8-bb6d-6bb9bd380a11"], "clock": ["23:59:59.5"], "span": ["1 mon -2 days 00:00:00.25"], "within": ["[1,5]", "empty"],
          "doc": [{"k": 1, "b": [1.5, {"c": None}]}, {"k": "a text that is long enough"}, [], "text"], "written": [{"b": 1, "a": 2}],
          "sizes": [[], [1, None, 3], [[1, 2], [3, 4]]], "names": [["a", ""]], "extra": [1, 2, 3]}
READERS = """
CREATE MATERIALIZED VIEW whole{n} AS SELECT *, _offset AS place FROM events;
CREATE MATERIALIZED VIEW members{n} AS SELECT doc->>'k' AS k, count(DISTINCT note) AS notes, array_agg(id) AS ids FROM events GROUP BY 1;
CREATE MATERIALIZED VIEW shares{n} AS SELECT id, 100 / (id % 11) AS share FROM events;
CREATE MATERIALIZED VIEW noted{n} AS SELECT l.id, l.note, p.name FROM lines l LEFT JOIN people p USING (id);
"""


def archive(story: Story) -> None:
    """The first records are only in the archive, later ones also in the log, and the last ones only in the log.

    An unpacked log is a copy, which writes all files again. So the bucket takes no writes until the release's files have been read.
    """
    player, pick = story.player, story.random.choice

    def add(turn: int) -> None:
        rows = [{"id": 30 * turn + n, "at": f"2024-03-01 {turn:02}:{n:02}Z"} | {name: pick(some) for name, some in VALUES.items() if story.random.randrange(5)}
                for n in range(20)]
        story.push("events", rows + [{"id": 30 * turn + 20, "at": f"2024-03-01 {turn:02}:05Z"}, rows[-1] | {"small": f"turn {turn}"}])
        keys = story.random.sample(range(20), 10)
        story.push("people", [{"id": key, "name": f"name {key} of turn {turn}"} for key in keys[2:]] + [{"id": key, "_deleted": True} for key in keys[:2]])
        story.push("lines", "id,note,extra\n" + "".join(f'{n},"line, turn {turn}",{n * turn}\n' for n in range(turn, 20, 3)))

    def archived(is_moved: bool) -> None:
        """Waits until the archive has the last records, and perhaps until the log has none."""
        rows = "(SELECT sum(rows) FROM dataprism.archives WHERE topic = 'lines') = (SELECT count(*) FROM lines)"
        moved = "(SELECT count(*) FROM dataprism.sources WHERE oldest_age IS NOT NULL) = 0"
        story.do("becomes", f"SELECT {moved if is_moved else rows} AS done", ['{"done":true}'])

    with player.beside(["Lake"]):
        player.configure({"DATAPRISM_ARCHIVE": "s3://b/history"})
        story.open("CREATE TABLE notes (note text);")
        story.create(HISTORY)
        story.queries += ["SELECT count(*) AS n FROM events WHERE _offset BETWEEN 10 AND 30"]
        add(0)
        archived(True)
        add(1)
        story.do("execute", "DELETE FROM events WHERE id IN (3, 33); UPDATE events SET note = 'amended' WHERE id = 4")
        archived(True)
        for table in ("events", "people", "lines"):
            story.do("execute", f"ALTER TABLE {table} SET ({LATER})")
        add(2)
        archived(False)
        story.do("tell", "Lake", "lock", "history")
        add(3)
        story.freeze()

        expect(story, ["0"], "logged", "events", "turn 1")
        expect(story, ["1"], "logged", "events", "turn 2")
        story.create(READERS.format(n=1))
        story.queries.append("SELECT count(*) AS n FROM shares1.dead")
        # These need the records as they came.
        story.do("execute", f"CREATE TABLE wider (id integer, at timestamptz, extra integer, small text) WITH (topic = 'events', archive = true, {LATER}, {TIMED})")
        story.do("query", "TABLE wider")
        story.do("execute", "DROP TABLE wider; REPLAY totals")
        add(4)
        story.ask()

        story.do("tell", "Lake", "lock")
        archived(False)
        story.do("becomes", "SELECT sum(borrowed_files) AS n FROM dataprism.archives", ['{"n":0}'])
        story.do("restart", "kill", 1)
        story.do("execute", "UNDO AMENDMENT 1 OF events; BACKFILL events; ALTER TABLE lines ADD COLUMN extra integer")
        story.do("execute", "ALTER TABLE people ADD COLUMN age integer DEFAULT 7")
        story.ask()
        player.kill()


# MARK: Iceberg

STOCK = "id integer PRIMARY KEY, shelf text, price numeric(8,2), at timestamptz, sizes integer[]"
SALES = "id bigint, shop text, day date"
OFTEN = "connection = 'lake', interval = '50 milliseconds'"


def iceberg(story: Story) -> None:
    """Sources follow the tables that sinks write. One source has unread snapshots, and one sink is in the middle of a batch."""
    player, number = story.player, story.random.randrange
    copies: dict[str, str] = {}

    def change(turn: int) -> None:
        keys = story.random.sample(range(5, 30), 12) + list(range(0 if turn else 5))
        story.push("stock", [{"id": key, "shelf": f"shelf {number(4)}", "price": number(9000) / 100, "at": f"2024-03-01 0{turn}:00Z", "sizes": [turn, key]}
                             for key in keys[3:]] + [{"id": key, "_deleted": True} for key in keys[:3]])
        story.push("sales", [{"id": 10 * turn + n, "shop": f"shop {number(4)}", "day": f"2024-03-0{turn + 1}"} for n in range(10)])

    def follow(name: str, table: str) -> None:
        story.do("execute", f"CREATE SOURCE {name} ({STOCK if table == 'stock' else SALES}) WITH ({OFTEN}, path = 's3://b/{table}', partitions = 1)")
        copies[name] = "stock" if table == "stock" else "sold"

    def arrived(*names: str) -> None:
        for name in names or copies:
            story.do("becomes", f"TABLE {name}", player.rows(f"TABLE {copies[name]}"))

    with player.beside(["Lake"]):
        lake = player.sides["Lake"]
        story.open(f"""
CREATE TABLE stock ({STOCK}) WITH (partitions = 2);
CREATE TABLE sales ({SALES}) WITH (partitions = 2);
CREATE MATERIALIZED VIEW sold AS SELECT * FROM sales;
CREATE CONNECTION lake WITH (connector = 'iceberg', endpoint = 'http://{STORED_HOST}:{Lake.stored_port}', access_key_id = 'id',
    secret_access_key = 'env:DATAPRISM_SECRET_LAKE');
CREATE SINK stock_out FROM stock WITH ({OFTEN}, path = 's3://b/stock', snapshots_kept = 100, partition_by = 'bucket(2, id)');
CREATE SINK sales_out FROM sales WITH ({OFTEN}, path = 's3://b/sales', snapshots_kept = 100, partition_by = 'day');
""")
        change(0)
        wait_for(lambda: " ".join(table for table in ("stock", "sales") if f"{table}/metadata/version-hint.text" not in lake.bucket.objects))
        for name, table in {"stock_in": "stock", "stock_behind": "stock", "sales_in": "sales"}.items():
            follow(name, table)
        # No turn changes these rows. A source that copied them again would give them other offsets.
        story.queries += [f"SELECT id, _offset FROM {name} WHERE id < 5" for name in ("stock_in", "stock_behind")]
        arrived()
        change(1)
        arrived()
        story.trim()
        story.do("execute", "ALTER SOURCE stock_behind PAUSE")
        change(2)
        arrived("stock_in", "sales_in")
        lake.lock("sales/metadata")
        change(3)
        arrived("stock_in")
        wait_for(lambda: "" if lake.refused else "the sink has begun no batch")
        story.freeze(lake.lock)
        metadata = "".join(path.read_text() for path in story.kept.rglob("*.metadata.json"))
        need("partitions and identifier fields", all(word in metadata for word in ("bucket[2]", "identity", "identifier-field-ids")))

        story.do("execute", "ALTER SOURCE stock_behind RESUME")
        arrived()
        change(4)
        arrived()
        story.do("restart", "kill", 1)
        change(5)
        follow("stock_anew", "stock")
        follow("sales_anew", "sales")
        arrived()
        story.ask()
        player.kill()


# MARK: Recorded answers

def recorded(story: Story) -> None:
    """Some answers are in a snapshot, and some behind it. One is an error, and some rows still wait for theirs."""
    player = story.player

    def order(numbers: range) -> None:
        story.push("orders", [{"id": n, "n": n % 20, "unit": "m²" if n % 2 else "a b"} for n in numbers])

    def waiting(count: int) -> None:
        story.do("becomes", "SELECT count(*) AS n FROM sized.waiting", [f'{{"n":{count}}}'])

    with player.beside(["Service"]):
        story.open(f"""
CREATE TABLE orders (id integer PRIMARY KEY, n integer, unit text) WITH (partitions = 2);
CREATE CONNECTION sizes WITH (connector = 'api', base_url = 'http://{STORED_HOST}:{Service.stored_port}');
CREATE FUNCTION size(n integer, unit text) RETURNS jsonb RECORDED WITH (connection = 'sizes', url = '/{{n}}?unit={{unit}}', result = 'size', daily_calls = 1000);
CREATE MATERIALIZED VIEW sized AS SELECT id, size(n, unit) FROM orders;
CREATE MATERIALIZED VIEW not_large AS SELECT id FROM orders o WHERE NOT EXISTS (SELECT FROM sized s WHERE s.id = o.id AND (size->>'value')::integer > 260);
""")
        story.do("write", "Service", list(range(16)))
        order(range(8))
        waiting(0)
        story.do("snapshot")
        order(range(8, 14))
        waiting(0)
        order(range(16, 18))
        waiting(2)
        # The rows that wait are held back.
        expect(story, [], "query", "SELECT id FROM not_large WHERE id >= 16")
        story.do("snapshot")
        story.queries = ["TABLE orders"]
        story.freeze(lambda: story.do("write", "Service", list(range(16, 20))))

        story.queries += ["TABLE sized", "TABLE not_large", "SELECT count(*) AS n FROM sized.dead", "SELECT n, unit, result, error IS NULL AS is_fine, version FROM size"]
        waiting(0)
        story.ask()
        order(range(20, 34))
        story.do("execute", "REPLAY sized")
        story.create("CREATE MATERIALIZED VIEW total AS SELECT unit, sum((size(n, unit)->>'value')::integer) AS total FROM orders GROUP BY unit;")
        story.ask()
        expect(story, ["16 a b", "17 m²"], "tell", "Service", "asked")
        story.do("restart", "kill", 1)
        story.do("change", "DELETE FROM size WHERE n = 3")
        order(range(18, 19))
        waiting(0)
        story.ask()
        expect(story, ["16 a b", "17 m²", "18 a b", "3 m²"], "tell", "Service", "asked")
        player.kill()


# MARK: A project

PROJECT = {
    "project.yaml": "name: shop\nvariables:\n  large: 50\nseeds:\n  regions:\n    zip: text\n",
    "seeds/regions.csv": "country,region,zip\nNL,west,0100\nDE,central,0200\n",
    "sql/reports.sql": """
CREATE MATERIALIZED VIEW revenue AS SELECT region, zip, sum(net(amount)) AS total FROM orders JOIN regions USING (country) GROUP BY region, zip;
CREATE MATERIALIZED VIEW large AS SELECT id, state FROM orders WHERE amount > ${large};
CREATE INDEX by_total ON revenue (total);
COMMENT ON MATERIALIZED VIEW revenue IS 'by region';
CREATE SINK files FROM revenue WITH (connector = 'file', path = 'sinks', interval = '50 milliseconds');
GATE revenue UNCHANGED WHERE region = 'west';
""",
    "sql/tables.sql": """
CREATE TYPE state AS ENUM ('open', 'paid');
CREATE TABLE orders (id integer PRIMARY KEY, country text, amount integer, state state DEFAULT 'open') WITH (partitions = 2);
CREATE FUNCTION net(amount integer) RETURNS integer RETURN amount - 1;
CREATE EXPECTATION positive ON orders CHECK (amount > 5);
""",
    "sql/more.sql": "CREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM orders;\n",
    "grants.sql": """
CREATE ROLE analyst;
GRANT SELECT ON revenue, large TO analyst;
GRANT SELECT (id, country) ON orders TO analyst;
CREATE POLICY dutch ON orders TO analyst USING (country = 'NL');
ALTER TABLE orders ENABLE ROW LEVEL SECURITY;
"""}


def project(story: Story) -> None:
    """Its second release keeps the old version. Two releases of other files are staged beside it."""
    def apply(code: int, *flags: str) -> None:
        expect(story, [f"exit code: {code}"], "apply", "--keep", "36500 days", *flags)

    def sell(*names: str) -> None:
        story.push("orders", [{"id": 3 * len(story.pushes) + n, "country": story.random.choice(["NL", "DE", "SE"]), "amount": story.random.randrange(100)}
                              for n in range(9)])
        story.ask()
        for name in names:
            story.do("query", f"TABLE {name}")
        for query in ("TABLE revenue", "TABLE large", "SELECT id, country FROM orders", "TABLE orders", "TABLE regions"):
            story.do("as_user", basic("ada"), query)
        story.do("delivered", "files", "TABLE revenue", ["region", "zip"])

    story.open("CREATE TABLE notes (note text);")
    for name, text in PROJECT.items():
        story.do("edit", name, text)
    apply(0)
    create_users(story, "CREATE USER ada PASSWORD 'a long password' IN ROLE analyst")
    story.queries = ["TABLE orders", "TABLE regions", "TABLE revenue", "TABLE large", "TABLE positive", "SELECT number, state, source, changes FROM dataprism.releases",
                     "SELECT name, kind, comment FROM dataprism.relations WHERE schema = 'public'", "SELECT privilege FROM dataprism.grants WHERE role = 'analyst'"]
    sell()
    story.do("snapshot")
    story.do("edit", "seeds/regions.csv", PROJECT["seeds/regions.csv"] + "SE,north,0300\n")
    apply(0)
    for name in ("first", "second"):
        story.do("execute", f"STAGE RELEASE 'CREATE MATERIALIZED VIEW {name} AS SELECT count(*) AS n FROM notes' WITH (file = '{name}.sql', keep = '36500 days')")
    sell()
    story.freeze()

    releases = story.player.rows("SELECT number, state FROM dataprism.releases")
    apply(0)
    expect(story, releases, "query", "SELECT number, state FROM dataprism.releases")
    sell("counted", "previous.revenue")
    story.do("execute", "SWITCH RELEASE 5; SWITCH RELEASE 4")
    # The project is still known: no other one may take its relations, and what it no longer has is dropped.
    story.do("edit", "project.yaml", PROJECT["project.yaml"].replace("shop", "other"))
    apply(1)
    story.do("edit", "project.yaml", PROJECT["project.yaml"])
    story.do("edit", "sql/more.sql", "")
    story.do("restart", "kill", 1)
    apply(0, "--var", "large=20", "--accept", "show:large")
    sell("first", "second", "previous.large")


# MARK: Policies, and rights on columns

RIGHTS = """
CREATE TABLE orders{n} (id integer PRIMARY KEY, tenant text, amount integer, note text) WITH (partitions = 2);
CREATE MATERIALIZED VIEW totals{n} AS SELECT tenant, sum(amount) AS total FROM orders{n} GROUP BY tenant;
CREATE TABLE staff{n} (id integer PRIMARY KEY, name text, pay integer) WITH (partitions = 1);
INSERT INTO orders{n} VALUES (1, 'ada', 10, 'a'), (2, 'bob', 20, 'b'), (3, 'ada', 30, 'c'), (4, 'cy', 5, 'open');
INSERT INTO staff{n} VALUES (1, 'Ada', 100);
GRANT SELECT ON orders{n}, totals{n} TO PUBLIC;
GRANT INSERT, UPDATE ON orders{n} TO ada, bob;
CREATE POLICY own ON orders{n} FOR SELECT USING (tenant = current_user);
CREATE POLICY open ON orders{n} FOR SELECT TO team USING (note = 'open');
CREATE POLICY small ON orders{n} AS RESTRICTIVE FOR SELECT TO ada USING (amount < 30);
CREATE POLICY change ON orders{n} FOR UPDATE TO bob USING (true);
CREATE POLICY gone ON orders{n} USING (true);
DROP POLICY gone ON orders{n};
ALTER TABLE orders{n} ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON totals{n} USING (tenant = current_user);
GRANT SELECT (id, name) ON staff{n} TO team;
GRANT UPDATE (name) ON staff{n} TO bob;
GRANT SELECT ON staff{n} TO bob WITH GRANT OPTION;
ALTER TABLE orders{n} RENAME COLUMN amount TO price;
ALTER TABLE staff{n} RENAME COLUMN name TO called;
"""


def policies(story: Story) -> None:
    """All is there twice: in a folded state, and in records behind it."""
    def make(n: int) -> None:
        for statement in RIGHTS.format(n=n).strip().splitlines():
            story.do("change" if statement.startswith("INSERT") else "execute", statement)
        story.do("as_user", basic("bob"), f"GRANT SELECT ON staff{n} TO cy")

    def read(n: int) -> None:
        for user in ("ada", "bob", "cy"):
            for query in (f"TABLE orders{n}", f"TABLE totals{n}", f"TABLE staff{n}", f"SELECT id, called FROM staff{n}"):
                story.do("as_user", basic(user), query)

    story.open("CREATE TABLE notes (note text);")
    create_users(story, "CREATE ROLE team; CREATE USER ada PASSWORD 'a long password' IN ROLE team")
    story.do("execute", "CREATE USER bob PASSWORD 'a long password'; CREATE USER cy PASSWORD 'a long password'")
    story.queries = ["SELECT tablename, policyname, permissive, roles, cmd, qual FROM pg_policies WHERE schemaname = 'public'",
                     "SELECT role, privilege FROM dataprism.grants WHERE role IN ('ada', 'bob', 'cy', 'team') AND privilege !~ 'previous'"]
    make(1)
    fold(story, "notes")
    make(2)
    story.freeze()

    for n in (1, 2):
        read(n)
        for user, statement in [("ada", f"UPDATE orders{n} SET price = 0"), ("bob", f"UPDATE orders{n} SET price = price + 1"),
                                ("bob", f"INSERT INTO orders{n} VALUES (9, 'bob')"), ("bob", f"UPDATE staff{n} SET pay = 0"),
                                ("bob", f"UPDATE staff{n} SET called = 'Lovelace'")]:
            story.do("as_user", basic(user), statement)
        story.do("refused", f"REVOKE SELECT ON staff{n} FROM bob")
        story.do("execute", f"REVOKE GRANT OPTION FOR SELECT ON staff{n} FROM bob CASCADE; ALTER TABLE totals{n} ENABLE ROW LEVEL SECURITY")
        story.do("execute", f"ALTER POLICY small ON orders{n} USING (price > 5); ALTER TABLE orders{n} ADD COLUMN more integer")
    story.do("restart", "kill", 1)
    read(1)
    read(2)
    story.ask()


# MARK: Enums and sequences

TYPES = """
CREATE TYPE level{n} AS ENUM ('low', 'middle', 'high');
CREATE SEQUENCE shared{n} START WITH 10 INCREMENT BY 5;
CREATE SEQUENCE owned{n} AS integer;
CREATE SEQUENCE restarted{n};
CREATE SEQUENCE unused{n} START WITH 77;
CREATE TABLE tasks{n} (id serial PRIMARY KEY, always bigint GENERATED ALWAYS AS IDENTITY, shared bigint DEFAULT nextval('shared{n}'), owned integer DEFAULT nextval('owned{n}'), is_new boolean, level level{n} DEFAULT 'low', past level{n}[]) WITH (partitions = 2);
ALTER SEQUENCE owned{n} OWNED BY tasks{n}.owned;
CREATE TABLE alarms{n} (id integer, level level{n}) WITH (partitions = 1);
CREATE MATERIALIZED VIEW worst{n} AS SELECT is_new, min(level) AS least, max(level) AS most FROM tasks{n} GROUP BY is_new;
CREATE MATERIALIZED VIEW first{n} AS SELECT id, level FROM alarms{n} ORDER BY level DESC, id LIMIT 3;
INSERT INTO tasks{n} (is_new, level, past) VALUES (false, 'high', '{{low,middle}}'), (false, DEFAULT, NULL), (false, 'middle', '{{}}');
ALTER TYPE level{n} ADD VALUE 'some' BEFORE 'middle';
ALTER TYPE level{n} RENAME VALUE 'middle' TO 'mid';
SELECT nextval('restarted{n}');
ALTER SEQUENCE restarted{n} RESTART WITH 100000;
"""


def types(story: Story) -> None:
    """All is there twice: in a folded state, and in records behind it. Numbers may have gaps, so only their order is compared."""
    drawn = {}

    def make(n: int) -> None:
        for statement in TYPES.format(n=n).strip().splitlines():
            story.do("change" if statement.startswith("INSERT") else "execute", statement)
        story.push(f"alarms{n}", [{"id": key, "level": level} for key, level in enumerate(["low", "high", "some", "mid", "fire", None])])
        drawn[n] = json.loads(story.player.post("/sql", f"SELECT max(nextval('shared{n}')) FROM generate_series(1, 3)"))["max"]
        story.queries += [f"SELECT * FROM tasks{n} WHERE NOT is_new", f"TABLE worst{n}", f"TABLE first{n}", f"SELECT reason, record FROM alarms{n}.dead",
                          f"SELECT enum_range(NULL::level{n}) AS labels", f"SELECT array_agg(level ORDER BY level) AS levels FROM alarms{n}"]

    def draw(n: int) -> None:
        story.do("change", f"INSERT INTO tasks{n} (is_new, level) VALUES (true, 'some'), (true, 'mid')")
        expect(story, ['{"fine":true}'], "query", f"""SELECT min(id) > 3 AND min(always) > 3 AND min(owned) > 3 AND min(shared) > {drawn[n]}
            AND max(shared) - 5 = ANY (array_agg(shared)) AND count(*) = ALL (ARRAY[count(DISTINCT always), count(DISTINCT shared), count(DISTINCT owned)]) AS fine
            FROM tasks{n} WHERE is_new""")
        story.do("query", f"SELECT count(*) AS n FROM tasks{n}")

    story.open("CREATE TABLE notes (note text);")
    story.queries = ["SELECT relname FROM pg_class WHERE relkind = 'S' AND relnamespace = 'public'::regnamespace"]
    make(1)
    fold(story, "notes")
    story.do("snapshot")
    make(2)
    story.freeze()

    for n in (1, 2):
        draw(n)
        story.do("query", f"SELECT nextval('unused{n}') AS first, nextval('restarted{n}') >= 100000 AS has_restarted, pg_get_serial_sequence('tasks{n}', 'owned') AS name")
        for statement in (f"INSERT INTO tasks{n} (always) VALUES (1)", f"INSERT INTO alarms{n} VALUES (9, 'middle')", f"DROP TYPE level{n}", f"DROP SEQUENCE shared{n}"):
            story.do("refused", statement)
        story.do("execute", f"ALTER TYPE level{n} ADD VALUE 'fire'")
    story.ask()
    story.do("restart", "kill", 1)
    for n in (1, 2):
        draw(n)
        # Its own sequences go with it.
        story.do("execute", f"DROP TABLE tasks{n} CASCADE")
    story.do("query", story.queries[0])


def long_names(story: Story) -> None:
    """The names that the release derives for constraints and indexes are too long to be typed."""
    table, value = "t" * 60, "v" * 60
    story.open("CREATE TABLE notes (note text);")
    story.create(f"CREATE TABLE {table} (id int PRIMARY KEY, {value} int UNIQUE CHECK ({value} > 0))")
    story.do("execute", f"CREATE INDEX ON {table} ({value}, id)")
    story.do("change", f"INSERT INTO {table} VALUES (1, 1)")
    story.queries = [f"TABLE {table}"]
    story.freeze()
    for wrong in (0, 1):
        story.do("refused", f"INSERT INTO {table} VALUES (2, {wrong})")
    story.ask()


NEWER_STORIES: dict[str, Callable[[Story], None]] = {
    "archive": archive, "iceberg": iceberg, "recorded": recorded, "project": project, "policies": policies, "types": types,
    "long_names": long_names}
