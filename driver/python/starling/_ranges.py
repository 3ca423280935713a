"""Reads a range of one CQL partition, in the order of its clustering key.

A node returns the table's own order or its reverse. If the clustering columns differ in their
direction, neither is the order in which bounds compare, so rows with equal first columns are
reordered here.

Invariant: at most one page of rows is buffered for each clustering column.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import groupby, islice
from typing import Any, NamedTuple

from ._reader import Reader, StoredRow
from ._requests import PAGE_ROWS
from ._schema import quote, quoted
from ._values import Row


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
    limit: int | None

    def rows(self, fixed: int = 0) -> Iterator[list[Row]]:
        """Yields the versions of each row. The bounds give the first `fixed` columns one value."""
        schema = self.reader.schema
        order = list(schema.is_descending.values())
        flips = [at for at in range(fixed + 1, len(order)) if order[at] != order[at - 1]]
        # A row is complete when the next one has begun, and so is a group of rows.
        page_rows = min((self.limit or PAGE_ROWS) + 1 + bool(flips), PAGE_ROWS)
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


def parse_bound(reader: Reader, **pair: Any) -> Bound | None:
    """Takes the exclusive and the inclusive argument of one side, in this order."""
    exclusive, inclusive = pair.values()
    if exclusive is not None and inclusive is not None:
        raise ValueError(f"range() takes either {' or '.join(pair)}")
    value = inclusive if exclusive is None else exclusive
    if value is None:
        return None
    schema = reader.schema
    columns = schema.clustering
    is_one_tuple = len(columns) == 1 and "<" in schema.types[columns[0]]
    parts = value if type(value) is tuple and not is_one_tuple else (value,)
    if not 0 < len(parts) <= len(columns) or any(part is None for part in parts):
        raise ValueError(f"a bound in {schema.name} begins ({quoted(columns)}), not {value!r}")
    return Bound(reader.model.encode(dict(zip(columns, parts, strict=False))), exclusive is None)
