"""Real clients of PostgreSQL, each with DDL, writes, reads, an error and a cancel.

In the long tier the same tests run against PostgreSQL itself, which shows that they expect what it does.
"""

import asyncio
import datetime
import os
import pty
import re
import signal
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest
import tools

from testbed.postgres_client import address
from testbed.real_postgres import PROGRAMS, real_postgres
from testbed.support import PATIENCE_SECONDS, succeed, until

PLACED = datetime.datetime(2026, 3, 29, 1, 30, 0, 123456, datetime.UTC)
ORDERS = "CREATE TABLE orders (id bigint PRIMARY KEY, customer varchar(20) NOT NULL, amount numeric(10,2), placed timestamptz)"
REVENUE = "CREATE MATERIALIZED VIEW revenue AS SELECT customer, sum(amount) AS total FROM orders GROUP BY customer"
ENDLESS = "SELECT pg_sleep(600)"


@pytest.fixture(params=["dataprism", "postgresql"])
def url(request):
    if request.param == "postgresql":
        return request.getfixturevalue("postgres")
    return address(request.getfixturevalue("bare").start())


def cancelled(run, cancel):
    """The error of `run`. A cancel that comes before its statement does nothing, so it is sent until one hits."""
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        until("the end of the statement", lambda: running.done() or cancel() and False)
        return running.exception()


