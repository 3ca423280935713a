"""Converts between the values of annotated classes and those of a `Row`. This module does no I/O.

Invariant: an edited value keeps the stored form of its unchanged parts. A default therefore stays
null, and a field that the class omits keeps its value. `clears` finds where that is impossible.
"""

import operator
import struct
from collections import Counter, abc
from collections.abc import Callable, Hashable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from ipaddress import IPv4Address, IPv6Address, ip_address
from itertools import zip_longest
from numbers import Integral, Real
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin
from uuid import UUID

from cassandra import cqltypes

from . import _scalars
from ._classes import NO_DEFAULT, Class
from ._serialized import (
    INTEGERS,
    PROTOCOL_VERSION,
    TEXTS,
    fields,
    is_float_vector,
    plain,
    serialized,
)
from ._values import CausalSet, _FrozenMap, stored

INVALID_VALUE = (ArithmeticError, TypeError, ValueError, struct.error)

_ADDRESSES = IPv4Address, IPv6Address
_PYTHON_TYPES: dict[str, type] = {
    **dict.fromkeys([*TEXTS, "inet"], str),
    **dict.fromkeys([*INTEGERS, "counter"], int),
    **dict.fromkeys(["float", "double"], float),
    **dict.fromkeys(["uuid", "timeuuid"], UUID),
    "blob": bytes,
    "boolean": bool,
    "date": date,
    "decimal": Decimal,
    "duration": timedelta,
    "time": time,
    "timestamp": datetime,
}
# pydantic's annotations for constrained values of the plain types.
_MARKERS = {
    **dict.fromkeys(TEXTS, ("EmailStr",)),
    "date": ("FutureDate", "PastDate"),
    "inet": ("IPvAnyAddress",),
    "timestamp": ("AwareDatetime", "FutureDatetime", "PastDatetime"),
}
_ACCEPTED: dict[str, Any] = {
    **dict.fromkeys([*INTEGERS, "counter"], Integral),
    **dict.fromkeys(["float", "double"], Real),
    "blob": (bytes, bytearray, memoryview),
    "decimal": (Decimal, int),
    "inet": (str, *_ADDRESSES),
}
# Serializing checks their range or their characters.
_CHECKED = *TEXTS, *INTEGERS, "counter", "decimal", "duration"


class Codec:
    """Converts the values of one CQL type. This base class leaves them unchanged."""

    def __init__(self, kind: Any) -> None:
        self.kind = kind
        self.nested: list[_Record] = []
        """The codecs of the nested classes, at any depth."""

    def decode(self, value: Any) -> Any:
        return value

    def encode(self, value: Any, old: Any = None) -> Any:
        """Checks and converts a value. `old` is the stored value that it is an edit of."""
        return value

    def form(self, value: Any, is_key: bool = False) -> Hashable:
        """Returns what identifies an application's value, even an invalid one."""
        try:
            return serialized(self.kind, self.encode(value), is_key)
        except INVALID_VALUE:
            return repr(value)

    def key_form(self, key: Any) -> Hashable:
        """Returns what identifies an element of a set, or a key of a map."""
        return repr(key)

    def rewrite(self, before: Any, after: Any, old: Any) -> Any:
        """Encodes `after`, unless it equals `before`, which was decoded from `old`."""
        return old if self.form(before) == self.form(after) else self.encode(after, old)

    def omitted(self, value: Any) -> str | None:
        """Names a field that is set in a stored value, and that a nested class omits."""
        return None

    def clears(self, old: Any, new: Any) -> str | None:
        """Names such a field that `new` loses. Removing a whole value or element loses none."""
        return None

    def omits_fields(self, kind: Any) -> bool:
        """Whether a nested class may omit a field of the column's current type."""
        if self.nested and kind.cass_parameterized_type() != self.kind.cass_parameterized_type():
            return True
        return any(it.is_partial for it in self.nested)


