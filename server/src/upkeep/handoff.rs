//! Hinted handoff: delivers rows to the replicas that missed them, as soon as they are reachable.
//!
//! ```text
//! hints for R, in row order ── R is live ──> send each row's current state ──> R acknowledges
//!     owner      sends the row to R, then deletes the hint
//!     stand-in   sends it to all current owners, then deletes the row and the hint
//!     leaving    the same, but rows for down owners go with their hints to a live, staying owner
//! ```
//!
//! A hint does not record whether this node is an owner or a stand-in. The metadata decides that at
//! delivery time, so a row reaches its new owner if ownership has changed. Delivery is paced by the
//! receiver's acknowledgements and by a byte rate. Each target has its own passes, and an
//! equal share of the batches in flight.
//!
//! Invariant: a hint's value is read before its row, and both are removed by compare-and-delete. A
//! crash or a concurrent write therefore costs at most a second delivery.
//!
//! Source: Dynamo §4.6. See [`repair::hint`] for the rule and `replica::repair::hints` for the storage.

mod batch;
mod counts;
mod delivery;
mod log;
mod progress;
mod window;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use ring::HostId;
use schema::Snapshot;
use tokio::time::timeout_at;

use self::delivery::Deliveries;
use self::log::HandOffLog;
pub use self::progress::{HandOffProgress, TargetProgress};
use crate::store::hint_targets::HintTargets;
use crate::upkeep::JobContext;
use crate::upkeep::anti_entropy::AntiEntropy;

/// The interval between rounds while liveness does not change.
const PAUSE: Duration = Duration::from_secs(1);

/// Delivers hints continuously.
pub struct HandOff {
    /// The shared parts of this node.
    pub node: JobContext,
    /// Learns the hashes of the sent rows, so that it need not compare them.
    pub anti_entropy: Arc<AntiEntropy>,
    /// The rate limit per target node, in bytes of rows per second.
    pub rate: u64,
    /// Delivery statistics.
    pub progress: Arc<HandOffProgress>,
}

impl HandOff {
    /// Runs until the task is dropped.
    pub async fn run(&self) {
        tokio::join!(biased; self.keep_delivering(), self.keep_recounting(), self.keep_measuring());
    }

    /// Each round starts a pass for the targets that have none.
    async fn keep_delivering(&self) {
        let log = HandOffLog::new(self.node.clone());
        let deliveries = Deliveries::new(log);
        let mut liveness = self.node.cluster.watch_liveness();
        let (mut running, mut passes) = (BTreeSet::new(), FuturesUnordered::new());
        loop {
            liveness.mark_unchanged();
            let targets = self.targets().hosts();
            let now = self.node.clock.now();
            self.progress.retain(&targets);
            deliveries
                .retain(|host| targets.contains(host) && self.node.cluster.alive().contains(host));
            deliveries.log.finish_except(&targets, now);
            // A fenced store may hold rows that the other replicas have already purged.
            if let Some(snapshot) = self.node.cluster.snapshot()
                && !self.node.replica.is_fenced()
            {
                for host in targets {
                    if self.is_served(&snapshot, host) && running.insert(host) {
                        deliveries.log.begin(&snapshot, host, now);
                        passes.push(deliveries.deliver_to(self, host));
                    }
                }
            }
            loop {
                tokio::select! {
                    biased;
                    Some(host) = passes.next() => drop(running.remove(&host)),
                    _ = timeout_at(now + PAUSE, liveness.changed()) => break,
                }
            }
        }
    }

    /// Hints for a former member go to the current owners of its ring partitions.
    fn is_served(&self, snapshot: &Snapshot, host: HostId) -> bool {
        self.node.cluster.alive().contains(&host)
            || snapshot.member(host).is_none()
            || self.is_leaving(snapshot)
    }

    /// Returns whether this node is leaving and must hand off all its hints first.
    fn is_leaving(&self, snapshot: &Snapshot) -> bool {
        snapshot.value.leaving.contains_key(&self.node.cluster.me())
    }

    fn targets(&self) -> &HintTargets {
        self.node.replica.commits().hints()
    }
}

#[cfg(test)]
mod tests;
