"""Clients that log in, for tests of roles and rights."""

import base64
import http.client
import json
from pathlib import Path

from testbed.node import Node, Refused


class User:
    """Asks a node as `Node` does, with a header that logs in. With `keeps`, all requests share one connection."""

    def __init__(self, node: Node, authorization: str | None, keeps: bool = False) -> None:
        self.node, self.authorization = node, authorization
        self.connection = http.client.HTTPConnection(node.host, node.port, timeout=120) if keeps else None

    @classmethod
    def bearing(cls, node: Node, token: str, keeps: bool = False) -> "User":
        return cls(node, f"Bearer {token}", keeps)

    @classmethod
    def named(cls, node: Node, name: str, password: str, keeps: bool = False) -> "User":
        return cls(node, "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode(), keeps)

    @classmethod
    def keeper(cls, node: Node) -> "User":
        """Whoever can read the node's data directory."""
        return cls.bearing(node, Path(node.data, "admin.token").read_text().strip())

    def request(self, method: str, path: str, body: bytes | None = None, headers: dict[str, str] | None = None,
                timeout: float = 120) -> tuple[int, dict[str, str], bytes]:
        headers = (headers or {}) | ({"Authorization": self.authorization} if self.authorization else {})
        if not self.connection:
            return self.node.request(method, path, body, headers, timeout)
        self.connection.request(method, path, body, headers)
        answer = self.connection.getresponse()
        return answer.status, {name.lower(): value for name, value in answer.getheaders()}, answer.read()

    sql = Node.sql
    append = Node.append

    def token(self, rest: str = "", node: Node | None = None, keeps: bool = False) -> "User":
        """The bearer of a new token: `admin.token("FOR ada")`."""
        return User.bearing(node or self.node, self.sql(f"CREATE TOKEN {rest}")[0]["token"], keeps)

    def status(self, text: str) -> int:
        if text.startswith("SUBSCRIBE "):
            # Its answer has no end.
            login = {"Authorization": self.authorization} if self.authorization else {}
            return self.node.request("POST", "/sql", text.encode(), login, reads_body=False)[0]
        return self.request("POST", "/sql", text.encode())[0]

    def refusal(self, text: str, status: int = 403) -> str:
        """The whole answer to a statement that must be refused."""
        try:
            rows = self.sql(text)
        except Refused as error:
            assert error.status == status, (text, error.status, error.body)
            return json.dumps(json.loads(error.body), ensure_ascii=False).replace('\\"', '"')
        raise AssertionError(f"{text} was answered with {rows}")
