"""Users, roles and rights: nothing is open by accident, and a right that was revoked is gone everywhere."""

import base64
import contextlib
import hashlib
import hmac
import json
import re
import signal
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from users import User

from testbed.node import ROOT, Refused, binary, log_of
from testbed.support import until

pytestmark = pytest.mark.seconds(10)
SHOP = """
CREATE TABLE staff (id int PRIMARY KEY, team text, salary text);
CREATE TABLE clicks (id int);
CREATE MATERIALIZED VIEW teams AS SELECT team, count(*) AS n FROM staff GROUP BY team;
CREATE VIEW sales AS SELECT id, team FROM staff WHERE team = 'sales';
INSERT INTO staff VALUES (1, 'sales', '10'), (2, 'board', 'a million');
TABLE teams
"""
ROLES = ["nobody", "reader", "writer", "deployer", "operator", "monitor", "admin"]


@pytest.fixture
def admin(bare):
    bare.start().sql(SHOP)
    bare.sql("CREATE USER ada PASSWORD 'lovelace'; CREATE USER bob")
    return User.keeper(bare)


@pytest.fixture
def users(admin):
    """A user for each ready-made role, and one with none."""
    for role in ROLES:
        admin.sql(f"CREATE USER a_{role}" + ("" if role == "nobody" else f" IN ROLE {role}"))
    return {role: admin.token(f"FOR a_{role}") for role in ROLES}


def test_the_first_user_closes_the_node_and_its_file_gets_back_in(bare):
    bare.start().sql("CREATE ROLE analysts; CREATE TABLE t (a int)")
    assert User.bearing(bare, "anything").sql("SELECT 1 AS a") == [{"a": 1}]
    assert not Path(bare.data, "admin.token").exists()
    assert "admin.token" in json.dumps(bare.sql("CREATE USER ada PASSWORD 'é' IN ROLE analysts"))
    for _ in range(2):
        status, headers, _ = bare.request("POST", "/topics/t/records", b'{"a":1}')
        assert (status, "realm" in headers["www-authenticate"]) == (401, True)
        # The same letter, written in two parts.
        assert User.named(bare, "ada", "e\u0301").sql("SHOW ACCESS")[0]["roles"] == "ada, analysts"
        assert bare.stop() == 0
        bare.start()
    file = Path(bare.data, "admin.token")
    assert file.stat().st_mode & 0o777 == 0o600
    former = User.keeper(bare)
    file.unlink()
    former.refusal("SELECT 1", 401)
    User.keeper(bare).sql("DROP USER ada")
    assert bare.sql("TABLE t") == []


def test_every_route_has_a_rule(admin, users):
    allowed = {"a log-in": set(ROLES), "the role monitor": {"monitor", "operator", "admin"},
               "the role operator": {"operator", "admin"}, "the role admin": {"admin"}}
    of_relations = {"/admin/v1/describe": {"deployer", "admin"},
                    "/views/{view}": {"reader", "admin"}, "/views/{view}/changes": {"reader", "admin"},
                    "/topics/{topic}/records": {"writer", "admin"}, "/admin/v1/views/{view}/replay": {"admin"}}
    paths = json.loads(admin.request("GET", "/openapi.json")[2])["paths"]
    assert len(paths) > 25
    for template, methods in paths.items():
        path = re.sub(r"\{\w+}", "999", template.replace("{view}", "teams").replace("/topics/{topic}/r", "/topics/clicks/r"))
        for method, operation in methods.items():
            def status(user, method=method, path=path):
                # Changes have no end.
                return user.request("HEAD" if path.endswith("/changes") else method.upper(), path, b"SELECT 1" if method == "post" else None)[0]

            # Its log-in is the first message of a WebSocket.
            if template == "/live":
                assert status(User(admin.node, None)) == 400
                continue
            if template in ("/healthz", "/readyz"):
                assert status(User(admin.node, None)) == status(User.bearing(admin.node, "wrong")) == 200
                continue
            assert status(User(admin.node, None)) == status(User.bearing(admin.node, "dp_wrong")) == 401, path
            if method == "get":
                assert admin.node.request("HEAD", path)[0] == 401, path
            found = {role: status(user) for role, user in users.items()}
            assert not {401, 500} & set(found.values()), (path, found)
            assert {role for role in ROLES if found[role] != 403} == of_relations.get(template, allowed[operation["x-needs"]]), path
    assert (admin.node.request("GET", "/other")[0], admin.request("GET", "/other")[0]) == (401, 404)


