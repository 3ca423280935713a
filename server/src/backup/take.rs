//! Takes a backup: each node copies its store into a directory on its own machine.
//!
//! Invariant: a part is complete or absent, because it gets its final name only when all of it is
//! durable. Existing files are never modified, except that a resumed backup replaces the node's own
//! unfinished part. The operator names a new directory, and nodes on one machine share it.

use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use ring::HostId;
use schema::{Member, Snapshot};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use uuid::Uuid;

use super::manifest::{
    Manifest, ManifestHeader, NodeName, PartError, ROWS, failed, is_part_of, places,
};
use crate::clock::{Clock, Random};
use crate::cluster::Cluster;
use crate::peer::{Body, Class, PeerAnswer, PeerRequest, Pool, Target};
use crate::register::MetadataCache;
use crate::replica::Replica;
use crate::store::engine::EngineError;

/// The timeout for the copies of all nodes. Creating the hard links takes seconds.
const TAKE_MAX: Duration = Duration::from_mins(2);

/// The maximum length of a backup path.
const PATH_BYTES_MAX: usize = 4096;

/// The dependencies of [`Backups`].
pub struct BackupParts {
    /// Membership and liveness.
    pub cluster: Arc<Cluster>,
    /// Fetches newer metadata.
    pub metadata_cache: Arc<MetadataCache>,
    /// Connections to the other nodes.
    pub pool: Arc<Pool>,
    /// The local replica.
    pub replica: Arc<Replica>,
    /// Used for deadlines and the time of a copy.
    pub clock: Arc<dyn Clock>,
    /// Generates backup ids.
    pub random: Random,
    /// The minimum time for which tombstones are kept.
    pub gc_age: Duration,
}

/// Takes backups.
pub struct Backups {
    parts: BackupParts,
    /// Held while this node's copy is made.
    copying: Arc<Mutex<()>>,
}

/// The target directory of a backup, and the nodes to include.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupRequest {
    folder: String,
    /// Whether only this node's store is copied.
    #[serde(default)]
    this_node: bool,
    /// Whether to proceed without members that are down.
    #[serde(default)]
    accept_missing: bool,
    /// Whether to reuse finished parts in the directory. Never the default, because an old backup
    /// would be mistaken for a new one.
    #[serde(default)]
    resume: bool,
}

/// The request that each node receives.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyOrder {
    folder: String,
    backup: u128,
    members: Vec<NodeName>,
    resume: bool,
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
    epoch: u64,
    /// The time of the copy, in microseconds since the Unix epoch.
    taken_us: i64,
}

/// Why a backup failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The path is relative, is the root, contains `..` or is too long.
    #[error("{folder} is not a plain absolute path: name a new folder on the disk of each node")]
    NotAbsolute {
        /// The requested path.
        folder: String,
    },
    /// The path exists and is not a directory of backup parts.
    #[error("{} already exists: name a new folder", path.display())]
    Exists {
        /// The existing path.
        path: PathBuf,
    },
    /// The directory already has a finished or unfinished part from this node.
    #[error(
        "{} already exists: name a new folder, or use --resume to finish that backup",
        path.display()
    )]
    Begun {
        /// The part.
        path: PathBuf,
    },
    /// The node is fenced: it may hold rows that were deleted, and lack others.
    #[error("the node is recovering rows from the other replicas: wait until it is ready")]
    Recovering,
    /// Another backup is in progress.
    #[error("another backup is in progress")]
    Busy,
    /// This node has not joined a cluster yet.
    #[error("the node has not joined a cluster yet")]
    NoCluster,
    /// The store could not be copied.
    #[error("{0}")]
    Store(#[from] EngineError),
    /// The part could not be read or written.
    #[error(transparent)]
    Part(#[from] PartError),
    /// The node is shutting down.
    #[error("the node is shutting down")]
    Stopping,
    /// Some nodes are down.
    #[error(
        "{} down: start them, or use --accept-missing to back up without the writes that no \
         other node has",
        nodes.join(", ")
    )]
    Down {
        /// Their internode addresses.
        nodes: Vec<String>,
    },
    /// Some nodes failed to make their copy.
    #[error(
        "the backup is incomplete, because some nodes made no copy: {}. Fix the cause, and run \
         it again with --resume",
        nodes.join("; ")
    )]
    Failed {
        /// The address and the error of each such node.
        nodes: Vec<String>,
    },
    /// Ring partitions moved during the backup, so rows may be missing from all copies.
    #[error("partitions moved between nodes during the backup: take another backup")]
    Moved,
    /// The copies are so far apart that rows deleted and purged between them would reappear.
    #[error("the copies were made more than half of gc.age apart: take another backup")]
    Apart,
}