def psql(url, *commands):
    ended = subprocess.run([PROGRAMS / "psql", "-X", url, *[part for command in commands for part in ("-c", command)]],
                           capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
    return re.sub(r" +", " ", ended.stdout + ended.stderr)


def test_psql(url, folder):
    (folder / "in.csv").write_text('id,customer,amount,placed\n2,"bo,b",7.25,2026-07-01 10:00Z\n3,ada,1,\n')
    assert psql(url, ORDERS, "INSERT INTO orders VALUES (1, 'ada', 12.5, '2026-01-01 10:00Z')", rf"\copy orders FROM '{folder}/in.csv' CSV HEADER",
                "UPDATE orders SET amount = 2 WHERE id = 3").splitlines() == ["CREATE TABLE", "INSERT 0 1", "COPY 2", "UPDATE 1"]
    assert "ada | 14.50" in psql(url, REVENUE, "SELECT * FROM revenue")
    assert "2026-07-01 12:00:00+02" in psql(url, "SET TimeZone = 'Europe/Berlin'", "SELECT placed FROM orders WHERE id = 2")
    psql(url, rf"\copy (SELECT id, customer FROM orders ORDER BY id) TO '{folder}/out.csv' CSV")
    assert (folder / "out.csv").read_text() == '1,ada\n2,"bo,b"\n3,ada\n'
    listed = psql(url, r"\d")
    assert "public | orders | table | dataprism" in listed and "public | revenue | materialized view | dataprism" in listed
    described = psql(url, r"\d orders")
    assert "customer | character varying(20) | | not null |" in described and '"orders_pkey" PRIMARY KEY, btree (id)' in described
    assert re.search(r'ERROR: column "amont" does not exist\nLINE 1: SELECT amont FROM orders\n \^\nHINT: .*amount', psql(url, "SELECT amont FROM orders"))


def test_psql_in_a_terminal_completes_names_and_cancels(url):
    psql(url, ORDERS)
    ours, theirs = pty.openpty()
    process = subprocess.Popen([PROGRAMS / "psql", "-X", url], stdin=theirs, stdout=theirs, stderr=theirs, env=os.environ | {"TERM": "dumb"})
    os.close(theirs)
    os.set_blocking(ours, False)
    screen = bytearray()

    def shows(text):
        try:
            screen.extend(os.read(ours, 65536))
        except BlockingIOError:
            pass
        return text.encode() in screen

    for typed, shown in [("", "dataprism="), ("UPDATE ord\t", "orders "), ("SET cust\t", "customer "), ("= 'x';\n", "UPDATE 0"),
                         (rf"\echo be :SERVER_VERSION_NUM \\ {ENDLESS};" + "\n", "be 15")]:
        os.write(ours, typed.encode())
        until(f"{shown!r} on the screen", lambda shown=shown: shows(shown))
    until("the cancel", lambda: shows("canceling statement due to user request") or process.send_signal(signal.SIGINT))
    process.kill()
    process.wait()
    os.close(ours)


@pytest.mark.parametrize("binary", [False, True], ids=["text", "binary"])
def test_psycopg(url, binary):
    with psycopg.connect(url) as db:
        cursor = db.cursor(binary=binary)
        cursor.execute(ORDERS)
        cursor.executemany("INSERT INTO orders VALUES (%s, %s, %s, %s)", [(id, "ab"[id % 2], Decimal(id) / 4, PLACED) for id in range(20)])
        with cursor.copy(f"COPY orders (id, customer) FROM STDIN{' (FORMAT binary)' * binary}") as copy:
            copy.set_types(["int8", "varchar"])
            copy.write_row((20, "c\td"))
        assert cursor.execute("SELECT count(*) FROM orders").fetchone() == (21,)
        db.commit()
        with db.transaction():
            with pytest.raises(psycopg.errors.UniqueViolation), db.transaction():
                cursor.execute("DELETE FROM orders WHERE id = 2")
                cursor.execute("INSERT INTO orders (id, customer) VALUES (1, 'again')")
            assert cursor.execute("DELETE FROM orders WHERE id = %s RETURNING customer", [20]).fetchall() == [("c\td",)]
        cursor.execute(REVENUE)
        db.commit()
        for id in range(8):  # From the sixth time on, the statement has a name.
            assert cursor.execute("SELECT * FROM orders WHERE id = %s", [id]).fetchall() == [(id, "ab"[id % 2], Decimal(id) / 4, PLACED)]
        assert [(column.name, column.type_display) for column in cursor.description] == [
            ("id", "int8"), ("customer", "varchar(20)"), ("amount", "numeric(10,2)"), ("placed", "timestamptz")]
        with db.pipeline():
            totals = [db.execute("SELECT total FROM revenue WHERE customer = ANY(%s)", [[name]]) for name in "ab"]
        assert [total.fetchone() for total in totals] == [(Decimal("22.5"),), (Decimal(25),)]
        with db.cursor("pages", binary=binary) as pages:
            pages.itersize = 6
            assert [id for id, in pages.execute("SELECT id FROM orders WHERE id >= %s ORDER BY id", [3])] == list(range(3, 20))
        assert psycopg.types.TypeInfo.fetch(db, "uuid").array_oid == 2951
        with pytest.raises(psycopg.errors.UndefinedColumn) as error:
            cursor.execute("SELECT amont FROM orders")
        assert error.value.diag.statement_position == "8" and db.info.transaction_status.name == "INERROR"
        db.rollback()
        db.autocommit = True
        assert isinstance(cancelled(lambda: db.execute(ENDLESS), db.cancel_safe), psycopg.errors.QueryCanceled)


def test_asyncpg(url):
    import asyncpg

    async def shop():
        async with asyncpg.create_pool(url, min_size=1, max_size=1) as pool:
            await pool.execute(ORDERS + "; CREATE TABLE notes (code uuid, body jsonb, days int4range, times timestamp[], took interval)")
            await pool.executemany("INSERT INTO orders VALUES ($1, $2, $3, $4)", [(id, "ada", Decimal(id), PLACED) for id in range(10)])
            note = (uuid.UUID(int=7), '{"a": [1]}', asyncpg.Range(1, 5), [datetime.datetime(1999, 1, 1), None], datetime.timedelta(1, 2, 3))
            assert await pool.copy_records_to_table("notes", records=[note]) == "COPY 1"
            assert tuple(await pool.fetchrow("SELECT * FROM notes WHERE code = ANY($1)", [note[0]])) == note
            assert await pool.execute("UPDATE orders SET amount = amount + $1 WHERE id < $2", 1, 5) == "UPDATE 5"
            await pool.execute(REVENUE)
            async with pool.acquire() as db:
                find = await db.prepare("SELECT total FROM revenue WHERE customer = $1 LIMIT $2")
                assert [type.name for type in find.get_parameters()] == ["text", "int8"]
                assert await find.fetchval("ada", 1) == 50
                async with db.transaction(isolation="repeatable_read", readonly=True):
                    assert [row["id"] async for row in db.cursor("SELECT id FROM orders ORDER BY id", prefetch=3)] == list(range(10))
            with pytest.raises(asyncpg.DivisionByZeroError):
                await pool.fetch("SELECT 1 / id FROM orders")
            sleeping = asyncio.create_task(pool.execute(ENDLESS))
            # asyncpg sends its cancel only once.
            await asyncio.to_thread(until, "the statement", lambda: ENDLESS in psql(url, "SELECT query FROM pg_stat_activity WHERE state = 'active'"))
            sleeping.cancel()
            # The pool's only connection is free again only if the cancel has worked.
            assert await pool.fetchval("SELECT count(*) FROM orders", timeout=PATIENCE_SECONDS) == 10

    asyncio.run(shop())


def test_sqlalchemy_with_pandas(url):
    import pandas
    import sqlalchemy as sa
    from sqlalchemy import orm

    class Base(orm.DeclarativeBase):
        pass

    class Customer(Base):
        __tablename__ = "customers"
        id = orm.mapped_column(sa.Integer, primary_key=True)
        name = orm.mapped_column(sa.String(30), nullable=False, index=True, comment="as on the bill")
        orders = orm.relationship("Order", cascade="all, delete-orphan")

    class Order(Base):
        __tablename__ = "orders"
        id = orm.mapped_column(sa.Integer, primary_key=True)
        customer = orm.mapped_column(sa.ForeignKey("customers.id"))
        amount = orm.mapped_column(sa.Numeric(10, 2))
        placed = orm.mapped_column(sa.DateTime(timezone=True), server_default=sa.func.now())

    engine = sa.create_engine(url.replace("postgresql:", "postgresql+psycopg:"), pool_pre_ping=True)
    for _ in range(2):
        Base.metadata.drop_all(engine)
        Base.metadata.create_all(engine)
        with orm.Session(engine) as session:
            session.add_all(Customer(name=name, orders=[Order(amount=1), Order(amount=2.5)]) for name in ("ada", "bob", "cy"))
            session.commit()
            ada, bob, _ = session.scalars(sa.select(Customer).order_by(Customer.name))
            ada.orders[0].amount += 10
            session.delete(bob)
            session.commit()
            totals = sa.select(Customer.name, sa.func.sum(Order.amount)).join(Customer.orders).group_by(Customer.name).order_by(Customer.name)
            assert session.execute(totals).all() == [("ada", Decimal("13.5")), ("cy", Decimal("3.5"))]
    customers = sa.Table("customers", sa.MetaData(), autoload_with=engine)
    assert [(column.name, str(column.type), column.primary_key, column.nullable, column.comment) for column in customers.columns] == [
        ("id", "INTEGER", True, False, None), ("name", "VARCHAR(30)", False, False, "as on the bill")]
    assert [index.name for index in customers.indexes] == ["ix_customers_name"]

    frame = pandas.DataFrame({"Sensor Id": [1, 2], "value": [0.1, None], "ok": [True, False], "name": ["a", "é"], "at": [PLACED, PLACED]})
    for way in ("fail", "append", "replace"):
        frame.to_sql("Readings", engine, if_exists=way)
    pandas.testing.assert_frame_equal(pandas.read_sql_table("Readings", engine).sort_values("index").set_index("index"), frame,
                                      check_names=False, check_dtype=False, check_index_type=False)
    assert sorted(sa.inspect(engine).get_table_names()) == ["Readings", "customers", "orders"]
    with pytest.raises(Exception, match='relation "nothing" does not exist'):
        pandas.read_sql("SELECT * FROM nothing", engine)
    with engine.connect() as db:
        error = cancelled(lambda: db.execute(sa.text(ENDLESS)), db.connection.dbapi_connection.cancel_safe)
        assert isinstance(error.orig, psycopg.errors.QueryCanceled)
    engine.dispose()


@pytest.mark.seconds(10)
def test_jdbc(url):
    assert succeed("java", "-Xshare:auto", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", "/usr/share/java/postgresql.jar",
                   Path(__file__).with_name("programs") / "Shop.java",
                   f"jdbc:postgresql://127.0.0.1:{urlsplit(url).port}/dataprism?user=dataprism").endswith("done\n")


def test_odbc(url):
    import pyodbc

    db = pyodbc.connect(f"Driver=PostgreSQL Unicode;Server=127.0.0.1;Port={urlsplit(url).port};Database=dataprism;Uid=dataprism")
    cursor, placed = db.cursor(), PLACED.replace(tzinfo=None)
    cursor.execute(ORDERS)
    cursor.executemany("INSERT INTO orders VALUES (?, ?, ?, ?)", [(id, "boé", Decimal(id) / 4, placed) for id in range(10)])
    # The driver goes back to a savepoint, so the transaction goes on.
    with pytest.raises(pyodbc.ProgrammingError, match="42703"):
        cursor.execute("SELECT amont FROM orders")
    assert cursor.execute("DELETE FROM orders WHERE id > ?", 4).rowcount == 5
    db.commit()
    cursor.execute(REVENUE)
    db.commit()
    assert tuple(cursor.execute("SELECT * FROM orders WHERE id = ?", 3).fetchone()) == (3, "boé", Decimal("0.75"), placed)
    assert cursor.execute("SELECT total FROM revenue").fetchval() == Decimal("2.5")
    assert [row.table_name for row in cursor.tables(schema="public", tableType="TABLE")] == ["orders", "revenue"]
    assert [(row.column_name, row.type_name, row.nullable) for row in cursor.columns("orders")] == [
        ("id", "int8", 0), ("customer", "varchar", 0), ("amount", "numeric", 1), ("placed", "timestamptz", 1)]
    assert [row.column_name for row in cursor.primaryKeys("orders")] == ["id"]
    assert cancelled(lambda: cursor.execute(ENDLESS), cursor.cancel).args[0] == "57014"
    db.close()


@pytest.mark.parametrize("protocol", ["simple", "extended", "prepared"])
def test_pgbench(url, folder, protocol):
    def pgbench(script, *options):
        (folder / "script.sql").write_text(script)
        return subprocess.run([PROGRAMS / "pgbench", "-n", "-M", protocol, "-f", folder / "script.sql", "-t", "1", *options, url],
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=PATIENCE_SECONDS, check=False).stdout

    assert "processed: 1/1" in pgbench("CREATE TABLE counters (id int PRIMARY KEY, n bigint);\nCREATE TABLE visits (id int, at timestamp);\n")
    assert "processed: 40/40" in pgbench(r"""
        \set id random(1, 3)
        BEGIN;
        INSERT INTO counters VALUES (:id, 1) ON CONFLICT (id) DO UPDATE SET n = counters.n + 1;
        INSERT INTO visits VALUES (:id, CURRENT_TIMESTAMP);
        SELECT n FROM counters WHERE id = :id \gset
        END;
        """, "-c", "4", "-t", "10", "--max-tries", "100")
    assert "40 | 40" in psql(url, "SELECT sum(n), (SELECT count(*) FROM visits) FROM counters")
    assert 'relation "nothing" does not exist' in pgbench("SELECT * FROM nothing;\n")
    # pgbench sends no cancel, so a time limit stands for it.
    assert "canceling statement due to statement timeout" in pgbench(f"SET statement_timeout = 1000;\n{ENDLESS};\n")


def test_postgres_fdw(url):
    psql(url, ORDERS, "INSERT INTO orders SELECT i, 'c' || i % 2, i, '2026-01-01 10:00Z' FROM generate_series(1, 250) AS i", REVENUE,
         "CREATE VIEW slow AS SELECT pg_sleep(600)::text AS nothing")
    with real_postgres() as other, psycopg.connect(other, autocommit=True) as db:
        db.execute(f"""CREATE EXTENSION postgres_fdw;
            CREATE SERVER shop FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '{urlsplit(url).port}', dbname 'dataprism');
            CREATE USER MAPPING FOR dataprism SERVER shop OPTIONS (user 'dataprism');
            IMPORT FOREIGN SCHEMA public FROM SERVER shop INTO public;
            CREATE FOREIGN TABLE nothing (id int) SERVER shop;
            CREATE TABLE names AS SELECT 'c1' AS customer, 'Ada' AS name""")
        assert db.execute("SELECT name, total FROM revenue JOIN names USING (customer)").fetchall() == [("Ada", 15625)]
        assert len(db.execute("SELECT * FROM orders").fetchall()) == 250
        with db.transaction():
            db.execute("INSERT INTO orders VALUES (0, 'new', 1, %s)", [PLACED])
            assert db.execute("UPDATE orders SET amount = 0 WHERE id > 200").rowcount == 50
            assert db.execute("DELETE FROM orders WHERE id BETWEEN 1 AND 100").rowcount == 100
            assert db.execute("SELECT count(*), sum(amount), max(placed) FROM orders").fetchone() == (151, 15051, PLACED)
        assert "151" in psql(url, "SELECT count(*) FROM orders")
        assert db.execute("UPDATE orders o SET amount = 1 FROM names n WHERE n.customer = o.customer AND id > 246").rowcount == 2
        db.execute("ALTER SERVER shop OPTIONS (ADD use_remote_estimate 'true')")
        assert db.execute("SELECT customer FROM orders WHERE id = (SELECT 0)").fetchall() == [("new",)]
        with pytest.raises(psycopg.errors.UndefinedTable):
            db.execute("SELECT * FROM nothing")
        assert isinstance(cancelled(lambda: db.execute("SELECT * FROM slow"), db.cancel_safe), psycopg.errors.QueryCanceled)


DUCKDB = """
import pathlib, sys, duckdb
duck = duckdb.connect(config={"autoinstall_known_extensions": False})
extension, = pathlib.Path(sys.prefix).rglob("*.duckdb_extension")
duck.execute(f"LOAD '{extension}'; ATTACH '{sys.argv[1]}' AS far (TYPE postgres); USE far")
duck.execute("UPDATE orders SET amount = 0 WHERE id > 200; DELETE FROM orders WHERE id <= 100")
customers, = duck.execute("SELECT count(*) FROM revenue").fetchone()
duck.execute(f"CREATE TABLE seen AS SELECT count(*) AS n, sum(amount) AS total, {customers} AS customers FROM orders")
"""


def test_duckdb(url):
    python = tools.python("duckdb")
    psql(url, ORDERS, "INSERT INTO orders SELECT i, 'c' || i % 2, i FROM generate_series(1, 250) AS i", REVENUE)
    subprocess.run([python, "-c", DUCKDB, url], check=True)
    with psycopg.connect(url) as db:
        assert db.execute("TABLE seen").fetchall() == [(150, 15050, 2)]
