"""Takes values of every CQL type through `change`. Usage as in `package.py`.

Row 1 gets random edits, and row 2 the same in plain CQL. Both must then have the same bytes.
`TYPES_SEED` selects other edits.
"""

import os
import random
import unittest
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from ipaddress import ip_address
from uuid import UUID

from cassandra.protocol import ResultMessage, _ProtocolHandler, read_int
from cassandra.util import Date, Duration, Time

from package import MODES, connect, create, db, main

SEED = os.environ.get("TYPES_SEED", "1")
STEPS = 20
EAST = timezone(timedelta(hours=2))


class Registered:
    """Has no `__eq__`, so two equal values differ for Python."""

    def __init__(self, day):
        self.day = day


# The values are given as applications write them, which is often not as they are read.
VALUES = {
    "ascii": ["", "a", "'"],
    "text": ["", "é\0", "nan"],
    "blob": [b"", b"\0", b"\xff\0"],
    "boolean": [True, False],
    "tinyint": [-128, 0, 127],
    "smallint": [-(2**15), 0, 1],
    "int": [-(2**31), 0, 1],
    "bigint": [2**63 - 1, 0, -1],
    "varint": [-(10**30), 0, 128],
    "float": [0.1, float("nan"), float("inf"), -0.0],
    "double": [0.1, float("nan"), 5e-324, 0],
    "decimal": [Decimal("1.500"), Decimal("-1E+40"), "0.1"],
    "date": [date(2026, 5, 1), "2026-05-01", date.min, Date(2**30)],
    "time": [time(1, 2, 3), "01:02:03", Time(86_399_999_999_999)],
    "timestamp": [datetime(2026, 5, 1, 1, 2, 3, 456789, EAST), 253402300799001, -1],
    "uuid": [UUID(int=0), UUID(int=7, version=4)],
    "timeuuid": [UUID(int=1, version=1), UUID(int=2**100, version=1)],
    "inet": [ip_address("127.0.0.1"), "127.0.0.1", "0:0::1"],
    "duration": [Duration(1, 2, 3), Duration(0, -1, 0)],
    "vector<float, 2>": [(0.1, 2), (0, 1)],
    "frozen<tuple<date, float>>": [(date.max, 0.1), (None, 1)],
    "frozen<list<date>>": [(), (date.max, date.min)],
    "frozen<set<float>>": [frozenset(), frozenset([0.1, 9, 1])],
    "frozen<map<date, int>>": [{}, {date.max: 1, date.min: 2}],
    "frozen<visit>": [(date.max, 0.1), (None, 1)],
    "frozen<registered>": [Registered(date.min), Registered(date.min), Registered(date.max)],
}
NO_KEYS = "duration", "frozen<map<date, int>>"


class RawRows(ResultMessage):
    def recv_results_rows(self, body, protocol_version, user_type_map, *_):
        self.recv_results_metadata(body, user_type_map)
        count = len(self.column_metadata)
        self.column_names = [column[2] for column in self.column_metadata]
        self.parsed_rows = [self.recv_row(body, count) for _ in range(read_int(body))]


class RawProtocol(_ProtocolHandler):
    message_types_by_opcode = _ProtocolHandler.message_types_by_opcode | {RawRows.opcode: RawRows}


def draw(chance, column, shape, values):
    """Returns an edit, with the same as an assignment and its value."""
    one, other = chance.choices(values, k=2)

    def assign(value):
        return lambda row: setattr(row, column, value), "= ?", value

    if chance.randrange(8) == 0:
        return assign(None)
    if shape == "set":
        edits = [
            assign({one, other}),
            (lambda row: row[column].add(one), "+= ?", {one}),
            (lambda row: row[column].discard(one), "-= ?", {one}),
            (lambda row: setattr(row, column, row[column] - {one}), "-= ?", {one}),
            (lambda row: row[column].update([one, other]), "+= ?", {one, other}),
        ]
    elif shape == "map":
        edits = [
            assign({one: other}),
            (lambda row: row[column].update({one: other}), "+= ?", {one: other}),
            (lambda row: setattr(row, column, row[column] | {one: other}), "+= ?", {one: other}),
            (lambda row: row[column].pop(one, None), "-= ?", {one}),
        ]
    elif shape == "list":
        edits = [
            assign([one, other]),
            (lambda row: row[column].append(one), "+= ?", [one]),
            (lambda row: row[column].insert(0, one), f"= ? + {column}", [one]),
        ]
    else:
        return assign(one)
    return chance.choice(edits)


