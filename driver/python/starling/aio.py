"""The package's database and tables with coroutines.

    async with await starling.aio.connect("127.0.0.1") as db:
        carts = await db.table("shop.baskets", Basket)
        await carts.change("alice", lambda cart: cart.items.add("tea"))

Each call runs its blocking counterpart in a thread, and so do edits and rules. A cancelled call
that has begun runs to its end, so its write may still be applied.

Invariant: a call that can wait without limit has its own thread. In the bounded pool, waiters for
a lock would keep its holder from running.
"""

import asyncio
import math
import os
import threading
from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    Callable,
    Coroutine,
    Iterable,
    Iterator,
    Sequence,
)
from concurrent import futures
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from contextvars import copy_context
from functools import partial, update_wrapper
from itertools import islice
from typing import Any, Generic, Literal, ParamSpec, TypeVar, overload

from . import _database, _table
from ._changes import Page
from ._errors import NotApplied
from ._lock import DEFAULT_KEYSPACE, Claim, Lease
from ._values import R, Reading, Row, Rule, T

__all__ = ["Database", "Table", "TypedTable", "connect", "wrap"]

POOL_THREADS = 32
# During an outage, running calls would otherwise delay `close` for all their retries.
CLOSE_WAIT_S = 5

_CHUNK_ROWS = 100
_P = ParamSpec("_P")
_Self = TypeVar("_Self", bound="_BaseTable[Any]")
_END: Any = object()


class _Threads:
    """The work of one database in one process."""

    def __init__(self) -> None:
        self.executor = ThreadPoolExecutor(POOL_THREADS, "starling")
        self.calls: set[Future[Any]] = set()
        self.locks: dict[Future[Any], tuple[Claim, Any]] = {}
        """The end of each lock's thread, with its claim and the task that has asked for it."""


class _Pool:
    """The child of a fork has no threads, and so starts its own."""

    def __init__(self) -> None:
        self._processes: dict[int, _Threads] = {}

    @property
    def threads(self) -> _Threads:
        pid = os.getpid()
        return self._processes.get(pid) or self._processes.setdefault(pid, _Threads())

    async def call(self, function: Callable[_P, T], /, *args: _P.args, **named: _P.kwargs) -> T:
        future = _start(partial(function, *args, **named), self.threads.executor)
        return await self.track(future)

    async def track(self, future: Future[T]) -> T:
        self.threads.calls.add(future)
        future.add_done_callback(self.threads.calls.discard)
        return await asyncio.wrap_future(future)

    async def iterate(self, rows: Iterator[T]) -> AsyncGenerator[T, None]:
        chunk: list[T] = []
        while True:
            error = None
            try:
                await self.call(chunk.extend, islice(rows, _CHUNK_ROWS))
            except Exception as caught:  # noqa: BLE001 (the rows before it come first)
                error = caught
            for row in chunk:
                yield row
            if error:
                raise error
            if len(chunk) < _CHUNK_ROWS:
                return
            chunk.clear()

    def drain(self) -> Callable[[], None]:
        """Returns a function that waits for the calls, and for the locks that are ending."""
        threads = self._processes.pop(os.getpid(), None) or _Threads()
        ending = [
            ended
            for ended, (claim, task) in threads.locks.copy().items()
            if claim.abandoned.is_set()
            or (task is not asyncio.current_task() and getattr(task, "cancelling", int)())
        ]

        def wait_for_all() -> None:
            futures.wait(threads.calls.copy(), CLOSE_WAIT_S)
            futures.wait(ending)
            threads.executor.shutdown(wait=False)

        return wait_for_all


