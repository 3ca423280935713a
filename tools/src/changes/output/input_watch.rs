//! Checks that the command of `--exec` has read its batch.
//!
//! The command shares the offset of its standard input with this process. A command that opens
//! `/dev/stdin` gets an offset of its own, and only inotify shows that.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

/// Records the uses of a file, unless the user's limit of watches is reached.
pub(super) struct InputWatch(Option<OwnedFd>);

impl InputWatch {
    pub(super) fn new(path: &Path) -> Self {
        let queue = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
        let uses = WatchFlags::OPEN | WatchFlags::ACCESS;
        Self(queue.filter(|queue| inotify::add_watch(queue, path, uses).is_ok()))
    }

    /// Fails if the command has left lines unread. `offset` is that of its input after its exit.
    pub(super) fn check(self, offset: u64, batch_bytes: u64) -> io::Result<()> {
        // A parser may stop before the last line feed.
        if offset + 1 >= batch_bytes {
            return Ok(());
        }
        let unread = format!("it has read only {offset} of the {batch_bytes} bytes of its input");
        let Some(queue) = self.0 else {
            let why = "without an inotify watch, reads of /dev/stdin do not count";
            return Err(io::Error::other(format!("{unread} ({why})")));
        };
        let mut buffer = [MaybeUninit::uninit(); 512];
        let mut uses = inotify::Reader::new(queue, &mut buffer);
        while let Ok(event) = uses.next() {
            // A read that leaves the offset at 0 was positional, or followed by a rewind.
            if offset == 0 || event.events().contains(ReadFlags::OPEN) {
                return Ok(());
            }
        }
        Err(io::Error::other(format!(
            "{unread} (`docker exec` and `kubectl exec` need -i, and `cat > /dev/null` discards \
             lines)"
        )))
    }
}
