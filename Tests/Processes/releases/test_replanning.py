"""A view gets a new plan, and nobody sees a change."""

import contextlib
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from outputs import OFTEN, folded, in_files

from testbed.events import Events
from testbed.node import Refused
from testbed.support import until

# Without statistics, a meets b first. That gives many pairs, of which c lets few pass.
PIPELINE = """CREATE TABLE a (id int, k int, x int); CREATE TABLE b (k int, y int); CREATE TABLE c (x int, y int);
    CREATE MATERIALIZED VIEW v AS SELECT id, count(*) AS n FROM a JOIN b USING (k) JOIN c ON c.x = a.x AND c.y = b.y GROUP BY id;
    CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM v;
    INSERT INTO a SELECT i, i % 10, i FROM generate_series(1, 1500) i; INSERT INTO b SELECT i % 10, i FROM generate_series(1, 1500) i;
    INSERT INTO c SELECT i, i FROM generate_series(1, 1500) i;"""


@pytest.mark.seconds(15)
@pytest.mark.parametrize("kill_at", [1, None, 4])
def test_under_pushes_a_subscriber_a_sink_and_a_kill(bare, folder, kill_at):
    def advice():
        return [row["advice"] for row in bare.sql("EXPLAIN WHY v") if row["cause"] == "plan"]

    def memory():
        return bare.sql("SELECT memory FROM dataprism.views WHERE name = 'v'")[0]["memory"]

    bare.start().sql(PIPELINE + f"CREATE SINK files FROM v WITH (connector = 'file', path = '{folder}', {OFTEN}); TABLE v")
    assert "REPLAN v" in until("the advice", advice)[0]
    before, count = memory(), 1500
    with contextlib.ExitStack() as stack:
        events = stack.enter_context(Events(bare, "v"))
        while events.rows.total() < count:
            events.next()
        pool = stack.enter_context(ThreadPoolExecutor())
        replanning = pool.submit(bare.sql, "REPLAN v")
        while count < 1510 or not replanning.done():
            count += 1
            assert bare.sql("TABLE total", after=bare.append("a", [{"id": count, "k": 1, "x": 1}])["token"]) == [{"n": count}]
            assert events.change() == [(1, count, 1)]
            if count - 1500 == kill_at:
                bare.kill()
                with contextlib.suppress(OSError):
                    replanning.result()
                events = stack.enter_context(Events(bare.start(), "v", "reset=true", token=events.token, rows=events.rows))
                events.next()
                replanning = pool.submit(until, "a new plan", lambda: bare.sql("REPLAN v"))
        assert replanning.result() == [{"view": "v", "plan": "new"}] or kill_at
    assert Counter(row["plan"] for row in bare.sql("REPLAN ALL")) == {"same": 2}
    until("less memory", lambda: memory() < before / 4 and not advice())
    bare.append("a", [{"id": 0, "k": 1, "x": 1}])
    until("the sink", lambda: len(folded(in_files(folder, "files"), "id")) == count + 1)
    assert len(in_files(folder, "files")) == count + 1
    with pytest.raises(Refused, match="not a materialized view"):
        bare.sql("REPLAN a")


def test_a_token_from_before_the_new_plan_resumes(bare):
    bare.start().sql(PIPELINE + "TABLE total")
    with Events(bare, "total") as events:
        events.next()
    bare.sql("INSERT INTO a VALUES (0, 1, 1)")
    assert bare.sql("REPLAN v") == [{"view": "v", "plan": "new"}]
    until("the old version's end", lambda: len(bare.sql("TABLE dataprism.views")) == 2)
    with Events(bare, "total", "reset=true", token=events.token, rows=events.rows) as later:
        assert later.change() and later.rows == {(1501,): 1}
