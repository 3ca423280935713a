"""Takes random values of every CQL type through a typed table. Usage as in `package.py`.

`TYPES_SEED` selects other values.
"""

import dataclasses
import enum
import itertools
import os
import random
import struct
import time as clock
import unittest
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from ipaddress import IPv4Address, IPv6Address, ip_address
from uuid import UUID

import pydantic

from package import MODES, create, db, main

SEED = os.environ.get("TYPES_SEED", "1")
ZONES = ["EST5EDT,M3.2.0,M11.1.0", "<+0545>-5:45"]
STEPS = 3
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MS = timedelta(milliseconds=1)
chance = random.Random()


class Color(enum.Enum):
    RED = "red"
    NONE = ""


class Level(enum.IntEnum):
    LOW = 0
    HIGH = 7


@dataclasses.dataclass(frozen=True)
class Visit:
    at: datetime
    days: tuple[date, ...]
    color: Color | None = None


def number(low, high):
    return chance.choice([low, high, 0, -1 if low else 1, *(chance.randint(low, high),) * 4])


def integer(bits):
    return lambda: number(-(2 ** (bits - 1)), 2 ** (bits - 1) - 1)


def real(code):
    def draw():
        [value] = struct.unpack(code, chance.randbytes(struct.calcsize(code)))
        return value if value == value and chance.randrange(8) else float("inf")  # noqa: PLR0124

    return draw


def moment():
    zone = timezone(timedelta(minutes=chance.randint(-1400, 1400)))
    return (EPOCH + number(-62_135_500_000_000, 253_402_200_000_000) * MS).astimezone(zone)


def day():
    return date.fromordinal(1 + number(0, date.max.toordinal() - 1))


def color():
    return chance.choice([*Color, None])


def few(draw):
    return [draw() for _ in range(chance.randrange(4))]


def text(alphabet):
    return lambda: "".join(few(lambda: chance.choice(alphabet)))


def address():
    return ip_address(chance.randbytes(chance.choice([4, 16])))


def time_of_day():
    return (EPOCH + timedelta(microseconds=number(0, 86_399_999_999))).time()


def visit():
    return Visit(moment(), tuple(few(day)), color())


# Each CQL type, with an annotation and a function that draws a value. All are hashable.
SIMPLE = [
    ("ascii", str, text("a'\0\x7f")),
    ("text", str, text("é\0'😀")),
    ("text", Color, lambda: chance.choice([*Color])),
    ("blob", bytes, lambda: chance.randbytes(chance.randrange(4))),
    ("boolean", bool, lambda: chance.random() < 0.5),
    ("tinyint", int, integer(8)),
    ("smallint", int, integer(16)),
    ("int", int, integer(32)),
    ("int", Level, lambda: chance.choice([*Level])),
    ("bigint", int, integer(64)),
    ("varint", int, integer(200)),
    ("float", float, real("f")),
    ("double", float, real("d")),
    ("decimal", Decimal, lambda: Decimal(f"{number(-(10**40), 10**40)}50E{number(-50, 50)}")),
    ("date", date, day),
    ("time", time, time_of_day),
    ("timestamp", datetime, moment),
    ("duration", timedelta, lambda: timedelta(microseconds=number(-(10**19), 10**19))),
    ("uuid", UUID, lambda: UUID(int=chance.getrandbits(128))),
    ("timeuuid", UUID, lambda: UUID(int=chance.getrandbits(128), version=1)),
    ("inet", str, lambda: str(address())),
    ("inet", IPv4Address | IPv6Address, address),
    ("frozen<typed_visit>", Visit, visit),
    ("frozen<tuple<date, text>>", tuple[date, Color | None], lambda: (day(), color())),
    ("frozen<list<date>>", tuple[date, ...], lambda: tuple(few(day))),
    ("frozen<set<time>>", frozenset[time], lambda: frozenset(few(time_of_day))),
    ("vector<float, 2>", tuple[float, ...], lambda: (real("f")(), 0.5)),
]


