"""Rows and addresses are held as texts, but arrays of them and tests of them give what PostgreSQL gives."""

import psycopg
import pytest
from mirror import answer

TABLE = """
    CREATE TABLE n (id int PRIMARY KEY, i inet, c cidr, ia inet[], ca cidr[], x numeric, f float8, s text);
    INSERT INTO n VALUES (1, '10.0.0.9', '10.0.0.9', '{10.0.0.9,9.0.0.1,::1}', '{10.0.0.9,9.0.0.0/8}', 1.0, '-0', 'a'),
        (2, '9.0.0.0/8', '9.0.0.0/8', '{9.0.0.0/8,NULL,10.0.0.10/32}', '{}', 1.00, 0, NULL), (3, NULL, NULL, NULL, NULL, NULL, NULL, NULL)"""
ADDRESSES = """
    SELECT id, i = ANY('{10.0.0.9/32}'), i <> ALL('{10.0.0.9/32}') FROM n
    SELECT id, c = ANY('{10.0.0.9}') FROM n
    SELECT id, c = ANY(ia) FROM n
    SELECT id, i = ANY(ca) FROM n
    SELECT id, '10.0.0.9/32' = ANY(ia), '10.0.0.9' = ANY(ca) FROM n
    SELECT id, i > ANY(ia) FROM n
    SELECT id, i > ALL('{9.0.0.1}') FROM n
    SELECT id, i = ANY(ARRAY['10.0.0.9/32']::inet[]) FROM n
    SELECT id, i = ANY(ARRAY['10.0.0.9/32'::inet, '::1']) FROM n
    SELECT id, i << ANY(ca), i <<= ANY(ca) FROM n
    SELECT id, '9.1.1.1' <<= ANY(ca) FROM n
    SELECT id, i <<= ANY('{10.0.0.0/8}') FROM n
    SELECT id, i IN ('10.0.0.9/32', '::1'), c IN ('10.0.0.9', '::1') FROM n
    SELECT id, array_remove(ia, '10.0.0.9/32'), array_remove(ca, '10.0.0.9') FROM n
    SELECT id, array_remove(ia, c) FROM n
    SELECT id, array_remove(ca, i) FROM n
    SELECT id, array_replace(ia, '10.0.0.9/32', '::0:2') FROM n
    SELECT id, array_position(ia, '10.0.0.9/32'), array_positions(ia, c) FROM n
    SELECT id, array_append(ia, '1.1.1.1/32'), array_prepend('1.1.1.1/32', ia), array_cat(ia, '{1.1.1.1/32}') FROM n
    SELECT id, array_append(ia, 'junk') FROM n
    SELECT id, ia || c, ia || ca, ca || i, ia || '{1.1.1.1/32}' FROM n
    SELECT id, ia @> '{10.0.0.9/32}', ia && '{10.0.0.9/32}', ia <@ '{10.0.0.9/32,9.0.0.1,0::1}' FROM n
    SELECT id, ia = '{10.0.0.9/32,9.0.0.1,::1}', ia < '{9.9.9.9}' FROM n
    SELECT id, ia && ca::inet[] FROM n
    SELECT id, ca::inet[], ia::cidr[], ia::text[], ia::text FROM n
    SELECT max(u), min(u) FROM n, unnest(ia) u
    SELECT array_agg(u ORDER BY u) FROM n, unnest(ia) u
    SELECT u, u = '10.0.0.9/32', u::text, host(u), pg_typeof(u)::text FROM n, unnest(ia) u
    SELECT u, v, u = v, u < v FROM n, unnest(ia, ca) x(u, v)
    SELECT u, u < '9.9.9.9' FROM n, unnest(ia) WITH ORDINALITY x(u, o)
    SELECT unnest(ia) = '10.0.0.9/32', unnest(ia)::text FROM n
    SELECT array_agg(u) FROM (SELECT unnest(ia) u FROM n ORDER BY 1) s
    SELECT u = '10.0.0.9/32' FROM n, unnest(ia || ia) u
    SELECT u = '10.0.0.9/32' FROM n, unnest(array_cat(ca, ia)) u
    SELECT u = '10.0.0.9/32' FROM n, unnest(array_cat('{}', ia)) u
    SELECT u = '10.0.0.9/32' FROM n, unnest(ia[1:1]) u
    SELECT u < '9.9.9.9' FROM unnest('{10.0.0.9/32}'::inet[]) u
    SELECT u < '9.9.9.9' FROM n, unnest(string_to_array('10.0.0.1', ',')::inet[]) u
    SELECT ia[1] < '9.9.9.9', array_to_string(ia, ';'), width_bucket(i, '{9.0.0.1,10.0.0.1,100.0.0.1}'::inet[]) FROM n
    SELECT array_agg(id) FROM (SELECT id FROM n ORDER BY ia) s
    SELECT array_fill(i, ARRAY[1]) @> '{10.0.0.9/32}', ARRAY[i, c], ARRAY[c, '1.1.1.1'] FROM n
    SELECT a.id, b.id FROM n a JOIN n b ON a.c = ANY(b.ia)
    SELECT id, i = ANY(SELECT c FROM n), c = ANY(ARRAY(SELECT i FROM n)) FROM n"""
