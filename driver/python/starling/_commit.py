"""Commits the writes of a function, if the rows that it has read still have the same values.

This is optimistic concurrency control. The reads are at SERIAL, so they show what a condition would
see. A false condition thus means that another client has made progress.

Invariants: at most one batch of a call is applied. A batch whose outcome is unknown is repeated
only if it inserts an id. An exception leaves the function only if its reads were consistent.
"""

import time
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic

from cassandra import WriteTimeout, WriteType

from ._errors import AlreadyApplied, Error, OutcomeUnknown, Refused, Unavailable
from ._reader import Purpose, Reader, StoredRow
from ._requests import Attempts, Client, Request
from ._schema import quote, quoted, where
from ._serialized import serialized
from ._values import T
from ._write import batch


class SchemaChanged(Exception):
    """A row was read with an outdated schema, so the function must run again."""


class Plan:
    """What one run of the function has read, and the statements that write its edits."""

    def __init__(self, deadline: float) -> None:
        self.reads: dict[Hashable, tuple[dict[str, Any], StoredRow]] = {}
        self.writes: list[Request] = []
        self._deadline = deadline

    def read(self, reader: Reader, key: dict[str, Any]) -> StoredRow:
        """Reads a row, whose values become conditions."""
        seen = _read_serially(reader, key, self._deadline - time.monotonic())
        self.reads[seen.schema.row_id(key)] = key, seen
        return seen

    def delete(self, key: dict[str, Any], seen: StoredRow) -> None:
        if seen.versions:
            cql = f"DELETE FROM {seen.schema.name} {where(key)}"
            self.writes.append(Request(cql, [*key.values()]))

    def checks(self) -> list[Request]:
        return [check for read in self.reads.values() for check in _checks(*read)]


@dataclass
class OperationId:
    """The row that records the outcome of an operation."""

    reader: Reader
    key: dict[str, Any]
    ttl: int | None

    def __post_init__(self) -> None:
        schema = self.reader.schema
        if "done" not in schema.writable or schema.types["done"] != "boolean" or schema.is_static:
            raise ValueError(f"once needs a regular column `done boolean` in {schema.name}")

    def __str__(self) -> str:
        key = ", ".join(map(repr, self.key.values()))
        return f"the operation {key} in {self.reader.schema.name}"

    def outcome(self, retry_for: float) -> bool | None:
        """Returns whether the operation was applied, or `None` if that is still open."""
        versions = _read_serially(self.reader, self.key, retry_for).versions
        return bool(versions[0]["done"]) if versions else None

    def checks(self) -> list[Request]:
        return _checks(self.key, StoredRow(self.reader.schema, []))

    def insertion(self, done: bool) -> Request:
        cells = self.key | {"done": done}
        markers = ", ".join("?" * len(cells))
        cql = f"INSERT INTO {self.reader.schema.name} ({quoted(cells)}) VALUES ({markers})"
        ttl = [] if self.ttl is None else [self.ttl]
        return Request(f"{cql} IF NOT EXISTS" + " USING TTL ?" * len(ttl), [*cells.values(), *ttl])


