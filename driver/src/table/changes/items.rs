//! The items of a change stream.

use bytes::Bytes;

use crate::Row;

/// A place in the change stream of one table. It is opaque, and valid on any node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangePosition(pub(super) Bytes);

impl ChangePosition {
    /// Restores a position from [`Self::as_bytes`]. The cluster checks it when it is used.
    pub fn from_bytes(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }

    /// Returns the bytes to store.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// An item of a change stream.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change<E> {
    /// An [`Event`], or the [`Latest`] state of what an event has changed.
    Event(E),
    /// The position after all earlier items. Store it once they are handled. It also advances while
    /// nothing changes.
    Position(ChangePosition),
}

/// One change of a row, or of a range of rows.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event<T = ()> {
    /// What has happened.
    pub kind: EventKind,
    /// The digest of the change. Duplicates have the same id. So do the siblings that one write
    /// leaves, each of which is an event.
    pub id: [u8; 16],
    /// Whether the row came by hint, repair or restore.
    pub is_repair: bool,
    /// The primary key. Its clustering columns are null for static columns and for ranges.
    pub key: Row,
    /// All columns of the table. On an LWW table, the columns that were not written are null.
    pub row: Row,
    /// The row as the write left it, in a typed stream. It is `None` if the event has no whole row:
    /// for a delete, for a write of static columns, and on an LWW table.
    pub value: Option<T>,
    /// The JSON text of `change_details()`.
    pub details: Option<String>,
}

/// The kind of an [`Event`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum EventKind {
    /// A row was written.
    Upsert,
    /// A row was deleted.
    Delete,
    /// A range of rows, or a CQL partition, was deleted.
    RangeDelete,
}

impl EventKind {
    /// Returns the value of `change_kind()`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Upsert => "upsert",
            Self::Delete => "delete",
            Self::RangeDelete => "range_delete",
        }
    }

    pub(super) fn from_name(name: &[u8]) -> Option<Self> {
        let kinds = [Self::Upsert, Self::Delete, Self::RangeDelete];
        kinds.into_iter().find(|kind| kind.name().as_bytes() == name)
    }
}

/// One step that brings a mirror up to date.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Latest<T> {
    /// The current state of a row, with the static columns of its CQL partition.
    Row {
        /// The primary key.
        key: Row,
        /// The live versions, newest first. There are none if the row is deleted.
        versions: Vec<T>,
    },
    /// Rows of this CQL partition were deleted. Remove all its rows from the mirror: those that
    /// remain follow.
    Partition {
        /// The partition key.
        key: Row,
    },
    /// The static columns of a CQL partition without rows. Only a snapshot has this item.
    Statics {
        /// The primary key, whose clustering columns are null.
        key: Row,
        /// All columns of the table.
        row: Row,
    },
}
