"""Random prepared queries under random policies, users and writes. They give PostgreSQL's rows, and those of the same query unprepared."""

import json
import random
import threading
from collections import Counter
from contextlib import ExitStack
from urllib.parse import quote

import psycopg
import pytest
from prepared import PASSWORD, close, counts, log_in
from users import User

from testbed.support import seeds, until

USERS = ("ada", "bob", "cy")
TABLES = """
    CREATE TABLE docs (id int PRIMARY KEY, team int, owner text, level int, price numeric, parent bigint);
    CREATE TABLE notes (doc int, place int, author text, stars int, PRIMARY KEY (doc, place));
    CREATE TABLE teams (id int PRIMARY KEY, name text);
    CREATE TABLE members (who text, team int, PRIMARY KEY (who, team));
    CREATE INDEX ON docs (team, level DESC); CREATE INDEX ON docs (parent); CREATE INDEX ON notes (stars, author);
    INSERT INTO docs SELECT i, nullif(i * 7 % 12, 11), (ARRAY['ada', 'bob', 'cy', NULL])[1 + i % 4], nullif(i * 5 % 9, 8),
        CASE WHEN i % 5 > 0 THEN i % 6 / 2.0 END, nullif(i * 13 % 700, 0) FROM generate_series(1, 700) i;
    INSERT INTO notes SELECT i / 3 * 2, i % 3, (ARRAY['ada', 'bob', 'cy', NULL])[1 + i / 2 % 4], nullif(i % 7, 6) FROM generate_series(1, 900) i;
    INSERT INTO teams SELECT i, 'team ' || i % 8 FROM generate_series(0, 9) i;
    INSERT INTO members VALUES ('ada', 1), ('ada', 2), ('bob', 2), ('bob', 5), ('bob', 10);
    CREATE {kind} cards AS SELECT d.id, d.team, d.owner, d.level, d.price, d.parent FROM docs d LEFT JOIN teams t ON t.id = d.team WHERE d.id % 9 <> 0;
    CREATE {kind} tallies AS SELECT team, level FROM docs WHERE id < 200"""
