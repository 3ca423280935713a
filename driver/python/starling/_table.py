"""The operations on a table.

Invariant: a write carries the context of a read that returned all versions of the row, so it
replaces only what was merged. With `conditional_only`, it tests the values of that read instead.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager
from copy import copy
from functools import partial
from itertools import islice
from numbers import Integral
from typing import Any, Generic, Literal, TypeVar, overload

from ._batches import needs_no_read, write_batches
from ._bulk import Prepared, read_all, write_all
from ._calls import holding
from ._changes import Page, follow, typed_page
from ._commit import Commit, Plan
from ._edit import Edit, after_clearing, assigning
from ._errors import Error, InvalidContext, InvalidRow, InvalidStatement, NotApplied
from ._history import History, RowHistory
from ._model import ClassModel, Editor
from ._ranges import read_range
from ._reader import Purpose, Reader, StoredRow
from ._requests import Attempts, Request, is_invalid, is_unavailable
from ._schema import quote, quoted, where
from ._store import Options, incomplete, store
from ._values import CausalSet, R, Reading, Row, Rule, T
from ._write import Write

_Self = TypeVar("_Self", bound="BaseTable[Any]")


class BaseTable(Generic[R]):
    """What typed and untyped tables share. A key of several columns is a tuple."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self._client = reader.client
        self._is_typed = isinstance(reader.model, ClassModel)
        self._is_sloppy = False
        self._ttl: int | None = None
        self._history: History | None = None

    def using(  # noqa: PYI019 (Python 3.10 has no Self)
        self: _Self,
        *,
        consistency: str | None = None,
        sloppy: bool | None = None,
        ttl: int | None = None,
        causal: bool | None = None,
        skip_invalid: bool | None = None,
    ) -> _Self:
        """Returns a handle with other options. It sends no request.

        `sloppy` and `ttl` are as in `change`. With `causal`, a read by key includes the handle's
        earlier reads and writes of that row, at any level. With `skip_invalid`, `find`, `range` and
        `follow` log a row that does not fit the class, instead of raising `InvalidRow`.
        """
        if ttl is not None and not (isinstance(ttl, Integral) and ttl >= 0):
            raise ValueError(f"invalid ttl {ttl!r}: expected whole seconds, or 0 for no expiry")
        table = copy(self)
        table._reader = self._reader.at(consistency)
        table._client = table._reader.client
        if skip_invalid is not None:
            table._reader.skips_invalid = skip_invalid
        table._is_sloppy = self._is_sloppy if sloppy is None else sloppy
        table._ttl = self._ttl if ttl is None else ttl
        if causal:
            self._require_contexts()
        if causal is not None:
            table._history = (self._history or History()) if causal else None
        return table

    @overload
    def static(self, /, **rules: Rule) -> "Table": ...
    @overload
    def static(self, cls: type[T], /, **rules: Rule) -> "TypedTable[T]": ...
    def static(self, cls: Any = None, /, **rules: Rule) -> Any:
        """Opens the static columns, as a table whose key is the partition key."""
        reader = Reader(self._client, self._reader.schema.name, cls, rules, is_static=True)
        reader.skips_invalid = self._reader.skips_invalid
        table = open_table(reader).using(sloppy=self._is_sloppy, ttl=self._ttl)
        table._history = self._history
        return table

    def versions(self, key: Any) -> list[R]:
        """Returns the siblings of a row, newest first."""
        return [*map(self._reader.model.decode, self._versions(key))]

    def get(self, key: Any) -> R | None:
        """Returns the merged row, or `None` if it does not exist."""
        versions = self._versions(key)
        return self._reader.merged(versions) if versions else None

    def get_many(self, keys: Iterable[Any], /) -> list[R | None]:
        """Returns the result of `get` for each key, in their order."""
        if isinstance(keys, str | bytes):
            raise TypeError(f"get_many() takes a list of keys, not {type(keys).__name__}")
        reader = self._reader
        is_serial = self._client.consistency.endswith("SERIAL")
        if self._is_sloppy or self._history or is_serial or reader.schema.is_static:
            return read_all(keys, self.get)
        rows = reader.read_many([*map(self._bind, keys)])
        return [reader.merged(versions) if versions else None for versions in rows]

    def read(
        self, key: Any, *, sloppy: bool | None = None, context: str | None = None
    ) -> Reading[R]:
        """Returns the merged row and its context, for a later `change`, `delete` or `read`.

        The row is at least as recent as a given `context`. A sloppy read may return none instead.
        """
        bound = self._bind(key)
        with self._turn(bound) as history:
            seen = self._read(bound, history, sloppy, self._parse(context))
        row = self._reader.merged(seen.versions) if seen.versions else None
        reading: Reading[R] = Reading((row, (seen.context or b"").hex()))
        reading.sloppy = seen.is_sloppy
        return reading

    def find(self, /, **equal: Any) -> Iterator[R]:
        """Yields the merged rows with these values in key columns or indexed columns."""
        self._refuse_causal("find()")
        equal = self._reader.model.by_column(equal)
        yield from self._reader.readable(self._reader.find(self._reader.model.encode(equal)))

    def range(
        self,
        *partitions: Any,
        after: Any = None,
        start: Any = None,
        end: Any = None,
        before: Any = None,
        descending: bool = False,
        limit: int | None = None,
    ) -> Iterator[R]:
        """Yields up to `limit` merged rows of CQL partitions, ordered by their clustering key.

        Rows with equal clustering keys come in the order of `partitions`. `after` and `before` are
        exclusive, and `start` and `end` inclusive. Each is a value of the first clustering column,
        a tuple of the first ones, or a row. To continue a range, pass its last row as `after`, or
        as `before` if it descends.
        """
        self._refuse_causal("range()")
        bounds = {"after": after, "start": start, "end": end, "before": before}
        rows = read_range(self._reader, partitions, descending=descending, limit=limit, **bounds)
        return islice(self._reader.readable(rows), limit)

    @overload
    def change(
        self,
        key: Any,
        edit: Callable[[R], object],
        *,
        ttl: int | None = None,
        sloppy: bool | None = None,
        context: str | None = None,
        create: Literal[True] = True,
    ) -> R: ...
    @overload
    def change(
        self,
        key: Any,
        edit: Callable[[R], object],
        *,
        ttl: int | None = None,
        sloppy: bool | None = None,
        context: str | None = None,
        create: bool,
    ) -> R | None: ...
    def change(
        self,
        key: Any,
        edit: Callable[[R], object],
        *,
        ttl: int | None = None,
        sloppy: bool | None = None,
        context: str | None = None,
        create: bool = True,
    ) -> R | None:
        """Calls `edit` once on the merged or new row, writes the edit, and returns the row.

        The edit expires with its row. `ttl` renews an expiring row as a whole, and never shortens
        it; in a permanent row, only the edit expires. With `sloppy`, an outage gives `edit` an old
        or empty row, and any edit but additions to sets and lists then raises `Unavailable`.

        With the `context` of an earlier `read`, the write replaces only what that read has
        returned. Without `create`, a missing row gives `None`. That is no lock: a row that is
        deleted after the read still gets the edit.

        In a table with `conditional_only`, the write applies only if the row is still as it was
        read. Otherwise `edit` is called again, so concurrent calls of `row.n += 1` all count.
        """
        table = self.using(ttl=ttl, sloppy=sloppy)
        if table._is_sloppy and not create:
            raise ValueError("a sloppy read can miss a row, so create=False needs sloppy=False")
        editor = self._reader.model.editor(edit)
        row: R | None = table._change("change", self._bind(key), editor, (), context, create)
        return row

    def update(self, key: Any, /, **columns: Any) -> R:
        """Assigns these columns, keeps the others, and returns the row.

        `context=` is as in `change`, unless the table has a column of that name.
        """
        context = self._take_context(columns)
        if not columns:
            raise ValueError("update() needs a column and a value, such as name='Ada'")
        model = self._reader.model
        values = model.encode(model.by_column(columns))
        return self._assign("update", self._bind(key), values, context)

    def delete(self, key: Any, *, context: str | None = None) -> None:
        """Deletes what a strict read finds, or what `context` covers. Concurrent writes stay."""
        schema = self._reader.schema
        self._refuse_delete()
        bound = self._bind(key)

        def delete(history: RowHistory | None, plan: Plan | None) -> None:
            if plan:
                plan.delete(bound, plan.read(self._reader, bound))
            elif context is None:
                seen = self._read(bound, history, False, may_be_sloppy=False, purpose=Purpose.WRITE)
                Write(self._reader, bound, seen, history).delete()
            elif covered := self._parse(context):
                Write(self._reader, bound, StoredRow(schema, [], covered), history).delete()
            else:
                raise InvalidContext(
                    "the context is empty: read the row without sloppy, or omit the context"
                )

        self._modify(bound, context, delete)

    def increment(self, key: Any, /, **amounts: int) -> None:
        """Adds to counters exactly once. After `OutcomeUnknown`, it has counted at most once."""
        if not amounts:
            raise ValueError("increment() needs a counter and an amount, such as n=1")
        self._refuse_causal("increment()")
        amounts = self._reader.model.by_column(amounts)
        schema = self._reader.schema
        key = self._bind(key)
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

    def follow(
        self, position: bytes | None = None, *, snapshot: bool = False
    ) -> Iterator[Page[R]]:
        """Yields the changes after `position` without end. The table needs `cdc = true`.

        With `snapshot`, all rows come first if the position is `None` or has ended. Without it,
        `None` means from the first page on, and an ended position raises `PositionLost`.
        """
        pages: Iterator[Page[Any]] = follow(self._reader, position, snapshot)
        return (typed_page(page) for page in pages) if self._is_typed else pages

    def _take_context(self, columns: dict[str, Any]) -> Any:
        [column] = self._reader.model.by_column({"context": None})
        return None if column in self._reader.schema.types else columns.pop("context", None)

    def _assign(
        self, method: str, key: dict[str, Any], columns: dict[str, Any], context: str | None = None
    ) -> R:
        row: R = self._change(method, key, assigning(columns), columns, context)
        return row

    def _change(
        self,
        method: str,
        key: dict[str, Any],
        function: Editor,
        assigned: Collection[str] | None,
        context: str | None = None,
        create: bool = True,
    ) -> Any:
        """Reads, edits and writes a row. The `assigned` columns are written even if unchanged.

        With None, all columns that the read returns are assigned, and null before the edit.
        """
        reader = self._reader
        self._refuse_view()
        covered = self._parse(context)

        def change(history: RowHistory | None, plan: Plan | None) -> Any:
            options = self._options(method, assigned or (), plan)
            purpose = Purpose.WRITE if self._ttl is None or options.inserts else Purpose.RENEWAL
            read = partial(self._read, key, history, None, covered, create, purpose)
            read = partial(plan.read, reader, key) if plan else read
            seen = read()
            while self._is_outdated(seen, options):
                seen = read()
            if not (create or seen.versions):
                if seen.is_sloppy:
                    raise incomplete(seen, "it may exist")
                return None
            # A sloppy read that has failed has no context. Its empty row must replace nothing.
            if context is not None and seen.context:
                options.has_earlier_context = covered != seen.context
                seen = seen._replace(context=covered)
            editor = function
            if assigned is None:
                options.assigned = set(seen.schema.writable)
                editor = after_clearing(options.assigned, function)
            edit, result = self._edit(method, key, seen, editor, options)
            if options.inserts and context is None and seen.schema.mode == "siblings":
                self._refuse_other_values(seen, edit, method, options.assigned)
            store(reader, key, seen, history, edit, options)
            return result

        return self._modify(key, context, change)

    def _modify(
        self,
        key: dict[str, Any],
        context: str | None,
        function: Callable[[RowHistory | None, Plan | None], T],
    ) -> T:
        """Runs a read and its write, with conditions if the table accepts no others."""
        reader = self._reader
        if not reader.schema.is_conditional_only:
            try:
                with self._turn(key) as history:
                    return function(history, None)
            except InvalidStatement as error:  # The option may be newer than the loaded schema.
                if not ("conditional_only" in str(error) and reader.reload().is_conditional_only):
                    raise
        if self._is_sloppy or self._history or context is not None:
            raise ValueError(
                f"{reader.schema.name} has conditional_only = true, so a write cannot use sloppy, "
                "causal or a context"
            )
        return Commit[T](self._client, self._client.retry_for).run(partial(function, None))

    def _options(self, method: str, assigned: Collection[str], plan: Plan | None) -> Options:
        has_causal_set = CausalSet in self._reader.rules.values()
        if self._ttl is not None and self._reader.schema.mode == "lww" and has_causal_set:
            raise ValueError("ttl with a CausalSet needs a siblings table or a merge table")
        planned = plan.writes if plan else None
        return Options(method.startswith("put"), set(assigned), self._ttl, self._is_typed, planned)

    def _is_outdated(self, seen: StoredRow, options: Options) -> bool:
        """Whether the write needs columns that the read did not know."""
        return options.needs_schema(seen) and self._reader.reload(seen.coordinator) != seen.schema

    def _edit(
        self, method: str, key: dict[str, Any], seen: StoredRow, function: Editor, options: Options
    ) -> tuple[Edit, Any]:
        """Returns the edit of a row that was read, and what the application gets for its result."""
        reader = self._reader
        old = reader.resolve(reader.versions_or_empty(seen, key), options.assigned)
        try:
            edit = Edit(seen.schema, old, function, method)
            result = reader.model.decode_written(edit.row, edit.columns)
        except InvalidRow as error:
            if not (seen.versions or options.inserts):
                if seen.is_sloppy:
                    raise incomplete(seen, str(error)) from error
                error.args = (f"{method}() found no row, which put() creates; {error}",)
            raise
        reader.model.refuse_clearing(seen.versions, old, edit.row, options.assigned)
        return edit, result

    def _refuse_other_values(
        self, seen: StoredRow, edit: Edit, method: str, assigned: Collection[str]
    ) -> None:
        """The context of `put`'s own read would replace writes that the caller has never seen."""
        differing = seen.schema.differing(edit.row, seen.versions)
        if columns := [column for column in differing if column in assigned]:
            problem = (
                f"exists with other values in {quoted(columns)}, which {method}() would lose: "
                "overwrite them with update(), or edit the row with change()"
            )
            raise self._reader.conflict(seen.versions, columns, problem)

    def _bind(self, key: Any) -> dict[str, Any]:
        return self._reader.model.encode(self._reader.schema.bind_key(key))

    def _versions(self, key: Any) -> list[Row]:
        bound = self._bind(key)
        with self._turn(bound) as history:
            return self._read(bound, history).versions

    @contextmanager
    def _turn(self, key: dict[str, Any]) -> Iterator[RowHistory | None]:
        """Causal calls on a row take turns, because contexts cannot be merged."""
        if self._history is None:
            yield None
        else:
            history = self._history.of(self._reader.schema.row_id(key))
            with holding(history.lock()):
                yield history

    def _read(
        self,
        key: dict[str, Any],
        history: RowHistory | None,
        sloppy: bool | None = None,
        since: bytes | None = None,
        may_be_sloppy: bool = True,
        purpose: Purpose = Purpose.READ,
    ) -> StoredRow:
        read = partial(self._reader.read, key, purpose=purpose)
        if self._is_sloppy if sloppy is None else sloppy:
            self._refuse_causal("sloppy")
            return self._reader.read_sloppily(key, since=since, purpose=purpose)
        if history:
            try:
                seen = read(since=history.context)
            except InvalidContext:  # It is days old, or the table was truncated.
                seen = read()
            history.context = seen.context
            return seen
        try:
            return read(since=since)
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

    def _require_contexts(self) -> None:
        schema = self._reader.schema
        if not schema.has_contexts:
            raise ValueError(f"{schema.name} has no contexts: use a merge or a siblings table")

    def _refuse_view(self) -> None:
        if self._reader.schema.mode == "view":
            raise ValueError(f"{self._reader.schema.name} is a view: write to its base table")

    def _refuse_delete(self) -> None:
        self._refuse_view()
        if self._reader.schema.is_static:
            raise ValueError("delete() would remove the whole partition: update() them to None")

    def _refuse_causal(self, what: str) -> None:
        if self._history:
            raise ValueError(f"{what} cannot keep the causal guarantees: call using(causal=False)")


