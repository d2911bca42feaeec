"""Names are only bindings: relations are renamed and replaced while readers go on."""

import json
import threading

import pytest

from testbed.node import Refused
from testbed.support import until

pytestmark = pytest.mark.seconds(8)


def refusal(node, text):
    with pytest.raises(Refused) as refused:
        node.sql(text)
    return str(refused.value)


def test_renamed_relations_keep_rows_readers_and_files(cluster, folder):
    (out := folder / "out").mkdir()
    (node,) = cluster.start(1)
    node.sql(f"""CREATE TABLE t (a int);
        CREATE VIEW big AS SELECT a FROM t WHERE a > 1;
        CREATE MATERIALIZED VIEW v WITH (partial = true) AS SELECT sum(10 / a) AS s FROM t;
        CREATE SINK out FROM t WITH (connector = 'file', path = '{out}', interval = '100 milliseconds')""")
    node.append("t", [{"a": 1}, {"a": 2}, {"a": 0}, {"a": "x"}])
    node.sql("""ALTER TABLE t RENAME TO u; ALTER MATERIALIZED VIEW v RENAME TO "Sums";
        ALTER VIEW big RENAME TO large; ALTER SINK out RENAME TO export""")
    assert "has kept the topic" in refusal(node, "APPLY RELEASE $$ CREATE TABLE t (b text) $$")
    assert "has kept its former name" in refusal(node, f"CREATE SINK out FROM u WITH (connector = 'file', path = '{out}')")
    # Other relations take the old names, and change nothing for those that were written with them.
    node.sql("CREATE TABLE t (b text) WITH (topic = 'other'); CREATE MATERIALIZED VIEW v AS SELECT b FROM t")
    node.sql("INSERT INTO u VALUES (5)")

    def written():
        return sorted(json.loads(line)["a"] for path in out.glob("out-*") for line in path.read_text().splitlines())

    for _ in range(2):
        until("the sum", lambda: node.sql('SELECT * FROM "Sums"') == [{"s": 17}])
        assert node.sql("SELECT a FROM large ORDER BY a") == [{"a": 2}, {"a": 5}]
        assert node.sql('SELECT count(*) AS n FROM "u.dead"') == [{"n": 1}]
        assert node.sql('SELECT code FROM "Sums.dead"') == [{"code": "22012"}]
        assert node.sql("SELECT * FROM v") == []
        until("each row once", lambda: written() == [0, 1, 2, 5])
        status = json.loads(node.request("GET", "/status")[2])
        assert (sorted(status["views"]), sorted(status["sources"])) == (["Sums", "v"], ["t", "u"])
        assert sorted(status["connectors"]) == ["export", "t", "u"]
        assert node.stop() == 0
        node.start().wait_ready(120)
    relations = json.loads(node.request("GET", "/admin/v1/pipeline")[2])["relations"]
    assert relations[2]["statement"].startswith('CREATE MATERIALIZED VIEW "Sums" WITH')
    assert relations[2]["dependencies"] == ["u"]
    assert "already exists" in refusal(node, "ALTER TABLE u RENAME TO v")
    assert "does not exist" in refusal(node, "SELECT * FROM big")
    assert "is not a sink" in refusal(node, "ALTER SINK u RENAME TO w")
    assert "large depends on table u" in refusal(node, "DROP TABLE u")


@pytest.mark.parametrize("count", [1, 3])
def test_view_is_replaced_while_every_read_is_answered(cluster, count):
    nodes = cluster.start(count)
    nodes[0].sql("CREATE TABLE t (a int); CREATE MATERIALIZED VIEW v AS SELECT 0 AS version, count(*) AS n FROM t")
    token = nodes[0].append("t", [{"a": number} for number in range(5000)])["token"]
    for node in nodes:
        until("the first view", lambda node=node: node.sql("SELECT * FROM v", after=token))
    done, answers = threading.Event(), [[] for _ in range(2 * count)]

    def read(node, request, seen):
        while not done.is_set():
            status, _, body = node.request(*request)
            seen.append(json.loads(body) if status == 200 else {"status": status, "body": body})

    requests = [(node, request) for node in nodes for request in [("GET", "/views/v"), ("POST", "/sql", b"TABLE v")]]
    readers = [threading.Thread(target=read, args=(*request, seen)) for request, seen in zip(requests, answers, strict=True)]
    for reader in readers:
        reader.start()
    try:
        for version in range(1, 7):
            create = f"AS SELECT {version} AS version, count(*) FILTER (WHERE a > -{version}) AS n FROM t"
            nodes[version % count].sql(
                f"BEGIN; DROP MATERIALIZED VIEW v; CREATE MATERIALIZED VIEW v {create}; COMMIT" if version % 2 else
                f"""BEGIN; CREATE MATERIALIZED VIEW next {create}; ALTER TABLE v RENAME TO old{version};
                    ALTER TABLE next RENAME TO v; COMMIT""")
            assert nodes[version % count].sql("SELECT version FROM v") == [{"version": version}]
        until("the last version everywhere", lambda: all(seen and seen[-1].get("version") == 6 for seen in answers))
    finally:
        done.set()
        for reader in readers:
            reader.join()
    for seen in answers:
        assert [answer for answer in seen if answer.get("n") != 5000] == []
        assert [answer["version"] for answer in seen] == sorted(answer["version"] for answer in seen)


def test_transaction_that_fails_changes_nothing(node):
    node.deploy("CREATE TABLE t (a int); CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t;")
    assert "does not exist" in refusal(
        node, "BEGIN; DROP MATERIALIZED VIEW v; CREATE MATERIALIZED VIEW v AS SELECT b FROM t; COMMIT")
    assert node.sql("SELECT * FROM v") == [{"n": 0}]


def test_table_is_replaced_with_its_readers(node):
    node.deploy("CREATE TABLE t (a int); CREATE MATERIALIZED VIEW v AS SELECT sum(a) AS s FROM t;")
    node.sql("SELECT * FROM v", after=node.append("t", [{"a": 1, "b": 10}])["token"])
    node.sql("""BEGIN; DROP TABLE t CASCADE; CREATE TABLE t (a int, b int) WITH (topic = 't');
        CREATE MATERIALIZED VIEW v AS SELECT sum(a + b) AS s FROM t; COMMIT""")
    assert node.sql("SELECT * FROM v", after=node.append("t", [{"a": 2, "b": 20}])["token"]) == [{"s": 33}]


def test_statements_about_the_session_may_follow_a_create(bare):
    assert bare.start().sql("CREATE TABLE t (a int); BEGIN; INSERT INTO t VALUES (1); COMMIT; TABLE t") == [{"a": 1}]
