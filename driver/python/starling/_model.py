"""What an application gets for a row: a `Row`, or an object of its class. This module does no I/O.

Reads, merges and writes work on rows. A model converts them at the table's methods.
"""

from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from typing import Any

from ._classes import Class
from ._codecs import INVALID_VALUE, Codec, Counted, Field, codec
from ._errors import InvalidRow
from ._requests import log
from ._schema import Schema, quote
from ._serialized import EditedMap, EditedSet, has_plain_keys, interner
from ._values import CausalSet, Row, Rule, T, merge, newest, union

Editor = Callable[[Any], object]


class Model:
    """The model of an untyped table, which converts nothing."""

    cls: Any = None

    def by_column(self, arguments: dict[str, T]) -> dict[str, T]:
        """Replaces the names of fields in keyword arguments with those of their columns."""
        return arguments

    def encode(self, values: dict[str, Any]) -> dict[str, Any]:
        """Converts the application's values of these columns."""
        return values

    def decode(self, row: Row) -> Any:
        return row

    def decode_written(self, row: Row, columns: Iterable[str]) -> Any:
        """Decodes a row before these columns of it are written."""
        return row

    def refuse_clearing(
        self, versions: list[Row], old: Row, new: Row, assigned: Collection[str]
    ) -> None:
        """Refuses a write that loses a field which a nested class omits. `old` is the merge."""

    def decode_key(self, key: Iterable[Any]) -> tuple[Any, ...]:
        """Converts the first columns of a primary key."""
        return tuple(key)

    def editor(self, function: Editor) -> Editor:
        """Turns the application's edit into the edit of a row."""
        return function

    def tracked(self, row: Row) -> tuple[Any, Callable[[], None]]:
        """Returns what the application edits, and a function that copies its edits to the row."""
        return row, lambda: None

    def merge(self, rule: Rule, column: str, versions: list[Row], values: list[Any]) -> Any:
        return merge(rule, values)


