"""Alerts: firing and resolving through sinks, Alertmanager, failures, and crashes."""

import json
import subprocess
import urllib.request

import pytest
from outputs import in_files
from users import User

from testbed.node import Refused, free_port
from testbed.support import until

pytestmark = pytest.mark.seconds(20)

STOCK = "CREATE TABLE stock (item text PRIMARY KEY, n int);\n"
FAST = "every = '100 milliseconds'"
LOW = "CREATE ALERT low WITH (" + FAST + "{}) AS SELECT item, n FROM stock WHERE n < 3;\n"


def sink(folder, alert):
    return f"CREATE SINK {alert}_out FROM {alert} WITH (connector = 'file', path = '{folder}', interval = '100 milliseconds');\n"


def told(folder, alert, label="item"):
    return [(row["status"], row["labels"].get(label)) for row in in_files(folder, f"{alert}_out")]


def states(node, name):
    return sorted((row["state"], row["item"] or "") for row in node.sql(f"SELECT state, labels ->> 'item' AS item FROM dataprism.alerts WHERE name = '{name}'"))


def test_an_alert_fires_resolves_and_tells_when_its_query_fails(node, folder):
    node.deploy(STOCK + LOW.format(", severity = 'page', summary = 'it''s low'") + sink(folder, "low")
                + f"CREATE ALERT slow WITH ({FAST}, for = '1 day') AS SELECT item FROM stock WHERE n < 3;" + sink(folder, "slow")
                + f"CREATE ALERT lasting WITH ({FAST}, for = '1 second') AS SELECT item FROM stock WHERE n < 3;"
                + f"CREATE ALERT tables WITH ({FAST}) AS SELECT name AS item FROM dataprism.relations WHERE name = 'extra';")
    assert states(node, "low") == [("ok", "")]
    node.sql("INSERT INTO stock VALUES ('nuts', 1), ('bolts', 9)")
    until("the firing", lambda: told(folder, "low") == [("firing", "nuts")])
    first = in_files(folder, "low_out")[0]
    assert (first["labels"], first["annotations"]) == ({"alertname": "low", "severity": "page", "item": "nuts"}, {"n": "1", "summary": "it's low"})
    until("the others", lambda: (states(node, "slow"), states(node, "lasting")) == ([("pending", "nuts")], [("firing", "nuts")]))
    until("the metric", lambda: b'dataprism_alert_firing{alert="low"} 1' in node.request("GET", "/metrics")[2])
    node.sql("CREATE TABLE extra (a int)")
    until("an alert on the node's state", lambda: states(node, "tables") == [("firing", "extra")])

    # Neither another value, nor another name of its table, nor a new version is a new firing.
    node.sql("UPDATE stock SET n = 2 WHERE item = 'nuts'")
    node.sql("ALTER TABLE stock RENAME TO parts")
    node.sql("UPDATE parts SET n = 0 WHERE item = 'bolts'")
    until("the second firing", lambda: ("firing", "bolts") in told(folder, "low"))
    node.sql(f"CREATE OR REPLACE ALERT low WITH ({FAST}, severity = 'page') AS SELECT item, 10 / (n + 1) AS n FROM parts WHERE n < 2")
    expected = [("firing", "nuts"), ("firing", "bolts"), ("resolved", "nuts")]
    until("the resolution", lambda: told(folder, "low") == expected)

    node.sql("UPDATE parts SET n = -1 WHERE item = 'bolts'")
    until("the failure", lambda: told(folder, "low") == [*expected, ("firing", None)])
    assert states(node, "low") == [("failed", ""), ("firing", "bolts")]
    assert node.sql("SELECT error FROM dataprism.alerts WHERE state = 'failed' AND name = 'low'") == [{"error": "division by zero"}]
    node.sql("UPDATE parts SET n = 5")
    until("quiet", lambda: states(node, "low") == states(node, "slow") == [("ok", "")] and len(told(folder, "low")) == 6)
    assert told(folder, "slow") == []

    for text, part in {
        "CREATE ALERT a AS TABLE nothing": "does not exist", "CREATE ALERT a WITH (labels = 'x') AS TABLE parts": "no column",
        "CREATE ALERT a WITH (for = 'soon') AS TABLE parts": "length of time", "CREATE ALERT a WITH (colour = 1) AS TABLE parts": "unknown option",
        "CREATE ALERT a AS SELECT 1 AS x, 2 AS x": "different names", "DROP ALERT low": "depend", "DROP TABLE tables": "DROP ALERT",
        "ALTER TABLE low ADD COLUMN x int": "not a table", "CREATE OR REPLACE ALERT parts AS SELECT 1": "not an alert",
        "CREATE SINK s FROM parts WITH (connector = 'http', url = 'http://127.0.0.1:1', format = 'alertmanager')": "needs a column",
        "CREATE TABLE t (a int) WITH (format = 'alertmanager')": "must be one of",
    }.items():
        with pytest.raises(Refused) as refused:
            node.sql(text)
        assert part in refused.value.body.decode(), text
    node.sql("DROP ALERT IF EXISTS tables, nothing; CREATE ALERT tables AS SELECT 1 WHERE false")
    assert node.sql("TABLE tables") == []


