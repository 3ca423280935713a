//! Coordinator metrics: sloppy quorums, read repairs, dropped hints, batch replays and replication
//! delays.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::coord::write::staleness::ReplicationDelays;

/// Totals since the node started.
#[derive(Debug, Default)]
pub struct CoordCounters {
    /// Writes that needed stand-ins to meet their level.
    pub sloppy_writes: AtomicU64,
    /// Reads that needed stand-ins to meet their level.
    pub sloppy_reads: AtomicU64,
    /// Blocking read repairs, one per replica.
    pub repairs_awaited: AtomicU64,
    /// Background read repairs, one per replica.
    pub repairs_behind: AtomicU64,
    /// Writes whose hints could not be stored. Anti-entropy repairs the replicas that missed them.
    pub hints_forgone: AtomicU64,
    /// Hints that were not stored because the replica had been down for longer than the hint
    /// window.
    pub hints_past_window: AtomicU64,
    /// Logged batches that this node has replayed from its batch log.
    pub batches_replayed: AtomicU64,
    /// Rows that a write has read again, because another client had just written the same cells.
    pub contested_rows: AtomicU64,
    /// Copies of writes that nodes of other data centers got from a relay and acknowledged.
    pub relayed_copies: AtomicU64,
    /// Copies that were sent directly, because their relay had not delivered them in time.
    pub relay_resends: AtomicU64,
    /// How long after the answer each replica acknowledged the writes.
    pub delays: ReplicationDelays,
}

impl CoordCounters {
    pub(in crate::coord) fn count(counter: &AtomicU64) {
        counter.fetch_add(1, Ordering::Relaxed);
    }
}
