"""Chooses the statements that write an edit, and when their values expire.

Invariant: an expiring row disappears as a whole.

| the row | without `ttl` | with `ttl` |
| --- | --- | --- |
| is new, or a `put` writes it | the table's default | `ttl` |
| is permanent | never | `ttl`, for the edit only |
| expires | the row's expiry | the later of the two, for the whole row |
"""

import math
from dataclasses import dataclass
from functools import partial
from typing import Any

from ._edit import Assignments, Edit
from ._errors import Unavailable
from ._history import RowHistory
from ._reader import Reader, StoredRow
from ._renewal import ConditionalRenewal, renewing_cells
from ._requests import Request
from ._schema import quoted
from ._values import CausalSet, stored, union
from ._write import Lifetime, Write

# A row that outlives `ttl` by less has probably had the same one, from a node whose clock differs.
CLOCK_SKEW_MS = 60_000


@dataclass
class Options:
    """How a call writes its row."""

    inserts: bool
    assigned: set[str]
    """The columns that are written even if they are unchanged."""
    ttl: int | None
    is_typed: bool
    planned: list[Request] | None = None
    """Receives the statements, if they are for a batch that tests all values of the row."""
    has_earlier_context: bool = False

    def needs_schema(self, seen: StoredRow) -> bool:
        """Whether the write could erase or miss a column that was added since the schema's load."""
        if self.inserts:
            return self.is_typed and seen.schema.mode == "siblings" and bool(seen.versions)
        return self.renewal_ms(seen) is not None

    def renewal_ms(self, seen: StoredRow) -> float | None:
        """Returns the expiry with which the whole row must be written again, if there is one."""
        if self.inserts or self.ttl is None or not seen.versions:
            return None
        expiry_ms = max(seen.expiries_ms)
        deadline_ms = self.deadline_ms(seen)
        # Another client has just renewed the row, and its next renewal could undo a plain edit.
        if seen.schema.mode == "merge" and expiry_ms < deadline_ms + CLOCK_SKEW_MS:
            return max(expiry_ms, deadline_ms)
        return deadline_ms if deadline_ms > expiry_ms else None

    def deadline_ms(self, seen: StoredRow) -> float:
        return seen.now_ms + 1000 * self.ttl if self.ttl else math.inf


def store(
    reader: Reader,
    key: dict[str, Any],
    seen: StoredRow,
    history: RowHistory | None,
    edit: Edit,
    options: Options,
) -> None:
    schema = seen.schema
    new_write = partial(Write, reader, key, seen, history, planned=options.planned)
    _refuse_if_incomplete(seen, edit, options)
    changes = edit.assignments(options.assigned | _disputed(reader, edit, seen))
    is_edited = bool(options.inserts or options.assigned or edit.columns)
    renewal_ms = options.renewal_ms(seen)
    if renewal_ms is not None:
        until = Lifetime.until(renewal_ms)
        if schema.mode == "siblings" or options.planned is not None:
            return new_write(until).insert(edit, schema.writable)
        if schema.mode == "merge":
            renewal = ConditionalRenewal(reader, key, history, edit, changes, renewal_ms)
            return renewal.run(seen, options.has_earlier_context)
        write = new_write(until)
        cells = renewing_cells(key, seen, changes, until)
        return write.update(edit, changes, not (cells or schema.is_static), beside=cells)
    if options.is_typed and not is_edited:
        return
    lifetime = None if options.ttl is None else Lifetime.of_ttl(options.ttl)
    # A permanent sibling makes the merged row permanent, so that `ttl` is only for the edit.
    is_permanent = math.inf in seen.expiries_ms
    has_own_ttl = options.inserts or not seen.versions or (is_permanent and bool(options.ttl))
    if not has_own_ttl:
        lifetime = Lifetime.until(max(seen.expiries_ms))
        _warn_of_later_expiry(reader, seen, options, is_edited)
    write = new_write(lifetime)
    if schema.mode == "siblings" and seen.versions and has_own_ttl:
        # Merged siblings and unedited elements are not this call's values. They must not expire
        # earlier than they would have.
        kept = _take_unedited(reader, key, edit, changes, options)
        if kept.terms:
            columns = [column for column, *_ in kept.terms]
            longest = reader.longest_ttl(key, columns, options.ttl or 1)
            keeping = new_write(Lifetime.of_ttl(longest))
            if not (changes.terms or options.inserts):
                return keeping.update(edit, kept)
            # An UPDATE must set all columns in which the siblings differ.
            for column in _disputed(reader, edit, seen).difference(columns):
                kept.add(column, " = ?", stored(edit.old[column]))
            write.begin_with(keeping, kept)
    if options.inserts:
        own = [column for column in schema.writable if column in options.assigned]
        return write.insert(edit, own, schema.writable if schema.mode == "siblings" else ())
    if changes.terms:
        # An emptied CausalSet keeps its row in all modes. Without counts, that needs a marker.
        keeps_row = edit.deletes_counts() and not (schema.is_static or has_own_ttl)
        write.update(edit, changes, writes_marker=keeps_row)
    elif not (seen.versions or schema.is_static):
        write.insert(edit, [])


