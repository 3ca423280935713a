//! The operations of one replica on its local rows, for a local or a remote coordinator.
//!
//! ```text
//! write   a client's write to one CQL partition, in one commit
//!           rows of siblings and merge tables   read, stamped and stored inside the commit loop
//!           cells of LWW tables                 merged without a read
//! apply   rows from another replica, merged in one commit, with or without a read
//! fetch   a row, its digest, or a key range, read from committed data
//! search  the keys of the rows that a secondary index finds
//! hints   records of which replicas have missed local rows
//! logs    the rows that were merged into tables with a change stream
//! votes   the ballots and proposals of conditional statements
//! ```
//!
//! Invariant: no write is acknowledged before its fsync. Stamped rows may be sent to the other
//! replicas while the fsync runs, so after a crash each row gets a fresh actor epoch. Rows of tables
//! with counters are sent afterwards, and keep their actors.
//!
//! Invariant: an unreadable row is an error, never a missing row.
//!
//! Repair, hinted handoff and streaming have no write path of their own. Their rows are merged by
//! [`Apply`], like any replicated write, unless they fill an empty key range as a sorted file.

mod batch_log;
mod bulk;
mod change_log;
mod faults;
mod index;
mod occupied;
mod read;
mod reclaim;
mod repair;
mod votes;
mod write;

use std::sync::Arc;

pub use batch_log::{BatchLog, BatchRecord, BatchesWaiting, CutRecords, Retention};
pub(crate) use bulk::yield_between_rows;
pub use change_log::{HandedEntries, LogAnswer, LogQuery, LogStats, LogUnavailable, TrimPoint};
pub use index::{
    CANDIDATE_BYTES_MAX, Candidates, IndexError, IndexState, LocalSearch, ReplicaIndexes,
    SearchQuery, Sweep,
};
pub(crate) use occupied::occupied_partitions;
pub use read::disk_pool::DiskPool;
pub use read::fetch::FetchFailure;
pub use read::page::{EncodedPage, ReplicaPage};
pub use read::partition_cache::PageQuery;
pub use read::reader::{OverLimit, Reader};
pub use read::seek::dead::DeadRun;
pub use reclaim::cleanup::UnownedRows;
pub use reclaim::expiry::expiry_rules;
pub use reclaim::garbage::{Garbage, GarbageRegion};
pub use reclaim::purge::{CoveredRow, CoveredRows};
pub use reclaim::survey::{Findings, Survey};
pub use repair::digests::{DigestOptions, Digests};
pub use repair::fence::Fence;
pub use repair::hints::{DeliveredHint, Missed};
pub use repair::load::FILE_BYTES_MIN;
pub use repair::missed_unhinted::MissedUnhinted;
pub use repair::piece::{Piece, PieceSize};
pub use repair::repair_rows::RepairRows;
pub use repair::suspect_ranges::OldRow;
pub use votes::{
    DecidedRows, GroupId, GroupState, Hold, LockOwner, ProposedRows, StoredHold, Vote, VoteFailure,
};
pub use write::apply::{Apply, IncomingRow};
pub use write::failure::WriteFailure;
pub use write::range_deletes::{RangeDelete, RangeDeletes};
pub use write::receipts::ReceiptError;
pub use write::stamp::{Stamp, StampCheck, StampListener, StampedRows};
pub use write::stand_in_quota::StandInQuota;
pub use write::throttle::GarbageThrottle;

use ring::PlaceReport;
use tokio::sync::{Semaphore, watch};

use self::read::partition_cache::PartitionCache;
use self::reclaim::dead_cells::RecentPurges;
use self::repair::piece::UnreadableRows;
use self::votes::GroupCache;
use self::write::large_tables::LargeTables;
use crate::counter::Counter;
use crate::faults::Faults;
use crate::memory::{Memory, MemoryUse};
use crate::store::cache::range_index::RangeIndex;
use crate::store::cache::row_cache::RowCache;
use crate::store::cache::write_tracker::WriteTracker;
use crate::store::commit::CommitHandle;
use crate::store::engine::{Engine, EngineStats};
use crate::store::identity::StoreIdentity;
use crate::store::records::peer_places::PeerPlaces;

