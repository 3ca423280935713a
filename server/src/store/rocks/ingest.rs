//! Writes sorted rows as an `SSTable`, and adds it to the database.
//!
//! The files are written in a subdirectory, which is emptied when the database is opened. They are
//! compressed with LZ4, and a later compaction into the lowest level switches to Zstandard.

use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering;

use rocksdb::{DBCompressionType, IngestExternalFileOptions, Options, SstFileWriter};
use schema::KeyRange;

use super::{RocksEngine, partition_filter, read_error, table_format};
use crate::store::engine::{Batch, Engine, EngineError, Family, SortedFile, SortedRows};

const FOLDER: &str = "ingest";

/// Deletes the files that an earlier run has not ingested.
pub(super) fn remove_leftovers(rows: &Path) {
    // A file that stays is overwritten, or deleted by the next start.
    _ = fs::remove_dir_all(rows.join(FOLDER));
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
    pub(super) fn ingest_table(&self, file: &SortedFile) -> Result<(), EngineError> {
        let _paused = self.pause_commits();
        let mut log = self.log();
        log.check()?;
        let mut how = IngestExternalFileOptions::default();
        how.set_move_files(true);
        let paths = file.path.iter().collect();
        let ingest = || self.db.ingest_external_file_cf_opts(self.family(file.family), &how, paths);
        self.visibility.ingest(ingest).map_err(read_error)?;
        // The watermark must cover the manifest's record of the file.
        log.watermark.raise(0)
    }
}
