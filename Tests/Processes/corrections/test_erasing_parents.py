"""An erasure leaves no row that refers to an erased one by a foreign key."""

from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from testbed.node import Refused
from testbed.postgres_client import connect
from testbed.support import Bare, until

pytestmark = pytest.mark.seconds(15)
KEYS = ["PRIMARY KEY", "UNIQUE"]


@pytest.mark.parametrize("key", KEYS)
def test_the_referring_rows_must_go_first(bare: Bare, key: str) -> None:
    bare.start().sql(f"""CREATE TABLE people (id int {key}, name text);
        CREATE TABLE orders (id int PRIMARY KEY, person int REFERENCES people (id) ON DELETE CASCADE);
        CREATE TABLE notes (person int REFERENCES people (id) NOT ENFORCED);
        INSERT INTO people VALUES (1, 'ada'), (2, 'bob'); INSERT INTO orders VALUES (10, 1), (20, 2); INSERT INTO notes VALUES (1)""")
    for ending in "", "CONFIRM":
        with pytest.raises(Refused, match="orders_person_fkey"):
            bare.sql(f"ERASE FROM people WHERE name = 'ada' {ending}")
    assert len(bare.sql("TABLE people")) == 2
    bare.sql("ERASE FROM orders WHERE person = 1 CONFIRM")
    bare.sql("ERASE FROM people WHERE name = 'ada' CONFIRM")
    assert bare.sql("TABLE people") == [{"id": 2, "name": "bob"}]


@pytest.mark.parametrize("key", KEYS)
def test_rows_that_refer_to_each_other_can_go_together(bare: Bare, key: str) -> None:
    bare.start().sql(f"CREATE TABLE staff (id int {key}, boss int REFERENCES staff (id)); INSERT INTO staff VALUES (1, 1), (2, 1), (3, NULL)")
    with pytest.raises(Refused, match="staff_boss_fkey"):
        bare.sql("ERASE FROM staff WHERE id = 1 CONFIRM")
    bare.sql("ERASE FROM staff WHERE id < 3 CONFIRM")
    assert bare.sql("SELECT id FROM staff") == [{"id": 3}]


def test_it_waits_for_a_transaction_that_adds_a_reference(bare: Bare, db: psycopg.Connection) -> None:
    db.execute("CREATE TABLE people (id int PRIMARY KEY); CREATE TABLE orders (person int REFERENCES people); INSERT INTO people VALUES (1)")
    notices: list[str] = []
    with ThreadPoolExecutor() as pool, connect(bare) as eraser:
        eraser.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        with db.transaction():
            db.execute("INSERT INTO orders VALUES (1)")
            erasure = pool.submit(eraser.execute, "ERASE FROM people WHERE id = 1 CONFIRM")
            until("the erasure to wait or to end", lambda: notices or erasure.done())
        with pytest.raises(psycopg.errors.ForeignKeyViolation):
            erasure.result()
