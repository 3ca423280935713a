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
from collections.abc import AsyncIterable, AsyncIterator, Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from contextvars import copy_context
from functools import partial, update_wrapper
from itertools import islice
from typing import TYPE_CHECKING, Any, Generic, Literal, ParamSpec, overload

from . import _database, _table
from ._changes import Page
from ._errors import NotApplied
from ._lock import DEFAULT_KEYSPACE, Claim, Lease
from ._values import R, Reading, Row, Rule, T

if TYPE_CHECKING:
    from collections.abc import Coroutine

    from typing_extensions import Self

__all__ = ["Database", "Table", "TypedTable", "connect", "wrap"]

POOL_THREADS = 32

_CHUNK_ROWS = 100
_P = ParamSpec("_P")
_END: Any = object()


class _Pool:
    """The threads of one database. The child of a fork has none, and so starts its own."""

    def __init__(self) -> None:
        self._executors: dict[int, ThreadPoolExecutor] = {}

    @property
    def executor(self) -> ThreadPoolExecutor:
        return self._executors.get(os.getpid()) or self._executors.setdefault(
            os.getpid(), ThreadPoolExecutor(POOL_THREADS, "starling")
        )

    async def call(self, function: Callable[_P, T], /, *args: _P.args, **named: _P.kwargs) -> T:
        call = partial(function, *args, **named)
        try:
            future = self.executor.submit(copy_context().run, _guarded, call)
        except RuntimeError as error:
            raise NotApplied("the connection is closed") from error
        return await asyncio.wrap_future(future)

    async def iterate(self, rows: Iterator[T]) -> AsyncIterator[T]:
        while chunk := await self.call(lambda: [*islice(rows, _CHUNK_ROWS)]):
            for row in chunk:
                yield row
            if len(chunk) < _CHUNK_ROWS:
                return


class _BaseTable(Generic[R]):
    """The methods are those of the blocking tables."""

    def __init__(self, table: _table.BaseTable[R], pool: _Pool) -> None:
        self._table = table
        self._pool = pool

    def using(
        self,
        *,
        consistency: str | None = None,
        edits_only: bool | None = None,
        sloppy: bool | None = None,
        ttl: int | None = None,
        causal: bool | None = None,
    ) -> "Self":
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

    def find(self, /, **equal: Any) -> AsyncIterator[R]:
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
    ) -> AsyncIterator[R]:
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
    ) -> AsyncIterator[Page[R]]:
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
        ended = threading.Event()

        async def next_item() -> Any:
            return await anext(source, _END)

        def take() -> Any:
            if ended.is_set():
                return _END
            if isinstance(source, Iterator):
                return next(source, _END)
            return asyncio.run_coroutine_threadsafe(next_item(), loop).result()

        try:
            return await asyncio.wrap_future(_start(lambda: self._table.put_many(_until_end(take))))
        finally:
            ended.set()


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
    ) -> AsyncIterator[Lease]:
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
        try:
            yield await asyncio.wrap_future(acquired)
        finally:
            claim.abandoned.set()
            # `close` and the exit of the process wait for the pool, and so for the release.
            with suppress(RuntimeError):
                self._pool.executor.submit(ended.result)
            error = await asyncio.wrap_future(ended) if acquired.done() else None
        if error:
            raise error

    async def execute(
        self, cql: str, values: Sequence[Any] = (), *, consistency: str | None = None
    ) -> list[Row]:
        return await self._pool.call(self._database.execute, cql, values, consistency=consistency)

    async def close(self) -> None:
        """Waits for the calls that have begun, and closes the connections that `connect` opened."""

        def close() -> None:
            self._pool.executor.shutdown()
            self._database.close()

        await asyncio.wrap_future(_start(close))

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def _opening(
    function: Callable[_P, _database.Database],
) -> Callable[_P, "Coroutine[Any, Any, Database]"]:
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


def _until_end(take: Callable[[], T]) -> Iterator[T]:
    while (item := take()) is not _END:
        yield item


def _start(function: Callable[[], T]) -> Future[T]:
    """Calls a function in a new thread, which does not keep the process from exiting."""
    future = Future[T]()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(_guarded(function))
        except BaseException as error:  # noqa: BLE001 (the task raises it)
            future.set_exception(error)

    threading.Thread(target=copy_context().run, args=(run,), daemon=True).start()
    return future


def _guarded(function: Callable[[], T]) -> T:
    try:
        return function()
    except StopIteration as error:  # asyncio would never wake the caller.
        raise RuntimeError("the function raised StopIteration") from error
