//! Repairs corrupt record types that would make RocksDB loop forever.
//!
//! WAL files and manifests consist of 32 KiB blocks of little-endian records:
//!
//! ```text
//! [checksum u32][length u16][type u8][data]      a block with no space for a header ends in zeros
//! ```
//!
//! Recycled WAL files, which Starling does not use, have separate record types. One flipped bit
//! turns an ordinary type into a recycled one. If such a record is not the first in its file,
//! RocksDB 11.8 rereads it endlessly. This module restores the original type. The checksum then
//! matches, or reveals other corruption. After a corrupt length the scan is misaligned, but RocksDB
//! skips the rest of such a block anyway.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use super::leave_out::{is_manifest, list};
use crate::store::engine::EngineError;

const BLOCK: usize = 32 << 10;
const HEADER: usize = 7;

/// Restores the original record types in all WAL files and manifests of a closed database.
///
/// # Errors
/// [`EngineError::Io`] if a file cannot be read or written.
pub(super) fn repair(rows: &Path) -> Result<(), EngineError> {
    repair_open(rows, || ())
}

/// Like [`repair`], for an open database. `pause` returns a guard that stops its commits.
///
/// A commit overwrites the WAL's padding, so a scan beside it may take a record's data for a
/// header. A file is therefore scanned again, without commits, before it is changed.
pub(super) fn repair_open<G>(rows: &Path, pause: impl Fn() -> G) -> Result<(), EngineError> {
    let is_log = |path: &Path| path.extension().is_some_and(|found| found == "log");
    for path in list(rows)?.into_iter().filter(|path| is_log(path) || is_manifest(path)) {
        repair_file(&path, &pause)
            .map_err(|error| EngineError::io(&error, &format!("read {}", path.display())))?;
    }
    Ok(())
}

fn repair_file<G>(path: &Path, pause: impl Fn() -> G) -> io::Result<()> {
    let scan = || match File::open(path) {
        // An open database deletes obsolete WAL files.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        file => recycled_in(file?),
    };
    if scan()?.is_empty() {
        return Ok(());
    }
    let _paused = pause();
    let found = scan()?;
    if found.is_empty() {
        return Ok(());
    }
    let file = path.display();
    let records = found.len();
    tracing::warn!(%file, records, "repaired damaged record headers in the write-ahead log");
    let file = OpenOptions::new().write(true).open(path)?;
    found.into_iter().try_for_each(|(place, kind)| file.write_all_at(&[kind], place))?;
    file.sync_data()
}

/// Returns the offset of each recycled record type in a file, with the original type.
fn recycled_in(mut file: impl Read) -> io::Result<Vec<(u64, u8)>> {
    let mut block = Vec::with_capacity(BLOCK);
    let mut begin = 0;
    let mut found = Vec::new();
    loop {
        file.by_ref().take(BLOCK as u64).read_to_end(&mut block)?;
        found.extend(recycled(&block).map(|(place, kind)| (begin + place as u64, kind)));
        // Stop at a short block. An open WAL may have grown, and the next read would be misaligned.
        if block.len() < BLOCK {
            return Ok(found);
        }
        begin += BLOCK as u64;
        block.clear();
    }
}

/// Returns the offset of each recycled record type in a block, with the original type.
fn recycled(block: &[u8]) -> impl Iterator<Item = (usize, u8)> {
    let mut at = 0;
    let headers = std::iter::from_fn(move || {
        // Like RocksDB, skip the rest of a block after a header with length 0 and type 0.
        let header = block.get(at..at + HEADER).filter(|header| header[4..] != [0; 3])?;
        let place = at + HEADER - 1;
        at += HEADER + usize::from(u16::from_le_bytes([header[4], header[5]]));
        Some((place, header[6]))
    });
    headers.filter_map(|(place, kind)| {
        let written = match kind {
            5..=8 => kind - 4,
            11 | 131 => kind - 1,
            _ => return None,
        };
        Some((place, written))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(kind: u8, len: u16) -> Vec<u8> {
        let mut record = vec![1, 2, 3, 4];
        record.extend_from_slice(&len.to_le_bytes());
        record.push(kind);
        record.resize(HEADER + usize::from(len), 5);
        record
    }

    #[test]
    fn only_types_of_recycled_logs_are_changed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("000007.log");
        let file = |kinds: [u8; 4]| {
            let mut content = [record(kinds[0], 100), record(kinds[1], 0)].concat();
            content.extend(record(kinds[2], 30_000));
            content.resize(BLOCK, 0);
            content.extend(record(kinds[3], 5));
            content
        };
        for (found, written) in [([1, 5, 7, 8], [1, 1, 3, 4]), ([9, 11, 6, 131], [9, 10, 2, 130])] {
            std::fs::write(&path, file(found)).unwrap();
            repair(directory.path()).unwrap();
            assert_eq!(std::fs::read(&path).unwrap(), file(written));
        }
        repair_file(&directory.path().join("gone.log"), || ()).unwrap();
        // A corrupt length only ends the scan of its block.
        std::fs::write(&path, [record(1, u16::MAX), record(2, 3)].concat()).unwrap();
        repair(directory.path()).unwrap();
    }

    #[test]
    fn a_record_that_was_being_written_during_the_scan_is_not_changed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("000007.log");
        let whole = record(1, 100);
        // The scan has read the length before the commit, and the rest after it.
        let mut torn = whole.clone();
        torn[4..6].fill(0);
        assert_eq!(recycled(&torn).count(), 1);
        std::fs::write(&path, torn).unwrap();
        repair_open(directory.path(), || std::fs::write(&path, &whole).unwrap()).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), whole);
    }

    /// A file that reports its end, and has grown by the next read.
    struct Growing(Vec<Vec<u8>>);

    impl Read for Growing {
        fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
            let Some(part) = self.0.pop() else { return Ok(0) };
            let len = part.len().min(to.len());
            to[..len].copy_from_slice(&part[..len]);
            if len < part.len() {
                self.0.push(part[len..].to_vec());
            }
            Ok(len)
        }
    }

    #[test]
    fn data_appended_during_the_scan_is_not_parsed_as_a_block() {
        let whole = record(1, 100);
        let data = vec![5; 1_000];
        let growing = Growing(vec![data, Vec::new(), whole]);
        assert_eq!(recycled_in(growing).unwrap(), []);
    }
}