ARRAYS_OF_ROWS = """
    SELECT id, ROW(x, s) = ANY(ARRAY[ROW(1.000, 'a'::text)]) FROM n
    SELECT id, ROW(x, s) = ANY(ARRAY[ROW(1.000, NULL::text)]) FROM n
    SELECT id, ROW(x, s) <> ALL(ARRAY[ROW(1.000, 'a'::text)]) FROM n
    SELECT id, ROW(f, 1) = ANY(ARRAY[ROW(0::float8, 1)]) FROM n
    SELECT id, ROW(id*5, 1) > ANY(ARRAY[ROW(9, 1)]) FROM n
    SELECT id, ROW(x, 1) > ANY(ARRAY[ROW(0.5, 1)]) FROM n
    SELECT id, ROW(i, 1) = ANY(ARRAY[ROW('10.0.0.9'::inet, 1)]) FROM n
    SELECT id, array_remove(ARRAY[ROW(x, 1), ROW(2.0, 1)], ROW(1.000, 1)) FROM n
    SELECT id, array_replace(ARRAY[ROW(x, 1), ROW(2.0, 1)], ROW(1.000, 1), ROW(3.0, 3)) FROM n
    SELECT id, array_position(ARRAY[ROW(2.0, 1), ROW(x, 1)], ROW(1.000, 1)), array_positions(ARRAY[ROW(x, 1)], ROW(1.000, 1)) FROM n
    SELECT id, ARRAY[ROW(x, 1)] @> ARRAY[ROW(1.000, 1)], ARRAY[ROW(x, 1)] && ARRAY[ROW(1.000, 1)], ARRAY[ROW(x, 1)] = ARRAY[ROW(1.000, 1)] FROM n
    SELECT id, ARRAY[ROW(id*5)] < ARRAY[ROW(9)] FROM n
    SELECT unnest(ARRAY[ROW(id, s)]) FROM n
    SELECT * FROM unnest(ARRAY[ROW(1, 'a'::text), ROW(10, NULL::text)]) u(a int, b text)
    SELECT u.id, u.s FROM unnest((SELECT array_agg(n) FROM n)) u
    SELECT * FROM unnest((SELECT array_agg(n) FROM n)) u
    SELECT a, b FROM unnest(ARRAY(SELECT n FROM n)) u(a, b)
    SELECT (u).id, u IS NULL FROM unnest((SELECT array_agg(n) FROM n)) u
    SELECT id, ordinality FROM unnest((SELECT array_agg(n ORDER BY id) FROM n)) WITH ORDINALITY u
    SELECT (unnest(array_agg(n))).id FROM n
    SELECT array_agg(r) FROM (SELECT unnest(ARRAY[ROW(10), ROW(9)]) r ORDER BY 1) s
    SELECT r IS NULL FROM (SELECT unnest(ARRAY[ROW(NULL::int), NULL, ROW(9)]) r) s"""
NESTED_ROWS = """
    SELECT id, r IN (ROW(1.000, 1), ROW(5.0, 1)) FROM n, LATERAL (SELECT ROW(x, 1) r) p
    SELECT id, r IN (SELECT ROW(1.000, 1)) FROM n, LATERAL (SELECT ROW(x, 1) r) p
    SELECT id, p IS NULL, p IS NOT NULL FROM n, LATERAL (SELECT s, ROW(x, f) r) p
    SELECT id, ROW(r) IS NULL, ROW(r, 1) IS NOT NULL, r IS NULL, r IS NOT NULL FROM n, LATERAL (SELECT ROW(x, s) r) p
    SELECT id, r IS NULL, r IS NOT NULL FROM n, LATERAL (SELECT ROW(s, ROW(x, s)) r) p
    SELECT id, ROW(p) IS NULL, ROW(p.*) IS NULL, ROW(p, 1) IS NOT NULL, ROW(p.*, 1) IS NOT NULL FROM n, LATERAL (SELECT x, s) p
    SELECT id, p IS DISTINCT FROM NULL, ROW(x, s) IS DISTINCT FROM NULL, ROW(x,s) IS NOT DISTINCT FROM NULL, coalesce(p, p) IS NULL, num_nulls(p) FROM n, LATERAL (SELECT x, s) p
    SELECT id, (1, (x, s)) = (1, (1.0, NULL::text)), (1, (x, s)) IN ((1, (1.0, NULL::text))), (1, (x, s)) < (1, (1.0, NULL::text)) FROM n
    SELECT id, ROW() IS NULL, ROW() IS NOT NULL, ROW(ROW()) IS NULL, ROW(ROW(x)) IS NULL, ROW(ROW(x)) IS NOT NULL FROM n
    SELECT count(r), count(p) FROM n, LATERAL (SELECT ROW(x, s) r) p"""
# Literals that Swift takes for equal, but SQL does not.
LITERALS = """
    SELECT (-0.0)::float8, (-0e0)::real, -0.0::float8, '-0'::float8
    SELECT f * '-0', f * 0, f + '-0', f + 0 FROM n
    SELECT s || U&'\\00e9' = s || U&'e\\0301' FROM n"""


@pytest.mark.parametrize("queries", [ADDRESSES, ARRAYS_OF_ROWS, NESTED_ROWS, LITERALS], ids=["addresses", "arrays-of-rows", "nested-rows", "literals"])
def test_each_query_gives_the_rows_of_postgres(db: psycopg.Connection, postgres: str, queries: str) -> None:
    with psycopg.connect(postgres, autocommit=True) as oracle:
        for own in (db, oracle):
            own.execute(TABLE)
        differences = {query: both for query in queries.strip().splitlines() if (both := (answer(db, query), answer(oracle, query)))[0] != both[1]}
    assert not differences
