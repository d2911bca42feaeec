"""Two versions of a table with a key share its rows, so a change of its columns costs the same at any size.

A dictionary of the rows says what the table must have. The cost is the number of rows that the node's operators and stores have touched.
"""

import random
import threading
from decimal import Decimal
from pathlib import Path

import psycopg
import pytest
from outputs import OFTEN, in_files

from testbed.admin import metric
from testbed.node import Node
from testbed.postgres_client import connect
from testbed.support import Bare, Cluster, until

pytestmark = pytest.mark.seconds(10)

COUNT = 8_000
TABLE = "CREATE TABLE t (id int PRIMARY KEY, shop int, note text{}) WITH (partitions = 2)"
VIEWS = """CREATE MATERIALIZED VIEW sums AS SELECT shop, sum(id % 7) AS total FROM t WHERE id % 3 > 0 GROUP BY shop;
           CREATE MATERIALIZED VIEW named AS SELECT s.name, count(*) AS n FROM shops s JOIN t ON t.id = s.manager GROUP BY 1"""
SHOPS = "CREATE TABLE shops (name text PRIMARY KEY, manager int)"
PLACES = pytest.mark.parametrize("place", ["memory", "disk"])


class Table:
    """The table `t` of a node with two views, and the rows that it must have."""

    def __init__(self, node: Node, *options: str, place: str = "memory", count: int = COUNT) -> None:
        self.node, self.count, self.random = node, count, random.Random(1)
        if node.process is None:
            node.extra = [*options, *(["--state-memory", "64kB"] if place == "disk" else [])]
            node.start()
        self.db = connect(node)
        self.db.execute(f"{TABLE.format('')}; {SHOPS}; {VIEWS}")
        self.db.execute("INSERT INTO shops VALUES ('north', 1), ('south', 2), ('east', 3)")
        self.db.execute(f"INSERT INTO t SELECT i, i % 10, 'note ' || i FROM generate_series(1, {count}) i")
        self.rows: dict[int, dict] = {key: {"id": key, "shop": key % 10, "note": f"note {key}"} for key in range(1, count + 1)}
        self.defaults: dict[str, object] = {"id": None, "shop": None, "note": None}
        if place == "disk":
            until("the table on disk", lambda: self.write() or metric(node, "state_disk_bytes") > 30 * count, 20)

    def operators(self, name: str) -> list[str]:
        return [line for (line,) in self.db.execute(f"EXPLAIN ANALYZE TABLE {name}")]

    def file(self, more: str) -> str:
        return f"$${TABLE.format(more)}; {SHOPS}; {VIEWS}$$"

    def cost(self, *statements: str) -> float:
        before = metric(self.node, "work_rows_total")
        for statement in statements:
            self.db.execute(statement)
        return metric(self.node, "work_rows_total") - before

    def added(self, column: str, value: object = None) -> None:
        self.defaults[column] = value
        for row in self.rows.values():
            row.setdefault(column, value)

    def dropped(self, column: str) -> None:
        del self.defaults[column]
        for row in self.rows.values():
            del row[column]

    def renamed(self, column: str, name: str) -> None:
        for row in [self.defaults, *self.rows.values()]:
            row[name] = row.pop(column)

    def write(self, **fields: object) -> None:
        """Pushes rows for old and new keys, and deletes one."""
        records = [{"id": key, "shop": self.random.randrange(10), **fields} for key in self.random.sample(range(1, self.count + 50), 30)]
        self.node.sql("SELECT 1 FROM t WHERE id = 1", after=self.node.append("t", records)["token"])
        self.rows |= {record["id"]: self.defaults | record for record in records}
        gone = self.random.choice(list(self.rows))
        self.db.execute(f"DELETE FROM t WHERE id = {gone}")
        del self.rows[gone]

    def check(self, schema: str = "public", without: tuple[str, ...] = ()) -> None:
        columns = [column for column in self.defaults if column not in without]
        wanted = [tuple(self.rows[key][column] for column in columns) for key in sorted(self.rows)]
        query = f"SELECT {', '.join(columns)} FROM {schema}.t"
        assert self.db.execute(f"{query} ORDER BY id").fetchall() == wanted
        assert self.db.execute(f"{query} WHERE id = {wanted[7][columns.index('id')]}").fetchall() == [wanted[7]]
        sums: dict[int, int] = {}
        for key, row in self.rows.items():
            if key % 3:
                sums[row["shop"]] = sums.get(row["shop"], 0) + key % 7
        assert dict(self.db.execute(f"TABLE {schema}.sums").fetchall()) == sums
        assert self.db.execute(f"SELECT count(*) FROM {schema}.named").fetchone() == (len({1, 2, 3} & self.rows.keys()),)

    def write_and_check(self, **fields: object) -> None:
        self.write(**fields)
        self.check()

    def snapshot(self) -> None:
        until("a snapshot", lambda: self.node.request("POST", "/admin/v1/snapshots/create")[0] == 200, 20)

    def trim(self) -> None:
        for _ in range(4):
            self.snapshot()
        for partition in range(2):
            status, _, body = self.node.request("POST", f"/admin/v1/topics/t/trim?partition={partition}&below={self.count // 3}")
            assert status == 200, body

    def restart(self, workers: int = 2) -> None:
        self.node.kill()
        self.node.workers = workers
        self.node.start()
        self.db = connect(self.node)
        self.await_rows("public")

    def await_rows(self, schema: str) -> None:
        def is_built() -> bool:
            try:
                return all(self.db.execute(f"SELECT count(*) FROM {schema}.{name}").fetchone() for name in ("t", "sums", "named"))
            except psycopg.Error:
                return False

        until(f"the rows of {schema}", is_built, 40)

    def verify(self) -> None:
        for name in ("t", "sums"):
            verdict = self.db.execute(f"VERIFY {name}").fetchone()
            assert "equal" in verdict, str(verdict)


