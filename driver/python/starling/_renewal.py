"""Writes the values of an expiring row again, with a later expiry.

Invariant: a renewal replaces no value that it has not read. A siblings table needs only the
context of its read for that, so this module serves the other two modes.
"""

from collections.abc import Iterator
from functools import partial
from typing import Any

from ._edit import Assignments, Edit
from ._errors import Error, NotApplied, OutcomeUnknown, Unavailable
from ._history import RowHistory
from ._order import sort_key
from ._reader import Purpose, Reader, StoredRow
from ._requests import Attempts, Request
from ._schema import quote, quoted, where
from ._serialized import fields
from ._values import stored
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
    for column, value in zip(schema.types, seen.cells, strict=False):
        if column in seen.write_times and column not in replaced:
            for operation, part, write_time in _cells(seen, column, value):
                cql = f"UPDATE {schema.name} {using} SET {quote(column)}{operation} {where(key)}"
                requests.append(Request(cql, [write_time + 1, lifetime.value, part, *key.values()]))
    if seen.write_times and not schema.is_static:
        times = [seen.latest_write_time + 1, lifetime.value]
        requests.append(Request(f"{_marker(seen)} {using}", [*key.values(), *times]))
    return requests


def renew_conditionally(
    reader: Reader,
    key: dict[str, Any],
    seen: StoredRow,
    history: RowHistory | None,
    expiry_ms: float,
    is_edited: bool,
) -> None:
    """Renews a row of a merge table if it has the values that were read, or else reads again."""
    name = seen.schema.name
    old_expiry_ms = max(seen.expiries_ms)
    attempts = Attempts(reader.client.retry_for)
    # A condition sees every write at QUORUM, so a lower level could read stale values each time.
    if reader.client.consistency.endswith("ONE"):
        reader = reader.at("QUORUM")
    is_current = not is_edited
    try:
        while True:
            if not is_current:
                seen = _read(reader, key, history)
            is_current = False
            if not seen.versions:
                break
            try:
                if _try_renewal(reader, key, seen, history, max(expiry_ms, *seen.expiries_ms)):
                    if history:  # A batch cannot return a context.
                        _read(reader, key, history)
                    return
            except Error as error:
                attempts.failed(error)
            else:
                busy = Unavailable(f"other clients keep changing a row of {name}")
                attempts.failed(busy, is_transient=True)
    except Error as error:
        if is_edited:
            message = f"the edit is written, but the row may not be renewed: {error}"
            raise OutcomeUnknown(message) from error
        raise
    # A delete by another client simply comes after this call.
    [(now_ms,)] = reader.client.rows(Request("SELECT to_unix_timestamp(now()) FROM system.local"))
    if now_ms >= old_expiry_ms:
        raise NotApplied(f"a row of {name} has expired before its renewal")


def _read(reader: Reader, key: dict[str, Any], history: RowHistory | None) -> StoredRow:
    since = history.context if history else None
    seen = reader.read(key, since=since, purpose=Purpose.RENEWAL)
    if seen.is_sloppy and not seen.versions:
        raise Unavailable(f"too few replicas of {seen.schema.name} have responded")
    if history:
        history.context = seen.context
    return seen


def _try_renewal(
    reader: Reader,
    key: dict[str, Any],
    seen: StoredRow,
    history: RowHistory | None,
    expiry_ms: float,
) -> bool:
    schema = seen.schema
    lifetime = Lifetime.until(expiry_ms)
    row = reader.resolve(seen.versions)
    shown = dict(zip(schema.types, seen.cells, strict=False))
    if all(shown[column] is None for column in schema.writable):
        # A deleted row has the same nulls, so no condition can tell. No value can return either.
        unchanged = Edit(schema, row, lambda _: None, "change")
        columns = schema.differing(row, seen.versions[:1])
        Write(reader, key, seen, history, lifetime).insert(unchanged, columns)
        return True
    # The write replaces hidden values too, so it has what the rules make of them.
    merged = {column: stored(row[column]) for column in schema.differing(row, seen.versions[:1])}
    values = {c: merged.get(c, shown[c]) for c in schema.writable}
    values = {column: value for column, value in values.items() if value is not None}
    terms = ", ".join(f"{quote(column)} = ?" for column in values)
    conditions = " AND ".join(f"{quote(column)} = ?" for column in schema.writable)
    using = f"USING {lifetime.attribute}"
    cql = f"UPDATE {schema.name} {using} SET {terms} {where(key)} IF {conditions}"
    tested = [shown[column] for column in schema.writable]
    requests = [Request(cql, [lifetime.value, *values.values(), *key.values(), *tested])]
    if not schema.is_static:
        requests.append(Request(f"{_marker(seen)} {using}", [*key.values(), lifetime.value]))
    is_applied: bool = reader.client.send(batch(requests)).rows[0][0]
    return is_applied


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