class Field(Codec):
    """A column, or a part of a user-defined value or a tuple. Only these can be null."""

    def __init__(self, name: Any, inner: Codec, hint: Any, default: Any = NO_DEFAULT) -> None:
        super().__init__(inner.kind)
        self.name = name
        self.inner = inner
        self.default = default
        is_optional = not {NoneType, Any}.isdisjoint(_options(hint))
        self.takes_none = default is None or (is_optional and default is NO_DEFAULT)
        self.is_required = default is NO_DEFAULT and not is_optional

    def decode_into(self, arguments: dict[Any, Any], value: Any) -> None:
        """Adds the field to the arguments of its class, unless that has a default for a null."""
        if value is not None:
            arguments[self.name] = self.inner.decode(value)
        elif self.takes_none:
            arguments[self.name] = None
        elif self.is_required:
            raise ValueError(f"the required field {self.name!r} is null")

    def encode(self, value: Any, old: Any = None) -> Any:
        if value is not None:
            return self.inner.encode(value, old)
        if not self.takes_none:
            result = "be unreadable" if self.is_required else "read as its default"
            raise ValueError(f"None in the field {self.name!r} would {result}")
        return None


def codec(kind: Any, hint: Any, is_hashed: bool = False) -> Codec:
    """Checks that an annotation fits a CQL type. Set elements and map keys are `is_hashed`."""
    options = [it for it in _options(hint) if it is not NoneType]
    if kind.typename in _PYTHON_TYPES:
        return _Scalar(kind, options)
    hint = options[0] if len(options) == 1 else hint
    origin = get_origin(hint) or hint
    arguments = get_args(hint)
    if issubclass(kind, cqltypes.UserType):
        return Codec(kind) if hint is Any else _user_type(kind, Class(hint), is_hashed)
    if issubclass(kind, cqltypes.TupleType):
        if origin in (Any, tuple) and len(arguments) in (0, len(kind.subtypes)):
            return _tuple(kind, arguments or [Any] * len(kind.subtypes), is_hashed)
    elif issubclass(kind, cqltypes.MapType):
        if origin in (Any, dict, abc.Mapping, abc.MutableMapping):
            return _Map(kind, *(arguments or (Any, Any)), is_hashed=is_hashed)
    elif issubclass(kind, cqltypes.SetType):
        if origin in (Any, set, frozenset, abc.Set, abc.MutableSet):
            make = frozenset if is_hashed or origin is frozenset else set
            return _Elements(kind, codec(kind.subtypes[0], (*arguments, Any)[0], True), make)
    elif origin in (Any, list, abc.Sequence, abc.MutableSequence) or _is_variadic(hint):
        of_element = getattr(kind, "subtype", None) or kind.subtypes[0]  # A vector, or a list.
        element = codec(of_element, (*arguments, Any)[0], is_hashed)
        if is_float_vector(kind) and isinstance(element, _Scalar):
            element.to_stored = _scalars.rounded_float  # Its numbers are not shortened.
        return _Elements(kind, element, tuple if is_hashed or origin is tuple else list)
    raise TypeError(f"{_name(hint)} does not fit {kind.cql_parameterized_type()}")


class Counted(Codec):
    """A set in a `map<T, int>` column with the rule `CausalSet`."""

    def __init__(self, kind: Any, hint: Any) -> None:
        super().__init__(kind)
        [hint, *_] = (it for it in _options(hint) if it is not NoneType)
        self._origin = get_origin(hint) or hint
        if self._origin not in (Any, CausalSet, set, frozenset, abc.Set, abc.MutableSet):
            raise TypeError(f"the rule CausalSet needs a set, not {_name(hint)}")
        self._counts = _Map(kind, (*get_args(hint), Any)[0], int, is_hashed=False)
        self.nested = self._counts.nested

    def decode(self, value: Any) -> Any:
        elements = CausalSet.from_counts(self._counts.decode(stored(value)))
        if self._origin is CausalSet:
            return elements
        return frozenset(elements) if self._origin is frozenset else set(elements)

    def encode(self, value: Any, old: Any = None) -> Any:
        _require(value, (abc.Set, list, tuple), "set")
        counts = value.counts if isinstance(value, CausalSet) else dict.fromkeys(value, 1)
        return CausalSet.from_counts(self._counts.encode(counts, stored(old)))

    def key_form(self, key: Any) -> Hashable:
        return self._counts.key_form(key)

    def clears(self, old: Any, new: Any) -> str | None:
        return self._counts.clears(dict.fromkeys(old or ()), dict.fromkeys(new or ()))


