//! The state file, which stores a COPY's checkpoint next to the data file.
//!
//! The file is replaced atomically and synced, so any interruption leaves a valid checkpoint. For
//! an export, it says that the first n bytes are correct. For an import, it says that the first n
//! rows are written. The file is removed when the COPY finishes.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::CopyError;
use super::error::of_file;
use crate::common::file_name::{directory_of, with_suffix};
use crate::common::output_file::PARTIAL_SUFFIX;

/// The format version.
const VERSION: u32 = 2;

/// The ending of a state file's name.
const SUFFIX: &str = ".copystate";
/// The further ending of a state file that is being written.
const NEXT_SUFFIX: &str = ".next";

/// Whether a file has the name of a state file or of an unfinished export.
pub(super) fn is_state_file(path: &Path) -> bool {
    let name = path.to_string_lossy();
    name.strip_suffix(NEXT_SUFFIX).unwrap_or(&name).ends_with(SUFFIX)
        || name.ends_with(PARTIAL_SUFFIX)
}

/// The path of a state file, and the COPY that it belongs to.
#[derive(Debug, Clone)]
pub(super) struct StateFile {
    path: PathBuf,
    /// Everything that must be unchanged for the COPY to resume.
    copy: String,
}

/// The contents of the file.
#[derive(Serialize, Deserialize)]
struct State<M> {
    version: u32,
    copy: String,
    mark: M,
}

impl StateFile {
    /// Returns the state file for a COPY of `file`.
    pub(super) fn beside(file: &Path, copy: String) -> Self {
        Self { path: with_suffix(file, SUFFIX), copy }
    }

    /// Loads the checkpoint, if there is one.
    pub(super) fn load<M: DeserializeOwned>(&self) -> Result<Option<M>, CopyError> {
        let text = match crate::common::json_file::read(&self.path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(of_file(&self.path)(error)),
        };
        let state: State<M> =
            serde_json::from_slice(&text).map_err(|error| self.other(error.to_string()))?;
        if state.version != VERSION {
            return Err(self.other(format!("it has version {}", state.version)));
        }
        if state.copy != self.copy {
            return Err(self.other(format!("it was written by COPY {}", state.copy)));
        }
        Ok(Some(state.mark))
    }

    /// Loads or discards the checkpoint of an import, as the RESUME option says.
    pub(super) fn resume<M: DeserializeOwned>(
        &self,
        resume: Option<bool>,
    ) -> Result<Option<M>, CopyError> {
        match resume {
            None if self.exists() => Err(CopyError::Begun { state: self.shown() }),
            None | Some(false) => self.remove().map(|()| None),
            Some(true) => self.load(),
        }
    }

    /// Whether some COPY of the file was interrupted.
    fn exists(&self) -> bool {
        self.path.exists()
    }

    /// Saves a checkpoint.
    pub(super) fn save<M: Serialize>(&self, mark: &M) -> Result<(), CopyError> {
        let state = State { version: VERSION, copy: self.copy.clone(), mark };
        let text = serde_json::to_vec(&state).expect("all map keys in a state are strings");
        self.replace(&text).map_err(of_file(&self.path))
    }

    fn replace(&self, text: &[u8]) -> io::Result<()> {
        let next = with_suffix(&self.path, NEXT_SUFFIX);
        let mut file = File::create(&next)?;
        file.write_all(text)?;
        file.sync_data()?;
        fs::rename(&next, &self.path)?;
        File::open(directory_of(&self.path))?.sync_all()
    }

    /// Removes the state file, because the COPY has finished or is starting over.
    pub(super) fn remove(&self) -> Result<(), CopyError> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(of_file(&self.path)(error))
            }
            _ => Ok(()),
        }
    }

    /// The name of the file.
    pub(super) fn shown(&self) -> String {
        self.path.display().to_string()
    }

    pub(super) fn other(&self, why: String) -> CopyError {
        CopyError::State { state: self.shown(), why }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_file_belongs_to_one_copy_and_is_removed_at_its_end() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("t.csv");
        let state = StateFile::beside(&file, "TO k.t".to_owned());
        assert_eq!(state.load::<u64>().unwrap(), None);
        for mark in [7_u64, 8] {
            state.save(&mark).unwrap();
            assert_eq!(state.load().unwrap(), Some(mark));
        }
        let other = StateFile::beside(&file, "FROM k.t".to_owned());
        let error = other.load::<u64>().unwrap_err().to_string();
        assert!(
            error.ends_with(
                "t.csv.copystate does not match this COPY: it was written by COPY TO k.t"
            ),
            "{error}"
        );
        state.remove().unwrap();
        state.remove().unwrap();
        assert!(!state.exists());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }
}
