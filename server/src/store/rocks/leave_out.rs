//! Rebuilds a database without its unreadable files, and replaces its manifest.
//!
//! RocksDB's repair reads every `SSTable`, moves aside those with an unreadable block, converts the
//! WAL into `SSTables` and writes a new manifest. It discovers column families only from
//! `SSTables`, and drops the WAL records of all other families. So each family first gets an
//! `SSTable` from a donor database with the same families. That `SSTable` holds only a tombstone
//! for an unused key.
//!
//! An ingested `SSTable` does not name its family, so the repair would discard it. A donor rewrites
//! each of them first.
//!
//! [`crate::store::salvage`] calls this, and the store gets a new id whatever the result.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rocksdb::{BottommostLevelCompaction, CompactOptions, DB, IteratorMode, Options};

use super::info_log::IgnoredError;
use super::open::{ReplayMode, open_db, set_db_options, set_merge};
use super::{RocksEngine, RocksOptions, headers, is_of_system, read_error};
use crate::store::engine::{EngineError, Family};
use crate::store::index::entry;

/// The subdirectory of the donor database.
const DONOR: &str = "donor";

/// The magic number at the end of every `SSTable`.
const TABLE_END: [u8; 8] = 0x88e2_41b7_85f4_cff7_u64.to_le_bytes();

/// A part of the name of a property that only ingested `SSTables` have.
const INGESTED: &[u8] = b"xternal_sst_file.";

/// The properties of an `SSTable` are within this many bytes of its end.
pub(super) const PROPERTIES_BYTES_MAX: u64 = 16 << 10;

/// A key that no family uses.
const NO_KEY: &[u8] = b"";

impl RocksEngine {
    /// Rebuilds the closed database in `rows` from its readable files, so that it can be opened.
    /// `packs` applies to the files that it must rewrite.
    pub(in crate::store) fn leave_unreadable_files_out(
        rows: &Path,
        packs: bool,
    ) -> Result<(), EngineError> {
        headers::repair(rows)?;
        let options = RocksOptions { packs, ..RocksOptions::default() };
        let donor = rows.join(DONOR);
        for table in list(rows)?.iter().filter(|path| is_table(path)) {
            adopt_if_ingested(table, &donor, &options)?;
        }
        clear(&donor)?;
        for (number, table) in (next_number(rows)?..).zip(make_tables(&donor, &options)?) {
            let place = rows.join(format!("{number:06}.sst"));
            fs::copy(&table, &place).map_err(|error| failed(&error, &place))?;
        }
        clear(&donor)?;
        let mut how = Options::default();
        set_db_options(&mut how, &options);
        set_merge(&mut how, &Arc::default());
        // The repair removes only links to the WAL files.
        let ignored = IgnoredError::watch(&mut how, false);
        DB::repair(&how, rows).map_err(read_error)?;
        ignored.check()
    }
}

/// Rejects a database with complete `SSTables` that its manifest does not list, which happens if
/// the manifest was truncated. Opening it for writing would delete them.
pub(super) fn reject_unlisted_sstables(db: &DB, rows: &Path) -> Result<(), EngineError> {
    let named: BTreeSet<_> =
        db.live_files().map_err(read_error)?.into_iter().map(|file| file.name).collect();
    for path in list(rows)?.into_iter().filter(|path| is_table(path)) {
        let name = path.file_name().map_or_else(String::new, |name| format!("/{}", name.display()));
        if !named.contains(&name) && is_whole(&path)? {
            let reason = format!("the manifest does not name the table {name}");
            return Err(EngineError::Corrupt { reason });
        }
    }
    Ok(())
}

/// Whether an `SSTable` is complete. A crash during a flush leaves a partial one.
fn is_whole(table: &Path) -> Result<bool, EngineError> {
    tail_contains(table, TABLE_END.len() as u64, &TABLE_END)
}

/// Whether the directory holds `SSTables`, WAL files or manifests.
pub(super) fn holds_tables(rows: &Path) -> Result<bool, EngineError> {
    let names = list(rows)?;
    Ok(names.iter().any(|path| number_of(path).is_some() || is_manifest(path)))
}

