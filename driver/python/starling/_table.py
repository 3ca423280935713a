"""The operations on a table.

Invariant: a write carries the context of a read that returned all versions of the row, so it
replaces only what was merged.
"""

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from copy import copy
from typing import Any

from ._changes import Page, follow
from ._edit import Edit
from ._errors import Error, InvalidContext, NotApplied
from ._history import History, RowHistory
from ._reader import Reader, StoredRow
from ._requests import Attempts, Request, is_invalid, is_unavailable, log
from ._schema import quote, where
from ._values import CausalSet, Row, Rule, newest, stored, union
from ._write import Write


class Table:
    """A table with its rules; see `Database.table`. A key of several columns is a tuple."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self._client = reader.client
        self._edits_only = False
        self._is_sloppy = False
        self._ttl: int | None = None
        self._history: History | None = None

    def using(
        self,
        *,
        consistency: str | None = None,
        edits_only: bool | None = None,
        sloppy: bool | None = None,
        ttl: int | None = None,
        causal: bool | None = None,
    ) -> "Table":
        """Returns a handle with other options. It sends no request.

        With `edits_only`, `change` writes only its edit to a siblings table too. `sloppy` and `ttl`
        are as in `change`. With `causal`, a read by key includes the handle's earlier reads and
        writes of that row, at any level.
        """
        table = copy(self)
        table._reader = self._reader.at(consistency)
        table._client = table._reader.client
        table._edits_only = self._edits_only if edits_only is None else edits_only
        table._is_sloppy = self._is_sloppy if sloppy is None else sloppy
        table._ttl = self._ttl if ttl is None else ttl
        if causal:
            self._require_contexts()
        if causal is not None:
            table._history = (self._history or History()) if causal else None
        return table

    def static(self, /, **rules: Rule) -> "Table":
        """Opens the static columns, as a table whose key is the partition key."""
        table = self.using(edits_only=True)
        table._reader = Reader(self._client, self._reader.schema.name, rules, is_static=True)
        return table

    def versions(self, key: Any) -> list[Row]:
        """Returns the siblings of a row, newest first."""
        with self._row(key) as (bound, history):
            return self._read(bound, history).versions

    def get(self, key: Any) -> Row | None:
        """Returns the merged row, or `None` if it does not exist."""
        versions = self.versions(key)
        return self._reader.resolve(versions) if versions else None

    def read(
        self, key: Any, *, sloppy: bool | None = None, context: str | None = None
    ) -> tuple[Row | None, str]:
        """Returns the merged row and its context, for a later `change`, `delete` or `read`.

        The row is at least as recent as a given `context`. A sloppy read may return none instead.
        """
        with self._row(key) as (bound, history):
            seen = self._read(bound, history, sloppy, self._parse(context))
        row = self._reader.resolve(seen.versions) if seen.versions else None
        return row, (seen.context or b"").hex()

    def find(self, /, **equal: Any) -> Iterator[Row]:
        """Yields the merged rows with these values in key columns or indexed columns."""
        self._refuse_causal("find()")
        for found in self._reader.select(equal):
            versions = found.versions
            if found.is_partial:
                versions = self._reader.read({c: versions[0][c] for c in found.schema.key}).versions
            if versions:
                row = self._reader.resolve(versions)
                matched = Row(**{c: found.versions[0][c] for c in equal if c in found.schema.types})
                if not found.schema.differing(matched, [row]):
                    yield row

    def change(
        self,
        key: Any,
        edit: Callable[[Row], object],
        *,
        ttl: int | None = None,
        sloppy: bool | None = None,
        context: str | None = None,
    ) -> Row:
        """Calls `edit` once on the merged or new row, writes the edit, and returns the row.

        A siblings table gets all columns, unless the handle has `edits_only`. So does any table
        with `ttl`, the seconds after which the row expires. With `sloppy`, an outage gives `edit`
        an old or empty row, so the edit must not depend on the row. With the `context` of an
        earlier `read`, the write replaces only what that read has returned.
        """
        return self.using(ttl=ttl, sloppy=sloppy)._change(key, edit, context)

    def update(self, key: Any, /, **columns: Any) -> Row:
        """Assigns these columns, keeps the others, and returns the row."""
        if not columns:
            raise ValueError("update() needs a column and a value, such as name='Ada'")
        table = self.using(edits_only=True)
        return table._change(key, _assigning(columns), assigned=columns)

    def put(self, key: Any, /, **columns: Any) -> Row:
        """Replaces the row with one that has only these columns, and returns it."""
        columns = dict.fromkeys(self._reader.schema.writable) | columns
        table = self.using(edits_only=True)
        return table._change(key, _assigning(columns), assigned=columns, inserts=True)

    def delete(self, key: Any, *, context: str | None = None) -> None:
        """Deletes what a strict read finds, or what `context` covers. Concurrent writes stay."""
        schema = self._reader.schema
        self._refuse_view()
        if schema.is_static:
            raise ValueError("delete() would remove the whole partition: put(key) clears statics")
        with self._row(key) as (bound, history):
            if context is None:
                seen = self._read(bound, history, sloppy=False, may_be_sloppy=False)
                Write(self._reader, bound, seen, history).delete()
            elif covered := self._parse(context):
                Write(self._reader, bound, StoredRow(schema, [], covered), history).delete()
            else:
                log.warning("a delete in %s has an empty context, and removes nothing", schema.name)

    def increment(self, key: Any, /, **amounts: int) -> None:
        """Adds to counters exactly once. After `OutcomeUnknown`, it has counted at most once."""
        if not amounts:
            raise ValueError("increment() needs a counter and an amount, such as n=1")
        self._refuse_causal("increment()")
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

    def _change(
        self,
        key: Any,
        function: Callable[[Row], object],
        context: str | None = None,
        assigned: Collection[str] = (),
        inserts: bool = False,
    ) -> Row:
        """Reads, edits and writes a row. The `assigned` columns are written even if unchanged."""
        reader = self._reader
        self._check_change()
        covered = self._parse(context)
        with self._row(key) as (bound, history):
            seen = self._read(bound, history, since=covered)
            # An INSERT would erase a column that was added since the schema was loaded.
            while self._ttl is not None and reader.reload(seen.coordinator) != seen.schema:
                seen = self._read(bound, history, since=covered)
            # A sloppy read that has failed has no context. Its empty row must replace nothing.
            if context is not None and seen.context:
                seen = seen._replace(context=covered)
            old = reader.resolve(reader.versions_or_empty(seen, bound), assigned)
            edit = Edit(seen.schema, old, function)
            write = Write(reader, bound, seen, history, self._ttl)
            self._store(write, edit, seen, set(assigned), inserts)
            return edit.row

    def _store(
        self, write: Write, edit: Edit, seen: StoredRow, assigned: set[str], inserts: bool
    ) -> None:
        schema = seen.schema
        columns = set(schema.writable)
        is_version = schema.mode == "siblings" and not self._edits_only
        renews = self._ttl is not None and not assigned
        if renews and self._is_sloppy and schema.mode == "merge":
            raise ValueError("with sloppy, ttl could write old values: use default_time_to_live")
        # In a last-write-wins table, assigning a collection would drop concurrent additions.
        merged = set(filter(schema.has_elements, columns))
        if renews and schema.mode == "lww" and merged:
            changes = edit.assignments(columns - merged, renews=True)
            if changes.terms:
                return write.update(edit, changes, renews_marker=not schema.is_static)
        if inserts or renews or (is_version and not seen.versions):
            return write.insert(edit, schema.writable)
        changes = edit.assignments(columns if is_version else assigned | self._disputed(edit, seen))
        if changes.terms:
            # An emptied CausalSet keeps its row in all modes. Without counts, that needs a marker.
            keeps_row = edit.deletes_counts() and self._ttl is None and not schema.is_static
            write.update(edit, changes, renews_marker=keeps_row)
        elif not (seen.versions or schema.is_static or (self._is_sloppy and not seen.context)):
            write.insert(edit, [])

    def _disputed(self, edit: Edit, seen: StoredRow) -> set[str]:
        """Returns the columns whose merged value must be written as a whole."""
        schema = seen.schema
        if len(seen.versions) < 2:
            return set()
        differing = set(schema.differing(edit.old, seen.versions))
        if schema.mode == "merge":  # Hidden values stay until they are edited.
            return {c for c in differing & edit.columns if not schema.has_elements(c)}
        # These rules read a frozen null as empty, but the nodes tell the two apart.
        sets = [c for c in schema.writable if self._reader.rules.get(c) in (union, CausalSet)]
        return differing | {c for c in sets if schema.empty(c) is None and not stored(edit.old[c])}

    @contextmanager
    def _row(self, key: Any) -> Iterator[tuple[dict[str, Any], RowHistory | None]]:
        """Binds a key. Causal calls on a row take turns, because contexts cannot be merged."""
        schema = self._reader.schema
        key = schema.bind_key(key)
        if self._history is None:
            yield key, None
        else:
            history = self._history.of(schema.row_id(key))
            with history.lock():
                yield key, history

    def _read(
        self,
        key: dict[str, Any],
        history: RowHistory | None,
        sloppy: bool | None = None,
        since: bytes | None = None,
        may_be_sloppy: bool = True,
    ) -> StoredRow:
        if self._is_sloppy if sloppy is None else sloppy:
            self._refuse_causal("sloppy")
            return self._reader.read_sloppily(key, since)
        if history:
            try:
                seen = self._reader.read(key, since=history.context)
            except InvalidContext:  # It is days old, or the table was truncated.
                seen = self._reader.read(key)
            history.context = seen.context
            return seen
        try:
            return self._reader.read(key, since=since)
        except NotApplied as error:
            if may_be_sloppy and is_unavailable(error) and not self._reader.sloppy_danger():
                error.args = (f"{error}; using(sloppy=True) accepts an old or empty row",)
            raise

    def _parse(self, context: str | None) -> bytes | None:
        if context is None:
            return None
        self._require_contexts()
        self._refuse_causal("a context")
        try:
            return bytes.fromhex(context) or None
        except ValueError:
            raise InvalidContext("invalid context: expected the text from read()") from None

    def _check_change(self) -> None:
        self._refuse_view()
        schema = self._reader.schema
        rules = self._reader.rules.values()
        if self._ttl is not None and schema.mode == "lww" and CausalSet in rules:
            raise ValueError("ttl with a CausalSet needs a siblings table or a merge table")
        is_lossy = schema.mode == "siblings" and (newest in rules or CausalSet in rules)
        is_lossy &= not (self._edits_only or self._is_sloppy)  # A sloppy read will be refused.
        if is_lossy and schema.name not in self._client.warned_tables:
            self._client.warned_tables.add(schema.name)
            log.warning(
                "change() writes whole rows to %s, so newest and CausalSet can undo concurrent "
                "edits: call using(edits_only=True), or use a merge table",
                schema.name,
            )

    def _require_contexts(self) -> None:
        schema = self._reader.schema
        if not schema.has_contexts:
            raise ValueError(f"{schema.name} has no contexts: use a merge or a siblings table")

    def _refuse_view(self) -> None:
        if self._reader.schema.mode == "view":
            raise ValueError(f"{self._reader.schema.name} is a view: write to its base table")

    def _refuse_causal(self, what: str) -> None:
        if self._history:
            raise ValueError(f"{what} cannot keep the causal guarantees: call using(causal=False)")


def _assigning(columns: dict[str, Any]) -> Callable[[Row], None]:
    return lambda row: vars(row).update(columns)
