"""Generated columns, beside PostgreSQL where it has the same."""

from pathlib import Path

import psycopg
import pytest

from testbed.postgres_client import connect
from testbed.support import Bare, until

TABLE = """CREATE TABLE g (id serial PRIMARY KEY, net numeric, doc jsonb, gross numeric(8,2) GENERATED ALWAYS AS (net * 1.19) STORED,
    code int NOT NULL GENERATED ALWAYS AS (coalesce((doc->>'code')::int, id * 2)) STORED CHECK (code < 100))"""
STATEMENTS = [
    "INSERT INTO g (net) VALUES (10), (NULL) RETURNING *",
    """INSERT INTO g VALUES (DEFAULT, 1.005, '{"code": 7}', DEFAULT, DEFAULT) RETURNING *""",
    "INSERT INTO g (id, gross) VALUES (9, 1)",
    "INSERT INTO g SELECT 9, 1, NULL, 1",
    """INSERT INTO g (id, doc) VALUES (9, '{"code": "x"}')""",
    """INSERT INTO g (id, doc) VALUES (9, '{"code": 100}')""",
    "INSERT INTO g (id, net) VALUES (9, 1e7)",
    "UPDATE g SET net = net + 1 WHERE code < 5 RETURNING gross",
    "UPDATE g SET gross = 1",
    "UPDATE g SET gross = DEFAULT, id = id + 10 WHERE id = 2 RETURNING *",
    "INSERT INTO g (id, net) VALUES (1, 50) ON CONFLICT (id) DO UPDATE SET net = excluded.gross RETURNING *",
    """MERGE INTO g USING (VALUES (3, 2), (4, 4)) s (id, net) ON s.id = g.id
       WHEN MATCHED THEN UPDATE SET net = s.net WHEN NOT MATCHED THEN INSERT (id, net) VALUES (s.id, s.net)""",
    "ALTER TABLE g ADD half numeric GENERATED ALWAYS AS (net / 2) STORED",
    "ALTER TABLE g ADD bad int GENERATED ALWAYS AS (1 / (id - 1)) STORED",
    "ALTER TABLE g ADD bad numeric NOT NULL GENERATED ALWAYS AS (net) STORED",
    "ALTER TABLE g ADD bad numeric GENERATED ALWAYS AS (gross) STORED",
    "ALTER TABLE g ADD bad float8 GENERATED ALWAYS AS (random()) STORED",
    "ALTER TABLE g ADD bad int DEFAULT 1 GENERATED ALWAYS AS (id) STORED",
    "ALTER TABLE g RENAME net TO price",
    "INSERT INTO g (id, price) VALUES (20, 3)",
    "ALTER TABLE g DROP price",
    "ALTER TABLE g ALTER half DROP EXPRESSION",
    "INSERT INTO g (id, price, half) VALUES (21, 3, 77)",
    "ALTER TABLE g DROP price CASCADE",
    "SELECT column_name::text, is_generated::text FROM information_schema.columns WHERE table_name = 'g' AND table_schema <> 'previous' ORDER BY 1",
    "DELETE FROM g WHERE code = 7",
]


def outcome(session: psycopg.Connection, statement: str) -> object:
    try:
        cursor = session.execute(statement)
    except psycopg.Error as error:
        return error.sqlstate
    return sorted(cursor.fetchall(), key=str) if cursor.description else None


def test_statements_do_what_they_do_in_postgres(bare: Bare, postgres: str) -> None:
    with connect(bare.start()) as own, psycopg.connect(postgres, autocommit=True) as oracle:
        own.execute(TABLE)
        oracle.execute(TABLE.replace("TABLE", "TEMPORARY TABLE"))
        for statement in STATEMENTS:
            assert outcome(own, statement) == outcome(oracle, statement), statement
            assert outcome(own, "TABLE g") == outcome(oracle, "TABLE g"), statement
        wanted = outcome(oracle, "TABLE g")
    bare.kill()
    with connect(bare.start()) as own:
        assert outcome(own, "TABLE g") == wanted


