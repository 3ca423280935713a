//! Identifies the output that a position file belongs to.
//!
//! Two outputs that share a position would each get only a part of the changes. The cluster and the
//! table need no record here, because the cluster seals them into the position.

use std::fmt;
use std::path::{self, Path, PathBuf};

use serde::{Deserialize, Serialize};

/// Where lines go, and in which format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Destination {
    pub(super) target: Target,
    pub(super) debezium: bool,
    pub(super) keyed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Target {
    /// Standard output, with the file that it is redirected to.
    Stdout(Option<String>),
    File(String),
    /// The digest of a command, whose text may have a password.
    Command(String),
}

impl Target {
    pub(super) fn stdout(position_file: &Path) -> Self {
        let file = Some(Path::new("/dev/stdout")).filter(|it| it.is_file());
        Self::Stdout(file.map(|file| name_of(file, position_file)))
    }

    pub(super) fn file(path: &Path, position_file: &Path) -> Self {
        Self::File(name_of(path, position_file))
    }

    pub(super) fn command(text: &str) -> Self {
        Self::Command(blake3::hash(text.as_bytes()).to_hex()[..8].to_owned())
    }
}

impl Destination {
    pub(super) fn is_stdout(&self) -> bool {
        matches!(self.target, Target::Stdout(_))
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.target {
            Target::Stdout(None) => f.write_str("standard output"),
            Target::Stdout(Some(file)) => write!(f, "standard output into {file}"),
            Target::File(file) => write!(f, "--output {file}"),
            Target::Command(digest) => write!(f, "--exec (the command with the digest {digest})"),
        }?;
        let flags = [(self.debezium, " --debezium"), (self.keyed, " --keyed")];
        flags.iter().filter(|(is_set, _)| *is_set).try_for_each(|(_, flag)| f.write_str(flag))
    }
}

/// Returns the absolute name of a file that need not exist, without symbolic links.
pub(super) fn resolve(path: &Path) -> PathBuf {
    let path = path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let in_directory = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    path.canonicalize().ok().or_else(in_directory).unwrap_or(path)
}

/// Names a file relative to the position file's directory, so that both can move together.
fn name_of(path: &Path, position_file: &Path) -> String {
    let (path, position_file) = (resolve(path), resolve(position_file));
    let relative = position_file.parent().and_then(|home| path.strip_prefix(home).ok());
    relative.unwrap_or(&path).display().to_string()
}
