//! Warns if a file that looks like an export of a siblings table is imported into another mode.
//!
//! Such an export lists the versions of a row newest first, and the later line wins. The table
//! would silently get the oldest version.

use bytes::Bytes;

use super::feed::Line;
use crate::common::screen::note;

/// Looks for two adjacent rows with one key and different values.
#[derive(Debug)]
pub(super) struct RepeatWarning {
    /// The indexes of the key columns in a row, or `None` if no warning is due any more.
    key: Option<Vec<usize>>,
    previous: Option<Vec<Option<Bytes>>>,
}

impl RepeatWarning {
    pub(super) fn new(key: Option<Vec<usize>>) -> Self {
        Self { key, previous: None }
    }

    /// Compares a row with the previous one. `number` counts from 0.
    pub(super) fn check(&mut self, number: u64, line: &Line) {
        let Some(key) = &self.key else { return };
        let previous = self.previous.get_or_insert_with(|| line.values.clone());
        if key.iter().all(|at| previous[*at] == line.values[*at]) && *previous != line.values {
            note(&format!(
                "warning: row {} has the key of the row before it, and replaces it: to keep the \
                 newest versions of a siblings table, export it WITH VERSIONS = 'newest'",
                number + 1
            ));
            self.key = None;
        }
        previous.clone_from(&line.values);
    }
}
