"""A subscriber with several queries on one WebSocket."""

import threading
from collections.abc import Iterator

from testbed.live_socket import LiveSocket
from testbed.pace import PATIENCE_SECONDS

from .clients import Client, End, Message, Subscription, Update, exact
from .subjects import Subject


class ExactSocket(LiveSocket):
    """Its rows are tuples."""

    def read_bytes(self, count: int) -> bytes:
        return exact(super().read_bytes(count).decode("latin-1")).encode("latin-1")

    def apply(self, message: dict) -> None:
        for update in message.get("updates", []):
            update["rows"] = [tuple(row.values()) for row in update.get("rows", [])]
        super().apply(message)


class Page(Client):
    keeps_order = True
    way = "a WebSocket"

    def __init__(self, user: str, subjects: list[Subject]) -> None:
        super().__init__(user, subjects, accepts_reset=True)
        self.live: ExactSocket | None = None
        self.ready = threading.Semaphore(0)

    def log_in(self) -> None:
        if not self.socket:
            self.live = ExactSocket(self.node)
            self.socket = self.live.socket
            self.socket.settimeout(None)
            self.listen(self.messages(self.live))
        self.live.send("login", token=self.secret)
        if not self.ready.acquire(timeout=PATIENCE_SECONDS / 4):
            self.news.put(TimeoutError("the node has not accepted the login"))

    def renew(self, user: str, secret: str) -> None:
        self.user, self.secret, self.users = user, secret, self.users | {user}
        self.log_in()

    def request(self, number: int, subscription: Subscription) -> None:
        subject = subscription.subject
        fields: dict[str, object] = {"name": subject.name} if subject.name else {"sql": subject.query}
        fields["arguments"] = dict(zip(("wanted", "least_id"), subject.arguments)) if subject.name and number % 2 else subject.arguments
        self.live.rows[number] = subscription.rows
        self.live.send("subscribe", id=number, **fields, **({"after": subscription.token} if subscription.token else {}))

    def unsubscribe(self, subscription: Subscription) -> None:
        for number in [number for number, other in self.open.items() if other is subscription]:
            del self.open[number]
            self.live.send("unsubscribe", id=number)

    def messages(self, live: ExactSocket) -> Iterator[Message]:
        with live.stream:
            while True:
                message = live.read()
                if message["type"] == "ready":
                    self.ready.release()
                errors = [message] if message["type"] == "error" else message.get("errors", [])
                parts: Message = {
                    update["id"]: Update(live.rows[update["id"]], update["token"], update["rows"], bool(update["rows"] or update.get("removed")),
                                         update.get("reset", False)) for update in message.get("updates", [])}
                if parts := parts | {error["id"]: End(error["code"], error["message"]) for error in errors if "id" in error}:
                    yield parts
