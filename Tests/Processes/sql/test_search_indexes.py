"""An index for @@ changes no answer."""

import random

import pytest

QUERIES = ["w1", "w1 & w2", "w3 | w4", "w1 & !w2", "!w1", "w1:*", "w1 <-> w2", "(w5 | !w6) & running", "the", "missing"]


@pytest.mark.parametrize(("relation", "words"), [("t", "to_tsvector('english', body)"), ("v", "words")])
def test_it_follows_changes_and_releases(db, relation, words):
    dice = random.Random(1)
    db.execute("CREATE TABLE t (extra int, id int PRIMARY KEY, body text); CREATE MATERIALIZED VIEW v AS SELECT id, to_tsvector('english', body) AS words FROM t")
    for step in range(6):
        texts = [dice.choice([None, *[" ".join(dice.choices(["runs", *map("w{}".format, range(20))], k=4))] * 9]) for _ in range(3000)]
        db.execute("INSERT INTO t (id, body) SELECT n, b FROM unnest(%s::text[]) WITH ORDINALITY u (b, n) ON CONFLICT (id) DO UPDATE SET body = excluded.body", [texts])
        db.execute({0: f"CREATE INDEX found ON {relation} USING gin ({words})", 3: "ALTER TABLE t DROP extra"}.get(step, f"DELETE FROM t WHERE id % 7 = {step}"))
        for query in QUERIES:
            text = f"SELECT id FROM {relation} WHERE {words} {{}} @@ to_tsquery('english', %s) ORDER BY id"
            assert db.execute(text.format(""), [query]).fetchall() == db.execute(text.format("|| ''"), [query]).fetchall(), query
        assert "using index found" in str(db.execute(f"EXPLAIN SELECT id FROM {relation} WHERE {words} @@ 'w1'").fetchall())
