//! A client's write to one row of a siblings table or a merge table, as the replica receives it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use types::CqlType;

use super::{CellWrite, Columns, Dot, Expiry, Guard, VersionColumn, VersionVector};

/// A write to one row, with everything that the replica needs to execute it.
#[derive(Debug, Clone, PartialEq)]
pub struct Write {
    /// The client's causal context. It is empty for a blind write, which is concurrent with all
    /// other writes and supersedes none.
    pub context: VersionVector,
    /// The siblings that `context` covers, but that the client's read did not return. They stay.
    pub spared: Vec<Dot>,
    /// The change to apply.
    pub change: Change,
    /// The wall-clock time for expiry checks, in microseconds since the Unix epoch.
    pub now: i64,
    /// The time of the write by the hybrid logical clock, in microseconds since the Unix epoch.
    pub write_time: i64,
    /// The limits on the resulting siblings.
    pub limits: SiblingLimits,
    /// Whether an UPDATE is refused instead of adding a sibling.
    pub guard: Guard,
    /// Whether stand-ins do not count for the write, nor for the read before it. That holds for a
    /// removal without a context, which has no effect on what that read misses.
    pub is_strict: bool,
}

impl Write {
    /// Returns a write without a context and with the default limits. Its `now` is 0.
    pub fn blind(change: Change, write_time: i64) -> Self {
        Self {
            context: VersionVector::default(),
            spared: Vec::new(),
            change,
            now: 0,
            write_time,
            limits: SiblingLimits::default(),
            guard: Guard::Off,
            is_strict: false,
        }
    }

    /// Whether this is an UPDATE of a siblings table without a context. It copies the other columns
    /// from the newest version, so the stamping node must know whether that was deleted.
    pub fn builds_on_newest(&self) -> bool {
        self.context.is_empty() && matches!(self.change, Change::Update(_))
    }

    /// Whether the client has read the version with this dot, or one that superseded it.
    pub(super) fn has_seen(&self, dot: Dot) -> bool {
        self.context.covers(dot) && !self.spared.contains(&dot)
    }
}

/// What a client has read of a row.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CausalContext {
    /// The row's version vector.
    pub vector: VersionVector,
    /// The live siblings that the read did not return. `vector` covers them.
    pub spared: Vec<Dot>,
}

/// What a write does to the versions that its context covers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// Replaces them with a version that has these columns.
    Insert {
        /// The columns that are not null.
        columns: Columns,
        /// The expiry of the row marker, which keeps the row live without any columns.
        marker: Expiry,
    },
    /// Replaces them with a version that has their columns with these changes applied.
    Update(BTreeMap<u32, ColumnChange>),
    /// Removes them. The write adds a dot but no version.
    ///
    /// A removal with an empty context does nothing, so a DELETE without a context reads first.
    Remove,
    /// Like [`Self::Update`], but also sets the row marker. This is an INSERT with unset values,
    /// whose columns keep the values of the replaced versions.
    Upsert {
        /// The new state of every column that is not kept: a value or null.
        changes: BTreeMap<u32, ColumnChange>,
        /// The expiry of the row marker.
        marker: Expiry,
    },
    /// Replaces single cells. Every write to a merge table is of this kind. The coordinator keeps
    /// the write for another attempt, and shares it with the stamp.
    Cells(Arc<CellWrite>),
}

/// What UPDATE does to one column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ColumnChange {
    /// Sets the column to a value.
    Set {
        /// The serialized value, in the canonical form of its type.
        value: Bytes,
        /// When the column becomes null.
        expiry: Expiry,
    },
    /// Sets the column to null.
    Clear,
    /// Adds elements to a set.
    SetAdd {
        /// The elements, as a serialized set.
        elements: Bytes,
        /// The type of an element.
        of: CqlType,
        /// The expiry of the new elements. A set expires as a whole, at the later of this time and
        /// its current expiry, so no element expires early.
        expiry: Expiry,
    },
    /// Removes elements from a set. The set's expiry is unchanged.
    SetRemove {
        /// The elements, as a serialized set.
        elements: Bytes,
        /// The type of an element.
        of: CqlType,
    },
    /// Adds elements to a list.
    ListAdd {
        /// The elements, as a serialized list.
        elements: Bytes,
        /// Whether to prepend or append.
        end: ListEnd,
        /// The type of an element.
        of: CqlType,
        /// The expiry of the new elements. The list expires as a whole (see [`Self::SetAdd`]).
        expiry: Expiry,
    },
    /// Removes all occurrences of the given elements from a list. The list's expiry is unchanged.
    ListRemove {
        /// The elements, as a serialized list.
        elements: Bytes,
        /// The type of an element.
        of: CqlType,
    },
    /// Sets or removes list elements by index.
    ListPut {
        /// The new elements by zero-based index in the original list. `None` removes the element.
        places: BTreeMap<i32, Option<Bytes>>,
        /// The type of an element.
        of: CqlType,
        /// The expiry of the new elements. The list expires as a whole (see [`Self::SetAdd`]).
        expiry: Expiry,
    },
    /// Removes entries from a map, then inserts entries.
    MapPut {
        /// The keys to remove, as a serialized set. It may be empty.
        removed: Bytes,
        /// The entries to insert, as a serialized map. It may be empty.
        entries: Bytes,
        /// The types of a key and of a value.
        of: (CqlType, CqlType),
        /// The expiry of the new entries. The map expires as a whole (see [`Self::SetAdd`]).
        expiry: Expiry,
    },
    /// Sets fields of a user-defined type.
    FieldsPut {
        /// The new values by zero-based field index. `None` means null.
        fields: BTreeMap<u16, Option<Bytes>>,
        /// The type of the column.
        of: CqlType,
        /// The expiry of the new fields. The value expires as a whole (see [`Self::SetAdd`]).
        expiry: Expiry,
    },
}

