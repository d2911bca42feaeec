"""No value changes the structure of a Redis key, an MQTT topic, a NATS subject or an AMQP routing key."""

import itertools
import json
from pathlib import Path
from urllib.parse import unquote

import pytest

from testbed.brokers import Mosquitto, Nats, Rabbit, Redis
from testbed.node import Refused
from testbed.support import Bare, until

pytestmark = pytest.mark.seconds(20)


def fill(node: Bare, pairs: list[tuple[str, str]]) -> None:
    node.start().sql("CREATE TABLE t (a text, b text, PRIMARY KEY (a, b))")
    node.sql("SELECT count(*) FROM t", after=node.append("t", [{"a": a, "b": b} for a, b in pairs])["token"])


def texts(letters: str, longest: int) -> list[str]:
    return ["".join(chosen) for count in range(longest + 1) for chosen in itertools.product(letters, repeat=count)]


def retained(broker: Mosquitto) -> dict[str, tuple[str, str]]:
    """The rows that the broker keeps, by topic. A message of our own follows the last of them."""
    found: dict[str, bytes] = {}
    client = broker.client()
    client.on_message = lambda _client, _data, message: found.update({message.topic: message.payload})
    client.subscribe("#")
    client.publish("end", "{}")
    until("the retained messages", lambda: "end" in found)
    client.disconnect()
    client.loop_stop()
    return {topic: tuple(json.loads(body).values()) for topic, body in found.items() if body and topic != "end"}


def test_each_row_has_a_redis_key_of_its_own(bare: Bare, folder: Path) -> None:
    server = Redis(folder).start()
    pairs = list(itertools.product(texts("-:\\Né", 2), repeat=2))
    fill(bare, pairs)
    for number, separator in enumerate(("-", "--", ":", "-:-", "é", "/")):
        bare.sql(f"CREATE SINK out{number} FROM t WITH ({server.options}, prefix = '{number}=', key = '{{a}}{separator}{{b}}')")
        until(f"a key for each row with {separator}", lambda number=number: len(server.client().keys(f"{number}=*")) == len(pairs))
    assert json.loads(server.client().get("0=\\--N")) == {"a": "-", "b": "N"}
    assert {row["result"] for row in bare.sql("VERIFY out0")} == {"equal"}
    bare.sql("DELETE FROM t WHERE a = 'N-' AND b = 'N'")
    until("the deletion", lambda: len(server.client().keys("0=*")) == len(pairs) - 1)
    assert json.loads(server.client().get("0=N--N")) == {"a": "N", "b": "-N"}


def test_ordinary_values_are_not_escaped_in_redis(bare: Bare, folder: Path) -> None:
    server = Redis(folder).start()
    bare.start().sql(r"""CREATE TABLE t (n int, day date, at timestamp, name text, PRIMARY KEY (n, day, at, name));
        INSERT INTO t VALUES (-1, '2026-03-17', '2026-03-17 10:20:30', 'jean-luc');
        CREATE TABLE single (k text PRIMARY KEY); INSERT INTO single VALUES ('a:b'), ('\N'), ('\\N'), ('_dataprism:x')""")
    shared = f"{server.options}, take_over = true"
    bare.sql(f"""CREATE SINK dashes FROM t WITH ({shared}, key = '{{n}}-{{day}}-{{at}}-{{name}}');
        CREATE SINK colons FROM t WITH ({shared}); CREATE SINK alone FROM single WITH ({shared})""")
    wanted = {"-1-2026-03-17-2026-03-17 10:20:30-jean-luc", "-1:2026-03-17:2026-03-17 10:20:30:jean-luc", "a:b", r"\\N", r"\\\N", r"\_dataprism:x"}
    until("the keys", lambda: {key for key in server.client().keys("*") if not key.startswith("_dataprism:")} == wanted)


def test_templates_that_would_merge_rows_are_refused(bare: Bare) -> None:
    fill(bare, [("a", "b")])
    for connector, option, words in (("redis", "key = '{a}{b}'", "where {a} ends"), ("redis", r"key = '{a}\{b}'", "where {a} ends"),
                                     ("redis", "key = '{a}'", "lacks {b}"), ("mqtt", "topic = 'x/{a}{b}'", "where {a} ends"),
                                     ("nats", "subject = 'x.{a}%{b}'", "where {a} ends")):
        with pytest.raises(Refused, match=words):
            bare.sql(f"CREATE SINK out FROM t WITH (connector = '{connector}', host = '127.0.0.1', port = {bare.port}, {option})")


