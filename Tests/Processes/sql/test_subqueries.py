"""Views that compare rows with a sub-query."""

from testbed.support import until


def test_row_whose_comparison_fails_is_one_dead_letter_and_no_row(bare):
    bare.start().sql("""CREATE TABLE t (id int, x int, y int); CREATE TABLE u (c int); INSERT INTO u VALUES (5);
        CREATE MATERIALIZED VIEW above AS SELECT id FROM t WHERE 10 / x > ALL (SELECT c FROM u);
        CREATE MATERIALIZED VIEW other AS SELECT id FROM t
            WHERE NOT CASE WHEN coalesce(10 / x > (SELECT max(c) FROM u), false) THEN true WHEN y > 0 THEN true ELSE false END""")
    token = bare.append("t", [{"id": 1, "x": 0, "y": 0}, {"id": 2, "x": 1, "y": 0}, {"id": 3, "x": 5, "y": 0}])["token"]
    assert bare.sql("TABLE above", after=token) == [{"id": 2}]
    assert bare.sql("TABLE other") == [{"id": 3}]
    until("the dead letters", lambda: bare.sql("SELECT dead_letters AS n FROM dataprism.views") == [{"n": 1}] * 2)