class _Scalar(Codec):
    def __init__(self, kind: Any, options: list[Any]) -> None:
        super().__init__(kind)
        name = kind.typename
        self._type = _PYTHON_TYPES[name]
        self._accepted = _ACCEPTED.get(name, self._type)
        self.to_stored, self._from_stored = _CONVERSIONS.get(name, (None, None))
        self._is_checked = name in _CHECKED
        self._enum: Any = None
        if name == "inet" and options and set(options) <= set(_ADDRESSES):
            self._from_stored = ip_address
            return
        if len(options) == 1 and isinstance(options[0], type) and issubclass(options[0], Enum):
            self._enum = options[0]
            options = [type(member.value) for member in self._enum]
        for option in options:
            if option not in (Any, self._type) and _name(option) not in _MARKERS.get(name, ()):
                found = f"{_name(self._enum)} with values of " * bool(self._enum) + _name(option)
                raise TypeError(f"{found} does not fit {name}, which needs {_name(self._type)}")

    def decode(self, value: Any) -> Any:
        if value is None:
            raise ValueError(f"a collection has an empty {self.kind.typename}")
        value = self._from_stored(value) if self._from_stored else value
        return self._enum(value) if self._enum else value

    def encode(self, value: Any, old: Any = None) -> Any:
        if self._enum and value is not None:
            value = self._enum(value).value
        if type(value) is not self._type:
            _require(value, self._accepted, _name(self._type))
        value = self.to_stored(value) if self.to_stored else value
        if self._is_checked:
            self.kind.serialize(value, PROTOCOL_VERSION)
        return value


class _Elements(Codec):
    """A set, a list or a vector."""

    def __init__(self, kind: Any, element: Codec, make: Any) -> None:
        super().__init__(kind)
        self._element = element
        self._make = make
        self._is_set = make in (set, frozenset)
        self.nested = element.nested

    def decode(self, value: Any) -> Any:
        return self._make(map(self._element.decode, value))

    def encode(self, value: Any, old: Any = None) -> Any:
        value = value if isinstance(value, abc.Set | list | tuple) else plain(value)
        _require(value, (list, tuple, abc.Set if self._is_set else ()), _name(self._make))
        size = getattr(self.kind, "vector_size", len(value))
        if len(value) != size:
            raise ValueError(f"expected {size} elements, not {len(value)}")
        return self._make(_encode_elements(self._element, value, old))

    def key_form(self, key: Any) -> Hashable:
        return self._element.form(key, is_key=True)

    def omitted(self, value: Any) -> str | None:
        return _first(map(self._element.omitted, value or ()))

    def clears(self, old: Any, new: Any) -> str | None:
        return self.omitted(_replaced(self._element.kind, old, new))


