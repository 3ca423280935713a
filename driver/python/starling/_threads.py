"""Runs blocking calls in threads for `starling.aio`, and passes a task's cancellation to them.

Invariant: a call that can wait without limit has its own thread. In the bounded pool, waiters for
a lock would keep its holder from running.
"""

import asyncio
import os
import threading
from collections.abc import AsyncGenerator, Callable, Iterator
from concurrent import futures
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from itertools import islice
from typing import Any, ParamSpec

from ._calls import Call
from ._errors import NotApplied
from ._values import T

POOL_THREADS = 32
# During an outage, running calls would otherwise delay `close` for all their retries.
CLOSE_WAIT_S = 5

_CHUNK_ROWS = 100
_P = ParamSpec("_P")


class Waiter(asyncio.Future[None]):
    """What a task awaits during a call. `Task.cancel` thus cancels the call before it returns."""

    def __init__(self, call: Call) -> None:
        super().__init__()
        self._call = call

    def cancel(self, msg: Any = None) -> bool:
        self._call.cancel()
        return super().cancel(msg)

    def wake(self) -> None:
        """Ends the wait, from any thread."""
        with suppress(RuntimeError):  # The loop is closed.
            self.get_loop().call_soon_threadsafe(self._end)

    def _end(self) -> None:
        if not self.done():
            self.set_result(None)


class Threads:
    """The work of one database in one process."""

    def __init__(self) -> None:
        self.executor = ThreadPoolExecutor(POOL_THREADS, "starling")
        self.calls: set[Future[Any]] = set()
        self.locks: dict[Future[Any], tuple[Call, Any]] = {}
        """The end of each lock's thread, with its call and the task that has asked for it."""

    def track(self, future: Future[T]) -> Future[T]:
        self.calls.add(future)
        future.add_done_callback(self.calls.discard)
        return future


class Pool:
    """The child of a fork has no threads, and so starts its own."""

    def __init__(self) -> None:
        self._processes: dict[int, Threads] = {}

    @property
    def threads(self) -> Threads:
        pid = os.getpid()
        return self._processes.get(pid) or self._processes.setdefault(pid, Threads())

    async def call(self, function: Callable[_P, T], /, *args: _P.args, **named: _P.kwargs) -> T:
        return await self._run(Call(is_independent=True), partial(function, *args, **named))

    async def iterate(self, rows: Iterator[T]) -> AsyncGenerator[T, None]:
        # Threads that one chunk starts may work for a later one, so all chunks are one call.
        call = Call(is_independent=True)
        chunk: list[T] = []
        while True:
            error = None
            try:
                await self._run(call, partial(chunk.extend, islice(rows, _CHUNK_ROWS)))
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
        threads = self._processes.pop(os.getpid(), None) or Threads()
        ending = [
            ended
            for ended, (call, task) in threads.locks.copy().items()
            if call.cancelled.is_set()
            or (task is not asyncio.current_task() and getattr(task, "cancelling", int)())
        ]

        def wait_for_all() -> None:
            futures.wait(threads.calls.copy(), CLOSE_WAIT_S)
            futures.wait(ending)
            threads.executor.shutdown(wait=False)

        return wait_for_all

    async def _run(self, call: Call, function: Callable[[], T]) -> T:
        threads = self.threads
        future = start(partial(call.run, function), threads.executor)
        return await result(call, threads.track(future))


async def result(call: Call, future: Future[T]) -> T:
    """Waits for a thread that works for a call."""
    waiter = Waiter(call)
    future.add_done_callback(lambda _: waiter.wake())
    try:
        await waiter
    except BaseException:
        call.cancel()
        raise
    return future.result()


def start(function: Callable[[], T], executor: ThreadPoolExecutor | None = None) -> Future[T]:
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
