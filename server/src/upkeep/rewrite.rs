//! Rewrites the files of the store on request, without the values that reads no longer see.
//!
//! ```text
//! begin     store the request, wait for the readers of older snapshots, flush all families
//! compact   each family through all levels, one part at a time
//! finish    wait until the replaced files, the old WAL and the old manifest are deleted, and
//!           empty the damaged stores whose rows other replicas had
//! ```
//!
//! Invariant: when a rewrite has ended, no file of the store has a value that was deleted or
//! replaced before its start, except in the files that its status names.
//!
//! One compaction runs at a time, so a rewrite takes at most one core. It repeats a step that has
//! failed, and continues after a restart.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use schema::{KeyRange, Order};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::store::commit::CommitHandle;
use crate::store::engine::{Engine, EngineError, Family};
use crate::store::records::rewrite::{FamilyRange, RewriteRecord};

/// A large store is compacted in this many parts.
const PARTS: u64 = 256;

/// Each part also rewrites some hundred megabytes around it, so smaller ones multiply the work.
const PART_BYTES_MIN: u64 = 1 << 30;

/// Hard-linked snapshots keep the replaced files. So a rewrite pauses unless one part in this many
/// of the disk is free, or twice the size of the store. A part takes at most a quarter of that.
const FREE_DIVISOR: u64 = 5;

/// The pause before a condition is checked again, and the one after a failure.
const POLL_PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Runs the rewrites of one store.
pub struct Rewriter {
    engine: Arc<dyn Engine>,
    commits: CommitHandle,
    /// Whether to work on a blocking thread. `false` in the simulation.
    has_threads: bool,
    /// The latest rewrite. Only [`Self::run`] stores it.
    latest: watch::Sender<Option<RewriteRecord>>,
    obstacle: Mutex<Option<String>>,
}

/// How far a rewrite is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RewriteStatus {
    /// The number that [`Rewriter::start`] was given.
    pub id: u128,
    /// The approximate size of what it compacts.
    pub total_bytes: u64,
    /// How much of that is compacted.
    pub done_bytes: u64,
    /// What it waits for, or why its last step has failed. It tries again by itself.
    pub obstacle: Option<String>,
    /// `Some` once it has ended. It has the paths of the damaged files that may be the last copy
    /// of some rows, and that only an operator deletes.
    pub kept_files: Option<Vec<String>>,
}

/// A later rewrite has replaced the running one.
struct Replaced;

impl Rewriter {
    /// Loads the rewrite that a restart has interrupted, or the result of the last one.
    pub fn new(
        engine: Arc<dyn Engine>,
        commits: CommitHandle,
        has_threads: bool,
    ) -> Result<Self, EngineError> {
        let latest = watch::Sender::new(RewriteRecord::read(engine.as_ref())?);
        Ok(Self { engine, commits, has_threads, latest, obstacle: Mutex::default() })
    }

    /// Starts a rewrite of these ranges of the rows and of all other families, unless the latest
    /// one has this id. It replaces an unfinished one, and covers all commits that have returned.
    pub fn start(&self, id: u128, rows: &[KeyRange]) {
        self.latest.send_if_modified(|latest| {
            if latest.as_ref().is_some_and(|record| record.id == id) {
                return false;
            }
            let others = Family::ALL.into_iter().filter(|family| *family != Family::Rows);
            let others = others.map(|family| FamilyRange::new(family, &KeyRange::all()));
            let rows = rows.iter().map(|range| FamilyRange::new(Family::Rows, range));
            let ranges: Vec<_> = rows.chain(others).collect();
            let total_bytes = self.bytes_of(&ranges);
            *latest = Some(RewriteRecord { id, total_bytes, ranges, kept_files: None });
            true
        });
    }

    /// Returns the status of the latest rewrite. A restart can forget one that has just started.
    pub fn status(&self) -> Option<RewriteStatus> {
        let RewriteRecord { id, total_bytes, ranges, kept_files } = self.latest.borrow().clone()?;
        let done_bytes = total_bytes.saturating_sub(self.bytes_of(&ranges));
        let obstacle = self.obstacle.lock().clone();
        Some(RewriteStatus { id, total_bytes, done_bytes, obstacle, kept_files })
    }

    /// Runs the requested rewrites until the task is dropped.
    pub async fn run(&self) {
        let mut latest = self.latest.subscribe();
        loop {
            let record = latest.borrow_and_update().clone();
            match record.filter(|record| record.kept_files.is_none()) {
                Some(record) => _ = self.rewrite(record).await,
                // This cannot fail, because `self` owns the sender.
                None => _ = latest.changed().await,
            }
        }
    }

