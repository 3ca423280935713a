//! What the last exchanges of each partition with each peer came to.
//!
//! In memory; on disk is for each table and peer when all partitions had been exchanged, as of a while ago,
//! and after a start that counts until there is more. Bound: 16 bytes for each partition of each living
//! table and peer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use ring::{HostId, StoreId};
use schema::TableEpoch;
use serde::Serialize;

use super::shared_ranges::SharedRanges;
use crate::store::engine::Engine;
use crate::store::exchanged::{ExchangeTimes, exchange_times};

/// The exchanges of all tables and peers.
#[derive(Debug)]
pub(super) struct RepairHistory {
    entries: Mutex<BTreeMap<(TableEpoch, HostId), Entries>>,
    /// What is on disk, of which store.
    kept: Mutex<(StoreId, ExchangeTimes)>,
}

#[derive(Debug, Default)]
struct Entries {
    /// When each partition was last exchanged completely, in microseconds of the wall clock.
    complete_us: BTreeMap<u16, i64>,
    differences: u64,
    failure: Option<String>,
}

/// The exchanges of one table with one peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Exchanges {
    /// Keyspace and table.
    pub table: String,
    /// The host id of the peer.
    pub peer: String,
    /// How many partitions both hold.
    pub partitions: usize,
    /// How many of them are known to have been exchanged completely.
    pub complete: usize,
    /// How long ago the one was that waits longest, in seconds; none before all were.
    pub oldest_s: Option<u64>,
    /// When each partition was last exchanged completely, in milliseconds since the Unix epoch.
    pub complete_ms: BTreeMap<u16, i64>,
    /// Rows that were found to differ, since the start.
    pub differences: u64,
    /// Why the last exchange was not complete; none where it was.
    pub failure: Option<String>,
}

impl RepairHistory {
    /// What the disk knows of the exchanges of `store`.
    pub(super) fn load(engine: &dyn Engine, store: StoreId) -> Self {
        let kept = exchange_times(engine, store).unwrap_or_else(|error| {
            tracing::warn!(%error, "the times of earlier repairs cannot be read");
            ExchangeTimes::new()
        });
        Self { entries: Mutex::default(), kept: Mutex::new((store, kept)) }
    }

    /// Notes what an exchange came to.
    pub(super) fn note(
        &self,
        share: &SharedRanges,
        now_us: i64,
        differences: u64,
        failure: Option<String>,
    ) {
        let mut entries = self.entries();
        let entry = entries.entry((share.table_epoch, share.peer)).or_default();
        if failure.is_none() {
            entry.complete_us.extend(share.partitions.iter().map(|number| (*number, now_us)));
        }
        entry.differences += differences;
        entry.failure = failure;
    }

    /// Notes that a peer was found to hold the same as this node of a partition.
    pub(super) fn note_equal(
        &self,
        table_epoch: TableEpoch,
        peer: HostId,
        partition: u16,
        now_us: i64,
    ) {
        let mut entries = self.entries();
        entries.entry((table_epoch, peer)).or_default().complete_us.insert(partition, now_us);
    }

    /// When a partition was last exchanged completely with a peer by this `store`, in microseconds of the
    /// wall clock.
    pub(super) fn complete_us(
        &self,
        store: StoreId,
        table_epoch: TableEpoch,
        peer: HostId,
        partition: u16,
    ) -> Option<i64> {
        let entries = self.entries();
        let known = entries.get(&(table_epoch, peer)).and_then(|it| it.complete_us.get(&partition));
        known.copied().or_else(|| self.kept_us(store, table_epoch, peer))
    }

    fn kept_us(&self, store: StoreId, table_epoch: TableEpoch, peer: HostId) -> Option<i64> {
        let kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        let (_, times) = Some(&*kept).filter(|(of, _)| *of == store)?;
        times.get(&(table_epoch, peer)).copied()
    }

    /// When the partitions of a share were last exchanged completely, those that were.
    fn complete_of(&self, store: StoreId, share: &SharedRanges) -> BTreeMap<u16, i64> {
        let kept = self.kept_us(store, share.table_epoch, share.peer);
        let entries = self.entries();
        let known = entries.get(&(share.table_epoch, share.peer)).map(|entry| &entry.complete_us);
        let complete_us = |number: &u16| known.and_then(|it| it.get(number)).copied().or(kept);
        let partitions = share.partitions.iter();
        partitions.filter_map(|number| Some((*number, complete_us(number)?))).collect()
    }

    /// What of this is worth to be put on disk for `store`: what is newer than there by `step_us`, and to be
    /// forgotten what none of these shares is of any more.
    pub(super) fn news(
        &self,
        store: StoreId,
        shares: &[SharedRanges],
        step_us: i64,
    ) -> Vec<(TableEpoch, HostId, Option<i64>)> {
        let mut news = Vec::new();
        for share in shares {
            let complete_us = self.complete_of(store, share);
            let is_whole = complete_us.len() == share.partitions.len();
            let Some(oldest) = complete_us.into_values().min().filter(|_| is_whole) else {
                continue;
            };
            let kept = self.kept_us(store, share.table_epoch, share.peer);
            if kept.is_none_or(|kept| oldest.saturating_sub(kept) >= step_us) {
                news.push((share.table_epoch, share.peer, Some(oldest)));
            }
        }
        let shared: BTreeSet<_> =
            shares.iter().map(|share| (share.table_epoch, share.peer)).collect();
        let kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        let ended = kept.1.keys().filter(|key| !shared.contains(key));
        news.extend(ended.map(|(table_epoch, peer)| (*table_epoch, *peer, None)));
        news
    }

