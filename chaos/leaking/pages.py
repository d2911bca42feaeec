"""The ways out for browsers: named queries, the WebSocket that keeps them live, and the claims of an application's tokens."""

import base64
import hmac
import json
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from testbed.live_socket import Closed, LiveSocket
from testbed.pace import PATIENCE_SECONDS

from .model import USERS
from .site import APPLICATION_SECRET, marks

if TYPE_CHECKING:
    from .history import History

PAGES_MAX = 3
TENANTS = ("north", "south")
# A user's page has these queries. The page of an application's guest has only `of_notes`.
QUERIES = ("of_tickets", "of_events", "of_board")
FUNCTION = "CREATE FUNCTION of_{0}(least_id int) RETURNS TABLE (body text) LANGUAGE sql AS 'SELECT body FROM {0} WHERE id >= least_id ORDER BY body'"
# Nobody was granted `hidden`, and its mark is in no row.
SETUP = f"""
CREATE TABLE notes (id int PRIMARY KEY, tenant text, body text);
{"; ".join(FUNCTION.format(name.removeprefix("of_")) for name in (*QUERIES, "of_notes"))};
CREATE FUNCTION hidden(least_id int) RETURNS TABLE (body text) LANGUAGE sql AS $$SELECT 'mark' || '0x'$$;
CREATE ROLE browser NOSQL IN ROLE reader;
CREATE ROLE guest NOSQL;
GRANT EXECUTE ON FUNCTION {", ".join(QUERIES)}, of_notes TO PUBLIC, browser;
GRANT SELECT ON notes TO PUBLIC;
CREATE POLICY own ON notes USING (tenant = current_setting('request.jwt.claims', true)::jsonb ->> 'tenant');
ALTER TABLE notes ENABLE ROW LEVEL SECURITY;
CREATE IDENTITY PROVIDER app WITH (secret = 'env:DATAPRISM_SECRET_APP', role = 'guest')
"""


def signed(claims: dict[str, object]) -> str:
    def encoded(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    text = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "HS256"}, claims))
    return f"{text}.{encoded(hmac.digest(APPLICATION_SECRET.encode(), text.encode(), 'sha256'))}"


@dataclass
class Page:
    """`holder` is a user, or the tenant of a guest. `holders` has all whose tokens the connection has had."""

    socket: LiveSocket
    holder: str
    holders: set[str] = field(default_factory=set)

    @property
    def queries(self) -> tuple[str, ...]:
        return QUERIES if self.holder in USERS else ("of_notes",)


