"""Orders values as the nodes order clustering keys. This module does no I/O."""

import math
from typing import Any
from uuid import UUID

from cassandra import cqltypes

from ._serialized import INTEGERS, PROTOCOL_VERSION, TEXTS, fields

_ORDERED_BY_PYTHON = {*INTEGERS, *TEXTS, "decimal", "timestamp"}
_SIGN_BITS = 0x8080_8080_8080_8080


def sort_key(kind: Any, value: Any) -> tuple[Any, ...]:
    """Returns a key for a value that was read. `kind` is cassandra-driver's class for its type."""
    if value is None:
        return ()
    if issubclass(kind, cqltypes.TupleType):
        return 0, *map(sort_key, kind.subtypes, fields(kind, value))
    if issubclass(kind, cqltypes.MapType):
        return 0, *sorted(tuple(map(sort_key, kind.subtypes, pair)) for pair in value.items())
    if issubclass(kind, cqltypes.SetType):
        return 0, *sorted(sort_key(kind.subtypes[0], element) for element in value)
    if issubclass(kind, cqltypes.ListType | cqltypes.VectorType):
        of_element = getattr(kind, "subtype", None) or kind.subtypes[0]
        return 0, *(sort_key(of_element, element) for element in value)
    if kind.typename in _ORDERED_BY_PYTHON:
        return (value,)
    if kind.typename in ("float", "double"):
        return (1,) if math.isnan(value) else (0, value, math.copysign(1, value))
    if isinstance(value, UUID):
        return _uuid_key(value, kind.typename == "timeuuid")
    return (kind.serialize(value, PROTOCOL_VERSION),)


def _uuid_key(value: UUID, has_signed_bytes: bool) -> tuple[int, int, int]:
    high, low = divmod(value.int, 1 << 64)
    version = high >> 12 & 0xF  # `value.version` is `None` for other variants than the RFC's.
    return version, value.time if version == 1 else high, low ^ _SIGN_BITS * has_signed_bytes
