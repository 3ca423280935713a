//! The state file, which records how far each table has been imported.
//!
//! Invariant: a checkpoint is used only for the same tables, columns, clusters and options, and the
//! command says when it uses or ignores one. The ids of the tables do not identify the clusters,
//! because a restored or cloned cluster has the same ones.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use chrono::DateTime;
use serde::{Deserialize, Serialize};
use shell::common::print::count_of_rows;
use shell::common::ranges::TokenRange;
use shell::common::state_file::{StateError, StateFile};

use super::error::ImportError;
use super::layout::Layout;
use super::row::Row;
use super::say;

/// The version of the file's format.
const FORMAT: u32 = 1;

/// A state file that this process has locked.
pub(super) struct ImportState {
    file: StateFile<Content>,
    content: Content,
    /// The passes of this command. The others belong to another import that was interrupted.
    own: BTreeSet<String>,
    origin: Origin,
    /// The options that affect which rows are read and what is written.
    options: String,
}

/// The run that has begun a pass.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    /// The nodes of each side. Nodes can be replaced, so one common node identifies a cluster.
    pub(super) source: BTreeSet<String>,
    pub(super) target: BTreeSet<String>,
    pub(super) began_us: i64,
}

#[derive(Serialize, Deserialize)]
struct Content {
    format: u32,
    /// A key is the identity of a pass, followed by the options.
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
    /// How often the target table had been truncated when the pass began.
    pub(super) truncations: u32,
    origin: Origin,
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
    /// The rows that lack clustering columns. These are not counted in `rows`.
    pub(super) partial_keys: u64,
    /// The CQL partitions that the source cannot read.
    pub(super) unreadable: u64,
}

impl ImportState {
    /// Locks the file, and reads it if it exists.
    pub(super) fn open(path: &Path, origin: Origin, options: String) -> Result<Self, ImportError> {
        let mut file = StateFile::at(path);
        let stored = file.lock().and_then(|()| file.load()).map_err(|it| failed(path, it))?;
        let content = stored.unwrap_or(Content { format: FORMAT, passes: BTreeMap::new() });
        if content.format != FORMAT {
            let why = format!("this release cannot read its format {}", content.format);
            return Err(failed(path, StateError::Damaged(why)));
        }
        Ok(Self { file, content, own: BTreeSet::new(), origin, options })
    }

    /// Returns the checkpoint of a pass that has not begun.
    pub(super) fn start(&self, truncations: u32) -> Checkpoint {
        Checkpoint {
            open: Vec::new(),
            rest: TokenRange::RING,
            tally: Tally::default(),
            truncations,
            origin: self.origin.clone(),
        }
    }

    /// Returns the checkpoint that this command has left for a pass, or why a stored one is unfit.
    pub(super) fn checkpoint(&self, pass: &str) -> Result<Option<&Checkpoint>, String> {
        let stored = self.content.passes.get(&format!("{pass} {}", self.options));
        let other = match stored.map(|checkpoint| &checkpoint.origin) {
            Some(it) if it.source.is_disjoint(&self.origin.source) => "from another source",
            Some(it) if it.target.is_disjoint(&self.origin.target) => "into another target",
            Some(_) => return Ok(stored),
            None if self.content.passes.keys().any(|it| it.starts_with(pass)) => {
                "with other options"
            }
            None => return Ok(None),
        };
        Err(format!("{} belongs to an import {other}", self.file.path().display()))
    }

    /// Says that a pass continues at a checkpoint, which may be long abandoned.
    pub(super) fn announce(&self, layout: &Layout, checkpoint: &Checkpoint) {
        let began = DateTime::from_timestamp(checkpoint.origin.began_us / 1_000_000, 0);
        say(&format!(
            "warning: {}: resuming the import of {}, which skips later changes of the {} that it \
             has copied; to copy all rows, delete {}",
            layout.shown(),
            began.unwrap_or_default(),
            count_of_rows(checkpoint.tally.rows),
            self.file.path().display()
        ));
    }

    pub(super) fn store(&mut self, pass: &str, checkpoint: Checkpoint) -> Result<(), ImportError> {
        self.supersede(pass);
        self.content.passes.insert(format!("{pass} {}", self.options), checkpoint);
        self.write()
    }

    /// Has [`Self::finish`] forget the checkpoints of a pass, whatever their options.
    pub(super) fn supersede(&mut self, pass: &str) {
        self.own.insert(pass.to_owned());
    }

    /// Forgets the passes of this command, so that it copies all rows if it is run again.
    pub(super) fn finish(mut self) -> Result<(), ImportError> {
        self.content.passes.retain(|pass, _| !self.own.iter().any(|own| pass.starts_with(own)));
        self.write()
    }

    fn write(&self) -> Result<(), ImportError> {
        let Self { file, content, .. } = self;
        let written = if content.passes.is_empty() { file.remove() } else { file.store(content) };
        written.map_err(|it| failed(file.path(), it))
    }
}

