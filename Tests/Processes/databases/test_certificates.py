"""A new connection to a database on another machine checks the server's certificate."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from secure import Certificate

from testbed.conformance import listed
from testbed.databases import Database, database, same, says
from testbed.node import Refused
from testbed.support import Bare

pytestmark = pytest.mark.seconds(20)
# The resolver reads this as 127.0.0.1, and the node takes it for another machine's name.
FAR = "2130706433"


@pytest.fixture(params=["postgres", "mysql"])
def server(request: pytest.FixtureRequest, folder: Path) -> Iterator[Database]:
    """Its certificate is from the authority in `ca.pem`, which the system does not know."""
    authority = Certificate("authority")
    authority.write(folder / "ca")
    # The server's user cannot enter the test's own folder.
    with tempfile.TemporaryDirectory(dir="/tmp") as place:
        certificate, key = Certificate(FAR, authority).write(Path(place, "server"))
        if request.param == "postgres" and os.geteuid() == 0:
            for path in place, certificate, key:
                shutil.chown(path, "postgres")
        settings = ({"ssl": "on", "ssl_cert_file": str(certificate), "ssl_key_file": str(key)} if request.param == "postgres"
                    else {"ssl_cert": str(certificate), "ssl_key": str(key)})
        with database(request.param, **settings) as db:
            db("CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
            yield db


def test_each_way_to_name_a_server_checks_its_certificate(bare: Bare, server: Database, folder: Path) -> None:
    far = listed({"connector": server.connector} | server.options(host=FAR))
    bare.start().sql(f"""CREATE CONNECTION far WITH ({far}); CREATE TABLE own (id int PRIMARY KEY);
        CREATE SOURCE connected (id int PRIMARY KEY) WITH (connection = 'far', table = 't');
        CREATE SOURCE direct (id int PRIMARY KEY) WITH ({far}, table = 't');
        CREATE SINK out FROM own WITH ({far}, table = 'own')""")
    for name in "connected", "direct", "out":
        says(bare, name, "name yours in ssl_ca_pem")
    assert "ssl_ca_pem" in str(bare.sql(f"CHECK CONNECTOR WITH ({far}, table = 't')"))
    with pytest.raises(Refused, match="must show a certificate"):
        bare.sql(f"CREATE SOURCE described WITH ({far}, table = 't')")

    for change in f"SET (ssl_ca_pem = 'file:{folder}/ca.pem')", "SET (sslmode = 'require')":
        bare.sql(f"ALTER CONNECTION far {change}")
        assert bare.sql("CHECK CONNECTOR far")[-1]["text"] == "ok"
    same(bare, server, "SELECT id FROM t", "SELECT id FROM connected")

    server.name_in(bare, "near")
    assert bare.sql("CHECK CONNECTOR near")[-1]["text"] == "ok"
    bare.sql(f"ALTER CONNECTION near SET (host = '{FAR}')")
    assert "ssl_ca_pem" in str(bare.sql("CHECK CONNECTOR near"))


@pytest.mark.parametrize("connector", ["postgres", "mysql"])
def test_a_server_without_tls_is_refused_with_what_to_do(bare: Bare, connector: str) -> None:
    with database(connector) as db:
        db.name_in(bare.start(), host=FAR)
        assert "does neither" in str(bare.sql("CHECK CONNECTOR shop"))
        bare.sql("ALTER CONNECTION shop SET (sslmode = 'disable')")
        assert bare.sql("CHECK CONNECTOR shop")[-1]["text"] == "ok"
