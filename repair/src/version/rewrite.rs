//! Bounds the stored data that one write rewrites.
//!
//! Every change to a row of a siblings table produces the whole row. A small batch can therefore
//! produce much data, if it changes large rows or changes one row many times.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::{Skipped, StampError, Stamped, Version, Write};

/// The limit, as a multiple of the size limit of one row.
const ROWS_MAX: usize = 4;
/// The limit is at least this many bytes.
const BYTES_MIN: usize = 128 << 20;

/// The total size of the rows that the changes of one write have produced.
#[derive(Debug, Default)]
pub struct RewrittenBytes(AtomicUsize);

impl RewrittenBytes {
    /// The limit of the total, which no single row reaches.
    pub fn limit(write: &Write) -> usize {
        write.limits.bytes_max.saturating_mul(ROWS_MAX).max(BYTES_MIN)
    }

    /// Counts the row that `write` has produced.
    ///
    /// # Errors
    /// [`StampError::TooLong`] if the total exceeds the limit.
    pub fn count(&self, write: &Write, stamped: &Stamped) -> Result<(), StampError> {
        self.count_parts(write, stamped, &Skipped::default())
    }

    /// Like [`Self::count`], for a row that also has `skipped` versions.
    pub fn count_parts(
        &self,
        write: &Write,
        stamped: &Stamped,
        skipped: &Skipped<'_>,
    ) -> Result<(), StampError> {
        let records = stamped.row.versions().iter().filter(|version| version.is_order_record());
        let row =
            skipped.memory() + stamped.row.memory() - records.map(Version::memory).sum::<usize>();
        let bytes = self.0.fetch_add(row, Ordering::Relaxed) + row;
        if bytes > Self::limit(write) {
            return Err(StampError::TooLong { bytes });
        }
        Ok(())
    }
}
