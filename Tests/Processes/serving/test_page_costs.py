"""What a prepared query costs, by the node's own counts: plans, rows and round trips. And what must hold although plans are shared."""

import json
import re
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from prepared import PASSWORD, close, counting, log_in
from users import User

from testbed.postgres_client import connect
from testbed.support import until

pytestmark = pytest.mark.seconds(4)
BOARD = """
    CREATE TABLE people (id int PRIMARY KEY, name text);
    CREATE TABLE seats (login text, board int, PRIMARY KEY (login, board));
    CREATE TABLE items (id int PRIMARY KEY, firm int, board int, owner int, rank int, secret text);
    CREATE TABLE remarks (item int, place int, PRIMARY KEY (item, place));
    CREATE INDEX ON items (board, rank DESC);
    INSERT INTO people SELECT i, 'person ' || i FROM generate_series(0, 499) i;
    INSERT INTO seats SELECT 'other ' || i, i FROM generate_series(1, 500) i UNION ALL VALUES ('ada', 1), ('bob', 2);
    INSERT INTO items SELECT i, i % 10 / 2, i % 10, i % 500, i, 's' FROM generate_series(1, 5000) i;
    INSERT INTO remarks SELECT i, n FROM generate_series(1, 5000) i, generate_series(1, i % 3) n"""
RIGHTS = f"""
    CREATE ROLE seated; CREATE USER ada PASSWORD '{PASSWORD}' IN ROLE seated; CREATE USER bob PASSWORD '{PASSWORD}' IN ROLE seated; CREATE USER pool PASSWORD '{PASSWORD}';
    GRANT SELECT ON people, seats, items, remarks TO seated, pool; ALTER TABLE items ENABLE ROW LEVEL SECURITY;
    CREATE POLICY seat ON items TO seated USING (board IN (SELECT board FROM seats WHERE login = current_user));
    CREATE POLICY firm ON items TO pool USING (firm = current_setting('app.firm')::int)"""
PAGE = """SELECT i.id, p.name, (SELECT count(*) FROM remarks WHERE item = i.id) FROM items i LEFT JOIN people p ON p.id = i.owner
    WHERE board = %s::int ORDER BY rank DESC LIMIT 10"""


def page_of(board):
    return [(i, f"person {i % 500}", i % 3) for i in range(5000, 0, -1) if i % 10 == board][:10]


def ask(link, text, *values):
    return link.execute(text, values, prepare=True).fetchall()


def board_on(nodes):
    nodes[0].sql(BOARD)
    close(nodes, "SELECT 1")
    nodes[0].sql(RIGHTS)
    return nodes[0]


@pytest.fixture
def board(bare):
    return board_on([bare.start()])


def test_users_share_a_plan_and_read_only_their_page(board):
    with log_in(board, "ada") as ada, log_in(board, "bob") as bob:
        assert ask(ada, PAGE, 1) == page_of(1)
        with counting(board) as spent:
            assert [ask(bob, PAGE, 2), ask(bob, PAGE, 1), ask(ada, PAGE, 2), ask(ada, PAGE, 1)] == [page_of(2), [], [], page_of(1)]
        assert (spent["plans"], spent["small"] + spent["ordinary"]) == (0, 4)
        with counting(board) as spent:
            assert ask(bob, PAGE, 2) == page_of(2)
        # The page needs 40 of the board's 500 rows. A run that meets a busy shard begins again, and both tries count.
        assert spent["small"] == 1 and spent["rows"] < 120


def test_the_newest_rows_of_several_boards_are_read_from_the_top_of_each(board):
    board.sql("INSERT INTO seats VALUES ('ada', 4), ('ada', 5); TABLE seats")
    with log_in(board, "ada") as ada, counting(board) as spent:
        assert ask(ada, "SELECT id FROM items WHERE id %% 3 > 0 ORDER BY rank DESC LIMIT 9") == [(i,) for i in range(5000, 0, -1) if i % 10 in (1, 4, 5) and i % 3][:9]
    assert spent["small"] == 1 and spent["rows"] < 500


