//! Types of records that would keep RocksDB reading forever.
//!
//! Logs and manifests are blocks of 32 KiB with records in them, little endian:
//!
//! ```text
//! [checksum u32][length u16][type u8][data]      where a block has no room for that it ends in zeros
//! ```
//!
//! Recycled logs, which there are none of here, have types of their own, and one flipped bit makes such a
//! type of an ordinary one. Behind the first record of a file RocksDB (11.8) reads it again and again and
//! never gets past it. So it gets back the type that it was written with: then the checksum is right, or
//! tells of other damage. Behind a wrong length the walk is out of step, but nobody reads the rest of
//! such a block.
//!
//! Callers: [`super`], [`super::leave_out`], [`super::reread`].

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use super::leave_out::{is_manifest, list};
use crate::store::engine::EngineError;

const BLOCK: usize = 32 << 10;
const HEADER: usize = 7;

/// Gives the records of all logs and manifests in a directory the types that they were written with.
///
/// # Errors
/// [`EngineError::Io`] where a file cannot be read or written.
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
        // Logs go while a database is open.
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

/// Where a file has types of recycled logs, and what they were.
fn recycled_in(mut file: impl Read) -> io::Result<Vec<(u64, u8)>> {
    let (mut block, mut begin, mut found) = (Vec::with_capacity(BLOCK), 0, Vec::new());
    loop {
        file.by_ref().take(BLOCK as u64).read_to_end(&mut block)?;
        found.extend(recycled(&block).map(|(place, kind)| (begin + place as u64, kind)));
        // A log that is open may have grown by now: what comes next begins no block.
        if block.len() < BLOCK {
            return Ok(found);
        }
        begin += BLOCK as u64;
        block.clear();
    }
}

/// Where a block has types of recycled logs, and what they were.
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
        // A length that is wrong leads out of the block, and not further.
        std::fs::write(&path, [record(1, u16::MAX), record(2, 3)].concat()).unwrap();
        repair(directory.path()).unwrap();
    }
    /// A file that ends, and has grown when it is read again.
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
    fn what_is_written_meanwhile_is_not_taken_for_a_block() {
        let (whole, data) = (record(1, 100), vec![5; 1_000]);
        let growing = Growing(vec![data, Vec::new(), whole]);
        assert_eq!(recycled_in(growing).unwrap(), []);
    }
}
