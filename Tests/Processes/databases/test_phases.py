"""A source says in the log how complete its tables are. Answers, policies and look-ups follow that on every node."""

import json
import random
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from users import User

from testbed.databases import Database, behind, capture, database, rows, same, says, writing
from testbed.events import Events
from testbed.node import Node
from testbed.postgres_client import connect
from testbed.stand_ins import Server
from testbed.support import Bare, Cluster, until

pytestmark = pytest.mark.seconds(15)


@pytest.fixture(params=["embedded", "kafka"])
def either_log(request: pytest.FixtureRequest) -> None:
    if request.param == "kafka":
        request.getfixturevalue("broker")


@pytest.fixture(params=["postgres", "mysql"])
def shop(request: pytest.FixtureRequest, bare: Bare) -> Iterator[Database]:
    with database(request.param) as db:
        db.name_in(bare.start())
        yield db


@pytest.fixture
def pg(bare: Bare) -> Iterator[Database]:
    with database("postgres") as db:
        db.name_in(bare.start())
        yield db


def answer(node: Node | User, query: str) -> tuple[list[tuple], str | None, str | None]:
    """The rows, the tables that make them stale, and those of these that are loading."""
    status, headers, body = node.request("POST", "/sql", query.encode())
    assert status == 200, body
    return [tuple(json.loads(line).values()) for line in body.splitlines()], headers.get("dataprism-stale"), headers.get("dataprism-loading")


def phase(node: Node, name: str) -> str:
    return node.sql(f"SELECT phase FROM dataprism.sources WHERE name = '{name}'")[0]["phase"]


def live(node: Node, *names: str) -> None:
    for name in names:
        until(f"the phase live of {name}", lambda name=name: phase(node, name) == "live")


def records(node: Node, name: str) -> int:
    return node.sql(f"SELECT records FROM dataprism.sources WHERE name = '{name}'")[0]["records"]


@contextmanager
def held_copy(db: Database, table: str) -> Iterator[None]:
    """No copy of the table begins meanwhile, because a copy waits for the transactions that may write to its table."""
    session = db.another()
    session("BEGIN", f"LOCK {table} IN ROW EXCLUSIVE MODE")
    yield
    session("ROLLBACK")


def test_a_look_up_waits_for_the_first_load(bare: Bare) -> None:
    may_answer = threading.Event()
    customers = [{"id": number, "region": f"r{number % 3}"} for number in range(30)]
    with Server(lambda _: may_answer.wait() and (200, json.dumps(customers))) as api:
        bare.start().sql(f"""
            CREATE SOURCE customers (id int PRIMARY KEY, region text) WITH (connector = 'api', url = '{api.url}', interval = '1 second');
            CREATE TABLE visits (customer int, at timestamp) WITH (event_time = 'at', lateness = '1 second', partitions = 1);
            CREATE VIEW located AS SELECT v.at, c.region FROM visits v JOIN customers FOR SYSTEM_TIME AS OF v._append_time c ON c.id = v.customer;
            CREATE MATERIALIZED VIEW hourly AS SELECT window_start, count(*) FROM tumble(located, at, INTERVAL '1 hour')
                GROUP BY 1 EMIT ON WINDOW CLOSE;
            CREATE MATERIALIZED VIEW regions AS SELECT region, count(*) FROM located GROUP BY 1""")
        visits = [{"customer": number, "at": f"2026-01-01 {10 + number // 10}:30"} for number in range(30)]
        token = bare.append("visits", visits)["token"]
        bare.sql("TABLE regions", after=token)
        assert answer(bare, "TABLE regions") == ([], "customers", "customers")
        assert answer(bare, "SELECT count(*) FROM visits") == ([(30,)], None, None)
        assert phase(bare, "customers") == "loading"
        notices: list[str] = []
        with connect(bare) as own:
            own.add_notice_handler(lambda notice: notices.append(notice.message_primary))
            own.execute("TABLE customers")
            # The waiting visits are in the snapshot.
            own.execute("CHECKPOINT")
        assert notices == ['these rows are stale, because "customers" is still loading']
        bare.kill()
        bare.workers = 3
        bare.start()
        may_answer.set()
        live(bare, "customers")

        def check(regions: str) -> None:
            assert answer(bare, f"TABLE {regions} ORDER BY 1") == ([("r0", 10), ("r1", 10), ("r2", 10)], None, None)
            # No window has closed while its visits were waiting.
            assert rows(bare, "SELECT count FROM hourly") == [(10,), (10,)]
        check("regions")
        for customer in customers:
            customer["region"] = "moved"
        until("the later change", lambda: rows(bare, "SELECT DISTINCT region FROM customers") == [("moved",)])
        bare.sql("CREATE MATERIALIZED VIEW replayed AS SELECT region, count(*) FROM located GROUP BY 1")
        check("replayed")
        bare.kill()
        bare.start()
        live(bare, "customers")
        check("regions")


