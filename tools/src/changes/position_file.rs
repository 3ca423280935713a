//! The position file of `starling changes`.

use std::io;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use driver::ChangePosition;
use serde::{Deserialize, Serialize};
use shell::common::state_file::{StateError, StateFile};

use super::destination::Destination;

/// The version of the file's format.
const FORMAT: u32 = 1;

/// A position file that this process has locked.
#[derive(Debug)]
pub(super) struct PositionFile(StateFile<Content>);

/// What the file records beside the position.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) snapshot: Snapshot,
    pub(super) output: Option<Destination>,
    /// The size of the file of `--output`.
    pub(super) output_bytes: Option<u64>,
}

/// How far the existing rows were written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Snapshot {
    #[default]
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
    #[serde(flatten)]
    progress: Progress,
    /// In Base64.
    position: String,
}

type Stored = (ChangePosition, Progress);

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
        progress: Progress,
    ) -> Result<(), PositionFileError> {
        let position = STANDARD.encode(position.as_bytes());
        let stored = self.0.store(&Content { format: FORMAT, progress, position });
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
    Ok((ChangePosition::from_bytes(position), content.progress))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::changes::destination::Target;

    #[test]
    fn the_format_stays_readable() {
        const WITHOUT_OUTPUT: &str = r#"{"format":1,"snapshot":"begun","position":"AQID"}"#;
        const GOLDEN: &str = concat!(
            r#"{"format":1,"snapshot":"begun","output":{"target":{"file":"a"},"debezium":true,"#,
            r#""keyed":false},"output_bytes":7,"position":"AQID"}"#,
            "\n"
        );
        let output = Destination { target: Target::File("a".into()), debezium: true, keyed: false };
        let begun = Progress { snapshot: Snapshot::Begun, ..Progress::default() };
        let progress = Progress { output: Some(output), output_bytes: Some(7), ..begun };
        let position = ChangePosition::from_bytes(vec![1, 2, 3]);
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("position");
        PositionFile::open(&path).unwrap().0.store(&position, progress.clone()).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), GOLDEN);
        assert_eq!(PositionFile::open(&path).unwrap().1, Some((position.clone(), progress)));
        std::fs::write(&path, WITHOUT_OUTPUT).unwrap();
        assert_eq!(PositionFile::open(&path).unwrap().1, Some((position, begun)));
        for (from, to) in [(":1", ":2"), ("AQID", ""), ("AQID", "?"), ("}", "")] {
            std::fs::write(&path, GOLDEN.replace(from, to)).unwrap();
            assert!(matches!(PositionFile::open(&path), Err(PositionFileError::Damaged { .. })));
        }
    }
}
