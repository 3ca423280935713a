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
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The most zeros that are appended at once.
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
    /// The newest WAL file, and the directory's modification time before it was listed.
    newest: Option<(SystemTime, PathBuf)>,
}

impl LogPadding {
    /// Prepares the WAL in `directory` for a write batch of this size.
    pub(super) fn before_write(&mut self, directory: &Path, batch_bytes: usize) {
        let bytes = batch_bytes + HEADER_BYTES * (1 + batch_bytes / BLOCK_BYTES);
        if bytes > self.left && bytes <= SMALL_BYTES {
            let zeros = random_size();
            self.left += zeros;
            if let Err(error) = self.append_zeros(directory, zeros) {
                // If the disk is failing, the commit itself reports that.
                tracing::debug!(%error, "could not extend the write-ahead log");
            }
        }
        self.left = self.left.saturating_sub(bytes);
    }

    /// A large store has thousands of files, so they are listed only after the directory has changed.
    fn append_zeros(&mut self, directory: &Path, zeros: usize) -> io::Result<()> {
        let modified = fs::metadata(directory)?.modified()?;
        let log = match self.newest.take() {
            Some((listed, log)) if listed == modified => log,
            _ => newest_log(directory)?,
        };
        OpenOptions::new().append(true).open(&log)?.write_all(&vec![0; zeros])?;
        self.newest = Some((modified, log));
        Ok(())
    }
}

/// A commit that pads the WAL is slow. With a fixed size, all replicas would pad for the same write,
/// and its quorum would have to wait.
fn random_size() -> usize {
    let [random, ..] = RandomState::new().hash_one(()).to_le_bytes();
    PADDING_BYTES - PADDING_BYTES / 2 * usize::from(random) / usize::from(u8::MAX)
}

fn newest_log(directory: &Path) -> io::Result<PathBuf> {
    let names = fs::read_dir(directory)?.filter_map(|entry| Some(entry.ok()?.file_name()));
    let newest = names.filter_map(|name| Some((log_number(&name)?, name))).max();
    let (_, name) = newest.ok_or(io::ErrorKind::NotFound)?;
    Ok(directory.join(name))
}

fn log_number(name: &OsStr) -> Option<u64> {
    name.to_str()?.strip_suffix(".log")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[test]
    fn two_replicas_rarely_pad_for_the_same_write() {
        let padded_writes = || {
            let folder = tempfile::tempdir().unwrap();
            let mut padding = LogPadding::default();
            let log = File::create(folder.path().join("7.log")).unwrap();
            let is_padded = |_: &u32| {
                let before = log.metadata().unwrap().len();
                padding.before_write(folder.path(), 300);
                log.metadata().unwrap().len() > before
            };
            (0..20_000).filter(is_padded).collect::<Vec<_>>()
        };
        let one = padded_writes();
        let other = padded_writes();
        let shared = one.iter().filter(|write| other.contains(write)).count();
        assert!(shared < one.len() / 2, "{one:?} {other:?}");
    }

    #[test]
    fn the_padding_moves_to_a_new_wal_file() {
        let folder = tempfile::tempdir().unwrap();
        let mut padding = LogPadding::default();
        let old = File::create(folder.path().join("7.log")).unwrap();
        // Otherwise both files could be created within one tick of the file system's clock.
        File::open(folder.path()).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        padding.append_zeros(folder.path(), 1).unwrap();
        let new = File::create(folder.path().join("10.log")).unwrap();
        padding.append_zeros(folder.path(), 2).unwrap();
        assert_eq!([old, new].map(|file| file.metadata().unwrap().len()), [1, 2]);
    }
}