    async fn rewrite(&self, mut record: RewriteRecord) -> Result<(), Replaced> {
        self.save(&record).await?;
        tracing::info!(bytes = record.total_bytes, "rewriting the store to erase old values");
        let sequence = self.engine.sequence();
        let begin = move |engine: &dyn Engine| engine.maintenance().begin_rewrite(sequence);
        while !self.call(record.id, begin).await? {
            self.wait_for("a read that began earlier is still running").await;
        }
        while let Some(first) = record.ranges.first() {
            if let Some((family, range)) = first.get() {
                self.compact(&mut record, family, range).await?;
            }
            record.ranges.remove(0);
            self.save(&record).await?;
        }
        let mut files = self.call(record.id, |engine| engine.maintenance().old_files()).await?;
        while !files.is_empty() {
            let retire = move |engine: &dyn Engine| engine.maintenance().retire_files(&files);
            files = self.call(record.id, retire).await?;
            self.wait_for("replaced files are still in use").await;
        }
        let kept = self.call(record.id, |engine| engine.maintenance().erase_damaged()).await?;
        record.kept_files = Some(kept.iter().map(|path| path.display().to_string()).collect());
        self.save(&record).await?;
        tracing::info!("the store is rewritten");
        Ok(())
    }

    /// Compacts the first range of `record`.
    async fn compact(
        &self,
        record: &mut RewriteRecord,
        family: Family,
        mut rest: KeyRange,
    ) -> Result<(), Replaced> {
        loop {
            let part_bytes = self.wait_for_room(record).await?;
            let range = rest.clone();
            let compact = move |engine: &dyn Engine| {
                engine.maintenance().rewrite_part(family, &range, part_bytes)
            };
            let part = self.call(record.id, compact).await?;
            let Some(end) = part.end().filter(|end| Some(*end) != rest.end()).cloned() else {
                return Ok(());
            };
            // The end of the part may be a deleted index entry, whose key has the erased value.
            let find_last =
                move |engine: &dyn Engine| engine.rows(family, &part, Order::Reverse, 1);
            if let Some((key, _)) = self.call(record.id, find_last).await?.first() {
                record.ranges[0] = FamilyRange::new(family, &rest.after(key));
                self.save(record).await?;
            }
            rest = rest.within(&KeyRange::from(end));
        }
    }

    /// Waits until the disk and RocksDB can take a part, and returns its size.
    async fn wait_for_room(&self, record: &RewriteRecord) -> Result<u64, Replaced> {
        let measure =
            |engine: &dyn Engine| engine.room().and_then(|()| engine.maintenance().space());
        loop {
            let space = self.call(record.id, measure).await?;
            let share_bytes = space.disk_bytes / FREE_DIVISOR;
            let needed_bytes = share_bytes.min(space.used_bytes.saturating_mul(2));
            if space.free_bytes < needed_bytes {
                let needed_mib = needed_bytes.div_ceil(1 << 20);
                self.wait_for(format!("the rewrite needs {needed_mib} MiB of free disk space"))
                    .await;
            } else if self.engine.maintenance().is_congested() {
                self.wait_for("compactions are behind the clients' writes").await;
            } else {
                return Ok((record.total_bytes / PARTS).max(PART_BYTES_MIN).min(share_bytes / 4));
            }
        }
    }

    /// Calls the engine until that succeeds.
    async fn call<T: Send + 'static>(
        &self,
        id: u128,
        work: impl Fn(&dyn Engine) -> Result<T, EngineError> + Send + Sync + 'static,
    ) -> Result<T, Replaced> {
        let engine = Arc::clone(&self.engine);
        let work = Arc::new(move || work(engine.as_ref()));
        loop {
            self.check_latest(id)?;
            let work = Arc::clone(&work);
            let result = if self.has_threads {
                let done = tokio::task::spawn_blocking(move || work()).await;
                done.unwrap_or(Err(EngineError::Closed))
            } else {
                work()
            };
            match result {
                Ok(value) => {
                    *self.obstacle.lock() = None;
                    return Ok(value);
                }
                Err(error) => self.back_off(error).await,
            }
        }
    }

    /// Stores the progress, and then shows it.
    async fn save(&self, record: &RewriteRecord) -> Result<(), Replaced> {
        while let Err(error) = self.commits.commit(record.clone()).await {
            self.back_off(error).await;
        }
        *self.obstacle.lock() = None;
        self.latest.send_modify(|latest| {
            if let Some(latest) = latest.as_mut().filter(|latest| latest.id == record.id) {
                latest.clone_from(record);
            }
        });
        self.check_latest(record.id)
    }

    fn check_latest(&self, id: u128) -> Result<(), Replaced> {
        let is_latest = self.latest.borrow().as_ref().is_some_and(|record| record.id == id);
        if is_latest { Ok(()) } else { Err(Replaced) }
    }

    async fn wait_for(&self, obstacle: impl Into<String>) {
        *self.obstacle.lock() = Some(obstacle.into());
        sleep(POLL_PAUSE).await;
    }

    async fn back_off(&self, error: impl Display) {
        tracing::info!(%error, "a step of the rewrite failed, will retry");
        *self.obstacle.lock() = Some(error.to_string());
        sleep(RETRY_PAUSE).await;
    }

    fn bytes_of(&self, ranges: &[FamilyRange]) -> u64 {
        let ranges = ranges.iter().filter_map(FamilyRange::get);
        ranges.map(|(family, range)| self.engine.maintenance().bytes_of(family, &range)).sum()
    }
}

#[cfg(test)]
mod tests;
