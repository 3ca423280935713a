//! Verifies the block checksums of one `SSTable`, without reading the others of its store.
//!
//! The Rust bindings have no reader for a single file. RocksDB's repair, however, scans each
//! `SSTable` in a directory, and moves an unreadable one aside. So it runs on a directory that has
//! only a hard link to the file. It rejects an ingested file, which names no column family, so such
//! a file is ingested again and scanned. Both ways skip the Bloom filter, and so does a restore.

use std::fs;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use rocksdb::{BlockBasedOptions, DB, InfoLogger, IngestExternalFileOptions, LogLevel, Options};

use super::super::{is_of_system, read_error, system_error};
use super::CheckpointReader;
use crate::store::engine::EngineError;

/// Why the repair rejects an ingested file.
const NO_FAMILY: &str = "inconsistent column family name";

impl CheckpointReader {
    /// Reads all rows of one `SSTable` of a checkpoint, using a temporary directory beside it.
    ///
    /// # Errors
    /// [`EngineError::Corrupt`] if a block cannot be read.
    pub fn check_table(table: &Path) -> Result<(), EngineError> {
        match with_link(table, repair)? {
            None => Ok(()),
            Some(reason) if reason.ends_with(NO_FAMILY) => with_link(table, ingest_and_scan),
            Some(reason) if is_of_system(&reason) => Err(system_error(reason)),
            Some(reason) => Err(EngineError::Corrupt { reason }),
        }
    }
}

/// Calls `work` with a new directory, and with a link to `table` in it.
fn with_link<T>(
    table: &Path,
    work: fn(&Path, &Path) -> Result<T, rocksdb::Error>,
) -> Result<T, EngineError> {
    let failed = |error: std::io::Error| EngineError::io(&error, "link an SSTable");
    let folder = table.with_extension("check");
    let link = folder.join(table.file_name().unwrap_or_default());
    fs::create_dir(&folder).and_then(|()| fs::hard_link(table, &link)).map_err(failed)?;
    let outcome = work(&folder, &link);
    fs::remove_dir_all(&folder).map_err(failed)?;
    outcome.map_err(read_error)
}

/// Returns why the repair has rejected the file, if it has. Only its log has that reason.
fn repair(folder: &Path, link: &Path) -> Result<Option<String>, rocksdb::Error> {
    let mut options = options();
    let reason = Arc::new(OnceLock::new());
    let logged = Arc::clone(&reason);
    options.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Warn, move |_, line| {
        if let Some((_, why)) = line.split_once(": ignoring ") {
            let _ = logged.set(why.trim().to_owned());
        }
    }));
    DB::repair(&options, folder)?;
    Ok(reason.get().cloned().or_else(|| (!link.exists()).then(|| "it is unreadable".to_owned())))
}

fn ingest_and_scan(folder: &Path, link: &Path) -> Result<(), rocksdb::Error> {
    let db = DB::open(&options(), folder.join("db"))?;
    let mut how = IngestExternalFileOptions::default();
    how.set_move_files(true);
    // The node's store shares the file, so no sequence number may be written into it.
    how.set_allow_global_seqno(false);
    db.ingest_external_file_opts(&how, vec![link])?;
    let mut rows = db.raw_iterator();
    rows.seek_to_first();
    while rows.valid() {
        rows.next();
    }
    rows.status()
}

fn options() -> Options {
    let mut options = Options::default();
    let mut blocks = BlockBasedOptions::default();
    blocks.disable_cache();
    options.set_block_based_table_factory(&blocks);
    options.create_if_missing(true);
    options.set_disable_auto_compactions(true);
    options.set_max_file_opening_threads(1);
    options
}

#[cfg(test)]
mod tests {
    use schema::KeyRange;

    use super::super::super::leave_out::{is_table, list};
    use super::*;
    use crate::store::engine::{Engine as _, Family};
    use crate::store::rocks::{RocksEngine, RocksOptions};

    #[test]
    fn damage_that_a_restore_would_meet_is_found_in_flushed_and_ingested_tables() {
        let home = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(&home.path().join("rows"), RocksOptions::default()).unwrap();
        let db = &engine.db;
        let family = engine.family(Family::Rows);
        let keys: Vec<_> = (0..300_u32).map(u32::to_be_bytes).collect();
        let mut rows = keys.iter().map(|key| (&key[..], &[7; 30][..]));
        let file =
            engine.write_sorted(Family::Rows, KeyRange::prefix(vec![0_u8]), &mut rows).unwrap();
        engine.ingest(&file).unwrap();
        for key in &keys[100..] {
            db.put_cf(family, key, [8; 30]).unwrap();
        }
        db.delete_range_cf(family, keys[5], keys[9]).unwrap();
        let copy = home.path().join("copy");
        engine.maintenance().copy_to(&copy).unwrap();
        drop(engine);
        let read = || CheckpointReader::open(&copy)?.page(Family::Rows, &KeyRange::all(), 1 << 20);
        let wanted = read().unwrap();
        let files = list(&copy).unwrap();
        let mut found = 0;
        for table in files.iter().filter(|file| is_table(file)) {
            let intact = fs::read(table).unwrap();
            CheckpointReader::check_table(table).unwrap();
            assert!(fs::read(table).unwrap() == intact, "the check has changed the file");
            for at in (0..intact.len()).step_by(47) {
                let mut flipped = intact.clone();
                flipped[at] ^= 1;
                fs::write(table, flipped).unwrap();
                match CheckpointReader::check_table(table) {
                    Ok(()) => assert!(read().unwrap() == wanted, "byte {at}"),
                    Err(_) => found += 1,
                }
            }
            fs::write(table, intact).unwrap();
        }
        assert!(found > 50 && list(&copy).unwrap().len() == files.len(), "{found}");
    }
}
