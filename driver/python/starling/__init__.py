"""A client for the Starling database that merges siblings and retries safely.

    db = starling.connect("127.0.0.1")
    carts = db.table("shop.baskets")
    carts.change("alice", lambda cart: cart.items.add("tea"))
"""

from ._changes import Page
from ._database import Database, connect, wrap
from ._errors import (
    Conflict,
    Error,
    InvalidContext,
    LeaseLost,
    LockHeld,
    NotApplied,
    OutcomeUnknown,
    PositionLost,
)
from ._lock import Lease
from ._table import Table
from ._values import CausalSet, Row, Rule, newest, union

__all__ = [
    "CausalSet",
    "Conflict",
    "Database",
    "Error",
    "InvalidContext",
    "Lease",
    "LeaseLost",
    "LockHeld",
    "NotApplied",
    "OutcomeUnknown",
    "Page",
    "PositionLost",
    "Row",
    "Rule",
    "Table",
    "connect",
    "newest",
    "union",
    "wrap",
]
