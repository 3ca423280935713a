"""Rows, and the rules that merge the values of siblings. This module does no I/O."""

from collections.abc import Callable, Iterable, Iterator, Mapping, MutableSet
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, TypeVar

T = TypeVar("T")

_COUNT_MAX = 2**31 - 1

Rule = Callable[[list[Any]], Any]
"""Merges a column's non-null values. Their order and duplicates must not affect the result."""


class Row(SimpleNamespace):
    """The columns of a row, as `row.name` or `row["name"]`. `vars(row)` is their dictionary.

    It has the methods `items`, `keys`, `values` and `get`, unless a column has that name. It is no
    `Mapping`, because pydantic would copy all its columns into a model that names only some.
    """

    def __getattr__(self, name: str) -> Any:
        if name in ("items", "keys", "values", "get"):
            return getattr(vars(self), name)
        raise AttributeError(f"the row has no column {name!r}")

    def __iter__(self) -> Iterator[str]:
        return iter(vars(self))

    def __len__(self) -> int:
        return len(vars(self))

    def __getitem__(self, column: str) -> Any:
        return vars(self)[column]

    def __setitem__(self, column: str, value: Any) -> None:
        vars(self)[column] = value


if TYPE_CHECKING:
    from typing_extensions import TypeVar as TypeVarWithDefault

    R = TypeVarWithDefault("R", default=Row)
else:
    R = TypeVar("R")
"""What a table returns for a row."""


class Reading(tuple[R | None, str]):
    """The pair that `read` returns: the row or `None`, and its context."""

    sloppy: bool = False
    """Whether the read could not meet its level, so that the row may be old or missing."""


class CausalSet(MutableSet[T]):
    """A set in a `map<T, int>` column, whose removals survive concurrent writes.

    `counts` has how often each element was added or removed, and an odd count means present. A
    merge takes the greater count. The Rust driver's `CausalSet` has the same format.
    """

    def __init__(self, elements: Iterable[T] = ()) -> None:
        self.counts = dict.fromkeys(elements, 1)

    @classmethod
    def from_counts(cls, *maps: Mapping[T, int]) -> "CausalSet[T]":
        """Returns the merge of stored maps."""
        merged = cls()
        for counts in maps:
            for element, count in counts.items():
                merged.counts[element] = max(count, merged.counts.get(element, 0))
        return merged

    def add(self, value: T) -> None:
        # Adding a present element counts too, so that it outlives a concurrent removal.
        count = self.counts.get(value, 0)
        self.counts[value] = min(count + 1 + count % 2, _COUNT_MAX)

    def discard(self, value: T) -> None:
        if value in self:
            self.counts[value] += 1

    def update(self, elements: Iterable[T]) -> None:
        """Adds several elements."""
        for element in elements:
            self.add(element)

    def clear(self) -> None:
        for element in self:
            self.discard(element)

    def __contains__(self, value: Any) -> bool:
        return self.counts.get(value, 0) % 2 == 1

    def __iter__(self) -> Iterator[T]:
        return (element for element, count in self.counts.items() if count % 2)

    def __len__(self) -> int:
        return sum(count % 2 for count in self.counts.values())

    def __repr__(self) -> str:
        return f"CausalSet({list(self)})"


def union(values: list[set[T]]) -> set[T]:
    """Keeps the elements of all sets. A concurrent write can bring a removed element back."""
    return set[T]().union(*values)


def newest(values: list[T]) -> T:
    """Keeps the value of the latest version, even if it is null. The others are lost."""
    return values[0]


def merge(rule: Rule, values: list[Any]) -> Any:
    """Applies a rule to the differing values of a column, which are ordered newest first."""
    if rule is CausalSet:
        return CausalSet.from_counts(*(value.counts for value in values))
    return rule([value for value in values if value is not None or rule is newest])


def stored(value: Any) -> Any:
    """Returns a value as its column stores it."""
    return value.counts if isinstance(value, CausalSet) else value


class _FrozenMap(dict[Any, Any]):
    def __hash__(self) -> int:  # type: ignore[override]
        return hash(frozenset(self.items()))