# Each kind of statement, with the ready-made roles that may run it beside admin. {n} is a name that nothing has yet.
EVERYBODY = " ".join(ROLES)
STATEMENTS = {
    "PLAN RELEASE 'CREATE TABLE {n} (a int)'": "deployer", "APPLY RELEASE 'CREATE TABLE {n} (a int)' WITH (gate = false)": "deployer",
    "STAGE RELEASE 'CREATE TABLE {n} (a int)'; DISCARD RELEASE": "deployer", "SHOW RELEASES": EVERYBODY, "GATE teams UNCHANGED": EVERYBODY,
    **dict.fromkeys([f"{verb} RELEASE 999" for verb in ("DIFF", "SWITCH", "ROLLBACK", "DISCARD", "FINISH")], EVERYBODY),
    "CREATE EXPECTATION {n} AS SELECT 1 AS a": "deployer", "CREATE EXPECTATION {n} ON clicks CHECK (id > 0)": "",
    "CREATE ALERT {n} AS SELECT 1 WHERE false": "deployer", "CREATE ALERT {n} AS TABLE teams": "",
    "CREATE FUNCTION {n}() RETURNS int RETURN 1": "deployer", "CREATE OR REPLACE FUNCTION own() RETURNS text RETURN '{n}'": "",
    "CREATE FUNCTION {n}() RETURNS bigint RETURN (SELECT count(*) FROM staff)": "", "ALTER FUNCTION own OWNER TO admin": "",
    "COMMENT ON FUNCTION own IS '{n}'": "", "DROP FUNCTION IF EXISTS nothing": EVERYBODY,
    "DROP TOPIC IF EXISTS nothing": "", "DROP UNREAD TOPICS": "", "ADOPT TOPIC orders": "",
    "CREATE EXTENSION vector": EVERYBODY, "WAIT FOR ANSWERS OF teams": "reader writer operator",
    "DROP EXPECTATION IF EXISTS nothing": EVERYBODY, "DROP ALERT IF EXISTS nothing": EVERYBODY,
    "CREATE OR REPLACE MATERIALIZED VIEW {n} AS SELECT 1 AS a": "deployer",
    "SELECT 1": EVERYBODY, "TABLE teams": "reader", "SELECT n FROM teams WHERE team = 'sales'": "reader", "TABLE sales": "reader",
    "TABLE staff.dead": "", "TABLE teams.dead": "reader", "WITH t AS (TABLE staff) SELECT (SELECT count(*) FROM t)": "reader",
    "EXPLAIN TABLE teams": "reader", "EXPLAIN ANALYZE TABLE teams": "reader", "EXPLAIN CREATE VIEW {n} AS TABLE staff": "reader",
    "PREPARE p AS TABLE teams; EXECUTE p": "reader", "BEGIN; TABLE teams; COMMIT": "reader", "SUBSCRIBE TO teams": "reader",
    "INSERT INTO clicks VALUES (1)": "writer", "BEGIN; INSERT INTO staff VALUES (9); COMMIT": "writer",
    "INSERT INTO clicks SELECT id FROM staff": "", "UPDATE staff SET id = id": "", "DELETE FROM staff WHERE id < 0": "",
    "BEGIN; TRUNCATE staff; ROLLBACK": "writer", "SELECT * FROM staff FOR UPDATE": "", "CREATE TABLE {n} AS SELECT 1": "deployer",
    "CREATE TABLE {n} AS TABLE staff": "", "LISTEN teams": "reader", "CREATE SEQUENCE {n}": "deployer",
    "ALTER SEQUENCE IF EXISTS nothing RESTART": EVERYBODY, "DROP SEQUENCE IF EXISTS nothing": EVERYBODY,
    "CREATE TEMP TABLE t (a int); INSERT INTO t VALUES (1); DELETE FROM t; ALTER TABLE t ADD b int; TABLE t": EVERYBODY,
    "CREATE TEMP VIEW v AS TABLE staff; TABLE v": "reader", "WITH i AS (INSERT INTO clicks VALUES (1)) SELECT 1": "writer",
    "MERGE INTO staff USING clicks ON false WHEN MATCHED THEN DELETE": "",
    "SHOW TABLES; SET statement_timeout = 9000; RESET ALL; DEALLOCATE ALL": EVERYBODY, "SHOW staff": "reader writer operator",
    "CREATE TABLE {n} (a int)": "deployer", "CREATE SOURCE {n} (a int)": "deployer", "CREATE VIEW {n} AS SELECT 1": "deployer",
    "CREATE MATERIALIZED VIEW {n} AS TABLE clicks": "", "CREATE SINK {n} FROM teams WITH (connector = 'blackhole')": "",
    "CREATE SINK {n} FROM clicks.dead WITH (connector = 'blackhole')": "", "BEGIN; CREATE TABLE {n} (a int); COMMIT": "deployer",
    "ALTER MATERIALIZED VIEW teams SET (memory = '1GB')": "", "ALTER MATERIALIZED VIEW teams RESUME": "operator",
    "ALTER MATERIALIZED VIEW teams SET (freshness = '1 hour')": "", "EXPLAIN WHY teams": "reader writer operator",
    "EXPLAIN STOP clicks": "operator", "TRACE teams": "reader", "SHOW STATISTICS FOR teams": "reader", "REPLAN teams": "operator",
    "CORRECT teams KEEP ROWS": "",
    "ALTER TABLE clicks SET (dead_letters = 'forever')": "", "ALTER TABLE clicks OWNER TO admin": "",
    "CREATE INDEX {n} ON teams (n)": "", "CREATE UNIQUE INDEX {n} ON teams (team)": "", "DROP INDEX IF EXISTS nothing": EVERYBODY,
    "ALTER INDEX IF EXISTS nothing RENAME TO {n}": EVERYBODY,
    "CREATE SCHEMA {n}": "deployer", "ALTER SCHEMA public OWNER TO admin": "", "DROP SCHEMA IF EXISTS nothing": EVERYBODY,
    "COMMENT ON TABLE clicks IS 'all'": "", "ALTER TABLE clicks ADD CHECK (id > 0)": "", "SHOW CREATE teams": "operator",
    "REPLAY teams": "", "BACKFILL clicks": "", "RETRY DEAD LETTERS OF clicks": "", "DISMISS DEAD LETTERS OF clicks": "",
    "CORRECT DEAD LETTERS OF clicks SET record = ''": "", "UNDO AMENDMENT 1 OF nothing": EVERYBODY,
    "VERIFY ": "", "ERASE FROM staff WHERE false": "",
    "VACUUM ": EVERYBODY, "ANALYZE ": EVERYBODY, "ANALYSE ": EVERYBODY, "CHECKPOINT": EVERYBODY,
    "REFRESH MATERIALIZED VIEW teams": "reader", "BEGIN; LOCK staff; COMMIT": "writer", "LOCK staff IN ACCESS SHARE MODE": "reader",
    "SET CONSTRAINTS ALL DEFERRED": EVERYBODY, "TABLE dataprism.views": EVERYBODY, "TABLE dataprism.nodes": "operator",
    "CREATE CONNECTION {n} WITH (connector = 'kafka', brokers = '127.0.0.1:1')": "", "SHOW CONNECTIONS": EVERYBODY,
    "CREATE OR REPLACE CONNECTION bus WITH (connector = 'kafka', brokers = '127.0.0.1:1', client_id = '{n}')": "",
    "ALTER CONNECTION bus SET (client_id = '{n}')": "", "GRANT USAGE ON CONNECTION bus TO bob": "",
    "CREATE SINK {n} FROM teams WITH (connection = 'bus', topic = 't')": "", "DROP CONNECTION IF EXISTS nothing": EVERYBODY,
    "CHECK CONNECTOR out": "operator", "CHECK CONNECTOR WITH (connector = 'file', path = '/nowhere')": "",
    "CREATE SOURCE {n} WITH (connector = 'file', path = '/nowhere')": "",
    "CREATE SINKS FOR 'teams' WITH (connection = 'shop', table = '*')": "",
    "CREATE SOURCES FOR '*' WITH (connection = 'shop')": "", "VERIFY out": "", "VERIFY teams WITH REPAIR": "",
    "ALTER SOURCE clicks PAUSE": "operator", "ALTER SOURCE clicks RESET": "", "SHOW OFFSETS FROM clicks": "operator",
    "ALTER SOURCE clicks DECLINE COLUMN card": "", "ALTER SOURCE clicks FOLLOW COLUMN card": "",
    "ALTER SINK out PAUSE": "operator", "ALTER SINK out RESUME": "operator", "ALTER SINK out SKIP": "operator",
    "ALTER SINK out SET FROM teams": "", "ALTER SINK out RESYNC": "", "ALTER SINK out RENAME TO gone": "", "DROP SINK gone": "",
    "DROP VIEW sales": "", "DROP SOURCE clicks CASCADE": "", "BEGIN; DROP TABLE staff CASCADE; ROLLBACK": "",
    "CREATE TYPE {n} AS ENUM ()": "deployer", "SELECT 'low'::level": EVERYBODY, "ALTER TYPE level ADD VALUE '{n}'": "",
    "DROP TYPE IF EXISTS nothing": EVERYBODY, "BEGIN; DROP TYPE level; ROLLBACK": "", "BEGIN; GRANT SELECT ON teams TO bob; ROLLBACK": "",
    "CREATE ROLE {n}": "", "ALTER USER bob PASSWORD 'x'": "", "ALTER ROLE bob SET (queries = 9)": "", "DROP ROLE IF EXISTS x": "",
    "ALTER ROLE bob SET jit = off": "", "ALTER ROLE CURRENT_USER SET jit = off": EVERYBODY, "ALTER DATABASE dataprism RESET ALL": "",
    "ALTER DEFAULT PRIVILEGES REVOKE ALL ON TABLES FROM bob": EVERYBODY, "ALTER DEFAULT PRIVILEGES FOR ROLE bob GRANT ALL ON TABLES TO ada": "",
    "GRANT SELECT ON teams TO bob": "", "REVOKE ALL ON teams FROM bob": "", "GRANT admin TO bob": "", "GRANT USAGE ON FILES TO bob": "",
    "GRANT CREATE ON SCHEMA public TO bob": "", "REASSIGN OWNED BY a_admin TO admin": "nobody writer monitor deployer",
    "CREATE POLICY {n} ON teams USING (n > 0)": "", "ALTER POLICY nothing ON teams USING (true)": "", "DROP POLICY IF EXISTS nothing ON teams": "",
    "ALTER MATERIALIZED VIEW teams DISABLE ROW LEVEL SECURITY": "",
    "SHOW CHANGES; TABLE dataprism.changes": EVERYBODY, "CREATE TOKEN": EVERYBODY, "CREATE TOKEN FOR bob": "", "DROP TOKEN 'none'": EVERYBODY,
    "CREATE IDENTITY PROVIDER {n} WITH (issuer = 'https://{n}.invalid', audience = 'a')": "", "DROP IDENTITY PROVIDER x": "",
    "ALTER IDENTITY PROVIDER store SET (secret = 'env:DATAPRISM_SECRET_OTHER')": "",
    "SHOW ACCESS; SHOW ROLES; SHOW USERS; SHOW GRANTS; SHOW TOKENS": EVERYBODY, "SHOW AUDIT": "", "SHOW PROVIDERS": "",
}


