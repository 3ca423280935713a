//! Checks that the command of `--exec` has read its batch.
//!
//! The command shares the offset of its standard input with this process. A command that opens
//! `/dev/stdin` gets an offset of its own, and only inotify shows that.

use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use shell::common::screen::warn;

/// Records the uses of a file, unless the user's limit of watches is reached.
pub(super) struct InputWatch(Option<OwnedFd>);

impl InputWatch {
    pub(super) fn new(path: &Path) -> Self {
        let queue = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
        let uses = WatchFlags::OPEN | WatchFlags::ACCESS;
        Self(queue.filter(|queue| inotify::add_watch(queue, path, uses).is_ok()))
    }

    /// Warns if the command has left lines unread. `offset` is that of its input after its exit.
    ///
    /// That is no error, because a command may only need to know that something has changed.
    pub(super) fn check(self, offset: u64, batch_bytes: u64) {
        // A parser may stop before the last line feed.
        if offset + 1 >= batch_bytes {
            return;
        }
        let unread = format!("has read only {offset} of the {batch_bytes} bytes of its input");
        let Some(queue) = self.0 else {
            warn(&format!("the command of --exec {unread}, unless it has opened /dev/stdin"));
            return;
        };
        let mut buffer = [MaybeUninit::uninit(); 512];
        let mut uses = inotify::Reader::new(queue, &mut buffer);
        while let Ok(event) = uses.next() {
            // A read that leaves the offset at 0 was positional, or followed by a rewind.
            if offset == 0 || event.events().contains(ReadFlags::OPEN) {
                return;
            }
        }
        warn(&format!(
            "the command of --exec {unread}, and the rest is skipped (`docker exec` and \
             `kubectl exec` need -i)"
        ));
    }
}
