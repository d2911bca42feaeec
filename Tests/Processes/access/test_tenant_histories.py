"""Random policies, memberships, renames and writes, beside PostgreSQL. Each role reads and writes the same rows, and its subscriber has them."""

import json
import random
from collections import Counter
from contextlib import ExitStack
from types import SimpleNamespace

import psycopg
import pytest
from users import User

from testbed.events import Ended, Events
from testbed.real_postgres import real_postgres
from testbed.support import PATIENCE_SECONDS, seeds

ROLES = ("a", "b", "c")
TABLES = """
    CREATE TABLE docs (id int PRIMARY KEY, tenant text, level int);
    CREATE TABLE members (who text, team text, PRIMARY KEY (who, team));
    CREATE TABLE rules (top int);
    INSERT INTO rules VALUES (2);
    CREATE ROLE a; CREATE ROLE b; CREATE ROLE c;
    GRANT SELECT ON members, rules TO PUBLIC; GRANT SELECT, INSERT, UPDATE, DELETE ON docs TO PUBLIC;
    ALTER TABLE docs ENABLE ROW LEVEL SECURITY"""
CONDITIONS = (
    "true", "{tenant} = current_user", "{level} < {number}", "{level} IS NULL OR {tenant} = 'a'", "pg_has_role({role}, 'MEMBER')",
    "{tenant} = current_setting('app.tenant', true)",
    "{tenant} IN (SELECT {team} FROM {members} WHERE who = current_user)",
    "{tenant} NOT IN (SELECT {team} FROM {members} WHERE who = current_user)",
    "EXISTS (SELECT FROM {members} m WHERE m.{team} = docs.{tenant} AND who = current_user)",
    "EXISTS (SELECT FROM {members} m WHERE m.{team} > docs.{tenant} AND who = current_user)",
    "{level} = {number} OR {tenant} IN (SELECT {team} FROM {members} WHERE who = current_user)",
    "{level} <= (SELECT max(top) FROM rules)",
    "{level} < (SELECT count(*) FROM {members} m WHERE m.{team} = docs.{tenant})",
    "EXISTS (SELECT FROM {members} WHERE who = current_user)",
)
WRITES = (
    "INSERT INTO docs VALUES ({id}, {role}, {value})",
    "INSERT INTO docs VALUES ({id}, {role}, {value}) RETURNING id",
    "INSERT INTO docs VALUES ({id}, {role}, {value}) ON CONFLICT DO NOTHING",
    "INSERT INTO docs VALUES ({id}, {role}, {value}) ON CONFLICT (id) DO NOTHING",
    "INSERT INTO docs VALUES ({id}, {role}, {value}) ON CONFLICT (id) DO UPDATE SET {level} = excluded.{level}",
    "UPDATE docs SET {level} = {value}",
    "UPDATE docs SET {level} = ({level} + 1) % 4",
    "UPDATE docs SET {tenant} = {role} WHERE id = {id}",
    "UPDATE docs SET {level} = {value} WHERE {tenant} = {role} RETURNING id",
    "UPDATE docs SET {level} = (SELECT count(*) % 4 FROM docs) WHERE id > {id}",
    "UPDATE docs SET {level} = {value} FROM {members} m WHERE m.{team} = docs.{tenant} AND m.who = {role}",
    "DELETE FROM docs WHERE id = {id}",
    "DELETE FROM docs WHERE {level} = {number} RETURNING id",
    "DELETE FROM docs",
    "WITH gone AS (DELETE FROM docs WHERE id = {id} RETURNING id) SELECT count(*) FROM gone",
    "MERGE INTO docs USING (SELECT {id} AS k) s ON id = k WHEN MATCHED THEN UPDATE SET {level} = {value} WHEN NOT MATCHED THEN INSERT VALUES (k, {role}, 1)",
    "MERGE INTO docs USING (SELECT {id} AS k) s ON id = k WHEN MATCHED THEN DELETE",
)
QUERIES = (
    "id = {id}", "id IN ({id}, 3) OR {level} = {number}", "id BETWEEN 2 AND {id} AND {tenant} <> {role}",
    "true ORDER BY id DESC LIMIT {number}", "{level} IS NULL", "10 / ({level} - {number}) > 0",
)


def outcome(link, text):
    try:
        answer = link.execute(text)
    except psycopg.Error as error:
        return error.sqlstate
    return answer.rowcount, answer.description and sorted(answer.fetchall(), key=repr)


