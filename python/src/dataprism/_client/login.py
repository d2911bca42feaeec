"""Addresses and credentials. As in commands, arguments come first, then variables, then `dataprism login`."""

import base64
import ipaddress
import json
import os
import re
import ssl
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TypeAlias
from urllib.parse import urlsplit

from ..errors import Error

File: TypeAlias = str | os.PathLike[str]


class Address:
    """The URL of a node."""

    def __init__(self, url: str) -> None:
        if "@" in url:
            raise Error("the URL must be http://HOST:PORT or https://HOST:PORT", hint="A log-in goes into user= and password=.")
        self.url = url.rstrip("/")
        wrong = Error(f'"{url}" is not http://HOST:PORT, such as http://127.0.0.1:7070')
        try:
            parts = urlsplit(self.url)
            port = parts.port
        except ValueError:
            raise wrong from None
        if parts.scheme not in ("http", "https") or not parts.hostname or port == 0:
            raise wrong
        self.host, self.is_encrypted = parts.hostname, parts.scheme == "https"
        host = f"[{self.host}]" if ":" in self.host else self.host
        self.identity = f"{parts.scheme}-{host}-{port or (443 if self.is_encrypted else 80)}{parts.path}"

    @property
    def is_private(self) -> bool:
        """Whether a secret may be sent there."""
        try:
            return self.is_encrypted or self.host == "localhost" or ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return False


@dataclass(frozen=True)
class Login:
    """How a client knows its node, and proves who it is. `authority` holds certificates in PEM."""

    token: str | None = field(default=None, repr=False)
    token_file: File | None = None
    user: str | None = None
    password: str | None = field(default=None, repr=False)
    cert_file: File | None = None
    key_file: File | None = None
    authority: str | None = None

    def __post_init__(self) -> None:
        if (self.user is None) != (self.password is None):
            raise Error("user and password must be given together")
        if (self.cert_file is None) != (self.key_file is None):
            raise Error("cert_file and key_file must be given together")
        if sum(way is not None for way in (self.token, self.token_file, self.user)) > 1:
            raise Error("give only one of token, token_file and user")

    @property
    def has_secret(self) -> bool:
        return (self.token, self.token_file, self.user) != (None, None, None)

    def completed(self, other: "Login") -> "Login":
        """Two ways to log in are never mixed, as they may be of two users."""
        return replace(self if self.has_secret or self.cert_file else other, authority=self.authority or other.authority)

    def bearer(self) -> str | None:
        """The file is read each time, because tokens are renewed."""
        token = read(self.token_file, "token_file") if self.token_file is not None else self.token
        if token is not None and not re.fullmatch(r"[!-~]+", token := token.strip()):
            raise Error("the token must be one word, such as dp_…")
        return token

    def headers(self) -> dict[str, str]:
        if self.user is not None:
            return {"Authorization": "Basic " + base64.b64encode(f"{self.user}:{self.password}".encode()).decode()}
        return {"Authorization": f"Bearer {token}"} if (token := self.bearer()) else {}

    def tls(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        try:
            if self.authority:
                context.load_verify_locations(cadata=self.authority)
            else:
                context.load_default_certs()
        except OSError as error:
            raise Error(f"ca_file holds no certificates in PEM: {error}") from None
        try:
            if self.cert_file:
                context.load_cert_chain(self.cert_file, self.key_file)
        except OSError as error:
            raise Error(f"{self.cert_file} and {self.key_file} are not a certificate and its key: {error}") from None
        return context

    @contextmanager
    def libpq(self, address: Address, user: str) -> Iterator[dict[str, str]]:
        """The same as options of libpq. `user` is the name by which the node knows this client."""
        token = self.bearer()
        options = {"user": "token" if token else user, "password": token or self.password or ""}
        options["sslmode"] = "verify-full" if address.is_encrypted else "disable"
        if self.cert_file and self.key_file:
            options |= {"sslcert": os.fspath(self.cert_file), "sslkey": os.fspath(self.key_file)}
        else:
            options["sslcertmode"] = "disable"
        if not address.is_encrypted:
            yield options | {"sslrootcert": ""}
        elif not self.authority:
            yield options | {"sslrootcert": ssl.get_default_verify_paths().cafile or "system"}
        else:
            with tempfile.TemporaryDirectory() as folder:
                roots = Path(folder, "ca.pem")
                roots.write_text(self.authority)
                yield options | {"sslrootcert": str(roots)}


def variable(name: str) -> str | None:
    return os.environ.get(f"DATAPRISM_{name}") or None


def read(file: File, what: str) -> str:
    try:
        # Bundles of certificates have comments that are not ASCII, which the module ssl refuses.
        return Path(file).read_text("ascii", "ignore")
    except OSError as error:
        raise Error(f"{what}: {file} cannot be read: {error.strerror}") from None


def remembered(address: Address) -> Login | None:
    """What `dataprism login` has kept."""
    folder = os.environ.get("XDG_CONFIG_HOME", "")
    name = address.identity.replace("/", "%2F") + ".json"
    file = Path(folder if os.path.isabs(folder) else os.path.expanduser("~/.config"), "dataprism", "logins", name)
    if not os.path.exists(file):
        return None
    try:
        kept = json.loads(file.read_bytes()).get
    except (OSError, ValueError, AttributeError):
        raise Error(f"the log-in in {file} cannot be read", hint="Delete it, and log in again.") from None
    return Login(kept("token"), cert_file=kept("certificateFile"), key_file=kept("keyFile"), authority=kept("authority"))


def resolve(url: str, given: Login) -> tuple[Address, Login]:
    """Completes what the caller has given. It sends nothing."""
    login = given.completed(Login(variable("TOKEN"), cert_file=variable("CERT_FILE"), key_file=variable("KEY_FILE")))
    if "://" not in url:
        url = ("https://" if login.authority or remembered(Address(f"https://{url}")) else "http://") + url
    address = Address(url)
    login = login.completed(remembered(address) or Login())
    if login.has_secret and not address.is_private:
        raise Error(f"your log-in is not sent to {url}, because others could read it on the way", hint="Use https://.")
    return address, login
