//! The RocksDB engine.
//!
//! WAL recovery accepts a torn tail, which any crash may leave, and detects damage to synced data.
//! RocksDB detects a corrupt record or a missing WAL file. The [`super::watermark`] detects a
//! truncated WAL or manifest. A damaged WAL is replayed as far as possible, and is reported as
//! [`Recovery::Damaged`] until the node has a new store id.
//!
//! The first reader that hits a corrupt `SSTable` records this on disk, so that the next start
//! salvages the readable rows ([`super::salvage`]). Until then, a read returns correct data or an
//! error.
//!
//! The rows use the merge operator in [`super::merge`]. RocksDB does not check that the rows were
//! written with the same operator, so each value carries its format.
//!
//! All column families share one block cache and one memtable budget. Commits and reads run on the
//! caller's thread.

mod chains;
mod checkpoint;
mod dictionary;
mod full_start;
mod headers;
mod info_log;
mod ingest;
mod leave_out;
mod level_size;
mod log_padding;
mod memtable_size;
mod open;
mod pacing;
pub(super) mod packing;
mod partition_filter;
mod read;
mod read_time;
mod reclaim;
mod reread;
mod rewrite;
mod room;
pub(super) mod sectors;
mod small_tables;
mod table_format;
mod uncached;
mod visibility;
mod write;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use rocksdb::{ColumnFamily, DB, ErrorKind, FlushOptions, Range, properties};
use schema::{KeyRange, Order, TableEpoch};
use tokio::sync::watch;

use super::engine::{
    Batch, Durability, Engine, EngineError, EngineStats, Family, Maintenance, ReadCounters,
    Recovery, RowSnapshot, RowSpan, SortedFile, SortedRows, Space, Tier, Visitor,
};
use super::loss::{self, LossReport};
use super::merge::MergeCounters;
use super::watermark::Watermark;
use super::{damaged, salvage};
use crate::durations::Durations;
use crate::faults::Faults;
use crate::memory::MemoryUse;
use chains::Chains;
pub(crate) use checkpoint::RowSorter;
pub use checkpoint::{CheckpointPage, CheckpointReader, FetchTable};
use full_start::StartRecords;
use open::ReplayMode;
use pacing::Pacing;
use read::RocksSnapshot;
use read_time::ReadTime;
use reclaim::ReclaimState;
use room::{FreeSpaceCheck, disk_bytes, free_bytes};
use visibility::Visibility;
use write::Log;

/// The number of level 0 `SSTables` at which the store is congested. All writes are delayed at 20.
const CONGESTED_TABLES: usize = 14;

/// Memory and disk limits for RocksDB.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RocksOptions {
    /// The size of the block cache. Indexes, filters and memtables count against it.
    pub cache_bytes: usize,
    /// The total size of the memtables of all column families.
    pub memtable_bytes: usize,
    /// The number of concurrent flushes and compactions.
    pub background_jobs: u16,
    /// The maximum number of open files.
    pub open_files_max: u16,
    /// The maximum size of the WAL, which limits how much a restart must replay.
    pub log_bytes_max: u64,
    /// Ordinary writes are refused if less disk space than this is free.
    pub reserve_bytes: u64,
    /// All writes are refused if less disk space than this is free, so that the WAL never hits a
    /// full disk.
    pub floor_bytes: u64,
    /// Whether the blocks of narrow rows are packed from the start; see
    /// [`Maintenance::start_packing`].
    pub packs: bool,
    /// Whether a block that cannot be unpacked counts as damage.
    pub discards_undecodable: bool,
    /// Fault injection for tests.
    pub faults: Faults,
}

impl Default for RocksOptions {
    fn default() -> Self {
        Self {
            cache_bytes: 64 << 20,
            memtable_bytes: 32 << 20,
            background_jobs: 2,
            open_files_max: 512,
            log_bytes_max: 64 << 20,
            reserve_bytes: 256 << 20,
            floor_bytes: 64 << 20,
            packs: false,
            discards_undecodable: false,
            faults: Faults::NONE,
        }
    }
}

