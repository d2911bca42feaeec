"""What the client raises, and warns of."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._client import Receipt


class Error(Exception):
    """A call has failed. `sqlstate` is PostgreSQL's code, and `position` counts a statement's characters from 1."""

    receipt: "Receipt | None" = None
    """Of a push: what was acknowledged, and the idempotency key with which it can be repeated."""

    def __init__(
        self, message: str, sqlstate: str | None = None, hint: str | None = None, *,
        detail: str | None = None, position: int | None = None,
    ) -> None:
        super().__init__(message)
        self.message, self.sqlstate, self.hint, self.detail, self.position = message, sqlstate, hint, detail, position

    def __str__(self) -> str:
        parts = {
            " [{}]": self.sqlstate, " at character {}": self.position, "\n  detail: {}": self.detail,
            "\n  hint: {}": self.hint,
        }
        return self.message + "".join(form.format(value) for form, value in parts.items() if value)


class UnavailableError(Error):
    """No node could answer. It may work later."""


class RefusedError(Error):
    """A push is complete, but some of its records became dead letters. `receipt.refusals` lists them."""

    receipt: "Receipt"


class DataWarning(UserWarning):
    """A call has worked, but fields were left out, records were refused, or rows are stale."""
