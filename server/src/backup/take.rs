//! Taking a backup: each node copies its own store, into a folder of its own machine.
//!
//! Law: a part is there whole or not at all, for it gets its name when all of it is on disk; nothing that
//! was there before is touched, but for a node's own unfinished part where a backup is resumed. Whoever asks names
//! a new folder, and nodes that share a machine share it.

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

use super::manifest::{Heading, Manifest, NodeName, PartError, ROWS, failed, is_part_of, places};
use crate::clock::{Clock, Random};
use crate::cluster::Cluster;
use crate::peer::{Body, Class, PeerAnswer, PeerRequest, Pool, Target};
use crate::register::MetadataCache;
use crate::replica::Replica;
use crate::store::engine::EngineError;

/// How long the copies of all nodes may take: links are made in seconds.
const TAKE_MAX: Duration = Duration::from_mins(2);

/// No path is longer.
const PATH_BYTES_MAX: usize = 4096;

/// The parts of a node that backups need.
pub struct BackupParts {
    /// Who is a member, and who is alive.
    pub cluster: Arc<Cluster>,
    /// Newer metadata.
    pub metadata_cache: Arc<MetadataCache>,
    /// The other nodes.
    pub pool: Arc<Pool>,
    /// This node's copies.
    pub replica: Arc<Replica>,
    /// When a copy was made.
    pub clock: Arc<dyn Clock>,
    /// The names of backups.
    pub random: Random,
    /// How long tombstones are kept at least.
    pub gc_age: Duration,
}

/// Takes backups.
pub struct Backups {
    parts: BackupParts,
    /// Held while this node's copy is made.
    copying: Arc<Mutex<()>>,
}

/// Where a backup goes, and of whom it is.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupRequest {
    folder: String,
    /// Whether only this node's store is copied.
    #[serde(default)]
    this_node: bool,
    /// Whether members may lack.
    #[serde(default)]
    accept_missing: bool,
    /// Whether finished parts in the folder count. Never unasked: an old backup would pass for a new one.
    #[serde(default)]
    resume: bool,
}

/// What each node is asked for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyOrder {
    folder: String,
    backup: u128,
    members: Vec<NodeName>,
    resume: bool,
}

/// The copy of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copied {
    /// Where other nodes reach it.
    pub node: String,
    /// Its folder, on its own machine.
    pub folder: String,
    /// How many bytes its files have.
    pub bytes: u64,
    /// The epoch of its metadata before the copy was made.
    epoch: u64,
    /// When that was, in microseconds since the Unix epoch.
    taken_us: i64,
}

/// Why there is no backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The path leads to different places on different machines, or up.
    #[error("{folder} is no absolute path: name a new folder on the disk of each node")]
    NotAbsolute {
        /// What was named.
        folder: String,
    },
    /// There is something already.
    #[error("{} is there already: name a new folder", path.display())]
    Exists {
        /// What is there.
        path: PathBuf,
    },
    /// This node has begun or finished a part there.
    #[error("{} is there already: name a new folder, or --resume finishes that backup", path.display())]
    Begun {
        /// The part.
        path: PathBuf,
    },
    /// Rows of this node may be older than their removal, and others be missing.
    #[error("the node is recovering rows from the other replicas: wait until it is ready")]
    Recovering,
    /// Another backup is being made.
    #[error("another backup is being made")]
    Busy,
    /// This node is in no cluster yet.
    #[error("the node is in no cluster yet")]
    NoCluster,
    /// The store refuses.
    #[error("{0}")]
    Store(#[from] EngineError),
    /// The disk refuses.
    #[error(transparent)]
    Part(#[from] PartError),
    /// The node is about to end.
    #[error("the node stops")]
    Stopping,
    /// Some nodes are down.
    #[error(
        "{} down: start them, or --accept-missing goes on without the writes that nobody else has",
        nodes.join(", ")
    )]
    Down {
        /// Where they were reached.
        nodes: Vec<String>,
    },
    /// Some nodes have made no copy.
    #[error("no backup yet, for nodes have made no copy: {}. Mend that, and run it again with --resume", nodes.join("; "))]
    Failed {
        /// Where each is reached, and why it has none.
        nodes: Vec<String>,
    },
    /// Rows may have been on their way past all copies.
    #[error("partitions moved from node to node meanwhile: take another backup")]
    Moved,
    /// What was deleted and purged between two copies would come back.
    #[error("the copies were made more than half of gc.age apart: take another backup")]
    Apart,
}

impl Backups {
    /// Takes none yet.
    pub fn new(parts: BackupParts) -> Self {
        Self { parts, copying: Arc::default() }
    }

