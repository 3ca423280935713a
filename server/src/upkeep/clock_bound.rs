//! Keeps the bound of write times ahead of them, so that no write waits for its renewal.
//!
//! The rule is [`HybridClock`]'s, the record `store::clock_bound`'s. The bound is looked at several
//! times a lease, also when nobody writes: a first write after a long rest must not bear an old
//! time. A wall clock that jumped ahead wakes the loop at once.
//!
//! What is on disk is told to others, and what they tell is kept: a data directory whose bound lies below
//! what others remember was rolled back (see `upkeep/membership`).

use std::sync::Arc;
use std::time::Duration;

use crate::clock::{HybridClock, LEASE_US};
use crate::cluster::Cluster;
use crate::store::clock_bound::RaiseBound;
use crate::store::commit::CommitHandle;

const PAUSE: Duration = Duration::from_micros(LEASE_US.unsigned_abs() / 8);

/// Renews the bound continuously.
pub async fn keep(clock: Arc<HybridClock>, commits: CommitHandle, cluster: Arc<Cluster>) {
    let mut is_failing = false;
    loop {
        if let Some(bound_us) = clock.wanted_bound_us() {
            let others = cluster.clock_bounds();
            match commits.commit(RaiseBound { bound_us, others }).await {
                Ok(told) => {
                    clock.raise_bound(bound_us);
                    if let Some(store) = told {
                        cluster.note_clock_bound(store, bound_us);
                    }
                    is_failing = false;
                }
                Err(error) => {
                    if !std::mem::replace(&mut is_failing, true) {
                        tracing::warn!(%error, "could not save the highest write time, will retry");
                    }
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
            }
        }
        tokio::select! {
            biased;
            () = clock.is_held_back() => {}
            () = tokio::time::sleep(PAUSE) => {}
        }
    }
}