def test_every_statement_has_a_rule(admin, users, folder):
    admin.sql(f"CREATE SINK out FROM teams WITH (connector = 'file', path = '{folder}')")
    admin.sql("CREATE CONNECTION bus WITH (connector = 'kafka', brokers = '127.0.0.1:1')")
    admin.sql(f"CREATE CONNECTION shop WITH (connector = 'postgres', host = '127.0.0.1', port = {admin.node.port}, database = 'd', user = 'u')")
    admin.sql("CREATE FUNCTION own() RETURNS text RETURN ''; CREATE TYPE level AS ENUM ('low')")
    # Whoever adds a statement must add it above.
    sources = "".join(path.read_text() for path in Path(ROOT, "Sources").glob("**/*.swift"))
    forms = re.findall(r'static let form(?:: String)? =\s+"(?!MATCH_RECOGNIZE)([A-Z]+ ?[A-Z]*)', sources)
    assert len(forms) > 90
    assert [form for form in forms if not any(text.startswith(form) for text in STATEMENTS)] == []
    for number, (text, roles) in enumerate(STATEMENTS.items()):
        assert User(admin.node, None).status(text) == 401
        found = {role: user.status(text.format(n=f"n{number}{role}")) for role, user in users.items()}
        assert not {401, 500} & set(found.values()), (text, found)
        if text.startswith("REASSIGN"):
            assert found["reader"] == 403
        else:
            assert {role for role in ROLES if found[role] != 403} == {"admin", *roles.split()}, (text, found)


