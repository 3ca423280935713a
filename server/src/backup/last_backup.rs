//! The time of the last complete backup of the cluster, and of the first attempt after it.
//!
//! The contacted node sends the time of a complete backup to all live nodes, but only it knows of
//! an attempt. Each time is in a file of the data directory, as decimal microseconds since the Unix
//! epoch. A node that misses or loses it reports an older backup, or none.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use super::manifest::{PartError, failed};
use super::take::Backups;
use crate::cluster::EventKind;

/// The two times.
pub(super) struct LastBackup {
    taken: StoredTime,
    attempted: StoredTime,
}

struct StoredTime {
    path: PathBuf,
    /// Zero if there is none.
    time_us: AtomicI64,
}

impl Backups {
    /// The age of the last complete backup of all members, if this node knows of one.
    pub fn last_age(&self) -> Option<Duration> {
        self.last.taken.age(self.parts.peers.clock.wall_us())
    }

    /// The age of the first attempt through this node that no complete backup has followed.
    pub fn attempt_age(&self) -> Option<Duration> {
        self.last.attempted.age(self.parts.peers.clock.wall_us())
    }

    /// Records that a backup of the cluster has started or failed, with the text for the event.
    pub async fn record_attempt(&self, description: String) {
        self.note_event(description);
        let (last, now_us) = (Arc::clone(&self.last), self.parts.peers.clock.wall_us());
        if self.attempt_age().is_none() {
            let stored = tokio::task::spawn_blocking(move || last.attempted.store(now_us));
            if let Ok(Err(error)) = stored.await {
                tracing::info!(%error, "could not record the attempt of a backup");
            }
        }
    }

    pub(super) fn note_event(&self, description: String) {
        let (peers, event) = (&self.parts.peers, ("cluster".to_owned(), description));
        peers.cluster.note_event(peers.clock.wall_us(), EventKind::Backup, event, None);
    }
}

impl LastBackup {
    pub(super) fn load(data_dir: &Path) -> Self {
        let [taken, attempted] = ["last-backup", "backup-attempt"].map(|name| {
            let path = data_dir.join(name);
            let stored = fs::read_to_string(&path).ok().and_then(|text| text.trim().parse().ok());
            StoredTime { path, time_us: AtomicI64::new(stored.unwrap_or(0)) }
        });
        Self { taken, attempted }
    }

    /// Records a complete backup, unless it or a later one is known. Blocks on the disk.
    pub(super) fn record(&self, taken_us: i64) -> Result<(), PartError> {
        if self.taken.time_us.fetch_max(taken_us, Ordering::Relaxed) >= taken_us {
            return Ok(());
        }
        self.attempted.store(0).and(self.taken.write())
    }
}

impl StoredTime {
    fn age(&self, now_us: i64) -> Option<Duration> {
        let time_us = Some(self.time_us.load(Ordering::Relaxed)).filter(|it| *it > 0)?;
        Some(Duration::from_micros(now_us.saturating_sub(time_us).try_into().unwrap_or(0)))
    }

    fn store(&self, time_us: i64) -> Result<(), PartError> {
        self.time_us.store(time_us, Ordering::Relaxed);
        self.write()
    }

    fn write(&self) -> Result<(), PartError> {
        let text = format!("{}\n", self.time_us.load(Ordering::Relaxed));
        fs::write(&self.path, text).map_err(failed("write", &self.path))
    }
}
