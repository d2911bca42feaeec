"""The commands login, logout and token, and tokens of an OpenID Connect provider."""

import itertools
import json
import os
import pty
import select
import ssl
import stat
import subprocess
import time
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from secure import Certificate, Person, Provider, Site, access, patient

from testbed.node import binary, free_port
from testbed.support import until

pytestmark = pytest.mark.seconds(10)
PASSWORD = "horse: battery ü"


@pytest.fixture
def closed(bare, folder):
    """A node from dataprism init that runs. It has a table, and the reader ada. The test itself asks as admin."""
    Person(folder).does("init", "127.0.0.1", "--folder", "keys")
    bare.extra = ["--config", str(folder / "keys/hosts/127.0.0.1/dataprism.yaml")]
    bare.tls, bare.token = ssl.create_default_context(cafile=folder / "keys/ca.pem"), (folder / "keys/admin.token").read_text().strip()
    patient(bare).start().sql(f"CREATE TABLE t (a int); CREATE USER ada PASSWORD '{PASSWORD}'; GRANT reader TO ada")
    return bare


def bearing(node, token):
    return access(node, Authorization=f"Bearer {token}")


def test_the_console_of_a_closed_node_works_under_any_name(closed):
    def status(origin):
        return closed.request("POST", "/sql", b"SELECT 1", {"Host": "dp.example.com", "Origin": origin})[0]

    assert [status(origin) for origin in ["https://dp.example.com", "http://dp.example.com", "https://other.example.com"]] == [200, 403, 403]


def test_login_remembers_a_token_and_logout_revokes_it(closed, folder):
    ada, url = Person(folder / "ada"), closed.url
    trusted = ["--ca-file", folder / "keys/ca.pem"]
    assert f"dataprism login {url}" in ada.fails("status", "--url", url, *trusted)
    wrong = ada.fails("login", url, *trusted, "--user", "ada", typed="wrong\n")
    assert wrong == ada.fails("login", url, *trusted, "--user", "nobody", typed="wrong\n")
    assert "no password" in ada.fails("login", url, *trusted, "--user", "ada", code=78)
    assert not list(ada.home.iterdir())

    until("a log-in", lambda: "as ada" in ada.run("login", url, *trusted, "--user", "ada", typed=PASSWORD + "\n").stdout)
    [file] = (ada.home / ".config/dataprism/logins").iterdir()
    assert stat.S_IMODE(file.stat().st_mode) == 0o600 and "horse" not in file.read_text()
    token = json.loads(file.read_text())["token"]
    for spelling in (url, url + "/", f"127.0.0.1:{closed.port}"):
        assert "0 rows" in ada.does("sql", "--url", spelling, "-c", "SELECT * FROM t")
    # The token goes to no other URL.
    assert "dataprism login" in ada.fails("sql", "--url", f"https://localhost:{closed.port}", *trusted, "-c", "SELECT 1")
    assert "hint:" in ada.fails("sql", "--url", url, "-c", "DROP TABLE t")
    assert "hint:" in ada.fails("snapshot", "create", "--url", url)
    assert "admin" in ada.does("sql", "--url", url, "-c", "SHOW ALL ACCESS", DATAPRISM_TOKEN=closed.token)

    assert "is revoked" in ada.does("logout", url)
    assert not file.exists() and bearing(closed, token)["status"] == 401
    assert "not logged in" in ada.does("logout", url)


def test_logout_says_when_the_token_stays_valid(closed, folder):
    ada = Person(folder / "ada")
    login = ["login", closed.url, "--ca-file", folder / "keys/ca.pem"]
    assert "as admin" in ada.does(*login, typed=closed.token)
    assert "stays valid" in ada.does("logout", closed.url)
    ada.does(*login, "--token-file", folder / "keys/admin.token")
    closed.stop()
    assert "--keep-token" in ada.fails("logout", closed.url)
    assert "stays valid" in ada.does("logout", closed.url, "--keep-token")


