"""No client takes a certificate for an IP address if it was asked for a name, although the name leads to that address.

Nor does it take one for another name, or send a password in plain text unasked.
"""

import contextlib
import socket
import socketserver
import ssl
import threading

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from secure import Certificate, Person, Provider, Site, access
from users import User

from testbed.node import Refused, free_port
from testbed.support import until

pytestmark = pytest.mark.seconds(10)
MISMATCH = "its certificate is not for the host localhost"


@pytest.fixture
def files(folder):
    """Those of a server with a certificate for 127.0.0.1. Its common name must not count. Its authority is in ca.pem."""
    authority = Certificate("authority")
    authority.write(folder / "ca")
    return Certificate("localhost", authority).write(folder / "server")


def named(url):
    return url.replace("127.0.0.1", "localhost")


def test_commands(files, folder):
    with Site(files) as site:
        assert "its certificate is for other hosts" in Person(folder).fails("status", "--url", named(site.url), "--ca-file", folder / "ca.pem")
        assert site.asked == []
        Person(folder).run("status", "--url", site.url, "--ca-file", folder / "ca.pem")
        assert site.asked


def test_identity_providers(bare, files, folder):
    bare.environment["SSL_CERT_FILE"] = str(folder / "ca.pem")
    key = ec.generate_private_key(ec.SECP256R1())
    with Provider(files) as provider:
        provider.publish("k", key, "ES256")
        bare.start().sql(f"CREATE IDENTITY PROVIDER named WITH (issuer = '{named(provider.url)}', audience = 'dataprism')")
        User.keeper(bare).sql(f"CREATE IDENTITY PROVIDER numbered WITH (issuer = '{provider.url}', audience = 'dataprism')")
        assert access(bare, Authorization="Bearer " + provider.token("k", key, "ES256", iss=named(provider.url)))["status"] != 200
        assert provider.asked == []
        assert access(bare, Authorization="Bearer " + provider.token("k", key, "ES256"))["user"] == "numbered:ada"


def test_the_bucket_of_snapshots(files, folder):
    with Site(files) as site:
        variables = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_CA_BUNDLE": str(folder / "ca.pem")}
        done = Person(folder).run("backup", "list", "s3://b/p", AWS_ENDPOINT_URL_S3=named(site.url), **variables)
        assert MISMATCH in done.stderr and site.asked == []


def test_connectors_that_speak_http(bare, files, folder):
    bare.environment["SSL_CERT_FILE"] = str(folder / "ca.pem")
    with Site(files) as site:
        site.documents["/"] = [{"id": 1}]
        url = named(site.url)
        bare.start().sql(f"CREATE TABLE t (a int); INSERT INTO t VALUES (1); CREATE SINK s FROM t WITH (connector = 'http', url = '{url}')")
        until("the sink's failure", lambda: MISMATCH in bare.request("GET", "/status")[2].decode())
        for options in (f"connector = 'api', url = '{url}'", f"connector = 's3', path = 's3://b/p', endpoint = '{url}'"):
            assert MISMATCH in str(bare.sql(f"CHECK CONNECTOR WITH ({options})")), options
        assert site.asked == []
        assert bare.sql(f"CHECK CONNECTOR WITH (connector = 'api', url = '{site.url}/')")[-1]["text"] == "ok"


def test_redis(bare, files, folder):
    context, got = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), []
    context.load_cert_chain(*files)

    def serve():
        with context.wrap_socket(listener.accept()[0], server_side=True) as client:
            got.append(client.recv(100))

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        options = f"host = 'localhost', port = {listener.getsockname()[1]}, tls = true, ssl_ca_pem = 'file:{folder}/ca.pem'"
        assert MISMATCH in str(bare.start().sql(f"CREATE CONNECTION c WITH (connector = 'redis', {options}); CHECK CONNECTOR c"))
        assert until("the end of the connection", lambda: got) == [b""]


@contextlib.contextmanager
def listening(files):
    """A TLS server that answers nothing. Gives its port, and what each client has sent first: nothing if it has refused the server."""
    context, got = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), []
    context.load_cert_chain(*files)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            try:
                with context.wrap_socket(self.request, server_side=True) as client:
                    got.append(client.recv(100))
            except OSError:
                got.append(b"")

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server.server_address[1], got
        finally:
            server.shutdown()


