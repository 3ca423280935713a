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

use parking_lot::Mutex;
use repair::completeness::{Completeness, CompletenessByPeer};
use ring::{HostId, StoreId};
use schema::Snapshot;

use super::AntiEntropy;
use super::session::SessionOutcome;
use super::shared_ranges::shares_with;

/// The complete rounds with each peer, and the gaps in the current requested round.
#[derive(Debug, Default)]
pub(super) struct VerifiedRounds(Mutex<State>);

/// The start of a comparison. It must be taken before the comparison's metadata snapshot.
#[derive(Debug, Clone, Copy)]
pub(super) struct RoundStart {
    pub(super) wall_us: i64,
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
            let mut state = self.0.lock();
            state.unsent.insert(peer);
            state.unreceived.insert(peer);
        }
    }

    /// Records that `peer` may have rows that the current round has not fetched.
    pub(super) fn note_unreceived(&self, peer: HostId) {
        self.0.lock().unreceived.insert(peer);
    }

    /// Records that `peer` has everything that this node had at `start`.
    pub(super) fn note_sent(&self, start: RoundStart, snapshot: &Snapshot, peer: HostId) {
        let mut state = self.0.lock();
        state.sent.extend(VerifiedRound::of(start, snapshot, peer).map(|round| (peer, round)));
        state.sent.retain(|host, _| snapshot.member(*host).is_some());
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
        let Some(snapshot) = self.node.cluster.snapshot() else { return BTreeMap::new() };
        let peers = placement_epochs(&snapshot, self.node.cluster.me());
        let store = self.node.replica.store_identity().store;
        let state = self.verified.0.lock();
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
    pub fn unverified_seconds(&self) -> BTreeMap<HostId, f64> {
        let now_us = self.node.clock.wall_us();
        let uptime = self.uptime();
        let since = |at_us: i64| {
            std::time::Duration::from_micros(now_us.saturating_sub(at_us).max(0).unsigned_abs())
        };
        let peers = self.completeness().into_iter();
        peers.map(|(peer, it)| (peer, it.sent_us.map_or(uptime, since).as_secs_f64())).collect()
    }

    /// Records a peer's report that this node has everything that the peer had at `at_us`, in the
    /// ring partitions that they shared in a metadata epoch.
    pub(super) fn note_received(&self, snapshot: &Snapshot, peer: HostId, at_us: i64, epoch: u64) {
        let me = self.node.cluster.me();
        let now = self.round_start();
        if placement_epochs(snapshot, me).get(&peer).is_none_or(|placed| *placed > epoch) {
            return;
        }
        let start = RoundStart { wall_us: now.wall_us.min(at_us), ..now };
        self.history.note_complete(&shares_with(snapshot, me, peer), start.wall_us);
        let received = &mut self.verified.0.lock().received;
        received.extend(VerifiedRound::of(start, snapshot, peer).map(|round| (peer, round)));
        received.retain(|host, _| snapshot.member(*host).is_some());
    }

    /// Returns the current time and store.
    pub(super) fn round_start(&self) -> RoundStart {
        RoundStart {
            wall_us: self.node.clock.wall_us(),
            store: self.node.replica.store_identity().store,
        }
    }

    /// Starts to track a requested round. Only one runs at a time.
    pub(super) fn begin_verifying(&self) -> RoundStart {
        let start = self.round_start();
        let mut state = self.verified.0.lock();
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
        let sharing = placement_epochs(snapshot, self.node.cluster.me());
        let mut state = self.verified.0.lock();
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
