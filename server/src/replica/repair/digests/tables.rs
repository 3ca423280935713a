//! Digests of whole tables, for [`repair::summary`].
//!
//! A table's digest is a hash of the Merkle roots of its ring partitions that have rows. The node
//! remembers which ring partitions those are, so an unchanged table costs no read, and an empty
//! ring partition costs neither time nor memory.
//!
//! Invariant: a digest covers every write that was acknowledged before it was requested.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use repair::merkle::Digest;
use repair::summary::table_digest;
use ring::{PartitionId, Partitions};
use schema::TableEpoch;
use tokio::time::Instant;

use super::Digests;
use crate::faults::Fault;
use crate::replica::occupied_partitions;
use crate::store::engine::Family;

/// The occupancy of each table whose digest has been requested.
#[derive(Default)]
pub(super) struct Occupancies(Mutex<BTreeMap<TableEpoch, Occupancy>>);

/// The ring partitions in which a table may have rows.
struct Occupancy {
    /// The newest write mark of the table, read before `partitions` was brought up to date.
    mark: u64,
    /// The ring partitions, each with its newest write mark.
    partitions: BTreeMap<PartitionId, u64>,
    /// Whether the table had been written between the last two requests.
    was_written: bool,
    /// When to look at the disk again, which forgets the ring partitions that have become empty.
    expires: Instant,
}

impl Occupancies {
    /// Drops the entries of the table epochs that `is_kept` rejects.
    pub(super) fn retain(&self, is_kept: impl Fn(TableEpoch) -> bool) {
        self.tables().retain(|table_epoch, _| is_kept(*table_epoch));
    }

    fn tables(&self) -> MutexGuard<'_, BTreeMap<TableEpoch, Occupancy>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Digests {
    /// Returns the digest of a table epoch in the ascending ring partitions `wanted`. `age_max`
    /// only selects the pace of scans, as in [`Self::of`].
    ///
    /// Returns `None` if the table needs a repair session of its own:
    ///
    /// - It has unreadable rows.
    /// - It is being written constantly. The session would have to scan the same rows again.
    /// - A ring partition still needs a scan at `deadline`.
    pub async fn of_table(
        &self,
        table_epoch: TableEpoch,
        ring: Partitions,
        wanted: &[u16],
        age_max: Duration,
        deadline: Instant,
    ) -> Option<Digest> {
        if !self.has_occupancy(table_epoch) {
            if self.clock.now() >= deadline {
                return None;
            }
            self.load_occupancy(table_epoch, ring);
            tokio::task::yield_now().await;
        }
        let occupied = self.occupied(table_epoch, ring, wanted)?;
        let (now, mut roots) = (self.clock.now(), Vec::with_capacity(occupied.len()));
        for (partition, mark) in occupied {
            let number = partition.number();
            let root = if let Some(root) = self.readable_root(table_epoch, number, mark, now) {
                root
            } else {
                if self.clock.now() >= deadline {
                    return None;
                }
                let held = self.of(table_epoch, number, &ring.tokens_of(partition), age_max).await;
                self.are_readable(table_epoch, &[number]).then(|| held.tree.root())?
            };
            roots.push((number, root));
        }
        Some(table_digest(table_epoch.epoch, wanted, &roots))
    }

    /// Returns the cached root of a ring partition if it is current and all rows are readable.
    fn readable_root(
        &self,
        table_epoch: TableEpoch,
        partition: u16,
        mark: u64,
        now: Instant,
    ) -> Option<Digest> {
        let held = self.known();
        let known = held.get(&(table_epoch, partition))?;
        let mark = if self.options.faults.on(Fault::KeepTableDigest) { known.mark } else { mark };
        (known.is_current(mark, now) && known.unreadable == 0).then(|| known.holding.tree.root())
    }

    fn has_occupancy(&self, table_epoch: TableEpoch) -> bool {
        let now = self.clock.now();
        self.occupancies.tables().get(&table_epoch).is_some_and(|known| now < known.expires)
    }

    /// Finds the ring partitions with rows on disk.
    fn load_occupancy(&self, table_epoch: TableEpoch, ring: Partitions) {
        // Read the mark first, so that any write during the seeks raises it.
        let mark = self.marks.newest_of_table(table_epoch);
        let expires = self.clock.now() + self.options.trusted_for;
        let all: Vec<_> = ring.iter().collect();
        let found =
            occupied_partitions(self.engine.as_ref(), Family::Rows, table_epoch, ring, &all);
        let marked = |it| (it, self.marks.newest(table_epoch, &ring.tokens_of(it)));
        let partitions = found.into_iter().map(marked).collect();
        let occupancy = Occupancy { mark, partitions, was_written: false, expires };
        self.occupancies.tables().insert(table_epoch, occupancy);
    }

    /// Returns those of `wanted` that may have rows, each with its newest write mark. Returns
    /// `None` if the table was written before both this request and the previous one.
    fn occupied(
        &self,
        table_epoch: TableEpoch,
        ring: Partitions,
        wanted: &[u16],
    ) -> Option<Vec<(PartitionId, u64)>> {
        let mut tables = self.occupancies.tables();
        let known = tables.get_mut(&table_epoch)?;
        let mark = self.marks.newest_of_table(table_epoch);
        let is_written = mark != known.mark && !self.options.faults.on(Fault::KeepTableDigest);
        if is_written {
            let marked = |it| (it, self.marks.newest(table_epoch, &ring.tokens_of(it)));
            let before = std::mem::replace(&mut known.mark, mark);
            known.partitions.extend(ring.iter().map(marked).filter(|(_, mark)| *mark > before));
        }
        if std::mem::replace(&mut known.was_written, is_written) && is_written {
            return None;
        }
        let partitions = known.partitions.iter().map(|(partition, mark)| (*partition, *mark));
        Some(partitions.filter(|(it, _)| wanted.binary_search(&it.number()).is_ok()).collect())
    }
}
