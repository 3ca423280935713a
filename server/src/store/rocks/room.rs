//! Checks that the disk has space for a write, without a system call for every write.
//!
//! Far from the limit, one check covers a few megabytes or a few dozen commits. Near the limit,
//! every write is checked, so that none uses the reserved space.
//!
//! RocksDB recovers from a full disk by itself: it continues in new files once there is space. But
//! if a *sync* fails for lack of space, the content of that file is unknown.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::{StatVfs, statvfs};

use crate::store::engine::EngineError;

/// The number of bytes that may be written before the free space is queried again.
const UNASKED_BYTES: u64 = 4 << 20;
/// A small write counts as this many bytes, because other writers use the disk too.
const WRITE_BYTES_MIN: u64 = UNASKED_BYTES / 64;
/// If less than this is free above the limit, every write queries the free space.
const NEAR_BYTES: u64 = 256 << 20;

/// A cached check of free disk space.
#[derive(Debug, Default)]
pub(super) struct FreeSpaceCheck {
    /// The bytes that may still be written without a query.
    unasked: AtomicU64,
    /// The largest `kept_bytes` for which that allowance is valid.
    kept: AtomicU64,
}

impl FreeSpaceCheck {
    /// Checks that writing `bytes` leaves `kept_bytes` plus `others()` free on the disk at `path`.
    /// `others` is called only when the disk is queried.
    pub(super) fn check(
        &self,
        path: &Path,
        bytes: usize,
        kept_bytes: u64,
        others: impl FnOnce() -> u64,
    ) -> Result<(), EngineError> {
        let bytes = bytes as u64;
        let take = |left: u64| left.checked_sub(bytes.max(WRITE_BYTES_MIN));
        if kept_bytes <= self.kept.load(Ordering::Relaxed)
            && self.unasked.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok()
        {
            return Ok(());
        }
        let free_bytes = free_bytes(path)?;
        self.kept.store(kept_bytes, Ordering::Relaxed);
        let kept_bytes = kept_bytes.saturating_add(others());
        let needed = kept_bytes.saturating_add(bytes);
        let is_far = free_bytes >= needed.saturating_add(NEAR_BYTES);
        self.unasked.store(if is_far { UNASKED_BYTES } else { 0 }, Ordering::Relaxed);
        if free_bytes < needed {
            return Err(EngineError::NoSpace { free_bytes, kept_bytes });
        }
        Ok(())
    }
}

/// Whether a RocksDB error means that a write, not a sync, found the disk full. The error text
/// names the failed operation and then the file.
pub(super) fn is_out_of_room(reason: &str) -> bool {
    let has_synced = ["While fdatasync", "While fsync", "While sync_file_range"];
    reason.contains("No space left on device")
        && !has_synced.iter().any(|call| reason.contains(call))
}

/// Returns the free space on the disk.
pub(super) fn free_bytes(path: &Path) -> Result<u64, EngineError> {
    query(path).map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Returns the size of the disk.
pub(super) fn disk_bytes(path: &Path) -> Result<u64, EngineError> {
    query(path).map(|disk| disk.f_blocks.saturating_mul(disk.f_frsize))
}

fn query(path: &Path) -> Result<StatVfs, EngineError> {
    statvfs(path).map_err(|error| EngineError::io(&error.into(), "query the free disk space"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_check_covers_some_writes_but_never_a_higher_limit() {
        let room = FreeSpaceCheck::default();
        let here = Path::new(".");
        let gone = Path::new("/nowhere/at/all");
        let check = |path, kept_bytes| room.check(path, 1, kept_bytes, || 0);
        check(here, 0).unwrap();
        assert!((0..64).all(|_| check(gone, 0).is_ok()), "the result is cached");
        assert!(check(gone, 0).is_err(), "the cached result has expired");
        check(here, 0).unwrap();
        assert!(check(gone, 1).is_err(), "a larger reserve needs a new query");
        let full = room.check(here, 1, 1, || u64::MAX - 2);
        assert!(matches!(full, Err(EngineError::NoSpace { .. })));
        assert!(check(gone, 0).is_err(), "near the limit every write queries the disk");
    }

    #[test]
    fn a_full_disk_is_distinguished_from_a_failed_sync() {
        let said = |doing: &str| format!("IO error: No space left on device: {doing}: /rows/7.log");
        assert!(is_out_of_room(&said("While appending to file")));
        assert!(!is_out_of_room(&said("While fdatasync")));
        assert!(!is_out_of_room("IO error: Input/output error: While appending to file"));
    }
}
