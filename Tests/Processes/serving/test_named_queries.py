"""A NOSQL role calls the functions that it was granted, and nothing else."""

import json
import re
import subprocess

import psycopg
import pytest
from application import call, serve, token
from users import User

from testbed.pace import PATIENCE_SECONDS
from testbed.postgres_client import address, connect
from testbed.postgres_programs import PROGRAMS
from testbed.support import Bare

pytestmark = pytest.mark.seconds(3)


@pytest.fixture
def admin(bare: Bare) -> User:
    return serve(bare)


@pytest.fixture
def browser(admin: User) -> User:
    return User.bearing(admin.node, token())


def test_a_named_query_takes_values_and_keeps_its_order(admin: User, browser: User) -> None:
    assert call(browser, "ranked") == (200, [{"id": 2, "title": "two"}, {"id": 4, "title": "four"}, {"id": 1, "title": "one"}])
    for arguments in ({"least_rank": 25}, [25], ["25"]):
        assert call(browser, "public.ranked", arguments) == (200, [{"id": 1, "title": "one"}])
    for text in ("three", "x' OR true --", "x') UNION TABLE tasks --", "$1", "\\'", None):
        assert call(browser, "titled", {"wanted": text}) == (200, [])
    for name, arguments, status, reason in [
        ("ranked", {"least_rank": "1); TABLE salaries --"}, 400, "invalid input"), ("ranked", {'least_rank" => 1) --': 1}, 400, "least_rank integer"),
        ("ranked", [1, 2], 400, "2 values"), ("titled", {}, 400, "wanted text"), ("ranked", 5, 400, "object or array"), ("titled", ["\0"], 400, "JSON"),
        ("titled", ["x" * 70_000], 413, "bytes"), ("pay", None, 404, "no named query"), ("missing", None, 404, "no named query"),
        ("generate_series", [1, 2], 404, "no named query"), ("tasks", None, 404, "no named query"),
    ]:
        found, (error,) = call(browser, name, arguments)
        assert found == status and reason in json.dumps(error), (name, error)
    assert call(User.bearing(admin.node, token(role="staff")), "pay") == (200, [])

    admin.sql("""CREATE FUNCTION echo(words text[], document jsonb, big numeric, flag boolean) RETURNS TABLE (w text[], d jsonb, b text, f boolean)
                     LANGUAGE sql AS 'SELECT words, document, big::text, flag';
                 CREATE FUNCTION ranked(least_rank text) RETURNS SETOF salaries LANGUAGE sql AS 'TABLE salaries';
                 GRANT EXECUTE ON FUNCTION echo TO web""")
    words = ['a"b', "c\\", "{d,e}", "NULL", None, ""]
    assert call(browser, "echo", [words, "text", 10 ** 30 + 1, True]) == (200, [{"w": words, "d": "text", "b": str(10 ** 30 + 1), "f": True}])
    # SQL itself would prefer the function that takes a text.
    assert call(browser, "ranked", ["25"]) == (200, [{"id": 1, "title": "one"}])


def test_a_whole_call_gives_what_postgres_gives_and_has_the_plan_of_its_query(db: psycopg.Connection, postgres: str) -> None:
    page = "SELECT id, weight FROM items WHERE id > {} ORDER BY id LIMIT {}"
    bodies = [page.format("least_id", "most"), "SELECT id, weight FROM items ORDER BY weight DESC, id OFFSET least_id",
              "SELECT id, weight / 4.0 FROM items ORDER BY 2, 1 DESC LIMIT most", "SELECT id, 7::smallint FROM items ORDER BY -id",
              "SELECT weight, count(*) FROM items GROUP BY 1 ORDER BY sum(id) LIMIT most", "SELECT least_id, most UNION ALL SELECT 9, NULL ORDER BY 1 DESC",
              "WITH RECURSIVE up (n) AS (SELECT least_id UNION ALL SELECT n + 1 FROM up WHERE n < 6) SELECT n, most FROM up ORDER BY n DESC"]
    with psycopg.connect(postgres, autocommit=True) as oracle:
        for session in (db, oracle):
            session.execute("CREATE TABLE items (id int PRIMARY KEY, weight int); INSERT INTO items SELECT n, n * 7 % 5 FROM generate_series(1, 9) n")
            for number, body in enumerate(bodies):
                session.execute(f"CREATE FUNCTION f{number}(least_id int, most int) RETURNS TABLE (a int, b int) LANGUAGE sql AS $${body}$$")
        for number, body in enumerate(bodies):
            for arguments in ("2, 4", "most => NULL, least_id => 1 + 1", *["(SELECT 3), 2"] * ("RECURSIVE" not in body)):
                text = f"SELECT * FROM f{number}({arguments})"
                assert db.execute(text).fetchall() == oracle.execute(text).fetchall(), (body, arguments)
    plans = [db.execute(f"EXPLAIN {text}").fetchall()[1:] for text in ("SELECT * FROM f0(2, 4)", page.format(2, 4))]
    assert plans[0] == plans[1]


