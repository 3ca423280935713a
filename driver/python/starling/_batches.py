"""Writes the objects of `put_many` to a last-write-wins table, in batches and without reads.

The caller's thread collects a window of objects, which is then divided by CQL partition. A second
thread sends a window that fills slowly.

Invariants: an object gets a timestamp of its own when it is taken, so neither the order of the
batches nor a repetition affects the result. One window and the running batches are in memory.
"""

import threading
import time
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any, NamedTuple

from ._bulk import Writes, writing
from ._errors import InvalidStatement
from ._model import ClassModel
from ._reader import Reader
from ._requests import Attempts, Request
from ._schema import quoted
from ._serialized import PROTOCOL_VERSION
from ._values import CausalSet, Row

WINDOW_OBJECTS = 10_000
WINDOW_BYTES = 4 << 20
WINDOW_AGE_S = 0.5

BATCH_OBJECTS = 100
BATCH_BYTES = 64 << 10
# The nodes warn of a batch with more than 10 CQL partitions, or with several and over 5 KiB.
MIXED_OBJECTS = 10
MIXED_BYTES = 4 << 10
# At least what the nodes count for a column or a collection element, beside its value.
CELL_BYTES = 32
# The values of these types have up to 16 bytes.
_SMALL = "bigint boolean date double float int smallint time timestamp timeuuid tinyint uuid"
_SMALL_BYTES = 16


class _Insert(NamedTuple):
    position: int
    size: int
    values: tuple[Any, ...]


def needs_no_read(reader: Reader) -> bool:
    """Whether the stored row has no effect on what `put` writes, apart from the timestamp."""
    model = reader.model
    assert isinstance(model, ClassModel)
    is_plain = CausalSet not in reader.rules.values() and not model.omits_nested_fields
    return is_plain and reader.schema.mode == "lww" and not reader.schema.is_conditional_only


def write_batches(reader: Reader, rows: Iterable[dict[str, Any]], ttl: int | None) -> int:
    """Takes the columns of each object, and returns their number."""
    with writing() as writes:
        window = _Window(_Inserts(reader, ttl), writes)
        try:
            writes.run_beside(window.send_when_old)
            for columns in rows:
                window.add(columns)
                if writes.has_failed:
                    break
        except Exception:  # The earlier objects are written, unless the call is interrupted.
            window.send()
            raise
        else:
            window.send()
        finally:
            window.closed.set()
    return writes.taken


class _Inserts:
    """Converts objects to the values of an INSERT, and sends these."""

    def __init__(self, reader: Reader, ttl: int | None) -> None:
        assert isinstance(reader.model, ClassModel)
        self._reader = reader
        self._model = reader.model
        self._client = reader.client
        self._schema = schema = reader.schema
        self._written = [column for column in schema.writable if column in self._model.fields]
        self._collections = [it for it in self._written if schema.empty(it) is not None]
        self._has_nested = any(self._model.fields[it].inner.nested for it in self._written)
        self._columns = columns = [*schema.key, *self._written]
        others = columns[len(schema.partition_key) :]
        sized = [it for it in others if schema.types[it] not in _SMALL.split()]
        self._of_partition = [(it, schema.kinds[it].serialize) for it in schema.partition_key]
        self._of_sized = [(it, schema.kinds[it].serialize) for it in sized]
        self._fixed_bytes = CELL_BYTES * len(columns) + _SMALL_BYTES * (len(others) - len(sized))
        self._ttl = [] if ttl is None else [ttl]
        self._clock = self._client.session.cluster.timestamp_generator
        self._last_timestamp = 0
        markers = ", ".join("?" * len(columns))
        using = "USING TIMESTAMP ?" + " AND TTL ?" * len(self._ttl)
        self._cql = f"INSERT INTO {schema.name} ({quoted(columns)}) VALUES ({markers}) {using}"

    def convert(self, columns: dict[str, Any], position: int) -> tuple[bytes, _Insert]:
        """Checks an object as `put` does. Returns the id of its CQL partition, and its INSERT."""
        schema = self._schema
        size = self._fixed_bytes
        for column in self._collections:
            columns[column] = columns[column] or schema.empty(column)
            size += CELL_BYTES * len(columns[column])
        self._model.decode_written(Row(**columns), self._written)
        partition = b""  # Two CQL partitions may share this id, which only costs speed.
        for column, serialize in self._of_partition:
            partition += serialize(columns[column], PROTOCOL_VERSION) + b"\0"
        for column, serialize in self._of_sized:
            if (value := columns[column]) is not None:
                size += len(serialize(value, PROTOCOL_VERSION))
        values = *map(columns.get, self._columns), self._timestamp(columns), *self._ttl
        return partition, _Insert(position, size + len(partition), values)

    def send(self, batch: list[_Insert]) -> None:
        if self._has_nested:
            self._refuse_clearing(batch)
        cql = self._cql
        if len(batch) > 1:  # A single INSERT may be larger than any batch.
            cql = "BEGIN UNLOGGED BATCH " + f"{cql}; " * len(batch) + "APPLY BATCH"
        values = [value for insert in batch for value in insert.values]
        try:
            self._client.run(Request(cql, values), Attempts(self._client.retry_for))
        except InvalidStatement:
            self._reader.reload()  # The next call must know if the table has been replaced.
            raise

    def _refuse_clearing(self, batch: list[_Insert]) -> None:
        """Reads one row, because only a read shows an `ALTER TYPE`. After one, it reads all."""
        for insert in batch:
            row = Row(**dict(zip(self._columns, insert.values, strict=False)))
            versions = self._reader.read({c: row[c] for c in self._schema.key}).versions
            if not self._model.omits_nested_fields:
                return
            if versions:
                self._model.refuse_clearing(versions, versions[0], row, self._written)

    def _timestamp(self, columns: dict[str, Any]) -> int:
        """Returns one above this client's earlier writes, even those that were ahead of it."""
        now = self._last_timestamp = max(self._clock(), self._last_timestamp + 1)
        ahead = self._client.written_ahead
        if ahead.is_empty():
            return now
        row_id = self._schema.row_id({column: columns[column] for column in self._schema.key})
        if row_id not in ahead:
            return now
        row = ahead.of(row_id)
        row.timestamp = max(now, row.timestamp + 1)
        return row.timestamp


