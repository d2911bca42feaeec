"""A statement in the words of another stream processor fails, and its error has the statement that runs here."""

from collections.abc import Iterator

import psycopg
import pytest

from testbed.postgres_client import connect
from testbed.support import Bare

KAFKA = "connector = 'kafka', brokers = '127.0.0.1:1'"
DEFINITIONS = {
    """CREATE TEMPORARY TABLE `taps` (gate STRING, fare DOUBLE, tags ARRAY<STRING>, card ROW<id INT, kind STRING>, `at` TIMESTAMP_LTZ(3) METADATA FROM 'timestamp',
         seen AS PROCTIME(), WATERMARK FOR `at` AS `at` - INTERVAL '5' SECOND)
       WITH ('connector' = 'kafka', 'topic' = 'Taps', 'properties.bootstrap.servers' = '127.0.0.1:1', 'scan.startup.mode' = 'latest-offset', 'format' = 'json')""":
    f"""CREATE SOURCE "taps" (gate text, fare double precision, tags text[], card jsonb, at timestamptz, seen timestamptz DEFAULT now()) WITH ({KAFKA},
        event_time = 'at', kafka_topic = 'Taps', lateness = '5 second', start = 'latest', time_column = 'at')""",
    """CREATE TABLE gates (id int, name varchar, PRIMARY KEY (id)) WITH (connector = 'kafka', topic = 'gates', properties.bootstrap.server = '127.0.0.1:1')
       FORMAT DEBEZIUM ENCODE JSON""":
    f"CREATE SOURCE gates (id int, name varchar, PRIMARY KEY (id)) WITH ({KAFKA}, format = 'debezium', kafka_topic = 'gates')",
    "CREATE CONNECTION bus TO KAFKA (BROKER '127.0.0.1:1')": f"CREATE CONNECTION bus WITH ({KAFKA})",
    "CREATE SOURCE raw FROM KAFKA CONNECTION bus (TOPIC 'raw') FORMAT BYTES":
    "CREATE SOURCE raw (data bytea) WITH (connection = 'bus', format = 'raw', kafka_topic = 'raw')",
    "CREATE SINK out FROM v INTO KAFKA CONNECTION bus (TOPIC 'out') FORMAT JSON": "CREATE SINK out FROM v WITH (connection = 'bus', topic = 'out')",
    "CREATE STREAM rides (card STRING KEY, stops INT) WITH (KAFKA_TOPIC = 'rides', VALUE_FORMAT = 'JSON')":
    "CREATE SOURCE rides (card text, stops INT) WITH (connector = 'kafka', brokers = 'its brokers', kafka_topic = 'rides', key_column = 'card')",
    "CREATE SINK copy FROM v WITH (connector = 'jdbc', jdbc.url = 'jdbc:postgresql://127.0.0.1:1/city?user=ada&password=hunter2', table.name = 'fares')":
    """CREATE SINK copy FROM v WITH (connector = 'postgres', database = 'city', host = '127.0.0.1', password = 'env:DATAPRISM_SECRET_COPY', port = '1',
       table = 'fares', user = 'ada')""",
    "CREATE SOURCE city WITH (connector = 'mysql-cdc', hostname = '127.0.0.1', port = '1', username = 'ada', password = 'hunter2', database.name = 'city')":
    "CREATE CONNECTION city WITH (connector = 'mysql', database = 'city', host = '127.0.0.1', password = 'env:DATAPRISM_SECRET_CITY', port = '1', user = 'ada')",
    """CREATE TABLE doors (id int, twice bigint AS id * 2) WITH (connector = 'mqtt', url = 'ssl://127.0.0.1:1', topic = 'doors/+') FORMAT PLAIN ENCODE JSON""":
    """CREATE SOURCE doors (id int, twice bigint GENERATED ALWAYS AS (id * 2) STORED)
       WITH (connector = 'mqtt', host = '127.0.0.1', port = '1', tls = 'true', topics = 'doors/+')""",
    """CREATE SINK lake FROM v WITH (connector = 'iceberg', type = 'upsert', catalog.uri = 'http://127.0.0.1:1', database.name = 'city', table.name = 'fares',
       s3.access.key = 'id', s3.secret.key = 'hunter2')""":
    """CREATE SINK lake FROM v WITH (connector = 'iceberg', access_key_id = 'id', catalog = 'http://127.0.0.1:1',
       secret_access_key = 'env:DATAPRISM_SECRET_LAKE', table = 'city.fares')""",
    "CREATE TABLE stops (id int PRIMARY KEY) FROM city TABLE 'city.stops'":
    "CREATE SOURCE stops (id int PRIMARY KEY) WITH (connection = 'city', table = 'city.stops')",
}
QUERIES = {
    "SELECT count(*) FROM TABLE(HOP(TABLE t, DESCRIPTOR(at), INTERVAL '1' MINUTE, INTERVAL '5' MINUTES))": "hop(t, at, INTERVAL '1 minute', INTERVAL '5 minutes')",
    "SELECT TUMBLE_END(at, INTERVAL '1' HOUR) FROM t GROUP BY id, TUMBLE(at, INTERVAL '1' HOUR)": "tumble(t, at, INTERVAL '1 hour')",
    "CREATE TABLE n AS SELECT count(*) FROM t WINDOW HOPPING (SIZE 1 HOUR, ADVANCE BY 5 MINUTES) GROUP BY id EMIT FINAL":
    "hop(t, its_time_column, INTERVAL '5 minutes', INTERVAL '1 hour')",
}