def test_a_recursive_function_takes_values_of_the_query_around_it(db: psycopg.Connection, postgres: str) -> None:
    with psycopg.connect(postgres, autocommit=True) as oracle:
        for session in (db, oracle):
            session.execute("""CREATE TABLE parts (id int PRIMARY KEY, parent int, label text);
                INSERT INTO parts VALUES (1, NULL, 'a'), (2, 1, 'b'), (3, 2, 'c'), (4, 2, 'd');
                CREATE FUNCTION below(mark text, top int) RETURNS TABLE (part int, marked text) LANGUAGE sql AS $$WITH RECURSIVE found AS (
                    SELECT id FROM parts WHERE id = top UNION ALL SELECT p.id FROM parts p JOIN found ON p.parent = found.id) SELECT id, mark FROM found$$;
                CREATE FUNCTION up_to(most int) RETURNS SETOF int LANGUAGE sql
                    AS 'WITH RECURSIVE up (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM up WHERE n < most) TABLE up'""")
        for source in ("below('x', (SELECT max(parent) FROM parts))", "below((SELECT 'y'), (SELECT NULL::int))", "parts, below(label, parent)",
                       "parts LEFT JOIN below(label, (SELECT min(id) FROM parts) + id) ON true"):
            text = f"SELECT part, marked FROM {source} ORDER BY 1, 2"
            assert db.execute(text).fetchall() == oracle.execute(text).fetchall(), source
    with pytest.raises(psycopg.errors.FeatureNotSupported, match="WITH RECURSIVE over columns of the query around it"):
        db.execute("SELECT * FROM up_to((SELECT 3))")


def test_a_nosql_role_reaches_no_other_route_or_port(admin: User, browser: User) -> None:
    admin.sql("GRANT writer, operator, deployer TO web")
    for template, methods in json.loads(admin.request("GET", "/openapi.json")[2])["paths"].items():
        if template in ("/queries/{name}", "/live", "/healthz", "/readyz"):
            continue
        for method in methods:
            status, _, body = browser.request(method.upper(), re.sub(r"\{\w+}", "tasks", template), b"SELECT 1" if method == "post" else None)
            assert status == 403 and b"only call named queries" in body, template
    kept = User.bearing(admin.node, token(), keeps=True)
    assert (call(kept, "total")[0], kept.status("TABLE tasks"), kept.request("POST", "/topics/salaries/records", b'{"id":1}')[0]) == (200, 403, 403)
    assert "NOSQL" in User.bearing(admin.node, token(role=["staff", "web"])).refusal("SELECT 1")

    admin.node.token = admin.authorization.split()[1]
    with pytest.raises(psycopg.OperationalError, match="only call named queries"):
        connect(admin.node, user="token", password=token())
    admin.sql("CREATE USER bob IN ROLE staff; CREATE USER root IN ROLE admin, web")
    assert admin.token("FOR root").status("SELECT 1") == 200
    assert "NOSQL" in admin.token("FOR root WITH (scope = 'web')").refusal("SELECT 1")
    with connect(admin.node, user="token", password=admin.sql("CREATE TOKEN FOR bob")[0]["token"]) as session:
        session.execute("TABLE salaries")
        admin.sql("ALTER ROLE staff NOSQL")
        with pytest.raises(psycopg.Error, match="revoked"):
            session.execute("TABLE salaries")
    assert admin.sql("SELECT name FROM dataprism.roles WHERE nosql ORDER BY 1") == [{"name": "staff"}, {"name": "web"}]
    admin.sql("ALTER ROLE web SQL")
    assert browser.status("TABLE tasks") == 200
    assert "ready-made" in admin.refusal("ALTER ROLE public NOSQL", 400)
    assert "ALTER ROLE web NOSQL" in admin.refusal("CREATE ROLE IF NOT EXISTS web NOSQL", 400)
    assert {"forbid staff to send SQL", "allow web to send SQL"} <= {row["action"] for row in admin.sql("SHOW AUDIT")}