/// RocksDB behind the [`Engine`] trait.
pub struct RocksEngine {
    db: Arc<DB>,
    visibility: Visibility,
    path: PathBuf,
    options: RocksOptions,
    recovery: Mutex<Recovery>,
    log: Mutex<Log>,
    /// The counts of the commits. Their readers must not wait for `log`, which an fsync can hold.
    written: Mutex<EngineStats>,
    /// A restart may not find the sequence numbers above this. `u64::MAX` if all are durable.
    unsynced_after: AtomicU64,
    /// Synced commits share this lock; see [`RocksEngine::pause_commits`].
    commits: RwLock<()>,
    /// A checkpoint lists the `SSTables` before it measures the WAL. It would lack a file that is
    /// ingested in between, and yet have later writes. Ingestions share this lock, and never wait.
    checkpoint_or_ingestion: RwLock<()>,
    pacing: Pacing,
    chains: Chains,
    room: FreeSpaceCheck,
    /// Set if the store was opened with little free space.
    start_records: Option<StartRecords>,
    reclaimed: ReclaimState,
    reads: ReadCounters,
    read_time: ReadTime,
    sync_times: Durations,
    merges: Arc<MergeCounters>,
    damage: watch::Sender<Option<String>>,
    salvages: u64,
    /// The number of sorted files so far, which names the next one.
    files_written: AtomicU64,
    is_packing: AtomicBool,
    has_small_level: AtomicBool,
    is_stopped: AtomicBool,
}

impl RocksEngine {
    /// Opens the database in `path`, and creates it if it is missing.
    ///
    /// # Errors
    /// [`EngineError::Corrupt`] if files are unreadable or missing. A damaged WAL is not an error,
    /// and is reported by [`Maintenance::recovery`].
    pub fn open(path: &Path, options: RocksOptions) -> Result<Self, EngineError> {
        super::directory::create_private(path)
            .map_err(|error| EngineError::io(&error, &format!("create {}", path.display())))?;
        headers::repair(path)?;
        ingest::remove_leftovers(path);
        let has_current = path.join("CURRENT").try_exists();
        let is_new = !has_current.map_err(|error| EngineError::io(&error, "find CURRENT"))?;
        if is_new && leave_out::holds_tables(path)? {
            return Err(EngineError::Corrupt { reason: "the file CURRENT is missing".to_owned() });
        }
        let mut watermark = Watermark::open(path, is_new)?;
        watermark.check_manifest(path)?;
        let merges = Arc::<MergeCounters>::default();
        let mode = full_start::replay_mode(path, &options)?;
        let db = open::open(path, &options, &merges, &mut watermark, mode)?;
        watermark.watch_manifest(path)?;
        let mut recovery = watermark.judge(db.latest_sequence_number());
        if recovery == Recovery::Damaged || ingest::has_lost_count(&db, path)? {
            watermark.mark_damaged()?;
            recovery = Recovery::Damaged;
        }
        ingest::remove_count_file(path);
        let mut engine = Self::new(db, path, options, merges, watermark, recovery);
        engine.start_records = (mode != ReplayMode::Strict).then(StartRecords::default);
        Ok(engine)
    }

    /// Opens a damaged database read-only, so that none of its data is lost.
    ///
    /// # Errors
    /// [`EngineError::Corrupt`], also if there are `SSTables` that the manifest does not list.
    pub(super) fn open_read_only(path: &Path, options: RocksOptions) -> Result<Self, EngineError> {
        headers::repair(path)?;
        let merges = Arc::<MergeCounters>::default();
        let db = open::open_db(path, &options, &merges, ReplayMode::SalvageReadOnly)?;
        leave_out::reject_unlisted_sstables(&db, path)?;
        let watermark = Watermark::open(path, false)?;
        Ok(Self::new(db, path, options, merges, watermark, Recovery::Damaged))
    }

    fn new(
        db: DB,
        path: &Path,
        options: RocksOptions,
        merges: Arc<MergeCounters>,
        watermark: Watermark,
        recovery: Recovery,
    ) -> Self {
        let db = Arc::new(db);
        Self {
            visibility: Visibility::new(Arc::clone(&db)),
            db,
            path: path.to_owned(),
            is_packing: AtomicBool::new(options.packs),
            has_small_level: AtomicBool::new(false),
            options,
            recovery: Mutex::new(recovery),
            log: Mutex::new(Log::new(watermark)),
            written: Mutex::default(),
            unsynced_after: AtomicU64::new(0),
            commits: RwLock::default(),
            checkpoint_or_ingestion: RwLock::default(),
            pacing: Pacing::default(),
            chains: Chains::default(),
            room: FreeSpaceCheck::default(),
            start_records: None,
            reclaimed: ReclaimState::default(),
            reads: ReadCounters::default(),
            read_time: ReadTime::default(),
            sync_times: Durations::default(),
            merges,
            damage: watch::Sender::default(),
            salvages: damaged::count(path),
            files_written: AtomicU64::new(0),
            is_stopped: AtomicBool::new(false),
        }
    }