def test_limit_and_offset_are_arguments(board):
    text = "SELECT id FROM items WHERE board = %s::int ORDER BY rank DESC LIMIT %s OFFSET %s"
    ids = [(i,) for i in range(4991, 0, -10)]
    with log_in(board, "ada") as ada:
        assert ask(ada, text, 1, 1, 0) == ids[:1]
        with counting(board) as spent:
            for limit, offset in [(0, 0), *((3 + page % 4, 5 * page) for page in range(50)), (10, 495), (10, 600)]:
                assert ask(ada, text, 1, limit, offset) == ids[offset:offset + limit]
        assert (spent["plans"], spent["ordinary"]) == (0, 0)
        assert ask(ada, text, 1, None, 498) == ids[498:] and ask(ada, text, 1, 2, None) == ids[:2]
        for counts, clause in (((-1, 0), "LIMIT"), ((1, -1), "OFFSET")):
            with pytest.raises(psycopg.DataError, match=f"{clause} must not be negative"):
                ask(ada, text, 1, *counts)
        # These take the ordinary path, with the shared plan.
        large = "SELECT a.id FROM items a JOIN items b USING (board) WHERE board = %s::int ORDER BY a.id + b.id, a.id LIMIT %s OFFSET %s"
        assert [ask(ada, large, 1, *counts) for counts in ((1, 0), (2, 1), (3, 0))] == [[(1,)], [(1,), (11,)], [(1,), (1,), (11,)]]


@pytest.mark.parametrize("condition", ["firm = %(firm)s AND id > %(after)s", "firm = %(firm)s AND (%(after)s::int IS NULL OR id > %(after)s)"])
def test_a_page_of_a_large_tenant_is_read_in_the_order_of_the_key(bare, condition):
    with connect(bare.start()) as link:
        link.execute("""CREATE TABLE files (id int PRIMARY KEY, firm int); CREATE INDEX ON files (firm);
            INSERT INTO files SELECT i, CASE WHEN i % 1000 = 1 THEN 2 ELSE i % 2 END FROM generate_series(1, 30000) i""")
        text = f"SELECT id FROM files WHERE {condition} ORDER BY id LIMIT 10"
        for firm, step, first in ((0, 2, 20002), (2, 1000, 20001)):
            with counting(bare) as spent:
                found = link.execute(text, {"firm": firm, "after": 20000}, prepare=True).fetchall()
            assert found == [(first + step * row,) for row in range(10)]
            assert spent["small"] == 1 and spent["rows"] < 300