impl Backups {
    /// Creates the backup service.
    pub fn new(parts: BackupParts) -> Self {
        Self { parts, copying: Arc::default() }
    }

    /// Has all members, or only this node, copy their stores into a directory on their own
    /// machines.
    ///
    /// # Errors
    /// [`BackupError`]. Some nodes may have made their copies anyway, but the backup is incomplete.
    pub async fn take(&self, request: BackupRequest) -> Result<Vec<Copied>, BackupError> {
        let BackupRequest { folder, this_node, accept_missing, resume } = request;
        checked(&folder)?;
        let snapshot = self.parts.cluster.snapshot_with_liveness(self.parts.clock.as_ref()).await;
        let snapshot = snapshot.ok_or(BackupError::NoCluster)?;
        let (alive, me) = (self.parts.cluster.alive(), self.parts.cluster.me());
        let members = snapshot.value.members.iter();
        let (asked, down): (Vec<_>, Vec<_>) = members
            .filter(|member| !this_node || member.host == me)
            .partition(|member| member.host == me || alive.contains(&member.host));
        if !down.is_empty() && !accept_missing {
            let nodes = down.iter().map(|member| member.internode.to_string()).collect();
            return Err(BackupError::Down { nodes });
        }
        let members = snapshot.value.members.iter().map(name_of).collect();
        let order = CopyOrder { folder, backup: self.parts.random.next_u128(), members, resume };
        tracing::info!(folder = order.folder, nodes = asked.len(), "taking a backup");
        let copies = join_all(asked.iter().map(|member| self.copy_at(member, &snapshot, &order)));
        let (mut copied, mut nodes) = (Vec::new(), Vec::new());
        for (member, copy) in asked.iter().zip(copies.await) {
            match copy {
                Ok(copy) => copied.push(copy),
                Err(why) => nodes.push(format!("{}: {why}", member.internode)),
            }
        }
        if !nodes.is_empty() {
            return Err(BackupError::Failed { nodes });
        }
        let times = copied.iter().map(|copy| copy.taken_us);
        let apart_us = times.clone().max().unwrap_or(0).abs_diff(times.min().unwrap_or(0));
        if Duration::from_micros(apart_us) > self.parts.gc_age / 2 {
            return Err(BackupError::Apart);
        }
        let oldest = copied.iter().map(|copy| copy.epoch).min().unwrap_or(0);
        let now = self.parts.cluster.snapshot().ok_or(BackupError::NoCluster)?;
        if now.value.has_moved_since(oldest) { Err(BackupError::Moved) } else { Ok(copied) }
    }

    /// Has a member copy its store, this node or another one.
    async fn copy_at(
        &self,
        member: &Member,
        snapshot: &Snapshot,
        order: &CopyOrder,
    ) -> Result<Copied, String> {
        if member.host == self.parts.cluster.me() {
            return self.copy(order.clone()).await.map_err(|error| error.to_string());
        }
        let deadline = self.parts.clock.now() + TAKE_MAX;
        let body = postcard::to_stdvec(order).expect("encoding to memory cannot fail");
        let target = Target { address: member.internode, host: Some(member.host) };
        let (epoch, body) = (snapshot.epoch(), Body::from_iter([Bytes::from(body)]));
        let request = PeerRequest::Copy;
        let call = self.parts.pool.call(target, Class::Control, epoch, request, body, deadline);
        let reply = call.await.map_err(|error| error.to_string())?;
        // The member may have newer metadata that shows that ring partitions have moved.
        self.parts.metadata_cache.catch_up(member.internode, reply.epoch, deadline).await;
        match reply.answer {
            PeerAnswer::Copied => postcard::from_bytes(&reply.body)
                .unwrap_or_else(|_| Err("it sent an unexpected response".to_owned())),
            PeerAnswer::Refused(refusal) => Err(refusal.to_string()),
            _ => Err("it sent an unexpected response".to_owned()),
        }
    }

    /// Executes another node's copy request and returns the body for [`PeerAnswer::Copied`].
    /// Returns `None` if the request cannot be decoded.
    pub async fn copy_for(&self, order: &[u8]) -> Option<Bytes> {
        let order = postcard::from_bytes(order).ok()?;
        let copied = self.copy(order).await.map_err(|error| error.to_string());
        Some(postcard::to_stdvec(&copied).expect("encoding to memory cannot fail").into())
    }

