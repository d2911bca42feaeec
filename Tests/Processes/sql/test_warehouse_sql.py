"""SQL of other stream processors and warehouses, beside the same in PostgreSQL's words."""

import ipaddress
import random

from beside_postgres import beside
from mirror import Mirror

EARLIER = "SELECT id, (SELECT v FROM t u WHERE u.k = t.k AND v IS NOT NULL AND {} LIMIT 1) FROM t"
OVER = "SELECT id, {} OVER (PARTITION BY k ORDER BY id {}) FROM t"
SAME = {
    "SELECT k qualify, id FROM t QUALIFY row_number() OVER (PARTITION BY k ORDER BY id DESC) = 1": "SELECT k, max(id) FROM t GROUP BY k",
    "SELECT k, rank() OVER (ORDER BY count(*)) AS r FROM t GROUP BY k HAVING k > 0 QUALIFY r < 3 ORDER BY k":
        "SELECT * FROM (SELECT k, rank() OVER (ORDER BY count(*)) AS r FROM t GROUP BY k HAVING k > 0) s WHERE r < 3",
    OVER.format("lag(v) IGNORE NULLS", ""): EARLIER.format("u.id < t.id ORDER BY id DESC"),
    OVER.format("lead(v, 2 IGNORE NULLS)", ""): EARLIER.format("u.id > t.id ORDER BY id OFFSET 1"),
    OVER.format("last_value(v) IGNORE NULLS", ""): EARLIER.format("u.id <= t.id ORDER BY id DESC"),
    OVER.format("first_value(v IGNORE NULLS)", "RANGE BETWEEN 9 PRECEDING AND 3 FOLLOWING"): EARLIER.format("u.id - t.id BETWEEN -9 AND 3 ORDER BY id"),
    OVER.format("nth_value(v, 2) IGNORE NULLS", ""): EARLIER.format("u.id <= t.id ORDER BY id OFFSET 1"),
    OVER.format("lag(v) RESPECT NULLS", ""): OVER.format("lag(v)", ""),
    "SELECT k, arg_min(id, v * 100 + id), max_by(at, id) FROM t GROUP BY k":
        "SELECT k, (array_agg(id ORDER BY v, id) FILTER (WHERE v IS NOT NULL))[1], (array_agg(at ORDER BY id DESC))[1] FROM t GROUP BY k",
    "SELECT window_start, window_end, sum(v) FROM cumulate(t, at, INTERVAL '15 minutes', INTERVAL '1 hour') GROUP BY 1, 2":
        "SELECT h, e, sum(v) FROM t, date_trunc('hour', at) h, generate_series(h, h + '1 hour', '15 minutes') e WHERE e > at GROUP BY 1, 2",
    "SELECT (k, v) AS pair, count(*) FROM t GROUP BY 1": None,
    "SELECT k, count(DISTINCT (v, at)), array_agg(ROW(id, v) ORDER BY id) FROM t GROUP BY k": None,
    "SELECT t FROM t ORDER BY t LIMIT 7": None,
    "SELECT network(set_masklen('10.0.0.0'::inet + id * 40, 24)), max('::1'::inet + id) FROM t GROUP BY 1": None,
}


def test_rows_once_and_in_views(bare, postgres):
    dice = random.Random(1)
    both = Mirror(bare.start(), postgres)
    both.run("CREATE TABLE t (id int PRIMARY KEY, k int, v int, at timestamp)")
    for ours, theirs in SAME.items():
        both.add(ours, theirs)
    for step in range(40):
        ids = dice.sample(range(90), dice.choice([2, 12]))
        values = ", ".join(f"({key}, {dice.randrange(4)}, {dice.choice(['NULL', dice.randrange(12)])}, '2026-01-01 {dice.randrange(3)}:{dice.randrange(12) * 5}')"
                           for key in ids[1:])
        both.run(f"DELETE FROM t WHERE id IN {tuple(ids)}; INSERT INTO t VALUES {values}")
        if step == 20:
            bare.command("snapshot", "create")
            both.crash(dice)
        both.check(once=step % 10 == 9)


