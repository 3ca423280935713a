//! The mutations that a client's write applies on a replica.
//!
//! The planner builds them and replicas execute them.

use bytes::Bytes;
use repair::cells::{self, Kind, kind_of};
use repair::version::{self, CellWrite, ColumnChange, Write};

use super::keys::RowKey;

/// A mutation of one row, or of a range of rows in one CQL partition.
#[expect(clippy::large_enum_variant, reason = "few exist at a time, each for one statement")]
#[derive(Debug, Clone)]
pub enum ReplicaMutation {
    /// A write to a row of a siblings table or a merge table. It must be stamped with a dot.
    Versioned {
        /// The row key.
        key: RowKey,
        /// The write to apply.
        write: Write,
    },
    /// Cells and tombstones of a last-write-wins table, merged without a read.
    Cells {
        /// The key of the row, or the partition's prefix for range tombstones.
        key: Bytes,
        /// An encoded [`cells::Row`] or [`cells::Ranges`].
        operand: Bytes,
    },
}

impl ReplicaMutation {
    /// Returns the storage key.
    #[inline]
    pub fn key(&self) -> &Bytes {
        match self {
            Self::Versioned { key, .. } => key.as_bytes(),
            Self::Cells { key, .. } => key,
        }
    }

    /// Returns `false` if the operand of a blind write cannot be decoded. Such an operand must not
    /// be stored.
    pub fn is_readable(&self) -> bool {
        match self {
            Self::Versioned { .. } => true,
            Self::Cells { operand, .. } => {
                cells::Row::decode(operand).is_ok() || cells::Ranges::decode(operand).is_ok()
            }
        }
    }

    /// Returns the write to a merge table, if this is one.
    #[inline]
    pub fn cell_write(&self) -> Option<&CellWrite> {
        match self {
            Self::Versioned { write, .. } => write.change.as_cells(),
            Self::Cells { .. } => None,
        }
    }

    /// Returns whether the mutation only deletes data.
    pub fn is_removal(&self) -> bool {
        match self {
            Self::Versioned { write, .. } => match &write.change {
                version::Change::Cells(cells) => cells.is_removal(),
                change => *change == version::Change::Remove,
            },
            Self::Cells { operand, .. } => removes_only(operand),
        }
    }

    /// Returns the approximate number of bytes that the mutation adds to its row.
    pub fn size(&self) -> usize {
        match self {
            Self::Versioned { key, write } => key.as_bytes().len() + change_size(&write.change),
            Self::Cells { key, operand } => key.len() + operand.len(),
        }
    }
}

/// Returns whether an encoded last-write-wins operand only deletes data.
pub fn removes_only(operand: &Bytes) -> bool {
    match kind_of(operand) {
        Some(Kind::Ranges) => true,
        _ => cells::Row::decode(operand).is_ok_and(|row| row.is_removal()),
    }
}

fn change_size(change: &version::Change) -> usize {
    match change {
        version::Change::Insert { columns, .. } => columns.as_bytes().len(),
        version::Change::Update(changes) | version::Change::Upsert { changes, .. } => {
            changes.values().map(column_size).sum()
        }
        version::Change::Remove => 0,
        version::Change::Cells(cells) => {
            let found = cells.found.iter().flat_map(version::Siblings::versions);
            cells.bytes() + found.map(|version| version.columns.as_bytes().len()).sum::<usize>()
        }
    }
}

fn column_size(change: &ColumnChange) -> usize {
    match change {
        ColumnChange::Set { value: bytes, .. }
        | ColumnChange::SetAdd { elements: bytes, .. }
        | ColumnChange::SetRemove { elements: bytes, .. }
        | ColumnChange::ListAdd { elements: bytes, .. }
        | ColumnChange::ListRemove { elements: bytes, .. } => bytes.len(),
        ColumnChange::ListPut { places, .. } => {
            places.values().flatten().map(|element| element.len() + 4).sum()
        }
        ColumnChange::FieldsPut { fields, .. } => {
            fields.values().flatten().map(|field| field.len() + 4).sum()
        }
        ColumnChange::MapPut { removed, entries, .. } => removed.len() + entries.len(),
        ColumnChange::Clear => 0,
    }
}
