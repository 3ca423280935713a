//! The clock skew of the other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use ring::HostId;

/// Each peer's clock skew at its last handshake, in microseconds. It is positive if the peer's
/// clock is ahead, and is not corrected for network latency.
#[derive(Debug, Clone, Default)]
pub struct Skews(Arc<Mutex<BTreeMap<HostId, i64>>>);

impl Skews {
    /// Returns the skews by host id.
    pub fn all(&self) -> BTreeMap<HostId, i64> {
        self.0.lock().clone()
    }

    pub(crate) fn note(&self, host: HostId, skew_us: i64) {
        self.0.lock().insert(host, skew_us);
    }
}
