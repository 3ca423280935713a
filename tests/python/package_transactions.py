"""Transactions of the package `starling`. Usage as in `package.py`."""

import asyncio
import itertools
import math
import random
import struct
import unittest
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import datetime
from decimal import Decimal

from package_calls import UNAVAILABLE, Outage, after_fences, cancel, fence, is_write, until
from timeouts import TIMEOUTS

import starling
from package import MODES, NODE, LossyProxy, assign, connect, create, db, main, race, wait_until
from starling import CausalSet, Row

ACCOUNT = "name text PRIMARY KEY, balance int, tags set<text>, note text"
NAMES = ["ann", "bob", "eve"]


@dataclass
class Account:
    name: str
    balance: int
    tags: set[str] = field(default_factory=set)


class TooPoor(Exception):
    pass


def guarded(columns, mode="siblings"):
    name = create(columns, mode)
    db.execute(f"ALTER TABLE {name} WITH conditional_only = true")
    return name


def write_timeout(kind):
    return struct.pack(">iH4sHiiH", 0x1100, 4, b"late", 8, 1, 2, len(kind)) + kind


def pay(tx, accounts, payer="ann", payee="bob", amount=60):
    return move(tx.get(accounts, payer), tx.get(accounts, payee), amount)


def move(payer, payee, amount):
    if payer.balance < amount:
        raise TooPoor
    payer.balance -= amount
    payee.balance += amount
    return payer.balance


class Bank:
    """Three accounts with 100 each, and a table for the ids of payments."""

    def __init__(self, mode="siblings"):
        self.names = guarded(ACCOUNT, mode), guarded("id text PRIMARY KEY, done boolean", mode)
        self.accounts, self.payments = self.open(db)
        self.accounts.put_many(Account(name, 100) for name in NAMES)

    def open(self, client):
        return client.table(self.names[0], Account), client.table(self.names[1])

    def balances(self):
        accounts = self.accounts.using(consistency="SERIAL")
        return [accounts.get(name).balance for name in NAMES]

    def pay(self, client, id, **options):
        accounts, payments = self.open(client)
        once = id and (payments, id)
        return client.transact(lambda tx: pay(tx, accounts), once=once, **options)


def transfers():
    rng = random.Random(1)
    return [(*rng.sample(NAMES, 2), rng.randrange(1, 90)) for _ in range(40)]


def expected(made):
    return [100 + sum(n * ((to == it) - (of == it)) for of, to, n in made) for it in NAMES]