def test_a_reader_s_foreign_key_does_not_bind_the_owner(admin):
    admin.sql("CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (1); GRANT SELECT ON p TO ada; GRANT CREATE ON SCHEMA public TO ada")
    ada = admin.token("FOR ada")
    assert ada.status("CREATE TABLE c (p int REFERENCES p)") == 403
    ada.sql("CREATE TABLE c (p int REFERENCES p NOT ENFORCED); INSERT INTO c VALUES (1)")
    assert admin.sql("DELETE FROM p RETURNING id") == [{"id": 1}]


def test_each_write_needs_its_own_right(admin):
    ada = admin.token("FOR ada")
    writes = {"INSERT": "INSERT INTO staff VALUES (7)", "UPDATE": "UPDATE staff SET team = ''",
              "DELETE": "DELETE FROM staff",
              "UPDATE, INSERT": "INSERT INTO staff VALUES (7) ON CONFLICT (id) DO UPDATE SET team = ''"}
    for right, allowed in list(writes.items())[:3]:
        admin.sql(f"REVOKE ALL ON staff FROM ada; GRANT SELECT, {right} ON staff TO ada")
        assert [text for text in writes.values() if ada.status(text) != 403] == [allowed]
    admin.sql("GRANT SELECT, INSERT ON clicks TO ada; TRUNCATE clicks")
    assert ada.sql("INSERT INTO clicks VALUES (1); TABLE clicks") == [{"id": 1}]


def test_returning_and_like_need_select_and_a_replaced_view_keeps_its_rights(admin):
    ada, bob = admin.token("FOR ada"), admin.token("FOR bob")
    admin.sql("GRANT INSERT ON clicks TO ada; GRANT deployer TO ada, bob")
    ada.sql("INSERT INTO clicks VALUES (1)")
    ada.refusal("INSERT INTO clicks VALUES (2) RETURNING id")
    ada.refusal("CREATE TABLE mine (LIKE clicks)")
    admin.sql("GRANT SELECT ON clicks TO ada")
    assert ada.sql("INSERT INTO clicks VALUES (3) RETURNING id") == [{"id": 3}]
    ada.sql("CREATE VIEW one AS SELECT 1 AS a; GRANT SELECT ON one TO bob")
    bob.refusal("CREATE OR REPLACE VIEW one AS SELECT 2 AS a")
    admin.sql("CREATE OR REPLACE VIEW one AS SELECT 3 AS a")
    assert bob.sql("TABLE one") == [{"a": 3}]
    ada.refusal("CREATE OR REPLACE VIEW one AS SELECT id AS a FROM staff")
    ada.sql("CREATE VIEW two AS TABLE one; GRANT SELECT ON two TO bob; CREATE OR REPLACE VIEW one AS SELECT 4 AS a")
    assert bob.sql("TABLE one") == bob.sql("TABLE two") == [{"a": 4}]
    bob.sql("CREATE VIEW three AS TABLE two")
    assert "three" in admin.sql("CREATE OR REPLACE VIEW one AS SELECT 5 AS a; SELECT viewname FROM pg_views WHERE viewowner = 'bob'")[0].values()
    ada.refusal("CREATE OR REPLACE VIEW one AS SELECT 6 AS a")
    assert bob.sql("TABLE three") == [{"a": 5}]


def test_a_view_reads_with_the_rights_of_its_owner(admin):
    ada, bob = admin.token("FOR ada"), admin.token("FOR bob")
    admin.sql("GRANT SELECT ON sales TO ada; GRANT deployer TO ada, bob")
    assert ada.sql("TABLE sales") == [{"id": 1, "team": "sales"}]
    assert "salary" not in ada.refusal("SELECT salry FROM staff") + ada.refusal("INSERT INTO staff (salry) VALUES (1)")
    ada.sql("CREATE MATERIALIZED VIEW copy AS SELECT id, count(*) AS n FROM sales GROUP BY id; GRANT SELECT ON copy TO bob")
    bob.sql("CREATE VIEW again AS TABLE copy")
    assert bob.sql("TABLE again") == [{"id": 1, "n": 1}]
    assert bob.request("GET", "/views/copy?key=1")[0] == 200
    for user in (ada, bob):
        user.refusal("TABLE copy.dead")
    assert "lacks the role admin" in ada.refusal("ALTER MATERIALIZED VIEW copy OWNER TO admin")
    bob.refusal("GRANT SELECT ON copy TO PUBLIC")
    admin.sql("REVOKE SELECT ON sales FROM ada")
    for user, name in [(ada, "copy"), (bob, "copy"), (bob, "again")]:
        assert 'reads with the rights of "ada"' in user.refusal(f"TABLE {name}")
    assert bob.request("GET", "/views/copy?key=1")[0] == 403
    assert "owns copy" in admin.refusal("DROP USER ada", 409)
    admin.sql("REASSIGN OWNED BY ada TO admin; DROP USER ada; CREATE USER ada")
    ada.refusal("SELECT 1", 401)
    assert bob.sql("TABLE again") == [{"id": 1, "n": 1}]
    # Rights go with their relation, not with its name.
    admin.sql("ALTER MATERIALIZED VIEW copy RENAME TO kept; CREATE VIEW copy AS TABLE staff")
    assert len(bob.sql("TABLE kept")) == 1
    bob.refusal("TABLE copy")


