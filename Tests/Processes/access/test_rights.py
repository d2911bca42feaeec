"""Rights where they meet other features: what options name, the steps of releases, and versions that do not serve."""

import json
import re
from pathlib import Path

import pytest
from outputs import in_files
from users import User

from testbed.events import Events
from testbed.node import ROOT, Refused
from testbed.stand_ins import Server
from testbed.support import until

pytestmark = pytest.mark.seconds(10)
SCHEMA = json.dumps({"type": "record", "name": "r", "fields": [{"name": "id", "type": "long"}]})
STAFF = "CREATE TABLE staff (id int PRIMARY KEY, name text, salary int); INSERT INTO staff VALUES (1, 'ada', 98765), (2, 'bob', 1)"


@pytest.fixture
def admin(bare):
    bare.start().sql(f"{STAFF}; CREATE USER dev IN ROLE deployer; CREATE USER guest")
    return User.keeper(bare)


@pytest.fixture
def dev(admin):
    admin.sql("GRANT SELECT ON staff TO dev")
    return admin.token("FOR dev")


@pytest.fixture
def server():
    with Server(lambda _: (200, json.dumps({"id": 1, "schema": SCHEMA}))) as running:
        yield running


def ways(options):
    """Each statement that can give a table these options."""
    table = f"CREATE TABLE n (id bigint) WITH ({options})"
    return [table, f"BEGIN; {table}; COMMIT", table.replace("TABLE", "SOURCE"),
            f"ALTER TABLE own SET ({options})", f"BEGIN; ALTER TABLE own SET ({options}); COMMIT",
            *(f"{verb} RELEASE $${table}$$" for verb in ("PLAN", "STAGE", "APPLY")), f"APPLY RELEASE $${table.replace(' n ', ' own ')}$$"]


def test_each_way_to_name_a_file_a_secret_or_an_address_needs_its_right(admin, dev, server, folder):
    (file := folder / "schema.json").write_text(SCHEMA)
    (key := folder / "key").write_text("a secret")
    dev.sql("CREATE TABLE own (id bigint)")
    registry = f"format = 'avro', schema_registry = '{server.url}'"
    secret = f"{registry}, schema_registry_user = 'u', schema_registry_password = 'file:{key}'"
    hook, schema = f"webhook = 'hmac', webhook_secret = 'file:{key}'", f"format = 'avro', schema = 'file:{file}'"
    for options, right in ((registry, "ON ADDRESSES"), (hook, "ON SECRET"), (schema, "ON FILES")):
        for text in ways(options):
            assert right in dev.refusal(text), text
    admin.sql("GRANT USAGE ON FILES TO dev")
    assert "ON ADDRESSES" in dev.refusal(f"CREATE TABLE n (id bigint) WITH (connector = 'file', path = '{file}', {registry})")
    for verb in ("CREATE SOURCE n", "CHECK CONNECTOR"):
        assert "ON ADDRESSES" in dev.refusal(f"{verb} WITH (connector = 'file', path = '{file}', {registry})")
    dev.sql(f"CREATE TABLE of_file (id bigint) WITH ({schema})")
    admin.sql("REVOKE USAGE ON FILES FROM dev; GRANT USAGE ON ADDRESSES TO dev")
    for text in ways(secret):
        assert "ON SECRET" in dev.refusal(text), text
    assert "ON FILES" in dev.refusal(f"CREATE SINK s FROM staff WITH (connector = 'http', url = '{server.url}', format = 'protobuf', schema = 'file:{file}')")
    assert server.requests == []
    admin.sql(f"GRANT USAGE ON SECRET 'file:{key}' TO dev; GRANT USAGE ON FILES TO dev")
    for place, options in enumerate((secret, hook, schema)):
        dev.sql(f"CREATE TABLE n{place} (id bigint) WITH ({options})")
    # What a table has already needs no right again.
    admin.sql(f"REVOKE USAGE ON SECRET 'file:{key}' FROM dev; REVOKE USAGE ON FILES FROM dev")
    dev.sql("TRUNCATE n1; ALTER TABLE n1 SET (retention = '1 day'); ALTER TABLE n1 ADD COLUMN more int")


def test_a_secret_that_changes_in_place_needs_its_right(admin, dev, server, folder):
    for name in ("own", "other"):
        (folder / name).write_text("X-Key: a secret")
    admin.sql(f"GRANT USAGE ON SECRET 'file:{folder}/own' TO dev; GRANT USAGE ON ADDRESSES TO dev")
    text = f"""CREATE TABLE own (id bigint) WITH (webhook = 'hmac', webhook_secret = 'file:{folder}/{{}}');
        CREATE SINK s FROM own WITH (connector = 'http', url = '{server.url}', headers = 'file:{folder}/{{}}')"""
    dev.sql(text.format("own", "own"))
    for statement in (f"ALTER TABLE own SET (webhook_secret = 'file:{folder}/other')", f"ALTER SINK s SET (headers = 'file:{folder}/other')",
                      *(f"{verb} RELEASE $${text.format(*names)}$$" for verb in ("STAGE", "APPLY") for names in (("other", "own"), ("own", "other")))):
        assert "ON SECRET" in dev.refusal(statement), statement
        assert "other" not in str(dev.sql("SELECT definition FROM dataprism.relations WHERE name IN ('own', 's')"))
    admin.sql(f"GRANT USAGE ON SECRET 'file:{folder}/other' TO dev")
    dev.sql(f"STAGE RELEASE $${text.format('own', 'other')}$$")
    admin.sql(f"REVOKE USAGE ON SECRET 'file:{folder}/other' FROM dev")
    assert "ON SECRET" in dev.refusal("SWITCH RELEASE")
    admin.sql(f"REVOKE USAGE ON SECRET 'file:{folder}/own' FROM dev")
    assert "ON SECRET" in dev.refusal("ALTER TABLE own SET (webhook_tolerance = '1 day')")


