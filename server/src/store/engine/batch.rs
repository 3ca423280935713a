//! A write batch: changes that are committed atomically.
//!
//! Invariant: committing a batch has the same effect as applying its calls in order. An engine
//! achieves this by applying the range deletions first, and then the single change to each key.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use schema::KeyRange;

use super::Family;
use crate::store::merge::merge;

/// What a batch does to one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreOp {
    /// Sets its value.
    Put(Bytes),
    /// Merges this operand into its value; see [`repair::cells`].
    Merge(Bytes),
    /// Deletes it.
    Delete,
}

impl StoreOp {
    /// The value or the operand; empty for a deletion.
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Put(value) | Self::Merge(value) => value,
            Self::Delete => &[],
        }
    }

    /// Returns the key's value after this change, given its previous `value`.
    pub fn applied_to(&self, value: Option<&[u8]>) -> Option<Bytes> {
        match self {
            Self::Put(value) => Some(value.clone()),
            Self::Merge(operand) => Some(merge(value, &[operand]).value.into()),
            Self::Delete => None,
        }
    }
}

/// Changes that are committed atomically. A batch holds one change per key: a later put or delete
/// replaces the earlier change, and a merge is folded into it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Batch {
    families: [BTreeMap<Bytes, StoreOp>; Family::ALL.len()],
    removed: Vec<(Family, KeyRange)>,
    emptied: Vec<KeyRange>,
    bytes: usize,
    /// The part of `bytes` that is the keys in `emptied`.
    unwritten_bytes: usize,
    unreadable: usize,
}

impl Batch {
    /// Sets the value of `key`.
    pub fn put(&mut self, family: Family, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.set(family, key.into(), StoreOp::Put(value.into()));
    }

    /// Merges `operand` into the value of `key`.
    pub fn merge(&mut self, family: Family, key: impl Into<Bytes>, operand: impl Into<Bytes>) {
        let operand = operand.into();
        let key = match self.families[family.index()].entry(key.into()) {
            Entry::Vacant(entry) if self.removed.is_empty() => {
                self.bytes += entry.key().len() + operand.len();
                entry.insert(StoreOp::Merge(operand));
                return;
            }
            entry => entry.key().clone(),
        };
        let change = match self.get(family, &key) {
            None => StoreOp::Merge(operand),
            Some(StoreOp::Merge(first)) => StoreOp::Merge(self.fold(&[&first.clone(), &operand])),
            Some(StoreOp::Put(value)) => StoreOp::Put(self.fold(&[&value.clone(), &operand])),
            Some(StoreOp::Delete) => StoreOp::Put(self.fold(&[&operand])),
        };
        self.set(family, key, change);
    }

    /// Deletes `key` if it exists.
    pub fn delete(&mut self, family: Family, key: impl Into<Bytes>) {
        self.set(family, key.into(), StoreOp::Delete);
    }

    /// Deletes all keys in `range`. The cost does not depend on the number of stored keys.
    pub fn remove_range(&mut self, family: Family, range: KeyRange) {
        self.families[family.index()].retain(|key, change| {
            let is_removed = range.contains(key);
            if is_removed {
                self.bytes -= key.len() + change.bytes().len();
            }
            !is_removed
        });
        self.bytes += range.start().len() + range.end().map_or(0, Bytes::len);
        self.removed.push((family, range));
    }

    /// Declares that the batch deletes every stored row in `range` by its key. An engine writes
    /// one range deletion instead, while caches and indexes see the keys.
    pub fn note_emptied(&mut self, range: KeyRange) {
        let later = self.families[Family::Rows.index()].range::<Bytes, _>(range.start()..);
        let keys = later.map(|(key, _)| key).take_while(|key| range.contains(key));
        self.unwritten_bytes += keys.map(Bytes::len).sum::<usize>();
        self.bytes += range.start().len() + range.end().map_or(0, Bytes::len);
        self.emptied.push(range);
    }

    /// The ranges of [`Self::note_emptied`]. They are applied before the single-key changes.
    pub fn emptied(&self) -> impl Iterator<Item = (Family, &KeyRange)> {
        self.emptied.iter().map(|range| (Family::Rows, range))
    }

    /// Whether the batch changes a single key in `range`.
    pub fn has_key_in(&self, family: Family, range: &KeyRange) -> bool {
        let mut later = self.families[family.index()].range::<Bytes, _>(range.start()..);
        later.next().is_some_and(|(key, _)| range.contains(key))
    }

    /// What the batch does to `key`, if anything.
    pub fn get(&self, family: Family, key: &[u8]) -> Option<&StoreOp> {
        let is_removed = || self.removed().any(|(of, range)| of == family && range.contains(key));
        self.families[family.index()].get(key).or_else(|| is_removed().then_some(&StoreOp::Delete))
    }

    /// The range deletions. They are applied before the single-key changes.
    pub fn removed(&self) -> impl Iterator<Item = (Family, &KeyRange)> {
        self.removed.iter().map(|(family, range)| (*family, range))
    }

    /// All single-key changes, ordered by family and key.
    pub fn iter(&self) -> impl Iterator<Item = (Family, &Bytes, &StoreOp)> {
        Family::ALL.into_iter().flat_map(|family| {
            self.families[family.index()].iter().map(move |(key, change)| (family, key, change))
        })
    }

    /// The single-key changes of one family, ordered by key.
    pub fn changes(&self, family: Family) -> impl Iterator<Item = (&Bytes, &StoreOp)> {
        self.families[family.index()].iter()
    }

    /// The keys of one family's single-key changes, in ascending order.
    pub fn keys(&self, family: Family) -> impl Iterator<Item = &Bytes> {
        self.families[family.index()].keys()
    }

    /// The number of single-key changes plus the number of range deletions.
    pub fn len(&self) -> usize {
        self.families.iter().map(BTreeMap::len).sum::<usize>() + self.removed.len()
    }

    /// Whether the batch changes nothing.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The total size of all keys, values and operands that an engine writes.
    pub fn bytes(&self) -> usize {
        self.bytes.saturating_sub(self.unwritten_bytes)
    }

    /// How many values and operands could not be read when they were folded.
    pub fn unreadable(&self) -> usize {
        self.unreadable
    }

    fn fold(&mut self, operands: &[&[u8]]) -> Bytes {
        let merged = merge(None, operands);
        self.unreadable += merged.unreadable;
        merged.value.into()
    }

    fn set(&mut self, family: Family, key: Bytes, change: StoreOp) {
        let key_len = key.len();
        self.bytes += key_len + change.bytes().len();
        if let Some(old) = self.families[family.index()].insert(key, change) {
            self.bytes -= key_len + old.bytes().len();
        }
    }
}
