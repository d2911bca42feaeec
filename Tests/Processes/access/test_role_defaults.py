"""Default privileges and the settings of roles. PostgreSQL itself is the oracle wherever it has the same statement."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest
from beside_postgres import Pair
from users import User

from testbed.postgres_client import address
from testbed.postgres_programs import PROGRAMS
from testbed.support import Bare, until

pytestmark = pytest.mark.seconds(5)
USERS = """CREATE ROLE team; CREATE ROLE analysts;
    CREATE USER boss SUPERUSER PASSWORD 'secret'; CREATE USER ada PASSWORD 'secret' IN ROLE team;
    CREATE USER bob PASSWORD 'secret' IN ROLE analysts; CREATE USER eve PASSWORD 'secret'"""
SCHEMAS = """CREATE SCHEMA sales; CREATE SCHEMA hr; GRANT ALL ON SCHEMA public, sales, hr TO ada, team;
    GRANT USAGE ON SCHEMA sales, hr TO PUBLIC"""


@pytest.fixture
def admin(bare: Bare) -> User:
    bare.start().sql("CREATE USER first")
    keeper = User.keeper(bare)
    keeper.sql(f"{USERS}; {SCHEMAS}")
    bare.token = Path(bare.data, "admin.token").read_text().strip()
    return keeper


class Both:
    """The node and PostgreSQL, with the same users. Each script runs in new sessions."""

    def __init__(self, *urls: str) -> None:
        self.urls = urls

    def run(self, user: str, script: str, options: str = "") -> None:
        connections = [psycopg.connect(url, user=user, password="secret", options=options, autocommit=True) for url in self.urls]
        pair = Pair(*connections)
        pair.run(script)
        for connection in connections:
            connection.close()
        assert not pair.differences, f"as {user}:\n" + "\n".join(pair.differences)

    def psql(self, command: str) -> str:
        ours, theirs = (
            sorted(subprocess.run([PROGRAMS / "psql", "-XAt", "-d", f"{url}?user=boss&password=secret", "-c", command], capture_output=True,
                                  text=True, check=True).stdout.replace("|", "\n").splitlines()) for url in self.urls)
        assert ours == theirs
        return "\n".join(ours)


@pytest.fixture
def both(admin: User, postgres: str) -> Iterator[Both]:
    with psycopg.connect(postgres, autocommit=True) as connection:
        connection.execute(f"{USERS}; {SCHEMAS}")
    yield Both(address(admin.node), postgres)


# The letter of MAINTAIN came with PostgreSQL 17.
ACLS = """SELECT pg_get_userbyid(defaclrole), (SELECT nspname FROM pg_namespace WHERE oid = defaclnamespace), defaclobjtype::text, \
replace(item::text, 'Dxtm', 'Dxt') COLLATE "C" FROM pg_default_acl, unnest(defaclacl) AS item ORDER BY 1, 2, 3, 4"""
RIGHTS = """SELECT relname, who, what FROM pg_class, unnest(ARRAY['bob', 'eve']) AS who, unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS what \
WHERE relname LIKE 'r\\_%' AND relkind IN ('r', 'v', 'm') AND has_table_privilege(who, pg_class.oid, what) ORDER BY 1, 2, 3"""
SETTINGS = "SELECT setdatabase <> 0, (SELECT rolname FROM pg_roles WHERE oid = setrole), setconfig FROM pg_db_role_setting ORDER BY 1, 2"
SHOWN = "SELECT current_user, current_setting('TimeZone'), current_setting('search_path'), current_setting('lock_timeout')"


def test_default_privileges_are_those_of_postgres(both: Both) -> None:
    both.run("ada", """
        CREATE TABLE r_before (a int)
        ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO analysts
        ALTER DEFAULT PRIVILEGES IN SCHEMA sales GRANT INSERT, UPDATE ON TABLES TO eve, GROUP analysts WITH GRANT OPTION
        ALTER DEFAULT PRIVILEGES IN SCHEMA hr FOR ROLE team GRANT DELETE ON TABLES TO PUBLIC
        ALTER DEFAULT PRIVILEGES IN SCHEMA hr REVOKE SELECT ON TABLES FROM analysts
        ALTER DEFAULT PRIVILEGES FOR USER CURRENT_USER GRANT USAGE, SELECT ON SEQUENCES TO bob
        ALTER DEFAULT PRIVILEGES GRANT ALL PRIVILEGES ON ROUTINES TO bob
        ALTER DEFAULT PRIVILEGES IN SCHEMA hr GRANT USAGE ON TYPES TO bob
        ALTER DEFAULT PRIVILEGES FOR ROLE bob GRANT SELECT ON TABLES TO ada
        ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO nobody
        ALTER DEFAULT PRIVILEGES IN SCHEMA nowhere GRANT SELECT ON TABLES TO bob
        ALTER DEFAULT PRIVILEGES IN SCHEMA hr GRANT CREATE ON SCHEMAS TO bob
        ALTER DEFAULT PRIVILEGES GRANT EXECUTE ON TABLES TO bob
        ALTER DEFAULT PRIVILEGES GRANT SELECT (a) ON TABLES TO bob
        ALTER DEFAULT PRIVILEGES GRANT SELECT ON VIEWS TO bob
        CREATE TABLE r_plain (a int)
        CREATE TABLE sales.r_orders (a int)
        CREATE VIEW hr.r_view AS SELECT 1 AS a
        CREATE MATERIALIZED VIEW r_counted AS SELECT count(*) FROM r_before; SELECT 1
        CREATE TABLE r_copied AS SELECT 1 AS a
        CREATE SEQUENCE numbers
        ALTER TABLE r_before SET SCHEMA sales
        SET ROLE team
        CREATE TABLE hr.r_of_team (a int)
        RESET ROLE""")
    both.run("boss", f"{ACLS}\n{RIGHTS}\nALTER DEFAULT PRIVILEGES FOR ROLE nobody GRANT SELECT ON TABLES TO ada")
    assert "eve=a*w*/ada" in both.psql(r"\ddp sales")
    both.run("bob", "SELECT nextval('numbers')\nSELECT setval('numbers', 9)\nSELECT * FROM r_copied\nSELECT * FROM sales.r_before")
    both.run("eve", "SELECT * FROM r_copied\nGRANT INSERT ON sales.r_orders TO team")
    # What was revoked from one relation does not come back with its new version.
    both.run("ada", """
        REVOKE SELECT ON r_plain, r_copied, hr.r_view FROM analysts
        ALTER TABLE r_plain ADD b int
        TRUNCATE r_copied
        CREATE OR REPLACE VIEW hr.r_view AS SELECT 2 AS a
        ALTER DEFAULT PRIVILEGES IN SCHEMA sales REVOKE GRANT OPTION FOR INSERT ON TABLES FROM eve
        ALTER DEFAULT PRIVILEGES IN SCHEMA sales REVOKE UPDATE ON TABLES FROM eve CASCADE
        CREATE TABLE sales.r_later (a int)""")
    both.run("boss", f"""
        {RIGHTS}
        ALTER SCHEMA sales RENAME TO shop
        {ACLS}
        DROP SCHEMA shop CASCADE
        CREATE SCHEMA shop AUTHORIZATION ada
        ALTER DEFAULT PRIVILEGES GRANT USAGE, CREATE ON SCHEMAS TO eve
        CREATE SCHEMA open
        {ACLS}""")
    both.run("ada", "CREATE TABLE shop.r_again (a int)")
    both.run("eve", "CREATE TABLE open.t (a int)\nCREATE TABLE shop.t (a int)")
    both.run("boss", RIGHTS)


def test_default_privileges_in_a_transaction_are_those_of_postgres(both: Both) -> None:
    both.run("boss", f"""
        ALTER DEFAULT PRIVILEGES GRANT SELECT, DELETE ON TABLES TO eve
        BEGIN; ALTER DEFAULT PRIVILEGES GRANT UPDATE ON TABLES TO bob; ALTER ROLE bob SET lock_timeout = 5; ROLLBACK
        BEGIN
        CREATE TABLE r_first (a int)
        CREATE SCHEMA fresh
        ALTER DEFAULT PRIVILEGES IN SCHEMA fresh GRANT INSERT ON TABLES TO bob
        ALTER DEFAULT PRIVILEGES REVOKE SELECT ON TABLES FROM eve
        CREATE TABLE fresh.r_second (a int)
        ALTER TABLE fresh.r_second ADD b int
        SAVEPOINT s
        ALTER DEFAULT PRIVILEGES GRANT UPDATE ON TABLES TO eve
        ROLLBACK TO s
        CREATE VIEW r_third AS SELECT 1 AS a
        REVOKE DELETE ON r_third FROM eve
        ALTER ROLE eve SET lock_timeout = 7
        COMMIT
        CREATE TABLE fresh.r_fourth (a int); ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO bob; CREATE TABLE r_fifth (a int)
        BEGIN; DROP TABLE r_first; CREATE TABLE r_first (a int); COMMIT
        {RIGHTS}
        {ACLS}
        {SETTINGS}""")


def test_the_settings_of_roles_are_those_of_postgres(both: Both) -> None:
    both.run("boss", f"""
        ALTER ROLE ALL SET lock_timeout = '1s'
        ALTER ROLE ALL SET TIME ZONE 'Asia/Tokyo'
        ALTER DATABASE dataprism SET lock_timeout = '2s'
        ALTER ROLE ada IN DATABASE dataprism SET timezone TO 'Europe/Berlin'
        ALTER USER ada SET timezone = 'America/Lima'
        ALTER ROLE ada SET search_path = sales, "$user", public
        ALTER ROLE ada SET app.tenant = 'acme'
        ALTER ROLE analysts SET lock_timeout = '9s'
        ALTER ROLE eve SET lock_timeout = 3000
        ALTER ROLE eve SET default_transaction_read_only = on
        ALTER ROLE ada SET nothing = 1
        ALTER ROLE ada SET lock_timeout = 'soon'
        ALTER ROLE ada SET server_version = '1'
        ALTER ROLE nobody SET lock_timeout = 1
        ALTER ROLE ada IN DATABASE nowhere SET lock_timeout = 1
        {SETTINGS}
        SELECT rolname, rolconfig FROM pg_roles WHERE rolname IN ('ada', 'bob', 'eve') ORDER BY 1
        SELECT useconfig FROM pg_user WHERE usename = 'eve'""")
    assert "TimeZone=Europe/Berlin" in both.psql(r"\drds")
    both.run("bob", SHOWN)
    both.run("eve", f"{SHOWN}\nCREATE TEMP TABLE t (a int)")
    going_back = f"""{SHOWN}
        SET timezone = 'UTC'; SET search_path = hr; SET lock_timeout = 1
        RESET timezone
        {SHOWN}
        RESET ALL
        {SHOWN}
        SET search_path = hr; SET app.tenant = 'bolt'
        DISCARD ALL
        {SHOWN}, current_setting('app.tenant'), '2024-07-01 12:00+00'::timestamptz::text"""
    both.run("ada", going_back)
    both.run("ada", going_back, options="-c timezone=Africa/Cairo -c lock_timeout=4s")
    both.run("ada", """
        ALTER ROLE bob SET lock_timeout = 1
        ALTER ROLE team SET lock_timeout = 1
        ALTER ROLE ALL SET lock_timeout = 1
        ALTER DATABASE dataprism RESET ALL
        ALTER ROLE ada SET app.tenant = 'bolt'
        ALTER ROLE ada RESET app.tenant
        ALTER ROLE ada SET role = analysts
        ALTER ROLE ada RESET ALL
        SET lock_timeout = '5s'
        ALTER ROLE CURRENT_USER SET lock_timeout FROM CURRENT
        ALTER ROLE SESSION_USER IN DATABASE dataprism SET timezone TO DEFAULT
        ALTER ROLE ada SET role = team""")
    both.run("ada", f"{SHOWN}, session_user\nSET ROLE NONE\nRESET ALL\n{SHOWN}\nRESET ROLE\n{SHOWN}")
    both.run("boss", f"REVOKE team FROM ada; ALTER ROLE ALL RESET ALL\nDROP ROLE eve\nCREATE ROLE eve\n{SETTINGS}")
    both.run("ada", SHOWN)


def test_no_role_stores_consent_or_what_would_lock_administrators_out(admin: User) -> None:
    for setting in ["accept = 'rows:t'", "accept_loss = on", "as_of = '1 hour ago'", "transaction_read_only = on"]:
        for role in ["ada", "ALL"]:
            assert "cannot be set for a role" in admin.refusal(f"ALTER ROLE {role} SET {setting}", 400)
    assert "cannot be set for a role" in admin.refusal("SET accept = 'rows:t'; ALTER ROLE ada SET \"ACCEPT\" FROM CURRENT", 400)
    for role in ["admin", "ALL"]:
        assert "Set it for each user" in admin.refusal(f"ALTER ROLE {role} SET role = team", 400)
    scoped = admin.token("FOR ada WITH (scope = 'reader')")
    scoped.refusal("ALTER ROLE ada SET search_path = hr")
    scoped.refusal("ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO eve")
    assert admin.sql("TABLE pg_db_role_setting") == []
    admin.sql("ALTER ROLE ada SET app.key = 'hush'; ALTER DEFAULT PRIVILEGES FOR ROLE ada GRANT SELECT ON TABLES TO bob")
    eve = admin.token("FOR eve")
    assert eve.sql("TABLE pg_db_role_setting") == eve.sql("TABLE pg_default_acl") == []
    assert "hush" not in json.dumps(eve.sql("TABLE pg_roles") + admin.sql("SHOW AUDIT"))


def test_settings_hold_over_http_and_in_commands(admin: User, bare: Bare) -> None:
    for schema in ["public", "sales"]:
        admin.sql(f"""CREATE TABLE {schema}.t (id int PRIMARY KEY, tenant text, at timestamptz);
            INSERT INTO {schema}.t VALUES (1, '{schema}', '2024-07-01 12:00+00'), (2, 'other', NULL); GRANT SELECT ON {schema}.t TO team""")
    admin.sql("""ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (tenant = current_setting('app.tenant', true));
        ALTER ROLE ada SET search_path = sales; ALTER ROLE ada SET timezone = 'Europe/Berlin'; ALTER ROLE ada SET app.tenant = 'public';
        ALTER ROLE ada SET statement_timeout = '40s'; ALTER ROLE ada SET role = team""")
    # A user whose sessions begin with another role still gets tokens.
    token = User.named(bare, "ada", "secret").sql("CREATE TOKEN")[0]["token"]
    ada = User.bearing(bare, token)
    assert ada.sql("SELECT * FROM t WHERE id = 1") == [{"id": 1, "tenant": "sales", "at": "2024-07-01 14:00:00+02"}]
    assert ada.sql("SET search_path = hr; RESET ALL; SELECT current_schema AS s, current_user AS u") == [{"s": "sales", "u": "team"}]
    asking = b"SELECT current_setting('statement_timeout') AS s"
    assert [json.loads(ada.request("POST", path, asking)[2])["s"] for path in ["/sql", "/sql?query_timeout=50"]] == ["40s", "50s"]
    public = {"id": 1, "tenant": "public", "at": "2024-07-01 12:00:00+00"}
    assert json.loads(ada.request("GET", "/views/t")[2]) == public
    assert json.loads(ada.request("POST", "/sql", b"TABLE t", {"Dataprism-Settings": "standard"})[2]) == public
    bare.environment["DATAPRISM_TOKEN"] = token
    assert "sales,2024-07-01 14:00:00+02" in bare.command("sql", "--csv", "-c", "SET timezone = 'UTC'; RESET timezone; TABLE t")


def test_a_team_owns_and_shares_what_its_members_release(admin: User, bare: Bare) -> None:
    admin.sql("ALTER ROLE ada SET role = team; ALTER ROLE ada SET search_path = hr")
    ada, bob = admin.token("FOR ada"), admin.token("FOR bob")
    ada.sql("ALTER DEFAULT PRIVILEGES IN SCHEMA sales GRANT SELECT ON TABLES TO analysts")
    text = "CREATE TABLE sales.t (a int); CREATE TABLE inner_table (a int); CREATE VIEW sales.closed AS SELECT 1 AS a; REVOKE SELECT ON sales.closed FROM analysts;"
    ada.sql(f"STAGE RELEASE '{text}' WITH (file = 'shop')")
    bob.refusal('TABLE staged."sales.t"')
    ada.sql("SWITCH RELEASE")
    assert bob.sql("TABLE sales.t") == []
    bob.refusal("TABLE sales.closed")
    bob.refusal("TABLE public.inner_table")
    assert {row["owner"] for row in admin.sql("TABLE dataprism.relations")} == {"team"}
    # Neither a second switch nor a new version brings back what was revoked.
    ada.sql("REVOKE SELECT ON sales.t FROM analysts; ROLLBACK RELEASE WITH (accept = 'drop:inner_table, drop:sales.t'); SWITCH RELEASE; ALTER TABLE sales.t ADD b int")
    bob.refusal("TABLE sales.t")
    # The defaults of the moment of the switch count.
    ada.sql("STAGE RELEASE 'CREATE VIEW sales.late AS SELECT 1 AS a'")
    ada.sql("ALTER DEFAULT PRIVILEGES IN SCHEMA sales REVOKE ALL ON TABLES FROM analysts; SWITCH RELEASE")
    bob.refusal("TABLE sales.late")
    ada.sql("ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO bob")
    ada.sql("APPLY RELEASE 'CREATE VIEW direct AS SELECT 1 AS a' WITH (gate = false)")
    assert bob.sql("TABLE direct") == [{"a": 1}]


def test_a_release_reads_with_the_settings_of_its_role_but_moves_and_rebuilds_nothing(admin: User) -> None:
    admin.sql("""CREATE TABLE sales.orders (at timestamptz); INSERT INTO sales.orders VALUES ('2024-07-01 23:00+00');
        ALTER ROLE boss SET search_path = sales; ALTER ROLE boss SET timezone = 'Asia/Tokyo'""")
    boss = admin.token("FOR boss")
    first = "CREATE MATERIALIZED VIEW of_admin AS SELECT at::date AS day FROM sales.orders;"
    second = first + "CREATE MATERIALIZED VIEW of_boss AS SELECT at::date AS day FROM orders;"
    changes = [user.sql(f"APPLY RELEASE '{text}' WITH (file = 'shop')")[0]["changes"] for user, text in [(admin, first), (boss, second)]]
    assert changes == [["added of_admin"], ["added of_boss"]]
    for statement in ("SELECT 1", "ALTER TABLE sales.orders ADD note text"):
        admin.sql(statement)
        assert boss.sql(f"APPLY RELEASE '{second}' WITH (file = 'shop')")[0]["result"] == "unchanged"
    assert admin.sql("TABLE of_admin") + admin.sql("TABLE of_boss") == [{"day": "2024-07-01"}, {"day": "2024-07-02"}]


def test_a_revocation_is_part_of_the_change_that_creates_its_relation(admin: User, bare: Bare) -> None:
    admin.sql("ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO eve; ALTER DEFAULT PRIVILEGES GRANT CREATE ON SCHEMAS TO eve")
    admin.sql("BEGIN; CREATE TABLE t (id int); REVOKE SELECT ON t FROM eve; COMMIT; INSERT INTO t VALUES (1)")
    admin.sql("APPLY RELEASE 'CREATE VIEW v AS TABLE t; REVOKE SELECT ON v FROM eve' WITH (gate = false)")
    actions = [row["action"] for row in admin.sql("SHOW AUDIT")]
    assert "create t, revoke SELECT ON t from eve" in actions
    assert [action for action in actions if "v serves" in action and "revoke SELECT ON v from eve" in action]
    # Neither the copy that gives a table its key nor the schemas of a release are new objects of the user.
    admin.sql("DROP VIEW v; ALTER TABLE t ADD PRIMARY KEY (id); ALTER TABLE t ADD b int")
    assert [row["right"] for row in admin.sql("SHOW GRANTS") if row["role"] == "eve"] == [
        "CREATE ON NEW SCHEMAS OF admin", "SELECT ON NEW TABLES OF admin"]


def test_rights_that_postgres_lacks_have_defaults_too(admin: User) -> None:
    admin.sql("""ALTER DEFAULT PRIVILEGES GRANT USAGE ON CONNECTIONS TO eve; ALTER DEFAULT PRIVILEGES GRANT SELECT, HISTORY ON TABLES TO eve""")
    admin.sql("ALTER DEFAULT PRIVILEGES GRANT EXECUTE ON FUNCTIONS TO eve")
    admin.sql("""CREATE CONNECTION bus WITH (connector = 'kafka', brokers = '127.0.0.1:1'); CREATE TABLE t (a int);
        CREATE SINK out FROM t WITH (connector = 'blackhole'); CREATE FUNCTION plain() RETURNS int RETURN 1""")
    admin.sql(f"""CREATE CONNECTION ai WITH (connector = 'api', base_url = '{admin.node.url}'); REVOKE USAGE ON CONNECTION ai FROM eve;
        CREATE FUNCTION asked(text text) RETURNS text RECORDED WITH (connection = 'ai', model = 'm', prompt = 'Why?')""")
    assert [row["right"] for row in admin.sql("SHOW GRANTS") if row["role"] == "eve" and " NEW " not in row["right"]] == [
        "EXECUTE ON FUNCTION asked", "HISTORY ON t", "SELECT ON t", "USAGE ON CONNECTION bus"]


def test_defaults_outlast_a_restart_and_a_dump_but_not_their_role(admin: User, bare: Bare) -> None:
    admin.sql("""ALTER DEFAULT PRIVILEGES FOR ROLE team IN SCHEMA hr GRANT SELECT ON TABLES TO eve, bob;
        ALTER DEFAULT PRIVILEGES FOR ROLE eve GRANT INSERT ON TABLES TO bob; ALTER ROLE eve SET lock_timeout = 7""")
    bare.kill()
    bare.start()
    assert admin.token("FOR eve").sql("SHOW lock_timeout") == [{"lock_timeout": "7ms"}]
    dump = subprocess.run([PROGRAMS / "pg_dump", "-d", f"{address(bare, 'boss')}?password=secret"], capture_output=True, text=True, check=True).stdout
    statements = [line for line in dump.splitlines() if line.startswith("ALTER DEFAULT")]
    before = admin.sql(ACLS)
    admin.sql("DROP USER eve; CREATE USER eve")
    assert "eve" not in json.dumps(admin.sql(ACLS) + admin.sql(SETTINGS))
    admin.sql("\n".join(statements))
    assert len(statements) == 3 and admin.sql(ACLS) == before


@pytest.mark.seconds(15)
def test_all_nodes_of_a_cluster_have_the_defaults(cluster) -> None:
    a, b = cluster.start(2)
    a.sql("CREATE ROLE team; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO team; ALTER ROLE ALL SET timezone = 'Asia/Tokyo'")
    until("the setting on the other node", lambda: b.sql("SHOW timezone") == [{"timezone": "Asia/Tokyo"}])
    b.sql("CREATE TABLE t (a int)")
    until("the grant on the first node", lambda: {"role": "team", "right": "SELECT ON t"} in a.sql("SHOW GRANTS"))
