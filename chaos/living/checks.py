"""Judges what subscribers get."""

import queue
import time
from collections import Counter

from testbed.pace import PATIENCE_SECONDS

from .clients import Client, End, Message, Row, Subscription, Update
from .schema import LOGINS
from .site import DENIED, Site

HEARTBEAT_SECONDS = 10
# Well within what a node remembers: of its own tokens, and of those of other nodes.
OWN_TOKEN_SECONDS, OTHER_TOKEN_SECONDS = 20, 5
FORGOTTEN = "72000"


class Fault(Exception):
    pass


def has(client: Client, subscription: Subscription, rows: list[Row] | None) -> bool:
    if rows is None or not subscription.has_begun:
        return False
    return subscription.rows == rows if client.keeps_order and subscription.subject.is_ordered else Counter(subscription.rows) == Counter(rows)


def state(client: Client) -> str:
    return "".join(f"\n  {each.subject}\n    has    {each.rows if each.has_begun else 'no answer'}\n    before {each.before}\n    fresh  {each.wanted}"
                   for each in client.open.values() if not has(client, each, each.wanted) or not has(client, each, each.before))


class Checks:
    def __init__(self, site: Site) -> None:
        self.site = site
        self.counts: Counter[str] = Counter()
        # A resume after an earlier token may be a reset, because rights, definitions or nodes have changed since.
        self.calm_since = 0.0
        self.is_disturbed = False

    def run(self, clients: list[Client], is_one_change: bool) -> None:
        """Waits until all subscribers have the rows of a fresh query."""
        if not is_one_change:
            # A message with the wanted rows need not be the last one.
            time.sleep(0.1)
        for client in clients:
            for each in client.open.values():
                rows = self.site.fresh(client.user, each.subject)
                each.before, each.wanted = each.wanted if each.has_begun else rows, rows
                self.counts["comparisons"] += 1
                self.counts["comparisons with rows"] += bool(rows)
            has_changed = any(not has(client, each, each.wanted) for each in client.open.values() if each.has_begun)
            client.is_settled &= is_one_change
            self.catch_up(client)
            client.is_settled |= is_one_change and has_changed
        if self.is_disturbed:
            self.calm_since, self.is_disturbed = time.monotonic(), False

    def catch_up(self, client: Client) -> None:
        end = time.monotonic() + PATIENCE_SECONDS / 4
        while not (is_right := all(has(client, each, each.wanted) for each in client.open.values())) or not client.news.empty():
            try:
                message = client.news.get(block=not is_right, timeout=max(end - time.monotonic(), 0))
            except queue.Empty:
                raise Fault(f"{client} does not get the rows of a fresh query:{state(client)}") from None
            if isinstance(message, Exception):
                raise Fault(f"the connection of {client} has failed with {message!r}:{state(client)}")
            self.take(client, message)

    def take(self, client: Client, message: Message) -> None:
        for number, part in message.items():
            if number in client.open and isinstance(part, End):
                self.take_end(client, client.open.pop(number), part)
            elif number in client.open:
                self.take_update(client, client.open[number], part)
        self.counts["messages with several queries"] += len(message) > 1
        self.judge_epoch(client, [each for each in client.open.values() if each.has_begun])

    def judge_epoch(self, client: Client, together: list[Subscription]) -> None:
        """Twins tell also within a burst, when nobody knows the rows of each epoch."""
        by_subject = {each.subject: each for each in together}
        for each in together:
            if (twin := by_subject.get(each.subject.twin())) and Counter(twin.rows) != Counter(each.rows):
                raise Fault(f"{client} has {each.rows} for {each.subject}, and {twin.rows} for a query with the same rows")
        is_before = all(has(client, each, each.before) for each in together)
        # A subscription that is denied now may end in a later message.
        is_after = all(has(client, each, each.before if each.wanted is None else each.wanted) for each in together)
        if client.is_settled and not is_before and not is_after:
            raise Fault(f"{client} has rows that are neither all from before this step, nor all from after it:{state(client)}")
        if client.is_settled and not is_before:
            # There is no way back.
            for each in together:
                each.before = each.rows

    def take_end(self, client: Client, subscription: Subscription, end: End) -> None:
        if end.code == DENIED and subscription.wanted is None:
            self.counts["denials"] += 1
        elif end.code == FORGOTTEN and subscription.token and not subscription.has_begun and not client.accepts_reset:
            self.judge_resume(client, subscription, end)
            subscription.last = None
            client.subscribe(subscription)
        else:
            raise Fault(f"the subscription of {client} to {subscription.subject} has ended with {end.code}: {end.message}")

    def take_update(self, client: Client, subscription: Subscription, update: Update) -> None:
        if update.is_reset and not client.accepts_reset:
            raise Fault(f"{client} has got a reset of {subscription.subject}, which it has not asked for")
        if subscription.token and not subscription.has_begun:
            self.judge_resume(client, subscription, update)
        subscription.last, subscription.node, subscription.users, subscription.has_begun = update, client.node, client.users, True
        subscription.empty_count += not update.has_changes
        self.counts["events"] += 1
        if subscription.empty_count > 2 + (time.monotonic() - subscription.began) / HEARTBEAT_SECONDS:
            raise Fault(f"{client} has got {subscription.empty_count} empty events of {subscription.subject}")

    def judge_resume(self, client: Client, subscription: Subscription, answer: Update | End) -> None:
        if LOGINS[client.user] not in {LOGINS[user] for user in subscription.users}:
            self.counts["resumes after another user's token"] += 1
            # An administrator may read the past. A client that is not settled may get rows from within a burst.
            if isinstance(answer, Update) and client.user != "admin" and client.is_settled and (hidden := set(answer.shown) - set(subscription.wanted or [])):
                raise Fault(f"{client} was shown {hidden} of {subscription.subject}, after a token of {sorted(subscription.users)}")
        elif isinstance(answer, Update) and not answer.is_reset:
            self.counts["resumes with a difference" if answer.has_changes else "resumes without changes"] += 1
        else:
            self.counts["resumes with a reset" if isinstance(answer, Update) else "resumes that begin again"] += 1
            age = answer.came - subscription.last.came
            is_own = subscription.node is client.node
            is_calm = not self.is_disturbed and subscription.last.came > self.calm_since and subscription.users == client.users == {client.user}
            if is_calm and age < (OWN_TOKEN_SECONDS if is_own else OTHER_TOKEN_SECONDS):
                raise Fault(f"{client} gets no difference for {subscription.subject} after a token of {'this' if is_own else 'another'} node that is {age:.1f} s old, "
                            f"although no right or definition has changed:\n    had   {subscription.rows}\n    fresh {subscription.wanted}")
