//! The errors of taking, exporting, listing and deleting backups.

use std::net::SocketAddr;
use std::path::PathBuf;

use backup_store::RepositoryError;

use super::decisions::DECISIONS_WAIT_MAX;
use super::exports::EXPORTS_MAX;
use super::manifest::PartError;
use super::steps::{PAUSE_MAX, RETAINED_BYTES_MAX};
use crate::store::engine::EngineError;

/// Why a backup failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum BackupError {
    /// The path is relative, is the root, contains `..` or is too long.
    #[error("{folder} is not a plain absolute path: name a new folder on the disk of each node")]
    NotAbsolute { folder: String },
    #[error("{} already exists: name a new folder", path.display())]
    Exists { path: PathBuf },
    /// The directory already has a finished or unfinished part from this node.
    #[error(
        "{} already exists: name a new folder, or use --resume to finish that backup",
        path.display()
    )]
    Begun { path: PathBuf },
    #[error(
        "{} is not on the same mount as the data directory, so it cannot hold hard links: name a \
         folder inside the data directory, or write a tar archive with `starling backup -`",
        path.display()
    )]
    OtherMount { path: PathBuf },
    /// The node is fenced: it may hold rows that were deleted, and lack others.
    #[error("the node is recovering rows from the other replicas: wait until it is ready")]
    Recovering,
    #[error("other backups are taking their snapshots: try again in four minutes")]
    Busy,
    /// The node has lost the state of this backup between two steps.
    #[error("the node restarted, timed out or resumed another backup in this folder meanwhile")]
    Interrupted,
    #[error("the node has not joined a cluster yet")]
    NoCluster,
    #[error("{0}")]
    Store(#[from] EngineError),
    #[error(transparent)]
    Part(#[from] PartError),
    #[error("the node is shutting down")]
    Stopping,
    #[error(
        "{} down: start them, or use --accept-missing to back up without the writes that no \
         other node has",
        nodes.join(", ")
    )]
    Down { nodes: Vec<String> },
    #[error(
        "the backup is incomplete, because some nodes made no copy: {}. Fix the cause, and run \
         it again{}",
        nodes.join("; "),
        if *can_resume { " with --resume" } else { "" }
    )]
    Failed { nodes: Vec<String>, can_resume: bool },
    /// Ring partitions moved during the backup, so rows may be missing from all copies.
    #[error("partitions moved between nodes during the backup: take another backup")]
    Moved,
    /// The copies are so far apart that rows deleted and purged between them would reappear.
    #[error(
        "the copies were made more than half of gc.age apart, or of a table's gc_grace_seconds: \
         take another backup"
    )]
    Apart,
    #[error(
        "a committed transaction has not written all its rows within {DECISIONS_WAIT_MAX:?}, so \
         the backup could hold a part of it: see system_views.cluster_locks, and start the nodes \
         that are down"
    )]
    OpenTransaction,
    #[error(
        "the node could not retain all conditional writes and logged batches (limit {} MiB), so \
         the backup could hold a part of a transaction: take it again under less load",
        RETAINED_BYTES_MAX >> 20
    )]
    Gap,
    #[error(
        "the nodes repeatedly took more than {PAUSE_MAX:?} to respond, so the backup could hold a \
         part of a transaction: take it again under less load"
    )]
    LateCut,
    #[error(
        "keyspace {keyspace} ran its first transaction during the backup, which could hold a part \
         of it: take the backup again"
    )]
    FirstTransaction { keyspace: String },
    #[error("no node has a backup in {folder}: see `starling backup --list`")]
    NoBackup { folder: String },
    #[error(
        "the backup lacks the part of {}: use --accept-missing to fetch the other parts",
        nodes.join(", ")
    )]
    MissingParts { nodes: Vec<String> },
    /// A directory that is named like a part has other content.
    #[error("{} is not a file of a backup, so nothing was deleted", path.display())]
    Foreign { path: PathBuf },
    #[error("the node has restarted or has given up this backup: run the command again")]
    NoExport,
    #[error(
        "{EXPORTS_MAX} backups are being uploaded or written as archives: wait until one has ended"
    )]
    TooManyExports,
    /// The object store cannot be used.
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    /// The upload of this node's part has failed.
    #[error("{0}")]
    Upload(String),
    /// A command has passed settings that would be used with the node's own credentials.
    #[error("the settings for the object store contain no key")]
    NoKey,
    #[error("the key would reach {node} without TLS: run `starling secure nodes` first")]
    KeyInPlainText { node: SocketAddr },
    /// A node did not respond to a request for its files.
    #[error("{node}: {why}")]
    Unreachable { node: SocketAddr, why: String },
    /// A node could not execute a request for its files.
    #[error("{node}: {why}")]
    AtNode { node: SocketAddr, why: String },
}
