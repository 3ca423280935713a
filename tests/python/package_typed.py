"""Typed tables, and their coroutines. Usage as in `package.py`."""

import asyncio
import contextlib
import enum
import itertools
import operator
import os
import pickle
import random
import signal
import threading
import unittest
from dataclasses import astuple, dataclass, field, make_dataclass, replace
from datetime import UTC, date, datetime, timedelta
from typing import Annotated, Literal, NewType
from unittest import mock

import pydantic
from timeouts import TIMEOUTS

import starling
from package import MODES, NODE, assign, create, db, main, race, wait_until
from starling import CausalSet, InvalidRow, union

NOW = datetime(2026, 3, 8, 6, 59, 59, 123000, UTC)
KEY = "lobby", NOW
MESSAGE = "room text, at timestamp, text text, likes set<text>, mood text, other int"
HOME_EDITS = {"city": "Oslo"}, {"zip": "1"}
SLOT = "p int, c int, n int, PRIMARY KEY (p, c)"


class Mood(enum.Enum):
    CALM = "calm"
    LOUD = "loud"


@dataclass
class Message:
    room: str
    at: datetime
    text: str
    likes: set[str] = field(default_factory=set)
    mood: Mood = Mood.CALM


@dataclass
class Slot:
    p: int
    c: int
    n: int


def open_messages(mode="merge", **rules):
    name = create(f"{MESSAGE}, PRIMARY KEY (room, at)", mode)
    messages = db.table(name, Message, likes=union, **rules)
    messages.put(Message(*KEY, "hello"))
    return name, messages


def cells(name, selectors):
    return [tuple(row.values()) for row in db.execute(f"SELECT {selectors} FROM {name}")]


def like(who):
    return lambda message: message.likes.add(who)


@contextlib.contextmanager
def requests():
    """Collects the statements that the block sends."""
    sent = []
    listener = lambda future: sent.append(future.query)  # noqa: E731
    db.session.add_request_init_listener(listener)
    yield sent
    db.session.remove_request_init_listener(listener)


