"""A release needs consent if a view's readers would learn more: it goes by where each value comes from."""

import pytest
from test_releases import step

from testbed.support import Bare

PROJECT = """CREATE TABLE people (id int PRIMARY KEY, boss int, name text, salary text, pay int, is_public boolean);
CREATE VIEW open AS SELECT * FROM people WHERE is_public;
CREATE MATERIALIZED VIEW shown AS {}; GRANT {} ON shown TO PUBLIC"""
NAMES = "SELECT id, name FROM people WHERE is_public"
SUMS = "SELECT boss, sum(pay) AS n FROM people WHERE is_public GROUP BY boss"

# The old query, the new one, and a part of the effect's text. None if the change needs no consent.
CHANGES = [
    (NAMES, "SELECT b.id, b.name FROM people a JOIN people b ON b.id = a.boss WHERE a.is_public", "loses a condition"),
    (NAMES, "SELECT a.id, b.name FROM people a LEFT JOIN people b ON b.id = a.boss WHERE a.is_public", "loses a condition"),
    (NAMES, "SELECT id, (SELECT string_agg(name, ',') FROM people) AS name FROM people WHERE is_public", "loses a condition"),
    (NAMES, "SELECT id, (SELECT count(*) FROM people)::text AS name FROM people WHERE is_public", "loses a condition"),
    (NAMES, "SELECT id, salary AS name FROM people WHERE is_public", "more of people.salary"),
    (NAMES, "SELECT id, CASE WHEN pay > 9 THEN name END AS name FROM open", "more of people.pay"),
    (NAMES, f"{NAMES} UNION ALL SELECT id, salary FROM open", "more of people.salary"),
    ("SELECT id, md5(name) AS name FROM open", NAMES, "more of people.name"),
    (SUMS, SUMS.replace("sum(pay)", "max(pay)::bigint"), "more of people.pay"),
    (NAMES, "SELECT b.id, b.name FROM people a JOIN people b ON b.id = a.boss WHERE a.is_public AND b.is_public", None),
    (NAMES, "SELECT a.id, b.name FROM open a LEFT JOIN open b ON b.id = a.boss", None),
    (NAMES, "SELECT id, (SELECT min(name) FROM open) AS name FROM open", None),
    (NAMES, "SELECT id, upper(name) || id AS name FROM open WHERE pay > 0", None),
    (SUMS, "SELECT boss, sum(pay * 2) AS n FROM open GROUP BY boss", None),
    (SUMS, "SELECT boss, count(*) AS n FROM open o WHERE EXISTS (SELECT FROM people p WHERE p.boss = o.id) GROUP BY boss", None),
]


def effect(bare: Bare, query: str, right: str = "SELECT") -> str | None:
    effects = step(bare, "plan", PROJECT.format(query, right), file="people.sql", measure="false")["effects"]
    return next((effect["text"] for effect in effects if (effect["id"], effect["verdict"]) == ("show:shown", "blocked")), None)


@pytest.mark.parametrize("old", sorted({old for old, _, _ in CHANGES}))
def test_consent_follows_where_values_come_from(bare: Bare, old: str) -> None:
    step(bare.start(), "apply", PROJECT.format(old, "SELECT"), file="people.sql")
    for new, wanted in [(new, wanted) for former, new, wanted in CHANGES if former == old]:
        found = effect(bare, new)
        assert found is None if wanted is None else wanted in (found or ""), (new, found)


def test_a_role_with_some_columns_must_not_get_another_one_under_their_name(bare: Bare) -> None:
    step(bare.start(), "apply", PROJECT.format("SELECT id, name, salary FROM open", "SELECT (id, name)"), file="people.sql")
    assert "more of people.salary" in effect(bare, "SELECT id, salary AS name, salary FROM open", "SELECT (id, name)")
    assert effect(bare, "SELECT id, name, pay::text AS salary FROM open", "SELECT (id, name)") is None
