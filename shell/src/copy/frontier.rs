//! Tracks the completed prefix of a file, while rows complete out of order.
//!
//! ```text
//! rows   0 1 2 3 4 5 6 7 …
//!        x x x . x . .        the frontier is at row 3; row 4 is done and counts once row 3 is
//! ```

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A position between two records of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct FilePosition {
    /// How many records are before it.
    pub(super) rows: u64,
    /// How many bytes are before it.
    pub(super) bytes: u64,
    /// How many lines are before it.
    pub(super) lines: u64,
}

/// The set of completed rows.
#[derive(Debug, Clone, Default)]
pub(super) struct Frontier {
    /// Everything before this is done.
    spot: FilePosition,
    /// Completed runs after `spot`, mapping the first row of each to its end.
    beyond: BTreeMap<u64, FilePosition>,
}

impl Frontier {
    /// Creates a frontier at which exactly the rows before `spot` are done.
    pub(super) fn at(spot: FilePosition) -> Self {
        Self { spot, beyond: BTreeMap::new() }
    }

    pub(super) fn spot(&self) -> FilePosition {
        self.spot
    }

    /// Marks the rows from `first` up to `end` as done.
    pub(super) fn done(&mut self, first: u64, end: FilePosition) {
        self.beyond.insert(first, end);
        while let Some(end) = self.beyond.remove(&self.spot.rows) {
            self.spot = end;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_frontier_is_the_first_row_that_is_not_done(
            order in Just((0..20_u64).collect::<Vec<_>>()).prop_shuffle(),
        ) {
            let mut frontier = Frontier::at(FilePosition::default());
            for (count, row) in order.iter().enumerate() {
                frontier.done(*row, FilePosition { rows: row + 1, bytes: row * 10 + 10, lines: 0 });
                let done = &order[..=count];
                let first = (0..=20).find(|row| !done.contains(row)).unwrap();
                prop_assert_eq!((frontier.spot().rows, frontier.spot().bytes), (first, first * 10));
            }
        }
    }
}
