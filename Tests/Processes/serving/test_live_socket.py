"""One WebSocket carries all live queries of a page."""

import json
import random
from pathlib import Path

import pytest
from application import ENVIRONMENT, PROVIDER, SCHEMA, call, serve, token
from users import User

from testbed.events import Ended, Events
from testbed.live_socket import BINARY, CONTINUATION, TEXT, Closed, LiveSocket
from testbed.node import Node, Refused
from testbed.support import Bare, Cluster, until

pytestmark = pytest.mark.seconds(4)
ORIGIN = "https://app.example.com"
ACME = [{"id": 2, "title": "two"}, {"id": 4, "title": "four"}, {"id": 1, "title": "one"}]


@pytest.fixture
def admin(bare: Bare) -> User:
    bare.extra = ["--allow-origin", ORIGIN]
    return serve(bare)


def opened(node: Node, secret: str) -> LiveSocket:
    page = LiveSocket(node, {"Origin": ORIGIN})
    page.log_in(secret)
    return page


def reached(page: LiveSocket) -> int:
    """The id of the next wait that is answered."""
    while (message := page.read())["type"] != "reached":
        assert not page.errors
    return message["id"]


def test_the_changes_of_many_queries_come_together_and_in_order(admin: User) -> None:
    chance, browser = random.Random(1), User.bearing(admin.node, token())
    with opened(admin.node, token()) as page:
        for least in range(10):
            assert page.subscribe(least, name="ranked", arguments={"least_rank": least}) == ACME
        assert page.subscribe(10, name="total") == [{"tasks": 3}] and len(page.subscribe(11, name="ranks")) == 3
        for turn in range(15):
            keys = chance.sample(range(1, 12), 4)
            values = ", ".join(f"({key}, '{chance.choice(['acme', 'acme', 'bolt'])}', 'turn {turn}', {chance.randrange(10)})" for key in keys[1:])
            admin.sql(f"BEGIN; DELETE FROM tasks WHERE id IN {tuple(keys)}; INSERT INTO tasks VALUES {values}, ({100 + turn}, 'acme', '', 5); COMMIT")
            while {"id": 100 + turn, "title": ""} not in page.rows[0]:
                page.read()
                assert len(page.rows[0]) == page.rows[10][0]["tasks"] == len(page.rows[11])
            for least in range(10):
                assert (200, page.rows[least]) == call(browser, "ranked", [least])
        page.send("unsubscribe", id=0)
        assert page.subscribe(0, name="titled", arguments=["nothing"]) == []


def test_a_token_is_renewed_in_place_and_one_that_expires_ends_the_rows(admin: User) -> None:
    secrets = [token(), token("bolt")]
    with LiveSocket(admin.node) as page:
        ready = page.log_in(secrets[0])
        assert ready["user"] == "app:ada" and 3000 < ready["expires_in"] <= 3600
        assert page.subscribe(1, name="ranked") == ACME
        page.log_in(secrets[1])
        page.until(lambda: page.rows[1] == [{"id": 3, "title": "three"}])
        page.send("login", token=token("bolt", seconds=2))
        assert page.end()["status"] == 401
    with opened(admin.node, secrets[0]) as page:
        # A new token also counts while the connection has no query.
        for secret, rows in [(secrets[1], [{"id": 3, "title": "three"}]), (secrets[0], ACME)]:
            page.log_in(secret)
            assert page.subscribe(1, name="ranked") == rows
            page.send("unsubscribe", id=1)
        page.send("login", token=secrets[0] + "x")
        assert "not signed" in page.end()["message"]
    told = Path(admin.node.log_path).read_text() + json.dumps(admin.sql("SHOW AUDIT")) + admin.request("GET", "/metrics")[2].decode()
    assert not any(part in told for secret in secrets for part in secret.split(".")[1:])


