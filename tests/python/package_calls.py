"""Calls of the package `starling` end when their caller does. Usage as in `package.py`."""

import asyncio
import contextlib
import contextvars
import itertools
import logging
import math
import random
import re
import signal
import socket
import struct
import threading
import time
import unittest
from dataclasses import dataclass
from unittest import mock

from cassandra.connection import DefaultEndPoint
from timeouts import TIMEOUTS

import starling
from package import MODES, NODE, assign, connect, create, db, main, wait_until

ITEM = "k text PRIMARY KEY, n int"
PREPARE, EXECUTE = 9, 10
UNAVAILABLE = struct.pack(">iH4sHii", 0x1000, 4, b"down", 4, 2, 1)
WRITE_TIMEOUT = struct.pack(">iH4sHiiH6s", 0x1100, 4, b"late", 4, 1, 2, 6, b"SIMPLE")


@dataclass
class Item:
    k: str
    n: int


class Outage:
    """A proxy that records all messages. `fault` chooses what happens to each prepared statement
    that has a key like `<7>`."""

    def __init__(self):
        self.requests = []
        self.responses = []
        self.statements = {}
        self.held = []
        self.fault = lambda _cql: None
        self.listener = socket.create_server((NODE, 0))
        self.options = {"port": self.listener.getsockname()[1], "compression": False}
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                ends = self.listener.accept()[0], socket.create_connection((NODE, 9042))
                for end in ends:
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                shared = *ends, {}, threading.Lock()
                for work in self.pass_requests, self.pass_responses:
                    threading.Thread(target=work, args=shared, daemon=True).start()

    def pass_requests(self, client, node, preparing, writing):
        for header, body in frames(client, node):
            cql = self.statements.get(body[2:18], "") if header[4] == EXECUTE else ""
            keys = re.findall(rb"<\d+>", body)
            self.requests += [(key.decode(), cql or "fence") for key in keys]
            fault = self.fault(cql) if keys and cql else None
            if header[4] == PREPARE:
                preparing[header[2:4]] = body[4:].decode()
            if fault == "unprepared":
                fault = struct.pack(">iH", 0x2500, 0) + body[:18]
            with contextlib.suppress(OSError), writing:
                if fault is None:
                    node.sendall(header + body)
                elif fault == "silence":
                    self.held.append((node, header + body))
                else:
                    client.sendall(b"\x84\0" + header[2:4] + struct.pack(">bi", 0, len(fault)))
                    client.sendall(fault)

    def pass_responses(self, client, node, preparing, writing):
        for header, body in frames(node, client):
            self.responses.append(body)
            if cql := preparing.pop(header[2:4], None):
                self.statements[body[6:22]] = cql
                if self.fault(cql) == "unprepared":
                    time.sleep(0.005)
            with contextlib.suppress(OSError), writing:
                client.sendall(header + body)

    def count(self, key):
        return sum(it == key for it, _ in self.requests)


def frames(source, other):
    with contextlib.suppress(OSError), source, source.makefile("rb") as stream:
        while header := stream.read(9):
            yield header, stream.read(int.from_bytes(header[5:], "big"))
        other.shutdown(socket.SHUT_RDWR)


def fence(session, key):
    """There is one connection, so all that was sent before reaches the proxy before this."""
    return session.execute_async(f"SELECT key FROM system.local WHERE key = '{key}'")


def is_write(cql):
    return not cql.startswith("SELECT")


def after_fences(requests):
    fenced = set()
    for key, cql in requests:
        if key in fenced:
            yield key, cql
        elif cql == "fence":
            fenced.add(key)


async def until(condition):
    await asyncio.to_thread(wait_until, condition)


async def cancel(task):
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled()


