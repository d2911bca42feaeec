"""Windows that overlap share their work, and have the rows that each would have alone."""

import random

import pytest

from testbed.postgres_client import connect
from testbed.support import Bare, seeds

WINDOWS = ["hop({}, at, INTERVAL '1 minute', INTERVAL '5 minutes')", "hop({}, at, INTERVAL '2 minutes', INTERVAL '9 minutes')",
           "hop({}, at, INTERVAL '1 minute', INTERVAL '4 minutes', INTERVAL '20 seconds')", "hop({}, at, INTERVAL '3 minutes', INTERVAL '2 minutes')",
           "cumulate({}, at, INTERVAL '1 minute', INTERVAL '6 minutes')", "cumulate({}, at, INTERVAL '2 minutes', INTERVAL '8 minutes', INTERVAL '1 minute')"]
CALLS = ["count(*)", "count(DISTINCT v)", "count(DISTINCT v % 7) FILTER (WHERE d > 0)", "sum(DISTINCT v)", "sum(v), min(v), max(v)", "max(at)",
         "avg(d), min(d), max(d), sum(d)", "sum(n), min(n), avg(n)", "sum(v * 2) FILTER (WHERE k = 1)", "count(d)", "stddev(v)", "bool_or(v > 30)",
         "count(DISTINCT window_end)", "max(at - window_start)"]
GROUPS = ["window_start", "window_end", "window_start, window_end, k", "k, window_end", "k % 2, window_end", "date_trunc('hour', window_end)", "k"]
DOUBLES = "CASE i % 5 WHEN 0 THEN 1e22 / i WHEN 1 THEN -0.1::float8 * i WHEN 2 THEN 1e-9 * i WHEN 3 THEN 0 END"


@pytest.mark.parametrize("key", ["", "PRIMARY KEY"])
@pytest.mark.parametrize("seed", seeds(1))
def test_shared_windows_equal_copied_rows(bare: Bare, key: str, seed: int) -> None:
    dice = random.Random(f"{seed}{key}")
    bare.extra = ["--workers", "2"]
    with connect(bare.start()) as own:
        time = "" if key else "WITH (event_time = 'at', lateness = '10 minutes', partitions = 1)"
        own.execute(f"CREATE TABLE t (id int {key}, k int, v int, d float8, n numeric(9, 2), at timestamp) {time}")
        queries = []
        for number in range(36):
            groups, calls = dice.choice(GROUPS), ", ".join(dice.sample(CALLS, dice.randint(1, 3)))
            query = f"SELECT ROW({groups})::text AS g, ROW({calls})::text AS r FROM ROWS_ GROUP BY {groups}"
            window = WINDOWS[number % len(WINDOWS)].format("t")
            own.execute(f"CREATE MATERIALIZED VIEW v{number} AS {query.replace('ROWS_', window)}")
            # Nothing shares work through a union.
            queries.append(query.replace("ROWS_", f"(SELECT * FROM {window} WHERE id % 2 = 0 UNION ALL SELECT * FROM {window} WHERE id % 2 = 1) w"))
        for step, count in enumerate([3000, 5, 700, 1, 3000]):
            odd = "CASE WHEN i % 701 = 0 THEN (ARRAY['NaN', '-0', 'Infinity']::float8[])[i % 3 + 1] ELSE {} END" if step == 2 else "{}"
            own.execute(f"""INSERT INTO t SELECT i, i % 3, nullif(i * 7919 % {dice.choice([40, 4000])}, 3), {odd.format(DOUBLES)}, nullif(i % 97, 0) / 4.0,
                timestamp '2026-01-01 00:50' + ({step} * 420 + i * 31 % 600) * interval '1 second' FROM generate_series({step}0001, {step}0000 + {count}) i""")
            if key:
                own.execute(f"UPDATE t SET v = v + 1, at = at + interval '70 seconds' WHERE id % 11 = {step}; DELETE FROM t WHERE id % 13 = {step}")
        for number, query in enumerate(queries):
            assert own.execute(f"TABLE v{number} ORDER BY 1").fetchall() == own.execute(f"{query} ORDER BY 1").fetchall(), query


def test_a_row_that_fails_holds_back_its_windows(bare: Bare) -> None:
    bare.start().sql(f"""CREATE TABLE t (v int, at timestamp); INSERT INTO t VALUES (0, '2026-01-01'), (0, NULL), (1, '2026-01-01'), (5, '2026-01-02');
        CREATE MATERIALIZED VIEW v AS SELECT window_end, count(DISTINCT v) AS n, sum(10 / v) FROM {WINDOWS[0].format("t")} GROUP BY 1""")
    assert bare.sql("SELECT DISTINCT n, sum FROM v") == [{"n": 1, "sum": 2}]
    assert len(bare.sql("TABLE v.dead")) == 1
