//! The errors of a repository.

use std::io;
use std::path::{Path, PathBuf};

/// Why an operation on a repository failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum RepositoryError {
    /// The URL is invalid. It is not shown, because it may contain a credential.
    #[error(
        "invalid URL: {0}. Expected s3://BUCKET/PATH, gs://BUCKET/PATH, az://CONTAINER/PATH or \
         file:///PATH"
    )]
    Url(&'static str),
    /// A request to the store failed, after any retries.
    #[error("cannot {doing} {object}: {why}")]
    Store { doing: &'static str, object: String, why: String },
    #[error("{0} is missing")]
    Missing(String),
    /// An object does not have the expected length or hash.
    #[error("{0} is damaged")]
    Damaged(String),
    #[error("{0} was written by a later release: use that release's command")]
    Newer(String),
    /// The repository has no backup of that name, or none at all.
    #[error("{url} has no {wanted}: see `starling backup --to {url} --list`")]
    NoBackup { url: String, wanted: String },
    /// The newest backup was requested, and the choice is not obvious.
    #[error("{url} has {why}: name a backup from `starling backup --to {url} --list`")]
    Ambiguous { url: String, why: &'static str },
    /// A node has uploaded its part, but the command does not find it.
    #[error(
        "the part of {node} did not arrive: {source}. The nodes and this command must use the same \
         store"
    )]
    NotShared { node: String, source: Box<Self> },
    /// It is unknown which objects a backup needs.
    #[error("no file was deleted, because backup {name} cannot be read: {source}. Delete it")]
    Unreadable { name: String, source: Box<Self> },
    /// The command was paused or cut off for so long that others may have ignored its lock.
    #[error("the lock {0} was not renewed in time: run the command again")]
    LockLost(String),
    #[error("the upload was cancelled")]
    Cancelled,
    /// An operation on a local file failed.
    #[error("cannot {doing} {}: {source}", path.display())]
    Io { doing: &'static str, path: PathBuf, source: io::Error },
}

impl RepositoryError {
    /// Whether the store has responded, and the fault is in what it holds.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Damaged(_))
    }
}

pub(crate) fn failed(doing: &'static str, path: &Path) -> impl Fn(io::Error) -> RepositoryError {
    move |source| RepositoryError::Io { doing, path: path.to_owned(), source }
}