    /// Durably marks this store as salvaged from a damaged one.
    pub(super) fn mark_salvaged(&self) -> Result<(), EngineError> {
        self.log().watermark.mark_salvaged()
    }

    /// Flushes all memtables to `SSTables`.
    pub fn flush(&self) -> Result<(), EngineError> {
        Family::ALL
            .into_iter()
            .try_for_each(|family| self.db.flush_cf(self.family(family)))
            .map_err(|error| self.noted(read_error(error)))
    }

    /// If `error` is the first sign of damage, records it on disk and notifies subscribers. For a
    /// read error, the next start decides whether it is damage, because that takes pauses.
    fn noted(&self, error: EngineError) -> EngineError {
        let is_corrupt = matches!(error, EngineError::Corrupt { .. });
        let reason = match &error {
            EngineError::Corrupt { reason } => reason,
            EngineError::Io { reason, .. }
                if !self.is_damaged() && sectors::fails_now(&self.path, reason) =>
            {
                reason
            }
            // After a failed read of a compaction, RocksDB refuses writes until it is opened again.
            EngineError::SyncFailed { reason }
                if sectors::failed_read(&self.path, reason).is_some() =>
            {
                reason
            }
            _ => return error,
        };
        self.damage.send_if_modified(|known| {
            if known.is_some() {
                return false;
            }
            let recorded = if is_corrupt {
                tracing::error!(reason, "the store is damaged");
                salvage::mark_damaged(&self.path, reason)
            } else {
                tracing::error!(reason, "a file of the store cannot be read");
                sectors::note_read_error(&self.path, reason)
            };
            if let Err(error) = recorded {
                tracing::error!(%error, "could not record the damage on disk");
            }
            *known = Some(reason.clone());
            true
        });
        error
    }

    fn is_damaged(&self) -> bool {
        self.damage.borrow().is_some()
    }

    /// Whether the store has a family. Only one that was opened read-only can lack any.
    pub(super) fn has_family(&self, family: Family) -> bool {
        self.db.cf_handle(family.name()).is_some()
    }

    fn family(&self, family: Family) -> &ColumnFamily {
        self.db.cf_handle(family.name()).expect("every family was opened with the database")
    }

    /// Checks that `kept_bytes` of the disk stay free after writing `bytes`.
    fn room_for(&self, bytes: usize, kept_bytes: u64) -> Result<(), EngineError> {
        self.room.check(&self.path, bytes, kept_bytes, || 0)
    }

    fn property_of(&self, family: Family, name: &properties::PropName) -> u64 {
        self.db.property_int_value_cf(self.family(family), name).ok().flatten().unwrap_or(0)
    }

    fn property_of_rows(&self, name: &properties::PropName) -> usize {
        usize::try_from(self.property_of(Family::Rows, name)).unwrap_or(0)
    }
}

impl Engine for RocksEngine {
    fn get_in(&self, tier: Tier, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        RocksSnapshot::take(self, tier).get_of(family, key)
    }

    fn is_disk_slow(&self) -> bool {
        self.read_time.is_slow()
    }

    fn is_vacant(&self, span: &RowSpan<'_>) -> bool {
        span.rows >= read::GETS_PER_SEEK
            && !self.is_disk_slow()
            && RocksSnapshot::take(self, Tier::Disk).is_vacant(&span.range())
    }

    fn scan_in(
        &self,
        tier: Tier,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        RocksSnapshot::take(self, tier).scan_of(family, range, order, visit)
    }

