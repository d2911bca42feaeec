"""A new sink of messages or keys refuses a target only if it could replace what others have written there."""

import pytest
from secure import Person

from testbed import kafka
from testbed.brokers import Mosquitto, Redis
from testbed.node import Refused, free_port
from testbed.support import Bare, until
from testbed.topic_client import Topics

pytestmark = pytest.mark.seconds(15)
TABLE = "CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (1, 'ours')"


def has_written(node: Bare, sink: str) -> bool:
    return node.sql(f"SELECT records FROM dataprism.tasks WHERE name = '{sink}'") == [{"records": 1}]


def check(node: Bare, taken: str, free: str) -> None:
    node.start().sql(f"{TABLE}; CREATE SINK free FROM t WITH ({free})")
    with pytest.raises(Refused, match="take_over = true"):
        node.sql(f"CREATE SINK taken FROM t WITH ({taken})")
    until("the row in the free target", lambda: has_written(node, "free"))
    assert node.sql("SELECT name FROM dataprism.tasks") == [{"name": "free"}]
    node.sql(f"CREATE SINK told FROM t WITH ({taken}, take_over = true)")
    until("the row in the target that was taken over", lambda: has_written(node, "told"))


def test_only_keys_of_the_sinks_form_count_in_redis(bare, folder):
    server = Redis(folder).start()
    server.client().mset({"price:1": "theirs", "user:settings": "theirs"})
    check(bare, f"{server.options}, prefix = 'price:'", f"{server.options}, prefix = 'user:'")


def test_a_format_with_a_schema_is_refused_too(bare, folder):
    server = Redis(folder).start()
    server.client().set("price:1", "theirs")
    check(bare, f"{server.options}, prefix = 'price:', format = 'avro'", f"{server.options}, prefix = 'user:', format = 'avro'")


def test_a_release_is_refused_with_a_sink_that_would_not_run(bare, folder):
    server = Redis(folder).start()
    server.client().set("price:1", "theirs")
    (folder / "shop.sql").write_text(f"""CREATE TABLE t (id int PRIMARY KEY); CREATE SINK out FROM t WITH ({server.options}, prefix = 'price:');
        CREATE SOURCE peek (line text) WITH (connector = 'file', path = '{bare.data}/id', format = 'raw')""")
    done = Person(folder).run("release", "apply", "shop.sql", "--url", bare.start().url)
    assert done.returncode != 0 and all(words in done.stdout + done.stderr for words in ("take_over = true", "own data"))
    assert bare.sql("SELECT table_name FROM information_schema.tables WHERE table_schema = 'public'") == []


def test_another_format_replaces_the_sinks_own_keys(bare, folder):
    server = Redis(folder).start()
    bare.start()
    for number, form in enumerate(["json", "csv"]):
        (folder / "shop.sql").write_text(f"""CREATE TABLE t (id int PRIMARY KEY, note text);
            CREATE SINK out FROM t WITH ({server.options}, prefix = 't:', format = '{form}')""")
        bare.command("release", "apply", folder / "shop.sql", *["--accept", "sink:out"] * number)
        bare.append("t", [{"id": 1, "note": "ours"}])
        until(f"the row as {form}", lambda form=form: (found := server.client().get("t:1")) and found.startswith("{") == (form == "json"))


@pytest.mark.parametrize("version", ["5", "3.1.1"])
def test_only_retained_messages_count_in_mqtt(bare, folder, version):
    broker = Mosquitto(folder).start()
    broker.publish([("rooms/room-1/state", "theirs")], retain=True)
    options = f"{broker.options}, version = '{version}', retain = true"
    check(bare, f"{options}, topic = 'rooms/room-{{id}}/state'", f"{options}, topic = 'rooms/{{id}}/note'")
    bare.sql("CREATE TABLE routed (topic text PRIMARY KEY)")
    with pytest.raises(Refused, match="take_over = true"):
        bare.sql(f"CREATE SINK anywhere FROM routed WITH ({options}, topic = '{{topic}}')")


def test_only_compacted_topics_count_in_kafka(bare, broker: kafka.Broker):
    topics = Topics(broker)
    for name, policy in ("latest", "compact"), ("events", "delete"):
        topics.create(name, config={"cleanup.policy": policy})
        topics.send(name, [({"id": 1}, {"id": 1, "note": "theirs"})])
    check(bare, topics.options("latest"), topics.options("events"))


def test_two_sinks_do_not_get_one_target_although_it_is_empty(bare, broker: kafka.Broker, folder):
    topics = Topics(broker)
    for name, policy in ("latest", "compact"), ("events", "delete"):
        topics.create(name, config={"cleanup.policy": policy})
    closed = f"host = '127.0.0.1', port = {free_port()}"
    database = f"connector = 'postgres', {closed}, database = 'shop', user = 'ada'"
    bare.start().sql(f"CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (n int PRIMARY KEY); CREATE CONNECTION shop WITH ({database})")
    for first, second in (
            (topics.options("latest"),) * 2, (topics.options("missing"),) * 2, (f"{database}, table = 't'", "connection = 'shop', table = 'public.t'"),
            (f"connector = 'redis', {closed}, prefix = 'a:'", f"connector = 'redis', {closed}, key = 'a:{{n}}'"),
            (f"connector = 'mqtt', {closed}, topic = 'a/{{id}}', retain = true", f"connector = 'mqtt', {closed}, topic = 'a/{{n}}', retain = true")):
        one, other = f"CREATE SINK one FROM t WITH ({first})", f"CREATE SINK other FROM u WITH ({second})"
        for statements in f"{one}; {other}", f"BEGIN; {one}; {other}; COMMIT":
            with pytest.raises(Refused, match="has the same target"):
                bare.sql(statements)
        (folder / "both.sql").write_text(f"{one}; {other}")
        done = Person(folder).run("release", "apply", "both.sql", "--url", bare.url)
        assert done.returncode != 0 and "has the same target" in done.stdout + done.stderr
        bare.sql(one)
        with pytest.raises(Refused, match="has the same target"):
            bare.sql(other)
        bare.sql(f"{other[:-1]}, take_over = true); DROP SINK one; DROP SINK other")
    bare.sql(f"CREATE SINK one FROM t WITH ({topics.options('events')}); CREATE SINK other FROM u WITH ({topics.options('events')})")
