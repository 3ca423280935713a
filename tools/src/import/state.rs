//! The state file, which records how far each table has been imported.
//!
//! It is replaced atomically. Passes are named by the ids of both tables, so the entry of a table
//! that was dropped is never used. The lock is on a second file, because a rename would end it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use shell::common::file_name::with_suffix;
use shell::common::ranges::TokenRange;
use shell::common::{json_file, output_file};

use super::error::ImportError;
use super::row::Row;

/// The version of the file's format.
const FORMAT: u32 = 1;

/// A state file that this process has locked.
pub(super) struct StateFile {
    path: PathBuf,
    lock: (PathBuf, File),
    content: Content,
    /// The passes of this command. The others belong to another import that was interrupted.
    own: BTreeSet<String>,
}

#[derive(Serialize, Deserialize)]
struct Content {
    format: u32,
    passes: BTreeMap<String, Checkpoint>,
}

/// How far one pass over a table has come.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    /// The ranges that were begun and not finished.
    pub(super) open: Vec<OpenRange>,
    /// The tokens that were not begun.
    pub(super) rest: TokenRange,
    pub(super) tally: Tally,
}

/// A token range whose rows are written up to a paging state of the source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OpenRange {
    pub(super) tokens: TokenRange,
    pub(super) paging_state: Option<Vec<u8>>,
}

/// Counts of rows, for the summary.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Tally {
    pub(super) rows: u64,
    /// These are not counted in `rows`.
    pub(super) refused: u64,
    pub(super) replaced: u64,
    pub(super) had_siblings: u64,
    pub(super) extended: u64,
    pub(super) only_keys: u64,
}

impl StateFile {
    /// Locks the file, and reads it if it exists.
    pub(super) fn open(path: &Path) -> Result<Self, ImportError> {
        let failed = |error| ImportError::StateFile { path: path.to_owned(), error };
        let target = output_file::regular_target(path).map_err(failed)?;
        let path = target.ok_or_else(|| failed(io::Error::other("it is not a regular file")))?;
        let lock_path = with_suffix(&path, ".lock");
        let lock = File::options().append(true).create(true).open(&lock_path).map_err(failed)?;
        match lock.try_lock() {
            // A file without a name was removed by an import that has just ended.
            Ok(()) if lock.metadata().map_err(failed)?.nlink() > 0 => {}
            Ok(()) | Err(TryLockError::WouldBlock) => return Err(ImportError::StateInUse { path }),
            Err(TryLockError::Error(error)) => return Err(failed(error)),
        }
        let content = Content { format: FORMAT, passes: BTreeMap::new() };
        let mut state = Self { path, lock: (lock_path, lock), content, own: BTreeSet::new() };
        match json_file::read(&state.path) {
            Ok(bytes) => {
                let damaged = |why| ImportError::StateDamaged { path: state.path.clone(), why };
                state.content = decode(&bytes).map_err(damaged)?;
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(failed(error)),
        }
        Ok(state)
    }

    pub(super) fn checkpoint(&self, pass: &str) -> Option<&Checkpoint> {
        self.content.passes.get(pass)
    }

    pub(super) fn store(&mut self, pass: &str, checkpoint: Checkpoint) -> Result<(), ImportError> {
        self.own.insert(pass.to_owned());
        self.content.passes.insert(pass.to_owned(), checkpoint);
        self.write()
    }

    /// Forgets the passes of this command, so that it copies all rows if it is run again.
    pub(super) fn finish(mut self) -> Result<(), ImportError> {
        self.content.passes.retain(|pass, _| !self.own.contains(pass));
        self.write()
    }

    fn write(&self) -> Result<(), ImportError> {
        let written = if self.content.passes.is_empty() {
            fs::remove_file(&self.path).or_else(|error| match error.kind() {
                ErrorKind::NotFound => Ok(()),
                _ => Err(error),
            })
        } else {
            let text = serde_json::to_vec(&self.content).expect("all map keys are strings");
            output_file::write(&self.path, &text)
        };
        written.map_err(|error| ImportError::StateFile { path: self.path.clone(), error })
    }
}

impl Drop for StateFile {
    fn drop(&mut self) {
        // A lock file that stays does no harm.
        let _ = fs::remove_file(&self.lock.0);
    }
}

impl Checkpoint {
    /// The checkpoint of a pass that has not begun.
    pub(super) fn start() -> Self {
        Self { open: Vec::new(), rest: TokenRange::RING, tally: Tally::default() }
    }

    /// Returns how many tokens are finished.
    pub(super) fn tokens_done(&self) -> u64 {
        let ranges = self.open.iter().map(|it| it.tokens).chain([self.rest]);
        ranges.fold(u64::MAX, |done, range| done.saturating_sub(range.width()))
    }
}

impl Tally {
    /// Counts rows that were written.
    pub(super) fn of(rows: &[Row]) -> Self {
        let count = |test: fn(&Row) -> bool| rows.iter().filter(|row| test(row)).count() as u64;
        Self {
            rows: rows.len() as u64,
            had_siblings: count(|row| row.losses.siblings),
            extended: count(|row| row.losses.ttls),
            only_keys: count(Row::has_only_key),
            ..Self::default()
        }
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            rows: self.rows + other.rows,
            refused: self.refused + other.refused,
            replaced: self.replaced + other.replaced,
            had_siblings: self.had_siblings + other.had_siblings,
            extended: self.extended + other.extended,
            only_keys: self.only_keys + other.only_keys,
        }
    }
}

fn decode(bytes: &[u8]) -> Result<Content, String> {
    let content: Content = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
    if content.format != FORMAT {
        return Err(format!("this release cannot read its format {}", content.format));
    }
    Ok(content)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = concat!(
        r#"{"format":1,"passes":{"other":{"open":[{"tokens":{"after":1,"last":2},"#,
        r#""paging_state":[7]}],"rest":{"after":2,"last":9},"tally":{"rows":5,"refused":0,"#,
        r#""replaced":0,"had_siblings":0,"extended":0,"only_keys":0}}}}"#
    );

    #[test]
    fn an_import_locks_the_file_and_leaves_the_passes_of_others_in_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state");
        fs::write(&path, GOLDEN).unwrap();
        let mut state = StateFile::open(&path).unwrap();
        assert!(matches!(StateFile::open(&path), Err(ImportError::StateInUse { .. })));
        assert_eq!(state.checkpoint("other").unwrap().tokens_done(), u64::MAX - 8);
        state.store("own", Checkpoint::start()).unwrap();
        state.finish().unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), GOLDEN);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
        fs::write(&path, GOLDEN.replace(r#""format":1"#, r#""format":2"#)).unwrap();
        assert!(matches!(StateFile::open(&path), Err(ImportError::StateDamaged { .. })));
    }
}