def test_no_error_shows_a_row_that_a_view_hides(admin):
    admin.sql("""CREATE VIEW paid AS SELECT id, salary FROM staff WHERE team IN (SELECT team FROM teams WHERE team < 't' AND team > 'r');
        GRANT SELECT ON paid TO ada; GRANT deployer TO ada""")
    ada = admin.token("FOR ada")
    for query in ["SELECT id FROM paid WHERE salary::int = 10", "SELECT id FROM paid JOIN (VALUES (10)) AS v (n) ON n = salary::int",
                  "SELECT n / 10 AS id FROM (VALUES (10)) AS v (n) WHERE EXISTS (SELECT FROM paid WHERE salary::int = n)"]:
        assert ada.sql(query) == [{"id": 1}]
        ada.sql(f"CREATE MATERIALIZED VIEW probe AS {query}")
        assert admin.sql("TABLE probe.dead") == []
        ada.sql("DROP MATERIALIZED VIEW probe")


def test_lists_and_hints_name_only_what_one_may_see(admin):
    admin.sql("""GRANT deployer TO ada; CREATE TABLE own (a int); ALTER TABLE own OWNER TO ada; GRANT SELECT ON sales TO PUBLIC;
        CREATE MATERIALIZED VIEW teams2 AS SELECT a, count(*) FROM own GROUP BY a""")
    ada = admin.token("FOR ada")
    told = [ada.refusal(text, 404) for text in ("TABLE staf", "TABLE team", "INSERT INTO staf VALUES (1)", "DROP TABLE staf",
                                                 "ALTER TABLE staf RENAME TO x")]
    assert "depend" not in ada.refusal("DROP TABLE staff")
    told += [ada.refusal("SHOW staf", 400), ada.refusal("DROP TABLE own", 409), ada.request("GET", "/views")[2],
             ada.request("GET", "/admin/v1/pipeline")[2]]
    told += [ada.refusal("EXPLAIN ANALYZE TABLE sales"), ada.refusal("EXPLAIN CREATE VIEW x AS TABLE sales"),
             ada.request("POST", "/sql", b"TABLE own")]
    assert "partitions" not in ada.refusal("EXPLAIN CREATE TABLE x (a int) WITH (topic = 'clicks', partitions = 9)")
    told += [ada.sql(text) for text in ("SHOW TABLES", "SHOW VIEWS", "SHOW GRANTS", "SHOW ROLES",
                                        "EXPLAIN CREATE MATERIALIZED VIEW x AS SELECT a, count(*) FROM own GROUP BY a",
                                        "DROP TABLE own CASCADE")]
    assert [text for text in map(str, told) if re.search("staff|teams|clicks|bob", text)] == []
    assert '"sales"' in ada.refusal("TABLE sale", 404)


def test_a_table_cannot_reach_the_records_of_others(admin):
    admin.sql("GRANT deployer TO ada, bob")
    ada, bob = admin.token("FOR ada"), admin.token("FOR bob")
    ada.sql("CREATE TABLE notes (a int); INSERT INTO notes VALUES (1)")
    bob.refusal("CREATE TABLE peek (a int) WITH (topic = 'notes')")
    assert bob.status("CREATE TABLE peek (a int) WITH (topic = '_dataprism.control')") in (400, 403)
    bob.sql("CREATE TABLE early (a int) WITH (topic = 'payments')")
    assert "would show these records" in admin.refusal("CREATE TABLE payments (a int)", 400)
    bob.refusal("CREATE SOURCE x WITH (connector = 'generator', kind = 'bid', count = 1, topic = 'teams#3')")
    ada.sql("BEGIN; DROP TABLE notes; CREATE TABLE notes (a int, b int); COMMIT; DROP TABLE notes")
    assert "somebody else" in bob.refusal("CREATE TABLE notes (a int)")
    assert ada.sql("CREATE TABLE notes (a int) WITH (topic = 'notes'); TABLE notes")[-1] == {"a": 1}


def test_files_addresses_and_secrets_are_rights_of_their_own(admin, folder):
    (folder / "in.json").write_text('{"a":1}\n')
    (folder / "headers").write_text("X-Key: 1")
    admin.sql("GRANT deployer TO ada")
    ada = admin.token("FOR ada")
    ada.sql("CREATE TABLE empty (a int)")
    with socket.create_server(("127.0.0.1", 0)) as server:
        post = f"FROM empty WITH (connector = 'http', url = 'http://127.0.0.1:{server.getsockname()[1]}/'"
        for right, text in [("FILES", f"CREATE TABLE f (a int) WITH (connector = 'file', path = '{folder}/in.json')"),
                            ("ADDRESSES", f"CREATE SINK a {post})"),
                            (f"SECRET 'file:{folder}/headers'", f"CREATE SINK s {post}, headers = 'file:{folder}/headers')")]:
            assert f"lacks USAGE ON {right}" in ada.refusal(text)
            admin.sql(f"GRANT USAGE ON {right} TO ada")
            ada.sql(text)
        ada.refusal(f"CREATE SINK other {post}, headers = 'env:DATAPRISM_SECRET_X')")
        ada.sql("DROP SINK a, s")