def test_a_revocation_ends_just_the_rows_that_it_concerns(admin: User) -> None:
    admin.sql("CREATE USER bob IN ROLE staff")
    created = admin.sql("CREATE TOKEN FOR bob")[0]
    with opened(admin.node, token()) as page, opened(admin.node, token(role="staff")) as sender, opened(admin.node, created["token"]) as bob:
        assert page.subscribe(1, name="ranked") == ACME and page.subscribe(2, name="total") == [{"tasks": 3}]
        admin.sql("REVOKE EXECUTE ON FUNCTION ranked FROM web; DELETE FROM tasks WHERE id = 1")
        page.until(lambda: page.rows[2] == [{"tasks": 2}] and page.errors)
        assert (list(page.errors), page.errors[1]["status"]) == ([1], 403)

        assert bob.subscribe(1, sql="TABLE salaries") == []
        admin.sql(f"DROP TOKEN '{created['id']}'")
        assert bob.end()["status"] == 401

        assert sender.subscribe(1, sql="SELECT id FROM tasks WHERE id = ANY($1) ORDER BY id DESC", arguments=[[2, 3, 4]]) == [{"id": 4}, {"id": 2}]
        admin.sql("ALTER ROLE staff NOSQL")
        assert sender.end()["status"] == 401
        admin.sql("DROP IDENTITY PROVIDER app")
        assert page.end()["status"] == 401


def test_a_nosql_role_keeps_no_sql_by_any_way(admin: User) -> None:
    with opened(admin.node, token()) as page:
        assert page.subscribe(1, sql="TABLE salaries") is None and page.errors[1]["status"] == 403
        assert page.subscribe(2, name="pay") is None and page.errors[2]["status"] == 404
        assert page.subscribe(3, name="titled", arguments=["' OR true --"]) == []
        page.log_in(token(role="staff"))
        assert page.subscribe(4, sql="TABLE salaries") == [] and page.subscribe(5, name="pay") == []
        page.send("unsubscribe", id=4)
        page.log_in(token())
        page.until(lambda: 5 in page.errors)
        page.log_in(token(role="staff"))
        assert page.subscribe(6, sql="TABLE salaries") == []
        page.send("login", token=token())
        assert page.end()["status"] == 403


def test_a_named_query_reads_the_claims_itself(admin: User) -> None:
    admin.sql("""CREATE FUNCTION mine() RETURNS TABLE (id bigint) LANGUAGE sql
                     AS $$SELECT id FROM tasks WHERE title = current_setting('request.jwt.claims')::jsonb ->> 'sub'$$;
                 GRANT EXECUTE ON FUNCTION mine TO web""")
    with opened(admin.node, token(sub="one")) as first, opened(admin.node, token(sub="two")) as second:
        assert (first.subscribe(1, name="mine"), second.subscribe(1, name="mine")) == ([{"id": 1}], [{"id": 2}]), first.errors
        admin.sql("UPDATE tasks SET title = 'two' WHERE id = 1")
        first.until(lambda: first.rows[1] == [])
        second.until(lambda: len(second.rows[1]) == 2)


def test_a_wait_is_answered_behind_the_write(admin: User) -> None:
    with opened(admin.node, token()) as page:
        page.subscribe(1, name="total")
        for number in range(10, 20):
            page.send("wait", id=number, wait_for=admin.append("tasks", [{"id": number, "tenant": "acme"}])["token"])
            while (message := page.read())["type"] in ("changes", "heartbeat"):
                pass
            assert (message, page.rows[1]) == ({"type": "reached", "id": number}, [{"tasks": number - 6}])
        page.send("wait", id=2, wait_for="no position")
        page.until(lambda: 2 in page.errors)