RIGHTS = "GRANT SELECT ON docs, notes, teams, members, cards, tallies TO PUBLIC; ALTER TABLE docs ENABLE ROW LEVEL SECURITY"
POLICIES = (
    "true", "owner = current_user", "team = current_setting('app.team')::int", "team = current_setting('app.other', true)::int OR level = 3",
    "team = (current_setting('app.claims', true)::jsonb ->> 'team')::int",
    "team IN (SELECT team FROM members WHERE who = current_user)",
    "team NOT IN (SELECT team FROM members WHERE who = current_user)",
    "owner = session_user OR EXISTS (SELECT FROM members m WHERE m.team = docs.team AND who = current_user)",
    "team = (SELECT max(team) FROM members WHERE who = current_user)",
    "pg_has_role('bob', 'MEMBER') OR level < 2", "now() > '2020-01-01' AND level > 1",
)
FILTERS = (
    "d.id = %(id)s", "d.id = %(id)s::bigint * %(far)s", "d.id IN (%(id)s, %(id)s + 1, 3)", "d.id = ANY (%(ids)s::int[])", "d.id > %(id)s", "d.id <= %(id)s",
    "d.id BETWEEN %(id)s AND %(id)s + 40", "d.team = %(team)s", "d.team = %(team)s", "d.team = %(maybe)s::int", "d.team IN (%(team)s, 3)", "d.level >= %(level)s",
    "d.level IS NULL", "d.owner = %(who)s", "d.owner = current_user", "d.team = current_setting('app.team')::int", "d.price = %(level)s / 2.0",
    "d.parent = %(id)s", "(d.level, d.id) < (%(level)s, %(id)s)", "(d.team, d.level) >= (%(team)s, %(level)s)",
    "(d.level < %(level)s OR d.level = %(level)s AND d.id > %(id)s)", "(d.team = %(team)s OR d.id = %(id)s)", "d.id %% 50 = %(team)s",
    "(%(maybe)s::int IS NULL OR d.team = %(maybe)s::int)", "(%(level)s > 4 OR d.id > %(id)s OR %(maybe)s::int < 3)", "%(maybe)s::int > 2",
    "EXISTS (SELECT FROM notes n WHERE n.doc = d.id AND n.stars > %(level)s)", "NOT EXISTS (SELECT FROM notes n WHERE n.doc = d.id AND n.author = d.owner)",
    "d.id IN (SELECT doc FROM notes WHERE stars = %(level)s AND author = %(who)s)", "d.level NOT IN (SELECT stars FROM notes WHERE doc = %(id)s)",
    "d.level > (SELECT count(*) FROM members WHERE who = %(who)s)",
)
# Each has the columns that it adds. With those of d, they make a row unique.
JOINS = (
    ("", ""), ("", ""), ("JOIN teams t ON t.id = d.team", "t.name"), ("LEFT JOIN teams t ON t.id = d.team AND t.id <> %(team)s", "t.name"),
    ("JOIN notes n ON n.doc = d.id", "n.place, n.stars"), ("LEFT JOIN notes n ON n.doc = d.id AND n.stars > d.level", "n.place"),
    ("LEFT JOIN docs p ON p.id = d.parent", "p.owner"), ("JOIN cards c ON c.parent = d.id JOIN teams t ON t.id = c.team", "c.id, t.name"),
    ("FULL JOIN teams t ON t.id = d.team", "t.id"), ("JOIN teams t ON nullif(t.id, 3) IS NOT DISTINCT FROM d.team", "t.id"),
    ("LEFT JOIN LATERAL (SELECT place FROM notes WHERE doc = d.id ORDER BY stars DESC, place LIMIT 2) n ON true", "n.place"),
    ("LEFT JOIN (SELECT team, count(*) AS n FROM tallies GROUP BY 1) s ON s.team = d.team", "s.n"),
    ("CROSS JOIN generate_series(1, d.level / 3) g", "g"),
)
ITEMS = (
    "d.owner", "d.level + %(level)s", "(SELECT count(*) FROM notes WHERE doc = d.id)", "(SELECT name FROM teams WHERE id = d.team)",
    "(SELECT string_agg(author, ',' ORDER BY place) FROM notes WHERE doc = d.id AND stars <> d.level)", "d.team IN (SELECT team FROM members)",
    "(SELECT max(id) FROM docs c WHERE c.parent = d.id)", "count(*) OVER (PARTITION BY d.team)",
)
ORDERS = ("d.id", "d.id DESC", "d.level DESC, d.id", "d.level, d.id DESC", "d.level DESC NULLS LAST, d.id", "d.team, d.level DESC, d.id", "d.parent DESC, d.id")
LIMITS = ("", "LIMIT 1", "LIMIT 7", "LIMIT 30 OFFSET 5", "LIMIT %(level)s", "LIMIT 4 OFFSET %(team)s")
WHOLE = (
    "SELECT * FROM notes WHERE (doc, place) > (%(id)s, %(level)s %% 3) ORDER BY doc, place LIMIT 5",
    "SELECT * FROM notes WHERE (doc, place) <= (%(id)s, %(level)s %% 3) ORDER BY doc DESC, place DESC LIMIT 5",
    "SELECT * FROM notes WHERE doc = %(id)s AND (doc, place) >= (%(id)s, 1) ORDER BY place",
    "SELECT doc, place FROM notes WHERE (stars, author, doc) > (%(level)s, %(who)s, %(id)s) ORDER BY stars, author, doc, place LIMIT 9",
    "SELECT doc, count(*) FROM notes WHERE doc >= %(id)s GROUP BY 1 ORDER BY 1 LIMIT 6",
    "SELECT id FROM docs WHERE team IN (%(team)s, 2, 7) AND owner <> %(who)s ORDER BY level DESC, id LIMIT 3",
    "SELECT doc, place FROM notes WHERE stars IN (%(level)s, 1) ORDER BY author DESC, doc, place LIMIT 4",
    "SELECT level FROM tallies WHERE team = %(team)s ORDER BY 1 LIMIT 12",
    "SELECT id FROM docs WHERE team = %(team)s UNION SELECT doc FROM notes WHERE doc < %(level)s * 9 ORDER BY 1",
    "SELECT level FROM docs WHERE team = %(team)s EXCEPT ALL SELECT stars FROM notes WHERE doc < %(id)s / 9 ORDER BY 1",
    "SELECT * FROM (SELECT id, level FROM docs WHERE team = %(team)s ORDER BY level DESC, id LIMIT 9) s WHERE level < %(level)s ORDER BY id",
    "WITH own AS (SELECT * FROM docs WHERE team = %(team)s) SELECT a.id, b.id FROM own a JOIN own b ON a.parent < b.id AND a.level = b.level ORDER BY 1, 2 LIMIT 20",
    "SELECT DISTINCT ON (team) team, id FROM docs WHERE team IN (%(team)s, 2) ORDER BY team, level DESC, id",
    "SELECT id, 10 / (level - %(level)s) FROM docs WHERE id = %(id)s",
    "SELECT (SELECT place FROM notes WHERE doc = %(id)s)",
)
WRITES = (
    "UPDATE docs SET level = %(level)s WHERE id BETWEEN %(id)s AND %(id)s + 9", "UPDATE docs SET team = %(maybe)s WHERE id %% 97 = %(team)s",
    "DELETE FROM docs WHERE id = %(id)s", "DELETE FROM notes WHERE doc BETWEEN %(id)s AND %(id)s + 4",
    "INSERT INTO docs VALUES (%(id)s + 700, %(team)s, %(who)s, %(level)s, 1.50, %(id)s) ON CONFLICT DO NOTHING",
    "INSERT INTO notes VALUES (%(id)s, 3, %(who)s, %(level)s) ON CONFLICT DO NOTHING",
    "INSERT INTO members VALUES (%(who)s, %(team)s) ON CONFLICT DO NOTHING", "DELETE FROM members WHERE who = %(who)s AND team <= %(level)s",
)