def test_terminal_shows_no_password_and_the_history_keeps_none(closed, folder):
    ada, (ours, theirs) = Person(folder / "ada"), pty.openpty()
    screen = bytearray()

    def shows(text):
        while select.select([ours], [], [], 0)[0]:
            screen.extend(os.read(ours, 4096))
        return text.encode() in screen

    def begin(*arguments):
        return subprocess.Popen([binary(), *arguments], stdin=theirs, stdout=theirs, stderr=theirs, env=ada.environment, start_new_session=True)

    login = begin("login", closed.url, "--ca-file", folder / "keys/ca.pem", "--user", "ada")
    until("the question", lambda: shows("Password of ada"))
    os.write(ours, PASSWORD.encode() + b"\n")
    until("the log-in", lambda: shows("as ada"))
    assert login.wait() == 0 and not shows("horse")
    begin("sql", "--url", closed.url)
    until("the prompt", lambda: shows("> "))
    os.write(ours, b"ALTER USER ada PASSWORD 'another horse';\nALTR USER ada PASSWORD 'third horse';\nSELECT 1 AS marker;\n")
    history = ada.home / ".local/state/dataprism/history"
    until("the second statement", lambda: shows("") and "marker" in history.read_text())
    assert "horse" not in history.read_text()
    os.close(ours)
    os.close(theirs)


def test_tokens_are_created_listed_and_revoked(closed, folder):
    admin = Person(folder / "admin")
    admin.environment |= {"DATAPRISM_URL": closed.url, "DATAPRISM_CA_FILE": str(folder / "keys/ca.pem"), "DATAPRISM_TOKEN": closed.token}
    printed = admin.does("token", "create", "the shop's", "--user", "ada", "--scope", "reader", "--expires", "2 days")
    (admin.home / "shop.token").write_text(printed)
    assert "ada" in admin.does("sql", "--token-file", "shop.token", "-c", "SHOW ALL ACCESS")
    [listed] = [json.loads(line) for line in admin.does("token", "list", "--json").splitlines()]
    assert (listed["name"], listed["user"]) == ("the shop's", "ada")
    assert printed.strip() not in admin.does("token", "list")
    admin.does("token", "revoke", listed["id"])
    assert "dataprism login" in admin.fails("sql", "--token-file", "shop.token", "-c", "SELECT 1")
    admin.fails("token", "revoke", "no' such")
    assert json.loads(admin.does("token", "create", "--user", "ada", "--json"))["token"].startswith("dp_")
    assert "holds no token" in admin.fails("status", "--token-file", folder / "keys/ca.pem", code=78)


def test_no_secret_goes_over_plain_http_to_another_machine(folder):
    ada = Person(folder / "ada")
    with Site() as site:
        # This address leads to the site, but a command cannot know that it means this machine.
        url = f"http://0.0.0.0:{site.server_port}"
        for told in (ada.fails("status", "--url", url, code=78, DATAPRISM_TOKEN="dp_secret"),
                     ada.fails("login", url, "--user", "ada", code=78, typed="secret\n"),
                     ada.fails("token", "revoke", "dp_secret", "--url", url, code=78),
                     ada.fails("sql", "--url", url, "-c", "CREATE GROUP g PASSWORD 'secret'", code=78),
                     ada.fails("sql", "--url", url, "-c", "create user ada with password 'secret'", code=78)):
            assert "use https://" in told and "secret" not in told
        assert not site.asked
        ada.fails("sql", "--url", url, "-c", "SELECT password FROM t")
        assert site.asked


