//! Records when the last complete round of anti-entropy with each peer began, for the staleness
//! views. [`repair::completeness`] explains what the times mean.
//!
//! The repair history cannot serve for this, because it holds the ends of sessions. A write that
//! arrives during a session may not have been compared. The times here are kept in memory only.
//!
//! Invariant: a time is reported only while both nodes have the stores that were compared, and the
//! replica sets of their shared ring partitions are unchanged. Tables that were created after the
//! round began need no comparison, because they had no rows then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use repair::completeness::{Completeness, CompletenessByPeer};
use ring::{HostId, StoreId};
use schema::Snapshot;

use super::AntiEntropy;
use super::session::SessionOutcome;

/// The complete rounds with each peer, and the gaps in the current round.
#[derive(Debug, Default)]
pub(super) struct VerifiedRounds(Mutex<State>);

/// The start of a comparison. It must be taken before the comparison's metadata snapshot.
#[derive(Debug, Clone, Copy)]
pub(super) struct RoundStart {
    wall_us: i64,
    store: StoreId,
}

#[derive(Debug, Default)]
struct State {
    sent: BTreeMap<HostId, VerifiedRound>,
    received: BTreeMap<HostId, VerifiedRound>,
    /// The peers to which the current round may not have sent everything.
    unsent: BTreeSet<HostId>,
    /// The peers from which the current round may not have received everything.
    unreceived: BTreeSet<HostId>,
}

#[derive(Debug, Clone, Copy)]
struct VerifiedRound {
    start: RoundStart,
    peer_store: StoreId,
    metadata_epoch: u64,
}

impl VerifiedRounds {
    /// Records the outcome of a session of the current round.
    pub(super) fn note_session(&self, peer: HostId, outcome: &SessionOutcome) {
        if outcome.failure.is_some() || outcome.is_peer_lacking {
            self.note_failed(peer);
        } else if outcome.has_skipped_rows {
            self.note_unreceived(peer);
        }
    }

    /// Records that the current round proves nothing about `peer`.
    pub(super) fn note_failed(&self, peer: HostId) {
        let mut state = self.state();
        state.unsent.insert(peer);
        state.unreceived.insert(peer);
    }

    /// Records that `peer` may have rows that the current round has not fetched.
    pub(super) fn note_unreceived(&self, peer: HostId) {
        self.state().unreceived.insert(peer);
    }

    /// Records that a peer's request had the digests that this node computed after `start`. The
    /// peer computed its digests at an unknown earlier time, so this proves only one direction.
    pub(super) fn note_equal(&self, start: RoundStart, snapshot: &Snapshot, peer: HostId) {
        let mut state = self.state();
        state.sent.extend(VerifiedRound::of(start, snapshot, peer).map(|round| (peer, round)));
        state.sent.retain(|host, _| snapshot.member(*host).is_some());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl VerifiedRound {
    fn of(start: RoundStart, snapshot: &Snapshot, peer: HostId) -> Option<Self> {
        let peer_store = snapshot.member(peer)?.store;
        Some(Self { start, peer_store, metadata_epoch: snapshot.epoch() })
    }
}

impl AntiEntropy {
    /// Returns what this node knows about each peer with which it shares ring partitions.
    pub fn completeness(&self) -> CompletenessByPeer {
        let Some(snapshot) = self.cluster.snapshot() else { return BTreeMap::new() };
        let peers = placement_epochs(&snapshot, self.cluster.me());
        let (store, state) = (self.replica.store_identity().store, self.verified.state());
        let of_peer = |(peer, placed): (HostId, u64)| {
            let is_valid = |round: &&VerifiedRound| {
                round.start.store == store
                    && snapshot.member(peer).is_some_and(|it| it.store == round.peer_store)
                    && round.metadata_epoch >= placed
            };
            let [sent_us, received_us] = [&state.sent, &state.received]
                .map(|rounds| rounds.get(&peer).filter(is_valid).map(|it| it.start.wall_us));
            (peer, Completeness { sent_us, received_us })
        };
        peers.into_iter().map(of_peer).collect()
    }

    /// Returns the seconds for which each peer may have lacked writes of this node. They are counted
    /// from this node's start if no round is known to be complete.
    ///
    /// Only the peers with which this node starts the rounds are included. The other side of a
    /// round cannot tell that it was complete, unless no row differed.
    pub fn unverified_seconds(&self) -> BTreeMap<HostId, f64> {
        let (me, now_us) = (self.cluster.me(), self.clock.wall_us());
        let uptime = self.clock.now().saturating_duration_since(self.begun);
        let since = |at_us: i64| {
            std::time::Duration::from_micros(now_us.saturating_sub(at_us).max(0).unsigned_abs())
        };
        let peers = self.completeness().into_iter().filter(|(peer, _)| me < *peer);
        peers.map(|(peer, it)| (peer, it.sent_us.map_or(uptime, since).as_secs_f64())).collect()
    }

    /// Returns the current time and store.
    pub(super) fn round_start(&self) -> RoundStart {
        RoundStart { wall_us: self.clock.wall_us(), store: self.replica.store_identity().store }
    }

    /// Starts to track a round. The caller holds the lock that keeps rounds from overlapping.
    pub(super) fn begin_verifying(&self) -> RoundStart {
        let start = self.round_start();
        let mut state = self.verified.state();
        state.unsent.clear();
        state.unreceived.clear();
        start
    }

    /// Ends a round that has compared all tables of `snapshot` with `peers`.
    pub(super) fn finish_verifying(
        &self,
        start: RoundStart,
        snapshot: &Snapshot,
        peers: &[HostId],
    ) {
        // A peer without shared tables got no request, so it may know tables that this node lacks.
        let sharing = placement_epochs(snapshot, self.cluster.me());
        let mut state = self.verified.state();
        let State { sent, received, unsent, unreceived } = &mut *state;
        for (rounds, gaps) in [(sent, &*unsent), (received, &*unreceived)] {
            for peer in peers.iter().filter(|it| sharing.contains_key(it) && !gaps.contains(it)) {
                rounds.extend(VerifiedRound::of(start, snapshot, *peer).map(|it| (*peer, it)));
            }
            rounds.retain(|host, _| snapshot.member(*host).is_some());
        }
    }
}

/// Returns the peers that share ring partitions of a table with `me`. Each has the last metadata
/// epoch in which the replica set of one of those ring partitions changed.
fn placement_epochs(snapshot: &Snapshot, me: HostId) -> BTreeMap<HostId, u64> {
    let mut epochs: BTreeMap<HostId, u64> = BTreeMap::new();
    for keyspace in snapshot.keyspaces.values().filter(|it| !it.tables.is_empty()) {
        for (partition, placed) in
            snapshot.ring.partitions().iter().zip(&snapshot.value.partition_states)
        {
            let replicas = keyspace.placement.replicas(partition);
            if replicas.contains(&me) {
                for peer in replicas.iter().filter(|host| **host != me) {
                    let epoch = epochs.entry(*peer).or_default();
                    *epoch = placed.since.max(*epoch);
                }
            }
        }
    }
    epochs
}
