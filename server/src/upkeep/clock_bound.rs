//! Keeps the persisted bound on write times just ahead of the clock. Writes never wait for it.
//!
//! See [`HybridClock`] for the rule and `store::records::clock_bound` for the record.
//!
//! Nodes gossip their persisted bounds and store those of their peers. Receipts and change log
//! entries age only up to another member's bound. A starting node also detects a rollback by the
//! bound that its peers remember.

use std::sync::Arc;
use std::time::Duration;

use crate::clock::{HybridClock, LEASE_US};
use crate::cluster::Cluster;
use crate::store::commit::CommitHandle;
use crate::store::records::clock_bound::RenewBound;

const PAUSE: Duration = Duration::from_micros(LEASE_US.unsigned_abs() / 8);

/// Renews the bound continuously.
pub async fn keep(clock: Arc<HybridClock>, commits: CommitHandle, cluster: Arc<Cluster>) {
    let mut is_failing = false;
    loop {
        if let Some(bound_us) = clock.wanted_bound_us() {
            let others = cluster.clock_bounds();
            match commits.commit(RenewBound { bound_us, others }).await {
                Ok(renewed) => {
                    clock.note_bound(bound_us);
                    if let Some((store, announced_us)) = renewed {
                        cluster.note_clock_bound(store, announced_us);
                    }
                    is_failing = false;
                }
                Err(error) => {
                    if !std::mem::replace(&mut is_failing, true) {
                        tracing::warn!(%error, "could not save the highest write time, will retry");
                    }
                }
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}