def test_an_alert_follows_new_versions_of_renamed_inputs_and_tells_its_end(bare, folder):
    bare.start().sql(STOCK + "CREATE MATERIALIZED VIEW few AS SELECT item FROM stock WHERE n < 3;"
                     + f"CREATE ALERT low WITH ({FAST}) AS SELECT item FROM few JOIN stock USING (item);" + sink(folder, "low"))
    for text in ["ALTER TABLE stock RENAME TO parts", "ALTER MATERIALIZED VIEW few RENAME TO scarce", "CREATE TABLE few (item text)",
                 "CREATE OR REPLACE MATERIALIZED VIEW scarce AS SELECT item FROM parts WHERE n < 5",
                 "ALTER TABLE parts ADD COLUMN a int", "ALTER TABLE parts ADD COLUMN b int", "INSERT INTO parts VALUES ('nuts', 4)"]:
        bare.sql(text)
    until("the firing", lambda: ("firing", "nuts") in told(folder, "low"))
    bare.sql("DROP ALERT low CASCADE")
    assert [status for status, item in told(folder, "low") if item] == ["firing", "resolved"]


def test_alertmanager_is_told(node, folder):
    (folder / "manager.yml").write_text("route: {receiver: nobody}\nreceivers: [{name: nobody}]\n")
    url = f"http://127.0.0.1:{free_port()}"
    with open(folder / "manager.log", "wb") as log:
        manager = subprocess.Popen(["prometheus-alertmanager", f"--config.file={folder}/manager.yml", f"--storage.path={folder}/manager",
                                    f"--web.listen-address={url.removeprefix('http://')}", "--cluster.listen-address="], stdout=log, stderr=log)

    def active():
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{url}/api/v2/alerts", timeout=30) as answer:
            return {alert["labels"]["item"]: alert for alert in json.load(answer)}

    try:
        node.deploy(STOCK + LOW.format(", repeat = 'never'")
                    + f"CREATE SINK pager FROM low WITH (connector = 'http', url = '{url}/api/v2/alerts', format = 'alertmanager');")
        node.sql("""INSERT INTO stock VALUES ('nuts', 1), ('"bolts"', 2)""")
        until("both alerts", lambda: set(active()) == {"nuts", '"bolts"'})
        first = active()["nuts"]
        assert (first["labels"], first["annotations"]) == ({"alertname": "low", "item": "nuts"}, {"n": "1"})
        node.sql("UPDATE stock SET n = 9 WHERE item <> 'nuts'")
        until("the resolution", lambda: set(active()) == {"nuts"})
        node.sql(LOW.format(", repeat = '2 seconds'").replace("CREATE", "CREATE OR REPLACE"))
        node.sql("UPDATE stock SET n = 0")
        end = until("the second firing", lambda: active().get('"bolts"'))["endsAt"]
        until("a repeat", lambda: active().get('"bolts"', {"endsAt": ""})["endsAt"] > end)
    finally:
        manager.kill()
        manager.wait()


def test_an_alert_has_the_rights_of_its_owner(bare):
    bare.start().sql(STOCK + "INSERT INTO stock VALUES ('nuts', 1);")
    bare.sql("CREATE ROLE team IN ROLE deployer; CREATE USER ada IN ROLE team")
    admin = User.keeper(bare)
    admin.sql("CREATE USER op IN ROLE monitor")
    ada, monitor = admin.token("FOR ada"), admin.token("FOR op")
    assert "permission denied" in ada.refusal(LOW.format(""))
    admin.sql("GRANT SELECT ON stock TO team")
    ada.sql(LOW.format(""))
    admin.sql("ALTER ALERT low OWNER TO team")
    until("the firing", lambda: states(ada, "low") == [("firing", "nuts")])
    assert ("firing", "nuts") not in states(monitor, "low")
    admin.sql("REVOKE SELECT ON stock FROM team")
    until("the failure", lambda: ada.sql("SELECT 1 FROM dataprism.alerts WHERE state = 'failed' AND error LIKE 'permission denied%'"))