def test_execute_stays_with_its_function_and_is_dumped(admin: User, browser: User) -> None:
    admin.sql("CREATE OR REPLACE FUNCTION total() RETURNS TABLE (tasks bigint) LANGUAGE sql AS 'SELECT -count(*) FROM tasks'")
    admin.sql("ALTER TABLE tasks RENAME rank TO place")
    assert (call(browser, "total"), call(browser, "ranked", [25])) == ((200, [{"tasks": -3}]), (200, [{"id": 1, "title": "one"}]))
    admin.node.token = admin.authorization.split()[1]
    dump = subprocess.run([PROGRAMS / "pg_dump", "-s", address(admin.node, "token")], capture_output=True, text=True,
                          timeout=PATIENCE_SECONDS, check=True, env={"PGPASSWORD": admin.node.token}).stdout
    grants = [line for line in dump.splitlines() if line.startswith(("GRANT", "REVOKE")) and " FUNCTION " in line]
    assert len(grants) == 4 and "GRANT ALL ON FUNCTION public.total() TO web;" in grants, grants
    assert admin.sql("""SELECT has_function_privilege('web', 'total()', 'EXECUTE') AS granted, has_function_privilege('web', 'pay()', 'EXECUTE') AS other,
                        has_function_privilege('staff', 'pay()', 'EXECUTE') AS with_sql""") == [{"granted": True, "other": False, "with_sql": True}]
    admin.sql("REVOKE EXECUTE ON FUNCTION total, ranked FROM web")
    assert call(browser, "total")[0] == call(browser, "ranked")[0] == 404
    admin.sql("\n".join(grants))
    assert call(browser, "total")[0] == call(browser, "ranked")[0] == 200
    admin.sql("DROP FUNCTION total; CREATE FUNCTION total() RETURNS SETOF salaries LANGUAGE sql AS 'TABLE salaries'")
    assert call(browser, "total")[0] == 404
    admin.sql("REVOKE SELECT ON tasks FROM web")
    assert call(browser, "ranked")[0] == 403


def test_a_release_switches_named_queries_and_their_grants(admin: User) -> None:
    def release(value: int, grant: str) -> str:
        return f"""APPLY RELEASE $file$CREATE FUNCTION answer() RETURNS TABLE (n int) LANGUAGE sql AS 'SELECT {value}';
                   CREATE ROLE staff NOSQL; {grant}$file$"""

    def accepted(text: str) -> None:
        effects = re.search(r"--accept '?([^' ]*)", admin.refusal(text, 422))[1]
        assert effects.startswith("grant:staff:answer")
        admin.sql(f"{text} WITH (accept = '{effects}')")

    browser, grant = User.bearing(admin.node, token(role="staff")), "GRANT EXECUTE ON FUNCTION answer TO staff"
    admin.sql(release(1, ""))
    assert "NOSQL" in browser.refusal("SELECT 1") and call(browser, "answer")[0] == 404
    accepted(release(2, grant))
    assert call(browser, "answer") == (200, [{"n": 2}])
    admin.sql("ROLLBACK RELEASE")
    assert call(browser, "answer")[0] == 404 and "NOSQL" in browser.refusal("SELECT 1")
    assert admin.sql("SELECT * FROM answer()") == [{"n": 1}]
