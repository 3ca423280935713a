//! Anti-entropy with peers of earlier releases, during a rolling upgrade.
//!
//! The protocol is in [`repair::exchange`], and the trees come from
//! [`Digests`](crate::replica::Digests). Every round compares whole ring partitions. Of each pair of
//! nodes, the one with the lower host id starts it, unless the other knows of writes without hints.

mod answer;
mod session;

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt, stream};
use repair::exchange::Mode;
use ring::HostId;

pub use self::answer::RepairRequestHeader;
use super::AntiEntropy;
use super::session::SessionOutcome;
use super::shared_ranges::{SharedRanges, shares_with};
use crate::cluster::Feature;

/// A special `age_max`: digests of any age are accepted, but missing ones are computed faster than
/// in background repair, because something waits for them.
pub(super) const STREAMING_AGE_MAX: Duration = Duration::from_millis(u64::MAX);

/// The maximum number of ring partitions in one session. The peer may have to scan all of them.
const PARTITIONS_TOGETHER: usize = 64;

/// After a round, the node sleeps for this multiple of the time that it spent reading, up to
/// `REST_MAX`. On a busy table, every round rescans the buckets of the writes in flight.
const RESTS: u32 = 50;
const REST_MAX: Duration = Duration::from_mins(10);

impl AntiEntropy {
    /// Whether a peer is known to run an earlier release.
    pub(super) fn is_legacy(&self, peer: HostId) -> bool {
        self.cluster.supports(peer, Feature::Journal) == Some(false)
    }

    /// Returns the live peers that run an earlier release.
    pub(super) fn legacy_peers(&self) -> BTreeSet<HostId> {
        self.cluster.alive().iter().copied().filter(|peer| self.is_legacy(*peer)).collect()
    }

    /// Runs the sessions that this node is responsible for. Returns the minimum pause afterwards.
    pub(super) async fn legacy_round(&self) -> Duration {
        let (me, mut peers) = (self.cluster.me(), self.legacy_peers());
        let missed = self.replica.missed_unhinted().take(&peers);
        peers.retain(|peer| me < *peer || missed.contains(peer));
        if peers.is_empty() {
            return Duration::ZERO;
        }
        let _lane = self.lane.lock().await;
        let (start, before) = (self.begin_verifying(), self.digests.worked());
        let Some(snapshot) = self.cluster.snapshot() else { return Duration::ZERO };
        let shares = peers.iter().flat_map(|peer| shares_with(&snapshot, me, *peer));
        let mut shares: Vec<_> = shares.collect();
        // The sessions of one table run side by side, so that they share the scans of its rows.
        shares.sort_by_key(|share| share.table_epoch);
        let sessions = stream::iter(shares).map(async |share| {
            let outcome = self.run_legacy_session(&share, Mode::Repair, Duration::MAX).await;
            if outcome.failure.is_some() && missed.contains(&share.peer) {
                self.replica.missed_unhinted().note(share.peer);
            }
            self.note(&share, &outcome);
        });
        sessions.buffer_unordered(self.options.concurrency.max(1)).collect::<()>().await;
        self.finish_verifying(start, &snapshot, &Vec::from_iter(peers));
        (self.digests.worked().saturating_sub(before) * RESTS).min(REST_MAX)
    }

    /// Compares `share`. Both sides recompute the digests that are older than `age_max`.
    pub(super) async fn run_legacy_session(
        &self,
        share: &SharedRanges,
        mode: Mode,
        age_max: Duration,
    ) -> SessionOutcome {
        let mut all = SessionOutcome::default();
        for part in share.parts(PARTITIONS_TOGETHER) {
            all.add(self.run_halving(&part, mode, age_max).await);
            if all.failure.is_some() {
                break;
            }
        }
        all
    }
}
