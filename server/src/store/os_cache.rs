//! Drops files from the operating system's page cache, so that a verification reads the device.

use std::fs::File;
use std::path::Path;

use rustix::fs::{Advice, fadvise};

/// Drops the cached pages of a file, except those that are not on the device yet.
///
/// Errors are ignored. If the file cannot be opened, the read that follows reports that.
pub fn evict(path: &Path) {
    if let Ok(file) = File::open(path) {
        let _ = fadvise(&file, 0, None, Advice::DontNeed);
    }
}

/// Returns the number of bytes that this thread fetches from block devices during `work`.
#[cfg(test)]
pub(crate) fn device_bytes_of(work: impl FnOnce()) -> u64 {
    let fetched = || {
        let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        let line = counters.lines().find_map(|line| line.strip_prefix("read_bytes: "));
        line.unwrap().parse::<u64>().unwrap()
    };
    let before = fetched();
    work();
    fetched() - before
}
