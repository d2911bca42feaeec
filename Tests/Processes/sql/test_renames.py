"""A rename changes no meaning, and a drop is refused or names what goes."""

import pytest
from users import User

from testbed.node import Refused
from testbed.postgres_client import connect
from testbed.support import Bare, until


def test_alerts_expectations_and_comments_follow_their_columns(bare: Bare) -> None:
    bare.start().sql("""
        CREATE TABLE t (id int PRIMARY KEY, a text, b text DEFAULT 'b', n int);
        COMMENT ON COLUMN t.a IS 'first'; COMMENT ON COLUMN t.b IS 'second';
        CREATE EXPECTATION plain ON t CHECK (a <> 'bad');
        CREATE ALERT bad WITH (every = '100 milliseconds') AS SELECT a, n FROM t WHERE a = 'bad';
        ALTER TABLE t RENAME a TO c; ALTER TABLE t RENAME b TO a; ALTER TABLE t RENAME TO u; ALTER TABLE u RENAME c TO b;
        INSERT INTO u (id, b) VALUES (1, 'bad'); INSERT INTO u (id, a) VALUES (2, 'bad')""")
    assert bare.sql("SELECT id FROM plain") == [{"id": 1}] and bare.sql("SELECT a FROM u WHERE id = 1") == [{"a": "b"}]
    assert bare.sql("SELECT col_description('u'::regclass, 2) AS b, col_description('u'::regclass, 3) AS a") == [{"b": "first", "a": "second"}]
    until("one firing", lambda: bare.sql("SELECT labels ->> 'a' AS a FROM bad WHERE status = 'firing'") == [{"a": "bad"}])
    bare.sql("DELETE FROM u WHERE id = 1")
    until("its end", lambda: not bare.sql("SELECT 1 FROM bad WHERE status = 'firing'"))

    with pytest.raises(Refused, match="depend on it: bad"):
        bare.sql("ALTER TABLE u DROP n")
    with pytest.raises(Refused, match="alert:bad"):
        bare.sql("APPLY RELEASE 'CREATE TABLE u (id int PRIMARY KEY, b text, a text)' WITH (accept = 'drop:u.n,values:u.a')")
    with connect(bare) as own:
        notices: list[str] = []
        own.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        own.execute("DROP TABLE u CASCADE")
    assert 'alert "bad" reads "u"' in str(notices) and "drop cascades to expectation plain" in str(notices)


def test_an_alert_follows_a_release_that_renames_its_column(bare: Bare) -> None:
    bare.start().sql("""CREATE TABLE t (who text, team text); INSERT INTO t VALUES ('ann', 'red');
                        CREATE ALERT seen WITH (every = '100 milliseconds') AS SELECT team FROM t WHERE who = 'ann'""")
    for change, team in (("APPLY RELEASE 'CREATE TABLE t (person text, team text)' WITH (accept = 'rename:t.who=person')", "blue"), ("ROLLBACK RELEASE", "green")):
        bare.sql(change)
        bare.sql(f"INSERT INTO t VALUES ('ann', '{team}')")
        until("its firing", lambda team=team: bare.sql(f"SELECT 1 FROM seen WHERE status = 'firing' AND labels ->> 'team' = '{team}'"))


def test_what_others_have_built_follows_and_stays_hidden(bare: Bare) -> None:
    with connect(bare.start()) as own:
        own.execute("CREATE USER ann; CREATE USER bo; GRANT deployer TO ann; GRANT deployer TO bo")
    ann, bo = (User.keeper(bare).token(f"FOR {name}") for name in ("ann", "bo"))
    ann.sql("CREATE TABLE t (id int, x text); INSERT INTO t VALUES (1, 'a'); GRANT SELECT ON t TO bo")
    bo.sql("CREATE ALERT hush_alert AS SELECT x FROM t; CREATE MATERIALIZED VIEW hush_view AS SELECT x FROM t")
    ann.sql("ALTER TABLE t RENAME x TO y")
    assert bo.sql("TABLE hush_view") == [{"x": "a"}]
    assert "hush" not in ann.refusal("ALTER TABLE t DROP y CASCADE")
    ann.sql("""CREATE TABLE hush_members (id int); CREATE TABLE docs (id int); GRANT SELECT ON docs TO bo;
               ALTER TABLE docs ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON docs USING (id IN (SELECT id FROM hush_members))""")
    assert "hush" not in bo.refusal("TABLE docs")
    said = ann.request("POST", "/sql", b"DROP TABLE t CASCADE")
    assert said[0] == 200 and "hush" not in str(said)


def test_a_default_follows_what_it_names(bare: Bare) -> None:
    bare.start().sql("""
        CREATE TYPE mood AS ENUM ('low', 'high'); CREATE SEQUENCE numbers;
        CREATE TABLE t (id bigint DEFAULT nextval('numbers'), m mood DEFAULT 'low', n int);
        INSERT INTO t (n) VALUES (1)""")
    for change in ("ALTER TYPE mood RENAME TO feeling", "ALTER SEQUENCE numbers RENAME TO former", "CREATE SEQUENCE numbers START 100",
                   "ALTER TABLE t RENAME id TO k", "ALTER TABLE t ADD note text"):
        bare.sql(change)
    bare.sql("INSERT INTO t (n) VALUES (2)")
    [row] = bare.sql("SELECT k, m FROM t WHERE n = 2")
    assert 1 < row["k"] < 100 and row["m"] == "low"
    bare.sql("CREATE SCHEMA far; CREATE SEQUENCE far.numbers; CREATE TABLE near (id bigint DEFAULT nextval('far.numbers'))")
    for drop in ("DROP TYPE feeling", "DROP SEQUENCE former", "DROP SCHEMA far CASCADE"):
        with pytest.raises(Refused, match="2BP01"):
            bare.sql(drop)
