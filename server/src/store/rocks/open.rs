//! Opens RocksDB: its options and WAL recovery. `docs/internals/storage.md` lists each option.
//!
//! ```text
//! strict ── fails ──> read-only, up to the damage ──> skipping unreadable records
//!                     where does the WAL end?         do readable records follow?
//! ```

use std::path::Path;
use std::sync::Arc;

use rocksdb::{
    Cache, ColumnFamilyDescriptor, DB, DBCompressionType, DBRecoveryMode, Options,
    WriteBufferManager,
};

use super::info_log::IgnoredError;
use super::{
    RocksOptions, dictionary, ingest, is_of_system, leave_out, packing, partition_filter,
    read_error, table_format,
};
use crate::store::engine::{EngineError, Family};
use crate::store::merge::{MergeCounters, OPERATOR};
use crate::store::watermark::Watermark;

/// How the WAL is replayed when the database is opened.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReplayMode {
    /// Accepts a torn tail. Other damage is an error.
    Strict,
    /// Like [`ReplayMode::Strict`], but no file is preallocated. With `keeps_log`, the replayed
    /// records are not flushed.
    LowSpace { keeps_log: bool },
    /// Read-only. Replays the records before the first damage.
    UpToDamage,
    /// Like [`ReplayMode::Salvage`], but read-only.
    SalvageReadOnly,
    /// Like [`ReplayMode::SalvageReadOnly`], but reads `SSTables` with `O_DIRECT`.
    DirectReadOnly,
    /// Like [`ReplayMode::SalvageReadOnly`], but an absent SSTable fails only the reads of it.
    IncompleteReadOnly,
    /// Replays every readable record, except in the rest of a damaged block, because the later
    /// writes were acknowledged too. Some rows may then be stale, which a new store id and
    /// anti-entropy correct. Batches stay atomic.
    Salvage,
}

impl ReplayMode {
    fn is_strict(self) -> bool {
        matches!(self, Self::Strict | Self::LowSpace { .. })
    }
}

/// Opens the database in `path`, even if its WAL is damaged.
///
/// # Errors
/// [`EngineError::Corrupt`] if anything other than the WAL is damaged.
pub(super) fn open(
    path: &Path,
    options: &RocksOptions,
    merges: &Arc<MergeCounters>,
    watermark: &mut Watermark,
    mode: ReplayMode,
) -> Result<DB, EngineError> {
    match open_db(path, options, merges, mode) {
        Err(EngineError::Corrupt { reason }) => {
            open_with_damaged_log(path, options, merges, watermark, &reason)
        }
        opened => opened,
    }
}

/// Opens a database after strict recovery has failed, and replays the readable WAL records.
///
/// A power cut may persist any subset of the pages of the last, unsynced write. In that case no
/// readable record follows the unreadable one. If one does follow, or the watermark shows that more
/// was synced, acknowledged writes are affected. The watermark is then marked as damaged before any
/// WAL file is deleted.
fn open_with_damaged_log(
    path: &Path,
    options: &RocksOptions,
    merges: &Arc<MergeCounters>,
    watermark: &mut Watermark,
    error: &str,
) -> Result<DB, EngineError> {
    let look = |reading| unless_of_content(open_db(path, options, merges, reading));
    let end = match look(ReplayMode::UpToDamage)? {
        Some(db) if unless_of_content(ingest::has_lost_count(&db, path))? == Some(false) => {
            Some(db.latest_sequence_number())
        }
        _ => None,
    };
    let all = look(ReplayMode::SalvageReadOnly)?;
    let is_torn = end.is_some_and(|end| !watermark.is_above(end))
        && end == all.as_ref().map(DB::latest_sequence_number);
    if is_torn {
        tracing::info!(
            %error,
            "the write-ahead log ends in a torn write that was never synced: ignoring it"
        );
    } else {
        tracing::error!(%error, "the write-ahead log is damaged: replaying what can be read");
        watermark.mark_damaged()?;
        if let Some(db) = all {
            leave_out::reject_unlisted_sstables(&db, path)?;
        }
    }
    // This flushes the replayed records. It does not track WAL files, so it is not kept open.
    drop(open_db(path, options, merges, ReplayMode::Salvage)?);
    open_db(path, options, merges, ReplayMode::Strict)
}

