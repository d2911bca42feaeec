"""MATCH_RECOGNIZE finds what a regular expression finds in the letters of each partition."""

import random
import re
from datetime import datetime, timedelta

import pytest

from testbed.node import Refused

TABLE = "CREATE TABLE t (k int, n int, letter text, at timestamp) WITH (event_time = 'at', lateness = '10 seconds', partitions = 1)"


def record(k, n, letter):
    return {"k": k, "n": n, "letter": letter, "at": str(datetime(2026, 1, 1) + timedelta(seconds=n))}


def pattern(dice, depth=0):
    parts = [(f"({pattern(dice, 1)} | {pattern(dice, 1)})" + dice.choice(["", "{1,2}"]) if depth == 0 and dice.random() < 0.3
              else dice.choice("abcx") + dice.choice(["", "+", "+?", "{2}", "{1,3}", *["*", "*?", "?", "??"] * bool(place)]))
             for place in range(dice.randint(1, 3))]
    dice.shuffle(parts)
    return " ".join(parts)


def matches(text, letters, overlaps, within):
    expression, start = re.compile(text.replace(" ", "").replace("x", "[ab]")), 0
    while start < len(letters):
        found = expression.match(letters, start, start + (within or len(letters)))
        if found:
            yield start, found.end() - 1, found[0]
        start = found.end() if found and not overlaps else start + 1


@pytest.mark.seconds(10)
def test_random_patterns(bare):
    dice = random.Random(3)
    # No pattern takes the last letter, so all matches end.
    letters = ["".join(dice.choices("abc", k=149)) + "z" for _ in range(4)]
    bare.start().sql(TABLE)
    expected = {}
    for number in range(40):
        text, overlaps, within = pattern(dice), dice.random() < 0.4, dice.choice([0, 0, 4])
        defined = ", ".join("x AS x.letter < 'c'" if name == "x" else f"{name} AS letter = '{name}'" for name in "abcx" if name in text)
        query = f"""SELECT * FROM t MATCH_RECOGNIZE (PARTITION BY k ORDER BY at MEASURES FIRST(n) AS one, LAST(n) AS two, array_to_string(array_agg(letter), '') AS word
            {'AFTER MATCH SKIP TO NEXT ROW' * overlaps} PATTERN ({text}) {f"WITHIN INTERVAL '{within}' SECOND" * bool(within)} DEFINE {defined})"""
        bare.sql(f"CREATE MATERIALIZED VIEW v{number} AS {query}")
        expected[f"TABLE v{number}"] = expected[query] = sorted((k, *found) for k, own in enumerate(letters) for found in matches(text, own, overlaps, within))
    for first in range(0, 150, 5):
        rows = [record(k, n, own[n]) for k, own in enumerate(letters) for n in range(first, first + 5)]
        bare.sql("SELECT 1 FROM v0 LIMIT 1", after=bare.append("t", dice.sample(rows, len(rows)))["token"])
        if first % 50 == 30:
            bare.command("snapshot", "create")
        if first % 50 == 40:
            bare.kill()
            bare.workers = dice.choice([1, 3])
            bare.start()
    for n in (1000, 1001):
        bare.sql("SELECT 1 FROM v0 LIMIT 1", after=bare.append("t", [record(9, n, "z")])["token"])
    for query, rows in expected.items():
        assert sorted(tuple(row.values()) for row in bare.sql(query)) == rows, query


def test_measures_and_refusals(bare):
    bare.extra = ["--memory", "400MB"]
    bare.start().sql("CREATE TABLE prices (at timestamp, price int);"
                     "INSERT INTO prices SELECT timestamp '2026-01-01' + n * INTERVAL '1 day', p FROM unnest('{9,7,5,6,8,4,10}'::int[]) WITH ORDINALITY u (p, n);"
                     "TABLE prices")
    dip = """SELECT {} FROM prices MATCH_RECOGNIZE (ORDER BY at MEASURES top.price AS top, LAST(down.price) AS low, sum(up.price) AS total,
        CLASSIFIER() AS kind, MATCH_NUMBER() AS number {} PATTERN (top down+ up+) DEFINE down AS price < PREV(price), up AS up.price > PREV(up.price)) m"""

    def rows(*parts):
        return [tuple(row.values()) for row in bare.sql(dip.format(*parts))]
    assert rows("*", "") == [(9, 5, 14, "up", 1)]
    assert rows("*", "AFTER MATCH SKIP TO LAST up") == [(9, 5, 14, "up", 1), (8, 4, 10, "up", 2)]
    assert rows("price, kind, total", "ALL ROWS PER MATCH") == [(9, "top", None), (7, "down", None), (5, "down", None), (6, "up", 6), (8, "up", 14)]
    with pytest.raises(Refused, match="no variable"):
        rows("*", "AFTER MATCH SKIP TO upp")
    with pytest.raises(Refused, match="event_time"):
        bare.sql("CREATE MATERIALIZED VIEW v AS " + dip.format("*", ""))
    numbers = "SELECT * FROM generate_series(1, {}) n MATCH_RECOGNIZE (ORDER BY n DESC MEASURES {} AS m {} PATTERN ({}) DEFINE z AS n < LAG(n))"
    assert bare.sql(numbers.format(5, "FINAL LAST(n)", "", "a z")) == [{"m": 4}, {"m": 2}]
    with pytest.raises(Refused, match="tries"):
        bare.sql(numbers.format(1, "n", "", f"s {'(a? | b?) ' * 40} z"))
    with pytest.raises(Refused, match="MB at once"):
        bare.sql(numbers.format(900, "array_agg(n)", "ALL ROWS PER MATCH AFTER MATCH SKIP TO NEXT ROW", "z+"))


def test_only_the_rows_of_a_match_make_its_measures_fail(bare):
    bare.start().sql("""CREATE TABLE events (at timestamp, kind text, cents int, items int);
        INSERT INTO events VALUES ('2026-01-01', 'in', 0, 0), ('2026-01-02', 'buy', 900, 3), ('2026-01-03', 'buy', 40, 2), ('2026-01-04', 'out', 0, 0)""")
    query = """SELECT * FROM events MATCH_RECOGNIZE (ORDER BY at MEASURES {} AS n PATTERN (first buy+ gift? last)
               DEFINE first AS kind = 'in', buy AS kind = 'buy' AND sum(buy.cents + 1) > 0, gift AS kind = 'gift', last AS kind = 'out')"""
    for measure, value in {"max(buy.cents / buy.items)": 300, "LAST(buy.cents / buy.items)": 20, "PREV(LAST(last.cents / last.items))": 20,
                           "FIRST(coalesce(gift.cents / gift.items, 7))": None, "count(gift.cents / gift.items)": 0}.items():
        assert bare.sql(query.format(measure)) == [{"n": value}], measure
    for measure in ("max(cents / items)", "count(last.cents / last.items)", "FIRST(cents / items)"):
        with pytest.raises(Refused, match="division by zero"):
            bare.sql(query.format(measure))
