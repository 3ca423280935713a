"""Reads the rows of a table with all their siblings, and merges these by the table's rules."""

import re
import time
from collections.abc import Iterable, Iterator
from itertools import chain, groupby, islice
from typing import Any, NamedTuple

from ._errors import Conflict, NotApplied
from ._requests import Client, Request, is_invalid
from ._schema import Schema, parse_name, quoted, where
from ._values import CausalSet, Row, Rule, merge, same, union

SCHEMA_AGE_MAX_S = 10

_COLUMN_TYPES: dict[Rule, str] = {CausalSet: "map<T, int>", union: "set<T>"}


class StoredRow(NamedTuple):
    """The versions that a read returned, newest first. A filter may have left some out."""

    schema: Schema
    versions: list[Row]
    context: bytes | None = None
    is_partial: bool = False


class Reader:
    """A table's schema and rules."""

    def __init__(self, client: Client, name: str, rules: dict[str, Rule]) -> None:
        self.client = client
        self.rules = rules
        self._name = parse_name(name, client.session.keyspace)
        self.reload()
        for column, rule in rules.items():
            self._check(column, rule)

    def reload(self) -> Schema:
        self._loaded_at = time.monotonic()
        self.schema = Schema.load(self.client, self._name)
        return self.schema

    def read(self, key: dict[str, Any], retry_for: float = 0) -> StoredRow:
        return next(self.select(key, retry_for), None) or StoredRow(self.schema, [])

    def select(self, equal: dict[str, Any], retry_for: float = 0) -> Iterator[StoredRow]:
        """Reads the matching rows. A missing row may be returned without versions."""
        schema = self.schema
        has_context = schema.mode != "lww" and equal.keys() == set(schema.key)
        extra = ", context()" * has_context + ", sibling_count()" * (schema.mode != "lww")
        cql = f"SELECT {quoted(schema.types)}{extra} FROM {schema.name} {where(equal)}"
        rows = self.client.rows(Request(cql, [*equal.values()]), retry_for)
        try:
            first = list(islice(rows, 1))
        except NotApplied as error:
            if not is_invalid(error) or self.reload() == schema:
                raise
        if time.monotonic() - self._loaded_at > SCHEMA_AGE_MAX_S:
            self.reload()
        if self.schema != schema:
            yield from self.select(equal, retry_for)
            return
        for _, group in groupby(chain(first, rows), lambda row: repr(row[: len(schema.key)])):
            siblings = list(group)
            head = siblings[0]
            count = 1 if schema.mode == "lww" else head[-1]
            # A CQL partition that has only static columns gives a row without a clustering key.
            exists = count and all(part is not None for part in head[: len(schema.key)])
            versions = [self.decode(schema, sibling) for sibling in siblings if exists]
            context = head[-2] if has_context else None
            yield StoredRow(schema, versions, context, bool(exists) and len(versions) < count)

    def decode(self, schema: Schema, values: Iterable[Any]) -> Row:
        row = Row()
        for column, value in zip(schema.types, values, strict=False):
            rule, kind = self.rules.get(column), schema.types[column].partition("<")[0]
            if rule is CausalSet:
                value = CausalSet.from_counts(value or {})
            elif value is None:
                value = set() if rule is union else {"set": set(), "map": {}, "list": []}.get(kind)
            row[column] = value
        return row

    def resolve(self, versions: list[Row]) -> Row:
        row = Row(**vars(versions[0]))
        columns = differing(row, versions[1:])
        if unruled := [column for column in columns if column not in self.rules]:
            key = ", ".join(repr(row[column]) for column in self.schema.key)
            message = (
                f"the {len(versions)} versions of the row {key} in {self.schema.name} differ in "
                f"{quoted(unruled)}: give db.table() a rule for each of these columns"
            )
            raise Conflict(message, unruled, versions)
        for column in columns:
            row[column] = merge(self.rules[column], [version[column] for version in versions])
        return row

    def _check(self, column: str, rule: Rule) -> None:
        schema = self.schema
        if column not in schema.types or column in schema.key:
            raise ValueError(f"{schema.name} has no regular column {column!r}")
        if not callable(rule):
            raise TypeError(f"the rule for {column!r} must be a function or CausalSet")
        wanted, found = _COLUMN_TYPES.get(rule), schema.types[column]
        if wanted and not re.fullmatch(rf"(frozen<)?{wanted.replace('T', '.+')}(?(1)>)", found):
            raise ValueError(f"{rule.__name__} needs a {wanted}, but {column!r} is a {found}")
        if schema.mode != "siblings" and not (wanted and schema.has_elements(column)):
            raise ValueError(f"the rule for {column!r} needs a siblings table, not {schema.mode}")


def differing(row: Row, versions: list[Row]) -> list[str]:
    """Returns the columns in which any version differs from the row."""
    return [c for c in vars(row) if not all(same(row[c], version[c]) for version in versions)]
