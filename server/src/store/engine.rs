//! The storage engine interface: ordered rows in fixed column families, changed by atomic batches.
//!
//! Invariants, which `suite` tests for every engine:
//!
//! - A batch reaches the disk completely or not at all, across all column families.
//! - A batch committed as [`Durability::Synced`] survives any crash.
//! - Readers see only complete batches.
//! - An unreadable row is an error, never a missing row.
//! - A merge is a write without a read. Readers see the join of all operands merged into a key
//!   since its last put or delete, regardless of their order.
//!
//! Any thread may read. Once the node has started, writes come from the commit loop, except for
//! [`Engine::remove_range`]. Its lanes commit at the same time, but never to the same CQL partition.
//! All calls block, but none waits for another reader.

mod batch;
mod maintenance;
mod row_span;
mod sorted_file;

use std::io;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use schema::{KeyRange, Order};

pub use batch::{Batch, StoreOp};
pub use maintenance::Maintenance;
pub use row_span::RowSpan;
pub use sorted_file::{SortedFile, SortedRows};

/// A column family: a separate, ordered key space in the store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Family {
    /// The rows of all tables, in the order of [`schema::RowKey`].
    Rows,
    /// What can be derived again if it is lost: purge confirmations, and the entries of
    /// [secondary indexes](super::index).
    Derived,
    /// Hints: the rows that unresponsive replicas have missed.
    Hints,
    /// The cluster metadata that this node has promised, accepted and learned.
    Register,
    /// Node-local state: its identity, its receipts and the progress of its jobs.
    Local,
    /// The entries of the [change logs](super::change_log).
    Changes,
    /// The records of the anti-entropy [journal](super::journal).
    Journal,
}

impl Family {
    /// Every family, in the order of [`Family::index`].
    pub const ALL: [Self; 7] = [
        Self::Rows,
        Self::Derived,
        Self::Hints,
        Self::Register,
        Self::Local,
        Self::Changes,
        Self::Journal,
    ];

    /// The name of the column family on disk.
    pub fn name(self) -> &'static str {
        match self {
            Self::Rows => "rows",
            Self::Derived => "marks",
            Self::Hints => "hints",
            Self::Register => "register",
            Self::Local => "local",
            // Every RocksDB has this family. The first two releases fail on one that they lack.
            Self::Changes => "default",
            Self::Journal => "journal",
        }
    }

    /// Whether every store of every release has this family and needs it. A store without it is
    /// damaged. Any other family may be absent from an older store or backup.
    pub fn is_required(self) -> bool {
        matches!(self, Self::Rows | Self::Hints | Self::Register | Self::Local)
    }

    /// The position of the family in [`Family::ALL`].
    pub fn index(self) -> usize {
        self as usize
    }
}

/// What a commit waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Durability {
    /// Waits for the fsync of the WAL. The batch survives a power cut.
    Synced,
    /// Does not wait. The batch survives a process crash, but a power cut only after the next sync.
    Unsynced,
}

/// Where a read may look for its data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tier {
    /// Only the memtables and caches. The read fails with [`EngineError::NotCached`] otherwise.
    Cache,
    /// Also the disk, so the read may block.
    Disk,
}

/// The state in which the WAL was found when the store was opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Recovery {
    /// All synced writes are present.
    Whole,
    /// Synced writes may be missing. A node that minted dots here must not keep its store id.
    Damaged,
    /// The store holds the readable rows of a damaged store; see [`super::salvage`].
    Salvaged,
}

/// Why a store operation failed.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum EngineError {
    /// The disk is (nearly) full; nothing was written.
    #[error("the disk is full: {free_bytes} bytes are free, {kept_bytes} are reserved")]
    NoSpace { free_bytes: u64, kept_bytes: u64 },
    #[error("the store is damaged: {reason}")]
    Corrupt {
        /// The engine's message. Never contains row data.
        reason: String,
    },
    #[error("the disk failed: {reason}")]
    Io { kind: io::ErrorKind, reason: String },
    /// A packed block has passed its checksum, so the fault is probably in the codec.
    #[error(
        "this program cannot unpack a block of rows that is intact on disk. Run a release that \
         corrects this, or set store.discard_undecodable on one node at a time to replace such \
         blocks with the rows of other replicas"
    )]
    Undecodable,
    /// A file of a backup could not be fetched from its object store.
    #[error("{reason}")]
    Unfetched { reason: String, is_damaged: bool },
    /// The WAL could not be written or synced. Its state on disk is unknown, even if a retry
    /// succeeds. The process must exit.
    #[error("the log could not be synced: {reason}")]
    SyncFailed { reason: String },
    /// A read of [`Tier::Cache`] needs the disk. This says nothing about the row.
    #[error("the data is not cached")]
    NotCached,
    /// The engine was closed, or its simulated machine has crashed.
    #[error("the store is closed")]
    Closed,
}