def all_columns():
    for kind, hint, draw in SIMPLE:
        yield kind, hint, draw
        yield kind, hint | None, lambda draw=draw: chance.choice([draw(), None])
        yield f"list<{kind}>", list[hint], lambda draw=draw: few(draw)
        if kind != "duration":
            pairs = lambda draw=draw: dict(few(lambda: (draw(), draw())))  # noqa: E731
            yield f"set<{kind}>", set[hint], lambda draw=draw: set(few(draw))
            yield f"map<{kind}, {kind}>", dict[hint, hint], pairs
    yield "typed_visit", Visit, visit
    yield "vector<float, 2>", list[float], lambda: [real("f")(), 0.0]
    nested = "frozen<map<int, frozen<list<frozen<set<date>>>>>>"
    yield nested, dict[int, list[set[date]]], lambda: {1: few(lambda: set(few(day)))}


def exact(value):
    """Tells apart what equality does not: types, scales, and the zone of a time that was read."""
    if isinstance(value, datetime):
        return value.astimezone(UTC).isoformat()
    if isinstance(value, Visit):
        return exact(dataclasses.astuple(value))
    if isinstance(value, dict):
        return type(value), sorted(repr(exact(item)) for item in value.items())
    if isinstance(value, set | frozenset):
        return type(value), sorted(repr(exact(element)) for element in value)
    return (type(value), [*map(exact, value)]) if isinstance(value, list | tuple) else repr(value)


def edit(item, column, new):
    """Edits an object in place, and returns what the column must be then."""
    value = getattr(item, column)
    choice = chance.randrange(3)
    if choice and isinstance(value, list) and "vector<" != COLUMNS[column][0][:7]:
        value[:] = [*value[choice - 1 :], *new]
    elif choice and isinstance(value, set):
        value -= set(sorted(value, key=repr)[: choice - 1])
        value |= new
    elif choice and isinstance(value, dict):
        for key in sorted(value, key=repr)[: choice - 1]:
            del value[key]
        value.update(new)
    else:
        setattr(item, column, value := new)
    return next((kind(value) for kind in (set, dict) if isinstance(value, kind)), value)


COLUMNS = {f"c{at}": column for at, column in enumerate(all_columns())}
FIELDS = {"k": datetime, "hits": int} | {name: hint for name, (_, hint, _) in COLUMNS.items()}
CLASSES = [
    dataclasses.make_dataclass("All", FIELDS.items()),
    pydantic.create_model("All", __config__={"strict": True}, **FIELDS),
]


class Values(unittest.TestCase):
    def test_values_come_back_as_they_were_written(self):
        db.execute("CREATE TYPE typed_visit (at timestamp, days frozen<list<date>>, color text)")
        types = ", ".join(f"{name} {kind}" for name, (kind, *_) in COLUMNS.items())
        for mode in MODES:
            hits = "counter" if mode == "merge" else "int"
            name = create(f"k timestamp PRIMARY KEY, hits {hits}, {types}", mode)
            for zone, cls in itertools.product(ZONES, CLASSES):
                os.environ["TZ"] = zone
                clock.tzset()
                self.case = SEED, mode, zone, cls
                chance.seed(repr(self.case))
                self.check(name, db.table(name, cls), cls)

    def check(self, name, table, cls):
        key = moment()
        for _ in range(STEPS):
            wanted = {column: draw() for column, (*_, draw) in COLUMNS.items()}
            wanted |= {"k": key, "hits": 0}
            self.compare(wanted, table.put(cls(**wanted)), table.get(key))

            def change(item, wanted=wanted):
                for column, (*_, draw) in COLUMNS.items():
                    if chance.randrange(3):
                        wanted[column] = edit(item, column, draw())

            self.compare(wanted, table.change(key, change), table.get(key))
        [row] = db.execute(f"SELECT toUnixTimestamp(k) AS ms FROM {name}")
        self.assertEqual(row.ms, (key - EPOCH) // MS)
        table.delete(key)

    def compare(self, wanted, *items):
        for item, (column, value) in itertools.product(items, wanted.items()):
            case = self.case, COLUMNS.get(column)
            self.assertEqual(exact(getattr(item, column)), exact(value), case)
            self.assertIs(item.k.tzinfo, UTC)


main()
