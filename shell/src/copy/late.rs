//! Detects duplicates among siblings-table rows that were rewritten after a write got no response.
//!
//! Before the retry, all replicas were checked for the row. But a stalled node may apply the first
//! write even later, which creates a duplicate. So these rows are read again at the end of the
//! COPY, and those that occur more often than in the file are reported. They are not deleted,
//! because only the user knows whether another client wrote the same value.

use super::gather::Rows;
use super::ledger::Outcome;
use super::target::Target;
use crate::common::screen::note;

/// The memory limit for these rows. Further rows are counted but not checked.
const BYTES_MAX: usize = 16 << 20;

/// The rows to check.
#[derive(Debug, Default)]
pub(super) struct DuplicateCheck {
    rows: Vec<Rows>,
    bytes: usize,
}

impl DuplicateCheck {
    /// Stores rows, up to the memory limit.
    pub(super) fn put(&mut self, rows: Rows) {
        if self.bytes + rows.bytes <= BYTES_MAX {
            self.bytes += rows.bytes;
            self.rows.push(rows);
        }
    }

    /// Checks the rows. Stops at the first failed read, because the check needs all replicas.
    pub(super) async fn look(self, target: &Target<'_>, outcome: &mut Outcome) {
        for rows in self.rows {
            let Ok(is_doubled) = target.is_doubled(&rows.lines).await else { return };
            outcome.again -= 1;
            if is_doubled {
                outcome.doubled += 1;
                let row = String::from_utf8_lossy(&rows.lines[0].text);
                note(&format!("written more than once: {}", row.trim_end()));
            }
        }
    }
}
