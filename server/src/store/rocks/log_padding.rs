//! Extends the WAL with zeros ahead of small commits, so that their fsync writes no metadata.
//!
//! An fsync after an append must also write the file's new size and extents, which on a journaling
//! file system is a journal commit. An fsync after an overwrite writes only the data. RocksDB
//! writes at its own file offset, so it overwrites the zeros, and it truncates the rest when it
//! closes the file. Its recovery treats zeros after the last record as the end of the log.
//!
//! RocksDB's own reuse of WAL files is not used. The old records in a reused file look like a
//! damaged tail, so recovery could no longer reject damage.
//!
//! Invariant: zeros are only appended (`O_APPEND`), so they never replace a record.

use std::ffi::OsStr;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;

/// The number of zeros that are appended at once.
pub(super) const PADDING_BYTES: usize = 256 << 10;

/// A larger commit adds no padding. Its fsync mostly writes data, and zeros would double that.
const SMALL_BYTES: usize = 8 << 10;

/// RocksDB writes a header for each record, and for each further block that the record spans.
const HEADER_BYTES: usize = 7;
const BLOCK_BYTES: usize = 32 << 10;

/// Tracks the zeros at the end of the WAL.
#[derive(Debug, Default)]
pub(super) struct LogPadding {
    /// An estimate of the zeros that are left. It is too high just after RocksDB has begun a new
    /// file, which only makes some commits append.
    left: usize,
}

impl LogPadding {
    /// Prepares the WAL in `directory` for a write batch of this size.
    pub(super) fn before_write(&mut self, directory: &Path, batch_bytes: usize) {
        let bytes = batch_bytes + HEADER_BYTES * (1 + batch_bytes / BLOCK_BYTES);
        if bytes > self.left && bytes <= SMALL_BYTES {
            self.left += PADDING_BYTES;
            if let Err(error) = append_zeros(directory) {
                // If the disk is failing, the commit itself reports that.
                tracing::debug!(%error, "could not extend the write-ahead log");
            }
        }
        self.left = self.left.saturating_sub(bytes);
    }
}

fn append_zeros(directory: &Path) -> io::Result<()> {
    let names = fs::read_dir(directory)?.filter_map(|entry| Some(entry.ok()?.file_name()));
    let newest = names.filter_map(|name| Some((log_number(&name)?, name))).max();
    let (_, name) = newest.ok_or(io::ErrorKind::NotFound)?;
    OpenOptions::new().append(true).open(directory.join(name))?.write_all(&vec![0; PADDING_BYTES])
}

fn log_number(name: &OsStr) -> Option<u64> {
    name.to_str()?.strip_suffix(".log")?.parse().ok()
}
