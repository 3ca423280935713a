//! Writes sorted rows as an `SSTable`, and adds it to the database.
//!
//! The files are written in a subdirectory, which is emptied when the database is opened. They are
//! compressed with LZ4, and a later compaction into the lowest level switches to Zstandard.
//!
//! An ingestion stores its sequence number in the manifest. A recovery then reaches that number
//! even if the WAL has lost earlier records, so the [watermark](crate::store::watermark) cannot
//! detect their loss. Each ingestion is therefore counted first: in the WAL, and then in a file.
//! Like the watermark, that file is not synced.
//!
//! Invariant: the file is never ahead of the synced WAL. A lower count in the database means that
//! the WAL has lost records.
//!
//! ```text
//! local: "ingestions"    count u64
//! INGESTIONS             count u64, crc32 u32 of the count
//! ```

use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering;

use rocksdb::{
    DB, DBCompressionType, IngestExternalFileOptions, Options, SstFileWriter, WriteOptions,
};
use schema::KeyRange;

use super::{RocksEngine, packing, partition_filter, read_error, table_format};
use crate::store::directory::read_small;
use crate::store::engine::{Batch, Engine, EngineError, Family, SortedFile, SortedRows};

const FOLDER: &str = "ingest";
const COUNT_KEY: &[u8] = b"ingestions";
const COUNT_FILE: &str = "INGESTIONS";

/// Deletes the files that an earlier run has not ingested.
pub(super) fn remove_leftovers(rows: &Path) {
    // A file that stays is overwritten, or deleted by the next start.
    _ = fs::remove_dir_all(rows.join(FOLDER));
}

/// Whether the recovery of `db` has missed the count of its last ingestion.
pub(super) fn has_lost_count(db: &DB, rows: &Path) -> Result<bool, EngineError> {
    let Some(note) = read_small(&rows.join(COUNT_FILE))? else { return Ok(false) };
    // A power cut may tear the file.
    let noted = decode(&note).filter(|count| encode(*count) == note);
    Ok(noted > Some(stored_count(db)?))
}

/// Removes the file with the count. Call this once the watermark has the result of the recovery.
pub(super) fn remove_count_file(rows: &Path) {
    // A file that stays can only report the same loss again.
    _ = fs::remove_file(rows.join(COUNT_FILE));
}

impl RocksEngine {
    /// See [`Engine::write_sorted`].
    pub(super) fn write_table(
        &self,
        family: Family,
        range: KeyRange,
        rows: &mut SortedRows<'_>,
    ) -> Result<SortedFile, EngineError> {
        self.room()?;
        let folder = self.path.join(FOLDER);
        fs::create_dir_all(&folder).map_err(|error| EngineError::io(&error, "create a folder"))?;
        let path =
            folder.join(format!("{}.part", self.files_written.fetch_add(1, Ordering::Relaxed)));
        let file = SortedFile { family, range, path: Some(path.clone()), batch: Batch::default() };
        let mut options = Options::default();
        options.set_block_based_table_factory(&table_format::block_options(true));
        options.set_compression_type(DBCompressionType::Lz4);
        if family == Family::Rows {
            if self.is_packing.load(Ordering::Relaxed) {
                options = packing::enable(options);
            }
            partition_filter::enable(&mut options);
        }
        let mut writer = SstFileWriter::create(&options);
        writer.open(&path).map_err(read_error)?;
        for (key, value) in rows {
            writer.put(key, value).map_err(read_error)?;
        }
        writer.finish().map_err(read_error)?;
        if family != Family::Rows {
            // The ingestion must flush a memtable that overlaps the file, and all writes wait for it.
            self.db.flush_cf(self.family(family)).map_err(|error| self.noted(read_error(error)))?;
        }
        Ok(file)
    }

    /// See [`Engine::ingest`].
    pub(super) fn ingest_table(&self, file: &SortedFile) -> Result<bool, EngineError> {
        let Some(_turn) = self.checkpoint_or_ingestion.try_read() else { return Ok(false) };
        let _paused = self.pause_commits();
        self.check_log()?;
        let mut how = IngestExternalFileOptions::default();
        how.set_move_files(true);
        let family = self.family(file.family);
        let paths = file.path.iter().collect();
        self.expect_unsynced();
        // The published snapshot makes RocksDB give the file a sequence number, which hides it from
        // all readers until the next snapshot.
        self.visibility.write(0, || {
            self.count_ingestion()?;
            self.db.ingest_external_file_cf_opts(family, &how, paths).map_err(read_error)
        })?;
        self.note_synced(&self.log());
        // The watermark must cover the manifest's record of the file.
        self.log().watermark.raise(0)?;
        Ok(true)
    }

    fn count_ingestion(&self) -> Result<(), EngineError> {
        let count = stored_count(&self.db).map_err(|error| self.noted(error))? + 1;
        let mut synced = WriteOptions::default();
        synced.set_sync(true);
        self.db
            .put_cf_opt(self.family(Family::Local), COUNT_KEY, count.to_be_bytes(), &synced)
            .map_err(|error| self.refused(&mut self.log(), &error))?;
        // This protects the WAL while the file is being replaced.
        self.log().watermark.raise(self.db.latest_sequence_number())?;
        fs::write(self.path.join(COUNT_FILE), encode(count))
            .map_err(|error| EngineError::io(&error, "count an ingestion"))
    }
}

fn stored_count(db: &DB) -> Result<u64, EngineError> {
    let local = db.cf_handle(Family::Local.name()).expect("it was opened with the database");
    let stored = db.get_cf(local, COUNT_KEY).map_err(read_error)?;
    Ok(stored.as_deref().and_then(decode).unwrap_or(0))
}

fn encode(count: u64) -> Vec<u8> {
    let count = count.to_be_bytes();
    [&count[..], &crc32fast::hash(&count).to_be_bytes()].concat()
}

fn decode(bytes: &[u8]) -> Option<u64> {
    bytes.first_chunk().copied().map(u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::open_rocks;
    use crate::store::rocks::RocksOptions;

    #[test]
    fn a_restart_reaches_the_synced_sequence_of_an_ingested_file() {
        let folder = tempfile::tempdir().unwrap();
        let open = || RocksEngine::open(folder.path(), RocksOptions::default()).unwrap();
        let engine = open();
        let mut rows = [(&b"key"[..], &b"row"[..])].into_iter();
        let file = engine.write_sorted(Family::Derived, KeyRange::all(), &mut rows).unwrap();
        engine.ingest(&file).unwrap();
        let synced = engine.maintenance().synced_sequence();
        assert_eq!(synced, engine.sequence());
        drop(engine);
        assert_eq!(open().sequence(), synced);
    }

    #[test]
    fn a_file_is_refused_during_a_checkpoint_and_ingested_afterwards() {
        let (_folder, engine) = open_rocks();
        let mut rows = [(&b"key"[..], &b"row"[..])].into_iter();
        let file = engine.write_sorted(Family::Derived, KeyRange::all(), &mut rows).unwrap();
        let is_stored = || engine.get(Family::Derived, b"key").unwrap().is_some();
        let checkpoint = engine.checkpoint_or_ingestion.write();
        assert!(!engine.ingest(&file).unwrap() && !is_stored());
        drop(checkpoint);
        assert!(engine.ingest(&file).unwrap() && is_stored());
    }

    #[test]
    fn count_format_is_stable() {
        assert_eq!(encode(0x102), [0, 0, 0, 0, 0, 0, 1, 2, 0x92, 0x37, 0x8f, 0x4]);
    }
}