class _BaseTable(Generic[R]):
    """The methods are those of the blocking tables."""

    def __init__(self, table: _table.BaseTable[R], pool: _Pool) -> None:
        self._table = table
        self._pool = pool

    def using(  # noqa: PYI019 (Python 3.10 has no Self)
        self: _Self,
        *,
        consistency: str | None = None,
        edits_only: bool | None = None,
        sloppy: bool | None = None,
        ttl: int | None = None,
        causal: bool | None = None,
    ) -> _Self:
        table = self._table.using(
            consistency=consistency, edits_only=edits_only, sloppy=sloppy, ttl=ttl, causal=causal
        )
        return type(self)(table, self._pool)

    @overload
    async def static(self, /, **rules: Rule) -> "Table": ...
    @overload
    async def static(self, cls: type[T], /, **rules: Rule) -> "TypedTable[T]": ...
    async def static(self, cls: Any = None, /, **rules: Rule) -> Any:
        table = await self._pool.call(lambda: self._table.static(cls, **rules))
        return _wrap_table(table, self._pool)

    async def versions(self, key: Any) -> list[R]:
        return await self._pool.call(self._table.versions, key)

    async def get(self, key: Any) -> R | None:
        return await self._pool.call(self._table.get, key)

    async def read(
        self, key: Any, *, sloppy: bool | None = None, context: str | None = None
    ) -> Reading[R]:
        return await self._pool.call(self._table.read, key, sloppy=sloppy, context=context)

    def find(self, /, **equal: Any) -> AsyncGenerator[R, None]:
        return self._pool.iterate(self._table.find(**equal))

    def range(
        self,
        partition: Any,
        *,
        after: Any = None,
        start: Any = None,
        end: Any = None,
        before: Any = None,
        descending: bool = False,
        limit: int | None = None,
    ) -> AsyncGenerator[R, None]:
        bounds = {"after": after, "start": start, "end": end, "before": before}
        rows = self._table.range(partition, descending=descending, limit=limit, **bounds)
        return self._pool.iterate(rows)

    @overload
    async def change(
        self,
        key: Any,
        edit: Callable[[R], object],
        *,
        ttl: int | None = None,
        sloppy: bool | None = None,
        context: str | None = None,
        create: Literal[True] = True,
    ) -> R: ...
    @overload
    async def change(
        self,
        key: Any,
        edit: Callable[[R], object],
        *,
        ttl: int | None = None,
        sloppy: bool | None = None,
        context: str | None = None,
        create: bool,
    ) -> R | None: ...
    async def change(self, key: Any, edit: Callable[[R], object], **options: Any) -> Any:
        """`edit` is a plain function, and runs in a thread."""
        return await self._pool.call(lambda: self._table.change(key, edit, **options))

    async def update(self, key: Any, /, **columns: Any) -> R:
        return await self._pool.call(self._table.update, key, **columns)

    async def delete(self, key: Any, *, context: str | None = None) -> None:
        await self._pool.call(self._table.delete, key, context=context)

    async def increment(self, key: Any, /, **amounts: int) -> None:
        await self._pool.call(self._table.increment, key, **amounts)

    async def follow(
        self, position: bytes | None = None, *, snapshot: bool = False
    ) -> AsyncGenerator[Page[R], None]:
        pages = self._table.follow(position, snapshot=snapshot)
        while True:
            yield await asyncio.wrap_future(_start(partial(next, pages)))


class Table(_BaseTable[Row]):
    """`starling.Table` with coroutines."""

    _table: _table.Table

    async def put(self, key: Any, /, **columns: Any) -> Row:
        return await self._pool.call(self._table.put, key, **columns)


class TypedTable(_BaseTable[T]):
    """`starling.TypedTable` with coroutines."""

    _table: _table.TypedTable[T]

    async def put(self, item: T, /) -> T:
        return await self._pool.call(self._table.put, item)

    async def put_many(self, items: Iterable[T] | AsyncIterable[T], /) -> int:
        """A plain iterable is read in a thread. After a cancellation, no more objects are taken."""
        loop = asyncio.get_running_loop()
        source: Any = aiter(items) if isinstance(items, AsyncIterable) else iter(items)
        cancelled = threading.Event()
        # Only the loop's thread uses this list, so a cancellation cannot miss a read.
        reading: list[asyncio.Task[Any] | None] = []

        async def next_item() -> Any:
            reading[:] = [asyncio.current_task()]
            return _END if cancelled.is_set() else await anext(source, _END)

        def taken() -> Iterator[T]:
            while not cancelled.is_set():
                if isinstance(source, Iterator):
                    item = next(source, _END)
                else:
                    item = asyncio.run_coroutine_threadsafe(next_item(), loop).result()
                if item is _END:
                    return
                yield item

        try:
            return await self._pool.track(_start(partial(self._table.put_many, taken())))
        finally:
            cancelled.set()
            for task in filter(None, reading):
                task.cancel()