def outcome(link, text, values, *, prepare):
    cursor = link.cursor() if prepare else psycopg.ClientCursor(link)
    try:
        return cursor.execute(text, values, prepare=prepare).fetchall()
    except psycopg.Error as error:
        return error.sqlstate


class History:
    def __init__(self, seed, nodes, oracle, stack):
        self.random, self.nodes, self.oracle, self.policies, self.seen = random.Random(seed), nodes, oracle, [], Counter()
        nodes[0].sql(TABLES.format(kind="MATERIALIZED VIEW") + "; CREATE INDEX ON cards (team, level DESC); CREATE INDEX ON tallies (team, level)")
        oracle.execute(TABLES.format(kind="VIEW") + "".join(f"; CREATE ROLE {user} LOGIN" for user in USERS) + f"; {RIGHTS}")
        close(nodes, "; ".join(f"CREATE USER {user} PASSWORD '{PASSWORD}'" for user in USERS))
        nodes[0].sql(RIGHTS)
        self.writer = stack.enter_context(log_in(nodes[0], "boss"))
        self.links = {(user, node): stack.enter_context(until("a log-in", lambda node=node, user=user: self.log_in(node, user))) for user in (*USERS, "boss") for node in nodes}
        self.theirs = {user: stack.enter_context(psycopg.connect(oracle.info.dsn, user=user, autocommit=True)) for user in USERS} | {"boss": oracle}
        self.queries = [self.query() for _ in range(6)]

    @staticmethod
    def log_in(node, user):
        try:
            return log_in(node, user)
        except psycopg.OperationalError:
            return None

    def values(self):
        chance = self.random
        return {"id": chance.randrange(720), "team": chance.randrange(12), "level": chance.randrange(8), "who": chance.choice(USERS), "far": chance.choice([1, 1, 2**33]),
                "maybe": chance.choice([None, 2, 5]), "ids": [chance.randrange(700) for _ in range(chance.randrange(1, 5))]}

    def query(self):
        chance = self.random
        if chance.random() < 0.25:
            return chance.choice(WHOLE)
        join, added = chance.choice(JOINS)
        source = f"FROM {chance.choice(['docs', 'docs', 'cards'])} d {join} WHERE {' AND '.join(chance.sample(FILTERS, chance.choice([0, 1, 1, 2, 2]))) or 'true'}"
        if chance.random() < 0.2:
            return chance.choice([f"SELECT count(*), sum(d.price), min(d.id) {source}",
                                  f"SELECT d.level, count(DISTINCT d.team), max(d.id) {source} GROUP BY 1 HAVING count(*) > 1 ORDER BY 1 {chance.choice(LIMITS)}"])
        items = ", ".join(["d.id", *chance.sample(ITEMS, chance.randrange(3)), *[added] * bool(added)])
        return f"SELECT {items} {source} ORDER BY {chance.choice(ORDERS)}{f', {added}' * bool(added)} {chance.choice(LIMITS)}"

    def change(self, text, values=None):
        """Makes a change on both sides, and waits until each node shows it."""
        print(text, values)
        for link in (self.oracle, self.writer):
            psycopg.ClientCursor(link).execute(text, values)
        # A node reads the control log up to an epoch before it serves that, so the new name stands for new rights too.
        name = f"team {self.random.random()}"
        for link in (self.oracle, self.writer):
            link.execute(f"UPDATE teams SET name = '{name}' WHERE id = 0")
        for node in self.nodes:
            until("the change", lambda node=node: node.sql("SELECT name FROM teams WHERE id = 0") == [{"name": name}])

    def change_policy(self):
        chance = self.random
        if len(self.policies) > chance.randrange(1, 4):
            return self.change(f"DROP POLICY {self.policies.pop(0)} ON docs")
        self.policies.append(f"p{chance.randrange(10**9)}")
        self.change(f"CREATE POLICY {self.policies[-1]} ON docs AS {chance.choice(['PERMISSIVE'] * 5 + ['RESTRICTIVE'])} TO {chance.choice(['PUBLIC', 'PUBLIC', 'ada', 'bob, cy'])}"
                    f" USING ({chance.choice(POLICIES)})")

    def ask(self):
        chance = self.random
        text, user, node, values = chance.choice(self.queries), chance.choice([*USERS, "boss"]), chance.choice(self.nodes), self.values()
        team = chance.randrange(12)
        found = []
        for link, prepare in ((self.theirs[user], True), (self.links[user, node], True), (self.links[user, node], False)):
            link.execute("BEGIN")
            link.execute("SELECT set_config('app.team', %s, true), set_config('app.claims', %s, true)", [str(team), json.dumps({"team": team // 2})], prepare=prepare)
            found.append(outcome(link, text, values, prepare=prepare))
            link.execute("COMMIT")
        assert found[1] == found[0] and found[2] == found[0], (user, team, text, values)
        self.seen["error" if isinstance(found[0], str) else "rows" if found[0] else "none"] += 1

    def step(self):
        chance = self.random
        if chance.random() < 0.3:
            self.queries[chance.randrange(len(self.queries))] = self.query()
        if chance.random() < 0.1:
            self.change(chance.choice(WRITES), self.values())
        if chance.random() < 0.06 or not self.policies:
            self.change_policy()
        self.ask()


def search(seed, nodes, postgres, steps):
    with ExitStack() as stack:
        history = History(seed, nodes, stack.enter_context(psycopg.connect(postgres, autocommit=True)), stack)
        for _ in range(steps):
            history.step()
    spent = sum(map(counts, nodes), Counter())
    print(history.seen, spent)
    # Each step also calls set_config.
    assert history.seen["rows"] > steps / 4 and spent["small"] > 1.7 * steps
    return spent


@pytest.mark.seconds(20)
@pytest.mark.parametrize("seed", seeds(1))
def test_random_prepared_queries_on_one_node(bare, postgres, seed):
    assert search(seed, [bare.start()], postgres, 300)["trips"] == 0


@pytest.mark.seconds(20)
@pytest.mark.parametrize("seed", seeds(1))
def test_random_prepared_queries_on_three_nodes(cluster, postgres, seed):
    assert search(seed + 10**6, cluster.start(3), postgres, 100)["trips"] > 0


@pytest.mark.seconds(5)
def test_all_steps_read_one_epoch_while_rows_move(bare):
    bare.start().sql("""
        CREATE TABLE boxes (id int PRIMARY KEY, shelf int, size int); CREATE TABLE things (id int PRIMARY KEY, box int, weight int);
        CREATE INDEX ON boxes (shelf, size); CREATE MATERIALIZED VIEW loads AS SELECT id, box, weight FROM things; CREATE INDEX ON loads (box);
        INSERT INTO boxes SELECT i, i % 10, i FROM generate_series(1, 400) i; INSERT INTO things SELECT i, i, i FROM generate_series(1, 400) i""")
    close([bare], "SELECT 1")

    def write():
        with log_in(bare, "boss") as link:
            for turn in range(60):
                link.execute(f"UPDATE boxes SET size = (size * 7 + {turn}) % 1000 WHERE shelf = 3; UPDATE things SET weight = size FROM boxes WHERE box = boxes.id AND shelf = 3")

    with log_in(bare, "boss") as link:
        writer = threading.Thread(target=write)
        writer.start()
        while True:
            rows = link.execute("SELECT size, weight FROM boxes b JOIN loads ON box = b.id WHERE shelf = %s ORDER BY size LIMIT 12", [3], prepare=True).fetchall()
            assert len(rows) == 12 and all(size == weight for size, weight in rows)
            if not writer.is_alive():
                break
    assert counts(bare)["small"] > 0


@pytest.mark.seconds(2)
def test_arguments_over_http_mean_what_quoted_texts_do(bare):
    bare.start().sql("""
        CREATE TABLE things (id int PRIMARY KEY, name varchar(4), price numeric(4,1), made timestamptz, tags text[]);
        INSERT INTO things VALUES (1, 'one', 1.5, '2024-01-02 03:00Z', '{a}'), (2, 'two', 2.0, '2024-02-01 00:00Z', '{a,b}')""")
    close([bare], "SELECT 1")
    admin = User.bearing(bare, bare.token)
    for text, arguments in (
        ("SELECT * FROM things WHERE id >= $1 ORDER BY id LIMIT $2", ["1", "1"]), ("SELECT * FROM things WHERE id >= $1 ORDER BY id LIMIT $2", ["1", "-1"]),
        ("SELECT id FROM things WHERE id > $1", ["one"]), ("SELECT id FROM things WHERE id > $1", [" 1 "]), ("SELECT id FROM things WHERE name = $1", ["one and more"]),
        ("SELECT id FROM things WHERE price = $1", ["1.54"]), ("SELECT id FROM things WHERE made < $1", ["2024-01-31"]), ("SELECT id FROM things WHERE made < $1", ["today"]),
        ("SELECT $1 AS a, $1::int AS b", ["07"]), ("SELECT $1::numeric(3,1) AS a, $2::varchar(2) AS b", ["1.26", "long"]), ("SELECT date $1 AS day", ["2024-01-02"]),
        ("SELECT id FROM things WHERE tags @> $1 AND id = ANY ($2)", ["{b}", "{1,2}"]), ("SELECT id FROM things WHERE id > $1; SELECT 2 AS id", ["1"]),
        ("SELECT id FROM things WHERE made < now() AND id > $1", ["1"]), ("SELECT current_user AS who, $1 AS said", ["hello"]),
    ):
        quoted = text
        for number, argument in enumerate(arguments, 1):
            quoted = quoted.replace(f"${number}", f"'{argument}'")
        wanted = admin.request("POST", "/sql", quoted.encode())
        for _ in range(2):
            status, _, body = admin.request("POST", "/sql?" + "&".join(f"arg={quote(argument)}" for argument in arguments), text.encode())
            assert status == wanted[0] and (body == wanted[2] if status == 200 else json.loads(body)["code"] == json.loads(wanted[2])["code"]), (text, arguments)
    assert counts(bare)["small"] >= 14
