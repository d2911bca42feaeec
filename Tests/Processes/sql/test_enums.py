"""Enums, beside PostgreSQL. The labels' order is not the alphabet's, so each place that sorts by the text gives other rows."""

import asyncio
import subprocess

import psycopg
import pytest
from beside_postgres import beside

from testbed.postgres_client import address, connect
from testbed.real_postgres import PROGRAMS
from testbed.support import Bare

TASKS = """
    CREATE TYPE level AS ENUM ('low', 'mid', 'high');
    CREATE TABLE tasks (id int PRIMARY KEY, l level DEFAULT 'mid'::level, past level[], CHECK (id < 100 OR l > 'low'));
    INSERT INTO tasks VALUES (1, 'high', '{low,mid}'), (2, 'low', '{high}'), (3, DEFAULT, '{}'), (4, NULL, NULL), (5, 'low', '{mid}');
"""


def test_enums_are_ordered_by_their_labels_places(db: psycopg.Connection, postgres: str) -> None:
    with beside(db, postgres) as both:
        both.run(TASKS + """
            SELECT l, pg_typeof(l), pg_typeof(past), l::text < 'low', l || '!' FROM tasks ORDER BY l, id
            SELECT id FROM tasks ORDER BY l DESC NULLS LAST, past
            SELECT id FROM tasks ORDER BY past
            SELECT id FROM tasks ORDER BY l::text, id
            SELECT DISTINCT l FROM tasks ORDER BY 1
            SELECT DISTINCT ON (l) l, id FROM tasks ORDER BY l, id DESC
            SELECT l, count(*) FROM tasks GROUP BY ROLLUP (l) HAVING l IS DISTINCT FROM 'mid' ORDER BY l, 2
            SELECT min(l), max(l), max(l) > 'mid', mode() WITHIN GROUP (ORDER BY l), percentile_disc(0.7) WITHIN GROUP (ORDER BY l) FROM tasks
            SELECT array_agg(DISTINCT l), array_agg(DISTINCT l ORDER BY l DESC), string_agg(l::text, '' ORDER BY l) FROM tasks
            SELECT rank() OVER (ORDER BY l), max(l) OVER (ORDER BY id), lag(l) OVER (ORDER BY id) > 'mid' FROM tasks ORDER BY id
            SELECT l BETWEEN 'mid' AND 'high', l IN ('low'), greatest(l, 'mid'), least(l, past[1]), (l, id) > ('mid', 0) FROM tasks ORDER BY id
            SELECT l > ALL (past), 'mid' < ANY (past), l = ANY ('{low}'), l > ANY ('{mid}'), past @> '{low}', past || l FROM tasks ORDER BY id
            SELECT id FROM tasks t WHERE l > ALL (SELECT l FROM tasks WHERE id IN (2, 3)) AND (SELECT t.l) > 'mid' AND EXISTS (SELECT WHERE t.l > 'low')
            SELECT id FROM tasks ORDER BY coalesce(l, 'mid'), CASE WHEN id > 3 THEN 'high' ELSE l END, id
            SELECT l FROM tasks WHERE id < 3 UNION SELECT 'mid' ORDER BY 1 LIMIT 2
            VALUES ('high'), ('low'::level), (level 'mid') ORDER BY 1
            WITH c AS (SELECT * FROM tasks ORDER BY l LIMIT 3) SELECT max(l) FROM c
            WITH RECURSIVE c (l) AS (SELECT 'low'::level UNION SELECT t.l FROM c JOIN tasks t ON t.l > c.l) SELECT * FROM c ORDER BY l
            SELECT max((t).l), max((t.*).l), max(x) FROM tasks t, unnest(past) AS x (one)
            SELECT l FROM tasks a FULL JOIN tasks b USING (l) ORDER BY l
            SELECT x FROM unnest(enum_range(NULL::level)) AS x ORDER BY x DESC
            SELECT enum_first(NULL::level), enum_last(NULL::level), enum_range('mid'::level, NULL), to_json('low'::level)
            CREATE FUNCTION all_tasks() RETURNS SETOF tasks LANGUAGE sql AS 'TABLE tasks'; SELECT max(l) FROM all_tasks()
            CREATE VIEW plain AS SELECT id, l, CAST('high' AS level) AS top FROM tasks
            CREATE MATERIALIZED VIEW kept AS SELECT id % 2 AS odd, max(l) AS l FROM plain WHERE l <= top GROUP BY 1; SELECT
            CREATE TEMP TABLE copied AS SELECT * FROM kept; CREATE TABLE alike (LIKE tasks)
            SELECT * FROM kept UNION ALL SELECT * FROM copied ORDER BY l
            UPDATE tasks SET l = 'high' WHERE id = 5 RETURNING l > 'mid'
            INSERT INTO tasks VALUES (1, 'mid') ON CONFLICT (id) DO UPDATE SET l = greatest(tasks.l, excluded.l) RETURNING l
            INSERT INTO tasks VALUES (100, 'low')
            INSERT INTO tasks VALUES (100, 'high')
            INSERT INTO alike VALUES (9, 'nope')
            INSERT INTO tasks VALUES (9, 'low', '{nope}')
            SELECT * FROM tasks WHERE l = 'nope'
            SELECT coalesce(l, 'nope') FROM tasks
            SELECT * FROM tasks WHERE l < 3
            SELECT id::text::level FROM tasks
            CREATE TYPE other AS ENUM ('low'); SELECT * FROM tasks WHERE l = 'low'::other
            CREATE TYPE level AS ENUM ()
            SELECT * FROM level
            DROP TYPE level
            DROP TYPE nothing
            COMMENT ON TYPE level IS 'How urgent'
            SELECT typname, typtype, typcategory, typinput, format_type(oid, NULL), obj_description(oid, 'pg_type') FROM pg_type WHERE typname ~ 'level' ORDER BY 1
            SELECT enumlabel, enumsortorder FROM pg_enum WHERE enumtypid = 'level'::regtype ORDER BY 2
            SELECT data_type, udt_schema, udt_name, column_default FROM information_schema.columns WHERE table_name = 'tasks' AND table_schema = 'public' ORDER BY ordinal_position
        """)


