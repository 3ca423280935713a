"""Python's values for CQL's times and 32-bit floats. This module does no I/O.

Invariant: writing a value that was read stores the same bytes again.
"""

import operator
import struct
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone
from typing import Any

from cassandra.util import Date, Duration, Time

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_EPOCH_DAY = _EPOCH.toordinal()
_LAST_DAY = date.max.toordinal()
_MILLISECOND = timedelta(milliseconds=1)
_FLOAT = struct.Struct("f")
_NORMAL_FLOAT_MIN = 2.0**-126
_FORMATS = [f"%.{digits}g" for digits in range(1, 10)]
# A normal float keeps any six digits, and the format drops trailing zeros.
_NORMAL_FORMATS = _FORMATS[5:]


class TimeZoneError(ValueError):
    """A datetime lacks its time zone, or a time of day has one."""


class NanosecondTime(time):
    """A time of day with digits below the microsecond, which comparisons and writes include."""

    nanosecond_time: int
    """cassandra-driver writes this attribute. The result of `replace` lacks it."""

    def __hash__(self) -> int:
        return super().__hash__()

    def __reduce_ex__(self, _protocol: Any) -> Any:
        return read_time, (Time(_nanoseconds(self)),)

    def __repr__(self) -> str:
        return f"NanosecondTime({Time(_nanoseconds(self))})"


class StoredDuration(timedelta):
    """A duration that has nanoseconds, or 24 hours that are not a day. Writes keep both."""

    stored: Any

    def __reduce__(self) -> Any:
        return read_duration, (stored_duration(self),)


def read_timestamp(value: Any) -> Any:
    if not isinstance(value, datetime) or value.tzinfo:  # A registered class has converted it.
        return value
    # cassandra-driver decodes through a float, so a far date would lose 1 ms in each write.
    if value.microsecond % 1000:
        value += timedelta(microseconds=round(value.microsecond, -3) - value.microsecond)
    return datetime.combine(value, value.time(), timezone.utc)


def read_date(value: Any) -> Any:
    """Leaves a day outside the years 1 to 9999 as it is."""
    day = _EPOCH_DAY + value.days_from_epoch if isinstance(value, Date) else 0
    return date.fromordinal(day) if 1 <= day <= _LAST_DAY else value


def read_time(value: Any) -> Any:
    if not isinstance(value, Time):
        return value
    microsecond, rest = divmod(value.nanosecond, 1000)
    if not rest:
        return value.time()
    result = NanosecondTime(value.hour, value.minute, value.second, microsecond)
    result.nanosecond_time = value.nanosecond_time
    return result


def read_float(value: Any) -> Any:
    """Returns the shortest decimal that has the same 32 bits."""
    if not isinstance(value, float):
        return value
    pack = _FLOAT.pack
    bits = pack(value)
    for form in _FORMATS if abs(value) < _NORMAL_FLOAT_MIN else _NORMAL_FORMATS:
        shorter = float(form % value)
        if pack(shorter) == bits:
            return shorter
    return value


def read_duration(value: Any) -> timedelta:
    if value.months:
        raise ValueError("a timedelta cannot hold a duration with months")
    sign = -1 if value.nanoseconds < 0 else 1
    result = timedelta(days=value.days, microseconds=sign * (abs(value.nanoseconds) // 1000))
    if stored_duration(result) == value:
        return result
    exact = StoredDuration(result.days, result.seconds, result.microseconds)
    exact.stored = value
    return exact


def stored_timestamp(value: datetime) -> datetime:
    if value.tzinfo is not timezone.utc:
        if value.utcoffset() is None:
            raise TimeZoneError("a naive datetime has no time zone: use datetime.now(timezone.utc)")
        value = value.astimezone(timezone.utc)
    rest = value.microsecond % 1000
    return value - timedelta(0, 0, rest) if rest else value


def milliseconds(value: Any) -> Any:
    """Converts a datetime, which cassandra-driver would round through a float."""
    if not isinstance(value, datetime):
        return value
    return (stored_timestamp(value) - _EPOCH) // _MILLISECOND


def stored_date(value: date) -> date:
    if isinstance(value, datetime):
        raise TypeError("expected date, not datetime")
    return value


def stored_time(value: Any) -> Any:
    if isinstance(value, time) and value.tzinfo is not None:
        raise TimeZoneError("a time cannot store its time zone")
    return value


def rounded_float(value: Any) -> Any:
    return struct.unpack(">f", struct.pack(">f", value))[0]  # This form checks the range.


def stored_float(value: Any) -> Any:
    return read_float(rounded_float(value))


def stored_duration(value: timedelta) -> Any:
    if isinstance(value, StoredDuration) and hasattr(value, "stored"):
        return value.stored
    # All parts of a duration have one sign.
    sign = -1 if value < timedelta() else 1
    days, rest = divmod(abs(value), timedelta(days=1))
    return Duration(0, sign * days, sign * (rest // timedelta(microseconds=1)) * 1000)


def _nanoseconds(value: time) -> int:
    return getattr(value, "nanosecond_time", None) or int(Time(value).nanosecond_time)


def _comparing(compare: Callable[[int, int], bool]) -> Any:
    def method(self: time, other: object) -> Any:
        if not isinstance(other, time):
            return NotImplemented
        return compare(_nanoseconds(self), _nanoseconds(other))

    return method


for _name in "__eq__", "__ne__", "__lt__", "__le__", "__gt__", "__ge__":
    setattr(NanosecondTime, _name, _comparing(getattr(operator, _name)))
