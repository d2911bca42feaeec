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


UNANSWERED = "SELECT id, {} AS topic FROM tickets t WHERE {} EXISTS (SELECT FROM replies r WHERE r.ticket = t.id)"


@pytest.mark.seconds(8)
@pytest.mark.parametrize("negation", ["NOT", ""])
def test_exists_keeps_only_a_count_for_each_key(bare, negation):
    query = UNANSWERED.format("topic", negation)
    bare.start().sql(f"""CREATE TABLE tickets (id int PRIMARY KEY, topic text); CREATE TABLE replies (id int PRIMARY KEY, ticket int);
        CREATE MATERIALIZED VIEW waiting AS {query}""")
    dice, tickets, replies = random.Random(3), {}, {}

    def change():
        new_tickets = {dice.randrange(300): dice.choice("abc") for _ in range(100)}
        new_replies = {dice.randrange(2000): dice.choice([None, dice.randrange(20), dice.randrange(20), dice.randrange(310)]) for _ in range(500)}
        tokens = [bare.append("tickets", [{"id": key, "topic": topic} for key, topic in new_tickets.items()])["token"],
                  bare.append("replies", [{"id": key, "ticket": ticket} for key, ticket in new_replies.items()])["token"]]
        tickets.update(new_tickets)
        replies.update(new_replies)
        gone = dice.randrange(10)
        bare.sql(f"DELETE FROM tickets WHERE id % 10 = {gone}; SELECT count(*) FROM waiting", after=tokens)
        for key in [key for key in tickets if key % 10 == gone]:
            del tickets[key]
        assert bare.sql("SELECT id, lower(topic) AS topic FROM waiting ORDER BY id") == [
            {"id": key, "topic": topic} for key, topic in sorted(tickets.items()) if (key in replies.values()) != bool(negation)]

    for _ in range(6):
        change()
    entries = int(re.search(r"join: [^']*?(\d+) entries", str(bare.sql("EXPLAIN ANALYZE TABLE waiting")))[1])
    assert entries == len(set(replies.values()) - {None})
    # This version computes a column of its left side, so it must keep those rows, and find their counts.
    bare.sql(f"SET accept = 'from-now:waiting'; CREATE OR REPLACE MATERIALIZED VIEW waiting AS {UNANSWERED.format('upper(topic)', negation)}")
    for _ in range(3):
        change()
