"""HTTP requests to a node, and retries over several nodes."""

import json
import logging
import random
import ssl
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypeVar
from urllib.parse import urlencode

import urllib3

from ..errors import Error, UnavailableError
from .login import Address, Login

Answer = TypeVar("Answer")
log = logging.getLogger("dataprism")

CONNECT_SECONDS = 10
PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX = 0.05, 2.0
IDLE_CONNECTIONS_MAX = 16
RETRIED_STATUSES = (408, 429, 500, 502, 503, 504, 507)
# Over HTTP, the node's own errors have words for codes.
SQLSTATES = {
    "not_found": "42P01", "unauthenticated": "28000", "too_large": "54000", "overloaded": "53300", "not_ready": "57P03",
    "timeout": "57014", "disk_full": "53100", "source_failed": "58030", "internal": "XX000", "conflict": "55000",
    "outcome_unknown": "08007",
}


class Endpoint:
    """One node. `timeout` is how many seconds it may be silent."""

    def __init__(self, address: Address, login: Login, timeout: float, postgres_port: int | None = None) -> None:
        self.address, self.login, self.timeout, self.postgres_port = address, login, timeout, postgres_port
        # How long the node may wait for an epoch. It takes no more than 300.
        self.wait_seconds = min(timeout / 2, 300)
        self.http = urllib3.PoolManager(
            maxsize=IDLE_CONNECTIONS_MAX, ssl_context=login.tls() if address.is_encrypted else None,
            timeout=urllib3.Timeout(connect=min(timeout, CONNECT_SECONDS), read=timeout))

    def request(
        self, path: str, body: bytes | None = None, headers: Mapping[str, str] | None = None, **parameters: object,
    ) -> list[dict[str, Any]]:
        """The lines of the answer. A redirect is not followed, as it could lead a secret to another place."""
        url = self.address.url
        query = urlencode({name: value for name, value in parameters.items() if value is not None}, doseq=True)
        try:
            response = self.http.request(
                "GET" if body is None else "POST", url + path + (query and f"?{query}"), body=body,
                headers={**self.login.headers(), **(headers or {})}, retries=False, redirect=False)
        except urllib3.exceptions.HTTPError as error:
            if any(isinstance(reason, ssl.SSLCertVerificationError) for reason in error.args):
                hint = "Name the certificate's authority with ca_file= or DATAPRISM_CA_FILE."
                raise Error(f"TLS with {url} failed: {error}", "08001", hint) from None
            raise UnavailableError(f"{url} does not answer: {error.__cause__ or error}", "08006") from None
        kind = UnavailableError if response.status in RETRIED_STATUSES else Error
        try:
            lines = [dict(json.loads(line)) for line in response.data.splitlines()]
            if response.status == 200:
                return lines
            code, message, hint = str(lines[0]["code"]), lines[0]["message"], lines[0].get("hint", "")
        except (ValueError, TypeError, LookupError):
            raise kind(f"{url} answers {response.status}: {response.data[:200].decode(errors='replace')}") from None
        if response.status == 401:
            hint = f"Give token=, or user= and password=, or run: dataprism login {url}"
        raise kind(message, code if len(code) == 5 and code == code.upper() else SQLSTATES.get(code), hint or None)


class Nodes:
    """The nodes of one cluster. Calls stay with a node until it fails."""

    def __init__(self, endpoints: Sequence[Endpoint], retry_for: float) -> None:
        self.endpoints, self.retry_for = endpoints, retry_for
        self.current = 0
        self.closed = threading.Event()

    def retry(
        self, attempt: Callable[[Endpoint], Answer], seconds: float | None = None, stop: threading.Event | None = None,
    ) -> Answer:
        """Tries each node at least once, and goes on for `seconds` from the first failure."""
        stop, seconds = stop or self.closed, self.retry_for if seconds is None else seconds
        index, failures, pause, end = self.current, 0, PAUSE_SECONDS_MIN, 0.0
        while not (stop.is_set() or self.closed.is_set()):
            try:
                return attempt(self.endpoints[index])
            except UnavailableError as error:
                failures, end = failures + 1, end or time.monotonic() + seconds
                self.current = index = (index + 1) % len(self.endpoints)
                if stop.is_set() or (failures >= len(self.endpoints) and time.monotonic() >= end):
                    raise
                # Ever more rarely.
                if failures.bit_count() == 1:
                    log.warning("%s; trying again", error.message)
            if failures % len(self.endpoints) == 0:
                stop.wait(min(random.uniform(pause / 2, pause), end - time.monotonic()))
                pause = min(2 * pause, PAUSE_SECONDS_MAX)
        raise Error("the client is closed", "08003")

    def close(self) -> None:
        self.closed.set()
        for endpoint in self.endpoints:
            endpoint.http.clear()
