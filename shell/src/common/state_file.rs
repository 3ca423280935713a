//! The JSON file from which an interrupted command resumes.
//!
//! Invariant: the file is replaced atomically and synced, so any interruption leaves a valid state.
//! A rename would end a lock on the file itself, so the lock is on a second file beside it.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::marker::PhantomData;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::file_name::with_suffix;
use super::{json_file, output_file};

/// The further ending of the lock file's name.
pub(crate) const LOCK_SUFFIX: &str = ".lock";

/// A file that holds one `T`.
#[derive(Debug)]
pub struct StateFile<T> {
    path: PathBuf,
    ending: &'static str,
    lock: Option<(PathBuf, File)>,
    content: PhantomData<T>,
}

/// Why a state file cannot be used. The command adds the file's name and the way out.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum StateError {
    #[error("another command uses it")]
    InUse,
    #[error("{0}")]
    Damaged(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl<T: Serialize + DeserializeOwned> StateFile<T> {
    /// Names the file, which need not exist.
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), ending: "", lock: None, content: PhantomData }
    }

    /// Ends the JSON with a line feed.
    #[must_use]
    pub fn with_line_feed(mut self) -> Self {
        self.ending = "\n";
        self
    }

    /// The name of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Excludes other commands until this value is dropped.
    pub fn lock(&mut self) -> Result<(), StateError> {
        let target = output_file::regular_target(&self.path)?;
        let target = target.ok_or_else(|| io::Error::other("it is not a regular file"))?;
        let path = with_suffix(&target, LOCK_SUFFIX);
        let file = File::options().append(true).create(true).open(&path)?;
        let outcome = match file.try_lock() {
            // A file without a name was removed by a command that has just ended.
            Ok(()) if file.metadata()?.nlink() > 0 => Ok(()),
            Ok(()) | Err(TryLockError::WouldBlock) => return Err(StateError::InUse),
            Err(TryLockError::Error(error)) => Err(error.into()),
        };
        self.lock = Some((path, file));
        outcome
    }

    /// Reads the state, if there is one.
    pub fn load(&self) -> Result<Option<T>, StateError> {
        match json_file::read(&self.path) {
            Ok(bytes) if bytes.is_empty() => Err(StateError::Damaged("it is empty".to_owned())),
            Ok(bytes) => serde_json::from_slice(&bytes)
                .map(Some)
                .map_err(|error| StateError::Damaged(error.to_string())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Replaces the state.
    pub fn store(&self, state: &T) -> Result<(), StateError> {
        let text = serde_json::to_string(state).map_err(io::Error::from)? + self.ending;
        Ok(output_file::write(&self.path, text.as_bytes())?)
    }

    /// Removes the state, if there is one. A symbolic link to it stays.
    pub fn remove(&self) -> Result<(), StateError> {
        match output_file::regular_target(&self.path)?.map(fs::remove_file) {
            Some(Err(error)) if error.kind() != ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }
}

impl<T> Drop for StateFile<T> {
    fn drop(&mut self) {
        if let Some((path, _)) = &self.lock {
            // A lock file that stays does no harm.
            let _ = fs::remove_file(path);
        }
    }
}
