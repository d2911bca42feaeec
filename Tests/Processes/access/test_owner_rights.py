"""Sinks, sources and recorded functions work with the rights that their owners have now."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from users import User

from testbed.events import Ended, Events
from testbed.stand_ins import Server
from testbed.support import until

pytestmark = pytest.mark.seconds(15)
TABLES = """
CREATE TABLE orders (id int PRIMARY KEY, tenant text, note text);
CREATE TABLE clicks (id int, tenant text, note text);
CREATE TABLE members (who text, tenant text, until timestamptz, PRIMARY KEY (who, tenant));
INSERT INTO orders VALUES (1, 'ada', 'first'), (2, 'bob', 'second');
INSERT INTO clicks VALUES (1, 'ada', 'first'), (2, 'bob', 'second');
CREATE ROLE staff
"""


class Site:
    """A node on which ada and bob may create relations, and a server that takes posts."""

    def __init__(self, node, server):
        node.start().sql(f"{TABLES}; CREATE USER ada IN ROLE deployer, staff; CREATE USER bob IN ROLE deployer")
        self.node, self.server, self.admin = node, server, User.keeper(node)
        self.ada, self.bob = self.admin.token("FOR ada"), self.admin.token("FOR bob")

    def sink(self, user, name, source):
        user.sql(f"CREATE SINK {name} FROM {source} WITH (connector = 'http', url = '{self.server.url}/{name}', interval = '10 milliseconds')")

    def posted(self, name):
        return b"".join(request.body for request in self.server.requests if request.path == f"/{name}").decode()

    def target(self, name):
        """The notes of the rows that the posts leave."""
        notes = set()
        for row in map(json.loads, self.posted(name).splitlines()):
            (notes.discard if row.get("_deleted") else notes.add)(row["note"])
        return notes

    def status(self, name, table="sinks"):
        return self.admin.sql(f"SELECT state, error FROM dataprism.{table} WHERE name = '{name}'")[0]

    def pauses(self, name, reason, table="sinks"):
        until(f"a pause of {name}", lambda: (status := self.status(name, table))["state"] == "paused" and reason in (status["error"] or ""))


@pytest.fixture
def site(bare):
    with Server(lambda _: (200, '{"n": 1}')) as server:
        yield Site(bare, server)


def test_a_sink_pauses_when_a_right_ends_in_any_way_and_goes_on_when_it_returns(site, folder):
    admin, ada, bob = site.admin, site.ada, site.bob
    (headers := folder / "headers").write_text("X-Key: k")
    secret = f"USAGE ON SECRET 'file:{headers}'"
    admin.sql(f"GRANT SELECT ON orders TO staff, bob; GRANT USAGE ON ADDRESSES TO ada; GRANT {secret} TO ada")
    bob.sql("CREATE MATERIALIZED VIEW of_bob AS TABLE orders; GRANT SELECT ON of_bob TO staff")
    ada.sql(f"CREATE SINK out FROM of_bob WITH (connector = 'http', url = '{site.server.url}/out', headers = 'file:{headers}', interval = '10 milliseconds')")
    site.sink(admin, "witness", "orders")
    for number, (ending, returning, reason) in enumerate([
        ("REVOKE SELECT ON of_bob FROM staff", "GRANT SELECT ON of_bob TO staff", '"ada" lacks SELECT ON of_bob'),
        ("REVOKE SELECT ON of_bob FROM staff; GRANT SELECT (id, tenant) ON of_bob TO staff", "GRANT SELECT ON of_bob TO staff", "lacks SELECT"),
        ("REVOKE staff FROM ada", "GRANT staff TO ada", "lacks SELECT"),
        ("REVOKE USAGE ON ADDRESSES FROM ada", "GRANT USAGE ON ADDRESSES TO ada", "lacks USAGE ON ADDRESSES"),
        (f"REVOKE {secret} FROM ada", f"GRANT {secret} TO ada", "lacks USAGE ON SECRET"),
        ("ALTER SINK out OWNER TO bob", "ALTER SINK out OWNER TO ada", '"bob" lacks USAGE'),
        ("REVOKE SELECT ON orders FROM bob", "GRANT SELECT ON orders TO bob", 'reads with the rights of "bob"'),
    ]):
        admin.sql(f"{ending}; UPDATE orders SET note = 'hidden {number}' WHERE id = 1")
        until("the row at the other sink", lambda number=number: f"hidden {number}" in site.posted("witness"))
        site.pauses("out", reason)
        admin.sql(f"UPDATE orders SET note = 'open {number}' WHERE id = 1; TABLE of_bob; {returning}")
        until("the rows after the pause", lambda number=number: f"open {number}" in site.posted("out"))
        assert "hidden" not in site.posted("out"), ending


def test_the_pause_outlasts_a_restart_and_a_resume(site):
    site.admin.sql("GRANT SELECT ON orders TO ada; GRANT USAGE ON ADDRESSES TO ada")
    site.sink(site.ada, "out", "orders")
    site.sink(site.admin, "witness", "orders")
    until("the first rows", lambda: site.target("out") == {"first", "second"})
    assert "these sinks pause" in str(site.admin.request("POST", "/sql", b"REVOKE SELECT ON orders FROM ada"))
    site.node.kill()
    site.node.start()
    assert "stays paused" in str(site.ada.request("POST", "/sql", b"ALTER SINK out RESUME"))
    site.admin.sql("INSERT INTO orders VALUES (3, 'ada', 'third')")
    until("the row at the other sink", lambda: "third" in site.posted("witness"))
    site.pauses("out", "lacks SELECT")
    assert "third" not in site.posted("out")


def test_a_connection_lends_only_the_rights_that_its_owner_still_has(site, folder):
    site.admin.sql("GRANT SELECT ON orders TO ada; GRANT USAGE ON ADDRESSES TO bob")
    site.bob.sql("CREATE CONNECTION cache WITH (connector = 'redis', host = '127.0.0.1', port = 1); GRANT USAGE ON CONNECTION cache TO ada")
    site.ada.sql("CREATE SINK out FROM orders WITH (connection = 'cache')")
    site.bob.sql("REVOKE USAGE ON CONNECTION cache FROM ada")
    site.pauses("out", "lacks USAGE ON CONNECTION cache")
    site.admin.sql("GRANT USAGE ON CONNECTION cache TO ada; REVOKE USAGE ON ADDRESSES FROM bob")
    site.pauses("out", '"bob" lacks USAGE ON ADDRESSES, which connection cache needs')
    assert "ADDRESSES" in site.ada.refusal("CHECK CONNECTOR out")


@pytest.mark.parametrize("table", ["orders", "clicks"])
def test_a_sink_follows_the_policies_of_its_owner(site, table):
    admin = site.admin
    admin.sql(f"GRANT SELECT ON {table}, members TO ada; GRANT USAGE ON ADDRESSES TO ada")
    site.sink(site.ada, "early", table)
    until("the first rows", lambda: site.target("early") == {"first", "second"})
    # Without a policy it has no rows. To empty its target would be rash.
    admin.sql(f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY; INSERT INTO {table} VALUES (3, 'bob', 'hidden')")
    site.pauses("early", f'no policy on {table} gives "ada" any rows')
    admin.sql(f"CREATE POLICY own ON {table} USING (tenant = current_user); INSERT INTO {table} VALUES (4, 'ada', 'fourth'), (5, 'bob', 'hidden too')")
    site.sink(site.ada, "late", table)

    def both_have(notes):
        for name in ("early", "late"):
            until(f"the rows of {name}", lambda name=name: site.target(name) == notes)
        assert {row["note"] for row in site.ada.sql(f"TABLE {table}")} == notes

    both_have({"first", "fourth"})
    admin.sql(f"INSERT INTO members VALUES ('ada', 'cyd'); INSERT INTO {table} VALUES (6, 'cyd', 'sixth')")
    admin.sql(f"ALTER POLICY own ON {table} USING (tenant IN (SELECT tenant FROM members WHERE who = current_user))")
    both_have({"sixth"})
    admin.sql("ALTER TABLE members ADD COLUMN since date; INSERT INTO members VALUES ('ada', 'ada')")
    both_have({"first", "fourth", "sixth"})
    assert f"FROM {table} " in str(admin.sql("SHOW CREATE late"))
    site.node.kill()
    site.node.start()
    admin.sql("DELETE FROM members WHERE tenant = 'cyd'")
    both_have({"first", "fourth"})
    admin.sql(f"ALTER POLICY own ON {table} USING (tenant = current_setting('app.tenant', true))")
    site.pauses("early", "a sink has no session")
    assert "hidden" not in site.posted("early") + site.posted("late") and "second" not in site.posted("late")
    admin.sql(f"ALTER TABLE {table} DISABLE ROW LEVEL SECURITY")
    both_have({"first", "second", "hidden", "fourth", "hidden too", "sixth"})


def test_a_source_pauses_and_an_external_table_closes(site, folder):
    admin, ada = site.admin, site.ada
    (files := folder / "in").mkdir()
    (log := files / "a.ndjson").write_text('{"id": 1}\n')
    admin.sql("GRANT USAGE ON FILES TO ada")
    create = "CREATE TABLE {} (id int) WITH (connector = 'file', path = '" + str(log) + "', follow = true, storage = '{}')"
    ada.sql(f"{create.format('copied', 'stored')}; {create.format('outside', 'virtual')}; CREATE MATERIALIZED VIEW above AS TABLE outside")
    admin.sql(create.format("witness", "stored"))
    until("the first row", lambda: ada.sql("TABLE copied") == ada.sql("TABLE above") == [{"id": 1}])
    admin.sql("REVOKE USAGE ON FILES FROM ada")
    site.pauses("copied", "lacks USAGE ON FILES", "sources")
    with log.open("a") as file:
        file.write('{"id": 2}\n')
    until("the row at the other source", lambda: len(admin.sql("TABLE witness")) == 2)
    assert ada.sql("TABLE copied") == [{"id": 1}]
    for text in ("TABLE outside", "TABLE above", "CHECK CONNECTOR copied"):
        assert "lacks USAGE ON FILES" in ada.refusal(text)
    admin.sql("GRANT USAGE ON FILES TO ada")
    until("the second row", lambda: len(ada.sql("TABLE copied")) == len(ada.sql("TABLE above")) == 2)


def test_a_recorded_function_carries_no_row_out_that_its_caller_may_not_read(site):
    admin, ada = site.admin, site.ada
    admin.sql(f"CREATE CONNECTION api WITH (connector = 'api', base_url = '{site.server.url}'); GRANT USAGE ON CONNECTION api TO ada; GRANT SELECT ON orders TO ada")
    ada.sql("CREATE FUNCTION f(x text) RETURNS bigint RECORDED WITH (connection = 'api', result = 'n'); CREATE MATERIALIZED VIEW v AS SELECT id, f(note) FROM orders")

    def asked():
        return set(re.findall(r'"x": ?"([^"]*)"', b"".join(request.body for request in site.server.requests).decode()))

    until("the first calls", lambda: asked() == {"first", "second"})
    for number, (right, reason) in enumerate([("SELECT ON orders", "lacks SELECT"), ("USAGE ON CONNECTION api", "lacks USAGE")]):
        admin.sql(f"REVOKE {right} FROM ada; INSERT INTO orders VALUES ({10 + number}, 'bob', 'later {number}')")
        until("the reason", lambda reason=reason: reason in str(admin.sql("SELECT last_error FROM dataprism.calls")))
        assert f"later {number}" not in asked()
        admin.sql(f"GRANT {right} TO ada")
        until("the call", lambda number=number: f"later {number}" in asked())


def test_a_revoke_on_any_node_holds_for_the_very_next_row(cluster):
    nodes = cluster.start(2)
    until("the table", lambda: nodes[0].sql("CREATE TABLE IF NOT EXISTS t (id int PRIMARY KEY, note text)"))
    nodes[0].sql("CREATE USER ada IN ROLE deployer")
    first = User.keeper(nodes[0])
    first.sql("CREATE USER boss IN ROLE admin; GRANT SELECT ON t TO ada; GRANT USAGE ON ADDRESSES TO ada")
    admins = [first.token("FOR boss", node=node) for node in nodes]
    secret = first.sql("CREATE TOKEN FOR ada")[0]["token"]
    with Server(lambda _: (200, "")) as server:
        User.bearing(nodes[0], secret).sql(f"CREATE SINK out FROM t WITH (connector = 'http', url = '{server.url}', interval = '10 milliseconds')")

        def posted():
            return b"".join(request.body for request in server.requests).decode()

        for number in range(6):
            admin, other = admins[number % 2], nodes[1 - number % 2]
            until("a log-in", lambda admin=admin: admin.sql("SELECT 1"))
            with until("a subscription", lambda other=other: Events(SimpleNamespace(host=other.host, port=other.port, token=secret), "t")) as events:
                events.next()
                admin.sql("REVOKE SELECT ON t FROM ada")
                admin.sql("TABLE t", after=admin.append("t", [{"id": 1, "note": "hidden"}])["token"])
                with pytest.raises(Ended, match="lacks SELECT"):
                    events.change()
            admin.sql("TABLE t", after=admin.append("t", [{"id": 1, "note": f"open {number}"}])["token"])
            admin.sql("GRANT SELECT ON t TO ada")
            until("the row after the pause", lambda number=number: f"open {number}" in posted())
        assert "hidden" not in posted()


def test_an_operator_sees_that_a_row_is_refused_but_not_its_values(site):
    site.server.answer = lambda request: (422, request.body)
    site.sink(site.admin, "out", "orders")
    site.admin.sql("GRANT operator TO bob")
    until("the refusal", lambda: "is refused" in (site.status("out")["error"] or ""))

    def answers():
        ways = [("GET", "/status", None), ("GET", "/readyz", None)]
        ways += [("POST", "/sql", text) for text in (b"TABLE dataprism.sinks", b"TABLE dataprism.tasks", b"EXPLAIN WHY out")]
        return [site.bob.request(*way)[2].decode() for way in ways]

    for grant in ("SELECT", "HISTORY"):
        assert all("may quote a row" in answer and "tenant" not in answer for answer in answers()), answers()
        site.admin.sql(f"GRANT {grant} ON orders TO bob")
    assert all("tenant" in answer for answer in answers())


def test_a_release_creates_a_sink_under_its_owners_policy(site):
    site.admin.sql("GRANT SELECT ON orders TO ada; GRANT USAGE ON ADDRESSES TO ada; CREATE POLICY own ON orders USING (tenant = current_user); ALTER TABLE orders ENABLE ROW LEVEL SECURITY")
    site.ada.sql(f"STAGE RELEASE $$CREATE VIEW one AS SELECT 1 AS n; CREATE SINK out FROM orders WITH (connector = 'http', url = '{site.server.url}/out')$$ WITH (accept = 'sink:out'); SWITCH RELEASE")
    until("the owner's rows", lambda: site.target("out") == {"first"})
    assert "second" not in site.posted("out")


def test_an_operator_sees_that_a_statement_runs_but_not_its_text(site):
    site.admin.sql("GRANT operator TO bob")
    with ThreadPoolExecutor() as pool:
        running = pool.submit(site.ada.status, "SELECT pg_sleep(600), 'a value'")
        query, = until("the query", lambda: [row for row in site.admin.sql("TABLE dataprism.queries") if "a value" in row["statement"]])
        answers = [str(site.bob.sql("TABLE dataprism.queries")), site.bob.request("GET", "/admin/v1/queries")[2].decode()]
        site.bob.request("POST", f"/admin/v1/queries/{query['id']}/cancel")
        assert running.result() == 408
    assert all("<insufficient privilege>" in answer and "a value" not in answer for answer in answers)