class ClassModel(Model):
    """Maps the fields of a class to their columns."""

    def __init__(self, schema: Schema, cls: Any, rules: dict[str, Rule]) -> None:
        self._schema = schema
        self._class = Class(cls)
        self._columns = self._class.columns(schema.types)
        self._rules = self.by_column(rules)
        self.cls = cls
        self.fields: dict[str, Field] = {}
        """The field of each column that the class has."""
        for name, column in self._columns.items():
            if column not in schema.types:
                kind = "static" if schema.is_static else "regular"
                named = f"{cls.__name__}.{name}" + f" ({quote(column)})" * (column != name)
                raise ValueError(f"{named} is no key column and no {kind} column of {schema.name}")
            hint, default, _ = self._class.members[name]
            try:
                self.fields[column] = Field(name, self._codec(column, hint), hint, default)
            except TypeError as error:
                message = f"{cls.__name__}.{name} cannot be a column of {schema.name}: {error}"
                raise TypeError(message) from None
        if missing := [column for column in schema.key if column not in self.fields]:
            raise ValueError(f"{cls.__name__} lacks the key column {missing[0]!r} of {schema.name}")
        self._counters = [name for name in self.fields if schema.types[name] == "counter"]
        # The nodes do not tell these columns' null from their empty value.
        self._empty_if_null: dict[str, Any] = dict.fromkeys(self._counters, 0)
        for name, field in self.fields.items():
            if field.is_required and schema.has_fields(name):
                self._empty_if_null[name] = ()
        self._none_if_empty = [
            name
            for name, field in self.fields.items()
            if field.default is None and schema.empty(name) is not None
        ]
        self._nesting = {c: it.inner for c, it in self.fields.items() if it.inner.nested}

    @property
    def omits_nested_fields(self) -> bool:
        """Whether a write without a read could clear a field, by the types of the last read."""
        return any(it.omits_fields(self._schema.kinds[c]) for c, it in self._nesting.items())

    def columns(self, item: Any) -> dict[str, Any]:
        """Converts all fields of an object, except the counters that have not counted."""
        self._class.check(item)
        values = {}
        try:
            for column, field in self.fields.items():
                value = getattr(item, field.name)
                if column not in self._counters or value:
                    values[column] = (field if value is None else field.inner).encode(value)
        except INVALID_VALUE as error:
            raise _invalid_value(column, error) from error
        return values

    def by_column(self, arguments: dict[str, T]) -> dict[str, T]:
        result = {self._columns.get(name, name): value for name, value in arguments.items()}
        if len(result) < len(arguments):
            raise ValueError(f"two of {', '.join(arguments)} name the same column")
        return result

    def encode(self, values: dict[str, Any]) -> dict[str, Any]:
        return {column: self._encode(column, value) for column, value in values.items()}

    def decode(self, row: Row) -> Any:
        values = vars(row)
        if self._empty_if_null or self._none_if_empty:
            values = values | {c: values.get(c) or None for c in self._none_if_empty}
            values |= {c: it for c, it in self._empty_if_null.items() if values.get(c) is None}
        arguments: dict[str, Any] = {}
        name = None
        try:
            for name, field in self.fields.items():
                field.decode_into(arguments, values.get(name))
            name = None
            return self._class.build(arguments)
        except INVALID_VALUE as error:
            raise self._invalid(row, name, error) from error

    def decode_written(self, row: Row, columns: Iterable[str]) -> Any:
        try:
            item = self.decode(row)
        except InvalidRow as error:
            error.args = (f"nothing was written, because then {error}",)
            raise
        for name in columns:
            if (field := self.fields.get(name)) and row[name]:
                written = field.inner.decode(row[name])
                read = getattr(item, field.name)
                if read != written and field.form(read) != field.form(written):
                    log.warning("%s changes the written %r when it reads it", self.cls, name)
        return item

    def refuse_clearing(
        self, versions: list[Row], old: Row, new: Row, assigned: Collection[str]
    ) -> None:
        for column, inner in self._nesting.items():
            merged, written = vars(old).get(column), vars(new).get(column)
            values = [vars(version).get(column) for version in versions]
            if column in assigned:
                steps = [(value, written) for value in values]
            else:
                steps = [(merged, written)]
                if not any(value is merged for value in values):  # A rule has built it.
                    steps += [(value, merged) for value in values]
            for before, after in steps:
                if name := inner.clears(before, after):
                    raise ValueError(
                        f"writing {quote(column)} would clear the stored field {name}: add it to "
                        "the nested class, or remove the old value first"
                    )

    def decode_key(self, key: Iterable[Any]) -> tuple[Any, ...]:
        parts = []
        for column, value in zip(self._schema.key, key, strict=False):
            try:
                parts.append(self.fields[column].inner.decode(value))
            except INVALID_VALUE:
                parts.append(value)
        return tuple(parts)

    def editor(self, function: Editor) -> Editor:
        def edit(row: Row) -> object:
            item, copy_edits = self.tracked(row)
            result = function(item)
            if isinstance(result, self.cls) and result is not item:
                raise TypeError("the function must change the object in place")
            copy_edits()
            return None if result is item else result

        return edit

    def tracked(self, row: Row) -> tuple[Any, Callable[[], None]]:
        item = self.decode(row)
        tracked = {name: self._track(item, name) for name in self.fields}
        before = {name: self.fields[name].form(it) for name, it in tracked.items()}

        def copy_edits() -> None:
            self._class.check(item)
            for name, field in self.fields.items():
                value = getattr(item, field.name)
                old = vars(row).get(name)
                if field.form(value) != before[name]:
                    row[name] = self._encode(name, value, old)
                    if old is None and value is not None:
                        row[name] = self._without_defaults(name, value) or row[name]
                sets = [it for it in (tracked[name], value) if isinstance(it, EditedSet)]
                if old and value and (added := [x for it in sets for x in it.added if x in value]):
                    row[name] = _added_again(row[name], self._encode(name, added, old), old)

        return item, copy_edits

    def merge(self, rule: Rule, column: str, versions: list[Row], values: list[Any]) -> Any:
        if rule in (CausalSet, newest, union):
            return merge(rule, values)
        field = self._field(column)
        try:
            decoded = [None if it is None else field.inner.decode(it) for it in values]
        except INVALID_VALUE as error:
            raise self._invalid(versions[0], column, error) from error
        merged = merge(rule, decoded)
        chosen = (old for old, it in zip(values, decoded, strict=True) if it is merged)
        return next(chosen, None) or self._encode(column, merged)

    def _codec(self, column: str, hint: Any) -> Codec:
        kind = self._schema.kinds[column]
        is_counted = self._rules.get(column) is CausalSet and kind.typename == "map"
        return Counted(kind, hint) if is_counted else codec(kind, hint)

    def _field(self, column: str) -> Field:
        """Returns a field, also for a column that the class omits."""
        if field := self.fields.get(column):
            return field
        inner = self._codec(column, Any) if column in self._schema.types else Codec(None)
        return Field(column, inner, Any)

    def _encode(self, column: str, value: Any, old: Any = None) -> Any:
        try:
            return self._field(column).encode(value, old)
        except INVALID_VALUE as error:
            raise _invalid_value(column, error) from error

    def _track(self, item: Any, name: str) -> Any:
        """Makes a set record additions. It also finds a key that storing has rounded."""
        field = self.fields[name]
        value = getattr(item, field.name)
        if type(value) is set:
            value = EditedSet(value, interner(field.inner.key_form))
        elif type(value) is dict and not has_plain_keys(field.kind):
            value = EditedMap(value, interner(field.inner.key_form))
        else:
            return value
        object.__setattr__(item, field.name, value)  # pydantic's assignment could copy it.
        return value

    def _without_defaults(self, name: str, value: Any) -> Any:
        """Encodes the edit of a null user-defined value, if its other fields can stay null."""
        if name in self._schema.types and self._schema.has_fields(name):
            with suppress(ValueError):
                parts = self._encode(name, value, old=())
                return parts if any(part is not None for part in parts) else None
        return None

    def _invalid(self, row: Row, column: str | None, error: Exception) -> InvalidRow:
        key = self.decode_key(row[column] for column in self._schema.key)
        # The message is logged, and a validator's error can quote a user's text.
        cause = str(error).encode("unicode_escape").decode()
        place = f" in the column {quote(column)}" if column else ""
        message = f"the row {key!r} of {self._schema.name} is no {self.cls.__name__}{place}"
        return InvalidRow(f"{message}: {cause}", key)


def _invalid_value(column: str, error: Exception) -> Exception:
    kind = TypeError if isinstance(error, TypeError) else ValueError
    return kind(f"invalid value for the column {quote(column)}: {error}")


def _added_again(elements: Any, added: Any, old: Any) -> Any:
    """Marks the elements of a stored set that were added although they were present."""
    result = elements if isinstance(elements, CausalSet | EditedSet) else EditedSet(elements)
    result.update([element for element in added if element in old])
    return result