def test_migrations_change_enums(bare: Bare, db: psycopg.Connection, postgres: str) -> None:
    with beside(db, postgres) as both:
        both.run("CREATE SCHEMA app; CREATE TYPE level AS ENUM ('another'); SET search_path = app" + TASKS + """
            CREATE TABLE notes (l level); INSERT INTO notes VALUES ('high'), ('low')
            CREATE MATERIALIZED VIEW worst AS SELECT max(l) FROM tasks; CREATE VIEW least_one AS SELECT enum_first(NULL::level) AS level
            CREATE TEMP TABLE own (l level PRIMARY KEY); INSERT INTO own VALUES ('high'); PREPARE below AS SELECT count(*) FROM notes WHERE l < $1
            ALTER TYPE level ADD VALUE 'fire'
            EXECUTE below('fire')
            INSERT INTO own VALUES ('fire')
            SELECT * FROM own UNION SELECT * FROM notes ORDER BY l
            DROP TABLE own
            BEGIN; ALTER TYPE level ADD VALUE 'none' BEFORE 'low'; ALTER TYPE level ADD VALUE 'half' AFTER 'low'; COMMIT
            ALTER TYPE level ADD VALUE IF NOT EXISTS 'fire'
            ALTER TYPE level ADD VALUE 'fire'
            ALTER TYPE level ADD VALUE 'x' AFTER 'nope'
            INSERT INTO tasks VALUES (6, 'fire'), (7, 'half')
            REFRESH MATERIALIZED VIEW worst
            ALTER TYPE level RENAME TO urgency
            ALTER TYPE urgency RENAME VALUE 'high' TO 'big'
            ALTER TABLE notes ADD COLUMN second urgency DEFAULT 'none'
            SELECT *, pg_typeof(l) FROM tasks, worst, least_one ORDER BY l, id
            SELECT * FROM notes ORDER BY l
            DROP MATERIALIZED VIEW worst; DROP TABLE tasks; ALTER TABLE notes DROP COLUMN second
            BEGIN; ALTER TYPE urgency RENAME TO old; CREATE TYPE urgency AS ENUM ('big', 'low'); ALTER TABLE notes ALTER l TYPE urgency USING l::text::urgency; DROP TYPE old CASCADE
            SELECT l FROM notes ORDER BY l
            COMMIT
            SELECT l, to_regtype('old'), to_regclass('least_one') FROM notes ORDER BY l
            ALTER TABLE notes ALTER l TYPE public.level USING l::text::public.level
            CREATE TYPE newer AS ENUM ('low', 'big')
            ALTER TABLE notes ALTER l TYPE newer USING l::text::newer
            DROP TYPE urgency
            ALTER TYPE newer SET SCHEMA public
            ALTER TYPE public.newer ADD VALUE 'all'
            INSERT INTO notes VALUES ('all')
        """)
    db.execute("""CREATE TYPE size AS ENUM ('s'); CREATE TABLE boxes (s size); CREATE EXPECTATION small ON boxes CHECK (s <= 's'::size);
                  CREATE SINK away FROM boxes WITH (connector = 'blackhole')""")
    db.execute("ALTER TYPE size ADD VALUE 'm'")
    db.execute("INSERT INTO boxes VALUES ('s'), ('m')")
    assert db.execute("TABLE small").fetchall() == [("m",)]
    with pytest.raises(psycopg.errors.DependentObjectsStillExist, match="notes"):
        db.execute("DROP TYPE public.newer CASCADE")
    bare.kill()
    assert connect(bare.start()).execute("SELECT l FROM app.notes ORDER BY l").fetchall() == [("low",), ("big",), ("all",)]


