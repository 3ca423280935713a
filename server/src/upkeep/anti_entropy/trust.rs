//! Keeps this node's [journal](repair::journal): follows the commits, and decides how long the
//! trust in a peer lasts.
//!
//! Invariant: a peer is trusted only for rows that it keeps. A node deletes the rows of a ring
//! partition that has moved away, so the trust ends if the peer may have done that.
//!
//! A table that has no rows yet needs no comparison, so all its replicas are trusted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use repair::compare::Span;
use repair::journal::{Journal, KnownHashes, Position};
use ring::{HostId, PartitionId, Placement, StoreId};
use schema::{EpochState, Snapshot, TableEpoch, TableId};
use tokio::sync::watch;
use tokio::time::Instant;

use super::shared_ranges::shares;
use super::spans::{parts_where, spans_of};
use super::stored_trust::{LIMIT_BYTES_MIN, Saved};
use super::{AntiEntropy, AntiEntropyOptions};
use crate::store::journal::JournalRecords;
use crate::store::occupied::occupied_tables;

/// A hash is recognized for at least this time, and for four intervals. A round that catches up
/// after an outage takes minutes, and must then recognize the writes that have arrived meanwhile.
const HASH_LIFETIME: Duration = Duration::from_mins(10);

/// The hashes of an idle node are collected this often.
const COLLECT_PAUSE: Duration = Duration::from_secs(5);

/// A future replica needs this many metadata epochs to lose its rows and become a replica after
/// all.
const EPOCHS_TO_RETURN: u64 = 4;

/// The journal, and the metadata that its trust fits.
pub(super) struct Trust {
    state: Mutex<State>,
    pub(super) saved: Mutex<Saved>,
    /// The latest limit of the journal's size.
    pub(super) limit_bytes: AtomicU64,
    /// Changes when many changes have been added.
    pub(super) grown: watch::Sender<()>,
}

struct State {
    journal: Journal,
    known: KnownHashes,
    followed: Option<Arc<Snapshot>>,
    /// The table epochs that may have had rows at a position. `None` if that is unknown.
    occupied: Option<(BTreeSet<TableEpoch>, Position)>,
    /// When a comparison that each peer started last made a span trusted.
    acknowledged: BTreeMap<HostId, Instant>,
}

impl Trust {
    pub(super) fn new(options: &AntiEntropyOptions, records: &JournalRecords, random: u64) -> Self {
        let state = Mutex::new(State {
            journal: Journal::new(records.at_start.clone(), random),
            known: KnownHashes::new(hashes_in(options.memory_bytes), HASH_LIFETIME),
            followed: None,
            occupied: None,
            acknowledged: BTreeMap::new(),
        });
        let saved = Mutex::new(Saved { revision: 0, first: records.at_start.start });
        let limit_bytes = options.journal_bytes.unwrap_or(LIMIT_BYTES_MIN).into();
        Self { state, saved, limit_bytes, grown: watch::Sender::default() }
    }
}

impl State {
    /// Trusts all replicas of the table epochs that had no rows at `since`.
    fn trust_new_tables(&mut self, snapshot: &Snapshot, me: HostId, since: Position) {
        let Some((occupied, _)) = &mut self.occupied else { return };
        occupied
            .retain(|it| snapshot.epoch_state(TableId(it.table), it.epoch) != EpochState::Ended);
        let tables = snapshot.keyspaces.values().flat_map(|entry| entry.tables.values());
        let tables = tables.map(|table| table.table_epoch());
        let new: BTreeSet<_> = tables.filter(|table_epoch| occupied.insert(*table_epoch)).collect();
        if new.is_empty() {
            return;
        }
        for share in shares(snapshot, me).into_iter().filter(|it| new.contains(&it.table_epoch)) {
            let Some(member) = snapshot.member(share.peer) else { continue };
            self.journal.trust(member.host, member.store, &spans_of(snapshot, &[share]), since);
        }
    }
}

impl AntiEntropy {
    /// Continues the journal of the last run. Call it after the metadata on disk has been loaded.
    pub fn resume(&self) {
        if let Some(snapshot) = self.node.cluster.snapshot() {
            self.restore_trust(&snapshot);
        }
        let position = self.collect_changes();
        let engine = self.node.replica.engine().as_ref();
        self.trust.state.lock().occupied = occupied_tables(engine).ok().map(|it| (it, position));
        self.follow();
    }

