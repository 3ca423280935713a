//! Avoids the operating system's page cache, so that a read reaches the device.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use rustix::fs::{Advice, Mode, OFlags, fadvise};

/// The size of a direct read, and the alignment of its offset.
pub(super) const BLOCK_BYTES: usize = 4096;

/// The buffer of a direct read must be aligned too.
#[repr(align(4096))]
struct Block([u8; BLOCK_BYTES]);

/// Reads one block with `O_DIRECT`, which not every file system has. The last block may be short.
pub(super) fn read_direct(path: &Path, offset: u64) -> io::Result<Vec<u8>> {
    let flags = OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    let mut block = Block([0; BLOCK_BYTES]);
    let len = file.read_at(&mut block.0, offset)?;
    Ok(block.0[..len].to_vec())
}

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