def test_a_pool_plans_once_for_all_tenants(board):
    def transaction(link, number):
        with link.transaction():
            assert ask(link, "SELECT set_config('app.firm', %s, true)", str(number // 2)) == [(str(number // 2),)]
            assert ask(link, PAGE, number) == page_of(number) and ask(link, PAGE, (number + 2) % 10) == []

    with log_in(board, "pool") as first, log_in(board, "pool") as second:
        with pytest.raises(psycopg.errors.UndefinedObject, match="app.firm"):
            ask(first, PAGE, 1)
        transaction(first, 0)
        with counting(board) as spent:
            for number in range(10):
                transaction(second if number % 2 else first, number)
        assert (spent["plans"], spent["ordinary"], spent["small"]) == (0, 0, 30)
        second.execute("SET app.firm = 'none'")
        with pytest.raises(psycopg.errors.InvalidTextRepresentation):
            ask(second, PAGE, 1)


def test_tenants_whose_names_only_look_alike_get_their_own_rows(bare):
    names = ("caf\u00e9", "cafe\u0301", "Kim", "\u212aim")
    bare.start().sql("CREATE TABLE menus (id int PRIMARY KEY, tenant text); INSERT INTO menus VALUES " + ", ".join(f"({number}, '{name}')" for number, name in enumerate(names)))
    close([bare], f"CREATE USER pool PASSWORD '{PASSWORD}'")
    bare.sql("GRANT SELECT ON menus TO pool; CREATE POLICY own ON menus USING (tenant = current_setting('app.tenant')); ALTER TABLE menus ENABLE ROW LEVEL SECURITY")
    with log_in(bare, "pool") as link:
        # The second way is the ordinary path, with the plan that the session keeps.
        for begin in ("BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ"):
            link.execute(begin)
            for number, name in list(enumerate(names)) * 3:
                link.execute(f"SET app.tenant = '{name}'")
                assert ask(link, "SELECT id FROM menus WHERE id >= %s", 0) == [(number,)]
            link.execute("COMMIT")


def test_a_large_query_is_not_planned_again_for_each_tenant(board):
    text = "SELECT count(*), min(a.firm), max(b.firm) FROM items a JOIN items b USING (board) WHERE a.owner < %s::int"
    with log_in(board, "pool") as link:
        for firm in range(4):
            link.execute(f"SET app.firm = '{firm}'")
            with counting(board) as spent:
                assert ask(link, text, 10) == [(2 * 10 * 500, firm, firm)]
            assert spent["ordinary"] == 1 and (spent["plans"] == 0 or firm == 0)


def test_transactions_that_only_read_end_as_others_do(db):
    db.execute("CREATE TABLE things (id int PRIMARY KEY)")
    for turn in range(3):
        for prepare in (False, True):
            for begin, mode in (("BEGIN", "off"), ("BEGIN READ ONLY", "on")):
                db.execute(begin, prepare=prepare)
                assert db.info.transaction_status.name == "INTRANS" and db.execute("SHOW transaction_read_only").fetchall() == [(mode,)]
                ask(db, "SELECT set_config('app.local', %s, true), set_config('app.kept', %s, false)", "here", str(turn))
                assert db.execute("COMMIT", prepare=prepare).statusmessage == "COMMIT" and db.info.transaction_status.name == "IDLE"
                assert ask(db, "SELECT nullif(current_setting('app.local', true), ''), current_setting('app.kept')") == [(None, str(turn))]
            db.execute("BEGIN", prepare=prepare)
            db.execute(f"INSERT INTO things VALUES ({2 * turn + prepare})")
            db.execute("COMMIT", prepare=prepare)
            db.execute("BEGIN", prepare=prepare)
            ask(db, "SELECT set_config('app.kept', %s, false)", "taken back")
            with pytest.raises(psycopg.errors.UndefinedObject):
                ask(db, "SELECT set_config('app.kept', 'first', false), set_config(%s, 'second', false)", "unknown")
            assert db.execute("COMMIT", prepare=prepare).statusmessage == "ROLLBACK"
            assert ask(db, "SELECT current_setting('app.kept'), count(*) FROM things") == [(str(turn), 2 * turn + prepare + 1)]


def test_the_limits_of_a_role_hold(board):
    with log_in(board, "ada") as ada, log_in(board, "bob") as bob, ThreadPoolExecutor() as pool:
        assert ask(ada, PAGE, 1) == page_of(1)
        board.sql("ALTER ROLE seated SET (queries = 1)")
        assert ask(ada, PAGE, 1) == ask(ada, PAGE, 1) == page_of(1)
        sleeper = pool.submit(bob.execute, "SELECT pg_sleep(600)")
        until("the other query", lambda: board.sql("SELECT 1 FROM dataprism.queries WHERE statement LIKE 'SELECT pg_sleep%'"))
        try:
            with pytest.raises(psycopg.errors.TooManyConnections, match="seated"):
                ask(ada, PAGE, 1)
        finally:
            bob.cancel()
        assert isinstance(sleeper.exception(), psycopg.errors.QueryCanceled)
        board.sql("ALTER ROLE seated RESET (queries); ALTER ROLE seated SET (memory = '1kB')")
        with pytest.raises(psycopg.errors.OutOfMemory, match="seated"):
            ask(ada, "SELECT * FROM items WHERE board = %s::int", 1)


def test_requests_over_http_share_a_plan(board):
    def get(name, number):
        status, headers, body = User.named(board, name, PASSWORD).request("POST", f"/sql?arg={number}", PAGE.replace("%s", "$1").encode())
        assert status == 200 and headers["dataprism-frontier"]
        return [tuple(json.loads(line).values()) for line in body.splitlines()]

    board.sql("CREATE POLICY in_time ON items AS RESTRICTIVE USING (now() > '2020-01-01')")
    assert get("ada", 1) == page_of(1)
    with counting(board) as spent:
        assert [get("bob", 2), get("bob", 1)] == [page_of(2), []]
    assert (spent["plans"], spent["small"]) == (0, 2)


def test_a_named_query_is_planned_once(board):
    board.sql("""CREATE FUNCTION newest(of_board int, most int) RETURNS TABLE (id int) LANGUAGE sql
        AS 'SELECT id FROM items WHERE board = of_board ORDER BY rank DESC LIMIT most'""")

    def call(name, number):
        status, _, body = User.named(board, name, PASSWORD).request("POST", "/queries/newest", json.dumps({"of_board": number, "most": number + 1}).encode())
        assert status == 200, body
        return [json.loads(line)["id"] for line in body.splitlines()]

    assert call("ada", 1) == [4991, 4981]
    with counting(board) as spent:
        assert [call("bob", 2), call("bob", 1)] == [[4992, 4982, 4972], []]
    assert (spent["plans"], spent["small"]) == (0, 2)


def test_each_change_of_rights_or_definitions_holds_for_the_next_run(board):
    text = "SELECT id, secret FROM items WHERE id = %s"
    with log_in(board, "ada") as ada, log_in(board, "bob") as bob, log_in(board, "boss") as boss:
        def both():
            found = []
            for link, number in ((ada, 1), (bob, 2)):
                try:
                    found.append(ask(link, text, number) + ask(link, text, 3 - number))
                except psycopg.Error as error:
                    found.append(error.sqlstate)
            return found

        one, two = (1, "s"), (2, "s")
        assert ask(boss, text, 3) == [(3, "s")] and both() == [[one], [two]]
        for change, wanted in (
            ("INSERT INTO seats VALUES ('ada', 2); TABLE seats", [[one, two], [two]]),
            ("CREATE POLICY odd ON items AS RESTRICTIVE TO ada USING (id % 2 = 1)", [[one], [two]]),
            ("ALTER POLICY seat ON items USING (true)", [[one], [two, one]]),
            ("REVOKE SELECT ON items FROM seated; GRANT SELECT (id) ON items TO ada; GRANT SELECT ON items TO bob", ["42501", [two, one]]),
            ("GRANT SELECT (secret) ON items TO ada; REVOKE seated FROM bob", [[one], []]),
            ("ALTER TABLE items RENAME COLUMN secret TO other", ["42703", "42703"]),
        ):
            board.sql(change)
            assert both() == wanted, change


def test_a_transaction_reads_its_own_writes_and_a_session_its_commits(board):
    text = "SELECT rank FROM items WHERE board = %s ORDER BY rank DESC LIMIT 1"
    with log_in(board, "boss") as link:
        for rank in range(6000, 6005):
            with link.transaction():
                assert ask(link, text, 7) != [(rank,)]
                link.execute(f"UPDATE items SET rank = {rank} WHERE id = 7")
                assert ask(link, text, 7) == [(rank,)]
            assert ask(link, text, 7) == [(rank,)]
        link.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        assert ask(link, text, 7) == [(6004,)]
        board.sql("UPDATE items SET rank = 7000 WHERE id = 7; TABLE seats")
        assert ask(link, text, 7) == [(6004,)]


def test_much_work_goes_on_in_the_ordinary_way_and_can_time_out(board):
    with log_in(board, "boss") as link:
        with counting(board) as spent:
            assert ask(link, "SELECT count(*) FROM items a JOIN items b USING (board) WHERE board = %s", 1) == [(500**2,)]
        assert (spent["small"], spent["ordinary"]) == (0, 1)
        link.execute("SET statement_timeout = '200ms'")
        with pytest.raises(psycopg.errors.QueryCanceled):
            ask(link, "SELECT count(*) FROM generate_series(1, 900000) a, generate_series(1, %s::int) b WHERE a + b < 0", 900_000)


def test_failed_rows_of_a_view_count_as_they_do_unprepared(db):
    db.execute("""CREATE TABLE parts (id int PRIMARY KEY, kind int, size int); INSERT INTO parts VALUES (1, 1, 1), (2, 1, 5);
        CREATE MATERIALIZED VIEW shares AS SELECT id, kind, 10 / size AS share FROM parts""")
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))

    def outcome(text, value, prepare):
        notices.clear()
        try:
            return db.execute(text if prepare else text % value, [value] if prepare else None, prepare=prepare).fetchall(), notices[:]
        except psycopg.Error as error:
            return error.sqlstate

    queries = (("SELECT count(*) FROM shares WHERE kind = %s", 1), ("SELECT id FROM shares WHERE kind = %s", 2), ("SELECT id FROM shares WHERE kind = %s ORDER BY 1", 1),
               ("SELECT id FROM parts p WHERE kind = %s AND NOT EXISTS (SELECT FROM shares WHERE id = p.id)", 1), ("SELECT share FROM shares WHERE id = %s", 2))
    seen = []
    for size in (5, 0, 2):
        db.execute(f"UPDATE parts SET size = {size} WHERE id = 2")
        seen.append([outcome(text, value, prepare=False) for text, value in queries])
        for _ in range(2):
            assert [outcome(text, value, prepare=True) for text, value in queries] == seen[-1]
    assert "55000" in seen[1] and "55000" not in seen[0] + seen[2]