    /// Runs `work` with the journal locked.
    pub(super) fn journal<T>(&self, work: impl FnOnce(&mut Journal) -> T) -> T {
        work(&mut self.trust.state.lock().journal)
    }

    /// Collects the new hashes, and returns a position before which all changes can be read.
    /// Another lane may already have acknowledged a later change.
    pub(super) fn collect_changes(&self) -> Position {
        let uptime = self.uptime();
        let mut state = self.trust.state.lock();
        let (end, hashes) = self.node.replica.commits().journal().take();
        state.known.extend(&hashes, uptime);
        state.journal.extend_to(end);
        state.journal.end()
    }

    /// Like [`Self::collect_changes`], but the position also follows every readable change.
    pub(super) async fn collect_all_changes(&self) -> Position {
        self.node.replica.commits().journal().wait_for_open().await;
        self.collect_changes()
    }

    /// Forgets all hashes, because the rows of some have been removed.
    pub(super) fn forget_hashes(&self) {
        self.collect_changes();
        self.trust.state.lock().known.clear();
    }

    /// Whether a peer should be asked about the new changes now, before it forgets their hashes or
    /// they overflow the journal.
    pub(super) fn is_pressing(&self, peer: HostId) -> bool {
        let known = hashes_in(self.options.memory_bytes) as u64;
        let count = self.journal(|journal| journal.count_new(peer));
        count > known / 8 || self.fills_quarter(count)
    }

    /// Whether this many changes take over a quarter of the journal's limit.
    pub(super) fn fills_quarter(&self, count: u64) -> bool {
        let bytes = count * self.node.replica.commits().journal().bytes_per_change();
        bytes > self.trust.limit_bytes.load(Ordering::Relaxed) / 4
    }

    /// Keeps the journal current, and drops abandoned trees. Runs until the task is dropped.
    pub(super) async fn keep_collecting(&self) {
        let mut epochs = self.node.cluster.watch_epoch();
        loop {
            tokio::select! {
                biased;
                Ok(()) = epochs.changed() => {}
                () = self.node.replica.commits().journal().filled() => {}
                () = tokio::time::sleep(COLLECT_PAUSE) => {}
            }
            self.follow();
            self.collect_changes();
            self.trees.expire(self.node.clock.now());
            self.trust.grown.send_replace(());
        }
    }

    /// Returns the newest metadata, after withdrawing the trust that it ends.
    pub(super) fn follow(&self) -> Option<Arc<Snapshot>> {
        let mut state = self.trust.state.lock();
        let end = state.journal.end();
        let now = self.node.cluster.snapshot();
        // A node stores no rows of a table that its metadata does not have yet.
        let since = state.occupied.as_mut().map(|(_, position)| std::mem::replace(position, end));
        let now = now?;
        let before = state.followed.replace(Arc::clone(&now));
        if before.as_ref().is_none_or(|before| !Arc::ptr_eq(before, &now)) {
            let before = before.as_ref().unwrap_or(&now);
            let is_replanned = before.value.layouts != now.value.layouts;
            withdraw(&mut state.journal, &now, |keyspace, placement, host| {
                let old = before.keyspaces.get(keyspace).map(|it| &it.placement);
                let is_lost = |partition: &PartitionId| {
                    old.is_none_or(|old| old.is_kept_by(*partition, host))
                        && !has_kept(before, &now, is_replanned, placement, *partition, host)
                };
                now.ring.partitions().iter().filter(is_lost).collect()
            });
            // A hash must be forgotten before its tombstone can be purged.
            let wait = now.shortest_wait(self.options.age_max * 2);
            state.known.set_lifetime(HASH_LIFETIME.max(self.options.interval * 4).min(wait / 4));
            state.acknowledged.retain(|host, _| now.member(*host).is_some());
            since.inspect(|since| state.trust_new_tables(&now, self.node.cluster.me(), *since));
        }
        Some(now)
    }

