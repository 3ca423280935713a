//! Makes a node sick from outside, so that it works with a program without fault injection.
//!
//! A preloaded library (`sickness.c`) shifts the wall clock, holds up fsyncs and fails reads. A
//! disk that can be full is a tmpfs that shrinks, which requires root.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use rustix::mount::{MountFlags, mount_remount};

use crate::power::Mounted;
use crate::{Node, place};

/// The phrases that nodes log because of a [`Sickness`].
pub const WARNINGS: &[&str] = &[
    "the disk is full",
    "No space left on device",
    "this node was paused",
    "the write clock was ahead",
];

/// The size of a disk that is not full. Only its files take memory.
const DISK_BYTES: u64 = 8 << 30;

/// The size of `state` in `sickness.c`.
const STATE_BYTES: usize = 48;

/// The number of failed reads of a sector that stays bad.
pub const LASTING: u64 = 1 << 62;

/// A fault of a node's machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sickness {
    /// The disk has so many free bytes.
    FullDisk(u64),
    /// No fsync returns.
    HangingSync,
    /// Every fsync fails.
    FailingSync,
    /// Every read of a file fails. The end of this also heals a bad sector.
    FailingReads,
    /// The process is stopped.
    Pause,
    /// The wall clock is so many seconds ahead.
    ClockAhead(u8),
}

/// The means to make one node sick.
#[derive(Debug)]
pub(crate) struct SicknessControl {
    state: File,
    home: PathBuf,
    disk: Option<Mounted>,
}

impl SicknessControl {
    /// Also returns the command under which the node in `home` must run.
    pub(crate) fn new(home: &Path) -> Result<(Self, [String; 3])> {
        let library = home.with_file_name("sickness.so");
        if !library.exists() {
            let source = place::repository().join("tests/harness/src/sickness.c");
            let mut compiler = Command::new("cc");
            compiler.args(["-shared", "-fPIC", "-O", "-o"]).args([&library, &source]).arg("-ldl");
            ensure!(compiler.status()?.success(), "cannot compile {}", source.display());
        }
        let path = home.with_extension("sickness");
        fs::write(&path, [0; STATE_BYTES])?;
        let state = File::options().read(true).write(true).open(&path)?;
        let command = [
            "env".to_owned(),
            format!("LD_PRELOAD={}", library.display()),
            format!("SICKNESS_FILE={}", path.display()),
        ];
        Ok((Self { state, home: home.to_owned(), disk: None }, command))
    }

    /// Moves the node's directory to a tmpfs. Its `log` stays outside, and outlasts the mount.
    pub(crate) fn mount_disk(&mut self, log: &Path) -> Result<()> {
        let link = || symlink(self.home.with_extension("log"), log);
        link()?;
        let disk = Mounted::tmpfs(&self.home, DISK_BYTES)?;
        link()?;
        self.disk = Some(disk);
        Ok(())
    }

    fn resize_disk(&self, bytes: u64) -> Result<()> {
        ensure!(self.disk.is_some(), "the node has no disk that can be full");
        mount_remount(&self.home, MountFlags::empty(), format!("size={bytes}"))
            .context("cannot resize the disk")
    }
}

impl Sickness {
    /// Makes a node sick. A repeated call takes the disk space that the node has freed meanwhile.
    pub fn begin(self, node: &Node) -> Result<()> {
        let control = node.sickness()?;
        match self {
            // The size is refused if the files have outgrown it since they were measured.
            Self::FullDisk(free_bytes) => crate::cluster::settle("a full disk", || {
                let disk = rustix::fs::statvfs(&control.home)?;
                let excess = (disk.f_bfree * disk.f_frsize).saturating_sub(free_bytes);
                control.resize_disk(disk.f_blocks * disk.f_frsize - excess)
            }),
            Self::HangingSync => Ok(control.state.write_all_at(&[0, 1], 0)?),
            Self::FailingSync => Ok(control.state.write_all_at(&[1], 2)?),
            Self::FailingReads => Ok(control.state.write_all_at(&[1], 3)?),
            Self::Pause => node.pause(),
            Self::ClockAhead(seconds) => Ok(control.state.write_all_at(&[seconds, 0], 0)?),
        }
    }

    /// Heals the node.
    pub fn end(self, node: &Node) -> Result<()> {
        let control = node.sickness()?;
        match self {
            Self::FullDisk(_) => control.resize_disk(DISK_BYTES),
            Self::Pause => node.resume(),
            _ => Ok(control.state.write_all_at(&[0; STATE_BYTES], 0)?),
        }
    }
}

/// Makes the node's next reads of the 4 KiB at this percentage of a file fail with `EIO`. While the
/// result is open, no other file can get the same inode.
pub fn spoil_sector(node: &Node, path: &Path, percent: u64, failures: u64) -> Result<File> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    let offset = metadata.len().saturating_sub(1) * percent / 100 / 4096 * 4096;
    let fields = [metadata.ino(), offset, failures].map(u64::to_le_bytes);
    node.sickness()?.state.write_all_at(fields.as_flattened(), 8)?;
    Ok(file)
}

/// Lets so many reads of the spoilt sector succeed before its failures begin.
pub fn delay_failures(node: &Node, reads: u64) -> Result<()> {
    Ok(node.sickness()?.state.write_all_at(&reads.to_le_bytes(), 32)?)
}

/// Makes the spoilt sector fail all reads of its MiB that use the page cache, as XFS does.
pub fn use_large_folios(node: &Node) -> Result<()> {
    Ok(node.sickness()?.state.write_all_at(&(1_u64 << 20).to_le_bytes(), 40)?)
}

/// Whether all failures of the spoilt sector have occurred.
pub fn has_used_failures(node: &Node) -> Result<bool> {
    let mut failures = [0; 8];
    node.sickness()?.state.read_exact_at(&mut failures, 24)?;
    Ok(i64::from_le_bytes(failures) <= 0)
}
