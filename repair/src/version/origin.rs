//! Identifies the client of a write to a merge table, and decides when one write overtakes another.
//!
//! Drivers send a timestamp that rises within one client. Only the timestamps of one client are ever
//! compared.
//!
//! Invariant: a write is overtaken only by one that arrived within [`ORDER_WINDOW_US`] of it. A
//! client whose clock steps back therefore loses no writes for longer than that.

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

/// Writes that arrive further apart take effect in their order of arrival.
pub const ORDER_WINDOW_US: u64 = 5_000_000;

/// No request is in flight for longer. A larger gap between two timestamps means that the client's
/// clock was set, or that two clients share an address.
const IN_FLIGHT_US_MAX: u64 = 60_000_000;

/// Identifies a client across its connections to all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClientId(pub u64);

/// The client of a write, and the write's place among that client's writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Origin {
    /// The client.
    pub client: ClientId,
    /// When the client sent the write, by its own clock, in microseconds.
    pub timestamp_us: i64,
    /// When the write reached its coordinator, by that node's wall clock, in microseconds.
    pub arrived_us: i64,
}

impl ClientId {
    /// Returns the id of the client with this name or address. All releases must compute the same.
    pub fn of(name: &str) -> Self {
        Self(XxHash3_64::oneshot(name.as_bytes()))
    }
}

impl Origin {
    /// Whether the same client sent this write after `other`, and both arrived at about the same
    /// time. This write then wins, whichever is executed first.
    pub fn overtakes(&self, other: &Self) -> bool {
        self.client == other.client
            && self.timestamp_us > other.timestamp_us
            && self.timestamp_us.abs_diff(other.timestamp_us) <= IN_FLIGHT_US_MAX
            && self.is_recent_at(other.arrived_us)
    }

    /// Whether the write arrived within the window around `now_us`.
    pub fn is_recent_at(&self, now_us: i64) -> bool {
        self.arrived_us.abs_diff(now_us) <= ORDER_WINDOW_US
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_and_later_write_of_the_same_client_overtakes() {
        let origin = |client, timestamp_s: i64, arrived_s: i64| Origin {
            client: ClientId(client),
            timestamp_us: timestamp_s * 1_000_000,
            arrived_us: arrived_s * 1_000_000,
        };
        let overtaken = origin(1, 100, 20);
        for (other, overtakes) in [
            (origin(1, 101, 15), true),
            (origin(1, 160, 25), true),
            (origin(1, 100, 20), false),
            (origin(2, 101, 20), false),
            (origin(1, 101, 14), false),
            (origin(1, 101, 26), false),
            (origin(1, 161, 20), false),
        ] {
            assert_eq!(other.overtakes(&overtaken), overtakes, "{other:?}");
        }
    }

    #[test]
    fn the_id_of_a_name_is_stable() {
        assert_eq!(ClientId::of(""), ClientId(0x2d06_8005_38d3_94c2));
    }
}
