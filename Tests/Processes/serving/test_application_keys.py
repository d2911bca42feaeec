"""An application signs its own tokens, and policies read their claims. PyJWT makes the tokens."""

import base64
import hashlib
import hmac
import json
import time

import jwt
import psycopg
import pytest
from application import PROVIDER, SECRET, TENANT, serve, token
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from users import User

from testbed.postgres_client import connect
from testbed.support import Bare

pytestmark = pytest.mark.seconds(3)
IDS = "SELECT id FROM tasks ORDER BY id"


@pytest.fixture
def admin(bare: Bare) -> User:
    user = serve(bare)
    bare.token = user.authorization.split()[1]
    return user


def public_text(key: rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey) -> str:
    return key.public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode()


def test_policies_read_the_claims_on_both_ports_and_nobody_can_set_them(admin: User) -> None:
    # With stored settings, a request begins its session in another way.
    for stored in ("SELECT 1", "ALTER ROLE ALL SET app.theme = 'dark'"):
        admin.sql(stored)
        for tenant, ids in [("acme", [1, 2, 4]), ("bolt", [3]), ("none", [])]:
            secret = token(tenant, role="staff", nested={"name": "Zoë"})
            user = User.bearing(admin.node, secret)
            assert [row["id"] for row in user.sql(IDS)] == ids
            assert bool(user.request("GET", "/views/tasks?key=3")[2]) == (3 in ids)
            claims = user.sql("SELECT current_setting('request.jwt.claims')::jsonb AS claims")[0]["claims"]
            assert claims == jwt.decode(secret, SECRET, ["HS256"])
            with connect(admin.node, user="token", password=secret) as session:
                for reset in ("SELECT 1", "RESET ALL", "DISCARD ALL"):
                    session.execute(reset)
                    assert [row[0] for row in session.execute(IDS)] == ids

    forged = json.dumps({"tenant": "bolt"})
    admin.sql("CREATE USER bob PASSWORD 'builder' IN ROLE staff")
    for login in ({"user": "token", "password": token(role="staff")}, {"user": "bob", "password": "builder"}):
        with connect(admin.node, **login) as session:
            for text in (f"SET request.jwt.claims = '{forged}'", f"""SET "Request.JWT.Claims" = '{forged}'""", "SET request.jwt.claim.sub = 'x'",
                         f"SELECT set_config('request.jwt.claims', '{forged}', false)", "RESET request.jwt.claims"):
                with pytest.raises(psycopg.errors.CantChangeRuntimeParam):
                    session.execute(text)
            assert (3,) not in session.execute(IDS).fetchall()
        with pytest.raises(psycopg.OperationalError, match="cannot be changed"):
            connect(admin.node, options='-c request.jwt.claims={"tenant":"bolt"}', **login)
    assert "cannot be changed" in admin.refusal(f"ALTER ROLE bob SET request.jwt.claims = '{forged}'", 400)
    assert User.named(admin.node, "bob", "builder").sql(f"SELECT {TENANT} AS tenant") == [{"tenant": None}]


def test_only_tokens_of_the_secret_log_in(admin: User) -> None:
    for algorithm in ("HS256", "HS384", "HS512"):
        assert User.bearing(admin.node, token(role="staff", algorithm=algorithm)).sql("SELECT current_user AS name") == [{"name": "app:ada"}]
    head, _, signature = token(role="staff").split(".")
    admin.sql("CREATE USER bob IN ROLE staff; CREATE ROLE bosses IN ROLE admin")
    assert "NOSQL" in User.bearing(admin.node, token(role=["web", "admin"])).refusal("SELECT 1")
    for secret, reason in [
        (token(role="staff", key=SECRET + "x"), "not signed"), (f"{head}.{token(role='admin').split('.')[1]}.{signature}", "not signed"),
        (token(role="staff").rpartition(".")[0] + ".", "not signed"), (token(role="staff", key=None, algorithm="none"), "algorithm"),
        (token(seconds=-1), "expired"), (token(exp=None), "(exp)"), (token(sub=None), "claim sub"),
        (token(role=None), "no role"), (token(role="wbe"), "no role"), (token(role="bob"), "no role"),
        *((token(role=name), "no role") for name in ("admin", "reader", "public", "bosses")),
    ]:
        assert reason in User.bearing(admin.node, secret).refusal("SELECT 1", 401)

    # A provider of the same name does not take over the sessions of the former one.
    with connect(admin.node, user="token", password=token(role="staff")) as session:
        admin.sql("DROP IDENTITY PROVIDER app; " + PROVIDER.replace("roles_claim = 'role'", "issuer = 'shop', audience = 'tasks', role = 'staff'"))
        with pytest.raises(psycopg.Error, match="expired or was revoked"):
            session.execute(IDS)
    assert User.bearing(admin.node, token(role="admin", iss="shop", aud=["tasks"])).sql("SHOW ACCESS")[0]["roles"] == "staff"
    assert "DROP IDENTITY PROVIDER app" in admin.refusal("DROP ROLE staff", 409)
    assert "(iss)" in User.bearing(admin.node, token(aud="tasks")).refusal("SELECT 1", 401)
    assert "(aud)" in User.bearing(admin.node, token(iss="shop")).refusal("SELECT 1", 401)
    assert json.loads(admin.node.request("GET", "/console/openid")[2]) == {"providers": []}
    assert SECRET not in json.dumps(admin.sql("SHOW PROVIDERS") + admin.sql("SHOW AUDIT")) + admin.node.tail()


