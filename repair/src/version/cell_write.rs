//! A client's write to one row of a merge table, as the replica receives it.

use bytes::Bytes;
use ring::StoreId;
use serde::{Deserialize, Serialize};

use super::{Expiry, ListEnd, Origin, Replaceable, Siblings};

/// What one statement does to the cells of a row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CellWrite {
    /// What happens to the row as a whole.
    pub row: RowEdit,
    /// The edits with their column ids, sorted by column.
    pub edits: Vec<(u32, CellEdit)>,
    /// The expiry of the new values and of the row marker.
    pub expiry: Expiry,
    /// Whether the write replaces only the cells that its causal context covers. Otherwise it
    /// replaces all cells in the places that it writes.
    pub has_context: bool,
    /// Whether the table was created with a counter.
    pub has_counters: bool,
    /// The key under which the write is stamped at most once.
    pub idempotency_key: Option<IdempotencyKey>,
    /// The row as it was read from the replicas before the write. The stamping node fills this in.
    #[serde(skip)]
    pub found: Option<Siblings>,
    /// The contested cells that the write may replace. The stamping node fills this in too.
    #[serde(skip)]
    pub replaceable: Replaceable,
    /// Orders the write among those of its client. A forwarded write has a field for it.
    #[serde(skip)]
    pub origin: Option<Origin>,
}

/// What a statement does to a row apart from its columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RowEdit {
    /// Nothing.
    Update,
    /// It replaces the row marker.
    Insert,
    /// It removes the marker and all cells.
    Delete,
}

/// One change to a column.
///
/// If a statement edits one element several times, a removal wins, and then the greatest value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CellEdit {
    /// Replaces all cells of the column by a value or a null.
    Value(Option<Bytes>),
    /// Removes all cells of the column. The shards of a counter leave resets.
    Clear,
    /// Sets or removes one element.
    Element {
        /// The set element, the map key, or the index of a field.
        path: Bytes,
        /// The new value. `None` removes the element.
        value: Option<Bytes>,
    },
    /// Adds an element to a list.
    Push(ListEnd, Bytes),
    /// Sets or removes the list element at an index.
    PutAt {
        /// The zero-based index in the list before the statement.
        index: i32,
        /// The new value. `None` removes the element.
        value: Option<Bytes>,
    },
    /// Removes all list elements that have this value.
    RemoveValue(Bytes),
    /// Adds to a counter.
    Add(i128),
    /// Removes whatever is left of a dropped column, regardless of the context.
    Forget,
    /// Adds to a counter, even beyond the range of `bigint`. A refusal would reveal its value.
    AddUnchecked(i128),
}

/// Identifies an increment across its retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyKey {
    /// The only store that may stamp the increment.
    pub store: StoreId,
    /// When the key was issued, in microseconds since the Unix epoch.
    pub issued_us: i64,
    /// A random number.
    pub nonce: u64,
}

impl CellWrite {
    /// Returns a write without edits, an expiry or a context.
    pub fn new(row: RowEdit, has_counters: bool) -> Self {
        Self {
            row,
            edits: Vec::new(),
            expiry: Expiry::Never,
            has_context: false,
            has_counters,
            idempotency_key: None,
            found: None,
            replaceable: Replaceable::Unknown,
            origin: None,
        }
    }

    /// Returns the counters that the write adds to, with the amounts.
    pub fn increments(&self) -> impl Iterator<Item = (u32, i128)> {
        self.edits.iter().filter_map(|(column, edit)| match edit {
            CellEdit::Add(delta) | CellEdit::AddUnchecked(delta) => Some((*column, *delta)),
            _ => None,
        })
    }

    /// Turns the increments into [`CellEdit::AddUnchecked`].
    pub fn skip_range_checks(&mut self) {
        for (_, edit) in &mut self.edits {
            if let CellEdit::Add(delta) = *edit {
                *edit = CellEdit::AddUnchecked(delta);
            }
        }
    }

    /// Whether the row must be read before the stamp. An increment replaces only the shard of the
    /// stamping replica, and a context names what it replaces.
    pub fn reads_first(&self) -> bool {
        let replaces = |edit: &CellEdit| {
            !matches!(edit, CellEdit::Add(_) | CellEdit::AddUnchecked(_) | CellEdit::Forget)
        };
        !self.has_context
            && (self.row != RowEdit::Update || self.edits.iter().any(|(_, edit)| replaces(edit)))
    }

    /// Whether the write only removes data.
    pub fn is_removal(&self) -> bool {
        self.row != RowEdit::Insert && self.edits.iter().all(|(_, edit)| !edit.adds())
    }

    /// The size of the paths and values, in bytes.
    pub fn bytes(&self) -> usize {
        self.edits.iter().map(|(_, edit)| edit.bytes()).sum()
    }
}

impl CellEdit {
    fn adds(&self) -> bool {
        match self {
            Self::Value(value) | Self::Element { value, .. } | Self::PutAt { value, .. } => {
                value.is_some()
            }
            Self::Push(..) | Self::Add(_) | Self::AddUnchecked(_) => true,
            Self::Clear | Self::RemoveValue(_) | Self::Forget => false,
        }
    }

    fn bytes(&self) -> usize {
        let len = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
        match self {
            Self::Value(value) | Self::PutAt { value, .. } => len(value),
            Self::Element { path, value } => path.len() + len(value),
            Self::Push(_, value) | Self::RemoveValue(value) => value.len(),
            Self::Add(_) | Self::AddUnchecked(_) => size_of::<i64>(),
            Self::Clear | Self::Forget => 0,
        }
    }
}
