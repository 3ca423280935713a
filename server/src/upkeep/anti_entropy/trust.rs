//! Keeps this node's [journal](repair::journal): collects the committed changes, and decides how long
//! the trust in a peer lasts.
//!
//! Invariant: a peer is trusted only for rows that it keeps. A node deletes the rows of a ring
//! partition that has moved away, so the trust ends if the peer may have done that.
//!
//! A table that has no rows yet needs no comparison, so all its replicas are trusted. A clean stop
//! saves the journal. After a crash, the stored rows of all other tables must be compared.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use repair::compare::Span;
use repair::journal::{Journal, Position};
use ring::{HostId, PartitionId, Placement, StoreId};
use schema::{EpochState, Snapshot, TableEpoch, TableId};
use tokio::sync::watch;
use tokio::time::Instant;

use super::shared_ranges::{shares, shares_with, table_epoch_of};
use super::spans::{parts_where, spans_of};
use super::{AntiEntropy, AntiEntropyOptions};
use crate::faults::Fault;
use crate::replica::occupied_tables;
use crate::store::records::saved;

/// A hash is recognized for at least this time, and for four intervals. A round that catches up
/// after an outage takes minutes, and must then recognize the writes that have arrived meanwhile.
const HASH_LIFETIME: Duration = Duration::from_mins(10);

/// The changes of an idle node are collected this often.
const COLLECT_PAUSE: Duration = Duration::from_secs(5);

/// The most that a stopping node writes.
const SAVED_BYTES_MAX: usize = 32 << 20;

/// A future replica needs this many metadata epochs to lose its rows and become a replica after all.
const EPOCHS_TO_RETURN: u64 = 4;

/// The journal, and the metadata that its trust fits.
pub(super) struct Trust {
    state: Mutex<State>,
    /// Changes when a large segment is added.
    pub(super) grown: watch::Sender<()>,
}

struct State {
    journal: Journal,
    followed: Option<Arc<Snapshot>>,
    /// The table epochs that may have had rows at a position. `None` if that is unknown.
    occupied: Option<(BTreeSet<TableEpoch>, Position)>,
    /// When a comparison that each peer started last made a span trusted.
    acknowledged: BTreeMap<HostId, Instant>,
}

impl Trust {
    pub(super) fn new(options: &AntiEntropyOptions, random: u64) -> Self {
        // A hash must be forgotten before its tombstone can be purged.
        let lifetime = HASH_LIFETIME.max(options.interval * 4).min(options.age_max / 2);
        let journal = Journal::new(options.journal_bytes, lifetime, random);
        let state =
            State { journal, followed: None, occupied: None, acknowledged: BTreeMap::new() };
        Self { state: Mutex::new(state), grown: watch::Sender::default() }
    }
}

impl State {
    /// Trusts all replicas of the table epochs that had no rows at `since`.
    fn trust_new_tables(&mut self, snapshot: &Snapshot, me: HostId, since: Position) {
        let Some((occupied, _)) = &mut self.occupied else { return };
        occupied
            .retain(|it| snapshot.epoch_state(TableId(it.table), it.epoch) != EpochState::Ended);
        let tables = snapshot.keyspaces.values().flat_map(|entry| entry.tables.values());
        let tables = tables.map(|table| table_epoch_of(table));
        let new: BTreeSet<_> = tables.filter(|table_epoch| occupied.insert(*table_epoch)).collect();
        if new.is_empty() {
            return;
        }
        for share in shares(snapshot, me).into_iter().filter(|it| new.contains(&it.table_epoch)) {
            let Some(member) = snapshot.member(share.peer) else { continue };
            self.journal.track(member.host, member.store);
            self.journal.trust(member.host, member.store, &spans_of(snapshot, &[share]), since);
        }
    }
}

impl AntiEntropy {
    /// Continues the journal of the last run, if that stopped cleanly. Call it after the metadata on
    /// disk has been loaded. `first_sequence` is that of [`OpenStore`](crate::store::OpenStore).
    pub fn resume(&self, first_sequence: u64) {
        let (engine, me) = (self.replica.engine().as_ref(), self.cluster.me());
        let saved = saved::journal(engine, self.replica.store_identity().store, first_sequence);
        let has_crashed = saved.is_none();
        if let Some(saved) = saved {
            self.journal(|journal| journal.restore(saved));
        }
        if self.cluster.snapshot().is_none() {
            self.journal(Journal::reset);
        }
        let position = self.seal();
        self.trust.state.lock().occupied = occupied_tables(engine).ok().map(|it| (it, position));
        let Some(snapshot) = self.follow() else { return };
        if has_crashed && self.options.faults.on(Fault::TrustAfterCrash) {
            for member in &snapshot.value.members {
                let spans = spans_of(&snapshot, &shares_with(&snapshot, me, member.host));
                self.trust(member.host, member.store, &spans, self.seal());
            }
        }
    }