class Table(BaseTable[Row]):
    """A table whose rows are `Row`s; see `Database.table`."""

    def put(self, key: Any, /, **columns: Any) -> Row:
        """Replaces the row with one that has only these columns, and returns it.

        `context=` is as in `TypedTable.put`, unless the table has a column of that name.
        """
        context = self._take_context(columns)
        row: Row = self._change("put", self._bind(key), assigning(columns), None, context)
        return row


class TypedTable(BaseTable[T]):
    """A table whose rows are objects of a class; see `Database.table`."""

    def put(self, item: T, /, *, context: str | None = None) -> T:
        """Writes all fields of an object, keeps the other columns, and returns it as stored.

        With the `context` of an earlier `read`, it replaces only what that read has returned.
        Without one, a row of a siblings table that has other values raises `Conflict`.
        """
        return self._assign("put", *self._split(self._columns(item)), context)

    def put_many(self, items: Iterable[T], /) -> int:
        """Writes objects as `put` does, and returns their number.

        Objects with one key keep their order. After an error, no more objects are taken, and the
        error says how many were written. A last-write-wins table gets batches without reads, so a
        stored value from a clock that is ahead stays.
        """
        return self._put_all(map(self._columns, items))

    def _put_all(self, rows: Iterable[dict[str, Any]]) -> int:
        if not self._is_sloppy and needs_no_read(self._reader):
            return write_batches(self._reader, rows, self._ttl)

        def prepare(row: dict[str, Any]) -> Prepared:
            key, columns = self._split(row)
            return self._reader.schema.row_id(key), lambda: self._assign("put_many", key, columns)

        return write_all(rows, prepare)

    def _columns(self, item: T) -> dict[str, Any]:
        """Converts an object. Changing it afterwards does not affect the result."""
        model = self._reader.model
        assert isinstance(model, ClassModel)
        columns = model.columns(item)
        for column in self._reader.schema.key:
            if columns[column] is None:
                raise ValueError(f"the key column {quote(column)} cannot be None")
        return columns

    def _split(self, columns: dict[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
        """Returns a row's key, and its other columns."""
        key = {column: columns.pop(column) for column in self._reader.schema.key}
        return key, columns


def open_table(reader: Reader) -> BaseTable[Any]:
    return TypedTable(reader) if isinstance(reader.model, ClassModel) else Table(reader)
