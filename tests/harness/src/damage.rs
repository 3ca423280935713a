//! Corrupts one file of a data directory.
//!
//! ```text
//! flip       one bit                     models a faulty disk, bus or memory
//! copy       4 KiB over another 4 KiB    models a misdirected write
//! truncate   the tail of the file        models a file system failure
//! ```

use std::fmt;
use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use crate::{TestRng, remains};

/// Size of a misdirected write.
const CHUNK: usize = 4096;

/// The last bytes of a complete `SSTable`.
const TABLE_MAGIC: [u8; 8] = 0x88E2_41B7_85F4_CFF7_u64.to_le_bytes();

/// A kind of corruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Damage {
    /// One bit is flipped.
    Flip,
    /// One chunk overwrites another.
    Copy,
    /// The end is missing.
    Truncate,
}

/// The kinds of files of a data directory; `rows` holds all but the identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An `SSTable`.
    Table,
    /// A WAL file.
    Log,
    /// The manifest, which lists the `SSTable` files.
    Manifest,
    /// The pointer to the current manifest.
    Current,
    /// The storage engine's options.
    Options,
    /// The synced position of the WAL.
    Watermark,
    /// The identity of the store.
    Identity,
}

/// Every kind.
pub const KINDS: [Kind; 7] = [
    Kind::Table,
    Kind::Log,
    Kind::Manifest,
    Kind::Current,
    Kind::Options,
    Kind::Watermark,
    Kind::Identity,
];

/// A corruption that was applied, for failure reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedDamage {
    damage: Damage,
    file: PathBuf,
    at: usize,
    sound: Vec<u8>,
}

impl AppliedDamage {
    /// Restores the original bytes if the file is an `SSTable` that still exists, which means that
    /// the node has not read the corrupt part.
    pub fn undo(&self) -> Result<()> {
        let is_table = self.file.extension().is_some_and(|found| found == "sst");
        match OpenOptions::new().write(true).open(&self.file) {
            Ok(file) if is_table => {
                file.write_all_at(&self.sound, 0)?;
                Ok(file.sync_all()?)
            }
            _ => Ok(()), // Every other file is read at each start.
        }
    }
}

impl fmt::Display for AppliedDamage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { damage, file, at, sound } = self;
        write!(f, "{damage:?} of {} at {at} of {}", file.display(), sound.len())
    }
}

impl Kind {
    fn is_of(self, name: &str) -> bool {
        let ends_in = |extension| Path::new(name).extension().is_some_and(|it| it == extension);
        match self {
            Self::Table => ends_in("sst"),
            Self::Log => ends_in("log"),
            Self::Manifest => name.starts_with("MANIFEST-"),
            Self::Current => name == "CURRENT",
            Self::Options => name.starts_with("OPTIONS-"),
            Self::Watermark => name == "WATERMARK",
            Self::Identity => name == "identity",
        }
    }

    /// Returns the non-empty files of this kind, oldest first.
    pub fn files(self, data: &Path) -> Result<Vec<PathBuf>> {
        let directory = if self == Self::Identity { data.to_owned() } else { data.join("rows") };
        let mut found = Vec::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let is_one = entry.file_name().to_str().is_some_and(|name| self.is_of(name));
            if is_one && entry.metadata()?.len() > 0 {
                found.push(entry.path());
            }
        }
        found.sort();
        Ok(found)
    }
}