    /// Records that a peer's store has everything that this node had in `spans` at `since`.
    pub(super) fn trust(&self, peer: HostId, store: StoreId, spans: &[Span], since: Position) {
        self.follow();
        let State { journal, followed: Some(snapshot), .. } = &mut *self.trust.state.lock() else {
            return;
        };
        if snapshot.member(peer).is_some_and(|member| member.store == store) {
            let kept = |span| parts_where(snapshot, span, |it, number| it.is_kept_by(number, peer));
            journal.trust(peer, store, &spans.iter().flat_map(kept).collect::<Vec<_>>(), since);
        }
    }

    /// Like [`Self::trust`], for a comparison that the peer has made.
    pub(super) fn note_acknowledged(
        &self,
        peer: HostId,
        store: StoreId,
        spans: &[Span],
        since: Position,
    ) {
        if !self.journal(|journal| journal.untrusted(peer, spans)).is_empty() {
            self.trust.state.lock().acknowledged.insert(peer, self.node.clock.now());
            self.trust(peer, store, spans, since);
        }
    }

    /// When a comparison that the peer has made last increased the trust in it.
    pub(super) fn acknowledged_at(&self, peer: HostId) -> Option<Instant> {
        self.trust.state.lock().acknowledged.get(&peer).copied()
    }

    /// Returns the indexes of the hashes that this node does not know.
    pub(super) fn unknown_of(&self, hashes: &[u8]) -> Vec<u32> {
        let hashes = (0..).zip(hashes.as_chunks().0);
        let known = &self.trust.state.lock().known;
        let unknown = hashes.filter(|(_, hash)| !known.contains(u64::from_be_bytes(**hash)));
        unknown.map(|(index, _)| index).collect()
    }

    /// Records the hashes of stored content that is sent to a peer. The peer's own change then
    /// needs no comparison with this node.
    pub(in crate::upkeep) fn note_sent(&self, hashes: impl Iterator<Item = u64>) {
        let uptime = self.uptime();
        let hashes = hashes.collect::<Vec<_>>();
        self.trust.state.lock().known.extend(&hashes, uptime);
    }
}

/// Ends the trust in the stores and table epochs that `snapshot` lacks, and in the ring partitions
/// that `lost` returns for a keyspace and a peer. The other spans are not visited.
pub(super) fn withdraw(
    journal: &mut Journal,
    snapshot: &Snapshot,
    lost: impl Fn(&str, &Placement, HostId) -> Vec<PartitionId>,
) {
    journal.retain(|host, store, trusted| {
        let mut by_keyspace = BTreeMap::new();
        trusted.retain(|table, epoch, spans| {
            let table = snapshot.table_by_id(TableId(table)).filter(|it| it.epoch == epoch);
            let keyspace = table.and_then(|it| snapshot.keyspaces.get_key_value(&it.keyspace));
            let Some((name, entry)) = keyspace else { return false };
            let partitions =
                by_keyspace.entry(name).or_insert_with(|| lost(name, &entry.placement, host));
            for partition in partitions {
                spans.remove(&snapshot.ring.partitions().tokens_of(*partition));
            }
            true
        });
        snapshot.member(host).is_some_and(|member| member.store == store)
    });
}

/// Returns the size of a generation of hashes. Each of the two has a table whose length is a power
/// of two, with nine bytes per entry, and fills seven eighths of it.
fn hashes_in(memory_bytes: usize) -> usize {
    (1 << (memory_bytes / 16).max(8).ilog2()) / 8 * 7
}

/// Whether `host` has certainly kept its rows of a ring partition between two snapshots. This node
/// may not have seen the metadata in between. `placement` is that of the later snapshot.
fn has_kept(
    before: &Snapshot,
    now: &Snapshot,
    is_replanned: bool,
    placement: &Placement,
    partition: PartitionId,
    host: HostId,
) -> bool {
    let [was, is] = [before, now].map(|it| &it.value.partition_states[partition.index()]);
    let epochs = now.epoch().abs_diff(before.epoch());
    let has_changed = was.since != is.since;
    if placement.old(partition).contains(&host) {
        return !has_changed || epochs < EPOCHS_TO_RETURN;
    }
    let was_withdrawn = was.joint.is_some() && has_changed;
    placement.is_kept_by(partition, host) && !was_withdrawn && (epochs < 2 || !is_replanned)
}
