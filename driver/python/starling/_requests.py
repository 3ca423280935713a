"""Sends statements, and decides which failures are retried.

Invariant: cassandra-driver never repeats a request itself. By default it does so after a broken
connection, which hides that the first attempt may have been applied.
"""

import logging
import math
import random
import re
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import copy
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import cassandra
from cassandra import protocol
from cassandra.cluster import NoHostAvailable, Session
from cassandra.connection import ConnectionException
from cassandra.policies import FallthroughRetryPolicy
from cassandra.query import SimpleStatement

from ._calls import Call, sleep
from ._connection import Connection
from ._conversion import bindable, decoded_rows
from ._errors import (
    Error,
    InvalidContext,
    InvalidStatement,
    NotApplied,
    OutcomeUnknown,
    PermissionDenied,
    Unavailable,
)
from ._history import History

log = logging.getLogger("starling")

PAGE_ROWS = 500
QUORUM_LEVELS = ("QUORUM", "LOCAL_QUORUM", "EACH_QUORUM", "ALL")
# While a cluster is forming, it may soon have enough members for a level.
FORMING_S = 15

_NOT_READY = (NoHostAvailable, protocol.IsBootstrappingErrorMessage)
_BUSY = (
    *_NOT_READY,
    cassandra.Unavailable,
    cassandra.ReadTimeout,
    cassandra.ReadFailure,
    protocol.OverloadedErrorMessage,
)
_INVALID = (cassandra.RequestValidationException, protocol.RequestValidationException)
_NOT_APPLIED = (*_BUSY, *_INVALID)
_TRANSIENT = (
    *_BUSY,
    cassandra.WriteTimeout,
    cassandra.OperationTimedOut,
    cassandra.UnresolvableContactPoints,
    protocol.ServerError,
    ConnectionException,
)
# After these errors, another coordinator may succeed.
_OF_NODE = (*_NOT_READY, cassandra.OperationTimedOut, cassandra.Unavailable)
_BAD_CONTEXT = re.compile('message="(expired context|context not accepted)')
_FORMAT_MARKER = re.compile(r"%(\(\w+\))?s\b")


@dataclass
class Request:
    """A statement with its values. `None` selects the client's default."""

    cql: str
    values: Sequence[Any] = ()
    consistency: str | None = None
    timeout: float | None = None
    paging_state: bytes | None = None
    page_rows: int = PAGE_ROWS
    waits_for_nodes: bool = True
    """Whether `Unavailable` is retried."""
    kinds: Sequence[Any] = ()
    """Receives the types of the result's columns."""
    coordinator: Any = None
    """Receives the node that has responded."""
    warnings: list[str] = field(default_factory=list)
    """Receives the warnings of the last response."""


class Result(NamedTuple):
    """One page of a result."""

    columns: list[str]
    rows: list[tuple[Any, ...]]
    paging_state: bytes | None


class Attempts:
    """The retries of one operation. `repeats` limits those after an unknown outcome."""

    def __init__(self, seconds: float, repeats: float = math.inf) -> None:
        self.deadline = time.monotonic() + seconds
        self.unknown = 0
        self._repeats = repeats
        self._pause_max_s = 0.01
        self._formed_by = math.inf

    def failed(self, error: Error, is_transient: bool = False) -> None:
        """Pauses before the next attempt, or raises the outcome of all attempts."""
        cause = error.__cause__
        self.unknown += isinstance(error, OutcomeUnknown)
        now = time.monotonic()
        if is_level_impossible(cause):
            self._formed_by = min(self._formed_by, now + FORMING_S)
            is_transient = now < self._formed_by
        else:
            is_transient |= isinstance(cause, _TRANSIENT) or _is_outdated(cause)
        if is_transient and self.unknown <= self._repeats and now < self.deadline:
            self.pause()
        elif self.unknown:
            raise OutcomeUnknown(f"the write may have been applied: {error}") from cause
        else:
            raise error

    def pause(self) -> None:
        """Sleeps with exponential backoff and jitter."""
        sleep(random.uniform(0, self._pause_max_s))
        self._pause_max_s = min(2 * self._pause_max_s, 0.5)


