"""Dataprism's client (`connect`) and the decorators of plug-ins (`function` and others)."""

from importlib import import_module
from typing import TYPE_CHECKING

from .errors import DataWarning, Error, RefusedError, UnavailableError
from .functions import Context, Json, aggregate, function, processor, recorded, table_function

if TYPE_CHECKING:
    from ._client import Change, Client, Outcome, Receipt, Refusal, Subscription, Update, connect
else:
    # Each process of a plug-in imports this package, so the client is loaded only when it is used.
    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module("._client", __name__), name)

    def __dir__() -> list[str]:
        return list({*globals(), *__all__})


__all__ = [
    "Change", "Client", "Context", "DataWarning", "Error", "Json", "Outcome", "Receipt", "Refusal", "RefusedError",
    "Subscription", "UnavailableError", "Update", "aggregate", "connect", "function", "processor", "recorded",
    "table_function",
]