def test_all_options_of_a_pushed_table_touch_nothing_without_rights(dev, server, folder):
    (file := folder / "canary").write_text('{"type": "canary_text"}')
    reference = Path(ROOT, "docs/connectors.md").read_text().partition("\n## Reference")[2]
    pushed, formats = reference.partition("**`file`**")[0], reference.partition("### Formats")[2]
    tried = [("json", name) for name in re.findall(r"^\| `(\w+)`", pushed, re.MULTILINE)]
    for format_, text in re.findall(r"\*\*`(\w+)`\*\*(.*?)(?=\*\*`|\Z)", formats, re.DOTALL):
        tried += [(format_, name) for name in re.findall(r"^\| `(\w+)`", text, re.MULTILINE)]
    assert {("protobuf", "schema"), ("json_schema", "schema_registry")} <= set(tried)
    for format_, name in tried:
        for value in (server.url, f"file:{file}"):
            if dev.status(f"CREATE TABLE t (id bigint) WITH (format = '{format_}', {name} = '{value}')") == 200:
                assert b"canary_text" not in dev.request("POST", "/topics/t/records", b"\0\0\0\0\1\2")[2], name
                dev.sql("DROP TABLE t")
    assert server.requests == []


def test_a_release_asks_no_source_through_a_connection_that_it_may_not_make(admin, dev, server):
    admin.sql("CREATE CONNECTION api WITH (connector = 'api', base_url = 'http://127.0.0.1:1'); GRANT USAGE ON CONNECTION api TO dev")
    for create in ("CREATE CONNECTION other", "CREATE OR REPLACE CONNECTION api"):
        source = f"CREATE SOURCE s WITH (connection = '{create.split()[-1]}', url = '/')"
        assert dev.status(f"PLAN RELEASE $${create} WITH (connector = 'api', base_url = '{server.url}'); {source}$$") in (400, 403)
    assert server.requests == []


def test_a_switch_and_a_rollback_need_the_rights_of_their_moment(admin, dev, folder):
    (out := folder / "out").mkdir()
    needed = ["SELECT ON staff", "USAGE ON FILES", "deployer"]
    admin.sql("GRANT USAGE ON FILES TO dev")
    view, sink = "CREATE VIEW one AS SELECT 1 AS n;", f"CREATE SINK copy FROM staff WITH (connector = 'file', path = '{out}', interval = '100 milliseconds')"

    def needs_each(step):
        for right in needed:
            admin.sql(f"REVOKE {right} FROM dev")
            assert right.replace("deployer", "CREATE") in dev.refusal(step)
            assert "copy" not in str(admin.sql("SHOW SINKS"))
            admin.sql(f"GRANT {right} TO dev")
        dev.sql(step)
        assert "copy" in str(admin.sql("SHOW SINKS"))

    dev.sql(f"STAGE RELEASE $${view} {sink}$$ WITH (file = 'a.sql', accept = 'sink:copy')")
    needs_each("SWITCH RELEASE")
    until("the sink's rows", lambda: len(in_files(out, "copy")) == 2)
    dev.sql(f"APPLY RELEASE $${view}$$ WITH (file = 'a.sql', accept = 'drop:copy')")
    # To take the name of a release's relation gives no right to that release.
    admin.sql("GRANT deployer TO guest")
    guest = admin.token("FOR guest")
    guest.sql("CREATE VIEW copy AS SELECT 1")
    guest.refusal("FINISH RELEASE")
    guest.sql("DROP VIEW copy")
    needs_each("ROLLBACK RELEASE WITH (accept = 'sink:copy')")


def test_the_steps_and_the_other_version_go_with_the_ownership(admin, dev):
    dev.sql("CREATE MATERIALIZED VIEW v AS SELECT id FROM staff; APPLY RELEASE 'CREATE MATERIALIZED VIEW v AS SELECT id, name FROM staff'")
    admin.sql("GRANT SELECT ON staff TO guest; ALTER TABLE v OWNER TO guest")
    for text in ("ROLLBACK RELEASE", "FINISH RELEASE", "DIFF RELEASE", "TABLE previous.v"):
        dev.refusal(text)
    guest = admin.token("FOR guest")
    assert len(guest.sql("TABLE previous.v")) == 2
    guest.sql("ROLLBACK RELEASE")