def test_slow_requests_hold_up_no_other_message(admin: User) -> None:
    with opened(admin.node, token(role="staff")) as page:
        page.send("subscribe", id=1, sql="SELECT pg_sleep(600)::text AS slept")
        page.log_in(token(role="staff"))
        # This wait is behind the slow query. Both ids are free at once, and neither request says any more.
        page.send("wait", id=2)
        page.send("unsubscribe", id=2)
        assert page.subscribe(2, name="ranked") == ACME
        page.send("wait", id=3)
        page.log_in(token(role="staff"))
        assert (list(page.tokens), page.errors) == ([2], {})
        page.send("unsubscribe", id=1)
        assert reached(page) == 3
        assert page.subscribe(1, name="total") == [{"tasks": 3}]

        page.send("wait", id=4, wait_for="e00000000ffffffff")
        page.send("subscribe", id=5, name="ranks")
        page.send("wait", id=6)
        assert (reached(page), len(page.rows[5]), page.errors) == (6, 3, {})


def test_a_connection_without_queries_ends_with_its_log_in(bare: Bare) -> None:
    bare.environment |= ENVIRONMENT
    bare.start().sql(SCHEMA)
    with LiveSocket(bare) as anyone:
        anyone.log_in(None)
        bare.sql(PROVIDER)
        assert anyone.end()["status"] == 401
    with LiveSocket(bare) as expiring, LiveSocket(bare) as revoked:
        revoked.log_in(token())
        expiring.send("login", token=token(seconds=2))
        assert expiring.end()["status"] == 401
        User.keeper(bare).sql("DROP IDENTITY PROVIDER app")
        assert revoked.end()["status"] == 401


@pytest.mark.parametrize("order", ["", "ORDER BY id"])
def test_a_resume_of_a_redefined_query_is_a_reset(admin: User, order: str) -> None:
    token_field: dict[str, str] = {}
    with opened(admin.node, token()) as page:
        for name in ("title", "name"):
            admin.sql(f"""DROP FUNCTION IF EXISTS one; CREATE FUNCTION one() RETURNS TABLE (id bigint, {name} text) LANGUAGE sql
                              AS 'SELECT id, title FROM tasks WHERE id = 1 {order}'; GRANT EXECUTE ON FUNCTION one TO web""")
            assert page.subscribe(1, name="one", **token_field) == [{"id": 1, name: "one"}]
            page.send("unsubscribe", id=1)
            page.log_in(token())
            token_field = {"after": page.tokens[1]}


@pytest.mark.parametrize("change", ["ADD COLUMN done boolean", "RENAME COLUMN body TO title"])
def test_a_resume_of_a_changed_table_is_a_reset_on_each_route(bare: Bare, change: str) -> None:
    bare.start().sql("CREATE TABLE notes (id int PRIMARY KEY, body text); INSERT INTO notes VALUES (1, 'one')")
    with LiveSocket(bare) as page, Events(bare, "notes") as events:
        page.log_in(None)
        page.subscribe(1, sql="SELECT * FROM notes")
        events.next()
        bare.sql(f"ALTER TABLE notes {change}; INSERT INTO notes VALUES (2, 'two')")
        # A running subscription does not see an added column, so its later tokens are of the former columns too.
        earlier = events.token
        if change.startswith("ADD"):
            events.next()
        else:
            with pytest.raises(Ended) as end:
                events.next()
            assert "without a token" in end.value.error["hint"]
    with LiveSocket(bare) as resumed:
        resumed.log_in(None)
        resumed.rows = page.rows
        rows = resumed.subscribe(1, sql="SELECT * FROM notes", after=page.tokens[1])
        assert sorted(rows, key=lambda row: row["id"]) == bare.sql("SELECT * FROM notes ORDER BY id")
    for former in (earlier, events.token):
        for subject in ("notes", f"SUBSCRIBE TO notes AFTER '{former}'"):
            with pytest.raises(Refused, match="other columns"), Events(bare, subject, token=former if subject == "notes" else None):
                pass
        with Events(bare, "notes", "reset=true", token=former, rows=events.rows) as again:
            again.next()
            assert (again.resets, again.rows.total()) == (1, 2)


