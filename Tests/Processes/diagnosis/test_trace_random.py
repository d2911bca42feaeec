"""TRACE on random pipelines. The records that it names must give the row when they are replayed alone.

All records would do that too. So a model in Python says just which ones have made each row.
"""

import random
from collections import defaultdict
from collections.abc import Callable
from typing import NamedTuple

import pytest
from test_trace import Trace

from testbed.node import Node
from testbed.support import Bare, seeds


class Row(NamedTuple):
    k: int | None
    g: int
    v: int
    records: frozenset[str]


def grouped(rows: list[Row], key: Callable[[Row], tuple], value: Callable[[list[int]], int]) -> list[Row]:
    groups = defaultdict(list)
    for row in rows:
        groups[key(row)].append(row)
    return [Row(*at[:2], value([row.v for row in own]), frozenset().union(*(row.records for row in own))) for at, own in groups.items()]


def pairs(x: list[Row], y: list[Row], fits: Callable[[Row, Row], bool]) -> list[Row]:
    return [Row(a.k, b.g, a.v + b.v, a.records | b.records) for a in x for b in y if fits(a, b)]


def with_partners(x: list[Row], y: list[Row], fits: Callable[[Row, Row], bool]) -> list[Row]:
    return [a._replace(records=a.records.union(*found)) for a in x if (found := [b.records for b in y if fits(a, b)])]


JOIN = "SELECT x.k, y.g, x.v + y.v FROM {x} x JOIN {y} y ON "
STEPS: dict[str, Callable[[list[Row], list[Row]], list[Row]]] = {
    "SELECT k, g, v FROM {x} WHERE v > 2 AND g <> 1": lambda x, y: [a for a in x if a.v > 2 and a.g != 1],
    "SELECT g, coalesce(k, 0) % 3, v * 2 FROM {x}": lambda x, y: [Row(a.g, (a.k or 0) % 3, a.v * 2, a.records) for a in x],
    "SELECT k, g, sum(v)::bigint FROM {x} GROUP BY 1, 2": lambda x, y: grouped(x, lambda a: a[:2], sum),
    "SELECT k, 0, count(*) FROM {x} GROUP BY 1 HAVING count(*) > 1": lambda x, y: [a for a in grouped(x, lambda a: (a.k, 0), len) if a.v > 1],
    "SELECT g % 2, g, max(v) FROM {x} GROUP BY g": lambda x, y: grouped(x, lambda a: (a.g % 2, a.g), max),
    "SELECT k, g, v FROM {x} UNION SELECT k, g, v FROM {y}": lambda x, y: grouped(x + y, lambda a: a[:3], max),
    "SELECT k, g, v FROM {x} UNION ALL SELECT k, g, v FROM {y}": lambda x, y: x + y,
    "SELECT k, n, v FROM {x}, generate_series(1, g) n": lambda x, y: [a._replace(g=n + 1) for a in x for n in range(a.g)],
    JOIN + "x.k = y.k": lambda x, y: pairs(x, y, lambda a, b: a.k is not None and a.k == b.k),
    JOIN + "x.g = y.k AND x.v + y.v > 5": lambda x, y: pairs(x, y, lambda a, b: a.g == b.k and a.v + b.v > 5),
    JOIN + "x.g > y.g + 1": lambda x, y: pairs(x, y, lambda a, b: a.g > b.g + 1),
    "SELECT k, g, v FROM {x} WHERE g IN (SELECT k FROM {y})": lambda x, y: with_partners(x, y, lambda a, b: a.g == b.k),
    "SELECT k, g, (sum(v) OVER (PARTITION BY g))::bigint FROM {x}":
        lambda x, y: [b._replace(k=a.k) for a in x for b in grouped(x, lambda a: (0, a.g), sum) if a.g == b.g],
}
TABLES = """CREATE TABLE a (id int, k int, g int, v bigint, at timestamp) WITH (event_time = 'at', lateness = '1 day');
    CREATE TABLE b (id int, k int, g int, v bigint) WITH (partitions = 3); CREATE TABLE u (id int, k int PRIMARY KEY, g int, v bigint);
    CREATE VIEW hourly AS SELECT k, extract(hour FROM window_start)::int AS g, sum(v)::bigint AS v
        FROM tumble(a, at, INTERVAL '1 hour') GROUP BY k, window_start;"""


def insert(table: str, record: dict) -> str:
    conflict = " ON CONFLICT (k) DO UPDATE SET id = excluded.id, g = excluded.g, v = excluded.v" * (table == "u")
    return f"INSERT INTO {table} VALUES ({', '.join('NULL' if value is None else repr(value) for value in record.values())}){conflict};"


