"""Compares values as the nodes store them, also inside the collections that an edit gets.

Python's equality is not CQL's. A set that was read does not contain the microseconds or the 64-bit
float that were written, and instances of a registered class never equal each other.

A `kind` is cassandra-driver's class for a CQL type.
"""

import struct
from collections.abc import Callable, Hashable, Iterable, Mapping
from collections.abc import Set as AbstractSet
from copy import deepcopy
from decimal import Decimal
from typing import Any

from cassandra import cqltypes

from ._scalars import TimeZoneError, milliseconds, stored_time
from ._values import CausalSet, stored

PROTOCOL_VERSION = 4
TEXTS = "ascii", "text", "varchar"
INTEGERS = "tinyint", "smallint", "int", "bigint", "varint"
TO_DRIVER: dict[Any, Callable[[Any], Any]] = {
    cqltypes.DateType: milliseconds,
    cqltypes.TimestampType: milliseconds,
    cqltypes.TimeType: stored_time,
}
"""What a value passes through before cassandra-driver serializes it."""


def serialized(kind: Any, value: Any, is_key: bool = False) -> Hashable:
    """Returns the bytes of a value's parts. `is_key` compares like set elements and map keys."""
    if value is None:
        return None
    try:
        if not kind.subtypes or isinstance(value, str):
            if is_key and kind is cqltypes.DecimalType:  # 1.0 and 1.00 are the same key.
                return Decimal(value)
            if convert := TO_DRIVER.get(kind):
                value = convert(value)
            return bytes(kind.serialize(value, PROTOCOL_VERSION))
        value = stored(value)
        if issubclass(kind, cqltypes.TupleType):
            parts = zip(kind.subtypes, fields(kind, value), strict=True)
            return tuple(serialized(of_part, part, is_key) for of_part, part in parts)
        if issubclass(kind, cqltypes.MapType):
            of_key, of_item = kind.subtypes
            return frozenset(
                (serialized(of_key, key, is_key), serialized(of_item, item, is_key))
                for key, item in value.items()
            )
        elements = (serialized(kind.subtypes[0], element, is_key) for element in value)
        return frozenset(elements) if issubclass(kind, cqltypes.SetType) else tuple(elements)
    except TimeZoneError:  # Or else removing a naive datetime from a set would do nothing.
        raise
    except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError, struct.error):
        # It differs from all valid values. Binding it will name the error.
        return repr(value)


def same(kind: Any, first: Any, second: Any) -> bool:
    return first is second or serialized(kind, first) == serialized(kind, second)


def fields(kind: Any, value: Any) -> list[Any]:
    """Returns the fields of a tuple or a user-defined value."""
    if value is None or isinstance(value, tuple | list):
        given = list(value or ())
        if len(given) > len(kind.subtypes):
            raise ValueError(f"{kind.typename} has {len(kind.subtypes)} fields, not {len(given)}")
        return given + [None] * (len(kind.subtypes) - len(given))
    if isinstance(value, Mapping):
        return [value[name] for name in kind.fieldnames]
    if not any(hasattr(value, name) for name in kind.fieldnames):
        raise TypeError(f"{type(value).__name__} has none of the fields of {kind.typename}")
    return [getattr(value, name, None) for name in kind.fieldnames]


def editable(kind: Any, value: Any) -> Any:
    """Returns a deep copy, whose sets and maps find a key by its serialized form."""
    if isinstance(value, CausalSet):
        copy = CausalSet[Any]()
        copy.counts = EditedMap(deepcopy(value.counts), _key_interner(kind))
        return copy
    if isinstance(value, set) and issubclass(kind, cqltypes.SetType):
        return EditedSet(deepcopy(value), _key_interner(kind))
    if isinstance(value, dict) and issubclass(kind, cqltypes.MapType):
        items = {deepcopy(key): editable(kind.subtypes[1], item) for key, item in value.items()}
        return items if has_plain_keys(kind) else EditedMap(items, _key_interner(kind))
    if isinstance(value, list) and issubclass(kind, cqltypes.ListType):
        return [editable(kind.subtypes[0], element) for element in value]
    if isinstance(value, tuple) and issubclass(kind, cqltypes.TupleType):
        return getattr(value, "_make", tuple)(map(editable, kind.subtypes, value))
    return deepcopy(value)


