"""TLS for clients, their certificates, proxies, and dataprism init."""

import http.client
import json
import re
import socket
import ssl
import stat
import subprocess
import threading
from pathlib import Path

import pytest
from secure import Certificate, Person, Site, access, patient, write_private

from testbed.node import Node, binary, free_port
from testbed.support import PATIENCE_SECONDS, until

pytestmark = pytest.mark.seconds(10)


@pytest.fixture
def authority():
    return Certificate("an authority")


@pytest.fixture
def served(bare, folder, authority):
    """A node with TLS, which is not started yet."""
    certificate, key = Certificate("node", authority).write(folder / "http")
    bare.extra, bare.tls = ["--http-cert", str(certificate), "--http-key", str(key)], authority.trusted()
    return patient(bare)


def connect(node):
    return node.tls.wrap_socket(socket.create_connection((node.host, node.port), PATIENCE_SECONDS), server_hostname=node.host)


def shown(node):
    with connect(node) as connection:
        return connection.getpeercert(binary_form=True)


def warnings(node):
    return "\n".join(json.loads(node.request("GET", "/status")[2]).get("warnings", []))


def test_node_serves_https_and_tells_plain_clients_so(served, folder, authority):
    served.start().sql("CREATE TABLE t (a int, b text)")
    pushed = served.append("t", [{"a": number, "b": "x" * 1000} for number in range(500)])
    assert len(served.sql("SELECT * FROM t", after=pushed["token"])) == 500
    until("the ready line", lambda: f"ready: https://127.0.0.1:{served.port} " in served.tail())
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        served.tls = authority.trusted()
        served.tls.minimum_version = served.tls.maximum_version = version
        assert served.sql("SELECT 1 AS one") == [{"one": 1}]
    for origin, status in ((served.url, 200), (served.url.replace("https", "http"), 403)):
        assert served.request("POST", "/sql", b"SELECT 1", {"Origin": origin})[0] == status
    ada = Person(folder / "ada")
    assert "write https://" in ada.fails("status", "--url", f"http://127.0.0.1:{served.port}")
    assert "--ca-file" in ada.fails("status", "--url", served.url)
    trusted = ["--ca-file", authority.write(folder / "ca")[0]]
    with Site(Certificate("another node", authority, address="127.0.0.2").write(folder / "other")) as other:
        assert "is for other hosts" in ada.fails("status", "--url", other.url, *trusted)
    epoch = until("a snapshot", lambda: json.loads(served.request("POST", "/admin/v1/snapshots/create")[2]).get("epoch"))
    for command in (["status"], ["sql", "-c", "SELECT 1"], ["admin", "workers"], ["snapshot", "export", epoch, "one"], ["snapshot", "import", "one"]):
        ada.does(*command, "--url", served.url, *trusted)
    assert "one" in ada.does("sql", typed="SELECT 1 AS one;", DATAPRISM_URL=served.url, DATAPRISM_CA_FILE=str(trusted[1]))
    with connect(served):
        assert served.stop() == 0
    assert not re.search("SSL|TLS|andshake", served.tail())


def test_client_that_speaks_tls_to_a_plain_node_is_told_so(bare, folder):
    assert "write http://" in Person(folder / "ada").fails("status", "--url", f"https://127.0.0.1:{bare.start().port}")