class Client:
    """Executes requests on a session, without changing the session's settings."""

    def __init__(self, connection: Connection, consistency: str, timeout: float, retry_for: float):
        if not (timeout > 0 and retry_for >= 0):
            raise ValueError("timeout must be positive, and retry_for must not be negative")
        self.connection = connection
        self.consistency = _level(consistency)
        self.timeout = timeout
        self.retry_for = retry_for
        # The last known definition of each table. A change invalidates the prepared statements.
        self.definitions: dict[str, object] = {}
        self.warned_tables: set[str] = set()
        self.written_ahead = History()
        self._preferred: Any = None
        self._last_warnings: list[str] = []

    @property
    def session(self) -> Session:
        return self.connection.session

    def at(self, consistency: str | None) -> "Client":
        """Returns a client with another level, which shares everything else."""
        if consistency is None:
            return self
        client = copy(self)
        client.consistency = _level(consistency)
        return client

    def through(self, coordinator: Any) -> "Client":
        """Returns a client that prefers this node until a request fails."""
        client = copy(self)
        client._preferred = coordinator
        return client

    def warn(self, warnings: list[str]) -> None:
        """Logs warnings, unless they repeat the last ones."""
        if warnings and warnings != self._last_warnings:
            self._last_warnings[:] = warnings
            log.warning("%s", "; ".join(warnings))

    def rows(self, request: Request, retry_for: float = 0) -> Iterator[tuple[Any, ...]]:
        """Reads page after page. `retry_for` extends the time for the retries of each."""
        while True:
            result = self.run(request, Attempts(max(retry_for, self.retry_for)))
            yield from result.rows
            request.paging_state = result.paging_state
            request.page_rows = min(2 * request.page_rows, PAGE_ROWS)
            if not result.paging_state:
                return

    def run(self, request: Request, attempts: Attempts | None = None) -> Result:
        """Sends a request until it succeeds. By default an unknown outcome is final."""
        attempts = attempts or Attempts(self.retry_for, repeats=0)
        while True:
            try:
                return self.send(request)
            except Error as error:
                lacks_nodes = is_unavailable(error) or is_level_impossible(error.__cause__)
                if lacks_nodes and not request.waits_for_nodes:
                    raise
                attempts.failed(error)

    def send(self, request: Request) -> Result:
        """Has a request executed at most once. Raises `Cancelled` if the current call is."""
        with Call():  # After Ctrl-C, cassandra-driver must not continue with the request.
            try:
                return self._send(request)
            except NotApplied as error:
                if not _is_outdated(error.__cause__):
                    raise
            return self._send(request)

    def _send(self, request: Request) -> Result:
        is_read = request.cql.lstrip().upper().startswith("SELECT")
        statement = self.statement(request)
        future = self.connection.execute(
            statement,
            self._preferred,
            timeout=request.timeout or self.timeout,
            paging_state=request.paging_state,
        )
        try:
            result = future.result()
        except Exception as cause:
            self._preferred = None
            if _is_outdated(cause):
                self.connection.prepare.cache_clear()
                raise Unavailable(f"the types of the columns have changed: {cause}") from cause
            if is_level_impossible(cause):
                self.warn([str(cause)] if request.waits_for_nodes else [])
            elif isinstance(cause, _OF_NODE):
                self.connection.redial()
                for host in future.attempted_hosts:
                    self.connection.router.avoid(host)
            if isinstance(cause, cassandra.InvalidRequest) and _BAD_CONTEXT.search(str(cause)):
                raise InvalidContext(str(cause)) from cause
            is_partial = "partitions are written)" in str(cause)
            if is_read or (isinstance(cause, _NOT_APPLIED) and not is_partial):
                raise _refusal(cause, request.cql) from cause
            raise OutcomeUnknown(str(cause)) from cause
        warnings = request.warnings = future.warnings or []
        if "USING CONTEXT" in request.cql:  # The next change merges the siblings.
            warnings = [warning for warning in warnings if "read context()" not in warning]
        self.warn(warnings)
        request.coordinator = future.coordinator_host
        request.kinds = result.column_types
        if request.values and is_read:
            # After ALTER TYPE, a write that was prepared earlier would drop the new fields.
            types = [kind.cass_parameterized_type() for kind in result.column_types]
            if vars(statement.prepared_statement).setdefault("first_types", types) != types:
                self.connection.prepare.cache_clear()
        rows = (row.values() if isinstance(row, Mapping) else row for row in result.current_rows)
        return Result(result.column_names, decoded_rows(request.kinds, rows), result.paging_state)

    def statement(self, request: Request) -> Any:
        """Prepares a request if necessary, and binds its values."""
        if self.session.is_shutdown:
            raise NotApplied("the connection is closed")
        statement = self._bind_current(request) if request.values else SimpleStatement(request.cql)
        levels = cassandra.ConsistencyLevel
        statement.consistency_level = levels.name_to_value[request.consistency or self.consistency]
        statement.serial_consistency_level = levels.SERIAL
        statement.retry_policy = FallthroughRetryPolicy()
        statement.fetch_size = request.page_rows
        return statement

    def prepare(self, cql: str) -> Any:
        keyspace = self.session.keyspace
        try:
            return self.connection.prepare(cql, keyspace)
        except Exception as cause:
            self.connection.redial()
            raise _refusal(cause, cql) from cause

    def _bind_current(self, request: Request) -> Any:
        try:
            return self._bind(request)
        except Error:
            raise
        except Exception:  # noqa: BLE001 (the next attempt raises it again)
            # The value may fit a column that has another type by now.
            with suppress(Exception):
                self.connection.refresh(request.cql)
        return self._bind(request)

    def _bind(self, request: Request) -> Any:
        prepared = self.prepare(request.cql)
        # cassandra-driver would leave the remaining markers unset.
        if len(request.values) != len(prepared.column_metadata):
            raise ValueError(f"{request.cql} takes {len(prepared.column_metadata)} values")
        try:
            return prepared.bind(bindable(prepared.column_metadata, request.values))
        except AttributeError as cause:
            raise TypeError(f"a value has the wrong type for {request.cql}: {cause}") from cause


