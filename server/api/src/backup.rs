//! `/api/backup` and the routes below it.
//!
//! Nodes also exchange [`Copied`], [`ExportedPart`], [`StoredPart`] and [`NodeName`] as postcard,
//! and manifests store the last. These four cannot gain, lose or reorder fields.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The target directory of a backup, and the nodes to include.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupRequest {
    /// The directory, which each node creates on its own machine.
    pub folder: String,
    /// Whether only this node's store is copied.
    #[serde(default)]
    pub this_node: bool,
    /// Whether to proceed without members that are down.
    #[serde(default)]
    pub accept_missing: bool,
    /// Whether to reuse finished parts in the directory. Never the default, because an old backup
    /// would be mistaken for a new one.
    #[serde(default)]
    pub resume: bool,
}

/// A finished backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakenBackup {
    /// The part of each node.
    pub parts: Vec<Copied>,
    /// The reasons why a logged batch or a transaction may be restored only in part.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// A command's report that it could not take a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFailure {
    /// Its message.
    pub error: String,
}

/// Describes the finished copy of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copied {
    /// The node's internode address.
    pub node: String,
    /// The part's directory on the node's machine.
    pub folder: String,
    /// The total size of the part's files.
    pub bytes: u64,
    /// The node's metadata epoch before the copy was made.
    pub epoch: u64,
    /// The time of the copy, in microseconds since the Unix epoch.
    pub taken_us: i64,
}

/// A request of `starling backup` about the files of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FilesRequest {
    /// The directory. The default is a new temporary backup for an export, and each node's data
    /// directory for a list.
    pub folder: Option<String>,
    /// Whether only this node is asked.
    #[serde(default)]
    pub this_node: bool,
    /// Whether to proceed without members that are down, or whose part is missing.
    #[serde(default)]
    pub accept_missing: bool,
}

/// A backup whose files can be read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Export {
    /// The id of the export.
    pub export: Uuid,
    /// The part of each node.
    pub parts: Vec<ExportedPart>,
    /// The reasons why a logged batch or a transaction may be restored only in part.
    pub warnings: Vec<String>,
    /// The name of the cluster.
    #[serde(default)]
    pub cluster: String,
    /// The id of the cluster.
    #[serde(default)]
    pub cluster_id: Uuid,
}

/// One node's part in an export.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportedPart {
    /// The node.
    pub node: NodeName,
    /// All members of the cluster at the time of the backup.
    pub members: Vec<NodeName>,
    /// The time of the copy, in microseconds since the Unix epoch.
    pub taken_us: i64,
    /// The name of the part's directory.
    pub name: String,
    /// The path within the part and the size of each file.
    pub files: Vec<(String, u64)>,
}

/// Identifies a node in a backup.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeName {
    /// Its host id.
    pub host: String,
    /// Its internode address.
    pub address: String,
}

/// The parts that were listed or deleted.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FoundParts {
    /// The parts.
    pub parts: Vec<FoundPart>,
    /// The address and the error of each node that could not be asked or has failed.
    pub failures: Vec<String>,
}

/// A part, and the node that has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundPart {
    /// The node's internode address.
    pub node: String,
    /// The part.
    #[serde(flatten)]
    pub part: StoredPart,
}

/// A part on a node's disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredPart {
    /// The directory of the backup that it belongs to.
    pub backup: String,
    /// The host id of the node that wrote it.
    pub host: String,
    /// The total size of its files. The store may share them.
    pub bytes: u64,
    /// The time of the copy in microseconds since the Unix epoch, or `None` if the part is
    /// unfinished or its manifest is unreadable.
    pub taken_us: Option<i64>,
    /// The inode and the change time of its directory. They are equal for nodes that see the same
    /// directory, and differ for a copy.
    pub directory_id: String,
}
