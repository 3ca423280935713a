"""Takes random values of every CQL type through a table. Usage as in `package.py`.

`TYPES_SEED` selects other values.
"""

import copy
import dataclasses
import enum
import itertools
import math
import os
import pickle
import random
import struct
import time as clock
import unittest
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from ipaddress import IPv4Address, IPv6Address, ip_address
from uuid import UUID

import pydantic
from cassandra.util import Date, Time

import starling
from package import MODES, assign, create, db, main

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
        if not (math.isfinite(value) and chance.randrange(8)):
            return math.inf
        decimals = (float(f"{value:.{digits}e}") for digits in range(17))
        return next(it for it in decimals if struct.pack(code, it) == struct.pack(code, value))

    return draw


def coordinate():
    """Draws an element of a vector, which is not read as the shortest decimal."""
    return struct.unpack("f", struct.pack("f", real("f")()))[0]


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
    ("vector<float, 2>", tuple[float, ...], lambda: (coordinate(), 0.5)),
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
    yield "vector<float, 2>", list[float], lambda: [coordinate(), 0.0]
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
            context = table.read(key)[1] if self.case[1] == "siblings" else None
            self.compare(wanted, table.put(cls(**wanted), context=context), table.get(key))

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

    def test_untyped_values_equal_typed_ones(self):
        chance.seed(SEED)
        db.execute("CREATE TYPE stay (at timestamp, score float)")
        kinds = "timestamp", "date", "time", "float"
        draws = {kind: draw for kind, _, draw in SIMPLE if kind in kinds}
        columns = {
            "frozen<stay>": lambda: (moment(), 19.99),
            "set<frozen<stay>>": lambda: {(moment(), 0.1)},
        }
        for kind, draw in draws.items():
            columns[kind] = draw
            columns[f"set<{kind}>"] = lambda draw=draw: {draw(), draw()}
            columns[f"map<{kind}, frozen<list<{kind}>>>"] = lambda draw=draw: {draw(): few(draw)}
            columns[f"tuple<{kind}, int>"] = lambda draw=draw: (draw(), None)
        columns["vector<float, 2>"] = lambda: [coordinate(), 0.5]
        columns["list<float>"] = lambda: [1e-45, 19.99, 16777216.0, 3.4028235e38, -0.0]
        types = ", ".join(f"c{at} {kind}" for at, kind in enumerate(columns))
        for mode in MODES:
            name = create(f"p date, c timestamp, {types}, PRIMARY KEY (p, c)", mode)
            table = db.table(name)
            pages = table.follow(next(it for it in table.follow() if it.caught_up).position)
            key = day(), moment()
            wanted = {f"c{at}": draw() for at, draw in enumerate(columns.values())}
            table.put(key, **wanted)
            wanted |= {"p": key[0], "c": key[1]}
            rows = [
                table.get(key),
                *table.find(p=key[0], c=key[1]),
                *table.range(key[0], start=key[1], end=key[1]),
                *db.execute(f"SELECT * FROM {name} WHERE p = ? AND c = ?", key),
                *next(page for page in pages if page.rows).rows,
            ]
            self.assertEqual([*map(dict, rows)], [wanted] * 5)
            for row, column in itertools.product(rows, wanted):
                if column not in ("c0", "c1"):  # These are named tuples.
                    self.assertEqual(exact(row[column]), exact(wanted[column]))
            self.assertIs(rows[0].c0.at.tzinfo, UTC)
            table.delete(key)
            self.assertEqual(next(page for page in pages if page.deleted).deleted, [key])

    def test_a_naive_datetime_is_refused_and_the_session_keeps_its_values(self):
        db.execute("CREATE TYPE span (at timestamp)")
        others = "at timestamp, t time, all set<timestamp>, deep map<int, frozen<list<span>>>"
        name = create(f"p int, c timestamp, {others}, PRIMARY KEY (p, c)", "merge")
        table = db.table(name)
        key = 1, EPOCH
        naive = EPOCH.replace(tzinfo=None)
        table.put(key, at=datetime.max.replace(tzinfo=UTC), t=time(1), all={EPOCH})
        row = table.get(key)
        self.assertEqual(row.at, datetime.max.replace(microsecond=999_000, tzinfo=UTC))
        select = f"SELECT * FROM {name} WHERE p = 1 AND c = :c"
        update = f"UPDATE {name} SET deep = ? WHERE p = 1 AND c = 0"
        for call in [
            lambda: table.get((1, naive)),
            lambda: table.delete((1, naive)),
            lambda: [*table.find(p=1, c=naive)],
            lambda: [*table.range(1, after=naive)],
            lambda: table.update(key, at=naive),
            lambda: table.update(key, deep={1: [(naive,)]}),
            lambda: table.update(key, t=time(1, tzinfo=UTC)),
            lambda: table.change(key, lambda it: it.all.discard(naive)),
            lambda: db.execute(select, [naive]),
            lambda: db.execute(select, {"c": naive}),
            lambda: db.execute(f"DELETE FROM {name} WHERE p = 1 AND c IN ?", [[naive]]),
            lambda: db.execute(update, [{1: [(naive,)]}]),
        ]:
            self.assertRaisesRegex(ValueError, "time zone", call)
        self.assertEqual((table.get(key), db.execute(select, {"c": EPOCH})[0].c), (row, EPOCH))
        [own] = db.session.execute(db.session.prepare(select), [naive])
        self.assertEqual((own.c, type(own.t)), (naive, Time))

    def test_values_beyond_pythons_types_are_written_back_unchanged(self):
        hints = {"k": int, "t": time, "all": set[time], "long": timedelta, "fine": timedelta}
        name = create("k int PRIMARY KEY, t time, all set<time>, long duration, fine duration")
        times = "'01:02:03.000000004', {'01:00:00', '01:00:00.000000001'}"
        db.execute(f"INSERT INTO {name} ({', '.join(hints)}) VALUES (0, {times}, 36h, 1ns)")
        classes = [
            dataclasses.make_dataclass("Fine", hints.items()),
            pydantic.create_model("Fine", __config__={"strict": True}, **hints),
        ]
        for key, cls in enumerate(classes, 1):
            table = db.table(name, cls)
            item = copy.deepcopy(table.get(0))
            item.k = key
            table.put(item)
        row = pickle.loads(pickle.dumps(db.table(name).get(0)))
        db.table(name).put(3, **{column: row[column] for column in hints if column != "k"})
        texts = db.execute(f"SELECT JSON t, all, long, fine FROM {name}")
        self.assertEqual(texts, texts[:1] * 4)
        self.assertTrue(time(1, 2, 3) < row.t < time(1, 2, 3, 1))
        self.assertEqual(db.table(name).update(0, t=row.t.replace(hour=5)).t, time(5, 2, 3))

        name = create("k int PRIMARY KEY, day date")
        table = db.table(name)
        table.put(1, day=Date(2**30))
        table.put(2, day=table.get(1).day)
        self.assertEqual(table.get(2).day.days_from_epoch, 2**30)
        typed = db.table(name, dataclasses.make_dataclass("Day", [("k", int), ("day", date)]))
        self.assertRaisesRegex(starling.InvalidRow, "years 1 to 9999", typed.get, 1)

    def test_a_float_is_validated_as_it_will_be_read(self):
        class Price(pydantic.BaseModel):
            k: int
            price: float = pydantic.Field(gt=0, le=99.9)

        table = db.table(create("k int PRIMARY KEY, price float"), Price)
        table.put(Price(k=1, price=99.9))
        self.assertRaises(starling.InvalidRow, table.change, 1, assign(price=1e-60))
        self.assertRaisesRegex(ValueError, '"price"', table.update, 1, price=1e60)
        self.assertEqual(table.get(1).price, 99.9)


main()