impl From<TokenRange> for OpenRange {
    fn from(tokens: TokenRange) -> Self {
        Self { tokens, paging_state: None }
    }
}

impl Checkpoint {
    /// Returns how many tokens are finished.
    pub(super) fn tokens_done(&self) -> u64 {
        let ranges = self.open.iter().map(|it| it.tokens).chain([self.rest]);
        ranges.fold(u64::MAX, |done, range| done.saturating_sub(range.width()))
    }
}

impl Tally {
    /// Counts rows that were written.
    pub(super) fn of(rows: &[Row], layout: &Layout) -> Self {
        let count = |test: fn(&Row) -> bool| rows.iter().filter(|row| test(row)).count() as u64;
        Self {
            rows: rows.len() as u64,
            had_siblings: count(|row| row.losses.siblings),
            extended: count(|row| row.losses.ttls),
            only_keys: if layout.planned.reports_expiry { 0 } else { count(Row::has_only_key) },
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
            partial_keys: self.partial_keys + other.partial_keys,
            unreadable: self.unreadable + other.unreadable,
        }
    }

    /// Fails if rows were left out.
    pub(super) fn check(self) -> Result<(), ImportError> {
        let Self { refused, partial_keys, unreadable, .. } = self;
        let causes = [
            (refused, format!("the target has refused {}", count_of_rows(refused))),
            (partial_keys, format!("{} lacked clustering columns", count_of_rows(partial_keys))),
            (unreadable, format!("the source cannot read {unreadable} of its CQL partitions")),
        ];
        let causes: Vec<_> = causes.into_iter().filter(|it| it.0 > 0).map(|it| it.1).collect();
        if causes.is_empty() {
            Ok(())
        } else {
            Err(ImportError::Incomplete { causes: causes.join(", and ") })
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

    /// The file of release 0.1.4.
    const RELEASED: &str = concat!(
        r#"{"format":1,"passes":{"other":{"open":[{"tokens":{"after":1,"last":2},"#,
        r#""paging_state":[7]}],"rest":{"after":2,"last":9},"tally":{"rows":5,"refused":0,"#,
        r#""replaced":0,"had_siblings":0,"extended":0,"only_keys":0}}}}"#
    );

    const GOLDEN: &str = concat!(
        r#"{"format":1,"passes":{"other ONE":{"open":[{"tokens":{"after":1,"last":2},"#,
        r#""paging_state":[7]}],"rest":{"after":2,"last":9},"tally":{"rows":5,"refused":0,"#,
        r#""replaced":0,"had_siblings":0,"extended":0,"only_keys":0,"partial_keys":0,"#,
        r#""unreadable":0},"truncations":0,"#,
        r#""origin":{"source":["a","b"],"target":["t"],"began_us":3}}}}"#
    );

    fn open(path: &Path, [source, target, options]: [&str; 3]) -> Result<ImportState, ImportError> {
        let [source, target] = [source, target].map(|node| BTreeSet::from([node.to_owned()]));
        ImportState::open(path, Origin { source, target, began_us: 4 }, options.to_owned())
    }

    #[test]
    fn an_import_locks_the_file_and_leaves_the_passes_of_others_in_it() {
        let directory = tempfile::tempdir().unwrap();
        let (path, run) = (directory.path().join("state"), ["b", "t", "ONE"]);
        fs::write(&path, GOLDEN).unwrap();
        let mut state = open(&path, run).unwrap();
        assert!(matches!(open(&path, run), Err(ImportError::StateInUse { .. })));
        assert_eq!(state.checkpoint("other").unwrap().unwrap().tokens_done(), u64::MAX - 8);
        state.store("own", state.start(0)).unwrap();
        state.finish().unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), GOLDEN);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
        fs::write(&path, GOLDEN.replace(r#""format":1"#, r#""format":2"#)).unwrap();
        assert!(matches!(open(&path, run), Err(ImportError::StateDamaged { .. })));
    }

    #[test]
    fn the_file_of_an_old_release_is_refused_with_the_way_out() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state");
        fs::write(&path, RELEASED).unwrap();
        let error = open(&path, ["a", "t", "ONE"]).err().unwrap().to_string();
        assert!(error.contains("is damaged or from another release"), "{error}");
        assert!(error.ends_with("delete it to start over"), "{error}");
    }

    #[test]
    fn the_checkpoint_of_another_import_is_not_used_and_ends_with_the_pass() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state");
        for (run, why) in [
            (["c", "t", "ONE"], "from another source"),
            (["a", "u", "ONE"], "into another target"),
            (["a", "t", "ALL"], "with other options"),
        ] {
            fs::write(&path, GOLDEN).unwrap();
            let mut state = open(&path, run).unwrap();
            assert!(state.checkpoint("other").unwrap_err().ends_with(why), "{why}");
            state.store("other", state.start(0)).unwrap();
            state.finish().unwrap();
            assert!(!path.exists());
        }
    }
}
