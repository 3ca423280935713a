"""Writes the values of an expiring row again, with a later expiry.

Invariant: a renewal replaces no value that it has not read. A siblings table needs only the
context of its read for that, so this module serves the other two modes.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from ._edit import Assignments, Edit
from ._errors import Error, NotApplied, OutcomeUnknown, Unavailable
from ._history import RowHistory
from ._order import sort_key
from ._reader import Purpose, Reader, StoredRow
from ._requests import Attempts, Request
from ._schema import quote, quoted, where
from ._serialized import fields, same
from ._values import Row, stored
from ._write import Lifetime, Write, batch


def renewing_cells(
    key: dict[str, Any], seen: StoredRow, changes: Assignments, lifetime: Lifetime
) -> list[Request]:
    """Returns the statements that renew a row of a last-write-wins table, if it has values.

    Each cell gets its own timestamp plus one, so that every later write or delete wins.
    """
    schema = seen.schema
    replaced = {column for column, operation, _ in changes.terms if operation == " = ?"}
    using = f"USING TIMESTAMP ? AND {lifetime.attribute}"
    requests = []
    for column, value in zip(schema.types, seen.siblings[0], strict=False):
        if column in seen.write_times and column not in replaced:
            for operation, part, write_time in _cells(seen, column, value):
                cql = f"UPDATE {schema.name} {using} SET {quote(column)}{operation} {where(key)}"
                requests.append(Request(cql, [write_time + 1, lifetime.value, part, *key.values()]))
    if seen.write_times and not schema.is_static:
        times = [seen.latest_write_time + 1, lifetime.value]
        requests.append(Request(f"{_marker(seen)} {using}", [*key.values(), *times]))
    return requests


@dataclass
class ConditionalRenewal:
    """Renews a row of a merge table and edits it, in one batch that tests all of its values.

    A plain write is not ordered with conditions, so other clients' renewals would undo the edit.
    """

    reader: Reader
    key: dict[str, Any]
    history: RowHistory | None
    edit: Edit
    changes: Assignments
    expiry_ms: float

    def run(self, first: StoredRow, has_earlier_context: bool) -> None:
        """Reads again until a batch is applied. `first` is the read that the edit has seen."""
        schema = first.schema
        if "counter" in schema.types.values():
            raise ValueError(
                f"ttl cannot renew a row of {schema.name}, which has a counter: put() the row"
            )
        # A condition sees every write at QUORUM, so a lower level could keep reading old values.
        if self.reader.client.consistency.endswith("ONE"):
            self.reader = self.reader.at("QUORUM")
        if not (has_earlier_context and self.changes.terms):
            return self._renew(first, first)
        # A conditional write has no context, so it would replace what that read has not returned.
        self._write_plainly(first, max(first.expiries_ms), self.changes)
        self.changes = Assignments()
        try:
            self._renew(first, None)
        except Error as error:
            message = f"the edit is written, but the row may not be renewed: {error}"
            raise OutcomeUnknown(message) from error

    def _renew(self, first: StoredRow, seen: StoredRow | None) -> None:
        client = self.reader.client
        name = first.schema.name
        # As in any merge table, a repeated edit would hide the writes made in between.
        attempts = Attempts(client.retry_for, 0 if self.changes.terms else math.inf)
        while True:
            try:
                seen = seen or self._read()
                if not seen.versions or self._try(first, seen):
                    break
            except Error as error:
                attempts.failed(error)
            else:
                busy = Unavailable(f"other clients keep changing a row of {name}")
                attempts.failed(busy, is_transient=True)
            seen = None
        if not seen.versions:
            [(now_ms,)] = client.rows(Request("SELECT to_unix_timestamp(now()) FROM system.local"))
            if now_ms >= max(first.expiries_ms):
                raise NotApplied(f"a row of {name} has expired before its renewal")
            if self.changes.terms:  # A delete keeps concurrent edits, but not the rest of the row.
                self._write_plainly(first, self.expiry_ms, self.changes)
        elif self.history:  # A batch cannot return a context.
            try:
                self._read()
            except Error as error:
                message = f"the row is written, but the causal handle may not read it: {error}"
                raise OutcomeUnknown(message) from error

    def _read(self) -> StoredRow:
        since = self.history.context if self.history else None
        seen = self.reader.read(self.key, since=since, purpose=Purpose.RENEWAL)
        if seen.is_sloppy and not seen.versions:
            raise Unavailable(f"too few replicas of {seen.schema.name} have responded")
        if self.history:
            self.history.context = seen.context
        return seen

    def _try(self, first: StoredRow, seen: StoredRow) -> bool:
        """Returns whether the row still had these values, and is written."""
        schema = seen.schema
        key = self.key
        expiry_ms = max(self.expiry_ms, *seen.expiries_ms)
        row = self.reader.resolve(seen.versions)
        shown = dict(zip(schema.types, seen.siblings[0], strict=False))
        # The write replaces hidden values too, so it has what the rules make of them.
        merged = {c: stored(row[c]) for c in schema.differing(row, seen.versions[:1])}
        changes = self._rebased(self.reader.resolve(first.versions), row)
        if all(shown[column] is None for column in schema.writable):
            # A deleted row has the same nulls, so no condition can tell. No value can return.
            for column in merged.keys() - {column for column, *_ in changes.terms}:
                changes.add(column, " = ?", merged[column])
            self._write_plainly(seen, expiry_ms, changes, writes_marker=True)
            return True
        values = shown | merged
        rewritten = [(c, " = ?", values[c]) for c in schema.writable if values[c] is not None]
        lifetime = Lifetime.until(expiry_ms)
        using = f"USING {lifetime.attribute}"

        def updating(assignments: Assignments) -> Request:
            clause, cells = assignments.clause()
            cql = f"UPDATE {schema.name} {using} {clause} {where(key)}"
            return Request(cql, [lifetime.value, *cells, *key.values()])

        renewal = updating(Assignments(rewritten))
        renewal.cql += " IF " + " AND ".join(f"{quote(column)} = ?" for column in schema.writable)
        renewal.values = [*renewal.values, *(shown[column] for column in schema.writable)]
        # The statements of a batch apply in their order.
        requests = [renewal, updating(changes)] if changes.terms else [renewal]
        if not schema.is_static:
            requests.append(Request(f"{_marker(seen)} {using}", [*key.values(), lifetime.value]))
        is_applied: bool = self.reader.client.send(batch(requests)).rows[0][0]
        return is_applied

    def _rebased(self, old: Row, current: Row) -> Assignments:
        """Returns the changes. A rule merges a column that another client has written too."""
        reader = self.reader
        edit = self.edit
        columns = {column for column, *_ in self.changes.terms if reader.reads_hidden(column)}
        for version in old, edit.row:
            columns = {c for c in columns if not same(edit.schema.kinds[c], current[c], version[c])}
        terms = [term for term in self.changes.terms if term[0] not in columns]
        for column in sorted(columns):
            values = [edit.row[column], current[column]]
            merged = reader.model.merge(reader.rules[column], column, [current], values)
            terms.append((column, " = ?", stored(merged)))
        return replace(self.changes, terms=terms)

    def _write_plainly(
        self, seen: StoredRow, expiry_ms: float, changes: Assignments, writes_marker: bool = False
    ) -> None:
        write = Write(self.reader, self.key, seen, self.history, Lifetime.until(expiry_ms))
        writes_marker |= self.edit.deletes_counts()
        write.update(self.edit, changes, writes_marker and not seen.schema.is_static)


def _marker(seen: StoredRow) -> str:
    """Returns the INSERT by which a row exists without values."""
    key = seen.schema.key
    return f"INSERT INTO {seen.schema.name} ({quoted(key)}) VALUES ({', '.join('?' * len(key))})"


def _cells(seen: StoredRow, column: str, value: Any) -> Iterator[tuple[str, Any, int]]:
    """Yields the operations that write a value again, each with its operand and write time."""
    schema = seen.schema
    kind = schema.kinds[column]
    times = seen.write_times[column]
    if schema.types[column].startswith("list<"):
        raise ValueError(
            f"ttl cannot renew the list {quote(column)} of {schema.name} without undoing "
            "concurrent edits: put() the row, or use a frozen list or a merge table"
        )
    if schema.has_fields(column):
        for name, part, time in zip(kind.fieldnames, fields(kind, value), times, strict=False):
            if time is not None:
                yield f".{quote(name)} = ?", part, time
    elif schema.has_elements(column):
        is_map = isinstance(value, dict)
        in_order = partial(sort_key, kind.subtypes[0])  # The write times have the nodes' order.
        elements = value.items() if is_map else sorted(value, key=in_order)
        groups: dict[int, list[Any]] = {}
        for element, time in zip(elements, times, strict=True):
            groups.setdefault(time, []).append(element)
        for time, group in groups.items():
            yield " += ?", dict(group) if is_map else group, time
    else:
        yield " = ?", value, times