@PLACES
@pytest.mark.parametrize("form", ["statement", "transaction"])
def test_a_new_column_touches_no_row(bare: Bare, place: str, form: str) -> None:
    table = Table(bare, "--snapshots", "none", place=place)
    long = "x" * 200
    for name, kind, value, later in [("size", "int", None, 5), ("price", "numeric NOT NULL DEFAULT 1.50", Decimal("1.50"), 2),
                                     ("state", "text DEFAULT 'new'", "new", long), ("story", f"text DEFAULT '{long}'", long, "short"),
                                     ("big", "bigint DEFAULT 5000000000", 5_000_000_000, None)]:
        change = f"ALTER TABLE t ADD {name} {kind}"
        assert table.cost(change if form == "statement" else f"BEGIN; {change}; COMMIT") < COUNT / 10, name
        table.added(name, value)
        table.write_and_check(**{name: later})
    table.check("previous", without=("big",))
    assert table.cost("ALTER TABLE t RENAME note TO remark") < COUNT / 10
    table.renamed("note", "remark")
    table.write_and_check(remark="later")
    table.verify()


@PLACES
@pytest.mark.parametrize("change", ["", ", size int DEFAULT 3"], ids=["drop", "drop-and-add"])
def test_a_dropped_column_does_not_wait_for_the_former_version(bare: Bare, place: str, change: str) -> None:
    """The version for a rollback gets its rows afterwards, from a snapshot. Its views borrow again."""
    table = Table(bare, "--snapshot-interval", "3600", place=place)
    table.trim()
    notes = {key: row["note"] for key, row in table.rows.items()}
    assert table.cost(f"STAGE RELEASE {table.file(change).replace(', note text', '')}") < COUNT / 10
    table.db.execute("SWITCH RELEASE WITH (accept = 'drop:t.note')")
    table.await_rows("previous")
    assert not any("rows in" in line and "ggregate" in line for line in table.operators("previous.sums"))
    table.dropped("note")
    if "size" in change:
        table.added("size", 3)
    table.check()
    table.db.execute("ROLLBACK RELEASE" + " WITH (accept = 'drop:t.size')" * ("size" in change))
    if "size" in change:
        table.dropped("size")
    table.added("note")
    for key, note in notes.items():
        table.rows[key]["note"] = note
    table.write_and_check(note="back")
    table.restart(workers=3)
    table.write_and_check()


