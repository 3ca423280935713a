"""What a client remembers about the rows that it has used most recently."""

import os
import threading
from collections import OrderedDict
from collections.abc import Hashable
from contextlib import suppress

ROWS_MAX = 10_000


class RowHistory:
    """The last context of a row, or the last timestamp that was written to it."""

    def __init__(self) -> None:
        self.context: bytes | None = None
        self.timestamp = 0
        self._locks: dict[int, threading.RLock] = {}

    def lock(self) -> "threading.RLock":
        """Returns this process's lock. One that was held during a fork is never released."""
        return self._locks.setdefault(os.getpid(), threading.RLock())


class History:
    """Evicts the least recently used row beyond `ROWS_MAX`. Threads can share it."""

    def __init__(self) -> None:
        self._rows: OrderedDict[Hashable, RowHistory] = OrderedDict()

    def of(self, row_id: Hashable) -> RowHistory:
        row = self._rows.setdefault(row_id, RowHistory())
        with suppress(KeyError):  # Another thread has evicted it.
            self._rows.move_to_end(row_id)
        if len(self._rows) > ROWS_MAX:
            self._rows.popitem(last=False)
        return row

    def is_empty(self) -> bool:
        return not self._rows

    def __contains__(self, row_id: Hashable) -> bool:
        return row_id in self._rows