/// Corrupts one file of this kind. Returns `None` if there is no such file.
pub fn damage(data: &Path, kind: Kind, chance: &mut TestRng) -> Result<Option<AppliedDamage>> {
    let files = kind.files(data)?;
    if files.is_empty() {
        return Ok(None);
    }
    let file = chance.of_these(&files).clone();
    let sound = fs::read(&file)?;
    // Damage to the zeros that pad a WAL would test nothing.
    let last = sound.iter().rposition(|byte| *byte != 0).filter(|_| kind == Kind::Log);
    let length = last.map_or(sound.len(), |last| last + 1);
    let mut damage = *chance.of_these(&[Damage::Flip, Damage::Copy, Damage::Truncate]);
    if length < 2 * CHUNK && damage == Damage::Copy {
        damage = Damage::Flip;
    }
    let at = chance.below(length);
    let handle = OpenOptions::new().write(true).open(&file).context("cannot damage the file")?;
    match damage {
        Damage::Flip => {
            handle.write_all_at(&[sound[at] ^ 1 << chance.below(8)], at as u64)?;
        }
        Damage::Copy => {
            let from = chance.below(length - CHUNK);
            let at = at.min(length - CHUNK);
            handle.write_all_at(&sound[from..from + CHUNK], at as u64)?;
        }
        Damage::Truncate => handle.set_len(at as u64)?,
    }
    handle.sync_all()?;
    Ok(Some(AppliedDamage { damage, file, at, sound }))
}

/// Returns the `SSTables` of the rows and the ingested ones, oldest first and with their sizes. The
/// output of an interrupted compaction does not count, because the next start deletes it.
pub fn row_tables(data: &Path) -> Result<Vec<(PathBuf, usize)>> {
    let with_size = |path: PathBuf| {
        let content = fs::read(&path).ok().filter(|it| it.ends_with(&TABLE_MAGIC))?;
        let has = |text: &[u8]| content.windows(text.len()).rev().any(|it| it == text);
        // These are parts of the properties: `rocksdb.column.family.name` with its value, and more.
        (has(b"namerows") || has(b"xternal_sst_file.")).then_some((path, content.len()))
    };
    Ok(Kind::Table.files(data)?.into_iter().filter_map(with_size).collect())
}

/// Returns the largest of the [`row_tables`].
pub fn largest_table(data: &Path) -> Result<PathBuf> {
    Ok(row_tables(data)?.into_iter().max_by_key(|it| it.1).context("there is no table")?.0)
}

/// Flips a bit in the middle of the data blocks of the largest `SSTable`. Packed blocks can be
/// smaller than the filter and the index that follow them.
pub fn flip_in_largest_table(data: &Path) -> Result<()> {
    let table = largest_table(data)?;
    let blocks = remains::table::decode(&fs::read(&table)?, &mut |_| {})?;
    flip_bit(&table, blocks.last().context("the table has no data block")?.bytes.end / 2)
}

/// Flips a bit of the byte at this offset.
pub fn flip_bit(file: &Path, at: usize) -> Result<()> {
    let byte = *fs::read(file)?.get(at).context("the file is too short")?;
    let handle = OpenOptions::new().write(true).open(file)?;
    handle.write_all_at(&[byte ^ 1], at as u64)?;
    Ok(handle.sync_all()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_changes_one_file_of_its_kind_and_no_other() {
        let home = tempfile::tempdir().unwrap();
        let rows = home.path().join("rows");
        fs::create_dir(&rows).unwrap();
        let sound: Vec<u8> = (0..20_000_u32).flat_map(u32::to_be_bytes).collect();
        let paths = [rows.join("1.sst"), rows.join("2.sst"), rows.join("3.log")];
        for seed in 0..100 {
            for path in &paths {
                fs::write(path, &sound).unwrap();
            }
            let done = damage(home.path(), Kind::Table, &mut TestRng::of(seed)).unwrap();
            let changed: Vec<_> =
                paths.iter().filter(|path| fs::read(path).unwrap() != sound).collect();
            let done = done.unwrap();
            // A chunk may have been copied onto itself.
            assert!(changed.is_empty() && done.damage == Damage::Copy || changed == [&done.file]);
            assert!(done.file.extension().unwrap() == "sst", "{done}");
            done.undo().unwrap();
            assert!(paths.iter().all(|path| fs::read(path).unwrap() == sound));
        }
        let none = damage(home.path(), Kind::Manifest, &mut TestRng::of(1)).unwrap();
        assert_eq!(none, None);
    }
}
