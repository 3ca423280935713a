"""Reads the rows of a table with all their siblings, and merges these by the table's rules."""

import json
import math
import re
import time
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import copy
from dataclasses import dataclass
from enum import Enum, auto
from itertools import chain, groupby, islice, zip_longest
from typing import Any, NamedTuple

from ._bulk import read_all
from ._errors import Conflict, InvalidRow, NotApplied
from ._model import ClassModel, Model
from ._requests import (
    PAGE_ROWS,
    Client,
    Request,
    is_invalid,
    is_level_impossible,
    is_unavailable,
    log,
)
from ._schema import Schema, parse_name, quote, quoted, where
from ._serialized import fields, serialized
from ._values import CausalSet, Row, Rule, newest, union

SCHEMA_AGE_MAX_S = 10
IN_KEYS_MAX = 100

_STAND_INS = re.compile(r"\d+ replicas?, \d+ stand-in")
# How to select the extras that are not a plain call of a function.
_SELECTORS = {
    "expiry": "to_unix_timestamp(expiry())",
    "now": "to_unix_timestamp(now())",
    "writetime": "to_json(writetime({}))",  # cassandra-driver cannot decode a list with nulls.
}
_COLUMN_TYPES: dict[Rule, str] = {CausalSet: "map<T, int>", union: "set<T>"}


class Purpose(Enum):
    """A write needs the row's expiry and latest write time, and a renewal that of each cell."""

    READ = auto()
    WRITE = auto()
    RENEWAL = auto()


class StoredRow(NamedTuple):
    """The versions that a read returned, newest first. A filter may have left some out."""

    schema: Schema
    versions: list[Row]
    context: bytes | None = None
    is_partial: bool = False
    latest_write_time: int = 0
    """The latest timestamp of any value, in a last-write-wins table."""
    write_times: Mapping[str, Any] = {}
    """The timestamp of each such value, or a list of those of its parts."""
    expiries_ms: Sequence[float] = ()
    """When each sibling expires, which is `math.inf` for a permanent one."""
    now_ms: int = 0
    """The coordinator's time. The client's own clock may be wrong."""
    siblings: Sequence[Sequence[Any]] = ()
    """The values of each sibling, newest first, before any rule has seen them."""
    coordinator: Any = None
    """The node that has responded, and so is the least likely to stall the next request."""
    is_sloppy: bool = False
    """Whether it may be incomplete, because it needed a lower level or stand-ins."""
    is_live: bool = False
    """Whether `IF EXISTS` holds. It does not for a row that has only hidden values."""


@dataclass
class _LoadedSchema:
    schema: Schema
    at: float