    fn snapshot(&self, tier: Tier) -> Result<Box<dyn RowSnapshot + '_>, EngineError> {
        Ok(Box::new(RocksSnapshot::take(self, tier)))
    }

    fn scan_once(
        &self,
        family: Family,
        range: &KeyRange,
        order: Order,
        visit: &mut Visitor<'_>,
    ) -> Result<(), EngineError> {
        RocksSnapshot::take(self, Tier::Disk).scan_once(family, range, order, visit)
    }

    fn write_sorted(
        &self,
        family: Family,
        range: KeyRange,
        rows: &mut SortedRows<'_>,
    ) -> Result<SortedFile, EngineError> {
        self.write_table(family, range, rows)
    }

    fn ingest(&self, file: &SortedFile) -> Result<bool, EngineError> {
        self.ingest_table(file)
    }

    fn commit(&self, batch: &Batch, durability: Durability) -> Result<(), EngineError> {
        self.write(batch, durability)
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.sync_log()
    }

    fn sequence(&self) -> u64 {
        self.visibility.snapshot().sequence()
    }

    fn room(&self) -> Result<(), EngineError> {
        let kept_bytes = self.options.reserve_bytes;
        self.room.check(&self.path, 0, kept_bytes, || self.compaction_bytes())
    }

    fn maintenance(&self) -> &dyn Maintenance {
        self
    }
}

impl Maintenance for RocksEngine {
    fn synced_sequence(&self) -> u64 {
        self.sequence().min(self.unsynced_after.load(Ordering::SeqCst))
    }

    fn stats(&self) -> EngineStats {
        let mut stats = *self.written.lock();
        self.reads.add_to(&mut stats);
        self.merges.add_to(&mut stats);
        packing::add_counts(&mut stats);
        stats.salvages = self.salvages;
        let pending = properties::ESTIMATE_PENDING_COMPACTION_BYTES;
        let pending = |family| self.db.property_int_value_cf(self.family(family), pending);
        stats.compaction_bytes =
            Family::ALL.into_iter().filter_map(|family| pending(family).ok().flatten()).sum();
        stats
    }

    fn sync_times(&self) -> Option<&Durations> {
        Some(&self.sync_times)
    }

    fn memory(&self) -> Vec<MemoryUse> {
        let used = self.property_of_rows(properties::BLOCK_CACHE_USAGE);
        vec![MemoryUse::of_cache("block_cache", used, self.options.cache_bytes)]
    }

    fn space(&self) -> Result<Space, EngineError> {
        let mut used_bytes = 0_u64;
        for family in Family::ALL {
            for property in [properties::TOTAL_SST_FILES_SIZE, properties::SIZE_ALL_MEM_TABLES] {
                let bytes = self.db.property_int_value_cf(self.family(family), property);
                used_bytes = used_bytes.saturating_add(bytes.map_err(read_error)?.unwrap_or(0));
            }
        }
        Ok(Space {
            used_bytes,
            free_bytes: free_bytes(&self.path)?,
            disk_bytes: disk_bytes(&self.path)?,
            reserved_bytes: self.options.reserve_bytes.saturating_add(self.compaction_bytes()),
        })
    }

    fn bytes_of(&self, family: Family, range: &KeyRange) -> u64 {
        let end = range.end().map_or_else(|| vec![u8::MAX; 64], |end| end.to_vec());
        // RocksDB requires ordered bounds.
        if *range.start() >= end {
            return 0;
        }
        let range = Range::new(range.start(), &end);
        self.db
            .get_approximate_sizes_cf(self.family(family), &[range])
            .first()
            .copied()
            .unwrap_or(0)
    }

    fn memtable_bytes_of(&self, table: TableEpoch) -> (u64, usize) {
        memtable_size::estimate(&self.db, self.family(Family::Rows), table)
    }

    fn is_congested(&self) -> bool {
        // RocksDB stops all writes if a memtable fills up while the one before it is being flushed.
        let is_flushing = self.property_of_rows(properties::NUM_IMMUTABLE_MEM_TABLE) > 0;
        let active = self.property_of_rows(properties::CUR_SIZE_ACTIVE_MEM_TABLE);
        (is_flushing && active > open::rows_in_memory(&self.options) / 4)
            || self.property_of_rows(&properties::num_files_at_level(0)) >= CONGESTED_TABLES
    }

    fn reclaim_range(&self, family: Family, range: &KeyRange) -> Result<(), EngineError> {
        self.sync()?;
        self.drop_tables(family, range)
    }

    fn start_flush(&self, family: Family) -> Result<(), EngineError> {
        self.room()?;
        let mut options = FlushOptions::default();
        options.set_wait(false);
        self.db.flush_cf_opt(self.family(family), &options).map_err(read_error)
    }

