"""Calls that write or read many rows. Usage as in `package.py`."""

import contextlib
import contextvars
import itertools
import math
import random
import signal
import threading
import time
import unittest
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, date, datetime
from datetime import time as time_of_day
from decimal import Decimal
from uuid import UUID

import starling
from package import MODES, LossyProxy, connect, create, db, main, wait_until
from starling import CausalSet, Row

SCOPE = contextvars.ContextVar("scope")
SLOT = "p int, c int, n int, PRIMARY KEY (p, c)"


@dataclass
class Slot:
    p: int
    c: int
    n: int


@dataclass
class Home:
    city: str | None = None


@dataclass
class Wide:
    p: int
    c: int
    text: str | None = None
    tags: set[str] = field(default_factory=set)
    log: list[int] = field(default_factory=list)
    sizes: dict[str, int] | None = None
    home: Home | None = None

    def __post_init__(self):
        if self.text == "invalid":
            raise ValueError("that text is invalid")


def create_wide():
    """Returns the names of a last-write-wins table for `Wide`, and of its user-defined type."""
    home = create("k int PRIMARY KEY") + "_home"
    db.execute(f"CREATE TYPE {home} (city text)")
    collections = "tags set<text>, log list<int>, sizes map<text, int>"
    columns = f"p int, c int, text text, {collections}, home {home}, other int, PRIMARY KEY (p, c)"
    return create(columns, "lww"), home


@contextlib.contextmanager
def requests():
    """Collects the statements that the block sends."""
    sent = []

    def listener(future):
        sent.append(future.query)

    db.session.add_request_init_listener(listener)
    yield sent
    db.session.remove_request_init_listener(listener)


def statements(sent):
    """Returns the prepared statements, without those that load a schema."""
    prepared = (it.prepared_statement for it in sent if hasattr(it, "prepared_statement"))
    return [it.query_string for it in prepared if "system" not in it.query_string]


def rows(name, selectors="*"):
    return db.execute(f"SELECT {selectors} FROM {name}")


