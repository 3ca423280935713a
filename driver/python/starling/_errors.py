"""The exceptions. That of a failed request has cassandra-driver's as its `__cause__`."""

from collections.abc import Sequence
from typing import Any

from ._values import Row


class Error(Exception):
    """The base class of this package's exceptions."""


class NotApplied(Error):
    """The call failed and wrote nothing, so it is safe to repeat."""


class InvalidStatement(NotApplied):
    """The statement is malformed, or does not fit the schema or the row. A repetition fails too."""


class PermissionDenied(NotApplied):
    """The login has failed, or its role lacks a permission."""


class Unavailable(NotApplied):
    """Too few nodes have responded. A later repetition may succeed."""


class InvalidContext(NotApplied, ValueError):
    """The context has expired, is damaged, or belongs to another row. Read the row again."""


class Refused(NotApplied):
    """The operation with this `once` id was given up, and never applies. Use a new id."""


class AlreadyApplied(Error):
    """The operation with this `once` id has been applied, and its result is not available."""


class OutcomeUnknown(Error):
    """The write may have been applied. Repeating the call may apply it twice."""


class Conflict(Error):
    """The `versions` of a row differ in `columns` that have no rule, or from a `put` without a
    context. Nothing was written."""

    def __init__(
        self, message: str, columns: Sequence[str] = (), versions: Sequence[Row | Any] = ()
    ) -> None:
        super().__init__(message)
        self.columns = columns
        self.versions = versions


class InvalidRow(Error):
    """The row with this `key` does not fit the table's class. Nothing was written."""

    def __init__(self, message: str, key: tuple[Any, ...] = ()):
        super().__init__(message)
        self.key = key


class LockHeld(Error):
    """Another client still held the lock when the wait ended."""


class LeaseLost(Error):
    """The lease ended before its `with` block, so another client may have held the lock."""


class PositionLost(Error):
    """The change stream cannot continue from this position. Read the table again."""
