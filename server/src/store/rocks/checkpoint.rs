//! Creates and reads point-in-time copies of a store (RocksDB checkpoints), for backups.
//!
//! A checkpoint consists of hard links to the `SSTables`, which are immutable. So it takes seconds
//! whatever the size of the store, and uses no space until the store rewrites those rows. Memtables
//! are flushed first. Block checksums are verified when the checkpoint is read, as in any store.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use bytes::Bytes;
use ring::StoreId;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{DB, ReadOptions};
use schema::KeyRange;

use super::{RocksEngine, RocksOptions, read_error, uncached};
use crate::store::engine::{Engine as _, EngineError, Family};
use crate::store::identity;

/// The block cache for reading a checkpoint. It is small because each row is read once.
const CACHE_BYTES: usize = 8 << 20;

/// The maximum number of open files per checkpoint.
const OPEN_FILES_MAX: u16 = 64;

/// The size of each disk read.
const READAHEAD_BYTES: usize = 256 << 10;

/// Keys and rows, and whether more may follow.
pub type CheckpointPage = (Vec<(Bytes, Bytes)>, bool);

impl RocksEngine {
    /// See [`Engine::copy_to`](crate::store::engine::Engine::copy_to).
    pub(super) fn link_into(&self, folder: &Path) -> Result<(), EngineError> {
        self.room()?;
        self.check_links(folder)?;
        let copied = Checkpoint::new(&self.db).and_then(|it| it.create_checkpoint(folder));
        // An unwritable target directory does not mean that the store is corrupt.
        copied.map_err(|error| EngineError::Io {
            kind: ErrorKind::Other,
            reason: error.into_string(),
        })
    }

    /// Tries a hard link beside `folder`. Where links fail, RocksDB silently copies the whole
    /// store. They also fail between two mounts of one file system, which have the same device id.
    fn check_links(&self, folder: &Path) -> Result<(), EngineError> {
        // RocksDB never replaces its lock file. A link does not open it, so the lock stays held.
        let probe = folder.with_extension("link");
        let linked = fs::hard_link(self.path.join("LOCK"), &probe);
        linked.and_then(|()| fs::remove_file(&probe)).map_err(|error| {
            let (parent, rows) = (folder.parent().unwrap_or(folder).display(), self.path.display());
            let reason = format!("cannot hard-link the files of {rows} into {parent}: {error}");
            EngineError::Io { kind: error.kind(), reason }
        })
    }
}

/// A read-only checkpoint. It reads the device, not the page cache.
pub struct CheckpointReader {
    db: DB,
}

impl CheckpointReader {
    /// Opens a checkpoint.
    ///
    /// # Errors
    /// [`EngineError::Corrupt`] if it is incomplete.
    pub fn open(folder: &Path) -> Result<Self, EngineError> {
        let options = RocksOptions {
            cache_bytes: CACHE_BYTES,
            open_files_max: OPEN_FILES_MAX,
            ..RocksOptions::default()
        };
        Ok(Self { db: uncached::open(folder, &options).map_err(read_error)? })
    }

    /// Returns the id of the store that was copied, or `None` if it has no valid identity record.
    ///
    /// # Errors
    /// [`EngineError::Corrupt`] if a block is corrupt.
    pub fn store_id(&self) -> Result<Option<StoreId>, EngineError> {
        let family = self.db.cf_handle(Family::Local.name()).expect("a required family is opened");
        let record = self.db.get_cf(family, identity::NAME).map_err(read_error)?;
        Ok(identity::store_in(record.as_deref()))
    }

    /// The approximate size on disk of the rows in a range that has an end.
    pub fn bytes_of(&self, range: &KeyRange) -> u64 {
        let family = self.db.cf_handle(Family::Rows.name()).expect("a required family is opened");
        let range = range.end().map(|end| rocksdb::Range::new(range.start(), end));
        self.db.get_approximate_sizes_cf(family, range.as_slice()).iter().sum()
    }

    /// Returns about `bytes_max` bytes of rows from the start of a range, and at least one row
    /// unless the range is empty. The family must be a required one.
    ///
    /// # Errors
    /// [`EngineError::Corrupt`] if a block is corrupt.
    pub fn page(
        &self,
        family: Family,
        range: &KeyRange,
        bytes_max: usize,
    ) -> Result<CheckpointPage, EngineError> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_readahead_size(READAHEAD_BYTES);
        options.set_iterate_lower_bound(range.start().to_vec());
        if let Some(end) = range.end() {
            options.set_iterate_upper_bound(end.to_vec());
        }
        let family = self.db.cf_handle(family.name()).expect("a required family is opened");
        let mut found = self.db.raw_iterator_cf_opt(family, options);
        found.seek_to_first();
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while let Some((key, row)) = found.item() {
            if bytes >= bytes_max {
                return Ok((rows, true));
            }
            bytes += key.len() + row.len();
            rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(row)));
            found.next();
        }
        // Only the status shows whether the iterator reached the end or an unreadable row.
        found.status().map_err(read_error)?;
        Ok((rows, false))
    }
}