class PutMany(unittest.TestCase):
    def test_batches_store_what_put_stores(self):
        chance = random.Random(1)

        def some(*values):
            return chance.sample(values, chance.randrange(len(values)))

        items = [
            Wide(
                chance.choice([0, chance.randrange(30)]),
                chance.randrange(5),
                chance.choice([None, "", "a", "b" * 3000]),
                set(some("a", "b", "c")),
                some(1, 2, 3),
                chance.choice([None, dict.fromkeys(some("a", "b", "c"), n)]),
                chance.choice([None, Home(), Home(str(n))]),
            )
            for n in range(300)
        ]
        names = [create_wide()[0] for _ in range(2)]
        for name in names:
            db.execute(f"INSERT INTO {name} (p, c, tags, other) VALUES (0, 0, {{'old'}}, 7)")
        one_by_one = db.table(names[0], Wide)
        for item in items:
            one_by_one.put(item)
        with self.assertNoLogs("starling"):
            self.assertEqual(db.table(names[1], Wide).put_many(items), len(items))
        self.assertEqual(rows(names[1]), rows(names[0]))

    def test_any_spread_over_partitions_needs_few_requests_and_no_read(self):
        for partitions, requests_max in (1, 200), (10, 200), (2000, 400):
            table = db.table(create(SLOT, "lww"), Slot)
            items = [Slot(n % partitions, n, n) for n in range(2000)]
            with requests() as sent, self.assertNoLogs("starling"):
                table.put_many(items)
            batches = statements(sent)
            self.assertLess(len(batches), requests_max)
            self.assertEqual([it for it in batches if "SELECT" in it], [])
            self.assertEqual(sorted(table.find(), key=lambda it: it.n), items)

    def test_large_objects_stay_within_the_limits_of_a_batch(self):
        name, _ = create_wide()
        table = db.table(name, Wide)
        items = [Wide(1, c, "x" * 100_000) for c in range(50)] + [Wide(1, 50, "x" * (5 << 20))]
        with self.assertLogs("starling"):  # The last value exceeds a guardrail.
            table.put_many(items)
        self.assertTrue([*table.range(1)] == items)
        with self.assertNoLogs("starling"):
            table.put_many(Wide(p, 0, log=[*range(p)], tags={"\0" * p}) for p in range(100))

    def test_the_options_of_the_handle_apply(self):
        name = create("p int, c int, n int, s int STATIC, PRIMARY KEY (p, c)", "lww")
        table = db.table(name, Slot).using(ttl=1000, consistency="ALL")
        shared = make_dataclass("Shared", [("p", int), ("s", int)])
        statics = table.static(shared)
        with requests() as sent:
            table.put_many(Slot(1, c, c) for c in range(3))
            statics.put_many(shared(1, s) for s in range(3))
        writes = [it for it in sent if "INSERT" in str(it)]
        self.assertEqual({it.consistency_level for it in writes}, {5})
        for row in rows(name, "s, ttl(n) AS of_n, ttl(s) AS of_s"):
            self.assertEqual((row.s, 900 < row.of_n <= 1000, 900 < row.of_s <= 1000), (2, 1, 1))
        self.assertEqual((len(rows(name)), table.put_many([])), (3, 0))
        self.assertRaisesRegex(
            ValueError, "sloppy", table.using(sloppy=True).put_many, table.find()
        )

    def test_an_error_counts_the_written_objects(self):
        table = db.table(create_wide()[0], Wide)
        invalid = Wide(1, 1)
        invalid.text = "invalid"
        for p, (kind, bad) in enumerate(
            [
                (TypeError, Wide(1, 1, 1)),
                (ValueError, Wide(None, 1)),
                (starling.InvalidRow, invalid),
            ]
        ):
            items = iter([*(Wide(p, c) for c in range(250)), bad, Wide(p, -1)])
            self.assertRaisesRegex(kind, "the first 250 objects$", table.put_many, items)
            self.assertEqual((len([*table.range(p)]), next(items).c), (250, -1))

        def broken():
            yield Wide(9, 9)
            raise OSError

        self.assertRaises(OSError, table.put_many, broken())
        self.assertEqual(table.get((9, 9)), Wide(9, 9))

    def test_a_refused_batch_ends_an_endless_source(self):
        cls = make_dataclass("Named", [("p", str), ("c", int)])
        table = db.table(create("p text, c int, PRIMARY KEY (p, c)", "lww"), cls)
        # A node refuses an empty partition key.
        items = (cls("" if c == 500 else "ab"[c % 2], c) for c in itertools.count())
        with self.assertRaisesRegex(starling.OutcomeUnknown, "perhaps later ones") as caught:
            table.put_many(items)
        count = int(str(caught.exception).split("the first ")[1].split()[0])
        self.assertTrue(400 < count <= 500, count)
        self.assertEqual([it.c for it in table.range("a", "b", limit=count)], [*range(count)])
        with self.assertRaisesRegex(starling.InvalidStatement, "the first 0 objects$"):
            table.put_many([cls("", 1), cls("", 2)])

    def test_a_stalled_source_holds_nothing_back(self):
        table = db.table(create(SLOT, "lww"), Slot)

        def source():
            for c in range(2):
                yield Slot(1, c, c)
                wait_until(lambda c=c: table.get((1, c)))
            raise KeyboardInterrupt

        self.assertRaises(KeyboardInterrupt, table.put_many, source())

    def test_ctrl_c_ends_the_wait_for_running_writes(self):
        proxy = LossyProxy()
        released = threading.Event()
        self.addCleanup(released.set)
        name = create(SLOT, "lww")

        signal.signal(signal.SIGINT, signal.default_int_handler)  # A runner may ignore it.

        def interrupt():
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
            released.wait(20)
            released.set()

        with connect(port=proxy.listener.getsockname()[1], compression=False) as slow:
            table = slow.table(name, Slot)
            proxy.delays.append(interrupt)
            items = (Slot(1, c, c) for c in itertools.count())
            self.assertRaises(KeyboardInterrupt, table.put_many, items)
            self.assertFalse(released.is_set())

    def test_a_repeated_batch_keeps_the_writes_in_between(self):
        name, _ = create_wide()
        proxy = LossyProxy()
        proxy.losses.append(lambda: db.table(name, Wide).put(Wide(1, 1, "later")))
        with connect(port=proxy.listener.getsockname()[1], compression=False) as lossy:
            lossy.table(name, Wide).put_many(Wide(1, c, "first", log=[1, 2]) for c in range(2))
        wanted = [Wide(1, 0, "first", log=[1, 2]), Wide(1, 1, "later")]
        self.assertEqual((proxy.losses, [*db.table(name, Wide).range(1)]), ([], wanted))

    def test_a_clock_that_is_ahead_wins_unless_this_client_has_seen_it(self):
        name = create(SLOT, "lww")
        table = db.table(name, Slot)
        ahead = int((time.time() + 300) * 1e6)
        for c in range(2):
            db.execute(f"INSERT INTO {name} (p, c, n) VALUES (1, {c}, 0) USING TIMESTAMP {ahead}")
        table.put(Slot(1, 1, 1))
        table.put_many(Slot(1, c, n) for n in (3, 2) for c in range(2))
        self.assertEqual([it.n for it in table.range(1)], [0, 2])

    def test_writes_that_depend_on_the_stored_row_read_it(self):
        cart = make_dataclass("Cart", [("who", str), ("items", set[str])])
        name = create(mode="lww")
        db.table(name, cart, items=CausalSet).put_many([cart("a", {"tea"}), cart("a", {"jam"})])
        self.assertEqual(rows(name, "items"), [Row(items={"tea": 2, "jam": 1})])
        name, home = create_wide()
        table = db.table(name, Wide)
        db.execute(f"ALTER TYPE {home} ADD zip text")
        db.execute(f"UPDATE {name} SET home.zip = '1' WHERE p = 1 AND c = 1")
        items = [Wide(1, c, home=Home("Oslo")) for c in range(2)]
        for _ in "while the type is unknown", "and afterwards":
            self.assertRaisesRegex(ValueError, "would clear.*zip", table.put_many, items)
        self.assertIn(Row(zip="1"), rows(name, "home.zip AS zip"))

    def test_a_handle_recovers_from_a_new_conflict_mode(self):
        name = create(SLOT, "lww")
        table = db.table(name, Slot)
        db.execute(f"DROP TABLE {name}")
        db.execute(f"CREATE TABLE {name} ({SLOT}) WITH conflict = 'merge'")
        self.assertRaises(starling.InvalidStatement, table.put_many, [Slot(1, 1, 1)])
        self.assertEqual(table.put_many([Slot(1, 1, 1)]), 1)

    def test_all_requests_have_the_callers_context(self):
        scopes = []

        def listener(_future):
            scopes.append(SCOPE.get(None))

        def source(table):
            yield Slot(1, 1, 1)
            wait_until(lambda: table.get((1, 1)))
            yield Slot(2, 1, 1)

        tables = [db.table(create(SLOT, mode), Slot) for mode in MODES]
        db.session.add_request_init_listener(listener)
        self.addCleanup(db.session.remove_request_init_listener, listener)
        self.addCleanup(SCOPE.reset, SCOPE.set("mine"))
        for table in tables:
            table.put_many(source(table))
            self.assertEqual(table.get_many([(1, 1), (2, 1)]), [*table.range(1, 2)])
        self.assertEqual(set(scopes), {"mine"})