class _Map(Codec):
    def __init__(self, kind: Any, key_hint: Any, item_hint: Any, *, is_hashed: bool) -> None:
        super().__init__(kind)
        self._key = codec(kind.subtypes[0], key_hint, True)
        self._item = codec(kind.subtypes[1], item_hint, is_hashed)
        self._make = _FrozenMap if is_hashed else dict
        self.nested = self._key.nested + self._item.nested

    def decode(self, value: Any) -> Any:
        return self._make((self._key.decode(k), self._item.decode(v)) for k, v in value.items())

    def encode(self, value: Any, old: Any = None) -> Any:
        _require(value, abc.Mapping, "dict")
        result: dict[Any, Any] = self._make()
        for key, item in zip(_encode_elements(self._key, value, old), value.values(), strict=True):
            if old and key in old:
                result[key] = self._item.rewrite(self._item.decode(old[key]), item, old[key])
            else:
                result[key] = self._item.encode(item)
        return result

    def key_form(self, key: Any) -> Hashable:
        return self._key.form(key, is_key=True)

    def omitted(self, value: Any) -> str | None:
        pairs = (value or {}).items()
        return _first(self._key.omitted(key) or self._item.omitted(item) for key, item in pairs)

    def clears(self, old: Any, new: Any) -> str | None:
        if not (old and new):
            return None
        renamed = {key: old[key] for key in _replaced(self._key.kind, old, new)}
        kept = (self._item.clears(item, new.get(key)) for key, item in old.items())
        return self.omitted(renamed) or _first(kept)


class _Record(Codec):
    """A user-defined value or a tuple. `parts` has the fields by their position."""

    def __init__(self, kind: Any, parts: dict[int, Field], shape: Class | None) -> None:
        super().__init__(kind)
        self._parts = parts
        self._shape = shape
        self.is_partial = len(parts) < len(kind.subtypes)
        self.nested = [it for part in parts.values() for it in part.inner.nested]
        self.nested += [self] if shape else []

    def decode(self, value: Any) -> Any:
        values = self._values(value)
        arguments: dict[Any, Any] = {}
        for at, part in self._parts.items():
            part.decode_into(arguments, values[at])
        return self._shape.build(arguments) if self._shape else tuple(arguments.values())

    def encode(self, value: Any, old: Any = None) -> Any:
        if self._shape:
            _require(value, self._shape.cls, _name(self._shape.cls))
            self._shape.check(value)
        else:
            _require(value, tuple, "tuple")
            if len(value) != len(self._parts):
                raise ValueError(f"expected {len(self._parts)} values, not {len(value)}")
        get: Callable[[Any, Any], Any] = getattr if self._shape else operator.getitem
        values = self._values(old)
        before = None if old is None else self.decode(old)
        for at, part in self._parts.items():
            after = get(value, part.name)
            if before is None:
                values[at] = part.encode(after)
            else:
                values[at] = part.rewrite(get(before, part.name), after, values[at])
        return _Padded(values)

    def omitted(self, value: Any) -> str | None:
        for at, it in enumerate(self._values(value)):
            if it is not None:
                part = self._parts.get(at)
                if name := part.inner.omitted(it) if part else self._describe(value, at):
                    return name
        return None

    def clears(self, old: Any, new: Any) -> str | None:
        if old is None or new is None:
            return None
        for at, (before, after) in enumerate(zip_longest(self._values(old), self._values(new))):
            if part := self._parts.get(at):
                if name := part.inner.clears(before, after):
                    return name
            elif before is not None and after is None:
                return self._describe(old, at)
        return None

    def _describe(self, value: Any, at: int) -> str:
        # After `ALTER TYPE`, only the value has the names of the new fields.
        names = [*self.kind.fieldnames, *getattr(value, "_fields", ())[len(self.kind.subtypes) :]]
        return f"{self.kind.typename}.{names[at] if at < len(names) else at}"

    def _values(self, value: Any) -> list[Any]:
        # After `ALTER TYPE`, a value has more fields than `kind`.
        is_longer = isinstance(value, tuple) and len(value) > len(self.kind.subtypes)
        return list(value) if is_longer else fields(self.kind, value)


class _Padded(tuple[Any, ...]):
    """Gives cassandra-driver a null for each field that `ALTER TYPE` has added."""

    def __getitem__(self, at: Any) -> Any:
        return None if isinstance(at, int) and at >= len(self) else super().__getitem__(at)


