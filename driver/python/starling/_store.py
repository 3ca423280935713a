"""Chooses the statements that write an edit."""

from dataclasses import dataclass
from typing import Any

from ._edit import Assignments, Edit
from ._history import RowHistory
from ._reader import Reader, StoredRow
from ._schema import quoted
from ._values import CausalSet, stored, union
from ._write import Write


@dataclass
class Options:
    """How a call writes its row."""

    inserts: bool
    assigned: set[str]
    """The columns that are written even if they are unchanged."""
    ttl: int | None
    edits_only: bool
    is_sloppy: bool
    is_typed: bool

    def needs_schema(self, seen: StoredRow) -> bool:
        """Whether the write could erase or miss a column that was added since the schema's load."""
        if self.is_typed:
            return self.inserts and seen.schema.mode == "siblings" and bool(seen.versions)
        return self.ttl is not None


def store(
    reader: Reader,
    key: dict[str, Any],
    seen: StoredRow,
    history: RowHistory | None,
    edit: Edit,
    options: Options,
) -> None:
    schema = seen.schema
    ttl = options.ttl
    assigned = options.assigned
    if options.is_typed and not (options.inserts or assigned or edit.columns):
        return
    write = Write(reader, key, seen, history, ttl)
    columns = set(schema.writable)
    is_version = schema.mode == "siblings" and not options.edits_only
    renews = ttl is not None and not (assigned or options.is_typed)
    if renews and options.is_sloppy and schema.mode == "merge":
        raise ValueError("with sloppy, ttl could write old values: use default_time_to_live")
    # In a last-write-wins table, assigning a collection would drop concurrent additions.
    merged = set(filter(schema.has_elements, columns))
    if renews and schema.mode == "lww" and merged:
        changes = edit.assignments(columns - merged, renews=True)
        if changes.terms:
            return write.update(edit, changes, renews_marker=not schema.is_static)
    if renews or (is_version and not seen.versions):
        return write.insert(edit, schema.writable)
    changes = edit.assignments(columns if is_version else assigned | _disputed(reader, edit, seen))
    if schema.mode == "siblings" and (options.inserts or ttl):
        # Merged siblings and unedited elements are not this call's values. They must not expire
        # earlier than they would have.
        kept = _take_unedited(reader, edit, changes, options)
        if kept.terms:
            longest = reader.longest_ttl(key, (column for column, *_ in kept.terms), ttl or 1)
            keeping = Write(reader, key, seen, history, longest)
            if not (changes.terms or options.inserts):
                return keeping.update(edit, kept)
            write.begin_with(keeping, kept)
    if options.inserts:
        own = [column for column in schema.writable if column in assigned]
        return write.insert(edit, own, schema.writable if schema.mode == "siblings" else ())
    if changes.terms:
        # An emptied CausalSet keeps its row in all modes. Without counts, that needs a marker.
        keeps_row = edit.deletes_counts() and ttl is None and not schema.is_static
        write.update(edit, changes, renews_marker=keeps_row)
    elif not (seen.versions or schema.is_static or (options.is_sloppy and not seen.context)):
        write.insert(edit, [])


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
    reader: Reader, edit: Edit, changes: Assignments, options: Options
) -> Assignments:
    """Removes and returns the assignments of a siblings table that rewrite stored values."""
    schema = edit.schema
    edited = edit.columns - options.assigned
    has_parts = {c for c in edited if schema.empty(c) is not None or schema.has_fields(c)}
    partly_edited = {c for c in has_parts if stored(edit.old[c])}
    if partly_edited:
        columns = f"{quoted(sorted(partly_edited))} of the siblings table {schema.name}"
        advice = "a merge table has a TTL per element"
        reader.client.warn([f"{columns} expires as a whole, and keeps a later expiry: {advice}"])
    return changes.take(partly_edited | (set(schema.writable) - edited - options.assigned))
