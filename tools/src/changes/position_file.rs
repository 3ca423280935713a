//! The position file of `starling changes`.

use std::io;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use driver::ChangePosition;
use serde::{Deserialize, Serialize};
use shell::common::state_file::{StateError, StateFile};

/// The version of the file's format.
const FORMAT: u32 = 1;

/// A position file that this process has locked.
#[derive(Debug)]
pub(super) struct PositionFile(StateFile<Content>);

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

#[derive(Debug, Serialize, Deserialize)]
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
        let mut file = StateFile::at(path).with_line_feed();
        let content = file.lock().and_then(|()| file.load()).map_err(|it| failed(path, it))?;
        let damaged = |why| failed(path, StateError::Damaged(why));
        Ok((Self(file), content.map(decode).transpose().map_err(damaged)?))
    }

    /// Replaces the content atomically and durably.
    pub(super) fn store(
        &self,
        position: &ChangePosition,
        snapshot: Snapshot,
    ) -> Result<(), PositionFileError> {
        let position = STANDARD.encode(position.as_bytes());
        let stored = self.0.store(&Content { format: FORMAT, snapshot, position });
        stored.map_err(|it| failed(self.0.path(), it))
    }
}

fn failed(path: &Path, error: StateError) -> PositionFileError {
    let path = path.to_owned();
    match error {
        StateError::InUse => PositionFileError::InUse { path },
        StateError::Damaged(why) => PositionFileError::Damaged { path, why },
        StateError::Io(error) => PositionFileError::Io { path, error },
    }
}

fn decode(content: Content) -> Result<Stored, String> {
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
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("position");
        PositionFile::open(&path).unwrap().0.store(&position, Snapshot::Begun).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), GOLDEN);
        assert_eq!(PositionFile::open(&path).unwrap().1, Some((position, Snapshot::Begun)));
        for (from, to) in [(":1", ":2"), ("AQID", ""), ("AQID", "?"), ("}", "")] {
            std::fs::write(&path, GOLDEN.replace(from, to)).unwrap();
            assert!(matches!(PositionFile::open(&path), Err(PositionFileError::Damaged { .. })));
        }
    }
}
