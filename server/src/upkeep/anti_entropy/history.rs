//! The repair history: when each ring partition was last repaired with each peer.
//!
//! The full history is kept in memory. A complete round gives a table one time per peer. A session
//! for some ring partitions gives it one for each of them.
//!
//! The disk holds one time per table and peer, by which all their ring partitions had been
//! repaired. That time may lag behind. After a restart it applies until a newer repair completes.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use repair::compare::ExchangeStats;
use ring::{HostId, StoreId};
use schema::TableEpoch;
use serde::Serialize;

use super::shared_ranges::SharedRanges;
use crate::store::engine::Engine;
use crate::store::records::exchanged::{ExchangeTimes, exchange_times};

/// The repair history of all tables and peers.
#[derive(Debug)]
pub(super) struct RepairHistory {
    entries: Mutex<BTreeMap<(TableEpoch, HostId), Entries>>,
    /// The times on disk, and the store that they belong to.
    kept: Mutex<(StoreId, ExchangeTimes)>,
}

#[derive(Debug, Default)]
struct Entries {
    /// The ascending ring partitions of the last complete round, and its time.
    equal: Option<(Vec<u16>, i64)>,
    /// When single ring partitions were last fully repaired. These times take precedence over
    /// `equal`. All times are in wall clock microseconds.
    complete_us: BTreeMap<u16, i64>,
    differences: u64,
    rows_repaired: u64,
    failure: Option<String>,
}

impl Entries {
    /// Returns when a ring partition was last fully repaired.
    fn time_of(&self, partition: u16) -> Option<i64> {
        let equal = self.equal.as_ref().filter(|(all, _)| all.binary_search(&partition).is_ok());
        self.complete_us.get(&partition).copied().or(equal.map(|(_, at)| *at))
    }

    /// Returns the time of `partitions` if it is that of the last complete round.
    fn common_time(&self, partitions: &[u16]) -> Option<i64> {
        let (all, at) = self.equal.as_ref()?;
        (self.complete_us.is_empty() && all == partitions).then_some(*at)
    }
}

/// The repair status of one table with one peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PeerRepairStatus {
    /// Keyspace and table.
    pub table: String,
    /// The host id of the peer.
    pub peer: String,
    /// The number of ring partitions that both nodes hold.
    pub partitions: usize,
    /// How many of them are known to have been fully repaired.
    pub complete: usize,
    /// Seconds since the least recent of those repairs. `None` until all have been repaired.
    pub oldest_s: Option<u64>,
    /// When each ring partition was last fully repaired, in milliseconds since the Unix epoch.
    pub complete_ms: BTreeMap<u16, i64>,
    /// Rows found to differ since the node started.
    pub differences: u64,
    /// Rows sent and received to repair them.
    pub rows_repaired: u64,
    /// Why the last session failed. `None` if it succeeded.
    pub failure: Option<String>,
}

impl RepairHistory {
    /// Loads the repair times of `store` from disk.
    pub(super) fn load(engine: &dyn Engine, store: StoreId) -> Self {
        let kept = exchange_times(engine, store).unwrap_or_else(|error| {
            tracing::warn!(%error, "the times of earlier repairs cannot be read");
            ExchangeTimes::new()
        });
        Self { entries: Mutex::default(), kept: Mutex::new((store, kept)) }
    }

    /// Records the outcome of a session.
    pub(super) fn note(&self, share: &SharedRanges, now_us: i64, failure: Option<String>) {
        let mut entries = self.entries.lock();
        let entry = entries.entry((share.table_epoch, share.peer)).or_default();
        if failure.is_none() {
            entry.complete_us.extend(share.partitions.iter().map(|number| (*number, now_us)));
        }
        entry.failure = failure;
    }

    /// Counts the rows that a session has found to differ, sent and received.
    pub(super) fn count(&self, table_epoch: TableEpoch, peer: HostId, found: ExchangeStats) {
        let mut entries = self.entries.lock();
        let entry = entries.entry((table_epoch, peer)).or_default();
        entry.differences += found.differences;
        entry.rows_repaired += found.pulled + found.pushed;
    }

    /// Records that this node has everything that the peer of each of `shares` had in it at `at_us`.
    /// The times of ring partitions that are no longer shared are dropped.
    pub(super) fn note_complete(&self, shares: &[SharedRanges], at_us: i64) {
        let mut entries = self.entries.lock();
        for share in shares {
            let entry = entries.entry((share.table_epoch, share.peer)).or_default();
            entry.equal = Some((share.partitions.clone(), at_us));
            entry.complete_us.clear();
            entry.failure = None;
        }
    }

