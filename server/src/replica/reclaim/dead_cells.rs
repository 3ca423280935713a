//! Purges confirmed null cells from live LWW rows, and confirmed range tombstones.
//!
//! The replicas of a row do not purge at the same instant. A read in between would find a mismatch,
//! and its read repair would restore the cells. A row that is read constantly would then never
//! shrink. For a few seconds after a purge, a replica therefore removes the same cells from the
//! rows that it receives. That is as safe as the purge itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use repair::tombstone::ConfirmedPart;

use super::rewrite::Shrunk;
use crate::replica::{Replica, ReplicaCounters};
use crate::store::commit::CommitError;

/// The approximate size at which a generation of recent purges ends early.
const GENERATION_BYTES_MAX: usize = 4 << 20;

/// The cells that were purged in the current and in the previous generation.
#[derive(Default)]
pub(in crate::replica) struct RecentPurges {
    /// Saves writes the lock while there are none.
    has_some: AtomicBool,
    generations: Mutex<[Generation; 2]>,
}

#[derive(Default)]
struct Generation {
    rows: BTreeMap<Bytes, Vec<Arc<ConfirmedPart>>>,
    bytes: usize,
}

impl RecentPurges {
    /// Removes recently purged cells from incoming rows, and drops rows that have nothing else.
    pub(in crate::replica) fn strip(&self, rows: &mut Vec<(Bytes, Bytes)>) {
        if !self.has_some.load(Ordering::Acquire) {
            return;
        }
        rows.retain_mut(|(key, value)| {
            for part in self.of(key) {
                match part.purge_from(value) {
                    Some((_, Some(rest))) => *value = rest.into(),
                    Some((_, None)) => return false,
                    None => {}
                }
            }
            true
        });
    }

    fn of(&self, key: &[u8]) -> Vec<Arc<ConfirmedPart>> {
        self.generations
            .lock()
            .iter()
            .filter_map(|generation| generation.rows.get(key))
            .flatten()
            .cloned()
            .collect()
    }

    fn add(&self, key: &[u8], cells: Arc<ConfirmedPart>) {
        let mut generations = self.generations.lock();
        if generations[0].bytes >= GENERATION_BYTES_MAX {
            generations[1] = std::mem::take(&mut generations[0]);
        }
        generations[0].bytes += key.len() + cells.bytes();
        generations[0].rows.entry(Bytes::copy_from_slice(key)).or_default().push(cells);
        self.has_some.store(true, Ordering::Release);
    }
}

impl Replica {
    /// Removes from each row the part that all replicas have confirmed twice. Cells and range
    /// tombstones that have been written since then stay.
    ///
    /// # Errors
    /// The store failed. Some cells may have been purged anyway.
    pub async fn purge_cells(&self, rows: Vec<(Bytes, ConfirmedPart)>) -> Result<(), CommitError> {
        let rows: Vec<_> = rows.into_iter().map(|(key, cells)| (key, Arc::new(cells))).collect();
        for (key, cells) in &rows {
            self.recent_purges.add(key, Arc::clone(cells));
        }
        let without = |_: &[u8], value: &Bytes, part: &Arc<ConfirmedPart>| {
            part.purge_from(value).map(|(count, value)| Shrunk { value, count })
        };
        let (cells, ranges): (Vec<_>, Vec<_>) =
            rows.into_iter().partition(|(_, part)| matches!(**part, ConfirmedPart::Cells(_)));
        let ReplicaCounters { purged_cells, purged_rows, .. } = self.counters.as_ref();
        purged_cells.add(self.rewrite(&cells, without, true).await? as u64);
        purged_rows.add(self.rewrite(&ranges, without, true).await? as u64);
        Ok(())
    }

    /// Starts a new generation of recent purges, and forgets the one before the last.
    pub fn age_recent_purges(&self) {
        let mut generations = self.recent_purges.generations.lock();
        generations[1] = std::mem::take(&mut generations[0]);
        self.recent_purges.has_some.store(!generations[1].rows.is_empty(), Ordering::Release);
    }
}