impl EngineError {
    /// Wraps an operating system error. `doing` describes the operation that failed.
    pub fn io(error: &io::Error, doing: &str) -> Self {
        Self::Io { kind: error.kind(), reason: format!("{doing}: {error}") }
    }

    /// Whether the content of a file has caused the error, and not the disk or the machine.
    pub(super) fn is_of_content(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::Io { kind: io::ErrorKind::InvalidData, .. })
    }
}

/// Metrics of an engine since it was opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct EngineStats {
    /// Batches that were committed.
    pub commits: u64,
    /// Fsyncs of the WAL.
    pub log_syncs: u64,
    /// Bytes of keys, values and operands written to the WAL.
    pub log_bytes: u64,
    /// Point reads of rows, whether or not the row was found.
    pub reads: u64,
    /// Rows returned by scans.
    pub rows_read: u64,
    /// Operands merged into values during reads, flushes and compactions.
    pub operands_merged: u64,
    /// Unreadable values and operands, counted each time that a merge encounters them.
    pub unreadable_operands: u64,
    /// Blocks that this process has stored column by column.
    pub packed_blocks: u64,
    /// Blocks that this process has stored unpacked, because their packed form was wrong.
    pub pack_failures: u64,
    /// How often the store was found damaged and salvaged, over all starts.
    pub salvages: u64,
    /// The estimated bytes of `SSTables` that await compaction.
    pub compaction_bytes: u64,
}

/// Counts reads of [`Family::Rows`] only. The other families are small and internal to the node.
#[derive(Debug, Default)]
pub(super) struct ReadCounters {
    reads: AtomicU64,
    rows_read: AtomicU64,
}

impl ReadCounters {
    pub(super) fn count_get(&self, family: Family) {
        self.reads.fetch_add(u64::from(family == Family::Rows), Ordering::Relaxed);
    }

    pub(super) fn count_rows(&self, family: Family, rows: u64) {
        self.rows_read.fetch_add(if family == Family::Rows { rows } else { 0 }, Ordering::Relaxed);
    }

    pub(super) fn add_to(&self, stats: &mut EngineStats) {
        stats.reads = self.reads.load(Ordering::Relaxed);
        stats.rows_read = self.rows_read.load(Ordering::Relaxed);
    }
}

/// The disk usage of the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Space {
    /// The approximate size of the store.
    pub used_bytes: u64,
    /// The free space on its disk.
    pub free_bytes: u64,
    /// The size of its disk.
    pub disk_bytes: u64,
    /// The free space below which [`Engine::room`] fails.
    pub reserved_bytes: u64,
}

/// The callback for each row of a scan. Returns whether to continue.
pub type Visitor<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// Where [`RowSnapshot::seek_keys`] continues.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Seek {
    /// At the next key.
    Next,
    /// At the first key that is not less than this one, which must be greater than the current key.
    To(Vec<u8>),
    /// Nowhere.
    Stop,
}

/// The store at one point in time, for a read of several parts. `get` and `scan` read
/// [`Family::Rows`].
pub trait RowSnapshot {
    /// The [`Engine::sequence`] at that time.
    fn sequence(&self) -> u64;

    /// Like [`Engine::get_stored`].
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// A running count of the deleted keys that the scans of this thread have stepped over.
    fn skipped_keys(&self) -> u64 {
        0
    }

