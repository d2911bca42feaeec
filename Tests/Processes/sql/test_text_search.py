"""Full-text search, beside PostgreSQL."""

import random
import re
from pathlib import Path

import psycopg
from beside_postgres import beside
from psycopg.sql import quote

from testbed.support import ROOT

TEXTS = [
    "The quick brown foxes were jumping over the lazy dogs, and the dog's owner cried.", "", "the of",
    "State-of-the-art e-mails: COVID-19, mp3-players and 3d printing in 2024-03-01", "Zoë's CAFÉS über naïvely snake_case",
    "Write to ada.l@example.com or see https://www.example.com/docs/a?x=1 and example.org.", "It costs -3.50, 1e5 or 1,000 in v1.2 and 1.2.3",
    '<p class="a">Tom &amp; Jerry</p> a < b', "See /usr/local/bin, e.g. and/or notes.txt", "skies dying generously agreed hopping hoping relational",
]


def test_documents_and_queries(db: psycopg.Connection, postgres: str) -> None:
    with beside(db, postgres) as both:
        for text in map(quote, TEXTS):
            both.run(f"SELECT to_tsvector({text}), to_tsvector('simple', {text})\nSELECT plainto_tsquery({text}), phraseto_tsquery('english'::regconfig, {text})")
        for text in ['"lazy dogs" or cats -foxes', "or the -", '"the cat in the hat" OR e-mail & (dogs)', '-"big cats" --dogs or', 'cats "open quote']:
            both.run(f"SELECT websearch_to_tsquery({quote(text)})")
        both.run(r"""
            SELECT 'b:3,1A,3B a ''it''''s'' c\\d'::tsvector, '!a:*BA & (b | c) <2> (d <-> e)'::tsquery, pg_typeof(to_tsvector('a'))
            SELECT 'a'::tsquery && 'b' || !!'c'::tsquery <-> 'd', numnode('a & b'), length(to_tsvector('cats cat dog')), strip('a:1')
            SELECT to_tsquery('two words')
            SELECT '(a'::tsquery
            SELECT 'a:0'::tsvector
            SELECT to_tsvector('klingon', 'a')
            CREATE TABLE pages (id int PRIMARY KEY, title varchar(40), body text, words tsvector); CREATE INDEX ON pages USING gin (words)
            INSERT INTO pages VALUES (1, 'Cats', 'They chase mice', 'z y'), (2, 'Mice', 'Chased by cats', NULL), (3, 'Dogs', NULL, NULL)
            SELECT words, title @@ 'cat', body @@ to_tsquery('chasing') FROM pages ORDER BY id
            UPDATE pages SET words = setweight(to_tsvector(title), 'A') || to_tsvector(coalesce(body, ''))
            CREATE MATERIALIZED VIEW cats AS SELECT id, words, ts_rank(words, q) FROM pages, to_tsquery('cats') AS q WHERE q @@ words; SELECT
            SELECT *, ts_rank('{1,0.5,0.5,0.1}', words, 'cat', 32), words @@ 'cat:A' FROM cats ORDER BY ts_rank
            SELECT data_type FROM information_schema.columns WHERE table_name = 'pages' AND column_name = 'words'
        """)


def test_random_queries_match_and_rank_alike(db: psycopg.Connection, postgres: str) -> None:
    dice = random.Random(1)

    def query(depth: int) -> str:
        if depth == 0 or dice.random() < 0.2:
            return dice.choice(["cats", "dog:A", "the", "fo:*", "bird", "!bird"])
        return f"{dice.choice(['', '', '!'])}({query(depth - 1)} {dice.choice(['&', '|', '<->', '<2>'])} {query(depth - 1)})"

    def words() -> str:
        return " ".join(dice.choices(["cat", "dogs", "the", "fox", "food", "birds"], k=4))

    with beside(db, postgres) as both:
        for _ in range(200):
            both.run(f"SELECT q, d @@ q, strip(d) @@ q, ts_rank(d, q, {dice.choice([0, 1, 2, 8, 16, 32])}) FROM to_tsquery('{query(2)}') AS q, "
                     f"(SELECT setweight(to_tsvector('{words()}'), 'A') || to_tsvector('{words()}') AS d) AS t")


def test_the_words_of_the_manual_have_the_same_stems(db: psycopg.Connection, postgres: str) -> None:
    words = {word for page in Path(ROOT, "docs").rglob("*.md") for word in re.findall("[a-z]+", page.read_text())}
    forms = [word + ending for word in words for ending in ("", "s", "ing", "ly", "ation")]
    with psycopg.connect(postgres) as other:
        ours, theirs = (set(side.execute("SELECT w, to_tsvector(w)::text FROM unnest(%s::text[]) AS w", [forms])) for side in (db, other))
    assert len(ours) > 10_000 and not ours ^ theirs
