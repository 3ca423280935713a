"""Runs the writes of `put_many` concurrently.

Invariants: at most `CONCURRENT_WRITES` objects are held. No write is running when the call ends.
"""

from collections import deque
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor

from ._errors import Error, NotApplied, OutcomeUnknown
from ._values import T

CONCURRENT_WRITES = 16

Prepared = tuple[object, Callable[[], object]]
"""The id of an object's row, and the function that writes it."""


def write_all(items: Iterable[T], prepare: Callable[[T], Prepared]) -> int:
    """Returns the number of items. Two writes of one row never overlap."""
    running: deque[tuple[object, Future[object]]] = deque()
    written = 0

    def finish_oldest() -> None:
        nonlocal written
        running[0][1].result()
        running.popleft()
        written += 1

    try:
        with ThreadPoolExecutor(CONCURRENT_WRITES) as pool:
            try:
                for row_id, write in map(prepare, items):
                    while len(running) == CONCURRENT_WRITES or row_id in dict(running):
                        finish_oldest()
                    running.append((row_id, pool.submit(write)))
            finally:  # An earlier write's error replaces that of a later object.
                while running:
                    finish_oldest()
    except (Error, TypeError, ValueError) as error:
        others = [it for _, it in running if not isinstance(it.exception(), NotApplied)]
        progress = f"put_many() has written the first {written} objects"
        progress += ", and perhaps later ones" * bool(running)
        if isinstance(error, NotApplied) and (written or others):
            raise OutcomeUnknown(f"{error}; {progress}") from error
        if isinstance(error, Error) or type(error) in (TypeError, ValueError):
            error.args = (f"{error}; {progress}",)
        raise
    return written
