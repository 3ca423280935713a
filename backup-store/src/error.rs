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
    /// The store does not permit a request, for lack of a right or under a retention policy.
    #[error("cannot {doing} {object}: {why}")]
    Refused { doing: &'static str, object: String, why: String },
    #[error("{0} is missing")]
    Missing(String),
    /// An object does not have the expected length, hash or authentication tag.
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
    #[error("backup {0} is being restored, or its restore ended abruptly in the last five minutes")]
    BeingRestored(String),
    #[error(
        "the backup is incomplete: {object} is damaged, and {node} has not replaced it. Run the \
         command again"
    )]
    NotReplaced { object: String, node: String },
    /// An SSTable of the node has failed the check before its upload.
    #[error("{0}")]
    BadTable(String),
    #[error(
        "the key file {} must hold exactly 32 bytes: create one with `head -c 32 /dev/urandom`",
        .0.display()
    )]
    KeyFile(PathBuf),
    #[error("{0} is encrypted: pass its key with --key-file")]
    Encrypted(String),
    #[error("wrong key: the backups at {0} were encrypted with another key file")]
    WrongKey(String),
    #[error(
        "{0} is not encrypted, or has lost its object `key`: leave out --key-file, use a new URL \
         for encrypted backups, or put that object back"
    )]
    NoKeyObject(String),
    #[error("{0} is not encrypted, so anyone with access to the store may have written it")]
    Plain(String),
    #[error("{0} was created, replaced or deleted meanwhile: run the command again")]
    KeyChanged(String),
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

    /// Whether a request to the store has failed or was refused.
    pub fn is_failed_request(&self) -> bool {
        matches!(self, Self::Store { .. } | Self::Refused { .. })
    }
}

pub(crate) fn failed(doing: &'static str, path: &Path) -> impl Fn(io::Error) -> RepositoryError {
    move |source| RepositoryError::Io { doing, path: path.to_owned(), source }
}
