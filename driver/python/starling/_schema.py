"""Names, and the definition of a table."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from ._errors import NotApplied
from ._requests import Client, Request

_IDENTIFIER = r'(\w+|"(?:[^"]|"")+")'


@dataclass(frozen=True)
class Schema:
    """A table without its static columns, which have siblings and contexts of their own."""

    name: str
    mode: str
    partition_key: list[str]
    key: list[str]
    types: dict[str, str]

    @classmethod
    def load(cls, client: Client, name: tuple[str, str]) -> "Schema":
        def select(what: str) -> list[tuple[Any, ...]]:
            cql = f"SELECT {what} WHERE keyspace_name = ? AND table_name = ?"
            return list(client.rows(Request(cql, name, "ONE")))

        modes = select("conflict FROM system_views.tables")
        columns = sorted(select("position, column_name, kind, type FROM system_schema.columns"))
        if not modes or not columns:
            raise NotApplied(f"there is no table {quoted(name, '.')}")
        partition_key, clustering, regular = (
            {column: cql_type for _, column, kind, cql_type in columns if kind == wanted}
            for wanted in ("partition_key", "clustering", "regular")
        )
        key = partition_key | clustering
        schema = cls(quoted(name, "."), modes[0][0], [*partition_key], [*key], key | regular)
        if client.definitions.setdefault(schema.name, schema) != schema:
            client.prepare.cache_clear()
            client.definitions[schema.name] = schema
        return schema

    def bind_key(self, key: Any) -> dict[str, Any]:
        """Names the parts of a primary key, which is a tuple if it has several columns."""
        parts = (key,) if len(self.key) == 1 else key
        is_complete = isinstance(parts, tuple) and len(parts) == len(self.key)
        if not is_complete or any(part is None for part in parts):
            raise ValueError(f"the key of {self.name} is ({quoted(self.key)}), not {key!r}")
        return dict(zip(self.key, parts, strict=True))

    def has_elements(self, column: str) -> bool:
        """Whether the nodes merge this column element by element."""
        return self.mode != "siblings" and self.types[column].startswith(("set<", "map<"))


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
