"""Names, and the definition of a table."""

import re
from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field
from typing import Any

from cassandra.cqltypes import UserType

from ._errors import InvalidStatement, NotApplied
from ._requests import Attempts, Client, Request
from ._serialized import same, serialized
from ._values import Row

_IDENTIFIER = r'(\w+|"(?:[^"]|"")+")'


@dataclass(frozen=True)
class Schema:
    """A table's rows, or else its static columns, which have siblings and contexts of their own."""

    name: str
    mode: str
    """The conflict mode, or `view`."""
    has_sloppy_quorum: bool
    is_conditional_only: bool
    is_static: bool
    partition_key: list[str]
    key: list[str]
    types: dict[str, str]
    is_descending: dict[str, bool]
    """The direction of each clustering column."""
    kinds: dict[str, Any] = field(default_factory=dict, compare=False)
    """cassandra-driver's types. Each read refreshes them, because of `ALTER TYPE`."""

    @classmethod
    def load(cls, client: Client, name: tuple[str, str], is_static: bool) -> "Schema":
        def select(what: str, kind: str = "table") -> list[tuple[Any, ...]]:
            cql = f"SELECT {what} WHERE keyspace_name = ? AND {kind}_name = ?"
            return list(client.rows(Request(cql, name, "ONE")))

        table = quoted(name, ".")
        try:
            options = select("conflict, sloppy_quorum, conditional_only FROM system_views.tables")
        except InvalidStatement:  # No table can have the option while a node lacks its column.
            rows = select("conflict, sloppy_quorum FROM system_views.tables")
            options = [(*row, False) for row in rows]
        if not options and select("view_name FROM system_schema.views", "view"):
            options = [("view", False, False)]
        selectors = "position, column_name, kind, type, clustering_order"
        columns = sorted(select(f"{selectors} FROM system_schema.columns"))
        if not options or not columns:
            raise InvalidStatement(f"there is no table {table}")
        if client.definitions.setdefault(table, (options, columns)) != (options, columns):
            client.connection.prepare.cache_clear()
            client.definitions[table] = (options, columns)
        partition_key, clustering, others = (
            {column: cql_type for _, column, kind, cql_type, _ in columns if kind == wanted}
            for wanted in ("partition_key", "clustering", "static" if is_static else "regular")
        )
        if is_static and not others:
            raise ValueError(f"{table} has no static columns")
        key = partition_key if is_static else partition_key | clustering
        mode, is_sloppy, is_conditional_only = options[0]
        orders = {column: order for _, column, _, _, order in columns}
        is_descending = {c: orders[c] == "desc" for c in key if c in clustering}
        flags = is_sloppy, is_conditional_only, is_static
        schema = cls(table, mode, *flags, [*partition_key], [*key], key | others, is_descending)
        schema._load_kinds(client)
        return schema

    def _load_kinds(self, client: Client) -> None:
        attempts = Attempts(client.retry_for)
        while not self.kinds:
            try:
                prepared = client.prepare(f"SELECT * FROM {self.name}")
                self.kinds.update((name, kind) for *_, name, kind in prepared.result_metadata)
            except NotApplied as error:
                attempts.failed(error)

    @property
    def clustering(self) -> list[str]:
        return [*self.is_descending]

    @property
    def writable(self) -> list[str]:
        return [c for c in self.types if c not in self.key and self.types[c] != "counter"]

    @property
    def has_contexts(self) -> bool:
        return self.mode in ("siblings", "merge")

    def bind_key(self, key: Any, is_partition: bool = False) -> dict[str, Any]:
        """Names the parts of a primary or partition key, which is a tuple if it has several."""
        columns = self.partition_key if is_partition else self.key
        parts = (key,) if len(columns) == 1 else key
        is_complete = isinstance(parts, tuple) and len(parts) == len(columns)
        if not is_complete or any(part is None for part in parts):
            name = "partition key" if is_partition else "key"
            raise ValueError(f"the {name} of {self.name} is ({quoted(columns)}), not {key!r}")
        return dict(zip(columns, parts, strict=True))

    def has_elements(self, column: str) -> bool:
        """Whether the nodes merge this column element by element."""
        return self.mode != "siblings" and self.types[column].startswith(("set<", "map<"))

    def has_fields(self, column: str) -> bool:
        """Whether this column is of a user-defined type whose fields can be written separately."""
        return issubclass(self.kinds[column], UserType) and "frozen<" not in self.types[column]

    def empty(self, column: str) -> Any:
        """Returns what a null reads as, which is empty for a collection that is not frozen."""
        return {"set": set(), "map": {}, "list": []}.get(self.types[column].partition("<")[0])

    def differing(self, row: Row, versions: list[Row]) -> list[str]:
        """Returns the columns in which any version differs from the row."""
        return [c for c in row if not all(same(self.kinds.get(c), row[c], v[c]) for v in versions)]

    def row_id(self, key: dict[str, Any]) -> Hashable:
        return self.name, *(serialized(self.kinds[c], key[c], is_key=True) for c in key)


def parse_name(name: str, keyspace: str | None) -> tuple[str, str]:
    """Splits a table's name as CQL does: a part without quotes is converted to lower case."""
    match = re.fullmatch(rf"(?:{_IDENTIFIER}\.)?{_IDENTIFIER}", name, re.ASCII)
    if match and (keyspace := _unquote(match[1]) if match[1] else keyspace):
        return keyspace, _unquote(match[2])
    raise ValueError(f"invalid table name {name!r}: expected keyspace.table")


def quote(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def quoted(names: Iterable[str], separator: str = ", ") -> str:
    return separator.join(map(quote, names))


def where(columns: Iterable[str]) -> str:
    relations = " AND ".join(f"{quote(column)} = ?" for column in columns)
    return relations and f"WHERE {relations}"


def _unquote(name: str) -> str:
    return name[1:-1].replace('""', '"') if name.startswith('"') else name.lower()
