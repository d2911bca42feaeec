"""Input that needs more than a node has makes it slower, or stops one view. It never ends the node for good."""

import contextlib
import os
import resource
from pathlib import Path

import pytest
from users import User

from testbed.cage import Caged
from testbed.node import Refused
from testbed.support import until

pytestmark = pytest.mark.seconds(10)


@pytest.fixture
def caged(folder):
    with contextlib.closing(Caged(folder, "a", 256)) as node:
        node.start().wait_ready()
        yield node


def error(node, view):
    return node.sql(f"SELECT error FROM dataprism.views WHERE name = '{view}'")[0]["error"]


def test_rows_that_are_multiplied_beyond_the_memory_all_arrive(caged):
    caged.sql("""CREATE TABLE books (id int PRIMARY KEY, body text); CREATE TABLE reads (id int, book int);
        CREATE MATERIALIZED VIEW starts AS SELECT r.id, left(body, r.id % 3) FROM reads r JOIN books b ON b.id = book;
        CREATE MATERIALIZED VIEW texts AS SELECT r.id % 7 AS day, body, count(*) FROM reads r JOIN books b ON b.id = book GROUP BY 1, 2""")
    tokens = [caged.append("books", [{"id": id, "body": str(id) * 100_000} for id in range(4)])["token"],
              caged.append("reads", [{"id": id, "book": id % 4} for id in range(5000)])["token"]]
    until("the rows", lambda: caged.sql("SELECT count(*)::int AS n FROM starts", after=tokens) == [{"n": 5000}])
    until("the groups", lambda: caged.sql("SELECT count(*)::int AS n, sum(count)::int FROM texts", after=tokens) == [{"n": 28, "sum": 5000}])


def test_results_that_grow_with_their_frame_are_refused_by_name(caged):
    query = "SELECT id, string_agg(body, '') OVER (ORDER BY id) AS story FROM t"
    caged.sql(f"CREATE TABLE t (id int, body text); CREATE MATERIALIZED VIEW total AS SELECT count(*)::int FROM t; CREATE MATERIALIZED VIEW v AS {query}")
    token = caged.append("t", [{"id": id, "body": "x" * 10_000} for id in range(600)])["token"]
    assert "the results of a window function need more than" in until("the suspension", lambda: error(caged, "v"))
    with pytest.raises(Refused, match="53200"):
        caged.sql(f"SELECT max(story) FROM ({query}) q", after=token)
    assert caged.sql("TABLE total", after=token) == [{"count": 600}]


def test_a_view_with_too_many_dead_letters_is_suspended(caged):
    if not caged.cage:
        pytest.skip("no control group can be made")
    caged.sql("CREATE TABLE t (k int, n int); CREATE MATERIALIZED VIEW v AS SELECT a.n / (a.k - b.k) + b.n AS n FROM t a JOIN t b USING (k)")
    caged.append("t", [{"k": 1, "n": n} for n in range(2000)])
    assert "more of its rows have failed" in until("the suspension", lambda: error(caged, "v"))


@pytest.mark.seconds(30)
def test_a_view_is_set_aside_after_two_kills_in_its_work(bare):
    bare.workers = 1
    bare.start().sql("""CREATE TABLE t (n int);
        CREATE MATERIALIZED VIEW endless AS SELECT max(a # b) FROM t, generate_series(1, n) a, generate_series(a, n) b""")
    bare.append("t", [{"n": 900_000}])
    note, seen = Path(bare.data, "trap"), None
    for _ in range(2):
        seen = until("a new note", lambda seen=seen: (text := note.read_text()) != seen and text)
        bare.kill()
        with contextlib.suppress(RuntimeError):
            bare.start(wait=0)
    assert "killed after it had worked on one step for more than 10 seconds" in until("the suspension", lambda: error(bare, "endless"))
    until("the table", lambda: bare.sql("TABLE t") == [{"n": 900_000}])