def test_a_nested_field_is_the_event_time(bare: Bare) -> None:
    bare.start().sql("""
        CREATE TABLE e (at timestamptz GENERATED ALWAYS AS (to_timestamp((meta->>'at')::bigint)), meta jsonb, n int)
        WITH (event_time = 'at', lateness = '0 seconds', partitions = 1);
        CREATE MATERIALIZED VIEW m AS SELECT window_start, sum(n) AS n
        FROM tumble(e, at, INTERVAL '1 minute') GROUP BY window_start EMIT ON WINDOW CLOSE""")
    rows = [{"meta": {"at": at}, "n": 1, "at": "ignored"} for at in (1, 59, 61, "soon", None, 2, 130)]
    token = bare.append("e", rows)["token"]
    assert bare.sql("SELECT extract(epoch FROM window_start)::int AS start, n FROM m ORDER BY 1", after=token) == [{"start": 0, "n": 2}, {"start": 60, "n": 1}]
    letters = bare.sql('SELECT reason, message FROM "e.dead" ORDER BY _offset')
    assert [letter["reason"] for letter in letters] == ["malformed", "malformed", "late"]
    assert all(letter["message"].startswith('column "at"') for letter in letters[:2])


def test_a_nested_field_is_the_key(bare: Bare) -> None:
    with connect(bare.start()) as own:
        own.execute("CREATE TABLE k (doc jsonb NOT NULL, id int PRIMARY KEY GENERATED ALWAYS AS ((doc->>'id')::int) STORED) WITH (partitions = 4)")
        bare.append("k", [{"doc": {"id": n % 10, "v": n}} for n in range(1000)])
        token = bare.append("k", [{"id": 1, "_deleted": True}, {"doc": {"id": 2}, "_deleted": True}, {"id": 3}, {"doc": {"id": 4, "v": 0}, "id": 5}])["token"]
        bare.sql("SELECT 1 FROM k LIMIT 1", after=token)
        own.execute("""DELETE FROM k WHERE id > 6; UPDATE k SET doc = '{"id": 16, "v": 1}' WHERE id = 6; ALTER TABLE k ADD note text""")
        wanted = [(0, "990"), (3, "993"), (4, "0"), (5, "995"), (16, "1")]
        assert own.execute("SELECT id, doc->>'v' FROM k ORDER BY 1").fetchall() == wanted
        with pytest.raises(psycopg.Error, match="how the key"):
            own.execute("ALTER TABLE k ALTER id SET EXPRESSION AS ((doc->>'v')::int)")
    bare.kill()
    with connect(bare.start()) as own:
        assert own.execute("SELECT id, doc->>'v' FROM k ORDER BY 1").fetchall() == wanted


@pytest.mark.parametrize("storage", ["virtual", "stored"])
def test_files_have_no_field_for_them(bare: Bare, folder: Path, storage: str) -> None:
    (folder / "a.csv").write_text("1,2\n3,4\n", encoding="utf-8")
    (folder / "b.csv").write_text("y,x\n5,6\n", encoding="utf-8")
    bare.start().sql(f"""
        CREATE TABLE f (x int, total int GENERATED ALWAYS AS (x * 10 + y) STORED, y int)
        WITH (connector = 'file', path = '{folder}/*.csv', format = 'csv', storage = '{storage}');
        CREATE MATERIALIZED VIEW totals AS SELECT total FROM f""")
    until("all rows", lambda: [row["total"] for row in bare.sql("TABLE totals ORDER BY 1")] == [12, 34, 65])


def test_a_table_with_them_gets_a_key(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE j (id int, next int GENERATED ALWAYS AS (v + 1) STORED, v int); INSERT INTO j (id, v) VALUES (1, 5)")
    bare.sql("ALTER TABLE j ADD PRIMARY KEY (id)")
    assert bare.sql("TABLE j") == [{"id": 1, "next": 6, "v": 5}]
