//! A bounded set of entries that searches leave to the background work.

use std::collections::BTreeSet;

use bytes::Bytes;
use parking_lot::Mutex;

const BYTES_MAX: usize = 1 << 20;

/// The keys of entries, and their total size.
#[derive(Debug, Default)]
pub struct EntryQueue(Mutex<(BTreeSet<Bytes>, usize)>);

impl EntryQueue {
    /// Adds an entry, unless the queue is full. A later search then meets it again.
    pub fn push(&self, entry: &[u8]) {
        let (entries, bytes) = &mut *self.0.lock();
        if *bytes < BYTES_MAX && entries.insert(Bytes::copy_from_slice(entry)) {
            *bytes += entry.len();
        }
    }

    /// The number of entries.
    pub fn count(&self) -> usize {
        self.0.lock().0.len()
    }

    /// Empties the queue.
    pub fn take(&self) -> Vec<Bytes> {
        std::mem::take(&mut *self.0.lock()).0.into_iter().collect()
    }
}