def test_public_keys_check_tokens_and_are_never_taken_for_secrets(admin: User) -> None:
    keys = {"RS256": rsa.generate_private_key(65537, 2048), "ES256": ec.generate_private_key(ec.SECP256R1()),
            "ES512": ec.generate_private_key(ec.SECP521R1()), "EdDSA": ed25519.Ed25519PrivateKey.generate()}
    admin.sql(f"CREATE IDENTITY PROVIDER signed WITH (public_key = '{''.join(map(public_text, keys.values()))}', roles_claim = 'role')")
    assert admin.node.stop() == 0
    admin.node.start()
    for algorithm, key in keys.items():
        secret = jwt.encode({"sub": "ada", "role": "staff", "tenant": "bolt", "exp": time.time() + 600}, key, algorithm, {"kid": "any"})
        assert User.bearing(admin.node, secret).sql("SELECT current_user AS name, id FROM tasks") == [{"name": "signed:ada", "id": 3}]
    assert "not signed" in User.bearing(admin.node, token(key=ed25519.Ed25519PrivateKey.generate(), algorithm="EdDSA")).refusal("SELECT 1", 401)
    signed = token(role="staff").rpartition(".")[0]
    for known in (public_text(keys["RS256"]).encode(), base64.b64decode("".join(public_text(keys["RS256"]).splitlines()[1:-1]))):
        code = base64.urlsafe_b64encode(hmac.digest(known, signed.encode(), hashlib.sha256)).decode().rstrip("=")
        assert "not signed" in User.bearing(admin.node, f"{signed}.{code}").refusal("SELECT 1", 401)


def test_another_key_keeps_the_users_and_a_key_that_goes_ends_the_sessions(bare: Bare) -> None:
    bare.environment["DATAPRISM_SECRET_NEXT"] = following = SECRET[::-1]
    admin = serve(bare)
    bare.token = admin.authorization.split()[1]
    old, new = (User.bearing(bare, token(role="staff", key=key)) for key in (SECRET, following))
    assert "not signed" in new.refusal("SELECT 1", 401)
    with connect(bare, user="token", password=token(role="staff")) as session:
        admin.sql("ALTER IDENTITY PROVIDER app SET (secret = 'env:DATAPRISM_SECRET_NEXT', former_secret = 'env:DATAPRISM_SECRET_APP')")
        assert old.sql("SELECT current_user AS name") == new.sql("SELECT current_user AS name") == [{"name": "app:ada"}]
        assert session.execute(IDS).fetchall() == [(1,), (2,), (4,)]
        admin.sql("ALTER IDENTITY PROVIDER app SET (secret = 'env:DATAPRISM_SECRET_NEXT')")
        with pytest.raises(psycopg.Error, match="expired or was revoked"):
            session.execute(IDS)
    assert "not signed" in old.refusal("SELECT 1", 401)
    assert new.sql("SELECT current_user AS name") == [{"name": "app:ada"}]
    assert "permission denied" in new.refusal("ALTER IDENTITY PROVIDER app SET (secret = 'env:DATAPRISM_SECRET_APP')")
    assert "does not exist" in admin.refusal("ALTER IDENTITY PROVIDER other SET (secret = 'env:DATAPRISM_SECRET_APP')", 400)


def test_a_bad_key_is_refused_and_never_shown(bare: Bare) -> None:
    bare.environment["DATAPRISM_SECRET_SHORT"] = "short"
    admin = serve(bare)
    private = ed25519.Ed25519PrivateKey.generate().private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode()
    for options, reason in [
        (f"public_key = '{private}'", "BEGIN PUBLIC KEY"), (f"public_key = '{public_text(rsa.generate_private_key(65537, 1024))}'", "2048"),
        (f"secret = '{SECRET}'", "env:"), ("secret = 'env:DATAPRISM_SECRET_APP', public_key = 'x'", "both"), ("role = 'web'", "needs an issuer"),
        ("secret = 'env:DATAPRISM_SECRET_APP'", "needs a role or a roles_claim"),
        ("secret = 'env:DATAPRISM_SECRET_APP', role = 'wbe'", "does not exist"), ("secret = 'env:DATAPRISM_SECRET_APP', role = 'admin'", "cannot get"),
    ]:
        answer = admin.refusal(f"CREATE IDENTITY PROVIDER other WITH ({options})", 400)
        assert reason in answer and SECRET not in answer and private.splitlines()[1] not in answer, answer
    admin.sql("CREATE IDENTITY PROVIDER weak WITH (secret = 'env:DATAPRISM_SECRET_SHORT', role = 'staff')")
    with pytest.warns(jwt.InsecureKeyLengthWarning):
        assert "fewer than 32 bytes" in User.bearing(bare, token(role="staff", key="short")).refusal("SELECT 1", 401)
    assert User.bearing(bare, token(role="staff")).sql("SELECT 1 AS one") == [{"one": 1}]


def test_open_pages_never_find_a_node_without_log_ins(admin: User) -> None:
    admin.node.token = None
    admin.sql("DROP IDENTITY PROVIDER app")
    assert User.bearing(admin.node, token()).status(IDS) == User(admin.node, None).status(IDS) == 401
    assert admin.status(IDS) == 200
