//! The state file, which stores a COPY's checkpoint next to the data file.
//!
//! For an export, it says that the first n bytes are correct. For an import, it says that the first
//! n rows are written. An import locks it, and an export locks its output instead. The file is
//! removed when the COPY finishes.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::CopyError;
use super::error::of_file;
use crate::common::file_name::with_suffix;
use crate::common::output_file::{PARTIAL_SUFFIX, has_read_only_directory};
use crate::common::screen::warn;
use crate::common::state_file::{LOCK_SUFFIX, StateError, StateFile};
use crate::common::table::Table;

/// The format version.
const VERSION: u32 = 2;

/// The ending of a state file's name.
const SUFFIX: &str = ".copystate";

/// Whether a file has the name of a state file, of its lock or of an unfinished export.
pub(super) fn is_state_file(path: &Path) -> bool {
    let name = path.to_string_lossy();
    name.trim_end_matches(LOCK_SUFFIX).ends_with(SUFFIX) || name.ends_with(PARTIAL_SUFFIX)
}

/// Whether no state file can be created for a COPY of `file`.
pub(super) fn is_read_only(file: &Path) -> bool {
    has_read_only_directory(&with_suffix(file, SUFFIX))
}

/// Returns the sum of the modification times of files, in nanoseconds.
pub(super) fn modified(inputs: &[PathBuf]) -> i64 {
    let files = inputs.iter().filter_map(|path| path.metadata().ok());
    let times = files.flat_map(|it| [it.mtime().wrapping_mul(1_000_000_000), it.mtime_nsec()]);
    times.fold(0, i64::wrapping_add)
}

/// A state file with checkpoints of type `M`, and the COPY that it belongs to.
#[derive(Debug)]
pub(super) struct CopyState<M> {
    file: StateFile<Content<M>>,
    /// Everything that must be unchanged for the COPY to resume.
    copy: String,
    data: DataVersions,
    /// The sum of the modification times of a list's files. A checkpoint may have it as `inputs`.
    whole_list: Option<i64>,
    /// Whether nothing is saved or removed: another import has the lock, or the directory is
    /// read-only.
    pub(super) is_disabled: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct Content<M> {
    version: u32,
    copy: String,
    mark: M,
    /// A file without it is too old to resume.
    data: Option<DataVersions>,
}

/// The state of the data that a checkpoint counts as copied.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
struct DataVersions {
    truncations: u32,
    /// The sum of the modification times of the input files, in nanoseconds.
    inputs: i64,
}

impl<M: Serialize + DeserializeOwned> CopyState<M> {
    /// Returns the state file for a COPY of `file`.
    pub(super) fn beside(file: &Path, copy: String) -> Self {
        Self {
            file: StateFile::at(with_suffix(file, SUFFIX)),
            copy,
            data: DataVersions::default(),
            whole_list: None,
            is_disabled: false,
        }
    }

    /// Ties the checkpoints to the present content of the table and of the input files.
    pub(super) fn of_data(self, table: &Table, inputs: &[PathBuf]) -> Self {
        let inputs = modified(inputs);
        Self { data: DataVersions { truncations: table.truncations, inputs }, ..self }
    }

    /// Also accepts a checkpoint that is tied to all these files, if none of them was modified.
    pub(super) fn of_list(self, files: &[PathBuf]) -> Self {
        Self { whole_list: Some(modified(files)), ..self }
    }

    /// Loads the checkpoint, if there is one.
    pub(super) fn load(&self) -> Result<Option<M>, CopyError> {
        let Some(state) = self.file.load().map_err(|it| self.failed(it))? else { return Ok(None) };
        let Some(then) = state.data else { return Err(self.too_old()) };
        if state.version != VERSION {
            return Err(self.other(format!("it has version {}", state.version)));
        }
        if state.copy != self.copy {
            return Err(self.other(format!("it was written by COPY {}", state.copy)));
        }
        if then.truncations < self.data.truncations {
            let why = "the table was truncated since. Use RESUME = false to start over";
            return Err(self.other(why.to_owned()));
        }
        if self.whole_list != Some(then.inputs) {
            self.check_unmodified(then.inputs, self.data.inputs)?;
        }
        Ok(Some(state.mark))
    }

    /// Refuses to skip rows of files whose times of [modification](modified) have changed.
    pub(super) fn check_unmodified(&self, then: i64, now: i64) -> Result<(), CopyError> {
        let why = "the input was modified since. Use RESUME = false to start over";
        if then == now { Ok(()) } else { Err(self.other(why.to_owned())) }
    }