/// The rows that this node stores, and the operations on them.
pub struct Replica {
    engine: Arc<dyn Engine>,
    commits: CommitHandle,
    counters: Arc<ReplicaCounters>,
    stand_in_quota: StandInQuota,
    missed_unhinted: MissedUnhinted,
    fence: Option<Arc<Fence>>,
    batch_log: BatchLog,
    garbage: Arc<Garbage>,
    range_garbage: Garbage,
    throttle: GarbageThrottle,
    memory: Arc<Memory>,
    large_tables: Arc<LargeTables>,
    range_deletes: Arc<RangeDeletes>,
    unreadable: UnreadableRows,
    recent_purges: RecentPurges,
    group_cache: GroupCache,
    /// The rows per commit of bulk work. If `None`, the number is derived from the fsync latency.
    piece_rows: Option<usize>,
    /// Without a pool, all reads block their caller.
    disk_pool: Option<Arc<DiskPool>>,
    vector_searches: Arc<Semaphore>,
    partitions: Option<Arc<PartitionCache>>,
    faults: Faults,
}

/// Counters of anomalies, and of rows that were repaired or removed.
#[derive(Debug, Default)]
pub struct ReplicaCounters {
    /// Dots that were received twice with different contents. Both versions are kept.
    pub duplicate_dots: Counter,
    /// Failed reads of stored rows.
    pub damaged_rows: Counter,
    /// Unreadable rows that were repaired from another replica.
    pub repaired_rows: Counter,
    /// Tombstones that were purged.
    pub purged_rows: Counter,
    /// Stretches of them that were purged together.
    pub purged_stretches: Counter,
    /// Null cells that were purged from live rows.
    pub purged_cells: Counter,
    /// Bytes of expired values that were dropped.
    pub expired_bytes: Counter,
    /// Rows that cleanup removed because other nodes own them now.
    pub cleaned_up_rows: Counter,
    /// Writes of rows whose version vector has more actors than it should.
    pub long_vectors: Counter,
    /// Hidden values of merge tables that a write has replaced.
    pub hidden_values_overwritten: Counter,
    /// Receipts that were stored for increments with an idempotency key.
    pub receipts_stored: Counter,
    /// Receipts that were deleted because of their age.
    pub receipts_deleted: Counter,
    /// Increments that were not counted again, because they had a receipt.
    pub increments_repeated: Counter,
    /// Reads that missed the caches and were given to the [`DiskPool`].
    pub pooled_reads: Counter,
    /// Pages that were served from the partition cache.
    pub partition_cache_hits: Counter,
    /// Searches of a local secondary index.
    pub index_searches: Counter,
    /// Searches after which the coordinator had to scan the rows.
    pub index_searches_declined: Counter,
    /// Bytes of change log entries that were removed because of their age.
    pub change_bytes_expired: Counter,
    /// Bytes of change log entries that were removed early, to limit the size or to free the disk.
    pub change_bytes_evicted: Counter,
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replica").field("counters", &self.counters).finish_non_exhaustive()
    }
}