class _Window:
    """The objects that have been taken, but whose batches have not started."""

    def __init__(self, inserts: _Inserts, writes: Writes) -> None:
        self.closed = threading.Event()
        self._inserts = inserts
        self._writes = writes
        self._lock = threading.Lock()
        self._partitions: dict[bytes, list[_Insert]] = {}
        self._objects = 0
        self._bytes = 0
        self._opened = time.monotonic()

    def add(self, columns: dict[str, Any]) -> None:
        partition, insert = self._inserts.convert(columns, self._writes.taken)
        with self._lock:
            self._partitions.setdefault(partition, []).append(insert)
            self._writes.taken += 1
            self._objects += 1
            self._bytes += insert.size
        if self._objects >= WINDOW_OBJECTS or self._bytes >= WINDOW_BYTES:
            self.send()

    def send(self) -> None:
        """Returns when all batches have started, so slow nodes hold back the source."""
        with self._lock:
            batches = [*_divide(self._partitions.values())]
            for batch in sorted(batches, key=lambda batch: batch[0].position):
                if self.closed.is_set():
                    return
                self._writes.start(batch[0].position, partial(self._inserts.send, batch))
            self._partitions = {}
            self._objects = self._bytes = 0
            self._opened = time.monotonic()

    def send_when_old(self) -> None:
        while not self.closed.wait(self._opened + WINDOW_AGE_S - time.monotonic()):
            if time.monotonic() >= self._opened + WINDOW_AGE_S:
                self.send()


def _divide(partitions: Iterable[list[_Insert]]) -> Iterator[list[_Insert]]:
    """Yields sorted batches. What a CQL partition has left over shares a batch with others."""
    mixed: list[_Insert] = []
    mixed_bytes = 0
    for inserts in partitions:
        while inserts:
            batch = inserts[: _batch_length(inserts)]
            inserts = inserts[len(batch) :]
            size = sum(insert.size for insert in batch)
            if len(batch) >= MIXED_OBJECTS or size > MIXED_BYTES:
                yield batch
                continue
            if len(mixed) + len(batch) > MIXED_OBJECTS or mixed_bytes + size > MIXED_BYTES:
                yield sorted(mixed)
                mixed, mixed_bytes = [], 0
            mixed += batch
            mixed_bytes += size
    if mixed:
        yield sorted(mixed)


def _batch_length(inserts: list[_Insert]) -> int:
    """Each length is another prepared statement, so only 19 are used."""
    length = size = 0
    for insert in inserts[:BATCH_OBJECTS]:
        size += insert.size
        if length and size > BATCH_BYTES:
            break
        length += 1
    return length if length < MIXED_OBJECTS else length - length % MIXED_OBJECTS