class Reader:
    """A table's schema, rules and model."""

    def __init__(
        self, client: Client, name: str, cls: Any, rules: dict[str, Rule], is_static: bool = False
    ) -> None:
        self.client = client
        self.skips_invalid = False
        self._name = parse_name(name, client.connection.keyspace)
        self._loaded = _LoadedSchema(Schema.load(client, self._name, is_static), time.monotonic())
        self.model = Model() if cls is None else ClassModel(self.schema, cls, rules)
        self.rules = self.model.by_column(rules)
        for column, rule in self.rules.items():
            self._check(column, rule)

    @property
    def schema(self) -> Schema:
        return self._loaded.schema

    def at(self, consistency: str | None) -> "Reader":
        """Returns a reader with another level, which shares the schema."""
        reader = copy(self)
        reader.client = self.client.at(consistency)
        return reader

    def reload(self, coordinator: Any = None) -> Schema:
        self._loaded.at = time.monotonic()
        schema = Schema.load(self.client.through(coordinator), self._name, self.schema.is_static)
        if schema != self.schema:
            self._loaded.schema = schema
        return self.schema

    def read(self, key: dict[str, Any], retry_for: float = 0, **options: Any) -> StoredRow:
        return next(self.select(key, retry_for, **options))

    def read_many(self, keys: Sequence[dict[str, Any]], retry_for: float = 0) -> list[list[Row]]:
        """Returns each row's versions. Keys that differ only in the last column share a request."""
        schema = self.schema
        *first, last = schema.key
        groups: dict[Hashable, list[dict[str, Any]]] = {}
        for key in keys:
            groups.setdefault(schema.row_id({c: key[c] for c in first}), []).append(key)

        def read(chunk: list[dict[str, Any]]) -> list[list[Row]]:
            if len(chunk) == 1:  # A read by key costs the node less than IN.
                versions = self.read(chunk[0], retry_for).versions
                return [versions] if versions else []
            equal = {column: chunk[0][column] for column in first}
            clauses = f"{' AND' if first else 'WHERE'} {quote(last)} IN ?"
            values = [[key[last] for key in chunk]]
            rows = self.select(equal, retry_for, clauses=clauses, values=values)
            return [row.versions for row in rows if row.versions]

        chunks = (
            group[at : at + IN_KEYS_MAX]
            for group in groups.values()
            for at in range(0, len(group), IN_KEYS_MAX)
        )
        found = {
            schema.row_id({column: versions[0][column] for column in schema.key}): versions
            for versions in chain.from_iterable(read_all(chunks, read))
        }
        return [found.get(schema.row_id(key), []) for key in keys]

    def read_sloppily(self, key: dict[str, Any], **options: Any) -> StoredRow:
        """Reads at the client's level, or else any replica, or else nothing and no context."""
        if danger := self.sloppy_danger():
            raise ValueError(f"sloppy could undo writes to {self.schema.name}: {danger}")
        for level in dict.fromkeys([self.client.consistency, "ONE"]):
            try:
                seen = self.at(level).read(key, waits_for_nodes=False, **options)
                return seen if level == self.client.consistency else seen._replace(is_sloppy=True)
            except NotApplied as error:
                if not (is_unavailable(error) or is_level_impossible(error.__cause__)):
                    raise
                self.client.warn([f"a sloppy read of {self.schema.name} may be old or empty"])
        return StoredRow(self.schema, [], is_sloppy=True)

    def sloppy_danger(self) -> str | None:
        """Says why the edit of an empty row would replace values that it has not read."""
        if not self.schema.has_contexts:
            return "it needs a merge table or a siblings table"
        unsafe = [c for c in self.schema.writable if self.rules.get(c) in (None, newest, CausalSet)]
        if unsafe and self.schema.mode == "siblings":
            return f"use a merge table, or rules such as union or max for {quoted(unsafe)}"
        return None

    def select(
        self,
        equal: dict[str, Any],
        retry_for: float = 0,
        since: bytes | None = None,
        waits_for_nodes: bool = True,
        clauses: str = "",
        values: Sequence[Any] = (),
        page_rows: int = PAGE_ROWS,
        purpose: Purpose = Purpose.READ,
    ) -> Iterator[StoredRow]:
        """Reads the matching rows. If there is none, it yields one without versions.

        `clauses` continue the statement after its equalities, and `values` are theirs.
        """
        schema = self.schema
        extras = self._extras(schema, is_by_key=equal.keys() == set(schema.key))
        if purpose != Purpose.READ:
            write_time = "writetime" if purpose == Purpose.RENEWAL else "max_writetime"
            extras += [(write_time, c) for c in schema.writable if schema.mode == "lww"]
            extras += [("now", ""), ("expiry", "")]
        calls = (
            _SELECTORS.get(function, function + "({})").format(column and quote(column))
            for function, column in extras
        )
        selectors = "DISTINCT " * schema.is_static + ", ".join([quoted(schema.types), *calls])
        cql = f"SELECT {selectors} FROM {schema.name} {where(equal)}{clauses}"
        bound = [*equal.values(), *values]
        request = Request(cql, bound, page_rows=page_rows, waits_for_nodes=waits_for_nodes)
        if since:
            request.cql += " USING CONTEXT ?"
            request.values = [*request.values, since]
        rows = self.client.rows(request, retry_for)
        try:
            first = list(islice(rows, 1))
        except NotApplied as error:
            if not is_invalid(error) or self.reload() == schema:
                raise
        if time.monotonic() - self._loaded.at > SCHEMA_AGE_MAX_S:
            self.reload(request.coordinator)
        if self.schema != schema:
            yield from self.select(
                equal, retry_for, since, waits_for_nodes, clauses, values, page_rows, purpose
            )
            return
        schema.kinds.update(zip(schema.types, request.kinds, strict=False))

        def row_id(row: tuple[Any, ...]) -> object:
            return schema.row_id(dict(zip(schema.key, row, strict=False)))

        is_sloppy = any(map(_STAND_INS.match, request.warnings))
        for _, group in groupby(chain(first, rows), row_id):
            siblings = list(group)
            results = dict(zip(extras, siblings[0][len(schema.types) :], strict=True))
            found = self._stored_row(schema, siblings, results)
            yield found._replace(coordinator=request.coordinator, is_sloppy=is_sloppy)
        if not first:
            yield StoredRow(schema, [], coordinator=request.coordinator, is_sloppy=is_sloppy)

    def find(self, equal: dict[str, Any]) -> Iterator[list[Row]]:
        """Yields the versions of the rows that have these values after their merge."""
        for found in self.select(equal):
            versions = found.versions
            if found.is_partial:
                versions = self.read({c: versions[0][c] for c in found.schema.key}).versions
            # A filter on a regular column has matched one version, and the rule may take another.
            filtered = [c for c in equal if c in found.schema.types and c not in found.schema.key]
            if versions and filtered:
                matched = Row(**{column: found.versions[0][column] for column in filtered})
                with suppress(InvalidRow):  # `readable` raises it.
                    versions = [self.resolve(versions)]
                if found.schema.differing(matched, versions[:1]):
                    continue
            if versions:
                yield versions

    def versions_or_empty(self, seen: StoredRow, key: dict[str, Any]) -> list[Row]:
        return seen.versions or [self.decode(seen.schema, map(key.get, seen.schema.types))]

    def decode(self, schema: Schema, values: Iterable[Any]) -> Row:
        row = Row()
        for column, value in zip(schema.types, values, strict=False):
            rule = self.rules.get(column)
            if rule is CausalSet:
                value = CausalSet.from_counts(value or {})
            elif value is None:
                value = set() if rule is union else schema.empty(column)
            row[column] = value
        return row

    def merged(self, versions: list[Row]) -> Any:
        """Returns what the application gets for a row."""
        return self.model.decode(self.resolve(versions))

    def readable(self, rows: Iterable[list[Row]]) -> Iterator[Any]:
        """Merges the versions of each row. With `skips_invalid`, it logs those that do not fit."""
        for versions in rows:
            try:
                item = self.merged(versions)
            except InvalidRow as error:
                if not self.skips_invalid:
                    error.args = (f"{error}; using(skip_invalid=True) leaves out such rows",)
                    raise
                log.warning("skipping a row: %s", error)
            else:
                yield item

    def conflict(self, versions: list[Row], columns: list[str], problem: str) -> Conflict:
        """Returns the error for a row, with those of its versions that fit the model."""
        items = []
        for version in versions:
            with suppress(InvalidRow):
                items.append(self.model.decode(version))
        key = ", ".join(repr(versions[0][column]) for column in self.schema.key)
        return Conflict(f"the row {key} in {self.schema.name} {problem}", columns, items)

    def resolve(self, versions: list[Row], replaced: Collection[str] = ()) -> Row:
        """Merges versions. The `replaced` columns need no rule, but a `CausalSet` its counts."""
        row = Row(**vars(versions[0]))
        if len(versions) == 1:
            return row
        columns = self.schema.differing(row, versions[1:])
        columns = [c for c in columns if c not in replaced or self.rules.get(c) is CausalSet]
        if unruled := [column for column in columns if column not in self.rules]:
            problem = (
                f"has {len(versions)} versions that differ in {quoted(unruled)}: "
                "give db.table() a rule for each of these columns"
            )
            raise self.conflict(versions, unruled, problem)
        for column in columns:
            values = [version[column] for version in versions]
            if self.schema.mode == "merge":
                kind = self.schema.kinds.get(column)
                values = [*{serialized(kind, value): value for value in values}.values()]
            row[column] = self.model.merge(self.rules[column], column, versions, values)
        return row

    def reads_hidden(self, column: str) -> bool:
        """Whether a rule merges this column of a merge table otherwise than the nodes do."""
        rule = self.rules.get(column, newest)
        is_native = rule is newest or (rule in _COLUMN_TYPES and self.schema.has_elements(column))
        return not is_native

    def longest_ttl(self, key: dict[str, Any], columns: Iterable[str], least: int) -> int:
        """Returns the longest TTL of these columns in any sibling, which is 0 for no expiry."""
        pairs = ", ".join(f"{quote(column)}, ttl({quote(column)})" for column in columns)
        selectors = "DISTINCT " * self.schema.is_static + pairs
        cql = f"SELECT {selectors} FROM {self.schema.name} {where(key)}"
        rows = self.client.rows(Request(cql, [*key.values()]))
        cells = (cell for row in rows for cell in zip(row[::2], row[1::2], strict=True))
        ttls = [ttl for value, ttl in cells if value is not None]
        return 0 if None in ttls else max([least, *ttls])

    def _extras(self, schema: Schema, is_by_key: bool) -> list[tuple[str, str]]:
        """Returns the functions to select beside the columns, each with its argument."""
        if not schema.has_contexts:
            return []
        extras = [("context", "")] * is_by_key + [("sibling_count", "")]
        hiding = schema.writable if schema.mode == "merge" else ()
        return extras + [("conflicts", column) for column in hiding if self.reads_hidden(column)]

    def _stored_row(
        self, schema: Schema, siblings: list[tuple[Any, ...]], extras: dict[tuple[str, str], Any]
    ) -> StoredRow:
        hidden, latest_times, texts = (
            {column: it for (function, column), it in extras.items() if it and function == wanted}
            for wanted in ("conflicts", "max_writetime", "writetime")
        )
        context = extras.get(("context", ""))
        count = extras.get(("sibling_count", ""), 1)
        versions = [self.decode(schema, sibling) for sibling in siblings]
        shown = versions[0]
        # A row whose only value is hidden by a null counts 0. A CQL partition that has only static
        # columns gives a row without a clustering key, and one that has none gives nulls for them.
        has_key = all(shown[column] is not None for column in schema.key)
        cells = (cell for row in siblings for cell in row[len(schema.key) : len(schema.types)])
        exists = any(cell is not None for cell in cells) if schema.is_static else count
        if not (has_key and (exists or hidden)):
            return StoredRow(schema, [], context)
        for values in zip_longest(*hidden.values()):
            version = Row(**vars(shown))
            for column, value in zip(hidden, values, strict=True):
                if value is not None:
                    version[column] = _overlaid(schema, column, shown[column], value)
            versions.append(version)
        found = StoredRow(schema, versions, context, len(versions) < count, is_live=bool(exists))
        if ("now", "") not in extras:
            return found
        times = {column: json.loads(text) for column, text in texts.items() if text != "null"}
        for column, it in times.items():
            latest_times[column] = max(filter(None, it), default=0) if type(it) is list else it
        return found._replace(
            latest_write_time=max(latest_times.values(), default=0),
            write_times=times,
            expiries_ms=[sibling[-1] or math.inf for sibling in siblings],
            now_ms=extras["now", ""],
            siblings=siblings,
        )

    def _check(self, column: str, rule: Rule) -> None:
        schema = self.schema
        if column not in schema.types or column in schema.key:
            raise ValueError(f"{schema.name} has no regular column {column!r}")
        if not callable(rule):
            raise TypeError(f"the rule for {column!r} must be a function or CausalSet")
        wanted, found = _COLUMN_TYPES.get(rule), schema.types[column]
        if wanted and not re.fullmatch(rf"(frozen<)?{wanted.replace('T', '.+')}(?(1)>)", found):
            raise ValueError(f"{rule.__name__} needs a {wanted}, but {column!r} is a {found}")
        if schema.mode in ("siblings", "view") or (wanted and schema.has_elements(column)):
            return
        if schema.mode == "lww" or rule is CausalSet or found.startswith(("set<", "counter")):
            raise ValueError(f"the rule for {column!r} needs a siblings table, not {schema.mode}")


def _overlaid(schema: Schema, column: str, shown: Any, hidden: Any) -> Any:
    """Completes a result of `conflicts()`, which has only the hidden entries or fields."""
    if schema.has_elements(column):
        return shown | hidden
    if not schema.has_fields(column):
        return hidden
    kind = schema.kinds[column]
    pairs = zip(fields(kind, shown), fields(kind, hidden), strict=True)
    values = [below if above is None else above for below, above in pairs]
    if isinstance(hidden, tuple):
        return getattr(hidden, "_make", tuple)(values)
    return type(hidden)(**dict(zip(kind.fieldnames, values, strict=True)))