    /// Returns when `store` last fully repaired a ring partition with a peer, in wall clock
    /// microseconds.
    pub(super) fn complete_us(
        &self,
        store: StoreId,
        table_epoch: TableEpoch,
        peer: HostId,
        partition: u16,
    ) -> Option<i64> {
        let entries = self.entries.lock();
        let known = entries.get(&(table_epoch, peer)).and_then(|it| it.time_of(partition));
        known.or_else(|| self.kept_us(store, table_epoch, peer))
    }

    fn kept_us(&self, store: StoreId, table_epoch: TableEpoch, peer: HostId) -> Option<i64> {
        let kept = self.kept.lock();
        let (_, times) = Some(&*kept).filter(|(of, _)| *of == store)?;
        times.get(&(table_epoch, peer)).copied()
    }

    /// Returns the last full repair time of each ring partition of `share` that has one.
    fn complete_of(&self, store: StoreId, share: &SharedRanges) -> BTreeMap<u16, i64> {
        let kept = self.kept_us(store, share.table_epoch, share.peer);
        let entries = self.entries.lock();
        let known = entries.get(&(share.table_epoch, share.peer));
        let complete_us = |number: &u16| known.and_then(|it| it.time_of(*number)).or(kept);
        let partitions = share.partitions.iter();
        partitions.filter_map(|number| Some((*number, complete_us(number)?))).collect()
    }

    /// Returns how many ring partitions of `share` have been fully repaired. If all have, also
    /// returns the time of the least recent repair.
    fn progress_of(&self, store: StoreId, share: &SharedRanges) -> (usize, Option<i64>) {
        let key = (share.table_epoch, share.peer);
        let common = self.entries.lock().get(&key).and_then(|it| it.common_time(&share.partitions));
        if common.is_some() {
            return (share.partitions.len(), common);
        }
        let complete_us = self.complete_of(store, share);
        let is_whole = complete_us.len() == share.partitions.len();
        let oldest_us = if is_whole { complete_us.values().min().copied() } else { None };
        (complete_us.len(), oldest_us)
    }

    /// Returns the updates to persist for `store`: times that are at least `step_us` newer than
    /// those on disk, and `None` for entries that no longer match any of `shares`.
    pub(super) fn news(
        &self,
        store: StoreId,
        shares: &[SharedRanges],
        step_us: i64,
    ) -> Vec<(TableEpoch, HostId, Option<i64>)> {
        let mut news = Vec::new();
        for share in shares {
            let (_, Some(oldest)) = self.progress_of(store, share) else { continue };
            let kept = self.kept_us(store, share.table_epoch, share.peer);
            if kept.is_none_or(|kept| oldest.saturating_sub(kept) >= step_us) {
                news.push((share.table_epoch, share.peer, Some(oldest)));
            }
        }
        let shared: BTreeSet<_> =
            shares.iter().map(|share| (share.table_epoch, share.peer)).collect();
        let kept = self.kept.lock();
        let ended = kept.1.keys().filter(|key| !shared.contains(key));
        news.extend(ended.map(|(table_epoch, peer)| (*table_epoch, *peer, None)));
        news
    }

