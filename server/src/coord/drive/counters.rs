//! Coordinator metrics: sloppy quorums, read repairs, dropped hints, batch replays and replication
//! delays.

use crate::coord::write::staleness::ReplicationDelays;
use crate::counter::Counter;

/// Totals since the node started.
#[derive(Debug, Default)]
pub struct CoordCounters {
    /// Writes that needed stand-ins to meet their level.
    pub sloppy_writes: Counter,
    /// Reads that needed stand-ins to meet their level.
    pub sloppy_reads: Counter,
    /// Blocking read repairs, one per replica.
    pub repairs_awaited: Counter,
    /// Background read repairs, one per replica.
    pub repairs_behind: Counter,
    /// Writes whose hints could not be stored. Anti-entropy repairs the replicas that missed them.
    pub hints_forgone: Counter,
    /// Hints that were not stored because the replica had been down for longer than the hint
    /// window.
    pub hints_past_window: Counter,
    /// Logged batches that this node has replayed from its batch log.
    pub batches_replayed: Counter,
    /// Rows that a write has read again, because another client had just written the same cells.
    pub contested_rows: Counter,
    /// Copies of writes that nodes of other data centers got from a relay and acknowledged.
    pub relayed_copies: Counter,
    /// Copies that were sent directly, because their relay had not delivered them in time.
    pub relay_resends: Counter,
    /// How long after the answer each replica acknowledged the writes.
    pub delays: ReplicationDelays,
}
