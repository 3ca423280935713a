"""The operations on a table.

Invariant: a write carries the context of a read that returned all versions of the row, so it
replaces only what was merged.
"""

import math
from collections.abc import Callable, Iterator
from copy import deepcopy
from typing import Any

from ._changes import Page, follow
from ._errors import Error
from ._reader import Reader, StoredRow, differing
from ._requests import Attempts, Request, is_invalid
from ._schema import Schema, quote, quoted, where
from ._values import CausalSet, Row, assigned, same, stored

# How often a write of unknown outcome is repeated, with the same context or timestamp. Each
# repetition may add an equal sibling. In a merge table it would hide the writes made in between.
_REPEATS = {"siblings": 3, "lww": math.inf, "merge": 0}


class Table:
    """A table with its rules; see `Database.table`. A key of several columns is a tuple."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self._client = reader.client

    def versions(self, key: Any) -> list[Row]:
        """Returns the siblings of a row, newest first."""
        return self._reader.read(self._reader.schema.bind_key(key)).versions

    def get(self, key: Any) -> Row | None:
        """Returns the merged row, or `None` if it does not exist."""
        versions = self.versions(key)
        return self._reader.resolve(versions) if versions else None

    def find(self, /, **equal: Any) -> Iterator[Row]:
        """Yields the merged rows with these values in key columns or indexed columns."""
        for schema, matches, _, is_partial in self._reader.select(equal):
            versions = matches
            if is_partial:
                versions = self._reader.read({c: matches[0][c] for c in schema.key}).versions
            if versions:
                row = self._reader.resolve(versions)
                if all(same(row[c], matches[0][c]) for c in equal if c in schema.types):
                    yield row

    def change(self, key: Any, edit: Callable[[Row], object], *, ttl: int | None = None) -> Row:
        """Calls `edit` once on the merged row, writes the row, and returns it.

        A missing row is created. A siblings table gets a whole version. Other tables get only what
        has changed, unless `ttl` gives the seconds after which all columns expire.
        """
        is_version = self._reader.schema.mode == "siblings"
        if ttl is not None and not is_version and CausalSet in self._reader.rules.values():
            raise ValueError("ttl with a CausalSet needs a siblings table, or removed items return")
        key = self._reader.schema.bind_key(key)
        seen = self._reader.read(key)
        # An INSERT would erase a column that was added since the schema was loaded.
        while ttl is not None and self._reader.reload() != seen.schema:
            seen = self._reader.read(key)
        schema = seen.schema
        versions = seen.versions or [self._reader.decode(schema, map(key.get, schema.types))]
        old = self._reader.resolve(versions)
        writable = [c for c in schema.types if c not in key and schema.types[c] != "counter"]
        row = _edited(old, edit, writable)
        columns = writable if is_version or ttl is not None else differing(row, versions)
        is_whole = ttl is not None or not seen.versions
        using, options = self._using(seen)
        if ttl is not None:
            using, options = f"{using} AND TTL ?", [*options, ttl]
        if is_whole and (is_version or not columns):
            cells = key | {column: stored(row[column]) for column in columns}
            markers = ", ".join("?" * len(cells))
            cql = f"INSERT INTO {schema.name} ({quoted(cells)}) VALUES ({markers}) {using}"
            self._write(schema, cql, [*cells.values(), *options])
        elif columns:
            terms: dict[str, Any] = {}
            for column in columns:
                terms |= _assignments(schema, column, old, row, is_whole)
            cql = f"UPDATE {schema.name} {using} SET {', '.join(terms)} {where(key)}"
            self._write(schema, cql, [*options, *terms.values(), *key.values()])
        return row

    def delete(self, key: Any) -> None:
        """Deletes the versions that a read finds. A concurrent write keeps the row."""
        key = self._reader.schema.bind_key(key)
        seen = self._reader.read(key)
        using, options = self._using(seen)
        cql = f"DELETE FROM {seen.schema.name} {using} {where(key)}"
        self._write(seen.schema, cql, [*options, *key.values()])

    def increment(self, key: Any, /, **amounts: int) -> None:
        """Adds to counters exactly once. After `OutcomeUnknown`, it has counted at most once."""
        if not amounts:
            raise ValueError("increment() needs a counter and an amount, such as n=1")
        schema = self._reader.schema
        key = schema.bind_key(key)
        select = f"SELECT idempotency_key() FROM {schema.name} {where(schema.partition_key)}"
        new_key = Request(select, [key[column] for column in schema.partition_key])
        terms = ", ".join(f"{quote(counter)} += ?" for counter in amounts)
        cql = f"UPDATE {schema.name} USING IDEMPOTENCY KEY ? SET {terms} {where(key)}"
        attempts = Attempts(self._client.retry_for)
        while True:
            try:
                # An idempotency key names one replica, which may be down. So each attempt takes a
                # new one, until an attempt may have counted.
                if not attempts.unknown:
                    idempotency_key = self._client.send(new_key).rows[0][0]
                self._client.send(Request(cql, [idempotency_key, *amounts.values(), *key.values()]))
                return
            except Error as error:
                is_key_unusable = is_invalid(error, "the outcome is unknown")
                attempts.failed(error, is_transient=is_key_unusable and not attempts.unknown)

    def follow(self, position: bytes | None = None, *, snapshot: bool = False) -> Iterator[Page]:
        """Yields the changes after `position` without end. The table needs `cdc = true`.

        With `snapshot`, all rows come first if the position is `None` or has ended. Without it,
        `None` means from the first page on, and an ended position raises `PositionLost`.
        """
        return follow(self._reader, position, snapshot)

    def _using(self, seen: StoredRow) -> tuple[str, list[Any]]:
        if seen.schema.mode == "lww":
            return "USING TIMESTAMP ?", [self._client.session.cluster.timestamp_generator()]
        return "USING CONTEXT ?", [seen.context]

    def _write(self, schema: Schema, cql: str, values: list[Any]) -> None:
        attempts = Attempts(self._client.retry_for, _REPEATS[schema.mode])
        self._client.run(Request(cql, values), attempts)


def _edited(old: Row, edit: Callable[[Row], object], writable: list[str]) -> Row:
    """Returns an edited copy of a row. Refuses an edit that a write would drop."""
    row = deepcopy(old)
    result = edit(row)
    if result is not row and (isinstance(result, Row) or hasattr(result, "__await__")):
        raise TypeError("the function must change the row in place, and must not be async")
    refused = vars(row).keys() ^ vars(old).keys() or set(differing(row, [old])) - set(writable)
    if refused:
        raise ValueError(f"change() cannot write {quoted(sorted(refused))}, only {writable}")
    for column in writable:
        if isinstance(old[column], CausalSet):
            row[column] = assigned(old[column], row[column])
    return row


def _assignments(schema: Schema, column: str, old: Row, new: Row, is_whole: bool) -> dict[str, Any]:
    """Writes single elements where the nodes merge them, so concurrent changes of others stay."""
    name, before, after = quote(column), stored(old[column]), stored(new[column])
    if not schema.has_elements(column):
        return {f"{name} = ?": after}
    if isinstance(after, str | bytes):
        raise TypeError(f"{name} needs a {schema.types[column]}, not {type(after).__name__}")
    after = type(before)(after or ())
    kept = type(before)() if is_whole else before
    if isinstance(after, dict):
        added = {k: v for k, v in after.items() if k not in kept or not same(v, kept[k])}
    else:
        added = after - kept
    return {f"{name} += ?": added, f"{name} -= ?": set(before) - set(after)}
