//! The position file of `starling changes`.
//!
//! The file is replaced by a rename, so the lock is on a second file beside it. That file stays,
//! because removing it would let two commands lock different files.

use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use driver::ChangePosition;
use serde::{Deserialize, Serialize};
use shell::common::file_name::with_suffix;
use shell::common::{json_file, output_file};

/// The version of the file's format.
const FORMAT: u32 = 1;

/// A position file that this process has locked.
#[derive(Debug)]
pub(super) struct PositionFile {
    path: PathBuf,
    _lock: File,
}

/// How far the existing rows were written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Snapshot {
    None,
    Begun,
    Done,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum PositionFileError {
    #[error("another command uses the position file {}", path.display())]
    InUse { path: PathBuf },
    #[error("the position file {} is damaged: {why}", path.display())]
    Damaged { path: PathBuf, why: String },
    #[error("cannot use the position file {}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
}

#[derive(Serialize, Deserialize)]
struct Content {
    format: u32,
    snapshot: Snapshot,
    /// In Base64.
    position: String,
}

type Stored = (ChangePosition, Snapshot);

impl PositionFile {
    /// Locks the file, and returns its content if it exists.
    pub(super) fn open(path: &Path) -> Result<(Self, Option<Stored>), PositionFileError> {
        let failed = |error| PositionFileError::Io { path: path.to_owned(), error };
        let target = output_file::regular_target(path).map_err(failed)?;
        let target = target.ok_or_else(|| failed(io::Error::other("it is not a regular file")))?;
        let lock_name = with_suffix(&target, ".lock");
        let lock = File::options().append(true).create(true).open(lock_name).map_err(failed)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => PositionFileError::InUse { path: path.to_owned() },
            TryLockError::Error(error) => failed(error),
        })?;
        let damaged = |why| PositionFileError::Damaged { path: path.to_owned(), why };
        let stored = match json_file::read(path) {
            Ok(bytes) => Some(decode(&bytes).map_err(damaged)?),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(failed(error)),
        };
        Ok((Self { path: path.to_owned(), _lock: lock }, stored))
    }

    /// Replaces the content atomically and durably.
    pub(super) fn store(
        &self,
        position: &ChangePosition,
        snapshot: Snapshot,
    ) -> Result<(), PositionFileError> {
        output_file::write(&self.path, encode(position, snapshot).as_bytes())
            .map_err(|error| PositionFileError::Io { path: self.path.clone(), error })
    }
}

fn encode(position: &ChangePosition, snapshot: Snapshot) -> String {
    let content =
        Content { format: FORMAT, snapshot, position: STANDARD.encode(position.as_bytes()) };
    serde_json::to_string(&content).expect("a struct of plain fields is valid JSON") + "\n"
}

fn decode(bytes: &[u8]) -> Result<Stored, String> {
    if bytes.is_empty() {
        return Err("it is empty".to_owned());
    }
    let content: Content = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
    if content.format != FORMAT {
        return Err(format!("this release cannot read its format {}", content.format));
    }
    let position = STANDARD.decode(content.position).ok().filter(|bytes| !bytes.is_empty());
    let position = position.ok_or("its position is empty or not Base64")?;
    Ok((ChangePosition::from_bytes(position), content.snapshot))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_stays_readable() {
        const GOLDEN: &str = "{\"format\":1,\"snapshot\":\"begun\",\"position\":\"AQID\"}\n";
        let position = ChangePosition::from_bytes(vec![1, 2, 3]);
        assert_eq!(encode(&position, Snapshot::Begun), GOLDEN);
        assert_eq!(decode(GOLDEN.as_bytes()), Ok((position, Snapshot::Begun)));
        for (from, to) in [(":1", ":2"), ("AQID", ""), ("AQID", "?"), ("}", "")] {
            assert!(decode(GOLDEN.replace(from, to).as_bytes()).is_err(), "{from}");
        }
    }
}
