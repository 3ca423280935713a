"""Runs an application's edit, and turns it into CQL assignments. This module sends no requests.

Invariant: an assignment names only what was edited, so concurrent edits of other columns, elements
and fields stay.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import compress
from operator import not_
from typing import Any

from ._requests import log
from ._schema import Schema, quote, quoted
from ._serialized import EditedSet, editable, fields, plain, same, serialized
from ._values import CausalSet, Row, stored


@dataclass
class Assignments:
    """The terms of an UPDATE with their values, and what decides whether it can be repeated."""

    terms: list[tuple[str, str, Any]] = field(default_factory=list)
    removes: bool = False
    appends: bool = False

    def add(self, column: str, operation: str, value: Any) -> None:
        self.terms.append((column, operation, value))

    def take(self, columns: set[str]) -> "Assignments":
        """Removes and returns the terms that assign these columns as a whole."""
        is_taken = [c in columns and operation == " = ?" for c, operation, _ in self.terms]
        taken = Assignments([*compress(self.terms, is_taken)])
        self.terms = [*compress(self.terms, map(not_, is_taken))]
        return taken

    def clause(self) -> tuple[str, list[Any]]:
        """Returns the SET clause, and its values."""
        text = ", ".join(quote(column) + operation for column, operation, _ in self.terms)
        return f"SET {text}", [value for *_, value in self.terms]


def assigning(columns: Mapping[str, Any]) -> Callable[[Row], None]:
    return lambda row: vars(row).update(columns)


def after_clearing(
    columns: Iterable[str], function: Callable[[Row], object]
) -> Callable[[Row], object]:
    def edit(row: Row) -> object:
        vars(row).update(dict.fromkeys(columns))
        return function(row)

    return edit


def editable_row(schema: Schema, row: Row) -> Row:
    return Row(**{column: editable(schema.kinds[column], row[column]) for column in row})


class Edit:
    """A row before and after an edit. Refuses an edit that a write would drop."""

    def __init__(self, schema: Schema, old: Row, function: Callable[[Row], object], method: str):
        self.schema = schema
        self._method = method
        self.old = old
        self.row = row = editable_row(schema, old)
        result = function(row)
        if result is not row and (isinstance(result, Row) or hasattr(result, "__await__")):
            raise TypeError("the function must change the row in place, and must not be async")
        self._refuse(set(row) ^ set(old))
        self._added = {c: row[c].added & row[c] for c in row if isinstance(row[c], EditedSet)}
        for column in row:
            row[column] = self._normalized(column)
        self.columns = {*schema.differing(row, [old]), *filter(self._added.get, row)}
        self._refuse(self.columns - set(schema.writable))
        if isinstance(result, dict) and not self.columns:
            problem = (
                f"an edit of {schema.name} returned a dict and changed nothing: change the row in "
                "place, or call update(key, column=value)"
            )
            # Another dict may be the result of a call such as `row.settings.setdefault(…)`.
            if result and result.keys() <= schema.types.keys():
                raise TypeError(problem)
            log.warning("%s", problem)

    def assignments(self, whole: set[str]) -> Assignments:
        """Writes the edit, and all of the columns in `whole`."""
        out = Assignments()
        for column in self.schema.writable:
            if column in whole:
                self._assign(out, column)
            elif column in self.columns:
                cql_type = self.schema.types[column]
                if cql_type.startswith(("set<", "map<")):
                    self._edit_elements(out, column)
                elif cql_type.startswith("list<"):
                    self._append(out, column)
                elif self.schema.has_fields(column) and self.row[column] is not None:
                    self._edit_fields(out, column)
                else:
                    self._assign(out, column)
        return out

    def only_adds(self) -> bool:
        """Whether the edit adds to sets or lists and does nothing else, so it suits any row."""
        return bool(self.columns) and all(map(self._is_addition, self.columns))

    def only_removes(self, column: str) -> bool:
        """Whether the edit writes no element or field of this column."""
        is_subset = self._parts(column, self.row) <= self._parts(column, self.old)
        return is_subset and not self._added.get(column)

    def deletes_counts(self) -> bool:
        """Returns whether a `CausalSet` has lost a key, as it does in a merge table."""
        sets = [c for c in self.columns if isinstance(self.old[c], CausalSet)]
        return any(self._keys(c, self.old) - self._keys(c, self.row) for c in sets)

    def _is_addition(self, column: str) -> bool:
        kind = self.schema.kinds[column]
        cql_type = self.schema.types[column]
        before = self.old[column]
        after = self.row[column]
        if cql_type.startswith("list<"):
            return same(kind, before, after[: len(before)])
        if not (isinstance(before, CausalSet) or cql_type.startswith("set<")):
            return False
        old, new = (
            {serialized(kind.subtypes[0], element, is_key=True) for element in elements}
            for elements in (before, after)
        )
        return old <= new

    def _parts(self, column: str, row: Row) -> Counter[Hashable]:
        kind = self.schema.kinds[column]
        value = row[column]
        if self.schema.has_fields(column):
            forms = enumerate(map(serialized, kind.subtypes, fields(kind, value)))
            return Counter((at, form) for at, form in forms if form is not None)
        if isinstance(value, Mapping):
            return Counter(tuple(map(serialized, kind.subtypes, entry)) for entry in value.items())
        return Counter(serialized(kind.subtypes[0], element) for element in value)

    def _keys(self, column: str, row: Row) -> set[Hashable]:
        of_key = self.schema.kinds[column].subtypes[0]
        return {serialized(of_key, key, is_key=True) for key in row[column].counts}

    def _refuse(self, columns: set[str]) -> None:
        if columns:
            names = quoted(sorted(columns))
            raise ValueError(f"{self._method}() cannot write {names}, only {self.schema.writable}")

    def _normalized(self, column: str) -> Any:
        value = plain(self.row[column])
        if isinstance(self.old[column], CausalSet):
            return self._counted(column, value)
        empty = self.schema.empty(column)
        if empty is None:
            return value
        if isinstance(value, str | bytes | int | float):
            cql_type = self.schema.types[column]
            raise TypeError(f"{quote(column)} needs a {cql_type}, not {type(value).__name__}")
        # A list can stand for a set, whose elements need not be hashable then.
        if isinstance(value, Mapping if isinstance(empty, dict) else list | tuple):
            return value
        return empty if value is None else type(empty)(stored(value))

    def _counted(self, column: str, new: Any) -> CausalSet[Any]:
        """Continues the stored counts, without which removed items could return."""
        if isinstance(new, str | bytes | Mapping):
            raise TypeError(f"a CausalSet column needs a set, not {type(new).__name__}")
        result = editable(self.schema.kinds[column], self.old[column])
        counts = result.counts
        wanted = set(map(counts.intern, new or ()))
        for element, count in new.counts.items() if isinstance(new, CausalSet) else ():
            counts[element] = max(count, counts.get(element, 0))
        result -= set(result) - wanted
        result.update(wanted - set(result))
        if self.schema.mode == "merge":
            # An even count could hide a concurrent addition, so a removal deletes the key.
            was = editable(self.schema.kinds[column], self.old[column]).counts
            counts = {key: n for key, n in counts.items() if n % 2 or n == was.get(key)}
        return CausalSet.from_counts(counts)

    def _assign(self, out: Assignments, column: str) -> None:
        value = stored(self.row[column])
        out.add(column, " = ?", value)
        is_collection = self.schema.empty(column) is not None
        out.removes |= value is None or is_collection or self.schema.has_fields(column)

    def _edit_elements(self, out: Assignments, column: str) -> None:
        of_key, *of_item = self.schema.kinds[column].subtypes
        before = stored(self.old[column]) or {}
        after = stored(self.row[column])
        old, new, again = (
            {serialized(of_key, key, is_key=True): key for key in keys}
            for keys in (before, after, self._added.get(column, ()))
        )

        def is_written(form: Any) -> bool:
            if form not in old or form in again:
                return True
            return bool(of_item) and not same(of_item[0], before[old[form]], after[new[form]])

        added = [key for form, key in new.items() if is_written(form)]
        removed = [key for form, key in old.items() if form not in new]
        # A siblings table does not take both `+=` and `-=` for one set.
        if added and removed and self.schema.mode == "siblings" and not of_item:
            return self._assign(out, column)
        if added:
            items = {key: after[key] for key in added} if of_item else added
            out.add(column, " += ?", items)
        if removed:
            out.add(column, " -= ?", removed)
            out.removes = True

    def _append(self, out: Assignments, column: str) -> None:
        before = self.old[column]
        after = self.row[column]
        if not same(self.schema.kinds[column], before, after[: len(before)]):
            return self._assign(out, column)
        out.add(column, " += ?", after[len(before) :])
        out.appends = True

    def _edit_fields(self, out: Assignments, column: str) -> None:
        kind = self.schema.kinds[column]
        values = (fields(kind, row[column]) for row in (self.old, self.row))
        for name, of_field, old, new in zip(kind.fieldnames, kind.subtypes, *values, strict=True):
            if not same(of_field, old, new):
                out.add(column, f".{quote(name)} = ?", new)
                out.removes |= new is None