    /// Copies this node's store.
    async fn copy(&self, order: CopyOrder) -> Result<Copied, BackupError> {
        // The copy runs to completion and holds the lock even if this future is dropped.
        let turn = Arc::clone(&self.copying).try_lock_owned().map_err(|_| BackupError::Busy)?;
        let BackupParts { cluster, replica, clock, gc_age, .. } = &self.parts;
        if replica.is_fenced() {
            return Err(BackupError::Recovering);
        }
        let snapshot = cluster.snapshot().ok_or(BackupError::NoCluster)?;
        let me = cluster.me();
        let copying = CopyJob {
            node: snapshot.member(me).map(name_of).ok_or(BackupError::NoCluster)?,
            taken_us: clock.wall_us(),
            epoch: snapshot.epoch(),
            gc_age_us: i64::try_from(gc_age.as_micros()).unwrap_or(i64::MAX),
            cluster: Arc::clone(cluster),
            replica: Arc::clone(replica),
            order,
        };
        let copied = tokio::task::spawn_blocking(move || {
            let copied = copying.run();
            drop(turn);
            copied
        });
        let copied = copied.await.map_err(|_| BackupError::Stopping)?;
        match &copied {
            Ok(Copied { folder, bytes, .. }) => tracing::info!(folder, bytes, "copied the store"),
            // Logged at info level, because the requester receives the error and handles it.
            Err(error) => tracing::info!(%error, "could not copy the store for a backup"),
        }
        copied
    }
}

/// A copy in progress.
struct CopyJob {
    node: NodeName,
    taken_us: i64,
    epoch: u64,
    gc_age_us: i64,
    cluster: Arc<Cluster>,
    replica: Arc<Replica>,
    order: CopyOrder,
}

impl CopyJob {
    fn run(self) -> Result<Copied, BackupError> {
        let folder = checked(&self.order.folder)?;
        let is_new = make_folder(&folder, &self.order.members)?;
        let [part, partial] = places(&folder, &self.node.host);
        let (node, shown) = (self.node.address.clone(), part.display().to_string());
        if self.order.resume && part.exists() {
            let (kept, _) = Manifest::read(&part)?;
            // The node may have crashed between renaming the part and syncing the directory.
            sync_folder(&folder)?;
            let (bytes, epoch, taken_us) = (kept.bytes(), kept.epoch, kept.taken_us);
            return Ok(Copied { node, folder: shown, bytes, epoch, taken_us });
        }
        let made = self.make(&part, &partial);
        if made.is_err() && is_new {
            // This fails, as intended, if another node has put its part there.
            let _ = fs::remove_dir(&folder);
        }
        Ok(Copied { node, folder: shown, bytes: made?, epoch: self.epoch, taken_us: self.taken_us })
    }

    fn make(&self, part: &Path, partial: &Path) -> Result<u64, BackupError> {
        if self.order.resume && partial.exists() {
            fs::remove_dir_all(partial).map_err(failed("remove", partial))?;
        }
        if let Some(begun) = [part, partial].into_iter().find(|path| path.exists()) {
            return Err(BackupError::Begun { path: begun.to_owned() });
        }
        make_new(partial)?;
        let filled = self.fill(partial).and_then(|bytes| {
            fs::rename(partial, part).map_err(failed("rename", partial))?;
            Ok(bytes)
        });
        if filled.is_err() {
            // Safe to remove: this call created it.
            let _ = fs::remove_dir_all(partial);
        }
        let bytes = filled?;
        sync_folder(part.parent().unwrap_or(part))?;
        Ok(bytes)
    }

    fn fill(&self, partial: &Path) -> Result<u64, BackupError> {
        self.replica.engine().copy_to(&partial.join(ROWS))?;
        // Read after the copy, so that it shows the move of any rows that cleanup had dropped by
        // then.
        let snapshot = self.cluster.snapshot().ok_or(BackupError::NoCluster)?;
        let heading = ManifestHeader {
            backup: Uuid::from_u128(self.order.backup),
            node: self.node.clone(),
            members: self.order.members.clone(),
            taken_us: self.taken_us,
            epoch: self.epoch,
            gc_age_us: self.gc_age_us,
        };
        Ok(Manifest::write(partial, heading, &snapshot.value)?)
    }
}

fn sync_folder(folder: &Path) -> Result<(), PartError> {
    File::open(folder).and_then(|it| it.sync_all()).map_err(failed("sync", folder))
}

fn name_of(member: &Member) -> NodeName {
    let HostId(host) = member.host;
    NodeName { host: host.to_string(), address: member.internode.to_string() }
}

/// Validates that `folder` is a plain absolute path, which means the same on every node.
fn checked(folder: &str) -> Result<PathBuf, BackupError> {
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