def test_addresses_and_row_values(db, postgres):
    with beside(db, postgres) as both:
        both.run("""CREATE TABLE hosts (ip inet PRIMARY KEY, net cidr)
            INSERT INTO hosts VALUES ('10.0.0.9', '10/8'), ('10.0.0.10/24', '10.0.0.0/30'), ('9.255.0.1/32', NULL), ('2001:DB8:0::1', '2001:db8::/32'), ('::ffff:1.2.3.4', '::/0')
            INSERT INTO hosts VALUES ('10.0.0.9/32', NULL)
            INSERT INTO hosts VALUES ('10.0.0.256', NULL)
            INSERT INTO hosts VALUES ('10.0.0.1', '10.0.0.1/8')
            SELECT *, ip << net, ip <<= net, net >> ip, ip && net, ip < net, ip = '10.0.0.9/32', ip::text, ip::cidr FROM hosts ORDER BY ip
            SELECT host(ip), masklen(ip), family(ip), network(ip), netmask(net), hostmask(net), broadcast(net), ip + 300, ip - 1 FROM hosts ORDER BY ip DESC
            SELECT min(ip), max(ip), count(*) FILTER (WHERE ip BETWEEN '10.0.0.0/8' AND '10.0.0.100'), array_agg(ip ORDER BY ip) FROM hosts
            SELECT a.ip, b.net FROM hosts a JOIN hosts b ON a.ip <<= b.net ORDER BY 1, 2
            SELECT ROW(1, 'a b', NULL, '', 'x"y', ARRAY[1, 2], ROW(2, 'c,d'), true), (ROW(1, 2)).f2, ROW(1, 2)::text
            SELECT ip << ANY ('{10/8,::/0}'), ip < ALL (ARRAY['9.255.1.0'::inet]), ip = ANY (ARRAY[ip::cidr]), host(coalesce(net, ip)) FROM hosts ORDER BY ip
            SELECT ip FROM hosts UNION SELECT ip::cidr FROM hosts ORDER BY 1
            SELECT ip FROM (SELECT ip::cidr FROM hosts) h JOIN hosts USING (ip) ORDER BY 1
            SELECT ROW(1, 1.1) = ANY (ARRAY[ROW(1, 1.10)]), (9, 1) < ALL (ARRAY[(10, 1)]), ROW(1, ROW(NULL, NULL)) IS NOT NULL
            WITH RECURSIVE r (a) AS (SELECT 1.0 UNION ALL SELECT a * 1.0 FROM r) CYCLE a SET c USING p TABLE r
            SELECT count(DISTINCT (SELECT random())) FROM hosts
            SELECT (h).ip, h FROM hosts h ORDER BY 1
            SELECT r, r < ROW(10, 0), r IS NULL FROM (SELECT ROW(i, nullif(i, 9)) AS r FROM generate_series(8, 11) i) s ORDER BY r DESC""")
    address = ipaddress.ip_address("2001:db8::1")
    assert db.execute("SELECT * FROM hosts WHERE ip = %b", [address], binary=True).fetchall() == [(address, ipaddress.ip_network("2001:db8::/32"))]


def test_sketches_keep_their_error_and_their_size(bare):
    query = "SELECT approx_count_distinct(n, 0.02) AS kinds, approx_percentile(n, 0.9, 0.01) AS most FROM t"
    bare.start().sql(f"CREATE TABLE t (n bigint); CREATE MATERIALIZED VIEW v AS {query}")
    for end in (100_000, 200_000):
        token = bare.append("t", [{"n": n} for n in range(end - 100_000, end)])["token"]
        row, = bare.sql("TABLE v", after=token)
        assert abs(row["kinds"] / end - 1) < 0.06 and abs(row["most"] / end / 0.9 - 1) <= 0.0101
        assert bare.sql(query) == [row]
        bare.command("snapshot", "create")
        assert bare.sql("SELECT memory FROM dataprism.views WHERE name = 'v'")[0]["memory"] < 500_000
        bare.kill()
        bare.workers += 1
        bare.start()
