//! Hands the changes of committed groups from the commit loop to anti-entropy, which keeps them in
//! its [journal](repair::journal).
//!
//! Invariant: a change is published after its fsync and before its acknowledgement. If the consumer
//! falls too far behind, the changes are dropped, and it learns that.

use parking_lot::Mutex;
use repair::journal::Changes;
use tokio::sync::Notify;

/// A segment ends at this size, and the consumer is woken.
const SEGMENT_BYTES: usize = 512 << 10;

/// The number of full segments that may wait for the consumer.
const SEGMENTS_MAX: usize = 64;

/// The changes that the consumer has not taken yet.
#[derive(Debug, Default)]
pub struct RecentChanges {
    inbox: Mutex<Inbox>,
    filled: Notify,
}

#[derive(Debug, Default)]
struct Inbox {
    full: Vec<Changes>,
    open: Changes,
    has_dropped: bool,
}

impl RecentChanges {
    /// Moves `changes` into the inbox.
    pub(super) fn publish(&self, changes: &mut Changes) {
        if changes.is_empty() {
            return;
        }
        let mut inbox = self.inbox.lock();
        inbox.open.append(changes);
        if inbox.open.bytes() >= SEGMENT_BYTES {
            if inbox.full.len() == SEGMENTS_MAX {
                (inbox.full, inbox.has_dropped) = (Vec::new(), true);
            }
            let full = std::mem::take(&mut inbox.open);
            inbox.full.push(full);
            self.filled.notify_one();
        }
    }

    /// Removes all changes, as segments. The flag is set if earlier changes were dropped.
    pub fn take(&self) -> (Vec<Changes>, bool) {
        let Inbox { mut full, open, has_dropped } = std::mem::take(&mut *self.inbox.lock());
        full.extend((!open.is_empty()).then_some(open));
        full.iter_mut().for_each(Changes::shrink);
        (full, has_dropped)
    }

    /// Waits until a segment is full.
    pub async fn filled(&self) {
        self.filled.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_that_nobody_takes_are_dropped_and_reported() {
        let (recent, key) = (RecentChanges::default(), vec![0; SEGMENT_BYTES]);
        for (count, kept) in [(SEGMENTS_MAX, SEGMENTS_MAX), (SEGMENTS_MAX + 2, 2), (0, 0)] {
            for _ in 0..count {
                let mut changes = Changes::default();
                changes.push(&key, 1);
                recent.publish(&mut changes);
            }
            let (segments, has_dropped) = recent.take();
            assert_eq!((segments.len(), has_dropped), (kept, kept < count));
        }
    }
}
