"""No client takes a certificate for an IP address if it was asked for a name, although the name leads to that address."""

import socket
import ssl
import threading

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from secure import Certificate, Person, Provider, Site, access
from users import User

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
