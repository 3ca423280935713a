//! The mutations that create, build, clean up and drop a local index.

use std::sync::Arc;

use bytes::Bytes;
use schema::{IndexId, KeyRange};

use super::{Mutation, WriteTxn};
use crate::faults::plant;
use crate::store::engine::Family;
use crate::store::index::{Definition, LocalIndex, Progress, RowCheck, entry};

/// The approximate size of an index's record.
const RECORD_BYTES: usize = 512;

/// Stores the record of a new index. All later rows get entries.
#[derive(Debug)]
pub struct CreateIndex(pub Arc<LocalIndex>, pub Progress);

/// Deletes the record and the entries of an index.
#[derive(Debug)]
pub struct DropIndex(pub IndexId);

/// Stores entries of existing rows, together with the progress that they complete.
#[derive(Debug)]
pub struct BuildIndex {
    /// The index.
    pub index: Arc<LocalIndex>,
    /// The keys of the entries.
    pub entries: Vec<Bytes>,
    /// The progress after them.
    pub progress: Progress,
}

/// Deletes those of some entries that are still stale (compare-and-delete). A value may have
/// returned to its row since the caller has checked it.
#[derive(Debug)]
pub struct CleanIndex {
    /// The index.
    pub index: Arc<LocalIndex>,
    /// The keys of the entries.
    pub entries: Vec<Bytes>,
}

impl Mutation for CreateIndex {
    type Answer = ();

    fn size(&self) -> usize {
        RECORD_BYTES
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        let Self(index, progress) = self;
        txn.put(Family::Derived, Definition::key(index.id()), index.definition.encode(&progress));
        txn.shared.indexes.add(index);
    }
}

impl Mutation for DropIndex {
    type Answer = ();

    fn size(&self) -> usize {
        RECORD_BYTES
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        // A batch of only range deletions is accepted on a full disk.
        txn.batch.remove_range(Family::Derived, KeyRange::single(&Definition::key(self.0)));
        txn.batch.remove_range(Family::Derived, entry::range(self.0));
        txn.shared.indexes.retire(self.0);
    }
}

impl Mutation for BuildIndex {
    type Answer = ();

    fn size(&self) -> usize {
        RECORD_BYTES + self.entries.iter().map(Bytes::len).sum::<usize>()
    }

    fn may_use_reserve(&self) -> bool {
        self.entries.is_empty()
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        let Self { index, entries, progress } = self;
        if index.is_retired() {
            return;
        }
        txn.put(Family::Derived, Definition::key(index.id()), index.definition.encode(&progress));
        for entry in entries {
            txn.put(Family::Derived, entry, Bytes::new());
        }
    }
}

impl Mutation for CleanIndex {
    /// The number of entries that were deleted.
    type Answer = u64;

    fn size(&self) -> usize {
        self.entries.iter().map(Bytes::len).sum()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> u64 {
        if self.index.is_retired() {
            return 0;
        }
        let faults = txn.faults;
        let check = RowCheck::new(&self.index, |key| txn.get_stored(Family::Rows, key));
        let mut check = check.with_faults(faults);
        let with_replacements = |entry: Bytes| {
            plant!(faults, CleanUnchecked, return Some((entry, Vec::new())));
            let replacements = check.replacements(&entry)?;
            Some((entry, replacements))
        };
        let stale: Vec<_> = self.entries.into_iter().filter_map(with_replacements).collect();
        let count = stale.len() as u64;
        for (entry, replacements) in stale {
            txn.delete(Family::Derived, entry);
            for entry in replacements {
                txn.put(Family::Derived, entry, Bytes::new());
            }
        }
        count
    }
}