    fn make_room(&self) -> Result<(), EngineError> {
        self.reclaim()
    }

    fn admits_range_deletion(&self, rows: usize) -> bool {
        self.admit_range_deletion(rows)
    }

    fn compact(&self, range: &KeyRange) {
        self.compact_range(Family::Rows, range);
    }

    fn compact_entries(&self, range: &KeyRange) {
        self.compact_range(Family::Derived, range);
    }

    fn fragmented_ranges(&self) -> Result<Vec<KeyRange>, EngineError> {
        self.runs_of_small_tables()
    }

    fn compact_emptied(
        &self,
        family: Family,
        range: &KeyRange,
        sequence: u64,
    ) -> Result<bool, EngineError> {
        self.flush_and_compact(family, range, sequence)
    }

    fn begin_rewrite(&self, sequence: u64) -> Result<bool, EngineError> {
        self.flush_for_rewrite(sequence)
    }

    fn rewrite_part(
        &self,
        family: Family,
        range: &KeyRange,
        bytes: u64,
    ) -> Result<KeyRange, EngineError> {
        self.compact_part(family, range, bytes)
    }

    fn old_files(&self) -> Result<Vec<PathBuf>, EngineError> {
        self.files_to_retire()
    }

    fn retire_files(&self, files: &[PathBuf]) -> Result<Vec<PathBuf>, EngineError> {
        self.retire(files)
    }

    fn erase_damaged(&self) -> Result<Vec<PathBuf>, EngineError> {
        damaged::erase(&self.path)
    }

    fn copy_to(&self, folder: &Path) -> Result<(), EngineError> {
        self.link_into(folder)
    }

    fn start_packing(&self) -> Result<(), EngineError> {
        self.enable_packing()
    }

    fn fit_levels(&self) -> Result<(), EngineError> {
        self.resize_level()
    }

    fn stop(&self) -> bool {
        let was_stopped = self.is_stopped.swap(true, Ordering::SeqCst);
        self.db.cancel_all_background_work(false);
        !was_stopped
    }

    fn recovery(&self) -> Recovery {
        *self.recovery.lock()
    }

    fn settle(&self) -> Result<(), EngineError> {
        self.log().watermark.settle(self.sequence())?;
        *self.recovery.lock() = Recovery::Whole;
        Ok(())
    }

    fn reread(&self, from: &[u8], rest: &mut dyn FnMut(&[u8])) -> Result<(), EngineError> {
        self.read_tables(from, rest)
    }

    fn release_damaged(&self) {
        damaged::release(&self.path);
    }

    fn report_loss(&self, report: &LossReport) -> Result<(), EngineError> {
        loss::report(&self.path, report)
    }

    fn loss_reports(&self) -> Result<BTreeMap<PathBuf, LossReport>, EngineError> {
        loss::reports(&self.path)
    }

    fn watch_damage(&self) -> watch::Receiver<Option<String>> {
        self.damage.subscribe()
    }
}

fn read_error(error: rocksdb::Error) -> EngineError {
    let kind = error.kind();
    let reason = error.into_string();
    match kind {
        // RocksDB reports some errors of the operating system as corruption.
        _ if is_of_system(&reason) => system_error(reason),
        ErrorKind::Corruption => EngineError::Corrupt { reason },
        // A file in the manifest is missing. The crate does not expose the subtype of I/O errors.
        ErrorKind::IOError if reason.contains("No such file") => EngineError::Corrupt { reason },
        ErrorKind::Incomplete => EngineError::NotCached,
        ErrorKind::ShutdownInProgress => EngineError::Closed,
        _ => EngineError::Io { kind: std::io::ErrorKind::InvalidData, reason },
    }
}

/// Converts a message for which [`is_of_system`] holds.
fn system_error(reason: String) -> EngineError {
    if reason.contains(packing::UNDECODABLE) {
        EngineError::Undecodable
    } else {
        EngineError::Io { kind: std::io::ErrorKind::Other, reason }
    }
}

/// Whether a message of RocksDB has an error of the operating system that no wrong byte explains.
fn is_of_system(message: &str) -> bool {
    let is_explained =
        ["No such file", "Invalid argument"].iter().any(|cause| message.contains(cause));
    message.contains("IO error") && !is_explained
}

#[cfg(test)]
mod tests;