class Transactions(unittest.TestCase):
    def test_threads_neither_create_money_nor_see_half_of_a_transfer(self):
        for mode in MODES:
            bank = Bank(mode)

            def audit(tx, bank=bank):
                # The function may see a part of a transfer, but its exception must not escape.
                self.assertEqual(sum(tx.get(bank.accounts, name).balance for name in NAMES), 300)

            def transfer(order, bank=bank, audit=audit):
                db.transact(audit, timeout=120)
                try:
                    db.transact(lambda tx: pay(tx, bank.accounts, *order), timeout=120)
                except TooPoor:
                    return None
                return order

            with ThreadPoolExecutor(6) as pool:
                made = [*filter(None, pool.map(transfer, transfers()))]
            self.assertGreater(len(made), 10)
            self.assertEqual(bank.balances(), expected(made))
            self.assertGreaterEqual(min(bank.balances()), 0)

    def test_a_function_runs_again_if_anything_that_it_has_read_changes(self):
        rivals = [
            lambda table: table.update("eve", balance=1),
            lambda table: table.change("eve", lambda row: row.tags.add("frozen")),
            lambda table: table.delete("eve"),
            lambda table: table.put(Account("new", 1)),
        ]
        for mode, rival in itertools.product(MODES, rivals):
            bank, runs = Bank(mode), []

            def function(tx, accounts=bank.accounts, rival=rival, runs=runs):
                runs.append((tx.get(accounts, "eve"), tx.get(accounts, "new")))
                if len(runs) == 1:
                    rival(accounts)
                return pay(tx, accounts)

            self.assertEqual(db.transact(function), 40)
            self.assertEqual(len(runs), 2)
            self.assertNotEqual(*runs)
            self.assertEqual(bank.accounts.get("bob").balance, 160)

    def test_an_exception_passes_only_if_the_reads_hold(self):
        bank = Bank()

        def torn(tx):
            ann = tx.get(bank.accounts, "ann")
            if ann.balance == 100:
                bank.pay(db, None)
            return 1 / (ann.balance + tx.get(bank.accounts, "bob").balance - 260)

        self.assertEqual(db.transact(torn), -1 / 60)
        self.assertRaises(TooPoor, bank.pay, db, "1")
        self.assertIsNone(bank.payments.get("1"))
        for error in KeyError, KeyboardInterrupt:

            def failing(tx, error=error):
                pay(tx, bank.accounts, "bob", "eve")
                raise error

            self.assertRaises(error, db.transact, failing)
        self.assertEqual(bank.balances(), [40, 160, 100])

    def test_endless_conflicts_end_at_the_timeout(self):
        bank = Bank()

        def disturbed(tx):
            pay(tx, bank.accounts)
            bank.accounts.update("bob", balance=tx.get(bank.accounts, "bob").balance)

        with self.assertRaisesRegex(starling.Unavailable, "keep changing"):
            db.transact(disturbed, timeout=0.3)
        self.assertEqual(bank.balances()[0], 100)

    def test_the_function_reads_its_own_writes(self):
        for mode in MODES:
            name = guarded(ACCOUNT, mode)
            accounts, rows = db.table(name, Account), db.table(name)
            for key in NAMES:
                rows.put(key, balance=1, tags={"old"}, note="omitted")

            def function(tx, accounts=accounts, rows=rows):
                ann = tx.get(accounts, "ann")
                self.assertIs(tx.get(accounts, "ann"), ann)
                ann.tags.add("new")
                tx.put(accounts, ann)
                ann.balance = 2
                tx.delete(accounts, "bob")
                self.assertIsNone(tx.get(accounts, "bob"))
                tx.put(accounts, Account("bob", 3))
                tx.get(accounts, "bob").balance += 1
                tx.delete(accounts, "eve")
                tx.put(rows, "kim", balance=5)
                tx.get(rows, "kim").tags.add("new")
                tx.put(rows, "brief", balance=6)
                tx.delete(rows, "brief")

            db.transact(function)
            wanted = [
                Row(name="ann", balance=2, note="omitted", tags={"old", "new"}),
                Row(name="bob", balance=4, note=None, tags=set()),
                None,
                Row(name="kim", balance=5, note=None, tags={"new"}),
                None,
            ]
            self.assertEqual(rows.get_many([*NAMES, "kim", "brief"]), wanted)

    def test_a_put_after_a_delete_keeps_no_column_that_was_just_added(self):
        for mode in MODES:
            name = guarded("k int PRIMARY KEY, n int", mode)
            table = db.table(name)
            table.put(1, n=1)

            def function(tx, name=name, table=table):
                tx.delete(table, 1)
                db.execute(f"ALTER TABLE {name} ADD IF NOT EXISTS late int")
                db.execute(f"UPDATE {name} SET late = 7 WHERE k = 1 IF EXISTS")
                tx.put(table, 1, n=2)

            db.transact(function)
            [row] = db.execute(f"SELECT n, late FROM {name}")
            self.assertEqual((row.n, row.late), (2, None), mode)

    def test_every_value_equals_itself_as_a_condition(self):
        db.execute("CREATE TYPE IF NOT EXISTS spot (x float, label text)")
        at = datetime.fromisoformat("9000-01-01T00:00:00.001+00:00")
        cells = {
            "float": 19.99,
            "double": math.nan,
            "decimal": Decimal("1.50"),
            "timestamp": at,
            "list<double>": [-0.0, math.nan, math.inf],
            "set<float>": {0.1, -3.0, 2.5},
            "map<text, int>": {"b": 1, "a": 2},
            "frozen<set<int>>": set(),
            "set<frozen<set<int>>>": {frozenset({9, 1}), frozenset({-2})},
            "frozen<map<int, frozen<set<text>>>>": {2: {"z", "a", "m"}, 1: set()},
            "tuple<int, text>": (1, None),
            "spot": (0.1, None),
            "frozen<spot>": (None, None),
            "vector<float, 2>": [0.1, 0.2],
        }
        columns = ", ".join(f"c{number} {kind}" for number, kind in enumerate(cells))
        values = {f"c{number}": value for number, value in enumerate(cells.values())}
        for mode in MODES:
            table = db.table(guarded(f"k int PRIMARY KEY, n int, {columns}", mode))
            table.put(1, n=1, **values)
            table.put(2, n=1)

            def function(tx, table=table):
                for key in 1, 2:
                    tx.get(table, key).n += 1

            db.transact(function, timeout=0)
            self.assertEqual([row.n for row in table.get_many([1, 2])], [2, 2])

    def test_a_row_without_values_is_edited_once_and_deleted_once(self):
        for mode, columns in itertools.product(MODES, ["", ", n int"]):
            table = db.table(guarded(f"k int PRIMARY KEY{columns}", mode))

            def take(tx, table=table):
                return tx.get(table, 1) and not tx.delete(table, 1)

            def claim(tx, table=table):
                row = tx.get(table, 1)
                is_free, row.n = row.n is None, 1
                return is_free

            for function in [take, claim] if columns else [take]:
                table.put(1)
                results = []

                def overtaken(tx, function=function, results=results):
                    mine = function(tx)
                    results.append(db.transact(function))
                    return mine

                self.assertFalse(db.transact(overtaken))
                self.assertTrue(results[0])

    def test_a_function_runs_again_if_a_row_without_values_is_deleted_or_edited(self):
        rivals = [
            (lambda table: table.delete(1), None),
            (lambda table: table.update(1, n=7), Row(k=1, n=7)),
        ]
        for mode, (rival, left), deletes in itertools.product(MODES, rivals, [False, True]):
            table, runs = db.table(guarded("k int PRIMARY KEY, n int", mode)), []
            table.put(1)

            def function(tx, table=table, rival=rival, deletes=deletes, runs=runs):
                runs.append(tx.get(table, 1))
                if len(runs) == 1:
                    rival(table)
                    if deletes:
                        tx.delete(table, 1)
                    tx.put(table, 2)

            db.transact(function)
            self.assertEqual(runs, [Row(k=1, n=None), left])
            self.assertEqual(table.get_many([1, 2]), [left, None])

    def test_static_columns_and_causal_sets(self):
        columns = "p int, c int, items map<text, int>, total int STATIC, PRIMARY KEY (p, c)"
        for mode in MODES:
            lines = db.table(guarded(columns, mode), items=CausalSet)
            totals = lines.static()

            def append(tx, lines=lines, totals=totals):
                total = row.total if (row := tx.get(totals, 1)) else 0
                tx.put(totals, 1, total=total + 1)
                tx.put(lines, (1, total), items={"tea", "jam"})
                if total:
                    tx.get(lines, (1, total - 1)).items.remove("tea")

            with ThreadPoolExecutor(3) as pool:
                list(pool.map(db.transact, [append] * 3))
            self.assertEqual(totals.get(1).total, 3)
            items = [set(row.items) for row in lines.range(1)]
            self.assertEqual(items, [{"jam"}, {"jam"}, {"tea", "jam"}])

    def test_an_edit_expires_with_its_row(self):
        for mode in MODES:
            name = guarded(ACCOUNT, mode)
            rows = db.table(name)
            for key in NAMES:
                rows.using(ttl=1000).put(key, balance=1, note="kept")

            def function(tx, rows=rows):
                tx.get(rows, "ann").balance = 2
                tx.get(rows.using(ttl=5000), "bob").balance = 2
                tx.get(rows.using(ttl=5000), "eve")

            db.transact(function)
            select = f"SELECT ttl(balance) AS a, ttl(note) AS b FROM {name} WHERE name = ?"
            for key, ttl in zip(NAMES, [1000, 5000, 1000], strict=True):
                for left in db.execute(select, [key])[0].values():
                    self.assertAlmostEqual(left, ttl, delta=300)

    def test_differing_siblings_are_resolved_before_a_transaction(self):
        name = create(ACCOUNT)
        rows = db.table(name, balance=max)
        race(rows, "ann", assign(balance=7), assign(balance=5))
        race(rows, "bob", assign(balance=1), assign(balance=1))
        db.execute(f"ALTER TABLE {name} WITH conditional_only = true")
        with self.assertRaisesRegex(starling.Conflict, "update"):
            db.transact(lambda tx: pay(tx, rows, amount=2))
        # The handle has not seen the option yet.
        rows.update("ann", balance=rows.get("ann").balance)
        db.transact(lambda tx: pay(tx, rows, amount=2))
        self.assertEqual([[it.balance for it in rows.versions(k)] for k in NAMES[:2]], [[5], [3]])

    def test_ordinary_writes_add_their_conditions(self):
        def deposit(account):
            account.balance += 1

        for mode in MODES:
            accounts = Bank(mode).accounts
            with ThreadPoolExecutor(6) as pool:
                rows = pool.map(accounts.change, ["ann"] * 30, itertools.repeat(deposit))
                self.assertEqual(sorted(row.balance for row in rows), [*range(101, 131)])
            self.assertEqual(accounts.update("bob", tags={"a"}), Account("bob", 100, {"a"}))
            for _ in range(2):
                accounts.delete("bob")
            self.assertIsNone(accounts.change("bob", self.fail, create=False))
            with self.assertRaisesRegex(ValueError, "conditional_only"):
                accounts.change("ann", deposit, sloppy=True)

    def test_misuse_is_refused(self):
        bank = Bank()
        accounts, payments = bank.accounts, bank.payments
        ended = db.transact(lambda tx: tx)
        self.assertRaisesRegex(ValueError, "has ended", ended.get, accounts, "ann")
        with self.assertRaisesRegex(ValueError, "done boolean"):
            db.transact(self.fail, once=(accounts, "ann"))
        with self.assertRaisesRegex(ValueError, "cannot use the row"):
            db.transact(lambda tx: tx.put(payments, "1"), once=(payments, "1"))
        with self.assertRaisesRegex(ValueError, 'cannot write "name"'):
            db.transact(lambda tx: setattr(tx.get(accounts, "ann"), "name", "kim"))
        with self.assertRaisesRegex(ValueError, "no field"):
            db.transact(lambda tx: setattr(tx.get(accounts, "ann"), "blance", 1))
        with self.assertRaises(starling.InvalidStatement):
            db.transact(lambda tx: [tx.put(accounts, Account(str(n), 1)) for n in range(33)])
        self.assertEqual(len([*accounts.find()]), 3)