class Cancellations(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.proxy = Outage()
        self.addCleanup(self.proxy.listener.close)
        # Only a cancellation ends a call.
        options = {"timeout": 600, "retry_for": 600, **self.proxy.options, **TIMEOUTS}
        self.db = await starling.aio.connect(NODE, keyspace="app", **options)
        self.addAsyncCleanup(self.db.close)
        self.name = create(ITEM, "lww")
        self.items = await self.db.table(self.name, Item)

    async def assert_idle(self):
        await until(lambda: not self.db._pool.threads.calls)

    async def test_nothing_is_sent_after_1000_random_cancellations(self):
        rng = random.Random(1)
        tables = [await self.db.table(create(ITEM, mode), Item) for mode in MODES]
        counters = await self.db.table(create("k text PRIMARY KEY, n counter", "merge"))
        insert = f"INSERT INTO {self.name} (k, n) VALUES (?, 1)"
        calls = [
            lambda table, key: table.put(Item(key, 1)),
            lambda table, key: table.put_many([Item(key, 1)] * 3),
            lambda table, key: table.change(key, assign(n=1), create=False),
            lambda table, key: table.update(key, n=1),
            lambda table, key: table.delete(key),
            lambda table, key: anext(table.find(k=key), None),
            lambda _, key: counters.increment(key, n=1),
            lambda _, key: self.db.execute(insert, [key]),
        ]
        faults = random.Random(2)
        of_reads = [None] * 6 + [UNAVAILABLE, "unprepared", "silence"]
        of_writes = [UNAVAILABLE] * 4 + [WRITE_TIMEOUT, "unprepared", "unprepared", "silence"]
        self.proxy.fault = lambda cql: faults.choice(of_writes if is_write(cql) else of_reads)
        keys = (f"<{number}>" for number in itertools.count())
        fences = []

        async def cancel_some():
            while len(fences) < 1000:
                key = next(keys)
                task = asyncio.ensure_future(rng.choice(calls)(rng.choice(tables), key))
                await asyncio.sleep(rng.uniform(0, 0.1))
                if task.cancel():
                    fences.append(fence(self.db.session, key))
                with contextlib.suppress(asyncio.CancelledError, starling.OutcomeUnknown):
                    await task

        await asyncio.gather(*(cancel_some() for _ in range(8)))
        await self.assert_idle()
        self.proxy.fault = lambda _: None
        for future in fences:
            await asyncio.to_thread(future.result)
        self.assertIsNone(await self.items.get("last"))
        writes = [key for key, cql in self.proxy.requests if cql != "fence" and is_write(cql)]
        self.assertGreater(len(writes), 100)
        self.assertEqual([*after_fences(self.proxy.requests)], [])

    async def test_cancelled_calls_free_the_pool(self):
        causal = (await self.db.table(create(ITEM, "merge"))).using(causal=True)
        self.proxy.fault = lambda _: "silence"
        first = asyncio.create_task(causal.get("<0>"))
        await until(lambda: self.proxy.count("<0>"))
        for fault, table in ("silence", self.items), (UNAVAILABLE, self.items), (None, causal):
            self.proxy.fault = lambda _, fault=fault: fault
            tasks = [asyncio.create_task(table.get("<0>")) for _ in range(40)]
            await asyncio.sleep(0.2)
            await asyncio.gather(*map(cancel, tasks))
            await until(lambda: len(self.db._pool.threads.calls) == 1)
        await cancel(first)
        await self.assert_idle()

    async def test_the_reads_of_a_follower_end(self):
        position = (await anext(self.items.follow())).position
        await self.items.put(Item("<1>", 1))
        self.proxy.requests.clear()
        self.proxy.fault = lambda cql: None if "CHANGES" in cql else UNAVAILABLE
        before = set(threading.enumerate())

        async def follow():
            async for _ in self.items.follow(position):
                pass

        task = asyncio.create_task(follow())
        await until(lambda: sum("CHANGES" not in cql for _, cql in self.proxy.requests) > 1)
        started = {it for it in threading.enumerate() if "ThreadPool" in it.name} - before
        for session in db.session, self.db.session:
            started -= session.cluster.executor._threads
        await cancel(task)
        self.assertTrue(started)
        await until(lambda: not any(it.is_alive() for it in started))

    async def test_a_claim_that_arrives_after_its_cancellation_fails(self):
        async def hold():
            async with self.db.lock("<1>", ttl=3600):
                self.fail()

        for is_applied in False, True:
            self.proxy.fault = lambda cql: "silence" if "BATCH" in cql else None
            task = asyncio.create_task(hold())
            await until(lambda: self.proxy.held)
            node, claim = self.proxy.held.pop()
            # The response goes to a stream that the client does not use.
            claim = claim[:2] + b"\x7f\0" + claim[4:]
            locks = db.table("starling_locks.locks")
            if is_applied:
                node.sendall(claim)
                await until(lambda locks=locks: locks.get("<1>").owner)
            await cancel(task)
            await until(lambda: not self.db._pool.threads.locks)
            node.sendall(claim)
            await asyncio.to_thread(fence(self.db.session, "").result)
            with db.lock("<1>", wait=0):
                pass

    async def test_a_cancelled_waiter_for_a_lock_sends_nothing(self):
        with db.lock("<2>", ttl=600):
            task = asyncio.create_task(self.db.lock("<2>").__aenter__())
            await until(lambda: self.proxy.count("<2>") > 1)
            task.cancel()
            fenced = fence(self.db.session, "<2>")
        await until(lambda: not self.db._pool.threads.locks)
        await asyncio.to_thread(fenced.result)
        self.assertEqual([*after_fences(self.proxy.requests)], [])

    async def test_put_many_reads_in_the_callers_task(self):
        variable = contextvars.ContextVar("variable")
        caller = asyncio.current_task()

        def plain():
            for n in range(600):
                self.assertIs(asyncio.current_task(), caller)
                variable.set(n)
                yield Item(str(n), n)

        async def stalling():
            for key in "abc":
                yield Item(key, variable.get())
            await until(lambda: db.table(self.name).get("c"))
            yield Item("d", 1)
            raise KeyError

        self.assertEqual(await self.items.put_many(plain()), 600)
        with self.assertRaises(KeyError):
            await self.items.put_many(stalling())
        self.assertEqual([(await self.items.get(key)).n for key in "cd"], [599, 1])

    async def test_put_many_takes_an_object_before_its_source_reuses_it(self):
        def reusing():
            item = Item("", 0)
            for item.n in range(20):
                item.k = str(item.n)
                yield item

        await self.items.put_many(reusing())
        self.assertEqual(sorted([it.n async for it in self.items.find()]), [*range(20)])

    async def test_put_many_stops_an_endless_source_after_an_error(self):
        items = (Item(str(n), "text" if n == 5 else n) for n in itertools.count())
        with self.assertRaisesRegex((TypeError, ValueError), "the first 5 objects"):
            await self.items.put_many(items)

    @unittest.skipUnless(hasattr(asyncio, "timeout"), "needs Python 3.11")
    async def test_the_timeout_of_a_source_ends_put_many(self):
        async def source(pause):
            async with asyncio.timeout(0.3):
                while True:
                    yield Item("<1>", 1)
                    if pause:
                        await asyncio.sleep(pause)

        # It fires in the source, and then while the source waits for the writes.
        for pause, fault in (600, None), (0, UNAVAILABLE):
            self.proxy.fault = lambda _, fault=fault: fault
            with self.assertRaises(TimeoutError):
                await self.items.put_many(source(pause))
        await self.assert_idle()


class Blocking(unittest.TestCase):
    def test_nothing_is_sent_after_ctrl_c(self):
        proxy = Outage()
        self.addCleanup(proxy.listener.close)
        other = connect(**proxy.options)
        self.addCleanup(other.close)
        items = other.table(create(ITEM, "lww"), Item)
        # cassandra-driver repeats such a request by itself.
        proxy.fault = lambda cql: "unprepared" if is_write(cql) else None

        def interrupt(key):
            wait_until(lambda: proxy.count(key) > 3)
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

        calls = {"<1>": items.put, "<2>": lambda item: items.put_many([item])}
        previous = signal.signal(signal.SIGINT, signal.default_int_handler)
        self.addCleanup(signal.signal, signal.SIGINT, previous)
        for key, call in calls.items():
            threading.Thread(target=interrupt, args=[key], daemon=True).start()
            self.assertRaises(KeyboardInterrupt, call, Item(key, 1))
            for _ in range(10):
                fence(other.session, key).result()
        self.assertEqual({cql for _, cql in after_fences(proxy.requests)}, {"fence"})

    def test_close_aborts_attempts_to_connect_and_nothing_is_logged(self):
        # The first attempt gets no response. The backlog is then full, so the next gets no socket.
        silent = socket.create_server((NODE, 0), backlog=0)
        self.addCleanup(silent.close)
        with self.assertNoLogs(level=logging.WARNING):
            other = starling.connect(NODE, connect_timeout=3600, control_connection_timeout=30)
            cluster = other.session.cluster
            endpoint = DefaultEndPoint(*silent.getsockname())
            wait_until(lambda: not cluster._attempts._sockets)
            attempts = [cluster.executor.submit(cluster.connection_factory, endpoint) for _ in "ab"]
            wait_until(lambda: len(cluster._attempts._sockets) == 2)
            time.sleep(0.2)
            other.close()
        self.assertTrue(all(it.exception(0) for it in attempts))

    def test_an_impossible_level_is_logged_at_once_and_retried(self):
        replication = {"class": "SimpleStrategy", "replication_factor": 3}
        db.execute(f"CREATE KEYSPACE forming WITH replication = {replication}")
        self.addCleanup(db.execute, "DROP KEYSPACE forming")
        db.execute(f"CREATE TABLE forming.t ({ITEM}) WITH conflict = 'lww'")
        read = "SELECT * FROM forming.t WHERE k = 'a'"
        for retry_for, forming in (0.3, math.inf), (math.inf, 0.3):
            other = starling.wrap(db.session, timeout=30, retry_for=retry_for)
            began = time.monotonic()
            with (
                mock.patch("starling._requests.FORMING_S", forming),
                self.assertLogs("starling") as logs,
                self.assertRaisesRegex(starling.Unavailable, "can never be met"),
            ):
                other.execute(read)
            self.assertGreater(time.monotonic() - began, 0.3)
            self.assertEqual(["can never be met" in line for line in logs.output], [True])

    def test_execute_prepares_again_after_a_column_is_retyped(self):
        name = create(ITEM, "lww")
        hasty = starling.wrap(db.session, timeout=30, retry_for=0)
        # Some values fit the former type, and others do not.
        for kind, value in ("int", 1), ("bigint", 2), ("text", "a"), ("int", 3), ("bigint", 2**40):
            db.execute(f"ALTER TABLE {name} DROP n")
            db.execute(f"ALTER TABLE {name} ADD n {kind}")
            hasty.execute(f"INSERT INTO {name} (k, n) VALUES (?, ?)", ["a", value])
            self.assertEqual(hasty.execute(f"SELECT n FROM {name} WHERE k = ?", ["a"])[0].n, value)
        db.execute(f"ALTER TABLE {name} DROP n")
        with self.assertRaises(starling.InvalidStatement):
            hasty.execute(f"INSERT INTO {name} (k, n) VALUES (?, ?)", ["a", 1])


if __name__ == "__main__":
    main()