def test_an_expectation_holds_the_rows_of_prepared_queries(db):
    db.execute("""CREATE TABLE payments (id int PRIMARY KEY, amount int); CREATE VIEW plain AS TABLE payments; INSERT INTO payments VALUES (1, 5);
        CREATE MATERIALIZED VIEW kept AS TABLE payments; CREATE EXPECTATION positive ON payments CHECK (amount > 0) ON VIOLATION HOLD""")

    def amounts():
        found = [ask(db, f"SELECT amount FROM {name} WHERE id >= %s", 1) for name in ("kept", "plain") for _ in range(2)]
        assert found == [db.execute(f"SELECT amount FROM {name} WHERE id >= 1", prepare=False).fetchall() for name in ("kept", "plain") for _ in range(2)]
        return found[0]

    assert amounts() == [(5,)]
    db.execute("UPDATE payments SET amount = -1")
    assert amounts() == [(5,)]
    db.execute("UPDATE payments SET amount = 7")
    assert amounts() == [(7,)]


def test_keys_that_are_equal_in_several_forms_are_found(db):
    db.execute("CREATE TABLE prices (amount numeric, code char(3), rate float8, PRIMARY KEY (amount, code, rate)); INSERT INTO prices SELECT i, 'a', 0 FROM generate_series(1, 300) i")
    for amount in range(1, 20):
        assert ask(db, "SELECT amount FROM prices WHERE amount = %s::numeric AND code = %s::char(2) AND rate = %s::float8", f"{amount}.00", "a", "-0") == [(amount,)]
        assert ask(db, "SELECT amount FROM prices WHERE amount IN (%s::numeric, 0.5)", f"{amount}.0") == [(amount,)]


