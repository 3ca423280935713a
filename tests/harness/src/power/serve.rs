//! The FUSE server of the power-cut disk.
//!
//! Every request passes one gate. While the power is off, the request blocks, so no operation after
//! the cut ever succeeds. It fails once its process has been killed.

use std::ffi::{OsStr, OsString};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use fuser::{
    BsdFileFlags, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation,
    INodeNo, LockOwner, OpenFlags, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory,
    ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request, TimeOrNow, WriteFlags,
};
use parking_lot::{Condvar, Mutex};

use super::Tear;
use super::content::Content;
use super::disk::{Directory, Disk, Node};
use crate::TestRng;

/// The kernel's cache lifetime. It can be long because only FUSE requests change the disk.
const FOR_EVER: Duration = Duration::from_hours(24);

const BLOCK: u32 = 4096;
/// The reported capacity in blocks. The tests never fill it.
const BLOCKS: u64 = 1 << 22;

/// `FALLOC_FL_KEEP_SIZE`: reserves or releases space past the end without changing the contents.
const KEEPS_SIZE: i32 = 1;

/// A disk, and whether it has power.
#[derive(Debug, Default)]
pub(super) struct PoweredDisk {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    disk: Disk,
    power: Power,
    /// How many syncs succeed before the first one that fails.
    syncs_left: Option<u64>,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Power {
    #[default]
    On,
    /// Requests wait.
    Off,
    /// Requests fail, because their process has been killed.
    Refusing,
}

impl PoweredDisk {
    /// Cuts the power. All later requests block.
    pub(super) fn cut(&self, tear: Tear, chance: &mut TestRng) {
        let mut state = self.state.lock();
        state.power = Power::Off;
        state.disk.cut_power(tear, chance);
    }

    /// Fails the blocked requests. Their process has been killed and never sees the error.
    pub(super) fn refuse(&self) {
        self.state.lock().power = Power::Refusing;
        self.changed.notify_all();
    }

    /// Restores the power and lets syncs succeed again.
    pub(super) fn restore(&self) {
        let mut state = self.state.lock();
        state.power = Power::On;
        state.syncs_left = None;
    }

    /// Lets this many syncs succeed and fails all that follow.
    pub(super) fn fail_syncs_after(&self, syncs: u64) {
        self.state.lock().syncs_left = Some(syncs);
    }

    fn sync(&self, number: u64) -> Reply<()> {
        self.run_state(|state| {
            if let Some(left) = &mut state.syncs_left {
                *left = left.checked_sub(1).ok_or(rustix::io::Errno::IO)?;
            }
            state.disk.sync(number)
        })
    }

    /// Executes one request.
    fn run<T>(&self, request: impl FnOnce(&mut Disk) -> Result<T, rustix::io::Errno>) -> Reply<T> {
        self.run_state(|state| request(&mut state.disk))
    }

    fn run_state<T>(
        &self,
        request: impl FnOnce(&mut State) -> Result<T, rustix::io::Errno>,
    ) -> Reply<T> {
        let mut state = self.state.lock();
        while state.power == Power::Off {
            self.changed.wait(&mut state);
        }
        if state.power == Power::Refusing {
            return Err(Errno::EIO);
        }
        request(&mut state).map_err(|error| Errno::from_i32(error.raw_os_error()))
    }
}

type Reply<T> = Result<T, Errno>;

/// The FUSE request handler.
#[derive(Debug)]
pub(super) struct Server(pub(super) Arc<PoweredDisk>);

impl Server {
    fn attributes(disk: &Disk, number: u64) -> Result<FileAttr, rustix::io::Errno> {
        let (kind, size, perm) = match disk.node(number)? {
            Node::File(content) => (FileType::RegularFile, content.len() as u64, 0o644),
            Node::Directory(_) => (FileType::Directory, 0, 0o755),
        };
        Ok(FileAttr {
            ino: INodeNo(number),
            size,
            blocks: size.div_ceil(512),
            atime: SystemTime::UNIX_EPOCH,
            mtime: SystemTime::UNIX_EPOCH,
            ctime: SystemTime::UNIX_EPOCH,
            crtime: SystemTime::UNIX_EPOCH,
            kind,
            perm,
            // The kernel does not link a file whose count is 0. The root has no entry.
            nlink: u32::try_from(disk.link_count(number).max(1)).unwrap_or(u32::MAX),
            uid: 0,
            gid: 0,
            rdev: 0,
            blksize: BLOCK,
            flags: 0,
        })
    }
}

fn settle(done: Reply<()>, reply: ReplyEmpty) {
    match done {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error),
    }
}

/// Converts a request's size or offset to `usize`.
fn index(offset: u64) -> usize {
    usize::try_from(offset).expect("usize has 64 bits")
}

