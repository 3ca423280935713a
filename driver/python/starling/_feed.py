"""Passes the objects of a source from the caller's task to the thread of `put_many`.

Invariant: at most `CHUNK_OBJECTS` objects wait for the thread.
"""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from queue import Empty, SimpleQueue
from typing import Any, Generic

from ._calls import Call
from ._threads import Threads, Waiter, result, start
from ._values import T

CHUNK_OBJECTS = 256
# After this time, the thread takes a chunk that is not full.
LINGER_S = 0.02


class Feed(Generic[T]):
    """One call of a blocking function that consumes an iterator."""

    def __init__(self, consume: Callable[[Iterator[T]], int], threads: Threads) -> None:
        self._call = Call(is_independent=True)
        self._items = deque[T]()
        self._waiter = Waiter(self._call)
        # A waiter asks to be woken when all objects are taken. `None` or an error ends the source.
        self._messages = SimpleQueue[Waiter | Exception | None]()
        self._ended = threads.track(start(partial(self._call.run, consume, self._take())))
        self._ended.add_done_callback(lambda _: self._waiter.wake())

    async def run(
        self, items: Iterable[Any] | AsyncIterable[Any], convert: Callable[[Any], T]
    ) -> int:
        """Converts each object before the source can change it. Returns the function's result."""
        try:
            source = items if isinstance(items, AsyncIterable) else _as_async(items)
            await self._read(source, convert)
        except Exception as error:
            if self._call.cancelled.is_set():
                raise
            self._messages.put(error)  # The objects before it are written first.
        except BaseException:
            self._call.cancel()
            raise
        finally:
            self._messages.put(None)
        return await result(self._call, self._ended)

    async def _read(self, items: AsyncIterable[Any], convert: Callable[[Any], T]) -> None:
        source = aiter(items)
        count = 0
        try:
            async for item in source:
                self._items.append(convert(item))
                count += 1
                if count % CHUNK_OBJECTS == 0:
                    await self._flush()
                if self._ended.done():
                    break
        except asyncio.CancelledError as cancellation:
            self._call.cancel()
            # If the generator's own timeout has cancelled the task, it raises `TimeoutError`.
            if isinstance(source, AsyncGenerator):
                with suppress(StopAsyncIteration):
                    await source.athrow(cancellation)
            raise
        finally:
            if isinstance(source, AsyncGenerator):
                await source.aclose()

    async def _flush(self) -> None:
        self._waiter = Waiter(self._call)
        self._messages.put(self._waiter)
        if not self._ended.done():
            await self._waiter

    def _take(self) -> Iterator[T]:
        while True:
            try:
                message = self._messages.get(timeout=LINGER_S)
            except Empty:
                yield from self._take_waiting()
                continue
            yield from self._take_waiting()
            if message is None:
                return
            if isinstance(message, Exception):
                raise message
            message.wake()

    def _take_waiting(self) -> Iterator[T]:
        self._call.check()
        while self._items:
            yield self._items.popleft()


async def _as_async(items: Iterable[T]) -> AsyncGenerator[T, None]:
    for item in items:
        yield item
