//! Makes the later statements of a batch win, even over an earlier delete of the same rows.
//!
//! In an LWW table, a tombstone covers writes with an equal timestamp, and a batch has one
//! timestamp. So if a later statement rewrites deleted rows, the tombstone's timestamp is lowered
//! by one microsecond. The batch's earlier writes to those rows would then survive, so they are
//! dropped.
//!
//! ```text
//! INSERT a @5, DELETE partition @5, INSERT b @5   ->   tombstone @4, b @5
//! ```
//!
//! In a siblings table, a range delete reads its rows before anything is written. That read misses
//! rows written earlier in the same batch, so these are added to the delete.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use repair::cells::{Ranges, Row};
use schema::RowKey;

use super::Item;

/// The effects of the statements after the current one, keyed by timestamp.
#[derive(Default)]
struct Later {
    /// The rows that they write.
    written: BTreeSet<(i64, Bytes)>,
    /// The rows that are deleted and then written again.
    replaced: BTreeSet<(i64, Bytes)>,
    /// The ranges that are deleted and then written to, by CQL partition.
    replaced_ranges: BTreeMap<(i64, Bytes), Ranges>,
}

impl Later {
    fn replaces(&self, timestamp: i64, key: &RowKey) -> bool {
        if key.is_static() {
            // Range tombstones never cover the static row.
            return self.replaced.contains(&(timestamp, key.as_bytes().clone()));
        }
        let partition = (timestamp, key.partition().as_bytes().clone());
        let ranges = self.replaced_ranges.get(&partition);
        self.replaced.contains(&(timestamp, key.as_bytes().clone()))
            || ranges.is_some_and(|ranges| ranges.at(key.clustering()).is_some())
    }

    fn writes_into(&self, timestamp: i64, start: Bytes, end: Option<&Bytes>) -> bool {
        let first = self.written.range((timestamp, start)..).next();
        first.is_some_and(|(at, key)| *at == timestamp && end.is_none_or(|end| key < end))
    }
}

/// Extends each range delete in a siblings table to the rows that earlier statements write.
fn remove_written(items: &mut [Item]) {
    if !items.iter().any(|item| matches!(item, Item::Removal { .. })) {
        return;
    }
    let mut written = BTreeMap::new();
    for item in items {
        match item {
            Item::Versioned { key, .. } => {
                written.insert(key.as_bytes().clone(), key.clone());
            }
            Item::Removal { rows, .. } => rows.take_written(&mut written),
            Item::Cells { .. } | Item::Ranges { .. } => {}
        }
    }
}

/// Adjusts a batch's deletes and writes so that they take effect in statement order.
pub(super) fn settle(items: &mut Vec<Item>) {
    remove_written(items);
    let removes = |item: &Item| match item {
        Item::Cells { written, .. } => written.row.deletion().is_some(),
        Item::Ranges { .. } => true,
        Item::Versioned { .. } | Item::Removal { .. } => false,
    };
    if !items.iter().any(removes) {
        return;
    }
    let mut later = Later::default();
    for item in items.iter_mut().rev() {
        match item {
            Item::Cells { key, written, timestamp, .. } => {
                let place = (*timestamp, key.as_bytes().clone());
                if later.replaces(*timestamp, key) {
                    written.row = Row::default();
                } else if written.row.deletion().is_none() {
                    later.written.insert(place);
                } else if later.written.contains(&place) {
                    written.row = Row::default();
                    written.row.delete(timestamp.saturating_sub(1));
                    later.replaced.insert(place);
                }
            }
            Item::Ranges { partition, removed, .. } => {
                let prefix = partition.as_bytes();
                let key = |part: &Bytes| Bytes::from([prefix.as_ref(), part.as_ref()].concat());
                let (start, end) = (removed.clustering.start(), removed.clustering.end());
                let end = end.map(key).or_else(|| partition.range().end().cloned());
                if later.writes_into(removed.timestamp, key(start), end.as_ref()) {
                    let place = (removed.timestamp, prefix.clone());
                    later.replaced_ranges.entry(place).or_default().merge(&removed.ranges());
                    removed.timestamp = removed.timestamp.saturating_sub(1);
                }
            }
            Item::Versioned { .. } | Item::Removal { .. } => {}
        }
    }
    items.retain(|item| !matches!(item, Item::Cells { written, .. } if written.row.is_unwritten()));
}
