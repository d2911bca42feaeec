"""State takes little more than its rows, also after they have changed many times."""

import random
import re

import pytest

ACCOUNTS = 6000


def state_bytes(node):
    return int(re.search(r"join: [^']* entries, (\d+) bytes", str(node.sql("EXPLAIN ANALYZE TABLE joined")))[1])


@pytest.mark.seconds(8)
def test_a_join_does_not_grow_when_its_rows_are_replaced(bare):
    bare.start().sql("""CREATE TABLE accounts (id int PRIMARY KEY, shop int, note text); CREATE TABLE shops (shop int);
        CREATE MATERIALIZED VIEW joined AS SELECT shop, note FROM accounts JOIN shops USING (shop)""")
    dice, rows = random.Random(46), {}

    def write(keys):
        # Some rows are equal without their key.
        new = {key: (key % 500, dice.choice([None, "", "same"] + [f"{dice.random():.9f}".ljust(dice.randrange(700, 720), "x")] * 12)) for key in keys}
        rows.update(new)
        bare.sql("TABLE joined", after=bare.append("accounts", [{"id": key, "shop": shop, "note": note} for key, (shop, note) in new.items()])["token"])

    for first in range(0, ACCOUNTS, 1000):
        write(range(first, first + 1000))
    before = state_bytes(bare)
    assert before > ACCOUNTS * 500
    for _ in range(12):
        write(dice.sample(range(ACCOUNTS), 1000))
        # The figure includes room that is not used yet, which may double once.
        assert state_bytes(bare) < 2.1 * before
    # The texts that stay are packed, and new ones must not take the places of former gaps.
    bare.sql("DELETE FROM accounts WHERE id % 3 > 0")
    rows = {key: row for key, row in rows.items() if key % 3 == 0}
    write(range(2000))
    bare.sql("INSERT INTO shops SELECT generate_series(0, 499); SELECT count(*) FROM joined")
    for relation in ("accounts", "joined"):
        assert sorted(repr(tuple(row.values())) for row in bare.sql(f"SELECT shop, note FROM {relation}")) == sorted(map(repr, rows.values()))
