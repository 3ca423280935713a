"""Cancellation. A context variable names the call for which a thread works.

Invariant: once `Call.cancel` has returned, no request of that call is handed to a connection. That
includes those that cassandra-driver sends by itself, as after preparing a statement again.
"""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar, copy_context
from functools import partial
from typing import Any, TypeVar
from weakref import WeakSet

_T = TypeVar("_T")
# A thread that waits for a lock notices a cancellation after this time.
_LOCK_POLL_S = 0.02


class Cancelled(BaseException):
    """Unwinds the threads of a cancelled call. No handler of errors may retry after it."""


class Call:
    """Work that is cancelled as a whole, by default also together with the current call.

    It is the current call in a `with` block, and an interruption such as Ctrl-C cancels it.
    """

    def __init__(self, *, is_independent: bool = False) -> None:
        self.cancelled = threading.Event()
        self._lock = threading.RLock()
        self._parts = WeakSet[Call]()
        self._futures = WeakSet[Any]()
        if not is_independent and (whole := _current.get()):
            with whole._lock:
                whole._parts.add(self)
                if whole.cancelled.is_set():
                    self.cancelled.set()

    def __enter__(self) -> "Call":  # noqa: PYI034 (Python 3.10 has no Self)
        self._token = _current.set(self)
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        _current.reset(self._token)
        if not isinstance(error, Exception | None):
            self.cancel()

    def run(self, function: Callable[..., _T], /, *args: Any) -> _T:
        """Runs a function as a part of this call. Several threads can do so at once."""
        self.check()
        context = copy_context()
        context.run(_current.set, self)
        return context.run(function, *args)

    def cancel(self) -> None:
        """Ends the call's waits with `Cancelled`. It only waits for a request being encoded."""
        self.cancelled.set()
        with self._lock:
            parts = [*self._parts]
            futures = [*self._futures]
        for part in parts:
            part.cancel()
        for future in futures:
            _abandon(future)

    def check(self) -> None:
        if self.cancelled.is_set():
            raise Cancelled

    def _query(self, future: Any, *args: Any, **options: Any) -> Any:
        """Replaces the method through which a `ResponseFuture` sends each of its messages."""
        with self._lock:
            # After "ID mismatch", cassandra-driver would still send the failed request.
            if not (self.cancelled.is_set() or future._final_exception):
                self._futures.add(future)
                return type(future)._query(future, *args, **options)
        _abandon(future)
        return future._req_id or 0  # `None` would select the next node.


_current = ContextVar[Call | None]("starling_call", default=None)


def guard(future: Any) -> None:
    """Makes a `ResponseFuture` that has sent nothing yet a part of the current call."""
    if call := _current.get():
        future._query = partial(call._query, future)


def sleep(seconds: float) -> None:
    """Raises `Cancelled` as soon as the current call is cancelled."""
    if call := _current.get():
        call.cancelled.wait(seconds)
        call.check()
    else:
        time.sleep(seconds)


@contextmanager
def holding(lock: "threading.RLock") -> Iterator[None]:
    """Acquires a lock, unless the current call is cancelled first."""
    while not lock.acquire(timeout=_LOCK_POLL_S):
        sleep(0)
    try:
        yield
    finally:
        lock.release()


def _abandon(future: Any) -> None:
    if not future._event.is_set():
        future._set_final_exception(Cancelled())