    /// Locks the checkpoint of an import, and loads or discards it as the RESUME option says.
    pub(super) fn resume(&mut self, resume: Option<bool>) -> Result<Option<M>, CopyError> {
        if has_read_only_directory(self.file.path()) {
            self.is_disabled = true;
            return self.pass_over(resume).map(|()| None);
        }
        // A COPY also works on a file system without locks.
        self.is_disabled = matches!(self.file.lock(), Err(StateError::InUse));
        match resume {
            None if self.file.path().exists() => Err(CopyError::Begun { state: self.shown() }),
            Some(true) if self.is_disabled => Err(self.failed(StateError::InUse)),
            _ if self.is_disabled => {
                warn("another COPY imports this file, so this one cannot be resumed");
                Ok(None)
            }
            None | Some(false) => self.remove().map(|()| None),
            Some(true) => self.load(),
        }
    }

    /// Handles a checkpoint in a read-only directory. A resumed run could not advance it, so a
    /// later run would write that run's rows again.
    fn pass_over(&self, resume: Option<bool>) -> Result<(), CopyError> {
        match resume {
            _ if !self.file.path().exists() => {}
            Some(false) => warn(&format!("cannot remove {}: do not resume from it", self.shown())),
            None | Some(true) => return Err(CopyError::BegunReadOnly { state: self.shown() }),
        }
        Ok(())
    }

    /// Saves a checkpoint.
    pub(super) fn save(&self, mark: M) -> Result<(), CopyError> {
        if self.is_disabled {
            return Ok(());
        }
        let state =
            Content { version: VERSION, copy: self.copy.clone(), mark, data: Some(self.data) };
        self.file.store(&state).map_err(|it| self.failed(it))
    }

    /// Removes the state file, because the COPY has finished or is starting over.
    pub(super) fn remove(&self) -> Result<(), CopyError> {
        if self.is_disabled {
            return Ok(());
        }
        self.file.remove().map_err(|it| self.failed(it))
    }

    /// Refuses a checkpoint that this release cannot resume.
    pub(super) fn too_old(&self) -> CopyError {
        let why = "an old release began that COPY. Delete this file, and start over with \
                   RESUME = false";
        self.other(why.to_owned())
    }

    pub(super) fn other(&self, why: String) -> CopyError {
        CopyError::State { state: self.shown(), why }
    }

    fn shown(&self) -> String {
        self.file.path().display().to_string()
    }

    fn failed(&self, error: StateError) -> CopyError {
        match error {
            StateError::Damaged(why) => self.other(why),
            error => of_file(self.file.path())(io::Error::other(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_file_belongs_to_one_copy_and_is_removed_at_its_end() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("t.csv");
        let mut state = CopyState::beside(&file, "TO k.t".to_owned());
        assert_eq!(state.resume(None).unwrap(), None);
        for mark in [7_u64, 8] {
            state.save(mark).unwrap();
            assert_eq!(state.load().unwrap(), Some(mark));
        }
        let mut other = CopyState::<u64>::beside(&file, "FROM k.t".to_owned());
        let error = other.load().unwrap_err().to_string();
        assert!(
            error.ends_with(
                "t.csv.copystate does not match this COPY: it was written by COPY TO k.t"
            ),
            "{error}"
        );
        assert_eq!(other.resume(Some(false)).unwrap(), None);
        assert!(other.resume(Some(true)).unwrap_err().to_string().ends_with("command uses it"));
        other.save(9).unwrap();
        assert_eq!(state.load().unwrap(), Some(8));
        state.remove().unwrap();
        state.remove().unwrap();
        drop(state);
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    }

    #[test]
    fn a_checkpoint_of_the_last_release_is_resumed_and_an_old_one_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("t.csv.copystate");
        let mut state = CopyState::<u64>::beside(&directory.path().join("t.csv"), "c".to_owned());
        let last = r#"{"version":2,"copy":"c","mark":7,"data":{"truncations":0,"inputs":0}}"#;
        std::fs::write(&path, last).unwrap();
        assert_eq!(state.load().unwrap(), Some(7));
        std::fs::write(&path, r#"{"version":2,"copy":"c","mark":7}"#).unwrap();
        let error = state.load().unwrap_err().to_string();
        assert!(error.ends_with("start over with RESUME = false"), "{error}");
        assert_eq!(state.resume(Some(false)).unwrap(), None);
        assert!(!path.exists());
    }
}
