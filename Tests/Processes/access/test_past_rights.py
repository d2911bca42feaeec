"""The former rows of a relation need the right HISTORY, on every way to them."""

import psycopg
import pytest
from users import User

from testbed.events import Events
from testbed.node import Refused
from testbed.postgres_client import address

pytestmark = pytest.mark.seconds(10)
Denied = psycopg.errors.InsufficientPrivilege


class Site:
    """A ticket has had a secret. It was blanked before ada and bob got the right to read."""

    def __init__(self, node):
        node.start().sql("""CREATE TABLE tickets (id int PRIMARY KEY, tenant text, body text); CREATE VIEW plain AS TABLE tickets;
                            INSERT INTO tickets VALUES (1, 'ada', 'the secret'), (2, 'bob', 'of bob'); TABLE tickets""")
        self.node, self.address = node, address(node).replace("dataprism@", "{}:password@")
        with Events(node, "tickets") as events:
            events.next()
        self.epoch, self.token = events.epoch, events.token
        node.request("POST", "/topics/tickets/records", b'{"id": "none", "body": "a refused secret"}')
        node.sql("UPDATE tickets SET body = 'blank' WHERE id = 1; CREATE USER ada PASSWORD 'password' IN ROLE deployer; CREATE USER bob PASSWORD 'password'")
        self.admin = User.keeper(node)
        self.admin.sql("GRANT ALL ON tickets, plain TO ada, bob; TABLE tickets")
        self.ada, self.bob = self.admin.token("FOR ada"), self.admin.token("FOR bob")

    def connect(self, name):
        return psycopg.connect(self.address.format(name), autocommit=True, prepare_threshold=0)

    def subscribe(self, user, name="tickets", **options):
        self.node.token = user.authorization.split()[1]
        return Events(self.node, name, **options)


@pytest.fixture
def site(bare):
    return Site(bare)


def test_each_way_to_former_rows_needs_the_right(site):
    admin, ada = site.admin, site.ada
    ada.sql("CREATE VIEW own AS TABLE tickets; CREATE MATERIALIZED VIEW kept AS TABLE tickets; CREATE FUNCTION least_body() RETURNS text RETURN (SELECT body FROM tickets WHERE id = 1)")
    then = f"SET as_of = '{site.epoch}'; "
    ways = [("POST", "/sql", then + text) for text in ("TABLE tickets", "TABLE own", "TABLE kept", "SELECT least_body()", "TRACE tickets")]
    ways += [("POST", f"/sql?as_of={site.epoch}", "SELECT body FROM tickets WHERE id = 1"), ("GET", f"/views/tickets?key=1&as_of={site.epoch}", ""),
             ("POST", "/sql", "TABLE tickets.dead"), ("POST", "/sql", "TRACE tickets WHERE id = 1"), ("POST", "/sql", "TRACE kept")]

    def answers():
        return [ada.request(method, path, body.encode())[2].decode() for method, path, body in ways]

    assert all("secret" not in answer and "HISTORY" in answer for answer in answers()), answers()
    admin.sql("GRANT HISTORY ON tickets TO ada")
    assert all("secret" in answer for answer in answers()), answers()
    # The right on a table gives none on another owner's view of it.
    assert "HISTORY ON plain" in ada.refusal(then + "TABLE plain")
    admin.sql("REVOKE SELECT ON tickets FROM ada; GRANT SELECT ON tickets TO ada")
    assert not any("secret" in answer for answer in answers())


def test_a_prepared_statement_and_a_copy_need_it_too(site):
    with site.connect("ada") as db:
        for _ in range(3):
            assert db.execute("SELECT body FROM tickets WHERE id = %s", [1]).fetchall() == [("blank",)]
        db.execute(f"SET as_of = '{site.epoch}'")
        with pytest.raises(Denied, match="HISTORY"):
            db.execute("SELECT body FROM tickets WHERE id = %s", [1])
        with pytest.raises(Denied, match="HISTORY"), db.cursor().copy("COPY tickets TO STDOUT") as copy:
            list(copy)


