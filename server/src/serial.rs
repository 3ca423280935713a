//! Conditional statements and SERIAL reads, by Multi-Paxos among the replicas of a ring partition.
//!
//! ```text
//! coordinator ─> proposer: queue per key ─> quorum read ─> evaluate ─> propose ─> commit ─> answer
//! ```
//!
//! | files | purpose |
//! | --- | --- |
//! | `route` | finds the proposer of a key, and forwards the statement to it |
//! | `queue`, `execute` | the proposer's queue per key, and the evaluation of its statements |
//! | `select`, `view` | SERIAL reads |
//! | `term`, `read`, `propose` | the steps of the protocol, on the proposer |
//! | `acceptor`, `message`, `send` | the other side of these steps, and their transport |
//! | `group` | the replicas of one instance of the protocol |
//! | `transaction` | transactions across CQL partitions, which build on all of these |
//! | `settle` | the terms that a move or a lost disk requires |
//! | `upkeep` | discards finished proposals, recovers abandoned ones and deletes obsolete state |
//!
//! The pure rules are in [`ring::serial`], and their storage is in `replica/votes`. Start reading
//! at `execute.rs`.
//!
//! Invariant: a statement is answered only when a quorum has its rows, and the rows that it read.
//! A statement whose proposal may be stored anywhere is never evaluated again.

mod acceptor;
mod error;
mod execute;
mod group;
mod message;
mod outcome;
mod propose;
mod queue;
mod read;
mod route;
mod select;
mod send;
mod settle;
mod term;
mod transaction;
mod upkeep;
mod view;

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;

pub use self::error::SerialError;
pub use self::message::Failure;
pub use self::outcome::SerialOutcome;
use self::queue::Queues;
use self::route::LastTransaction;
use self::term::Terms;
use self::transaction::Waiters;
pub use self::view::PartitionView;
use crate::clock::{Clock, HybridClock, Random};
use crate::cluster::Cluster;
use crate::config::Config;
use crate::coord::{Coordinator, Timeouts};
use crate::counter::Counter;
use crate::faults::Faults;
use crate::peer::Pool;
use crate::register::MetadataCache;
use crate::replica::Replica;

/// The proposer and the acceptor of one node.
pub struct Serial {
    /// Reads ranges and decides on hints.
    coordinator: Arc<Coordinator>,
    cluster: Arc<Cluster>,
    pool: Arc<Pool>,
    replica: Arc<Replica>,
    metadata_cache: Arc<MetadataCache>,
    clock: Arc<dyn Clock>,
    random: Random,
    timeouts: Timeouts,
    faults: Faults,
    write_clock: Arc<HybridClock>,
    limits: SerialLimits,
    counters: SerialCounters,
    terms: Terms,
    queues: Queues,
    waiters: Waiters,
    last_transaction: LastTransaction,
    runtime: Handle,
}

/// The configured limits that apply to conditional statements.
#[derive(Debug, Clone, Copy)]
pub struct SerialLimits {
    /// Rows that were sent longer ago than this are rejected, because they may have been purged.
    age_max: Duration,
    /// The maximum number of rows in the ranges that one statement deletes.
    range_rows_max: u32,
}

/// Totals since the node started.
#[derive(Debug, Default)]
pub struct SerialCounters {
    /// Statements of this node's clients that were applied.
    pub applied: Counter,
    /// Statements of this node's clients whose condition was false.
    pub not_applied: Counter,
    /// Statements of this node's clients whose outcome is unknown.
    pub unknown: Counter,
    /// Statements of this node's clients that failed without writing.
    pub refused: Counter,
    /// Statements that had to wait here for an earlier one on the same key.
    pub contended: Counter,
    /// Terms that this node has established.
    pub terms: Counter,
    /// Terms of this node that a higher ballot has ended or prevented.
    pub preempted: Counter,
    /// Proposals of earlier terms that this node has finished.
    pub recovered: Counter,
    /// Transactions that this node has committed as their leader.
    pub transactions_committed: Counter,
    /// Attempts of this leader that ended without a result, and were repeated.
    pub transactions_restarted: Counter,
    /// Locks and decisions that this node has ended because their leader did not.
    pub transactions_recovered: Counter,
}

impl SerialLimits {
    /// Takes the limits from a node's configuration.
    pub fn of(config: &Config) -> Self {
        Self { age_max: config.gc.age / 2, range_rows_max: config.limits().delete_rows_max }
    }
}

impl Serial {
    /// Creates the service, which shares the parts of `coordinator`. Its tasks run on the current
    /// Tokio runtime.
    pub fn new(
        coordinator: Arc<Coordinator>,
        write_clock: Arc<HybridClock>,
        limits: SerialLimits,
    ) -> Self {
        Self {
            cluster: Arc::clone(&coordinator.cluster),
            pool: Arc::clone(&coordinator.pool),
            replica: Arc::clone(&coordinator.replica),
            metadata_cache: Arc::clone(&coordinator.metadata_cache),
            clock: Arc::clone(&coordinator.clock),
            random: coordinator.random.clone(),
            timeouts: coordinator.timeouts,
            faults: coordinator.faults,
            coordinator,
            write_clock,
            limits,
            counters: SerialCounters::default(),
            terms: Terms::default(),
            queues: Queues::default(),
            waiters: Waiters::default(),
            last_transaction: LastTransaction::default(),
            runtime: Handle::current(),
        }
    }

    /// The counters for metrics.
    pub fn counters(&self) -> &SerialCounters {
        &self.counters
    }
}

impl std::fmt::Debug for Serial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Serial").field("counters", &self.counters).finish_non_exhaustive()
    }
}