/// Replaces an ingested `SSTable` of rows by ordinary ones. They have the sequence number 0, so all
/// other changes apply on top of them. Any other file stays as it is, and so does a damaged one.
fn adopt_if_ingested(
    table: &Path,
    donor: &Path,
    options: &RocksOptions,
) -> Result<(), EngineError> {
    if !is_ingested(table)? {
        return Ok(());
    }
    clear(donor)?;
    let db = open_db(donor, options, &Arc::default(), ReplayMode::Salvage)?;
    let family = db.cf_handle(Family::Rows.name()).expect("it was opened with the database");
    let is_row = |(key, _): &(Box<[u8]>, _)| !entry::is_entry(key);
    // All rows are read, because a compaction only retries at a block that it cannot unpack.
    let first_row = || {
        let mut rows = db.iterator_cf(family, IteratorMode::Start);
        let first = rows.next().transpose()?;
        rows.try_for_each(|row| row.map(drop)).map(|()| first)
    };
    match db.ingest_external_file_cf(family, vec![table]).and_then(|()| first_row()) {
        Err(error) if is_of_system(error.as_ref()) => return Err(read_error(error)),
        first if !first.as_ref().is_ok_and(|row| row.as_ref().is_some_and(is_row)) => return Ok(()),
        _ => {}
    }
    let mut how = CompactOptions::default();
    how.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
    db.compact_range_cf_opt(family, None::<&[u8]>, None::<&[u8]>, &how);
    // A compaction returns no error, but the next write does.
    if let Err(error) = db.delete_cf(family, NO_KEY)
        && is_of_system(error.as_ref())
    {
        return Err(read_error(error));
    }
    let rows = table.parent().expect("it was listed in a directory");
    for (number, file) in (next_number(rows)?..).zip(db.live_files().map_err(read_error)?) {
        let place = rows.join(format!("{number:06}.sst"));
        let made = donor.join(file.name.trim_start_matches('/'));
        fs::copy(made, &place).map_err(|error| failed(&error, &place))?;
    }
    fs::remove_file(table).map_err(|error| failed(&error, table))
}

/// Whether the properties at the end of an `SSTable` say that it was written for an ingestion.
pub(super) fn is_ingested(table: &Path) -> Result<bool, EngineError> {
    tail_contains(table, PROPERTIES_BYTES_MAX, INGESTED)
}

/// Whether `text` occurs in the last `bytes` of an `SSTable`.
pub(super) fn tail_contains(table: &Path, bytes: u64, text: &[u8]) -> Result<bool, EngineError> {
    let read_tail = || {
        let mut file = fs::File::open(table)?;
        let mut tail = Vec::new();
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(bytes)))?;
        file.read_to_end(&mut tail).map(|_| tail)
    };
    let tail = read_tail().map_err(|error| failed(&error, table))?;
    Ok(tail.windows(text.len()).any(|window| window == text))
}

/// Creates one `SSTable` for each family.
fn make_tables(donor: &Path, options: &RocksOptions) -> Result<Vec<PathBuf>, EngineError> {
    let db = open_db(donor, options, &Arc::default(), ReplayMode::Strict)?;
    for family in Family::ALL {
        let family = db.cf_handle(family.name()).expect("it was opened with the database");
        db.delete_cf(family, NO_KEY).and_then(|()| db.flush_cf(family)).map_err(read_error)?;
    }
    drop(db);
    Ok(list(donor)?.into_iter().filter(|path| is_table(path)).collect())
}

pub(super) fn is_table(path: &Path) -> bool {
    path.extension().is_some_and(|found| found == "sst")
}

/// Returns a file number above those of all `SSTables` and WAL files in the directory.
fn next_number(rows: &Path) -> Result<u64, EngineError> {
    Ok(list(rows)?.iter().filter_map(|path| number_of(path)).max().unwrap_or(0) + 1)
}

/// The file number of an `SSTable` or WAL file.
pub(super) fn number_of(path: &Path) -> Option<u64> {
    let is_numbered = path.extension().is_some_and(|found| found == "sst" || found == "log");
    path.file_stem().filter(|_| is_numbered)?.to_str()?.parse().ok()
}

pub(super) fn is_manifest(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"MANIFEST-"))
}

pub(super) fn list(directory: &Path) -> Result<Vec<PathBuf>, EngineError> {
    fs::read_dir(directory)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect())
        .map_err(|error| failed(&error, directory))
}

fn clear(directory: &Path) -> Result<(), EngineError> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(failed(&error, directory))
        }
        _ => Ok(()),
    }
}

fn failed(error: &std::io::Error, path: &Path) -> EngineError {
    EngineError::io(error, &format!("salvage {}", path.display()))
}
