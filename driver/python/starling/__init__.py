"""A client for the Starling database that merges siblings and retries safely.

    db = starling.connect("127.0.0.1")
    carts = db.table("shop.baskets", Basket)  # A dataclass or a pydantic model.
    carts.change("alice", lambda cart: cart.items.add("tea"))

`starling.aio` has the same with coroutines.
"""

from . import aio
from ._changes import Page
from ._classes import Column
from ._database import Database, connect, wrap
from ._errors import (
    AlreadyApplied,
    Conflict,
    Error,
    InvalidContext,
    InvalidRow,
    InvalidStatement,
    LeaseLost,
    LockHeld,
    NotApplied,
    OutcomeUnknown,
    PermissionDenied,
    PositionLost,
    Refused,
    Unavailable,
)
from ._lock import Lease
from ._table import Table, TypedTable
from ._transaction import Transaction
from ._values import CausalSet, Reading, Row, Rule, newest, union

__all__ = [
    "AlreadyApplied",
    "CausalSet",
    "Column",
    "Conflict",
    "Database",
    "Error",
    "InvalidContext",
    "InvalidRow",
    "InvalidStatement",
    "Lease",
    "LeaseLost",
    "LockHeld",
    "NotApplied",
    "OutcomeUnknown",
    "Page",
    "PermissionDenied",
    "PositionLost",
    "Reading",
    "Refused",
    "Row",
    "Rule",
    "Table",
    "Transaction",
    "TypedTable",
    "Unavailable",
    "aio",
    "connect",
    "newest",
    "union",
    "wrap",
]
