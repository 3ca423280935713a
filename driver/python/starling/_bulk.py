"""Runs the requests of one call concurrently, each in a copy of the caller's context.

Invariants: at most `CONCURRENT_REQUESTS` are running. None is running when the call ends, and an
interruption such as Ctrl-C cancels them.
"""

from collections import deque
from collections.abc import Callable, Hashable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import copy_context
from typing import Any

from ._calls import Call
from ._errors import Error, NotApplied, OutcomeUnknown
from ._values import T

CONCURRENT_REQUESTS = 16

Prepared = tuple[Hashable, Callable[[], object]]
"""The id of an object's row, and the function that writes it."""


class Writes:
    """The writes of a `put_many`. They start in the order of their first objects."""

    def __init__(self, pool: ThreadPoolExecutor) -> None:
        self.taken = 0
        """The number of objects that the writes cover, including those that start later."""
        self.has_failed = False
        self._pool = pool
        self._running: deque[tuple[int, Hashable, Future[None]]] = deque()

    def start(self, first: int, write: Callable[[], object], row_id: Hashable = None) -> None:
        """Does nothing after a failure. Two writes with one `row_id` never overlap."""
        while not self.has_failed:
            is_busy = row_id is not None and any(row_id == it for _, it, _ in self._running)
            if len(self._running) < CONCURRENT_REQUESTS and not is_busy:
                future = self._pool.submit(copy_context().run, self._run, write)
                self._running.append((first, row_id, future))
                return
            if self._running[0][2].exception() is None:
                self._running.popleft()

    def run_beside(self, task: Callable[[], object]) -> None:
        """Gives one task a thread. The call ends only after that task."""
        self._pool.submit(copy_context().run, task)

    def finish(self) -> None:
        """Waits for the writes, and raises the error of the first one that has failed."""
        while self._running:
            self._running[0][2].result()
            self._running.popleft()

    def explain(self, error: Exception) -> None:
        """Adds the progress to an error, or replaces one that denies it."""
        written = self._running[0][0] if self._running else self.taken
        are_refused = all(isinstance(it.exception(), NotApplied) for *_, it in self._running)
        may_have_written = written or not are_refused
        progress = f"put_many() has written the first {written} objects"
        progress += ", and perhaps later ones" * bool(self._running and may_have_written)
        if isinstance(error, NotApplied) and may_have_written:
            raise OutcomeUnknown(f"{error}; {progress}") from error
        if isinstance(error, Error) or type(error) in (TypeError, ValueError):
            error.args = (f"{error}; {progress}",)

    def _run(self, write: Callable[[], object]) -> None:
        try:
            write()
        except BaseException:
            self.has_failed = True
            raise


@contextmanager
def writing() -> Iterator[Writes]:
    """Waits for the writes that the block starts. An error says how many objects are written."""
    with ThreadPoolExecutor(CONCURRENT_REQUESTS + 1) as pool, Call():
        writes = Writes(pool)
        try:
            try:
                yield writes
            except Exception:
                writes.finish()  # An earlier write's error replaces that of a later object.
                raise
            writes.finish()
        except (Error, TypeError, ValueError) as error:
            writes.explain(error)
            raise


def write_all(items: Iterable[T], prepare: Callable[[T], Prepared]) -> int:
    """Writes each item by itself, and returns their number."""
    with writing() as writes:
        for row_id, write in map(prepare, items):
            writes.start(writes.taken, write, row_id)
            writes.taken += 1
            if writes.has_failed:
                break
    return writes.taken


def read_all(keys: Iterable[Any], read: Callable[[Any], T]) -> list[T]:
    """Returns the results in the order of the keys, or raises the first error in that order."""
    results = []
    running: deque[Future[T]] = deque()
    with ThreadPoolExecutor(CONCURRENT_REQUESTS) as pool, Call():
        for key in keys:
            if len(running) == CONCURRENT_REQUESTS:
                results.append(running.popleft().result())
            running.append(pool.submit(copy_context().run, read, key))
        return results + [future.result() for future in running]
