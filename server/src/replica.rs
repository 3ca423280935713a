//! What one copy of a row does when asked, by this node's coordinator or by another's.
//!
//! ```text
//! write   a client's write of one partition, in one commit
//!           rows of siblings tables       read, stamped and put inside the commit loop
//!           cells of last-write-wins ones merged without a read
//! apply   rows of another copy, in one commit: merged, after a read or without one
//! fetch   a row, a digest of one, or a range of keys, read inline from committed rows
//! hints   which replicas have missed rows of this copy
//! ```
//!
//! Law: a merged row or a dot leaves this node only after its fsync; a row that cannot be read is a
//! failure, never a row that is not there. Repair, handoff and bootstrap have no private door: they
//! arrive at [`Replica::apply`] like any write.

mod apply;
mod batch_log;
mod bulk;
mod cleanup;
mod digests;
mod failure;
mod faults;
mod fence;
mod fetch;
mod hints;
mod missed_unhinted;
mod purge;
mod repair_rows;
mod stamp;
mod stand_in_quota;
mod suspect_ranges;
mod write_gate;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub use apply::{Apply, Incoming};
pub use batch_log::{BatchLog, BatchesWaiting};
pub(crate) use bulk::yield_between_rows;
pub use cleanup::UnownedRows;
pub use digests::{DigestOptions, Digests, FoundRows, Holding, RowDigests};
pub use failure::WriteFailure;
pub use fence::Fence;
pub use fetch::{FetchFailure, ReplicaPage};
pub use hints::{Delivered, Missed};
pub use missed_unhinted::MissedUnhinted;
pub use purge::Removed;
pub use repair_rows::RepairRows;
pub use stamp::{Stamp, StampListener, StampedRows};
pub use stand_in_quota::StandInQuota;
pub use suspect_ranges::OldRow;

use tokio::sync::watch;

use crate::faults::Faults;
use crate::store::commit::CommitHandle;
use crate::store::engine::Engine;
use crate::store::identity::StoreIdentity;

/// This node's copies.
pub struct Replica {
    engine: Arc<dyn Engine>,
    commits: CommitHandle,
    counters: Arc<ReplicaCounters>,
    stand_in_quota: StandInQuota,
    missed_unhinted: MissedUnhinted,
    fence: Option<Arc<Fence>>,
    batch_log: BatchLog,
    /// How many rows of bulk work go into one commit; none: that follows from the disk.
    piece_rows: Option<usize>,
    faults: Faults,
}

/// What should not happen, counted.
#[derive(Debug, Default)]
pub struct ReplicaCounters {
    /// Dots that came twice with different contents; both are kept.
    pub duplicate_dots: AtomicU64,
    /// Times that a stored row could not be read.
    pub damaged_rows: AtomicU64,
    /// Rows that could not be read and were mended from another copy.
    pub repaired_rows: AtomicU64,
    /// Removed rows whose last traces were taken away.
    pub purged_rows: AtomicU64,
    /// Rows that went when other nodes held them.
    pub cleaned_up_rows: AtomicU64,
    /// Rows whose vector has more actors than it should.
    pub long_vectors: AtomicU64,
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replica").field("counters", &self.counters).finish_non_exhaustive()
    }
}

impl Replica {
    /// The copies in `engine`, which change by way of `commits` only; of rows of other nodes at most
    /// `held` are taken in.
    pub fn new(
        engine: Arc<dyn Engine>,
        commits: CommitHandle,
        stand_in_quota: StandInQuota,
    ) -> Self {
        let me = commits.store_identity().host;
        let batch_log = BatchLog::load(Arc::clone(&engine), commits.clone(), me);
        Self {
            engine,
            commits,
            counters: Arc::default(),
            stand_in_quota,
            missed_unhinted: MissedUnhinted::default(),
            fence: None,
            batch_log,
            piece_rows: None,
            faults: Faults::NONE,
        }
    }

    /// Who has missed writes of which no hint was kept.
    pub fn missed_unhinted(&self) -> &MissedUnhinted {
        &self.missed_unhinted
    }

    /// What this node holds for others.
    pub fn stand_in_quota(&self) -> &StandInQuota {
        &self.stand_in_quota
    }

    /// The logged batches that this node keeps.
    pub fn batch_log(&self) -> &BatchLog {
        &self.batch_log
    }

    /// The same copies behind `fence`: while it is up they are neither read nor stamped.
    #[must_use]
    pub fn behind(self, fence: Arc<Fence>) -> Self {
        Self { fence: Some(fence), ..self }
    }

    /// Injects faults.
    #[must_use]
    pub fn with_faults(self, faults: Faults) -> Self {
        Self { faults, ..self }
    }

    /// Whose store holds them, now.
    pub fn store_identity(&self) -> StoreIdentity {
        self.commits.store_identity()
    }

    /// Tells when it is another store.
    pub fn watch_store_identity(&self) -> watch::Receiver<StoreIdentity> {
        self.commits.watch_store_identity()
    }

    /// Whether they may lack what was acknowledged; see [`Fence`].
    pub fn is_fenced(&self) -> bool {
        self.fence.as_ref().is_some_and(|fence| fence.is_up())
    }

    /// The store that holds them.
    pub fn engine(&self) -> &Arc<dyn Engine> {
        &self.engine
    }

    /// What should not happen, counted.
    pub fn counters(&self) -> &Arc<ReplicaCounters> {
        &self.counters
    }
}

impl ReplicaCounters {
    fn count(counter: &AtomicU64, by: usize) {
        counter.fetch_add(by as u64, Ordering::Relaxed);
    }

    /// Counts and logs a stored row that cannot be read.
    fn damaged(&self, key: &[u8], error: &dyn std::fmt::Display) -> FetchFailure {
        Self::count(&self.damaged_rows, 1);
        tracing::error!(
            key_len = key.len(), %error,
            "a stored row cannot be read: refusing the request"
        );
        FetchFailure
    }
}
