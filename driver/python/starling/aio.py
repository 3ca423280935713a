"""The package's database and tables with coroutines.

    async with await starling.aio.connect("127.0.0.1") as db:
        carts = await db.table("shop.baskets", Basket)
        await carts.change("alice", lambda cart: cart.items.add("tea"))

Each call runs its blocking counterpart in a thread, and so do edits and rules. A cancelled call
sends nothing more, except a lock's release. A write that it has already sent may still be applied.
"""

import asyncio
import math
import threading
from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    Awaitable,
    Callable,
    Coroutine,
    Iterable,
    Sequence,
)
from concurrent import futures
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from functools import partial, update_wrapper
from typing import Any, Generic, Literal, ParamSpec, TypeVar, overload

from . import _database, _table, _transaction
from ._calls import Call
from ._changes import Page
from ._commit import Commit
from ._feed import Feed
from ._lock import DEFAULT_KEYSPACE, Claim, Lease
from ._threads import Pool, result, start
from ._values import R, Reading, Row, Rule, T

__all__ = ["Database", "Table", "Transaction", "TypedTable", "connect", "wrap"]

_P = ParamSpec("_P")
_Self = TypeVar("_Self", bound="_BaseTable[Any]")


class _BaseTable(Generic[R]):
    """The methods are those of the blocking tables."""

    def __init__(self, table: _table.BaseTable[R], pool: Pool) -> None:
        self._table = table
        self._pool = pool

    def using(  # noqa: PYI019 (Python 3.10 has no Self)
        self: _Self,
        *,
        consistency: str | None = None,
        sloppy: bool | None = None,
        ttl: int | None = None,
        causal: bool | None = None,
        skip_invalid: bool | None = None,
    ) -> _Self:
        table = self._table.using(
            consistency=consistency,
            sloppy=sloppy,
            ttl=ttl,
            causal=causal,
            skip_invalid=skip_invalid,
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

    async def get_many(self, keys: Iterable[Any]) -> list[R | None]:
        return await self._pool.call(self._table.get_many, keys)

    async def read(
        self, key: Any, *, sloppy: bool | None = None, context: str | None = None
    ) -> Reading[R]:
        return await self._pool.call(self._table.read, key, sloppy=sloppy, context=context)

    def find(self, /, **equal: Any) -> AsyncGenerator[R, None]:
        return self._pool.iterate(self._table.find(**equal))

    def range(
        self,
        *partitions: Any,
        after: Any = None,
        start: Any = None,
        end: Any = None,
        before: Any = None,
        descending: bool = False,
        limit: int | None = None,
    ) -> AsyncGenerator[R, None]:
        bounds = {"after": after, "start": start, "end": end, "before": before}
        rows = self._table.range(*partitions, descending=descending, limit=limit, **bounds)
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
        call = Call(is_independent=True)
        while True:
            yield await result(call, start(partial(call.run, next, pages)))


class Table(_BaseTable[Row]):
    """`starling.Table` with coroutines."""

    _table: _table.Table

    async def put(self, key: Any, /, **columns: Any) -> Row:
        return await self._pool.call(self._table.put, key, **columns)


class TypedTable(_BaseTable[T]):
    """`starling.TypedTable` with coroutines."""

    _table: _table.TypedTable[T]

    async def put(self, item: T, /, *, context: str | None = None) -> T:
        return await self._pool.call(self._table.put, item, context=context)

    async def put_many(self, items: Iterable[T] | AsyncIterable[T], /) -> int:
        """Reads `items` in the caller's task, somewhat ahead of the writes.

        A plain iterable must therefore not block. An async generator is closed at the end.
        """
        feed = Feed(self._table._put_all, self._pool.threads)
        return await feed.run(items, self._table._columns)


class Transaction:
    """`starling.Transaction` with coroutines."""

    def __init__(self, transaction: _transaction.Transaction, pool: Pool) -> None:
        self._transaction = transaction
        self._pool = pool

    async def get(self, table: _BaseTable[R], key: Any, /) -> R | None:
        return await self._pool.call(lambda: self._transaction.get(_unwrap_table(table), key))

    @overload
    async def put(self, table: TypedTable[T], item: T, /) -> None: ...
    @overload
    async def put(self, table: Table, key: Any, /, **columns: Any) -> None: ...
    async def put(self, table: _BaseTable[Any], item: Any, /, **columns: Any) -> None:
        await self._pool.call(lambda: self._transaction.put(_unwrap_table(table), item, **columns))

    async def delete(self, table: _BaseTable[Any], key: Any, /) -> None:
        await self._pool.call(self._transaction.delete, _unwrap_table(table), key)


class Database(AbstractAsyncContextManager["Database"]):
    """`starling.Database` with coroutines; see `connect` and `wrap`."""

    def __init__(self, database: _database.Database) -> None:
        self._database = database
        self._pool = Pool()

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

    async def transact(
        self,
        function: Callable[[Transaction], Awaitable[T]],
        /,
        *,
        once: tuple[_BaseTable[Any], Any] | None = None,
        timeout: float = 30,
    ) -> T:
        """`function` is a coroutine function, and runs in the caller's task."""
        operation = _transaction.operation_id(once and (_unwrap_table(once[0]), once[1]))
        commit = await self._pool.call(Commit[T], self._database._client, timeout, operation)

        async def attempt() -> bool:
            transaction = _transaction.Transaction(commit.plan)
            outcome = Future[T]()
            try:
                outcome.set_result(await function(Transaction(transaction, self._pool)))
            except Exception as error:  # noqa: BLE001 (the attempt raises it if the reads hold)
                outcome.set_exception(error)
            replay = partial(transaction._run, lambda _: outcome.result())
            return await self._pool.call(commit.attempt, replay)

        while not await attempt():
            pass
        return commit.result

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
        call = Call(is_independent=True)
        acquired = Future[Lease]()

        def hold() -> Exception | None:
            try:
                with claim.hold(wait) as lease:
                    acquired.set_result(lease)
                    call.cancelled.wait()
            except Exception as error:  # noqa: BLE001 (the task raises it)
                if not acquired.done():
                    acquired.set_exception(error)
                return error
            return None

        ended = start(partial(call.run, hold))
        locks = self._pool.threads.locks
        locks[ended] = call, asyncio.current_task()
        ended.add_done_callback(locks.pop)
        try:
            yield await result(call, acquired)
        finally:
            call.cancel()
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

        await asyncio.wrap_future(start(close))

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def _opening(
    function: Callable[_P, _database.Database],
) -> Callable[_P, Coroutine[Any, Any, Database]]:
    async def open_database(*args: _P.args, **named: _P.kwargs) -> Database:
        opened = start(partial(function, *args, **named))
        try:
            return Database(await asyncio.wrap_future(opened))
        except asyncio.CancelledError:
            start(lambda: opened.result().close())
            raise

    return update_wrapper(open_database, function, ("__doc__", "__name__", "__qualname__"))


connect = _opening(_database.connect)
wrap = _opening(_database.wrap)


def _unwrap_table(table: _BaseTable[Any]) -> Any:
    if not isinstance(table, _BaseTable):
        raise TypeError(f"expected a table from await db.table(), not {type(table).__name__}")
    return table._table


def _wrap_table(table: Any, pool: Pool) -> Any:
    return TypedTable(table, pool) if isinstance(table, _table.TypedTable) else Table(table, pool)