    /// Has all members copy their stores into a folder, each on its own machine, or this node alone.
    ///
    /// # Errors
    /// [`BackupError`]: some nodes may have made their copies all the same, which are no whole backup.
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
        let body = postcard::to_stdvec(order).expect("an order in memory can be written");
        let target = Target { address: member.internode, host: Some(member.host) };
        let (epoch, body) = (snapshot.epoch(), Body::from_iter([Bytes::from(body)]));
        let request = PeerRequest::Copy;
        let call = self.parts.pool.call(target, Class::Control, epoch, request, body, deadline);
        let reply = call.await.map_err(|error| error.to_string())?;
        // What it has learnt meanwhile may be that rows have moved.
        self.parts.metadata_cache.catch_up(member.internode, reply.epoch, deadline).await;
        match reply.answer {
            PeerAnswer::Copied => postcard::from_bytes(&reply.body)
                .unwrap_or_else(|_| Err("it sent an unexpected answer".to_owned())),
            PeerAnswer::Refused(refusal) => Err(refusal.to_string()),
            _ => Err("it sent an unexpected answer".to_owned()),
        }
    }

    /// Carries out what another node has asked for; the answer is for [`PeerAnswer::Copied`]. None where the
    /// order cannot be read.
    pub async fn copy_for(&self, order: &[u8]) -> Option<Bytes> {
        let order = postcard::from_bytes(order).ok()?;
        let copied = self.copy(order).await.map_err(|error| error.to_string());
        Some(postcard::to_stdvec(&copied).expect("an answer in memory can be written").into())
    }

    /// Copies this node's store.
    async fn copy(&self, order: CopyOrder) -> Result<Copied, BackupError> {
        // It goes on to its end, and holds others off, also where nobody waits for it any more.
        let turn = Arc::clone(&self.copying).try_lock_owned().map_err(|_| BackupError::Busy)?;
        let BackupParts { cluster, replica, clock, gc_age, .. } = &self.parts;
        if replica.is_fenced() {
            return Err(BackupError::Recovering);
        }
        let snapshot = cluster.snapshot().ok_or(BackupError::NoCluster)?;
        let me = cluster.me();
        let copying = Copying {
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
            // Who has asked for it is told, and sees to it.
            Err(error) => tracing::info!(%error, "could not copy the store for a backup"),
        }
        copied
    }
}

/// A copy that is being made.
struct Copying {
    node: NodeName,
    taken_us: i64,
    epoch: u64,
    gc_age_us: i64,
    cluster: Arc<Cluster>,
    replica: Arc<Replica>,
    order: CopyOrder,
}

impl Copying {
    fn run(self) -> Result<Copied, BackupError> {
        let folder = checked(&self.order.folder)?;
        let is_new = make_folder(&folder, &self.order.members)?;
        let [part, partial] = places(&folder, &self.node.host);
        let (node, shown) = (self.node.address.clone(), part.display().to_string());
        if self.order.resume && part.exists() {
            let (kept, _) = Manifest::read(&part)?;
            // The node may have ended between the part's getting its name and the sync of that.
            sync_folder(&folder)?;
            let (bytes, epoch, taken_us) = (kept.bytes(), kept.epoch, kept.taken_us);
            return Ok(Copied { node, folder: shown, bytes, epoch, taken_us });
        }
        let made = self.make(&part, &partial);
        if made.is_err() && is_new {
            // Another node may have put its own part there: then it stays.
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
            // It was made here a moment ago.
            let _ = fs::remove_dir_all(partial);
        }
        let bytes = filled?;
        sync_folder(part.parent().unwrap_or(part))?;
        Ok(bytes)
    }

    fn fill(&self, partial: &Path) -> Result<u64, BackupError> {
        self.replica.engine().copy_to(&partial.join(ROWS))?;
        // As it is after the copy: what this node has dropped by then had moved before.
        let snapshot = self.cluster.snapshot().ok_or(BackupError::NoCluster)?;
        let heading = Heading {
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

/// The folder that is named, if the same is meant by it everywhere.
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

/// Makes the folder of all parts, or finds it with parts of other nodes and nothing else; whether it was made.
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

/// Makes a folder that only this user may look into: what is in it was nobody else's either.
fn make_new(folder: &Path) -> Result<(), BackupError> {
    match DirBuilder::new().mode(0o700).create(folder) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            Err(BackupError::Exists { path: folder.to_owned() })
        }
        made => Ok(made.map_err(failed("make", folder))?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_path_that_means_the_same_everywhere_is_taken() {
        assert_eq!(checked("/var/lib/x").unwrap(), Path::new("/var/lib/x"));
        let long = format!("/{}", "x".repeat(PATH_BYTES_MAX));
        for refused in ["", "x", "./x", "/", "/x/../y", "~/x", &long] {
            assert!(checked(refused).is_err(), "{refused}");
        }
    }

    #[test]
    fn a_folder_is_new_or_has_parts_of_other_nodes_alone() {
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
