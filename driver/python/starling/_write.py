"""Writes one row after a read of it.

Invariants: a write replaces only what its context covers. After an unknown outcome, the write is
repeated, and never the edit.
"""

import math
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from cassandra.query import UNSET_VALUE

from ._edit import Assignments, Edit
from ._errors import Error, NotApplied
from ._history import RowHistory
from ._reader import Reader, StoredRow
from ._requests import Attempts, Request, is_unavailable
from ._schema import quoted, where
from ._values import stored

# How often a write with a context is repeated. Each repetition may add an equal version.
REPEATS_MAX = 3
# A context times out while the nodes with its history are unreachable. A null context needs none.
NULL_CONTEXT_AFTER = 2


class Lifetime(NamedTuple):
    """When written values expire, as an attribute of `USING` and its value."""

    attribute: str
    value: int

    @classmethod
    def of_ttl(cls, seconds: int) -> "Lifetime":
        return cls("TTL ?", seconds)

    @classmethod
    def until(cls, expiry_ms: float) -> "Lifetime":
        return cls.of_ttl(0) if expiry_ms == math.inf else cls("EXPIRY ?", int(expiry_ms))


class Write:
    """One write of a row. `history` receives the row's new context.

    Without a `lifetime`, its values get the table's default. With `planned`, its statements are
    added to that list for a batch with conditions, and are not sent.
    """

    def __init__(
        self,
        reader: Reader,
        key: dict[str, Any],
        seen: StoredRow,
        history: RowHistory | None,
        lifetime: Lifetime | None = None,
        planned: list[Request] | None = None,
    ) -> None:
        self._client = reader.client.through(seen.coordinator)
        self._schema = seen.schema
        self._key = key
        self._seen = seen
        self._history = history
        self._first: list[Request] = []
        self._is_lww = seen.schema.mode == "lww"
        self._planned = planned
        using: dict[str, Any] = {}
        if planned is None and self._is_lww:
            using["TIMESTAMP ?"] = self._timestamp()
        elif planned is None:
            using["CONTEXT ?"] = seen.context
        if lifetime:
            using[lifetime.attribute] = lifetime.value
        self._using = "USING " + " AND ".join(using) if using else ""
        self._options = [*using.values()]

    def begin_with(self, other: "Write", changes: Assignments) -> None:
        """Adds an update of a siblings table with the TTL of `other`. Both make one version."""
        if not self._history:
            self._first = [other._updating(changes)]
            return
        # A batch cannot return a context. The returned one covers concurrent versions too.
        if len(other._send([other._updating(changes)])) > 1:
            raise NotApplied(f"a concurrent write to {self._schema.name} came first: call again")
        self._options[0] = self._history.context

    def insert(self, edit: Edit, columns: Iterable[str], kept: Iterable[str] = ()) -> None:
        """In a siblings table, this clears all columns that are neither written nor `kept`."""
        cells = {column: stored(edit.row[column]) for column in columns}
        self._send([self._insertion(dict.fromkeys(kept, UNSET_VALUE) | cells)])

    def update(
        self,
        edit: Edit,
        changes: Assignments,
        writes_marker: bool = False,
        beside: Sequence[Request] = (),
    ) -> None:
        """Sends the changes in one batch with `beside`. A marker keeps a row without values."""
        requests = [self._updating(changes)] if changes.terms else []
        if writes_marker and self._history:  # A batch cannot return a context.
            self.insert(edit, [])
        elif writes_marker:
            requests.append(self._insertion({}))
        only_adds = self._schema.mode == "merge" and not changes.removes and not self._history
        if requests or beside:
            self._send([*requests, *beside], not changes.appends, only_adds)

    def delete(self) -> None:
        cql = f"DELETE FROM {self._schema.name} {self._using} {where(self._key)}"
        # Counters ignore the context, so a repetition would remove later increments.
        is_repeatable = "counter" not in self._schema.types.values()
        self._send([Request(cql, [*self._options, *self._key.values()])], is_repeatable)

    def _updating(self, changes: Assignments) -> Request:
        clause, cells = changes.clause()
        cql = f"UPDATE {self._schema.name} {self._using} {clause} {where(self._key)}"
        return Request(cql, [*self._options, *cells, *self._key.values()])

    def _insertion(self, cells: dict[str, Any]) -> Request:
        cells = self._key | cells
        markers = ", ".join("?" * len(cells))
        cql = f"INSERT INTO {self._schema.name} ({quoted(cells)}) VALUES ({markers}) {self._using}"
        return Request(cql, [*cells.values(), *self._options])

    def _timestamp(self) -> int:
        """Returns a timestamp above those that were read, even if their clock was ahead.

        It leaves room for a renewal, which writes each cell at its own timestamp plus one.
        """
        now: int = self._client.session.cluster.timestamp_generator()
        latest = self._seen.latest_write_time + 1
        ahead = self._client.written_ahead
        row_id = self._schema.row_id(self._key)
        if latest < now and row_id not in ahead:
            return now
        # No read will show the timestamp of what this write deletes.
        row = ahead.of(row_id)
        row.timestamp = max(now, latest + 1, row.timestamp + 1)
        return row.timestamp

    def _send(
        self, requests: list[Request], is_repeatable: bool = True, only_adds: bool = False
    ) -> list[tuple[Any, ...]]:
        if self._planned is not None:
            self._planned += [*self._first, *requests]
            return []
        request = batch([*self._first, *requests])
        # In a merge table, a repetition hides the writes made in between. A table with a sloppy
        # quorum has chosen availability.
        is_strict_merge = self._schema.mode == "merge" and not self._schema.has_sloppy_quorum
        repeats = math.inf if self._is_lww else 0 if is_strict_merge else REPEATS_MAX
        attempts = Attempts(self._client.retry_for, repeats if is_repeatable else 0)
        if self._history:
            request.cql += " RETURNING context()"
        while True:
            if only_adds and attempts.unknown >= NULL_CONTEXT_AFTER:
                request.values = [None, *request.values[1:]]
            try:
                result = self._client.send(request)
                break
            except Error as error:
                if is_strict_merge and is_unavailable(error):
                    error.args = (f"{error}; the table lacks sloppy_quorum = true",)
                attempts.failed(error)
        if self._history:
            self._history.context = result.rows[0][0]
        return result.rows


def batch(requests: list[Request]) -> Request:
    """Joins statements. They are atomic if they write one CQL partition, or have a condition."""
    if len(requests) == 1:
        return requests[0]
    statements = "; ".join(request.cql for request in requests)
    values = [value for request in requests for value in request.values]
    return Request(f"BEGIN UNLOGGED BATCH {statements}; APPLY BATCH", values)
