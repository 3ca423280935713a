//! Writes one node's part of a backup into a directory on its own machine.
//!
//! Invariant: a part is complete or absent, because it gets its final name only when all of it is
//! durable. Existing files are never modified, except that a resumed backup replaces the node's own
//! unfinished part. The operator names a new directory, and nodes on one machine share it.

use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use api::{Copied, NodeName};
use ring::HostId;
use schema::Member;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::error::BackupError;
use super::manifest::{Manifest, ManifestHeader, PartError, ROWS, failed, is_part_of, places};
use crate::cluster::Cluster;
use crate::durations::signed_micros;
use crate::replica::Replica;
use crate::store::engine::EngineError;

/// The maximum length of a backup path.
const PATH_BYTES_MAX: usize = 4096;

/// Tells a node where to write its part.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CopyOrder {
    pub(super) folder: String,
    pub(super) backup: u128,
    pub(super) members: Vec<NodeName>,
    pub(super) resume: bool,
}

/// A part in progress. Call [`Self::checkpoint`], then [`Self::finish`]. Both block on the disk.
pub(super) struct PartWriter {
    header: ManifestHeader,
    resume: bool,
    pub(super) folder: PathBuf,
    /// The part's final directory.
    part: PathBuf,
    /// The part's directory until it is finished.
    partial: PathBuf,
    /// Whether this node created `folder`.
    is_folder_new: bool,
    /// The manifest of the part that an earlier attempt finished.
    earlier: Option<Manifest>,
}

impl PartWriter {
    /// Prepares a part in `folder`, which replaces the directory in the order.
    pub(super) fn new(
        order: CopyOrder,
        folder: PathBuf,
        cluster: &Cluster,
        taken_us: i64,
        gc_age: Duration,
    ) -> Result<Self, BackupError> {
        let CopyOrder { backup, members, resume, .. } = order;
        let snapshot = cluster.snapshot().ok_or(BackupError::NoCluster)?;
        let header = ManifestHeader {
            backup: Uuid::from_u128(backup),
            node: snapshot.member(cluster.me()).map(name_of).ok_or(BackupError::NoCluster)?,
            members,
            taken_us,
            epoch: snapshot.epoch(),
            gc_age_us: signed_micros(gc_age),
        };
        let [part, partial] = places(&folder, &header.node.host);
        Ok(Self { header, resume, folder, part, partial, is_folder_new: false, earlier: None })
    }

    /// Copies the store, unless the backup is resumed and this node has finished its part.
    pub(super) fn checkpoint(&mut self, replica: &Replica) -> Result<(), BackupError> {
        self.is_folder_new = make_folder(&self.folder, &self.header.members)?;
        if self.resume && self.part.exists() {
            self.earlier = Some(Manifest::read(&self.part)?.0);
            return Ok(());
        }
        if self.resume && self.partial.exists() {
            fs::remove_dir_all(&self.partial).map_err(failed("remove", &self.partial))?;
        }
        if let Some(begun) = [&self.part, &self.partial].into_iter().find(|path| path.exists()) {
            return Err(BackupError::Begun { path: begun.clone() });
        }
        make_new(&self.partial).inspect_err(|_| self.remove_new_folder())?;
        match replica
            .engine()
            .maintenance()
            .copy_to(&self.partial.join(ROWS))
            .inspect_err(|_| self.discard())
        {
            Err(EngineError::Io { kind: ErrorKind::CrossesDevices, .. }) => {
                Err(BackupError::OtherMount { path: self.folder.clone() })
            }
            copied => Ok(copied?),
        }
    }

    /// Whether [`Self::checkpoint`] found a finished part.
    pub(super) fn is_from_earlier_attempt(&self) -> bool {
        self.earlier.is_some()
    }

    /// Adds the encoded cut of the batch log and the manifest, and gives the part its final name.
    pub(super) fn finish(
        self,
        cluster: &Cluster,
        batches: Option<&[u8]>,
    ) -> Result<Copied, BackupError> {
        let (bytes, epoch, taken_us) = if let Some(earlier) = &self.earlier {
            (earlier.bytes(), earlier.epoch, earlier.taken_us)
        } else {
            let bytes = self.complete(cluster, batches).inspect_err(|_| self.discard())?;
            (bytes, self.header.epoch, self.header.taken_us)
        };
        // An earlier attempt may have crashed between renaming the part and this sync.
        sync_folder(&self.folder)?;
        let folder = self.part.display().to_string();
        tracing::info!(folder, bytes, "copied the store");
        Ok(Copied { node: self.header.node.address, folder, bytes, epoch, taken_us })
    }

