//! How long a coordinator waits for replicas.

use std::time::Duration;

/// The coordinator's timeouts.
#[derive(Debug, Clone, Copy)]
pub struct Timeouts {
    /// The timeout of a read.
    pub read: Duration,
    /// The timeout of a write.
    pub write: Duration,
}