def test_a_file_is_loading_and_then_finished(bare: Bare, folder: Path) -> None:
    path = folder / "rates.json"
    bare.start().sql(f"""
        CREATE SOURCE rates (currency text PRIMARY KEY, rate int, since timestamp)
            WITH (connector = 'file', path = '{path}', event_time = 'since', lateness = '1 second', partitions = 1);
        CREATE TABLE orders (currency text, placed timestamp);
        CREATE MATERIALIZED VIEW priced AS SELECT o.placed::date::text AS day, r.rate
            FROM orders o JOIN rates FOR SYSTEM_TIME AS OF o.placed r USING (currency);
        INSERT INTO orders VALUES ('EUR', '2026-01-02'), ('USD', '2026-01-03')""")
    assert answer(bare, "TABLE priced")[:2] == ([], "rates")
    # A load is in no order of time. None of its versions is late.
    versions = [("EUR", 9, "2026-03-01"), ("EUR", 9, "2026-03-02"), ("USD", 2, "2026-01-01")]
    (folder / "whole").write_text("".join(json.dumps(dict(zip(("currency", "rate", "since"), version))) + "\n" for version in versions))
    (folder / "whole").rename(path)
    until("the end of the file", lambda: phase(bare, "rates") == "finished")
    assert answer(bare, "TABLE priced") == ([("2026-01-03", 2)], None, None)


@pytest.mark.usefixtures("either_log")
def test_a_look_up_follows_the_order_of_commits(bare: Bare, shop: Database) -> None:
    shop("CREATE TABLE prices (id int PRIMARY KEY, cents int)", f"INSERT INTO prices SELECT n, 0 FROM {shop.series(1, 5)}",
         "CREATE TABLE sales (id int PRIMARY KEY, item int)")
    capture(bare, "prices")
    capture(bare, "sales", "(id int, item int)", inserts_only="true")
    query = "SELECT s.id, p.cents FROM (SELECT *, _append_time AS at FROM sales) s LEFT JOIN prices FOR SYSTEM_TIME AS OF s.at p ON p.id = s.item"
    bare.sql(f"CREATE MATERIALIZED VIEW charged AS {query}")
    live(bare, "prices", "sales")
    dice, prices, wanted = random.Random(1), dict.fromkeys(range(1, 6), 0), []

    def trade(steps: range) -> None:
        for step in steps:
            item, cents = dice.randint(1, 5), dice.choice([None, step, step, step])
            change = [f"DELETE FROM prices WHERE id = {item}"] + [f"INSERT INTO prices VALUES ({item}, {cents})"] * (cents is not None)
            sale = f"INSERT INTO sales VALUES ({step}, {item})"
            is_together = dice.random() < 0.3
            wanted.append((step, cents if is_together else prices[item]))
            shop(*(["BEGIN", sale, *change, "COMMIT"] if is_together else [sale, "BEGIN", *change, "COMMIT"]))
            prices[item] = cents
    # All these transactions come in one append, and the later ones in many.
    with behind(bare, "prices"):
        trade(range(150))
    same(bare, shop, "SELECT count(*) FROM sales")
    trade(range(150, 400))
    same(bare, shop, "SELECT count(*) FROM sales")
    same(bare, shop, "SELECT * FROM prices ORDER BY 1")
    assert rows(bare, "TABLE charged ORDER BY 1") == wanted
    bare.kill()
    bare.start().sql(f"CREATE MATERIALIZED VIEW replayed AS {query}")
    assert rows(bare, "TABLE charged ORDER BY 1") == rows(bare, "TABLE replayed ORDER BY 1") == wanted


