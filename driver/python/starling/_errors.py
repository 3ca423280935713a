"""The exceptions. That of a failed request has cassandra-driver's as its `__cause__`."""

from collections.abc import Sequence

from ._values import Row


class Error(Exception):
    """The base class of this package's exceptions."""


class NotApplied(Error):
    """The call failed and wrote nothing, so it is safe to repeat."""


class InvalidContext(NotApplied, ValueError):
    """The context has expired, is damaged, or belongs to another row. Read the row again."""


class OutcomeUnknown(Error):
    """The write may have been applied. Repeating the call may apply it twice."""


class Conflict(Error):
    """The `versions` of a row differ in `columns` that have no rule. Nothing was written."""

    def __init__(self, message: str, columns: Sequence[str] = (), versions: Sequence[Row] = ()):
        super().__init__(message)
        self.columns = columns
        self.versions = versions


class LockHeld(Error):
    """Another client still held the lock when the wait ended."""


class LeaseLost(Error):
    """The lease ended before its `with` block, so another client may have held the lock."""


class PositionLost(Error):
    """The change stream cannot continue from this position. Read the table again."""