def test_a_pipeline_file_has_enums_and_pushes_obey_them(bare: Bare, db: psycopg.Connection) -> None:
    def release(labels: str) -> list[str]:
        return db.execute(f"""APPLY RELEASE $$CREATE TYPE level AS ENUM ({labels}); CREATE TABLE t (l level CHECK (l <> 'mid'::level));
                              CREATE MATERIALIZED VIEW worst AS SELECT max(l) FROM t$$ WITH (file = 'f')""").fetchone()[2]

    def state() -> tuple:
        return db.execute("SELECT max, 'level'::regtype::oid FROM worst").fetchone()

    release("'low', 'mid', 'high'")
    bare.sql("SELECT * FROM worst", bare.append("t", [{"l": "low"}, {"l": "high"}, {"l": "fire"}])["token"])
    assert 'enum level: "fire"' in db.execute("SELECT message FROM t.dead").fetchone()[0]
    first = state()
    assert first[0] == "high" and release("'low', 'mid', 'high'") == []
    assert release("'low', 'mid', 'high', 'fire'") == ["changed level", "follows t", "follows worst"]
    assert state() == ("fire", first[1])
    db.execute("ROLLBACK RELEASE WITH (accept = 'rows:t')")
    assert state() == first
    with pytest.raises(psycopg.errors.CheckViolation):
        db.execute("INSERT INTO t VALUES ('mid')")
    with pytest.raises(psycopg.errors.DependentObjectsStillExist, match="names the type"):
        db.execute("ALTER TYPE level RENAME TO other")
    db.execute("CREATE UNIQUE INDEX once ON t (l) WHERE l = 'low'")
    with pytest.raises(psycopg.errors.DependentObjectsStillExist, match="once"):
        db.execute("ALTER TYPE level RENAME VALUE 'low' TO 'small'")


def test_drivers_and_dumps_know_enums(bare: Bare, db: psycopg.Connection, postgres: str) -> None:
    import asyncpg
    from psycopg.types.enum import EnumInfo, register_enum

    def pipe(source: str, target: str) -> None:
        dump = subprocess.run([PROGRAMS / "pg_dump", source], check=True, stdout=subprocess.PIPE).stdout
        subprocess.run([PROGRAMS / "psql", "-Xq", "-v", "ON_ERROR_STOP=1", target], input=dump, check=True)

    db.execute(TASKS + "CREATE VIEW urgent AS SELECT id FROM tasks WHERE l > 'mid'::level; CREATE UNIQUE INDEX ON tasks (l) WHERE l = 'high'::level")
    pipe(address(bare), postgres)
    db.execute("DROP TABLE tasks CASCADE; DROP TYPE level")
    pipe(postgres, address(bare))
    assert db.execute("TABLE urgent").fetchall() == [(1,)]
    with pytest.raises(psycopg.errors.UniqueViolation):
        db.execute("INSERT INTO tasks VALUES (8, 'high')")
    with pytest.raises(psycopg.errors.InvalidTextRepresentation), db.cursor().copy("COPY tasks (id, l) FROM STDIN") as copy:
        copy.write_row((8, "nope"))
    register_enum(info := EnumInfo.fetch(db, "level"), db)
    low, mid, high = info.enum
    assert db.execute("SELECT l, past FROM tasks WHERE l > %b AND l = ANY(%b)", [mid, [high]], binary=True).fetchall() == [(high, [low, mid])]

    async def read() -> list:
        other = await asyncpg.connect(address(bare))
        return list(await other.fetchrow("INSERT INTO tasks VALUES (9, $1, $2) RETURNING l, past", "low", ["high"]))

    assert asyncio.run(read()) == ["low", ["high"]]
