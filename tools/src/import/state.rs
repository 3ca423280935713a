//! The state file, which records how far each table has been imported.
//!
//! Passes are named by the ids of both tables, so the entry of a dropped table is never used.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};
use shell::common::ranges::TokenRange;
use shell::common::state_file::{StateError, StateFile};

use super::error::ImportError;
use super::row::Row;

/// The version of the file's format.
const FORMAT: u32 = 1;

/// A state file that this process has locked.
pub(super) struct ImportState {
    file: StateFile<Content>,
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

impl ImportState {
    /// Locks the file, and reads it if it exists.
    pub(super) fn open(path: &Path) -> Result<Self, ImportError> {
        let mut file = StateFile::at(path);
        let stored = file.lock().and_then(|()| file.load()).map_err(|it| failed(path, it))?;
        let content = stored.unwrap_or(Content { format: FORMAT, passes: BTreeMap::new() });
        if content.format != FORMAT {
            let why = format!("this release cannot read its format {}", content.format);
            return Err(failed(path, StateError::Damaged(why)));
        }
        Ok(Self { file, content, own: BTreeSet::new() })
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
        let Self { file, content, .. } = self;
        let written = if content.passes.is_empty() { file.remove() } else { file.store(content) };
        written.map_err(|it| failed(file.path(), it))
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

fn failed(path: &Path, error: StateError) -> ImportError {
    let path = path.to_owned();
    match error {
        StateError::InUse => ImportError::StateInUse { path },
        StateError::Damaged(why) => ImportError::StateDamaged { path, why },
        StateError::Io(error) => ImportError::StateFile { path, error },
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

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
        let mut state = ImportState::open(&path).unwrap();
        assert!(matches!(ImportState::open(&path), Err(ImportError::StateInUse { .. })));
        assert_eq!(state.checkpoint("other").unwrap().tokens_done(), u64::MAX - 8);
        state.store("own", Checkpoint::start()).unwrap();
        state.finish().unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), GOLDEN);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
        fs::write(&path, GOLDEN.replace(r#""format":1"#, r#""format":2"#)).unwrap();
        assert!(matches!(ImportState::open(&path), Err(ImportError::StateDamaged { .. })));
    }
}