@PLACES
@pytest.mark.parametrize("records", ["whole", "trimmed"])
def test_shared_rows_come_through_snapshots_and_kills(bare: Bare, place: str, records: str) -> None:
    table = Table(bare, "--snapshot-interval", "3600", place=place)
    table.db.execute(f"STAGE RELEASE {table.file(', size int DEFAULT 3')}")
    table.write()
    # A retention goes on, although no snapshot has rows of the staged version.
    table.trim() if records == "trimmed" else table.snapshot()
    table.restart(workers=3)
    table.db.execute("SWITCH RELEASE")
    table.added("size", 3)
    table.write_and_check(size=4)
    table.restart(workers=3)
    table.write_and_check(size=5)
    table.db.execute("ALTER TABLE t ADD color text DEFAULT 'red'")
    table.added("color", "red")
    table.write_and_check(color="blue")
    table.trim() if records == "trimmed" else table.snapshot()
    table.restart(workers=1)
    table.write_and_check()
    table.db.execute("ROLLBACK RELEASE WITH (accept = 'drop:t.color')")
    table.dropped("color")
    # Once records are deleted, VERIFY needs a snapshot of the version that serves.
    table.snapshot()
    table.write_and_check(size=6)
    table.verify()


@PLACES
def test_only_the_records_that_have_the_field_are_read_again(bare: Bare, place: str) -> None:
    """Senders, and a database that is followed, begin with a field before the table has its column."""
    table = Table(bare, "--snapshots", "none", place=place)
    table.write(size=5)
    table.write()
    assert table.cost(f"STAGE RELEASE {table.file(', size int DEFAULT 3')}") < COUNT / 2
    table.write(size=6)
    table.write()
    table.added("size", 3)
    table.check("staged")
    assert table.cost("SWITCH RELEASE") < COUNT
    table.write_and_check(size=7)
    table.verify()


@PLACES
@pytest.mark.parametrize("moment", ["staged", "staged-with-snapshots", "switched"])
def test_a_kill_keeps_the_values_of_an_added_column_on_a_trimmed_topic(bare: Bare, place: str, moment: str) -> None:
    """The newest snapshot has the former version's rows, which lack values that the log still has."""
    table = Table(bare, "--snapshot-interval", "3600", place=place)
    table.trim()
    table.write(size=5)
    table.db.execute(f"STAGE RELEASE {table.file(', size int DEFAULT 3')}")
    table.write(size=6)
    table.added("size", 3)
    table.check("staged")
    if moment == "switched":
        table.db.execute("SWITCH RELEASE")
    for _ in range(4 if moment == "staged-with-snapshots" else 0):
        table.write()
        table.snapshot()
    table.restart()
    if moment != "switched":
        table.await_rows("staged")
        table.db.execute("SWITCH RELEASE")
    table.check()


def test_a_topic_is_trimmed_while_a_version_borrows(bare: Bare) -> None:
    table = Table(bare, "--snapshot-interval", "3600")
    table.db.execute(f"STAGE RELEASE {table.file(', size int DEFAULT 3')}")
    table.trim()
    table.write(size=6)
    table.added("size", 3)
    for _ in range(4):
        table.write()
        table.snapshot()
    table.restart()
    table.await_rows("staged")
    table.db.execute("SWITCH RELEASE")
    table.check()


def test_each_partition_notes_the_fields_of_its_own_records(cluster: Cluster) -> None:
    """A small push is parsed by the node that gets it. The other node reads its partitions from the log."""
    first, _ = cluster.start(2)
    db = connect(first)
    for number in range(6):
        db.execute(f"CREATE TABLE t{number} (id int PRIMARY KEY) WITH (partitions = 8)")
        records = [{"id": 100 + number}, {"id": number, "size": 5}]
        first.sql(f"TABLE t{number}", after=first.append(f"t{number}", records)["token"])
        db.execute(f"ALTER TABLE t{number} ADD size int")
        assert db.execute(f"TABLE t{number} ORDER BY id").fetchall() == [(number, 5), (100 + number, None)]