    /// Scans [`Family::Derived`]. `visit` may read from this snapshot.
    fn scan_derived(
        &self,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError>;

    /// Passes keys of `range` to `visit` in ascending order, beginning with the first.
    fn seek_keys(
        &self,
        family: Family,
        range: &KeyRange,
        visit: &mut dyn FnMut(&[u8]) -> Seek,
    ) -> Result<(), EngineError>;

    /// Like [`Engine::scan`].
    fn scan(
        &self,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError>;
}

/// Ordered rows with atomic batches. The module documentation lists the invariants.
pub trait Engine: Send + Sync + 'static {
    /// Returns the value of `key`.
    fn get_in(&self, tier: Tier, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// [`Engine::get_in`] for [`Tier::Disk`].
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.get_in(Tier::Disk, family, key)
    }

    /// Whether reads of [`Tier::Disk`] have recently waited longer than a switch of threads takes.
    fn is_disk_slow(&self) -> bool;

    /// Whether `span` is certain to hold no row. Returns `false` after an error, and if point reads
    /// of its rows are likely to be cheaper. It does not wait for a slow disk.
    fn is_vacant(&self, span: &RowSpan<'_>) -> bool;

    /// Like [`Engine::get`], but bypasses the row cache. Used to compare and repair replicas.
    fn get_stored(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.get(family, key)
    }

    /// Passes the rows of `range` to `visit` until it breaks. The scan reads a snapshot taken at
    /// its start.
    ///
    /// `visit` must not call the engine, which may hold a lock during the scan.
    fn scan_in(
        &self,
        tier: Tier,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError>;

    /// [`Engine::scan_in`] for [`Tier::Disk`].
    fn scan(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        self.scan_in(Tier::Disk, family, range, order, visit)
    }

    /// Takes a snapshot of the rows. The caller must not call the engine until it has dropped the
    /// snapshot, which may hold a lock.
    fn snapshot(&self, tier: Tier) -> Result<Box<dyn RowSnapshot + '_>, EngineError>;

    /// Like [`Engine::scan`], but does not fill the cache, so that bulk reads do not evict the data
    /// that clients use.
    fn scan_once(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        self.scan(family, range, order, visit)
    }

    /// Prepares rows for [`Engine::ingest`]. There must be at least one, and all are in `range`. This
    /// is slow, and any thread may do it.
    ///
    /// # Errors
    /// A disk error, or [`EngineError::NoSpace`] if only the reserve is left.
    fn write_sorted(
        &self,
        family: Family,
        range: KeyRange,
        rows: &mut SortedRows<'_>,
    ) -> Result<SortedFile, EngineError> {
        let mut batch = Batch::default();
        for (key, value) in rows {
            batch.put(family, Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        }
        Ok(SortedFile { family, range, path: None, batch })
    }

    /// Puts all rows of a file, atomically and durably. Returns `false` and puts none while a
    /// checkpoint is being taken, because the commit loop must not wait for that.
    ///
    /// # Errors
    /// See [`Engine::commit`].
    fn ingest(&self, file: &SortedFile) -> Result<bool, EngineError> {
        self.commit(&file.batch, Durability::Synced).map(|()| true)
    }

    /// Applies all changes in `batch` atomically.
    ///
    /// # Errors
    /// [`EngineError::NoSpace`]: nothing was written and the store keeps running. After any other
    /// error the batch may or may not be on disk, and every later commit fails too.
    fn commit(&self, batch: &Batch, durability: Durability) -> Result<(), EngineError>;

    /// Atomically deletes all rows in `range`, outside the commit loop. Used for dropped and
    /// truncated tables.
    ///
    /// Does not wait for a sync. A power cut may bring back all of the rows, but never only some.
    ///
    /// # Errors
    /// See [`Engine::commit`].
    fn remove_range(&self, family: Family, range: &KeyRange) -> Result<(), EngineError> {
        let mut batch = Batch::default();
        batch.remove_range(family, range.clone());
        self.commit(&batch, Durability::Unsynced)
    }

    /// Makes all earlier commits durable.
    fn sync(&self) -> Result<(), EngineError>;

    /// The number of changes ever committed. It grows at the instant at which a batch or an
    /// ingested file becomes visible. It decreases only if a crash loses the unsynced tail of the
    /// WAL or the WAL is damaged.
    fn sequence(&self) -> u64;

    /// Checks that there is disk space for ordinary writes. A reserve is kept for compaction and
    /// for writes that must not fail (deletes, the register).
    ///
    /// # Errors
    /// [`EngineError::NoSpace`] if only the reserve is left.
    fn room(&self) -> Result<(), EngineError>;

    /// Returns the first `limit` rows of `range` in `order`.
    fn rows(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, EngineError> {
        let mut rows = Vec::new();
        if limit == 0 {
            return Ok(rows);
        }
        self.scan(family, range, order, &mut |key, value| {
            rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
            if rows.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(rows)
    }

    /// The statistics, compactions and checkpoints of the engine below all caches.
    fn maintenance(&self) -> &dyn Maintenance;
}

#[cfg(test)]
mod tests;
