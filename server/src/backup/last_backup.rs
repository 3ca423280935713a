//! The time of the last complete backup of the cluster, for the metrics.
//!
//! The contacted node sends the time to all live nodes. Each keeps it in a file of its data
//! directory, as decimal microseconds since the Unix epoch. A node that misses or loses it reports
//! an older backup, or none.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};

use super::manifest::{PartError, failed};

const FILE: &str = "last-backup";

/// When the last complete backup was taken.
pub(super) struct LastBackup {
    path: PathBuf,
    /// Zero if there was none.
    taken_us: AtomicI64,
}

impl LastBackup {
    pub(super) fn load(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let stored = fs::read_to_string(&path).ok().and_then(|text| text.trim().parse().ok());
        Self { path, taken_us: AtomicI64::new(stored.unwrap_or(0)) }
    }

    pub(super) fn taken_us(&self) -> Option<i64> {
        Some(self.taken_us.load(Ordering::Relaxed)).filter(|taken_us| *taken_us > 0)
    }

    /// Records a backup, unless a later one is known. Blocks on the disk.
    pub(super) fn record(&self, taken_us: i64) -> Result<(), PartError> {
        let newest = self.taken_us.fetch_max(taken_us, Ordering::Relaxed).max(taken_us);
        fs::write(&self.path, format!("{newest}\n")).map_err(failed("write", &self.path))
    }
}