def test_the_right_is_granted_listed_and_kept_like_the_others(site):
    admin, ada, bob = site.admin, site.ada, site.bob
    then = f"SET as_of = '{site.epoch}'; SELECT body FROM tickets"
    assert "no right HISTORY on a column" in admin.refusal("GRANT HISTORY (body) ON tickets TO ada", 400)
    ada.refusal("GRANT HISTORY ON tickets TO bob")
    admin.sql("GRANT HISTORY ON tickets TO ada WITH GRANT OPTION")
    ada.sql("GRANT HISTORY ON tickets TO bob")
    assert "HISTORY ON tickets" in str(bob.sql("SHOW GRANTS"))
    admin.sql("ALTER TABLE tickets ADD COLUMN more int; CREATE POLICY own ON tickets USING (tenant = current_user); ALTER TABLE tickets ENABLE ROW LEVEL SECURITY")
    site.node.kill()
    site.node.start()
    assert (ada.sql(then), bob.sql(then)) == ([{"body": "the secret"}], [{"body": "of bob"}])
    admin.sql("REVOKE HISTORY ON tickets FROM ada CASCADE")
    bob.refusal(then)


def test_a_join_as_of_a_time_reads_the_past_of_its_table(site):
    view = "CREATE MATERIALIZED VIEW seen AS SELECT t.body FROM asks a JOIN tickets FOR SYSTEM_TIME AS OF a._append_time t ON t.id = a.id"
    site.ada.sql("CREATE TABLE asks (id int)")
    assert "HISTORY ON tickets" in site.ada.refusal(view)
    site.admin.sql("GRANT HISTORY ON tickets TO ada")
    site.ada.sql(f"{view}; CREATE VIEW above AS TABLE seen; CREATE MATERIALIZED VIEW present AS TABLE tickets; TABLE above")
    site.admin.sql("REVOKE HISTORY ON tickets FROM ada")
    for name in ("seen", "above"):
        assert "HISTORY ON tickets" in site.ada.refusal(f"TABLE {name}")
    assert len(site.ada.sql("TABLE present")) == 2


def test_a_subscriber_resumes_only_with_its_own_token(site):
    with site.subscribe(site.ada) as events, site.subscribe(site.bob) as others:
        assert sorted(events.next()) == sorted(others.next())
    site.admin.sql("UPDATE tickets SET body = 'later' WHERE id = 1; TABLE tickets")
    with site.subscribe(site.ada, token=events.token) as resumed:
        assert resumed.change() == [(-1, 1, "ada", "blank"), (1, 1, "ada", "later")]
    signature = events.token.rpartition("~")[2]
    for token in (site.token, f"{site.token}~{signature}", others.token):
        with pytest.raises(Refused, match="this token was not given to you"):
            site.subscribe(site.ada, token=token)
    site.admin.sql("GRANT HISTORY ON tickets TO ada")
    with site.subscribe(site.ada, token=site.token) as resumed:
        assert (-1, 1, "ada", "the secret") in resumed.change()


def test_a_forged_token_of_a_query_shows_no_value_in_an_error(site):
    with site.connect("ada") as db, pytest.raises(psycopg.Error, match="not given to you"):
        db.execute(f"BEGIN; DECLARE c CURSOR FOR SUBSCRIBE (SELECT body::int FROM tickets WHERE body LIKE 'the%') AFTER '{site.epoch}-0'; FETCH 1 c", prepare=False)


def test_a_snapshot_from_before_a_grant_shows_nothing_by_that_grant(site):
    site.admin.sql("CREATE TABLE notes (id int PRIMARY KEY, body text); INSERT INTO notes VALUES (1, 'the secret'); TABLE notes")
    with site.connect("ada") as db:
        db.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE tickets", prepare=False)
        site.admin.sql("UPDATE notes SET body = 'blank'; GRANT SELECT ON notes TO ada")
        assert len(db.execute("TABLE tickets").fetchall()) == 2
        with pytest.raises(psycopg.errors.SerializationFailure):
            db.execute("TABLE notes")
        db.execute("ROLLBACK")
        assert db.execute("SELECT body FROM notes").fetchall() == [("blank",)]


def test_a_table_that_gets_a_primary_key_keeps_the_right(site):
    site.admin.sql("CREATE TABLE notes (id int); GRANT SELECT, HISTORY ON notes TO ada")
    site.admin.sql("ALTER TABLE notes ADD PRIMARY KEY (id)")
    assert site.ada.sql("TABLE notes.dead") == []