class Reads(unittest.TestCase):
    def test_get_many_and_follow_find_the_rows_of_any_key(self):
        literals = {
            "int": [*range(250)],
            "float": ["19.99", "-0.0", "0.0", "NaN"],
            "decimal": ["1.50", "2e3"],
            "time": ["'01:02:03.000000004'", "'01:02:03.000000005'"],
            "timestamp": ["-1", "1700000000123"],
            "date": ["'1969-12-31'", "'2026-01-01'"],
            "inet": ["'::ffff:1.2.3.5'", "'0:0:0:0:0:0:0:1'", "'1.2.3.4'"],
            "blob": ["0x00", "0x0000"],
            "frozen<set<decimal>>": ["{2.0, 1}", "{}"],
            "frozen<map<text, time>>": ["{'a': '01:02:03'}", "{'b': '01:02:03.000000004'}"],
            "frozen<tuple<int, text>>": ["(1, null)", "(1, 'a')"],
        }
        for (kind, values), key in itertools.product(literals.items(), ["(p, k)", "p, k"]):
            with self.subTest(kind=kind, key=key):
                name = create(f"p int, k {kind}, n int, PRIMARY KEY ({key})", "merge")
                table = db.table(name)
                position = next(table.follow()).position
                for n, value in enumerate(values):
                    db.execute(f"INSERT INTO {name} (p, k, n) VALUES (1, {value}, {n})")
                rows = sorted(table.find(), key=lambda row: row.n)
                self.assertEqual(len(rows), len(values))
                found = table.get_many((row.p, row.k) for row in rows)
                self.assertEqual([row.n for row in found], [*range(len(values))])
                followed = set()
                for page in itertools.islice(table.follow(position), 100):
                    self.assertEqual(page.deleted, [])
                    followed |= {row.n for row in page.rows}
                    if len(followed) == len(values):
                        break
                self.assertEqual(followed, {*range(len(values))})

    def test_get_many_returns_what_get_does_in_the_order_of_the_keys(self):
        keys = [(n * 7 % 5, n % 9) for n in range(60)]
        for mode in MODES:
            name = create("p int, c int, n int, s int STATIC, PRIMARY KEY (p, c)", mode)
            rules = {"n": max} if mode == "siblings" else {}
            for p, c, n in itertools.product(range(3), range(4), (2, 1)):
                db.execute(f"INSERT INTO {name} (p, c, n) VALUES (?, ?, ?)", [p, c, n])
            table = db.table(name, Slot, **rules)
            n = 2 if rules else 1
            wanted = [Slot(p, c, n) if p < 3 and c < 4 else None for p, c in keys]
            for handle in table, table.using(causal=mode != "lww"):
                self.assertEqual(handle.get_many(iter(keys)), wanted)
            untyped = db.table(name, **rules)
            self.assertEqual(untyped.get_many(keys), [*map(untyped.get, keys)])
            table.static().put(1, s=5)
            self.assertEqual(table.static().get_many([0, 1]), [None, Row(p=1, s=5)])
            self.assertEqual(table.get_many([]), [])
            self.assertRaisesRegex(ValueError, "the key of", table.get_many, (1, 1))
            self.assertRaisesRegex(TypeError, "list of keys", table.get_many, "ab")
            if rules:
                self.assertRaises(starling.Conflict, db.table(name).get_many, keys)

    def test_a_range_of_several_partitions_continues_after_any_row(self):
        chance = random.Random(2)
        cls = make_dataclass("Point", [(name, int) for name in "pab"])
        keys = [
            key for key in itertools.product(range(4), range(5), range(8)) if chance.randrange(3)
        ]
        for order in itertools.product(["ASC", "DESC"], repeat=2):
            name = create("k int PRIMARY KEY") + "_points"
            clause = "CLUSTERING ORDER BY (a {}, b {}) AND conflict = 'lww'".format(*order)
            db.execute(
                f"CREATE TABLE {name} (p int, a int, b int, PRIMARY KEY (p, a, b)) WITH {clause}"
            )
            typed = db.table(name, cls)
            typed.put_many(cls(*key) for key in keys)
            for descending, table in itertools.product([False, True], [typed, db.table(name)]):
                partitions = chance.sample(range(5), 4)
                tied = [key for p in partitions for key in keys if key[0] == p]
                wanted = sorted(tied, key=lambda key: key[1:], reverse=descending)

                def read(table=table, partitions=partitions * 2, descending=descending, **options):
                    return [*table.range(*partitions, descending=descending, **options)]

                everything = read()
                self.assertEqual([(it.p, it.a, it.b) for it in everything], wanted)
                bounded = [it for it in everything if (1, 3) < (it.a, it.b) and it.a <= 3]
                self.assertEqual(read(after=(1, 3), end=3), bounded)
                sides = ["after", "start", "before", "end"]
                past, since, until, through = sides[2:] + sides[:2] if descending else sides
                found = read(limit=7)
                while page := read(limit=7, **{past: found[-1]}):
                    found += page
                self.assertEqual(found, everything)
                low, high = sorted(chance.sample(range(len(found)), 2))
                first, last = found[low], found[high]
                self.assertEqual(read(**{since: first, until: last}), found[low:high])
                self.assertEqual(read(**{past: first, through: last}), found[low + 1 : high + 1])
        self.assertEqual([*typed.range(0, after=Row(p=0, a=4, b=7))], [])
        self.assertRaisesRegex(ValueError, "its partitions", typed.range, 1, after=cls(2, 0, 0))
        self.assertRaisesRegex(ValueError, "whole key", typed.range, 1, after=Row(p=1, a=0))
        self.assertRaisesRegex(TypeError, "at least one", typed.range)

    def test_a_range_reads_only_the_pages_that_it_needs(self):
        table = db.table(create(SLOT, "lww"), Slot)
        table.put_many(Slot(c // 100, c, c) for c in range(3000))
        with requests() as sent:
            days = table.range(*range(30), descending=True, limit=3)
            self.assertEqual(sent, [])
            self.assertEqual([it.c for it in days], [2999, 2998, 2997])
        self.assertEqual([it.fetch_size for it in sent if "ORDER BY" in str(it)], [4] * 30)
        self.assertEqual([it.c for it in table.range(*range(30))], [*range(3000)])

    def test_partitions_are_merged_in_the_nodes_order_of_every_type(self):
        chance = random.Random(3)
        numbers = [-128, -1, 0, 1, 127]
        floats = [-math.inf, -1.5, -0.0, 0.0, 2.0, math.inf, math.nan]
        ids = [chance.getrandbits(128) for _ in range(6)]
        times = [UUID(int=it, version=1) for it in ids]
        times += [UUID(bytes=times[0].bytes[:8] + bytes([it] * 8)) for it in (0, 127, 128, 255)]
        db.execute("CREATE TYPE IF NOT EXISTS place (city text, zip int)")
        pairs = [("a", None), (None, 1), ("a", -1), ("a", 1), ("", 2), ("b", 0)]
        samples = {
            **dict.fromkeys(["tinyint", "smallint", "int", "bigint"], numbers),
            **dict.fromkeys(["float", "double"], floats),
            **dict.fromkeys(["tuple<text, int>", "frozen<place>"], pairs),
            "varint": [*numbers, 2**70, -(2**70)],
            "decimal": [*map(Decimal, ["-10", "-9.5", "0", "0.01", "9", "1E+1"])],
            "text": ["", "B", "a", "a\0", "é", "\uffff", "\U0001f600"],
            "blob": [b"", b"\0", b"\0\0", b"\x7f", b"\x80"],
            "boolean": [False, True],
            "inet": ["9.0.0.1", "10.0.0.1", "200.0.0.1", "::1", "a00::"],
            "timestamp": [datetime(year, 1, 1, tzinfo=UTC) for year in (1900, 1970, 2030)],
            "date": [date(year, 1, 1) for year in (1900, 1970, 2030)],
            "time": [time_of_day(hour) for hour in (0, 9, 23)],
            "timeuuid": times,
            "uuid": [
                *times,
                *(UUID(int=it, version=4) for it in ids),
                *(UUID(int=it) for it in ids),
            ],
            "frozen<list<int>>": [[], [-1], [1], [1, -1], [2, 1]],
            "frozen<set<timeuuid>>": [set(), *(set(chance.sample(times, 2)) for _ in range(6))],
            "frozen<map<int, text>>": [{}, {-1: "b"}, {1: "a"}, {-1: "b", 1: "a"}, {-1: "c"}],
            "vector<float, 2>": [[-1.0, 2.0], [1.0, -2.0], [1.0, 2.0], [-2.0, 0.0]],
        }
        for cql_type, values in samples.items():
            name = create(f"p int, c {cql_type}, n int, PRIMARY KEY (p, c)", "lww")
            for n, value in enumerate(values):
                for p in -1, n:
                    db.execute(f"INSERT INTO {name} (p, c, n) VALUES (?, ?, ?)", [p, value, n])
            table = db.table(name)
            wanted = [row.n for row in table.range(-1)]
            # Ties would show, because the partitions come in the opposite order.
            self.assertEqual([row.n for row in table.range(*wanted[::-1])], wanted, cql_type)


if __name__ == "__main__":
    main()
