//! Creates and reads point-in-time copies of a store (RocksDB checkpoints), for backups.
//!
//! A checkpoint consists of hard links to the `SSTables`, which are immutable. So it takes seconds
//! whatever the size of the store, and uses no space until the store rewrites those rows. Memtables
//! are flushed first. Block checksums are verified when the checkpoint is read, as in any store.

mod checksums;
mod fetched;
mod sorter;

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use bytes::Bytes;
use parking_lot::Mutex;
use ring::StoreId;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{ColumnFamily, DB, ReadOptions};
use schema::KeyRange;

use self::fetched::{FetchedTables, open_incomplete, tables_of};
use super::{RocksEngine, RocksOptions, read_error, uncached};
use crate::store::engine::{Engine as _, EngineError, Family};
use crate::store::identity;

pub use fetched::FetchTable;
pub(crate) use sorter::RowSorter;

/// The block cache for reading a checkpoint. It is small because each row is read once.
const CACHE_BYTES: usize = 8 << 20;

/// The maximum number of open files per checkpoint.
const OPEN_FILES_MAX: u16 = 64;

/// The size of each disk read.
const READAHEAD_BYTES: usize = 256 << 10;

/// Keys and rows, and whether more may follow.
pub type CheckpointPage = (Vec<(Bytes, Bytes)>, bool);

impl RocksEngine {
    /// See [`crate::store::engine::Maintenance::copy_to`].
    pub(super) fn link_into(&self, folder: &Path) -> Result<(), EngineError> {
        self.room()?;
        self.check_links(folder)?;
        // The lock keeps files from being ingested, so the long flush comes before it.
        self.flush()?;
        self.create_checkpoint(folder)
    }

    pub(super) fn create_checkpoint(&self, folder: &Path) -> Result<(), EngineError> {
        let _turn = self.checkpoint_or_ingestion.write();
        let copied =
            Checkpoint::new(&self.db).and_then(|checkpoint| checkpoint.create_checkpoint(folder));
        copied.map_err(|error| match error.kind() {
            rocksdb::ErrorKind::ShutdownInProgress => EngineError::Closed,
            // An unwritable target directory does not mean that the store is corrupt.
            _ => {
                self.noted(EngineError::Io { kind: ErrorKind::Other, reason: error.into_string() })
            }
        })
    }

    /// Tries a hard link beside `folder`. Where links fail, RocksDB silently copies the whole
    /// store. They also fail between two mounts of one file system, which have the same device id.
    fn check_links(&self, folder: &Path) -> Result<(), EngineError> {
        // RocksDB never replaces its lock file. A link does not open it, so the lock stays held.
        let probe = folder.with_extension("link");
        let linked = fs::hard_link(self.path.join("LOCK"), &probe);
        linked.and_then(|()| fs::remove_file(&probe)).map_err(|error| {
            let parent = folder.parent().unwrap_or(folder).display();
            let rows = self.path.display();
            let reason = format!("cannot hard-link the files of {rows} into {parent}: {error}");
            EngineError::Io { kind: error.kind(), reason }
        })
    }
}

/// A read-only checkpoint. It reads the device, not the page cache.
pub struct CheckpointReader(Mutex<Opened>);

struct Opened {
    db: DB,
    /// `None` if all `SSTables` are on disk.
    tables: Option<FetchedTables>,
}

impl CheckpointReader {
    /// Opens a checkpoint.
    ///
    /// # Errors
    /// [`EngineError::Corrupt`] if it is incomplete.
    pub fn open(folder: &Path) -> Result<Self, EngineError> {
        let db = uncached::open(folder, &options())?;
        Ok(Self(Mutex::new(Opened { db, tables: None })))
    }

    /// Opens a checkpoint that has no `SSTables`. Reads fetch those that they need.
    ///
    /// # Errors
    /// [`EngineError::Corrupt`] if another file is missing.
    pub fn fetching(folder: &Path, fetch: FetchTable) -> Result<Self, EngineError> {
        let db = open_incomplete(folder)?;
        let tables = Some(FetchedTables::new(&db, folder, fetch)?);
        Ok(Self(Mutex::new(Opened { db, tables })))
    }

