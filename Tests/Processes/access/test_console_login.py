"""People log in to the web console through an identity provider, in a real browser."""

import base64
import hashlib
import json
import secrets
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest
from browser import Tab, chromium
from cryptography.hazmat.primitives.asymmetric import ec
from playwright.sync_api import expect
from secure import Provider, patient

DESCRIPTION = "/.well-known/openid-configuration"
ROUTE = "/console/openid?provider=company"
FORM = b"code=a&code_verifier=b&redirect_uri=c"


class CodeProvider(Provider):
    """Logs everybody in as ada. A code counts once, and only with its verifier. `reply` and `claims` change what it says."""

    def __init__(self):
        super().__init__()
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.publish("k", self.key, "ES256")
        self.documents[DESCRIPTION] |= {"authorization_endpoint": f"{self.url}/authorize?tenant=a", "token_endpoint": f"{self.url}/token",
                                        "scopes_supported": ["openid", "email", "groups", "phone"]}
        self.codes, self.reply, self.claims, self.exchanges = {}, {}, {}, 0

    class Handler(Provider.Handler):
        def do_GET(self):
            if not self.path.startswith("/authorize"):
                return super().do_GET()
            asked, code = dict(parse_qsl(urlsplit(self.path).query)), secrets.token_hex() + "+/&= %"
            self.server.codes[code] = asked
            reply = {"code": code, "state": asked.pop("state"), "iss": self.server.url} | self.server.reply
            self.send_response(302)
            self.send_header("Location", f"{asked['redirect_uri']}?{urlencode(reply)}")
            return self.end_headers()

        def do_POST(self):
            site, form = self.server, dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
            site.exchanges += 1
            challenge = base64.urlsafe_b64encode(hashlib.sha256(form["code_verifier"].encode()).digest()).decode().rstrip("=")
            fits = form["grant_type"] == "authorization_code" and site.codes.pop(form["code"], None) == {
                "tenant": "a", "response_type": "code", "scope": "openid email groups", "client_id": form["client_id"],
                "redirect_uri": form["redirect_uri"], "code_challenge": challenge, "code_challenge_method": "S256"}
            token = site.token("k", site.key, "ES256", **{"aud": form["client_id"], "groups": ["reader"]} | site.claims)
            body = json.dumps({"id_token": token} if fits else {"error": "invalid_grant"}).encode()
            self.send_response(200 if fits else 400)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)


@pytest.fixture
def provider(bare):
    with CodeProvider() as site:
        patient(bare.start()).sql("CREATE TABLE orders (id int)")
        bare.sql(f"CREATE IDENTITY PROVIDER company WITH (issuer = '{site.url}', audience = 'console', roles_claim = 'groups')")
        yield site


@pytest.fixture
def tab(bare, provider):
    with chromium() as browser:
        yield Tab(browser, f"http://127.0.0.1:{bare.port}").open("relations")


def test_a_person_comes_back_to_the_page_with_the_providers_roles(tab, provider):
    tab.press("Log in with company")
    expect(tab.page.locator(".who")).to_have_text("company:ada")
    expect(tab.page.locator("main")).to_contain_text("orders")
    assert tab.page.url == f"{tab.url}/#/relations"
    # The browser goes to the provider once, and the page asks it nothing.
    tab.requests.remove(next(url for url in tab.requests if url.startswith(f"{provider.url}/authorize")))
    tab.check()

    used = next(url for url in tab.requests if "?code=" in url)
    tab.page.goto(used)
    tab.page.get_by_role("button", name="Log out").click()
    expect(tab.button("Log in with company")).to_be_visible()
    tab.page.goto(used)
    expect(tab.page.locator("form")).to_contain_text("not begun in this tab")
    assert provider.exchanges == 1


def test_a_wrong_answer_logs_nobody_in(tab, provider):
    for reply, claims, reason, exchanges in [
            ({"state": "other"}, {}, "not begun in this tab", 0), ({"error": "access_denied"}, {}, "access_denied", 0),
            ({"iss": "other"}, {}, "not begun in this tab", 0), ({"code": "other"}, {}, "invalid_grant", 1),
            ({}, {"aud": "other"}, "another audience", 2), ({}, {"exp": 1}, "has expired", 3)]:
        provider.reply, provider.claims = reply, claims
        tab.press("Log in with company")
        expect(tab.page.locator("form")).to_contain_text(reason)
        assert (provider.exchanges, tab.page.evaluate("sessionStorage.length")) == (exchanges, 0)


def test_only_a_whole_form_of_the_console_reaches_the_provider(bare, provider):
    _, headers, body = bare.request("GET", "/console/openid")
    assert (json.loads(body), headers["cache-control"]) == ({"providers": ["company"]}, "no-store")
    for path, form, more, status in [(ROUTE + "2", FORM, {}, 404), (ROUTE, b"code=a", {}, 400), (ROUTE, FORM + b"c" * 20_000, {}, 413),
                                     (ROUTE, FORM, {"Origin": provider.url}, 403)]:
        assert bare.request("POST", path, form, more)[0] == status
    assert provider.exchanges == 0


@pytest.mark.parametrize("endpoint", ["authorization_endpoint", "token_endpoint"])
def test_an_endpoint_needs_https(bare, provider, endpoint):
    provider.documents[DESCRIPTION][endpoint] = provider.url.replace("http", "ftp")
    status, _, body = bare.request("GET", ROUTE)
    assert (status, b"with https" in body) == (401, True)
