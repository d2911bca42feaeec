"""Queries that need much memory, and what each must give."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

TABLES = """
CREATE TABLE docs (id int PRIMARY KEY, k int, at timestamptz, body text);
CREATE TABLE posts (id int, k int, at timestamptz, body text);
CREATE TABLE marks (id int, doc int);
CREATE TABLE pings (id int);
CREATE MATERIALIZED VIEW bystander AS SELECT count(*)::int AS n FROM pings"""


@dataclass
class Data:
    """All bodies differ, and have `width` bytes. Each mark names one row."""

    width: int
    keys: int
    copies: int
    rows: int = 0
    marks: int = 0

    @property
    def groups(self) -> list[int]:
        return list(Counter(row % self.keys for row in range(self.rows)).values())


@dataclass
class Shape:
    """A query with a column `body`. `expect` gives the number of bodies that are not NULL, and their length together."""

    sql: str
    expect: Callable[[Data], tuple[int, int]]


def bodies(count: Callable[[Data], int], length: int | None = None) -> Callable[[Data], tuple[int, int]]:
    return lambda data: (count(data), count(data) * (length or data.width))


EACH_ROW = bodies(lambda data: data.rows)
WINDOW = "OVER (PARTITION BY k ORDER BY id) AS body FROM {table}"
SHAPES = {
    "copy": Shape("SELECT id, body FROM {table}", EACH_ROW),
    "clock": Shape("SELECT id, body FROM {table} WHERE at > now() - interval '1 day'", EACH_ROW),
    "unique": Shape("SELECT DISTINCT body FROM {table}", EACH_ROW),
    "session": Shape("SELECT id, window_start, body FROM session({table} PARTITION BY k, at, interval '1 hour')", EACH_ROW),
    "lag": Shape(f"SELECT id, lag(body) {WINDOW}", bodies(lambda data: data.rows - len(data.groups))),
    "first": Shape(f"SELECT id, first_value(body) {WINDOW}", EACH_ROW),
    "running": Shape(f"SELECT id, string_agg(body, '') {WINDOW} WHERE id < 2000", lambda data: (
        min(data.rows, 2000), sum(row // data.keys + 1 for row in range(min(data.rows, 2000))) * data.width)),
    "top": Shape("SELECT body FROM (SELECT body, row_number() OVER (PARTITION BY k ORDER BY id DESC) AS n FROM {table}) r WHERE n <= 500",
                 bodies(lambda data: sum(min(size, 500) for size in data.groups))),
    "greatest": Shape("SELECT k, max(body) AS body FROM {table} GROUP BY k", bodies(lambda data: len(data.groups))),
    "joined": Shape("SELECT k, string_agg(body, '') AS body FROM {table} GROUP BY k", lambda data: (len(data.groups), data.rows * data.width)),
    "quotes": Shape("SELECT m.id, substr(body, m.id % 5 + 1, 5) AS body FROM marks m JOIN {table} d ON d.id = m.doc",
                    bodies(lambda data: data.marks, 5)),
    "fanned": Shape("SELECT m.id, body FROM marks m JOIN {table} d ON d.id = m.doc", bodies(lambda data: data.marks)),
    "regrouped": Shape("SELECT DISTINCT m.id % 7, m.doc, body FROM marks m JOIN {table} d ON d.id = m.doc", bodies(lambda data: min(data.marks, 28))),
    "unmarked": Shape("SELECT id, body FROM {table} d WHERE NOT EXISTS (SELECT FROM marks m WHERE m.doc = d.id)",
                      bodies(lambda data: data.rows - min(data.marks, 4))),
    "series": Shape("SELECT id, g, body FROM {table}, generate_series(1, {copies}) g WHERE id < 4", bodies(lambda data: 4 * data.copies)),
    "padded": Shape("SELECT id, rpad(id::text, 200000) AS body FROM marks WHERE id < 2000", bodies(lambda data: min(data.marks, 2000), 200_000)),
}