class Commit(Generic[T]):
    """The attempts of one call. The caller runs the function, so that it can be a coroutine."""

    result: T
    """What the function has returned, once `attempt` has succeeded."""

    def __init__(self, client: Client, timeout: float, once: OperationId | None = None) -> None:
        if not timeout >= 0:
            raise ValueError(f"invalid timeout {timeout!r}: expected seconds, or 0 for one attempt")
        self._client = client.at("QUORUM") if client.consistency.endswith("SERIAL") else client
        self._once = once
        self._attempts = Attempts(timeout)
        # The results of the runs whose batches may have been applied, or may still be.
        self._in_doubt: dict[Plan, T] = {}
        self.plan = Plan(self._attempts.deadline)
        # After a lost response, an earlier call's id would look like that of this call.
        if (done := self._outcome()) is not None:
            self._conclude(done)

    def run(self, function: Callable[[Plan], T]) -> T:
        while not self.attempt(partial(function, self.plan)):
            pass
        return self.result

    def attempt(self, function: Callable[[], T]) -> bool:
        """Commits what the function adds to `plan`. Returns `False` if it must run again."""
        try:
            if self._try(function):
                return True
            if (done := self._outcome()) is None:
                busy = Unavailable("other clients keep changing the rows that were read")
                self._attempts.failed(busy, is_transient=True)
                self.plan = Plan(self._attempts.deadline)
                return False
        except Exception as error:
            if not self._in_doubt:
                raise
            done = self._settle()
            if not (done or isinstance(error, OutcomeUnknown | Unavailable)):
                raise
        self._conclude(done)
        return True

    def _try(self, function: Callable[[], T]) -> bool:
        plan = self.plan
        try:
            self.result = function()
            if self._once and self._once.reader.schema.row_id(self._once.key) in plan.reads:
                raise ValueError(f"the function cannot use the row of {self._once}")
        except SchemaChanged:
            return False
        except Exception:
            if self._are_reads_current():
                raise
            return False
        if not (plan.writes or self._once):
            return self._are_reads_current()
        insertion = [self._once.insertion(True)] if self._once else []
        request = batch([*plan.checks(), *plan.writes, *insertion])
        while True:
            try:
                return self._send(request)
            except Error as error:
                if isinstance(error, OutcomeUnknown):
                    if not self._once:
                        advice = "transact() with once= can repeat it safely"
                        error.args = (f"the write may have been applied: {error}; {advice}",)
                        raise
                    self._in_doubt[plan] = self.result
                self._attempts.failed(error)

    def _are_reads_current(self) -> bool:
        if len(self.plan.reads) + bool(self._once) < 2:  # One read at SERIAL shows one instant.
            return True
        checks = self.plan.checks() + (self._once.checks() if self._once else [])
        while True:
            try:
                return self._send(batch(checks))
            except OutcomeUnknown as error:  # These statements write nothing.
                failure = Unavailable(f"cannot check the rows that were read: {error}")
                failure.__cause__ = error.__cause__
                self._attempts.failed(failure)
            except Error as error:
                self._attempts.failed(error)

    def _send(self, request: Request) -> bool:
        """Returns whether the conditions were true."""
        try:
            return bool(self._client.send(request).rows[0][0])
        except OutcomeUnknown as error:
            cause = error.__cause__
            # These two types mean that the write is committed, but has not reached its level.
            committed = WriteType.BATCH, WriteType.SIMPLE
            if isinstance(cause, WriteTimeout) and cause.write_type in committed:
                return True
            raise

    def _outcome(self) -> bool | None:
        retry_for = self._attempts.deadline - time.monotonic()
        return self._once.outcome(retry_for) if self._once else None

    def _settle(self) -> bool:
        """Records a refusal, after which no batch can apply. Returns whether one came first."""
        once = self._once
        assert once
        retry_for = self._client.retry_for
        try:
            if self._client.run(once.insertion(False), Attempts(retry_for)).rows[0][0]:
                return False
            if (done := once.outcome(retry_for)) is None:
                raise Unavailable("its row was deleted, or has expired")
        except Error as error:
            message = f"{once} may have been applied: {error}; call again with the same id"
            raise OutcomeUnknown(message) from error.__cause__
        return done

    def _conclude(self, done: bool) -> None:
        """Takes the result of the batch that has inserted the id, if only one can have done so."""
        if not done:
            raise Refused(f"{self._once} was given up and will never be applied: use a new id")
        if len(self._in_doubt) != 1:
            raise AlreadyApplied(f"{self._once} has already been applied")
        [self.result] = self._in_doubt.values()


def _read_serially(reader: Reader, key: dict[str, Any], retry_for: float) -> StoredRow:
    reader = reader.at("SERIAL")
    reader.client.retry_for = retry_for
    return reader.read(key, purpose=Purpose.WRITE)


def _checks(key: dict[str, Any], seen: StoredRow) -> list[Request]:
    """Returns the statements that test whether a row is still as it was read."""
    schema = seen.schema
    cql = f"CHECK {schema.name} {where(key)} IF "
    if not (seen.is_live or schema.is_static):
        return [Request(cql + "NOT EXISTS", [*key.values()])]
    terms = []
    values: list[Any] = []
    writable = set(schema.writable)
    for at, column in enumerate(schema.types):
        if column in writable:
            # A condition must hold for every sibling. Static columns without a row are null.
            cells = [sibling[at] for sibling in seen.siblings] or [None]
            distinct = {serialized(schema.kinds[column], cell): cell for cell in cells}
            markers = ", ".join("?" * len(distinct))
            terms.append(quote(column) + (f" IN ({markers})" if len(distinct) > 1 else " = ?"))
            values += distinct.values()
    # Nulls also match a missing row.
    checks = [] if schema.is_static else [Request(cql + "EXISTS", [*key.values()])]
    if terms:
        checks.append(Request(cql + " AND ".join(terms), [*key.values(), *values]))
    return checks
