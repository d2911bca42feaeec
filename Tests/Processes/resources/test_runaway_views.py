"""A view that would work for hours holds no other view up, wherever its input and its state are."""

import pytest

from testbed.support import Bare, until

TABLES = """CREATE TABLE sales (id int, shop int) WITH (partitions = 1); CREATE TABLE opened (shop int) WITH (partitions = 1);
            CREATE MATERIALIZED VIEW lines AS SELECT id, shop FROM sales;
            CREATE TABLE pings (id int); CREATE MATERIALIZED VIEW newest AS SELECT max(id) AS id FROM pings"""
# It keeps none of its pairs, so no limit on memory ends it.
PAIRS = "SELECT count(*) FROM {} a JOIN {} b USING (shop) WHERE md5(a.id::text || b.id) < '0'"


def sell(node: Bare, count: int) -> str:
    return node.append("sales", [{"id": n, "shop": 1} for n in range(count)])["token"]


def others_go_on(node: Bare) -> None:
    for number in range(3):
        token = node.append("pings", [{"id": number}])["token"]
        assert until("a new row", lambda token=token: node.sql("TABLE newest", after=token)) == [{"id": number}]


@pytest.mark.seconds(5)
def test_a_view_over_another_view_is_built_beside_the_others(bare: Bare) -> None:
    bare.start().sql(TABLES)
    bare.sql("SELECT 1", after=sell(bare, 100_000))
    bare.sql(f"CREATE MATERIALIZED VIEW pairs WITH (background = true) AS {PAIRS.format('lines', 'lines')}")
    others_go_on(bare)
    bare.sql("DROP MATERIALIZED VIEW pairs")


@pytest.mark.seconds(20)
@pytest.mark.parametrize("options", [(), ("--state-memory", "1kB")], ids=["memory", "disk"])
def test_one_row_that_makes_a_join_explode(bare: Bare, options: tuple[str, ...]) -> None:
    bare.extra = list(options)
    bare.start().sql(TABLES)
    bare.sql(f"CREATE MATERIALIZED VIEW pairs AS {PAIRS.format('(SELECT id, shop FROM sales JOIN opened USING (shop))', 'sales')}")
    bare.sql("SELECT 1", after=sell(bare, 100_000))
    if options:
        until("state on disk", lambda: bare.sql("SELECT disk FROM dataprism.views WHERE name = 'pairs'")[0]["disk"])
    bare.append("opened", [{"shop": 1}])
    others_go_on(bare)
    bare.sql("DROP MATERIALIZED VIEW pairs")


def test_each_role_shows_what_its_views_use(bare: Bare) -> None:
    bare.start().sql(TABLES + "; CREATE ROLE team; CREATE ROLE growth; CREATE ROLE idle; GRANT team TO growth; GRANT SELECT ON sales TO growth;"
                              "ALTER MATERIALIZED VIEW lines OWNER TO growth")
    bare.sql("SELECT 1", after=sell(bare, 10_000))
    memory = bare.sql("SELECT memory FROM dataprism.views WHERE name = 'lines'")[0]["memory"]
    assert memory > 10_000
    assert bare.sql("SELECT name, views, view_memory FROM dataprism.role_use WHERE name IN ('growth', 'idle', 'team') ORDER BY 1") == [
        {"name": name, "views": count, "view_memory": count * memory} for name, count in (("growth", 1), ("idle", 0), ("team", 1))]


@pytest.mark.seconds(5)
def test_a_build_whose_one_batch_takes_hours_lets_other_builds_end(bare: Bare) -> None:
    bare.start().sql(TABLES)
    bare.sql("SELECT 1", after=sell(bare, 100_000))
    bare.sql("CREATE MATERIALIZED VIEW pairs WITH (background = true) AS SELECT count(*) FROM lines a JOIN lines b ON md5(a.id::text || b.id) = ''")
    until("its memory", lambda: bare.sql("SELECT memory FROM dataprism.views WHERE name = 'pairs'")[0]["memory"])
    for name in ("sales", "lines"):
        bare.sql(f"CREATE MATERIALIZED VIEW of_{name} AS SELECT shop, count(*) FROM {name} GROUP BY shop")
        assert bare.sql(f"TABLE of_{name}") == [{"shop": 1, "count": 100_000}]
    bare.sql("DROP MATERIALIZED VIEW pairs")
