"""Sends statements, and decides which failures are retried.

Invariant: cassandra-driver never repeats a request itself. By default it does so after a broken
connection, which hides that the first attempt may have been applied.
"""

import logging
import math
import random
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, NamedTuple

import cassandra
from cassandra import protocol
from cassandra.cluster import EXEC_PROFILE_DEFAULT, NoHostAvailable, Session
from cassandra.connection import ConnectionException
from cassandra.policies import FallthroughRetryPolicy
from cassandra.query import SimpleStatement, tuple_factory

from ._errors import Error, NotApplied, OutcomeUnknown
from ._values import decoded

log = logging.getLogger("starling")

PAGE_ROWS = 500
AVOID_NODE_S = 30

_NOT_READY = (NoHostAvailable, protocol.IsBootstrappingErrorMessage)
_BUSY = (
    *_NOT_READY,
    cassandra.Unavailable,
    cassandra.ReadTimeout,
    cassandra.ReadFailure,
    protocol.OverloadedErrorMessage,
)
_NOT_APPLIED = (*_BUSY, cassandra.RequestValidationException, protocol.RequestValidationException)
_TRANSIENT = (
    *_BUSY,
    cassandra.WriteTimeout,
    cassandra.OperationTimedOut,
    protocol.ServerError,
    ConnectionException,
)
# After these errors, another coordinator may succeed.
_OF_NODE = (*_NOT_READY, cassandra.OperationTimedOut, cassandra.Unavailable)


@dataclass
class Request:
    """A statement with its values. `None` selects the client's default."""

    cql: str
    values: Sequence[Any] = ()
    consistency: str | None = None
    timeout: float | None = None
    paging_state: bytes | None = None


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

    def failed(self, error: Error, is_transient: bool = False) -> None:
        """Pauses before the next attempt, or raises the outcome of all attempts."""
        cause = error.__cause__
        self.unknown += isinstance(error, OutcomeUnknown)
        is_transient |= isinstance(cause, _TRANSIENT)
        if is_transient and self.unknown <= self._repeats and time.monotonic() < self.deadline:
            self.pause()
        elif self.unknown:
            raise OutcomeUnknown(f"the write may have been applied: {error}") from cause
        else:
            raise error

    def pause(self) -> None:
        """Sleeps with exponential backoff and jitter."""
        time.sleep(random.uniform(0, self._pause_max_s))
        self._pause_max_s = min(2 * self._pause_max_s, 0.5)