def test_cluster_up_starts_again_once_a_user_exists(folder):
    ada, port = Person(folder / "ada"), free_port()
    (ada.home / "pipeline.sql").write_text("CREATE TABLE t (a int);")
    for is_first in (True, False):
        with open(folder / "up.log", "wb") as log:
            up = subprocess.Popen([binary(), "cluster", "up", "--nodes", "1", "--http", str(port), "pipeline.sql"], cwd=ada.home,
                                  stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=ada.environment)
        until("the cluster", lambda: up.poll() is not None or "ready;" in (folder / "up.log").read_text())
        assert up.poll() is None
        if is_first:
            ada.does("sql", "--url", f"127.0.0.1:{port}", "-c", "CREATE USER ada PASSWORD 'a long secret'")
        up.terminate()
        up.wait()


# OpenID Connect


def trust(node, provider, name="company", user_claim="sub"):
    node.sql(f"""CREATE IDENTITY PROVIDER {name}
        WITH (issuer = '{provider.url}', audience = 'dataprism', user_claim = '{user_claim}', roles_claim = 'realm.roles')""")


def test_the_name_of_a_single_group_is_never_split(closed):
    key = ec.generate_private_key(ec.SECP256R1())
    with Provider() as provider:
        provider.publish("k", key, "ES256")
        trust(closed, provider)
        closed.sql('CREATE ROLE "Data Analysts"; CREATE ROLE "sales,north"')

        def roles(**claims):
            token = provider.token("k", key, "ES256", **claims)
            return set(until("the log-in", lambda: (found := bearing(closed, token))["status"] == 200 and found)["roles"].split(", ")) - {"public", ""}

        for group, wanted in (("printer admin", set()), ("cn=x,admin", set()), (" admin", set()), ("Data Analysts", {"Data Analysts"}),
                              ("sales,north", {"sales,north"})):
            assert roles(realm={"roles": group}) == roles(realm={"roles": [group]}) == wanted, group
        closed.sql(f"""DROP IDENTITY PROVIDER company;
            CREATE IDENTITY PROVIDER scoped WITH (issuer = '{provider.url}', audience = 'dataprism', roles_claim = 'scope')""")
        assert roles(scope="openid reader x,admin") == {"reader"}


def test_tokens_of_a_provider_count_only_if_all_is_right(closed):
    strong, weak = (rsa.generate_private_key(65537, bits) for bits in (2048, 1024))
    keys = dict.fromkeys(("RS256", "RS512", "PS256", "PS384"), strong) | {"EdDSA": ed25519.Ed25519PrivateKey.generate()} | {
        name: ec.generate_private_key(curve) for name, curve in (("ES256", ec.SECP256R1()), ("ES384", ec.SECP384R1()), ("ES512", ec.SECP521R1()))}
    with Provider() as provider:
        for algorithm, key in keys.items():
            provider.publish(algorithm, key, algorithm, alg=algorithm)
        provider.publish("weak", weak, "RS256")
        provider.publish("for encryption", strong, "RS256", use="enc")
        provider.keys += [{"kty": "RSA"}, {"kty": "EC", "crv": "P-256", "x": "AA", "y": "AA", "kid": "no point"}, {"kty": "oct", "k": "AA"}]
        trust(closed, provider)

        def usual(**claims):
            return provider.token("RS256", strong, "RS256", **claims)

        for algorithm, key in keys.items():
            found = until(algorithm, lambda: (found := bearing(closed, provider.token(algorithm, key, algorithm)))["status"] == 200 and found)
            assert "ada" in found["user"] and "reader" in found["roles"]
        for claims in ({"aud": ["other", "dataprism"]}, {"exp": 1e300}, {"nbf": 1}, {"realm": {"roles": "reader"}}):
            assert "reader" in bearing(closed, usual(**claims))["roles"], claims
        for statement, status in (("SELECT * FROM t", 200), ("DROP TABLE t", 403)):
            assert closed.request("POST", "/sql", statement.encode(), {"Authorization": f"Bearer {usual()}"})[0] == status

        head, claims, signature = usual().split(".")
        with pytest.warns(UserWarning):
            of_weak_key = provider.token("weak", weak, "RS256")
        for what, token in {
            "expired": usual(exp=int(time.time()) - 5), "no end": usual(exp=None), "an end in words": usual(exp="never"),
            "not yet": usual(nbf=int(time.time()) + 3600), "another audience": usual(aud="other"), "no audience": usual(aud=None),
            "another issuer": usual(iss=provider.url + "/"), "no user": usual(sub=None), "an extension": usual(header={"crit": ["x"], "x": 1}),
            "unsigned": provider.token("RS256", None, "none"), "a shared secret": provider.token("RS256", b"k" * 32, "HS256"),
            "other claims": f"{head}.{usual(sub='admin').split('.')[1]}.{signature}", "no signature": f"{head}.{claims}.",
            "a key for another algorithm": provider.token("RS256", strong, "PS256"), "a weak key": of_weak_key,
            "a key for encryption": provider.token("for encryption", strong, "RS256"), "no point": provider.token("no point", keys["ES256"], "ES256"),
            "a stranger's key": provider.token("ES256", ec.generate_private_key(ec.SECP256R1()), "ES256"), "no JSON": "a.b.c",
        }.items():
            assert bearing(closed, token)["status"] == 401, what

        token = usual()
        until("a token that is remembered", lambda: bearing(closed, token)["status"] == 200)
        closed.sql("DROP IDENTITY PROVIDER company")
        until("the end of its tokens", lambda: bearing(closed, token)["status"] == 401)