class Repetitions(unittest.TestCase):
    def connect(self, proxy):
        client = connect(port=proxy.listener.getsockname()[1], compression=False)
        self.addCleanup(client.close)
        return client

    def test_concurrent_calls_with_one_id_pay_once(self):
        for mode in MODES:
            bank = Bank(mode)
            with ThreadPoolExecutor(4) as pool:
                calls = [pool.submit(bank.pay, db, "1") for _ in range(4)]
            errors = [type(call.exception()) for call in calls if call.exception()]
            self.assertEqual(errors, [starling.AlreadyApplied] * 3)
            self.assertRaises(starling.AlreadyApplied, bank.pay, db, "1")
            self.assertEqual(bank.balances(), [40, 160, 100])

    def test_a_payment_that_is_made_meanwhile_hides_the_exception(self):
        bank = Bank()

        def late(tx):
            bank.pay(db, "1")
            pay(tx, bank.accounts)

        self.assertRaises(starling.AlreadyApplied, db.transact, late, once=(bank.payments, "1"))

    def test_a_lost_response_is_an_error_only_without_an_id(self):
        proxy = LossyProxy()
        lossy = self.connect(proxy)
        for mode, timeout in zip(MODES, [60, 60, 0], strict=True):
            bank = Bank(mode)
            proxy.losses += [lambda: None] * 2
            self.assertEqual(bank.pay(lossy, "1", timeout=timeout), 40)
            self.assertEqual((bank.balances(), proxy.losses), ([40, 160, 100], []))
        # A repetition would apply, because the old balances have returned.
        bank = Bank()
        proxy.losses.append(lambda: db.transact(lambda tx: pay(tx, bank.accounts, "bob", "ann")))
        self.assertRaisesRegex(starling.OutcomeUnknown, "once=", bank.pay, lossy, None)
        self.assertEqual((bank.balances(), proxy.losses), ([100] * 3, []))

    def test_a_batch_that_arrives_after_its_refusal_fails(self):
        proxy = Outage()
        impatient = starling.wrap(self.connect(proxy).session, timeout=2)
        for is_too_poor in False, True:
            bank = Bank()
            rivals = [lambda bank=bank: bank.accounts.update("ann", balance=0)] * is_too_poor

            def delay_first(cql, rivals=rivals):
                if "BATCH" not in cql or proxy.held:
                    return None
                for rival in rivals:
                    rival()
                return "silence"

            proxy.fault = delay_first
            with self.assertRaises(TooPoor if is_too_poor else starling.Refused):
                bank.pay(impatient, "<1>", timeout=60 * is_too_poor)
            bank.accounts.update("ann", balance=100)
            node, request = proxy.held.pop()
            proxy.responses.clear()
            node.sendall(request)
            wait_until(lambda: any(b"[applied]" in body for body in proxy.responses))
            self.assertRaises(starling.Refused, bank.pay, db, "<1>")
            self.assertEqual(bank.balances(), [100] * 3)

    def test_the_type_of_a_timeout_tells_the_outcome(self):
        proxy = Outage()
        client = starling.wrap(self.connect(proxy).session, timeout=30, retry_for=0)
        bank = Bank()

        def fail_with(fault):
            proxy.fault = lambda cql: fault if is_write(cql) else None

        for kind in b"BATCH", b"SIMPLE":
            fail_with(write_timeout(kind))
            self.assertEqual(bank.pay(client, "<1>", timeout=0), 40)
        fail_with(UNAVAILABLE)
        self.assertRaises(starling.Unavailable, bank.pay, client, "<1>", timeout=0)
        fail_with(write_timeout(b"CAS"))
        with self.assertRaisesRegex(starling.OutcomeUnknown, "the same id"):
            bank.pay(client, "<1>", timeout=0)
        fail_with(None)
        self.assertEqual(bank.pay(client, "<1>"), 40)