class Client:
    """Executes requests on a session, without changing the session's settings."""

    def __init__(self, session: Session, consistency: str, timeout: float, retry_for: float):
        if consistency not in cassandra.ConsistencyLevel.name_to_value:
            raise ValueError(f"unknown consistency level {consistency!r}: use a name like 'QUORUM'")
        if not (timeout > 0 and retry_for >= 0):
            raise ValueError("timeout must be positive, and retry_for must not be negative")
        self.session = session
        self.consistency = consistency
        self.timeout = timeout
        self.retry_for = retry_for
        self.prepare = lru_cache(1000)(lambda cql, _keyspace: session.prepare(cql))
        # The last known definition of each table. A change invalidates the prepared statements.
        self.definitions: dict[str, object] = {}
        self._avoided_until: dict[object, float] = {}
        self._last_warnings: list[str] = []
        self._profile = session.execution_profile_clone_update(
            EXEC_PROFILE_DEFAULT, row_factory=tuple_factory
        )
        self._balancer = self._profile.load_balancing_policy
        try:
            session.execute_async("SELECT key FROM system.local", execution_profile=self._profile)
        except ValueError:  # A session with legacy settings, such as cqlengine's, has no profiles.
            self._profile = EXEC_PROFILE_DEFAULT

    def rows(self, request: Request, retry_for: float = 0) -> Iterator[tuple[Any, ...]]:
        """Reads page after page. `retry_for` extends the time for the retries of each."""
        while True:
            result = self.run(request, Attempts(max(retry_for, self.retry_for)))
            yield from result.rows
            request.paging_state = result.paging_state
            if not result.paging_state:
                return

    def run(self, request: Request, attempts: Attempts | None = None) -> Result:
        """Sends a request until it succeeds. By default an unknown outcome is final."""
        attempts = attempts or Attempts(self.retry_for, repeats=0)
        while True:
            try:
                return self.send(request)
            except Error as error:
                attempts.failed(error)

    def send(self, request: Request) -> Result:
        """Sends a request once."""
        is_read = request.cql.lstrip().upper().startswith("SELECT")
        statement = self.statement(request)
        host = self._coordinator(statement)
        future = self.session.execute_async(
            statement,
            timeout=request.timeout or self.timeout,
            execution_profile=self._profile,
            paging_state=request.paging_state,
            host=host,
        )
        try:
            result = future.result()
        except Exception as cause:
            if isinstance(cause, _OF_NODE):
                tried = [host] if host else future.attempted_hosts
                self._avoided_until |= dict.fromkeys(tried, time.monotonic() + AVOID_NODE_S)
            is_partial = "partitions are written)" in str(cause)
            if is_read or (isinstance(cause, _NOT_APPLIED) and not is_partial):
                raise NotApplied(str(cause)) from cause
            raise OutcomeUnknown(str(cause)) from cause
        warnings = future.warnings or []
        if "USING CONTEXT" in request.cql:  # The next change merges the siblings.
            warnings = [warning for warning in warnings if "read context()" not in warning]
        if warnings and warnings != self._last_warnings:
            self._last_warnings = warnings
            log.warning("%s", "; ".join(warnings))
        if request.values and is_read:
            # After ALTER TYPE, a write that was prepared earlier would drop the new fields.
            types = [kind.cass_parameterized_type() for kind in result.column_types]
            if vars(statement.prepared_statement).setdefault("first_types", types) != types:
                self.prepare.cache_clear()
        rows = (row.values() if isinstance(row, Mapping) else row for row in result.current_rows)
        return Result(result.column_names, [decoded((*row,)) for row in rows], result.paging_state)

    def statement(self, request: Request) -> Any:
        """Prepares a request if necessary, and binds its values."""
        if self.session.is_shutdown:
            raise NotApplied("the connection is closed")
        statement = self._bind(request) if request.values else SimpleStatement(request.cql)
        levels = cassandra.ConsistencyLevel
        statement.consistency_level = levels.name_to_value[request.consistency or self.consistency]
        statement.serial_consistency_level = levels.SERIAL
        statement.retry_policy = FallthroughRetryPolicy()
        statement.fetch_size = PAGE_ROWS
        return statement

    def _bind(self, request: Request) -> Any:
        try:
            prepared = self.prepare(request.cql, self.session.keyspace)
        except Exception as cause:
            raise NotApplied(str(cause)) from cause
        # cassandra-driver would leave the remaining markers unset.
        if len(request.values) != len(prepared.column_metadata):
            raise ValueError(f"{request.cql} takes {len(prepared.column_metadata)} values")
        try:
            return prepared.bind(request.values)
        except AttributeError as cause:
            raise TypeError(f"a value has the wrong type for {request.cql}: {cause}") from cause

    def _coordinator(self, statement: Any) -> Any:
        """Avoids nodes that have just failed. cassandra-driver uses a hung node for a minute."""
        now = time.monotonic()
        avoided = [host for host, until in self._avoided_until.copy().items() if until > now]
        plan = self._balancer.make_query_plan(None, statement) if avoided else ()
        host = next((host for host in plan if host not in avoided), None)
        if avoided and host is None:
            self._avoided_until.clear()
        return host


def is_invalid(error: Error, beginning: str = "") -> bool:
    """Whether a node refused a request as invalid, with a message that has this beginning."""
    cause = error.__cause__
    return isinstance(cause, cassandra.InvalidRequest) and f'message="{beginning}' in str(cause)