class History:
    def __init__(self, seed, admin, oracle, stack):
        self.random, self.admin, self.oracle, self.stack = random.Random(seed), admin, oracle, stack
        self.names = {"tenant": "tenant", "level": "level", "team": "team", "members": "members"}
        self.policies, self.serial, self.seen = [], 0, Counter()
        admin.sql(TABLES + "; ALTER ROLE a LOGIN; ALTER ROLE b LOGIN; ALTER ROLE c LOGIN")
        oracle.execute(TABLES)
        self.admin = admin = User.keeper(admin)
        admin.sql("CREATE USER pool PASSWORD 'secret' IN ROLE admin")
        port = json.loads(admin.request("GET", "/status")[2])["postgres"].rsplit(":", 1)[1]
        self.own = stack.enter_context(psycopg.connect(host="127.0.0.1", port=port, dbname="dataprism", user="pool", password="secret", autocommit=True))
        tokens = {role: admin.sql(f"CREATE TOKEN FOR {role}")[0]["token"] for role in ROLES}
        self.logins = {role: SimpleNamespace(host=admin.node.host, port=admin.node.port, token=tokens[role]) for role in ROLES}
        self.subscribers, self.away = {}, {}

    def fill(self, text):
        chance = self.random
        return text.format(id=chance.randrange(12), role=f"'{chance.choice(ROLES)}'", number=chance.randrange(4), value=chance.choice([0, 1, 2, 3, "NULL"]), **self.names)

    def both(self, text):
        print(text)
        wanted = outcome(self.oracle, text)
        assert outcome(self.own, text) == wanted, text
        self.seen[wanted if isinstance(wanted, str) else "done"] += 1

    def change_policy(self):
        chance = self.random
        if self.policies and chance.random() < len(self.policies) / 5:
            return self.both(f"DROP POLICY {self.policies.pop(chance.randrange(len(self.policies)))} ON docs")
        self.serial += 1
        self.policies.append(f"p{self.serial}")
        command = chance.choice(["ALL", "ALL", "ALL", "SELECT", "INSERT", "UPDATE", "DELETE"])
        using, check = (self.fill(chance.choice(CONDITIONS)) for _ in range(2))
        has_check = command == "INSERT" or command in ("ALL", "UPDATE") and chance.random() < 0.4
        self.both(f"CREATE POLICY p{self.serial} ON docs AS {chance.choice(['PERMISSIVE'] * 4 + ['RESTRICTIVE'])} FOR {command} TO {chance.choice(['PUBLIC', 'PUBLIC', 'a', 'b, c'])}"
                  + f" USING ({using})" * (command != "INSERT") + f" WITH CHECK ({check})" * has_check)

    def change_rights(self):
        self.both(self.fill(self.random.choice([
            "INSERT INTO {members} VALUES ({role}, '" + self.random.choice(ROLES) + "') ON CONFLICT DO NOTHING",
            "INSERT INTO {members} VALUES ({role}, '" + self.random.choice(ROLES) + "') ON CONFLICT DO NOTHING",
            "DELETE FROM {members} WHERE who = {role}", "INSERT INTO rules VALUES ({number})", "GRANT a TO b", "REVOKE a FROM b",
            "ALTER TABLE docs " + self.random.choice(["ENABLE"] * 3 + ["DISABLE"]) + " ROW LEVEL SECURITY",
            "CREATE INDEX IF NOT EXISTS by_tenant ON docs ({tenant}, id)", "DROP INDEX IF EXISTS by_tenant",
        ])))

    def rename(self):
        key = self.random.choice(list(self.names))
        self.serial += 1
        table, name = "docs" if key in ("tenant", "level") else self.names["members"], f"{key}{self.serial}"
        if self.random.random() < 0.3 and key == "level" and self.oracle.execute("SELECT FROM pg_policies WHERE qual ~ 'level' OR with_check ~ 'level'").rowcount:
            return self.both(f"ALTER TABLE docs DROP {self.names[key]}")
        self.both(f"ALTER TABLE {table} RENAME {self.names[key] * (key != 'members')} TO {name}")
        self.names[key] = name
        if table == "docs":
            self.subscribers, self.away = {}, {}

    def act(self):
        role = self.random.choice(ROLES)
        self.both(f"SET ROLE {role}")
        self.both(self.fill("SET app.tenant = {role}"))
        self.both(self.fill(self.random.choice(WRITES)))
        self.both(self.fill("SELECT * FROM docs WHERE " + self.random.choice(QUERIES)))
        self.both("RESET ROLE")

    def check(self):
        self.both("TABLE docs")
        # Subscribers have no such setting.
        self.oracle.execute("SET app.tenant = ''")
        for role in ROLES:
            self.oracle.execute(f"SET ROLE {role}")
            wanted = Counter(self.oracle.execute("TABLE docs").fetchall())
            self.oracle.execute("RESET ROLE")
            self.follow(role, wanted)

    def follow(self, role, wanted):
        if role not in self.subscribers:
            if self.random.random() < 0.7:
                return
            token, rows = self.away.pop(role, (None, None))
            self.seen["resumed"] += token is not None
            self.subscribers[role] = self.stack.enter_context(Events(self.logins[role], "docs", "reset=true", token=token, rows=rows, timeout=PATIENCE_SECONDS))
            self.subscribers[role].next()
        events = self.subscribers[role]
        try:
            while events.rows != wanted:
                print(role, "has", events.rows, "and waits for", wanted)
                assert {tuple(row) for diff, *row in events.next() if diff > 0} <= wanted.keys()
        except Ended as error:
            pytest.fail(f"the subscription of {role} has ended: {error}")
        if self.random.random() < 0.1:
            self.away[role] = events.token, events.rows
            self.subscribers.pop(role).__exit__()

    def run(self, steps):
        def load():
            self.both(self.fill("INSERT INTO docs VALUES ({id}, {role}, {value}) ON CONFLICT DO NOTHING"))

        for _ in range(steps):
            self.random.choices([self.act, load, self.change_policy, self.change_rights, self.rename], [10, 5, 4, 5, 0.6])[0]()
            self.check()


@pytest.mark.parametrize("seed", seeds(1))
def test_each_role_has_the_rows_that_postgres_gives_it(bare, seed):
    with real_postgres() as url, psycopg.connect(url, autocommit=True) as oracle, ExitStack() as stack:
        history = History(seed, bare.start(), oracle, stack)
        history.run(400)
    assert min(history.seen[kind] for kind in ("done", "42501", "resumed")) > 0, history.seen
