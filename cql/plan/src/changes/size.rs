//! Estimates the size of a change to a row of a siblings table or a merge table.

use repair::version::{Change, ColumnChange};

use crate::budget::{ITEM_BYTES, type_bytes};
use crate::cell_edits::CELL_BYTES;

/// Returns the size of the values, which counts towards the batch size limit.
pub(super) fn change_bytes(change: &Change) -> usize {
    let of_column = |change: &ColumnChange| match change {
        ColumnChange::Set { value, .. } => value.len(),
        ColumnChange::Clear => 0,
        ColumnChange::SetAdd { elements, .. }
        | ColumnChange::SetRemove { elements, .. }
        | ColumnChange::ListAdd { elements, .. }
        | ColumnChange::ListRemove { elements, .. } => elements.len(),
        ColumnChange::ListPut { places, .. } => {
            places.values().flatten().map(|value| 4 + value.len()).sum()
        }
        ColumnChange::FieldsPut { fields, .. } => {
            fields.values().flatten().map(|value| 4 + value.len()).sum()
        }
        ColumnChange::MapPut { removed, entries, .. } => removed.len() + entries.len(),
    };
    match change {
        Change::Insert { columns, .. } => columns.as_bytes().len(),
        Change::Update(changes) | Change::Upsert { changes, .. } => {
            changes.values().map(of_column).sum()
        }
        Change::Remove => 0,
        Change::Cells(cells) => cells.bytes(),
    }
}

/// Estimates the memory of the values and of the structures that hold them.
pub(super) fn change_memory(change: &Change) -> usize {
    let of_column = |change: &ColumnChange| {
        let nested = match change {
            ColumnChange::Set { .. } | ColumnChange::Clear => 0,
            ColumnChange::SetAdd { of, .. }
            | ColumnChange::SetRemove { of, .. }
            | ColumnChange::ListAdd { of, .. }
            | ColumnChange::ListRemove { of, .. } => type_bytes(of),
            ColumnChange::ListPut { places, of, .. } => type_bytes(of) + places.len() * ITEM_BYTES,
            ColumnChange::FieldsPut { of, .. } => 2 * type_bytes(of),
            ColumnChange::MapPut { of: (key, value), .. } => type_bytes(key) + type_bytes(value),
        };
        size_of::<ColumnChange>() + nested
    };
    let of_columns = change.changes_to_base().map_or(0, |it| it.values().map(of_column).sum());
    let of_cells = change.as_cells().map_or(0, |cells| cells.edits.len() * CELL_BYTES);
    change_bytes(change) + of_columns + of_cells
}