    /// Saves the journal. Call it after the commit loop has ended.
    pub fn save_journal(&self) {
        self.follow();
        self.seal();
        let empty = Journal::new(0, Duration::ZERO, 0);
        let journal = self.journal(|journal| std::mem::replace(journal, empty));
        let (engine, store) = (self.replica.engine().as_ref(), self.replica.store_identity().store);
        if let Err(error) = saved::save_journal(engine, store, &journal.save(SAVED_BYTES_MAX)) {
            tracing::info!(%error, "could not save the journal: the next start compares all rows");
        }
    }

    /// Runs `work` with the journal locked.
    pub(super) fn journal<T>(&self, work: impl FnOnce(&mut Journal) -> T) -> T {
        work(&mut self.trust.state.lock().journal)
    }

    /// Adds the committed changes to the journal, and returns the position after them.
    pub(super) fn seal(&self) -> Position {
        let uptime = self.uptime();
        self.journal(|journal| {
            let (segments, has_dropped) = self.replica.commits().recent().take();
            if has_dropped {
                journal.reset();
            }
            for changes in segments {
                journal.push(changes, uptime);
            }
            if self.options.faults.on(Fault::DropOverflow) {
                journal.skip_if_full();
            }
            journal.trim(uptime);
            journal.end()
        })
    }

    /// Keeps the journal current, and drops abandoned trees. Runs until the task is dropped.
    pub(super) async fn keep_collecting(&self) {
        let mut epochs = self.cluster.watch_epoch();
        loop {
            tokio::select! {
                biased;
                Ok(()) = epochs.changed() => {}
                () = self.replica.commits().recent().filled() => {}
                () = tokio::time::sleep(COLLECT_PAUSE) => {}
            }
            self.follow();
            self.seal();
            self.trees.expire(self.clock.now());
            self.trust.grown.send_replace(());
        }
    }

    /// Returns the newest metadata, after withdrawing the trust that it ends.
    pub(super) fn follow(&self) -> Option<Arc<Snapshot>> {
        let mut state = self.trust.state.lock();
        let (end, now) = (state.journal.end(), self.cluster.snapshot());
        // A node stores no rows of a table that its metadata does not have yet.
        let since = state.occupied.as_mut().map(|(_, position)| std::mem::replace(position, end));
        let now = now?;
        let before = state.followed.replace(Arc::clone(&now));
        if before.as_ref().is_none_or(|before| !Arc::ptr_eq(before, &now)) {
            let before = before.as_ref().unwrap_or(&now);
            let is_member = |host, store| now.member(host).is_some_and(|it| it.store == store);
            let is_replanned = before.value.layouts != now.value.layouts;
            state.journal.retain(is_member, |host, span| {
                parts_where(&now, span, |placement, partition| {
                    has_kept((before, &now), is_replanned, placement, partition, host)
                })
            });
            state.acknowledged.retain(|host, _| now.member(*host).is_some());
            since.inspect(|since| state.trust_new_tables(&now, self.cluster.me(), *since));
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
            journal.track(peer, store);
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
            self.trust.state.lock().acknowledged.insert(peer, self.clock.now());
            self.trust(peer, store, spans, since);
        }
    }

    /// When a comparison that the peer has made last increased the trust in it.
    pub(super) fn acknowledged_at(&self, peer: HostId) -> Option<Instant> {
        self.trust.state.lock().acknowledged.get(&peer).copied()
    }

    /// Returns the indexes of the hashes that the journal does not know.
    pub(super) fn unknown_of(&self, hashes: &[u8]) -> Vec<u32> {
        let hashes = (0..).zip(hashes.as_chunks().0);
        self.journal(|journal| {
            let unknown = hashes.filter(|(_, hash)| !journal.knows(u64::from_be_bytes(**hash)));
            unknown.map(|(index, _)| index).collect()
        })
    }

    /// Records the hashes of stored content that is sent to a peer.
    pub(in crate::upkeep) fn note_sent(&self, hashes: impl Iterator<Item = u64>) {
        let (uptime, hashes) = (self.uptime(), hashes.collect::<Vec<_>>());
        self.journal(|journal| hashes.into_iter().for_each(|it| journal.note_sent(it, uptime)));
    }
}

/// Whether `host` has certainly kept its rows of a ring partition between two snapshots. This node
/// may not have seen the metadata in between. `placement` is that of the later snapshot.
fn has_kept(
    (before, now): (&Snapshot, &Snapshot),
    is_replanned: bool,
    placement: &Placement,
    partition: PartitionId,
    host: HostId,
) -> bool {
    let [was, is] = [before, now].map(|it| &it.value.partition_states[partition.index()]);
    let (epochs, has_changed) = (now.epoch().abs_diff(before.epoch()), was.since != is.since);
    if placement.old(partition).contains(&host) {
        return !has_changed || epochs < EPOCHS_TO_RETURN;
    }
    let was_withdrawn = was.joint.is_some() && has_changed;
    placement.is_kept_by(partition, host) && !was_withdrawn && (epochs < 2 || !is_replanned)
}