def test_a_value_stays_in_its_level_of_an_mqtt_topic(bare: Bare, folder: Path) -> None:
    broker = Mosquitto(folder).start()
    pairs = [*itertools.product(["x", "x/y", "x%2Fy", "$SYS", "50%", "x-y", "%2", "é"], ["z", "y/z", "y-z", "F", ""])]
    fill(bare, pairs)
    bare.sql(f"CREATE SINK levels FROM t WITH ({broker.options}, topic = '{{a}}/levels/{{b}}', retain = true)")
    found = until("a topic for each row", lambda: len(found := retained(broker)) == len(pairs) and found)
    assert all([unquote(level) for level in topic.split("/")] == [a, "levels", b] for topic, (a, b) in found.items())
    assert {"x/levels/z", "50%/levels/y-z", "é/levels/z", "x%2Fy/levels/z"} <= found.keys()
    bare.sql(f"CREATE SINK dashes FROM t WITH ({broker.options}, topic = 'd/{{a}}-{{b}}', retain = true)")
    until("another topic for each row", lambda: len(retained(broker)) == 2 * len(pairs))
    bare.sql("DELETE FROM t WHERE a IN ('x/y', 'x-y')")
    left = [pair for pair in pairs if pair[0] not in ("x/y", "x-y")]
    until("the deletions", lambda: sorted(retained(broker).values()) == sorted(2 * left))


def test_a_template_of_one_column_takes_the_whole_topic(bare: Bare, folder: Path) -> None:
    broker = Mosquitto(folder).start()
    fill(bare, [("rooms/hall", "b")])
    bare.sql(f"CREATE SINK out FROM t WITH ({broker.options}, topic = '{{a}}', retain = true)")
    assert until("the message", lambda: retained(broker)) == {"rooms/hall": ("rooms/hall", "b")}


def test_a_value_stays_in_its_token_of_a_nats_subject(bare: Bare, folder: Path) -> None:
    broker = Nats(folder).start()
    broker.do(lambda stream: stream.add_stream(name="E", subjects=["e.>"]))
    fill(bare, [("x.y", "z"), ("x", "y.z"), ("x", "z")])
    bare.sql(f"CREATE SINK out FROM t WITH ({broker.options}, subject = 'e.{{a}}.{{b}}')")
    state = until("the messages", lambda: (state := broker.do(lambda stream: stream.stream_info("E", "e.>")).state).messages == 3 and state)
    assert set(state.subjects) == {"e.x%2Ey.z", "e.x.y%2Ez", "e.x.z"}


@pytest.mark.seconds(40)
def test_a_value_stays_in_its_word_of_a_routing_key(bare: Bare, folder: Path) -> None:
    broker = Rabbit(folder).start()
    fill(bare, [("x.y", "z"), ("x", "y.z")])
    with broker.connect() as connection:
        channel = connection.channel()
        for queue, pattern in (("of_x", "x.#"), ("all", "#")):
            broker.declare(queue)
            channel.queue_bind(queue, "amq.topic", pattern)
    bare.sql(f"CREATE SINK out FROM t WITH ({broker.options}, exchange = 'amq.topic', routing_key = '{{a}}.{{b}}')")
    until("both messages", lambda: broker.declare("all") == 2)
    assert broker.declare("of_x") == 1


def test_a_row_leaves_its_former_topic_also_with_several_tasks(bare: Bare, folder: Path) -> None:
    broker = Mosquitto(folder).start()
    bare.start().sql(f"""CREATE TABLE t (a text PRIMARY KEY, b text); INSERT INTO t VALUES ('ada', 'hall'), ('bob', 'attic');
        CREATE SINK out FROM t WITH ({broker.options}, topic = 'rooms/{{b}}', retain = true, tasks = 2)""")
    until("both topics", lambda: len(retained(broker)) == 2)
    bare.sql("UPDATE t SET b = CASE a WHEN 'ada' THEN 'attic' ELSE 'cellar' END")
    until("only the new topics", lambda: retained(broker) == {"rooms/attic": ("ada", "attic"), "rooms/cellar": ("bob", "cellar")})