@pytest.mark.parametrize(("count", "nodes"), [(10_000, 1), (10_000, 3), (200_000, 1)])
def test_bad_records_are_counted_and_told_once_across_a_kill(cluster, folder, count, nodes):
    members = cluster.start(nodes)
    members[0].sql(f"""CREATE TABLE orders (id int, amount int, customer int); CREATE TABLE customers (id int PRIMARY KEY);
        CREATE EXPECTATION positive ON orders CHECK (amount > 0) ON VIOLATION EXCLUDE;
        CREATE EXPECTATION small ON orders CHECK (amount < 100);
        CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM orders;
        CREATE EXPECTATION known AS SELECT id FROM orders o WHERE NOT EXISTS (SELECT FROM customers c WHERE c.id = o.customer);
        CREATE EXPECTATION few ON total CHECK (n <= {count // 4}) ON VIOLATION HOLD;
        CREATE MATERIALIZED VIEW report AS TABLE total;
        CREATE ALERT broken WITH ({FAST}) AS SELECT name AS item, violations FROM dataprism.expectations WHERE violations > 0;
        CREATE ALERT large WITH ({FAST}, labels = 'item') AS SELECT id * 4 / {count} AS item FROM small;""" + sink(folder, "broken") + sink(folder, "large"))
    members[0].sql("INSERT INTO customers VALUES (1)")
    step, size = count // 1000, count // 20

    def order(id):
        kind = id // step % 4 if id % step == 0 else None
        return {"id": id, "amount": -1 if kind in (0, 1) else 100 if kind == 2 else 1, "customer": 2 if kind == 3 else 1}

    token, held = None, None
    for part in range(20):
        batch = [order(id) for id in range(part * size, (part + 1) * size)]
        token = until("a push", lambda part=part, batch=batch: members[-1].append("orders", batch, key=f"part-{part}"))["token"]
        if part == 8:
            held = until("the held rows", lambda token=token: members[0].sql("TABLE report", after=token))
            until("the first firings", lambda: len(told(folder, "broken")) == 4)
        if part == 10:
            [name] = until("a coordinator", lambda: members[0].sql("SELECT name FROM dataprism.nodes WHERE coordinator"))
            [victim] = [member for member in members if member.name == name["name"]]
            victim.kill()
            members = [member for member in members if member is not victim] or [victim.start()]
    counts = until("the counts", lambda: members[0].sql("SELECT name, violations FROM dataprism.expectations WHERE (SELECT n FROM total) > 0", after=token))
    assert {row["name"]: row["violations"] for row in counts} == {"positive": 500, "small": 250, "known": 250, "few": 1}
    for member in members:
        assert until("the total", lambda member=member: member.sql("TABLE total", after=token)) == [{"n": count - 500}]
        assert until("the held rows", lambda member=member: member.sql("TABLE report", after=token)) == held
    assert held[0]["n"] <= count // 4
    until("the last firing", lambda: len(told(folder, "large")) >= 4)
    assert sorted(told(folder, "large")) == [("firing", str(quarter)) for quarter in range(4)]
    # What comes behind this one shows that nothing else was on its way.
    members[0].sql("INSERT INTO customers VALUES (2)")
    until("the resolution", lambda: ("resolved", "known") in told(folder, "broken"))
    assert sorted(told(folder, "broken")) == [("firing", name) for name in ["few", "known", "positive", "small"]] + [("resolved", "known")]


def test_a_sink_does_not_go_while_its_alert_fires(bare, folder):
    bare.start().sql(STOCK + LOW.format("") + sink(folder, "low") + "CREATE SINK other FROM low WITH (connector = 'blackhole');")
    bare.sql("INSERT INTO stock VALUES ('nuts', 1)")
    until("the firing", lambda: told(folder, "low") == [("firing", "nuts")])
    for statement in ("DROP SINK low_out", "BEGIN; DROP SINK low_out; COMMIT"):
        with pytest.raises(Refused, match="never learn that 1 open firing"):
            bare.sql(statement)
    bare.sql("SET accept = 'firings:other'; DROP SINK other")
    bare.sql("UPDATE stock SET n = 9")
    until("its end", lambda: bare.sql("SELECT 1 FROM low WHERE status = 'resolved'"))
    bare.sql("DROP SINK low_out")
    assert told(folder, "low") == [("firing", "nuts"), ("resolved", "nuts")]