@pytest.fixture
def own(bare: Bare) -> Iterator[psycopg.Connection]:
    bare.start().sql("CREATE TABLE t (id int PRIMARY KEY, at timestamp); CREATE MATERIALIZED VIEW v AS TABLE t")
    with connect(bare) as connection:
        yield connection


def hint(own: psycopg.Connection, statement: str) -> str:
    with pytest.raises(psycopg.Error) as refusal:
        own.execute(statement)
    return refusal.value.diag.message_hint or ""


def test_the_error_has_our_statement(own: psycopg.Connection) -> None:
    for theirs, ours in DEFINITIONS.items():
        said = hint(own, theirs)
        written = said.splitlines()[1]
        assert written == " ".join(ours.split()) + ";" and "hunter2" not in said
        own.execute(written if "CREATE CONNECTION" in written else "EXPLAIN " + written)
    for theirs, ours in QUERIES.items():
        assert f"FROM {ours}" in hint(own, theirs)
        own.execute(f"SELECT t.id, window_end FROM {ours.replace('its_time_column', 't.at')}")
    assert "This leaves out: sink.parallelism." in hint(own, "CREATE TABLE n (id INT) WITH ('connector' = 'blackhole', 'sink.parallelism' = '2')")


def test_the_error_has_our_spelling(own: psycopg.Connection) -> None:
    for theirs, ours in {"`id`": 'with "', "CAST(id AS STRING)": "write text", "(at - INTERVAL '5' MINUTES)": "INTERVAL '5 minutes'",
                         "IFNULL(id, 0)": "coalesce", "TIMESTAMPDIFF(DAY, at, at)": "extract", "regexp_match('a', 'a')[1]": "(f(x))[1]"}.items():
        assert ours in hint(own, f"SELECT {theirs} FROM t")


def test_our_own_mistakes_keep_their_hints(own: psycopg.Connection) -> None:
    for statement in ("CREATE TABLE u (id int) WITH (connector = 'kafak')", "CREATE TABLE u (id int) WITH (partitions = -1)",
                      "CREATE SINK s FROM v WITH (connector = 'file', paht = 'x')", "CREATE TABLE u PARTITION OF t FOR VALUES FROM (1) TO (2)"):
        assert "Here, write" not in hint(own, statement)


def test_every_beginning_of_a_foreign_statement_gets_an_answer(own: psycopg.Connection) -> None:
    for statement in [*DEFINITIONS, *QUERIES]:
        words = statement.split()
        for count in range(2, len(words)):
            # The last word makes each a mistake.
            hint(own, " ".join(words[:count]) + " ,")
    assert own.execute("SELECT 1").fetchall() == [(1,)]
