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

/// Restores the original record types in all WAL files and manifests in a directory.
///
/// # Errors
/// [`EngineError::Io`] if a file cannot be read or written.
pub(super) fn repair(rows: &Path) -> Result<(), EngineError> {
    let is_log = |path: &Path| path.extension().is_some_and(|found| found == "log");
    for path in list(rows)?.into_iter().filter(|path| is_log(path) || is_manifest(path)) {
        repair_file(&path)
            .map_err(|error| EngineError::io(&error, &format!("read {}", path.display())))?;
    }
    Ok(())
}

fn repair_file(path: &Path) -> io::Result<()> {
    let found = match File::open(path) {
        // An open database deletes obsolete WAL files.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        file => recycled_in(file?)?,
    };
    if found.is_empty() {
        return Ok(());
    }
    let (file, records) = (path.display(), found.len());
    tracing::warn!(%file, records, "repaired damaged record headers in the write-ahead log");
    let file = OpenOptions::new().write(true).open(path)?;
    found.into_iter().try_for_each(|(place, kind)| file.write_all_at(&[kind], place))?;
    file.sync_data()
}

/// Returns the offset of each recycled record type in a file, with the original type.
fn recycled_in(mut file: impl Read) -> io::Result<Vec<(u64, u8)>> {
    let (mut block, mut begin, mut found) = (Vec::with_capacity(BLOCK), 0, Vec::new());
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
        let header = block.get(at..at + HEADER)?;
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
        repair_file(&directory.path().join("gone.log")).unwrap();
        // A corrupt length only ends the scan of its block.
        std::fs::write(&path, [record(1, u16::MAX), record(2, 3)].concat()).unwrap();
        repair(directory.path()).unwrap();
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
        let (whole, data) = (record(1, 100), vec![5; 1_000]);
        let growing = Growing(vec![data, Vec::new(), whole]);
        assert_eq!(recycled_in(growing).unwrap(), []);
    }
}