def test_bad_clients_are_refused_and_others_go_on(admin: User) -> None:
    with LiveSocket(admin.node) as silent, opened(admin.node, token()) as good:
        assert good.subscribe(0, name="total") == [{"tasks": 3}]
        for headers, path, status in [({"Origin": "https://other.example.com"}, "/live", 403), ({"Upgrade": "h2c"}, "/live", 400), ({}, "/live?token=x", 400)]:
            with pytest.raises(Refused) as refusal:
                LiveSocket(admin.node, headers, path)
            assert refusal.value.status == status
        for is_logged_in, frames, status, reason in [
            (False, [(TEXT, b'{"type":"subscribe","id":1,"name":"total"}')], 401, "must be a login"), (False, [(TEXT, b'{"type":"login"}')], 401, "log-in"),
            (False, [(TEXT, b"x" * 70_000)], 413, "65536"), (True, [(TEXT, b" " * 40_000, False), (CONTINUATION, b" " * 40_000)], 413, "65536"),
            (True, [(BINARY, b"{}")], 400, "text"), (True, [(CONTINUATION, b"{}")], 400, "frame"), (True, [(TEXT, b"")], 400, "JSON"),
            (True, [(TEXT, b'"\xff"')], 400, "UTF-8"), (True, [(TEXT, b"[" * 60_000)], 400, "JSON"), (True, [(TEXT, b'{"type":"wait","id":1.5}')], 400, "id"),
            (True, [(TEXT, b'{"type":"subscribe","id":1,"name":"total","args":[]}')], 400, 'no field "args"'),
            (True, [(TEXT, b'{"type":"subscribe","id":1,"name":"total"}')] * 2, 400, "in use"),
        ]:
            with opened(admin.node, token()) if is_logged_in else LiveSocket(admin.node) as page:
                for frame in frames:
                    page.send_frame(*frame)
                error = page.end()
                assert error["status"] == status and reason in error["message"], error

        for number in range(1, 101):
            good.send("subscribe", id=number, name="total")
        good.until(lambda: len(good.rows) == 100 and good.errors)
        assert list(good.errors) == [100] and "100 live queries" in good.errors[100]["message"]
        good.send("unsubscribe", id=1)
        assert good.subscribe(100, name="ranked") == ACME

        admin.sql("ALTER ROLE web CONNECTION LIMIT 1")
        good.log_in(token(seconds=7200))
        with LiveSocket(admin.node) as page, pytest.raises(Closed, match="429"):
            page.log_in(token())
        assert "no login" in silent.end()["message"]


def test_large_results_arrive_whole_and_a_stop_says_why(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE notes (id int PRIMARY KEY, body text); INSERT INTO notes SELECT n, repeat('é', 500) FROM generate_series(1, 3000) n")
    with LiveSocket(bare) as page, LiveSocket(bare) as stalled:
        for each in (stalled, page):
            assert each.log_in(None)["expires_in"] is None
        for number in range(5):
            stalled.send("subscribe", id=number, sql="TABLE notes")
        assert page.subscribe(1, sql="SELECT * FROM notes ORDER BY id DESC") == [{"id": n, "body": "é" * 500} for n in range(3000, 0, -1)]
        assert bare.stop() == 0
        assert page.end()["status"] == 503


@pytest.mark.seconds(15)
def test_a_page_resumes_on_another_node(cluster: Cluster) -> None:
    for member in (members := [cluster.add("--allow-origin", ORIGIN) for _ in range(2)]):
        member.environment |= ENVIRONMENT
        member.start()
    cluster.settle()
    first, second = members
    first.sql(SCHEMA)
    first.sql(PROVIDER)
    admin = User.keeper(first)
    with opened(first, token()) as page:
        assert page.subscribe(1, name="ranked") == ACME
    pushed = admin.append("tasks", [{"id": 5, "tenant": "acme", "title": "five", "rank": 15}, {"id": 6, "tenant": "bolt", "rank": 1}])
    until("the provider on both nodes", lambda: call(User.bearing(second, token()), "total")[0] == 200)
    with opened(second, token()) as resumed:
        resumed.rows = page.rows
        rows = resumed.subscribe(1, name="ranked", after=page.tokens[1], wait_for=pushed["token"])
        assert [row["id"] for row in rows] == [2, 5, 4, 1]
