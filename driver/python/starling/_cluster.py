"""cassandra-driver's `Cluster`, with a quiet start and a prompt shutdown."""

import logging
import socket
import threading
from contextlib import suppress
from typing import Any

import cassandra.cluster

from ._calls import Cancelled

_POLICY_ADVICE = "Cluster.__init__ called with contact_points specified, but"
_thread = threading.local()


class Cluster(cassandra.cluster.Cluster):  # type: ignore[misc]
    """Its shutdown aborts the attempts to connect, which an unreachable node would prolong."""

    def __init__(self, points: list[Any], **options: Any) -> None:
        _thread.is_creating = True
        try:
            super().__init__(points, **options)
        finally:
            _thread.is_creating = False
        self._attempts = _Attempts()
        self.connection_class: Any = self._attempts.track(self.connection_class)

    def shutdown(self) -> None:
        self._attempts.abort()
        if self._idle_heartbeat:  # This daemon thread may be waiting for a silent node.
            self._idle_heartbeat.join = lambda: None
        super().shutdown()


class _Attempts:
    """The connections that are being opened, with their sockets, by the thread that opens each."""

    def __init__(self) -> None:
        self._sockets: dict[int, tuple[socket.socket, Any]] = {}
        self._is_aborted = False

    def track(self, base: Any) -> Any:
        """Returns a subclass of a class of connections, which shares its event loop."""
        attempts = self

        class Tracked(base):  # type: ignore[misc]
            initialize_reactor = base.initialize_reactor

            @classmethod
            def factory(cls, *args: Any, **options: Any) -> Any:
                try:
                    connection = super().factory(*args, **options)
                except Exception:
                    attempts._check()
                    raise
                finally:
                    attempts._sockets.pop(threading.get_ident(), None)
                if attempts._is_aborted:
                    connection.close()
                    raise Cancelled
                return connection

            def _initiate_connection(self, address: Any) -> None:
                attempts._sockets[threading.get_ident()] = self._socket, self
                if attempts._is_aborted:
                    raise ConnectionAbortedError
                super()._initiate_connection(address)

        return Tracked

    def abort(self) -> None:
        self._is_aborted = True
        for opening, connection in self._sockets.copy().values():
            with suppress(OSError):
                # The method of a TLS socket would drop the state that another thread is using.
                socket.socket.shutdown(opening, socket.SHUT_RDWR)
            connection.connected_event.set()

    def _check(self) -> None:
        # After an ordinary error, cassandra-driver would report the node as down.
        if self._is_aborted:
            raise Cancelled


def _is_relevant(record: logging.LogRecord) -> bool:
    """Drops aborted attempts, and the advice to set a policy, which `open_session` does later."""
    if record.exc_info and isinstance(record.exc_info[1], Cancelled):
        return False
    is_advice = str(record.msg).startswith(_POLICY_ADVICE)
    return not (is_advice and getattr(_thread, "is_creating", False))


cassandra.cluster.log.addFilter(_is_relevant)