    /// Records that the updates from [`Self::news`] are on disk.
    pub(super) fn keep(&self, store: StoreId, news: Vec<(TableEpoch, HostId, Option<i64>)>) {
        let mut kept = self.kept.lock();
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

    /// Returns the repair status of each of `shares` for `store`. Only with `by_partition` does it
    /// include the time of each ring partition.
    pub(super) fn show(
        &self,
        store: StoreId,
        shares: &[SharedRanges],
        now_us: i64,
        by_partition: bool,
    ) -> Vec<PeerRepairStatus> {
        let show = |share: &SharedRanges| {
            let (complete, oldest) = self.progress_of(store, share);
            let complete_us =
                if by_partition { self.complete_of(store, share) } else { BTreeMap::new() };
            let entries = self.entries.lock();
            let entry = entries.get(&(share.table_epoch, share.peer));
            PeerRepairStatus {
                table: share.table.clone(),
                peer: share.peer.to_string(),
                partitions: share.partitions.len(),
                complete,
                oldest_s: oldest.map(|at| (now_us - at).max(0).unsigned_abs() / 1_000_000),
                complete_ms: complete_us
                    .into_iter()
                    .map(|(number, us)| (number, us / 1_000))
                    .collect(),
                differences: entry.map_or(0, |entry| entry.differences),
                rows_repaired: entry.map_or(0, |entry| entry.rows_repaired),
                failure: entry.and_then(|entry| entry.failure.clone()),
            }
        };
        shares.iter().map(show).collect()
    }

    /// Clears the history and returns the deletions to persist.
    pub(super) fn forget(&self) -> Vec<(TableEpoch, HostId, Option<i64>)> {
        self.entries.lock().clear();
        let mut kept = self.kept.lock();
        let times = std::mem::take(&mut kept.1);
        times.into_keys().map(|(table_epoch, peer)| (table_epoch, peer, None)).collect()
    }

    /// Drops the in-memory history of the table epochs that `is_kept` rejects.
    pub(super) fn retain(&self, is_kept: impl Fn(TableEpoch) -> bool) {
        self.entries.lock().retain(|(table_epoch, _), _| is_kept(*table_epoch));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::simulated::MemoryDisk;

    const STORE: StoreId = StoreId(7);

    fn all() -> SharedRanges {
        let peer = HostId(uuid::Uuid::from_u128(2));
        let table_epoch = TableEpoch { table: 1, epoch: 0 };
        SharedRanges { table_epoch, table: "k.t".to_owned(), peer, partitions: vec![1, 2] }
    }

    fn history() -> RepairHistory {
        RepairHistory::load(&MemoryDisk::new().open(), STORE)
    }

    #[test]
    fn the_oldest_repair_time_is_known_once_every_partition_is_repaired() {
        let all = all();
        let history = history();
        history.note(&all.of(vec![1]), 1_000_000, None);
        history.count(
            all.table_epoch,
            all.peer,
            ExchangeStats { differences: 3, pulled: 0, pushed: 0 },
        );
        history.note(&all.of(vec![2]), 2_000_000, Some("silent".to_owned()));
        let shown = &history.show(STORE, std::slice::from_ref(&all), 9_000_000, false)[0];
        assert_eq!((shown.partitions, shown.complete, shown.oldest_s), (2, 1, None));
        assert_eq!((shown.differences, shown.failure.as_deref()), (3, Some("silent")));
        history.note(&all.of(vec![2]), 4_000_000, None);
        let shown = &history.show(STORE, std::slice::from_ref(&all), 9_000_000, false)[0];
        assert_eq!((shown.complete, shown.oldest_s, &shown.failure), (2, Some(8), &None));
        history.note(&all.of(vec![1]), 6_000_000, None);
        assert_eq!(history.complete_us(STORE, all.table_epoch, all.peer, 1), Some(6_000_000));
        history.retain(|_| false);
        assert_eq!(history.show(STORE, &[all], 9_000_000, false)[0].complete, 0);
    }

    #[test]
    fn a_complete_round_gives_a_time_only_in_the_compared_partitions() {
        let all = all();
        let history = history();
        let times = || [1, 2].map(|it| history.complete_us(STORE, all.table_epoch, all.peer, it));
        history.note_complete(&[all.of(vec![1])], 5);
        assert_eq!((times(), history.progress_of(STORE, &all)), ([Some(5), None], (1, None)));
        history.note(&all.of(vec![2]), 6, None);
        history.note_complete(std::slice::from_ref(&all), 7);
        assert_eq!((times(), history.progress_of(STORE, &all)), ([Some(7); 2], (2, Some(7))));
        history.note(&all.of(vec![2]), 8, None);
        assert_eq!((times(), history.progress_of(STORE, &all)), ([Some(7), Some(8)], (2, Some(7))));
        history.forget();
        assert_eq!(times(), [None; 2]);
    }

    #[test]
    fn persisted_times_apply_only_to_their_store_and_until_superseded() {
        let all = all();
        let history = history();
        let news = |step_us| history.news(STORE, std::slice::from_ref(&all), step_us);
        history.note(&all.of(vec![1]), 5, None);
        assert_eq!(news(0), [], "one partition was never exchanged");
        history.note(&all.of(vec![2]), 9, None);
        assert_eq!(news(10), [(all.table_epoch, all.peer, Some(5))]);
        history.keep(STORE, news(10));
        history.note(&all.of(vec![1]), 14, None);
        assert_eq!((news(5), news(4).len()), (Vec::new(), 1));
        history.retain(|_| false);
        let complete_us = |store| history.complete_us(store, all.table_epoch, all.peer, 1);
        assert_eq!((complete_us(STORE), complete_us(StoreId(8))), (Some(5), None));
        assert_eq!(history.news(STORE, &[], 10), [(all.table_epoch, all.peer, None)]);
        history.keep(StoreId(8), Vec::new());
        assert_eq!(complete_us(STORE), None);
    }
}