impl Filesystem for Server {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let found = self.0.run(|disk| Self::attributes(disk, disk.find(parent.0, name)?));
        match found {
            Ok(attributes) => reply.entry(&FOR_EVER, &attributes, Generation(0)),
            Err(error) => reply.error(error),
        }
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match self.0.run(|disk| Self::attributes(disk, ino.0)) {
            Ok(attributes) => reply.attr(&FOR_EVER, &attributes),
            Err(error) => reply.error(error),
        }
    }

    fn setattr(
        &self,
        _: &Request,
        ino: INodeNo,
        _mode: Option<u32>,
        _uid: Option<u32>,
        _gid: Option<u32>,
        size: Option<u64>,
        _atime: Option<TimeOrNow>,
        _mtime: Option<TimeOrNow>,
        _ctime: Option<SystemTime>,
        _fh: Option<FileHandle>,
        _crtime: Option<SystemTime>,
        _chgtime: Option<SystemTime>,
        _bkuptime: Option<SystemTime>,
        _flags: Option<BsdFileFlags>,
        reply: ReplyAttr,
    ) {
        let changed = self.0.run(|disk| {
            if let Some(size) = size {
                disk.file(ino.0)?.resize(index(size));
            }
            Self::attributes(disk, ino.0)
        });
        match changed {
            Ok(attributes) => reply.attr(&FOR_EVER, &attributes),
            Err(error) => reply.error(error),
        }
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        _mode: u32,
        _umask: u32,
        reply: ReplyEntry,
    ) {
        let made = self.0.run(|disk| {
            let number = disk.make(parent.0, name, Node::Directory(Directory::default()))?;
            Self::attributes(disk, number)
        });
        match made {
            Ok(attributes) => reply.entry(&FOR_EVER, &attributes, Generation(0)),
            Err(error) => reply.error(error),
        }
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        _mode: u32,
        _umask: u32,
        _flags: i32,
        reply: ReplyCreate,
    ) {
        let made = self.0.run(|disk| {
            let number = disk.make(parent.0, name, Node::File(Content::default()))?;
            disk.opened(number);
            Self::attributes(disk, number)
        });
        match made {
            Ok(attributes) => {
                let (generation, flags) = (Generation(0), FopenFlags::empty());
                reply.created(&FOR_EVER, &attributes, generation, FileHandle(0), flags);
            }
            Err(error) => reply.error(error),
        }
    }

    fn link(&self, _: &Request, ino: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let linked = self.0.run(|disk| {
            disk.link(ino.0, parent.0, name)?;
            Self::attributes(disk, ino.0)
        });
        match linked {
            Ok(attributes) => reply.entry(&FOR_EVER, &attributes, Generation(0)),
            Err(error) => reply.error(error),
        }
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        settle(self.0.run(|disk| disk.unlink(parent.0, name)), reply);
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        settle(self.0.run(|disk| disk.remove_directory(parent.0, name)), reply);
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        newparent: INodeNo,
        newname: &OsStr,
        flags: RenameFlags,
        reply: ReplyEmpty,
    ) {
        if parent != newparent {
            return reply.error(Errno::EXDEV);
        }
        if !flags.is_empty() {
            return reply.error(Errno::EINVAL);
        }
        settle(self.0.run(|disk| disk.rename(parent.0, name, newname)), reply);
    }

    fn open(&self, _: &Request, ino: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        let opened = self.0.run(|disk| {
            disk.file(ino.0)?;
            disk.opened(ino.0);
            Ok(())
        });
        match opened {
            Ok(()) => reply.opened(FileHandle(0), FopenFlags::empty()),
            Err(error) => reply.error(error),
        }
    }

    fn read(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let read = self.0.run(|disk| Ok(disk.file(ino.0)?.read(index(offset), size as usize)));
        match read {
            Ok(bytes) => reply.data(&bytes),
            Err(error) => reply.error(error),
        }
    }

    /// For `O_SYNC` and `O_DSYNC`, the kernel follows the write with an `fsync` request.
    /// `sync_file_range` guarantees nothing and sends no request.
    fn write(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let written = self.0.run(|disk| {
            disk.file(ino.0)?.write(index(offset), data);
            Ok(())
        });
        match written {
            Ok(()) => reply.written(u32::try_from(data.len()).expect("a request is short")),
            Err(error) => reply.error(error),
        }
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.ok(); // A `close` does not imply a sync.
    }

    fn release(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        let closed = self.0.run(|disk| {
            disk.closed(ino.0);
            Ok(())
        });
        settle(closed, reply);
    }

    fn fsync(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        settle(self.0.sync(ino.0), reply);
    }

    fn fsyncdir(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        settle(self.0.sync(ino.0), reply);
    }

    fn readdir(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let listed = self.0.run(|disk| {
            let entries = disk.names(ino.0)?.iter().map(|(name, number)| {
                let kind = match disk.node(*number)? {
                    Node::File(_) => FileType::RegularFile,
                    Node::Directory(_) => FileType::Directory,
                };
                Ok((*number, kind, name.clone()))
            });
            entries.collect::<Result<Vec<(u64, FileType, OsString)>, rustix::io::Errno>>()
        });
        match listed {
            Ok(mut entries) => {
                // Use inode numbers as offsets, so that a concurrent unlink shifts no entry.
                entries.sort_by_key(|(number, ..)| *number);
                for (number, kind, name) in entries.into_iter().filter(|(it, ..)| *it > offset) {
                    if reply.add(INodeNo(number), number, kind, name) {
                        break;
                    }
                }
                reply.ok();
            }
            Err(error) => reply.error(error),
        }
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        reply.statfs(BLOCKS, BLOCKS / 2, BLOCKS / 2, BLOCKS, BLOCKS / 2, BLOCK, 255, BLOCK);
    }

    fn fallocate(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        _offset: u64,
        _length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        if mode == KEEPS_SIZE { reply.ok() } else { reply.error(Errno::EOPNOTSUPP) }
    }
}