/// The end of a list at which elements are added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListEnd {
    /// Before its first element.
    Front,
    /// After its last element.
    Back,
}

impl From<ListEnd> for crate::cells::ListEnd {
    fn from(end: ListEnd) -> Self {
        match end {
            ListEnd::Front => Self::Front,
            ListEnd::Back => Self::Back,
        }
    }
}

impl From<CellWrite> for Change {
    fn from(cells: CellWrite) -> Self {
        Self::Cells(Arc::new(cells))
    }
}

impl Change {
    /// Returns the column changes, if the new version is built from a base version.
    pub fn changes_to_base(&self) -> Option<&BTreeMap<u32, ColumnChange>> {
        match self {
            Self::Update(changes) | Self::Upsert { changes, .. } => Some(changes),
            Self::Insert { .. } | Self::Remove | Self::Cells(_) => None,
        }
    }

    /// Whether this is a change to a row of a siblings table that adds no value.
    pub fn only_removes(&self) -> bool {
        match self {
            Self::Remove => true,
            Self::Update(changes) => !changes.values().any(ColumnChange::adds),
            Self::Insert { .. } | Self::Upsert { .. } | Self::Cells(_) => false,
        }
    }

    /// Returns the write to a merge table, if this is one.
    pub fn as_cells(&self) -> Option<&CellWrite> {
        match self {
            Self::Cells(cells) => Some(cells),
            _ => None,
        }
    }

    /// Like [`Self::as_cells`], for changing the write. Clones of this change are not affected.
    pub fn as_cells_mut(&mut self) -> Option<&mut CellWrite> {
        match self {
            Self::Cells(cells) => Some(Arc::make_mut(cells)),
            _ => None,
        }
    }

    /// Returns the INSERT of the values in `changes`. All other columns are null.
    pub fn insert_of(changes: &BTreeMap<u32, ColumnChange>, marker: Expiry) -> Self {
        let columns = changes.iter().filter_map(|(&id, change)| match change {
            ColumnChange::Set { value, expiry } => {
                Some(VersionColumn { id, value, expiry: *expiry })
            }
            _ => None,
        });
        Self::Insert { columns: columns.collect(), marker }
    }
}

impl ColumnChange {
    /// Whether the outcome depends on what the column was before.
    pub(super) fn needs_base(&self) -> bool {
        !matches!(self, Self::Set { .. } | Self::Clear)
    }

    /// Whether the change adds data to the column, in which case its expiry applies.
    pub(super) fn adds(&self) -> bool {
        match self {
            Self::Set { .. } | Self::SetAdd { .. } | Self::ListAdd { .. } => true,
            Self::ListPut { places, .. } => places.values().any(Option::is_some),
            Self::FieldsPut { fields, .. } => fields.values().any(Option::is_some),
            Self::MapPut { entries, .. } => entries[..] != [0; 4],
            Self::Clear | Self::SetRemove { .. } | Self::ListRemove { .. } => false,
        }
    }
}

/// Limits on a row after a client's write. Expired versions count towards them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SiblingLimits {
    /// The number of siblings from which the client is warned.
    pub warn: usize,
    /// A write is rejected if it increases the number of siblings to more than this.
    pub max: usize,
    /// A write is rejected if it increases the total size of the columns to more than this many
    /// bytes, because replicas send whole rows.
    pub bytes_max: usize,
}

impl Default for SiblingLimits {
    fn default() -> Self {
        Self { warn: 25, max: 100, bytes_max: 32 << 20 }
    }
}