def fill(chance: random.Random) -> tuple[list[str], dict[str, list[Row]]]:
    statements, rows = [], {"a": [], "b": [], "u": []}
    for id in range(30):
        table = "abu"[id % 3]
        k, g, v = chance.choice([0, 1, 2, 3, 4 if table == "u" else None]), chance.randrange(4), chance.randrange(1, 7)
        if table == "u":
            rows["u"] = [row for row in rows["u"] if row.k != k]
            if chance.random() < 0.2:
                statements.append(f"DELETE FROM u WHERE k = {k};")
                continue
        rows[table].append(Row(k, g, v, frozenset([f"{table}{id}"])))
        statements.append(insert(table, {"id": id, "k": k, "g": g, "v": v} | ({"at": f"2024-01-01 {g}:{id}"} if table == "a" else {})))
    return statements, rows | {"hourly": grouped(rows["a"], lambda a: a[:2], sum)}


def check(node: Node, seed: int) -> None:
    chance = random.Random(seed)
    statements, rows = fill(chance)
    pipeline, last = TABLES, chance.choice(list(rows))
    for number in range(chance.randrange(1, 5)):
        made: list[Row] = []
        while not 0 < len(made) < 200:
            query, (x, y) = chance.choice(list(STEPS)), chance.sample([last, chance.choice(list(rows))], 2)
            x = x if "{y}" in query else last
            made = STEPS[query](rows[x], rows[y])
        last = f"v{number}"
        rows[last] = made
        pipeline += f"CREATE {'MATERIALIZED' * (chance.random() < 0.7)} VIEW {last} (k, g, v) AS {query.format(x=x, y=y)};"
    whole, alone = f"whole{seed}", f"alone{seed}"
    for schema in (whole, alone):
        node.sql(f"CREATE SCHEMA {schema}; SET search_path = {schema}; {pipeline}")
    for start in range(0, 30, 10):
        node.sql(f"SET search_path = {whole}; {''.join(statements[start:start + 10])}")

    row = chance.choice(rows[last])
    wanted = {name: getattr(row, name) for name in chance.sample("kgv", chance.randrange(1, 4))}
    condition = " AND ".join(f"{name} IS NULL" if value is None else f"{name} = {value}" for name, value in wanted.items())
    case = f"seed {seed}: {pipeline} WHERE {condition}"
    found = Trace(node, f"{whole}.{last} WHERE {condition} LIMIT 10000")
    found.check_changes()
    named = [(line["source"][-1], line["data"]) for line in found.part("record")]
    expected = frozenset().union(*(one.records for one in rows[last] if wanted.items() <= one._asdict().items()))
    assert {f"{table}{record['id']}" for table, record in named} == expected, case
    node.sql(f"SET search_path = {alone}; {''.join(insert(*record) for record in named)}")
    replayed = node.sql(f"SELECT * FROM {alone}.{last} WHERE {condition}")
    assert found.rows and all(replayed.count(one) >= found.rows.count(one) for one in found.rows), case
    node.sql(f"DROP SCHEMA {whole}, {alone} CASCADE")


@pytest.mark.parametrize("seeds", [seeds(6)], ids=["few"])
def test_the_named_records_give_the_row(bare: Bare, seeds: range) -> None:
    bare.start()
    for seed in seeds:
        check(bare, seed)


def test_each_reason_is_true_of_its_record(bare: Bare) -> None:
    chance = random.Random(1)
    bare.start().sql("""CREATE TABLE t (id int, a int, b int); CREATE TABLE known (k int); CREATE TABLE banned (k int);
        INSERT INTO known VALUES (0), (1), (2), (3); INSERT INTO banned VALUES (3);
        CREATE MATERIALIZED VIEW open AS SELECT id, 6 / a AS share FROM t JOIN known ON k = a
          WHERE (b > 1 OR b IS NULL) AND a + id <> 9 AND NOT EXISTS (SELECT FROM banned WHERE banned.k = b);
        CREATE MATERIALIZED VIEW best AS SELECT * FROM open ORDER BY id LIMIT 3""")
    token = bare.append("t", [{"id": id_, "a": chance.choice([None, *range(5)]), "b": chance.choice([None, *range(6)])} for id_ in range(60)])["token"]
    claims = {"no partner": "NOT EXISTS (SELECT FROM known WHERE k = a)", "excluded": "b IN (TABLE banned)", "error": "a = 0",
              "outranked": f"id >= {bare.sql('SELECT id FROM open ORDER BY id', token)[3]['id']}", "waiting": "id > (SELECT min(id) FROM t WHERE a = 0)"}
    seen = set()
    shown = bare.sql("SELECT id FROM best", token)
    for row in [row for row in bare.sql("SELECT id FROM t") if row not in shown]:
        reasons = [line for line in bare.sql(f"TRACE best WHERE id = {row['id']}") if line["part"] == "dropped" and line["source"] == "t"]
        assert reasons, row
        for line in reasons:
            claim = claims.get(line["step"]) or f"({line['detail'].split(' is not true')[0]}) IS NOT TRUE"
            assert bare.sql(f"SELECT id FROM t WHERE _partition = {line['_partition']} AND _offset = {line['_offset']} AND {claim}") == [row], line
            seen.add(line["step"])
    assert seen == {*claims, "filtered"}