def plain(value: Any) -> Any:
    """Converts edited collections and numpy's arrays of numbers to Python's own collections."""
    if isinstance(value, EditedSet):
        return set(value)
    if type(value) in (dict, EditedMap):
        return {key: plain(item) for key, item in value.items()}
    if type(value) in (list, tuple) or hasattr(value, "_make"):
        return getattr(value, "_make", type(value))(map(plain, value))
    is_numeric = hasattr(value, "__array__") and getattr(value.dtype, "kind", "") in set("biufU")
    return value.tolist() if is_numeric else value


def has_plain_keys(kind: Any) -> bool:
    """Whether Python compares the keys of this map type as the nodes do."""
    return kind.subtypes[0].typename in (*TEXTS, *INTEGERS)


def is_float_vector(kind: Any) -> bool:
    return getattr(kind, "subtype", None) is cqltypes.FloatType


def interner(form: Callable[[Any], Hashable]) -> Callable[[Any], Any]:
    """Returns a function that maps all keys with one form to the first that it has seen."""
    first: dict[Hashable, Any] = {}
    return lambda key: first.setdefault(form(key), key)


def _key_interner(kind: Any) -> Callable[[Any], Any]:
    return interner(lambda key: serialized(kind.subtypes[0], key, is_key=True))


class EditedSet(set[Any]):
    """Records additions, because adding a present element must outlive a concurrent removal."""

    def __init__(self, elements: Iterable[Any] = (), intern: Any = lambda key: key) -> None:
        super().__init__(map(intern, elements))
        self.intern = intern
        self.added: set[Any] = set()

    def add(self, element: Any) -> None:
        self.update([element])

    def update(self, *others: Iterable[Any]) -> None:
        elements = {self.intern(element) for other in others for element in other}
        self.added |= elements
        super().update(elements)

    def __ior__(self, other: Any) -> "EditedSet":  # type: ignore[misc]  # noqa: PYI034
        if not isinstance(other, AbstractSet):
            return NotImplemented
        self.update(other)
        return self

    def __reduce__(self) -> Any:
        return set, (list(self),)

    def __repr__(self) -> str:
        return repr(set(self))


class EditedMap(dict[Any, Any]):
    def __init__(self, items: Any = (), intern: Any = lambda key: key) -> None:
        self.intern = intern
        self.update(items)

    def update(self, items: Any = (), /, **named: Any) -> None:
        for key, item in dict(items, **named).items():
            self[key] = item

    def copy(self) -> "EditedMap":
        return EditedMap(self, self.intern)

    def __ior__(self, other: Any) -> "EditedMap":  # type: ignore[misc]  # noqa: PYI034
        self.update(other)
        return self

    def __reduce__(self) -> Any:
        return dict, (list(self.items()),)


def _taking_key(method: Any) -> Any:
    return lambda self, key, *rest: method(self, self.intern(key), *rest)


def _taking_sets(method: Any) -> Any:
    def call(self: EditedSet, *others: Iterable[Any]) -> Any:
        if method.__name__.startswith("__") and not isinstance(others[0], AbstractSet):
            return NotImplemented
        result = method(self, *(set(map(self.intern, other)) for other in others))
        if type(result) is set:
            result = EditedSet(result, self.intern)
            result.added |= self.added
        return result

    return call


_MAP_METHODS = "__contains__ __getitem__ __setitem__ __delitem__ get pop setdefault"
_SET_OPERATIONS = """
    copy union difference intersection symmetric_difference isdisjoint issubset issuperset
    difference_update intersection_update symmetric_difference_update __le__ __lt__ __ge__ __gt__
    __or__ __ror__ __sub__ __rsub__ __isub__ __and__ __rand__ __iand__ __xor__ __rxor__ __ixor__
"""
for _name in _MAP_METHODS.split():
    setattr(EditedMap, _name, _taking_key(getattr(dict, _name)))
for _name in "__contains__", "discard", "remove":
    setattr(EditedSet, _name, _taking_key(getattr(set, _name)))
for _name in _SET_OPERATIONS.split():
    setattr(EditedSet, _name, _taking_sets(getattr(set, _name)))