def test_a_release_compares_what_others_have_built_on_it(admin, dev):
    dev.sql("CREATE MATERIALIZED VIEW v AS SELECT id FROM staff")
    admin.sql("CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM v; GRANT SELECT ON total TO dev, guest")
    dev.sql("STAGE RELEASE 'CREATE MATERIALIZED VIEW v AS SELECT id FROM staff WHERE id > 1'")
    assert dev.sql("TABLE staged.total") == [{"n": 1}] and "total" in str(dev.sql("DIFF RELEASE"))
    admin.token("FOR guest").refusal("TABLE staged.total")
    dev.sql("SWITCH RELEASE")


@pytest.mark.parametrize("schema", ["previous", "staged"])
def test_other_versions_are_closed_to_readers(admin, bare, schema):
    wide, narrow = (f"CREATE MATERIALIZED VIEW directory AS SELECT id, name{more}" for more in (", salary FROM staff", " FROM staff WHERE id > 1"))
    admin.sql(wide if schema == "previous" else narrow)
    admin.sql(f"APPLY RELEASE '{narrow}'" if schema == "previous" else f"STAGE RELEASE '{wide}'")
    admin.sql("GRANT SELECT ON directory TO guest; GRANT deployer TO guest; CREATE USER all_reader IN ROLE reader")
    other, guest = f"{schema}.directory", admin.token("FOR guest")
    assert "98765" in str(admin.sql(f"TABLE {other}")) and guest.sql("TABLE directory") == [{"id": 2, "name": "bob"}]
    for user in (guest, admin.token("FOR all_reader")):
        for text in ("TABLE {}", "SELECT salary FROM {} WHERE id = 1", "EXPLAIN TABLE {}", "SUBSCRIBE TO {}", "CREATE TABLE n AS TABLE {}",
                     "CREATE TABLE n (LIKE {})", "CREATE VIEW n AS TABLE {}", "CREATE ALERT n AS TABLE {}", 'TABLE "{}.dead"', "SHOW CREATE {}",
                     "CREATE FUNCTION n() RETURNS int RETURN (SELECT max(salary) FROM {})", "EXPLAIN WHY {}"):
            user.refusal(text.format(other))
        for path in ("", "?key=1", "/changes"):
            assert user.request("GET", f"/views/{other}{path}")[0] == 403, path
    for name in ("information_schema.columns", "pg_attribute", "pg_matviews", "dataprism.views"):
        assert "salary" not in str(guest.sql(f"TABLE {name}")), name
    assert other not in str(guest.sql("SHOW VIEWS")) + guest.request("GET", "/views")[2].decode()
    # The difference since a token of the other version would show that one's rows.
    bare.token = Path(bare.data, "admin.token").read_text().strip()
    with Events(bare, other) as events:
        events.next()
    bare.token = guest.authorization.split()[1]
    with pytest.raises(Refused, match="72000"):
        Events(bare, "directory", f"after={events.token}")


def test_a_kept_version_of_a_table_stops_neither_readers_nor_writers(admin):
    admin.sql("GRANT ALL, HISTORY ON staff TO guest; APPLY RELEASE 'CREATE TABLE staff (id int PRIMARY KEY, name text)' WITH (accept = 'drop:staff.salary')")
    guest = admin.token("FOR guest")
    token = guest.append("staff", [{"id": 3}])["token"]
    assert guest.sql("TABLE staff.dead", after=token) == []
    guest.refusal("TABLE previous.staff")


def test_a_release_takes_back_the_rights_that_its_file_no_longer_states(admin):
    tables = "CREATE TABLE a (id int, note text{}); CREATE TABLE b (id int); CREATE ROLE team;"

    def apply(text):
        admin.sql(f"APPLY RELEASE $${text}$$ WITH (file = 'f.sql')")

    def granted():
        found = {row["privilege"] for row in admin.sql("TABLE dataprism.grants") if row["role"] == "team" and "." not in row["privilege"]}
        return found | {row["policyname"] for row in admin.sql("SELECT policyname FROM pg_policies WHERE schemaname = 'public'")}

    apply(tables.format("") + "GRANT SELECT, INSERT ON a, b TO team; CREATE POLICY own ON b USING (id > 0); ALTER TABLE b ENABLE ROW LEVEL SECURITY")
    admin.sql("GRANT DELETE ON a TO team")
    first = granted()
    assert first == {"SELECT ON a", "INSERT ON a", "DELETE ON a", "SELECT ON b", "INSERT ON b", "own"}
    apply(tables.format(", more int") + "GRANT SELECT (id), INSERT ON a TO team")
    assert granted() == {"SELECT (id) ON a", "INSERT ON a", "DELETE ON a"}
    assert admin.sql("SELECT relrowsecurity FROM pg_class WHERE relname = 'b'") == [{"relrowsecurity": True}]
    effects, = re.findall(r"--accept '([^']*)'", admin.request("POST", "/sql", b"ROLLBACK RELEASE")[2].decode())
    admin.sql(f"ROLLBACK RELEASE WITH (accept = '{effects}')")
    assert granted() == first
    apply(tables.format("") + "CREATE VIEW one AS SELECT 1 AS n")
    assert granted() == {"DELETE ON a"}