@pytest.mark.parametrize("keeps", [False, True], ids=["first request", "shortcut"])
def test_replacing_and_deleting_rows_are_rights_of_their_own(admin, keeps):
    ada, bob = admin.token("FOR ada"), admin.token("FOR bob", keeps=keeps)

    def statuses():
        return [bob.request("POST", "/topics/staff/records", body)[0] for body in (b'{"id":7}', b'{"id":7,"_deleted":true}') * 2][2:]

    for change, expected in [("GRANT INSERT", [403, 403]), ("GRANT UPDATE", [200, 403]), ("GRANT DELETE", [200, 200])]:
        admin.sql(f"{change} ON staff TO bob")
        assert statuses() == expected
    assert bob.request("POST", "/topics/clicks/records", b'{"id":1}')[0] == 403
    former, bob.authorization = bob.authorization, ada.authorization
    assert statuses() == [403, 403]
    bob.authorization = None
    assert statuses() == [401, 401]
    bob.authorization = former
    admin.sql("REVOKE INSERT ON staff FROM bob")
    assert statuses() == [403, 403]


def test_a_token_may_do_only_what_its_user_and_its_scope_may(admin):
    admin.sql("GRANT deployer TO ada; GRANT SELECT, INSERT ON clicks TO ada")
    ada = User.named(admin.node, "ada", "lovelace")
    ada.sql("CREATE TABLE own (a int)")
    reads, deploys = ada.token("WITH (scope = 'reader')"), ada.token("WITH (scope = 'deployer')")
    assert reads.sql("TABLE clicks") == reads.sql("TABLE own") == []
    for text in ("TABLE staff", "INSERT INTO clicks VALUES (1)", "INSERT INTO own VALUES (1)", "DROP TABLE own", "CREATE TOKEN",
                 "ALTER USER ada PASSWORD 'mine'"):
        reads.refusal(text)
    deploys.refusal("TABLE clicks")
    deploys.sql("DROP TABLE own")
    admin.token("WITH (scope = 'monitor')").refusal("CREATE USER eve")
    ada.token("WITH (scope = 'admin')").refusal("CREATE USER eve")
    assert {row["user"] for row in ada.sql("SHOW TOKENS")} == {"ada"}
    other = next(row["id"] for row in admin.sql("SHOW TOKENS") if row["user"] == "admin")
    ada.refusal(f"DROP TOKEN '{other}'", 400)
    hour = ada.sql("CREATE TOKEN WITH (expires = '1 hour')")[0]
    assert User.bearing(admin.node, hour["token"]).sql("CREATE TOKEN")[0]["expires"] == hour["expires"]
    admin.token("FOR bob").refusal("ALTER USER bob PASSWORD 'mine'")
    brief = ada.token("WITH (expires = '1 second')", keeps=True)
    until("the token's end", lambda: brief.status("SELECT 1") == 401)


def test_what_is_revoked_is_refused_on_every_node_and_in_open_connections(cluster):
    a, b, c = cluster.start(3)
    until("the table", lambda: a.sql("CREATE TABLE IF NOT EXISTS t (a int)"))
    a.sql("CREATE USER ada PASSWORD 'one' IN ROLE writer")
    admin = User.keeper(a)
    secret = admin.sql("CREATE TOKEN FOR ada")[0]["token"]
    bearers = [User.bearing(node, secret, keeps=True) for node in (a, b, c)]
    typists = [User.named(node, "ada", "one", keeps=True) for node in (a, b, c)]

    def wait(users, status):
        for user in users:
            until(f"{status} on {user.node.name}", lambda user=user: user.request("POST", "/topics/t/records", b'{"a":1}')[0] == status)

    wait([User(node, None) for node in (a, b, c)], 401)
    wait(bearers + typists, 200)
    admin.sql("REVOKE writer FROM ada")
    wait(bearers + typists, 403)
    admin.sql(f"GRANT writer TO ada; DROP TOKEN '{secret}'")
    wait(bearers, 401)
    wait(typists, 200)
    admin.sql("ALTER USER ada PASSWORD 'two'")
    wait(typists, 401)
    assert until("the audit log", lambda: {row["node"] for row in admin.sql("SHOW AUDIT")} == {"a", "b", "c"})


def test_a_node_that_was_frozen_does_not_trust_its_old_rights(cluster):
    a, b = cluster.start(2)
    a.sql("CREATE USER ada")
    admin = User.keeper(a)
    ada = admin.token("FOR ada", node=b, keeps=True)
    until("a log-in", lambda: ada.status("SELECT 1") == 200)
    cluster.freeze(b)
    frozen = time.monotonic()
    until("the revocation", lambda: [admin.sql("ALTER USER ada NOLOGIN")])
    until("five seconds", lambda: time.monotonic() > frozen + 5)
    ada.connection.request("POST", "/sql", b"SELECT 1", {"Authorization": ada.authorization})
    b.process.send_signal(signal.SIGCONT)
    # A node that was removed meanwhile may end the connection.
    with contextlib.suppress(OSError):
        assert ada.connection.getresponse().status in (401, 503)


def test_a_session_loses_a_right_between_two_statements(admin):
    admin.sql("GRANT admin TO ada")
    ada = admin.token("FOR ada")
    ada.refusal("REVOKE admin FROM ada; TABLE staff")
    ada.refusal(f"DROP TOKEN '{ada.authorization.split()[1]}'; SELECT 1", 401)


def test_passwords_are_scram_verifiers_and_guessing_is_slow(admin):
    salted = hashlib.pbkdf2_hmac("sha256", b"hopper", b"salt-of-16-bytes", 4096)
    keys = [hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest(), hmac.digest(salted, b"Server Key", "sha256")]
    salt, stored, server = (base64.b64encode(part).decode() for part in (b"salt-of-16-bytes", *keys))
    admin.sql(f"CREATE USER grace PASSWORD 'SCRAM-SHA-256$4096:{salt}${stored}:{server}'")
    assert User.named(admin.node, "grace", "hopper").status("ALTER USER grace PASSWORD 'cobol'") == 200
    assert User.named(admin.node, "grace", "cobol").status("ALTER USER grace SUPERUSER") == 403
    assert len({User.named(admin.node, name, "hopper").refusal("SELECT 1", 401) for name in ("grace", "bob", "reader", "eve")}) == 1
    began = time.monotonic()
    with ThreadPoolExecutor(4) as pool:
        assert set(pool.map(lambda guess: User.named(admin.node, "ada", str(guess)).status("SELECT 1"), range(4))) <= {401, 429}
    # Parallel guesses wait for each other: 0.2, 0.4, 0.8 and 1.6 seconds.
    assert time.monotonic() - began > 2.9
    assert User.named(admin.node, "ada", "lovelace").status("SELECT 1") == 200