impl Replica {
    /// Creates a replica that reads from `engine` and writes only through `commits`.
    /// `stand_in_quota` limits the rows that it accepts as a stand-in for other nodes.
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
            garbage: Arc::default(),
            range_garbage: Garbage::default(),
            throttle: GarbageThrottle::default(),
            memory: Arc::default(),
            large_tables: Arc::default(),
            range_deletes: Arc::default(),
            unreadable: UnreadableRows::default(),
            recent_purges: RecentPurges::default(),
            group_cache: GroupCache::default(),
            piece_rows: None,
            disk_pool: None,
            vector_searches: Arc::new(Semaphore::new(index::VECTOR_SEARCHES_MAX)),
            partitions: None,
            faults: Faults::NONE,
        }
    }

    /// The replicas that have missed writes for which no hint was stored.
    pub fn missed_unhinted(&self) -> &MissedUnhinted {
        &self.missed_unhinted
    }

    /// The quota for rows that this node holds as a stand-in.
    pub fn stand_in_quota(&self) -> &StandInQuota {
        &self.stand_in_quota
    }

    /// The logged batches that this node stores.
    pub fn batch_log(&self) -> &BatchLog {
        &self.batch_log
    }

    /// What purges and expiry have removed, and compaction has not reclaimed yet.
    pub fn garbage(&self) -> &Arc<Garbage> {
        &self.garbage
    }

    /// What range deletions have purged recently. It is not part of [`Self::garbage`] yet.
    pub fn range_garbage(&self) -> &Garbage {
        &self.range_garbage
    }

    /// The limit on the writes that create garbage.
    pub fn throttle(&self) -> &GarbageThrottle {
        &self.throttle
    }

    /// The node's memory for requests.
    pub fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Replaces the memory for requests, which otherwise has the standard sizes.
    #[must_use]
    pub fn with_memory(self, memory: Arc<Memory>) -> Self {
        Self { memory, ..self }
    }

    /// Returns the state of the caches of rows.
    pub fn caches(&self) -> Vec<MemoryUse> {
        let mut caches = self.engine.maintenance().memory();
        caches.extend(self.commits.cache().into_iter().flat_map(RowCache::memory));
        caches.extend(self.partitions.as_deref().map(PartitionCache::part));
        caches
    }

    /// Returns the engine's metrics. Their point reads include those that the row cache served.
    pub fn store_stats(&self) -> EngineStats {
        let mut stats = self.engine.maintenance().stats();
        stats.reads += self.commits.cache().map_or(0, RowCache::hits);
        stats
    }

    /// Attaches a fence. While it is up, the replica rejects reads and does not stamp writes.
    #[must_use]
    pub fn behind(self, fence: Arc<Fence>) -> Self {
        Self { fence: Some(fence), ..self }
    }

    /// Attaches the pool for reads from a slow disk.
    #[must_use]
    pub fn with_disk_pool(self, pool: DiskPool) -> Self {
        Self { disk_pool: Some(Arc::new(pool)), ..self }
    }

    /// Adds a cache of `bytes_max` bytes for the pages of single CQL partitions. A store has at
    /// most one, and only if it has a row cache.
    #[must_use]
    pub fn with_partition_cache(self, bytes_max: usize) -> Self {
        let cache = Arc::new(PartitionCache::new(bytes_max));
        let is_updated = self.write_tracker().is_some_and(|tracker| tracker.observe(cache.clone()));
        Self { partitions: is_updated.then_some(cache), ..self }
    }

    /// Injects faults.
    #[must_use]
    pub fn with_faults(self, faults: Faults) -> Self {
        Self { faults, ..self }
    }

    /// Returns a place of the store that covers every row which is readable now.
    pub fn place_report(&self) -> PlaceReport {
        self.commits.runs().report(self.engine().as_ref())
    }

    /// The latest places of the other members.
    pub fn peer_places(&self) -> &Arc<PeerPlaces> {
        self.commits.peer_places()
    }

    /// The current identity of the store.
    pub fn store_identity(&self) -> StoreIdentity {
        self.commits.store_identity()
    }

    /// Returns a receiver that is notified when the store identity changes.
    pub fn watch_store_identity(&self) -> watch::Receiver<StoreIdentity> {
        self.commits.watch_store_identity()
    }

    /// Whether the store may lack acknowledged writes. See [`Fence`].
    pub fn is_fenced(&self) -> bool {
        self.fence.as_ref().is_some_and(|fence| fence.is_up())
    }

    /// Whether the store is recovering from a loss. It is also fenced briefly after every start.
    pub fn has_lost_data(&self) -> bool {
        self.fence.as_ref().is_some_and(|fence| !fence.is_exchanged())
    }

    /// Whether the store has gone back, and its rows are not known to be newer than every purge.
    pub fn may_predate_purge(&self) -> bool {
        self.has_lost_data() && crate::store::records::old_copy::is_in_doubt(self.engine.as_ref())
    }

    /// Replaces the store id with `fresh`, so that the store recovers as after a loss.
    ///
    /// # Errors
    /// The new id cannot be stored.
    pub async fn renew_store(&self, fresh: ring::StoreId) -> Result<(), WriteFailure> {
        Ok(self.commits.renew(fresh).await.map(drop)?)
    }

    /// The commit loop.
    pub fn commits(&self) -> &CommitHandle {
        &self.commits
    }

    /// The storage engine.
    pub fn engine(&self) -> &Arc<dyn Engine> {
        &self.engine
    }

    /// The replica's counters.
    pub fn counters(&self) -> &Arc<ReplicaCounters> {
        &self.counters
    }

    fn range_index(&self) -> Option<&RangeIndex> {
        self.commits.cache().map(RowCache::range_index)
    }

    fn write_tracker(&self) -> Option<&WriteTracker> {
        self.commits.cache().map(RowCache::write_tracker)
    }
}

impl ReplicaCounters {
    /// Counts and logs a stored row that cannot be read.
    fn damaged(&self, key: &[u8], error: &dyn std::fmt::Display) -> FetchFailure {
        self.damaged_rows.increment();
        tracing::error!(
            key_len = key.len(), %error,
            "a stored row cannot be read: refusing the request"
        );
        FetchFailure
    }
}
