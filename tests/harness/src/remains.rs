//! Searches data directories and backups for values, as somebody with the disks could.
//!
//! The search uses no code of RocksDB, which would hide old versions. It looks at the plain bytes
//! of every file, and also at
//!
//! - every block of an `SSTable`, decompressed or unpacked, and every key with its shared prefix,
//! - the records of a WAL or a manifest, without the headers that divide them,
//! - the members of an archive.
//!
//! Invariant: an `SSTable` that cannot be decoded completely is an error.

pub(crate) mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::wait;

pub use table::DataBlock;

/// How long a running node may write a new file before the search has caught up with it.
const LIMIT: Duration = Duration::from_mins(3);

/// The size of a block of a WAL or a manifest, and of the header of a fragment in it.
const LOG_BLOCK_BYTES: usize = 32 << 10;
const LOG_HEADER_BYTES: usize = 7;

/// The values that were found, each with its files.
pub type Remains = BTreeMap<String, BTreeSet<PathBuf>>;

/// Searches these files and directories for texts of at least two bytes. The nodes may be running.
/// Backups must not be encrypted.
pub fn search(places: &[PathBuf], values: &[String]) -> Result<Remains> {
    let mut search = Search::new(values)?;
    for place in places {
        read_files(place, |file, content| search.file(file, content))?;
    }
    Ok(search.found)
}

/// Returns the packed blocks of the `SSTables` in a data directory or a backup, each with its file.
/// During a compaction, this may include both its input and its output.
pub fn packed_blocks(place: &Path) -> Result<Vec<(PathBuf, DataBlock)>> {
    let mut packed = Vec::new();
    read_files(place, |file, content| {
        if table::is_table(content) {
            let mut blocks = table::decode(content, &mut |_| {})?;
            blocks.retain(|block| block.unpacked.is_some());
            packed.extend(blocks.into_iter().map(|block| (file.to_owned(), block)));
        }
        Ok(())
    })?;
    Ok(packed)
}

/// Fails unless the search finds every value.
pub fn expect_all(places: &[PathBuf], values: &[String]) -> Result<()> {
    let found = search(places, values)?;
    let missing: Vec<_> = values.iter().filter(|value| !found.contains_key(*value)).collect();
    ensure!(missing.is_empty(), "{places:?} lack {missing:?}");
    Ok(())
}

/// Fails if the search finds any value.
pub fn expect_none(places: &[PathBuf], values: &[String]) -> Result<()> {
    let found = search(places, values)?;
    ensure!(found.is_empty(), "{} of {} values remain: {found:#?}", found.len(), values.len());
    Ok(())
}

struct Search<'a> {
    /// The values by their first two bytes.
    values: Vec<Vec<&'a str>>,
    found: Remains,
}

impl<'a> Search<'a> {
    fn new(all: &'a [String]) -> Result<Self> {
        let mut values = vec![Vec::new(); 1 << 16];
        for value in all {
            let start = value.as_bytes().first_chunk().context("a value is too short")?;
            values[usize::from(u16::from_be_bytes(*start))].push(value.as_str());
        }
        Ok(Self { values, found: Remains::new() })
    }

    fn file(&mut self, path: &Path, content: &[u8]) -> Result<()> {
        self.bytes(path, content);
        if table::is_table(content) {
            table::decode(content, &mut |bytes| self.bytes(path, bytes))?;
        } else if content.get(257..262) == Some(b"ustar") {
            for member in tar::Archive::new(content).entries()? {
                let mut member = member?;
                let mut content = Vec::new();
                member.read_to_end(&mut content)?;
                self.file(&path.join(member.path()?), &content)?;
            }
        } else {
            // An object store does not keep the names, so any other file may be a log.
            self.bytes(path, &join_fragments(content));
        }
        Ok(())
    }

    fn bytes(&mut self, path: &Path, bytes: &[u8]) {
        for at in 1..bytes.len() {
            for value in &self.values[usize::from(bytes[at - 1]) << 8 | usize::from(bytes[at])] {
                if bytes[at - 1..].starts_with(value.as_bytes()) {
                    self.found.entry((*value).to_owned()).or_default().insert(path.to_owned());
                }
            }
        }
    }
}

/// Passes each file in and below `place` to `take`, once.
fn read_files(place: &Path, mut take: impl FnMut(&Path, &[u8]) -> Result<()>) -> Result<()> {
    ensure!(place.exists(), "{} does not exist", place.display());
    let mut taken = BTreeSet::new();
    // A compaction may move a value into a new file before its old one is read.
    wait::until_true("a listing without new files", LIMIT, || {
        let mut files = list(place)?;
        files.retain(|file| !taken.contains(file));
        for file in &files {
            let Some(content) = unless_gone(fs::read(file))? else { continue };
            let is_unfinished = file.extension().is_some_and(|extension| extension == "sst")
                && !table::is_table(&content);
            if !is_unfinished {
                take(file, &content).with_context(|| file.display().to_string())?;
                taken.insert(file.clone());
            }
        }
        Ok(files.is_empty())
    })
}

/// Returns the content of a WAL or a manifest without its headers.
fn join_fragments(log: &[u8]) -> Vec<u8> {
    let mut joined = Vec::new();
    for mut rest in log.chunks(LOG_BLOCK_BYTES) {
        while let Some((header, after)) = rest.split_first_chunk::<LOG_HEADER_BYTES>() {
            let length = usize::from(u16::from_le_bytes([header[4], header[5]]));
            let (fragment, after) = after.split_at(length.min(after.len()));
            joined.extend_from_slice(fragment);
            rest = after;
        }
    }
    joined
}

/// Returns the files in and below `place`.
fn list(place: &Path) -> Result<Vec<PathBuf>> {
    if place.is_file() {
        return Ok(vec![place.to_owned()]);
    }
    let mut files = Vec::new();
    for entry in unless_gone(fs::read_dir(place))?.into_iter().flatten() {
        files.extend(list(&entry?.path())?);
    }
    Ok(files)
}

fn unless_gone<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_found_across_two_blocks_of_a_log_in_an_archive() {
        let first = [&[0, 0, 0, 0, 0xF9, 0x7F, 2][..], &b".".repeat(32_757), b"love"].concat();
        let log = [&first[..], &[0, 0, 0, 0, 4, 0, 4], b"lace"].concat();
        let mut header = tar::Header::new_gnu();
        header.set_size(log.len() as u64);
        let mut archive = tar::Builder::new(Vec::new());
        archive.append_data(&mut header, "7.log", &log[..]).unwrap();
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("backup.tar");
        fs::write(&path, archive.into_inner().unwrap()).unwrap();
        let found = search(&[home.path().into()], &["lovelace".into(), "babbage".into()]).unwrap();
        assert_eq!(found, [("lovelace".into(), [path.join("7.log")].into())].into());
    }
}