def test_a_rollback_moves_the_rows_back(bare: Bare) -> None:
    table = Table(bare, "--snapshots", "none")
    table.db.execute("CREATE INDEX by_shop ON t (shop)")
    query = "SELECT count(*) FROM t WHERE shop = 3 AND id < 1000"
    assert table.db.execute(query).fetchone() == (100,)
    # The index goes along with the rows.
    assert table.cost("ALTER TABLE t RENAME note TO remark", query) < COUNT
    table.db.execute("ROLLBACK RELEASE WITH (accept = 'rename:t.remark=note')")
    assert table.db.execute(query).fetchone() == (100,)
    table.write_and_check(note="later")
    table.db.execute("ALTER TABLE t ADD size int")
    table.added("size")
    table.write_and_check(size=5)
    sizes = {key: row["size"] for key, row in table.rows.items()}
    table.db.execute("ROLLBACK RELEASE WITH (accept = 'drop:t.size')")
    table.dropped("size")
    table.check()
    table.db.execute("SWITCH RELEASE")
    table.added("size")
    for key, size in sizes.items():
        table.rows[key]["size"] = size
    table.write_and_check(size=6)


def test_the_former_version_gets_its_own_rows_when_it_accepts_more(bare: Bare) -> None:
    table = Table(bare, count=200)
    table.db.execute("ALTER TABLE t ADD size int")
    table.added("size")
    bare.sql("SELECT 1 FROM t", after=bare.append("t", [{"id": 500, "shop": 1, "size": "large"}])["token"])
    table.check()
    table.db.execute("ROLLBACK RELEASE WITH (accept = 'drop:t.size')")
    table.dropped("size")
    table.rows[500] = {"id": 500, "shop": 1, "note": None}
    table.write_and_check()


@pytest.mark.parametrize("key", ["", "PRIMARY KEY"], ids=["keyless", "keyed"])
def test_versions_part_when_each_accepts_a_record_that_the_other_refuses(bare: Bare, key: str) -> None:
    """Both have then accepted equally many records."""
    db = connect(bare.start())
    db.execute(f"CREATE TABLE t (id int {key}, old int) WITH (partitions = 1); CREATE MATERIALIZED VIEW v AS SELECT sum(id) AS total FROM t")
    db.execute("INSERT INTO t VALUES (1, 1)")
    db.execute("ALTER TABLE t DROP old, ADD size int")
    assert [line for (line,) in db.execute("EXPLAIN ANALYZE TABLE v") if "ggregate" in line and "rows in 0" in line]
    token = bare.append("t", [{"id": 10, "old": "bad"}, {"id": 100, "size": "bad"}])["token"]
    assert bare.sql("TABLE v", after=token) == [{"total": 11}]
    db.execute("ROLLBACK RELEASE WITH (accept = 'drop:t.size,rows:t')")
    assert db.execute("TABLE v").fetchall() == [(101,)]