class Typed(unittest.TestCase):
    def test_only_the_edit_is_written(self):
        for mode in MODES:
            name, messages = open_messages(mode)
            db.table(name).update(KEY, mood=None)
            race(messages, KEY, like("ann"), like("bob"))
            with requests() as sent:
                self.assertEqual(messages.change(KEY, assign(mood=Mood.CALM)).mood, Mood.CALM)
            self.assertEqual(len(sent), 1)
            messages.change(KEY, assign(text="edited"))
            self.assertEqual(cells(name, "likes, mood"), [({"ann", "bob"}, None)])
            race(messages, KEY, assign(likes=set()), like("ann"))
            self.assertEqual(messages.get(KEY), Message(*KEY, "edited", {"ann"}))

    def test_a_deleted_row_stays_deleted(self):
        for mode in MODES:
            name, messages = open_messages(mode)
            messages.delete(KEY)
            self.assertIsNone(messages.change(KEY, self.fail, create=False))
            self.assertRaisesRegex(InvalidRow, "no row.*'text'", messages.change, KEY, self.fail)
            self.assertRaises(InvalidRow, messages.update, KEY, mood=Mood.LOUD)
            likes = make_dataclass("Likes", [("room", str), ("at", datetime), ("likes", set)])
            db.table(name, likes).change(KEY, assign(), ttl=100)
            self.assertEqual(cells(name, "room"), [])

    def test_half_a_row_raises_unless_it_is_skipped_and_can_be_deleted(self):
        for mode in MODES:
            _, messages = open_messages(mode)
            whole = messages.put(Message("lobby", NOW + timedelta(1), "later"))
            position = next(it for it in messages.follow() if it.caught_up).position
            messages.change(KEY, lambda it, t=messages: (t.delete(KEY), it.likes.add("ann")))
            with self.assertRaises(InvalidRow) as caught:
                messages.get(KEY)
            self.assertEqual(pickle.loads(pickle.dumps(caught.exception)).key, KEY)
            streams = messages.follow(position), messages.follow(snapshot=True)
            for rows in messages.find(), messages.range("lobby"), *streams:
                self.assertRaisesRegex(InvalidRow, "skip_invalid", list, rows)
            messages = messages.using(skip_invalid=True)
            pages = messages.follow(position)
            with self.assertLogs("starling") as logs:
                self.assertEqual([*messages.range("lobby", limit=1), *messages.find()], [whole] * 2)
                page = next(page for page in pages if page.deleted)
                self.assertEqual((page.deleted, page.rows, page.versions), ([KEY], [], []))
                self.assertEqual(next(messages.follow(snapshot=True)).rows, [whole])
            self.assertEqual([repr(KEY) in line for line in logs.output], [True] * 4)
            messages.delete(KEY)
            self.assertIsNone(messages.get(KEY))

    def test_put_keeps_other_columns_and_their_expiry(self):
        for mode, causal in [*((mode, False) for mode in MODES), ("siblings", True)]:
            rules = {"other": max} if mode == "siblings" else {}
            name, messages = open_messages(mode, **rules)
            db.execute(f"ALTER TABLE {name} ADD later int")
            others = db.table(name, **rules).using(ttl=5000)
            race(others, KEY, assign(other=1, later=3), assign(other=4, later=3))
            messages.using(ttl=99, causal=causal).put(Message(*KEY, "hello"))
            [(*values, own, other)] = cells(name, "other, later, ttl(text), ttl(other)")
            self.assertEqual((values, own <= 100, 4000 < other < 5002), ([4, 3], True, True))

    def test_put_needs_a_context_to_replace_a_row_of_a_siblings_table(self):
        name, messages = open_messages("siblings")
        db.table(name).update(KEY, other=1)
        message, context = messages.read(KEY)
        messages.put(message)
        self.assertRaises(starling.Conflict, messages.put, replace(message, text="new"))
        self.assertRaises(starling.Conflict, messages.put_many, [replace(message, text="new")])
        message, context = messages.read(KEY)
        messages.put(replace(message, text="new"), context=context)
        self.assertEqual(cells(name, "text, other"), [("new", 1)])

    def test_in_a_permanent_row_ttl_covers_only_the_edit(self):
        for mode, causal in [*((mode, False) for mode in MODES), ("siblings", True)]:
            name, messages = open_messages(mode)
            race(messages, KEY, like("ann"), like("bob"))
            messages.using(causal=causal).change(KEY, assign(mood=Mood.LOUD), ttl=1)
            likes = {"ann"} if mode == "siblings" else {"ann", "eve"}
            with self.assertNoLogs("starling"):
                messages.change(KEY, assign(likes=likes), ttl=1)
            wanted = Message(*KEY, "hello", {"ann"})
            wait_until(lambda t=messages, wanted=wanted: t.get(KEY) == wanted)
            self.assertEqual(cells(name, "ttl(text)"), [(None,)])

    def test_rules_conflicts_and_contexts_have_typed_values(self):
        for mode in "siblings", "merge":
            name, messages = open_messages(mode, mood=lambda it: max(it, key=lambda m: m.value))
            messages.update(KEY, mood=Mood.LOUD)
            (_, context) = reading = messages.read(KEY)
            self.assertFalse(reading.sloppy or messages.read(KEY, sloppy=mode == "merge").sloppy)
            messages.change(KEY, assign(mood=Mood.CALM), context=context)
            messages.change(KEY, assign(mood=Mood.LOUD), context=context)
            self.assertEqual({it.mood for it in messages.versions(KEY)}, {*Mood})
            self.assertEqual(messages.get(KEY).mood, Mood.LOUD)
        name, messages = open_messages("siblings")
        race(db.table(name), KEY, assign(other=1), assign(other=2))
        with self.assertRaisesRegex(starling.Conflict, '"other"') as caught:
            messages.get(KEY)
        self.assertEqual(caught.exception.versions, [Message(*KEY, "hello")] * 2)

    def test_causal_sets_counters_and_statics(self):
        for mode, hint in itertools.product(MODES, [set[date], CausalSet[date]]):
            name = create("k int PRIMARY KEY, days map<date, int>", mode)
            cls = make_dataclass("Days", [("k", int), ("days", hint)])
            table = db.table(name, cls, days=CausalSet)
            table.put(cls(1, {date.min, date.max}))
            race(table, 1, lambda it: it.days.clear(), lambda it: it.days.add(date.max))
            self.assertEqual([*table.get(1).days], [date.max])
        name = create("p date, c int, n counter, s date STATIC, PRIMARY KEY (p, c)", "merge")
        cls = make_dataclass("Hits", [("p", date), ("c", int), ("n", int)])
        hits = db.table(name, cls)
        hits.increment((date.max, 1), n=2)
        self.assertEqual(hits.put(cls(date.max, 1, 0)).n, 2)
        self.assertRaisesRegex(ValueError, 'put.. cannot write "n"', hits.put, cls(date.max, 1, 9))
        shared = make_dataclass("Shared", [("p", date), ("s", date)])
        hits.static(shared).put(shared(date.max, date.min))
        self.assertEqual(hits.static(shared).get(date.max).s, date.min)

    def test_nested_values_keep_their_nulls_and_unknown_fields(self):
        db.execute("CREATE TYPE spot (x int, label text)")
        spot = make_dataclass("Spot", [("x", int), ("label", str, "unnamed")], frozen=True)
        hints = {"k": int, "one": spot, "many": list[spot], "at": dict[int, spot], "all": set[spot]}
        types = "one frozen<spot>, many list<frozen<spot>>, at map<int, frozen<spot>>"
        name = create(f"k int PRIMARY KEY, {types}, all set<frozen<spot>>")
        cls = make_dataclass("Spots", hints.items())
        table = db.table(name, cls)
        db.execute("ALTER TYPE spot ADD z int")
        old = 1, None, 9
        db.table(name).put(1, one=old, many=[old], at={1: old}, all={old})

        def edit(it):
            it.one = it.at[1] = replace(it.one, x=2)
            it.many.insert(0, spot(3))
            it.all.remove(spot(1))

        table.change(1, edit)
        wanted = (2, None, 9), [(3, "unnamed", None), old], {1: (2, None, 9)}, None
        self.assertEqual(cells(name, "one, many, at, all"), [wanted])
        self.assertRaisesRegex(ValueError, "spot.z", table.change, 1, assign(many=[spot(4)]))

    def test_a_pydantic_model_is_validated_before_a_write(self):
        class Model(pydantic.BaseModel, validate_assignment=True):
            room: NewType("Room", str) = pydantic.Field(alias="Room")
            at: pydantic.AwareDatetime
            likes: Annotated[set[str], pydantic.Field(max_length=1)]
            mood: Literal["calm", "loud"] | None = None

        name, _ = open_messages()
        table = db.table(name, Model)
        table.put(Model(Room="lobby", at=NOW + timedelta(microseconds=999), likes={"ann"}))
        self.assertRaisesRegex(InvalidRow, "at most 1", table.change, KEY, like("bob"))

        def like_again(it):
            it.likes |= {"ann"}

        race(table, KEY, lambda it: it.likes.clear(), like_again)
        self.assertEqual(table.get(KEY), Model(Room="lobby", at=NOW, likes={"ann"}))

    def test_a_user_defined_value_can_have_only_nulls(self):
        db.execute("CREATE TYPE home (city text, zip text)")
        home = make_dataclass("Home", [("city", str, "?"), ("zip", str | None, None)])
        cls = make_dataclass("User", [("k", int), ("home", home)])
        for mode in "merge", "lww":
            users = db.table(create("k int PRIMARY KEY, home home", mode), cls)
            race(users, 1, *(lambda it, e=e: assign(**e)(it.home) for e in HOME_EDITS))
            self.assertEqual(users.get(1).home, home("Oslo", "1"))
            with self.assertRaisesRegex(ValueError, "'citty'"):
                users.change(1, lambda it: setattr(it.home, "citty", "Rome"))

    def test_a_validator_ends_no_scan_and_alters_no_write_silently(self):
        @pydantic.dataclasses.dataclass
        class Doubled:
            p: int
            c: int
            n: int = pydantic.Field(0, alias="number")

            def __post_init__(self):
                self.n *= {1: 2}[self.c]

        name = create(SLOT)
        db.table(name).put((1, 2), n=1)
        table = db.table(name, Doubled).using(skip_invalid=True)
        with self.assertLogs("starling") as logs:
            table.put(Doubled(1, 1, number=1))
            self.assertEqual([it.n for it in table.find()], [4])
        self.assertRegex(str(logs.output), "changes the written 'n'.*KeyError")

    def test_mistakes_are_named_and_write_nothing(self):
        name, messages = open_messages()
        good = messages.get(KEY)

        def put(**values):
            return lambda: messages.put(replace(good, **values))

        def opening(**hints):
            return lambda: db.table(name, make_dataclass("C", hints.items()))

        wider = make_dataclass("Wider", [("other", int, 7)], bases=(Message,))
        key = {"room": str, "at": datetime}
        for kind, text, call in [
            (ValueError, '"at".*naive', put(at=NOW.replace(tzinfo=None))),
            (TypeError, '"at".*not int', lambda: messages.get(("lobby", 1))),
            (TypeError, '"at".*not int', lambda: messages.range("lobby", before=1)),
            (ValueError, '"at".*naive', lambda: [*messages.find(at=NOW.replace(tzinfo=None))]),
            (ValueError, '"likes".*None', put(likes={None})),
            (ValueError, '"likes".*None', lambda: messages.change(KEY, like(None))),
            (TypeError, '"likes".*not str', put(likes="ann")),
            (ValueError, '"text".*unreadable', put(text=None)),
            (ValueError, '"mood".*default', lambda: messages.update(KEY, mood=None)),
            (ValueError, '"mood".*not a valid', put(mood="sad")),
            (ValueError, '"other"', lambda: messages.update(KEY, other=2**31)),
            (ValueError, r'update\(\) cannot write "no"', lambda: messages.update(KEY, no=1)),
            (ValueError, "'txet'.*no field", lambda: messages.change(KEY, assign(txet="a"))),
            (ValueError, 'write "room"', lambda: messages.change(KEY, assign(room="b"))),
            (TypeError, "in place", lambda: messages.change(KEY, replace)),
            (ValueError, "'other'.*no field", lambda: messages.put(wider(*KEY, ""))),
            (TypeError, "C.text.*SecretStr", opening(**key, text=pydantic.SecretStr)),
            (TypeError, "expected Message", lambda: messages.put(vars(good))),
            (ValueError, "sloppy", lambda: messages.change(KEY, id, sloppy=True, create=False)),
            (ValueError, "either", lambda: messages.range("lobby", after=NOW, start=NOW)),
            (ValueError, "a bound", lambda: messages.range("lobby", end=(NOW, 1))),
            (ValueError, "partition key", lambda: messages.range(None)),
            (ValueError, "invalid limit", lambda: messages.range("lobby", limit=-1)),
            (ValueError, "key column 'at'", opening(room=str)),
            (ValueError, "C.no is no", opening(**key, no=int)),
            (TypeError, "C.at.*needs datetime", opening(room=str, at=date)),
            (TypeError, "C.likes.*does not fit", opening(**key, likes=list[str])),
            (TypeError, "C.other.*Mood", opening(**key, other=Mood)),
            (TypeError, "a dataclass", lambda: db.table(name, dict)),
        ]:
            self.assertRaisesRegex(kind, text, call)
        self.assertEqual([*messages.find()], [good])

    def test_a_range_has_the_order_of_its_bounds(self):
        chance = random.Random(1)
        cls = make_dataclass("Point", [(name, int) for name in "pabcn"])
        keys = [key for key in itertools.product(range(4), repeat=3) if chance.randrange(4)]
        tests = {"after": operator.gt, "start": operator.ge, "end": operator.le}
        tests["before"] = operator.lt
        for at, order in enumerate(itertools.product(["ASC", "DESC"], repeat=3)):
            name = f"points{at}"
            columns = "p int, a int, b int, c int, n int, PRIMARY KEY (p, a, b, c)"
            clause = "CLUSTERING ORDER BY (a {}, b {}, c {})".format(*order)
            db.execute(f"CREATE TABLE {name} ({columns}) WITH {clause} AND conflict = 'siblings'")
            for key, n in itertools.product(keys, range(2)):
                db.execute(f"INSERT INTO {name} (p, a, b, c, n) VALUES (1, ?, ?, ?, ?)", [*key, n])
            table = db.table(name, cls, n=min)
            for _ in range(25):
                sides = chance.choice(["after", "start", ""]), chance.choice(["before", "end", ""])
                bounds = {it: chance.choice(keys)[: chance.randint(1, 3)] for it in sides if it}
                descending = chance.random() < 0.5
                limit = chance.choice([None, 0, 1, 3, 20])
                wanted = [
                    (1, *key, 0)
                    for key in sorted(keys, reverse=descending)
                    if all(tests[side](key[: len(it)], it) for side, it in bounds.items())
                ]
                rows = table.range(1, descending=descending, limit=limit, **bounds)
                case = order, bounds, descending, limit
                self.assertEqual([*map(astuple, rows)], wanted[:limit], case)

    def test_put_many_is_lazy_and_ordered_and_a_limit_reads_one_page(self):
        table = db.table(create(SLOT, "merge"), Slot)
        self.assertEqual(table.put_many(Slot(1, n // 2, n) for n in range(120)), 120)
        with requests() as sent:
            self.assertEqual([it.n for it in table.range(1, after=2, limit=3)], [7, 9, 11])
        self.assertEqual([it.fetch_size for it in sent], [4])
        numbers = itertools.count()
        with self.assertRaisesRegex(TypeError, '"n".*the first 40 objects$'):
            table.put_many(Slot(2, c, "x" if c == 40 else c) for c in numbers)
        self.assertEqual((next(numbers), len([*table.range(2)])), (41, 40))
        # A node refuses an empty partition key.
        _, messages = open_messages()
        rooms = itertools.chain("ab", [""], map(str, numbers))
        with self.assertRaisesRegex(starling.OutcomeUnknown, "first 2 objects, and perhaps"):
            messages.put_many(Message(room, NOW, "") for room in rooms)
        self.assertLess(next(numbers), 60)
        self.assertRaises(starling.InvalidStatement, messages.put_many, [Message("", NOW, "")])


class Coroutines(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        connecting = starling.aio.connect(NODE, keyspace="app", timeout=30, **TIMEOUTS)
        self.db = await self.enterAsyncContext(await connecting)
        self.name = create(SLOT, "merge")
        self.slots = await self.db.table(self.name, Slot)

    async def test_all_methods_have_a_counterpart(self):
        for name in "Database", "Table", "TypedTable":
            blocking, other = (getattr(it, name) for it in (starling, starling.aio))
            self.assertEqual({it for it in {*dir(blocking)} - {*dir(other)} if it[0] != "_"}, set())
        slots = self.slots.using(consistency="all")
        self.assertEqual(await slots.put_many(Slot(1, c, c) for c in range(200)), 200)
        await slots.put_many(replace(it, p=2) async for it in slots.range(1, start=50))
        self.assertEqual([it.c async for it in slots.find(p=2)], [*range(50, 200)])
        await slots.change((1, 1), assign(n=5), create=False)
        await slots.update((1, 2), n=6)
        await slots.delete((1, 0))
        self.assertEqual([it.n async for it in slots.range(1, limit=2)], [5, 6])
        with self.assertRaisesRegex(RuntimeError, "StopIteration"):
            await slots.change((1, 1), lambda _: next(iter(())))
        untyped = await self.db.table(self.name)
        self.assertEqual(await untyped.put((3, 1), n=1), (await untyped.read((3, 1)))[0])
        await self.db.close()
        with self.assertRaisesRegex(starling.NotApplied, "closed"):
            await slots.get((1, 1))

    async def test_waiters_and_followers_leave_the_pool_free(self):
        turns = []
        idle = set()

        async def wait(number):
            async with self.db.lock("busy", ttl=600) as lease:
                turns.append(lease.token)
                await self.slots.put(Slot(2, number, 0))
                turns.append(lease.token)

        async def follow(number):
            async for page in self.slots.follow():
                idle.add(number)
                if Slot(1, 1, 1) in page.rows:
                    return

        held = self.db.lock("busy", ttl=600)
        async with asyncio.timeout(200), asyncio.TaskGroup() as tasks, held:
            for number, work in itertools.product(range(50), [wait, follow]):
                tasks.create_task(work(number))
            while len(idle) < 50:
                self.assertIsNone(await self.slots.get((1, 1)))
            await self.slots.put(Slot(1, 1, 1))
            self.assertEqual(turns, [])
        self.assertEqual((turns, len(set(turns))), (sorted(turns), 50))

    async def test_a_cancelled_lock_is_released(self):
        async def hold(name, entered):
            async with self.db.lock(name, ttl=3600):
                entered.set()
                await asyncio.Event().wait()

        async with asyncio.timeout(60):
            entered = asyncio.Event()
            tasks = [asyncio.create_task(hold("held", entered))]
            await entered.wait()
            with self.assertRaises(starling.LockHeld):
                await self.enterAsyncContext(self.db.lock("held", wait=0))
            # One task waits, and the other is cancelled on its way to a free lock.
            tasks += [asyncio.create_task(hold(name, entered)) for name in ("held", "free")]
            await asyncio.sleep(0)
            for task in tasks:
                task.cancel()
            await self.db.close()
            await asyncio.wait(tasks)
        locks = db.table("starling_locks.locks")
        self.assertIsNone(locks.get("held").owner)
        self.assertIsNone(getattr(locks.get("free"), "owner", None))

    async def test_a_lost_lease_is_reported(self):
        with self.assertRaises(starling.LeaseLost):
            async with self.db.lock("lost"):
                db.execute("DELETE owner FROM starling_locks.locks WHERE name = 'lost' IF EXISTS")

    async def test_a_cancelled_change_is_not_written_after_its_edit(self):
        await self.slots.put(Slot(1, 1, 1))
        barrier = threading.Barrier(2, timeout=60)
        edit = lambda it: (barrier.wait(), barrier.wait(), setattr(it, "n", 2))  # noqa: E731
        task = asyncio.create_task(self.slots.change((1, 1), edit))
        await asyncio.to_thread(barrier.wait)
        task.cancel()
        await asyncio.wait([task])
        barrier.wait()
        await self.db.close()
        self.assertEqual(cells(self.name, "n"), [(1,)])

    async def test_a_cancelled_put_many_takes_no_more(self):
        queue = asyncio.Queue()

        async def source():
            try:
                yield Slot(1, 1, 1)
                queue.put_nowait("waiting")
                await asyncio.Event().wait()
            finally:
                queue.put_nowait("ended")

        task = asyncio.create_task(self.slots.put_many(source()))
        await queue.get()
        task.cancel()
        self.assertEqual(await asyncio.wait_for(queue.get(), 60), "ended")

    async def test_rows_precede_an_error_and_a_call_without_a_thread_writes_nothing(self):
        name = create(SLOT)
        for values in (1, 1), (2, 1), (2, 2):
            db.execute(f"INSERT INTO {name} (p, c, n) VALUES (1, ?, ?)", values)
        slots = await self.db.table(name, Slot)
        rows = slots.range(1)
        self.assertEqual(await anext(rows), Slot(1, 1, 1))
        with self.assertRaises(starling.Conflict):
            await anext(rows)
        barrier = threading.Barrier(2, timeout=60)
        busy = asyncio.create_task(slots.change((1, 1), lambda _: barrier.wait()))
        await asyncio.sleep(0)
        refusal = mock.patch("threading.Thread.start", side_effect=RuntimeError("no thread"))
        with refusal, contextlib.suppress(starling.NotApplied):
            refused = True
            await slots.put(Slot(2, 1, 1))
            refused = False
        barrier.wait()
        await busy
        await self.db.close()
        self.assertEqual(db.table(name).get((2, 1)) is None, refused)

    async def test_a_forked_child_has_its_own_pool(self):
        await asyncio.gather(*(self.slots.get((1, c)) for c in range(100)))

        def fork():
            if child := os.fork():
                return os.waitpid(child, 0)[1]
            signal.alarm(90)
            try:
                asyncio.run(self.slots.put(Slot(1, 1, 7)))
                os._exit(0)
            finally:
                os._exit(1)

        self.assertEqual(await asyncio.to_thread(fork), 0)
        self.assertEqual(await self.slots.versions((1, 1)), [Slot(1, 1, 7)])


main()
