"""A node that cannot read the log may have missed the first user, so it does not stay open."""

import psycopg
import pytest

from testbed.kafka_relay import Relay
from testbed.postgres_client import connect
from testbed.support import until


@pytest.mark.seconds(40)
def test_a_node_that_is_cut_off_before_the_first_user_does_not_stay_open(cluster, broker):
    relay = Relay(broker.port)
    (a,) = cluster.start(1)
    (b,) = cluster.start(1, "--log", f"kafka://127.0.0.1:{relay.port}/test")
    session = connect(b)
    address = b.postgres
    until("an answer", lambda: b.sql("SHOW ROLES"))
    relay.delay = 3600
    until("the first user", lambda: a.request("POST", "/sql", b"CREATE USER ada PASSWORD 'a long password'")[0] in (200, 401))
    until("a refusal", lambda: b"does not know your rights" in b.request("POST", "/sql", b"SHOW ROLES")[2])
    with pytest.raises(psycopg.Error, match="does not know your rights"):
        session.execute("SHOW ROLES")
    with pytest.raises(psycopg.OperationalError):
        psycopg.connect(host=address[0], port=address[1], user="dataprism", dbname="dataprism")
    assert b.request("GET", "/metrics")[0] == 200
