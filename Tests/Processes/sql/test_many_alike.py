"""Messages about many alike relations become one line with a count."""

from pathlib import Path

import pytest

from testbed.postgres_client import connect
from testbed.support import Bare, until

pytestmark = pytest.mark.seconds(10)


def views(expression: str = "a") -> str:
    return "".join(f"CREATE MATERIALIZED VIEW v{number:02} AS SELECT {expression} + {number} AS b FROM t;" for number in range(30))


def test_a_drop_counts_its_views_and_alerts(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (a int);" + views())
    for number in range(8):
        bare.sql(f"CREATE ALERT a{number} WITH (every = '1 hour') AS SELECT a FROM t")
    with connect(bare) as own:
        notices: list[str] = []
        own.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        own.execute("DROP TABLE t CASCADE")
    told = " ".join(notices)
    assert "and 10 more" in told and told.count("so it fires") == 1 and "likewise for 7 others" in told


def test_a_plan_folds_its_harmless_effects(bare: Bare, folder: Path) -> None:
    bare.start().sql("CREATE TABLE t (a int)")
    (folder / "views.sql").write_text("CREATE TABLE t (a int);" + views())
    told = bare.command("release", "plan", str(folder / "views.sql"))
    assert told.count("is added") == 1 and "likewise for 29 others" in told
    bare.command("release", "apply", str(folder / "views.sql"))
    (folder / "views.sql").write_text("CREATE TABLE t (a int);")
    told = bare.command("release", "plan", str(folder / "views.sql"))
    assert all(f"drop:v{number:02}" in told for number in range(30)), told


def test_status_counts_the_views_with_failed_rows(bare: Bare) -> None:
    bare.start().sql("CREATE TABLE t (a int);" + views("1 / a"))
    bare.append("t", [{"a": 0}])
    until("one line", lambda: "rows failed in 30 views: v00 (1), v01 (1), v02 (1), v03 (1), v04 (1) and 25 more;" in bare.command("status"))
