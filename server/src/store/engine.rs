//! What every store engine does: ordered rows in fixed families, changed by atomic batches.
//!
//! The law, which `suite` holds every engine to: a batch is on disk whole or not at all, over all
//! families; a batch committed as [`Durability::Synced`] outlives any crash; readers see whole
//! batches only; a row that cannot be read is an error, never a row that is not there. A merge is a
//! write without a read: readers see the join of all that was merged into a key since it was last
//! put or deleted, in whatever order it came.
//!
//! Callers: everybody reads; only the commit loop and the boot of the identity commit. All calls
//! block; none waits for another reader.

mod batch;

use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use schema::{KeyRange, Order};
use tokio::sync::watch;

pub use batch::{Batch, StoreOp};

use crate::durations::Durations;

/// A fixed part of the store with an order of keys of its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Family {
    /// The rows of all tables, in the order of [`schema::RowKey`].
    Rows,
    /// Free: dirty marks live in memory, see [`super::marks`].
    Marks,
    /// Which rows a silent replica has missed.
    Hints,
    /// What this node promised, accepted and learnt of the cluster's metadata.
    Register,
    /// What concerns this node alone: its identity, its leases, the epochs of its peers.
    Local,
}

impl Family {
    /// Every family, in the order of [`Family::index`].
    pub const ALL: [Self; 5] = [Self::Rows, Self::Marks, Self::Hints, Self::Register, Self::Local];

    /// The name under which the family is kept on disk.
    pub fn name(self) -> &'static str {
        match self {
            Self::Rows => "rows",
            Self::Marks => "marks",
            Self::Hints => "hints",
            Self::Register => "register",
            Self::Local => "local",
        }
    }

    /// Whether every store of every release has this family and needs it. A store without it is
    /// damaged. Any other family may be absent from an older store or backup.
    pub fn is_required(self) -> bool {
        matches!(self, Self::Rows | Self::Hints | Self::Register | Self::Local)
    }

    /// Where the family stands in [`Family::ALL`].
    pub fn index(self) -> usize {
        self as usize
    }
}

/// What a commit waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Durability {
    /// The fsync of the log: the batch outlives a power cut.
    Synced,
    /// Nothing: the batch outlives this process, but a power cut only after the next sync.
    Unsynced,
}

/// Whether the log was found as it was left.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Recovery {
    /// Everything that was ever synced is there.
    Whole,
    /// Something that was synced may be missing: a node that minted dots here must not continue
    /// under the same store id.
    Damaged,
    /// This is what could be read of a damaged store; see [`super::salvage`].
    Salvaged,
}

/// Why the store could not do what it was asked.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum EngineError {
    /// The disk is (nearly) full; nothing was written.
    #[error("the disk is full: {free_bytes} bytes are free, {kept_bytes} are kept back")]
    NoSpace {
        /// What the disk has left.
        free_bytes: u64,
        /// What must stay free after this commit.
        kept_bytes: u64,
    },
    /// Bytes on disk are not those that were written.
    #[error("the store is damaged: {reason}")]
    Corrupt {
        /// What the engine says of it; never holds row data.
        reason: String,
    },
    /// The operating system refused.
    #[error("the disk failed: {reason}")]
    Io {
        /// How it refused.
        kind: io::ErrorKind,
        /// What the engine says of it.
        reason: String,
    },
    /// The log could not be written or synced: nobody can say what of it is on disk, not even
    /// after a retry that succeeds. The process must stop.
    #[error("the log could not be synced: {reason}")]
    SyncFailed {
        /// What the engine says of it.
        reason: String,
    },
    /// The engine was closed, or its simulated machine has crashed.
    #[error("the store is closed")]
    Closed,
}

impl EngineError {
    /// An error of the operating system while `doing` something.
    pub fn io(error: &io::Error, doing: &str) -> Self {
        Self::Io { kind: error.kind(), reason: format!("{doing}: {error}") }
    }
}

/// What an engine has done since it was opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct EngineStats {
    /// Batches that were committed.
    pub commits: u64,
    /// Fsyncs of the log.
    pub log_syncs: u64,
    /// Bytes of keys, values and operands that were put into the log.
    pub log_bytes: u64,
    /// Rows that were read by their key, found or not.
    pub reads: u64,
    /// Rows that scans have shown.
    pub rows_read: u64,
    /// Operands that were joined into values when those were read, flushed or compacted.
    pub operands_merged: u64,
    /// Values and operands that a merge found unreadable, each time it found them.
    pub unreadable_operands: u64,
    /// How often the store was found damaged and salvaged, over all starts.
    pub salvages: u64,
    /// Bytes of table files that are to be compacted, about.
    pub compaction_bytes: u64,
}

/// Counts what is read of [`Family::Rows`]; the other families are small and the node's own.
#[derive(Debug, Default)]
pub(super) struct ReadCounters {
    reads: AtomicU64,
    rows_read: AtomicU64,
}

impl ReadCounters {
    pub(super) fn count_get(&self, family: Family) {
        self.reads.fetch_add(u64::from(family == Family::Rows), Ordering::Relaxed);
    }

    pub(super) fn count_row(&self, family: Family) {
        self.rows_read.fetch_add(u64::from(family == Family::Rows), Ordering::Relaxed);
    }

