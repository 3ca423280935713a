"""Converts the values of every request and result between Python's types and cassandra-driver's.

The session is not changed, so its other users keep the driver's values. This module does no I/O.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from cassandra import cqltypes
from cassandra.query import UNSET_VALUE

from ._scalars import TimeZoneError, read_date, read_float, read_time, read_timestamp
from ._serialized import TO_DRIVER, fields, is_float_vector
from ._values import _FrozenMap

_FROM_DRIVER: dict[Any, Callable[[Any], Any]] = {
    cqltypes.DateType: read_timestamp,
    cqltypes.TimestampType: read_timestamp,
    cqltypes.SimpleDateType: read_date,
    cqltypes.TimeType: read_time,
    cqltypes.FloatType: read_float,
}


def decoded_rows(kinds: Sequence[Any] | None, rows: Iterable[Any]) -> list[tuple[Any, ...]]:
    """Converts a page of a result, whose columns have these types."""
    converted = [(at, kind) for at, kind in enumerate(kinds or ()) if _needs_decoding(kind)]
    result = []
    for row in rows:
        values = list(row)
        for at, kind in converted:
            values[at] = _decoded(kind, values[at], False)
        result.append(tuple(values))
    return result


def bindable(columns: Sequence[Any], values: Any) -> Any:
    """Converts the values for these markers of a prepared statement. Refuses a naive datetime."""
    if isinstance(values, dict):
        values = [values.get(column.name, UNSET_VALUE) for column in columns]
    result = list(values)
    for at, column in enumerate(columns):
        if _has_times(column.type):
            try:
                result[at] = _encoded(column.type, result[at])
            except (TimeZoneError, TypeError) as error:
                kind = TypeError if isinstance(error, TypeError) else ValueError
                raise kind(f'invalid value for the column "{column.name}": {error}') from error
    return result


def _subtypes(kind: Any) -> Sequence[Any]:
    is_vector = issubclass(kind, cqltypes.VectorType)
    subtypes: Sequence[Any] = (kind.subtype,) if is_vector else kind.subtypes
    return subtypes


def _needs_decoding(kind: Any) -> bool:
    return kind in _FROM_DRIVER or bool(_subtypes(kind))


def _has_times(kind: Any) -> bool:
    return kind in TO_DRIVER or any(map(_has_times, _subtypes(kind)))


def _decoded(kind: Any, value: Any, is_hashed: bool) -> Any:
    """Collections become Python's own, and hashable ones in sets and the keys of maps."""
    if convert := _FROM_DRIVER.get(kind):
        return convert(value)
    subtypes = _subtypes(kind)
    if value is None or not subtypes:
        return value
    if issubclass(kind, cqltypes.TupleType):
        return _decoded_record(kind, value, is_hashed)
    if issubclass(kind, cqltypes.MapType):
        of_key, of_item = subtypes
        # The driver's map finds a key by serializing it again, which fails for a far timestamp.
        pairs = getattr(value, "_items", None) or value.items()
        items = {_decoded(of_key, k, True): _decoded(of_item, v, is_hashed) for k, v in pairs}
        return _FrozenMap(items) if is_hashed else items
    is_set = issubclass(kind, cqltypes.SetType)
    if is_float_vector(kind):
        pass  # Shortening each number would more than double the time to read an embedding.
    elif convert := _FROM_DRIVER.get(subtypes[0]):
        value = map(convert, value)
    elif _needs_decoding(subtypes[0]):
        value = (_decoded(subtypes[0], element, is_hashed or is_set) for element in value)
    if is_set:
        return frozenset(value) if is_hashed else set(value)
    return tuple(value) if is_hashed else list(value)


def _decoded_record(kind: Any, value: Any, is_hashed: bool) -> Any:
    pairs = zip(kind.subtypes, fields(kind, value), strict=True)
    parts = [_decoded(of_part, part, is_hashed) for of_part, part in pairs]
    if isinstance(value, tuple):
        return getattr(value, "_make", tuple)(parts)
    named = dict(zip(kind.fieldnames, parts, strict=True))
    if isinstance(value, Mapping):
        return _FrozenMap(named) if is_hashed else named
    # The class is registered with the session. Its constructor must not run twice.
    for name, part in named.items():
        with suppress(AttributeError):
            if part is not getattr(value, name):
                object.__setattr__(value, name, part)
    return value


def _encoded(kind: Any, value: Any) -> Any:
    if convert := TO_DRIVER.get(kind):
        return convert(value)
    if value is None or value is UNSET_VALUE or isinstance(value, str) or not _has_times(kind):
        return value
    subtypes = _subtypes(kind)
    if issubclass(kind, cqltypes.UserType):
        return tuple(map(_encoded, subtypes, fields(kind, value)))
    if issubclass(kind, cqltypes.TupleType):
        return (*map(_encoded, subtypes, value), *value[len(subtypes) :])
    if issubclass(kind, cqltypes.MapType):
        if not isinstance(value, Mapping):
            raise TypeError(f"expected dict, not {type(value).__name__}")
        of_key, of_item = subtypes
        return _Pairs((_encoded(of_key, k), _encoded(of_item, v)) for k, v in value.items())
    return [_encoded(subtypes[0], element) for element in value]


class _Pairs(list[tuple[Any, Any]]):
    """A map for cassandra-driver, whose keys need not be hashable."""

    def items(self) -> "_Pairs":
        return self
