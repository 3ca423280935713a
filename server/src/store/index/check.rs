//! Compares index entries with the rows that are stored now.

use bytes::Bytes;
use repair::cells::{Ranges, Row};
use schema::{Conflict, RowKey};

use super::LocalIndex;
use super::entry::{self, Entry};
use crate::faults::{Faults, plant};
use crate::store::engine::EngineError;

/// A row, or the range tombstones of its CQL partition, cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnreadableRow;

/// Reads the rows of an index's table through `get`.
pub struct RowCheck<'a, G> {
    index: &'a LocalIndex,
    get: G,
    /// The prefix of the last CQL partition, and its range tombstones.
    head: Option<(Bytes, Ranges)>,
    /// The key of the last row whose entry was checked, and the entries that it needs, in order.
    row: Option<(Bytes, Vec<Bytes>)>,
    read_bytes: usize,
    faults: Faults,
}

impl<'a, G: Fn(&[u8]) -> Result<Option<Bytes>, EngineError>> RowCheck<'a, G> {
    /// Creates a check for one pass over some rows.
    pub fn new(index: &'a LocalIndex, get: G) -> Self {
        Self { index, get, head: None, row: None, read_bytes: 0, faults: Faults::NONE }
    }

    /// Sets the planted bugs.
    #[must_use]
    pub fn with_faults(self, faults: Faults) -> Self {
        Self { faults, ..self }
    }

    /// The size of the rows that were read so far.
    pub fn read_bytes(&self) -> usize {
        self.read_bytes
    }

    /// Returns the stored value of a row.
    pub fn stored(&mut self, key: &Bytes) -> Result<Option<Bytes>, UnreadableRow> {
        let value = (self.get)(key).map_err(|_| UnreadableRow)?;
        self.read_bytes += value.as_ref().map_or(0, Bytes::len);
        Ok(value)
    }

    /// Removes the cells that a range tombstone shadows from the stored value of a row.
    pub fn unshadowed(&mut self, key: &Bytes, value: Bytes) -> Result<Bytes, UnreadableRow> {
        let key = RowKey::read(key.clone()).map_err(|_| UnreadableRow)?;
        if self.index.definition.table.conflict != Conflict::Lww || key.clustering().is_empty() {
            return Ok(value);
        }
        let Some(timestamp) = self.range_deletion(&key)? else { return Ok(value) };
        let mut row = Row::decode(&value).map_err(|_| UnreadableRow)?;
        row.delete(timestamp);
        Ok(row.encode().into())
    }

    /// Returns `None` if an entry must stay. Otherwise it is stale, and the result lists the entries
    /// that must be written when it is deleted. Unreadable rows keep their entries. So do rows
    /// under a range tombstone, because a handoff or a cleanup may remove the tombstone before them.
    ///
    /// A row is read once for all its entries if they are checked in succession.
    pub fn replacements(&mut self, key: &Bytes) -> Option<Vec<Bytes>> {
        let Some(entry) = Entry::read(key) else { return Some(Vec::new()) };
        let row = entry::row_key(self.index.table_epoch(), entry.tail);
        if self.row.as_ref().is_none_or(|(known, _)| *known != row) {
            let mut needed = Vec::new();
            if let Some(mut value) = self.stored(&row).ok()? {
                plant!(self.faults, CleanShadowed, value = self.unshadowed(&row, value).ok()?);
                self.index.add_entries(&row, &value, &mut needed).ok()?;
            }
            needed.sort_unstable();
            self.row = Some((row, needed));
        }
        let (_, needed) = self.row.as_ref()?;
        if needed.binary_search(key).is_ok() {
            return None;
        }
        // A row can grow or shrink across the limit on its entries without being written whole.
        let is_for_any_term =
            |key: &Bytes| Entry::read(key).is_some_and(|entry| entry.is_for_any_term());
        let changes_form = entry.is_for_any_term() || needed.first().is_some_and(is_for_any_term);
        Some(if changes_form { needed.clone() } else { Vec::new() })
    }

    fn range_deletion(&mut self, key: &RowKey) -> Result<Option<i64>, UnreadableRow> {
        let prefix = key.partition().as_bytes().clone();
        if self.head.as_ref().is_none_or(|(known, _)| *known != prefix) {
            let stored = (self.get)(&prefix).map_err(|_| UnreadableRow)?;
            let ranges =
                stored.as_ref().map(Ranges::decode).transpose().map_err(|_| UnreadableRow)?;
            self.head = Some((prefix, ranges.unwrap_or_default()));
        }
        Ok(self.head.as_ref().and_then(|(_, ranges)| ranges.at(key.clustering())))
    }
}
