"""Pushes that are signed as webhooks are."""

import base64
import hmac
import json
import time
import urllib.parse

import pytest

from testbed.support import until

pytestmark = pytest.mark.seconds(5)
SECRET = "whsec_" + base64.b64encode(b"0123456789abcdef").decode()


def signed(scheme, body, name, age=0):
    now = int(time.time()) - age

    def code(prefix="", key=None):
        return hmac.digest(key or SECRET.encode(), prefix.encode() + body, "sha256")

    return {
        "github": {"X-Hub-Signature-256": "sha256=" + code().hex(), "X-GitHub-Delivery": name},
        "stripe": {"Stripe-Signature": f"t={now},v1={'0' * 64},v1={code(f'{now}.').hex()}"},
        "standard": {"webhook-id": name, "webhook-timestamp": str(now),
                     "webhook-signature": "v1," + base64.b64encode(code(f"{name}.{now}.", b"0123456789abcdef")).decode()},
        "shopify": {"X-Shopify-Hmac-Sha256": base64.b64encode(code()).decode(), "X-Shopify-Webhook-Id": name},
        "slack": {"X-Slack-Signature": "v0=" + code(f"v0:{now}:").hex(), "X-Slack-Request-Timestamp": str(now)},
        "hmac": {"X-Signature": code().hex(), "Idempotency-Key": name},
    }[scheme]


def test_only_signed_pushes_count_and_each_delivery_once(bare):
    bare.environment["DATAPRISM_SECRET_HOOK"] = SECRET
    bare.start().sql("CREATE TABLE plain (id text)")
    schemes = ["github", "stripe", "standard", "shopify", "slack", "hmac"]
    for scheme in schemes:
        bare.sql(f"CREATE TABLE {scheme} (id text) WITH (webhook = '{scheme}', webhook_secret = 'env:DATAPRISM_SECRET_HOOK')")

    def push(scheme, body, headers):
        return bare.request("POST", f"/topics/{scheme}/records", body, headers)

    for scheme in schemes:
        body = json.dumps({"id": "a", "event_id": "a"}, indent=2).encode()
        assert push(scheme, b'{"id":"x"}', {})[0] == 401
        assert push(scheme, b'{"id":"x"}', signed(scheme, body, "x"))[0] == 401
        assert [json.loads(push(scheme, body, signed(scheme, body, "a"))[2])["repeated"] for _ in range(2)] == [False, True]
        if scheme in ("stripe", "standard", "slack"):
            assert push(scheme, body, signed(scheme, body, "a", age=3600))[0] == 401
        assert until("the row", lambda scheme=scheme: bare.sql(f"SELECT id FROM {scheme}")) == [{"id": "a"}]
    body = b'{"type":"url_verification","challenge":"abc"}'
    assert json.loads(push("slack", body, signed("slack", body, ""))[2]) == {"challenge": "abc"}

    bare.sql("CREATE USER somebody PASSWORD 'a long password'")
    until("the need to log in", lambda: push("plain", b'{"id":"x"}', {})[0] == 401)
    assert push("github", b'{"id":"b"}', signed("github", b'{"id":"b"}', "b"))[0] == 200
    assert push("github", b'{"id":"x"}', {})[0] == 401
    assert push("plain", b'{"id":"b"}', signed("github", b'{"id":"b"}', "b"))[0] == 401


def test_an_event_in_a_form(bare):
    bare.environment["DATAPRISM_SECRET_HOOK"] = SECRET
    bare.start().sql("CREATE TABLE t (id text) WITH (webhook = 'github', webhook_secret = 'env:DATAPRISM_SECRET_HOOK')")
    body = urllib.parse.urlencode({"payload": '{"id": "a + b & é"}'}).encode()
    assert bare.request("POST", "/topics/t/records", body, signed("github", body, "1"))[0] == 200
    assert until("the row", lambda: bare.sql("TABLE t")) == [{"id": "a + b & é"}]