def test_new_key_of_a_provider_is_fetched_but_not_for_every_token(closed, folder):
    old, new = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    authority = Certificate("the provider's authority")
    closed.stop()
    closed.environment["SSL_CERT_FILE"] = str(authority.write(folder / "provider-ca")[0])
    closed.start()
    with Provider(Certificate("provider", authority).write(folder / "provider")) as provider:
        provider.publish("old", old, "ES256")
        trust(closed, provider, user_claim="email")
        of_old, of_new = (provider.token(name, key, "ES256", email="ada@example.com") for name, key in (("old", old), ("new", new)))
        until("the old key", lambda: bearing(closed, of_old)["status"] == 200)
        assert bearing(closed, provider.token("old", old, "ES256", email="ada@example.com", email_verified=False))["status"] == 401
        for _ in range(3):
            assert bearing(closed, of_new)["status"] == 401
        provider.publish("new", new, "ES256")
        until("the new key", lambda: bearing(closed, of_new)["status"] == 200)
        times = [moment for path, moment in provider.asked if path == "/keys"]
        assert len(times) >= 2 and all(later - earlier >= 4 for earlier, later in itertools.pairwise(times))
    # The provider is gone, and its keys still count.
    assert bearing(closed, provider.token("new", new, "ES256", email="bob@example.com"))["status"] == 200


def test_provider_that_is_not_what_it_should_be_is_told_in_the_log(closed, folder):
    key = ec.generate_private_key(ec.SECP256R1())
    unknown = Certificate("provider", Certificate("an unknown authority")).write(folder / "provider")
    with Provider() as renamed, Provider() as plain, Provider(unknown) as untrusted:
        description = "/.well-known/openid-configuration"
        renamed.documents[description]["issuer"] += "/other"
        plain.documents[description]["jwks_uri"] = f"http://0.0.0.0:{plain.server_port}/keys"
        for number, (provider, told) in enumerate(((renamed, "calls itself"), (plain, "is not an https address"), (untrusted, "SSL_CERT_FILE"))):
            provider.publish("key", key, "ES256")
            trust(closed, provider, f"p{number}")
            token = provider.token("key", key, "ES256")
            until(told, lambda: bearing(closed, token)["status"] == 401 and told in Path(closed.log_path).read_text())


def test_a_user_whose_default_role_is_admin_logs_in(closed, folder):
    closed.sql("GRANT admin TO ada; ALTER ROLE ada SET role = admin")
    ada, login = Person(folder / "ada"), ["login", closed.url, "--ca-file", folder / "keys/ca.pem", "--user", "ada"]
    assert "logged in" in ada.does(*login, typed=PASSWORD + "\n")