    fn complete(&self, cluster: &Cluster, batches: Option<&[u8]>) -> Result<u64, BackupError> {
        // Read last, so that it has the tables of all batches, and shows the move of any rows that
        // cleanup had dropped before the checkpoint.
        let snapshot = cluster.snapshot().ok_or(BackupError::NoCluster)?;
        let bytes = Manifest::write(&self.partial, self.header.clone(), &snapshot.value, batches)?;
        fs::rename(&self.partial, &self.part).map_err(failed("rename", &self.partial))?;
        Ok(bytes)
    }

    /// Removes the unfinished part. A part that an earlier attempt has finished stays.
    pub(super) fn discard(&self) {
        let _ = fs::remove_dir_all(&self.partial);
        self.remove_new_folder();
    }

    fn remove_new_folder(&self) {
        if self.is_folder_new {
            // This fails, as intended, if another node has put its part there.
            let _ = fs::remove_dir(&self.folder);
        }
    }
}

fn sync_folder(folder: &Path) -> Result<(), PartError> {
    File::open(folder).and_then(|it| it.sync_all()).map_err(failed("sync", folder))
}

pub(super) fn name_of(member: &Member) -> NodeName {
    let HostId(host) = member.host;
    NodeName { host: host.to_string(), address: member.internode.to_string() }
}

/// Validates that `folder` is a plain absolute path, which means the same on every node.
pub(super) fn checked(folder: &str) -> Result<PathBuf, BackupError> {
    let path = Path::new(folder);
    let is_plain = |it: Component<'_>| matches!(it, Component::RootDir | Component::Normal(_));
    let is_fit = path.is_absolute()
        && path.parent().is_some()
        && path.components().all(is_plain)
        && folder.len() <= PATH_BYTES_MAX;
    if is_fit {
        return Ok(path.to_owned());
    }
    Err(BackupError::NotAbsolute { folder: folder.chars().take(PATH_BYTES_MAX).collect() })
}

/// Creates the backup directory, or accepts an existing one that holds only parts of these members.
/// Returns whether it was created.
fn make_folder(folder: &Path, members: &[NodeName]) -> Result<bool, BackupError> {
    match make_new(folder) {
        Err(BackupError::Exists { path }) => {
            let entries = fs::read_dir(folder);
            let Ok(entries) = entries else { return Err(BackupError::Exists { path }) };
            for entry in entries {
                let name = entry.map_err(failed("read", folder))?.file_name();
                if !name.to_str().is_some_and(|name| is_part_of(name, members)) {
                    return Err(BackupError::Exists { path });
                }
            }
            Ok(false)
        }
        made => made.map(|()| true),
    }
}

/// Creates a directory that only this user can access, because it will hold the node's data.
fn make_new(folder: &Path) -> Result<(), BackupError> {
    match DirBuilder::new().mode(0o700).create(folder) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            Err(BackupError::Exists { path: folder.to_owned() })
        }
        // The service and the image can write only to the mount of the data directory.
        Err(error) if error.kind() == ErrorKind::ReadOnlyFilesystem => {
            Err(BackupError::OtherMount { path: folder.to_owned() })
        }
        made => Ok(made.map_err(failed("create", folder))?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_absolute_paths_are_accepted() {
        assert_eq!(checked("/var/lib/x").unwrap(), Path::new("/var/lib/x"));
        let long = format!("/{}", "x".repeat(PATH_BYTES_MAX));
        for refused in ["", "x", "./x", "/", "/x/../y", "~/x", &long] {
            assert!(checked(refused).is_err(), "{refused}");
        }
    }

    #[test]
    fn the_directory_must_be_new_or_hold_only_parts() {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path().join("monday");
        let members = ["a", "b"].map(|host| NodeName { host: host.into(), address: host.into() });
        assert!(make_folder(&folder, &members).unwrap());
        fs::create_dir(folder.join("node-b.partial")).unwrap();
        assert!(!make_folder(&folder, &members).unwrap());
        fs::write(folder.join("notes"), "mine").unwrap();
        let refused = make_folder(&folder, &members).unwrap_err();
        assert!(matches!(refused, BackupError::Exists { .. }), "{refused}");
        assert_eq!(fs::read(folder.join("notes")).unwrap(), b"mine");
    }
}