def test_files_of_state_take_a_quarter_of_the_descriptors(bare):
    bare.extra = ["--state-memory", "1kB"]
    bare.start()
    resource.prlimit(bare.process.pid, resource.RLIMIT_NOFILE, (160, 160))
    bare.sql("CREATE TABLE t (id int, note text);" + "".join(
        f"CREATE MATERIALIZED VIEW v{n} AS SELECT id + {n} AS id, min(note) FROM t GROUP BY 1;" for n in range(30)))
    for first in (0, 300, 600):
        token = bare.append("t", [{"id": id, "note": f"{id:0100}"} for id in range(first, first + 400)])["token"]
        bare.sql("SELECT 1 FROM v0 LIMIT 1", after=token)
        bare.command("snapshot", "create")
    until("mapped files", lambda: Path(f"/proc/{bare.process.pid}/maps").read_text().count("(deleted)") > 40)
    until("free descriptors", lambda: len(os.listdir(f"/proc/{bare.process.pid}/fd")) < 120)
    until("the sizes", lambda: bare.sql("SELECT bool_and(disk > 0) AS cold FROM dataprism.views") == [{"cold": True}])
    for _ in range(2):
        until("the rows", lambda: bare.sql("SELECT count(*)::int FROM v29 WHERE min::int = id - 29", after=token) == [{"count": 1000}])
        bare.kill()
        bare.start()


@pytest.mark.parametrize("limit, flags", [("view_memory", []), ("view_disk", ["--state-memory", "1kB"])])
def test_a_role_that_exceeds_its_share_loses_only_its_own_view(bare, limit, flags):
    bare.extra = flags
    bare.start().sql(f"""CREATE TABLE t (id int, note text); CREATE ROLE team; CREATE ROLE member IN ROLE team; GRANT SELECT ON t TO team;
        CREATE MATERIALIZED VIEW ours AS SELECT id, note FROM t; CREATE MATERIALIZED VIEW theirs AS SELECT note, id FROM t;
        CREATE MATERIALIZED VIEW small AS SELECT count(*) FROM t;
        ALTER MATERIALIZED VIEW theirs OWNER TO member; ALTER MATERIALIZED VIEW small OWNER TO member; ALTER ROLE team SET ({limit} = '1MB')""")
    bare.append("t", [{"id": id, "note": f"{id:01000}"} for id in range(3000)])
    reason = until("the suspension", lambda: bare.append("t", [{"id": -1}]) and error(bare, "theirs"))
    assert 'role "team"' in reason and f"its {limit} of 1048576" in reason
    assert error(bare, "ours") is None and error(bare, "small") is None
    bare.sql(f"ALTER ROLE team RESET ({limit}); ALTER MATERIALIZED VIEW theirs RESUME")
    until("its rows", lambda: bare.sql("SELECT count(note)::int FROM theirs") == [{"count": 3000}])


def test_work_with_a_share_of_the_processor_comes_to_its_end(bare):
    bare.start().sql("CREATE TABLE t (id int); CREATE TABLE k (id int PRIMARY KEY)")
    tokens = [bare.append(table, [{"id": id} for id in range(30_000)])["token"] for table in "tk"]
    bare.sql("CREATE USER ada")
    bare.token = until("the token", Path(bare.data, "admin.token").read_text).strip()
    bare.sql("GRANT SELECT ON t, k TO ada; GRANT CREATE ON SCHEMA public TO ada; ALTER ROLE ada SET (cpu = 5)")
    ada = User.keeper(bare).token("FOR ada")
    query = "SELECT count(DISTINCT md5(t.id::text))::int FROM t JOIN k USING (id)"
    ada.sql(f"CREATE MATERIALIZED VIEW v AS {query}")
    assert ada.sql(query, after=tokens) == ada.sql("TABLE v", after=tokens) == [{"count": 30_000}]
    with pytest.raises(Refused, match="a percentage from 1 to 100"):
        bare.sql("ALTER ROLE ada SET (cpu = 0)")