def test_readers_and_writers_go_on_during_changes(bare: Bare, folder: Path) -> None:
    """Snapshots are written all the time, so some are under way when the rows move."""
    table = Table(bare, count=5_000)
    (folder / "out").mkdir()
    table.db.execute(f"CREATE VIEW pairs AS SELECT id, shop FROM t WHERE id < 3; CREATE SINK out FROM pairs WITH (connector = 'file', path = '{folder}/out', {OFTEN})")
    is_over, seen = threading.Event(), []

    def count_up() -> None:
        db = connect(bare)
        try:
            while not is_over.is_set():
                db.execute("UPDATE t SET shop = shop + 1 WHERE id = 1")
                seen.append(db.execute("SELECT count(*), max(shop) FILTER (WHERE id = 1) FROM t").fetchone())
        except psycopg.Error as error:
            seen.append(error)

    def make_snapshots() -> None:
        while not is_over.is_set():
            bare.request("POST", "/admin/v1/snapshots/create")

    (writer := threading.Thread(target=count_up)).start()
    (snapshots := threading.Thread(target=make_snapshots)).start()
    try:
        for change in ("ADD a int DEFAULT 1", "DROP note", "ADD b text", "DROP a", "RENAME b TO c"):
            table.db.execute(f"ALTER TABLE t {change}")
            count = len(seen)
            until("another write", lambda count=count: len(seen) > count + 1 or not writer.is_alive())
    finally:
        is_over.set()
        writer.join()
        snapshots.join()
    assert seen == [(5_000, number + 2) for number in range(len(seen))]
    table.rows[1]["shop"] += len(seen)
    table.dropped("note")
    table.added("c")
    until("the sink's last row", lambda: [line["shop"] for line in in_files(folder / "out", "out") if line["id"] == 1][-1:] == [len(seen) + 1])
    table.restart()
    table.write_and_check()


def test_an_erasure_reaches_a_version_that_borrows(bare: Bare) -> None:
    table = Table(bare, count=300)
    table.db.execute("ALTER TABLE t ADD size int")
    table.added("size")
    table.snapshot()
    table.db.execute("ERASE FROM t WHERE id = 250 CONFIRM")
    del table.rows[250]
    table.check()
    table.db.execute("ROLLBACK RELEASE WITH (accept = 'drop:t.size')")
    table.dropped("size")
    table.write_and_check()


def test_vnodes_move_while_a_version_borrows(cluster: Cluster) -> None:
    first, second = cluster.start(2)
    table = Table(second, count=5_000)
    table.write(size=5)
    table.db.execute(f"STAGE RELEASE {table.file(', size int DEFAULT 3')}")
    table.added("size", 3)
    table.check("staged")
    table.db.execute("SWITCH RELEASE")
    cluster.start(1)
    table.write_and_check(size=6)
    table.db.execute("ALTER TABLE t ADD color text DEFAULT 'red'")
    table.added("color", "red")
    table.write_and_check(color="blue")
    first.kill()
    cluster.settle()
    table.await_rows("public")
    table.db.execute("ROLLBACK RELEASE WITH (accept = 'drop:t.color')")
    table.dropped("color")
    table.write_and_check()


def test_a_view_with_a_star_keeps_its_columns_and_its_state(bare: Bare) -> None:
    """As in PostgreSQL, a statement does not expand the star again."""
    table = Table(bare, "--snapshots", "none")
    table.db.execute("CREATE MATERIALIZED VIEW everything AS SELECT * FROM t WHERE shop > 0")
    assert table.cost("ALTER TABLE t ADD size int") < COUNT / 10
    assert table.db.execute("SELECT * FROM everything WHERE id = 1").fetchall() == [(1, 1, "note 1")]


def test_a_view_that_looks_up_versions_shares_them(bare: Bare) -> None:
    table = Table(bare, "--snapshot-interval", "3600")
    table.db.execute("""CREATE TABLE visits (number int, id int);
                        CREATE MATERIALIZED VIEW seen AS SELECT v.number, t.shop FROM visits v JOIN t FOR SYSTEM_TIME AS OF v._append_time ON t.id = v.id""")
    wanted: list[tuple] = []

    def visit() -> None:
        table.write()
        for key in table.random.sample(sorted(table.rows), 5):
            table.db.execute(f"INSERT INTO visits VALUES ({len(wanted)}, {key})")
            wanted.append((len(wanted), table.rows[key]["shop"]))
        until("the visits", lambda: sorted(table.db.execute("TABLE seen")) == wanted, 20)

    visit()
    assert table.cost("ALTER TABLE t ADD size int") < COUNT / 10
    table.added("size")
    visit()
    # The former version has to take its state from snapshots that have only the new one.
    table.trim()
    table.restart(workers=3)
    table.db.execute("ROLLBACK RELEASE WITH (accept = 'drop:t.size')")
    table.dropped("size")
    visit()
