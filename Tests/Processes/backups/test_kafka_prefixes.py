"""Two logs on the same brokers never share a table's topic."""

import pytest
from test_kafka_log import site  # noqa: F401

from testbed.node import Refused


@pytest.mark.parametrize(("first", "second"), [("a", "a.eu"), ("a.eu", "a")])
def test_a_new_log_with_an_overlapping_prefix_is_refused(site, bare, first, second):  # noqa: F811
    site.start(first)
    with pytest.raises(RuntimeError, match="overlaps"):
        site.start(second)
    with pytest.raises(Refused, match="overlaps"):
        bare.command("node", "--check", "--data", bare.data, *site.flags(second))
    assert site.start(first + "-west").sql("SELECT 1 AS n") == [{"n": 1}]


def test_logs_that_overlap_already_start_and_stay_apart(site):  # noqa: F811
    outer = site.start("a")
    outer.sql("CREATE SCHEMA eu; CREATE TABLE eu.early AS SELECT 1 AS id")
    # With this topic, the log counts as one that an earlier release has made.
    site.neighbour("a.eu._dataprism.appends", "admin.create_topics([NewTopic(topic, 1, 1)])[topic].result()")
    inner = site.start("a.eu")
    inner.sql("CREATE TABLE orders AS SELECT 2 AS id")
    outer.stop()
    outer = site.start("a")
    for node, table in ((outer, "eu.orders"), (outer, "eu.unused"), (inner, "early")):
        with pytest.raises(Refused, match="may belong to the log"):
            node.sql(f"CREATE TABLE {table} (id int)")
    outer.sql("CREATE TABLE eu.orders (id int) WITH (topic = 'own'); INSERT INTO eu.orders VALUES (3)")
    assert outer.sql("TABLE eu.early UNION ALL TABLE eu.orders ORDER BY 1") == [{"id": 1}, {"id": 3}]
    assert inner.sql("TABLE orders") == [{"id": 2}]
