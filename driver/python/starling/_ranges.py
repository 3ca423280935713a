"""Reads a range of one or more CQL partitions, in the order of the clustering key.

A node returns the table's own order or its reverse. If the clustering columns differ in their
direction, neither is the order in which bounds compare, so rows with equal first columns are
reordered here.

Invariant: at most one page of rows is buffered for each CQL partition and clustering column.
"""

import heapq
from collections.abc import Hashable, Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import chain, groupby, islice
from typing import Any, NamedTuple

from ._bulk import read_all
from ._model import ClassModel
from ._order import sort_key
from ._reader import Reader, StoredRow
from ._requests import PAGE_ROWS
from ._schema import quote, quoted
from ._values import Row

FIRST_PAGE_ROWS_MIN = 16


def read_range(
    reader: Reader,
    partitions: Iterable[Any],
    *,
    after: Any,
    start: Any,
    end: Any,
    before: Any,
    descending: bool,
    limit: int | None,
) -> Iterator[list[Row]]:
    """Checks the arguments at once, and reads lazily. `limit` only chooses the size of pages."""
    schema = reader.schema
    if limit is not None and limit < 0:
        raise ValueError(f"invalid limit {limit}: expected None, or a number from 0")
    given = [reader.model.encode(schema.bind_key(it, is_partition=True)) for it in partitions]
    keys = {schema.row_id(key): key for key in given}
    if not keys:
        raise TypeError("range() needs at least one partition key")
    lowers = _parse_bounds(reader, [*keys], not descending, after=after, start=start)
    uppers = _parse_bounds(reader, [*keys], descending, before=before, end=end)
    # Few of the partitions may contribute rows. The later pages of those grow.
    first_rows = min(limit or PAGE_ROWS, max(PAGE_ROWS // len(keys), FIRST_PAGE_ROWS_MIN))
    ranges = [
        Range(reader, key, lower, upper, bool(descending), first_rows).rows()
        for key, lower, upper in zip(keys.values(), lowers, uppers, strict=True)
    ]
    return ranges[0] if len(ranges) == 1 else _merge(reader, ranges, bool(descending))


class Bound(NamedTuple):
    """The values of the first clustering columns."""

    values: dict[str, Any]
    is_inclusive: bool


@dataclass
class Range:
    reader: Reader
    partition: dict[str, Any]
    lower: Bound | None
    upper: Bound | None
    descending: bool
    first_rows: int

    def rows(self, fixed: int = 0) -> Iterator[list[Row]]:
        """Yields the versions of each row. The bounds give the first `fixed` columns one value."""
        schema = self.reader.schema
        order = list(schema.is_descending.values())
        flips = [at for at in range(fixed + 1, len(order)) if order[at] != order[at - 1]]
        # A row is complete when the next one has begun, and so is a group of rows.
        page_rows = min(self.first_rows + 1 + bool(flips), PAGE_ROWS)
        if not flips:
            yield from self._select(fixed, page_rows)
            return
        columns = schema.clustering[: flips[0]]

        def prefix(versions: list[Row]) -> dict[str, Any]:
            return {column: versions[0][column] for column in columns}

        rest: Range | None = self
        while rest:
            groups = groupby(rest._select(fixed, page_rows), lambda it: schema.row_id(prefix(it)))
            rest = None
            for _, group in groups:
                rows = list(islice(group, page_rows + 1))
                is_whole = len(rows) <= page_rows
                if len(rows) == 1 or (is_whole and len(flips) == 1):
                    yield from reversed(rows)
                    continue
                values = prefix(rows[0])
                lower = self._within(self.lower, values)
                upper = self._within(self.upper, values)
                yield from replace(self, lower=lower, upper=upper).rows(flips[0])
                if not is_whole:
                    side: Any = {"upper" if self.descending else "lower": Bound(values, False)}
                    rest = replace(self, **side)
                    break

    def _select(self, fixed: int, page_rows: int) -> Iterator[list[Row]]:
        schema = self.reader.schema
        clauses = ""
        values = []
        for bound, operator in (self.lower, ">"), (self.upper, "<"):
            if bound:
                markers = ", ".join("?" * len(bound.values))
                operator += "=" * bound.is_inclusive
                clauses += f" AND ({quoted(bound.values)}) {operator} ({markers})"
                values += [*bound.values.values()]
        if order := list(schema.is_descending.values()):
            is_descending = order[0] ^ order[fixed] ^ self.descending
            clauses += f" ORDER BY {quote(schema.clustering[0])}" + " DESC" * is_descending
        rows: Iterator[StoredRow] = self.reader.select(
            self.partition, clauses=clauses, values=values, page_rows=page_rows
        )
        return (row.versions for row in rows if row.versions)

    def _within(self, bound: Bound | None, prefix: dict[str, Any]) -> Bound:
        """Narrows a bound to the rows that begin with `prefix`."""
        row_id = self.reader.schema.row_id
        if not bound or len(bound.values) <= len(prefix):
            return Bound(prefix, True)
        first = {column: bound.values[column] for column in prefix}
        return bound if row_id(first) == row_id(prefix) else Bound(prefix, True)


def _merge(
    reader: Reader, ranges: list[Iterator[list[Row]]], descending: bool
) -> Iterator[list[Row]]:
    """Rows with equal clustering keys have the order of their ranges, also if these descend."""
    schema = reader.schema
    columns = schema.clustering

    def position(versions: list[Row]) -> list[tuple[Any, ...]]:
        return [sort_key(schema.kinds[column], versions[0][column]) for column in columns]

    begun = read_all(ranges, lambda rows: chain([*islice(rows, 1)], rows))
    yield from heapq.merge(*begun, key=position, reverse=descending)


def _parse_bounds(
    reader: Reader, partitions: list[Hashable], is_beginning: bool, **pair: Any
) -> list[Bound | None]:
    """Returns each partition's bound. Takes one side's exclusive and then inclusive argument."""
    exclusive, inclusive = pair.values()
    if exclusive is not None and inclusive is not None:
        raise ValueError(f"range() takes either {' or '.join(pair)}")
    value = inclusive if exclusive is None else exclusive
    if value is None:
        return [None] * len(partitions)
    schema = reader.schema
    columns = schema.clustering
    if columns and (key := _key_of_row(reader, value)):
        partition = schema.row_id({column: key.pop(column) for column in schema.partition_key})
        if partition not in partitions:
            raise ValueError("a row that bounds a range must be in one of its partitions")
        # Another partition's row with this clustering key comes before or after the given row.
        at = partitions.index(partition)
        earlier = [Bound(key, not is_beginning)] * at
        later = [Bound(key, is_beginning)] * (len(partitions) - at - 1)
        return [*earlier, Bound(key, exclusive is None), *later]
    is_one_tuple = len(columns) == 1 and "<" in schema.types[columns[0]]
    parts = value if type(value) is tuple and not is_one_tuple else (value,)
    if not 0 < len(parts) <= len(columns) or any(part is None for part in parts):
        raise ValueError(f"a bound in {schema.name} begins ({quoted(columns)}), not {value!r}")
    values = reader.model.encode(dict(zip(columns, parts, strict=False)))
    return [Bound(values, exclusive is None)] * len(partitions)


def _key_of_row(reader: Reader, value: Any) -> dict[str, Any] | None:
    """Returns the primary key of a `Row` or an object of the table, and `None` for other values."""
    model = reader.model
    key = reader.schema.key
    if isinstance(model, ClassModel) and isinstance(value, model.cls):
        columns = model.columns(value)
    elif isinstance(value, Row):
        columns = model.encode({c: it for c, it in vars(value).items() if c in key})
    else:
        return None
    if any(columns.get(column) is None for column in key):
        raise ValueError(f"a row that bounds a range needs its whole key, ({quoted(key)})")
    return {column: columns[column] for column in key}