def test_a_second_copy_is_invisible_and_appends_only_what_differs(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE accounts (id int PRIMARY KEY, cents int)", "INSERT INTO accounts SELECT n, 100 FROM generate_series(1, 5000) n",
       "CREATE TABLE other (id int PRIMARY KEY)")
    capture(bare, "accounts", chunk_rows="300")
    capture(bare, "other")
    bare.sql("CREATE MATERIALIZED VIEW books AS SELECT count(*), sum(cents)::int FROM accounts")
    live(bare, "accounts", "other")
    before = records(bare, "accounts")
    with held_copy(pg, "accounts"):
        with behind(bare, "accounts"):
            bare.sql("ALTER SOURCE accounts RESET")
            pg("UPDATE accounts SET cents = 0 WHERE id <= 10", "DELETE FROM accounts WHERE id > 4995", "INSERT INTO accounts VALUES (0, 1)")
        until("the copy", lambda: phase(bare, "accounts") == "copying")
        pg("UPDATE accounts SET cents = 7 WHERE id = 2000", "INSERT INTO other VALUES (1)")
        until("the other table's change", lambda: answer(bare, "TABLE other") == ([(1,)], None, None))
        assert answer(bare, "TABLE books") == ([(5000, 500000)], "accounts", "accounts")
        bare.kill()
        bare.start()
        assert answer(bare, "TABLE books")[:2] == ([(5000, 500000)], "accounts")
    seen = set()
    until("the switch", lambda: seen.add((found := answer(bare, "TABLE books"))[0][0]) or found[1] is None)
    assert seen - {(5000, 500000)} == set(pg("SELECT count(*), sum(cents) FROM accounts"))
    same(bare, pg, "SELECT * FROM accounts ORDER BY 1")
    # Twelve rows are new or changed, and five are gone.
    assert records(bare, "accounts") - before == 17


@pytest.mark.parametrize("is_trimmed", [False, True])
def test_second_copies_under_writes_show_only_real_totals(bare: Bare, shop: Database, is_trimmed: bool) -> None:
    shop("CREATE TABLE accounts (id int PRIMARY KEY, cents int)", f"INSERT INTO accounts SELECT n, 100 FROM {shop.series(1, 3000)}")
    capture(bare, "accounts", chunk_rows="200", partitions="1")
    live(bare, "accounts")
    if is_trimmed:
        for _ in range(4):
            until("a snapshot", lambda: bare.request("POST", "/admin/v1/snapshots/create")[0] == 200)
        assert bare.request("POST", "/admin/v1/topics/accounts/trim?partition=0&below=2000")[0] == 200

    def move(session: Database, dice: random.Random) -> None:
        """One account hands its money to a new one."""
        session(f"UPDATE accounts SET id = id + 3000 WHERE id = {dice.randrange(1, 6000)}")
    with writing(shop, move):
        for _ in range(3):
            with behind(bare, "accounts"):
                bare.sql("ALTER SOURCE accounts RESET")
            totals = set()
            until("the switch", lambda totals=totals: totals.add((found := answer(bare, "SELECT sum(cents)::int FROM accounts"))[0][0]) or not found[1])
            assert totals == {(300000,)}
    same(bare, shop, "SELECT * FROM accounts ORDER BY 1")


