//! Lets a store open on a full disk, so that the node can serve reads and free space.
//!
//! An ordinary start flushes the WAL, preallocates the next one, and stores a few records. On a full
//! disk it omits the first two steps, and the records may use the space below the floor.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::RocksOptions;
use super::open::ReplayMode;
use super::room::free_bytes;
use crate::store::directory::START_BYTES;
use crate::store::engine::{Batch, EngineError, Family};

/// The size of the store's own records that one run may write below the floor.
const RECORD_BYTES_MAX: usize = 256 << 10;

/// The part of [`RECORD_BYTES_MAX`] that is used.
#[derive(Debug, Default)]
pub(super) struct StartRecords(AtomicUsize);

impl StartRecords {
    /// Whether a batch may be written below the floor. If so, it is counted.
    pub(super) fn admit(&self, batch: &Batch) -> bool {
        let add =
            |used: usize| Some(used + batch.bytes()).filter(|total| *total <= RECORD_BYTES_MAX);
        batch.removed().next().is_none()
            && batch.iter().all(|(family, ..)| matches!(family, Family::Local | Family::Register))
            && self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok()
    }
}

/// Chooses the strict replay for which the disk has space.
pub(super) fn replay_mode(path: &Path, options: &RocksOptions) -> Result<ReplayMode, EngineError> {
    let failed = |error| EngineError::io(&error, "prepare the write-ahead log");
    let (logs, log_bytes) = open_logs(path).map_err(failed)?;
    let spare_bytes = free_bytes(path)?.saturating_sub(log_bytes + START_BYTES);
    if spare_bytes > options.floor_bytes.saturating_add(options.memtable_bytes as u64) {
        return Ok(ReplayMode::Strict);
    }
    let keeps_log = spare_bytes == 0;
    if keeps_log {
        // A killed process may have left unsynced records. They become visible, and RocksDB never
        // syncs these files again.
        logs.iter().try_for_each(File::sync_data).map_err(failed)?;
    }
    Ok(ReplayMode::LowSpace { keeps_log })
}

/// Returns the WAL files and their total size.
fn open_logs(path: &Path) -> io::Result<(Vec<File>, u64)> {
    let mut logs = Vec::new();
    let mut bytes = 0;
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            bytes += path.metadata()?.len();
            logs.push(File::open(path)?);
        }
    }
    Ok((logs, bytes))
}
