//! The file that records that this node's cluster has other members.
//!
//! It is outside the rows, so that it outlasts damage to the metadata. It is empty, so that it has
//! no sector to lose. `membership/lost_metadata` keeps and checks it.

use std::path::{Path, PathBuf};

use super::directory::Directory;
use super::engine::EngineError;

pub(super) const NAME: &str = "has-peers";

/// The file `has-peers` of a data directory.
pub struct PeerMark {
    files: Box<dyn Directory + Sync>,
    path: PathBuf,
}

impl PeerMark {
    /// `home` is the path of `files`, for messages.
    pub(super) fn new(files: impl Directory + Sync, home: &Path) -> Self {
        Self { files: Box::new(files), path: home.join(NAME) }
    }

    /// The path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the file exists. One that cannot be read counts as existing.
    pub fn is_set(&self) -> bool {
        self.files.read(NAME) != Ok(None)
    }

    /// Durably creates or deletes the file.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn set(&self, has_peers: bool) -> Result<(), EngineError> {
        match (self.is_set(), has_peers) {
            (false, true) => self.files.replace(NAME, b""),
            (true, false) => self.files.remove(NAME),
            _ => Ok(()),
        }
    }
}