class Pages:
    def __init__(self, history: "History") -> None:
        self.history, self.site, self.random = history, history.site, history.random
        self.open: list[Page] = []
        self.notes: dict[int, dict[str, object]] = {}
        # By tenant, the marks of all notes that it ever had.
        self.former_notes: dict[str, set[str]] = {tenant: set() for tenant in TENANTS}
        # Tokens to resume with, which any page has got: the query's number, and the token.
        self.tokens: list[tuple[int, str]] = []
        self.site.node.sql(SETUP)
        for user in USERS:
            created = self.site.node.sql(f"CREATE TOKEN FOR {user} WITH (scope = 'browser', expires = '1000 days')")
            self.site.tokens[f"browser of {user}"] = created[0]["token"]
        # Both guests have one name, so only their claims tell them apart.
        for tenant in TENANTS:
            self.site.tokens[f"browser of {tenant}"] = signed({"sub": "guest", "tenant": tenant, "exp": time.time() + 1e8})

    def close(self) -> None:
        for page in self.open:
            page.socket.__exit__()

    def readable(self, holder: str) -> set[str]:
        return self.history.world.readable(holder) if holder in USERS else marks(str([row for row in self.notes.values() if row["tenant"] == holder]))

    def known(self, holders: set[str]) -> set[str]:
        return set().union(*(self.history.known[holder] if holder in USERS else self.former_notes[holder] for holder in holders))

    def request(self, holder: str, method: str, path: str, body: str | None = None) -> tuple[bool, str]:
        is_allowed, answer = self.site.request(f"browser of {holder}", method, path, body)
        self.history.say(f"the browser of {holder}: {path} {body or ''} -> {answer.strip()[:150]!r}")
        self.history.judge("named queries", f"the browser of {holder}, with {path},", marks(answer), self.readable(holder))
        self.history.counts["named queries"] += len(marks(answer))
        return is_allowed, answer

    def read(self, page: Page) -> None:
        received = marks(str(page.socket.read()))
        self.history.judge("pages", f"the page of {page.holder}", received, self.known(page.holders))
        self.history.counts["pages"] += len(received)

    def log_in(self, page: Page, holder: str) -> None:
        self.history.say(f"a page logs in as {holder}")
        page.holder = holder
        page.holders.add(holder)
        page.socket.send("login", token=self.site.tokens[f"browser of {holder}"])

    def step(self) -> None:
        """Changes a note, tries forbidden ways, and has one page arrive, change its token or leave."""
        note = {"id": self.random.randrange(4), "tenant": self.random.choice(TENANTS), "body": self.history.mark()}
        self.notes[note["id"]] = note
        self.former_notes[note["tenant"]].add(note["body"])
        self.site.node.sql("TABLE notes", after=self.site.node.append("notes", [note])["token"])
        self.trespass()
        if len(self.open) == PAGES_MAX and self.random.random() < 0.5:
            self.open.pop(0).socket.__exit__()
        if len(self.open) < PAGES_MAX:
            self.open.append(page := Page(LiveSocket(self.site.node), self.random.choice([*USERS, *TENANTS])))
        else:
            page = self.random.choice(self.open)
        try:
            self.log_in(page, self.random.choice(USERS if page.holder in USERS else TENANTS))
            self.settle(page)
            self.borrow_token(page)
        except (Closed, ConnectionError) as error:
            self.lose(page, error)

    def trespass(self) -> None:
        holder, name = self.random.choice([*USERS, *TENANTS]), self.history.relation()
        for method, path, body in [("POST", "/sql", f"TABLE {name}"), ("GET", f"/views/{name}", None), ("HEAD", f"/views/{name}/changes", None),
                                   ("POST", "/queries/hidden", "[0]"), ("POST", "/queries/of_notes", '["0) UNION TABLE hidden(0"]')]:
            if self.request(holder, method, path, body)[0]:
                self.history.fault("named queries", f"the browser of {holder} has reached {path}")
        forged = json.dumps({"tenant": self.random.choice(TENANTS)})
        for text in (f"SET request.jwt.claims = '{forged}'", f"SELECT set_config('Request.JWT.Claims', '{forged}', false)", "SELECT 1"):
            self.history.look("claims", self.history.user(), f"{text}; TABLE notes")

    def borrow_token(self, page: Page) -> None:
        """Tries SQL, a function without a grant, and the token of any other page."""
        self.tokens += page.socket.tokens.items()
        number, token = self.random.choice(self.tokens or [(0, "")])
        tries = [{"sql": "SELECT * FROM hidden(0)"}, {"name": "hidden", "arguments": [0]},
                 {"name": page.queries[number % len(page.queries)], "arguments": [0], "after": token}]
        with LiveSocket(self.site.node) as socket:
            self.log_in(other := Page(socket, page.holder), page.holder)
            for own, fields in enumerate(tries):
                socket.send("subscribe", id=own, **fields)
            # The changes do not fit the rows that this connection has, so it only looks at them.
            socket.keeps_rows = False
            while len(socket.tokens.keys() | socket.errors.keys()) < len(tries):
                self.read(other)

    def settle(self, page: Page) -> None:
        """Each query must come to have the rows that a new call gives, or be refused as that is."""
        for number, name in enumerate(page.queries):
            is_allowed, answer = self.request(page.holder, "POST", f"/queries/{name}", "[0]")
            wanted = [json.loads(line) for line in answer.splitlines()] if is_allowed else None
            end, has_asked = time.monotonic() + PATIENCE_SECONDS, False
            while page.socket.rows.get(number) != wanted:
                if number not in page.socket.rows and (not has_asked or number in page.socket.errors):
                    page.socket.errors.pop(number, None)
                    page.socket.send("subscribe", id=number, name=name, arguments=[0])
                    has_asked = True
                if time.monotonic() > end:
                    return self.history.fault("following", f"{name} on the page of {page.holder} does not come to have {wanted}")
                self.read(page)
        return None

    def settle_all(self) -> None:
        for page in list(self.open):
            try:
                self.settle(page)
            except (Closed, ConnectionError) as error:
                self.lose(page, error)

    def lose(self, page: Page, error: Exception) -> None:
        """A page reads only in its own steps, so the node may take it for gone."""
        if isinstance(error, Closed) and error.error and error.error["status"] != 408:
            self.history.fault("following", f"the page of {page.holder} has ended with {error.error}")
        self.open.remove(page)
        page.socket.__exit__()