/// Returns `None` for an error that damage has caused. An error of the disk proves no damage.
fn unless_of_content<T>(result: Result<T, EngineError>) -> Result<Option<T>, EngineError> {
    match result {
        Err(error) if error.is_of_content() => Ok(None),
        result => result.map(Some),
    }
}

/// Opens the database once. It fails if RocksDB has [ignored a read error](super::info_log).
pub(super) fn open_db(
    path: &Path,
    options: &RocksOptions,
    merges: &Arc<MergeCounters>,
    reading: ReplayMode,
) -> Result<DB, EngineError> {
    let cache = Cache::new_hyper_clock_cache(options.cache_bytes, 0);
    let memtables = WriteBufferManager::new_write_buffer_manager_with_cache(
        options.memtable_bytes,
        false,
        cache.clone(),
    );
    let mut whole = assign(Options::default(), partition_filter::TOTAL_ORDER_BY_DEFAULT);
    if let ReplayMode::LowSpace { keeps_log } = reading {
        // A preallocation that fails can still take all free space.
        let low_space = format!("allow_fallocate=false;avoid_flush_during_recovery={keeps_log}");
        whole = assign(whole, &low_space);
    }
    whole.set_write_buffer_manager(&memtables);
    set_log(&mut whole, options, reading);
    set_db_options(&mut whole, options);
    let ignored = IgnoredError::watch(&mut whole, reading == ReplayMode::Salvage);
    // `visibility` and `pacing` restore what this gives up.
    whole.set_unordered_write(true);
    whole.set_use_direct_reads(reading == ReplayMode::DirectReadOnly);
    if reading == ReplayMode::IncompleteReadOnly {
        whole.set_paranoid_checks(false);
        whole.set_skip_stats_update_on_db_open(true);
    }
    let is_read_only = !reading.is_strict() && reading != ReplayMode::Salvage;
    let pins_dictionaries = match reading {
        ReplayMode::Strict | ReplayMode::LowSpace { .. } => {
            dictionary::can_pin(path, options.cache_bytes, options.open_files_max)
        }
        // These readers keep few files open, and load no filters.
        ReplayMode::DirectReadOnly | ReplayMode::IncompleteReadOnly => true,
        // A damaged dictionary must not keep the database from opening.
        ReplayMode::UpToDamage | ReplayMode::SalvageReadOnly | ReplayMode::Salvage => false,
    };
    let families = families_to_open(path, is_read_only)?.into_iter().map(|name| {
        let family = Family::ALL.into_iter().find(|family| family.name() == name);
        // A family of another release is left alone, so it gets the options of a small one.
        let mut own = family_options(family.unwrap_or(Family::Local), options, &cache, reading);
        if family == Some(Family::Rows) {
            own = assign(own, dictionary::OPTIONS);
            if pins_dictionaries {
                own = assign(own, dictionary::PINNED);
            }
            if options.packs {
                own = packing::enable(own);
            }
            set_merge(&mut own, merges);
            partition_filter::enable(&mut own);
        }
        ColumnFamilyDescriptor::new(name, own)
    });
    let opened = if is_read_only {
        DB::open_cf_descriptors_read_only(&whole, path, families, false)
    } else {
        DB::open_cf_descriptors(&whole, path, families)
    };
    ignored.check()?;
    opened.map_err(read_error)
}

