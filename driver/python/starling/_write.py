"""Writes one row after a read of it.

Invariants: a write replaces only what its context covers. After an unknown outcome, the write is
repeated, and never the edit.
"""

import math
from typing import Any

from ._edit import Assignments, Edit
from ._errors import Error, NotApplied, OutcomeUnknown
from ._history import RowHistory
from ._reader import Reader, StoredRow
from ._requests import QUORUM_LEVELS, Attempts, Request, is_unavailable, log
from ._schema import quote, quoted, where
from ._values import stored

# How often a write with a context is repeated. Each repetition may add an equal version.
REPEATS_MAX = 3
# A context times out while the nodes with its history are unreachable. A null context needs none.
NULL_CONTEXT_AFTER = 2


class Write:
    """One write of a row. `history` receives the row's new context."""

    def __init__(
        self,
        reader: Reader,
        key: dict[str, Any],
        seen: StoredRow,
        history: RowHistory | None,
        ttl: int | None = None,
    ) -> None:
        self._reader = reader
        self._client = reader.client.through(seen.coordinator)
        self._schema = seen.schema
        self._key = key
        self._seen = seen
        self._history = history
        self._is_lww = seen.schema.mode == "lww"
        self._using = "USING TIMESTAMP ?" if self._is_lww else "USING CONTEXT ?"
        self._options: list[Any] = [self._timestamp() if self._is_lww else seen.context]
        if ttl is not None:
            self._using += " AND TTL ?"
            self._options.append(ttl)

    def insert(self, edit: Edit, columns: list[str]) -> None:
        cells = {column: stored(edit.row[column]) for column in columns}
        if self._send(self._insertion(cells, self._using, self._options)):
            self._confirm(edit, edit.assignments(set(columns)))

    def update(self, edit: Edit, changes: Assignments, renews_marker: bool = False) -> None:
        """`renews_marker` also rewrites the marker by which an inserted row exists."""
        clause, cells = changes.clause(self._schema.types)
        cql = f"UPDATE {self._schema.name} {self._using} {clause} {where(self._key)}"
        values = [*self._options, *cells, *self._key.values()]
        if renews_marker and self._history:  # A batch cannot return a context.
            self.insert(edit, [])
        elif renews_marker:
            marker = self._insertion({}, self._using, self._options)
            cql = f"BEGIN UNLOGGED BATCH {cql}; {marker.cql}; APPLY BATCH"
            values += marker.values
        only_adds = self._schema.mode == "merge" and not changes.removes and not self._history
        is_checkable = self._send(Request(cql, values), not changes.appends, only_adds)
        creates_row = renews_marker and not self._seen.versions
        if is_checkable and (creates_row or edit.missing_from(edit.old)):
            self._confirm(edit, changes)

    def delete(self) -> None:
        table = self._schema.name
        key = [*self._key.values()]
        cql = f"DELETE FROM {table} {self._using} {where(self._key)}"
        # Counters ignore the context, so a repetition would remove later increments.
        is_repeatable = "counter" not in self._schema.types.values()
        is_checkable = self._send(Request(cql, [*self._options, *key]), is_repeatable)
        # No read shows the timestamp of the marker by which an inserted row exists.
        now = self._read_back() if is_checkable and self._seen.versions else None
        if now and now.versions and not now.write_times:
            self._override(Request(f"DELETE FROM {table} {where(self._key)} IF EXISTS", key))

    def _insertion(self, cells: dict[str, Any], clauses: str, options: list[Any]) -> Request:
        cells = self._key | cells
        markers = ", ".join("?" * len(cells))
        cql = f"INSERT INTO {self._schema.name} ({quoted(cells)}) VALUES ({markers}) {clauses}"
        return Request(cql, [*cells.values(), *options])

    def _timestamp(self) -> int:
        """Returns a timestamp above those that were read, even if their clock was ahead."""
        now: int = self._client.session.cluster.timestamp_generator()
        latest = max(self._seen.write_times.values(), default=0)
        ahead = self._client.written_ahead
        row_id = self._schema.row_id(self._key)
        if latest < now and row_id not in ahead:
            return now
        # No read will show the timestamp of what this write deletes.
        row = ahead.of(row_id)
        row.timestamp = max(now, latest + 1, row.timestamp + 1)
        return row.timestamp

    def _send(self, request: Request, is_repeatable: bool = True, only_adds: bool = False) -> bool:
        """Returns whether the write could lose to a timestamp, and a read would now show that."""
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
        return self._is_lww and not attempts.unknown and self._client.consistency in QUORUM_LEVELS

    def _confirm(self, edit: Edit, changes: Assignments) -> None:
        """Writes new cells again if a tombstone hides them. No read shows its timestamp."""
        attempts = Attempts(self._client.retry_for)
        while (repair := self._repair(edit, changes)) and not self._override(repair):
            attempts.failed(OutcomeUnknown("concurrent writes keep hiding it"), is_transient=True)

    def _repair(self, edit: Edit, changes: Assignments) -> Request | None:
        now = self._read_back()
        if now is None or now.schema != self._schema:
            return None
        [row] = self._reader.versions_or_empty(now, self._key)
        ttl = self._options[1:]
        using = "USING TTL ?" * len(ttl)
        if columns := edit.missing_from(row):
            clause, cells = changes.clause(columns)
            unchanged = " AND ".join(f"{quote(column)} = ?" for column in columns)
            cql = f"UPDATE {self._schema.name} {using} {clause} {where(self._key)}"
            values = [*ttl, *cells, *self._key.values()]
            values += [stored(row[column]) for column in columns]
            return Request(f"{cql} IF {unchanged}", values)
        if not (now.versions or self._seen.versions or self._schema.is_static):
            return self._insertion({}, f"IF NOT EXISTS {using}", ttl)
        return None

    def _override(self, conditional: Request) -> bool:
        """Sends a conditional write, which gets a timestamp above all others in its row."""
        lost = f"a write to {self._schema.name} lost to a concurrent one or a clock that is ahead"
        self._client.warn([f"{lost}, and is repeated"])
        try:
            return bool(self._client.run(conditional).rows[0][0])
        except NotApplied as error:
            raise OutcomeUnknown(f"{lost}: {error}") from error.__cause__

    def _read_back(self) -> StoredRow | None:
        try:
            return self._reader.read(self._key, waits_for_nodes=False)
        except NotApplied as error:  # The write itself was applied.
            log.warning("cannot confirm a write to %s: %s", self._schema.name, error)
            return None