def test_query_ends_when_its_client_leaves_without_a_last_tls_message(served):
    def running():
        return json.loads(served.request("GET", "/admin/v1/queries")[2])["queries"]

    query = b"SELECT count(*) FROM generate_series(1, 1000000) a, generate_series(1, 1000000) b WHERE a + b = 0"
    with connect(served.start()) as connection:
        connection.sendall(b"POST /sql?query_timeout=300 HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (len(query), query))
        until("the query", running)
    until("its end", lambda: not running())


def test_certificates_are_replaced_under_load_without_a_failed_request(served, folder, authority):
    served.start().sql("CREATE TABLE t (a int)")
    stop, failures, counts = threading.Event(), [], [0, 0]

    def push(number):
        # The first client keeps its connection, the second makes one for each request.
        connection = http.client.HTTPSConnection(served.host, served.port, timeout=PATIENCE_SECONDS, context=served.tls)
        try:
            while not stop.wait(0.005):
                connection.request("POST", "/topics/t/records", b'{"a":1}\n')
                answer = connection.getresponse()
                body = answer.read()
                assert answer.status == 200, body
                counts[number] += 1
                if number:
                    connection.close()
        except Exception as error:  # noqa: BLE001 - the test reports it
            failures.append(error)

    threads = [threading.Thread(target=push, args=(number,), daemon=True) for number in range(2)]
    for thread in threads:
        thread.start()
    for _ in range(2):
        new = Certificate("node", authority)
        new.write(folder / "http")
        until("the new certificate", lambda: shown(served) == new.der)
        before = list(counts)
        until("more pushes", lambda: failures or all(now > then for now, then in zip(counts, before)))
    stop.set()
    for thread in threads:
        thread.join()
    assert not failures
    until("all rows", lambda: served.sql("SELECT count(*) AS n FROM t") == [{"n": sum(counts)}])


def test_bad_new_files_are_told_and_the_old_ones_stay(served, folder, authority):
    first = shown(served.start())
    for told, spoil in {
        "has expired": lambda: Certificate("node", authority, days=(-2, -1)).write(folder / "http"),
        "is not the key of": lambda: write_private(folder / "http.pem", Certificate("node", authority).pem),
        "holds no PEM certificate": lambda: write_private(folder / "http.pem", authority.pem[:200]),
        "cannot be read": (folder / "http.key").unlink,
    }.items():
        spoil()
        until(told, lambda: told in warnings(served) and told in served.tail())
        assert shown(served) == first
    ending = Certificate("node", authority, days=(-300, 10))
    ending.write(folder / "http")
    until("only the warning of its end", lambda: re.fullmatch(r"http-cert: .* expires at .*; renew it", warnings(served)))
    assert shown(served) == ending.der
    end = int(ending.signed.not_valid_after_utc.timestamp())
    assert f'dataprism_certificate_expiry_time_seconds{{setting="http-cert"}} {end}\n' in served.request("GET", "/metrics")[2].decode()


def test_start_is_refused_with_wrong_files_or_an_open_address(folder, authority):
    ada = Person(folder)
    for name, days in (("good", (-1, 1)), ("old", (-2, -1)), ("early", (1, 2)), ("open", (-1, 1))):
        Certificate("node", authority, days).write(folder / name)
    (folder / "open.key").chmod(0o644)
    for flags, told in {
        "--http-cert good.pem": "needs both",
        "--http-client-ca good.pem": "needs both",
        "--http-cert none.pem --http-key good.key": "http-cert: none.pem cannot be read",
        "--http-cert good.key --http-key good.key": "holds no PEM certificate",
        "--http-cert good.pem --http-key good.pem": "holds no PEM private key",
        "--http-cert good.pem --http-key old.key": "is not the key of",
        "--http-cert old.pem --http-key old.key": "has expired",
        "--http-cert early.pem --http-key early.key": "is not valid before",
        "--http-cert open.pem --http-key open.key": "chmod 600",
        "--http-cert good.pem --http-key good.key --http-client-ca good.key": "http-client-ca: good.key holds no",
        "--http 127.0.0.2:7070": "--insecure",
        "--proxy 127.0.0.1/33": "is not ADDRESS",
        "--proxy localhost": "is not ADDRESS",
    }.items():
        assert told in ada.fails("node", "--check", *flags.split(), code=78), flags
    for flags in ("--http-cert good.pem --http-key good.key", "--proxy 127.0.0.0/8 --proxy ::1", "--insecure"):
        ada.does("node", "--check", "--http", "127.0.0.2:7070", *flags.split())


def test_client_certificate_is_a_log_in(served, folder, authority):
    clients, others = Certificate("the clients' authority"), Certificate("another authority")
    served.extra += ["--http-client-ca", str(write_private(folder / "clients.pem", clients.pem))]
    served.start()
    assert access(served)["status"] == 401
    token = Path(served.data, "admin.token").read_text().strip()
    assert served.request("POST", "/sql", b"CREATE USER ada; GRANT reader TO ada", {"Authorization": f"Bearer {token}"})[0] == 200

    def showing(name, issuer, **terms):
        served.tls = authority.trusted(Certificate(name, issuer, **terms).write(folder / "own"))
        return access(served)

    assert showing("nobody", clients)["status"] == 401
    assert showing("ada", clients)["user"] == "ada"
    ada = Person(folder / "ada")
    flags = ["--ca-file", authority.write(folder / "ca")[0], "--cert-file", folder / "own.pem", "--key-file", folder / "own.key"]
    assert "as ada" in ada.does("login", served.url, *flags)
    assert "ada" in ada.does("sql", "--url", served.url, "-c", "SHOW ALL ACCESS")
    for issuer, days in ((clients, (-2, -1)), (others, (-1, 1))):
        with pytest.raises(OSError):
            showing("ada", issuer, days=days)
    ada.fails("sql", "--url", served.url, "-c", "SHOW ALL ACCESS")
    write_private(folder / "clients.pem", clients.pem + others.pem)
    until("the second authority", lambda: access(served)["user"] == "ada")


def test_named_proxy_says_who_its_client_is(bare):
    bare.extra = ["--proxy", "127.0.0.0/31"]
    assert access(patient(bare).start())["status"] == 401
    admin = {"Authorization": "Bearer " + Path(bare.data, "admin.token").read_text().strip(), "Host": "data.example"}
    assert access(bare, **admin, X_Forwarded_Proto="https")["user"] == "admin"
    assert access(bare, **admin, X_Forwarded_Proto="http")["status"] in (401, 403)
    # A client can write what it likes before the address that the proxy adds.
    assert access(bare, Authorization="Bearer dp_wrong", X_Forwarded_For="127.0.0.66, 127.0.0.77:4711, 127.0.0.1")["status"] == 401
    # These headers mean nothing from another address.
    connection = http.client.HTTPConnection(bare.host, bare.port, timeout=PATIENCE_SECONDS, source_address=("127.0.0.2", 0))
    connection.request("POST", "/sql", b"SHOW ALL ACCESS", admin | {"X-Forwarded-Proto": "http", "X-Forwarded-For": "127.0.0.88"})
    assert connection.getresponse().status == 200
    connection.close()

    def addresses():
        return {json.loads(line).get("address") for line in bare.request("POST", "/sql", b"SHOW ALL AUDIT", admin)[2].splitlines()}

    until("both clients in the audit log", lambda: addresses() - {"127.0.0.1"} == {"127.0.0.77", "127.0.0.2"})


def test_init_makes_a_closed_cluster_and_renews_its_certificates(folder):
    ada, port, hosts = Person(folder / "ada"), free_port(), ["127.0.0.2", "127.0.0.3"]
    init = ["init", *hosts, "--http-port", port, "--listen-port", port + 1, "--log", f"embedded:{folder}/log"]
    printed, keys = ada.does(*init), ada.home / "dataprism-keys"
    assert {stat.S_IMODE(path.stat().st_mode) for path in keys.rglob("*") if path.is_file()} == {0o600}
    assert {stat.S_IMODE(path.stat().st_mode) for path in [keys, *keys.rglob("*")] if path.is_dir()} == {0o700}
    assert not list(keys.glob("hosts/*/*ca.key"))
    token = (keys / "admin.token").read_text().strip()
    assert token not in printed
    nodes = [patient(Node(str(folder / host), None, port, log=folder / f"{host}.log")) for host in hosts]
    for host, node in zip(hosts, nodes):
        node.host, node.tls = host, ssl.create_default_context(cafile=keys / "ca.pem")
        node.tls.verify_flags |= ssl.VERIFY_X509_STRICT
        with open(node.log_path, "wb") as log:
            node.process = subprocess.Popen([binary(), "node", "--config", keys / "hosts" / host / "dataprism.yaml", "--data", node.data, "--workers", "1"],
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    for node in nodes:
        node.wait_ready(PATIENCE_SECONDS)
        assert node.request("GET", "/status")[0] == 401
    login = re.search(r"dataprism (login .*)", printed)[1].split()
    until("the printed log-in", lambda: "as admin" in ada.run(*login).stdout)
    until("two members", lambda: all(host in ada.run("admin", "members", "--url", nodes[0].url).stdout for host in hosts))

    old, kept = shown(nodes[1]), {path: path.read_bytes() for path in keys.rglob("*") if path.suffix in (".key", ".yaml", ".token", ".secret")}
    ada.does(*init, "--client", "admin")
    assert {path: path.read_bytes() for path in kept} == kept
    until("the renewed certificate", lambda: shown(nodes[1]) != old)
    nodes[1].tls.load_cert_chain(keys / "clients/admin.pem", keys / "clients/admin.key")
    until("a log-in by certificate", lambda: access(nodes[1]).get("user") == "admin")
    # What a node shows to clients or to other nodes is no log-in.
    for name in ("http", "cluster"):
        nodes[1].tls = ssl.create_default_context(cafile=keys / "ca.pem")
        nodes[1].tls.load_cert_chain(*(keys / "hosts" / hosts[0] / f"{name}.{ending}" for ending in ("pem", "key")))
        with pytest.raises(OSError):
            access(nodes[1])


def test_init_refuses_what_cannot_work(folder):
    ada = Person(folder)
    for arguments, told in {
        "https://a.example": "is not a name", "a.example:7070": "is not a name", "../a": "is not a name", "a,DNS:b": "is not a name",
        "0.0.0.0": "every address", "a.example A.example": "twice", "--days 0": "days: 0", "--http-port 70000": "http-port",
        "--alias lb.example": "name the hosts",
        "--log paper": "log:", "--client ada": "has no authority", "a.example --client ../ada": "client:",
    }.items():
        assert told in ada.fails("init", *arguments.split(), code=78), arguments
    assert not (folder / "dataprism-keys").exists()
    ada.does("init")
    assert "localhost:7070" in ada.does("node", "--check", "--config", "dataprism-keys/hosts/localhost/dataprism.yaml")
    # A second machine must not start with a log of its own.
    assert "address of the log" in ada.does("init", "127.0.0.2")
    assert "log: it is empty" in ada.fails("node", "--check", "--config", "dataprism-keys/hosts/127.0.0.2/dataprism.yaml", code=78)
    (folder / "dataprism-keys/ca.key").unlink()
    assert "ca.key is missing" in ada.fails("init", code=78)