def all_columns():
    """Yields each column's type, with the values of its elements."""
    for kind, values in VALUES.items():
        yield kind, values
        yield f"list<{kind}>", values
        if kind not in NO_KEYS:
            yield f"set<{kind}>", values
            yield f"map<{kind}, {kind}>", values
    yield "visit", VALUES["frozen<visit>"]
    yield "registered", VALUES["frozen<registered>"]
    # These are equal for Python, and differ in their bytes.
    yield "double", [0.0, -0.0]
    yield "decimal", [Decimal("1.0"), Decimal("1.00")]


class Types(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        db.execute("CREATE TYPE IF NOT EXISTS visit (day date, score float)")
        db.execute("CREATE TYPE IF NOT EXISTS registered (day date)")
        db.session.cluster.register_user_type("app", "registered", Registered)

    def test_edits_equal_plain_cql_and_other_values_keep_their_bytes(self):
        with connect() as raw:
            raw.session.client_protocol_handler = RawProtocol
            for mode in MODES:
                self.check(mode, raw.session)

    def test_a_renewal_keeps_the_bytes_of_every_type(self):
        with connect() as raw:
            raw.session.client_protocol_handler = RawProtocol
            for mode in MODES:
                self.check_renewal(mode, raw.session)

    def check_renewal(self, mode, raw):
        chance = random.Random(f"{SEED} {mode}")
        kinds = [it for it in all_columns() if mode != "lww" or not it[0].startswith("list<")]
        columns = {f"c{at}": column for at, column in enumerate(kinds)}
        types = ", ".join(f"{column} {kind}" for column, (kind, _) in columns.items())
        name = create(f"k int PRIMARY KEY, {types}", mode)
        table = db.table(name)
        table.using(ttl=500).put(1)
        expiries = ", ".join(f"expiry({column}) AS {column}" for column in columns)
        for ttl in 1000, 2000, 3000:
            edits = [
                draw(chance, column, kind.partition("<")[0], values)[0]
                for column, (kind, values) in columns.items()
            ]
            table.change(1, lambda row, edits=edits: [edit(row) for edit in edits])
            before = raw.execute(f"SELECT * FROM {name}", timeout=30).one()
            table.change(1, lambda _: None, ttl=ttl)
            after = raw.execute(f"SELECT * FROM {name}", timeout=30).one()
            for column, (kind, _) in columns.items():
                case = SEED, mode, ttl, kind
                self.assertEqual(getattr(after, column), getattr(before, column), case)
            [row] = db.execute(f"SELECT expiry() AS whole, {expiries} FROM {name}")
            self.assertEqual(set(row.values()) - {None}, {row.whole}, mode)
            left = row.whole - datetime.now(EAST)
            self.assertGreater(left.total_seconds(), ttl - 400, mode)

    def check(self, mode, raw):
        chance = random.Random(f"{SEED} {mode}")
        columns = {f"c{at}": column for at, column in enumerate(all_columns())}
        types = ", ".join(f"{column} {kind}" for column, (kind, _) in columns.items())
        counter = ", hits counter" * (mode == "merge")
        name = create(f"k int PRIMARY KEY, blank int, zeros set<double>, {types}{counter}", mode)
        # Python cannot read these two exactly, so any write of them would show.
        untouched = "blank = blobAsInt(0x), zeros = {0.0, -0.0}" + (counter and ", hits += 3")
        db.execute(f"UPDATE {name} SET {untouched} WHERE k IN (1, 2)")
        table = db.table(name)
        for step in range(STEPS):
            edits = {
                column: draw(chance, column, kind.partition("<")[0], values)
                for column, (kind, values) in columns.items()
                if chance.randrange(3)
            }
            table.change(1, lambda row, edits=edits: [edit(row) for edit, *_ in edits.values()])
            terms = ", ".join(f"{column} {term}" for column, (_, term, _) in edits.items())
            using = f"USING CONTEXT 0x{table.read(2)[1]}" if mode == "siblings" else ""
            values = [value for *_, value in edits.values()]
            db.execute(f"UPDATE {name} {using} SET {terms} WHERE k = 2", values)
            edited, plain = raw.execute(f"SELECT * FROM {name} WHERE k IN (1, 2)", timeout=30)
            self.assertEqual(edited.blank, b"")
            for column in edited._fields[1:]:
                case = SEED, mode, step, columns.get(column, column), edits.get(column)
                self.assertEqual(getattr(edited, column), getattr(plain, column), case)


main()