SINKS = {
    "Kafka": "connector = 'kafka', brokers = '{host}:{port}', topic = 'out', security_protocol = 'ssl', ssl_ca_pem = 'file:{folder}/ca.pem'",
    "schema registry": "connector = 'kafka', brokers = '127.0.0.1:{closed}', topic = 'out', take_over = true, format = 'avro', "
                       "schema_registry = 'https://{host}:{port}'",
    "ClickHouse": "connector = 'clickhouse', url = 'https://{host}:{port}', table = 'out'",
    "OpenSearch": "connector = 'opensearch', url = 'https://{host}:{port}', index = 'out'",
    "Iceberg's catalog": "connector = 'iceberg', catalog = 'https://{host}:{port}', table = 'shop.out', folder = '{folder}/lake'",
}


@pytest.mark.seconds(20)
@pytest.mark.parametrize("server", SINKS)
def test_other_servers_need_the_name_and_the_authority(bare, folder, server):
    """The brokers of AMQP, MQTT and NATS are in buses/test_buses.py."""
    authority = Certificate("authority")
    bare.environment["SSL_CERT_FILE"] = str(authority.write(folder / "ca")[0])
    (folder / "lake").mkdir()
    bare.start().sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
    for case, issuer, address in (("right", authority, "127.0.0.1"), ("wrong name", authority, "127.0.0.2"),
                                  ("unknown authority", Certificate("other"), "127.0.0.1")):
        with listening(Certificate("server", issuer, address=address).write(folder / "server")) as (port, got):
            options = SINKS[server].format(host="127.0.0.1", port=port, closed=free_port(), folder=folder)
            bare.sql(f"CREATE SINK out FROM t WITH ({options})")
            until(f"a connection with the case: {case}", lambda got=got, case=case: any(got) if case == "right" else got)
            bare.sql("DROP SINK out")
            assert any(got) == (case == "right"), case


@pytest.mark.parametrize(("connector", "secret", "target"), [
    ("amqp", "password", "routing_key"), ("mqtt", "password", "topic"), ("nats", "password", "subject"), ("nats", "token", "subject"),
    ("redis", "password", "prefix")])
def test_a_password_goes_to_another_machine_in_plain_text_only_if_the_statement_says_so(bare, connector, secret, target):
    # The resolver reads this host as 127.0.0.1, and the node takes it for another machine's name.
    near, far = (f"connector = '{connector}', host = '{host}', port = {free_port()}" for host in ("127.0.0.1", "2130706433"))
    log_in = f"{secret} = 'env:DATAPRISM_SECRET_BUS'"
    bare.start().sql(f"""CREATE TABLE t (id int PRIMARY KEY); CREATE CONNECTION near WITH ({near}, {log_in}); CREATE CONNECTION anonymous WITH ({far});
        CREATE CONNECTION plain WITH ({far}, {log_in}, tls = false); CREATE CONNECTION secure WITH ({far}, {log_in}, tls = true);
        CREATE SINK told FROM t WITH ({far}, {log_in}, tls = false, {target} = 'a'); CREATE SINK named FROM t WITH (connection = 'plain', {target} = 'b')""")
    refused = [f"CREATE CONNECTION c WITH ({far}, {log_in})", f"CREATE SINK s FROM t WITH ({far}, {log_in}, {target} = 'c')",
               "ALTER CONNECTION near SET (host = '2130706433')", f"ALTER CONNECTION anonymous SET ({log_in})", "ALTER CONNECTION secure RESET (tls)"]
    if source := {"amqp": "queue", "mqtt": "topics", "nats": "stream"}.get(connector):
        refused += [f"{head} WITH ({far}, {log_in}, {source} = 'd')" for head in ("CREATE SOURCE s (id int)", "CHECK CONNECTOR")]
    for statement in refused:
        with pytest.raises(Refused, match=f"the {secret} would be sent to 2130706433 in plain text"):
            bare.sql(statement)
