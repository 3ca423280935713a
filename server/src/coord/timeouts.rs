//! How long a coordinator waits for replicas.

use std::time::Duration;

/// The number of rows that a request works on within one write timeout.
pub const ROWS_AT_ONCE: usize = 3_200;

/// No write has more timeouts. The change stream waits this long for the writes of a lost store.
pub(super) const WRITE_TIMEOUTS_MAX: u32 = 3;

/// The coordinator's timeouts.
#[derive(Debug, Clone, Copy)]
pub struct Timeouts {
    /// The timeout of a read.
    pub read: Duration,
    /// The timeout of a write.
    pub write: Duration,
}

impl Timeouts {
    /// Returns the timeout of a write of `rows` rows.
    pub(super) fn write_of(&self, rows: usize) -> Duration {
        let count = u32::try_from(rows.div_ceil(ROWS_AT_ONCE)).unwrap_or(u32::MAX);
        self.write * count.clamp(1, WRITE_TIMEOUTS_MAX)
    }
}