def test_a_copy_after_a_change_of_type_appends_only_what_differs(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE accounts (id int PRIMARY KEY, cents int)", "INSERT INTO accounts SELECT n, 100 FROM generate_series(1, 5000) n")
    capture(bare, "accounts")
    live(bare, "accounts")
    before = records(bare, "accounts")
    pg("ALTER TABLE accounts ALTER cents TYPE bigint USING CASE WHEN id <= 3 THEN 1e12 ELSE cents END")
    same(bare, pg, "SELECT * FROM accounts ORDER BY 1")
    live(bare, "accounts")
    assert records(bare, "accounts") - before == 3


def test_a_second_copy_beside_a_version_that_has_a_dropped_column(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE t (id int PRIMARY KEY, n int, gone int)", "INSERT INTO t SELECT n, n, n FROM generate_series(1, 50) n")
    capture(bare, "t")
    bare.sql("CREATE MATERIALIZED VIEW total AS SELECT sum(gone) FROM t")
    live(bare, "t")
    with behind(bare, "t"):
        pg("ALTER TABLE t DROP gone", "ALTER TABLE t ALTER n TYPE float8 USING n + 0.5")
    says(bare, "t", "ACCEPT")
    bare.sql("DROP MATERIALIZED VIEW total")
    until("the new columns", lambda: bare.sql("ALTER SOURCE t ACCEPT 'drop:t.gone,values:t.n'") or True)
    same(bare, pg, "SELECT * FROM t ORDER BY 1")
    live(bare, "t")


def test_a_second_pass_over_a_polled_table_is_invisible_and_appends_only_what_differs(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE t (id int PRIMARY KEY, cents int)", "INSERT INTO t SELECT n, 100 FROM generate_series(1, 5000) n", "ANALYZE t",
       "CREATE VIEW gated AS SELECT * FROM t WHERE id <> 2500 OR pg_advisory_xact_lock_shared(1)::text = ''")
    capture(bare, "gated", "(id int PRIMARY KEY, cents int)", cursor="id", overlap="0", chunk_rows="300", interval="50 milliseconds")
    totals = "SELECT count(*), sum(cents)::int FROM gated"
    live(bare, "gated")
    before, gate = records(bare, "gated"), pg.another()
    gate("SELECT pg_advisory_lock(1)")
    pg("UPDATE t SET cents = 0 WHERE id <= 10", "DELETE FROM t WHERE id BETWEEN 11 AND 15")
    bare.sql("ALTER SOURCE gated RESET")
    until("a pass that waits in the middle", lambda: pg("SELECT 1 FROM pg_locks WHERE NOT granted"))
    assert phase(bare, "gated") == "copying"
    assert answer(bare, totals) == ([(5000, 500000)], "gated", "gated")
    bare.kill()
    assert answer(bare.start(), totals)[:2] == ([(5000, 500000)], "gated")
    gate("SELECT pg_advisory_unlock(1)")
    until("the switch", lambda: answer(bare, totals) == ([(4995, 498500)], None, None))
    assert records(bare, "gated") - before == 15


def test_a_polled_table_that_was_emptied_keeps_its_rows_after_a_restart(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE outbox (id int PRIMARY KEY)", "INSERT INTO outbox VALUES (1), (2)")
    capture(bare, "outbox", cursor="id", interval="50 milliseconds")
    live(bare, "outbox")
    pg("TRUNCATE outbox")
    says(bare, "outbox", "was emptied")
    live(bare, "outbox")
    bare.kill()
    pg("INSERT INTO outbox VALUES (3)")
    bare.start()
    until("all rows", lambda: answer(bare, "TABLE outbox ORDER BY 1") == ([(1,), (2,), (3,)], None, None))


def test_a_second_copy_of_rows_without_a_key_appends_only_what_differs(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE tags (name text)", "ALTER TABLE tags REPLICA IDENTITY FULL",
       "INSERT INTO tags SELECT n % 100 FROM generate_series(1, 1000) n", "INSERT INTO tags VALUES ('old'), ('old')")
    capture(bare, "tags")
    live(bare, "tags")
    before = records(bare, "tags")
    with behind(bare, "tags"):
        until("the end of the stream", lambda: not pg("SELECT 1 FROM pg_replication_slots WHERE active"))
        pg("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots", "DELETE FROM tags WHERE name = 'old'",
           "INSERT INTO tags VALUES ('new'), ('new'), ('new')")
    query = "SELECT name, count(*) FROM tags GROUP BY 1 ORDER BY length(name), 1"
    same(bare, pg, query)
    assert records(bare, "tags") - before == 5
    bare.kill()
    bare.start()
    pg("DELETE FROM tags WHERE ctid = (SELECT min(ctid) FROM tags WHERE name = 'new')", "INSERT INTO tags VALUES ('old')")
    same(bare, pg, query)


@pytest.mark.seconds(30)
@pytest.mark.parametrize("cause", ["pause", "lost key", "copy"])
def test_no_node_lets_a_row_through_a_policy_whose_table_is_incomplete(cluster: Cluster, cause: str) -> None:
    nodes = cluster.start(3)
    with database("postgres") as pg:
        pg("CREATE TABLE members (name text PRIMARY KEY)", "INSERT INTO members VALUES ('ada')")
        pg.name_in(nodes[0])
        capture(nodes[0], "members")
        live(nodes[0], "members")
        nodes[0].sql("""CREATE TABLE news (id int PRIMARY KEY); INSERT INTO news VALUES (1); ALTER TABLE news ENABLE ROW LEVEL SECURITY;
                        CREATE POLICY of_members ON news USING (current_user IN (SELECT name FROM members))""")
        nodes[0].sql("CREATE USER ada PASSWORD 'a long password'")
        admin = User.keeper(nodes[0])
        admin.sql("GRANT SELECT ON members, news TO ada")
        adas = [admin.token("FOR ada", node) for node in nodes]
        for ada in adas:
            until("the membership", lambda ada=ada: ada.sql("TABLE news") == [{"id": 1}])
        writer = pg.another()
        if cause == "pause":
            admin.sql("ALTER SOURCE members PAUSE")
        elif cause == "lost key":
            pg("ALTER TABLE members DROP CONSTRAINT members_pkey, ADD COLUMN id serial PRIMARY KEY")
        else:
            writer("BEGIN", "LOCK members IN ROW EXCLUSIVE MODE")
            admin.sql("ALTER SOURCE members RESET")
        for ada in adas:
            until("the refusal", lambda ada=ada: ada.status("TABLE news") == 503)
        pg("DELETE FROM members")
        admin.sql("INSERT INTO news VALUES (2)")
        for ada in adas:
            assert "which is loading or has stopped" in ada.refusal("TABLE news", 503)
            assert answer(ada, "TABLE members")[1] == "members"
        if cause == "lost key":
            return
        if cause == "pause":
            admin.sql("ALTER SOURCE members RESUME")
        writer("ROLLBACK")
        # The first answer after the refusals has the revocation.
        for ada in adas:
            assert until("an answer", lambda ada=ada: [ada.sql("TABLE news")]) == [[]]


def test_the_tables_of_a_look_up_change_after_they_were_trimmed(bare: Bare, pg: Database) -> None:
    def trim(table: str) -> None:
        [end] = bare.sql(f"SELECT max(_offset) + 1 AS at FROM {table}")
        for _ in range(4):
            until("a snapshot", lambda: bare.request("POST", "/admin/v1/snapshots/create")[0] == 200)
        assert bare.request("POST", f"/admin/v1/topics/{table}/trim?partition=0&below={end['at']}")[0] == 200

    def sell(total: int) -> None:
        pg("INSERT INTO sales (item) VALUES (1), (2)")
        until(f"a revenue of {total}", lambda: answer(bare, "TABLE revenue") == ([(total,)], None, None))

    pg("CREATE TABLE prices (id int PRIMARY KEY, cents int)", "INSERT INTO prices VALUES (1, 1), (2, 10)", "CREATE TABLE sales (item int)")
    capture(bare, "prices", partitions="1")
    capture(bare, "sales", partitions="1", inserts_only="true")
    live(bare, "prices", "sales")
    trim("prices")
    bare.sql("""CREATE MATERIALIZED VIEW revenue AS SELECT sum(p.cents)::int
                FROM sales s JOIN prices FOR SYSTEM_TIME AS OF s._append_time p ON p.id = s.item""")
    sell(11)
    trim("sales")
    for number, (table, change, column) in enumerate([("prices", "ADD note text", "note"), ("prices", "ADD since int DEFAULT 7", "since"),
                                                      ("sales", "ADD till int", "till")]):
        pg(f"ALTER TABLE {table} {change}")
        if table == "sales":
            bare.sql(f"ALTER TABLE {table} {change}")
        until(f"the column {column}", lambda table=table, column=column: [bare.sql(f"SELECT {column} FROM {table}")])
        sell(22 + 11 * number)
    bare.kill()
    bare.start()
    sell(55)


def test_a_subscriber_learns_when_its_rows_are_stale(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE items (id int PRIMARY KEY)", "INSERT INTO items VALUES (1)")
    capture(bare, "items")
    live(bare, "items")
    with Events(bare, "items") as early:
        early.read()
        assert not early.is_stale
        with behind(bare, "items"), Events(bare, "SUBSCRIBE SELECT count(*) FROM items") as late:
            late.read()
            assert late.is_stale
            until("the mark", lambda: [early.read()] and early.is_stale)
            pg("INSERT INTO items VALUES (2)")
        until("the end of the mark", lambda: [early.read()] and not early.is_stale)
        assert set(early.rows) == {(1,), (2,)}


def test_a_subscriber_on_the_port_of_postgres_learns_when_its_rows_are_stale(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE items (id int PRIMARY KEY)", "INSERT INTO items VALUES (1)")
    capture(bare, "items")
    live(bare, "items")
    told = []
    with connect(bare) as own:
        own.add_notice_handler(lambda notice: told.append((notice.severity, notice.message_primary)))
        with behind(bare, "items"):
            until("the phase stopped", lambda: phase(bare, "items") == "stopped")
            own.execute("BEGIN; DECLARE changes CURSOR FOR SUBSCRIBE TO items")
            own.execute("FETCH ALL FROM changes")
            assert told == [("WARNING", "these rows are stale, because a table under them is loading or has stopped")]
        until("the end of the mark", lambda: own.execute("FETCH ALL FROM changes") and len(told) > 1)
    assert told[1:] == [("NOTICE", "these rows are no longer stale")]


def test_the_end_of_the_stale_mark_follows_the_rows_that_complete_the_table(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE items (id int PRIMARY KEY)", "INSERT INTO items VALUES (1)")
    capture(bare, "items")
    live(bare, "items")
    told, ids = [], []
    with connect(bare) as own:
        own.add_notice_handler(lambda notice: told.append(notice.severity))
        with behind(bare, "items"):
            until("the phase stopped", lambda: phase(bare, "items") == "stopped")
            own.execute("BEGIN; DECLARE changes CURSOR FOR SUBSCRIBE TO items")
            pg("INSERT INTO items VALUES (2)")
        while "NOTICE" not in told:
            [(_, diff, _, item)] = own.execute("FETCH 1 FROM changes").fetchall()
            ids += [item] * (diff == 1)
    assert (sorted(ids), diff) == ([1, 2], 0)


def test_a_bad_row_does_not_hold_a_second_copy_back(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE t (id int PRIMARY KEY, at timestamptz)", "INSERT INTO t VALUES (1, NULL), (2, NULL), (3, '294276-01-01'), (4, NULL)")
    capture(bare, "t")
    live(bare, "t")
    bare.kill()
    until("a free slot", lambda: pg("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active AND database = current_database()"))
    pg("DELETE FROM t WHERE id = 1", "UPDATE t SET at = '294276-01-01' WHERE id = 2", "INSERT INTO t VALUES (5, NULL)")
    bare.start()
    until("the new copy", lambda: answer(bare, "SELECT id FROM t ORDER BY id") == ([(4,), (5,)], None, None))


def test_no_change_overtakes_a_partition_that_was_attached_before_it(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE t (day int PRIMARY KEY) PARTITION BY LIST (day)", "CREATE TABLE told (day int PRIMARY KEY)")
    capture(bare, "t")
    capture(bare, "told")
    query = "SELECT (SELECT count(*) FROM told) AS told, (SELECT count(*) FROM t) AS attached"
    for day in range(1, 6):
        live(bare, "t", "told")
        pg(f"CREATE TABLE t{day} AS SELECT {day} AS day", f"ALTER TABLE t{day} ADD PRIMARY KEY (day)",
           f"ALTER TABLE t ATTACH PARTITION t{day} FOR VALUES IN ({day})", f"INSERT INTO told VALUES ({day})")
        found = until("the change", lambda day=day: (found := answer(bare, query))[0][0][0] == day and found)
        assert found[1] == "t" or found[0] == [(day, day)]


@pytest.mark.usefixtures("either_log")
@pytest.mark.parametrize("cause", ["swap", "type"])
def test_a_look_up_waits_while_its_table_lacks_changes(bare: Bare, pg: Database, cause: str) -> None:
    pg("CREATE TABLE prices (id int PRIMARY KEY, cents int)", "INSERT INTO prices SELECT n, 100 FROM generate_series(1, 3) n",
       "CREATE TABLE sales (id int, item int, at timestamp)")
    capture(bare, "prices")
    capture(bare, "sales", inserts_only="true", event_time="at", lateness="0 seconds", partitions="1")
    query = "SELECT s.id, s.at, p.cents FROM sales s LEFT JOIN prices FOR SYSTEM_TIME AS OF s._append_time p ON p.id = s.item"
    bare.sql(f"""CREATE MATERIALIZED VIEW charged AS {query};
                 CREATE MATERIALIZED VIEW daily AS SELECT window_start, extract(day FROM window_start)::int AS day, count(*) AS n
                 FROM tumble(charged, at, INTERVAL '1 day') GROUP BY window_start EMIT ON WINDOW CLOSE""")
    live(bare, "prices", "sales")
    wanted = []

    def sell(item: int, day: int) -> None:
        wanted.append((len(wanted), next(iter(pg(f"SELECT cents::int FROM prices WHERE id = {item}")), (None,))[0]))
        pg(f"INSERT INTO sales VALUES ({wanted[-1][0]}, {item}, '2026-01-{day:02}')")

    sell(1, 1)
    sell(1, 2)
    until("the first day", lambda: rows(bare, "SELECT day, n FROM daily") == [(1, 1)])
    if cause == "swap":
        session = pg.another()
        with behind(bare, "prices"):
            pg("BEGIN", "DROP TABLE prices", "CREATE TABLE prices (id int PRIMARY KEY, cents int)", "INSERT INTO prices VALUES (1, 500), (2, 100)", "COMMIT")
            session("BEGIN", "LOCK prices IN ROW EXCLUSIVE MODE")
    else:
        pg("ALTER TABLE prices ALTER cents TYPE float8", "UPDATE prices SET cents = 500 WHERE id = 1", "DELETE FROM prices WHERE id = 3")
    until("the hold", lambda: phase(bare, "prices") != "live")
    for item, day in ((1, 2), (2, 3), (3, 4)):
        sell(item, day)
    same(bare, pg, "SELECT count(*) FROM sales")
    for _ in range(2):
        assert answer(bare, "SELECT id FROM charged ORDER BY 1")[:2] == ([(0,), (1,)], "prices")
        assert rows(bare, "SELECT day, n FROM daily") == [(1, 1)]
        bare.kill()
        bare.start()
    if cause == "swap":
        session("ROLLBACK")
    else:
        bare.sql("ALTER SOURCE prices ACCEPT 'values:prices.cents'")
    until("all sales", lambda: len(rows(bare, "TABLE charged")) == 5)
    pg("UPDATE prices SET cents = 700 WHERE id = 1")
    sell(1, 5)
    until("the closed days", lambda: rows(bare, "SELECT day, n FROM daily ORDER BY 1") == [(1, 1), (2, 2), (3, 1), (4, 1)])
    assert "has not passed" not in str(bare.sql("TRACE charged WHERE id = 0"))
    bare.sql(f"CREATE MATERIALIZED VIEW replayed AS {query}")
    for view in ("charged", "replayed"):
        assert rows(bare, f"SELECT id, cents::int FROM {view} ORDER BY 1") == wanted


@pytest.mark.usefixtures("either_log")
def test_a_look_up_misses_no_change_at_a_reset(bare: Bare, pg: Database) -> None:
    def trade(steps: range) -> None:
        for step in steps:
            pg(f"INSERT INTO sales VALUES ({step}, 1)", f"UPDATE prices SET cents = {step + 1}")

    pg("CREATE TABLE prices (id int PRIMARY KEY, cents int)", "INSERT INTO prices VALUES (1, 0)", "CREATE TABLE sales (id int, item int)")
    capture(bare, "prices")
    capture(bare, "sales", inserts_only="true")
    bare.sql("""CREATE MATERIALIZED VIEW charged AS
                SELECT s.id, p.cents::int FROM sales s LEFT JOIN prices FOR SYSTEM_TIME AS OF s._append_time p ON p.id = s.item""")
    live(bare, "prices", "sales")
    trade(range(10))
    with behind(bare, "prices"):
        trade(range(10, 20))
        bare.sql("ALTER SOURCE prices RESET")
        trade(range(20, 30))
    trade(range(30, 60))
    until("all sales", lambda: len(rows(bare, "TABLE charged")) == 60 and phase(bare, "prices") == "live")
    assert rows(bare, "TABLE charged ORDER BY 1") == [(step, step) for step in range(60)]


def test_rows_without_a_key_are_stale_after_a_gap_until_that_is_accepted(bare: Bare, pg: Database) -> None:
    pg("CREATE TABLE clicks (n int)", "CREATE TABLE archive (id int PRIMARY KEY, n int)", "INSERT INTO archive VALUES (1, 1), (2, 2)")
    capture(bare, "clicks", inserts_only="true")
    capture(bare, "archive", inserts_only="true")
    live(bare, "clicks", "archive")
    with behind(bare, "clicks"):
        until("the slot's release", lambda: pg("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active"))
        pg("INSERT INTO clicks VALUES (1)", "DELETE FROM archive WHERE id = 1", "UPDATE archive SET n = 0", "INSERT INTO archive VALUES (3, 3)")
    until("the second copy", lambda: answer(bare, "TABLE archive ORDER BY 1") == ([(1, 1), (2, 2), (3, 3)], None, None))
    pg("INSERT INTO clicks VALUES (2)")
    until("the mark", lambda: answer(bare, "TABLE clicks")[:2] == ([(2,)], "clicks"))
    says(bare, "clicks", "on_gap = 'continue'")
    bare.sql("ALTER SOURCE clicks SET (on_gap = 'continue')")
    until("the end of the mark", lambda: answer(bare, "TABLE clicks") == ([(2,)], None, None))
