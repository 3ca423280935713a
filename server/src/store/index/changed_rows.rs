//! The rows that have changed since their vectors were copied into memory.

use std::collections::BTreeMap;

use bytes::Bytes;

/// The list is given up if its keys exceed this size.
const BYTES_MAX: usize = 32 << 20;

/// A bounded set of row keys, each with the number of its last change.
#[derive(Debug, Default)]
pub struct ChangedRows {
    keys: BTreeMap<Bytes, u64>,
    count: u64,
    bytes: usize,
    has_overflowed: bool,
}

impl ChangedRows {
    /// Returns up to `most` rows, each with the number of its change. Returns `None` if the list
    /// has overflowed, and is therefore incomplete.
    pub fn first(&self, most: usize) -> Option<Vec<(Bytes, u64)>> {
        let keys = self.keys.iter().take(most).map(|(key, number)| (key.clone(), *number));
        (!self.has_overflowed).then(|| keys.collect())
    }

    /// Removes a row, unless it has changed again after change `number`.
    pub fn finish(&mut self, key: &[u8], number: u64) {
        if self.keys.get(key) == Some(&number) {
            self.keys.remove(key);
            self.bytes -= key.len();
        }
    }

    pub(super) fn note(&mut self, key: &[u8]) {
        self.has_overflowed |= self.bytes > BYTES_MAX;
        if !self.has_overflowed {
            self.count += 1;
            // A copy does not keep the buffer of the whole request alive.
            if self.keys.insert(Bytes::copy_from_slice(key), self.count).is_none() {
                self.bytes += key.len();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_that_changes_while_it_is_applied_stays_listed() {
        let mut changed = ChangedRows::default();
        changed.note(b"row");
        let (key, number) = changed.first(9).unwrap().remove(0);
        changed.note(b"row");
        changed.finish(&key, number);
        let (key, number) = changed.first(9).unwrap().remove(0);
        changed.finish(&key, number);
        assert_eq!(changed.first(9), Some(Vec::new()));
    }

    #[test]
    fn a_full_list_stops_growing_and_reports_that_it_is_incomplete() {
        let mut changed = ChangedRows::default();
        for number in 0..80 {
            changed.note(&vec![number; BYTES_MAX / 8]);
        }
        assert_eq!((changed.first(1), changed.keys.len()), (None, 9));
    }
}
