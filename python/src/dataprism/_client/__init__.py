"""Pushes use HTTP, which has idempotency keys. SQL and subscriptions use PostgreSQL's protocol, which has types."""

from .client import Client, Outcome, connect
from .pushes import Receipt, Refusal
from .subscriptions import Change, Subscription, Update

__all__ = ["Change", "Client", "Outcome", "Receipt", "Refusal", "Subscription", "Update", "connect"]