class Coroutines(unittest.IsolatedAsyncioTestCase):
    async def connect(self, **options):
        asyncio.get_running_loop().set_debug(False)
        client = await starling.aio.connect(NODE, keyspace="app", timeout=60, **options, **TIMEOUTS)
        self.addAsyncCleanup(client.close)
        return client

    async def test_more_tasks_than_threads_transfer_once_each(self):
        client = await self.connect()
        for mode in MODES:
            bank = Bank(mode)
            accounts, payments = await asyncio.gather(*bank.open(client))

            async def transfer(id, order, accounts=accounts, payments=payments):
                async def function(tx):
                    rows = await asyncio.gather(*(tx.get(accounts, name) for name in order[:2]))
                    move(*rows, order[2])
                    return id, order

                try:
                    return await client.transact(function, once=(payments, id), timeout=120)
                except TooPoor:
                    return None

            calls = [transfer(str(id), order) for id, order in enumerate(transfers())]
            made = dict(filter(None, await asyncio.gather(*calls)))
            self.assertGreater(len(made), 10)
            self.assertEqual(bank.balances(), expected(made.values()))
            self.assertEqual({row.id for row in bank.payments.find()}, made.keys())
            with self.assertRaises(starling.AlreadyApplied):
                await transfer(*made.popitem())

    async def test_a_cancelled_transaction_sends_nothing_more(self):
        proxy = Outage()
        client = await self.connect(**proxy.options)
        bank = Bank()
        accounts, payments = await asyncio.gather(*bank.open(client))
        edited = asyncio.Event()

        async def rename(tx, pause=0):
            await tx.delete(accounts, "ann")
            await tx.put(accounts, Account("kim", 100))
            edited.set()
            await asyncio.sleep(pause)

        task = asyncio.create_task(client.transact(lambda tx: rename(tx, 600)))
        await edited.wait()
        await cancel(task)
        proxy.fault = lambda cql: write_timeout(b"CAS") if is_write(cql) else None
        task = asyncio.create_task(client.transact(rename, once=(payments, "<1>"), timeout=600))
        await until(lambda: proxy.count("<1>") > 3)
        await cancel(task)
        await asyncio.to_thread(fence(client.session, "<1>").result)
        await until(lambda: not client._pool.threads.calls)
        self.assertEqual([*after_fences(proxy.requests)], [])
        self.assertEqual(bank.balances(), [100] * 3)
        proxy.fault = lambda _: None
        await client.transact(rename, once=(payments, "<1>"))
        self.assertEqual(bank.accounts.get_many(["ann", "kim"]), [None, Account("kim", 100)])


main()
