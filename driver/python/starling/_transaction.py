"""What the function of a transaction sees: rows that it reads once, and edits in memory."""

import threading
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from typing import Any, overload

from ._calls import holding
from ._commit import OperationId, Plan, SchemaChanged
from ._edit import Edit, assigning, editable_row
from ._reader import StoredRow
from ._schema import quoted
from ._store import store
from ._table import BaseTable, Table, TypedTable
from ._values import R, Row, T


class Transaction:
    """One run of the function of `Database.transact`. Nothing is written before it returns."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._rows: dict[Hashable, _Draft] = {}
        self._lock = threading.RLock()
        self._has_ended = False

    def get(self, table: BaseTable[R], key: Any, /) -> R | None:
        """Returns the row, or `None`. Edits of the object are written, without a `put`.

        It is the same object each time, until a `put` or a `delete` replaces the row.
        """
        with self._draft(table, _checked(table)._bind(key)) as draft:
            item: R | None = draft.get()
            return item

    @overload
    def put(self, table: TypedTable[T], item: T, /) -> None: ...
    @overload
    def put(self, table: Table, key: Any, /, **columns: Any) -> None: ...
    def put(self, table: BaseTable[Any], item: Any, /, **columns: Any) -> None:
        """Creates or replaces a row. The arguments after the table are those of its own `put`."""
        _checked(table)._refuse_view()
        if not isinstance(table, TypedTable):
            key = table._bind(item)
            columns = dict.fromkeys(table._reader.schema.writable) | columns
        elif columns:
            raise TypeError("put() takes only an object for a table with a class")
        else:
            key, columns = table._split(table._columns(item))
        with self._draft(table, key) as draft:
            draft.put(table, item, columns)

    def delete(self, table: BaseTable[Any], key: Any, /) -> None:
        """Deletes a row, if it exists."""
        _checked(table)._refuse_delete()
        with self._draft(table, table._bind(key)) as draft:
            draft.delete()

    def _run(self, function: Callable[["Transaction"], T]) -> T:
        """Calls the function, and adds its edits to the plan."""
        try:
            result = function(self)
        finally:
            with holding(self._lock):
                self._has_ended = True
        if hasattr(result, "__await__"):
            raise TypeError("the function has returned an awaitable: await it, with starling.aio")
        for draft in self._rows.values():
            draft.write(self._plan)
        return result

    @contextmanager
    def _draft(self, table: BaseTable[Any], key: dict[str, Any]) -> Iterator["_Draft"]:
        reader = table._reader
        row_id = reader.schema.row_id(key)
        with holding(self._lock):
            if self._has_ended:
                raise ValueError("the transaction has ended: use it only inside its function")
            if row_id not in self._rows:
                self._rows[row_id] = _Draft(table, key, self._plan.read(reader, key))
            draft = self._rows[row_id]
            if draft.table._reader.model.cls is not reader.model.cls:
                name = reader.schema.name
                raise ValueError(f"a transaction cannot use two classes for one row of {name}")
            yield draft


def operation_id(once: tuple[BaseTable[Any], Any] | None) -> OperationId | None:
    if once is None:
        return None
    table, key = once
    return OperationId(_checked(table)._reader, table._bind(key), table._ttl)


class _Draft:
    """A row as the function has left it so far."""

    def __init__(self, table: BaseTable[Any], key: dict[str, Any], seen: StoredRow) -> None:
        self.table = table
        self._key = key
        self._seen = seen
        self._is_deleted = False
        # A later `put` alone would keep a column that the loaded schema lacks.
        self._was_deleted = False
        # The columns of all calls of `put`, or `None` if there was none.
        self._assigned: set[str] | None = None
        self._row: Row | None = None
        # The object that `get` has returned, and the function that copies its edits to the row.
        self._item: Any = None
        self._copy_edits: Callable[[], None] = lambda: None

    def get(self) -> Any:
        reader = self.table._reader
        schema = self._seen.schema
        versions = self._seen.versions
        if self._row is None and versions and not self._is_deleted:
            # No condition could tell these versions from a later write of one of their values.
            if columns := schema.differing(versions[0], versions[1:]):
                problem = f"has versions that differ in {quoted(columns)}: update() them first"
                raise reader.conflict(versions, columns, problem)
            self._row = editable_row(schema, versions[0])
        if self._item is None and self._row is not None:
            self._item, self._copy_edits = reader.model.tracked(self._row)
        return self._item

    def put(self, table: BaseTable[Any], item: Any, columns: dict[str, Any]) -> None:
        reader = table._reader
        schema = self._seen.schema
        if item is not self._item:
            self._copy_edits()
            seen = self._seen._replace(versions=[]) if self._is_deleted else self._seen
            versions = [self._row] if self._row else reader.versions_or_empty(seen, self._key)
            old = reader.resolve(versions, columns)
            edit = Edit(schema, old, assigning(columns), "put")
            self._replace(editable_row(schema, edit.row))
        assigned = schema.writable if self._is_deleted else columns
        self._assigned = {*(self._assigned or ()), *assigned}
        self._is_deleted = False
        self.table = table

    def delete(self) -> None:
        self._replace(None)
        self._is_deleted = True
        self._was_deleted = True

    def write(self, plan: Plan) -> None:
        seen = self._seen
        if self._was_deleted:
            plan.delete(self._key, seen)
        if self._row is None:
            return
        self._copy_edits()
        values = vars(self._row)
        is_put = self._assigned is not None
        has_same_columns = values.keys() == seen.schema.types.keys()
        if not is_put and has_same_columns and not seen.schema.differing(self._row, seen.versions):
            return
        method = "put" if is_put else "transact"
        table = self.table
        options = table._options(method, self._assigned or (), plan)
        if table._is_outdated(seen, options):
            raise SchemaChanged
        edit, _ = table._edit(method, self._key, seen, assigning(values), options)
        store(table._reader, self._key, seen, None, edit, options)

    def _replace(self, row: Row | None) -> None:
        self._row = row
        self._item = None
        self._copy_edits = lambda: None


def _checked(table: BaseTable[R]) -> BaseTable[R]:
    if not isinstance(table, BaseTable):
        raise TypeError(f"expected a table from db.table(), not {type(table).__name__}")
    table._refuse_causal("a transaction")
    return table
