"""Follows the change stream.

Events have no global order, so an event only names a row, which is then read again.

Invariant: a page carries a new position only when all rows before that position were yielded.
"""

from collections.abc import Generator, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from itertools import islice
from typing import Any, Generic

from ._calls import sleep
from ._errors import InvalidRow, NotApplied, PositionLost
from ._reader import Reader
from ._requests import PAGE_ROWS, QUORUM_LEVELS, Request, is_invalid, log
from ._schema import quoted
from ._values import R, Row

IDLE_PAUSE_S = 0.1
RETRY_FOR_S = 300


@dataclass
class Page(Generic[R]):
    """Changes for a copy: apply `reset`, `cleared`, `deleted` and `rows`, in this order."""

    _reader: Reader = field(repr=False)
    position: bytes | None
    """Where to continue after this page. It is `None` during a snapshot; store that too."""
    reset: bool = False
    """Whether a snapshot begins, so that the copy must drop all its rows."""
    cleared: list[tuple[Any, ...]] = field(default_factory=list)
    """The partition keys whose rows the copy must drop. The rows that remain follow."""
    deleted: list[tuple[Any, ...]] = field(default_factory=list)
    """The primary keys of deleted rows."""
    versions: list[list[R]] = field(default_factory=list)
    """The current siblings of each written row."""
    caught_up: bool = False
    """Whether all earlier writes at QUORUM have been delivered."""

    @cached_property
    def rows(self) -> list[R]:
        """The written rows, merged by the table's rules."""
        return [*self._reader.readable(getattr(self, "_stored", self.versions))]


def typed_page(page: Page[Any]) -> Page[Any]:
    """Converts a page for a typed table, or raises `InvalidRow`.

    A skipped row counts as deleted, so that a copy does not keep its older state.
    """
    reader = page._reader
    rows: list[list[Row]] = page.versions
    stored = vars(page)["_stored"] = []
    page.versions = []
    for versions in rows:
        items = []
        for version in versions:
            with suppress(InvalidRow):
                items.append(reader.model.decode(version))
        # If no version fits, the merge of all still can.
        if items := items or [*reader.readable([versions])]:
            page.versions.append(items)
            stored.append(versions)
        else:
            page.deleted.append(tuple(versions[0][column] for column in reader.schema.key))
    page.cleared = [*map(reader.model.decode_key, page.cleared)]
    page.deleted = [*map(reader.model.decode_key, page.deleted)]
    return page


def follow(reader: Reader, position: bytes | None, snapshot: bool) -> Iterator[Page]:
    if reader.client.consistency not in QUORUM_LEVELS:
        raise ValueError(f"follow() could miss writes at {reader.client.consistency}: use QUORUM")
    if reader.schema.is_static:
        raise ValueError("follow() does not deliver static columns")
    cql = (
        f"SELECT change_kind(), change_position(), change_details(), {quoted(reader.schema.key)} "
        f"FROM {reader.schema.name} USING CHANGES AFTER ? LIMIT {PAGE_ROWS}"
    )
    while True:
        try:
            *events, last = reader.client.rows(Request(cql, [position]), RETRY_FOR_S)
        except NotApplied as error:
            if position is None or not is_invalid(error, "change position "):
                raise
            if not snapshot:
                raise PositionLost(str(error)) from error.__cause__
            log.warning("reading all of %s again: %s", reader.schema.name, error)
            position = None
            continue
        if position is None and snapshot:
            # The position was taken first, so the stream has the writes that the scan misses.
            page = yield from _scan(reader, {}, Page(reader, None, reset=True))
        else:
            page = yield from _read_events(reader, events, position)
            page.caught_up = not events and last[2] is None
        page.position = position = last[1]
        yield page
        if not events:
            sleep(IDLE_PAUSE_S)


def _read_events(
    reader: Reader, events: list[tuple[Any, ...]], position: bytes | None
) -> Generator[Page, None, Page]:
    """Reads the rows that events name. Returns the last page instead of yielding it."""
    schema = reader.schema
    # `repr` identifies a key, because a frozen collection is not hashable.
    keys, partitions = {}, {}
    for kind, _, _, *parts in events:
        if all(part is not None for part in parts):
            keys[repr(parts)] = dict(zip(schema.key, parts, strict=True))
        elif kind == "range_delete":
            partition = dict(zip(schema.partition_key, parts, strict=False))
            partitions[repr(partition)] = partition
    for partition in partitions.values():
        first = Page(reader, position, cleared=[tuple(partition.values())])
        last = yield from _scan(reader, partition, first)
        yield last
    page = Page(reader, position)
    rows = reader.read_many([*keys.values()], RETRY_FOR_S)
    for key, versions in zip(keys.values(), rows, strict=True):
        if versions:
            page.versions.append(versions)
        else:
            page.deleted.append(tuple(key.values()))
    return page


def _scan(reader: Reader, equal: dict[str, Any], page: Page) -> Generator[Page, None, Page]:
    """Fills `page` and further pages with rows. Returns the last page instead of yielding it."""
    rows = (row.versions for row in reader.select(equal, RETRY_FOR_S) if row.versions)
    while True:
        page.versions = list(islice(rows, PAGE_ROWS))
        if len(page.versions) < PAGE_ROWS:
            return page
        yield page
        page = Page(reader, page.position)