class Database(AbstractAsyncContextManager["Database"]):
    """`starling.Database` with coroutines; see `connect` and `wrap`."""

    def __init__(self, database: _database.Database) -> None:
        self._database = database
        self._pool = _Pool()

    @property
    def session(self) -> Any:
        """The session of cassandra-driver, whose calls block."""
        return self._database.session

    @overload
    async def table(self, name: str, /, **rules: Rule) -> Table: ...
    @overload
    async def table(self, name: str, cls: type[T], /, **rules: Rule) -> TypedTable[T]: ...
    async def table(self, name: str, cls: Any = None, /, **rules: Rule) -> Any:
        table = await self._pool.call(lambda: self._database.table(name, cls, **rules))
        return _wrap_table(table, self._pool)

    @asynccontextmanager
    async def lock(
        self,
        name: str,
        ttl: float = 30,
        *,
        wait: float = math.inf,
        table: str = f"{DEFAULT_KEYSPACE}.locks",
    ) -> AsyncGenerator[Lease, None]:
        """Holds a lock during an `async with` block. If cancelled, it releases what it gets."""
        claim = Claim(self._database._client, table, name, ttl)
        acquired = Future[Lease]()
        acquired.set_running_or_notify_cancel()

        def hold() -> Exception | None:
            try:
                with claim.hold(wait) as lease:
                    acquired.set_result(lease)
                    claim.abandoned.wait()
            except Exception as error:  # noqa: BLE001 (the task raises it)
                if not acquired.done():
                    acquired.set_exception(error)
                return error
            return None

        ended = _start(hold)
        locks = self._pool.threads.locks
        locks[ended] = claim, asyncio.current_task()
        ended.add_done_callback(locks.pop)
        try:
            yield await asyncio.wrap_future(acquired)
        finally:
            claim.abandoned.set()
            with suppress(RuntimeError):  # The exit of the process waits for this thread.
                threading.Thread(target=futures.wait, args=([ended],), daemon=False).start()
            error = await asyncio.wrap_future(ended) if acquired.done() else None
        if error:
            raise error

    async def execute(
        self, cql: str, values: Sequence[Any] = (), *, consistency: str | None = None
    ) -> list[Row]:
        return await self._pool.call(self._database.execute, cql, values, consistency=consistency)

    async def close(self) -> None:
        """Waits briefly for running calls, and closes the connections that `connect` opened."""
        await asyncio.sleep(0)  # Before Python 3.11, a task does not show a pending cancellation.
        wait_for_all = self._pool.drain()

        def close() -> None:
            wait_for_all()
            self._database.close()

        await asyncio.wrap_future(_start(close))

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def _opening(
    function: Callable[_P, _database.Database],
) -> Callable[_P, Coroutine[Any, Any, Database]]:
    async def open_database(*args: _P.args, **named: _P.kwargs) -> Database:
        opened = _start(partial(function, *args, **named))
        try:
            return Database(await asyncio.wrap_future(opened))
        except asyncio.CancelledError:
            _start(lambda: opened.result().close())
            raise

    return update_wrapper(open_database, function, ("__doc__", "__name__", "__qualname__"))


connect = _opening(_database.connect)
wrap = _opening(_database.wrap)


def _wrap_table(table: Any, pool: _Pool) -> Any:
    return TypedTable(table, pool) if isinstance(table, _table.TypedTable) else Table(table, pool)


def _start(function: Callable[[], T], executor: ThreadPoolExecutor | None = None) -> Future[T]:
    """Calls a function in a pool, or else in a thread that does not delay the process's exit."""
    future = Future[T]()
    context = copy_context()
    if not executor:
        future.set_running_or_notify_cancel()

    def run() -> None:
        if executor and not future.set_running_or_notify_cancel():
            return
        try:
            future.set_result(context.run(function))
        except StopIteration:  # asyncio would never wake the caller.
            future.set_exception(RuntimeError("the function raised StopIteration"))
        except BaseException as error:  # noqa: BLE001 (the task raises it)
            future.set_exception(error)

    try:
        if executor:
            executor.submit(run)
        else:
            threading.Thread(target=run, daemon=True).start()
    except RuntimeError as error:
        # A pool that cannot start a thread has queued the call, and another may have begun it.
        if not executor or future.cancel():
            raise NotApplied(f"cannot run the call: {error}") from error
    return future
