//! Identifies the client of a write to a merge table, and decides when one write overtakes another.
//!
//! Drivers send a timestamp that rises within one client. Only the timestamps of one client are ever
//! compared. Clients that share an address are told apart by their clocks.
//!
//! Invariant: a write is overtaken only by one that arrived within [`ORDER_WINDOW_US`] of it. A
//! client whose clock steps back therefore loses no writes for longer than that.

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use super::WriteWarning;

/// Writes that arrive further apart take effect in their order of arrival.
pub const ORDER_WINDOW_US: u64 = 5_000_000;

/// No request is in flight for longer. A larger gap between two timestamps means that the client's
/// clock was set, or that two clients share an address.
const IN_FLIGHT_US_MAX: u64 = 60_000_000;

/// The connections of one client may differ by this much in their [`ClientClock::behind_us`].
const ALLOWANCE_US: i64 = 50_000;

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
    /// Set if the client is only known by its address. A forwarded write has a field for it.
    #[serde(skip)]
    pub clock: Option<ClientClock>,
}

/// What a coordinator has measured of the clock of one connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClientClock {
    /// The least arrival minus timestamp of its requests, by a clock that the nodes share.
    pub behind_us: i64,
    /// How much later than that this request has arrived.
    pub delay_us: i64,
    /// Whether `behind_us` is certain. Otherwise it may be the delay of a queue or a busy client.
    pub is_measured: bool,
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
        let is_behind = |(own, other): (ClientClock, ClientClock)| {
            other.is_measured && other.behind_us.saturating_sub(own.behind_us) > ALLOWANCE_US
        };
        self.has_later_timestamp(other) && !self.clock.zip(other.clock).is_some_and(is_behind)
    }

    /// Whether `other` is a recent write that no timestamp orders with this one.
    pub(super) fn contests(&self, other: &Self) -> bool {
        (self.client, self.timestamp_us) != (other.client, other.timestamp_us)
            && other.is_recent_at(self.arrived_us)
            && !self.overtakes(other)
            && !other.overtakes(self)
    }

    /// Returns a warning if the clocks leave open whether this write was sent before `executed`.
    pub fn warning_after(&self, executed: &Self) -> Option<WriteWarning> {
        let own = self.clock?;
        let other = executed.clock?;
        if !executed.has_later_timestamp(self) {
            return None;
        }
        if !executed.overtakes(self) {
            return Some(WriteWarning::ClockBehind);
        }
        let sent_us = self.timestamp_us.saturating_add(own.behind_us);
        let other_sent_us = executed.timestamp_us.saturating_add(other.behind_us);
        (sent_us >= other_sent_us.saturating_add(other.delay_us)).then_some(WriteWarning::Overtaken)
    }

    /// Like [`Self::overtakes`], but takes all connections of an address for one client.
    pub fn has_later_timestamp(&self, other: &Self) -> bool {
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
            clock: None,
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
    fn a_write_from_a_shared_address_wins_or_is_warned_if_it_may_be_the_later_one() {
        let origin = |sent_ms: i64, behind_ms: i64, is_measured| Origin {
            client: ClientId(1),
            timestamp_us: (sent_ms - behind_ms) * 1_000,
            arrived_us: 0,
            clock: Some(ClientClock { behind_us: behind_ms * 1_000, delay_us: 900, is_measured }),
        };
        let executed = origin(1_000, 0, true);
        for (write, is_overtaken, warning) in [
            (origin(1_010, 51, true), false, Some(WriteWarning::ClockBehind)),
            (origin(1_010, 50, true), true, Some(WriteWarning::Overtaken)),
            (origin(1_010, 200, false), true, Some(WriteWarning::Overtaken)),
            (origin(1_000, 2, true), true, None),
            (origin(1_300, 200, true), false, None),
        ] {
            let found = (executed.overtakes(&write), write.warning_after(&executed));
            assert_eq!(found, (is_overtaken, warning), "{write:?}");
        }
    }

    #[test]
    fn the_id_of_a_name_is_stable() {
        assert_eq!(ClientId::of(""), ClientId(0x2d06_8005_38d3_94c2));
    }
}