    pub(super) fn add_to(&self, stats: &mut EngineStats) {
        stats.reads = self.reads.load(Ordering::Relaxed);
        stats.rows_read = self.rows_read.load(Ordering::Relaxed);
    }
}

/// How much room the store takes and has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Space {
    /// Bytes that the store holds, about.
    pub used_bytes: u64,
    /// Bytes that its disk has left.
    pub free_bytes: u64,
}

/// One row as a scan shows it: it returns whether to continue.
pub type Visitor<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// Ordered rows with atomic batches. See the head of this module for the law.
pub trait Engine: Send + Sync + 'static {
    /// The value of `key`.
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// The value of `key` as it is stored, whatever a cache remembers of it: for those that compare
    /// or mend copies.
    fn get_stored(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.get(family, key)
    }

    /// The value of `key`, or that there is none, where a cache has it and it is worth while to join what is
    /// written with it. For the commit loop, between two commits.
    fn known(&self, _family: Family, _key: &[u8]) -> Option<Option<Bytes>> {
        None
    }

    /// Shows the rows of `range` to `visit`, as they were when the scan began, until it breaks.
    ///
    /// `visit` must not call the engine: an engine may hold a lock meanwhile.
    fn scan(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError>;

    /// The same for callers that read much, and once: nothing of it takes the place of what clients
    /// read.
    fn scan_once(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        self.scan(family, range, order, visit)
    }

    /// Reads all rows from the disk itself, past every cache, and tells of damage as any reader
    /// does. It takes long: `rest` is called now and then.
    ///
    /// # Errors
    /// What the disk says.
    fn reread(&self, _rest: &mut dyn FnMut()) -> Result<(), EngineError> {
        Ok(())
    }

    /// Makes all changes of `batch` at once.
    ///
    /// # Errors
    /// [`EngineError::NoSpace`]: nothing was written and the store continues. Any other error: the
    /// batch may or may not be on disk, and every later commit fails too.
    fn commit(&self, batch: &Batch, durability: Durability) -> Result<(), EngineError>;

    /// Takes all rows of `range` away at once, beside the commit loop: those of a table that has ended.
    ///
    /// Waits for no sync: a power cut may bring all of them back, never some.
    ///
    /// # Errors
    /// As [`Engine::commit`].
    fn remove_range(&self, family: Family, range: &KeyRange) -> Result<(), EngineError> {
        let mut batch = Batch::default();
        batch.remove_range(family, range.clone());
        self.commit(&batch, Durability::Unsynced)
    }

    /// Gives the room back of a range that was removed, as far as that is quickly done. After this no power cut
    /// brings it back.
    ///
    /// # Errors
    /// As [`Engine::commit`].
    fn give_back(&self, _family: Family, _range: &KeyRange) -> Result<(), EngineError> {
        Ok(())
    }

    /// Where there is no room for ordinary writes any more: joins what was written again, or removed, with what
    /// was there before, until there is. It takes long.
    ///
    /// # Errors
    /// What the disk says.
    fn make_room(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// Copies all that is committed, as it is at one moment, into a new folder on the disk of the store; see
    /// [`super::rocks::CopiedRows`]. Commits go on meanwhile.
    ///
    /// # Errors
    /// [`EngineError::NoSpace`] where only the reserve is left, and what the folder's disk says: something may be
    /// in the folder then.
    fn copy_to(&self, _folder: &Path) -> Result<(), EngineError> {
        let reason = "a store in memory has no files".to_owned();
        Err(EngineError::Io { kind: io::ErrorKind::Unsupported, reason })
    }

    /// Makes everything committed so far outlive a power cut.
    fn sync(&self) -> Result<(), EngineError>;

    /// The number of changes ever committed: grows with every batch and never goes back, but for
    /// what a crash took from an unsynced tail or damage from the log.
    fn sequence(&self) -> u64;

    /// Whether this store was found as it was left.
    fn recovery(&self) -> Recovery;

    /// Forgets damage that was found at opening: the new store id is on disk.
    fn settle(&self) -> Result<(), EngineError>;

    /// Tells how the store is damaged once that was found: the reader that meets damage tells
    /// everybody. What is read is sound all the same, or an error.
    fn watch_damage(&self) -> watch::Receiver<Option<String>> {
        watch::channel(None).1 // An engine that cannot be damaged.
    }

    /// Whether there is room for ordinary writes: a reserve is kept for those that must not fail
    /// (deletes, leases, the register) and for compaction.
    ///
    /// # Errors
    /// [`EngineError::NoSpace`] when only the reserve is left.
    fn room(&self) -> Result<(), EngineError>;

    /// How much room the store takes and has.
    fn space(&self) -> Result<Space, EngineError>;

    /// What the rows of a range take of the disk, about; nothing where no disk is.
    fn bytes_of(&self, _family: Family, _range: &KeyRange) -> u64 {
        0
    }

    /// What the engine has done since it was opened.
    fn stats(&self) -> EngineStats;

    /// How long commits took that were synced; none where no real disk is.
    fn sync_times(&self) -> Option<&Durations> {
        None
    }

    /// The first `limit` rows of `range` in `order`.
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
}

#[cfg(test)]
mod tests;