def test_limits_of_a_role_hold_for_all_its_members(admin):
    admin.sql("CREATE ROLE analysts CONNECTION LIMIT 2; GRANT analysts TO ada, bob; ALTER ROLE analysts SET (memory = '1MB')")
    first, second, third = (admin.token(f"FOR {name}", keeps=True) for name in ("ada", "bob", "bob"))
    assert [user.status("SELECT 1") for user in (first, second, third)] == [200, 200, 429]
    second.connection.close()
    until("a free connection", lambda: third.status("SELECT 1") == 200)
    large = "SELECT count(DISTINCT n) FROM generate_series(1, 200000) AS n"
    assert 'role "analysts" may have 1048576 bytes' in first.refusal(large, 422)
    admin.sql("ALTER ROLE analysts RESET (memory, connections); ALTER ROLE analysts SET (queries = 1); GRANT reader TO analysts")
    assert first.status(large) == 200
    waiting = threading.Thread(target=lambda: first.request("POST", "/sql?timeout=120&after=f1~staff.0.999", b"TABLE teams"))
    waiting.start()
    (query,) = until("the query", lambda: json.loads(admin.request("GET", "/admin/v1/queries")[2])["queries"])
    assert "may have 1 queries" in third.refusal("TABLE teams", 429)
    admin.request("POST", f"/admin/v1/queries/{query['id']}/cancel")
    waiting.join()
    assert third.status("TABLE teams") == 200


def test_the_audit_log_says_who_did_what_and_what_was_refused(admin):
    admin.sql("GRANT deployer, operator TO ada")
    ada = admin.token("FOR ada")
    ada.sql("CREATE TABLE own (a int)")
    ada.request("POST", "/admin/v1/snapshots/create")
    ada.request("POST", "/admin/v1/snapshots/999/delete")
    ada.refusal("DROP TABLE clicks")
    ada.refusal("TABLE staff")
    ada.request("POST", "/topics/clicks/records", b"{}")
    User.named(admin.node, "bob", "wrong").refusal("SELECT 1", 401)
    expected = {("admin", "grant deployer to ada, grant operator to ada", "done"), ("ada", "log in", "done"),
                ("ada", "create own", "done"), ("ada", "POST /admin/v1/snapshots/create", "done"),
                ("ada", "POST /admin/v1/snapshots/999/delete", "failed"), ("ada", "drop clicks", "refused"),
                ("ada", "query", "refused"), ("ada", "push", "refused"), ("bob", "log in", "refused")}

    def has_all():
        return expected <= {(row["user"], row["action"], row["outcome"]) for row in admin.sql("SHOW AUDIT")}

    until("all entries", has_all)
    admin.node.kill()
    admin.node.start()
    assert has_all()
    assert {row["address"] for row in admin.sql("SHOW AUDIT")} == {"127.0.0.1"}