@pytest.mark.seconds(10)
def test_each_step_is_one_round_trip_in_a_cluster(cluster):
    nodes = cluster.start(3)
    node = board_on(nodes)
    with log_in(node, "boss") as link:
        until("the indexes", lambda: ask(link, PAGE, 1) == page_of(1))
        with counting(node) as spent:
            assert ask(link, PAGE, 2) == page_of(2)
        assert (spent["small"], spent["trips"]) == (1, 3) and spent["rows"] < 120
        with counting(node) as spent:
            for number in range(1, 31):
                assert ask(link, "SELECT rank FROM items WHERE id = %s", number) == [(number,)]
        # A row of this node needs none.
        assert spent["rows"] == 30 and 0 < spent["trips"] < 30


RANGES = (
    ("id BETWEEN 3000 AND 3019", "id", lambda row: 3000 <= row[0] <= 3019, False),
    ("id > 3000", "id", lambda row: row[0] > 3000, False), ("id < 3000", "id DESC", lambda row: row[0] < 3000, True),
    ("(part, id) > (3, 4000)", "part, id", lambda row: row[::-1] > (3, 4000), False),
    ("(part, id) <= (3, 4003)", "part DESC, id DESC", lambda row: row[::-1] <= (3, 4003), True),
    ("(part, id) >= (3, 7990)", "part, id", lambda row: row[::-1] >= (3, 7990), False),
    ("part = 2 AND id > 500", "id", lambda row: row[1] == 2 and row[0] > 500, False),
    ("part > 2 OR part = 2 AND id > 7000", "part, id", lambda row: row[::-1] > (2, 7000), False),
)


@pytest.mark.parametrize("kind", ["table", "view"])
def test_ranges_and_pages_of_a_key_read_only_their_rows(bare, kind):
    link = connect(bare.start())
    link.execute("""CREATE TABLE table_of_one (id int PRIMARY KEY, part int); CREATE TABLE table_of_two (id int, part int, PRIMARY KEY (part, id));
        INSERT INTO table_of_one SELECT i, i % 5 FROM generate_series(1, 8000) i; INSERT INTO table_of_two TABLE table_of_one""")
    if kind == "view":
        link.execute("CREATE MATERIALIZED VIEW view_of_one AS TABLE table_of_one; CREATE MATERIALIZED VIEW view_of_two AS SELECT id, part FROM table_of_one GROUP BY part, id")
    rows = [(i, i % 5) for i in range(1, 8001)]
    for _ in range(2):
        for condition, order, test, is_descending in RANGES:
            has_two = "part" in condition
            text = f"SELECT id, part FROM {kind}_of_{'two' if has_two else 'one'} WHERE {condition} ORDER BY {order} LIMIT 20"
            wanted = sorted(filter(test, rows), key=lambda row, has_two=has_two: row[::-1] if has_two else row, reverse=is_descending)[:20]
            with counting(bare) as spent:
                assert link.execute(text, prepare=True).fetchall() == wanted, text
            assert spent["small"] == 1 and spent["rows"] <= 160, text
            assert link.execute(text + " ", prepare=False).fetchall() == wanted, text
            scan = next(line for line, in link.execute(f"EXPLAIN ANALYZE {text}") if "Scan " in line)
            assert "in the order of its key" in scan and int(re.search(r"rows in (\d+)", scan)[1]) <= 400, scan
        link.execute("DELETE FROM table_of_one WHERE id % 7 = 0; DELETE FROM table_of_two WHERE id % 7 = 0")
        rows = [row for row in rows if row[0] % 7]
    link.close()