/// The column families that the database has, plus those that it must have. Opening for writing
/// creates all of this release's families; opening read-only cannot create any.
fn families_to_open(path: &Path, is_read_only: bool) -> Result<Vec<String>, EngineError> {
    let stored = match DB::list_cf(&Options::default(), path) {
        Err(error) if is_of_system(error.as_ref()) => return Err(read_error(error)),
        // If the manifest is missing or damaged, opening creates it or reports the damage.
        listed => listed.unwrap_or_default(),
    };
    let needed = Family::ALL.into_iter().filter(|family| !is_read_only || family.is_required());
    let mut names: Vec<String> = needed.map(|family| family.name().to_owned()).collect();
    for name in stored {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    Ok(names)
}

fn set_log(whole: &mut Options, options: &RocksOptions, reading: ReplayMode) {
    // A recycled WAL file has old records after its end, which look like a damaged tail.
    whole.set_recycle_log_file_num(0);
    whole.set_max_total_wal_size(options.log_bytes_max);
    whole.set_use_fsync(false); // fdatasync: the WAL's file timestamps are not needed.
    // RocksDB crashes if a database with WAL tracking is opened read-only without it.
    whole.set_track_and_verify_wals_in_manifest(reading != ReplayMode::Salvage);
    whole.set_wal_recovery_mode(match reading {
        ReplayMode::Strict | ReplayMode::LowSpace { .. } => {
            DBRecoveryMode::TolerateCorruptedTailRecords
        }
        ReplayMode::UpToDamage => DBRecoveryMode::PointInTime,
        ReplayMode::Salvage
        | ReplayMode::SalvageReadOnly
        | ReplayMode::DirectReadOnly
        | ReplayMode::IncompleteReadOnly => DBRecoveryMode::SkipAnyCorruptedRecord,
    });
}

pub(super) fn set_db_options(whole: &mut Options, options: &RocksOptions) {
    whole.create_if_missing(true);
    whole.create_missing_column_families(true);
    whole.set_paranoid_checks(true);
    whole.set_max_open_files(i32::from(options.open_files_max));
    whole.set_max_background_jobs(i32::from(options.background_jobs));
    // Otherwise the last reader of a compacted SSTable deletes the file while a client waits.
    whole.set_avoid_unnecessary_blocking_io(true);
    whole.set_bytes_per_sync(1 << 20);
    whole.set_max_manifest_file_size(MANIFEST_BYTES);
    whole.set_stats_dump_period_sec(0);
    whole.set_stats_persist_period_sec(0);
}

fn family_options(
    family: Family,
    options: &RocksOptions,
    cache: &Cache,
    reading: ReplayMode,
) -> Options {
    // A log is only scanned, and is removed before strong compression would pay off.
    let is_log = matches!(family, Family::Changes | Family::Journal);
    // A damaged filter keeps its `SSTable` from opening, and salvages and restores only scan.
    let mut blocks = table_format::block_options(!is_log && reading.is_strict());
    blocks.set_block_cache(cache);
    let mut own = Options::default();
    own.set_block_based_table_factory(&blocks);
    let mut own = assign(own, &[REMOVED_RANGES_MAX, REWRITE_DELAY, INTEGRITY_CHECKS].join(";"));
    let (upper, lowest) = match family {
        // Hashes and tokens do not compress.
        Family::Journal => (DBCompressionType::None, DBCompressionType::None),
        Family::Changes => (DBCompressionType::Lz4, DBCompressionType::Lz4),
        _ => (DBCompressionType::Lz4, DBCompressionType::Zstd),
    };
    own.set_compression_type(upper);
    own.set_bottommost_compression_type(lowest);
    own.set_write_buffer_size(match family {
        Family::Rows => rows_in_memory(options),
        Family::Changes => (options.memtable_bytes / 4).max(1 << 20),
        // A larger one would fill more slowly than that of the rows, and keep their WAL files.
        Family::Journal => (options.memtable_bytes / 16).max(1 << 20),
        _ => (options.memtable_bytes / 8).max(1 << 20),
    });
    if matches!(family, Family::Rows | Family::Derived | Family::Changes) {
        // A compaction needs free space for all its output. Small SSTables and a small level 1
        // limit that.
        own.set_level_zero_file_num_compaction_trigger(NEW_TABLES);
        own.set_max_bytes_for_level_base(level_bytes(options));
        own.set_target_file_size_base(lowest_table_bytes(options, 0));
        own.set_target_file_size_multiplier(2);
    }
    own
}

/// Sets options for which the Rust bindings have no setter.
pub(super) fn assign(mut options: Options, assignments: &str) -> Options {
    options.get_options_from_string(assignments).expect("RocksDB knows the options")
}

/// These keep damage in memory from becoming permanent, and change no file format. Memtable entries
/// get checksums. A compaction (1024) verifies the block checksums (1) of its output before it
/// deletes its input. A new Bloom filter must match all of its keys.
const INTEGRITY_CHECKS: &str = "memtable_protection_bytes_per_key=4;verify_output_flags=1025;\
    block_based_table_factory={detect_filter_construct_corruption=true}";

/// Each range deletion in a memtable makes the next read sort all of them. This limit forces a
/// flush, which ends that cost and lets their disk space be reclaimed.
const REMOVED_RANGES_MAX: &str = "memtable_max_range_deletions=256";

/// When a snapshot is released, RocksDB rewrites each new `SSTable` that has none beneath it, to
/// remove its sequence numbers. Every commit releases one, so this delays the rewrite by 30 days.
const REWRITE_DELAY: &str = "bottommost_file_compaction_delay=2592000";

/// RocksDB starts a new manifest at this size, or at a few times the size of a fresh one.
const MANIFEST_BYTES: usize = 1 << 20;

/// The number of level 0 `SSTables` that triggers a compaction into level 1.
const NEW_TABLES: i32 = 4;

/// The size of a level 1 `SSTable`. It doubles with each further level.
const TABLE_BYTES: u64 = 16 << 20;

/// The memtable size of the rows family, and thus the size of a level 0 `SSTable`.
pub(super) fn rows_in_memory(options: &RocksOptions) -> usize {
    (options.memtable_bytes / 2).max(1 << 20)
}

/// The size of the `SSTables` that compactions write into a lowest level of this size. Each level is
/// ten times as large as the one above, and the first two have the same file size.
pub(super) fn lowest_table_bytes(options: &RocksOptions, stored_bytes: u64) -> u64 {
    let doublings = (stored_bytes / level_bytes(options)).checked_ilog10().unwrap_or(0);
    (rows_in_memory(options) as u64).min(TABLE_BYTES) << doublings
}

/// The size of level 1, which equals that of the level 0 `SSTables` compacted into it. For
/// packed rows it is [smaller](super::level_size).
pub(super) fn level_bytes(options: &RocksOptions) -> u64 {
    rows_in_memory(options) as u64 * u64::from(NEW_TABLES.unsigned_abs())
}

/// Sets the merge operator. It is associative: merged operands form an operand again, so flushes
/// and compactions collapse chains. [`super::chains`] collapses them before they grow long.
pub(super) fn set_merge(own: &mut Options, merges: &Arc<MergeCounters>) {
    let merges = Arc::clone(merges);
    own.set_merge_operator_associative(OPERATOR, move |_, base, operands| {
        Some(merges.merge(base, operands))
    });
}

#[cfg(test)]
mod tests {
    use schema::KeyRange;

    use super::*;
    use crate::fixture::commit_synced;
    use crate::store::engine::Engine;
    use crate::store::rocks::{CheckpointReader, RocksEngine};

    /// A store with one row, as another release would leave it: without one of this release's
    /// families, and with one that this release does not know.
    fn store_of_another_release(path: &Path) {
        let engine = RocksEngine::open(path, RocksOptions::default()).unwrap();
        commit_synced(&engine, |batch| batch.put(Family::Rows, "key", "row"));
        let db = Arc::clone(&engine.db);
        drop(engine);
        let mut db = Arc::into_inner(db).unwrap();
        db.drop_cf(Family::Derived.name()).unwrap();
        db.create_cf("later", &Options::default()).unwrap();
        let later = db.cf_handle("later").unwrap();
        db.put_cf(later, "its", "own").and_then(|()| db.flush_cf(later)).unwrap();
    }

    #[test]
    fn a_backup_and_a_store_under_salvage_open_with_the_families_that_they_have() {
        let directory = tempfile::tempdir().unwrap();
        store_of_another_release(directory.path());
        let backup = CheckpointReader::open(directory.path()).unwrap();
        let (rows, _) = backup.page(Family::Rows, &KeyRange::all(), 99).unwrap();
        assert_eq!(rows, [("key".into(), "row".into())]);
        let engine =
            RocksEngine::open_read_only(directory.path(), RocksOptions::default()).unwrap();
        assert!(engine.has_family(Family::Rows) && !engine.has_family(Family::Derived));
        assert_eq!(engine.get(Family::Rows, b"key"), Ok(Some("row".into())));
    }

    #[test]
    fn a_store_gains_missing_families_and_keeps_unknown_ones() {
        let directory = tempfile::tempdir().unwrap();
        store_of_another_release(directory.path());
        let engine = RocksEngine::open(directory.path(), RocksOptions::default()).unwrap();
        assert!(engine.has_family(Family::Derived));
        assert_eq!(engine.get(Family::Rows, b"key"), Ok(Some("row".into())));
        let later = engine.db.cf_handle("later").unwrap();
        assert_eq!(engine.db.get_cf(later, "its"), Ok(Some(b"own".to_vec())));
    }
}