    /// Returns the file names of a checkpoint's `SSTables` that a restore does not read: those of
    /// hints, index entries and the anti-entropy journal.
    ///
    /// # Errors
    /// [`EngineError::Corrupt`] if the checkpoint cannot be opened.
    pub fn unread_tables(folder: &Path) -> Result<BTreeSet<String>, EngineError> {
        let read =
            [Family::Rows, Family::Register, Family::Local, Family::Changes].map(Family::name);
        let mut tables = tables_of(&open_incomplete(folder)?)?;
        tables.retain(|_, file| !read.contains(&file.column_family_name.as_str()));
        Ok(tables.into_keys().collect())
    }

    /// Returns the id of the store that was copied, or `None` if it has no valid identity record.
    ///
    /// # Errors
    /// [`EngineError::Corrupt`] if a block is corrupt.
    pub fn store_id(&self) -> Result<Option<StoreId>, EngineError> {
        let record =
            self.0.lock().read(|db| db.get_cf(handle(db, Family::Local), identity::NAME))?;
        Ok(identity::store_in(record.as_deref()))
    }

    /// The approximate size on disk of the rows in a range that has an end.
    pub fn bytes_of(&self, range: &KeyRange) -> u64 {
        let db = &self.0.lock().db;
        let range = range.end().map(|end| rocksdb::Range::new(range.start(), end));
        db.get_approximate_sizes_cf(handle(db, Family::Rows), range.as_slice()).iter().sum()
    }

    /// Returns about `bytes_max` bytes of rows from the start of a range, and at least one row
    /// unless the range is empty. The family must be a required one, or [`Family::Changes`].
    ///
    /// # Errors
    /// [`EngineError::Corrupt`] if a block is corrupt.
    pub fn page(
        &self,
        family: Family,
        range: &KeyRange,
        bytes_max: usize,
    ) -> Result<CheckpointPage, EngineError> {
        let opened = &mut *self.0.lock();
        if let Some(tables) = opened.tables.as_mut()
            && matches!(family, Family::Rows | Family::Changes)
        {
            tables.move_to(&mut opened.db, family, range.start())?;
        }
        opened.read(|db| read_page(db, family, range, bytes_max))
    }
}

impl Opened {
    /// Repeats a read until it has all the `SSTables` that it needs.
    fn read<T>(
        &mut self,
        read: impl Fn(&DB) -> Result<T, rocksdb::Error>,
    ) -> Result<T, EngineError> {
        loop {
            match (read(&self.db), &mut self.tables) {
                (Err(error), Some(tables)) => tables.fetch_for(error)?,
                (outcome, _) => return outcome.map_err(read_error),
            }
        }
    }
}

fn options() -> RocksOptions {
    RocksOptions {
        cache_bytes: CACHE_BYTES,
        open_files_max: OPEN_FILES_MAX,
        ..RocksOptions::default()
    }
}

fn handle(db: &DB, family: Family) -> &ColumnFamily {
    db.cf_handle(family.name()).expect("a required family is opened")
}

fn read_page(
    db: &DB,
    family: Family,
    range: &KeyRange,
    bytes_max: usize,
) -> Result<CheckpointPage, rocksdb::Error> {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options.set_readahead_size(READAHEAD_BYTES);
    options.set_iterate_lower_bound(range.start().to_vec());
    if let Some(end) = range.end() {
        options.set_iterate_upper_bound(end.to_vec());
    }
    let mut found = db.raw_iterator_cf_opt(handle(db, family), options);
    found.seek_to_first();
    let mut rows = Vec::new();
    let mut bytes = 0;
    while let Some((key, row)) = found.item()
        && bytes < bytes_max
    {
        bytes += key.len() + row.len();
        rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(row)));
        found.next();
    }
    // Only the status shows whether the iterator reached the end or an unreadable row.
    found.status()?;
    Ok((rows, found.valid()))
}
