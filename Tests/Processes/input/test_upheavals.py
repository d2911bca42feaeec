"""Each source's other side is restored, emptied, made anew and replaced. test_sink_conformance.py does that for sinks."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from test_bucket_connector import bucket  # noqa: F401
from test_buses import MqttSide, NatsSide, RabbitSide
from test_conformance import Files, Kafka

from testbed import conformance
from testbed.databases import Captured, database
from testbed.support import Bare

ALL = ["restore", "empty", "renew", "replace"]
# MQTT has no queues to empty or delete. A bucket of the same name is the same on any server.
ACTS = dict.fromkeys(["files", "kafka", "postgres", "mysql", "nats", "amqp"], ALL) | {"mqtt": ["restore", "replace"], "bucket": ALL[:3]}


@pytest.fixture
def side(request: pytest.FixtureRequest, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[conformance.Side]:
    if request.param in ("postgres", "mysql"):
        with database(request.param) as db:
            yield Captured(db)
    elif request.param == "kafka":
        broker = request.getfixturevalue("broker")
        monkeypatch.delenv("TEST_LOG")
        yield Kafka(broker)
    elif request.param == "bucket":
        yield request.getfixturevalue("bucket")
    else:
        yield {"files": Files, "nats": NatsSide, "amqp": RabbitSide, "mqtt": lambda place: MqttSide(place, 1)}[request.param](folder)


@pytest.mark.parametrize(("side", "act"), [(name, act) for name, acts in ACTS.items() for act in acts], indirect=["side"])
def test_new_records_arrive_or_the_source_says_why(bare: Bare, side: conformance.Side, act: str) -> None:
    conformance.check_upheaval(bare, side, act)