def _user_type(kind: Any, shape: Class, is_hashed: bool) -> Codec:
    if is_hashed and shape.cls.__hash__ is None:
        raise TypeError(f"{_name(shape.cls)} must be frozen to be in a set or a key")
    parts = {}
    for name, stored_name in shape.columns(kind.fieldnames).items():
        if stored_name not in kind.fieldnames:
            raise TypeError(f"the type {kind.typename} has no field {stored_name!r}")
        at = kind.fieldnames.index(stored_name)
        hint, default, _ = shape.members[name]
        parts[at] = Field(name, codec(kind.subtypes[at], hint, is_hashed), hint, default)
    return _Record(kind, parts, shape)


def _tuple(kind: Any, hints: abc.Sequence[Any], is_hashed: bool) -> Codec:
    parts = {}
    for at, (of_part, hint) in enumerate(zip(kind.subtypes, hints, strict=True)):
        parts[at] = Field(at, codec(of_part, hint, is_hashed), hint)
    return _Record(kind, parts, None)


def _encode_elements(element: Codec, values: abc.Iterable[Any], old: Any) -> list[Any]:
    """Encodes elements or keys. Those that are in `old` keep their stored form."""
    encoded = [element.encode(value) for value in values]
    if not old:
        return encoded
    origins: dict[Hashable, list[Any]] = {}
    for it in reversed([*old]):
        origins.setdefault(element.form(element.decode(it)), []).append(it)
    found = [origins.get(serialized(element.kind, it)) for it in encoded]
    for at, candidates in enumerate(found):
        encoded[at] = candidates.pop() if candidates else encoded[at]
    return encoded


def _replaced(kind: Any, old: Any, new: Any) -> list[Any]:
    """Returns the removed elements, if others were added, which may be their edited forms."""
    before = Counter(serialized(kind, it) for it in old or ())
    after = Counter(serialized(kind, it) for it in new or ())
    removed = before - after
    return [it for it in old or () if serialized(kind, it) in removed] if after - before else []


def _first(names: abc.Iterable[str | None]) -> str | None:
    return next(filter(None, names), None)


def _options(hint: Any) -> list[Any]:
    """Returns the alternatives of an annotation, without aliases and metadata."""
    origin = get_origin(hint)
    if origin in (Union, UnionType):
        return [option for it in get_args(hint) for option in _options(it)]
    if origin is Literal:
        return [*dict.fromkeys(map(type, get_args(hint)))]
    if origin is Annotated:
        return _options(get_args(hint)[0])
    if hasattr(origin, "__value__"):  # A generic `type` statement.
        return _options(origin.__value__[get_args(hint)])
    # A `NewType`, or a `type` statement.
    aliased = getattr(hint, "__supertype__", None) or getattr(hint, "__value__", None)
    return _options(aliased) if aliased else [hint]


def _is_variadic(hint: Any) -> bool:
    return hint is tuple or (get_origin(hint) is tuple and get_args(hint)[1:] == (...,))


def _name(hint: Any) -> str:
    return hint.__name__ if isinstance(hint, type) and not get_args(hint) else repr(hint)


def _require(value: Any, accepted: Any, wanted: str) -> None:
    if value is None:
        raise ValueError("a collection cannot contain None")
    if not isinstance(value, accepted):
        raise TypeError(f"expected {wanted}, not {type(value).__name__}")


def _date(value: Any) -> date:
    if isinstance(value, date):
        return value
    raise ValueError(f"{value!r} is outside the years 1 to 9999")


# The functions to and from the values of a `Row`.
_CONVERSIONS: dict[str, tuple[Any, Any]] = {
    "blob": (bytes, None),
    "date": (_scalars.stored_date, _date),
    "decimal": (Decimal, None),
    "double": (float, None),
    "duration": (_scalars.stored_duration, _scalars.read_duration),
    "float": (_scalars.stored_float, None),
    "inet": (lambda value: str(ip_address(value)), None),
    "time": (_scalars.stored_time, None),
    "timestamp": (_scalars.stored_timestamp, None),
}