def is_invalid(error: Error, beginning: str = "") -> bool:
    """Whether a node refused a request as invalid, with a message that has this beginning."""
    cause = error.__cause__
    return isinstance(cause, cassandra.InvalidRequest) and f'message="{beginning}' in str(cause)


def is_unavailable(error: Error) -> bool:
    """Whether too few nodes are live, or none that has the history of the request's context."""
    lacks_history = "no live replica has all writes" in str(error)
    cause = error.__cause__
    lacks_nodes = isinstance(cause, cassandra.Unavailable) and not is_level_impossible(cause)
    return lacks_history or lacks_nodes


def is_level_impossible(cause: BaseException | None) -> bool:
    """Whether the cluster has too few members for the level, even if all of them are live."""
    return isinstance(cause, cassandra.Unavailable) and "can never be met" in str(cause)


def _is_outdated(cause: BaseException | None) -> bool:
    """Whether a node has refused a prepared statement whose markers now have other types."""
    return type(cause) is cassandra.DriverException and str(cause).startswith("ID mismatch")


def _refusal(cause: Exception, cql: str) -> NotApplied:
    """Returns the error of a request that has written nothing."""
    if isinstance(cause, cassandra.Unauthorized):
        return PermissionDenied(str(cause))
    if isinstance(cause, protocol.SyntaxException) and _FORMAT_MARKER.search(cql):
        return InvalidStatement(f"{cause}; mark a value with ? instead of %s")
    if isinstance(cause, _INVALID):
        return InvalidStatement(str(cause))
    return (Unavailable if isinstance(cause, _TRANSIENT) else NotApplied)(str(cause))


def _level(name: str) -> str:
    level = name.upper() if isinstance(name, str) else name
    if level not in cassandra.ConsistencyLevel.name_to_value:
        raise ValueError(f"unknown consistency level {name!r}: use a name like 'QUORUM'")
    return level