    /// The news are on disk.
    pub(super) fn keep(&self, store: StoreId, news: Vec<(TableEpoch, HostId, Option<i64>)>) {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        if kept.0 != store {
            *kept = (store, ExchangeTimes::new());
        }
        for (table_epoch, peer, time) in news {
            match time {
                Some(time) => kept.1.insert((table_epoch, peer), time),
                None => kept.1.remove(&(table_epoch, peer)),
            };
        }
    }

    /// What the exchanges of these shares by `store` came to.
    pub(super) fn show(
        &self,
        store: StoreId,
        shares: &[SharedRanges],
        now_us: i64,
    ) -> Vec<Exchanges> {
        let show = |share: &SharedRanges| {
            let complete_us = self.complete_of(store, share);
            let is_whole = complete_us.len() == share.partitions.len();
            let oldest = complete_us.values().min().filter(|_| is_whole);
            let entries = self.entries();
            let entry = entries.get(&(share.table_epoch, share.peer));
            Exchanges {
                table: share.table.clone(),
                peer: share.peer.to_string(),
                partitions: share.partitions.len(),
                complete: complete_us.len(),
                oldest_s: oldest.map(|at| (now_us - at).max(0).unsigned_abs() / 1_000_000),
                complete_ms: complete_us
                    .into_iter()
                    .map(|(number, us)| (number, us / 1_000))
                    .collect(),
                differences: entry.map_or(0, |entry| entry.differences),
                failure: entry.and_then(|entry| entry.failure.clone()),
            }
        };
        shares.iter().map(show).collect()
    }

    /// Forgets everything; answers what is to be forgotten on disk.
    pub(super) fn forget(&self) -> Vec<(TableEpoch, HostId, Option<i64>)> {
        self.entries().clear();
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        let times = std::mem::take(&mut kept.1);
        times.into_keys().map(|(table_epoch, peer)| (table_epoch, peer, None)).collect()
    }

    /// Forgets tables that are gone.
    pub(super) fn retain(&self, is_kept: impl Fn(TableEpoch) -> bool) {
        self.entries().retain(|(table_epoch, _), _| is_kept(*table_epoch));
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<(TableEpoch, HostId), Entries>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::MemoryDisk;

    const STORE: StoreId = StoreId(7);

    fn all() -> SharedRanges {
        let (peer, table_epoch) =
            (HostId(uuid::Uuid::from_u128(2)), TableEpoch { table: 1, epoch: 0 });
        SharedRanges { table_epoch, table: "k.t".to_owned(), peer, partitions: vec![1, 2] }
    }

    fn history() -> RepairHistory {
        RepairHistory::load(&MemoryDisk::new().open(), STORE)
    }

    #[test]
    fn the_oldest_exchange_is_known_when_every_partition_had_one() {
        let (all, history) = (all(), history());
        history.note(&all.of(vec![1]), 1_000_000, 3, None);
        history.note(&all.of(vec![2]), 2_000_000, 0, Some("silent".to_owned()));
        let shown = &history.show(STORE, std::slice::from_ref(&all), 9_000_000)[0];
        assert_eq!((shown.partitions, shown.complete, shown.oldest_s), (2, 1, None));
        assert_eq!((shown.differences, shown.failure.as_deref()), (3, Some("silent")));
        history.note(&all.of(vec![2]), 4_000_000, 0, None);
        let shown = &history.show(STORE, std::slice::from_ref(&all), 9_000_000)[0];
        assert_eq!((shown.complete, shown.oldest_s, &shown.failure), (2, Some(8), &None));
        history.note_equal(all.table_epoch, all.peer, 1, 6_000_000);
        assert_eq!(history.complete_us(STORE, all.table_epoch, all.peer, 1), Some(6_000_000));
        history.retain(|_| false);
        assert_eq!(history.show(STORE, &[all], 9_000_000)[0].complete, 0);
    }

    #[test]
    fn what_is_on_disk_counts_until_there_is_more_and_for_its_store_alone() {
        let (all, history) = (all(), history());
        let news = |step_us| history.news(STORE, std::slice::from_ref(&all), step_us);
        history.note_equal(all.table_epoch, all.peer, 1, 5);
        assert_eq!(news(0), [], "one partition was never exchanged");
        history.note_equal(all.table_epoch, all.peer, 2, 9);
        assert_eq!(news(10), [(all.table_epoch, all.peer, Some(5))]);
        history.keep(STORE, news(10));
        history.note_equal(all.table_epoch, all.peer, 1, 14);
        assert_eq!((news(5), news(4).len()), (Vec::new(), 1));
        history.retain(|_| false);
        let complete_us = |store| history.complete_us(store, all.table_epoch, all.peer, 1);
        assert_eq!((complete_us(STORE), complete_us(StoreId(8))), (Some(5), None));
        assert_eq!(history.news(STORE, &[], 10), [(all.table_epoch, all.peer, None)]);
        history.keep(StoreId(8), Vec::new());
        assert_eq!(complete_us(STORE), None);
    }
}