def test_replace_keeps_owners_and_grants(node):
    pipeline = "CREATE TABLE t (a int); CREATE MATERIALIZED VIEW v AS SELECT count(*) + {} AS n FROM t;"
    node.deploy(pipeline.format(1)).sql("""CREATE USER ada; CREATE ROLE "The Team"; GRANT SELECT ON t TO "The Team";
        ALTER TABLE v OWNER TO "The Team"; GRANT SELECT ON v TO ada""")
    before = User.keeper(node).sql("SHOW GRANTS")
    assert node.stop() == 0
    Path(node.pipeline).write_text(pipeline.format(2))
    with open(node.log_path, "ab") as log:
        node.process = subprocess.Popen([binary(), "dev", node.pipeline, "--replace", "--data", node.data, "--http", f"127.0.0.1:{node.port}"],
                                        stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    node.wait_ready(120)
    User.keeper(node).sql("FINISH RELEASE")
    assert User.keeper(node).sql("SHOW GRANTS") == before
    assert User.keeper(node).token("FOR ada").sql("TABLE v") == [{"n": 2}]


def test_what_postgresql_has_besides_is_refused_by_name(admin):
    admin.sql("CREATE GROUP g NOBYPASSRLS; CREATE ROLE IF NOT EXISTS g")
    for text, words in [("ALTER USER ada VALID UNTIL '2030-01-01'", "token that expires"), ("ALTER USER CURRENT_USER LOGIN", "SHOW ACCESS"),
                        (f"ALTER USER ada PASSWORD 'md5{32 * 'a'}'", "MD5"), ("GRANT CONNECT ON DATABASE d TO ada", "may connect"),
                        ("CREATE TOKEN WITH (expires = 30)", "'30 days'")]:
        assert words in admin.refusal(text, 400)
    with pytest.raises(Refused) as refused:
        admin.node.command("sql", "--token-file", Path(admin.node.data, "admin.token"), "-c", "CREATE USER eve PASWORD 'mistyped'")
    assert "option of a role" in refused.value.body and "mistyped" not in refused.value.body


def test_a_relation_keeps_the_name_of_a_list(bare):
    bare.start().sql("CREATE TABLE users (a int); CREATE TABLE files (a int); CREATE ROLE r; GRANT SELECT ON files TO r")
    assert [row["column"] for row in bare.sql("SHOW users")] == ["a"]
    assert [row["name"] for row in bare.sql("SHOW ALL USERS")] == ["admin"]


def test_roles_come_back_with_a_log_that_is_founded_from_a_snapshot(admin, folder):
    node = admin.node
    admin.request("POST", "/admin/v1/snapshots/create")
    admin.sql("GRANT SELECT ON teams TO ada")
    epoch = json.loads(admin.request("POST", "/admin/v1/snapshots/create")[2])["epoch"]
    (folder / "export").write_bytes(admin.request("GET", f"/admin/v1/snapshots/{epoch}/export")[2])
    node.kill()
    node.data = str(folder / "new")
    node.command("snapshot", "bootstrap", folder / "export", "--data", node.data)
    node.start()
    assert node.request("GET", "/views")[0] == 401
    ada = User.named(node, "ada", "lovelace")
    assert ada.status("TABLE teams") == 401
    node.command("backup", "resume", "--data", node.data)
    until("the resumed user", lambda: ada.status("TABLE teams") == 200)
    assert len(ada.sql("TABLE teams")) == 2
    ada.refusal("TABLE staff")


def test_secrets_appear_nowhere(bare, folder):
    planted = [f"plantedsecret{number:02}xyz" for number in range(24)]
    s = iter(planted)
    (folder / "in").mkdir()
    (headers := folder / "in" / "headers").write_text(f"X-Key: {next(s)}")
    (broken := folder / "in" / "broken").write_text(f"{next(s)} is no header")
    bare.environment |= {"DATAPRISM_SECRET_A": f"X-Key: {next(s)}", "DATAPRISM_SECRET_B": next(s), "DATAPRISM_SECRET_C": next(s)}
    bare.start().sql(SHOP + f"; CREATE USER ada PASSWORD '{next(s)}'")
    admin, answers = User.keeper(bare), []

    def ask(user, text="SELECT 1", query=""):
        answers.append(user.request("POST", "/sql" + query, text.encode()))

    with socket.create_server(("127.0.0.1", 0)) as server:
        address = f"127.0.0.1:{server.getsockname()[1]}"
        post = f"FROM teams WITH (connector = 'http', url = 'http://{address}/', headers"
        kafka = (f"FROM teams WITH (connector = 'kafka', brokers = '{address}', topic = 't', security_protocol = 'sasl_plaintext', "
                 "sasl_mechanism = 'PLAIN', sasl_username = 'u', sasl_password")
        for text in [f"CREATE SINK a {post} = 'file:{headers}')", f"CREATE SINK b {post} = 'file:{broken}')",
                     f"CREATE SINK c {post} = 'env:DATAPRISM_SECRET_A')", f"CREATE SINK d {post} = 'env:DATAPRISM_SECRET_C')",
                     f"CREATE SINK e {kafka} = 'env:DATAPRISM_SECRET_B')", f"CREATE SINK f {post} = '{next(s)}')",
                     f"CREATE SINK g {kafka} = '{next(s)}')", f"ALTER USER ada PASSWORD '{next(s)}'",
                     f"CREATE USER ada PASSWORD '{next(s)}'", f"CREATE USER b '{next(s)}'", f"CREATE USER b PASSWORD {next(s)}",
                     f"CREATE USER b PASSWORD '{next(s)}", f"ALTER USER b PASSWORD 'SCRAM-SHA-256${next(s)}'",
                     f"PREPARE p AS ALTER USER ada PASSWORD '{next(s)}'; EXECUTE p", f"DROP TOKEN 'dp_{next(s)}'",
                     f"GRANT USAGE ON SECRET '{next(s)}' TO ada", f"EXPLAIN CREATE USER c PASSWORD '{next(s)}'"]:
            ask(admin, text)
        ask(admin, "ALTER USER ada PASSWORD $1", f"?arg={next(s)}")
        for user in [User.named(bare, "ada", next(s)), User.named(bare, next(s), "x"), User.bearing(bare, next(s)), User(bare, next(s)),
                     User.bearing(bare, "dp_" + next(s))]:
            ask(user)
        assert next(s, None) is None
        ada = admin.token("FOR ada")
        ask(ada, "TABLE staff")
        planted += [ada.authorization.split()[1], admin.authorization.split()[1]]
        until("the errors of two sinks", lambda: {"b", "d"} <= json.loads(admin.request("GET", "/readyz")[2]).get("connectors", {}).keys())
        assert admin.request("POST", "/admin/v1/snapshots/create")[0] == 200
        ask(admin, "SHOW AUDIT LIMIT 1000")
        ask(admin, "SHOW ROLES")
        ask(admin, "SHOW TOKENS")
        paths = json.loads(admin.request("GET", "/openapi.json")[2])["paths"]
        answers += [admin.request("GET", path) for path, methods in paths.items() if "get" in methods and "{" not in path]
        bare.kill()
    topics = [bare.command("log", "read", f"_dataprism.{topic}", "--partition", partition, "--limit", 9999, "--log", log_of(bare.data)).encode()
              for topic, partition in [("control", 0), ("audit", 0), ("audit", 1)]]
    assert b"SCRAM-SHA-256$" in topics[0] and b"refused" in topics[2]
    files = [path.read_bytes() for path in folder.rglob("*") if path.is_file() and path.name != "admin.token" and path.parent.name != "in"]
    everything = b"\n".join([str(answers).encode(), *topics, *files])
    assert [secret for secret in planted if secret.encode() in everything] == []
    with pytest.raises(Refused):
        bare.start().sql("SELECT 1")