def incomplete(seen: StoredRow, consequence: str) -> Unavailable:
    """Returns the error for a call that cannot go on after a read that may be incomplete."""
    cause = f"too few replicas of {seen.schema.name} have responded, so the row may be old or empty"
    return Unavailable(f"{cause}: {consequence}")


def _refuse_if_incomplete(seen: StoredRow, edit: Edit, options: Options) -> None:
    if not seen.is_sloppy or options.inserts:
        return
    if options.ttl is not None:
        raise incomplete(seen, "ttl could not renew it as a whole")
    if not (options.assigned or edit.only_adds()):
        raise incomplete(seen, "change() can only add to sets and lists, but update() assigns")


def _warn_of_later_expiry(
    reader: Reader, seen: StoredRow, options: Options, is_edited: bool
) -> None:
    extra_ms = max(seen.expiries_ms) - options.deadline_ms(seen) if options.ttl else 0
    if is_edited and extra_ms > CLOCK_SKEW_MS:
        problem = f"a row of {seen.schema.name} outlives ttl, and its edit expires with it"
        reader.client.warn([f"{problem}: only put() shortens a row"])


def _disputed(reader: Reader, edit: Edit, seen: StoredRow) -> set[str]:
    """Returns the columns whose merged value must be written as a whole."""
    schema = seen.schema
    if len(seen.versions) < 2:
        return set()
    differing = set(schema.differing(edit.old, seen.versions))
    if schema.mode == "merge":  # Hidden values stay until they are edited.
        return {c for c in differing & edit.columns if not schema.has_elements(c)}
    # These rules read a frozen null as empty, but the nodes tell the two apart.
    sets = [c for c in schema.writable if reader.rules.get(c) in (union, CausalSet)]
    return differing | {c for c in sets if schema.empty(c) is None and not stored(edit.old[c])}


def _take_unedited(
    reader: Reader, key: dict[str, Any], edit: Edit, changes: Assignments, options: Options
) -> Assignments:
    """Removes and returns the assignments of a siblings table that rewrite stored values.

    Fails if a new element or field would outlive `ttl`.
    """
    schema = edit.schema
    edited = edit.columns - options.assigned
    has_parts = {c for c in edited if schema.empty(c) is not None or schema.has_fields(c)}
    partly_edited = {c for c in has_parts if stored(edit.old[c])}
    kept = changes.take(partly_edited | (set(schema.writable) - edited - options.assigned))
    if options.ttl and (written := {c for c in partly_edited if not edit.only_removes(c)}):
        # The kept assignments all get the longest TTL among them.
        together = {column for column, *_ in kept.terms}
        columns = written | together if written & together else written
        longest = reader.longest_ttl(key, sorted(columns), options.ttl)
        if longest == 0 or 1000 * (longest - options.ttl) > CLOCK_SKEW_MS:
            raise ValueError(
                f"{quoted(sorted(written))} of the siblings table {schema.name} expires as a "
                "whole, so the edit would outlive ttl: use a merge table, omit ttl, or assign the "
                "whole value with update()"
            )
    return kept
